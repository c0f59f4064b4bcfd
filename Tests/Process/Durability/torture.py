"""`Cluster/run torture`: real processes under load, killed, paused, cut from power at any moment.

Rounds of blows in quick succession; after each the cluster has to serve again, and every member is
held against what the clients were told (docs/internals/torture.md). The first thing that is wrong ends the run
with 1; data directories, logs, and lists of the blows and of the operations then stay.
"""

import argparse
import os
import random
import secrets
import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[3] / name) for name in ("Cluster", "Tests/Process")]
from Durability import lossyfs  # noqa: E402
from lib import processes  # noqa: E402
from lib.cluster import ClusterError, LocalCluster  # noqa: E402
from Durability.lossycluster import LossyCluster  # noqa: E402
from Durability.nodes import INSTALLED, KEPT, metric  # noqa: E402
from Durability.torture_faults import Faults  # noqa: E402
from lib.history import ACKNOWLEDGED, UNKNOWN, History  # noqa: E402
from Durability.torture_load import LEASE_SECONDS, Load  # noqa: E402
from Durability.torture_members import Failure, Members  # noqa: E402

# From the last blow until every member serves, and again until clients go on. A few seconds are
# usual; the tally says how long it took.
SERVING_SECONDS = 60
WAITS_MAX = 3  # times that long, on a machine whose processors are overloaded
PROGRESS = 50  # operations that are acknowledged before the next round
BLOWS = (2, 7)  # in a round
ABSENCE_CHANCE = 0.04  # of a round that begins with a member away for long
FLAGS = ["--log-bytes-kept", str(KEPT)]


class Torture:
    """A cluster in `folder`, its clients, and what is done to it: `begin`, rounds, `finish`, and
    `end` in any case."""

    def __init__(self, folder, server, seed, has_power_losses=True):
        self.chance = random.Random(seed)
        self.folder, self.began = folder, time.monotonic()
        folder.mkdir(parents=True, exist_ok=True)
        # With leases reads rely on clocks, without them on a quorum: neither may see the past.
        flags = [*FLAGS, "--leader-lease-drift-ppm", "10000"] if seed % 2 else FLAGS
        if has_power_losses:
            self.cluster = LossyCluster(folder, server, self.chance, flags=flags)
        else:
            self.cluster = LocalCluster(folder, server, flags=flags)
        self.faults = Faults(self.cluster, self.chance, folder / "faults.log", has_power_losses)
        self.history = History()
        self.members = Members(self.cluster.nodes, self.history, self.chance)
        self.rounds = 0
        self.recoveries = []
        self.installed = {}  # pid → group snapshots that it has taken
        self.load = Load(self.cluster.endpoints, self.history, seed)

    def begin(self):
        self.faults.start()
        self.patiently(self.cluster.wait_serving)
        self.load.start()

    def minutes(self):
        return (time.monotonic() - self.began) / 60

    def round(self):
        self.rounds += 1
        time.sleep(self.chance.uniform(0, 1))
        if self.chance.random() < ABSENCE_CHANCE:
            self.faults.absence(self.load, self.patiently)
        self.faults.burst(self.chance.randint(*BLOWS))
        self.heal()

    def heal(self):
        """Everything runs again, and has to serve what it should."""
        self.faults.start()
        began = time.monotonic()
        self.patiently(lambda: self.cluster.wait_serving(seconds=SERVING_SECONDS))
        self.recoveries.append(time.monotonic() - began)
        self.faults.say(f"serves after {self.recoveries[-1]:.1f} s")
        served = self.history.counts[ACKNOWLEDGED] + PROGRESS
        self.patiently(lambda: processes.wait_until(
            "clients go on", lambda: self.history.problems
            or self.history.counts[ACKNOWLEDGED] > served, SERVING_SECONDS))
        self.faults.say(f"clients go on after {time.monotonic() - began:.1f} s")
        self.load.going.clear()
        self.members.check()
        self.load.going.set()
        self.installed |= {node.pid: metric(node, INSTALLED) for node in self.cluster.nodes}
        self.faults.say(f"checked up to revision {self.history.applied}")

    def patiently(self, wait):
        """Waits again while something waits for a processor most of the time: that is no hang.

        At most WAITS_MAX times: the clients' retries alone can keep a busy machine in that state.
        """
        pids = [os.getpid(), *(node.pid for node in self.cluster.nodes)]
        for attempt in range(1, WAITS_MAX + 1):
            began, before = time.monotonic(), [processes.starved_seconds(pid) for pid in pids]
            try:
                wait()
                return
            except (ClusterError, TimeoutError) as error:
                starved = max(processes.starved_seconds(pid) - seconds
                              for pid, seconds in zip(pids, before))
                if attempt == WAITS_MAX or starved < (time.monotonic() - began) / 2:
                    raise Failure("\n".join([str(error), "last troubles of clients:", *(
                        f"{client.name}: {client.trouble}" for client in self.load.clients)])) \
                        from error
                self.faults.say(f"waited {starved:.0f} s for a processor")

    def finish(self):
        """The load ends; sums, ends of leases, and the whole past of every member."""
        stuck = self.load.stop()
        if stuck:
            raise Failure(f"clients do not end: {stuck}")
        time.sleep(2 * LEASE_SECONDS)  # a new leader gives each lease its whole time again
        self.members.check(with_past=True)
        self.history.counters()
        left = [key for key in self.history.not_before if key in self.history.state]
        if left:
            self.history.problem(f"keys outlive their leases: {left[:5]}")
        self.members.fail_on_problems()

    def end(self):
        """Ends everything, whatever state it is in; the disks keep what they have."""
        self.load.stopped.set()
        self.load.going.set()
        self.cluster.kill()
        if isinstance(self.cluster, LossyCluster):
            self.cluster.end()
        self.history.write(self.folder / "operations.txt")

    def tally(self):
        faults, counts = self.faults, self.history.counts
        return (f"{faults.kills} kills, {faults.power_losses} power losses ({faults.disks} disks), "
                f"{faults.pauses} pauses, {sum(self.installed.values()):.0f} snapshots, "
                f"{self.rounds} rounds, "
                f"{counts[ACKNOWLEDGED]} operations acknowledged, {counts[UNKNOWN]} unknown, "
                f"serving again after {statistics.median(self.recoveries or [0]):.1f} s, at most "
                f"{max(self.recoveries, default=0):.1f} s, "
                f"{self.minutes():.1f} minutes")


