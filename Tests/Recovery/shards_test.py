"""Backups, restores, reverts and drills of a sharded keyspace, across splits and merges."""

from contextlib import closing

import pytest
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import records
from lib.backups import endpoints, wait_archived
from Recovery.support import content, moment

NAME = "people"
KEYS = [b"%c/%d" % (letter, number) for letter in b"agmt" for number in range(3)]


def connect(cluster):
    return closing(records.Client(cluster.nodes[0].endpoint, NAME))


def write(cluster, value, keys=KEYS):
    with connect(cluster) as client:
        for key in keys:
            client.write([records.put(key, value, [(b"value", value)])], timeout=30)


def state(site, cluster):
    shards = site.ctl.json("shard", "list", NAME, *endpoints(cluster))
    with connect(cluster) as client:
        return {"shards": [(shard["number"], shard["first_key"]) for shard in shards["shards"]], "partition": shards["partition"],
                "records": client.query([records.clause((b"value", "prefix", b""))]), "histories": [client.versions(key) for key in KEYS]}


def make_source(site):
    """Two shards, and their archive."""
    source, repository = site.cluster(3), site.path("repository")
    source.ok("keyspace", "create", NAME, "--sharded", "--partition-segments", 1)
    source.ok("retention", "set", "--all", "--keyspace", NAME)
    write(source, b"first")
    source.ok("shard", "split", NAME, "--at", "m/")
    source.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    return source, repository


def revert(site, source, start):
    end = moment()
    wait_archived(site.ctl, source, PATIENCE)
    words = ["backup", "revert", "--from", start, "--to", end, *site.identity, "--keyspace", NAME, *endpoints(source)]
    site.ctl.ok(*words, "--plan", site.ctl.json(*words, "--dry-run")["plan"])


def revert_all_shards(site, source):
    with check("a revert undoes writes in all shards"):
        expected, start = state(site, source), moment()
        write(source, b"damage")
        revert(site, source, start)
        assert [record["value"] for record in state(site, source)["records"]] == [record["value"] for record in expected["records"]]


def restore_stopped_member(site, source):
    with check("a stopped member's directory gives a point with its shards"):
        expected, point = state(site, source), site.path("point")
        source.stop()
        site.ctl.ok("snapshot", "create", point, "--data-dir", source.nodes[0].data, "--recipient", site.recipient)
        with site.restored(point) as restored:
            assert state(site, restored) == expected


def test_two_shards_are_reverted_and_restored(site):
    source, _ = make_source(site)
    revert_all_shards(site, source)
    restore_stopped_member(site, source)


@pytest.mark.full
def test_backups_follow_splits_and_merges(site):
    source, repository = make_source(site)

    write(source, b"second")
    before_split, two = moment(), state(site, source)
    wait_archived(site.ctl, source, PATIENCE)

    with check("times on both sides of a split restore their own shards"):
        source.ok("shard", "split", NAME, "--at", "t/")
        write(source, b"third")
        wait_archived(site.ctl, source, PATIENCE)
        for words, expected in ((["--to-time", before_split], two), (["--latest"], state(site, source))):
            with site.restored(repository, *words) as restored:
                assert state(site, restored) == expected
    with check("merged shards, whose revisions overlap, restore online, and split and merge there"):
        write(source, b"fourth", KEYS[:3])
        source.ok("shard", "merge", NAME, "--shard", state(site, source)["shards"][0][0])
        write(source, b"fifth", KEYS[::2])
        wait_archived(site.ctl, source, PATIENCE)
        expected, target = state(site, source), site.cluster(3)
        site.ctl.ok("snapshot", "restore", repository, *site.identity, "--latest", *endpoints(target))
        assert state(site, target) == expected
        site.ctl.ok("shard", "merge", NAME, "--shard", expected["shards"][0][0], *endpoints(target))
        site.ctl.ok("shard", "split", NAME, "--at", "g/", *endpoints(target))
        assert state(site, target)["histories"] == expected["histories"]
        point = site.path("point")
        site.ctl.ok("snapshot", "create", point, *endpoints(target))
        expected = state(site, target)
        target.kill()
        with site.restored(point) as restored:
            assert state(site, restored) == expected
    with check("a revert and the timeline cross a split, and none of this took a new point"):
        expected, start = state(site, source)["records"], moment()
        write(source, b"damage", KEYS[:6])
        source.ok("shard", "split", NAME, "--at", "g/")
        write(source, b"damage", KEYS[3:])
        revert(site, source, start)
        assert {record["key"]: record["value"] for record in state(site, source)["records"]} == {record["key"]: record["value"] for record in expected}
        assert site.ctl.json("backup", "timeline", "--repository", repository, *site.identity)["gaps"] == []
        listed = site.ctl.json("backup", "list", "--repository", repository)
        assert (len(listed["points"]), len(listed["restorable"])) == (1, 1), listed
    revert_all_shards(site, source)
    with check("the repository verifies, and a drill passes"):
        wait_archived(site.ctl, source, PATIENCE)
        site.ctl.ok("snapshot", "verify", repository, *site.identity)
        folder = site.path("report")
        site.ctl.ok("drill", "run", "--repository", repository, *site.identity, "--report-dir", folder)
        report = content(folder / "report.json")
        assert report["passed"] and f"{NAME}." in str(report), report
    restore_stopped_member(site, source)
