"""Runs Benchmarks/bench.py for the tests of its suites."""

import subprocess
import sys
import tempfile
from pathlib import Path

from Harness import ROOT

HAS_POSTGRESQL = any(Path("/usr/lib/postgresql").glob("*/bin/initdb"))


def folder_on_disk():
    """The body of a fixture. The suites refuse a directory in memory, which /tmp may be."""
    (ROOT / ".build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / ".build") as folder:
        yield Path(folder)


def run_suite(suite, binaries, folder, *words):
    """Its figures go to `folder`/lines."""
    return subprocess.run(
        [sys.executable, ROOT / "Benchmarks" / "bench.py", suite, "--bin", binaries, "--dir", folder / "data",
         "--results", folder / "lines", "--rest-share", "0.3", *words],
        capture_output=True, text=True, timeout=500, stdin=subprocess.DEVNULL, check=False)
