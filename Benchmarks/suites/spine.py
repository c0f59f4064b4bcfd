"""The Personal Demographics Service on an invented population of two sizes: 70% reads, 20% searches, 10% updates."""

import argparse
import gc
import resource
import shutil
import statistics
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from lib.cluster import ClusterError

from . import fhir, http_load, load, spine_people, spine_sizing, stores
from .results import Results, print_bars, table
from .spine_names import MISSPELLINGS
from .spine_requests import FHIR, PDS, Json, Request, Workload, checked, found

SHARED = ("quick",)
SIZES, QUICK_SIZES = [80_000, 800_000], [2_000, 20_000]
REQUESTS, QUICK_REQUESTS = 4_000, 500
# Even, so that each side of a comparison goes first equally often.
ROUNDS = 4
CLIENTS = 16
FIGURES = {
    "json_bytes": "compact JSON, bytes per patient",
    "state_bytes": "disk with index, bytes per patient and replica",
    "load_rate": "load, patients/s",
    "fhir_read_cpu_us": "server CPU of a FHIR read, µs",
    "pds_read_cpu_us": "server CPU of a PDS read, µs",
    "search_p50_ms": "search by family name and birth date, p50, ms",
    "search_mean_ms": "the same, mean, ms",
    "search_p99_ms": "the same, p99, ms",
    "search_matches": "the same, patients found",
    "search_table_changes": "table files that changed during those searches",
    "fuzzy_first_percent": "fuzzy search, right patient first, %",
    "fuzzy_found_percent": "fuzzy search, right patient found, %",
    "mix_cpu_us": "mix, server CPU per request, µs",
    "mix_rate": "mix, requests/s",
    "mix_p50_ms": "mix, p50, ms",
    "mix_p99_ms": "mix, p99, ms",
    "anonymous_mib": "anonymous memory per node, MiB",
}


@dataclass
class Subject:
    """A loaded store, and its figures."""

    store: stores.Store
    workload: Workload
    figures: dict[str, float] = field(default_factory=dict)
    fuzzy_first_percent: dict[str, float] = field(default_factory=dict)

    @property
    def title(self) -> str:
        return f"{self.workload.size:,} on {'one node' if len(self.store.nodes) == 1 else 'three nodes'}"

    def port(self) -> int:
        return urlsplit(fhir.base_url(self.store)).port or 0

    def send(self, requests: Sequence[Request]) -> list[Json]:
        return checked(requests, http_load.exchange_all(self.port(), [each.encoded for each in requests], CLIENTS))

    def measure(self, requests: Sequence[Request], writes: bool = False) -> tuple[float, float, list[float]]:
        """The servers' CPU, the elapsed time and the latencies, in seconds. CPU includes compactions after writes."""
        port, encoded = self.port(), [each.encoded for each in requests]
        before, began = self.store.cpu(), time.monotonic()
        responses = http_load.exchange_all(port, encoded, CLIENTS)
        seconds = time.monotonic() - began
        cpu = (self.store.cpu_at_rest() if writes else self.store.cpu()) - before
        checked(requests, responses)
        return cpu, seconds, [response.seconds for response in responses]

    def table_files(self) -> set[Path]:
        return {path for node in self.store.nodes for path in (node.data / "state").rglob("*.sst")}


def sizes(text: str) -> list[int]:
    chosen = [int(word) for word in text.split(",")]
    if len(chosen) != 2 or not 100 <= chosen[0] < chosen[1] <= spine_people.SIZE_MAX:
        raise argparse.ArgumentTypeError(f"give two rising sizes from 100 to {spine_people.SIZE_MAX}, which is all the "
                                         "NHS numbers of the test range")
    return chosen


def request_count(text: str) -> int:
    if int(text) < 100 or int(text) % 100:
        raise argparse.ArgumentTypeError("give a positive multiple of 100")
    return int(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sizes", type=sizes, help=f"two numbers of patients, with a comma ({SIZES}; quick: {QUICK_SIZES})")
    parser.add_argument("--requests", type=request_count,
                        help=f"in each of the {ROUNDS} rounds of a measurement ({REQUESTS}; quick: {QUICK_REQUESTS})")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1,
                        help="of the two stores that are compared (1); three take much longer to load")
    parser.add_argument("--seed", type=int, default=1, help="of the population and the requests (1)")


