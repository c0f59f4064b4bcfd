"""Prescriptions that lose their way. At the end, each has reached a pharmacy or is on its prescriber's list, and none was given out twice."""

import itertools
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from lib import prescriptions as rx
from NHS import eps_client, organisations, people
from NHS.eps_history import is_due

from .deployment import PDS_BASE
from .housekeeping import DIRECTORY
from .lives import JSON_PATCH
from .prescriptions import signed
from .rest import REST
from .timing import POLL_SECONDS
from .waiting import Failure, concurrently, eventually, require

if TYPE_CHECKING:
    from .world import World

# No other client downloads for it.
OPEN = "FW000"


class Exceptions:
    def __init__(self, world: "World", user: str) -> None:
        """The user must have the roles of EPS."""
        self.world, self.user, self.turns = world, user, itertools.count(1)
        self.service, self.root = (REST(world.deployment, each) for each in (world.connections, world.root_connections))
        self.ordered: list[rx.Prescription] = []
        # Prescription IDs, with the kind under which each must be listed.
        self.expected: set[tuple[str, str]] = set()

    def disturb(self, chance: Random) -> None:
        closing = f"FW{next(self.turns):03}"
        for role in (f"spine/eps.dispenser:{code}" for code in ([closing] if self.ordered else [closing, OPEN])):
            self.world.insist("role", "add", role)
            self.world.insist("user", "grant-role", self.user, role)
        concurrently(self._remove_nomination, partial(self._overtake, chance.random() < 0.5), partial(self._close, closing, Random(chance.random())))

    def finish(self, others: list[rx.Prescription]) -> None:
        """Raises if a rule was broken. The pharmacies of `others` must have emptied their queues."""
        def is_listed() -> None:
            found = {(each["prescriptionId"], each["kind"]) for each in self._listed()}
            require(self.expected <= found, f"the list lacks {self.expected - found}")
            require(not (silent := waiting - {identity for identity, _ in found}), f"no pharmacy gets {silent}, and nobody is told")

        if self.ordered and (released := rx.released(self.service.request("POST", rx.RELEASE, body=rx.nominated_release(OPEN)))):
            raise Failure(f"a download brought {released}, which are cancelled or have lost their nomination")
        waiting = {each.id for each in self.ordered + others
                   if any(status == "0001" and is_due(each, issue) for (_, issue), status in self._statuses(each).items())}
        eventually("the list of exceptions", is_listed, pause=POLL_SECONDS)
        # Doctor warns of them.
        listed = self._listed()
        for each in listed:
            # A restricted patient's entry names no prescriber.
            entry = {"prescriptionId": each["prescriptionId"], "kind": each["kind"], "organisation": each["prescriptionId"].split("-")[1]}
            self.root.request("POST", rx.ACKNOWLEDGE, body=entry, headers={"Content-Type": "application/json"})
        self.world.log(f"checked {len(waiting)} waiting prescriptions against {len(listed)} exceptions")

    def _listed(self) -> list[Any]:
        found, query = [], ""
        while True:
            page = self.root.request("GET", rx.EXCEPTIONS + query)
            require(page["complete"], page.get("warning"))
            found += page["exceptions"]
            if "next" not in page:
                return found
            query = f"?page={quote(page['next'], safe='')}"

    def _statuses(self, prescription: rx.Prescription) -> dict[tuple[str, int], str]:
        return rx.statuses(self.service.request("GET", f"{rx.TRACKER}?prescriptionId={quote(prescription.id)}"))

    def _order(self, prescription: rx.Prescription) -> rx.Prescription:
        self.ordered.append(prescription)
        self.service.request("POST", rx.PRESCRIBE, body=signed(self.service, prescription.order()))
        return prescription

    def _remove_nomination(self) -> None:
        prescription = eps_client.new(nominated=OPEN)
        url = f"/{PDS_BASE}/Patient/{prescription.patient}"
        # With the condition, a delayed attempt cannot bring the nomination back.
        self.service.request("PUT", url, (201, 412), eps_client.patient_of(prescription), {"If-None-Match": "*"})
        self._order(prescription)
        self.service.request("PATCH", url, (200, 422), [people.remove("/extension")], JSON_PATCH)
        self.expected.add((prescription.id, "stranded"))

    def _overtake(self, races: bool) -> None:
        prescription = eps_client.new(nominated=OPEN)
        steps = (partial(self.service.request, "POST", rx.PRESCRIBE, (200, 400), prescription.cancel()), partial(self._order, prescription))
        for group in [steps] if races else zip(steps):
            concurrently(*group)
        if (statuses := self._statuses(prescription)) != {(prescription.id, 1): "0005"}:
            raise Failure(f"a cancellation that overtook its order has left {statuses}")

    def _close(self, code: str, chance: Random) -> None:
        waiting, kept, freed = (self._order(eps_client.new(nominated=code)) for _ in range(3))
        for each in (kept, freed):
            self.service.request("POST", rx.RELEASE, body=each.release(code))
        rows = [organisations.row(code, status="INACTIVE", closed="20200101")]
        self.root.request("POST", f"{DIRECTORY}/lists", body={"csv": organisations.text(rows)})
        self.expected |= {(waiting.id, "stranded"), (kept.id, "held-by-closed-pharmacy")}

        supply = partial(self.service.request, "POST", rx.DISPENSE, body=freed.dispense(code))
        report = chance.choice(("racing", "late", "never"))
        concurrently(partial(self.service.request, "POST", rx.FREE, (200, 400), freed.free(code)), *[supply] * (report == "racing"))
        response = self.service.request("POST", rx.RELEASE, (200, 400), freed.release(OPEN))
        if ("parameter" in response) == (report == "racing"):
            raise Failure(f"{freed.id} was freed with a {report} report of its supply, and another pharmacy then got {response}")
        if report != "racing":
            self.service.request("POST", rx.DISPENSE, body=freed.dispense(OPEN))
        if report == "late":
            supply()
            self.expected.add((freed.id, "possible-double-supply"))
