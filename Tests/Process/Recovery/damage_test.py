"""Timeline, diff, revert and drills with shards, FHIR bases, leases and keyspaces that are deleted and created again."""

from contextlib import closing, contextmanager

import pytest
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import auth, fhir, processes
from lib.backups import endpoints, wait_archived
from Recovery.support import client, content, moment, values

KEYS = [b"p/%c%d" % (letter, number) for letter in b"amt" for number in range(8)]


def create(site, at, name, *words):
    """Waits until a deleted keyspace of that name has been erased."""
    processes.wait_until(f"keyspace {name}", lambda: site.ctl.run(
        "keyspace", "create", name, "--replicas", 1, *words, *at).returncode == 0, PATIENCE, 0.3)


class Source:
    """One node with backups."""

    def __init__(self, site):
        self.site, self.repository = site, site.path("repository")
        self.cluster = site.cluster()
        self.at = endpoints(self.cluster)
        self.archive = ["--repository", self.repository, *site.identity]

    def create(self, name, *words):
        create(self.site, self.at, name, *words)

    def enable(self):
        self.cluster.ok("backup", "enable", "--repository", self.repository, "--recipient", self.site.recipient, "--archive-interval", "1s")
        self.archived()

    def archived(self):
        wait_archived(self.site.ctl, self.cluster, PATIENCE)

    def points(self):
        return len(self.site.ctl.json("backup", "list", "--repository", self.repository)["points"])

    @contextmanager
    def resharding(self):
        """The archive continues without a new point."""
        expected = self.points()
        yield
        self.archived()
        assert self.points() == expected

    def put(self, keyspace, value, keys=KEYS):
        """Returns the last revision."""
        with closing(client(self.cluster, keyspace)) as kv:
            return [kv.put(key, value, 30)["header"]["revision"] for key in keys][-1]

    def delete(self, keyspace, keys):
        with closing(client(self.cluster, keyspace)) as kv:
            for key in keys:
                kv.delete(key, 30)

    def values(self, keyspace):
        with closing(client(self.cluster, keyspace)) as kv:
            return [found["value"] for found in kv.call("Range", {"key": b"p/", "range_end": b"p0"}, 30)["kvs"]]

    def timeline(self, *words):
        return self.site.ctl.json("backup", "timeline", *self.archive, *words)

    def revert(self, start, end, *words):
        return ["backup", "revert", *self.archive, *self.at, "--from", start, "--to", end, *words]


def outliers(timeline):
    return {(outlier["keyspace"], outlier["kind"]) for outlier in timeline["outliers"]}


@pytest.mark.full
def test_damage_is_found_across_splits_and_merges(site):
    source = Source(site)
    source.create("people", "--sharded")
    source.create("fhir-trial")
    source.put("people", b"penicillin")
    source.put("default", b"penicillin")
    source.cluster.ok("shard", "split", "people", "--at", "p/m")
    source.enable()
    start = moment()
    source.delete("default", KEYS[::2])
    halved = moment()
    source.archived()
    with source.resharding():
        source.cluster.ok("shard", "split", "people", "--at", "p/t")
    with check("the timeline and a drill find a deletion from before a split"):
        found = source.timeline()
        assert outliers(found) == {("default", "mass deletion")} and start <= found["last_clean"] < halved, found
        assert sum(row["deletes"] for row in found["rows"] if row["group"] == "p") == 12, found
        folder = site.path("report")
        site.ctl.ok("backup", "drill", "run", *source.archive, "--report-dir", folder)
        report = content(folder / "report.json")
        assert {c["name"]: c["status"] for c in report["checks"]}["Timeline"] == "warn" and report["lastClean"] < halved, report
    before = moment()
    source.delete("people", KEYS)
    after = moment()
    with source.resharding():
        source.cluster.ok("shard", "merge", "people", "--shard", site.ctl.json("shard", "list", "people", *source.at)["shards"][0]["number"])
    with check("--keyspace selects all shards, across a merge, and the clean moment has every record"):
        found = source.timeline("--keyspace", "people")
        assert outliers(found) == {("people", "mass deletion")} and found["last_clean"] < after, found
        assert sum(row["deletes"] for row in found["rows"] if row["group"] == "p") == len(KEYS), found
        assert not any(gap["unexamined"] for gap in found["gaps"]), found
        with site.restored(source.repository, "--to-time", found["last_clean"]) as restored, closing(client(restored, "people")) as kv:
            assert all(kv.get(key, 30)["kvs"] for key in KEYS)
        assert "no keyspace poeple" in site.ctl.fails("backup", "timeline", *source.archive, "--keyspace", "poeple")
    with check("a diff crosses a split and a merge"):
        found = site.ctl.json("backup", "diff", *source.archive, start, "latest", "--keyspace", "people")
        assert (found["removed"], found["counts"][0]["keyspace"]) == (len(KEYS), "people"), found
    with check("deleting a FHIR base or a sharded keyspace, and shortening a retention, are outliers"):
        before = moment()
        base = source.cluster.nodes[0].fhir + "-trial"
        assert fhir.Server(base).put("Patient/a", {"resourceType": "Patient", "id": "a"}).status == 201
        source.archived()
        source.cluster.ok("retention", "set", "--revisions", 1, "--erase-history", "--keyspace", "fhir-trial")
        for name in ("fhir-trial", "people"):
            source.cluster.ok("keyspace", "delete", name, "--confirm", name)
        source.archived()
        assert outliers(source.timeline("--from", before)) == {
            ("fhir-trial", "shortened retention"), ("fhir-trial", "keyspace deletion"), ("people", "keyspace deletion")}


