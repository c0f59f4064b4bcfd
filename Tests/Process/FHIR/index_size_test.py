"""The cost of searches and index passes as a base grows, and unindexed parameters."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from FHIR.subscriptions_test import Receiver, wait_for_delivery
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import LONG_BASES
from lib import fhir, reindexing
from Recovery.support import Site

SECONDS = 120
KINDS = {"gender": "token", "address": "string", "name": "string", "organization": "reference", "partof": "reference",
         "code-value-quantity": "composite"}


def store(server, resources):
    for first in range(0, len(resources), 500):
        response = server.post("", {"resourceType": "Bundle", "type": "batch", "entry": [
            {"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}} for each in resources[first:first + 500]]})
        assert {entry["response"]["status"][0] for entry in json.loads(response.body)["entry"]} == {"2"}, response.body[:600]


def ids(response):
    assert response.status == 200, response
    return sorted(entry["resource"]["id"] for entry in json.loads(response.body).get("entry", []))


def cost(server, query, expected):
    """On a partitioned base, that of one partition."""
    response = server.get(f"Patient?{query}", Prefer="explain")
    assert ids(response) == expected, query
    return {name: int(count) for name, count in re.findall(r"(rows|seeks|entries)=(\d+)", response.headers["x-search-plan"])}


def person(name, family, given, postcode, **more):
    return {"resourceType": "Patient", "id": name, "name": [{"family": family, "given": [given]}], "address": [{"postalCode": postcode}], **more}


def switch(name, off=True):
    base, code = name.split(".")
    parts = [{"definition": f"http://hl7.org/fhir/SearchParameter/{each}", "expression": "code"} for each in ("clinical-code", "Observation-value-quantity")]
    return {"resourceType": "SearchParameter", "id": f"no-{code.strip('_')}", "url": f"urn:example:no-{code}", "name": "Unindexed", "status": "active",
            "description": "Not indexed", "code": code, "base": [base], "type": KINDS.get(code, "token"),
            "extension": [{"url": "urn:spine:unindexed", "valueBoolean": off}]} | ({"component": parts} if KINDS.get(code) == "composite" else {})


def revision(server, name):
    """Writes one revision, and returns it."""
    return int(json.loads(server.put(f"Practitioner/{name}", {"resourceType": "Practitioner", "id": name}).body)["meta"]["versionId"])


def serving(cluster, base):
    server = fhir.Server(cluster.use_base(base).nodes[0].fhir, SECONDS)
    reindexing.wait_complete(server, SECONDS)
    return server


@pytest.mark.parametrize("base", LONG_BASES)
def test_costs_do_not_grow_with_the_population(clusters, base):
    server, size = serving(clusters.serving(nodes=1), base), 50 if base == "fhir" else 300
    # Half are Smiths and the other half are Johns. Only the wanted person is both.
    crowd = [person(f"p{n}", *[("Smith", "Mary"), ("Jones", "John")][n % 2], f"B{n} 1AA", birthDate=f"{1900 + n % 2}") for n in range(10 * size)]
    queries = ["&".join(order) for other in ("given=john", "address-postalcode=LS1+4AP") for order in (("family=smith", other), (other, "family=smith"))]
    store(server, [person("wanted", "Smith", "John", "LS1 4AP", birthDate="1901"), *crowd[:size]])
    small = [cost(server, query, ["wanted"]) for query in queries]
    store(server, crowd[size:])
    assert [cost(server, query, ["wanted"]) for query in queries] == small
    assert all(each["entries"] <= 1 and each["rows"] <= 20 and each["seeks"] <= 5 for each in small), small
    with check("the rows of two common values rule out candidates without their entries"):
        for query in ("family=smith&birthdate=1901", "birthdate=1901&family=smith&_sort=_id"):
            assert cost(server, query, ["wanted"])["entries"] <= 10, query
    with check("a new parameter reads only its type"):
        store(server, [{"resourceType": "Device", "id": "d", "lotNumber": "7"}])
        before = revision(server, "before")
        reindexing.wait_complete(server, SECONDS)
        store(server, [{"resourceType": "SearchParameter", "id": "lot", "url": "urn:example:lot", "name": "Lot", "status": "active", "description": "Lot",
                        "code": "lot", "base": ["Device"], "type": "string", "expression": "Device.lotNumber"}])
        reindexing.wait_complete(server, SECONDS)
        progress = reindexing.progress(server)
        # A step also counts what the server itself writes while the definition changes. The test has written two revisions.
        others = revision(server, "after") - before - 2 if base == "fhir" else 0
        assert progress["records"] == 1 and 1 <= progress["visited"] <= 1 + others, (progress, others)
        assert ids(server.get("Device?lot=7")) == ["d"]


@pytest.mark.full
def test_the_progress_does_not_wait_for_a_count_of_all_records(clusters):
    cluster = clusters.serving(nodes=1)
    server = serving(cluster, "fhir")
    assert server.post("$reindex", {"resourceType": "Parameters"}).status == 202
    reindexing.wait_complete(server, SECONDS)
    # A request may count twice: on a read thread, and then on a scan thread.
    before, size = reindexing.progress(server)["records"], 140_000
    for first in range(0, size, 500):
        assert server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": [
            {"resource": {"resourceType": "Patient", "id": f"p{n}"}, "request": {"method": "PUT", "url": f"Patient/p{n}"}}
            for n in range(first, first + 500)]}).status == 200
    # A base of this size gets one more record, in the background.
    eventually("the mark of identity records", lambda: "$identities" in cluster.ok("get", "--keyspace", "fhir", "--prefix", "$identities"))
    first, *_, last = (reindexing.progress(server) for _ in range(20))
    assert (first["status"], first.get("counting")) == ("complete", True) and first["records"] < size
    assert "counting" not in last and last["records"] == before + size + 1


REFUSED = """
    Patient?gender=male Patient?gender:not=female Patient?gender:missing=false Patient?_sort=gender Patient?_filter=gender+eq+male
    Patient?_filter=not(gender+pr+false) Patient?_id=a&gender=male ?_type=Patient,Practitioner&gender=male Observation?subject.name=ash
    Observation?_sort=subject:Patient.gender Patient?organization.name=x Organization?_has:Patient:organization:family=ash
    Organization?_revinclude=Patient:organization Organization?_revinclude=Patient:* Practitioner?_has:Patient:general-practitioner:gender=male
    Observation?code-value-quantity=k$1 Observation?performer:below=Organization/o Patient/a/Observation?code-value-quantity=k$1
