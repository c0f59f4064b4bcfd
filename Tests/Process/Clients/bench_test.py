"""`Cluster/run bench` works end to end, its histograms are HdrHistogram's, and flame graphs show what was
recorded. Says nothing of speed."""

import argparse
import base64
import json
import os
import shutil
import struct
import subprocess
import sys
import zlib
from types import SimpleNamespace
from unittest import mock
from xml.etree import ElementTree

import bench as command_line
import pytest
from Clients.benchmarking import folder_on_disk, run_suite
from Harness import ROOT
from Harness.checks import check
from lib import etcd, flames, processes
from lib.cluster import ClusterError
from suites import head_to_head, load, progress, put_cycles, records, security, stores
from suites.head_to_head import told
from suites.histogram import Histogram, cell_of, value_of

OPERATIONS = ["put", "get-serializable", "transaction", "watch", "lease", "native-get", "native-put"]
CLIENTS = 4
# Of a core. At rest, nodes of a debug build on a busy machine use more than is allowed where speed is measured: each
# figure would wait for a lucky moment.
REST_SHARE = 0.3
# As `perf script` prints them: the innermost call first.
STACKS = """spine-apply 
	          b47c20 $s4main5innerSiyF (/usr/bin/spined)
	          b47c40 $s4main5outerSiyF (/usr/bin/spined (deleted))
	       23c000000 [unknown] ([unknown])

spine-apply 
	    7f0000001000 rocksdb::DBImpl::Get(int, char const*) const (/usr/lib/librocksdb.so.7.8)
	          b47c48 $s4main5outerSiyF (/usr/bin/spined)

spine-log 
	    7f0000002000 [unknown] (/usr/lib/libc.so.6)
	    7f0000002040 [unknown] (/usr/lib/libc.so.6)

"""


@pytest.fixture
def folder():
    yield from folder_on_disk()


def test_histogram_keeps_three_digits():
    """a histogram keeps three digits"""
    for value in (0, 1, 2047, 2048, 2049, 4095, 4096, 123_456, 3_599_999_999):
        highest = value_of(cell_of(value))
        assert value <= highest <= value * 1.001, f"{value} is told as {highest}"


def test_histogram_corrects_for_a_stall():
    """a stall counts for all who would have come in it"""
    # 99 answers of 1 ms and one of 100 ms, from one client that sends at once.
    measured = Histogram([(cell_of(1000), 99), (cell_of(100_000), 1)])
    assert measured.percentile(99) < 1100, measured.percentile(99)
    corrected = measured.corrected(1000)
    assert corrected.total == 198 or corrected.total == 199, corrected.total
    assert 45_000 < corrected.percentile(75) < 55_000, corrected.percentile(75)


def test_histogram_counts_responses_within_a_second():
    """answers within a second are told from later ones"""
    assert Histogram([(cell_of(999_000), 3), (cell_of(1_002_000), 4)]).at_most(1_000_000) == 3


def test_histogram_encoding():
    """the encoding is HdrHistogram's V2"""
    counts = {3: 1, 4: 200, 2500: 70_000}
    cookie, length = struct.unpack(">ii", base64.b64decode(Histogram(counts.items()).encoded())[:8])
    packed = base64.b64decode(Histogram(counts.items()).encoded())[8:]
    assert (cookie, length) == (0x1C849314, len(packed))
    payload = zlib.decompress(packed)
    cookie, length, _, digits = struct.unpack(">iiii", payload[:16])
    assert (cookie, length, digits) == (0x1C849313, len(payload) - 40, 3)
    assert decoded(payload[40:]) == counts
    assert Histogram.decoded(Histogram(counts.items()).encoded()).counts == counts


