"""Audit groups, the index, durable auditing and `AuditEvent/$log`, on real processes."""

import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import grpc
import pytest
from Harness.calls import eventually, failure, http
from Harness.checks import check
from lib import auth, backups
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

NUMBER = "9990000018"
BASES = ("fhir", "fhir-gp", "fhir-parts")


class Site:
    def __init__(self, folder, clusters, groups=2):
        self.folder = folder
        self.offline = Spinectl(clusters.binaries)
        self.offline.ok("fhir", "keygen", folder / "keys")
        self.cluster = cluster = clusters.serving(flags=[
            "--fhir-issuer", "urn:spine:local", "--fhir-audience", "urn:spine:fhir", "--fhir-jwks", str(folder / "keys/jwks.json")])
        self.users = auth.Users(cluster, cluster.binaries)
        self.users.add("auditor", "auditor")
        self.root, self.auditor = (cluster.ctl(environment=self.users.ctl(name).environment) for name in ("root", "auditor"))
        self.repository, self.identity = folder / "repository", folder / "identity.txt"
        self.copy = ["--repository", self.repository, "--identity", self.identity]
        self.root.ok("audit", "set", "all", "--groups", groups, "--durable")
        self.await_groups(groups)

    def await_groups(self, count):
        eventually("the audit groups", lambda: [group.get("error") for group in self.status()["groups"]] == [None] * count)

    def status(self):
        return self.auditor.json("audit", "status")

    def search(self, *words):
        return self.auditor.json("audit", "search", *words)

    def enable_backups(self):
        self.root.ok("backup", "enable", "--repository", self.repository, "--archive-interval", "1s",
                     "--recipient", backups.make_identity(self.identity))

    def await_copy(self, chains):
        """Until the repository has all members' blocks, and an anchor of each chain."""
        eventually("the copy", lambda: not any(group["uncopied_blocks"] for group in self.status()["groups"]))

        def anchored():
            found = self.offline.run("audit", "search", *self.copy, "--kind", "result", "-o", "json")
            keys = [key for entry in json.loads(found.stdout or "[]") if entry["operation"] == "Audit/Anchor" for key in entry["keys"]]
            return len({key.split(":")[0] for key in keys if not key.endswith(":0")}) == chains

        eventually("the anchors", anchored, pause=0.5)

    def token(self, scope, patient=None):
        return self.offline.ok("fhir", "token", "--signing-key", self.folder / "keys/signing-key.pem", "--scope", scope,
                               *(["--patient", patient] if patient else [])).stdout.strip()

    def fhir(self, token, method, path, body=None, node=0):
        origin = self.cluster.nodes[node].fhir.removesuffix("/fhir")
        status, text = http(method, f"{origin}/{path}", body, token, "application/fhir+json")
        return status, json.loads(text)


def patient(name, number=None):
    identifiers = {"identifier": [{"system": "https://fhir.nhs.uk/Id/nhs-number", "value": number}]} if number else {}
    return {"resourceType": "Patient", "id": name} | identifiers


