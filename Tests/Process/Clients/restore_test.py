"""Backups and restores with real processes: refusals, the revision jump, failures, the audit trail."""

import json
import queue
import shutil
import signal
import subprocess
from random import Random

import grpc
import pytest
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, fhir, processes, records

SECONDS = 120
# A BeginRestoreRequest: keyspace, restore_id, revision.
BEGIN = b"\x0a\x07default\x12\x01r\x18\x05"


class Site:
    """A running cluster with the tools to use it."""

    def __init__(self, clusters, nodes=1, flags=()):
        self.cluster = clusters.serving(nodes=nodes, flags=flags)
        self.kv = records.Client(self.cluster.endpoints[0])
        self.fhir = fhir.Server(self.cluster.nodes[0].fhir)

    def restore(self, point, *words):
        answer = self.cluster.json("backup", "restore", point, *words)
        return {keyspace["name"]: keyspace for keyspace in answer}

    def put(self, key, value=b"v"):
        return self.kv.put(key, value, timeout=30)["header"]["revision"]

    def update_patient(self, family, status=200, **headers):
        body = {"resourceType": "Patient", "id": "p", "name": [{"family": family}]}
        answer = self.fhir.put("Patient/p", body, **headers)
        assert answer.status == status, answer
        return int(answer.headers["etag"].strip('W/"')) if status < 300 else None

    def watch(self, start):
        """The first response after the creation."""
        requests = queue.Queue()
        requests.put({"create_request": {"key": b"k", "start_revision": start}})
        stream = self.kv.stream("Watch", iter(requests.get, None), timeout=30)
        try:
            assert next(stream)["created"]
            return next(stream)
        finally:
            requests.put(None)
            stream.cancel()

    def expect_logged(self, *words):
        def has_line(node):
            lines = log(node).splitlines()
            return any(all(word in line for word in words) for line in lines)
        processes.wait_until(f"a log line with {words} on every node",
                             lambda: all(map(has_line, self.cluster.nodes)), 30)

    def stop(self):
        self.kv.close()
        self.fhir.close()
        self.cluster.kill()


def expect_compacted(call):
    try:
        call()
    except grpc.RpcError as error:
        assert "compacted" in error.details().lower(), error
    else:
        raise AssertionError("a skipped revision was served")


def with_records(clusters, nodes):
    site = Site(clusters, nodes)
    site.put(b"k", b"old")
    site.update_patient("Old", status=201)
    return site


@pytest.fixture(scope="module")
def point(module_clusters, module_folder):
    """A recovery point with one key and one Patient."""
    source = with_records(module_clusters, nodes=1)
    source.cluster.ok("backup", "create", module_folder / "point")
    source.stop()
    return module_folder / "point"


@pytest.fixture
def site(clusters):
    """Empty, with one node."""
    return Site(clusters)


@pytest.fixture
def source(clusters):
    """Three nodes with one key and one Patient."""
    return with_records(clusters, nodes=3)


def test_refused_restore_changes_nothing(site, point):
    lease = site.kv.call("LeaseGrant", {"TTL": 600}, timeout=30)["ID"]

    def expect_unchanged():
        site.cluster.wait_serving(seconds=10)
        assert site.kv.get(b"k", timeout=30)["header"]["revision"] == 1
        assert site.kv.call("LeaseTimeToLive", {"ID": lease}, timeout=30)["TTL"] > 0

    with check("a refusal by the second keyspace rolls the first one back"):
        copy = shutil.copytree(point, point.with_name("no-room"))
        manifest = json.loads((copy / "manifest.json").read_text())
        manifest["keyspaces"][1]["revision"] = 2 ** 62 + 1
        (copy / "manifest.json").write_text(json.dumps(manifest))
        (copy / "manifest.sha256").write_bytes(
            subprocess.check_output(["sha256sum", "manifest.json"], cwd=copy))
        assert str(2 ** 62 + 1) in site.cluster.run("backup", "restore", copy, code=1).stderr
        expect_unchanged()
        site.expect_logged("restore aborted")
    with check("backup abort-restore frees the keyspace of an interrupted restore"):
        site.kv.raw("/spine.v1.Recovery/BeginRestore", BEGIN, timeout=30).result()
        assert not site.cluster.serves(site.cluster.nodes[0])
        assert "default" in site.cluster.run("backup", "abort-restore", code=0).stdout
        expect_unchanged()
    with check("a restore into a cluster with one Patient changes nothing"):
        site.update_patient("Live", status=201)
        assert "not empty" in site.cluster.run("backup", "restore", point, code=1).stderr
        expect_unchanged()
        assert site.put(b"k") == 2


