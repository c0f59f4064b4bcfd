"""Sealed points: what they hide, what they bring back, and which damage to them is found."""

import base64
import json
import os
import subprocess
import time

from Recovery import support
from Recovery.support import client, content, manifests, records, values

# isort: split
from lib import backups, fhir, processes
from lib.backups import endpoints
from lib.cluster import LocalCluster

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
    site.ctl.ok("hold", "set", *endpoints(source), "--for", "1d", "--rev", 5, "feed/pharmacy")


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


def sealing(checks, site, repository, created):
    files = [path for path in repository.rglob("*") if path.is_file()]
    with checks.check("no key or value is readable, in any common encoding"):
        for path in files:
            for secret in (SECRET_KEY, SECRET_VALUE, b"Okafor", b"Patient/p", b"feed/pharmacy"):
                for form in (secret, secret.hex().encode(), base64.b64encode(secret)[:-4]):
                    assert form not in path.read_bytes(), (path, form)
    with checks.check("age and zstd open a pack"):
        script = 'age -d -i "$1" "$2" | zstd -d'
        rows = b"".join(subprocess.check_output(["sh", "-c", script, "sh", site.identity_file, pack])
                        for pack in (repository / "packs").iterdir())
        assert SECRET_KEY in rows and SECRET_VALUE in rows
    with checks.check("a majority of the replicas confirmed each keyspace"):
        assert [(k["agreeing"], k["voters"]) for k in content(manifests(repository)[0])["keyspaces"]] == [(2, 3)] * 2
    with checks.check("the chain and hashes verify without the identity, with a warning about the origin"):
        result = site.ctl.ok("snapshot", "verify", repository)
        assert "origin is unproved" in result.stderr and result.stdout.endswith("valid\n"), result
    with checks.check("with signer and identity there is no warning, and the digests are those of create"):
        result = site.ctl.ok("snapshot", "verify", repository, *site.identity, "--signer", created["signer"], "-o", "json")
        report = json.loads(result.stdout)
        assert "warning" not in result.stderr, result.stderr
        assert [(k["digest"], k["records"]) for k in report["keyspaces"]] == [
            (k["digest"], count) for k, count in zip(created["keyspaces"], (21, 1), strict=True)], report
    with checks.check("keys and manifests work as Windows saves them"):
        copy = site.copy(repository)
        manifest = manifests(copy)[0]
        pretty = json.dumps(json.loads(manifest.read_text()), indent=2).replace("\n", "\r\n")
        manifest.write_bytes(b"\xef\xbb\xbf" + pretty.encode())
        (copy / "manifests" / ".DS_Store").write_text("x")
        (copy / "id").write_bytes(site.identity_file.read_text().replace("\n", "\r\n").encode("utf-16"))
        report = site.ctl.json("snapshot", "verify", copy, "--identity", copy / "id")
        assert report["manifest_sha256"] == created["manifest_sha256"], report


