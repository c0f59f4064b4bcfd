"""A client of the NHS APIs that fails over, for the sample data, the demo and the drill."""

import itertools
import json
import ssl
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from . import fhir, prescriptions
from .cluster import ClusterError, Node
from .prescriptions import JSON, Prescription

# Covers an election, and the first build of the search index.
RETRY_SECONDS = 90
CALL_SECONDS = 20
READY, WITH_DISPENSER, ACTIVE, CANCELLED, DISPENSED, CLAIMED = "0001", "0002", "0003", "0005", "0006", "0008"


def origin(node: Node) -> str:
    return str(node.fhir.rpartition("/")[0])


class Client:
    """Repeats a request at the next node with the same X-Request-ID, so that it is applied once."""

    def __init__(self, nodes: Sequence[Node], token: str | None = None, tls: ssl.SSLContext | None = None,
                 source: str | None = None) -> None:
        """`source` is the local address to connect from."""
        self.nodes, self.token, self.tls, self.source = nodes, token, tls, source

    def send(self, method: str, path: str, body: JSON | None = None,
             headers: dict[str, str] | None = None) -> fhir.Answer:
        sent = {"X-Request-ID": prescriptions.new_id()} | (headers or {})
        deadline, nodes = time.monotonic() + RETRY_SECONDS, itertools.cycle(self.nodes)
        while True:
            with closing(fhir.Server(origin(next(nodes)), CALL_SECONDS, self.token, self.tls, self.source)) as server:
                try:
                    response: fhir.Answer = server.request(method, path.removeprefix("/"), body, sent)
                    if response.status not in (408, 429, 503):
                        return response
                    cause = f"status {response.status}: {response.body[:300]!r}"
                except OSError as error:
                    cause = str(error)
            if time.monotonic() > deadline:
                raise ClusterError(f"no node served {method} {path} within {RETRY_SECONDS} s; the last gave {cause}")
            time.sleep(0.1)

    def ok(self, method: str, path: str, body: JSON | None = None, headers: dict[str, str] | None = None) -> Any:
        """The body of a response that must be a success."""
        response = self.send(method, path, body, headers)
        if response.status not in (200, 201):
            raise ClusterError(f"{method} {path} got {response.status}: {response.body[:600]!r}")
        return json.loads(response.body)

    def refused(self, path: str, body: JSON, code: str) -> Any:
        """Posts a request that must fail with this error code, and returns the response's body."""
        response = self.send("POST", path, body)
        if response.status < 400 or f'"{code}"'.encode() not in response.body:
            raise ClusterError(f"POST {path} should fail with {code}, but got {response.status}: {response.body[:600]!r}")
        return json.loads(response.body)

    def release(self, prescription: Prescription, pharmacy: str) -> None:
        found = prescriptions.released(self.ok("POST", prescriptions.RELEASE, prescription.release(pharmacy)))
        if [each for each, _ in found] != [prescription.id]:
            raise ClusterError(f"the release of {prescription.id} returned {found}")

    def statuses(self, patient: str) -> dict[tuple[str, int], str]:
        """By prescription ID and issue number, from the tracker."""
        return prescriptions.statuses(self.ok("GET", f"{prescriptions.TRACKER}?nhsNumber={patient}"))

    def check_statuses(self, patient: str, expected: dict[str, str]) -> None:
        """The tracker must list exactly these prescriptions, by ID, each with one issue."""
        found = self.statuses(patient)
        if found != {(each, 1): status for each, status in expected.items()}:
            raise ClusterError(f"the tracker has {found} for patient {patient}, instead of {expected}")
