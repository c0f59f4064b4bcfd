"""The population of `Cluster/run bench national` is skewed, and its PDS requests reject wrong responses."""

import json
import random
from collections import Counter

import pytest
from lib.cluster import ClusterError
from suites import size_serving, spine_names, spine_people
from suites.http_load import Response
from suites.spine_requests import Workload, checked

SIZE = 22_000


@pytest.fixture(scope="module")
def people():
    return spine_people.population(1)


def test_nhs_numbers_are_valid_distinct_and_in_random_order(people):
    size = spine_people.SIZE_MAX
    numbers = list(map(people.number, [*range(SIZE), *range(size - 1, SIZE, -2999)]))
    assert size == 90_000_000 and len(set(numbers)) == len(numbers)
    for number in numbers[::17]:
        assert number.startswith("9") and len(number) == 10, number
        assert sum(int(digit) * weight for digit, weight in zip(number, range(10, 0, -1))) % 11 == 0, number
    assert 450 < sum(map(str.__lt__, numbers[:1000], numbers[1:])) < 550 and len({number[:3] for number in numbers[:2000]}) == 100
    assert json.loads(people.resource(size - 1))["id"] == numbers[SIZE]


def test_seed_gives_the_same_people(people):
    assert spine_people.Population(1).bundle(range(100)) == people.bundle(range(100))
    assert list(map(spine_people.Population(2).family, range(100))) != list(map(people.family, range(100)))


def test_names_are_skewed_and_birth_dates_shared(people):
    pairs = [(people.family(person), people.birth(person)) for person in range(SIZE)]
    families = Counter(family for family, _ in pairs)
    assert 0.01 < families["Smith"] / SIZE < 0.014, families["Smith"]
    assert sum(count == 1 for count in families.values()) > len(families) / 2
    assert set(Counter(birth for _, birth in pairs).values()) == {2200}
    for person in range(0, 3000, 11):
        assert sorted(people.namesakes(person, 3000)) == [other for other in range(3000) if pairs[other] == pairs[person]]


def test_a_load_has_everyone_once_and_mixes_the_birth_dates(people):
    assert all(sorted(spine_people.shuffled(range(5, end))) == list(range(5, end)) for end in range(5, 100))
    assert len(set(map(people.birth, list(spine_people.shuffled(range(SIZE)))[:30]))) == 10


def test_misspellings_change_the_named_parts(people):
    """each kind of misspelling changes the names that it says"""
    assert sum(share for share, *_ in spine_names.MISSPELLINGS.values()) == 100
    assert sorted(spine_names.neighbours("s")) == list("adewxz")
    chance = random.Random(1)
    for kind in spine_names.MISSPELLINGS:
        pairs = [(names, spine_names.misspelled(kind, *names, chance))
                 for names in ((people.family(person), people.given(person)) for person in range(500))]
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
    fuzzy = workload.fuzzy_search("transposed")
    result = bundle(fuzzy.person)
    assert accepts(fuzzy, result)
    result["entry"][0]["resource"]["name"] = [{"family": "Xu", "given": ["Xin"]}]
    assert not accepts(fuzzy, result)
    for parameter in size_serving.SEARCHES:
        search = size_serving.search(people, 0, parameter)
        assert [accepts(search, bundle(*persons) | {"link": []}) for persons in ([0], [], [0, 1])] == [True, False, False]
