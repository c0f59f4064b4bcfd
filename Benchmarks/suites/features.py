"""The CPU of each feature on one member, with an input and a tenfold one, ranked by its distance from the least that its work could cost."""

import argparse
import resource
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from lib.cluster import ClusterError

from . import features_rows, stores
from .features_member import Member
from .features_rows import Row
from .progress import say
from .results import Results, table

SHARED = ("quick",)
SIZE_MIN, IDLE_SECONDS = 30, 0.5
# A member fills its caches in the first call. That call is the figure only if it takes so long that this cannot matter.
WARM_UP_SECONDS_MAX = 1.0
# A write row adds data at each call, so its repetitions are limited.
CALLS_MAX = 25

Cost = dict[str, float]


def size(text: str) -> int:
    if not SIZE_MIN <= int(text) <= 1000:
        raise argparse.ArgumentTypeError(f"choose from {SIZE_MIN} to 1000")
    return int(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--size", type=size, help="patients of the small input (500; quick: 30)")
    parser.add_argument("--only", type=lambda text: text.split(","), default=[""],
                        help="the rows whose feature or interface has one of these texts, with commas")


def used(member: Member) -> Cost:
    """In seconds, since any fixed time. The CLI's are those of all ended child processes."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return {"server": stores.precise_cpu(member.node.pid) if member.node.pid else 0, "cli": children.ru_utime + children.ru_stime,
            "elapsed": time.monotonic()}


def call(member: Member, row: Row) -> Cost:
    if row.prepare:
        row.prepare()
    before = used(member)
    count = row.call()
    after = used(member)
    if count != row.count:
        raise ClusterError(f"the response counts {count} instead of {row.count}")
    return {name: after[name] - before[name] for name in after}


def cost(member: Member, row: Row, seconds: float, idle_share: float) -> Cost:
    """The median call's milliseconds, without the member's idle work."""
    calls = [call(member, row)]
    if calls[0]["elapsed"] < WARM_UP_SECONDS_MAX:
        calls, deadline = [], time.monotonic() + seconds
        while not calls or time.monotonic() < deadline and len(calls) < CALLS_MAX:
            calls.append(call(member, row))
    median = sorted(calls, key=lambda each: each["server"] + each["cli"])[len(calls) // 2]
    median["server"] = max(0, median["server"] - idle_share * median["elapsed"])
    return {name: 1000 * value for name, value in median.items()}


def measure(options: argparse.Namespace, results: Results, patients: int) -> tuple[dict[str, Cost], list[tuple[Row, float]]]:
    """The cost of each row with its floor, and the CPU of each unit of the floors."""
    seconds = 0.02 if options.quick else 0.3
    with closing(Member(options.dir / str(patients), options.bin, patients)) as member:
        reads, writes = ([row for row in rows(member) if any(text in row.name for text in options.only)]
                         for rows in (features_rows.reads, features_rows.writes))
        if not reads + writes:
            raise ClusterError(f"--only {','.join(options.only)} selects no row")
        say(f"Loading {patients:,} patients")
        member.load()
        stores.cpu_at_rest([member.node], "spined")
        before = used(member)["server"]
        time.sleep(IDLE_SECONDS)
        idle_share = (used(member)["server"] - before) / IDLE_SECONDS

        def measure_rows(rows: list[Row]) -> Iterator[tuple[Row, Cost]]:
            for row in rows:
                try:
                    yield row, cost(member, row, seconds, idle_share)
                except ClusterError as error:
                    results.failed(f"{row.name} with {patients:,} patients: {error}")

        say("Measuring reads")
        costs = list(measure_rows(reads))
        units = [(unit, cpu(cost(member, unit, 2 * seconds, idle_share)) / unit.count) for unit in features_rows.units(member)]
        say("Measuring writes")
        costs += measure_rows(writes)
    shutil.rmtree(member.folder)
    return {row.name: found | {"floor": sum(row.least_work.get(unit.feature, 0) * each for unit, each in units)}
            for row, found in costs}, units


def cpu(cost: Cost) -> float:
    return cost["server"] + cost["cli"]


def run(options: argparse.Namespace, results: Results) -> None:
    patients = options.size or (SIZE_MIN if options.quick else 500)
    (small, _), (large, units) = (measure(options, results, each) for each in (patients, 10 * patients))
    lines: list[list[Any]] = []
    for name in (name for name in large if name in small):
        growth, distance = cpu(large[name]) / cpu(small[name]), cpu(large[name]) / large[name]["floor"]
        results.add(name, patients=patients, small_ms=small[name], large_ms=large[name], growth=growth, distance=distance)
        lines.append([name, *(each[name][part] or None for each in (small, large) for part in ("server", "cli")),
                      large[name]["elapsed"], growth, large[name]["floor"], distance])
    results.print_context()
    print(f"Milliseconds of CPU with {patients:,} and {10 * patients:,} patients. Elapsed time, floor and distance are those of the larger.\n")
    table(["feature", "server", "CLI", "server, ×10", "CLI, ×10", "elapsed", "growth", "floor", "distance"],
          sorted(lines, key=lambda line: -line[-1]))
    print("A floor is the sum of the units of work that the feature cannot avoid:\n")
    table(["unit", "measured as", "CPU, µs"], [[unit.feature, unit.interface, 1000 * each] for unit, each in units])
