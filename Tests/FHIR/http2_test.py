"""The FHIR port over HTTP/2, with curl and nghttp2's h2load as the clients. HTTP/1.1 is the model."""

import base64
import json
import random
import socket
import struct
import subprocess
from dataclasses import dataclass

import pytest
from Keyspaces.support import split
from lib.cluster import HOST

SECONDS = 120
JSON = "Content-Type: application/fhir+json"
FORWARDED = "fhir-far"
PATIENT = json.dumps({"resourceType": "Patient", "id": "p", "name": [{"family": "Brontë"}]}).encode()
CONTENT = random.Random(1).randbytes(3 << 20)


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


def test_tls_offers_both_versions_and_a_stop_sends_goaway(clusters):
    secure = clusters.serving(nodes=1, secure=True)
    files = secure.certificates
    output = subprocess.run(
        ["nghttp", "-v", f"--cert={files / 'client.pem'}", f"--key={files / 'client-key.pem'}", f"{secure.nodes[0].fhir}/Patient/none"],
        capture_output=True, text=True, timeout=SECONDS, check=True).stdout
    assert "The negotiated protocol: h2" in output and ":status: 404" in output, output

    plain = clusters.serving(nodes=1)
    with socket.create_connection((HOST, plain.nodes[0].fhir_port), SECONDS) as connection, connection.makefile("rb") as stream:
        def frame():
            head = stream.read(9)
            return head and (head[3], stream.read(int.from_bytes(head[:3], "big")))

        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]))
        assert frame()[0] == 4
        assert not plain.stop()
        assert list(iter(frame, b""))[-1] == (7, struct.pack(">II", 0, 0))
