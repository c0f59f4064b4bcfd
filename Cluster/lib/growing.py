"""A local cluster whose members change as an operator changes them: with etcdctl (docs/operations/membership.md)."""

import json
import os
import re
import subprocess

from . import processes
from .cluster import LocalCluster, Node, http_get

PATIENCE = 60  # seconds for what takes one on a quiet machine
FOUNDERS = 3


class GrowingCluster(LocalCluster):
    """One that grows: whoever is added is started as `etcdctl member add` said."""

    def __init__(self, folder, server, base_port, token="members", flags=()):
        super().__init__(folder, server, nodes=FOUNDERS, base_port=base_port, token=token, flags=flags)
        self.founders = list(self.nodes)
        self.base_port = base_port
        self.made = FOUNDERS
        self.joining = {}  # name -> what --initial-cluster is to be

    def new_node(self, like=None):
        """A node with ports of its own, or with those of another one, whose place it takes."""
        self.made += 1
        number = self.made
        port = like.client_port if like else self.base_port + 10 * (number - 1)
        name = f"n{number}"
        node = Node(name, f"z{number}", port, port + 1, port + 2, self.folder / name)
        node.data = node.folder / "data"
        return node

    def command(self, node):
        words = super().command(node)
        cluster, state = self.joining.get(node.name) or (
            ",".join(f"{n.name}={n.peer}" for n in self.founders), "new")
        words[words.index("--initial-cluster") + 1] = cluster
        words[words.index("--initial-cluster-state") + 1] = state
        return words

    def ctl(self, *words, at=None, code=0, patience=20):
        """etcdctl at one member; what it printed, or the error's text without the client's log."""
        endpoints = ",".join(node.endpoint for node in (at or self.nodes))
        result = subprocess.run(
            ["etcdctl", "--endpoints", endpoints, f"--command-timeout={patience}s", *words],
            capture_output=True, text=True, timeout=patience + 10,
            env={**os.environ, "ETCDCTL_API": "3"})
        errors = "\n".join(
            line for line in result.stderr.splitlines() if not line.startswith('{"level"'))
        assert code is None or result.returncode == code, f"{words}: {result}"
        return result.stdout if result.returncode == 0 else errors.strip()

    def add(self, node, *flags):
        """`member add`, and what it prints for the new member's start."""
        said = self.ctl("member", "add", node.name, f"--peer-urls={node.peer}", *flags)
        settings = dict(re.findall(r'^ETCD_(\w+)="(.*)"$', said, re.M))
        assert settings["NAME"] == node.name and settings["INITIAL_CLUSTER_STATE"] == "existing"
        self.joining[node.name] = (settings["INITIAL_CLUSTER"], "existing")
        self.nodes.append(node)
        return re.match(r"Member\s+(\w+) added", said)[1]

    def members(self, at=None):
        """peer URL -> (id, name, is learner)"""
        said = json.loads(self.ctl("member", "list", "-w", "json", at=at))
        return {m["peerURLs"][0]: (f"{m['ID']:x}", m.get("name", ""), m.get("isLearner", False))
                for m in said["members"]}

    def wait_started(self):
        """Until all have told group 0 their names: before that etcd's rules count them as absent."""
        self.wait_serving()
        processes.wait_until("names of all members", lambda: all(
            name for _, name, _ in self.members().values()), PATIENCE)

    def wait_voting(self, node):
        """Until a member that was added takes part in decisions about records."""
        self.wait_serving([node], PATIENCE)
        processes.wait_until("its vote", lambda: 'etcd_server_is_learner{keyspace="default"} 0' in http_get(
            f"{node.client}/metrics", 5).decode(), PATIENCE)

    def id_of(self, node):
        return self.members()[node.peer][0]


def in_sync(cluster, member):
    """Promotes a learner as soon as it has caught up."""
    def promoted():
        said = cluster.ctl("member", "promote", member, code=None)
        assert "promoted" in said or "in sync with leader" in said, said
        return "promoted" in said
    processes.wait_until("promotion", promoted, PATIENCE, pause=0.2)
