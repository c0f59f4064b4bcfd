"""`spinectl fhir load`, compared with `spinectl fhir import` of the same files."""

import gzip
import itertools
import json
import os
import random

import pytest
from FHIR.subscriptions_test import Receiver, subscribe
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from lib import backups, fhir, reindexing
from lib.demographics import NHS_NUMBER, address, name, numbers, security
from NHS.clients import PDS
from NHS.people import practice
from Recovery.relay import kill_at
from Recovery.support import Site, client, moment
from Security import restore_test

LARGE = bool(os.environ.get("SPINE_TEST_LARGE"))
NUMBERS = list(itertools.islice(numbers("9991000000"), 600 if LARGE else 60))
SURVIVOR, MERGED, HIDDEN = NUMBERS[:3]
RANK = {"resourceType": "SearchParameter", "id": "rank", "url": "urn:example:rank", "name": "Rank", "status": "active", "code": "rank",
        "description": "Birth order", "base": ["Patient"], "type": "number", "expression": "Patient.multipleBirth.ofType(integer)"}


def patient(key, number=None, into=None, **more):
    link = {"link": [{"type": "replaced-by", "other": {"reference": f"Patient/{into}"}}]} if into else {}
    identifier = {"identifier": [{"system": NHS_NUMBER, "value": number}]} if number else {}
    return {"resourceType": "Patient", "id": key} | identifier | link | more


def observation(subject, **more):
    return {"resourceType": "Observation", "status": "final", "code": {"text": "Pulse"}, "subject": subject} | more


def population(seed, url):
    chance = random.Random(seed)
    made = [RANK, {"resourceType": "Practitioner", "id": "gp"}, patient("local", "9992000007"),
            observation({"identifier": {"system": NHS_NUMBER, "value": "9992000007"}}),
            observation({"reference": f"{url}/Patient/{SURVIVOR}"}, id="absolute")]
    for n, number in enumerate(NUMBERS):
        labels = {MERGED: security("R"), HIDDEN: security("V")}.get(number, {"versionId": "7"})
        made.append(patient(number, number, SURVIVOR if number == MERGED else None, meta=labels, name=[name(f"Ó'Brien{'abc'[n % 3]}")],
                            gender="female", birthDate=f"{1950 + n % 13}-01-02", address=[address()], multipleBirthInteger=n % 7 + 1))
        subject, other = {"reference": f"Patient/{number}"}, {"reference": f"Patient/{chance.choice(NUMBERS[:5])}"}
        made += [observation(subject, id=f"o{n}", performer=[other, {"reference": "Practitioner/gp"}]),
                 observation({"identifier": {"system": NHS_NUMBER, "value": number}}, id=f"n{n}"),
                 {"resourceType": "RelatedPerson", "id": f"r{n}", "patient": subject}]
    chance.shuffle(made)
    return made


def write(site, resources):
    path = site.path("input").with_suffix(".ndjson")
    path.write_text("".join((r if isinstance(r, str) else json.dumps(r, ensure_ascii=False)) + "\n" for r in resources))
    return path


def server(cluster, base):
    return fhir.Server(cluster.nodes[-1].fhir.removesuffix("fhir") + base)


def found(base, path):
    """The resources of all pages, without version ids and times."""
    resources = []
    while path:
        response = base.get(path)
        assert response.status == 200, (path, response)
        body = json.loads(response.body)
        resources += [json.dumps([fhir.without_server_meta(entry.get("resource", {})), entry.get("request")])
                      for entry in (body.get("entry", []) if body["resourceType"] == "Bundle" else [{"resource": body}])]
        path = next((link["url"].partition(base.path + "/")[2] for link in body.get("link", []) if link.get("relation") == "next"), None)
    return sorted(resources)


def state(base):
    paths = ["_history?_count=150", "Patient?family=o'brienb&birthdate=1951", "Patient?rank=3", "Observation?subject.birthdate=1952",
             "Patient/local/$everything", f"Patient?identifier={NHS_NUMBER}|9992000007", "Observation?_id=o7&_include=*"]
    for n, number in enumerate(NUMBERS[:5]):
        paths += [f"Patient/{number}", f"Observation/o{n}", f"Observation/n{n}/_history", f"Observation?performer=Patient/{number}"]
    return {path: found(base, path) for path in [*paths, f"Patient/{SURVIVOR}/$everything"]}


