"""What members may not do after a failure: a paused leader, a member that lost its disk, a lost zone."""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.timing import timing  # noqa: E402
from lib.cluster import LocalCluster  # noqa: E402
from lib.failover import KeyWriter  # noqa: E402

# Longer than any request of the leader's own clients may take (5 s and two election timeouts).
PAUSE_SECONDS = 9
READS = 1000
PAUSES = 5


def started(folder, program):
    cluster = LocalCluster(folder, program)
    cluster.start()
    cluster.wait_serving()
    return cluster


def leader(cluster, nodes):
    found = []
    processes.wait_until("a leader", lambda: found.append(etcd.leader_of(nodes)) or found[-1], 20)
    return found[-1]


def check_paused_leader(checks, folder, program):
    """SIGSTOP under load, as a machine that is suspended; then it must not answer from the past."""
    cluster = started(folder, program)
    paused = leader(cluster, cluster.nodes)
    others = [node for node in cluster.nodes if node is not paused]
    stop = threading.Event()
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
    with checks.check("a leader that was paused never answers a linearizable read from the past"):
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
    with checks.check("it goes on, and nothing acknowledged is lost"):
        assert paused.running(), f"it ended:\n{paused.log_tail()}"
        cluster.wait_serving()
        acknowledged = sum(len(writer.acknowledged) for writer in writers)
        lost = [key for writer in writers for key in writer.lost(paused)]
        assert acknowledged > 100, f"only {acknowledged} writes"
        assert not lost, f"{len(lost)} of {acknowledged}: {lost[:5]}"
    client.close()
    cluster.stop()


def messages_for_a_read(cluster, node):
    """What the node's groups send to others, for each of many reads in a row; heartbeats, too."""
    def sent():
        metrics = cluster.get(f"{node.client}/metrics", 5).decode()
        return int(re.search(r"^spine_raft_messages_total (\d+)$", metrics, re.M)[1])

    client = etcd.Client(node.endpoint)
    before = sent()
    for _ in range(READS):
        client.get(b"leased")
    client.close()
    return (sent() - before) / READS


def written(node, key):
    client = etcd.Client(node.endpoint)
    try:
        client.put(key, b"1", timeout=20)
        return True
    except grpc.RpcError:
        return False
    finally:
        client.close()


def check_leader_leases(checks, folder, program):
    """A leader that answers reads by itself must know when it may not (docs/operations/leader-leases.md)."""
    cluster = started(folder, program)
    with checks.check("leader leases are switched on member by member, and reads then need no messages"):
        without = messages_for_a_read(cluster, leader(cluster, cluster.nodes))
        assert without >= 2, f"{without} messages for a read that asks two others"
        cluster.flags = ["--leader-lease-drift-ppm", "10000"]
        for node in cluster.nodes:
            cluster.stop([node])
            cluster.start([node])
            cluster.wait_serving([node])
        # Until its first heartbeats are answered, or while the machine is too busy for them, a leader asks.
        processes.wait_until(
            "reads that need no messages",
            lambda: messages_for_a_read(cluster, leader(cluster, cluster.nodes)) < 0.5, 60)
    with checks.check("a leader whose lease ran out while it was paused answers nothing from the past"):
        answers = 0
        for number in range(PAUSES):
            key = f"written/{number}".encode()
            paused = leader(cluster, cluster.nodes)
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
    cluster.stop()


def check_lost_disk(checks, folder, program):
    """A member with an empty disk would vote for a leader that lacks what it once acknowledged."""
    cluster = started(folder, program)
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
    with checks.check("a member that lost its disk is stopped with one line that says why"):
        processes.wait_until("the end of the emptied member", lambda: not third.running(), 30)
        assert third.process.wait(5) == 1, third.process.returncode
        assert "had another data directory" in third.log_tail(), third.log_tail()
    with checks.check("what it acknowledged before is served by the others, and by nobody less"):
        alone = etcd.Client(first.endpoint)
        try:
            answer = alone.get(b"before", timeout=9)
            raise AssertionError(f"a linearizable read without a quorum: {answer}")
        except grpc.RpcError:
            pass
        cluster.start([second])
        processes.wait_until("a quorum", lambda: etcd.leader_of([first, second]), 30)
        kept = list(alone.all(b"kept/", b"kept0"))
        assert len(kept) == 50, f"{len(kept)} of 50"
        alone.close()
    cluster.stop()


