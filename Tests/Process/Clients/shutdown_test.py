"""A member that stops or is removed transfers leadership first. The logs show the order of events."""

import re
import signal
import threading

import grpc
import pytest
from Clients.support import needs
from Harness.calls import PATIENCE
from Harness.cluster import log as log_of
from Harness.membership import id_of, wait_started
from lib import etcd, processes
from lib.cluster import signal_node


def roles(log):
    """By group, the fields of its last role change."""
    changes = (dict(re.findall(r"(\w+)=(\S+)", line)) for line in log.splitlines() if "role changed" in line)
    return {change["group"]: change for change in changes}


def terminate(cluster, node):
    """SIGTERM; returns the groups that the node led, and its log from the signal on."""
    process, start = node.process, len(log_of(node))
    assert cluster.stop([node]) == [] and process.returncode == 0, node.log_tail()
    log = log_of(node)
    signalled = log.index("signal=", start)
    run = log[:signalled].rpartition("started by the test")[2]
    return {group for group, change in roles(run).items() if change["role"] == "leader"}, log[signalled:]


def restart(cluster, node):
    with open(node.folder / "log", "a") as log:
        log.write("started by the test\n")
    cluster.start([node])
    cluster.wait_serving()


def assert_handed_over(led, log):
    for group in led:
        last = roles(log).get(group)
        assert last and last["role"] == "follower" and last["leader"] != "none", f"group {group}:\n{log}"


class Writer(threading.Thread):
    def __init__(self, node):
        super().__init__(daemon=True)
        self.client = etcd.Client(node.endpoint)
        self.stop = threading.Event()
        self.written, self.errors = 0, []

    def run(self):
        while not self.stop.is_set():
            try:
                self.client.put(b"load", b"x", timeout=20)
                self.written += 1
            except grpc.RpcError as error:
                self.errors.append(error.details())


@pytest.fixture
def cluster(clusters):
    needs("etcdctl")
    cluster = clusters.serving(flags=["--election-timeout", "2000"])
    wait_started(cluster)
    return cluster


@pytest.mark.full
def test_rolling_restart_fails_no_write(cluster):
    """SIGTERM: each group has a new leader before the old one exits, and no write fails."""
    moved = set()
    for node, other in zip(cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1], strict=True):
        writer = Writer(other)
        writer.start()
        try:
            processes.wait_until("writes", lambda writer=writer: writer.written > 5, PATIENCE)
            led, log = terminate(cluster, node)
        finally:
            writer.stop.set()
            writer.join(PATIENCE)
            writer.client.close()
            restart(cluster, node)
        assert_handed_over(led, log)
        assert writer.errors == [], writer.errors
        moved |= led
    assert len(moved) == 3, f"only these groups moved: {moved}"


@pytest.mark.full
def test_frozen_follower_is_passed_over(cluster):
    """SIGTERM: a frozen follower is passed over."""
    node = cluster.leader()
    # Between equal followers the lowest ID is tried first.
    frozen = min((n for n in cluster.nodes if n is not node), key=lambda n: int(id_of(cluster, n), 16))
    signal_node(frozen, signal.SIGSTOP)
    try:
        led, log = terminate(cluster, node)
    finally:
        signal_node(frozen, signal.SIGCONT)
        restart(cluster, node)
    assert led
    assert_handed_over(led, log)


def test_removed_leader_hands_over_first(cluster):
    """A leader that is removed transfers leadership before the configuration changes."""
    node = cluster.leader()
    others = [n for n in cluster.nodes if n is not node]
    member, start = id_of(cluster, node), len(log_of(others[0]))
    processes.wait_until("member remove", lambda: "removed" in cluster.etcdctl(
        "member", "remove", member, at=others, code=None), PATIENCE, 0.2)
    processes.wait_until("its exit", lambda: not node.running(), PATIENCE)
    cluster.nodes.remove(node)
    processes.wait_until("the follower's new configuration", lambda: re.search(
        r"group=1 .*configuration changed", log_of(others[0])[start:]), PATIENCE)
    events = [line for line in log_of(others[0])[start:].splitlines()
              if re.search(r"group=1 .*(role|configuration) changed", line)]
    assert "role changed" in events[0] and "configuration changed" in events[-1], "\n".join(events)


def check_no_peer(cluster):
    node = cluster.leader()
    for other in cluster.nodes:
        if other is not node:
            cluster.kill([other])
    _, log = terminate(cluster, node)
    assert "handover finished" in log, log


@pytest.mark.full
def test_leader_without_peers_stops_at_once(cluster):
    """SIGTERM: a leader without reachable peers does not wait for the timeout."""
    check_no_peer(cluster)


def test_single_node_stops_at_once(clusters):
    """SIGTERM: a single node does not wait for the timeout."""
    check_no_peer(clusters.serving(nodes=1))
