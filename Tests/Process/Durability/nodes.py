"""What the durability tests and the torture run read from a member: its metrics, its role and its log segments."""

import re

from lib import processes
from lib.cluster import http_get

KEPT = 8 << 20  # bytes of log, the least that spined takes
INSTALLED = "etcd_network_snapshot_receive_total_duration_seconds_count"


def metric(node, name):
    text = http_get(f"{node.client}/metrics", 30).decode()
    found = re.search(rf"^{re.escape(name)} (\S+)$", text, re.MULTILINE)
    assert found, f"{node.name} has no metric {name}"
    return float(found[1])


def follower(cluster):
    leader = cluster.leader()
    return next(node for node in cluster.nodes if node is not leader)


def segments(node):
    return sorted((node.data / "log").glob("segment-*.log"))


def leave_behind(cluster, victim):
    """Waits until the others have removed every segment that they write now."""
    newest = {node.name: segments(node)[-1] for node in cluster.nodes if node is not victim}
    processes.wait_until("log truncation", lambda: all(
        segments(node)[0] > newest[node.name] for node in cluster.nodes if node is not victim), 120)
