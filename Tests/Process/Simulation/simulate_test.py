"""The simulator: the committed seeds and their rare paths, one digest in two processes, that it can
fail, and a fresh batch of seeds for a minute."""

import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from Harness import ROOT
from Harness.checks import check
from lib.timing import timing

pytestmark = pytest.mark.alone

FRESH_SECONDS = 60
LIMIT_SECONDS = 500
RUNS_MIN = 20
# Of some 15,000 cells of the recovery matrix.
MATRIX_CELLS_MIN = 5000


def commit():
    try:
        return subprocess.run(["git", "-C", str(ROOT), "describe", "--always", "--dirty"],
                              capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return "unknown"


def simulate(simulator, *arguments, seconds=LIMIT_SECONDS):
    return subprocess.run([str(simulator), "--commit", commit(), *arguments], capture_output=True,
                          text=True, timeout=seconds)


def told(run):
    """A run's failures with the commands that repeat them, and the end of what it printed."""
    failures = [line for line in run.stdout.splitlines()
                if line.startswith(("FAILED", "reproduce:", "minimised:"))]
    return "\n".join([*failures, (run.stdout + run.stderr)[-6000:]])


def digests(run):
    return re.findall(r"digest ([0-9a-f]+)", run.stdout)


def test_rare_and_regression_seeds(simulator):
    """The committed seeds that are named one by one."""
    source = (ROOT / "Sources/Core/Simulation/CommittedSeeds.swift").read_text()
    seeds = re.findall(r"\d+", ",".join(re.findall(r"\[([\d_,\s]+)\]", source)).replace("_", ""))
    assert len(seeds) >= 17
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        runs = list(pool.map(lambda seed: simulate(simulator, "--seed", seed, "--jobs", "1"), seeds))
    for run in runs:
        assert run.returncode == 0 and digests(run), told(run)


@pytest.mark.full
def test_committed_seeds(simulator):
    run = simulate(simulator, "--committed", seconds=2 * LIMIT_SECONDS)
    totals = re.search(r"totals: (\d+) runs, 0 failed, .* 0 undecided histories", run.stdout)
    with check("no committed seed fails, and they reach every path"):
        assert run.returncode == 0 and totals, told(run)
    print(run.stdout.strip().splitlines()[-1] if run.stdout.strip() else "", flush=True)


@pytest.mark.full
def test_seed_has_one_digest(simulator):
    for seed in ("3", "126"):
        first, second = (simulate(simulator, "--seed", seed, "--cycles", "1") for _ in range(2))
        same = digests(first) and digests(first) == digests(second)
        with check(f"seed {seed} has one digest in two processes"):
            assert same, f"{digests(first)} and {digests(second)}\n{told(first)}"
    other = simulate(simulator, "--seed", "4", "--cycles", "1")
    with check("another seed has another digest"):
        assert digests(other) and digests(other) != digests(first), told(other)


# The other lies that the simulated world can tell (`Sabotage`).
LIES = ("skippedEntry", "changedEntry", "earlyMessages", "staleReads", "earlyAnswers")
# By these no replica is wrong: only what clients were told can show them.
TOLD_TO_CLIENTS = ("staleReads", "earlyAnswers")


@pytest.mark.full
@pytest.mark.parametrize("lie", LIES)
def test_sabotage_is_found(simulator, lie):
    # A child of a batch, so that nothing is made smaller.
    run = simulate(simulator, "--worker", "--seed", "15", "--seeds", "75", "--cycles", "1",
                   "--sabotage", lie)
    sign = "are not linearizable" if lie in TOLD_TO_CLIENTS else "\tFAILED\t"
    with check(f"{lie} is found"):
        assert run.returncode == 1 and sign in run.stdout, told(run)


@pytest.mark.full
def test_move_through_four_voters_is_found(simulator):
    run = simulate(simulator, "--worker", "--seed", "9", "--seeds", "1", "--cycles", "1", "--sabotage", "movesInTwoSteps")
    with check("a move through four voters is found"):
        assert run.returncode == 1 and "a move leaves 2 of 4 voters" in run.stdout, told(run)


# Every sixteenth seed from 12 has sick members.
SICK = ("--worker", "--stride", "16", "--seed")


def test_sick_members_hurt_only_themselves(simulator):
    run = simulate(simulator, *SICK, "12", "--seeds", "2")
    assert run.returncode == 0, told(run)
    assert "sickReplicaRebuilt" in run.stdout and "safeMembersStopped" in run.stdout, told(run)


@pytest.mark.full
@pytest.mark.parametrize("lie, first, sign", [
    ("unconfirmedRemovals", "12", "loses its healthy majority"), ("healingByHeartbeat", "12", "can heal, but"),
    # Earlier seeds fail another check first.
    ("safetyByHeartbeat", "12", "is called safe without"), ("noIsolation", "140", "is led by sick node")])
def test_sabotage_beside_sick_members_is_found(simulator, lie, first, sign):
    run = simulate(simulator, *SICK, first, "--seeds", "60", "--sabotage", lie)
    assert run.returncode == 1 and sign in run.stdout, told(run)


@pytest.mark.full
def test_crash_or_hang_is_a_failure(simulator):
    run = simulate(simulator, "--seed", "15", "--cycles", "1", "--sabotage", "crash")
    with check("a run that crashes fails, with its last words"):
        assert run.returncode == 1 and re.search(
            r"FAILED: seed 15: the process ended with status \d+: .*a crash that was asked for", run.stdout), told(run)
    run = simulate(simulator, "--seed", "15", "--cycles", "1", "--sabotage", "hang", "--run-seconds", "2")
    with check("a run that does not end is ended, and fails"):
        assert run.returncode == 1 and "FAILED: seed 15: the run does not end" in run.stdout, told(run)


@pytest.mark.full
def test_bad_arguments_are_refused(simulator):
    for arguments in (["--seeds", "x"], ["--faults", "gremlins"], ["--nonsense"], ["--minutes", "-1"],
                      ["--part", "x"], ["--part", "transactions", "--committed"],
                      ["--trace-text", "--seeds", "2"], ["--committed", "--seed", "4"]):
        run = simulate(simulator, *arguments)
        with check(f"{' '.join(arguments)} is refused"):
            assert run.returncode == 2 and "usage" in run.stderr, told(run)
    run = simulate(simulator, "--seed", "3", "--cycles", "1", "--trace", "/dev/null/traces")
    with check("traces that cannot be written are a failure"):
        assert run.returncode == 1 and "cannot write a trace" in run.stdout, told(run)


def check_fresh(simulator, seconds, seeds=None):
    """Seeds that nobody has tried: a batch ends at its first failure, and prints the command that repeats it."""
    amount = ["--seeds", str(seeds)] if seeds else ["--minutes", f"{seconds / 60:.3f}"]
    run = simulate(simulator, *amount, seconds=seconds + LIMIT_SECONDS)
    totals = re.search(r"totals: (\d+) runs, 0 failed, .* 0 undecided histories", run.stdout)
    with check("no fresh seed fails"):
        assert run.returncode == 0 and totals, told(run)
    if not seeds:
        timing(f"fresh seeds simulated in {seconds} s, seeds", int(totals[1]), ">=", RUNS_MIN)
    if not seeds and int(totals[1]) < RUNS_MIN:
        # A slow machine still has to try that many.
        check_fresh(simulator, seconds, RUNS_MIN)
    else:
        with check(f"{totals[1]} fresh seeds are enough"):
            assert int(totals[1]) >= RUNS_MIN, told(run)
    for line in run.stdout.splitlines():
        if line.startswith(("simulate:", "totals:")):
            print(f"        {line[:600]}", flush=True)


@pytest.mark.full
def test_fresh_seeds(simulator):
    check_fresh(simulator, FRESH_SECONDS)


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


@pytest.mark.full
def test_traces_have_the_documented_format(simulator, folder):
    run = simulate(simulator, "--seed", "7", "--cycles", "1", "--trace", folder)
    files = sorted(folder.iterdir())
    with check("a traced run writes a file for each of its groups"):
        assert run.returncode == 0 and files and all(re.fullmatch(r"7-group-\d+\.ndjson", f.name) for f in files), (
            told(run))
    events = set()
    for file in files:
        lines = file.read_text().splitlines()
        faults = [f"line {n}: {fault}" for n, line in enumerate(lines, 1) if (fault := trace_fault(line))]
        with check(f"{file.name}: {len(lines)} lines are as docs/formats/trace.md says"):
            assert lines and not faults, "\n".join(faults[:5])
        events |= {json.loads(line)["event"]["name"] for line in lines}
    # Some come by chance only.
    usual = (TRACE_EVENTS | TRACE_MESSAGE_EVENTS) - {"BecomeFollower"}
    with check("the traces tell of elections, writes and commits"):
        assert usual <= events, f"without {sorted(usual - events)}"


# Finds a failing run soon, and then takes its time to make it smaller, in one process after the other.
FAILS = ("--seed", "15", "--seeds", "60", "--cycles", "1", "--faults", "loss,kill,power", "--sabotage",
         "forgetfulDisk")


@pytest.mark.full
def test_failing_run_is_minimised(simulator):
    """A failing run is printed with the few deeds that it needs, and that command fails, too."""
    run = simulate(simulator, *FAILS)
    smaller = re.search(r"minimised: (?:SPINE_CONFIGURATION=quick )?Cluster/run simulate (.*)\n"
                        r"the minimised run needs (\d+) faults", run.stdout)
    with check("a failing run is made smaller"):
        assert run.returncode == 1 and smaller, told(run)
    again = simulate(simulator, *smaller[1].split())
    with check(f"its {smaller[2]} deeds fail again: {smaller[1]}"):
        assert again.returncode == 1 and "FAILED" in again.stdout, told(again)


@pytest.mark.full
def test_recovery_matrix(simulator):
    run = simulate(simulator, "--matrix")
    with check("the matrix of storage faults is as the model says"):
        assert run.returncode == 0, told(run)
    # A cell without anything to harm says nothing: all of them would, if the places of records were not found.
    counts = re.search(r"recovery matrix: (\d+) cells, (\d+) available, (\d+) blocked", run.stdout)
    with check("it has cells of either kind, and enough of them"):
        assert counts and int(counts[1]) >= MATRIX_CELLS_MIN and int(counts[2]) and int(counts[3]), told(run)
    print("\n".join(run.stdout.strip().splitlines()[-2:]), flush=True)
