"""etcd and this store under the same load, in turns: A B A B."""

import argparse
import json
import os
import re
import statistics
import subprocess
from pathlib import Path
from typing import Any

from lib import etcd as messages
from lib.cluster import ClusterError

from . import load, put_cycles, stores
from .histogram import Histogram
from .progress import say
from .results import print_bars, table

MANY = [1, 64, 256, 1000]
# operation: numbers of clients. Reads come first: see `restart` below.
CASES = {
    "get": MANY, "get-serializable": MANY, "put": MANY, "mixed": [256], "range": [64],
    "transaction": [256], "watch": [1, 10, 100, 1000], "lease": [1000], "native-get": [256],
    "native-put": [256]}
# What only this store can do, beside what does the same in etcd.
COUNTERPARTS = {"native-put": "put", "native-get": "get"}
CHECKED = ("put", "get")
CHECK_CLIENTS = 256
LOAD_CLIENTS = 1000
KEYS, QUICK_KEYS = 1_000_000, 100_000
PERCENTILES = {"p50_us": 50, "p99_us": 99, "p99_9_us": 99.9}

# what, operation, clients, figure, sign, limit; each is this store's figure over etcd's.
BARS = [
    ("server CPU per put, 256 clients", "put", 256, "server_cpu_us", "<=", 0.35),
    ("puts per second, 256 clients", "put", 256, "rate", ">=", 2.5),
    ("puts per second, 1000 clients", "put", 1000, "rate", ">=", 2.5),
    ("p99 of a put, 256 clients", "put", 256, "p99_us", "<=", 1 / 2),
    ("p50 of a put, 1 client", "put", 1, "p50_us", "<=", 0.8),
    ("server CPU per linearizable read, 256 clients", "get", 256, "server_cpu_us", "<=", 0.2),
    ("linearizable reads per second, 256 clients", "get", 256, "rate", ">=", 2.5),
    ("server CPU per serializable read, 256 clients", "get-serializable", 256, "server_cpu_us", "<=",
     1 / 2),
    # Seconds of puts seldom fill a write buffer; this many fill some, which are flushed and merged.
    ("server CPU per put of 10^6, flushes and merges among it", "load", LOAD_CLIENTS, "server_cpu_us", "<=",
     1 / 3),
    ("anonymous memory of a node after 10^6 puts", "load", LOAD_CLIENTS, "anonymous_mib", "<=", 1),
    ("anonymous memory of a node after the puts, 256 clients", "put", 256, "anonymous_mib", "<=", 1),
]
SHARED = ("servers", "quick", "seconds", "rounds")


def add_options(parser):
    parser.add_argument("--only", type=lambda text: text.split(","),
                        help=f"operations, with commas: {', '.join(CASES)}")
    parser.add_argument("--clients", type=lambda text: [int(word) for word in text.split(",")],
                        help="numbers of clients, with commas, for all operations")
    parser.add_argument("--cases", type=named_cases, metavar="OPERATION:CLIENTS,...",
                        help="exactly these, instead of --only and --clients")
    add_keys_option(parser)
    add_put_options(parser)
    parser.add_argument("--batch-load", action="store_true",
                        help=f"load the keys in transactions of {load.BATCH}, as --quick does, instead of by puts")
    parser.add_argument("--memory-bytes", type=int, help="spined's flag, for each member (its share of the machine)")
    parser.add_argument("--excuse-etcd", action="store_true",
                        help="succeed even if etcd fails a case, unless it is a put or a linearizable get")
    parser.add_argument("--no-check", action="store_true", help="leave out the comparison with h2load")
    parser.add_argument("--report", type=Path, metavar="FILE",
                        help="measure nothing: the tables of what another run has left in FILE")


def named_cases(text: str) -> list[tuple[str, int]]:
    cases = [word.partition(":")[::2] for word in text.split(",")]
    for name, clients in cases:
        if name not in CASES or not clients.isdecimal() or int(clients) < 1:
            raise argparse.ArgumentTypeError(
                f"'{name}:{clients}' is not OPERATION:CLIENTS, with one of {', '.join(CASES)}")
    return [(name, int(clients)) for name, clients in cases]


