"""Reads of `spine.v1.Records` on three real processes, by a client that is not ours (grpcio): pages of a
query join into one answer while others write, histories outlast what etcd's clients do, feeds tell each
change once, and an answer is never older than it says (docs/client/records.md)."""

import random
import signal
import subprocess
import threading
import time
from contextlib import closing

import grpc
import pytest
from Clients.support import needs, refused
from Harness.checks import check
from lib import etcd, processes, records
from lib.cluster import signal_node
from lib.records import clause, put
from lib.timing import timing

KEYS, TERMS = 1, 2
OUT_OF_RANGE, INVALID = grpc.StatusCode.OUT_OF_RANGE, grpc.StatusCode.INVALID_ARGUMENT
GROUP = [clause((b"group", "prefix", b""))]


def keys(found):
    return [record["key"] for record in found]


@pytest.fixture
def client(cluster):
    with closing(cluster.connect(cluster.nodes[1])) as client:
        yield client


@pytest.fixture
def chance(seed):
    return random.Random(seed)


def test_terms_and_clauses_match(client):
    client.write([
        put(b"p/1", b"one", [(b"family", b"ab"), (b"sex", b"f")], content_type=b"text/plain"),
        put(b"p/2", b"two", [(b"family", b"abc"), (b"sex", b"m")]),
        put(b"p/3", b"three", [(b"family", b"b"), (b"family", b"ab"), (b"sex", b"f")]),
        put(b"p/4", b"four", [(b"familyx", b"ab")])])
    family = b"family"
    with check("terms match exactly, by prefix and by range, in a stated order"):
        for match, wanted in [
                ((family, "exact", b"ab"), [b"p/1", b"p/3"]),
                ((family, "prefix", b"ab"), [b"p/1", b"p/3", b"p/2"]),
                ((family, "prefix", b""), [b"p/1", b"p/3", b"p/2"]),
                ((family, "range", {"from": b"abc", "to": b"b"}), [b"p/2"]),
                ((family, "range", {"from": b"abc"}), [b"p/2", b"p/3"]),
                ((family, "range", {"to": b""}), []), ((b"none", "prefix", b""), [])]:
            assert keys(client.query([clause(match)])) == wanted, match
    with check("clauses narrow, alternatives widen"):
        female, male = (b"sex", "exact", b"f"), (b"sex", "exact", b"m")
        some = (family, "prefix", b"ab")
        assert keys(client.query([clause(some), clause(female)])) == [b"p/1", b"p/3"]
        assert keys(client.query([clause(male, some)])) == [b"p/2", b"p/1", b"p/3"]
        assert client.query([clause(some), clause(female), clause(male)]) == []
    with check("keys, terms or whole records are told"):
        whole = client.query([clause((family, "exact", b"abc"))])
        assert whole == [client.record(b"p/2")]
        [terms] = client.query([clause((family, "exact", b"abc"))], parts=TERMS)
        assert terms == {**whole[0], "value": b""}
        [key] = client.query([clause((family, "exact", b"abc"))], parts=KEYS)
        assert key == {**terms, "terms": []}
    with check("bad queries are told what is wrong with them"):
        for fields, text in [
                ({"clauses": []}, "1 to 16 clauses"), ({"clauses": [{}]}, "alternatives"),
                ({"clauses": [{"any_of": [{"name": b"a"}]}]}, "match that is empty"),
                ({"clauses": [clause((b"", "exact", b"a"))]}, "a term's name"),
                ({"clauses": GROUP, "limit": 1001}, "1 to 1000"),
                ({"clauses": GROUP, "bytes_max": 1 << 30}, "bytes_max"),
                ({"clauses": GROUP, "parts": 9}, "parts 9"),
                ({"clauses": GROUP, "revision": -1}, "revision -1"),
                ({"clauses": GROUP, "serializable": 1, "max_staleness_milliseconds": 1}, "not both")]:
            refused(INVALID, text, lambda: client.records("Query", fields))


