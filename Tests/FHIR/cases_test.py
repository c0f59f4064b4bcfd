"""Every row of ../shared/cases/fhir/README.md, against a cluster of three nodes."""

import argparse
import json
import socket
import sys
import urllib.error
import urllib.request
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import fhir, processes
from lib.checks import Checks
from lib.cluster import HOST, LocalCluster

CASES = ROOT.parent / "shared" / "cases" / "fhir"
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
    return url.split("/fhir/", 1)[-1]


class Ward:
    """Writes go to one node, and reads to another."""

    def __init__(self, nodes):
        self.node = nodes[0]
        self.writer, self.reader = fhir.Server(nodes[0].fhir, SECONDS), fhir.Server(nodes[1].fhir, SECONDS)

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


def check_search(checks, ward):
    for query, expected in MATCHES.items():
        with checks.check(f"GET {query}"):
            bundle = ward.get(query)
            assert sorted(ids(bundle)) == sorted(ids(bundle, "match")) == expected.split(), bundle
    for query, (match, included) in INCLUDES.items():
        with checks.check(f"GET {query}"):
            bundle = ward.get(query)
            assert (ids(bundle, "match"), sorted(ids(bundle, "include"))) == ([match], included.split()), bundle
    for query, expected in ORDERS.items():
        with checks.check(f"GET {query}"):
            assert (found := ids(ward.get(query))) == expected.split(), found
    for query, entries in TOTALS.items():
        with checks.check(f"GET {query}"):
            bundle = ward.get(query)
            assert (len(ids(bundle)), bundle.get("total")) == (entries, 3), bundle
    with checks.check("GET Observation?date=yesterday"):
        assert "'date'" in errors(body(ward.reader.get("Observation?date=yesterday"), 400))
    with checks.check("GET Patient/ada?_summary=true"):
        ada = ward.get("Patient/ada?_summary=true")
        assert "maritalStatus" not in ada and "name" in ada, ada
        assert "SUBSETTED" in [tag["code"] for tag in ada["meta"]["tag"]], ada
    with checks.check("GET Patient/ada?_elements=active,name"):
        ada = ward.get("Patient/ada?_elements=active,name")
        assert set(ada) == {"resourceType", "id", "meta", "active", "name"}, ada
        assert "SUBSETTED" in [tag["code"] for tag in ada["meta"]["tag"]], ada
    with checks.check("GET Observation?patinet=ada"):
        assert "Did you mean 'patient'?" in errors(body(ward.reader.get("Observation?patinet=ada"), 400))


def check_history_and_operations(checks, ward):
    with checks.check("GET Patient/ada/_history?_since=2099-01-01T00:00:00Z"):
        assert ids(ward.get("Patient/ada/_history?_since=2099-01-01T00:00:00Z")) == []
    with checks.check("GET Patient/_history"):
        assert sorted(ids(ward.get("Patient/_history"))) == ["ada", "ben", "cy"]
    with checks.check("GET _history?_count=5"):
        path, found = "_history?_count=5", []
        while path:
            page = ward.get(path)
            assert len(ids(page)) <= 5 and len(found) <= 15, page
            found += ids(page)
            path = next((path_of(link["url"]) for link in page["link"] if link["relation"] == "next"), None)
        assert sorted(found) == sorted(ids(json.loads(case("ward.json")))), found
    with checks.check("GET Patient/ben/$everything"):
        # plan2 is filed by his NHS number.
        found = sorted(ids(ward.get("Patient/ben/$everything")))
        assert found == ["ben", "high", "k2", "low", "open", "penicillin", "plan2"], found
    with checks.check("GET ValueSet/$expand"):
        expansion = ward.get("ValueSet/$expand?url=http://hl7.org/fhir/ValueSet/name-use")["expansion"]
        assert sorted(item["code"] for item in expansion["contains"]) == [
            "anonymous", "maiden", "nickname", "official", "old", "temp", "usual"], expansion
    with checks.check("GET $export?_type=Patient"):
        accepted = ward.writer.get("$export?_type=Patient", Prefer="respond-async")
        assert accepted.status == 202, accepted

        def finished():
            response = ward.reader.get(path_of(accepted.headers["content-location"]), Accept="application/json")
            return response.status != 202 and body(response)

        lines = []
        for file in processes.wait_until("the export", finished, SECONDS, pause=0.2)["output"]:
            response = ward.reader.get(path_of(file["url"]), Accept="application/fhir+ndjson")
            assert response.status == 200 and file["type"] == "Patient", (file, response)
            lines += map(json.loads, response.body.splitlines())
        assert sorted(lines, key=lambda patient: patient["id"]) == [
            ward.get(f"Patient/{name}") for name in ("ada", "ben", "cy")], lines
    with checks.check("POST Patient/$validate"):
        before = ward.versions()
        assert '["Patient.birthDate"]' in errors(body(ward.post("Patient/$validate", "date-day-first.json")))
        assert ward.versions() == before
    with checks.check("the history of a create says POST"):
        patient = ward.created(ward.post("Patient", "patient.json"))
        entries = ward.get(f"Patient/{patient['id']}/_history")["entry"]
        assert [entry["request"]["method"] for entry in entries] == ["POST"], entries


