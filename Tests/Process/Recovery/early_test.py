"""A restored FHIR base serves by key and NHS number while its search index is still being sent."""

import json
from contextlib import closing
from typing import NamedTuple

import pytest
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from Harness.cluster import log
from lib import processes
from lib.fhir import Server
from lib.secured import SecuredCluster
from NHS import eps_client
from NHS import people as p
from NHS.clients import PDS
from Recovery.relay import kill_at, paused_at

BASE = "fhir-pds"
FLAGS = ["--pds-base", BASE, "--eps-base", BASE]
# A search examines up to 10,000 resources of a type without the index.
PATIENTS = 10_400
FIRST_PART = ("ApplyRestoreRows", 1, True)
SEARCHES = ["Patient?family=okafor&_sort=_id", "Patient?address-postalcode=LS1%206AE&_sort=_id", "Patient?gender=female&_sort=_id"]
UNIQUE = {"resourceType": "SearchParameter", "id": "one-id", "url": "urn:example:one-id", "name": "OneId", "status": "active",
          "description": "Unique identifiers", "code": "one-id", "base": ["Patient"], "type": "token", "expression": "Patient.identifier"}


class Backup(NamedTuple):
    restore: list
    plain: str
    removed: str
    survivor: str
    merged: str


def make_backup(site, partitions, padding=(), prepare=lambda node: None):
    """The restriction of `merged` also hides the address of `survivor`."""
    def patient(**elements):
        resource = p.full_patient(**elements)
        return resource | {"identifier": [{"system": p.NHS_NUMBER, "value": resource["id"]}]}

    plain, removed, survivor = patient(), patient(), patient()
    merged = patient(link=p.replaced_by(survivor["id"]), meta=p.security("R"))
    others = [{"resourceType": "Patient", "id": f"p{n}"} for n in range(PATIENTS * partitions)]
    others += [resource | {"id": f"r{n}"} for resource in padding for n in range(PATIENTS)]
    file, point, source = site.path("input").with_suffix(".ndjson"), site.path("point"), site.cluster(flags=FLAGS)
    file.write_text("\n".join(map(json.dumps, [UNIQUE, plain, removed, survivor, merged, *others])))
    source.ok("fhir", "load", file, "--base", BASE, "--replicas", 1, *(["--partitions", partitions] if partitions > 1 else []))
    unique = UNIQUE | {"extension": [{"url": "http://hapifhir.io/fhir/StructureDefinition/sp-unique", "valueBoolean": True}]}
    eventually("the unique parameter", lambda: send(source.nodes[0], "PUT", "SearchParameter/one-id", unique).status == 200)
    prepare(source.nodes[0])
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.kill()
    return Backup(["backup", "restore", point, *site.identity], *(each["id"] for each in (plain, removed, survivor, merged)))


@pytest.fixture(scope="module")
def backup(module_site):
    return make_backup(module_site, 1)


def send(node, method, path, body=None):
    with closing(Server(f"{node.fhir}-pds")) as server:
        return server.request(method, path, body)


def found(node, query):
    response = send(node, "GET", query)
    assert response.status == 200, response.body
    return [entry["resource"]["id"] for entry in json.loads(response.body).get("entry", []) if entry["search"]["mode"] == "match"]


def assert_waits(response):
    assert response.status == 503 and 1 <= int(response.headers["retry-after"]) <= 60, response
    assert "is being restored. That will take a" in (response.text if hasattr(response, "text") else response.body.decode())


def take_number(node, backup):
    return send(node, "PUT", "Patient/other", p.patient("Hussain", id="other", identifier=[{"system": p.NHS_NUMBER, "value": backup.plain}]))


def use_early(node, backup):
    pds = PDS(node)
    eventually("a PDS read", lambda: pds.read(backup.plain).status == 200)
    with check("reads follow merges and restrictions"):
        assert "address" in pds.read(backup.plain).ok().json
        assert "address" not in pds.read(backup.survivor).ok().json
        assert pds.read(backup.merged).ok().json["id"] == backup.survivor
    with check("writes by key"):
        pds.update(backup.plain, [p.replace("/gender", "male")]).ok()
        assert send(node, "PUT", f"Patient/{backup.removed}", p.patient("Adeyemi") | {"id": backup.removed}).status == 200
    with check("an NHS number stays with one person"):
        assert take_number(node, backup).status == 503
        assert pds.create(p.registration()).status == 503
    with check("what needs the index waits"):
        for query in SEARCHES:
            assert_waits(send(node, "GET", query))
        assert_waits(pds.search("family=Okafor&birthdate=eq1930-01-01"))
        assert send(node, "POST", f"Patient/{backup.removed}/$expunge").status == 503