def test_rate_falls_back_to_late_responses():
    """where no answer came in time, those that came later are the figure"""
    late = {"operations": 2, "operations_in_time": 0, "seconds": 3, "seconds_until_answered": 8}
    assert load.rate(late, 2) == 0.25, load.rate(late, 2)
    usual = late | {"operations": 30, "operations_in_time": 27}
    assert load.rate(usual, 30) == 9, load.rate(usual, 30)
    line = told({"clients": 1, "rate": 0.25, "histogram": Histogram([(cell_of(4_000_000), 2)])})
    assert 4_000_000 <= line["p50_us"] <= line["corrected_p99_us"] < 4_010_000, line


def test_growth_compares_each_kind_of_read():
    """each kind of read among many records is held against the same among few"""
    latencies = {(name, records.MODES[0], size): (size / 100, size)
                 for name, _, _ in records.READS for size in (100, 300)}
    bars = records.growth(latencies, [100, 200, 300])
    assert [(ratio, sign, limit) for _, ratio, sign, limit in bars] == [(3, "<=", 2)] * len(records.READS)
    assert all(ratio is None for _, ratio, _, _ in records.growth(latencies, [100])), "held against itself"


def test_restarted_stores_rest_before_either_is_measured(monkeypatch):
    monkeypatch.setattr(head_to_head, "load_keys", lambda *_: {"clients": 1})
    monkeypatch.setattr(head_to_head, "told", dict)
    monkeypatch.setattr(head_to_head, "merged", list)
    pair = [mock.Mock(), mock.Mock()]
    head_to_head.compare(argparse.Namespace(quick=True, batch_load=False, loaded=None), mock.Mock(), pair, [], 1)
    assert [store.mock_calls[-3:] for store in pair] == [[mock.call.cluster.stop(), mock.call.start(), mock.call.cpu_at_rest()]] * 2


class Compacting:
    """A store whose members add a table file with each write, and compact after `period` writes, each one write later than the
    member before it."""

    def __init__(self, folder, period):
        self.name, self.period, self.writes = folder.name, period, 0
        self.cluster = SimpleNamespace(is_etcd=self.name == "etcd")
        self.nodes = [SimpleNamespace(name=name, data=folder / name) for name in "ab"]
        self.write()

    def write(self):
        for lag, node in enumerate(self.nodes):
            shutil.rmtree(node.data, ignore_errors=True)
            (node.data / "state").mkdir(parents=True)
            cycle, flushes = divmod(max(0, self.writes - lag), self.period)
            for table in range(flushes + 1):
                (node.data / "state" / f"{cycle}-{table}.sst").touch()
        self.writes += 1


@pytest.mark.parametrize(("rounds", "quick", "expected"), [(2, False, [4, 6, 6]), (5, False, [8, 6, 8]), (2, True, [2, 2, 2])])
def test_puts_cover_whole_compaction_cycles(tmp_path, monkeypatch, rounds, quick, expected):
    monkeypatch.setattr(put_cycles, "write", lambda _, store, *words, **settings: store.write())
    subjects = [Compacting(tmp_path / name, period) for name, period in (("off", 4), ("on", 6), ("etcd", 1))]
    measured = []
    for _, store in put_cycles.turns(argparse.Namespace(rounds=rounds, quick=quick, warm_up=1), subjects, 1, pytest.fail):
        store.write()
        measured.append(store)
    assert measured[:3] == subjects and [measured.count(store) for store in subjects] == expected


def test_a_rewrite_of_older_tables_does_not_end_a_cycle(tmp_path):
    cycle = put_cycles.Cycle(Compacting(tmp_path, 4))
    for table in list(tmp_path.rglob("*.sst")):
        table.rename(table.with_stem("rewritten"))
    assert not cycle.has_ended()


def test_puts_without_a_compaction_fail(tmp_path, monkeypatch):
    monkeypatch.setattr(put_cycles, "write", lambda _, store, *words, **settings: store.write())
    monkeypatch.setattr(put_cycles, "STEPS_MAX", 5)
    options, failures = argparse.Namespace(rounds=1, quick=False, warm_up=1), []
    with pytest.raises(ClusterError, match="has not compacted"):
        list(put_cycles.turns(options, [Compacting(tmp_path / "never", 100)], 1, failures.append))
    assert len(list(put_cycles.turns(options, [Compacting(tmp_path / "once", 3)], 1, failures.append))) == 5
    assert len(failures) == 1 and "not reached a compaction" in failures[0]


