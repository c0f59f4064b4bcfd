"""Sharded keyspaces: what works across shards, what is refused, and splits and merges under load (docs/operations/shards.md)."""

import os
import queue
import random
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from Harness.calls import eventually, failure
from Harness.checks import check
from Harness.cluster import log
from Keyspaces.bank import QUERY, Bank
from Keyspaces.support import Feed, Watch, placements
from lib import auth, etcd, records
from lib.ledger import Ledger

NAME = "people"
KEYS = [b"p/%c/%d" % (letter, number) for letter in b"adgkmqtx" for number in range(5)]
TERM = records.clause((b"kind", "exact", b"person"))


def shards(site, name=NAME):
    return site.json("shard", "list", name)["shards"]


def bounds(site, name=NAME):
    return [shard["first_key"] for shard in shards(site, name)]


def merge(site, first_key, name=NAME):
    site.ok("shard", "merge", name, "--shard", next(shard["number"] for shard in shards(site, name) if shard["first_key"] == first_key))


def unordered(call, *arguments, **named):
    code, message = failure(call, *arguments, **named)
    assert code == "FAILED_PRECONDITION" and "total order" in message, (code, message)


def contents(client):
    return [(kv["key"], kv["value"], kv["create_revision"], kv["mod_revision"], kv["version"]) for kv in client.get(b"\0", range_end=b"\0")["kvs"]]


@pytest.fixture(scope="module")
def site(module_sites):
    return module_sites()


@pytest.fixture
def four_shards(sites):
    """A cluster of its own, with the keys in four shards and the hold `reader`."""
    site = sites()
    site.ok("keyspace", "create", NAME, "--sharded", "--partition-segments", 2)
    for key in KEYS + KEYS[::7]:
        site.client(keyspace=NAME).put(key, os.urandom(8), timeout=30)
    site.ok("retention", "hold", "set", "reader", "--for", "1d", "--keyspace", NAME)
    for key in ("p/m/", "p/g/", "p/t"):
        site.ok("shard", "split", NAME, "--at", key)
    return site


def test_bad_options_are_refused(site):
    """bad options are refused, and create nothing"""
    for words, saying in [
            (["--partition-bytes", 4], "need --sharded"), (["--sharded", "--split-bytes", 5], "at least"),
            (["--sharded", "--partition-bytes", 4, "--partition-segments", 1], "either"),
            (["--sharded", "--partition-segments", 1, "--partition-separator", "::"], "one-byte"),
            (["--sharded", "--partition-bytes", 999], "1 to 256")]:
        site.refuses("keyspace", "create", "refused", *words, saying=saying)
    site.refuses("keyspace", "create", "fhir-x", "--sharded", saying="cannot be sharded")
    site.refuses("shard", "list", "default", saying="not sharded")
    site.refuses("shard", "list", "refused", saying="does not exist")


