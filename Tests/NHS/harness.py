"""Starts the servers for a test of the PDS and NRL APIs, and runs it."""

import argparse
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import processes
from lib.checks import Checks
from lib.cluster import LocalCluster
from lib.fhir import Server

__all__ = ["ROOT", "Server", "main", "start", "together", "wait_indexed"]


def start(folder, binaries, nodes=1):
    cluster = LocalCluster(folder, binaries / "spined", nodes=nodes)
    cluster.start()
    cluster.wait_serving()
    wait_indexed(cluster)
    return cluster


def wait_indexed(cluster, token=None):
    for node in cluster.nodes:
        server = Server(node.fhir, token=token)
        processes.wait_until("the index", lambda server=server: server.get("Patient?family=x").status == 200, 60)
        server.close()


def together(calls):
    """The results of functions that start at the same moment."""
    barrier = threading.Barrier(len(calls))

    def run(call):
        barrier.wait()
        return call()

    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(run, calls))


def main(title, run):
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks(title)
    with processes.scratch() as folder:
        run(checks, Path(folder), binaries)
    checks.finish()