def check_invalid(checks, ward):
    for name, (kind, element) in INVALID.items():
        with checks.check(f"POST {kind} {name}"):
            before = ward.versions()
            assert element in (found := errors(body(ward.post(kind, name), 400, 422))), found
            assert ward.versions() == before


def check_transactions(checks, ward):
    with checks.check("POST / versioned-reference.json"):
        patient, observation = ward.transact("versioned-reference.json")
        assert "/_history/" in patient and ward.get(patient)["name"] == [{"family": "Newcomer"}], patient
        assert (subject := ward.get(observation)["subject"]) == {"reference": patient}, subject
    with checks.check("POST / attachment-url.json"):
        binary, document = ward.transact("attachment-url.json")
        url = ward.get(document)["content"][0]["attachment"]["url"]
        assert path_of(url) == binary.split("/_history")[0], url
    with checks.check("POST / bundle-in-bundle.json"):
        inner = ward.get(ward.transact("bundle-in-bundle.json")[1])
        assert content(inner) == json.loads(case("bundle-in-bundle.json"))["entry"][1]["resource"], inner
    with checks.check("POST / placeholder-without-entry.json"):
        before = ward.versions()
        outcome = body(ward.post("", "placeholder-without-entry.json"), 400)
        assert "urn:uuid:5b0c1c52-7a53-4c0e-9d55-0a6f3d1e2b77" in errors(outcome), outcome
        assert ward.versions() == before
    with checks.check("POST / plus-in-criteria.json, twice"):
        statuses = [ward.post("", "plus-in-criteria.json").status for _ in range(2)]
        stored = len(ids(ward.get("Observation?identifier=urn:example:lab|20240810%2B0100")))
        assert (statuses, stored) in (([200, 200], 1), ([400, 400], 0)), (statuses, stored)
    with checks.check("POST Patient?identifier=… same-nhs-number.json"):
        assert body(ward.post(f"Patient?identifier={NHS}%7C9990000018", "same-nhs-number.json"))["id"] == "ada"
        assert ids(ward.get(f"Patient?identifier={NHS}|9990000018")) == ["ada"]


def check_patch(checks, ward):
    ben = ward.get("Patient/ben")

    def patch(path, name, headers):
        assert ward.writer.put("Patient/ben", {**content(ben), "id": "ben"}).status == 200
        before = ward.get("Patient/ben")
        return before, ward.writer.request("PATCH", path, case(name), headers), ward.get("Patient/ben")

    for title, name, headers, statuses in (
            ("a failing test", "patch-failing-test.json", JSON_PATCH, (400, 409, 422)),
            ("a stale If-Match", "patch.json", {**JSON_PATCH, "If-Match": 'W/"999999"'}, (412,))):
        with checks.check(f"PATCH Patient/ben with {title}"):
            before, response, after = patch("Patient/ben", name, headers)
            assert response.status in statuses and after == before, (response, after)
    for path, name, headers, change in (
            ("Patient/ben", "patch.json", JSON_PATCH, {"active": True}),
            ("Patient?identifier=9990000026", "patch.json", JSON_PATCH, {"active": True}),
            ("Patient/ben", "patch-fhirpath.json", {}, {"birthDate": "1951-02-11"})):
        with checks.check(f"PATCH {path} {name}"):
            before, response, after = patch(path, name, headers)
            assert body(response) == after and content(after) == content(before) | change, after


