"""`Cluster/run bench publish`: its pages, its refusals and its resumption, in a copy of the docs.

bench_publish.jsonl has the lines of a `publish --quick` on a busy machine. Its figures mean nothing.
"""

import argparse
import functools
import itertools
import json
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
from Docs.docs_test import anchors, links
from Harness import ROOT
from lib.spinectl import UNOPTIMISED_LIBRARY
from publishing import command, estimates, files, pages, summary, versions
from publishing.markdown import Target, table
from publishing.run import SUITES, Refusal, Run, encoded, read_lines
from suites.histogram import Histogram

RECORDED = Path(__file__).with_name("bench_publish.jsonl")
# Replays a suite's recorded lines, unless a file beside it says that the suite fails.
FAKE_SUITE = """
import pathlib, sys
here, suite = pathlib.Path(__file__).parent, sys.argv[1]
with open(here / "started", "a") as log:
    print(suite, file=log)
(here / f"{suite}.loaded").write_text("".join(word for word in sys.argv if word.startswith("--loaded=")))
pathlib.Path(sys.argv[sys.argv.index("--results") + 1]).write_text((here / f"{suite}.lines").read_text())
sys.exit((here / f"{suite}.fails").exists())
"""


@pytest.fixture
def lines():
    """As if they were from a full run on a clean tree and an idle machine."""
    return [line | {"commit": "abc1234", "cores_used_by_others": 0.0} | ({"is_quick": False} if "is_quick" in line else {})
            for line in read_lines(RECORDED)]


@pytest.fixture
def repository(tmp_path, monkeypatch):
    root = tmp_path.resolve() / "repository"
    shutil.copytree(ROOT / "docs", root / "docs", ignore=shutil.ignore_patterns(".build"))
    for entry in ROOT.glob("[A-Z]*"):
        if entry.is_dir():
            (root / entry.name).symlink_to(entry)
        else:
            shutil.copy(entry, root)
    for module in (command, pages):
        monkeypatch.setattr(module, "ROOT", root)
    monkeypatch.setattr(command.processes, "exit_on_signals", lambda: None)
    return root


def publish(*words):
    parser = argparse.ArgumentParser()
    command.add_options(parser)
    command.publish(parser.parse_args(list(map(str, words)), argparse.Namespace(check=False)))


def saved(repository, lines):
    (repository.parent / "results").write_text(encoded(lines))
    return repository.parent / "results"


def contents(repository):
    return {path: path.read_bytes() for path in [repository / "README.md", *(repository / "docs").rglob("*")] if path.is_file()}


def change(lines, suite, case, /, **figures):
    """Changes the last line that matches."""
    chosen = [line for line in lines if line["suite"] == suite and line["case"].endswith(case)][-1]
    chosen.update(figures)


def change_case(lines, case, clients, server, /, **figures):
    chosen, = [line for line in lines if (line["case"], line.get("clients"), line.get("server")) == (case, clients, server)]
    chosen.update(figures)


def page_of(lines):
    return pages.render(Run(lines))["docs/benchmarks.md"]


def rows(page, name):
    return [line[2:-2].split(" | ") for line in block(page, name).splitlines() if line.startswith("| ")][1:]


def block(page, name):
    return page.split(f"<!-- begin {name} -->")[1].split(f"<!-- end {name} -->")[0]


def verdicts(page):
    """The ratio, target and result of each measure on the page."""
    cells = (line[2:-2].split(" | ") for line in page.splitlines())
    return {row[0]: row[3:] for row in cells if row[-1] in ("met", "**missed**")}


def add_line(lines, suite, case, **figures):
    finished = Run(lines).one(suite, "finished")
    finished["lines"] += 1
    lines.insert(lines.index(finished), {name: finished[name] for name in ("suite", "commit", "etcd", "machine")} | {"case": case} | figures)


def saturated(rate, cpu):
    return {"rate": rate, "cpu_us": cpu, "generator_cores": 0.1, "retries": 0}


