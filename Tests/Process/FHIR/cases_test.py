"""Every row of cases/README.md, against a cluster of three nodes."""

import json
import socket
import urllib.error
import urllib.request
from xml.etree import ElementTree

import pytest
from Harness import ROOT
from Harness.checks import check
from Harness.cluster import BASES
from lib import fhir, processes
from lib.cluster import HOST

CASES = ROOT / "Tests/Process/FHIR/cases"
SECONDS = 45  # below the server's idle timeout, so that a hang fails
NHS = "https://fhir.nhs.uk/Id/nhs-number"
UCUM = "http://unitsofmeasure.org"
JSON_PATCH = {"Content-Type": "application/json-patch+json"}

MATCHES = {
    "AllergyIntolerance?patient=ada": "",
    "Observation?subject=Patient/ada": "k1 na",
    "Observation?subject:Patient=ben": "k2",
    f"DocumentReference?subject:identifier={NHS}|9990000018": "plan1",
    "Patient?name=thw": "ada",
    "Patient?address-postalcode=zz4": "ada",
    "Patient?active=false": "ben",
    "Patient?phone=01632960001": "ada",
    "Organization?name=beck": "surgery",
    "Observation?code=urn:example:lab|K": "k1 k2",
    "Observation?status=corrected,cancelled": "k2",
    "Observation?date=2024": "k2 na",
    "RiskAssessment?probability=0.10": "low",
    f"Observation?value-quantity=4.1|{UCUM}|mmol/L": "k1",
    "Observation?code-value-quantity=urn:example:lab|K$gt6": "k2",
    "DocumentReference?location=https://docs.example/plan2/plan.pdf": "plan2",
    "Patient?_tag=urn:example:lab|pilot": "ada",
    "Patient?_lastUpdated=gt2099": "",
    "Patient/ben/Observation": "k2",
    "?_type=Patient,Encounter&_id=ada,open,k1": "ada open",
    "Patient?name:exact=Ben": "ben",
    "Patient?family:contains=kro": "ben",
    "Patient?gender:missing=true": "cy",
    "Patient?gender:not=male": "ada cy",
    "Observation?code:text=sodium": "na",
    "Encounter?date=gt2025": "open",
    "Encounter?date=lt2023-05-11": "closed",
    "Encounter?date=sa2023-05-10": "open",
    "RiskAssessment?probability=ge0.5": "high",
    f"Observation?value-quantity=lt5|{UCUM}|mmol/L": "k1",
    f"Observation?patient.identifier={NHS}|9990000026": "k2",
    "Observation?subject:Patient.family=thwaite": "k1 na",
    "Patient?_has:Observation:patient:code=NA": "ada",
}
INCLUDES = {
    "Observation?_id=k2&_include=Observation:patient": ("k2", "ben"),
    "Patient?_id=ada&_revinclude=Encounter:patient": ("ada", "closed"),
    "Patient?_id=ada&_include=Patient:organization&_include:iterate=Organization:partof": ("ada", "surgery trust"),
}
ORDERS = {"Observation?_sort=-date": "k2 na k1", "Patient?_sort=family": "ben cy ada"}
# The number of entries; the total is 3.
TOTALS = {"Patient?_total=accurate&_count=1": 1, "Patient?_summary=count": 0, "Patient?_count=0": 0}
INVALID = {
    "date-day-first.json": ("Patient", "birthDate"),
    "unknown-element.json": ("Patient", "dateOfBirth"),
    "number-as-text.json": ("Observation", "value"),
    "object-for-array.json": ("Patient", "identifier"),
    "unknown-code.json": ("Patient", "gender"),
    "missing-element.json": ("Observation", "code"),
    "two-of-a-choice.json": ("Patient", "deceased[x]"),
    "null.json": ("Patient", "birthDate"),
    "period-backwards.json": ("Patient", "period"),
}


def case(name):
    return (CASES / name).read_bytes()


def body(response, *statuses):
    assert response.status in (statuses or (200,)), response
    return json.loads(response.body)


def ids(bundle, mode=None):
    """The ids of the entries with this search mode, or of all entries."""
    return [entry["resource"].get("id") for entry in bundle.get("entry", [])
            if mode is None or entry["search"]["mode"] == mode]


def errors(outcome):
    assert outcome["resourceType"] == "OperationOutcome", outcome
    return json.dumps([issue for issue in outcome["issue"] if issue["severity"] == "error"])


def content(resource):
    return {name: value for name, value in resource.items() if name not in ("id", "meta")}


def path_of(url):
    return url.split("/", 4)[-1] if url.startswith("http") else url


