"""The patients: each state that the services treat specially, in ordinary and in odd shapes."""

import json
import random
from dataclasses import dataclass
from typing import Any

from NHS import people as p

JSON = dict[str, Any]

# Few enough that searches find several patients.
FAMILIES = ("Smith", "Smythe", "O'Brien", "O’Brien", "Núñez", "Lloyd-Jones", "de la Tour", "Ng", "Šimek", "Okafor")
GIVENS = ("Ada", "Adah", "Zoë", "Mohammed", "Siân,Mair", "Jo Anne")
BIRTH_DATES = ("1984-01-31", "1984-02-01", "2010-10-22", "1931-07-04", "1999-12-31")
POSTCODES = ("LS1 6AE", "ls16ae", "HU1 1AA", "ZZ99 3CZ")
ENDED = {"start": "2001-01-01", "end": "2005-06-30"}
AWKWARD_TEXT = 'a "quote", a \\, a /, a\ttab, a\nline, <&>, \u2028, \u007f, é, e\u0301, 王 and 😀'
UNKNOWN_EXTENSION = {"url": "https://example.org/unknown", "extension": [
    {"url": "text", "valueString": '"},"address":[{"postalCode":"X"}],"meta":{"security":[{"code":"V"}]}'},
    {"url": "weight", "valueDecimal": "@number 3.500@"}, {"url": "large", "valueDecimal": "@number 1.0E+2@"}]}
LABELS = {"unrestricted": (), "labelled U": ("U",), "restricted": ("R",), "very restricted": ("V",), "invalidated": ("REDACTED",)}
STATES = (*LABELS, "unrestricted", "unrestricted", "two labels", "dead", "dead without a date")
LINK_FORMS = ("reference", "version", "URL", "identifier")


@dataclass
class Person:
    number: str
    family: str
    given: str
    born: str
    gender: str
    postcode: str
    # The Patient before it gets a label, a death or a link. None for a number that nobody has.
    resource: JSON | None
    # The elements that its second version adds.
    marks: JSON


def text_of(resource: Any, chance: random.Random) -> bytes:
    """JSON in one of several spellings. A string "@number N@" becomes the number N, exactly as it is written."""
    text = json.dumps(resource, ensure_ascii=chance.random() < 0.3, **chance.choice(({"separators": (",", ":")}, {}, {"indent": 1})))
    if chance.random() < 0.1:
        text = text.replace('"family"', '"f\\u0061mily"').replace('"security"', '"s\\u0065curity"').replace("://", ":\\/\\/")
    return text.replace('"@number ', "").replace('@"', "").encode()


def link(survivor: str, form: str) -> JSON:
    other = {"reference": {"reference": f"Patient/{survivor}"}, "version": {"reference": f"Patient/{survivor}/_history/2"},
             "URL": {"reference": f"https://pds.example/FHIR/R4/Patient/{survivor}"},
             "identifier": {"identifier": {"system": p.NHS_NUMBER, "value": survivor}}}[form]
    return {"link": [{"type": "replaced-by", "other": other}]}


def marks_of(state: str) -> JSON:
    if state in LABELS:
        return {"meta": p.security(*LABELS[state])} if LABELS[state] else {}
    return {"two labels": {"meta": p.security("U", "R") | {"tag": [{"system": "urn:example", "code": "V"}]}},
            "dead": {"deceasedDateTime": "2024-03-01T10:00:00+00:00"}, "dead without a date": {"deceasedBoolean": True}}[state]


