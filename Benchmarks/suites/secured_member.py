"""One member with the protections of the national benchmark, set up through its API so that it needs no `spinectl`."""

import base64
import json
import re
import ssl
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from lib import auth, etcd
from lib.cluster import ClusterError
from lib.secured import KEYSPACES, SecuredCluster, write_secret
from lib.signing import Authority

from .national_cluster import TOKEN_SECONDS, WAIT_SECONDS_MAX
from .national_requests import SCOPES
from .security import TOKEN_FLAGS

ACCESS = "/spine.v1.Access"
etcd.MESSAGES["SetSettingRequest"] = {1: ("name", "bytes"), 2: ("value", "bytes")}
etcd.MESSAGES["ReadAuditRequest"] = {2: ("status_only", "int")}
etcd.MESSAGES["ReadAuditResponse"] = {
    2: ("last_sequence", "uint"), 3: ("head", "bytes"), 6: ("succession", "bytes"), 7: ("indexed_from", "uint")}
# The number of a block's last entry, in its checkpoint (docs/formats/access.md).
LAST_ENTRY = slice(37, 45)
USER = b"service"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def issue_tokens(key_file: Path) -> dict[str, str]:
    """A JWT for each caller of `SCOPES`. Writes the files of `spinectl fhir keygen`."""
    key = ec.generate_private_key(ec.SECP256R1())
    point = key.public_key().public_numbers()
    x, y = (base64url(number.to_bytes(32)) for number in (point.x, point.y))
    key_file.parent.mkdir(parents=True, mode=0o700)
    write_secret(key_file, key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode())
    key_file.with_name("jwks.json").write_text(json.dumps(
        {"keys": [{"kty": "EC", "crv": "P-256", "alg": "ES256", "use": "sig", "kid": x[:16], "x": x, "y": y}]}))

    def token(caller: str) -> str:
        parts = ({"alg": "ES256", "typ": "JWT", "kid": x[:16]},
                 {"iss": "urn:spine:local", "aud": "urn:spine:fhir", "sub": caller, "scope": SCOPES[caller],
                  "exp": int(time.time()) + TOKEN_SECONDS})
        signed = ".".join(base64url(json.dumps(part, separators=(",", ":")).encode()) for part in parts)
        r, s = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        return f"{signed}.{base64url(r.to_bytes(32) + s.to_bytes(32))}"

    return {caller: token(caller) for caller in SCOPES}


class SecuredMember(SecuredCluster):
    """It starts with TLS and encryption at rest. `control_access` adds authentication, the record policy and auditing."""

    def __init__(self, folder: Path, binaries: Path, wrap: Callable[[Any], list[str]], flags: list[str]) -> None:
        super().__init__(folder, binaries, nodes=1, wrap=wrap, flags=[*flags, *TOKEN_FLAGS])
        # `prepare` runs spinectl only if these files are missing.
        self.tokens = issue_tokens(self.fhir_key)
        self.make_certificates()
        self.tls = ssl.create_default_context(cafile=self.certificates / "ca.pem")

    def connect(self) -> Any:
        endpoint, credentials = self.nodes[0].endpoint, grpc.ssl_channel_credentials((self.certificates / "ca.pem").read_bytes())
        return etcd.Client(endpoint, None, grpc.secure_channel(endpoint, credentials, [("grpc.enable_http_proxy", 0)]))

    def control_access(self, root: Any, user: Any) -> None:
        """Logs the first client in as root, and the second as a user who may read and write keyspace `default`."""
        password = self.password_file("root").read_text().strip().encode()
        for keyspace in KEYSPACES:
            auth.set_auditing(root, keyspace, True, WAIT_SECONDS_MAX)
        steps: list[tuple[str, dict[str, object]]] = [
            ("RoleAdd", {"name": USER}),
            ("RoleGrantPermission", {"name": USER, "perm": {"permType": auth.READWRITE, "key": b"\0", "range_end": b"\0"}})]
        for name in (b"root", USER):
            steps += [("UserAdd", {"name": name, "password": password}), ("UserGrantRole", {"user": name, "role": name})]
        for method, fields in (*steps, ("AuthEnable", {})):
            root.call(method, fields, WAIT_SECONDS_MAX)
        for client, name in ((root, b"root"), (user, USER)):
            token = client.call("Authenticate", {"name": name, "password": password}, WAIT_SECONDS_MAX)["token"]
            client.metadata = [("token", token.decode())]
        self._verify_protections()

    def _verify_protections(self) -> None:
        metrics = self.get(f"{self.nodes[0].client}/metrics", WAIT_SECONDS_MAX).decode()
        for name in ("spine_auth_record_policy_enforced", "spine_encryption_enabled"):
            if not re.search(rf"^{name} 1$", metrics, re.MULTILINE):
                raise ClusterError(f"the benchmark needs every protection, but {name} is not 1")
        with closing(self.connect()) as anonymous:
            if anonymous.begin("Range", {"key": b"-"}, WAIT_SECONDS_MAX).code() == grpc.StatusCode.OK:
                raise ClusterError("the benchmark needs authentication, but the member serves a read without a token")


def trust_prescribers(client: Any, folder: Path) -> None:
    """As `SecuredCluster.verify_signatures`. The API takes a certificate in base64, where `spinectl` takes its file."""
    def set_setting(name: str, value: str) -> None:
        if name == "eps-authorities":
            value = base64.b64encode(ssl.PEM_cert_to_DER_cert(Path(value).read_text())).decode()
        request = etcd.encode("SetSettingRequest", {"name": name.encode(), "value": value.encode()})
        client.raw("/spine.v1.Settings/Set", request, WAIT_SECONDS_MAX).result()

    Authority.create(folder).trust(set_setting)


def write_audit_entries(root: Any) -> None:
    """Returns once the queued entries are in the log. An administrative request waits for that before it runs, and
    this one then fails without changing anything."""
    code = root.begin("RoleDelete", {"role": b"absent"}, WAIT_SECONDS_MAX).code()
    if code != grpc.StatusCode.FAILED_PRECONDITION:
        raise ClusterError(f"the request that writes the audit entries got {code}")


def audit_entries(root: Any) -> int:
    """How many the log has."""
    response = root.raw(f"{ACCESS}/ReadAudit", etcd.encode("ReadAuditRequest", {"status_only": 1}), WAIT_SECONDS_MAX).result()
    return int.from_bytes(etcd.decode("ReadAuditResponse", response)["head"][LAST_ENTRY], "little")
