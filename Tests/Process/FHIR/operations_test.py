"""Results that must not be silently wrong, on a plain and a partitioned base under the record policy (docs/fhir.md)."""

import functools
import json

import pytest
from Harness.calls import eventually
from Keyspaces.fhir_bases_test import at, expect, served, url
from Keyspaces.fhir_rules_test import UNIQUE
from lib import auth
from lib.backups import endpoints
from lib.demographics import security

NHS, LOINC, SNOMED = "https://fhir.nhs.uk/Id/nhs-number", "http://loinc.org", "http://snomed.info/sct"
RESTRICTED = {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}
ORIGIN = "https://app.example"


class Base:
    def __init__(self, node, name, token):
        self.node, self.name, self.token = node, name, token

    def call(self, method, path, body=None, headers=None, scope="system/*.cruds"):
        server = at(self.node, self.name, self.token(self.name, scope))
        try:
            return served(lambda: server.request(method, path, body, headers))
        finally:
            server.close()

    def put(self, name, /, **members):
        answer = self.call("PUT", name, resource(name, **members))
        assert answer.status in (200, 201), answer

    def found(self, path, **more):
        return [entry["resource"] for entry in expect(200, self.call("GET", path, **more)).get("entry", [])]


@pytest.fixture(scope="module")
def site(module_clusters, spinectl):
    keys = module_clusters.folder / "keys"
    cluster = module_clusters.serving(nodes=1, flags=[*spinectl.ok("fhir", "keygen", keys).stdout.split(), "--fhir-cors-origins", ORIGIN])
    eventually("the base", lambda: cluster.run("keyspace", "create", "fhir-gp", "--partitions", 3, "--replicas", 1).returncode == 0)
    auth.Users(cluster, module_clusters.binaries).ctl("root").ok("auth", "record-policy", "on", *endpoints(cluster))

    @functools.cache
    def token(name, scope):
        patient = ["--patient", "ada"] if scope.startswith("patient") else []
        audience = [] if name == "fhir" else ["--audience", f"urn:spine:fhir/{name}"]
        return spinectl.ok("fhir", "token", "--signing-key", next(keys.glob("*.pem")), "--scope", scope, *audience, *patient).stdout.strip()

    return cluster.nodes[0], token


@pytest.fixture(scope="module", params=["fhir", "fhir-gp"])
def base(site, request):
    made = Base(site[0], request.param, site[1])
    made.put("Patient/ada", **person("Ada", "1980-03-12", (NHS, "9990000018"), ("urn:mrn", "AB123")))
    made.put("Patient/ben", **person("Ben", "1971-01-01", ("urn:mrn", "12-3")))
    return made


def resource(name, /, **members):
    kind, identity = name.split("/")
    return {"resourceType": kind, "id": identity, **members}


def ref(name):
    return {"reference": name}


def person(given, born, *identifiers):
    members = {"name": given and [{"family": "O'Neil", "given": [given]}], "birthDate": born,
               "identifier": [{"system": system, "value": value} for system, value in identifiers]}
    return {name: value for name, value in members.items() if value}


def result(patient="ada", **more):
    return {"status": "final", "code": {"text": "K"}, "subject": ref(f"Patient/{patient}"), **more}


def parameter(expression, *components):
    parts = [{"definition": "http://hl7.org/fhir/SearchParameter/Location-identifier", "expression": text} for text in components]
    return {**UNIQUE, "base": ["Organization", "Location"], "expression": expression, **({"type": "composite", "component": parts} if parts else {})}


def test_an_invalidated_patient_is_redacted_outside_the_base_of_pds_too(base):
    name, scope = "Patient/9990000042", "user/*.rs"
    base.put(name, meta=security("REDACTED"), address=[{"postalCode": "YO9 9ZZ"}])
    assert "address" in expect(200, base.call("GET", name))
    assert "address" not in expect(200, base.call("GET", name, scope=scope))
    assert len(base.found("Patient?address-postalcode=YO99ZZ")) == 1
    assert not base.found("Patient?address-postalcode=YO99ZZ", scope=scope)


