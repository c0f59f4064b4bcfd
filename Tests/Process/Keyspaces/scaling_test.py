"""Growing from three to nine members and back under load, with splits, merges and crashes (docs/operations/keyspaces.md)."""

import os
import random
import re
import threading
import time
from collections import Counter

import grpc
import pytest
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from Harness.cluster import MEMBERS_MAX, log
from Keyspaces.support import (
    DOCTOR_SKIPS,
    JOINING,
    SERVING,
    Feed,
    Watch,
    assert_no_errors_logged,
    placements,
    wait_placed,
)
from lib import etcd, processes
from lib.history import ACKNOWLEDGED, COUNTER, History, count_of
from lib.ledger import Ledger

KEYSPACES = [f"service-{number}" for number in range(5)]
SHARDED = "patients"
ZONES = ["z1", "z2", "z3"]
LOG_BYTES = 8 << 20
KEYS = [b"k/%d" % number for number in range(4)]
CLIENTS, PAUSE = 3, 0.08
TRANSIENT = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


class Load:
    """Clients that use every keyspace through every member, and a watcher per keyspace that feeds its history."""

    def __init__(self, site):
        self.site = site
        self.histories = {keyspace: History() for keyspace in KEYSPACES}
        self.errors, self.served, self.problems = Counter(), Counter(), []
        self.stopped, self.watches = threading.Event(), {}
        self.is_watching = True
        self.clients = [self.spawn(self.work, random.Random(seed)) for seed in range(CLIENTS)]
        self.watchers = [self.spawn(self.follow, keyspace) for keyspace in KEYSPACES]
        self.ledger = Ledger(self.sharded, [b"%c/count" % letter for letter in b"aeimqu"], writers=2, pause=PAUSE)
        self.feed = Feed(self.sharded)

    def sharded(self):
        return self.site.client(self.member(), SHARDED)

    def spawn(self, function, argument):
        def guarded():
            try:
                function(argument)
            except Exception as error:  # noqa: BLE001 (the main thread reports it)
                self.problems.append(f"{function.__name__}: {error!r}")

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread

    def member(self):
        return random.choice([node for node in list(self.site.nodes) if node.process is not None])

    def note(self, error, node, keyspace):
        self.errors[error.code().name] += 1
        if error.code() not in TRANSIENT:
            self.problems.append(f"{keyspace} at {node.name}: {error.code().name}: {error.details()}")

    def work(self, chance):
        while not self.stopped.wait(PAUSE):
            node, keyspace = self.member(), chance.choice(KEYSPACES)
            client, history = self.site.client(node, keyspace), self.histories[keyspace]
            try:
                if chance.random() < 0.5:
                    self.write(client, history, chance.sample(KEYS, 2))
                else:
                    self.increment(client, history)
                self.served[node.name] += 1
            except grpc.RpcError as error:
                self.note(error, node, keyspace)

    @staticmethod
    def write(client, history, keys, suffix=b"", compare=(), timeout=5):
        operation = history.begin(lambda number: dict.fromkeys(keys, b"%d#" % number + suffix))
        puts = [{"request_put": {"key": key, "value": b"%d#" % operation.number + suffix}} for key in keys]
        try:
            response = client.txn(compare, puts, timeout=timeout)
        except grpc.RpcError as error:
            (history.refused if "spine: not applied:" in error.details() else history.unknown)(operation)
            raise
        (history.acknowledged if response["succeeded"] else history.refused)(operation, response["header"]["revision"])

    def increment(self, client, history):
        """A linearizable read, and a compare-and-swap on what it found."""
        after, key = history.newest, COUNTER + b"0"
        response = client.get(COUNTER, range_end=b"k0")
        found = {kv["key"]: kv for kv in response["kvs"]}
        history.read(after, response["header"]["revision"], {k: found[k]["value"] if k in found else None for k in [key, *KEYS]})
        count, revision = (count_of(found[key]["value"]), found[key]["mod_revision"]) if key in found else (0, 0)
        self.write(client, history, [key], b"%d#" % (count + 1), [{"key": key, "target": etcd.MOD, "mod_revision": revision}])

    def follow(self, keyspace):
        history = self.histories[keyspace]
        while self.is_watching:
            node = self.member()
            try:
                self.watches[keyspace] = watch = Watch(self.site.client(node, keyspace), b"", etcd.STREAM_SECONDS,
                                                       start_revision=history.applied + 1)
                assert not watch.first["canceled"], watch.first
                for response in watch.call:
                    assert not response["canceled"], response
                    revisions = {}
                    for event in response["events"]:
                        revisions.setdefault(event["kv"]["mod_revision"], {})[event["kv"]["key"]] = event["kv"]["value"]
                    for revision, changes in revisions.items():
                        assert revision == history.applied + 1, f"{keyspace}: revision {revision} follows {history.applied}"
                        history.apply(revision, changes)
            except grpc.RpcError as error:
                if self.is_watching:
                    self.note(error, node, keyspace)
                    time.sleep(0.2)

    def wait_progress(self):
        """Until every keyspace has acknowledged another write."""
        before = {history: history.counts[ACKNOWLEDGED] for history in self.histories.values()}
        eventually("writes to every keyspace", lambda: all(h.counts[ACKNOWLEDGED] > count for h, count in before.items()))
        self.ledger.wait_progress(4)

    def finish(self):
        self.stopped.set()
        assert not processes.join_all(self.clients, PATIENCE)
        for keyspace, history in self.histories.items():
            self.write(self.site.client(self.site.founders[0], keyspace), history, KEYS, timeout=30)
        eventually("the watchers", lambda: self.problems or all(h.applied >= h.newest for h in self.histories.values()))
        self.stop_watching()

    def close(self):
        """Ends every thread, also after a failure."""
        self.stopped.set()
        self.ledger.stopped.set()
        self.feed.close()
        self.stop_watching()

    def stop_watching(self):
        self.is_watching = False
        for watch in list(self.watches.values()):
            watch.call.cancel()


