"""Searches against a model, on a generated history of a first load, writes, expunges, packing and restores."""

import json
import random
from urllib.parse import urlencode

import pytest
from FHIR.index_size_test import SECONDS, ids, store
from Harness.calls import eventually
from lib import fhir, reindexing
from Recovery.support import Site

pytestmark = pytest.mark.full

BASE = "fhir-pds"
PEOPLE = 300
FAMILIES, CITIES = ["Ash", "Ashton", "Birch"], ["Leeds", "Sheffield", "Wakefield", "York"]


def patient(chance, number):
    optional = {"gender": chance.choice(["male"] * 9 + ["other"]), "birthDate": str(chance.randrange(1950, 1990)),
                "address": [{"city": chance.choice(CITIES)}]}
    return {"resourceType": "Patient", "id": f"p{number}", "name": [{"family": chance.choice(FAMILIES)}],
            **{name: value for name, value in optional.items() if chance.randrange(20)}}


def condition(chance):
    """Parameters, and the test that they stand for."""
    family, year, part = chance.choice(FAMILIES), chance.randrange(1950, 1990), chance.choice(["field", "ee", "k"])
    return chance.choice([
        ([("family", family)], lambda each: each["name"][0]["family"].startswith(family)),
        ([("gender:not", "male")], lambda each: each.get("gender") != "male"),
        ([("birthdate:missing", "true")], lambda each: "birthDate" not in each),
        ([("gender:missing", "false")], lambda each: "gender" in each),
        ([("birthdate", f"ge{year}"), ("birthdate", f"lt{year + 5}")], lambda each: year <= int(each.get("birthDate", 0)) < year + 5),
        ([("address:contains", part)], lambda each: any(part in address["city"] for address in each.get("address", []))),
    ])


def compare(server, model, chance):
    for _ in range(12):
        chosen = [condition(chance) for _ in range(chance.randint(1, 2))]
        query = urlencode([item for items, _ in chosen for item in items])
        expected = sorted(name for name, each in model.items() if all(test(each) for _, test in chosen))
        assert ids(server.get(f"Patient?{query}&_count=1000&_elements=id")) == expected, query


def change(server, model, chance):
    written = [patient(chance, number) for number in chance.sample(range(PEOPLE + 30), 20)]
    store(server, written)
    model |= {each["id"]: each for each in written}
    deleted, expunged = chance.sample(sorted(model), 2)
    assert server.request("DELETE", f"Patient/{deleted}").status in (200, 204)
    assert server.post(f"Patient/{expunged}/$expunge", {"resourceType": "Parameters"}).status == 200
    del model[deleted], model[expunged]


def serving(cluster, base):
    server = fhir.Server(cluster.nodes[0].fhir + base.removeprefix("fhir"), SECONDS)
    reindexing.wait_complete(server, SECONDS)
    return server


def live(cluster, base, model, chance):
    """Searches before and after changes, and throughout a pass and the packing that follows it."""
    server = serving(cluster, base)
    compare(server, model, chance)

    def packings():
        return (cluster.nodes[0].folder / "log").read_text().count("FHIR index packing finished")

    change(server, model, chance)
    before = packings()
    assert server.post("$reindex", {"resourceType": "Parameters"}).status == 202
    change(server, model, chance)
    compare(server, model, chance)
    eventually("packing", lambda: packings() > before)
    change(server, model, chance)
    compare(server, model, chance)


def test_searches_find_what_the_model_has(clusters, tmp_path, seed):
    site, chance = Site(clusters), random.Random(seed)
    source, point = site.cluster(), site.path("point")
    model = {f"p{number}": patient(chance, number) for number in range(PEOPLE)}
    (tmp_path / "patients.ndjson").write_text("\n".join(map(json.dumps, model.values())))
    assert source.json("fhir", "load", tmp_path / "patients.ndjson", "--base", BASE)["loaded"] == PEOPLE
    live(source, BASE, model, chance)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.ctl().ok("backup", "restore", point, *site.identity, "--keyspace", BASE, "--as", "fhir-past")
    live(source, "fhir-past", dict(model), chance)
    with site.restored(point) as restored:
        live(restored, BASE, model, chance)
