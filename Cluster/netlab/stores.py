"""A cluster with one member in each zone: this store, or etcd for comparison."""

import http.client
import json
import shlex
import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
from lib import processes

from . import commands
from .commands import PATIENCE_SECONDS, LabError, Words
from .connections import CLIENT_PORT, FHIR_PORT, KEYSPACES, PEER_PORT, SecureClient, tls_context
from .network import ZONE_NUMBERS, Zone, address_of
from .operations import APIS

# The defaults of both servers, stated so that a change in either cannot bias the comparison.
TIMEOUT_FLAGS = ["--heartbeat-interval", "100", "--election-timeout", "1000"]
INITIAL_CLUSTER = ",".join(f"n{number}=https://{address_of(number)}:{PEER_PORT}" for number in ZONE_NUMBERS)


@dataclass
class Member:
    zone: Zone
    server: Path
    wrapper: Words = ()  # precedes the server's command line
    identity_flags: Words = ()
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)

    @property
    def name(self) -> str:
        return f"n{self.zone.number}"

    @property
    def pid(self) -> int:
        assert self.process, f"{self.name} is not running"
        return self.process.pid

    def url(self, port: int) -> str:
        return f"https://{self.zone.address}:{port}"


class Store(ABC):
    apis: tuple[str, ...]
    keyspaces: tuple[str | None, ...]  # the built-in ones, each a Raft group
    readiness_path: str

    def __init__(self, zones: Sequence[Zone], server: Path, folder: Path, certificates: Path) -> None:
        self.folder, self.certificates = folder, certificates
        self.members = [Member(zone, server) for zone in zones]
        for member in self.members:
            member.identity_flags = self.identity_flags(member, INITIAL_CLUSTER, "new")

    def identity_flags(self, member: Member, cluster: str, state: str) -> Words:
        """The flags that `spinectl member add` prints for a new member."""
        return ["--name", member.name, "--initial-advertise-peer-urls", member.url(PEER_PORT),
                "--initial-cluster", cluster, "--initial-cluster-state", state]

    def flags(self, member: Member) -> Words:
        words: list[str | int | Path] = [
            *member.identity_flags, *TIMEOUT_FLAGS, "--data-dir", self.data(member),
            "--listen-client-urls", member.url(CLIENT_PORT), "--advertise-client-urls", member.url(CLIENT_PORT),
            "--listen-peer-urls", member.url(PEER_PORT)]
        for prefix in ("", "peer-"):
            words += [f"--{prefix}cert-file", self.certificates / f"{prefix}{member.name}.pem",
                      f"--{prefix}key-file", self.certificates / f"{prefix}{member.name}-key.pem",
                      f"--{prefix}trusted-ca-file", self.certificates / f"{prefix}ca.pem",
                      f"--{prefix}client-cert-auth"]
        return words

    def data(self, member: Member) -> Path:
        return self.folder / "data" / member.name

    def log(self, member: Member) -> Path:
        return self.folder / f"{member.name}.log"

    def others(self, member: Member) -> list[Member]:
        return [other for other in self.members if other is not member]

    def start(self, member: Member) -> None:
        self.data(member).parent.mkdir(exist_ok=True)
        words = member.zone.inside([*member.wrapper, member.server, *self.flags(member)])
        member.process = commands.start(words, self.log(member))

    def kill(self, member: Member) -> None:
        if member.process:
            commands.kill(member.process)
        member.process = None

    def restart(self, member: Member, server: Path | None = None) -> None:
        if not processes.end(member.process, patience=PATIENCE_SECONDS):
            raise LabError(f"{member.name} did not exit within {PATIENCE_SECONDS} s of SIGTERM")
        # etcd ends by raising the signal again.
        if member.process and member.process.returncode not in (0, -signal.SIGTERM):
            raise LabError(f"{member.name} exited with {member.process.returncode}; see {self.log(member)}")
        self.kill(member)
        member.server = server or member.server
        self.start(member)
        self.wait_healthy()

    def fetch(self, member: Member, path: str) -> tuple[int | None, str]:
        """The status and body of a response on the client port, or None and the error."""
        connection = http.client.HTTPSConnection(
            member.zone.address, CLIENT_PORT, timeout=3, context=tls_context(self.certificates))
        with closing(connection):
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                return None, repr(error)

    def get(self, member: Member, path: str) -> str:
        """The body of a 200 response, or an empty string."""
        status, body = self.fetch(member, path)
        return body if status == 200 else ""

    def why_not_ready(self, member: Member) -> str | None:
        status, body = self.fetch(member, self.readiness_path)
        return None if status == 200 else f"{status or 'no response'}: {' '.join(body.split())}"

    def wait_healthy(self) -> None:
        def is_healthy(member: Member) -> bool:
            if member.process is None or member.process.poll() is not None:
                raise LabError(f"{member.name} exited; {self.log(member)} ends:\n{commands.tail(self.log(member))}")
            return bool(self.get(member, "/health"))

        processes.wait_until(
            "/health of every member", lambda: all(map(is_healthy, self.members)), PATIENCE_SECONDS, pause=0.1)

    def call(self, member: Member, method: str, fields: dict[str, int], keyspace: str | None = None) -> Any:
        """The response, or None after an error."""
        with closing(SecureClient(member.zone.address, self.certificates, keyspace)) as client:
            try:
                return client.call(method, fields, 3)
            except grpc.RpcError:
                return None

    def status(self, member: Member, keyspace: str | None = None) -> Any:
        return processes.wait_until(
            f"the status of {member.name}", lambda: self.call(member, "Status", {}, keyspace), PATIENCE_SECONDS)

    def member_id(self, member: Member) -> int:
        return int(self.status(member)["header"]["member_id"])

    def leader(self, among: Sequence[Member], keyspace: str | None = None) -> Member | None:
        for member in among:
            status = self.status(member, keyspace)
            if status["leader"] == status["header"]["member_id"]:
                return member
        return None

    def move_leaders(self, target: Member) -> None:
        """Makes one member lead the built-in keyspaces. The cluster spreads the leaders of the others itself."""
        def leads_all() -> bool:
            leaders = {keyspace: self.leader(self.members, keyspace) for keyspace in self.keyspaces}
            for keyspace, leader in leaders.items():
                if leader and leader is not target:
                    self.call(leader, "MoveLeader", {"targetID": self.member_id(target)}, keyspace)
            return all(leader is target for leader in leaders.values())

        processes.wait_until(f"moving the leaders to {target.name}", leads_all, PATIENCE_SECONDS, pause=0.1)

    def connection_flags(self, members: Sequence[Member]) -> Words:
        return ["--endpoints", ",".join(member.url(CLIENT_PORT) for member in members),
                "--cacert", self.certificates / "ca.pem", "--cert", self.certificates / "client.pem",
                "--key", self.certificates / "client-key.pem"]

    def replace(self, member: Member) -> str:
        """Destroys a member and its disk, and starts a new one in its place. Returns the commands used."""
        old_id = f"{self.member_id(member):x}"
        self.kill(member)
        shutil.rmtree(self.data(member))
        # As an operator would: a change that is sent to the dead leader times out with an unknown outcome.
        processes.wait_until("a new leader", lambda: all(
            self.leader(self.others(member), keyspace) for keyspace in self.keyspaces), PATIENCE_SECONDS, pause=0.1)
        used = self.register_replacement(member, old_id)
        self.start(member)
        self.wait_healthy()
        processes.wait_until(f"the vote of {member.name}", lambda: not any(
            self.status(member, keyspace)["isLearner"] for keyspace in self.keyspaces), PATIENCE_SECONDS, pause=0.1)
        return used

    @abstractmethod
    def register_replacement(self, member: Member, old_id: str) -> str:
        """Changes the membership and sets the member's `identity_flags`."""


