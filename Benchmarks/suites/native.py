"""Many operations on few streams (`spine.v1.Records/Pipeline`), beside etcd's single calls, in turns, and
beside the floor: what a node's log and state could do without consensus and clients."""

import shutil

from . import limits, load, stores
from .head_to_head import add_keys_option, compare, compared, keys_of, print_summary
from .results import print_bars

IN_FLIGHT = limits.IN_FLIGHT
FLOOR_SHARE = 0.6

# As in head_to_head: this store's figure over that of etcd's counterpart.
BARS = [
    (f"puts per second over etcd's, {IN_FLIGHT} in flight", "native-put", IN_FLIGHT, "rate", ">=", 10),
]
SHARED = ("servers", "quick", "seconds", "rounds")


def add_options(parser):
    add_keys_option(parser)


def run(options, results):
    keys = keys_of(options)
    cases = [(name, IN_FLIGHT) for name in load.PIPELINED]
    floors = []

    def take_floor():
        folder = limits.fresh(options.dir / "floor")
        figures = limits.floor(options, folder, keys)
        shutil.rmtree(folder)
        results.add("floor", **figures)
        print(f"floor: {figures['rate']:,.0f} a second", flush=True)
        floors.append(figures["rate"])

    # Before and after, so that a machine that slows down or speeds up does so for both.
    take_floor()
    pair = stores.both(options.dir, options)
    try:
        summary = compare(options, results, pair, cases, keys)
    finally:
        for store in pair:
            store.stop()
    take_floor()
    results.print_context()
    print_summary(summary, keys, options)
    floor = sum(floors) / len(floors)
    print(f"The floor, {IN_FLIGHT} puts in flight: {floor:,.0f} a second ({floors[0]:,.0f} before, "
          f"{floors[1]:,.0f} after).\n")
    own = summary.get(("native-put", IN_FLIGHT, "spined"))
    print_bars([
        (f"puts per second over the floor's, {IN_FLIGHT} in flight", own and own["rate"] / floor, ">=",
         FLOOR_SHARE),
        *compared(BARS, summary, keys)])
