"""The stopped three-member cluster of each release starts with this build, and its backups restore.

Tests/Fixtures/README.md describes the archives. Their member n3 was killed, and is behind the others.
"""

import json
import subprocess
import uuid
from contextlib import closing
from pathlib import Path

import pytest
from Compatibility.releases import LATEST_LEVEL, RELEASES
from Compatibility.stored_data_test import expect_same, set_clock, unpack
from Harness.calls import eventually, http
from Harness.checks import check
from Harness.cluster import log
from lib import auth, fhir, services

MIGRATED = "migrated the data directory"
# The keys of a FHIR base are no longer found by `Patient.family`.
ENDED = ["ctl", "query", "--keyspace", "fhir", "Patient.family=smith"]


def releases(versions, short):
    return [pytest.param(version, marks=[] if version in short else [pytest.mark.full]) for version in versions]


def resources(body):
    """A Bundle of matches or versions as a list in one order, because the order of unsorted matches is not promised."""
    if isinstance(body, dict) and body.get("type") in ("searchset", "history"):
        body = [entry.get("resource") for entry in body.get("entry", []) if entry.get("search", {}).get("mode") != "outcome"]
    return sorted(body, key=lambda one: (one["id"], one["meta"]["versionId"]) if one else ()) if isinstance(body, list) else body


def recorded_part(found, recorded):
    if isinstance(found, dict) and isinstance(recorded, dict):
        return {name: recorded_part(found[name], recorded[name]) for name in recorded if name in found}
    if isinstance(found, list) and isinstance(recorded, list) and len(found) == len(recorded):
        return [recorded_part(*pair) for pair in zip(found, recorded)]
    return found


def use_published_tracker_form(recorded):
    """Release 0.4.0 made a performer's identifier a list, and gave a dispense the published status and its item's number."""
    for question, answer in recorded:
        if question.startswith("clinical-prescription-tracker"):
            found = {entry["resource"]["resourceType"]: entry["resource"] for entry in answer[1]["entry"]}
            if performer := found.get("MedicationRequest", {}).get("performer"):
                performer["identifier"] = [performer["identifier"]]
            if dispense := found.get("MedicationDispense"):
                dispense.update(status="in-progress", identifier=found["MedicationRequest"]["identifier"] + dispense["identifier"])


