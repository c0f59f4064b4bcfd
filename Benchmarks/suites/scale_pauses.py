"""How long clients wait at a split and at a cutover: the slowest read and conditional write, retries included."""

import argparse
import os
import random
import time
from collections.abc import Callable
from typing import Any

from lib import records
from lib.ledger import Ledger

from .results import Results, table
from .scale_cluster import ScaledCluster

KEYSPACE = "paused"
KEYS, QUICK_KEYS = 100_000, 10_000
CHANGES = 4
ELECTION_TIMEOUT_SECONDS = 1.0
COUNTERS = [b"%02d/count" % number for number in range(0, 100, 5)]


def connect(cluster: ScaledCluster) -> list[Any]:
    return [records.Client(node.endpoint, KEYSPACE) for node in cluster.nodes]


def longest(name: str, clients: list[Any], change: Callable[[int], object], options: argparse.Namespace, results: Results) -> float:
    """Loads the keyspace through the first client, and then makes the changes while four clients write."""
    for start in range(0, QUICK_KEYS if options.quick else KEYS, 500):
        clients[0].write([records.put(b"%02d/%d" % (n % 100, n), os.urandom(256)) for n in range(start, start + 500)], timeout=60)
    ledger = Ledger(lambda: random.choice(clients), COUNTERS, writers=4, pause=0.002)
    try:
        ledger.wait_progress(100)
        pauses = []
        for number in range(CHANGES + 1):
            began = time.monotonic()
            if number:
                change(number - 1)
            ledger.wait_progress(500)
            pauses.append(ledger.longest_since(began))
        ledger.finish()
    finally:
        ledger.stopped.set()
    results.add(name, nodes=3, at_rest=pauses[0], seconds=pauses[1:])
    print()
    table(["slowest operation, ms", "at rest", *(f"{name} {number + 1}" for number in range(CHANGES))],
          [["", *(1000 * pause for pause in pauses)]])
    return max(pauses[1:])


def split_pause(options: argparse.Namespace, results: Results) -> list[tuple[str, float, str, float]]:
    cluster = ScaledCluster(options.dir / "split", options.bin, 3)
    try:
        cluster.set_up(0)
        cluster.ctl("keyspace", "create", KEYSPACE, "--sharded")
        pause = longest("split", connect(cluster), lambda number: cluster.ctl("shard", "split", KEYSPACE, "--at", 20 * (number + 1)),
                        options, results)
    finally:
        cluster.kill()
    return [("write pause at a split, in election timeouts", pause / ELECTION_TIMEOUT_SECONDS, "<=", 1.0)]


def cutover_pause(options: argparse.Namespace, results: Results) -> list[tuple[str, float, str, float]]:
    """Back and forth. The clients learn of the second cluster once it follows the first."""
    sites: list[ScaledCluster] = []
    try:
        for name in ("first", "second"):
            sites.append(ScaledCluster(options.dir / name, options.bin, 3))
            sites[-1].set_up(0)
            sites[-1].ctl("keyspace", "create", KEYSPACE)
        clients = connect(sites[0])

        def cut_over(number: int) -> None:
            source, target = sites[number % 2], sites[1 - number % 2]
            words = ["--keyspace", KEYSPACE, "--from", ",".join(source.endpoints), "--endpoints", ",".join(target.endpoints)]
            target.spinectl.ok("mirror", "start", "--until-caught-up", *words)
            if number == 0:
                clients.extend(connect(target))
            target.spinectl.ok("mirror", "cutover", *words)

        pause = longest("cutover", clients, cut_over, options, results)
    finally:
        for site in sites:
            site.kill()
    return [("write pause at a cutover, in seconds", pause, "<=", 2.0)]