def test_both_pages_open_with_a_buyers_questions(lines):
    change(lines, "national", "3000 patients", saturated=saturated(600, 2500), p50_ms=3.0, p99_ms=40.0, holds=True, zone_loss={"slowest_ms": 1500})
    for phase, figures in {"mix": {"cpu_us": 2000, "cache_percent": 2}, "prescriptions": {"state_bytes": 1000}, "offline": {"seconds": 600},
                           "online": {"seconds": 120}}.items():
        Run(lines).one("size", phase).update(figures, patients=10_000_000)
    texts = pages.render(Run(lines))
    for text in (texts["docs/benchmarks.md"], texts["README.md"].split(pages.BEGIN)[1]):
        first = re.search(r"(?m)(^\|.*\n)+", text)[0]
        assert re.findall(r"\*\*(\d.*?)\*\*", first) == [
            "400", "500", "3.00 ms", "40.0 ms", "1.50 s", "10 minutes", "14 cores, 8 GB of memory and 180 GB of disk"]
        assert "Online, it takes 2 minutes" in first


def test_the_targets_are_those_of_today(lines):
    change(lines, "national", "300 patients", cpu_us=250, holds=True)
    change(lines, "national", "3000 patients", cpu_us=301, holds=True, highest={"rate": 290, "cpu_us": 1, "limit": ""})
    change(lines, "national", "postgresql", cpu_us=140)
    add_line(lines, "national", "nginx", spined_cpu_us=420, cpu_us=60)
    for case, ours in (("put", 70), ("get", 50)):
        change_case(lines, case, 256, "spined", server_cpu_us=ours)
        change_case(lines, case, 256, "etcd", server_cpu_us=200)
    for server, cell in (("spined", 500), ("etcd", 1000)):
        change_case(lines, "put", 1, server, rate=1, histogram=Histogram([(cell, 9)]).encoded())
    change(lines, "security", "put, on", cpu_us=132)
    change(lines, "security", "put, etcd", cpu_us=300)
    change(lines, "fhir", "resources", read_cpu_us=190, get_cpu_us=100, read_many_cpu_us=150, get_many_cpu_us=50,
           patient_bytes=3000, patient_create_cpu_us=1800, patient_put_cpu_us=400, import_rate=1400, postgresql_rate=1000)
    expected = {
        "CPU of a national request ÷ PostgreSQL's storage work": ["2.15", "≤ 2.5", "met"],
        "CPU of a saturated PDS read ÷ nginx's": ["7.00", "≤ 8", "met"],
        "CPU of a request with 3,000 patients ÷ with 300": ["**1.204**", "≤ 1.2", "**missed**"],
        "CPU of a put ÷ etcd's, 256 clients": ["0.35", "≤ 0.35", "met"],
        "CPU of a secured put ÷ etcd's, 256 clients": ["0.44", "≤ 0.45", "met"],
        "CPU of a linearizable get ÷ etcd's, 256 clients": ["**0.25**", "≤ 0.2", "**missed**"],
        "Put p50 ÷ etcd's, one client": ["0.50", "≤ 0.8", "met"],
        "CPU of a read ÷ a get, 16 clients": ["1.90", "≤ 2", "met"],
        "CPU of a read ÷ a get, 64 clients": ["**3.00**", "≤ 2", "**missed**"],
        "CPU of a Patient's create ÷ a put, 3,000 bytes": ["4.50", "≤ 5", "met"],
        "Import rate ÷ PostgreSQL's": ["**1.40**", "≥ 1.5", "**missed**"]}
    change(lines, "national", "3000 patients", fuzzy=Run(lines).of("national", " patients")[-1]["fuzzy"] | {"first_percent": 90})
    found = verdicts(page := page_of(lines))
    assert {title: found.get(title) for title in expected} == expected
    # The fuzzy searches are one more target.
    assert f"meets {sum(row[-1] == 'met' for row in found.values())} of the {len(found) + 1} targets" in page


