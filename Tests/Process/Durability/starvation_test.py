"""A member that lacks CPU time says so, and blames neither its quorum nor its disk (docs/operations/health.md)."""

import os
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from Clients.limits_test import connect, metric
from Durability.large_lease_test import HELD, attach
from Durability.stall_test import name_of, threads
from Harness.calls import PATIENCE, eventually
from Harness.cluster import log
from lib import fhir

pytestmark = pytest.mark.full


@contextmanager
def starved(node, name):
    """The threads of this name share one core with a busy loop, at the lowest priority."""
    cores = os.sched_getaffinity(0)
    chosen = [int(thread.name) for thread in threads(node) if name_of(thread) == name]
    with subprocess.Popen(["taskset", "-c", str(min(cores)), "sh", "-c", "while :; do :; done"]) as rival:
        try:
            for thread in chosen:
                os.sched_setaffinity(thread, {min(cores)})
                os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))
            yield
        finally:
            rival.kill()


@contextmanager
def paused(nodes):
    """As a cgroup that has used up its quota."""
    for node in nodes:
        os.kill(node.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            os.kill(node.pid, signal.SIGCONT)


def test_a_starved_apply_thread_is_no_stalled_disk(clusters):
    cluster = clusters.serving(nodes=1)
    node, client = cluster.nodes[0], cluster.client()
    attach(client, 0, 20_000)
    with starved(node, "spine-apply"):
        start = len(log(node))
        deletion = client.begin("DeleteRange", HELD, PATIENCE)
        eventually("a report", lambda: "cause=apply" in log(node)[start:])
        assert "this member is overloaded" in log(node)[start:] and "storage has stalled" not in log(node)[start:]
        assert metric(node, "spine_groups_apply_stalled") == 0
        assert "too many requests" in client.begin("Range", {"key": b"other"}, PATIENCE).exception().details()
        deletion.cancel()


def test_a_read_names_the_cause_of_its_timeout(clusters):
    cluster = clusters.serving()
    node = cluster.leader("fhir")
    server = fhir.Server(node.fhir)
    assert server.get("Patient/p").status == 404
    with paused([other for other in cluster.nodes if other is not node]), ThreadPoolExecutor(1) as pool:
        eventually("a lost quorum", lambda: b"waiting for a quorum" in server.get("Patient/p").body)
        begun = metric(node, "spine_fhir_requests_in_flight")
        read = pool.submit(server.get, "Patient/p")
        eventually("the read waits", lambda: metric(node, "spine_fhir_requests_in_flight") > begun, pause=0.05)
        with paused([node]):
            time.sleep(8)
        assert (read.result().status, b"overloaded" in read.result().body) == (503, True), read.result()


def test_a_handshake_that_waits_for_a_busy_member_is_served(single):
    """An event loop reads at most 64 sockets before it runs its timers."""
    node = single.nodes[0]
    connections = [connect(node.fhir_port) for _ in range(400)]
    try:
        eventually("the connections", lambda: metric(node, 'spine_connections{listener="fhir"') >= len(connections))
        with paused([node]):
            for connection in connections:
                connection.sendall(b"GET /fhir/Patient/p HTTP/1.1\r\nHost: localhost\r\n\r\n")
            time.sleep(11)
        assert {connection.recv(12, socket.MSG_WAITALL) for connection in connections} == {b"HTTP/1.1 404"}
    finally:
        for connection in connections:
            connection.close()
