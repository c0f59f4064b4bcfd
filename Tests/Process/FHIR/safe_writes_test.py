"""Writes that could harm a patient are refused with no settings, and every read has its notices (docs/fhir.md, docs/reference/patient-record.md)."""

import base64
import functools
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from FHIR.operations_test import Base, ref, resource, result
from Harness.calls import eventually
from Harness.checks import check
from Keyspaces.fhir_bases_test import at, expect, url
from Keyspaces.fhir_rules_test import UNIQUE
from lib import auth, reindexing
from lib.backups import endpoints

OVERRIDE = {"X-Merge-Override": "Seen both passports"}
ADA = {"name": [{"family": "Okafor", "given": ["Ada"]}], "birthDate": "1980-03-12", "gender": "female"}
BEN = {"name": [{"family": "Stone", "given": ["Ben"]}], "birthDate": "2011-07-30", "gender": "male"}
TAG = {"system": "urn:ward", "code": "seen"}
INVALID = "This NHS number has been invalidated"
serial = itertools.count()


class Site:
    def __init__(self, clusters, spinectl, sandbox):
        self.keys, self.spinectl = clusters.folder / f"keys-{next(serial)}", spinectl
        self.cluster = clusters.serving(nodes=1, sandbox=sandbox, flags=spinectl.ok("fhir", "keygen", self.keys).stdout.split())
        eventually("the base", lambda: self.cluster.run("keyspace", "create", "fhir-gp", "--partitions", 2, "--replicas", 1).returncode == 0)
        self.root = auth.Users(self.cluster, clusters.binaries).ctl("root")
        self.root.ok("auth", "record-policy", "on", *endpoints(self.cluster))
        self.token = functools.cache(self.sign)

    def sign(self, name, scope):
        audience = [] if name == "fhir" else ["--audience", f"urn:spine:fhir/{name}"]
        return self.spinectl.ok("fhir", "token", "--signing-key", next(self.keys.glob("*.pem")), "--scope", scope, *audience).stdout.strip()

    def base(self, name):
        made = Base(self.cluster.nodes[0], name, self.token)
        indexed(made)
        return made

    def options(self, base, prefix="--"):
        path = self.keys / f"{base.name}.token"
        path.write_text(self.token(base.name, "system/*.cruds"))
        return ["--url" if prefix == "--" else "--from", url(base.node, base.name), f"{prefix}token-file", path]


@pytest.fixture(scope="module")
def site(module_clusters, spinectl):
    return Site(module_clusters, spinectl, sandbox=False)


@pytest.fixture(scope="module", params=["fhir", "fhir-gp"])
def base(site, request):
    return site.base(request.param)


def indexed(base):
    server = at(base.node, base.name, base.token(base.name, "system/*.cruds"))
    reindexing.wait_complete(server, 300)
    server.close()


def new(base, members, kind="Patient"):
    name = f"{kind}/n{next(serial)}"
    base.put(name, **members)
    return name


def send(base, how, method, path, body=None, headers=None, **conditions):
    """The status and the text of a request that is sent alone, or as the entry of a bundle."""
    if how == "alone":
        names = {"ifMatch": "If-Match", "ifNoneExist": "If-None-Exist"}
        kind = {"Content-Type": "application/json-patch+json"} if isinstance(body, list) else {}
        answer = base.call(method, path, body, {**(headers or {}), **kind, **{names[name]: text for name, text in conditions.items()}})
        return answer.status, answer.body.decode()
    if isinstance(body, list):
        body = {"resourceType": "Binary", "contentType": "application/json-patch+json", "data": base64.b64encode(json.dumps(body).encode()).decode()}
    entry = {"request": {"method": method, "url": path, **conditions}, **({"resource": body} if body else {})}
    answer = base.call("POST", "", {"resourceType": "Bundle", "type": how, "entry": [entry]}, headers)
    status = int(json.loads(answer.body)["entry"][0]["response"]["status"][:3]) if answer.status == 200 else answer.status
    return status, answer.body.decode()


every_way = pytest.mark.parametrize("how", ["alone", "batch", "transaction"])


def pair(source, target, *more):
    return {"resourceType": "Parameters", "parameter": [
        {"name": "source-patient", "valueReference": ref(source)}, {"name": "target-patient", "valueReference": ref(target)}, *more]}


