"""The first level of a new or restored cluster, and the record policy at each (docs/operations/upgrades.md)."""

import pytest
from Compatibility.releases import LATEST_LEVEL
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import auth, processes
from lib.cluster import port_in_use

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
        cluster.extra[late.name] = cap(2)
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
    assert first_level(cluster, first) == 1 and EARLY in log(first)
    cluster.serve()
    assert status(cluster) == (LATEST_LEVEL, False)


def test_a_lower_level_has_the_record_policy_too(clusters):
    cluster = clusters.new()
    first, _, third = cluster.nodes
    cluster.extra[third.name] = cap(3)
    cluster.start()
    with check("the lowest --max-cluster-level of the founders is the first level"):
        assert [first_level(cluster, node) for node in cluster.nodes] == [3, 3, 3]
    root = add_root(cluster)
    with check("auth enable turns the record policy on"):
        assert "record policy" not in cluster.run("auth", "enable", at=first, code=0).stderr and enforces_policy(cluster)
    with check("auth enable warns if an operator has turned it off"):
        cluster.ok("auth", "record-policy", "off", *root)
        cluster.ok("auth", "disable", *root)
        assert "off, as it was before" in cluster.run("auth", "enable", at=first, code=0).stderr
        assert "the record policy is off" in log(first) and not enforces_policy(cluster)


def test_an_existing_cluster_waits_for_every_member(clusters):
    """A cluster that has served is never taken for a new one, even at level 1 and with a founder that starts late."""
    cluster = clusters.new()
    first, absent, late = cluster.nodes
    cluster.extra[first.name] = cluster.extra[absent.name] = cap(1)
    cluster.serve([first, absent])
    cluster.stop()
    cluster.extra.clear()
    with check("a member at level 1 restarts without a majority"):
        cluster.start([first])
        assert first_level(cluster, first) == 1
    with check("the level rises only once all are back"):
        cluster.serve([first, late])
        assert status(cluster) == (1, False)
        cluster.serve()
        eventually("the top level", lambda: status(cluster) == (LATEST_LEVEL, False))


@pytest.mark.parametrize(("nodes", "flags", "level"), [(3, [], LATEST_LEVEL), (1, cap(3), 3), (1, cap(1), 2)], ids=["two of three", "capped", "capped too low"])
def test_a_restored_cluster_serves_at_its_level(single, clusters, spinectl, folder, nodes, flags, level):
    single.ok("put", "k", "v")
    single.ok("backup", "create", folder / "point")
    cluster = clusters.new(nodes=nodes, flags=flags)
    started = cluster.nodes[:2]
    spinectl.ok("backup", "restore", folder / "point", *(word for node in started for word in ("--data-dir", node.data)))
    cluster.start(started)
    assert {first_level(cluster, node) for node in started} == {level}
    assert status(cluster) == (level, False) and "v" in cluster.ok("get", "k").split()
