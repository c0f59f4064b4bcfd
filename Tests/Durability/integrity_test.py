"""Damage to the data of a member: rows that are gone although every checksum is right, and bytes flipped in its
tables, its MANIFEST and its log, there also while it runs. It is repaired from the others or refused, never
served (docs/operations/integrity.md). With --encrypted the members encrypt their directories."""

import argparse
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import LocalCluster, http_get  # noqa: E402

KEYS = 300
CORRUPT = 2

# So that the log has segments of 1 MiB, and four of them hold the keys. What no other member has given for an
# election timeout is cut off where the state holds it: a busy machine must not take so long.
SHORT_LOG = ["--log-bytes-kept", str(8 << 20), "--election-timeout", "3000"]
VALUE_BYTES = 12_000
LOG_IS_DAMAGED = "the log is damaged"


def key(number):
    return b"key/%d" % number


def metric(node, name):
    text = http_get(f"{node.client}/metrics", 10).decode()
    return float(re.search(rf"^{re.escape(name)} (\S+)$", text, re.M)[1])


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


def follower(cluster):
    leader = processes.wait_until("a leader", lambda: etcd.leader_of(cluster.nodes, 1), 30)
    return next(node for node in cluster.nodes if node is not leader)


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


def check_lost_row(checks, cluster):
    victim = follower(cluster)
    leader = etcd.leader_of(cluster.nodes)
    away = next(node for node in cluster.nodes if node not in (victim, leader))
    cluster.stop([victim])
    lose_row(victim, key(7))
    cluster.stop([away])
    cluster.start([victim])
    with checks.check("two members that differ are not read, and nobody writes, without a third"):
        for node in (victim, leader):
            def is_refused():
                code, text = refusal(node, "get", key(7), serializable=1) or (None, "")
                return code == grpc.StatusCode.UNAVAILABLE and "damaged, or differs" in text
            processes.wait_until("a refused read", is_refused, 20)
            assert refusal(node, "put", b"k", b"v"), "a write was taken"
        processes.wait_until("the alarms", lambda: len(alarms(leader)) == 2, 20)
        assert {kind for _, kind in alarms(leader)} == {CORRUPT}, alarms(leader)
    cluster.start([away])
    with checks.check("with the third the one that lost a row is rebuilt, and the alarms end"):
        processes.wait_until("a rebuild", lambda: metric(victim, "spine_state_rebuilds_total") == 1, 20)
        processes.wait_until("no alarms", lambda: not alarms(leader), 20)
        assert metric(leader, "spine_state_rebuilds_total") == 0
        check_equal(cluster)


