"""The scripts behind `Cluster/run`: installing (with mock programs), the test run's lanes, and time limits."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import areas
import pytest
from Harness import ROOT
from Harness.checks import check
from lib.cluster import free_base_port

CLUSTER = ROOT / "Cluster"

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
                ["bash", "-euo", "pipefail", "-c", f'. "$0/install.sh"; {commands}', CLUSTER],
                env={**os.environ, "ROOT": folder, "PATH": f"{folder}:{os.environ['PATH']}",
                     "SPINE_PROGRESS_SECONDS": "0.1", **environment},
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=180, check=False).returncode
        calls = (root / "calls").read_text().split()
        return code, (root / "output").read_text(), calls


def test_installing_packages():
    with check("package lists are updated once, before the first installation"):
        code, output, calls = run("install_packages one present; install_packages two")
        assert (code, calls) == (0, ["update", "install", "install"]), (code, calls, output)
        assert "E:" not in output and "Installing one\n" in output, output
    with check("apt-get is not run when nothing is missing"):
        assert run("install_packages present") == (0, "", [])
    with check("a failed update does not prevent the installation"):
        code, output, _ = run("install_packages one", BROKEN_MIRROR="1")
        assert code == 0 and "E:" not in output and "update failed" in output, output
    with check("a failed installation shows apt-get's reason"):
        code, output, _ = run("install_packages unknown")
        assert code == 1 and "Unable to locate" in output and "Could not install" in output, output
    with check("without root, the suggested command updates the lists first"):
        code, output, calls = run("install_packages one", USER_ID="1000")
        assert (code, calls) == (1, []) and "sudo apt-get update && sudo apt-get install" in output, output


def python(source):
    return subprocess.run([sys.executable, "-c", source], cwd=CLUSTER, capture_output=True, text=True, timeout=120, check=False)


def run_tests(folder, binaries, source):
    """pytest's result for a file of tests, and what it gives `Cluster/run test`."""
    (folder / "Tests/Process").mkdir(parents=True)
    for name in ("pytest.ini", "conftest.py", "Cluster", "Tests/Process/Harness"):
        (folder / name).symlink_to(ROOT / name)
    (folder / "Tests/sample_test.py").write_text(f"import pytest\nfrom Harness import checks\n{source}")
    files = {name: folder / name for name in ("SPINE_TALLY", "SPINE_FAILURES", "SPINE_SKIPS")}
    environment = {name: value for name, value in os.environ.items() if name != "SPINE_TEST_LARGE"}
    result = subprocess.run(
        [sys.executable, "-m", "pytest", f"--bin={binaries}", "Tests"],
        cwd=folder, env=environment | files, capture_output=True, text=True, timeout=300, check=False)
    return result, *(file.read_text() for file in files.values())


def test_a_failure_shows_values_and_logs_and_skips_are_listed(folder, binaries):
    result, tally, failures, skips = run_tests(folder, binaries, """
def test_wrong(single):
    with checks.check("the first step"):
        single.ok("put", "a", "1")
    checks.skip_check("a step", "no tool")
    with checks.check("the second step"):
        assert single.client().get(b"a")["count"] == 2
def test_skipped():
    pytest.skip("no data")
@pytest.mark.full
def test_long():
    assert False
def test_crash(clusters):
    process = clusters.serving(nodes=1).nodes[0].process
    process.send_signal(14)
    process.wait()
""")
    assert result.returncode == 1 and tally == "2 2 2 1\n", result.stdout
    assert "assert 1 == 2" in result.stdout and "n1/log" in result.stdout and "role changed" in result.stdout
    assert "test_wrong in the check: the second step" in failures and "n1 ended with signal 14" in failures
    assert "test_wrong: a step: no tool" in skips and "test_skipped: no data" in skips


def test_time_limits(folder, binaries):
    with check("a check that hangs fails with a stack trace, and the next one runs"):
        result, tally, failures, _ = run_tests(folder, binaries, """
import threading
def stuck_here():
    while True:
        try:
            threading.Event().wait()
        except Exception:
            pass
def test_first(monkeypatch):
    monkeypatch.setattr(checks, "CHECK_SECONDS", 0.2)
    with checks.check("first"):
        stuck_here()
def test_second():
    pass
""")
        assert result.returncode == 1 and tally == "1 1 0 0\n", result
        assert "not finished within 0.2 s" in failures and "stuck_here" in result.stdout, result
    with check("a script whose clean-up hangs too is ended"):
        result = python("""
import threading
from lib import watchdog
with watchdog.limit(0.2, exit_after=0.2):
    try:
        threading.Event().wait()
    finally:
        threading.Event().wait()""")
        assert result.returncode == 1 and "Timeout" in result.stderr, result


