"""Invented messages for the Summary Care Record (docs/reference/scr.md), and where to send them."""

import uuid
from datetime import UTC, datetime
from html import escape
from typing import Any
from urllib.parse import urlencode

JSON = dict[str, Any]

MOUNT = "/summary-care-record/FHIR/R4"
UPLOAD, SET_PERMISSION, ALERT = f"{MOUNT}/Bundle", f"{MOUNT}/$setPermission", f"{MOUNT}/AuditEvent"

NHS = "https://fhir.nhs.uk/"
NHS_NUMBER = NHS + "Id/nhs-number"
UUID = "https://tools.ietf.org/html/rfc4122"
SNOMED = "http://snomed.info/sct"
SECTIONS = {"Allergies and Adverse Reactions": "Allergy to penicillin",
            "Acute Medications": "Paracetamol 500mg soluble tablets",
            "Current Repeat Medications": "Furosemide 20mg tablets"}


def new_id() -> str:
    return str(uuid.uuid4()).upper()


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="seconds")


def latest_path(number: str) -> str:
    return f"{MOUNT}/DocumentReference?" + urlencode({"patient": f"{NHS_NUMBER}|{number}"})


def read_path(number: str, summary_id: str) -> str:
    return f"{MOUNT}/Bundle?" + urlencode({"composition.identifier": summary_id,
                                           "composition.subject:Patient.identifier": f"{NHS_NUMBER}|{number}"})


def latest_id(response: JSON) -> str | None:
    """The UUID in a response to `latest_path`."""
    return str(response["entry"][0]["resource"]["masterIdentifier"]["value"]) if response["total"] else None


def id_of(bundle: JSON) -> str:
    """The UUID of an upload, or of a summary that was read."""
    return str(bundle["entry"][0]["resource"]["identifier"]["value"])


def concept(code: str, display: str) -> JSON:
    return {"coding": [{"system": SNOMED, "code": code, "display": display}]}


def section(title: str, text: str) -> JSON:
    return {"title": title,
            "text": {"status": "generated", "div": f'<div xmlns="http://www.w3.org/1999/xhtml"><p>{escape(text)}</p></div>'}}


def upload(number: str, replaces: str | None = None, summary_id: str | None = None,
           sections: dict[str, str] | None = None) -> JSON:
    """A summary of about 2 KB. `sections` has the texts by title."""
    summary_id = summary_id or new_id()
    patient, role, doctor = new_id(), new_id(), new_id()
    composition: JSON = {
        "resourceType": "Composition", "id": summary_id, "meta": {"lastUpdated": now()},
        "identifier": {"system": UUID, "value": summary_id}, "status": "final",
        "type": concept("196981000000101", "General Practice Summary"),
        "category": [concept("163171000000105", "Care Professional Documentation")],
        "subject": {"reference": f"Patient/{patient}"}, "date": now(), "title": "General Practice Summary",
        "author": [{"reference": f"PractitionerRole/{role}"}],
        "section": [section(title, text) for title, text in (sections or SECTIONS).items()]}
    if replaces:
        composition["relatesTo"] = [{"code": "replaces", "targetIdentifier": {"value": replaces}}]
    resources: list[JSON] = [
        composition,
        {"resourceType": "PractitionerRole", "id": role, "practitioner": {"reference": f"Practitioner/{doctor}"},
         "identifier": [{"system": "http://fhir.nhs.net/Id/sds-role-profile-id", "value": "555000000001"}]},
        {"resourceType": "Practitioner", "id": doctor, "name": [{"text": "Dr Test"}],
         "identifier": [{"system": NHS + "Id/sds-user-id", "value": "555000000002"}]},
        {"resourceType": "Patient", "id": patient, "identifier": [{"system": NHS_NUMBER, "value": number}]}]
    return {"resourceType": "Bundle", "id": new_id(), "identifier": {"system": UUID, "value": new_id()},
            "type": "document", "timestamp": now(),
            "entry": [{"fullUrl": f"https://gp.example.org/{each['resourceType']}/{each['id']}", "resource": each}
                      for each in resources]}


def permission(number: str, code: str) -> JSON:
    """`code` is Ask, No or Yes."""
    return {"resourceType": "Parameters", "parameter": [{"name": "setPermissions", "part": [
        {"name": "nhsNumber", "valueString": number},
        {"name": "permissionCode", "valueCoding": {"system": NHS + "CodeSystem/SCR-ACSPermission", "code": code}}]}]}


def alert(number: str, kind: str = "2", reason: str = "5", organisation: str = "Y05868") -> JSON:
    """By default, for an access in an emergency."""
    agents = {NHS_NUMBER: number, NHS + "Id/ods-organization-code": organisation, NHS + "Id/sds-user-id": "555000000002"}
    return {"resourceType": "AuditEvent", "id": new_id(), "recorded": now(),
            "extension": [{"url": NHS + "StructureDefinition/Extension-SCR-NotificationMessage",
                           "valueString": "Permission to view was overridden"}],
            "type": {"system": NHS + "CodeSystem/SCR-AlertType", "code": kind, "display": f"Type {kind}"},
            "subtype": [{"system": NHS + "CodeSystem/SCR-AlertReason", "code": reason, "display": f"Reason {reason}"}],
            "agent": [{"who": {"identifier": {"system": system, "value": value}}, "requestor": False}
                      for system, value in agents.items()],
            "source": {"observer": {"identifier": {"system": NHS + "Id/nhsSpineASID", "value": "200000000001"}}},
            "entity": [{"what": {"identifier": {"value": new_id()}}}]}
