"""This build opens the data directories and restores the backups that each release wrote.

make_fixtures.py wrote them, and each release's responses: `xzcat 998d1de/expected.json.xz` shows them.
"""

import json
import lzma
import struct
import subprocess
import time
from pathlib import Path

import pytest
from Compatibility.releases import LATEST_LEVEL, RELEASES
from Compatibility.stored_care import read_care, send
from Compatibility.stored_data import SECONDS, fhir_get, outcome, read_contents, session_write, sort_matches
from Compatibility.stored_notices import BUCKET, document_bucket, library
from Compatibility.stored_safeguards import (
    BANK,
    LEFT_OUT,
    account_keys,
    continue_safeguards,
    read_bank,
    read_left_out,
    read_recovery,
    read_safeguards,
)
from Compatibility.stored_services import (
    audit_entries,
    ctl_json,
    log_in,
    national,
    national_get,
    read_services,
    restore_offline,
)
from Harness.checks import check
from lib import auth, fhir, processes, records, reindexing, s3
from lib.secured import SecuredCluster

pytestmark = pytest.mark.first

SECURED = [release for release in RELEASES if release != "0.1.0"]
WITH_SAFEGUARDS = [version for version, release in RELEASES.items() if release.level >= 4]
# A recovery point does not carry these, and a restore skips revisions (docs/formats/recovery-point.md).
NOT_RESTORED = ("identity", "revisions", "leases", "retention and holds", "logins")
# The responses that this build changes on purpose, by area.
CHANGED = {
    # An order whose signature fails was stored, and refused only at its release.
    "later requests": {"an unsigned order": {"status": 400, "codes": [["value", "INVALID_VALUE"]]},
                       "the release of the unsigned order": {"status": 400, "codes": [["not-found", "RESOURCE_NOT_FOUND"]]}},
    # The fixtures have no stored value, so they get the new default.
    "stored settings": {"scr-refuse": "patient-mismatch", "document-total-max": "1024TiB"},
}
# The notice of a mark also covers a wrong value that a recovery has left.
REWORDED = (b"out of date: a recovery has undone later changes, which may include allergies, medication and corrections.",
            (b"out of date or has wrong details: a recovery has undone later changes, or has left a wrong change for a person to correct. "
             b"This may concern allergies, medication and personal details."))
# Searches that release 0.1.0 could not run, and their matches. Deleted resources and old versions do not match.
NEW_SEARCHES = {
    "Observation?patient=ada&code:text=weight": ["Observation/weight"],
    "Observation?patient=bo": [],
    "Observation?value-quantity=70.5": ["Observation/weight"],
    "Observation?subject:Patient.family=after": ["Observation/weight"],
    "Patient?_has:Observation:patient:status=final": ["Patient/ada"],
    "Patient?name=mull": ["Patient/bo"],
    "Patient?name=before,between,deleted": [],
    "Patient?name=logged": ["Patient/di"],
    "Patient?gender:not=male&_sort=-birthdate": ["Patient/di", "Patient/ada"],
}


def set_clock(folder, seconds):
    """The words that start a server with its wall clock at `seconds`. Holds and retention by age depend on the date."""
    folder.mkdir()
    source = Path(__file__).resolve().parents[1] / "Durability" / "clockshift.c"
    library, shift = folder / "clockshift.so", folder / "shift"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, source], check=True, timeout=120)
    shift.write_bytes(struct.pack("q", 1000 * (seconds - int(time.time()))))
    return ["env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT_FILE={shift}"]


def unpack(archive, folder):
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xf", archive, "-C", folder], check=True, timeout=120)


def without_new_fields(found, expected):
    """`found` without the message fields that were added since the release."""
    if isinstance(found, dict) and isinstance(expected, dict) and "resourceType" not in expected:
        return {name: without_new_fields(found[name], expected[name]) for name in expected if name in found}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [without_new_fields(*pair) for pair in zip(found, expected)]
    return found


def expect_same(expected, found):
    difference = fhir.difference(expected, without_new_fields(found, expected))
    assert not difference, difference


