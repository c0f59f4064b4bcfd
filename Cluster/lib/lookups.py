"""The demo's PDS lookups, which go on while a zone is lost."""

import json
import threading
import uuid
from typing import Any

from . import fhir
from .cluster import LocalCluster
from .loading import Wrong, describe

NUMBER = "9990000026"
PATIENT = {"resourceType": "Patient", "id": NUMBER, "gender": "female", "birthDate": "1984-01-31",
           "name": [{"use": "usual", "family": "Smith", "given": ["Ada"]}]}
SEARCH = "Patient?family=Smythe&given=Ada&birthdate=eq1984-01-31&_fuzzy-match=true"
CALL_SECONDS = 2


class Lookups(threading.Thread):
    """Traces one patient by a misspelt name and reads the record, at each node in turn."""

    def __init__(self, cluster: LocalCluster) -> None:
        super().__init__(daemon=True)
        self.nodes = cluster.nodes
        self.done = threading.Event()
        self.wrong: list[str] = []
        self.zones_down: list[str] = []  # one entry for each lookup that succeeded while a zone was down

    def store_patient(self) -> dict[str, bytes]:
        """Returns the resource that now has to be there."""
        server = fhir.Server(self.nodes[0].fhir)
        response = server.put(f"Patient/{NUMBER}", PATIENT)
        server.close()
        if response.status not in (200, 201):
            raise Wrong(f"PUT Patient/{NUMBER}: {describe(response)}")
        return {f"Patient/{NUMBER}": json.dumps(PATIENT).encode()}

    def run(self) -> None:
        while not self.done.wait(0.05):
            for node in self.nodes:
                down = [each for each in self.nodes if not each.running()]
                if self.look_up(node.fhir.removesuffix("/fhir")):
                    self.zones_down += [each.zone for each in down if not each.running()]

    def look_up(self, origin: str) -> bool:
        """False if the node is down or has no leader, in which case a client tries the next."""
        server = fhir.Server(f"{origin}/personal-demographics/FHIR/R4", timeout=CALL_SECONDS)
        bodies: list[dict[str, Any]] = []
        try:
            for path in (SEARCH, f"Patient/{NUMBER}"):
                response = server.get(path, **{"X-Request-ID": str(uuid.uuid4())})
                if response.status != 200:
                    if response.status not in (408, 503):
                        self.wrong.append(f"GET {path}: {describe(response)}")
                    return False
                bodies.append(json.loads(response.body))
        except OSError:
            return False
        finally:
            server.close()
        found = [entry["resource"]["id"] for entry in bodies[0].get("entry", [])]
        if found != [NUMBER] or bodies[1].get("birthDate") != PATIENT["birthDate"]:
            self.wrong.append(f"PDS returned {bodies}")
        return not self.wrong

    def finish(self) -> str:
        """Stops, and returns the figure to print."""
        self.done.set()
        self.join()
        if self.wrong:
            raise Wrong(self.wrong[0])
        if not self.zones_down:
            raise Wrong("no PDS lookup succeeded while the zone was down")
        return f"{len(self.zones_down)} PDS lookups found the right patient while zone {self.zones_down[0]} was down"