def test_a_figure_that_was_not_measured_is_left_out_and_named_once(lines):
    change(lines, "national", "postgresql", case="other")
    change(lines, "national", "3000 patients", highest={"rate": None, "cpu_us": None, "limit": ""})
    change(lines, "fhir", "resources", export_rate=None, get_many_cpu_us=0)
    change_case(lines, "watch", 100, "etcd", case="failed", failure="timed out")
    Run(lines).one("size", "finished")["omitted"] = {"first-load": "not finished"}
    # The suite measures these only with the larger population.
    for phase in ("highest", "zone_loss", "restore"):
        Run(lines).of("national", " patients")[0].pop(phase, None)
    texts = pages.render(Run(lines))
    page = texts["docs/benchmarks.md"]
    for title in ("÷ PostgreSQL's storage work", "Highest rate with", "Export, resources", "÷ a get, 64 clients", "Watch, 100 clients",
                  "First load's rate", "`first-load`", "÷ nginx's", "CPU per saturated request"):
        assert (page.count(title), block(page, "gaps").count(title)) == (1, 1), title
    drawn = page + "".join(texts[name].split(pages.BEGIN)[1].split(pages.END)[0] for name in pages.BLOCKS)
    assert not re.findall(r"(?m)^\|.*(?:\| +\|| - |None).*", drawn)


@pytest.mark.parametrize("cell", [None, ""])
def test_a_table_refuses_an_empty_cell(cell):
    with pytest.raises(ValueError, match="not measured|empty cell"):
        table(["Measure", "Figure"], [["Rate", cell]])


@pytest.mark.parametrize(("printed", "name"), [
    ("spinectl 0.5.0-dev (commit 99ac6684)", "release 0.5.0"),
    ("spinectl 0.5.0-dev (commit 99ac6684-modified)", "a development build of release 0.5.0"),
    ("spinectl 0.5.0-dev (commit 0123abcd)", "a development build of release 0.5.0"), ("spinectl 0.6.0 (commit 0123abcd)", "release 0.6.0")])
def test_a_baseline_has_its_releases_name(lines, printed, name):
    add_line(lines, "national", "before", version=printed, rate=100)
    page = page_of(lines)
    assert f"÷ that of {name}" in block(page, "national-targets") and "-dev" not in page
    assert not any("÷ that of" in title for title in verdicts(page))


def test_every_page_names_the_release_that_was_measured(lines):
    texts = pages.render(Run([line | {"version": "0.7.0-dev"} for line in lines]))
    assert all("describe **a development build of release 0.7.0** (commit abc1234" in texts[name] for name in ("docs/benchmarks.md", *pages.BLOCKS))
    Run(lines).one("size", "finished").update(is_separate=True, version="0.3.1")
    assert "but those of `bench size` describe **release 0.3.1**" in page_of(lines)


def test_a_miss_never_reads_as_its_limit():
    assert [Target(1, is_minimum=True).marked(value) for value in (0.9996, 1)] == ["**0.9996**", "1"]


def test_a_peers_wins_are_marked_and_listed(lines):
    def marks(rate, imports):
        change_case(lines, "watch", 100, "etcd", rate=rate)
        change(lines, "fhir", "resources", import_rate=1000, postgresql_rate=imports)
        page = page_of(lines)
        listed = {row[0]: row[2] for row in rows(page, "peers")}
        return (rows(page, "key-value")[-1][2], "a second" in listed.get("Watch, 100 clients", ""),
                "a second" in listed.get("FHIR import, 2,000 resources", ""))

    change_case(lines, "watch", 100, "spined", rate=2000)
    assert marks(3000, 999) == ("**2,000 / 3,000**", True, False)
    assert marks(1000, 1001) == ("2,000 / 1,000", False, True)


def test_a_case_that_etcd_failed_is_named(lines):
    change_case(lines, "watch", 100, "etcd", case="failed", failure="etcd, watch: <b>|\ntimed out")
    page = page_of(lines)
    assert r"left out: etcd, watch: \<b\>\| timed out" in page and "/" not in rows(page, "key-value")[-1][2]


def test_other_work_makes_a_run_provisional(lines):
    assert not any("**Provisional" in text or "**Draft" in text for text in pages.render(Run(lines)).values())
    change(lines, "fhir", "finished", cores_used_by_others=0.21)
    texts = pages.render(Run(lines))
    assert "**Provisional:** other work used up to 0.21 cores during `fhir`." in texts["docs/benchmarks.md"]


