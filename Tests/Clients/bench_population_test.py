"""The population of `Cluster/run bench national` is skewed, and its PDS requests reject wrong responses."""

import json
import random
from collections import Counter

import pytest
from lib.cluster import ClusterError
from suites import spine_names, spine_people
from suites.http_load import Response
from suites.spine_requests import Workload, checked

SIZE = 50_000


@pytest.fixture(scope="module")
def people():
    return spine_people.Population(SIZE, 1)


def test_nhs_numbers_are_the_valid_test_range():
    """the NHS numbers are all the valid ones of the test range"""
    numbers = spine_people.nhs_numbers(10**6)
    assert len(set(numbers)) == spine_people.SIZE_MAX, len(numbers)
    for number in numbers[::97]:
        assert number.startswith("999") and len(number) == 10, number
        assert sum(int(digit) * weight for digit, weight in zip(number, range(10, 0, -1))) % 11 == 0, number


def test_seed_gives_the_same_people(people):
    """a seed gives the same people at every size"""
    assert spine_people.Population(100, 1).bundle(range(100)) == people.bundle(range(100))
    assert spine_people.Population(100, 2).families != people.families[:100]


def test_names_and_birth_dates_are_skewed(people):
    """names and birth dates are skewed"""
    families = Counter(people.families)
    assert 0.01 < families["Smith"] / SIZE < 0.014, families["Smith"]
    assert sum(count == 1 for count in families.values()) > len(families) / 2
    days = Counter(birth[5:] for birth in people.births)
    assert 3 < days["01-01"] / days["01-02"] < 7, days.most_common(2)
    decades = Counter(birth[:3] for birth in people.births)
    assert decades["199"] > 1.2 * decades["195"] > 2.4 * decades["193"] > 0, decades


def test_misspellings_change_the_named_parts(people):
    """each kind of misspelling changes the names that it says"""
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


def test_wrong_response_fails_the_run(people):
    """an error, a wrong patient, a lost update or an incomplete result fails the run"""
    def accepts(request, body, status=200):
        try:
            return bool(checked([request], [Response(status, json.dumps(body).encode(), 0)]))
        except ClusterError:
            return False

    def bundle(*persons):
        return {"total": len(persons), "entry": [{"resource": json.loads(people.resource(each))} for each in persons]}

    workload = Workload(people, SIZE)
    patient = json.loads(people.resource(0))
    assert accepts(workload.read(0), patient)
    assert not accepts(workload.read(0), patient, 503)
    assert not accepts(workload.read(0), {"resourceType": "OperationOutcome"})
    assert not accepts(workload.read(1), patient)
    assert not accepts(workload.update(0), patient)
    namesakes = next(found for person in range(SIZE) if len(found := people.namesakes(person, SIZE)) > 1)
    search = workload.search(namesakes[0])
    assert accepts(search, bundle(*namesakes))
    assert not accepts(search, bundle(*namesakes[:-1]))
    assert not accepts(search, bundle(*namesakes, SIZE - 1))
    assert not accepts(workload.detailed_search(0), bundle())
