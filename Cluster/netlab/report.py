"""The figures of a trial, and the table of all trials."""

import statistics
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from .operations import Operation


@dataclass
class Figures:
    longest_gap_ms: int  # without an acknowledged write in any zone
    longest_gap_by_zone_ms: dict[str, int]
    median_write_ms: float | None  # of the writes that were sent during the fault
    outcomes: dict[str, int]
    errors: dict[str, int]


@dataclass
class Result:
    fault: str
    store: str
    evidence: str = ""
    recovered_during_fault: bool = True
    apis: dict[str, Figures] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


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


def table(results: Sequence[Result]) -> str:
    """Markdown, so that it can be pasted into the docs."""
    by_trial = {(result.fault, result.store): result for result in results}

    def cell(fault: str, store: str, api: str) -> str:
        result = by_trial.get((fault, store))
        if result is None:
            return "not measured"
        if result.problems:
            return "FAILED"
        found = result.apis[api]
        if not result.recovered_during_fault:
            return f"{found.longest_gap_ms:,} (until healed)"
        return f"{found.longest_gap_ms:,} ({'-' if found.median_write_ms is None else found.median_write_ms})"

    rows = [["Fault", "Key-value", "FHIR", "etcd key-value"]]
    rows += [[fault, cell(fault, "spine", "kv"), cell(fault, "spine", "fhir"), cell(fault, "etcd", "kv")]
             for fault in dict.fromkeys(result.fault for result in results)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    rows.insert(1, ["-" * widths[0], *("-" * (width - 1) + ":" for width in widths[1:])])
    lines = [" | ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) for row in rows]
    return "\n".join(["Longest time without an acknowledged write (median write latency), in milliseconds:", "",
                      *(f"| {line} |" for line in lines)])
