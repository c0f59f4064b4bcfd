"""Drains, zone evacuation, replacements and autopilot on real processes (docs/operations/membership.md)."""

import shutil
import time

from Operations import operated
from Operations.operated import Checks, etcd, eventually, get, log, metric


def check_drains(checks, cluster):
    leader = eventually("a leader", lambda: etcd.leader_of(cluster.nodes))
    second, third = [node for node in cluster.nodes if node is not leader]
    with checks.check("a dry run names the steps and changes nothing"):
        said = cluster.spinectl("member", "drain", leader.name, "--dry-run").stdout
        assert f"keyspace default off {leader.name}" in said and "no further failure" in said, said
        assert "drained" not in cluster.listed()[leader.name] and get(leader, "/readyz")[0] == 200
    with checks.check("a drained member leads nothing and is not ready, also after a restart; clients see no error"):
        with cluster.load(cluster.nodes):
            cluster.spinectl("member", "drain", leader.name)
            eventually("the drained member to know", lambda: cluster.leads(leader) == 0)
            assert "[-]drain failed" in get(leader, "/readyz")[1]
            cluster.stop([leader])
            cluster.start([leader])
            cluster.wait_serving([leader])
        assert [get(leader, path)[0] for path in ("/readyz", "/readyz?exclude=drain", "/livez")] == [503, 200, 200]
        assert [metric(node, "spine_member_drained") for node in (leader, second)] == [1, 0]
        assert "started, drained" in cluster.spinectl("member", "list").stdout
    with checks.check("a drain that would cost the quorum is refused, in a dry run too"):
        cluster.refuses("member", "drain", second.name, saying="a quorum needs 2 of the voters")
        cluster.refuses("zone", "evacuate", second.zone, "--dry-run", saying="a quorum needs 2 of the voters")
    with checks.check("unknown members and zones are named"):
        cluster.refuses("member", "drain", "n9\x1b[2J", saying="no member has the name or ID n9\\u{1B}[2J; the members are")
        cluster.refuses("zone", "evacuate", "z9", saying="the zones are z1, z2, z3")
    with checks.check("a drain is undone, by ID too"):
        cluster.spinectl("member", "drain", "--undo", cluster.listed()[leader.name]["id"])
        eventually("readiness", lambda: get(leader, "/readyz")[0] == 200)
    with checks.check("an evacuated zone leads nothing although it is preferred, and leads again afterwards"):
        cluster.spinectl("zones", "prefer", third.zone)
        report = cluster.json("zone", "evacuate", third.zone)
        assert report["members"] == [cluster.listed()[third.name]["id"]], report
        eventually("the evacuated member to know", lambda: cluster.leads(third) == 0 and get(third, "/readyz")[0] == 503)
        cluster.spinectl("zones", "evacuate", third.zone, "--undo")
        with cluster.load(cluster.nodes):
            eventually("the preferred zone to lead", lambda: etcd.leader_of(cluster.nodes) is third)
        cluster.spinectl("zones", "prefer", "--none")
    with checks.check("no member is drained while another is down"):
        cluster.kill([third])
        cluster.wait_serving([leader, second])
        cluster.refuses("member", "drain", second.name, saying="this would leave 1 running")
        cluster.start([third])
        cluster.wait_settled(cluster.nodes)


def check_replacements(checks, cluster):
    first, second, third = cluster.nodes
    cluster.spinectl("put", "allergy", "penicillin")
    with checks.check("a running member is not replaced in place, and options that conflict are refused"):
        cluster.refuses("member", "replace", first.name, saying="the member is running")
        cluster.refuses("member", "replace", first.name, "--with", second.name, saying="only a standby or learner")
        cluster.refuses("member", "replace", first.name, "--peer-urls", second.peer, "--name", "x", saying="already exists")
        cluster.refuses("member", "replace", first.name, "--peer-urls", "http://h:1", "--name", "n2", saying="has this name")
        cluster.refuses("member", "replace", first.name, "--peer-urls", "http://h:1", saying="needs --name", code=64)
        cluster.refuses("member", "replace", first.name, "--peer-urls", ",", "--name", "x", saying="names no URL", code=64)
    with checks.check("a member that lost its disk is replaced in place, with the printed flags"):
        old = cluster.listed()[first.name]["id"]
        cluster.kill([first])
        shutil.rmtree(first.data)
        cluster.wait_serving([second, third])
        with cluster.load([second, third]):
            assert cluster.json("member", "replace", first.name, "--dry-run")["replaced"] == old
            assert cluster.listed()[first.name]["id"] == old
            report = cluster.json("member", "replace", first.name)
            cluster.join(first, report["options"])
            cluster.wait_settled(cluster.nodes)
        assert cluster.listed()[first.name]["id"] == report["id"] != old and "--zone z1" in report["options"], report
        assert "penicillin" in cluster.spinectl("get", "allergy", at=[first]).stdout
    with checks.check("a running member stays a voter until its successor votes, through a restart of every node"):
        new = cluster.new_node()
        report = cluster.json("member", "replace", second.name, "--peer-urls", new.peer, "--name", new.name)
        cluster.kill()
        cluster.start()
        cluster.wait_serving()
        listed = cluster.listed()
        assert set(listed[second.name]["groups"].values()) == {"voter"} and listed[report["id"]]["replaces"] == report["replaced"]
        with cluster.load([first, third]):
            cluster.join(new, report["options"])
            cluster.wait_settled([first, new, third])
        assert second.process.wait(60) == 0
        cluster.nodes.remove(second)


