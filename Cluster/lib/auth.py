"""etcd's Auth messages, from their published field numbers, and the set-up of a cluster with users."""

import secrets
from pathlib import Path
from typing import Any

from . import etcd, records
from .cluster import LocalCluster
from .spinectl import Spinectl

_NAME: dict[int, tuple[str, str]] = {1: ("name", "bytes")}
_ROLE: dict[int, tuple[str, str]] = {1: ("role", "bytes")}
# Method -> the request's fields, and the response's fields beside its header.
_METHODS: dict[str, tuple[dict[int, tuple[str, str]], dict[int, tuple[str, str]]]] = {
    "AuthEnable": ({}, {}),
    "AuthDisable": ({}, {}),
    "AuthStatus": ({}, {2: ("enabled", "int"), 3: ("authRevision", "uint")}),
    "Authenticate": (_NAME | {2: ("password", "bytes")}, {2: ("token", "bytes")}),
    "UserAdd": (_NAME | {2: ("password", "bytes"), 3: ("options", "UserAddOptions")}, {}),
    "UserGet": (_NAME, {2: ("roles", "*bytes")}),
    "UserList": ({}, {2: ("users", "*bytes")}),
    "UserDelete": (_NAME, {}),
    "UserChangePassword": (_NAME | {2: ("password", "bytes")}, {}),
    "UserGrantRole": ({1: ("user", "bytes"), 2: ("role", "bytes")}, {}),
    "UserRevokeRole": (_NAME | {2: ("role", "bytes")}, {}),
    "RoleAdd": (_NAME, {}),
    "RoleGet": (_ROLE, {2: ("perm", "*Permission")}),
    "RoleList": ({}, {2: ("roles", "*bytes")}),
    "RoleDelete": (_ROLE, {}),
    "RoleGrantPermission": (_NAME | {2: ("perm", "Permission")}, {}),
    "RoleRevokePermission": (_ROLE | {2: ("key", "bytes"), 3: ("range_end", "bytes")}, {}),
}
READ, WRITE, READWRITE = 0, 1, 2

etcd.MESSAGES["UserAddOptions"] = {1: ("no_password", "int")}
etcd.MESSAGES["Permission"] = {1: ("permType", "int"), 2: ("key", "bytes"), 3: ("range_end", "bytes")}
for _method, (_request, _response) in _METHODS.items():
    etcd.MESSAGES[f"{_method}Request"] = _request
    etcd.MESSAGES[f"{_method}Response"] = {1: ("header", "ResponseHeader")} | _response
    etcd.METHODS[_method] = ("Auth", f"{_method}Request")
etcd.MESSAGES["SetAuditingRequest"] = {1: ("keyspace", "bytes"), 2: ("reads", "int"), 3: ("writes", "int")}


def set_auditing(client: Any, keyspace: str, is_on: bool, timeout: float = 60) -> None:
    """`spinectl audit set all` or `off`, for a caller without that program."""
    request = etcd.encode("SetAuditingRequest", {"keyspace": keyspace.encode(), "reads": int(is_on), "writes": int(is_on)})
    client.raw("/spine.v1.Access/SetAuditing", request, timeout).result()


def connect(endpoint: str, token: str | None, keyspace: str | None = None) -> Any:
    client: Any = records.Client(endpoint, keyspace)
    client.metadata = (client.metadata or []) + ([("token", token)] if token else [])
    return client


class Users:
    """The users of a cluster without TLS. Creating it adds `root` and enables authentication."""

    def __init__(self, cluster: LocalCluster, binaries: Path) -> None:
        self.cluster = cluster
        self.binaries = binaries
        self.passwords = {"root": secrets.token_hex(12)}
        client = connect(cluster.nodes[0].endpoint, None)
        client.call("UserAdd", {"name": b"root", "password": self.passwords["root"].encode()}, 60)
        client.call("UserGrantRole", {"user": b"root", "role": b"root"}, 60)
        client.call("AuthEnable", {}, 60)
        client.close()

    def token(self, name: str, node: int = 0) -> str:
        client = connect(self.cluster.nodes[node].endpoint, None)
        try:
            response = client.call("Authenticate", {"name": name.encode(), "password": self.passwords[name].encode()}, 60)
        finally:
            client.close()
        return str(response["token"].decode())

    def client(self, name: str, node: int = 0, keyspace: str | None = None) -> Any:
        return connect(self.cluster.nodes[node].endpoint, self.token(name, node), keyspace)

    def ctl(self, name: str) -> Spinectl:
        return Spinectl(self.binaries, {"SPINE_USER": name, "SPINE_PASSWORD": self.passwords[name]})

    def add(self, name: str, *roles: str) -> None:
        self.passwords[name] = secrets.token_hex(12)
        root = self.client("root")
        root.call("UserAdd", {"name": name.encode(), "password": self.passwords[name].encode()}, 60)
        for role in roles:
            root.call("UserGrantRole", {"user": name.encode(), "role": role.encode()}, 60)
        root.close()

    def add_role(self, name: str, kind: int, prefix: bytes, keyspace: str | None = None) -> None:
        root = self.client("root", keyspace=keyspace)
        root.call("RoleAdd", {"name": name.encode()}, 60)
        permission = {"permType": kind, "key": prefix or b"\0", "range_end": etcd.prefix_end(prefix)}
        root.call("RoleGrantPermission", {"name": name.encode(), "perm": permission}, 60)
        root.close()
