"""Backups, restores, reverts and drills of a sharded keyspace, across splits and merges."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from Harness.calls import PATIENCE, failure, http
from Harness.checks import check
from lib import records
from lib.backups import endpoints, wait_archived
from Recovery.replay_test import Plan, basic, enable, put
from Recovery.support import content, manifests, moment, values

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
        with connect(source) as client:
            damaged = client.open_snapshot(3600)
            revert(site, source, start)
            for key in (KEYS[0], KEYS[-1]):
                assert "a revert has undone writes" in failure(client.at, damaged, "get", key=key)[1]
        assert [record["value"] for record in state(site, source)["records"]] == [record["value"] for record in expected["records"]]


def restore_stopped_member(site, source):
    with check("a stopped member's directory gives a point with its shards"):
        expected, point = state(site, source), site.path("point")
        with connect(source) as client:
            held = client.open_snapshot(3600)
        source.stop()
        site.ctl.ok("backup", "create", point, "--data-dir", source.nodes[0].data, "--recipient", site.recipient)
        with site.restored(point) as restored, connect(restored) as client:
            assert "the keyspace was restored" in failure(client.at, held, "get", key=KEYS[0])[1]
            assert state(site, restored) == expected


def test_two_shards_are_reverted_and_restored(site):
    source, _ = make_source(site)
    revert_all_shards(site, source)
    restore_stopped_member(site, source)


def transact(cluster, value, *keys):
    with connect(cluster) as client:
        client.transact([records.put(key, value) for key in keys], timeout=PATIENCE)


def points_beside_a_writer(site, source):
    """The writer's numbers go to `a` and `z` together, and then to `b` and `y` in turn."""
    stop = threading.Event()

    def count():
        with connect(source) as client:
            for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                for keys in ([b"a", b"z"], [b"b"], [b"y"]):
                    client.transact([records.put(key, b"%d" % number) for key in keys], timeout=PATIENCE)

    transact(source, b"0", b"a", b"z", b"b", b"y")
    clear, sealed = site.path("clear"), site.path("sealed")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(count)
        try:
            source.ok("backup", "create", clear)
            source.ok("backup", "create", sealed, "--recipient", site.recipient)
            repository = enable(site, source)
        finally:
            stop.set()
        writer.result()
    point = next(found for found in map(content, manifests(repository)) if found["kind"] == "point")
    for name, words in (("clear", [clear]), ("sealed", [sealed, *site.identity]), ("scheduled", [repository, *site.identity, "--point", point["sequence"]])):
        source.ok("backup", "restore", *words, "--keyspace", NAME, "--as", name)
        a, b, y, z = map(int, values(source, name).values())
        assert a == z >= b >= y >= a - 1, name
    return repository


def test_transactions_stay_whole(site):
    source = site.cluster()
    source.ok("keyspace", "create", NAME, "--replicas", 1, "--sharded", "--split-at", "m")
    archive = ["--repository", points_beside_a_writer(site, source), *site.identity]
    before, start = values(source, NAME), moment()
    for value, *keys in ((b"1", b"a", b"z"), (b"2", b"z"), (b"3", b"c", b"z"), (b"4", b"d", b"x")):
        transact(source, value, *keys)
    end = moment()
    transact(source, b"later", b"x")
    after = values(source, NAME)
    wait_archived(site.ctl, source, PATIENCE)
    words = ["backup", "revert", *archive, "--from", start, "--to", end, "--keyspace", NAME]

    with check("a revert keeps the transaction of which one record has changed since"):
        plan = source.json(*words, "--dry-run")["plan"]
        for _ in range(2):
            kept = {row["key"]: row["action"] for row in source.json(*words, "--plan", plan)["records"]}
            assert kept == {"d": "keep: transaction", "x": "keep: changed later"}
        assert values(source, NAME) == {**before, b"d": b"4", b"x": b"later"}
    with check("a replay repeats each transaction once"):
        words = ["backup", "replay", *archive, "--after", start, "--until", end, "--keyspace", NAME]
        plan = source.json(*words, "--dry-run")["plan"]
        for _ in range(2):
            done = source.json(*words, "--plan", plan, "--out", site.path("review"))
            assert [done[name] for name in ("replayed", "present", "review")] == [3, 1, 0]
        assert values(source, NAME) == after
    with check("a transaction within one shard stays whole too"):
        start = moment()
        transact(source, b"5", b"e", b"f")
        end = moment()
        transact(source, b"later", b"f")
        wait_archived(site.ctl, source, PATIENCE)
        done = source.json("backup", "revert", *archive, "--from", start, "--to", end, "--keyspace", NAME)
        assert (done["deleted"], done["kept"]) == (0, 2)


@pytest.mark.full
def test_a_bundle_across_partitions_is_reverted_and_replayed_whole(site):
    source = site.cluster(3)
    source.ok("keyspace", "create", "fhir-parts", "--partitions", 4, "--replicas", 1)
    base, repository, start = source.nodes[0].fhir + "-parts", enable(site, source), moment()
    for bundle in "ab":
        entries = [{"request": {"method": "PUT", "url": f"Basic/{bundle}{n}"}, "resource": basic(f"{bundle}{n}", f"Patient/p{n}")} for n in range(6)]
        assert http("POST", base, {"resourceType": "Bundle", "type": "transaction", "entry": entries}, content_type="application/fhir+json")[0] == 200
    end, originals = moment(), [json.loads(http("GET", f"{base}/Basic/a{n}")[1]) for n in range(6)]
    put(base, basic("b0", "Patient/p0", language="cy"))
    wait_archived(site.ctl, source, PATIENCE)
    archive = ["--repository", repository, *site.identity]
    plan = Plan(site.ctl, site.path("review"), *archive, "--after", start)
    with site.restored(repository, "--to-time", start, nodes=3) as restored:
        assert plan.apply(endpoints(restored)) == ((3, 0, 0), {})
        for original in originals:
            url = f"{restored.nodes[0].fhir}-parts/Basic/{original['id']}/_history/{original['meta']['versionId']}"
            assert json.loads(http("GET", url)[1]) == original
    words = ["backup", "revert", *archive, "--from", start, "--to", end]
    done = source.json(*words)
    assert (done["deleted"], done["kept"]) == (6, 6)
    history = json.loads(http("GET", f"{base}/Basic/_history")[1])["entry"]
    assert len({entry["response"]["lastModified"] for entry in history if entry["request"]["method"] == "DELETE"}) == 1
    assert source.json(*words, "--allow-partial-transactions")["deleted"] == 5
    assert plan.apply(endpoints(source)) == ((2, 1, 0), {})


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
        site.ctl.ok("backup", "restore", repository, *site.identity, "--latest", *endpoints(target))
        assert state(site, target) == expected
        site.ctl.ok("shard", "merge", NAME, "--shard", expected["shards"][0][0], *endpoints(target))
        site.ctl.ok("shard", "split", NAME, "--at", "g/", *endpoints(target))
        assert state(site, target)["histories"] == expected["histories"]
        point = site.path("point")
        site.ctl.ok("backup", "create", point, *endpoints(target))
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
        site.ctl.ok("backup", "verify", repository, *site.identity)
        folder = site.path("report")
        site.ctl.ok("backup", "drill", "run", "--repository", repository, *site.identity, "--report-dir", folder)
        report = content(folder / "report.json")
        assert report["passed"] and f"{NAME}." in str(report), report
    restore_stopped_member(site, source)
