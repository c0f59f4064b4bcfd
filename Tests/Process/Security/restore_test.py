"""Backups of a secured cluster: its users in every kind of backup, both kinds of restore, and the recovery verbs."""

import json
import os
import shutil
import subprocess
import threading

import grpc
import pytest
from Harness.calls import failure, http
from Harness.checks import check
from lib import auth, backups, etcd, processes
from lib.backups import endpoints, now, wait_archived
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

pytestmark = pytest.mark.first

USERS = {"service": ["records"], "thief": ["records"], "team": ["recovery"], "reverter": ["recovery", "records"],
         "viewer": ["recovery"]}
MISFILED = "misfiled-diagnosis"
# The record policy withholds it even from root, and a drill must still count it.
WITHHELD = "DocumentReference/scr-9990000018"
etcd.MESSAGES["RevertRequest"] = {1: ("row", "bytes"), 2: ("expected", "int")}


class Site:
    """A source cluster that has not started, and the keys and the repository of its backups."""

    def __init__(self, clusters, nodes=3):
        self.clusters, self.folder, self.count = clusters, clusters.folder, 0
        folder, self.anonymous = clusters.folder, Spinectl(clusters.binaries)
        self.source = self.cluster(nodes, start=False)
        self.at, self.root, self.team = endpoints(self.source), self.source.ctl("root"), self.source.ctl("team")
        self.recipient = ["--recipient", backups.make_identity(folder / "identity.txt")]
        self.identity = ["--identity", folder / "identity.txt"]
        self.repository = folder / "repository"
        self.archive = ["--repository", self.repository, *self.identity]

    def start_source(self):
        self.source.start()
        self.source.wait_serving()
        self.source.enable_access_control(USERS, limits=False, two_person=False)

    def path(self, name):
        self.count += 1
        return self.folder / f"{name}-{self.count}"

    def cluster(self, nodes=1, start=True):
        cluster = self.clusters.new(SecuredCluster, tls=False, nodes=nodes)
        cluster.prepare()
        if start:
            cluster.start()
            cluster.wait_serving()
        return cluster

    def offline(self, source, *words, nodes=1):
        """Each member's directory comes from a run of its own."""
        cluster = self.cluster(nodes, start=False)
        for node in cluster.nodes:
            self.anonymous.ok("backup", "restore", source, *words, *new_root(cluster), "--data-dir", node.data,
                              "--encryption-key-file", cluster.encryption_key)
        cluster.start()
        cluster.wait_serving()
        return cluster

    def assert_secured(self, cluster, names=USERS):
        """Authentication is on at every member, the users are there, and no old password works."""
        for node in cluster.nodes:
            assert failure(auth.connect(node.endpoint, None).get, b"a/0")[1] == "etcdserver: user name is empty"
            assert http("GET", f"{node.fhir}/Patient")[0] == 401
        assert users(cluster) == {"root": "password"} | dict.fromkeys(names, "locked"), users(cluster)
        assert cluster.ctl("root").json("auth", "record-policy", *endpoints(cluster))["enabled"]
        for name in ("root", "service"):
            assert "authentication failed" in self.source.ctl(name).fails("auth", "token", *endpoints(cluster))
        assert client(cluster, "root").get(b"a/0")["kvs"][0]["value"] == b"good"


def new_root(cluster):
    return ["--admin-password-file", cluster.password_file("root")]


def users(cluster):
    return {user["name"]: user["login"] for user in cluster.ctl("root").json("user", "list", *endpoints(cluster))}


def client(cluster, user):
    return auth.connect(cluster.nodes[0].endpoint, cluster.login(user))


def is_open(site, cluster):
    return not site.anonymous.json("auth", "status", *endpoints(cluster))["enabled"]


def fhir(cluster, method, path, body=None):
    return http(method, f"{cluster.nodes[0].fhir}/{path}", body, cluster.login("root"), "application/fhir+json")


