"""Prescriptions that need attention, as practices, pharmacies and operators meet them (docs/reference/eps-exceptions.md)."""

# ruff: noqa: F401, F811 (the fixtures are imported)

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from FHIR.subscriptions_test import Receiver
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from Harness.cluster import BASES, PARTITIONED
from lib import prescriptions as rx
from lib.backups import wait_archived
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from NHS import eps_client as e
from NHS import events, organisations, people
from NHS.clients import FHIR
from NHS.eps_client import EPS
from Recovery.conftest import site
from Recovery.holds_test import HELD, enable
from Recovery.support import moment

CLOSED, DOUBLE = "held-by-closed-pharmacy", "possible-double-supply"


class Town:
    """A practice and two pharmacies that no other test uses. `eps` may act for all three."""

    def __init__(self, cluster):
        self.cluster, self.ours, self.theirs = cluster, e.pharmacy(), e.pharmacy()
        self.practice = "Y" + self.ours[1:]
        self.token = self.token_for(f"spine/eps.tracker spine/eps.prescriber:{self.practice} spine/eps.dispenser:{self.ours} spine/eps.dispenser:{self.theirs}")
        self.pds_token = self.token_for("system/*.cruds spine/override", "fhir")
        self.move_to(cluster.nodes[0])

    def token_for(self, scope, base=PARTITIONED):
        return self.cluster.fhir_token(scope, self.practice, base=base) if isinstance(self.cluster, SecuredCluster) else None

    def move_to(self, node):
        self.node, self.eps, self.pds = node, EPS(node, self.token), FHIR(node, self.pds_token)
        self.pds.base = f"{self.eps.root}/fhir"

    def new(self, **facts):
        return e.new(**{"prescriber": self.practice, "nominated": self.ours} | facts)

    def send(self, *messages):
        """Unlike `EPS.ok`, it accepts warnings. Returns the last response."""
        for message in messages:
            response = self.eps.send(message)
            assert response.status == 200, response
        return response

    def order(self, **facts):
        """For a patient who has nominated the pharmacy in PDS."""
        prescription = self.new(**facts)
        self.pds.put(e.patient_of(prescription))
        self.send(prescription.order())
        return prescription

    def held(self, **facts):
        prescription = self.order(**facts)
        self.send(prescription.release(self.ours))
        return prescription

    def nominate(self, prescription, code):
        self.pds.put(e.patient_of(rx.Prescription(prescription.id, prescription.patient, nominated=code)))

    def close(self):
        rows = [organisations.row(self.ours, status="INACTIVE", closed="20200101"), organisations.row(self.theirs)]
        organisations.Directory(self.node, self.pds_token).load(rows).ok()

    def if_complete(self, code, **query):
        """The entries of all pages; None while the list is incomplete or unavailable."""
        response = self.eps.exceptions(organisation=code, **query)
        if response.status == 503 or not (page := response.ok().json)["complete"]:
            return None
        rest = self.if_complete(code, **query | {"page": page["next"]}) if "next" in page else []
        return None if rest is None else page["exceptions"] + rest

    def listed(self, code, **query):
        """Waits for a sweep to end."""
        found = []
        eventually("a complete list", lambda: found.append(self.if_complete(code, **query)) or found[-1] is not None)
        return found[-1]

    def expect(self, code, *wanted, **query):
        """Waits until the list is exactly these pairs of a prescription and a kind or a cause. Returns the entries by ID."""
        def is_listed():
            found[:] = [self.if_complete(code, **query)]
            return found[0] is not None and len(found[0]) == len(wanted) and all(
                any(each["prescriptionId"] == p.id and word in (each["kind"], each.get("cause")) for each in found[0]) for p, word in wanted)

        found = []
        try:
            eventually("the list", is_listed)
        except TimeoutError:
            pytest.fail(f"{code} should have {[(p.id, word) for p, word in wanted]}, but has {found[0]}")
        return {each["prescriptionId"]: each for each in found[0]}