def wait_balanced(site, load, members):
    names = {node.name for node in members}
    groups = len(KEYSPACES) + len(site.json("shard", "list", SHARDED)["shards"])

    def is_even(counts):
        zones = [[counts[node.name] for node in members if node.zone == zone] for zone in ZONES]
        return set(counts) <= names and all(max(numbers) - min(numbers) <= 1 and sum(numbers) == groups for numbers in zones)

    for keyspace, placement in wait_placed(site, f"balance over {sorted(names)}", is_even).items():
        assert sorted(replica["zone"].decode() for replica in placement.values()) == ZONES, (keyspace, placement)
    load.wait_progress()
    site.assert_running()


def remove(site, node):
    result = site.run("member", "remove", site.ids[node.name])
    assert result.returncode == 0 or "timed out" in result.stderr, result
    eventually(f"the removal of {node.name}", lambda: site.ids[node.name] not in site.ok("member", "list"), pause=1)
    if node.process is not None:
        assert node.process.wait(PATIENCE) == 0, node.log_tail(20)
    site.nodes.remove(node)


def grow(site, load):
    with check("a member that is killed while a replica joins it completes the move after a restart"):
        first = site.add_storage("z1")
        eventually("a joining replica", lambda: "replica opened" in log(first) and any(
            placement.get(first.name, {}).get("state") == JOINING for placement in placements(site).values()), pause=0.02)
        site.kill([first])
        load.wait_progress()
        site.start([first])
        wait_placed(site, "half of the zone's replicas on it", lambda counts: counts[first.name] == counts["n1"] == 3)
    with check("shards split while nine members take their shares, and each group is in three zones"):
        for zone in ("z2", "z3", *ZONES):
            site.add_storage(zone)
        site.wait_serving()
        for key in ("m", "e", "q"):
            site.ok("shard", "split", SHARDED, "--at", key)
        wait_balanced(site, load, site.nodes)
    with check("a move used a group snapshot"):
        groups = {group for node in site.nodes[3:] for group in re.findall(r"group=(\d+) .*group snapshot installed", log(node))}
        assert groups - {"0"}, groups
    with check("doctor finds nothing wrong"):
        site.ok("doctor", "--skip", DOCTOR_SKIPS)