def check_formats(checks, ward):
    patient = json.loads(case("patient.json"))
    for name, headers in (("patient.xml", {"Content-Type": "application/fhir+xml"}),
                          ("patient.json.gz", {"Content-Encoding": "gzip"}), ("byte-order-mark.json", {})):
        with checks.check(f"POST Patient {name}"):
            assert content(stored := ward.created(ward.post("Patient", name, **headers))) == patient, stored
    with checks.check("GET Patient/ada as XML"):
        response = ward.reader.get("Patient/ada", Accept="application/fhir+xml")
        assert response.status == 200 and response.headers["content-type"].startswith("application/fhir+xml"), response
        family = ElementTree.fromstring(response.body).find("name/family", {"": "http://hl7.org/fhir"})
        assert family.get("value") == "Thwaite", response
    with checks.check("POST Binary letter.txt"):
        binary = ward.created(ward.post("Binary", "letter.txt", **{"Content-Type": "text/plain"}))
        response = ward.reader.get(f"Binary/{binary['id']}", Accept="text/plain")
        assert (response.status, response.body) == (200, case("letter.txt")), response
        assert response.headers["content-type"].startswith("text/plain"), response


def check_http(checks, ward):
    with checks.check("GET Patient behind a proxy"):
        bundle = body(ward.reader.get(
            "Patient?_count=1", **{"X-Forwarded-Proto": "https", "X-Forwarded-Host": "spine.example"}))
        urls = [link["url"] for link in bundle["link"]] + [entry["fullUrl"] for entry in bundle["entry"]]
        assert len(urls) >= 3 and all(url.startswith("https://spine.example/") for url in urls), urls
    with (checks.check("POST Patient with Expect: 100-continue"),
          socket.create_connection((HOST, ward.node.fhir_port), SECONDS) as connection,
          connection.makefile("rb") as lines):
        patient = case("patient.json")
        connection.sendall(f"POST /fhir/Patient HTTP/1.1\r\nHost: {HOST}\r\nContent-Type: {fhir.MEDIA_TYPE}\r\n"
                           f"Content-Length: {len(patient)}\r\nExpect: 100-continue\r\n\r\n".encode())
        assert (line := lines.readline()).startswith(b"HTTP/1.1 100"), line
        while lines.readline().strip():
            pass
        connection.sendall(patient)
        assert (line := lines.readline()).startswith(b"HTTP/1.1 201"), line
    with checks.check("POST Binary with 24 MiB and Connection: close"):
        request = urllib.request.Request(f"{ward.node.fhir}/Binary", bytes(24 << 20), {"Content-Type": fhir.MEDIA_TYPE})
        try:
            status = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=SECONDS).status
        except urllib.error.HTTPError as error:
            status = error.code
        assert status == 413, status
    with checks.check("GET metadata does not deny that conditional creates are atomic"):
        statement = ward.get("metadata")
        assert "may both create" not in json.dumps(statement)
        assert all(resource["conditionalCreate"] for resource in statement["rest"][0]["resource"]
                   if resource["type"] == "Patient")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("FHIR cases")
    if not CASES.is_dir():
        checks.skip("FHIR cases", f"{CASES} does not exist")
        checks.finish()
    with processes.scratch() as folder:
        cluster = LocalCluster(Path(folder), binaries / "spined")
        cluster.start()
        cluster.wait_serving()
        ward = Ward(cluster.nodes)
        ward.transact("ward.json")
        # The first two expect nothing but ward.json in the store.
        for section in (check_search, check_history_and_operations, check_invalid, check_transactions, check_patch,
                        check_formats, check_http):
            section(checks, ward)
    checks.finish()


if __name__ == "__main__":
    main()