def assert_complete(cluster, backup):
    for node in cluster.nodes:
        eventually("the index", lambda node=node: send(node, "GET", SEARCHES[0]).status == 200)
        assert found(node, SEARCHES[0]) == sorted([backup.plain, backup.survivor, backup.merged])
        assert found(node, "Patient?gender=male") == [backup.plain]
        assert found(node, "Patient?family=adeyemi") == [backup.removed]
        assert take_number(node, backup).status == 409
        assert "members hold different data" not in log(node)


def test_it_serves_before_its_index(site, backup):
    target = site.cluster(flags=FLAGS)
    with paused_at(site, target, FIRST_PART, backup.restore) as resume:
        use_early(target.nodes[0], backup)
        assert found(target.nodes[0], f"Patient?identifier={p.NHS_NUMBER}%7C{backup.plain}") == [backup.plain]
        resume()
    assert send(target.nodes[0], "GET", SEARCHES[0]).status == 200
    assert_complete(target, backup)


@pytest.mark.full
@pytest.mark.parametrize("follow", ["again", "nothing"])
def test_a_killed_spinectl(site, backup, follow):
    target = site.cluster(flags=FLAGS)
    kill_at(site, target, FIRST_PART, backup.restore)
    use_early(node := target.nodes[0], backup)
    if follow == "again":
        target.ok(*backup.restore)
    else:
        processes.wait_until("the leader's pass", lambda: "the restore has stopped sending" in log(node), 3 * PATIENCE, 0.5)
    assert_complete(target, backup)


@pytest.mark.full
def test_members_restart_meanwhile(site, backup):
    target = site.cluster(3, flags=FLAGS)
    with paused_at(site, target, FIRST_PART, backup.restore) as resume:
        use_early(target.nodes[1], backup)
        target.kill()
        target.start()
        target.leader()
        resume()
    assert_complete(target, backup)


@pytest.mark.full
def test_a_partitioned_base(site):
    backup, target = make_backup(site, 2), site.cluster(flags=FLAGS)
    kill_at(site, target, FIRST_PART, backup.restore)
    use_early(target.nodes[0], backup)
    target.ok(*backup.restore)
    assert_complete(target, backup)


@pytest.mark.full
def test_prescriptions_with_the_record_policy_and_the_audit_log(site):
    def order(node):
        eventually("the order", lambda: eps_client.EPS(node).send(ordered.order()).status == 200)

    ordered, new = eps_client.new(), eps_client.new()
    backup = make_backup(site, 1, [{"resourceType": "Task", "status": "draft", "intent": "order"}], order)
    target = site.clusters.new(SecuredCluster, nodes=1, tls=False, flags=FLAGS)
    target.start()
    target.wait_serving()
    node, root = target.nodes[0], target.ctl("root")
    kill_at(site, target, FIRST_PART, backup.restore)
    root.ok("audit", "set", "all", "--keyspace", BASE, *target.connection)
    target.enable_access_control({}, limits=False, two_person=False)
    token = target.fhir_token("spine/pds.worker spine/eps.tracker spine/eps.prescriber:Y99999 spine/eps.dispenser:FA001 spine/eps.dispenser:FA002", base=BASE)
    eps, pds = eps_client.EPS(node, token), PDS(node, token)
    with check("PDS"):
        assert "address" in pds.read(backup.plain).ok().json and "address" not in pds.read(backup.survivor).ok().json
        pds.update(backup.plain, [p.replace("/gender", "male")]).ok()
    with check("one pharmacy dispenses, once"):
        eps.ok(new.order(), ordered.release("FA001"))
        eps.send(ordered.release("FA002")).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER")
        eps.ok(ordered.dispense("FA001"))
        assert eps.send(ordered.dispense("FA001")).status == 400
        eps.ok(ordered.claim("FA001"))
        assert eps.statuses(ordered.id) == "0008"
    with check("a letter is not disclosed before its patient can be found"), closing(Server(f"{node.fhir}-pds", token=target.fhir_token(base=BASE))) as server:
        assert server.put("Binary/letter", {"resourceType": "Binary", "id": "letter", "contentType": "text/plain", "data": "QQ=="}).status == 201
        assert server.get("Binary/letter").status == 503
    assert eps.search(nhsNumber=new.patient).status == 503
    root.ok(*backup.restore, *target.connection)
    assert eps.search(nhsNumber=new.patient).ok().json["total"] == 1
    eventually("the audit entry", lambda: ordered.id in root.run("audit", "search", "--patient", ordered.patient, "--output", "json", *target.connection).stdout)
