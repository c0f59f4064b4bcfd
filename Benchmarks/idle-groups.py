"""What idle Raft groups cost, and how soon they have a leader again when the node that leads dies.

    idle-groups.py --bin DIR [--groups N] [--seconds S] [--rounds N] [--debug-build] [--slow-elections]

Three real processes with N groups beside the real ones (`spined --measure-idle-groups`). Once all
sleep: user and system time of each process over S seconds (proc(5)), messages, memory. Then, in
each round, one node is killed (SIGKILL), and the survivors' count of groups that they lead is
sampled until it is N again; meanwhile reads come for groups that nobody has asked for before. The node is
started again before the next round.

Exits with an error when groups go on working in their sleep (`STIRRING_MAX`) or a read fails.
`Cluster/run bench timing` also fails when a process costs more than 2% of a core,
or a read finds no leader: neither within two election timeouts of the kill, nor soon after it has
come (`REQUEST_WAIT_MAX`). With --debug-build it may cost twice as much: a build that is not optimised takes two to
three times what an optimised one does. With --slow-elections a read may wait longer, if it is answered: for thousands
of groups in such a build.
"""

import argparse
import os
import random
import re
import signal
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "Cluster"))
from lib import processes  # noqa: E402
from lib.timing import timing  # noqa: E402
from lib.cluster import LocalCluster, http_get  # noqa: E402

REAL_GROUPS = 3
ELECTION_TIMEOUT = 1.0  # seconds: spined's default
CORE_SHARE_MAX = 0.02
# Ticks and messages of a group in a second while all sleep. What is left is each process's own, however many
# groups it has.
STIRRING_MAX = 0.01
SAMPLE_SECONDS = 0.01
# Seconds for which a read may wait that comes later than two election timeouts after the kill: it begins an
# election at once.
REQUEST_WAIT_MAX = 0.5 * ELECTION_TIMEOUT
READERS = 8
READS_PER_SECOND = 100
ASLEEP_SECONDS = 180  # how long all groups may take to fall asleep
ASLEEP_SECONDS_DEBUG = 600


def metric(node, *names):
    text = http_get(f"{node.client}/metrics", 5).decode()
    return [float(re.search(rf"^{name} (\S+)$", text, re.M)[1]) for name in names]


def wait_asleep(nodes, groups, seconds):
    """Until every group has a leader and sleeps on all of these nodes."""
    deadline = time.monotonic() + seconds
    while True:
        states = [metric(n, "spine_groups_led", "spine_groups_asleep") for n in nodes]
        if (sum(led for led, _ in states) == groups
                and all(asleep == groups for _, asleep in states)):
            return
        if time.monotonic() > deadline:
            sys.exit(f"not all {groups} groups sleep after {seconds} s: "
                     + ", ".join(f"{n.name} leads {led:.0f}, {asleep:.0f} asleep"
                                 for n, (led, asleep) in zip(nodes, states)))
        time.sleep(0.5)


def resident_megabytes(pid):
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") / 1e6


def measure_idle(cluster, groups, seconds):
    """The largest share of a core that a process takes. Sleeping groups have nothing to do with it."""
    names = ("spine_peer_batches_total", "spine_raft_messages_total", "spine_group_ticks_total")
    before = [metric(n, *names) for n in cluster.nodes]
    used = [processes.cpu_seconds(n.pid) for n in cluster.nodes]
    time.sleep(seconds)
    shares = [(processes.cpu_seconds(n.pid) - u) / seconds for n, u in zip(cluster.nodes, used)]
    after = [metric(n, *names) for n in cluster.nodes]
    print(f"{'node':>6} {'core':>7} {'batches/s':>10} {'messages/s':>11} {'ticks/s':>8} "
          f"{'resident':>9}")
    stirring = 0
    for node, share, old, new in zip(cluster.nodes, shares, before, after):
        batches, messages, ticks = ((b - a) / seconds for a, b in zip(old, new))
        print(f"{node.name:>6} {share:>7.2%} {batches:>10.1f} {messages:>11.1f} {ticks:>8.1f} "
              f"{resident_megabytes(node.pid):>6.0f} MB", flush=True)
        stirring = max(stirring, (messages + ticks) / groups)
    if stirring > STIRRING_MAX:
        sys.exit(f"a sleeping group has {stirring:.3f} ticks and messages a second; {STIRRING_MAX} are allowed")
    return max(shares)


