"""`backup replay` after a restore and after a revert. ReplayModelTests and ReplayServiceTests cover its decisions."""

import json
import random
import subprocess

import pytest
from Harness.calls import PATIENCE, http
from Harness.checks import check
from lib import auth, processes, records
from lib.backups import endpoints, wait_archived
from Recovery.support import moment, values
from Security.restore_test import Site as SecuredSite
from Security.restore_test import fhir, new_root


def enable(site, cluster):
    repository = site.path("repository")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    return repository


class Plan:
    def __init__(self, ctl, out, *words):
        self.ctl, self.out, self.summary = ctl, out, ctl.json("backup", "replay", *words, "--dry-run")
        self.words = ["backup", "replay", *words, "--until", self.summary["until"], "--plan", self.summary["plan"], "--out", out]

    def apply(self, at, ctl=None):
        """The counts, and the reason for each key in the review list."""
        done = (ctl or self.ctl).json(*self.words, *at)
        lines = json.loads((self.out / "all.json").read_text())["lines"]
        return (done["replayed"], done["present"], done["review"]), {line["key"]: line["note"] for line in lines}


def basic(name, subject="Patient/ada", **members):
    return {"resourceType": "Basic", "id": name, "code": {"text": name}, "subject": {"reference": subject}, **members}


def put(base, resource):
    status, text = http("PUT", f"{base}/{resource['resourceType']}/{resource['id']}", resource, content_type="application/fhir+json")
    assert status in (200, 201), text
    return json.loads(text)


def write_linked(base):
    """A resource, and one that refers to its first version."""
    first = put(base, basic("target"))
    put(base, basic("target", language="cy"))
    put(base, basic("source", f"Basic/target/_history/{first['meta']['versionId']}"))
    return first


def assert_linked(base, first):
    assert json.loads(http("GET", f"{base}/Basic/target/_history/{first['meta']['versionId']}")[1]) == first
    found = json.loads(http("GET", f"{base}/Basic?_id=source&_include=Basic:subject")[1])
    assert [entry["resource"] for entry in found["entry"]][1:] == [first], found


def test_honest_writes_return_after_a_restore_and_a_revert(site):
    source = site.cluster()
    client, base = auth.connect(source.nodes[0].endpoint, None), source.nodes[0].fhir
    client.put(b"flag", b"A")
    repository, clean = enable(site, source), moment()
    client.put(b"spoilt", b"bad")
    put(base, {"resourceType": "Patient", "id": "forged"})
    attack = f"{clean}..{moment()}"
    client.put(b"spoilt", b"built on it")
    put(base, basic("orphan", "Patient/forged"))
    for value in (b"B", b"A", b"C"):
        revision = client.put(b"flag", value)["header"]["revision"]
    client.write([records.put(b"job", b"{}", [(b"kind", b"x")], content_type=b"application/json")])
    client.put(b"lock", b"", lease=client.call("LeaseGrant", {"TTL": 600})["ID"])
    first, job, end = write_linked(base), client.record(b"job"), moment()
    wait_archived(site.ctl, source, PATIENCE)
    archive = ["--repository", repository, *site.identity]
    plan = Plan(site.ctl, site.path("review"), *archive, "--after", clean, "--exclude", attack)
    assert [plan.summary[name] for name in ("selected", "excluded", "leased")] == [9, 2, 1], plan.summary
    site.ctl.fails(*plan.words, "--exclude-actor", "another", *endpoints(source), saying="no longer the one with that hash")

    with site.restored(repository, "--to-time", clean) as restored:
        live, at = auth.connect(restored.nodes[0].endpoint, None), endpoints(restored)
        counts, review = plan.apply(at)
        assert counts == (7, 0, 2) and "excluded" in review["spoilt"] and "Patient/forged" in review["Basic/orphan"], review
        assert values(restored) == {b"flag": b"C", b"job": b"{}"}
        assert all(live.record(b"job")[name] == job[name] for name in ("terms", "content_type"))
        assert_linked(restored.nodes[0].fhir, first)
        with check("a second run writes nothing, even after a compaction"):
            last = live.delete(b"job")["header"]["revision"]
            assert plan.apply(at) == (counts, review)
            history = site.ctl.json("history", "flag", *at)
            assert len(history) == 4 and history[0]["original_revision"] == revision and history[0]["original_time"] < end
            live.call("Compact", {"revision": last})
            assert "compacted" in plan.apply(at)[1]["job"]
            assert values(restored) == {b"flag": b"C"}

    source.ok("backup", "revert", *archive, "--from", clean, "--to", end)
    assert plan.apply(endpoints(source)) == ((5, 2, 2), review)
    assert values(source) == {b"flag": b"C", b"job": b"{}", b"lock": b""}
    assert_linked(base, first)


