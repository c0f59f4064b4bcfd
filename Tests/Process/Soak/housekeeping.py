"""Expired prescriptions that retention removes, unsigned orders, and imports into the directory of organisations."""

import itertools
import threading
from typing import TYPE_CHECKING, Any

from lib import prescriptions as rx
from NHS import eps_client, organisations

from .deployment import PDS_BASE
from .meanings import import_releases, switch_release
from .moving_in import answer_a_questionnaire, migrate, switch_a_parameter
from .prescriptions import PHARMACIES
from .rest import REST
from .tables import tabulate
from .timing import POLL_SECONDS
from .waiting import Failure, eventually, in_background, require

if TYPE_CHECKING:
    from .world import World

DIRECTORY = "/organisation-data-terminology-api"
PAUSE_SECONDS = 12


class Housekeeping:
    def __init__(self, world: "World") -> None:
        """Starts the client. The world's user must have the roles of EPS."""
        world.insist("settings", "set", "eps-retention", "1s")
        self.world, self.stops = world, threading.Event()
        self.service, self.root = (REST(world.deployment, each) for each in (world.connections, world.root_connections))
        self.releases = import_releases(world)
        self.client = in_background(self._run)

    def finish(self) -> None:
        """Raises if a rule was broken."""
        self.stops.set()
        self.client.result()
        # After the faults, because a power loss may lose queued audit entries.
        patient = self._remove_one()
        eventually("the audit entry of a removal", lambda: require(
            self.world.ctl("audit", "search", "--patient", patient, "--actor", "spine:retention"), "there is none"), pause=POLL_SECONDS)
        # Doctor warns of so short a retention.
        self.world.insist("settings", "set", "eps-retention", "forever")

    def complete_directory(self) -> None:
        """Doctor warns of a partial list. A complete one would refuse the other clients' pharmacies, so they must have stopped."""
        self.root.request("POST", f"{DIRECTORY}/lists", body={
            "csv": organisations.text([organisations.row("FZ999")]), "complete": True, "replace": True})

    def _run(self) -> None:
        for turn in itertools.count():
            self._import(turn)
            self._forge()
            self._remove_one()
            answer_a_questionnaire(self.root, turn)
            switch_a_parameter(self.root, turn)
            tabulate(self.root, turn)
            switch_release(self.world, self.root, self.releases, turn)
            # Ever more rarely, because it reads the whole base.
            if turn.bit_count() == 1:
                migrate(self.world, self.root, turn)
            if self.stops.wait(PAUSE_SECONDS):
                return

    def _import(self, turn: int) -> None:
        """An import that timed out may still be applied, so each has its own codes."""
        codes = [f"F{letter}{turn:03}" for letter in "XY"]
        self.root.request("POST", f"{DIRECTORY}/lists", body={"csv": organisations.text([organisations.row(code) for code in codes])})
        found = self.root.request("GET", f"{DIRECTORY}/fhir/Organization?_id={','.join(codes)}")
        if sorted(each["id"] for each in eps_client.resources(found, "Organization")) != codes:
            raise Failure(f"the directory has {found} after an import of {codes}")

    def _forge(self) -> None:
        forged = eps_client.new()
        self.service.request("POST", rx.PRESCRIBE, (400,), forged.order())
        self.service.request("POST", rx.RELEASE, (400,), forged.release(PHARMACIES[0]))

    def _remove_one(self) -> Any:
        """Returns its patient."""
        def order() -> None:
            """An order that expires on its way is refused. A retry may come after the removal."""
            expired.end = rx.now(2 * next(attempts))
            outcome = self.service.request("POST", rx.PRESCRIBE, (200, 400), sign(expired.order()))
            require("PRESCRIPTION_EXPIRED" not in str(outcome), outcome)

        expired, attempts, sign = eps_client.new(), itertools.count(1), self.world.deployment.signer.signed_locally
        url = f"/{PDS_BASE}/Task/eps-{expired.id.replace('+', '.')}"
        eventually(f"the order {expired.id}", order)
        eventually(f"the removal of {expired.id}", lambda: require(
            self.root.request("GET", url, (200, 404, 410))["resourceType"] != "Task", "it exists"), pause=POLL_SECONDS)
        expired.end = None
        refusal = self.service.request("POST", rx.PRESCRIBE, (400,), sign(expired.order()))
        if "DUPLICATE_PRESCRIPTION_ID" not in str(refusal):
            raise Failure(f"a second order of {expired.id} got {refusal}")
        return expired.patient
