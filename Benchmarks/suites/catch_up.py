"""What clients notice while a member catches up that is further behind than the log reaches."""

import itertools
import re
import shutil
import time

import grpc

from lib import etcd, processes
from lib.cluster import ClusterError
from Harness import membership
from Harness.cluster import Cluster

from . import load, stores
from .head_to_head import told
from .histogram import Histogram
from .progress import say
from .results import print_bars, table

RECORDS = 1_500_000
QUICK_RECORDS = 700_000  # what the log keeps is less
RECORD_BYTES = 1000
BATCH = 100
LOAD_CLIENTS = 8
CLIENTS = 32  # of each keyspace
COPIED = "default"
# Its group is led by the member that was away, also while that one is given the records of the other keyspace.
LED = "fhir"
LED_KEYS = 10_000
# Keys that clients put to. They precede the records with terms, on which etcd's put is refused.
WRITTEN_KEYS = 100_000
PATIENCE = 1800
LEARNER = "a new learner"
RETURNING = "a member that was away"
PIECE_SECONDS = 5
SHARED = ("quick",)
# Each piece puts to other keys than the one before.
seeds = itertools.count(1)


def add_options(parser):
    parser.add_argument("--records", type=int, help=f"of {RECORD_BYTES} bytes ({RECORDS}; quick: {QUICK_RECORDS})")
    parser.add_argument("--flags", default="", help="further flags for spined")


def run(options, results):
    records = options.records or (QUICK_RECORDS if options.quick else RECORDS)
    keys = {COPIED: min(records, WRITTEN_KEYS), LED: LED_KEYS}
    folder = options.dir / "catch-up"
    shutil.rmtree(folder, ignore_errors=True)
    cluster = Cluster(folder, options.bin, flags=options.flags.split())
    cluster.start()
    phases = {}
    try:
        membership.wait_started(cluster)
        leader = leader_of(cluster, COPIED)
        away = next(node for node in cluster.nodes if node is not leader)
        member = int(membership.id_of(cluster, away), 16)
        fill(options, leader, "load", keyspace=LED, keys=LED_KEYS, value_bytes=load.VALUE_BYTES)
        cluster.kill([away])
        say(f"Loading {records:,} records while {away.name} is away")
        fill(options, leader, "load-records", first_key=keys[COPIED], keys=keys[COPIED] + records, value_bytes=RECORD_BYTES)
        fill(options, leader, "load", keys=keys[COPIED], value_bytes=load.VALUE_BYTES)
        # What loading has left to merge is no cost of catching up.
        stores.cpu_at_rest([node for node in cluster.nodes if node is not away], "the cluster")

        cluster.start([away])
        hand_over(cluster, LED, away, member)
        phases[RETURNING] = until_caught_up(options, cluster, away, keys)
        phases["all caught up"] = steady(options, cluster, keys, len(phases[RETURNING]))
        if leader_of(cluster, LED) is not away:
            raise ClusterError(f"{away.name} has lost the lead of keyspace {LED}, which it was to have throughout")
        stores.cpu_at_rest(cluster.nodes, "the cluster")
        learner = cluster.new_node()
        cluster.add_with_etcdctl(learner, "--learner")
        cluster.start([learner])
        phases[LEARNER] = until_caught_up(options, cluster, learner, keys)
        phases["all caught up, again"] = steady(options, cluster, keys, len(phases[LEARNER]))
    finally:
        cluster.stop()
        cluster.delete()
    rows, lines = [], {}
    for name, pieces in phases.items():
        for keyspace in keys:
            line = lines[name, keyspace] = told(joined([piece[keyspace] for piece in pieces]))
            results.add(name, keyspace=keyspace, **line)
            rows.append([name, keyspace, line["seconds"], line["rate"], min(line["rates"]),
                         line["corrected_p50_us"] / 1000, line["corrected_p99_us"] / 1000])
    results.print_context()
    print(f"Puts of {load.VALUE_BYTES} bytes to two keyspaces at once, by {CLIENTS} clients at the leader of each: "
          f"{COPIED} has {records:,} records of {RECORD_BYTES} bytes, {LED} is led by the member that was away. "
          "Latencies without coordinated omission.\n")
    table(["while there is", "keyspace", "seconds", "puts a second", f"in the slowest {PIECE_SECONDS} s", "p50 ms",
           "p99 ms"], rows)
    bars = []
    for name, rest in ((RETURNING, "all caught up"), (LEARNER, "all caught up, again")):
        for keyspace in keys:
            behind, at_rest = lines[name, keyspace], lines[rest, keyspace]
            bars += [(f"throughput of {keyspace}, {name}", behind["rate"] / at_rest["rate"], ">=", 0.9),
                     (f"p99 of {keyspace}, {name}", behind["corrected_p99_us"] / at_rest["corrected_p99_us"], "<=", 2)]
    print_bars(bars)


