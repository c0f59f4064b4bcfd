"""etcd's way out: `etcdctl snapshot save` from `spined`, restored into stock etcds that must equal it.

The same content is asked of both: every key at every revision above the compaction floor, every event,
every lease. Then the restored servers are written to, and compacted, which rebuilds the file's trees.
"""

import base64
import http.client
import json
import os
import queue
import random
import subprocess
import time

import grpc
import pytest
from Clients.support import needs, new_etcd, resident_bytes
from Differential import references
from Differential.divergences import OLD
from Harness.checks import check, is_full, sized, skip_check
from lib.cluster import HOST
from lib.etcd import Client, prefix_end

pytestmark = pytest.mark.online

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
    # The random changes may have detached every key from the leases.
    client.put(SMALL + b"leased", b"value", lease=leases[0])
    return floor


def restore(clusters, server, snapshot):
    """An etcd that begins with the snapshot."""
    cluster = new_etcd(clusters, server, nodes=1)
    node = cluster.nodes[0]
    node.folder.mkdir(parents=True)
    etcdctl("snapshot", "restore", snapshot, "--data-dir", node.data, "--name", node.name,
            "--initial-cluster", f"{node.name}={node.peer}", "--initial-cluster-token",
            cluster.token, "--initial-advertise-peer-urls", node.peer)
    return cluster.serve()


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


def compare(name, ours, theirs, floor):
    last = ours.get(b"-")["header"]["revision"]
    with check(f"{name}: the revision is the same, and what is below the floor is refused"):
        same(last, theirs.get(b"-")["header"]["revision"], "revision")
        for client in (ours, theirs):
            try:
                client.get(b"-", revision=floor - 1)
            except Exception as error:
                assert "has been compacted" in str(error), error
            else:
                raise AssertionError("a read below the floor was answered")
    with check(f"{name}: every key at each of {last - floor + 1} revisions"):
        for revision in range(floor, last + 1):
            same(*(c.get(**everything(SMALL), revision=revision)["kvs"] for c in (ours, theirs)),
                 f"revision {revision}")
        for revision in (floor, (floor + last) // 2, last):
            same(*(list(c.all(revision=revision)) for c in (ours, theirs)), f"all at {revision}")
    with check(f"{name}: every event, with what was there before"):
        same(*(events(c, floor + 1, last) for c in (ours, theirs)), "events")
    with check(f"{name}: leases, their time and their keys"):
        found = leases(ours)
        assert len(found) >= 3 and any(keys for _, keys in found.values()), found
        same(found, leases(theirs), "leases")


def live_on(ours, restored, folder):
    """What comes after: bbolt ends a process that changes a tree which is not as it should be."""
    with check("versions and revisions count on alike"):
        for number in range(40):
            answers = []
            for client in (ours, *(client for _, _, client in restored)):
                client.put(SMALL + str(number).encode(), b"after")
                answers.append(client.get(SMALL + str(number).encode())["kvs"])
            for answer in answers[1:]:
                same(answers[0], answer, "a put after the restore")
    for name, cluster, client in restored:
        with check(f"{name}: its file stands deletions, compactions and large values"):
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


def check_gateway(cluster, saved):
    with check("/v3/maintenance/snapshot gives the same bytes"):
        connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=30)
        connection.request("POST", "/v3/maintenance/snapshot", "{}")
        lines = [json.loads(line)["result"] for line in connection.getresponse()]
        connection.close()
        assert b"".join(base64.b64decode(line["blob"]) for line in lines) == saved.read_bytes()


def check_unread(cluster, client, saved):
    """A client that asks for a snapshot and does not read it."""
    with check("a snapshot that nobody reads takes bounded memory"):
        for number in range(40):
            client.put(b"large/%d" % number, bytes([number]) * (1 << 20), timeout=20)
        # A restart flushes the puts, so that no flush allocates memory during the measurement.
        cluster.stop()
        cluster.start()
        cluster.wait_serving()
        grpc.channel_ready_future(client.channel).result(timeout=60)
        # What reading the keyspace costs by itself: caches.
        etcdctl("--endpoints", cluster.nodes[0].endpoint, "snapshot", "save", saved)
        before = highest = resident_bytes(cluster.nodes[0]) / (1 << 20)
        call = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=60)
        next(iter(call))
        for _ in range(20):
            highest = max(highest, resident_bytes(cluster.nodes[0]) / (1 << 20))
            time.sleep(0.1)
        call.cancel()
        assert highest < before + 20, f"{before:.0f} MiB before, {highest:.0f} MiB at most"


def check_after_revision_jump(folder, clusters, source, servers):
    jumped = clusters.serving(nodes=1)
    endpoint = jumped.nodes[0].endpoint
    for verb, cluster in (("create", source), ("restore", jumped)):
        cluster.ok("backup", verb, folder / "point")
    ours = Client(endpoint)
    etcdctl("--endpoints", endpoint, "snapshot", "save", folder / "jumped.db")
    for version, server in servers.items():
        with check(f"etcd {version} keeps the revision jump of a restored keyspace"):
            cluster = restore(clusters, server, folder / "jumped.db")
            theirs = Client(cluster.nodes[0].endpoint)
            wanted, found = (c.call("Range", everything(SMALL)) for c in (ours, theirs))
            same(wanted["kvs"], found["kvs"], "records")
            same(wanted["header"]["revision"], found["header"]["revision"], "revision")
            theirs.close()
            cluster.stop()
    ours.close()
    jumped.stop()


@pytest.fixture
def source(clusters):
    needs("etcdctl")
    return clusters.serving(nodes=1)


def save(source, path):
    """Returns the snapshot's status."""
    etcdctl("--endpoints", source.nodes[0].endpoint, "snapshot", "save", path)
    return json.loads(etcdctl("snapshot", "status", path, "-w", "json"))


def test_empty_keyspace_is_saved(source, folder):
    """An empty keyspace is saved and is a database."""
    status = save(source, folder / "saved.db")
    assert status["totalKey"] == 0, status


def test_etcd_restores_the_snapshot(source, clusters, folder, seed):
    # The short form downloads no etcd.
    servers, missing = references.find(only=sized(OLD, ""))
    for version, why in missing.items():
        skip_check(f"etcd {version}", why)
    ours, saved = source.connect(), folder / "saved.db"
    floor = fill(ours, random.Random(seed))
    with check("etcdctl saves a snapshot, and finds it whole"):
        status = save(source, saved)
        same(ours.get(b"-")["header"]["revision"], status["revision"], "revision")
        same(saved.stat().st_size, status["totalSize"] + 32, "size")
    check_gateway(source, saved)
    restored = []
    for version, server in servers.items():
        name = f"etcd {version}"
        with check(f"{name} begins with it"):
            cluster = restore(clusters, server, saved)
            restored.append((name, cluster, cluster.connect()))
    for name, _, client in restored:
        compare(name, ours, client, floor)
    live_on(ours, restored, folder)
    if is_full():
        check_unread(source, ours, saved)
        check_after_revision_jump(folder, clusters, source, servers)
