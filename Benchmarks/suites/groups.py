"""The cost of a nearly empty base of many partitions on three members: idle CPU, manifests, doctor's output and a rebuild."""

import argparse
import json
import shutil
import statistics
import time
from contextlib import closing
from pathlib import Path

from lib import backups, fhir, patients, processes, reindexing
from lib.cluster import ClusterError

from . import stores
from .http_load import encode, exchange_all
from .results import Results, print_bars, table
from .scale_cluster import PATIENCE_SECONDS, ScaledCluster

SHARED = ("quick", "seconds")
BASE = "fhir-many"
DEAD_AFTER_SECONDS = 5
# Partitions a second, on two cores.
REBUILD_RATE_MIN = 110 / 32
# An archive is idle after this long without a change, and then stores one segment in each such period.
IDLE_ARCHIVE_SECONDS = 60


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--with-backups", action="store_true", help="measure idle CPU with backups enabled; takes four minutes longer")


def idle_percent(options: argparse.Namespace, cluster: ScaledCluster) -> float:
    """Of a core, as the mean of the members."""
    def sample(seconds: float) -> float:
        before, start = stores.cpu(cluster.nodes), time.monotonic()
        time.sleep(seconds)
        return float(100 * (stores.cpu(cluster.nodes) - before) / (time.monotonic() - start) / len(cluster.nodes))

    if options.with_backups:
        time.sleep(IDLE_ARCHIVE_SECONDS + options.seconds)
        return sample(IDLE_ARCHIVE_SECONDS)
    time.sleep(options.seconds / 2)
    # The median leaves out the daily scrub, which first runs a minute after the start.
    return statistics.median(sample(options.seconds) for _ in range(3))


def create_base(cluster: ScaledCluster, partitions: int) -> None:
    """With about one patient for every second partition, so that their revisions differ."""
    node = cluster.nodes[0]
    cluster.ctl("keyspace", "create", BASE, "--partitions", partitions)
    with closing(fhir.Server(node.fhir.removesuffix("fhir") + BASE)) as server:
        reindexing.wait_complete(server, PATIENCE_SECONDS)
    requests = [encode("POST", f"/{BASE}", {"Content-Type": fhir.MEDIA_TYPE}, patients.bundle(seed)) for seed in range(partitions // 2)]
    for response in exchange_all(node.fhir_port, requests, 4):
        if response.status != 200:
            raise ClusterError(f"status {response.status}: {response.body[:300]!r}")


def idle_manifest_bytes(cluster: ScaledCluster, repository: Path) -> int:
    def newest() -> int | None:
        file = max(repository.glob("manifests/*.json")).read_bytes()
        content = json.loads(file)["content"]
        return len(file) if content["kind"] == "segment" and not any(group["packs"] for group in content["keyspaces"]) else None

    backups.wait_archived(cluster.spinectl, cluster)
    return int(processes.wait_until("a segment without changes", newest, PATIENCE_SECONDS, 0.5))


def holders(cluster: ScaledCluster) -> list[str]:
    """The member of each reachable replica of the base that serves."""
    return [replica["name"] for row in cluster.ctl("keyspace", "list") if row["name"] == BASE for shard in row["shards"]
            for replica in shard["replicas"] if replica["state"] == "serving" and replica["reachable"]]


def lose_member(options: argparse.Namespace, cluster: ScaledCluster, partitions: int) -> dict[str, float]:
    cluster.add_member("--standby")
    cluster.wait_serving()
    dead, *survivors, standby = cluster.nodes
    cluster.kill([dead])
    processes.wait_until("the loss to be noticed", lambda: dead.name not in holders(cluster), PATIENCE_SECONDS, 1)
    # For the elections.
    time.sleep(options.seconds)
    doctor = cluster.spinectl.run("doctor", "--endpoints", ",".join(node.client for node in survivors))
    if dead.name not in doctor.stdout:
        raise ClusterError(f"doctor does not name {dead.name}: {doctor.stdout[-500:]}{doctor.stderr[-500:]}")
    cluster.ctl("autopilot", "enable", "--dead-after", f"{DEAD_AFTER_SECONDS}s")
    start, rebuilt = time.monotonic(), 0
    while rebuilt < partitions and time.monotonic() - start < 90:
        time.sleep(1)
        rebuilt = holders(cluster).count(standby.name)
    return {"doctor_lines": len(doctor.stdout.splitlines()), "rebuilt": rebuilt, "rebuild_seconds": time.monotonic() - start}


def measure(options: argparse.Namespace, cluster: ScaledCluster, partitions: int) -> dict[str, float]:
    cluster.set_up(0)
    repository = cluster.folder / "repository"
    enable = ("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(cluster.folder / "identity.txt"))
    if options.with_backups:
        cluster.ctl(*enable)
    found = {"empty_cpu_percent": idle_percent(options, cluster)}
    create_base(cluster, partitions)
    found["idle_cpu_percent"] = idle_percent(options, cluster)
    if not options.with_backups:
        cluster.ctl(*enable)
    found["manifest_bytes"] = idle_manifest_bytes(cluster, repository)
    cluster.ctl("backup", "disable")
    return found | lose_member(options, cluster, partitions)


def run(options: argparse.Namespace, results: Results) -> None:
    partitions = 16 if options.quick else 256
    cluster = ScaledCluster(options.dir.resolve() / "groups", options.bin, 4)
    # The fourth member joins later, as a standby.
    cluster.size = 3
    try:
        found = measure(options, cluster, partitions)
    finally:
        cluster.stop()
        shutil.rmtree(cluster.folder, ignore_errors=True)
    results.add("base", partitions=partitions, with_backups=options.with_backups, **found)
    results.print_context()
    table(["measure", "figure"], [[name.replace("_", " "), figure] for name, figure in found.items()])
    empty = found["empty_cpu_percent"]
    print_bars([
        (f"idle CPU with {partitions} partitions over without", found["idle_cpu_percent"] / empty if empty else None, "<=", 2),
        ("manifest of a segment without changes, KB", found["manifest_bytes"] / 1000, "<=", 4),
        ("partitions rebuilt a second", None if options.quick else found["rebuilt"] / found["rebuild_seconds"], ">=", REBUILD_RATE_MIN),
        ("lines from doctor with one member down", found["doctor_lines"], "<=", 30)])
