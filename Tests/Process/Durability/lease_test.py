"""Leases on real processes, while leaders are killed and stand still (docs/client/leases.md): none expires
before its time after its last acknowledged keep-alive, and each expires. `Cluster/run bench timing` checks how late."""

import contextlib
import os
import signal
import threading
import time

import grpc
import pytest
from Harness.calls import eventually
from Harness.checks import check
from lib import etcd, processes
from lib.timing import timing

# Of the default settings: another leader is there within two of them (docs/client/leases.md).
ELECTION_SECONDS = 1.0
# How late a lease may be while nothing is wrong, on a machine that does other things as well.
LATE_SECONDS = 1.5
MANY = 2000


def keep_alive(client, lease, timeout=2):
    """Seconds that one keep-alive brought; 0 when the lease is gone, None when nobody answered."""
    call = client.stream("LeaseKeepAlive", iter([{"ID": lease}]))
    timer = threading.Timer(timeout, call.cancel)
    timer.start()
    try:
        return next(call)["TTL"]
    except (grpc.RpcError, StopIteration):
        return None
    finally:
        timer.cancel()


class Holder(threading.Thread):
    """Keeps a lease alive through one node after another, and notes when it sent what was
    acknowledged."""

    def __init__(self, cluster, lease, seconds):
        super().__init__(daemon=True)
        self.lease, self.seconds = lease, seconds
        self.clients = [etcd.Client(endpoint) for endpoint in cluster.endpoints]
        self.promised_until = 0
        self.acknowledged = []  # the seconds that each keep-alive brought
        self.lost_at = None
        self.stop = threading.Event()

    def run(self):
        turn = self.lease
        while not self.stop.wait(self.seconds / 6):
            turn += 1
            sent = time.monotonic()
            brought = keep_alive(self.clients[turn % len(self.clients)], self.lease)
            if brought == 0:
                self.lost_at = time.monotonic()
                return
            if brought:
                self.acknowledged.append(brought)
                self.promised_until = max(self.promised_until, sent + brought)


class Watcher(threading.Thread):
    """Lists the leases again and again, and notes when each was first missing."""

    def __init__(self, cluster, leases):
        super().__init__(daemon=True)
        self.clients = [etcd.Client(endpoint) for endpoint in cluster.endpoints]
        self.leases = set(leases)
        self.gone_at = {}
        self.lists = 0
        self.stop = threading.Event()

    def run(self):
        turn = 0
        while not self.stop.wait(0.02):
            turn += 1
            try:
                answer = self.clients[turn % len(self.clients)].call("LeaseLeases", {}, timeout=1)
            except grpc.RpcError:
                continue
            now = time.monotonic()
            self.lists += 1
            there = {lease["ID"] for lease in answer["leases"]}
            for lease in self.leases - there:
                self.gone_at.setdefault(lease, now)


def grant(cluster, lease, seconds):
    """When the grant was sent."""
    client = etcd.Client(cluster.endpoints[lease % len(cluster.endpoints)])
    sent = time.monotonic()
    assert client.call("LeaseGrant", {"ID": lease, "TTL": seconds})["TTL"] == seconds
    client.put(f"held/{lease}".encode(), b"1", lease=lease)
    client.close()
    return sent


@pytest.mark.full
def test_renewed_leases_outlive_their_leaders(cluster, request):
    """Leases are kept alive while the leader is killed, stands still, and comes back."""
    terms = {lease: (4, 6, 10)[lease % 3] for lease in range(1, 10)}
    for lease, seconds in terms.items():
        grant(cluster, lease, seconds)
    holders = [Holder(cluster, lease, seconds) for lease, seconds in terms.items()]
    watcher = Watcher(cluster, terms)
    for thread in [*holders, watcher]:
        request.addfinalizer(thread.stop.set)
        thread.start()
    time.sleep(2)
    killed = cluster.leader()
    cluster.kill([killed])
    time.sleep(4)
    cluster.serve([killed])
    paused = cluster.leader()
    os.kill(paused.pid, signal.SIGSTOP)
    time.sleep(7)  # longer than the shortest leases
    os.kill(paused.pid, signal.SIGCONT)
    time.sleep(4)
    for holder in holders:
        holder.stop.set()
    for holder in holders:
        holder.join(10)
    with check("leases outlive a killed leader and one that stands still"):
        lost = [holder.lease for holder in holders if holder.lost_at and holder.seconds == 10]
        assert not lost, f"{lost} of 10 s, kept alive every 1.7 s"
        for holder in holders:
            assert set(holder.acknowledged) == {holder.seconds}
    last = max(holder.promised_until for holder in holders)
    with check("each expired once its keep-alives stopped"):
        processes.wait_until("the end of all leases", lambda: len(watcher.gone_at) == len(terms),
                             max(0, last - time.monotonic()) + 20)
    watcher.stop.set()
    with check("none expired before its time after its last acknowledged keep-alive"):
        early = {holder.lease: watcher.gone_at[holder.lease] - holder.promised_until
                 for holder in holders
                 if watcher.gone_at[holder.lease] < holder.promised_until}
        assert not early, f"seconds: {early}"
        assert watcher.lists > 100, watcher.lists
    late = [watcher.gone_at[holder.lease] - holder.promised_until for holder in holders
            if not holder.lost_at]
    timing("longest delay of a lease's expiry, s", max(late), "<=", LATE_SECONDS)
    with check("their keys went with them"):
        client = etcd.Client(cluster.leader().endpoint)
        assert not client.get(b"held/", range_end=b"held0")["kvs"]
        client.close()


