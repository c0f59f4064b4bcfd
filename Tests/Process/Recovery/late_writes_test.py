"""A write that commits long after its timestamp is in its period all the same (docs/reference/recovery.md, "Revert")."""

import json
import re
import subprocess
from contextlib import contextmanager, suppress

import grpc
import pytest
from Durability.sickdisk import HUNG
from Harness.checks import check
from Harness.faults import Faults
from lib import backups, processes
from lib.spinectl import Spinectl

PATIENCE = 120


class Scene:
    """A cluster with backups, and a keyspace whose only replica is on a disk that can hang."""

    def __init__(self, clusters):
        self.cluster = cluster = clusters.new(nodes=1, sandbox=False)
        self.faults, identity, self.spinectl = Faults(cluster), clusters.folder / "identity.txt", Spinectl(clusters.binaries)
        self.folder, self.repository = clusters.folder, clusters.folder / "repository"
        self.archive = ["--repository", self.repository, "--identity", identity]
        cluster.serve()
        self.slow = cluster.add_storage("z2")
        cluster.wait_serving()
        for name in ("one", "two", "three"):
            cluster.ok("keyspace", "create", name, "--replicas", 1)
        self.name = next(name for name in ("one", "two", "three") if self.slow.name in cluster.ok("keyspace", "list").split(name)[1].splitlines()[0])
        cluster.ok("backup", "enable", *self.archive[:2], "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
        cluster.ok("put", "--keyspace", self.name, "allergy", "latex")
        backups.wait_archived(self.spinectl, cluster)
        self.ctl = cluster.ctl(cluster.nodes[0])
        self.signer = self.ctl.json("backup", "status")["signer"]

    @contextmanager
    def late_write(self, seconds):
        """Yields a period of two writes, once the archive is so many seconds beyond it. The second commits afterwards."""
        start = backups.now()
        self.cluster.ok("put", "forged", "yes")
        with self.faults.making(self.slow, HUNG):
            with suppress(grpc.RpcError):
                self.cluster.client(self.slow, self.name).put(b"allergy", b"none", timeout=1)
            end = backups.now()
            processes.wait_until("the archive to pass the period",
                                 lambda: backups.seconds_between(end, self.ctl.json("backup", "status")["archived_through"]) > seconds, PATIENCE)
            yield start, end

    def begin(self, *words):
        return subprocess.Popen(self.ctl.command(*words), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def planning(self, start, end):
        return ["recover", "plan", self.folder / "incident", *self.archive, "--signer", self.signer, "--exclude", f"{start}..{end}", "--output", "json"]

    def running(self, planned):
        return ["recover", "run", self.folder / "incident", *self.archive[2:], "--plan", planned["planSha256"]]

    def allergy(self):
        return self.cluster.ok("get", "--keyspace", self.name, "allergy")


def finished(process):
    output, warnings = process.communicate(timeout=PATIENCE)
    assert process.returncode == 0 and "may lack" not in output + warnings, (output, warnings)
    return output


def test_a_revert_and_a_restore_find_a_write_that_took_over_ten_seconds_to_commit(clusters):
    scene = Scene(clusters)
    cluster, archive, spinectl = scene.cluster, scene.archive, scene.spinectl
    with scene.late_write(10) as (start, end):
        period = [*archive, "--from", start, "--to", end]
        with check("without the cluster, a report that may lack the write says so, and fails"):
            said = spinectl.run("backup", "impact", *period, "--output", "json")
            assert said.returncode == 1 and "may lack the period's last writes" in said.stderr, said
            assert "complete only through" in json.loads(said.stdout)["summary"]["unproved"]
        impact, revert = scene.begin("backup", "impact", *period), scene.begin("backup", "revert", *period)
        with suppress(subprocess.TimeoutExpired):
            revert.wait(2)
    assert "done: 1 restored, 1 deleted" in finished(revert)
    assert "allergy" in finished(impact)
    assert "latex" in scene.allergy()
    assert "may lack" not in spinectl.ok("backup", "impact", *period).stderr
    with check("a restore to the period's end has the write"):
        cluster.ok("backup", "restore", scene.repository, *archive[2:], "--to-time", end, "--keyspace", scene.name, "--as", "then")
        assert "none" in cluster.ok("get", "--keyspace", "then", "allergy")
    with check("a revert that cannot know fails"):
        cluster.ok("backup", "disable")
        last = spinectl.json("backup", "list", *archive[:2])["restorable"][-1]["to"]
        for verb in ("revert", "impact"):
            cluster.refuses("backup", verb, *archive, "--from", last, "--to", last, saying="(backups are disabled)")
    with check("the report of a restore needs no cluster, and names the time after which writes may be missing"):
        assert re.search(r"may lack the source's writes after 20\S+Z;", spinectl.ok("backup", "impact", *archive, "--to-time", start).stdout)


@pytest.mark.full
def test_a_recovery_plan_waits_for_a_late_write(clusters):
    scene = Scene(clusters)
    with scene.late_write(2) as period:
        planning = scene.begin(*scene.planning(*period))
        with suppress(subprocess.TimeoutExpired):
            planning.wait(8)
    planned = json.loads(finished(planning))
    assert "allergy" in (scene.folder / "incident/impact/all.csv").read_text()
    assert scene.ctl.ok(*scene.running(planned)).stdout.splitlines()[-1] == "recovered"
    assert "latex" in scene.allergy()


@pytest.mark.full
def test_a_late_write_that_is_never_archived_keeps_a_revert_from_ending_as_recovered(clusters):
    scene = Scene(clusters)
    with scene.late_write(2) as period:
        scene.ctl.ok("backup", "disable")
    processes.wait_until("the late write", lambda: "none" in scene.allergy(), PATIENCE)
    planned = json.loads(scene.ctl.ok(*scene.planning(*period)).stdout)
    assert "may lack the period's last writes (backups are disabled)" in str(planned["plan"]["warnings"])
    assert "1 unaccounted difference" in scene.ctl.fails(*scene.running(planned))
    assert "allergy" in (scene.folder / "incident/differences.csv").read_text()


@pytest.mark.full
def test_a_recovery_without_its_source_says_what_may_be_missing(clusters):
    scene = Scene(clusters)
    start = backups.now()
    scene.cluster.ok("put", "forged", "yes")
    end = backups.now()
    backups.wait_archived(scene.spinectl, scene.cluster)
    scene.cluster.kill()
    new = clusters.serving(nodes=1)
    planned = json.loads(new.ok(*scene.planning(start, end), "--new-repository", scene.folder / "new-repository"))
    (missing,) = (each for each in planned["plan"]["warnings"] if "may lack the source's writes after 20" in each)
    assert missing in new.json(*scene.running(planned))["steps"][-1]["tasks"]
    assert "latex" in new.ok("get", "--keyspace", scene.name, "allergy")
