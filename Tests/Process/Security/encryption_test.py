"""Encryption at rest on real processes: keys and their sources, refusals, conversion, rotation, and the offline tools
(docs/operations/encryption.md).

With --released DIR, the first release must refuse an encrypted directory.
"""

import base64
import contextlib
import hashlib
import os
import re
import signal
import subprocess
import threading
from pathlib import Path

import grpc
import pytest
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, processes
from lib.cluster import LocalCluster, http_get

SECONDS = 120
FLAGS = ["--log-bytes-kept", str(8 << 20), "--disk-reserve-bytes", str(1 << 20), "--election-timeout", "3000"]
KEY_MARK, VALUE_MARK = b"nhs-number", b"diagnosis"
# RocksDB's LOG quotes keys in hexadecimal.
MARKS = [KEY_MARK, VALUE_MARK, KEY_MARK.hex().encode(), KEY_MARK.hex().upper().encode()]
BOUND = f"{KEY_MARK.decode()}/5"  # of a shard
SNAPSHOTS = "etcd_network_snapshot_receive_total_duration_seconds_count"
# Every key that a test has made.
secrets = []


def new_key(cluster, name):
    secrets.append(os.urandom(32))
    path = cluster.folder / name
    path.write_text(secrets[-1].hex() + "\n")
    return path


def restart_with(cluster, node, *flags):
    cluster.extra[node.name] = flags
    cluster.restart(node)


def refusal(cluster, *flags, server=None, environment=None):
    """The message of a start that must fail and change nothing."""
    node = cluster.nodes[0]
    before = digests(node.data)
    words = [server or cluster.server, *LocalCluster.command(cluster, node)[1:-len(FLAGS)], *flags]
    run = subprocess.run(words, capture_output=True, text=True, timeout=SECONDS, check=False,
                         env=os.environ | (environment or {}))
    assert run.returncode == 1, run
    assert digests(node.data) == before, "the directory was changed"
    check_secrets(run.stdout + run.stderr)
    return run.stderr


def check_secrets(text):
    for secret in secrets:
        assert secret.hex()[:32] not in text and base64.b64encode(secret).decode() not in text, text


def contents(folder):
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            yield path, path.read_bytes()


def digests(folder):
    return {path: (hashlib.sha256(data).digest(), path.stat().st_mtime_ns) for path, data in contents(folder)}


def readable(folder):
    return [path.name for path, data in contents(folder) if any(mark in data for mark in MARKS)]


def key_ids(folder):
    """The data keys that RocksDB's files name (docs/formats/encryption.md)."""
    return {int.from_bytes(data[9:13], "little") for _, data in contents(folder) if data.startswith(b"SPINEENC")}


def metrics(node):
    return http_get(f"{node.client}/metrics", 30).decode()


def metric(node, name):
    return float(re.search(rf"^{name} (\S+)$", metrics(node), re.MULTILINE)[1])


def fingerprint(node):
    return re.search(r'spine_encryption_key_info\{fingerprint="(\w+)"', metrics(node))[1]


def wait_rewritten(node):
    processes.wait_until("re-encryption", lambda: metric(node, "spine_encryption_rewriting") == 0, SECONDS, 0.3)


def record(number, size=200):
    return b"%s/%06d" % (KEY_MARK, number), VALUE_MARK + hashlib.shake_128(b"%d" % number).digest(size)


def write(node, numbers, size=200):
    records = dict(record(number, size) for number in numbers)
    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        for key, value in records.items():
            client.put(key, value, timeout=30)
    return records


def check_records(node, expected):
    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        found = {kv["key"]: kv["value"] for kv in client.all(page=20)}
    wrong = [key for key, value in expected.items() if found.get(key) != value]
    assert not wrong, f"{node.name}: {len(wrong)} records differ, such as {wrong[0]}"