def test_write_races_with_the_restore(site, point):
    """A write that races with the restore wins or loses in all keyspaces."""
    writer = etcd.Client(site.cluster.endpoints[0], "fhir")
    writer.get(b"other", timeout=30)
    process = subprocess.Popen(site.cluster.ctl().command("backup", "restore", point),
                               stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        # Aims between the begin of `default` and that of `fhir`.
        processes.wait_until(
            "the restore", lambda: "restore" in site.cluster.nodes[0].log_tail(), 30, pause=0)
        try:
            has_won = writer.put(b"other", b"1", timeout=30)["header"]["revision"] == 2
        except grpc.RpcError:
            has_won = False
        assert process.wait(SECONDS) == (1 if has_won else 0)
    finally:
        process.kill()
        writer.close()
    site.cluster.wait_serving(seconds=10)
    assert (site.put(b"k") == 2) == has_won


@pytest.mark.full
def test_revisions_are_never_issued_twice(source, clusters, folder):
    source.cluster.ok("backup", "create", folder / "point")
    point, lost_version, lost = folder / "point", source.update_patient("Lost"), source.put(b"k")
    first = Site(clusters)
    with check("a copied point with stray files and a typed digest restores, with warnings"):
        copy = shutil.copytree(point, folder / "my copy")
        for name in (".DS_Store", "packs/._x.pack", "notes.txt"):
            (copy / name).write_text("x")
        (copy / "lost+found").mkdir()
        (folder / "link").symlink_to(copy)
        digest = (point / "manifest.sha256").read_text()[:64].upper()
        result = first.cluster.run("backup", "restore", f"{folder}/link/", "-o", "json",
                                   "--manifest-sha256", f"sha256:{digest[:32]} {digest[32:]}", code=0)
        assert all(word in result.stderr for word in ("warning", ".DS_Store", "notes.txt")), result
        assert [k["revision"] for k in json.loads(result.stdout)] == [lost - 1, lost_version - 1]
    second = Site(clusters)
    with check("no revision of the source or of another restore is issued again"):
        second.restore(point)
        versions = [site.update_patient("New") for site in (first, second)]
        assert lost_version < versions[0] < versions[1] < 2 ** 53, versions
        for stale in (lost_version, versions[0]):
            second.update_patient("Stale", status=412, **{"If-Match": f'W/"{stale}"'})
        assert second.fhir.get(f"Patient/p/_history/{lost_version}").status == 404
        assert second.fhir.get(f"Patient/p/_history/{lost_version - 1}").status == 200
    first.stop()
    with check("skipped ranges survive a restart and a further backup and restore"):
        kept = second.put(b"k", b"kept")
        second.cluster.kill()
        second.cluster.start()
        second.cluster.wait_serving()
        second.cluster.ok("backup", "create", folder / "later")
        third = Site(clusters)
        resumed = third.restore(folder / "later")["default"]["resumed_revision"]
        newest = third.put(b"k", b"newest")
        assert kept + 1 < resumed == newest - 1
        for skipped, floor in ((lost, kept - 1), (lost + 1, kept - 1), (kept + 1, resumed)):
            response = third.watch(skipped)
            assert response["canceled"] and response["compact_revision"] == floor, response
            expect_compacted(lambda at=skipped: third.kv.get(b"k", revision=at, timeout=30))
            expect_compacted(lambda at=skipped: list(third.kv.feed(30, from_revision=at)))
            expect_compacted(lambda at=skipped: third.kv.versions(b"k", revision=at))
            expect_compacted(lambda at=skipped: third.kv.call("Compact", {"revision": at}, 30))
            expect_compacted(lambda at=skipped: third.kv.records(
                "Hold", {"name": b"h", "revision": at, "seconds": 60}, 30))
        assert [e["kv"]["mod_revision"] for e in third.watch(2)["events"]] == [2, kept, newest]
        assert third.kv.get(b"k", revision=2, timeout=30)["kvs"][0]["value"] == b"old"
        third.expect_logged("restore activated", str(resumed))


@pytest.mark.full
def test_retention_changes_are_logged(source):
    """Every node logs changes of retention and holds."""
    source.cluster.ok("retention", "hold", "set", "inquiry", "--keyspace", "fhir", "--for", "1h")
    source.cluster.ok("retention", "set", "--keyspace", "fhir", "--revisions", 1, "--erase-history")
    source.cluster.ok("retention", "hold", "release", "inquiry", "--keyspace", "fhir")
    source.expect_logged("retention set", "fhir", "erase_history=true", "revisions:1")
    source.expect_logged("hold set", "inquiry")
    source.expect_logged("hold released", "inquiry")


@pytest.mark.full
def test_create_survives_kills(source, spinectl, folder):
    random = Random(1)
    for number in range(12):
        source.put(b"bulk/%d" % number, random.randbytes(1 << 20))
    leader = source.cluster.leader()
    endpoints = sorted(source.cluster.endpoints, key=lambda endpoint: endpoint != leader.endpoint)

    def frozen_create(point):
        """Stopped in mid-stream: the point is several flow-control windows long."""
        for _ in range(5):
            process = subprocess.Popen(
                spinectl.command("backup", "create", point, "--timeout", 30, "--endpoints", ",".join(endpoints)),
                stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            processes.wait_until("the stream", (point / "packs").exists, SECONDS, pause=0.001)
            process.send_signal(signal.SIGSTOP)
            if sum(pack.stat().st_size for pack in (point / "packs").iterdir()) < 2 << 20:
                return process
            # This script was descheduled, and the signal came too late.
            process.kill()
            process.communicate(timeout=SECONDS)
            shutil.rmtree(point)
        raise AssertionError("create could not be stopped in mid-stream")

    def expect_whole(point):
        report = spinectl.json("backup", "verify", point)
        assert report["keyspaces"][0]["records"] == 13, report

    with check("create runs again after it was killed, but not beside a running one"):
        process = frozen_create(folder / "again")
        try:
            refusal = source.cluster.run("backup", "create", folder / "again", code=1).stderr
        finally:
            process.kill()
            process.communicate(timeout=SECONDS)
        source.cluster.ok("backup", "create", folder / "again")
        expect_whole(folder / "again")
        assert "in use" in refusal, refusal
    with check("create survives the death of its node, the leader"):
        process = frozen_create(folder / "failover")
        try:
            source.cluster.kill([leader])
            process.send_signal(signal.SIGCONT)
            _, errors = process.communicate(timeout=SECONDS)
        finally:
            process.kill()
        assert process.returncode == 0 and "restarting it" in errors, errors
        expect_whole(folder / "failover")
