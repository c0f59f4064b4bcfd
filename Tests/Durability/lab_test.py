"""The lab on this build: a few faults, its failures, its options and its clean-up (docs/operations/lab.md)."""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

CLUSTER = Path(__file__).resolve().parent.parent.parent / "Cluster"
sys.path.insert(0, str(CLUSTER))
from lib import processes
from lib.checks import Checks
from netlab import sandbox
from netlab.commands import LabError

PATIENCE = 120


def command(binaries, folder, *words):
    """With a load that a debug build can take beside other tests."""
    return [sys.executable, "-B", CLUSTER / "lab.py", "--bin", binaries, "--dir", folder,
            "--seconds", "3", "--rate", "5", "--timeout", "5", *words]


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


def check_faults(checks, binaries, folder):
    with checks.check("faults pass on both stores, with their evidence, figures and table"):
        done = run(command(binaries, folder, "--only", "one-way,replace,wrong-clock"))
        assert done.returncode == 0, done.stdout + done.stderr
        assert [(trial["fault"], trial["store"], list(trial["apis"])) for trial in trials(folder)] == [
            ("one-way", "spine", ["kv", "fhir"]), ("one-way", "etcd", ["kv"]), ("replace", "spine", ["kv", "fhir"]),
            ("replace", "etcd", ["kv"]), ("wrong-clock", "spine", ["kv", "fhir"])]
        for figures in (figures for trial in trials(folder) for figures in trial["apis"].values()):
            assert {"read ok", "put ok", "swap ok"} <= set(figures["outcomes"]), figures
            assert f" {figures['longest_gap_ms']:,} (" in done.stdout, done.stdout
        assert "leadership moved" in trials(folder)[0]["evidence"]
        assert done.stdout.count("not measured") == 1 and done.stdout.endswith("lab: 5 passed, 0 failed\n"), done.stdout
        assert not list(folder.glob("*/data"))

    with checks.check("serializable reads of the member that is cut off fail the lab, which keeps the data"):
        done = run(command(binaries, folder, "--only", "zone-cut", "--no-etcd", "--serializable-reads",
                           "--seconds", "20"))
        [trial] = trials(folder)
        cut_off = trial["evidence"].split("moved from n")[1][0]
        assert done.returncode == 1 and all(problem.startswith("kv: ") for problem in trial["problems"]), trial
        stale = [problem for problem in trial["problems"] if "went back" in problem]
        assert any(f'"zone": "z{cut_off}"' in problem for problem in stale), trial
        assert [data.parent.name for data in folder.glob("*/data")] == ["zone-cut-spine"]

    with checks.check("a fault that has no effect fails the lab"):
        mocks = folder.with_name("mocks")
        mocks.mkdir()
        (mocks / "nft").write_text(f'#!/bin/sh\nsed "s/mod 100 < 10/mod 100 < 0/" | {shutil.which("nft")} "$@"\n')
        (mocks / "nft").chmod(0o755)
        done = run(command(binaries, folder, "--only", "packet-loss", "--no-etcd"), f"{mocks}:{os.environ['PATH']}")
        assert done.returncode == 1 and "the fault had no effect" in done.stdout, done.stdout + done.stderr


def check_clean_up(checks, binaries, folder):
    for stop, fault, tool in ((signal.SIGINT, "delay-20ms", "wirefilter"), (signal.SIGKILL, "disk-stall", "strace")):
        with checks.check(f"{stop.name} during {fault} leaves no process, link, rule or mount"):
            before = host_state()
            words = command(binaries, folder, "--only", fault, "--no-etcd", "--seconds", "100")
            lab = processes.start_owned(words, folder.with_name("lab.log"))

            def programs(lab=lab):
                return {pid: line[0] for pid in descendants(lab.pid) if (line := processes.command_line(pid))}

            processes.wait_until(tool, lambda tool=tool: tool in programs().values(), PATIENCE, pause=0.5)
            started = programs()
            assert list(started.values()).count(str(binaries / "spined")) == 3, started
            assert host_state() == before
            assert "another lab is running" in run(words).stderr
            lab.send_signal(stop)
            code = lab.wait(PATIENCE)
            if stop == signal.SIGINT:
                assert code == 130 and not list(folder.glob("*/data")), code
                assert not any(map(processes.command_line, started))
            processes.wait_until(
                "their end", lambda started=started: not any(map(processes.command_line, started)), PATIENCE)
            assert host_state() == before


def check_refusals(checks, binaries, folder):
    precious = folder.with_name("precious")
    precious.mkdir()
    (precious / "file").write_text("not a package")
    lab = command(binaries, folder, "--only", "zone-cut")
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
        done = run(words, path)
        checks.expect(f"{name} is refused", done.returncode == code and message in done.stderr, done)
    checks.expect("the other files are intact", os.listdir(precious) == ["file"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("lab")
    try:
        sandbox.require_root()
        sandbox.require_tools(list(sandbox.TOOL_PACKAGES))
    except LabError as error:
        checks.skip("lab", error)
        checks.finish()
    with processes.scratch() as scratch:
        for check in (check_refusals, check_faults, check_clean_up):
            check(checks, binaries, Path(scratch) / "a lab")
    checks.finish()


if __name__ == "__main__":
    main()
