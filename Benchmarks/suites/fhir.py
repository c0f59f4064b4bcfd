"""FHIR on three nodes with validation on, beside the key-value API with the same bytes and PostgreSQL with jsonb."""

import argparse
import json
import re
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from lib import auth, etcd, fhir, processes, reindexing
from lib.cluster import ClusterError

from . import fhir_data, load, postgresql, stores
from .fhir_data import Dataset
from .progress import say
from .results import ROOT, Results, print_bars, table

SHARED = ("quick", "seconds", "rounds")
SIZES = [100_000, 1_000_000]
QUICK_SIZES = [3_000, 30_000]
SYNTHEA = ROOT.parent / "shared" / "fhir" / "synthea"
CLIENTS, MANY_CLIENTS = 16, 64
# The target for the import's rate over PostgreSQL's.
IMPORT_RATIO_MIN = 1.5
# Over the whole population. Each is timed so many times.
WIDE_SEARCHES = [
    "Observation?_sort=-date&_count=5",
    "Observation?code=8302-2&_sort=-date&_count=5",
    "Observation?status=final&category=vital-signs&_summary=count",
]
WIDE_REQUESTS = 9
# Memory counts as independent of the data size up to this ratio between the largest and the smallest size.
MEMORY_GROWTH_MAX = 1.3
# Only bounds a hang.
TRANSFER_SECONDS_MAX = 4 * 3600
FIGURES = {
    "json_bytes": "compact JSON, bytes per resource",
    "state_bytes": "disk with index, bytes per resource",
    "log_mib": "Raft log and other files, MiB",
    "postgresql_bytes": "PostgreSQL's table and indexes, bytes per resource",
    "import_rate": "import, one node, resources/s",
    "postgresql_rate": "import, PostgreSQL, resources/s",
    "cluster_import_rate": "import, three nodes, resources/s",
    "export_rate": "export, resources/s",
    "read_cpu_us": "server CPU of a read, µs",
    "get_cpu_us": "server CPU of a linearizable get, µs",
    "read_many_cpu_us": f"server CPU of a read, {MANY_CLIENTS} clients, µs",
    "get_many_cpu_us": f"server CPU of a linearizable get, {MANY_CLIENTS} clients, µs",
    "create_cpu_us": "server CPU of an Observation's create, µs",
    "put_cpu_us": "server CPU of a put of its size, µs",
    "patient_create_cpu_us": "server CPU of a Patient's create, µs",
    "patient_put_cpu_us": "server CPU of a put of its size, µs",
    "read_rate": "reads/s",
    "create_rate": "creates/s",
    "code_ms": "one patient's Observations by code, ms",
    "date_ms": "one patient's Observations by date, ms",
    **{query: f"{query}, ms" for query in WIDE_SEARCHES},
    "import_client_mib": "peak memory of import, spinectl, MiB",
    "import_server_mib": "peak memory of import, server, MiB",
    "export_client_mib": "peak memory of export, spinectl, MiB",
    "export_server_mib": "peak memory of export, server, MiB",
}

Figures = dict[str, float]


def sizes(text: str) -> list[int]:
    chosen = sorted({int(word) for word in text.split(",")})
    if chosen[0] < 100:
        raise argparse.ArgumentTypeError("a size is at least 100 resources")
    return chosen


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sizes", type=sizes,
                        help=f"numbers of resources, with commas ({SIZES}; quick: {QUICK_SIZES})")
    parser.add_argument("--data", type=Path, help="a directory of Synthea transaction bundles "
                                                  "(../shared/fhir/synthea; without it, generated patients)")


