"""Servers on one core that are asked for more than they can do: how much of their best remains, and how soon
they refuse the rest. The load generator has another core, and sends at even times whatever happens."""

import os
import statistics

from lib.cluster import ClusterError

from . import load, overload_fhir, stores
from .head_to_head import QUICK_KEYS, as_measured, load_keys
from .progress import say
from .results import print_bars, table

# The last one is `overload_fhir`.
OPERATIONS = ["get", "put", "pds"]
# The most that any of them gets done is the peak.
SATURATING_CLIENTS = [256, 1000]
QUICK_SATURATING_CLIENTS = [256]
# Over the peak.
LOADS = [1, 1.5, 2, 3]
BAR_LOAD, BAR_SHARE = 2, 0.9
# Of what was to be sent: a generator that sent less has not put that load on the servers.
SENT_SHARE_MIN = 0.95
# An answer that takes longer has been given up by whoever asked.
GOOD_US = 1_000_000
# The generator's limit, and enough connections for so many calls at once.
CLIENTS_MAX = 100_000
CONNECTIONS = 64
SHARED = ("servers", "quick", "seconds", "rounds")


def add_options(parser):
    parser.add_argument("--only", type=lambda text: text.split(","), default=OPERATIONS,
                        help=f"operations, with commas: {', '.join(OPERATIONS)}")
    parser.add_argument("--loads", type=lambda text: [float(word) for word in text.split(",")],
                        default=LOADS, help="loads over the peak, with commas "
                                            f"({', '.join(map(str, LOADS))})")
    parser.add_argument("--keys", type=int, default=QUICK_KEYS,
                        help=f"keys to load before ({QUICK_KEYS:,})")


def run(options, results):
    for name in options.only:
        if name not in OPERATIONS:
            raise ClusterError(f"--only {name}: there are {', '.join(OPERATIONS)}")
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        raise ClusterError("the servers and the load generator need a core each, and there is one")
    # What this process starts inherits it; the servers are told another.
    os.sched_setaffinity(0, {cores[-1]})
    operations = [name for name in options.only if name != "pds"]
    bars = key_value(options, results, cores, operations) if operations else []
    if "pds" in options.only and "spined" in options.servers:
        bars += overload_fhir.run(options, results, cores[0])
    print_bars(bars)


def key_value(options, results, cores, operations):
    """Prints its table, and returns its bars."""
    rows, shares = [], {}
    # One after the other, so that each has the whole core: they are held against their own peak.
    for store in stores.both(options.dir, options, core=cores[0]):
        try:
            store.start()
            say(f"Loading {options.keys:,} keys into {store.name}")
            load_keys(options, store, options.keys)
            store.restart()
            for operation in operations:
                peak, figures = overloaded(options, results, store, operation)
                # Overload must not look good beside clients that asked for too little.
                best = max(peak, *(one["good_rate"] for one in figures.values()))
                rows.append([
                    operation, store.name, "as much as it takes", peak, peak, f"{peak / best:.0%}", *[None] * 4])
                for factor, one in figures.items():
                    share = one["good_rate"] / best
                    if one["sent_rate"] >= SENT_SHARE_MIN * factor * peak:
                        shares[store.name, operation, factor] = share
                    rows.append([
                        operation, store.name, f"{factor:g} times that", one["sent_rate"], one["good_rate"],
                        f"{share:.0%}", one["refused_rate"], one["refused_p99_ms"], one["lost_rate"],
                        one["generator_share_of_core"]])
        finally:
            store.stop()
    results.print_context()
    print(f"Three nodes on core {cores[0]}, the load generator on core {cores[-1]}; {options.keys:,} keys, "
          f"values of {load.VALUE_BYTES} bytes; {options.rounds} rounds of {options.seconds:g} s. Good "
          "answers came within a second of when their request was due. Refused: RESOURCE_EXHAUSTED, with the time "
          "until 99% of them had come, in ms. Lost: other failures, and no answer a second after the end. "
          "Generator: its share of its core.\n")
    table(["operation", "server", "load", "sent a second", "good", "of the best", "refused", "p99", "lost",
           "generator"], rows)
    return [(f"good answers at {BAR_LOAD} times the saturating load over the best, {operation}",
             shares.get(("spined", operation, BAR_LOAD)), ">=", BAR_SHARE) for operation in operations]


def overloaded(options, results, store, operation):
    """The peak, and what is left of it under each load: means over the rounds. Each round has a peak of its
    own, which its loads are multiples of."""
    timing = {"seconds": options.seconds, "keys": options.keys, "value_bytes": load.VALUE_BYTES}
    clients = QUICK_SATURATING_CLIENTS if options.quick else SATURATING_CLIENTS
    peaks, runs = [], {factor: [] for factor in options.loads}
    for number in range(1, options.rounds + 1):
        rates = []
        for count in clients:
            figures = load.measure(options.tools, store, operation, count, seed=number,
                                   warm_up=options.warm_up, **timing)
            results.add(f"{operation}, saturating", server=store.name, round=number, **as_measured(figures))
            rates.append(figures["rate"])
        peaks.append(max(rates))
        say(f"{store.name}, {operation}: {peaks[-1]:,.0f} a second")
        for factor in options.loads:
            rate = factor * peaks[-1]
            figures = load.measure(
                options.tools, store, operation, clients_for(rate, options.seconds), seed=number,
                connections=CONNECTIONS, rate=rate, survive=True, **timing)
            line = as_measured(figures) | told_of_overload(figures)
            results.add(f"{operation}, overload", server=store.name, round=number, load=factor, **line)
            runs[factor].append(line)
            print(f"{store.name}, {operation}, {factor:g} times that: {line['good_rate']:,.0f} good a "
                  "second", flush=True)
    return statistics.mean(peaks), {factor: mean(lines) for factor, lines in runs.items()}


def clients_for(rate, seconds):
    """One for each request: none waits for another's answer."""
    return max(CONNECTIONS, min(CLIENTS_MAX, round(rate * (seconds + 1))))


def told_of_overload(figures):
    seconds = figures["seconds"]
    lost = figures["failed"] + figures["unanswered"]
    refused_p99 = figures["refused_p99_us"]
    return {
        "sent_rate": (figures["operations"] + figures["refused"] + lost) / seconds,
        "good_rate": figures["histogram"].at_most(GOOD_US) / seconds,
        "refused_rate": figures["refused"] / seconds, "lost_rate": lost / seconds,
        "refused_p99_ms": None if refused_p99 is None else refused_p99 / 1000}


def mean(lines):
    """Of each figure, over the rounds that have it."""
    means = {}
    for name in ("sent_rate", "good_rate", "refused_rate", "refused_p99_ms", "lost_rate",
                 "generator_share_of_core"):
        known = [line[name] for line in lines if line[name] is not None]
        means[name] = statistics.mean(known) if known else None
    return means