def shrink(site, load):
    drained, dead = site.nodes[3:5]
    with check("a drained member is emptied while two shards merge, and erases its replicas"):
        site.ok("member", "drain", drained.name)
        site.ok("shard", "merge", SHARDED, "--shard", site.json("shard", "list", SHARDED)["shards"][1]["number"])
        wait_balanced(site, load, [node for node in site.nodes if node is not drained])
        assert log(drained).count("replica erased") >= 3
    with check("a dead member's keyspaces are degraded until it is removed, but a shard still splits"):
        held = {keyspace for keyspace, placement in placements(site).items() if dead.name in placement}
        site.kill([dead])
        eventually("the status", lambda: {row["name"] for whole in site.json("keyspace", "list")
                                          for row in whole.get("shards", [whole]) if row["status"] == "degraded"} == held, 1)
        site.ok("shard", "split", SHARDED, "--at", "i")
        load.wait_progress()
        remove(site, dead)
        wait_balanced(site, load, [node for node in site.nodes if node is not drained])
    with check("removing the running storage members returns all replicas to the voters"):
        for node in site.nodes[3:]:
            remove(site, node)
        wait_balanced(site, load, site.founders)


@pytest.fixture
def site(sites):
    return sites(["--log-bytes-kept", str(LOG_BYTES)])


@pytest.fixture
def load(site):
    for keyspace in KEYSPACES:
        site.ok("keyspace", "create", keyspace)
    site.ok("keyspace", "create", SHARDED, "--sharded", "--partition-segments", 1)
    load = Load(site)
    yield load
    load.close()


def test_a_fourth_member_takes_a_replica_under_load(site, load):
    load.wait_progress()
    node = site.add_storage("z1")
    eventually("a replica on the new member", lambda: any(
        placement.get(node.name, {}).get("state") == SERVING for placement in placements(site).values()))
    eventually("a request at each member", lambda: len(load.served) == 4)
    load.wait_progress()
    verify(site, load, 4)


@pytest.mark.full
def test_growing_to_nine_members_and_back_under_load(site, load):
    load.wait_progress()
    oldest = [min((node.data / "log").glob("segment-*")) for node in site.founders]
    # More than the log keeps, so that a new replica cannot catch up from the log.
    for number in range(2 * LOG_BYTES >> 19):
        load.write(site.client(site.founders[0], KEYSPACES[0]), load.histories[KEYSPACES[0]], [b"scan/%d" % number],
                   os.urandom(1 << 19), timeout=60)
    eventually("the truncation of the logs", lambda: not any(file.exists() for file in oldest))
    grow(site, load)
    shrink(site, load)
    verify(site, load, MEMBERS_MAX)


def verify(site, load, members):
    with check("every member served requests, and every error was transient"):
        load.finish()
        print(f"        served {dict(sorted(load.served.items()))}, errors {dict(load.errors)}")
        assert not load.problems, load.problems[:10]
        assert len(load.served) == members, load.served
    with check("the sharded keyspace is linearizable, and its feed has every write once"):
        load.ledger.finish()
        load.feed.finish(load.ledger)
    assert_no_errors_logged(site)
    with check("each history is linearizable, and every replica has every acknowledged write"):
        for keyspace, history in load.histories.items():
            history.settle()
            history.counters()
            assert not history.problems and not history.answered and not history.reads, (keyspace, history.problems)
            for node in site.founders:
                stored = {kv["key"]: (kv["mod_revision"], kv["value"]) for kv in site.client(node, keyspace).all(revision=history.applied)}
                assert stored == history.state, f"{keyspace} differs at {node.name}"
