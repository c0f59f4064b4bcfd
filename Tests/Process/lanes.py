"""Runs the areas of `Cluster/run test` a few at a time, and prints the output of each in one piece.

    lanes.py LANES SECONDS PYTEST-OPTION... < rows of Cluster/areas.py

Starting Python and importing pytest and gRPC costs more than the tests of many areas. So this process imports them once,
and forks for each area. An area of the stage `apart` or `last` gets a network of its own, because some tests use fixed ports.
"""

import ctypes
import gc
import importlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

# None of these starts a thread or opens a connection when it is imported.
PRELOADED = ("grpc", "ssl", "http.server", "urllib.request", "concurrent.futures.thread", "yaml", "jsonschema",
             "jwt", "cryptography.x509", "xml.etree.ElementTree", "tarfile", "lzma", "statistics", "argparse", "uuid")
CLONE_NEWNET = 0x40000000
# For an area to end its servers after SIGTERM.
GRACE_SECONDS = 30


@dataclass
class Area:
    name: str
    stage: str
    tests: str
    folder: Path
    began: float = 0
    signals: int = 0


def append(variable, text):
    with open(os.environ[variable], "a") as file:
        file.write(text)


def can_isolate():
    return subprocess.run(["unshare", "--net", "ip", "link", "set", "lo", "up"], capture_output=True, check=False).returncode == 0


def run_area(area, options, is_isolated):
    """In the child. It ends as any Python program does, so that the servers' exit handlers run."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
    os.setpgid(0, 0)
    with open(os.devnull) as nothing, open(area.folder / "log", "w") as log:
        os.dup2(nothing.fileno(), 0)
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    if is_isolated:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.environ["SPINE_TALLY"] = str(area.folder / "tally")
    sys.exit(pytest.main([*options, area.tests]))


def report(area, code, cpu_seconds, limit):
    """An area that ends badly without having counted a failure counts as one."""
    seconds = time.monotonic() - area.began
    print(f"\n== {area.name}\n{(area.folder / 'log').read_text(errors='replace')}        {seconds:.0f} s, {cpu_seconds:.0f} s of CPU")
    tally = (area.folder / "tally").read_text() if (area.folder / "tally").exists() else ""
    if (code or area.signals) and not any(int(line.split()[1]) for line in tally.splitlines()):
        failure = f"FAILED  {area.name} " + (f"did not finish within {limit} s" if area.signals else f"ended with {code}")
        print(failure)
        append("SPINE_FAILURES", f"{failure}\n")
        tally += "0 1 0\n"
    append("SPINE_TALLY", tally)
    append("SPINE_STEPS", f"{cpu_seconds:6.0f} {seconds:6.0f}  {area.name}\n")
    sys.stdout.flush()


def end_overdue(running, limit):
    for pid, area in running.items():
        if area.signals < 2 and time.monotonic() - area.began > limit + area.signals * GRACE_SECONDS:
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL if area.signals else signal.SIGTERM)
            area.signals += 1


def run(queue, lanes, limit, options):
    is_isolating = can_isolate()
    running, stopped = {}, []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: stopped.append(received))
    while running or (queue and not stopped):
        if queue and not stopped and len(running) < (lanes if is_isolating else 1):
            area = queue.pop(0)
            area.folder.mkdir()
            area.began = time.monotonic()
            if not (pid := os.fork()):
                run_area(area, options, is_isolating and area.stage in ("apart", "last"))
            running[pid] = area
            continue
        pid, status, usage = os.wait4(-1, os.WNOHANG)
        if pid:
            report(running.pop(pid), os.waitstatus_to_exitcode(status), usage.ru_utime + usage.ru_stime, limit)
            continue
        if stopped:
            for area in running.values():
                area.began = area.began if area.signals else time.monotonic() - limit
        end_overdue(running, limit)
        time.sleep(0.1)
    return 128 + stopped[0] if stopped else 0


def main():
    lanes, limit, *options = sys.argv[1:]
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    for name in PRELOADED:
        with suppress(ImportError):
            importlib.import_module(name)
    # A child's garbage collections would otherwise write to every page that it shares with this process.
    gc.freeze()
    # The caller removes the directory of its tally.
    scratch = Path(tempfile.mkdtemp(dir=Path(os.environ["SPINE_TALLY"]).parent))
    queue = [Area(name.split(",")[0], stage, tests, scratch / str(number))
             for number, (name, _, stage, tests) in enumerate(line.split(maxsplit=3) for line in sys.stdin.read().splitlines())]
    sys.exit(run(queue, int(lanes), int(limit), options))


if __name__ == "__main__":
    main()