def archive(clusters):
    """A site with backups, whose source was damaged between the times `site.clean` and `site.end`."""
    site = Site(clusters)
    site.start_source()
    source, service = site.source, client(site.source, "service")
    for number in range(30):
        service.put(b"a/%d" % number, b"good")
    for name in ("misfiled", "kept"):
        resource = {"resourceType": "Observation", "id": name, "status": "final", "code": {"text": f"{name}-diagnosis"}}
        assert fhir(source, "PUT", f"Observation/{name}", resource)[0] == 201
    repairer = source.fhir_token("system/*.cruds spine/override")
    for name, members in ((WITHHELD, {"status": "current", "content": [{"attachment": {"title": "Summary"}}]}),
                          ("Consent/scr-9990000018", {"status": "active", "scope": {"text": "Privacy"}, "category": [{"text": "SCR"}],
                                                      "policyRule": {"text": "Opt-out"}, "provision": {"type": "deny"}})):
        kind, resource_id = name.split("/")
        resource = {"resourceType": kind, "id": resource_id, **members}
        response = http("PUT", f"{source.nodes[0].fhir}/{name}", resource, repairer, "application/fhir+json")
        assert response[0] == 201, response
    assert fhir(source, "GET", WITHHELD)[0] == 403
    with check("the role recovery enables backups and takes a point"):
        site.team.ok("backup", "enable", *site.at, "--repository", site.repository, *site.recipient, "--archive-interval", "1s")
        wait_archived(site.team, source)
        site.team.ok("backup", "now", *site.at)
        wait_archived(site.team, source)
        site.team.ok("backup", "list", *site.at)
    site.clean = now()
    source.make_password("backdoor")
    site.root.ok("user", "add", "backdoor", "--password-file", source.password_file("backdoor"), *site.at)
    thief = client(source, "thief")
    thief.delete(b"a/1", range_end=b"a/3")
    service.put(b"a/3", b"newer")
    site.end = now()
    assert fhir(source, "POST", "Observation/misfiled/$expunge")[0] == 200
    wait_archived(site.team, source)
    return site


@pytest.fixture(scope="module")
def site(module_clusters):
    """Tests leave its source and its repository as they are."""
    return archive(module_clusters)


@pytest.mark.full
def test_a_segment_repeats_only_changed_users(site):
    """only changed users are repeated in a segment, and none is in clear text"""
    texts = [file.read_text() for file in sorted((site.repository / "manifests").glob("*.json"))]
    segments = [m["policy"] for m in (json.loads(text)["content"] for text in texts) if m["kind"] == "segment"]
    included = [policy["revision"] for policy in segments if policy["isIncluded"]]
    assert len(set(included)) == 2 and len(included) < len(segments) - 1, segments
    assert not any("backdoor" in text for text in texts)


@pytest.mark.full
def test_timeline_and_diff_name_the_actor(site):
    """timeline and diff name the actor, and select by it"""
    outliers = site.team.json("backup", "timeline", *site.at, *site.identity)["outliers"]
    assert outliers and all(outlier["actors"] == ["thief"] for outlier in outliers), outliers
    assert not site.team.json("backup", "timeline", *site.archive, "--actor", "service")["outliers"]
    for actor, counts in (("thief", (22, 0)), ("service", (0, 1))):
        diff = site.team.json("backup", "diff", *site.archive, site.clean, site.end, "--actor", actor, "--records")
        assert (diff["removed"], diff["changed"]) == counts and all(r["actors"] == [actor] for r in diff["records"]), diff


