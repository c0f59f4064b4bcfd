"""What the clients of a load balancer would get: the requests that went to a member while it said that it was ready."""

import math
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from .operations import Operation

# The cluster has this long to work around a lasting fault.
SETTLING_SECONDS = 10
RATIO_TARGET = 2
POLL_SECONDS = 1
# Fewer requests do not show that a member has stopped serving.
REQUESTS_MIN = 4
BASELINE_ATTEMPTS = 5


@dataclass
class Window:
    polls: list[tuple[float, set[str]]]  # when each round of polls began, and the zones whose member was ready
    ended: float
    refusals: dict[str, str] = field(default_factory=dict)  # by zone, the last reason why its member was not ready

    def admitted(self, operations: Sequence[Operation], zone: str) -> list[Operation]:
        def was_ready(moment: float) -> bool:
            latest = bisect_right(self.polls, moment, key=lambda poll: poll[0]) - 1
            return latest >= 0 and moment < self.ended and zone in self.polls[latest][1]

        return [operation for operation in operations if operation.zone == zone and was_ready(operation.invoked)]


@dataclass
class Latency:
    """Of one API at one member."""

    healthy_p99_ms: float
    p99_ms: float
    ratio: float
    requests: int
    failed: int


def observe(checks: Mapping[str, Callable[[], str | None]], seconds: float) -> Window:
    """`checks` has the readiness check of each zone's member, which returns the reason if the member is not ready."""
    polls, end = [], time.monotonic() + seconds
    refusals: dict[str, str] = {}
    with ThreadPoolExecutor(len(checks)) as pool:
        while (began := time.monotonic()) < end:
            verdicts = {zone: pool.submit(check) for zone, check in checks.items()}
            refused = {zone: reason for zone, verdict in verdicts.items() if (reason := verdict.result())}
            polls.append((began, set(checks) - set(refused)))
            refusals |= refused
            time.sleep(max(0, began + POLL_SECONDS - time.monotonic()))
    return Window(polls, time.monotonic(), refusals)


def baseline(measure: Callable[[], Window]) -> Window:
    """The first window in which every member is ready at some time, or else the last attempt. It has the refusals of all.

    A member that is never ready in it gets no ratio under the fault.
    """
    refusals: dict[str, str] = {}
    for _ in range(BASELINE_ATTEMPTS):
        window = measure()
        refusals |= window.refusals
        if all(any(zone in ready for _, ready in window.polls) for zone in window.refusals):
            break
    return replace(window, refusals=refusals)


def p99_ms(operations: Sequence[Operation], timeout_seconds: float) -> float:
    """By nearest rank. A failed request counts as a timeout, so that a quick refusal cannot improve the figure."""
    seconds = sorted(max(o.completed - o.invoked, timeout_seconds if o.error else 0) for o in operations)
    return 1000 * seconds[math.ceil(0.99 * len(seconds)) - 1]


def latencies(operations: Sequence[Operation], healthy: Window, faulty: Window, timeout_seconds: float) -> dict[str, Latency]:
    """By zone, for the operations of one API. A member that was never ready has none."""
    found = {}
    for zone in sorted({operation.zone for operation in operations}):
        before, during = healthy.admitted(operations, zone), faulty.admitted(operations, zone)
        if before and during:
            usual, present = p99_ms(before, timeout_seconds), p99_ms(during, timeout_seconds)
            found[zone] = Latency(round(usual, 1), round(present, 1), round(present / usual, 2), len(during),
                                  sum(bool(operation.error) for operation in during))
    return found


def problems(operations: Sequence[Operation], faulty: Window) -> Iterator[str]:
    if not any(ready for _, ready in faulty.polls):
        yield f"no member was ready {SETTLING_SECONDS} s into the fault"
    for api, zone, is_read in sorted({(o.api, o.zone, o.kind == "read") for o in operations}):
        sent = [o for o in faulty.admitted(operations, zone) if o.api == api and (o.kind == "read") == is_read]
        errors = [operation.error for operation in sent if operation.error]
        if len(sent) >= REQUESTS_MIN and 2 * len(errors) > len(sent):
            yield (f"{api}: the member in {zone} was ready, but {len(errors)} of its {len(sent)} "
                   f"{'reads' if is_read else 'writes'} failed: {errors[-1]}")
