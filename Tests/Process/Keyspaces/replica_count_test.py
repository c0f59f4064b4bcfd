"""Changing a keyspace's replica count, and creating one already split (docs/operations/keyspaces.md, shards.md)."""

import re

import pytest
from Durability.sickdisk import readiness
from Harness.calls import eventually
from Harness.checks import check
from Keyspaces.support import assert_no_errors_logged, placements
from lib import backups, processes

KEYS = [b"a/1", b"g/1", b"p/1", b"z/1"]


def wait_count(site, name, count):
    def is_reached():
        row = site.json("keyspace", "show", name)
        return row["status"] == "ready" and all(
            (group["replicas_wanted"], sum(replica["state"] == "serving" for replica in group["replicas"])) == (count, count)
            for group in row.get("shards") or [row])

    eventually(f"{count} replicas of {name}", is_reached)


def set_count(site, names, count):
    for name in names:
        assert site.json("keyspace", "set", name, "--replicas", count)["replicas_wanted"] == count
    for name in names:
        wait_count(site, name, count)


def write(site, name, value):
    for key in KEYS:
        site.ok("put", key.decode(), value, "--keyspace", name)


def assert_holds(site, name, value):
    for key in KEYS:
        assert value in site.ok("get", key.decode(), "--keyspace", name)


def boundaries(site, name):
    return [shard["first_key"] for shard in site.json("shard", "list", name)["shards"]]


@pytest.fixture(scope="module")
def site(module_sites):
    site = module_sites()
    site.ok("keyspace", "create", "fixed", "--sharded")
    return site


@pytest.mark.parametrize(("words", "message"), [
    ("fixed --replicas 2", "1, 3 or 5 replicas, not 2"), ("fixed --replicas 5", "and there are 3"),
    ("fixed.1 --replicas 1", "name keyspace fixed"), ("default --replicas 1", "built in"),
    ("audit_1 --replicas 1", "audit group"), ("absent --replicas 1", "absent")])
def test_a_bad_count_changes_nothing(site, words, message):
    site.refuses("keyspace", "set", *words.split(), saying=message)
    assert site.json("keyspace", "show", "fixed")["replicas_wanted"] == 3


@pytest.mark.parametrize(("name", "keys", "message"), [
    ("bad", ["a/", ""], "split key 2 is empty"), ("bad", ["a/", "b/", "a/"], "split keys 1 and 3 are the same"),
    ("bad", ["a/b"], "split key 1: the key is inside a partition"), ("bad", ["k" * 1025], "at most 1024 bytes"),
    ("bad", [f"{number}/" for number in range(64)], "at most 63 split keys"), ("fhir-bad", ["a/"], "cannot be sharded")])
def test_bad_split_keys_create_nothing(site, name, keys, message):
    site.refuses("keyspace", "create", name, "--sharded", "--partition-segments", 1,
                 *(word for key in keys for word in ("--split-at", key)), saying=message)
    assert not any(group.startswith(name) for group in placements(site))


def test_a_keyspace_is_created_split_and_all_its_shards_grow(site):
    site.ok("keyspace", "create", "events", "--sharded", "--replicas", 1, "--split-at", "m")
    assert boundaries(site, "events") == ["", "m"]
    write(site, "events", "kept")
    set_count(site, ["events"], 3)
    assert_holds(site, "events", "kept")


def test_a_lower_count_does_not_keep_a_replica_that_has_just_stopped(site):
    site.ok("keyspace", "create", "shrunk", "--sharded", *(word for key in "bcdef" for word in ("--split-at", key)))
    for key in "abcdef":
        site.ok("put", key, "kept", "--keyspace", "shrunk")
    planner = site.leader("system")
    dead = next(node for node in site.nodes if node is not planner)
    processes.suspend(dead.pid)
    try:
        site.ok("keyspace", "set", "shrunk", "--replicas", 1, at=planner)
        eventually("the plan", lambda: re.search("leaving|retired", site.ok("keyspace", "show", "shrunk", at=planner)))
    finally:
        site.kill([dead])
    wait_count(site, "shrunk", 1)
    for key in "abcdef":
        assert "kept" in site.ok("get", key, "--keyspace", "shrunk")
        site.ok("put", key, "later", "--keyspace", "shrunk")
    site.serve([dead])


