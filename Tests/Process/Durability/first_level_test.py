"""The first level of a new or restored cluster, and the record policy at each (docs/operations/upgrades.md)."""

import re
import socket
import struct

import pytest
from Compatibility.releases import LATEST_LEVEL
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import auth, processes
from lib.cluster import HOST, port_in_use
from Security.peers_test import frame

OLDEST = 5
OUTDATED = "runs a release before 0.5.0, which cannot run beside this one; stop all members, then start this release on each"
EARLY = "opening the client ports before the cluster exists"


def cap(level):
    return ["--max-cluster-level", str(level)]


def first_level(cluster, node):
    """The level that a member uses when its client port first responds."""
    def scrape():
        try:
            return cluster.get(f"{node.client}/metrics", 30).decode()
        except OSError:
            return None

    lines = processes.wait_until(f"the client port of {node.name}", scrape, 60, pause=0.002).splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("spine_cluster_level "))


def status(cluster):
    found = cluster.json("upgrade", "status")
    return found["level"], found["held"]


def add_root(cluster):
    """Returns the options with which spinectl logs in."""
    client, login = auth.connect(cluster.nodes[0].endpoint, None), cluster.folder / "root.login"
    client.call("UserAdd", {"name": b"root", "password": b"a test's password"}, 60)
    client.call("UserGrantRole", {"user": b"root", "role": b"root"}, 60)
    client.close()
    login.touch(0o600)
    login.write_text("root:a test's password\n")
    return ["--credentials", login]


def enforces_policy(cluster):
    return b"\nspine_auth_record_policy_enforced 1" in cluster.get(f"{cluster.nodes[0].client}/metrics", 30)


def test_a_majority_creates_the_cluster_at_the_top_level(clusters):
    cluster = clusters.new()
    first, second, late = cluster.nodes
    with check("a lone founder serves no client, and stops when it is told to"):
        cluster.start([first])
        eventually("its notice", lambda: "once a majority" in log(first) or port_in_use(first.client_port))
        assert not (port_in_use(first.client_port) or port_in_use(first.fhir_port)) or EARLY in log(first)
        assert not cluster.stop([first])
    with check("two founders of three serve at the top level, also after a crash while they waited for the third"):
        cluster.start([first, second])
        eventually("a connection", lambda: "peer connected" in log(second))
        cluster.kill()
        cluster.start([first, second])
        assert [first_level(cluster, node) for node in (first, second)] == [LATEST_LEVEL, LATEST_LEVEL]
        assert status(cluster) == (LATEST_LEVEL, False)
    with check("auth enable turns the record policy on"):
        add_root(cluster)
        assert "record policy" not in cluster.run("auth", "enable", code=0).stderr
        assert enforces_policy(cluster)
    with check("a late founder takes the level before it serves, and says that its flag has no effect"):
        cluster.extra[late.name] = cap(OLDEST)
        cluster.start([late])
        assert first_level(cluster, late) == LATEST_LEVEL
        eventually("the warning", lambda: "--max-cluster-level has no effect" in log(late))
    with check("a later start needs no majority"):
        cluster.kill()
        cluster.start([first])
        assert first_level(cluster, first) == LATEST_LEVEL


def test_a_script_may_wait_for_the_first_founders_port(clusters):
    cluster = clusters.new()
    first = cluster.nodes[0]
    cluster.start([first])
    assert first_level(cluster, first) == OLDEST and EARLY in log(first)
    cluster.serve()
    assert status(cluster) == (LATEST_LEVEL, False)


def test_a_lower_level_has_the_record_policy_too(clusters):
    cluster = clusters.new()
    first, _, third = cluster.nodes
    cluster.extra[third.name] = cap(OLDEST)
    cluster.start()
    with check("the lowest --max-cluster-level of the founders is the first level"):
        assert [first_level(cluster, node) for node in cluster.nodes] == [OLDEST] * 3
    root = add_root(cluster)
    with check("auth enable turns the record policy on"):
        assert "record policy" not in cluster.run("auth", "enable", at=first, code=0).stderr and enforces_policy(cluster)
    with check("auth enable warns if an operator has turned it off"):
        cluster.ok("auth", "record-policy", "off", *root)
        cluster.ok("auth", "disable", *root)
        assert "off, as it was before" in cluster.run("auth", "enable", at=first, code=0).stderr
        assert "the record policy is off" in log(first) and not enforces_policy(cluster)


