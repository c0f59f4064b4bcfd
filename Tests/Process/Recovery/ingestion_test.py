"""Online restores whose rows each replica ingests."""

import base64
import json
import os
import random
import re
import subprocess
import threading
from contextlib import ExitStack, closing, suppress
from typing import NamedTuple

import grpc
import pytest
from Durability import space_test
from Durability.sickdisk import NOT_COMPACTING, SickDisks
from Harness.calls import PATIENCE, eventually, http
from Harness.checks import check
from Harness.cluster import log
from lib import processes
from lib.backups import wait_archived
from lib.cluster import http_get
from Recovery.relay import kill_at, paused_at
from Recovery.support import client, records

INGESTED = "restored rows ingested"
CALL = "IngestRestoreRows"
PATIENTS = int(os.environ.get("SPINE_INGESTED_PATIENTS", "120"))
disk = space_test.disk


def send(node, path, body=None):
    status, text = http("POST" if body else "GET", node.fhir + path, body, content_type="application/fhir+json")
    assert status in (200, 201), text
    return json.loads(text)


def fill(node, base=""):
    for first in range(0, PATIENTS + 40, 40):
        send(node, base, {"resourceType": "Bundle", "type": "batch", "entry": [
            {"request": {"method": "PUT", "url": f"Patient/p{n % PATIENTS}"},
             "resource": {"resourceType": "Patient", "id": f"p{n % PATIENTS}", "name": [{"family": f"Okafor{n % 7}"}],
                          "birthDate": f"{1950 + n % 13}"}} for n in range(first, first + 40)]})
    assert http("DELETE", f"{node.fhir}{base}/Patient/p3")[0] in (200, 204)


def searches(node, base=""):
    return [[entry["resource"] for entry in send(node, f"{base}/Patient{query}&_count=200")["entry"]]
            for query in ("?family=okafor3&_sort=_id", "?birthdate=1951&_sort=_id", "/p1/_history?_format=json")]


def records_soon(cluster, keyspace, node):
    """The member may still be fetching a group snapshot."""
    def read():
        with suppress(grpc.RpcError):
            return records(cluster, keyspace, node)

    return eventually("a read", read)


class Backup(NamedTuple):
    restore: list
    records: dict
    past: dict
    searches: list

    def assert_in(self, cluster):
        """Each member reads its own replica."""
        for index, node in enumerate(cluster.nodes):
            cluster.wait_serving([node])
            assert records_soon(cluster, None, index) == self.records
            assert records(cluster, node=index, revision=6) == self.past
            assert searches(node) == self.searches
            assert "members hold different data" not in log(node)


@pytest.fixture(scope="module")
def backup(module_site):
    """Keyspace `default` takes several parts."""
    site, source, point = module_site, module_site.cluster(), module_site.path("point")
    with closing(client(source)) as connection:
        for number in range(16):
            connection.call("Put", {"key": b"%d" % (number % 9), "value": random.Random(number).randbytes(250_000)}, 30)
    source.etcdctl("put", "lock", "held", "--lease", source.etcdctl("lease", "grant", "3000").split()[1])
    fill(source.nodes[0])
    source.ok("backup", "create", point, "--recipient", site.recipient)
    made = Backup(["backup", "restore", point, *site.identity], records(source), records(source, revision=6), searches(source.nodes[0]))
    source.kill()
    return made


def new_cluster(site, nodes=3, **options):
    return site.cluster(nodes, **options)


def staged_files(cluster):
    return [path for node in cluster.nodes for path in node.data.rglob("*-*.sst")]


def test_each_replica_ingests_the_rows(site, backup):
    target = new_cluster(site)
    target.ok(*backup.restore)
    backup.assert_in(target)
    with check("into the running cluster"):
        target.ok(*backup.restore, "--keyspace", "fhir", "--as", "fhir-ingested")
        assert searches(target.nodes[1], "-ingested") == backup.searches
        assert [log(node).count(INGESTED) for node in target.nodes] == [3, 3, 3]
    with check("keys are counted, and end with their lease"):
        assert json.loads(target.etcdctl("get", "", "--prefix", "--keys-only", "--limit=1", "-w", "json"))["count"] == 10
        target.etcdctl("lease", "revoke", f"{backup.records[b'lock']['lease']:x}")
        assert b"lock" not in records(target)


@pytest.mark.full
@pytest.mark.parametrize("call", [1, 3])
@pytest.mark.parametrize("follow", ["again", "abort"])
def test_a_killed_spinectl(site, backup, call, follow):
    target = new_cluster(site, 1)
    kill_at(site, target, (CALL, call), backup.restore)
    target.refuses("get", "1", saying="being restored")
    assert "an unfinished restore blocks reads and writes" in target.run("doctor", "--output", "json").stdout
    assert bool(staged_files(target)) == (call > 1)
    if follow == "abort":
        target.ok("backup", "abort-restore")
        assert not records(target)
    target.ok(*backup.restore)
    backup.assert_in(target)
    eventually("the removal of the staged files", lambda: not staged_files(target))


