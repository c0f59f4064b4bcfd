"""Unique parameters, the time zone, $match, X-Provenance and resumed exports, through forwarding, a failover and a restore."""

import json
from concurrent.futures import ThreadPoolExecutor

from Harness.checks import check, sized
from Keyspaces.fhir_bases_test import at, expect, patient, search, served
from Keyspaces.support import wait_placed
from lib import backups

BASE, FLAGS = "fhir-gp", ["--fhir-time-zone", "Europe/London"]
UNIQUE = {"resourceType": "SearchParameter", "id": "number", "url": "urn:number", "name": "Number", "status": "active",
          "description": "Number", "code": "number", "base": ["Patient"], "type": "token", "expression": "Patient.identifier",
          "extension": [{"url": "http://hapifhir.io/fhir/StructureDefinition/sp-unique", "valueBoolean": True}]}


def numbered(name, number, **more):
    return patient(name, "Ash", identifier=[{"system": "urn:n", "value": str(number)}], **more)


def race(nodes, number, headers):
    def create(node):
        return served(lambda: at(node, BASE).request("POST", "Patient", numbered("any", number), headers)).status

    with ThreadPoolExecutor(8) as pool:
        return sorted(pool.map(create, nodes * 2))


def assert_rules_hold(server):
    expect(409, served(lambda: server.put("Patient/copy", numbered("copy", "ada"))))
    assert search(server, "Patient?death-date=2024-06-01") == ["ada"]
    matches = expect(200, server.post("Patient/$match", numbered("any", "ada")))["entry"]
    assert [(entry["resource"]["id"], entry["search"]["score"]) for entry in matches] == [("ada", 1)]
    [provenance] = (entry["resource"] for entry in expect(200, server.get("Provenance?target=Patient/ada"))["entry"])
    assert provenance["agent"] == [{"who": {"display": "Siân"}}]
    assert expect(200, server.get(provenance["target"][0]["reference"])) == matches[0]["resource"]


def test_the_rules_of_a_base_hold_at_every_member(sites, clusters, spinectl, folder):
    site = sites(FLAGS)
    site.ok("keyspace", "create", BASE)
    storage = site.add_storage("z1")
    site.wait_serving([storage])
    wait_placed(site, "the placement")
    server = at(storage, BASE)
    expect(201, served(lambda: server.put("SearchParameter/number", UNIQUE)))
    with check("of concurrent creates one succeeds, and conditional ones find it"):
        for number in range(0, sized(4, 40), 2):
            assert race(site.nodes, number, {}) == [201] + [409] * 7
            assert race(site.nodes, number + 1, {"If-None-Exist": f"identifier=urn:n|{number + 1}"}) == [200] * 7 + [201]
    header = {"X-Provenance": '{"resourceType":"Provenance","agent":[{"who":{"display":"Siân"}}]}'.encode()}
    expect(201, server.put("Patient/ada", numbered("ada", "ada", deceasedDateTime="2024-05-31T23:30:00Z"), **header))
    for number in range(3):
        photo = {"contentType": "image/png", "data": "AAAA" * 150_000}
        expect(201, server.put(f"Patient/big{number}", patient(f"big{number}", "Oak", photo=[photo])))
    stored = sorted(search(server, "Patient?_elements=id"))
    job = server.get("$export", Prefer="respond-async").headers["content-location"].split("=")[1]
    file = f"$export-file?_jobId={job}&_file=Patient"
    lines = [json.loads(line) for line in server.get(file, Prefer="checkpoints").body.splitlines()]
    cut = next(number for number, line in enumerate(lines) if "checkpoint" in line)
    assert "fhir-export" in site.ok("retention", "hold", "list", "--keyspace", BASE)
    expect(204, server.request("DELETE", "Patient/big2"))
    for lost in site.founders[:sized(1, 3)]:
        with check(f"without {lost.name}"):
            site.kill([lost])
            for node in (node for node in site.nodes if node is not lost):
                rest = served(lambda node=node: at(node, BASE).get(f"{file}&_after={lines[cut]['checkpoint']}")).body.splitlines()
                assert sorted(line["id"] for line in lines[:cut] + [json.loads(line) for line in rest]) == stored
                assert_rules_hold(at(node, BASE))
            site.start([lost])
            site.wait_serving()
    with check("in a restored cluster"):
        site.ok("backup", "create", folder / "point")
        restored = clusters.serving(nodes=1, flags=FLAGS)
        spinectl.ok("backup", "restore", folder / "point", *backups.endpoints(restored))
        assert_rules_hold(at(restored.nodes[0], BASE))