def by_status(areas):
    """Moving a prescription to the patient's present pharmacy writes a version of its Task, which releases before 0.5.0 put off."""
    if tasks := areas.get("partitions", {}).get("Task"):
        areas["partitions"]["Task"] = {task["id"]: task["status"] for task in tasks}
    return areas


def read_written(release):
    return json.loads(lzma.decompress((RELEASES[release].folder / "expected.json.xz").read_bytes()).replace(*REWORDED))


class Site:
    """One node, on random ports. A single member never dials the peer URL that its data directory remembers."""

    def __init__(self, clusters, release, title, sandbox=None):
        self.title, self.fixtures = f"{release} {title}", RELEASES[release].folder
        written = read_written(release)
        self.plan, self.expected, self.audit = written["plan"], written["contents"], written.get("audit")
        sort_matches(self.expected["FHIR searches"])
        self.safeguards, self.reopened = self.plan.get("safeguards"), written.get("reopened")
        if self.safeguards:
            for area, changed in CHANGED.items():
                (self.expected | self.reopened["continued"])[area].update(changed)
        # The note of an empty download may be removed after an hour.
        clock = set_clock(clusters.folder / "clock", written["written at"] + (600 if self.safeguards else 86400))
        self.is_secured, self.level = release in SECURED, RELEASES[release].level
        # Release 0.3.0 has prescriptions, and could not verify them.
        options = {"nodes": 1, "sandbox": release == "0.3.0" if sandbox is None else sandbox, "flags": ["--disk-reserve-bytes", "0", *self.plan.get("flags", [])],
                   # The stored path of the revocation lists is relative to the server's working directory.
                   "wrap": lambda node: ["env", "-C", node.folder.parent, *clock]}
        if self.is_secured:
            self.cluster = clusters.new(SecuredCluster, tls=False, **options)
            unpack(self.fixtures / "test-only-keys.tar.xz", self.cluster.folder)
        else:
            self.cluster = clusters.new(**options)
        self.node = self.cluster.nodes[0]

    def start(self):
        self.cluster.start()
        self.cluster.wait_serving()
        self.token = log_in(self.cluster, "root") if self.is_secured else None
        self.kv, self.fhir = auth.connect(self.node.endpoint, self.token), fhir.Server(self.node.fhir, token=self.token)

    def contents(self):
        return read_contents(self.node, self.plan, self.token)

    def services(self):
        return read_services(self.cluster, self.plan) | (read_safeguards(self.cluster, self.safeguards) if self.safeguards else {})

    def expect_restored(self, expected):
        """Of a secured release. A restore creates `root` anew, so it needs its other roles again."""
        self.start()
        for role in expected["access control"]["users"]["root"]:
            self.kv.call("UserGrantRole", {"user": b"root", "role": role.encode()}, SECONDS)
        services = self.services()
        expect_same(restorable(expected), self.contents() | services)


def check_new_searches(site, expected):
    with check(f"{site.title}: new search parameters find the old resources, with their versions unchanged"):
        reindexing.wait_complete(site.fhir, 4 * SECONDS)
        for query, paths in NEW_SEARCHES.items():
            response = fhir_get(site.fhir, site.node, query)
            assert response["status"] == 200, (query, response)
            found = [entry["resource"] for entry in response["body"]["entry"]]
            assert found == [expected["FHIR reads"][path]["body"] for path in paths], (query, found)


def check_contents(site, expected):
    with check(f"{site.title}: serves every read"):
        found = site.contents()
    for area in expected:
        with check(f"{site.title}: {area} as in the release"):
            expect_same(expected[area], found[area])
    check_new_searches(site, expected)
    with check(f"{site.title}: the same contents after a clean restart"):
        assert not site.cluster.stop(), "the node had to be killed"
        site.start()
        expect_same(expected, site.contents())


