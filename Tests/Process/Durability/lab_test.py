"""The lab on this build: a few faults, its failures, its options and its clean-up (docs/internals/lab.md)."""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from Harness import ROOT
from Harness.checks import check
from lib import processes
from netlab import sandbox
from netlab.commands import LabError
from netlab.operations import APIS

pytestmark = pytest.mark.root

PATIENCE = 120


@pytest.fixture
def lab_folder(folder):
    try:
        sandbox.require_root()
        sandbox.require_tools(list(sandbox.TOOL_PACKAGES))
    except LabError as error:
        pytest.skip(str(error))
    return folder / "a lab"


def command(binaries, folder, *words):
    """With a load that a debug build can take beside other tests."""
    return [sys.executable, "-B", ROOT / "Cluster/lab.py", "--bin", binaries, "--dir", folder,
            "--seconds", "3", "--window", "6", "--rate", "5", "--timeout", "5", *words]


def run(words, path=None):
    environment = {**os.environ, "PATH": path or os.environ["PATH"]}
    return subprocess.run(words, capture_output=True, text=True, timeout=500, check=False, env=environment)


def trials(folder):
    return json.loads((folder / "results.json").read_text())["trials"]


def descendants(pid):
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parents[int(stat.parent.name)] = int(stat.read_text().rpartition(")")[2].split()[1])
        except OSError:  # the process has ended
            continue
    found = [pid]
    for parent in found:
        found += [child for child in parents if parents[child] == parent]
    return found[1:]


def host_state():
    return [run(words).stdout for words in (
        ["ip", "-brief", "address"], ["ip", "route"], ["ip", "netns"], ["nft", "list", "tables"],
        ["findmnt", "--submounts", "/run"], ["cat", "/proc/sys/net/ipv4/ip_forward"])]


def test_faults_pass_or_fail_with_evidence(binaries, lab_folder):
    with check("faults pass on both stores, with their evidence, figures and table"):
        done = run(command(binaries, lab_folder, "--only", "one-way,replace,wrong-clock"))
        assert done.returncode == 0, done.stdout + done.stderr
        assert [(trial["fault"], trial["store"], list(trial["apis"])) for trial in trials(lab_folder)] == [
            ("one-way", "spine", [*APIS]), ("one-way", "etcd", ["kv"]), ("replace", "spine", [*APIS]),
            ("replace", "etcd", ["kv"]), ("wrong-clock", "spine", [*APIS])]
        for figures in (figures for trial in trials(lab_folder) for figures in trial["apis"].values()):
            assert {"read ok", "put ok"} <= set(figures["outcomes"]), figures
            assert f" {figures['longest_gap_ms']:,} (" in done.stdout, done.stdout
            assert f" {max(figures['longest_gap_by_zone_ms'].values()):,} |" in done.stdout, done.stdout
        assert all(any("swap ok" in trial["apis"].get(api, {}).get("outcomes", {}) for trial in trials(lab_folder)) for api in APIS)
        assert "leadership moved" in trials(lab_folder)[0]["evidence"]
        assert done.stdout.endswith("lab: 5 passed, 0 failed\n"), done.stdout
        assert not list(lab_folder.glob("*/data"))

    with check("serializable reads of the member that is cut off fail the lab, which keeps the data"):
        done = run(command(binaries, lab_folder, "--only", "zone-cut", "--no-etcd", "--serializable-reads",
                           "--seconds", "20"))
        [trial] = trials(lab_folder)
        cut_off = trial["evidence"].split("moved from n")[1][0]
        assert done.returncode == 1 and all(problem.startswith(("kv: ", "created: ")) for problem in trial["problems"]), trial
        stale = [problem for problem in trial["problems"] if "went back" in problem]
        assert any(f'"zone": "z{cut_off}"' in problem for problem in stale), trial
        assert [data.parent.name for data in lab_folder.glob("*/data")] == ["zone-cut-spine"]

    with check("a fault that has no effect fails the lab"):
        mocks = lab_folder.with_name("mocks")
        mocks.mkdir()
        (mocks / "nft").write_text(f'#!/bin/sh\nsed "s/mod 100 < 10/mod 100 < 0/" | {shutil.which("nft")} "$@"\n')
        (mocks / "nft").chmod(0o755)
        done = run(command(binaries, lab_folder, "--only", "packet-loss", "--no-etcd"), f"{mocks}:{os.environ['PATH']}")
        assert done.returncode == 1 and "the fault had no effect" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize("fault, ready", [("partial", 3), ("partial-one-way", 3), ("disk-700ms", 2), ("skew", 3)])
