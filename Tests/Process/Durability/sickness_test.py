"""A full, hung or crashing member hurts only itself (docs/operations/health.md, "Sick members")."""

import os

import pytest
from Durability.nodes import metric
from Durability.sickdisk import FULL, HUNG, WELL, SickDisks, readiness
from Durability.space_test import MIB, NO_SPACE, refusal
from Harness.calls import eventually, http
from Harness.checks import check

KEYSPACES = ("default", "made")


@pytest.fixture
def disks(folder):
    return SickDisks(folder)


@pytest.fixture
def site(clusters, disks):
    site = clusters.serving(wrap=disks.wrap, flags=["--disk-reserve-bytes", str(4 * MIB), "--log-bytes-kept", str(8 * MIB)])
    site.ok("keyspace", "create", "made")
    return site


def put(site, node, keyspace, key=b"k", value=b"v", expected=None):
    eventually(f"the response {expected} from {keyspace} at {node.name}", lambda: refusal(site.client(node, keyspace).put, key, value) == expected)


def wait_isolated(site, node, saying):
    eventually("a failed /readyz", lambda: saying in readiness(site, node, "sickness"))
    assert readiness(site, node) != "ok"
    eventually("the handover", lambda: metric(node, "spine_groups_led") == 0)


def wait_back(site, node):
    eventually("the return", lambda: readiness(site, node) == "ok" and metric(node, "spine_groups_paused") == 0)


def holders(site):
    row = next(row for row in site.json("keyspace", "list") if row["name"] == "made")
    return {replica["name"] for replica in row["replicas"] if replica["state"] != "retired"}


def test_writes_go_on_while_a_majority_has_space(site, disks):
    full = site.leader("made")
    second, third = (node for node in site.nodes if node is not full)
    with disks.making(full, FULL):
        with check("a full member leads nothing, is not ready, and forwards its requests"):
            wait_isolated(site, full, "disk is full")
            for keyspace in KEYSPACES:
                put(site, full, keyspace)
            eventually("a FHIR write", lambda: http("POST", f"{full.fhir}/Patient", {"resourceType": "Patient"})[0] == 201)
            site.wait_serving([second, third])
        with check("with a full majority, writes are refused, deletions go on, and members stay ready"), disks.making(second, FULL):
            for keyspace in KEYSPACES:
                put(site, third, keyspace, expected=NO_SPACE)
            eventually("a deletion", lambda: refusal(site.client(third).delete, b"k") is None)
            assert "NOSPACE" in http("GET", f"{third.client}/health")[1]
            eventually("readiness", lambda: readiness(site, second) == "ok")
        with check("a full member stores no new data"):
            value = os.urandom(MIB // 2)
            for number in range(8):
                put(site, third, "default", b"large/%d" % number, value)
            assert site.client(full).status()["dbSize"] < site.client(third).status()["dbSize"] - 2 * MIB
    with check("with space, it catches up by itself"):
        wait_back(site, full)
        eventually("its own copy", lambda: site.client(full).get(b"large/7", serializable=1)["count"] == 1)
    site.assert_running()


@pytest.mark.full
def test_a_full_storage_member_stops_no_keyspace_and_can_be_drained(site, disks):
    first, storage = site.nodes[0], site.add_storage(site.nodes[0].zone)
    site.wait_serving()
    site.ok("member", "drain", first.name)
    eventually("the move", lambda: first.name not in holders(site))
    site.ok("member", "drain", first.name, "--undo")
    with disks.making(storage, FULL):
        wait_isolated(site, storage, "disk is full")
        for keyspace in KEYSPACES:
            put(site, storage, keyspace, value=os.urandom(MIB))
            put(site, first, keyspace, value=os.urandom(MIB))
        site.ok("member", "drain", storage.name)
        eventually("the erasure", lambda: storage.name not in holders(site) and "replica erased" in storage.log_tail(200))


@pytest.mark.full
def test_a_hung_member_is_isolated_and_returns(site, disks):
    hung = site.leader()
    other = next(node for node in site.nodes if node is not hung)
    with disks.making(hung, HUNG):
        put(site, other, "made")
        wait_isolated(site, hung, "does not respond")
        put(site, hung, "made")
        assert http("GET", f"{hung.client}/livez")[0] == 200
        with check("it sends a login to another member once its copy of the users may be old"):
            site.ok("role", "add", "late", at=[other])
            assert "log in at another member" in str(http("POST", f"{hung.client}/v3/auth/authenticate", {"name": "a", "password": "b"})[1])
        with check("the removal of a healthy voter is refused, and not in doubt"):
            member = next(each["id"] for each in site.json("member", "list", at=[other]) if each["name"] == other.name)
            result = site.run("member", "remove", member, at=[other])
            assert result.returncode == 1 and "no healthy majority" in result.stderr, result
    wait_back(site, hung)
    put(site, hung, "made")


@pytest.mark.full
def test_a_crash_loop_is_isolated_until_it_ends(site):
    node = site.nodes[0]

    def crash():
        site.kill([node])
        site.serve([node])
        return "keeps crashing" in readiness(site, node, "sickness")

    assert not any(crash() for _ in range(4))
    eventually("a failed /readyz", crash)
    wait_back(site, node)
    site.restart(node)
    assert metric(node, 'spine_member_sick{cause="looping"}') == 0


@pytest.mark.full
@pytest.mark.parametrize("state", [FULL, HUNG, WELL], ids=["full", "hung", "looping"])
def test_autopilot_rebuilds_the_replicas_of_a_sick_member(site, disks, state):
    sick, other = site.nodes[:2]
    site.add_storage(sick.zone)
    site.wait_serving()
    if sick.name not in holders(site):
        sick = site.nodes[-1]
    site.ok("autopilot", "enable", "--dead-after", "5s")

    def is_rebuilt():
        if state == WELL:
            site.kill([sick])
            site.serve([sick])
        put(site, other, "made")
        return sick.name not in holders(site)

    with disks.making(sick, state):
        eventually("the rebuild", is_rebuilt, pause=1)