@pytest.mark.full
def test_a_revert_undoes_damage_with_the_callers_permissions(clusters):
    site = archive(clusters)
    source, service = site.source, client(site.source, "service")
    with check("a revert needs permissions on the keys, and undoes only the actor's changes"):
        revert = ["backup", "revert", *site.at, *site.archive, "--from", site.clean, "--to", site.end, "--actor", "thief"]
        assert "permission denied" in site.team.fails(*revert)
        assert source.ctl("reverter").json(*revert)["restored"] == 22
        assert [service.get(key)["kvs"][0]["value"] for key in (b"a/1", b"a/3")] == [b"good", b"newer"]
        assert "reverter" in site.root.ok("history", "a/1", *site.at).stdout
    with check("a revert restores a FHIR resource"):
        start = now()
        assert http("DELETE", f"{source.nodes[0].fhir}/Observation/kept", token=source.login("thief"))[0] in (200, 204)
        stop = now()
        wait_archived(site.team, source)
        assert source.ctl("reverter").json("backup", "revert", *site.at, *site.archive, "--from", start, "--to", stop)["restored"] == 1
        assert fhir(source, "GET", "Observation/kept")[0] == 200
        wait_archived(site.team, source)
    revert_resources(site)
    with check("a restore to after a $expunge has no version of the resource"):
        cluster = site.offline(site.repository, *site.identity, "--latest")
        assert fhir(cluster, "GET", "Observation/kept")[0] == 200
        assert fhir(cluster, "GET", "Observation/misfiled")[0] in (404, 410)
        assert MISFILED not in fhir(cluster, "GET", "Observation/misfiled/_history")[1]
        assert MISFILED not in cluster.ctl("root").ok("history", "--keyspace", "fhir", "Observation/misfiled", *endpoints(cluster)).stdout
        cluster.kill()


def deletion_row(key):
    """At revision 1 (docs/formats/version-row.md)."""
    fields = bytes([len(key)]) + key + bytes([1, 1, 0, 0, 0])
    return bytes([len(fields)]) + fields


def revert_resources(site):
    """The user `viewer` has the role recovery, and for a while read permission."""
    source, viewer, reverter = site.source, site.source.ctl("viewer"), site.source.ctl("reverter")

    def observation(name, patient):
        return {"resourceType": "Observation", "id": name, "status": "final", "subject": {"reference": f"Patient/{patient}"},
                "code": {"text": "see Patient/ada/_history/this-revision"}, "valueQuantity": {"value": 70.5}}

    def read(name):
        status, text = fhir(source, "GET", f"Observation/{name}")
        return {key: value for key, value in json.loads(text).items() if key != "meta"} if status == 200 else status

    assert fhir(source, "PUT", "Observation/moved", observation("moved", "ada"))[0] == 201
    start = now()
    for name, patient in (("moved", "bo"), ("planted", "cy")):
        assert fhir(source, "PUT", f"Observation/{name}", observation(name, patient))[0] in (200, 201)
    revert = ["backup", "revert", *site.at, *site.archive, "--from", start, "--to", now(), "--keyspace", "fhir"]
    site.root.ok("role", "add", "reader", *site.at)
    site.root.ok("role", "grant-permission", "reader", "read", "", "--prefix", "--keyspace", "fhir", *site.at)
    site.root.ok("user", "grant-role", "viewer", "reader", *site.at)
    wait_archived(site.team, source)
    with check("read permission reverts no FHIR resource, and the dry run says so"):
        for words in ([], ["--dry-run"]):
            said = viewer.fails(*revert, "--prefix", "Observation/moved", *words)
            assert 'permission denied: user viewer needs write permission on "Observation/moved"' in said, said
        assert read("moved") == observation("moved", "bo")
    with check("the server denies it too, for a client that does not ask first"):
        current = auth.connect(source.nodes[0].endpoint, source.login("root"), "fhir").record(b"Observation/moved")
        request = etcd.encode("RevertRequest", {"row": deletion_row(current["key"]), "expected": current["mod_revision"]})
        call = auth.connect(source.nodes[0].endpoint, source.login("viewer"), "fhir").raw("/spine.v1.Reconcile/Revert", request, 30)
        assert failure(call.result)[0] == "PERMISSION_DENIED"
        assert read("moved") == observation("moved", "bo")
    with check("a revert restores the exact content, and audits each resource under its old and new patients"):
        result = reverter.json(*revert)
        assert (result["deleted"], result["kept"]) == (1, 0), result
        assert (read("moved"), read("planted")) == (observation("moved", "ada"), 410)

        def reverted(patient):
            found = site.root.json("audit", "search", "--patient", patient, "--actor", "reverter", "--kind", "write", *site.at)
            return [key for entry in found for key in entry["keys"]]

        # No exclusion names the undone writes as forged, so each patient first gets a mark.
        wanted = {patient: [f"Patient/{patient}", f"Observation/{name}"] for patient, name in (("ada", "moved"), ("bo", "moved"), ("cy", "planted"))}
        processes.wait_until("the audit entries", lambda: {patient: reverted(patient) for patient in wanted} == wanted, 30, 0.3)
    with check("the call reverts a resource, if it is at the expected revision"):
        assert fhir(source, "PUT", "Observation/direct", observation("direct", "di"))[0] == 201
        connection = auth.connect(source.nodes[0].endpoint, source.login("reverter"), "fhir")
        current = auth.connect(source.nodes[0].endpoint, source.login("root"), "fhir").record(b"Observation/direct")
        for expected, result in ((current["mod_revision"] - 1, observation("direct", "di")), (current["mod_revision"], 410)):
            request = etcd.encode("RevertRequest", {"row": deletion_row(current["key"]), "expected": expected})
            connection.raw("/spine.v1.Reconcile/Revert", request, 30).result()
            assert read("direct") == result
        processes.wait_until("the audit entry", lambda: reverted("di") == ["Observation/direct"], 30, 0.3)
    site.root.ok("role", "delete", "reader", *site.at)
    wait_archived(site.team, source)


