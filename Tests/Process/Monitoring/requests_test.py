"""The request log, traces and process metrics (docs/operations/monitoring.md)."""

import fcntl
import itertools
import json
import os
import pty
import re
import secrets
import struct
import subprocess
import termios
import threading
import time
import urllib.request
from pathlib import Path

import pytest
from Harness.calls import eventually, failure
from Harness.checks import check
from Harness.cluster import log
from Keyspaces.support import split, wait_placed
from lib import auth, fhir, otlp, processes
from lib.certificates import Authority
from lib.cluster import HOST, free_base_port
from Security.fhir_access_test import AUDIENCE, CLAIM_FLAGS, jwk, token

# In keys, ids, queries and bodies. It must reach no log and no span.
SECRET = "9990000018"
CLIENT_SPAN = "00f067aa0ba902b7"
VIEWER = Path(__file__).resolve().parents[3] / ".build" / "otel-tui" / "bin" / "otel-tui"


def new_trace(flags="01"):
    trace = secrets.token_hex(16)
    return trace, f"00-{trace}-{CLIENT_SPAN}-{flags}"


def requests(node, **wanted):
    entries = [json.loads(line) for line in log(node).split("\n")[:-1]]
    found = [entry["fields"] | {"message": entry["message"], "level": entry["level"]}
             for entry in entries if entry["message"].startswith("request ")]
    return [entry for entry in found if wanted.items() <= entry.items()]


def line(node, **wanted):
    (found,) = eventually(f"a line with {wanted}", lambda: requests(node, **wanted))
    return found


def metric(node, name):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{node.client}/metrics", timeout=30) as response:
        return float(re.search(rf"^{re.escape(name)} (\S+)$", response.read().decode(), re.MULTILINE)[1])


def spans(node, result):
    return metric(node, f'spine_trace_spans_total{{result="{result}"}}')


def paths(receiver, trace, *wanted):
    """Waits until the trace has these chains of `member:name`, from the client's span down. Returns all its spans."""
    found, chains = {}, set()

    def chain(span):
        own = f"{span['attributes']['service.instance.id']}:{span['name']}"
        parent = span["parentSpanId"]
        return own if parent == CLIENT_SPAN else f"{chain(found[parent]) if parent in found else '?'} > {own}"

    def is_complete():
        found.update({span["spanId"]: span for span in list(receiver.spans) if span["traceId"] == trace})
        chains.update(map(chain, found.values()))
        return all(any(re.fullmatch(pattern, one) for one in chains) for pattern in wanted)

    try:
        processes.wait_until("the spans", is_complete, 30)
    except TimeoutError:
        raise AssertionError(f"wanted {wanted}, got {sorted(chains)}") from None
    return list(found.values())


class Site:
    """Three members with authentication, whose created keyspaces have one replica."""

    def __init__(self, clusters, folder):
        self.receiver, self.root = otlp.Receiver(), None
        (folder / "jwks.json").write_text(json.dumps({"keys": [jwk("rsa")]}))
        self.cluster = cluster = clusters.serving(flags=[
            "--log-format", "json", "--otlp-endpoint", self.receiver.url, "--trace-sample-ratio", "0",
            "--slow-request-duration", "10m", "--fhir-jwks", folder / "jwks.json", *CLAIM_FLAGS])
        for words in (["plain"], ["sharded", "--sharded"], ["fhir-one"], ["fhir-parts", "--partitions", 4]):
            cluster.ok("keyspace", "create", *words, "--replicas", 1)
        wait_placed(cluster, "the keyspaces")
        self.places = {name: split(cluster, name) for name in ("plain", "fhir-one")}
        for node in cluster.nodes:
            for base in ("fhir-one", "fhir-parts"):
                eventually(base, lambda node=node, base=base: self.fhir(node, base, aud=f"{AUDIENCE}/{base}").get("Patient?name=x").status == 200)
        self.users = auth.Users(cluster, cluster.binaries)
        self.root = self.users.token("root")

    def fhir(self, node, base="fhir", **claims):
        return fhir.Server(f"{node.fhir.rpartition('/')[0]}/{base}", token=token(**claims) if claims else self.root)

    def grpc(self, node, keyspace, *metadata):
        client = auth.connect(node.endpoint, self.root, keyspace)
        client.metadata += metadata
        return client


