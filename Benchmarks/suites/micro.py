"""Instructions of the server's hot paths, counted by callgrind: the same whatever else the machine does.

Fails when a part takes 5% more than Benchmarks/Micro/instructions.json says. Whole requests have wider tolerances
(request_costs.py).
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from lib.cluster import ClusterError

from . import request_costs
from .progress import say
from .results import ROOT, table

EXPECTED = ROOT / "Benchmarks" / "Micro" / "instructions.json"
PARTS = ["request-codec", "command-codec", "raft-step", "log-append", "apply", "read", *request_costs.KINDS]
# As many keys as `apply` has: the second half of the longer run puts each over what is there.
COUNT = 1000
WORSE_MAX = 0.05
SHARED = ()


def some_of(choices: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if not set(text.split(",")) <= set(choices):
            raise argparse.ArgumentTypeError(f"choose from {', '.join(choices)}")
        return text.split(",")

    return parse


def needs(parts: Sequence[str]) -> set[str]:
    return {"spined" if part in request_costs.KINDS else "microbench" for part in parts}


def add_options(parser):
    parser.add_argument("--only", type=some_of(PARTS), default=PARTS,
                        help=f"parts, with commas: {', '.join(PARTS)}")
    parser.add_argument("--counts", type=some_of(list(request_costs.SERVERS)), default=list(request_costs.SERVERS),
                        help="of whole requests, with commas: instructions (with allocations), system-calls, wakeups. "
                             "Each needs its own run of the server")
    parser.add_argument("--keep-profiles", type=Path, metavar="DIR",
                        help="keep callgrind's profile of each whole request as DIR/KIND.cg, with demangled names")
    parser.add_argument("--record", action="store_true",
                        help="write the figures down as what is expected from now on")


def counts(options: argparse.Namespace) -> Iterator[tuple[str, str, float, float]]:
    """Each count's name, unit, value and tolerance."""
    program = options.dir / "microbench"
    for part in (part for part in options.only if part not in request_costs.KINDS):
        say(f"Counting {part}")
        # Valgrind gives up on the debug information that Swift writes.
        subprocess.run(["strip", "--strip-debug", "-o", program, options.tools / "microbench"], check=True)
        # What a start costs is in both.
        some, more = (instructions(options, program, part, count) for count in (COUNT, 2 * COUNT))
        yield part, "instructions", round((more - some) / COUNT), WORSE_MAX
    if kinds := [part for part in options.only if part in request_costs.KINDS]:
        measured = request_costs.measure(options.dir, options.bin / "spined", kinds, options.counts, options.keep_profiles)
        for kind, found in measured.items():
            for unit, count in found.items():
                yield f"{kind}: {unit}", unit, count, request_costs.TOLERANCES[unit]


def run(options, results):
    if options.keep_profiles and not ("instructions" in options.counts and set(options.only) & set(request_costs.KINDS)):
        sys.exit("Cluster/run bench: --keep-profiles needs a whole request in --only, and instructions in --counts")
    expected = json.loads(EXPECTED.read_text()) if EXPECTED.exists() else {}
    rows, worse = [], []
    for part, unit, each, tolerance in counts(options):
        before = expected.get(part)
        change = None if before is None else each / before - 1
        if change is not None and change > tolerance:
            worse.append(part)
        rows.append([part, each, before, "-" if change is None else f"{change:+.1%}"])
        results.add(part, **{unit.replace(" ", "_"): each}, expected=before)
        expected[part] = each
    results.print_context()
    table(["part", "count", "expected", "change"], rows)
    if options.record:
        EXPECTED.write_text(json.dumps(expected, indent=2) + "\n")
    elif worse:
        sys.exit(f"Cluster/run bench: slower than expected: {', '.join(worse)}. If it has to be, add "
                 "--record")


def instructions(options, program, part, count):
    folder = options.dir / "micro"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    command = ["valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null",
               program, part, str(count), "--directory", folder]
    answer = subprocess.run(command, capture_output=True, text=True)
    shutil.rmtree(folder)
    found = re.search(r"Collected : (\d+)", answer.stderr)
    if answer.returncode != 0 or found is None:
        raise ClusterError(f"{part}: {answer.stderr[-400:]}")
    return int(found[1])
