"""Two GP systems that race for one patient's Summary Care Record. Their results must fit its stored history."""

import threading
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from NHS import people, scr_model
from NHS.scr_client import SCR, Response

from .connections import Unavailable
from .deployment import CARE_BASE
from .timing import POLL_SECONDS, REQUEST_SECONDS
from .waiting import eventually, in_background, require

if TYPE_CHECKING:
    from .world import World

ROLE = "spine/scr.writer"
CLIENTS = 2
PAUSE_SECONDS = 2


class SummaryRecords:
    def __init__(self, world: "World", user: str) -> None:
        """Starts the clients, as the user."""
        world.insist("role", "add", ROLE)
        world.insist("user", "grant-role", user, ROLE)
        self.world, self.stops, self.chance = world, threading.Event(), Random()
        self.model = scr_model.Model([people.number()], self._call)
        self.clients = [in_background(self._run) for _ in range(CLIENTS)]

    def _run(self) -> None:
        while not self.stops.wait(PAUSE_SECONDS):
            self.model.step(self.chance)

    def finish(self) -> list[str]:
        """Stops the clients, and returns the problems."""
        self.stops.set()
        for client in self.clients:
            client.result()
        self.world.log(f"checking {len(self.model.statuses)} summary uploads and {len(self.model.permissions)} permissions")
        return self.model.problems(lambda path: eventually(f"the history of {path}", partial(self._history, path), pause=POLL_SECONDS))

    def _call(self, request: Callable[[SCR], Response]) -> Response:
        def attempt() -> Response:
            node, connections = self.chance.choice(self.world.deployment.healthy), self.world.connections
            try:
                response = request(SCR(node, connections.token, connections.tls, REQUEST_SECONDS))
            except OSError as error:
                raise Unavailable(str(error)) from None
            require(response.status not in (503, 504), response)
            return response

        return eventually("a request to the Summary Care Record", attempt, pause=POLL_SECONDS)

    def _history(self, path: str) -> list[Any]:
        server = self.world.reviewer_connections.base(self.chance.choice(self.world.deployment.healthy), CARE_BASE, REQUEST_SECONDS)
        try:
            return scr_model.versions(server, path)
        except OSError as error:
            raise Unavailable(str(error)) from None
        finally:
            server.close()
