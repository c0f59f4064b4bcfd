"""What the NHS's own client test suites send to EPS and read from it, beyond the published examples.

They are packages/bdd-tests and packages/e2e-tests of NHSDigital/electronic-prescription-service-api, and
NHSDigital/electronic-prescription-service-api-regression-tests.
"""

import json
import random
import re
from contextlib import closing

import pytest
from lib import prescriptions as rx
from lib import signing
from lib.fhir import Server
from NHS import eps_client as e
from NHS.clients import FHIR

OURS = "FA001"
VALIDATE = "/fhir-dispensing/FHIR/R4/$validate"


@pytest.fixture(scope="module")
def eps(plain_cluster):
    return e.EPS(e.ready(plain_cluster).nodes[0])


def raw(eps, method, path, body=None, headers=None):
    with closing(Server(eps.root)) as server:
        response = server.request(method, path, body, headers)
    return response, json.loads(response.body)


def items(bundle):
    return e.resources(bundle, "MedicationRequest")


def stored(node, prescription):
    """Its messages."""
    fhir = FHIR(node)
    steps = fhir.get(f"Task/eps-{prescription.id.replace('+', '.')}")["output"]
    return [fhir.get(step["valueReference"]["reference"]) for step in steps]


@pytest.mark.parametrize(("root", "operations"), [
    ("fhir-prescribing", "process-message prepare validate"), ("fhir-dispensing", "process-message validate"),
    ("electronic-prescriptions", "process-message prepare validate")])
def test_metadata_is_wrapped_at_the_root_and_plain_at_the_base(eps, root, operations):
    _, statement = raw(eps, "GET", f"{root}/FHIR/R4/metadata")
    assert raw(eps, "GET", f"{root}/metadata")[1] == {"capabilityStatement": statement}
    assert [each["name"] for each in statement["rest"][0]["operation"]] == operations.split()
    _, outcome = raw(eps, "POST", "fhir/CapabilityStatement/$validate", statement)
    assert [issue for issue in outcome["issue"] if issue["severity"] == "error"] == []


def test_validate_and_prepare_refuse_what_an_order_would_and_store_nothing(eps, node):
    def faulty(change):
        change(items(order := e.new().order())[0])
        return order

    p, before = e.new(), FHIR(node).get("Bundle?_summary=count")["total"]
    for message in (signing.unsigned(p.order()), p.cancel(), p.release(OURS), p.dispense(OURS), p.give_back(OURS), p.claim(OURS)):
        assert len(eps.request("POST", VALIDATE, message).ok().json["issue"]) == 1
    eps.request("POST", signing.PREPARE, p.cancel()).error(400, "INVALID_VALUE", "prescription-order")
    endorsement = {"url": rx.EXTENSION + "DM-PrescriptionEndorsement", "valueCodeableConcept": rx.concept(rx.NHS, "ACBSET")}
    for order, cause in (
            (b"foo", "Failed to parse JSON encoded FHIR content"),
            (e.new(items=5).order(), "Bundle contains too many resources of type MedicationRequest. Expected at most 4."),
            (faulty(lambda item: item.pop("dosageInstruction")), "MedicationRequest.dosageInstruction: minimum required = 1, but only found 0"),
            (faulty(lambda item: item.pop("medicationCodeableConcept")), "MedicationRequest.medication[x]: minimum required = 1"),
            (faulty(lambda item: item["dispenseRequest"].pop("quantity")), "dispenseRequest.quantity: minimum required = 1"),
            (faulty(lambda item: item.update(extension=[endorsement])), "None of the codings provided are in the value set"),
            (faulty(lambda item: item.update(priority="soon")), "priority")):
        assert len({eps.request("POST", path, order).error(400, naming=cause).code for path in (VALIDATE, signing.PREPARE, rx.PRESCRIBE)}) == 1
    assert FHIR(node).get("Bundle?_summary=count")["total"] == before


def test_validation_warnings_on_request_and_the_versioned_media_type(eps):
    media_type, order = "application/fhir+json; fhirVersion=4.0", e.new().order() | {"meta": {"profile": ["https://example.org/unknown"]}}
    for shown, status, severities in (("false", 200, {"information"}), ("true", 400, {"information", "warning"})):
        headers = {"X-Request-ID": rx.new_id(), "Content-Type": media_type, "x-show-validation-warnings": shown}
        response, body = raw(eps, "POST", VALIDATE[1:], order, headers)
        assert (response.status, response.headers["content-type"], {each["severity"] for each in body["issue"]}) == (status, media_type, severities)