@pytest.fixture(scope="module")
def site(module_clusters, module_folder):
    site = Site(module_clusters, module_folder)
    yield site
    assert SECRET not in "".join(map(log, site.cluster.nodes)) + json.dumps(site.receiver.spans)


def test_a_trace_follows_a_write_through_forwarding_consensus_and_apply(site):
    (holder,), (entry, _) = site.places["plain"]
    trace, header = new_trace()
    before = time.time_ns()
    site.grpc(entry, "plain", ("traceparent", header)).put(SECRET.encode(), SECRET.encode(), 30)
    served = f"{entry.name}:etcdserverpb.KV/Put > {holder.name}:etcdserverpb.KV/Put"
    found = paths(site.receiver, trace, f"{served} > {holder.name}:consensus", f"{served} > {holder.name}:apply")
    by_name = {span["name"]: span for span in found if span["attributes"]["service.instance.id"] == holder.name}
    put, consensus, apply = (by_name[name] for name in ("etcdserverpb.KV/Put", "consensus", "apply"))
    assert (put["attributes"]["enduser.id"], put["attributes"]["rpc.grpc.status_code"]) == ("root", "0")
    assert consensus["attributes"]["spine.keyspace"] == "plain"
    assert int(consensus["attributes"]["spine.leader"], 16) == site.grpc(holder, None).status(30)["header"]["member_id"]
    # The clock may be adjusted between two batches.
    times = [before, *(int(span[edge]) for span in (consensus, apply) for edge in ("startTimeUnixNano", "endTimeUnixNano")), time.time_ns()]
    assert all(earlier <= later + 5_000_000 for earlier, later in itertools.pairwise(times)), times
    assert int(consensus["startTimeUnixNano"]) < int(consensus["endTimeUnixNano"])


def test_a_trace_follows_every_kind_of_keyspace_and_api(site):
    (holder,), (entry, _) = site.places["fhir-one"]
    patient = {"resourceType": "Patient", "id": SECRET}
    with check("a sharded keyspace"):
        trace, header = new_trace()
        site.grpc(entry, "sharded", ("traceparent", header)).get(SECRET.encode(), 30)
        paths(site.receiver, trace, rf"{entry.name}:etcdserverpb.KV/Range > n\d:etcdserverpb.KV/Range > n\d:read wait")
    with check("the JSON gateway"):
        trace, header = new_trace()
        response = fhir.Server(f"{entry.client}/v3", token=site.root).request(
            "POST", "kv/put", {"key": "YQ=="}, {"traceparent": header, "Content-Type": "application/json"})
        assert response.status == 200, response
        paths(site.receiver, trace, f"{entry.name}:etcdserverpb.KV/Put > {entry.name}:apply")
    with check("a FHIR base on another member"):
        trace, header = new_trace()
        assert site.fhir(entry, "fhir-one").put(f"Patient/{SECRET}", patient, traceparent=header).status == 201
        paths(site.receiver, trace, f"{entry.name}:FHIR/.* > {holder.name}:FHIR/update > {holder.name}:apply")
    with check("a partitioned base"):
        trace, header = new_trace()
        assert site.fhir(entry, "fhir-parts").get(f"Patient?name={SECRET}", traceparent=header).status == 200
        paths(site.receiver, trace, rf"{entry.name}:FHIR/search-type > n\d:spine.v1.FHIRForwarding/Partition > n\d:read wait")


