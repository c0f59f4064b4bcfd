"""`spine.v1.Records/Pipeline` on real processes: many operations on one stream, each
answered for itself (docs/client/records.md, "Pipeline")."""

import signal
from contextlib import closing

import grpc
import pytest
from Clients.support import resident_bytes
from Harness.checks import check
from lib import auth, processes, records
from lib.cluster import signal_node
from lib.records import put, token

INVALID, EXHAUSTED, OUT_OF_RANGE = 3, 8, 11


def write(*writes, **fields):
    return {"write": {"writes": list(writes), **fields}}


def get(key, **fields):
    return {"get": {"key": key, **fields}}


def codes(results):
    return {number: (result["error"] or {"code": 0})["code"] for number, result in results.items()}


@pytest.fixture
def client(cluster):
    with closing(cluster.connect(cluster.nodes[1])) as client:
        yield client


def test_operations_on_one_stream_are_answered_each(client):
    with check("what comes in one message is answered by number, in few messages"):
        stream = client.pipeline(timeout=60)
        stream.send({number: write(put(b"p/%d" % number, b"%d" % number)) for number in range(1, 257)})
        written = stream.results(256)
        assert stream.messages <= 32, f"{stream.messages} messages for 256 answers"
        revisions = [written[number]["write"]["revision"] for number in range(1, 257)]
        assert sorted(revisions) == list(range(min(revisions), min(revisions) + 256)), revisions
        stream.send({number: get(b"p/%d" % number) for number in range(1, 257)})
        read = stream.results(256)
        assert stream.messages <= 32, f"{stream.messages} messages for 256 answers"
        for number in range(1, 257):
            record = read[number]["get"]["record"]
            assert record["value"] == b"%d" % number, record
            assert record["mod_revision"] == written[number]["write"]["revision"], record
    with check("an error is of its operation, and the others are done"):
        session = client.open_session(60)["session"]
        now = client.record(b"p/1")["mod_revision"]
        stream.send({
            1: get(b""), 2: get(b"p/1", revision=1 << 40), 3: {}, 4: write(),
            5: write(put(b"p/5", b"new", conditions=[{"mod_revision": 1}])),
            6: write(put(b"p/6", b"new"), token=token(session, 1)),
            7: get(b"p/none"), 8: get(b"p/1", serializable=1, max_staleness_milliseconds=5),
            9: get(b"p/1", revision=now), 10: get(b"p/1", max_staleness_milliseconds=60_000)})
        results = stream.results(10)
        assert codes(results) == {1: INVALID, 2: OUT_OF_RANGE, 3: INVALID, 4: INVALID, 5: 0, 6: 0, 7: 0,
                                  8: INVALID, 9: 0, 10: 0}, results
        assert b"is empty" in results[3]["error"]["message"], results[3]
        assert results[5]["write"]["conflict"]["mod_revision"], results[5]
        assert results[7]["get"]["record"] is None
        assert results[9]["get"]["record"] == results[10]["get"]["record"] == client.record(b"p/1")
        # The same token again, as a call of its own.
        again = client.write([put(b"p/6", b"new")], token(session, 1))
        assert again == results[6]["write"], (again, results[6])
    with check("what was sent before the end is answered after it"):
        stream.send({number: write(put(b"p/end/%d" % number, b"")) for number in range(300)})
        assert len(stream.end()) == 300
        assert stream.call.code() == grpc.StatusCode.OK


def test_read_only_keyspace_is_read(cluster):
    """A keyspace that is not to be written is read."""
    system = records.Client(cluster.endpoints[0], keyspace="system")
    stream = system.pipeline(timeout=30)
    stream.send({1: get(b"none"), 2: write(put(b"k", b""))})
    assert codes(stream.results(2)) == {1: 0, 2: 9}
    stream.call.cancel()
    system.close()


def memory(cluster):
    """Of the largest node, in bytes."""
    return max(map(resident_bytes, cluster.nodes))


def test_too_many_operations_in_a_message(client):
    with check("beyond a thousand operations in a message the rest is not applied"):
        stream = client.pipeline(timeout=60)
        stream.send({number: write(put(b"crowd/%d" % number, b"")) for number in range(1003)})
        results = stream.results(1003)
        assert {number for number, code in codes(results).items() if code} == {1000, 1001, 1002}
        assert results[1002]["error"]["code"] == EXHAUSTED
        assert b"spine: not applied:" in results[1002]["error"]["message"], results[1002]
        assert client.record(b"crowd/999") and not client.record(b"crowd/1000")
        stream.end()
    with check("a message of more operations than could be answered for ends the stream alone"):
        stream = client.pipeline(timeout=60)
        stream.send({number: {} for number in range(10_001)})
        try:
            stream.results(1)
            raise AssertionError("it was answered")
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error
            assert "too many operations" in error.details(), error.details()
        assert client.record(b"crowd/999")


