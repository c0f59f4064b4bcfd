"""Releases of SNOMED CT and dm+d in a cluster, and all that uses them (docs/operations/terminology.md)."""

import json
import shutil
import threading
from urllib.parse import quote

import pytest
from FHIR import views
from FHIR.subscriptions_test import Receiver, wait_for_delivery
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED
from Keyspaces.fhir_bases_test import at, expect
from Keyspaces.support import split
from lib import fhir, prescriptions
from lib import terminology as t
from lib.secured import SecuredCluster
from NHS import eps_client, people
from Recovery.standby_test import Pair
from Recovery.support import Site, moment

FULL = pytest.mark.full
SCT = t.SNOMED_SYSTEM
PENICILLINS = f"{SCT}?fhir_vs=isa/{t.PENICILLIN}"
CODES = {"amoxicillin": t.AMOXICILLIN, "retired": t.RETIRED_AMOXICILLIN, "peanut": t.PEANUT,
         "orphan": t.RETIRED_WITHOUT_SUCCESSOR, "new": t.NEW_PENICILLIN}


@pytest.fixture(scope="module")
def releases(module_folder):
    """The second is later, and has one more penicillin."""
    return t.write_sample(module_folder / "first"), t.write_sample(module_folder / "second", "20260201", extra_concept=True)


@pytest.fixture(scope="module")
def hook():
    return Receiver()


@pytest.fixture(scope="module")
def loaded(module_clusters, releases, hook):
    cluster = module_clusters.serving(nodes=1, flags=["--fhir-subscription-hosts", hook.address])
    cluster.ok("terminology", "import", shutil.make_archive(releases[0], "zip", releases[0]))
    return cluster


@pytest.fixture(scope="module", params=["fhir", PARTITIONED])
def server(loaded, request):
    server = fhir.Server(loaded.use_base(request.param).nodes[0].fhir)
    for patient in ("ada", "tom"):
        expect(201, server.put(f"Patient/{patient}", {"resourceType": "Patient", "id": patient}))
    for name, code in CODES.items():
        record(server, name, code)
    record(server, "toms", t.sctid(99), "tom")
    return server


def allergy(name, coded, patient="ada", **more):
    status = {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "code": "active"}]}
    return {"resourceType": "AllergyIntolerance", "id": name, "patient": {"reference": f"Patient/{patient}"}, "clinicalStatus": status,
            "code": {"coding": [{"system": SCT, "code": coded}]}, **more}


def record(server, name, coded, patient="ada", **more):
    expect(201, server.put(f"AllergyIntolerance/{name}", allergy(name, coded, patient, **more)))


def bind(server, strength):
    """Stores a profile that binds an allergy's code to the penicillins, and returns the `meta` that claims it."""
    kind, url = "AllergyIntolerance", f"urn:{strength}"
    expect(201, server.put(f"StructureDefinition/{strength}", {
        "resourceType": "StructureDefinition", "id": strength, "url": url, "name": "P", "status": "active", "kind": "resource", "abstract": False,
        "type": kind, "baseDefinition": f"http://hl7.org/fhir/StructureDefinition/{kind}", "derivation": "constraint",
        "differential": {"element": [{"id": f"{kind}.code", "path": f"{kind}.code", "binding": {"strength": strength, "valueSet": PENICILLINS}}]}}))
    return {"profile": [url]}


def search(server, query):
    """The matches, and the resources that the notices name."""
    resources = [each["resource"] for each in expect(200, server.get(f"AllergyIntolerance?{query}")).get("entry", [])]
    assert sum("issue" in each for each in resources) <= 1
    notices = [issue["diagnostics"] for each in resources for issue in each.get("issue", [])]
    return ({each["id"] for each in resources if "issue" not in each},
            {text.split(",")[0].removeprefix("Check AllergyIntolerance/") for text in notices})


def result(server, path):
    return {each["name"]: value for each in expect(200, server.get(path))["parameter"] for key, value in each.items() if key != "name"}


def knows_new_penicillin(server):
    return result(server, f"CodeSystem/$validate-code?url={SCT}&code={t.NEW_PENICILLIN}")["result"]


