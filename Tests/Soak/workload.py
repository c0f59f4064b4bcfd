"""The clients and streams of one keyspace."""

import threading
import time
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

import grpc
from lib.cluster import Node

from .apis import api_for, is_fhir
from .client import PARTITIONS, Client
from .connections import Connections, Unavailable, Unexpected
from .deployment import Deployment
from .model import NEVER, History, Write, now
from .money import read_total, transfer
from .streams import Feed, Watch
from .timing import PAUSE_SECONDS, REQUEST_SECONDS, RETRY_SECONDS
from .waiting import eventually, in_background, require

CLIENTS = 2
# The share of requests that may go to a stopped or paused member.
BLIND_SHARE = 0.15
# The share of a sharded keyspace's requests that move or count money.
MONEY_SHARE = 0.4
# This shard boundary is never merged, so that every transfer is a transaction across groups.
BOUNDARY = f"{PARTITIONS[2]}/"


class Workload:
    def __init__(self, deployment: Deployment, connections: Connections, history: History, chance: Random,
                 report: Callable[[str], None], has_money: bool) -> None:
        self.deployment, self.connections, self.history, self.chance, self.report = deployment, connections, history, chance, report
        self.stops_clients, self.stops_streams = threading.Event(), threading.Event()
        self.has_money = has_money
        start = 0 if history.is_sharded else self.call("its first revision", self._compacted_through)
        self.feed = Feed(history, start)
        # A watch cannot span shards.
        self.watch = None if history.is_sharded or is_fhir(history.name) else Watch(history, start)
        self.streams = [in_background(partial(self._follow, stream)) for stream in (self.feed, self.watch) if stream]
        self.clients = [in_background(partial(self._send, self.client())) for _ in range(CLIENTS)]

    @staticmethod
    def _compacted_through(client: Any) -> int:
        retention = client.records("Retention", {}, REQUEST_SECONDS)
        return int(max(retention["history_floor"], retention["compact_revision"]))

    def client(self) -> Client:
        chance = Random(self.chance.random())
        return Client(api_for(self.connections, self.history.name, chance), self.history, chance)

    def member(self) -> Node:
        return self.chance.choice(self.deployment.healthy)

    def call(self, what: str, request: Callable[[Any], Any]) -> Any:
        """Repeats a gRPC request until a member responds."""
        return eventually(f"{self.history.name}: {what}", lambda: self._call(self.member(), request))

    def _call(self, node: Node, request: Callable[[Any], Any]) -> Any:
        try:
            return request(self.connections.client(node, self.history.name))
        except grpc.RpcError as error:
            raise self.connections.classify(node, error) from None

    def _tolerating_faults(self, work: Callable[[], object]) -> None:
        try:
            work()
        except Unavailable:
            pass
        except Unexpected as error:
            if self.history.deleted[0] == NEVER:
                self.report(f"{self.history.name}: {error}")
        except Exception as error:
            self.report(f"{self.history.name}: a client could not handle a response: {error!r}")
            raise

    def _send(self, client: Client) -> None:
        """Slow responses slow the client down, so that it does not overload a busy machine."""
        took = 0.0
        while not self.stops_clients.wait(client.chance.expovariate(1 / PAUSE_SECONDS) + min(5 * took, REQUEST_SECONDS / 2)):
            began = time.monotonic()
            node = client.chance.choice(self.deployment.nodes) if client.chance.random() < BLIND_SHARE else self.member()
            if self.has_money and client.chance.random() < MONEY_SHARE:
                self._tolerating_faults(partial(self._call, node, partial(self._bank, client.chance)))
            else:
                self._tolerating_faults(partial(client.random_request, node))
            took = time.monotonic() - began

    @staticmethod
    def _bank(chance: Random, client: Any) -> None:
        if chance.random() < 0.5:
            transfer(client, chance, chance.choice(PARTITIONS[:2]), chance.choice(PARTITIONS[2:]))
        else:
            read_total(client, chance)

    def count_money(self) -> None:
        if self.has_money:
            self.call("the total", lambda client: read_total(client, self.chance))

    def _follow(self, stream: Feed | Watch) -> None:
        while not self.stops_streams.wait(RETRY_SECONDS):
            self._tolerating_faults(partial(self._call, self.member(), stream.follow))

    def write_everywhere(self) -> set[str | None]:
        """Waits until every shard has accepted a write, and returns the values."""
        def mark(partition: str) -> Write:
            return eventually(f"a write to {partition} of {self.history.name}", lambda: client.mark(self.member(), partition))

        client: Client = self.client()
        if self.has_money:
            self.call("a transfer", lambda raw: require(transfer(raw, client.chance, PARTITIONS[0], PARTITIONS[-1]), "a conflict"))
        writes = map(mark, PARTITIONS if self.history.is_sharded else PARTITIONS[:1])
        return {value for write in writes for value in write.effects.values()}

    def catch_up(self) -> None:
        """Waits until the streams have reported every change up to now."""
        def has_arrived() -> None:
            require(markers <= {change.value for change in self.history.changes}, f"the feed lacks one of {markers}")
            require(not self.watch or markers <= {change.value for change in self.history.watched}, f"the watch lacks {markers}")

        moment = now()
        markers = self.write_everywhere()
        eventually(f"the streams of {self.history.name}", has_arrived, pause=0.1)
        self.history.complete_through = moment

    def read_everywhere(self) -> None:
        self.count_money()
        client = self.client()
        for node in self.deployment.nodes:
            for partition in PARTITIONS:
                eventually(f"a read of {self.history.name} at {node.name}", partial(client.scan, node, partition))

    def stop_clients(self) -> None:
        self.stops_clients.set()
        for client in self.clients:
            client.result()

    def stop(self) -> None:
        """The streams end by themselves, with the keyspace or at their deadline."""
        self.stops_streams.set()
        self.stop_clients()
