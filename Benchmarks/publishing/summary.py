"""The table that opens the benchmark page and the README's figures: throughput, latency, recovery and the national peak."""

from collections.abc import Collection

from suites.size_serving import NATIONAL_PEAK

from . import estimates
from .markdown import number, table
from .run import Run

OVERLOADED = "Queueing raises these latencies, and batching lowers the CPU per request."
# The suite that it needs, its subject, the anchor of its details, and its figures.
Row = tuple[str, str, str, str]


def throughput(run: Run) -> list[Row]:
    large, mix = run.of("national", " patients")[-1], run.one("size", "mix")
    if saturated := large.get("saturated"):
        cpu_us, load = saturated["cpu_us"], "saturated"
    else:
        busiest = large["highest"] if large["highest"]["rate"] else large
        cpu_us, load = busiest["cpu_us"], f"at {busiest['rate']:,.0f} requests a second"
    return [("national", "Requests a second for each core", "the-national-workload",
             f"**{number(1e6 / cpu_us)}**, counting the cores of all three members, {load}, with {large['patients']:,} patients"),
            ("size", "Requests a second for each core, on a slow disk", "ten-million-patients",
             f"**{number(1e6 / mix['cpu_us'])}** on one member, with {mix['patients']:,} patients")]


def latency(run: Run) -> list[Row]:
    large = run.of("national", " patients")[-1]
    warning = "" if large["holds"] else f". **That rate overloaded the machine.** {OVERLOADED}"
    return [("national", "Latency", "the-national-workload",
             f"**{number(large['p50_ms'])} ms** at p50 and **{number(large['p99_ms'])} ms** at p99, at {large['rate']:,g} requests a second{warning}")]


def recovery(run: Run) -> list[Row]:
    lost, offline = run.of("national", " patients")[-1]["zone_loss"], run.one("size", "offline")
    online = run.one("size", "online")
    return [("national", "Time to recover from a lost zone", "the-national-workload",
             f"The slowest request takes **{number(lost['slowest_ms'] / 1000)} s**"),
            ("size", "Time to restore a backup", "ten-million-patients",
             f"**{estimates.duration(offline['seconds'])}** for {offline['patients']:,} patients, until searches work. Online, it takes {estimates.duration(online['seconds'])}")]


def national_peak(run: Run) -> list[Row]:
    nation, thread = estimates.size_nation(run), run.one("size", "mix")["busiest_thread_percent"]
    warning = (f". The busiest thread would need {number(thread)}% of a core, so this relies on larger thread pools, whose gain is not measured"
               if thread > 100 else "")
    return [("size", "Cost of the national peak", "sizing",
             (f"**An estimate, not a measurement:** three members, each with **{nation.cores} cores, {nation.memory_gb:,} GB of memory and "
              f"{nation.disk_gb:,} GB of disk**, serve {NATIONAL_PEAK:,} requests a second for {estimates.PATIENTS:,} patients. "
              f"An offline restore takes {estimates.duration(nation.offline_seconds)}{warning}"))]


def text(run: Run, page: str = "", disturbed: Collection[str] = ()) -> str:
    """The subjects link to the sections of `page`. The figures of `disturbed` suites are left out, and those suites are named."""
    rows = [*throughput(run), *latency(run), *recovery(run), *national_peak(run)]
    shown = [[f"[{subject}]({page}#{anchor})", figures] for suite, subject, anchor, figures in rows if suite not in disturbed]
    left_out = [f"`bench {suite}`" for suite in dict.fromkeys(row[0] for row in rows) if suite in disturbed]
    parts = [table(["Measure", "Figure"], shown, 2)] if shown else []
    if left_out:
        parts.append(f"The figures of {' and '.join(left_out)} are left out, because other work disturbed the measurement.")
    return "\n\n".join(parts)


def readme(run: Run) -> str:
    """It has no figure from a suite that other work disturbed."""
    disturbed = run.provisional_suites()
    chart = "\n\n![Latency of the national workload while a zone is lost and returns, and after a restore](docs/images/national-latency.svg)"
    return text(run, "docs/benchmarks.md", disturbed) + ("" if "national" in disturbed else chart)
