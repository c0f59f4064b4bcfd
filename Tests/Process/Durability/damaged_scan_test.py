"""One flipped bit within a table, or at the start of one in the last level: every scan is complete or fails, and the
node reports the damage (docs/formats/storage-engine.md, "Scans over damaged tables")."""

import os
import random
import re
import shutil
import subprocess
import urllib.error

import grpc
import pytest
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, fhir, processes, reindexing
from lib.cluster import http_get

# Enough for two tables of up to 64 MiB in the last level.
KEYS = 1200
KEYS_OF_ONE_TABLE = 100
VALUE_BYTES = 100_000
SECONDS = 120
LAST_LEVEL = 6
COMPACTION_TRIGGER = 4
# The scrubber is off: the scans themselves must find the damage.
FLAGS = ["--cache-bytes", str(64 << 20), "--scrub-bytes-per-second", "0"]


def key(number):
    return b"key/%05d" % number


def load(node, keys):
    client = etcd.Client(node.endpoint)
    for number in random.Random(1).sample(range(keys), keys):
        client.put(key(number), os.urandom(VALUE_BYTES), timeout=SECONDS)
    client.close()


def tables(node, level):
    """The tables of a level in key order, read from the MANIFEST."""
    state = node.data / "state"
    manifest = state / (state / "CURRENT").read_text().strip()
    dump = subprocess.run(["ldb", "manifest_dump", "--hex", f"--path={manifest}"], check=False, capture_output=True,
                          text=True, timeout=SECONDS).stdout
    listing = dump.partition(f"--- level {level} ")[2].partition("--- level ")[0]
    return [state / f"{int(number):06}.sst" for number in re.findall(r"^ (\d+):\d+", listing, re.MULTILINE)]


def stop_without_pending_compaction(cluster, node):
    """A compaction at the next start would find the damage before any scan does."""
    def is_settled():
        return len(tables(node, 0)) < COMPACTION_TRIGGER and len(tables(node, LAST_LEVEL)) >= 2

    for _ in range(3):
        cluster.serve()
        processes.wait_until("the end of compaction", is_settled, SECONDS)
        cluster.stop()
        if is_settled():
            return
    raise AssertionError("level 0 is full after every stop")


def flip_bit(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 1]))


def is_refused(call):
    try:
        call()
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE and "damaged" in error.details(), error
        return True
    return False


def reports_corruption(node):
    try:
        http_get(f"{node.client}/health", SECONDS)
    except urllib.error.HTTPError as error:
        return error.code == 503 and b"CORRUPT" in error.read()
    return False


def check_reads(node, client, keys):
    everything = {"range_end": b"key0", "timeout": SECONDS}
    with check("a range over the damage fails"):
        assert is_refused(lambda: client.get(b"key/", keys_only=1, **everything))
    with check("/health reports it, and the log names the table"):
        processes.wait_until("an unhealthy node", lambda: reports_corruption(node), 30)
        assert re.search(r"critical.*\d+\.sst", log(node))
    with check("a count and a hash fail"):
        assert is_refused(lambda: client.get(b"key/", count_only=1, **everything))
        assert is_refused(lambda: client.call("HashKV", {}, timeout=SECONDS))
    with check("keys on both sides of the damage are served"):
        for number in (0, keys - 1):
            assert len(client.get(key(number), timeout=SECONDS)["kvs"][0]["value"]) == VALUE_BYTES


def check_backups(spinectl, node, client):
    with check("backup create fails and leaves nothing that verifies"):
        point = node.folder / "point"
        created = spinectl.run("backup", "create", point, "--endpoints", node.endpoint)
        assert created.returncode != 0 and "damaged" in created.stderr, created
        assert spinectl.run("backup", "verify", point).returncode != 0
    with check("an etcd snapshot fails"):
        save = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")
        assert is_refused(lambda: sum(1 for _ in save(b"", timeout=300)))


def check_deletes(client, keys):
    def is_intact(first):
        try:
            return client.get(key(first), range_end=key(first + 20), count_only=1, timeout=SECONDS)["count"] == 20
        except grpc.RpcError:
            return False

    with check("a delete of 20 keys across the damage fails and deletes nothing"):
        first = next(first for first in range(0, keys, 20) if not is_intact(first))
        revision = client.get(key(0), serializable=1, timeout=SECONDS)["header"]["revision"]
        try:
            deleted = client.delete(key(first), range_end=key(first + 20), timeout=SECONDS)["deleted"]
        except grpc.RpcError as error:
            # The entry cannot be applied, and waits for a state from another member.
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error
        else:
            raise AssertionError(f"{deleted} keys were deleted")
        assert client.get(key(0), serializable=1, timeout=SECONDS)["header"]["revision"] == revision


def stop_with_settled_tables(cluster, node):
    """RocksDB compacts tables with deletions when it starts, and would find the damage before any scan does. An orderly
    stop writes such a table, so the node is killed until a start has nothing to compact."""
    events = node.data / "state" / "LOG"

    def compactions(event):
        return events.read_text().count(f'"compaction_{event}"')

    cluster.stop()
    for _ in range(5):
        events.unlink()
        cluster.serve()
        processes.wait_until("the end of compaction", lambda: compactions("started") == compactions("finished"), SECONDS)
        cluster.kill()
        if not compactions("started"):
            return
    raise AssertionError("every start compacts a table")


def damage_the_only_table(cluster, node):
    stop_with_settled_tables(cluster, node)
    table = max((node.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
    flip_bit(table, table.stat().st_size // 2)


def damage_the_last_level(cluster, node):
    if not shutil.which("ldb"):
        pytest.skip("scans over a damaged table: install rocksdb-tools")
    stop_without_pending_compaction(cluster, node)
    flip_bit(tables(node, LAST_LEVEL)[1], 500)


@pytest.mark.parametrize("keys, damage", [
    pytest.param(KEYS_OF_ONE_TABLE, damage_the_only_table, id="within-a-table"),
    pytest.param(KEYS, damage_the_last_level, id="between-tables", marks=pytest.mark.full)])
def test_a_scan_over_damage_fails(clusters, spinectl, keys, damage):
    cluster = clusters.serving(nodes=1, flags=FLAGS)
    node = cluster.nodes[0]
    load(node, keys)
    # An unfinished index pass would resume at the restart, and meet the damage before any scan does.
    reindexing.wait_complete(fhir.Server(node.fhir), SECONDS)
    damage(cluster, node)
    client = cluster.serve().client()
    check_reads(node, client, keys)
    check_backups(spinectl, node, client)
    check_deletes(client, keys)
