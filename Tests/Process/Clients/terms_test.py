"""A write that does not mention terms never removes a record from its queries (docs/client/records.md, "Terms")."""

import base64

import pytest
from Harness.calls import failure, http
from Harness.checks import check
from lib import backups
from lib.records import clause, put, token
from lib.spinectl import Spinectl

TERMS = [(b"nhs", b"999")]
REFUSAL = "has index terms"


@pytest.fixture(scope="module")
def single(module_clusters):
    return module_clusters.serving(nodes=1, sandbox=False)


def indexed(client):
    return [record["key"] for record in client.query([clause((b"nhs", "exact", b"999"))])]


@pytest.mark.parametrize("keyspace", ["default", "fhir", "sharded"])
def test_no_route_drops_terms(single, keyspace):
    if keyspace == "sharded":
        single.ok("keyspace", "create", keyspace, "--replicas", 1, "--sharded", "--split-at", "m")
    client, at = single.client(keyspace=keyspace), ["--keyspace", keyspace]
    client.write([put(b"a", b"latex", TERMS, content_type=b"text/plain")], timeout=30)
    stored = client.record(b"a")
    with check("each route is refused, and writes nothing"):
        single.refuses("put", "a", "none", *at, saying=REFUSAL)
        assert REFUSAL in single.run("txn", *at, stdin="\nput b 1\nput a none\n\n\n", code=1).stderr
        nested = {"request_txn": {"success": [{"request_put": {"key": b"a", "value": b"none"}}]}}
        for call in (lambda: client.put(b"a", b"none"), lambda: client.txn(success=[nested]),
                     lambda: client.write([put(b"b", b"1"), put(b"a", b"none")]),
                     lambda: client.write([put(b"a", b"none")], token(client.open_session()["session"], 1)),
                     lambda: client.transact([put(b"z", b"1"), put(b"a", b"none")])):
            assert REFUSAL in failure(call)[1]
        assert client.record(b"a") == stored and client.record(b"b") is None and client.record(b"z") is None
    with check("a shard that does not coordinate refuses too"):
        client.write([put(b"y", b"1", [(b"other", b"1")])])
        assert REFUSAL in failure(lambda: client.transact([put(b"b", b"1"), put(b"y", b"2")]))[1]
        assert client.record(b"b") is None
    with check("a put that keeps the value keeps the terms"):
        client.put(b"a", b"", ignore_value=1)
        assert client.record(b"a")["version"] == 2 and indexed(client) == [b"a"]
    with check("spinectl states terms, or removes them"):
        single.ok("put", "a", "nuts", "--term", "nhs=999", "--term", "code=x=1", *at)
        record = client.record(b"a")
        assert (record["value"], record["content_type"]) == (b"nuts", b"text/plain")
        assert record["terms"] == [{"name": b"code", "value": b"x=1"}, {"name": b"nhs", "value": b"999"}]
        single.ok("put", "a", "none", "--remove-terms", *at)
        assert indexed(client) == []
        single.ok("put", "a", "plain", *at)


def test_etcdctl_and_the_gateway_are_refused(single):
    single.client().write([put(b"gateway", b"latex", TERMS)])
    assert REFUSAL in single.etcdctl("put", "gateway", "none", code=None)
    status, body = http("POST", f"{single.nodes[0].client}/v3/kv/put", {"key": base64.b64encode(b"gateway").decode()})[:2]
    assert status == 400 and REFUSAL in str(body)
    single.client().delete(b"gateway")


def test_a_revert_removes_the_terms_that_the_period_added(clusters):
    cluster, identity = clusters.serving(nodes=1, sandbox=False), clusters.folder / "identity.txt"
    archive, client = ["--repository", clusters.folder / "repository"], cluster.client()
    cluster.ok("backup", "enable", *archive, "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
    client.put(b"a", b"plain")
    backups.wait_archived(Spinectl(clusters.binaries), cluster)
    start = backups.now()
    client.write([put(b"a", b"forged", TERMS)])
    end = backups.now()
    backups.wait_archived(Spinectl(clusters.binaries), cluster)
    assert "done: 1 restored" in cluster.ok("backup", "revert", *archive, "--identity", identity, "--from", start, "--to", end)
    assert client.record(b"a")["value"] == b"plain" and indexed(client) == []


def test_below_level_six_the_log_has_nothing_new(clusters):
    """A member of 0.5.0 would apply such a put, so the others must too."""
    client = clusters.serving(nodes=1, sandbox=False, flags=["--max-cluster-level", "5"]).client()
    client.write([put(b"a", b"latex", TERMS)])
    client.put(b"a", b"none")
    assert indexed(client) == []
