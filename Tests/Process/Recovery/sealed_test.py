"""Sealed points: what they hide, what they bring back, and which damage to them is found."""

import base64
import json
import os
import subprocess

import pytest
from Harness.checks import check
from lib import backups, fhir, processes
from lib.backups import endpoints
from lib.cluster import LocalCluster
from Recovery.support import client, content, manifests, moment, records, values

SECRET_KEY, SECRET_VALUE = b"allergy/9990000018", b"penicillin-anaphylaxis"
LEASE = 0x1234


def fill(site, source):
    kv = client(source)
    for number in range(30):
        kv.put(b"k/%02d" % (number % 20), b"v%d" % number)
    kv.delete(b"k/03")
    kv.put(SECRET_KEY, SECRET_VALUE)
    kv.call("LeaseGrant", {"TTL": 3600, "ID": LEASE})
    kv.put(b"lock", b"held", lease=LEASE)
    patient = {"resourceType": "Patient", "id": "p", "name": [{"family": "Okafor"}]}
    assert fhir.Server(source.nodes[0].fhir).put("Patient/p", patient).status == 201
    site.ctl.ok("retention", "set", *endpoints(source), "--revisions", 500)
    site.ctl.ok("retention", "hold", "set", *endpoints(source), "--for", "1d", "--rev", 5, "feed/pharmacy")


def expect_everything(site, source, restored):
    for keyspace in (None, "fhir"):
        assert records(restored, keyspace) == records(source, keyspace), keyspace
    assert records(restored, revision=10) == records(source, revision=10)
    retention = [site.ctl.json("retention", "show", *endpoints(cluster)) for cluster in (source, restored)]
    assert retention[1]["keeps"] == "revisions 500" and retention[1]["holds"] == retention[0]["holds"], retention
    assert [hold["name"] for hold in retention[1]["holds"]] == ["feed/pharmacy"], retention
    server = fhir.Server(restored.nodes[0].fhir)
    processes.wait_until("the search", lambda: json.loads(server.get("Patient?name=okafor").body).get("entry"), 120)
    kv = client(restored)
    lease = kv.call("LeaseTimeToLive", {"ID": LEASE, "keys": 1})
    assert lease["grantedTTL"] == 3600 and lease["keys"] == [b"lock"], lease
    kv.call("LeaseRevoke", {"ID": LEASE})
    assert b"lock" not in values(restored)
    assert kv.put(b"new", b"1")["header"]["revision"] > 1 << 50
    assert kv.status()["header"]["cluster_id"] != client(source).status()["header"]["cluster_id"]


class Backup:
    """Three members with records, and a repository with `points` sealed points of them."""

    def __init__(self, site, points):
        self.source, self.repository = site.cluster(3), site.path("repository")
        fill(site, self.source)
        second = backups.make_identity(site.path("second"))
        create = ["backup", "create", self.repository, "--recipient", second, "--recipient", site.recipient,
                  *endpoints(self.source)]
        self.first = site.ctl.json(*create)
        for _ in range(points - 1):
            client(self.source).put(b"more", os.urandom(8))
            site.ctl.ok(*create)


@pytest.fixture(scope="module")
def site(module_site):
    """One identity opens all points of this file."""
    return module_site


@pytest.fixture(scope="module")
def one(site):
    """The source keeps the records of its one point."""
    return Backup(site, points=1)


@pytest.fixture(scope="module")
def chain(site):
    """Tests may write to the source, and damage copies of the repository."""
    return Backup(site, points=3)


@pytest.fixture(scope="module")
def target(site):
    """Stays empty, because every restore into it is refused."""
    return site.cluster()


def test_no_key_or_value_is_readable(one):
    """No key or value is readable, in any common encoding."""
    files = [path for path in one.repository.rglob("*") if path.is_file()]
    assert files
    for path in files:
        for secret in (SECRET_KEY, SECRET_VALUE, b"Okafor", b"Patient/p", b"feed/pharmacy"):
            for form in (secret, secret.hex().encode(), base64.b64encode(secret)[:-4]):
                assert form not in path.read_bytes(), (path, form)


def test_age_and_zstd_open_a_pack(site, one):
    """age and zstd open a pack."""
    script = 'age -d -i "$1" "$2" | zstd -d'
    rows = b"".join(subprocess.check_output(["sh", "-c", script, "sh", site.identity_file, pack])
                    for pack in (one.repository / "packs").iterdir())
    assert SECRET_KEY in rows and SECRET_VALUE in rows


def test_a_majority_confirmed_each_keyspace(one):
    """A majority of the replicas confirmed each keyspace."""
    assert [(k["agreeing"], k["voters"]) for k in content(manifests(one.repository)[0])["keyspaces"]] == [(2, 3)] * 2


