"""A base of an earlier release answers every search while its index is converted to the layout of cluster level 5."""

import json
import random
import threading
from contextlib import closing

import grpc
from Durability.upgrade_test import make_old, restart_new
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import fhir, processes, records, reindexing

PATIENTS, FAMILIES = 1200, 24


def family(number):
    return f"Name{chr(ord('a') + number % FAMILIES)}x"


def patient(number, city="Leeds"):
    return {"resourceType": "Patient", "id": f"p{number}", "gender": ["male", "female"][number // FAMILIES % 2],
            "birthDate": f"{1930 + number % 80}-03-01", "name": [{"family": family(number), "given": [f"Given{number}"]}],
            "identifier": [{"system": "urn:test", "value": str(number)}], "address": [{"city": city}]}


def ids(server, query):
    response = server.get(f"Patient?{query}&_count=200&_elements=id")
    assert response.status == 200, (query, response.body[:400])
    return sorted(entry["resource"]["id"] for entry in json.loads(response.body).get("entry", []))


def check_one_patient(server, client, number):
    """Moves the patient, and finds them and their namesakes in each way."""
    city = f"City{random.getrandbits(48)}"
    assert server.put(f"Patient/p{number}", patient(number, city)).status == 200
    namesakes = range(number % FAMILIES, PATIENTS, FAMILIES)
    assert ids(server, f"family={family(number)}") == sorted(f"p{each}" for each in namesakes)
    assert ids(server, f"family={family(number)}&gender=male&_sort=-birthdate") == sorted(f"p{each}" for each in namesakes[::2])
    assert ids(server, f"identifier=urn:test|{number}") == ids(server, f"address-city={city}") == [f"p{number}"]
    assert not ids(server, f"address-city=Leeds&identifier={number}")
    by_term = client.query([records.clause((b"Patient.family", "exact", family(number).lower().encode()))])
    assert [record["key"] for record in by_term] == sorted(b"Patient/p%d" % each for each in namesakes)


def test_searches_are_complete_throughout_a_conversion(clusters, pytestconfig, request):
    released = pytestconfig.option.released and pytestconfig.option.released.resolve()
    cluster = clusters.new()
    for node in cluster.nodes:
        make_old(cluster, node, released)
        if not released:
            cluster.extra[node.name] = ["--max-cluster-level", "4"]
    cluster.serve()
    first = cluster.nodes[0]
    with closing(fhir.Server(first.fhir)) as server:
        for start in range(0, PATIENTS, 300):
            entries = [{"resource": patient(number), "request": {"method": "PUT", "url": f"Patient/p{number}"}}
                       for number in range(start, start + 300)]
            assert server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}).status == 200
    cluster.ok("upgrade", "hold")
    for node in cluster.nodes:
        restart_new(cluster, node)

    stop, rounds, errors = threading.Event(), [], []
    request.addfinalizer(stop.set)

    def search():
        client = cluster.client(first, "fhir")
        with closing(fhir.Server(first.fhir)) as server:
            while not stop.is_set():
                try:
                    check_one_patient(server, client, random.randrange(PATIENTS))
                    rounds.append(1)
                except (AssertionError, OSError, grpc.RpcError) as error:
                    return errors.append(error)

    def packings():
        return sum(log(node).count("FHIR index packing finished") for node in cluster.nodes)

    def search_more():
        wanted = len(rounds) + 3
        eventually("further searches", lambda: errors or len(rounds) >= wanted)
        assert not errors, errors

    searcher = threading.Thread(target=search, daemon=True)
    searcher.start()
    with closing(fhir.Server(first.fhir)) as server:
        with check("the base converts by itself once the level has risen"):
            search_more()
            assert not packings()
            cluster.ok("upgrade", "finalize")
            processes.wait_until("the conversion", lambda: errors or packings(), 180)
            search_more()
        with check("later changes are packed too"):
            before = packings()
            assert server.post("$reindex", None).status in (200, 202)
            processes.wait_until("another packing", lambda: errors or packings() > before, 180)
            search_more()
            stop.set()
            searcher.join()
            assert not errors, errors
        assert server.post("Patient/p7/$expunge", None).status == 200
    with check("every member has the same results, without the expunged patient"):
        for node in cluster.nodes:
            with closing(fhir.Server(node.fhir)) as server:
                reindexing.wait_complete(server, 60)
                assert ids(server, f"family={family(7)}") == sorted(f"p{each}" for each in range(7 + FAMILIES, PATIENTS, FAMILIES))
            assert "CORRUPT" not in log(node)