def test_only_sampled_traces_are_exported(site):
    node = site.cluster.nodes[0]
    skipped, header = new_trace("00")
    for invalid in (header, header[:-2] + "0g", "ff" + header[2:-1] + "1", header[:-1] + "1-00"):
        site.grpc(node, None, ("traceparent", invalid)).put(b"a", b"", 30)
    trace, header = new_trace()
    site.grpc(node, None, ("traceparent", header)).put(b"a", b"", 30)
    paths(site.receiver, trace, "n1:etcdserverpb.KV/Put")
    assert [span for span in site.receiver.spans if span["traceId"] == skipped or "parentSpanId" not in span] == []


def test_failed_requests_are_logged_with_their_cause(site):
    (holder,), (entry, _) = site.places["fhir-one"]
    with check("a forwarded request has one request ID and one trace ID on both members"):
        response = site.fhir(entry, "fhir-one").put(f"Patient/{SECRET}", {"resourceType": "Patient", "id": SECRET, "gender": SECRET})
        first, second = (line(node, request_id=response.headers["x-request-id"]) for node in (entry, holder))
        assert re.fullmatch("[0-9a-f]{32}", first["trace_id"]) and first["trace_id"] == second["trace_id"]
        assert (first["forwarded"], first["status"]) == ("true", str(response.status))
        assert float(second.pop("duration_ms")) > 0
        assert {"message": "request rejected", "level": "info", "operation": "FHIR/update", "type": "Patient", "caller": "root",
                "keyspace": "fhir-one", "address": HOST, "status": "422", "cause": "invalid"}.items() <= second.items()
    with check("gRPC"):
        trace, header = new_trace("00")
        assert failure(site.grpc(entry, None, ("x-request-id", "late"), ("traceparent", header)).get, SECRET.encode(), 30, revision=1 << 40)
        assert {"trace_id": trace, "operation": "etcdserverpb.KV/Range", "caller": "root", "status": "outOfRange",
                "cause": "etcdserver: mvcc: required revision is a future revision"}.items() <= line(entry, request_id="late").items()
    with check("a key in the place of a keyspace"):
        for name in (f"patient/{SECRET}", f"p{SECRET}"):
            request_id = secrets.token_hex(4)
            assert failure(site.grpc(entry, name, ("x-request-id", request_id)).get, b"a", 30)
            logged = line(entry, request_id=request_id)
            assert ("keyspace" in logged, logged["cause"]) == (False, "unknown keyspace")
    for keyspace in ("default", "sharded"):
        with check(f"an operation of a pipeline in {keyspace}"):
            pipeline = site.grpc(entry, keyspace, ("x-request-id", keyspace)).pipeline()
            pipeline.send({1: {"get": {"key": SECRET.encode(), "revision": 1 << 40}}, 2: {"get": {"key": b"a"}}})
            pipeline.results(2)
            pipeline.end()
            logged = line(entry, request_id=keyspace, operation="pipelined operation")
            assert (logged["keyspace"], logged["status"]) == (keyspace, "outOfRange")
    with check("a token's subject, unless it may be a patient"):
        for name, claims, caller in (("app", {"sub": "app", "scope": "system/Flag.r"}, "jwt:app"),
                                     ("own", {"sub": SECRET, "patient": "p", "scope": "patient/Flag.r"}, "patient-token")):
            assert site.fhir(entry, **claims).get(f"Patient/{SECRET}", **{"X-Request-Id": name}).status == 403
            assert line(entry, request_id=name)["caller"] == caller
    with check("a facade"):
        request_id = "60e0b220-8136-4ca5-ae46-1d97ef59d068"
        server = fhir.Server(f"{entry.fhir.rpartition('/')[0]}/personal-demographics/FHIR/R4", token=token(scope="spine/pds.application"))
        assert server.get(f"Patient/{SECRET}0", **{"X-Request-Id": request_id}).status == 400
        assert line(entry, request_id=request_id)["cause"] == "INVALID_RESOURCE_ID"
    with check("neither a success nor a miss"):
        assert site.fhir(entry).get(f"Patient/{SECRET}").status == 404
        assert not [one for node in site.cluster.nodes for one in requests(node) if one["status"] in ("200", "201", "404", "ok")]


