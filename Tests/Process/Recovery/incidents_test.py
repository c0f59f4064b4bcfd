"""Incidents that `spinectl recover` must finish, beyond the runbook's plain cases (docs/reference/recovery.md)."""

import json
from contextlib import closing

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED
from Keyspaces.fhir_bases_test import at, expect, served
from Keyspaces.fhir_rules_test import UNIQUE, numbered
from lib.backups import wait_archived
from NHS.organisations import Directory, row
from Recovery.support import client, moment, values

FULL = pytest.mark.full


class Backed:
    """A cluster with backups. Without authentication, a plan excludes periods."""

    def __init__(self, site, cluster, repository=None):
        self.site, self.cluster, self.repository = site, cluster, repository or site.path("repository")
        if not repository:
            cluster.ok("backup", "enable", "--repository", self.repository, "--recipient", site.recipient, "--archive-interval", "1s")
        self.archived()
        self.trust = ["--repository", self.repository, *site.identity, "--signer", cluster.json("backup", "status")["signer"]]

    def archived(self):
        wait_archived(self.site.ctl, self.cluster)

    def plan(self, *words, into=None):
        """The words of the run."""
        directory = self.site.path("incident")
        plan = (into or self.cluster).json("recover", "plan", directory, *self.trust, *words)
        return ["recover", "run", directory, *self.site.identity, "--plan", plan["planSha256"]]

    def lose(self, **options):
        """An empty cluster with backups of its own, in place of this one."""
        self.archived()
        self.cluster.kill()
        new, repository = self.site.cluster(**options), self.site.path("repository")
        new.ok("backup", "enable", "--repository", repository, "--recipient", self.site.recipient, "--archive-interval", "1s")
        return new, repository


def put(cluster, resource, base="fhir"):
    with closing(at(cluster.nodes[0], base)) as server:
        response = served(lambda: server.put(f"{resource['resourceType']}/{resource['id']}", resource))
    assert response.status in (200, 201), response.body
    return json.loads(response.body)


def get(cluster, path, base="fhir"):
    with closing(at(cluster.nodes[0], base)) as server:
        return served(lambda: server.get(path))


def number(cluster, name, base="fhir"):
    response = get(cluster, f"Patient/{name}", base)
    return json.loads(response.body)["identifier"][0]["value"] if response.status == 200 else None


@pytest.mark.parametrize(("method", "base"), [("revert", "fhir"), pytest.param("restore", "fhir", marks=FULL),
                                              pytest.param("revert", PARTITIONED, marks=FULL), pytest.param("restore", PARTITIONED, marks=FULL)])
def test_a_bad_import_goes_and_an_honest_one_stays(site, method, base):
    flags, codes = ["--ods-base", base], ["FA001", "FA002", "FA003", "FA004", "FA666"]
    cluster = site.cluster(flags=flags).use_base(base)
    cluster.nodes[0].base = "fhir"
    directory, closed = Directory(cluster.nodes[0]), {"status": "C", "closed": "20200331"}
    eventually("the first import", lambda: directory.load([row(code) for code in codes[:4]], complete=True).status == 200)
    backed, periods = Backed(site, cluster), []
    for bad, honest in (([row("FA001", **closed), row("FA003", "FORGED"), row("FA666")], [row("FA002", **closed), row("FA003", "RENAMED")]),
                        ([row("FA004", **closed)], None)):
        start = moment()
        directory.load(bad).ok()
        periods += ["--exclude", f"{start}..{moment()}"]
        if honest:
            directory.load(honest).ok()
    target = backed.lose(flags=flags)[0] if method == "restore" else cluster
    run = backed.plan(*periods, into=target)
    assert target.json(*run)["outstanding"] == {"holds": 0, "marks": 0, "reviews": 0}
    directory = Directory(target.nodes[0])

    def state():
        found = [directory.get(f"Organization/{code}") for code in codes]
        return [(each.json["name"], each.json["active"]) if each.status == 200 else each.status for each in found]

    right = [("SITE FA001", True), ("SITE FA002", False), ("RENAMED", True), ("SITE FA004", True), 404]
    eventually("the merged list", lambda: state() == right)
    with check("a later import leaves nothing to review"):
        directory.load([row("FA001", "NEWER")]).ok()
        assert target.json("recover", "check", run[2], *site.identity)["outstanding"]["reviews"] == 0


