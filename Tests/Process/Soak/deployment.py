"""The processes and disks of the cluster under test."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from random import Random

from Durability import lossyfs
from FHIR.subscriptions_test import Receiver
from Harness.faults import Faults
from lib import otlp
from lib.cluster import Node, free_base_port, http_get
from lib.secured import SecuredCluster
from lib.signing import Signer
from lib.spinectl import Spinectl

from .connections import Unavailable
from .timing import ELECTION_MILLISECONDS, HEARTBEAT_MILLISECONDS, REQUEST_SECONDS
from .waiting import Failure, eventually

VOTERS = 3
# These are outside the model of reads and writes; the clients of the NHS's services check them. EPS shares PDS's base, and
# the SCR and the directory have the other.
NHS_BASES = PDS_BASE, CARE_BASE = "fhir-pds", "fhir-care"
SUBSCRIPTIONS_PER_CALLER = 2
# The clients log in only once.
FLAGS = ["--disk-reserve-bytes", str(1 << 20), "--auth-token-ttl", "43200",
         "--heartbeat-interval", str(HEARTBEAT_MILLISECONDS), "--election-timeout", str(ELECTION_MILLISECONDS)]
# The thread pools of a large machine. The memory stays small, because the members share this one.
POOLS = ["--cores", "32", "--read-threads", "256", "--prefetch-threads", "64", "--scan-threads", "16", "--apply-threads", "16", "--compaction-threads", "16"]


class Deployment(SecuredCluster):
    """Three voters in three zones and a storage member, each on a disk that can lose power.

    Without FUSE the disks are plain directories, and `no_power_loss` gives the reason.
    """

    def __init__(self, folder: Path, binaries: Path, chance: Random, megabytes: int) -> None:
        port = free_base_port(VOTERS + 1)
        self.receiver = otlp.Receiver()
        tracing = ["--otlp-endpoint", self.receiver.url, "--trace-sample-ratio", "0.1"]
        super().__init__(folder, binaries, nodes=VOTERS, base_port=port, flags=[*FLAGS, *tracing])
        # A short log makes members that were away fetch snapshots.
        self.flags += ["--log-bytes-kept", str(max(8, megabytes // 8) << 20)]
        # In a long run, memory levels off only once the cache is full.
        cache = max(64, megabytes // 32) << 20 if megabytes else 768 << 20
        self.memory_bytes = cache + (1_280 << 20)
        self.flags += [*POOLS, "--memory-bytes", str(self.memory_bytes), "--cache-bytes", str(cache)]
        # The most memory that any process of a member has had, as of its end.
        self.peak_bytes: dict[str, int] = {}
        self.faults = Faults(self)
        self.webhook = Receiver()
        self.flags += ["--pds-base", PDS_BASE, "--scr-base", CARE_BASE, "--eps-base", PDS_BASE, "--ods-base", CARE_BASE,
                       "--fhir-subscription-hosts", self.webhook.address,
                       "--fhir-subscriptions-per-caller", str(SUBSCRIPTIONS_PER_CALLER)]
        self.chance = chance
        self.voters: list[Node] = list(self.nodes)
        port += 10 * VOTERS
        self.storage = Node("s1", chance.choice(self.voters).zone, port, port + 1, port + 2, self.folder / "s1", scheme="https")
        self.members = [*self.voters, self.storage]
        self.no_power_loss: str | None = "a long run measures the real disk" if megabytes else lossyfs.why_unusable()
        self.disks = {node.name: lossyfs.Disk(node.folder / "disk") for node in self.members}
        for node in self.members:
            node.data = self.disks[node.name].mount_point / "data"
        self.join_flags: list[str] = []
        # Members that a fault has stopped or paused.
        self.faulty: set[str] = set()

    @property
    def healthy(self) -> list[Node]:
        return [node for node in self.nodes if node.name not in self.faulty] or self.nodes

    @property
    def endpoints(self) -> list[str]:
        return [node.endpoint for node in self.healthy]

    @property
    def connection(self) -> list[str]:
        return [*super().connection, "--cert", str(self.certificates / "root.pem"), "--key", str(self.certificates / "root-key.pem")]

    def ctl(self, user: str, environment: dict[str, str] | None = None) -> Spinectl:
        """Root uses its certificate, because checking a password costs more than most commands."""
        return Spinectl(self.binaries, environment) if user == "root" else super().ctl(user, environment)

    def get(self, url: str, timeout: float) -> bytes:
        return bytes(http_get(url, timeout, self.certificates))

    def login(self, user: str) -> str:
        return super().ctl(user).ok("auth", "token", "--timeout", 60, *self.connection).stdout.strip()

    def security(self, node: Node) -> list[object]:
        return [*super().security(node), "--trusted-ca-file", self.certificates / "ca.pem"]

    def prepare(self) -> None:
        super().prepare()
        if not (self.certificates / "root.pem").exists():
            Spinectl(self.binaries).ok("cert", "create", "--dir", self.certificates, "--client", "root", "--client", "client",
                                       "--member", f"{self.storage.name}={self.storage.peer}")

    @contextmanager
    def scrubbing(self) -> Iterator[None]:
        """Members that start meanwhile check all their tables every few seconds."""
        usual = self.flags
        self.flags = [*usual, "--corrupt-check-time", "5s"]
        yield
        self.flags = usual

    def command(self, node: Node) -> list[object]:
        if node is self.storage:
            return [*self.wrap(node), self.server, "--data-dir", node.data,
                    "--listen-client-urls", node.client, "--listen-peer-urls", node.peer,
                    "--advertise-client-urls", node.client, "--listen-fhir-urls", node.fhir.removesuffix("/fhir"),
                    *self.join_flags, *self.security(node), *self.flags]
        words: list[object] = super().command(node)
        words[words.index("--initial-cluster") + 1] = ",".join(f"{voter.name}={voter.peer}" for voter in self.voters)
        return words

    def boot(self, nodes: list[Node]) -> None:
        """Mounts their disks and starts them. Only the main thread may start processes."""
        for disk in (self.disks[node.name] for node in nodes):
            if disk.process is None and not self.no_power_loss:
                disk.mount(self.chance.randrange(1 << 32))
        self.start(nodes)

    def await_serving(self, nodes: list[Node]) -> None:
        """Unlike `wait_serving`, this polls slowly enough for a busy machine."""
        def serves(node: Node) -> None:
            if not node.running():
                raise Failure(f"{node.name} has exited:\n{node.log_tail(15)}")
            try:
                self.get(f"{node.client}/health", REQUEST_SECONDS)
            except OSError as error:
                raise Unavailable(str(error)) from None

        for node in nodes:
            eventually(f"the health of {node.name}", partial(serves, node))

    @cached_property
    def signer(self) -> Signer:
        signer = self.prescriber()
        assert signer, "the cluster verifies no signatures"
        return signer

    def add_storage_member(self) -> None:
        node = self.storage
        added = self.ctl("root").ok("member", "add", node.name, "--storage", "--peer-urls", node.peer, "--zone", node.zone,
                                    "--output", "json", "--timeout", 60, *self.connection)
        self.join_flags = shlex.split(" ".join(json.loads(added.stdout)["options"]))
        self.boot([node])
        self.nodes.append(node)

    def _note_peaks(self, nodes: list[Node] | None) -> None:
        for node in nodes or self.nodes:
            # A process that has exited has no such line, or no file.
            with suppress(FileNotFoundError, ProcessLookupError):
                for kibibytes in re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{node.pid}/status").read_text()):
                    self.peak_bytes[node.name] = max(self.peak_bytes.get(node.name, 0), int(kibibytes) << 10)

    def stop(self, only: list[Node] | None = None) -> list[str]:
        self._note_peaks(only)
        return list(super().stop(only))

    def kill(self, only: list[Node] | None = None) -> None:
        self._note_peaks(only)
        super().kill(only)

    def memory_excesses(self) -> list[str]:
        """Call it once the members have been stopped."""
        return [f"{node.name} has used {self.peak_bytes[node.name] >> 20} MiB, with --memory-bytes of {self.memory_bytes >> 20} MiB"
                for node in self.members if self.peak_bytes[node.name] > self.memory_bytes]

    def cut_power(self, nodes: list[Node]) -> None:
        for node in nodes:
            self.disks[node.name].cut_power()
        self.kill(nodes)
        for node in nodes:
            self.disks[node.name].unmount()

    def crashes(self) -> list[str]:
        """Describes the members that have exited although no fault stopped them."""
        found = []
        for node in self.nodes:
            process = node.process
            if node.name not in self.faulty and (code := process and process.poll()) is not None:  # type: ignore[attr-defined]
                found.append(f"{node.name} exited with {code}:\n{node.log_tail(15)}")
        return found

    def shut_down(self) -> None:
        self.faulty = {node.name for node in self.members}
        self.kill()
        for disk in self.disks.values():
            disk.detach()
