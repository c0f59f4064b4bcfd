"""Restores into a cluster that is in use, and the search index of a restored FHIR base."""

import json
import os
from contextlib import closing

import pytest
from Harness.calls import PATIENCE, eventually, http
from Harness.checks import check
from Harness.cluster import log
from lib import processes
from lib.backups import wait_archived
from Recovery.support import client, moment, records, values


def test_a_deleted_keyspace_returns_and_is_backed_up_without_a_gap(site):
    cluster, repository = site.cluster(), site.path("repository")
    cluster.ok("keyspace", "create", "notes", "--replicas", 1)
    with closing(client(cluster, "notes")) as notes:
        for key, value in [(b"a", b"1"), (b"a", b"2"), (b"b", b"1"), (b"b", b"2")]:
            notes.call("Put", {"key": key, "value": value}, 30)
        notes.call("Compact", {"revision": 4}, 30)
    cluster.ok("put", "live", "1")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    before, good = moment(), records(cluster, "notes")
    cluster.ok("keyspace", "delete", "notes", "--confirm", "notes")
    restore = ["backup", "restore", repository, *site.identity, "--to-time", before]
    with check("wrong names are refused"):
        site.ctl.fails("backup", "copy", "--repository", repository, "--to", f"{repository}/", saying="the repository itself")
        cluster.refuses(*restore, "--as", "notes", saying="--as needs --keyspace")
        cluster.refuses(*restore, "--keyspace", "notes", "--as", "default", saying="a new keyspace")
        cluster.refuses(*restore, "--keyspace", "notes", "--as", "fhir-notes", saying="no FHIR base")
    with check("it has its records and history, and the other keyspaces are unchanged"):
        cluster.ok(*restore, "--keyspace", "notes", "--as", "notes")
        opened = moment()
        cluster.ok("put", "--keyspace", "notes", "a", "3")
        assert records(cluster, "notes", revision=5) == good
        assert records(cluster, "notes", revision=4)[b"b"]["value"] == b"1"
        assert values(cluster) == {b"live": b"1"}
        cluster.refuses(*restore, "--keyspace", "default", "--as", "notes", saying="exists already")
    with check("the first point and the archive restore it at every moment"):
        wait_archived(site.ctl, cluster, PATIENCE)
        listed = site.ctl.json("backup", "list", "--repository", repository)
        assert (len(listed["points"]), len(listed["restorable"])) == (1, 1), listed
        site.ctl.ok("backup", "verify", repository, *site.identity)
        for target, expected in [(["--to-time", opened], good), (["--latest"], records(cluster, "notes"))]:
            with site.restored(repository, *target) as restored:
                assert records(restored, "notes") == expected
    with check("a revert undoes only the writes since the restore"):
        other, second = site.cluster(), site.path("repository")
        other.ok("backup", "enable", "--repository", second, "--recipient", site.recipient, "--archive-interval", "1s")
        wait_archived(site.ctl, other, PATIENCE)
        early = moment()
        cluster.ok("put", "--keyspace", "notes", "c", "1")
        wait_archived(site.ctl, cluster, PATIENCE)
        other.ok("backup", "restore", repository, *site.identity, "--latest", "--keyspace", "notes", "--as", "copy")
        other.ok("put", "--keyspace", "copy", "a", "bad")
        end = moment()
        wait_archived(site.ctl, other, PATIENCE)
        other.ok("backup", "revert", "--from", early, "--to", end, *site.identity)
        assert values(other, "copy") == values(cluster, "notes")


def test_a_restored_base_is_indexed_before_it_opens(site):
    def send(cluster, path, body=None):
        status, text = http("POST" if body else "GET", cluster.nodes[0].fhir + path, body, content_type="application/fhir+json")
        assert status in (200, 201), text
        return json.loads(text)

    def searches(cluster, base=""):
        return [sorted(entry["resource"]["id"] for entry in send(cluster, f"{base}/Patient?{query}&_count=200")["entry"])
                for query in ("family=brien7", "birthdate=1951", "rank=3")]

    source, point = site.cluster(), site.path("point")
    send(source, "/SearchParameter", {
        "resourceType": "SearchParameter", "url": "urn:example:rank", "name": "Rank", "status": "active", "description": "Birth order",
        "code": "rank", "base": ["Patient"], "type": "number", "expression": "Patient.multipleBirth.ofType(integer)"})
    # More than one step of the index. The last hundred replace the first.
    for first in range(0, 700, 100):
        send(source, "", {"resourceType": "Bundle", "type": "transaction", "entry": [
            {"request": {"method": "PUT", "url": f"Patient/p{n % 600}"},
             "resource": {"resourceType": "Patient", "id": f"p{n % 600}", "name": [{"family": f"O'Brien{n % 11}"}],
                          "birthDate": f"{1950 + n % 13}", "multipleBirthInteger": n % 7}} for n in range(first, first + 100)]})
    expected = searches(source)
    # A base of this size gets one more record, in the background.
    eventually("the mark of complete identity records", lambda: b"$identities" in records(source, "fhir"))
    source.ok("backup", "create", point, "--recipient", site.recipient)

    def assert_indexed(cluster, base, passes):
        progress = {row.pop("name"): row.popitem()[1] for row in send(cluster, f"{base}/$reindex")["parameter"]}
        assert (progress["status"], progress["visited"]) == ("complete", 602)
        assert searches(cluster, base) == expected
        assert log(cluster.nodes[0]).count("FHIR indexing started") == passes

    with check("offline"), site.restored(point) as restored:
        assert_indexed(restored, "", passes=0)
    with check("online, beside the original"):
        passes = log(source.nodes[0]).count("FHIR indexing started")
        result = source.ctl().ok("backup", "restore", point, *site.identity, "--keyspace", "fhir", "--as", "fhir-past")
        assert "linked by the absolute URL of fhir " in result.stderr
        assert_indexed(source, "-past", passes)
    with check("a drill reports the times to first and to full service"):
        report = site.ctl.json("backup", "drill", "run", "--repository", point, *site.identity, "--first", "default", "--report-dir", site.path("report"))
        assert report["passed"] and report["firstService"]["keyspace"] == "default"
        assert 0 < report["firstService"]["achievedSeconds"] < report["rto"]["achievedSeconds"]


@pytest.mark.full
def test_it_needs_free_space(site):
    source, point = site.cluster(), site.path("point")
    with closing(client(source)) as connection:
        for number in range(250):
            connection.call("Put", {"key": b"%d" % number, "value": os.urandom(500_000)}, 30)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.kill()
    restore = ["backup", "restore", point, *site.identity, "--keyspace", "default", "--as", "copy"]
    small = site.cluster(flags=["--quota-backend-bytes", str(100 << 20)])
    small.refuses(*restore, saying="short of space")
    processes.wait_until("the deletion", lambda: "copy" not in small.ok("keyspace", "list"), PATIENCE, 0.3)
    small.ok("put", "a", "1")
