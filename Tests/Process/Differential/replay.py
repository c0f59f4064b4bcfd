"""Runs one seed, one written program or new seeds against etcd and a server, and shrinks the first difference.

    /usr/bin/python3 Tests/Process/Differential/replay.py --server .build/bin/spined --seed 6
"""

import argparse
import secrets
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[3] / name) for name in ("Cluster", "Tests/Process")]
from Differential import program as programs
from Differential import references
from Differential.divergences import NEW, OLD
from Differential.run import AUTH, DATA, SHARES, SHRINK_SECONDS, Differs, Run, operations_of
from lib import processes


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, required=True, help="spined, or etcd to compare it with itself")
    parser.add_argument("--beside", choices=(OLD, NEW), default=OLD, help=f"the version of etcd (default: {OLD})")
    parser.add_argument("--kinds", default=DATA, help=f"kinds of operation: some of {DATA} (the default), or {AUTH}")
    parser.add_argument("--operations", type=int, help="in each drawn program")
    parser.add_argument("--shrink-seconds", type=int, default=SHRINK_SECONDS)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--seed", type=int, help="draw the program of this seed")
    source.add_argument("--program", type=Path, help="run a program that a failure wrote")
    source.add_argument("--fresh", type=int, metavar="COUNT", help="draw programs from so many new seeds")
    options = parser.parse_args()
    names = options.kinds.split(",")
    if not set(names) <= set(SHARES) or (AUTH in names and options.kinds != AUTH):
        parser.error(f"--kinds {options.kinds}: choose some of {DATA}, or {AUTH} alone")
    if options.fresh is not None and options.fresh < 1:
        parser.error("--fresh must be at least 1")
    return options


def compare(run, options):
    if options.program:
        run.expect_same(programs.read(options.program.read_text()))
        print(f"{options.program}: as etcd {run.version}")
        return
    for seed in [secrets.randbelow(1 << 32) for _ in range(options.fresh)] if options.fresh else [options.seed]:
        run.seed(seed, options.operations or operations_of(options.kinds))
        print(f"seed {seed}: as etcd {run.version}", flush=True)


def main():
    options = parse()
    processes.exit_on_signals()
    found, missing = references.find(options.beside)
    if missing:
        sys.exit(f"no etcd {options.beside}: {missing[options.beside]}")
    with processes.scratch() as folder, Run(folder, options.server, found[options.beside], options.beside,
                                            options.kinds, options.shrink_seconds) as run:
        try:
            compare(run, options)
        except Differs as difference:
            sys.exit(str(difference))


if __name__ == "__main__":
    main()