@pytest.mark.full
@pytest.mark.parametrize("has_elected", [True, False])
def test_a_member_without_a_replica_knows_that_a_change_has_lost_its_majority(clusters, has_elected):
    def shards():
        return site.json("keyspace", "show", "stuck", at=observer)["shards"]

    site = clusters.serving(nodes=1)
    if not has_elected:
        site.flags = [*site.flags, "--election-timeout", 50_000]
    observer, (kept, *lost) = site.nodes[0], [site.add_storage(zone) for zone in ("z1", "z2", "z3")]
    site.wait_serving()
    site.ok("keyspace", "create", "stuck", "--sharded", *(f"--split-at={key}" for key in "bcdefghijkl"), at=observer)
    for key in "abcdefghijkl" if has_elected else "":
        site.ok("put", key, "kept", "--keyspace", "stuck")
    for node in lost:
        processes.suspend(node.pid)
    try:
        site.ok("keyspace", "set", "stuck", "--replicas", 1, at=observer)
        eventually("a shard that is to stay on the running member", lambda: any(
            [replica["name"] for replica in shard["replicas"] if replica["state"] == "serving"] == [kept.name] for shard in shards()))
    finally:
        site.kill(lost)
    names = {shard["name"] for shard in shards()}
    eventually("the answer", lambda: set(site.json("zones", at=observer)["safety"]["unavailable"]) == names, pause=0.5)
    assert {shard["status"] for shard in shards()} == {"unavailable"}
    with check("a member that restarts does not wait for the leaders of those shards"):
        site.restart(kept)
        eventually("readiness", lambda: readiness(site, kept, "replicas") == "ok")


@pytest.mark.full
def test_counts_change_under_backups_and_restores_have_the_count_of_their_time(site, clusters, spinectl, tmp_path):
    repository, identity = tmp_path / "repository", tmp_path / "identity.txt"
    names = ["scripts", "people", "fhir-gp"]
    site.ok("keyspace", "create", "scripts", "--replicas", 1)
    site.ok("keyspace", "create", "fhir-gp", "--partitions", 2)
    site.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
    backups.wait_archived(spinectl, site)
    with check("a keyspace is created with its shards, which the archive follows"):
        site.ok("keyspace", "create", "people", "--sharded", "--partition-segments", 1, "--split-at", "p/", "--split-at", "g/")
        assert boundaries(site, "people") == ["", "g/", "p/"]
        for name in names[:2]:
            write(site, name, "early")
        backups.wait_archived(spinectl, site)
        early = backups.now()
    with check("plain, sharded and partitioned keyspaces grow and shrink with their data"):
        set_count(site, names[1:], 1)
        set_count(site, names[:1], 3)
        for name in names[:2]:
            assert_holds(site, name, "early")
            write(site, name, "late")
    with check("a merge gives the new shard the new count"):
        site.ok("shard", "merge", "people", "--shard", 1)
        wait_count(site, "people", 1)
        backups.wait_archived(spinectl, site)
    for target, value, counts, keys in ((["--to-time", early], "early", [1, 3, 3], ["", "g/", "p/"]), (["--latest"], "late", [3, 1, 1], ["", "p/"])):
        with check(f"an offline restore has the {value} counts"):
            restored = clusters.new(nodes=1)
            spinectl.ok("backup", "restore", repository, "--identity", identity, *target, "--data-dir", restored.nodes[0].data)
            restored.serve()
            eventually("the keyspaces", lambda r=restored: len(r.json("keyspace", "list")) > 3)
            assert [restored.json("keyspace", "show", name)["replicas_wanted"] for name in names] == counts
            assert boundaries(restored, "people") == keys
            for name in names[:2]:
                assert_holds(restored, name, value)
            restored.kill()
    with check("a restore into the running cluster has the latest count"):
        site.ok("backup", "restore", repository, "--identity", identity, "--latest", "--keyspace", "people", "--as", "copy")
        wait_count(site, "copy", 1)
        assert_holds(site, "copy", "late")
    assert_no_errors_logged(site)


@pytest.mark.full
def test_five_replicas_shrink_to_the_running_ones(sites):
    site = sites()
    site.wait_serving([site.add_storage(zone) for zone in ("z1", "z2")])
    site.ok("zones", "require", 2)
    site.ok("keyspace", "create", "scripts", "--replicas", 1)
    write(site, "scripts", "kept")
    set_count(site, ["scripts"], 5)
    storage = site.nodes[3:]
    site.kill(storage)
    eventually("the outage", lambda: site.json("keyspace", "show", "scripts")["status"] == "degraded")
    set_count(site, ["scripts"], 3)
    assert_holds(site, "scripts", "kept")
    site.serve(storage)
    site.refuses("keyspace", "set", "scripts", "--replicas", 1, saying="writes must reach 2 zones")
    site.ok("zones", "require", 1)
    set_count(site, ["scripts"], 1)
    assert_holds(site, "scripts", "kept")
    write(site, "scripts", "single")


@pytest.mark.full
def test_a_mirror_continues_through_changes_of_both_counts(sites):
    source, target = sites(), sites()
    words = ["--from", ",".join(source.endpoints), "--keyspace", "scripts"]
    source.ok("keyspace", "create", "scripts")
    target.ok("keyspace", "create", "scripts", "--replicas", 1)
    write(source, "scripts", "early")
    follower = processes.start_owned(target.ctl().command("mirror", "start", *words), target.folder / "mirror.log")
    try:
        eventually("the copy", lambda: "closed" in target.run("get", "a/1", "--keyspace", "scripts").stderr)
        set_count(source, ["scripts"], 1)
        set_count(target, ["scripts"], 3)
        write(source, "scripts", "late")
        assert follower.poll() is None
        target.ok("mirror", "cutover", *words)
    finally:
        follower.kill()
        follower.wait()
    assert_holds(target, "scripts", "late")
