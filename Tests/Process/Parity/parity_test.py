"""This build must respond and audit as a release does, given the same data and requests.

--released=DIR has `spined` of the newest release. SPINE_PARITY_ROUNDS sets the number of rounds, each of about 200 requests.
"""

import os
import random
import time
import uuid
from collections import Counter
from contextlib import closing
from datetime import UTC, datetime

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
from Parity.equivalence import Equivalence
from Parity.pair import CAUSES_SHOWN, Pair
from Parity.servers import CONFIGURATIONS, Site
from Parity.session import Session
from Parity.world import World

GENERATORS = {"PDS": pds_requests, "EPS": eps_requests, "SCR": scr_requests, "NRL": nrl_requests, "FHIR": fhir_requests, "etcd": kv_requests}
SUCCESSES = {200, 201, 204, 304, "OK"}
STATUSES = {*SUCCESSES, 400, 404, 405, 409, 410, 412, 422, "INVALID_ARGUMENT"}
DENIALS = {401, 403, "PERMISSION_DENIED", "UNAUTHENTICATED"}
EXTRA_ROUNDS_MAX = 20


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


def gaps(pair):
    """The statuses that have not occurred, and the kinds of request without a success. Servers that refuse everything would agree too."""
    expected = STATUSES | (DENIALS if pair.site.configuration.is_secured else set())
    return [*expected.difference(*pair.statuses.values()), *(kind for kind, seen in pair.statuses.items() if SUCCESSES.isdisjoint(seen))]


def send_rounds(session, rounds):
    """Adds rounds while chance has left a gap."""
    one_round = [(f"{api} {generator.__name__.replace('_', ' ')}", generator) for api, module in GENERATORS.items()
                 for generator in Counter(module.WEIGHTS).elements()]
    for done in range(rounds + EXTRA_ROUNDS_MAX):
        # After a write that differs, most later responses differ too.
        if len(session.pair.causes) > CAUSES_SHOWN or (done >= rounds and not gaps(session.pair)):
            return
        for kind, generator in session.chance.sample(one_round, len(one_round)):
            session.kind = kind
            generator(session)


@pytest.mark.parametrize("name", ["secured", pytest.param("secured-one-base", marks=pytest.mark.full), "plain"])
def test_generated_requests(clusters, released, chance, name):
    configuration = CONFIGURATIONS[name]
    world = World(configuration, chance)
    with closing(Pair(Site(clusters, released, configuration, world.fill))) as pair:
        pair.equivalence.translate(world.ids)
        if configuration.is_secured:
            audit_log.mark(pair, "first")
        send_rounds(Session(pair, world), int(os.environ.get("SPINE_PARITY_ROUNDS") or sized(10, 20)))
        logs = audit_log.read_both(pair, "first") if configuration.is_secured else [[], []]
        # This pairs the ids that no response has shown, which the audit entries name.
        stored_records.compare(pair)
        audit_log.compare(pair, logs)
    for kind, statuses in sorted(pair.statuses.items()):
        print(f"{kind:35} {dict(statuses.most_common())}")
    pair.assert_no_difference()
    assert not gaps(pair)
    total = sum(pair.statuses.values(), Counter())
    assert not total[0], "some requests got no response"
    assert sum(total[status] for status in SUCCESSES) > 0.4 * total.total()
    if configuration.is_secured:
        kinds = Counter(entry.kind for entry in logs[0])
        print(f"audit entries: {dict(kinds)}")
        assert min(kinds["read"], kinds["write"], kinds["denied"]) > total.total() / 20
        assert all(any(word in entry.detail for entry in logs[0]) for word in ("overrides=", "emergency=", "asPatient="))


@pytest.mark.parametrize("name", ["secured-one-base", "plain"])
def test_framing(clusters, released, name):
    def fill(server):
        with closing(server.fhir("fhir")) as client:
            assert client.put("Basic/b", framing.BODY).status == 201

    configuration = CONFIGURATIONS[name]
    pair, seen = Pair(Site(clusters, released, configuration, fill)), set()
    for title, steps in framing.conversations(callers.jwt("administrator"), configuration.is_secured).items():
        outcomes = [response.status or response.version for response in framing.compare(pair, title, steps)]
        print(f"{title:45} {outcomes}")
        seen.update(outcomes)
    pair.assert_no_difference()
    assert {100, 200, 204, 304, 400, 404, 413, 414, 417, 431, 505, "still serving", "no longer serving"} <= seen


def test_only_new_ids_and_times_may_differ():
    def now():
        return datetime.now(UTC).isoformat(timespec="microseconds")

    equivalence = Equivalence()
    stored, old, new, other = (str(uuid.uuid4()) for _ in range(4))
    equivalence.translate(stored)
    equivalence.begin_exchange()
    first = now()
    assert not equivalence.difference(f"{stored} {old} {first}", f"{stored} {new} {now()}")
    assert equivalence.translate(f"Flag/{old}") == f"Flag/{new}"
    time.sleep(0.001)
    equivalence.begin_exchange()
    for texts in ((stored, other), (old, other), (other, new), (old, old), (first, now()), ("2020-01-01T00:00:00Z", "2020-01-01T00:00:01Z"),
                  (now(), "2999" + now()[4:]), ('{"a":1,"b":2}', '{"b":2,"a":1}'), ("1.0", "1.00"), (old, f"{new} {other}")):
        assert equivalence.difference(*texts), texts
