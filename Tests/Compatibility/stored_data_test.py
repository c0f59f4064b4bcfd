"""This build opens a data directory and restores a recovery point that release 0.1.0 (998d1de) wrote.

make_fixtures.py wrote both, and the release's responses: `xzcat 998d1de/expected.json.xz` shows them.
"""

import argparse
import json
import lzma
import struct
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from lib import fhir, processes, records, recovery, reindexing
from lib.checks import Checks
from lib.cluster import LocalCluster
from stored_data import FIXTURES, SECONDS, fhir_get, outcome, read_contents, session_write, sort_matches

# A recovery point does not carry these, and a restore skips revisions (docs/formats/recovery-point.md).
NOT_RESTORED = ("identity", "revisions", "leases", "retention and holds")
# Searches that the release could not run, and their matches. Deleted resources and old versions do not match.
NEW_SEARCHES = {
    "Observation?patient=ada&code:text=weight": ["Observation/weight"],
    "Observation?patient=bo": [],
    "Observation?value-quantity=70.5": ["Observation/weight"],
    "Observation?subject:Patient.family=after": ["Observation/weight"],
    "Patient?_has:Observation:patient:status=final": ["Patient/ada"],
    "Patient?name=mull": ["Patient/bo"],
    "Patient?name=before,between,deleted": [],
    "Patient?name=logged": ["Patient/di"],
    "Patient?gender:not=male&_sort=-birthdate": ["Patient/di", "Patient/ada"],
}


def set_clock(folder, seconds):
    """The words that start a server with its wall clock at `seconds`. Holds and retention by age depend on the date."""
    library, shift = folder / "clockshift.so", folder / "shift"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, FIXTURES.parents[1] / "Durability" / "clockshift.c"],
                   check=True, timeout=120)
    shift.write_bytes(struct.pack("q", seconds - int(time.time())))
    return ["env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT_FILE={shift}"]


def unpack(name, folder):
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xf", FIXTURES / name, "-C", folder], check=True, timeout=120)


def without_new_fields(found, expected):
    """`found` without the message fields that were added since the release."""
    if isinstance(found, dict) and isinstance(expected, dict) and "resourceType" not in expected:
        return {name: without_new_fields(found[name], expected[name]) for name in expected if name in found}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [without_new_fields(*pair) for pair in zip(found, expected)]
    return found


def expect_same(expected, found):
    difference = fhir.difference(expected, without_new_fields(found, expected))
    assert not difference, difference


class Site:
    """One node, on random ports. A single member never dials the peer URL that its data directory remembers."""

    def __init__(self, title, folder, binaries, clock, plan):
        self.title, self.plan = title, plan
        self.cluster = LocalCluster(folder, binaries / "spined", nodes=1, wrap=lambda node: clock,
                                    flags=["--disk-reserve-bytes", "0"])
        self.node = self.cluster.nodes[0]

    def start(self):
        self.cluster.start()
        self.cluster.wait_serving()
        self.kv, self.fhir = records.Client(self.node.endpoint), fhir.Server(self.node.fhir)

    def contents(self):
        return read_contents(self.node, self.plan)


def check_new_searches(checks, site, expected):
    with checks.check(f"{site.title}: new search parameters find the old resources, with their versions unchanged"):
        reindexing.wait_complete(site.fhir, 4 * SECONDS)
        for query, paths in NEW_SEARCHES.items():
            response = fhir_get(site.fhir, site.node, query)
            assert response["status"] == 200, (query, response)
            found = [entry["resource"] for entry in response["body"]["entry"]]
            assert found == [expected["FHIR reads"][path]["body"] for path in paths], (query, found)


def check_contents(checks, site, expected):
    found = {}
    with checks.check(f"{site.title}: serves every read"):
        found = site.contents()
    for area in expected if found else ():
        with checks.check(f"{site.title}: {area} as in the release"):
            expect_same(expected[area], found[area])
    check_new_searches(checks, site, expected)
    with checks.check(f"{site.title}: the same contents after a clean restart"):
        assert not site.cluster.stop(), "the node had to be killed"
        site.start()
        expect_same(expected, site.contents())


