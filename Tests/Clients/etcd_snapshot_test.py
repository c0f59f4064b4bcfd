#!/usr/bin/env python3
"""etcd's way out: `etcdctl snapshot save` from `spined`, restored into stock etcds that must equal it.

The same content is asked of both: every key at every revision above the compaction floor, every event,
every lease. Then the restored servers are written to, and compacted, which rebuilds the file's trees.
"""

import argparse
import base64
import http.client
import json
import os
import queue
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

import grpc

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path[:0] = [str(ROOT / "Cluster"), str(ROOT / "Tests" / "Differential")]
from Differential import references  # noqa: E402
from lib import processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import HOST, LocalCluster  # noqa: E402
from lib.etcd import Client, prefix_end  # noqa: E402

SMALL, BULK = b"k/", b"bulk/"
OPERATIONS = 300
BULK_KEYS = 3000  # rows of some 700 bytes: enough leaves for a tree of three levels


def everything(prefix):
    return {"key": prefix, "range_end": prefix_end(prefix)}


def etcdctl(*words):
    result = subprocess.run(
        ["etcdctl", *map(str, words)], capture_output=True, text=True, timeout=60,
        env={**os.environ, "ETCDCTL_API": "3"})
    assert result.returncode == 0, f"etcdctl {words[0]} {words[1]}: {result.stderr[-500:]}"
    return result.stdout


def value(chance):
    kind = chance.random()
    size = 0 if kind < 0.05 else chance.randrange(1, 120) if kind < 0.95 else chance.randrange(9000)
    return chance.randbytes(size)


