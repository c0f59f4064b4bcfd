"""One node with many records of 1 KB and three terms each, written and read through the API."""

import shutil
import threading
import time
import zlib

from lib import etcd, processes
from lib.cluster import ClusterError

from . import load, stores
from .head_to_head import told
from .progress import say
from .results import print_bars, table

SIZES = [100_000, 1_000_000, 10_000_000]
QUICK_SIZES = [10_000, 100_000]
VALUE_BYTES = 1000
FREE_BYTES = 60 << 30
BATCH = 100
LOAD_CLIENTS = 8
CLIENTS = 8
ZIPF = 0.99
# Enough to fill a write buffer in seconds: what is in no table yet is replayed.
RESTART_CLIENTS = 256
RESTART_SECONDS_MAX = 10
COMPRESSED_VALUES = 16
MEMORY_OVER_LIMIT_MIB = 256
# name, operation, options of the generator
READS = [
    ("point read", "get", {}), ("point read, Zipf", "get", {"zipf": ZIPF}),
    ("scan of 100 keys", "range", {}), ("first key of the prefix", "first", {"clients": 1}),
    ("count of all", "count", {"clients": 1}), ("query by term", "query", {}),
    ("query by term, Zipf", "query", {"zipf": ZIPF})]
# One call, before the others: it goes through what nobody has counted before, and they find what it has counted.
FIRST_COUNT = ("first count after a start", "count", {"clients": 1, "seconds": 0.001, "warm_up": 0})
GROWTH_MAX = 2
# While reading makes a node larger by this factor, its cache is not full.
FILLING = 1.02

# How table files are read, and the limit of the cache in MiB: what the node is restarted with. Loaded and
# killed with the first; the bars for latencies are its, too.
MODES = [("buffered", 512), ("buffered", 2048), ("direct", 512), ("direct", 2048)]
SHARED = ("quick", "seconds")


def add_options(parser):
    parser.add_argument("--sizes", type=lambda text: [int(word) for word in text.split(",")],
                        help=f"numbers of records, rising, with commas ({SIZES}; quick: {QUICK_SIZES})")


def run(options, results):
    sizes = options.sizes or (QUICK_SIZES if options.quick else SIZES)
    free = shutil.disk_usage(options.dir).free
    if max(sizes) >= SIZES[-1] and free < FREE_BYTES:
        raise ClusterError(f"{free >> 30} GiB are free in {options.dir} and 60 are wanted: choose "
                           "another --dir or smaller --sizes")
    shutil.rmtree(options.dir / "records", ignore_errors=True)
    store = stores.Store(options.dir / "records", options.bin / "spined", nodes=1)
    rows, latencies, over = [], {}, -1e9
    try:
        loaded = 0
        for size in sizes:
            start(store, MODES[0])
            say(f"Loading up to {size:,} records")
            figures = load.measure(
                options.tools, store, "load-records", LOAD_CLIENTS, seconds=86400, keys=size,
                first_key=loaded, value_bytes=VALUE_BYTES, batch=BATCH)
            over = max(over, figures["anonymous_mib"] - MODES[0][1])
            written = (size - loaded) * 1.2
            loaded = size
            for mode in MODES:
                over = max(over, measure_reads(options, results, store, size, mode, latencies) - mode[1])
            raw = size * VALUE_BYTES
            # Not right after the load, which leaves tables that are not merged yet.
            disk = disk_bytes(store.nodes[0].data)
            summary = {"records": size, "written_a_second": written / figures["seconds"],
                       "raw_bytes": raw, "disk_bytes": disk, "anonymous_mib": figures["anonymous_mib"]}
            results.add("load", **summary)
            rows.append([size, summary["written_a_second"], disk / raw, figures["anonymous_mib"]])
        ratio = compression(store)
        start(store, MODES[0])
        restart = restart_seconds(options, store, sizes[-1])
        results.add("restart", records=sizes[-1], seconds=restart)
    finally:
        store.stop()
    results.print_context()
    print(f"One node; {VALUE_BYTES} bytes a value, of which {ratio:.0%} are left when 16 KiB of them are "
          f"compressed by zlib. Loaded in random order, {BATCH} to a request, a fifth written twice.\n")
    table(["records", "written a second", "disk over values", "anonymous MiB"], rows)
    print("Milliseconds, p50 and p99:\n")
    table(["", "reads, cache MiB", *(f"{size:,}" for size in sizes)],
          [[name, f"{mode[0]}, {mode[1]}",
            *("{:.2f}, {:.2f}".format(*latencies[name, mode, size]) for size in sizes)]
           for name, _, _ in (FIRST_COUNT, *READS) for mode in MODES])
    print(f"Restart after kill -9 under load, until the first linearizable read: {restart:.1f} s\n")
    print_bars([
        *growth(latencies, sizes),
        ("anonymous MiB above the cache's limit", over, "<=", MEMORY_OVER_LIMIT_MIB),
        ("seconds until a killed node reads", restart, "<=", RESTART_SECONDS_MAX)])


