"""Scheduled backups at scale: points on six members, a long chain, and the restore of a FHIR base."""

import argparse
import json
import re
import shutil
import statistics
from functools import partial
from pathlib import Path
from typing import Any

from lib import backups, processes
from lib.backups import endpoints, wait_archived
from lib.cluster import http_get
from lib.spinectl import Spinectl

from . import fhir, fhir_data, load, long_chain, stores
from .histogram import Histogram
from .progress import say
from .recovery import VALUE_BYTES, timed
from .results import Results, print_bars, table
from .scale_cluster import ScaledCluster

SHARED = ("quick",)
KEYSPACES = 12
PUT_RATE = 500
SHORT_CHAIN = 600

Figures = dict[str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--no-chain", action="store_true", help="leave out the long chain of segments")


def measure_points(options: argparse.Namespace, folder: Path, recipient: str) -> Figures:
    cluster, repository = ScaledCluster(folder / "six", options.bin, 6), folder / "points"
    keys = 2_000 if options.quick else 50_000

    def generate(keyspace: str, operation: str, clients: int, **settings: object) -> Any:
        return load.finish(load.start(load.words(options.tools, [cluster.leader(keyspace).endpoint], operation, clients, keyspace=keyspace,
                                                 value_bytes=VALUE_BYTES, compressible=True, **settings)), operation)

    def point(after: str, is_differential: bool = False) -> Any:
        def find() -> Any:
            contents = (json.loads(path.read_text())["content"] for path in sorted((repository / "manifests").glob("*.json")))
            return next((one for one in contents if one["kind"] == "point" and one["covered"] > after and ("base" in one) == is_differential), None)

        return processes.wait_until("a point", find, 3600, 0.5)

    def size(manifest: Any) -> int:
        return sum(pack["bytes"] for group in manifest["keyspaces"] for pack in group["packs"])

    def p99() -> float:
        figures = generate("default", "put", 16, keys=keys, rate=PUT_RATE, seconds=seconds)
        return float(Histogram(figures["histograms"]["put"]).percentile(99)) / 1000

    cluster.set_up(KEYSPACES)
    for keyspace in cluster.keyspaces:
        generate(keyspace, "load", 4, keys=keys, batch=100, seconds=3600)
    cpu = cluster.cpu_at_rest()
    cluster.ctl("backup", "enable", "--repository", repository, "--recipient", recipient, "--differential-every", "20s")
    full = point("")
    cpu, seconds = stores.cpu(cluster.nodes) - cpu, backups.seconds_between(full["covered"], full["created"])
    shares = [int(re.findall(r"^spine_backup_uploaded_bytes_total (\d+)$", http_get(f"{node.client}/metrics", 10).decode(), re.MULTILINE)[0])
              for node in cluster.nodes]
    for keyspace in cluster.keyspaces:
        generate(keyspace, "load", 1, keys=keys // 100, batch=10, seconds=3600, seed=2)
    differential = point(backups.now(), is_differential=True)
    without, during = [], []
    for _ in range(3):
        without.append(p99())
        began = backups.now()
        cluster.ctl("backup", "now")
        during.append(p99())
        point(began)
    cluster.stop()
    return {"values, MB": KEYSPACES * keys * VALUE_BYTES / 1e6, "point, s": seconds, "point, CPU s": cpu, "point, MB": size(full) / 1e6,
            "differential, MB": size(differential) / 1e6, "busiest share": max(shares) / sum(shares),
            "p99, ms": statistics.median(without), "p99 during a point, ms": statistics.median(during)}


def measure_chain(options: argparse.Namespace, folder: Path, recipient: str) -> Figures:
    """The cluster has one record, so a restore's time is that of its start."""
    store, ctl = stores.Store(folder / "idle", options.bin / "spined", 1), Spinectl(options.bin)
    store.start()
    ctl.ok("put", "a", "b", *endpoints(store.cluster))
    ctl.ok("backup", "enable", *endpoints(store.cluster), "--repository", folder / "seed", "--recipient", recipient, "--archive-interval", "1s")
    wait_archived(ctl, store.cluster)
    store.stop()
    figures = {}
    for name, segments in {"short": SHORT_CHAIN, "long": SHORT_CHAIN * (10 if options.quick else 1000)}.items():
        repository = folder / name
        long_chain.write(folder / "seed", repository, segments)
        figures[f"list {name}, s"] = statistics.median(timed(partial(ctl.ok, "backup", "list", "--repository", repository)) for _ in range(3))
        figures[f"restore {name}, s"] = statistics.median(
            timed(partial(ctl.ok, "backup", "restore", repository, "--latest", "--identity", folder / "identity.txt",
                          "--data-dir", folder / f"{name}-{number}")) for number in range(3))
    return figures


def measure_fhir(options: argparse.Namespace, folder: Path, recipient: str) -> Figures:
    data = fhir_data.write(folder / "resources", fhir_data.templates(fhir.SYNTHEA if fhir.SYNTHEA.is_dir() else None),
                           5_000 if options.quick else 100_000)
    source, offline, online = (stores.Store(folder / name, options.bin / "spined", 1) for name in ("source", "offline", "online"))
    ctl, command = Spinectl(options.bin), ["backup", "restore", folder / "base", "--identity", folder / "identity.txt"]
    source.start()
    figures = {"FHIR JSON, MB": data.json_bytes / 1e6, "import, s": data.resources / fhir.import_all(options, source, data)["rate"]}
    ctl.ok("backup", "create", folder / "base", "--recipient", recipient, *endpoints(source.cluster))
    source.stop()

    def restore(store: stores.Store) -> None:
        if store is offline:
            ctl.ok(*command, "--data-dir", store.nodes[0].data)
        store.start()
        if store is online:
            ctl.ok(*command, *endpoints(store.cluster))
        fhir.expect_count(fhir.base_url(store), *next(iter(data.searches["code"].items())))

    for name, store in {"offline": offline, "online": online}.items():
        figures[f"{name} FHIR restore, s"] = timed(partial(restore, store))
        store.stop()
    return figures


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "backups"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    found: Figures = {}
    try:
        recipient = backups.make_identity(folder / "identity.txt")
        for name, measure in {"FHIR": measure_fhir, "points": measure_points, "chain": measure_chain}.items():
            if name == "chain" and options.no_chain:
                continue
            say(f"Measuring {name}")
            figures = measure(options, folder, recipient)
            results.add(name, **figures)
            found |= figures
    finally:
        processes.end_all()
        shutil.rmtree(folder, ignore_errors=True)
    results.print_context()
    table(["measure", "figure"], [list(row) for row in found.items()])
    print_bars([
        ("differential after 1% changed over a full point", found["differential, MB"] / found["point, MB"], "<=", 0.03),
        ("share of the busiest of six members", found["busiest share"], "<=", 0.3),
        ("put p99 during a point over without", found["p99 during a point, ms"] / found["p99, ms"], "<=", 1.3),
        *((f"{verb}, long chain over short", found[f"{verb} long, s"] / found[f"{verb} short, s"], "<=", 2) for verb in ("list", "restore")
          if not options.no_chain),
        *((f"{kind} FHIR restore over the import", found[f"{kind} FHIR restore, s"] / found["import, s"], "<=", 0.33) for kind in ("offline", "online"))])
