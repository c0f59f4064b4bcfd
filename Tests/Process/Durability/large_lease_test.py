"""A lease with more keys than one write may delete ends in steps, and large writes leave the members ready (docs/client/leases.md)."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
import pytest
from Durability.lease_test import keep_alive
from Durability.sickdisk import SickDisks, readiness
from Harness.calls import PATIENCE, eventually, failure
from Harness.checks import check
from Harness.cluster import log
from Harness.memory import within_memory
from lib import etcd

# A deletion counts for five times its key, so these few exceed the 128 MiB of one write.
# Many more would make every lookup slow (docs/formats/storage-engine.md, "Filters and indexes").
LONG_KEYS, LONG_KEY_BYTES = 3_400, 8 << 10
HELD = {"key": b"held/", "range_end": b"held0"}


def attach(client, lease, count, key_bytes=16):
    def put(first):
        puts = [{"request_put": {"key": f"held/{number:07}".ljust(key_bytes, "-").encode(), "value": b"1", "lease": lease}}
                for number in range(first, min(first + 128, count))]
        return eventually("a batch of puts", lambda: attempt(puts))

    def attempt(puts):
        try:
            return client.txn(success=puts, timeout=PATIENCE)["header"]["revision"]
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        return None

    if lease:
        client.call("LeaseGrant", {"ID": lease, "TTL": 3_600}, PATIENCE)
    with ThreadPoolExecutor(2) as pool:
        return max(pool.map(put, range(0, count, 128)))


def held(client, **options):
    return client.get(**HELD, count_only=1, timeout=PATIENCE, **options)["count"]


@contextmanager
def staying_ready(cluster):
    """Probes as a load balancer does. No member may fail or blame its storage."""
    def probe(node):
        while not stops.wait(0.2):
            answers.add(readiness(cluster, node))

    for node in cluster.nodes:
        eventually(f"{node.name} is ready", lambda node=node: readiness(cluster, node) == "ok")
    answers, stops, logged = {"ok"}, threading.Event(), [len(log(node)) for node in cluster.nodes]
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        probes = pool.map(probe, cluster.nodes)
        try:
            yield
        finally:
            stops.set()
        list(probes)
    assert answers == {"ok"}
    for node, start in zip(cluster.nodes, logged, strict=True):
        assert not re.findall(r".*cause=apply.*storage has stalled.*|.*storage has stalled.*cause=apply.*|.*is sick.*", log(node)[start:])


@pytest.fixture
def three(clusters):
    with within_memory(clusters, nodes=3) as cluster:
        yield cluster


def test_a_revoke_returns_after_its_last_step(single):
    client = single.client()
    attached = attach(client, 1, LONG_KEYS, LONG_KEY_BYTES)
    other = client.put(b"other", b"1", timeout=PATIENCE)["header"]["revision"]
    revoked = client.call("LeaseRevoke", {"ID": 1}, PATIENCE)["header"]["revision"]
    with check("the keys are gone at the revision of the response, and went in steps of 4 MiB"):
        assert [held(client, revision=revision) for revision in (attached, other + 1, revoked)] == [LONG_KEYS, LONG_KEYS - 100, 0]
        assert client.get(b"other", timeout=PATIENCE)["count"] == 1
    with check("the lease has ended"):
        assert client.call("LeaseLeases", {}, PATIENCE)["leases"] == []
        assert "lease not found" in failure(client.call, "LeaseRevoke", {"ID": 1}, PATIENCE)[1]


@pytest.mark.full
def test_half_a_million_keys(three):
    client = three.client()
    attach(client, 1, 500_000)
    with check("the members stay ready during the revoke"), staying_ready(three):
        client.call("LeaseRevoke", {"ID": 1}, 10 * PATIENCE)
        assert held(client) == 0


@pytest.mark.full
@pytest.mark.parametrize("lease", [0, 1], ids=["range", "lease"])
def test_the_largest_single_write(three, lease):
    """Its client may time out, because a busy machine needs longer than a request may take."""
    client = three.client()
    attached = attach(client, lease, 170_000)
    with staying_ready(three):
        (client.begin("LeaseRevoke", {"ID": lease}, PATIENCE) if lease else client.begin("DeleteRange", HELD, PATIENCE)).exception()
        for member in [three.client(node) for node in three.nodes]:
            eventually("the deletion", lambda member=member: held(member, serializable=1) == 0, pause=1)
    assert client.get(b"other", timeout=PATIENCE)["header"]["revision"] == attached + 1


@pytest.mark.full
def test_another_leader_finishes_the_steps(clusters, folder):
    disks = SickDisks(folder)
    cluster = clusters.serving(wrap=disks.wrap)
    leader = cluster.leader()
    first, second = (node for node in cluster.nodes if node is not leader)
    client, survivor = cluster.client(leader), cluster.client(first)
    attach(client, 1, LONG_KEYS, LONG_KEY_BYTES)
    eventually("the keys", lambda: held(survivor, serializable=1) == LONG_KEYS)
    # Each of the 34 steps waits for a sync, so the leader dies long before the last.
    with disks.slow_disk(first, 0.5), disks.slow_disk(second, 0.5):
        revoke = client.begin("LeaseRevoke", {"ID": 1}, PATIENCE)
        eventually("the first step", lambda: held(survivor, serializable=1) < LONG_KEYS)
        cluster.kill([leader])
        assert revoke.exception() and held(survivor, serializable=1) > 0
    assert eventually("an answer to a keep-alive", lambda: {keep_alive(survivor, 1)} - {None}) == {0}
    eventually("the last step", lambda: held(survivor, serializable=1) == 0, pause=1)
    assert survivor.call("LeaseLeases", {}, PATIENCE)["leases"] == []
    cluster.serve([leader])
    assert list(etcd.Client(leader.endpoint).all()) == []
