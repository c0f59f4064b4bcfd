"""How long nobody's write is acknowledged after the leader has been killed under load, in turns."""

import statistics
import time

from lib.cluster import ClusterError

from . import load, stores
from .histogram import Histogram
from .results import print_bars, table

RATE = 500  # puts a second, each a call of its own: gaps are seen to 2 ms
CLIENTS = 12_000  # enough for all that may wait while nobody leads
CONNECTIONS = 12
BEFORE_SECONDS = 2
SECONDS = 12
# The load has to go on so long after the gap.
AFTER_SECONDS = 1
SHARED = ("servers", "quick")


def add_options(parser):
    parser.add_argument("--kills", type=int, help="of each store's leader (20; quick: 3)")


def run(options, results):
    kills = options.kills or (3 if options.quick else 20)
    pair = stores.both(options.dir, options)
    gaps = {store.name: [] for store in pair}
    for store in pair:
        store.start()
    try:
        for number in range(1, kills + 1):
            for store in pair:
                figures = kill_leader(options, store, number)
                gaps[store.name].append(figures["gap_ms"])
                results.add("leader killed", server=store.name, round=number, **figures)
                print(f"{number:>3} {store.name:>7}: {figures['gap_ms']:7.0f} ms", flush=True)
    finally:
        for store in pair:
            store.stop()
    results.print_context()
    print(f"Three nodes each; {RATE} puts a second over all three nodes; the leader is killed with "
          f"kill -9, {kills} times. Milliseconds in which no put was acknowledged:\n")
    table(["server", "median", "shortest", "longest"],
          [[name, statistics.median(one), min(one), max(one)] for name, one in gaps.items()])
    if len(pair) == 2:
        medians = {name: statistics.median(one) for name, one in gaps.items()}
        print_bars([("time without writes after the leader's death, median",
                     medians["spined"] / medians["etcd"], "<=", 1)])


def kill_leader(options, store, number):
    """Loads all nodes, kills the one that leads, and brings it back."""
    store.cpu_at_rest()
    leader = store.leader()
    survivors = [node for node in store.nodes if node is not leader]
    command = load.words(
        options.tools, [node.endpoint for node in store.nodes], "put", CLIENTS,
        connections=CONNECTIONS, rate=RATE, seconds=SECONDS, seed=number, survive=True, paused=True)
    with load.ready(command, store.name) as process:
        # What the leader used before its death counts for others: little.
        others = load.Others(lambda: store.cpu(survivors))
        process.stdin.write("go\n")
        process.stdin.flush()
        time.sleep(BEFORE_SECONDS)
        store.cluster.kill([leader])
        figures = load.finish(process, store.name)
    others = others.cores(figures["cpu_seconds"])
    store.cluster.start([leader])
    store.cluster.wait_serving()
    if figures["silent_at_end_ms"] > AFTER_SECONDS * 1000:
        raise ClusterError(f"{store.name}: writes had not come back {SECONDS - BEFORE_SECONDS} s after "
                           f"the leader's death; the first failure: {figures['first_failure']}")
    if figures["operations"] < RATE * BEFORE_SECONDS / 2:
        raise ClusterError(f"{store.name}: only {figures['operations']} puts were acknowledged")
    histogram = Histogram(figures["histograms"]["put"])
    return {"gap_ms": round(figures["longest_gap_ms"], 1), "acknowledged": figures["operations"],
            "cores_used_by_others": others, "failures": figures["failures"],
            "first_failure": figures["first_failure"], "histogram": histogram.encoded(), "generator": command}
