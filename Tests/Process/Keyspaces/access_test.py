"""Access control and auditing of forwarded requests, with TLS on the client and peer ports (docs/operations/keyspaces.md)."""

import secrets
import subprocess
from pathlib import Path

import pytest
from Harness.calls import PATIENCE, eventually, failure
from Harness.checks import check
from Keyspaces.support import Watch, placements, split, wait_placed
from lib import auth, backups, records  # noqa: F401 (auth defines its messages)
from lib.secured import write_secret

RX, OTHER = "prescriptions", "referrals"
DENIED = "PERMISSION_DENIED"
# `client` is no user's name. It gets a connection to those who show a token, or nothing.
CERTIFICATES = ("root", "client", "pharmacy", "operator")


def set_up(sites):
    """Four members with users and two keyspaces. The password of `surgery` is in the file `password`."""
    site = sites(certificates=CERTIFICATES)
    site.wait_serving([site.add_storage("z1")])
    write_secret(site.folder / "password", secrets.token_hex(12))
    site.ok("role", "add", "dispensing")
    for user, role in (("root", "root"), ("operator", "operator"), ("pharmacy", "dispensing"), ("surgery", "dispensing")):
        site.ok("user", "add", user, *(["--password-file", site.folder / "password"] if user == "surgery" else ["--no-password"]))
        site.ok("user", "grant-role", user, role)
    site.ok("auth", "enable")
    with check("create needs the role operator, and delete needs root"):
        site.refuses("keyspace", "create", RX, user="pharmacy", saying="permission denied: the user needs the role operator")
        site.ok("keyspace", "create", RX, user="operator", at=site.nodes[3])
        site.ok("keyspace", "create", OTHER, "--replicas", 1, user="operator")
        site.refuses("keyspace", "delete", RX, "--confirm", RX, user="operator", saying="permission denied")
        assert RX in site.ok("keyspace", "list", user="pharmacy")
        assert set(wait_placed(site, "one replica on each member", lambda counts: len(counts) == 4)) == {RX, OTHER}
    (outsider,) = split(site, RX)[1]
    with check("a permission and an audit setting name their keyspace"):
        site.ok("role", "grant-permission", "dispensing", "readwrite", "rx/", "--prefix", "--keyspace", RX, at=outsider)
        site.ok("audit", "set", "all", "--keyspace", RX, at=outsider)
        for words in (["get", "dispensing"], ["list"]):
            rows = [line.split() for line in site.ok("role", *words, at=outsider).splitlines() if line.startswith("dispensing")]
            assert [row[1:3] for row in rows] == [[RX, "readwrite"]] and "rx/" in rows[0][3], rows
    return site


@pytest.fixture(scope="module")
def site(module_sites):
    return set_up(module_sites)


@pytest.fixture(scope="module")
def logins(site):
    """User -> the options of `connect`. One shows a token, and the other a certificate."""
    password = (site.folder / "password").read_bytes().strip()
    anonymous = site.connect(site.nodes[3], user="client")
    token = anonymous.call("Authenticate", {"name": b"surgery", "password": password}, 60)["token"].decode()
    return {"surgery": {"user": "client", "token": token}, "pharmacy": {"user": "pharmacy"}}


