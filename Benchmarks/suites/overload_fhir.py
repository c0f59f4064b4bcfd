"""The FHIR port under one greedy caller: what is left of the best rate, and what another caller notices."""

import argparse
import re
import resource
import shutil
import subprocess
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass

from lib import fhir, reindexing
from lib.cluster import ClusterError

from . import spine_people, stores
from .progress import say
from .results import Results, table
from .spine_requests import PDS, Workload

PATIENTS = 5_000
SHARE_MIN, P99_RATIO_MAX = 0.7, 3.0
OTHER_ADDRESS = "127.0.0.2"
OTHER_PAUSE_SECONDS = 0.005
# It compares each value with every Patient's address.
COSTLY = "/fhir/Patient?address:contains=" + ",".join(f"zq{number}" for number in range(100))

Bar = tuple[str, float | None, str, float]


@dataclass(frozen=True)
class Load:
    """Closed-loop clients, which send again at once after a refusal."""

    name: str
    connections: int
    # 0 for HTTP/1.1.
    streams: int
    is_costly: bool = False

    @property
    def in_flight(self) -> int:
        return self.connections * max(1, self.streams)


# Each flood, with the loads whose best rate it is compared with. HTTP/1.1 cannot have so many requests in flight, because
# a member takes 4,096 connections.
FLOODS = {Load("HTTP/2", 100, 128): [Load("HTTP/2", 4, 16), Load("HTTP/2", 4, 64)],
          Load("costly searches", 64, 0, is_costly=True): []}


def other_callers_p99_ms(root: str, paths: Sequence[str], workload: Workload, seconds: float) -> float:
    """Of PDS reads, one at a time. A failure counts as infinitely slow."""
    times: list[float] = []
    end = time.monotonic() + seconds
    with closing(fhir.Server(root, source=OTHER_ADDRESS)) as server:
        server.get(paths[0][1:], **workload.headers())
        while not times or time.monotonic() < end:
            path, headers, began = paths[len(times) % len(paths)][1:], workload.headers(), time.perf_counter()
            is_served = server.get(path, **headers).status == 200
            times.append(1000 * (time.perf_counter() - began) if is_served else float("inf"))
            time.sleep(OTHER_PAUSE_SECONDS)
    return sorted(times)[len(times) * 99 // 100]


def measure(options: argparse.Namespace, store: stores.Store, workload: Workload, load: Load | None,
            has_other: bool) -> dict[str, float]:
    """Without a load, it measures only the other caller."""
    root = store.nodes[0].fhir.rpartition("/")[0]
    paths = [f"{PDS}/Patient/{workload.people.number(person)}" for person in range(PATIENTS)]
    if load is None:
        return {"other_p99_ms": other_callers_p99_ms(root, paths, workload, options.seconds)}
    urls = store.cluster.folder / "urls"
    urls.write_text("".join(f"{root}{path}\n" for path in ([COSTLY] if load.is_costly else paths)))
    command = ["h2load", "-c", str(load.connections), *(["-m", str(load.streams)] if load.streams else ["--h1"]),
               "-i", str(urls), "-D", f"{round(options.seconds * 1000)}ms", "--warm-up-time", f"{round(options.warm_up * 1000)}ms",
               *(word for name, value in workload.headers().items() for word in ("-H", f"{name}: {value}"))]
    figures: dict[str, float] = {}
    store.cpu_at_rest()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as generator:
        time.sleep(options.warm_up)
        before = stores.cpu(store.nodes)
        if has_other:
            figures["other_p99_ms"] = other_callers_p99_ms(root, paths, workload, options.seconds)
        else:
            time.sleep(options.seconds)
        cpu = stores.cpu(store.nodes) - before
        try:
            printed = generator.communicate(timeout=60)[0]
        except subprocess.TimeoutExpired:
            generator.kill()
            raise ClusterError(f"h2load did not end with {load.in_flight:,} requests in flight") from None
    counts = re.search(r"status codes: (\d+) 2xx, 0 3xx, (\d+) 4xx, (\d+) 5xx", printed)
    if generator.returncode or not counts:
        raise ClusterError(f"h2load: {printed[-900:]}")
    good = int(counts[1])
    return figures | {"good_rate": good / options.seconds, "refused_rate": (int(counts[2]) + int(counts[3])) / options.seconds,
                      "cpu_us": cpu / max(1, good) * 1e6}


def run(options: argparse.Namespace, results: Results, core: int) -> list[Bar]:
    """One member on `core`."""
    if not shutil.which("h2load"):
        raise ClusterError("--only pds needs h2load: install nghttp2-client")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    shutil.rmtree(options.dir / "pds", ignore_errors=True)
    store = stores.Store(options.dir / "pds", options.bin / "spined", nodes=1, core=core)
    workload = Workload(spine_people.population(1), PATIENTS)
    rows: list[list[object]] = []
    bars: list[Bar] = []

    def note(load: Load | None, has_other: bool = False) -> dict[str, float]:
        figures = measure(options, store, workload, load, has_other)
        name, in_flight = (load.name, load.in_flight) if load else ("none", 0)
        results.add("pds", load=name, in_flight=in_flight, **figures)
        rows.append([name, in_flight, *map(figures.get, ("good_rate", "refused_rate", "cpu_us", "other_p99_ms"))])
        return figures

    try:
        store.start()
        say(f"Loading {PATIENTS:,} patients")
        workload.load(store.nodes[0].fhir, None, iter(range(PATIENTS)))
        reindexing.wait_complete(fhir.Server(store.nodes[0].fhir), 600)
        store.cpu_at_rest()
        usual = note(None)["other_p99_ms"]
        for flood, saturating in FLOODS.items():
            what = f"{flood.in_flight:,} in flight, {flood.name}"
            if saturating:
                rates = [note(load)["good_rate"] for load in (*saturating, flood)]
                bars.append((f"successes with {what}, over the best", rates[-1] / max(1, *rates), ">=", SHARE_MIN))
            bars.append((f"p99 of another caller's PDS reads with {what}, over the usual",
                         note(flood, has_other=True)["other_p99_ms"] / usual, "<=", P99_RATIO_MAX))
    finally:
        store.stop()
    print(f"PDS reads of {PATIENTS:,} patients from one member on core {core}. The other caller has an address of its own.\n")
    table(["load", "in flight", "successes a second", "refused", "CPU for each success, µs", "other caller's p99, ms"], rows)
    return bars
