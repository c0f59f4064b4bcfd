"""Other bases look people up while PDS's base has no majority (docs/decisions/0061-identity-records.md)."""

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Keyspaces.fhir_bases_test import at, expect, search, served
from Keyspaces.support import placements, wait_placed
from NHS import people

PDS, ALLERGIES = "fhir-pds", "fhir"


@pytest.mark.full
@pytest.mark.parametrize("partitions", [[], ["--partitions", 2]], ids=["plain", "partitioned"])
def test_a_merge_is_followed_without_a_majority(sites, partitions):
    site = sites(["--pds-base", PDS])
    # The storage member then has the fewest replicas, and gets the next one.
    site.ok("keyspace", "create", "notes")
    storage = site.add_storage("z1")
    site.wait_serving([storage])
    site.ok("keyspace", "create", PDS, *partitions)
    placed = wait_placed(site, "the replicas")
    assert any(storage.name in members for name, members in placed.items() if name.startswith(PDS)), placed
    # The voters keep their majority, and so does the other base.
    lost = next(node for node in site.founders if node.zone != "z1")
    pds, allergies = at(storage, PDS), at(storage, ALLERGIES)
    pairs = [(people.number(), people.number()) for _ in range(4)]
    for former, current in pairs:
        link = [{"type": "replaced-by", "other": {"reference": f"Patient/{current}"}}]
        allergy = {"resourceType": "AllergyIntolerance", "id": former, "patient": {"reference": f"Patient/{former}"},
                   "clinicalStatus": {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "code": "active"}]}}
        for server, resource in ((pds, {"resourceType": "Patient", "id": current}), (allergies, allergy),
                                 (pds, {"resourceType": "Patient", "id": former, "link": link})):
            expect(201, served(lambda server=server, resource=resource: server.put(f"{resource['resourceType']}/{resource['id']}", resource)))
    site.kill([storage, lost])
    eventually("the loss", lambda: not any(members.get(node.name, {}).get("reachable")
                                           for members in placements(site).values() for node in (storage, lost)))
    assert at(site.founders[0], PDS).get("Patient").status == 503
    for node in (node for node in site.founders if node is not lost):
        with check("each remaining member finds the whole record"):
            for former, current in pairs:
                assert search(at(node, ALLERGIES), f"AllergyIntolerance?patient={current}") == [former]
    site.start([storage, lost])
