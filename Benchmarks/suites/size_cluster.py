"""The member of the size benchmark, on its slow disk, and the directory that the phases share."""

import os
import re
import shutil
import time
from collections import Counter
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

from lib import fhir, processes, reindexing
from lib.cluster import ClusterError, Node

from . import load, spine_people, stores
from .fhir import disk_bytes
from .national_cluster import NationalCluster
from .national_phases import Figures, Subject
from .national_requests import National
from .slow_disk import SlowDisk

CACHE_SHARE = 0.02
# The least that spined accepts.
CACHE_MIB_MIN = 4
READ_SECONDS = 0.001
# The phase's own time limit comes first.
FOREVER = 1e9


def proc_field(pid: int, file: str, name: str) -> int:
    """0 if the process is ending."""
    match = re.search(rf"^{name}:\s*(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)
    return int(match[1]) if match else 0


def peak_mib(pid: int) -> float:
    return proc_field(pid, "status", "VmHWM") / 1024


def clone(source: Path, target: Path) -> None:
    """Of a stopped member. Table files never change, so they are linked."""
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("reserve"),
                    copy_function=lambda old, new: (os.link if old.endswith(".sst") else shutil.copy2)(old, new))


class Member(NationalCluster):
    # A second member gets a copy only of the built-in keyspaces, so the patients are in `fhir`.
    BASES: ClassVar[dict[str, str]] = NationalCluster.BASES | {"pds": "fhir", "fhir": "fhir-gp"}

    def __init__(self, site: "Site", cache_bytes: int, token: str = "size") -> None:
        # The daily corruption check would add its reads to those that are counted.
        super().__init__(site.scratch / "cluster", site.binaries, nodes=2, base_port=site.port, token=token, wrap=site.disk.wrap,
                         flags=["--cache-bytes", cache_bytes, "--scrub-bytes-per-second", 0])
        # A member enforces its issuer, and most phases run without authentication.
        first = self.flags.index("--fhir-jwks")
        self.issuer, self.flags[first:first + 6] = self.flags[first:first + 6], []
        # A restore brings back the setting that names this folder.
        self.prescribers = site.folder / "prescribers"
        self.disk, self.cache_bytes = site.disk, cache_bytes
        self.first, self.second = self.nodes[0], self.nodes.pop()
        self.target.ports = [self.first.fhir_port]

    def command(self, node: Node) -> list[Any]:
        words = list(super().command(node))
        if node is self.second:
            words[words.index("--initial-cluster-state") + 1] = "existing"
        return words

    def _token(self, caller: str) -> str:
        return "none"

    def loader_token(self) -> None:
        return None

    def control_access(self) -> None:
        self.shut_down()
        self.flags += self.issuer
        self.serve()
        super().control_access()
        self.tokens = {caller: NationalCluster._token(self, caller) for caller in self.tokens}

    def wait_indexed(self) -> None:
        for base in self.BASES.values():
            with closing(fhir.Server(self.url(base), tls=self.tls)) as server:
                reindexing.wait_complete(server, FOREVER)

    def wait_verified(self) -> None:
        for base in self.BASES.values():
            with closing(fhir.Server(self.url(base), tls=self.tls)) as server:
                reindexing.wait_verified(server, FOREVER)
                if repaired := reindexing.progress(server).get("repaired"):
                    raise ClusterError(f"the verification of {base} has repaired {repaired} entries")

    def cpu_at_rest(self) -> float:
        """A compaction that waits for the disk uses little CPU, so the reads must have stopped too."""
        while True:
            reads, cpu = self.disk.reads, super().cpu_at_rest()
            if self.disk.reads - reads < stores.REST_SHARE * stores.REST_SECONDS / READ_SECONDS / 5:
                return cpu

    def usage(self) -> Counter[str]:
        """Totals, to subtract from later ones."""
        totals: dict[str, Any] = {
            "seconds": time.monotonic(), "cpu": self.cpu(), "generator_cpu": time.process_time(),
            "table_reads": self.disk.reads, "table_bytes": self.disk.bytes,
            "written_bytes": proc_field(self.first.pid, "io", "write_bytes"), "device_bytes": proc_field(self.first.pid, "io", "read_bytes")}
        for task in Path(f"/proc/{self.first.pid}/task").iterdir():
            with suppress(OSError, IndexError):  # The thread has ended.
                totals[f"thread {task.name} {(task / 'comm').read_text().strip()}"] = int((task / "schedstat").read_text().split()[0]) / 1e9
        return Counter(totals)

    def execute(self, *words: object) -> Figures:
        """Runs spinectl on the slow disk."""
        log, cpu, peak = self.folder / "spinectl.log", load.children_cpu(), 0.0
        process = processes.start_owned([*self.disk.wrap(), self.binaries / "spinectl", *words], log)
        while process.poll() is None:
            # Linux would report the peak of this script, from before the exec, to wait4.
            peak = max(peak, peak_mib(process.pid))
            time.sleep(0.05)
        if process.returncode:
            raise ClusterError(f"spinectl {words[0]} {words[1]} exited with {process.returncode}: {log.read_text()[-1500:]}")
        return {"spinectl_cpu": load.children_cpu() - cpu, "spinectl_peak_mib": peak}

    def shut_down(self) -> None:
        """Flushes the memtables."""
        if not processes.end(self.first.process, patience=600):
            raise ClusterError("the member did not stop within 600 s")
        self.kill()


@dataclass
class Site:
    """A phase works in `scratch` on a copy of a saved state, so it cannot spoil another phase."""

    folder: Path
    binaries: Path
    patients: int
    seed: int
    port: int
    seconds: float
    """Of a round of requests."""
    cache_mib_min: int
    disk: SlowDisk
    """The programs of an earlier release."""

    @property
    def scratch(self) -> Path:
        return self.folder / "scratch"

    def cache_for(self, state_bytes: float) -> int:
        return max(self.cache_mib_min << 20, round(CACHE_SHARE * state_bytes))

    def state_bytes(self, name: str) -> int:
        return disk_bytes(self.folder / name / "n1" / "data" / "state")

    def cache_figures(self, member: Member, name: str) -> Figures:
        return {"cache_mib": member.cache_bytes / 2**20, "cache_percent": 100 * member.cache_bytes / self.state_bytes(name),
                "is_cache_at_minimum": member.cache_bytes == self.cache_mib_min << 20}

    def subject(self, member: Member, patients: int | None = None) -> Subject:
        people = spine_people.population(self.seed)
        return Subject(member, National(people, patients or self.patients, member.tokens, member.prescribers, member.BASES["fhir"]),
                       member.cpu)

    def open(self, name: str, cache_bytes: int | None = None) -> Member:
        """Serves a copy of a saved state."""
        shutil.rmtree(self.scratch / "cluster", ignore_errors=True)
        clone(self.folder / name, self.scratch / "cluster")
        member = Member(self, cache_bytes or self.cache_for(self.state_bytes(name)))
        member.serve()
        member.cpu_at_rest()
        return member

    def save(self, member: Member, name: str) -> None:
        """Stops the member."""
        member.shut_down()
        shutil.rmtree(self.folder / name, ignore_errors=True)
        clone(member.folder, self.folder / name)
