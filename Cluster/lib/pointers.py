"""NRL pointers to invented documents, as the producer description gives them."""

from collections.abc import Sequence
from typing import Any

from .demographics import JSON, NHS_NUMBER, ODS

SNOMED = "http://snomed.info/sct"
ENGLAND = "https://fhir.nhs.uk/England"
OURS, THEIRS = "Y05868", "RX898"
CRISIS_PLAN, END_OF_LIFE_PLAN, NEWS2 = "736253002", "736373009", "1363501000000100"
CARE_PLAN, OBSERVATIONS = "734163000", "1102421000000108"
DISPLAYS = {CRISIS_PLAN: "Mental health crisis plan", END_OF_LIFE_PLAN: "End of life care plan",
            NEWS2: "Royal College of Physicians NEWS2 (National Early Warning Score 2) chart",
            CARE_PLAN: "Care plan", OBSERVATIONS: "Observations", "788002001": "Adult mental health service"}


def snomed(code: str) -> JSON:
    return {"coding": [{"system": SNOMED, "code": code, "display": DISPLAYS.get(code, "Other")}]}


def identified(system: str, value: str) -> JSON:
    return {"identifier": {"system": system, "value": value}}


def extension(name: str, system: str, code: str, display: str) -> JSON:
    coding = {"system": f"{ENGLAND}/CodeSystem/England-{system}", "code": code, "display": display}
    return {"url": f"{ENGLAND}/StructureDefinition/Extension-England-{name}", "valueCodeableConcept": {"coding": [coding]}}


def pointer(number: str, kind: str = CRISIS_PLAN, custodian: str = OURS, replaces: Sequence[str] = (),
            **elements: Any) -> JSON:
    relations = [{"code": "replaces", "target": {"type": "DocumentReference", "identifier": {"value": target}}}
                 for target in replaces]
    return {
        "resourceType": "DocumentReference", "status": "current", "subject": identified(NHS_NUMBER, number),
        "custodian": identified(ODS, custodian), "author": [identified(ODS, custodian)], "type": snomed(kind),
        "category": [snomed(OBSERVATIONS if kind == NEWS2 else CARE_PLAN)],
        "content": [{
            "attachment": {"contentType": "application/pdf", "url": "ssp://example.org/plan.pdf"},
            "format": {"system": f"{ENGLAND}/CodeSystem/England-NRLFormatCode", "code": "urn:nhs-ic:unstructured",
                       "display": "Unstructured Document"},
            "extension": [extension("ContentStability", "NRLContentStability", "static", "Static"),
                          extension("NRLRetrievalMechanism", "NRLRetrievalMechanism", "SSP", "Spine Secure Proxy")]}],
        "context": {"practiceSetting": snomed("788002001"),
                    "related": [identified("https://fhir.nhs.uk/Id/nhsSpineASID", "200000000610")]},
    } | ({"relatesTo": relations} if relations else {}) | elements