@pytest.mark.full
def test_a_replay_resumes_in_shards_and_partitions_through_any_member(site):
    source, chance = site.cluster(3), random.Random(1)
    source.ok("keyspace", "create", "people", "--sharded", "--partition-segments", 1)
    source.ok("shard", "split", "people", "--at", "m/")
    source.ok("keyspace", "create", "fhir-parts", "--partitions", 4, "--replicas", 1)
    source.ok("keyspace", "create", "fhir-one", "--replicas", 1)
    repository, clean = enable(site, source), moment()
    people, writes = auth.connect(source.nodes[0].endpoint, None, "people"), 120
    # Together they need two batches.
    for _ in range(writes):
        people.put(chance.choice([b"a/1", b"a/2", b"z/1", b"z/2"]), chance.choice([b"A", b"B"]) * 10_000, timeout=PATIENCE)
    firsts = {name: write_linked(source.nodes[0].fhir + name) for name in ("-parts", "-one")}
    source.ok("keyspace", "create", "late")
    source.ok("put", "k", "v", "--keyspace", "late")
    wait_archived(site.ctl, source, PATIENCE)
    expected = values(source, "people")
    source.kill()
    plan = Plan(site.ctl, site.path("review"), "--repository", repository, *site.identity, "--after", clean)

    restored = site.cluster(3)
    restored.ok("backup", "restore", repository, *site.identity, "--to-time", clean)
    with subprocess.Popen(site.ctl.command(*plan.words, *endpoints(restored))) as first:
        processes.wait_until("the first replayed write", lambda: values(restored, "people"), PATIENCE, 0.02)
        first.kill()
    for node in restored.nodes:
        counts, review = plan.apply(["--endpoints", node.endpoint])
        assert counts == (writes + 6, 0, 1) and "create it" in review["k"], review
        for name, version in firsts.items():
            assert_linked(node.fhir + name, version)
    people = auth.connect(restored.nodes[0].endpoint, None, "people")
    found = [people.get(key, timeout=PATIENCE)["kvs"][0] for key in expected]
    assert {kv["key"]: kv["value"] for kv in found} == expected and sum(kv["version"] for kv in found) == writes
    restored.ok("keyspace", "create", "late")
    assert plan.apply(endpoints(restored)) == ((writes + 7, 0, 0), {})
    assert values(restored, "late") == {b"k": b"v"}


@pytest.mark.full
def test_a_replay_keeps_authors_and_needs_rights(clusters):
    site = SecuredSite(clusters, nodes=1)
    site.start_source()
    source = site.source
    assert fhir(source, "PUT", "Basic/old", basic("old", "Patient/bo"))[0] == 201
    site.team.ok("backup", "enable", *site.at, "--repository", site.repository, *site.recipient, "--archive-interval", "1s")
    wait_archived(site.team, source)
    clean = moment()
    for user in ("service", "thief"):
        source.ctl(user).ok("put", user, "v", *site.at)
        assert http("PUT", f"{source.nodes[0].fhir}/Basic/{user}", basic(user), source.login(user), "application/fhir+json")[0] == 201
    assert fhir(source, "PUT", "Basic/new", basic("new", "Patient/bo"))[0] == 201
    wait_archived(site.team, source)
    for name in ("old", "new"):
        assert fhir(source, "POST", f"Basic/{name}/$expunge")[0] == 200
    wait_archived(site.team, source)
    plan = Plan(site.anonymous, site.path("review"), *site.archive, "--after", clean, "--exclude-actor", "thief")
    site.team.fails(*plan.words, *site.at, saying="permission denied")
    site.anonymous.fails("backup", "replay", *site.archive, "--after", clean, *site.at, saying="reviewed plan")

    restored = site.cluster()
    at, root = endpoints(restored), restored.ctl("root")
    site.anonymous.ok("backup", "restore", site.repository, *site.identity, "--to-time", clean, *at, *new_root(restored))
    for _ in range(2):
        assert plan.apply(at, root) == ((4, 0, 0), {})
    assert root.json("backup", "holds", "list", *at)["total"] == 0
    assert [fhir(restored, "GET", f"Basic/{name}")[0] in (404, 410) for name in ("service", "thief", "old", "new")] == [False, True, True, True]
    for keyspace, key in (("default", "service"), ("fhir", "Basic/service")):
        assert [version["actor"] for version in root.json("history", key, "--keyspace", keyspace, *at)] == ["service"]

    def audited(*words):
        found = root.json("audit", "search", "--actor", "root", "--kind", "write", *words, *at)
        return {key for entry in found if "author=service" in json.dumps(entry) for key in entry["keys"]}

    processes.wait_until("the audit entries", lambda: audited() == {"service", "Basic/service"}, PATIENCE, 0.3)
    assert audited("--patient", "ada") == {"Basic/service"}
