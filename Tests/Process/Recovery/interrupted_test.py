"""An online restore that is killed at each of its stages, and then repeated, aborted or replaced by another."""

import subprocess
import time
from contextlib import closing
from typing import NamedTuple

import pytest
from Harness.calls import PATIENCE, http
from Harness.checks import check
from lib import processes, records
from lib.backups import endpoints, now, wait_archived
from Recovery.relay import kill_at
from Recovery.support import content, manifests

KEYS = [b"a/1", b"m/1", b"t/1"]
# The restore is killed when the cluster has executed this call for the nth time. It fills `default`, `fhir`, `later`
# and the three shards of `people`, in that order.
STAGES = [("BeginRestore", 1), ("Create", 1), ("Create", 2), ("BeginRestore", 4), ("BeginRestore", 6), ("IngestRestoreRows", 3),
          ("FinishRestore", 4), ("FinishRestore", 6), ("ActivateRestore", 1), ("ActivateRestore", 5)]


def connect(cluster, keyspace):
    return closing(records.Client(cluster.nodes[0].endpoint, keyspace))


def write(cluster, keyspace, value):
    with connect(cluster, keyspace) as client:
        for key in KEYS:
            client.write([records.put(key, value, [(b"value", value)])], timeout=30)


def state(site, cluster):
    """The records of each keyspace, which must all serve."""
    found = {}
    for keyspace in site.ctl.json("keyspace", "list", *endpoints(cluster)):
        name = keyspace["name"].split(".")[0]
        if name != "system":
            with connect(cluster, name) as client:
                found[name] = client.query([records.clause((b"value", "prefix", b""))])
    return found


class Backup(NamedTuple):
    """The arguments that restore an earlier time and the latest one, and the state at each."""

    to_early: list
    early: dict
    to_latest: list
    latest: dict


@pytest.fixture(scope="module")
def backup(module_site):
    """The latest state has another keyspace and other shards."""
    site, repository = module_site, module_site.path("repository")
    source = site.cluster()
    source.ok("keyspace", "create", "people", "--replicas", 1, "--sharded", "--partition-segments", 1)
    write(source, "people", b"early")
    write(source, "default", b"early")
    source.ok("shard", "split", "people", "--at", "m/")
    source.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    moment, early = now(), state(site, source)
    time.sleep(0.05)
    wait_archived(site.ctl, source, PATIENCE)
    source.ok("keyspace", "create", "later", "--replicas", 1)
    source.ok("shard", "split", "people", "--at", "t/")
    for keyspace in ("default", "later", "people"):
        write(source, keyspace, b"late")
    wait_archived(site.ctl, source, PATIENCE)
    latest = state(site, source)
    source.kill()
    restore = ["backup", "restore", repository, *site.identity]
    return Backup([*restore, "--to-time", moment], early, [*restore, "--latest"], latest)


def repeat(site, backup, target, _):
    site.ctl.ok(*backup.to_latest, *endpoints(target))
    assert state(site, target) == backup.latest


def abort(site, backup, target, stage):
    if stage[0] == "ActivateRestore":
        assert "already serves" in site.ctl.fails("backup", "abort-restore", *endpoints(target))
    else:
        assert site.ctl.json("backup", "abort-restore", *endpoints(target))
        assert not any(state(site, target).values())
    repeat(site, backup, target, stage)


def discard(site, backup, target, stage):
    assert "--discard-interrupted" in site.ctl.fails(*backup.to_early, *endpoints(target))
    if stage[0] == "ActivateRestore":
        assert "already serves" in site.ctl.fails(*backup.to_early, "--discard-interrupted", *endpoints(target))
        repeat(site, backup, target, stage)
        return
    site.ctl.ok(*backup.to_early, "--discard-interrupted", *endpoints(target))
    # A keyspace that the restore had only created cannot be told from one that the operator has.
    assert state(site, target) == backup.early | ({"later": []} if stage == ("Create", 1) else {})
    site.ctl.ok("backup", "create", site.path("point"), *endpoints(target))


SHORT = [(("IngestRestoreRows", 3), repeat)]


