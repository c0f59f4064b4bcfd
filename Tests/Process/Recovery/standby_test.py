"""A standby cluster: following, promotion, switchover and failback (docs/operations/standby.md).

The model of a promoted standby is its primary, or a restore of the same moment.
"""

import csv
import json
import shutil
import struct
import threading
import time
from contextlib import closing

import grpc
import pytest
from Compatibility.stored_data_test import set_clock
from Harness.calls import eventually, failure, http
from Harness.checks import check
from Harness.cluster import PARTITIONED
from Harness.faults import overwrite
from Keyspaces.fhir_bases_test import at, expect
from Keyspaces.fhir_rules_test import numbered
from lib import etcd, processes
from lib.backups import now, wait_archived
from lib.spinectl import Spinectl
from Recovery.incidents_test import get, put
from Recovery.support import manifests, moment, values

FULL = pytest.mark.full


class Pair:
    """A primary with backups, and a cluster that is to follow it."""

    def __init__(self, site, primary=None, standby=None, repository=None, nodes=1):
        self.site, self.primary, self.standby = site, primary or site.cluster(nodes=nodes), standby or site.cluster(nodes=nodes)
        self.repository, self.copy, self.own = repository or site.path("repository"), site.path("copy"), site.path("own")
        self.enable(self.primary, self.repository)
        self.keys = [*site.identity, "--signer", self.primary.json("backup", "status")["signer"]]
        self.following = ["standby", "follow", self.repository, "--copy", self.copy, *self.keys]

    def enable(self, cluster, repository):
        cluster.ok("backup", "enable", "--repository", repository, "--recipient", self.site.recipient, "--archive-interval", "1s")

    def archived(self):
        wait_archived(self.site.ctl, self.primary)

    def follow(self, *words):
        self.archived()
        return self.standby.run(*self.following, "--once", *words, code=0)

    def start_follower(self):
        return processes.start_owned(self.standby.ctl().command(*self.following), self.site.path("follower-log"))

    def promote(self, *words):
        return self.standby.run("standby", "promote", "--new-repository", self.own, *self.keys, *words, code=0)

    def position(self):
        return self.standby.json("status")[0].get("standby")


def state(cluster):
    """Every record with its revisions, without the holds and marks that a restore adds."""
    found = {}
    for keyspace in cluster.json("keyspace", "list"):
        name = keyspace["name"]
        if name.startswith("fhir"):
            entries = expect(200, get(cluster, "Patient?_count=500&_sort=_id&name:missing=false", name)).get("entry", [])
            found[name] = {each["resource"]["id"]: (each["resource"]["meta"]["versionId"], each["resource"]["name"])
                           for each in entries if each["resource"]["resourceType"] == "Patient"}
        elif name != "system":
            listed = cluster.json("get", "", "--prefix", "--keyspace", name)
            found[name] = next(value for value in listed.values() if isinstance(value, list)) if any(isinstance(value, list) for value in listed.values()) else []
        found[f"{name} shards"] = len(keyspace.get("shards") or [])
    return found


def patient(cluster, name, family, base="fhir"):
    return put(cluster, {"resourceType": "Patient", "id": name, "name": [{"family": family}]}, base)


