"""What the recovery tests share."""

import base64
import json
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

from lib import backups, etcd
from lib.spinectl import Spinectl

BUCKET = "locked"


class Site:
    """A scratch directory with the recovery team's identity."""

    def __init__(self, clusters):
        self.clusters, self.folder, self.binaries, self.count = clusters, clusters.folder, clusters.binaries, 0
        self.ctl = Spinectl(self.binaries)
        self.identity_file = self.folder / "identity.txt"
        self.recipient = backups.make_identity(self.identity_file)
        self.identity = ["--identity", self.identity_file]

    def path(self, name):
        self.count += 1
        return self.folder / f"{name}-{self.count}"

    def cluster(self, nodes=1, **options):
        return self.clusters.serving(nodes=nodes, **options)

    def copy(self, repository):
        return Path(shutil.copytree(repository, self.path("copy"), ignore=shutil.ignore_patterns(".partial-*")))

    @contextmanager
    def restored(self, source, *words, nodes=1, ctl=None, **options):
        """A cluster that was restored offline."""
        cluster = self.clusters.new(nodes=nodes, **options)
        directories = [word for node in cluster.nodes for word in ("--data-dir", node.data)]
        (ctl or self.ctl).json("backup", "restore", source, *self.identity, *words, *directories)
        cluster.start()
        try:
            cluster.wait_serving()
            yield cluster
            cluster.assert_running()
        finally:
            cluster.kill()


def client(cluster, keyspace=None, node=0):
    return etcd.Client(cluster.nodes[node].endpoint, keyspace)


def records(cluster, keyspace=None, node=0, revision=0):
    connection = client(cluster, keyspace, node)
    # A restore adds holds and marks, which are no part of the backup.
    found = {kv["key"]: kv for kv in connection.all(revision=revision) if not kv["key"].startswith(b"$hold")}
    connection.close()
    return found


def values(cluster, keyspace=None):
    return {key: kv["value"] for key, kv in records(cluster, keyspace).items()}


def manifests(repository):
    return sorted((repository / "manifests").glob("*.json"))


def content(manifest):
    return json.loads(manifest.read_text())["content"]


def covered_by_group(manifest):
    """A group whose upload misses a segment states an earlier time than its manifest, also when it is only slow."""
    stated = content(manifest)
    groups = {group["name"]: group for group in stated["keyspaces"]}
    if "unchanged" in stated:
        table = json.loads(subprocess.check_output(["zstd", "-d"], input=base64.b64decode(stated["unchanged"]["zstd"])))
        groups |= zip(table["names"], (table["templates"][number - 1] for number in table["order"] if number), strict=True)
    return {name: group.get("covered", stated["covered"]) for name, group in groups.items()}


def complete(manifest):
    """The time through which all groups are archived."""
    return min(covered_by_group(manifest).values())


def moment():
    """A time that is apart from the writes before and after it, whichever member's clock stamps them."""
    time.sleep(0.05)
    taken = backups.now()
    time.sleep(0.05)
    return taken


def versions(server, prefix):
    """Of the objects in S3."""
    return server.client().list_object_versions(Bucket=BUCKET, Prefix=prefix).get("Versions", [])