def check_writes(site, expected):
    with check(f"{site.title}: new writes continue the old versions and survive kill -9"):
        old = next(kv for kv in expected["keys at each revision"]["0"]["kvs"] if kv["key"] == "versions")
        revision = site.kv.put(b"versions", b"new", SECONDS)["header"]["revision"]
        assert revision > site.plan["revisions"]["default"], revision
        moved = records.put(b"record/a", b"moved", [(b"ward", b"south")], [{"version": 2}])
        assert not site.kv.write([moved], timeout=SECONDS)["conflict"]
        patient = {"resourceType": "Patient", "id": "ada", "name": [{"family": "Newest"}]}
        response = site.fhir.put("Patient/ada", patient, **{"If-Match": expected["FHIR reads"]["Patient/ada"]["etag"]})
        assert response.status == 200, response
        written = site.contents()
        site.cluster.kill()
        site.start()
        found = site.contents()
        expect_same(written, found)
        expect_same([{**old, "value": "new", "version": old["version"] + 1, "mod_revision": revision}],
                    outcome(site.kv.call, "Range", key=b"versions")["kvs"])
        for ward, keys in ((b"north", []), (b"south", [b"record/a"])):
            assert [record["key"] for record in site.kv.query([records.clause((b"ward", "exact", ward))])] == keys
        assert found["FHIR reads"]["Patient/ada"]["body"]["name"] == patient["name"]
        assert found["FHIR searches"]["Patient?family:exact=After"]["body"]["entry"] == []
        expect_same(expected["FHIR vreads"], found["FHIR vreads"])


def open_data_directory(site):
    unpack(site.fixtures / "data-directory.tar.xz", site.node.folder)
    site.start()


def check_data_directory(site, expected):
    check_contents(site, expected)
    with check(f"{site.title}: a repeated write of a session gets the release's response"):
        for write in site.plan["session writes"]:
            expect_same(write["response"], session_write(site.kv, write["session"], write["sequence"]))
        assert site.kv.get(b"x", SECONDS)["header"]["revision"] == site.plan["revisions"]["default"]
    check_writes(site, expected)
    with check(f"{site.title}: revoking an old lease deletes its keys"):
        revision = site.kv.call("LeaseRevoke", {"ID": 0x1001}, SECONDS)["header"]["revision"]
        assert [kv["key"] for kv in site.kv.all(b"leased/", b"leased0")] == [b"leased/1003"]
    with check(f"{site.title}: the old hold protects history from a new compaction"):
        site.kv.call("Compact", {"revision": revision}, SECONDS)
        assert site.kv.record(b"record/b", SECONDS, revision=site.plan["held"])["value"] == b'{"ward":"west"}'
        assert outcome(site.kv.records, "Get", key=b"record/b", revision=site.plan["held"] - 1) == "OUT_OF_RANGE"


def restorable(contents):
    return {area: responses for area, responses in contents.items() if area not in NOT_RESTORED}


def check_audit_log(site, audit, *source):
    with check(f"{site.title}: the audit log verifies against the old checkpoint, and has the old entries"):
        trust = ["--signer", audit["signer"], "--checkpoint", audit["checkpoint"], *source]
        assert ctl_json(site.cluster, "audit", "verify", *trust)["ok"]
        # Each chain of an audit group numbers its own blocks, so new entries can have low numbers.
        last = max(entry["time"] for entry in audit["entries"])
        expect_same(audit["entries"], [entry for entry in audit_entries(site.cluster, audit["block"], *source) if entry["time"] <= last])


def check_old_requests(site, expected):
    with check(f"{site.title}: a repeated PDS or NRL request finds its old receipt, and writes nothing"):
        for request in site.plan["requests"]:
            response = national(site.cluster, "POST", request["path"], request["body"], request["id"], site.token)
            assert response.status == 201 and request["created"] in f"{response.headers}{response.body}", response
        expect_same(expected, {path: national_get(site.cluster, path, site.token) for path in expected})