@contextlib.contextmanager
def writing(node, expected, first):
    """Adds to `expected` what is acknowledged meanwhile, and yields the list of failures."""
    stop, failures = threading.Event(), []

    def run():
        number = first
        while not stop.wait(0.02):
            number += 1
            try:
                expected.update(write(node, [number]))
            except grpc.RpcError as error:
                failures.append(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield failures
    finally:
        stop.set()
        thread.join(SECONDS)


def start_encrypted(clusters):
    """One member with 30 records. Returns the cluster, its key file and the records."""
    cluster = clusters.new(nodes=1, flags=FLAGS)
    key = new_key(cluster, "key")
    restart_with(cluster, cluster.nodes[0], "--encryption-key-file", key)
    return cluster, key, write(cluster.nodes[0], range(30))


@pytest.fixture(scope="module")
def stopped(module_clusters):
    """An encrypted member that has stopped, and its key file."""
    cluster, key, _ = start_encrypted(module_clusters)
    cluster.stop()
    return cluster, key


# Flags, and a part of the message.
REFUSALS = {
    "no key": ([], "is encrypted with key"),
    "a wrong key": (["--encryption-key-file", "{wrong}"], "wrong encryption key"),
    "a wrong previous key": (["--encryption-key-file", "{wrong}", "--encryption-previous-key-file", "{wrong}"],
                             "wrong encryption key"),
    "only a previous key": (["--encryption-previous-key-file", "{key}"], "cannot be turned off"),
    "a missing file": (["--encryption-key-file", "{folder}/absent"], "No such file"),
    "an empty flag": (["--encryption-key-file", ""], "is empty"),
    "a directory": (["--encryption-key-file", "{folder}"], "Is a directory"),
    "a short key": (["--encryption-key-file", "{folder}/short"], "encodes 16 bytes"),
    "the key as a file name": (["--encryption-key-file", "{secret}"], "not the key itself"),
    "a file with a command": (["--encryption-key-file", "{key}", "--encryption-key-command", "true"], "only one of"),
    "a failing command": (["--encryption-key-command", "echo {secret}; echo {secret} >&2; exit 3"], "status 3"),
    "a silent command": (["--encryption-key-command", "true"], "the output is empty"),
    "endless output": (["--encryption-key-command", "yes"], "more than"),
}


@pytest.mark.parametrize("name", REFUSALS)
def test_a_start_with_unusable_key_flags_is_refused(stopped, name):
    (cluster, key), (flags, words) = stopped, REFUSALS[name]
    values = {"key": key, "secret": key.read_text().strip(), "wrong": new_key(cluster, "wrong"), "folder": cluster.folder}
    (cluster.folder / "short").write_text(values["secret"][:32] + "\n")
    with check(f"{name} stops the start and changes nothing"):
        message = refusal(cluster, *(flag.format(**values) for flag in flags))
        assert words in message, message


def test_a_hanging_key_command_is_killed(stopped, folder):
    """a command that hangs is killed with its children"""
    cluster, _ = stopped
    command = f"sleep 30 & echo $! > {folder / 'child'}; wait"
    message = refusal(cluster, "--encryption-key-command", command, "--encryption-key-timeout", "2")
    assert "did not finish within 2 s" in message, message
    child = int((folder / "child").read_text())
    processes.wait_until("the child's end", lambda: not any(processes.command_line(child)), 10)


def test_a_libcrypto_without_ciphers_stops_the_start(stopped, folder):
    """a libcrypto without ciphers stops the start"""
    cluster, key = stopped
    (folder / "openssl.cnf").write_text(
        "openssl_conf = init\n[init]\nproviders = providers\n[providers]\nbase = base\n[base]\nactivate = 1\n")
    message = refusal(cluster, "--encryption-key-file", key,
                      environment={"OPENSSL_CONF": str(folder / "openssl.cnf")})
    assert "libcrypto is not usable" in message, message


def test_the_first_release_refuses_an_encrypted_directory(stopped, pytestconfig):
    """the first release refuses the directory and changes nothing"""
    cluster, _ = stopped
    released = pytestconfig.option.released or pytest.skip("pass --released DIR, with the programs of 0.1.0")
    message = refusal(cluster, server=released / "spined")
    assert "has format version 100" in message, message


def test_a_key_inside_the_data_directory_is_refused(stopped):
    """a key inside the data directory is refused"""
    cluster, key = stopped
    data = cluster.nodes[0].data
    (data / "key").write_bytes(key.read_bytes())
    assert "inside the data directory" in refusal(cluster, "--encryption-key-file", data / "key")
    (data / "key").unlink()


def test_a_damaged_or_missing_keyring_is_named(stopped):
    """a damaged or missing keyring is not taken for a wrong key, or for clear text"""
    cluster, key = stopped
    data = cluster.nodes[0].data
    keyring = (data / "keys").read_bytes()
    try:
        (data / "keys").write_bytes(keyring.replace(b"master ", b"master 0"))
        assert "keys is damaged" in refusal(cluster, "--encryption-key-file", key)
        (data / "keys").unlink()
        assert "keys is missing" in refusal(cluster, "--encryption-key-file", key)
        assert "keys is missing" in refusal(cluster)
    finally:
        (data / "keys").write_bytes(keyring)


def test_one_member_is_encrypted_rotated_and_restored(clusters, spinectl):
    cluster, key, expected = start_encrypted(clusters)
    node, folder = cluster.nodes[0], cluster.folder
    with check("a new directory is encrypted from its first write, in the log and in the tables"):
        assert metric(node, "spine_encryption_enabled") == 1 and metric(node, "spine_encryption_rewriting") == 0
        cluster.stop()
        assert list(node.data.glob("state/*.sst")) and not readable(node.data), readable(node.data)
    with check("a key command opens it, also for direct reads, and the log replays after a crash"):
        (folder / "raw").write_bytes(bytes.fromhex(key.read_text()))
        restart_with(cluster, node, "--encryption-key-command", f"base64 {folder / 'raw'}", "--direct-reads")
        expected |= write(node, range(30, 60))
        check_records(node, expected)
        cluster.kill()
        restart_with(cluster, node, "--encryption-key-file", key)
        check_records(node, expected)
    with check("a failed reload is counted, and the member keeps its key"):
        before = fingerprint(node)
        old = key.rename(folder / "old")
        os.kill(node.pid, signal.SIGHUP)
        processes.wait_until("the failure", lambda: metric(node, "spine_encryption_reload_failures_total"), SECONDS)
        assert fingerprint(node) == before
    with check("SIGHUP rotates without a failed write, and no file under the old key remains"):
        segments = set(node.data.glob("log/*.log"))
        new_key(cluster, "key")
        with writing(node, expected, 1000) as failures:
            os.kill(node.pid, signal.SIGHUP)
            processes.wait_until("the rotation", lambda: fingerprint(node) != before, SECONDS)
            wait_rewritten(node)
        assert not failures, failures[0]
        assert key_ids(node.data) == {2} and metric(node, "spine_encryption_data_keys") == 1
        assert not any(segment.exists() for segment in segments)
        held = [str(link.resolve()) for link in Path(f"/proc/{node.pid}/fd").iterdir()]
        assert not [path for path in held if path.endswith(".sst (deleted)")], held
        cluster.kill()
        assert "wrong encryption key" in refusal(cluster, "--encryption-key-file", old)
        restart_with(cluster, node, "--encryption-key-file", key, "--encryption-previous-key-file", folder / "absent")
        check_records(node, expected)
    with check("a start with the previous key rotates, and re-encryption continues after a crash"):
        expected |= write(node, range(2000, 2005), 1_000_000)
        newest = new_key(cluster, "newest")
        cluster.stop()
        cluster.extra[node.name] = ["--encryption-key-file", newest, "--encryption-previous-key-file", key,
                                   "--encryption-rewrite-bytes-per-second", str(1 << 20)]
        cluster.start()
        processes.wait_until("a copy", (node.data / "state" / "REENCRYPTING").exists, SECONDS)
        cluster.kill()
        assert 2 in key_ids(node.data), "the crash came too late"
        restart_with(cluster, node, "--encryption-key-file", newest)
        wait_rewritten(node)
        assert key_ids(node.data) == {3}
        check_records(node, expected)
    expected |= write(node, range(3000, 3010))
    for words in (["keyspace", "create", "people", "--sharded", "--replicas", 1], ["shard", "split", "people", "--at", BOUND]):
        spinectl.ok(*words, "--endpoints", node.endpoint, "--timeout", SECONDS)
    cluster.kill()
    with check("the member's log output holds no key"):
        check_secrets(log(node))
    check_tools(clusters, spinectl, cluster, newest, expected)


def check_tools(clusters, ctl, source, key, expected):
    point = source.folder / "point"
    create = ["backup", "create", point, "--data-dir", source.nodes[0].data]
    with check("a stopped member's directory is copied only with its key, and stays unchanged"):
        before = digests(source.nodes[0].data)
        assert "is encrypted with key" in ctl.fails(*create)
        assert "wrong encryption key" in ctl.fails(*create, "--encryption-key-file", new_key(source, "wrong"))
        ctl.ok(*create, "--encryption-key-file", key, "--allow-unencrypted")
        assert digests(source.nodes[0].data) == before
    with check("an offline restore writes encrypted directories that form a cluster"):
        cluster = clusters.new(nodes=2, flags=FLAGS)
        flags = ["--encryption-key-file", new_key(cluster, "key")]
        assert "only to --data-dir" in ctl.fails("backup", "restore", point, *flags)
        targets = [word for node in cluster.nodes for word in ("--data-dir", node.data)]
        ctl.ok("backup", "restore", point, *targets, *flags)
        assert not readable(cluster.folder), readable(cluster.folder)
        assert "is encrypted with key" in refusal(cluster)
        cluster.extra.update({node.name: flags for node in cluster.nodes})
        cluster.serve()
        for node in cluster.nodes:
            check_records(node, expected)
        shards = ctl.json("shard", "list", "people", "--endpoints", cluster.nodes[0].endpoint)["shards"]
        assert [shard["first_key"] for shard in shards] == ["", BOUND], shards
        cluster.stop()
        assert not readable(cluster.folder), readable(cluster.folder)
    with check("a restore in clear text is not continued with a key"):
        clear = ["backup", "restore", point, "--data-dir", source.folder / "clear"]
        ctl.ok(*clear, "--allow-unencrypted")
        assert "in clear text" in ctl.fails(*clear, "--encryption-key-file", key)


@pytest.mark.full
def test_a_running_cluster_is_converted(clusters):
    cluster = clusters.serving(flags=FLAGS)
    expected = write(cluster.nodes[0], range(50))
    with check("a cluster is converted one member at a time, under writes, each with its own key"):
        for number, node in enumerate(cluster.nodes):
            assert readable(node.data) and metric(node, "spine_encryption_enabled") == 0
            count = len(expected)
            with writing(cluster.nodes[number - 1], expected, 1000 * (number + 1)):
                restart_with(cluster, node, "--encryption-key-file", new_key(cluster, node.name + ".key"))
                wait_rewritten(node)
            assert len(expected) > count, "no write succeeded meanwhile"
            assert not readable(node.data), readable(node.data)
        for node in cluster.nodes:
            check_records(node, expected)
    with check("a member catches up by a group snapshot, and stores it encrypted"):
        behind, other = cluster.nodes[2], cluster.nodes[0]
        cluster.stop([behind])
        cluster.wait_serving([other])
        first = min(other.data.glob("log/*.log"))
        expected |= write(other, range(5000, 5048), 250_000)
        processes.wait_until("truncation", lambda: not any(
            min(node.data.glob("log/*.log")).name <= first.name for node in cluster.nodes[:2]), SECONDS)
        cluster.start([behind])
        cluster.wait_serving([behind])
        processes.wait_until("a snapshot", lambda: metric(behind, SNAPSHOTS) > 0, SECONDS)
        check_records(behind, expected)
        assert not readable(behind.data), readable(behind.data)
    cluster.stop()