def _oddities(patient: JSON, chance: random.Random) -> list[JSON]:
    """Each replaces some elements of an ordinary patient. None removes the element."""
    names, addresses, telecoms, extensions = (patient[key] for key in ("name", "address", "telecom", "extension"))
    former = chance.choice(FAMILIES)
    return [
        {key: [{name: value for name, value in item.items() if name != "id"} for item in patient[key]]
         for key in ("name", "address", "telecom", "contact", "generalPractitioner")},
        {"name": names * 2, "address": addresses * 2, "telecom": telecoms * 2, "extension": extensions * 2},
        {"name": [p.name(former, use="old"), p.name(former, use="maiden"), p.name(former, use="nickname", period=ENDED), *names]},
        {"name": [names[0] | {"use": "official", "text": AWKWARD_TEXT, "prefix": ["Dr"], "suffix": ["III"],
                              "_family": {"extension": [UNKNOWN_EXTENSION]}}]},
        {"name": [{"family": names[0]["family"]}, p.name(AWKWARD_TEXT, "王", "temp", id="n1")]},
        {"address": [p.address("YO21 3AA", "old"), p.address("YO21 3AB", "temp", period=ENDED, text="Second Home"), *addresses]},
        {"address": [{"line": [AWKWARD_TEXT], "city": "Leeds", "district": "West Yorkshire", "postalCode": addresses[0]["postalCode"],
                      "extension": [p.address_key("PAF", "12345678"), UNKNOWN_EXTENSION]}]},
        {"telecom": [p.telecom("07700900001", "sms"), p.telecom("01632960333", use="old"), p.telecom(period=ENDED), *telecoms]},
        {"extension": [UNKNOWN_EXTENSION, p.language(), p.preference(), p.death_notice(), p.pharmacy("FB456", "MedicalApplianceSupplier"),
                       {"url": "urn:spine:pds:former-gender", "valueCode": "other"}, *extensions]},
        {"contact": [p.contact("N"), p.contact() | {"name": {"family": former}, "period": ENDED}]},
        {"generalPractitioner": [{"reference": "Practitioner/gp"}, p.practice("Y54321")], "managingOrganization": p.practice()},
        {"identifier": [{"system": "urn:example:local", "value": AWKWARD_TEXT}, *patient["identifier"] * 2]},
        {"active": True, "multipleBirthInteger": 2, "maritalStatus": {"text": "married"}, "language": "cy",
         "text": {"status": "generated", "div": '<div xmlns="http://www.w3.org/1999/xhtml">23 Mill Lane &amp; <b>Leeds</b></div>'}},
        {"contained": [{"resourceType": "RelatedPerson", "id": "mother", "patient": {"reference": "#"}, "address": addresses}],
         "link": [{"type": "seealso", "other": {"reference": "#mother"}}]},
        {"birthDate": patient["birthDate"][:7], "_birthDate": {"extension": [UNKNOWN_EXTENSION]}, "multipleBirthBoolean": True},
        dict.fromkeys(chance.sample(("identifier", "name", "gender", "birthDate", "address", "telecom", "extension"), 3)),
        # Not valid FHIR.
        {"telecom": [], "contact": {"id": "c1"}, "unknown": [[1, None], {}], "gender": "Female"}]


class Population:
    def __init__(self, chance: random.Random) -> None:
        self.chance, self.numbers = chance, p.numbers("9991000000")
        self.people: list[Person] = []
        for state in STATES * 4:
            self._add(marks_of(state))
        # Each state as the survivor of a merge, and as the merged record.
        for index, state in enumerate(STATES):
            form = LINK_FORMS[index % len(LINK_FORMS)]
            self._add(link(self._add(marks_of(state)).number, form))
            self._add(marks_of(state) | link(self._add({}).number, chance.choice(LINK_FORMS)))
        # Two branches of one survivor, and a chain that is one link too long.
        for length in (3, 11):
            survivor = last = self._add({})
            for _ in range(length):
                last = self._add(link(last.number, chance.choice(LINK_FORMS)))
            self._add(link(survivor.number, "identifier"))
        first = self._add({})
        first.marks = link(self._add(link(first.number, "reference")).number, "reference")
        missing = [self._add({}) for _ in range(4)]
        for person in missing:
            person.resource = None
        self._add(link(missing[0].number, "reference"))
        self.ordinary = [person for person in self.people if person.resource and not person.marks]

    def anyone(self, ordinary: float = 0.25) -> Person:
        """At least that share began without a label, a death or a link."""
        return self.chance.choice(self.ordinary if self.chance.random() < ordinary else self.people)

    def invent(self, number: str) -> Person:
        chance = self.chance
        family, given, born, postcode = map(chance.choice, (FAMILIES, GIVENS, BIRTH_DATES, POSTCODES))
        gender = chance.choice(("female", "male", "female", "male", "unknown"))
        resource = p.full_patient(family, given, born, id=number, gender=gender, identifier=[{"system": p.NHS_NUMBER, "value": number}])
        resource["address"][0]["postalCode"] = postcode
        for oddity in chance.sample(_oddities(resource, chance), chance.choice((0, 0, 1, 2, 4))):
            resource |= oddity
        members = [member for member in resource.items() if member[1] is not None]
        if chance.random() < 0.3:
            chance.shuffle(members)
        return Person(number, family, given.split(",")[0], born, gender, postcode, dict(members), {})

    def _add(self, marks: JSON) -> Person:
        self.people.append(self.invent(next(self.numbers)))
        self.people[-1].marks = marks
        return self.people[-1]
