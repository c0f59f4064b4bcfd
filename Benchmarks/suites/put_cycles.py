"""Rounds of puts that cover whole compaction cycles of RocksDB.

A round with a compaction costs about twice as much per put as one without. From the end of one compaction to the end of
another, the puts pay for exactly the compactions that they cause, so no long run has to average them out.
"""

import argparse
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

from lib.cluster import ClusterError

from . import load, stores
from .progress import say

CLIENTS = 256
# Each step of the unmeasured writes that lead up to the first compaction.
LEAD_IN_SECONDS = 1.5
# Bounds both those steps and the rounds, if no compaction comes.
STEPS_MAX = 100

Subject = TypeVar("Subject", bound=stores.Store)


class Cycle:
    """Notices a compaction by the table files that it deletes, because an encrypted member keeps no RocksDB log.

    Only files from this cycle count. RocksDB also rewrites older files alone, which leaves level 0 as it is.
    """

    def __init__(self, store: stores.Store) -> None:
        self.store = store
        self.tables = self.older = self._tables()
        self.compacted: set[str] = set()

    def _tables(self) -> dict[str, set[str]]:
        return {node.name: {path.name for path in (node.data / "state").glob("*.sst")} for node in self.store.nodes}

    def has_ended(self) -> bool:
        """Whether every member has compacted since the last end. The members must be idle."""
        before, self.tables = self.tables, self._tables()
        self.compacted |= {name for name, tables in self.tables.items() if before[name] - self.older[name] - tables}
        if len(self.compacted) < len(self.tables):
            return False
        self.compacted, self.older = set(), self.tables
        return True


def write(options: argparse.Namespace, store: stores.Store, operation: str, clients: int, **settings: object) -> None:
    """Unmeasured. Returns when the store is idle again."""
    command = load.words(options.tools, [store.leader().endpoint], operation, clients, **store.credentials(), **settings)
    load.finish(load.start(command), f"{store.name}, unmeasured writes")
    store.cpu_at_rest()


def begin_cycle(options: argparse.Namespace, store: stores.Store, keys: int) -> Cycle:
    """Overwrites keys in batches, which is the cheapest way to the next compaction."""
    say(f"Writing to {store.name} until it compacts")
    cycle = Cycle(store)
    for step in range(STEPS_MAX):
        write(options, store, "load", load.BATCH_CLIENTS, keys=keys, batch=load.BATCH, seconds=LEAD_IN_SECONDS, seed=1000 + step)
        if cycle.has_ended():
            return cycle
    raise ClusterError(f"{store.name} has not compacted after {STEPS_MAX} steps of writes: give more --keys")


def turns(options: argparse.Namespace, subjects: Sequence[Subject], keys: int,
          failed: Callable[[str], None]) -> Iterator[tuple[int, Subject]]:
    """The number of each round, and the store to measure. A round must have no warm-up, which could hide a compaction.

    A spined stops at the first end of a cycle after `--rounds` rounds, and etcd takes turns until the last has stopped.
    With `--quick` all stop after `--rounds`.
    """
    for store in subjects:
        write(options, store, "put", CLIENTS, keys=keys, seconds=options.warm_up, seed=0)
    cycles = {store: begin_cycle(options, store, keys) for store in subjects if not (options.quick or store.cluster.is_etcd)}
    active = list(subjects)
    for number in range(1, options.rounds + STEPS_MAX):
        say(f"Puts from {CLIENTS} clients, round {number}")
        for store in list(active):
            yield number, store
            if store in cycles and cycles[store].has_ended() and number >= options.rounds:
                del cycles[store]
                active.remove(store)
        if number >= options.rounds and not cycles:
            return
    failed(f"the puts have not reached a compaction after {number} rounds: give a larger --put-seconds")
