"""What keyspaces keep of their past, on real processes (docs/client/records.md, "Retention")."""

import grpc
from Clients.support import refused
from Harness.checks import check, is_full
from lib import processes, records
from lib.records import put

HELD = b"feed/short"


def status(client):
    answer = client.records("Retention", {})
    return answer, {hold["name"]: hold["revision"] for hold in answer["holds"]}


def versions(client, key, count):
    return [client.write([put(key, b"%d" % number)])["revision"] for number in range(count)]


def test_hold_keeps_history(cluster):
    clients = [records.Client(endpoint) for endpoint in cluster.endpoints]
    client = clients[0]
    made = versions(client, b"kept", 6)
    with check("a hold keeps what a compaction would take, on every node"):
        client.records("Hold", {"name": b"archive", "revision": made[2], "seconds": 3600})
        client.call("Compact", {"revision": made[5], "physical": 1}, timeout=30)
        for each in clients:
            answer, holds = status(each)
            assert answer["history_floor"] == made[2] and holds == {b"archive": made[2]}, answer
            assert answer["compact_revision"] == made[5], answer
            assert each.versions(b"kept") == made[:1:-1]
            assert each.record(b"kept", revision=made[3])["value"] == b"3"
            refused(grpc.StatusCode.OUT_OF_RANGE, "compacted",
                    lambda each=each: each.record(b"kept", revision=made[1]))
        refused(grpc.StatusCode.OUT_OF_RANGE, "compacted", lambda: client.call(
            "Range", {"key": b"kept", "revision": made[3]}))
        refused(grpc.StatusCode.OUT_OF_RANGE, "compacted", lambda: client.records(
            "Hold", {"name": b"late", "revision": made[1], "seconds": 9}))
    with check("without its hold the past goes"):
        client.records("ReleaseHold", {"name": b"archive"})
        refused(grpc.StatusCode.NOT_FOUND, "no such hold",
                lambda: client.records("ReleaseHold", {"name": b"archive"}))
        refused(grpc.StatusCode.OUT_OF_RANGE, "compacted",
                lambda: client.record(b"kept", revision=made[3]))
    for each in clients:
        each.close()


def test_clinical_retention_and_expiry(cluster):
    with check("clinical history is shortened by who says so alone"):
        fhir = records.Client(cluster.endpoints[1], keyspace="fhir")
        made = versions(fhir, b"clinical", 5)
        shorter = {"policy": {"revisions": 2}}
        refused(grpc.StatusCode.FAILED_PRECONDITION, "--erase-history",
                lambda: fhir.records("SetRetention", shorter))
        refused(grpc.StatusCode.FAILED_PRECONDITION, "compaction cannot erase", lambda: fhir.records(
            "SetRetention", {"policy": {"uncompacted": {}}, "erases_history": 1}))
        refused(grpc.StatusCode.INVALID_ARGUMENT, "is empty",
                lambda: fhir.records("SetRetention", {}))
        answer, _ = status(fhir)
        assert answer["policy"]["all"] is not None and answer["history_floor"] == 0, answer
        fhir.records("SetRetention", {**shorter, "erases_history": 1})
        assert fhir.versions(b"clinical") == made[:1:-1]
        refused(grpc.StatusCode.OUT_OF_RANGE, "compacted",
                lambda: fhir.record(b"clinical", revision=made[1]))
        fhir.records("SetRetention", {"policy": {"all": {}}})
        fhir.call("Compact", {"revision": made[4], "physical": 1}, timeout=30)
        assert fhir.versions(b"clinical") == made[:1:-1]
    fhir.records("Hold", {"name": HELD, "seconds": 1})
    fhir.records("SetRetention", {"policy": {"revisions": 1}, "erases_history": 1})
    versions(fhir, b"clinical", 5)
    fhir.close()
    if is_full():
        check_expiry(cluster)


def check_expiry(cluster):
    """Nobody asks for it: the cluster tells itself the time."""
    client = records.Client(cluster.endpoints[2], keyspace="fhir")
    with check("a hold ends by itself, and what it kept goes"):
        processes.wait_until("the end of the hold", lambda: HELD not in status(client)[1], 30)
        answer, _ = status(client)
        assert answer["history_floor"] == answer["revision"] - 1, answer
        assert len(client.versions(b"clinical")) == 2
    client.close()
