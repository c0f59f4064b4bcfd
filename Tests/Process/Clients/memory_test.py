"""Greedy clients stay within --memory-bytes, and others are served meanwhile (docs/operations/overload.md)."""

import base64
import collections
import contextlib
import http.client
import json
import os
import random
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from Clients.limits_test import connect, metric, request
from Clients.support import resident_bytes
from lib import etcd, processes
from lib.cluster import HOST

MIB, SECONDS = 1 << 20, 400
LETTER = base64.b64encode(random.Random(1).randbytes(450_000)).decode()
Size = collections.namedtuple("Size", "memory clients letters")


@contextlib.contextmanager
def capped(node, limit):
    """Moves the member into a child of this process's cgroup, where the machine allows one with a memory limit."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    parent, file = ((Path("/sys/fs/cgroup/memory" + own["memory"]), "memory.limit_in_bytes") if "memory" in own
                    else (Path("/sys/fs/cgroup" + own[""]), "memory.max"))
    group = parent / f"spine-test-{os.getpid()}-{node.pid}"
    try:
        group.mkdir()
        (group / file).write_text(str(limit))
        (group / "cgroup.procs").write_text(str(node.pid))
    except OSError as error:
        print(f"Only the peak is checked, because there is no cgroup: {error}")
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            (parent / "cgroup.procs").write_text(str(node.pid))
        with contextlib.suppress(OSError):
            group.rmdir()


def put(node, path, **members):
    kind, name = path.split("/")
    status, body = request(node.fhir_port, "PUT", f"/fhir/{path}", json.dumps({"resourceType": kind, "id": name, **members}))
    assert status in (200, 201), body[:500]


def put_letter(node, name, data=LETTER):
    put(node, f"DocumentReference/{name}", status="current", content=[{"attachment": {"contentType": "application/pdf", "data": data}}])


@pytest.fixture(scope="module", params=[
    pytest.param(Size(512 * MIB, 32, 20), id="short"), pytest.param(Size(2048 * MIB, 120, 60), id="full", marks=pytest.mark.full)])
def size(request):
    return request.param


@pytest.fixture(scope="module")
def node(module_clusters, size):
    node = module_clusters.serving(nodes=1, flags=["--memory-bytes", size.memory]).nodes[0]
    with capped(node, size.memory):
        put(node, "Patient/ada", name=[{"text": "a" * 40_000}])
        for number in range(size.letters):
            put_letter(node, f"l{number}")
        yield node


@pytest.fixture(autouse=True)
def own_peak(request):
    if "node" in request.fixturenames:
        Path(f"/proc/{request.getfixturevalue('node').pid}/clear_refs").write_text("5")


def flood(node, size, send):
    """The results of all clients at once. Another caller's reads must succeed meanwhile."""
    done = threading.Event()

    def read():
        seen = collections.Counter()
        with contextlib.closing(http.client.HTTPConnection(HOST, node.fhir_port, SECONDS, ("127.0.0.2", 0))) as connection:
            while not seen or not done.wait(0.05):
                connection.request("GET", "/fhir/Patient/ada")
                response = connection.getresponse()
                seen[response.status, b"--request-memory-bytes" in response.read()] += 1
        return seen

    with ThreadPoolExecutor(size.clients + 1) as pool:
        other = pool.submit(read)
        try:
            results = list(pool.map(lambda _: send(), range(size.clients)))
        finally:
            done.set()
    peak = resident_bytes(node, "VmHWM")
    print(f"peak {peak // MIB} MiB; {collections.Counter(results)}; the other caller: {other.result()}")
    assert peak <= size.memory
    assert set(other.result()) == {(200, False)}
    processes.wait_until("an empty budget", lambda: metric(node, "spine_request_memory_bytes") == 0, SECONDS)
    return set(results)


def bundle(kind, paths):
    return json.dumps({"resourceType": "Bundle", "type": kind,
                       "entry": [{"request": {"method": "GET", "url": path}} for path in paths]})