def test_a_keyspace_is_split_and_used_across_its_shards(site):
    with check("a sharded keyspace starts with one shard, and its name is taken"):
        site.ok("keyspace", "create", NAME, "--sharded", "--partition-segments", 2)
        assert bounds(site) == [""]
        site.refuses("keyspace", "create", NAME, saying="exists already")
        site.refuses("get", "k", "--keyspace", NAME + ".1", saying="does not exist")
    with check("a split inside a partition, and a merge of the last shard, are refused"):
        site.refuses("shard", "split", NAME, "--at", "p/k/3", saying="inside a partition")
        site.refuses("shard", "split", NAME, "--shard", 1, saying="fewer than two partitions")
        site.refuses("shard", "merge", NAME, "--shard", 1, saying="is the last")
        site.refuses("shard", "abort", NAME, saying="no split or merge")
    client, other = (site.client(node, NAME) for node in site.nodes[:2])
    session = client.open_session(600)["session"]
    for key in KEYS + KEYS[::7]:
        client.write([records.put(key, os.urandom(8), [(b"kind", b"person")])])
    spanning = [records.put(KEYS[0], b"1", [(b"kind", b"person")]), records.put(KEYS[-1], b"1", [(b"kind", b"person")])]
    first = client.write(spanning, records.token(session, 1))
    before, history = contents(client), client.versions(KEYS[0])
    site.ok("retention", "hold", "set", "reader", "--for", "1d", "--keyspace", NAME)
    page = client.records("Query", {"clauses": [TERM], "limit": 7})
    with check("splits keep every record, revision and version, and the holds"):
        site.ok("shard", "split", NAME, "--shard", 1)
        assert bounds(site) == ["", "p/m/"], bounds(site)
        site.ok("shard", "split", NAME, "--at", "p/g/")
        site.ok("shard", "split", NAME, "--at", "p/t")
        assert contents(other) == before and other.versions(KEYS[0]) == history
        assert "reader" in site.ok("retention", "hold", "list", "--keyspace", NAME)
        eventually("the old shards' deletion", lambda: len(placements(site)) == 4 and log(site.nodes[0]).count("replica erased") == 3)
    with check("a token is applied once, even if a split has parted its keys"):
        assert other.write(spanning, records.token(session, 1)) == first
        unordered(other.write, spanning, records.token(session, 2))
        assert other.records("KeepSession", {"session": session})["seconds"] == 600
    with check("ranges cross shards, with limits, counts and both orders"):
        for limit in (1, 10, 11, 39, 40, 41):
            for order, keys in ((0, KEYS), (2, KEYS[::-1])):
                found = client.get(b"p/", range_end=b"p0", limit=limit, sort_order=order)
                assert ([kv["key"] for kv in found["kvs"]], found["count"], found["more"]) == (keys[:limit], 40, limit < 40), (limit, found)
        assert client.get(b"p/d", range_end=b"p/r", count_only=1)["count"] == 25
        assert client.get(b"p/", range_end=b"p0")["header"]["revision"] == 0
    with check("a query crosses shards, and its continuation outlasts splits"):
        for limit in (3, 10, 100):
            pages = list(client.pages([TERM], clients=[client, other], limit=limit))
            assert [record["key"] for one in pages for record in one["records"]] == KEYS
            assert all(len(one["records"]) <= limit for one in pages)
        found = page["records"]
        while page["continuation"]:
            page = other.records("Query", {"clauses": [TERM], "limit": 7, "continuation": page["continuation"]})
            found += page["records"]
        assert [record["key"] for record in found] == KEYS
        assert failure(client.records, "Query", {"clauses": [TERM], "continuation": b"x" * 30})[0] == "INVALID_ARGUMENT"
    with check("transactions, past reads and pipelines work within a shard"):
        cleared = client.write([records.put(key, value, remove_terms=1) for key, value, *_ in before[1:7]])["revision"]
        response = client.txn([{"key": KEYS[1], "target": etcd.MOD, "mod_revision": cleared}],
                              [{"request_put": {"key": key, "value": b"t"}} for key in KEYS[1:7]])
        assert response["succeeded"] and client.get(KEYS[1], revision=response["header"]["revision"] - 1)["kvs"][0]["value"] == before[1][1]
        pipeline = other.pipeline()
        pipeline.send({1: {"get": {"key": KEYS[1]}}, 2: {"get": {"key": KEYS[-1]}}, 3: {"write": {"writes": spanning}}})
        results = pipeline.results(3)
        assert [results[n]["get"]["record"]["value"] for n in (1, 2)] == [b"t", b"1"] and results[3]["error"]["code"] == 9, results
        assert pipeline.end() == []
    with check("what needs an order across shards is refused, and changes nothing"):
        before = contents(client)
        unordered(client.txn, [], [{"request_put": {"key": key}} for key in (KEYS[0], KEYS[-1])])
        unordered(client.txn, [{"key": KEYS[-1], "version": 1}], [{"request_txn": {"success": [{"request_put": {"key": KEYS[0]}}]}}])
        unordered(client.delete, b"p/", range_end=b"p0")
        for fields in ({"revision": 3}, {"sort_target": 3}, {"min_mod_revision": 3}):
            unordered(client.get, b"p/", range_end=b"p0", **fields)
        unordered(client.records, "Query", {"clauses": [TERM], "revision": 3})
        unordered(client.call, "Compact", {"revision": 3})
        unordered(client.call, "LeaseGrant", {"TTL": 60})
        unordered(lambda: next(client.feed(from_revision=1)))
        unordered(lambda: next(client.feed(from_revision=5, by_position=1)))
        assert "total order" in Watch(client, b"p/").end()
        assert contents(client) == before


