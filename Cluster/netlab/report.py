"""The figures of a trial, and the tables of all trials."""

import statistics
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from .operations import APIS, Operation
from .readiness import RATIO_TARGET, SETTLING_SECONDS, Latency


@dataclass
class Figures:
    longest_gap_ms: int  # without an acknowledged write in any zone
    longest_gap_by_zone_ms: dict[str, int]
    median_write_ms: float | None  # of the writes that were sent during the fault
    outcomes: dict[str, int]
    errors: dict[str, int]
    ready_members: dict[str, Latency] = field(default_factory=dict)  # by zone, under a lasting fault


@dataclass
class Result:
    fault: str
    store: str
    evidence: str = ""
    recovered_during_fault: bool = True
    apis: dict[str, Figures] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)  # of the readiness checks


def longest_gap_ms(writes: Sequence[Operation], began: float, ended: float) -> int:
    times = sorted(write.completed for write in writes if began < write.completed < ended)
    return round(1000 * max(later - earlier for earlier, later in pairwise([began, *times, ended])))


def figures(operations: Sequence[Operation], began: float, healed: float, ended: float) -> Figures:
    writes = [operation for operation in operations if operation.is_acknowledged_write]
    latencies = [1000 * (write.completed - write.invoked) for write in writes if began <= write.invoked < healed]
    return Figures(
        longest_gap_ms(writes, began, ended),
        {zone: longest_gap_ms([write for write in writes if write.zone == zone], began, ended)
         for zone in sorted({operation.zone for operation in operations})},
        round(statistics.median(latencies), 1) if latencies else None,
        dict(Counter(f"{operation.kind} {operation.outcome}" for operation in operations)),
        dict(Counter(operation.error for operation in operations if operation.error).most_common(10)))


def tables(results: Sequence[Result]) -> str:
    """Markdown, so that it can be pasted into the docs."""
    def worst_member(result: Result, found: Figures) -> str:
        return f"{max(found.longest_gap_by_zone_ms.values()):,}"

    def any_member(result: Result, found: Figures) -> str:
        if not result.recovered_during_fault:
            return f"{found.longest_gap_ms:,} (until healed)"
        return f"{found.longest_gap_ms:,} ({'-' if found.median_write_ms is None else found.median_write_ms})"

    return "\n\n".join([
        "Longest time without an acknowledged write at the worst member, in milliseconds:", _gaps(results, worst_member),
        "Longest time without one at any member (median write latency), in milliseconds:", _gaps(results, any_member),
        *_ratios(results)])


def _gaps(results: Sequence[Result], describe: Callable[[Result, Figures], str]) -> str:
    by_trial = {(result.fault, result.store): result for result in results}

    def cell(fault: str, store: str, api: str) -> str:
        result = by_trial.get((fault, store))
        if result and result.problems:
            return "FAILED"
        return describe(result, result.apis[api]) if result and api in result.apis else "-"

    return _markdown(["Fault", *APIS.values(), "etcd"], [
        [fault, *(cell(fault, "spine", api) for api in APIS), cell(fault, "etcd", "kv")]
        for fault in dict.fromkeys(result.fault for result in results)])


def _ratios(results: Sequence[Result]) -> list[str]:
    def cell(latency: Latency | None) -> str:
        return f"{latency.ratio:.1f} ({latency.p99_ms:,.0f})" if latency else "not ready"

    measured = [result for result in results if result.store == "spine" and any(found.ready_members for found in result.apis.values())]
    ratios = [latency.ratio for result in measured for found in result.apis.values() for latency in found.ready_members.values()]
    if not ratios:
        return []
    rows = [[f"{result.fault}, {zone}", *(cell(result.apis[api].ready_members.get(zone)) for api in APIS)]
            for result in measured for zone in result.apis["kv"].longest_gap_by_zone_ms]
    return [f"Each ready member's p99 after {SETTLING_SECONDS} s, as a multiple of its healthy one (and in milliseconds):",
            _markdown(["Fault and zone", *APIS.values()], rows),
            f"{sum(ratio <= RATIO_TARGET for ratio in ratios)} of {len(ratios)} are within the target of {RATIO_TARGET}."]


def _markdown(header: list[str], body: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(header, *body, strict=True)]
    rows = [header, ["-" * widths[0], *("-" * (width - 1) + ":" for width in widths[1:])], *body]
    return "\n".join(f"| {' | '.join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])])} |" for row in rows)
