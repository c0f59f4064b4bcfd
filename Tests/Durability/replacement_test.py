"""The members of a cluster are replaced one after the other, its leader among them, while a service writes and
reads through SpineClient and sees no error (docs/operations/membership.md).

    replacement_test.py --bin DIR [--replacements N]

Each member is removed, ends, and a new one with an empty directory takes its place at the same address. The
log is cut behind what it would need: its state comes as a group snapshot.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes, watchdog  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import free_base_port, http_get  # noqa: E402
from lib.growing import PATIENCE, GrowingCluster  # noqa: E402

LOG_BYTES_KEPT = 8 << 20
VALUE_BYTES = 64_000
RECORDS = 500  # four times what the log keeps
QUIET_SECONDS = 5


def replace(cluster, victim):
    """Seconds from the order to remove a member until another votes in its place."""
    begun = time.monotonic()
    others = [node for node in cluster.nodes if node is not victim]
    # The answer may come too late under load; the removal goes on.
    cluster.ctl("member", "remove", cluster.id_of(victim), at=others, code=None)
    processes.wait_until(f"the end of {victim.name}", lambda: not victim.running(), PATIENCE)
    victim.process.wait(PATIENCE)
    cluster.nodes.remove(victim)
    node = cluster.new_node(like=victim)
    cluster.add(node)
    cluster.start([node])
    cluster.wait_voting(node)
    cluster.wait_started()
    return time.monotonic() - begun


def snapshots_received(node):
    text = http_get(f"{node.client}/metrics", 10).decode()
    return float(text.split("\nspine_network_snapshot_received_bytes_total ")[1].split("\n")[0])


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--replacements", type=int, default=3)
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("replacement")
    binaries = options.bin.resolve()
    with processes.scratch() as folder:
        cluster = GrowingCluster(
            Path(folder) / "replaced", binaries / "spined", free_base_port(3 + options.replacements),
            flags=["--log-bytes-kept", str(LOG_BYTES_KEPT)])
        cluster.start()
        cluster.wait_started()
        client = etcd.Client(cluster.nodes[0].endpoint)
        for number in range(RECORDS):
            client.put(b"there/%d" % number, os.urandom(VALUE_BYTES), timeout=20)
        client.close()
        load = subprocess.Popen(
            [binaries / "clientload", "--endpoints", ",".join(node.endpoint for node in cluster.nodes)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        with watchdog.limit(PATIENCE):
            assert load.stdout.readline() == "ready\n"
        begun = time.monotonic()
        time.sleep(QUIET_SECONDS)
        took, received, led = [], [], 0
        with checks.check(f"{options.replacements} members are replaced under load, each by a group snapshot"):
            for number in range(options.replacements):
                # The leader first, then whoever has been there longest.
                leader = processes.wait_until("a leader", lambda: etcd.leader_of(cluster.nodes), PATIENCE)
                victim = leader if number % 3 == 0 else cluster.nodes[0]
                led += victim is leader
                took.append(replace(cluster, victim))
                received.append(snapshots_received(cluster.nodes[-1]))
            assert min(received) > RECORDS * VALUE_BYTES, received
        changed = time.monotonic() - begun
        figures = json.loads(load.communicate(timeout=PATIENCE)[0].splitlines()[-1])
        with checks.check("a service that writes and reads through SpineClient sees no error"):
            assert not figures["wrong"], f"{len(figures['wrong'])}: {figures['wrong'][:5]}"
            assert figures["reads"] == sum(figures["writes"]) > 100, figures
        quiet = figures["writes"][1:QUIET_SECONDS]
        during = figures["writes"][QUIET_SECONDS:int(changed)]
        print(f"{options.replacements} members replaced, {led} of them leaders, in {statistics.median(took):.1f} s "
              f"each in the median; {sum(figures['writes'])} writes: {statistics.mean(quiet):.0f} a second before, "
              f"{statistics.mean(during):.0f} meanwhile; the slowest request took {max(figures['slowest']):.0f} ms")
        cluster.stop()
    checks.finish()


if __name__ == "__main__":
    main()
