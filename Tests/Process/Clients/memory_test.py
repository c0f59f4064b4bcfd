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
from FHIR.subscriptions_test import Receiver
from lib import etcd, processes, records
from lib.cluster import HOST

MIB, SECONDS = 1 << 20, 400
LETTER = base64.b64encode(random.Random(1).randbytes(450_000)).decode()
Size = collections.namedtuple("Size", "memory clients letters keyspaces")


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


def put(node, path, base="fhir", **members):
    kind, name = path.split("/")
    status, body = request(node.fhir_port, "PUT", f"/{base}/{path}", json.dumps({"resourceType": kind, "id": name, **members}))
    assert status in (200, 201), body[:500]


def put_letter(node, name, data=LETTER, base="fhir"):
    put(node, f"DocumentReference/{name}", base, status="current", content=[{"attachment": {"contentType": "application/pdf", "data": data}}])


@pytest.fixture(scope="module", params=[
    pytest.param(Size(512 * MIB, 32, 20, 1), id="short"), pytest.param(Size(2048 * MIB, 120, 60, 4), id="full", marks=pytest.mark.full)])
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


@pytest.mark.full
@pytest.mark.parametrize("path", ["Media/long", "Media?_id=long", "Media/long/_history"])
def test_reads_of_one_large_record(node, size, path):
    put(node, "Media/long", status="completed", content={"contentType": "image/png", "data": LETTER * 12})
    assert "whole" in flood(node, size, lambda: outcome(node, "GET", f"/fhir/{path}"))


@pytest.mark.full
@pytest.mark.parametrize("path", ["Practitioner?_format=xml", "Practitioner/many?_format=xml", "Practitioner/many/_history"])
def test_reads_of_a_record_with_many_values(node, size, path):
    put(node, "Practitioner/many", name=[{"text": "a"}] * 400_000)
    assert "whole" in flood(node, size, lambda: outcome(node, "GET", f"/fhir/{path}"))


def fill(node, prefix, count, keyspace=None):
    """Returns the first revision."""
    with contextlib.closing(etcd.Client(node.endpoint, keyspace)) as client:
        return min(client.put(prefix + b"%d" % number, LETTER.encode(), SECONDS)["header"]["revision"] for number in range(count))


def calling(node, call, keyspace=None):
    def send():
        with contextlib.closing(records.Client(node.endpoint, keyspace)) as client:
            try:
                return call(client)
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.UNAVAILABLE):
                    raise
                return "refused"
    return send


