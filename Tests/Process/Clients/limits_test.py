"""The memory budget, connection limits, gzip and Expect, with real processes on loopback."""

import base64
import contextlib
import http.client
import json
import resource
import select
import signal
import socket
import struct
import time

import grpc
import pytest
from Clients.support import resident_bytes
from Harness.checks import check
from lib import etcd, processes
from lib.cluster import HOST, signal_node
from lib.timing import timing

SECONDS = 60
MIB = 1 << 20
BUDGET = 64 * MIB
VALUE = b"v" * 1_400_000
PUT = "/etcdserverpb.KV/Put"


def connect(port):
    return socket.create_connection((HOST, port), timeout=SECONDS)


def metric(node, name):
    """The sum of the samples whose name and labels start with `name`."""
    with contextlib.closing(http.client.HTTPConnection(HOST, node.client_port, timeout=SECONDS)) as c:
        c.request("GET", "/metrics")
        text = c.getresponse().read().decode()
    values = [float(line.split()[-1]) for line in text.splitlines() if line.startswith(name)]
    assert values, f"no metric {name}"
    return sum(values)


def request(port, method, path, body=None, seconds=SECONDS):
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=seconds)) as connection:
        connection.request(method, path, body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


def head(path, length, extra="", version="1.1"):
    return (f"POST {path} HTTP/{version}\r\nHost: localhost\r\nContent-Type: application/json\r\n"
            f"Content-Length: {length}\r\n{extra}\r\n").encode()


def read_status(connection):
    """Reads the head of one response."""
    data = b""
    while not data.endswith(b"\r\n\r\n"):
        byte = connection.recv(1)
        assert byte, f"closed after {data!r}"
        data += byte
    return int(data.split()[1])


def is_closed(connection):
    connection.setblocking(False)
    try:
        return connection.recv(1) == b""
    except BlockingIOError:
        return False
    except ConnectionError:
        return True


def patient(padding=0):
    return json.dumps({"resourceType": "Patient", "id": "p",
                       "photo": [{"contentType": "image/png", "data": "A" * padding}] if padding else [{"title": "t"}]})


class RawHTTP2:
    """Sends requests without END_STREAM, within the server's flow-control windows."""

    def __init__(self, port):
        self.socket = connect(port)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(4, 0, 0, b"")
        self.input = b""
        self.windows = {0: 65_535}
        self.ended = set()
        self.stream = -1
        self.pongs = 0

    def send(self, kind, flags, stream, payload):
        self.socket.sendall(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream)
                            + payload)

    def receive(self):
        data = self.socket.recv(65_536)
        assert data, "the server closed the connection"
        self.input += data
        while len(self.input) >= 9 and len(self.input) >= (end := 9 + int.from_bytes(self.input[:3], "big")):
            kind, _, stream = struct.unpack(">BBI", self.input[3:9])
            if kind == 8:
                self.windows[stream] += int.from_bytes(self.input[9:end], "big")
            elif kind in (1, 3):
                self.ended.add(stream)
            elif kind == 6:
                self.pongs += 1
            self.input = self.input[end:]

    def synchronize(self):
        """Returns when the server has processed every frame sent so far."""
        expected = self.pongs + 1
        self.send(6, 0, 0, bytes(8))
        while self.pongs < expected:
            self.receive()

    def open(self, path, flags=4, extra=b""):
        self.stream += 2
        self.windows[self.stream] = MIB
        fields = [(":method", "POST"), (":scheme", "http"), (":path", path),
                  ("content-type", "application/grpc")]
        self.send(1, flags, self.stream, b"".join(
            bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
            for name, value in fields) + extra)
        return self.stream

    def hold_watch(self):
        """A half-closed watch with a header of 127 + 3 * 2**14 bytes."""
        self.open("/etcdserverpb.Watch/Watch", 5, b"\0\1x\x7f\x80\x80\3" + b"h" * 49_279)

    def hold_put(self):
        stream = self.open(PUT)
        message = etcd.encode("PutRequest", {"key": b"held", "value": VALUE})
        rest = memoryview(struct.pack(">BI", 0, len(message)) + message)
        while rest and stream not in self.ended:
            count = min(len(rest), 65_536, self.windows[0], self.windows[stream])
            if count == 0:
                self.receive()
                continue
            self.send(0, 0, stream, bytes(rest[:count]))
            self.windows[0] -= count
            self.windows[stream] -= count
            rest = rest[count:]

    def close(self):
        self.socket.close()