def test_a_lease_whose_leader_dies_ends_and_not_early(cluster, request):
    """The leader is killed half way: the next one gives the lease its whole time again."""
    seconds = 4
    sent = grant(cluster, 21, seconds)
    watcher = Watcher(cluster, [21])
    request.addfinalizer(watcher.stop.set)
    watcher.start()
    time.sleep(seconds / 2)
    killed = cluster.leader()
    cluster.kill([killed])
    processes.wait_until("the end of the lease", lambda: watcher.gone_at, 30)
    watcher.stop.set()
    took = watcher.gone_at[21] - sent
    most = seconds / 2 + 3 * ELECTION_SECONDS + seconds + LATE_SECONDS
    with check(f"a lease of {seconds} s whose leader dies half way ends, and not early ({took:.1f} s)"):
        assert seconds <= took
    timing(f"lifetime of a lease of {seconds} s whose leader dies half way, s", took, "<=", most)
    cluster.serve([killed])


@pytest.mark.full
def test_a_lease_outlives_a_crash_of_all_nodes(cluster):
    """All nodes at once: the leases are there again, with all their time."""
    grant(cluster, 31, 5)
    cluster.kill()
    began = time.monotonic()
    cluster.start()

    def time_to_live():
        # A new connection each time: one that was refused may stay down.
        with contextlib.closing(cluster.connect()) as probe, contextlib.suppress(grpc.RpcError):
            return probe.call("LeaseTimeToLive", {"ID": 31, "keys": 1})

    with check("a lease outlives a crash of all nodes, and then ends"):
        # The first response: on a busy machine the lease can end before all members serve FHIR.
        answer = eventually("a leader", time_to_live, 0.05)
        assert answer["grantedTTL"] == 5 and answer["keys"] == [b"held/31"], answer
        client = cluster.connect()
        processes.wait_until(
            "its end", lambda: not client.call("LeaseLeases", {})["leases"], 30)
        assert time.monotonic() - began >= 5, time.monotonic() - began
        assert not client.get(b"held/31")["kvs"]
    cluster.wait_serving()
    client.close()


def test_keep_alives_of_one_stream_are_answered_in_order(cluster):
    """More keep-alives at once than a stream may have under way, of leases that are there or not."""
    grant(cluster, 41, 60)
    for node in cluster.nodes:
        client = etcd.Client(node.endpoint)
        asked = [(41, 60) if i % 3 else (42, 0) for i in range(700)]
        with check(f"{node.name} answers 700 keep-alives of one stream in their order"):
            call = client.stream("LeaseKeepAlive", iter([{"ID": lease} for lease, _ in asked]),
                                 timeout=120)
            answers = [(answer["ID"], answer["TTL"]) for answer in call]
            assert answers == asked, answers[:10]
        client.close()
    client = etcd.Client(cluster.endpoints[0])
    client.call("LeaseRevoke", {"ID": 41})
    client.close()


@pytest.mark.full
def test_many_leases_end_at_once(cluster):
    """A new leader's clock begins for all leases at once, so they end at once: as late as the log is
    slow, and no request waits for all of them."""
    client = etcd.Client(cluster.leader().endpoint)
    seconds = 15
    pending = [client.begin("LeaseGrant", {"ID": 1000 + i, "TTL": seconds}, timeout=30)
               for i in range(MANY)]
    for call in pending:
        call.result()
    client.close()
    killed = cluster.leader()
    cluster.kill([killed])
    client = etcd.Client(cluster.leader().endpoint)
    began = time.monotonic()
    slowest, first_gone = 0, None
    with check(f"{MANY} leases that end at once are all removed, and puts succeed meanwhile"):
        while True:
            count = len(client.call("LeaseLeases", {}, timeout=10)["leases"])
            now = time.monotonic()
            if first_gone is None and count < MANY:
                first_gone = now
            if not count:
                break
            client.put(b"beside", b"1")
            slowest = max(slowest, time.monotonic() - now)
            assert now - began < 90, "they do not end"
    took = time.monotonic() - first_gone
    timing(f"removal of {MANY} leases that expire at once, s", took, "<", 10)
    timing("slowest put during that removal, s", slowest, "<", 5)
    client.close()
    cluster.serve([killed])
