"""What one request costs a whole server: a single member, with or without the protections, and one client.

Callgrind and strace distort each other's counts, and both add wakeups, so each has a run of its own. Timers and the scheduler would
decide much of each count. So the timers of background tasks are held, the server runs on one core without preemption
at wakeups, and each request finds all threads asleep. The remaining idle work, such as Raft's ticks, is subtracted.

A secured member renews its policy and reloads its key set when a request finds them old, so the clock of their ages
stops with the timers. The audit entries of the counted requests are written as one block, inside the count.
"""

import fcntl
import itertools
import os
import re
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from pathlib import Path

from lib import auth, etcd, fhir, reindexing
from lib.cluster import ClusterError, LocalCluster
from lib.processes import wait_until

from . import http_load, secured_member, spine_people
from .national_requests import National
from .progress import say
from .spine_requests import Request, Workload, checked

# In the order of their runs. All requests are built beforehand, so no read may be built before an update that it precedes.
PLAIN = {"get": "get", "put": "put", "pds-read": "PDS read", "pds-search": "PDS search", "eps-release": "EPS release",
         "eps-order": "EPS order", "pds-update": "PDS update"}
SECURED = {f"secured-{kind}": request for kind, request in PLAIN.items()}
KINDS = PLAIN | SECURED
KEY_VALUE = {"get", "put"}
# How far each count may exceed the recorded one. The last two depend on the scheduler, and need an idle machine.
TOLERANCES = {"instructions": 0.1, "allocations": 0.1, "system calls": 0.3, "wakeups": 0.3}
# A task that runs only in the idle period would be subtracted too, and make a request look cheap.
IDLE_SHARE_MAX = 0.1
# libdispatch then ends a thread, and freeing the cache that it filled during the load costs as much as 15 gets.
IDLE_THREAD_SECONDS = 5
PATIENTS, REQUESTS, WARM_UP = 200, 100, 10
ALLOCATORS = ("malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc", "operator new(unsigned long)")
# Only bounds a hang.
SECONDS_MAX = 600
SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

// Valgrind 3.19 writes to the mask, and crashes on libdispatch's constant one. Its thread only has to sleep.
int sigsuspend(const sigset_t *mask) { return pause(); }

static struct timespec stopped_at;
static _Atomic int is_stopping, is_stopped;

#ifdef STOPS_AGES
// The server measures ages and leases by CLOCK_BOOTTIME. Raft's ticks and all timestamps use other clocks.
int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    if (clock != CLOCK_BOOTTIME || !is_stopped) return real(clock, time);
    *time = stopped_at;
    return 0;
}
#endif

