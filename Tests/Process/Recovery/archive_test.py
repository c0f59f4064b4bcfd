"""The continuous archive: restores to a moment, a fail-over, an outage of the repository, and undoing damage."""

import itertools
import json
import os
import re
import shutil
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from Harness.checks import check
from lib import etcd, fhir, processes
from lib.backups import endpoints, wait_archived
from lib.cluster import http_get
from Recovery.support import client, complete, content, manifests, moment, records, values


def metric(node, name):
    found = re.search(rf"^spine_backup_{name} (\S+)$", http_get(f"{node.client}/metrics", 10).decode(), re.MULTILINE)
    return found and float(found[1])


def patient(name, family):
    return {"resourceType": "Patient", "id": name, "name": [{"family": family}]}


def targets(site, source, repository):
    kv, server = client(source), fhir.Server(source.nodes[0].fhir)
    kv.put(b"before", b"the point")
    too_early = moment()
    kv.put(b"before", b"changed")
    enable = ["backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient]
    site.ctl.ok(*enable, "--archive-interval", "1s")
    wait_archived(site.ctl, source)

    kv.call("LeaseGrant", {"TTL": 3600, "ID": 5})
    kv.put(b"lock", b"held", lease=5)
    site.ctl.ok("retention", "hold", "set", *endpoints(source), "--for", "1d", "feed")
    server.put("Patient/a", patient("a", "First"))
    wait_archived(site.ctl, source)
    revision = kv.txn(success=[{"request_put": {"key": b"t/%d" % n, "value": b"1"}} for n in range(3)])["header"]["revision"]
    middle, at_middle = moment(), (records(source), records(source, "fhir"))
    server.put("Patient/a", patient("a", "Second"))
    kv.call("LeaseRevoke", {"ID": 5})
    kv.call("Compact", {"revision": kv.delete(b"t/1")["header"]["revision"]})

    with check("the archive continues after a fail-over without a gap"):
        archiver = etcd.leader_of(source.nodes, keyspace="system")
        source.kill([archiver])
        others = [node for node in source.nodes if node is not archiver]
        source.wait_serving(others)
        site.ctl.ok("put", *endpoints(source), "after", "the fail-over")
        wait_archived(site.ctl, source)
        source.start()
        source.wait_serving()
        listed = site.ctl.json("backup", "list", *endpoints(source))
        assert len(listed["points"]) == 1 and len(listed["restorable"]) == 1 and not listed["problems"], listed
    with check("every member reports the age of the point and of the archive"):
        for node in source.nodes:
            processes.wait_until("metrics", lambda node=node: metric(node, "point_age_seconds") and metric(node, "alarm") == 0, 60)
            assert metric(node, "enabled") == 1 and metric(node, "archive_age_seconds") < metric(node, "point_age_seconds")
    with (check("--to-time restores both keyspaces to that moment, with the lease and the hold"),
          site.restored(repository, "--to-time", middle) as target):
        assert (records(target), records(target, "fhir")) == at_middle
        assert client(target).call("LeaseTimeToLive", {"ID": 5, "keys": 1})["keys"] == [b"lock"]
        assert [hold["name"] for hold in site.ctl.json("retention", "hold", "list", *endpoints(target))] == ["feed"]
    with check("--to-revision restores the whole transaction online, and cuts the other keyspace at its time"):
        target = site.cluster()
        site.ctl.ok("backup", "restore", repository, *site.identity, "--to-revision", f"default={revision}", *endpoints(target))
        assert (records(target), records(target, "fhir")) == at_middle
        target.kill()
    with (check("--latest restores everything, and the revoked lease stays revoked"),
          site.restored(repository, "--latest") as target):
        assert (records(target), records(target, "fhir")) == (records(source), records(source, "fhir"))
        assert client(target).call("LeaseLeases", {})["leases"] == []
    restore = ["backup", "restore", *site.identity, "--data-dir", site.path("unused")]
    with check("an unreachable target names the nearest one, which then restores"):
        for words in (["--to-time", too_early], ["--to-time", "2999-01-01T00:00:00Z"]):
            nearest = re.search(r"nearest reachable: (\S+)", site.ctl.fails(*restore, repository, *words))[1]
            site.ctl.ok("backup", "restore", *site.identity, "--data-dir", site.path("data"), repository, "--to-time", nearest)
        assert "--to-revision default=" in site.ctl.fails(*restore, repository, "--to-revision", "default=99999")
        assert "no time zone" in site.ctl.fails(*restore, repository, "--to-time", middle.rstrip("Z"))
    with check("a gap in the archive is found and named; the time before it still restores"):
        copy = site.copy(repository)
        lost = next(path for path in manifests(copy) if content(path)["covered"] > middle
                    and any(part["packs"] for part in content(path)["keyspaces"]))
        within = content(lost)["covered"]
        lost.unlink()
        for text in (site.ctl.fails("backup", "verify", copy), site.ctl.fails(*restore, copy, "--latest"),
                     site.ctl.fails(*restore, copy, "--to-time", within)):
            assert "gap in the archive" in text and lost.name in text, text
        site.ctl.ok(*restore, copy, "--to-time", re.search(r"nearest reachable: (\S+)", text)[1])
    for name, damage in (("missing", Path.unlink), ("truncated", lambda pack: os.truncate(pack, 10))):
        with check(f"a {name} pack ends the period that list and verify call restorable"):
            copy = site.copy(repository)
            before, lost = next((first, content(second)) for first, second in itertools.pairwise(manifests(copy))
                                if content(second)["covered"] > middle and any(part["packs"] for part in content(second)["keyspaces"]))
            pack = next(part["packs"][0]["sha256"] for part in lost["keyspaces"] if part["packs"])
            damage(copy / "packs" / f"{pack}.age")
            listing = site.ctl.json("backup", "list", "--repository", copy)
            [period] = listing["restorable"]
            assert period["to"] == complete(before) and [pack in problem for problem in listing["problems"]] == [True], listing
            start = "start" if period["from"].startswith("1970") else period["from"]
            assert re.findall(r"restorable from (\S+) to (\S+)", site.ctl.fails("backup", "verify", copy)) == [(start, period["to"])]
            site.ctl.ok("backup", "restore", *site.identity, "--data-dir", site.path("data"), copy, "--to-time", period["to"])


def outages(site, source, repository):
    def alarms():
        return [alarm["alarm"] for alarm in site.ctl.json("alarm", "list", *endpoints(source))]

    def points():
        return len(site.ctl.json("backup", "list", "--repository", repository)["points"])

    away, kv = site.path("away"), client(source)
    with check("an unreachable repository raises an alarm and stops no write; the archive then catches up"):
        repository.rename(away)
        processes.wait_until("the alarm", lambda: alarms() == ["BACKUP"], 90, pause=0.3)
        kv.put(b"during", b"1")
        during = moment()
        kv.call("Compact", {"revision": kv.put(b"during", b"2")["header"]["revision"]})
        assert str(repository) in site.ctl.json("backup", "status", *endpoints(source))["alarm"]
        away.rename(repository)
        wait_archived(site.ctl, source)
        assert alarms() == [] and points() == 1
        with site.restored(repository, "--to-time", during) as target:
            assert values(target)[b"during"] == b"1"
    with check("history that is lost during an outage starts a new point"):
        repository.rename(away)
        processes.wait_until("the alarm", lambda: alarms() == ["BACKUP"], 90, pause=0.3)
        site.ctl.ok("retention", "hold", "release", *endpoints(source), "feed")
        site.ctl.ok("retention", "hold", "release", *endpoints(source), "spine/backup-archive")
        kv.put(b"during", b"3")
        kv.call("Compact", {"revision": kv.put(b"during", b"4")["header"]["revision"]})
        away.rename(repository)
        processes.wait_until("a new point", lambda: points() == 2, 90, pause=0.5)
        wait_archived(site.ctl, source)
        assert "gap in the archive" in site.ctl.ok("backup", "verify", repository, *site.identity).stderr
    with check("a manifest that vanishes starts a new point"):
        wait_archived(site.ctl, source)
        manifests(repository)[-2].unlink()
        processes.wait_until("a new point", lambda: points() == 3, 120, pause=0.5)
        wait_archived(site.ctl, source)
        with site.restored(repository, "--latest") as target:
            assert records(target) == records(source)


def undoing(site, source, repository):
    kv, server = client(source), fhir.Server(source.nodes[0].fhir)
    for number in range(30):
        kv.put(b"script/%02d" % number, b"take one tablet twice a day, number %d" % number)
    server.put("Patient/b", patient("b", "Untouched"))
    start, clean = moment(), values(source)
    kv.txn(success=[{"request_put": {"key": b"script/%02d" % n, "value": os.urandom(96)}} for n in range(12)])
    kv.delete(b"script/15", range_end=b"script0")
    kv.put(b"script/ransom", b"pay")
    server.put("Patient/b", patient("b", "Defaced"))
    end = moment()
    kv.put(b"script/00", b"corrected by hand")
    wait_archived(site.ctl, source)
    common = [*endpoints(source), *site.identity]

    with check("the timeline flags the ciphertext and the deletion, and names the last clean moment"):
        timeline = site.ctl.json("backup", "timeline", *common, "--interval", "1s", "--from", start)
        assert ("script", "mass deletion") in {(o["group"], o["kind"]) for o in timeline["outliers"]}, timeline
        assert timeline["outliers"][0]["kind"] == "values turned into ciphertext", timeline
        assert start < timeline["last_clean"] < end, timeline
        narrowed = site.ctl.json("backup", "timeline", *common, "--from", start, "--keyspace", "fhir")
        assert narrowed["outliers"] == [] and narrowed["last_clean"] > end, narrowed
    with check("diff gives counts, and records on request"):
        counts = site.ctl.json("backup", "diff", start, end, *common)
        assert (counts["added"], counts["changed"], counts["removed"], counts.get("records")) == (1, 13, 15, None), counts
        listed = site.ctl.json("backup", "diff", start, "latest", *common, "--values", "--prefix", "script/00")["records"]
        assert [(r["key"], r["after"]["value"]) for r in listed] == [("script/00", "corrected by hand")], listed
    revert = ["backup", "revert", "--from", start, "--to", end, *common]
    with check("a dry run changes nothing, and its hash is refused once the plan differs"):
        before = records(source)
        plan = site.ctl.json(*revert, "--dry-run")
        assert records(source) == before and (plan["restored"], plan["deleted"], plan["kept"]) == (27, 1, 1), plan
        kv.put(b"script/01", b"corrected too")
        assert "no longer" in site.ctl.fails(*revert, "--plan", plan["plan"])
        assert b"script/20" not in values(source)
    with check("revert writes the earlier contents as new versions, and keeps and lists later changes"):
        plan = site.ctl.json(*revert, "--dry-run")["plan"]
        assert site.ctl.json(*revert, "--prefix", "Patient/")["restored"] == 1 and b"script/20" not in values(source)
        done = site.ctl.json(*revert, "--plan", plan)
        assert [record["key"] for record in done["records"]] == ["script/00", "script/01"], done
        assert values(source) == clean | {b"script/00": b"corrected by hand", b"script/01": b"corrected too"}
        assert json.loads(server.get("Patient?family=untouched").body)["entry"][0]["resource"]["id"] == "b"
        assert len(json.loads(server.get("Patient/b/_history").body)["entry"]) == 3
        assert site.ctl.json(*revert, "--plan", plan)["restored"] == 0
    with check("revert refuses another cluster"):
        other = site.cluster()
        assert "not of cluster" in site.ctl.fails(
            "backup", "revert", "--from", start, "--to", end, "--repository", repository, *site.identity, *endpoints(other))
        other.kill()
    with check("enabling again keeps the options that are left out"):
        enable = ["backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient]
        site.ctl.ok(*enable, "--keep", "2h")
        status = site.ctl.json(*enable)
        assert (status["keep"], status["archive_interval"]) == ("2h", "1s"), status
    with check("disable stops the archive and releases its holds"):
        assert site.ctl.json("backup", "disable", *endpoints(source))["enabled"] is False
        processes.wait_until("the holds", lambda: site.ctl.json("retention", "hold", "list", *endpoints(source)) == [], 60)
    return start


def drills(site, repository, clean):
    def drill(source, *words):
        folder = site.path("report")
        result = site.ctl.run("backup", "drill", "run", "--repository", source, *site.identity, "--report-dir", folder, *words)
        report = content(folder / "report.json")
        return result.returncode, {row["name"]: row["status"] for row in report["checks"]}, folder

    with check("a drill fails on a gap in the chain although the restore works, and its report holds no record"):
        code, statuses, folder = drill(repository, "--to-time", clean)
        assert code == 1 and statuses["Chain"] == "fail" and statuses["Locks"] == "warn", statuses
        assert all(statuses[name] == "pass" for name in ("Digest", "Counts", "FHIR searches", "Damaged copy")), statuses
        for path in folder.iterdir():
            assert not re.search("script/|tablet|Untouched|Patient/", path.read_text()), path
    with check("drill verify finds an altered report or page, and another signer"):
        site.ctl.ok("backup", "drill", "verify", folder / "report.json")
        assert "not a --signer" in site.ctl.fails("backup", "drill", "verify", folder, "--signer", "ed25519:" + "11" * 32)
        for name, old, new in (("report.json", '"passed":false', '"passed":true'), ("report.html", "failed", "passed")):
            copy = site.copy(folder)
            (copy / name).write_text((copy / name).read_text().replace(old, new))
            assert f"{name}: altered" in site.ctl.fails("backup", "drill", "verify", copy)


@pytest.mark.full
def test_a_restored_cluster_waits_for_its_release(site, request):
    delivered = []

    class Hook(BaseHTTPRequestHandler):
        def do_POST(self):
            delivered.append(self.server.phase)
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    hook = ThreadingHTTPServer(("127.0.0.1", 0), Hook)
    hook.phase = "held"
    request.addfinalizer(hook.shutdown)
    threading.Thread(target=hook.serve_forever, daemon=True).start()
    flags = ["--fhir-subscription-hosts", f"127.0.0.1:{hook.server_port}"]
    source, point, later = site.cluster(flags=flags), site.path("point"), site.path("later")
    with check("a restored cluster notifies and archives only after its release"):
        subscription = {"resourceType": "Subscription", "status": "requested", "reason": "test", "criteria": "Patient?",
                        "channel": {"type": "rest-hook", "endpoint": f"http://127.0.0.1:{hook.server_port}/"}}
        response = fhir.Server(source.nodes[0].fhir).post("Subscription", subscription)
        assert response.status == 201, response
        site.ctl.ok("backup", "create", point, *endpoints(source))
        source.kill()
        target = site.cluster(flags=flags)
        site.ctl.ok("backup", "enable", *endpoints(target), "--repository", later, "--recipient", site.recipient,
                    "--archive-interval", "1s")
        wait_archived(site.ctl, target)
        site.ctl.ok("backup", "restore", point, *endpoints(target))
        fhir.Server(target.nodes[0].fhir).put("Patient/c", patient("c", "Third"))
        time.sleep(3)
        status = site.ctl.json("backup", "status", *endpoints(target))
        assert status["paused"] and status["awaits_release"] and not delivered, (status, delivered)
        assert all(keyspace["rowCount"] == 0 for path in manifests(later) for keyspace in content(path)["keyspaces"])
        hook.phase = "released"
        site.ctl.ok("backup", "release", *endpoints(target))
        processes.wait_until("the notification", lambda: delivered == ["released"], 60)
        wait_archived(site.ctl, target)
        with site.restored(later, "--latest") as again:
            assert b"Patient/c" in values(again, "fhir")
        target.kill()


def test_bad_settings_are_refused(site):
    """Bad settings are refused, and change nothing."""
    source, repository = site.cluster(3), site.path("repository")
    enable = ["backup", "enable", *endpoints(source), "--repository"]
    secret = site.identity_file.read_text().split()[-1]
    for words, cause in (([repository, "--recipient", site.recipient[:-1]], "mistyped"),
                         ([repository, "--recipient", secret], "secret identity"),
                         (["s3:bucket", "--recipient", site.recipient], "not s3://BUCKET"),
                         ([site.folder, "--recipient", site.recipient], "not a backup repository"),
                         ([repository, "--recipient", site.recipient, "--archive-interval", "1h"], "15m"),
                         ([repository, "--recipient", site.recipient, "--object-lock", "compliance"], "cannot lock")):
        text = site.ctl.fails(*enable, *words)
        assert cause in text and secret not in text, text
    assert site.ctl.json("backup", "status", *endpoints(source))["enabled"] is False


def test_the_archive_restores_outlasts_outages_and_undoes_damage(site):
    source, repository = site.cluster(3), site.path("repository")
    targets(site, source, repository)
    outages(site, source, repository)
    clean = undoing(site, source, repository)
    source.kill()
    with check("a cluster that was created again with the same flags does not join the old chain"):
        for node in source.nodes:
            shutil.rmtree(node.data)
        source.start()
        source.wait_serving()
        assert "an earlier cluster" in site.ctl.fails(
            "backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient)
    source.kill()
    drills(site, repository, clean)