def check_writes(checks, site, expected):
    with checks.check(f"{site.title}: new writes continue the old versions and survive kill -9"):
        old = next(kv for kv in expected["keys at each revision"]["0"]["kvs"] if kv["key"] == "versions")
        revision = site.kv.put(b"versions", b"new", SECONDS)["header"]["revision"]
        assert revision > site.plan["revisions"]["default"], revision
        moved = records.put(b"record/a", b"moved", [(b"ward", b"south")], [{"version": 2}])
        assert not site.kv.write([moved], timeout=SECONDS)["conflict"]
        patient = {"resourceType": "Patient", "id": "ada", "name": [{"family": "Newest"}]}
        response = site.fhir.put("Patient/ada", patient, **{"If-Match": expected["FHIR reads"]["Patient/ada"]["etag"]})
        assert response.status == 200, response
        written = site.contents()
        site.cluster.kill()
        site.start()
        found = site.contents()
        expect_same(written, found)
        expect_same([{**old, "value": "new", "version": old["version"] + 1, "mod_revision": revision}],
                    outcome(site.kv.call, "Range", key=b"versions")["kvs"])
        for ward, keys in ((b"north", []), (b"south", [b"record/a"])):
            assert [record["key"] for record in site.kv.query([records.clause((b"ward", "exact", ward))])] == keys
        assert found["FHIR reads"]["Patient/ada"]["body"]["name"] == patient["name"]
        assert found["FHIR searches"]["Patient?family:exact=After"]["body"]["entry"] == []
        expect_same(expected["FHIR vreads"], found["FHIR vreads"])


def check_data_directory(checks, site, expected):
    unpack("data-directory.tar.xz", site.node.folder)
    site.start()
    check_contents(checks, site, expected)
    with checks.check(f"{site.title}: a repeated write of a session gets the release's response"):
        for write in site.plan["session writes"]:
            expect_same(write["response"], session_write(site.kv, write["session"], write["sequence"]))
        assert site.kv.get(b"x", SECONDS)["header"]["revision"] == site.plan["revisions"]["default"]
    check_writes(checks, site, expected)
    with checks.check(f"{site.title}: revoking an old lease deletes its keys"):
        revision = site.kv.call("LeaseRevoke", {"ID": 0x1001}, SECONDS)["header"]["revision"]
        assert [kv["key"] for kv in site.kv.all(b"leased/", b"leased0")] == [b"leased/1003"]
    with checks.check(f"{site.title}: the old hold protects history from a new compaction"):
        site.kv.call("Compact", {"revision": revision}, SECONDS)
        assert site.kv.record(b"record/b", SECONDS, revision=site.plan["held"])["value"] == b'{"ward":"west"}'
        assert outcome(site.kv.records, "Get", key=b"record/b", revision=site.plan["held"] - 1) == "OUT_OF_RANGE"


def check_recovery_point(checks, site, expected, spinectl):
    unpack("recovery-point.tar.xz", site.cluster.folder)
    site.start()
    with checks.check(f"{site.title}: restores at the release's revisions"):
        output = recovery.spinectl(spinectl, "snapshot", "restore", site.cluster.folder / "point", "-o", "json",
                                   "--endpoints", site.node.endpoint, "--timeout", SECONDS)
        keyspaces, _ = json.JSONDecoder().raw_decode(output)  # standard error follows
        assert {keyspace["name"]: keyspace["revision"] for keyspace in keyspaces} == expected["revisions"], output
    restored = {area: responses for area, responses in expected.items() if area not in NOT_RESTORED}
    check_contents(checks, site, restored)
    check_writes(checks, site, restored)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("stored data of 998d1de")
    fixture = json.loads(lzma.decompress((FIXTURES / "expected.json.xz").read_bytes()))
    sort_matches(fixture["contents"]["FHIR searches"])
    with processes.scratch() as scratch:
        folder = Path(scratch)
        clock = set_clock(folder, fixture["written at"] + 86400)
        site = Site("data directory", folder / "opened", binaries, clock, fixture["plan"])
        check_data_directory(checks, site, fixture["contents"])
        site.cluster.kill()
        site = Site("recovery point", folder / "restored", binaries, clock, fixture["plan"])
        check_recovery_point(checks, site, fixture["contents"], binaries / "spinectl")
    checks.finish()


if __name__ == "__main__":
    main()