def test_the_readme_has_no_figure_from_a_disturbed_suite(lines):
    shown = {"national": "at p99", "size": "GB of disk"}
    for suite, case in (("national", "postgresql"), ("size", "mix")):
        assert shown[suite] in summary.readme(Run(lines))
        change(lines, suite, case, cores_used_by_others=0.21)
        assert shown[suite] not in summary.readme(Run(lines))
    assert not re.search(r"\d|svg", text := summary.readme(Run(lines))) and text in pages.render(Run(lines))["README.md"]


def test_the_sizing_and_its_targets_come_from_the_size_suite(lines):
    for phase, figures in {
            "load": {"cpu": 900, "first_rate": 2000, "repeated_first_rate": 1250, "last_rate": 1000}, "reads": {"table_bytes": 16_384},
            "prescriptions": {"state_bytes": 1000, "cpu": 100}, "memory": {"rate": 1000}, "pipeline": {"pipeline_restore": 100},
            "mix": {"cpu_us": 1100, "cache_percent": 2, "table_reads": 3, "busiest_thread_percent": 40, "rate": 600},
            "offline": {"seconds": 200, "cpu": 150}, "online": {"seconds": 800, "cpu": 300}, "member": {"seconds": 180}, "postgresql": {"rate": 10}, "first-load": {"rate": 16},
            "searches": {"address-postalcode_tenth_cpu_us": 10, "address-postalcode_full_cpu_us": 11, "given_tenth_cpu_us": 20,
                         "given_full_cpu_us": 60}}.items():
        Run(lines).one("size", phase).update(figures, patients=10_000_000)
    page = page_of(lines)
    assert [row[1] for row in rows(page, "sizing")] == ["8", "40", "8", "180", "10,500", "30 minutes", "2.0 hours"]
    assert [row[0] for row in verdicts(block(page, "size")).values()] == [
        "0.25", "**0.50**", "0.80", "0.60", "0.15", "**0.30**", "2.00", "**4.00**", "0.90", "1.60", "1.10", "**3.00**"]


def test_the_page_says_how_its_puts_were_measured(lines):
    """Rounds of a compaction cycle are weighted by their puts. Other rounds have a plain mean."""
    def cpu_and_methods():
        page = page_of(lines)
        return rows(page, "key-value-targets")[0][1], page.count("do not cover a whole"), page.count("cover a whole")

    change_case(lines, "put", 256, "spined", operations=300, server_cpu_us=200)
    first, = [line for line in lines if (line["case"], line.get("clients"), line.get("server")) == ("put", 256, "spined")]
    second = first | {"operations": 100, "server_cpu_us": 600}
    Run(lines).one("head-to-head", "finished")["lines"] += 1
    lines.insert(lines.index(first), second)
    assert cpu_and_methods() == ("400 µs", 2, 2)
    first["is_in_cycle"] = second["is_in_cycle"] = True
    assert cpu_and_methods() == ("300 µs", 1, 2)
    change(lines, "security", "put, on", is_in_cycle=True)
    assert cpu_and_methods() == ("300 µs", 0, 2)


def test_the_saturated_mix_is_shown(lines):
    change(lines, "national", "300 patients", saturated=saturated(900, 2000))
    change(lines, "national", "3000 patients", saturated=saturated(600, 3000))
    add_line(lines, "national", "before", version="spinectl 0.5.0-dev (commit 99ac6684)", rate=100, saturated=saturated(200, 6000))
    page = page_of(lines)
    assert [row[1] for row in rows(page, "national") if "aturated" in row[0]] == ["600", "3,000"]
    assert verdicts(page)["CPU of a saturated request with 3,000 patients ÷ with 300"][0] == "**1.50**"
    assert "Saturated rate ÷ that of release 0.5.0 is 3.00" in page


def test_the_runbook_scales_the_rates():
    table = estimates.recovery_times({"values, MB": 600, "point, CPU s": 18.5, "point, MB": 321, "differential, MB": 3.3},
                                     {"megabytes": 500, "online_restore": 17}, [{"case": "online", "seconds": 4400, "patients": 10_000_000}])
    assert re.findall(r"[\d.]+ (?:minutes|hours|TB)|about \d+ GB", table) == [
        "1.1 TB", "21 minutes", "2.4 hours", "18 minutes", "19 hours", "11 hours", "about 11 GB"]


