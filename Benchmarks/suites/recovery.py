"""Sealed backups and restores of compressible 1 KB records on one node, beside `tar | zstd | age` and etcd's snapshots."""

import argparse
import itertools
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from lib import backups, etcd, processes
from lib.backups import endpoints, wait_archived
from lib.cluster import ClusterError
from lib.spinectl import Spinectl

from . import fhir, fhir_data, load, stores
from .progress import say
from .results import Results, print_bars, table

SHARED = ("quick", "seconds")
SIZES = [1_000, 10_000]
QUICK_SIZES = [10, 100]
VALUE_BYTES = 1000
ETCD_MEGABYTES_MAX = 1_000
ARCHIVE_SECONDS = 5
FIGURES = {
    "pipeline_backup": "tar | zstd | age, s",
    "backup": "sealed backup, s",
    "etcd_backup": "etcd snapshot save, s",
    "pipeline_restore": "age -d | zstd -d | tar, s",
    "restore": "offline restore to first read, s",
    "online_restore": "online restore to first read, s",
    "etcd_restore": "etcd restore to first read, s",
    "backup_mib": "peak memory of the backup, MiB",
    "restore_mib": "peak memory of the restore, MiB",
    "repository_mb": "size of the point, MB",
}

Figures = dict[str, float | None]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sizes", type=lambda text: sorted({max(1, int(word)) for word in text.split(",")}),
                        help=f"megabytes of values, with commas ({SIZES}; quick: {QUICK_SIZES})")
    parser.add_argument("--no-replay", action="store_true", help="leave out the replay of an import")


def timed(work: Callable[[], object]) -> float:
    """The page cache is written back first, so that one measurement does not pay for the one before."""
    os.sync()
    began = time.monotonic()
    work()
    return time.monotonic() - began


def execute(*words: object) -> float:
    """Runs a command and returns its peak resident memory in MiB."""
    process = subprocess.Popen(list(map(str, words)), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                               env=os.environ | {"ETCDCTL_API": "3"})
    assert process.stderr
    complaint = process.stderr.read()
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise ClusterError(f"{words[0]} {words[1]} exited with {process.returncode}: {complaint[-600:]!r}")
    return usage.ru_maxrss / 1024


def shell(script: str, *arguments: object) -> None:
    execute("bash", "-o", "pipefail", "-ec", script, "bash", *arguments)


def fill(options: argparse.Namespace, store: stores.Store, megabytes: int) -> None:
    store.start()
    load.finish(load.start(load.words(options.tools, [store.leader().endpoint], "load", 4, keys=megabytes * 1000,
                                      value_bytes=VALUE_BYTES, batch=100, compressible=True, seconds=7200)), "loading keys")
    store.cpu_at_rest()


def first_key(store: stores.Store) -> bytes:
    client = etcd.Client(store.nodes[0].endpoint)
    key = client.get(b"\0", range_end=b"\0", limit=1, timeout=600)["kvs"][0]["key"]
    client.close()
    return bytes(key)


def first_read(store: stores.Store, key: bytes) -> None:
    store.start()
    client = etcd.Client(store.nodes[0].endpoint)
    found = client.get(key, timeout=600)["kvs"]
    client.close()
    if not found:
        raise ClusterError(f"{store.name} lacks a record after its restore")


def measure_pipeline(data: Path, folder: Path, identity: Path, recipient: str) -> Figures:
    """The seconds to pack a stopped member's state into `folder`, and to unpack it."""
    archive, unpacked = folder / "state.tar.zst.age", folder / "unpacked"
    unpacked.mkdir()
    packing = timed(lambda: shell('tar -C "$1" -c state | zstd -q | age -r "$2" >"$3" && sync "$3"', data, recipient, archive))
    unpacking = timed(lambda: shell('age -d -i "$1" "$2" | zstd -qd | tar -C "$3" -x && sync -f "$3"', identity, archive, unpacked))
    shutil.rmtree(unpacked)
    archive.unlink()
    return {"pipeline_backup": packing, "pipeline_restore": unpacking}


