"""Reverts in FHIR bases, and the impact report (docs/reference/recovery.md)."""

import csv
import json
from contextlib import suppress
from datetime import datetime, timedelta

import pytest
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery, wait_for_status, write
from Harness.cluster import LONG_BASES
from Harness.faults import Faults
from Keyspaces.fhir_bases_test import at, expect, served
from Keyspaces.fhir_rules_test import UNIQUE, numbered
from lib import backups, processes, summaries
from lib.spinectl import Spinectl
from NHS import eps_client, people
from NHS.clients import new_id
from NHS.scr_client import SCR


class Site:
    def __init__(self, clusters, base):
        self.base, self.honest, self.intruder = base, Receiver(), Receiver()
        flags = ["--eps-base", base, "--scr-base", base, "--fhir-subscription-hosts", f"{self.honest.address},{self.intruder.address}"]
        self.cluster = eps_client.ready(clusters.serving(nodes=1, flags=flags).use_base(base))
        self.node, self.ctl = self.cluster.nodes[0], Spinectl(clusters.binaries)
        self.server, identity = at(self.node, base), clusters.folder / f"{base}.txt"
        self.archive = ["--repository", clusters.folder / f"{base}-repository", "--identity", identity]
        self.cluster.ok("backup", "enable", *self.archive[:2], "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
        self.wait()

    def close(self):
        for receiver in (self.honest, self.intruder):
            receiver.shutdown()
            receiver.server_close()

    def wait(self):
        backups.wait_archived(self.ctl, self.cluster)

    def reverting(self, start, end=None):
        """Without authentication there is no --actor, so the attacker's writes would make holds."""
        words = ["backup", "revert", *self.archive, "--from", start, "--to", end or backups.now(), "--no-holds"]
        self.wait()
        return words

    def put(self, resource):
        assert served(lambda: self.server.put(f"{resource['resourceType']}/{resource['id']}", resource)).status in (200, 201)


@pytest.fixture(scope="module", params=LONG_BASES)
def site(request, module_clusters):
    made = Site(module_clusters, request.param)
    yield made
    made.close()


def actions(result):
    return {record["key"]: record["action"] for record in result["records"]}


def test_subscriptions_are_reverted_before_any_record(site):
    server = site.server
    assert write(server, "victim", "Elm")
    expect(201, subscribe(server, "honest", site.honest, "Elm"))
    wait_for_status(server, "honest", "active")
    start = backups.now()
    for name in ("Subscription/honest", "Patient/victim"):
        expect(204, server.request("DELETE", name))
    expect(201, subscribe(server, "edited", site.intruder, "Oak"))
    created = expect(201, subscribe(server, "planted", site.intruder, "Elm"))["meta"]["lastUpdated"]
    wait_for_status(server, "planted", "active")
    expect(200, subscribe(server, "edited", site.intruder, "Elm"))
    revert = site.reverting(start, (datetime.fromisoformat(created) + timedelta(milliseconds=1)).isoformat())
    assert actions(site.cluster.json(*revert, "--dry-run", "--prefix", "Patient/")) == {
        "Patient/victim": "restore", "Subscription/edited": "switch off", "Subscription/planted": "switch off"}
    done = site.cluster.json(*revert)
    wait_for_delivery(site.honest, "victim")
    assert not site.intruder.requests
    expect(410, server.get("Subscription/planted"))
    assert wait_for_status(server, "edited", "off") and actions(done) == {"Subscription/edited": "switch off"}
    if site.base == "fhir":
        entries = expect(200, server.get("_history?_count=20"))["entry"]
        names = [entry["request"]["url"] for entry in entries]
        assert names.index("Patient/victim") < min(names.index("Subscription/edited"), names.index("Subscription/planted"))
    site.wait()
    again = site.cluster.json(*revert, "--plan", done["plan"])
    assert (again["restored"], again["deleted"], again["amended"]) == (0, 0, 0)


def test_a_transaction_is_reverted_whole_on_request_and_never_silently_in_part(site):
    def basic(name, text):
        return {"resourceType": "Basic", "id": name, "code": {"text": text}, "subject": {"reference": "Patient/whole"}}

    def transact(text, *names):
        entries = [{"request": {"method": "PUT", "url": f"Basic/{name}"}, "resource": basic(name, text)} for name in names]
        expect(200, site.server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))

    def texts():
        return [expect(200, site.server.get(f"Basic/{name}"))["code"]["text"] for name in "abcd"]

    transact("old", *"abcd")
    start = backups.now()
    transact("bad", *"ab")
    transact("bad", *"cd")
    end = backups.now()
    site.put(basic("d", "later"))
    revert = site.reverting(start, end)
    assert "only part of 1 transaction," in site.cluster.run(*revert, "--dry-run", "--prefix", "Basic/a", code=0).stderr
    done = site.cluster.json(*revert, "--whole-transactions")
    assert (done["partial_transactions"], texts()) == (0, ["old", "old", "bad", "later"])
    assert (site.cluster.json(*revert)["partial_transactions"], texts()) == (1, ["old", "old", "old", "later"])


