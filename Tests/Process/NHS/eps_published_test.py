"""A client of the published descriptions gets the published responses, with authentication and signatures on."""

import json
import re

import pytest
from lib import prescriptions as rx
from lib import processes, signing
from lib.secured import SecuredCluster
from NHS import descriptions
from NHS import eps_client as e

if descriptions.UNAVAILABLE:
    pytest.skip(descriptions.UNAVAILABLE, allow_module_level=True)
from NHS.supplier import CANCEL, CLAIM, DISPENSE, ORDER, PHARMACY, PRACTICE, PREPARE, PRESCRIBER, Supplier, entries

SCOPES = (f"spine/eps.prescriber:{PRACTICE} spine/eps.prescriber:Y11111 spine/eps.dispenser:{PHARMACY} spine/eps.dispenser:FA002 "
          "spine/eps.tracker")
# The elements that name a person, a place, a message or a time. Only their presence and type are compared.
DATA = re.compile(r"(\.(id|fullUrl|reference|lastUpdated|timestamp|\w+DateTime|authoredOn|start|when|recorded|data|valueString|endpoint|diagnostics|birthDate)"
                  r"|dentifier(\.\d)?\.value|response\.identifier|\.(name|address|telecom)\..*|(Organization|contained.0)\.name|performer\.display|link.0.url"
                  r"|code.1.coding.0.code)$")
# The requests behind these examples are not published, so the same holds for what ours say of the medicine and the prescriber.
UNKNOWN_INPUT = re.compile(r"(R-00|clinicalView).*(medicationCodeableConcept|quantity|dosageInstruction|period$|Practitioner\.identifier|PractitionerRole\.code"
                           r"|RequestGroup\.extension\.1\.valueCoding)")
# Each pattern is for "FILE PATH", and must still be needed.
JUSTIFIED = {
    r"MessageHeader\.(sender|source\.name)": "This server does not call itself the national Spine",
    r"(Response-Cancel|update/.*res).*MedicationRequest\.extension": "These have the outcome last, but the NHS's clients read it from the first extension",
    r"R-00(04|05|06|10).*MedicationRequest\.status$": "These call a dispensed, expired or cancelled item active",
    r"release/.*parameter\.0.*(receiver\.display|focus\.6|Provenance\.target|medicationCodeableConcept.*display)": "A release has what the published order says",
    r"PendingCancellation.* \.entry$": "A last entry warns that the pharmacy holds a cancelled item",
    r"R-5000.*display": "The cause is in diagnostics",
    r"Erd.*courseOfTherapyType.*system": "The order's own system is kept, since HL7's lacks this code",
}
NOT_PRODUCED = {
    "R-0009-Cancellation.json": "Cancellation cannot be turned off",
    "R-5888-Cancellation.json": "It reports invalid HL7 v3",
    "Response-FhirError.json": "Its code MISSING_FIELD is in none of the descriptions' tables",
    "408_Timeout.json": "It needs an unavailable base: eps_test.py",
    "500_InternalServerError.json": "It needs a damaged prescription: eps_test.py",
}


def differences(published, ours, path):
    """Each published element must be at the same place in ours, which may have more. A Bundle has no more entries."""
    if type(published) is not type(ours):
        yield path, published, ours
    elif isinstance(published, dict):
        for name, value in published.items():
            yield from differences(value, ours.get(name), f"{path}.{value['resourceType'] if name == 'resource' and 'resourceType' in value else name}")
    elif isinstance(published, list):
        if path.endswith(".entry") and len(ours) > len(published):
            yield path, len(published), len(ours)
        for index, value in enumerate(published[:1] if DATA.search(path) else published):
            yield from differences(value, ours[index] if index < len(ours) else None, f"{path}.{index}")
    elif published != ours and not DATA.search(path) and not UNKNOWN_INPUT.search(path):
        yield path, published, ours