def test_large_answers_come_one_by_one(client):
    """Answers that are large together come one by one."""
    client.write([put(b"half", bytes(700 << 10))], timeout=30)
    stream = client.pipeline(timeout=60)
    stream.send({number: get(b"half") for number in range(4)})
    assert len(stream.results(4)) == 4
    assert stream.messages == 4, f"{stream.messages} messages of up to 1 MiB for 4 times 700 KiB"
    stream.end()


def test_slow_reader_is_bounded_and_loses_nothing(cluster, client):
    """A client that does not read its answers hurts only itself, and loses none."""
    client.write([put(b"big", bytes(1 << 20))], timeout=30)
    before = memory(cluster)
    slow = client.pipeline(timeout=120)
    # In several messages: the later ones wait at the client, since the stream is not read any more.
    for part in range(10):
        slow.send({part * 40 + number: get(b"big") for number in range(40)})
    slow.send({1000: write(put(b"behind", b""))})
    other = client.pipeline(timeout=60)
    for turn in range(200):
        other.send({turn: write(put(b"quick", b"%d" % turn)), turn + 1000: get(b"quick")})
        assert not any(codes(other.results(2)).values())
    other.end()
    grown = memory(cluster) - before
    assert grown < 200 << 20, f"{grown >> 20} MiB for answers that nobody reads"
    results = slow.results(401)
    assert all(results[number]["get"]["record"]["value"] == bytes(1 << 20) for number in range(400))
    slow.end()


def test_stream_outlives_a_change_of_leader(cluster):
    """Writes with tokens through a node that stays, while its leader is killed: whatever has no answer is
    sent again on another stream."""
    led = cluster.leader()
    follower = next(node for node in cluster.nodes if node is not led)
    client = records.Client(follower.endpoint)
    session = client.open_session(120)["session"]
    with check("a stream outlives a change of leader; each write is applied once"):
        stream = client.pipeline(timeout=120)
        operations = {number: write(put(b"moved/%d" % number, b""), token=token(session, number))
                      for number in range(1, 501)}
        sent = list(operations.items())
        for start in range(0, 250, 50):
            stream.send(dict(sent[start:start + 50]))
        cluster.kill([led])
        for start in range(250, 500, 50):
            stream.send(dict(sent[start:start + 50]))
        answered = stream.results(500)
        rounds = 0
        while any(result["error"] for result in answered.values()):
            rounds += 1
            assert rounds < 20, codes(answered)
            again = {number: operations[number] for number, result in answered.items()
                     if result["error"]}
            stream.send(again)
            answered.update(stream.results(len(again)))
        stream.end()
        for number in operations:
            assert answered[number]["write"]["results"][0]["version"] == 1, answered[number]
            assert client.record(b"moved/%d" % number)["version"] == 1
    client.close()
    cluster.start([led])
    cluster.wait_serving([led])
    processes.wait_until("all nodes", lambda: all(map(cluster.serves, cluster.nodes)), 60)


@pytest.mark.full
def test_a_pipeline_that_ends_without_a_leader_has_answered_each_write_that_it_took(clusters):
    """Clients take that status to mean that the other writes had no effect."""
    # Writes then wait for longer than the 10 seconds after which access control ends a stream without a quorum.
    site = clusters.serving(flags=["--election-timeout", "4000"])
    leader = site.leader()
    followers = [node for node in site.nodes if node is not leader]
    client = site.connect(leader, token=auth.Users(site, site.binaries).token("root"))
    pipeline, answered = client.pipeline(), set()
    pipeline.send({0: {"get": {"key": b"k"}}})
    pipeline.results(1)
    try:
        for node in followers:
            signal_node(node, signal.SIGSTOP)
        pipeline.send({1: {"write": {"writes": [records.put(b"k", b"v")]}}})
        with pytest.raises(grpc.RpcError) as ending:
            for message in pipeline.call:
                answered |= {result["number"] for result in message["results"]}
    finally:
        for node in followers:
            signal_node(node, signal.SIGCONT)
    assert ending.value.details() == "etcdserver: no leader"
    site.wait_serving()
    client.put(b"later", b"v", 60)
    assert answered == {1} or client.record(b"k", 60) is None