def test_writes_and_checks_cross_shards(site):
    name, term = "bank", {"name": b"iban", "value": b"1"}
    site.ok("keyspace", "create", name, "--sharded", "--replicas", 1, "--split-at", "g", "--split-at", "p")
    client, other = (site.client(node, name) for node in site.nodes[:2])
    for key in (b"a", b"x", b"x", b"y"):
        client.put(key, b"0", timeout=30)
    session = client.open_session(600, 30)["session"]
    writes = [records.put(b"x", b"1", [(b"iban", b"1")]), records.put(b"k", b"1", conditions=[{"version": 0}]),
              records.put(b"c", b"1"), {"key": b"y", "delete": {}}]
    with check("each record has its own revision and the commit's time"):
        unordered(client.write, writes)
        first = client.transact(writes, records.token(session, 1))
        assert first["revision"] == 0 and first["results"][3]["mod_revision"] == -other.versions(b"y")[0]
        for write, result in zip(writes[:3], first["results"]):
            found = other.record(write["key"], 30)
            assert (found["mod_revision"], found["create_revision"], found["written_at"]) == (
                result["mod_revision"], result["create_revision"], first["timestamp"])
    with check("a condition on a term covers all shards, and needs no opt-in"):
        unique = [records.put(b"a", b"1", conditions=[{"term_unused": term}])]
        taken = client.write(unique, records.token(session, 2), 30)
        assert taken["conflict"]["holder"] == b"x"
        freed = client.write([records.put(b"x", b"2", conditions=[{"term_held_by_this_only": term}], remove_terms=1)], timeout=30)
        assert freed["revision"] == client.record(b"x", 30)["mod_revision"]
    for one in (client, site.client(), site.client(keyspace="fhir")):
        with check("checks hold or fail in a pipeline, with and without writes"):
            checks = [records.unchanged(one.get(b"a", 30, range_end=b"z")["kvs"], key=b"a", range_end=b"z")]
            pipeline, responses = one.pipeline(), []
            for batch in ([], [records.put(b"m", b"")], [records.put(b"b", b"")]):
                pipeline.send({1: {"write": {"writes": batch, "checks": checks}}})
                responses.append(pipeline.results(1)[1]["write"])
            assert pipeline.end() == [] and responses[0]["checked"] and one.record(b"b", 30) is None
            assert responses[2]["conflict"] == {"write": 1, "condition": 0, "holder": b"m", "mod_revision": responses[1]["revision"]}
    before = contents(client)
    with check("an invalid request changes no shard"):
        plain, version = [records.put(b"a", b""), records.put(b"x", b"")], {"key": b"q", "mod_revision": 2}
        for checks, saying in [
                ([{}], "a key or a term"), ([{"key": b"a", "term": {"name": b"n", "exact": b""}}], "a key or a term"),
                ([{"term": {"name": b"n"}}], "check 0 has a match that is empty"), ([{"key": b"k", "range_end": b"a"}], "must end after"),
                ([{"key": b"a", "expected": [version]}], "outside its range"), ([{"key": b"a" * 5000}], "4096 bytes"),
                ([{"key": b"a"}] * 1001, "limits are 1000"), ([{"key": b"a" * 4000}] * 132, "524288"),
                ([{"key": b"q", "expected": [version] * 10_001}], "10000")]:
            code, message = failure(client.transact, plain, checks=checks)
            assert code == "INVALID_ARGUMENT" and saying in message, message
        assert failure(client.transact, [plain[0], records.put(b"x", b"", checksum=1)])[0] == "DATA_LOSS"
        assert failure(client.transact, plain, records.token(session, 1))[0] == "INVALID_ARGUMENT"
        assert failure(client.transact, plain, records.token(session ^ 1, 1))[0] == "ABORTED"
    with check("a token keeps its response through a split and merges, until it is acknowledged"):
        for change in ("b", "g", "b"):
            merge(site, change, name) if change in bounds(site, name) else site.ok("shard", "split", name, "--at", change)
            assert other.transact(writes, records.token(session, 1)) == first
            assert other.write(unique, records.token(session, 2), 30) == taken
        assert contents(client) == before
        client.transact(plain, records.token(session, 3, 2))
        assert failure(client.write, unique, records.token(session, 2), 30)[0] == "ABORTED"


