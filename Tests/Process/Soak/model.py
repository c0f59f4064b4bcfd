"""What clients sent and received, and what the feed reported, for one keyspace from its creation to its deletion.

Times are microseconds since 1970. Clients and members share one clock, except that a fault puts some members ahead.
Every value is written by only one request.
"""

import time
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import NamedTuple

NEVER = 1 << 62
# Between two members: just below the limit of docs/operations/clocks.md.
SKEW_MAX = 980_000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# The user who runs reverts. No client writes as this user.
REVERTER = "root"


def now() -> int:
    return time.time_ns() // 1000


def format_time(moment: int) -> str:
    return (EPOCH + timedelta(microseconds=moment)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def parse_time(text: str) -> int:
    return (datetime.fromisoformat(text) - EPOCH) // timedelta(microseconds=1)


def partition_of(key: str) -> str:
    """Keys are `PARTITION/NAME`."""
    return key.partition("/")[0]


class Version(NamedTuple):
    revision: int
    value: str


class Change(NamedTuple):
    key: str
    revision: int
    value: str | None  # None for a deletion
    time: int = 0
    actor: str = ""
    transaction: bytes = b""
    transaction_size: int = 0  # 0 unless it wrote to several groups


class Outcome(Enum):
    # It may be applied once, at any time after it was sent, or never.
    UNKNOWN = "unknown"
    APPLIED = "applied"
    # Its condition failed, or it deleted a missing key.
    NO_EFFECT = "no effect"


@dataclass(eq=False)
class Write:
    """An atomic write within one partition. One that puts nothing deletes exactly one key."""

    effects: dict[str, str | None]
    sent: int
    # The revision that a key must have; 0 if it must be absent.
    conditions: dict[str, int] = field(default_factory=dict)
    outcome: Outcome = Outcome.UNKNOWN
    returned: int = NEVER
    revision: int = 0


@dataclass
class Read:
    """A linearizable read."""

    found: dict[str, Version | None]
    sent: int
    returned: int


@dataclass
class Revert:
    """Undoes the writes from `start` through `end` to keys with the prefix."""

    prefix: str
    start: int
    end: int
    sent: int
    # When the command succeeded.
    returned: int = NEVER
    # If given, only this user's writes are undone.
    actor: str | None = None

    def undoes(self, change: Change) -> bool:
        return self.start <= change.time <= self.end and self.actor in (None, change.actor)


@dataclass
class History:
    name: str
    is_sharded: bool = False
    # When its creation and its deletion were requested, and confirmed.
    created: tuple[int, int] = (0, 0)
    deleted: tuple[int, int] = (NEVER, NEVER)
    writes: list[Write] = field(default_factory=list)
    # Each within one domain.
    reads: list[Read] = field(default_factory=list)
    # Over several domains. Their parts are also in `reads`.
    wide_reads: list[Read] = field(default_factory=list)
    reverts: list[Revert] = field(default_factory=list)
    # In the order of their arrival.
    changes: list[Change] = field(default_factory=list)
    account_changes: list[Change] = field(default_factory=list)
    watched: list[Change] = field(default_factory=list)
    # `changes` has every change up to this time. A deletion ends the feed, so the last changes may be missing.
    complete_through: int = 0
    # The periods in which some members' clocks were ahead.
    skews: list[tuple[int, int]] = field(default_factory=list)

    def latest_timestamp(self, moment: int) -> int:
        """Of a write that had been made by this time."""
        return moment + SKEW_MAX * any(start <= moment <= end for start, end in self.skews)

    def add_read(self, read: Read) -> None:
        domains = {self.domain_of(key) for key in read.found}
        self.reads += [Read({key: version for key, version in read.found.items() if self.domain_of(key) == domain}, read.sent, read.returned)
                       for domain in domains]
        if len(domains) > 1:
            self.wide_reads.append(read)

    def domain_of(self, key: str) -> str:
        """Revisions are comparable within a domain: the keyspace, or one partition of a sharded keyspace."""
        return partition_of(key) if self.is_sharded else ""

    def changes_by_key(self) -> dict[str, list[Change]]:
        found: dict[str, list[Change]] = defaultdict(list)
        for change in self.changes:
            found[change.key].append(change)
        return found

    def state_at(self, moment: int) -> dict[str, Version]:
        last = {change.key: change for change in self.changes if change.time <= moment}
        return {key: Version(change.revision, change.value) for key, change in last.items() if change.value is not None}
