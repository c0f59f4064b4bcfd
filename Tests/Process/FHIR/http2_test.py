"""The FHIR port over HTTP/2, with curl and nghttp2's h2load as the clients. HTTP/1.1 is the model."""

import base64
import json
import random
import socket
import struct
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass

import pytest
from Keyspaces.support import split
from lib.cluster import HOST

SECONDS = 120
JSON = "Content-Type: application/fhir+json"
FORWARDED = "fhir-far"
PATIENT = json.dumps({"resourceType": "Patient", "id": "p", "name": [{"family": "Brontë"}]}).encode()
CONTENT = random.Random(1).randbytes(3 << 20)
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
INITIAL_WINDOW_SIZE = 4


def read_frame(stream):
    """Its type, flags, stream and payload; empty at the end of the connection."""
    head = stream.read(9)
    return head and (*struct.unpack(">BBI", head[3:]), stream.read(int.from_bytes(head[:3], "big")))


def field(name, value):
    """A literal of RFC 7541, section 6.2.2."""
    size, length = len(value) - 127, [min(len(value), 127)]
    while size >= 0:
        length.append(size & 127 | (128 if size > 127 else 0))
        size = size >> 7 or -1
    return bytes([0, len(name), *name, *length, *value])


@contextmanager
def connected(node):
    """A function that sends a frame, the frames that arrive, and the server's settings."""
    with socket.create_connection((HOST, node.fhir_port), SECONDS) as connection, connection.makefile("rb") as stream:
        def send(kind, flags, number, payload=b""):
            connection.sendall(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, number) + payload)

        connection.sendall(PREFACE)
        send(SETTINGS, 0, 0)
        kind, _, _, settings = read_frame(stream)
        assert kind == SETTINGS
        send(SETTINGS, 1, 0)
        yield send, iter(lambda: read_frame(stream), b""), dict(struct.iter_unpack(">HI", settings))


def head(method, path, *fields, host=b":authority"):
    return b"".join(field(*each) for each in [(b":method", method), (b":scheme", b"http"), (b":path", path), (host, HOST.encode()), *fields])


def body_of(number, frames):
    body = b""
    for kind, flags, stream, payload in frames:
        assert kind not in (RESET, GOAWAY), payload
        if (kind, stream) == (DATA, number):
            body += payload
            if flags & 1:
                return body
    raise AssertionError(f"the connection ended before stream {number}")


@dataclass
class Reply:
    status: int
    headers: dict
    body: bytes


