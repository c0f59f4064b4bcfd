"""The two servers: a release writes the data, and then it and this build each serve a copy."""

import json
import shutil
import ssl
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from Harness.calls import PATIENCE, eventually
from Harness.cluster import Cluster, Clusters
from lib import auth, etcd, fhir, reindexing
from lib.cluster import HOST
from Parity import callers
from Security.fhir_access_test import CLAIM_FLAGS, jwk

etcd.MESSAGES.update({
    "CreateKeyspaceRequest": {1: ("name", "bytes"), 2: ("replicas", "uint")},
    "SetAuditingRequest": {1: ("keyspace", "bytes"), 2: ("reads", "int"), 3: ("writes", "int")}})
PASSWORD = b"only for this test"


@dataclass(frozen=True)
class Configuration:
    # TLS, JWTs, users, the record policy and the audit log.
    is_secured: bool
    # A base for each service, as in the national benchmark.
    has_service_bases: bool
    flags: tuple[str, ...] = ()

    def base(self, service: str) -> str:
        return callers.SERVICE_BASES[service] if self.has_service_bases else "fhir"

    @property
    def bases(self) -> list[str]:
        return ["fhir", *(callers.SERVICE_BASES.values() if self.has_service_bases else [])]


CONFIGURATIONS = {
    "secured": Configuration(True, True, (f"--fhir-trusted-proxies={HOST}",)),
    "secured-one-base": Configuration(True, False, ("--fhir-base-url=https://spine.example/fhir", "--fhir-cors-origins=https://app.example")),
    "plain": Configuration(False, False)}


class Server(Cluster):
    """One member. Clients show no certificate, so a caller without a token is anonymous."""

    def security(self, node: Any) -> list[object]:
        words: list[object] = super().security(node)
        start = words.index("--trusted-ca-file")
        return words[:start] + words[start + 3:]

    @property
    def tls(self) -> ssl.SSLContext | None:
        return ssl.create_default_context(cafile=self.certificates / "ca.pem") if self.secure else None

    def fhir(self, base: str, token: str | None = None) -> fhir.Server:
        return fhir.Server(f"{self.nodes[0].fhir.removesuffix('/fhir')}/{base}", token=token, tls=self.tls)

    def wait_indexed(self, bases: list[str], token: str | None = None) -> None:
        for base in bases:
            with closing(self.fhir(base, token)) as server:
                eventually(f"the base {base}", lambda server=server: server.get("$reindex").status == 200)
                reindexing.wait_complete(server, PATIENCE)

    def call(self, path: str, message: str, fields: dict[str, Any], token: str | None = None) -> bytes:
        with closing(self.connect(token=token)) as client:
            return bytes(client.raw(path, etcd.encode(message, fields), PATIENCE).result())


class Site:
    """`fill` writes the data to a serving member that does not yet control access."""

    def __init__(self, clusters: Clusters, released: Path, configuration: Configuration, fill: Callable[[Server], None]) -> None:
        self.configuration = configuration
        self.logins: dict[str, str] = {}
        keys = clusters.folder / "jwks.json"
        keys.write_text(json.dumps({"keys": [jwk("p256")]}))
        flags = [*configuration.flags, *([*CLAIM_FLAGS, "--fhir-jwks", keys] if configuration.is_secured else []), "--auth-token-ttl=43200",
                 *(f"--{service}-base={configuration.base(service)}" for service in callers.SERVICE_BASES)]
        # From level 5, each server writes marks and exceptions in the background, at moments of its own.
        flags += ["--max-cluster-level=4", "--fhir-handling=strict"]
        source, self.old, self.new = (clusters.new(Server, nodes=1, secure=configuration.is_secured, flags=flags) for _ in range(3))
        source.programs["n1"] = self.old.programs["n1"] = released / "spined"
        # Stored resources need not be valid.
        source.extra["n1"] = ["--fhir-validation=off"]
        if not configuration.is_secured:
            # The requests vary Host and X-Forwarded-For.
            self.new.extra["n1"] += ["--insecure", "--host-whitelist=*"]
        source.serve()
        for base in configuration.bases[1:]:
            self._create_base(source, base)
        source.wait_indexed(configuration.bases)
        fill(source)
        if configuration.is_secured:
            self._control_access(source)
        assert not source.stop(), "the release had to be killed"
        for copy in self.servers:
            # The file that reserves free space has no content.
            shutil.copytree(source.nodes[0].data, copy.nodes[0].data, ignore=shutil.ignore_patterns("reserve"))
            copy.token, copy.certificates = source.token, source.certificates
            copy.start()
        for copy in self.servers:
            copy.wait_serving()
            copy.wait_indexed(configuration.bases, self.logins.get("root"))

    @property
    def servers(self) -> tuple[Server, Server]:
        return self.old, self.new

    @staticmethod
    def _create_base(server: Server, base: str) -> None:
        def create() -> bool:
            try:
                server.call("/spine.v1.Keyspaces/Create", "CreateKeyspaceRequest", {"name": base.encode(), "replicas": 1})
            except grpc.RpcError as error:
                # A new cluster serves before its level has risen.
                if error.code() != grpc.StatusCode.FAILED_PRECONDITION:
                    raise
                return False
            return True

        eventually(f"the creation of {base}", create)

    def _control_access(self, server: Server) -> None:
        """Enabling authentication in a new cluster also enforces the record policy."""
        def call(method: str, keyspace: str | None = None, **fields: Any) -> Any:
            return server.client(keyspace=keyspace).call(method, fields, PATIENCE)

        for role in {role for roles in callers.USERS.values() for role in roles} - {"root"}:
            call("RoleAdd", name=role.encode())
        call("RoleGrantPermission", name=b"reader", perm={"permType": auth.READ, "key": b"a/", "range_end": b"a0"})
        for keyspace in ("default", *self.configuration.bases):
            server.call("/spine.v1.Access/SetAuditing", "SetAuditingRequest", {"keyspace": keyspace.encode(), "reads": 1, "writes": 1})
            for role, kind in {b"writer": auth.READWRITE, **({} if keyspace == "default" else {b"reader": auth.READ})}.items():
                call("RoleGrantPermission", keyspace, name=role, perm={"permType": kind, "key": b"\0", "range_end": b"\0"})
        for user, roles in callers.USERS.items():
            call("UserAdd", name=user.encode(), password=PASSWORD)
            for role in roles:
                call("UserGrantRole", user=user.encode(), role=role.encode())
        call("AuthEnable")
        self.logins = {user: call("Authenticate", name=user.encode(), password=PASSWORD)["token"].decode() for user in callers.USERS}