def test_ready_members_serve_under_a_lasting_fault(binaries, lab_folder, fault, ready):
    done = run(command(binaries, lab_folder, "--only", fault, "--no-etcd"))
    assert done.returncode == 0, done.stdout + done.stderr
    [trial] = trials(lab_folder)
    assert {api: len(figures["ready_members"]) for api, figures in trial["apis"].items()} == dict.fromkeys(APIS, ready), done.stdout
    assert f" of {ready * len(APIS)} are within the target of 2" in done.stdout


@pytest.mark.parametrize("stop, fault, tool", [
    (signal.SIGINT, "delay-20ms", "wirefilter"), (signal.SIGKILL, "disk-stall", "strace")], ids=["SIGINT", "SIGKILL"])
def test_an_interrupted_lab_leaves_nothing(binaries, lab_folder, stop, fault, tool):
    with check(f"{stop.name} during {fault} leaves no process, link, rule or mount"):
        before = host_state()
        words = command(binaries, lab_folder, "--only", fault, "--no-etcd", "--seconds", "100")
        lab = processes.start_owned(words, lab_folder.with_name("lab.log"))

        def programs():
            return {pid: line[0] for pid in descendants(lab.pid) if (line := processes.command_line(pid))}

        processes.wait_until(tool, lambda: tool in programs().values(), PATIENCE, pause=0.5)
        started = programs()
        assert list(started.values()).count(str(binaries / "spined")) == 3, started
        assert host_state() == before
        assert "another lab is running" in run(words).stderr
        lab.send_signal(stop)
        code = lab.wait(PATIENCE)
        if stop == signal.SIGINT:
            assert code == 130 and not list(lab_folder.glob("*/data")), code
            assert not any(map(processes.command_line, started))
        processes.wait_until(
            "their end", lambda: not any(map(processes.command_line, started)), PATIENCE)
        assert host_state() == before


def test_bad_options_and_missing_tools_are_refused(binaries, lab_folder):
    precious = lab_folder.with_name("precious")
    precious.mkdir()
    (precious / "file").write_text("not a package")
    lab = command(binaries, lab_folder, "--only", "zone-cut")
    # In a new user namespace without a mapping, the user ID is not 0.
    for name, words, path, code, message in [
        ("an unknown fault", [*lab, "--only", "pause,flood"], None, 2, "unknown fault 'flood'"),
        ("a duration out of range", [*lab, "--seconds", "nan"], None, 2, "--seconds must be"),
        ("a directory without binaries", [*lab, "--bin", precious], None, 2, "has no executable spined"),
        ("a directory with other files", [*lab, "--dir", precious], None, 1, "neither an empty directory"),
        ("a file that is no package", [*lab[:3], *lab[5:], "--package", precious / "file"], None, 1, "dpkg-deb"),
        ("a missing tool", lab, str(precious), 1, "iproute2 nftables etcd-server"),
        ("a user other than root", ["unshare", "--user", *lab], None, 1, "needs root"),
    ]:
        with check(f"{name} is refused"):
            done = run(words, path)
            assert done.returncode == code and message in done.stderr, done
    with check("the other files are intact"):
        assert os.listdir(precious) == ["file"]