def test_pages_form_one_answer(cluster, client, chance):
    clients = [records.Client(endpoint) for endpoint in cluster.endpoints]
    names = [b"g/%03d" % number for number in range(120)]

    def change():
        """Records of the answer come, go and move between its pages."""
        writes = []
        for name in chance.sample(names, 12):
            if chance.random() < 0.3:
                writes.append({"key": name, "delete": {}})
            else:
                writes.append(put(name, b"v", [(b"group", b"%02d" % chance.randrange(30))]))
        client.write(writes)

    for _ in range(20):
        change()
    with check("pages are one answer while others write, whichever node is asked"):
        for limit in (1, 7, 50):
            wanted = client.query(GROUP, limit=1000)
            assert len(wanted) > 50
            now = client.records("Get", {"key": b"x"})["revision"]
            pages = list(client.pages(GROUP, clients, change, limit=limit))
            found = [record for page in pages for record in page["records"]]
            assert {page["revision"] for page in pages} == {now}, pages
            assert found == wanted, (keys(found), keys(wanted))
            assert len(pages) == -(-len(wanted) // limit), (len(pages), len(wanted), limit)
            assert client.query(GROUP, limit=1000) != wanted, "nothing was changed meanwhile"
            assert client.query(GROUP, limit=1000, revision=now) == wanted
    with check("a page ends at its bytes, and a large record comes alone"):
        client.write([put(b"big/%d" % number, bytes(300_000), [(b"big", b"")])
                      for number in range(5)])
        pages = list(client.pages([clause((b"big", "exact", b""))], bytes_max=700_000))
        assert [len(page["records"]) for page in pages] == [2, 2, 1]
        pages = list(client.pages([clause((b"big", "exact", b""))], bytes_max=1))
        assert [len(page["records"]) for page in pages] == [1] * 5
    first = client.records("Query", {"clauses": GROUP, "limit": 5})
    follow = {"clauses": GROUP, "continuation": first["continuation"]}
    with check("a continuation that was changed, or is of another query, is refused"):
        text = "does not belong to this query"
        for place in range(0, len(first["continuation"]), 3):
            mangled = bytearray(first["continuation"])
            mangled[place] ^= 1
            refused(INVALID, text, lambda: client.records(
                "Query", {**follow, "continuation": bytes(mangled)}))
        refused(INVALID, text, lambda: client.records(
            "Query", {**follow, "clauses": [clause((b"group", "prefix", b"1"))]}))
        refused(INVALID, text, lambda: client.records(
            "Query", {**follow, "revision": first["revision"] - 1}))
        other = records.Client(cluster.endpoints[0], keyspace="fhir")
        refused(INVALID, text, lambda: other.records("Query", follow))
        other.close()
    with check("a past that cannot be read any more says what to do"):
        refused(OUT_OF_RANGE, "is in the future", lambda: client.records(
            "Query", {"clauses": GROUP, "revision": 1 << 40}))
        client.records("Query", follow)
        client.put(b"x", b"")
        now = client.put(b"x", b"")["header"]["revision"]
        client.call("Compact", {"revision": now})
        refused(OUT_OF_RANGE, "read at the newest revision", lambda: client.records("Query", follow))
    for other in clients:
        other.close()


def test_history_outlasts_etcd_clients(cluster, client):
    needs("etcdctl")
    fhir = records.Client(cluster.endpoints[0], keyspace="fhir")

    def write(client):
        """Revisions, the newest first; that of the deletion negative."""
        made = [client.write([put(b"h", b"%d" % number, [(b"t", b"%d" % number)])])["revision"]
                for number in range(3)]
        made.append(-client.write([{"key": b"h", "delete": {}}])["revision"])
        made.append(client.write([put(b"h", b"last")])["revision"])
        return made[::-1]

    made, clinical = write(client), write(fhir)
    with check("a history tells all versions, deletions as well, page by page"):
        for limit in (1, 2, 4, 5, 100):
            assert client.versions(b"h", limit=limit) == made, limit
        assert client.versions(b"h", revision=made[2]) == made[2:]
        assert client.versions(b"none") == []
        page = client.records("History", {"key": b"h", "limit": 3})
        assert page["versions"][2]["record"] == client.record(b"h", revision=made[2])
        refused(INVALID, "does not belong to this record", lambda: client.records(
            "History", {"key": b"other", "continuation": page["continuation"]}))
    with check("no etcd client erases clinical history"):
        # As etcdctl does, which speaks of `default` only; and as one that names the keyspace.
        for words in (["del", "", "--from-key"], ["compact", str(abs(made[0]))]):
            subprocess.run(["etcdctl", "--endpoints", cluster.endpoints[0], *words], check=True,
                           stdout=subprocess.DEVNULL, env={"ETCDCTL_API": "3", "PATH": "/usr/bin"})
        assert client.versions(b"h")[1:] == made[:1], "the same does hide it in `default`"
        assert fhir.versions(b"h") == clinical
        deleted = fhir.delete(b"\0", range_end=b"\0")["header"]["revision"]
        fhir.call("Compact", {"revision": deleted, "physical": 1}, timeout=30)
        assert fhir.record(b"h") is None
        assert fhir.versions(b"h") == [-deleted, *clinical]
        answer = fhir.records("History", {"key": b"h", "revision": clinical[-1]})
        assert answer["versions"][0]["record"]["value"] == b"0" and not answer["compacted_through"]
        assert keys(fhir.query([clause((b"t", "exact", b"1"))], revision=clinical[-2])) == [b"h"]
    fhir.close()


class Follower(threading.Thread):
    """Follows a feed from node to node, and forgets what came of revisions that were not finished."""

    def __init__(self, cluster, chance, start, until, **fields):
        super().__init__(daemon=True)
        self.cluster, self.chance, self.through, self.until = cluster, chance, start - 1, until
        self.fields = fields
        self.changes = []
        self.resumed = 0
        self.problem = None

    def run(self):
        try:
            while self.through < self.until():
                client = records.Client(self.chance.choice(self.cluster.endpoints))
                self.follow(client, self.chance.randint(1, 12))
                client.close()
                self.resumed += 1
        except Exception as error:  # noqa: BLE001 - told by the script
            self.problem = error

    def follow(self, client, messages):
        feed = client.feed(from_revision=self.through + 1, progress_seconds=1, timeout=60,
                           **self.fields)
        coming = []
        for message in feed:
            assert message["through_revision"] >= self.through, message
            coming += message["changes"]
            self.through = message["through_revision"]
            finished = [c for c in coming if revision_of(c) <= self.through]
            self.changes += finished
            coming = coming[len(finished):]
            messages -= 1
            if not messages or self.through >= self.until():
                break
        feed.cancel()


def revision_of(change):
    return (change["record"] or change["deletion"])["mod_revision"]


@pytest.mark.full
def test_feed_tells_each_change_once(cluster, client, chance):
    start = client.put(b"f", b"")["header"]["revision"] + 1
    last = []
    followers = [Follower(cluster, random.Random(chance.random()), start,
                          lambda: last[0] if last else 1 << 60, **fields)
                 for fields in ({}, {"key": b"f/1", "range_end": b"f/3"})]
    for follower in followers:
        follower.start()
    written = []
    for number in range(400):
        names = sorted(chance.sample([b"f/%d" % name for name in range(5)], 2))
        writes = [{"key": names[0], "delete": {}} if chance.random() < 0.2 else
                  put(names[0], b"%d" % number, [(b"t", b"%d" % number)], content_type=b"a/b"),
                  put(names[1], bytes(20_000), remove_terms=1)]
        answer = client.write(writes, timeout=30)
        for write, result in zip(writes, answer["results"]):
            if "put" in write or result["existed"]:
                written.append((write["key"], answer["revision"], "put" in write))
    last.append(answer["revision"])
    with check("a feed tells each change once and in order, resumed at any node"):
        for follower, wanted in zip(followers, [
                written, [change for change in written if b"f/1" <= change[0] < b"f/3"]]):
            follower.join(90)
            if follower.problem:
                raise follower.problem
            assert not follower.is_alive(), (follower.through, last)
            found = [(change["key"], revision_of(change), change["record"] is not None)
                     for change in follower.changes]
            assert found == wanted, (len(found), len(wanted))
            assert follower.resumed > 3, follower.resumed
        change = next(change for change in reversed(followers[0].changes)
                      if change["record"] and change["record"]["terms"])
        then = client.record(change["key"], revision=revision_of(change))
        assert change["record"] == then and then["content_type"] == b"a/b"
    with check("a feed tells how far it has come while nothing changes"):
        feed = client.feed(progress_seconds=1, timeout=20, key=b"nothing")
        assert next(feed) == {"through_revision": last[0], "changes": [], "position": b""}
        now = client.put(b"other", b"")["header"]["revision"]
        assert next(feed) == {"through_revision": now, "changes": [], "position": b""}
        feed.cancel()
    with check("a client that does not read holds nobody up, and misses nothing"):
        slow = client.feed(from_revision=start, timeout=60)
        time.sleep(1)
        client.write([put(b"f/slow", bytes(1 << 20))], timeout=30)
        count, through = 0, 0
        for message in slow:
            count, through = count + len(message["changes"]), message["through_revision"]
            if through > now:
                break
        slow.cancel()
        assert count == len(written) + 2, (count, len(written))
    with check("a feed from below the floor is told that it has been compacted"):
        client.call("Compact", {"revision": now})
        refused(OUT_OF_RANGE, "COMPACTED", lambda: list(client.feed(from_revision=start)))
        feed = client.feed(from_revision=now, timeout=20)
        assert next(feed)["changes"] == [] and next(feed)["changes"][0]["key"] == b"other"
        feed.cancel()


@pytest.mark.full
def test_staleness_is_bounded(clusters):
    """All times are of one machine's clock here, which the nodes never compare."""
    cluster = clusters.serving()
    client = cluster.connect(cluster.nodes[1])
    answered = [(0.0, 0)]
    stop = threading.Event()

    def count():
        number = 0
        while not stop.is_set():
            number += 1
            client.write([put(b"count", b"%d" % number)], timeout=30)
            answered.append((time.monotonic(), number))

    writer = threading.Thread(target=count, daemon=True)
    writer.start()
    processes.wait_until("a first write", lambda: len(answered) > 1, 30)
    clients = [records.Client(endpoint) for endpoint in cluster.endpoints]
    with check("an answer is never older than it says, nor than was allowed"):
        local = local_in_time = 0
        until = time.monotonic() + 6
        # A slow machine gets more time to collect enough samples.
        while (now := time.monotonic()) < until or (local <= 100 and now < until + 60):
            for other in clients:
                asked = time.monotonic()
                answer = other.records(
                    "Get", {"key": b"count", "max_staleness_milliseconds": 300}, timeout=30)
                staleness = answer["staleness_milliseconds"]
                assert staleness <= 300, staleness
                local += staleness > 0
                local_in_time += staleness > 0 and now < until
                needed = max(number for at, number in answered if at <= asked - staleness / 1000)
                found = int(answer["record"]["value"]) if answer["record"] else 0
                assert found >= needed, (found, needed, staleness)
        timing("bounded-staleness reads served locally in 6 s, reads", local_in_time, ">", 100)
        assert local > 100, f"only {local} answers without the leader"
    with check("a node that was paused does not take its old state for a fresh one"):
        led = cluster.leader()
        for turn in range(5):
            place = next(i for i in (0, 2) if cluster.nodes[i] is not led)
            clients[place].records("Get", {"key": b"count"}, timeout=30)
            signal_node(cluster.nodes[place], signal.SIGSTOP)
            try:
                time.sleep(1)
                # It finds the request when it goes on, before it hears from its peers.
                asked = time.monotonic()
                call = clients[place].raw("/spine.v1.Records/Get", etcd.encode(
                    "GetRequest", {"key": b"count", "max_staleness_milliseconds": 300}), 30)
                time.sleep(0.1)
            finally:
                signal_node(cluster.nodes[place], signal.SIGCONT)
            found = int(etcd.decode("GetResponse", call.result())["record"]["value"])
            needed = max(number for at, number in answered if at <= asked - 0.3)
            assert found >= needed, (turn, found, needed)
    with check("pages of a history go on where they stopped, also at a node that is behind"):
        led = cluster.leader()
        place = next(i for i in (0, 2) if cluster.nodes[i] is not led)
        clients[place].records("Get", {"key": b"count"}, timeout=30)
        signal_node(cluster.nodes[place], signal.SIGSTOP)
        try:
            seen = answered[-1][1]
            processes.wait_until("more versions", lambda: answered[-1][1] > seen + 5, 30)
            page = client.records("History", {"key": b"count", "limit": 1}, 30)
            # It finds the request when it goes on, before it has what the page before told.
            call = clients[place].raw("/spine.v1.Records/History", etcd.encode("HistoryRequest", {
                "key": b"count", "limit": 1, "serializable": 1,
                "continuation": page["continuation"]}), 30)
            time.sleep(0.1)
        finally:
            signal_node(cluster.nodes[place], signal.SIGCONT)
        after = etcd.decode("HistoryResponse", call.result())
        numbers = [int(p["versions"][0]["record"]["value"]) for p in (page, after)]
        assert numbers[1] == numbers[0] - 1, numbers
    stop.set()
    writer.join(30)
    with check("a node alone answers as long as its state is fresh enough"):
        alone = clients[0]
        assert alone.records("Get", {"key": b"count"})["staleness_milliseconds"] == 0
        cluster.kill(cluster.nodes[1:])
        time.sleep(1.5)
        wide = {"max_staleness_milliseconds": 600_000}
        answer = alone.records("Get", {"key": b"count", **wide})
        assert answer["staleness_milliseconds"] >= 1500, answer
        assert int(answer["record"]["value"]) == answered[-1][1]
        page = alone.records("Query", {"clauses": [clause((b"none", "exact", b""))], **wide})
        assert page["staleness_milliseconds"] >= 1500, page
        for narrow in ({"max_staleness_milliseconds": 1000}, {}):
            try:
                alone.records("Get", {"key": b"count", **narrow}, timeout=2)
            except grpc.RpcError as error:
                assert error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED,
                                        grpc.StatusCode.UNAVAILABLE), error
            else:
                raise AssertionError(f"answered without a quorum: {narrow}")
    with check("a feed does not say for ever that nothing changes where nobody leads"):
        try:
            for _ in clients[0].feed(timeout=30, progress_seconds=1):
                pass
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error
        else:
            raise AssertionError("the feed ended well")
    for other in clients:
        other.close()