def test_a_point_verifies_without_the_identity(site, one):
    """The chain and hashes verify without the identity, with a warning about the origin."""
    result = site.ctl.ok("backup", "verify", one.repository)
    assert "origin is unproved" in result.stderr and result.stdout.endswith("valid\n"), result


def test_a_point_verifies_with_signer_and_identity(site, one):
    """With signer and identity there is no warning, and the digests are those of create."""
    result = site.ctl.ok("backup", "verify", one.repository, *site.identity, "--signer", one.first["signer"], "-o", "json")
    report = json.loads(result.stdout)
    assert "warning" not in result.stderr, result.stderr
    assert [(k["digest"], k["records"]) for k in report["keyspaces"]] == [
        (k["digest"], count) for k, count in zip(one.first["keyspaces"], (21, 1), strict=True)], report


def test_files_saved_by_windows_work(site, one):
    """Keys and manifests work as Windows saves them."""
    copy = site.copy(one.repository)
    manifest = manifests(copy)[0]
    pretty = json.dumps(json.loads(manifest.read_text()), indent=2).replace("\n", "\r\n")
    manifest.write_bytes(b"\xef\xbb\xbf" + pretty.encode())
    (copy / "manifests" / ".DS_Store").write_text("x")
    (copy / "id").write_bytes(site.identity_file.read_text().replace("\n", "\r\n").encode("utf-8-sig"))
    report = site.ctl.json("backup", "verify", copy, "--identity", copy / "id")
    assert report["manifest_sha256"] == one.first["manifest_sha256"], report


@pytest.fixture
def found(site, chain, target):
    """Checks that verify and restore both refuse a changed copy. `change` may return a file that they must name."""
    def expect(name, change, *words, options=()):
        with check(f"{name} is found and named"):
            copy = site.copy(chain.repository)
            named = change(copy) or ""
            for text in (site.ctl.fails("backup", "verify", copy, *site.identity, *options),
                         site.ctl.fails("backup", "restore", copy, *site.identity, *options, "--latest", *endpoints(target))):
                assert all(word in text for word in (*words, named)), text
            assert values(target) == {}

    return expect


def newest_pack(copy):
    return copy / "packs" / f"{content(manifests(copy)[-1])['keyspaces'][0]['packs'][0]['sha256']}.age"


def flip(path, offset):
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)
    return path.name


def remove(path):
    path.unlink()
    return path.name


def roll_back(copy):
    manifests(copy)[2].write_bytes(manifests(copy)[0].read_bytes())
    return manifests(copy)[2].name


@pytest.mark.parametrize(("name", "change", "cause"), [
    ("a flipped bit in a pack", lambda copy: flip(newest_pack(copy), 200), "altered"),
    ("a flipped bit in a manifest", lambda copy: flip(manifests(copy)[-1], 30), "altered"),
    ("a missing pack", lambda copy: remove(newest_pack(copy)), "missing"),
    ("a manifest that was replaced by an earlier one", roll_back, "swapped or rolled back"),
], ids=["altered-pack", "altered-manifest", "missing-pack", "replaced-manifest"])
def test_a_damaged_file_is_found(found, name, change, cause):
    found(name, change, cause)


def test_the_files_that_a_drill_leaves_need_a_key(site, chain):
    log, wrapper, spined = site.path("log"), site.path("spined"), site.binaries / "spined"
    # The first ten arguments are all but the key.
    wrapper.write_text(f'#!/bin/bash\ntimeout 20 {spined} "${{@:1:10}}" 2>{log}\nexec {spined} "$@"\n')
    wrapper.chmod(0o700)
    site.ctl.ok("backup", "drill", "run", "--repository", chain.repository, *site.identity, "--report-dir", site.path("report"),
                "--spined", wrapper, "--rpo", "1h")
    assert "give that key" in log.read_text()


def test_a_fork_is_found(site, chain, found):
    def fork(copy):
        other = site.copy(chain.repository)
        for manifest in manifests(other)[1:]:
            manifest.unlink()
        site.ctl.ok("backup", "create", other, "--recipient", site.recipient, *endpoints(chain.source))
        manifests(copy)[1].write_bytes(manifests(other)[1].read_bytes())

    found("a swapped manifest with a valid signature", fork, "fork in the chain")


def test_a_rollback_is_found(site, chain, found):
    newest = site.ctl.json("backup", "verify", chain.repository)["manifest_sha256"]
    found("a repository that was rolled back", lambda copy: remove(manifests(copy)[-1]) and None, "rolled back",
          options=["--manifest-sha256", newest])


