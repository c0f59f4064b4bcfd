"""Partitioned FHIR bases with the other features (docs/reference/fhir-bases.md)."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery, wait_for_status
from Harness.calls import PATIENCE, eventually
from Harness.checks import check, sized
from Harness.cluster import PARTITIONED as BASE
from Keyspaces.fhir_bases_test import PROFILE, at, expect, patient, profile, search, served, write
from Keyspaces.fhir_rules_test import UNIQUE, numbered
from Keyspaces.support import DOCTOR_SKIPS, placements, wait_placed
from lib import auth, backups, reindexing
from NHS import events, people
from NHS.clients import PDS

NAMES = [f"p{number:02}" for number in range(12)]


def allergy(name, text="nuts"):
    return {"resourceType": "AllergyIntolerance", "id": f"a-{name}", "patient": {"reference": f"Patient/{name}"}, "code": {"text": text},
            "clinicalStatus": {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "code": "active"}]}}


def fill(server, names=NAMES):
    for name in names:
        write(server, name, "Ash")
        expect(201, served(lambda name=name: server.put(f"AllergyIntolerance/a-{name}", allergy(name))))


def assert_whole(server):
    assert search(server, "Patient?family=ash&_sort=-_id&_count=5") == NAMES[::-1]
    for name in NAMES:
        assert search(server, f"AllergyIntolerance?patient={name}") == [f"a-{name}"]
        assert expect(200, server.get(f"AllergyIntolerance/a-{name}"))["code"]["text"] == "nuts"


@pytest.fixture
def receiver():
    with Receiver() as made:
        yield made
        made.shutdown()


def test_a_base_serves_through_every_member(sites, receiver):
    site = sites(["--fhir-subscription-hosts", receiver.address])
    site.ok("keyspace", "create", BASE, "--partitions", 6, "--replicas", 1)
    wait_placed(site, "the partitions", lambda counts: list(counts.values()) == [2, 2, 2])
    users = auth.Users(site, site.binaries)
    users.add_role("clerk", auth.READWRITE, b"", BASE)
    users.add("clerk", "clerk")
    users.add("stranger")
    root = site.ctl(environment=users.ctl("root").environment)
    root.ok("audit", "set", "all", "--keyspace", BASE)
    servers = [at(node, BASE, users.token("clerk")) for node in site.nodes]
    with check("a Subscription covers all partitions"):
        expect(201, served(lambda: subscribe(servers[0], "s", receiver, "ash")))
        fill(servers[1])
        for name in NAMES:
            wait_for_delivery(receiver, name)
        assert sorted(receiver.accepted()) == NAMES
        receiver.status = 500
        write(servers[0], NAMES[0], "Ash")
        assert wait_for_status(servers[0], "s", "error")["error"].startswith("Partition ")
        assert expect(200, servers[0].get("Subscription/s/_history"))["total"] == 3
        receiver.status = 200
        wait_for_status(servers[0], "s", "active")
    with check("one set of permissions and audit settings applies"):
        assert_whole(servers[2])
        expect(401, at(site.nodes[0], BASE).get("Patient"))
        expect(403, at(site.nodes[0], BASE, users.token("stranger")).get("Patient"))
        site.ctl(environment=users.ctl("stranger").environment).fails("get", "Patient/p01", "--keyspace", f"{BASE}.1", saying="denied")
        found = eventually("the entries", lambda: len(entries := root.json("audit", "search", "--patient", "p05")) >= 6 and entries)
        assert {(entry["keyspace"], entry["actor"]) for entry in found} == {(BASE, "clerk")} and len(found) == 6, found
    with check("a transaction spans the members"):
        entries = [{"resource": allergy(name), "request": {"method": "PUT", "url": f"AllergyIntolerance/a-{name}"}} for name in NAMES]
        with ThreadPoolExecutor() as pool:
            bundles = list(pool.map(lambda server: expect(200, served(lambda: server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))), servers))
        for bundle in bundles:
            versions = [expect(200, servers[0].get(entry["response"]["location"].rpartition(f"{BASE}/")[2])) for entry in bundle["entry"]]
            assert len({version["meta"]["lastUpdated"] for version in versions}) == 1
    with check("definitions apply at every member once they are acknowledged"):
        expect(201, servers[0].put("StructureDefinition/born", profile("birthDate")))
        for server in servers:
            expect(422, server.post("Patient", patient("x", "Oak", meta={"profile": [PROFILE]})))
        expect(201, servers[0].put("SearchParameter/number", UNIQUE))
        statuses = [server.post("Patient", numbered("x", 1) | {"name": [{"family": "Oak"}]}).status for server in servers]
        assert statuses == [201, 409, 409]
        reindexing.wait_complete(servers[1], PATIENCE)
        assert len(search(servers[1], "Patient?number=urn:n%7C1")) == 1
    with check("what would bypass the partitioning is refused"):
        root.fails("del", "Patient/p01", "--keyspace", f"{BASE}.1", saying="partitioned FHIR base")
        root.fails("get", "Patient/p01", "--keyspace", BASE, saying="partitioned FHIR base")
        root.fails("del", "Patient/p01", "--keyspace", "fhir.1", saying="fhir.1")
        root.fails("shard", "split", BASE, "--at", "m", saying="are fixed")
    with check("a move keeps the audit settings"):
        root.ok("keyspace", "create", "fhir-old")
        root.ok("audit", "set", "reads", "--keyspace", "fhir-old")
        root.ok("keyspace", "partition", "fhir-old", "--into", "fhir-new", "--partitions", 2)
        assert "fhir-new" in root.json("audit", "status")["reads"]
    with check("a lost member fails the requests that need its partitions, and no others"):
        holder = root.json("keyspace", "show", BASE)["shards"][0]["replicas"][0]["name"]
        lost = next(node for node in site.nodes if node.name == holder)
        server = servers[site.nodes.index(lost) - 1]
        site.kill([lost])
        site.wait_serving([node for node in site.nodes if node is not lost])
        statuses = {name: server.get(f"AllergyIntolerance?patient={name}").status for name in NAMES}
        assert set(statuses.values()) == {200, 503}
        write(server, min(statuses, key=statuses.get), "Ash")
        assert f"partition {BASE}." in expect(503, server.get("Patient"))["issue"][0]["diagnostics"]
        eventually("the finding", lambda: any(
            "no majority" in finding["summary"] and f"{BASE}.1" in finding["keyspaces"]
            for finding in json.loads(root.run("doctor", "--skip", DOCTOR_SKIPS, "-o", "json").stdout)["findings"]))
        site.serve([lost])
        assert_whole(server)


def test_bundles_that_share_a_practitioner_are_imported(clusters, spinectl, folder):
    node = clusters.serving(nodes=1).use_base(BASE).nodes[0]
    (folder / "in").mkdir()

    def entry(number, resource):
        return {"fullUrl": f"urn:uuid:00000000-0000-4000-8000-{number:012}", "resource": resource,
                "request": {"method": "POST", "url": resource["resourceType"]}}

    doctor = entry(0, {"resourceType": "Practitioner", "active": True})
    for number in range(1, 9):
        own = entry(number, {"resourceType": "Patient", "generalPractitioner": [{"reference": doctor["fullUrl"]}]})
        (folder / "in" / f"{number}.json").write_text(json.dumps({"resourceType": "Bundle", "type": "transaction", "entry": [own, doctor]}))
    lines = [patient(name, "Ash") for name in NAMES] + [patient("bad", "Ash", gender="x")] + [allergy(name) for name in NAMES]
    (folder / "in" / "all.ndjson").write_text("\n".join(map(json.dumps, lines)))
    result = spinectl.run("fhir", "import", folder / "in", "--url", node.fhir)
    assert result.returncode == 1 and "all.ndjson:13" in result.stdout + result.stderr, result
    assert_whole(at(node, BASE))
    assert len(search(at(node, BASE), "Patient?general-practitioner.active=true")) == 8


@pytest.mark.parametrize("way", ["created by the move", pytest.param("created before", marks=pytest.mark.full)])
def test_a_base_serves_during_its_move_and_keeps_its_letters(clusters, spinectl, folder, receiver, way):
    flags = ["--fhir-base-url", "https://spine.example/fhir", "--fhir-subscription-hosts", receiver.address]
    site = clusters.serving(nodes=1, flags=flags)
    node, identity = site.nodes[0], folder / "identity.txt"
    old, new, subject = at(node, "fhir-old"), at(node, BASE), {"reference": "Patient/p"}
    move = ["keyspace", "partition", "fhir-old", "--into", BASE, "--partitions", 4, "--replicas", 1]

    def store(server, *resources):
        entries = [{"resource": one, "request": {"method": "PUT", "url": f"{one['resourceType']}/{one['id']}"}} for one in resources]
        expect(200, server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))

    def medicines(status):
        for name in "abcd":
            yield {"resourceType": "Medication", "id": name, "code": {"text": status}}
            yield {"resourceType": "MedicationStatement", "id": name, "status": status, "subject": subject,
                   "medicationReference": {"reference": f"Medication/{name}"}}

    def has_letter(server):
        return "letter" in [entry["resource"]["id"] for entry in expect(200, served(lambda: server.get("Patient/p/$everything")))["entry"]]

    site.ok("keyspace", "create", "fhir-old", "--replicas", 1)
    expect(201, served(lambda: subscribe(old, "s", receiver, "ash")))
    write(old, "p", "Ash")
    store(old, *medicines("active"), {"resourceType": "Binary", "id": "letter", "contentType": "text/plain"},
          {"resourceType": "DocumentReference", "id": "d", "status": "current", "subject": subject,
           "content": [{"attachment": {"url": "https://spine.example/fhir-old/Binary/letter"}}]})
    eventually("a saved position", lambda: "subRevision" in site.ok("get", "$subscription/s", "--keyspace", "fhir-old"))
    if way == "created before":
        site.ok("keyspace", "create", *move[4:])
    site.ok("backup", "enable", "--repository", folder / "repository", "--recipient", backups.make_identity(identity), "--archive-interval", "1s")
    backups.wait_archived(spinectl, site)
    with check("every acknowledged write arrives"), ThreadPoolExecutor() as pool:
        moving, written = pool.submit(site.run, *move), 0
        while not moving.done() and written < sized(150, 3000) and old.post("Patient", patient("x", "Oak")).status == 201:
            written += 1
        result = moving.result()
        assert result.returncode == 0, result.stderr
        assert expect(200, new.get("Patient?family=oak&_summary=count"))["total"] == written
    with check("the record is whole, and can be changed"):
        assert has_letter(new)
        store(new, *medicines("stopped"))
        write(new, "later", "Ash")
        wait_for_delivery(receiver, "later")
    with check("the old name is not used again"):
        site.ok("keyspace", "delete", "fhir-old", "--confirm", "fhir-old")
        site.refuses("keyspace", "create", "fhir-old", "--replicas", 1, saying="choose another name")
    with check("a restore keeps the letter"):
        backups.wait_archived(spinectl, site)
        site.ok("backup", "restore", folder / "repository", "--identity", identity, "--latest", "--keyspace", BASE, "--as", "fhir-past")
        assert has_letter(at(node, "fhir-past"))


@pytest.mark.full
def test_a_base_is_moved_and_recovered(clusters, spinectl, folder):
    site = clusters.serving(nodes=sized(1, 3))
    repository, identity = folder / "repository", ["--identity", folder / "identity.txt"]
    old, server = at(site.nodes[0], "fhir"), at(site.nodes[0], BASE)
    fill(old)
    write(old, "gone", "Oak")
    expect(204, old.request("DELETE", "Patient/gone"))
    site.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity[1]), "--archive-interval", "1s")
    backups.wait_archived(spinectl, site)

    def history(base):
        return [(entry.get("resource"), entry["response"]) for entry in expect(200, served(lambda: base.get("_history?_count=100")))["entry"]]

    with check("a move keeps ids and history, and can be repeated or undone"):
        expected, move = history(old), ["keyspace", "partition", "fhir", "--into", BASE]
        size = ["--partitions", 4, "--replicas", len(site.nodes)]
        site.ok(*move, *size)
        site.refuses("keyspace", "partition", BASE, "--into", "fhir-more", *size, saying="cannot change")
        expect(503, old.put("Patient/late", patient("late", "Oak")))
        site.refuses(*move, "--undo", saying="delete it first")
        site.ok("keyspace", "delete", BASE, "--confirm", BASE)
        site.ok(*move, "--undo")
        assert history(old) == expected
        eventually("the deletion", lambda: not placements(site))
        assert site.json(*move, *size)["versions"] == site.json(*move, *size)["versions"] == len(expected)
        assert history(server) == expected
        reindexing.wait_complete(server, PATIENCE)
        assert_whole(server)
        expect(410, server.get("Patient/gone"))
    backups.wait_archived(spinectl, site)
    with check("diff and revert cover all partitions"):
        start = backups.now()
        for name in NAMES:
            expect(200, server.put(f"AllergyIntolerance/a-{name}", allergy(name, "none")))
            expect(204, server.request("DELETE", f"Patient/{name}"))
        fill(server, ["forged"])
        time.sleep(0.05)
        period = ["--from", start, "--to", backups.now(), *identity]
        backups.wait_archived(spinectl, site)
        counts = site.json("backup", "diff", start, "latest", *identity, "--keyspace", BASE)["counts"]
        assert [(one["keyspace"], one["added"], one["changed"], one["removed"]) for one in counts] == [(BASE, 1, 12, 0), (BASE, 1, 0, 12)]
        timeline = site.run("backup", "timeline", *identity, "--keyspace", BASE, "-o", "json").stdout
        assert "AllergyIntolerance" in timeline and "$at" not in timeline
        assert site.json("backup", "revert", *period, "--plan", site.json("backup", "revert", *period, "--dry-run")["plan"])["restored"] == 24
        # No exclusion names the undone writes as forged, so their patients are marked.
        assert "out of date" in str(expect(200, server.get(f"AllergyIntolerance?patient={NAMES[0]}")))
        site.ok("backup", "holds", "clear", "--marks", "--all")
        assert_whole(server)
    backups.wait_archived(spinectl, site)
    with check("a drill and a restore beside the original have every resource"):
        spinectl.ok("backup", "drill", "run", "--repository", repository, *identity, "--report-dir", folder / "report")
        assert f"FHIR searches of {BASE}" in (folder / "report" / "report.json").read_text()
        site.ok("backup", "restore", repository, *identity, "--to-time", start, "--keyspace", BASE, "--as", "fhir-past", "--no-holds")
        assert_whole(at(site.nodes[0], "fhir-past"))
        reindexing.wait_complete(at(site.nodes[0], "fhir-past"), PATIENCE)
        assert_whole(at(site.nodes[0], "fhir-past"))


def test_pds_serves_from_a_partitioned_base(clusters, spinectl, receiver):
    site = clusters.serving(nodes=1, flags=["--pds-base", BASE, "--fhir-subscription-hosts", receiver.address])
    node, pds = site.nodes[0], PDS(site.nodes[0])
    assert pds.read("9990000018").status == 408
    site.use_base(BASE)
    write(at(node, "fhir"), "9990000026", "Ash")
    write(at(node, BASE), "9990000018", "Ash")
    assert [pds.read(number).status for number in ("9990000018", "9990000026")] == [200, 404]
    spinectl.ok("pds", "block", "add", "9992000000-9992099999", "--url", node.fhir)
    events.Subscriber(node).subscribe(f"http://{receiver.address}/in")
    bodies = [people.registration() for _ in range(4)]
    numbers = {pds.create(body).ok(201).json["id"] for body in bodies}
    assert len(numbers) == 4 and all("SINGLE_MATCH" in json.dumps(pds.create(body).json) for body in bodies)
    eventually("their events", lambda: {event["subject"] for event in events.received(receiver)} == numbers)


@pytest.mark.full
@pytest.mark.parametrize("size", [1, 3])
def test_pollers_beside_writers_miss_nothing(clusters, size):
    servers = [at(node, BASE) for node in clusters.serving(nodes=3).use_base(BASE).nodes * 3]
    queries = ["Flag?_sort=_lastUpdated&_count=20&_lastUpdated=ge", "Flag?_sort=_lastUpdated&_count=20&_lastUpdated=gt", "Flag/_history?_count=20&_since="]
    rounds = 60 // size

    def create(writer):
        for number in range(rounds):
            flags = [{"resourceType": "Flag", "status": "active", "code": {"text": f"{writer}-{number}"},
                      "subject": {"reference": f"Patient/p{writer}-{number}-{part}"}} for part in range(size)]
            entries = [{"resource": flag, "request": {"method": "POST", "url": "Flag"}} for flag in flags]
            expect(200, served(lambda entries=entries: servers[3 + writer].post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})))

    def poll(server, query):
        seen, newest, is_last = set(), "2000-01-01T00:00:00Z", False
        while not is_last:
            is_last, path, flags = all(writer.done() for writer in writers), query + newest, []
            while path:
                page = expect(200, served(lambda path=path: server.get(path)))
                flags += [entry["resource"] for entry in page.get("entry", [])]
                path = next((link["url"].partition(f"{BASE}/")[2] for link in page["link"] if link["relation"] == "next"), None)
            times, texts = [flag["meta"]["lastUpdated"] for flag in flags], [flag["code"]["text"] for flag in flags]
            assert times == sorted(times, reverse="_history" in query)
            assert all(texts.count(text) == size for text in texts)
            seen.update(texts)
            newest = max([newest, *times])
        return len(seen)

    with ThreadPoolExecutor(9) as pool:
        writers = [pool.submit(create, writer) for writer in range(6)]
        counts = list(pool.map(poll, servers, queries))
        for writer in writers:
            writer.result()
    assert counts == [6 * rounds] * 3