def add_standby(cluster, zone):
    node = cluster.new_node()
    node.zone = zone
    cluster.join(node, cluster.json("member", "add", node.name, "--standby", "--peer-urls", node.peer, "--zone", zone)["options"])
    return node


def check_autopilot(checks, cluster):
    voters = {row["zone"]: node for row in cluster.json("autopilot")["voters"] for node in cluster.nodes if node.name == row["name"]}
    with checks.check("autopilot is off at first, and shows which voters have a standby"):
        standbys = [add_standby(cluster, "z1"), add_standby(cluster, "z2")]
        cluster.wait_settled(voters.values(), standbys)
        status = cluster.json("autopilot", "status")
        assert {row["zone"]: row["standbys"] for row in status["voters"]} == {
            "z1": [standbys[0].name], "z2": [standbys[1].name], "z3": []} and not status["enabled"], status
        cluster.refuses("autopilot", "enable", "--dead-after", "1s", saying="from 5s to 7d", code=64)
    with checks.check("a standby replaces a running voter on request"):
        cluster.spinectl("member", "replace", voters["z2"].name, "--with", standbys[1].name, at=[voters["z1"]])
        assert voters["z2"].process.wait(60) == 0
        cluster.nodes.remove(voters["z2"])
        voters["z2"] = standbys.pop()
        cluster.wait_settled(voters.values(), standbys)
    with checks.check("autopilot leaves alone a drained voter, and one without a standby in its zone"):
        assert cluster.json("autopilot", "enable", "--dead-after", "5s")["deadAfterSeconds"] == 5
        cluster.spinectl("member", "drain", voters["z1"].name)
        for zone in ("z1", "z3"):
            cluster.stop([voters[zone]])
            time.sleep(11)
            cluster.start([voters[zone]])
            cluster.wait_settled(voters.values(), standbys)
        cluster.spinectl("member", "drain", "--undo", voters["z1"].name)
    with checks.check("autopilot replaces a dead voter with the standby of its zone; the voter cannot return"):
        dead, voters["z1"] = voters["z1"], standbys.pop()
        cluster.kill([dead])
        with cluster.load([voters["z2"], voters["z3"]]):
            cluster.wait_settled(voters.values())
        assert sum(metric(node, "spine_autopilot_replacements_total") for node in voters.values()) == 1
        cluster.start([dead])
        dead.process.wait(60)
        assert "has been removed from the cluster" in log(dead) and (dead.data / "removed").exists()
        assert not cluster.json("autopilot", "disable")["enabled"]


def main():
    binaries = operated.binaries()
    checks = Checks("maintenance")
    with operated.running(binaries) as cluster:
        check_drains(checks, cluster)
        check_replacements(checks, cluster)
        check_autopilot(checks, cluster)
    with (checks.check("at cluster level 1 only an in-place replacement is possible"),
          operated.running(binaries, ["--max-cluster-level", "1"]) as cluster):
        first = cluster.nodes[0]
        cluster.refuses("member", "drain", first.name, saying="needs cluster level 2")
        cluster.refuses("autopilot", "enable", saying="needs cluster level 2")
        cluster.stop([first])
        shutil.rmtree(first.data)
        cluster.join(first, cluster.json("member", "replace", first.name)["options"])
        cluster.wait_settled(cluster.nodes)
    checks.finish()


if __name__ == "__main__":
    main()