def test_unique_values_stay_unique_and_orphans_are_named(site):
    def observation(name):
        return {"resourceType": "Observation", "id": name, "status": "final", "code": {"text": "x"}, "subject": {"reference": "Patient/z"}}

    for resource in (UNIQUE, *(numbered(name, name) for name in "abcd")):
        site.put(resource)
    start = backups.now()
    for name, number in ("ax", "ba", "ab", "cy", "dw", "zd"):
        site.put(numbered(name, number))
    site.put(observation("forged"))
    if site.base == "fhir":
        assert site.cluster.client(keyspace="fhir").delete(b"$unique")["deleted"] == 1
    end = backups.now()
    site.put(numbered("later", "c"))
    site.put(observation("honest"))
    revert = site.reverting(start, end)
    plan = site.cluster.json(*revert, "--dry-run")
    done = site.cluster.json(*revert, "--plan", plan["plan"])
    assert [expect(200, site.server.get(f"Patient/{name}"))["identifier"][0]["value"] for name in "abcd"] == list("abyd")
    assert actions(done) == {"Patient/c": "keep: duplicate"}
    assert plan["orphans"] == done["orphans"] == [{"keyspace": site.base, "key": "Observation/honest", "refers_to": "Patient/z"}]
    expect(409, served(lambda: site.server.put("Patient/copy", numbered("copy", "a"))))