class Stored:
    """The members' ports are in their data, so two of these cannot run at once."""

    def __init__(self, clusters, version, is_secured=False):
        self.clusters, self.release, self.is_secured = clusters, RELEASES[version], is_secured
        self.folder = clusters.folder / "stored"
        unpack(self.release.folder / ("secured-cluster.tar.xz" if is_secured else "cluster.tar.xz"), self.folder)
        self.expected = json.loads((self.folder / "expected.json").read_text())
        if version == "0.3.0" and is_secured:
            for moment in ("then", "now"):
                use_published_tracker_form(self.expected[moment])
        self.seconds = int((self.folder / "expected.json").stat().st_mtime) + 600
        self.clock = set_clock(clusters.folder / "clock", self.seconds)
        self.flags = ["--disk-reserve-bytes", "0", "--corrupt-check-time", "1s", *self.expected.get("flags", [])]
        self.flags += ["--encryption-key-file", "key"] if is_secured else []
        self.killing, self.login, self.may_mark = [], [], False
        if is_secured:
            (self.folder / "credentials").write_text("root:" + (self.folder / "pw").read_text())
            self.login = ["--credentials", self.folder / "credentials"]
        self.cluster = self.new(base_port=25800 if is_secured else 23800, token="secured" if is_secured else "fixture")
        for node in self.cluster.nodes:
            node.data = self.folder / node.name

    def new(self, **options):
        # These releases could have stored authorities, so their unsigned prescriptions would be refused.
        return self.clusters.new(sandbox=self.is_secured and self.release.level >= 4, flags=self.flags, wrap=lambda _: [
            "env", "-C", self.folder, *self.clock[1:], *self.killing], **options)

    def is_killed_migrating(self, node, path, count=1):
        """Starts a member that dies at the `count`-th sync, link or unlink of `path`. False if its migration has ended by then."""
        library = self.clusters.folder / "killat.so"
        if not library.exists():
            subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("killat.c")], check=True, timeout=120)
        self.killing = [f"{self.clock[1]} {library}", f"KILL_AT_PATH={path}", f"KILL_AT_COUNT={count}"]
        self.cluster.start([node])
        self.killing = []
        eventually("the kill", lambda: not node.running() or MIGRATED in log(node), pause=0.02)
        assert node.process.poll() in (None, -9), node.log_tail()
        self.cluster.kill([node])
        return MIGRATED not in log(node)

    def ctl(self, node, *words):
        return self.cluster.json(*words, *self.login, at=node)

    def log_in(self, node):
        with closing(auth.connect(node.endpoint, None)) as client:
            password = (self.folder / "pw").read_bytes().strip()
            return client.call("Authenticate", {"name": b"root", "password": password}, 60)["token"].decode()

    def send(self, node, token, path, body=None, request_id=None):
        """Only a 503 is repeated: a member may be unable to answer while it indexes, but must never answer wrongly."""
        headers = {"X-Request-ID": request_id or str(uuid.uuid4())}

        def attempt():
            with closing(fhir.Server(services.origin(node), token=token)) as server:
                response = server.request("POST" if body else "GET", path, body, headers)
            return response.status != 503 and response

        return eventually(f"an answer to {path}", attempt)

    def ask(self, node, token, question, recorded):
        """The answer, in the form of the recorded one."""
        if isinstance(question, str):
            question = ["ctl", *question.split()] if " " in question else ["url", question]
        kind, *words = question
        if kind == "ctl":
            return self.ctl(node, *words), recorded
        if kind == "v3":
            status, body = http("POST", f"{node.client}/v3/{words[0]}", words[1])
            return [status, {"count": "0"} | json.loads(body) if status == 200 else None], recorded
        response = self.send(node, token, words[0] if kind == "url" else f"fhir/{words[0]}")
        body = json.loads(response.body, parse_float=lambda text: f"decimal {text}") if response.status == 200 else None
        if isinstance(recorded[1], list):
            # The secured clusters' histories were recorded without deletions.
            found = resources(body)
            found = [one for one in found if one] if self.is_secured and found else found
            found, recorded = [response.status, found], [recorded[0], resources(recorded[1])]
        else:
            found = [response.status, body]
        # The NHS's Bundles were recorded without the ids and URLs that each request makes up.
        is_partial = self.may_mark or isinstance(recorded[1], dict) and recorded[1].get("type") == "searchset"
        return recorded_part(found, recorded) if is_partial else found, recorded

    def expect_answers(self, node, name):
        token, wrong = self.log_in(node) if self.is_secured else None, []
        for question, recorded in self.expected[name]:
            try:
                if question != ENDED:
                    expect_same(*reversed(self.ask(node, token, question, recorded)))
            except AssertionError as error:
                wrong.append(f"{question}: {str(error).splitlines()[0]}")
        assert not wrong, "\n".join(wrong)

    def expect_equal_replicas(self):
        """Members compare the digests of what they apply, and their scrubbers compare the stored rows."""
        def metric(node, name):
            lines = self.cluster.get(f"{node.client}/metrics", 20).decode().splitlines()
            return sum(float(line.split()[-1]) for line in lines if line.startswith(name))

        for node in self.cluster.nodes:
            passes = metric(node, "spine_scrub_passes_total")
            eventually("comparisons", lambda node=node, passes=passes: metric(node, "spine_digests_compared_total")
                       and metric(node, "spine_scrub_passes_total") >= passes + 2)
        self.cluster.assert_running()
        for node in self.cluster.nodes:
            # A replica that differs is repaired at once, so only the log shows it.
            faults = [line for line in log(node).splitlines()
                      if (" error " in line or " critical " in line) and "eps-authorities" not in line]
            assert not faults, faults

    def expect_opens(self):
        cluster, name = self.cluster.serve(), "now" if self.is_secured else "data"
        for node in (cluster.nodes[2], cluster.nodes[0]):
            with check(f"{self.release.version}: {node.name} gives the recorded answers"):
                self.expect_answers(node, name)
        with check(f"{self.release.version}: the level rises, and the replicas are equal"):
            eventually("the level", lambda: self.ctl(cluster.nodes[0], "upgrade", "status")["level"] == LATEST_LEVEL)
            self.expect_equal_replicas()
        assert [log(node).count(MIGRATED) for node in cluster.nodes] == [1, 1, 1]

    def expect_messages(self, node):
        token = self.log_in(node)
        for name, path, body, request_id, status in self.expected.get("messages", []):
            with check(f"{self.release.version}: {name}"):
                response = self.send(node, token, path, body, request_id)
                assert response.status == status, response

    def restore(self, *words):
        # The restore must find the services' bases without the source's flags.
        self.flags = [word for before, word in zip(["", *self.flags], self.flags) if not before.endswith("-base") and not word.endswith("-base")]
        self.cluster = self.new(nodes=1)
        (node,) = self.cluster.nodes
        node.folder.mkdir()
        subprocess.run([self.clusters.binaries / "spinectl", "backup", "restore", *words, "--data-dir", node.data],
                       cwd=self.folder, check=True, timeout=300)
        return self.cluster.serve().nodes[0]


