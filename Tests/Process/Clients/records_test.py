"""`spine.v1.Records` on three real processes, by a client that is not ours (grpcio): requests are
repeated to any node while answers are lost, the leader is killed and all nodes are restarted, and
each is applied exactly once and answered alike (docs/client/sessions.md)."""

import random
import secrets
import threading
import time
from contextlib import closing

import grpc
import pytest
from Clients.support import refused
from Harness.checks import check
from lib import etcd, processes, records
from lib.records import put, token

WRITERS = 4
PATIENCE = 60  # seconds until a request that is repeated all the time must have been answered


class Writer(threading.Thread):
    """Counts a record up through one session: each put must make the next version, once."""

    def __init__(self, cluster, number, chance):
        super().__init__(daemon=True)
        self.clients = [records.Client(endpoint) for endpoint in cluster.endpoints]
        self.key = b"counted/%d" % number
        self.chance = chance
        self.stop = threading.Event()
        self.answers = []
        self.sent = 0
        self.problem = None

    def run(self):
        try:
            session = self.chance.choice(self.clients).open_session(60)["session"]
            sequence = 0
            while not self.stop.is_set():
                sequence += 1
                self.answers.append(self.repeat(session, sequence))
        except Exception as error:  # noqa: BLE001 - told by the script
            self.problem = error

    def repeat(self, session, sequence):
        """The same request, until it has been answered as often as was drawn. Some attempts are given
        less time than an answer takes, so that it is lost."""
        request = [put(self.key, b"%d" % sequence)]
        wanted = self.chance.choice([1, 1, 2, 3])
        answers = []
        deadline = time.monotonic() + PATIENCE
        while len(answers) < wanted:
            assert time.monotonic() < deadline, f"no answer to {sequence} in {PATIENCE} s"
            self.sent += 1
            try:
                answers.append(self.chance.choice(self.clients).write(
                    request, token(session, sequence, sequence - 1),
                    timeout=self.chance.choice([0.002, 0.01, 2])))
            except grpc.RpcError as error:
                assert error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED,
                                        grpc.StatusCode.UNAVAILABLE), error
        assert all(answer == answers[0] for answer in answers), answers
        return answers[0]


@pytest.fixture
def client(cluster):
    with closing(cluster.connect(cluster.nodes[1])) as client:
        yield client


def test_requests_apply_once_while_the_leader_is_killed(cluster, seed):
    """Each request is applied once and answered alike, over a killed leader."""
    writers = [Writer(cluster, number, random.Random(f"{seed}/{number}"))
               for number in range(WRITERS)]
    for writer in writers:
        writer.start()
    time.sleep(2)
    killed = cluster.leader()
    cluster.kill([killed])
    # The others have gone on, each by its own session.
    before = [len(writer.answers) for writer in writers]
    processes.wait_until("writes after the leader was killed", lambda: all(
        len(writer.answers) > count + 5 or writer.problem
        for writer, count in zip(writers, before)), PATIENCE)
    cluster.start([killed])
    cluster.wait_serving([killed])
    time.sleep(1)
    for writer in writers:
        writer.stop.set()
    for writer in writers:
        writer.join(PATIENCE + 10)
    for writer in writers:
        if writer.problem:
            raise writer.problem
        versions = [answer["results"][0]["version"] for answer in writer.answers]
        assert versions == list(range(1, len(versions) + 1)), versions
        found = writer.clients[0].record(writer.key)
        assert found["version"] == len(versions), (found, len(versions))
        assert found["mod_revision"] == writer.answers[-1]["revision"], found
    count, sent = (sum(numbers) for numbers in zip(
        *[(len(writer.answers), writer.sent) for writer in writers]))
    assert sent > count * 1.2, (sent, count)
    print(f"        {count} requests, sent {sent} times")


def test_token_survives_a_restart(cluster):
    """A token is known after a restart of all nodes."""
    client = records.Client(cluster.endpoints[0])
    session = client.open_session(120)["session"]
    request = [put(b"restart", b"1", [(b"t", b"x")])]
    first = client.write(request, token(session, 1))
    client.close()
    cluster.kill()
    cluster.start()
    cluster.wait_serving()
    for endpoint in cluster.endpoints:
        client = records.Client(endpoint)
        assert client.write(request, token(session, 1), timeout=15) == first
        assert client.record(b"restart")["version"] == 1
        client.close()


