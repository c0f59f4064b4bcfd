"""Checks a history. The feed proposes an order of the writes, and every response must agree with that order."""

import heapq
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby

from .check_moments import check_moments
from .check_reverts import check_reverts
from .check_transactions import check_transactions
from .model import NEVER, REVERTER, Change, History, Outcome, Read, Version, Write

# How far a timestamp may lie outside its request, in microseconds.
TIMESTAMP_SLACK = 50_000


def check_histories(histories: list[History]) -> list[str]:
    """The problems of all keyspaces, which are given in the order of their creation."""
    problems = []
    for index, history in enumerate(histories):
        earlier = [other for other in histories[:index] if other.name == history.name]
        # A delayed request can reach the next keyspace of the same name.
        delayed = [write for other in earlier for write in other.writes if write.outcome is Outcome.UNKNOWN]
        found = list(_check_feed(history)) or [*_check_requests(history, delayed), *check_moments(history),
                                               *check_transactions(history), *check_reverts(history)]
        problems += [f"{history.name}: {problem}" for problem in (*found, *_check_watch(history), *_check_reuse(history, earlier))]
    return problems


def _check_feed(history: History) -> Iterator[str]:
    last: dict[str, int] = defaultdict(int)
    seen = set()
    for change in history.changes:
        domain = history.domain_of(change.key)
        if change.revision < last[domain] or (change.key, change.revision) in seen:
            yield f"the feed repeated or reordered {change}, after revision {last[domain]}"
        last[domain] = change.revision
        seen.add((change.key, change.revision))


def _check_watch(history: History) -> Iterator[str]:
    """Either stream may have ended earlier than the other."""
    for fed, watched in zip(history.changes, history.watched):
        if (fed.key, fed.revision, fed.value) != (watched.key, watched.revision, watched.value):
            yield f"the watch reported {watched} where the feed reported {fed}"
            return


def _check_reuse(history: History, earlier: list[History]) -> Iterator[str]:
    used = [*(change.revision for other in earlier for change in other.changes),
            *(write.revision for other in earlier for write in other.writes)]
    first = min((change.revision for change in history.changes), default=NEVER)
    if used and first <= max(used):
        yield f"revision {first} is reused: an earlier keyspace of this name reached {max(used)}"


def _check_requests(history: History, delayed: list[Write]) -> Iterator[str]:
    writes = [*delayed, *history.writes]
    for domain in sorted({history.domain_of(key) for key in _keys(history)}):
        order = _Order(history, [write for write in writes if history.domain_of(min(write.effects)) == domain])
        changes = (change for change in history.changes if history.domain_of(change.key) == domain)
        for revision, group in groupby(changes, lambda change: change.revision):
            yield from order.apply(revision, list(group))
        yield from order.lost_writes(history.complete_through)
        yield from order.check_real_time([read for read in history.reads if history.domain_of(min(read.found)) == domain
                                          and read.returned <= history.complete_through])


def _keys(history: History) -> set[str]:
    return {*(change.key for change in history.changes), *(key for write in history.writes for key in write.effects),
            *(key for read in history.reads for key in read.found)}


class _Order:
    """The writes of one domain in the order of their revisions."""

    def __init__(self, history: History, writes: list[Write]) -> None:
        self.history, self.writes = history, writes
        self.by_value = {value: write for write in writes for value in write.effects.values() if value is not None}
        self.applied: dict[Write, int] = {}
        self.states: list[tuple[int, dict[str, Version]]] = [(0, {})]

    def apply(self, revision: int, changes: list[Change]) -> Iterator[str]:
        before = self.states[-1][1]
        after = {key: version for key, version in before.items() if all(change.key != key for change in changes)}
        after |= {change.key: Version(revision, change.value) for change in changes if change.value is not None}
        self.states.append((revision, after))
        if changes[0].actor == REVERTER:
            return
        write = self._author(revision, changes)
        if write is None:
            yield f"no client requested {changes}"
            return
        if write in self.applied:
            yield f"applied twice, at {self.applied[write]} and {revision}: {write}"
        self.applied[write] = revision
        if write.outcome is Outcome.NO_EFFECT or write.revision not in (0, revision):
            yield f"applied at {revision}, which contradicts its response: {write}"
        effects = {key: value for key, value in write.effects.items() if value is not None or key in before}
        if effects != {change.key: change.value for change in changes}:
            yield f"not atomic: {write} made {changes}"
        if any((before[key].revision if key in before else 0) != wanted for key, wanted in write.conditions.items()):
            yield f"applied at {revision} although its condition was false: {write}"
        if not write.sent - TIMESTAMP_SLACK <= changes[0].time <= self.history.latest_timestamp(write.returned) + TIMESTAMP_SLACK:
            yield f"the timestamp of {changes[0]} is outside its request: {write}"

    def _author(self, revision: int, changes: list[Change]) -> Write | None:
        for change in changes:
            if change.value is not None:
                return self.by_value.get(change.value)
        # A deletion has no value that names its request. Of those with an unknown outcome, the earliest fits best.
        deletions = [write for write in self.writes if write.effects == {changes[0].key: None} and write not in self.applied]
        unknown = [write for write in deletions if write.outcome is Outcome.UNKNOWN]
        return (next((write for write in deletions if write.revision == revision), None)
                or min(unknown, key=lambda write: write.sent, default=None))

    def lost_writes(self, through: int) -> Iterator[str]:
        for write in self.writes:
            if write.outcome is Outcome.APPLIED and write.returned <= through and write not in self.applied:
                yield f"an acknowledged write is lost: {write}"

    def check_real_time(self, reads: list[Read]) -> Iterator[str]:
        """A request must take effect after all that had returned when it was sent.

        Each read is placed at the earliest revision that fits it, which constrains later requests least.
        """
        requests: list[Read | Write] = [*reads, *self.applied]
        in_flight: list[tuple[int, int]] = []
        floor = 0
        for request in sorted(requests, key=lambda request: request.sent):
            while in_flight and in_flight[0][0] < request.sent:
                floor = max(floor, heapq.heappop(in_flight)[1])
            if isinstance(request, Write):
                position = self.applied[request]
                if position <= floor:
                    yield f"applied at {position}, but revision {floor} was visible before it was sent: {request}"
            else:
                later = self.states[bisect_left(self.states, floor, key=lambda state: state[0]):]
                position = next((revision for revision, state in later
                                 if all(state.get(key) == version for key, version in request.found.items())), -1)
                if position < 0:
                    yield f"a stale or invented read: no state from revision {floor} on matches {request}"
            heapq.heappush(in_flight, (request.returned, position))
