"""The cluster that the Spine benchmark's figures suggest for the whole country."""

import math

PATIENTS = 90_000_000
REQUESTS_PER_SECOND = 3_500
UPDATE_SHARE = 0.1
CPU_UTILISATION = 0.5
# The rest is for compactions and snapshots.
DISK_UTILISATION = 0.5


def extrapolate(small: int, large: int, replicated_cpu_us: float, growth: float, state_bytes: float) -> dict[str, float]:
    """
    replicated_cpu_us: of a request of the mix, over three nodes with `small` patients.
    growth: that CPU at `large` patients over that at `small`. A ratio below 1 is noise, and counts as 1.
    state_bytes: of one patient on one replica.
    """
    cpu_us = replicated_cpu_us * max(1, growth) ** math.log(PATIENTS / small, large / small)
    busy_cores = cpu_us * REQUESTS_PER_SECOND / 1e6
    state_gb = state_bytes * PATIENTS / 1e9
    return {"cpu_us": cpu_us, "busy_cores": busy_cores, "node_cores": math.ceil(busy_cores / CPU_UTILISATION),
            "state_gb": state_gb, "node_disk_gb": math.ceil(state_gb / DISK_UTILISATION),
            "history_gb_per_day": state_bytes * REQUESTS_PER_SECOND * UPDATE_SHARE * 86_400 / 1e9}


def describe(sizing: dict[str, float], small: int, large: int, growth: float) -> str:
    return f"""\
**Extrapolation**, not a measurement: {PATIENTS:,} patients at {REQUESTS_PER_SECOND:,} requests/s need three nodes, \
each with {sizing['node_cores']:,} cores and {sizing['node_disk_gb']:,} GB of disk. Assumptions:

- A request of the mix costs {sizing['cpu_us']:,.0f} µs, or {sizing['busy_cores']:.1f} cores in all: the CPU of three \
nodes at {small:,} patients, times {max(1, growth):.2f} for each {large / small:g}-fold growth, as measured up to \
{large:,}.
- Any one node can supply all of that CPU at {CPU_UTILISATION:.0%} utilisation.
- Every node holds all {sizing['state_gb']:,.0f} GB, at the bytes per patient of {large:,} patients, on a disk that is \
{DISK_UTILISATION:.0%} full.
- History is extra. If an update takes as much as a patient, it adds {sizing['history_gb_per_day']:,.0f} GB for each day \
of retention.
- Memory or the disk serves reads as fast as the page cache does here. TLS, tokens, auditing, encryption and the \
network between zones are not included.
- Searches are no wider than here, although {PATIENTS / large:,.0f} times as many people share each birth date.
"""
