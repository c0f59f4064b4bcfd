"""One run of the load generator, with what the servers use for it."""

import json
import os
import resource
import subprocess
import time
from contextlib import contextmanager

from lib.cluster import ClusterError

from .histogram import Histogram

CONNECTIONS_MAX = 16
# Operations whose clients share streams, one for each connection: few, so that messages hold many.
PIPELINED = ("native-get", "native-put")
STREAMS_MAX = 2
VALUE_BYTES = 256
# Keys in each transaction of a bulk load, which must fit a request of etcd's and the window of a connection.
BATCH, BATCH_CLIENTS = 100, 16
# The generator's names of calls that make a revision each.
WRITES = ("put", "transact", "write")


def words(tools, endpoints, operation, clients, **options):
    """The generator's command line. Clients share up to 16 connections, as the parts of a service do."""
    most = STREAMS_MAX if operation in PIPELINED else CONNECTIONS_MAX
    options.setdefault("connections", min(clients, most))
    command = [str(tools / "loadgenerator"), "--endpoints", ",".join(endpoints), "--operation", operation,
               "--clients", str(clients)]
    for name, value in options.items():
        command += [f"--{name.replace('_', '-')}"] + ([] if value is True else [str(value)])
    return command


def begin(process):
    """Starts a `ready` generator without waiting for it, so that several can run together."""
    process.stdin.write("go\n")
    process.stdin.flush()


def finish(process, what):
    """The generator's figures, once it has ended."""
    output, complaint = process.communicate("go\n")
    if process.returncode != 0:
        raise ClusterError(f"{what}: {complaint.strip()}")
    return json.loads(output.splitlines()[-1])


def start(command):
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, text=True)


@contextmanager
def ready(command, what):
    """The generator of a `paused` command, connected and warm: `finish` makes it begin."""
    process = start(command)
    try:
        if process.stdout.readline() != "ready\n":
            finish(process, what)
        yield process
    finally:
        process.kill()
        process.wait()


def machine_cpu():
    """Seconds that all processors together have worked (proc(5), /proc/stat)."""
    with open("/proc/stat") as file:
        user, nice, system, _idle, _waiting, *interrupts = map(int, file.readline().split()[1:9])
    return (user + nice + system + sum(interrupts)) / os.sysconf("SC_CLK_TCK")


def children_cpu() -> float:
    """Of the processes that have ended and been waited for, with theirs."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Others:
    """What other work uses of the machine while something is measured.

    servers: tells the seconds of processor time that they have used.
    """

    def __init__(self, servers):
        self.servers, self.began = servers, time.monotonic()
        self.before = machine_cpu() - servers()

    def cores(self, generator):
        """generator: the same of the load generator, from the beginning on."""
        used = machine_cpu() - self.servers() - generator - self.before
        return round(max(0, used / (time.monotonic() - self.began)), 2)


def rate(figures, operations):
    """Operations a second. Those answered in time count; where none was, all that came, until the last.

    operations: how many there were, where that is another number than that of the answers.
    """
    if figures["operations_in_time"] == 0:
        return operations / figures["seconds_until_answered"]
    return figures["operations_in_time"] / figures["seconds"] * operations / figures["operations"]


def measure(tools, store, operation, clients, **options):
    """Warms up, lets the servers come to rest, loads them, and counts their CPU until they rest again.

    Checks that the store has moved by as many revisions as writes were acknowledged. Of a load that survives
    failures those without an answer may be in it or not; those that were refused may not.
    """
    command = words(tools, [store.leader().endpoint], operation, clients, paused=True, **options)
    what = f"{store.name}, {operation}, {clients} clients"
    with ready(command, what) as process:
        cpu, revision, syncs = store.cpu_at_rest(), store.revision(), store.syncs()
        others = Others(store.cpu)
        figures = finish(process, what)
    others = others.cores(figures["cpu_seconds"])
    cpu = store.cpu_at_rest() - cpu
    count, in_syncs = (after - before for after, before in zip(store.syncs(), syncs))
    histograms = {name: Histogram(cells) for name, cells in figures.pop("histograms").items()}
    # A transaction is one revision, however much it puts.
    written = sum(histograms[name].total for name in WRITES if name in histograms)
    unknown = figures["failures"] + figures["unanswered"]
    moved = store.revision() - revision
    if not written <= moved <= written + unknown:
        raise ClusterError(f"{what}: {written} writes were acknowledged, of {unknown} it is not known, and "
                           f"{moved} revisions were made")
    # Of a watch only the events count: its puts are what it takes to have some.
    if operation == "watch":
        histograms = {"watch": histograms["watch"]}
    total = sum(histograms.values(), Histogram())
    operations = total.total
    refusals = Histogram(figures["refusals"])

    def each(seconds):
        return seconds / operations * 1e6 if operations else None

    return {
        "clients": clients, "operations": operations, "seconds": figures["seconds"],
        "rate": rate(figures, operations),
        "refused": refusals.total, "refused_p99_us": refusals.percentile(99),
        "failed": figures["failures"], "first_failure": figures["first_failure"],
        "unanswered": figures["unanswered"],
        "sync_us": in_syncs / count * 1e6 if count else None,
        "server_cpu_us": each(cpu), "generator_cpu_us": each(figures["cpu_seconds"]),
        "generator_share_of_core": round(figures["cpu_seconds"] / figures["seconds_until_answered"], 3),
        "cores_used_by_others": others, "histogram": total, "generator": command,
        **store.memory()}