def test_every_path_of_a_search_parameter_is_checked(base):
    for cause, *paths in [
            ("identifer", "Organization.identifier | Location.identifer"), ("identifer", "identifer"),
            ("Locaton", "Organization.identifier | Locaton.identifier"), ("base Location", "Organization.identifier"),
            ("sytem", "identifier.where(sytem = 'urn:a')"), ("ofType(string)", "extension('urn:a').valueString"),
            ("System.String", "extension('urn:a').value.as(String)"), ("Locaton", "partOf.where(resolve() is Locaton)"),
            ("identifer", "partOf.resolve().identifer"), ("identifer", "descendants().identifer"), ("%resorce", "%resorce.id"),
            ("component[1]", "identifier", "system", "valeu"), ("nmae", "identifier", "%resource.nmae", "value"),
            (None, "Organization.identifier | Location.identifier | Patient.identifier"), (None, "active | status"),
            (None, "(extension('urn:a').value as Coding)"), (None, "descendants().ofType(Identifier).first()"),
            (None, "identifier", "%resource.name", "value")]:
        answer = base.call("PUT", "SearchParameter/number", parameter(*paths)) if cause else None
        assert not cause or cause in expect(422, answer)["issue"][0]["diagnostics"], paths
        assert (b"cannot be active" in base.call("POST", "SearchParameter/$validate", parameter(*paths)).body) == bool(cause), paths


def test_a_package_with_a_misspelt_path_installs_with_a_warning(base, spinectl, folder):
    (folder / "package").mkdir()
    (folder / "package/p.json").write_text(json.dumps(parameter("identifer")))
    (folder / "token").write_text(base.token(base.name, "system/*.cruds"))
    (folder / "token").chmod(0o600)
    done = spinectl.ok("fhir", "package", "install", folder / "package", "--url", url(base.node, base.name), "--token-file", folder / "token")
    assert "identifer" in done.stdout + done.stderr
    assert [found["status"] for found in base.found("SearchParameter")] == ["draft"]


def test_match_forgives_entry_errors_but_is_not_certain_of_them(base):
    def match(*details, **more):
        bundle = expect(200, base.call("POST", "Patient/$match", resource("Patient/x", **person(*details)), **more))
        return " ".join(f"{entry['resource']['id']}:{entry['search']['extension'][0]['valueCode']}" for entry in bundle.get("entry", []))

    for number in ("999 000 0018", "999-000-0018", " 9990000018\u00a0"):
        assert match(None, None, (NHS, number)) == match("Ada", "1980-03-12", (NHS, number), scope="user/*.rs") == "ada:certain"
        assert match("Zoe", None, (NHS, number)) == match("Ada", "1980-12-03", (NHS, number)) == "ada:possible"
    for born in ("1980-12-03", "1980-03-21", "1980-03-13", "1980-08-12", "1981-03-12", "1908-03-12", "2080-03-12"):
        assert (match("Ada", born), match("Zoe", born)) == ("ada:possible", ""), born
    assert match("Ada", "1981-04-12") == match("Zoe", None, ("urn:mrn", "ab 123")) == ""
    assert match(None, None, ("urn:mrn", "ab-123")) == match("Ada", "1980-03-12", (NHS, "9990000081")) == "ada:possible"
    assert match("Ben", "1971-01-01", ("urn:mrn", "1-23")) == "ben:possible"
    assert "check digit" in base.call("POST", "Patient/$match", resource("Patient/x", **person(None, None, (NHS, "9990000081")))).headers["warning"]
    base.put("Patient/safe", meta=RESTRICTED, **person("Sam", "1990-02-01"))
    for born in ("1990-01-02", "1990-02-02"):
        assert [match("Sam", born, scope=f"{kind}/*.rs") for kind in ("system", "user", "patient")] == ["safe:possible", "", ""]