@pytest.mark.parametrize("version", releases(RELEASES, short=["0.1.0"]))
def test_a_stopped_cluster_opens_although_members_are_killed_while_they_migrate(clusters, version):
    stored = Stored(clusters, version)
    _, second, third = stored.cluster.nodes
    with check("one member dies while it writes its mark, and one while it writes a table or its version"):
        assert stored.is_killed_migrating(second, "upgraded.new") and not (second.data / "upgraded").exists()
        if stored.release.level < 5:
            assert stored.is_killed_migrating(third, ".sst" if stored.release.level <= 3 else "identity.new")
            assert (third.data / "identity").read_text().startswith(f"version {stored.release.level}\n")
    stored.expect_opens()


@pytest.mark.parametrize("version", releases(list(RELEASES)[1:], short=["0.3.0"]))
def test_a_stopped_secured_cluster_opens(clusters, version):
    stored = Stored(clusters, version, is_secured=True)
    third = stored.cluster.nodes[2]
    assert stored.is_killed_migrating(third, "identity.new" if stored.release.level < 5 else "upgraded.new")
    stored.expect_opens()
    stored.expect_messages(third)


@pytest.mark.full
def test_a_migration_survives_a_kill_in_each_of_its_steps(clusters):
    """On a volume, the first release's directory needs every step."""
    stored = Stored(clusters, "0.1.0")
    third, volume = stored.cluster.nodes[2], clusters.folder / "volume"
    (third.data / "state").rename(volume)
    (third.data / "state").symlink_to(volume)
    # The check, the links, the removal of the originals, RocksDB's first new file, the mark and the version.
    for path in ("upgrade-check/state/MANIFEST", "state.moving/CURRENT", "n3/state/CURRENT", "volume/state/0", "upgraded.new", "identity.new"):
        assert stored.is_killed_migrating(third, path), path
    stored.expect_opens()
    assert [path.name for path in volume.iterdir() if path.name != "state.incoming"] == ["state"]


@pytest.mark.parametrize("version", releases(RELEASES, short=[]))
def test_the_recovery_point_of_a_cluster_restores(clusters, version):
    stored = Stored(clusters, version)
    stored.expect_answers(stored.restore("point"), "point")


@pytest.mark.full
@pytest.mark.parametrize("version", list(RELEASES)[1:])
@pytest.mark.parametrize("moment", ["then", "now"])
def test_the_repository_of_a_secured_cluster_restores(clusters, version, moment):
    stored = Stored(clusters, version, is_secured=True)
    target = ["--latest"] if moment == "now" else ["--to-time", stored.expected["early"]]
    node = stored.restore("repository", *target, "--identity", "identity.txt", "--signer", (stored.folder / "signer.txt").read_text().strip(),
                          "--encryption-key-file", "key", "--admin-password-file", "pw")
    # A restore to an earlier moment tags the records that changed afterwards.
    stored.may_mark = moment == "then"
    # A restore locks the users, and creates `root` anew.
    for user in dict(stored.expected[moment]).get("user list", []):
        user["login"] = "password" if user["name"] == "root" else "locked"
    roles = {user["name"]: user["roles"] for user in dict(stored.expected["now"])["user list"]}["root"]
    for role in roles:
        stored.cluster.ok("user", "grant-role", "root", role, *stored.login)
    stored.expect_answers(node, moment)


def test_an_online_restore_finds_the_bases_that_a_backup_does_not_state(clusters):
    stored = Stored(clusters, "0.3.0", is_secured=True)
    cluster = clusters.serving(nodes=1, sandbox=False)
    cluster.ok("backup", "restore", stored.folder / "repository", "--latest", "--identity", stored.folder / "identity.txt",
               "--admin-password-file", stored.folder / "pw")
    settings = {each["name"]: each["value"] for each in cluster.json("settings", "list", *stored.login)["settings"]}
    assert [settings[f"{service}-base"] for service in ("eps", "scr", "pds", "nrl")] == ["fhir-gp", "fhir-gp", "fhir", "fhir"]