@pytest.mark.full
@pytest.mark.parametrize("stage", [(CALL, 1), (CALL, 3), ("FinishRestore", 1)], ids=str)
@pytest.mark.parametrize("fault", ["one stays down", "the leader restarts", "all restart"])
def test_killed_members(site, backup, stage, fault):
    target = new_cluster(site)
    with paused_at(site, target, stage, backup.restore) as resume:
        victims = {"one stays down": target.nodes[2:], "the leader restarts": [target.leader()], "all restart": target.nodes}[fault]
        target.kill(victims)
        if fault != "one stays down":
            target.start(victims)
        target.leader()
        resume()
    if fault == "one stays down":
        target.start(victims)
    backup.assert_in(target)
    eventually("the end of the alarms", lambda: not target.etcdctl("alarm", "list").strip())


@pytest.mark.full
def test_a_running_replica_that_is_left_out_is_not_corrupt(site, backup):
    target = new_cluster(site)
    late = target.nodes[2]
    with paused_at(site, target, (CALL, 3), [*backup.restore, "--keyspace", "default", "--as", "copy"]) as resume:
        target.restart(late)
        assert "a replica is left out" in resume()
    assert records_soon(target, "copy", 2) == backup.records
    eventually("readiness", lambda: http("GET", f"{late.client}/readyz")[0] == 200)
    assert "missed the rows of a restore" in log(late)
    assert not re.search(r"(?i)\bcorrupt\b", log(late)) and not target.etcdctl("alarm", "list").strip()
    assert {"spine_state_rebuilds_total 0", "spine_groups_missing_restored_rows 0"} <= set(http_get(f"{late.client}/metrics", PATIENCE).decode().splitlines())


@pytest.mark.full
def test_a_hung_member_does_not_stop_it(site, backup):
    target = new_cluster(site)
    with paused_at(site, target, (CALL, 3), [*backup.restore, "--keyspace", "default", "--as", "copy"]) as resume:
        processes.suspend(target.nodes[2].process.pid)
        assert "a replica is left out" in resume()
    target.kill(target.nodes[2:])
    target.serve(target.nodes[2:])
    assert records_soon(target, "copy", 2) == backup.records


def level0_trigger(node):
    # RocksDB removes all but the last two of these files.
    options = max(path for path in node.data.rglob("OPTIONS-*") if not path.suffix)
    return int(re.search(r"level0_file_num_compaction_trigger=(\d+)", options.read_text())[1])


@pytest.mark.full
def test_a_failover_and_a_restore_during_a_compaction_backlog(site, backup, folder):
    def write_until_triggers_are(files):
        def write():
            key, value = b"%d" % chance.randrange(10), chance.randbytes(500_000)
            connection.put(key, value, PATIENCE)
            written[key] = value
            return {level0_trigger(node) for node in target.nodes} == {files}

        with closing(target.connect(target.leader("busy"), "busy")) as connection:
            processes.wait_until(f"a trigger of {files} files", write, 120, pause=0.1)

    disks, chance, written = SickDisks(folder), random.Random(1), {}
    target = new_cluster(site, wrap=disks.wrap, flags=["--memtable-bytes", 2 << 20])
    target.ok(*backup.restore)
    target.ok("keyspace", "create", "busy")
    with ExitStack() as backlog:
        for node in target.nodes:
            backlog.enter_context(disks.making(node, NOT_COMPACTING))
        write_until_triggers_are(16)
        with check("a killed leader finds its backlog again, and all members answer"):
            target.kill([leader := target.leader("busy")])
            target.serve([leader])
            write_until_triggers_are(16)
            backup.assert_in(target)
        with paused_at(site, target, (CALL, 1), [*backup.restore, "--keyspace", "fhir", "--as", "fhir-copy"]) as resume:
            # The ingestion waits for room in level 0.
            threading.Timer(3, backlog.close).start()
            assert "a replica is left out" not in resume()
    write_until_triggers_are(4)
    for index, node in enumerate(target.nodes):
        assert searches(node, "-copy") == backup.searches
        assert {key: record["value"] for key, record in records_soon(target, "busy", index).items()} == written


