"""Three voters, any number of storage members, and created keyspaces that are loaded together."""

import argparse
import json
import shlex
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from lib import etcd, processes
from lib.cluster import ClusterError, LocalCluster, Node, free_base_port
from lib.spinectl import Spinectl

from . import load, stores
from .histogram import Histogram
from .records import disk_bytes

REPLICAS = 3
PATIENCE_SECONDS = 180


class ScaledCluster(LocalCluster):
    """The members are spread equally over three zones. `start` starts only those that have been added."""

    def __init__(self, folder: Path, binaries: Path, size: int) -> None:
        super().__init__(folder, binaries / "spined", base_port=free_base_port(size))
        self.size, self.spinectl = size, Spinectl(binaries)
        self.voters = list(self.nodes)
        self.join_flags: dict[str, list[str]] = {}
        self.keyspaces: list[str] = []

    def command(self, node: Node) -> list[Any]:
        if node in self.voters:
            return list(super().command(node))
        return [self.server, "--data-dir", node.data, "--listen-client-urls", node.client,
                "--listen-peer-urls", node.peer, "--listen-fhir-urls", node.fhir.removesuffix("/fhir"),
                *self.join_flags[node.name], *self.flags]

    def serves(self, node: Node) -> bool:
        if node in self.voters:
            return bool(super().serves(node))
        try:
            return bool(json.loads(self.get(f"{node.client}/health", 3))["health"] == "true")
        except OSError:
            return False

    def ctl(self, *words: object) -> Any:
        """The JSON output of a spinectl command."""
        return self.spinectl.json(*words, "--endpoints", ",".join(node.client for node in self.voters), "--timeout", 60)

    def set_up(self, keyspaces: int) -> None:
        self.start()
        self.wait_serving()
        while len(self.nodes) < self.size:
            self.add_member("--storage")
        self.wait_serving()
        for number in range(keyspaces):
            self.keyspaces.append(f"bench-{number}")
            self.ctl("keyspace", "create", self.keyspaces[-1], "--replicas", REPLICAS)
        processes.wait_until("an even placement of the replicas", self.is_placed, PATIENCE_SECONDS, 0.5)

    def add_member(self, kind: str) -> None:
        index = len(self.nodes)
        name, port = f"n{index + 1}", self.voters[0].client_port + 10 * index
        node = Node(name, self.voters[index % len(self.voters)].zone, port, port + 1, port + 2,
                    self.folder / name, self.folder / name / "data")
        added = self.ctl("member", "add", name, kind, "--peer-urls", node.peer, "--zone", node.zone)
        self.join_flags[name] = shlex.split(" ".join(added["options"]))
        self.nodes.append(node)
        self.start([node])

    def placement(self) -> dict[str, list[str]]:
        """The names of the members that hold each created keyspace. Keyspaces that are not ready are left out."""
        return {row["name"]: sorted(replica["name"] for replica in row["replicas"])
                for row in self.ctl("keyspace", "list") if not row["built_in"] and row["status"] == "ready"}

    def is_placed(self) -> bool:
        placement = self.placement()
        held = Counter(name for names in placement.values() for name in names)
        counts = [held[node.name] for node in self.nodes]
        return len(placement) == len(self.keyspaces) and max(counts) - min(counts) <= 1

    def leader(self, keyspace: str) -> Any:
        return processes.wait_until(
            f"a leader of {keyspace}", lambda: etcd.leader_of(self.nodes, keyspace=keyspace), PATIENCE_SECONDS)

    def revisions(self) -> dict[str, int]:
        """By linearizable reads."""
        found = {}
        for keyspace in self.keyspaces:
            client = etcd.Client(self.leader(keyspace).endpoint, keyspace)
            try:
                found[keyspace] = int(client.get(b"-", timeout=30)["header"]["revision"])
            finally:
                client.close()
        return found

    def cpu_at_rest(self) -> float:
        return float(stores.cpu_at_rest(self.nodes, f"the cluster of {self.size} nodes"))

    def measure(self, options: argparse.Namespace, operation: str, clients: int, **settings: object) -> dict[str, Any]:
        """Like `load.measure`, with one generator at the leader of each keyspace. They share `clients`."""
        with ExitStack() as stack:
            generators = {}
            for index, keyspace in enumerate(self.keyspaces):
                share = len(range(index, clients, len(self.keyspaces)))
                command = load.words(options.tools, [self.leader(keyspace).endpoint], operation, share, paused=True,
                                     connections=min(share, 2), keyspace=keyspace, value_bytes=load.VALUE_BYTES, **settings)
                generators[keyspace] = stack.enter_context(load.ready(command, f"{operation} in {keyspace}"))
            placement, before = self.placement(), self.revisions()
            cpu = self.cpu_at_rest()
            others = load.Others(lambda: stores.cpu(self.nodes))
            for generator in generators.values():
                load.begin(generator)
            figures = {keyspace: load.finish(generator, f"{operation} in {keyspace}")
                       for keyspace, generator in generators.items()}
        cores = others.cores(sum(each["cpu_seconds"] for each in figures.values()))
        cpu = self.cpu_at_rest() - cpu
        writes = 0
        for keyspace, revision in self.revisions().items():
            histograms = figures[keyspace]["histograms"]
            acknowledged = sum(Histogram(histograms[name]).total for name in load.WRITES if name in histograms)
            if revision - before[keyspace] != acknowledged:
                raise ClusterError(f"{operation} in {keyspace}: {acknowledged} writes were acknowledged, "
                                   f"and the revision rose by {revision - before[keyspace]}")
            writes += acknowledged
        return {"operations": writes, "rate": sum(load.rate(each, each["operations"]) for each in figures.values()),
                "server_cpu_us": cpu / writes * 1e6, "cores_used_by_others": cores,
                "replicas_moved": placement != self.placement()}

    def disk_bytes(self) -> list[dict[str, int]]:
        """For each node. A restart comes first, because it flushes the memtables."""
        self.stop()
        self.start()
        self.wait_serving()
        self.cpu_at_rest()
        return [{"total": disk_bytes(node.data), "state": disk_bytes(node.data / "state")} for node in self.nodes]