def run(options: argparse.Namespace, results: Results) -> None:
    small, large = options.sizes or (QUICK_SIZES if options.quick else SIZES)
    count = options.requests or (QUICK_REQUESTS if options.quick else REQUESTS)
    if (updates := (ROUNDS + 1) * count // 10) > small:
        raise ClusterError(f"--requests {count} updates {updates} patients, but the smaller size is {small}")
    people = spine_people.Population(large, options.seed)
    # A garbage collection that scanned the population would show up in the latencies.
    gc.freeze()
    # The extrapolation needs the cost of replication, so one store has three nodes in any case.
    layouts = [(small, options.nodes), (large, options.nodes), *[(small, 3)] * (options.nodes == 1)]
    with ExitStack() as stack:
        subjects = [stack.enter_context(loaded(options, Workload(people, size), nodes)) for size, nodes in layouts]
        others, client = load.Others(lambda: sum(each.store.cpu() for each in subjects)), client_cpu()
        # The mix comes last, because its updates can start compactions.
        for measure, chosen in ((measure_searches, subjects[:2]), (measure_reads, subjects[:2]),
                                (measure_fuzzy_searches, subjects[:2]), (measure_mix, subjects)):
            print(measure.__name__.replace("measure_", "Measuring ").replace("_", " "), flush=True)
            measure(chosen, count)
        cores = others.cores(client_cpu() - client)
    for each in subjects:
        results.add(each.title, patients=each.workload.size, nodes=len(each.store.nodes), seed=options.seed,
                    cores_used_by_others=cores, fuzzy_first_percent_by_kind=each.fuzzy_first_percent, **each.figures)
    report(results, subjects, count)


def client_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def loaded(options: argparse.Namespace, workload: Workload, nodes: int) -> Iterator[Subject]:
    folder = options.dir.resolve() / f"spine-{workload.size}-{nodes}"
    shutil.rmtree(folder, ignore_errors=True)
    try:
        with fhir.running(options, folder, nodes) as store:
            subject = Subject(store, workload)
            print(f"Loading {subject.title}", flush=True)
            began = time.monotonic()
            workload.load(fhir.base_url(store))
            subject.figures["load_rate"] = workload.size / (time.monotonic() - began)
            store.cpu_at_rest()
            # A restart flushes the memtables, so that a small store also reads from table files.
            store.restart()
            fhir.wait_indexed(store)
            store.cpu_at_rest()
            sample = range(min(workload.size, 1000))
            subject.figures |= {
                "json_bytes": statistics.fmean(len(workload.people.resource(each).encode()) for each in sample),
                "state_bytes": statistics.fmean(fhir.disk_bytes(node.data / "state") for node in store.nodes)
                / workload.size}
            print(f"  loaded and idle after {time.monotonic() - began:.0f} s", flush=True)
            yield subject
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def latencies(name: str, seconds: list[float]) -> dict[str, float]:
    return {f"{name}_p50_ms": statistics.median(seconds) * 1000, f"{name}_mean_ms": statistics.fmean(seconds) * 1000,
            f"{name}_p99_ms": statistics.quantiles(seconds, n=100)[98] * 1000}


def measure_searches(subjects: Sequence[Subject], count: int) -> None:
    """One client alternates between the stores with each request. An extra first round warms them up."""
    requests = [[each.workload.search(each.workload.anyone()) for _ in range((ROUNDS + 1) * count)] for each in subjects]
    files = [each.table_files() for each in subjects]
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(http_load.Connection(each.port()))) for each in subjects]
        rows = [[connection.exchange(request.encoded) for connection, request in zip(connections, row)]
                for row in zip(*requests)]
    for subject, sent, responses, before in zip(subjects, requests, zip(*rows), files):
        subject.figures |= {
            **latencies("search", [response.seconds for response in responses[count:]]),
            "search_matches": statistics.fmean(len(found(bundle)) for bundle in checked(sent, responses)),
            "search_table_changes": len(before ^ subject.table_files())}