@pytest.mark.parametrize("criterion", [f"code:below={SCT}|{t.PENICILLIN}", f"code:in={quote(PENICILLINS)}",
                                       f"code:in={quote(f'{SCT}?fhir_vs=ecl/<<{t.PENICILLIN}')}"])
def test_a_search_finds_a_retired_code_and_names_those_that_it_cannot_judge(server, criterion):
    assert search(server, f"patient=ada&{criterion}") == ({"amoxicillin", "retired"}, {"orphan", "new"})
    assert search(server, criterion) == ({"amoxicillin", "retired"}, {"orphan", "new", "toms"})
    assert search(server, f"_id=peanut&{criterion}") == (set(), set())


def test_the_other_forms_of_a_search(server):
    assert search(server, f"patient=ada&code:not-in={quote(PENICILLINS)}") == ({"peanut", "orphan", "new"}, {"orphan", "new"})
    assert search(server, f"patient=ada&code:above={SCT}|{t.AMOXICILLIN}")[0] == {"amoxicillin", "retired"}
    assert search(server, f"patient=ada&_count=0&code:below={SCT}|{t.PENICILLIN}")[1] == {"orphan", "new"}
    assert f"'{t.NEW_PENICILLIN}' cannot be judged" in server.get(f"AllergyIntolerance?_id=new&code:below={SCT}|{t.PENICILLIN}").body.decode()
    chained = expect(200, server.get(f"Patient?_has:AllergyIntolerance:patient:code:below={SCT}|{t.PENICILLIN}"))
    assert [each["resource"].get("id") for each in chained["entry"] if each["search"]["mode"] == "match"] == ["ada"]
    assert "is not listed" in json.dumps(chained)
    assert t.NEW_PENICILLIN in json.dumps(expect(400, server.get(f"AllergyIntolerance?code:below={SCT}|{t.NEW_PENICILLIN}")))
    with pytest.raises(AssertionError, match="take the digits from the source"):
        record(server, "rounded", None, code={"coding": [{"system": t.DMD_SYSTEM, "code": "3.88473E+16"}]})
    with check("a condition does not act on a code that it cannot judge"):
        expect(412, server.request("DELETE", f"AllergyIntolerance?_id=new&code:not-in={quote(PENICILLINS)}"))
        expect(200, server.get("AllergyIntolerance/new"))
        nested = f"_has:AllergyIntolerance:patient:code:not-in={quote(PENICILLINS)}"
        assert "would go unnoticed" in json.dumps(expect(412, server.request("DELETE", f"Patient?_id=ada&{nested}")))
        expect(200, server.get("Patient/ada"))
    with check("a condition may have a chain beside a set of codes"):
        beside = f"patient.family=nobody&code:below={SCT}|{t.PENICILLIN}"
        expect(204, server.request("DELETE", f"AllergyIntolerance?{beside}"))


def test_the_operations(server):
    assert result(server, f"CodeSystem/$subsumes?system={SCT}&codeA={t.PENICILLIN}&codeB={t.AMOXICILLIN}")["outcome"] == "subsumes"
    assert result(server, f"CodeSystem/$lookup?system={SCT}&code={t.AMOXICILLIN}")["display"] == "Amoxicillin"
    for code, is_in in ((t.AMOXICILLIN, True), (t.PEANUT, False)):
        assert result(server, f"ValueSet/$validate-code?url={quote(PENICILLINS)}&system={SCT}&code={code}")["result"] == is_in
    page = expect(200, server.get(f"ValueSet/$expand?url={quote(PENICILLINS)}&filter=amoxy&count=20"))["expansion"]
    assert [each["code"] for each in page["contains"]] == [t.AMOXICILLIN]
    assert t.AMOXICILLIN in json.dumps(result(
        server, f"ConceptMap/$translate?url={quote(f'{SCT}?fhir_cm={t.SAME_AS}')}&system={SCT}&code={t.RETIRED_AMOXICILLIN}"))
    assert t.sample_version() in json.dumps(expect(200, server.get("metadata?mode=terminology")))
    with check("a stored ConceptMap is used as soon as it is written"):
        for target in "xy":
            assert server.put("ConceptMap/m", {"resourceType": "ConceptMap", "id": "m", "url": "urn:m", "status": "active", "group": [
                {"source": "urn:a", "target": "urn:b", "element": [{"code": "a", "target": [{"code": target, "equivalence": "equal"}]}]}]}).status < 300
            for selector in ("url=urn:m", "targetsystem=urn:b"):
                assert f'"code": "{target}"' in json.dumps(result(server, f"ConceptMap/$translate?{selector}&system=urn:a&code=a"))


