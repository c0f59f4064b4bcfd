"""`migrate`, `import` and `load` of sources whose histories and files leave something out."""

import base64
import json
import os
import random
import uuid

import pytest
from FHIR.documents_test import give_bucket, minio  # noqa: F401
from FHIR.migrate_test import Target, result, single, target, to  # noqa: F401
from FHIR.other_servers import OtherServer, assert_migrated
from Harness.checks import check
from lib import fhir, reindexing

# ruff: noqa: F811
NPI, SYNTHEA = "http://hl7.org/fhir/sid/us-npi", "https://github.com/synthetichealth/synthea"


def content(size: int, seed: int = 0) -> dict:
    return {"contentType": "application/pdf", "data": base64.b64encode(random.Random(seed).randbytes(size)).decode()}


def letter(*attachments: dict) -> dict:
    return {"status": "current", "content": [{"attachment": attachment} for attachment in attachments]}


def findings(got: dict) -> dict[str, str]:
    return {notice["file"]: notice["message"] for notice in got["notices"]}


@pytest.mark.parametrize("unit", [100, pytest.param(1 << 20, marks=pytest.mark.full)])
def test_content_that_hapi_leaves_out_is_fetched(target: Target, unit: int) -> None:
    source = OtherServer("HAPI")
    source.inflated_max = 10 * unit
    for number in range(5):
        source.commit({f"DocumentReference/d{number % 4}": letter(content(3 * unit, number))})
    source.commit({"Binary/scan": content(11 * unit), "Communication/c": {"status": "completed", "payload": [{"contentAttachment": content(1100)}]},
                   "DocumentReference/two": letter({"url": "https://elsewhere.example/a"}, content(1100, 1))})
    page = target.file("page.json", [source.reply("_history", {})])
    with check("files cannot supply it"):
        got = target.migrate(page, code=1)
        assert "the content of Binary is missing" in findings(got)["Binary/scan/_history/1"] and target.read("Binary/scan") == 404
    assert target.migrate("--from", source.url)["differences"] == 0
    assert_migrated(source.entries(), source.url, target.server)
    with check("a later run fetches nothing again, and the files do not undo the content"):
        source.requests.clear()
        assert target.migrate("--from", source.url)["written"] == target.migrate(page)["written"] == 0
        assert not [path for path, _ in source.requests if "binary-access" in path]


def test_content_that_cannot_be_fetched_is_a_difference(target: Target) -> None:
    source = OtherServer("HAPI")
    source.inflated_max, source.has_binary_access = 1000, False
    source.commit({f"Binary/b{number}": content(600, number) for number in range(3)} | {"Binary/large": content(2000)})
    got = target.migrate("--from", source.url, code=1)
    assert (got["written"], list(findings(got))) == (3, ["Binary/large/_history/1"]) and "HTTP 400" in got["stderr"]
    assert [target.read(f"Binary/b{number}")["data"] for number in range(3)] == [content(600, number)["data"] for number in range(3)]
    with check("an old version whose content is lost can be skipped"):
        source.has_binary_access, source.lost = True, {content(2000)["data"]}
        source.commit({"Binary/large": content(2000, 1)})
        assert target.migrate("--from", source.url, code=1)["written"] == 0
        assert target.migrate("--from", source.url, "--skip-refused", code=2)["deviations"] == 1
        assert target.read("Binary/large")["data"] == content(2000, 1)["data"]
    with check("import refuses a resource without its content"):
        hollow = source.reply("Binary/large", {}) | {"id": "imported"}
        assert "content of Binary is missing" in target.run("import", target.file("a.ndjson", [hollow]), code=1)["stderr"]
        assert target.read("Binary/imported") == 404