@pytest.fixture(scope="module")
def receiver():
    made = Receiver()
    yield made
    made.shutdown()
    made.server_close()


@pytest.fixture(scope="module")
def cluster(module_clusters, spinectl, receiver):
    cluster = module_clusters.serving(SecuredCluster, nodes=1, tls=False, flags=["--eps-base", PARTITIONED, "--fhir-subscription-hosts", receiver.address])
    spinectl.ok("keyspace", "create", PARTITIONED, "--partitions", 2, "--replicas", 1, *cluster.connection)
    spinectl.ok("audit", "set", "all", "--keyspace", PARTITIONED, *cluster.connection)
    cluster.enable_access_control({}, limits=False, two_person=False)
    return e.ready(cluster, cluster.fhir_token("spine/eps.tracker", base=PARTITIONED))


@pytest.fixture
def town(cluster):
    return Town(cluster)


def cli(town, token):
    return Spinectl(town.cluster.binaries, {"SPINE_FHIR_TOKEN": token}, lambda: ["--url", town.node.fhir])


def whole_list(spinectl, *words):
    """The output of `eps exceptions`. Entries can appear before the sweep that a closure starts, during which it exits with 2."""
    def is_complete():
        runs.append(spinectl.run("eps", "exceptions", *words))
        return runs[-1].returncode != 2

    runs = []
    eventually("a complete list", is_complete)
    assert runs[-1].returncode == 0, runs[-1].stderr
    return runs[-1].stdout


def metric(cluster, kind):
    text = cluster.get(f"{cluster.nodes[0].client}/metrics", 10).decode()
    return sum(map(float, re.findall(rf'^spine_eps_exceptions\{{.*kind="{kind}".*\}} (\S+)$', text, re.MULTILINE)))


def audited(cluster, patient):
    return cluster.ctl("root").json("audit", "search", "--patient", patient, *cluster.connection)


def test_a_removed_nomination_is_reported_until_it_is_resolved(town, cluster, receiver):
    subscriber, path = events.Subscriber(town.node, town.token_for(f"spine/eps.prescriber:{town.practice}", "fhir")), f"/{town.practice}"
    wanted = events.subscription(receiver.url + path) | {"criteria": f"eventType=eps-exception-1 AND organisation={town.practice}"}
    assert subscriber.request("POST", body=wanted)[0] == 201
    assert subscriber.request("POST", body=wanted | {"criteria": "eventType=eps-exception-1 AND organisation=Y11111"})[0] == 403
    healthy, p = town.order(nominated=town.theirs), town.order()
    town.nominate(p, None)
    with check("the practice's list has it, and no pharmacy's download or list does"):
        entry = town.expect(town.practice, (p, "nomination-removed"))[p.id]
        assert (entry["kind"], entry["nhsNumber"], entry["prescriber"], entry["issue"]) == ("stranded", p.patient, town.practice, 1)
        assert town.eps.download(town.ours) == [] and town.listed(town.ours) == []
    with check("the tracker warns"):
        assert "OperationOutcome" in town.eps.view(p.id).text and "OperationOutcome" not in town.eps.view(healthy.id).text
    with check("the practice's webhook, the metric and doctor are told"):
        event, = eventually("the event", lambda: events.received(receiver, path))
        assert event["type"] == "eps-exception-1" and p.id in json.dumps(event)
        eventually("the metric", lambda: metric(cluster, "stranded") >= 1)
        eventually("doctor's finding", lambda: "spinectl eps exceptions" in cluster.ctl("root").run("doctor", *cluster.connection).stdout)
    with check("an acknowledgement hides it until its cause changes"):
        before = metric(cluster, "stranded")
        assert town.eps.acknowledge(p.id, "stranded", town.practice).status == 200
        assert town.listed(town.practice) == [] and town.listed(town.practice, acknowledged="true")[0]["acknowledged"]
        eventually("the metric", lambda: metric(cluster, "stranded") < before)
        town.pds.change(p.patient, deceasedBoolean=True)
        town.expect(town.practice, (p, "deceased"))
    with check("a new nomination ends it"):
        town.pds.change(p.patient, deceasedBoolean=False)
        town.nominate(p, town.theirs)
        town.expect(town.practice, acknowledged="true")
        assert sorted(town.eps.download(town.theirs)) == sorted([(healthy.id, 1), (p.id, 1)])