@pytest.mark.full
def test_transfers_are_applied_once_through_splits_merges_and_kills(four_shards):
    site, keys, stops = four_shards, [b"p/%c/n" % letter for letter in b"ahnx"], threading.Event()
    counts = [0] * 3

    def call(request):
        def attempt():
            try:
                return request(site.client(random.choice(site.nodes), NAME))
            except grpc.RpcError as error:
                assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), error
                return None

        return eventually("a response", attempt, 0.05)

    def versions():
        return {kv["version"] for kv in call(lambda client: client.get(b"p/", range_end=b"p0"))["kvs"] if kv["key"] in keys}

    def work(index, session):
        while not stops.is_set():
            call(lambda client: client.transact([records.put(key, b"") for key in keys], records.token(session, counts[index] + 1, counts[index])))
            counts[index] += 1
            assert len(versions()) == 1

    def wait_progress():
        wanted = sum(counts) + 5
        eventually("progress", lambda: sum(counts) > wanted or any(worker.done() for worker in workers))

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, index, site.client(keyspace=NAME).open_session(600, 30)["session"]) for index in range(len(counts))]
        try:
            for change, node in zip(("", "p/c/", "p/m/"), site.nodes):
                merge(site, change) if change in bounds(site) else site.ok("shard", "split", NAME, "--at", change)
                wait_progress()
                site.kill([node])
                wait_progress()
                site.start([node])
                site.wait_serving()
        finally:
            stops.set()
    for worker in workers:
        worker.result()
    assert versions() == {sum(counts)}


@pytest.mark.full
def test_merges_keep_histories_and_watches_resume(four_shards):
    site, client = four_shards, four_shards.client(keyspace=NAME)
    with check("one stream watches keys of two shards"):
        requests = queue.SimpleQueue()
        stream = client.stream("Watch", iter(requests.get, None), 60)
        for key in (KEYS[0], KEYS[-1]):
            requests.put({"create_request": {"key": key}})
        assert [next(stream)["watch_id"] for _ in range(2)] == [0, 1]
        for number, key in ((1, KEYS[-1]), (0, KEYS[0])):
            last = client.put(key, b"w")["header"]["revision"]
            response = next(stream)
            assert (response["watch_id"], response["events"][0]["kv"]["key"]) == (number, key)
        requests.put({"cancel_request": {"watch_id": 1}})
        assert (response := next(stream))["canceled"] and response["watch_id"] == 1
    with check("a merge keeps both histories, and a watch resumes at its revision"):
        for _ in range(10):
            client.put(b"p/k/0", b"busy")
        before, histories = contents(client), [client.versions(key) for key in KEYS]
        merge(site, "")
        assert failure(next, stream)[0] == "UNAVAILABLE"
        requests.put(None)
        assert contents(client) == before and [client.versions(key) for key in KEYS] == histories
        merged = client.put(KEYS[0], b"m")["header"]["revision"]
        assert merged > max(histories[KEYS.index(b"p/k/0")])
        assert [event["kv"]["value"] for event in Watch(client, KEYS[0], start_revision=last + 1).events(1)] == [b"m"]
    with check("keys from two merged shards have no common past"):
        unordered(client.get, b"p/a", range_end=b"p/l", revision=last)
        assert client.get(b"p/a", range_end=b"p/e", revision=last)["count"] == 10
        assert client.get(b"p/a", range_end=b"p/l", revision=merged)["count"] == 20
    with check("retention reaches every shard, and a merge does not pass off erased history as complete"):
        site.ok("retention", "hold", "release", "reader", "--keyspace", NAME)
        for _ in range(30):
            top = client.put(KEYS[-1], b"busy")["header"]["revision"]
        site.ok("retention", "set", "--revisions", 5, "--keyspace", NAME)
        site.ok("retention", "set", "--all", "--keyspace", NAME)
        merge(site, "p/m/")
        assert client.records("History", {"key": KEYS[-1]})["compacted_through"] == top - 5
        assert failure(client.record, KEYS[-1], revision=top - 6)[0] == "OUT_OF_RANGE"
        assert failure(lambda: next(client.feed(key=KEYS[-1], from_revision=top - 10)))[0] == "OUT_OF_RANGE"


