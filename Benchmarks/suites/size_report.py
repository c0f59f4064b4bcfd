"""The figures and targets of the size benchmark, for its output and for the published page."""

from typing import Any

from .national_phases import Figures
from .national_report import figure
from .size_cluster import CACHE_SHARE
from .size_serving import CLIENTS, NATIONAL_PEAK, SEARCHES

PATIENTS = 10_000_000
RESTORES = ("offline", "online")
BULK = {"member": "Adding a second member", "backup": "Backup", "offline": "Offline restore", "online": "Online restore", "first-load": "First load"}
# The phase and the name of each figure.
ROWS = {
    "Load by transactions, s": "load.seconds", "Load: CPU, s": "load.cpu", "Load: bytes written per patient": "load.written_bytes",
    "Load: peak memory, MiB": "load.peak_mib", "Load: cache, % of the final state": "load.cache_percent",
    "Load: most compactions pending, MiB": "load.backlog_mib", "Load: compaction after the last write, s": "load.settling_seconds",
    "State per patient, with prescriptions and indexes, bytes": "prescriptions.state_bytes",
    "Cache, MiB": "mix.cache_mib", "Cache, % of the state": "mix.cache_percent",
    f"PDS reads a second, {CLIENTS} clients": "reads.rate", "Table reads per PDS read": "reads.table_reads",
    "Bytes read per PDS read while the cache fills": "reads.cold_table_bytes",
    **{f"Results of a search by `family` and `{name}`, {title}": f"searches.{name}_{size}_results"
       for name in SEARCHES for size, title in (("tenth", "a tenth of the patients"), ("full", "all patients"))},
    "Mix: CPU per request, µs": "mix.cpu_us", "Mix: table reads per request": "mix.table_reads", "Mix: retries": "mix.retries",
    "Mix: most table reads in flight": "mix.peak_in_flight", "Mix: peak memory, MiB": "mix.peak_mib",
    "Mix: busiest thread": "mix.busiest_thread", f"Its CPU at {NATIONAL_PEAK:,} requests a second, % of a core": "mix.busiest_thread_percent",
    "Mix in memory: table reads per request": "memory.table_reads", "Mix in memory: bytes from the device per request": "memory.device_bytes",
    **{f"{BULK[kind]} until the first PDS read, s": f"{kind}.first_read_seconds" for kind in RESTORES},
    "Verification of a restored index, in the background, s": "offline.verification_seconds",
    **{f"{title}{what}": f"{phase}.{name}" for phase, title in BULK.items() for what, name in (
        (", s", "seconds"), (": peak memory of a member, MiB", "peak_mib"), (": peak memory of `spinectl`, MiB", "spinectl_peak_mib"))}}

# The title, the unit, the figure, its baseline, and the sign and limit of their ratio.
Comparison = tuple[str, str, Any, Any, str, float]


def rows(done: dict[str, Figures]) -> list[list[Any]]:
    return [[title, value] for title, path in ROWS.items() if (value := figure(done, path)) is not None]


def comparisons(done: dict[str, Figures], patients: int) -> list[Comparison]:
    """A figure is None if its phase has not succeeded."""
    def of(path: str) -> Any:
        return figure(done, path)

    def per_result(search: str) -> float | None:
        results = of(f"searches.{search}_results")
        return of(f"searches.{search}_cpu_us") / results if results else None

    loading = of("load.cpu") + of("prescriptions.cpu") if {"load", "prescriptions"} <= done.keys() else None
    return [
        ("Bytes read per PDS read ÷ 64 KiB", "bytes", of("reads.table_bytes"), 65_536, "<=", 1),
        (f"Load rate in the last {patients // 10:,} ÷ the first", "a second", of("load.last_rate"), of("load.first_rate"), ">=", 0.6),
        (f"Load rate in the last {patients // 10:,} ÷ the first, repeated in turns with it", "a second", of("load.last_rate"), of("load.repeated_first_rate"), ">=", 0.6),
        ("Rate of the mix on the slow disk ÷ with the data in memory", "a second", of("mix.rate"), of("memory.rate"), ">=", 0.5),
        *((f"CPU of an {kind} restore until searches work ÷ loading by transactions", "s", of(f"{kind}.cpu"), loading, "<=", 0.2)
          for kind in RESTORES),
        ("Offline restore until searches work ÷ `age`, `zstd` and `tar`", "s", of("offline.seconds"), of("pipeline.pipeline_restore"), "<=", 3),
        ("Online restore until searches work ÷ the offline one", "s", of("online.seconds"), of("offline.seconds"), "<=", 1.6),
        ("Adding a second member ÷ an offline restore", "s", of("member.seconds"), of("offline.seconds"), "<=", 1),
        ("First load's rate ÷ PostgreSQL's", "a second", of("first-load.rate"), of("postgresql.rate"), ">=", 1.5),
        *((f"CPU per result of `Patient?family=…&{name}=…` ÷ with a tenth of the patients", "µs", per_result(f"{name}_full"),
           per_result(f"{name}_tenth"), "<=", 1.2) for name in SEARCHES)]


def caveats(done: dict[str, Figures], patients: int) -> list[str]:
    """Where the run was easier than the targets assume."""
    notes = []
    if patients < PATIENTS:
        notes.append(f"**The targets are stated for {PATIENTS:,} patients**, and this run has {patients:,}.")
    notes += [f"**The cache in `{phase}` is {own['cache_percent']:,.1f}% of the state, not {CACHE_SHARE:.0%}**: its minimum is {own['cache_mib']:g} MiB."
              for phase, own in done.items() if own.get("is_cache_at_minimum")]
    # The device also supplies pages of the program.
    if (read := min(figure(done, f"memory.{source}_bytes") or 0 for source in ("device", "table"))) > 1024:
        notes.append(f"**The data did not fit in memory**: that mix read {read:,.0f} bytes per request from the device.")
    return notes
