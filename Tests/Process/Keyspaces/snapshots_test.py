"""Snapshots that a client holds across requests, and the transactions of a feed's changes (docs/client/snapshots.md)."""

import base64
import json
import random
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import pytest
from Durability.sickdisk import HUNG
from Harness.calls import eventually, failure, http
from Harness.checks import check
from Harness.cluster import Cluster, Clusters, Node
from Harness.faults import Faults
from Keyspaces.bank import QUERY, TOTAL, Bank, total
from Keyspaces.shards_test import merge
from Keyspaces.support import assert_no_errors_logged
from lib import records

KEYS = [b"%c%d" % (letter, number) for letter in b"adhkrx" for number in range(3)]
RED = (b"colour", b"red")
Sites = Callable[..., Cluster]


def anyone(site: Cluster, name: str) -> records.Client:
    return site.client(random.choice([node for node in site.nodes if node.running()]), name)


def pages(site: Cluster, name: str, snapshot: bytes, read: str, **fields: object) -> list[dict]:
    """The records of all pages, each from any member."""
    given, returned = ("key", "next_key") if read == "range" else ("continuation", "continuation")
    found = []
    while True:
        page = anyone(site, name).at(snapshot, read, **fields)
        found += page["records"]
        if not page[returned]:
            return found
        fields[given] = page[returned]


def ended(client: records.Client, snapshot: bytes, key: bytes = KEYS[0]) -> str:
    code, message = failure(client.at, snapshot, "get", key=key)
    assert code == "OUT_OF_RANGE" and message.startswith("spine: the snapshot has ended:"), (code, message)
    return message


@contextmanager
def without(site: Cluster, node: Node, name: str) -> Iterator[None]:
    """Kills the member, and waits until the others serve the keyspace."""
    others = [other for other in site.nodes if other is not node]
    site.kill([node])
    site.wait_serving(others)
    eventually("new leaders", lambda: all(site.run("get", "", "--prefix", "--keyspace", name, at=one).returncode == 0 for one in others))
    yield
    site.start([node])
    site.wait_serving()


class Model:
    """Random transactions, and the values that each open snapshot must show."""

    def __init__(self, site: Cluster, name: str) -> None:
        self.site, self.name = site, name
        self.values: dict[bytes, bytes] = {}
        self.held: dict[bytes, dict[bytes, bytes]] = {}
        self.transactions: list[set[bytes]] = []

    def write(self, count: int) -> None:
        for _ in range(count):
            keys, writes = random.sample(KEYS, random.choice([1, 2, 5])), []
            for key in keys:
                if key in self.values and random.random() < 0.3:
                    del self.values[key]
                    writes.append({"key": key, "delete": {}})
                else:
                    colour = random.choice([b"red", b"blue"])
                    self.values[key] = b"%s %d" % (colour, len(self.transactions))
                    writes.append(records.put(key, self.values[key], [(b"colour", colour)]))
            anyone(self.site, self.name).transact(writes)
            self.transactions.append(set(keys))

    def hold(self) -> bytes:
        self.write(8)
        snapshot = anyone(self.site, self.name).open_snapshot(3600)
        self.held[snapshot] = dict(self.values)
        self.write(4)
        return snapshot

    def verify(self) -> None:
        def pairs(found: list[dict]) -> list[tuple[bytes, bytes]]:
            return [(record["key"], record["value"]) for record in found]

        for snapshot, values in self.held.items():
            at, wanted, limit = (self.site, self.name, snapshot), sorted(values.items()), random.choice([2, 5, 100])
            assert pairs(pages(*at, "range", key=b"\0", range_end=b"\0", limit=limit)) == wanted
            assert pairs(pages(*at, "range", key=b"d1", range_end=b"r1", bytes_max=300)) == [one for one in wanted if b"d1" <= one[0] < b"r1"]
            red = pages(*at, "query", clauses=[records.clause((RED[0], "exact", RED[1]))], limit=limit)
            assert pairs(red) == [one for one in wanted if one[1].startswith(RED[1])]
            for key in random.sample(KEYS, 4):
                record = anyone(self.site, self.name).at(snapshot, "get", key=key)["record"]
                assert (record and record["value"]) == values.get(key)


def grouped_feed(site: Cluster, model: Model) -> dict[str, list[dict]]:
    """By transaction, from `spinectl feed`."""
    count, groups = sum(map(len, model.transactions)), defaultdict(list)
    for line in site.ok("feed", "", "--prefix", "--keyspace", model.name, "--rev", 1, "--count", count, "-o", "json").splitlines():
        change = json.loads(line)
        groups[change["transaction"]].append(change)
    return groups


def keys_of(changes: list[dict]) -> list[bytes]:
    return sorted(base64.b64decode(change["key"]) for change in changes)


@pytest.fixture(scope="module")
def site(module_sites: Sites) -> Cluster:
    return module_sites()