def test_a_run_in_which_no_rate_holds_says_so(lines):
    change(lines, "national", "patients", holds=False, highest={"rate": None, "cpu_us": None, "steps": [], "limit": "the servers"})
    texts = pages.render(Run(lines))
    assert "overloaded the machine" in texts["README.md"]
    assert all(text in texts["docs/benchmarks.md"] for text in ("No rate held", "The fixed rate did not hold"))


@pytest.mark.parametrize("holds", [True, False])
def test_figures_from_an_overloaded_machine_are_marked(lines, holds):
    change(lines, "national", "300 patients", holds=True)
    change(lines, "national", "3000 patients", holds=holds)
    texts = [summary.readme(Run(lines)), *(row[0] for row in rows(page_of(lines), "national-targets")[:2])]
    assert ["overloaded" in text for text in texts] == [not holds] * 3


def test_publishing_keeps_the_docs_whole(repository, lines):
    before = contents(repository)
    change_case(lines, "put", 256, "spined", server_cpu_us=111)
    change_case(lines, "put", 256, "etcd", server_cpu_us=222)
    publish("--from", saved(repository, lines))
    after = contents(repository)
    assert {str(path.relative_to(repository)) for path in after if after[path] != before.get(path)} == {
        "README.md", "docs/benchmarks.md", "docs/benchmarks.jsonl", "docs/reference/recovery.md", "docs/images/cpu.svg",
        "docs/images/national-latency.svg"}
    for name in pages.BLOCKS:
        old, new = (re.split(r"<!-- (?:begin|end): .* -->", texts[repository / name].decode()) for texts in (before, after))
        assert old[::2] == new[::2] and old[1] != new[1]
    assert "An estimate, not a measurement" in (repository / "README.md").read_text()
    assert not [(page, target, anchor) for page in after if page.suffix == ".md" for target, anchor in links(page)
                if not target.exists() or anchor and anchor not in anchors(target)]
    cpu, latency = (ElementTree.parse(repository / "docs/images" / name).getroot() for name in ("cpu.svg", "national-latency.svg"))
    widths = {label.text: float(bar.get("width")) for bar, label in itertools.pairwise(cpu) if bar.get("x") and bar.get("width")}
    assert widths["222 µs"] == pytest.approx(2 * widths["111 µs"], abs=0.2)
    assert len(re.findall(r"zone z\d lost|zone z\d back|restore, \d+ s", " ".join(latency.itertext()))) == 3
    publish("--from", repository / pages.RESULTS)
    assert contents(repository) == after


def test_the_committed_pages_are_those_of_the_committed_results():
    if not (ROOT / pages.RESULTS).exists():
        pytest.skip("no run has been published")
    stale = [name for name, text in pages.render(Run(read_lines(ROOT / pages.RESULTS))).items() if (ROOT / name).read_text() != text]
    assert not stale, f"Edit Benchmarks/publishing instead, and run: Cluster/run bench publish --from {pages.RESULTS}"


@pytest.mark.parametrize(("everywhere", "cause"), [
    ({"commit": "abc1234-dirty"}, "uncommitted changes"), ({"commit": "unknown"}, "commit is unknown"), ({"is_quick": True}, "--quick"),
    ({"is_debug": True}, "debug build"), ({"etcd": "etcd 3.4.23"}, "for etcd 3.5"), ({"has_synthea": False}, "Synthea")])
def test_a_draft_goes_only_to_another_directory(repository, lines, everywhere, cause):
    before, file = contents(repository), saved(repository, [line | everywhere for line in lines])
    for words in ([], ["--output", repository / "docs" / ".."]):
        with pytest.raises(Refusal, match=cause):
            publish("--from", file, *words)
    publish("--from", file, "--output", repository.parent / "draft")
    assert re.search(f"Draft, not to be quoted.*{cause}", (repository.parent / "draft/docs/benchmarks.md").read_text())
    assert contents(repository) == before