def test_an_existing_cluster_waits_for_every_member(clusters):
    """A cluster that has served is never taken for a new one, even with a founder that starts late."""
    cluster = clusters.new()
    first, absent, late = cluster.nodes
    cluster.extra[first.name] = cluster.extra[absent.name] = cap(OLDEST)
    cluster.serve([first, absent])
    cluster.stop()
    cluster.extra.clear()
    with check("a member at a lower level restarts without a majority"):
        cluster.start([first])
        assert first_level(cluster, first) == OLDEST
    with check("the level rises only once all are back"):
        cluster.serve([first, late])
        assert status(cluster) == (OLDEST, False)
        cluster.serve()
        eventually("the top level", lambda: status(cluster) == (LATEST_LEVEL, False))


@pytest.mark.parametrize(("nodes", "flags"), [(3, []), (1, cap(OLDEST))], ids=["two of three", "capped"])
def test_a_restored_cluster_serves_at_the_top_level(single, clusters, spinectl, folder, nodes, flags):
    single.ok("put", "k", "v")
    single.ok("backup", "create", folder / "point")
    cluster = clusters.new(nodes=nodes, flags=flags)
    started = cluster.nodes[:2]
    spinectl.ok("backup", "restore", folder / "point", *(word for node in started for word in ("--data-dir", node.data)))
    cluster.start(started)
    assert {first_level(cluster, node) for node in started} == {LATEST_LEVEL}
    assert status(cluster) == (LATEST_LEVEL, False) and "v" in cluster.ok("get", "k").split()


@pytest.mark.parametrize("level", [OLDEST - 1, LATEST_LEVEL + 1])
def test_an_unsupported_level_is_refused(clusters, level):
    cluster = clusters.new(nodes=1, flags=cap(level))
    node = cluster.nodes[0]
    cluster.start()
    assert node.process.wait(60) != 0
    assert f"this release runs at levels {OLDEST} to {LATEST_LEVEL}, not {level}" in log(node)


def test_a_peer_older_than_0_5_0_is_refused(clusters):
    """The test sends the first frames of a stopped member, as each release would (docs/formats/peer-protocol.md)."""
    cluster = clusters.serving(nodes=2, flags=cap(OLDEST))
    node, peer = cluster.nodes
    own, other = (cluster.client(member).status()["header"] for member in cluster.nodes)
    directory = re.search(rf"{other['member_id']:x}\W+(\w+)", (node.data / "peers").read_text())
    cluster.stop([peer])

    def hello(version, kind=1):
        return frame(kind, struct.pack("<H6Q", version, own["cluster_id"], other["member_id"], own["member_id"], int(directory[1], 16), 0, 2**63))

    def probe(supported):
        message = struct.pack("<B3HQB2Q", 0x80, supported, supported, 1, 0, 1, 0, 0)
        return frame(5, bytes([len(message)]) + message)

    def refusal(*frames):
        """The reason for which the member closes the connection; at the latest, a frame of an unknown kind."""
        before = len(log(node))
        with socket.create_connection((HOST, node.peer_port), 60) as connection:
            connection.sendall(b"".join(frames) + frame(99, b""))
            assert connection.recv(64) == b""
        return eventually("the refusal", lambda: re.search("peer connection refused: (.*)", log(node)[before:]))[1]

    with check("0.1.0, which sends no probe, and the members and forwarded calls of 0.4.0 are refused"):
        assert OUTDATED in refusal(hello(10), frame(3, bytes(2)))
        assert OUTDATED in refusal(hello(13), probe(4))
        assert OUTDATED in refusal(hello(13, kind=17))
    with check("0.5.0 is accepted, also before it knows the cluster's level"):
        for version in (10, 14):
            assert "cannot decode a frame" in refusal(hello(version), probe(5))
