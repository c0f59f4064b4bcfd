"""A FHIR base has its whole search index from the moment at which it serves, whether it is new or restored."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from Harness.checks import check
from Harness.cluster import log
from lib import reindexing
from lib.fhir import Server
from Recovery.relay import kill_at

BASE = "fhir-big"
# A search examines up to 10,000 resources of a type without the index.
PATIENTS = 10_400
RESULT = {"resourceType": "Observation", "id": "night", "status": "final", "code": {"text": "Sodium"},
          "effectiveDateTime": "2024-07-01T00:30:00+01:00"}


def server(cluster, base=BASE):
    return closing(Server(cluster.nodes[0].fhir + base.removeprefix("fhir")))


def found(base, query):
    response = base.get(query)
    assert response.status == 200, response.body
    return [entry["resource"]["id"] for entry in json.loads(response.body).get("entry", [])]


@pytest.mark.parametrize("partitions", [0, pytest.param(2, marks=pytest.mark.full)])
def test_a_restored_base_opens_with_its_index(site, partitions):
    file, point, source = site.path("input").with_suffix(".ndjson"), site.path("point"), site.cluster()
    patients = [{"resourceType": "Patient", "id": f"p{n}"} for n in range(PATIENTS * max(1, partitions))]
    patients[7]["name"] = [{"family": "Okafor"}]
    file.write_text("\n".join(map(json.dumps, patients)))
    source.ok("fhir", "load", file, "--base", BASE, "--replicas", 1, *(["--partitions", partitions] if partitions else []))
    source.ok("backup", "create", point, "--recipient", site.recipient)
    passes = log(source.nodes[0]).count("FHIR indexing started")
    kill_at(site, source, ("ActivateRestore", max(1, partitions)),
            ["backup", "restore", point, *site.identity, "--keyspace", BASE, "--as", "fhir-copy"])
    with server(source, "fhir-copy") as copy:
        assert found(copy, "Patient?family=okafor") == ["p7"]
    assert log(source.nodes[0]).count("FHIR indexing started") == passes


def test_a_new_base_is_indexed_before_its_first_write(site):
    def write(name, number):
        with server(cluster, name) as base:
            while (status := base.put(f"Patient/p{number}", {"resourceType": "Patient", "id": f"p{number}"}).status) != 201:
                assert status in (404, 503) and not (creation.done() and creation.exception())

    cluster = site.cluster()
    for name, shape in (("fhir-plain", []), ("fhir-parts", ["--partitions", 2])):
        with ThreadPoolExecutor(9) as pool, server(cluster, name) as base:
            creation = pool.submit(cluster.ok, "keyspace", "create", name, "--replicas", 1, *shape)
            list(pool.map(write, [name] * 8, range(8)))
            reindexing.wait_complete(base, 60)
            assert reindexing.progress(base)["visited"] == 0
            assert len(found(base, "Patient")) == 8


def test_a_base_is_not_restored_into_another_time_zone_unasked(site):
    source, point = site.cluster(), site.path("point")
    with server(source, "fhir") as base:
        assert base.put("Observation/night", RESULT).status == 201
        assert found(base, "Observation?date=2024-07-01") == ["night"]
    source.ok("backup", "create", point, "--recipient", site.recipient)
    target = site.cluster(flags=["--fhir-time-zone", "UTC"])
    restore = ["backup", "restore", point, *site.identity]
    renamed = [*restore, "--keyspace", "fhir", "--as", BASE]
    with check("under a new name"):
        target.refuses(*renamed, saying="time zone Europe/London, and this cluster has UTC")
        assert BASE not in target.ok("keyspace", "list")
    with check("after the other keyspaces"):
        target.ok(*restore, "--keyspace", "default")
        target.refuses(*restore, saying="--allow-other-time-zone")
    with check("on request, it is indexed in the cluster's zone"), server(target) as base:
        target.ok(*renamed, "--allow-other-time-zone")
        assert found(base, "Observation?date=2024-06-30") == ["night"]