def test_a_flood_of_bad_requests_is_limited_and_counted(site):
    node, sent = site.cluster.nodes[1], 0
    name, client = 'spine_request_log_skipped_total{reason="client-error"}', auth.connect(node.endpoint, "invalid")
    client.metadata.append(("x-request-id", "flood"))
    while not metric(node, name):
        sent += len([call.exception() for call in [client.begin("Range", {"key": b"a"}, 30) for _ in range(100)]])
    assert len(requests(node, request_id="flood")) + metric(node, name) == sent
    eventually("a line that counts them", lambda: failure(client.get, b"a") and any("skipped" in one for one in requests(node)))


def test_an_outage_is_logged_under_the_id_that_the_client_got(clusters):
    receiver = otlp.Receiver()
    cluster = clusters.serving(flags=["--log-format", "json", "--otlp-endpoint", receiver.url, "--trace-sample-ratio", "1",
                                      "--slow-request-duration", "1us"])
    node = cluster.nodes[0]
    assert fhir.Server(node.fhir).get("Patient/a", **{"X-Request-Id": "slow"}).status == 404
    assert line(node, request_id="slow")["message"] == "request was slow"
    cluster.stop(cluster.nodes[1:])
    response = eventually("503", lambda: (response := fhir.Server(node.fhir).get("Patient/a")).status == 503 and response)
    logged = line(node, request_id=response.headers["x-request-id"])
    assert (logged["message"], logged["level"], logged["status"]) == ("request failed", "warning", "503")
    assert logged["cause"] == json.loads(response.body)["issue"][0]["diagnostics"]
    with check("a member that stops sends its last spans"):
        cluster.stop([node])
        (span,) = [span for span in receiver.spans if span["traceId"] == logged["trace_id"] and span["kind"] == 2]
        assert span["status"] == {"code": 2, "message": logged["cause"]}


def test_a_failing_receiver_is_reported_and_costs_no_request(clusters, folder):
    authority = Authority(folder / "tls")
    receiver = otlp.Receiver(authority.issue("receiver"))
    cluster = clusters.serving(nodes=1, flags=["--otlp-endpoint", receiver.url, "--otlp-trusted-ca-file", authority.certificate,
                                               "--trace-sample-ratio", "1", "--request-log", "all"])
    node, client = cluster.nodes[0], cluster.client()
    receiver.response = (401, b"")
    eventually("failed spans", lambda: client.put(b"a", b"") and spans(node, "failed") > 5)
    assert log(node).count("cannot export spans") == 1 and "status 401" in log(node)
    assert re.search(r"operation=etcdserverpb.KV/Put .*status=ok .*request served", log(node))
    receiver.response = (200, b"")
    eventually("exports", lambda: client.put(b"a", b"") and "spans are exported again" in log(node))
    receiver.response = (200, b'{"partialSuccess": {"rejectedSpans": "1", "errorMessage": "too old"}}')
    eventually("a partial success", lambda: client.put(b"a", b"") and "rejected 1 spans: too old" in log(node))
    for status, said in ((500, 'status 500: {"message": "full"}'), (429, "waiting 3600 s")):
        receiver.response, before = (200, b""), log(node).count("exported again")
        eventually("exports", lambda n=before: client.put(b"a", b"") and log(node).count("exported again") > n)
        receiver.response = (status, b'{"message": "full"}')
        eventually(said, lambda text=said: client.put(b"a", b"") and text in log(node).replace("\\", ""))
    assert cluster.stop() == []
    assert len(set(receiver.refused)) == len(receiver.refused), "a batch was sent again"
    assert [status for status, _ in receiver.refused].count(429) == 1