def test_a_plain_keyspace_is_held_through_compaction(site: Cluster) -> None:
    model, client = Model(site, "default"), site.client()
    first, _ = model.hold(), model.hold()
    with check("reads at a snapshot equal the model after a compaction"):
        client.call("Compact", {"revision": client.records("Retention", {})["revision"], "physical": 1}, 60)
        model.verify()
    with check("spinectl opens, reads and closes a snapshot"):
        token, keys = site.ok("read-snapshot", "open", "--for", "1h").strip(), sorted(model.values)
        red = [key for key in keys if model.values[key].startswith(RED[1])]
        model.write(4)
        get = ["get", "", "--prefix", "--snapshot", token]
        whole, part = site.json(*get), site.json(*get, "--limit", 1)
        assert (keys_of(whole["kvs"]), whole["count"], whole["more"]) == (keys, len(keys), False)
        assert (keys_of(part["kvs"]), part["more"]) == (keys[:1], len(keys) > 1)
        assert site.json(*get, "--count-only")["count"] == len(keys)
        assert keys_of(site.json("query", "colour=red", "--snapshot", token)) == red
        site.refuses(*get, "--rev", 2, saying="without --rev")
        site.ok("read-snapshot", "close", token)
        site.refuses(*get, saying="it was closed")
    with check("closing or releasing a snapshot frees its history"):
        floor = client.records("Retention", {})["history_floor"]
        for _ in range(2):
            client.records("CloseSnapshot", {"snapshot": first}, 30)
        ended(site.client(site.nodes[2]), first)
        retention = client.records("Retention", {})
        assert retention["history_floor"] > floor
        site.ok("retention", "hold", "release", retention["holds"][0]["name"].decode())
        ended(client, list(model.held)[1])


def test_bad_requests_are_refused(site: Cluster) -> None:
    site.ok("keyspace", "create", "refusals", "--sharded", "--split-at", "m", "--replicas", 1)
    for name, other in (("default", "refusals"), ("refusals", "default")):
        client = site.client(keyspace=name)
        snapshot = client.open_snapshot()
        for saying, call in [
                ("1 to 3600", lambda c=client: c.open_snapshot(3601)), ("1 to 3600", lambda c=client: c.open_snapshot(-1)),
                ("not valid", lambda c=client, s=snapshot: c.at(s[:-1], "get", key=b"a")),
                ("not valid", lambda c=client: c.records("CloseSnapshot", {})),
                (f"belongs to keyspace {name}", lambda o=other, s=snapshot: site.client(keyspace=o).at(s, "get", key=b"a")),
                ("read is empty", lambda c=client, s=snapshot: c.records("ReadSnapshot", {"snapshot": s})),
                ("cannot set revision", lambda c=client, s=snapshot: c.at(s, "get", key=b"a", revision=1)),
                ("cannot set revision", lambda c=client, s=snapshot: c.at(s, "query", clauses=QUERY, serializable=1)),
                ("key is not provided", lambda c=client, s=snapshot: c.at(s, "range", range_end=b"z")),
                ("limit 1001", lambda c=client, s=snapshot: c.at(s, "range", key=b"a", limit=1001)),
                ("continuation", lambda c=client, s=snapshot: c.at(s, "query", clauses=QUERY, continuation=b"x" * 30)),
                ("reserved", lambda c=client: c.records("Hold", {"name": b"spine/snapshot-1", "seconds": 9}))]:
            code, message = failure(call)
            assert code == "INVALID_ARGUMENT" and saying in message, (name, saying, code, message)
        client.records("CloseSnapshot", {"snapshot": snapshot}, 30)
    assert "read-only" in failure(site.client(keyspace="system").open_snapshot)[1]


def test_an_open_that_times_out_leaves_no_hold(clusters: Clusters) -> None:
    site = clusters.new(nodes=1)
    faults = Faults(site)
    site.serve().ok("keyspace", "create", "stalled", "--sharded", "--split-at", "m", "--replicas", 1)
    for name in ("default", "stalled"):
        client = site.client(keyspace=name)
        kept = client.open_snapshot(3600)
        with faults.making(site.nodes[0], HUNG):
            for _ in range(3):
                failure(client.records, "OpenSnapshot", {"seconds": 3600}, 0.4)
        # These follow the opens in each group's log.
        for key in (b"a", b"z"):
            client.put(key, b"v", timeout=30)
        eventually("the release", lambda c=client: len(c.records("Retention", {}, 30)["holds"]) == 1)
        assert not client.at(kept, "get", key=b"a")["record"]


def test_an_expunged_record_is_not_served(site: Cluster) -> None:
    url, client = f"{site.nodes[0].fhir}/Patient/erased", site.client(site.nodes[1], "fhir")
    assert http("PUT", url, {"resourceType": "Patient", "id": "erased"}, content_type="application/fhir+json")[0] == 201
    snapshot = client.open_snapshot()
    assert http("DELETE", url)[0] in (200, 204)
    assert client.at(snapshot, "get", key=b"Patient/erased")["record"]
    assert http("POST", f"{url}/$expunge", content_type="application/fhir+json")[0] == 200
    assert not client.at(snapshot, "get", key=b"Patient/erased")["record"]
    assert pages(site, "fhir", snapshot, "range", key=b"Patient/", range_end=b"Patient0") == []