@FULL
@pytest.mark.parametrize("verb", ["recover", "replay"])
def test_later_keyspaces_are_created_again(site, verb):
    old = site.cluster()
    old.ok("put", "first", "1")
    backed, clean = Backed(site, old), moment()
    kinds = {"fhir-gp": ["--partitions", 2], "fhir-vet": ["--patients", "other"], "notes": [], "split": ["--sharded", "--split-at", "m"], "empty": []}
    for name, words in kinds.items():
        old.ok("keyspace", "create", name, "--replicas", 1, *words)
    versions = {(base, name): put(old, numbered(name, name), base)["meta"]["versionId"] for base in ("fhir-gp", "fhir-vet") for name in "abcd"}
    for keyspace in ("notes", "split"):
        for key in "az":
            old.ok("put", key, "honest", "--keyspace", keyspace)

    def layout(cluster):
        return {each["name"]: len(each.get("shards") or []) for each in cluster.json("keyspace", "list")}

    expected = layout(old)
    assert expected["fhir-gp"] == expected["split"] == 2
    new, _ = backed.lose()
    if verb == "recover":
        report = new.json(*backed.plan("--to-time", clean, into=new))
        assert report["plan"]["newKeyspaces"] == sorted(kinds) and report["outstanding"] == {"holds": 0, "marks": 0, "reviews": 0}
    else:
        new.ok("backup", "restore", *backed.trust[1:], "--to-time", clean)
        replay = ["backup", "replay", *backed.trust, "--after", clean]
        plan = new.json(*replay, "--dry-run")
        for _ in range(2):
            assert new.json(*replay, "--until", plan["until"], "--plan", plan["plan"], "--out", site.path("review"))["review"] == 0
        del expected["empty"]
    assert layout(new) == expected
    assert values(new, "notes") == {b"a": b"honest", b"z": b"honest"}
    assert all("honest" in new.ok("get", key, "--keyspace", "split") for key in "az")
    assert "other" in new.ok("keyspace", "show", "fhir-vet")
    for (base, name), version in versions.items():
        assert number(new, name, base) == name
        assert expect(200, get(new, f"Patient/{name}/_history/{version}", base))["id"] == name


@FULL
def test_a_blocked_revert_names_its_obstacles_and_then_finishes(site):
    cluster = site.cluster()

    def merged(name, survivor):
        return numbered(name, name) | {"link": [{"other": {"reference": f"Patient/{survivor}"}, "type": "replaced-by"}]}

    for resource in (UNIQUE, numbered("victim", "1"), numbered("b", "b"), merged("a", "b")):
        put(cluster, resource)
    backed, start = Backed(site, cluster), moment()
    put(cluster, numbered("victim", "forged"))
    server = at(cluster.nodes[0], "fhir")

    def unmerge(source, target):
        expect(200, server.request("POST", f"Patient/$unmerge?source-patient=Patient/{source}&target-patient=Patient/{target}"))

    unmerge("a", "b")
    end = moment()
    put(cluster, numbered("holder", "1"))
    put(cluster, merged("b", "a"))
    run = backed.plan("--exclude", f"{start}..{end}")
    said = cluster.run(*run, code=1).stderr.splitlines()[-1]
    assert "Patient/victim in fhir cannot be reverted, because Patient/holder now has" in said, said
    assert "Patient/a in fhir cannot be reverted, because its survivor Patient/b has since been merged" in said, said
    cluster.ok("backup", "holds", "clear", "--all")
    put(cluster, numbered("holder", "2"))
    unmerge("b", "a")
    assert cluster.ok(*run).splitlines()[-1].startswith("recovered")
    assert [number(cluster, name) for name in ("victim", "holder")] == ["1", "2"]


@FULL
@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
def test_damage_that_is_found_after_a_restore_is_reverted(site, base):
    old = site.cluster().use_base(base)
    names, periods = ["restored", "replayed"], []

    def write(name, value):
        put(old, numbered(name, value), base)
        old.ok("put", name, value)

    for name in names:
        write(name, "honest")
        write(f"{name}-deleted", "honest")
    backed = Backed(site, old)
    for name in names:
        start = moment()
        write(name, "forged")
        write(f"{name}-planted", "forged")
        old.ok("del", f"{name}-deleted")
        with closing(at(old.nodes[0], base)) as server:
            assert server.request("DELETE", f"Patient/{name}-deleted").status == 204
        periods.append((start, moment()))
        write(f"{name}-later", "honest")
    new, repository = backed.lose()
    new.ok(*backed.plan("--to-time", periods[0][1], into=new))
    assert set(values(new).values()) == {b"honest", b"forged"}
    exclusions = [word for start, end in periods for word in ("--exclude", f"{start}..{end}")]
    new.refuses("recover", "plan", site.path("incident"), *backed.trust, *exclusions, saying="omit --repository")
    second = Backed(site, new, repository)
    report = new.json(*second.plan(*exclusions))
    assert report["counts"]["reverted"] == 12 and not report["account"]["gaps"], report["account"]
    honest = [name + suffix for name in names for suffix in ("", "-deleted", "-later")]
    assert values(new) == {name.encode(): b"honest" for name in honest}
    assert [number(new, name, base) for name in (*honest, "restored-planted", "replayed-planted")] == ["honest"] * 6 + [None] * 2


@FULL
def test_a_revert_needs_the_restored_history(site):
    """Without the earlier version, it would take an overwritten record for a new one, and delete it."""
    old = site.cluster()
    old.ok("keyspace", "create", "notes", "--replicas", 1)
    backed = Backed(site, old)

    def write(keyspace, value):
        return old.json("put", "allergy", value, "--keyspace", keyspace)["revision"]

    write("notes", "first")
    client(old, "notes").call("Compact", {"revision": write("notes", "honest")})
    write("default", "honest")
    start = moment()
    write("notes", "forged")
    compacted = write("default", "forged")
    period = ["--from", start, "--to", moment()]
    backed.archived()
    old.kill()
    with site.restored(backed.repository, "--latest") as new:
        new.ok("backup", "release")
        client(new).call("Compact", {"revision": compacted})
        second = Backed(site, new)
        new.refuses("backup", "revert", *second.trust, *period, saying="is compacted in default.")
        new.ok("backup", "revert", *second.trust, *period, "--keyspace", "notes")
        assert (values(new), values(new, "notes")) == ({b"allergy": b"forged"}, {b"allergy": b"honest"})
