"""What one request costs a whole server: a single member without protections, and one client.

Callgrind and strace distort each other's counts, and both add wakeups, so each has a run of its own. The work of an idle
server in the same time is subtracted.
"""

import re
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

from lib import etcd
from lib.cluster import ClusterError, LocalCluster

from . import http_load, spine_people
from .national_requests import National
from .spine_requests import Request, Workload, checked

KINDS = {"get": "get", "put": "put", "pds-read": "PDS read", "pds-search": "PDS search", "eps-release": "EPS release"}
# How far each count may exceed the recorded one. The last two depend on the scheduler, and need an idle machine.
TOLERANCES = {"instructions": 0.1, "allocations": 0.1, "system calls": 0.3, "wakeups": 0.3}
PATIENTS, REQUESTS, WARM_UP = 200, 100, 10
ALLOCATORS = ("malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc", "operator new(unsigned long)")
# Left out, like the scrubber: it runs by the clock and in bursts, so under callgrind it would outweigh the requests.
PERIODIC = "*UsageMonitorC5sizes*F"
# Only bounds a hang.
SECONDS_MAX = 600
# Valgrind 3.19 writes to the mask of sigsuspend, and crashes on libdispatch's constant one. Its thread only has to sleep.
SLEEP = "int pause(void); int sigsuspend(const void *mask) { return pause(); }"

Counts = dict[str, float]


class Anonymous(National):
    def headers(self, caller: str = "pds") -> dict[str, str]:
        return Workload.headers(self)


class Server:
    """Counts wakeups."""

    def __init__(self, folder: Path, spined: Path) -> None:
        self.output = folder / "output"
        self.cluster = LocalCluster(folder, spined, 1, wrap=lambda _: self.tool(), flags=["--scrub-bytes-per-second=0"])
        self.node = self.cluster.nodes[0]
        self.workload = Anonymous(spine_people.population(1), PATIENTS, {})

    def tool(self) -> list[str]:
        return []

    def totals(self) -> Counts:
        """Since any fixed time before the first call."""
        threads = "".join(path.read_text() for path in Path(f"/proc/{self.node.pid}/task").glob("*/status"))
        return {"wakeups": sum(map(int, re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", threads, re.MULTILINE)))}

    def measure(self, kinds: Sequence[str]) -> dict[str, Counts]:
        self.cluster.start()
        try:
            self.cluster.wait_serving(seconds=SECONDS_MAX)
            self.workload.load(self.node.fhir, None, iter(range(PATIENTS)))
            with closing(etcd.Client(self.node.endpoint)) as client:
                for key in range(REQUESTS):
                    client.put(b"%d" % key, bytes(256), SECONDS_MAX)
                runs = {kind: [self._prepare(KINDS[kind], count, client) for count in (WARM_UP, REQUESTS)] for kind in kinds}
                return {kind: self._per_request(*runs[kind]) for kind in kinds}
        finally:
            self.cluster.stop()

    def _prepare(self, kind: str, count: int, client: etcd.Client) -> Callable[[], object]:
        if kind == "put":
            return lambda: [client.put(b"%d" % key, bytes(256), SECONDS_MAX) for key in range(count)]
        if kind == "get":
            return lambda: [client.get(b"%d" % key, SECONDS_MAX)["kvs"][0] for key in range(count)]
        requests = self.workload.phase([kind] * count, self._send)
        return lambda: self._send(requests)

    def _send(self, requests: Sequence[Request]) -> object:
        return checked(requests, http_load.exchange_all(self.node.fhir_port, [each.encoded for each in requests], 1))

    def _per_request(self, warm_up: Callable[[], object], run: Callable[[], object]) -> Counts:
        self.totals()
        warm_up()
        began, before = time.monotonic(), self.totals()
        run()
        ended, after = time.monotonic(), self.totals()
        time.sleep(min(max(ended - began, 2), 10))
        share, later = (ended - began) / (time.monotonic() - ended), self.totals()
        return {name: round((after[name] - before[name] - (later[name] - after[name]) * share) / REQUESTS, 1) for name in after}


class TracedServer(Server):
    def tool(self) -> list[str]:
        return ["strace", "--daemonize", "--follow-forks", "--raw=all", f"--output={self.output}"]

    def totals(self) -> Counts:
        return {"system calls": len(re.findall(r"^\d+ +\w+\(", self.output.read_text(), re.MULTILINE))}


class ProfiledServer(Server):
    def __init__(self, folder: Path, spined: Path) -> None:
        super().__init__(folder, spined)
        self.counts: Counts = {"instructions": 0, "allocations": 0}
        self.dumps = 0

    def tool(self) -> list[str]:
        library = self.output.with_name("sleep.so")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, "-xc", "-"], input=SLEEP, text=True, check=True)
        return ["env", f"LD_PRELOAD={library}", "valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes",
                f"--toggle-collect={PERIODIC}", "--collect-atstart=yes", "--compress-strings=no",
                f"--callgrind-out-file={self.output}"]

    def totals(self) -> Counts:
        for command in ("instrumentation on", "dump"):
            subprocess.run(["vgdb", f"--pid={self.node.pid}", *command.split()], check=True, capture_output=True, timeout=SECONDS_MAX)
        self.dumps += 1
        profile = Path(f"{self.output}.{self.dumps}").read_text()
        if not (total := re.search(r"^totals: (\d+)", profile, re.MULTILINE)):
            raise ClusterError("callgrind's profile has no totals")
        self.counts["instructions"] += int(total[1])
        calls = re.findall(r"^cfn=(.*)\ncalls=(\d+)", profile, re.MULTILINE)
        self.counts["allocations"] += sum(int(count) for function, count in calls if function in ALLOCATORS)
        return dict(self.counts)


def measure(folder: Path, spined: Path, kinds: Sequence[str]) -> dict[str, Counts]:
    # Valgrind gives up on the debug information that Swift writes.
    subprocess.run(["strip", "--strip-debug", "-o", folder / "spined", spined], check=True)
    found: dict[str, Counts] = {kind: {} for kind in kinds}
    for server in (ProfiledServer, TracedServer, Server):
        for kind, counts in server(folder / server.__name__, folder / "spined").measure(kinds).items():
            if min(counts.values()) <= 0:
                raise ClusterError(f"background work has hidden the cost of {kind}: {counts}")
            found[kind] |= counts
    return found
