"""A damaged resource that was never indexed intact is left out of no result in silence (docs/fhir.md, "Large resources")."""

import shutil
import subprocess

import pytest
from Durability.integrity_test import ldb
from Harness.calls import eventually
from Harness.checks import check
from lib.demographics import NHS_NUMBER
from NHS import harness
from NHS import people as p
from NHS.clients import FHIR, NRL, PDS
from NHS.pointers import OURS, about, pointer
from Security.audit_defaults_test import crc32c

pytestmark = pytest.mark.skipif(not shutil.which("ldb"), reason="damaged resources: install rocksdb-tools")


def damage(cluster, texts, drops_index=True):
    """Alters the last character of a text in each resource, and has it indexed again. Returns the resources' revisions."""
    node = cluster.nodes[0]
    revisions = [FHIR(node).get(path)["meta"]["versionId"] for path in texts]
    assert not cluster.stop()
    for path, text in texts.items():
        # docs/formats/record-tables.md: `current`, keyspace 2, the key, its end. The row gets a right checksum again.
        row = "0x" + (b"\x01\x00\x00\x00\x02" + path.encode() + b"\x00\x01").hex()
        old = subprocess.check_output(["ldb", f"--db={node.data / 'state'}", "get", "--hex", row], text=True, timeout=120)
        new = bytes.fromhex(old.strip()[2:])[:-4].replace(text, text[:-1] + b"~", 1)
        ldb(node, "put", "--hex", row, "0x" + (new + crc32c(path.encode() + new).to_bytes(4, "little")).hex())
    if drops_index:
        ldb(node, "deleterange", "--hex", "0x0D00000002", "0x0D00000003")
    ldb(node, "compact")
    cluster.serve()
    if not drops_index:
        assert FHIR(node).request("POST", "$reindex").status == 202
    eventually("the findings", lambda: cluster.run("doctor").stdout.count("of fhir is damaged") == len(texts))
    return revisions


def test_no_lookup_misses_it_in_silence(clusters):
    cluster = harness.start(clusters)
    node = cluster.nodes[0]
    fhir, pds, nrl = FHIR(node), PDS(node), NRL(node, "producer", OURS)
    ada, ben, lost = p.patient(), p.patient("Baker", "Ben"), p.patient("Clarke", "Cy")
    ownerless = p.relative(ada["id"])
    flag = {"resourceType": "Flag", "id": "f", "status": "active", "code": {"text": "x"}, "identifier": [{"value": "f1"}],
            "subject": {"reference": f"Patient/{ada['id']}"}}
    for each in (ada, ben, lost, ownerless, flag):
        fhir.put(each)
    untagged, sound = (nrl.add(pointer(each["id"])) for each in (ada, ben))
    revisions = damage(cluster, {f"DocumentReference/{untagged}": b'"tag":[', f"RelatedPerson/{ownerless['id']}": b'"patient":{',
                                 "Flag/f": b'"identifier":[', f"Patient/{lost['id']}": b'"birthDate":"'})
    pointer_is, relative_is, flag_is, patient_is = (f"at revision {revision} is damaged" for revision in revisions)

    def create(resource, condition):
        return fhir.request("POST", resource["resourceType"], resource, {"If-None-Exist": condition})

    def trace(patient):
        return pds.search(f"family={patient['name'][0]['family']}&gender=female&birthdate=eq{patient['birthDate']}")

    with check("a resource that shows its patient fails only that patient's requests"):
        nrl.search(about(ada["id"])).error(500, naming=f"DocumentReference {pointer_is}")
        assert [each["resource"]["id"] for each in nrl.search(about(ben["id"])).ok().json["entry"]] == [sound]
        refused = create(flag, f"patient={ada['id']}&identifier=f1")
        assert refused.status == 500 and flag_is in refused.body.decode()
        assert create(flag | {"subject": {"reference": f"Patient/{ben['id']}"}}, f"patient={ben['id']}&identifier=f1").status == 201
    with check("a request that nothing rules out fails, and names it"):
        pds.related(ben["id"]).error(500, naming=f"RelatedPerson {relative_is}")
        refused = create(flag, "identifier=f2")
        assert refused.status == 500 and flag_is in refused.body.decode()
        trace(lost).error(500, naming=f"Patient {patient_is}")
    with check("other requests work, and a FHIR search warns"):
        assert trace(ben).ok().json["total"] == 1
        pds.read(ben["id"]).ok()
        assert create(p.patient("Dunn"), "family=Dunn").status == 201
        for search in (f"RelatedPerson?patient={ben['id']}", f"DocumentReference?subject:identifier={NHS_NUMBER}%7C{ben['id']}",
                       f"Patient?_id={ben['id']}&_revinclude=RelatedPerson:patient", f"Patient/{ben['id']}/$everything"):
            assert "may lack a stored resource that is damaged" in str(fhir.get(search))
    with check("a rewrite or a deletion ends it"):
        for resource, revision in ((ownerless, revisions[1]), (lost, revisions[3])):
            whole = resource | {"meta": {"versionId": revision}}
            rewritten = fhir.request("PUT", f"{whole['resourceType']}/{whole['id']}", whole, {"If-Match": f'W/"{revision}"'})
            assert rewritten.status == 200, rewritten
        assert fhir.request("DELETE", "Flag/f").status in (200, 204)
        pds.related(ben["id"]).ok()
        assert trace(lost).ok().json["total"] == 1
        assert create(flag | {"identifier": [{"value": "f2"}]}, "identifier=f2").status == 201


@pytest.mark.full
@pytest.mark.parametrize("drops_index", [False, True], ids=["indexed intact", "never indexed intact"])
def test_an_altered_nhs_number(clusters, drops_index):
    """The text still parses, so only the writer's entry can show whose pointer it is."""
    cluster, ada, ben = harness.start(clusters), p.patient(), p.patient("Baker", "Ben")
    fhir, nrl = FHIR(cluster.nodes[0]), NRL(cluster.nodes[0], "producer", OURS)
    for each in (ada, ben):
        fhir.put(each)
    damage(cluster, {f"DocumentReference/{nrl.add(pointer(ada['id']))}": f'"value":"{ada["id"]}'.encode()}, drops_index)
    assert [nrl.search(about(each["id"])).status for each in (ada, ben)] == [500, 500 if drops_index else 200]
