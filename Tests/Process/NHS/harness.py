"""Starts the servers for a test of the PDS and NRL APIs, and sends requests at once."""

import threading
from concurrent.futures import ThreadPoolExecutor

from lib import processes
from lib.fhir import Server


def start(clusters, nodes=1):
    cluster = clusters.serving(nodes=nodes)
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