def growth(latencies, sizes):
    """A bar for each kind of read: how much longer it takes among the most records than among the fewest."""
    fewest, most = sizes[0], sizes[-1]

    def ratio(name):
        long, short = (latencies[name, MODES[0], size][0] for size in (most, fewest))
        return None if most == fewest else long / short

    return [(f"{name} at {most:,} over that at {fewest:,}, p50", ratio(name), "<=", GROWTH_MAX)
            for name, _, _ in READS]


def start(store, mode):
    """Anew, if it runs."""
    store.cluster.flags = flags(mode)
    store.restart()


def flags(mode):
    how, cache_mib = mode
    return [f"--cache-bytes={cache_mib << 20}"] + (["--direct-reads"] if how == "direct" else [])


def measure_reads(options, results, store, size, mode, latencies):
    """Every kind of read, on a node started for it. Returns its anonymous memory in MiB."""
    say(f"Reading: {mode[0]}, cache of {mode[1]} MiB")
    start(store, mode)
    memory = fill_cache(options, store, size)
    warm = {"seconds": options.seconds, "warm_up": max(options.warm_up, options.seconds)}
    for name, operation, extra in (FIRST_COUNT, *READS):
        extra = {"clients": CLIENTS} | warm | extra
        figures = load.measure(options.tools, store, operation, extra.pop("clients"), keys=size,
                               value_bytes=VALUE_BYTES, **extra)
        line = told(figures)
        results.add(name, records=size, reads=mode[0], cache_mib=mode[1], **line)
        p50, p99 = latencies[name, mode, size] = (
            line["corrected_p50_us"] / 1000, line["corrected_p99_us"] / 1000)
        memory = max(memory, figures["anonymous_mib"])
        say(f"{name}: p50 {p50:.2f} ms, p99 {p99:.2f} ms")
    return memory


def fill_cache(options, store, size):
    """Reads until memory no longer grows: a limit that is not reached is not tried. Returns MiB."""
    largest = 0
    while True:
        memory = load.measure(options.tools, store, "range", CLIENTS, keys=size, value_bytes=VALUE_BYTES,
                              seconds=options.seconds, warm_up=0)["anonymous_mib"]
        if memory < largest * FILLING:
            return max(memory, largest)
        largest = memory


def disk_bytes(folder):
    """What its files take, holes and the reserve for a full disk left out."""
    return sum(path.stat().st_blocks * 512 for path in folder.rglob("*")
               if path.is_file() and path.name != "reserve")


def compression(store):
    """What zlib leaves of the first values. The range has no more keys than these: all would be counted."""
    client = etcd.Client(store.nodes[0].endpoint)
    values = client.get(b"bench/", range_end=b"bench/%012d" % COMPRESSED_VALUES, timeout=60)["kvs"]
    client.close()
    text = b"".join(one["value"] for one in values)
    return len(zlib.compress(text)) / len(text)


def restart_seconds(options, store, keys):
    """Kills the node while it is written to; the time from its start to an answer of /health, which makes
    a linearizable read."""
    node = store.nodes[0]
    process = load.start(load.words(
        options.tools, [node.endpoint], "load-records", RESTART_CLIENTS, seconds=3600, keys=keys,
        first_key=max(0, keys - 1_000_000), batch=1, value_bytes=VALUE_BYTES))
    ended = threading.Thread(target=process.communicate)
    ended.start()
    time.sleep(max(1, options.seconds))
    store.cluster.kill()
    ended.join()
    began = time.monotonic()
    store.cluster.start()
    processes.wait_until("start", lambda: reads(store.cluster, node), 600, pause=0.01)
    return time.monotonic() - began


def reads(cluster, node):
    try:
        return b"true" in cluster.get(f"{node.client}/health", 3)
    except OSError:
        return False
