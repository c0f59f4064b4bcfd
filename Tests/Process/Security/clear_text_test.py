"""No command drops encryption or records unless it says so (docs/operations/encryption.md, "Copies")."""

import secrets
from types import SimpleNamespace

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import backups, fhir

ALLOW = "--allow-unencrypted"
TEXT = "penicillin"


def has_text(folder):
    return any(path.is_file() and path.name != "reserve" and TEXT.encode() in path.read_bytes() for path in folder.rglob("*"))


def is_encrypted(cluster):
    return {row["name"]: row["value"] for row in cluster.json("settings")["settings"]}["encryption"] == "on"


def encrypted(clusters):
    key = clusters.folder / f"key-{secrets.token_hex(4)}"
    key.write_text(secrets.token_hex(32))
    cluster = clusters.new(nodes=1, sandbox=False)
    cluster.key = cluster.extra[cluster.nodes[0].name] = ["--encryption-key-file", key]
    cluster.serve()
    eventually("the setting", lambda: is_encrypted(cluster))
    return cluster


def refused_start(cluster, node):
    assert node.process.wait(60) == 1
    assert "the cluster is encrypted at rest" in log(node).splitlines()[-1]


@pytest.fixture(scope="module")
def source(module_clusters):
    """An encrypted cluster and its sealed point."""
    cluster, folder = encrypted(module_clusters), module_clusters.folder
    cluster.ok("put", "allergy", TEXT)
    cluster.ok("backup", "create", folder / "sealed", "--recipient", backups.make_identity(folder / "identity"))
    return SimpleNamespace(cluster=cluster, restore=["backup", "restore", folder / "sealed", "--identity", folder / "identity", "--latest"])


def test_a_clear_text_point_needs_the_flag(source, folder):
    for words in ([], ["--stale"]):
        source.cluster.refuses("backup", "create", folder / "point", *words, saying=ALLOW)
        assert not (folder / "point").exists()
    source.cluster.ok("backup", "create", folder / "point", ALLOW)
    assert (folder / "point" / "manifest.json").exists()


def test_an_etcd_snapshot_needs_the_flag(source, folder):
    file = folder / "etcd.db"
    assert "encrypted at rest" in source.cluster.etcdctl("snapshot", "save", file, code=None)
    source.cluster.refuses("backup", "export-etcd", file, saying=ALLOW)
    assert not file.exists() and not has_text(folder)
    source.cluster.ok("backup", "export-etcd", file, ALLOW)
    assert has_text(folder) and file.stat().st_mode & 0o077 == 0


def test_an_offline_restore_needs_a_key_or_the_flag(source, clusters, spinectl):
    target = clusters.new(nodes=1, sandbox=False)
    restore = [*source.restore, "--data-dir", target.nodes[0].data]
    spinectl.fails(*restore, saying=ALLOW)
    assert not target.nodes[0].data.exists()
    spinectl.ok(*restore, ALLOW)
    target.serve().restart(target.nodes[0])
    assert TEXT in target.ok("get", "allergy") and not is_encrypted(target)


def test_online_restores_and_mirrors_need_keys_or_the_flag(source, clusters):
    clear, keyed = clusters.serving(nodes=1, sandbox=False), encrypted(clusters)
    mirror = ["mirror", "start", "--from", source.cluster.nodes[0].client, "--from-keyspace", "default", "--keyspace", "copy", "--until-caught-up"]
    for words in (source.restore, [*source.restore, "--keyspace", "default", "--as", "other"]):
        clear.refuses(*words, saying=ALLOW)
    assert not has_text(clear.folder)
    for target, flags in ((clear, [ALLOW]), (keyed, [])):
        target.ok(*source.restore, *flags)
        target.ok("keyspace", "create", "copy", "--replicas", 1)
        if flags:
            target.refuses(*mirror, saying=ALLOW)
        target.ok(*mirror, *flags)
        target.restart(target.nodes[0])
        assert TEXT in target.ok("get", "allergy") and has_text(target.folder) == (target is clear)


def test_a_member_without_a_key_needs_the_flag(clusters, spinectl):
    cluster = encrypted(clusters)
    cluster.ok("put", "allergy", TEXT)
    with check("it does not join"):
        node = cluster.add_storage("z2")
        refused_start(cluster, node)
        assert not node.data.exists()
    with check("it joins with the flag, and is reported"):
        cluster.extra[node.name] = [ALLOW]
        cluster.serve([node])
        eventually("the finding", lambda: "in clear text" in cluster.run("doctor").stdout)
    with check("it does not restart without the flag"):
        cluster.stop([node])
        cluster.extra[node.name] = []
        cluster.start([node])
        refused_start(cluster, node)
    with check("a survivor is not copied in clear text"):
        cluster.stop()
        create = ["backup", "create", clusters.folder / "point", "--data-dir", cluster.nodes[0].data, *cluster.key]
        spinectl.fails(*create, saying=ALLOW)
        assert not (clusters.folder / "point").exists()
        spinectl.ok(*create, ALLOW)


def test_an_etcd_snapshot_is_refused_while_other_keyspaces_have_records(clusters, spinectl):
    cluster, folder = clusters.serving(nodes=1, sandbox=False), clusters.folder
    cluster.ok("put", "allergy", TEXT)
    cluster.ok("keyspace", "create", "empty", "--replicas", 1)
    cluster.etcdctl("snapshot", "save", folder / "whole.db")
    cluster.ok("keyspace", "create", "people", "--replicas", 1, "--sharded", "--split-at", "m")
    cluster.ok("put", "--keyspace", "people", "z", "1")
    assert "records of people;" in cluster.etcdctl("snapshot", "save", folder / "part.db", code=None)
    assert fhir.Server(cluster.nodes[0].fhir).put("Patient/a", {"resourceType": "Patient", "id": "a"}).status == 201
    said = cluster.etcdctl("snapshot", "save", folder / "part.db", code=None)
    assert "records of fhir, people;" in said and "spinectl backup create" in said and not (folder / "part.db").exists()
    with check("one keyspace is exported on request"):
        for keyspace, text in (("default", TEXT), ("fhir", "Patient/a")):
            file = folder / f"{keyspace}.db"
            cluster.ok("backup", "export-etcd", file, "--keyspace", keyspace)
            spinectl.ok("backup", "verify", file)
            assert text.encode() in file.read_bytes()
        cluster.refuses("backup", "export-etcd", file, saying="exists")
