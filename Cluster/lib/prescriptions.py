"""Invented messages for the Electronic Prescription Service (docs/reference/eps.md), and where to post them."""

import base64
import uuid
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from .terminology import MEDICINES

JSON = dict[str, Any]

PRESCRIBE = "/fhir-prescribing/FHIR/R4/$process-message"
RELEASE = "/fhir-dispensing/FHIR/R4/Task/$release"
DISPENSE = "/fhir-dispensing/FHIR/R4/$process-message"
TASK = "/fhir-dispensing/FHIR/R4/Task"
CLAIM = "/fhir-dispensing/FHIR/R4/Claim"
FREE = "/fhir-prescribing/FHIR/R4/Task/$free"
TRACKER = "/clinical-prescription-tracker/RequestGroup"
EXCEPTIONS = "/prescription-exceptions/exceptions"
ACKNOWLEDGE = "/prescription-exceptions/acknowledge"

NHS = "https://fhir.nhs.uk/"
EXTENSION = NHS + "StructureDefinition/Extension-"
UUID = "https://tools.ietf.org/html/rfc4122"
SNOMED = "http://snomed.info/sct"
# The codes of medicationdispense-type.
DISPENSED, NOT_DISPENSED, PARTIAL, OWING = "0001", "0002", "0003", "0004"


def new_id() -> str:
    return str(uuid.uuid4())


def prescription_id(serial: int, prescriber: str) -> str:
    """A short-form ID with its check character (ISO/IEC 7064 MOD 37-2). The serial number is below 2**44."""
    digits = f"{serial:011X}"
    text = f"{digits[:6]}-{prescriber:0>6}-{digits[6:]}"
    total = 0
    for character in text.replace("-", ""):
        total = (total + int(character, 36)) * 2 % 37
    return text + "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+"[(38 - total) % 37]


def identifier(system: str, value: str) -> JSON:
    return {"system": f"{NHS}Id/{system}", "value": value}


def concept(system: str, code: str, display: str | None = None) -> JSON:
    return {"coding": [{"system": system, "code": code} | ({"display": display} if display else {})]}


def now(later_seconds: int = 0) -> str:
    return (datetime.now(UTC) + timedelta(seconds=later_seconds)).isoformat(timespec="seconds")


def organisation(code: str) -> JSON:
    return {"resourceType": "Organization", "id": "organisation", "name": f"Test organisation {code}",
            "identifier": [identifier("ods-organization-code", code)],
            "telecom": [{"system": "phone", "use": "work", "value": "01134960000"}],
            "address": [{"use": "work", "line": ["1 Test Street"], "city": "Leeds", "postalCode": "LS1 1AA"}]}


def role(organisation_url: str | None = "#organisation") -> JSON:
    return {"resourceType": "PractitionerRole", "id": "role",
            "identifier": [identifier("sds-role-profile-id", "555000000001")],
            "practitioner": {"identifier": identifier("sds-user-id", "555000000002")},
            } | ({"organization": {"reference": organisation_url}} if organisation_url else {})


def replacement(message_id: str) -> list[JSON]:
    return [{"url": EXTENSION + "replacementOf", "valueIdentifier": {"system": UUID, "value": message_id}}]


def message(event: str, sender: str, resources: dict[str, JSON], replaces: str | None = None) -> JSON:
    """`resources` is keyed by full URL."""
    header: JSON = {"resourceType": "MessageHeader",
                    "eventCoding": {"system": NHS + "CodeSystem/message-event", "code": event},
                    "sender": {"identifier": identifier("ods-organization-code", sender)},
                    "source": {"endpoint": f"urn:ods:{sender}"}}
    if replaces:
        header["extension"] = replacement(replaces)
    entries = {f"urn:uuid:{new_id()}": header} | resources
    return {"resourceType": "Bundle", "identifier": {"system": UUID, "value": new_id()}, "type": "message",
            "entry": [{"fullUrl": url, "resource": resource} for url, resource in entries.items()]}


def message_id(sent: JSON) -> str:
    """What an amendment or a withdrawal quotes."""
    found = sent["identifier"]
    return str((found[0] if isinstance(found, list) else found)["value"])


def first_item(order: JSON) -> Any:
    return next(entry["resource"] for entry in order["entry"] if entry["resource"]["resourceType"] == "MedicationRequest")


def nominated_release(pharmacy: str) -> JSON:
    return {"resourceType": "Parameters", "parameter": [
        {"name": "owner", "resource": organisation(pharmacy)}, {"name": "status", "valueCode": "accepted"},
        {"name": "agent", "resource": role(None)}]}


def released(response: JSON) -> list[tuple[str, int]]:
    """The prescription ID and issue number of each prescription in a response to `$release`."""
    passed = next(part["resource"] for part in response["parameter"] if part["name"] == "passedPrescriptions")
    found = []
    for entry in passed.get("entry", []):
        item = first_item(entry["resource"])
        issued = [part["valueInteger"] for based in item.get("basedOn", []) for repeat in based.get("extension", [])
                  for part in repeat["extension"] if part["url"] == "numberOfRepeatsIssued"]
        found.append((item["groupIdentifier"]["value"], issued[0] + 1 if issued else 1))
    return found