def damage(checks, site, repository, source, first):
    target = site.cluster()

    def found(name, change, *words, options=()):
        with checks.check(f"{name} is found and named"):
            copy = site.copy(repository)
            named = change(copy) or ""
            for text in (site.ctl.fails("snapshot", "verify", copy, *site.identity, *options),
                         site.ctl.fails("snapshot", "restore", copy, *site.identity, *options, "--latest", *endpoints(target))):
                assert all(word in text for word in (*words, named)), text
            assert values(target) == {}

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

    def fork(copy):
        other = site.copy(repository)
        for manifest in manifests(other)[1:]:
            manifest.unlink()
        site.ctl.ok("snapshot", "create", other, "--recipient", site.recipient, *endpoints(source))
        manifests(copy)[1].write_bytes(manifests(other)[1].read_bytes())

    backups.make_identity(site.folder / "other.txt")
    backups.make_signing_key(site.folder / "forger.pem")
    newest = site.ctl.json("snapshot", "verify", repository)["manifest_sha256"]
    found("a flipped bit in a pack", lambda copy: flip(newest_pack(copy), 200), "altered")
    found("a flipped bit in a manifest", lambda copy: flip(manifests(copy)[-1], 30), "altered")
    found("a missing pack", lambda copy: remove(newest_pack(copy)), "missing")
    found("a manifest that was replaced by an earlier one", roll_back, "swapped or rolled back")
    found("a swapped manifest with a valid signature", fork, "fork in the chain")
    found("a repository that was rolled back", lambda copy: remove(manifests(copy)[-1]) and None, "rolled back",
          options=["--manifest-sha256", newest])

    def forge(copy):
        site.ctl.ok("snapshot", "create", copy, "--recipient", site.recipient, *endpoints(source),
                    "--signing-key", site.folder / "forger.pem")
        return manifests(copy)[-1].name

    found("a point from another signer", forge, "not a --signer", options=["--signer", first["signer"]])
    with checks.check("a wrong key is named, and a missing one is asked for"):
        for verb in (["verify"], ["restore", "--latest", *endpoints(target)]):
            text = site.ctl.fails("snapshot", *verb, repository, "--identity", site.folder / "other.txt")
            assert "wrong key" in text and site.recipient in text and "AGE-SECRET" not in text, text
        assert "--identity" in site.ctl.fails("snapshot", "restore", repository, "--latest", *endpoints(target))
    with checks.check("mistyped commands name their cause"):
        restore, data = ["snapshot", "restore", repository, *site.identity, "--latest"], site.path("data")
        for words, cause in ((["snapshot", "verify", data, "--signer", first["signer"]], "No such file"),
                             ([*restore, "--data-dir", data, *endpoints(target)], "only one of"),
                             ([*restore, "--data-dir", data, "--data-dir", f"{data}/."], "twice"),
                             (["snapshot", "create", repository, *endpoints(source)], "give --recipient")):
            assert cause in site.ctl.fails(*words), words
    with checks.check("a missing manifest is a gap, and the later point still restores"):
        copy = site.copy(repository)
        name = remove(manifests(copy)[1])
        text = site.ctl.fails("snapshot", "verify", copy)
        assert "gap" in text and name in text, text
        site.ctl.ok("snapshot", "restore", copy, *site.identity, "--latest", "--data-dir", site.path("data"))
    with checks.check("--trusted-before ignores what the attacker added with the cluster's key"):
        copy = site.copy(repository)
        time.sleep(0.05)
        moment = backups.now()
        time.sleep(0.05)
        client(source).put(b"planted", b"x")
        site.ctl.ok("snapshot", "create", copy, "--recipient", site.recipient, *endpoints(source))
        site.ctl.ok("snapshot", "restore", copy, *site.identity, "--signer", first["signer"], "--trusted-before", moment,
                    "--latest", *endpoints(target))
        assert SECRET_KEY in values(target) and b"planted" not in values(target)
    with checks.check("another cluster does not write into the repository, and a choice of moments needs a target"):
        assert "holds the backups of cluster" in site.ctl.fails(
            "snapshot", "create", repository, "--recipient", site.recipient, *endpoints(target))
        assert "--latest" in site.ctl.fails("snapshot", "restore", repository, *site.identity, "--data-dir", site.path("data"))
    target.kill()