def test_a_standby_serves_nothing_and_takes_over_without_the_primarys_repository(site):
    pair = Pair(site)
    primary, standby = pair.primary, pair.standby
    for key in "abc":
        primary.ok("put", key, "first")
        patient(primary, key, "First")
    assert "loaded as of" in pair.follow().stderr
    with check("the standby is closed"):
        assert "is a standby" in failure(standby.client().get, b"a")[1]
        assert "is a standby" in failure(standby.client().put, b"a", b"x")[1]
        with closing(at(standby.nodes[0], "fhir")) as server:
            for response in (server.get("Patient/a"), server.get("Patient?name=First"), server.get("Patient/a/_history"), server.get("$export"),
                             server.put("Patient/z", numbered("z", "z"))):
                assert response.status >= 400 and b"First" not in response.body, response.body
        assert http("GET", f"{standby.nodes[0].client}/readyz")[0] == 503
        standby.refuses("backup", "restore", pair.repository, *pair.keys, "--latest", saying="this cluster is a standby")

    primary.ok("put", "a", "second")
    primary.ok("del", "b")
    lease = primary.client().call("LeaseGrant", {"TTL": 600})["ID"]
    primary.client().call("Put", {"key": b"leased", "value": b"1", "lease": lease})
    patient(primary, "a", "Second")
    with closing(at(primary.nodes[0], "fhir")) as server:
        expect(200, server.request("POST", "Patient/c/$expunge"))
    primary.ok("keyspace", "create", "notes", "--replicas", 1)
    primary.ok("put", "n", "1", "--keyspace", "notes")
    assert [line.rpartition(": ")[2] for line in pair.follow().stderr.splitlines() if "loaded as of" in line] == ["notes"]
    primary.ok("put", "n", "2", "--keyspace", "notes")
    assert "loaded" not in pair.follow().stderr
    with check("a primary that takes writes is not replaced"):
        said = site.path("refusal")
        promoting = processes.start_owned(standby.ctl().command("standby", "promote", "--new-repository", pair.own, *pair.keys), said)
        while promoting.poll() is None:
            primary.ok("put", "a", "third")
        assert promoting.returncode == 1 and "the primary still writes" in said.read_text()
        pair.follow()
    expected = state(primary)
    primary.kill()
    shutil.rmtree(pair.repository)

    with check("the lag shows while the primary is gone"):
        before = pair.position()
        assert standby.run(*pair.following, "--once").returncode == 1
        after = pair.position()
        assert after["lagSeconds"] > before["lagSeconds"] and after["appliedThrough"] == before["appliedThrough"] and after["failure"]
        metrics = standby.get(f"{standby.nodes[0].client}/metrics", 10).decode()
        assert "spine_standby_lag_seconds " in metrics and "spine_standby_failing 1" in metrics
        findings = [each["summary"] for each in json.loads(standby.run("doctor", "--output", "json").stdout)["findings"]]
        assert any("follower has failed" in each for each in findings) and not any("restore" in each or "backups" in each for each in findings), findings

    promoted = pair.promote()
    assert "restored in full" not in promoted.stderr and "may be missing" in promoted.stderr
    assert state(standby) == expected and "c" not in expected["fhir"]
    assert get(standby, "Patient/c/_history").status in (404, 410) or b"First" not in get(standby, "Patient/c/_history").body
    assert standby.client().call("LeaseTimeToLive", {"ID": lease, "keys": True})["keys"] == [b"leased"]
    assert http("GET", f"{standby.nodes[0].client}/readyz")[0] == 200 and pair.position() is None
    assert standby.json("backup", "status")["repository"] == str(pair.own)
    pair.promote()
    standby.refuses(*pair.following, "--once", saying="neither empty nor a standby")


@FULL
@pytest.mark.parametrize("nodes", [1, 3])
def test_every_kind_of_keyspace_is_followed(site, nodes):
    pair = Pair(site, nodes=nodes)
    primary, standby, replicas = pair.primary, pair.standby, ["--replicas", nodes]
    primary.ok("keyspace", "create", "people", *replicas, "--sharded", "--split-at", "m")
    primary.ok("keyspace", "create", PARTITIONED, *replicas, "--partitions", 3)
    primary.ok("keyspace", "create", "short", *replicas)

    def write(turn):
        primary.ok("txn", "--keyspace", "people", stdin=f"\nput a {turn}\nput g {turn}\nput z {turn}\n\n")
        for number in range(6):
            patient(primary, f"p{number}", f"Turn{turn}", PARTITIONED)

    def loaded():
        return [name for line in pair.follow().stderr.splitlines() if "loaded as of" in line for name in line.rpartition(": ")[2].split(", ")]

    write(0)
    pair.follow()
    write(1)
    assert loaded() == []
    primary.ok("shard", "split", "people", "--at", "f")
    write(2)
    assert loaded() == ["people.3", "people.4"]
    primary.ok("shard", "merge", "people", "--shard", 4)
    primary.ok("keyspace", "delete", "short", "--confirm", "short")
    write(3)
    assert loaded() == ["people.5"]
    standby.kill([standby.nodes[0]])
    standby.start()
    eventually("the restarted member", lambda: standby.run("status").returncode == 0)
    pair.archived()
    primary.ok("backup", "restore", pair.repository, *pair.keys, "--latest", "--keyspace", "people", "--as", "past")
    primary.ok("backup", "now")
    write(4)
    eventually("the restored keyspace", lambda: "past.5" in loaded())
    with check("the standby indexes many changes, and a new SearchParameter, before it is promoted"):
        put(primary, {"resourceType": "SearchParameter", "id": "surname", "url": "urn:surname", "name": "surname", "status": "active", "code": "surname",
                      "description": "x", "base": ["Patient"], "type": "string", "expression": "Patient.name.family"}, PARTITIONED)
        for start in range(0, 300, 100):
            entries = [{"request": {"method": "PUT", "url": f"Patient/m{each}"}, "resource": {"resourceType": "Patient", "id": f"m{each}", "name": [{"family": "Many"}]}}
                       for each in range(start, start + 100)]
            with closing(at(primary.nodes[0], PARTITIONED)) as server:
                expect(200, server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))
        assert loaded() == []
        eventually("the standby's pass", lambda: sum((node.folder / "log").read_text().count("types=Patient") for node in standby.nodes) >= 3)
    write(5)
    pair.archived()
    expected = state(primary)
    primary.kill()
    promoted = pair.promote()
    assert "restored in full" not in promoted.stderr and "index" not in promoted.stderr
    assert state(standby) == expected and "short" not in expected
    assert expect(200, get(standby, "Patient?surname=Many&_summary=count", PARTITIONED))["total"] == 300