def fill(client, chance):
    """Random changes; returns the floor of the last compaction."""
    def key():
        return SMALL + str(chance.randrange(40)).encode()

    leases = [client.call("LeaseGrant", {"TTL": chance.randrange(600, 9000), "ID": number})["ID"]
              for number in (7, 1 << 40, 0, 0, 0)]
    bulk = [BULK + b"%05d" % number for number in range(BULK_KEYS)]
    chance.shuffle(bulk)
    floor = 0
    for step in range(OPERATIONS):
        if step % 10 == 0:
            part = bulk[step * 10:step * 10 + 100]
            client.txn(success=[{"request_put": {"key": k, "value": chance.randbytes(600)}}
                                for k in part])
        kind = chance.random()
        if kind < 0.6:
            lease = chance.choice(leases) if chance.random() < 0.2 else 0
            client.put(key(), value(chance), lease=lease)
        elif kind < 0.75:
            client.delete(key())
        elif kind < 0.8:
            client.delete(SMALL + b"1", range_end=SMALL + b"13")
        elif kind < 0.95:
            keys = sorted({key() for _ in range(chance.randrange(1, 6))})
            client.txn(success=[
                {"request_put": {"key": k, "value": value(chance)}} if chance.random() < 0.6
                else {"request_delete_range": {"key": k}} for k in keys])
        elif len(leases) > 3:
            client.call("LeaseRevoke", {"ID": leases.pop()})
        if step in (OPERATIONS // 3, OPERATIONS // 2):
            now = client.get(b"-")["header"]["revision"]
            floor = chance.randrange(max(floor + 1, now - 60), now + 1)
            # Removal is done after the first, and perhaps under way after the second.
            client.call("Compact", {"revision": floor, "physical": step < OPERATIONS // 2},
                        timeout=30)
    return floor


def restore(folder, server, snapshot):
    """An etcd that begins with the snapshot."""
    cluster = LocalCluster(folder, server, nodes=1)
    node = cluster.nodes[0]
    node.folder.mkdir(parents=True)
    etcdctl("snapshot", "restore", snapshot, "--data-dir", node.data, "--name", node.name,
            "--initial-cluster", f"{node.name}={node.peer}", "--initial-cluster-token",
            cluster.token, "--initial-advertise-peer-urls", node.peer)
    cluster.start()
    cluster.wait_serving()
    return cluster


def events(client, first, last):
    """All changes of these revisions, whatever the pieces in which they come."""
    requests = queue.SimpleQueue()
    requests.put({"create_request": {"key": b"\0", "range_end": b"\0", "start_revision": first,
                                     "prev_kv": 1}})
    stream = client.stream("Watch", iter(requests.get, None))
    found = []
    for response in stream:
        assert not response["canceled"], response
        found += response["events"]
        if found and found[-1]["kv"]["mod_revision"] == last:
            break
    requests.put(None)
    stream.cancel()
    return found


def leases(client):
    found = {}
    for lease in client.call("LeaseLeases", {})["leases"]:
        told = client.call("LeaseTimeToLive", {"ID": lease["ID"], "keys": 1})
        # A new leader of etcd's adds an election timeout.
        assert 0 < told["TTL"] <= told["grantedTTL"] + 2, told
        found[lease["ID"]] = told["grantedTTL"], sorted(told["keys"])
    return found


def same(expected, found, what):
    assert expected == found, f"{what}\nspined: {str(expected)[:600]}\netcd:   {str(found)[:600]}"


def compare(checks, name, ours, theirs, floor):
    last = ours.get(b"-")["header"]["revision"]
    with checks.check(f"{name}: the revision is the same, and what is below the floor is refused"):
        same(last, theirs.get(b"-")["header"]["revision"], "revision")
        for client in (ours, theirs):
            try:
                client.get(b"-", revision=floor - 1)
            except Exception as error:
                assert "has been compacted" in str(error), error
            else:
                raise AssertionError("a read below the floor was answered")
    with checks.check(f"{name}: every key at each of {last - floor + 1} revisions"):
        for revision in range(floor, last + 1):
            same(*(c.get(**everything(SMALL), revision=revision)["kvs"] for c in (ours, theirs)),
                 f"revision {revision}")
        for revision in (floor, (floor + last) // 2, last):
            same(*(list(c.all(revision=revision)) for c in (ours, theirs)), f"all at {revision}")
    with checks.check(f"{name}: every event, with what was there before"):
        same(*(events(c, floor + 1, last) for c in (ours, theirs)), "events")
    with checks.check(f"{name}: leases, their time and their keys"):
        found = leases(ours)
        assert len(found) >= 3 and any(keys for _, keys in found.values()), found
        same(found, leases(theirs), "leases")


def live_on(checks, ours, restored, folder):
    """What comes after: bbolt ends a process that changes a tree which is not as it should be."""
    with checks.check("versions and revisions count on alike"):
        for number in range(40):
            answers = []
            for client in (ours, *(client for _, _, client in restored)):
                client.put(SMALL + str(number).encode(), b"after")
                answers.append(client.get(SMALL + str(number).encode())["kvs"])
            for answer in answers[1:]:
                same(answers[0], answer, "a put after the restore")
    for name, cluster, client in restored:
        with checks.check(f"{name}: its file stands deletions, compactions and large values"):
            for part in (1, 3, 5, 6, 7, 0, 2, 4, 8, 9):
                key = BULK + b"0%d" % (part // 5) + b"%d" % (part % 5)
                revision = client.delete(key, range_end=prefix_end(key))["header"]["revision"]
                client.call("Compact", {"revision": revision, "physical": 1}, timeout=30)
            client.put(b"large", bytes(100_000))
            revision = client.delete(**everything(BULK))["header"]["revision"]
            client.call("Compact", {"revision": revision, "physical": 1}, timeout=30)
            saved = folder / f"{name}.db"
            etcdctl("--endpoints", cluster.nodes[0].endpoint, "snapshot", "save", saved)
            etcdctl("snapshot", "status", saved)


def check_gateway(checks, cluster, saved):
    with checks.check("/v3/maintenance/snapshot gives the same bytes"):
        connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=30)
        connection.request("POST", "/v3/maintenance/snapshot", "{}")
        lines = [json.loads(line)["result"] for line in connection.getresponse()]
        connection.close()
        assert b"".join(base64.b64decode(line["blob"]) for line in lines) == saved.read_bytes()


def check_unread(checks, cluster, client, saved):
    """A client that asks for a snapshot and does not read it."""
    def resident():
        status = Path(f"/proc/{cluster.nodes[0].pid}/status").read_text()
        return int(status.split("VmRSS:")[1].split()[0]) / 1024

    with checks.check("a snapshot that nobody reads takes bounded memory"):
        for number in range(40):
            client.put(b"large/%d" % number, bytes([number]) * (1 << 20), timeout=20)
        # A restart flushes the puts, so that no flush allocates memory during the measurement.
        cluster.stop()
        cluster.start()
        cluster.wait_serving()
        grpc.channel_ready_future(client.channel).result(timeout=60)
        # What reading the keyspace costs by itself: caches.
        etcdctl("--endpoints", cluster.nodes[0].endpoint, "snapshot", "save", saved)
        before = highest = resident()
        call = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=60)
        next(iter(call))
        for _ in range(20):
            highest = max(highest, resident())
            time.sleep(0.1)
        call.cancel()
        assert highest < before + 20, f"{before:.0f} MiB before, {highest:.0f} MiB at most"


def check_after_revision_jump(checks, folder, binaries, source, servers):
    jumped = LocalCluster(folder / "jumped", binaries / "spined", nodes=1)
    jumped.start()
    jumped.wait_serving()
    endpoint = jumped.nodes[0].endpoint
    for verb, at in (("create", source.nodes[0].endpoint), ("restore", endpoint)):
        subprocess.run([binaries / "spinectl", "snapshot", verb, folder / "point", "--endpoints", at,
                        "--timeout", "60"], check=True, capture_output=True, timeout=300)
    ours = Client(endpoint)
    etcdctl("--endpoints", endpoint, "snapshot", "save", folder / "jumped.db")
    for version, server in servers.items():
        with checks.check(f"etcd {version} keeps the revision jump of a restored keyspace"):
            cluster = restore(folder / f"jumped-{version}", server, folder / "jumped.db")
            theirs = Client(cluster.nodes[0].endpoint)
            wanted, found = (c.call("Range", everything(SMALL)) for c in (ours, theirs))
            same(wanted["kvs"], found["kvs"], "records")
            same(wanted["header"]["revision"], found["header"]["revision"], "revision")
            theirs.close()
            cluster.stop()
    ours.close()
    jumped.stop()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("snapshots for etcd")
    if not shutil.which("etcdctl"):
        checks.skip("snapshots for etcd", "etcdctl is not installed (package etcd-client)", 17)
        checks.finish()
    print(f"seed {options.seed}: repeat with --seed {options.seed}", flush=True)
    servers, missing = references.find()
    with processes.scratch() as path:
        folder = Path(path)
        source = LocalCluster(folder / "ours", options.bin / "spined", nodes=1)
        source.start()
        source.wait_serving()
        ours = Client(source.nodes[0].endpoint)
        saved = folder / "saved.db"
        with checks.check("an empty keyspace is saved and is a database"):
            etcdctl("--endpoints", source.nodes[0].endpoint, "snapshot", "save", saved)
            status = json.loads(etcdctl("snapshot", "status", saved, "-w", "json"))
            assert status["totalKey"] == 0, status
        floor = fill(ours, random.Random(options.seed))
        with checks.check("etcdctl saves a snapshot, and finds it whole"):
            etcdctl("--endpoints", source.nodes[0].endpoint, "snapshot", "save", saved)
            status = json.loads(etcdctl("snapshot", "status", saved, "-w", "json"))
            same(ours.get(b"-")["header"]["revision"], status["revision"], "revision")
            same(saved.stat().st_size, status["totalSize"] + 32, "size")
        check_gateway(checks, source, saved)
        restored = []
        for version, server in servers.items():
            name = f"etcd {version}"
            with checks.check(f"{name} begins with it"):
                cluster = restore(folder / version, server, saved)
                restored.append((name, cluster, Client(cluster.nodes[0].endpoint)))
        for name, _, client in restored:
            compare(checks, name, ours, client, floor)
        live_on(checks, ours, restored, folder)
        for version, why in missing.items():
            checks.skip(f"etcd {version}", why, 6)
        check_unread(checks, source, ours, saved)
        check_after_revision_jump(checks, folder, options.bin, source, servers)
        for cluster in [source, *(cluster for _, cluster, _ in restored)]:
            cluster.stop()
    checks.finish()


if __name__ == "__main__":
    main()