def restores(checks, site, source, repository):
    clear = site.path("clear")
    site.ctl.ok("snapshot", "create", clear, *endpoints(source))
    for name, words in (("sealed", [repository, *site.identity]), ("clear-text", [clear])):
        with checks.check(f"an online restore of a {name} point brings history, leases, retention and holds"):
            target = site.cluster()
            site.ctl.ok("snapshot", "restore", *words, *endpoints(target))
            expect_everything(site, source, target)
            target.kill()
    with checks.check("an unsigned point is refused when a signer is asked for"):
        assert "not signed" in site.ctl.fails("snapshot", "verify", clear, "--signer", "ed25519:" + "11" * 32)
    with checks.check("directories that were restored separately form a cluster, even with the source's token"):
        target = site.cluster(3, start=False, token=source.token)
        site.ctl.ok("snapshot", "restore", repository, *site.identity, "--data-dir", target.nodes[0].data)
        site.ctl.ok("snapshot", "restore", repository, *site.identity,
                    "--data-dir", target.nodes[1].data, "--data-dir", target.nodes[2].data)
        target.start(target.nodes[:2])
        target.wait_serving(target.nodes[:2])
        expect_everything(site, source, target)
        target.kill()
        target.start()
        target.wait_serving()
        assert records(target, node=2) == records(target)
        target.kill()
        assert "holds a node's data" in site.ctl.fails(
            "snapshot", "restore", repository, *site.identity, "--data-dir", target.nodes[0].data)
    with checks.check("a restored lock expires"):
        kv = client(source)
        kv.call("LeaseGrant", {"TTL": 12, "ID": 77})
        kv.put(b"short", b"x", lease=77)
        point = site.path("point")
        created = site.ctl.json("snapshot", "create", point, "--recipient", site.recipient, *endpoints(source))
        kv.call("LeaseRevoke", {"ID": 77})
        with site.restored(point) as target:
            assert b"short" in records(target, revision=created["keyspaces"][0]["revision"])
            processes.wait_until("the expiry", lambda: b"short" not in values(target), 90, pause=0.5)


def quorum_loss(checks, site, source):
    client(source).put(b"last", b"write")
    expected = records(source, node=2)
    source.kill(source.nodes[:2])
    survivor = ["--endpoints", source.nodes[2].endpoint]
    with checks.check("a lone survivor gives a stale point, and says what may be missing"):
        point = site.path("stale")
        result = site.ctl.ok("snapshot", "create", point, "--stale", "--recipient", site.recipient, *survivor)
        assert "may be missing" in result.stderr and f"after revision {expected[b'last']['mod_revision']}" in result.stderr
        assert "no majority" in site.ctl.ok("snapshot", "verify", point).stderr
        with site.restored(point) as target:
            assert records(target) == expected
    data = source.nodes[2].data
    with checks.check("a running node's directory is refused"):
        assert "in use" in site.ctl.fails("snapshot", "create", site.path("point"), "--data-dir", data)
    source.kill()
    with checks.check("a killed node's directory gives the writes in its log, and stays untouched"):
        def listing():
            return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in data.rglob("*")}

        before, point = listing(), site.path("stopped")
        assert "may be missing" in site.ctl.ok("snapshot", "create", point, "--data-dir", data).stderr
        assert listing() == before
        with site.restored(point) as target:
            assert records(target) == expected


def from_etcd(checks, site):
    source = LocalCluster(site.path("etcd"), "/usr/bin/etcd", nodes=1)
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

    with checks.check("an etcd snapshot restores online and offline, with revisions and leases"):
        target = site.cluster()
        site.ctl.ok("snapshot", "restore", file, *endpoints(target))
        expect_same(target)
        target.kill()
        with site.restored(file) as target:
            expect_same(target)
    with checks.check("an altered or truncated etcd snapshot is refused"):
        data = file.read_bytes()
        for changed, word in ((data[:9000] + bytes([data[9000] ^ 1]) + data[9001:], "SHA-256"), (data[:20_000], "truncated")):
            file.write_bytes(changed)
            assert word in site.ctl.fails("snapshot", "restore", file, "--data-dir", site.path("data"))
    source.kill()


def run(checks, site):
    source, repository = site.cluster(3), site.path("repository")
    fill(site, source)
    second = backups.make_identity(site.folder / "second.txt")
    create = ["snapshot", "create", repository, "--recipient", second, "--recipient", site.recipient, *endpoints(source)]
    first = site.ctl.json(*create)
    sealing(checks, site, repository, first)
    restores(checks, site, source, repository)
    for _ in range(2):
        client(source).put(b"more", os.urandom(8))
        site.ctl.ok(*create)
    damage(checks, site, repository, source, first)
    quorum_loss(checks, site, source)
    from_etcd(checks, site)


if __name__ == "__main__":
    support.main("Sealed recovery points", run)
