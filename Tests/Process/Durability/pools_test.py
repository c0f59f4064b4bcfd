"""Thread pools: their sizes, overlapping reads from a slow disk, and groups that are applied in parallel."""

import random
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from Harness.calls import eventually
from Harness.cluster import log
from lib.cluster import http_get
from suites.slow_disk import SlowDisk

SECONDS = 120


def metric(node, name):
    """By the labels' values, joined with slashes."""
    text = http_get(f"{node.client}/metrics", SECONDS).decode()
    return {"/".join(re.findall(r'"(.*?)"', labels)): float(value)
            for labels, value in re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.MULTILINE)}


def put(key, value):
    return {"request_put": {"key": key, "value": value, "prev_kv": 1}}


def test_sizes_follow_the_cores_the_memory_and_the_flags(clusters):
    node = clusters.serving(nodes=1, flags=["--cores", 8, "--memory-bytes", 1 << 30, "--fhir-loops", 3]).nodes[0]
    assert metric(node, "spine_pool_threads_max") == {
        "read": 32, "scan": 2, "feed": 2, "apply": 4, "prefetch": 16, "compaction": 2, "grpc": 4, "fhir": 3, "peer": 2}
    assert metric(node, "spine_cache_limit_bytes") == {"": 256 << 20}
    threads = {f"{pool}/{n}" for pool, size in {"apply": 4, "grpc": 4, "fhir": 3, "peer": 2}.items() for n in range(size)}
    eventually("every thread's load", lambda: set(metric(node, "spine_thread_busy_seconds_total")) == threads)
    assert "thread pools" in log(node)
    assert "--cache-bytes exceeds" not in log(node)


def test_a_cache_larger_than_the_memory_gets_a_warning(clusters):
    node = clusters.serving(nodes=1, flags=["--memory-bytes", 1 << 30, "--cache-bytes", 2 << 30]).nodes[0]
    assert "--cache-bytes exceeds this member's memory" in log(node)


@pytest.mark.parametrize(("before", "after", "message"), [
    ([], ["--apply-threads", "0"], "--apply-threads: 0 must be from 1 to 256"),
    ([], ["--cores", "0"], "--cores: 0 must be from 1"),
    (["prlimit", "--nofile=256"], ["--fhir-loops", "64", "--grpc-loops", "64"], "event loops do not fit the limit of 256 open files"),
    (["env", "SPINED_MEMORY_BYTES=8Gi"], [], 'SPINED_MEMORY_BYTES: "8Gi" must be a whole number')])
def test_a_bad_size_is_refused(clusters, before, after, message):
    cluster = clusters.new(nodes=1, flags=after)
    result = subprocess.run([*before, *cluster.command(cluster.nodes[0])], capture_output=True, text=True, timeout=SECONDS,
                            check=False)
    assert result.returncode != 0
    assert message in result.stderr


def test_waits_for_a_slow_disk_overlap(clusters, tmp_path):
    disk = SlowDisk(tmp_path, seconds=0)
    cluster = clusters.serving(nodes=1, wrap=disk.wrap, flags=[
        "--scrub-bytes-per-second", 0, "--read-threads", 16, "--scan-threads", 2, "--election-timeout", 5000])
    node, chance = cluster.nodes[0], random.Random(1)
    # Each value has a block to itself.
    values = {b"%03d" % n: chance.randbytes(20_000) for n in range(200)}
    keys = list(values)
    for first in range(0, len(keys), 50):
        cluster.client().txn(success=[put(key, values[key]) for key in keys[first:first + 50]], timeout=SECONDS)
    cluster.restart(node)
    client = cluster.connect()
    disk.delay(0.1)
    for key in keys[:5]:
        client.get(key, SECONDS)

    disk.take_peak()
    calls = {key: client.begin("Range", {"key": key}, SECONDS) for key in keys[5:100]}
    assert all(call.result()["kvs"][0]["value"] == values[key] for key, call in calls.items())
    assert disk.take_peak() >= 8
    assert metric(node, "spine_pool_saturated_seconds_total")["read"] > 0

    written = client.txn(success=[put(key, b"new") for key in keys[100:]], timeout=SECONDS)
    assert [r["response_put"]["prev_kv"]["value"] for r in written["responses"]] == [values[key] for key in keys[100:]]
    assert disk.take_peak() >= 8
    disk.delay(0)
    assert not cluster.stop()


@pytest.mark.full
def test_parallel_groups_keep_every_write_in_order_through_crashes(clusters, seed):
    """Each writer appends to a chain in its keyspace by compare-and-swap, so a lost, repeated or reordered write breaks it."""
    chance = random.Random(seed)
    cluster = clusters.serving(flags=["--cores", 32, "--apply-threads", 5, "--memtable-bytes", 1 << 20,
                                      "--log-bytes-kept", 8 << 20])
    names = [f"chain{n}" for n in range(8)]
    for name in names:
        cluster.ok("keyspace", "create", name)
    acknowledged, is_over = {(name, node.name): [] for name in names for node in cluster.nodes}, threading.Event()
    last_errors = {}

    def write(name, node):
        client, head = cluster.connect(node, name), node.name.encode()
        while not is_over.is_set():
            try:
                version = sum(kv["version"] for kv in client.get(head)["kvs"])
                result = client.txn([{"key": head, "version": version}],
                                    [put(head, b""), put(b"%s/%06d" % (head, version), bytes(8000))])
                if result["succeeded"]:
                    acknowledged[name, node.name].append((version, result["header"]["revision"]))
            except grpc.RpcError as error:
                last_errors[name, node.name] = error.details()
                is_over.wait(0.2)

    def progress():
        running = [node.name for node in cluster.nodes if node.running()]
        wanted = {writer: len(done) + 15 for writer, done in acknowledged.items() if writer[1] in running}
        try:
            eventually("more writes", lambda: all(len(acknowledged[writer]) >= count for writer, count in wanted.items()))
        finally:
            for writer, count in wanted.items():
                if (missing := count - len(acknowledged[writer])) > 0:
                    print(f"{writer} lacks {missing} writes; its last error: {last_errors.get(writer)}")

    with ThreadPoolExecutor(len(acknowledged)) as pool:
        writers = [pool.submit(write, name, node) for name in names for node in cluster.nodes]
        try:
            for end, count in [(cluster.kill, 1), (cluster.stop, 1), (cluster.kill, 3)]:
                progress()
                assert not end(chance.sample(cluster.nodes, count))
                progress()
                cluster.serve()
            progress()
        finally:
            is_over.set()
    for writer in writers:
        writer.result()

    for node in cluster.nodes:
        for (name, head), done in acknowledged.items():
            first, *chain = cluster.client(node, name).all(head.encode(), head.encode() + b"0")
            revisions = [kv["mod_revision"] for kv in chain]
            assert [kv["version"] for kv in chain] == [1] * first["version"]
            assert revisions == sorted(revisions)
            assert set(done) <= set(enumerate(revisions))
        busy = metric(node, "spine_thread_busy_seconds_total")
        assert all(busy[f"apply/{n}"] > 0 for n in range(5))
    assert cluster.etcdctl("alarm", "list") == ""
