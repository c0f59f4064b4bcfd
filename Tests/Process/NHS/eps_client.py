"""A client of the prescription service and its tracker, and new prescriptions for tests."""

import itertools
import json
from urllib.parse import quote, urlencode

from lib import prescriptions as rx
from lib import processes
from lib.fhir import Server
from NHS import people, served
from NHS.clients import Response

MOUNTS = ("/fhir-prescribing/FHIR/R4", "/fhir-dispensing/FHIR/R4", "/electronic-prescriptions/FHIR/R4", "/clinical-prescription-tracker",
          "/prescription-exceptions")
_serials = itertools.count(1)


def new(**facts):
    facts = {"patient": people.number(), "prescriber": "Y99999"} | facts
    if isinstance(facts.get("items"), int):
        facts["items"] = [rx.new_id() for _ in range(facts["items"])]
    return rx.Prescription(rx.prescription_id(next(_serials), facts["prescriber"]), **facts)


def patient_of(prescription):
    """The PDS record that matches an order, and nominates its pharmacy."""
    family, given, gender, born = prescription.person
    nomination = {"extension": [people.pharmacy(prescription.nominated)]} if prescription.nominated else {}
    return people.patient(family, given, born, id=prescription.patient, gender=gender, **nomination)


def pharmacy():
    """An ODS code that no other test uses."""
    return f"F{next(_serials):05}"


def path_of(message):
    if any(each["name"] == "pharmacy" for each in message.get("parameter", [])):
        return rx.FREE
    if message["resourceType"] != "Bundle":
        return {"Parameters": rx.RELEASE, "Task": rx.TASK, "Claim": rx.CLAIM}[message["resourceType"]]
    return rx.DISPENSE if resources(message, "MessageHeader")[0]["eventCoding"]["code"] == "dispense-notification" else rx.PRESCRIBE


def resources(bundle, kind):
    return [entry["resource"] for entry in bundle.get("entry", []) if entry["resource"]["resourceType"] == kind]


def part(element, *names):
    """Follows extensions by the ends of their URLs."""
    for name in names:
        element, = [each for each in element["extension"] if each["url"].endswith(name)]
    return element


def item_codes(bundle):
    return [part(item, "DispensingInformation", "dispenseStatus")["valueCoding"]["code"] for item in resources(bundle, "MedicationRequest")]


def orders(response, name="passedPrescriptions"):
    bundle, = [each["resource"] for each in response.ok().json["parameter"] if each["name"] == name]
    assert bundle["total"] == len(bundle.get("entry", []))
    return [entry["resource"] for entry in bundle.get("entry", [])]


def is_repetition(again, first):
    """Byte for byte, unless only one of them warns of the pharmacy's exceptions: a download reports those as they are now."""
    warning = "this pharmacy holds have exceptions"

    def unwarned(response):
        body = json.loads(response.text)
        meta = body.pop("meta", {})
        tags = [tag for tag in meta.pop("tag", []) if warning not in tag.get("display", "")]
        return response.status, body, meta, tags

    if (warning in again.text) == (warning in first.text):
        return (again.status, again.text) == (first.status, first.text)
    return unwarned(again) == unwarned(first)


def outcome(response):
    """The HTTP status of a cancellation, and its R code."""
    if response.json["resourceType"] != "Bundle":
        return response.status, response.code
    item, = resources(response.json, "MedicationRequest")
    return response.status, part(item, "PrescriptionStatusHistory", "status")["valueCoding"]["code"]


class EPS:
    """Opens a connection for each request, so threads may share it."""

    def __init__(self, node, token=None, tls=None, seconds=60):
        self.root, self.token, self.tls, self.seconds = node.fhir.rpartition("/")[0], token, tls, seconds

    def request(self, method, path, body=None, request_id=None, headers=None):
        sent = {"X-Request-ID": request_id or rx.new_id()} | (headers or {})
        sent = {name: value for name, value in sent.items() if value}
        server = Server(self.root, self.seconds, self.token, self.tls)
        try:
            answer = server.request(method, path.removeprefix("/"), body, sent)
        finally:
            server.close()
        for mount in filter(path.startswith, MOUNTS):
            found = served.violations(self.root + mount, method, path.removeprefix(mount), body, sent, answer)
            assert not found, found
        return Response(("eps", path), answer.status, answer.headers, answer.body.decode())

    def send(self, message, request_id=None):
        return self.request("POST", path_of(message), message, request_id)

    def ok(self, *messages):
        """Returns the last response."""
        return [self.send(message).ok() for message in messages][-1]

    def search(self, **parameters):
        return self.request("GET", f"{rx.TRACKER}?{urlencode(parameters)}")

    def view(self, prescription_id, issue=None):
        return self.request("GET", f"{rx.TRACKER}/{quote(prescription_id)}" + (f"?issueNumber={issue}" if issue else ""))

    def statuses(self, prescription_id):
        """Of each issue."""
        return " ".join(rx.statuses(self.search(prescriptionId=prescription_id).ok().json).values())

    def exceptions(self, **parameters):
        """One page."""
        return self.request("GET", f"{rx.EXCEPTIONS}?{urlencode(parameters)}", headers={"X-Request-ID": None})

    def acknowledge(self, prescription_id, kind, code):
        return self.request("POST", rx.ACKNOWLEDGE, {"prescriptionId": prescription_id, "kind": kind, "organisation": code},
                            headers={"Content-Type": "application/json"})

    def download(self, code):
        return rx.released(self.ok(rx.nominated_release(code)).json)


def ready(cluster, token=None):
    for node in cluster.nodes:
        eps = EPS(node, token)
        processes.wait_until("EPS", lambda eps=eps: eps.search(nhsNumber="9990000018").status == 200, 60)
    return cluster


def copy(message):
    return json.loads(json.dumps(message))
