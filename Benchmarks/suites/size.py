"""Ten million patients with prescriptions on one member, with a cache of 2% of the state and a millisecond added to each
table read: the load, the national mix, a second member, a backup, restores, and a first load beside PostgreSQL's."""

import argparse
import fcntl
import json
import shutil
import signal
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

from lib import processes
from lib.cluster import ClusterError, free_base_port
from publishing.files import write_all

from . import load, size_bulk, size_load, size_report, size_restores, size_serving, size_standby, spine_people
from .national_phases import Figures
from .progress import say
from .results import Results, machine, print_bars, programs_digest, ratio, refuse_memory, table, text_of
from .size_cluster import CACHE_MIB_MIN, READ_SECONDS, Site
from .slow_disk import SlowDisk

SHARED = ("quick", "seconds")
PATIENTS_MIN, QUICK_PATIENTS = 500, 10_000
# Each phase, and the one whose files it needs.
PHASES: dict[str, tuple[Callable[[Site], Figures], str | None]] = {
    "load": (size_load.load_patients, None),
    "reads": (size_serving.read_patients, "load"),
    "searches": (size_serving.search_patients, "load"),
    "prescriptions": (size_serving.load_prescriptions, "load"),
    "mix": (size_serving.serve_mix, "prescriptions"),
    "memory": (size_serving.serve_mix_from_memory, "prescriptions"),
    "backup": (size_bulk.back_up, "prescriptions"),
    "pipeline": (size_bulk.run_pipeline, "prescriptions"),
    "offline": (partial(size_bulk.restore, is_online=False), "backup"),
    "online": (partial(size_bulk.restore, is_online=True), "backup"),
    "member": (size_bulk.add_member, "prescriptions"),
    "first-load": (size_bulk.load_first, None),
    "postgresql": (size_bulk.load_postgresql, None)}


class Overdue(Exception):
    """Not a TimeoutError or ClusterError, which polling loops catch."""


def patients(text: str) -> int:
    if not PATIENTS_MIN <= int(text) <= spine_people.SIZE_MAX:
        raise argparse.ArgumentTypeError(f"give a number from {PATIENTS_MIN} to {spine_people.SIZE_MAX}")
    return int(text)


def all_phases() -> dict[str, tuple[Callable[[Site], Figures], str | None]]:
    """With those that run only on request."""
    return PHASES | size_restores.PHASES | size_standby.PHASES


def phases(text: str) -> list[str]:
    names = [name for word in text.split(",") for name in (size_restores.MEASURED if word == "restores" else [word])]
    if not set(names) <= set(all_phases()):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(all_phases())}, restores")
    return names


