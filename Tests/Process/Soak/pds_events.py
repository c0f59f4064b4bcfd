"""A subscriber to PDS change events, in a base of its own. Its events must match the patients' histories."""

import itertools
import threading
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from NHS import events, people

from .deployment import PDS_BASE
from .rest import REST
from .timing import POLL_SECONDS
from .waiting import eventually, in_background, require

if TYPE_CHECKING:
    from .world import World

PAUSE_SECONDS = 1


class PDSEvents:
    def __init__(self, world: "World", user: str) -> None:
        """Subscribes as the user and starts to write."""
        self.deployment, self.stops = world.deployment, threading.Event()
        self.patients = [people.patient(), people.patient()]
        world.insist("role", "add", events.SUBSCRIBER)
        world.insist("user", "grant-role", user, events.SUBSCRIBER)
        self.rest = REST(world.deployment, world.connections)
        # 409 follows an attempt whose outcome was unknown.
        self.rest.request("POST", f"{events.MOUNT}/subscriptions", (201, 409), events.subscription(self.deployment.webhook.url))
        self.writer = in_background(self._write)

    def _write(self) -> None:
        for turn in itertools.count():
            patient = self.patients[turn % 2] | {"generalPractitioner": [people.practice(f"Y{10000 + turn // 6}")]}
            if turn % 5 == 2:
                patient["deceasedDateTime"] = "2024-05-31T23:30:00+00:00"
            # Only an update that names the version removes a death. 412 follows an attempt whose outcome was unknown.
            url = f"/{PDS_BASE}/Patient/{patient['id']}"
            version = self.rest.request("GET", url, (200, 404)).get("meta", {}).get("versionId")
            if version:
                self.rest.request("PUT", url, (200, 412), patient | {"meta": patient.get("meta", {}) | {"versionId": version}},
                                  {"If-Match": f'W/"{version}"'})
            else:
                self.rest.request("PUT", url, (200, 201), patient)
            if turn and self.stops.wait(PAUSE_SECONDS):
                return

    def finish(self, unmerged: set[str]) -> Iterator[str]:
        """Stops writing, waits for the last events, and yields the problems. The patients in `unmerged` have had marks."""
        def delivered(number: str) -> tuple[list[Any], list[Any]]:
            page, entries = f"Patient/{number}/_history?_count=1000", []
            while page:
                history = self.rest.request("GET", f"/{PDS_BASE}/{page}")
                entries += history["entry"]
                page = next((link["url"].partition(f"/{PDS_BASE}/")[2] for link in history["link"] if link["relation"] == "next"), "")
            wanted, found = events.expected(entries), events.of_patient(events.received(self.deployment.webhook, marked=unmerged), number)
            require(wanted[-1] in found, f"{len(found)} of {len(wanted)} have arrived")
            return wanted, found

        self.stops.set()
        self.writer.result()
        for number in (patient["id"] for patient in self.patients):
            wanted, found = eventually(f"the events of patient {number}", partial(delivered, number), pause=POLL_SECONDS)
            if found != wanted:
                yield f"the events of patient {number} are {found}, and should be {wanted}"
