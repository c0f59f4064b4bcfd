"""Searchsets, which send stored text, and `_history?_at` after a restore or a revert, with and without recovery holds."""

from contextlib import ExitStack

import pytest
from Harness.calls import PATIENCE
from Harness.cluster import PARTITIONED
from Keyspaces.fhir_bases_test import at, expect
from lib.backups import wait_archived
from NHS.eps_client import ready
from Recovery.holds_test import enable
from Recovery.support import moment

pytestmark = pytest.mark.full
RESTRICTED = {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}


def write(server, name, text, **more):
    response = server.put(f"Condition/{name}", {
        "resourceType": "Condition", "id": name, "subject": {"reference": "Patient/ada"}, "code": {"text": text}, **more})
    assert response.status in (200, 201), response.body


def conditions(server, path):
    bundle = expect(200, server.get(path))
    return [each["resource"] for each in bundle.get("entry", []) if each.get("resource", {}).get("resourceType") == "Condition"]


def texts(resources):
    return sorted(each["code"]["text"] for each in resources)


@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
@pytest.mark.parametrize("way", ["restore", "revert"])
def test_searches_and_histories_agree_with_reads(site, base, way):
    cluster = site.cluster()
    if base == PARTITIONED:
        cluster.ok("keyspace", "create", base, "--partitions", 2, "--replicas", 1)
    server = at(ready(cluster).nodes[0], base)
    expect(201, server.put("Patient/ada", {"resourceType": "Patient", "id": "ada"}))
    for name in ("changed", "erased", "labelled"):
        write(server, name, f"{name} 1")
    first = moment()
    write(server, "changed", "changed 2")
    repository, clean = enable(site, cluster), moment()
    write(server, "changed", "changed 3")
    write(server, "labelled", "labelled 2", meta=RESTRICTED)
    if way == "restore":
        expect(200, server.request("POST", "Condition/erased/$expunge"))
    end = moment()
    wait_archived(site.ctl, cluster, PATIENCE)

    with ExitStack() as stack:
        if way == "restore":
            cluster = stack.enter_context(site.restored(repository, "--to-time", clean))
        else:
            cluster.ok("backup", "revert", *site.identity, "--from", clean, "--to", end)
        server = at(ready(cluster).nodes[0], base)
        write(server, "later", "later 1")

        def compare(hidden):
            names = sorted({"changed", "erased", "labelled", "later"} - hidden)
            reads = [expect(200, server.get(f"Condition/{name}")) for name in names]
            assert texts(reads) == ["changed 2" if name == "changed" else f"{name} 1" for name in names]
            # A read has the patient's marks as tags, and a searchset has them as an OperationOutcome.
            marks = {tag["display"] for each in reads for tag in each["meta"].pop("tag", [])}
            assert bool(marks) == bool(hidden) and all(mark in server.get("Condition?patient=ada").body.decode() for mark in marks)
            for query in ("Condition?patient=ada", "Condition", "Condition?_id=changed,erased,labelled,later"):
                assert sorted(conditions(server, query), key=lambda each: each["id"]) == reads, query
            for time, text in ((first, "changed 1"), (clean, "changed 2"), (end, "changed 2" if way == "restore" else "changed 3"),
                               (moment(), "changed 2")):
                assert texts(conditions(server, f"Condition/changed/_history?_at={time}")) == [text]
            for name in hidden:
                assert f"{name} 1".encode() not in server.get(f"Condition/{name}/_history?_at={first}").body
            assert texts(conditions(server, f"Condition/_history?_at={first}")) == [f"{name} 1" for name in names if name != "later"]

        assert cluster.json("backup", "holds", "list")["total"] > 0
        compare({"erased", "labelled"} if way == "restore" else {"labelled"})
        cluster.ok("backup", "holds", "clear", "--all")
        cluster.ok("backup", "holds", "clear", "--marks", "--all")
        compare(set())
