"""The bulk data of a long run: one keyspace of a constant size, which is overwritten and compacted all the time."""

import itertools
import threading
from collections.abc import Iterator
from random import Random
from typing import Any

import grpc
from lib.cluster import Node

from .connections import Connections
from .deployment import Deployment
from .timing import REQUEST_SECONDS
from .waiting import eventually, in_background

BALLAST = "ballast"
VALUE_BYTES, VALUES_PER_BATCH = 8 << 10, 32
BATCHES_PER_MEGABYTE = (1 << 20) // (VALUE_BYTES * VALUES_PER_BATCH)
# How often a run overwrites all of it, and compacts it.
PASSES, COMPACTIONS = 2, 100


def _records(batch: int, generation: int) -> dict[bytes, bytes]:
    chance = Random(f"{batch} {generation}")
    return {b"%08d/%02d" % (batch, number): chance.randbytes(VALUE_BYTES) for number in range(VALUES_PER_BATCH)}


class Ballast:
    def __init__(self, deployment: Deployment, connections: Connections, megabytes: int, seconds: float) -> None:
        """Returns once the data is loaded."""
        self.deployment, self.connections, self.chance = deployment, connections, Random(0)
        self.generations = [0] * (megabytes * BATCHES_PER_MEGABYTE)
        self.stops = threading.Event()
        for batch in range(len(self.generations)):
            self._write(batch)
        self.overwriting = in_background(lambda: self._overwrite(seconds))

    def _call(self, method: str, request: dict[str, Any]) -> Any:
        def attempt() -> Any:
            node = self.chance.choice(self.deployment.healthy)
            try:
                return self.connections.client(node, BALLAST).call(method, request, REQUEST_SECONDS)
            except grpc.RpcError as error:
                if method == "Compact" and error.code() == grpc.StatusCode.OUT_OF_RANGE:  # An earlier attempt has succeeded.
                    return None
                raise self.connections.classify(node, error) from None

        return eventually(f"a {method} of the ballast", attempt)

    def _write(self, batch: int) -> int:
        """The compare makes an attempt that arrives late harmless."""
        records = _records(batch, self.generations[batch])
        response = self._call("Txn", {"compare": [{"key": min(records), "version": self.generations[batch]}],
                                      "success": [{"request_put": {"key": key, "value": value}} for key, value in records.items()]})
        self.generations[batch] += 1
        return int(response["header"]["revision"])

    def _overwrite(self, seconds: float) -> None:
        writes = PASSES * len(self.generations)
        for number in itertools.count():
            if self.stops.wait(seconds / writes):
                return
            revision = self._write(number % len(self.generations))
            if number % max(1, writes // COMPACTIONS) == 0:
                self._call("Compact", {"revision": revision})

    def finish(self) -> None:
        self.stops.set()
        self.overwriting.result()

    def check(self, connections: Connections, node: Node) -> Iterator[str]:
        expected = (record for batch, count in enumerate(self.generations) for record in _records(batch, count - 1).items())
        found = ((row["key"], row["value"]) for row in connections.client(node, BALLAST).all(page=256))
        for wanted, present in itertools.zip_longest(expected, found):
            if wanted != present:
                yield f"the ballast at {node.name} differs at key {(wanted or present)[0].decode()}"
                return
