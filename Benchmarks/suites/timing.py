"""Limits on elapsed time, rates and CPU share in the test scenarios. Needs an otherwise idle machine.

Runs the tests and scripts that call `lib.timing`, one at a time. Fails when a figure misses its limit or
one of them fails.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from lib import processes
from lib.spinectl import is_unoptimised

from .progress import say
from .results import ROOT, Results, table

UNIT_TESTS = ROOT / ".build/quick/release"
IDLE_GROUPS = "Benchmarks/idle-groups.py"
# The test file or script of each scenario, and its arguments besides the programs to test.
SCENARIOS = {
    "leases": ["Tests/Process/Durability/lease_test.py"],
    "watches": ["Tests/Process/Clients/watch_test.py"],
    "limits": ["Tests/Process/Clients/limits_test.py"],
    "queries": ["Tests/Process/Clients/queries_test.py"],
    "failures": ["Tests/Process/Durability/failures_test.py"],
    "lock-queues": ["Tests/Process/Keyspaces/locks_test.py"],
    "idle-archive": ["Tests/Process/Recovery/increments_test.py::test_an_idle_cluster_writes_little"],
    "idle-300": [IDLE_GROUPS, "--groups", "300", "--seconds", "20"],
    "idle-10000": [IDLE_GROUPS, "--slow-elections"],
    "simulator": ["Tests/Process/Simulation/simulate_test.py"],
    "log": ["--filter", "appendsDoNotCostMoreWithManyGroups|smallSyncsAreCheap"],
}
QUICK = ["watches", "idle-300"]
# Only bounds a hang.
SCRIPT_SECONDS = 1200
SHARED = ("quick",)


def scenario_names(text: str) -> list[str]:
    chosen = text.split(",")
    if not set(chosen) <= set(SCENARIOS):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(SCENARIOS)}")
    return chosen


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", type=scenario_names,
                        help=f"scenarios, with commas: {', '.join(SCENARIOS)} (all; quick: {', '.join(QUICK)})")


def run(options: argparse.Namespace, results: Results) -> None:
    rows, missed = [], []
    for scenario in options.only or (QUICK if options.quick else SCENARIOS):
        if reason := not_built(scenario, options):
            if options.only:
                results.failed(reason)
            else:
                print(f"skipped {reason}", flush=True)
            continue
        for figure in measure(scenario, options, results):
            results.add(scenario, **figure)
            rows.append([scenario, figure["name"], figure["measured"], f"{figure['comparison']} {figure['limit']:g}",
                         "met" if figure["met"] else "NOT MET"])
            if not figure["met"]:
                missed.append(f"{scenario}: {figure['name']}")
    results.print_context()
    table(["scenario", "figure", "measured", "limit", ""], rows)
    if missed:
        sys.exit(f"Cluster/run bench: limits not met: {'; '.join(missed)}. Figures: {results.path}")


def not_built(scenario: str, options: argparse.Namespace) -> str | None:
    if scenario == "simulator" and not (options.tools / "simulate").exists():
        return "simulator: not built; run `Cluster/run simulate --seeds 1` first"
    if scenario == "log" and not list(UNIT_TESTS.glob("*.xctest")):
        return "log: not built; run `Cluster/run test unit` first"
    return None


def command(scenario: str, options: argparse.Namespace) -> list[str | Path]:
    if scenario == "log":
        return [next(UNIT_TESTS.glob("*.xctest")), "--testing-library", "swift-testing", *SCENARIOS[scenario]]
    script, *arguments = SCENARIOS[scenario]
    if script == IDLE_GROUPS:
        debug = ["--debug-build"] if is_unoptimised(options.bin) else []
        return [sys.executable, ROOT / script, "--bin", options.bin, *arguments, *debug]
    return [sys.executable, "-m", "pytest", "--full", "--capture=no", f"--bin={options.bin}",
            f"--simulator={options.tools / 'simulate'}", ROOT / script]


def measure(scenario: str, options: argparse.Namespace, results: Results) -> list[dict[str, Any]]:
    """Runs one script and returns its figures. If the script fails, records the failure and returns none."""
    log = options.dir / f"timing-{scenario}.log"
    log.unlink(missing_ok=True)
    say(f"running {scenario}; output in {log}")
    with tempfile.TemporaryDirectory(dir=options.dir.resolve()) as folder:
        figures = Path(folder) / "timings.jsonl"
        # TMPDIR puts the servers' data on the disk to be measured.
        environment = {**os.environ, "SPINE_TIMINGS": str(figures), "TMPDIR": folder}
        # SIGTERM lets the script stop its servers.
        process = processes.start_owned(command(scenario, options), log, environment, signal.SIGTERM)
        try:
            code = process.wait(SCRIPT_SECONDS)
        except subprocess.TimeoutExpired:
            processes.end(process)
            problem = f"did not finish within {SCRIPT_SECONDS} s"
        else:
            if code == 0 and figures.exists():
                return [json.loads(line) for line in figures.read_text().splitlines()]
            problem = f"exited with {code}" if code else "reported no figure"
    results.failed(f"{scenario}: the script {problem}; see {log}")
    return []
