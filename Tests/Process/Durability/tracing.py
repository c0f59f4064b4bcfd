"""Whether strace(1), with which tests observe, delay and kill servers, works on this machine."""

import shutil
import subprocess

import pytest


def why_unusable():
    if not shutil.which("strace"):
        return "strace is not installed (package strace)"
    probe = subprocess.run(["strace", "-f", "--seccomp-bpf", "-e", "trace=none", "true"],
                           capture_output=True, text=True, timeout=20, check=False)
    return f"strace does not work here: {probe.stderr.strip()[:200]}" if probe.returncode else None


def require_strace():
    if reason := why_unusable():
        pytest.skip(reason)
