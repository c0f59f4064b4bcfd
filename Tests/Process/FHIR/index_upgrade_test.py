"""Members of release 0.5.0 find resources by record terms, which this build writes only until the cluster level rises.

With --released DIR the old member runs that release. Without it, it runs this build with `--max-cluster-level 5`.
"""

import itertools
import json
import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from FHIR.index_size_test import serving
from FHIR.large_resources_test import LARGE, is_indexed
from Harness.calls import eventually, failure
from Harness.checks import check
from Harness.cluster import log
from lib import fhir, records
from Recovery.support import Site

FAMILY = [records.clause((b"Patient.family", "exact", b"okafor"))]


def choose_program(cluster, node, released, old):
    """For the node's next start."""
    cluster.programs[node.name] = released.resolve() / "spined" if old and released else cluster.server
    cluster.extra[node.name] = ["--max-cluster-level", "5"] if old and not released else []


def create(node, number):
    """Creates the patient unless they exist."""
    patient = {"resourceType": "Patient", "identifier": [{"system": "urn:test", "value": str(number)}], "name": [{"family": "Okafor"}]}
    with closing(fhir.Server(node.fhir)) as server:
        response = server.request("POST", "Patient", patient, {"If-None-Exist": f"identifier=urn:test|{number}"})
    assert response.status in (200, 201), response
    return b"Patient/" + json.loads(response.body)["id"].encode()


def race(cluster, numbers):
    """Creates each patient at all members at once."""
    with ThreadPoolExecutor(3) as pool:
        found = [set(pool.map(create, cluster.nodes, [number] * 3)) for number in numbers]
    assert all(len(keys) == 1 for keys in found), found
    return set.union(*found)


def page_at_each_member(cluster, base):
    """Follows the links of a search and of two histories, and an export's checkpoint, each at another member than the last."""
    servers = [fhir.Server(node.fhir.removesuffix("fhir") + base) for node in cluster.nodes]
    photo = {"contentType": "image/png", "data": "AAAA" * 150_000}
    for name in "abcdaaa":
        body = {"resourceType": "Practitioner", "id": name, "name": [{"text": secrets.token_hex(4)}], "photo": [photo]}
        eventually("a write", lambda name=name, body=body: servers[1].put(f"Practitioner/{name}", body).status in (200, 201))
    for path, expected in (("?_sort=_id&", "abcd"), ("/_history?", "aaadcba"), ("/a/_history?", "aaaa")):
        path, found = f"Practitioner{path}_count=1&_elements=id", ""
        for server in itertools.islice(itertools.cycle(servers), len(expected)):
            page = json.loads(server.get(path).body)
            found += "".join(entry["resource"]["id"] for entry in page["entry"])
            path = next((link["url"].split("/", 4)[4] for link in page["link"] if link["relation"] == "next"), None)
        assert (found, path) == (expected, None)
    job = servers[0].get("$export?_type=Practitioner", Prefer="respond-async").headers["content-location"].split("=")[1]
    file = f"$export-file?_jobId={job}&_file=Practitioner"
    for first, second in itertools.permutations(servers[:2]):
        lines = [json.loads(line) for line in first.get(file, Prefer="checkpoints").body.splitlines()]
        cut = next(number for number, line in enumerate(lines) if "checkpoint" in line)
        rest = [json.loads(line) for line in second.get(f"{file}&_after={lines[cut]['checkpoint']}").body.splitlines()]
        assert sorted(line["id"] for line in lines[:cut] + rest) == list("abcd")
    for server in servers:
        server.close()


def test_record_terms_end_when_the_level_rises(clusters, pytestconfig):
    cluster, released = clusters.new(sandbox=False, flags=["--corrupt-check-time", "1s"]), pytestconfig.option.released
    old, new, _ = cluster.nodes
    for node in cluster.nodes:
        choose_program(cluster, node, released, old=True)
    cluster.serve()
    keys = race(cluster, range(3))
    for node in cluster.nodes[1:]:
        choose_program(cluster, node, released, old=False)
        cluster.restart(node)
        cluster.wait_serving()
    with check("members of both releases create no duplicate, and the new one refuses a query by the terms"):
        keys |= race(cluster, range(3, 23))
        assert "Patient?family=VALUE" in failure(cluster.client(new, "fhir").query, FAMILY)[1]
    with check("members of both releases follow each other's links and checkpoints, and answer each other's calls"):
        cluster.ok("keyspace", "create", "fhir-parts", "--partitions", 3, "--replicas", 1)
        for base in ("fhir", "fhir-parts"):
            page_at_each_member(cluster, base)
    if released:
        with check("the old member finds every patient, and its conditions have one outcome everywhere"):
            client = cluster.client(old, "fhir")
            assert {record["key"] for record in client.query(FAMILY)} == keys
            for value in (b"1", b"20", b"free"):
                unused = {"term_unused": {"name": b"Patient.identifier", "value": value}}
                result = client.write([records.put(b"claim/" + value, b"", conditions=[unused])])
                assert (result["conflict"] is None) == (value == b"free"), result
                assert all(bool(cluster.client(node, "fhir").record(b"claim/" + value)) == (value == b"free") for node in cluster.nodes)
        with check("a member that rolls back finds them too"):
            choose_program(cluster, new, released, old=True)
            cluster.restart(new)
            cluster.wait_serving()
            assert {record["key"] for record in cluster.client(new, "fhir").query(FAMILY)} == keys
    with check("at level 6 a new version has no search terms, and there is still no duplicate"):
        for node in (old, new):
            choose_program(cluster, node, released, old=False)
            cluster.restart(node)
            cluster.wait_serving()
        numbers = iter(range(100, 10_000))
        client = cluster.client(new, "fhir")
        eventually("level 6", lambda: [term["name"] for term in client.record(create(new, next(numbers)))["terms"]] == [b"_method"])
        assert race(cluster, range(43)) > keys
    assert not any("CORRUPT" in log(node) for node in cluster.nodes)


@pytest.mark.full
def test_what_the_release_left_out_of_the_index_is_indexed(clusters, pytestconfig):
    if not (released := pytestconfig.option.released):
        pytest.skip("needs --released")
    site, cluster = Site(clusters), clusters.new(nodes=1, sandbox=False)
    node, point = cluster.nodes[0], site.path("point")
    choose_program(cluster, node, released, old=True)
    cluster.serve()
    server = serving(cluster, "fhir")
    assert server.put("Patient/large", LARGE).status == 201 and not is_indexed(server)
    cluster.ok("backup", "create", point, "--recipient", site.recipient)
    choose_program(cluster, node, released, old=False)
    cluster.restart(node)
    cluster.wait_serving()
    eventually("its entry", lambda: is_indexed(serving(cluster, "fhir")))
    with site.restored(point) as restored:
        assert is_indexed(serving(restored, "fhir"))