def test_a_view_has_the_answers_of_a_search(server):
    expect(201, server.put("ValueSet/pen", {"resourceType": "ValueSet", "id": "pen", "url": "urn:pen", "status": "active", "compose": {
        "include": [{"system": SCT, "filter": [{"property": "concept", "op": "is-a", "value": t.PENICILLIN}]}]}}))
    test = "code.memberOf('urn:pen')"
    table = views.rows(views.run(server, views.view("AllergyIntolerance", views.columns(id="id", member=test)), _format="json"))
    assert {row["id"]: row.get("member") for row in table} == {
        "amoxicillin": True, "retired": True, "peanut": False, "orphan": None, "new": None, "toms": None}
    views.refuses(views.run(server, views.view("AllergyIntolerance", where=[{"path": test}])), 422, "cannot judge")
    assert views.ids(views.run(server, views.view("AllergyIntolerance", where=[{"path": f"{test}.anyTrue()"}]))) == ["amoxicillin", "retired"]
    views.refuses(views.run(server, views.view("AllergyIntolerance", where=[{"path": "code.memberOf('urn:none')"}])), 422, "urn:none")


def test_an_incremental_export_is_refused_after_a_change_of_meaning(server):
    def kick_off(since, criterion):
        query = quote(f"AllergyIntolerance?{criterion}", safe="")
        return server.get(f"$export?_type=AllergyIntolerance&_typeFilter={query}&_since={since}", Prefer="respond-async").status

    below, written = f"code:below={SCT}|{t.PENICILLIN}", moment()
    assert kick_off(written, below) == 202
    expect(201, server.put("ValueSet/later", {"resourceType": "ValueSet", "id": "later", "status": "active"}))
    assert (kick_off(written, below), kick_off(written, f"code={t.PEANUT}")) == (410, 202)


def test_an_export_names_the_codes_that_it_cannot_judge(server):
    def exported(path, criterion):
        query = quote(f"AllergyIntolerance?{criterion}", safe="")
        started = server.get(f"{path}?_type=AllergyIntolerance&_typeFilter={query}", Prefer="respond-async")
        assert started.status == 202, started.body
        manifest = expect(200, server.get(started.headers["content-location"].rpartition("/")[2]))
        output, errors = ([json.loads(line) for file in manifest[part] for line in server.get(file["url"].rpartition("/")[2]).body.splitlines()]
                          for part in ("output", "error"))
        assert [file["type"] for file in manifest["error"]] == ["OperationOutcome"] * bool(errors)
        return ({each["id"] for each in output},
                {each["issue"][0]["diagnostics"].split(",")[0].removeprefix("Check AllergyIntolerance/") for each in errors})

    below = f"code:below={SCT}|{t.PENICILLIN}"
    for path in ("$export", "Patient/$export"):
        assert exported(path, below) == ({"amoxicillin", "retired"}, {"orphan", "new", "toms"})
    assert exported("$export", f"_id=amoxicillin,peanut&{below}") == ({"amoxicillin"}, set())
    assert exported("$export", f"code={t.PEANUT}") == ({"peanut"}, set())


def test_a_subscription_tells_of_the_codes_that_it_cannot_judge(loaded, hook):
    loaded.ok("keyspace", "create", "fhir-doubts", "--replicas", 1)
    server = at(loaded.nodes[0], "fhir-doubts")
    expect(201, server.put("Patient/ada", {"resourceType": "Patient", "id": "ada"}))

    def subscribe(name, status, **channel):
        response = server.put(f"Subscription/{name}", {
            "resourceType": "Subscription", "id": name, "status": status, "reason": "test",
            "criteria": f"AllergyIntolerance?code:below={SCT}|{t.PENICILLIN}", "channel": {"type": "rest-hook", "endpoint": hook.url, **channel}})
        assert response.status == 201, response.body
        return response.headers.get("warning", "")

    assert "cannot judge" in subscribe("payload", "off", payload=fhir.MEDIA_TYPE)
    assert "cannot judge" not in subscribe("empty", "requested")
    before = len(hook.requests)
    record(server, "new", t.NEW_PENICILLIN)
    eventually("the empty notification", lambda: len(hook.requests) > before)
    server.request("DELETE", "Subscription/empty")
    hook.requests.clear()