def statuses(search: JSON) -> dict[tuple[str, int], str]:
    """The status code of each prescription ID and issue number in a response to the tracker's search."""
    found = {}
    for group in (entry["resource"] for entry in search.get("entry", [])):
        if group["resourceType"] == "RequestGroup":
            parts = {part["url"]: part for each in group["extension"] for part in each.get("extension", [])}
            issue = parts.get("numberOfRepeatsIssued", {}).get("valueInteger", 1)
            found[group["identifier"][0]["value"], issue] = parts["status"]["valueCoding"]["code"]
    return found


@dataclass
class Prescription:
    """Makes the messages of one prescription. Each call makes a new message."""

    id: str
    patient: str
    prescriber: str = "Y99999"
    nominated: str | None = None
    items: list[str] = field(default_factory=lambda: [new_id()])
    repeats: int = 0
    """Issues after the first. More than 0 makes it repeat dispensing."""
    start: str = field(default_factory=lambda: now()[:10])
    days: int = 28
    """The supply of one issue. With 7, the second issue reaches nominated downloads as soon as it opens."""
    person: tuple[str, str, str, str] = ("Testpatient", "Sample", "unknown", "1970-01-01")
    """The patient's family name, given name, gender and date of birth."""
    end: str | None = None
    """The last day or second of its validity."""
    is_urgent: bool = False
    _begun: set[tuple[str, int]] = field(default_factory=set, repr=False, compare=False)
    """Each item and issue with a partial supply, after which only the rest is dispensed."""

    def order(self) -> JSON:
        urls, people = self._people()
        items = {f"urn:uuid:{item}": self._item(item, urls) for item in self.items}
        who = {"reference": urls["role"]}
        provenance = {"resourceType": "Provenance", "target": [{"reference": url} for url in items], "recorded": now(),
                      "agent": [{"who": who}], "signature": [{
                          "type": [{"system": "urn:iso-astm:E1762-95:2013", "code": "1.2.840.10065.1.12.1.1"}],
                          "when": now(), "who": who, "data": base64.b64encode(b"an invented signature").decode()}]}
        return message("prescription-order", self.prescriber, items | people | {f"urn:uuid:{new_id()}": provenance})

    def cancel(self, item: int = 0) -> JSON:
        urls, people = self._people()
        reason = concept(NHS + "CodeSystem/medicationrequest-status-reason", "0001", "Prescribing Error")
        request = self._item(self.items[item], urls) | {"status": "cancelled", "statusReason": reason}
        return message("prescription-order-update", self.prescriber, {f"urn:uuid:{self.items[item]}": request} | people)

    def release(self, pharmacy: str) -> JSON:
        request = nominated_release(pharmacy)
        request["parameter"].append({"name": "group-identifier", "valueIdentifier": self._group()})
        return request

    def free(self, pharmacy: str, force: bool = False) -> JSON:
        return {"resourceType": "Parameters", "parameter": [
            {"name": "group-identifier", "valueIdentifier": self._group()},
            {"name": "pharmacy", "valueIdentifier": identifier("ods-organization-code", pharmacy)},
            {"name": "reason", "valueString": "The patient cannot collect it there"},
            *([{"name": "force", "valueBoolean": True}] if force else [])]}

    def give_back(self, pharmacy: str, issue: int = 1) -> JSON:
        reason = concept(NHS + "CodeSystem/EPS-task-dispense-return-status-reason", "0001", "Patient non-attendance")
        return self._task(pharmacy, "rejected", new_id(), reason, issue)

    def dispense(self, pharmacy: str, outcomes: list[str] | None = None, issue: int = 1, replaces: str | None = None) -> JSON:
        """`outcomes` has a dispense type for each of the first items; by default all are dispensed."""
        outcomes = outcomes or [DISPENSED] * len(self.items)
        status = "0003" if {PARTIAL, OWING} & set(outcomes) else "0006" if DISPENSED in outcomes else "0007"
        site = f"urn:uuid:{new_id()}"
        resources = {site: organisation(pharmacy)}
        for item, outcome in zip(self.items, outcomes, strict=False):
            request: JSON = self._item(item, None) | {"id": "item"}
            if outcome == PARTIAL:
                self._begun.add((item, issue))
            amount = {PARTIAL: 7, DISPENSED: 21 if (item, issue) in self._begun else 28}.get(outcome, 0)
            if self.repeats:
                request["basedOn"] = [{"extension": self._repeat(issue - 1), "display": "The order"}]
            resources[f"urn:uuid:{new_id()}"] = {
                "resourceType": "MedicationDispense", "contained": [role(site), request],
                "extension": [{"url": EXTENSION + "EPS-TaskBusinessStatus",
                               "valueCoding": {"system": NHS + "CodeSystem/EPS-task-business-status", "code": status}}],
                "identifier": [identifier("prescription-dispense-item-number", new_id())], "status": "completed",
                "medicationCodeableConcept": request["medicationCodeableConcept"], "subject": self._subject(),
                "performer": [{"actor": {"reference": "#role"}}], "authorizingPrescription": [{"reference": "#item"}],
                "type": concept(NHS + "CodeSystem/medicationdispense-type", outcome),
                "quantity": request["dispenseRequest"]["quantity"] | {"value": amount}, "whenHandedOver": now()}
        return message("dispense-notification", pharmacy, resources, replaces)

    def withdraw(self, pharmacy: str, notification: str, issue: int = 1) -> JSON:
        reason = concept(NHS + "CodeSystem/EPS-task-dispense-withdraw-reason", "QU", "Quantity Update")
        return self._task(pharmacy, "in-progress", notification, reason, issue)

    def claim(self, pharmacy: str, issue: int = 1, replaces: str | None = None) -> JSON:
        group = {"url": EXTENSION + "DM-GroupIdentifier", "extension": [{"url": "shortForm", "valueIdentifier": self._group()}]}
        item: JSON = {"sequence": 1, "productOrService": concept(SNOMED, "16076005", "Prescription")}
        if self.repeats:
            item["extension"] = self._repeat(issue - 1)
        return {"resourceType": "Claim", "contained": [role(), organisation(pharmacy)],
                "identifier": [{"system": UUID, "value": new_id()}], "status": "active", "use": "claim", "created": now(),
                "type": concept("http://terminology.hl7.org/CodeSystem/claim-type", "pharmacy"), "patient": self._subject(),
                "provider": {"reference": "#role"},
                "priority": concept("http://terminology.hl7.org/CodeSystem/processpriority", "normal"),
                "prescription": {"extension": [group], "display": "The order"},
                "insurance": [{"sequence": 1, "focal": True,
                               "coverage": {"identifier": identifier("ods-organization-code", "T1450")}}],
                "item": [item]} | ({"extension": replacement(replaces)} if replaces else {})

    def _group(self) -> JSON:
        return identifier("prescription-order-number", self.id)

    def _subject(self) -> JSON:
        return {"identifier": identifier("nhs-number", self.patient)}

    def _repeat(self, issued: int) -> list[JSON]:
        return [{"url": EXTENSION + "EPS-RepeatInformation", "extension": [
            {"url": "numberOfRepeatsAllowed", "valueInteger": self.repeats},
            {"url": "numberOfRepeatsIssued", "valueInteger": issued}]}]

    def _people(self) -> tuple[dict[str, str], dict[str, JSON]]:
        urls = {name: f"urn:uuid:{new_id()}" for name in ("patient", "role", "organisation")}
        family, given, gender, born = self.person
        patient = {"resourceType": "Patient", "identifier": [identifier("nhs-number", self.patient)],
                   "name": [{"use": "usual", "family": family, "given": [given]}], "gender": gender, "birthDate": born}
        return urls, {urls["patient"]: patient, urls["role"]: role(urls["organisation"]),
                      urls["organisation"]: organisation(self.prescriber)}

    def _item(self, item: str, urls: dict[str, str] | None) -> JSON:
        code, name = MEDICINES[self.items.index(item) % len(MEDICINES)]
        supply: JSON = {"validityPeriod": {"start": self.start}, "numberOfRepeatsAllowed": self.repeats,
                        "quantity": {"value": 28, "unit": "tablet", "system": SNOMED, "code": "428673006"},
                        "expectedSupplyDuration": {"value": self.days, "unit": "day", "system": "http://unitsofmeasure.org",
                                                   "code": "d"}}
        if self.end:
            supply["validityPeriod"]["end"] = self.end
        if self.nominated:
            supply["performer"] = {"identifier": identifier("ods-organization-code", self.nominated)}
        course = (concept(NHS + "CodeSystem/medicationrequest-course-of-therapy", "continuous-repeat-dispensing")
                  if self.repeats else
                  concept("http://terminology.hl7.org/CodeSystem/medicationrequest-course-of-therapy", "acute"))
        return {"resourceType": "MedicationRequest", "identifier": [identifier("prescription-order-item-number", item)],
                "status": "active", "intent": "original-order" if self.repeats else "order",
                "medicationCodeableConcept": concept(SNOMED, code, name),
                "subject": {"reference": urls["patient"]} if urls else self._subject(),
                "requester": {"reference": urls["role"]} if urls else {"display": "The prescriber"},
                "groupIdentifier": self._group(), "courseOfTherapyType": course,
                "dosageInstruction": [{"text": "One a day"}], "dispenseRequest": supply,
                } | ({"priority": "urgent"} if self.is_urgent else {})

    def _task(self, pharmacy: str, status: str, focus: str, reason: JSON, issue: int) -> JSON:
        task = {"resourceType": "Task", "contained": [role(), organisation(pharmacy)],
                "identifier": [{"system": UUID, "value": new_id()}], "groupIdentifier": self._group(), "status": status,
                "statusReason": reason, "intent": "order",
                "focus": {"type": "Bundle", "identifier": {"system": UUID, "value": focus}}, "for": self._subject(),
                "authoredOn": now(), "requester": {"reference": "#role"},
                "owner": {"identifier": identifier("ods-organization-code", pharmacy)}}
        return task | ({"extension": self._repeat(issue - 1)} if self.repeats else {})
