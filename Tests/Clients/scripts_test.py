"""The scripts behind `Cluster/run`: installing and building (with mock programs), and time limits."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

CLUSTER = Path(__file__).resolve().parents[2] / "Cluster"
sys.path.insert(0, str(CLUSTER))
from lib.checks import Checks

MOCKS = {
    "id": "echo ${USER_ID:-0}",
    "sudo": "exit 1",
    "dpkg-query": 'case "$*" in *present) echo installed ;; *) exit 1 ;; esac',
    # A fresh machine: no package is known before an update.
    "apt-get": '''
        case " $* " in
        *" update "*)
            echo update >>"$ROOT/calls"
            touch "$ROOT/lists"
            [ -z "$BROKEN_MIRROR" ] || { echo "E: Failed to fetch a list" >&2; exit 100; } ;;
        *)
            echo install >>"$ROOT/calls"
            case "$*" in *unknown) rm "$ROOT/lists" ;; esac
            [ -e "$ROOT/lists" ] || { echo "E: Unable to locate package" >&2; exit 100; } ;;
        esac''',
    # Ends only once its progress has been shown.
    "swift": '''
        echo "[7/9] Compiling $* part=$SPINE_PART"
        for _ in $(seq 300); do
            grep -qF -- "[7/9] Compiling ${1} ${2} ${3}" "$ROOT/output" && break
            sleep 0.1
        done
        [ -z "$BROKEN_SOURCE" ] || { echo "error: no such module"; exit 1; }
        mkdir -p .build/release''',
}


def run(commands, **environment):
    """Exit code, output and apt-get's calls. The shell options are those of Cluster/run."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        for name, body in MOCKS.items():
            (root / name).write_text(f"#!/bin/sh\n{body}\n")
            (root / name).chmod(0o755)
        (root / "calls").touch()
        with open(root / "output", "w") as output:
            code = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", f'. "$0/install.sh"; . "$0/build.sh"; {commands}', CLUSTER],
                env={**os.environ, "ROOT": folder, "PATH": f"{folder}:{os.environ['PATH']}",
                     "SPINE_PROGRESS_SECONDS": "0.1", **environment},
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=180, check=False).returncode
        calls = (root / "calls").read_text().split()
        return code, (root / "output").read_text(), calls


def check_install(checks):
    with checks.check("package lists are updated once, before the first installation"):
        code, output, calls = run("install_packages one present; install_packages two")
        assert (code, calls) == (0, ["update", "install", "install"]), (code, calls, output)
        assert "E:" not in output and "Installing one\n" in output, output
    with checks.check("apt-get is not run when nothing is missing"):
        assert run("install_packages present") == (0, "", [])
    with checks.check("a failed update does not prevent the installation"):
        code, output, _ = run("install_packages one", BROKEN_MIRROR="1")
        assert code == 0 and "E:" not in output and "update failed" in output, output
    with checks.check("a failed installation shows apt-get's reason"):
        code, output, _ = run("install_packages unknown")
        assert code == 1 and "Unable to locate" in output and "Could not install" in output, output
    with checks.check("without root, the suggested command updates the lists first"):
        code, output, calls = run("install_packages one", USER_ID="1000")
        assert (code, calls) == (1, []) and "sudo apt-get update && sudo apt-get install" in output, output


def check_build(checks):
    for command, builds in [("build_binaries release", ["-c release -debug-info-format none part=programs"]),
                            ("build_simulator", ["--product simulate"]),
                            ("build_benchmarks", [f"--product {name}" for name in ("loadgenerator", "floor", "microbench")])]:
        with checks.check(f"{command} shows progress without a terminal"):
            code, output, _ = run(command)
            assert code == 0, output
            for build in builds:
                assert f"[7/9] Compiling build {build}" in output, output
    with checks.check("a failed build shows the compiler's error"):
        code, output, _ = run("build_binaries release", BROKEN_SOURCE="1")
        assert code == 1 and "no such module" in output and "build of spined and spinectl failed" in output, output


def python(source):
    return subprocess.run([sys.executable, "-c", source], cwd=CLUSTER, capture_output=True, text=True,
                          env={**os.environ, "SPINE_TALLY": os.devnull, "SPINE_FAILURES": os.devnull}, timeout=120, check=False)


def check_limits(checks):
    with checks.check("a check that hangs fails with a stack trace, and the next one runs"):
        result = python("""
import threading
from lib import checks
checks.CHECK_SECONDS = 0.2
def stuck_here():
    while True:
        try:
            threading.Event().wait()
        except Exception:
            pass
tally = checks.Checks("limits")
with tally.check("first"):
    stuck_here()
checks.CHECK_SECONDS = 100
with tally.check("second"):
    pass
tally.finish()""")
        assert result.returncode == 1 and "1 passed, 1 failed" in result.stdout, result
        assert "not finished within 0.2 s" in result.stdout and "stuck_here" in result.stderr, result
    with checks.check("a script whose clean-up hangs too is ended"):
        result = python("""
import threading
from lib import watchdog
with watchdog.limit(0.2, exit_after=0.2):
    try:
        threading.Event().wait()
    finally:
        threading.Event().wait()""")
        assert result.returncode == 1 and "Timeout" in result.stderr, result


def check_timing(checks: Checks) -> None:
    with checks.check("a timing figure beyond its limit is recorded and fails no test"):
        result = python("""
import os
from lib import checks
os.environ["SPINE_TIMINGS"] = "/dev/stderr"
checks.timing("slow, s", 3, "<", 3)
checks.timing("fast, s", 3, "<=", 3)""")
        assert result.returncode == 0 and result.stdout.count("not met") == 1, result
        assert [json.loads(line)["met"] for line in result.stderr.splitlines()] == [False, True], result


def main():
    checks = Checks("scripts")
    check_install(checks)
    check_build(checks)
    check_limits(checks)
    check_timing(checks)
    checks.finish()


if __name__ == "__main__":
    main()