def test_a_closed_pharmacys_repeat_is_freed_and_dispensed_once(town, cluster):
    repeat, waiting = town.held(repeats=11), town.order()
    practice = cli(town, town.token_for(f"spine/eps.prescriber:{town.practice}"))
    free = ["eps", "free", repeat.id, "--pharmacy", town.ours, "--reason", "It has closed"]
    practice.fails(*free, saying="HTTP 400")
    practice.fails(*free, "--force", saying="HTTP 403")
    town.close()
    with check("both lists and another pharmacy's refusal name the closure"):
        assert town.expect(town.practice, (repeat, CLOSED), (waiting, "pharmacy-closed"), _count=1)[repeat.id]["pharmacy"] == town.ours
        town.expect(town.ours, (repeat, CLOSED))
        assert "closed" in town.eps.send(repeat.release(town.theirs)).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER").text
    with check("spinectl lists and acknowledges"):
        own = ["--organisation", town.practice]
        assert json.loads(whole_list(practice, *own, "--output", "json")) == {"complete": True, "exceptions": town.listed(town.practice)}
        practice.ok("eps", "acknowledge", waiting.id, "--kind", "stranded", "--organisation", town.practice)
        assert [line.split()[0] for line in whole_list(practice, *own).splitlines()] == ["PRESCRIPTION", repeat.id]
        assert "acknowledged" in whole_list(practice, *own, "--all", "--kind", "stranded", "--kind", "uncollected")
        practice.fails("eps", "exceptions", *own, "--kind", "lost", saying="lost")
        assert repeat.id in whole_list(cli(town, cluster.login("root")))
    with check("the practice frees it, and a repetition changes nothing"):
        practice.fails(*free[:4], town.theirs, *free[5:], saying="HTTP 400")
        request_id = rx.new_id()
        assert practice.json(*free, "--request-id", request_id)["prescriptionId"] == repeat.id
        town.expect(town.ours)
        town.send(repeat.release(town.theirs))
        practice.ok(*free, "--request-id", request_id)
        assert town.eps.statuses(repeat.id).startswith("0002 9000")
    with check("a supply that the closed pharmacy reports afterwards is no second dispensing, and is reported"):
        town.send(repeat.dispense(town.theirs))
        assert "warning" in town.send(repeat.dispense(town.ours)).text
        town.eps.send(repeat.claim(town.ours)).error(400)
        assert town.eps.statuses(repeat.id).startswith("0006 0001 9000")
        town.expect(town.practice, (repeat, DOUBLE), kind=DOUBLE)
    with check("the audit log has the listing and the command under the patient"):
        eventually("the entries", lambda: {"FHIR/eps-free", "FHIR/eps-exceptions"} <= {each["operation"] for each in audited(cluster, repeat.patient)})


def test_an_issue_with_a_late_supply_is_not_offered_again(town):
    returned, held, freed = (town.held(repeats=1) for _ in range(3))
    town.close()
    for p in (returned, held, freed):
        town.send(p.free(town.ours), p.release(town.theirs))
    with check("after a return, the report gives the issue back to its supplier"):
        town.send(returned.give_back(town.theirs), returned.dispense(town.ours), returned.claim(town.ours))
        assert town.eps.statuses(returned.id) == "0008 0001"
    with check("after the report, the holder cannot return it, and ends it as not dispensed"):
        town.send(held.dispense(town.ours))
        assert "has reported a supply" in town.eps.send(held.give_back(town.theirs)).error(400, "INVALID_STATE_TRANSITION").text
        town.send(held.dispense(town.theirs, [rx.NOT_DISPENSED]))
        assert town.eps.statuses(held.id) == "0007 0001"
    with check("freeing it from the holder ends it too"):
        town.send(freed.dispense(town.ours))
        assert "has ended" in EPS(town.node, town.token_for("system/*.cruds")).send(freed.free(town.theirs, force=True)).text
        assert town.eps.statuses(freed.id) == "0007 0001"
    town.expect(town.practice, (held, DOUBLE), (freed, DOUBLE), kind=DOUBLE)