def demographics(cluster, base):
    cluster.ok("settings", "set", "pds-base", base)
    pds = PDS(cluster.nodes[-1])
    version = json.loads(server(cluster, base).get(f"Patient/{SURVIVOR}").body)["meta"]["versionId"]
    eventually("the new setting", lambda: pds.read(SURVIVOR).json.get("meta", {}).get("versionId") == version)
    return ([fhir.without_server_meta(pds.read(number).ok().json) for number in NUMBERS[:4]],
            sorted(pds.search("family=O'Briena&gender=female&birthdate=eq1953-01-02").ids))


@pytest.mark.parametrize(("nodes", "partitions"), [
    (1, 3), *(pytest.param(*shape, marks=pytest.mark.full) for shape in ((1, None), (3, None), (3, 4)))])
def test_a_loaded_base_equals_an_imported_one(clusters, seed, nodes, partitions):
    site, receiver = Site(clusters), Receiver()
    cluster, repository = site.cluster(nodes, flags=["--fhir-subscription-hosts", receiver.address]), site.path("repository")
    shape, url = ["--partitions", partitions] if partitions else [], cluster.nodes[0].fhir
    imported, loaded = server(cluster, "fhir-imported"), server(cluster, "fhir-loaded")
    cluster.ok("keyspace", "create", "fhir-imported", "--replicas", nodes)
    site.ctl.ok("fhir", "import", write(site, population(seed, url + "-imported")), "--url", url + "-imported")
    if LARGE:
        cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    resources = population(seed, url + "-loaded")
    packed = site.path("input").with_suffix(".ndjson.gz")
    packed.write_bytes(gzip.compress(write(site, resources[20:]).read_text().replace("\n", "\r\n").encode("utf-8-sig")))
    load, before = ["fhir", "load", write(site, resources[:20]), packed, "--base", "fhir-loaded", *shape], moment()
    assert cluster.json(*load) == {"loaded": len(resources), "rejected": 0, "skipped": 0, "notices": []}
    with check("reads, searches and history"):
        at_once = state(loaded)
        eventually("the custom parameter", lambda: imported.get("Patient?rank=3", Prefer="handling=strict").status == 200)
        assert at_once == state(imported)
        assert len(found(loaded, f"_history?_since={before}&_count=1000")) == len(resources)
        cluster.refuses(*load, saying="exists already")
    with check("PDS follows the merge, and keeps the merged record's restriction"):
        people, matches = demographics(cluster, "fhir-loaded")
        # PDS cannot leave its patients, so the imported ones need another cluster.
        other = site.cluster()
        site.ctl.ok("fhir", "import", write(site, population(seed, other.nodes[0].fhir)), "--url", other.nodes[0].fhir)
        assert (people, matches) == demographics(other, "fhir") and NUMBERS[3] in matches
        assert people[1]["id"] == SURVIVOR and ["address" in person for person in people] == [False, False, False, True]
    with check("updates and deletions"):
        for base in (imported, loaded):
            for n in range(4):
                moved = observation({"reference": f"Patient/{NUMBERS[n + 1]}"}, id=f"o{n}")
                assert base.put(f"Observation/o{n}", moved, **{"If-Match": base.get(f"Observation/o{n}").headers["etag"]}).status == 200
            assert base.request("DELETE", "Observation/n1").status in (200, 204)
        expected = state(imported)
        assert state(loaded) == expected != at_once
    if LARGE:
        with check("backup and restore"):
            backups.wait_archived(site.ctl, cluster, PATIENCE)
            cluster.ok("backup", "restore", repository, *site.identity, "--latest", "--keyspace", "fhir-loaded", "--as", "fhir-copy")
            reindexing.wait_complete(server(cluster, "fhir-copy"), PATIENCE)
            assert state(server(cluster, "fhir-copy")) == expected
    with check("a load is no recovery: it has undone nothing, and Subscriptions need no release"):
        stamp = json.loads(loaded.get("Practitioner/gp").body)["meta"]["lastUpdated"]
        assert loaded.get(f"Patient?_lastUpdated=gt{stamp[:23]}999Z").status == 200
        assert subscribe(loaded, "s", receiver, "New").status == 201
        loaded.put("Patient/new", patient("new", name=[name("New")]))
        eventually("the notification", lambda: set(receiver.accepted()) == {"new"})