def test_the_cpu_of_a_secured_put_is_the_total_over_all_puts():
    assert security.mean_figures([{"puts": 300, "cpu_us": 200}, {"puts": 100, "cpu_us": 600}])["cpu_us"] == 300


def test_a_silent_step_is_repeated(monkeypatch, capsys):
    monkeypatch.setattr(progress, "SILENT_SECONDS_MAX", 0.01)
    with progress.reminders():
        progress.say("Loading")
        processes.wait_until("a reminder", lambda: "s] Still running; last step: Loading" in capsys.readouterr().out, 20)


@pytest.mark.parametrize(("words", "needed"), [
    ("micro --only pds-read", "spined"), ("micro --only secured-get,secured-pds-read", "spined"),
    ("micro --only apply", "microbench"), ("micro", "spined microbench"),
    ("national", "spined spinectl"), ("security", "spined spinectl loadgenerator etcd"),
    ("head-to-head --servers spined", "spined loadgenerator"), ("head-to-head --report file", ""),
    ("publish --output draft", "spined spinectl loadgenerator etcd"), ("publish --output draft --only size", "spined spinectl etcd"),
    ("publish --output draft --from file", "")])
def test_a_check_prints_the_products_to_build(monkeypatch, capsys, words, needed):
    monkeypatch.setattr(sys, "argv", ["bench.py", "--check", *words.split(), "--bin", "none"])
    command_line.main()
    assert capsys.readouterr().out == f"{needed}\n"


def test_option_without_effect_is_refused():
    """an option that would change nothing is refused"""
    for words in (["records", "--servers", "etcd"], ["fail-over", "--seconds", "5"], ["micro", "--quick"],
                  ["micro", "--only", "pds"]):
        answer = subprocess.run([sys.executable, ROOT / "Benchmarks" / "bench.py", *words, "--bin", ROOT],
                                capture_output=True, text=True, timeout=60)
        assert answer.returncode == 2 and words[1] in answer.stderr, answer