def test_timing_figures():
    with check("a timing figure beyond its limit is recorded and fails no test"):
        result = python("""
import os
from lib.timing import timing
os.environ["SPINE_TIMINGS"] = "/dev/stderr"
timing("slow, s", 3, "<", 3)
timing("fast, s", 3, "<=", 3)""")
        assert result.returncode == 0 and result.stdout.count("not met") == 1, result
        assert [json.loads(line)["met"] for line in result.stderr.splitlines()] == [False, True], result


def test_ports_are_not_handed_out_again_before_their_servers_start():
    blocks = [base + 10 * i for nodes in (4, 1, 9, 1) * 26 for base in [free_base_port(nodes)] for i in range(nodes)]
    assert len(set(blocks)) == len(blocks)
    assert all(12000 <= free_base_port(9) < 30000 for _ in range(400)), "a long run does not use them up"


def test_every_file_of_tests_is_an_area():
    files = sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("Tests/**/*_test.py"))
    assert sorted(area.tests for area in areas.select(["--full"]) if area.tests) == files
    default = areas.select([])
    assert {area.wait for area in areas.select(["--full"]) if area not in default} == {"root", "browser", "build", "full"}


@pytest.mark.parametrize(("word", "files"), [
    ("s3-faults", ["Recovery/s3_faults_test.py"]), ("Recovery/s3", ["Recovery/s3_test.py"]), ("browser", ["Console/browser_test.py"]),
    ("Docs", ["Docs/docs_test.py", "Docs/tutorial_test.py"]), ("RPCTests", [""]),
    ("Tests/Process/Recovery/s3_test.py::test_one", ["Recovery/s3_test.py::test_one"])])
def test_a_word_selects_an_area_or_a_test(word, files):
    assert [area.tests.removeprefix("Tests/Process/") for area in areas.select([word])] == files


@pytest.mark.parametrize("word", ["s", "", "MissingTests", "::test"])
def test_an_unknown_word_is_refused(word):
    with pytest.raises(LookupError, match=f"unknown option or area '{word}'"):
        areas.select(["unit", word])


def test_the_markers_of_a_file_are_read_without_importing_it(folder):
    (folder / "a.py").write_text('import missing\npytestmark = [pytest.mark.root, needs("helm"),\n    pytest.mark.online]\nrest = [pytest.mark.full]\n')
    assert areas.markers(folder / "a.py") == ["root", "online"]


def test_lanes_count_every_way_in_which_an_area_ends(folder):
    sources = {
        "passes": "def test_it():\n    open(os.environ['SPINE_TALLY'], 'a').write('3 0 0\\n')",
        "fails": "def test_it():\n    open(os.environ['SPINE_TALLY'], 'a').write('1 2 0\\n')\n    assert False",
        "crashes": "def test_it():\n    os.kill(os.getpid(), 9)",
        "hangs": "import time\ndef test_it():\n    time.sleep(100)"}
    for name, source in sources.items():
        (folder / f"{name}_test.py").write_text(f"import os\n{source}\n")
    files = {name: folder / name for name in ("SPINE_TALLY", "SPINE_FAILURES", "SPINE_STEPS")}

    def lanes(seconds, *names):
        rows = "".join(f"{name} - apart {name}_test.py\n" for name in names)
        return subprocess.run([sys.executable, "-P", ROOT / "Tests/Process/lanes.py", "2", str(seconds), "--quiet"], input=rows, cwd=folder,
                              env=os.environ | files, capture_output=True, text=True, timeout=300, check=True).stdout

    output = lanes(200, "passes", "fails", "crashes") + lanes(1, "hangs")
    assert sorted(files["SPINE_TALLY"].read_text().splitlines()) == ["0 1 0", "0 1 0", "1 2 0", "3 0 0"], output
    assert files["SPINE_FAILURES"].read_text() == "FAILED  crashes ended with -9\nFAILED  hangs did not finish within 1 s\n"
    assert sorted(line.split()[2] for line in files["SPINE_STEPS"].read_text().splitlines()) == sorted(sources)
    assert "assert False" in output.split("== fails")[1].split("\n== ")[0], "an area's output is in one piece"