def test_validation_and_subscriptions_have_them_too(loaded, hook):
    loaded.ok("keyspace", "create", "fhir-other", "--replicas", 1)
    server = at(loaded.nodes[0], "fhir-other")
    expect(201, server.put("Patient/ada", {"resourceType": "Patient", "id": "ada"}))
    expect(201, server.put("Subscription/s", {
        "resourceType": "Subscription", "id": "s", "status": "requested", "reason": "test",
        "criteria": f"AllergyIntolerance?code:below={SCT}|{t.PENICILLIN}",
        "channel": {"type": "rest-hook", "endpoint": hook.url, "payload": fhir.MEDIA_TYPE}}))
    for name in ("peanut", "retired", "amoxicillin"):
        record(server, name, CODES[name])
    wait_for_delivery(hook, "amoxicillin")
    assert hook.accepted() == ["retired", "amoxicillin"]

    required = bind(server, "required")
    for name in ("amoxicillin", "new"):
        record(server, f"bound-{name}", CODES[name], meta=required)
    with pytest.raises(AssertionError, match="422"):
        record(server, "bound-peanut", t.PEANUT, meta=required)


@pytest.mark.parametrize("command", ["doctor", "keyspace list", "keyspace show terminology"])
def test_a_sole_member_has_all_the_replicas_that_are_expected(loaded, command):
    assert "degraded" not in loaded.run(*command.split()).stdout


def test_eps_knows_a_controlled_drug_without_its_extension(loaded):
    loaded.nodes[0].base = "fhir"
    eps = eps_client.EPS(loaded.nodes[0])

    def send(code):
        prescription = eps_client.new(start=people.day(-40))
        order = prescription.order()
        item = prescriptions.first_item(order)
        item["medicationCodeableConcept"]["coding"][0]["code"], item["authoredOn"] = code, prescription.start
        return eps.send(order)

    loaded.ok("settings", "set", "eps-refuse", "all")
    eventually("the setting", lambda: send(t.MORPHINE_VMP).status == 400)
    for code in (t.MORPHINE_VMP, t.MORPHINE_AMPP, t.MORPHINE_PREVIOUS_VMP):
        send(code).error(400, "PRESCRIPTION_EXPIRED", "controlled-drug-expired")
    assert "controlled drug" not in send(t.AMOXICILLIN_VMP).ok().text
    unknown = send(t.sctid(99))
    assert unknown.status == 200 and "dm+d lacks its code" in unknown.text


