"""Members whose log or state machine stalls, on real processes (docs/operations/health.md). strace(1) attaches to a
running node and delays its system calls."""

import queue
import re
import shutil
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import grpc
import pytest
from Durability.nodes import metric
from Durability.tracing import require_strace
from Harness.checks import check
from Harness.cluster import log
from Harness.membership import promote, wait_started
from lib import etcd, processes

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
    """Delays these system calls of the node, or of its threads of this name."""
    chosen = [t for t in threads(node) if thread is None or name_of(t) == thread]
    target = [f"-p{t.name}" for t in chosen] if thread else ["-f", "-p", str(node.pid)]
    tracer = subprocess.Popen(
        ["strace", "-qq", "-o", "/dev/null", *target, "-e", f"trace={calls}",
         "-e", f"inject={calls}:delay_enter={int(seconds * 1000)}ms"], stdin=subprocess.DEVNULL)
    try:
        processes.wait_until("strace attaches", lambda: all(map(is_traced, chosen)), PATIENCE)
        yield
    finally:
        tracer.kill()
        tracer.wait(PATIENCE)


@pytest.fixture(autouse=True)
def needs_strace():
    require_strace()


def stalled_in(part, node):
    # The apply threads stop where they wait for work.
    return delayed(node, SYNCS, 600) if part == "log" else delayed(node, "futex", 600, thread="spine-apply")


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


@pytest.mark.full
@pytest.mark.parametrize("part", ["log", "apply"])
def test_a_stalled_leader_hands_over(clusters, request, part):
    cluster = clusters.serving()
    stalled = leader(cluster.nodes)
    others = [node for node in cluster.nodes if node is not stalled]
    client, direct = etcd.Client(others[0].endpoint), etcd.Client(stalled.endpoint)
    member = direct.status()["header"]["member_id"]
    direct.close()
    # Refused until the member has registered its zone, shortly after its first start.
    processes.wait_until("the zone is preferred",
                         lambda: cluster.run("zones", "prefer", stalled.zone, at=stalled).returncode == 0, PATIENCE)
    renewers = []
    for node in (stalled, others[0]):
        renewers.append(Renewer(node, grant(client)))
        request.addfinalizer(renewers[-1].stop.set)
        renewers[-1].start()
    with stalled_in(part, stalled):
        abandoned = grant(client)
        with check(f"{part}: the stalled leader hands over, and says so"):
            leader(others)
            # It sends the transfer before it logs that, and strace slows it.
            processes.wait_until("the log line", lambda: re.search(f"cause={part} .*giving up leadership", log(stalled)), PATIENCE)
            assert metric(stalled, "spine_stall_handovers_total") > 0
            assert metric(stalled, f"spine_groups_{part}_stalled") > 0
        with check(f"{part}: a lease that nobody renews expires"):
            processes.wait_until("its expiry", lambda: abandoned not in leases(client), PATIENCE)
        with check(f"{part}: renewed leases survive, through the stalled node and another"):
            for renewer in renewers:
                renewer.finish()
        with check(f"{part}: the majority takes writes, and the preferred zone does not lead"):
            for number in range(LARGE_PUTS if part == "log" else 3):
                retried(f"put {number}", lambda: client.put(b"large", bytes(1_000_000)))
            assert leader(cluster.nodes) is not stalled
        with check(f"{part}: a transfer to the stalled node is refused"):
            leading = etcd.Client(leader(others).endpoint)
            refusal = leading.begin("MoveLeader", {"targetID": member}, PATIENCE).exception()
            leading.close()
            assert refusal and "bad leader transferee" in refusal.details(), refusal
    with check(f"{part}: after the stall the node catches up, and the preferred zone leads"):
        cluster.wait_serving()
        assert leader([stalled]) is stalled
        processes.wait_until(
            "the gauge falls", lambda: metric(stalled, f"spine_groups_{part}_stalled") == 0, PATIENCE)
    client.close()


@pytest.mark.full
def test_a_leader_stays_when_all_disks_are_slow(clusters):
    cluster = clusters.serving()
    leading = leader(cluster.nodes)
    client = etcd.Client(leading.endpoint)
    with check("when every sync of every node takes 1.5 s, the leader stays"):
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


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("etcdctl"), reason="install etcd-client")
def test_a_stalled_learner_is_not_promoted(clusters):
    cluster = clusters.serving()
    client = etcd.Client(leader(cluster.nodes).endpoint)
    with check("a learner is promoted only once it has applied its log"):
        wait_started(cluster)
        learner = cluster.new_node()
        member = cluster.add_with_etcdctl(learner, "--learner")
        cluster.start([learner])
        wait_started(cluster)
        with stalled_in("apply", learner):
            retried("a put", lambda: client.put(b"unapplied", b"1"))
            processes.wait_until(
                "the stall", lambda: "storage has stalled" in learner.log_tail(20), PATIENCE)
            said = cluster.etcdctl("member", "promote", member, at=cluster.founders, code=None)
            assert "in sync with leader" in said, said
        promote(cluster, member)
    client.close()


def test_a_single_node_outlasts_a_stall(clusters, request):
    node = clusters.serving(nodes=1).nodes[0]
    client = etcd.Client(node.endpoint)
    renewer = Renewer(node, grant(client))
    request.addfinalizer(renewer.stop.set)
    renewer.start()
    term = client.status()["raftTerm"]
    with check("a single node keeps its leadership and a renewed lease through a stall"):
        with stalled_in("apply", node):
            put = client.begin("Put", {"key": b"held", "value": b"1"}, PATIENCE)
            time.sleep(LEASE_SECONDS + 1)
            assert not put.done(), "apply did not stall"
        renewer.finish()
        assert client.status()["raftTerm"] == term
    client.close()