def test_members_write_their_own_chains(folder, clusters):
    site = Site(folder, clusters)
    site.enable_backups()
    site.root.ok("audit", "set", "all", "--keyspace", "fhir")
    root = site.users.token("root")
    for name in ("ada", "ben"):
        assert site.fhir(root, "PUT", f"fhir/Patient/{name}", patient(name, NUMBER if name == "ada" else None))[0] == 201
    for node in range(3):
        assert site.fhir(root, "GET", "fhir/Patient/ada", node=node)[0] == 200
    assert site.fhir(root, "GET", "fhir/Patient")[0] == 200
    site.users.client("root", keyspace="fhir").get(b"Patient/", range_end=b"Patient0")
    with check("an entry is found as soon as its request has returned, in a chain of its member"):
        found = site.search("--patient", "ada")
        assert [entry["kind"] for entry in found] == ["write"] + ["read"] * 5, found
        assert len({entry["member"] for entry in found}) == 3
        groups = site.status()["groups"]
        assert (sum(group["chains"] for group in groups), sum(group["entries"] for group in groups)) == (3, 7)
    with check("the index finds what the whole log holds, and an NHS number finds the Patient's entries"):
        assert found == site.search("--patient", "ada", "--whole-log") == site.search("--patient", "999 000 0018")
        for words in (["--actor", "root", "--kind", "read"], ["--since", found[2]["time"], "--until", found[4]["time"], "--kind", "read"]):
            assert site.search(*words) == site.search(*words, "--whole-log") != []
    with check("no client can use a group as a keyspace, and old programs do not see one"):
        assert "audit_1" in [row["name"] for row in site.root.json("keyspace", "list")]
        client = site.users.client("root")
        assert b"audit_1" not in client.raw("/spine.v1.Keyspaces/List", b"", 30).result()
        assert "upgrade spinectl" in failure(client.raw("/spine.v1.Access/ReadAudit", b"", 30).result)[1]
        assert failure(site.users.client("root", keyspace="audit_1").get, b"\0", range_end=b"\0")[0] == "INVALID_ARGUMENT"
    with check("a patient's app reads who has used that record, and no other"):
        own = site.token("patient/AuditEvent.rs", "ada")
        events, path = [], "fhir/AuditEvent/$log?_count=4"
        while path:
            status, bundle = site.fhir(own, "GET", path, node=1)
            assert status == 200, bundle
            events += [entry["resource"] for entry in bundle["entry"]]
            link = next((urlsplit(link["url"]) for link in bundle["link"] if link["relation"] == "next"), None)
            path = link and f"{link.path[1:]}?{link.query}"
        assert [event["recorded"] for event in events] == [entry["time"] for entry in reversed(found)]
        assert "ben" not in json.dumps(events) and "127.0.0.1" not in json.dumps(events)
        issues = site.fhir(root, "POST", "fhir/AuditEvent/$validate", events[2])[1]["issue"]
        assert not [issue for issue in issues if issue["severity"] == "error"]
        for token, query, status in (
                (own, "patient=ben", 403), (site.token("patient/*.rs", "ada"), "", 403), (site.token("system/*.rs"), "patient=ada", 403),
                (site.token("spine/audit"), "patient=ben", 200), (site.users.token("auditor"), "patient=Patient/ben", 200),
                (root, "", 400), (own, "date=yesterday", 400), (own, "agent=root", 400)):
            assert site.fhir(token, "GET", f"fhir/AuditEvent/$log?{query}")[0] == status, query
        assert "entry" not in site.fhir(own, "GET", "fhir/AuditEvent/$log?date=lt2020")[1]
        assert "Patient/ada" in json.dumps(site.fhir(site.users.token("auditor"), "GET", f"fhir/AuditEvent/$log?patient={NUMBER}")[1])
        assert "FHIR/$log" in [entry["operation"] for entry in site.search("--patient", "ada")]
    site.await_copy(3)
    with check("the cluster and the copy verify, and a backup holds no audit group"):
        assert site.auditor.json("audit", "verify")["member_chains"] == site.offline.json("audit", "verify", *site.copy)["member_chains"] == 3
        assert site.offline.json("audit", "search", *site.copy, "--patient", "ada")[:6] == found
        assert "audit_" not in site.offline.ok("backup", "verify", site.repository, "--identity", site.identity).stdout
    with check("a chain that is missing from the copy is named"):
        damaged = folder / "damaged"
        shutil.copytree(site.repository / "audit", damaged / "audit", ignore=shutil.ignore_patterns(".partial-*"))
        for file in (damaged / "audit").glob(f"*_{found[0]['member']}.*"):
            file.unlink()
        result = site.offline.run("audit", "verify", "--repository", damaged, "--identity", site.identity, code=1)
        assert result.stdout.startswith(f"removed: the chain of member {found[0]['member']}"), result.stdout