class Ward:
    """Writes go to one node, and reads to another if there are several."""

    def __init__(self, nodes):
        self.node = nodes[0]
        self.writer, self.reader = fhir.Server(nodes[0].fhir, SECONDS), fhir.Server(nodes[-1].fhir, SECONDS)

    def get(self, path):
        return body(self.reader.get(path.replace("|", "%7C")))

    def post(self, path, name, **headers):
        return self.writer.post(path, case(name), **headers)

    def transact(self, name):
        """The locations of the entries, each with its version."""
        return [path_of(entry["response"]["location"]) for entry in body(self.post("", name))["entry"]]

    def created(self, response):
        assert response.status == 201, response
        return self.get(path_of(response.headers["location"]))

    def versions(self):
        """Changes with every write."""
        return ids(self.get("_history?_count=1000"))


def load(clusters, base, nodes):
    cluster = clusters.serving(nodes=nodes).use_base(base)
    ward = Ward(cluster.nodes)
    if base == "fhir":
        ward.transact("ward.json")
    else:
        # The ward has several patients.
        for entry in json.loads(case("ward.json"))["entry"]:
            ward.created(ward.writer.put(entry["request"]["url"], entry["resource"]))
    yield cluster
    cluster.assert_running()
    cluster.kill()


@pytest.fixture(scope="module", params=BASES)
def base(request):
    return request.param


@pytest.fixture(scope="module")
def read_only_cluster(module_clusters, base):
    yield from load(module_clusters, base, nodes=1)


@pytest.fixture(scope="module")
def cluster(module_clusters, base):
    yield from load(module_clusters, base, nodes=3)


@pytest.fixture
def pristine(read_only_cluster):
    """Holds nothing but ward.json."""
    return Ward(read_only_cluster.nodes)


@pytest.fixture
def ward(cluster):
    """Holds ward.json, and whatever other tests have written."""
    return Ward(cluster.nodes)


@pytest.mark.parametrize("query", MATCHES)
def test_search_finds_exactly_the_matches(pristine, query):
    with check(f"GET {query}"):
        bundle = pristine.get(query)
        assert sorted(ids(bundle)) == sorted(ids(bundle, "match")) == MATCHES[query].split(), bundle


@pytest.mark.parametrize("query", INCLUDES)
def test_search_includes_related_resources(pristine, query):
    with check(f"GET {query}"):
        bundle = pristine.get(query)
        match, included = INCLUDES[query]
        assert (ids(bundle, "match"), sorted(ids(bundle, "include"))) == ([match], included.split()), bundle


@pytest.mark.parametrize("query", ORDERS)
def test_search_sorts(pristine, query):
    with check(f"GET {query}"):
        assert (found := ids(pristine.get(query))) == ORDERS[query].split(), found


@pytest.mark.parametrize("query", TOTALS)
def test_search_counts(pristine, query):
    with check(f"GET {query}"):
        bundle = pristine.get(query)
        assert (len(ids(bundle)), bundle.get("total")) == (TOTALS[query], 3), bundle


def test_an_invalid_date_is_rejected(pristine):
    """GET Observation?date=yesterday"""
    assert "'date'" in errors(body(pristine.reader.get("Observation?date=yesterday"), 400))


def test_summary_leaves_out_elements(pristine):
    """GET Patient/ada?_summary=true"""
    ada = pristine.get("Patient/ada?_summary=true")
    assert "maritalStatus" not in ada and "name" in ada, ada
    assert "SUBSETTED" in [tag["code"] for tag in ada["meta"]["tag"]], ada


def test_elements_selects_elements(pristine):
    """GET Patient/ada?_elements=active,name"""
    ada = pristine.get("Patient/ada?_elements=active,name")
    assert set(ada) == {"resourceType", "id", "meta", "active", "name"}, ada
    assert "SUBSETTED" in [tag["code"] for tag in ada["meta"]["tag"]], ada


def test_a_misspelt_parameter_is_rejected(pristine):
    """GET Observation?patinet=ada"""
    assert "Did you mean 'patient'?" in errors(body(pristine.reader.get("Observation?patinet=ada"), 400))


def test_history_since_the_future_is_empty(pristine):
    """GET Patient/ada/_history?_since=2099-01-01T00:00:00Z"""
    assert ids(pristine.get("Patient/ada/_history?_since=2099-01-01T00:00:00Z")) == []


def test_history_of_a_type(pristine):
    """GET Patient/_history"""
    assert sorted(ids(pristine.get("Patient/_history"))) == ["ada", "ben", "cy"]


def test_history_in_pages(pristine):
    """GET _history?_count=5"""
    path, found = "_history?_count=5", []
    while path:
        page = pristine.get(path)
        assert len(ids(page)) <= 5 and len(found) <= 15, page
        found += ids(page)
        path = next((path_of(link["url"]) for link in page["link"] if link["relation"] == "next"), None)
    assert sorted(found) == sorted(ids(json.loads(case("ward.json")))), found