def refused(client, key):
    """Why a write that nobody acknowledges ends."""
    try:
        client.put(key, b"x", timeout=20)
    except grpc.RpcError as error:
        return error.details()
    raise AssertionError("it was acknowledged in one zone only")


def check_lost_zone(checks, folder, binaries):
    """Two of three members stand in one zone: what only they have may be lost with it (docs/operations/zones.md)."""
    cluster = LocalCluster(folder, binaries / "spined")
    first, second, alone = cluster.nodes
    second.zone = first.zone
    cluster.start()
    cluster.wait_serving()

    def zones(*words, code=0):
        """The answer; what is said of a refusal; None: `code` is None, and it was refused."""
        result = subprocess.run(
            [binaries / "spinectl", "zones", *words, "-o", "json",
             "--endpoints", f"{first.endpoint},{second.endpoint}"],
            capture_output=True, text=True, timeout=60)
        assert code is None or result.returncode == code, f"{words}: {result}"
        if result.returncode == 0:
            return json.loads(result.stdout)
        return None if code is None else result.stderr

    def measured(name, value):
        """By either; whether the rule is met, only the leader says."""
        line = f'{name}{{keyspace="default"}} {value}'
        return any(line in cluster.get(f"{n.client}/metrics", 5).decode() for n in (first, second))

    def logged(text):
        return any(text in (n.folder / "log").read_text(errors="replace") for n in (first, second))

    client = etcd.Client(first.endpoint)
    with checks.check("where two of three members share a zone, writes wait for the other one by themselves"):
        processes.wait_until("the rule", lambda: zones()["in_force"] == 2, 30)
        found = zones()
        assert (found["met"], found["overridden"], found["assured"]) == (True, False, 2), found
        assert [row["members"] for row in found["zones"]] == [["n1", "n2"], ["n3"]], found
        client.put(b"zones", b"two", timeout=20)
    with checks.check("more zones than there are, and a zone without members, are refused"):
        assert "stand in 2 zones" in zones("require", "3", code=1)
        assert "no member stands in that zone" in zones("prefer", "nowhere", code=1)
    processes.suspend(alone.pid)
    with checks.check("without the other zone nothing is acknowledged, and clients and operators are told why"):
        said = refused(client, b"waiting")
        assert "until it is in 2 zones" in said, said
        found = zones()
        assert (found["met"], found["overridden"]) == (False, False), found
        assert logged("writes wait for a zone")
        processes.wait_until("the metric", lambda: measured("spine_zone_rule_met", 0), 10)
    with checks.check("an operator lets writes go on, for all to see"):
        assert zones("override")["overridden"]
        client.put(b"zones", b"one", timeout=20)
        assert logged("the zone rule is overridden")
        processes.wait_until("the metric", lambda: measured("spine_zone_rule_overridden", 1), 10)
    with checks.check("that cannot be ended while every write would wait"):
        assert "every write would wait" in zones("restore", code=1)
        client.put(b"zones", b"one still", timeout=20)
    os.kill(alone.pid, signal.SIGCONT)
    with checks.check("it is ended once the zone is back, and holds again"):
        found = processes.wait_until("its end", lambda: zones("restore", code=None), 60, pause=0.5)
        assert (found["in_force"], found["met"], found["overridden"]) == (2, True, False), found
        client.put(b"zones", b"two again", timeout=20)
    processes.suspend(alone.pid)
    with checks.check("as it did before"):
        said = refused(client, b"waiting")
        assert "until it is in 2 zones" in said, said
    os.kill(alone.pid, signal.SIGCONT)
    client.close()
    cluster.stop()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("failures")
    with processes.scratch() as folder:
        program = options.bin / "spined"
        check_paused_leader(checks, Path(folder) / "paused", program)
        check_leader_leases(checks, Path(folder) / "leases", program)
        check_lost_disk(checks, Path(folder) / "lost", program)
        check_lost_zone(checks, Path(folder) / "zone", options.bin)
    checks.finish()


if __name__ == "__main__":
    main()
