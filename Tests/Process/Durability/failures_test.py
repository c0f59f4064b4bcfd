"""What members may not do after a failure: a paused leader, a member that lost its disk, a lost zone."""

import json
import os
import shutil
import signal
import threading
import time

import grpc
import pytest
from Durability.nodes import metric
from Harness.calls import failure
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, processes
from lib.failover import KeyWriter
from lib.timing import timing

# Longer than any request of the leader's own clients may take (5 s and two election timeouts).
PAUSE_SECONDS = 9
READS = 1000
PAUSES = 5


@pytest.mark.full
def test_a_paused_leader_serves_no_stale_read(clusters, request):
    """SIGSTOP under load, as a machine that is suspended; then it must not answer from the past."""
    cluster = clusters.serving()
    paused = cluster.leader()
    others = [node for node in cluster.nodes if node is not paused]
    stop = threading.Event()
    request.addfinalizer(stop.set)
    # Several writers on the leader, so that requests wait in it when it is paused.
    writers = [KeyWriter(f"w{i}", [paused, *others], stop) for i in range(8)]
    for writer in writers:
        writer.start()
    time.sleep(1)
    processes.suspend(paused.pid)
    time.sleep(PAUSE_SECONDS)
    client = etcd.Client(others[0].endpoint)
    client.put(b"paused", b"written meanwhile")
    os.kill(paused.pid, signal.SIGCONT)
    with check("a leader that was paused never answers a linearizable read from the past"):
        resumed = etcd.Client(paused.endpoint)
        deadline = time.monotonic() + 3
        answers = 0
        answers_in_time = 0
        # A slow machine gets more time for the first response.
        while (now := time.monotonic()) < deadline or (not answers and now < deadline + 60):
            try:
                kvs = resumed.get(b"paused")["kvs"]
            except grpc.RpcError:
                continue
            answers += 1
            answers_in_time += now < deadline
            assert kvs and kvs[0]["value"] == b"written meanwhile", f"stale: {kvs}"
        resumed.close()
        timing("reads served by a paused leader in the 3 s after it resumes, reads", answers_in_time, ">", 0)
        assert answers, "it answered nothing for 63 s"
    stop.set()
    for writer in writers:
        writer.join(20)
    with check("it goes on, and nothing acknowledged is lost"):
        assert paused.running(), f"it ended:\n{paused.log_tail()}"
        cluster.wait_serving()
        acknowledged = sum(len(writer.acknowledged) for writer in writers)
        lost = [key for writer in writers for key in writer.lost(paused)]
        assert acknowledged > 100, f"only {acknowledged} writes"
        assert not lost, f"{len(lost)} of {acknowledged}: {lost[:5]}"
    client.close()


def messages_for_a_read(node):
    """What the node's groups send to others, for each of many reads in a row; heartbeats, too."""
    client = etcd.Client(node.endpoint)
    before = metric(node, "spine_raft_messages_total")
    for _ in range(READS):
        client.get(b"leased")
    client.close()
    return (metric(node, "spine_raft_messages_total") - before) / READS


def written(node, key):
    client = etcd.Client(node.endpoint)
    try:
        client.put(key, b"1", timeout=20)
        return True
    except grpc.RpcError:
        return False
    finally:
        client.close()


@pytest.mark.full
def test_leader_leases_save_messages_and_serve_no_stale_read(clusters):
    """A leader that answers reads by itself must know when it may not (docs/operations/leader-leases.md)."""
    cluster = clusters.serving()
    with check("leader leases are switched on member by member, and reads then need no messages"):
        without = messages_for_a_read(cluster.leader())
        assert without >= 1, f"{without} messages for a read that asks one follower"
        cluster.flags = ["--leader-lease-drift-ppm", "10000"]
        for node in cluster.nodes:
            cluster.restart(node)
        # Until its first heartbeats are answered, or while the machine is too busy for them, a leader asks.
        processes.wait_until(
            "reads that need no messages",
            lambda: messages_for_a_read(cluster.leader()) < 0.5, 60)
    with check("a leader whose lease ran out while it was paused answers nothing from the past"):
        answers = 0
        for number in range(PAUSES):
            key = f"written/{number}".encode()
            paused = cluster.leader()
            other = next(node for node in cluster.nodes if node is not paused)
            clients = [etcd.Client(paused.endpoint) for _ in range(8)]
            for client in clients:
                assert not client.get(key)["kvs"]
            processes.suspend(paused.pid)
            processes.wait_until("a write without the leader", lambda: written(other, key), 40)
            # They wait in its sockets, beside the news of its successor, and it may read them first.
            reads = [client.begin("Range", {"key": key}, timeout=10) for client in clients]
            time.sleep(0.2)
            os.kill(paused.pid, signal.SIGCONT)
            for read in reads:
                try:
                    kvs = read.result()["kvs"]
                except grpc.RpcError:
                    continue
                answers += 1
                assert kvs, f"pause {number}: a read does not see what was acknowledged before it"
            for client in clients:
                client.close()
        assert answers, "it answered nothing"


