"""The handshake, the timeout and `$status` of HL7's Subscriptions R5 Backport, through a failover."""

import json

import pytest
from FHIR.subscriptions_test import SECONDS, Receiver, wait_for_status, write
from Harness.checks import check
from Harness.cluster import PARTITIONED
from lib import fhir, processes

pytestmark = pytest.mark.full


def option(name, **value):
    return {"extension": [{"url": f"http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport-{name}"} | value]}


def subscribe(server, endpoint, timeout=60):
    return server.put("Subscription/copy", {
        "resourceType": "Subscription", "id": "copy", "status": "active", "reason": "test", "criteria": "urn:spine:topic:changes",
        "_criteria": option("filter-criteria", valueString="Patient?family=bello"),
        "channel": option("timeout", valueUnsignedInt=timeout) | {
            "type": "rest-hook", "endpoint": endpoint, "payload": fhir.MEDIA_TYPE, "_payload": option("payload-content", valueCode="id-only")}})


def status_of(bundle):
    return {p["name"]: p.get("valueString", p.get("valueCode")) for p in json.loads(bundle)["entry"][0]["resource"]["parameter"]}


def received(receiver, path):
    """The type and the count of each notification that the endpoint has accepted, without repetitions."""
    found = [status_of(body) for _, target, _, body, status in list(receiver.requests) if target == path and status == 200]
    return list(dict.fromkeys((each["type"], int(each["events-since-subscription-start"])) for each in found))


def wait_for_count(server, count):
    def reached():
        response = server.get("Subscription/$status?id=copy")
        return response.status == 200 and status_of(response.body)["events-since-subscription-start"] == str(count)
    processes.wait_until(f"a count of {count}", reached, SECONDS)


def write_all(server, numbers):
    for number in numbers:
        name = f"b{number}"
        processes.wait_until(f"write of {name}", lambda n=name: server.get(f"Patient/{n}").status == 200 or write(server, n, "Bello"), SECONDS)


@pytest.fixture
def receiver():
    made = Receiver()
    yield made
    made.responding.set()
    made.shutdown()
    made.server_close()


@pytest.mark.parametrize("partitioned", [False, True])
def test_the_handshake_and_the_count_outlast_a_leader(clusters, receiver, partitioned):
    cluster = clusters.serving(flags=["--fhir-subscription-hosts", receiver.address])
    if partitioned:
        cluster.use_base(PARTITIONED)
    victim = cluster.nodes[1] if partitioned else cluster.leader("fhir")
    server = fhir.Server(next(node for node in cluster.nodes if node is not victim).fhir)
    with check("a handshake fails after the subscriber's timeout"):
        receiver.responding.clear()
        receiver.status = 503
        assert json.loads(subscribe(server, receiver.url + "/slow", timeout=1).body)["status"] == "requested"
        assert "no response within 1.0 s" in wait_for_status(server, "copy", "error")["error"]
        receiver.responding.set()
    with check("events are counted while the endpoint fails"):
        receiver.status = 200
        assert subscribe(server, receiver.url).status == 200
        wait_for_status(server, "copy", "active")
        receiver.status = 503
        write_all(server, range(8))
        wait_for_count(server, 8)
    with check("a new leader repeats the handshake with a new endpoint, and counts on"):
        assert subscribe(server, receiver.url + "/new").status == 200
        processes.wait_until("a handshake", lambda: any(request[1] == "/in/new" for request in list(receiver.requests)), SECONDS)
        cluster.kill([victim])
        write_all(server, range(8, 12))
        wait_for_count(server, 12)
        assert {status_of(body)["type"] for _, path, _, body, _ in list(receiver.requests) if path == "/in/new"} == {"handshake"}
    with check("the new endpoint gets every event"):
        receiver.status = 200
        processes.wait_until("the events", lambda: len(received(receiver, "/in/new")) == 13, 2 * SECONDS)
        first, *events = received(receiver, "/in/new")
        assert first[0] == "handshake" and sorted(events) == [("event-notification", number) for number in range(1, 13)]
        wait_for_count(server, 12)
        assert not any(b"Bello" in request[3] for request in list(receiver.requests))
