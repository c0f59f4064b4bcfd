"""What is done to the members of a cluster: drawn from a seed, counted and written down."""

import os
import signal
import time

from lib.cluster import ClusterError
from Durability.nodes import leave_behind

# Seconds between two blows, from none to long enough for an election and some load.
GAPS = [0, 0, 0.02, 0.1, 0.3, 0.7, 1.5]


class Faults:
    """chance: draws the faults; log: a file that gets a line for each."""

    def __init__(self, cluster, chance, log, has_power_losses):
        self.cluster, self.chance = cluster, chance
        self.log = open(log, "w", buffering=1)
        self.began = time.monotonic()
        self.has_power_losses = has_power_losses
        self.kills = self.power_losses = self.disks = self.pauses = self.absences = 0
        self.paused = []

    def say(self, text):
        self.log.write(f"{time.monotonic() - self.began:9.3f} {text}\n")

    def victims(self):
        """One member, a majority, or all."""
        nodes = self.cluster.nodes
        count = self.chance.choice([1, 1, len(nodes) // 2 + 1, len(nodes)])
        return self.chance.sample(nodes, count)

    def burst(self, count):
        """So many blows with little between them; some members may be down or paused afterwards."""
        for _ in range(count):
            victims = self.victims()
            kind = self.chance.choices(["kill", "power", "pause"], [5, 2, 1])[0]
            if kind == "pause":
                self.pause(victims)
            elif kind == "power" and self.has_power_losses:
                self.lose_power(victims)
            else:
                self.kill(victims)
            self.gap()
            if self.chance.random() < 0.8:
                self.start()
                self.gap()

    def gap(self):
        time.sleep(self.chance.choice(GAPS) * self.chance.random())

    def running(self, victims):
        """Those that run; ClusterError if one has ended that nobody had ended."""
        for node in self.cluster.nodes:
            if node.process is not None and not node.running():
                raise ClusterError(f"{node.name} ended by itself with {node.process.returncode}; "
                                   f"its log says:\n{node.log_tail(15)}")
        return [node for node in victims if node.running()]

    def kill(self, victims):
        victims = self.running(victims)
        if victims:
            self.say(f"kill {names(victims)}")
            self.kills += len(victims)
            self.cluster.kill(victims)
            self.forget_pauses()

    def lose_power(self, victims):
        """Also of members that are down: what they had not synced before they were killed goes."""
        self.running(victims)
        self.say(f"power loss {names(victims)}")
        self.power_losses += 1
        self.disks += len(victims)
        # One that was not started since its disk was unmounted has nothing to lose.
        mounted = [n for n in victims if self.cluster.disks[n.name].process is not None]
        if mounted:
            for line in self.cluster.power_loss(mounted):
                self.say(f"  {line}")
        self.forget_pauses()

    def pause(self, victims):
        victims = self.running(victims)
        self.say(f"pause {names(victims)}")
        self.pauses += len(victims)
        for node in victims:
            os.kill(node.pid, signal.SIGSTOP)
        self.paused += victims

    def forget_pauses(self):
        self.paused = [node for node in self.paused if node.running()]

    def start(self):
        """Everything that is down or paused goes on."""
        for node in self.paused:
            os.kill(node.pid, signal.SIGCONT)
        if self.has_power_losses:
            self.cluster.mount()
        started = self.cluster.start()
        if started or self.paused:
            self.say(f"go on {names(started + self.paused)}")
        self.paused = []

    def absence(self, load, patiently):
        """One member is down until the others have cut their logs behind what it has, so that it
        needs a snapshot; whoever is killed next may interrupt it."""
        victim = self.chance.choice(self.cluster.nodes)
        self.kill([victim])
        self.say(f"absence of {victim.name}")
        self.absences += 1
        load.bulk.set()
        patiently(lambda: leave_behind(self.cluster, victim))
        load.bulk.clear()
        self.start()
        self.gap()


def names(nodes):
    return ", ".join(node.name for node in nodes) or "nobody"
