"""Members whose log or state machine stalls, on real processes (docs/operations/stalls.md). strace(1) attaches to a
running node and delays its system calls."""

import argparse
import queue
import re
import shutil
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import LocalCluster, free_base_port  # noqa: E402
from lib.growing import GrowingCluster, in_sync  # noqa: E402

PATIENCE = 30
SYNCS = "fsync,fdatasync"
LEASE_SECONDS = 3
# More than the 64 MiB that a leader accepts ahead of its own log.
LARGE_PUTS = 70


def threads(node):
    return list(Path(f"/proc/{node.pid}/task").iterdir())


def name_of(thread: Path) -> str | None:
    try:
        return (thread / "comm").read_text().strip()
    except OSError:  # the thread has ended
        return None


def is_traced(thread):
    try:
        return "TracerPid:\t0\n" not in (thread / "status").read_text()
    except OSError:  # the thread has ended
        return True


@contextmanager
def delayed(node, calls, seconds, thread=None):
    """Delays these system calls of the node, or of its thread of this name."""
    chosen = [t for t in threads(node) if thread is None or name_of(t) == thread]
    target = ["-p", chosen[0].name] if thread else ["-f", "-p", str(node.pid)]
    tracer = subprocess.Popen(
        ["strace", "-qq", "-o", "/dev/null", *target, "-e", f"trace={calls}",
         "-e", f"inject={calls}:delay_enter={int(seconds * 1000)}ms"], stdin=subprocess.DEVNULL)
    try:
        processes.wait_until("strace attaches", lambda: all(map(is_traced, chosen)), PATIENCE)
        yield
    finally:
        tracer.kill()
        tracer.wait(PATIENCE)


def metric(cluster, node, name):
    text = cluster.get(f"{node.client}/metrics", PATIENCE).decode()
    found = re.search(rf"^{re.escape(name)} (\d+)$", text, re.MULTILINE)
    assert found, f"{node.name} has no metric {name}"
    return int(found[1])


def leader(nodes):
    return processes.wait_until("a leader", lambda: etcd.leader_of(nodes), PATIENCE)


def retried(what, call):
    def attempt():
        try:
            return call()
        except grpc.RpcError:
            return None
    return processes.wait_until(what, attempt, PATIENCE)


class Renewer(threading.Thread):
    """Renews a lease on one stream to one node, and waits for each response before the next request."""

    def __init__(self, node, lease):
        super().__init__(daemon=True)
        self.client, self.lease = etcd.Client(node.endpoint), lease
        self.ttls = []
        self.stop = threading.Event()

    def run(self):
        while not self.stop.is_set():
            requests = queue.Queue()
            responses = self.client.stream("LeaseKeepAlive", iter(requests.get, None), timeout=4 * PATIENCE)
            try:
                while not self.stop.wait(0.3):
                    requests.put({"ID": self.lease})
                    self.ttls.append(next(responses)["TTL"])
            except grpc.RpcError:
                pass
            finally:
                requests.put(None)

    def finish(self):
        """Asserts that one more renewal succeeds, and that none before it found the lease gone."""
        count = len(self.ttls)
        try:
            processes.wait_until("a renewal", lambda: len(self.ttls) > count, PATIENCE)
        finally:
            self.stop.set()
            self.join(PATIENCE)
            self.client.close()
        assert set(self.ttls) == {LEASE_SECONDS}, self.ttls


def grant(client):
    return retried("a grant", lambda: client.call("LeaseGrant", {"TTL": LEASE_SECONDS}))["ID"]


def leases(client):
    return [lease["ID"] for lease in retried("the leases", lambda: client.call("LeaseLeases", {}))["leases"]]


