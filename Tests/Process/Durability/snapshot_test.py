"""Members that are further behind than the log reaches, on real processes under load: they catch up by
group snapshots, whoever is killed on the way and whenever, and then all members hold the same. The log
stays short meanwhile (docs/formats/group-snapshot.md)."""

import os
import random
import re
import shutil
import signal
import threading
import time

import grpc
import pytest
from Durability.nodes import INSTALLED, KEPT, follower, leave_behind, metric
from Durability.tracing import why_unusable
from Harness.checks import check, skip_check
from lib import etcd, processes

VALUE = 60_000
WATCHED = b"watched/"


class Load:
    """Threads that put, delete and grant leases through one node after another."""

    def __init__(self, cluster, seed, threads=3):
        self.cluster = cluster
        self.avoided = set()
        self.compacts = False
        self.floor = 1
        self.stopped = threading.Event()
        self.threads = [
            threading.Thread(target=self.run, args=(random.Random(seed + i),), daemon=True)
            for i in range(threads)]
        for thread in self.threads:
            thread.start()

    def run(self, chance):
        clients = {node.name: etcd.Client(node.endpoint) for node in self.cluster.nodes}
        while not self.stopped.is_set():
            names = [name for name in clients if name not in self.avoided]
            try:
                self.step(clients[chance.choice(names)], chance)
            except grpc.RpcError:
                time.sleep(0.01)
        for client in clients.values():
            client.close()

    def step(self, client, chance):
        number, choice = chance.randrange(60), chance.randrange(20)
        if choice == 0 and self.compacts:
            floor = client.get(b"a")["header"]["revision"] - 100
            client.call("Compact", {"revision": floor})
            self.floor = max(self.floor, floor)
        elif choice == 0:
            lease = 1 + chance.randrange(1 << 40)
            client.call("LeaseGrant", {"ID": lease, "TTL": 9000})
            client.put(b"leased/%d" % number, b"1", lease=lease)
        elif choice == 1:
            client.delete(b"load/%d" % number)
        elif choice < 5:
            client.put(WATCHED + b"%d" % number, chance.randbytes(9))
        else:
            client.put(b"load/%d" % number, chance.randbytes(VALUE))

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join(30)


