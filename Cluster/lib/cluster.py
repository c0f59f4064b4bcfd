"""A cluster of servers on this machine: `spined`, or Debian's `etcd` to compare with."""

import json
import os
import secrets
import shutil
import signal
import socket
import ssl
import threading
import time
import urllib.request
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from . import processes
from .certificates import Authority

HOST = "127.0.0.1"
SERVING_SECONDS = 90  # how long a cluster may take to elect a leader and answer on every node
# Each node's first port. It looks free until its server starts, and while that is stopped.
HANDED_OUT: deque[int] = deque(maxlen=400)
HANDING_OUT = threading.Lock()
# The stored clusters in Tests/Fixtures have these in their data.
FIXTURE_PORTS = (23800, 23810, 23820, 25800, 25810, 25820)


class ClusterError(Exception):
    """One clear line for whoever runs the script."""


@dataclass
class Node:
    name: str
    zone: str
    client_port: int
    peer_port: int
    fhir_port: int
    folder: Path
    data: Path = None
    scheme: str = "http"
    pid: int = None
    process: object = field(default=None, repr=False)
    base: str = "fhir"

    @property
    def client(self):
        return f"{self.scheme}://{HOST}:{self.client_port}"

    @property
    def peer(self):
        return f"{self.scheme}://{HOST}:{self.peer_port}"

    @property
    def fhir(self):
        return f"{self.scheme}://{HOST}:{self.fhir_port}/{self.base}"

    @property
    def endpoint(self):
        return f"{HOST}:{self.client_port}"

    @property
    def ports(self):
        return {"client": self.client_port, "peer": self.peer_port, "FHIR": self.fhir_port}

    def running(self):
        if self.process is not None:
            return self.process.poll() is None
        return self.pid is not None and processes.is_running(self.pid, self.data)

    def log_tail(self, lines=5):
        try:
            return "\n".join((self.folder / "log").read_text(errors="replace").splitlines()[-lines:])
        except OSError:
            return ""


class LocalCluster:
    """Nodes n1… in zones z1…, each with a folder that holds its data, `log` and `pid`.

    owned: the processes end with this script; otherwise they stay until `down`.
    wrap: per node, words put before the server's command line (a tracer).
    data_root: per node, where its data goes when not in its folder (a mounted file system).
    secure: TLS on every port, mutual, with certificates of authorities in `folder`/tls: one for clients
        and servers, and one for members among each other.
    sandbox: `--sandbox`, so that orders need no signature and the clinical rules only warn.
    """

    def __init__(self, folder, server, nodes=3, base_port=None, token=None, owned=True,
                 wrap=lambda node: [], data_root=lambda node: node.folder, flags=(), secure=False, sandbox=False):
        self.folder = Path(folder).resolve()
        self.server = Path(server)
        self.is_etcd = self.server.name == "etcd"
        self.token = token or f"local-{secrets.token_hex(8)}"
        self.owned = owned
        self.wrap = wrap
        self.flags = list(flags)
        self.secure = secure
        self.sandbox = sandbox
        self.certificates = self.folder / "tls"
        base_port = base_port or free_base_port(nodes)
        self.nodes = []
        for i in range(nodes):
            node = Node(f"n{i + 1}", f"z{i + 1}", base_port + 10 * i, base_port + 10 * i + 1,
                        base_port + 10 * i + 2, self.folder / f"n{i + 1}")
            node.data = data_root(node) / "data"
            node.scheme = "https" if secure else "http"
            self.nodes.append(node)

    @property
    def endpoints(self):
        return [node.endpoint for node in self.nodes]

    def command(self, node):
        peers = ",".join(f"{n.name}={n.peer}" for n in self.nodes)
        words = [
            self.server, "--name", node.name, "--data-dir", node.data,
            "--listen-client-urls", node.client, "--advertise-client-urls", node.client,
            "--listen-peer-urls", node.peer, "--initial-advertise-peer-urls", node.peer,
            "--initial-cluster", peers, "--initial-cluster-state", "new",
            "--initial-cluster-token", self.token]
        if not self.is_etcd:
            words += ["--zone", node.zone, "--listen-fhir-urls", f"{node.scheme}://{HOST}:{node.fhir_port}"]
        if self.secure:
            words += self.security(node)
        if self.sandbox and not self.is_etcd:
            words.append("--sandbox")
        return [*self.wrap(node), *words, *self.flags]

    def security(self, node):
        """etcd's flags for TLS, for clients and for peers alike."""
        words = []
        for prefix, authority, name in (("--", "ca", node.name),
                                        ("--peer-", "peer-ca", f"peer-{node.name}")):
            words += [f"{prefix}cert-file", self.certificates / f"{name}.pem",
                      f"{prefix}key-file", self.certificates / f"{name}-key.pem",
                      f"{prefix}trusted-ca-file", self.certificates / f"{authority}.pem",
                      f"{prefix}client-cert-auth"]
        return words

    def make_certificates(self):
        """Two for each node and one for clients, unless they are there."""
        names = [n.name for n in self.nodes]
        for authority, wanted in (("ca", [*names, "client"]),
                                  ("peer-ca", [f"peer-{name}" for name in names])):
            signer = Authority(self.certificates, authority)
            for name in wanted:
                if not (self.certificates / f"{name}.pem").exists():
                    signer.issue(name)

    def prepare(self):
        """Makes the files that the nodes' flags name."""
        if self.secure:
            self.make_certificates()

    def get(self, url, timeout):
        return http_get(url, timeout, self.certificates if self.secure else None)

    def start(self, only=None):
        """Starts the nodes that are not running (or those of `only`); returns them."""
        chosen = [n for n in (only or self.nodes) if not n.running()]
        for node in chosen:
            for purpose, port in node.ports.items():
                if port_in_use(port):
                    raise ClusterError(
                        f"port {port} ({purpose} port of {node.name}) is in use: "
                        "stop the process that uses it, or choose another --base-port")
        self.prepare()
        # Each node would otherwise size its cache for the whole machine.
        share = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // max(1, len(self.nodes))
        environment = {"SPINED_MEMORY_BYTES": str(share), **os.environ}
        for node in chosen:
            node.folder.mkdir(parents=True, exist_ok=True)
            log = node.folder / "log"
            if self.owned:
                node.process = processes.start_owned(self.command(node), log, environment)
            else:
                node.process = processes.start_detached(self.command(node), log, environment)
            node.pid = node.process.pid
            (node.folder / "pid").write_text(f"{node.pid}\n")
        return chosen

    def wait_serving(self, only=None, seconds=SERVING_SECONDS):
        """Until every node answers a linearizable read (/health makes one) and serves FHIR."""
        deadline = time.monotonic() + seconds
        chosen = only or self.nodes
        for node in chosen:
            while not self.serves(node):
                for ended in (n for n in chosen if not n.running()):
                    raise ClusterError(f"{ended.name} ended; its log says:\n{ended.log_tail()}")
                if time.monotonic() > deadline:
                    raise ClusterError(f"{node.name} does not serve after {seconds} s; its log "
                                       f"({node.folder / 'log'}) ends:\n{node.log_tail()}")
                time.sleep(0.1)

    def serves(self, node):
        try:
            health = json.loads(self.get(f"{node.client}/health", 3))
            if str(health.get("health")).lower() != "true":
                return False
            # The whole capability statement would make the server compile every search parameter.
            return self.is_etcd or bool(self.get(f"{node.fhir}/metadata?mode=terminology", 3))
        except (OSError, ValueError):
            return False

    def stop(self, only=None):
        """SIGTERM and wait; returns the names of those that had to be killed."""
        chosen = [n for n in (only or self.nodes) if n.running()]
        for node in chosen:
            signal_node(node, signal.SIGTERM)
        stubborn = []
        for node in chosen:
            try:
                processes.wait_until("stop", lambda: not node.running(), 20)
            except TimeoutError:
                stubborn.append(node.name)
                signal_node(node, signal.SIGKILL)
                processes.wait_until("kill", lambda: not node.running(), 10)
        for node in only or self.nodes:
            forget(node)
        return stubborn

    def kill(self, only=None):
        """kill -9, as a crash of the process."""
        for node in only or self.nodes:
            if node.running():
                signal_node(node, signal.SIGKILL)
        for node in only or self.nodes:
            processes.wait_until("kill", lambda: not node.running(), 10)
            forget(node)

    def delete(self):
        for node in self.nodes:
            shutil.rmtree(node.folder, ignore_errors=True)

    def write_endpoints(self):
        rows = [
            {"name": n.name, "zone": n.zone, "client": n.client, "peer": n.peer, "fhir": n.fhir,
             "metrics": f"{n.client}/metrics", "pid": n.pid if n.running() else None}
            for n in self.nodes]
        temporary = self.folder / "endpoints.json.new"
        temporary.write_text(json.dumps(rows, indent=2) + "\n")
        temporary.replace(self.folder / "endpoints.json")


