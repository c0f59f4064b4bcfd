"""One patient's requests in a partitioned FHIR base against a plain one, and the disk per member, on three and six members."""

import argparse
import json
import shutil
import statistics
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing

from lib import fhir, patients, processes, reindexing
from lib.cluster import ClusterError

from .http_load import Response, encode, exchange_all
from .results import Results, print_bars, table
from .scale_cluster import PATIENCE_SECONDS, ScaledCluster

SHARED = ("quick", "rounds")
PARTITIONS, CLIENTS = 16, 16
BASES = {"fhir-one": [], "fhir-many": ["--partitions", str(PARTITIONS)]}
# In each round.
PATIENTS, READS_PER_PATIENT, SEARCHES_PER_PATIENT = 2_000, 5, 2


def add_options(parser: argparse.ArgumentParser) -> None:
    """The suite has only the shared options."""


def cost(cluster: ScaledCluster, requests: list[bytes]) -> tuple[float, list[Response]]:
    """The CPU of all members for each request, in microseconds. Each member receives an equal share."""
    before, nodes = cluster.cpu_at_rest(), cluster.nodes
    responses = [response for number, node in enumerate(nodes)
                 for response in exchange_all(node.fhir_port, requests[number::len(nodes)], CLIENTS)]
    for response in responses:
        if response.status != 200:
            raise ClusterError(f"status {response.status}: {response.body[:300]!r}")
    return (cluster.cpu_at_rest() - before) / len(requests) * 1e6, responses


def one_round(cluster: ScaledCluster, base: str, seeds: range) -> Iterator[tuple[str, float]]:
    cpu, responses = cost(cluster, [encode("POST", f"/{base}", {"Content-Type": fhir.MEDIA_TYPE}, patients.bundle(seed)) for seed in seeds])
    yield "transaction", cpu
    paths = [entry["response"]["location"].split("/") for response in responses for entry in json.loads(response.body)["entry"]]
    ids = [path[-3] for path in paths if path[-4] == "Patient"]
    for name, prefix, times in (("read", "Patient/", READS_PER_PATIENT), ("search", "Observation?patient=", SEARCHES_PER_PATIENT)):
        yield name, cost(cluster, [encode("GET", f"/{base}/{prefix}{one}", {}) for one in ids] * times)[0]


def measure(options: argparse.Namespace, cluster: ScaledCluster) -> tuple[dict[tuple[str, str], float], float]:
    """The median CPU by request and base, and the bytes of the fullest member's state with only the partitioned base."""
    cluster.set_up(0)
    for base, words in BASES.items():
        cluster.ctl("keyspace", "create", base, *words)
        with closing(fhir.Server(cluster.nodes[0].fhir.removesuffix("fhir") + base)) as server:
            reindexing.wait_complete(server, PATIENCE_SECONDS)
    processes.wait_until("the placement", lambda: len(cluster.placement()) == len(BASES), PATIENCE_SECONDS)
    count, samples, disk = 6 if options.quick else PATIENTS, defaultdict(list), 0
    for number in range(options.rounds):
        for base in reversed(BASES):
            for name, cpu in one_round(cluster, base, range(number * count, (number + 1) * count)):
                samples[name, base].append(cpu)
            disk = disk or max(node["state"] for node in cluster.disk_bytes())
    return {key: statistics.median(values) for key, values in samples.items()}, disk


def run(options: argparse.Namespace, results: Results) -> None:
    folder, rows, bars, disk = options.dir.resolve() / "partitions", [], [], {}
    for size in (3, 6):
        shutil.rmtree(folder, ignore_errors=True)
        cluster = ScaledCluster(folder, options.bin, size)
        try:
            cpu, disk[size] = measure(options, cluster)
        finally:
            cluster.stop()
            shutil.rmtree(folder, ignore_errors=True)
        for name in ("read", "search", "transaction"):
            plain, split = (cpu[name, base] for base in BASES)
            results.add(name, members=size, plain_cpu_us=plain, partitioned_cpu_us=split, state_bytes=disk[size])
            rows.append([name, size, plain, split])
            bars.append((f"CPU of a {name} on {size} members, {PARTITIONS} partitions / 1", split / plain, "<=", 1.2))
    results.print_context()
    table(["request", "members", "plain, µs", "partitioned, µs"], rows)
    print_bars([*bars, ("disk of the fullest member, six members / three", disk[6] / disk[3], "<=", 0.6)])