@pytest.mark.full
def test_splits_and_merges_under_load_are_linearizable(four_shards, request):
    site, name = four_shards, "counts"
    site.ok("keyspace", "create", name, "--sharded", "--split-bytes", 0)

    def connect():
        return site.client(random.choice([node for node in site.nodes if node.process is not None]), name)

    ledger, feed = Ledger(connect, [bytes([letter]) for letter in b"acegikmoqs"]), Feed(connect)
    request.addfinalizer(ledger.stopped.set)
    request.addfinalizer(feed.close)
    with check("clients get no error from splits and merges"):
        for change in ("k", "e", "", "q", "k", ""):
            ledger.wait_progress()
            merge(site, change, name) if change in bounds(site, name) else site.ok("shard", "split", name, "--at", change)
        ledger.wait_progress()
        assert bounds(site, name) == [""] and not ledger.errors, ledger.errors[:3]
    for number in range(24):
        connect().put(b"z/%02d" % number, os.urandom(1 << 18), timeout=30)
    with check("an aborted split leaves the shard as it was"):
        site.ok("shard", "split", name, "--at", "z/1", "--no-wait")
        site.refuses("shard", "split", name, "--at", "b", saying="in progress")
        site.ok("shard", "abort", name)
        ledger.wait_progress()
        assert bounds(site, name) == [""] and "aborted" in site.ok("shard", "list", name)
    with check("the next leader finishes a split whose coordinator is killed"):
        site.ok("shard", "split", name, "--at", "z/1", "--no-wait")
        leader = etcd.leader_of(site.nodes, keyspace="system")
        site.kill([leader])
        eventually("the split", lambda: [shard["state"] for shard in shards(site, name)] == ["serving"] * 2, 0.5)
        site.start([leader])
        site.wait_serving()
    with check("a shard above its size splits by itself"):
        for node in site.nodes:
            site.connect(node).call("Defragment", {}, 60)
        site.ok("shard", "set", name, "--split-bytes", 3 << 20)
        eventually("the split", lambda: [shard["state"] for shard in shards(site, name)] == ["serving"] * 3, 0.5)
        assert re.fullmatch(r"z/1[5-8]", bounds(site, name)[2]), bounds(site, name)
    with check("capacity adds the shards up under their keyspace"):
        eventually("the measurements", lambda: [row["shards"] for row in site.json("capacity")["keyspaces"] if row["name"] == name] == [3], 1)
    with check("the history is linearizable, and the feed has every write once"):
        ledger.finish()
        feed.finish(ledger)
    with check("shards survive a restart of all members, and a deletion erases them all"):
        before = contents(site.client(site.nodes[0], NAME))
        site.kill()
        site.start()
        site.wait_serving()
        site.ok("get", KEYS[0].decode(), "--keyspace", NAME)
        assert contents(site.connect(site.nodes[0], NAME)) == before
        site.ok("keyspace", "delete", name, "--confirm", name)
        eventually("the deletion", lambda: all(shard.startswith(NAME) for shard in placements(site)))
        site.refuses("get", "a", "--keyspace", name, saying="does not exist")