def through_gateway(node, path, body, field, lines=1):
    """How often the field occurs in the response's first lines."""
    with contextlib.closing(http.client.HTTPConnection(HOST, node.client_port, SECONDS)) as connection:
        try:
            connection.request("POST", path, json.dumps(body, default=lambda key: base64.b64encode(key).decode()),
                               {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = b"".join(response.readline() for _ in range(lines))
        except (http.client.IncompleteRead, ConnectionError):
            return "refused"
    if text.endswith((b"]}}\n", b'"}')) and b'"error"' not in text:
        return text.count(field)
    # The budget may also end a response that has begun.
    assert response.status == 200 or (response.status in (429, 503) and re.search(b"overloaded|too many requests", text)), text[-500:]
    return "refused"


def read_all(client):
    return len(client.get(b"r/", SECONDS, range_end=b"r0")["kvs"])


def test_ranges_without_a_limit(node, size):
    fill(node, b"r/", size.letters)
    assert flood(node, size, calling(node, read_all)) - {"refused"} == {size.letters}


@pytest.mark.full
def test_ranges_in_json(node, size):
    fill(node, b"j/", size.letters // 2)
    counts = flood(node, size, lambda: through_gateway(node, "/v3/kv/range", {"key": b"j/", "range_end": b"j0"}, b'"value"'))
    assert counts - {"refused"} == {size.letters // 2}


@pytest.mark.full
def test_ranges_in_writes(node, size):
    fill(node, b"r/", size.letters)
    steps = [{"request_put": {"key": b"t"}}, {"request_range": {"key": b"r/", "range_end": b"r0"}}]
    send = calling(node, lambda client: len(client.txn(success=steps, timeout=SECONDS)["responses"][1]["response_range"]["kvs"]))
    assert flood(node, size, send) - {"refused"} == {size.letters}


@pytest.mark.parametrize("api", ["json", *(pytest.param(api, marks=pytest.mark.full) for api in ("watch", "feed"))])
def test_followers_of_large_changes(node, size, api):
    count, keys = size.letters // 2, {"key": b"w/", "range_end": b"w0"}
    first = fill(node, b"w/", count)
    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        deleted = client.delete(b"w/", SECONDS, range_end=b"w0")["header"]["revision"]
    create = {"create_request": {**keys, "start_revision": deleted, "prev_kv": True}}

    def watch(client):
        return next(len(response["events"]) for response in client.stream("Watch", iter([create])) if response["events"])

    def feed(client):
        seen = 0
        for response in client.feed(from_revision=first, **keys):
            if (seen := seen + len(response["changes"])) == 2 * count:
                return count
        return seen

    send = {"json": lambda: through_gateway(node, "/v3/watch", create, b'"prev_kv"', lines=2),
            "watch": calling(node, watch), "feed": calling(node, feed)}[api]
    assert flood(node, size, send) - {"refused"} <= {count}
    assert send() == count


@pytest.mark.full
def test_unread_json_watches_refuse_no_other_put(clusters):
    node = clusters.serving(nodes=1, flags=["--memory-bytes", 512 * MIB]).nodes[0]
    key, value = (base64.b64encode(each).decode() for each in (b"w", bytes(200_000)))

    def post(path, body):
        connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(HOST, node.client_port, SECONDS)))
        connection.request("POST", path, json.dumps(body))
        return stack.enter_context(connection.getresponse())

    def watch(count):
        for _ in range(count):
            assert b'"created":true' in post("/v3/watch", {"create_request": {"key": key}}).readline()

    def put_value():
        return post("/v3/kv/put", {"key": key, "value": value}).status

    with contextlib.ExitStack() as stack:
        # Their messages exceed the share of large requests, but not the budget.
        watch(28)
        assert [put_value() for _ in range(40)] == [200] * 40
        # These exceed the budget, which evicts them once they have stalled for a second.
        watch(40)
        for _ in range(40):
            processes.wait_until("a put", lambda: put_value() == 200, 30, 0.2)
        assert metric(node, "spine_request_memory_evictions_total") > 0
    processes.wait_until("an empty budget", lambda: metric(node, "spine_request_memory_bytes") == 0, SECONDS)


@pytest.mark.full
def test_the_largest_deletes(clusters, size):
    """Every replica applies them, in several keyspaces at once, and cannot refuse."""
    cluster = clusters.serving(nodes=1 if size.keyspaces == 1 else 3, flags=["--memory-bytes", size.memory])
    first, names, count = cluster.nodes[0], [f"k{number}" for number in range(size.keyspaces)], 220
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(len(names)) as pool:
        for member in cluster.nodes:
            stack.enter_context(capped(member, size.memory))
        for name in names:
            cluster.ok("keyspace", "create", name, "--replicas", len(cluster.nodes))
        list(pool.map(lambda name: fill(first, b"d/", count, name), names))
        watches = [cluster.client(member, name).stream("Watch", iter([{"create_request": {"key": b"d/0"}}]))
                   for member in cluster.nodes for name in names]
        assert all(next(watch)["created"] for watch in watches)
        for delete in [cluster.client(first, name).begin("DeleteRange", {"key": b"d/", "range_end": b"d0"}, SECONDS) for name in names]:
            # On a busy machine, the member may stop waiting for the result.
            assert delete.exception() or delete.result()["deleted"] == count
        assert [len(next(watch)["events"]) for watch in watches] == [1] * len(watches)
        peaks = [resident_bytes(member, "VmHWM") for member in cluster.nodes]
    print(f"peaks {[peak // MIB for peak in peaks]} MiB")
    assert max(peaks) <= size.memory


@pytest.mark.full
def test_replies_of_other_members(clusters, size):
    cluster = clusters.serving(nodes=1, flags=["--memory-bytes", size.memory])
    holder = cluster.nodes[0]
    cluster.ok("keyspace", "create", "far", "--replicas", 1)
    cluster.ok("keyspace", "create", "fhir-far", "--replicas", 1, "--partitions", 4)
    front = cluster.add_storage("z1")
    cluster.wait_serving([front])
    put(holder, "Patient/ada")
    fill(holder, b"r/", size.letters, "far")
    for number in range(size.letters):
        put_letter(holder, f"l{number}", base="fhir-far")
    with capped(front, size.memory), capped(holder, size.memory):
        assert flood(front, size, calling(front, read_all, "far")) - {"refused"} == {size.letters}
        assert "whole" in flood(front, size, lambda: outcome(front, "GET", "/fhir-far/DocumentReference?_count=100"))
        assert resident_bytes(holder, "VmHWM") <= size.memory


@pytest.mark.full
def test_subscribers_that_are_slow_to_take_a_large_record(clusters, size):
    receiver = Receiver()
    receiver.responding.clear()
    node = clusters.serving(nodes=1, flags=["--memory-bytes", size.memory, "--fhir-subscription-hosts", receiver.address]).nodes[0]
    with capped(node, size.memory):
        for number in range(size.clients):
            put(node, f"Subscription/s{number}", status="requested", reason="test", criteria="DocumentReference?status=current",
                channel={"type": "rest-hook", "endpoint": f"{receiver.url}/{number}", "payload": "application/fhir+json"})
        put_letter(node, "long", LETTER * 12)
        processes.wait_until("a refusal of memory", lambda: metric(node, "spine_request_memory_refusals_total") > 0
                             or len(receiver.requests) >= size.clients, SECONDS)
        put(node, "Patient/ada")
        receiver.responding.set()
        processes.wait_until("every notification", lambda: node.process.poll() is not None
                             or len({path for _, path, *_ in list(receiver.requests)}) == size.clients, SECONDS)
        assert node.process.poll() is None, "the member has ended"
        peak = resident_bytes(node, "VmHWM")
    receiver.shutdown()
    print(f"peak {peak // MIB} MiB")
    assert peak <= size.memory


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
