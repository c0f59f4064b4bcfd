"""A resource is indexed whole, or its write is refused."""

import json
import re
import uuid

import pytest
from Clients.limits_test import metric
from FHIR.index_size_test import SECONDS, ids, serving, store
from Harness.checks import check
from Harness.cluster import BASES, LONG_BASES, log
from Harness.memory import within_memory
from lib import fhir, processes, reindexing
from NHS import people
from NHS.clients import PDS
from Recovery.support import Site

SYSTEM = "https://hospital.example/fhir/Id/patient-administration-system"
# Release 0.5.0 leaves it out of the index.
LARGE = {"resourceType": "Patient", "id": "large", "identifier": [{"system": SYSTEM, "value": f"{n:010}"} for n in range(60_000)]}
SMALL = {"resourceType": "Patient", "id": "small", "gender": "male"}
TOO_LARGE = {"resourceType": "Basic", "id": "b", "code": {"coding": [{"code": str(n)} for n in range(100_000)]}}


def resources_read(server, query, expected):
    response = server.get(query, Prefer="explain")
    assert ids(response) == expected, query
    return int(re.search(r"resources=(\d+)", response.headers["x-search-plan"])[1])


def is_indexed(server):
    """Whether a search finds LARGE, and a search for nobody does not read it."""
    assert ids(server.get("Patient?identifier=0000059999&_elements=id")) == ["large"]
    return resources_read(server, "Patient?identifier=nobody", []) == 0


def assert_brief_reads(node, patient):
    """A PDS read stays on its event loop only while it reads less than 64 KiB."""
    pds, before = PDS(node), metric(node, "spine_reads_on_loop_total")
    for _ in range(20):
        pds.read(patient["id"]).ok()
    assert metric(node, "spine_reads_on_loop_total") >= before + 10


@pytest.mark.parametrize("base", LONG_BASES)
def test_a_large_patient_costs_other_searches_nothing(clusters, base):
    with within_memory(clusters) as cluster:
        server, other = serving(cluster, base), people.patient()
        assert server.put("Patient/large", LARGE).status == 201
        assert is_indexed(server)
        if base == "fhir":
            assert server.put(f"Patient/{other['id']}", other).status == 201
            assert_brief_reads(cluster.nodes[0], other)


@pytest.mark.full
@pytest.mark.parametrize("base", BASES)
def test_too_many_terms_are_refused(clusters, base, tmp_path):
    cluster = clusters.serving(nodes=1)
    server, cause = serving(cluster, base), "100001 index terms, and the limit is 100000. Give it fewer values for 'code'"
    response = server.put("Basic/b", TOO_LARGE)
    assert response.status == 422 and cause in response.body.decode(), response
    entries = [{"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}} for each in (SMALL, TOO_LARGE)]
    with check("a transaction stores nothing"):
        response = server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})
        assert response.status == 422 and cause in response.body.decode(), response
        assert server.get("Patient/small").status == 404
    with check("a batch stores its other entries"):
        response = server.post("", {"resourceType": "Bundle", "type": "batch", "entry": entries})
        assert [entry["response"]["status"][:3] for entry in json.loads(response.body)["entry"]] == ["201", "422"]
    with check("a first load"):
        (tmp_path / "basic.ndjson").write_text(json.dumps(TOO_LARGE))
        cluster.refuses("fhir", "load", tmp_path / "basic.ndjson", "--base", "fhir-new", saying=cause)


@pytest.mark.full
def test_a_stored_patient_that_no_entry_holds_costs_others_nothing(clusters):
    """SearchParameters that come later take it beyond 24 MiB of terms."""
    cluster = clusters.serving(nodes=1)
    server, node, other = serving(cluster, "fhir"), cluster.nodes[0], people.patient()
    assert server.put(f"Patient/{other['id']}", other).status == 201
    huge = {"resourceType": "Patient", "id": "huge", "name": [{"given": [f"q{number}z" + "x" * 250 for number in range(5_000)]}]}
    revision = json.loads(server.put("Patient/huge", huge).body)["meta"]["versionId"]
    store(server, [{"resourceType": "SearchParameter", "id": f"s{name}", "url": f"urn:example:s{name}", "name": "Names", "status": "active",
                    "description": "Names", "code": f"s{name}", "base": ["Patient"], "type": "string", "expression": "Patient.name.given"}
                   for name in range(20)])
    reindexing.wait_complete(server, SECONDS)
    processes.wait_until("its outline", lambda: "cannot be indexed whole" in log(node), SECONDS, pause=1)
    with check("doctor names it"):
        said = " ".join(cluster.run("doctor").stdout.split())
        assert f"the Patient at revision {revision} of fhir is too large" in said
        assert "Patient/huge" in cluster.ok(*re.search("`spinectl (watch .*?)`", said)[1].split())[:100]
    with check("only the searches that it may match read it"):
        assert ids(server.get("Patient?given=q4999z&_elements=id")) == ["huge"]
        assert resources_read(server, "Patient?given=nobody", []) == resources_read(server, "Patient?identifier=nobody", []) == 0
        assert_brief_reads(node, other)


@pytest.mark.full
def test_the_largest_group_is_restored(clusters):
    site = Site(clusters)
    source, point = site.cluster(), site.path("point")
    server = serving(source, "fhir")
    members = [f"Device/{uuid.UUID(int=n * 7919 << 64)}-{'x' * 27}" for n in range(49_990)]
    group = {"resourceType": "Group", "id": "g", "type": "device", "actual": True, "member": [{"entity": {"reference": each}} for each in members]}
    response = server.put("Group/g", json.dumps(group, separators=(",", ":")).encode(), Prefer="return=minimal")
    # On a busy machine it takes longer than a write may wait.
    assert response.status in (201, 504), response
    processes.wait_until("the Group", lambda: server.get("Group/g?_elements=id").status == 200, SECONDS, pause=1)
    reindexing.wait_complete(server, SECONDS)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.ctl().ok("backup", "restore", point, *site.identity, "--keyspace", "fhir", "--as", "fhir-past")
    with site.restored(point) as restored:
        for url in (source.nodes[0].fhir, source.nodes[0].fhir + "-past", restored.nodes[0].fhir):
            server = fhir.Server(url, SECONDS)
            reindexing.wait_complete(server, SECONDS)
            reindexing.wait_verified(server, SECONDS)
            assert not reindexing.progress(server).get("repaired")
            assert ids(server.get(f"Group?member={members[-1]}&_elements=id")) == ["g"]
            assert resources_read(server, "Group?type=animal", []) == 0