@pytest.mark.full
def test_large_content_moves_into_a_bucket_and_on_to_another_base(clusters, minio, binaries, folder) -> None:
    cluster, source = clusters.serving(nodes=1, flags=["--fhir-referential-integrity"]), OtherServer("HAPI")
    cluster.ok("keyspace", "create", "fhir-second", "--partitions", 2, "--replicas", 1)
    first, second = (Target(binaries, folder, cluster.nodes[0].fhir + suffix) for suffix in ("", "-second"))
    second.state = folder / "second"
    reindexing.wait_complete(second.server, 120)
    source.commit({"Binary/scan": content(20 << 20) | {"securityContext": to("DocumentReference/d")},
                   "DocumentReference/d": letter({"url": "Binary/scan"}, content(5000))})
    source.commit({"Binary/scan": content(13 << 20), "Binary/small": content(5000, 1)})
    with check("without a bucket, the refusal names the version"):
        assert "413" in findings(first.migrate("--from", source.url, code=1))["Binary/scan/_history/1"]
    give_bucket(cluster, minio, "live")
    first.migrate("--from", source.url)
    second.migrate("--from", cluster.nodes[0].fhir)
    for moved in (first, second):
        for name in source.current():
            entries = moved.read(f"{name}/_history")["entry"][::-1]
            stored = [moved.read(f"{name}/_history/{entry['resource']['meta']['versionId']}") for entry in entries]
            sent = [version.resource() for version in source.versions if version.name == name]
            is_equal = [resource | {"meta": None} for resource in stored] == [resource | {"meta": None} for resource in sent]
            assert is_equal, name
    with check("a new state recognises the streamed writes"):
        first.state = folder / "again"
        assert first.migrate("--from", source.url)["written"] == 0


def test_bulk_deletions_stay_deleted(target: Target) -> None:
    source = OtherServer("Microsoft")
    source.commit({"Patient/gone": {"active": True}, "Patient/back": {"active": True}, "Patient/blank": {}})
    source.commit({"Patient/gone": None, "Patient/back": None}, by_job=True)
    source.commit({"Patient/back": {"active": False}}, by_job=True)
    page = json.dumps(source.reply("_history", {}))
    source.commit({"Patient/imported": {}}, by_job=True)
    target.migrate("--from", source.url)
    assert_migrated(source.entries(), source.url, target.server)
    for verb in ("migrate", "import"):
        target.state = target.folder / verb
        saved = target.file("page.json", [json.loads(page.replace("gone", verb).replace("back", f"{verb}2").replace("blank", f"{verb}3"))])
        got = target.migrate(saved, code=2) if verb == "migrate" else target.run(verb, saved)
        assert target.read(f"Patient/{verb}") in (404, 410) and target.read(f"Patient/{verb}2")["active"] is False
        assert target.read(f"Patient/{verb}3")["id"] and (verb == "import" or "$bulk-delete" in got["stderr"])


def test_the_comparison_does_not_trust_the_history(target: Target) -> None:
    source = OtherServer("Blaze")
    old = source.commit({name: {"status": "current", "content": [{"attachment": {"title": "a"}}]} for name in ("DocumentReference/old", "DocumentReference/stale")})
    source.commit({"Patient/deleted": {"active": True}, "Patient/back": {"active": True}, "DocumentReference/old": letter({"title": "b"})})
    source.commit({"Patient/back": None})
    source.garbled[old] = {"status": "superseded"}
    for writes in ({"Patient/deleted": None}, {"Patient/back": {"active": False}}, {"Patient/new": {"active": True}},
                   {"DocumentReference/stale": letter({"title": "c"})}):
        source.unrecorded.add(source.commit(writes))
    said = findings(target.migrate("--from", source.url, code=1))
    expected = {old: "other content", "Patient/deleted/_history/2": "has deleted", "Patient/back/_history/3": "gives version 5",
                "Patient/new": "has no history", "DocumentReference/stale/_history/1": "gives version 7"}
    assert said.keys() == expected.keys() and all(text in said[name] for name, text in expected.items()), said


