"""Patients' lives through the faults. After each event, other members must already keep its rules.

A request that timed out may be applied much later. So each life has new patients, and no event reverses another, except that
a merge and its undo name the source's version.
"""

import json
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from FHIR import copies
from lib import prescriptions as rx
from lib import summaries
from NHS import eps_client, people

from .deployment import CARE_BASE, PDS_BASE
from .prescriptions import PHARMACIES, signed
from .rest import REST
from .timing import PAUSE_SECONDS, POLL_SECONDS, REQUEST_SECONDS
from .waiting import Failure, eventually, in_background, require

if TYPE_CHECKING:
    from .world import World

ROLE = "spine/pds.worker"
PDS = "/personal-demographics/FHIR/R4/Patient"
BLOCK = "/personal-demographics/number-blocks/9992000000-9992999999"
JSON_PATCH = {"Content-Type": "application/json-patch+json"}


@dataclass
class Record:
    """Everything under one NHS number."""

    number: str
    # A word that is only in its address.
    home: str
    summary: str
    prescription: rx.Prescription
    is_restricted: bool = False
    is_opted_out: bool = False


class Life:
    """One person who is registered twice."""

    def __init__(self, service: REST, reviewer: REST, numbers: set[str], pds_base: str = PDS_BASE, care_base: str = CARE_BASE) -> None:
        self.service, self.reviewer, self.numbers, self.pds_base, self.care_base = service, reviewer, numbers, pds_base, care_base
        self.source, self.target = self.register(), self.register()
        self.is_merged = False

    def events(self, chance: Random) -> list[Callable[[], None]]:
        """Most orders hide the summaries early, so the first merge comes before them."""
        both = (self.source, self.target)
        middle: list[Callable[[], None]] = [
            self.merge, self.dispense, partial(self.restrict, chance.choice(both)), partial(self.opt_out, chance.choice(both))]
        return [self.merge, self.unmerge, *chance.sample(middle, len(middle)), self.delete, self.unmerge, self.die]

    def register(self) -> Record:
        home = f"home{len(self.numbers):06}"
        address = [people.address() | {"line": [home, "Leeds"]}]
        born = people.birthday()
        number = self.service.request("POST", PDS, (201,), people.registration(born=born, address=address))["id"]
        if number in self.numbers:
            raise Failure(f"the NHS number {number} was given twice")
        self.numbers.add(number)
        summary = summaries.upload(number, sections={"Allergies": f"allergy{number}"})
        prescription = eps_client.new(patient=number, person=("Okafor", "Ada", "female", born))
        self._refuse(replace(prescription, person=("Smith", "Tom", "male", "2015-03-09")), "patient-mismatch")
        order = prescription.order()
        eps_client.resources(order, "Patient")[0]["address"] = address
        self.service.request("POST", summaries.UPLOAD, (201,), summary)
        self.service.request("POST", rx.PRESCRIBE, body=signed(self.service, order))
        return Record(number, home, summaries.id_of(summary), prescription)

    def _refuse(self, prescription: rx.Prescription, cause: str) -> None:
        """It is signed without `$prepare`, which would refuse it first."""
        refusal = self.service.request("POST", rx.PRESCRIBE, (400,), self.service.deployment.signer.signed_locally(prescription.order()))
        if cause not in str(refusal):
            raise Failure(f"{prescription.id} should be refused for {cause}, but got {refusal}")

    def person(self, record: Record) -> list[Record]:
        return [self.target, self.source] if self.is_merged else [record]

    def is_restricted(self, record: Record) -> bool:
        return any(each.is_restricted for each in self.person(record))

    def merge(self) -> None:
        self._link("$merge")

    def unmerge(self) -> None:
        self._link("$unmerge")
        # Doctor warns of a review that is waiting.
        self.service.request("POST", f"/{self.pds_base}/Patient/{self.source.number}/$merge-reviewed?all=true")
        self.source.is_restricted = self.target.is_restricted = self.source.is_restricted or self.target.is_restricted

    def _link(self, operation: str) -> None:
        source = f"Patient/{self.source.number}"
        version = self.service.request("GET", f"/{self.pds_base}/{source}")["meta"]["versionId"]
        references = {"source-patient": f"{source}/_history/{version}", "target-patient": f"Patient/{self.target.number}"}
        # 422 follows an attempt whose outcome was unknown. `check` tells whether it was done.
        self.service.request("POST", f"/{self.pds_base}/Patient/{operation}", (200, 422), parameters(
            *({"name": name, "valueReference": {"reference": url}} for name, url in references.items())),
            {"X-Merge-Override": "a mistyped date of birth"} if operation == "$merge" else None)
        self.is_merged = not self.is_merged

    def restrict(self, record: Record) -> None:
        self.service.request("POST", f"/{self.pds_base}/Patient/{record.number}/$meta-add",
                             body=parameters({"name": "meta", "valueMeta": people.security("R")}))
        record.is_restricted = True

    def opt_out(self, record: Record) -> None:
        def attempt() -> None:
            outcome = self.service.request("POST", summaries.SET_PERMISSION, (201,), summaries.permission(record.number, "No"))
            require(all(issue["severity"] != "warning" for issue in outcome["issue"]), outcome)

        eventually("an opt-out under every number", attempt, pause=POLL_SECONDS)
        for each in self.person(record):
            each.is_opted_out = True

    def dispense(self) -> None:
        prescription, (first, second) = self.source.prescription, PHARMACIES
        url = f"/{self.pds_base}/Task/eps-{prescription.id.replace('+', '.')}"
        unreleased = self.service.request("GET", url)
        self.service.request("POST", rx.RELEASE, body=prescription.release(first))
        self.service.request("POST", rx.DISPENSE, body=prescription.dispense(first))
        self.service.request("PUT", url, (403,), unreleased)
        self.service.request("POST", rx.RELEASE, (400,), prescription.release(second))

    def delete(self) -> None:
        """The merge and the restriction hold while the source is deleted. It is then stored again."""
        url = f"/{self.pds_base}/Patient/{self.source.number}"
        stored = self.service.request("GET", url)
        self.service.request("DELETE", url, (204,))
        self.check(self.target)
        self.service.request("PUT", url, (200, 201), stored)

    def die(self) -> None:
        self.service.request("PATCH", f"/{self.pds_base}/Patient/{self.target.number}", (200,), [people.add("/deceasedBoolean", True)], JSON_PATCH)
        self.service.request("POST", rx.RELEASE, (400,), self.target.prescription.release(PHARMACIES[0]))
        self._refuse(eps_client.new(patient=self.target.number, person=self.target.prescription.person), "PATIENT_DECEASED")

    def check(self, record: Record) -> None:
        def expect(caller: REST, url: str, words: dict[str, bool], status: int = 200) -> None:
            text = json.dumps(caller.request("GET", url, (status,)))
            for word, is_shown in words.items():
                if (word in text) != is_shown:
                    raise Failure(f"GET {url} {'lacks' if is_shown else 'shows'} {word}, for {person}")

        person, both = self.person(record), (self.source, self.target)
        current = person[0]
        is_restricted, is_opted_out = self.is_restricted(record), any(each.is_opted_out for each in person)
        hidden, consent = {each.home: False for each in person if is_restricted}, 403 if is_opted_out else 200
        expect(self.service, f"{PDS}/{record.number}", {current.number: True, current.home: not is_restricted})
        expect(self.reviewer, f"/{self.pds_base}/Patient?address={record.home}", {record.number: not is_restricted})
        expect(self.reviewer, f"/{self.pds_base}/Patient/{current.number}/$everything", {each.home: not is_restricted for each in person})
        expect(self.service, f"{rx.TRACKER}?nhsNumber={current.number}", {each.prescription.id: each in person for each in both} | hidden)
        expect(self.service, summaries.read_path(current.number, current.summary),
               {f"allergy{each.number}": each in person and not is_opted_out for each in both}, consent)
        expect(self.service, f"/{self.care_base}/DocumentReference/scr-{record.number}", {}, consent)


