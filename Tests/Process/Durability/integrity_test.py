"""Damage to the data of a member: rows that are gone although every checksum is right, and bytes flipped in its
tables, its MANIFEST and its log, there also while it runs. It is repaired from the others or refused, never
served (docs/operations/integrity.md)."""

import os
import re
import shutil
import subprocess

import grpc
import pytest
from Durability.nodes import follower, metric, segments
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, processes

KEYS = 300
CORRUPT = 2

# So that the log has segments of 1 MiB, and four of them hold the keys. What no other member has given for an
# election timeout is cut off where the state holds it: a busy machine must not take so long.
SHORT_LOG = ["--log-bytes-kept", str(8 << 20), "--election-timeout", "3000"]
VALUE_BYTES = 12_000
LOG_IS_DAMAGED = "the log is damaged"


@pytest.fixture(params=["plain", "encrypted"])
def flags(request, folder):
    if request.param == "plain":
        return []
    (folder / "key").write_bytes(os.urandom(32))
    return ["--encryption-key-file", folder / "key"]


def filled(clusters, flags=()):
    cluster = clusters.serving(flags=["--corrupt-check-time", "1s", *flags])
    for number in range(KEYS):
        cluster.client().put(key(number), os.urandom(500), timeout=20)
    # A linearizable read: every member has applied the keys.
    cluster.wait_serving()
    return cluster


def key(number):
    return b"key/%d" % number


def refusal(node, method, *arguments, **fields):
    """Code and text of an answer that is an error; None of one that is not."""
    client = etcd.Client(node.endpoint)
    try:
        getattr(client, method)(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code(), error.details()
    finally:
        client.close()
    return None


def alarms(node):
    client = etcd.Client(node.endpoint)
    try:
        return {(alarm["memberID"], alarm["alarm"])
                for alarm in client.call("Alarm", {"action": 0})["alarms"]}
    finally:
        client.close()


def ldb(node, *words):
    run = subprocess.run(["ldb", f"--db={node.data / 'state'}", *words], capture_output=True, text=True,
                         timeout=120)
    assert run.returncode == 0, run.stdout + run.stderr


def lose_row(node, record):
    """As docs/formats/record-tables.md has it: `current`, keyspace 1, the key, its end."""
    row = b"\x01\x00\x00\x00\x01" + record + b"\x00\x01"
    ldb(node, "delete", "--hex", "0x" + row.hex().upper())
    # The next opening writes the deletion into a table: spined takes no write-ahead log.
    ldb(node, "compact")
    for left in (node.data / "state").glob("*.log"):
        assert left.stat().st_size == 0, left


def flip(path, places):
    """Also of a file that a process is writing elsewhere."""
    with open(path, "r+b", buffering=0) as file:
        for place in places(path.stat().st_size):
            file.seek(place)
            byte = file.read(1)[0]
            file.seek(place)
            file.write(bytes([byte ^ 0x10]))


def check_equal(cluster):
    """What every member has itself, by its own rows."""
    cluster.wait_serving()
    # The records' groups hear of the end of an alarm a moment after group 0.
    processes.wait_until("a write", lambda: not refusal(cluster.nodes[0], "put", b"last", b"1"), 20)
    client = etcd.Client(cluster.nodes[0].endpoint)
    revision = client.put(b"last", b"2")["header"]["revision"]
    client.close()
    found = set()
    for node in cluster.nodes:
        cluster.wait_serving([node])
        client = etcd.Client(node.endpoint)
        assert len(list(client.all(b"key/", b"key0"))) == KEYS
        found.add(client.call("HashKV", {"revision": revision}, timeout=20)["hash"])
        client.close()
    assert len(found) == 1, found


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("ldb"), reason="rows lost in silence: install rocksdb-tools")
def test_a_lost_row_is_found_and_repaired(clusters):
    """Not encrypted: ldb, which removes the row, cannot open an encrypted state."""
    cluster = filled(clusters)
    victim = follower(cluster)
    leader = cluster.leader()
    away = next(node for node in cluster.nodes if node not in (victim, leader))
    cluster.stop([victim])
    lose_row(victim, key(7))
    cluster.stop([away])
    cluster.start([victim])
    with check("two members that differ are not read, and nobody writes, without a third"):
        for node in (victim, leader):
            def is_refused():
                code, text = refusal(node, "get", key(7), serializable=1) or (None, "")
                return code == grpc.StatusCode.UNAVAILABLE and "damaged, or differs" in text
            processes.wait_until("a refused read", is_refused, 20)
            assert refusal(node, "put", b"k", b"v"), "a write was taken"
        processes.wait_until("the alarms", lambda: len(alarms(leader)) == 2, 20)
        assert {kind for _, kind in alarms(leader)} == {CORRUPT}, alarms(leader)
    cluster.start([away])
    with check("with the third the one that lost a row is rebuilt, and the alarms end"):
        processes.wait_until("a rebuild", lambda: metric(victim, "spine_state_rebuilds_total") == 1, 20)
        processes.wait_until("no alarms", lambda: not alarms(leader), 20)
        assert metric(leader, "spine_state_rebuilds_total") == 0
        check_equal(cluster)


