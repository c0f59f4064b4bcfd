"""The pinned deployment tools."""

import os
import shutil
import subprocess

import pytest
from Harness import ROOT
from lib import processes

CHARTS = ROOT / "Cluster" / "kubernetes"
TERRAFORM = ROOT / ".build" / "terraform"
PATH = ":".join([*(f"{ROOT}/.build/{name}/bin" for name in ("kubernetes", "helm", "terraform")), os.environ["PATH"]])
# In seconds, for anything that only has to happen eventually.
PATIENCE = 240


def needs(*programs):
    """A mark that skips a test unless these programs are installed."""
    missing = [str(program) for program in programs if not shutil.which(program, path=PATH)]
    return pytest.mark.skipif(bool(missing), reason=f"needs {', '.join(missing)}, which `Cluster/run test --full` installs")


def attempt(*words, **options):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False,
                          timeout=600, **options)


def run(*words, **options):
    """The output of a command that must succeed."""
    done = attempt(*words, **options)
    assert done.returncode == 0, f"{' '.join(map(str, words))}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def refusal(*words, **options):
    """The output of a command that must fail."""
    done = attempt(*words, **options)
    assert done.returncode != 0, f"{' '.join(map(str, words))} succeeded"
    return done.stdout + done.stderr


def wait(what, condition, patience=1):
    return processes.wait_until(what, condition, patience * PATIENCE, 1)
