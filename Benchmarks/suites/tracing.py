"""The cost of the request log and of tracing."""

import argparse
import shutil
import statistics

from lib import otlp

from .results import Results, print_bars, table
from .security import Cluster, cpu_us

SHARED = ("quick", "seconds", "rounds")


def add_options(parser: argparse.ArgumentParser) -> None:
    """The suite has only the shared options."""


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "tracing"
    shutil.rmtree(folder, ignore_errors=True)
    receiver = otlp.Receiver()
    modes = {"off": ["--request-log", "off"], "defaults": ["--otlp-endpoint", receiver.url]}
    clusters = {name: Cluster(folder / name, options.bin, False, flags) for name, flags in modes.items()}
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in modes}
    try:
        for cluster in clusters.values():
            cluster.prepare()
        for number in range(options.rounds):
            for name in sorted(modes, reverse=number % 2 == 1):
                rounds[name].append(cpu_us(options, clusters[name]))
    finally:
        for cluster in clusters.values():
            cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    results.add("tracing", rounds=rounds, spans=len(receiver.spans))
    results.print_context()
    cpu = {kind: [statistics.median(one[kind] for one in rounds[name]) for name in modes] for kind in rounds["off"][0]}
    table(["server CPU, µs", *modes], [[kind, *figures] for kind, figures in cpu.items()])
    print_bars([(f"CPU of a {kind}, defaults over off", on / off, "<=", 1.03) for kind, (off, on) in cpu.items()])