def add_put_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--put-seconds", type=float,
                        help=f"of each round of puts from {put_cycles.CLIENTS} clients (--seconds)")
    # Through this directory, `publish` hands the loaded clusters of `head-to-head` to `security`.
    parser.add_argument("--loaded", type=Path, help=argparse.SUPPRESS)


def add_keys_option(parser):
    parser.add_argument("--keys", type=int, help=f"keys to load before ({KEYS:,}; quick: "
                                                 f"{QUICK_KEYS:,})")


def keys_of(options):
    return options.keys or (QUICK_KEYS if options.quick else KEYS)


def run(options, results):
    if options.report:
        return reprint(options, results)
    for name in options.only or []:
        if name not in CASES:
            raise ClusterError(f"--only {name}: there are {', '.join(CASES)}")
    if options.cases and (options.only or options.clients):
        raise ClusterError("--cases cannot be combined with --only or --clients")
    keys = keys_of(options)
    cases = options.cases or [(name, clients) for name in CASES if name in (options.only or CASES)
                              for clients in options.clients or CASES[name]]
    pair = stores.both(options.dir, options, spined_flags=[] if options.memory_bytes is None else ["--memory-bytes", options.memory_bytes])
    try:
        summary = compare(options, results, pair, cases, keys)
        checks = []
        if not options.no_check:
            checks = [check(options, store, name, timing_of(options, keys)) for name in CHECKED
                      if name in dict(cases) for store in pair]
        for row in checks:
            results.add("h2load", **row)
    finally:
        for store in pair:
            store.stop()
    report(results, summary, checks, keys, options)


def reprint(options, results):
    """The report of the lines that `run` has written to a file, whether it came to its end or not."""
    runs, checks = {}, []
    try:
        lines = [json.loads(line) for line in options.report.read_text().splitlines()]
    except ValueError as error:
        raise ClusterError(f"--report {options.report}: no lines of JSON, as a run writes them: {error}") from None
    for line in lines:
        if line.get("suite") != "head-to-head":
            continue
        results.take_over(line)
        if line["case"] == "h2load":
            checks.append(line)
        elif line["case"] == "failed":
            results.failures.append(line["failure"])
        else:
            line["histogram"] = Histogram.decoded(line["histogram"])
            runs.setdefault((line["case"], line["clients"], line["server"]), []).append(line)
    if not runs:
        raise ClusterError(f"--report {options.report}: there is no figure of head-to-head in it")
    options.rounds = min((len(lines) for (case, *_), lines in runs.items() if case != "load"), default=1)
    options.seconds = max((line["seconds"] for (case, *_), lines in runs.items() for line in lines
                           if case != "load"), default=options.seconds)
    [load_line, *_] = next(lines for (case, *_), lines in runs.items() if case == "load")
    words = load_line["generator"]
    report(results, {case: merged(lines) for case, lines in runs.items()}, checks,
           int(words[words.index("--keys") + 1]), options)


def compare(options, results, pair, cases, keys):
    """Starts both stores, loads them, and measures each case in turns: names of operations with numbers of
    clients. Figures by operation, clients and server. What a store fails at is left out of them, and told: etcd
    gives up some loads, and the others must not be lost for that."""
    runs = {}

    def add(name, clients, store, figures, number):
        runs.setdefault((name, clients, store.name), []).append(figures)
        results.add(name, server=store.name, round=number, **told(figures))

    for store in pair:
        figures = prepare(options, store, keys, options.batch_load, save_to=options.loaded)
        add("load", figures["clients"], store, figures, 1)
    for name, clients in cases:
        say(f"{name}, {clients} clients")
        timing, marks = timing_of(options, keys), {}
        turns = ((number, store) for number in range(1, options.rounds + 1) for store in pair)
        if (name, clients) == ("put", put_cycles.CLIENTS):
            timing |= {"seconds": options.put_seconds or options.seconds, "warm_up": 0}
            turns, marks = put_cycles.turns(options, pair, keys, results.failed), {"is_in_cycle": not options.quick}
        for number, store in turns:
            operation = COUNTERPARTS.get(name, name) if store.name == "etcd" else name
            if operation != name and (operation, clients) in cases:
                continue
            try:
                figures = load.measure(options.tools, store, operation, clients, seed=number, **timing)
            except ClusterError as error:
                results.failed(str(error), options.excuse_etcd and store.name == "etcd" and name not in CHECKED)
                continue
            add(operation, clients, store, figures | marks, number)
    return {case: merged(figures) for case, figures in runs.items()}