def run(options: argparse.Namespace, results: Results) -> None:
    source = options.data or (SYNTHEA if SYNTHEA.is_dir() else None)
    bundles = fhir_data.templates(source)
    if not any(bundles):
        raise ClusterError(f"{source} contains no transaction bundles (*.json)")
    folder = options.dir.resolve() / "fhir"
    measured: dict[int, Figures] = {}
    searches = None
    chosen = options.sizes or (QUICK_SIZES if options.quick else SIZES)
    for size in chosen:
        shutil.rmtree(folder, ignore_errors=True)
        try:
            say(f"Writing {size:,} resources")
            data = fhir_data.write(folder / "input", bundles, size)
            # The same searches at every size.
            data.searches = searches = searches or data.searches
            if not all(searches.values()):
                raise ClusterError(f"the first {size} resources contain no Observations to search for")
            if not data.patient:
                raise ClusterError(f"{source} contains no Patient")
            measured[size] = {"json_bytes": data.json_bytes / size, **measure_imports(options, folder, data),
                              **measure_cluster(options, folder, data, size == chosen[-1])}
        finally:
            shutil.rmtree(folder, ignore_errors=True)
        results.add(f"{size} resources", resources=size, is_synthea=source is not None, **measured[size])
    results.print_context()
    print(f"Copies of {'Synthea bundles' if source else 'generated patients'} under new ids. CPU is that of all three "
          f"nodes, with {CLIENTS} clients at the leader; searches have one client. PostgreSQL runs COPY in "
          f"{postgresql.SESSIONS} sessions, one transaction for each bundle. Memory is anonymous resident memory; a "
          "server's includes its caches.\n")
    table(["resources", *(f"{size:,}" for size in measured)],
          [[title, *(figures.get(name) for figures in measured.values())] for name, title in FIGURES.items()])
    print_bars(bars(measured))


def bars(measured: dict[int, Figures]) -> list[tuple[str, float | None, str, float]]:
    rows: list[tuple[str, float | None, str, float]] = [
        (f"{title}, {size:,} resources", figures[ours] / figures[baseline] if figures[baseline] else None, sign, limit)
        for title, ours, baseline, sign, limit in (
            ("CPU of a read over a get's", "read_cpu_us", "get_cpu_us", "<=", 2),
            (f"the same with {MANY_CLIENTS} clients", "read_many_cpu_us", "get_many_cpu_us", "<=", 2),
            ("CPU of an Observation's create over a put's", "create_cpu_us", "put_cpu_us", "<=", 5),
            ("CPU of a Patient's create over a put's", "patient_create_cpu_us", "patient_put_cpu_us", "<=", 5),
            ("import rate over PostgreSQL's", "import_rate", "postgresql_rate", ">=", IMPORT_RATIO_MIN),
            ("disk over compact JSON", "state_bytes", "json_bytes", "<=", 1.5))
        for size, figures in measured.items() if ours in figures]
    small, large = min(measured), max(measured)
    for name, title in FIGURES.items():
        if name.endswith(("_ms", "_client_mib", "_server_mib")):
            rows.append((f"{title.rsplit(', ', 1)[0]}, at {large / small:g} times the data",
                         measured[large][name] / measured[small][name] if large > small else None,
                         "<=", 1.3 if name.endswith("_ms") else MEMORY_GROWTH_MAX))
    return rows


@contextmanager
def running(options: argparse.Namespace, folder: Path, nodes: int) -> Iterator[stores.Store]:
    store = stores.Store(folder, options.bin / "spined", nodes)
    try:
        store.start()
        wait_indexed(store)
        # Neither baseline is audited. `bench security` measures what auditing adds.
        with closing(auth.connect(store.nodes[0].endpoint, None)) as client:
            auth.set_auditing(client, "fhir", False)
        yield store
    finally:
        store.stop()


def base_url(store: stores.Store) -> str:
    """That of the leader of keyspace `fhir`."""
    return str(processes.wait_until("a leader", lambda: etcd.leader_of(store.nodes, keyspace="fhir"), 60).fhir)


def wait_indexed(store: stores.Store) -> None:
    server = fhir.Server(base_url(store))
    reindexing.wait_complete(server, TRANSFER_SECONDS_MAX)
    server.close()


def expect_count(base: str, query: str, expected: int) -> None:
    server = fhir.Server(base)
    response = server.get(f"{query}&_summary=count")
    server.close()
    if response.status != 200 or json.loads(response.body).get("total") != expected:
        raise ClusterError(f"GET {query} should count {expected}: {response.status}, {response.body[:300]!r}")