def test_token_reuse_is_refused(client):
    session = client.open_session(60)["session"]
    with check("the same token with another request is an error"):
        client.write([put(b"token", b"1")], token(session, 1))
        refused(grpc.StatusCode.INVALID_ARGUMENT, "was used for another request",
                lambda: client.write([put(b"token", b"2")], token(session, 1)))
        assert client.record(b"token")["value"] == b"1"
    with check("a token below the window is OutcomeUnknown, and not applied"):
        client.write([put(b"token", b"3")], token(session, 3, answered_through=2))
        for sequence in (1, 2):
            refused(grpc.StatusCode.ABORTED, "OutcomeUnknown",
                    lambda: client.write([put(b"token", b"late")], token(session, sequence)))
        assert client.record(b"token")["value"] == b"3"


def test_session_keeps_a_bounded_number_of_answers(client):
    """As many answers are kept as OpenSession says."""
    opened = client.open_session(60)
    most = opened["answers_max"]
    calls = [client.channel.unary_unary("/spine.v1.Records/Write").future(
        etcd.encode("WriteRequest", {
            "writes": [put(b"many/%d" % number, b"")],
            "token": token(opened["session"], number)}), timeout=30)
        for number in range(1, most + 1)]
    for call in calls:
        call.result()
    full = put(b"many/full", b"")
    text = refused(grpc.StatusCode.RESOURCE_EXHAUSTED, "raise answered_through", lambda:
                   client.write([full], token(opened["session"], most + 1)))
    assert "not applied" in text and client.record(b"many/full") is None
    client.write([full], token(opened["session"], most + 1, answered_through=1))


def test_session_expires_unless_it_is_kept(client):
    """An expired session is OutcomeUnknown, and a kept one lives."""
    short, kept = client.open_session(1), client.open_session(1)
    client.write([put(b"short", b"1")], token(short["session"], 1))
    deadline = time.monotonic() + short["seconds"] + 20
    while True:
        client.records("KeepSession", {"session": kept["session"]})
        leases = client.call("LeaseLeases", {})["leases"]
        if short["session"] not in [lease["ID"] for lease in leases]:
            break
        assert time.monotonic() < deadline, "the session does not end"
        time.sleep(0.2)
    refused(grpc.StatusCode.ABORTED, "OutcomeUnknown",
            lambda: client.write([put(b"short", b"1")], token(short["session"], 1)))
    assert client.record(b"short")["version"] == 1
    client.write([put(b"short", b"2")], token(kept["session"], 1))
    refused(grpc.StatusCode.NOT_FOUND, "open a new one",
            lambda: client.records("KeepSession", {"session": short["session"]}))
    client.records("CloseSession", {"session": kept["session"]})
    refused(grpc.StatusCode.ABORTED, "OutcomeUnknown",
            lambda: client.write([put(b"short", b"2")], token(kept["session"], 1)))


def test_records_have_terms_and_conditions(client):
    term = {"name": b"nhs", "value": b"999"}
    with check("a record is etcd's key, with terms beside"):
        answer = client.write([
            put(b"r/1", b"one", [(b"nhs", b"999"), (b"a", b"b")], content_type=b"text/plain"),
            put(b"r/2", b"two")])
        record = client.record(b"r/1")
        [kv] = client.get(b"r/1")["kvs"]
        for name in ("value", "version", "create_revision", "mod_revision", "lease"):
            assert record[name] == kv[name], (name, record, kv)
        assert record["terms"] == [{"name": b"a", "value": b"b"}, term], record
        assert record["content_type"] == b"text/plain"
        assert record["mod_revision"] == client.record(b"r/2")["mod_revision"] == answer["revision"]
        client.write([put(b"r/1", b"plain", remove_terms=1)])
        now, before = client.record(b"r/1"), client.record(b"r/1", revision=answer["revision"])
        assert (now["version"], now["terms"], now["content_type"]) == (2, [], b"")
        assert before == record
        assert client.record(b"r/none") is None
    with check("conditions on versions and on terms"):
        taken = client.write([put(b"r/3", b"3", [(b"nhs", b"999")], [{"term_unused": term}])])
        assert taken["conflict"] is None, taken
        again = client.write([put(b"r/4", b"4", [], [{"term_unused": term}])])
        assert again["conflict"]["holder"] == b"r/3" and not again["results"], again
        sole = client.write([put(b"r/3", b"33", [(b"nhs", b"999")],
                                 [{"term_held_by_this_only": term}, {"version": 1}])])
        assert sole["results"][0]["version"] == 2, sole
        absent = client.write([
            put(b"r/5", b""), {"key": b"r/3", "delete": {}, "conditions": [{"mod_revision": 0}]}])
        assert absent["conflict"] == {"write": 1, "condition": 0, "holder": b"",
                                      "mod_revision": sole["revision"]}, absent
        assert client.record(b"r/5") is None


