"""The drill's traffic to PDS, EPS, the SCR and the NRL, and the model against which a recovery is checked."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from . import auth, demographics, pointers, prescriptions, services, summaries
from .backups import now
from .cluster import ClusterError
from .prescriptions import CLAIM, DISPENSE, JSON, PRESCRIBE, RELEASE, TASK, Prescription
from .sample import NRL, ORGANISATION, PDS, PHARMACY, PRACTICE, SCOPES
from .secured import SecuredCluster
from .signing import Signer

RIVAL = "FB456"
HONEST = "jwt:care"
# What `tamper` needs.
TAMPERING_ROLES = [SCOPES["pds"], SCOPES["uploader"], SCOPES["producer"], f"spine/eps.dispenser:{RIVAL}"]
POINTERS = NRL.format("producer")
DELETED = "deleted"


@dataclass
class Write:
    """An acknowledged write. Its commit lies between the two times."""

    key: str
    state: str
    is_honest: bool
    sent: str
    acknowledged: str


@dataclass
class Person:
    number: str
    prescription: Prescription
    summary: str | None = None
    pointer: str = ""


@dataclass
class Verdict:
    honest: int
    listed: int
    untouched: int
    untouched_listed: int
    dispensed: int


def task(prescription: Prescription) -> str:
    return f"Task/eps-{prescription.id.replace('+', '.')}"


def state(key: str, version: Any) -> str:
    """The part of a stored version that the model follows."""
    if not version["record"]:
        return DELETED
    resource = json.loads(version["record"]["value"])
    if key.startswith("Patient/"):
        return str(resource["birthDate"])
    if key.startswith("Task/"):
        return str(resource["businessStatus"]["coding"][0]["code"])
    if key.startswith("Consent/"):
        return str(resource["provision"]["type"])
    return str(resource["masterIdentifier"]["value"].upper() if "/scr-" in key else resource["status"])


class Traffic:
    """Each round registers a person, and takes the earlier ones one stage further. So at any moment, some are at each stage."""

    def __init__(self, cluster: SecuredCluster, signer: Signer) -> None:
        self.nodes, self.signer = cluster.nodes, signer
        self.client = services.Client(self.nodes, cluster.fhir_token(" ".join(SCOPES.values()), HONEST.removeprefix("jwt:")))
        self.numbers = demographics.numbers("9990700000")
        self.people: list[Person] = []
        self.writes: list[Write] = []
        self.lives: list[Iterator[bool]] = []

    def round(self) -> None:
        number = next(self.numbers)
        identifier = prescriptions.prescription_id(0x10000 + len(self.people), PRACTICE)
        self.people.append(Person(number, Prescription(identifier, number, PRACTICE, person=("Okafor", "Ada", "female", "1970-01-01"))))
        self.lives = [life for life in (*self.lives, self._life(self.people[-1])) if next(life, False)]

    def _life(self, person: Person) -> Iterator[bool]:
        client, number, prescription = self.client, person.number, person.prescription
        self._write(client, f"Patient/{number}", "1970-01-01", "PUT", f"/fhir/Patient/{number}", {
            "resourceType": "Patient", "id": number, "identifier": [prescriptions.identifier("nhs-number", number)],
            "name": [demographics.name()], "gender": "female", "birthDate": "1970-01-01",
            "generalPractitioner": [demographics.practice(PRACTICE)]})
        self._write(client, task(prescription), services.READY, "POST", PRESCRIBE, self.signer.signed(client, prescription.order()))
        self._upload(client, person)
        # The first upload also stores the default permission.
        self.writes.append(replace(self.writes[-1], key=f"Consent/scr-{number}", state="permit"))
        person.pointer = self._write(client, None, "current", "POST", POINTERS, pointers.pointer(number), ORGANISATION)
        yield True
        # Only the day changes, here and in a forgery, so the order still matches PDS.
        self._correct(client, person, "1970-01-03")
        self._write(client, task(prescription), services.WITH_DISPENSER, "POST", RELEASE, prescription.release(PHARMACY))
        self._upload(client, person)
        yield True
        self._write(client, task(prescription), services.DISPENSED, "POST", DISPENSE, prescription.dispense(PHARMACY))
        self._write(client, f"Consent/scr-{number}", "deny", "POST", summaries.SET_PERMISSION, summaries.permission(number, "No"))
        yield True
        self._write(client, task(prescription), services.CLAIMED, "POST", CLAIM, prescription.claim(PHARMACY))
        if person.pointer:
            self._withdraw_pointer(client, person)

    def tamper(self, token: str) -> None:
        """Plausible writes that no timeline flags. Honest ones will build on those for the newest person."""
        client, (opted_out, other, newest) = services.Client(self.nodes, token), self.people[-3:]
        prescription = newest.prescription
        for person in (newest, other):
            self._correct(client, person, "1970-01-29")
            self._upload(client, person)
        self._write(client, task(prescription), services.WITH_DISPENSER, "POST", RELEASE, prescription.release(RIVAL))
        self._write(client, task(prescription), services.READY, "POST", TASK, prescription.give_back(RIVAL))
        self._write(client, f"Consent/scr-{opted_out.number}", "permit", "POST", summaries.SET_PERMISSION,
                    summaries.permission(opted_out.number, "Ask"))
        self._withdraw_pointer(client, other)

    def _correct(self, client: services.Client, person: Person, born: str) -> None:
        path = f"{PDS}/Patient/{person.number}"
        headers = {"Content-Type": "application/json-patch+json", "If-Match": client.send("GET", path).headers["etag"]}
        self._write(client, f"Patient/{person.number}", born, "PATCH", path,
                    {"patches": [{"op": "replace", "path": "/birthDate", "value": born}]}, headers)

    def _upload(self, client: services.Client, person: Person) -> None:
        summary = summaries.upload(person.number, replaces=person.summary)
        person.summary = summaries.id_of(summary)
        self._write(client, f"DocumentReference/scr-{person.number}", person.summary, "POST", summaries.UPLOAD, summary)

    def _withdraw_pointer(self, client: services.Client, person: Person) -> None:
        self._write(client, person.pointer, DELETED, "DELETE", f"{POINTERS}/{person.pointer.partition('/')[2]}", None, ORGANISATION)
        person.pointer = ""

    def _write(self, client: services.Client, key: str | None, result: str, method: str, path: str, body: JSON | None,
               headers: dict[str, str] | None = None) -> str:
        """Returns the key. Without one, it is taken from the response's location."""
        sent = now()
        response = client.send(method, path, body, headers)
        if response.status not in (200, 201):
            raise ClusterError(f"{method} {path} got {response.status}: {response.body[:600]!r}")
        key = key or "/".join(response.headers["location"].split("/")[-2:])
        self.writes.append(Write(key, result, client is self.client, sent, now()))
        return key

    def check(self, recovered: SecuredCluster, review: list[JSON]) -> Verdict:
        """Each record's history must be exactly its honest writes that `review` does not list, under their author's name."""
        def is_listed(write: Write) -> bool:
            return any(line["key"] == write.key and write.sent <= line["time"] <= write.acknowledged for line in review)

        honest = [write for write in self.writes if write.is_honest]
        expected: dict[str, list[tuple[str, str]]] = {write.key: [] for write in self.writes}
        for write in honest:
            if not is_listed(write):
                expected[write.key].append((write.state, HONEST))
        client = auth.connect(recovered.nodes[0].endpoint, recovered.login("root"), "fhir")
        for key, wanted in expected.items():
            versions = client.records("History", {"key": key.encode()}, 60)["versions"]
            found = [(state(key, version), version["actor"].decode()) for version in reversed(versions)]
            if found != wanted:
                raise ClusterError(f"after the recovery, {key} has the history {found} instead of {wanted}")
        client.close()
        touched = {write.key for write in self.writes if not write.is_honest}
        untouched = [write for write in honest if write.key not in touched]
        needless = [write for write in untouched if is_listed(write)]
        if len(needless) > len(untouched) / 100:
            raise ClusterError(f"{len(needless)} of {len(untouched)} writes to untouched records need a review, such as "
                               f"{[line for line in review if line['key'] == needless[0].key]}")
        return Verdict(len(honest), sum(map(is_listed, honest)), len(untouched), len(needless), self._check_services(recovered, touched))

    def _check_services(self, recovered: SecuredCluster, touched: set[str]) -> int:
        """Nothing is dispensed twice, opt-outs hold, and open work goes on. Returns the number that had been dispensed."""
        client = services.Client(recovered.nodes, recovered.fhir_token(" ".join([*SCOPES.values(), *TAMPERING_ROLES])))
        last, dispensed = {write.key: write.state for write in self.writes if write.is_honest}, 0

        def refused(what: str, method: str, path: str, body: JSON | None, *statuses: int) -> None:
            response = client.send(method, path, body)
            if response.status not in statuses:
                raise ClusterError(f"after the recovery, {what} got {response.status}: {response.body[:300]!r}")

        for person in self.people:
            each, status = person.prescription, last[task(person.prescription)]
            if status != services.READY:
                refused(f"a second release of {each.id}", "POST", RELEASE, each.release(RIVAL), 400, 409)
            if status in (services.DISPENSED, services.CLAIMED):
                dispensed += 1
                refused(f"a second dispensing of {each.id}", "POST", DISPENSE, each.dispense(RIVAL), 400, 409)
            elif task(each) not in touched:
                if status == services.READY:
                    client.release(each, PHARMACY)
                client.ok("POST", DISPENSE, each.dispense(PHARMACY))
            if last[f"Consent/scr-{person.number}"] == "deny":
                refused(f"a read of the summary of {person.number}, who has opted out,", "GET",
                        summaries.read_path(person.number, person.summary or ""), None, 403, 409)
        return dispensed