def test_bad_input_is_named_and_nothing_is_created(clusters):
    site = Site(clusters)
    cluster = site.cluster(flags=["--fhir-referential-integrity"])
    unique = {"extension": [{"url": "http://hapifhir.io/fhir/StructureDefinition/sp-unique", "valueBoolean": True}]}
    cases = [
        (patient(SURVIVOR), None), ('{"resourceType":', "invalid JSON"), (patient("a", gender="x"), "Patient.gender"),
        (patient("a b"), "id must be"), (patient("b"), None), (patient("b"), "is also at"),
        (patient("c", SURVIVOR), "same NHS number"), (patient("d", SURVIVOR, SURVIVOR), None), (patient("e", into="e"), "loop"),
        (patient("f", meta=security("r")), "restricts nothing"), (patient("g", meta={"tag": [{"code": "SUBSETTED"}]}), "SUBSETTED"),
        (observation({"reference": "Patient/none"}), "refers to Patient/none"), (observation({"reference": "Patient/b"}), None),
        (observation({"reference": "Patient?name=x"}), "conditional"), (observation({"reference": "urn:uuid:1"}), "fullUrl"),
        ({"resourceType": "Task", "id": "eps-1"}, "EPS"), ({"resourceType": "Consent", "id": f"scr-{SURVIVOR}"}, "the SCR"),
        ({"resourceType": "Subscription"}, "fhir import"), ({"resourceType": "ValueSet"}, "fhir import"),
        (RANK | unique | {"type": "token", "expression": "Patient.identifier"}, "unique"), (RANK | {"expression": "("}, "cannot be active"),
        ({"resourceType": "Bundle", "type": "transaction"}, "transaction Bundle")]
    load, path = ["fhir", "load", "--base", "fhir-new"], write(site, [resource for resource, _ in cases])
    notices = json.loads(cluster.run(*load, path, "--output", "json", code=1).stdout)["notices"]
    said = {notice["line"]: notice["message"] for notice in notices if notice["file"] == str(path)}
    assert set(said) == {line for line, (_, cause) in enumerate(cases, 1) if cause}, said
    assert all(cases[line - 1][1] in message for line, message in said.items()), said
    tree = [patient("p0"), *(patient(f"p{n}", into=f"p{min(n - 1, 9)}") for n in range(1, 101))]
    cluster.refuses(*load, write(site, tree), saying="More than 100 Patients")
    cluster.refuses(*load, write(site, [*tree[:11], patient("last", into="p10")]), saying="more than 10")
    cluster.refuses(*load, write(site, ["{}"] * 3000), saying="too many errors")
    cluster.refuses(*load, write(site, []), saying="no resources")
    cluster.refuses(*load, write(site, tree[:1]), "--scratch-dir", site.path("none"), saying="temporary file")
    cluster.refuses(*load, write(site, tree[:1]), "--replicas", 3, saying="needs as many members")
    assert "fhir-new" not in cluster.ok("keyspace", "list")
    assert cluster.json(*load, write(site, tree[:100]))["loaded"] == 100
    with check("unchecked ODS codes are reported once"):
        path = write(site, [patient(SURVIVOR), *(patient(number, generalPractitioner=[practice("B99999")]) for number in NUMBERS[1:3])])
        (notice,) = cluster.json("fhir", "load", "--base", "fhir-coded", path)["notices"]
        assert (notice["severity"], notice["line"]) == ("warning", 2) and "does not check ODS codes" in notice["message"]


@pytest.mark.full
@pytest.mark.parametrize("partitions", [[], pytest.param(["--partitions", 3], marks=pytest.mark.full)])
def test_a_load_brings_the_labels_of_its_binaries(clusters, partitions):
    site = Site(clusters)
    cluster, resources = site.cluster(), []
    for key, link in (("page", "Binary/page#page=2"), ("plain", "Binary/plain")):
        resources += [{"resourceType": "Binary", "id": key, "contentType": "text/plain"},
                      {"resourceType": "DocumentReference", "id": key, "meta": security("R"), "status": "current", "content": [{"attachment": {"url": link}}]}]
    cluster.ctl().ok("fhir", "load", write(site, resources), "--base", "fhir-b", *partitions)

    def stored(key):
        groups = [f"fhir-b.{n}" for n in (1, 2, 3)] if partitions else ["fhir-b"]
        return "".join(cluster.ctl().run("get", f"$binary/{key}", "--keyspace", group).stdout for group in groups)

    assert '{"owned":true,"label":"R"}' in stored("page")
    eventually("the migration", lambda: '{"owned":true,"label":"R"}' in stored("plain"))


