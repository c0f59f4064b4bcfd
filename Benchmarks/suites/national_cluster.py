"""The cluster of the national benchmark: three zones with every protection on, the proof of each, and its restore."""

import json
import re
import ssl
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, ClassVar

import grpc
from lib import backups, etcd, fhir, processes, recovery, reindexing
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
# The parameters of Patient, by type, that docs/fhir.md advises to switch off in PDS's base.
UNINDEXED = {"string": "address address-city address-country address-state name phonetic",
             "token": "active address-use deceased email gender language phone telecom"}


class NationalCluster(SecuredCluster):
    # The base of each service. `fhir` stands for the clinical records.
    BASES: ClassVar[dict[str, str]] = {"pds": "fhir-pds", "eps": "fhir-eps", "scr": "fhir-scr", "nrl": "fhir-nrl", "fhir": "fhir"}

    def __init__(self, folder: Path, binaries: Path, **options: Any) -> None:
        super().__init__(folder, binaries, **options)
        self.flags += [f"--{service}-base={base}" for service, base in self.BASES.items() if service != "fhir"]
        self.prepare()
        self.tls = ssl.create_default_context(cafile=self.certificates / "ca.pem")
        self.tokens = {caller: self._token(caller) for caller in SCOPES}
        self.root = Spinectl(binaries, self.ctl("root").environment, lambda: self.connection)
        self.repository, self.identity = self.folder / "repository", self.secrets / "identity.txt"
        by_port = {node.fhir_port: node for node in self.nodes}
        self.target = open_load.Target(list(by_port), self.tls, lambda port: self.serves(by_port[port]))

    def _token(self, caller: str) -> str:
        base = self.BASES.get(caller, self.BASES["eps"])
        return Spinectl(self.binaries).ok(
            "fhir", "token", "--signing-key", self.fhir_key, "--scope", SCOPES[caller], "--subject", caller, "--lifetime", TOKEN_SECONDS,
            "--audience", f"urn:spine:fhir/{base}".removesuffix("/fhir")).stdout.strip()

    def loader_token(self) -> str | None:
        """For writes to PDS's base at its FHIR URL."""
        return self.fhir_token(subject="loader", seconds=TOKEN_SECONDS, base=self.BASES["pds"])

    def url(self, base: str) -> str:
        return f"{self.nodes[0].fhir.removesuffix('/fhir')}/{base}"

    def create_bases(self) -> None:
        for base in self.BASES.values():
            if base != "fhir":
                self.root.ok("keyspace", "create", base, "--replicas", len(self.nodes), "--timeout", 120)
        self.serve()

    def leave_unindexed(self) -> None:
        """Needs cluster level 4."""
        with closing(fhir.Server(self.url(self.BASES["pds"]), WAIT_SECONDS_MAX, self.loader_token(), self.tls)) as server:
            for kind, codes in UNINDEXED.items():
                for code in codes.split():
                    response = server.put(f"SearchParameter/no-{code}", {
                        "resourceType": "SearchParameter", "id": f"no-{code}", "url": f"urn:example:no-{code}", "name": "Unindexed",
                        "status": "active", "description": "Not indexed", "code": code, "base": ["Patient"], "type": kind,
                        "extension": [{"url": "urn:spine:unindexed", "valueBoolean": True}]})
                    if response.status != 201:
                        raise ClusterError(f"switching off `{code}` got {response.status}: {response.body[:300]!r}")
            reindexing.wait_complete(server, WAIT_SECONDS_MAX)

    def serve(self) -> None:
        """Starts the members that are down, and waits until all can search."""
        self.start()
        self.wait_serving(seconds=WAIT_SECONDS_MAX)
        processes.wait_until("the bases", self._are_bases_ready, WAIT_SECONDS_MAX, 0.5)
        processes.wait_until("the search index", lambda: all(self.metrics("spine_fhir_index_ready")), WAIT_SECONDS_MAX, 0.2)

    def _are_bases_ready(self) -> bool:
        listed = self.root.run("keyspace", "list", "--output", "json")
        return not listed.returncode and all(row["status"] == "ready" for row in json.loads(listed.stdout))

    def control_access(self) -> None:
        """Auditing and authentication, which in a new cluster brings the record policy."""
        for base in self.BASES.values():
            self.root.ok("audit", "set", "all", "--keyspace", base)
        self.enable_access_control({}, auditing="all", limits=False, two_person=False)

    def protect(self) -> None:
        """Adds what needs a serving cluster: access control, a recovery point and the archive."""
        self.control_access()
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
        return sum(stores.precise_cpu(node.pid) for node in self.nodes if node.pid)

    def cpu_at_rest(self) -> float:
        stores.cpu_at_rest(self.nodes, "spined")
        return self.cpu()

    def client(self, node: Node, keyspace: str | None) -> Any:
        credentials = grpc.ssl_channel_credentials((self.certificates / "ca.pem").read_bytes())
        client = etcd.Client(node.endpoint, keyspace, grpc.secure_channel(node.endpoint, credentials, [
            ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", 64 << 20)]))
        client.metadata = [*(client.metadata or []), ("token", self.login("root"))]
        return client

    def pds_leader(self) -> Node:
        def find() -> Node | None:
            for node in self.nodes:
                with closing(self.client(node, self.BASES["pds"])) as client:
                    status = client.status(60)
                if status["leader"] == status["header"]["member_id"]:
                    return node
            return None

        leader: Node = processes.wait_until("a leader of PDS's base", find, 60)
        return leader

    def audit_entries(self) -> int:
        """Counts once the entries of the requests so far are in the log. A member queues them for a quarter of a second."""
        processes.wait_until("the queued audit entries", lambda: not any(self.metrics("spine_audit_queued_bytes")), 60)
        return int(self.root.json("audit", "status")["entries"])

    def verify_protections(self, requests: int, audit_entries: int, read_number: str) -> dict[str, str]:
        """The evidence for each protection. Raises if one is off.

        Since the log had `audit_entries`, so many `requests` were sent, among them a PDS read of `read_number`.
        """
        # In order: the later checks log in, which fails without authentication.
        checks: dict[str, Callable[[], tuple[bool, str]]] = {
            "three zones": self._zones, "TLS": self._tls, "JWTs": self._tokens,
            "auditing of reads": lambda: self._auditing(requests, audit_entries, read_number),
            "encryption at rest": self._encryption, "the archive": self._archive,
            "the record policy": self.policy, "a base for each service": self._bases}
        evidence = {}
        for name, check in checks.items():
            is_on, evidence[name] = check()
            if not is_on:
                raise ClusterError(f"the benchmark needs {name}, but found: {evidence[name]}")
        return evidence

    def policy(self) -> tuple[bool, str]:
        members = sum(self.metrics("spine_auth_record_policy_enforced"))
        return members == len(self.nodes), f"enforced at {members:.0f} members"

    def _bases(self) -> tuple[bool, str]:
        used = []
        for service, kind in {"pds": b"Patient", "eps": b"Task", "scr": b"Consent", "nrl": b"DocumentReference", "fhir": b"Observation"}.items():
            with closing(self.client(self.nodes[0], self.BASES[service])) as client:
                if client.get(kind + b"/", 60, range_end=kind + b"0", limit=1)["kvs"]:
                    used.append(self.BASES[service])
        return len(used) == len(self.BASES), f"their records are in {', '.join(used)}"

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
        if not all(self.metrics("spine_auth_enabled")):
            return False, "authentication is off, so the key-value APIs need no token"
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
                return path.is_file() and path.name != "reserve" and CLEAR_TEXT in path.read_bytes()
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
            "backup", "restore", source.repository, "--identity", source.identity, "--latest", "--scratch-dir", self.folder,
            "--admin-password-file", self.password_file("root"), "--encryption-key-file", self.encryption_key,
            *(word for node in self.nodes for word in ("--data-dir", node.data)))
        self.serve()

    def compare_with(self, source: "NationalCluster") -> int:
        """Every key's value, revisions and version, but for the lists of exceptions, which a restored cluster sweeps at once.

        Returns the number of keys.
        """
        def connect(node: Node, keyspace: str | None) -> Any:
            return (self if node in self.nodes else source).client(node, keyspace)

        try:
            return int(recovery.compare_keyspaces(source.nodes[0], self.nodes[0], connect, page=2000, keyspaces=(None, *self.BASES.values()),
                                                  ignored=(b"$exceptions/",)))
        except Wrong as error:
            raise ClusterError(f"the restore differs from its source: {error}") from error