static int thread_is(const char *prefix) {
    static __thread char name[16];
    if (!name[0]) prctl(PR_GET_NAME, name);
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

static void wait_while_timers_are_locked(void) {
    int error = errno, file = open(TIMERS, O_RDONLY);
    if (file >= 0 && flock(file, LOCK_SH | LOCK_NB) != 0) {
        if (!is_stopping++) {
            clock_gettime(CLOCK_BOOTTIME, &stopped_at);
            // Another thread may read the clock before it stops, and must not see it go back.
            stopped_at.tv_sec += 1;
            is_stopped = 1;
        }
        flock(file, LOCK_SH);
    }
    close(file);
    errno = error;
}

// One thread of libdispatch ends every Task.sleep. The other callers are NIO's event loops.
int epoll_wait(int poll, struct epoll_event *events, int count, int timeout) {
    int result = epoll_pwait(poll, events, count, timeout, NULL);
    if (!thread_is("NIO-")) wait_while_timers_are_locked();
    return result;
}

// The Ticker's thread wakes the periodic tasks.
int usleep(useconds_t time) {
    int result = nanosleep(&(struct timespec){time / 1000000, time % 1000000 * 1000}, NULL);
    if (thread_is("spine-ticker")) wait_while_timers_are_locked();
    return result;
}
"""

Counts = dict[str, float]


class Anonymous(National):
    def headers(self, caller: str = "pds") -> dict[str, str]:
        return Workload.headers(self)


class Server:
    """Counts wakeups."""

    def __init__(self, folder: Path, spined: Path, is_secured: bool) -> None:
        self.output = folder / "output"
        self.timers = folder / "timers"
        people, flags = spine_people.population(1), ["--scrub-bytes-per-second=0"]
        self.secured = secured_member.SecuredMember(folder, spined.parent, lambda _: self._wrapper(), flags) if is_secured else None
        self.cluster = self.secured or LocalCluster(folder, spined, 1, wrap=lambda _: self._wrapper(), flags=flags)
        self.node = self.cluster.nodes[0]
        self.tls: ssl.SSLContext | None = self.secured.tls if self.secured else None
        self.workload = (National(people, PATIENTS, self.secured.tokens, folder / "prescribers") if self.secured
                         else Anonymous(people, PATIENTS, {}, folder / "prescribers"))
        # Root's connection to a secured member.
        self.root: etcd.Client | None = None
        # With TLS, the counted requests use the connection of their warm-up. A handshake costs as much as many requests.
        self.connection: http_load.Connection | None = None
        # By thread, including those that have ended.
        self.wakeups: dict[Path, str] = {}

    def tool(self) -> list[str]:
        return []

    def totals(self) -> Counts:
        """Since any fixed time before the first call."""
        self.wakeups |= self._of_threads("voluntary_ctxt_switches")
        return {"wakeups": sum(map(int, self.wakeups.values()))}

    def keep_profile(self, path: Path) -> None:
        """Of the latest kind, if this server has profiles."""

    def measure(self, kinds: Sequence[str], profiles: Path | None) -> dict[str, Counts]:
        self.cluster.start()
        try:
            self.cluster.wait_serving(seconds=SECONDS_MAX)
            if not self.secured:
                with closing(etcd.Client(self.node.endpoint)) as client:
                    auth.set_auditing(client, "fhir", False, SECONDS_MAX)
            # Compiling the search parameters and building the first index must not fall into the counted requests.
            self.cluster.get(f"{self.node.fhir}/metadata", SECONDS_MAX)
            token = self.workload.tokens.get("fhir")
            reindexing.wait_complete(fhir.Server(self.node.fhir, token=token, tls=self.tls), SECONDS_MAX)
            self.workload.load(self.node.fhir, self.tls, iter(range(PATIENTS)), token)
            with ExitStack() as stack:
                client = stack.enter_context(closing(self.secured.connect() if self.secured else etcd.Client(self.node.endpoint)))
                secured_member.trust_prescribers(client, self.workload.prescribers)
                if self.secured:
                    self.root = stack.enter_context(closing(self.secured.connect()))
                    self.secured.control_access(self.root, client)
                for key in range(REQUESTS if KEY_VALUE & {KINDS[kind] for kind in kinds} else 0):
                    client.put(b"%d" % key, bytes(256), SECONDS_MAX)
                runs = {kind: self._prepare(KINDS[kind], client) for kind in kinds}
                counts = {}
                with self._timers_held():
                    for kind in kinds:
                        is_https = self.tls and KINDS[kind] not in KEY_VALUE
                        self.connection = stack.enter_context(closing(self._connect())) if is_https else None
                        counts[kind] = self._per_request(*runs[kind])
                        if self.connection:
                            self.connection.close()
                        if profiles:
                            self.keep_profile(profiles / f"{kind}.cg")
        finally:
            # An orderly stop takes seconds under valgrind.
            self.cluster.kill()
        self.cluster.delete()
        return counts

    def _wrapper(self) -> list[str]:
        library = self.output.with_name("shim.so")
        macros = [f'-DTIMERS="{self.timers}"', *(["-DSTOPS_AGES"] if self.secured else [])]
        subprocess.run(["cc", "-shared", "-fPIC", *macros, "-o", library, "-xc", "-"], input=SHIM, text=True, check=True)
        return ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0))), "chrt", "--batch", "0",
                "env", f"LD_PRELOAD={library}", "SWIFT_DETERMINISTIC_HASHING=1", *self.tool()]

    @contextmanager
    def _timers_held(self) -> Iterator[None]:
        with self.timers.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            waiter = re.compile(rf"-> FLOCK +ADVISORY +READ +{self.node.pid} ")
            wait_until("the server's timers are held", lambda: waiter.search(Path("/proc/locks").read_text()), SECONDS_MAX)
            time.sleep(IDLE_THREAD_SECONDS + 1)
            yield

    def _of_threads(self, field: str) -> dict[Path, str]:
        values = {}
        for path in Path(f"/proc/{self.node.pid}/task").iterdir():
            # libdispatch ends idle threads.
            with suppress(FileNotFoundError, ProcessLookupError):
                values[path] = (path / "status").read_text().partition(f"\n{field}:")[2].split()[0]
        return values

    def _paced(self, count: int) -> Iterator[int]:
        for number in range(count):
            yield number
            wait_until("the server's threads sleep", lambda: set(self._of_threads("State").values()) <= {"S", "Z"}, SECONDS_MAX, pause=0.001)

    def _prepare(self, kind: str, client: etcd.Client) -> list[Callable[[], object]]:
        """The warm-up and the counted run."""
        def call(count: int) -> object:
            return [client.put(b"%d" % key, bytes(256), SECONDS_MAX) if kind == "put" else client.get(b"%d" % key, SECONDS_MAX)["kvs"][0]
                    for key in self._paced(count)]

        if kind in KEY_VALUE:
            return [lambda: call(WARM_UP), lambda: call(REQUESTS)]
        # One phase updates no patient twice.
        requests = self.workload.phase([kind] * (WARM_UP + REQUESTS), self._send)
        return [lambda: self._send(requests[:WARM_UP]), lambda: self._send(requests[WARM_UP:])]

    def _connect(self) -> http_load.Connection:
        return http_load.Connection(self.node.fhir_port, self.tls)

    def _send(self, requests: Sequence[Request]) -> object:
        with nullcontext(self.connection) if self.connection else closing(self._connect()) as connection:
            return checked(requests, [connection.exchange(requests[index].encoded) for index in self._paced(len(requests))])

    def _write_audit_entries(self) -> None:
        for _ in self._paced(1 if self.root else 0):
            secured_member.write_audit_entries(self.root)

    def _per_request(self, warm_up: Callable[[], object], run: Callable[[], object]) -> Counts:
        self.totals()
        warm_up()
        self._write_audit_entries()
        entries = secured_member.audit_entries(self.root) if self.root else 0
        began, before = time.monotonic(), self.totals()
        run()
        self._write_audit_entries()
        ended, after = time.monotonic(), self.totals()
        time.sleep(min(max(ended - began, 2), 10))
        share, later = (ended - began) / (time.monotonic() - ended), self.totals()
        if self.root and (added := secured_member.audit_entries(self.root) - entries) < REQUESTS:
            raise ClusterError(f"the audit log has {added} new entries for {REQUESTS} requests")
        busy, idle = ({name: after[name] - before[name] for name in after}, {name: (later[name] - after[name]) * share for name in after})
        if idle.get("instructions", 0) > busy.get("instructions", 0) * IDLE_SHARE_MAX:
            raise ClusterError(f"background work is not held: it explains {idle['instructions']:,.0f} of {busy['instructions']:,.0f} instructions")
        return {name: round((busy[name] - idle[name]) / REQUESTS, 1) for name in after}


class TracedServer(Server):
    def tool(self) -> list[str]:
        return ["strace", "--daemonize", "--follow-forks", "--raw=all", f"--output={self.output}"]

    def totals(self) -> Counts:
        return {"system calls": len(re.findall(r"^\d+ +\w+\(", self.output.read_text(), re.MULTILINE))}


class ProfiledServer(Server):
    def __init__(self, folder: Path, spined: Path, is_secured: bool) -> None:
        super().__init__(folder, spined, is_secured)
        self.counts: Counts = {"instructions": 0, "allocations": 0}
        self.dumps = 0
        # A killed valgrind leaves its pipes behind.
        self.pipes = f"--vgdb-prefix={folder.resolve() / 'vgdb'}"

    def tool(self) -> list[str]:
        return ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", "--compress-strings=no",
                f"--callgrind-out-file={self.output}", self.pipes]

    def totals(self) -> Counts:
        for command in ("instrumentation on", "dump"):
            subprocess.run(["vgdb", self.pipes, f"--pid={self.node.pid}", *command.split()], check=True, capture_output=True, timeout=SECONDS_MAX)
        self.dumps += 1
        profile = Path(f"{self.output}.{self.dumps}").read_text()
        if not (total := re.search(r"^totals: (\d+)", profile, re.MULTILINE)):
            raise ClusterError("callgrind's profile has no totals")
        self.counts["instructions"] += int(total[1])
        calls = re.findall(r"^cfn=(.*)\ncalls=(\d+)", profile, re.MULTILINE)
        self.counts["allocations"] += sum(int(count) for function, count in calls if function in ALLOCATORS)
        return dict(self.counts)

    def keep_profile(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        # The last dump has the idle period.
        with open(f"{self.output}.{self.dumps - 1}") as raw, path.open("w") as kept:
            subprocess.run(["swift", "demangle", "--simplified"], stdin=raw, stdout=kept, check=True, timeout=SECONDS_MAX)


SERVERS = {"instructions": ProfiledServer, "system-calls": TracedServer, "wakeups": Server}


def measure(folder: Path, spined: Path, kinds: Sequence[str], wanted: Sequence[str], profiles: Path | None = None) -> dict[str, Counts]:
    """`wanted` has keys of `SERVERS`. The folder `profiles` gets callgrind's profile of each kind."""
    # Valgrind gives up on the debug information that Swift writes.
    subprocess.run(["strip", "--strip-debug", "-o", folder / "spined", spined], check=True)
    found: dict[str, Counts] = {kind: {} for kind in kinds}
    for name, is_secured in itertools.product((name for name in SERVERS if name in wanted), (False, True)):
        if not (chosen := [kind for kind in KINDS if kind in kinds and (kind in SECURED) == is_secured]):
            continue
        say(f"Counting the {name} of {', '.join(chosen)}")
        server = SERVERS[name](folder / (f"secured-{name}" if is_secured else name), folder / "spined", is_secured)
        for kind, counts in server.measure(chosen, profiles).items():
            if min(counts.values()) <= 0:
                raise ClusterError(f"background work has hidden the cost of {kind}: {counts}")
            found[kind] |= counts
    (folder / "spined").unlink()
    return found
