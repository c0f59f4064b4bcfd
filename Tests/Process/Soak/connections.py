"""Persistent connections to the members, shared by all clients."""

import ssl
import threading
from typing import Any

import grpc
from lib import fhir, records
from lib.cluster import Node
from lib.secured import SecuredCluster

CHANNEL_OPTIONS = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", 64 << 20)]
TRANSIENT = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
# Set while a greedy client overloads a member, which may then refuse a request of another client.
OVERLOAD = threading.Event()


class Unavailable(Exception):
    """A request failed in a way that a fault explains. A write may still be applied."""


class Unexpected(Exception):
    """A response that no fault explains."""


class Connections:
    def __init__(self, cluster: SecuredCluster, user: str) -> None:
        self.token = cluster.login(user)
        self.tls: ssl.SSLContext | None = None
        if cluster.secure:
            # This certificate names no user, so it grants nothing without the token.
            authority, key, certificate = (cluster.certificates / f"{name}.pem" for name in ("ca", "client-key", "client"))
            self.tls = ssl.create_default_context(cafile=authority)
            self.tls.load_cert_chain(certificate, key)
            self.credentials = grpc.ssl_channel_credentials(authority.read_bytes(), key.read_bytes(), certificate.read_bytes())
        self.channels: dict[str, Any] = {}

    def client(self, node: Node, keyspace: str) -> Any:
        channel = self.channels.get(node.name)
        if channel is None and self.tls:
            channel = grpc.secure_channel(node.endpoint, self.credentials, CHANNEL_OPTIONS)
        client: Any = records.Client(node.endpoint, keyspace, channel)
        self.channels[node.name] = client.channel
        client.metadata.append(("token", self.token))
        return client

    def base(self, node: Node, keyspace: str, seconds: float) -> fhir.Server:
        return fhir.Server(node.fhir.removesuffix("fhir") + keyspace, seconds, self.token, self.tls)

    def classify(self, node: Node, error: Any) -> Exception:
        """The exception for a failed gRPC call."""
        if "failed to connect" in error.details():
            # The channel would back off for longer than the member is away.
            self.channels.pop(node.name, None)
        is_refused = OVERLOAD.is_set() and error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
        kind = Unavailable if error.code() in TRANSIENT or is_refused else Unexpected
        return kind(f"{node.name}: {error.code().name}: {error.details()}")