def test_everything_of_a_patient(pristine):
    """GET Patient/ben/$everything"""
    # plan2 is filed by his NHS number.
    found = sorted(ids(pristine.get("Patient/ben/$everything")))
    assert found == ["ben", "high", "k2", "low", "open", "penicillin", "plan2"], found


def test_expand_lists_the_codes(pristine):
    """GET ValueSet/$expand"""
    expansion = pristine.get("ValueSet/$expand?url=http://hl7.org/fhir/ValueSet/name-use")["expansion"]
    assert sorted(item["code"] for item in expansion["contains"]) == [
        "anonymous", "maiden", "nickname", "official", "old", "temp", "usual"], expansion


def test_export_of_a_type(pristine):
    """GET $export?_type=Patient"""
    accepted = pristine.writer.get("$export?_type=Patient", Prefer="respond-async")
    assert accepted.status == 202, accepted

    def finished():
        response = pristine.reader.get(path_of(accepted.headers["content-location"]), Accept="application/json")
        return response.status != 202 and body(response)

    lines = []
    for file in processes.wait_until("the export", finished, SECONDS, pause=0.2)["output"]:
        response = pristine.reader.get(path_of(file["url"]), Accept="application/fhir+ndjson")
        assert response.status == 200 and file["type"] == "Patient", (file, response)
        lines += map(json.loads, response.body.splitlines())
    assert sorted(lines, key=lambda patient: patient["id"]) == [
        pristine.get(f"Patient/{name}") for name in ("ada", "ben", "cy")], lines


def test_validate_stores_nothing(ward):
    """POST Patient/$validate"""
    before = ward.versions()
    assert '["Patient.birthDate"]' in errors(body(ward.post("Patient/$validate", "date-day-first.json")))
    assert ward.versions() == before


def test_history_of_a_create_says_post(ward):
    """the history of a create says POST"""
    patient = ward.created(ward.post("Patient", "patient.json"))
    entries = ward.get(f"Patient/{patient['id']}/_history")["entry"]
    assert [entry["request"]["method"] for entry in entries] == ["POST"], entries


@pytest.mark.parametrize("name", INVALID)
def test_an_invalid_resource_is_not_stored(ward, name):
    kind, element = INVALID[name]
    with check(f"POST {kind} {name}"):
        before = ward.versions()
        assert element in (found := errors(body(ward.post(kind, name), 400, 422))), found
        assert ward.versions() == before


def test_transaction_resolves_a_versioned_reference(ward):
    """POST / versioned-reference.json"""
    patient, observation = ward.transact("versioned-reference.json")
    assert "/_history/" in patient and ward.get(patient)["name"] == [{"family": "Newcomer"}], patient
    assert (subject := ward.get(observation)["subject"]) == {"reference": patient}, subject


def test_transaction_resolves_an_attachment_url(ward):
    """POST / attachment-url.json"""
    binary, document = ward.transact("attachment-url.json")
    url = ward.get(document)["content"][0]["attachment"]["url"]
    assert path_of(url) == binary.split("/_history")[0], url


def test_transaction_leaves_an_inner_bundle_unchanged(ward):
    """POST / bundle-in-bundle.json"""
    inner = ward.get(ward.transact("bundle-in-bundle.json")[1])
    assert content(inner) == json.loads(case("bundle-in-bundle.json"))["entry"][1]["resource"], inner


def test_transaction_rejects_an_unknown_placeholder(ward):
    """POST / placeholder-without-entry.json"""
    before = ward.versions()
    outcome = body(ward.post("", "placeholder-without-entry.json"), 400)
    assert "urn:uuid:5b0c1c52-7a53-4c0e-9d55-0a6f3d1e2b77" in errors(outcome), outcome
    assert ward.versions() == before


def test_conditional_create_with_a_plus_makes_no_duplicate(ward):
    """POST / plus-in-criteria.json, twice"""
    statuses = [ward.post("", "plus-in-criteria.json").status for _ in range(2)]
    stored = len(ids(ward.get("Observation?identifier=urn:example:lab|20240810%2B0100")))
    assert (statuses, stored) in (([200, 200], 1), ([400, 400], 0)), (statuses, stored)


def test_conditional_create_returns_the_existing_patient(ward):
    """POST Patient?identifier=… same-nhs-number.json"""
    assert body(ward.post(f"Patient?identifier={NHS}%7C9990000018", "same-nhs-number.json"))["id"] == "ada"
    assert ids(ward.get(f"Patient?identifier={NHS}|9990000018")) == ["ada"]