def link(target):
    return [{"other": ref(target), "type": "replaced-by"}]


def is_linked(base, name):
    return "link" in expect(200, base.call("GET", name))


@pytest.mark.parametrize("how", ["alone", "batch"])
def test_a_merge_of_strangers_needs_an_audited_override(site, base, how):
    site.root.ok("audit", "set", "off" if how == "batch" else "all", "--keyspace", base.name, *endpoints(site.cluster))
    old, kept = new(base, BEN), new(base, ADA)
    for more in ([{"name": "preview", "valueBoolean": True}], []):
        status, text = send(base, how, "POST", "Patient/$merge", pair(old, kept, *more))
        assert status == 422 and "birthDate, gender, name" in text and "X-Merge-Override" in text
    assert send(base, how, "POST", "Patient/$merge", pair(old, kept), {"X-Merge-Override": "-"})[0] == 400
    assert not is_linked(base, old)
    status, text = send(base, how, "POST", "Patient/$merge", pair(old, kept), OVERRIDE)
    assert status == 200 and "differ in name" in text and is_linked(base, old)
    words = ["audit", "search", "--keyspace", base.name, "--patient", old.split("/")[1], "--overrides", *endpoints(site.cluster)]
    rows = eventually("the entry", lambda: site.root.json(*words))
    assert [row["overrides"] for row in rows] == [["patient-mismatch"]] and "passports" in rows[0]["detail"]


@pytest.mark.parametrize(("change", "status"), [
    ({}, 200),
    ({"name": [{"family": "OKAFOR", "given": ["Ada Jane"]}], "gender": "unknown", "birthDate": "1980"}, 200),
    ({"name": [{"family": "Married", "given": ["Ada"]}]}, 200),
    ({"birthDate": "1980-12-03"}, 200),
    ({"birthDate": "1980-03-13"}, 200),
    ({"birthDate": "1955-03-12"}, 422),
    ({"name": [{"family": "Okafor", "given": ["Eve"]}]}, 422),
    ({"name": [{"text": "Eve Stone"}]}, 422),
    ({"name": [{"family": "Married", "given": ["Ada"]}], "birthDate": "1980-03-13"}, 422),
    ({"gender": "male"}, 422),
])
def test_only_a_slip_or_a_new_family_name_passes(base, change, status):
    assert base.call("POST", "Patient/$merge", pair(new(base, ADA | change), new(base, ADA))).status == status


@every_way
def test_a_written_link_is_compared_too(base, how):
    kept = new(base, ADA)
    for method, body in [
        ("PUT", lambda name: resource(name, **BEN, link=link(kept))),
        ("PUT", lambda name: resource(name, link=link(kept))),
        ("PATCH", lambda name: [{"op": "add", "path": "/link", "value": link(kept)}]),
    ]:
        old = new(base, BEN)
        status, text = send(base, how, method, old, body(old))
        assert status == 422 and "X-Merge-Override" in text and not is_linked(base, old)
        assert send(base, how, method, old, body(old), OVERRIDE)[0] == 200
        assert send(base, how, "PUT", old, resource(old, **BEN, link=link(kept)))[0] == 200, "an existing link needs no override"
    assert send(base, how, "POST", "Patient", {"resourceType": "Patient", **BEN, "link": link(kept)})[0] == 422
    later = f"Patient/n{next(serial)}"
    new(base, {**BEN, "link": link(later)})
    assert send(base, how, "PUT", later, resource(later, **ADA))[0] == 422
    assert send(base, how, "PUT", later, resource(later, **BEN))[0] == 201


def test_a_patient_without_details_is_no_bridge(base):
    ben, blank, ada = new(base, BEN), new(base, {}), new(base, ADA)
    expect(200, base.call("POST", "Patient/$merge", pair(ben, blank)))
    for source, target, details in ((blank, ada, {}), (ada, blank, ADA)):
        assert "X-Merge-Override" in str(expect(422, base.call("POST", "Patient/$merge", pair(source, target))))
        assert "X-Merge-Override" in str(expect(422, base.call("PUT", source, resource(source, **details, link=link(target)))))
    for name, details in ((blank, {}), (again := new(base, BEN), BEN)):
        base.put(name, **details, deceasedBoolean=True)
    expect(200, base.call("POST", "Patient/$merge", pair(again, blank)))


