"""The requests of the Spine benchmark, each with the check of its response."""

import json
import random
import ssl
import time
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from lib import fhir
from lib.cluster import ClusterError

from . import http_load, spine_names, spine_people

PDS = "/personal-demographics/FHIR/R4"
FHIR = "/fhir"
# Larger bundles cost the server more for each patient.
BUNDLE_PATIENTS = 100
BUNDLES_IN_FLIGHT = 4
# A bundle is sent again after 503 or 504, which a write stall or an election causes.
BUNDLE_ATTEMPTS_MAX = 60

Json = dict[str, Any]


@dataclass
class Request:
    person: int
    encoded: bytes
    is_right: Callable[[Json], bool]
    statuses: tuple[int, ...] = (200,)


def checked(requests: Sequence[Request], responses: Sequence[http_load.Response]) -> list[Json]:
    """The bodies. Raises unless each response has the expected status and content."""
    bodies = []
    for request, response in zip(requests, responses, strict=True):
        try:
            bodies.append(json.loads(response.body))
            is_right = response.status in request.statuses and request.is_right(bodies[-1])
        except (ValueError, LookupError, TypeError, StopIteration):
            is_right = False
        if not is_right:
            raise ClusterError(f"wrong response to {request.encoded.splitlines()[0].decode()}: "
                               f"{response.status}, {response.body[:600]!r}")
    return bodies


def found(bundle: Json) -> list[str]:
    return [entry["resource"]["id"] for entry in bundle.get("entry", [])]


class Workload:
    """Requests to one store that holds the first `size` people. Patients are chosen uniformly."""

    def __init__(self, people: spine_people.Population, size: int) -> None:
        self.people, self.size = people, size
        self.chance = random.Random(f"{people.seed} requests")
        self.versions = [""] * size
        # The new number of each updated patient.
        self.phones: dict[int, str] = {}

    def load(self, base: str, tls: ssl.SSLContext | None = None) -> None:
        def send(start: int) -> None:
            people = range(start, min(start + BUNDLE_PATIENTS, self.size))
            body = self.people.bundle(people)
            with closing(fhir.Server(base, http_load.RESPONSE_SECONDS_MAX, tls=tls)) as server:
                for _ in range(BUNDLE_ATTEMPTS_MAX):
                    response = server.post("", body, Prefer="return=minimal")
                    if response.status not in (503, 504):
                        break
                    time.sleep(1)
            entries = json.loads(response.body).get("entry", []) if response.status == 200 else []
            if len(entries) != len(people) or any(entry["response"]["status"][0] != "2" for entry in entries):
                raise ClusterError(f"loading patients from {start}: {response.status}, {response.body[:600]!r}")
            self.versions[start:people.stop] = [entry["response"]["etag"] for entry in entries]
            if people.stop // 100_000 > start // 100_000:
                print(f"  {people.stop:,} after {time.monotonic() - began:.0f} s", flush=True)

        began, pool = time.monotonic(), ThreadPoolExecutor(BUNDLES_IN_FLIGHT)
        try:
            list(pool.map(send, range(0, self.size, BUNDLE_PATIENTS)))
        finally:
            pool.shutdown(cancel_futures=True)

    def anyone(self) -> int:
        return self.chance.randrange(self.size)

    def headers(self) -> dict[str, str]:
        return {"Accept": fhir.MEDIA_TYPE, "X-Request-ID": str(uuid.UUID(int=self.chance.getrandbits(128), version=4))}

    def is_patient(self, person: int, patient: Json) -> bool:
        people = self.people
        return ((patient["id"], patient["name"][0]["family"], patient["birthDate"], patient["address"][0]["postalCode"])
                == (people.numbers[person], people.families[person], people.births[person], people.postcode(person)))

    def read(self, person: int) -> Request:
        encoded = http_load.encode("GET", f"{PDS}/Patient/{self.people.numbers[person]}", self.headers())
        return Request(person, encoded, lambda patient: self.is_patient(person, patient))

    def is_updated(self, person: int, patient: Json) -> bool:
        return self.is_patient(person, patient) and self.phones[person] in [each["value"] for each in patient["telecom"]]

    def update(self, person: int) -> Request:
        """A new mobile number. `versions` must have the patient's version, which it has until the first update."""
        self.phones[person] = spine_people.phone(self.chance.getrandbits(32))
        patches = [{"op": "replace", "path": "/telecom/0/id", "value": self.people.telecom_id(person)},
                   {"op": "replace", "path": "/telecom/0/value", "value": self.phones[person]}]
        headers = {**self.headers(), "If-Match": self.versions[person], "Content-Type": "application/json-patch+json"}
        encoded = http_load.encode("PATCH", f"{PDS}/Patient/{self.people.numbers[person]}", headers,
                                   json.dumps({"patches": patches}).encode())
        return Request(person, encoded, lambda patient: self.is_updated(person, patient))

    def query(self, person: int, parameters: dict[str, str], is_right: Callable[[Json], bool]) -> Request:
        text = urlencode({**parameters, "birthdate": f"eq{self.people.births[person]}"}, quote_via=quote)
        return Request(person, http_load.encode("GET", f"{PDS}/Patient?{text}", self.headers()), is_right)

    def search(self, person: int) -> Request:
        """By family name and birth date. The result must be exactly the people who have both."""
        expected = [self.people.numbers[other] for other in self.people.namesakes(person, self.size)]
        return self.query(person, {"family": self.people.families[person]},
                          lambda bundle: sorted(found(bundle)) == expected)

    def detailed_search(self, person: int) -> Request:
        people = self.people
        parameters = {"family": people.families[person], "given": people.givens[person],
                      "gender": people.genders[person], "address-postalcode": people.postcode(person)}
        return self.query(person, parameters, lambda bundle: people.numbers[person] in found(bundle))

    def fuzzy_search(self, kind: str) -> Request:
        """By misspelled names and the right birth date. A miss is a figure, not an error."""
        names = None
        while names is None:
            person = self.anyone()
            names = spine_names.misspelled(kind, self.people.families[person], self.people.givens[person], self.chance)

        def is_right(bundle: Json) -> bool:
            births = [entry["resource"]["birthDate"] for entry in bundle.get("entry", [])]
            return births == [self.people.births[person]] * int(bundle["total"])

        return self.query(person, {"family": names[0], "given": names[1], "_fuzzy-match": "true"}, is_right)
