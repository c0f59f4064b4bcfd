"""Idle Raft groups do no work, and serve reads after their leader is killed. Benchmarks/idle-groups.py checks both."""

import subprocess
import sys

import pytest
from Harness import ROOT
from Harness.checks import sized
from lib.spinectl import is_unoptimised

pytestmark = pytest.mark.alone


def idle_groups(binaries, seed, *words):
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, ROOT / "Benchmarks/idle-groups.py", "--bin", binaries,
               "--seed", seed, *words, *["--debug-build"] * is_unoptimised(binaries)]
    return subprocess.run([str(word) for word in command], check=False).returncode


def test_300_groups_elect_leaders(binaries, seed):
    """300 idle groups elect leaders"""
    assert idle_groups(binaries, seed, "--groups", 300, "--seconds", sized(4, 20)) == 0


@pytest.mark.full
def test_10000_groups_sleep_and_wake(binaries, seed):
    """10,000 idle groups sleep and wake"""
    assert idle_groups(binaries, seed, "--slow-elections") == 0
