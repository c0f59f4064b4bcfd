"""A client that records its requests in a history."""

import itertools
from random import Random

from lib.cluster import Node

from .apis import API
from .model import History, Outcome, Read, Version, Write, now

PARTITIONS = [f"p{number}" for number in range(4)]
NAMES = [f"k{number}" for number in range(5)]
# Only `mark` writes this key of a partition.
MARKER = "marker"
_values = itertools.count(1)


def fresh_value() -> str:
    return f"w{next(_values)}"


def blank(partitions: list[str]) -> dict[str, Version | None]:
    """A read of these partitions that has found nothing."""
    return {f"{partition}/{name}": None for partition in partitions for name in (*NAMES, MARKER)}


class Client:
    """Its methods raise `Unavailable` or `Unexpected`, and a write then keeps its unknown outcome."""

    def __init__(self, api: API, history: History, chance: Random) -> None:
        self.api, self.history, self.chance = api, history, chance

    def random_request(self, node: Node) -> None:
        partition = self.chance.choice(PARTITIONS)
        first, second, third = (f"{partition}/{name}" for name in self.chance.sample(NAMES, 3))
        match self.chance.choice(("put", "put", "delete", "transaction", "swap", "get", "scan", "scan_all")):
            case "put":
                self.write(node, {first: fresh_value()})
            case "delete":
                self.write(node, {first: None})
            case "transaction":
                self.write(node, {first: fresh_value(), second: fresh_value(), third: None})
            case "swap":
                if version := self.get(node, first):
                    self.write(node, {first: fresh_value()}, {first: version.revision})
            case "get":
                self.get(node, first)
            case "scan":
                self.scan(node, partition)
            case "scan_all":
                self.scan_all(node)

    def write(self, node: Node, effects: dict[str, str | None], conditions: dict[str, int] | None = None) -> Write:
        write = Write(effects, now(), conditions or {})
        self.history.writes.append(write)
        write.revision = self.api.write(node, write)
        write.returned = now()
        write.outcome = Outcome.APPLIED if write.revision else Outcome.NO_EFFECT
        if not write.revision and not conditions:
            # Only the deletion of a missing key has no effect, so this response is a read.
            self.history.reads.append(Read(dict.fromkeys(effects), write.sent, write.returned))
        return write

    def mark(self, node: Node, partition: str) -> Write:
        return self.write(node, {f"{partition}/{MARKER}": fresh_value()})

    def get(self, node: Node, key: str) -> Version | None:
        sent = now()
        version = self.api.get(node, key)
        self.history.reads.append(Read({key: version}, sent, now()))
        return version

    def scan(self, node: Node, partition: str) -> None:
        self._record([partition], now(), self.api.scan(node, partition))

    def scan_all(self, node: Node) -> None:
        self._record(PARTITIONS, now(), self.api.scan_all(node, PARTITIONS))

    def _record(self, partitions: list[str], sent: int, present: dict[str, Version]) -> None:
        self.history.add_read(Read(blank(partitions) | present, sent, now()))