@pytest.mark.full
def test_partitions_move_and_are_archived_afterwards(site):
    key, point, repository = site.path("key"), site.path("point"), site.path("repository")
    key.write_bytes(base64.b64encode(os.urandom(32)))
    key.chmod(0o600)
    cluster = new_cluster(site, 1, flags=["--encryption-key-file", key])
    first = cluster.nodes[0]
    cluster.ok("keyspace", "create", "fhir-parts", "--partitions", 4, "--replicas", 1)
    eventually("the base", lambda: http("GET", first.fhir + "-parts/Patient?family=a")[0] == 200)
    fill(first, "-parts")
    expected = searches(first, "-parts")
    cluster.ok("backup", "create", point, "--recipient", site.recipient)
    cluster.ok("keyspace", "delete", "fhir-parts", "--confirm", "fhir-parts")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    storage = cluster.add_storage("z2")
    cluster.wait_serving()
    with check("the parts are forwarded to a storage member"):
        cluster.ok("backup", "restore", point, *site.identity, "--keyspace", "fhir-parts", "--as", "fhir-past", at=first)
        assert searches(first, "-past") == expected
        assert INGESTED in log(storage)
        assert not [path for path in storage.data.rglob("*.sst") if b"rocksdb.properties" in path.read_bytes()]
    with check("the only replica moves by a group snapshot"):
        cluster.ok("member", "remove", cluster.ids[storage.name], at=first)
        eventually("the member's end", lambda: not storage.running())
        assert searches(first, "-past") == expected
        assert "group snapshot installed" in log(first) and "corrupt" not in log(first)
    cluster.nodes.remove(storage)
    wait_archived(site.ctl, cluster, PATIENCE)
    with site.restored(repository, "--latest", "--allow-unencrypted") as restored:
        eventually("the base", lambda: http("GET", restored.nodes[0].fhir + "-past/Patient?family=a")[0] == 200)
        assert searches(restored.nodes[0], "-past") == expected


@pytest.mark.full
def test_a_new_replica_waits_for_the_rows(site, backup):
    target = new_cluster(site, 1)
    first, added = target.nodes[0], target.new_node()
    kill_at(site, target, (CALL, 3), backup.restore)
    target.join(added, target.json("member", "add", added.name, "--learner", "--peer-urls", added.peer)["options"])
    eventually("the warning", lambda: "a change of replicas waits for a restore" in log(first))
    target.ok(*backup.restore, at=first)
    eventually("the copy", lambda: "group snapshot installed" in log(added))
    eventually("its rows", lambda: target.etcdctl("get", "lock", "--consistency=s", at=added, code=None) == "lock\nheld\n")


@pytest.mark.full
def test_members_load_their_shares(site, backup):
    target = new_cluster(site)
    with subprocess.Popen(target.ctl().command(*backup.restore, "--by-members"), stderr=subprocess.PIPE, text=True) as coordinator:
        try:
            assert any("waiting for this command" in line for line in coordinator.stderr)
            for node in target.nodes[:2]:
                target.ok(*backup.restore, "--member", node.name, at=node)
            assert coordinator.wait(PATIENCE) == 0
        finally:
            coordinator.kill()
    backup.assert_in(target)
    assert [log(node).count(INGESTED) for node in target.nodes] == [2, 2, 2]


@pytest.mark.full
def test_a_restore_that_does_not_fit_is_removed(site, backup):
    target = new_cluster(site, 1, flags=["--quota-backend-bytes", str(3 << 20)])
    target.refuses(*backup.restore, "--keyspace", "default", "--as", "copy", saying="space")
    eventually("the deletion", lambda: "copy" not in target.ok("keyspace", "list") and not staged_files(target))
    target.ok("put", "a", "1")


@pytest.mark.full
@pytest.mark.parametrize("verb", ["restore", "load"])
def test_a_disk_that_fills_during_an_ingestion(disk, site, backup, verb):
    target = new_cluster(site, data_root=lambda node: disk if node.name == "n3" else node.folder,
                         flags=["--disk-reserve-bytes", str(space_test.RESERVE)])
    ballast, file = disk / "ballast", site.path("input").with_suffix(".ndjson")
    file.write_text("\n".join(json.dumps({"resourceType": "Binary", "id": f"b{n}", "contentType": "text/plain",
                                          "data": base64.b64encode(random.Random(n).randbytes(200_000)).decode()}) for n in range(20)))
    name, words, keys = {"restore": ("copy", [*backup.restore, "--keyspace", "default", "--as"], set(backup.records)),
                         "load": ("fhir-copy", ["fhir", "load", file, "--base"], {b"Binary/b%d" % n for n in range(20)})}[verb]
    target.ok("keyspace", "create", "other")
    space_test.wait_reserve(disk)
    with check("it is refused, and leaves nothing"):
        with paused_at(site, target, (CALL, 3), [*words, name]) as resume:
            assert any(disk in path.parents for path in staged_files(target))
            space_test.fill(ballast)
            said = resume(succeeds=False)
        assert "space" in said
        eventually("the deletion", lambda: name not in target.ok("keyspace", "list") and not staged_files(target))
    with check("other keyspaces take writes"):
        space_test.fill(ballast)
        space_test.wait_alarm(target.client())
        for keyspace in (None, "other"):
            space_test.wait_taken(target.client(keyspace=keyspace), PATIENCE)
    with check("with space again, the same command succeeds"):
        ballast.unlink()
        space_test.wait_alarm(target.client(), is_raised=False)
        target.ok(*words, name)
        copies = [records_soon(target, name, index) for index in range(3)]
        assert copies[0] == copies[1] == copies[2] and set(copies[0]) == keys
        assert set(records_soon(target, "other", 2)) == {b"probe"}
        target.assert_running()