@pytest.mark.full
def test_the_queue_of_spans_is_bounded(clusters):
    receiver = otlp.Receiver()
    receiver.response = (503, b"")
    cluster = clusters.serving(nodes=1, flags=["--otlp-endpoint", receiver.url, "--trace-sample-ratio", "1"])
    node, client = cluster.nodes[0], cluster.client()
    eventually("dropped spans", lambda: [call.result() for call in [client.begin("Put", {"key": b"a"}, 60) for _ in range(1000)]]
               and spans(node, "dropped"))
    receiver.response = (200, b"")
    eventually("the queued spans", lambda: spans(node, "exported") >= 8192 - 512)


@pytest.mark.parametrize("flags, saying", [
    (["--otlp-endpoint", "collector:4318"], "--otlp-endpoint: expected"),
    (["--otlp-endpoint", f"http://a:{SECRET}@{HOST}"], "Credentials belong in"),
    (["--trace-sample-ratio", "nan"], "from 0 to 1"), (["--slow-request-duration", "5"], "such as 1s"),
    (["--otlp-headers-file", "headers"], "need --otlp-endpoint"), (["--request-log", "some"], "problems"),
    (["--otlp-endpoint", f"http://{HOST}", "--otlp-headers-file", "missing"], "--otlp-headers-file: cannot read missing"),
    (["--otlp-endpoint", f"http://{HOST}", "--otlp-headers-file", "headers"], "headers:1: the value must be one line")])
def test_bad_flags_are_refused(binaries, folder, flags, saying):
    (folder / "headers").write_text(f'Authorization: "{SECRET}\\r\\nHost: a"\n')
    result = subprocess.run([binaries / "spined", *flags], cwd=folder, capture_output=True, text=True, timeout=30, check=False)
    assert result.returncode and saying in result.stderr and SECRET not in result.stderr
    assert [path.name for path in folder.iterdir()] == ["headers"]


@pytest.mark.skipif(not VIEWER.exists(), reason="needs otel-tui, which `Cluster/run test requests` installs from conda-forge")
def test_the_collectors_receiver_accepts_and_shows_the_spans(clusters, folder):
    """otel-tui embeds the OpenTelemetry Collector's OTLP receiver."""
    port, screen, password = free_base_port(1), bytearray(), secrets.token_hex(8)
    terminal, inner = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 50, 250, 0, 0))
    viewer = subprocess.Popen(
        ["setsid", "--ctty", VIEWER, "--host", HOST, "--http", str(port), "--grpc", str(port + 1), "--disable-internal-metrics"],
        stdin=inner, stdout=inner, stderr=inner, env={"TERM": "xterm", "AUTH_TOKEN": password})

    def read():
        while True:
            screen.extend(os.read(terminal, 1 << 16))

    threading.Thread(target=read, daemon=True).start()
    try:
        # As Notepad saves it.
        (folder / "headers").write_bytes(f"Authorization: Bearer {password}\r\n".encode("utf-16"))
        cluster = clusters.serving(nodes=1, flags=["--otlp-endpoint", f"http://{HOST}:{port}", "--trace-sample-ratio", "0",
                                                   "--otlp-headers-file", folder / "headers"])
        client = cluster.client()
        client.metadata = [("traceparent", new_trace()[1])]
        client.put(b"a", b"")
        eventually("three exported spans", lambda: spans(cluster.nodes[0], "exported") == 3)
        eventually("the service on the screen", lambda: b"spined" in screen)
    finally:
        viewer.kill()
        viewer.wait()


def test_process_metrics_agree_with_the_kernel(clusters):
    before = time.time()
    node = clusters.serving(nodes=1).nodes[0]
    process = Path(f"/proc/{node.process.pid}")
    assert before - 2 <= metric(node, "process_start_time_seconds") <= time.time()
    assert metric(node, "process_max_fds") == int(re.search(r"open files +(\d+)", (process / "limits").read_text())[1])
    assert metric(node, "process_virtual_memory_max_bytes") > metric(node, "process_virtual_memory_bytes") > metric(node, "process_resident_memory_bytes")
    for name, folder in (("process_open_fds", "fd"), ("process_threads", "task")):
        eventually(name, lambda name=name, folder=folder: abs(metric(node, name) - len(list((process / folder).iterdir()))) <= 3)
