"""Copies from notifications and from incremental exports stay right through corrections and changes of leader.

PDS is in the plain base, and a partitioned base follows it. `CopyTests` has more callers and layouts.
"""

from contextlib import suppress
from functools import partial
from random import Random
from urllib.parse import quote

import pytest
from FHIR.copies import ExportFollower, NotifiedFollower, search
from FHIR.subscriptions_test import Receiver
from Harness.calls import eventually
from Harness.checks import is_full, sized
from Harness.cluster import BASES, PARTITIONED
from lib import fhir
from NHS import people

NUMBERS = FIRST, SECOND, THIRD = "9000000009", "9000000017", "9000000025"
SYSTEM = "https://fhir.nhs.uk/Id/nhs-number"
QUERIES = [f"AllergyIntolerance?patient={FIRST}", f"AllergyIntolerance?patient.identifier={SYSTEM}|{SECOND}", "AllergyIntolerance?criticality=high"]
PAIR = f"source-patient=Patient/{SECOND}&target-patient=Patient/{FIRST}"
ANY = range(200, 500)


def send(cluster, base, method, path, statuses=(200,), body=None, headers=None):
    attempts = []

    def attempt():
        attempts.append(path)
        node = next(node for node in cluster.nodes if node.running())
        server = fhir.Server(f"{node.fhir.rpartition('/')[0]}/{base}")
        try:
            with suppress(OSError):
                answer = server.request(method, path, body, headers)
                return answer.status not in (503, 504) and answer
        finally:
            server.close()

    answer = eventually(f"{method} {path}", attempt)
    # An earlier attempt may have been applied. The comparison of the copies shows whether the pair is merged.
    is_repeated = len(attempts) > 1 and path.endswith(PAIR) and answer.status == 422
    assert answer.status in statuses or is_repeated, (method, path, answer)
    return answer


def register(pds, number, statuses=ANY):
    pds("PUT", f"Patient/{number}", statuses, {"resourceType": "Patient", "id": number, "identifier": [{"system": SYSTEM, "value": number}]})


def file(base, name, number, criticality="high", statuses=ANY):
    base("PUT", f"AllergyIntolerance/{name}", statuses, {
        "resourceType": "AllergyIntolerance", "id": name, "criticality": criticality, "patient": {"reference": f"Patient/{number}"},
        "clinicalStatus": {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "code": "active"}]}})


def correct(chance, bases):
    """The server may refuse a step, as it does the merge of a deleted Patient."""
    pds, base, number, name = bases[0], chance.choice(bases), chance.choice(NUMBERS), f"a{chance.randrange(4)}"
    label = {"resourceType": "Parameters", "parameter": [{"name": "meta", "valueMeta": people.security("R")}]}
    chance.choice([
        *[partial(file, base, name, number, chance.choice(("high", "low")))] * 4,
        partial(base, "DELETE", f"AllergyIntolerance/{name}", ANY),
        partial(base, "POST", f"AllergyIntolerance/{name}/$expunge", ANY),
        partial(pds, "POST", f"Patient/{number}/$meta-{chance.choice(('add', 'delete'))}", ANY, label),
        partial(pds, "DELETE", f"Patient/{THIRD}", ANY), partial(register, pds, THIRD)])()


@pytest.fixture
def receiver():
    made = Receiver()
    yield made
    made.shutdown()
    made.server_close()


def test_copies_stay_right_through_changes_of_leader(clusters, receiver, seed):
    cluster = clusters.serving(flags=["--fhir-subscription-hosts", receiver.address]).use_base(PARTITIONED)
    chance, bases, followers = Random(seed), [partial(send, cluster, name) for name in BASES], []
    for number in NUMBERS:
        register(bases[0], number, (200, 201))
    for base in bases:
        for index, query in enumerate(QUERIES[:sized(2, 3)]):
            kick_off = f"$export?_type=AllergyIntolerance&_typeFilter={quote(query)}" if index else f"Patient/$export?_type=AllergyIntolerance&patient=Patient/{FIRST}"
            followers.append((base, query, ExportFollower(base, kick_off), NotifiedFollower(base, f"s{len(followers)}", query, receiver)))
        for index, number in enumerate(NUMBERS):
            # No correction touches these, so only a merge or its undoing moves them.
            file(base, f"kept{index}", number, statuses=(200, 201))

    def compare():
        for base, query, exports, notified in followers:
            found = search(base, query)
            assert exports.catch_up() == found, query
            eventually(f"the notifications of {query}", lambda follower=notified, found=found: follower.received() == found, pause=0.05)

    compare()
    for turn in range(sized(2, 12)):
        for _ in range(6):
            correct(chance, bases)
        bases[0]("POST", f"Patient/${'unmerge' if turn % 2 else 'merge'}?{PAIR}")
        # The first victim leads PDS. The others come in turn, so each partition loses its leader. The short form has one.
        victim = cluster.nodes[turn % 3] if turn else cluster.leader("fhir")
        if is_full() or not turn:
            cluster.kill([victim])
        compare()
        assert all(("AllergyIntolerance/kept1" in exports.copy) != turn % 2 for _, query, exports, _ in followers if query == QUERIES[0])
        if is_full():
            cluster.serve([victim])
