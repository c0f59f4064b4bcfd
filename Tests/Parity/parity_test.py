"""This build must respond and audit as a release does, given the same data and requests.

--released=DIR has `spined` of 0.4.0 or later. SPINE_PARITY_ROUNDS sets the number of rounds, each of about 200 requests.
"""

import os
import random
import uuid
from collections import Counter
from contextlib import closing

import pytest
from Harness.checks import sized
from lib import prescriptions, summaries
from Parity import (
    audit_log,
    callers,
    eps_requests,
    fhir_requests,
    framing,
    kv_requests,
    nrl_requests,
    pds_requests,
    scr_requests,
    stored_records,
)
from Parity.pair import Pair
from Parity.servers import CONFIGURATIONS, Site
from Parity.session import Session
from Parity.world import World

GENERATORS = {"PDS": pds_requests, "EPS": eps_requests, "SCR": scr_requests, "NRL": nrl_requests, "FHIR": fhir_requests, "etcd": kv_requests}
SUCCESSES = {200, 201, 204, 304, "OK"}
STATUSES = {*SUCCESSES, 400, 404, 405, 409, 410, 412, 422, "INVALID_ARGUMENT"}
DENIALS = {401, 403, "PERMISSION_DENIED", "UNAUTHENTICATED"}
# Fewer would leave a rare kind of request without a success.
ROUNDS_MIN = 10


@pytest.fixture
def released(pytestconfig):
    return (pytestconfig.option.released or pytest.skip("pass --released DIR, or run `Cluster/run upgrade-test`")).resolve()


@pytest.fixture
def chance(seed, monkeypatch):
    """It also draws the ids of the messages."""
    drawn = random.Random(seed)
    monkeypatch.setattr(prescriptions, "new_id", lambda: str(uuid.UUID(int=drawn.getrandbits(128), version=4)))
    monkeypatch.setattr(summaries, "new_id", lambda: prescriptions.new_id().upper())
    return drawn


def send_rounds(session, rounds):
    one_round = [(f"{api} {generator.__name__.replace('_', ' ')}", generator) for api, module in GENERATORS.items()
                 for generator in Counter(module.WEIGHTS).elements()]
    for _ in range(rounds):
        for kind, generator in session.chance.sample(one_round, len(one_round)):
            session.kind = kind
            generator(session)


def assert_spread(pair, expected):
    """Servers that refuse everything would agree too."""
    for kind, statuses in sorted(pair.statuses.items()):
        print(f"{kind:35} {dict(statuses.most_common())}")
    total = sum(pair.statuses.values(), Counter())
    assert not expected - total.keys(), "some statuses never occurred"
    assert sum(total[status] for status in SUCCESSES) > total.total() / 2
    assert not [kind for kind, statuses in pair.statuses.items() if statuses.total() >= 20 and not SUCCESSES & statuses.keys()]


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_generated_requests(clusters, released, chance, name):
    configuration = CONFIGURATIONS[name]
    world = World(configuration, chance)
    with closing(Pair(Site(clusters, released, configuration, world.fill))) as pair:
        pair.equivalence.translate(world.ids)
        if configuration.is_secured:
            audit_log.mark(pair, "first")
        send_rounds(Session(pair, world), max(ROUNDS_MIN, int(os.environ.get("SPINE_PARITY_ROUNDS") or sized(0, 20))))
        entries = audit_log.compare(pair, "first") if configuration.is_secured else []
        stored_records.compare(pair)
    pair.assert_no_difference()
    assert_spread(pair, STATUSES | (DENIALS if configuration.is_secured else set()))
    if configuration.is_secured:
        kinds = Counter(entry.kind for entry in entries)
        print(f"audit entries: {dict(kinds)}")
        assert min(kinds["read"], kinds["write"], kinds["denied"]) > 100
        assert all(any(word in entry.detail for entry in entries) for word in ("overrides=", "emergency=", "asPatient="))


@pytest.mark.parametrize("name", ["secured-one-base", "plain"])
def test_framing(clusters, released, name):
    def fill(server):
        with closing(server.fhir("fhir")) as client:
            assert client.put("Basic/b", framing.BODY).status == 201

    configuration = CONFIGURATIONS[name]
    pair = Pair(Site(clusters, released, configuration, fill))
    for title, steps in framing.conversations(callers.jwt("administrator"), configuration.is_secured).items():
        framing.compare(pair, title, steps)
        print(f"{title:45} {dict(pair.statuses[title])}")
    pair.assert_no_difference()
    assert {100, 200, 204, 304, 400, 404, 413, 414, 417, 431, 505} <= sum(pair.statuses.values(), Counter()).keys()