def test_strangers_do_not_meet_at_one_survivor(base):
    def write(patients, headers=None):
        entries = [{"request": {"method": "PUT", "url": name}, "resource": resource(name, **members)} for name, members in patients.items()]
        answer = base.call("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": entries}, headers)
        assert answer.status == 200 or b"X-Merge-Override" in answer.body, answer
        return answer.status

    def unused():
        return f"Patient/n{next(serial)}"

    blank, ada, ben, between = new(base, {}), new(base, ADA), new(base, BEN), new(base, {})
    to_blank = {"link": link(blank)}
    assert write({ada: ADA | to_blank, ben: BEN | to_blank}) == 422
    assert write({ada: to_blank, between: to_blank, ben: {"link": link(between)}}) == 422
    assert write({ada: ADA | to_blank, unused(): ADA | to_blank}) == 200
    with check("their links precede the survivor"):
        later = unused()
        new(base, BEN | {"link": link(later)})
        assert write({later: {}, unused(): ADA | {"link": link(later)}}) == 422
        assert write({later: to_blank}) == 422
        new(base, ADA | {"link": link(later)})
        assert write({later: {}}) == 422 and write({later: {}}, OVERRIDE) == 200
    with check("they are written at once"), ThreadPoolExecutor(2) as pool:
        for _ in range(5):
            to_blank = {"link": link(new(base, {}))}
            assert sorted(pool.map(write, [{unused(): ADA | to_blank}, {unused(): BEN | to_blank}])) == [200, 422]


def test_a_sandbox_only_warns(clusters, spinectl):
    base = Site(clusters, spinectl, sandbox=True).base("fhir")
    assert "differ in name" in json.dumps(expect(200, base.call("POST", "Patient/$merge", pair(new(base, BEN), new(base, ADA)))))


def test_a_services_records_are_protected_as_soon_as_they_have_moved(clusters, spinectl):
    site, task = Site(clusters, spinectl, sandbox=False), resource("Task/eps-1", status="requested", intent="order")
    site.root.ok("keyspace", "partition", "fhir", "--into", "fhir-moved", "--partitions", 2, "--replicas", 1, *endpoints(site.cluster))
    assert [site.base(name).call("PUT", "Task/eps-1", task).status for name in ("fhir-moved", "fhir-gp")] == [403, 201]


