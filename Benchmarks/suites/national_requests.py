"""The national mix of requests, each with the check of its response.

Requests are built one phase at a time, and none depends on another of its phase: a pharmacy releases a prescription
that an earlier phase ordered. So a phase can be encoded beforehand and sent in an open loop.
"""

import json
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Generic, TypeVar
from urllib.parse import urlencode

from lib import fhir, pointers, prescriptions, summaries
from lib.clinical import BODY_WEIGHT, NHS_NUMBER
from lib.cluster import ClusterError
from lib.signing import Authority, Signer

from . import http_load, spine_names, spine_people
from .spine_requests import Json, Request, Workload, found

# Of every 100 requests.
MIX = {
    "PDS read": 40, "PDS search": 7, "PDS detailed search": 4, "PDS fuzzy search": 4, "PDS update": 5,
    "EPS order": 4, "EPS release": 4, "EPS dispense": 4, "EPS claim": 4, "EPS tracker": 4,
    "SCR latest": 2, "SCR read": 2, "SCR upload": 1, "NRL search": 4, "NRL create": 1,
    "FHIR read": 3, "FHIR search": 4, "FHIR write": 3}
PRACTICE, PHARMACY = pointers.OURS, "FA001"
# Each caller has one token.
SCOPES = {
    "pds": "spine/pds.worker", "prescriber": f"spine/eps.prescriber:{PRACTICE}",
    "dispenser": f"spine/eps.dispenser:{PHARMACY}", "tracker": "spine/eps.tracker", "scr": "spine/scr.writer",
    "nrl": f"spine/nrl.producer:{PRACTICE} spine/nrl.consumer:{PRACTICE}", "fhir": "system/*.cruds"}
# Before the first phase, there is one of each of these for so many patients.
SEEDED, PATIENTS_PER_SEEDED = ("EPS order", "SCR upload", "NRL create", "FHIR write"), 100
SEEDED_AT_ONCE = 1_000
STEPS = ("EPS order", "EPS release", "EPS dispense", "EPS claim")
STATUSES = ("0001", "0002", "0006", "0008")
NRL = "/record-locator/{}/FHIR/R4/DocumentReference"

Key = TypeVar("Key")
# Sends requests and checks their responses.
Send = Callable[[Sequence[Request]], object]


class Written(Generic[Key]):
    """The values that were written under each key. A read may or may not see those of its own phase."""

    def __init__(self) -> None:
        self.settled: dict[Key, list[str]] = {}
        self.pending: dict[Key, list[str]] = {}
        self.keys: list[Key] = []

    def add(self, key: Key, value: str) -> None:
        self.pending.setdefault(key, []).append(value)

    def settle(self) -> None:
        self.keys += [key for key in self.pending if key not in self.settled]
        for key, values in self.pending.items():
            self.settled.setdefault(key, []).extend(values)
        self.pending = {}

    def is_latest(self, key: Key, value: str | None) -> bool:
        return value in self.settled.get(key, [])[-1:] + self.pending.get(key, [])

    def is_all(self, key: Key, values: Sequence[str]) -> bool:
        certain = set(self.settled.get(key, []))
        return len(set(values)) == len(values) and certain <= set(values) <= {*certain, *self.pending.get(key, [])}


def is_accepted(outcome: Json) -> bool:
    return [(issue["severity"], issue["code"]) for issue in outcome["issue"]] == [("information", "informational")]


def resources(bundle: Json) -> list[Json]:
    return [entry["resource"] for entry in bundle.get("entry", [])]


@cache
def prescriber(folder: Path) -> Signer:
    """Kept outside the workload, which is pickled."""
    return Authority.create(folder).issue()


