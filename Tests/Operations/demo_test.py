"""`Cluster/run demo` and `Cluster/run drill` check their own results."""

import subprocess
import sys

from Harness import ROOT


def run(script, *words):
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, ROOT / "Cluster" / script, *words]
    return subprocess.run(command, check=False).returncode


def test_demo(binaries):
    assert run("demo.py", "--bin", binaries, "--generated-only") == 0


def test_drill(binaries):
    assert run("drill.py", "--bin", binaries, "--short") == 0