def check_tables(checks, cluster):
    victim = follower(cluster)
    cluster.stop([victim])
    tables = sorted((victim.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
    # Among the records of clients: what a start reads stands at both ends.
    flip(tables[-1], lambda size: [size // 2])
    cluster.start([victim])
    with checks.check("a member whose tables rot says so and ends"):
        processes.wait_until("the end", lambda: not victim.running(), 20)
        assert "The next start takes the state from the other members" in victim.log_tail(), \
            victim.log_tail()
    cluster.start([victim])
    with checks.check("its next start takes the state from the others"):
        check_equal(cluster)
        processes.wait_until("the damaged state's removal",
                             lambda: not (victim.data / "state.damaged").exists(), 20)
        assert not (victim.data / "rebuild").exists()


def check_manifest(checks, cluster):
    victim = follower(cluster)
    cluster.stop([victim])
    manifest = next((victim.data / "state").glob("MANIFEST-*"))
    # An encrypted file's header is mostly unused.
    start = 4096 if manifest.read_bytes().startswith(b"SPINEENC") else 0
    flip(manifest, lambda size: [(start + size) // 2])
    cluster.start([victim])
    with checks.check("a member whose MANIFEST rots takes the state from the others at once"):
        check_equal(cluster)
        assert "it is set aside" in (victim.folder / "log").read_text()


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


def segments(node):
    return sorted((node.data / "log").glob("segment-*.log"))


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


def check_log(checks, folder, program, flags):
    cluster = LocalCluster(folder, program, flags=SHORT_LOG + flags)
    cluster.start()
    cluster.wait_serving()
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
    with checks.check("a member whose log rots is repaired from the others"):
        cluster.wait_serving([victim])
        processes.wait_until("the lost entries", lambda: damaged_entries(victim) == 0, 20)
        assert LOG_IS_DAMAGED in (victim.folder / "log").read_text()
        assert segments(victim)[0] == before[0], "the log was cut off instead"
    cluster.stop([third])
    with checks.check("with only one other its log makes a majority, and nothing is lost"):
        cluster.wait_serving([victim, other])
        write(victim, range(KEYS, KEYS + 5))
        check_values([victim, other], KEYS + 5)

    write(victim, range(KEYS + 5, KEYS + 25))
    # What they have written since they started they have in memory, and would not read.
    cluster.stop([victim, other])
    cluster.start([victim, other])
    cluster.wait_serving([victim, other])
    leader = processes.wait_until("a leader", lambda: etcd.leader_of([victim, other], 1), 30)
    # One of the entries that the third member lacks.
    segment, place = [(path, place) for path in segments(leader) for place in long_entries(path)][-5]
    flip(segment, lambda size: [place])
    cluster.start([third])
    with checks.check("a leader that meets rot as it reads for a member that is behind is repaired, too"):
        cluster.wait_serving()
        check_values(cluster.nodes, KEYS + 25)
        assert metric(leader, "spine_damage_found_total") > 0, "it met none"
        assert damaged_entries(leader) == 0
        assert (victim.folder / "log").read_text().count(LOG_IS_DAMAGED) == 1, "its next start found more"
    cluster.stop()


def check_log_alone(checks, folder, program, flags):
    cluster = LocalCluster(folder, program, nodes=1, flags=SHORT_LOG + flags)
    node = cluster.nodes[0]
    cluster.start()
    cluster.wait_serving()
    write(node, range(9))
    cluster.stop()
    segment = segments(node)[0]
    sound = node.folder / "sound"
    shutil.copy(segment, sound)
    flip_values(segment)
    cluster.start()
    with checks.check("a cluster's only member refuses a log that rots, and changes nothing"):
        processes.wait_until("the end", lambda: not node.running(), 20)
        for words in ("must neither vote nor serve", "restore the newest recovery point"):
            assert words in node.log_tail(), node.log_tail()
        sound.rename(segment)
        cluster.start()
        cluster.wait_serving()
        check_values([node], 9)
    cluster.stop()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--encrypted", action="store_true")
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("integrity, encrypted" if options.encrypted else "integrity")
    with processes.scratch() as folder:
        flags = []
        if options.encrypted:
            (Path(folder) / "key").write_bytes(os.urandom(32))
            flags = ["--encryption-key-file", Path(folder) / "key"]
        cluster = LocalCluster(Path(folder) / "integrity", options.bin / "spined",
                               flags=["--corrupt-check-time", "1s", *flags])
        cluster.start()
        cluster.wait_serving()
        client = etcd.Client(cluster.nodes[0].endpoint)
        for number in range(KEYS):
            client.put(key(number), os.urandom(500))
        client.close()
        # ldb, which removes the row, cannot open an encrypted state.
        if not options.encrypted:
            if shutil.which("ldb"):
                check_lost_row(checks, cluster)
            else:
                checks.skip("rows lost in silence", "rocksdb-tools is not installed", 2)
        check_tables(checks, cluster)
        check_manifest(checks, cluster)
        cluster.stop()
        check_log(checks, Path(folder) / "log", options.bin / "spined", flags)
        check_log_alone(checks, Path(folder) / "alone", options.bin / "spined", flags)
    checks.finish()


if __name__ == "__main__":
    main()