def test_eps_takes_no_order_while_it_cannot_read_dmd(clusters, releases):
    cluster = clusters.serving(nodes=1)
    node, = cluster.nodes
    release, = cluster.json("terminology", "import", releases[0])
    waiting, held, new, pharmacy = eps_client.new(), eps_client.new(), eps_client.new(), eps_client.pharmacy()
    eps_client.EPS(node).ok(waiting.order(), held.order(), held.release(pharmacy))
    server = fhir.Server(node.fhir)
    required, extensible = bind(server, "required"), bind(server, "extensible")
    expect(201, server.put("Patient/ada", {"resourceType": "Patient", "id": "ada"}))
    record(server, "stored", t.AMOXICILLIN, meta=required)
    cluster.ok("del", "$chunk/", "--prefix", "--keyspace", "terminology")
    cluster.stop()
    (node.data / "terminology" / release["id"]).unlink()
    cluster.serve()
    eps = eps_client.EPS(node)
    for message in (new.order(), waiting.release(pharmacy), prescriptions.nominated_release(pharmacy)):
        refused = eps.send(message)
        assert refused.status == 503 and "cannot read dm+d" in refused.text, refused.text
    eps.ok(held.dispense(pharmacy), waiting.cancel())
    server, bound = fhir.Server(node.fhir), allergy("bound", t.PEANUT, meta=required)

    def patch(path, value):
        return server.request("PATCH", "AllergyIntolerance/stored", [{"op": "add", "path": path, "value": value}],
                              {"Content-Type": "application/json-patch+json"})

    with check("nor does it store a code that a required binding may refuse"):
        entry = {"resource": bound, "request": {"method": "PUT", "url": "AllergyIntolerance/bound"}}
        for refused in (server.put("AllergyIntolerance/bound", bound), patch("/code", bound["code"]),
                        server.request("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": [entry]}),
                        server.request("POST", "AllergyIntolerance/$validate", bound)):
            assert "cannot be opened" in json.dumps(expect(503, refused))
    with check("writes that need no release go on"):
        record(server, "plain", t.PEANUT)
        record(server, "advised", t.PEANUT, meta=extensible)
        expect(422, server.put("AllergyIntolerance/bound", bound | {"code": {"coding": [{"system": "urn:local", "code": "1"}]}}))
        expect(200, patch("/meta/security", [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]))
    cluster.ok("terminology", "import", releases[0])
    eps.ok(new.order())
    expect(422, server.put("AllergyIntolerance/bound", bound))


@FULL
def test_the_keyspace_can_be_deleted_and_created_again(clusters, releases):
    cluster = clusters.serving(nodes=1)
    node, = cluster.nodes
    server = fhir.Server(node.fhir)
    cluster.ok("terminology", "import", releases[1])
    for release, has_new in ((releases[0], False), (releases[0], False), (releases[1], True)):
        cluster.ok("keyspace", "delete", "terminology", "--confirm", "terminology")
        eventually("the loss", lambda: server.get(f"CodeSystem/$lookup?system={SCT}&code={t.PEANUT}").status == 404)
        eventually("the deletion", lambda: "terminology" not in [each["name"] for each in cluster.json("keyspace", "list")])
        current, = cluster.json("terminology", "import", release)
        assert knows_new_penicillin(server) == has_new
        assert [file.name for file in (node.data / "terminology").iterdir()] == [current["id"]]


def test_all_members_switch_together(clusters, releases):
    cluster = clusters.serving()
    servers = [fhir.Server(node.fhir) for node in cluster.nodes]
    assert cluster.json("terminology", "list") == []
    first, = cluster.json("terminology", "import", releases[0])
    assert (first["state"], first["snomed"], len(first["open_on"])) == ("current", t.sample_version(), 3)
    cluster.ok("keyspace", "set", "terminology", "--replicas", 1)
    eventually("members without a replica", lambda: len(split(cluster, "terminology")[0]) == 1)

    with check("no member answers from the old release after another has answered from the new"):
        importing, answers = threading.Thread(target=cluster.ok, args=("terminology", "import", releases[1])), []
        importing.start()
        while importing.is_alive():
            answers += [knows_new_penicillin(server) for server in servers]
        answers += [knows_new_penicillin(server) for server in servers]
        assert answers == sorted(answers) and not answers[0] and all(answers[-3:])

    with check("an import that loses something is not switched to"):
        cluster.refuses("terminology", "import", releases[1] / "snomed", saying="it has no dm+d")
        partial = shutil.copytree(releases[1], clusters.folder / "partial", ignore=shutil.ignore_patterns("*_Refset_Simple*"))
        cluster.refuses("terminology", "import", partial, saying="members of reference sets in place of")
        cluster.refuses("terminology", "import", releases[0], saying="comes before")
        cluster.refuses("terminology", "import", releases[0] / "missing", saying="nothing was stored")
        cluster.refuses("terminology", "switch", "abc", saying="there is no release")
        assert [each["state"] for each in cluster.json("terminology", "list")] == ["previous", "current", "stored"]

    with check("a switch back, which a stopped member with a damaged file follows"):
        (holder,), (absent, other) = split(cluster, "terminology")
        cluster.stop([absent])
        (absent.data / "terminology" / first["id"]).write_bytes(b"damaged")
        before = moment()
        cluster.ok("terminology", "switch", "previous")
        selection = quote(f"Condition?code:below={SCT}|{t.ASTHMA}", safe="")
        expect(410, fhir.Server(other.fhir).get(f"$export?_type=Condition&_typeFilter={selection}&_since={before}", Prefer="respond-async"))
        cluster.serve([absent])
        assert not any(knows_new_penicillin(fhir.Server(node.fhir)) for node in cluster.nodes)

    with check("a member that cannot reach the keyspace keeps its release, and doctor says so"):
        cluster.kill([holder])
        eventually("the finding", lambda: "cannot read" in cluster.run("doctor").stdout)
        assert not knows_new_penicillin(fhir.Server(other.fhir))