@pytest.mark.full
def test_trimmed_chains_verify_and_the_sealed_index_finds_their_entries(folder, clusters):
    site = Site(folder, clusters, groups=1)
    site.enable_backups()
    site.root.ok("audit", "set", "all", "--keyspace", "fhir", "--keep-bytes", 65536)
    root = site.users.token("root")
    for number in range(600):
        if number == 300:
            site.root.ok("signer", "rotate")
        assert site.fhir(root, "GET", f"fhir/Patient/p{number // 4}", node=number % 3)[0] == 404
    eventually("a trim", lambda: not site.search("--patient", "p0"))
    site.await_copy(3)
    signer = site.status()["signer"]
    assert site.auditor.json("audit", "verify", "--signer", signer)["ok"] and site.offline.json("audit", "verify", *site.copy, "--signer", signer)["ok"]
    indexes = list((site.repository / "audit").glob("*.index"))
    assert indexes and not any(b"p12" in file.read_bytes()[:100] for file in indexes)
    for name in ("p0", "p74", "p75", "p149"):
        found = site.offline.json("audit", "search", *site.copy, "--patient", name, "--signer", signer)
        assert len(found) == 4 and found == site.offline.json("audit", "search", *site.copy, "--patient", name, "--whole-log")
    with check("a search opens no object that the index rules out"):
        first = min((site.repository / "audit").glob("*_1_*.age"), key=lambda file: file.name.split(".")[1])
        first.chmod(0o600)
        first.write_bytes(b"damaged")
        assert len(site.offline.json("audit", "search", *site.copy, "--patient", "p149")) == 4
        assert "cannot be opened" in site.offline.fails("audit", "search", *site.copy, "--patient", "p149", "--whole-log")


@pytest.mark.full
def test_every_acknowledged_request_keeps_its_entry_through_crashes(folder, clusters):
    site = Site(folder, clusters)
    cluster, acknowledged, stop = site.cluster, [], threading.Event()
    tokens = [site.users.token("root", node) for node in range(3)]

    def work(node):
        client = auth.connect(cluster.nodes[node].endpoint, tokens[node])
        calls = [("write", lambda key: client.put(key, b"")), ("read", client.get),
                 ("read", lambda key: next(iter(client.stream("Watch", [{"create_request": {"key": key}}], 5))))]
        for number in range(10 ** 9):
            key, (kind, call) = f"k/{node}/{number}", calls[number % len(calls)]
            try:
                call(key.encode())
                acknowledged.append((kind, key))
            except grpc.RpcError:
                time.sleep(0.1)
            if stop.is_set():
                return

    def progress():
        count = len(acknowledged)
        eventually("more requests", lambda: len(acknowledged) > count + 100)

    workers = [threading.Thread(target=work, args=(node,)) for node in range(3)]
    for worker in workers:
        worker.start()
    try:
        for victims in ([node] for node in cluster.nodes):
            progress()
            cluster.kill(victims)
            progress()
            cluster.serve()
        progress()
        cluster.kill()
    finally:
        stop.set()
        for worker in workers:
            worker.join()
    cluster.serve()
    site.await_groups(2)
    logged = [(entry["kind"], key) for entry in site.search("--actor", "root", "--kind", "read", "--kind", "write", "--limit", 10 ** 6)
              for key in entry["keys"]]
    assert not set(acknowledged) - set(logged) and len(logged) == len(set(logged))
    assert site.auditor.json("audit", "verify")["ok"]


@pytest.mark.full
def test_a_lost_group_is_passed_over_reported_and_replaced(folder, clusters):
    site = Site(folder, clusters, groups=0)
    cluster, root = site.cluster, site.root
    node = cluster.new_node("z1")
    cluster.join(node, root.json("member", "add", node.name, "--storage", "--peer-urls", node.peer, "--zone", "z1")["options"])
    cluster.wait_serving([node])
    root.ok("member", "drain", "n1")
    root.ok("audit", "set", "--groups", 1)
    site.await_groups(1)
    for base, options in (("fhir-gp", []), ("fhir-parts", ["--partitions", 2])):
        root.ok("keyspace", "create", base, *options)
    token = site.users.token("root")
    with check("a member without a replica appends through another, and looks an NHS number up in every base"):
        assert {replica["name"] for replica in root.json("keyspace", "show", "audit_1")["replicas"]} == {"n2", "n3", "n4"}
        for base in BASES:
            root.ok("audit", "set", "all", "--keyspace", base)
            for name, number in ((f"in-{base}", NUMBER), ("in-elsewhere" if base == "fhir" else "in-fhir", None)):
                eventually("the base", lambda base=base, name=name, number=number: site.fhir(token, "PUT", f"{base}/Patient/{name}", patient(name, number))[0] < 300)
                assert site.fhir(token, "GET", f"{base}/Patient/{name}")[0] == 200
        found = cluster.ctl(cluster.nodes[0], environment=site.auditor.environment).json("audit", "search", "--patient", NUMBER, "--kind", "read")
        assert [(entry["keyspace"], entry["keys"]) for entry in found] == [(base, [f"Patient/in-{base}"]) for base in BASES]
        assert len(site.fhir(token, "GET", "fhir-parts/AuditEvent/$log?patient=in-fhir")[1]["entry"]) == 2
        assert site.status()["groups"][0]["chains"] >= 1
    eventually("an anchor", lambda: "Audit/Anchor" in str(site.search("--kind", "result")))
    cluster.kill(cluster.nodes[2:])
    client = site.users.client("root")
    with check("without the group's majority, requests are still audited, and searches say that they are incomplete"):
        eventually("a write", lambda: client.put(b"during", b"", 30))
        result = site.auditor.run("audit", "search", "--actor", "root", "--record", "during", "-o", "json", code=1)
        assert json.loads(result.stdout) and "incomplete" in result.stderr and "audit_1" in result.stderr
        assert site.fhir(token, "GET", "fhir/AuditEvent/$log?patient=in-fhir")[0] == 503
        eventually("doctor", lambda: any("audit_1" in line and "no majority" in line for line in root.run("doctor").stdout.splitlines()))
    with check("a deleted group is created again, and verification tells of it"):
        root.ok("keyspace", "delete", "audit_1", "--confirm", "audit_1")
        cluster.serve()
        site.await_groups(1)
        assert "audit_1 was deleted" in site.auditor.ok("audit", "verify").stderr