def outcome(node, method, path, sent=None):
    try:
        status, body = request(node.fhir_port, method, path, sent, SECONDS)
    except (http.client.IncompleteRead, ConnectionError):
        # One of these threads may get no processor for a second, and then counts as stalled.
        assert metric(node, "spine_request_memory_evictions_total") > 0
        return "evicted"
    failures = {int(code) for code in [status, *re.findall(rb'"response":\{"status":"(\d+)', body)]} - {200, 201}
    if not failures:
        return "whole"
    assert failures == {503}, body[-500:]
    assert b"overloaded" in body, body[-500:]
    return "no memory" if b"--request-memory-bytes" in body else "queued too long"


@pytest.mark.parametrize("kind", ["batch", pytest.param("transaction", marks=pytest.mark.full)])
def test_bundles_of_large_reads(node, size, kind):
    body = bundle(kind, [f"DocumentReference/l{number}" for number in range(size.letters)])
    assert "whole" in flood(node, size, lambda: outcome(node, "POST", "/fhir", body))


@pytest.mark.parametrize("path", ["DocumentReference?_count=100", "DocumentReference/_history?_count=100"])
def test_large_pages(node, size, path):
    assert "whole" in flood(node, size, lambda: outcome(node, "GET", f"/fhir/{path}"))


def test_ranges_without_a_limit(node, size):
    def send():
        with contextlib.closing(etcd.Client(node.endpoint)) as client:
            try:
                return len(client.get(b"r/", SECONDS, range_end=b"r0")["kvs"])
            except grpc.RpcError as error:
                return error.code()

    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        for number in range(size.letters):
            client.put(b"r/%d" % number, LETTER.encode(), SECONDS)
    refusals = {grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.UNAVAILABLE}
    assert flood(node, size, send) - refusals == {size.letters}


@pytest.mark.full
def test_a_request_over_its_limit_is_told_so(node):
    put(node, "Basic/dense", code={"coding": [{"code": "a"}] * 20_000})
    status, body = request(node.fhir_port, "POST", "/fhir", bundle("transaction", ["Basic/dense"] * 100), SECONDS)
    statuses = re.findall(rb'"response":\{"status":"(\d+)', body)
    assert (status, statuses[0], statuses[-1]) == (200, b"200", b"413"), body[-500:]
    assert b"more than 201326592 bytes of memory" in body


@pytest.mark.full
def test_stalled_uploads_yield_their_memory(node, size):
    start = b'{"resourceType":"Binary","contentType":"application/pdf","data":"' + b"A" * (size.memory // 128)

    def stall(connection):
        # The member may refuse or evict it meanwhile.
        with contextlib.suppress(OSError):
            connection.sendall(b"POST /fhir/Binary HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/fhir+json\r\n"
                               b"Content-Length: 20000000\r\n\r\n" + start)

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(32) as pool:
        list(pool.map(stall, [stack.enter_context(connect(node.fhir_port)) for _ in range(32)]))
        processes.wait_until("a full budget", lambda: metric(node, "spine_request_memory_bytes") > size.memory // 16, SECONDS)
        put_letter(node, "beside", LETTER * 8)
    assert resident_bytes(node, "VmHWM") <= size.memory


@pytest.mark.full
def test_a_client_that_stops_is_disconnected(clusters):
    node = clusters.serving(nodes=1).nodes[0]
    put_letter(node, "long", LETTER * 20)
    with connect(node.fhir_port) as reader, connect(node.fhir_port) as writer:
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        reader.sendall(b"GET /fhir/DocumentReference/long HTTP/1.1\r\nHost: localhost\r\n\r\n")
        writer.sendall(b"POST /fhir/Patient HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/fhir+json\r\nContent-Length: 9\r\n\r\n{")
        for count in (2, 0):
            processes.wait_until(f"{count} connections", lambda count=count: metric(node, 'spine_connections{listener="fhir"') == count,
                                 SECONDS, pause=1)
