"""Runs the published suites on one commit and one machine. From that run it writes docs/benchmarks.md, its charts,
the README's figures and the recovery runbook's estimates."""

import argparse
import hashlib
import os
import resource
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

from lib import processes
from suites import fhir, load, results, stores
from suites.results import ROOT

from . import files, pages
from .run import (
    FINISHED,
    SUITES,
    Line,
    Refusal,
    Run,
    draft_reasons,
    encoded,
    missing_suites,
    read_lines,
    refuse_mixture,
)

BENCH = ROOT / "Benchmarks" / "bench.py"
# Only unoptimised Swift programs link this library.
DEBUG_LIBRARY = b"libswiftSwiftOnoneSupport"


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--bin", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--tools", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--rest-share", type=float, default=stores.REST_SHARE, help=argparse.SUPPRESS)
    parser.add_argument("--dir", type=Path, default=ROOT / ".build" / "bench" / "data",
                        help="where the servers' data goes: on the disk to be measured")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--results", type=Path, metavar="FILE", help="a new file for the results (in .build/bench)",
                        default=ROOT / ".build" / "bench" / f"{time.strftime('%Y%m%d-%H%M%S')}-publish.jsonl")
    source.add_argument("--resume", type=Path, metavar="FILE", help="run only the suites that these results lack")
    source.add_argument("--from", dest="source", type=Path, metavar="FILE", help="measure nothing: publish these results")
    parser.add_argument("--quick", action="store_true", help="tiny sizes, to try the command; needs --output")
    parser.add_argument("--output", type=Path, default=ROOT, metavar="DIR",
                        help="write a draft there instead of into the repository; allows --quick, a dirty tree or a debug build")


def main(options: argparse.Namespace) -> None:
    try:
        publish(options)
    except (Refusal, OSError) as error:
        sys.exit(f"Cluster/run bench publish: {error}")


def publish(options: argparse.Namespace) -> None:
    if options.source and options.quick:
        raise Refusal("--quick has no effect with --from")
    # The pages must be writable before 40 minutes are spent on their figures.
    pages.check_markers()
    if options.check:
        # The programs and etcd may not be there yet.
        refuse_draft(options, draft_reasons(tree_conditions(options) | {"is_debug": False, "etcd": "etcd 3.5."}))
        return
    processes.exit_on_signals()
    file = options.source or measure(options)
    run = Run(read_lines(file))
    refuse_draft(options, run.draft_reasons())
    texts = pages.render(run)
    files.write_all({options.output / name: text for name, text in texts.items()})
    print(f"Wrote, in {options.output}: {', '.join(texts)}")
    if suites := run.provisional_suites():
        print(f"The pages say that the figures are provisional: other work used the machine during {', '.join(suites)}.")


def refuse_draft(options: argparse.Namespace, reasons: list[str]) -> None:
    if reasons and options.output.resolve() == ROOT:
        raise Refusal(f"refusing to publish, because {'; '.join(reasons)}. To write a draft elsewhere, give --output DIR")


def tree_conditions(options: argparse.Namespace) -> Line:
    return {"commit": results.commit(), "is_quick": options.quick, "has_synthea": fhir.SYNTHEA.is_dir()}


def conditions(options: argparse.Namespace) -> Line:
    """Under which a suite would run now."""
    digest, is_debug = hashlib.sha256(), False
    for name in ("spined", "spinectl"):
        program = (options.bin / name).read_bytes()
        digest.update(program)
        is_debug |= DEBUG_LIBRARY in program
    return {"case": FINISHED, **tree_conditions(options), "is_debug": is_debug, "programs": digest.hexdigest()[:16],
            "etcd": results.etcd_version(), "machine": results.machine(options.dir)}


def measure(options: argparse.Namespace) -> Path:
    """Runs the suites that the results lack, and saves each one's lines once it has succeeded. Returns their file."""
    if options.bin is None:
        raise Refusal("measuring needs the programs: use Cluster/run, or give --bin DIR")
    file: Path = options.resume or options.results
    if not options.resume and file.exists():
        raise Refusal(f"{file} exists: continue that run with --resume, or publish it with --from")
    results.refuse_memory(options.dir)
    lines = read_lines(file) if options.resume else []
    refuse_draft(options, draft_reasons(now := conditions(options)))
    refuse_mixture([*lines, now])
    options.output.mkdir(parents=True, exist_ok=True)
    files.write_all({file: encoded(lines)})
    resume = shlex.join(["Cluster/run", "bench", "publish", "--resume", str(file), "--dir", str(options.dir),
                         *["--quick"] * options.quick, *["--output", str(options.output)] * (options.output != ROOT)])
    print(f"The results go to {file}. If the run stops, continue it with: {resume}", flush=True)
    for suite in missing_suites(lines):
        if measured := run_suite(options, suite, file.with_name(f"{file.stem}-{suite}.jsonl")):
            # The tree or the programs may have changed meanwhile.
            measured[-1] |= conditions(options)
            refuse_mixture([now, *measured])
            lines += measured
            files.write_all({file: encoded(lines)})
    if failed := missing_suites(lines):
        raise Refusal(f"{', '.join(failed)} failed; the other suites' results are kept. Continue with: {resume}")
    return file


def children_cpu() -> float:
    """Includes the servers, because a suite waits for them."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run_suite(options: argparse.Namespace, suite: str, part: Path) -> list[Line]:
    """Its lines, which it writes to `part`, or none if it fails. A process of its own keeps suites from affecting each other."""
    words = [suite, *SUITES[suite][options.quick].split()]
    shown = ["Cluster/run", "bench", *words]
    print(f"\n== {shlex.join(shown)}", flush=True)
    os.sync()
    began, others = time.monotonic(), load.Others(children_cpu)
    part.unlink(missing_ok=True)
    with results.own_folder(options.dir) as data:
        command = [sys.executable, BENCH, *words, "--bin", options.bin, "--tools", options.tools or options.bin,
                   "--dir", data, "--results", part, "--rest-share", options.rest_share]
        process = subprocess.Popen(["setpriv", "--pdeathsig", "TERM", "--", *map(str, command)], stdin=subprocess.DEVNULL,
                                   env=os.environ | {"SPINE_BENCH_COMMAND": "\n".join(shown)})
        try:
            code = process.wait()
        finally:
            processes.end(process)
            shutil.rmtree(data, ignore_errors=True)
    seconds, cores = time.monotonic() - began, others.cores(0)
    print(f"== {suite} {f'FAILED with status {code}' if code else 'finished'} after {seconds:.0f} s", flush=True)
    if code:
        return []
    # The generator's command lines have paths of this machine.
    lines = [{name: value for name, value in line.items() if name != "generator"} for line in read_lines(part)]
    return [*lines, {"suite": suite, "command": shlex.join(shown), "time": time.strftime("%FT%TZ", time.gmtime()),
                     "lines": len(lines), "seconds": seconds, "cores_used_by_others": cores}]
