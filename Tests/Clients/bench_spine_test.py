"""`Cluster/run bench spine` works end to end, on a skewed population, and rejects wrong responses. Says nothing of speed."""

import argparse
import json
import random
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path[:0] = [str(ROOT / "Cluster"), str(ROOT / "Benchmarks")]
from lib.checks import Checks
from lib.cluster import ClusterError
from suites import spine, spine_names, spine_people, spine_sizing
from suites.http_load import Response
from suites.spine_requests import Workload, checked

SIZE = 50_000


def check_population(checks, people):
    with checks.check("the NHS numbers are all the valid ones of the test range"):
        numbers = spine_people.nhs_numbers(10**6)
        assert len(set(numbers)) == spine_people.SIZE_MAX, len(numbers)
        for number in numbers[::97]:
            assert number.startswith("999") and len(number) == 10, number
            assert sum(int(digit) * weight for digit, weight in zip(number, range(10, 0, -1))) % 11 == 0, number
    with checks.check("a seed gives the same people at every size"):
        assert spine_people.Population(100, 1).bundle(range(100)) == people.bundle(range(100))
        assert spine_people.Population(100, 2).families != people.families[:100]
    with checks.check("names and birth dates are skewed"):
        families = Counter(people.families)
        assert 0.01 < families["Smith"] / SIZE < 0.014, families["Smith"]
        assert sum(count == 1 for count in families.values()) > len(families) / 2
        days = Counter(birth[5:] for birth in people.births)
        assert 3 < days["01-01"] / days["01-02"] < 7, days.most_common(2)
        decades = Counter(birth[:3] for birth in people.births)
        assert decades["199"] > 1.2 * decades["195"] > 2.4 * decades["193"] > 0, decades
    with checks.check("each kind of misspelling changes the names that it says"):
        assert sum(share for share, *_ in spine_names.MISSPELLINGS.values()) == 100
        assert sorted(spine_names.neighbours("s")) == list("adewxz")
        chance = random.Random(1)
        for kind in spine_names.MISSPELLINGS:
            pairs = [(names, spine_names.misspelled(kind, *names, chance))
                     for names in zip(people.families[:500], people.givens)]
            changed = [(names, wrong[::-1] if "transposed" in kind else wrong) for names, wrong in pairs if wrong]
            assert len(changed) > 250, kind
            for names, wrong in changed:
                assert ([old.lower() != new.lower() for old, new in zip(names, wrong)]
                        == [part in kind or "both" in kind for part in ("family", "given")]), (kind, names, wrong)


def check_responses(checks, people):
    def accepts(request, body, status=200):
        try:
            return bool(checked([request], [Response(status, json.dumps(body).encode(), 0)]))
        except ClusterError:
            return False

    def bundle(*persons):
        return {"total": len(persons), "entry": [{"resource": json.loads(people.resource(each))} for each in persons]}

    workload = Workload(people, SIZE)
    with checks.check("an error, a wrong patient, a lost update or an incomplete result fails the run"):
        patient = json.loads(people.resource(0))
        assert accepts(workload.read(0), patient)
        assert not accepts(workload.read(0), patient, 503)
        assert not accepts(workload.read(0), {"resourceType": "OperationOutcome"})
        assert not accepts(workload.read(1), patient)
        assert not accepts(workload.update(0), patient)
        assert not accepts(workload.read_back(0), patient)
        namesakes = next(found for person in range(SIZE) if len(found := people.namesakes(person, SIZE)) > 1)
        search = workload.search(namesakes[0])
        assert accepts(search, bundle(*namesakes))
        assert not accepts(search, bundle(*namesakes[:-1]))
        assert not accepts(search, bundle(*namesakes, SIZE - 1))
        assert not accepts(workload.detailed_search(0), bundle())
    with checks.check("the mix is 70% reads, 20% searches and 10% updates"):
        kinds = Counter((line[:3], b"?" in line) for each in workload.mix(200) for line in each.encoded.splitlines()[:1])
        assert kinds == {(b"GET", False): 140, (b"GET", True): 40, (b"PAT", False): 20}, kinds
    with checks.check("the extrapolation compounds growth, and never assumes a gain"):
        sizing = spine_sizing.extrapolate(90_000, 900_000, 110, 2, 1000)
        assert (round(sizing["cpu_us"]), sizing["node_cores"], sizing["node_disk_gb"]) == (880, 7, 180), sizing
        assert spine_sizing.extrapolate(90_000, 900_000, 110, 0.5, 1000)["cpu_us"] == 110


def check_run(checks, binaries, folder):
    def bench(*words):
        return subprocess.run(
            [sys.executable, ROOT / "Benchmarks" / "bench.py", "spine", "--bin", binaries, "--dir", folder / "data",
             "--results", folder / "lines", "--rest-share", "0.3", *words],
            capture_output=True, text=True, timeout=500, stdin=subprocess.DEVNULL, check=False)

    with checks.check("impossible sizes are refused"):
        for words, cause in ((["--sizes", "1000,1000000"], "test range"), (["--sizes", "100,1000"], "updates 2000")):
            result = bench(*words)
            assert result.returncode and cause in result.stderr, result
    with checks.check("a small run measures every figure"):
        result = bench("--sizes", "100,600", "--requests", "100")
        assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
        small, large, replicated, sizing = map(json.loads, (folder / "lines").read_text().splitlines())
        assert [(each["patients"], each["nodes"]) for each in (small, large, replicated)] == [(100, 1), (600, 1), (100, 3)]
        for each in (small, large):
            assert all(each[name] > 0 for name in spine.FIGURES if name != "search_table_changes"), each
            assert each["fuzzy_first_percent_by_kind"]["transposed"] == 100, each
        assert replicated["mix_cpu_us"] > 0 and sizing["node_cores"] > 0 and sizing["node_disk_gb"] > 0, sizing
        assert "**Extrapolation**" in result.stdout and "CPU of a PDS read over" in result.stdout, result.stdout
        assert not list((folder / "data").iterdir())


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    checks = Checks("bench-spine")
    people = spine_people.Population(SIZE, 1)
    check_population(checks, people)
    check_responses(checks, people)
    (ROOT / ".build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / ".build") as folder:
        check_run(checks, binaries, Path(folder))
    checks.finish()


if __name__ == "__main__":
    main()
