"""The cluster of the process tests: members that join, restart with other flags or programs, and their clients."""

import os
import re
import shlex
import subprocess
from collections import defaultdict

import grpc
import pytest
from lib import etcd, fhir, records, reindexing
from lib.cluster import LocalCluster, Node, free_base_port
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

from Harness.calls import eventually

MEMBERS_MAX = 9
PARTITIONED = "fhir-parts"
BASES = ["fhir", PARTITIONED]
# For suites that run on partitions only with --full.
LONG_BASES = ["fhir", pytest.param(PARTITIONED, marks=pytest.mark.full)]


def log(node):
    return (node.folder / "log").read_text(errors="replace")


class Cluster(LocalCluster):
    """Options are those of `LocalCluster`. With `secure`, clients show the certificate of `user`.
    Members of this build get `--sandbox`, unless `sandbox` is false, because most tests send unsigned orders.

    These take effect at a member's next start, by its name:
    programs: another server, such as a release's.
    extra: flags that are added.
    changed: flag -> the value that replaces the usual one.
    """

    def __init__(self, folder, binaries, nodes=3, user="client", sandbox=True, **options):
        options.setdefault("base_port", free_base_port(max(nodes, MEMBERS_MAX)))
        super().__init__(folder, binaries / "spined", nodes=nodes, sandbox=sandbox, **options)
        self.binaries, self.user = binaries, user
        self.founders, self.made = list(self.nodes), nodes
        self.programs, self.extra, self.changed = {}, defaultdict(list), defaultdict(dict)
        self.printed, self.ids, self.clients = {}, {}, {}

    def command(self, node):
        if node.name in self.printed:
            # No other flag says who the member is.
            words = [*self.wrap(node), self.server, "--data-dir", node.data, "--listen-client-urls", node.client,
                     "--listen-peer-urls", node.peer, "--listen-fhir-urls", node.fhir.rpartition("/")[0],
                     *self.printed[node.name], *(self.security(node) if self.secure else []),
                     *(["--sandbox"] if self.sandbox else []), *self.flags]
        else:
            words = super().command(node)
            words[words.index("--initial-cluster") + 1] = ",".join(f"{n.name}={n.peer}" for n in self.founders)
        for flag, value in self.changed[node.name].items():
            words[words.index(flag) + 1] = value
        words[words.index(self.server)] = self.programs.get(node.name, self.server)
        if self.sandbox and node.name in self.programs:
            words.remove("--sandbox")
        return [*words, *self.extra[node.name]]

    def serve(self, only=None):
        self.start(only)
        self.wait_serving(only)
        return self

    def serves(self, node):
        """`metadata` needs no partition, and `$reindex` needs all."""
        return super().serves(node) and (node.base != PARTITIONED or bool(reindexing.progress(fhir.Server(node.fhir))))

    def use_base(self, base, token=None):
        """Makes `node.fhir` name one of `BASES`."""
        if base == PARTITIONED:
            self.ok("keyspace", "create", base, "--partitions", 4, "--replicas", 1 if len(self.nodes) < 3 else 3)
            for node in self.nodes:
                node.base = base
                reindexing.wait_complete(fhir.Server(node.fhir, token=token), 60)
        return self

    def restart(self, node):
        assert not self.stop([node]), f"{node.name} had to be killed"
        self.serve([node])

    def assert_running(self):
        """Every member that the test has not stopped."""
        for node in self.nodes:
            assert node.process is None or node.running(), f"{node.name} exited with {node.process.returncode}"

    def leader(self, keyspace=None):
        """Of a cluster without TLS."""
        return eventually("a leader", lambda: etcd.leader_of([n for n in self.nodes if n.running()], keyspace=keyspace))

    def new_node(self, zone=None, like=None):
        """Not yet a member. It has ports of its own, or those of the node whose place it takes."""
        self.made += 1
        name, first = f"n{self.made}", self.founders[0]
        port = like.client_port if like else first.client_port + 10 * (self.made - 1)
        folder = self.folder / name
        return Node(name, zone or f"z{self.made}", port, port + 1, port + 2, folder, folder / "data", first.scheme)

    def join(self, node, options):
        """Starts a node with the options that `spinectl member add` printed, without waiting for it."""
        self.printed[node.name] = shlex.split(" ".join(options))
        if node not in self.nodes:
            self.nodes.append(node)
        self.start([node])

    def add_storage(self, zone):
        node = self.new_node(zone)
        added = self.json("member", "add", node.name, "--storage", "--peer-urls", node.peer, "--zone", zone)
        self.ids[node.name] = added["id"]
        self.join(node, added["options"])
        return node

    def add_with_etcdctl(self, node, *flags):
        """Returns the member's ID. The node will start as etcdctl said."""
        said = self.etcdctl("member", "add", node.name, f"--peer-urls={node.peer}", *flags)
        settings = dict(re.findall(r'^ETCD_(\w+)="(.*)"$', said, re.MULTILINE))
        assert settings["NAME"] == node.name and settings["INITIAL_CLUSTER_STATE"] == "existing"
        self.changed[node.name] |= {"--initial-cluster": settings["INITIAL_CLUSTER"], "--initial-cluster-state": "existing"}
        self.nodes.append(node)
        return re.match(r"Member\s+(\w+) added", said)[1]

    def options(self, at=None, user=None):
        """How spinectl and etcdctl reach a node, a list of nodes, or all that run."""
        nodes = [at] if isinstance(at, Node) else at or [node for node in self.nodes if node.running()] or self.nodes
        words = ["--endpoints", ",".join(node.client for node in nodes)]
        tls, user = self.certificates, user or self.user
        return words + (["--cacert", tls / "ca.pem", "--cert", tls / f"{user}.pem", "--key", tls / f"{user}-key.pem"]
                        if self.secure else [])

    def ctl(self, at=None, user=None, environment=None):
        return Spinectl(self.binaries, environment, lambda: [*self.options(at, user), "--timeout", "30"])

    def run(self, *words, at=None, user=None, **named):
        return self.ctl(at, user).run(*words, **named)

    def ok(self, *words, at=None, user=None, **named):
        """What spinectl prints."""
        return self.ctl(at, user).ok(*words, **named).stdout

    def json(self, *words, at=None, user=None):
        return self.ctl(at, user).json(*words)

    def refuses(self, *words, saying, at=None, user=None):
        return self.ctl(at, user).fails(*words, saying=saying)

    def etcdctl(self, *words, at=None, user=None, code=0, seconds=20):
        """What it printed, or the error's text without the client's log. `code=None` accepts any exit code."""
        result = subprocess.run(
            ["etcdctl", *self.options(at, user), f"--dial-timeout={seconds}s", f"--command-timeout={seconds}s", *words],
            capture_output=True, text=True, timeout=2 * seconds + 10, env=os.environ | {"ETCDCTL_API": "3"}, check=False)
        assert code is None or result.returncode == code, result
        errors = [line for line in result.stderr.splitlines() if not line.startswith('{"level"')]
        return result.stdout if result.returncode == 0 else "\n".join(errors).strip()

    def connect(self, node=None, keyspace=None, user=None, token=None):
        """A new connection for the etcd and records APIs."""
        node, user = node or self.nodes[0], user or self.user
        client = records.Client(node.endpoint, keyspace)
        if self.secure:
            client.close()
            files = [(self.certificates / f"{name}.pem").read_bytes() for name in ("ca", f"{user}-key", user)]
            client.channel = grpc.secure_channel(node.endpoint, grpc.ssl_channel_credentials(*files), options=[
                ("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)])
        client.metadata = (client.metadata or []) + ([("token", token)] if token else [])
        return client

    def client(self, node=None, keyspace=None):
        """A connection that is kept."""
        node = node or self.nodes[0]
        if (node.name, keyspace) not in self.clients:
            self.clients[node.name, keyspace] = self.connect(node, keyspace)
        return self.clients[node.name, keyspace]


class Clusters:
    """Makes clusters in a folder. At its end it kills them, and fails if a server has crashed."""

    def __init__(self, folder, binaries):
        self.folder, self.binaries, self.made = folder, binaries, []

    def new(self, kind=Cluster, **options):
        """Not started. `kind` is any class that takes a folder and the binaries, such as `SecuredCluster`.

        That one is a sandbox too, unless `sandbox` is false.
        """
        if kind is SecuredCluster:
            options.setdefault("sandbox", True)
        folder = self.folder / f"cluster-{len(self.made) + 1}"
        folder.mkdir()
        self.made.append(kind(folder, self.binaries, **options))
        return self.made[-1]

    def serving(self, kind=Cluster, **options):
        cluster = self.new(kind, **options)
        cluster.start()
        cluster.wait_serving()
        return cluster

    def __enter__(self):
        return self

    def __exit__(self, *_):
        # Tests send SIGKILL and SIGTERM themselves, and some expect a server to refuse its start with an exit code.
        crashed = [f"{node.folder} ended with signal {-node.process.returncode}"
                   for cluster in self.made for node in cluster.nodes
                   if node.process is not None and (node.process.poll() or 0) < 0 and node.process.returncode not in (-9, -15)]
        logs = [node.log_tail(60) for cluster in self.made for node in cluster.nodes
                if any(str(node.folder) in line for line in crashed)]
        for cluster in self.made:
            cluster.kill()
        assert not crashed, "\n".join([*crashed, *logs])