def test_a_kept_record_gets_its_restriction_back(site):
    def labelled(name, code, **more):
        label = {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": code}
        # Only an update that names the version removes its label.
        stored = served(lambda: site.server.get(f"Patient/{name}"))
        version = {"If-Match": f'W/"{json.loads(stored.body)["meta"]["versionId"]}"'} if stored.status == 200 else {}
        patient = {"resourceType": "Patient", "id": name, "meta": {"security": [label]}, **more}
        assert served(lambda: site.server.put(f"Patient/{name}", patient, **version)).status in (200, 201)

    # Before, in and after the period.
    labels = {"exposed": "RUU", "lowered": "VRR", "lifted": "RRU"}
    times = []
    for index, more in enumerate(({}, {"birthDate": "1900"}, {"birthDate": "1900", "gender": "other"})):
        for name, codes in labels.items():
            labelled(name, codes[index], **more)
        times.append(backups.now())
    revert = site.reverting(*times[:2])
    lines = site.cluster.json("backup", "impact", *site.archive, "--from", times[0], "--to", times[1])["lines"]
    assert {line["patient"] for line in lines if line["description"] == "not undone, check the record: patient changed: birthDate"} == set(labels)
    assert site.cluster.json(*revert)["amended"] == 2
    found = [expect(200, site.server.get(f"Patient/{name}")) for name in labels]
    assert [label["code"] for each in found for label in each["meta"]["security"]] == list("RVU")
    assert {each["gender"] for each in found} == {"other"}


def test_a_deleted_patient_who_came_and_went_gets_her_restriction_back(site):
    patient, label = {"resourceType": "Patient", "id": "gone"}, {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}
    site.put(patient | {"meta": {"security": [label]}})
    expect(204, site.server.request("DELETE", "Patient/gone"))
    start = backups.now()
    site.put(patient)
    expect(200, site.server.post("Patient/gone/$meta-delete", {"resourceType": "Parameters", "parameter": [{"name": "meta", "valueMeta": {"security": [label]}}]}))
    expect(204, site.server.request("DELETE", "Patient/gone"))
    site.cluster.ok(*site.reverting(start))
    expect(410, site.server.get("Patient/gone"))
    site.put(patient)
    assert expect(200, site.server.get("Patient/gone"))["meta"].get("security") == [label]


def test_a_forged_cancellation_goes_and_later_steps_stay(site):
    eps, pharmacy = eps_client.EPS(site.node), eps_client.pharmacy()
    held, both, finished = (eps_client.new(items=2) for _ in range(3))
    repeat = eps_client.new(repeats=1)
    eps.ok(held.order(), both.order(), finished.order(), repeat.order(), repeat.release(pharmacy))
    start = backups.now()
    eps.ok(held.cancel(1), both.cancel(1), finished.cancel(1))
    assert eps_client.outcome(eps.send(repeat.cancel()))[1] == "R-0002"
    end = backups.now()
    eps.ok(held.release(pharmacy), both.cancel(0), finished.release(pharmacy), finished.dispense(pharmacy, ["0001"]))
    assert eps.send(repeat.dispense(pharmacy)).status == 200
    said = site.ctl.ok(*site.reverting(start, end), *backups.endpoints(site.cluster))
    assert [eps.statuses(each.id) for each in (held, both, finished, repeat)] == ["0002", "0001", "0006", "0006 0001"]
    eps.ok(held.dispense(pharmacy))
    assert eps_client.item_codes(eps_client.orders(eps.send(both.release(pharmacy)))[0]) == ["0005", "0008"]
    assert "prescription item cancelled: 4" in said.stderr and "orphan" not in said.stdout
    assert [finished.id[:-1] in line for line in said.stderr.splitlines() if "prescribed again" in line] == [True]


@pytest.mark.full
def test_a_forged_cancellation_before_its_order_goes(site):
    eps = eps_client.EPS(site.node)
    alone, ordered, both = (eps_client.new(items=2) for _ in range(3))
    start = backups.now()
    assert [eps_client.outcome(eps.send(each.cancel(1)))[1] for each in (alone, ordered, both)] == ["R-0008"] * 3
    end = backups.now()
    assert "The item is cancelled" in str(eps.send(ordered.order()).json)
    assert eps_client.outcome(eps.send(both.cancel(0)))[1] == "R-0008"
    site.ctl.ok(*site.reverting(start, end), *backups.endpoints(site.cluster))
    eps.ok(alone.order())
    assert str(eps.send(both.order()).json).count("The item is cancelled") == 1
    released = [eps_client.orders(eps.send(each.release(eps_client.pharmacy())))[0] for each in (alone, ordered, both)]
    assert [eps_client.item_codes(each) for each in released] == [["0008", "0008"], ["0008", "0008"], ["0005", "0008"]]


def test_the_impact_is_reported_and_undone_requests_can_be_repeated(site, folder):
    eps, scr, pharmacy = eps_client.EPS(site.node), SCR(site.node), eps_client.pharmacy()
    prescription, other = eps_client.new(), people.number()
    number = prescription.patient
    registered = {"resourceType": "Patient", "id": number, "generalPractitioner": [{"identifier": {"value": "A12345"}}]}
    expect(201, at(site.node, "fhir").put(f"Patient/{number}", registered))
    eps.ok(prescription.order())
    start = backups.now()
    undone, kept = ((summaries.upload(each), {"X-Request-ID": new_id()}) for each in (number, other))
    for request in (undone, kept):
        scr.upload(*request).ok(201)
    scr.permit(number, "No").ok(201)
    eps.ok(prescription.release(pharmacy), prescription.dispense(pharmacy))
    end = backups.now()
    latest = scr.add(other, summaries.id_of(kept[0]))
    scr.permit(other, "Ask").ok(201)
    site.cluster.ok(*site.reverting(start, end), "--prefix", "Consent/")
    site.cluster.ok(*site.reverting(start, end), "--prefix", "DocumentReference/")
    for request in (undone, kept):
        scr.upload(*request).ok(201)
    assert (scr.latest_id(number), scr.latest_id(other)) == (summaries.id_of(undone[0]), latest)

    impact = ["backup", "impact", *site.archive]
    report = site.ctl.json(*impact, "--to-time", start, "--exclude", f"{end}..", "--out", folder / "impact")
    assert report == json.loads((folder / "impact/all.json").read_text())
    assert report["totals"] == {"patients": 2, "organisations": {"A12345": 3, "Y99999": 2, pharmacy: 2}, "unassigned": 2}
    sent = {path.stem: [row["description"] for row in csv.DictReader(path.read_text("utf-8-sig").splitlines())]
            for path in (folder / "impact/organisations").iterdir()}
    dispensed = f"prescription dispensed: {prescription.id}: Amoxicillin 250mg capsules (Item fully dispensed)"
    assert (sent[pharmacy][-1], sent["A12345"][-1]) == (dispensed, "SCR opt-out")
    table = site.cluster.ok(*impact, "--from", start, "--to", end)
    assert dispensed in table and {other in line for line in table.splitlines() if "not undone, check" in line} == {True}


@pytest.mark.full
def test_a_restored_cluster_lacks_the_later_changes(site, clusters):
    def store(value, *names):
        for name in names:
            site.cluster.ok("put", name, value)
            assert write(site.server, name, value)

    store("good", "k1", "k2", "k3")
    start = backups.now()
    store("bad", "k1", "k2", "k3", "k4")
    restored_to = backups.now()
    store("worse", "k2")
    site.cluster.ok("del", "k4")
    end = backups.now()
    store("lost", "k1", "k2")
    revert, target = [*site.reverting(start, end), "--restored-cluster"], clusters.serving(nodes=1)
    said = site.ctl.ok("backup", "restore", *site.archive[1:], *backups.endpoints(target), "--to-time", restored_to).stderr
    target.ok("put", "k3", "newer")
    done = target.json(*revert)
    assert (done["restored"], done["deleted"], actions(done)) == (5, 2, {"k3": "keep: changed later"})
    assert [each["value"] for key in (b"k1", b"k2") for each in target.client().get(key)["kvs"]] == [b"good"] * 2
    assert target.json(*revert, "--plan", done["plan"])["unchanged"] == 7
    assert "this restore undoes 7 changes" in said


def test_a_write_that_is_dated_before_the_end_of_the_archive_but_follows_it_is_reverted(clusters):
    """The archiver's clock is as far ahead of the keyspace's leader as the cluster tolerates."""
    cluster = clusters.new()
    faults, identity = Faults(cluster), clusters.folder / "identity.txt"
    archive = ["--repository", clusters.folder / "repository", "--identity", identity]
    cluster.serve()
    for name in ("one", "two"):
        cluster.ok("keyspace", "create", name, "--replicas", 1)
    cluster.ok("backup", "enable", *archive[:2], "--recipient", backups.make_identity(identity), "--archive-interval", "3s")
    archiver = cluster.leader("system")
    name = next(name for name in ("one", "two") if cluster.leader(name) is not archiver)
    third = next(node for node in cluster.nodes if node not in (archiver, cluster.leader(name)))
    cluster.ok("put", "--keyspace", name, "allergy", "latex")
    backups.wait_archived(Spinectl(clusters.binaries), cluster)

    def archived():
        return cluster.json("backup", "status", at=archiver)["archived_through"]

    start = backups.now()
    with faults.skew(third, 0.49), faults.skew(archiver, 0.98):
        # None comes if the archiver moves to another member. The revert must then be right all the same.
        with suppress(TimeoutError):
            processes.wait_until("a segment that ends in the future", lambda: backups.seconds_between(backups.now(), archived()) > 0, 10, pause=0.02)
        cluster.ok("put", "--keyspace", name, "allergy", "none")
        end = backups.now()
    processes.wait_until("the end of the period", lambda: backups.seconds_between(end, archived()) > 0, 60)
    revert = ["backup", "revert", *archive, "--from", start, "--to"]
    done = cluster.run(*revert, end, code=0)
    assert "done: 1 restored" in done.stdout and "may lack" not in done.stderr, done
    assert "latex" in cluster.run("get", "--keyspace", name, "allergy", code=0).stdout

    processes.wait_until("ten seconds after the period", lambda: backups.seconds_between(end, archived()) > 10, 60)
    last = archived()
    cluster.ok("backup", "disable")
    spinectl, impact = Spinectl(clusters.binaries), ["backup", "impact", *archive, "--from", start, "--to"]
    assert "may lack the period's last writes" in spinectl.fails(*impact, last)
    assert "may lack" not in spinectl.ok(*impact, end).stderr
    assert "may lack the period's last writes (backups are disabled)" in cluster.run(*revert, last, "--dry-run", code=0).stderr


@pytest.mark.full
def test_wrong_requests_for_a_report_are_refused(site):
    impact, now = ["backup", "impact", *site.archive], backups.now()
    for words, cause in (
            ([], "give either"), (["--from", now], "give either"), (["--latest", "--actor", "a"], "is for a revert"),
            (["--latest", "--exclude", "a"], "FROM..TO"), (["--latest", "--keyspace", "absent"], "no keyspace absent"),
            (["--latest", "--out", site.archive[-1]], "cannot create"), (["--to-time", "2099-01-01T00:00:00Z"], "unreachable")):
        said = site.ctl.run(*impact, *words)
        assert said.returncode != 0 and cause in said.stderr, said
    assert site.ctl.ok(*impact, "--latest", "--csv").stdout.count("\n") == 1