def measure_reads(subjects: Sequence[Subject], count: int) -> None:
    """Both APIs read the same patients, which are cached, so that storage does not dilute the difference."""
    for subject in subjects:
        people = [subject.workload.anyone() for _ in range(count)]
        requests = {name: [subject.workload.read(person, base) for person in people]
                    for name, base in (("fhir_read_cpu_us", FHIR), ("pds_read_cpu_us", PDS))}
        for name, reads in requests.items():
            subject.send(reads)
            subject.figures[name] = 0
        for index in range(ROUNDS):
            for name in sorted(requests, reverse=index % 2 == 1):
                subject.figures[name] += subject.measure(requests[name])[0] / (ROUNDS * count) * 1e6


def measure_fuzzy_searches(subjects: Sequence[Subject], count: int) -> None:
    kinds = [kind for kind, (share, *_) in MISSPELLINGS.items() for _ in range(share * count // 100)]
    for subject in subjects:
        requests = [subject.workload.fuzzy_search(kind) for kind in kinds]
        first: Counter[str] = Counter()
        anywhere = 0
        for kind, request, bundle in zip(kinds, requests, subject.send(requests)):
            number = subject.workload.people.numbers[request.person]
            first[kind] += found(bundle)[:1] == [number]
            anywhere += number in found(bundle)
        subject.fuzzy_first_percent = {kind: 100 * first[kind] / total for kind, total in Counter(kinds).items()}
        subject.figures |= {"fuzzy_first_percent": 100 * first.total() / count,
                            "fuzzy_found_percent": 100 * anywhere / count}


def measure_mix(subjects: Sequence[Subject], count: int) -> None:
    for subject in subjects:
        subject.measure(subject.workload.mix(count), writes=True)
    rounds: dict[str, list[tuple[float, float, list[float]]]] = {subject.title: [] for subject in subjects}
    for index in range(ROUNDS):
        for subject in subjects[::-1] if index % 2 else subjects:
            rounds[subject.title].append(subject.measure(subject.workload.mix(count), writes=True))
    for subject in subjects:
        subject.send([subject.workload.read_back(person) for person in subject.workload.phones])
        cpu, seconds, times = zip(*rounds[subject.title])
        subject.figures |= {"mix_cpu_us": sum(cpu) / (ROUNDS * count) * 1e6, "mix_rate": ROUNDS * count / sum(seconds),
                            **latencies("mix", [each for part in times for each in part]), **subject.store.memory()}


def ratio(ours: float, baseline: float) -> float | None:
    """None if the baseline used less CPU than the kernel's clock tick."""
    return ours / baseline if baseline else None


def report(results: Results, subjects: Sequence[Subject], count: int) -> None:
    small, large = compared = subjects[:2]
    few, many = small.workload.size, large.workload.size
    print()
    results.print_context()
    table(["patients", *(each.title for each in subjects)],
          [[title, *(each.figures.get(name) for each in subjects)] for name, title in FIGURES.items()])
    table(["right patient first, %", "searches", *(each.title for each in compared)],
          [[kind, share * count // 100, *(each.fuzzy_first_percent[kind] for each in compared)]
           for kind, (share, *_) in MISSPELLINGS.items()])
    print_bars([
        *((f"CPU of a PDS read over a FHIR read's, {each.title}",
           ratio(each.figures["pds_read_cpu_us"], each.figures["fhir_read_cpu_us"]), "<=", 1.3) for each in compared),
        *((f"search by family name and birth date, {name}, at {many / few:g} times the population",
           large.figures[f"search_{name}_ms"] / small.figures[f"search_{name}_ms"], "<=", 1.5) for name in ("p50", "mean")),
        *((f"fuzzy search, right patient first, %, {each.title}", each.figures["fuzzy_first_percent"], ">=", 95)
          for each in compared)])
    replicated = next(each for each in subjects if len(each.store.nodes) == 3)
    growth = ratio(large.figures["mix_cpu_us"], small.figures["mix_cpu_us"]) or 1
    sizing = spine_sizing.extrapolate(few, many, replicated.figures["mix_cpu_us"], growth, large.figures["state_bytes"])
    results.add("extrapolation", growth=growth, **sizing)
    print(spine_sizing.describe(sizing, few, many, growth))