def curl(version, url, *words, body=None):
    option = {"2": "--http2-prior-knowledge", "1.1": "--http1.1"}[version]
    done = subprocess.run(
        ["curl", "--silent", "--show-error", "--noproxy", "*", option, "--write-out", "%{stderr}%{http_version} %{http_code} %{header_json}",
         "--header", "X-Request-Id: same", *map(str, words), *(["--data-binary", "@-"] if body is not None else []), url],
        input=body, capture_output=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, done.stderr
    used, status, headers = done.stderr.decode().split(" ", 2)
    assert used == version
    return Reply(int(status), {name: values for name, values in json.loads(headers).items()
                               if name not in ("date", "connection", "transfer-encoding")}, done.stdout)


@pytest.fixture(scope="module", params=["fhir", FORWARDED])
def base(request, cluster):
    """The second is served by another member."""
    node = cluster.nodes[0]
    if request.param == FORWARDED:
        cluster.ok("keyspace", "create", FORWARDED, "--replicas", 1)
        node = split(cluster, FORWARDED)[1][0]
    url = f"http://{HOST}:{node.fhir_port}/{request.param}"
    assert curl("2", f"{url}/Patient/p", "-X", "PUT", "-H", JSON, body=PATIENT).status == 201
    return url


@pytest.mark.parametrize("status, path, words, body", [
    (200, "Patient/p", [], None),
    (200, "Patient/p", ["-H", "Accept: application/fhir+xml", "--compressed"], None),
    (200, "Patient/p", ["--head", "--output", "/dev/null"], None),
    (304, "Patient/p", ["-H", "If-None-Match: *"], None),
    (404, "Patient/none", [], None),
    (400, "Patient", ["-H", JSON], b"{"),
    (415, "Patient", ["-H", "Content-Type: text/plain"], b"unread" * 50_000),
    (413, "Binary", ["-H", "Content-Type: image/png"], bytes(17 << 20)),
], ids=lambda value: str(value)[:20])
def test_both_versions_give_the_same_response(base, status, path, words, body):
    old, new = (curl(version, f"{base}/{path}", *words, body=body) for version in ("1.1", "2"))
    assert new == old
    assert new.status == status


def test_a_large_body_passes_both_flow_control_windows(base):
    assert curl("2", f"{base}/Binary/b", "-X", "PUT", "-H", "Content-Type: image/png", "-H", "Expect: 100-continue", body=CONTENT).status == 201
    assert curl("2", f"{base}/Binary/b", "-H", "Accept: image/png").body == CONTENT
    assert base64.b64decode(json.loads(curl("2", f"{base}/Binary/b", "-H", "Accept: application/fhir+json").body)["data"]) == CONTENT


def test_requests_share_a_connection(base):
    output = subprocess.run(["h2load", "-n", "400", "-c", "1", "-m", "200", f"{base}/Patient/p"],
                            capture_output=True, text=True, timeout=SECONDS, check=True).stdout
    assert "Application protocol: h2c" in output and "status codes: 400 2xx" in output, output


def test_an_oversized_head_fails_only_its_own_request(cluster):
    requests = {1: (b"/fhir/Patient?name=" + b"a" * 85_000, [], b"The URL is too long"),
                3: (b"/fhir/Patient", [(b"x-%d" % number, b"1") for number in range(1_100)], b"The headers are too large"),
                5: (b"/fhir/Patient", [(b"x-large", b"a" * 300_000)], b"The headers are too large"),
                7: (b"/fhir/Patient?name=nobody", [(b"x-large", b"a" * 80_000)], b"searchset")}
    with connected(cluster.nodes[0]) as (send, frames, _):
        for number, (path, fields, _) in requests.items():
            block = head(b"GET", path, *fields)
            for at in range(0, len(block), 16_384):
                send(CONTINUATION if at else HEADERS, (at == 0) | 4 * (at + 16_384 >= len(block)), number, block[at:at + 16_384])
        bodies, unfinished = dict.fromkeys(requests, b""), set(requests)
        while unfinished:
            kind, flags, number, payload = next(frames)
            assert kind not in (RESET, GOAWAY), payload
            if kind == DATA:
                bodies[number] += payload
                unfinished -= {number} if flags & 1 else set()
    assert all(text in bodies[number] for number, (_, _, text) in requests.items()), bodies


def test_a_proxy_may_send_host_alone_and_has_a_large_window(cluster):
    with connected(cluster.nodes[0]) as (send, frames, settings):
        send(HEADERS, 5, 1, head(b"GET", b"/fhir/Patient?name=nobody", host=b"host"))
        assert json.loads(body_of(1, frames))["link"][0]["url"].startswith(f"http://{HOST}/fhir/")
        assert settings[INITIAL_WINDOW_SIZE] == 1 << 20


def test_tls_offers_both_versions(clusters):
    secure = clusters.serving(nodes=1, secure=True)
    files = secure.certificates
    output = subprocess.run(
        ["nghttp", "-v", f"--cert={files / 'client.pem'}", f"--key={files / 'client-key.pem'}", f"{secure.nodes[0].fhir}/Patient/none"],
        capture_output=True, text=True, timeout=SECONDS, check=True).stdout
    assert "The negotiated protocol: h2" in output and ":status: 404" in output, output


def test_a_stop_serves_the_requests_in_flight(clusters):
    def begin(number):
        send(HEADERS, 4, number, head(b"PUT", b"/fhir/Patient/p", (b"content-type", b"application/fhir+json")))

    (node,) = clusters.serving(nodes=1).nodes
    with connected(node) as (send, frames, _):
        begin(1)
        send(PING, 0, 0, bytes(8))
        next(frame for frame in frames if frame[0] == PING)
        node.process.terminate()
        assert next(frame for frame in frames if frame[0] == GOAWAY)[3] == struct.pack(">II", 2 ** 31 - 1, 0)
        # The client had sent this request before the GOAWAY reached it.
        begin(3)
        send(PING, 1, 0, next(frame for frame in frames if frame[0] == PING)[3])
        for number in (3, 1):
            send(DATA, 1, number, PATIENT)
            assert json.loads(body_of(number, frames))["id"] == "p"
        assert list(frames)[-1] == (GOAWAY, 0, 0, struct.pack(">II", 3, 0))
    assert node.process.wait(SECONDS) == 0
