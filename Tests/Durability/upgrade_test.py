"""A loaded cluster is upgraded one node at a time, rolled back under a hold, and upgraded again.

With --released DIR the old members run the binaries of the first release (`Cluster/run upgrade-test`
builds them). Without it they run this build with `--max-cluster-level 1`.
"""

import argparse
import json
import subprocess
import sys
import threading
import time
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes
from lib.checks import Checks
from lib.cluster import LocalCluster
from lib.failover import KeyWriter, PatientWriter


class MixedCluster(LocalCluster):
    def __init__(self, folder, binaries, released):
        super().__init__(folder, binaries / "spined")
        self.binaries, self.released = binaries, released
        self.old = {node.name for node in self.nodes}

    def command(self, node):
        words = super().command(node)
        if node.name not in self.old:
            return words
        if self.released:
            return [self.released / "spined", *words[1:]]
        return [*words, "--max-cluster-level", "1"]

    def restart(self, node, old):
        assert not self.stop([node]), f"{node.name} had to be killed"
        (self.old.add if old else self.old.discard)(node.name)
        self.start([node])
        self.wait_serving()

    def upgrade(self, verb):
        return subprocess.run(
            [self.binaries / "spinectl", "--endpoints", ",".join(self.endpoints), "--timeout", "60",
             "upgrade", verb, "-o", "json"], capture_output=True, text=True, timeout=120,
            check=False)

    def wait_status(self, level, held, supported):
        seen = []

        def matches():
            done = self.upgrade("status")
            seen.append(done.stdout + done.stderr)
            if done.returncode != 0:
                return False
            status = json.loads(done.stdout)
            members = sorted(status["members"], key=lambda member: member["name"])
            found = status["level"], status["held"], [m.get("supportedLevel") for m in members]
            return found == (level, held, supported)

        try:
            processes.wait_until("the status", matches, 60, pause=0.2)
        except TimeoutError:
            raise AssertionError(f"wanted {level, held, supported}, found {seen[-1]}") from None

    def directory_versions(self):
        return [(node.data / "identity").read_text().splitlines()[0] for node in self.nodes]


class RetryingClient(threading.Thread):
    """Writes a counter and reads it back at the next member; each call is retried for up to a minute."""

    def __init__(self, nodes, stop):
        super().__init__(daemon=True)
        self.nodes, self.stop = nodes, stop
        self.turn, self.count, self.errors = 0, 0, []

    def retry(self, call):
        deadline = time.monotonic() + 60
        while True:
            self.turn += 1
            client = etcd.Client(self.nodes[self.turn % len(self.nodes)].endpoint)
            try:
                return call(client)
            except grpc.RpcError as error:
                transient = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
                if error.code() not in transient or time.monotonic() > deadline:
                    raise
                time.sleep(0.05)
            finally:
                client.close()

    def run(self):
        while not self.stop.wait(0.02):
            key = b"counter/%d" % self.count
            try:
                self.retry(lambda client, key=key: client.put(key, key))
                found = self.retry(lambda client, key=key: client.get(key))["kvs"]
                if [kv["value"] for kv in found] != [key]:
                    self.errors.append(f"{key} read as {found}")
            except grpc.RpcError as error:
                self.errors.append(str(error))
            self.count += 1


def check_rolling_upgrade(checks, cluster):
    n1, n2, n3 = cluster.nodes
    with checks.check("the level stays 1 while a member is old, and finalize names that member"):
        cluster.restart(n3, old=False)
        cluster.wait_status(1, False, [1, 1, 3])
        cluster.restart(n2, old=False)
        cluster.wait_status(1, False, [1, 3, 3])
        held = cluster.upgrade("hold")
        assert (held.returncode, held.stderr) == (0, ""), held
        refused = cluster.upgrade("finalize")
        assert refused.returncode == 1 and "(n1) supports level 1" in refused.stderr, refused
        cluster.wait_status(1, True, [1, 3, 3])

    with checks.check("under a hold every member is upgraded and rolled back"):
        cluster.restart(n1, old=False)
        cluster.wait_status(1, True, [3, 3, 3])
        assert cluster.directory_versions() == ["version 1"] * 3
        for node in cluster.nodes:
            cluster.restart(node, old=True)
        for node in cluster.nodes:
            cluster.restart(node, old=False)
        cluster.wait_status(1, True, [3, 3, 3])

    with checks.check("finalize is refused while a member is down"):
        cluster.stop([n3])
        cluster.wait_status(1, True, [3, 3, None])
        refused = cluster.upgrade("finalize")
        assert refused.returncode == 1 and "(n3) is unreachable" in refused.stderr, refused
        cluster.restart(n3, old=False)
        cluster.wait_status(1, True, [3, 3, 3])

    with checks.check("finalize raises the level, and every data directory records it"):
        done = cluster.upgrade("finalize")
        assert done.returncode == 0, done
        cluster.wait_status(3, False, [3, 3, 3])
        processes.wait_until(
            "the directories", lambda: cluster.directory_versions() == ["version 3"] * 3, 60)

    with checks.check("a hold that comes too late for a rollback says so"):
        assert "already at level 3" in cluster.upgrade("hold").stderr
        assert cluster.upgrade("finalize").returncode == 0