""".split()  # noqa: SIM905
KEPT = ["Patient?family=ash&_include=Patient:organization", "Organization?_revinclude=*", "Patient/a/$everything", "Practitioner?gender=male",
        "Observation/$lastn?patient=a&code=k", "Practitioner/g/Patient"]
OFF = ["Observation.code-value-quantity", "Organization.partof", "Patient.gender", "Patient.name", "Patient.organization"]
PATIENT = person("a", "Ash", "Ada", "LS1", gender="male", managingOrganization={"reference": "Organization/o"},
                 generalPractitioner=[{"reference": "Practitioner/g"}])


def assert_refused(response, status=400):
    assert response.status == status and b"is not indexed" in response.body, response


def set_off(server, off):
    store(server, [switch(name, off) for name in OFF])
    reindexing.wait_complete(server, SECONDS)


@pytest.fixture
def receiver():
    with Receiver() as made:
        yield made
        made.shutdown()


@pytest.mark.parametrize("base", LONG_BASES)
def test_an_unindexed_parameter_is_refused_until_it_is_switched_back(clusters, receiver, base):
    server = serving(clusters.serving(nodes=1, flags=["--fhir-subscription-hosts", receiver.address]), base)
    store(server, [{"resourceType": "Organization", "id": "o", "name": "X"}, {"resourceType": "Practitioner", "id": "g", "gender": "male"}, PATIENT,
                   {"resourceType": "Observation", "id": "v", "status": "final", "code": {"coding": [{"code": "k"}]}, "valueQuantity": {"value": 1},
                    "subject": {"reference": "Patient/a"}, "performer": [{"reference": "Organization/o"}]}])
    subscription = {"resourceType": "Subscription", "status": "requested", "reason": "test", "criteria": "Patient?gender=male",
                    "channel": {"type": "rest-hook", "endpoint": receiver.url, "payload": fhir.MEDIA_TYPE}}
    assert server.post("Subscription", subscription).status == 201
    before = {query: ids(server.get(query)) for query in REFUSED + KEPT}
    assert all(before.values()), before
    set_off(server, True)
    for query in REFUSED:
        with check(query):
            assert_refused(server.get(query))
    assert all(ids(server.get(query)) == before[query] for query in KEPT)
    assert_refused(server.put("Patient?gender=male", PATIENT))
    assert_refused(server.post("Patient", PATIENT, **{"If-None-Exist": "gender=male"}))
    assert_refused(server.request("DELETE", "Patient?gender=male"))
    assert_refused(server.get("$export?_typeFilter=Patient%3Fgender%3Dmale", Prefer="respond-async"))
    assert_refused(server.post("Subscription", subscription), 422)
    with check("an earlier Subscription is still served"):
        store(server, [PATIENT | {"active": True}])
        wait_for_delivery(receiver, "a")
    with check("metadata and $reindex name them"):
        types = {each["type"]: each for each in json.loads(server.get("metadata").body)["rest"][0]["resource"]}
        listed = {f"{name}.{parameter['name']}" for name, each in types.items() for parameter in each["searchParam"]}
        assert listed.isdisjoint(OFF) and "Practitioner.gender" in listed and "Patient:organization" not in types["Organization"]["searchRevInclude"]
        assert [each["valueString"] for each in json.loads(server.get("$reindex").body)["parameter"] if each["name"] == "unindexed-parameter"] == OFF
    for name, cause in [("Patient.identifier", "identity"), ("Patient._security", "policy"), ("Task.period", "services' own searches"), ("Patient.birthdate", "tracing"),
                        ("Observation.performer", "compartments"), ("Patient.gendr", "has none"), ("Resource._source", "has none")]:
        response = server.post("SearchParameter", switch(name))
        assert response.status == 422 and cause.encode() in response.body, response
    set_off(server, False)
    assert {query: ids(server.get(query)) for query in before} == before


@pytest.mark.full
@pytest.mark.parametrize("base", LONG_BASES)
def test_a_restored_base_leaves_the_same_parameters_unindexed(clusters, base):
    site = Site(clusters)
    source, point = site.cluster(), site.path("point")
    server = serving(source, base)
    store(server, [PATIENT])
    set_off(server, True)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.ctl().ok("backup", "restore", point, *site.identity, "--keyspace", base, "--as", "fhir-past")
    with site.restored(point) as restored:
        for node, name in [(restored.nodes[0], base), (source.nodes[0], "fhir-past")]:
            node.base = name
            server = fhir.Server(node.fhir, SECONDS)
            reindexing.wait_complete(server, SECONDS)
            assert_refused(server.get("Patient?gender=male"))
            assert ids(server.get("Patient?family=ash&given=ada")) == ["a"]
            assert server.request("DELETE", "SearchParameter/no-gender").status in (200, 204)
            reindexing.wait_complete(server, SECONDS)
            assert ids(server.get("Patient?gender=male")) == ["a"]


def test_the_manuals_recipe_for_pds_goes_into_a_first_load(clusters, tmp_path):
    section = (Path(__file__).parents[3] / "docs/fhir.md").read_text().partition("### Unindexed parameters")[2]
    subprocess.run(["bash", "-ec", re.search(r"```sh\n(.*?)```", section, re.DOTALL)[1]], cwd=tmp_path, check=True)
    (tmp_path / "patients.ndjson").write_text(json.dumps(PATIENT))
    cluster = clusters.serving(nodes=1)
    assert cluster.json("fhir", "load", *tmp_path.glob("*.ndjson"), "--base", "fhir-pds")["loaded"] == 15
    server = fhir.Server(cluster.nodes[0].fhir + "-pds", SECONDS)
    assert_refused(server.get("Patient?address=LS1"))
    assert ids(server.get("Patient?family=ash&address-postalcode=LS1")) == ["a"]


@pytest.mark.full
def test_an_online_restore_indexes_in_the_zone_of_the_members_flags(clusters):
    site = Site(clusters)
    source, point = site.cluster(flags=["--fhir-time-zone", "Asia/Tokyo"]), site.path("point")
    eventually("the stored zone", lambda: "Asia/Tokyo" in source.ok("settings", "list"))
    store(serving(source, "fhir"), [PATIENT | {"deceasedDateTime": "2020-06-01T22:30:00Z"}])
    source.ok("backup", "create", point, "--recipient", site.recipient)
    target = site.cluster(flags=["--fhir-time-zone", "Europe/London"])
    eventually("the stored zone", lambda: "Europe/London" in target.ok("settings", "list"))
    said = target.ctl().ok("backup", "restore", point, *site.identity).stderr
    assert "--fhir-time-zone overrides" in said, said
    assert ids(serving(target, "fhir").get("Patient?death-date=2020-06-01")) == ["a"]
    assert "another time zone" in said, said
