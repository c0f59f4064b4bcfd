"""One flipped bit at the start of a table in the last level: every scan is complete or fails, and the node
reports the damage (docs/formats/storage-engine.md, "Scans over damaged tables")."""

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import urllib.error
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes
from lib.checks import Checks
from lib.cluster import LocalCluster, http_get

# Enough for two tables of up to 64 MiB in the last level.
KEYS = 1200
VALUE_BYTES = 100_000
SECONDS = 120
LAST_LEVEL = 6
COMPACTION_TRIGGER = 4
# The scrubber is off: the scans themselves must find the damage.
FLAGS = ["--cache-bytes", str(64 << 20), "--scrub-bytes-per-second", "0"]


def key(number):
    return b"key/%05d" % number


def load(node):
    client = etcd.Client(node.endpoint)
    for number in random.Random(1).sample(range(KEYS), KEYS):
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
        cluster.start()
        cluster.wait_serving()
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


def check_reads(checks, node, client):
    everything = {"range_end": b"key0", "timeout": SECONDS}
    with checks.check("a range over the damage fails"):
        assert is_refused(lambda: client.get(b"key/", keys_only=1, **everything))
    with checks.check("/health reports it, and the log names the table"):
        processes.wait_until("an unhealthy node", lambda: reports_corruption(node), 30)
        assert re.search(r"critical.*\d+\.sst", (node.folder / "log").read_text())
    with checks.check("a count and a hash fail"):
        assert is_refused(lambda: client.get(b"key/", count_only=1, **everything))
        assert is_refused(lambda: client.call("HashKV", {}, timeout=SECONDS))
    with checks.check("keys on both sides of the damage are served"):
        for number in (0, KEYS - 1):
            assert len(client.get(key(number), timeout=SECONDS)["kvs"][0]["value"]) == VALUE_BYTES


def check_backups(checks, node, client, spinectl):
    def snapshot(*words):
        return subprocess.run([spinectl, "snapshot", *words], check=False, capture_output=True, text=True, timeout=300)

    with checks.check("snapshot create fails and leaves nothing that verifies"):
        point = node.folder / "point"
        created = snapshot("create", point, "--endpoints", node.endpoint)
        assert created.returncode != 0 and "damaged" in created.stderr, created
        assert snapshot("verify", point).returncode != 0
    with checks.check("an etcd snapshot fails"):
        save = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")
        assert is_refused(lambda: sum(1 for _ in save(b"", timeout=300)))


def check_deletes(checks, client):
    def is_intact(first):
        try:
            return client.get(key(first), range_end=key(first + 20), count_only=1, timeout=SECONDS)["count"] == 20
        except grpc.RpcError:
            return False

    with checks.check("a delete of 20 keys across the damage fails and deletes nothing"):
        first = next(first for first in range(0, KEYS, 20) if not is_intact(first))
        revision = client.get(key(0), serializable=1, timeout=SECONDS)["header"]["revision"]
        try:
            deleted = client.delete(key(first), range_end=key(first + 20), timeout=SECONDS)["deleted"]
        except grpc.RpcError as error:
            # The entry cannot be applied, and waits for a state from another member.
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error
        else:
            raise AssertionError(f"{deleted} keys were deleted")
        assert client.get(key(0), serializable=1, timeout=SECONDS)["header"]["revision"] == revision


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("damaged scans")
    if not shutil.which("ldb"):
        checks.skip("scans over a damaged table", "rocksdb-tools is not installed", 7)
        checks.finish()
    with processes.scratch() as folder:
        cluster = LocalCluster(Path(folder) / "scans", options.bin / "spined", nodes=1, flags=FLAGS)
        node = cluster.nodes[0]
        cluster.start()
        cluster.wait_serving()
        load(node)
        stop_without_pending_compaction(cluster, node)
        flip_bit(tables(node, LAST_LEVEL)[1], 500)
        cluster.start()
        cluster.wait_serving()
        client = etcd.Client(node.endpoint)
        check_reads(checks, node, client)
        check_backups(checks, node, client, options.bin / "spinectl")
        check_deletes(checks, client)
        client.close()
        cluster.stop()
    checks.finish()


if __name__ == "__main__":
    main()