def check_newest_level(site):
    def read():
        found = by_status(site.services())
        return {area: found[area] for area in found if area not in NOT_RESTORED}

    with check(f"{site.title}: the newest level lists the old prescriptions' exceptions, and keeps the records"):
        if "care" in site.plan:
            # An earlier check has replaced the old summary.
            site.plan["care"]["summaries"] = []
        before = read()
        assert not site.cluster.stop(), "the node had to be killed"
        del site.cluster.flags[-2:]
        site.start()
        processes.wait_until("the level", lambda: ctl_json(site.cluster, "upgrade", "status")["level"] == LATEST_LEVEL, 4 * SECONDS)
        if "care" in site.plan:
            processes.wait_until("a complete list", lambda: json.loads(send(
                site.cluster, site.token, "GET", "/prescription-exceptions/exceptions").body).get("complete"), 4 * SECONDS)
        expect_same(before, read())


def check_care_continues(site, care):
    with check(f"{site.title}: a repeated EPS or SCR request writes nothing"):
        for request in care["repeated"]:
            response = send(site.cluster, site.token, "POST", request["path"], request["body"], request["id"])
            assert response.status == request["status"], response
        areas = read_care(site.cluster, care, site.token)
        for area, found in (by_status(areas) if site.level < 5 else areas).items():
            expect_same(site.expected[area], found)
    with check(f"{site.title}: an old prescription is dispensed, an old summary replaced, and a unique parameter enforced"):
        for method, path, body, status in care["next"]:
            response = send(site.cluster, site.token, method, path, body)
            assert response.status == status, (path, response)


def test_the_data_directory_of_the_first_release_opens(clusters):
    site = Site(clusters, "0.1.0", "data directory")
    open_data_directory(site)
    check_data_directory(site, site.expected)


def test_the_recovery_point_of_the_first_release_restores(clusters):
    site = Site(clusters, "0.1.0", "recovery point")
    expected = site.expected
    unpack(site.fixtures / "recovery-point.tar.xz", site.cluster.folder)
    site.start()
    with check(f"{site.title}: restores at the release's revisions"):
        keyspaces = site.cluster.json("backup", "restore", site.cluster.folder / "point")
        assert {keyspace["name"]: keyspace["revision"] for keyspace in keyspaces} == expected["revisions"], keyspaces
    check_contents(site, restorable(expected))
    check_writes(site, restorable(expected))


@pytest.mark.parametrize("release", SECURED)
def test_a_secured_data_directory_opens(clusters, release):
    site = Site(clusters, release, "data directory")
    expected = site.expected
    site.cluster.flags += ["--max-cluster-level", "5"]
    open_data_directory(site)
    services = site.services()
    if site.level < 5:
        services, expected = by_status(services), by_status(expected)
        for request, history in services.get("prescriptions of level 4", {}).items():
            if "/Task/" in request and "/_history" in request and history["status"] == 200:
                old = {version["meta"]["versionId"] for version in expected["prescriptions of level 4"][request]["resources"]}
                history["resources"] = [version for version in history["resources"] if version["meta"]["versionId"] in old]
        if "care" in site.plan:
            # The server adds `$exceptions/progress`.
            assert site.contents()["revisions"]["fhir"] >= expected["revisions"].pop("fhir")
    for area, found in services.items():
        with check(f"{site.title}: {area} as in the release"):
            expect_same(expected[area], found)
    check_data_directory(site, {area: responses for area, responses in expected.items() if area not in services})
    check_audit_log(site, site.audit)
    check_old_requests(site, expected["PDS and NRL"])
    if "care" in site.plan:
        check_care_continues(site, site.plan["care"])
    if site.safeguards:
        for area, found in continue_safeguards(site.cluster, site.safeguards).items():
            with check(f"{site.title}: {area} as in the release"):
                recorded = site.reopened["continued"][area]
                if site.level < 5 and area == "later requests":
                    # The server now moves a merged patient's prescription by itself, so its place in the queue can differ.
                    for answers in (recorded, found):
                        answers["a download by the new pharmacy"]["released"].sort()
                expect_same(recorded, found)
    check_newest_level(site)


@pytest.mark.parametrize("release", WITH_SAFEGUARDS)
def test_transactions_in_doubt_end_as_in_the_release(clusters, release):
    cluster = clusters.new(nodes=1, sandbox=False, flags=["--disk-reserve-bytes", "0"])
    node, expected = cluster.nodes[0], read_written(release)["reopened"]["in doubt"]
    unpack(RELEASES[release].folder / "in-doubt-directory.tar.xz", node.folder)
    cluster.serve()
    expect_same(expected, read_bank(node))
    writes = [records.put(key, b"0") for account in expected for key in account_keys(int(account))]
    assert not cluster.client(node, BANK).transact(writes)["conflict"]