class Service:
    def __init__(self, cluster, signer):
        self.cluster, self.signer, self.token = cluster, signer, cluster.fhir_token(SCOPES)
        self.eps = e.EPS(cluster.nodes[0], self.token)

    def ordered(self, example="acute-primary", change=None, forge=False, base=None):
        client = Supplier(self.eps.root, self.token, base)
        order = client.message(PREPARE, example)
        if change:
            change(order)
        order = client.signed(order, self.signer.key, self.signer.certificate)
        if forge:
            e.resources(order, "MedicationRequest")[0]["dispenseRequest"]["quantity"]["value"] *= 10
        client.outcome = client.send(ORDER, order)
        client.items = [item["identifier"][0]["value"] for item in e.resources(order, "MedicationRequest")]
        return client


@pytest.fixture(scope="module")
def service(module_clusters, spinectl, tmp_path_factory):
    authority = signing.Authority.create(tmp_path_factory.mktemp("authority"))
    cluster = module_clusters.new(SecuredCluster, nodes=1, tls=False)
    cluster.start()
    cluster.wait_serving()
    spinectl.ok("settings", "set", "eps-authorities", authority.certificate, *cluster.connection)
    cluster.enable_access_control({}, limits=False, two_person=False)
    e.ready(cluster, cluster.fhir_token(SCOPES))
    made = Service(cluster, authority.issue(f"{PRESCRIBER}_Prescriber"))
    processes.wait_until("the authority", lambda: len(made.ordered(forge=True).outcome["issue"]) > 1, 60, 0.2)
    return made


def totals(release):
    return [len(each["resource"]["entry"]) for each in release["parameter"]]


@pytest.mark.parametrize(("kind", "notifications", "base"), [
    ("acute-primary", ["-01", "-02", "-03"], None), ("repeat-primary", [""], None), ("eRD-primary", [""], "/electronic-prescriptions")])
def test_a_supplier_prepares_signs_orders_releases_dispenses_and_claims(service, kind, notifications, base):
    client = service.ordered(kind, base=base)
    assert client.outcome["issue"] == [{"severity": "information", "code": "informational"}]
    client.send(CANCEL, kind)
    release = client.send("release", kind)
    assert totals(release) == [1, 0]
    for suffix in notifications[:-1]:
        client.send(DISPENSE, kind + suffix)
    client.send(DISPENSE, client.completing(DISPENSE, kind + notifications[-1], release))
    client.send(CLAIM, client.completing(CLAIM, kind, release))
    assert service.eps.statuses(client.id).startswith("0008")
    assert totals(service.ordered(kind, forge=True, base=base).send("release", kind)) == [0, 2]


def last_item_only(order):
    dropped = entries(order, "MedicationRequest")[:-1]
    order["entry"] = [entry for entry in order["entry"] if entry not in dropped]
    order["entry"][0]["resource"].pop("focus")


def supplied(client, outcomes, repeats=0):
    message = rx.Prescription(client.id, "9449304130", items=client.items, repeats=repeats).dispense(PHARMACY, outcomes)
    for dispense in e.resources(message, "MedicationDispense"):
        dispense["dosageInstruction"] = [{"text": "As directed"}]
    client.send(DISPENSE, message)


def replaced(message, old, new):
    return json.loads(json.dumps(message).replace(old, new))


def accepted_messages(service):
    """Pairs of a pattern for the examples' paths, and our response in that situation."""
    for kind in ("repeat", "eRD"):
        yield f"update/{kind}.*res", service.ordered(f"{kind}-primary").send(CANCEL, f"{kind}-primary")
    client = service.ordered()
    yield "Prepare-Response|prepare/.*res", client.send(PREPARE)
    yield "Process-Response.*Send|order/.*res", client.outcome
    yield "Response-Cancel", client.send(CANCEL)
    # All three examples release this acute order. One also has a failure.
    release = client.send("release")
    yield "release/(eRD|repeat).*res", release
    unverified, example = Supplier(service.eps.root, service.token), descriptions.example("eps-api/examples/spec/dispensing/release/acute-primary-example-res.json")
    order, = e.resources(example["parameter"][1]["resource"], "Bundle")
    unverified.send(ORDER, unverified.adapted(json.dumps(order)))
    failed = unverified.send("release")
    yield "release/acute.*res", release | {"parameter": [release["parameter"][0], failed["parameter"][1]]}
    yield "return/.*res", client.send("return")
    client.send("release")
    yield "notification/.*res", client.send(DISPENSE, first := client.message(DISPENSE, "acute-primary-01"))
    yield "withdraw/.*res", client.send("withdraw", client.message("withdraw") | {"focus": {"identifier": first["identifier"]}})
    for number in (1, 2, 3):
        client.send(DISPENSE, f"acute-primary-0{number}")
    yield "claim/.*res", client.send(CLAIM)