@pytest.mark.parametrize(("spoil", "cause"), [
    (lambda lines: change(lines, "fhir", "resources", commit="def5678"), "mix commits"),
    (lambda lines: change(lines, "fhir", "resources", machine=lines[0]["machine"] | {"cores": 64}), "mix machines"),
    (lambda lines: change(lines, "fhir", "finished", programs="other"), "mix builds"),
    (lambda lines: change(lines, "fhir", "finished", is_quick=True), "mix quick and full"),
    (lambda lines: change(lines, "size", "mix", programs="other"), "mix builds"),
    (lambda lines: Run(lines).one("size", "mix").update(cpu_us=None), "cannot be used"),
    (lambda lines: change(lines, "national", "finished", version="new"), "unknown version 'new'"),
    (lambda lines: lines.pop(), "lack backups"),
    (lambda lines: lines.clear(), "lack national, head-to-head"),
    (lambda lines: lines.remove(next(line for line in lines if line["case"] == "range")), r"have \d+ lines of head-to-head, but"),
    (lambda lines: lines.insert(0, lines[0]), "have 4 lines of national, but that suite wrote 3"),
    (lambda lines: lines.extend(list(lines)), "more than one run"),
    (lambda lines: change(lines, "security", "put, etcd", case="other"), 'lack the case "put, etcd"'),
    (lambda lines: change_case(lines, "get", 256, "etcd", clients=64), "lack get with 256 clients on etcd"),
    (lambda lines: Run(lines).one("size", "prescriptions").pop("state_bytes"), "lack the figure 'state_bytes'"),
    (lambda lines: lines.insert(2, {"suite": "fhir"}), "line 3, has no valid case"),
    (lambda lines: change(lines, "national", "postgresql", cpu_us=float("nan")), "NaN is not a number"),
    (lambda lines: lines.append(7), "not a JSON object")])
def test_unsound_results_are_refused_even_for_a_draft(repository, lines, spoil, cause):
    spoil(lines)
    with pytest.raises(Refusal, match=cause):
        publish("--from", saved(repository, lines), "--output", repository.parent / "draft")
    assert not (repository.parent / "draft").exists()


def test_damaged_results_are_drawn_or_refused(tmp_path, lines, monkeypatch):
    """Any other exception fails the test."""
    # Nearly all histograms are the same in each draw, and correcting them takes most of its time.
    monkeypatch.setattr(Histogram, "decoded", functools.cache(Histogram.decoded))
    monkeypatch.setattr(Histogram, "corrected", functools.cache(Histogram.corrected))
    chance, refused = random.Random(1), 0
    for _ in range(150):
        damaged = [dict(line) for line in lines]
        line = chance.choice(damaged)
        line[chance.choice(list(line))] = chance.choice([None, 0, -1, "text", [], {}, float("inf"), float("nan")])
        text = encoded(damaged)
        (tmp_path / "results").write_text(text[:chance.randrange(len(text))] if chance.random() < 0.1 else text)
        try:
            pages.render(Run(read_lines(tmp_path / "results")))
        except Refusal:
            refused += 1
    assert 20 < refused < 150


def test_a_page_without_its_markers_is_refused(repository, lines):
    (repository / "README.md").write_text(f"{pages.END}\n{pages.BEGIN}\n")
    before = contents(repository)
    with pytest.raises(Refusal, match="README.md must have"):
        publish("--from", saved(repository, lines))
    assert contents(repository) == before


def test_a_failed_write_leaves_every_file_as_it_was(tmp_path, monkeypatch):
    def replace(source, target, replace=Path.replace):
        if target.name == "last":
            raise OSError("injected")
        return replace(source, target)

    (tmp_path / "old").write_text("before")
    monkeypatch.setattr(Path, "replace", replace)
    with pytest.raises(OSError, match="injected"):
        files.write_all({tmp_path / name: "after" for name in ("old", "new", "last")})
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"old": "before"}


