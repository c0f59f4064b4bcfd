"""The requests of the Spine benchmark, each with the check of its response."""

import itertools
import json
import random
import ssl
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from lib import fhir
from lib.cluster import ClusterError

from . import http_load, spine_names, spine_people
from .open_load import RETRIED_STATUSES

PDS = "/personal-demographics/FHIR/R4"
# Larger bundles cost the server more for each patient.
BUNDLE_PATIENTS = 100
BUNDLES_IN_FLIGHT = 4
# A bundle is sent again after a refusal, which a write stall or an election causes.
BUNDLE_ATTEMPTS_MAX = 600

Json = dict[str, Any]


@dataclass
class Request:
    person: int
    encoded: bytes
    is_right: Callable[[Json], bool]
    statuses: tuple[int, ...] = (200,)
    kind: str = "PDS read"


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
        # The ETag of each patient who is about to be updated.
        self.versions: dict[int, str] = {}
        # The new number of each updated patient.
        self.phones: dict[int, str] = {}

    def load(self, base: str, tls: ssl.SSLContext | None, people: Iterator[int], token: str | None = None) -> None:
        """By transactions."""
        lock, ended = threading.Lock(), threading.Event()

        def take() -> list[int]:
            with lock:
                return [] if ended.is_set() else list(itertools.islice(people, BUNDLE_PATIENTS))

        def send(_: int) -> None:
            try:
                with closing(fhir.Server(base, http_load.RESPONSE_SECONDS_MAX, token, tls)) as server:
                    while chosen := take():
                        self._post(server, chosen)
            finally:
                ended.set()

        with ThreadPoolExecutor(BUNDLES_IN_FLIGHT) as pool:
            try:
                list(pool.map(send, range(BUNDLES_IN_FLIGHT)))
            finally:
                ended.set()

    def _post(self, server: fhir.Server, people: list[int]) -> None:
        body = self.people.bundle(people)
        for _ in range(BUNDLE_ATTEMPTS_MAX):
            response = server.post("", body, Prefer="return=minimal")
            if response.status not in RETRIED_STATUSES:
                break
            time.sleep(1)
        entries = json.loads(response.body).get("entry", []) if response.status == 200 else []
        if len(entries) != len(people) or any(entry["response"]["status"][0] != "2" for entry in entries):
            raise ClusterError(f"loading the bundle with patient {people[0]}: {response.status}, {response.body[:600]!r}")

    def anyone(self) -> int:
        return self.chance.randrange(self.size)

    def headers(self) -> dict[str, str]:
        return {"Accept": fhir.MEDIA_TYPE, "X-Request-ID": str(uuid.UUID(int=self.chance.getrandbits(128), version=4))}

    def is_patient(self, person: int, patient: Json) -> bool:
        people = self.people
        return ((patient["id"], patient["name"][0]["family"], patient["birthDate"], patient["address"][0]["postalCode"])
                == (people.number(person), people.family(person), people.birth(person), people.postcode(person)))

    def read(self, person: int) -> Request:
        encoded = http_load.encode("GET", f"{PDS}/Patient/{self.people.number(person)}", self.headers())
        return Request(person, encoded, lambda patient: self.is_patient(person, patient))

    def read_version(self, person: int) -> Request:
        def is_right(patient: Json) -> bool:
            self.versions[person] = f'W/"{patient["meta"]["versionId"]}"'
            return self.is_patient(person, patient)

        return Request(person, self.read(person).encoded, is_right)

    def is_updated(self, person: int, patient: Json) -> bool:
        return self.is_patient(person, patient) and self.phones[person] in [each["value"] for each in patient["telecom"]]

    def update(self, person: int) -> Request:
        """A new mobile number. It succeeds only after the response to `read_version` has been checked."""
        self.phones[person] = spine_people.phone(self.chance.getrandbits(32))
        patches = [{"op": "replace", "path": "/telecom/0/id", "value": self.people.telecom_id(person)},
                   {"op": "replace", "path": "/telecom/0/value", "value": self.phones[person]}]
        headers = {**self.headers(), "If-Match": self.versions.pop(person, ""), "Content-Type": "application/json-patch+json"}
        encoded = http_load.encode("PATCH", f"{PDS}/Patient/{self.people.number(person)}", headers,
                                   json.dumps({"patches": patches}).encode())
        return Request(person, encoded, lambda patient: self.is_updated(person, patient))

    def query(self, person: int, parameters: dict[str, str], is_right: Callable[[Json], bool]) -> Request:
        text = urlencode({**parameters, "birthdate": f"eq{self.people.birth(person)}"}, quote_via=quote)
        return Request(person, http_load.encode("GET", f"{PDS}/Patient?{text}", self.headers()), is_right)

    def search(self, person: int) -> Request:
        """By family name and birth date. The result must be exactly the people who have both."""
        expected = sorted(map(self.people.number, self.people.namesakes(person, self.size)))
        return self.query(person, {"family": self.people.family(person)},
                          lambda bundle: sorted(found(bundle)) == expected)

    def detailed_search(self, person: int) -> Request:
        people = self.people
        parameters = {"family": people.family(person), "given": people.given(person),
                      "gender": people.gender(person), "address-postalcode": people.postcode(person)}
        return self.query(person, parameters, lambda bundle: people.number(person) in found(bundle))

    def fuzzy_search(self, kind: str) -> Request:
        """By misspelled names and the right birth date. A miss is a figure, not an error."""
        names = None
        while names is None:
            person = self.anyone()
            names = spine_names.misspelled(kind, self.people.family(person), self.people.given(person), self.chance)
        initials = spine_names.initials(*names)

        def may_match(patient: Json) -> bool:
            """Thousands share the birth date. A match also has the Soundex code of one of the names."""
            name = patient["name"][0]
            is_alike = not initials.isdisjoint(spine_names.initials(name["family"], name["given"][0]))
            return is_alike and patient["birthDate"] == self.people.birth(person)

        def is_right(bundle: Json) -> bool:
            return [may_match(entry["resource"]) for entry in bundle.get("entry", [])] == [True] * int(bundle["total"])

        return self.query(person, {"family": names[0], "given": names[1], "_fuzzy-match": "true"}, is_right)
