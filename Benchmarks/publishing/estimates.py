"""Estimates from a run's figures: a cluster for the whole country, and the recovery times of 2 TB."""

import math
from dataclasses import dataclass

from suites.size_serving import NATIONAL_PEAK

from .markdown import number, table
from .run import Line, Run

PATIENTS = 90_000_000
CPU_UTILISATION = 0.5
# The rest is for compactions and snapshots.
DISK_UTILISATION = 0.5
# The default of `spined --cache-bytes`, as a share of the memory.
CACHE_SHARE_OF_MEMORY = 0.25
# The runbook's example: 64 shards with three replicas on 24 members, of which two cores each do the work.
DATA_GB, MEMBER_GB, WORKING_CORES, FIRST_SHARD_GB = 2_000, 250, 24 * 2, 250 / 8


@dataclass
class Sizing:
    """Of a member that holds all patients and serves the whole peak."""

    cores: int
    memory_gb: int
    disk_gb: int
    table_reads_per_second: float
    offline_seconds: float
    online_seconds: float


def size_nation(run: Run) -> Sizing:
    mix = run.one("size", "mix")
    loaded = (run.of("size", "prescriptions") or [mix])[0]
    scale, state_gb = PATIENTS / mix["patients"], loaded["state_bytes"] * PATIENTS / 1e9
    cache_gb, other_gb = state_gb * mix["cache_percent"] / 100, (mix["peak_mib"] - mix["cache_mib"]) * 2**20 / 1e9
    return Sizing(math.ceil(mix["cpu_us"] / 1e6 * NATIONAL_PEAK / CPU_UTILISATION), math.ceil(max(cache_gb / CACHE_SHARE_OF_MEMORY, cache_gb + other_gb)),
                  math.ceil(state_gb / DISK_UTILISATION), mix["table_reads"] * NATIONAL_PEAK,
                  run.one("size", "offline")["seconds"] * scale, run.one("size", "online")["seconds"] * scale)


def duration(seconds: float) -> str:
    if seconds < 90:
        return f"{seconds:.0f} s"
    if seconds < 5400:
        return f"{round(seconds / 60)} minutes"
    return f"{seconds / 3600:.1f} hours" if seconds < 36_000 else f"{seconds / 3600:,.0f} hours"


def recovery_times(points: Line, restore: Line, fhir: list[Line]) -> str:
    """`fhir` has the restores of `size`."""
    point = points["point, CPU s"] / points["values, MB"] * 1000
    online = restore["online_restore"] / restore["megabytes"] * 1000
    full_gb, differential_gb = (DATA_GB * points[f"{kind}, MB"] / points["values, MB"] for kind in ("point", "differential"))
    return table(["Step", "Measured rate", "Estimate"], [
        [f"Full point, {full_gb / 1000:.1f} TB", f"{number(point)} CPU-seconds per GB, over all replicas",
         duration(point * DATA_GB / WORKING_CORES)],
        ["Restore `--by-members`, until full service", f"{number(online)} s per GB on a member", duration(online * MEMBER_GB)],
        ["The same until a `--first` keyspace of 250 GB in eight shards serves", "The same", duration(online * FIRST_SHARD_GB)],
        ["Restore through one `spinectl`", "The same", f"Up to {duration(online * DATA_GB)}"],
        *([f"{own['case'].capitalize()} restore of {PATIENTS:,} patients in one FHIR base, until searches work",
           f"{number(own['seconds'])} s for {own['patients']:,}", duration(own["seconds"] * PATIENTS / own["patients"])]
          for own in fhir)], 2) + f"\n\nA differential point after 1% changed has about {differential_gb:,.0f} GB."
