"""`Cluster/run bench size`: its phases, its slow disk and a whole tiny run. Says nothing of speed."""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
from collections import Counter
from types import SimpleNamespace

import pytest
from Clients.benchmarking import HAS_POSTGRESQL, folder_on_disk, run_suite
from lib import processes
from lib.cluster import ClusterError
from suites import size, size_cluster, size_load, size_serving, slow_disk
from suites.results import Results


@pytest.fixture
def folder():
    yield from folder_on_disk()


def test_the_disk_delays_and_counts_only_reads_of_tables(folder):
    def reader(name):
        (folder / name).write_text("abcdef")
        return [*disk.wrap(), sys.executable, "-c", "import os, sys; assert os.pread(os.open(sys.argv[1], 0), 9, 2) == b'cdef'", folder / name]

    disk = slow_disk.SlowDisk(folder, seconds=3600)
    subprocess.run(reader("1.log"), check=True, timeout=120)
    waiting = processes.start_owned(reader("1.sst"), folder / "log")
    processes.wait_until("a read in flight", lambda: disk.fields[slow_disk.PEAK_IN_FLIGHT], 120)
    disk.delay(0)
    subprocess.run(reader("2.sst"), check=True, timeout=120)
    assert (disk.reads, disk.bytes, disk.take_peak(), waiting.poll()) == (1, 4, 2, None)
    processes.end(waiting)


def test_a_failed_phase_costs_only_those_that_need_it(folder, monkeypatch):
    def run(*words, failing=None):
        def phase(name):
            ran.append(name)
            (failing or {}).get(name, list)()
            return {"cpu": 1}

        ran, parser, results = [], argparse.ArgumentParser(), Results("size", folder / "lines", folder)
        for name, (_, needed) in size.PHASES.items():
            monkeypatch.setitem(size.PHASES, name, (lambda site, name=name: phase(name), needed))
        size.add_options(parser)
        with results.file:
            size.run(parser.parse_args(["--keep", str(folder / "kept"), *words], argparse.Namespace(bin=folder, quick=True, seconds=1)), results)
        return ran, [failure.split()[0].rstrip(":") for failure in results.failures]

    handlers = []
    monkeypatch.setattr(size, "programs_digest", lambda _: "")
    monkeypatch.setattr(signal, "signal", lambda _, handler: handlers.append(handler))
    monkeypatch.setattr(signal, "setitimer", lambda *_: None)
    monkeypatch.setattr(processes, "end_all", list)
    assert run("--only", "mix") == (["load", "prescriptions", "mix"], [])
    ran, failed = run(failing={"reads": lambda: handlers[-1](), "backup": lambda: 1 / 0})
    assert failed == ["reads", "backup", "offline", "online"] and "load" not in ran and ran[-1] == "postgresql"
    assert run() == (failed, [])
    assert run("--only", "backup") == (["backup"], []) and run() == (["offline", "online"], [])
    with pytest.raises(ClusterError, match="has a run with --patients 10000"):
        run("--patients", "500")
    with pytest.raises(ClusterError, match="is not empty"):
        run("--keep", str(folder))


def test_only_the_member_whose_turn_it_is_runs(folder, monkeypatch):
    class Loader(size_load.Loader):
        def __init__(self, _, pid="fresh"):
            self.member = SimpleNamespace(first=SimpleNamespace(pid=pid), kill=list)

        def load(self, count):
            turns.append((self.member.first.pid, count, [pid for pid in signals if signals[pid] == signal.SIGSTOP]))
            return Counter(seconds=len(turns))

    turns, signals = [], {}
    with monkeypatch.context() as patch:
        patch.setattr(size_load, "Loader", Loader)
        patch.setattr(size_load.os, "kill", signals.__setitem__)
        result = size_load.load_in_turns(size.Site(folder, *[None] * 7), Loader(None, "full"), 12_000)
    assert turns == [("fresh", 10_000, ["full"]), ("full", 10_000, ["fresh"]), ("fresh", 2_000, ["full"]), ("full", 2_000, ["fresh"])]
    assert result == (Counter(seconds=2 + 4), 12_000 / (1 + 3)) and signals["full"] == signal.SIGCONT


@pytest.mark.parametrize(("limit", "locked_kib"), [(65_536, 64), (65_535, 0)])
def test_tables_are_locked_in_memory_if_they_fit(folder, limit, locked_kib):
    def locked():
        return size_cluster.proc_field(os.getpid(), "status", "VmLck")

    (folder / "1.sst").write_bytes(bytes(65_536))
    with size_serving.in_page_cache([folder / "1.sst"], limit):
        assert locked() == locked_kib
    assert locked() == 0


@pytest.mark.full
def test_a_tiny_run_measures_every_figure(binaries, folder):
    phases = [name for name in size.PHASES if HAS_POSTGRESQL or name != "postgresql"]
    result = run_suite("size", binaries, folder, "--patients", "500", "--seconds", "0.1", "--only", ",".join(phases))
    assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]
    done = {line["case"]: line for line in map(json.loads, (folder / "lines").read_text().splitlines())}
    assert list(done) == phases and result.stdout.count("not measured") == (not HAS_POSTGRESQL), result.stdout
    assert done["reads"]["cold_table_bytes"] > 0 < done["mix"]["busiest_thread_percent"] and "not 2%" in result.stdout, done
    assert done["offline"]["verification_seconds"] > 0 and not list((folder / "data").iterdir())


@pytest.mark.full
def test_a_tiny_online_restore_is_compared_with_an_offline_one(binaries, folder):
    result = run_suite("size", binaries, folder, "--patients", "500", "--only", "point-offline,point-online")
    assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]
    online = json.loads((folder / "lines").read_text().splitlines()[-1])
    assert online["first_read_seconds"] > 0 and re.search(r"until searches work ÷ the offline one: [\d.]+ ÷ [\d.]+ s", result.stdout), result.stdout
