"""The server CPU of a write in one group and in two, and of a chained search in a partitioned and a plain base."""

import argparse
import json
import statistics
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import grpc
from lib import etcd, fhir, patients, records, reindexing
from lib.cluster import ClusterError

from .http_load import encode
from .load import VALUE_BYTES
from .partitions import BASES, CLIENTS, PARTITIONS, cost
from .progress import say
from .results import Results, print_bars, table
from .scale_cluster import PATIENCE_SECONDS, ScaledCluster

SHARED = ("quick", "rounds")
SHARDED, SEARCH = "bank", "Observation?patient.gender=female&_count=5"
# The default of each option, and with --quick.
SIZES = {"writes": (10_000, 300), "searches": (300, 30), "patients": (30_000, 60)}
# The keyspace, and the prefixes of the two keys. The second shard begins at `m`.
WRITES = {"plain keyspace": ("default", b"ab"), "one shard": (SHARDED, b"ab"), "two shards": (SHARDED, b"az")}
COMPARED = ("plain keyspace", "one shard")


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--before", type=Path, help="a directory with an earlier spined and spinectl, to compare writes in one group")
    parser.add_argument("--only", choices=("writes", "searches"), help="measure only these")
    for name, (full, quick) in SIZES.items():
        parser.add_argument(f"--{name}", type=int, help=f"in each {'base' if name == 'patients' else 'round'} ({full:,}; quick: {quick})")


def write_cost(cluster: ScaledCluster, case: str, count: int, chance: Random) -> float:
    """Microseconds for a request that creates two records. Each member receives an equal share."""
    keyspace, prefixes = WRITES[case]
    requests = [etcd.encode("WriteRequest", {
        "writes": [records.put(b"%c%016x" % (prefix, chance.getrandbits(64)), chance.randbytes(VALUE_BYTES)) for prefix in prefixes],
        **({} if case in COMPARED else {"across_shards": 1})}) for _ in range(count)]
    with ExitStack() as stack:
        clients = [stack.enter_context(closing(records.Client(node.endpoint, keyspace))) for node in cluster.nodes]
        pending: deque[Any] = deque()
        before = cluster.cpu_at_rest()
        try:
            for number, request in enumerate(requests, 1):
                pending.append(clients[number % len(clients)].raw("/spine.v1.Records/Write", request, PATIENCE_SECONDS))
                while len(pending) >= (CLIENTS if number < count else 1):
                    pending.popleft().result()
        except grpc.RpcError as error:
            raise ClusterError(f"{case}: {error}") from None
        return (cluster.cpu_at_rest() - before) / count * 1e6


def search_cost(cluster: ScaledCluster, base: str, count: int) -> float:
    cpu, responses = cost(cluster, [encode("GET", f"/{base}/{SEARCH}", {})] * count)
    if any(len(json.loads(response.body).get("entry", [])) != 5 for response in responses):
        raise ClusterError(f"a search of {base} did not fill its page; use more --patients")
    return cpu


def load_bases(cluster: ScaledCluster, count: int) -> None:
    for base, words in BASES.items():
        say(f"Loading {count:,} patients into {base}")
        cluster.ctl("keyspace", "create", base, *words)
        with closing(fhir.Server(cluster.nodes[0].fhir.removesuffix("fhir") + base)) as server:
            reindexing.wait_complete(server, PATIENCE_SECONDS)
        cost(cluster, [encode("POST", f"/{base}", {"Content-Type": fhir.MEDIA_TYPE}, patients.bundle(seed)) for seed in range(count)])


def medians(cases: dict[str, Callable[[], float]], rounds: int, results: Results) -> dict[str, float]:
    """The cases take turns, in an order that reverses each round. An extra first round warms up."""
    samples = defaultdict(list)
    for number in range(rounds + 1):
        for name in sorted(cases, reverse=number % 2 == 1):
            cpu = cases[name]()
            if number:
                samples[name].append(cpu)
                results.add(name, round=number, server_cpu_us=cpu)
    return {name: statistics.median(values) for name, values in samples.items()}


def run(options: argparse.Namespace, results: Results) -> None:
    def start(name: str, binaries: Path) -> ScaledCluster:
        cluster = ScaledCluster(options.dir / name, binaries.resolve(), 3)
        stack.callback(cluster.kill)
        cluster.set_up(0)
        cluster.ctl("keyspace", "create", SHARDED, "--sharded", "--split-at", "m")
        return cluster

    def ratio(case: str, base: str) -> float | None:
        return cpu[case] / cpu[base] if cpu.get(base) else None

    sizes = {name: values[options.quick] if getattr(options, name) is None else getattr(options, name) for name, values in SIZES.items()}
    if min(sizes.values()) < 3:
        raise ClusterError("--writes, --searches and --patients must be at least 3, one for each member")
    cpu: dict[str, float] = {}
    with ExitStack() as stack:
        cluster, write = start("now", options.bin), partial(write_cost, count=sizes["writes"], chance=Random(1))
        if options.only != "searches":
            cases: dict[str, Callable[[], float]] = {case: partial(write, cluster, case) for case in COMPARED}
            if options.before:
                earlier = start("before", options.before)
                cases |= {f"{case}, before": partial(write, earlier, case) for case in COMPARED}
            cpu |= medians(cases, options.rounds, results)
            # Last, because decisions are deleted later, which must not count for a write in one group.
            cpu |= medians({"two shards": partial(write, cluster, "two shards")}, options.rounds, results)
        if options.only != "writes":
            load_bases(cluster, sizes["patients"])
            cpu |= medians({base: partial(search_cost, cluster, base, sizes["searches"]) for base in BASES}, options.rounds, results)
    results.print_context()
    table(["request", "server CPU, µs"], [list(row) for row in sorted(cpu.items())])
    print_bars([*((f"a write, {case} / before", ratio(case, f"{case}, before"), "<=", 1.05) for case in COMPARED),
                ("a write, two shards / one", ratio("two shards", "one shard"), "<=", 3),
                (f"first page of a chained search, {PARTITIONS} partitions / 1", ratio("fhir-many", "fhir-one"), "<=", 3)])
