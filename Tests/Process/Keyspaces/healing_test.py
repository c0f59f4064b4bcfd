"""Autopilot rebuilds a dead member's replicas within its zone (docs/operations/keyspaces.md)."""

import json
import time

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from Keyspaces.support import (
    DOCTOR_SKIPS,
    SERVING,
    assert_no_errors_logged,
    placements,
    wait_placed,
)

DELAY = 5
REBUILDING = "autopilot is rebuilding a replica"


def serving(site):
    return {name: {member for member, replica in placement.items() if replica["state"] == SERVING}
            for name, placement in placements(site).items()}


def rebuilds(site):
    return sum(log(node).count(REBUILDING) for node in site.founders)


def advice(site):
    return json.dumps(json.loads(site.run("doctor", "--skip", DOCTOR_SKIPS, "--output", "json", at=site.founders).stdout))


def populated(sites, zones):
    """With a storage member in each of `zones`, and a plain, a sharded and a partitioned keyspace."""
    site = sites()
    site.wait_serving([site.add_storage(zone) for zone in zones])
    site.ok("keyspace", "create", "scripts")
    site.ok("keyspace", "create", "people", "--sharded", "--split-at", "m")
    site.ok("keyspace", "create", "fhir-gp", "--partitions", 2)
    for keyspace in ("scripts", "people"):
        for key in "az":
            site.ok("put", key, f"{keyspace}-{key}", "--keyspace", keyspace)
    wait_placed(site, "the placement", lambda counts: len(counts) == len(site.nodes))
    return site


def test_a_dead_members_replicas_are_rebuilt_in_its_zone(sites):
    site = populated(sites, ["z1"])
    spare, other, _, dead = site.nodes
    held = [name for name, members in serving(site).items() if dead.name in members]
    with check("doctor says that autopilot will rebuild them"):
        site.ok("autopilot", "enable", "--dead-after", "1h")
        site.kill([dead])
        eventually("the advice", lambda: f"autopilot rebuilds the replica of {dead.name}" in advice(site))
        assert rebuilds(site) == 0
    with check("autopilot status and the console say why the rebuild waits"):
        status = site.json("autopilot", "status")
        assert status["unhealthy"] == {dead.name: "unreachable"}
        for healing in (lambda: site.json("autopilot", "status"), lambda: json.loads(site.get(f"{spare.client}/console/api/cluster", 30))):
            eventually("the stall", lambda healing=healing: [
                (stall["reason"], sorted(stall["keyspaces"])) for stall in healing()["healing"]["stalls"]] == [("delay", sorted(held))])
    with check("they are rebuilt after the delay, and each rebuild is logged"):
        assert "waiting" not in site.ok("autopilot", "enable", "--dead-after", f"{DELAY}s")
        eventually("the rebuild", lambda: all(members == {"n1", "n2", "n3"} for members in serving(site).values()))
        eventually("the status", lambda: {row["status"] for row in site.json("keyspace", "list") if not row["built_in"]} == {"ready"})
        assert rebuilds(site) == len(held)
    with check("the new replicas have the data and vote"):
        site.kill([other])
        for keyspace in ("scripts", "people"):
            for key in "az":
                eventually("a read", lambda k=key, s=keyspace: f"{s}-{k}" in site.run("get", k, "--keyspace", s, at=spare).stdout)
    with check("doctor says when the zone has no other member"):
        eventually("the advice", lambda: f"Autopilot cannot rebuild the replica of {other.name}" in advice(site))
    with check("the member erases its old replicas when it returns"):
        site.serve([other, dead])
        eventually("the erasure", lambda: log(dead).count("replica erased") >= len(held))
        wait_placed(site, "the placement")
    assert_no_errors_logged(site)


@pytest.mark.full
def test_an_absent_zone_and_a_drained_member_cause_no_rebuild(sites):
    site = populated(sites, ["z1", "z2"])
    voter, storage = site.nodes[0], site.nodes[3]
    with check("without autopilot nothing is rebuilt"):
        site.kill([storage])
        time.sleep(2 * DELAY)
        assert any(storage.name in members for members in serving(site).values())
        site.serve([storage])
        wait_placed(site, "the return")
    with check("a zone's replicas do not move to another zone, nor at once to the first member that returns"):
        site.ok("autopilot", "enable", "--dead-after", f"{3 * DELAY}s")
        before = serving(site)
        site.kill([voter, storage])
        time.sleep(4 * DELAY)
        assert (rebuilds(site), serving(site)) == (0, before)
        returned = time.monotonic()
        site.start([voter])
        eventually("a rebuild", lambda: rebuilds(site))
        assert time.monotonic() - returned >= 3 * DELAY
        site.serve([storage])
    with check("a drained member that is stopped keeps its replicas"):
        wait_placed(site, "the placement", lambda counts: counts[storage.name] > 0)
        site.ok("autopilot", "disable")
        earlier = rebuilds(site)
        site.kill([storage])
        site.ok("member", "drain", storage.name)
        eventually("the warning", lambda: "is unreachable, so no replica moves" in site.run("member", "drain", storage.name).stderr)
        site.ok("autopilot", "enable", "--dead-after", f"{DELAY}s")
        time.sleep(2 * DELAY)
        assert rebuilds(site) == earlier and any(storage.name in members for members in serving(site).values())
    with check("they are rebuilt once the drain ends"):
        site.ok("member", "drain", storage.name, "--undo")
        eventually("the rebuild", lambda: all(storage.name not in members for members in serving(site).values()))


@pytest.mark.full
def test_a_rebuild_ends_under_an_override_when_every_zone_is_required(sites):
    site = populated(sites, ["z1"])
    dead = site.nodes[3]
    site.ok("zones", "require", 3)
    site.ok("autopilot", "enable", "--dead-after", f"{DELAY}s")
    site.kill([dead])
    eventually("the start of a rebuild", lambda: rebuilds(site))
    site.ok("zones", "override")
    eventually("the rebuild", lambda: all(members == {"n1", "n2", "n3"} for members in serving(site).values()))
    site.ok("zones", "restore")
    site.ok("put", "k", "v", "--keyspace", "scripts")