@pytest.fixture(scope="module", autouse=True)
def many_descriptors():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (before[1], before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.fixture(scope="module")
def node(module_clusters):
    cluster = module_clusters.new(nodes=1)
    node = cluster.nodes[0]
    cluster.flags = [f"--request-memory-bytes={BUDGET}", f"--listen-metrics-urls=http://{HOST}:{node.fhir_port + 1}"]
    cluster.serve()
    return node


@pytest.fixture
def client(node):
    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        yield client


def test_bad_headers_fail_only_their_request(node):
    """Headers that cannot be forwarded fail only their own request."""
    for path in ("/v3lockpb.Lock/Lock", "/v3electionpb.Election/Observe"):
        with contextlib.closing(RawHTTP2(node.client_port)) as raw:
            stream = raw.open(path, extra=b"\0\x0espine-keyspace\2\xc3\xa9")
            raw.send(0, 1, stream, bytes(5))
            while stream not in raw.ended:
                raw.receive()
            raw.synchronize()
    for name, status in (("Grpc-Metadata-Spine-Keyspace", 400), ("X-Request-Id", 200)):
        with connect(node.client_port) as connection:
            body = b'{"key":"aw=="}'
            connection.sendall(head("/v3/kv/range", len(body), f"{name}: {'x' * 65_400}\r\n") + body)
            assert read_status(connection) == status, name


def test_expect_header(node):
    put = json.dumps({"key": base64.b64encode(b"k").decode()})
    for name, port, path, body, status in (
            ("client", node.client_port, "/v3/kv/put", put, 200),
            ("metrics", node.fhir_port + 1, "/metrics", put, 405),
            ("FHIR", node.fhir_port, "/fhir/Patient", patient(), 201)):
        with check(f"Expect on the {name} port: 100, 413, 417, and no 100 for HTTP/1.0"):
            with connect(port) as connection:
                connection.sendall(head(path, len(body), "Expect: 100-Continue\r\n"))
                assert read_status(connection) == 100
                connection.sendall(body.encode())
                assert read_status(connection) == status
            for sent, expected in (
                    (head(path, 1 << 30, "Expect: 100-continue\r\n"), 413),
                    (head(path, (1 << 63) + 1, "Expect: 100-continue\r\n"), 413),
                    (head(path, len(body), "Expect: 200-ok\r\n"), 417),
                    (head(path, len(body), "Expect: 100-continue\r\n", "1.0") + body.encode(), status)):
                with connect(port) as connection:
                    connection.sendall(sent)
                    assert read_status(connection) == expected, sent


def test_gzip(client):
    """gzip requests are served, and bounded after decompression."""
    def put(value, compression):
        body = etcd.encode("PutRequest", {"key": b"gzip", "value": value})
        try:
            client.channel.unary_unary(PUT)(body, timeout=SECONDS, compression=compression)
        except grpc.RpcError as error:
            return error.code()
        return grpc.StatusCode.OK

    for value in (b"v" * 300, VALUE):
        assert put(value, grpc.Compression.Gzip) == grpc.StatusCode.OK
        assert client.get(b"gzip", SECONDS)["kvs"][0]["value"] == value
    assert put(bytes(40 * MIB), grpc.Compression.Gzip) == grpc.StatusCode.RESOURCE_EXHAUSTED
    assert put(VALUE, grpc.Compression.Deflate) == grpc.StatusCode.UNIMPLEMENTED


def assert_large_requests_are_served(node, client):
    """While other clients fill the budget."""
    processes.wait_until(
        "a full budget", lambda: metric(node, "spine_request_memory_bytes") > BUDGET // 2, SECONDS)
    # Clients that have been idle for a second count as stalled.
    time.sleep(1.2)
    assert metric(node, "spine_request_memory_bytes") <= BUDGET
    client.put(b"large", VALUE, SECONDS)
    put = json.dumps({"key": "aw==", "value": base64.b64encode(VALUE).decode()})
    assert request(node.client_port, "POST", "/v3/kv/put", put)[0] == 200
    assert request(node.fhir_port, "GET", "/fhir/Patient/p")[0] == 200


@contextlib.contextmanager
def holding(node, client, name):
    with check(f"{name} hurt only their clients"):
        assert request(node.fhir_port, "PUT", "/fhir/Patient/p", patient(1_000_000))[0] in (200, 201)
        with contextlib.ExitStack() as stack:
            yield stack
            assert_large_requests_are_served(node, client)
        processes.wait_until(
            "an empty budget", lambda: metric(node, "spine_request_memory_bytes") == 0, SECONDS)


def test_unfinished_puts_are_bounded(node, client):
    with holding(node, client, "400 Puts without END_STREAM on four connections") as stack:
        before = resident_bytes(node)
        for _ in range(4):
            raw = stack.enter_context(contextlib.closing(RawHTTP2(node.client_port)))
            for _ in range(100):
                raw.hold_put()
        grown = resident_bytes(node) - before
        assert grown < 4 * BUDGET, f"the process grew by {grown // MIB} MiB"


@pytest.mark.full
def test_half_closed_watches_are_bounded(node, client):
    with holding(node, client, "half-closed watches with large headers") as stack:
        for _ in range(2):
            raw = stack.enter_context(contextlib.closing(RawHTTP2(node.client_port)))
            for _ in range(700):
                raw.hold_watch()
            # Once this connection counts as stalled, the next one evicts it and keeps all its streams.
            raw.synchronize()
            time.sleep(0.2)


@pytest.mark.full
def test_half_sent_bodies_are_bounded(node, client):
    for name, port, path, size, status in (("JSON", node.client_port, "/v3/kv/put", 4, 429),
                                           ("FHIR", node.fhir_port, "/fhir/Patient", 15, 503)):
        with holding(node, client, f"half-sent {name} bodies") as stack:
            held = [stack.enter_context(connect(port)) for _ in range(90 // size)]
            for connection in held:
                with contextlib.suppress(ConnectionError):
                    connection.sendall(head(path, size * MIB + 1) + bytes(size * MIB))
            refused = select.select(held, [], [], SECONDS)[0]
            assert refused and read_status(refused[0]) == status


@pytest.mark.full
def test_unread_responses_are_bounded(node, client):
    with holding(node, client, "unread FHIR responses") as stack:
        big = patient(7 * MIB).replace('"p"', '"big"')
        assert request(node.fhir_port, "PUT", "/fhir/Patient/big", big)[0] == 201
        for count in range(1, 12):
            connection = stack.enter_context(socket.socket())
            connection.settimeout(SECONDS)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.connect((HOST, node.fhir_port))
            connection.sendall(b"GET /fhir/Patient/big HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert read_status(connection) in (200, 503)
            if count <= 6:
                time.sleep(0.5)
                assert metric(node, "spine_request_memory_bytes") >= count * 7 * MIB, "a response has left the budget unread"


@pytest.mark.full
def test_range_beyond_the_budget_is_refused(client):
    """A range larger than the budget is refused as too large, not as worth a retry."""
    for number in range(BUDGET // len(VALUE) + 2):
        client.put(b"range/%d" % number, VALUE, SECONDS)
    try:
        client.get(b"range/", SECONDS, range_end=b"range0")
    except grpc.RpcError as error:
        assert f"the answer takes more than {BUDGET} bytes" in error.details(), error
    else:
        raise AssertionError("the range was served")


def test_listeners_pause_without_descriptors(node):
    """Listeners pause while the process has no descriptors, then serve again."""
    limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    with contextlib.ExitStack() as stack:
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        try:
            waiting = [stack.enter_context(connect(port))
                       for port in (node.client_port, node.fhir_port, node.peer_port)]
            before = processes.cpu_seconds(node.pid)
            time.sleep(1)
            used = processes.cpu_seconds(node.pid) - before
        finally:
            resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)
        timing("CPU in one second without free descriptors, s", used, "<", 0.3)
        assert "failed to accept" in node.log_tail(50)
        for connection, path in zip(waiting, ("/version", "/fhir/metadata")):
            connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            assert read_status(connection) == 200


def test_a_busy_member_outlives_a_lack_of_descriptors(node):
    """Once a second, if tasks wait for a thread, libdispatch opens files in /proc. After a pause, all timers are due at once."""
    limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        for _ in range(3):
            signal_node(node, signal.SIGSTOP)
            time.sleep(1.1)
            signal_node(node, signal.SIGCONT)
            time.sleep(0.1)
    finally:
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)
    assert request(node.fhir_port, "GET", "/fhir/metadata")[0] == 200


@pytest.mark.full
@pytest.mark.parametrize("secure", [False, True], ids=["clear", "tls"])
def test_silent_connections_keep_nobody_out(clusters, secure):
    cluster = clusters.new(nodes=2, secure=secure, flags=[f"--log-bytes-kept={8 * MIB}"],
                           wrap=lambda node: ["prlimit", "--nofile=64:256"])
    first, second = cluster.nodes
    kind = "TLS" if secure else "clear text"
    cluster.start([first])
    with contextlib.ExitStack() as stack:
        silent = []

        def flood(port):
            silent.extend(stack.enter_context(connect(port)) for _ in range(250))

        with check(f"{kind}, 256 descriptors: silent connections keep out no peer, client or write"):
            processes.wait_until("the peer port", lambda: accepts(first.peer_port), SECONDS)
            flood(first.peer_port)
            # Two members need each other for a quorum.
            cluster.start([second])
            cluster.wait_serving()
            for port in (first.peer_port, first.client_port, first.fhir_port):
                flood(port)
            cluster.wait_serving()
            if not secure:
                client = stack.enter_context(contextlib.closing(etcd.Client(first.endpoint)))
                # Several log segments of 1 MiB.
                for number in range(8):
                    client.put(b"%d" % number, VALUE[:700_000], SECONDS)
                assert metric(first, 'spine_connections_closed_total{listener="peer",reason="replaced"') > 400
            assert first.running(), first.log_tail()
        if secure:
            with check("the handshake timeout closes silent connections on every port"):
                processes.wait_until("closing", lambda: all(is_closed(c) for c in silent), 40, 0.5)
                assert len(silent) == 1000
                cluster.wait_serving()
    cluster.stop()


def accepts(port):
    try:
        connect(port).close()
    except OSError:
        return False
    return True
