"""The two stores side by side, each a cluster as it is shipped: what they use, and when they rest."""

import json
import os
import re
import shutil
import time
from pathlib import Path

from lib import etcd, processes
from lib.cluster import ClusterError, LocalCluster, http_get

# Where `Cluster/run bench` unpacks etcd 3.5. Debian 12's own is 3.4.
UNPACKED_ETCD = Path(__file__).resolve().parents[2] / ".build" / "etcd-3.5" / "usr" / "bin" / "etcd"
ETCD = str(UNPACKED_ETCD) if UNPACKED_ETCD.exists() else "/usr/bin/etcd"
# With a million keys etcd reads its whole database and log before it serves.
ETCD_SERVING_SECONDS_MAX = 600
REST_SECONDS = 0.5
SYNCS = "etcd_disk_wal_fsync_duration_seconds"
# Of a core, for each three nodes of a cluster: heartbeats and timers use less.
REST_SHARE = 0.10
REST_SECONDS_MAX = 1800


def cpu(nodes):
    """Seconds of user and system time, all threads of all nodes."""
    return sum(processes.cpu_seconds(node.pid) for node in nodes)


def precise_cpu(pid: int) -> float:
    """From the process's CPU clock, as clock_getcpuclockid(3) names it. /proc counts in 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_at_rest(nodes, name):
    """The same once flushes and compactions that the load has left behind are done: when all nodes together
    use next to nothing."""
    deadline = time.monotonic() + REST_SECONDS_MAX
    used = cpu(nodes)
    while True:
        time.sleep(REST_SECONDS)
        before, used = used, cpu(nodes)
        if used - before < REST_SHARE * REST_SECONDS * max(1, len(nodes) / 3):
            return used
        if time.monotonic() > deadline:
            raise ClusterError(f"{name} is still busy {REST_SECONDS_MAX} s after the load")


class Store:
    """A cluster of one of the servers.

    core: the one on which all of its nodes run, and which is all that they see of the machine.
    """

    def __init__(self, folder, server, nodes=3, flags=(), core=None):
        pinned = [] if core is None else ["taskset", "--cpu-list", core]
        if Path(server).name == "etcd":
            # The default of 2 GiB is too little for many rounds of puts.
            flags = ["--quota-backend-bytes", str(8 << 30), *flags]
        self.cluster = LocalCluster(folder, server, nodes, flags=flags, wrap=lambda node: pinned)
        self.name = Path(server).name

    def start(self):
        self.cluster.start()
        if self.cluster.is_etcd:
            self.cluster.wait_serving(seconds=ETCD_SERVING_SECONDS_MAX)
        else:
            self.cluster.wait_serving()

    def restart(self):
        self.cluster.stop()
        self.start()

    def stop(self):
        self.cluster.stop()
        self.cluster.delete()

    def save(self, folder: Path) -> None:
        """Copies the stopped cluster into `folder`, for `take`."""
        partial = folder / f"{self.name}.partial"
        shutil.copytree(self.cluster.folder, partial, ignore=shutil.ignore_patterns("reserve"))
        (partial / "cluster.json").write_text(json.dumps({"base_port": self.nodes[0].client_port, "token": self.cluster.token}))
        partial.rename(folder / self.name)
        # Otherwise the kernel writes the copy during a measurement.
        os.sync()

    def take(self, folder: Path) -> bool:
        """Moves the copy of this server's cluster out of `folder`, and becomes that cluster. False if there is none."""
        if not (folder / self.name).is_dir():
            return False
        old = self.cluster
        old.folder.parent.mkdir(parents=True, exist_ok=True)
        (folder / self.name).rename(old.folder)
        self.cluster = LocalCluster(old.folder, old.server, len(old.nodes), flags=old.flags, wrap=old.wrap,
                                    **json.loads((old.folder / "cluster.json").read_text()))
        return True

    def credentials(self) -> dict[str, str]:
        """As options of the load generator."""
        return {}

    @property
    def nodes(self):
        return self.cluster.nodes

    def leader(self):
        leader = None
        deadline = time.monotonic() + 30
        while leader is None:
            if time.monotonic() > deadline:
                raise ClusterError(f"{self.name}: no node leads")
            leader = etcd.leader_of(self.nodes)
        return leader

    def revision(self):
        """Where the store stands, by a linearizable read."""
        client = etcd.Client(self.leader().endpoint)
        try:
            return client.get(b"-", timeout=30)["header"]["revision"]
        finally:
            client.close()

    def cpu(self, nodes=None):
        return cpu(nodes or self.nodes)

    def cpu_at_rest(self):
        return cpu_at_rest(self.nodes, self.name)

    def syncs(self):
        """How many times the nodes have synced their logs so far, and the seconds that took."""
        count = seconds = 0
        for node in self.nodes:
            text = http_get(f"{node.client}/metrics", 10).decode()
            count += float(re.search(rf"^{SYNCS}_count (\S+)$", text, re.M)[1])
            seconds += float(re.search(rf"^{SYNCS}_sum (\S+)$", text, re.M)[1])
        return count, seconds

    def memory(self):
        """Mean over the nodes, in MiB: what is theirs alone, and pages of files."""
        anonymous = files = 0
        for node in self.nodes:
            fields = {}
            for line in Path(f"/proc/{node.pid}/smaps_rollup").read_text().splitlines()[1:]:
                name, size = line.split()[:2]
                fields[name] = int(size)
            anonymous += fields["Anonymous:"]
            files += fields["Rss:"] - fields["Anonymous:"]
        count = len(self.nodes) * 1024
        return {"anonymous_mib": round(anonymous / count, 1), "file_mib": round(files / count, 1)}


def both(folder, options, core=None, spined_flags=()):
    """etcd and this store, those of the two that are asked for, in folders of their own."""
    servers = {"etcd": ETCD, "spined": options.bin / "spined"}
    stores = []
    for name in options.servers:
        shutil.rmtree(folder / name, ignore_errors=True)
        stores.append(Store(folder / name, servers[name], flags=spined_flags if name == "spined" else (), core=core))
    return stores
