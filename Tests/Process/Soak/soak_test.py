"""`Cluster/run soak` with one fixed seed (docs/internals/soak.md)."""

import subprocess
import sys
from pathlib import Path

import pytest
from Durability import lossyfs
from Harness.checks import skip_check

pytestmark = pytest.mark.last


def soak(binaries, *words):
    if reason := lossyfs.why_unusable():
        skip_check("power loss, for which kill -9 stands in", reason)
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, Path(__file__).with_name("__main__.py"), "--bin", binaries]
    assert subprocess.run([*command, *words], check=False).returncode == 0


def test_a_fixed_seed(binaries):
    faults = ("kill", "pause", "power_loss", "lose_zone", "damage_table", "absent_repository")
    # Named, so that a new action does not change what the seed chooses.
    actions = ("create_or_delete", "recreate", "split", "merge", "drain", "revert", "compact_and_back_up", "restore_beside", "rotate_signers")
    soak(binaries, "--seed", "14938", "--steps", "6", "--restores", "1", *(f"--only={name}" for name in faults + actions))
