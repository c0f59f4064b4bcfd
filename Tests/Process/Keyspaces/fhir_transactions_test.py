"""FHIR transactions beside other clients, and with a member that dies (docs/fhir.md, docs/reference/fhir-bases.md)."""

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event
from typing import Any

import pytest
from Durability.nodes import metric
from Durability.sickdisk import HUNG
from Harness.calls import eventually
from Harness.checks import check, sized
from Harness.cluster import PARTITIONED, Cluster, Clusters
from Harness.faults import Faults
from Keyspaces.fhir_bases_test import at, expect, family, patient, served, write
from Keyspaces.support import wait_placed
from lib import fhir

JSON = dict[str, Any]


def name_in(partition: int, partitions: int, prefix: str) -> str:
    """A Patient's id with that home (docs/formats/fhir-records.md)."""
    def home(text: str) -> int:
        value = 0xCBF29CE484222325
        for byte in text.encode():
            value = (value ^ byte) * 0x100000001B3 % 2**64
        for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
            value = (value ^ value >> 33) * factor % 2**64
        return (value ^ value >> 33) % partitions + 1

    return next(name for number in count() if home(name := f"{prefix}{number}") == partition)


def put(name: str, text: str, **more: Any) -> JSON:
    return {"resource": patient(name, text, **more), "request": {"method": "PUT", "url": f"Patient/{name}"}}


def get(url: str) -> JSON:
    return {"request": {"method": "GET", "url": url}}


def transaction(*entries: JSON) -> JSON:
    return {"resourceType": "Bundle", "type": "transaction", "entry": list(entries)}


def families(server: fhir.Server, *entries: JSON) -> list[str]:
    """Of the Patients that the transaction's reads return."""
    found = expect(200, served(lambda: server.post("", transaction(*entries))))["entry"]
    reads = [entry for entry, sent in zip(found, entries, strict=True) if "resource" not in sent]
    assert all(entry["response"]["status"].startswith("200") for entry in reads), reads
    return [one["resource"]["name"][0]["family"] for entry in reads for one in entry["resource"].get("entry", [entry])]


@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
def test_reads_show_one_moment(clusters: Clusters, base: str) -> None:
    site = clusters.new(nodes=sized(1, 3))
    faults = Faults(site)
    site.serve().use_base(base)
    a, b, c = (name_in(partition, 4, "p") for partition in (1, 2, 3))
    reader, stop = at(site.nodes[0], base), Event()
    families(reader, put(a, "first"), put(b, "first"), put(c, "first"))

    def rewrite() -> None:
        server = at(site.nodes[-1], base)
        for number in count():
            families(server, *(put(name, f"n{number}") for name in (a, b, c)))
            if stop.is_set():
                return

    with faults.skew(site.nodes[-1], 0.2), ThreadPoolExecutor() as pool:
        writer, seen = pool.submit(rewrite), set()
        try:
            while len(seen) < sized(40, 400) and not writer.done():
                found = families(reader, get(f"Patient/{b}"), get(f"Patient?_id={c}"), get(f"Patient/{b}/_history?_count=1"), get(f"Patient/{c}/$everything"))
                assert len(found) == 4 and len(set(found)) == 1, found
                seen.update(found)
                own = f"own{len(seen)}"
                found = families(reader, get(f"Patient/{b}"), get(f"Patient/{c}"), get(f"Patient/{a}"), put(a, own))
                assert found[0] == found[1] and found[2] == own, found
        finally:
            stop.set()
        writer.result()


def test_a_version_in_doubt_blocks_no_other_patient(clusters: Clusters) -> None:
    site: Cluster = clusters.new()
    faults = Faults(site)
    site.serve().ok("keyspace", "create", PARTITIONED, "--partitions", 3, "--replicas", 1)
    placed = wait_placed(site, "the partitions", lambda counts: list(counts.values()) == [1, 1, 1])
    holders = {number: next(node for node in site.nodes if node.name in placed[f"{PARTITIONED}.{number}"]) for number in (1, 2, 3)}
    deciding, server = holders[3], at(holders[2], PARTITIONED)
    referrer, target, other, others_referrer = (name_in(partition, 3, prefix) for partition, prefix in ((3, "r"), (2, "t"), (2, "o"), (1, "s")))

    def linking(source: str, name: str, text: str) -> JSON:
        url = "urn:uuid:00000000-0000-4000-8000-000000000001"
        return transaction(put(name, text) | {"fullUrl": url}, put(source, text, link=[{"type": "seealso", "other": {"reference": f"{url}/_history/1"}}]))

    def linked(source: str) -> JSON:
        link = expect(200, served(lambda: server.get(f"Patient/{source}")))["link"][0]["other"]["reference"]
        found: JSON = expect(200, served(lambda: server.get(link)))
        assert link.endswith("/" + found["meta"]["versionId"])
        return found

    with check("a reference has its target's versionId"):
        expect(200, served(lambda: server.post("", linking(referrer, target, "first"))))
        assert linked(referrer) == expect(200, server.get(f"Patient/{target}"))
    with faults.making(deciding, HUNG), ThreadPoolExecutor() as pool:
        sent = pool.submit(at(deciding, PARTITIONED).post, "", linking(referrer, target, "doubted"))
        eventually("the prepare", lambda: metric(holders[2], "spine_transactions_prepared") == 1, pause=0.02)
        # The decision usually reaches the log file by then. Either outcome is right.
        time.sleep(0.3)
        site.kill([deciding])
        assert sent.exception() or sent.result().status >= 500
    with check("other patients of the partition are served"):
        write(server, other, "Ash")
        expect(200, served(lambda: server.post("", linking(others_referrer, other, "Oak"))))
        assert linked(others_referrer)["name"][0]["family"] == "Oak"
        assert metric(holders[2], "spine_transactions_prepared") == 1
    with check("the transaction is whole, and its reference resolves"):
        site.serve([deciding])
        assert family(server, target) == family(server, referrer) == linked(referrer)["name"][0]["family"]