@pytest.mark.full
def test_a_damaged_table_is_repaired(clusters, flags):
    cluster = filled(clusters, flags)
    victim = follower(cluster)
    cluster.stop([victim])
    tables = sorted((victim.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
    # Among the records of clients: what a start reads stands at both ends.
    flip(tables[-1], lambda size: [size // 2])
    cluster.start([victim])
    with check("a member whose tables rot says so and ends"):
        processes.wait_until("the end", lambda: not victim.running(), 20)
        assert "Restart the node to rebuild its state" in victim.log_tail(), \
            victim.log_tail()
    cluster.start([victim])
    with check("its next start takes the state from the others"):
        check_equal(cluster)
        processes.wait_until("the damaged state's removal",
                             lambda: not (victim.data / "state.damaged").exists(), 20)
        assert not (victim.data / "rebuild").exists()


@pytest.mark.full
def test_a_damaged_manifest_is_repaired(clusters, flags):
    cluster = filled(clusters, flags)
    victim = follower(cluster)
    cluster.stop([victim])
    manifest = next((victim.data / "state").glob("MANIFEST-*"))
    # An encrypted file's header is mostly unused.
    start = 4096 if manifest.read_bytes().startswith(b"SPINEENC") else 0
    flip(manifest, lambda size: [(start + size) // 2])
    cluster.start([victim])
    with check("a member whose MANIFEST rots takes the state from the others at once"):
        check_equal(cluster)
        assert "moving it aside" in log(victim)


def mark(number):
    return b"<%06d>" % number


def write(node, numbers):
    client = etcd.Client(node.endpoint)
    for number in numbers:
        client.put(key(number), mark(number) * (VALUE_BYTES // 8), timeout=20)
    client.close()


def check_values(nodes, count):
    """What each of these has itself, by its own rows."""
    client = etcd.Client(nodes[0].endpoint)
    revision = client.put(b"last", b"1", timeout=20)["header"]["revision"]
    client.close()
    hashes = set()
    for node in nodes:
        client = etcd.Client(node.endpoint)
        found = {kv["key"]: kv["value"] for kv in client.all(b"key/", b"key0", page=100)}
        wrong = [number for number in range(count)
                 if found.get(key(number)) != mark(number) * (VALUE_BYTES // 8)]
        assert not wrong and len(found) == count, f"{node.name}: {len(found)} keys, wrong are {wrong[:5]}"
        hashes.add(client.call("HashKV", {"revision": revision}, timeout=20)["hash"])
        client.close()
    assert len(hashes) == 1, hashes


def long_entries(segment):
    """An offset inside each value, also an encrypted one: the middle of a run of sectors that continue a batch
    (docs/formats/log-segment.md, "Sector")."""
    roles = segment.read_bytes()[507::512]
    return [(run.start() + 10) * 512 + 100 for run in re.finditer(rb"\xc4{20,}", roles)]


def flip_values(segment):
    """A byte of some entries, from the first to the last."""
    places = long_entries(segment)
    assert places, f"{segment} holds no value"
    flip(segment, lambda size: places[::len(places) // 5 + 1])


def damaged_entries(node):
    return sum(metric(node, f'spine_log_damaged_entries{{keyspace="{name}"}}')
               for name in ("system", "default", "fhir"))


@pytest.mark.full
def test_a_damaged_log_is_repaired(clusters, flags):
    cluster = clusters.serving(flags=SHORT_LOG + flags)
    write(cluster.nodes[0], range(KEYS))
    victim = follower(cluster)
    other, third = (node for node in cluster.nodes if node is not victim)
    cluster.stop([victim])
    before = segments(victim)
    assert len(before) > 3, before
    # What all groups have written since their beginning, then an old segment, and the one that is written.
    flip(before[0], lambda size: range(4096 + 100, 4096 + 512 * 20, 512))
    flip_values(before[1])
    flip_values(before[-1])
    cluster.start([victim])
    with check("a member whose log rots is repaired from the others"):
        cluster.wait_serving([victim])
        processes.wait_until("the lost entries", lambda: damaged_entries(victim) == 0, 20)
        assert LOG_IS_DAMAGED in log(victim)
        assert segments(victim)[0] == before[0], "the log was cut off instead"
    cluster.stop([third])
    with check("with only one other its log makes a majority, and nothing is lost"):
        cluster.wait_serving([victim, other])
        write(victim, range(KEYS, KEYS + 5))
        check_values([victim, other], KEYS + 5)

    write(victim, range(KEYS + 5, KEYS + 25))
    # What they have written since they started they have in memory, and would not read.
    cluster.stop([victim, other])
    cluster.start([victim, other])
    cluster.wait_serving([victim, other])
    leader = cluster.leader()
    # One of the entries that the third member lacks.
    segment, place = [(path, place) for path in segments(leader) for place in long_entries(path)][-5]
    flip(segment, lambda size: [place])
    cluster.start([third])
    with check("a leader that meets rot as it reads for a member that is behind is repaired, too"):
        cluster.wait_serving()
        check_values(cluster.nodes, KEYS + 25)
        assert metric(leader, "spine_damage_found_total") > 0, "it met none"
        assert damaged_entries(leader) == 0
        assert log(victim).count(LOG_IS_DAMAGED) == 1, "its next start found more"


def test_a_single_member_refuses_a_damaged_log(clusters, flags):
    cluster = clusters.serving(nodes=1, flags=SHORT_LOG + flags)
    node = cluster.nodes[0]
    write(node, range(9))
    cluster.stop()
    segment = segments(node)[0]
    sound = node.folder / "sound"
    shutil.copy(segment, sound)
    flip_values(segment)
    cluster.start()
    with check("a cluster's only member refuses a log that rots, and changes nothing"):
        processes.wait_until("the end", lambda: not node.running(), 20)
        for words in ("must neither vote nor serve", "restore the newest recovery point"):
            assert words in node.log_tail(), node.log_tail()
        sound.rename(segment)
        cluster.start()
        cluster.wait_serving()
        check_values([node], 9)