def signal_node(node, number):
    try:
        os.kill(node.pid, number)
    except ProcessLookupError:
        return
    if number == signal.SIGSTOP:
        # The other threads go on responding until one has taken the signal. A thread that waits for a disk may not stop.
        with suppress(TimeoutError):
            processes.wait_until("the pause", lambda: _is_paused(node.pid), 2, pause=0.001)


def _is_paused(pid: int) -> bool:
    for path in Path(f"/proc/{pid}/task").glob("*/stat"):
        with suppress(OSError):
            if path.read_text().rpartition(") ")[2][:1] not in "TtZ":
                return False
    return True


def forget(node):
    if node.process is not None:
        node.process.wait(10)
    node.process = None
    node.pid = None
    (node.folder / "pid").unlink(missing_ok=True)


def port_in_use(port):
    with socket.socket() as probe:
        # As servers do: a connection in TIME_WAIT does not hold the port.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
            return False
        except OSError:
            return True


def free_base_port(nodes):
    """A base port below the ephemeral range whose node ports are all free now, and were not handed out lately."""
    for _ in range(200):
        base = 12000 + secrets.randbelow(1800) * 10
        firsts = range(base, base + 10 * nodes, 10)
        with HANDING_OUT:
            if not any(first in HANDED_OUT or first in FIXTURE_PORTS or port_in_use(first + k) for first in firsts for k in range(3)):
                HANDED_OUT.extend(firsts)
                return base
    raise ClusterError("no free ports between 12000 and 30000")


def http_get(url, timeout, certificates=None):
    """certificates: a folder with ca.pem, client.pem and client-key.pem, for https."""
    # A proxy in the environment is not for loopback.
    handlers = [urllib.request.ProxyHandler({})]
    if certificates is not None:
        context = ssl.create_default_context(cafile=certificates / "ca.pem")
        context.load_cert_chain(certificates / "client.pem", certificates / "client-key.pem")
        handlers.append(urllib.request.HTTPSHandler(context=context))
    with urllib.request.build_opener(*handlers).open(url, timeout=timeout) as response:
        return response.read()