@FULL
def test_a_release_is_in_backups_on_the_standby_and_is_reverted(clusters, releases):
    site = Site(clusters)
    pair = Pair(site)
    primary = pair.primary
    primary.ok("terminology", "import", releases[1])
    pair.follow()
    eventually("the standby's file", lambda: any(pair.standby.nodes[0].data.glob("terminology/*")))
    eventually("its health", lambda: " terminology: " not in pair.standby.run("doctor").stdout)
    clean = moment()
    primary.ok("del", "$", "--prefix", "--keyspace", "terminology")
    server, damaged = fhir.Server(primary.nodes[0].fhir), moment()
    eventually("the loss", lambda: server.get(f"CodeSystem/$lookup?system={SCT}&code={t.PEANUT}").status == 404)
    pair.archived()
    with site.restored(pair.repository, *pair.keys[2:], "--to-time", clean) as restored:
        assert knows_new_penicillin(fhir.Server(restored.nodes[0].fhir))
    primary.ok("backup", "revert", "--repository", pair.repository, *pair.keys, "--keyspace", "terminology", "--from", clean, "--to", damaged)
    eventually("the release", lambda: server.get(f"CodeSystem/$lookup?system={SCT}&code={t.NEW_PENICILLIN}").status == 200)
    pair.follow()
    primary.kill()
    pair.promote()
    assert knows_new_penicillin(fhir.Server(pair.standby.nodes[0].fhir))


@FULL
def test_a_notice_keeps_to_the_scopes_and_is_audited(clusters, releases):
    cluster = clusters.serving(SecuredCluster, tls=False, nodes=1)
    cluster.enable_access_control()
    root, operator = cluster.ctl("root"), cluster.ctl("operator")
    importing = ["terminology", "import", releases[0], *cluster.connection]
    cluster.ctl("service").fails(*importing, saying="permission denied")
    # As an interrupted import leaves it: not yet audited.
    root.ok("keyspace", "create", "terminology", "--replicas", 1, *cluster.connection)
    root.ok(*importing)
    root.ok("role", "add", "terminologist", *cluster.connection)
    for grant in (["readwrite", "", "--keyspace", "terminology"], ["read", "terminology/", "--keyspace", "system"]):
        root.ok("role", "grant-permission", "terminologist", *grant, "--prefix", *cluster.connection)
    root.ok("user", "grant-role", "operator", "terminologist", *cluster.connection)
    operator.ok(*importing)
    eventually("the import's entry", lambda: "$chunk/" in root.ok("audit", "search", "--actor", "operator", *cluster.connection).stdout)

    def server(scope, subject):
        return fhir.Server(cluster.nodes[0].fhir, token=cluster.fhir_token(scope, subject))

    admin = server("system/*.cruds", "admin")
    for patient in ("ada", "tom"):
        expect(201, admin.put(f"Patient/{patient}", {"resourceType": "Patient", "id": patient}))
    record(admin, "open", t.NEW_PENICILLIN)
    record(admin, "labelled", t.NEW_PENICILLIN, "tom", meta={"security": [
        {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]})
    query = f"code:below={SCT}|{t.PENICILLIN}"
    assert search(server("user/AllergyIntolerance.rs", "gp"), query) == (set(), {"open"})
    assert search(server("user/AllergyIntolerance.rs?category=food", "dietitian"), query) == (set(), set())
    eventually("the entry", lambda: "jwt:gp" in root.ok("audit", "search", "--patient", "ada", *cluster.connection).stdout)
