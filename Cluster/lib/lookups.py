"""The demo's PDS lookups, which go on while a zone is lost."""

import json
import threading
import uuid
from collections.abc import Sequence
from contextlib import closing
from typing import Self

from . import fhir, processes, services
from .clinical import BORN, FAMILY, GIVEN, NUMBER, PATH
from .cluster import Node
from .loading import JSON, Wrong, describe

PDS = "/personal-demographics/FHIR/R4"
SEARCH = f"Patient?family=Smythe&given={GIVEN}&birthdate=eq{BORN}&_fuzzy-match=true"
CALL_SECONDS = 2
PAUSE_SECONDS = 0.2
OUTAGE_SECONDS_MAX = 30


def trace(client: services.Client) -> None:
    """Finds the patient by a misspelt name, and reads her record."""
    _check(*(client.ok("GET", f"{PDS}/{path}") for path in (SEARCH, PATH)))


def _check(search: JSON, patient: JSON) -> None:
    found = [entry["resource"]["id"] for entry in search.get("entry", [])]
    names = [(name.get("given"), name.get("family")) for name in patient.get("name", [])]
    if found != [NUMBER] or patient.get("birthDate") != BORN or names != [([GIVEN], FAMILY)]:
        raise Wrong(f"PDS should find only {NUMBER}, but returned {search} and {patient}")


class Lookups(threading.Thread):
    """Traces the patient at each node in turn during a `with` block. A wrong response fails the block."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(daemon=True)
        self.nodes = nodes
        self.done = threading.Event()
        self.wrong: Wrong | None = None
        self.found_without_zone = 0

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.join()
        if self.wrong:
            raise self.wrong

    def wait_for_lookups_without_zone(self) -> int:
        return int(processes.wait_until(
            "a PDS lookup while the zone is down", lambda: self.found_without_zone, OUTAGE_SECONDS_MAX))

    def run(self) -> None:
        try:
            while not self.done.wait(PAUSE_SECONDS):
                for node in self.nodes:
                    is_zone_down = any(each.pid is None for each in self.nodes)
                    if self._look_up(node) and is_zone_down:
                        self.found_without_zone += 1
        except Wrong as error:
            self.wrong = error

    @staticmethod
    def _look_up(node: Node) -> bool:
        """False if the node is down or has no leader, in which case a client tries the next."""
        bodies = []
        with closing(fhir.Server(services.origin(node) + PDS, CALL_SECONDS)) as server:
            for path in (SEARCH, PATH):
                try:
                    response = server.get(path, **{"X-Request-ID": str(uuid.uuid4())})
                except OSError:
                    return False
                if response.status in (408, 503):
                    return False
                if response.status != 200:
                    raise Wrong(f"GET {path}: {describe(response)}")
                bodies.append(json.loads(response.body))
        _check(*bodies)
        return True