def run(torture, kills, power_losses, minutes):
    """Until so much has been done, or the time is over; None where there is no such limit."""
    torture.begin()
    while minutes is None or torture.minutes() < minutes:
        if (kills, power_losses) != (None, None) and torture.faults.kills >= (kills or 0) \
                and torture.faults.power_losses >= (power_losses or 0):
            break
        torture.round()
        if torture.rounds % 10 == 0:
            print(torture.tally(), flush=True)
    torture.finish()


def main():
    parser = argparse.ArgumentParser(prog="Cluster/run torture")
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--kills", type=int)
    parser.add_argument("--power-losses", type=int)
    parser.add_argument("--minutes", type=float)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1 << 32))
    parser.add_argument("--dir", type=Path)
    options = parser.parse_args()
    if (options.kills, options.power_losses, options.minutes) == (None, None, None):
        options.minutes = 10
    if options.dir and options.dir.exists() and any(options.dir.iterdir()):
        parser.error(f"{options.dir} is not empty: choose another --dir")
    reason = lossyfs.why_unusable()
    if reason and options.power_losses:
        parser.error(f"no power losses on this machine: {reason}")
    print(f"seed {options.seed}" + (f"; no power losses: {reason}" if reason else ""), flush=True)
    processes.exit_on_signals()
    folder = (options.dir or Path(tempfile.mkdtemp(prefix="torture-"))).resolve()
    torture = Torture(folder, options.bin / "spined", options.seed, not reason)
    failure, code = None, 0
    try:
        run(torture, options.kills, options.power_losses, options.minutes)
    except SystemExit as interruption:
        code = interruption.code
    except Exception as error:  # noqa: BLE001 - whatever it is, the data stay for a look
        failure, code = error, 1
    torture.end()
    if failure:
        print(f"FAILED  seed {options.seed}, round {torture.rounds}: {type(failure).__name__}: "
              f"{failure}\nData, logs, faults.log and operations.txt are in {folder}", flush=True)
    elif not options.dir:
        shutil.rmtree(folder)
    print(torture.tally())
    sys.exit(code)


if __name__ == "__main__":
    main()