class Spine(Store):
    apis = tuple(APIS)
    keyspaces = ("system", "default", "fhir")
    readiness_path = "/readyz"

    def __init__(self, zones: Sequence[Zone], binaries: Path, folder: Path, certificates: Path) -> None:
        super().__init__(zones, binaries / "spined", folder, certificates)
        self.binaries = binaries

    def identity_flags(self, member: Member, cluster: str, state: str) -> Words:
        return [*super().identity_flags(member, cluster, state), "--zone", member.zone.name]

    def flags(self, member: Member) -> Words:
        return [*super().flags(member), "--listen-fhir-urls", member.url(FHIR_PORT)]

    def spinectl(self, *words: str, through: Sequence[Member] = ()) -> Words:
        return [self.binaries / "spinectl", *words, "--output", "json", "--timeout", "30",
                *self.connection_flags(through or self.members)]

    def create_keyspaces(self) -> None:
        for name, options in KEYSPACES.items():
            commands.run(self.spinectl("keyspace", "create", name, *options))

    def register_replacement(self, member: Member, old_id: str) -> str:
        others = self.others(member)
        printed = json.loads(commands.run_until_accepted(self.spinectl("member", "replace", member.name, through=others)))
        member.identity_flags = shlex.split(" ".join(printed["options"]))
        return "member replace"


class Etcd(Store):
    apis = ("kv",)
    keyspaces = (None,)
    readiness_path = "/health"

    def flags(self, member: Member) -> Words:
        # spined always uses pre-vote. In etcd 3.4 it is off by default, so a returning member forces an election.
        return [*super().flags(member), "--pre-vote"]

    def register_replacement(self, member: Member, old_id: str) -> str:
        etcdctl: Words = ["etcdctl", *self.connection_flags(self.others(member)), "member"]
        commands.run_until_accepted([*etcdctl, "remove", old_id])
        commands.run_until_accepted([*etcdctl, "add", member.name, "--peer-urls", member.url(PEER_PORT)])
        member.identity_flags = self.identity_flags(member, INITIAL_CLUSTER, "existing")
        return "member remove and add"
