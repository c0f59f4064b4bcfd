"""Instructions of the server's hot paths, counted by callgrind: the same whatever else the machine does.

Fails when a part takes 5% more than Benchmarks/Micro/instructions.json says.
"""

import json
import re
import shutil
import subprocess
import sys

from lib.cluster import ClusterError

from .results import ROOT, table

EXPECTED = ROOT / "Benchmarks" / "Micro" / "instructions.json"
PARTS = ["request-codec", "command-codec", "raft-step", "log-append", "apply", "read"]
# As many keys as `apply` has: the second half of the longer run puts each over what is there.
COUNT = 1000
WORSE_MAX = 0.05
SHARED = ()


def add_options(parser):
    parser.add_argument("--only", type=lambda text: text.split(","), default=PARTS,
                        help=f"parts, with commas: {', '.join(PARTS)}")
    parser.add_argument("--record", action="store_true",
                        help="write the figures down as what is expected from now on")


def run(options, results):
    program = options.dir / "microbench"
    # Valgrind gives up on the debug information that Swift writes.
    subprocess.run(["strip", "--strip-debug", "-o", program, options.tools / "microbench"], check=True)
    expected = json.loads(EXPECTED.read_text()) if EXPECTED.exists() else {}
    rows, worse = [], []
    for part in options.only:
        # What a start costs is in both.
        some, more = (instructions(options, program, part, count) for count in (COUNT, 2 * COUNT))
        each = round((more - some) / COUNT)
        before = expected.get(part)
        change = None if before is None else each / before - 1
        if change is not None and change > WORSE_MAX:
            worse.append(part)
        rows.append([part, each, before, "-" if change is None else f"{change:+.1%}"])
        results.add(part, instructions=each, expected=before)
        expected[part] = each
    results.print_context()
    table(["part", "instructions", "expected", "change"], rows)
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
