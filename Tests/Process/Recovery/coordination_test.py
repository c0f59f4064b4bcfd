"""Replicas upload their own groups' backups, and a group that stalls delays only itself."""

import json
import os
import re

import pytest
from Harness.calls import PATIENCE, eventually, http
from Harness.checks import check
from lib import processes
from lib.backups import now, wait_archived
from lib.cluster import http_get
from Recovery.support import client, complete, covered_by_group, manifests, moment, values


def uploaded(node):
    return int(re.search(r"^spine_backup_uploaded_bytes_total (\d+)$", http_get(f"{node.client}/metrics", 10).decode(), re.MULTILINE)[1])


def enable(site, cluster):
    repository = site.path("repository")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    return repository


def fill(cluster, keyspace, count):
    connection = client(cluster, keyspace)
    for number in range(count):
        connection.call("Put", {"key": b"%d" % number, "value": os.urandom(10_000)}, 30)
    connection.close()


def wait_archived_except(repository, lost):
    """Waits until exactly the groups in `lost` are behind the present moment."""
    end = moment()
    processes.wait_until(f"the archive of all groups but {sorted(lost)}", lambda: lost == {
        name for name, covered in covered_by_group(manifests(repository)[-1]).items() if covered <= end}, PATIENCE, 0.3)


def test_a_stalled_keyspace_delays_only_itself(site):
    cluster = site.cluster(1)
    # The next keyspace then goes to the member that has none.
    cluster.ok("keyspace", "create", "scripts", "--replicas", 1)
    storage = cluster.add_storage("z2")
    cluster.wait_serving()
    cluster.ok("keyspace", "create", "notes", "--replicas", 1)
    assert [replica["name"] for row in cluster.json("keyspace", "list") if row["name"] == "notes" for replica in row["replicas"]] == [storage.name]
    fill(cluster, "notes", 10)
    repository = enable(site, cluster)
    voter = cluster.founders
    with check("the member with the replica uploads it"):
        assert uploaded(storage) > 100_000 > uploaded(voter[0])
    cluster.ok("put", "--keyspace", "notes", "a", "before")
    wait_archived(site.ctl, cluster, PATIENCE)
    cluster.kill([storage])
    with check("the alarm names the keyspace, and the status claims nothing after it"):
        stalled = now()
        alarm = processes.wait_until("the alarm", lambda: cluster.json("backup", "status", at=voter).get("alarm"), PATIENCE, 0.3)
        assert "the archive of notes has been stalled since" in alarm
        assert "the archive of notes" in cluster.run("doctor", "--output", "json", at=voter).stdout
        assert cluster.json("backup", "status", at=voter)["archived_through"] < stalled
    cluster.ok("put", "a", "good", at=voter)
    start = moment()
    cluster.ok("put", "a", "bad", at=voter)
    end = moment()
    wait_archived_except(repository, {"notes"})
    with check("the restorable period ends where the stalled keyspace stands"):
        [period] = site.ctl.json("backup", "list", "--repository", repository)["restorable"]
        assert period["to"] == complete(manifests(repository)[-1]) < stalled
    with check("--latest has the other keyspaces' later writes, and names the one that is behind"):
        restore = ["backup", "restore", repository, *site.identity, "--data-dir"]
        assert "keyspace notes is archived only through" in site.ctl.ok(*restore, site.path("data"), "--latest").stderr
        with site.restored(repository, "--latest") as restored:
            assert (values(restored), values(restored, "notes")[b"a"]) == ({b"a": b"bad"}, b"before")
    with check("a later time is refused for the whole cluster, but another keyspace can be restored and reverted"):
        assert "keyspace notes is archived only through" in site.ctl.fails(*restore, site.path("data"), "--to-time", start)
        with site.restored(repository, "--to-time", start, "--keyspace", "default") as restored:
            assert values(restored) == {b"a": b"good"}
        revert = ["backup", "revert", "--from", start, "--to", end, *site.identity, "--keyspace", "default"]
        cluster.ok(*revert, "--plan", cluster.json(*revert, "--dry-run", at=voter)["plan"], at=voter)
        assert values(cluster) == {b"a": b"good"}
    with check("once it is back, the whole outage can be restored from the first point"):
        cluster.start([storage])
        wait_archived(site.ctl, cluster, PATIENCE)
        listed = site.ctl.json("backup", "list", "--repository", repository)
        assert (len(listed["points"]), len(listed["restorable"])) == (1, 1), listed
        with site.restored(repository, "--to-time", start) as restored:
            assert (values(restored), values(restored, "notes")[b"a"]) == ({b"a": b"good"}, b"before")


