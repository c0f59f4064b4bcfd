"""The cost of auditing every FHIR read, and of one patient's search as the log grows."""

import argparse
import shutil
import statistics
import time
from functools import partial
from pathlib import Path

from lib import backups, fhir, processes
from lib.cluster import ClusterError
from lib.spinectl import Spinectl

from .fhir import h2load
from .results import Results, print_bars, table
from .security import PATIENTS, READ_CLIENTS, Cluster

SHARED = ("quick", "seconds", "rounds")
MODES: dict[str, list[object]] = {
    "off": ["off"], "system": ["all", "--groups", 0, "--no-durable"], "groups": ["all", "--groups", 3, "--no-durable"],
    "durable": ["all", "--groups", 3, "--durable"]}
# The reads of the patient who is searched for, all at the start of the log.
OWN_READS = 10


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--entries", type=int, default=60_000, help="of the smaller log")


def read_patients(options: argparse.Namespace, cluster: Cluster) -> dict[str, float]:
    paths = [f"Patient/p{number}" for number in range(PATIENTS)]
    return h2load(options, cluster, paths, READ_CLIENTS, token=cluster.bearer, base=cluster.leader("fhir").fhir)


def search_ms(ctl: Spinectl, *words: object) -> float:
    def once() -> float:
        start = time.monotonic()
        found = ctl.json("audit", "search", "--patient", "rare", *words)
        if len(found) != OWN_READS:
            raise ClusterError(f"the search found {len(found)} entries, not {OWN_READS}")
        return (time.monotonic() - start) * 1000

    return statistics.median(once() for _ in range(3))


def is_copied(root: Spinectl, block: int) -> bool:
    status = root.json("audit", "status")
    return status["copied_through"] >= block and not any(group["uncopied_blocks"] for group in status["groups"])


def searches(options: argparse.Namespace, cluster: Cluster, root: Spinectl, folder: Path) -> list[list[float]]:
    """For each size: its entries, and milliseconds in the cluster and in the copy, each with and without the index."""
    copy = ["--repository", folder / "repository", "--identity", folder / "identity.txt"]
    root.ok("backup", "enable", *copy[:2], "--recipient", backups.make_identity(folder / "identity.txt"))
    root.ok("audit", "set", "--keyspace", "fhir", *MODES["groups"])
    server = fhir.Server(cluster.nodes[0].fhir)
    for _ in range(OWN_READS):
        server.request("GET", "Patient/rare", None, {"Authorization": f"Bearer {cluster.bearer}"})
    server.close()
    rows = []
    for size in (options.entries // (20 if options.quick else 1) * factor for factor in (1, 10)):
        while (status := root.json("audit", "status"))["entries"] < size:
            read_patients(options, cluster)
        processes.wait_until("the copy", partial(is_copied, root, int(status["checkpoint"].split(":")[0])), 300, 1)
        rows.append([status["entries"], *(search_ms(root, *place, *whole) for place in ([], copy) for whole in ([], ["--whole-log"]))])
    return rows


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "audit"
    shutil.rmtree(folder, ignore_errors=True)
    cluster = Cluster(folder / "cluster", options.bin, True)
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in MODES}
    try:
        cluster.prepare()
        assert cluster.users
        root = Spinectl(options.bin, cluster.users.ctl("root").environment, lambda: backups.endpoints(cluster.cluster))
        sizes = searches(options, cluster, root, folder)
        root.ok("backup", "disable")
        for _ in range(options.rounds):
            for name, words in MODES.items():
                root.ok("audit", "set", "--keyspace", "fhir", *words)
                rounds[name].append(read_patients(options, cluster))
    finally:
        cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    results.add("audit", reads=rounds, searches=sizes)
    results.print_context()
    cpu, rate = ({name: statistics.median(one[figure] for one in rounds[name]) for name in MODES} for figure in ("cpu_us", "rate"))
    table(["auditing", "server CPU of a read, µs", "reads/s"], [[name, cpu[name], rate[name]] for name in MODES])
    table(["entries", "cluster, ms", "its whole log", "copy, ms", "its whole log"], sizes)
    print_bars([*((f"CPU of a read, {name} over off", cpu[name] / cpu["off"], "<=", 1.15) for name in list(MODES)[1:]),
                *((f"search of the {place}, larger over smaller", sizes[1][column] / sizes[0][column], "<=", 1.5)
                  for place, column in (("cluster", 1), ("copy", 3)))])
