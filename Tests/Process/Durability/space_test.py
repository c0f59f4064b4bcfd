"""Too little room: a member stops storing data before its disk is full, the others go on, and it
comes back with the space. And what is compacted by itself gives space back."""

import errno
import json
import os
import threading
import time
import urllib.error

import grpc
import pytest
from Durability.disks import leave_free, outgrow_first_disk, small_disk, with_small_first_disk
from Durability.nodes import metric
from Durability.sickdisk import FULL, SickDisks
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, fhir, processes

NO_SPACE = (grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
DEACTIVATE, NOSPACE = 2, 1
MIB = 1 << 20
DISK, RESERVE = 400 * MIB, 150 * MIB


def refusal(call, *arguments, **fields):
    """Code and text of an answer that is an error; None of one that is not."""
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code(), error.details()
    return None


def wait_refused(client, seconds=20):
    processes.wait_until(
        "alarm", lambda: refusal(client.put, b"probe", b"x") == NO_SPACE, seconds)


def wait_alarm(client, is_raised=True):
    processes.wait_until("the alarm's change", lambda: bool(client.status()["errors"]) == is_raised, 60)


def wait_taken(client, seconds=20):
    processes.wait_until("writes", lambda: refusal(client.put, b"probe", b"x") is None, seconds)


class Traffic:
    """Puts and reads through every member at once, and what became of them."""

    def __init__(self, nodes):
        self.stopped = threading.Event()
        self.taken, self.refusals, self.unread = [], set(), []
        self.threads = [threading.Thread(target=run, args=(node,), daemon=True)
                        for node in nodes for run in (self.put, self.read)]
        for thread in self.threads:
            thread.start()

    def put(self, node):
        client, number = etcd.Client(node.endpoint), 0
        while not self.stopped.wait(0.002):
            key = f"load/{node.name}/{number}".encode()
            why = refusal(client.put, key, os.urandom(2000))
            if why is None:
                self.taken.append(key)
            else:
                self.refusals.add(why)
            number += 1
        client.close()

    def read(self, node):
        client = etcd.Client(node.endpoint)
        while not self.stopped.wait(0.01):
            why = refusal(client.get, b"probe")
            if why is not None:
                self.unread.append((node.name, *why))
        client.close()

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join(30)


def free_bytes(disk):
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


def reserve_bytes(disk):
    """What the member on the disk keeps for itself."""
    try:
        return (disk / "data" / "reserve").stat().st_blocks * 512
    except FileNotFoundError:
        return 0


def wait_reserve(disk):
    processes.wait_until("reserve", lambda: reserve_bytes(disk) >= RESERVE, 20)


def fill(ballast):
    """As a program that takes all it gets."""
    file = os.open(ballast, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    try:
        while True:
            os.write(file, bytes(MIB))
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
    finally:
        os.close(file)


def health(cluster, query=""):
    try:
        return json.loads(cluster.get(f"{cluster.nodes[0].client}/health{query}", 5))
    except urllib.error.HTTPError as error:
        return json.loads(error.read())


@pytest.fixture
def disk(folder):
    """A small file system."""
    with small_disk(folder / "disk", DISK) as path:
        yield path


@pytest.mark.full
def test_a_snapshot_that_does_not_fit_raises_the_alarm_and_waits_for_space(disk, clusters):
    cluster = with_small_first_disk(clusters, disk).serve()
    ballast = outgrow_first_disk(cluster, disk)
    small, other, third = cluster.nodes
    with check("the alarm and doctor name the member, which forwards the group's requests"):
        wait_alarm(cluster.client(other))
        processes.wait_until("one paused replica", lambda: metric(small, "spine_groups_paused") == 1, 60)
        failures = metric(small, "etcd_network_snapshot_receive_failures")
        wait_taken(cluster.client(small))
        assert len(cluster.client(small).get(b"large/63")["kvs"][0]["value"]) == MIB
        assert "n1 cannot catch up, because a group snapshot does not fit" in cluster.run("doctor").stdout
    with check("its other replicas carry on, so those groups survive another member's failure"):
        cluster.stop([third])
        assert fhir.Server(small.fhir).request("POST", "Patient", {"resourceType": "Patient"}).status == 201
        cluster.serve([third])
    with check("it does not fetch the snapshot over and over"):
        assert metric(small, "etcd_network_snapshot_receive_failures") <= failures + 1
        assert cluster.client(other).status()["errors"]
    with check("with more space it catches up, and the alarm clears"):
        ballast.unlink()
        wait_alarm(cluster.client(other), False)
        processes.wait_until("its return", lambda: metric(small, "spine_groups_paused") == 0, 60)
        cluster.kill([other, third])
        assert len(cluster.client(small).get(b"large/63", serializable=1)["kvs"][0]["value"]) == MIB


@pytest.mark.full
def test_a_full_disk_of_one_member_stops_no_writes(disk, clusters):
    cluster = clusters.serving(
        data_root=lambda node: disk if node.name == "n1" else node.folder,
        flags=["--disk-reserve-bytes", str(RESERVE), "--log-bytes-kept", str(8 * MIB)])
    first, second = (etcd.Client(node.endpoint) for node in cluster.nodes[:2])
    first.put(b"kept", b"1")
    ballast = disk / "ballast"
    with check("a disk that another program fills raises the alarm, and the majority takes writes"):
        wait_reserve(disk)
        leave_free(disk, RESERVE // 8)
        wait_alarm(first)
        wait_alarm(second)
        wait_taken(first)
        wait_taken(second)
        assert health(cluster) == {"health": "false", "reason": "ALARM NOSPACE"}
        processes.wait_until("health", lambda: health(cluster, "?exclude=NOSPACE") == {"health": "true"}, 20)
    with check("meanwhile reads, deletions and compaction go on"):
        assert first.get(b"kept")["kvs"][0]["value"] == b"1"
        assert first.delete(b"kept")["deleted"] == 1
        first.call("Compact", {"revision": first.status()["header"]["revision"]})
    with check("the member says who has no space"):
        errors = second.status()["errors"]
        member = first.status()["header"]["member_id"]
        assert errors == [f"memberID:{member} alarm:NOSPACE ".encode()], errors
    with check("the alarm ends with the space, without an operator"):
        ballast.unlink()
        wait_taken(first)
        wait_taken(second)
        wait_alarm(second, False)
    check_no_byte_free(cluster, disk, ballast)
    with check("a disk that fills by writes never stops the member"):
        written = DISK // MIB
        for number in range(written):
            processes.wait_until("a write", lambda key=b"filler/%d" % number: refusal(second.put, key, os.urandom(MIB)) is None, 60)
        wait_alarm(second)
        assert reserve_bytes(disk) > 0 and cluster.nodes[0].running(), cluster.nodes[0].log_tail()
        assert len(list(first.all(b"filler/", b"filler0", page=20))) == written


def check_no_byte_free(cluster, disk, ballast):
    """Another program takes what writes have left alone, too."""
    full, other = cluster.nodes[:2]
    client = etcd.Client(other.endpoint)
    started = [node.pid for node in cluster.nodes]
    wait_reserve(disk)
    traffic = Traffic(cluster.nodes)
    try:
        with check("without a free byte on its disk a member keeps running, and no write is refused for space"):
            processes.wait_until("load", lambda: len(traffic.taken) > 100, 20)
            fill(ballast)
            for node in cluster.nodes:
                wait_alarm(etcd.Client(node.endpoint))
            taken = len(traffic.taken)

            def outlasts_writes():
                fill(ballast)  # what the member gives back, too
                return len(traffic.taken) > taken + 300

            processes.wait_until("writes", outlasts_writes, 90)
            assert NO_SPACE not in traffic.refusals, traffic.refusals
        with check("it takes writes again without a restart, and has lost none"):
            ballast.unlink()
            for node in cluster.nodes:
                wait_taken(etcd.Client(node.endpoint))
            wait_alarm(client, False)
            assert reserve_bytes(disk) >= RESERVE, "the next full disk finds no reserve"
            traffic.stop()
            assert not traffic.unread, traffic.unread[:5]
            assert [node.pid for node in cluster.nodes if node.running()] == started, full.log_tail()
            for node in cluster.nodes:
                found = {kv["key"] for kv in etcd.Client(node.endpoint).all(b"load/", b"load0", page=500)}
                assert found.issuperset(traffic.taken), node.name
    finally:
        traffic.stop()
    with check("a member starts without a free byte on its disk"):
        fill(ballast)
        wait_alarm(client)
        cluster.kill([full])
        fill(ballast)
        assert free_bytes(disk) == 0
        cluster.start([full])
        # A connection that was refused once is tried again only while somebody calls.
        processes.wait_until(
            "reads", lambda: refusal(etcd.Client(full.endpoint).get, b"probe") is None, 60)
        wait_taken(etcd.Client(full.endpoint))
        ballast.unlink()
        wait_alarm(client, False)


@pytest.fixture
def limited(clusters):
    return clusters.serving(nodes=1, flags=[
        "--quota-backend-bytes", str(8 * MIB), "--auto-compaction-retention", "4s",
        "--max-txn-ops", "2", "--max-request-bytes", str(2 * MIB)])


def test_old_history_is_compacted(limited):
    client = limited.client()
    with check("what is older than --auto-compaction-retention is compacted"):
        old = client.put(b"key", b"1")["header"]["revision"]
        client.put(b"key", b"2")
        processes.wait_until("compaction", lambda: "compacted" in str(
            refusal(client.get, b"key", revision=old)), 20)


def test_request_limits_are_kept(limited):
    client = limited.client()
    with check("--max-txn-ops and --max-request-bytes are kept"):
        put = {"request_put": {"key": b"a"}}
        assert "too many operations" in refusal(client.txn, success=[put] * 3)[1]
        assert refusal(client.put, b"large", bytes(2 * MIB - 5)) is None
        assert "too large" in refusal(client.put, b"large", bytes(2 * MIB + 1))[1]


def test_the_quota_stops_writes_until_an_operator_acts(limited):
    client = limited.client()
    with check("above its quota a member takes no more"):
        for number in range(12):
            refusal(client.put, b"filler/%d" % number, os.urandom(MIB))
        wait_refused(client)
        assert client.status()["dbSizeQuota"] == 8 * MIB
    with check("which a restart does not change, and an operator does"):
        limited.stop()
        limited.start()
        # A connection that was refused once is tried again only while somebody calls.
        processes.wait_until(
            "port", lambda: refusal(etcd.Client(limited.nodes[0].endpoint).status) is None, 20)
        client = etcd.Client(limited.nodes[0].endpoint)
        assert refusal(client.put, b"key", b"3") == NO_SPACE
        client.delete(b"filler/", range_end=b"filler0")
        client.call("Compact", {"revision": client.status()["header"]["revision"],
                                "physical": 1}, 30)
        alarms = client.call("Alarm", {})["alarms"]
        assert [a["alarm"] for a in alarms] == [NOSPACE], alarms
        processes.wait_until(
            "room", lambda: client.status()["dbSize"] < 7 * MIB, 60)
        client.call("Alarm", {"action": DEACTIVATE, **alarms[0]})
        assert refusal(client.put, b"key", b"3") is None
        time.sleep(1)
        assert refusal(client.put, b"key", b"4") is None


@pytest.mark.full
@pytest.mark.parametrize("restarts", [False, True])
def test_a_few_large_deletions_among_other_rows_free_the_quota(clusters, restarts):
    def start():
        """With the alarm, the member never passes the health check that `serve` waits for."""
        starts = logged("] serving")
        cluster.start()
        processes.wait_until("the start", lambda: logged("] serving") > starts, 60)
        return cluster.connect(cluster.nodes[0])

    def logged(text):
        return cluster.nodes[0].log_tail(1000).count(text)

    cluster = clusters.serving(nodes=1)
    client = cluster.client()
    for number in range(200):
        client.put(b"small/%d" % number, b"x")
    for number in range(12):
        client.put(b"filler/%d" % number, os.urandom(MIB))
    cluster.stop()
    cluster.flags += ["--quota-backend-bytes", str(8 * MIB)]
    client = start()
    wait_alarm(client)
    if not restarts:
        processes.wait_until("the compaction after the start", lambda: logged("compacted the state"), 60)
    state = cluster.nodes[0].data / "state"
    tables = set(state.glob("*.sst"))
    revision = client.delete(b"filler/", range_end=b"filler0")["header"]["revision"]
    client.delete(b"small/", range_end=b"small0")
    client.call("Compact", {"revision": revision, "physical": 1}, 30)
    compactions = logged("compacted the state")
    if restarts:
        processes.wait_until("the flush of the deletions", lambda: set(state.glob("*.sst")) - tables, 60)
        time.sleep(1)
        cluster.kill()
        client = start()
    processes.wait_until("the compaction", lambda: logged("compacted the state") > compactions, 60)
    processes.wait_until("space", lambda: client.status()["dbSize"] < 7 * MIB, 60)
    assert client.get(b"small/", range_end=b"small0", revision=revision)["count"] == 200


@pytest.mark.full
def test_a_state_above_its_quota_is_compacted_only_with_free_space(clusters, folder):
    disks, warning = SickDisks(folder), "the disk is too full to compact it"
    cluster = clusters.serving(nodes=1, wrap=disks.wrap)
    node = cluster.nodes[0]
    for number in range(12):
        cluster.client().put(b"filler/%d" % number, os.urandom(MIB))
    cluster.stop()
    cluster.flags += ["--quota-backend-bytes", str(8 * MIB)]
    with disks.making(node, FULL):
        cluster.start()
        processes.wait_until("the warning", lambda: warning in log(node), 60)
        time.sleep(3)
        assert "compacting the state" not in log(node)
    processes.wait_until("the compaction", lambda: "compacted the state" in log(node), 60)
    assert log(node).count(warning) == 1