def test_an_exports_manifest_is_skipped(clusters):
    site = Site(clusters)
    cluster, manifest = site.cluster(), site.path("manifest").with_suffix(".json")
    manifest.write_text(json.dumps({"transactionTime": "2026-01-01T00:00:00Z", "output": [{"type": "Patient", "url": "Patient.ndjson"}]}))
    totals = cluster.ctl().json("fhir", "load", manifest, write(site, [patient("one")]), "--base", "fhir-b")
    assert (totals["loaded"], totals["rejected"], totals["skipped"]) == (1, 0, 1)


@pytest.mark.full
def test_patients_that_pds_cannot_serve_get_a_warning(clusters):
    site = Site(clusters)
    cluster, texts = site.cluster(), ("not a valid NHS number", "different NHS numbers", "not in the files")
    sound = [patient(SURVIVOR, SURVIVOR), patient(MERGED, SURVIVOR, SURVIVOR), patient("12345")]
    odd = [patient("9990000019"), patient(HIDDEN, NUMBERS[3]), patient(NUMBERS[4], into=NUMBERS[5]), patient(NUMBERS[6], into=NUMBERS[7])]
    for count, resources in enumerate([sound, sound + odd]):
        said = cluster.ctl().ok("fhir", "load", write(site, resources), "--base", f"fhir-b{count}").stderr
        assert [said.count(text) for text in texts] == [count] * 3, said


@pytest.mark.full
def test_an_interrupted_load_continues_or_is_replaced(clusters):
    site = Site(clusters)
    cluster, path, other = site.cluster(), write(site, map(patient, NUMBERS)), write(site, [patient("other")])
    for n, stage in enumerate([("Create", 1), ("BeginRestore", 2), ("FinishRestore", 1), ("ActivateRestore", 1)]):
        load, base = ["fhir", "load", "--base", f"fhir-b{n}", "--partitions", 3], server(cluster, f"fhir-b{n}")
        kill_at(site, cluster, stage, [*load, path])
        assert base.get("Patient").status == 503
        if n:
            cluster.refuses(*load, other, saying="--discard-interrupted")
        if n == 2:
            assert "or fhir load has stopped" in cluster.run("doctor", code=1).stdout
            cluster.refuses(*load, other, saying="with other files, partitions or another user")
        cluster.ok(*load, *([other, "--discard-interrupted"] if n == 1 else [path]))
        assert len(found(base, "Patient?_count=1000")) == (1 if n == 1 else len(NUMBERS))


@pytest.mark.full
def test_the_members_validation_applies_and_versions_are_new(clusters):
    site, versions = Site(clusters), []
    cluster = site.cluster(flags=["--fhir-validation", "warn", "--fhir-base-url", "https://spine.example/fhir"])
    links = [{"reference": url} for url in ("https://spine.example/fhir-new/Practitioner/1/_history/1", "https://b.example/fhir-new/Practitioner/1")]
    path = write(site, [patient("a", gender="x", meta={"profile": ["urn:example:p"]}, generalPractitioner=links)])
    for _ in range(2):
        said = cluster.ctl().ok("fhir", "load", path, "--base", "fhir-new").stderr
        assert all(text in said for text in ("is invalid", "meta.profile", "new version ids", "absolute link")), said
        (record,) = client(cluster, "fhir-new").all()
        assert json.loads(record["value"])["generalPractitioner"] == [{"reference": "Practitioner/1/_history/1"}, links[1]]
        versions.append(record["mod_revision"])
        cluster.ok("keyspace", "delete", "fhir-new", "--confirm", "fhir-new")
        eventually("the deletion", lambda: "fhir-new" not in cluster.ok("keyspace", "list"))
    assert versions[0] < versions[1]


@pytest.mark.full
def test_it_needs_the_recovery_role_and_is_attributed(clusters):
    site = restore_test.Site(clusters, nodes=1)
    site.start_source()
    load, line = ["fhir", "load", "-", "--base", "fhir-new", *site.at], json.dumps(patient("a"))
    site.source.ctl("service").fails(*load, saying="permission denied")
    site.team.ok(*load, stdin=line)
    assert "team" in site.root.ok("history", "Patient/a", "--keyspace", "fhir-new", *site.at).stdout
    eventually("the audit entries", lambda: {"Settings/GetLoadRules", "Recovery/ActivateRestore"} <= {
        entry["operation"] for entry in site.root.json("audit", "search", "--actor", "team", *site.at)})