def test_a_member_that_lost_its_disk_does_not_vote(clusters):
    """A member with an empty disk would vote for a leader that lacks what it once acknowledged."""
    cluster = clusters.serving()
    first, second, third = cluster.nodes
    client = etcd.Client(second.endpoint)
    client.put(b"before", b"1")
    cluster.kill([first])
    for number in range(50):
        client.put(f"kept/{number}".encode(), b"1")
    client.close()
    cluster.kill([second, third])
    shutil.rmtree(third.data)
    cluster.start([first, third])
    with check("a member that lost its disk is stopped with one line that says why"):
        processes.wait_until("the end of the emptied member", lambda: not third.running(), 30)
        assert third.process.wait(5) == 1, third.process.returncode
        assert "with another data directory" in third.log_tail(), third.log_tail()
    with check("what it acknowledged before is served by the others, and by nobody less"):
        alone = etcd.Client(first.endpoint)
        failure(alone.get, b"before", timeout=9)
        cluster.start([second])
        processes.wait_until("a quorum", lambda: etcd.leader_of([first, second]), 30)
        kept = list(alone.all(b"kept/", b"kept0"))
        assert len(kept) == 50, f"{len(kept)} of 50"
        alone.close()


@pytest.mark.full
def test_writes_wait_for_a_lost_zone(clusters):
    """Two of three members stand in one zone: what only they have may be lost with it (docs/operations/zones.md)."""
    cluster = clusters.new()
    first, second, alone = cluster.nodes
    second.zone = first.zone
    cluster.serve()

    def zones(*words, code=0):
        """The answer; what is said of a refusal; None: `code` is None, and it was refused."""
        result = cluster.run("zones", *words, "-o", "json", at=[first, second], code=code)
        if result.returncode == 0:
            return json.loads(result.stdout)
        return None if code is None else result.stderr

    def measured(name, value):
        """By either; whether the rule is met, only the leader says."""
        line = f'{name}{{keyspace="default"}} {value}'
        return any(line in cluster.get(f"{n.client}/metrics", 5).decode() for n in (first, second))

    def logged(text):
        return any(text in log(n) for n in (first, second))

    client = etcd.Client(first.endpoint)
    with check("where two of three members share a zone, writes wait for the other one by themselves"):
        processes.wait_until("the rule", lambda: zones()["in_force"] == 2, 30)
        found = zones()
        assert (found["met"], found["overridden"], found["assured"]) == (True, False, 2), found
        assert [row["members"] for row in found["zones"]] == [["n1", "n2"], ["n3"]], found
        client.put(b"zones", b"two", timeout=20)
    with check("more zones than there are, and a zone without members, are refused"):
        assert "are in 2 zones" in zones("require", "3", code=1)
        assert "no member is in that zone" in zones("prefer", "nowhere", code=1)
    processes.suspend(alone.pid)
    with check("without the other zone nothing is acknowledged, and clients and operators are told why"):
        _, said = failure(client.put, b"waiting", b"x", timeout=20)
        assert "must reach 2 zones" in said, said
        found = zones()
        assert (found["met"], found["overridden"]) == (False, False), found
        assert logged("writes wait for a zone")
        processes.wait_until("the metric", lambda: measured("spine_zone_rule_met", 0), 10)
    with check("an operator lets writes go on, for all to see"):
        assert zones("override")["overridden"]
        client.put(b"zones", b"one", timeout=20)
        assert logged("the zone rule is overridden")
        processes.wait_until("the metric", lambda: measured("spine_zone_rule_overridden", 1), 10)
    with check("that cannot be ended while every write would wait"):
        assert "every write would wait" in zones("restore", code=1)
        client.put(b"zones", b"one still", timeout=20)
    os.kill(alone.pid, signal.SIGCONT)
    with check("it is ended once the zone is back, and holds again"):
        found = processes.wait_until("its end", lambda: zones("restore", code=None), 60, pause=0.5)
        assert (found["in_force"], found["met"], found["overridden"]) == (2, True, False), found
        client.put(b"zones", b"two again", timeout=20)
    processes.suspend(alone.pid)
    with check("as it did before"):
        _, said = failure(client.put, b"waiting", b"x", timeout=20)
        assert "must reach 2 zones" in said, said
    os.kill(alone.pid, signal.SIGCONT)
    client.close()