def measure_spined(options: argparse.Namespace, folder: Path, megabytes: int, recipient: str) -> Figures:
    identity, repository = folder / "identity.txt", folder / "repository"
    spinectl = options.bin / "spinectl"
    memory: Figures = {}
    source = stores.Store(folder / "source", options.bin / "spined", 1)
    fill(options, source, megabytes)
    key = first_key(source)
    figures: Figures = {"backup": timed(lambda: memory.update(backup_mib=execute(
        spinectl, "backup", "create", repository, "--recipient", recipient, *endpoints(source.cluster))))}
    figures["repository_mb"] = sum(path.stat().st_size for path in repository.rglob("*")) / 1e6
    source.cluster.stop()
    figures |= measure_pipeline(source.nodes[0].data, folder, identity, recipient)
    source.stop()

    target = stores.Store(folder / "target", options.bin / "spined", 1)

    def restore() -> None:
        memory["restore_mib"] = execute(spinectl, "backup", "restore", repository, "--identity", identity,
                                        "--data-dir", target.nodes[0].data, "--scratch-dir", folder)
        first_read(target, key)

    figures["restore"] = timed(restore)
    target.stop()
    if megabytes <= ETCD_MEGABYTES_MAX:
        online = stores.Store(folder / "online", options.bin / "spined", 1)

        def restore_online() -> None:
            online.start()
            execute(spinectl, "backup", "restore", repository, "--identity", identity, *endpoints(online.cluster))
            if first_key(online) != key:
                raise ClusterError("spined lacks a record after its online restore")

        figures["online_restore"] = timed(restore_online)
        online.stop()
    shutil.rmtree(repository)
    return figures | memory


def measure_etcd(options: argparse.Namespace, folder: Path, megabytes: int) -> Figures:
    file = folder / "etcd.db"
    source = stores.Store(folder / "etcd", stores.ETCD, 1)
    fill(options, source, megabytes)
    key = first_key(source)
    saving = timed(lambda: execute("etcdctl", "--endpoints", source.nodes[0].endpoint, "--command-timeout", "1h",
                                   "snapshot", "save", file))
    source.stop()
    target = stores.Store(folder / "etcd-target", stores.ETCD, 1)
    node = target.nodes[0]

    def restore() -> None:
        execute("etcdctl", "snapshot", "restore", file, "--data-dir", node.data, "--name", node.name,
                "--initial-cluster", f"{node.name}={node.peer}", "--initial-advertise-peer-urls", node.peer)
        first_read(target, key)

    restoring = timed(restore)
    target.stop()
    file.unlink()
    return {"etcd_backup": saving, "etcd_restore": restoring}


def measure_archive(options: argparse.Namespace, folder: Path, recipient: str) -> dict[str, float]:
    """Write latency on three nodes with the archive off and on in turns, and what losing them all under load costs."""
    store, spinectl = stores.Store(folder / "three", options.bin / "spined", 3), Spinectl(options.bin)
    store.start()
    p99: dict[bool, list[float]] = {False: [], True: []}
    for number, is_on in enumerate([False, True, True, False]):
        if is_on:
            spinectl.ok("backup", "enable", *endpoints(store.cluster), "--repository", folder / f"archive-{number}",
                        "--recipient", recipient, "--archive-interval", f"{ARCHIVE_SECONDS}s")
            wait_archived(spinectl, store.cluster)
        else:
            spinectl.ok("backup", "disable", *endpoints(store.cluster))
        store.cpu_at_rest()
        p99[is_on].append(load.measure(options.tools, store, "put", 16, keys=1_000_000, value_bytes=VALUE_BYTES,
                                       seconds=options.seconds, warm_up=options.warm_up)["histogram"].percentile(99) / 1000)
    repository = folder / "archive-lost"
    spinectl.ok("backup", "enable", *endpoints(store.cluster), "--repository", repository, "--recipient", recipient,
                "--archive-interval", f"{ARCHIVE_SECONDS}s")
    wait_archived(spinectl, store.cluster)
    writer = load.start(load.words(options.tools, [store.leader().endpoint], "put", 16, keys=1_000_000,
                                   value_bytes=VALUE_BYTES, seconds=3600))
    time.sleep(options.seconds)
    writer.kill()
    writer.wait()
    store.stop()
    # The most is lost just before a segment is stored: everything since the one before it was cut.
    listed = json.loads(spinectl.ok("backup", "list", "--repository", repository, "--all", "-o", "json").stdout)
    manifests = sorted(listed["points"] + listed["segments"], key=lambda manifest: int(manifest["sequence"]))
    lost = max(backups.seconds_between(before["covered"], after["stored"])
               for before, after in itertools.pairwise(manifests))
    return {"p99_off_ms": sum(p99[False]) / 2, "p99_on_ms": sum(p99[True]) / 2, "lost_seconds": lost}


