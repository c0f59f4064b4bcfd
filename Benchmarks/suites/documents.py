"""Documents in MinIO: a download against MinIO's own rate, and a restore from a distant bucket."""

import argparse
import os
import shutil
import statistics
import subprocess
import time
from functools import partial
from pathlib import Path

from lib import backups, documents, fhir, processes, s3
from lib.s3_proxy import Proxy
from lib.spinectl import Spinectl

from . import stores
from .recovery import timed
from .results import Results, print_bars, table

SHARED = ("quick",)
BUCKET = "documents"
ROUNDS = 5
# Added to each request of the restore.
DELAY_SECONDS = 0.1

Figures = dict[str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    pass


def curl(*words: str | Path) -> None:
    subprocess.run(["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--output", os.devnull, *words], check=True)


def start(options: argparse.Namespace, minio: s3.Server, name: str) -> stores.Store:
    store = stores.Store(options.dir / name, options.bin / "spined", 1)
    store.start()
    for setting, value in {"document-threshold": "1KiB", "document-bucket": minio.url(BUCKET, name)}.items():
        Spinectl(options.bin).ok("settings", "set", setting, value, *backups.endpoints(store.cluster))
    return store


def measure_download(options: argparse.Namespace, minio: s3.Server) -> Figures:
    """curl reads the same content from one object of MinIO, and from a member that keeps it in MinIO, in turns."""
    store, file, mebibytes = start(options, minio, "download"), options.dir / "content", 256 if options.quick else 1024
    file.write_bytes(documents.content("scan", 1 << 20) * mebibytes)
    direct = partial(minio.client().generate_presigned_url, Params={"Bucket": BUCKET, "Key": "whole"})
    binary = f"{store.nodes[0].fhir}/Binary/scan"
    curl("--upload-file", file, direct("put_object"))
    curl("--upload-file", file, "--header", f"Content-Type: {documents.PDF}", binary)
    os.sync()
    pids, samples = {"spined": store.nodes[0].pid, "MinIO": minio.process.pid}, []
    for _ in range(ROUNDS):
        sample = {}
        for name, url in {"MinIO": direct("get_object"), "spined": binary}.items():
            before = {each: stores.precise_cpu(pid) for each, pid in pids.items()}
            sample[f"from {name}, MiB/s"] = mebibytes / timed(partial(curl, "--header", f"Accept: {documents.PDF}", url))
            sample |= {f"from {name}, CPU s of {each} per GiB": (stores.precise_cpu(pids[each]) - before[each]) * 1024 / mebibytes
                       for each in (name, "MinIO")}
        samples.append(sample | {"download over MinIO's rate": sample["from spined, MiB/s"] / sample["from MinIO, MiB/s"]})
    store.stop()
    return {name: statistics.median(each[name] for each in samples) for name in samples[0]}


def measure_restore(options: argparse.Namespace, minio: s3.Server) -> Figures:
    store, ctl, count = start(options, minio, "restore"), Spinectl(options.bin), 300 if options.quick else 2_000
    base, library, identity = fhir.Server(store.nodes[0].fhir), documents.Library(), options.dir / "identity.txt"
    for number in range(count):
        library.put(base, f"Binary/b{number}", 2_000)
    ctl.ok("backup", "create", minio.url(BUCKET, "backup"), "--object-lock", "none", "--recipient", backups.make_identity(identity),
           *backups.endpoints(store.cluster))
    store.stop()
    requests = []

    def delay(request: object) -> None:
        requests.append(request)
        time.sleep(DELAY_SECONDS)

    with Proxy(minio) as proxy:
        proxy.hold = delay
        source, target = (minio.url(BUCKET, name).replace(minio.endpoint, proxy.endpoint) for name in ("backup", "new"))
        seconds = timed(partial(ctl.ok, "backup", "restore", source, "--latest", "--identity", identity,
                                "--data-dir", options.dir / "restored", "--document-bucket", target))
        proxy.shutdown()
    return {"restore, documents/s": count / seconds, "restore, requests per document": len(requests) / count,
            "restore over one request at a time": len(requests) * DELAY_SECONDS / seconds}


def run(options: argparse.Namespace, results: Results) -> None:
    found: Figures = {}
    try:
        minio = s3.Server(options.dir / "s3")
        os.environ.update(minio.administrator)
        minio.create_bucket(BUCKET, locks=False)
        for name, measure in {"download": measure_download, "restore": measure_restore}.items():
            figures = measure(options, minio)
            results.add(name, **figures)
            found |= figures
    finally:
        processes.end_all()
        shutil.rmtree(options.dir, ignore_errors=True)
    results.print_context()
    table(["measure", "figure"], [list(row) for row in found.items()])
    print_bars([("download over MinIO's rate", found["download over MinIO's rate"], ">=", 0.7)])
