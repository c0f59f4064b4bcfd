"""The tables of the national benchmark."""

from collections.abc import Sequence
from typing import Any

from .national_phases import P99_SECONDS_MAX, Figures
from .national_requests import MIX
from .results import Results, print_bars, ratio, table

# The targets, which the published page shares.
POSTGRESQL_RATIO_MAX, NGINX_RATIO_MAX, GROWTH_MAX, BEFORE_RATIO_MAX = 2.5, 8, 1.2, 0.65
ROWS = {
    "server CPU per request, all members, µs": "cpu_us",
    "p50, ms": "p50_ms",
    "p99, ms": "p99_ms",
    "retries": "retries",
    "generator, cores": "generator_cores",
    "idle servers, cores": "idle_cores",
    "disk with index, bytes per patient and replica": "state_bytes",
    "fuzzy search, right patient first, %": "fuzzy.first_percent",
    "saturated: requests/s": "saturated.rate",
    "saturated: server CPU per request, µs": "saturated.cpu_us",
    "saturated: generator, cores": "saturated.generator_cores",
    "saturated: retries": "saturated.retries",
    "highest rate that holds, requests/s": "highest.rate",
    "server CPU per request at that rate, µs": "highest.cpu_us",
    "zone lost: p50, ms": "zone_loss.p50_ms",
    "zone lost: p99, ms": "zone_loss.p99_ms",
    "zone lost and back: slowest request, ms": "zone_loss.slowest_ms",
    "zone lost and back: retries": "zone_loss.retries",
    "restore until three members serve, s": "restore.seconds",
    "restored keys that equal the source's (all)": "restore.keys_compared",
    "reads of the run's writes after the restore": "restore.reads_checked",
}


def figure(own: Figures, path: str) -> Any:
    """None if its phase was left out at this size."""
    phase, _, name = path.rpartition(".")
    return (own.get(phase, {}) if phase else own).get(name)


def report(results: Results, sizes: Sequence[Figures], peers: dict[str, Figures], step_seconds: float) -> None:
    small, large = sizes
    titles = [f"{own['patients']:,}" for own in sizes]
    results.print_context()
    table(["verified on, at both sizes", f"evidence at {titles[-1]} patients"], list(large["protections"].items()))
    print(f"The mix at {large['rate']:,g} requests/s, spread over three members. Latency counts from when a request was due.\n")
    table(["patients", *titles], [[title, *(figure(own, path) for own in sizes)] for title, path in ROWS.items()])
    print(f"A rate holds if nothing is retried, and p99 is at most {P99_SECONDS_MAX * 1000:.0f} ms for {step_seconds:g} s after a lead-in.")
    for title, own in zip(titles, sizes):
        if "highest" in own:
            print(f"- The limit at {title} patients: {own['highest']['limit']}.")
        if not own["holds"]:
            print(f"- **The steady rate did not hold** at {title} patients: give a lower --rate.")
    print(f"\nCPU is that of each kind alone, less the idle servers'. The figures are for {titles[-1]} patients, "
          "and latencies are those within the mix.\n")
    total = sum(share * large["kinds"][kind]["cpu_us"] for kind, share in MIX.items())
    table(["request", "% of the mix", "CPU, µs", "% of the CPU", "p50, ms", "p99, ms"],
          [[kind, MIX[kind], each["cpu_us"],
            ratio(100 * MIX[kind] * each["cpu_us"], total), each["p50_ms"], each["p99_ms"]] for kind, each in large["kinds"].items()])
    if peer := peers.get("postgresql", {}):
        print(f"PostgreSQL {peer['version']} with two standbys, only the storage work of the mix at {titles[-1]} patients: "
              f"{peer['cpu_us']:,.0f} µs of CPU per request, p50 {peer['p50_ms']:.1f} ms, p99 {peer['p99_ms']:.1f} ms.\n")
    if before := peers.get("before", {}):
        print(f"The programs of --before ({before['version']}) "
              f"hold {before['rate'] or 0:,.0f} requests/s. Their limit: {before['limit']}. Saturated, they serve "
              f"{before['saturated']['rate']:,.0f} requests/s for {before['saturated']['cpu_us']:,.0f} µs of CPU each.\n")
    if nginx := peers.get("nginx", {}):
        print(f"A saturated PDS read costs {nginx['spined_cpu_us']:,.0f} µs of CPU, and nginx sends its bytes for {nginx['cpu_us']:,.0f} µs.\n")
    print_bars([("CPU of a request over PostgreSQL's storage work", ratio(large["cpu_us"], peer.get("cpu_us", 0)), "<=", POSTGRESQL_RATIO_MAX),
                ("CPU of a saturated PDS read over nginx's", ratio(nginx.get("spined_cpu_us", 0), nginx.get("cpu_us", 0)), "<=", NGINX_RATIO_MAX),
                *((f"CPU of a {name} over that of --before", ratio(ours["cpu_us"], before[phase]["cpu_us"]), "<=", BEFORE_RATIO_MAX)
                  for name, ours, phase in (("request", large, "steady"), ("saturated request", large["saturated"], "saturated")) if before),
                (f"CPU of a request at {large['patients'] / small['patients']:g} times the population",
                 ratio(large["cpu_us"], small["cpu_us"]), "<=", GROWTH_MAX),
                ("the same when saturated", ratio(large["saturated"]["cpu_us"], small["saturated"]["cpu_us"]), "<=", GROWTH_MAX)])