def anonymous_mib(pid: int) -> float:
    match = re.search(r"^RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    return int(match[1]) / 1024 if match else 0


def transfer(options: argparse.Namespace, store: stores.Store, verb: str, path: Path, resources: int) -> Figures:
    """Runs `spinectl fhir import` or `export`, and samples the memory of it and of the largest server."""
    say(f"{verb}: a cluster of {len(store.nodes)}")
    log = store.cluster.folder / f"{verb}.log"
    command = [options.bin / "spinectl", "fhir", verb, "--url", base_url(store), path]
    client = server = 0.0
    began = time.monotonic()
    process = processes.start_owned(command, log)
    while process.poll() is None:
        if time.monotonic() - began > TRANSFER_SECONDS_MAX:
            raise ClusterError(f"spinectl fhir {verb} did not finish within {TRANSFER_SECONDS_MAX} s")
        client = max(client, anonymous_mib(process.pid))
        server = max(server, *(anonymous_mib(node.pid) for node in store.nodes))
        time.sleep(0.02)
    if process.returncode:
        raise ClusterError(f"spinectl fhir {verb} exited with {process.returncode}: {log.read_text()[-600:]}")
    return {"rate": resources / (time.monotonic() - began), "client_mib": client, "server_mib": server}


def import_all(options: argparse.Namespace, store: stores.Store, data: Dataset) -> Figures:
    figures = transfer(options, store, "import", data.folder, data.resources)
    wait_indexed(store)
    server = fhir.Server(base_url(store))
    stored = reindexing.progress(server).get("records")
    server.close()
    if stored != data.resources:
        raise ClusterError(f"{data.resources} resources were imported, but the store has {stored}")
    return figures


def measure_imports(options: argparse.Namespace, folder: Path, data: Dataset) -> Figures:
    say("import: PostgreSQL")
    with postgresql.running(folder) as database:
        seconds = database.load(data.folder)
        if (rows := int(database.run("SELECT count(*) FROM resources"))) != data.resources:
            raise ClusterError(f"{data.resources} resources were copied, but PostgreSQL has {rows}")
        disk = int(database.run("SELECT pg_total_relation_size('resources')"))
    with running(options, folder / "one", 1) as store:
        figures = import_all(options, store, data)
    return {"postgresql_rate": data.resources / seconds, "postgresql_bytes": disk / data.resources,
            **{f"import_{name}": value for name, value in figures.items()}}


def disk_bytes(folder: Path) -> int:
    """Without RocksDB's diagnostic logs and the disk reserve."""
    return sum(path.stat().st_size for path in folder.rglob("*")
               if path.is_file() and not path.name.startswith("LOG") and path.name != "reserve")


def h2load(options: argparse.Namespace, store: stores.Store, paths: Iterable[str], clients: int,
           body: bytes | None = None, token: str | None = None, base: str | None = None, headers: Iterable[str] = ()) -> Figures:
    """The rate of requests over HTTP/1.1, and the servers' CPU for each, including the compactions that follow."""
    base, urls, content = base or base_url(store), store.cluster.folder / "urls", store.cluster.folder / "body"
    urls.write_text("".join(f"{base}/{path}\n" for path in paths))
    command: list[Any] = ["h2load", "--h1", "-c", str(clients), "-i", urls, "-H", f"accept: {fhir.MEDIA_TYPE}"]
    command += [word for header in headers for word in ("-H", header)]
    if token:
        command += ["-H", f"authorization: Bearer {token}"]
    if body:
        content.write_bytes(body)
        command += ["-d", content, "-H", f"content-type: {fhir.MEDIA_TYPE}"]

    def requests(seconds: float) -> int:
        result = subprocess.run([*command, "-D", f"{round(seconds * 1000)}ms"], capture_output=True, text=True,
                                timeout=seconds + 300, check=False)
        counts = re.search(r" 0 failed, 0 errored.*\nstatus codes: ([1-9]\d*) 2xx, 0 3xx, 0 4xx, 0 5xx", result.stdout)
        if result.returncode or not counts:
            raise ClusterError(f"h2load: {result.stdout[-900:]}{result.stderr[-200:]}")
        return int(counts[1])

    requests(max(1, options.warm_up))
    before = store.cpu_at_rest()
    done = requests(options.seconds)
    return {"rate": done / options.seconds, "cpu_us": (store.cpu_at_rest() - before) / done * 1e6}


def median_ms(server: fhir.Server, query: str) -> float:
    times = []
    for _ in range(WIDE_REQUESTS):
        began = time.perf_counter()
        response = server.get(query)
        times.append(1000 * (time.perf_counter() - began))
        if response.status != 200:
            raise ClusterError(f"GET {query}: {response.status}, {response.body[:300]!r}")
    return statistics.median(times)


def measure_requests(options: argparse.Namespace, store: stores.Store, data: Dataset) -> Figures:
    """Each FHIR request takes turns with a key-value request of the same size. Means over the rounds."""
    seeds = iter(range(1, 1 << 31))

    def key_value(operation: str, clients: int, keys: int, size: int) -> Figures:
        figures = load.measure(options.tools, store, operation, clients, keys=keys, value_bytes=size, seed=next(seeds),
                               seconds=options.seconds, warm_up=options.warm_up)
        return {"rate": figures["rate"], "cpu_us": figures["server_cpu_us"]}

    mean_bytes = round(data.json_bytes / data.resources)
    load.finish(load.start(load.words(options.tools, [store.leader().endpoint], "load", 4, keys=len(data.reads),
                                      value_bytes=mean_bytes, batch=100, seconds=3600)), "loading keys")
    reads: dict[str, Callable[[], Figures]] = {}
    for suffix, clients in (("", CLIENTS), ("_many", MANY_CLIENTS)):
        reads[f"read{suffix}"] = partial(h2load, options, store, data.reads, clients)
        reads[f"get{suffix}"] = partial(key_value, "get", clients, len(data.reads), mean_bytes)
    writes: dict[str, Callable[[], Figures]] = {}
    for prefix, kind, body in (("", "Observation", data.observation), ("patient_", "Patient", data.patient)):
        writes[f"{prefix}create"] = partial(h2load, options, store, [kind], CLIENTS, body)
        # Like a create, a put almost always writes a new key.
        writes[f"{prefix}put"] = partial(key_value, "put", CLIENTS, 10_000_000, len(body))
    figures = {"observation_bytes": float(len(data.observation)), "patient_bytes": len(data.patient)}
    for loads in (reads, writes):
        rounds = [{name: measure() for name, measure in loads.items()} for _ in range(options.rounds)]
        figures |= {f"{name}_{figure}": statistics.fmean(each[name][figure] for each in rounds)
                    for name in loads for figure in ("rate", "cpu_us")}
    return figures


def measure_cluster(options: argparse.Namespace, folder: Path, data: Dataset, is_largest: bool) -> Figures:
    with running(options, folder / "three", 3) as store:
        figures = {"cluster_import_rate": import_all(options, store, data)["rate"]}
        store.cpu_at_rest()
        # A restart flushes the memtables, and frees the memory of the import.
        store.restart()
        store.cpu_at_rest()
        state = disk_bytes(store.nodes[0].data / "state")
        figures |= {"state_bytes": state / data.resources, "log_mib": (disk_bytes(store.nodes[0].data) - state) / 2**20}

        exported = transfer(options, store, "export", folder / "output", data.resources)
        figures |= {f"export_{name}": value for name, value in exported.items()}
        lines = 0
        for path in (folder / "output").glob("*.ndjson"):
            with path.open("rb") as file:
                lines += sum(1 for _ in file)
            path.unlink()
        if lines != data.resources:
            raise ClusterError(f"{lines} of {data.resources} resources were exported")

        say("searches")
        for kind, queries in data.searches.items():
            for query, count in queries.items():
                expect_count(base_url(store), query, count)
            figures[f"{kind}_ms"] = 1000 / h2load(options, store, queries, 1)["rate"]
        server = fhir.Server(base_url(store))
        figures |= {query: median_ms(server, query) for query in WIDE_SEARCHES}
        server.close()
        if is_largest:
            say("reads and creates")
            figures |= measure_requests(options, store, data)
    return figures