@pytest.mark.full
def test_a_reused_name_and_a_new_repository_bring_nothing_along(folder, clusters):
    site = Site(folder, clusters, groups=1)
    site.enable_backups()
    root, own = site.users.token("root"), site.users.token("auditor")

    def create(level):
        eventually("the name", lambda: site.root.run("keyspace", "create", "fhir-gp").returncode == 0)
        site.root.ok("audit", "set", level, "--keyspace", "fhir-gp")
        assert site.fhir(root, "PUT", "fhir-gp/Patient/1", patient("1", NUMBER))[0] == 201

    def operations():
        return [entry["resource"]["subtype"][-1]["code"] for entry in site.fhir(own, "GET", "fhir-gp/AuditEvent/$log?patient=1")[1]["entry"]]

    create("all")
    assert site.fhir(root, "GET", "fhir-gp/Patient/1")[0] == 200
    site.root.ok("keyspace", "delete", "fhir-gp", "--confirm", "fhir-gp")
    create("writes")
    with check("a patient does not inherit the events of an earlier base, and reading them is always recorded"):
        assert [operations(), operations()] == [["FHIR/update"], ["FHIR/$log", "FHIR/update"]]
    site.await_copy(1)
    site.root.ok("audit", "set", "--groups", 0)
    site.root.ok("keyspace", "delete", "audit_1", "--confirm", "audit_1")
    second = ["--repository", folder / "second", "--identity", folder / "second.txt"]
    site.root.ok("backup", "enable", *second[:2], "--archive-interval", "1s", "--recipient", backups.make_identity(second[3]))
    with check("a new repository need not hold a deleted group"):
        eventually("the copy", lambda: "Audit/Anchor" in site.offline.run("audit", "search", *second).stdout)
        assert site.offline.json("audit", "verify", *second)["member_chains"] == 0
        assert site.offline.json("audit", "verify", *site.copy)["member_chains"] == 1