def test_lastn_groups_only_by_codes_that_identify_a_test(base):
    hb, crp, degraded = (LOINC, "718-7"), (LOINC, "1988-5"), (SNOMED, "196411000000103")
    null, absent = "http://terminology.hl7.org/CodeSystem/v3-NullFlavor", ("http://terminology.hl7.org/CodeSystem/data-absent-reason", "error")
    shared = [(null, "UNK"), ("urn:lab", "BLOODS"), (SNOMED, "396550006"), (LOINC, "24326-1")]
    cases = [("21", [hb, code], [hb, code], [crp, code]) for code in shared] + [
        ("10", [("urn:lab", "HB"), shared[1]], [("urn:lab", "WBC"), shared[1]]),
        ("10", [hb, shared[1]], [(SNOMED, "55235003"), shared[1]]), ("1", [hb], [hb, (LOINC, "30313-1")]),
        ("10", [hb, (null, "NI")], [("urn:lab", "CRP"), (null, "NI")]), ("10", [absent], [absent]),
        ("10", [("urn:lab", "UNK")], [("urn:lab", "UNK")]), ("21", [degraded, "Hb"], [degraded, "Hb"], [degraded, "CRP"]),
        ("1", [("urn:lab", "NA")], [("urn:lab", "NA")]), ("2", [("urn:lab", "HB")], [hb, ("urn:lab", "HB")], [hb, ("urn:lab", "HGB")])]
    for case, (expected, *observations) in enumerate(cases):
        for number, codes in enumerate(observations):
            code = {"text": codes.pop()} if isinstance(codes[-1], str) else {}
            code["coding"] = [{"system": system, "code": value} for system, value in codes]
            base.put(f"Observation/n{case}-{number}", **result(f"n{case}", code=code, effectiveDateTime=f"200{number}"))
        assert "".join(found["id"][-1] for found in base.found(f"Observation/$lastn?patient=n{case}", scope="user/*.rs")) == expected, case
    for name, time in (("dated", {"effectiveDateTime": "2020"}), ("new", {"issued": "2025-01-01T00:00:00Z"}), ("old", {"issued": "2019-01-01T00:00:00Z"})):
        base.put(f"Observation/{name}", **result("issued", code={"text": "Hb"}, **time))
    assert {found["id"] for found in base.found("Observation/$lastn?patient=issued", scope="user/*.rs")} == {"dated", "new"}


def test_a_document_says_that_it_is_incomplete_but_not_why(base):
    def warning(entry):
        base.put("Composition/c", status="final", type={"text": "t"}, title="t", date="2024", subject=ref("Patient/ada"),
                 author=[{"display": "Dr Grey"}], section=[{"section": [{"entry": [entry]}]}])
        answer = base.call("GET", "Composition/c/$document", scope="user/*.rs")
        tags = [tag["code"] for tag in expect(200, answer).get("meta", {}).get("tag", [])]
        assert tags == ["incomplete"] * ("warning" in answer.headers)
        return answer.headers.get("warning", "")

    for entry in ({"identifier": {"system": "urn:a", "value": "1"}}, {"display": "Penicillin allergy"}):
        assert "Composition/c" in warning(entry)
    base.put("List/l", status="current", mode="working", subject=ref("Patient/ada"), entry=[{"item": ref("Observation/d")}])
    missing = warning(ref("List/l"))
    assert "List/l" in missing
    for members, expected in ((result(), ""), (result("ben"), missing), (result(meta=RESTRICTED), missing)):
        base.put("Observation/d", **members)
        assert warning(ref("List/l")) == expected
    base.put("List/l", status="current", mode="working", subject=ref("Patient/ben"))
    tag = expect(200, base.call("GET", "Composition/c/$document", scope="user/*.rs"))["meta"]["tag"][0]
    assert tag["code"] == "other-patient" and "List/l" in tag["display"]


def test_only_the_current_members_of_a_group_count(base):
    members = {"always": {}, "now": {"period": {"start": "2001", "end": "9000"}}, "left": {"period": {"end": "2001-01-01"}},
               "later": {"period": {"start": "9000"}}, "off": {"inactive": True}}
    for name in members:
        base.put(f"Patient/{name}")
        base.put(f"Observation/{name}", **result(name))
    listed = [{"entity": ref(f"Patient/{name}"), **more} for name, more in [*members.items(), ("now", members["left"])]]
    start = {"Prefer": "respond-async"}
    for extra in ([], [{"entity": ref("Group/g")}], [{"entity": {"identifier": {"system": "urn:mrn", "value": "7"}}}]):
        base.put("Group/g", type="person", actual=True, member=listed + extra)
        found = base.found("Group/g/$everything?_type=Observation")
        assert sorted(one["id"] for one in found if "id" in one) == ["always", "now"]
        started = base.call("GET", "Group/g/$export", headers=start)
        assert ("member[6]" in started.headers.get("warning", "")) == ("member[6]" in json.dumps(found)) == bool(extra)
        for kind in ("Patient", "Observation"):
            lines = base.call("GET", f"$export-file?{started.headers['content-location'].split('?')[1]}&_file={kind}").body.splitlines()
            assert sorted(json.loads(line)["id"] for line in lines) == ["always", "now"]
    expect(400, base.call("GET", "Group/g/$export?patient=Patient/left", headers=start))
    assert "restricted" in base.call("GET", "Group/g/$everything", scope="user/*.rs").headers["warning"]


def provenance(agent, **more):
    return {"X-Provenance": json.dumps({"resourceType": "Provenance", "agent": [{"who": ref(f"Device/{agent}")}], **more})}