def test_a_cancellation_that_overtakes_its_order_is_kept(town):
    whole, part = town.new(), town.new(items=2)
    for p in (whole, part):
        assert e.outcome(town.eps.send(p.cancel())) == (400, "R-0008")
        town.eps.view(p.id).error(404)
        assert "cancel" in town.send(p.order()).text
    order, = e.orders(town.send(rx.nominated_release(town.ours)))
    assert rx.first_item(order)["groupIdentifier"]["value"] == part.id and e.item_codes(order) == ["0005", "0008"]
    town.eps.send(whole.release(town.ours)).error(400, "PRESCRIPTION_CANCELLED")
    town.expect(town.practice)


def test_a_holder_is_told_of_a_cancellation_a_death_and_an_invalidated_number(town):
    cancelled, dead, invalidated, _ = (town.held() for _ in range(4))
    assert e.outcome(town.eps.send(cancelled.cancel())) == (400, "R-0002")
    town.pds.change(dead.patient, deceasedBoolean=True)
    town.pds.change(invalidated.patient, meta=people.security("REDACTED"))
    wanted = [(cancelled, "cancelled-while-held"), (dead, "deceased"), (invalidated, "invalidated")]
    town.expect(town.ours, *wanted)
    with check("the pharmacy's acknowledgement leaves the practice's list as it is"):
        assert town.eps.acknowledge(dead.id, "suspended-while-held", town.ours).status == 200
        town.expect(town.ours, wanted[0], wanted[2])
        town.expect(town.practice, *wanted)
    town.send(cancelled.give_back(town.ours))
    town.expect(town.practice, *wanted[1:])


def test_an_urgent_order_is_first_in_a_full_download(town):
    *routine, urgent = [town.new() for _ in range(25)] + [town.new(is_urgent=True)]
    town.send(*(p.order() for p in (*routine, urgent)))
    first = town.eps.download(town.ours)
    assert len(first) == 25 and first[0] == (urgent.id, 1) and len(town.eps.download(town.ours)) == 1


def test_an_expired_or_unclaimed_order_is_listed(town):
    expired, free = town.order(start=people.day(-40), end=people.day(-10)), town.order(nominated=None, is_urgent=True)
    assert town.expect(town.practice, (expired, "uncollected"), (free, "not-nominated"))[free.id]["urgent"]


def test_each_organisation_has_only_its_own_list_and_prescriptions(town):
    p = town.held()
    town.eps.send(p.cancel())
    town.expect(town.practice, (p, "cancelled-while-held"))
    stranger = EPS(town.node, town.token_for(f"system/*.rs spine/eps.tracker spine/eps.prescriber:Y11111 spine/eps.dispenser:{town.theirs}"))
    for caller, status in ((stranger, 403), (EPS(town.node), 401)):
        for query in ({"organisation": town.practice}, {"organisation": town.ours}, {}):
            assert caller.exceptions(**query).status in ((status,) if query else (status, 400))
        caller.acknowledge(p.id, "cancelled-while-held", town.practice).error(status)
        caller.send(p.free(town.ours)).error(status)
    stranger.acknowledge(p.id, "cancelled-while-held", town.theirs).error(404)
    assert town.eps.statuses(p.id) == "0002" and len(town.listed(town.practice)) == 1


