"""The cluster of the national benchmark: three zones with every protection on, the proof of each, and its restore."""

import re
import ssl
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
from lib import backups, etcd, fhir, processes, recovery
from lib.cluster import ClusterError, Node
from lib.loading import Wrong
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

from . import http_load, open_load, stores
from .national_requests import SCOPES

# The default of `backup enable`.
ARCHIVE_SECONDS = 5
# Only bound a hang.
WAIT_SECONDS_MAX = 3600
TOKEN_SECONDS = 86_400
# Every loaded patient has this text.
CLEAR_TEXT = b"fhir.nhs.uk/Id/nhs-number"


class NationalCluster(SecuredCluster):
    def __init__(self, folder: Path, binaries: Path) -> None:
        super().__init__(folder, binaries)
        self.prepare()
        self.tls = ssl.create_default_context(cafile=self.certificates / "ca.pem")
        self.tokens = {caller: self.fhir_token(scope, caller, TOKEN_SECONDS) for caller, scope in SCOPES.items()}
        self.root = Spinectl(binaries, self.ctl("root").environment, lambda: self.connection)
        self.repository, self.identity = self.folder / "repository", self.secrets / "identity.txt"
        by_port = {node.fhir_port: node for node in self.nodes}
        self.target = open_load.Target(list(by_port), self.tls, lambda port: self.serves(by_port[port]))

    def serve(self) -> None:
        """Starts the members that are down, and waits until all can search."""
        self.start()
        self.wait_serving(seconds=WAIT_SECONDS_MAX)
        processes.wait_until("the search index", lambda: all(self.metrics("spine_fhir_index_ready")), WAIT_SECONDS_MAX, 0.2)

    def protect(self) -> None:
        """Adds what needs a serving cluster: authentication, auditing, a recovery point and the archive."""
        self.enable_access_control({}, auditing="all", limits=False, two_person=False)
        self.root.ok("backup", "enable", "--repository", self.repository, "--recipient", backups.make_identity(self.identity),
                     "--archive-interval", f"{ARCHIVE_SECONDS}s")
        self.wait_archived()

    def wait_archived(self) -> Any:
        ctl = Spinectl(self.binaries, self.root.environment, lambda: ["--cacert", self.certificates / "ca.pem"])
        return backups.wait_archived(ctl, self, WAIT_SECONDS_MAX)

    def metrics(self, name: str) -> list[float]:
        """Of each member; 0 where it is absent."""
        pages = [self.get(f"{node.client}/metrics", 60).decode() for node in self.nodes]
        return [float(match[1]) if (match := re.search(rf"^{name} (\S+)$", page, re.MULTILINE)) else 0 for page in pages]

    def cpu(self) -> float:
        """From each process's CPU clock, as clock_getcpuclockid(3) names it. /proc counts in 10 ms, which is too coarse."""
        return sum(time.clock_gettime(~node.pid << 3 | 2) for node in self.nodes)

    def cpu_at_rest(self) -> float:
        stores.cpu_at_rest(self.nodes, "spined")
        return self.cpu()

    def client(self, node: Node, keyspace: str | None) -> Any:
        credentials = grpc.ssl_channel_credentials((self.certificates / "ca.pem").read_bytes())
        client = etcd.Client(node.endpoint, keyspace, grpc.secure_channel(node.endpoint, credentials, [
            ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", 64 << 20)]))
        client.metadata = [*(client.metadata or []), ("token", self.login("root"))]
        return client

    def fhir_leader(self) -> Node:
        def find() -> Node | None:
            for node in self.nodes:
                with closing(self.client(node, "fhir")) as client:
                    status = client.status(60)
                if status["leader"] == status["header"]["member_id"]:
                    return node
            return None

        leader: Node = processes.wait_until("a leader of fhir", find, 60)
        return leader

    def audit_entries(self) -> int:
        return int(self.root.json("audit", "status")["entries"])

    def verify_protections(self, requests: int, audit_entries: int, read_number: str) -> dict[str, str]:
        """The evidence for each protection. Raises if one is off.

        Since the log had `audit_entries`, so many `requests` were sent, among them a PDS read of `read_number`.
        """
        findings = {"three zones": self._zones(), "TLS": self._tls(), "JWTs": self._tokens(),
                    "auditing of reads": self._auditing(requests, audit_entries, read_number),
                    "encryption at rest": self._encryption(), "the archive": self._archive()}
        for name, (is_on, evidence) in findings.items():
            if not is_on:
                raise ClusterError(f"the benchmark needs {name}, but found: {evidence}")
        return {name: evidence for name, (_, evidence) in findings.items()}

    def _zones(self) -> tuple[bool, str]:
        zones = [row["zone"] for row in self.root.json("zones")["zones"] if row["answering"]]
        return len(zones) == 3, f"voters respond in {', '.join(zones)}"

    def _tls(self) -> tuple[bool, str]:
        versions = set()
        for node in self.nodes:
            with closing(http_load.Connection(node.fhir_port, self.tls)) as connection:
                assert isinstance(connection.socket, ssl.SSLSocket)
                versions.add(str(connection.socket.version()))
        schemes = {url.partition(":")[0] for member in self.root.json("member", "list") for url in member["peers"]}
        return schemes == {"https"}, (f"{', '.join(versions)} with a verified certificate at every member; "
                                      f"peers use {', '.join(schemes)}")

    def _tokens(self) -> tuple[bool, str]:
        unsigned, signature = self.tokens["fhir"].rpartition(".")[0], self.tokens["pds"].rpartition(".")[2]
        statuses = set()
        for node in self.nodes:
            for token in (None, f"{unsigned}.{signature}"):
                with closing(fhir.Server(node.fhir, token=token, tls=self.tls)) as server:
                    statuses.add(server.get("Patient?_count=1").status)
        return statuses == {401}, f"members respond {', '.join(map(str, statuses))} to no token and to a wrong signature"

    def _auditing(self, requests: int, before: int, number: str) -> tuple[bool, str]:
        added = self.audit_entries() - before
        reads = self.root.json("audit", "search", "--patient", number, "--kind", "read", "--actor", "jwt:pds")
        return added >= requests and bool(reads), (f"{added:,} entries for {requests:,} requests; a search finds "
                                                   f"{len(reads)} for a patient who was read")

    def _encryption(self) -> tuple[bool, str]:
        def is_clear(path: Path) -> bool:
            try:
                return path.is_file() and CLEAR_TEXT in path.read_bytes()
            except FileNotFoundError:  # A compaction has deleted it.
                return False

        members = sum(self.metrics("spine_encryption_enabled"))
        files = [is_clear(path) for node in self.nodes for path in node.data.rglob("*")]
        return members == len(self.nodes) and not any(files), (
            f"on at {members:.0f} members; {sum(files)} of their {len(files)} files have a patient's text")

    def _archive(self) -> tuple[bool, str]:
        if not any(self.metrics("spine_backup_enabled")):
            return False, "backups are not enabled"
        segments, alarms = self.root.json("backup", "list", "--all")["segments"], sum(self.metrics("spine_backup_alarm"))
        return bool(segments) and not alarms, f"{len(segments)} segments at intervals of {ARCHIVE_SECONDS} s; {alarms:.0f} alarms"

    def restore(self, source: "NationalCluster") -> None:
        """Fills this cluster's empty directories from the source's repository, and starts it."""
        Spinectl(self.binaries).ok(
            "snapshot", "restore", source.repository, "--identity", source.identity, "--latest", "--scratch-dir", self.folder,
            "--admin-password-file", self.password_file("root"), "--encryption-key-file", self.encryption_key,
            *(word for node in self.nodes for word in ("--data-dir", node.data)))
        self.serve()

    def compare_with(self, source: "NationalCluster") -> int:
        """Every key's value, revisions and version. Returns the number of keys."""
        def connect(node: Node, keyspace: str | None) -> Any:
            return (self if node in self.nodes else source).client(node, keyspace)

        try:
            return int(recovery.compare_keyspaces(source.nodes[0], self.nodes[0], connect, page=2000))
        except Wrong as error:
            raise ClusterError(f"the restore differs from its source: {error}") from error
