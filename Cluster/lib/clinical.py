"""The demo's clinical part: a search for one patient's results, and a rejected resource."""

import json
from typing import Any
from urllib.parse import urlencode

from . import fhir, patients
from .loading import Wrong, describe

NHS_NUMBER = "https://fhir.nhs.uk/Id/nhs-number"
BODY_WEIGHT = "http://loinc.org|29463-7"
SINCE = "2010"


def resources(bundle: dict[str, Any], kind: str) -> list[dict[str, Any]]:
    return [entry["resource"] for entry in bundle.get("entry", []) if entry["resource"]["resourceType"] == kind]


def search_weights(server: fhir.Server, generated: int) -> list[str]:
    """Finds recent weights by NHS number and compares them with the generated bundle. Returns lines to print.

    Chooses a patient who also has an older weight, so that the date has to exclude one.
    """
    for seed in range(generated):
        sent = fhir.parse(patients.bundle(seed))
        dates = [weight["effectiveDateTime"] for weight in resources(sent, "Observation")]
        recent = sorted((date for date in dates if date >= SINCE), reverse=True)
        if 1 < len(recent) < len(dates):
            break
    else:
        raise Wrong(f"no generated patient has weights both before and since {SINCE}")
    number = resources(sent, "Patient")[0]["identifier"][0]["value"]
    query = "Observation?" + urlencode(
        {"patient.identifier": f"{NHS_NUMBER}|{number}", "code": BODY_WEIGHT, "date": f"ge{SINCE}", "_sort": "-date"},
        safe=":/|")
    response = server.get(query.replace("|", "%7C"))
    if response.status != 200:
        raise Wrong(f"GET {query}: {describe(response)}")
    found = resources(fhir.parse(response.body), "Observation")
    if [weight["effectiveDateTime"] for weight in found] != recent:
        raise Wrong(f"GET {query} should find the weights of {recent}: {describe(response)}")
    return [f"GET {query}",
            *(f"{weight['effectiveDateTime'][:10]}  {weight['valueQuantity']['value']} kg" for weight in found)]


def post_invalid_patient(server: fhir.Server) -> list[str]:
    """Checks that a birth date with the day first is rejected and not stored. Returns lines to print."""
    patient = {"resourceType": "Patient", "name": [{"family": "Dayfirst"}], "birthDate": "31/01/1984"}
    response = server.post("Patient", patient)
    if response.status not in (400, 422):
        raise Wrong(f"POST of an invalid Patient: {describe(response)}")
    issue = json.loads(response.body)["issue"][0]
    if issue.get("expression") != ["Patient.birthDate"]:
        raise Wrong(f"the rejection does not name Patient.birthDate: {describe(response)}")
    stored = server.get("Patient?family=Dayfirst")
    if stored.status != 200 or resources(json.loads(stored.body), "Patient"):
        raise Wrong(f"the search for the rejected Patient: {describe(stored)}")
    return [f"POST Patient {json.dumps(patient)}", f"{response.status} {issue['diagnostics']}"]