def test_another_signer_is_found(site, chain, found):
    def forge(copy):
        backups.make_signing_key(site.folder / "forger.pem")
        site.ctl.ok("backup", "create", copy, "--recipient", site.recipient, *endpoints(chain.source),
                    "--signing-key", site.folder / "forger.pem")
        return manifests(copy)[-1].name

    found("a point from another signer", forge, "not a --signer", options=["--signer", chain.first["signer"]])


def test_a_wrong_key_is_named(site, chain, target):
    """A wrong key is named, and a missing one is asked for."""
    backups.make_identity(site.folder / "other.txt")
    for verb in (["verify"], ["restore", "--latest", *endpoints(target)]):
        text = site.ctl.fails("backup", *verb, chain.repository, "--identity", site.folder / "other.txt")
        assert "wrong key" in text and site.recipient in text and "AGE-SECRET" not in text, text
    assert "--identity" in site.ctl.fails("backup", "restore", chain.repository, "--latest", *endpoints(target))


def test_mistyped_commands_name_their_cause(site, chain, target):
    """Mistyped commands name their cause."""
    restore, data = ["backup", "restore", chain.repository, *site.identity, "--latest"], site.path("data")
    for words, cause in ((["backup", "verify", data, "--signer", chain.first["signer"]], "No such file"),
                         ([*restore, "--data-dir", data, *endpoints(target)], "only one of"),
                         ([*restore, "--data-dir", data, "--data-dir", f"{data}/."], "twice"),
                         (["backup", "create", chain.repository, *endpoints(chain.source)], "give --recipient")):
        assert cause in site.ctl.fails(*words), words


def test_a_missing_manifest_is_a_gap(site, chain):
    """A missing manifest is a gap, and the later point still restores."""
    copy = site.copy(chain.repository)
    name = remove(manifests(copy)[1])
    text = site.ctl.fails("backup", "verify", copy)
    assert "gap" in text and name in text, text
    site.ctl.ok("backup", "restore", copy, *site.identity, "--latest", "--data-dir", site.path("data"))


def test_a_restore_ignores_untrusted_points_and_makes_another_cluster(site, chain, clusters):
    target = clusters.serving(nodes=1)
    with check("--trusted-before ignores what the attacker added with the cluster's key"):
        copy = site.copy(chain.repository)
        trusted = moment()
        client(chain.source).put(b"planted", b"x")
        site.ctl.ok("backup", "create", copy, "--recipient", site.recipient, *endpoints(chain.source))
        site.ctl.ok("backup", "restore", copy, *site.identity, "--signer", chain.first["signer"], "--trusted-before", trusted,
                    "--latest", *endpoints(target))
        assert SECRET_KEY in values(target) and b"planted" not in values(target)
    with check("another cluster does not write into the repository, and a choice of moments needs a target"):
        assert "holds the backups of cluster" in site.ctl.fails(
            "backup", "create", chain.repository, "--recipient", site.recipient, *endpoints(target))
        assert "--latest" in site.ctl.fails("backup", "restore", chain.repository, *site.identity, "--data-dir", site.path("data"))


@pytest.fixture(scope="module")
def clear(site, one):
    point = site.path("clear")
    site.ctl.ok("backup", "create", point, *endpoints(one.source))
    return point


@pytest.mark.parametrize("name", ["sealed", "clear-text"])
def test_an_online_restore_brings_everything(site, one, clear, clusters, name):
    with check(f"an online restore of a {name} point brings history, leases, retention and holds"):
        words, target = [one.repository, *site.identity] if name == "sealed" else [clear], clusters.serving(nodes=1)
        site.ctl.ok("backup", "restore", *words, *endpoints(target))
        expect_everything(site, one.source, target)


def test_an_unsigned_point_has_no_signer(site, clear):
    """An unsigned point is refused when a signer is asked for."""
    assert "not signed" in site.ctl.fails("backup", "verify", clear, "--signer", "ed25519:" + "11" * 32)


@pytest.mark.full
def test_separately_restored_directories_form_a_cluster(site, one, clusters):
    """Directories that were restored separately form a cluster, even with the source's token."""
    target = clusters.new(token=one.source.token)
    site.ctl.ok("backup", "restore", one.repository, *site.identity, "--data-dir", target.nodes[0].data)
    site.ctl.ok("backup", "restore", one.repository, *site.identity,
                "--data-dir", target.nodes[1].data, "--data-dir", target.nodes[2].data)
    target.start(target.nodes[:2])
    target.wait_serving(target.nodes[:2])
    expect_everything(site, one.source, target)
    target.kill()
    target.start()
    target.wait_serving()
    assert records(target, node=2) == records(target)
    target.kill()
    assert "holds a node's data" in site.ctl.fails(
        "backup", "restore", one.repository, *site.identity, "--data-dir", target.nodes[0].data)


