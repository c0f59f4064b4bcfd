"""The same keyspaces on nine nodes and on three: total server CPU per put, and disk per node; and write pauses."""

import argparse
import shutil
import statistics
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from lib.cluster import ClusterError

from .progress import say
from .results import Results, print_bars, table
from .scale_cluster import ScaledCluster
from .scale_pauses import cutover_pause, split_pause

SHARED = ("quick", "seconds", "rounds")
SMALL, LARGE = 3, 9
CLIENTS = 256
KEYSPACES = 9
KEYS, QUICK_KEYS = 1_000_000, 100_000
LOAD_BATCH = 100
MIB = 1 << 20

# The arguments of `print_bars`: the measure, its value, "<=" or ">=", and the target.
Bar = tuple[str, float, str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--keyspaces", type=int, default=KEYSPACES, help=f"3 to 64, of three replicas each ({KEYSPACES})")
    parser.add_argument("--keys", type=int, help=f"in all keyspaces together ({KEYS:,}; quick: {QUICK_KEYS:,})")


def footprint(options: argparse.Namespace, results: Results) -> list[Bar]:
    """Loads both clusters, compares their disks, and then overwrites random keys in each alternately."""
    keys = options.keys // options.keyspaces
    clusters = [ScaledCluster(options.dir / f"{size}-nodes", options.bin, size) for size in (SMALL, LARGE)]
    disks: dict[int, list[dict[str, int]]] = {}
    rounds: dict[int, list[dict[str, Any]]] = {cluster.size: [] for cluster in clusters}
    with ExitStack() as stack:
        for cluster in clusters:
            stack.callback(cluster.kill)
            say(f"Loading {keys:,} keys into each of {options.keyspaces} keyspaces on {cluster.size} nodes")
            cluster.set_up(options.keyspaces)
            cluster.measure(options, "load", 2 * options.keyspaces, keys=keys, batch=LOAD_BATCH, seconds=3600)
            disks[cluster.size] = cluster.disk_bytes()
            results.add("disk", nodes=cluster.size, bytes=disks[cluster.size], placement=cluster.placement())
        for number in range(1, options.rounds + 1):
            for cluster in clusters:
                figures = cluster.measure(options, "put", CLIENTS, keys=keys, seed=number, seconds=options.seconds,
                                          warm_up=options.warm_up)
                results.add("put", nodes=cluster.size, round=number, **figures)
                if figures["replicas_moved"]:
                    print(f"Replicas moved during round {number} on {cluster.size} nodes; its CPU includes that")
                rounds[cluster.size].append(figures)
    cpu = {size: statistics.mean(each["server_cpu_us"] for each in rounds[size]) for size in rounds}
    disk = {size: statistics.mean(each["total"] for each in disks[size]) for size in disks}
    print()
    table(["nodes", "puts/s", "total CPU per put, µs", "disk per node, MiB", "on the fullest", "without the log"],
          [[size, statistics.mean(each["rate"] for each in rounds[size]), cpu[size], disk[size] / MIB,
            max(each["total"] for each in disks[size]) / MIB, statistics.mean(each["state"] for each in disks[size]) / MIB]
           for size in rounds])
    return [(f"total CPU per put, {LARGE} nodes over {SMALL}", cpu[LARGE] / cpu[SMALL], "<=", 1.2),
            (f"disk per node, {LARGE} nodes over {SMALL}", disk[LARGE] / disk[SMALL], "<=", 0.4)]


# Each part starts and ends its own clusters, in directories below `options.dir`.
PARTS: list[Callable[[argparse.Namespace, Results], list[Bar]]] = [footprint, split_pause, cutover_pause]


def run(options: argparse.Namespace, results: Results) -> None:
    if options.keys is None:
        options.keys = QUICK_KEYS if options.quick else KEYS
    if not 3 <= options.keyspaces <= 64:
        raise ClusterError(f"--keyspaces {options.keyspaces}: use 3 to 64, so that every node has a replica")
    if options.keys < LOAD_BATCH * options.keyspaces:
        raise ClusterError(f"--keys {options.keys}: each keyspace needs at least {LOAD_BATCH}")
    options.dir = options.dir.resolve() / "scale"
    shutil.rmtree(options.dir, ignore_errors=True)
    try:
        bars = [bar for part in PARTS for bar in part(options, results)]
    finally:
        shutil.rmtree(options.dir, ignore_errors=True)
    results.print_context()
    print_bars(bars)