def measure_replay(options: argparse.Namespace, folder: Path, recipient: str, resources: int) -> dict[str, float]:
    """Resources per second of an import into one node, and of its replay into a restore from before it."""
    data = fhir_data.write(folder / "resources", fhir_data.templates(fhir.SYNTHEA if fhir.SYNTHEA.is_dir() else None), resources)
    source, spinectl = stores.Store(folder / "imported", options.bin / "spined", 1), Spinectl(options.bin)
    repository, identity = folder / "archive-import", ["--identity", folder / "identity.txt"]
    source.start()
    spinectl.ok("backup", "enable", *endpoints(source.cluster), "--repository", repository, "--recipient", recipient,
                "--archive-interval", f"{ARCHIVE_SECONDS}s")
    wait_archived(spinectl, source.cluster)
    clean = backups.now()
    wait_archived(spinectl, source.cluster)
    break_in = backups.now()
    rates = {"import": float(fhir.import_all(options, source, data)["rate"])}
    wait_archived(spinectl, source.cluster)
    source.stop()
    for name, trust in (("trusted", []), ("untrusted", ["--trusted-before", break_in])):
        target = stores.Store(folder / name, options.bin / "spined", 1)
        spinectl.ok("backup", "restore", repository, *identity, "--to-time", clean, "--data-dir", target.nodes[0].data)
        target.start()
        fhir.wait_indexed(target)
        replay = ["backup", "replay", "--repository", repository, *identity, "--after", clean, *trust]
        replay += ["--plan", spinectl.json(*replay, "--dry-run")["plan"], "--out", folder / "review", *endpoints(target.cluster)]
        rates[name] = data.resources / timed(partial(execute, options.bin / "spinectl", *replay))
        fhir.expect_count(fhir.base_url(target), *next(iter(data.searches["code"].items())))
        target.stop()
    return rates


def run(options: argparse.Namespace, results: Results) -> None:
    folder = options.dir.resolve() / "recovery"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    measured: dict[int, Figures] = {}
    try:
        recipient = backups.make_identity(folder / "identity.txt")
        for size in options.sizes or (QUICK_SIZES if options.quick else SIZES):
            say(f"Backups and restores of {size:,} MB")
            measured[size] = dict.fromkeys(FIGURES) | measure_spined(options, folder, size, recipient)
            if size <= ETCD_MEGABYTES_MAX:
                measured[size] |= measure_etcd(options, folder, size)
            results.add(f"{size} MB", megabytes=size, **measured[size])
        say("The archive under load")
        archive = measure_archive(options, folder, recipient)
        results.add("archive", **archive)
        if not options.no_replay:
            say("A replay")
            rates = measure_replay(options, folder, recipient, 2_000 if options.quick else 100_000)
            results.add("replay", **rates)
    finally:
        processes.end_all()
        shutil.rmtree(folder, ignore_errors=True)
    results.print_context()
    table(["MB of values", *(f"{size:,}" for size in measured)],
          [[title.replace("|", "→"), *(figures[name] for figures in measured.values())] for name, title in FIGURES.items()])
    print(f"Put p99 of 16 clients on three nodes: {archive['p99_off_ms']:.1f} ms without the archive, "
          f"{archive['p99_on_ms']:.1f} ms with a segment every {ARCHIVE_SECONDS} s.\n")
    print_bars([*bars(measured, archive),
                *((f"rate of a replay over an import's, {name}", rates[name] / rates["import"], ">=", 1) for name in ("trusted", "untrusted")
                  if not options.no_replay)])


def bars(measured: dict[int, Figures], archive: dict[str, float]) -> list[tuple[str, float | None, str, float]]:
    def ratio(ours: float | None, theirs: float | None) -> float | None:
        return ours / theirs if ours and theirs else None

    small, large = min(measured), max(measured)
    rows: list[tuple[str, float | None, str, float]] = []
    for step in ("backup", "restore"):
        for size, figures in measured.items():
            rows.append((f"{step} over the pipeline's, {size:,} MB", ratio(figures[step], figures[f"pipeline_{step}"]), "<=",
                         2 if step == "backup" else 1.5))
            if figures[f"etcd_{step}"]:
                rows.append((f"{step} over etcd's, {size:,} MB", ratio(figures[step], figures[f"etcd_{step}"]), "<=", 0.75))
        if large > small:
            rows.append((f"{step} at {large / small:g} times the data", ratio(measured[large][step], measured[small][step]),
                         "<=", 1.1 * large / small))
        rows.append((f"memory of the {step}, MiB", max(figures[f"{step}_mib"] or 0 for figures in measured.values()), "<=", 512))
    rows += [(f"online restore over etcd's, {size:,} MB", ratio(figures["online_restore"], figures["etcd_restore"]), "<=", 0.75)
             for size, figures in measured.items() if figures["online_restore"]]
    return [*rows, ("write p99 with the archive over without", ratio(archive["p99_on_ms"], archive["p99_off_ms"]), "<=", 1.2),
            ("archive intervals lost with the cluster, at most", archive["lost_seconds"] / ARCHIVE_SECONDS, "<=", 2)]