def test_a_restricted_patients_pharmacy_is_not_listed(town):
    p = town.order()
    town.pds.change(p.patient, meta=people.security("R"))
    town.close()
    assert town.ours not in json.dumps(town.expect(town.practice, (p, "stranded")))


def test_spinectl_shows_an_incomplete_list_and_an_unknown_outcome(spinectl):
    class Handler(BaseHTTPRequestHandler):
        def respond(self, status, body):
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def do_GET(self):
            entry = {"prescriptionId": "A", "kind": "recalled", "message": "one\ntwo\x1b[2J"}
            self.respond(200, {"exceptions": [entry], "complete": True} if "page=a%26b" in self.path else
                         {"exceptions": [], "complete": False, "warning": "Catching up", "next": "a&b"})

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.respond(503, {})

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = ["--url", f"http://127.0.0.1:{server.server_port}/fhir"]
        table, listed = (spinectl.run("eps", "exceptions", *url, "-o", form, code=2) for form in ("table", "json"))
        unknown = spinectl.run("eps", "free", "A", "--pharmacy", "FA001", "--reason", "Closed", *url, "--timeout", 0.5, code=3)
        server.shutdown()
    _, row, last = table.stdout.splitlines()
    assert "recalled" in row and "\x1b" not in row and last.startswith("INCOMPLETE") and "Catching up" in table.stderr
    assert json.loads(listed.stdout)["complete"] is False and "--request-id" in unknown.stderr


@pytest.mark.full
def test_a_prescription_becomes_uncollected_by_the_setting(clusters):
    town = Town(e.ready(clusters.serving(nodes=1)))
    waiting, held, done = town.order(), town.held(), town.held()
    town.send(done.dispense(town.ours))
    town.expect(town.practice)
    town.cluster.ok("settings", "set", "eps-uncollected", "2s")
    later = town.order()
    town.expect(town.practice, *((p, "uncollected") for p in (waiting, held, later)))
    town.expect(town.ours, (held, "uncollected"))
    town.cluster.ok("settings", "set", "eps-uncollected", "7d")
    town.expect(town.practice)
    town.cluster.ok("settings", "set", "eps-uncollected-urgent", "2s")
    town.expect(town.practice)
    town.expect(town.practice, (town.order(is_urgent=True), "not-downloaded"), (town.held(is_urgent=True), "not-dispensed"))


@pytest.mark.full
@pytest.mark.parametrize("base", BASES)
def test_lists_acknowledgements_and_events_survive_killed_leaders(clusters, receiver, base):
    cluster = e.ready(clusters.serving(flags=["--eps-base", base, "--fhir-subscription-hosts", receiver.address]).use_base(base))
    town = Town(cluster)
    path = f"/{town.practice}"
    wanted = events.subscription(receiver.url + path) | {"criteria": f"eventType=eps-exception-1 AND organisation={town.practice}"}
    assert events.Subscriber(town.node).request("POST", body=wanted)[0] == 201
    stranded = []
    # Whichever member leads a group, it is killed once.
    for turn, victim in enumerate(cluster.nodes):
        town.move_to(cluster.nodes[turn - 1])
        known, p, early = town.order(), town.order(), town.new()
        town.nominate(known, None)
        town.expect(town.practice, (known, "stranded"), *stranded)
        assert town.eps.acknowledge(known.id, "stranded", town.practice).status == 200
        assert e.outcome(town.eps.send(early.cancel())) == (400, "R-0008")
        town.nominate(p, None)
        cluster.kill([victim])
        stranded.append((p, "stranded"))
        town.expect(town.practice, *stranded)
        order, request_id = early.order(), rx.new_id()
        eventually("the order", lambda order=order, request_id=request_id: town.eps.send(order, request_id).status == 200)
        assert town.eps.statuses(early.id) == "0005"
        cluster.serve([victim])
    eventually("an event for each", lambda: len(events.received(receiver, path)) >= 6)
    assert len({event["subject"] for event in events.received(receiver, path)}) == len(events.received(receiver, path)) == 6