@pytest.mark.parametrize(("stage", "follow"), [
    pytest.param(stage, follow, id=f"{stage[0]}-{stage[1]}-{follow.__name__}",
                 marks=() if (stage, follow) in SHORT else pytest.mark.full)
    for stage in STAGES for follow in (repeat, abort, discard)])
def test_a_killed_restore_can_be_completed(site, backup, stage, follow):
    with check(f"killed after {stage[0]} {stage[1]}: {follow.__name__}"):
        target = site.cluster()
        kill_at(site, target, stage, backup.to_latest)
        follow(site, backup, target, stage)


def test_the_first_keyspace_serves_while_the_others_stay_closed(module_site, backup):
    site, target = module_site, module_site.cluster()
    words = [*backup.to_latest, "--first", "people"]

    def statuses(path):
        return {http("GET", f"{node.client}/{path}")[0] for node in target.nodes}

    kill_at(site, target, ("IngestRestoreRows", 1), words)
    assert statuses("readyz") == {503}
    # The three shards of `people` are open.
    kill_at(site, target, ("ActivateRestore", 3), words)
    processes.wait_until("a ready member", lambda: 200 in statuses("readyz"), PATIENCE, 0.2)
    assert statuses("health") == statuses("readyz/linearizable_read") == {503}
    with connect(target, "people") as client:
        assert client.query([records.clause((b"value", "prefix", b""))]) == backup.latest["people"]
    for keyspace in ("default", "later"):
        assert "restor" in site.ctl.fails("get", "a/1", "--keyspace", keyspace, *endpoints(target))
    assert "already serves" in site.ctl.fails("backup", "abort-restore", *endpoints(target))
    repository = site.path("repository")
    target.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, target, PATIENCE)
    assert "keyspace people serves, after" in site.ctl.ok(*words, *endpoints(target)).stderr
    assert state(site, target) == backup.latest
    wait_archived(site.ctl, target, PATIENCE)
    target.kill()
    with check("the backups that began meanwhile have the later keyspaces too"), site.restored(repository, "--latest") as again:
        assert state(site, again) == backup.latest


@pytest.mark.full
@pytest.mark.parametrize("stage", [
    ("Create", 1), ("BeginRestore", 2), ("IngestRestoreRows", 2), ("FinishRestore", 3), ("ActivateRestore", 1)], ids=str)
def test_a_killed_restore_into_a_running_cluster(site, backup, stage):
    target, repository, renaming = site.cluster(), site.path("repository"), ["--keyspace", "people", "--as", "past"]
    write(target, "default", b"live")
    live = state(site, target)
    target.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, target, PATIENCE)
    kill_at(site, target, stage, [*backup.to_latest, *renaming])
    first_point = site.ctl.json("backup", "list", "--repository", repository)["points"][0]["sequence"]
    target.restart(target.nodes[0])
    with check("it stays closed, and does not pass for an empty keyspace"):
        target.refuses("get", "t/1", "--keyspace", "past", saying="being restored")
        target.refuses("put", "t/1", "x", "--keyspace", "past", saying="being restored")
    if stage[0] == "ActivateRestore":
        target.refuses("backup", "abort-restore", saying="already serves")
        wait_archived(site.ctl, target, PATIENCE)
        partial = site.ctl.ok("backup", "restore", repository, *site.identity, "--latest", "--data-dir", site.path("data"))
        assert "unavailable: past." in partial.stderr and partial.stdout.count("past.") == 1
    else:
        with check("it is reported, and backups continue without it"):
            assert {row["name"]: row["status"] for row in target.json("keyspace", "list")}["past"] == "restoring"
            assert "is being restored" in target.run("doctor", "--output", "json").stdout
            wait_archived(site.ctl, target, PATIENCE)
            assert "past" not in target.ok("backup", "create", site.path("point"))
        with check("an abort deletes it"):
            target.ok("backup", "abort-restore")
            processes.wait_until("the deletion", lambda: "past" not in target.ok("keyspace", "list"), PATIENCE, 0.3)
        kill_at(site, target, ("BeginRestore", 1), [*backup.to_early, *renaming])
        target.refuses(*backup.to_latest, *renaming, saying="--discard-interrupted")
        kill_at(site, target, stage, [*backup.to_latest, *renaming, "--discard-interrupted"])
    # The time that a run prints continues it. This one fails at once, because its name is taken.
    target.ok("keyspace", "create", "taken", "--replicas", 1)
    printed = target.refuses(*backup.to_latest, *renaming[:-1], "taken", saying="exists already")
    target.ok("keyspace", "delete", "taken", "--confirm", "taken")
    target.ok(*backup.to_latest[:-1], "--to-time", printed.split("--to-time ")[1].split()[0], *renaming)
    target.ok("shard", "split", "past", "--at", "c/")
    assert state(site, target) == live | {"past": backup.latest["people"]}
    wait_archived(site.ctl, target, PATIENCE)
    whole = {group["name"] for path in manifests(repository) for group in content(path)["keyspaces"] if group.get("isRestored")}
    assert len(whole) == 3
    with site.restored(repository, "--latest", "--point", first_point) as restored:
        assert state(site, restored) == state(site, target)