def test_conditional_creates_race(client):
    """Two conditional creates at once make one record."""
    for turn in range(20):
        unique = {"name": b"unique", "value": b"%d" % turn}
        calls = [client.channel.unary_unary("/spine.v1.Records/Write").future(
            etcd.encode("WriteRequest", {"writes": [put(
                b"race/%d/%d" % (turn, number), b"", [(b"unique", b"%d" % turn)],
                [{"term_unused": unique}])]}), timeout=10) for number in range(4)]
        conflicts = [etcd.decode("WriteResponse", call.result())["conflict"] for call in calls]
        assert conflicts.count(None) == 1, conflicts


def test_checksums(client):
    """The worked example of docs/formats/version-row.md."""
    checksum = 0xC5B6952D

    def writes(value):
        return [put(b"p1", value, [(b"nhs", b"999"), (b"born", b"1980")],
                    content_type=b"text/plain", checksum=checksum)]

    with check("a put that is not what its checksum says is refused, and not applied"):
        refused(grpc.StatusCode.DATA_LOSS, "spine: not applied: write 0",
                lambda: client.write(writes(b"hallo")))
        pipeline = client.pipeline(timeout=30)
        pipeline.send({1: {"write": {"writes": writes(b"hallo")}}})
        assert pipeline.results(1)[1]["error"]["code"] == 15
        pipeline.end()
        assert client.record(b"p1") is None
    with check("a checksum is told as its writer gave it, and goes with its version"):
        client.write(writes(b"hello"))
        assert client.record(b"p1")["checksum"] == checksum
        client.write([put(b"p1", b"plain", remove_terms=1)])
        assert client.record(b"p1")["checksum"] is None


def test_value_size_limit(client):
    """A value of 8 MiB is taken, one byte more is refused."""
    value = secrets.token_bytes(1 << 20) * 8
    client.write([put(b"large", value)], timeout=30)
    assert client.record(b"large", timeout=30)["value"] == value
    refused(grpc.StatusCode.INVALID_ARGUMENT, "--max-record-bytes",
            lambda: client.write([put(b"large", value + b"x")], timeout=30))
    refused(grpc.StatusCode.INVALID_ARGUMENT, "send fewer writes", lambda: client.write(
        [put(b"large/%d" % number, value) for number in range(4)], timeout=30))


def test_bad_requests_are_explained(client):
    """Bad requests are told what is wrong with them."""
    for writes, text in [
            ([], "1 to 1000 writes"), ([{"key": b"k"}], "neither put nor delete"),
            ([put(b"", b"")], "a key must have"), ([put(b"k", b""), put(b"k", b"")], "the same key"),
            ([put(b"k", b"", conditions=[{}])], "is empty"),
            ([put(b"k", b"", [(b"", b"")])], "a term's name"),
            ([put(b"k", b"", content_type=b"\n")], "printable ASCII")]:
        refused(grpc.StatusCode.INVALID_ARGUMENT, text, lambda: client.write(writes))
    refused(grpc.StatusCode.INVALID_ARGUMENT, "is not above",
            lambda: client.write([put(b"k", b"")], token(1, 0)))
    refused(grpc.StatusCode.INVALID_ARGUMENT, "86400", lambda: client.open_session(90_000))
    assert client.record(b"k") is None
