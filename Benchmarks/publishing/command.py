"""Runs the published suites on one commit and one machine. From that run it writes docs/benchmarks.md, its charts,
the README's figures and the recovery runbook's estimates."""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

from lib import processes
from lib.spinectl import is_unoptimised
from suites import fhir, load, national, results, stores
from suites.results import ROOT

from . import files, pages, separate_size, versions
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
# The options with a path that only one suite gets, and that suite.
PASSED_ON = {"keep": "size", "before": "national", "nginx": "national"}
# The first of these suites hands its loaded clusters to the second.
SHARING = ("head-to-head", "security")


def suite_names(text: str) -> list[str]:
    if not set(text.split(",")) <= set(SUITES):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(SUITES)}")
    return text.split(",")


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
    source.add_argument("--from", dest="source", type=Path, metavar="FILE", nargs="+",
                        help="measure nothing: publish these results; of a suite that several files have, the last file's")
    source.add_argument("--size-from", type=Path, metavar="DIR",
                        help="measure nothing: replace only the published `size`, by the undisturbed phases of `bench size --keep DIR`")
    parser.add_argument("--only", type=suite_names, metavar="SUITES", help=f"measure these, and write no pages: {','.join(SUITES)}")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="for `size`, whose finished phases in DIR are not repeated")
    parser.add_argument("--before", type=Path, metavar="DIR", help="for `national`: the programs of an earlier release")
    parser.add_argument("--nginx", type=Path, metavar="PROGRAM", help="for `national`: compare saturated PDS reads with this nginx")
    parser.add_argument("--rate", type=national.positive, help=f"for `national`, if {national.PLAN.rate} requests a second overload the machine")
    parser.add_argument("--quick", action="store_true", help="tiny sizes, to try the command; needs --output")
    parser.add_argument("--output", type=Path, default=ROOT, metavar="DIR",
                        help="write a draft there instead of into the repository; allows --quick, a dirty tree or a debug build")


def main(options: argparse.Namespace) -> None:
    try:
        publish(options)
    except (Refusal, OSError) as error:
        sys.exit(f"Cluster/run bench publish: {error}")


def publish(options: argparse.Namespace) -> None:
    for name in ("quick", "only", "rate", *PASSED_ON):
        if (options.source or options.size_from) and getattr(options, name):
            raise Refusal(f"--{name} has no effect with {'--from' if options.source else '--size-from'}")
    if options.rate and "national" not in (options.only or SUITES):
        raise Refusal("--rate has no effect unless --only includes national")
    # The pages must be writable before hours are spent on their figures.
    pages.check_markers()
    if options.check:
        # The programs and etcd may not be there yet.
        refuse_draft(options, draft_reasons(tree_conditions(options) | {"is_debug": False, "etcd": "etcd 3.5."}))
        return
    if options.bin is None and not options.source:
        raise Refusal("the programs are needed: use Cluster/run, or give --bin DIR")
    processes.exit_on_signals()
    sources = [ROOT / pages.RESULTS] if options.size_from else options.source or [measure(options)]
    if options.only:
        print(f"To publish, give --from {sources[0]} and the other suites' files.")
        return
    parts = list(map(read_lines, sources))
    if options.size_from:
        parts.append(separate_size.lines(options.size_from, conditions(options)))
    run = Run(assembled(parts))
    refuse_draft(options, run.draft_reasons())
    texts = pages.render(run)
    files.write_all({options.output / name: text for name, text in texts.items()})
    print(f"Wrote, in {options.output}: {', '.join(texts)}")
    if suites := run.provisional_suites():
        print(f"Marked as provisional, and left out of the README: other work used the machine during {', '.join(suites)}.")


def assembled(parts: list[list[Line]]) -> list[Line]:
    lines: list[Line] = []
    for later in parts:
        replaced = {line["suite"] for line in later}
        lines = [line for line in lines if line["suite"] not in replaced] + later
    return lines


def passed_on(options: argparse.Namespace, *suites: str) -> list[str]:
    return [f"--{name}={getattr(options, name)}" for name, suite in PASSED_ON.items() if suite in suites and getattr(options, name)]