def check_stalled_leader(checks, cluster, spinectl, part, stall):
    stalled = leader(cluster.nodes)
    others = [node for node in cluster.nodes if node is not stalled]
    client, direct = etcd.Client(others[0].endpoint), etcd.Client(stalled.endpoint)
    member = direct.status()["header"]["member_id"]
    direct.close()
    # Refused until the member has registered its zone, shortly after its first start.
    prefer = [spinectl, "--endpoints", stalled.endpoint, "zones", "prefer", stalled.zone]
    processes.wait_until("the zone is preferred",
                         lambda: subprocess.run(prefer, capture_output=True, timeout=PATIENCE).returncode == 0, PATIENCE)
    renewers = []
    for node in (stalled, others[0]):
        renewers.append(Renewer(node, grant(client)))
        renewers[-1].start()
    with stall(stalled):
        abandoned = grant(client)
        with checks.check(f"{part}: the stalled leader hands over, and says so"):
            leader(others)
            log = (stalled.folder / "log").read_text()
            assert re.search(f"cause={part} .*giving up leadership", log), log[-2000:]
            assert metric(cluster, stalled, "spine_stall_handovers_total") > 0
            assert metric(cluster, stalled, f"spine_groups_{part}_stalled") > 0
        with checks.check(f"{part}: a lease that nobody renews expires"):
            processes.wait_until("its expiry", lambda: abandoned not in leases(client), PATIENCE)
        with checks.check(f"{part}: renewed leases survive, through the stalled node and another"):
            for renewer in renewers:
                renewer.finish()
        with checks.check(f"{part}: the majority takes writes, and the preferred zone does not lead"):
            for number in range(LARGE_PUTS if part == "log" else 3):
                retried(f"put {number}", lambda: client.put(b"large", bytes(1_000_000)))
            assert leader(cluster.nodes) is not stalled
        with checks.check(f"{part}: a transfer to the stalled node is refused"):
            leading = etcd.Client(leader(others).endpoint)
            refusal = leading.begin("MoveLeader", {"targetID": member}, PATIENCE).exception()
            leading.close()
            assert refusal and "bad leader transferee" in refusal.details(), refusal
    with checks.check(f"{part}: after the stall the node catches up, and the preferred zone leads"):
        cluster.wait_serving()
        assert leader([stalled]) is stalled
        processes.wait_until(
            "the gauge falls", lambda: metric(cluster, stalled, f"spine_groups_{part}_stalled") == 0, PATIENCE)
    for renewer in renewers:
        renewer.stop.set()
    client.close()


def check_all_slow(checks, cluster):
    leading = leader(cluster.nodes)
    client = etcd.Client(leading.endpoint)
    with checks.check("when every sync of every node takes 1.5 s, the leader stays"):
        term = client.status()["raftTerm"]
        with ExitStack() as stack:
            for node in cluster.nodes:
                stack.enter_context(delayed(node, SYNCS, 1.5, thread="spine-log"))
            began = time.monotonic()
            for _ in range(2):
                retried("a slow put", lambda: client.put(b"slow", b"1", timeout=PATIENCE))
            assert time.monotonic() - began >= 3, "the syncs were not delayed"
            assert client.status()["raftTerm"] == term
    client.close()


def check_promotion(checks, cluster):
    client = etcd.Client(leader(cluster.nodes).endpoint)
    with checks.check("a learner is promoted only once it has applied its log"):
        cluster.wait_started()
        learner = cluster.new_node()
        member = cluster.add(learner, "--learner")
        cluster.start([learner])
        cluster.wait_started()
        with delayed(learner, "futex", 600, thread="spine-apply"):
            retried("a put", lambda: client.put(b"unapplied", b"1"))
            processes.wait_until(
                "the stall", lambda: "storage has stalled" in learner.log_tail(20), PATIENCE)
            said = cluster.ctl("member", "promote", member, at=cluster.founders, code=None)
            assert "in sync with leader" in said, said
        in_sync(cluster, member)
    client.close()


def check_single_node(checks, cluster):
    node = cluster.nodes[0]
    client = etcd.Client(node.endpoint)
    renewer = Renewer(node, grant(client))
    renewer.start()
    term = client.status()["raftTerm"]
    with checks.check("a single node keeps its leadership and a renewed lease through a stall"):
        with delayed(node, "futex", 600, thread="spine-apply"):
            put = client.begin("Put", {"key": b"held", "value": b"1"}, PATIENCE)
            time.sleep(LEASE_SECONDS + 1)
            assert not put.done(), "apply did not stall"
        renewer.finish()
        assert client.status()["raftTerm"] == term
    client.close()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("stalls")
    if not shutil.which("strace") or not shutil.which("etcdctl"):
        checks.skip("stalls", "strace or etcdctl is not installed (packages strace, etcd-client)")
        checks.finish()
    spinectl = options.bin / "spinectl"
    with processes.scratch() as folder:
        cluster = GrowingCluster(Path(folder) / "three", options.bin / "spined", free_base_port(4))
        cluster.start()
        cluster.wait_serving()
        check_stalled_leader(checks, cluster, spinectl, "log", lambda node: delayed(node, SYNCS, 600))
        # The apply thread stops where it waits for work.
        check_stalled_leader(checks, cluster, spinectl, "apply",
                             lambda node: delayed(node, "futex", 600, thread="spine-apply"))
        check_all_slow(checks, cluster)
        check_promotion(checks, cluster)
        cluster.stop()
        single = LocalCluster(Path(folder) / "one", options.bin / "spined", nodes=1)
        single.start()
        single.wait_serving()
        check_single_node(checks, single)
        single.stop()
    checks.finish()


if __name__ == "__main__":
    main()