@pytest.mark.parametrize("seed", range(4))
def test_a_loosely_written_message_is_stored_as_the_valid_one(eps, node, seed):
    chance, role = random.Random(seed), rx.new_id()

    def loose(value):
        if isinstance(value, dict):
            extra = {} if "resourceType" in value else chance.choice([{}, {"extension": []}, {"id": None}])
            return extra | {name: loose(each) for name, each in value.items()}
        if isinstance(value, list):
            return [loose(each) for each in value]
        if isinstance(value, str):
            return value.replace(role, f"urn:uuid:{role}")
        return json.dumps(value) if chance.random() < 0.7 else value

    p = e.new(items=2)
    valid = json.loads(re.sub(r'("#?)role"', rf'\g<1>{role}"', json.dumps([p.order(), p.release(OURS), p.dispense(OURS), p.claim(OURS)])))
    items(valid[0])[0]["dispenseRequest"]["quantity"]["value"] = 28.5
    for message in valid:
        eps.request("POST", e.path_of(message), json.dumps(loose(message)).encode()).ok()
    for message, kept in zip(valid, stored(node, p), strict=True):
        assert kept["entry"] == message["entry"] if "entry" in message else kept["entry"][0]["resource"] == message


def test_acute_and_continuous_items_mix_and_a_release_has_them_first(eps):
    order = (p := e.new(items=4)).order()
    items(order)[0]["courseOfTherapyType"]["coding"][0]["code"] = "continuous"
    items(order)[0]["dispenseRequest"]["numberOfRepeatsAllowed"] = 6
    order["entry"][1:] = order["entry"][:0:-1]
    assert "one issue" in eps.send(order).json["issue"][1]["diagnostics"]
    response = eps.ok(p.release(OURS))
    released, = e.orders(response)
    assert [entry["resource"]["resourceType"] for entry in released["entry"][:6]] == ["MessageHeader", *["MedicationRequest"] * 4, "Patient"]
    assert [item["courseOfTherapyType"]["coding"][0]["code"] for item in items(released)] == ["acute"] * 3 + ["continuous"]
    assert response.json["parameter"][1]["resource"]["entry"] == [] and eps.statuses(p.id) == "0002"


def test_the_first_issue_needs_no_name_and_the_next_has_its_date(eps):
    p = e.new(repeats=1)
    first, = items(e.orders(eps.ok(p.order(), p.release(OURS), rx.Prescription(p.id, p.patient).give_back(OURS), p.release(OURS)))[0])
    day = eps.ok(p.dispense(OURS)).json["meta"]["lastUpdated"][:10]
    second, = items(e.orders(eps.ok(p.release(OURS)))[0])
    assert [e.part(item, "DispensingInformation")["extension"][1:] for item in (first, second)] == [[], [{"url": "dateLastDispensed", "valueDate": day}]]


def test_a_cancellation_has_its_outcome_first_and_names_the_pharmacy(eps):
    cancel = (p := e.new()).cancel()
    items(cancel)[0]["extension"] = [{"url": rx.EXTENSION + "DM-PrescriptionType", "valueCoding": {"code": "0101"}}]
    eps.ok(p.order(), p.release(OURS))
    refusal = eps.send(cancel).json
    assert refusal["entry"][1]["resource"]["extension"][0]["extension"][0]["valueCoding"]["code"] == "R-0002"
    by_url = {entry["fullUrl"]: entry["resource"] for entry in refusal["entry"]}
    role = by_url[e.part(items(refusal)[0]["dispenseRequest"]["performer"], "DispensingPerformer")["valueReference"]["reference"]]
    assert by_url[role["organization"]["reference"]] | {"id": "organisation"} == rx.organisation(OURS)


def test_an_amendment_to_nothing_supplied(eps):
    p = e.new()
    eps.ok(p.order(), p.release(OURS), first := p.dispense(OURS))
    amendment = p.dispense(OURS, replaces=rx.message_id(first))
    e.resources(amendment, "MedicationDispense")[0]["type"]["coding"][0]["code"] = rx.NOT_DISPENSED
    assert (eps.send(amendment).status, eps.statuses(p.id)) == (200, "0007")