def leader_of(cluster, keyspace):
    return processes.wait_until(
        f"a leader of {keyspace}", lambda: etcd.leader_of(cluster.nodes, keyspace=keyspace), 30)


def fill(options, node, operation, **wanted):
    """Writes all keys."""
    command = load.words(options.tools, [node.endpoint], operation, LOAD_CLIENTS, seconds=86400, batch=BATCH,
                         paused=True, **wanted)
    with load.ready(command, operation) as process:
        load.finish(process, operation)


def hand_over(cluster, keyspace, node, member):
    """Has a node lead a keyspace, as soon as it is in step there."""
    def leads():
        leader = leader_of(cluster, keyspace)
        if leader is node:
            return True
        client = etcd.Client(leader.endpoint, keyspace)
        try:
            client.call("MoveLeader", {"targetID": member})
        except grpc.RpcError:
            pass  # it is not in step yet
        finally:
            client.close()
        return False
    processes.wait_until(f"{node.name} as leader of {keyspace}", leads, 60)


def until_caught_up(options, cluster, node, keys):
    """Puts in pieces, until the node has all that there was when the last one began. It is given its copy of the
    state meanwhile, neither before nor not at all."""
    begun = time.monotonic()
    if copy_of(node):
        raise ClusterError(f"{node.name} had its copy before anything was measured: load more --records")
    pieces = []
    while True:
        there = {keyspace: applied(leader_of(cluster, keyspace), keyspace) for keyspace in keys}
        pieces.append(put(options, cluster, keys))
        if has_applied(node, there):
            break
        if time.monotonic() - begun > PATIENCE:
            raise ClusterError(f"{node.name} has not caught up after {PATIENCE} s")
    if not copy_of(node):
        raise ClusterError(f"{node.name} caught up from the log, without a copy of the state: load more --records")
    say(f"{node.name} has caught up after {time.monotonic() - begun:.0f} s: {copy_of(node)}")
    return pieces


def steady(options, cluster, keys, pieces):
    """What the others are held against: from rest as they are, and for as long. Tables are merged once in a minute or
    so, and a shorter time would leave out what the load itself costs there."""
    stores.cpu_at_rest(cluster.nodes, "the cluster")
    return [put(options, cluster, keys) for _ in range(pieces)]


def put(options, cluster, keys):
    """One piece: puts to all keyspaces at once. Figures by keyspace."""
    commands = {keyspace: load.words(
        options.tools, [leader_of(cluster, keyspace).endpoint], "put", CLIENTS, keyspace=keyspace, keys=count,
        value_bytes=load.VALUE_BYTES, seconds=PIECE_SECONDS, seed=next(seeds)) for keyspace, count in keys.items()}
    others = load.Others(lambda: stores.cpu(cluster.nodes))
    running = {keyspace: load.start(command) for keyspace, command in commands.items()}
    figures = {keyspace: load.finish(process, f"put, {keyspace}") for keyspace, process in running.items()}
    used = others.cores(sum(one["cpu_seconds"] for one in figures.values()))
    return {keyspace: one | {"cores_used_by_others": used} for keyspace, one in figures.items()}


def joined(pieces):
    sums = {name: sum(one[name] for one in pieces)
            for name in ("operations", "operations_in_time", "seconds", "seconds_until_answered")}
    return {"clients": CLIENTS, "seconds": round(sums["seconds"]), "rate": load.rate(sums, sums["operations"]),
            "rates": [round(load.rate(one, one["operations"])) for one in pieces],
            "longest_gaps_ms": [round(one["longest_gap_ms"]) for one in pieces],
            "cores_used_by_others": max(one["cores_used_by_others"] for one in pieces),
            "histogram": sum((Histogram(one["histograms"]["put"]) for one in pieces), Histogram())}


def copy_of(node):
    """What a member says of another one's records of keyspace `default` (group 1) once it has installed them."""
    log = (node.folder / "log").read_text(errors="replace")
    return "; ".join(re.findall(r"(bytes=\d+ group=1 .*) \[\w+\] group snapshot installed", log))


def has_applied(node, there):
    """there: indexes by keyspace."""
    try:
        return all(applied(node, keyspace) >= index for keyspace, index in there.items())
    except grpc.RpcError:
        return False  # a new member serves nobody before


def applied(node, keyspace):
    client = etcd.Client(node.endpoint, keyspace)
    try:
        return client.status()["raftAppliedIndex"]
    finally:
        client.close()