def test_each_member_loads_its_own_replicas(site, backup):
    target = site.cluster()
    target.add_storage("z2")
    target.wait_serving()
    target.refuses(*backup.to_latest, "--member", "n1", saying="--by-members")
    with subprocess.Popen(target.ctl().command(*backup.to_latest, "--by-members"), stderr=subprocess.PIPE, text=True) as coordinator:
        try:
            assert next(line for line in coordinator.stderr if "waiting for" in line).endswith("n1, n2\n")
            target.refuses(*backup.to_early, "--member", "n1", saying="the same target")
            target.refuses(*backup.to_latest, "--member", "n9", saying="only n1, n2")
            holders = {group["name"]: group["replicas"][0]["name"] for row in target.json("keyspace", "list")
                       for group in row.get("shards") or [row] if row["name"] != "system"}
            for member in ("n2", "n1"):
                target.refuses("get", "a/1", "--keyspace", "people", saying="being restored")
                own = {name for name, holder in holders.items() if holder == member}
                # It cannot have read what this copy lacks.
                copy = site.copy(backup.to_latest[2])
                for group in (group for path in manifests(copy) for group in content(path)["keyspaces"]):
                    for pack in group["packs"] if group["name"] in holders.keys() - own else []:
                        (copy / "packs" / f"{pack['sha256']}.age").unlink()
                assert {row["name"] for row in target.json("backup", "restore", copy, *backup.to_latest[3:], "--member", member)} == own
            assert coordinator.wait(PATIENCE) == 0, coordinator.stderr.read()
        finally:
            coordinator.kill()
    assert state(site, target) == backup.latest


def test_only_the_chosen_keyspaces_are_restored(module_site, backup):
    site, target = module_site, module_site.cluster()
    assert "no keyspace later at that time" in site.ctl.fails(*backup.to_early, "--keyspace", "later", *endpoints(target))
    assert '"people.2" is not such a name' in site.ctl.fails(*backup.to_latest, "--keyspace", "people.2", *endpoints(target))
    assert "no keyspace default" in site.ctl.fails(*backup.to_latest, "--keyspace", "people", "--first", "default", *endpoints(target))
    assert "leaves out default, fhir\n" in site.ctl.ok(*backup.to_latest, "--keyspace", "people, later", *endpoints(target)).stderr
    target.refuses("get", "a/1", saying="was not restored")
    point = site.path("point")
    target.ok("backup", "create", point)
    with check("an aborted later restore leaves them closed, and a whole one fills only them"):
        kill_at(site, target, ("IngestRestoreRows", 1), backup.to_latest)
        target.ok("backup", "abort-restore")
        target.refuses("get", "a/1", saying="was not restored")
        target.ok(*backup.to_latest)
        assert state(site, target) == backup.latest
    target.kill()
    second = site.clusters.new(nodes=1)
    site.ctl.ok("backup", "restore", point, "--keyspace", "later", "--data-dir", second.nodes[0].data)
    assert http("GET", f"{second.serve().nodes[0].fhir}/Patient/a")[0] == 503
    for name in ("default", "fhir"):
        second.ok("backup", "open-empty", "--keyspace", name)
    assert state(site, second) == {"default": backup.latest["fhir"], "fhir": backup.latest["fhir"], "later": backup.latest["later"]}
    second.kill()
