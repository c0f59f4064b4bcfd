"""The demo's invented patient, and the requests that her practice makes. Each function checks the responses."""

import json
from collections.abc import Sequence
from urllib.parse import urlencode

from . import demographics, fhir, loading, patients, services
from .loading import JSON, Expected, Wrong, describe, parsed

NHS_NUMBER = demographics.NHS_NUMBER
BODY_WEIGHT = "http://loinc.org|29463-7"
NUMBER, GIVEN, FAMILY, BORN = "9990000026", "Ada", "Smith", "1984-01-31"
PATH = f"Patient/{NUMBER}"
PATIENT: JSON = {
    "resourceType": "Patient", "id": NUMBER, "identifier": [{"system": NHS_NUMBER, "value": NUMBER}],
    "name": [demographics.name(FAMILY, GIVEN)], "gender": "female", "birthDate": BORN,
    "address": [demographics.address(line=["1 Test Street", "Leeds"])]}
# Dates and kilograms. A binary float would lose the trailing zeroes. The last weight is a typing error.
WEIGHTS = [("2008-05-12", "61.0"), ("2019-09-03", "64.50"), ("2024-02-20", "66.20"), ("2025-06-11", "662.0")]
SINCE = "2010"
WEIGHT_SEARCH = {"patient.identifier": f"{NHS_NUMBER}|{NUMBER}", "code": BODY_WEIGHT,
                 "date": f"ge{SINCE}", "_sort": "-date"}


def register(server: fhir.Server) -> Expected:
    """Stores the patient and her weights in one transaction. The result is in that order."""
    entries = [{"resource": PATIENT, "request": {"method": "PUT", "url": PATH}}]
    entries += [{"resource": patients.weight(PATH, date, kilograms),
                 "request": {"method": "POST", "url": "Observation"}}
                for date, kilograms in WEIGHTS]
    return loading.post_bundle(server, loading.Bundle(f"the record of {GIVEN} {FAMILY}", patients.transaction(entries)))


def post_invalid_patient(server: fhir.Server, born: str) -> str:
    """Checks that a birth date is rejected, and that nothing is stored. Returns the status and the reason."""
    response = server.post("Patient", {"resourceType": "Patient", "name": PATIENT["name"], "birthDate": born})
    if response.status not in (400, 422):
        raise Wrong(f"POST of an invalid Patient: {describe(response)}")
    issue = json.loads(response.body)["issue"][0]
    if issue.get("expression") != ["Patient.birthDate"]:
        raise Wrong(f"the rejection does not name Patient.birthDate: {describe(response)}")
    search = f"Patient?family={FAMILY}"
    stored = server.get(search)
    if [entry["resource"]["id"] for entry in parsed(f"GET {search}", stored).get("entry", [])] != [NUMBER]:
        raise Wrong(f"GET {search} should find only {PATH}: {describe(stored)}")
    return f"{response.status} {issue['diagnostics']}"


def search_weights(client: services.Client, weights: Sequence[tuple[str, str]]) -> list[tuple[str, str]]:
    """Checks that the search finds exactly the recent ones of `weights`, newest first, and returns them."""
    path = f"/fhir/Observation?{urlencode(WEIGHT_SEARCH)}"
    entries = parsed(f"GET {path}", client.send("GET", path)).get("entry", [])
    found = [(entry["resource"]["effectiveDateTime"], str(entry["resource"]["valueQuantity"]["value"]))
             for entry in entries]
    recent = sorted((weight for weight in weights if weight[0] >= SINCE), reverse=True)
    if found != recent:
        raise Wrong(f"GET {path} should find the weights {recent}, but found {found}")
    return found


def update(server: fhir.Server, path: str, changes: Sequence[JSON]) -> JSON:
    """Writes a version for each change, then checks that a stale If-Match is refused. Returns the last version."""
    for change in changes:
        current = server.get(path)
        condition = {"If-Match": current.headers.get("etag", "")}
        resource: JSON = fhir.without_server_meta(parsed(f"GET {path}", current)) | change
        parsed(f"PUT {path}", server.put(path, resource, **condition))
    stale = server.put(path, current.body, **condition)
    if stale.status != 412:
        raise Wrong(f"PUT {path} with a stale If-Match: {describe(stale)}")
    stored = server.get(path)
    loading.compare(path, resource, parsed(f"GET {path}", stored), stored.headers.get("etag"))
    return resource


def delete(server: fhir.Server, path: str) -> None:
    response = server.request("DELETE", path)
    if response.status not in (200, 204):
        raise Wrong(f"DELETE {path}: {describe(response)}")
    response = server.get(path)
    if response.status != 410:
        raise Wrong(f"GET {path} after its deletion: {describe(response)}")