@pytest.fixture
def fake_suites(repository, lines, monkeypatch):
    """The directory of the fake suites and programs."""
    folder = repository.parent / "fake"
    folder.mkdir()
    for name, text in {"bench.py": FAKE_SUITE, "spined": "a program", "spinectl": "another", "started": "", "commit": "abc1234"}.items():
        (folder / name).write_text(text)
    for suite in SUITES:
        (folder / f"{suite}.lines").write_text(encoded([line for line in lines if line["suite"] == suite][:-1]))
    monkeypatch.setattr(command, "BENCH", folder / "bench.py")
    monkeypatch.setattr(command.os, "sync", lambda: None)
    monkeypatch.setattr(command.fhir, "SYNTHEA", folder)
    monkeypatch.setattr(command.results, "commit", (folder / "commit").read_text)
    monkeypatch.setattr(command.results, "etcd_version", lambda: lines[0]["etcd"])
    monkeypatch.setattr(command.results, "machine", lambda _: lines[0]["machine"])
    monkeypatch.setattr(command.results, "refuse_memory", lambda _: None)
    return folder


def test_a_run_resumes_after_a_failed_suite(repository, fake_suites):
    before, file, words = contents(repository), fake_suites / "results", ["--bin", fake_suites, "--dir", fake_suites / "data"]
    (fake_suites / "security.fails").touch()
    with pytest.raises(Refusal, match="security failed.*--resume"):
        publish("--results", file, *words)
    assert {line["suite"] for line in read_lines(file)} == set(SUITES) - {"security"} and contents(repository) == before
    (fake_suites / "security.fails").unlink()
    with pytest.raises(Refusal, match="exists"):
        publish("--results", file, *words)
    for name, cause in (("commit", "mix commits"), ("spined", "mix builds")):
        original = (fake_suites / name).read_text()
        (fake_suites / name).write_text("other")
        with pytest.raises(Refusal, match=cause):
            publish("--resume", file, *words)
        (fake_suites / name).write_text(original)
    publish("--resume", file, *words)
    assert (fake_suites / "started").read_text().split() == [*SUITES, "security"]
    assert f"**{versions.name(versions.of_tree())}** (commit abc1234" in (repository / "docs/benchmarks.md").read_text()


def test_two_suites_share_their_loaded_clusters(fake_suites, capsys):
    def given(*words):
        publish(*words, "--bin", fake_suites, "--dir", fake_suites / "data")
        return {path.stem: path.read_text() for path in fake_suites.glob("*.loaded") if path.read_text()}

    assert not given("--only", "head-to-head", "--results", fake_suites / "alone")
    shared = given("--only", "head-to-head,security,fhir", "--results", fake_suites / "together")
    assert set(shared) == {"head-to-head", "security"} and len(set(shared.values())) == 1
    assert not any((fake_suites / "data").iterdir())
    assert re.findall(r"(?m)^\| (\S+) +\| +[\d.]+ \|$", capsys.readouterr().out)[-4:] == ["head-to-head", "security", "fhir", "all"]


def test_a_lower_rate_goes_to_national_and_survives_a_failure(fake_suites):
    (fake_suites / "security.fails").touch()
    with pytest.raises(Refusal, match="--resume .* --rate 150"):
        publish("--rate", 150, "--results", fake_suites / "results", "--bin", fake_suites, "--dir", fake_suites / "data")
    assert {line["suite"] for line in read_lines(fake_suites / "results") if "--rate 150" in line["command"]} == {"national"}


def test_the_baselines_go_to_national():
    options = argparse.Namespace(keep=None, before="old", nginx="nginx")
    assert [command.passed_on(options, suite) for suite in ("national", "size")] == [["--before=old", "--nginx=nginx"], []]


def test_a_rate_without_national_is_refused(fake_suites):
    with pytest.raises(Refusal, match="--rate has no effect"):
        publish("--rate", 150, "--only", "fhir", "--results", fake_suites / "results", "--bin", fake_suites, "--dir", fake_suites / "data")


def test_suites_that_ran_separately_are_assembled(repository, fake_suites, lines):
    before, again = contents(repository), fake_suites / "again"
    publish("--only", "size", "--results", again, "--bin", fake_suites, "--dir", fake_suites / "data")
    assert (fake_suites / "started").read_text() == "size\n" and contents(repository) == before
    with pytest.raises(Refusal, match="mix builds"):
        publish("--from", saved(repository, lines), again)
    change(lines, "size", "mix", busiest_thread="replaced")
    publish("--from", saved(repository, [line | {"programs": read_lines(again)[-1]["programs"]} for line in lines]), again)
    assert Run(read_lines(repository / pages.RESULTS)).of("size") == read_lines(again)


