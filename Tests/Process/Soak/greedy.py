"""A client that asks for far more than a member can give. It may be refused or disconnected, but nobody else may be."""

import http.client
import json
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from lib import fhir
from lib.cluster import Node

from .connections import Connections
from .timing import COMMAND_SECONDS, POLL_SECONDS
from .waiting import Failure, eventually, in_background, require

# A batch would give only a link for content that is in the bucket.
LETTERS, LETTER_BYTES = [f"Communication/greedy-{number}" for number in range(3)], 600_000
OBSERVATIONS = 400
# Together the batches ask for 4.3 GB.
UNREAD_BATCHES, READS_PER_BATCH = 120, 60
STALLED_UPLOADS, UPLOAD_BYTES = 16, 16 << 20
SEARCHERS, SEARCHES_PER_BATCH = 32, 50
# No index serves it, so it reads every Observation.
SEARCH = "Observation?_content=absent&_total=accurate"
# Too large, too costly, beyond the caller's limit, overload and a timeout.
REFUSALS = (413, 422, 429, 503, 504)


def batch(requests: list[dict[str, Any]], kind: str = "batch") -> bytes:
    return json.dumps({"resourceType": "Bundle", "type": kind, "entry": requests}).encode()


def reading(urls: list[str]) -> bytes:
    return batch([{"request": {"method": "GET", "url": url}} for url in urls])


def records() -> bytes:
    """A transaction that stores what the client reads."""
    contents = {key: {"status": "completed", "payload": [{"contentString": "x" * LETTER_BYTES}]} for key in LETTERS}
    contents |= {f"Observation/greedy-{number}": {"status": "final", "code": {"text": "word " * 200 + "."}} for number in range(OBSERVATIONS)}
    return batch([{"request": {"method": "PUT", "url": key}, "resource": dict(zip(("resourceType", "id"), key.split("/"), strict=True)) | content}
                  for key, content in contents.items()], "transaction")


class Greedy:
    def __init__(self, connections: Connections, node: Node, base: str) -> None:
        self.connections, self.node, self.base = connections, node, base
        self.stops = threading.Event()
        # By the kind of request and its status, which is 0 for a lost connection.
        self.outcomes: Counter[tuple[str, int]] = Counter()

    @contextmanager
    def pressing(self) -> Iterator[None]:
        """Enters once the member is working on every kind of request, and keeps them coming."""
        letters = reading([LETTERS[number % len(LETTERS)] for number in range(READS_PER_BATCH)])
        repeated = [("letters", letters)] * 2 + [("searches", reading([SEARCH] * SEARCHES_PER_BATCH))] * SEARCHERS
        with ExitStack() as stack:
            stack.callback(self.stops.set)
            abandon: Callable[[bytes, int], None] = partial(self._abandon, stack)
            for _ in range(STALLED_UPLOADS):
                abandon(b'{"resourceType": "Bundle",'.ljust(UPLOAD_BYTES // 2), UPLOAD_BYTES)
            for _ in range(UNREAD_BATCHES):
                abandon(letters, len(letters))
            clients = [in_background(partial(self._repeat, *each)) for each in repeated]
            eventually("an outcome of each of the greedy client's requests", lambda: require(
                {kind for kind, _ in list(self.outcomes)} == {"letters", "searches"}, self.outcomes), pause=POLL_SECONDS)
            yield
        for client in clients:
            client.result()

    def _abandon(self, stack: ExitStack, body: bytes, length: int) -> None:
        """Sends what it has of a request, and reads nothing. The member may close the connection at any time."""
        url = urlsplit(self.node.fhir)
        connection = stack.enter_context(closing(http.client.HTTPSConnection(url.netloc, timeout=COMMAND_SECONDS, context=self.connections.tls)))
        with suppress(OSError):
            connection.request("POST", f"/{self.base}", body, {
                "Authorization": f"Bearer {self.connections.token}", "Content-Type": fhir.MEDIA_TYPE, "Content-Length": str(length)})

    def _repeat(self, kind: str, body: bytes) -> None:
        with closing(self.connections.base(self.node, self.base, COMMAND_SECONDS)) as server:
            while not self.stops.is_set():
                try:
                    answer = server.post("", body)
                except OSError:
                    answer = fhir.Answer(0, {}, b"")
                self.outcomes[kind, answer.status] += 1
                if answer.status not in (0, 200, *REFUSALS):
                    raise Failure(f"a batch of {kind} got {answer.status}: {answer.body[:400]!r}")
                if answer.status != 200:
                    self.stops.wait(POLL_SECONDS)