def check_old_release_is_refused(checks, cluster):
    node = cluster.nodes[0]
    with checks.check("the old release refuses a data directory at level 3, and leaves it intact"):
        cluster.stop([node])
        cluster.old.add(node.name)
        cluster.start([node])
        processes.wait_until("its exit", lambda: not node.running(), 60)
        assert "has format version 3" in node.log_tail(), node.log_tail()
        cluster.restart(node, old=False)

    with checks.check("the old release cannot join a cluster at level 3; the new one then can"):
        joiner = LocalCluster(cluster.folder / "joiner", cluster.released / "spined", nodes=1)
        new = joiner.nodes[0]
        new.name = "n4"
        subprocess.run(
            [cluster.binaries / "spinectl", "member", "add", "n4", "--peer-urls", new.peer,
             "--endpoints", node.endpoint], check=True, capture_output=True, timeout=60)
        peers = ",".join(f"{n.name}={n.peer}" for n in [*cluster.nodes, new])
        words = joiner.command(new)
        words[words.index("--initial-cluster") + 1] = peers
        words[words.index("--initial-cluster-state") + 1] = "existing"
        joiner.command = lambda _: words
        joiner.start()
        processes.wait_until(
            "the refusal", lambda: "version 12 of the peer protocol" in new.log_tail(1000)
            and "upgrade that member" in node.log_tail(1000), 60)
        joiner.kill()
        words[0] = cluster.server
        joiner.start()
        cluster.wait_status(3, False, [3, 3, 3, 3])


def check_level_rises_by_itself(checks, cluster):
    with checks.check("without a hold the level rises once the last member is upgraded"):
        cluster.old = {"n1"}
        cluster.start()
        cluster.wait_serving()
        cluster.wait_status(1, False, [1, 3, 3])
        cluster.restart(cluster.nodes[0], old=False)
        cluster.wait_status(3, False, [3, 3, 3])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--released", type=Path)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("upgrades")
    with processes.scratch() as folder:
        cluster = MixedCluster(Path(folder) / "loaded", options.bin, options.released)
        cluster.start()
        cluster.wait_serving()
        stop = threading.Event()
        writers = [KeyWriter("k", cluster.nodes, stop), PatientWriter("p", cluster.nodes, stop)]
        client = RetryingClient(cluster.nodes, stop)
        for thread in [client, *writers]:
            thread.start()
        processes.wait_until("writes", lambda: all(len(w.acknowledged) > 20 for w in writers), 60)
        check_rolling_upgrade(checks, cluster)
        stop.set()
        with checks.check("a retrying client saw no error, and no acknowledged write is lost"):
            for thread in [client, *writers]:
                thread.join(150)
                assert not thread.is_alive()
            assert client.count > 10 and not client.errors, (client.count, client.errors[:3])
            for writer, node in zip(writers, cluster.nodes, strict=False):
                assert not writer.lost(node)
        with checks.check("no member found a difference between replicas"):
            for node in cluster.nodes:
                assert "CORRUPT" not in node.log_tail(100_000), node.log_tail(20)
        if options.released:
            check_old_release_is_refused(checks, cluster)
        processes.end_all()
        check_level_rises_by_itself(
            checks, MixedCluster(Path(folder) / "unheld", options.bin, options.released))
    checks.finish()


if __name__ == "__main__":
    main()