@pytest.mark.parametrize("name", ["notes", *(pytest.param(name, marks=pytest.mark.full) for name in ("sharded", "fhir-trial"))])
def test_deleting_an_inspection_copy_is_no_damage(site, name):
    source, copy = Source(site), f"{name}-past"
    source.create(name, *["--sharded"] * (name == "sharded"))

    def write(keyspace):
        if not keyspace.startswith("fhir"):
            return source.put(keyspace, b"penicillin", KEYS[:3])
        base = fhir.Server(source.cluster.nodes[0].fhir + keyspace.removeprefix("fhir"))
        assert base.put(f"Patient/{keyspace}", {"resourceType": "Patient", "id": keyspace}).status == 201

    write(name)
    source.enable()
    for keyspace in (copy, f"{name}-used"):
        source.cluster.ok("backup", "restore", source.repository, *site.identity, "--latest", "--keyspace", name, "--as", keyspace)
    write(f"{name}-used")
    source.archived()
    for keyspace in (copy, f"{name}-used"):
        source.cluster.ok("keyspace", "delete", keyspace, "--confirm", keyspace)
    source.archived()
    found = source.timeline()
    assert outliers(found) == {(f"{name}-used", "keyspace deletion")} and f"{copy}, an unchanged" in str(found["notes"]), found


def test_verbs_for_all_keyspaces_ignore_a_keyspace(site):
    """The verbs that cover all keyspaces ignore --keyspace, with a warning."""
    source = Source(site)

    def run(*words, code=0):
        result = site.ctl.run(*words, *source.at, "--keyspace", "absent", code=code)
        assert result.stderr.count("warning: --keyspace is ignored") == 1, words
        return result

    assert {"default", "fhir"} <= set(run("backup", "create", site.path("point")).stdout.split())
    run("backup", "enable", "--repository", source.repository, "--recipient", site.recipient, "--archive-interval", "1s")
    source.archived()
    assert "has no lock" in run("backup", "audit", code=1).stdout
    for verb in ("status", "list", "prune", "now", "disable"):
        run("backup", verb)
    # There is nothing to abort, release or restore, but 64 would mean that the command line is refused.
    drill = ["backup", "drill", "run", "--repository", site.path("absent"), "--report-dir", site.path("report"), *site.identity]
    for words in (["backup", "abort-restore"], ["backup", "release"], drill):
        assert run(*words, code=None).returncode in (0, 1), words


