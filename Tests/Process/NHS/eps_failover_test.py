"""EPS on three nodes: races between members, a killed leader, a lost zone, a restore and a change of the base's kind."""

import copy
import functools
import http.client
import json
import os
import signal
import time

import pytest
from Harness.checks import check, sized
from Harness.cluster import LONG_BASES, PARTITIONED
from lib import prescriptions as rx
from lib import processes
from lib.backups import endpoints
from lib.fhir import Server
from NHS import eps_client as e
from NHS import eps_history, harness, people
from NHS.eps_client import EPS
from NHS.harness import together


def start(clusters, base):
    cluster = clusters.serving(nodes=3, flags=["--eps-base", base]).use_base(base)
    harness.wait_indexed(cluster)
    return e.ready(cluster)


@pytest.fixture(scope="module", params=LONG_BASES)
def cluster(module_clusters, request):
    cluster = start(module_clusters, request.param)
    yield cluster
    cluster.kill()


@pytest.fixture
def members(cluster):
    return [EPS(node, seconds=240) for node in cluster.nodes]


def at_once(members, messages, request_id=None):
    return together([functools.partial(members[turn % 3].send, message, request_id) for turn, message in enumerate(messages)])


def test_one_of_sixteen_pharmacies_wins_and_claims_once(members):
    prescription, codes = e.new(), [e.pharmacy() for _ in range(16)]
    members[0].ok(prescription.order())
    responses = at_once(members, [prescription.release(code) for code in codes])
    winner, = [code for code, response in zip(codes, responses, strict=True) if response.status == 200]
    for response in (response for response in responses if response.status != 200):
        assert response.error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER").json["contained"][0]["identifier"][0]["value"] == winner
    members[1].ok(prescription.dispense(winner))
    assert sorted(response.status for response in at_once(members, [prescription.claim(winner) for _ in range(6)])) == [200] + [400] * 5


def test_one_of_several_orders_with_one_id_is_stored(members):
    for _ in range(3):
        first = e.new()
        rivals = [first, *(rx.Prescription(first.id, e.new().patient) for _ in range(5))]
        responses = at_once(members, [rival.order() for rival in rivals])
        winner, = [rival for rival, response in zip(rivals, responses, strict=True) if response.status == 200]
        assert all(response.status == 200 or response.error(400, "DUPLICATE_PRESCRIPTION_ID") for response in responses)
        assert [rival for rival in rivals if members[2].search(nhsNumber=rival.patient).ok().json["total"]] == [winner]


def test_a_cancellation_that_races_a_release_has_one_outcome(members):
    for _ in range(12):
        prescription = e.new()
        members[2].ok(prescription.order())
        cancel, release = at_once(members, [prescription.cancel(), prescription.release("FA001")])
        assert (e.outcome(cancel), release.status, members[2].statuses(prescription.id)) in (
            ((200, "R-0001"), 400, "0005"), ((400, "R-0002"), 200, "0002"))


def test_concurrent_downloads_share_the_queue_and_their_retries_agree(members):
    code = e.pharmacy()
    waiting = [e.new(nominated=code) for _ in range(sized(30, 400))]
    for first in range(0, len(waiting), 10):
        assert all(response.ok() for response in at_once(members, [each.order() for each in waiting[first:first + 10]]))
    request, released = rx.nominated_release(code), []
    while len(released) < len(waiting):
        requests = [rx.new_id() for _ in range(3)]
        responses = together([functools.partial(eps.send, request, request_id) for request_id in requests for eps in members])
        assert all(len({response.ok().text for response in responses[first:first + 3]}) == 1 for first in (0, 3, 6))
        got = [rx.released(response.json) for response in responses[::3]]
        assert sum(map(len, got)) == min(75, len(waiting) - len(released)), "a download ended although prescriptions were waiting"
        released += [identity for some in got for identity, _ in some]
    assert sorted(released) == sorted(each.id for each in waiting)


def test_the_next_issue_opens_once(members):
    prescription = e.new(repeats=3)
    members[0].ok(prescription.order(), prescription.release("FA001"))
    responses = at_once(members, [prescription.dispense("FA001") for _ in range(6)])
    assert sorted(response.status for response in responses) == [200] + [400] * 5
    assert members[1].statuses(prescription.id) == "0006 0001 9000 9000"