def test_parameters_and_references_that_the_target_refuses(target: Target) -> None:
    source, urn = OtherServer("HAPI"), f"urn:uuid:{uuid.UUID(int=7)}"
    copy = {"url": "http://hl7.org/fhir/us/core/SearchParameter/us-core-patient-family", "name": "Family", "status": "active", "code": "family",
            "derivedFrom": "http://hl7.org/fhir/SearchParameter/individual-family", "description": "Family name", "base": ["Patient"],
            "type": "string", "expression": "Patient.name.family"}
    source.commit({"SearchParameter/copy": copy, "Patient/p": {"name": [{"family": "Oakes"}], "identifier": [{"system": "urn:x", "value": "1"}]}})
    assert "R4's own parameter" in findings(target.migrate("--from", source.url))["SearchParameter/copy"]
    assert_migrated(source.entries(), source.url, target.server)
    assert target.read("Patient?family=oakes")["total"] == 1
    links = [urn, "Patient?identifier=urn:x|1", "Patient?name=Oakes"]
    source.commit({f"Observation/o{number}": result(link) for number, link in enumerate(links)} | {
        "SearchParameter/faulty": copy | {"url": "urn:x:faulty", "code": "faulty", "expression": "Patient.nothing"},
        "Bundle/kept": {"type": "collection", "entry": [{"resource": {"resourceType": "Observation", **result(urn)}}]}})
    got = target.migrate("--from", source.url, code=2)
    assert (got["written"], got["deviations"]) == (5, 4) and target.read("SearchParameter/faulty")["status"] == "draft"
    identifiers = [{"identifier": {"system": "urn:ietf:rfc:3986", "value": urn}}, {"identifier": {"system": "urn:x", "value": "1"}}, {}]
    for number, link in enumerate(links):
        original = {"extension": [{"url": "urn:spine:migration:reference", "valueString": link}]}
        assert target.read(f"Observation/o{number}")["subject"] == {"_reference": original} | identifiers[number]
    assert target.read("Bundle/kept")["entry"][0]["resource"]["subject"] == to(urn)


def test_medplum_moves_by_searches_and_instance_histories(target: Target) -> None:
    source, scan = OtherServer("Medplum"), f"Binary/{uuid.UUID(int=1)}"
    source.commit({f"Patient/p{number}": {"active": True} for number in range(45)} | {scan: content(50)})
    for year in range(1900, 2002):
        source.commit({"Patient/p0": {"birthDate": str(year)}})
    source.commit({scan: content(60, 1), "Observation/o": result("Patient/p1"), "Patient/p2": None})
    source.commit({"Patient/p2": {"active": False}}, after=0.25)
    elsewhere = f"https://elsewhere.example/{uuid.UUID(int=2)}/{uuid.UUID(int=3)}?Signature=y"
    source.commit({"DocumentReference/d": letter({"url": scan}, {"url": elsewhere}), "Observation/o": result("Patient/p0")}, after=0.75)
    source.commit({"Patient/p1": None})
    with target.following("--from", source.url, "--page-size", 7) as process:
        target.wait_for("DocumentReference/d", process)
        source.commit({"Patient/p3": None, "Patient/new": {"active": True}})
        target.wait_for("Patient/new", process)
        (target.state / "cutover").touch()
        assert process.wait(900) == 2
    assert_migrated(source.entries(), source.url, target.server)
    with check("a resource that the pages skip, and a history that an old release cuts short"):
        source.pages_histories = False
        source.skipped.add(source.commit({"Patient/skipped": {"active": True}}).split("/_history")[0])
        said = findings(target.migrate("--from", source.url, code=1))
        assert "counts 45" in said["Patient"] and "newest part" in said["Patient/p0"] and "no history of the whole system" in said["source"]
    with check("import takes the newest entry of such a history"):
        pages = [json.loads(json.dumps(source.reply(f"Patient/p{number}/_history", {})).replace(f'p{number}', f'i{number}')) for number in (1, 2)]
        target.run("import", target.file("histories.ndjson", pages))
        assert target.read("Patient/i1") in (404, 410) and target.read("Patient/i2")["active"] is False


def bulk_export(folder: os.PathLike) -> list[dict]:
    """In the shape of SMART's sample datasets, with the links that SMART Fetch makes to the newest export."""
    def identified(kind: str, key: str, system: str, value: str) -> dict:
        return {"resourceType": kind, "id": key, "identifier": [{"system": system, "value": value}]}

    resources = [identified("Location", "ward", SYNTHEA, "1"), identified("Location", "other", "urn:x", "1"), identified("Patient", "ada", "urn:x", "a|b c"),
                 identified("Practitioner", "gp", NPI, "9999"), identified("Organization", "clinic", SYNTHEA, "1") | {"partOf": to("Organization?identifier=2")},
                 identified("Organization", "trust", SYNTHEA, "2")]
    resources += [{"resourceType": "Encounter", "id": f"e{number}", "status": "finished", "class": {"code": "AMB"},
                   "subject": to("Patient?identifier=urn%3Ax%7Ca\\|b%20c"), "participant": [{"individual": to(f"Practitioner?identifier={NPI}|9999")}],
                   "location": [{"location": to(f"Location?identifier={SYNTHEA}|1")}], "serviceProvider": to(f"Organization?identifier={SYNTHEA}|1")}
                  for number in range(210)]
    os.makedirs(f"{folder}/001.2027-01-04")
    files = {f"{kind}.000.ndjson": [r for r in resources if r["resourceType"] == kind] for kind in {r["resourceType"] for r in resources}}
    files["log.ndjson"] = [{"exportId": "export-1", "timestamp": "2027-01-04T10:00:00Z", "eventId": event, "eventDetail": {}}
                           for event in ("kickoff", "status_complete", "export_complete")]
    for name, lines in files.items():
        with open(f"{folder}/001.2027-01-04/{name}", "w") as file:
            file.writelines(json.dumps(line) + "\n" for line in lines)
        (os.link if name.startswith("Patient") else os.symlink)(file.name, f"{folder}/{name}")
    return resources