@pytest.fixture
def phases(fake_suites, lines):
    """Of a `bench size` at another commit."""
    own = {"commit": "def5678", "patients": 10_000_000, "programs": command.results.programs_digest(fake_suites), "command": "/a/path"}
    return {line["case"]: line | own for line in Run(lines).of("size")[:-1]}


def publish_size(folder, phases):
    (folder / "run.json").write_text(json.dumps({"done": phases}))
    publish("--size-from", folder, "--bin", folder, "--dir", folder / "data")


def test_a_separate_size_names_its_commit_and_its_gaps(repository, fake_suites, lines, phases):
    publish("--from", saved(repository, lines))
    phases["load"].update(cores_used_by_others=0.21, last_rate=987_654)
    phases["mix"].update(cpu_us=8, state_bytes=1000)
    phases["prescriptions"]["programs"] = "other"
    del phases["first-load"]
    publish_size(fake_suites, phases)
    page, front, kept = ((repository / name).read_text() for name in ("docs/benchmarks.md", "README.md", pages.RESULTS))
    assert all(text in own for own in (page, front) for text in ("commit abc1234", "commit def5678", "125,000"))
    assert "`load` (disturbed by other work), `prescriptions` (run with another build), `first-load` (not finished)" in block(page, "gaps")
    assert "180 GB of disk" in front and "987,654" not in page and "/a/path" not in kept
    assert len(verdicts(block(page, "size"))) == 7 and block(page, "gaps").count("Load rate") == 2
    assert page_of(read_lines(repository / pages.RESULTS)) == page


def test_the_headline_gives_the_time_of_an_online_restore(repository, lines):
    change(lines, "size", "online", seconds=1440)
    publish("--from", saved(repository, lines))
    assert "Online, it takes 24 minutes" in (repository / "README.md").read_text()


def test_a_separate_size_needs_no_etcd(repository, fake_suites, lines, phases):
    publish("--from", saved(repository, lines))
    publish_size(fake_suites, {name: line | {"etcd": "etcd 3.4.23"} for name, line in phases.items()})
    assert "commit def5678" in (repository / "docs/benchmarks.md").read_text()


@pytest.mark.parametrize(("phase", "figures", "cause"), [
    ("mix", {"cores_used_by_others": 0.21}, "mix was disturbed"), ("online", {"programs": "other"}, "another build"),
    ("reads", {"commit": "abc1234"}, "mix commits"), ("postgresql", {"patients": 500}, "--quick"), ("mix", {"phase_seconds": None}, "damaged")])
def test_an_unsound_separate_size_is_refused(repository, fake_suites, phases, phase, figures, cause):
    before = contents(repository)
    phases[phase].update(figures)
    with pytest.raises(Refusal, match=cause):
        publish_size(fake_suites, phases)
    assert contents(repository) == before


@pytest.mark.parametrize(("name", "text", "cause"), [
    ("commit", "abc1234-dirty", "uncommitted"), ("spined", UNOPTIMISED_LIBRARY.decode(), "debug build")])
def test_a_draft_is_refused_before_it_is_measured(fake_suites, name, text, cause):
    (fake_suites / name).write_text(text)
    with pytest.raises(Refusal, match=cause):
        publish("--results", fake_suites / "results", "--bin", fake_suites, "--dir", fake_suites / "data")
    assert not (fake_suites / "started").read_text()


def test_the_suites_accept_the_options_of_a_full_run():
    script = ("import bench, publishing.run, sys\n"
              "for suite, choices in publishing.run.SUITES.items():\n"
              "    for options in choices:\n"
              "        sys.argv[1:] = ['--check', suite, *options.split(), '--bin', '.']\n"
              "        bench.main()")
    result = subprocess.run([sys.executable, "-c", script], cwd=ROOT / "Benchmarks", capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stderr