@pytest.mark.full
@pytest.mark.parametrize("kind", [(), ("--sharded",)], ids=["plain", "sharded"])
def test_a_keyspace_is_told_from_a_later_one_with_its_name(site, kind):
    """A bad import, and then a good one into a new keyspace with the same name."""
    label, source, keys = "sharded" if kind else "plain", Source(site), KEYS[:5]
    source.create("imports", *kind)
    source.enable()
    start = moment()
    revision = source.put("imports", b"bad", keys)
    end = moment()
    source.archived()
    stopped = site.copy(source.repository)
    source.cluster.ok("keyspace", "delete", "imports", "--confirm", "imports")
    source.create("imports", *kind)
    source.archived()
    again = moment()
    later_revision = source.put("imports", b"good", keys)
    last = moment()
    source.archived()
    with check(f"{label}: a revert leaves the new keyspace alone, whether or not the archive knows it"):
        for scope in ([], ["--keyspace", "imports"], ["--dry-run"]):
            for repository in (source.repository, stopped):
                said = site.ctl.fails(*source.revert(start, end, *scope), "--repository", repository)
                assert "keyspace imports" in said and "created again" in said, said
        said = site.ctl.fails(*source.revert(start, last))
        assert "created again" in said, said
        assert source.values("imports") == [b"good"] * 5
    with check(f"{label}: timeline and diff report the deletion"):
        found = source.timeline("--keyspace", "imports")
        assert outliers(found) == {("imports", "keyspace deletion")} and end < found["last_clean"] < again, found
        assert sum(row["writes"] for row in found["rows"]) == 10, found
        diff = site.ctl.ok("backup", "diff", *source.archive, end, "latest", "--actor", "")
        assert "0 added, 5 changed, 0 removed" in diff.stdout and "created again" in diff.stderr, diff
    with check(f"{label}: --to-revision never takes another keyspace's revision"):
        words = ["--to-revision", f"imports={revision}"]
        if kind or later_revision == revision:
            said = site.ctl.fails("backup", "restore", source.repository, *site.identity, *words, "--data-dir", site.path("data"))
            assert ("is sharded" if kind else "ambiguous") in said, said
        else:
            with site.restored(source.repository, *words) as restored:
                assert list(values(restored, "imports").values()) == [b"bad"] * 5
    with check(f"{label}: in a restored cluster, a revert tells the restored keyspace from a later one"), \
            site.restored(stopped, "--latest") as restored:
        at = endpoints(restored)
        revert = ["backup", "revert", "--repository", stopped, *site.identity, *at, "--from", start, "--to", end, "--restored-cluster"]
        assert site.ctl.json(*revert)["deleted"] == 5
        site.ctl.ok("keyspace", "delete", "imports", "--confirm", "imports", *at)
        create(site, at, "imports", *kind)
        assert "created again" in site.ctl.fails(*revert)
    with check(f"{label}: a period after the creation is reverted in the new keyspace"):
        assert site.ctl.json(*source.revert(again, last))["deleted"] == 5 and source.values("imports") == []


def test_damage_through_leases_is_attributed_and_reverted(site):
    source = Source(site)
    for name in ("people", "unrelated"):
        source.create(name)
        source.put(name, b"penicillin")
    source.enable()
    users = auth.Users(source.cluster, site.binaries)
    users.add_role("people", auth.READWRITE, b"p/", "people")
    users.add("thief", "people")
    users.add("team", "people", "recovery")
    team, thief, root = users.ctl("team"), users.client("thief", keyspace="people"), users.client("root", keyspace="people")

    def overwrite(seconds, value, keys):
        lease = thief.call("LeaseGrant", {"TTL": seconds}, 30)["ID"]
        thief.txn(success=[{"request_put": {"key": key, "value": value, "lease": lease}} for key in keys], timeout=30)
        return lease

    start = moment()
    overwrite(3, b"none", KEYS[:12])
    revoked = overwrite(3600, b"none", KEYS[12:18])
    overwrite(3600, b"penicillin", KEYS[18:])
    users.client("root", keyspace="unrelated").put(KEYS[0], b"latex", 30)
    end = moment()
    processes.wait_until("the expiry", lambda: not root.get(KEYS[0], 30)["kvs"], PATIENCE, 0.3)
    wait_archived(team, source.cluster, PATIENCE)
    with check("the timeline blames the expired records on the user who attached the lease"):
        found = source.timeline("--actor", "thief")
        assert outliers(found) >= {("people", "records put under a lease"), ("people", "mass deletion")}, found
        assert start <= found["last_clean"] < end, found
    with check("revert --actor undoes leases that have ended, end meanwhile or still run, with rights in one keyspace"):
        revert = source.revert(start, end, "--actor", "thief")
        plan = team.json(*revert, "--dry-run")
        assert (plan["restored"], plan["kept"]) == (len(KEYS), 0), plan
        lagging = site.copy(source.repository)
        root.call("LeaseRevoke", {"ID": revoked}, 30)
        wait_archived(team, source.cluster, PATIENCE)
        assert team.json(*revert, "--dry-run")["plan"] == plan["plan"]
        assert team.json(*revert, "--repository", lagging, "--plan", plan["plan"])["restored"] == len(KEYS)
        assert [(kv["value"], kv["lease"]) for kv in root.all()] == [(b"penicillin", 0)] * len(KEYS)
    with check("a revert that needs rights in another keyspace fails in its dry run too"):
        for words in ([], ["--dry-run"]):
            assert "permission denied" in team.fails(*source.revert(start, end), *words)