def client_addresses(node):
    """Of the connections to a member's client port (proc_net(5))."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {f"127.0.0.1:{int(row[2].split(':')[1], 16)}" for row in rows if int(row[1].split(":")[1], 16) == node.client_port}


def test_a_mistyped_keyspace_is_rejected(site):
    """a mistyped keyspace is rejected"""
    site.refuses("audit", "set", "all", "--keyspace", "prescription", saying="prescription")
    site.refuses("role", "grant-permission", "dispensing", "read", "k", "--keyspace", "prescription", saying="prescription")
    status = site.json("audit", "status")
    assert status["reads"] == status["writes"] == ["fhir", RX], status


def test_the_archive_service_is_not_on_the_client_port(site):
    """the Archive service is not on the client port"""
    for node in site.nodes:
        for method in ("Position", "Hold", "Point", "Changes"):
            result = failure(site.client(node, RX).raw(f"/spine.v1.Archive/{method}", b"", 30).result)
            assert result[0] == "UNIMPLEMENTED", (node.name, method, result)


@pytest.mark.parametrize("user", ["surgery", "pharmacy"])
def test_forwarded_requests_are_authorized_and_audited(site, logins, user):
    login = logins[user]
    (outsider,) = split(site, RX)[1]
    client, key = site.connect(outsider, RX, **login), b"rx/" + user.encode()
    with check(f"{user}: forwarded requests are allowed in the permitted range only"):
        client.put(key, b"amoxicillin", timeout=30)
        assert client.get(key, timeout=30)["count"] == 1
        assert client.records("History", {"key": key})["versions"][0]["actor"] == user.encode()
        assert failure(client.put, b"other/" + key, b"")[0] == failure(client.get, b"other")[0] == DENIED
        denied = client.begin("DeleteRange", {"key": b"other"}, 30).exception()
        assert denied.details() == "etcdserver: permission denied"
        assert dict(denied.trailing_metadata())["spine-error-cause"] == "permission-denied"
        assert dict(denied.trailing_metadata())["spine-error-detail"].endswith(f"write permission on the requested keys in keyspace {RX}")
    with check(f"{user}: the permission holds in no other keyspace"):
        for keyspace, node in ((OTHER, split(site, OTHER)[1][0]), ("default", site.nodes[3])):
            elsewhere = site.connect(node, keyspace, **login)
            assert failure(elsewhere.put, key, b"")[0] == failure(elsewhere.get, key)[0] == DENIED
            assert failure(elsewhere.call, "LeaseGrant", {"TTL": 60})[0] == DENIED
    with check(f"{user}: forwarded streams obey the permission"):
        assert "permission denied" in Watch(client, b"").end()
        assert failure(next, client.feed(PATIENCE))[0] == DENIED
        pipeline = client.pipeline(PATIENCE)
        pipeline.send({1: {"get": {"key": key}}, 2: {"get": {"key": b"other"}}, 3: {"write": {"writes": [records.put(b"other", b"")]}}})
        results = pipeline.results(3)
        assert results[1]["get"]["record"]["value"] == b"amoxicillin" and results[2]["error"]["code"] == results[3]["error"]["code"] == 7
        assert b"read permission" in results[2]["error"]["detail"] and b"write permission" in results[3]["error"]["detail"], results
        assert results[2]["error"]["cause"] == results[3]["error"]["cause"] == b"permission-denied", results
        pipeline.end()
    with check(f"{user}: the audit log has a forwarded request once, with its keyspace, user and address"):
        def search():
            return [entry for entry in site.json("audit", "search", "--actor", user, "--keyspace", RX) if entry["operation"] == "KV/Put"]

        eventually("the entries", lambda: len(search()) >= 2)
        found = search()
        assert [(e["kind"], e["keyspace"], e["actor"], e["keys"], e["count"]) for e in found] == [
            ("write", RX, user, [key.decode()], 1), ("denied", RX, user, [f"other/{key.decode()}"], 1)], found
        assert {entry["address"] for entry in found} <= client_addresses(outsider), found


def test_the_forwarding_member_lends_no_identity(site):
    """the forwarding member lends no identity to a caller without one"""
    (outsider,) = split(site, RX)[1]
    assert failure(site.connect(outsider, RX, user="client").get, b"rx/surgery")[0] == DENIED
    assert failure(site.connect(outsider, RX, token="expired").get, b"rx/surgery")[0] == "UNAUTHENTICATED"


def test_revocation_ends_forwarded_streams(site, logins, request):
    """revoking the permission ends forwarded watches and feeds"""
    (outsider,) = split(site, RX)[1]
    clients = [site.connect(outsider, RX, **login) for login in logins.values()]
    request.addfinalizer(lambda: site.ok("role", "grant-permission", "dispensing", "readwrite", "rx/", "--prefix", "--keyspace", RX))
    root = site.client(outsider, RX)
    watches = [Watch(client, b"rx/") for client in clients]
    feeds = [client.feed(PATIENCE, key=b"rx/", range_end=b"rx0") for client in clients]
    root.put(b"rx/before", b"")
    assert all(watch.events(1)[0]["kv"]["key"] == b"rx/before" for watch in watches)
    site.ok("role", "revoke-permission", "dispensing", "rx/", "--prefix", "--keyspace", RX, at=outsider)
    root.put(b"rx/after", b"")
    for watch, feed in zip(watches, feeds, strict=True):
        assert "permission denied" in (reason := watch.end()), reason
        keys = []
        assert failure(keys.extend, (change["key"] for message in feed for change in message["changes"]))[0] == DENIED
        assert b"rx/after" not in keys


@pytest.mark.full
def test_audit_settings_cover_shards_and_fhir_bases(sites):
    site = set_up(sites)

    def search(*words):
        return site.run("audit", "search", *words)

    with check("a sharded keyspace is audited under its own name, through a split and a merge"):
        site.ok("keyspace", "create", "people", "--sharded", "--replicas", 1)
        site.ok("audit", "set", "all", "--keyspace", "people")
        keys = []
        for stage, change in enumerate(([], ["split", "people", "--at", "m"], ["merge", "people", "--shard", 2])):
            if change:
                site.ok("shard", *change)
            for key in (f"a/{stage}", f"z/{stage}"):
                site.client(site.nodes[3], "people").put(key.encode(), b"v", timeout=30)
                site.client(site.nodes[0], "people").get(key.encode(), timeout=30)
                keys.append(key)

        def entries():
            return sorted((e["kind"], e["keyspace"], *e["keys"]) for e in site.json("audit", "search", "--kind", "read", "--kind", "write")
                          if e["keyspace"].startswith("people"))

        eventually("the entries", lambda: len(entries()) >= 2 * len(keys))
        assert entries() == sorted((kind, "people", key) for kind in ("read", "write") for key in keys), entries()
    with check("a new FHIR base is audited whatever the setting of fhir, and an existing one keeps its own"):
        site.ok("keyspace", "create", "fhir-old", "--replicas", 1)
        site.ok("audit", "set", "off", "--keyspace", "fhir-old")
        site.ok("audit", "set", "reads", "--keyspace", "fhir")
        site.ok("keyspace", "create", "fhir-new", "--replicas", 1, user="operator")
        site.refuses("keyspace", "create", "fhir-old", "--replicas", 1, saying="fhir-old")
        status = site.json("audit", "status")
        assert (set(status["reads"]), set(status["writes"])) == ({RX, "people", "fhir", "fhir-new"}, {RX, "people", "fhir-new"}), status
    with check("a search and the doctor say what is not audited"):
        assert site.json("audit", "status")["unaudited_reads"] == ["default", "fhir-old", OTHER]
        assert "reads are not audited in fhir-old;" in search("--patient", "ada", "--kind", "read").stderr
        assert "not audited" not in search("--keyspace", "people").stderr + search("--kind", "login").stderr
        assert site.json("audit", "search", "--patient", "ada", "--with-coverage") == {
            "entries": [], "unaudited_reads": ["fhir-old"], "unaudited_writes": ["fhir", "fhir-old"], "gaps": []}
        assert "some FHIR bases are audited and others are not" in site.run("doctor").stdout


@pytest.mark.full
def test_deletion_needs_an_approval_and_keeps_permissions(sites, spinectl):
    site = set_up(sites)
    with check("under the two-person rule, a deletion needs an approval for that keyspace"):
        key, public = site.folder / "approver.pem", site.folder / "approver.pub"
        backups.make_signing_key(key)
        subprocess.run(["openssl", "pkey", "-in", key, "-pubout", "-out", public], check=True)
        site.ok("approval", "enrol", "approver", public)
        site.ok("approval", "enable")
        site.ok("role", "grant-permission", "dispensing", "read", "rx/", "--prefix", "--keyspace", RX)
        said = site.refuses("keyspace", "delete", RX, "--confirm", RX, saying="second person's approval")
        request = said.split("--signing-key FILE ")[1].split()[0]
        assert RX in spinectl.ok("approval", "show", request).stdout
        site.ok("approval", "submit", spinectl.ok("approval", "sign", "--signing-key", key, request).stdout.strip())
        site.refuses("keyspace", "delete", OTHER, "--confirm", OTHER, saying="second person's approval")
        site.ok("keyspace", "delete", RX, "--confirm", RX)
        assert set(placements(site)) == {OTHER}
    with check("a permission outlives its keyspace, and is still shown"):
        for words in (["list"], ["get", "dispensing", "--keyspace", RX], ["get", "dispensing"]):
            assert RX in (text := site.ok("role", *words)), (words, text)
    with check("it applies to a new keyspace of that name"):
        site.ok("keyspace", "create", RX)
        site.ok("get", "rx/", "--prefix", "--keyspace", RX, user="pharmacy")


def test_reads_at_a_snapshot_need_their_own_permission_and_are_audited(site):
    site.ok("keyspace", "create", "held", "--sharded", "--split-at", "rx/m", "--replicas", 1)
    site.ok("role", "add", "holding")
    site.ok("role", "grant-permission", "holding", "read", "rx/", "--prefix", "--keyspace", "held")
    site.ok("user", "grant-role", "pharmacy", "holding")
    site.ok("audit", "set", "reads", "--keyspace", "held")
    root, pharmacy = site.client(keyspace="held"), site.connect(site.nodes[3], "held", user="pharmacy")
    root.transact([records.put(key, b"v", [(b"n", b"v")]) for key in (b"other", b"rx/a", b"rx/z")])
    snapshot, clauses = root.open_snapshot(), [records.clause((b"n", "exact", b"v"))]
    assert pharmacy.at(snapshot, "get", key=b"rx/z")["record"]["value"] == b"v"
    assert len(pharmacy.at(snapshot, "range", key=b"rx/", range_end=b"rx0")["records"]) == 1
    for call in (pharmacy.open_snapshot, lambda: pharmacy.records("CloseSnapshot", {"snapshot": snapshot}),
                 lambda: pharmacy.at(snapshot, "get", key=b"other"), lambda: pharmacy.at(snapshot, "range", key=b"rx/", range_end=b"z"),
                 lambda: pharmacy.at(snapshot, "query", clauses=clauses)):
        assert failure(call)[0] == DENIED
    assert len(root.at(snapshot, "query", clauses=clauses)["records"]) == 3
    root.records("CloseSnapshot", {"snapshot": snapshot}, 30)

    def is_audited():
        entries = site.json("audit", "search", "--keyspace", "held")
        found = {(e["actor"], e["operation"].split("/")[-1], *e.get("keys", [])) for e in entries if e["kind"] != "denied"}
        return found >= {("root", "OpenSnapshot"), ("root", "CloseSnapshot"), ("pharmacy", "ReadSnapshot", "rx/z"),
                         ("root", "ReadSnapshot", "other", "rx/a"), ("root", "ReadSnapshot", "rx/z")}

    eventually("the audit entries", is_audited)
    site.ok("user", "revoke-role", "pharmacy", "holding")
    site.ok("keyspace", "delete", "held", "--confirm", "held")
