"""Backups and restores with real processes: refusals, the revision jump, failures, the audit trail."""

import argparse
import json
import queue
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from random import Random

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, fhir, processes, records
from lib.checks import Checks
from lib.cluster import LocalCluster

SECONDS = 120
# A BeginRestoreRequest: keyspace, restore_id, revision.
BEGIN = b"\x0a\x07default\x12\x01r\x18\x05"


class Site:
    """A running cluster with the tools to use it."""

    def __init__(self, folder, binaries, nodes=1, flags=()):
        self.program = binaries / "spinectl"
        self.cluster = LocalCluster(folder, binaries / "spined", nodes=nodes, flags=flags)
        self.cluster.start()
        self.cluster.wait_serving()
        self.kv = records.Client(self.cluster.endpoints[0])
        self.fhir = fhir.Server(self.cluster.nodes[0].fhir)

    def command(self, *words, endpoints=None):
        return [self.program, *map(str, words), *([] if "--timeout" in words else ["--timeout", "30"]),
                "--endpoints", ",".join(endpoints or self.cluster.endpoints)]

    def ctl(self, *words, code=0):
        result = subprocess.run(self.command(*words), capture_output=True, text=True,
                                timeout=SECONDS, check=False)
        assert result.returncode == code, f"{words}: {result}"
        return result

    def restore(self, point, *words):
        answer = json.loads(self.ctl("snapshot", "restore", point, "-o", "json", *words).stdout)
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
            lines = (node.folder / "log").read_text(errors="replace").splitlines()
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


def check_refusals(checks, site, point):
    lease = site.kv.call("LeaseGrant", {"TTL": 600}, timeout=30)["ID"]

    def expect_unchanged():
        site.cluster.wait_serving(seconds=10)
        assert site.kv.get(b"k", timeout=30)["header"]["revision"] == 1
        assert site.kv.call("LeaseTimeToLive", {"ID": lease}, timeout=30)["TTL"] > 0

    with checks.check("a refusal by the second keyspace rolls the first one back"):
        copy = shutil.copytree(point, point.with_name("no-room"))
        manifest = json.loads((copy / "manifest.json").read_text())
        manifest["keyspaces"][1]["revision"] = 2 ** 62 + 1
        (copy / "manifest.json").write_text(json.dumps(manifest))
        (copy / "manifest.sha256").write_bytes(
            subprocess.check_output(["sha256sum", "manifest.json"], cwd=copy))
        assert str(2 ** 62 + 1) in site.ctl("snapshot", "restore", copy, code=1).stderr
        expect_unchanged()
        site.expect_logged("restore aborted")
    with checks.check("snapshot abort frees the keyspace of an interrupted restore"):
        site.kv.raw("/spine.v1.Recovery/BeginRestore", BEGIN, timeout=30).result()
        assert not site.cluster.serves(site.cluster.nodes[0])
        assert "default" in site.ctl("snapshot", "abort").stdout
        expect_unchanged()
    with checks.check("a restore into a cluster with one Patient changes nothing"):
        site.update_patient("Live", status=201)
        assert "not empty" in site.ctl("snapshot", "restore", point, code=1).stderr
        expect_unchanged()
        assert site.put(b"k") == 2


