"""The clients and streams of one keyspace."""

import itertools
import threading
import time
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

import grpc
from lib.cluster import Node

from .apis import api_for, is_fhir
from .client import NAMES, PARTITIONS, Client, fresh_value
from .connections import Connections, Unavailable, Unexpected
from .deployment import Deployment
from .model import NEVER, History, Write, now
from .money import overwrite, read_total, transfer
from .snapshots import read_at_a_snapshot
from .streams import Feed, Watch
from .timing import BURST_SECONDS, PAUSE_SECONDS, REQUEST_SECONDS, RETRY_SECONDS, SNAPSHOT_PAUSE_SECONDS
from .waiting import concurrently, eventually, in_background, require

CLIENTS = 2
CONTENDERS, TURNS = 12, 5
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
        if not is_fhir(history.name):
            self.clients.append(in_background(self._hold_snapshots))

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
        return eventually(f"{self.history.name}: {what}", partial(self.call_once, request))

    def call_once(self, request: Callable[[Any], Any]) -> Any:
        return self._call(self.member(), request)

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

    def _hold_snapshots(self) -> None:
        while not self.stops_clients.wait(SNAPSHOT_PAUSE_SECONDS):
            self._tolerating_faults(partial(read_at_a_snapshot, self))

    def _bank(self, chance: Random, client: Any) -> None:
        if chance.random() < 0.5:
            transfer(client, chance, chance.choice(PARTITIONS[:2]), chance.choice(PARTITIONS[2:]))
        else:
            read_total(client, chance, self.call_once)

    def count_money(self) -> None:
        if self.has_money:
            self.call("the total", lambda client: read_total(client, self.chance, self.call_once))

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

    def use_every_group(self, node: Node) -> None:
        """One attempt at a write to each group, a read of all, and a transaction across them."""
        client = self.client()
        for partition in PARTITIONS if self.history.is_sharded else PARTITIONS[:1]:
            client.mark(node, partition)
        client.scan_all(node)
        if self.has_money:
            self._call(node, lambda raw: transfer(raw, client.chance, PARTITIONS[0], PARTITIONS[-1]))

    def race(self, nodes: list[Node]) -> None:
        """One client writes to the partitions in turn, while two read them all. The history's check finds a read out of order."""
        def repeat(request: Callable[[Client, Node], object]) -> None:
            client = self.client()
            while time.monotonic() < end:
                self._tolerating_faults(partial(request, client, client.chance.choice(nodes)))

        end, turns = time.monotonic() + BURST_SECONDS, itertools.cycle(PARTITIONS)
        concurrently(*(partial(repeat, request) for request in (
            lambda client, node: client.write(node, {f"{next(turns)}/{NAMES[0]}": fresh_value()}), Client.scan_all, Client.scan_all)))

    def contend(self) -> int:
        """Clients write the same two accounts, in two shards. Each must get its turns. Returns the number of failed attempts."""
        def take_turns(chance: Random) -> None:
            def attempt(client: Any) -> None:
                attempts.append(None)
                overwrite(client, chance, PARTITIONS[0], PARTITIONS[-1])

            for _ in range(TURNS):
                self.call("a contended transaction", attempt)

        attempts: list[None] = []
        concurrently(*(partial(take_turns, Random(self.chance.random())) for _ in range(CONTENDERS)))
        self.count_money()
        return len(attempts) - CONTENDERS * TURNS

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