def prepare(options: argparse.Namespace, store: stores.Store, keys: int, is_batched: bool,
            save_to: Path | None = None) -> dict[str, Any]:
    """Starts and loads a store, and leaves it idle. Returns the figures of the load."""
    say(f"Loading {keys:,} keys into {store.name}")
    store.start()
    figures = load_keys(options, store, keys, is_batched)
    if not options.quick:
        # A put costs less in a store without history.
        say(f"Overwriting half of the keys of {store.name}")
        put_cycles.write(options, store, "load", load.BATCH_CLIENTS, keys=-(-keys // 2), batch=load.BATCH, seconds=3600, seed=2)
    # For every read etcd 3.4 copies a buffer as large as the most that was ever written between
    # two commits, until it is restarted. After a load that would cost it several times as much.
    store.cluster.stop()
    if save_to:
        store.save(save_to)
    store.start()
    # A restart can begin a compaction, which would slow the other store's first round.
    store.cpu_at_rest()
    return figures


def timing_of(options, keys):
    return {"seconds": options.seconds, "warm_up": options.warm_up, "keys": keys,
            "value_bytes": load.VALUE_BYTES}


def load_keys(options, store, keys, is_batched=False):
    """All keys once, in random order; by puts of their own, unless it is batched or has to be quick."""
    batch = {"batch": load.BATCH, "clients": load.BATCH_CLIENTS} if is_batched or options.quick else {
        "batch": 1, "clients": LOAD_CLIENTS}
    return load.measure(options.tools, store, "load", seconds=3600, keys=keys,
                        value_bytes=load.VALUE_BYTES, **batch)


def told(figures):
    """What goes into a line of results: latencies as they are, and with what waited unsent."""
    corrected = corrected_latencies(figures)
    return as_measured(figures) | {f"corrected_{name}": corrected.percentile(percent)
                                   for name, percent in PERCENTILES.items()}


def as_measured(figures):
    histogram = figures["histogram"]
    return figures | {name: histogram.percentile(percent) for name, percent in PERCENTILES.items()} | {
        "histogram": histogram.encoded()}


def corrected_latencies(figures):
    """A client that waits sends nothing, so a stall would be seen by few requests (coordinated
    omission). Those that it would have sent, at its mean pace, are added."""
    return figures["histogram"].corrected(figures["clients"] / figures["rate"] * 1e6)


def merged(rounds):
    """The mean over rounds, and the percentiles of all their requests together. The CPU of a compaction cycle is
    its total over its puts."""
    means = {name: mean([one[name] for one in rounds])
             for name in ("rate", "sync_us", "server_cpu_us", "generator_cpu_us",
                          "generator_share_of_core", "anonymous_mib", "file_mib")}
    if rounds[0].get("is_in_cycle"):
        means["server_cpu_us"] = statistics.fmean([one["server_cpu_us"] for one in rounds], [one["operations"] for one in rounds])
    together = sum((corrected_latencies(one) for one in rounds), Histogram())
    return means | {name: together.percentile(percent) for name, percent in PERCENTILES.items()}


def mean(figures):
    """None among them: there was nothing to measure."""
    figures = [figure for figure in figures if figure is not None]
    return sum(figures) / len(figures) if figures else None


def check(options, store, name, timing):
    """The same load from h2load, which sends one fixed request. Mean of two runs each, in turns.

    It takes every answer with HTTP's status 200 for a success, and gRPC's errors have that too. So the store
    must have made as many revisions as it counts puts, and sent a value for each read.
    """
    if name == "put":
        method, body = "Put", messages.encode(
            "PutRequest", {"key": b"bench/000000000000", "value": os.urandom(load.VALUE_BYTES)})
    else:
        method, body = "Range", messages.encode("RangeRequest", {"key": b"bench/000000000000"})
    file = options.dir / f"{name}-request"
    file.write_bytes(b"\0" + len(body).to_bytes(4, "big") + body)
    connections = load.CONNECTIONS_MAX
    seconds = max(1, round(options.seconds))
    command = ["h2load", "-D", str(seconds), "--warm-up-time", str(max(1, round(options.warm_up))),
               "-c", str(connections), "-m", str(CHECK_CLIENTS // connections), "-d", str(file),
               "-H", "content-type: application/grpc", "-H", "te: trailers",
               f"{store.leader().client}/etcdserverpb.KV/{method}"]
    own, other = [], []
    for _ in range(2):
        own.append(load.measure(options.tools, store, name, CHECK_CLIENTS,
                                **(timing | {"keys": 1}))["rate"])
        revision = store.revision()
        answer = subprocess.run(command, capture_output=True, text=True, timeout=seconds + 120)
        rate = re.search(r"finished in .*?, ([\d.]+) req/s", answer.stdout)
        counts = re.search(r"(\d+) succeeded, (\d+) failed, (\d+) errored", answer.stdout)
        data = re.search(r"\((\d+)\) data", answer.stdout)
        if None in (rate, counts, data) or counts[2] != "0" or counts[3] != "0":
            raise ClusterError(f"h2load: {answer.stdout[-400:]}{answer.stderr[-200:]}")
        other.append(float(rate[1]))
        store.cpu_at_rest()
        done = store.revision() - revision if name == "put" else int(data[1]) // load.VALUE_BYTES
        if done < int(counts[1]):
            raise ClusterError(f"h2load, {store.name}: it counts {counts[1]} times {name}; {done} were done")
    return {"operation": name, "server": store.name, "clients": CHECK_CLIENTS,
            "rate": sum(own) / 2, "h2load_rate": sum(other) / 2, "ratio": sum(own) / sum(other),
            "h2load": command}


def report(results, summary, checks, keys, options):
    results.print_context()
    print_summary(summary, keys, options)
    if checks:
        print("Beside h2load, which must come within 15%:\n")
        table(["operation", "server", "generator", "h2load", "ratio", ""],
              [[row["operation"], row["server"], row["rate"], row["h2load_rate"], row["ratio"],
                "agree" if 0.85 <= row["ratio"] <= 1.15 else "DISAGREE"] for row in checks])
    if len(options.servers) == 2:
        print_bars(compared(BARS, summary, keys))


def print_summary(summary, keys, options):
    print(f"Three nodes each, {keys:,} keys, values of {load.VALUE_BYTES} bytes; at least {options.rounds} "
          f"rounds of {options.seconds:g} s in turns. Latencies in milliseconds, without coordinated "
          "omission; those of a sync of the log are its mean. CPU in µs for each operation: of the three "
          "servers until they rest again, and of the generator; memory of a node in MiB.\n")
    table(["operation", "clients", "server", "a second", "p50", "p99", "p99.9", "sync", "server CPU",
           "generator", "anonymous", "file"],
          [[f"load, {load.BATCH} at once" if name == "load" and clients != LOAD_CLIENTS else name, clients, server,
            row["rate"],
            *(row[percentile] / 1000 for percentile in PERCENTILES),
            row["sync_us"] and row["sync_us"] / 1000, row["server_cpu_us"],
            row["generator_cpu_us"], row["anonymous_mib"], row["file_mib"]]
           for (name, clients, server), row in summary.items()])


def compared(bars, summary, keys):
    """Bars as `print_bars` takes them."""
    return [(what, ratio(summary, name, clients, figure, keys), sign, limit)
            for what, name, clients, figure, sign, limit in bars]


def ratio(summary, name, clients, figure, keys):
    """This store's figure over etcd's; None where it was not measured."""
    own = summary.get((name, clients, "spined"))
    other = summary.get((COUNTERPARTS.get(name, name), clients, "etcd"))
    if own is None or other is None or name == "load" and keys < KEYS:
        return None
    return own[figure] / other[figure]
