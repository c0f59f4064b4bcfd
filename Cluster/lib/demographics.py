"""The parts of an invented patient, as PDS shows them (docs/reference/pds.md)."""

from collections.abc import Iterator
from typing import Any

JSON = dict[str, Any]

UK_CORE = "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-"
ODS = "https://fhir.nhs.uk/Id/ods-organization-code"
NHS_NUMBER = "https://fhir.nhs.uk/Id/nhs-number"


def numbers(first: str, last: str = "9999999999") -> Iterator[str]:
    """The valid NHS numbers of a range: the last digit is the Modulus 11 check digit."""
    for stem in range(int(first) // 10, int(last) // 10 + 1):
        check = -sum(int(digit) * weight for digit, weight in zip(str(stem), range(10, 1, -1), strict=True)) % 11
        if check < 10 and first <= f"{stem}{check}" <= last:
            yield f"{stem}{check}"


def name(family: str = "Okafor", given: str = "Ada", use: str = "usual", **more: Any) -> JSON:
    return {"use": use, "family": family, "given": given.split(",")} | more


def address(postcode: str = "LS1 6AE", use: str = "home", **more: Any) -> JSON:
    return {"use": use, "line": ["23 Mill Lane", "Leeds"], "postalCode": postcode} | more


def telecom(value: str = "01632960587", system: str = "phone", use: str = "home", **more: Any) -> JSON:
    return {"system": system, "use": use, "value": value} | more


def practice(code: str = "Y12345", **more: Any) -> JSON:
    return {"type": "Organization", "identifier": {"system": ODS, "value": code} | more}


def pharmacy(code: str = "FA123", kind: str = "NominatedPharmacy") -> JSON:
    return {"url": UK_CORE + kind, "valueReference": {"identifier": {"system": ODS, "value": code}}}


def security(*codes: str) -> JSON:
    system = "http://terminology.hl7.org/CodeSystem/v3-"
    return {"security": [{"system": system + ("ObservationValue" if code == "REDACTED" else "Confidentiality"),
                          "code": code} for code in codes]}