@pytest.mark.full
@pytest.mark.parametrize("base", BASES)
def test_a_free_that_races_a_supply_and_a_failover_dispenses_once(clusters, base):
    def insist(message):
        """Repeats it until the outcome is known."""
        request_id = rx.new_id()
        return eventually("an outcome", lambda: [each for each in [town.eps.send(message, request_id)] if each.status != 503])[0]

    cluster = e.ready(clusters.serving(flags=["--eps-base", base]).use_base(base))
    town = Town(cluster)
    rounds = [[town.held() for _ in range(8)] for _ in cluster.nodes]
    town.close()
    for turn, (victim, held) in enumerate(zip(cluster.nodes, rounds, strict=True)):
        town.move_to(cluster.nodes[turn - 1])
        supplied, unsupplied = held[::2], held[1::2]
        with ThreadPoolExecutor(12) as pool:
            frees = {p.id: pool.submit(insist, p.free(town.ours)) for p in held}
            supplies = [pool.submit(insist, p.dispense(town.ours)) for p in supplied]
            cluster.kill([victim])
        assert {each.result().status for each in supplies + [frees[p.id] for p in unsupplied]} == {200}
        for p in supplied:
            insist(p.release(town.theirs)).error(400, "PRESCRIPTION_DISPENSED")
        town.expect(town.practice, *((p, "freed") for p in unsupplied), kind="stranded")
        for p in unsupplied:
            assert "without reporting" in insist(p.release(town.theirs)).text
            assert town.eps.view(p.id).text.count("Prescription freed") == 1
        cluster.serve([victim])


@pytest.mark.full
def test_a_free_in_the_recovery_window_meets_supplies_that_no_backup_has(site):
    town = Town(e.ready(site.cluster()))
    resent, claimed, overtaken, moved = all_held = [town.held() for _ in range(4)]
    town.close()
    repository = enable(site, town.cluster)
    with site.restored(repository, "--latest") as restored:
        restored.ok("backup", "release")
        town.move_to(e.ready(restored).nodes[0])
        with check("a supply that followed a lost free is refused until the issue is freed again"):
            refusal = town.eps.send(moved.dispense(town.theirs)).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER").text
            assert "Task/$free" in refusal and "restored" in refusal
            town.send(*(p.free(town.ours) for p in all_held), moved.dispense(town.theirs))
        with check("the closed pharmacy's resent notification or claim ends the issue"):
            town.send(resent.dispense(town.ours), claimed.claim(town.ours))
            for p in (resent, claimed, moved):
                town.eps.send(p.release(e.pharmacy())).error(400, "PRESCRIPTION_DISPENSED")
        with check("the next pharmacy gets both warnings, and a later report is listed"):
            released = town.send(overtaken.release(town.theirs)).text
            assert "without reporting" in released and "restored from a backup" in released
            assert "report only what you have supplied" in town.eps.send(overtaken.claim(town.ours)).error(400).text
            town.send(overtaken.dispense(town.ours))
            town.expect(town.practice, (overtaken, DOUBLE))


