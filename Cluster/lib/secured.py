"""A local cluster with authentication, auditing and encryption at rest, for `up --secure`, the drill and benchmarks."""

import os
import secrets
import shlex
import ssl
import subprocess
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .backups import endpoints, make_signing_key
from .cluster import LocalCluster, Node
from .spinectl import Spinectl

# Only a cluster that verifies signatures needs the package cryptography.
if TYPE_CHECKING:
    from .signing import Signer

KEYSPACES = ("default", "fhir")
# The role `records` may read and write both keyspaces. The others are built in.
EXAMPLE_USERS = {"service": ["records"], "operator": ["operator"], "recovery": ["recovery", "auditor", "records"],
                 "auditor": ["auditor"]}
DEFAULT_LIMITS = ["--rate", "5000", "--watches", "1000", "--bytes", str(64 << 20)]


def quoted(*words: object) -> str:
    return shlex.join(map(str, words))


def write_secret(path: Path, line: str) -> None:
    temporary = path.with_name(f"{path.name}.new")
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write(f"{line}\n")
    temporary.replace(path)


class SecuredCluster(LocalCluster):
    """Its members encrypt their data and trust a local key for FHIR tokens. `enable_access_control` does the rest.

    Passwords and keys are in `folder`/secrets. With `tls`, peers show certificates that are bound to their members, and
    clients log in with passwords. Other options are those of `LocalCluster`.
    """

    def __init__(self, folder: Path, binaries: Path, tls: bool = True, **options: Any) -> None:
        super().__init__(folder, binaries / "spined", secure=tls, **options)
        self.binaries = binaries.resolve()
        self.secrets = self.folder / "secrets"
        self.encryption_key = self.secrets / "encryption-key"
        self.approver_key = self.secrets / "approver-key.pem"
        self.fhir_key = self.secrets / "fhir" / "signing-key.pem"
        self.prescribers = self.secrets / "eps"
        self.flags += ["--encryption-key-file", self.encryption_key, "--fhir-jwks", self.fhir_key.with_name("jwks.json"),
                       "--fhir-issuer", "urn:spine:local", "--fhir-audience", "urn:spine:fhir"]

    def prepare(self) -> None:
        self.secrets.mkdir(parents=True, exist_ok=True, mode=0o700)
        # A new key would not open existing data; without the file, spined names what is missing.
        if not self.encryption_key.exists() and not any(node.data.exists() for node in self.nodes):
            write_secret(self.encryption_key, secrets.token_hex(32))
        if not self.fhir_key.exists():
            Spinectl(self.binaries).ok("fhir", "keygen", self.fhir_key.parent)
        self.make_password("root")
        if self.secure and not (self.certificates / "ca.pem").exists():
            members = ",".join(f"{node.name}={node.peer}" for node in self.nodes)
            Spinectl(self.binaries).ok("cert", "create", "--dir", self.certificates, "--member", members)

    def security(self, node: Node) -> list[object]:
        tls = self.certificates
        return ["--cert-file", tls / f"{node.name}.pem", "--key-file", tls / f"{node.name}-key.pem",
                "--peer-cert-file", tls / f"peer-{node.name}.pem", "--peer-key-file", tls / f"peer-{node.name}-key.pem",
                "--peer-trusted-ca-file", tls / "peer-ca.pem", "--peer-client-cert-auth"]

    def get(self, url: str, timeout: float) -> bytes:
        context = ssl.create_default_context(cafile=self.certificates / "ca.pem") if self.secure else None
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        with opener.open(url, timeout=timeout) as response:
            return bytes(response.read())

    def password_file(self, user: str) -> Path:
        return self.secrets / f"{user}.password"

    def credentials_file(self, user: str) -> Path:
        return self.secrets / f"{user}.credentials"

    def make_password(self, user: str) -> None:
        if not self.credentials_file(user).exists():
            password = secrets.token_hex(16)
            write_secret(self.password_file(user), password)
            write_secret(self.credentials_file(user), f"{user}:{password}")

    @property
    def connection(self) -> list[str]:
        """The options with which `spinectl` reaches the cluster."""
        return endpoints(self) + (["--cacert", str(self.certificates / "ca.pem")] if self.secure else [])

    def ctl(self, user: str, environment: dict[str, str] | None = None) -> Spinectl:
        login = {"SPINE_CREDENTIALS_FILE": str(self.credentials_file(user)), "SPINE_USER": "", "SPINE_PASSWORD": ""}
        return Spinectl(self.binaries, login | (environment or {}))

    def login(self, user: str) -> str:
        """A token for gRPC's `token` metadata, or for an Authorization header."""
        return self.ctl(user).ok("auth", "token", *self.connection).stdout.strip()

    def fhir_token(self, scope: str = "system/*.cruds", subject: str = "local", seconds: int = 3600, base: str = "fhir") -> str:
        """A JWT that is valid at one base for so many seconds."""
        words = ["fhir", "token", "--signing-key", self.fhir_key, "--scope", scope, "--subject", subject, "--lifetime", seconds]
        words += [] if base == "fhir" else ["--audience", f"urn:spine:fhir/{base}"]
        return Spinectl(self.binaries).ok(*words).stdout.strip()

    def verify_signatures(self) -> None:
        """Trusts an invented authority for prescribers. Does nothing after `enable_access_control`, which may require approvals."""
        root = self.ctl("root")
        if (self.secrets / "ready").exists() or root.json("auth", "status", *self.connection)["enabled"]:
            return
        from .signing import Authority

        authority = Authority.create(self.prescribers)
        authority.issue()
        authority.trust(lambda name, value: root.ok("settings", "set", name, value, *self.connection))

    def prescriber(self) -> "Signer | None":
        """None without `verify_signatures`."""
        if not self.prescribers.exists():
            return None
        from .signing import Authority

        return Authority.create(self.prescribers).issue()

    def enable_access_control(self, users: dict[str, list[str]] | None = None, auditing: str = "all",
                              limits: bool = True, two_person: bool = True) -> None:
        """Sets up a serving cluster once. After an interruption it continues.

        users: the roles of each user beside root. auditing: off, reads, writes or all.
        """
        done = self.secrets / "ready"
        if done.exists():
            return
        root = self.ctl("root")

        def run(*words: object) -> None:
            root.ok(*words, *self.connection)

        if not root.json("auth", "status", *self.connection)["enabled"]:
            if "records" not in [role["name"] for role in root.json("role", "list", *self.connection)]:
                run("role", "add", "records")
            for keyspace in KEYSPACES:
                run("role", "grant-permission", "records", "readwrite", "", "--prefix", "--keyspace", keyspace)
                run("audit", "set", auditing, "--keyspace", keyspace)
            self._add_users({"root": ["root"]} | (EXAMPLE_USERS if users is None else users))
            if limits:
                run("auth", "limit", "--default", *DEFAULT_LIMITS)
            if two_person:
                run("approval", "enrol", "approver", self._make_approver())
            run("auth", "enable")
        if two_person and not root.json("approval", "status", *self.connection)["enabled"]:
            run("approval", "enable")
        write_secret(done, "access control has been set up")

    def _add_users(self, users: dict[str, list[str]]) -> None:
        root = self.ctl("root")
        existing = [user["name"] for user in root.json("user", "list", *self.connection)]
        for user, roles in users.items():
            self.make_password(user)
            if user not in existing:
                root.ok("user", "add", user, "--password-file", self.password_file(user), *self.connection)
            for role in roles:
                root.ok("user", "grant-role", user, role, *self.connection)

    def _make_approver(self) -> Path:
        """Returns the file of the public key."""
        make_signing_key(self.approver_key)
        self.approver_key.chmod(0o600)
        public = self.secrets / "approver.pub"
        subprocess.run(["openssl", "pkey", "-in", self.approver_key, "-pubout", "-out", public], check=True, capture_output=True)
        return public

    def token_command(self, scope: str) -> str:
        """A shell command that prints a JWT."""
        return quoted(self.binaries / "spinectl", "fhir", "token", "--signing-key", self.fhir_key, "--scope", scope)

    def curl_command(self, *words: object) -> str:
        """A shell command that reads a bearer token from its input."""
        curl = quoted("curl", "-sS", "--fail-with-body", "--cacert", self.certificates / "ca.pem", "-H", "@-", *words)
        return f"sed 's/^/Authorization: Bearer /' | {curl}"

    def examples(self) -> list[tuple[str, str]]:
        """Titles and shell commands for a cluster with TLS and the example users. No secret is an argument."""
        def spinectl(user: str, *words: object) -> str:
            return quoted(self.binaries / "spinectl", *words, *self.connection, "--credentials", self.credentials_file(user))

        node, ca = self.nodes[0], self.certificates / "ca.pem"
        etcdctl = quoted("etcdctl", "--endpoints", node.client, "--cacert", ca, "put", "greeting", "hello")
        range_request = self.curl_command("-d", '{"key":"Z3JlZXRpbmc="}', f"{node.client}/v3/kv/range")
        search = self.curl_command(f"{node.fhir}/Patient")
        return [
            ("Write with etcdctl", f'ETCDCTL_USER="$(cat {quoted(self.credentials_file("service"))})" {etcdctl}'),
            ("Read with spinectl", spinectl("service", "get", "greeting")),
            ("Read through the JSON gateway", f"{spinectl('service', 'auth', 'token')} | {range_request}"),
            ("Search FHIR with a SMART token", f"{self.token_command('system/*.cruds')} | {search}"),
            ("See who used the record", spinectl("auditor", "audit", "search", "--record", "greeting")),
        ]
