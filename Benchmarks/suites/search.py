"""Searches over a whole population on one node, at two sizes."""

import argparse
import json
import shutil
import statistics
import time

from lib.cluster import ClusterError
from lib.fhir import Server

from . import fhir, fhir_data
from .results import Results, print_bars, table

SHARED = ("quick",)
SIZES = [78_000, 780_000]
REQUESTS = 9
QUERIES = [
    "Observation?_sort=-date&_count=5",
    "Encounter?_sort=-date&_count=5",
    "Observation?code=8302-2&_sort=-date&_count=5",
    "Observation?status=final&category=vital-signs&_summary=count",
    "Observation?status=final&_summary=count",
]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sizes", type=fhir.sizes, help=f"numbers of resources, with commas ({SIZES}; quick: {fhir.QUICK_SIZES})")


def median_ms(server: Server, query: str) -> float:
    times = []
    for _ in range(REQUESTS):
        began = time.perf_counter()
        response = server.get(query)
        times.append(1000 * (time.perf_counter() - began))
        if response.status != 200:
            raise ClusterError(f"GET {query}: {response.status}, {response.body[:300]!r}")
    return statistics.median(times)


def run(options: argparse.Namespace, results: Results) -> None:
    folder, bundles = options.dir.resolve() / "search", fhir_data.templates(fhir.SYNTHEA if fhir.SYNTHEA.is_dir() else None)
    sizes = options.sizes or (fhir.QUICK_SIZES if options.quick else SIZES)
    times: dict[tuple[str, int], float] = {}
    rows = []
    for size in sizes:
        shutil.rmtree(folder, ignore_errors=True)
        try:
            data = fhir_data.write(folder / "input", bundles, size)
            with fhir.running(options, folder / "one", 1) as store:
                fhir.import_all(options, store, data)
                store.cpu_at_rest()
                server = Server(fhir.base_url(store))
                for query in QUERIES:
                    times[query, size] = median_ms(server, query)
                    explained = server.request("GET", query, None, {"Prefer": "explain"})
                    total, plan = json.loads(explained.body).get("total"), explained.headers.get("x-search-plan")
                    results.add(query, resources=size, ms=times[query, size], total=total, plan=plan)
                    rows.append([query, size, times[query, size], total, plan])
                server.close()
        finally:
            shutil.rmtree(folder, ignore_errors=True)
    results.print_context()
    table(["search", "resources", "median, ms", "total", "plan"], rows)
    print_bars([(f"{query}, at {sizes[-1] / sizes[0]:g} times the data", times[query, sizes[-1]] / times[query, sizes[0]], "<=", 1.5)
                for query in QUERIES])