@pytest.mark.full
def test_a_restore_and_a_revert_keep_a_free_and_an_early_cancellation_safe(site):
    def assert_safe(cluster):
        town.move_to(e.ready(cluster).nodes[0])
        town.send(kept.order())
        assert town.eps.statuses(kept.id) == "0005"
        town.eps.send(undone.order()).error(*HELD)
        town.eps.send(freed.dispense(town.ours)).error(*HELD)
        town.eps.send(freed.free(town.ours)).error(*HELD)
        town.expect(town.practice, (stranded, "pharmacy-closed"), kind="stranded")
        town.expect(town.practice, (freed, "recovery-hold"), kind="suspended-while-held")

    town = Town(e.ready(site.cluster()))
    freed, stranded, kept, undone = town.held(), town.order(), town.new(nominated=town.theirs), town.new(nominated=town.theirs)
    town.eps.send(kept.cancel())
    town.close()
    town.expect(town.practice, (freed, CLOSED), (stranded, "stranded"))
    repository, clean = enable(site, town.cluster), moment()
    town.send(freed.free(town.ours), freed.release(town.theirs), freed.dispense(town.theirs))
    town.eps.send(undone.cancel())
    end = moment()
    wait_archived(site.ctl, town.cluster, PATIENCE)
    with site.restored(repository, "--to-time", clean) as restored:
        town.move_to(e.ready(restored).nodes[0])
        cli(town, "").run("eps", "exceptions", code=2)
        restored.ok("backup", "release")
        assert_safe(restored)
        with check("a replay brings both back"):
            replay = ["backup", "replay", "--repository", repository, *site.identity, "--after", clean]
            plan = site.ctl.json(*replay, "--dry-run")
            restored.ok(*replay, "--until", plan["until"], "--plan", plan["plan"], "--out", site.path("review"))
            town.send(undone.order())
            assert (town.eps.statuses(freed.id), town.eps.statuses(undone.id)) == ("0006", "0005")
            town.expect(town.practice, (stranded, "stranded"))
    town.cluster.ok("backup", "revert", *site.identity, "--from", clean, "--to", end)
    assert_safe(town.cluster)


@pytest.mark.full
def test_a_revert_says_that_an_intruders_acknowledgement_stays(site):
    cluster = site.clusters.serving(SecuredCluster, nodes=1, tls=False, flags=["--eps-base", PARTITIONED])
    site.ctl.ok("keyspace", "create", PARTITIONED, "--partitions", 2, "--replicas", 1, *cluster.connection)
    e.ready(cluster, cluster.fhir_token("spine/eps.tracker", base=PARTITIONED))
    site.ctl.ok("backup", "enable", "--repository", site.path("repository"), "--recipient", site.recipient, "--archive-interval", "1s", *cluster.connection)
    wait_archived(site.ctl, cluster, PATIENCE)
    cluster.enable_access_control({}, limits=False, two_person=False)
    town = Town(cluster)
    p, clean = town.order(nominated=None), moment()
    town.expect(town.practice, (p, "not-nominated"))
    intruder = EPS(town.node, cluster.fhir_token(f"spine/eps.prescriber:{town.practice}", "intruder", base=PARTITIONED))
    assert intruder.acknowledge(p.id, "not-nominated", town.practice).status == 200
    revert = ["backup", "revert", *site.identity, *cluster.connection, "--from", clean, "--to", moment(), "--actor"]
    wait_archived(cluster.ctl("root"), cluster, PATIENCE)
    for actor, is_told in ((f"jwt:{town.practice}", False), ("jwt:intruder", True)):
        assert ("spinectl eps exceptions --all" in cluster.ctl("root").ok(*revert, actor).stderr) == is_told


@pytest.mark.full
def test_a_few_exceptions_among_thousands_and_a_closure_of_many_pages(town):
    healthy, affected = [town.new(nominated=town.theirs) for _ in range(3000)], [town.new() for _ in range(300)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda p: town.send(p.order()), healthy + affected))
        list(pool.map(lambda p: town.send(p.release(town.ours)), affected[:150]))
    lost = town.order()
    town.nominate(lost, None)
    town.expect(town.practice, (lost, "nomination-removed"))
    assert "next" not in town.eps.exceptions(organisation=town.practice).json, "the list pages through healthy prescriptions"
    town.close()
    town.expect(town.practice, (lost, "nomination-removed"), *((p, CLOSED) for p in affected[:150]), *((p, "pharmacy-closed") for p in affected[150:]))
    assert "next" in town.eps.exceptions(organisation=town.practice).json
    assert len(json.loads(whole_list(cli(town, town.token), "--organisation", town.ours, "--output", "json"))["exceptions"]) == 150
