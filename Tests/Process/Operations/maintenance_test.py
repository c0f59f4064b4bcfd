"""Drains, zone evacuation, replacements and autopilot on real processes (docs/operations/membership.md)."""

import shutil
import time

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import etcd
from Operations.operated import get, leads, listed, load, metric, refuses, settled, wait_settled


def test_drain_and_undo(clusters):
    cluster = settled(clusters)
    leader = cluster.leader()
    second, _ = [node for node in cluster.nodes if node is not leader]
    with check("a dry run names the steps and changes nothing"):
        said = cluster.ok("member", "drain", leader.name, "--dry-run")
        assert f"keyspace default off {leader.name}" in said and "no further failure" in said, said
        assert "drained" not in listed(cluster)[leader.name] and get(leader, "/readyz")[0] == 200
    with check("a drained member leads nothing and is not ready, also after a restart; clients see no error"):
        with load(cluster, cluster.nodes):
            cluster.ok("member", "drain", leader.name)
            eventually("the drained member to know", lambda: leads(leader) == 0)
            assert "[-]drain failed" in get(leader, "/readyz")[1]
            cluster.stop([leader])
            cluster.serve([leader])
        assert [get(leader, path)[0] for path in ("/readyz", "/readyz?exclude=drain", "/livez")] == [503, 200, 200]
        assert [metric(node, "spine_member_drained") for node in (leader, second)] == [1, 0]
        assert "started, drained" in cluster.ok("member", "list")
    with check("a drain that would cost the quorum is refused, in a dry run too"):
        refuses(cluster, "member", "drain", second.name, saying="a quorum needs 2 of the voters")
        refuses(cluster, "zone", "evacuate", second.zone, "--dry-run", saying="a quorum needs 2 of the voters")
    with check("unknown members and zones are named"):
        refuses(cluster, "member", "drain", "n9\x1b[2J", saying="no member has the name or ID n9\\u{1B}[2J; the members are")
        refuses(cluster, "zone", "evacuate", "z9", saying="the zones are z1, z2, z3")
    with check("a drain is undone, by ID too"):
        cluster.ok("member", "drain", "--undo", listed(cluster)[leader.name]["id"])
        eventually("readiness", lambda: get(leader, "/readyz")[0] == 200)


@pytest.mark.full
def test_zone_evacuation(clusters):
    cluster = settled(clusters)
    leader = cluster.leader()
    second, third = [node for node in cluster.nodes if node is not leader]
    with check("an evacuated zone leads nothing although it is preferred, and leads again afterwards"):
        cluster.ok("zones", "prefer", third.zone)
        report = cluster.json("zone", "evacuate", third.zone)
        assert report["members"] == [listed(cluster)[third.name]["id"]], report
        eventually("the evacuated member to know", lambda: leads(third) == 0 and get(third, "/readyz")[0] == 503)
        cluster.ok("zones", "evacuate", third.zone, "--undo")
        with load(cluster, cluster.nodes):
            eventually("the preferred zone to lead", lambda: etcd.leader_of(cluster.nodes) is third)
        cluster.ok("zones", "prefer", "--none")
    with check("no member is drained while another is down"):
        cluster.kill([third])
        cluster.wait_serving([leader, second])
        refuses(cluster, "member", "drain", second.name, saying="this would leave 1 running")
        cluster.start([third])
        wait_settled(cluster, cluster.nodes)


