"""A group snapshot during which clients write many times the log that is usually kept
(docs/formats/group-snapshot.md, "Log truncation"). A slow disk at the source stands for a large group."""

import os
import signal
import time

import pytest
from Durability.nodes import KEPT, follower, metric, segments
from lib import processes
from suites.slow_disk import SlowDisk

MIB = 1 << 20
SECONDS = 120
FLAGS = ["--log-bytes-kept", KEPT, "--scrub-bytes-per-second", 0, "--election-timeout", 3000]


def logged(node, text):
    return [line for line in node.log_tail(5000).splitlines() if text in line and " group=1 " in line]


class Transfer:
    """A follower is fetching `default`, and the others keep their logs for it."""

    def __init__(self, clusters, folder, wrap=()):
        self.disk = SlowDisk(folder, 0)
        self.cluster = cluster = clusters.serving(wrap=lambda _: [*wrap, *self.disk.wrap()], flags=FLAGS)
        self.receiver, self.written = follower(cluster), 0
        self.others = [node for node in cluster.nodes if node is not self.receiver]
        cluster.kill([self.receiver])
        self.write(5 * KEPT)
        self.wait_for_short_logs()
        self.disk.delay(1)
        cluster.wrap = lambda _: []
        cluster.start([self.receiver])
        processes.wait_until("requests to keep the log", lambda: all(
            metric(node, "spine_log_retained_groups") for node in self.others), SECONDS)

    def write(self, size):
        """Keys descend, so no table covers a new one, and a put reads nothing from the slow disk."""
        client = self.cluster.connect(self.others[0])
        for _ in range(size // MIB):
            self.written += 1
            client.put(b"%04d" % (9999 - self.written), os.urandom(MIB), timeout=SECONDS)

    def wait_for_short_logs(self):
        processes.wait_until("log truncation", lambda: all(len(segments(node)) <= KEPT // MIB for node in self.others), SECONDS)

    def finish(self):
        """Returns the number of snapshots that the receiver needed."""
        assert not logged(self.receiver, "snapshot installed"), "the transfer ended too early"
        self.disk.delay(0)
        self.cluster.wait_serving([self.receiver], SECONDS)
        counted = self.cluster.connect(self.receiver).call("Range", {"key": b"0", "range_end": b":", "count_only": 1}, timeout=SECONDS)
        assert counted["count"] == self.written
        return len(logged(self.receiver, "snapshot installed"))


def test_one_snapshot_is_enough_despite_writes_a_pause_and_a_new_leader(clusters, tmp_path):
    transfer = Transfer(clusters, tmp_path)
    transfer.write(6 * KEPT)
    leader = transfer.cluster.leader()
    successor, = (node for node in transfer.others if node is not leader)
    transfer.cluster.connect(leader).call("MoveLeader", {"targetID": transfer.cluster.connect(successor).status()["header"]["member_id"]})
    os.kill(transfer.receiver.pid, signal.SIGSTOP)
    time.sleep(5)
    os.kill(transfer.receiver.pid, signal.SIGCONT)
    assert transfer.finish() == 1
    transfer.wait_for_short_logs()


@pytest.mark.full
def test_the_log_is_not_kept_for_a_dead_receiver(clusters, tmp_path):
    transfer = Transfer(clusters, tmp_path)
    transfer.write(3 * KEPT)
    # Once a second, a member updates the gauge and truncates what it may.
    time.sleep(3)
    assert all(metric(node, "spine_log_size_in_bytes") > KEPT for node in transfer.others)
    transfer.cluster.kill([transfer.receiver])
    transfer.disk.delay(0)
    transfer.wait_for_short_logs()


@pytest.mark.full
def test_a_member_that_cannot_keep_the_log_says_so(clusters, tmp_path):
    transfer = Transfer(clusters, tmp_path, wrap=["prlimit", "--nofile=256"])
    transfer.write(6 * KEPT)
    processes.wait_until("warnings", lambda: all(logged(node, "cannot keep the log") for node in transfer.others), SECONDS)
    processes.wait_until("log truncation", lambda: all(
        metric(node, "spine_log_size_in_bytes") <= 4 * KEPT for node in transfer.others), SECONDS)
    assert transfer.finish() == 2
