"""Invented patients, their parts as the PDS description gives them, and patch operations."""

import itertools
from datetime import UTC, date, datetime, timedelta

from lib.demographics import (  # noqa: F401  The tests take all parts from this module.
    NHS_NUMBER,
    ODS,
    UK_CORE,
    address,
    name,
    numbers,
    pharmacy,
    practice,
    security,
    telecom,
)

CODES = "https://fhir.hl7.org.uk/CodeSystem/UKCore-"
INVALID_NUMBER = "9990000019"


_numbers = numbers("9991000000")
_days = itertools.count()


def number():
    return next(_numbers)


def birthday():
    """A date that no other call returns, so that checks do not find each other's patients."""
    return str(date(1930, 1, 1) + timedelta(next(_days)))


def day(offset=0):
    return str(datetime.now(UTC).date() + timedelta(offset))


def concept(system, code):
    return {"coding": [{"system": system, "code": code}]}


def contact(code="C", **details):
    return {"relationship": [concept("http://terminology.hl7.org/CodeSystem/v2-0131", code)],
            "telecom": [{"system": "phone", "value": "01632960111"} | details]}


def birthplace(**parts):
    return {"url": "http://hl7.org/fhir/StructureDefinition/patient-birthPlace", "valueAddress": parts}


def coded(url, system, code):
    return {"url": url, "valueCodeableConcept": concept(CODES + system, code)}


def death_notice(code="1"):
    return {"url": UK_CORE + "DeathNotificationStatus",
            "extension": [coded("deathNotificationStatus", "DeathNotificationStatus", code)]}


def language(code="fr"):
    return {"url": UK_CORE + "NHSCommunication",
            "extension": [coded("language", "HumanLanguage", code), {"url": "interpreterRequired", "valueBoolean": True}]}


def preference(times="Not after 7pm", method="1"):
    parts = [coded("PreferredContactMethod", "PreferredContactMethod", method)] if method else []
    return {"url": UK_CORE + "ContactPreference",
            "extension": [*parts, {"url": "PreferredContactTimes", "valueString": times}]}


def address_key(kind, value):
    return {"url": UK_CORE + "AddressKey", "extension": [
        {"url": "type", "valueCoding": {"system": CODES + "AddressKeyType", "code": kind}},
        {"url": "value", "valueString": value}]}


def replaced_by(survivor):
    return [{"type": "replaced-by", "other": {"reference": f"Patient/{survivor}"}}]


def patient(family="Okafor", given="Ada", born=None, **elements):
    """A resource for /fhir."""
    return {"resourceType": "Patient", "id": number(), "name": [name(family, given)], "gender": "female",
            "birthDate": born or birthday()} | elements


def full_patient(family="Okafor", given="Ada", born=None, **elements):
    """A patient with an item in each list. The ids are n1, a1, t1, c1 and g1."""
    since = {"start": "2020-01-01"}
    return patient(family, given, born) | {
        "name": [name(family, given, id="n1", period=since)],
        "address": [address(id="a1", period=since)],
        "telecom": [telecom(id="t1", period=since), telecom("ada@example.org", "email", id="t2", period=since)],
        "contact": [contact() | {"id": "c1"}],
        "generalPractitioner": [practice(period=since) | {"id": "g1"}],
        "extension": [pharmacy(), birthplace(city="Whitby")]} | elements


def registration(family="Okafor", given="Ada", born=None, postcode="LS1 6AE", **elements):
    """The body of a create."""
    authority = {"url": UK_CORE + "RegisteringAuthority", "extension": [
        {"url": "registeringAuthorityType",
         "valueCodeableConcept": concept("https://fhir.nhs.uk/CodeSystem/UKCore-RegisteringAuthorityType", "x")},
        {"url": "organisationIdentifier", "valueString": "RGS"}]}
    return {"resourceType": "Patient", "name": [name(family, given)], "gender": "female",
            "birthDate": born or birthday(), "address": [address(postcode)], "extension": [authority]} | elements


def relative(of, own_number=None, **elements):
    identifier = {"identifier": [{"system": NHS_NUMBER, "value": own_number}]} if own_number else {}
    return {"resourceType": "RelatedPerson", "id": f"r{number()}", "patient": {"reference": f"Patient/{of}"},
            "relationship": [concept("http://terminology.hl7.org/CodeSystem/v3-RoleCode", "MTH")],
            "name": [name("Okafor", "Ngozi")], "address": [address("YO21 3AA")],
            "telecom": [telecom("01632960222")]} | identifier | elements


def add(path, value):
    return {"op": "add", "path": path, "value": value}


def replace(path, value):
    return {"op": "replace", "path": path, "value": value}


def test(path, value):
    return {"op": "test", "path": path, "value": value}


def remove(path):
    return {"op": "remove", "path": path}