def labelled(*codes):
    return {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": code} for code in codes]}


def labels(base, name, kind="security"):
    return [label["code"] for label in expect(200, base.call("GET", name))["meta"].get(kind, [])]


def version(base, name):
    return f'W/"{expect(200, base.call("GET", name))["meta"]["versionId"]}"'


@every_way
def test_an_update_keeps_security_labels(base, how):
    name = new(base, {"meta": labelled("R")})
    read = expect(200, base.call("GET", name))["meta"]
    del read["security"]
    for meta in ({"tag": [TAG]}, read, {"versionId": "0"}, labelled("U"), labelled("N")):
        for path in (name, f"Patient?_id={name.split('/')[1]}"):
            assert send(base, how, "PUT", path, resource(name, meta=meta))[0] == 200
            assert labels(base, name) == ["R"], meta
    assert labels(base, name, "tag") == ["seen"]
    assert send(base, how, "PUT", name, resource(name, meta={"tag": [TAG]}), ifMatch="*")[0] == 200
    assert send(base, how, "PUT", name, resource(name), ifMatch=version(base, name))[0] == 200
    assert labels(base, name) == ["R"]
    for operation in ({"op": "add", "path": "/meta", "value": {"tag": [TAG]}}, {"op": "remove", "path": "/meta"},
                      {"op": "add", "path": "/meta/security", "value": labelled("U")["security"]}):
        assert send(base, how, "PATCH", name, [operation])[0] == 200
        assert labels(base, name) == ["R"], operation
    assert send(base, how, "DELETE", name)[0] == 204
    assert send(base, how, "PUT", name, resource(name, **ADA))[0] == 201
    assert labels(base, name) == ["R"]
    assert send(base, how, "PUT", name, resource(name, meta=labelled("V")))[0] == 200
    assert labels(base, name) == ["V"]


@every_way
def test_an_update_keeps_the_labels_of_a_bundles_entries(base, how):
    def entry(name, kind="Basic", **members):
        content = {"code": {"text": "A letter"}} if kind == "Basic" else {"address": [{"city": "Leeds"}]}
        return {"fullUrl": f"https://gp.example/{kind}/{name}", "resource": {"resourceType": kind, "id": name, **content, **members}}

    def update(name, *entries, meta=None, **conditions):
        return send(base, how, "PUT", name, resource(name, type="collection", entry=entries, **({"meta": meta} if meta else {})), **conditions)[0]

    def stored(*entries):
        return new(base, {"type": "collection", "entry": entries}, "Bundle")

    def is_withheld(name):
        return base.call("GET", name, scope="user/*.rs").status == 403

    def codes(name):
        entries = expect(200, base.call("GET", name))["entry"]
        return ["".join(label["code"] for label in each["resource"].get("meta", {}).get("security", [])) for each in entries]

    name = stored(entry("a"), entry("b", meta=labelled("R")))
    assert update(name, entry("b", meta=labelled("U")), entry("a")) == 200 and codes(name) == ["R", ""]
    assert update(name, entry("a"), entry("renamed")) == 200 and codes(name) == ["", "R"]
    assert send(base, how, "PATCH", name, [{"op": "remove", "path": "/entry/1/resource/meta"}])[0] == 200 and codes(name) == ["", "R"]
    assert send(base, how, "DELETE", name)[0] == 204
    assert update(name, entry("renamed")) == 201 and is_withheld(name)
    with check("a request that names the label or the version removes it"):
        assert send(base, how, "PATCH", name, [{"op": "remove", "path": "/entry/0/resource/meta/security/0"}, {"op": "remove", "path": "/entry/0/resource/meta"}])[0] == 200
        first = f"{name}/_history/{version(base, name)[3:-1]}"
        assert not is_withheld(name) and not is_withheld(first)
        assert update(name, entry("a", meta=labelled("R"))) == 200 and is_withheld(first)
        assert update(name, entry("a"), meta={"tag": [TAG]}, ifMatch=version(base, name)) == 200 and not is_withheld(name)
    with check("the label outlasts a version without its entry"):
        name = stored(entry("a"), entry("b", meta=labelled("V")))
        assert update(name, entry("a")) == 200 and labels(base, name) == ["V"]
    with check("a person stays redacted, at any depth"):
        def inner(**members):
            return {"fullUrl": "https://gp.example/Bundle/i", "resource": {"resourceType": "Bundle", "id": "i", "type": "collection", "entry": [entry("p", "Patient", **members)]}}

        name = stored(inner(meta=labelled("R")))
        assert update(name, inner()) == 200 and b"Leeds" in base.call("GET", name).body
        assert "Leeds" not in str(expect(200, base.call("GET", name, scope="user/*.rs")))


def test_a_binary_keeps_the_label_of_its_context(base):
    letter = new(base, {"meta": labelled("R"), "code": {"text": "A letter"}}, "Basic")
    name, text = f"Binary/n{next(serial)}", {"Content-Type": "text/plain"}
    assert base.call("PUT", name, b"first", text | {"X-Security-Context": letter}).status == 201
    for is_deleted in (False, True):
        if is_deleted:
            assert base.call("DELETE", name).status == 204
        assert base.call("PUT", name, b"second", text).status in (200, 201)
        assert base.call("GET", name, scope="user/*.rs").status == 403
    assert base.call("PATCH", name, [{"op": "remove", "path": "/securityContext"}], {"Content-Type": "application/json-patch+json"}).status == 200
    assert base.call("GET", name, scope="user/*.rs").status == 403
    assert eventually("the migration", lambda: (status := base.call("POST", f"{name}/$unprotect").status) != 503 and status) == 200
    assert base.call("GET", name, scope="user/*.rs").status == 200


@every_way
def test_a_request_that_names_a_label_or_its_version_removes_it(base, how):
    delete = {"resourceType": "Parameters", "parameter": [{"name": "operation", "part": [
        {"name": "type", "valueCode": "delete"}, {"name": "path", "valueString": "Patient.meta.security.where(code = 'R')"}]}]}
    names = [new(base, {"meta": labelled("R")}) for _ in range(4)]
    assert send(base, how, "PATCH", names[0], [{"op": "remove", "path": "/meta/security"}])[0] == 200
    assert send(base, how, "PATCH", names[1], delete)[0] == 200
    assert send(base, how, "PUT", names[2], resource(names[2], meta=labelled("U")), ifMatch=version(base, names[2]))[0] == 200
    expect(200, base.call("POST", f"{names[3]}/$meta-delete", {"resourceType": "Parameters", "parameter": [{"name": "meta", "valueMeta": labelled("R")}]}))
    assert [labels(base, name) for name in names] == [[], [], ["U"], []]


def test_an_import_keeps_labels_and_compares_links(site, base, folder):
    name, old = new(base, {**ADA, "meta": labelled("R")}), new(base, BEN)
    lines = [resource(name, **ADA, meta={"versionId": "7", "lastUpdated": "2020-01-01T00:00:00Z"}), resource(old, **BEN, link=link(name))]
    (folder / "in.ndjson").write_text("".join(json.dumps(line) + "\n" for line in lines))
    words = ["fhir", "import", folder / "in.ndjson", *site.options(base)]
    assert site.spinectl.run(*words).returncode == 1
    assert labels(base, name) == ["R"] and not is_linked(base, old)
    site.spinectl.ok(*words, "--merge-override", "Merged at the old practice")
    assert is_linked(base, old)


def test_a_migration_copies_links_and_labels_exactly(site, folder):
    for name in ("fhir-from", "fhir-to"):
        site.root.ok("keyspace", "create", name, "--replicas", 1, *endpoints(site.cluster))
    source, target = site.base("fhir-from"), site.base("fhir-to")
    old, kept = new(source, {**BEN, "meta": labelled("R")}), new(source, ADA)
    expect(200, source.call("PUT", old, resource(old, **BEN, link=link(kept), meta={"tag": [TAG]}), OVERRIDE | {"If-Match": version(source, old)}))
    source.put("Patient/9990000042", meta=labelled("REDACTED"))
    new(source, result("9990000042"), "Observation")
    again = new(source, {"meta": labelled("R")})
    expect(204, source.call("DELETE", again))
    source.put(again, meta={"versionId": "0", "extension": [{"url": "urn:spine:migration", "extension": [{"url": "versionId", "valueString": "3"}]}]})
    site.spinectl.ok("fhir", "migrate", "--state", folder / "move", *site.options(source, "--from-"), *site.options(target))
    assert is_linked(target, old) and labels(target, old) == [] and labels(target, again) == []


@every_way
def test_criteria_with_a_blank_value_are_refused(base, how):
    ward = f"urn:ward:{next(serial)}"
    own = {**ADA, "identifier": [{"system": ward, "value": "bed-1"}]}
    name = new(base, own)
    before, lenient = version(base, name), {"Prefer": "handling=lenient"}
    sent = {"resourceType": "Patient", **BEN, "identifier": [{"system": ward, "value": "bed-2"}]}
    for criteria, named in [
        (f"identifier={ward}|&birthdate=1980-03-12", "identifier"), (f"identifier={ward}|%20", "identifier"),
        (f"identifier={ward}|bed-2,{ward}|", "identifier"), (f"identifier={ward}|bed-1,", "identifier"),
        (f"identifier={ward}|bed-1&family=", "family"), (f"identifier={ward}|bed-1&family:exact=%20", "family"),
        (f"identifier={ward}|bed-1&bay=2", "bay"), (f"identifier={ward}|bed-1&=2", ""),
        (f"general-practitioner.identifier={ward}|", "general-practitioner"),
    ]:
        path = f"Patient?{criteria}"
        for status, text in [
            send(base, how, "PUT", path, sent, lenient), send(base, how, "POST", path, sent, lenient),
            send(base, how, "POST", "Patient", sent, lenient, ifNoneExist=criteria), send(base, how, "DELETE", path, None, lenient),
            send(base, how, "PATCH", path, [{"op": "add", "path": "/active", "value": False}], lenient),
            send(base, how, "POST", "Observation", {"resourceType": "Observation", **result(subject=ref(path))}, lenient),
        ]:
            assert status == 400 and f"'{named}" in text, (criteria, text)
    assert version(base, name) == before
    assert [found["id"] for found in base.found(f"Patient?identifier={ward}|")] == [name.split("/")[1]]


def device(name, number):
    return resource(f"Device/{name}", identifier=[{"system": "urn:n", "value": str(number)}])


@pytest.mark.parametrize(("name", "count"), [("fhir", 10_100), pytest.param("fhir-gp", 21_000, marks=pytest.mark.full)])
def test_a_large_type_is_compared_before_a_parameter_is_unique(site, name, count):
    base = site.base(name)

    def define(is_unique):
        flag = [{**UNIQUE["extension"][0], "valueBoolean": is_unique}]
        return base.call("PUT", "SearchParameter/number", {**UNIQUE, "base": ["Device"], "expression": "Device.identifier", "extension": flag})

    expect(201, define(False))
    indexed(base)
    for start in range(0, count, 1_000):
        entries = [{"resource": device(f"d{number}", number), "request": {"method": "PUT", "url": f"Device/d{number}"}}
                   for number in range(start, min(count, start + 1_000))]
        expect(200, base.call("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))
    expect(201, base.call("PUT", "Device/twin", device("twin", 5)))
    refusal = json.dumps(expect(409, define(True)))
    assert "Device/twin" in refusal and "Device/d5" in refusal
    expect(204, base.call("DELETE", "Device/twin"))

    def write_twin():
        """Its key belongs on the first page, which the comparison has probably passed. Any order is right if one request fails."""
        time.sleep(0.05)
        return base.call("PUT", "Device/a", device("a", 7)).status

    with ThreadPoolExecutor() as pool:
        racing = pool.submit(write_twin)
        assert (define(True).status, racing.result()) in [(409, 201), (200, 409)]
    expect(204, base.call("DELETE", "Device/a"))
    expect(200, define(True))
    expect(409, base.call("PUT", "Device/twin", device("twin", 5)))


def test_every_read_tells_of_an_invalidated_number(base):
    name = new(base, result("9990000042"), "Observation")
    other = new(base, result(new(base, ADA).split("/")[1]), "Observation")
    hidden = new(base, {"meta": labelled("R"), "status": "active", "code": {"text": "x"}, "subject": ref("Patient/9990000042")}, "Flag")
    base.put("Patient/9990000042", meta=labelled("REDACTED"))
    first = expect(200, base.call("GET", name))["meta"]["versionId"]
    for path in ("Observation?patient=9990000042", name, f"{name}/_history/{first}", f"{name}/_history", "Observation/_history?_count=5",
                 "_history?_count=5", "Patient/9990000042", "Patient/_history?_count=2", f"{name}?_elements=status", hidden):
        for how in ("alone", "batch", "transaction"):
            status, text = send(base, how, "GET", path)
            assert status == 200 and INVALID in text, (how, path)
    assert INVALID not in send(base, "alone", "GET", other)[1]
    entries = expect(200, base.call("GET", "Observation/_history?_count=2"))["entry"]
    assert ["outcome" in entry["response"] for entry in entries] == [False, True]
    assert INVALID not in base.call("GET", "Flag/_history", scope="user/*.rs").body.decode()
    expect(200, base.call("PUT", name, expect(200, base.call("GET", name))))
    assert "tag" not in expect(200, base.call("GET", f"{name}/_history"))["entry"][0]["resource"]["meta"]


def test_histories_tell_of_an_undone_merge(base):
    old, kept = new(base, ADA), new(base, ADA)
    expect(200, base.call("POST", "Patient/$merge", pair(old, kept)))
    new(base, result(kept.split("/")[1]), "Observation")
    expect(200, base.call("POST", "Patient/$unmerge", pair(old, kept)))
    for path in ("Patient/_history?_count=1", "Observation/_history?_count=1", "_history?_count=2"):
        assert {tag["code"] for tag in expect(200, base.call("GET", path))["meta"]["tag"]} & {"merge-review", "merge-pending"}, path