def check_race(checks, site, point):
    with checks.check("a write that races with the restore wins or loses in all keyspaces"):
        writer = etcd.Client(site.cluster.endpoints[0], "fhir")
        writer.get(b"other", timeout=30)
        process = subprocess.Popen(site.command("snapshot", "restore", point),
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


def check_level(checks, site, point):
    with checks.check("below cluster level 2 a restore is refused before it begins"):
        assert "level 2" in site.ctl("snapshot", "restore", point, "--timeout", 3, code=1).stderr
        refusal = site.kv.raw("/spine.v1.Recovery/BeginRestore", BEGIN, timeout=30).exception()
        assert "level 2" in refusal.details(), refusal
        assert site.put(b"k") == 2


def check_jump(checks, source, start, folder):
    point, lost_version, lost = folder / "point", source.update_patient("Lost"), source.put(b"k")
    first = start("first")
    with checks.check("a copied point with stray files and a typed digest restores, with warnings"):
        copy = shutil.copytree(point, folder / "my copy")
        for name in (".DS_Store", "packs/._x.pack", "notes.txt"):
            (copy / name).write_text("x")
        (copy / "lost+found").mkdir()
        (folder / "link").symlink_to(copy)
        digest = (point / "manifest.sha256").read_text()[:64].upper()
        result = first.ctl("snapshot", "restore", f"{folder}/link/", "-o", "json",
                           "--manifest-sha256", f"sha256:{digest[:32]} {digest[32:]}")
        assert all(word in result.stderr for word in ("warning", ".DS_Store", "notes.txt")), result
        assert [k["revision"] for k in json.loads(result.stdout)] == [lost - 1, lost_version - 1]
    second = start("second")
    with checks.check("no revision of the source or of another restore is issued again"):
        second.restore(point)
        versions = [site.update_patient("New") for site in (first, second)]
        assert lost_version < versions[0] < versions[1] < 2 ** 53, versions
        for stale in (lost_version, versions[0]):
            second.update_patient("Stale", status=412, **{"If-Match": f'W/"{stale}"'})
        assert second.fhir.get(f"Patient/p/_history/{lost_version}").status == 404
        assert second.fhir.get(f"Patient/p/_history/{lost_version - 1}").status == 200
    first.stop()
    with checks.check("skipped ranges survive a restart and a further backup and restore"):
        kept = second.put(b"k", b"kept")
        second.cluster.kill()
        second.cluster.start()
        second.cluster.wait_serving()
        second.ctl("snapshot", "create", folder / "later")
        third = start("third")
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


def check_audit(checks, site):
    with checks.check("every node logs changes of retention and holds"):
        site.ctl("hold", "set", "inquiry", "--keyspace", "fhir", "--for", "1h")
        site.ctl("retention", "set", "--keyspace", "fhir", "--revisions", 1, "--erase-history")
        site.ctl("hold", "release", "inquiry", "--keyspace", "fhir")
        site.expect_logged("retention set", "fhir", "erase_history=true", "revisions:1")
        site.expect_logged("hold set", "inquiry")
        site.expect_logged("hold released", "inquiry")


def check_create(checks, site, folder):
    random = Random(1)
    for number in range(12):
        site.put(b"bulk/%d" % number, random.randbytes(1 << 20))
    leader = processes.wait_until("a leader", lambda: etcd.leader_of(site.cluster.nodes), SECONDS)
    endpoints = sorted(site.cluster.endpoints, key=lambda endpoint: endpoint != leader.endpoint)

    def frozen_create(point):
        """Stopped in mid-stream: the point is several flow-control windows long."""
        for _ in range(5):
            process = subprocess.Popen(site.command("snapshot", "create", point, endpoints=endpoints),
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
        report = json.loads(subprocess.check_output(
            [site.program, "snapshot", "verify", point, "-o", "json"], timeout=SECONDS))
        assert report["keyspaces"][0]["records"] == 13, report

    with checks.check("create runs again after it was killed, but not beside a running one"):
        process = frozen_create(folder / "again")
        try:
            refusal = site.ctl("snapshot", "create", folder / "again", code=1).stderr
        finally:
            process.kill()
            process.communicate(timeout=SECONDS)
        site.ctl("snapshot", "create", folder / "again")
        expect_whole(folder / "again")
        assert "in use" in refusal, refusal
    with checks.check("create survives the death of its node, the leader"):
        process = frozen_create(folder / "failover")
        try:
            site.cluster.kill([leader])
            process.send_signal(signal.SIGCONT)
            _, errors = process.communicate(timeout=SECONDS)
        finally:
            process.kill()
        assert process.returncode == 0 and "starting over" in errors, errors
        expect_whole(folder / "failover")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("restore")
    with processes.scratch() as scratch:
        folder, sites = Path(scratch), []

        def start(name, nodes=1, flags=()):
            sites.append(Site(folder / name, options.bin, nodes, flags))
            return sites[-1]

        source = start("source", nodes=3)
        source.put(b"k", b"old")
        source.update_patient("Old", status=201)
        source.ctl("snapshot", "create", folder / "point")
        check_refusals(checks, start("live"), folder / "point")
        check_race(checks, start("race"), folder / "point")
        check_level(checks, start("held", flags=["--max-cluster-level", "1"]), folder / "point")
        check_jump(checks, source, start, folder)
        check_audit(checks, source)
        check_create(checks, source, folder)
        for site in sites:
            site.stop()
    checks.finish()


if __name__ == "__main__":
    main()