@pytest.mark.full
def test_a_keyspace_with_a_lost_shard_returns_with_the_later_writes_of_the_others(site):
    cluster = site.cluster(1)
    storage, voter = cluster.add_storage("z2"), cluster.founders
    cluster.wait_serving()
    cluster.ok("keyspace", "create", "notes", "--replicas", 1, "--sharded", "--split-at", "m")
    shards = next(row for row in cluster.json("keyspace", "list") if row["name"] == "notes")["shards"]
    keys = {shard["replicas"][0]["name"]: key for shard, key in zip(shards, "az", strict=True)}
    lost, kept = keys[storage.name], keys[voter[0].name]
    cluster.ok("put", "--keyspace", "notes", lost, "before")
    repository = enable(site, cluster)
    cluster.kill([storage])
    processes.wait_until("the alarm", lambda: cluster.json("backup", "status", at=voter).get("alarm"), PATIENCE, 0.3)
    cluster.ok("put", "--keyspace", "notes", kept, "after", at=voter)
    wait_archived_except(repository, {shard["name"] for shard in shards if shard["replicas"][0]["name"] == storage.name})
    restore = ["backup", "restore", repository, *site.identity, "--keyspace", "notes", "--as"]
    result = cluster.run(*restore, "copy", "--latest", at=voter)
    assert result.returncode == 0, result
    expected = {lost.encode(): b"before", kept.encode(): b"after"}
    assert values(cluster, "copy") == expected
    with check("the printed target gives the same under the old name"):
        cluster.ok("keyspace", "delete", "notes", "--confirm", "notes", at=voter)
        cluster.ok("member", "remove", cluster.ids[storage.name], at=voter)
        processes.wait_until("the deletion", lambda: all(row["name"] != "notes" for row in cluster.json("keyspace", "list", at=voter)), PATIENCE, 0.3)
        cluster.ok(*restore, "notes", *re.search(r"--manifest-sha256 \w+", result.stderr)[0].split(), at=voter)
        assert values(cluster, "notes") == expected


@pytest.mark.full
def test_a_base_with_a_lost_partition_returns_with_the_later_writes_of_the_others(site):
    def put(key, family):
        resource = {"resourceType": "Patient", "id": key, "name": [{"family": family}]}
        return http("PUT", f"{voter[0].fhir}-parts/Patient/{key}", resource, content_type="application/fhir+json")[0] in (200, 201)

    def found(family):
        status, text = http("GET", f"{voter[0].fhir}-copy/Patient?family={family}")
        return status == 200 and {entry["resource"]["id"] for entry in json.loads(text).get("entry", [])}

    cluster, keys = site.cluster(1), {f"p{number}" for number in range(12)}
    voter = cluster.founders
    cluster.add_storage("z2")
    cluster.add_storage("z3")
    cluster.wait_serving()
    cluster.ok("keyspace", "create", "fhir-parts", "--partitions", 3, "--replicas", 1)
    for key in keys:
        eventually("a write", lambda key=key: put(key, "Before"))
    shards = next(row for row in cluster.json("keyspace", "list") if row["name"] == "fhir-parts")["shards"]
    holders = [shard["replicas"][0]["name"] for shard in shards]
    # Every write needs the definitions in the first partition.
    victim = next(node for node in cluster.nodes[1:] if node.name in holders and node.name != holders[0])
    lost = {key for number, name in enumerate(holders, 1) if name == victim.name
            for key in re.findall(r"Patient/(\w+)", cluster.ok("get", "Patient/", "--prefix", "--keyspace", f"fhir-parts.{number}"))}
    assert set() < lost < keys
    repository = enable(site, cluster)
    cluster.kill([victim])
    eventually("the alarm", lambda: cluster.json("backup", "status", at=voter).get("alarm"))
    assert all(put(key, "After") for key in keys - lost)
    wait_archived_except(repository, {shard["name"] for shard in shards if shard["replicas"][0]["name"] == victim.name})
    cluster.ok("backup", "restore", repository, *site.identity, "--keyspace", "fhir-parts", "--as", "fhir-copy", "--latest", at=voter)
    assert (eventually("the base", lambda: found("before")), found("after")) == (lost, keys - lost)


@pytest.mark.full
def test_six_members_share_the_uploads(site):
    cluster = site.cluster(3)
    for zone in ("z1", "z2", "z3"):
        cluster.add_storage(zone)
    cluster.wait_serving()
    names = [f"part{number}" for number in range(12)]
    for name in names:
        cluster.ok("keyspace", "create", name)
        fill(cluster, name, 100)
    enable(site, cluster)
    shares = [uploaded(node) for node in cluster.nodes]
    assert sum(shares) > 12_000_000 and max(shares) < 0.4 * sum(shares), shares
