"""A Bulk Data export keeps its revision, and outlives the node that started it and a restart."""

import json

import pytest
from Harness.checks import check, sized
from Harness.cluster import BASES
from lib import fhir

NAME = "x" * 50_000


def patient(number, family):
    return {"resourceType": "Patient", "id": f"p{number}", "name": [{"family": family}]}


def below_base(url):
    return url.split("/", 4)[4]


def kick_off(server, path):
    answer = server.get(path, Prefer="respond-async")
    assert answer.status == 202, answer
    return below_base(answer.headers["content-location"])


def manifest(server, status):
    answer = server.get(status)
    assert answer.status == 200, answer
    return json.loads(answer.body)


def download(server, files):
    lines = []
    for file in files:
        answer = server.get(below_base(file["url"]), Accept="application/fhir+ndjson")
        assert answer.status == 200, answer
        assert answer.headers["content-type"] == "application/fhir+ndjson", answer.headers
        lines += [json.loads(line) for line in answer.body.splitlines()]
    return lines


def by_id(resources):
    return sorted(resources, key=lambda resource: resource["id"])


@pytest.mark.parametrize("base", BASES)
def test_an_export_outlives_its_node_and_a_restart(clusters, base):
    # Thirty patients are larger than one chunk of a file.
    cluster, count = clusters.serving().use_base(base), sized(4, 30)
    first, second, third = cluster.nodes
    server = fhir.Server(first.fhir)
    stored = by_id(json.loads(server.put(f"Patient/p{n}", patient(n, NAME)).body)
                   for n in range(count))
    status = kick_off(server, "$export")
    assert server.put("Patient/p1", patient(1, "Changed")).status == 200
    assert server.put(f"Patient/p{count}", patient(count, "New")).status == 201
    assert server.request("DELETE", "Patient/p2").status in (200, 204)
    cluster.kill([first])
    cluster.wait_serving([second, third])

    with check("another node serves the revision of the kick-off"):
        server = fhir.Server(second.fhir)
        listed = manifest(server, status)
        assert all(file["url"].startswith(second.fhir) for file in listed["output"]), listed
        assert by_id(download(server, listed["output"])) == stored
    with check("an export since its transactionTime has exactly the later changes"):
        later = manifest(server, kick_off(server, "$export?_since=" + listed["transactionTime"]))
        # A resource of the same millisecond as the transactionTime may be in both exports.
        changed = {r["id"] for r in download(server, later["output"])
                   if r not in stored or r["meta"]["lastUpdated"] != listed["transactionTime"]}
        assert changed == {"p1", f"p{count}"}, changed
        deleted = [b["entry"][0]["request"]["url"] for b in download(server, later["deleted"])]
        assert deleted == ["Patient/p2"], deleted
    cluster.kill()
    cluster.serve()
    server = fhir.Server(first.fhir)
    with check("the files are the same after a restart of all nodes"):
        assert by_id(download(server, manifest(server, status)["output"])) == stored
    with check("a cancellation at one node holds at the others"):
        assert fhir.Server(third.fhir).request("DELETE", status).status == 202
        assert server.get(status).status == 404
        assert server.get(below_base(listed["output"][0]["url"])).status == 404