def test_chains_are_anchored_indexed_and_follow_a_rotation(folder, clusters):
    site = Site(folder, clusters, groups=1)
    site.enable_backups()
    client, audit = site.users.client("root"), site.repository / "audit"
    eventually("the first copy", audit.exists)
    with check("a new chain is anchored while the repository fails, and doctor reports that"):
        site.repository.rename(folder / "aside")
        client.get(b"k")
        eventually("an anchor", lambda: "Audit/Anchor" in str(site.search("--kind", "result")))
        eventually("doctor", lambda: "fails to copy or trim the audit log" in site.root.run("doctor").stdout)
        (folder / "aside").rename(site.repository)
        site.await_copy(1)
    with check("a short chain gets an index"):
        for _ in range(40):
            client.get(b"k")
        eventually("an index", lambda: list(audit.glob("*_1_*.index")))
    with check("a new key ends the old one in a chain whose member writes no more"):
        site.await_copy(1)
        before = set(audit.glob("*_1_*.age"))
        site.root.ok("signer", "rotate")
        eventually("another block", lambda: set(audit.glob("*_1_*.age")) - before)
        # All of these objects are newer than the rotation.
        late = ["--repository", folder / "late", "--identity", site.identity, "--signer", site.status()["signer"]]
        eventually("the new key in the copy", lambda: site.offline.run("audit", "verify", *site.copy, *late[-2:]).returncode == 0)
        shutil.copytree(audit, folder / "late/audit", copy_function=shutil.copy, ignore=shutil.ignore_patterns(".*"))
        assert "replaced key" not in site.offline.ok("audit", "verify", *late).stderr
        assert len(site.offline.json("audit", "search", *late, "--actor", "root", "--kind", "read")) == 41
        client.get(b"k")
        assert site.auditor.json("audit", "verify", *late[-2:])["ok"]
    with check("a member runs four $log searches at once, and asks further callers to wait"):
        token = site.users.token("auditor")
        with ThreadPoolExecutor(16) as pool:
            def statuses():
                return set(pool.map(lambda _: site.fhir(token, "GET", "fhir/AuditEvent/$log?patient=ada")[0], range(16)))

            eventually("a 429", lambda: statuses() == {200, 429})
        assert site.fhir(token, "GET", "fhir/AuditEvent/$log?patient=ada")[0] == 200


@pytest.mark.full
def test_a_group_is_copied_and_trimmed_without_space(folder, clusters):
    site = Site(folder, clusters, groups=1)
    site.root.ok("audit", "set", "all", "--keyspace", "fhir")
    root = site.users.token("root")

    def outcomes():
        bundle = site.fhir(root, "GET", "fhir/AuditEvent/$log?patient=p0")[1]
        return [entry["resource"]["issue"][0]["code"] for entry in bundle.get("entry", []) if entry["search"]["mode"] == "outcome"]

    for number in range(250):
        assert site.fhir(root, "GET", f"fhir/Patient/p{number}")[0] == 404
    assert outcomes() == []
    alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str(int(site.search("--patient", "p1")[0]["member"], 16))}
    assert http("POST", f"{site.cluster.nodes[0].client}/v3/maintenance/alarm", alarm, root)[0] == 200
    with check("new entries go to system"):
        entries = site.status()["groups"][0]["entries"]
        assert site.fhir(root, "GET", "fhir/Patient/late")[0] == 404
        assert site.search("--patient", "late") and site.status()["groups"][0]["entries"] == entries
    with check("the group is copied and trimmed"):
        site.enable_backups()
        site.root.ok("audit", "set", "--keep-bytes", 65536)
        eventually("a trim", lambda: not site.search("--patient", "p1"))
        site.await_copy(1)
        assert site.auditor.json("audit", "verify")["ok"] and site.offline.json("audit", "search", *site.copy, "--patient", "p1")
        assert "NOSPACE" in site.root.ok("alarm", "list").stdout
    with check("$log says that its list may be incomplete"):
        assert outcomes() == ["incomplete"]


@pytest.mark.full
@pytest.mark.parametrize("is_offline", [True, False])
def test_groups_and_durable_mode_survive_a_restore(folder, clusters, is_offline):
    site = Site(folder, clusters)
    site.users.client("root").put(b"before", b"")
    site.enable_backups()
    backups.wait_archived(site.root, site.cluster)
    site.cluster.stop()
    target = clusters.new(SecuredCluster, tls=False, nodes=1)
    target.prepare()
    restore = ["backup", "restore", site.repository, "--identity", site.identity, "--latest", "--admin-password-file", target.password_file("root")]
    if is_offline:
        site.offline.ok(*restore, "--data-dir", target.nodes[0].data, "--encryption-key-file", target.encryption_key)
    target.start()
    target.wait_serving()
    at, root = backups.endpoints(target), target.ctl("root")
    if not is_offline:
        site.offline.ok(*restore, *at)
    eventually("the groups", lambda: [group.get("error") for group in root.json("audit", "status", *at)["groups"]] == [None, None])
    assert auth.connect(target.nodes[0].endpoint, target.login("root")).get(b"before")["kvs"]
    status = root.json("audit", "status", *at)
    assert (status["durable"], status["groups_wanted"], sum(group["entries"] for group in status["groups"])) == (True, 2, 1)
    assert root.json("audit", "verify", *at)["member_chains"] == 1