def test_a_release_that_waits_in_a_paused_member_is_not_accepted_after_its_retry_was_refused(cluster):
    def settled(message, request_id):
        processes.wait_until("a response", lambda: eps.send(message, request_id).status != 503, 120)
        return eps.send(message, request_id)

    leader = cluster.leader("fhir")
    paused, eps = next(node for node in cluster.nodes if node is not leader), EPS(leader)
    prescription, request_id = e.new(), rx.new_id()
    release = prescription.release("FA002")
    EPS(paused).ok(prescription.order(), prescription.release("FA001"))
    first = http.client.HTTPConnection(EPS(paused).root.removeprefix("http://"), timeout=240)
    processes.suspend(paused.pid)
    try:
        first.request("POST", rx.RELEASE, json.dumps(release), {"Content-Type": "application/fhir+json", "X-Request-ID": request_id})
        time.sleep(2)  # The client's timeout. A longer one changes nothing.
        settled(release, request_id).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER")
        settled(prescription.give_back("FA001"), rx.new_id()).ok()
    finally:
        os.kill(paused.pid, signal.SIGCONT)
    assert (first.getresponse().status, eps.statuses(prescription.id)) == (503, "0001")
    first.close()
    with check("a later repetition is decided again"):
        assert rx.released(settled(release, request_id).ok().json) == [(prescription.id, 1)]


def test_the_history_follows_the_life_cycle_through_a_killed_leader_and_a_lost_zone(cluster, seed):
    def go_on():
        wanted = traffic.progress() + sized(8, 150)
        processes.wait_until("more claims", lambda: traffic.progress() >= wanted, 400)

    def connect(chance, seconds):
        # Most clients have noticed a lost zone.
        node = chance.choice([node for node in cluster.nodes if node is not zone or chance.random() < 0.2])
        return EPS(node, seconds=seconds if node is zone else 30)

    def a_leader(turn):
        # Each partition has a leader of its own.
        return cluster.nodes[turn] if cluster.nodes[0].base == PARTITIONED else cluster.leader("fhir")

    def nominate(code):
        pds = Server(EPS(cluster.nodes[0]).root + "/fhir")
        assert pds.put(f"Patient/{moved.patient}", people.patient("Testpatient", "Sample", "1970-01-01", id=moved.patient, extension=[people.pharmacy(code)])).status in (200, 201)
        pds.close()

    old, new = e.pharmacy(), e.pharmacy()
    moved = e.new(nominated=old, repeats=1, days=7)
    nominate(old)
    EPS(cluster.nodes[0]).ok(moved.order(), moved.release(old))
    nominate(new)
    EPS(cluster.nodes[0]).ok(moved.dispense(old))

    zone = None
    traffic = eps_history.Traffic(connect, [e.pharmacy() for _ in range(16)],
                                  [f"Y{number:05}" for number in range(16)], seed, pause=2.5)
    traffic.start()
    try:
        go_on()
        cluster.kill([leader := a_leader(0)])
        go_on()
        cluster.serve([leader])
        # Its requests in flight continue afterwards, beside their retries.
        processes.suspend((zone := a_leader(1)).pid)
        try:
            go_on()
        finally:
            os.kill(zone.pid, signal.SIGCONT)
            zone = None
        go_on()
    finally:
        traffic.stop()
    traffic.check()
    assert traffic.counts["retry"] and traffic.nominated, traffic.counts

    with check("the next issue goes to the pharmacy that was nominated before the failovers"):
        eps, download, request_id = EPS(cluster.nodes[2]), rx.nominated_release(new), rx.new_id()
        processes.wait_until("the download", lambda: eps.send(download, request_id).status != 503, 60)
        assert rx.released(eps.send(download, request_id).ok().json) == [(moved.id, 2)]

    with check("the check notices a lost step, an untold step and a second winner"):
        prescription = next(each for each in traffic.ordered if not each.repeats and traffic.told[each.id][-1].kind == "claim")
        told, view = traffic.told[prescription.id], EPS(cluster.nodes[0]).view(prescription.id).ok().json
        rival = copy.copy(next(each for each in told if each.kind == "release"))
        rival.organisation = "FZ999"
        for doctored in (told[:-1], [*told, told[-1]], [*told, rival]):
            with pytest.raises(AssertionError):
                eps_history.check_history(prescription, doctored, [view])


@pytest.mark.full
def test_prescriptions_and_retries_survive_a_restore(clusters, spinectl, folder):
    cluster, code = start(clusters, "fhir"), e.pharmacy()
    held, waiting, request_id = e.new(nominated=code, repeats=1, days=7), e.new(nominated=code), rx.new_id()
    eps = EPS(cluster.nodes[0])
    eps.ok(held.order())
    download = eps.send(rx.nominated_release(code), request_id).ok()
    eps.ok(waiting.order())
    spinectl.ok("backup", "create", *endpoints(cluster), folder / "backup")
    cluster.kill()
    restored = harness.start(clusters)
    spinectl.ok("backup", "restore", *endpoints(restored), folder / "backup")
    harness.wait_indexed(restored)
    eps = EPS(e.ready(restored).nodes[0])
    assert eps.send(rx.nominated_release(code), request_id).text == download.text
    eps.ok(held.dispense(code))
    assert eps.download(code) == [(waiting.id, 1), (held.id, 2)]
