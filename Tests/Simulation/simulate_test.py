"""The simulator: the committed seeds and their rare paths, one digest in two processes, that it can
fail, and a fresh batch of seeds for as long as --seconds says."""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib.checks import Checks  # noqa: E402
from lib.timing import timing  # noqa: E402

LIMIT_SECONDS = 500
RUNS_MIN = 20
# Nothing failed, and a history is undecided.
UNKNOWN_EXIT_CODE = 3
# Histories for which the search gave up say nothing. Each run has two.
UNKNOWN_SHARE_MAX = 0.02
UNKNOWN_FREE = 4
# Of some 15,000 cells of the recovery matrix.
MATRIX_CELLS_MIN = 5000


def commit():
    try:
        return subprocess.run(["git", "-C", str(ROOT), "describe", "--always", "--dirty"],
                              capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return "unknown"


def simulate(program, *arguments, seconds=LIMIT_SECONDS):
    return subprocess.run([str(program), "--commit", commit(), *arguments], capture_output=True,
                          text=True, timeout=seconds)


def told(run):
    """A run's failures with the commands that repeat them, and the end of what it printed."""
    failures = [line for line in run.stdout.splitlines()
                if line.startswith(("FAILED", "reproduce:", "minimised:"))]
    return "\n".join([*failures, (run.stdout + run.stderr)[-6000:]])


def digests(run):
    return re.findall(r"digest ([0-9a-f]+)", run.stdout)


def expect_decided(checks, runs, unknown, detail):
    checks.expect(f"of {2 * runs} histories nearly all are decided ({unknown} are not)",
                  unknown <= max(UNKNOWN_FREE, UNKNOWN_SHARE_MAX * 2 * runs), detail)


def check_committed(checks, program):
    run = simulate(program, "--committed")
    totals = re.search(r"totals: (\d+) runs, 0 failed, .* (\d+) undecided histories", run.stdout)
    checks.expect("no committed seed fails, and they reach every path",
                  run.returncode in (0, UNKNOWN_EXIT_CODE) and totals, told(run))
    if totals:
        expect_decided(checks, int(totals[1]), int(totals[2]), told(run))
    print(run.stdout.strip().splitlines()[-1] if run.stdout.strip() else "", flush=True)


def check_digest(checks, program):
    for seed in ("3", "126"):
        first, second = (simulate(program, "--seed", seed, "--cycles", "1") for _ in range(2))
        same = digests(first) and digests(first) == digests(second)
        checks.expect(f"seed {seed} has one digest in two processes", same,
                      f"{digests(first)} and {digests(second)}\n{told(first)}")
    other = simulate(program, "--seed", "4", "--cycles", "1")
    checks.expect("another seed has another digest", digests(other) and digests(other) != digests(first),
                  told(other))


# The other lies that the simulated world can tell (`Sabotage`).
LIES = ("skippedEntry", "changedEntry", "earlyMessages", "staleReads", "earlyAnswers")
# By these no replica is wrong: only what clients were told can show them.
TOLD_TO_CLIENTS = ("staleReads", "earlyAnswers")


def check_fails(checks, program):
    """Each lie is found."""
    for lie in LIES:
        # A child of a batch, so that nothing is made smaller.
        run = simulate(program, "--worker", "--seed", "15", "--seeds", "75", "--cycles", "1",
                       "--sabotage", lie)
        sign = "are not linearizable" if lie in TOLD_TO_CLIENTS else "\tFAILED\t"
        checks.expect(f"{lie} is found", run.returncode == 1 and sign in run.stdout, told(run))
    run = simulate(program, "--worker", "--seed", "9", "--seeds", "1", "--cycles", "1", "--sabotage", "movesInTwoSteps")
    checks.expect("a move through four voters is found",
                  run.returncode == 1 and "a move leaves 2 of 4 voters" in run.stdout, told(run))
    run = simulate(program, "--seed", "15", "--cycles", "1", "--sabotage", "crash")
    checks.expect("a run that crashes fails, with its last words",
                  run.returncode == 1 and re.search(
                      r"FAILED: seed 15: the process ended with status \d+: .*a crash that was asked for",
                      run.stdout), told(run))
    run = simulate(program, "--seed", "15", "--cycles", "1", "--sabotage", "hang", "--run-seconds", "2")
    checks.expect("a run that does not end is ended, and fails",
                  run.returncode == 1 and "FAILED: seed 15: the run does not end" in run.stdout,
                  told(run))


def check_refusals(checks, program):
    for arguments in (["--seeds", "x"], ["--faults", "gremlins"], ["--nonsense"], ["--minutes", "-1"],
                      ["--trace-text", "--seeds", "2"], ["--committed", "--seed", "4"]):
        run = simulate(program, *arguments)
        checks.expect(f"{' '.join(arguments)} is refused", run.returncode == 2 and "usage" in run.stderr,
                      told(run))
    run = simulate(program, "--seed", "3", "--cycles", "1", "--trace", "/dev/null/traces")
    checks.expect("traces that cannot be written are a failure",
                  run.returncode == 1 and "cannot write a trace" in run.stdout, told(run))


def check_fresh(checks, program, seconds, seeds=None):
    """Seeds that nobody has tried: a batch ends at its first failure, and prints the command that repeats it."""
    amount = ["--seeds", str(seeds)] if seeds else ["--minutes", f"{seconds / 60:.3f}"]
    run = simulate(program, *amount, seconds=seconds + LIMIT_SECONDS)
    totals = re.search(r"totals: (\d+) runs, 0 failed, .* (\d+) undecided histories", run.stdout)
    checks.expect("no fresh seed fails", run.returncode in (0, UNKNOWN_EXIT_CODE) and totals, told(run))
    if totals:
        if not seeds:
            timing(f"fresh seeds simulated in {seconds} s, seeds", int(totals[1]), ">=", RUNS_MIN)
        if not seeds and int(totals[1]) < RUNS_MIN:
            # A slow machine still has to try that many.
            check_fresh(checks, program, seconds, RUNS_MIN)
        else:
            checks.expect(f"{totals[1]} fresh seeds are enough", int(totals[1]) >= RUNS_MIN, told(run))
        expect_decided(checks, int(totals[1]), int(totals[2]), told(run))
    for line in run.stdout.splitlines():
        if line.startswith(("simulate:", "totals:")):
            print(f"        {line[:600]}", flush=True)


# docs/formats/trace.md: fields and their types, and the events that name a message.
TRACE_EVENT = {"name": str, "nid": str, "state": dict, "role": str, "log": int, "conf": list}
TRACE_STATE = {"term": int, "vote": str, "commit": int}
TRACE_MESSAGE = {"type": str, "term": int, "from": str, "to": str, "entries": int, "logTerm": int,
                 "index": int, "commit": int, "vote": str, "reject": bool, "rejectHint": int}
TRACE_EVENTS = {"InitState", "BecomeCandidate", "BecomeFollower", "BecomeLeader", "Replicate", "Commit",
                "Ready"}
TRACE_MESSAGE_EVENTS = {f"{verb}{call}" for verb in ("Send", "Receive") for call in (
    "RequestVoteRequest", "RequestVoteResponse", "AppendEntriesRequest", "AppendEntriesResponse")}


def trace_fault(line):
    """What is wrong with a line of a trace, or None."""
    try:
        record = json.loads(line)
    except ValueError as error:
        return str(error)
    event = record.get("event", {})
    wanted = [(record, {"tag": str, "ts": int, "event": dict}), (event, TRACE_EVENT),
              (event.get("state", {}), TRACE_STATE)]
    if event.get("name") in TRACE_MESSAGE_EVENTS:
        wanted.append((event.get("msg", {}), TRACE_MESSAGE))
    elif event.get("name") not in TRACE_EVENTS or "msg" in event:
        return f"event {event.get('name')}"
    for found, types in wanted:
        for field, kind in types.items():
            if type(found.get(field)) is not kind:
                return f"{field} is {found.get(field)!r}"
        if found is not record and found.keys() - types.keys() - {"msg"}:
            return f"fields {found.keys() - types.keys()}"
    return None if record["tag"] == "trace" else f"tag {record['tag']}"


def check_traces(checks, program):
    with tempfile.TemporaryDirectory() as folder:
        run = simulate(program, "--seed", "7", "--cycles", "1", "--trace", folder)
        files = sorted(Path(folder).iterdir())
        checks.expect("a traced run writes a file for each of its groups",
                      run.returncode == 0 and files
                      and all(re.fullmatch(r"7-group-\d+\.ndjson", f.name) for f in files), told(run))
        events = set()
        for file in files:
            lines = file.read_text().splitlines()
            faults = [f"line {n}: {fault}" for n, line in enumerate(lines, 1) if (fault := trace_fault(line))]
            checks.expect(f"{file.name}: {len(lines)} lines are as docs/formats/trace.md says",
                          lines and not faults, "\n".join(faults[:5]))
            events |= {json.loads(line)["event"]["name"] for line in lines} if not faults else set()
        # Some come by chance only.
        usual = (TRACE_EVENTS | TRACE_MESSAGE_EVENTS) - {"BecomeFollower"}
        checks.expect("the traces tell of elections, writes and commits", usual <= events,
                      f"without {sorted(usual - events)}")


# Finds a failing run soon, and then takes its time to make it smaller, in one process after the other.
FAILS = ("--seed", "15", "--seeds", "60", "--cycles", "1", "--faults", "loss,kill,power", "--sabotage",
         "forgetfulDisk")


def check_smaller(checks, program, run):
    """A failing run is printed with the few deeds that it needs, and that command fails, too."""
    smaller = re.search(r"minimised: (?:SPINE_CONFIGURATION=debug )?Cluster/run simulate (.*)\n"
                        r"it needs (\d+) deeds", run.stdout)
    checks.expect("a failing run is made smaller", run.returncode == 1 and smaller, told(run))
    if not smaller:
        return
    again = simulate(program, *smaller[1].split())
    checks.expect(f"its {smaller[2]} deeds fail again: {smaller[1]}",
                  again.returncode == 1 and "FAILED" in again.stdout, told(again))


def check_matrix(checks, program):
    run = simulate(program, "--matrix")
    checks.expect("the matrix of storage faults is as the model says", run.returncode == 0, told(run))
    # A cell without anything to harm says nothing: all of them would, if the places of records were not found.
    counts = re.search(r"recovery matrix: (\d+) cells, (\d+) available, (\d+) blocked", run.stdout)
    checks.expect("it has cells of either kind, and enough of them",
                  counts and int(counts[1]) >= MATRIX_CELLS_MIN and int(counts[2]) and int(counts[3]), told(run))
    print("\n".join(run.stdout.strip().splitlines()[-2:]), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", required=True, type=Path, help="`simulate`, optimised")
    parser.add_argument("--seconds", type=int, default=60, help="of the fresh batch; 0 for none")
    parser.add_argument("--committed-only", action="store_true", help="run only the committed seeds")
    options = parser.parse_args()
    checks = Checks("simulate_test")
    if options.committed_only:
        check_committed(checks, options.program)
        checks.finish()
    check_refusals(checks, options.program)
    # The others have one process at a time, too, and leave a core to this.
    with ThreadPoolExecutor(1) as beside:
        failing = beside.submit(simulate, options.program, *FAILS)
        check_digest(checks, options.program)
        check_fails(checks, options.program)
        check_traces(checks, options.program)
        check_smaller(checks, options.program, failing.result())
    check_committed(checks, options.program)
    check_matrix(checks, options.program)
    if options.seconds:
        check_fresh(checks, options.program, options.seconds)
    checks.finish()


if __name__ == "__main__":
    main()
