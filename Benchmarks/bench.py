"""`Cluster/run bench`: what the stores do and what it costs (docs/benchmarks.md)."""

import argparse
import importlib
import sys
import time
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / folder) for folder in ("Cluster", "Tests/Process")]
from publishing import command as publish  # noqa: E402
from suites import micro, progress, results, stores  # noqa: E402
from lib import processes  # noqa: E402
from lib.cluster import ClusterError  # noqa: E402

ROOT = Path(__file__).resolve().parent.parent
SUITES = {"national": "national", "size": "size", "head-to-head": "head_to_head", "security": "security", "fhir": "fhir",
          "recovery": "recovery", "backups": "backups", "fail-over": "fail_over", "overload": "overload",
          "records": "records", "catch-up": "catch_up", "scale": "scale", "partitions": "partitions", "micro": "micro",
          "groups": "groups", "transactions": "transactions", "timing": "timing", "documents": "documents",
          "terminology": "terminology", "features": "features"}
SERVERS = ["etcd", "spined"]
# What `--check` can print, in its order. `etcd` stands for the download of release 3.5.
PRODUCTS = ("spined", "spinectl", "loadgenerator", "microbench", "etcd")
# The products that a suite does without, of all but `microbench`.
UNUSED = {"national": "loadgenerator etcd", "size": "loadgenerator etcd", "head-to-head": "spinectl", "fhir": "etcd",
          "backups": "etcd", "fail-over": "spinectl", "overload": "spinectl", "records": "spinectl etcd", "catch-up": "etcd",
          "scale": "etcd", "partitions": "loadgenerator etcd", "groups": "loadgenerator etcd",
          "transactions": "loadgenerator etcd", "timing": "etcd", "documents": "loadgenerator etcd",
          "terminology": "loadgenerator etcd", "features": "loadgenerator etcd"}


def servers(text):
    chosen = text.split(",")
    if not set(chosen) <= set(SERVERS):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(SERVERS)}")
    return chosen


# What several suites take; each names in `SHARED` those that change what it does, and no other.
SHARED = {
    "servers": {"type": servers, "default": SERVERS, "help": "etcd,spined or one of them"},
    "quick": {"action": "store_true", "help": "seconds instead of minutes"},
    "seconds": {"type": float, "help": "of each measurement (10; quick: 3)"},
    "rounds": {"type": int, "help": "of each measurement (2; quick: 1)"}}


def suite_needs(suite: str) -> set[str]:
    return set(PRODUCTS) - {"microbench", *UNUSED.get(suite, "").split()}


def needs(options: argparse.Namespace) -> set[str]:
    """The products that this command line runs or reads."""
    if options.suite == "micro":
        return micro.needs(options.only)
    if options.suite == "publish":
        measured = [] if options.size_from else options.only or publish.SUITES
        # The results name the programs' digest and the version of etcd.
        return set() if options.source else {"spined", "spinectl", "etcd"}.union(*map(suite_needs, measured))
    if getattr(options, "report", None):
        return set()
    return suite_needs(options.suite) - (set(SERVERS) - set(options.servers))


def main():
    parser = argparse.ArgumentParser(prog="Cluster/run bench")
    # Lets Cluster/run refuse a wrong command before it builds, and build only the products that this prints.
    parser.add_argument("--check", action="store_true", help=argparse.SUPPRESS)
    suites = parser.add_subparsers(dest="suite", required=True, metavar="SUITE")
    publish.add_options(suites.add_parser("publish", description=publish.__doc__))
    for name, module in SUITES.items():
        suite = importlib.import_module(f"suites.{module}")
        one = suites.add_parser(name, description=suite.__doc__)
        one.set_defaults(run=suite.run)
        one.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
        one.add_argument("--rest-share", type=float, default=stores.REST_SHARE, help=argparse.SUPPRESS)
        one.add_argument("--tools", type=Path, help="where the load generator is, if not beside spined")
        one.add_argument("--dir", type=Path, default=ROOT / ".build" / "bench" / "data",
                         help="where the servers' data goes: on the disk to be measured")
        one.add_argument("--results", type=Path,
                         default=ROOT / ".build" / "bench" / f"{time.strftime('%Y%m%d-%H%M%S')}.jsonl",
                         help="the file to which each figure is added as a line of JSON")
        one.set_defaults(servers=SERVERS, quick=False, seconds=None, rounds=None)
        for option in suite.SHARED:
            one.add_argument(f"--{option}", **SHARED[option])
        suite.add_options(one)
    options = parser.parse_args()
    if options.suite == "publish":
        publish.main(options)
    if options.check:
        print(*sorted(needs(options), key=PRODUCTS.index))
    if options.check or options.suite == "publish":
        return
    options.bin = options.bin.resolve()
    options.tools = (options.tools or options.bin).resolve()
    options.seconds = options.seconds or (3 if options.quick else 10)
    options.rounds = options.rounds or (1 if options.quick else 2)
    options.warm_up = min(2, options.seconds / 3)
    stores.REST_SHARE = options.rest_share
    processes.exit_on_signals()
    results.refuse_memory(options.dir)
    try:
        written = results.Results(options.suite, options.results, options.dir)
        with results.own_folder(options.dir) as options.dir, progress.reminders():
            options.run(options, written)
    except (ClusterError, TimeoutError, OSError) as error:
        sys.exit(f"Cluster/run bench: {error}")
    print(f"Each figure with its latencies: {written.path}")
    if len(written.failures) > written.excused:
        sys.exit(f"Cluster/run bench: failed and left out: {len(written.failures)}, see above")


if __name__ == "__main__":
    main()