@pytest.mark.full
def test_a_restored_lock_expires(site, chain):
    """A restored lock expires."""
    kv = client(chain.source)
    kv.call("LeaseGrant", {"TTL": 12, "ID": 77})
    kv.put(b"short", b"x", lease=77)
    point = site.path("point")
    created = site.ctl.json("backup", "create", point, "--recipient", site.recipient, *endpoints(chain.source))
    kv.call("LeaseRevoke", {"ID": 77})
    with site.restored(point) as target:
        assert b"short" in records(target, revision=created["keyspaces"][0]["revision"])
        processes.wait_until("the expiry", lambda: b"short" not in values(target), 90, pause=0.5)


@pytest.mark.full
def test_one_member_gives_a_point_after_the_loss_of_a_majority(site, clusters):
    source = clusters.serving()
    fill(site, source)
    client(source).put(b"last", b"write")
    expected = records(source, node=2)
    source.kill(source.nodes[:2])
    survivor = ["--endpoints", source.nodes[2].endpoint]
    with check("a lone survivor gives a stale point, and says what may be missing"):
        point = site.path("stale")
        result = site.ctl.ok("backup", "create", point, "--stale", "--recipient", site.recipient, *survivor)
        assert "may be missing" in result.stderr and f"after revision {expected[b'last']['mod_revision']}" in result.stderr
        assert "no majority" in site.ctl.ok("backup", "verify", point).stderr
        with site.restored(point) as target:
            assert records(target) == expected
    data = source.nodes[2].data
    with check("a running node's directory is refused"):
        assert "in use" in site.ctl.fails("backup", "create", site.path("point"), "--data-dir", data)
    source.kill()
    with check("a killed node's directory gives the writes in its log, and stays untouched"):
        def listing():
            return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in data.rglob("*")}

        before, point = listing(), site.path("stopped")
        assert "may be missing" in site.ctl.ok("backup", "create", point, "--data-dir", data).stderr
        assert listing() == before
        with site.restored(point) as target:
            assert records(target) == expected


def test_an_etcd_snapshot_restores(site, folder):
    source = LocalCluster(folder, "/usr/bin/etcd", nodes=1)
    source.start()
    source.wait_serving()
    kv, file = client(source), site.path("etcd.db")
    for number in range(400):
        kv.put(b"k/%03d" % (number % 150), os.urandom(20_000 if number % 90 == 0 else 100))
        if number % 37 == 0:
            kv.delete(b"k/%03d" % (number % 150))
    kv.call("LeaseGrant", {"TTL": 900, "ID": LEASE})
    kv.put(b"lock", b"held", lease=LEASE)
    kv.call("Compact", {"revision": 200, "physical": 1})
    subprocess.run(["etcdctl", "--endpoints", source.nodes[0].endpoint, "snapshot", "save", file], check=True,
                   capture_output=True, env=os.environ | {"ETCDCTL_API": "3"})

    def expect_same(target):
        for revision in (0, 200, 310):
            assert records(target, revision=revision) == records(source, revision=revision), revision
        lease = client(target).call("LeaseTimeToLive", {"ID": LEASE, "keys": 1})
        assert lease["grantedTTL"] == 900 and lease["keys"] == [b"lock"], lease

    with check("an etcd snapshot restores online and offline, with revisions and leases"):
        target = site.cluster()
        site.ctl.ok("backup", "restore", file, *endpoints(target))
        expect_same(target)
        target.kill()
        with site.restored(file) as target:
            expect_same(target)
    with check("an altered or truncated etcd snapshot is refused"):
        data = file.read_bytes()
        for changed, word in ((data[:9000] + bytes([data[9000] ^ 1]) + data[9001:], "SHA-256"), (data[:20_000], "truncated")):
            file.write_bytes(changed)
            assert word in site.ctl.fails("backup", "restore", file, "--data-dir", site.path("data"))
    source.kill()


def test_libcrypto_stays_usable_until_the_process_ends(site):
    """A thread that ends during libcrypto's clean-up at exit crashes a command that has succeeded."""
    probe = site.path("probe.so")
    subprocess.run(["gcc", "-shared", "-fPIC", "-x", "c", "-", "-o", probe, "-lcrypto"], check=True, text=True, input="""
        #include <openssl/crypto.h>
        #include <unistd.h>
        __attribute__((destructor)) static void last(void) { _exit(OPENSSL_init_crypto(0, NULL) ? 42 : 99); }""")
    result = site.cluster().ctl(environment={"LD_PRELOAD": str(probe)}).run("backup", "create", site.path("point"), "--recipient", site.recipient)
    assert result.returncode == 42, result.stderr