@pytest.mark.parametrize("delay", ["1h", pytest.param(None, marks=FULL)])
def test_a_promotion_to_a_time_equals_a_restore(site, delay):
    """The delayed standby rolls forward. The other is past the target, and loads again what has changed since."""
    pair, late = Pair(site), ["--delay", delay] if delay else []
    primary, standby = pair.primary, pair.standby
    primary.ok("keyspace", "create", "people", "--replicas", 1, "--sharded", "--split-at", "m")
    primary.ok("keyspace", "create", "idle", "--replicas", 1)
    patient(primary, "a", "First")
    primary.ok("backup", "now")
    pair.follow(*late)
    first = pair.position()["appliedThrough"]
    primary.ok("txn", "--keyspace", "people", stdin="\nput a clean\nput z clean\n\n")
    patient(primary, "a", "Clean")
    clean = moment()
    primary.ok("txn", "--keyspace", "people", stdin="\nput a later\nput z later\n\n")
    put(primary, {"resourceType": "Patient", "id": "a", "name": [{"family": "Later"}],
                  "meta": {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}})
    pair.follow(*late)
    position = pair.position()
    assert position["copiedThrough"] > clean and (position["appliedThrough"] == first) == bool(delay)
    primary.kill()
    promoted = pair.promote("--to-time", clean)
    if not delay:
        assert "past the target: fhir, people.1, people.2\n" in promoted.stderr
    else:
        assert "default" not in promoted.stderr and ": fhir" not in promoted.stderr
    with site.restored(pair.repository, *pair.keys[2:], "--to-time", clean) as restored:
        assert state(standby) == state(restored)
        holds = standby.json("backup", "holds", "list")
        assert holds == restored.json("backup", "holds", "list") and holds["total"] == 1


@FULL
@pytest.mark.parametrize("delay", ["1h", None])
def test_recover_accepts_a_standby(site, delay):
    pair, late = Pair(site), ["--delay", delay] if delay else []
    primary, standby = pair.primary, pair.standby
    for key in "abc":
        primary.ok("put", key, "honest")
    pair.follow(*late)
    start = moment()
    primary.ok("put", "a", "forged")
    end = moment()
    primary.ok("put", "b", "later")
    primary.ok("keyspace", "create", "notes", "--replicas", 1)
    again = moment()
    primary.ok("put", "f", "forged", "--keyspace", "notes")
    again += f"..{moment()}"
    primary.ok("put", "n", "later", "--keyspace", "notes")
    pair.follow(*late)
    primary.kill()
    directory = site.path("incident")
    plan = standby.json("recover", "plan", directory, "--repository", pair.copy, *pair.keys, "--exclude", f"{start}..{end}", "--exclude", again,
                        "--new-repository", pair.own)
    run = standby.run("recover", "run", directory, *site.identity, "--plan", plan["planSha256"], code=0)
    assert "recovered" in run.stdout and ("past the target: default" in run.stderr) == (not delay)
    assert {kv["key"]: kv["value"] for kv in standby.client().all()} == {b"a": b"honest", b"b": b"later", b"c": b"honest"}
    assert values(standby, "notes") == {b"n": b"later"}


