"""Holds members to their --memory-bytes (docs/operations/overload.md)."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from Clients.memory_test import capped
from Clients.support import resident_bytes

from Harness.cluster import Cluster, Clusters

GIB = 1 << 30


@contextmanager
def within_memory(clusters: Clusters, limit: int = GIB, nodes: int = 1) -> Iterator[Cluster]:
    """A serving cluster, whose members each have the limit as their flag and as their cgroup's. None may ever have held more."""
    cluster = clusters.serving(nodes=nodes, flags=["--memory-bytes", limit])
    with ExitStack() as stack:
        for node in cluster.nodes:
            stack.enter_context(capped(node, limit))
        yield cluster
        cluster.assert_running()
        peaks = [resident_bytes(node, "VmHWM") for node in cluster.nodes]
    print(f"peaks of {[peak >> 20 for peak in peaks]} MiB, under a cap of {limit >> 20}")
    assert max(peaks) <= limit
