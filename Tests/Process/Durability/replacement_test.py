"""The members of a cluster are replaced one after the other, its leader among them, while a service writes and
reads through SpineClient and sees no error (docs/operations/membership.md).

Each member is removed, ends, and a new one with an empty directory takes its place at the same address. The
log is cut behind what it would need: its state comes as a group snapshot.
"""

import json
import os
import statistics
import subprocess
import time

from Durability.nodes import KEPT, metric, segments
from Harness.calls import PATIENCE, eventually
from Harness.checks import check, sized
from Harness.membership import id_of, wait_started, wait_voting
from lib import watchdog

VALUE_BYTES = 64_000
RECORDS = sized(250, 500)  # two or four times what the log keeps
QUIET_SECONDS = sized(2, 5)
REPLACEMENTS = sized(1, 3)


def replace(cluster, victim):
    """Seconds from the order to remove a member until another votes in its place."""
    begun = time.monotonic()
    others = [node for node in cluster.nodes if node is not victim]
    # The answer may come too late under load; the removal goes on.
    cluster.etcdctl("member", "remove", id_of(cluster, victim), at=others, code=None)
    eventually(f"the end of {victim.name}", lambda: not victim.running(), 0.05)
    victim.process.wait(PATIENCE)
    cluster.nodes.remove(victim)
    node = cluster.new_node(like=victim)
    cluster.add_with_etcdctl(node)
    cluster.start([node])
    wait_voting(cluster, node)
    wait_started(cluster)
    return time.monotonic() - begun


def test_members_are_replaced_under_load(clusters, binaries, request):
    cluster = clusters.serving(flags=["--log-bytes-kept", str(KEPT)])
    wait_started(cluster)
    oldest = [segments(node)[0] for node in cluster.nodes]
    for number in range(RECORDS):
        cluster.client().put(b"there/%d" % number, os.urandom(VALUE_BYTES), timeout=20)
    eventually("log truncation", lambda: not any(segment.exists() for segment in oldest))
    load = subprocess.Popen(
        [binaries / "clientload", "--endpoints", ",".join(node.endpoint for node in cluster.nodes)],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    request.addfinalizer(load.kill)
    with watchdog.limit(PATIENCE):
        assert load.stdout.readline() == "ready\n"
    begun = time.monotonic()
    time.sleep(QUIET_SECONDS)
    took, received, led = [], [], 0
    with check(f"{REPLACEMENTS} members are replaced under load, each by a group snapshot"):
        for number in range(REPLACEMENTS):
            # The leader first, then whoever has been there longest.
            leader = cluster.leader()
            victim = leader if number % 3 == 0 else cluster.nodes[0]
            led += victim is leader
            took.append(replace(cluster, victim))
            received.append(metric(cluster.nodes[-1], "spine_network_snapshot_received_bytes_total"))
        assert min(received) > RECORDS * VALUE_BYTES, received
    changed = time.monotonic() - begun
    figures = json.loads(load.communicate(timeout=PATIENCE)[0].splitlines()[-1])
    with check("a service that writes and reads through SpineClient sees no error"):
        assert not figures["wrong"], f"{len(figures['wrong'])}: {figures['wrong'][:5]}"
        assert figures["reads"] == sum(figures["writes"]) > 100, figures
    quiet = figures["writes"][1:QUIET_SECONDS]
    during = figures["writes"][QUIET_SECONDS:int(changed)] or [0]
    print(f"{REPLACEMENTS} members replaced, {led} of them leaders, in {statistics.median(took):.1f} s "
          f"each in the median; {sum(figures['writes'])} writes: {statistics.mean(quiet):.0f} a second before, "
          f"{statistics.mean(during):.0f} meanwhile; the slowest request took {max(figures['slowest']):.0f} ms")
