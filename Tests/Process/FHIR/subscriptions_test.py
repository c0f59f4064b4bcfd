"""Rest-hook Subscriptions on three nodes, with receivers that the tests start on loopback."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from Harness.checks import check
from Harness.cluster import PARTITIONED
from lib import fhir, processes, records
from lib.certificates import Authority
from lib.cluster import HOST

SECONDS = 60


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, headers = self.server.status, self.server.headers
        self.server.requests.append((self.command, self.path, self.headers, body, status))
        self.server.responding.wait(SECONDS)
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    do_POST = do_GET = do_PUT

    def log_message(self, *_):
        pass


class Receiver(ThreadingHTTPServer):
    def __init__(self, certificate=None, status=200, headers=None):
        super().__init__((HOST, 0), Handler)
        self.requests, self.status, self.headers = [], status, headers or {}
        self.responding = threading.Event()
        self.responding.set()
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.address = f"{HOST}:{self.server_port}"
        self.url = f"{'https' if certificate else 'http'}://{self.address}/in"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request, client_address):
        """A node that is killed, or has read enough, resets its connection."""

    def accepted(self):
        return [json.loads(body)["id"] for *_, body, status in list(self.requests) if status == 200]


def subscribe(server, name, receiver, family):
    return server.put(f"Subscription/{name}", {
        "resourceType": "Subscription", "id": name, "status": "requested", "reason": "test",
        "criteria": f"Patient?family={family}",
        "channel": {"type": "rest-hook", "endpoint": receiver.url, "payload": fhir.MEDIA_TYPE,
                    "header": ["Authorization: Bearer token"]}})


def write(server, name, family):
    patient = {"resourceType": "Patient", "id": name, "name": [{"family": family}]}
    return server.put(f"Patient/{name}", patient).status in (200, 201)


def wait_for_status(server, name, status):
    def reached():
        resource = json.loads(server.get(f"Subscription/{name}").body)
        return resource if resource.get("status") == status else None
    return processes.wait_until(f"{name} is {status}", reached, SECONDS)


def wait_for_delivery(receiver, name):
    processes.wait_until(f"delivery of {name}", lambda: name in receiver.accepted(), SECONDS)


@pytest.fixture
def authorities(folder):
    """The nodes trust only the first."""
    return Authority(folder / "trusted"), Authority(folder / "untrusted", "second-ca")


@pytest.fixture
def receivers(authorities):
    """The nodes may call all but "other"."""
    (authority, second), other = authorities, Receiver()
    made = {
        "good": Receiver(), "slow": Receiver(), "failing": Receiver(status=500),
        "retired": Receiver(status=410), "busy": Receiver(status=429, headers={"Retry-After": "3600"}),
        "closed": Receiver(status=503, headers={"Retry-After": "Fri, 01 Jan 2100 00:00:00 GMT"}),
        "redirect": Receiver(status=307, headers={"Location": other.url}),
        "verbose": Receiver(headers={f"X-{i}": "x" * 4000 for i in range(18)}),
        "trusted": Receiver(authority.issue("hook")),
        "misnamed": Receiver(authority.issue("misnamed", "subjectAltName=DNS:hooks.example")),
        "untrusted": Receiver(second.issue("hook")), "other": other}
    yield made
    for receiver in made.values():
        receiver.responding.set()
        receiver.shutdown()
        receiver.server_close()


@pytest.fixture
def cluster(authorities, receivers, clusters):
    made = clusters.serving(flags=[
        "--fhir-subscription-hosts", ",".join(r.address for name, r in receivers.items() if name != "other"),
        "--fhir-subscription-trusted-ca-file", authorities[0].certificate])
    yield made
    with check("the nodes stop on SIGTERM"):
        assert made.stop() == []


def test_delivery_to_working_and_faulty_endpoints(cluster, receivers, authorities):
    server = fhir.Server(cluster.nodes[0].fhir)
    ca_file, other_ca = (authority.certificate for authority in authorities)
    good, slow, failing = receivers["good"], receivers["slow"], receivers["failing"]
    names = [f"a{i}" for i in range(20)]
    with check("a port that is not allowed is rejected"):
        response = subscribe(server, "other", receivers["other"], "abara")
        assert response.status == 422 and b"--fhir-subscription-hosts" in response.body, response
    with check("notifications arrive in order while other endpoints hang or fail"):
        slow.responding.clear()
        for name, receiver in receivers.items():
            assert name == "other" or subscribe(server, name, receiver, "abara").status == 201
        for name in names:
            assert write(server, name, "Abara") and write(server, f"not-{name}", "Okafor")
        wait_for_delivery(good, names[-1])
        assert good.accepted() == names, good.accepted()
        method, path, headers, *_ = good.requests[0]
        assert (method, path, headers["Authorization"]) == ("PUT", "/in/Patient/a0", "Bearer token")
        assert set(slow.accepted()) <= {"a0"}, slow.accepted()
        slow.responding.set()
        wait_for_delivery(slow, names[-1])
    with check("a failing endpoint gives status error, and then gets everything"):
        assert "status 500" in wait_for_status(server, "failing", "error")["error"]
        failing.status = 200
        wait_for_delivery(failing, names[-1])
        assert failing.accepted() == names, failing.accepted()
        assert "error" not in wait_for_status(server, "failing", "active")
    with check("410 and Retry-After stop the notifications"):
        for name, status, cause in (("retired", "off", "410"), ("busy", "error", "Retry-After"), ("closed", "error", "Retry-After")):
            assert cause in wait_for_status(server, name, status)["error"] and len(receivers[name].requests) == 1
    with check("a redirect is not followed"):
        assert "redirect" in wait_for_status(server, "redirect", "error")["error"]
        assert not receivers["other"].requests
    with check("a response's head is limited"):
        assert "exceeds" in wait_for_status(server, "verbose", "error")["error"]
    with check("https needs a trusted certificate for the endpoint's host"):
        wait_for_delivery(receivers["trusted"], names[-1])
        for name in ("untrusted", "misnamed"):
            error = wait_for_status(server, name, "error")["error"]
            assert "certificate" in error and not receivers[name].requests, error
    with check("a CA that is added to the file is trusted without a restart"):
        ca_file.write_text(ca_file.read_text() + other_ca.read_text())
        wait_for_delivery(receivers["untrusted"], names[-1])
    for name in receivers:
        assert server.request("DELETE", f"Subscription/{name}").status in (200, 204, 404)


@pytest.mark.full
def test_delivery_continues_after_the_leader_is_killed(cluster, receivers):
    receiver = receivers["good"]
    with check("nothing is lost or reordered when the leader is killed during writes"):
        leader = cluster.leader("fhir")
        server = fhir.Server(next(node for node in cluster.nodes if node is not leader).fhir)
        assert subscribe(server, "failover", receiver, "bello").status == 201
        names = [f"b{i}" for i in range(60)]
        killer = threading.Thread(target=cluster.kill, args=([leader],))
        for name in names:
            if name == "b20":
                # The leader dies with a saved cursor, one notification refused and others waiting.
                wait_for_delivery(receiver, "b19")
                client = records.Client(leader.endpoint, keyspace="fhir")
                processes.wait_until("a saved cursor", lambda c=client: b"revision" in c.record(
                    b"$subscription/failover", SECONDS)["value"], SECONDS)
                client.close()
                receiver.status = 503
            if name == "b30":
                processes.wait_until("a refusal", lambda: receiver.requests[-1][-1] == 503, SECONDS)
                killer.start()
            if name == "b40":
                killer.join()
                receiver.status = 200
            processes.wait_until(f"write of {name}", lambda n=name: write(server, n, "Bello"), SECONDS)
        wait_for_delivery(receiver, names[-1])
        assert list(dict.fromkeys(receiver.accepted())) == names, receiver.accepted()
        server.close()


@pytest.mark.full
@pytest.mark.parametrize("partitioned", [False, True])
def test_a_topic_keeps_a_copy_and_its_numbers_through_a_failover(cluster, receivers, partitioned):
    def option(name, **value):
        return {"extension": [{"url": f"http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport-{name}"} | value]}

    def events():
        found = {}
        for *_, body, status in list(receiver.requests):
            first, *changes = json.loads(body)["entry"]
            count = next(p["valueString"] for p in first["resource"]["parameter"] if p["name"] == "events-since-subscription-start")
            for change in changes if status == 200 else ():
                event = (change["request"]["method"], change["fullUrl"].rsplit("/", 1)[1])
                assert found.setdefault(int(count), event) == event
        return found

    if partitioned:
        cluster.use_base(PARTITIONED)
    victim = cluster.nodes[1] if partitioned else cluster.leader("fhir")
    receiver, server = receivers["good"], fhir.Server(next(node for node in cluster.nodes if node is not victim).fhir)
    assert server.put("Subscription/copy", {
        "resourceType": "Subscription", "id": "copy", "status": "requested", "reason": "test", "criteria": "urn:spine:topic:changes",
        "_criteria": option("filter-criteria", valueString="Patient?family=bello"),
        "channel": {"type": "rest-hook", "endpoint": receiver.url, "payload": fhir.MEDIA_TYPE,
                    "_payload": option("payload-content", valueCode="full-resource")}}).status == 201
    wait_for_status(server, "copy", "active")
    names = [f"b{i}" for i in range(8)]
    assert all(write(server, name, "Bello") for name in names) and write(server, "other", "Okafor")
    processes.wait_until("the creates", lambda: len(events()) == len(names), SECONDS)
    receiver.status = 503
    assert all(server.request("DELETE", f"Patient/{name}").status == 204 for name in ["other", *names[1:]])
    processes.wait_until("a refusal", lambda: receiver.requests[-1][-1] == 503, SECONDS)
    cluster.kill([victim])
    receiver.status = 200
    processes.wait_until("an erasure", lambda: server.post("Patient/b0/$expunge", {"resourceType": "Parameters"}).status in (200, 404), SECONDS)
    processes.wait_until("the deletions", lambda: len(events()) == 2 * len(names), SECONDS)
    assert sorted(events()) == list(range(1, 2 * len(names) + 1))
    assert sorted(events().values()) == [(method, name) for method in ("DELETE", "POST") for name in names]


@pytest.mark.full
def test_partitions_deliver_each_patients_changes_in_order_through_a_failover(cluster, receivers):
    receiver, server = receivers["good"], fhir.Server(cluster.use_base(PARTITIONED).nodes[0].fhir)
    assert subscribe(server, "failover", receiver, "bello").status == 201
    names, families = [f"b{i}" for i in range(8)], [f"Bello{i}" for i in range(5)]
    for turn, family in enumerate(families):
        receiver.status = 503 if turn in (1, 2) else 200
        if turn in (2, 3):
            cluster.serve().kill([cluster.nodes[turn - 1]])
        for name in names:
            processes.wait_until(f"write of {name}", lambda n=name, f=family: write(server, n, f), SECONDS)

    def received(name):
        bodies = [json.loads(body) for *_, body, status in list(receiver.requests) if status == 200]
        return list(dict.fromkeys(body["name"][0]["family"] for body in bodies if body["id"] == name))

    processes.wait_until("the last changes", lambda: all(families[-1] in received(name) for name in names), SECONDS)
    assert [received(name) for name in names] == [families] * len(names)
    receiver.status = 410
    assert all(write(server, name, "Bello") for name in names)
    assert "410" in wait_for_status(server, "failover", "off")["error"]
