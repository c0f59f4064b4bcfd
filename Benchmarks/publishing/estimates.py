"""Estimates from a run's figures: a cluster for the whole country, and the recovery times of 2 TB."""

import math
from dataclasses import dataclass

from .markdown import number, table
from .run import Line

PATIENTS, REQUESTS_PER_SECOND = 90_000_000, 3_500
# Once a zone is lost.
SERVING_MEMBERS, CPU_UTILISATION = 2, 0.5
# The rest is for compactions and snapshots.
DISK_UTILISATION = 0.5
# The runbook's example: 64 shards with three replicas on 24 members, of which two cores each do the work.
DATA_GB, MEMBER_GB, WORKING_CORES, FIRST_SHARD_GB, FHIR_GB = 2_000, 250, 24 * 2, 250 / 8, 230


@dataclass
class Estimate:
    rate: float
    measured_cpu_us: float
    """Of a request at that rate, over all members."""
    cpu_us: float

    @property
    def busy_cores(self) -> float:
        return self.cpu_us * REQUESTS_PER_SECOND / 1e6

    @property
    def member_cores(self) -> int:
        return math.ceil(self.busy_cores / SERVING_MEMBERS / CPU_UTILISATION)


@dataclass
class Sizing:
    growth: float
    """Of a request's CPU, from the smaller population to the larger."""
    estimates: list[Estimate]
    """From the fixed rate and, if another rate holds, from the highest."""
    state_gb: float

    @property
    def disk_gb(self) -> int:
        return math.ceil(self.state_gb / DISK_UTILISATION)


def held_rates(size: Line) -> dict[float, float]:
    """The CPU of a request at each rate that held."""
    return {step["rate"]: step["cpu_us"] for step in size.get("highest", {}).get("steps", []) if step["holds"]}


def steepest_growth(small: Line, large: Line) -> tuple[float, float, float]:
    """The rate at which the larger population costs most against the smaller, and the CPU of a request with each.

    Wake-ups dilute the growth at a low rate, so all rates that held at both sizes count.
    """
    before, after = held_rates(small), held_rates(large)
    pairs = [(large["rate"], large["cpu_us"], small["cpu_us"]), *((rate, after[rate], before[rate]) for rate in after if rate in before)]
    return max(pairs, key=lambda pair: pair[1] / pair[2])


def size_nation(small: Line, large: Line) -> Sizing:
    _, after, before = steepest_growth(small, large)
    growth = max(1, after / before)
    factor = growth ** math.log(PATIENTS / large["patients"], large["patients"] / small["patients"])
    measured = {each["rate"]: each["cpu_us"] for each in (large, large["highest"]) if each["rate"]}
    return Sizing(growth, [Estimate(rate, cpu, cpu * factor) for rate, cpu in measured.items()],
                  large["state_bytes"] * PATIENTS / 1e9)


def duration(seconds: float) -> str:
    if seconds < 5400:
        return f"{max(2, round(seconds / 60))} minutes"
    return f"{seconds / 3600:.1f} hours" if seconds < 36_000 else f"{seconds / 3600:,.0f} hours"


def recovery_times(points: Line, restore: Line, fhir: Line) -> str:
    point = points["point, CPU s"] / points["values, MB"] * 1000
    online = restore["online_restore"] / restore["megabytes"] * 1000
    base = fhir["online FHIR restore, s"] / fhir["FHIR JSON, MB"] * 1000
    full_gb, differential_gb = (DATA_GB * points[f"{kind}, MB"] / points["values, MB"] for kind in ("point", "differential"))
    return table(["Step", "Measured rate", "Estimate"], [
        [f"Full point, {full_gb / 1000:.1f} TB", f"{number(point)} CPU-seconds per GB, over all replicas",
         duration(point * DATA_GB / WORKING_CORES)],
        ["Restore `--by-members`, until full service", f"{number(online)} s per GB on a member", duration(online * MEMBER_GB)],
        ["The same until a `--first` keyspace of 250 GB in eight shards serves", "The same", duration(online * FIRST_SHARD_GB)],
        ["Restore through one `spinectl`", "The same", f"Up to {duration(online * DATA_GB)}"],
        [f"A FHIR base of {FHIR_GB} GB, which is one group, with its index", f"{number(base)} s per GB of JSON",
         duration(base * FHIR_GB)]], 2) + f"\n\nA differential point after 1% changed has about {differential_gb:,.0f} GB."