@pytest.mark.full
def test_permissions_hold_in_every_shard(four_shards):
    """the keyspace's permissions hold in every shard, and a client cannot choose its shard"""
    site = four_shards
    users = auth.Users(site, site.binaries)
    users.add_role("half", 2, b"p/t", NAME)
    users.add("pharmacy", "half")
    client = users.client("pharmacy", keyspace=NAME)
    assert client.get(b"p/t", range_end=b"p/u")["count"] == 5 and client.open_session()["session"]
    for call in (lambda: client.get(b"p/", range_end=b"p0"), lambda: client.put(KEYS[0], b""),
                 lambda: next(client.feed(by_position=1)), lambda: client.records("SetRetention", {"policy": {"revisions": 1}})):
        assert failure(call)[0] == "PERMISSION_DENIED"
    with check("a write across shards needs every permission, and has its actor and one audit entry"):
        users.add_role("blind", auth.WRITE, b"p/a", NAME)
        users.add("teller", "half", "blind")
        root, teller = users.ctl("root"), users.client("teller", keyspace=NAME)
        root.ok("audit", "set", "all", "--keyspace", NAME, *site.options())
        writes = [records.put(key, b"paid") for key in (b"p/a/0", b"p/t/0")]
        assert failure(client.transact, writes)[0] == "PERMISSION_DENIED"
        for scope in ({"key": b"p/a/0"}, {"key": b"p/t", "range_end": b"p/z"}, {"term": {"name": b"kind", "prefix": b""}}):
            assert {failure(teller.transact, batch, checks=[scope])[0] for batch in ([], writes)} == {"PERMISSION_DENIED"}
        assert teller.transact([], checks=[{"key": b"p/t/none"}])["checked"] and teller.transact(writes)["results"]
        for write in writes:
            assert users.client("root", keyspace=NAME).records("History", {"key": write["key"]})["versions"][0]["actor"] == b"teller"

        def entries():
            found = root.json("audit", "search", "--actor", "teller", "--kind", "read", "--kind", "write", *site.options())
            return len(found) >= 2 and sorted((entry["kind"], entry["keys"], entry.get("outcome") or "") for entry in found)

        assert eventually("the entries", entries) == [("read", ["p/t/none"], ""), ("write", ["p/a/0", "p/t/0"], "committed")]
    stranger = auth.connect(site.nodes[0].endpoint, None, NAME)
    for call in (stranger.open_session, lambda: stranger.delete(b"p/", range_end=b"p0"), lambda: next(stranger.feed())):
        assert failure(call)[1] == "etcdserver: user name is empty"
    assert failure(lambda: client.raw("/peer.spine.v1.Transfer/Read", b"").result())[0] == "UNIMPLEMENTED"
    client.metadata.append(("spine-shard", str(users.ctl("root").json("shard", "list", NAME, *site.options())["shards"][0]["number"])))
    assert client.get(b"p/t", range_end=b"p/u")["count"] == 5


def test_ranges_and_queries_show_one_moment(site):
    bank = Bank(site, "moments")
    pages = bank.client().pages(QUERY, limit=1)
    found = next(pages)["records"]
    with check("every range and query has the right total during transfers"), bank.busy() as progress:
        progress(8)
    with check("a query keeps its moment through a merge of shards that it has not read yet"):
        merge(site, "g", bank.name)
        found += [record for page in pages for record in page["records"]]
        assert [record["value"] for record in found] == [b"100"] * 6, found
    with check("a client can neither send a transaction's commands nor choose a moment"):
        client = site.connect(site.nodes[0], bank.name)
        assert failure(lambda: client.raw("/peer.spine.v1.Groups/Send", b"").result())[0] == "UNIMPLEMENTED"
        client.metadata.append(("spine-moment", "1"))
        assert client.record(b"a", 30)
    site.ok("keyspace", "delete", bank.name, "--confirm", bank.name)


@pytest.mark.full
def test_transactions_hold_through_splits_merges_and_crashes(sites):
    site = sites()
    bank = Bank(site, "bank")
    with check("totals are right through splits and merges"), bank.busy() as progress:
        for change in ("i", "g", "", "b", "b"):
            progress(5)
            merge(site, change, bank.name) if change in bounds(site, bank.name) else site.ok("shard", "split", bank.name, "--at", change)
        progress(5)
    with check("the others end the transactions of a killed coordinator"), bank.busy() as progress:
        progress(3)
        eventually("a prepared transaction", lambda: bank.metric(site.nodes[0], "spine_transactions_prepared"), 0.01)
        site.kill([victim := site.leader("system")])
        progress(5)
    site.start([victim])
    site.wait_serving()
    with check("no lock or decision is left"):
        eventually("the settlement", lambda: not any(bank.metric(node, name) for node in site.nodes
                                                     for name in ("spine_transactions_prepared", "spine_transaction_decisions")), 2)