def rate_words(options: argparse.Namespace) -> list[str]:
    return ["--rate", f"{options.rate:g}"] if options.rate else []


def refuse_draft(options: argparse.Namespace, reasons: list[str]) -> None:
    if reasons and options.output.resolve() == ROOT:
        raise Refusal(f"refusing to publish, because {'; '.join(reasons)}. To write a draft elsewhere, give --output DIR")


def tree_conditions(options: argparse.Namespace) -> Line:
    return {"commit": results.commit(), "is_quick": options.quick, "has_synthea": fhir.SYNTHEA.is_dir()}


def conditions(options: argparse.Namespace) -> Line:
    """Under which a suite would run now."""
    is_debug = is_unoptimised(options.bin)
    return {"case": FINISHED, **tree_conditions(options), "is_debug": is_debug, "version": versions.of_tree(), "programs": results.programs_digest(options.bin),
            "etcd": results.etcd_version(), "machine": results.machine(options.dir)}


def measure(options: argparse.Namespace) -> Path:
    """Runs the suites that the results lack, and saves each one's lines once it has succeeded. Returns their file."""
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
                         *passed_on(options, *SUITES), *rate_words(options), *(["--only", ",".join(options.only)] if options.only else []),
                         *["--quick"] * options.quick, *["--output", str(options.output)] * (options.output != ROOT)])
    print(f"The results go to {file}. If the run stops, continue it with: {resume}", flush=True)
    wanted = [suite for suite in missing_suites(lines) if suite in (options.only or SUITES)]
    with results.own_folder(options.dir) as loaded:
        try:
            for suite in wanted:
                shared = [f"--loaded={loaded}"] if {suite} <= set(SHARING) <= set(wanted) else []
                if measured := run_suite(options, suite, file.with_name(f"{file.stem}-{suite}.jsonl"), shared):
                    # The tree or the programs may have changed meanwhile.
                    measured[-1] |= conditions(options)
                    refuse_mixture([now, *measured])
                    lines += measured
                    files.write_all({file: encoded(lines)})
        finally:
            shutil.rmtree(loaded, ignore_errors=True)
    minutes = {line["suite"]: line["seconds"] / 60 for line in lines if line["case"] == FINISHED}
    print()
    results.table(["finished suite", "minutes"], [*minutes.items(), ("all", sum(minutes.values()))])
    if failed := [suite for suite in missing_suites(lines) if suite in wanted]:
        raise Refusal(f"{', '.join(failed)} failed; the other suites' results are kept. Continue with: {resume}")
    return file


def run_suite(options: argparse.Namespace, suite: str, part: Path, shared: list[str]) -> list[Line]:
    """Its lines, which it writes to `part`, or none if it fails. A process of its own keeps suites from affecting each other."""
    words = [suite, *SUITES[suite][options.quick].split(), *(rate_words(options) if suite == "national" else [])]
    shown = ["Cluster/run", "bench", *words]
    print(f"\n== {shlex.join(shown)}", flush=True)
    os.sync()
    began, others = time.monotonic(), load.Others(load.children_cpu)
    part.unlink(missing_ok=True)
    with results.own_folder(options.dir) as data:
        command = [sys.executable, BENCH, *words, "--bin", options.bin, "--tools", options.tools or options.bin,
                   "--dir", data, "--results", part, "--rest-share", options.rest_share, *passed_on(options, suite), *shared]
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
    # The command lines of the generator and of kept phases have paths of this machine.
    lines = [{name: value for name, value in line.items() if name != "generator"} for line in read_lines(part)]
    for line in lines:
        line["command"] = shlex.join(shown)
    # Phases that were kept from an earlier run count too.
    total = max(seconds, sum(line.get("phase_seconds", 0) for line in lines))
    return [*lines, {"suite": suite, "command": shlex.join(shown), "time": time.strftime("%FT%TZ", time.gmtime()),
                     "lines": len(lines), "seconds": total, "cores_used_by_others": cores * seconds / total}]