def decoded(body):
    """Counts by index: numbers in ZigZag and LEB128, a negative one being a run of zeroes."""
    counts, index, at = {}, 0, 0
    while at < len(body):
        value = shift = 0
        while True:
            byte = body[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                break
        value = (value >> 1) ^ -(value & 1)
        if value < 0:
            index -= value
        else:
            counts[index] = value
            index += 1
    return counts


def test_stacks_are_read_outermost_first():
    """stacks are read from the outermost call inwards"""
    found = flames.stacks(STACKS)
    assert found == [
        [("spine-apply", ""), ("$s4main5outerSiyF", "spined"), ("$s4main5innerSiyF", "spined")],
        [("spine-apply", ""), ("$s4main5outerSiyF", "spined"),
         ("rocksdb::DBImpl::Get(int, char const*) const", "librocksdb.so.7.8")],
        [("spine-log", ""), ("[libc.so.6]", "libc.so.6")]], found


def test_flame_graph_widths_and_order(folder):
    """a flame graph has each call as wide as its samples, on the one that made it"""
    (folder / "stacks").write_text(STACKS)
    answer = subprocess.run([sys.executable, ROOT / "Benchmarks" / "flame-graph.py", "--stacks",
                             folder / "stacks", "--output", folder / "flames.svg"],
                            capture_output=True, text=True, timeout=60)
    assert answer.returncode == 0, answer
    frames = ElementTree.parse(folder / "flames.svg").findall("{*}svg")
    drawn = {frame.find("{*}text").text: (frame.get("width"), int(frame.get("y"))) for frame in frames}
    widths = {name: width for name, (width, _) in drawn.items()}
    assert widths == {"stacks": "100.0000%", "spine-apply": "66.6667%", "outer()": "66.6667%",
                      "inner()": "33.3333%", "rocksdb::DBImpl::Get(int, char const*) const": "33.3333%",
                      "spine-log": "33.3333%", "[libc.so.6]": "33.3333%"}, widths
    assert drawn["stacks"][1] > drawn["spine-apply"][1] > drawn["outer()"][1] > drawn["inner()"][1]


def bench(binaries, folder, suite, *words, results=None):
    """Runs a suite on this store alone, as quickly as it goes. Returns its figures, and what it printed."""
    lines = results or folder / f"{suite}-lines"
    words = [suite, "--quick", "--seconds", "0.3", "--keys", "1000", "--servers", "spined", *words,
             "--rest-share", REST_SHARE, "--dir", folder / "data", "--results", lines, "--bin", binaries]
    answer = subprocess.run([sys.executable, ROOT / "Benchmarks" / "bench.py", *map(str, words)],
                            capture_output=True, text=True, timeout=300, stdin=subprocess.DEVNULL)
    assert answer.returncode == 0, answer.stdout[-1000:] + answer.stderr[-1000:]
    figures = [json.loads(line) for line in lines.read_text().splitlines()]
    for one in figures:
        assert one["machine"]["cores"] and one["commit"] and one["etcd"] and one["command"], one
    return figures, answer.stdout


def check_loads(figures, printed, operations):
    assert sorted(one["case"] for one in figures) == sorted(["load", *operations]), printed
    for one in figures:
        assert one["operations"] > 0 and one["server_cpu_us"] > 0 and one["p50_us"] > 0, one
    assert all(f"| {name}" in printed for name in operations), printed


@pytest.mark.full
def test_head_to_head_and_its_report(binaries, folder):
    has_h2load = shutil.which("h2load") is not None
    with check("head-to-head measures and says how" + ", beside h2load" * has_h2load):
        figures, printed = bench(binaries, folder, "head-to-head", *["--no-check"] * (not has_h2load),
                                 "--only", ",".join(OPERATIONS), "--clients", CLIENTS)
        compared = [one for one in figures if one["case"] == "h2load"]
        assert [one["operation"] for one in compared] == ["put"] * has_h2load, printed
        assert all(one["rate"] > 0 and one["h2load_rate"] > 0 for one in compared), compared
        check_loads([one for one in figures if one not in compared], printed, OPERATIONS)
    with check("what a run has left is reported again"):
        lines = folder / "head-to-head-lines"
        _, again = bench(binaries, folder, "head-to-head", "--report", lines, results=folder / "none")
        tables = [line for line in printed.splitlines() if line.startswith("|")]
        assert tables and tables == [line for line in again.splitlines() if line.startswith("|")], again
    with check("so is what has failed, and a file of something else is refused by name"):
        written = json.loads(lines.read_text().splitlines()[0])
        failed = folder / "failed-lines"
        failed.write_text(lines.read_text() + json.dumps(written | {"case": "failed", "failure": "etcd, lease"}) + "\n")
        other = folder / "other"
        other.write_text("| put |\n")
        for file, words in ((failed, "**Failed**, and left out: etcd, lease"), (other, f"--report {other}: no lines")):
            answer = subprocess.run(
                [sys.executable, ROOT / "Benchmarks" / "bench.py", "head-to-head", "--bin", binaries, "--dir", folder,
                 "--results", folder / "none", "--report", file], capture_output=True, text=True, timeout=60)
            assert answer.returncode == 1 and words in answer.stdout + answer.stderr, answer


@pytest.mark.full
@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two cores")
def test_overload_suite(binaries, folder):
    """servers on a core of their own are asked for more than they can do"""
    figures, printed = bench(binaries, folder, "overload", "--only", "put", "--loads", "2")
    [saturating, overload] = figures
    assert saturating["rate"] > 0 and saturating["refused"] == saturating["unanswered"] == 0, saturating
    # The first requests meet idle servers. How many later ones are good is a question of speed.
    assert overload["load"] == 2 and overload["sent_rate"] > 0, overload
    assert 0 < overload["good_rate"] <= overload["sent_rate"], overload
    assert "| put" in printed and "2 times that" in printed, printed


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
@pytest.mark.parametrize("kind", ["pds-read", "secured-pds-read", "secured-put"])
def test_one_kind_of_request_is_counted_with_spined_alone(binaries, folder, kind):
    (folder / "spined").symlink_to(binaries / "spined")
    result = run_suite("micro", folder, folder, "--only", kind, "--counts", "system-calls")
    # The recorded counts are those of a release build.
    assert result.returncode == 0 or "slower than expected" in result.stderr, result
    line = json.loads((folder / "lines").read_text())
    assert line["case"] == f"{kind}: system calls" and line["system_calls"] > 0, line


@pytest.mark.full
@pytest.mark.skipif(not (shutil.which("h2load") and os.path.exists(stores.ETCD)), reason="needs h2load and etcd")
def test_security_measures_a_cycle_on_the_clusters_of_head_to_head(binaries, folder):
    # Small memtables shorten the cycle.
    (folder / "bin").mkdir()
    (folder / "bin/spined").write_text(f'#!/bin/sh\nexec "{binaries}/spined" --memtable-bytes {1 << 20} "$@"\n')
    (folder / "bin/spined").chmod(0o755)
    (folder / "bin/spinectl").symlink_to(binaries / "spinectl")
    words = ["--keys", "2000", "--seconds", "0.5", "--put-seconds", "2", "--rounds", "1", "--loaded", folder, "--tools", binaries]
    result = run_suite("head-to-head", folder / "bin", folder, *words, "--batch-load", "--cases", "get:1", "--no-check")
    assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
    result = run_suite("security", folder / "bin", folder, *words)
    assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
    assert result.stdout.count("that head-to-head has loaded") == result.stdout.count("until it compacts") == 2, result.stdout
    puts = [line for line in map(json.loads, (folder / "lines").read_text().splitlines()) if line["case"].startswith("put, ")]
    assert len(puts) == 3 and all(line["is_in_cycle"] and line["cpu_us"] > 0 for line in puts), puts


@pytest.mark.full
def test_every_feature_is_measured_and_ranked(binaries, folder):
    result = run_suite("features", binaries, folder, "--quick")
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-1000:]
    lines = sorted(map(json.loads, (folder / "lines").read_text().splitlines()), key=lambda line: -line["distance"])
    ranked = [row.split("|")[1].strip() for row in result.stdout.splitlines() if row.startswith("| ")]
    assert len(lines) > 80 and ranked[1:len(lines) + 1] == [line["case"] for line in lines], result.stdout


def test_load_goes_to_its_keyspace(binaries, single):
    """a load goes to the keyspace that it is for"""
    for keyspace, keys in (("fhir", 3), ("default", 2)):
        load.finish(load.start(load.words(binaries, single.endpoints, "load", 1, keys=keys, seconds=60,
                                          keyspace=keyspace)), keyspace)
    for keyspace, keys in (("fhir", 3), (None, 2)):
        client = etcd.Client(single.endpoints[0], keyspace)
        found = client.get(b"bench/", range_end=b"bench0", count_only=1)["count"]
        client.close()
        assert found == keys, f"{keyspace}: {found} keys"


@pytest.mark.parametrize("part", ["request-codec", "command-codec", "raft-step", "log-append", "apply", "read"])
def test_microbenchmark_runs(binaries, folder, part):
    with check(f"{part} can be counted"):
        answer = subprocess.run([binaries / "microbench", part, "20", "--directory", folder],
                                capture_output=True, text=True, timeout=120)
        assert answer.returncode == 0, answer
