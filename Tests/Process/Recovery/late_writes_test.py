"""A write that commits long after its timestamp is in its period all the same (docs/reference/recovery.md, "Revert")."""

import subprocess
from contextlib import suppress

import grpc
from Durability.sickdisk import HUNG
from Harness.checks import check
from Harness.faults import Faults
from lib import backups, processes
from lib.spinectl import Spinectl

PATIENCE = 120


def test_a_revert_and_a_restore_find_a_write_that_took_over_ten_seconds_to_commit(clusters):
    cluster = clusters.new(nodes=1, sandbox=False)
    faults, identity, spinectl = Faults(cluster), clusters.folder / "identity.txt", Spinectl(clusters.binaries)
    repository = clusters.folder / "repository"
    archive = ["--repository", repository, "--identity", identity]
    cluster.serve()
    slow = cluster.add_storage("z2")
    cluster.wait_serving()
    for name in ("one", "two", "three"):
        cluster.ok("keyspace", "create", name, "--replicas", 1)
    name = next(name for name in ("one", "two", "three") if slow.name in cluster.ok("keyspace", "list").split(name)[1].splitlines()[0])
    cluster.ok("backup", "enable", *archive[:2], "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
    cluster.ok("put", "--keyspace", name, "allergy", "latex")
    backups.wait_archived(spinectl, cluster)

    def archived():
        return cluster.json("backup", "status", at=cluster.nodes[0])["archived_through"]

    start = backups.now()
    with faults.making(slow, HUNG):
        with suppress(grpc.RpcError):
            cluster.client(slow, name).put(b"allergy", b"none", timeout=1)
        end = backups.now()
        processes.wait_until("ten seconds after the period", lambda: backups.seconds_between(end, archived()) > 10, PATIENCE)
        period = [*archive, "--from", start, "--to", end]
        assert "may lack the period's last writes" in spinectl.ok("backup", "impact", *period).stderr
        revert = subprocess.Popen(cluster.ctl(cluster.nodes[0]).command("backup", "revert", *period),
                                  stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        with suppress(subprocess.TimeoutExpired):
            revert.wait(2)
    output, warnings = revert.communicate(timeout=PATIENCE)
    assert revert.returncode == 0 and "done: 1 restored" in output and "may lack" not in warnings, (output, warnings)
    assert "latex" in cluster.ok("get", "--keyspace", name, "allergy")
    assert "may lack" not in spinectl.ok("backup", "impact", *period).stderr
    with check("a restore to the period's end has the write"):
        cluster.ok("backup", "restore", repository, *archive[2:], "--to-time", end, "--keyspace", name, "--as", "then")
        assert "none" in cluster.ok("get", "--keyspace", "then", "allergy")
    with check("a revert that cannot know fails"):
        cluster.ok("backup", "disable")
        last = spinectl.json("backup", "list", *archive[:2])["restorable"][-1]["to"]
        cluster.refuses("backup", "revert", *archive, "--from", last, "--to", last, saying="(backups are disabled)")