class FirstReads:
    """Reads of groups that nobody has asked for, one each, for as long as groups may lack a leader."""

    def __init__(self, nodes, idle_groups, seed):
        print(f"seed {seed}")
        chance = random.Random(seed)
        self.plan = [(number, chance.choice(nodes))
                     for number in chance.sample(range(idle_groups), idle_groups)]
        self.ended = threading.Event()
        self.waits = []

    def run(self, killed):
        """Seconds that each read had waited longer than it may, counted from its coming or from two election
        timeouts after the kill, whichever is later: below zero when it was answered before."""
        def read(place):
            number, node = self.plan[place]
            due = killed + place / READS_PER_SECOND
            if self.ended.wait(max(0, due - time.monotonic())):
                return
            asked = time.monotonic()
            try:
                http_get(f"{node.client}/measure/idle-group?{number}", 10)
            except OSError as error:
                print(f"group {number}, {asked - killed:.2f} s after the kill: {error}", flush=True)
                self.waits.append(float("inf"))
                return
            self.waits.append(time.monotonic() - max(asked, killed + 2 * ELECTION_TIMEOUT))

        with ThreadPoolExecutor(READERS) as pool:
            list(pool.map(read, range(min(len(self.plan), 60 * READS_PER_SECOND))))


def kill_and_wait(cluster, victim, groups, seed):
    """Seconds from the kill until half of the victim's groups, and all, have a leader; and how long the
    slowest read waited (`FirstReads`)."""
    survivors = [n for n in cluster.nodes if n is not victim]
    reads = FirstReads(survivors, groups - REAL_GROUPS, seed)
    [led] = metric(victim, "spine_groups_led")
    had = sum(metric(n, "spine_groups_led")[0] for n in survivors)
    used = sum(processes.cpu_seconds(n.pid) for n in survivors)
    os.kill(victim.pid, signal.SIGKILL)
    killed = time.monotonic()
    reader = threading.Thread(target=reads.run, args=[killed], daemon=True)
    reader.start()
    half = None
    while True:
        now = sum(metric(n, "spine_groups_led")[0] for n in survivors)
        seconds = time.monotonic() - killed
        if half is None and now >= had + led / 2:
            half = seconds
        if now >= groups:
            break
        if seconds > 60 * ELECTION_TIMEOUT:
            sys.exit(f"{groups - now:.0f} groups have no leader {seconds:.0f} s after the kill")
        time.sleep(SAMPLE_SECONDS)
    used = sum(processes.cpu_seconds(n.pid) for n in survivors) - used
    reads.ended.set()
    if processes.join_all([reader], 120):
        sys.exit("the readers did not end within 120 s")
    victim.process.wait(30)
    waited = max(reads.waits)
    print(f"{victim.name} led {led:.0f} groups: half of them had a leader after {half:.2f} s, the "
          f"last after {seconds:.2f} s ({seconds / ELECTION_TIMEOUT:.2f} election timeouts); the "
          f"survivors used {used:.1f} s of CPU; {len(reads.waits)} groups were read meanwhile, the slowest "
          f"answer came {waited:.2f} s after the read or two election timeouts", flush=True)
    return waited


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--groups", type=int, default=10000)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--debug-build", action="store_true")
    parser.add_argument("--slow-elections", action="store_true")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    options = parser.parse_args()
    processes.exit_on_signals()
    groups = options.groups + REAL_GROUPS
    patience = ASLEEP_SECONDS_DEBUG if options.debug_build else ASLEEP_SECONDS
    with tempfile.TemporaryDirectory() as folder:
        cluster = LocalCluster(Path(folder) / "idle", options.bin / "spined",
                               flags=["--measure-idle-groups", str(options.groups)])
        try:
            cluster.start()
            begun = time.monotonic()
            cluster.wait_serving()
            wait_asleep(cluster.nodes, groups, patience)
            print(f"{groups} groups sleep {time.monotonic() - begun:.0f} s after the start; "
                  f"{options.seconds:.0f} s of rest:", flush=True)
            share = measure_idle(cluster, groups, options.seconds)
            longest = float("-inf")
            for number in range(options.rounds):
                victim = cluster.nodes[number % len(cluster.nodes)]
                longest = max(longest, kill_and_wait(cluster, victim, groups, options.seed + number))
                if number + 1 < options.rounds:
                    cluster.start([victim])
                    cluster.wait_serving()
                    wait_asleep(cluster.nodes, groups, patience)
        finally:
            cluster.stop()
    if longest == float("inf"):
        sys.exit("a read was not answered")
    share_max = CORE_SHARE_MAX * (2 if options.debug_build else 1)
    timing("CPU of the busiest idle node, % of a core", 100 * share, "<=", 100 * share_max)
    if not options.slow_elections:
        timing("longest wait of a read for a leader, s", longest, "<=", REQUEST_WAIT_MAX)


if __name__ == "__main__":
    main()