def minutes(text: str) -> float:
    if not 0 < float(text) <= 100_000:
        raise argparse.ArgumentTypeError("give a number above 0, up to 100000")
    return float(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--patients", type=patients, help=f"how many ({size_report.PATIENTS:,}; quick: {QUICK_PATIENTS:,})")
    parser.add_argument("--keep", type=Path, metavar="DIR",
                        help="keep the data and the results there, instead of in --dir; a second run does only the missing phases")
    parser.add_argument("--only", type=phases, metavar="PHASES",
                        help=f"run these, even if they are done, and any missing ones that they need: {','.join(PHASES)}. "
                             f"These run only if named, or all as `restores`: {','.join(size_restores.MEASURED)}. So does point-standby")
    parser.add_argument("--phase-minutes", type=minutes, help="after which a phase fails (10, and 1 for each 10,000 patients)")
    parser.add_argument("--least-cache-mib", type=int, default=CACHE_MIB_MIN,
                        help=f"the cache where 2%% would be less ({CACHE_MIB_MIN}, which is spined's minimum)")
    parser.add_argument("--seed", type=int, default=1, help="of the population and the requests (1)")


def needs(phase: str) -> list[str]:
    return [needed, *needs(needed)] if (needed := all_phases()[phase][1]) else []


def kept_run(file: Path, wanted: Figures) -> Figures:
    if not file.exists():
        if any(file.parent.iterdir()):
            raise ClusterError(f"--keep {file.parent} is not empty, and is not from `bench size`")
        write_all({file: json.dumps(wanted | {"port": free_base_port(2), "done": {}})})
    try:
        kept: Figures = json.loads(file.read_text())
        if differing := [f"--{name} {kept[name]}" for name in wanted if kept[name] != wanted[name]]:
            raise ClusterError(f"--keep {file.parent} has a run with {' '.join(differing)}: give the same, or another directory")
    except (ValueError, LookupError, TypeError) as error:
        raise ClusterError(f"{file} is damaged: {error!r}") from None
    return kept


def run(options: argparse.Namespace, results: Results) -> None:
    folder = (options.keep or options.dir / "size").resolve()
    refuse_memory(folder)
    results.context["machine"] = machine(folder)
    file, count = folder / "run.json", options.patients or (QUICK_PATIENTS if options.quick else size_report.PATIENTS)
    kept = kept_run(file, {"patients": count, "seed": options.seed})
    done, programs = kept["done"], programs_digest(options.bin)
    with (folder / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ClusterError(f"another run is using {folder}") from None
        print(f"If the run stops, continue it with --keep {folder}", flush=True)
        site = Site(folder, options.bin, count, options.seed, kept["port"], options.seconds, options.least_cache_mib, SlowDisk(folder))
        # A phase that runs again outdates those that used its files.
        for name in [name for name in done if {name, *needs(name)} & set(options.only or ())]:
            del done[name]
        write_all({file: json.dumps(kept)})
        chosen = {each for name in options.only or PHASES for each in (name, *needs(name))}
        for name in all_phases():
            if name in done:
                results.write(done[name])
            elif name in chosen and (missing := [each for each in needs(name) if each not in done]):
                results.failed(f"{name} needs {missing[-1]}")
            elif name in chosen and (figures := run_phase(site, name, 60 * (options.phase_minutes or 10 + count / 10_000), results)):
                done[name] = results.add(name, patients=count, programs=programs, **figures)
                write_all({file: json.dumps(kept)})
                print("  " + ", ".join(f"{key} {value if isinstance(value, str) else text_of(value)}"
                                       for key, value in figures.items() if not isinstance(value, list)), flush=True)
    report(results, done, count, programs)
    if results.failures:
        print(f"The failed phases' logs are in {folder / 'logs'}. Repeat those phases with --keep {folder}")
    elif not options.keep:
        shutil.rmtree(folder)


def run_phase(site: Site, name: str, seconds_max: float, results: Results) -> Figures | None:
    def give_up(*_: object) -> None:
        processes.end_all()
        raise Overdue(f"not finished after {seconds_max / 60:g} minutes (--phase-minutes)")

    say(name)
    shutil.rmtree(site.scratch, ignore_errors=True)
    site.scratch.mkdir()
    site.disk.delay(READ_SECONDS)
    site.disk.forget_in_flight()
    site.disk.take_peak()
    began, others = time.monotonic(), load.Others(lambda: load.children_cpu() + time.process_time())
    signal.signal(signal.SIGALRM, give_up)
    signal.setitimer(signal.ITIMER_REAL, seconds_max)
    try:
        figures = all_phases()[name][0](site)
    except Exception as error:  # noqa: BLE001 - no failure may cost the other phases.
        logs = site.folder / "logs" / name
        logs.mkdir(parents=True, exist_ok=True)
        (logs / "traceback").write_text(traceback.format_exc())
        for log in [*site.scratch.glob("cluster/n?/log"), *site.scratch.glob("cluster/*.log")]:
            shutil.copy(log, logs / f"{log.parent.name}-{log.name}")
        results.failed(f"{name}: {error}")
        return None
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        processes.end_all()
        shutil.rmtree(site.scratch, ignore_errors=True)
    return figures | {"phase_seconds": time.monotonic() - began, "cores_used_by_others": others.cores(0)}


def report(results: Results, done: dict[str, Figures], count: int, programs: str) -> None:
    print()
    results.print_context()
    table([f"{count:,} patients", "figure"], size_report.rows(done))
    compared = size_restores.comparisons(done) + size_standby.comparisons(done)
    if not compared or done.keys() & PHASES.keys():
        compared += size_report.comparisons(done, count)
    print_bars([(f"{title}: {text_of(ours)} ÷ {text_of(baseline)} {unit}", None if ours is None else ratio(ours, baseline), sign, limit)
                for title, unit, ours, baseline, sign, limit in compared])
    for note in size_report.caveats(done, count):
        print(note)
    if earlier := [name for name, line in done.items() if line["programs"] != programs]:
        print(f"**Measured with other programs**: {', '.join(earlier)}.")