def targets(base, agent, **more):
    return sorted(sorted(target["reference"] for target in found["target"]) for found in base.found(f"Provenance?agent=Device/{agent}", **more))


def version(location):
    return "/".join(location.split("/")[-4:])


def test_provenance_names_each_written_version(base):
    header = {**provenance("one"), "Origin": ORIGIN}
    preflight = base.call("OPTIONS", "Observation", headers={
        "Origin": ORIGIN, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "x-provenance"})
    assert preflight.headers["access-control-allow-headers"] == "x-provenance"
    created = base.call("POST", "Observation", resource("Observation/x", **result()), header)
    name = f"Observation/{expect(201, created)['id']}"
    body, patch = resource(name, **result()), [{"op": "replace", "path": "/status", "value": "amended"}]
    written = [created, base.call("PUT", name, body, header), base.call("PUT", name.replace("/", "?_id="), body, header),
               base.call("PATCH", name, patch, {**header, "Content-Type": "application/json-patch+json"})]
    expect(200, base.call("POST", name.replace("/", "?_id="), body, header))
    expect(412, base.call("PUT", name, body, {**header, "If-Match": created.headers["etag"]}))
    expect(412, base.call("DELETE", name, None, {**header, "If-Match": created.headers["etag"]}))
    versions = [[version(answer.headers["location"])] for answer in written]
    assert targets(base, "one") == targets(base, "one", scope="patient/*.rs") == sorted(versions)
    assert len(base.found(name.replace("/", "?_revinclude=Provenance:target&_id="))) == 5
    for _ in range(2):
        expect(204, base.call("DELETE", name, None, provenance("deleter")))
    assert targets(base, "deleter") == versions[-1:]


@pytest.mark.parametrize("kind", ["transaction", "batch"])
def test_provenance_of_a_bundle_keeps_patients_and_labels_apart(base, kind):
    base.put(f"Observation/{kind}3", **result(meta=RESTRICTED))
    entries = [{"resource": resource(f"Observation/{kind}{number}", **result(patient)), "request": {"method": "PUT", "url": f"Observation/{kind}{number}"}}
               for number, patient in enumerate(["ada", "ada", "ben", "ada", "cy", "di"])]
    answer = expect(200, base.call("POST", "", {"resourceType": "Bundle", "type": kind, "entry": entries}, provenance(kind)))
    first, second, ben, labelled, *rest = ([version(entry["response"]["location"])] for entry in answer["entry"])
    ada = [first, second] if kind == "batch" else [first + second]
    assert targets(base, kind) == [*ada, ben, labelled, *rest]
    assert targets(base, kind, scope="user/*.rs") == [*ada, ben, *rest]
    assert targets(base, kind, scope="patient/*.rs") == [*ada, labelled]


def test_a_refused_provenance_fails_a_strict_write_and_warns_a_lenient_one(base):
    base.put("Device/app")
    body = resource("Observation/x", **result(identifier=[{"value": "refused"}]))
    for status, header, scope in [
            *((400, {"X-Provenance": text}, "system/*.cruds") for text in ("", "{", "[]", '{"resourceType":"Patient"}', b'{"resourceType":"Provenance","id":"\xe9"}')),
            (400, provenance("app", target=[ref("Patient/ben")]), "system/*.cruds"), (422, provenance("app", recorded="today"), "system/*.cruds"),
            (403, provenance("app"), "system/Observation.c"),
            (403, provenance("app", entity=[{"role": "source", "what": ref("Patient/ben")}]), "patient/*.cruds")]:
        assert "Provenance" in json.dumps(expect(status, base.call("POST", "Observation", body, header, scope))), header
        lenient = base.call("POST", "Observation", resource("Observation/x", **result()), {**header, "Prefer": "handling=lenient"}, scope)
        assert lenient.status == 201 and "X-Provenance was not stored" in lenient.headers["warning"], header
    entry = {"resource": {"resourceType": "Device"}, "request": {"method": "POST", "url": "Device"}}
    for kind in ("batch", "transaction"):
        assert "not stored" in str(base.call("POST", "", {"resourceType": "Bundle", "type": kind, "entry": [entry]},
                                             {"X-Provenance": "{", "Prefer": "handling=lenient"}))
    expect(403, base.call("POST", "Observation", {**body, **result("ben")}, provenance("app"), "patient/*.cruds"))
    assert base.found("Observation?identifier=refused") == targets(base, "app") == []
    created = base.call("POST", "Observation", body, provenance("app"), "patient/*.cruds")
    expect(201, created)
    assert targets(base, "app") == [[version(created.headers["location"])]]
