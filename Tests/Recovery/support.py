"""What the recovery tests share."""

import argparse
import json
import shutil
import sys
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import backups, etcd, processes
from lib.checks import Checks
from lib.cluster import LocalCluster
from lib.spinectl import Spinectl


class Site:
    """A scratch directory with the recovery team's identity."""

    def __init__(self, folder, binaries):
        self.folder, self.binaries, self.count = folder, binaries, 0
        self.ctl = Spinectl(binaries)
        self.identity_file = folder / "identity.txt"
        self.recipient = backups.make_identity(self.identity_file)
        self.identity = ["--identity", self.identity_file]

    def path(self, name):
        self.count += 1
        return self.folder / f"{name}-{self.count}"

    def cluster(self, nodes=1, start=True, **options):
        cluster = LocalCluster(self.path("cluster"), self.binaries / "spined", nodes=nodes, **options)
        if start:
            cluster.start()
            cluster.wait_serving()
        return cluster

    def copy(self, repository):
        return Path(shutil.copytree(repository, self.path("copy")))

    @contextmanager
    def restored(self, source, *words, nodes=1, ctl=None):
        """A cluster that was restored offline."""
        cluster = self.cluster(nodes, start=False)
        directories = [word for node in cluster.nodes for word in ("--data-dir", node.data)]
        cluster.result = (ctl or self.ctl).json("snapshot", "restore", source, *self.identity, *words, *directories)
        cluster.start()
        try:
            cluster.wait_serving()
            yield cluster
        finally:
            cluster.kill()


def client(cluster, keyspace=None, node=0):
    return etcd.Client(cluster.nodes[node].endpoint, keyspace)


def records(cluster, keyspace=None, node=0, revision=0):
    connection = client(cluster, keyspace, node)
    found = {kv["key"]: kv for kv in connection.all(revision=revision)}
    connection.close()
    return found


def values(cluster, keyspace=None):
    return {key: kv["value"] for key, kv in records(cluster, keyspace).items()}


def manifests(repository):
    return sorted((repository / "manifests").glob("*.json"))


def content(manifest):
    return json.loads(manifest.read_text())["content"]


def main(title, run):
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks(title)
    with processes.scratch() as folder:
        run(checks, Site(Path(folder), binaries))
    checks.finish()