@pytest.mark.full
def test_replacements(clusters):
    cluster = settled(clusters)
    first, second, third = cluster.nodes
    cluster.ok("put", "allergy", "penicillin")
    with check("a running member is not replaced in place, and options that conflict are refused"):
        refuses(cluster, "member", "replace", first.name, saying="the member is running")
        refuses(cluster, "member", "replace", first.name, "--with", second.name, saying="only a standby or learner")
        refuses(cluster, "member", "replace", first.name, "--peer-urls", second.peer, "--name", "x", saying="already exists")
        refuses(cluster, "member", "replace", first.name, "--peer-urls", "http://localhost:1", "--name", "n2", saying="has this name")
        refuses(cluster, "member", "replace", first.name, "--peer-urls", "http://h:1", saying="needs --name", code=64)
        refuses(cluster, "member", "replace", first.name, "--peer-urls", ",", "--name", "x", saying="names no URL", code=64)
    with check("a member that lost its disk is replaced in place, with the printed flags"):
        old = listed(cluster)[first.name]["id"]
        cluster.kill([first])
        shutil.rmtree(first.data)
        cluster.wait_serving([second, third])
        with load(cluster, [second, third]):
            assert cluster.json("member", "replace", first.name, "--dry-run")["replaced"] == old
            assert listed(cluster)[first.name]["id"] == old
            report = cluster.json("member", "replace", first.name)
            cluster.join(first, report["options"])
            wait_settled(cluster, cluster.nodes)
        assert listed(cluster)[first.name]["id"] == report["id"] != old and "--zone z1" in report["options"], report
        assert "penicillin" in cluster.ok("get", "allergy", at=[first])
    with check("a running member stays a voter until its successor votes, through a restart of every node"):
        new = cluster.new_node()
        report = cluster.json("member", "replace", second.name, "--peer-urls", new.peer, "--name", new.name)
        cluster.kill()
        cluster.start()
        cluster.wait_serving()
        rows = listed(cluster)
        assert set(rows[second.name]["groups"].values()) == {"voter"} and rows[report["id"]]["replaces"] == report["replaced"]
        with load(cluster, [first, third]):
            cluster.join(new, report["options"])
            wait_settled(cluster, [first, new, third])
        assert second.process.wait(60) == 0
        cluster.nodes.remove(second)


def add_standby(cluster, zone):
    node = cluster.new_node(zone)
    cluster.join(node, cluster.json("member", "add", node.name, "--standby", "--peer-urls", node.peer, "--zone", zone)["options"])
    return node


@pytest.mark.full
def test_standbys_and_autopilot(clusters):
    cluster = settled(clusters)
    voters = {row["zone"]: node for row in cluster.json("autopilot")["voters"] for node in cluster.nodes if node.name == row["name"]}
    with check("autopilot is off at first, and shows which voters have a standby"):
        standbys = [add_standby(cluster, "z1"), add_standby(cluster, "z2")]
        wait_settled(cluster, voters.values(), standbys)
        status = cluster.json("autopilot", "status")
        assert {row["zone"]: row["standbys"] for row in status["voters"]} == {
            "z1": [standbys[0].name], "z2": [standbys[1].name], "z3": []} and not status["enabled"], status
        refuses(cluster, "autopilot", "enable", "--dead-after", "1s", saying="from 5s to 7d", code=64)
    with check("a standby replaces a running voter on request"):
        cluster.ok("member", "replace", voters["z2"].name, "--with", standbys[1].name, at=[voters["z1"]])
        assert voters["z2"].process.wait(60) == 0
        cluster.nodes.remove(voters["z2"])
        voters["z2"] = standbys.pop()
        wait_settled(cluster, voters.values(), standbys)
    with check("autopilot leaves alone a drained voter, and one without a standby in its zone"):
        assert cluster.json("autopilot", "enable", "--dead-after", "5s")["deadAfterSeconds"] == 5
        cluster.ok("member", "drain", voters["z1"].name)
        for zone in ("z1", "z3"):
            cluster.stop([voters[zone]])
            time.sleep(11)
            cluster.start([voters[zone]])
            wait_settled(cluster, voters.values(), standbys)
        cluster.ok("member", "drain", "--undo", voters["z1"].name)
    with check("autopilot replaces a dead voter with the standby of its zone; the voter cannot return"):
        dead, voters["z1"] = voters["z1"], standbys.pop()
        cluster.kill([dead])
        with load(cluster, [voters["z2"], voters["z3"]]):
            wait_settled(cluster, voters.values())
        assert sum(metric(node, "spine_autopilot_replacements_total") for node in voters.values()) == 1
        cluster.start([dead])
        dead.process.wait(60)
        assert "has been removed from the cluster" in log(dead) and (dead.data / "removed").exists()
        assert not cluster.json("autopilot", "disable")["enabled"]