def refusals(service):
    unknown = Supplier(service.eps.root, service.token)
    yield "R-0008", unknown.send(CANCEL, status=400)
    yield "not-found-error", unknown.send("release", status=400)
    for code, outcome in (("R-0003", rx.PARTIAL), ("R-0004", rx.DISPENSED), ("R-0010", rx.NOT_DISPENSED), ("R-0005", "0006"), ("R-0006", "0005"), ("R-0002", None)):
        client = service.ordered(change=last_item_only)
        client.send("release")
        if outcome:
            supplied(client, [outcome])
        yield code, client.send(CANCEL, status=400)
    yield "R-0007", client.send(CANCEL, replaced(client.message(CANCEL), f'"{PRACTICE}"', '"Y11111"'), 400)
    yield "R-5000", client.send(CANCEL, replaced(client.message(CANCEL), "9449304130", "9990000018"), 400)
    yield "with-another", client.send("release", replaced(client.message("release"), PHARMACY, "FA002"), 400)


def tracked(service):
    eps, node = service.eps, service.cluster.nodes[0]
    for kind, view, search, repeats in (("acute", "Acute", "SingleAcute", 0), ("eRD", "Erd", "7Instance", 6)):
        client = service.ordered(f"{kind}-primary", last_item_only)
        yield search, eps.search(prescriptionId=client.id).json
        yield f"{view}WithSingleItem_Created", eps.view(client.id).json
        client.send("release")
        supplied(client, [rx.DISPENSED], repeats)
        yield f"{view}WithSingleItem_Dispensed", eps.view(client.id, 1).json
    yield "SingleRepeat", eps.search(prescriptionId=service.ordered("repeat-primary").id).json
    partial, pending = service.ordered(), service.ordered()
    partial.send("release")
    supplied(partial, [rx.DISPENSED, rx.DISPENSED, rx.OWING, rx.OWING])
    yield "PartiallyDispensed", eps.view(partial.id).json
    pending.send("release")
    for item in range(4):
        pending.send(CANCEL, rx.Prescription(pending.id, "9449304130", PRACTICE, items=pending.items).cancel(item), 400)
    yield "PendingCancellation", eps.view(pending.id).json
    yield "NoResults", eps.search(nhsNumber="9990000018").json
    yield "400_", eps.search().json
    yield "401_", e.EPS(node).view(pending.id).json
    yield "403_", e.EPS(node, service.cluster.fhir_token("spine/pds.worker")).view(pending.id).json
    yield "404_", eps.view(e.new().id).json


def test_every_published_response_element_by_element_and_in_order(service):
    files = {str(file.relative_to(descriptions.PUBLISHED)) for file in descriptions.PUBLISHED.glob("eps*/**/*.json")
             if not re.search(r"-Request|-req\.json", file.name)}
    unexplained, used = [], set()
    for pattern, ours in (*accepted_messages(service), *refusals(service), *tracked(service)):
        examples = {file for file in files if re.search(pattern, file)}
        assert examples, pattern
        files -= examples
        for file in sorted(examples):
            for path, published, found in differences(descriptions.example(file), ours, f"{file} "):
                reasons = {each for each in JUSTIFIED if re.search(each, path)}
                used |= reasons
                if not reasons:
                    unexplained.append(f"{path}: {published!s:.80} is {found!s:.80}")
    assert not unexplained, "\n".join(unexplained)
    assert used == set(JUSTIFIED)
    assert {file.rpartition("/")[2] for file in files} == set(NOT_PRODUCED)