class National(Workload):
    """Adds tokens and the other services to the requests of PDS.

    `tokens` has a JWT for each caller of `SCOPES`. The folder `prescribers` has the authority that the cluster trusts.
    """

    def __init__(self, people: spine_people.Population, size: int, tokens: dict[str, str], prescribers: Path,
                 clinical_base: str = "fhir") -> None:
        super().__init__(people, size)
        self.tokens, self.prescribers, self.clinical_base = tokens, prescribers, clinical_base
        self.to_update: list[int] = []
        self.serial = 0
        # By patient.
        self.mobiles, self.summaries, self.pointers, self.weights, self.prescribed = (Written[int]() for _ in range(5))
        self.statuses = Written[str]()
        # The prescriptions whose latest step is each of the first three, oldest first.
        self.after_step: list[deque[prescriptions.Prescription]] = [deque() for _ in STEPS[1:]]

    def builders(self) -> dict[str, Callable[[], Request]]:
        return {
            "PDS read": lambda: self.read_patient(self.anyone()),
            "PDS search": lambda: self.search(self.anyone()),
            "PDS detailed search": lambda: self.detailed_search(self.anyone()),
            "PDS fuzzy search": self.misspelled_search,
            "PDS update": self.update_patient,
            "EPS order": self.order, "EPS release": self.release, "EPS dispense": self.dispense, "EPS claim": self.claim,
            "EPS tracker": lambda: self.track(self.chance.choice(self.prescribed.keys)),
            "SCR latest": lambda: self.latest_summary(self.chance.choice(self.summaries.keys)),
            "SCR read": lambda: self.read_summary(self.chance.choice(self.summaries.keys)),
            "SCR upload": self.upload_summary,
            "NRL search": lambda: self.search_pointers(self.chance.choice(self.pointers.keys)),
            "NRL create": self.create_pointer,
            "FHIR read": lambda: self.read_weight(self.chance.choice(self.weights.keys)),
            "FHIR search": lambda: self.search_weights(self.chance.choice(self.weights.keys)),
            "FHIR write": self.write_weight}

    def kinds(self, hundreds: int) -> list[str]:
        """Every hundred has the shares of `MIX`, in another order."""
        hundred = list(Counter(MIX).elements())
        return [kind for _ in range(hundreds) for kind in self.chance.sample(hundred, len(hundred))]

    def seed(self, send: Send) -> None:
        for left in range(-(-self.size // PATIENTS_PER_SEEDED), 0, -SEEDED_AT_ONCE):
            send(self.phase(SEEDED * min(left, SEEDED_AT_ONCE), send))

    def phase(self, kinds: Sequence[str], send: Send) -> list[Request]:
        """Builds requests, after sending the earlier steps that their prescriptions lack, and the reads that precede updates.

        The responses of the previous phase must have been checked.
        """
        counts = Counter(kinds)
        for kind in ("PDS update", "SCR upload"):
            if counts[kind] > self.size:
                raise ClusterError(f"a phase has {counts[kind]} of \"{kind}\" for {self.size} patients: "
                                   "give larger --sizes, or a lower --rate or --steady-seconds")
        missing = [0] * len(STEPS)
        for step in reversed(range(len(self.after_step))):
            missing[step] = max(0, counts[STEPS[step + 1]] + missing[step + 1] - len(self.after_step[step]))
        for kind, count in zip(STEPS, missing):
            if count:
                send(self._build([kind] * count))
        self.to_update = self.chance.sample(range(self.size), counts["PDS update"])
        if self.to_update:
            send([self.read_version(person) for person in self.to_update])
        return self._build(kinds)

    def read_everything(self) -> list[Request]:
        """A phase that reads all that the earlier ones wrote."""
        self._build([])
        reads = ((self.read_patient, self.mobiles), (self.track, self.prescribed), (self.read_summary, self.summaries),
                 (self.search_pointers, self.pointers), (self.search_weights, self.weights))
        return [read(person) for read, written in reads for person in written.keys]

    def _build(self, kinds: Iterable[str]) -> list[Request]:
        for written in (self.mobiles, self.summaries, self.pointers, self.weights, self.prescribed, self.statuses):
            written.settle()
        builders = self.builders()
        return [replace(builders[kind](), kind=kind) for kind in kinds]

    def headers(self, caller: str = "pds") -> dict[str, str]:
        return super().headers() | {"Authorization": f"Bearer {self.tokens[caller]}"}

    def _request(self, caller: str, method: str, target: str, person: int, is_right: Callable[[Json], bool],
                 body: Json | None = None, statuses: tuple[int, ...] = (200,)) -> Request:
        headers = self.headers(caller)
        if caller == "nrl":
            headers["NHSD-End-User-Organisation-ODS"] = PRACTICE
        if body:
            headers["Content-Type"] = fhir.MEDIA_TYPE
        text = json.dumps(body, separators=(",", ":")).encode() if body else b""
        return Request(person, http_load.encode(method, target, headers, text), is_right, statuses)

    def _next_serial(self) -> int:
        self.serial += 1
        return self.serial

    def _not_yet_in(self, written: Written[int]) -> int:
        """A patient without such a write in this phase."""
        while (person := self.anyone()) in written.pending:
            pass
        return person

    def read_patient(self, person: int) -> Request:
        def is_right(patient: Json) -> bool:
            mobile = patient["telecom"][0]["value"]
            is_original = person not in self.mobiles.settled and mobile == self.people.mobile(person)
            return self.is_patient(person, patient) and (is_original or self.mobiles.is_latest(person, mobile))

        return replace(self.read(person), is_right=is_right)

    def misspelled_search(self) -> Request:
        shares = [share for share, *_ in spine_names.MISSPELLINGS.values()]
        return self.fuzzy_search(self.chance.choices(list(spine_names.MISSPELLINGS), shares)[0])

    def update_patient(self) -> Request:
        person = self.to_update.pop()
        request = self.update(person)
        self.mobiles.add(person, self.phones[person])
        return request

    def order(self) -> Request:
        person = self.anyone()
        prescription = prescriptions.Prescription(
            prescriptions.prescription_id(self._next_serial(), PRACTICE), self.people.number(person), PRACTICE,
            items=[prescriptions.new_id() for _ in range(self.chance.randint(1, 3))],
            person=(self.people.family(person), self.people.given(person), self.people.gender(person), self.people.birth(person)))
        self.prescribed.add(person, prescription.id)
        self._record_step(0, prescription)
        order = prescriber(self.prescribers).signed_locally(prescription.order())
        return self._request("prescriber", "POST", prescriptions.PRESCRIBE, person, is_accepted, order)

    def release(self) -> Request:
        prescription = self._advance(1)
        return self._dispenser(prescriptions.RELEASE, prescription.release(PHARMACY),
                               lambda response: prescriptions.released(response) == [(prescription.id, 1)])

    def dispense(self) -> Request:
        return self._dispenser(prescriptions.DISPENSE, self._advance(2).dispense(PHARMACY), is_accepted)

    def claim(self) -> Request:
        return self._dispenser(prescriptions.CLAIM, self._advance(3).claim(PHARMACY), is_accepted)

    def _dispenser(self, target: str, body: Json, is_right: Callable[[Json], bool]) -> Request:
        return self._request("dispenser", "POST", target, -1, is_right, body)

    def _advance(self, step: int) -> prescriptions.Prescription:
        prescription = self.after_step[step - 1].popleft()
        self._record_step(step, prescription)
        return prescription

    def _record_step(self, step: int, prescription: prescriptions.Prescription) -> None:
        self.statuses.add(prescription.id, STATUSES[step])
        if step < len(self.after_step):
            self.after_step[step].append(prescription)

    def track(self, person: int) -> Request:
        def is_right(bundle: Json) -> bool:
            statuses = prescriptions.statuses(bundle)
            return (self.prescribed.is_all(person, [name for name, _ in statuses])
                    and all(self.statuses.is_latest(name, status) for (name, _), status in statuses.items()))

        target = f"{prescriptions.TRACKER}?nhsNumber={self.people.number(person)}"
        return self._request("tracker", "GET", target, person, is_right)

    def upload_summary(self) -> Request:
        person = self._not_yet_in(self.summaries)
        earlier = self.summaries.settled.get(person)
        bundle = summaries.upload(self.people.number(person), earlier[-1] if earlier else None)
        self.summaries.add(person, summaries.id_of(bundle))
        return self._request("scr", "POST", summaries.UPLOAD, person, is_accepted, bundle, (201,))

    def latest_summary(self, person: int) -> Request:
        return self._request("scr", "GET", summaries.latest_path(self.people.number(person)), person,
                             lambda bundle: self.summaries.is_latest(person, summaries.latest_id(bundle)))

    def read_summary(self, person: int) -> Request:
        number, latest = self.people.number(person), self.summaries.settled[person][-1]

        def is_right(bundle: Json) -> bool:
            if not bundle["entry"]:  # Only the latest summary can be read.
                return person in self.summaries.pending
            composition, *_, patient = resources(bundle)
            return ((summaries.id_of(bundle), patient["identifier"][0]["value"]) == (latest, number)
                    and composition["section"] == [summaries.section(*each) for each in summaries.SECTIONS.items()])

        return self._request("scr", "GET", summaries.read_path(number, latest), person, is_right)

    def create_pointer(self) -> Request:
        person, description = self.anyone(), f"Plan {self._next_serial()}"
        self.pointers.add(person, description)
        return self._request("nrl", "POST", NRL.format("producer"), person, is_accepted,
                             pointers.pointer(self.people.number(person), description=description), (201,))

    def search_pointers(self, person: int) -> Request:
        query = urlencode({"subject:identifier": f"{NHS_NUMBER}|{self.people.number(person)}"})
        return self._request("nrl", "GET", f"{NRL.format('consumer')}?{query}", person, lambda bundle: self.pointers.is_all(
            person, [pointer["description"] for pointer in resources(bundle)]))

    def _weight(self, person: int, name: str) -> Json:
        serial, (system, code) = int(name.removeprefix("weight-")), BODY_WEIGHT.split("|")
        return {"resourceType": "Observation", "id": name, "status": "final",
                "category": [prescriptions.concept("http://terminology.hl7.org/CodeSystem/observation-category", "vital-signs")],
                "code": prescriptions.concept(system, code, "Body weight"),
                "subject": {"reference": f"Patient/{self.people.number(person)}"},
                "effectiveDateTime": f"{2000 + serial % 26}-{serial % 12 + 1:02}-{serial % 28 + 1:02}T09:30:00Z",
                "valueQuantity": {"value": 40.5 + serial % 80, "unit": "kg", "system": "http://unitsofmeasure.org",
                                  "code": "kg"}}

    def _is_weight(self, person: int, name: str, observation: Json) -> bool:
        return bool(fhir.without_server_meta(observation) == self._weight(person, name))

    def write_weight(self) -> Request:
        """A PUT, because a POST cannot be repeated. A repeated one gets 200."""
        person, name = self.anyone(), f"weight-{self._next_serial()}"
        self.weights.add(person, name)
        return self._request("fhir", "PUT", f"/{self.clinical_base}/Observation/{name}", person,
                             lambda stored: self._is_weight(person, name, stored), self._weight(person, name), (200, 201))

    def read_weight(self, person: int) -> Request:
        name = self.chance.choice(self.weights.settled[person])
        return self._request("fhir", "GET", f"/{self.clinical_base}/Observation/{name}", person,
                             lambda stored: self._is_weight(person, name, stored))

    def search_weights(self, person: int) -> Request:
        def is_right(bundle: Json) -> bool:
            dates = [each["effectiveDateTime"] for each in resources(bundle)]
            return (self.weights.is_all(person, found(bundle)) and dates == sorted(dates, reverse=True)
                    and all(self._is_weight(person, each["id"], each) for each in resources(bundle)))

        query = urlencode({"patient": self.people.number(person), "code": BODY_WEIGHT, "_sort": "-date", "_count": 100})
        return self._request("fhir", "GET", f"/{self.clinical_base}/Observation?{query}", person, is_right)