@pytest.mark.full
def test_an_offline_restore_needs_a_usable_password(site):
    """an offline restore without a usable password creates nothing"""
    target = site.path("data")
    restore = ["backup", "restore", site.repository, *site.identity, "--latest", "--data-dir", target]
    assert "give --admin-password-file" in site.anonymous.fails(*restore)
    for text, cause in (("\n", "exactly one line"), ("x" * 2000, "1 to 1024 bytes")):
        (site.folder / "bad").write_text(text)
        assert cause in site.anonymous.fails(*restore, "--admin-password-file", site.folder / "bad")
    assert not target.exists()


@pytest.mark.full
def test_an_offline_restore_is_secured_with_the_users_of_its_time(site):
    with check("three directories start secured, with the users as of the target"):
        cluster = site.offline(site.repository, *site.identity, "--to-time", site.clean, nodes=3)
        site.assert_secured(cluster)
        assert cluster.ctl("root").json("audit", "status", *endpoints(cluster))["writes"] == ["default", "fhir"]
        assert not any((node.data / "restored-policy").exists() for node in cluster.nodes)
    with check("a new password gives a user the old roles, also after a crash of every member"):
        cluster.make_password("service")
        cluster.ctl("root").ok("user", "passwd", "service", "--password-file", cluster.password_file("service"), *endpoints(cluster))
        cluster.kill()
        cluster.start()
        cluster.wait_serving()
        assert client(cluster, "service").get(b"a/1")["count"] == 1 and users(cluster)["thief"] == "locked"
        cluster.kill()


@pytest.mark.full
def test_one_offline_restore_fills_several_directories(site):
    """one run fills several directories, and a repeated run replaces the password"""
    cluster = site.cluster(2, start=False)
    restore = ["backup", "restore", site.repository, *site.identity, "--to-time", site.end, "--encryption-key-file", cluster.encryption_key]
    first, second = (["--data-dir", node.data] for node in cluster.nodes)
    site.anonymous.ok(*restore, *first, *new_root(site.source))
    site.anonymous.ok(*restore, *first, *second, *new_root(cluster))
    cluster.start()
    cluster.wait_serving()
    site.assert_secured(cluster, [*USERS, "backdoor"])
    assert "held after a recovery" in fhir(cluster, "GET", "Observation/misfiled")[1]
    cluster.ctl("root").ok("backup", "holds", "clear", "--all", *endpoints(cluster))
    assert MISFILED in fhir(cluster, "GET", "Observation/misfiled")[1]
    cluster.kill()


@pytest.mark.full
def test_a_drill_reports_users_roles_and_the_author(site):
    """a drill reports the users, the roles and the author of the damage"""
    folder = site.path("report")
    report = site.team.json("backup", "drill", "run", *site.archive, "--point", 1, "--to-time", site.clean, "--report-dir", folder)
    statuses = {check["name"]: check["status"] for check in report["checks"]}
    assert statuses["Users"] == statuses["FHIR searches"] == "pass", report["checks"]
    assert {user["name"]: user["roles"] for user in report["users"]} == {name: sorted(roles) for name, roles in USERS.items()}
    assert (report["roles"], report["outlierActors"]) == (["records"], ["thief"]) and "thief" in (folder / "report.html").read_text()