def test_a_feed_names_transactions_across_shards(site: Cluster) -> None:
    site.ok("keyspace", "create", "fed", "--sharded", "--split-at", "g", "--split-at", "p", "--replicas", 1)
    model = Model(site, "fed")
    model.write(15)
    groups = grouped_feed(site, model)
    assert sorted(map(keys_of, groups.values())) == sorted(map(sorted, model.transactions))
    for changes in groups.values():
        shards = {(key >= b"g") + (key >= b"p") for key in keys_of(changes)}
        assert {change.get("transaction_changes") for change in changes} == {len(changes) if len(shards) > 1 else None}
    with check("a split and a merge keep the IDs"):
        site.ok("shard", "split", "fed", "--at", "c")
        merge(site, "g", "fed")
        assert {name: keys_of(found) for name, found in grouped_feed(site, model).items()} == {name: keys_of(found) for name, found in groups.items()}
    with check("a position resumes the feed"):
        position = next(site.client(keyspace="fed").feed(by_position=1))["position"].hex()
        site.client(keyspace="fed").transact([records.put(b"a", b"1"), records.put(b"z", b"1")])
        words = ["feed", "", "--prefix", "--keyspace", "fed", "--after", position, "--count"]
        one, other = sorted(line.split() for line in site.ok(*words, 2).splitlines())
        assert one[:2] == other[:2] and one[1] == "2" and sorted([one[3:], other[3:]]) == [["PUT", "a", "1"], ["PUT", "z", "1"]]
        assert json.loads(site.ok(*words, 1, "-o", "json"))["position"]


def test_a_sharded_keyspace_is_held_through_splits_merges_and_a_failover(site: Cluster) -> None:
    site.ok("keyspace", "create", "held", "--sharded", "--split-at", "g")
    site.ok("retention", "set", "--revisions", 1, "--keyspace", "held")
    model = Model(site, "held")
    model.held[site.client(keyspace="held").open_snapshot(3600)] = {}
    first = model.hold()
    with check("the floor stops at the oldest snapshot"):
        model.verify()
        empty = next(iter(model.held))
        site.client(keyspace="held").records("CloseSnapshot", {"snapshot": empty}, 30)
        del model.held[empty]
        model.verify()
    with check("a query goes on after a split and a merge"):
        query = {"clauses": [records.clause((b"colour", "prefix", b""))], "limit": 2}
        page = anyone(site, "held").at(first, "query", **query)
        site.ok("shard", "split", "held", "--at", "p")
        model.hold()
        model.verify()
        merge(site, "", "held")
        model.hold()
        model.verify()
        rest = pages(site, "held", first, "query", **query, continuation=page["continuation"]) if page["continuation"] else []
        assert sorted((record["key"], record["value"]) for record in page["records"] + rest) == sorted(model.held[first].items())
    with check("a snapshot that a revert has ended in one shard stays ended after a merge"):
        site.ok("keyspace", "create", "undone", "--sharded", "--split-at", "g", "--replicas", 1)
        with closing(site.connect(keyspace="undone")) as reverting:
            reverting.metadata.append(("spine-revert", "true"))
            snapshot = reverting.open_snapshot(3600)
            reverting.write([records.put(KEYS[0], b"earlier")], timeout=30)
            ended(reverting, snapshot)
            assert not reverting.at(snapshot, "get", key=KEYS[-1])["record"]
            merge(site, "", "undone")
            ended(reverting, snapshot)
    with check("the snapshots outlast a member"), without(site, site.leader(), "held"):
        model.verify()
    assert_no_errors_logged(site)


@pytest.mark.full
def test_snapshots_show_whole_transactions_beside_writers(sites: Sites) -> None:
    site = sites()
    bank = Bank(site, "bank")
    site.ok("retention", "set", "--revisions", 1, "--keyspace", "bank")
    seen = {}
    with bank.busy() as progress:
        for change in (["split", "bank", "--at", "i"], ["merge", "bank", "--shard", 1], ["split", "bank", "--at", "b"], []):
            for _ in range(8):
                snapshot = bytes.fromhex(site.ok("read-snapshot", "open", "--keyspace", "bank", "--for", "1h").strip())
                seen[snapshot] = pages(site, "bank", snapshot, "range", key=b"a", range_end=b"z", limit=1)
                assert total(seen[snapshot]) == TOTAL
            if change:
                site.ok("shard", *change)
            progress(2)
    for snapshot, found in seen.items():
        assert pages(site, "bank", snapshot, "query", clauses=QUERY, limit=2) == found
    for node in site.nodes:
        with without(site, node, "bank"):
            for snapshot, found in seen.items():
                assert pages(site, "bank", snapshot, "range", key=b"a", range_end=b"z") == found
        site.clients.pop((node.name, "bank")).close()
    assert_no_errors_logged(site)