def patch(ward, path, name, headers):
    """Resets Patient/ben. Returns him before the patch, the response, and him after it."""
    ben, = [entry["resource"] for entry in json.loads(case("ward.json"))["entry"] if entry["resource"].get("id") == "ben"]
    assert ward.writer.put("Patient/ben", ben).status == 200
    before = ward.get("Patient/ben")
    return before, ward.writer.request("PATCH", path, case(name), headers), ward.get("Patient/ben")


@pytest.mark.parametrize("title, name, headers, statuses", [
    ("a failing test", "patch-failing-test.json", JSON_PATCH, (400, 409, 422)),
    ("a stale If-Match", "patch.json", {**JSON_PATCH, "If-Match": 'W/"999999"'}, (412,)),
])
def test_a_failed_patch_changes_nothing(ward, title, name, headers, statuses):
    with check(f"PATCH Patient/ben with {title}"):
        before, response, after = patch(ward, "Patient/ben", name, headers)
        assert response.status in statuses and after == before, (response, after)


@pytest.mark.parametrize("path, name, headers, change", [
    ("Patient/ben", "patch.json", JSON_PATCH, {"active": True}),
    ("Patient?identifier=9990000026", "patch.json", JSON_PATCH, {"active": True}),
    ("Patient/ben", "patch-fhirpath.json", {}, {"birthDate": "1951-02-11"}),
])
def test_a_patch_is_applied(ward, path, name, headers, change):
    with check(f"PATCH {path} {name}"):
        before, response, after = patch(ward, path, name, headers)
        assert body(response) == after and content(after) == content(before) | change, after


@pytest.mark.parametrize("name, headers", [
    ("patient.xml", {"Content-Type": "application/fhir+xml"}),
    ("patient.json.gz", {"Content-Encoding": "gzip"}),
    ("byte-order-mark.json", {}),
])
def test_create_accepts_other_encodings(ward, name, headers):
    patient = json.loads(case("patient.json"))
    with check(f"POST Patient {name}"):
        assert content(stored := ward.created(ward.post("Patient", name, **headers))) == patient, stored


def test_read_as_xml(ward):
    """GET Patient/ada as XML"""
    response = ward.reader.get("Patient/ada", Accept="application/fhir+xml")
    assert response.status == 200 and response.headers["content-type"].startswith("application/fhir+xml"), response
    family = ElementTree.fromstring(response.body).find("name/family", {"": "http://hl7.org/fhir"})
    assert family.get("value") == "Thwaite", response


def test_binary_is_stored_and_read_raw(ward):
    """POST Binary letter.txt"""
    binary = ward.created(ward.post("Binary", "letter.txt", **{"Content-Type": "text/plain"}))
    response = ward.reader.get(f"Binary/{binary['id']}", Accept="text/plain")
    assert (response.status, response.body) == (200, case("letter.txt")), response
    assert response.headers["content-type"].startswith("text/plain"), response


def test_links_follow_the_proxy_headers(ward):
    """GET Patient behind a proxy"""
    bundle = body(ward.reader.get(
        "Patient?_count=1", **{"X-Forwarded-Proto": "https", "X-Forwarded-Host": "spine.example"}))
    urls = [link["url"] for link in bundle["link"]] + [entry["fullUrl"] for entry in bundle["entry"]]
    assert len(urls) >= 3 and all(url.startswith("https://spine.example/") for url in urls), urls


def test_expect_continue_is_answered(ward):
    """POST Patient with Expect: 100-continue"""
    with socket.create_connection((HOST, ward.node.fhir_port), SECONDS) as connection, connection.makefile("rb") as lines:
        patient = case("patient.json")
        connection.sendall(f"POST /fhir/Patient HTTP/1.1\r\nHost: {HOST}\r\nContent-Type: {fhir.MEDIA_TYPE}\r\n"
                           f"Content-Length: {len(patient)}\r\nExpect: 100-continue\r\n\r\n".encode())
        assert (line := lines.readline()).startswith(b"HTTP/1.1 100"), line
        while lines.readline().strip():
            pass
        connection.sendall(patient)
        assert (line := lines.readline()).startswith(b"HTTP/1.1 201"), line


def test_an_oversized_body_gets_413(ward):
    """POST Binary with 24 MiB and Connection: close"""
    request = urllib.request.Request(f"{ward.node.fhir}/Binary", bytes(24 << 20), {"Content-Type": fhir.MEDIA_TYPE})
    try:
        status = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=SECONDS).status
    except urllib.error.HTTPError as error:
        status = error.code
    assert status == 413, status


def test_metadata_offers_atomic_conditional_creates(ward):
    """GET metadata does not deny that conditional creates are atomic"""
    statement = ward.get("metadata")
    assert "may both create" not in json.dumps(statement)
    assert all(resource["conditionalCreate"] for resource in statement["rest"][0]["resource"]
               if resource["type"] == "Patient")
