"""Small file systems, for tests of full disks."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest
from Durability.nodes import KEPT, segments
from lib import processes


@contextmanager
def small_disk(path, size, may_stay_busy=True):
    path.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True, timeout=60, check=False).returncode:
        pytest.skip("a full disk: file systems cannot be mounted here; run as root")
    try:
        yield path
    finally:
        subprocess.run(["umount", *["-l"] * may_stay_busy, path], check=True, timeout=60)


def leave_free(disk, size):
    """Returns the file that takes the rest."""
    with open(disk / "ballast", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - size)
    return disk / "ballast"


def with_small_first_disk(clusters, disk):
    return clusters.new(data_root=lambda node: disk if node.name == "n1" else node.folder,
                        flags=["--disk-reserve-bytes", 16 << 20, "--log-bytes-kept", KEPT])


def outgrow_first_disk(cluster, disk):
    """The first member needs a snapshot of 64 values of a MiB, and has space for half. Returns the file that takes the rest."""
    small, client = cluster.nodes[0], cluster.connect(cluster.nodes[1])
    cluster.stop([small])
    for number in range(64):
        client.put(b"large/%d" % number, os.urandom(1 << 20), timeout=60)
    processes.wait_until("log truncation", lambda: all(len(segments(node)) <= KEPT >> 20 for node in cluster.nodes[1:]), 120)
    ballast = leave_free(disk, 36 << 20)
    cluster.start([small])
    return ballast
