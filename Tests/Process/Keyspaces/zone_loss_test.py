"""A zone is lost while a replica moves, or a member is replaced, within it (docs/decisions/0040-placed-keyspaces.md)."""

import threading

import grpc
import pytest
from Harness.calls import PATIENCE, eventually
from Harness.checks import check, sized
from Harness.cluster import log
from Keyspaces.support import DOCTOR_SKIPS, JOINING, SERVING, placements, wait_placed

NAME = "allergies"


def put(site, keyspace, key):
    """Through a member outside the zone."""
    def is_written():
        try:
            return site.client(site.founders[1], keyspace).put(key, b"v")
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), error
            return None

    eventually(f"a write to {keyspace}", is_written)


def lose_zone(site, words, condition, keyspaces, key):
    """Runs a command, kills zone z1 as soon as the condition holds, writes without the zone, and starts it again."""
    zone = [node for node in site.nodes if node.zone == "z1"]
    command = threading.Thread(target=lambda: site.run(*words, at=site.founders[1]), daemon=True)
    command.start()
    try:
        eventually("the moment to lose the zone", condition, pause=0.001)
        for node in zone:
            node.process.kill()
        site.kill(zone)
        for keyspace in keyspaces:
            put(site, keyspace, key)
    finally:
        site.start([node for node in zone if not node.running()])
        command.join()


@pytest.fixture
def site(sites):
    """Zone z1 has a voter with a replica of the keyspace, and a storage member without one."""
    site = sites()
    site.ok("keyspace", "create", NAME)
    site.add_storage("z1")
    site.wait_serving()
    return site


def test_a_keyspace_outlives_the_zone_of_a_moving_replica(site):
    source, target = site.founders[0], site.nodes[3]
    keys = []
    for state, word in [(SERVING, "serves"), (JOINING, "joins"), (SERVING, "serves")][:sized(1, 3)]:
        with check(f"the keyspace outlives the zone when its new replica on {target.name} {word}, and the move ends"):
            keys.append(b"%d" % len(keys))

            def has_state(name=target.name, state=state):
                return placements(site)[NAME].get(name, {}).get("state", 0) >= state

            lose_zone(site, ["member", "drain", source.name], has_state, [NAME], keys[-1])
            wait_placed(site, "the move", lambda counts, old=source.name: old not in counts and len(counts) == 3)
            site.ok("member", "drain", source.name, "--undo")
            site.wait_serving()
            with_replica = site.connect(target, NAME)
            assert [kv["key"] for kv in with_replica.get(b"\0", range_end=b"\0")["kvs"]] == keys
        source, target = target, source


@pytest.mark.full
def test_built_in_keyspaces_outlive_the_zone_of_a_replacement(site):
    """the built-in keyspaces outlive the zone when a successor gets its vote, and the replacement ends"""
    site.ok("member", "drain", "n1")
    wait_placed(site, "the move", lambda counts: "n1" not in counts)
    site.ok("member", "drain", "n1", "--undo")
    old, new = site.founders[0], site.new_node("z1")
    added = site.json("member", "add", new.name, "--standby", "--peer-urls", new.peer, "--zone", new.zone)
    site.join(new, added["options"])
    site.wait_serving()
    words = ["member", "replace", old.name, "--with", new.name]
    eventually("the standby", lambda: site.run(*words, "--dry-run").returncode == 0)
    client = site.connect(new)
    lose_zone(site, words, lambda: not client.status()["isLearner"], ["default"], b"k")
    assert old.process.wait(PATIENCE) >= 0 and "removed from the cluster" in log(old)
    site.nodes.remove(old)
    site.kill([site.founders[2]])
    put(site, "default", b"needs the successor's vote")


@pytest.mark.full
def test_the_runbook_for_a_lost_zone(site):
    """docs/operations/zones.md, "Lose a zone", with storage members"""
    site.wait_serving([site.add_storage("z1")])
    with check("doctor, zones and the metric show a zone with three of five replicas"):
        site.ok("keyspace", "create", "five", "--replicas", 5)
        assert "losing zone z1 would stop writes to keyspace five" in site.run("doctor", "--skip", DOCTOR_SKIPS).stdout
        zones = site.json("zones")
        assert zones["zones"][0]["answering"] == ["n1", "n4", "n5"]
        assert zones["safety"]["needed_zones"] == [{"name": "z1", "keyspaces": ["five"]}]
        assert b"\nspine_zone_loss_tolerated 0\n" in site.get(f"{site.founders[0].client}/metrics", 30)
        site.ok("keyspace", "delete", "five", "--confirm", "five")
    with check("the replacements of an evacuated zone's members are not drained, and take its replicas"):
        wait_placed(site, "the placement")
        lost = [node for node in site.nodes if node.zone == "z1"]
        site.kill(lost)
        eventually("the evacuation", lambda: site.run("zone", "evacuate", "z1").returncode == 0)
        for old in lost:
            new = site.new_node("z4")
            site.join(new, site.json("member", "replace", old.name, "--name", new.name, "--peer-urls", new.peer, "--zone", "z4")["options"])
            eventually(f"the removal of {old.name}", lambda old=old: old.peer not in site.ok("member", "list"), pause=0.5)
        assert "drained" not in site.ok("member", "list")
        eventually("a clean report", lambda: site.run("doctor", "--skip", DOCTOR_SKIPS).returncode == 0)