@pytest.mark.full
def test_a_refused_online_restore_leaves_authentication_off(site):
    """a refused online restore leaves authentication off"""
    restore = ["backup", "restore", site.repository, *site.identity, "--to-time", site.clean]
    cluster = site.cluster()
    assert "give --admin-password-file" in site.anonymous.fails(*restore, *endpoints(cluster))
    site.anonymous.ok("put", "k", "v", *endpoints(cluster))
    assert "not empty" in site.anonymous.fails(*restore, *endpoints(cluster), *new_root(cluster))
    assert is_open(site, cluster)
    cluster.kill()


@pytest.mark.full
def test_an_online_restore_shows_nothing_to_anonymous_readers(site):
    """no member shows a record to an anonymous reader during an online restore"""
    restore = ["backup", "restore", site.repository, *site.identity, "--to-time", site.clean]
    cluster, seen, done = site.cluster(3), [], threading.Event()

    def read():
        readers = [auth.connect(node.endpoint, None) for node in cluster.nodes]
        while not done.wait(0.005):
            for reader in readers:
                try:
                    seen.append(reader.get(b"a/0", serializable=1)["count"])
                except grpc.RpcError as error:
                    seen.append(error.details())
    thread = threading.Thread(target=read)
    thread.start()
    try:
        site.anonymous.ok(*restore, *endpoints(cluster), *new_root(cluster))
    finally:
        done.set()
        thread.join()
    assert 0 in seen and "etcdserver: user name is empty" in seen and 1 not in seen, set(seen)
    site.assert_secured(cluster)
    cluster.kill()


@pytest.mark.full
def test_the_role_recovery_restores_into_a_secured_cluster(site):
    """the role recovery restores into a secured cluster, whose users stay"""
    restore = ["backup", "restore", site.repository, *site.identity, "--to-time", site.clean]
    cluster = site.cluster()
    cluster.enable_access_control({"team": ["recovery"]}, two_person=False)
    team = cluster.ctl("team")
    assert "already on" in team.fails(*restore, *endpoints(cluster), *new_root(site.source))
    assert "needs a user" in site.anonymous.fails(*restore, *endpoints(cluster))
    team.ok("backup", "abort-restore", *endpoints(cluster))
    team.ok(*restore, *endpoints(cluster))
    team.ok("backup", "release", *endpoints(cluster))
    assert users(cluster) == dict.fromkeys(USERS, "locked") | {"root": "password", "team": "password"}
    cluster.kill()


