"""Requests to the FHIR port that are repeated until their outcome is known."""

import itertools
import json
import uuid
from typing import Any

from lib.cluster import Node
from lib.fhir import Answer

from .connections import Connections, Unavailable, Unexpected
from .deployment import Deployment
from .timing import POLL_SECONDS, REQUEST_SECONDS
from .waiting import eventually


class REST:
    """Threads may share it."""

    def __init__(self, deployment: Deployment, connections: Connections, seconds: float = REQUEST_SECONDS, only: Node | None = None) -> None:
        self.only = only
        self.deployment, self.connections, self.turns, self.seconds = deployment, connections, itertools.count(), seconds

    def request(self, method: str, url: str, statuses: tuple[int, ...] = (200,), body: object = None,
                headers: dict[str, str] | None = None) -> Any:
        """Returns the parsed body."""
        return json.loads(self.answer(method, url, statuses, body, headers).body or "null")

    def answer(self, method: str, url: str, statuses: tuple[int, ...] = (200,), body: object = None,
               headers: dict[str, str] | None = None) -> Answer:
        """Tries the members in turn, with one X-Request-ID."""
        def attempt() -> Answer:
            nodes = [self.only] if self.only else self.deployment.healthy
            server = self.connections.base(nodes[next(self.turns) % len(nodes)], mount, self.seconds)
            try:
                answer = server.request(method, path, body, sent)
            except OSError as error:
                raise Unavailable(str(error)) from None
            finally:
                server.close()
            if answer.status not in statuses:
                # PDS and the tracker have 408 for 503.
                kind = Unavailable if answer.status in (408, 503, 504) else Unexpected
                raise kind(f"{method} {url}: {answer.status} {answer.body[:400]!r}")
            return answer

        mount, _, path = url.removeprefix("/").partition("/")
        sent = {"X-Request-ID": str(uuid.uuid4())} | (headers or {})
        return eventually(f"{method} {url}", attempt, pause=POLL_SECONDS)
