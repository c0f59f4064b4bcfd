"""The data that both servers start with, and what the generators know of the records that they add."""

import itertools
import json
import random
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from Harness.calls import PATIENCE, eventually
from lib import patients, pointers, prescriptions, summaries
from NHS import people as p
from Parity.callers import PHARMACIES, PRACTICES
from Parity.equivalence import IDS
from Parity.population import JSON, Person, Population, text_of
from Parity.servers import Configuration, Server

PDS = "/personal-demographics/FHIR/R4"
NRL = "/record-locator/{}/FHIR/R4/DocumentReference"
POINTER_TYPES = (pointers.CRISIS_PLAN, pointers.END_OF_LIFE_PLAN, pointers.NEWS2)
KEYS = [prefix + name for prefix in (b"a/", b"b/") for name in (b"", b"1", b"2", b"10", b"\xff\x00", "é".encode())]


@dataclass
class Prescribed:
    messages: prescriptions.Prescription
    pharmacy: str
    # The last step that was accepted.
    step: str = "order"
    notification: str = ""


@dataclass
class Pointer:
    id: str
    number: str
    custodian: str
    kind: str


class World:
    def __init__(self, configuration: Configuration, chance: random.Random) -> None:
        self.configuration, self.chance = configuration, chance
        self.population = Population(chance)
        self.serials = itertools.count(1)
        self.prescribed: list[Prescribed] = []
        self.pointers: list[Pointer] = []
        # The latest summary of each NHS number.
        self.summaries: dict[str, str] = {}
        # The base, `Type/id` and patient of resources other than Patients.
        self.resources: list[tuple[str, str, str]] = []
        # All ids in the copied data.
        self.ids = ""

    def clinical(self, person: Person) -> JSON:
        """A resource about the person, without an id."""
        chance = self.chance
        subject = {"reference": f"Patient/{person.number}"}
        if chance.random() < 0.25:
            subject = pointers.identified(p.NHS_NUMBER, person.number)
        date, kilograms = f"20{chance.randrange(10, 25)}-03-07T09:30:00+01:00", chance.choice(("70", "70.50", "7.25e1"))
        weight = patients.weight("", date, kilograms, "Practitioner/gp") | {"subject": subject}
        active = p.concept("http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "active")
        allergy = {"resourceType": "AllergyIntolerance", "clinicalStatus": active, "code": {"text": "Pénicilline"}, "patient": subject}
        labels = chance.choice(({}, {}, {}, {"meta": p.security("R")}))
        return chance.choice((weight, weight, allergy)) | labels

    def new_prescription(self, person: Person) -> Prescribed:
        chance = self.chance
        practice, pharmacy = chance.choice(PRACTICES), chance.choice(PHARMACIES)
        return Prescribed(prescriptions.Prescription(
            prescriptions.prescription_id(next(self.serials), practice), person.number, practice, chance.choice((None, None, pharmacy)),
            [prescriptions.new_id() for _ in range(chance.randint(1, 3))], repeats=chance.choice((0, 0, 0, 2)),
            person=(person.family, person.given, person.gender, person.born)), pharmacy)

    def fill(self, server: Server) -> None:
        """Labels, deaths and links come last, because the services would refuse new records for some such patients."""
        people = [person for person in self.population.people if person.resource]
        with closing(server.fhir("")) as self.client:
            # This request needs cluster level 4.
            eventually("cluster level 4", lambda: self.client.post("fhir/Patient/$merge", {"resourceType": "Parameters"}).status == 400)
            self._send("PUT", "/personal-demographics/number-blocks/9995000000-9995099999")
            self._put("fhir", {"resourceType": "Practitioner", "id": "gp", "name": [{"family": "Grey"}]})
            for person in people:
                self._put_patient(person.resource)
            for person in people:
                self._add_records(person)
            for person in people:
                if person.marks:
                    self._put_patient(person.resource | person.marks)
        for key in KEYS[::2]:
            server.client().put(key, self.chance.randbytes(20), PATIENCE)
        self.ids = " ".join(name for base in self.configuration.bases for record in server.client(keyspace=base).all()
                            for name in IDS.findall((record["key"] + b" " + record["value"]).decode("latin-1")))

    def _add_records(self, person: Person) -> None:
        chance, number = self.chance, person.number
        for _ in range(chance.randrange(3)):
            self._put("fhir", self.clinical(person) | {"id": f"c{next(self.serials)}"}, number)
        for _ in range(chance.choice((0, 1, 2))):
            relative = p.relative(number, chance.choice((None, self.population.anyone().number)), id=f"r{next(self.serials)}")
            self._put(self.configuration.base("pds"), relative, number)
        if chance.random() < 0.6:
            self.prescribed.append(prescribed := self.new_prescription(person))
            self._send("POST", prescriptions.PRESCRIBE, prescribed.messages.order())
            if chance.random() < 0.4:
                self._send("POST", prescriptions.RELEASE, prescribed.messages.release(prescribed.pharmacy))
                prescribed.step = "release"
        if chance.random() < 0.5:
            self._send("POST", summaries.UPLOAD, bundle := summaries.upload(number))
            self.summaries[number] = summaries.id_of(bundle)
        if chance.random() < 0.1:
            self._send("POST", summaries.SET_PERMISSION, summaries.permission(number, "No"))
        if chance.random() < 0.5:
            kind, custodian = chance.choice(POINTER_TYPES), chance.choice(PRACTICES)
            created = self._send("POST", NRL.format("producer"), pointers.pointer(number, kind, custodian), custodian)
            self.pointers.append(Pointer(created.headers["location"].rpartition("/")[2], number, custodian, kind))

    def _put_patient(self, resource: JSON) -> None:
        for base in dict.fromkeys(("fhir", self.configuration.base("pds"))):
            self._put(base, resource)

    def _put(self, base: str, resource: JSON, patient: str | None = None) -> None:
        name = f"{resource['resourceType']}/{resource['id']}"
        self._send("PUT", f"/{base}/{name}", resource)
        if patient:
            self.resources.append((base, name, patient))

    def _send(self, method: str, target: str, body: JSON | None = None, organisation: str = PRACTICES[0]) -> Any:
        headers = {"X-Request-ID": prescriptions.new_id(), "NHSD-End-User-Organisation-ODS": organisation}
        response = self.client.request(method, target[1:], body and text_of(body, self.chance), headers)
        assert response.status < 300, f"the release refused {method} {target}: {response}\n{json.dumps(body)}"
        return response