@pytest.mark.full
def test_every_kind_of_point_has_the_users(clusters):
    site = archive(clusters)
    names = [*USERS, "backdoor"]
    service = client(site.source, "service")
    for number in range(8):
        service.put(b"large/%d" % number, os.urandom(1 << 20), timeout=60)
    # The limit applies to root as soon as it is restored, which leaves time to interrupt the restore.
    site.root.ok("auth", "limit", "--default", "--rate", 4, *site.at)
    point = site.path("point")
    site.team.ok("backup", "create", point, *site.at, "--allow-unencrypted")
    site.root.ok("auth", "limit", "--default", "--remove", *site.at)
    with check("an interrupted online restore continues with the same command"):
        cluster = site.cluster()
        restore = ["backup", "restore", point, *endpoints(cluster), *new_root(cluster)]
        process = subprocess.Popen(site.anonymous.command(*restore), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        assert "authentication is on" in process.stderr.readline()
        processes.end(process)
        assert not is_open(site, cluster) and "restore" in failure(client(cluster, "root").get, b"a/0")[1]
        site.anonymous.ok(*restore)
        processes.wait_until("the limit's removal", lambda: cluster.ctl("root").run(
            "auth", "limit", "--default", "--remove", *endpoints(cluster)).returncode == 0, 30)
        site.assert_secured(cluster, names)
        cluster.kill()
    with check("a clear-text point is refused if its users are missing or altered"):
        assert not site.anonymous.json("backup", "verify", point).get("warnings")
        for damage, cause in ((os.unlink, "hidden files"), (lambda file: file.write_bytes(file.read_bytes().replace(b"thief", b"chief")), "hash")):
            copy = site.path("copy")
            shutil.copytree(point, copy)
            damage(copy / ".policy")
            assert cause in site.anonymous.fails("backup", "restore", copy, "--data-dir", site.path("data"), *new_root(site.source))
    service.delete(b"large/", range_end=b"large0")

    def restores(*words, ctl=site.team):
        backup = site.path("backup")
        ctl.ok("backup", "create", backup, *words)
        cluster = site.offline(backup, *(site.identity if "--recipient" in words else []))
        site.assert_secured(cluster, names)
        cluster.kill()

    with check("a sealed point and a --stale point have the users"):
        restores(*site.at, *site.recipient)
        restores(*site.at, "--stale", "--allow-unencrypted")
        site.team.ok("backup", "disable", *site.at)
    site.source.kill(site.source.nodes[1:])
    with check("without a quorum to confirm the caller's role, --stale points to --data-dir"):
        survivor = site.source.nodes[0]
        # Until then, the login waits for the quorum too.
        processes.wait_until("the loss of the leader", lambda: b'has_leader{keyspace="system"} 0' in site.source.get(f"{survivor.client}/metrics", 5), 60)
        text = site.team.fails("backup", "create", site.path("backup"), "--endpoints", survivor.endpoint, "--stale", "--allow-unencrypted")
        assert "use --data-dir" in text, text
    site.source.kill()
    with check("a point of a stopped node has the users"):
        restores("--data-dir", site.source.nodes[0].data, "--encryption-key-file", site.source.encryption_key, *site.recipient, ctl=site.anonymous)


def test_the_restore_of_a_point_is_secured_and_locks_the_users(clusters):
    site = Site(clusters, nodes=1)
    site.start_source()
    client(site.source, "service").put(b"a/0", b"good")
    point = site.path("point")
    site.team.ok("backup", "create", point, *site.at, *site.recipient)
    restored = site.offline(point, *site.identity)
    site.assert_secured(restored)
    assert (restored.nodes[0].data / "restored").read_text().startswith("version 4\n")
    with check("a cluster at a lower level enforces the backup's record policy too"):
        older = clusters.serving(nodes=1, flags=["--max-cluster-level", "5"])
        older.ok("backup", "restore", point, *site.identity, *new_root(restored), "--allow-unencrypted")
        assert b"\nspine_auth_record_policy_enforced 1" in older.get(f"{older.nodes[0].client}/metrics", 30)


@pytest.mark.full
def test_a_password_secures_the_restore_of_a_backup_without_users(clusters):
    site = Site(clusters)
    site.source.make_password("service")
    with check("a password secures the restore of a backup without users, and of an etcd snapshot"):
        source, point, database = site.cluster(), site.path("point"), site.path("etcd")
        site.anonymous.ok("put", "a/0", "good", *endpoints(source))
        site.anonymous.ok("backup", "create", point, *endpoints(source), "--allow-unencrypted")
        site.anonymous.ok("backup", "export-etcd", database, *endpoints(source), "--allow-unencrypted")
        source.kill()
        assert sorted(file.name for file in point.iterdir()) == [".settings", "manifest.json", "manifest.sha256", "packs"]
        imported = site.cluster()
        site.anonymous.ok("backup", "restore", database, *endpoints(imported), *new_root(imported))
        for cluster in (imported, site.offline(point), site.offline(database)):
            site.assert_secured(cluster, [])
            cluster.kill()


def test_chosen_keyspaces_are_restored_only_into_an_empty_cluster(clusters):
    site = Site(clusters, nodes=1)
    site.start_source()
    site.root.ok("keyspace", "create", "notes", "--replicas", 1, *site.at)
    site.root.ok("put", "--keyspace", "notes", "a", "good", *site.at)
    site.team.ok("backup", "enable", *site.at, "--repository", site.repository, *site.recipient, "--archive-interval", "1s")
    wait_archived(site.team, site.source)
    copy = site.path("copy")
    assert site.team.json("backup", "copy", *site.at, "--to", copy)["manifests"] > 0
    site.anonymous.ok("backup", "pin", "incident", "--repository", site.repository)
    assert "pin incident" in site.team.ok("backup", "copy", *site.at, "--to", copy).stderr
    site.source.kill()
    restore = ["backup", "restore", copy, *site.identity, "--latest", "--keyspace", "notes", "--first", "notes"]
    live = site.cluster()
    site.anonymous.ok("keyspace", "create", "other", "--replicas", 1, *endpoints(live))
    for keyspace in ("other", "default"):
        with check(f"records in {keyspace}: the cluster keeps its keyspaces and its access rules"):
            site.anonymous.ok("put", "--keyspace", keyspace, "a", "live", *endpoints(live))
            assert "not empty" in site.anonymous.fails(*restore, *new_root(live), *endpoints(live))
            assert is_open(site, live)
            assert "notes" not in site.anonymous.ok("keyspace", "list", *endpoints(live)).stdout
    live.kill()
    with check("an empty cluster gets the keyspace and the users, and its other keyspaces serve once they are opened"):
        target = site.cluster()
        site.anonymous.ok(*restore, *new_root(target), *endpoints(target))
        assert users(target) == {"root": "password"} | dict.fromkeys(USERS, "locked")
        assert "good" in target.ctl("root").ok("get", "--keyspace", "notes", "a", *endpoints(target)).stdout
        target.ctl("root").ok("backup", "open-empty", "--keyspace", "default", *endpoints(target))
        target.ctl("root").ok("put", "a", "new", *endpoints(target))


def test_the_old_audit_log_is_named_and_opens_with_the_backups_keys(clusters):
    site = Site(clusters, nodes=1)
    site.start_source()
    assert fhir(site.source, "PUT", "Patient/ada", {"resourceType": "Patient", "id": "ada"})[0] == 201
    signer = site.team.json("backup", "enable", *site.at, "--repository", site.repository, *site.recipient, "--archive-interval", "1s")["signer"]
    wait_archived(site.team, site.source)
    search, notice = ["audit", "search", "--patient", "ada"], "restored from a backup"
    processes.wait_until("the log's copy", lambda: "Patient/ada" in site.anonymous.run(*search, *site.archive).stdout, 60, 0.3)
    for words in ([], ["--whole-log"]):
        assert "Patient/ada" in site.anonymous.ok(*search, *site.archive, "--signer", signer, *words).stdout
    assert notice not in site.root.ok(*search, *site.at).stderr
    restored = site.offline(site.repository, *site.identity, "--latest")
    for words in (search, [*search, "--csv"], ["audit", "search", "--actor", "thief"]):
        said = restored.ctl("root").ok(*words, *endpoints(restored)).stderr
        assert notice in said and "nothing matches" not in said, said
    assert notice not in restored.ctl("root").ok(*search, "--since", now(), *endpoints(restored)).stderr
    assert notice in str(fhir(restored, "GET", "AuditEvent/$log?patient=ada"))


def test_a_copy_in_a_running_cluster_keeps_its_auditing(clusters):
    site = Site(clusters, nodes=1)
    site.start_source()
    site.root.ok("put", "a", "good", *site.at)
    site.team.ok("backup", "create", site.repository, *site.recipient, *site.at)
    restore = ["backup", "restore", site.repository, *site.identity, "--keyspace", "default", "--as", "past", *site.at]
    read, before = ["get", "a", "--keyspace", "past", *site.at], users(site.source)
    site.source.ctl("service").fails(*restore, saying="permission denied")
    site.team.ok(*restore)
    assert users(site.source) == before
    assert "good" in site.root.ok(*read).stdout
    processes.wait_until("the read's audit entry", lambda: "past" in site.root.ok("audit", "search", "--kind", "read", *site.at).stdout, 30, 0.3)
    for user in ("service", "team"):
        site.source.ctl(user).fails(*read, saying="permission denied")