class Watch(threading.Thread):
    """Everything that one node tells of the watched keys."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.client = etcd.Client(node.endpoint)
        self.events, self.error = [], None
        self.ended = threading.Event()
        self.start()

    def run(self):
        def requests():
            yield {"create_request": {"key": WATCHED, "range_end": etcd.prefix_end(WATCHED),
                                      "start_revision": 1}}
            self.ended.wait()

        try:
            for answer in self.client.stream("Watch", requests()):
                if answer["canceled"]:
                    self.error = answer
                self.events += answer["events"]
        except grpc.RpcError as error:
            if not self.ended.is_set():
                self.error = error

    def end(self):
        self.ended.set()
        self.client.close()


def log_bytes(node):
    total = 0
    for file in (node.data / "log").glob("segment-*.log"):
        try:
            total += file.stat().st_size
        except FileNotFoundError:
            pass  # removed meanwhile
    return total


def events(node, first, last, key=b"\0", range_end=b"\0"):
    """What a node tells of the past, with what was there before each event."""
    client, ended, found = etcd.Client(node.endpoint), threading.Event(), []

    def requests():
        yield {"create_request": {"key": key, "range_end": range_end, "start_revision": first,
                                  "prev_kv": 1}}
        ended.wait()

    for answer in client.stream("Watch", requests(), timeout=180):
        assert not answer["canceled"], answer
        found += answer["events"]
        if found and found[-1]["kv"]["mod_revision"] >= last:
            break
    ended.set()
    client.close()
    return [event for event in found if event["kv"]["mod_revision"] <= last]


def state(node, first, last):
    """All that a client can see of the keyspace on one node."""
    client = etcd.Client(node.endpoint)
    leases = [lease["ID"] for lease in client.call("LeaseLeases", {}, timeout=20)["leases"]]
    found = {
        "keys": list(client.all(revision=last)),
        "keys as they were": list(client.all(revision=(first + last) // 2)),
        "events": events(node, first, last),
        "leases": {lease: client.call("LeaseTimeToLive", {"ID": lease, "keys": 1})["keys"]
                   for lease in leases}}
    client.close()
    return found


def check_paused(cluster, load):
    """A follower stands still, with a watcher on it, while the log goes on without it."""
    paused = follower(cluster)
    watch = Watch(paused)
    processes.wait_until("events", lambda: watch.events, 30)
    load.avoided.add(paused.name)
    os.kill(paused.pid, signal.SIGSTOP)
    # Twice: what its kernel has taken for it meanwhile brings it on without a snapshot.
    leave_behind(cluster, paused)
    leave_behind(cluster, paused)
    os.kill(paused.pid, signal.SIGCONT)
    with check("a follower that stood still catches up by snapshot, under load"):
        processes.wait_until("an installation", lambda: metric(paused, INSTALLED) > 0, 60)
        cluster.wait_serving([paused])
    load.avoided.clear()
    with check("its watcher is told every event, once and in order"):
        client = etcd.Client(cluster.nodes[0].endpoint)
        last = client.put(WATCHED + b"last", b"1")["header"]["revision"]
        client.close()
        processes.wait_until("the last event", lambda: watch.error or watch.events[-1]["kv"][
            "mod_revision"] >= last, 60)
        assert not watch.error, watch.error
        leader = cluster.leader()
        told = [event["kv"] for event in watch.events if event["kv"]["mod_revision"] <= last]
        wanted = [event["kv"] for event in events(
            leader, 1, last, WATCHED, etcd.prefix_end(WATCHED))]
        assert told == wanted, (len(told), len(wanted))
    watch.end()


def gathers(node, since):
    """Whether files of a snapshot are being written that were begun after a time."""
    try:
        return any(file.stat().st_ctime > since
                   for file in (node.data / "state.incoming").glob("*"))
    except FileNotFoundError:
        return False  # removed meanwhile


def check_kills(cluster, load, chance):
    """The receiver is killed at any moment, and at the two that matter most; then its source."""
    victim = follower(cluster)
    others = [node for node in cluster.nodes if node is not victim]
    incoming = victim.data / "state.incoming"
    load.avoided.add(victim.name)
    cluster.kill([victim])
    leave_behind(cluster, victim)

    def start_and_kill(killed):
        began = time.time()
        cluster.start([victim])
        processes.wait_until("a snapshot under way", lambda: gathers(victim, began), 60,
                             pause=0.001)
        time.sleep(chance.random() * 0.2)
        met = gathers(victim, began)
        cluster.kill([killed])
        return met

    met = start_and_kill(victim)
    reason = why_unusable()
    if reason:
        skip_check("kills during the installation", reason)
    else:
        for call, title in [
                ("link", "killed while the engine takes the files in, it has the old state"),
                ("unlink", "killed before consensus hears of the new state, it goes on from there")]:
            # Of the second file, which holds history.
            trace = victim.folder / f"trace-{call}"
            # What the kill before has left would be removed by the same call.
            shutil.rmtree(incoming, ignore_errors=True)
            # arm64 has only linkat and unlinkat.
            tracer = [
                "strace", "-f", "-qq", "-e", "trace=/^(un)?link", "-e", "signal=none",
                "-P", incoming / "1-2.sst", "-e", f"inject=/^{call}:signal=SIGKILL", "-o", trace,
                "setpriv", "--pdeathsig", "KILL", "--"]
            cluster.wrap = lambda node: tracer
            cluster.start([victim])
            with check(title):
                processes.wait_until("the end", lambda: not victim.running(), 90)
                assert re.search(rf" {call}(at)?\(", trace.read_text()), victim.log_tail()
        cluster.wrap = lambda node: []
        cluster.serve([victim])
        cluster.kill([victim])
        leave_behind(cluster, victim)
    source = chance.choice(others)
    met += start_and_kill(source)
    cluster.start([source])
    with check("kills of receiver and source delay a snapshot, and no more"):
        assert met, "no kill came while one was under way"
        cluster.wait_serving()
        processes.wait_until("an installation", lambda: metric(victim, INSTALLED), 60)
        assert not list(incoming.glob("*")), list(incoming.glob("*"))
    load.avoided.clear()


def check_equal(cluster, first):
    client = etcd.Client(cluster.nodes[0].endpoint)
    last = client.put(b"last", b"1")["header"]["revision"]
    client.close()
    for node in cluster.nodes:
        cluster.wait_serving([node])
    states = {node.name: state(node, first, last) for node in cluster.nodes}
    wanted = states.pop(cluster.nodes[0].name)
    sizes = {part: len(content) for part, content in wanted.items()}
    with check(f"all members hold the same: {sizes}"):
        assert all(sizes.values()), sizes
        for name, found in states.items():
            for part, content in found.items():
                assert content == wanted[part], f"{part} of {name}: {len(content)}"
    with check("their logs are as short as they are to be"):
        for node in cluster.nodes:
            processes.wait_until(f"a short log of {node.name}, which has {log_bytes(node)} bytes",
                                 lambda: log_bytes(node) <= KEPT, 60)


@pytest.fixture
def load(clusters, seed):
    made = Load(clusters.serving(flags=["--log-bytes-kept", str(KEPT)]), seed)
    yield made
    made.stop()


def test_a_paused_follower_catches_up(load):
    check_paused(load.cluster, load)


@pytest.mark.full
def test_a_snapshot_that_follows_another_is_not_throttled(load):
    def installations():
        return [line for line in paused.log_tail(2000).splitlines() if "snapshot installed" in line and " group=1 " in line]

    cluster = load.cluster
    paused = follower(cluster)
    load.stop()
    for count in (1, 2):
        writes = Load(cluster, count)
        writes.avoided.add(paused.name)
        writes.compacts = count > 1
        os.kill(paused.pid, signal.SIGSTOP)
        try:
            for _ in range(2):
                leave_behind(cluster, paused)
        finally:
            # Without writes, the log's growth makes no snapshot urgent.
            writes.stop()
            os.kill(paused.pid, signal.SIGCONT)
        processes.wait_until("an installation", lambda count=count: len(installations()) >= count, 120)
    assert ["urgent=true" in line for line in installations()[:2]] == [False, True]


@pytest.mark.full
def test_members_are_equal_after_snapshots_and_kills(load, seed):
    check_paused(load.cluster, load)
    # From now on there is less to copy.
    load.compacts = True
    check_kills(load.cluster, load, random.Random(seed))
    load.stop()
    check_equal(load.cluster, load.floor)