def test_a_bulk_export_loads_as_it_imports(single, target: Target) -> None:
    export, base = target.folder / "export", target.server.path.strip("/")
    resources = bulk_export(export)
    got = target.run("import", export)
    assert (got["imported"], got["rejected"], got["skipped"]) == (len(resources), 0, 7)
    assert target.read("Patient/ada/_history")["total"] == 1 and target.read("Encounter/e209")["location"] == [{"location": to("Location/ward")}]
    piped = "".join(path.read_text() for path in sorted(export.glob("*.ndjson"), key=lambda path: path.name.lower()))
    for suffix, path, stdin in (("a", export, None), ("b", "-", piped)):
        said = json.loads(single.ctl().ok("fhir", "load", path, "--base", base + suffix, "-o", "json", stdin=stdin).stdout)
        assert (said["loaded"], said["rejected"]) == (len(resources), 0)
        loaded = fhir.Server(f"{single.nodes[0].fhir.removesuffix('fhir')}{base}{suffix}")
        for name in ("Encounter/e0", "Encounter/e209", "Organization/clinic"):
            assert fhir.without_server_meta(json.loads(loaded.get(name).body)) == fhir.without_server_meta(target.read(name))
        assert json.loads(loaded.get("Encounter?practitioner=gp&_summary=count").body)["total"] == 210
    with check("a reference without exactly one match, content that is missing, and a failed download are named"):
        cases = {"Location?identifier=1": "both Location/other and Location/ward", "Location?identifier=|1": "no resource",
                 "Location?identifier=urn:x|2": "no resource", "Location?identifier=1,2": "other criteria", "Location?name=a": "other criteria"}
        source = OtherServer("HAPI")
        source.inflated_max = 0
        source.commit({"Binary/b": content(9)})
        bad = target.file("bad.ndjson", [*({"resourceType": "Location", "partOf": to(link)} for link in cases), source.reply("Binary/b", {}),
                                         {"exportId": "export-1", "eventId": "download_error"}])
        got = json.loads(single.run("fhir", "load", export, bad, "--base", base + "c", "-o", "json", code=1).stdout)
        said = {notice["line"]: notice["message"] for notice in got["notices"] if notice["file"] == str(bad) and notice["severity"] != "skipped"}
        assert all(text in said[line] for line, text in enumerate([*cases.values(), "is missing", "may be missing"], 1)), said


def test_import_names_each_link_to_a_version(target: Target) -> None:
    def observation(key: str, subject: str) -> dict:
        return {"resourceType": "Observation", "id": key, **result(subject)}

    patient = {"resourceType": "Patient", "id": "p", "meta": {"versionId": "3"}}
    entries = [{"fullUrl": f"https://old.example/fhir/{r['resourceType']}/{r['id']}", "resource": r,
                "request": {"method": "PUT", "url": f"{r['resourceType']}/{r['id']}"}} for r in (patient, observation("t", "Patient/p/_history/3"))]
    lines = [{"resourceType": "Bundle", "type": "transaction", "entry": entries}, observation("plain", "Patient/p"),
             *(observation(f"o{number}", "Patient/p/_history/3") for number in range(101))]
    *listed, last = target.run("import", target.file("a.ndjson", lines), "--concurrency", 1)["notices"]
    assert [notice["line"] for notice in listed] == list(range(3, 103)) and "Patient/p/_history/3" in listed[0]["message"]
    assert "101 resources" in last["message"] and target.read(target.read("Observation/t")["subject"]["reference"])["id"] == "p"