@pytest.mark.skipif(not s3.program(), reason="minio is not installed: put it in PATH or in .build/minio/bin")
@pytest.mark.parametrize("release", [version for version, release in RELEASES.items() if release.level >= 5])
def test_documents_are_read_from_the_bucket_and_restored_from_the_repository(clusters, spinectl, folder, release):
    contents, stored = library(read_written(release)["documents"]), folder / "documents"
    unpack(RELEASES[release].folder / "documents.tar.xz", folder)
    source, restored = (clusters.new(nodes=1, sandbox=False, flags=["--disk-reserve-bytes", "0"]) for _ in range(2))
    with document_bucket(folder / "s3") as minio:
        for part in stored.glob("bucket/*/*/*"):
            minio.client().put_object(Bucket=BUCKET, Key=str(part.relative_to(stored / "bucket")), Body=part.read_bytes())
        source.nodes[0].data = stored / "data"
        assert contents.wrong(fhir.Server(source.serve().nodes[0].fhir)) == []
        source.kill()
        restored.nodes[0].folder.mkdir()
        spinectl.ok("backup", "restore", stored / "repository", "--latest", "--identity", stored / "identity.txt",
                    "--data-dir", restored.nodes[0].data, "--document-bucket", f"s3://{BUCKET}/restored")
        assert contents.wrong(fhir.Server(restored.serve().nodes[0].fhir)) == []
        restored.kill()


@pytest.mark.parametrize("release", [version for version, release in RELEASES.items() if release.level >= 3])
def test_a_clear_text_point_and_a_drill_report_verify(spinectl, folder, release):
    fixtures = RELEASES[release].folder
    plan = read_written(release)["plan"]
    for name in ("recovery-point", "drill-report"):
        unpack(fixtures / f"{name}.tar.xz", folder)
    spinectl.ok("backup", "verify", folder / "point")
    spinectl.ok("backup", "drill", "verify", folder / "report", "--signer", plan["report signer"])


@pytest.mark.parametrize("release", SECURED)
def test_a_sealed_repository_restores(clusters, release):
    site = Site(clusters, release, "sealed repository")
    unpack(site.fixtures / "repository.tar.xz", site.cluster.folder)
    repository, identity = site.cluster.folder / "repository", ["--identity", site.cluster.secrets / "identity.txt"]
    with check(f"{site.title}: verifies under the old signer, and restores whole"):
        site.cluster.ctl("root").ok("backup", "verify", repository, *identity, "--signer", site.plan["backup signer"])
        site.node.folder.mkdir()
        restore_offline(site.cluster, repository, site.node.data)
        site.expect_restored(site.expected)
    check_audit_log(site, site.audit["copy"], "--repository", repository, *identity)
    if site.safeguards:
        with check(f"{site.title}: its pins and the recovery's plan are read, and the recovery's report verifies"):
            unpack(site.fixtures / "recovery-plan.tar.xz", site.cluster.folder)
            expect_same(site.reopened["recovery"], read_recovery(site.cluster, site.cluster.folder))
            site.cluster.ctl("root").ok("backup", "drill", "verify", site.cluster.folder / "incident", "--signer", site.safeguards["recovery signer"])


@pytest.mark.parametrize("release", SECURED)
def test_a_directory_that_the_release_restored_opens(clusters, release):
    site = Site(clusters, release, "offline restore")
    with check(f"{site.title}: a directory that the release restored and never started has everything"):
        unpack(site.fixtures / "restored-directory.tar.xz", site.node.folder)
        site.expect_restored(site.expected)
    if site.safeguards:
        with check(f"{site.title}: the keyspace that it left out is unavailable"):
            assert read_left_out(site.cluster) == site.reopened["left out"] != "OK"
            assert LEFT_OUT in ctl_json(site.cluster, "settings", "list")["not_restored"]