@FULL
def test_a_standby_that_has_applied_untrusted_manifests_is_loaded_again(site):
    pair = Pair(site)
    pair.primary.ok("put", "a", "honest")
    pair.follow()
    break_in = moment()
    pair.primary.ok("put", "a", "forged")
    pair.follow()
    pair.primary.kill()
    assert "past the target: default, fhir" in pair.promote("--trusted-before", break_in, "--no-holds").stderr
    assert pair.standby.client().get(b"a")["kvs"][0]["value"] == b"honest"


def switch_over(pair):
    contexts = {"SPINE_CONFIG": str(pair.site.path("contexts"))}
    Spinectl(pair.site.binaries, contexts).ok("context", "set", "primary", *pair.primary.options())
    return pair.standby.ctl(environment=contexts).json("standby", "switchover", "--from-context", "primary", "--new-repository", pair.own, *pair.keys)


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=FULL)])
def test_a_switchover_loses_nothing_and_the_old_site_follows(site, nodes):
    pair = Pair(site, nodes=nodes)
    old, new = pair.primary, pair.standby
    old.ok("keyspace", "create", "people", "--replicas", nodes, "--sharded", "--split-at", "m")
    patient(old, "a", "First")
    pair.follow()
    follower, acknowledged = pair.start_follower(), []

    def write():
        with closing(etcd.Client(old.nodes[0].endpoint)) as client:
            try:
                while True:
                    client.put(b"k%06d" % len(acknowledged), b"v")
                    acknowledged.append(1)
            except grpc.RpcError:
                return

    writer = threading.Thread(target=write)
    writer.start()
    old.ok("txn", "--keyspace", "people", stdin="\nput a 1\nput z 1\n\n")
    watch = old.client().stream("Watch", iter([{"create_request": {"key": b"quiet"}}]))
    assert next(watch)["created"]
    assert switch_over(pair)["holds"] == 0
    assert "for a switchover" in failure(list, watch)[1], "a watch must not fall silent at the old site"
    writer.join()
    assert len(list(new.client().all())) == len(acknowledged) > 0
    with check("a client with the endpoints of both clusters moves over"):
        both = Spinectl(site.binaries, {}).ok("get", "k000000", "--endpoints", f"{old.nodes[0].endpoint},{new.nodes[0].endpoint}")
        assert "k000000" in both.stdout
    new.refuses("standby", "promote", "--new-repository", site.path("other"), *pair.keys, saying="serves already")
    assert "is a standby" in failure(old.client().get, b"k000000")[1] and http("GET", f"{old.nodes[0].client}/readyz")[0] == 503
    with closing(at(old.nodes[0], "fhir")) as server:
        assert server.get("Patient/a").status == 503
    follower.kill()

    with check("the old site follows, and takes over again"):
        back = Pair(site, primary=new, standby=old, repository=pair.own)
        patient(new, "a", "Second")
        back.follow()
        new.ok("txn", "--keyspace", "people", stdin="\nput a 2\nput z 2\n\n")
        expected = state(new)
        switch_over(back)
        assert state(old) == expected and expected["fhir"]["a"][1] == [{"family": "Second"}]
        patient(old, "b", "Third")
        wait_archived(site.ctl, old)


@FULL
def test_a_former_primary_rejoins_and_lists_its_lost_writes(site):
    pair = Pair(site)
    old, new = pair.primary, pair.standby
    old.ok("put", "arrived", "1")
    pair.follow()
    old.ok("backup", "disable")
    old.ok("put", "lost", "=2")
    old.ok("del", "arrived")
    patient(old, "lost", "Lost")
    old.kill()
    pair.promote()
    back = Pair(site, primary=new, standby=old, repository=pair.own)
    back.archived()
    old.serve()
    listed = site.path("lost.csv")
    new.refuses("standby", "rejoin", pair.own, *back.keys, "--lost-writes", listed, saying="nothing was done")
    new.refuses("standby", "rejoin", pair.repository, *pair.keys, "--lost-writes", listed, saying="nothing was done")
    old.refuses(*back.following, "--once", saying="standby rejoin")
    old.ok("standby", "rejoin", pair.own, *back.keys, "--lost-writes", listed)
    with open(listed, encoding="utf-8-sig", newline="") as file:
        rows = [line for line in csv.DictReader(file) if not line["key"].startswith("$")]
    lines = [(line["key"], line["change"], line["value"]) for line in rows]
    assert (rows[0]["key_base64"], rows[0]["value_base64"]) == ("bG9zdA==", "PTI=")
    assert lines[:2] == [("lost", "put", "'=2"), ("arrived", "delete", "")] and [line[0] for line in lines[2:]] == ["Patient/lost"]
    patient(new, "new", "New")
    back.follow()
    expected = state(new)
    new.kill()
    back.promote()
    assert state(old) == expected and list(expected["fhir"]) == ["new"]