class Lives:
    def __init__(self, world: "World", user: str) -> None:
        """Starts the client. The user must have the roles of EPS and the SCR."""
        world.insist("role", "add", ROLE)
        world.insist("user", "grant-role", user, ROLE)
        self.world, self.stops = world, threading.Event()
        self.service, self.reviewer = (REST(world.deployment, each) for each in (world.connections, world.reviewer_connections))
        # A kick-off reads every change since the last one, in two bases.
        self.exporter = REST(world.deployment, world.connections, 5 * REQUEST_SECONDS)
        self.numbers: set[str] = set()
        self.client = in_background(self._run)

    def finish(self) -> None:
        """Raises if a rule was broken."""
        self.stops.set()
        self.client.result()
        self.world.log(f"checked the lives of {len(self.numbers)} NHS numbers")

    def _run(self) -> None:
        chance = Random(f"{self.world.seed} lives")
        self.service.request("PUT", BLOCK)
        while True:
            life = Life(self.service, self.reviewer, self.numbers)
            number, name = life.target.number, f"copy-{life.target.number}"
            exports = copies.ExportFollower(self._send, f"Patient/$export?_type=DocumentReference&patient=Patient/{number}")
            notified = copies.NotifiedFollower(self._send, name, f"DocumentReference?patient={number}", self.world.deployment.webhook)
            for event in life.events(chance):
                event()
                self._check_copy("exports", exports.catch_up, number)
                life.check(chance.choice((life.source, life.target)))
                # A merge in PDS's base takes seconds to be notified, for which the end of the run does not wait each time.
                if not self.stops.wait(5 * PAUSE_SECONDS):
                    self._check_copy("notifications", notified.received, number, life.is_restricted(life.target))
            is_last = self.stops.is_set()
            if is_last:
                self._check_override(life)
            self._check_copy("notifications", notified.received, number, life.is_restricted(life.target))
            self._send("DELETE", f"Subscription/{name}", (200, 204))
            if is_last:
                return

    def _send(self, method: str, path: str, *rest: Any) -> Any:
        return self.exporter.answer(method, f"/{CARE_BASE}/{path}", *rest)

    def _check_copy(self, source: str, current_copy: Callable[[], dict[str, Any]], number: str, is_withheld: bool = False) -> None:
        """Summaries enter and leave the copy without being written. An upload that timed out may still be applied, so it tries again.

        The service's searches and exports are an administrator's. Its Subscription is not, and loses a restricted patient's summaries.
        """
        def attempt() -> None:
            copy, found = current_copy(), {} if is_withheld else copies.search(self._send, f"DocumentReference?patient={number}")
            require(copy == found, f"it has {sorted(copy)}, and should have {sorted(found)}")

        eventually(f"the copy of the summaries of {number} from {source}", attempt, pause=POLL_SECONDS)

    def _check_override(self, life: Life) -> None:
        """After the faults, because a power loss may lose queued audit entries."""
        def is_audited() -> None:
            entries = self.world.ctl("audit", "search", "--patient", record.number)
            require(any("opt-out" in entry.get("overrides", []) for entry in entries), entries)

        record = life.register()
        life.opt_out(record)
        self.reviewer.request("GET", f"/{CARE_BASE}/DocumentReference/scr-{record.number}")
        eventually("the audit entry of an override", is_audited, pause=POLL_SECONDS)


def parameters(*parts: Any) -> Any:
    return {"resourceType": "Parameters", "parameter": list(parts)}
