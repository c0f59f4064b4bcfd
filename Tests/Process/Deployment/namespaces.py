"""Runs a test in its own network, mount and PID namespaces: it reaches no network, and nothing outlives it."""

import functools
import json
import os
import subprocess
import sys

import pytest
from Harness import ROOT, checks

UNSHARE = ["unshare", *([] if os.geteuid() == 0 else ["--map-root-user"]), "--net"]
ISOLATED = [*UNSHARE, "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# Set in the inner process: the file in which it lists its checks for the outer one.
REPORT = "SPINE_ISOLATED_REPORT"

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to mount file systems and change users")


def require_namespaces():
    if subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs permission to create namespaces: run it as root")


def isolated(test):
    """The test and its fixtures run in a second pytest process. Put marks above this decorator."""
    @functools.wraps(test)
    def inner(**fixtures):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        try:
            test(**fixtures)
        finally:
            with open(os.environ[REPORT], "w") as file:
                json.dump([checks.passed, checks.skipped], file)

    def outer(request, binaries, folder):
        require_namespaces()
        options, report = request.config.option, folder / "checks.json"
        words = [f"--bin={binaries}", *["--full"] * options.full, f"--capture={options.capture}"]
        words += [f"--released={options.released.resolve()}"] if options.released else []
        # Only the outer process reports to `Cluster/run test`.
        environment = {name: value for name, value in os.environ.items()
                       if name not in ("SPINE_TALLY", "SPINE_FAILURES", "SPINE_SKIPS")}
        code = subprocess.run(
            ["setpriv", "--pdeathsig", "KILL", *ISOLATED, sys.executable, "-m", "pytest", "-q", *words, request.node.nodeid],
            cwd=ROOT, env=environment | {REPORT: str(report)}, check=False).returncode
        passed, skipped = json.loads(report.read_text()) if report.exists() else ([], [])
        checks.passed.extend(passed)
        checks.skipped.extend(skipped)
        if code != 0 or not passed:
            pytest.fail(f"the isolated test exited with {code}; the last checks that passed: {passed[-2:]}", pytrace=False)

    outer.__doc__ = test.__doc__
    return inner if REPORT in os.environ else outer