@FULL
def test_a_manifest_from_the_future_is_not_applied(site):
    primary, clock = site.clusters.new(nodes=1), site.path("clock")
    shifted = set_clock(clock, int(time.time()))
    primary.wrap = lambda node: shifted
    primary.serve()
    pair = Pair(site, primary)
    pair.follow()
    overwrite(clock / "shift", struct.pack("q", 3_600_000))
    primary.ok("put", "a", "1")
    eventually("the refusal", lambda: "in the future" in pair.standby.run(*pair.following, "--once").stderr)
    position = pair.position()
    assert "in the future" in position["failure"] and max(position["appliedThrough"], position["copiedThrough"]) < now()


@FULL
def test_a_damaged_or_foreign_archive_is_not_applied(site):
    pair = Pair(site)
    pair.primary.ok("put", "a", "1")
    pair.follow()
    standby, before = pair.standby, pair.position()["appliedThrough"]
    standby.refuses("standby", "follow", pair.repository, "--copy", pair.copy, *site.identity, "--once", saying="give --signer")
    standby.refuses("standby", "promote", "--new-repository", pair.copy, *pair.keys, saying="a repository of its own")
    other = Pair(site, standby=standby)
    other.archived()
    standby.refuses(*other.following, "--once", saying="--start-over")
    known = set((pair.repository / "packs").iterdir())
    pair.primary.ok("put", "a", "2")
    written = now()
    pair.archived()
    pair.primary.kill()
    for pack in set((pair.repository / "packs").iterdir()) - known:
        pack.write_bytes(pack.read_bytes()[:-1] + b"?!")
    assert standby.run(*pair.following, "--once").returncode == 1
    position = pair.position()
    assert before <= position["appliedThrough"] < written and "packs/" in position["failure"] and manifests(pair.copy)
    with check("it starts over with another primary, and stays closed"):
        other.primary.ok("put", "other", "1")
        other.follow("--start-over")
        assert "is a standby" in failure(standby.client().get, b"a")[1] and pair.position()["source"] == str(other.repository)
        other.follow()
    with check("an abort leaves an empty cluster"):
        standby.ok("backup", "abort-restore")
        assert not list(standby.client().all()) and pair.position() is None


@FULL
def test_an_interrupted_switchover_can_be_given_up(site):
    pair = Pair(site)
    old = pair.primary
    pair.follow()
    # The primary stops, and then waits for a last write that never reaches the repository which the standby follows.
    hidden = site.path("hidden")
    shutil.copytree(pair.repository, hidden, ignore=shutil.ignore_patterns(".partial-*"))
    pair.standby.ok("standby", "follow", hidden, *pair.following[3:], "--once")
    old.ok("put", "a", "1")
    contexts = {"SPINE_CONFIG": str(site.path("contexts"))}
    Spinectl(site.binaries, contexts).ok("context", "set", "primary", *old.options())
    command = pair.standby.ctl().command("standby", "switchover", "--from-context", "primary", "--new-repository", pair.own, *pair.keys)
    switchover = processes.start_owned(command, site.path("log"), contexts)
    eventually("the fence", lambda: (old.nodes[0].folder / "log").read_text().count("phase=fenced") == 2)
    switchover.kill()
    assert "switchover" in failure(old.client().put, b"a", b"2")[1]
    pair.standby.refuses("standby", "resume", "--standby-is-lost", saying="nothing was done")
    ctl = Spinectl(site.binaries, contexts)
    ctl.ok("context", "set", "standby", *pair.standby.options())
    ctl.ok("context", "set", "serving", *site.cluster().options())
    refused = ctl.run("standby", "resume", "--context", "primary", "--standby-context", "serving")
    assert refused.returncode == 1 and "nothing was done" in refused.stderr
    ctl.ok("standby", "resume", "--context", "primary", "--standby-context", "standby")
    old.ok("put", "a", "3")
    patient(old, "a", "First")
