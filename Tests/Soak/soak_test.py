"""`Cluster/run soak`: one fixed seed, and with --full two fresh ones (docs/internals/soak.md)."""

import subprocess
import sys
from pathlib import Path

import pytest
from Durability import lossyfs
from Harness.checks import skip_check


def soak(binaries, *words):
    if reason := lossyfs.why_unusable():
        skip_check("power loss, for which kill -9 stands in", reason)
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, Path(__file__).with_name("__main__.py"), "--bin", binaries]
    assert subprocess.run([*command, *words], check=False).returncode == 0


def test_a_fixed_seed(binaries):
    soak(binaries, "--seed", "761", "--steps", "4", "--restores", "1")


@pytest.mark.full
def test_fresh_seeds(binaries):
    soak(binaries, "--seeds", "2", "--seconds", "180")
