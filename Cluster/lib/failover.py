"""kill -9 of the leader under writes: what stood still, and that nothing acknowledged is lost."""

import threading
import time
from collections.abc import Sequence
from contextlib import closing
from itertools import pairwise
from typing import Self

import grpc

from . import etcd, fhir, processes
from .cluster import LocalCluster, Node
from .loading import Expected, Wrong

WRITERS = 4  # of each kind
WRITES = 20  # that each writer must have acknowledged before the kill, and again after it
PAUSE_SECONDS = 0.02  # between a writer's requests
WRITES_SECONDS_MAX = 60
CALL_SECONDS = 2


class Writer(threading.Thread):
    """Writes keys of its own, each once; after an error it goes on with the next node."""

    def __init__(self, name, nodes, stop, pause_seconds=0):
        super().__init__(daemon=True)
        self.name_, self.nodes, self.stop = name, nodes, stop
        self.pause_seconds = pause_seconds
        self.times, self.acknowledged, self.unknown = [], [], 0

    def run(self):
        turn, number = 0, 0
        while not self.stop.is_set():
            number += 1
            try:
                if self.write(self.nodes[turn % len(self.nodes)], number):
                    self.times.append(time.monotonic())
                    self.acknowledged.append(number)
                    self.stop.wait(self.pause_seconds)
                    continue
            except (grpc.RpcError, OSError):
                self.disconnect()
            self.unknown += 1
            turn += 1
            self.stop.wait(0.02)
        self.disconnect()


class KeyWriter(Writer):
    """Puts through etcd's API into the default keyspace."""

    client = None

    def key(self, number):
        return f"failover/{self.name_}/{number}".encode()

    def write(self, node, number):
        if self.client is None:
            self.client = etcd.Client(node.endpoint)
        self.client.put(self.key(number), self.key(number)[::-1], timeout=CALL_SECONDS)
        return True

    def disconnect(self):
        if self.client is not None:
            self.client.close()
        self.client = None

    def lost(self, node):
        client = etcd.Client(node.endpoint)
        prefix = f"failover/{self.name_}/".encode()
        found = {kv["key"]: kv["value"] for kv in client.all(prefix, etcd.prefix_end(prefix))}
        client.close()
        return [self.key(n).decode() for n in self.acknowledged
                if found.get(self.key(n)) != self.key(n)[::-1]]


class PatientWriter(Writer):
    """PUTs of new patients through FHIR."""

    server = None

    def patient(self, number):
        name = f"failover-{self.name_}-{number}"
        return {"resourceType": "Patient", "id": name, "name": [{"family": name[::-1]}]}

    def write(self, node, number):
        if self.server is None:
            self.server = fhir.Server(node.fhir, timeout=CALL_SECONDS)
        patient = self.patient(number)
        return self.server.put(f"Patient/{patient['id']}", patient).status == 201

    def disconnect(self):
        if self.server is not None:
            self.server.close()
        self.server = None

    def lost(self, node):
        server = fhir.Server(node.fhir)
        lost = []
        for number in self.acknowledged:
            patient = self.patient(number)
            answer = server.get(f"Patient/{patient['id']}")
            if answer.status != 200 \
                    or fhir.without_server_meta(fhir.parse(answer.body)) != patient:
                lost.append(f"Patient/{patient['id']}")
        server.close()
        return lost

    def expected(self):
        return {f"Patient/{patient['id']}": patient for patient in map(self.patient, self.acknowledged)}


def common_leader(nodes: Sequence[Node]) -> Node:
    """Makes one node lead the keyspaces `default` and `fhir`, so that its loss interrupts both APIs."""
    def leader_of(keyspace: str | None) -> Node:
        return processes.wait_until("a leader", lambda: etcd.leader_of(nodes, keyspace=keyspace), WRITES_SECONDS_MAX)

    leader, other = leader_of("fhir"), leader_of(None)
    if other is not leader:
        with closing(etcd.Client(leader.endpoint)) as target, closing(etcd.Client(other.endpoint)) as source:
            source.call("MoveLeader", {"targetID": target.status()["header"]["member_id"]}, WRITES_SECONDS_MAX)
    return leader


class Load:
    """Writes through the etcd API and FHIR during a `with` block."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.stop = threading.Event()
        self.killed_at = 0.0
        orders = [nodes[i % len(nodes):] + nodes[:i % len(nodes)] for i in range(WRITERS)]
        self.keys = [KeyWriter(f"k{i}", order, self.stop, PAUSE_SECONDS) for i, order in enumerate(orders)]
        self.patients = [PatientWriter(f"p{i}", order, self.stop, PAUSE_SECONDS) for i, order in enumerate(orders)]
        self.writers = self.keys + self.patients

    def __enter__(self) -> Self:
        for writer in self.writers:
            writer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        processes.join_all(self.writers, 3 * CALL_SECONDS)

    @property
    def acknowledged(self) -> int:
        return sum(len(writer.acknowledged) for writer in self.writers)

    @property
    def unknown(self) -> int:
        return sum(writer.unknown for writer in self.writers)

    def kill_leader(self, cluster: LocalCluster) -> Node:
        """Returns the killed node, when every writer has resumed."""
        common_leader(self.nodes)
        self._wait_for_writes("writes before the leader is killed")
        leader = common_leader(self.nodes)  # On a busy machine, there may have been an election meanwhile.
        self.killed_at = time.monotonic()
        cluster.kill([leader])
        self._wait_for_writes("writes after the leader was killed")
        return leader

    def _wait_for_writes(self, what: str) -> None:
        goals = {writer: len(writer.acknowledged) + WRITES for writer in self.writers}
        processes.wait_until(what, lambda: all(len(writer.acknowledged) >= goal for writer, goal in goals.items()),
                             WRITES_SECONDS_MAX)

    def pauses(self) -> tuple[float, float]:
        """For the etcd API and for FHIR, the longest time without an acknowledged write since the kill, in seconds."""
        def longest(writers: Sequence[Writer]) -> float:
            times = sorted(at for writer in writers for at in writer.times)
            return max(later - earlier for earlier, later in pairwise(times) if later >= self.killed_at)

        return longest(self.keys), longest(self.patients)

    def check(self, restarted: Node) -> Expected:
        """Reads every acknowledged write, and some again at the restarted node. Returns the new FHIR resources."""
        lost = {key for turn, writer in enumerate(self.writers)
                for key in writer.lost(self.nodes[turn % len(self.nodes)])}
        lost.update(self.keys[0].lost(restarted), self.patients[0].lost(restarted))
        if lost:
            raise Wrong(f"{len(lost)} acknowledged writes are lost: {', '.join(sorted(lost)[:5])}")
        return {path: patient for writer in self.patients for path, patient in writer.expected().items()}
