"""One run: set up, mix administration with faults, lose a member, check the history, restore."""

import itertools
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from random import Random

from .administration import ADMINISTRATION
from .ballast import BALLAST
from .check_history import check_histories
from .check_levels import check_levels, sampling, thirds
from .check_telemetry import check_telemetry
from .death import lose_member
from .deployment import NHS_BASES
from .faults import FAULTS
from .model import NEVER, Outcome, now
from .nhs_bases import BaseHistory
from .restoring import check_restores
from .timing import POLL_SECONDS
from .waiting import concurrently, eventually, in_background, require
from .world import World

Action = Callable[[World, Random], None]
# These two depend on the machine.
DOCTOR_SKIPS = "disk-latency,disk-space"
# A long run takes these once, because each may copy all its data or add a keyspace.
COSTLY = ("compact_and_back_up", "restore_beside", "load_beside", "rotate_signers", "recover")
# These restart no member, which would hide a leak.
STEADY = ["create_or_delete", "split", "merge", "pause", "full_disk", "hung_disk", "cut_pair", "cut_one_way", "slow_disk", "skew_clocks"]


@dataclass
class Limits:
    # No step begins after this time, unless `steps` is given.
    seconds: float
    steps: int | None
    restores: int
    # Names of actions. A table that has none of them is used in full.
    only: list[str]


def shuffled(actions: list[Action], only: list[str], chance: Random) -> Iterator[Action]:
    """Every action comes once before any comes again."""
    actions = [action for action in actions if action.__name__ in only] or actions
    while True:
        yield from chance.sample(actions, len(actions))


class Scenario:
    def __init__(self, world: World, seed: int, limits: Limits) -> None:
        self.world, self.seed, self.limits = world, seed, limits
        self.steps = 0

    def run(self) -> None:
        """Adds to the world's problems, or raises if the run cannot continue."""
        world = self.world
        world.set_up()
        first = now()
        if world.megabytes:
            self._run_long()
        else:
            self._take_steps(self.limits.seconds, self.limits.only)
        if world.problems:
            return
        world.await_well()
        lose_member(world, self._chance("death"))
        last = self._settle()
        world.deployment.shut_down()
        world.log(f"the members have used up to {max(world.deployment.peak_bytes.values()) >> 20} MiB")
        world.problems += check_histories(world.histories) + check_telemetry(world.deployment) + world.deployment.memory_excesses()
        writes = [write.outcome for history in world.histories for write in history.writes]
        world.log(f"checked {len(writes)} writes ({writes.count(Outcome.UNKNOWN)} with an unknown outcome), "
                  f"{sum(len(history.reads) for history in world.histories)} reads "
                  f"({sum(len(history.wide_reads) for history in world.histories)} over several groups) and "
                  f"{sum(len(history.changes) for history in world.histories)} changes")
        if not world.problems:
            world.problems += check_restores(world, self._chance("restores"), self.limits.restores, first, last)

    def _chance(self, purpose: str) -> Random:
        """Separate generators keep the choices the same when the timing differs."""
        return Random(f"{self.seed} {purpose}")

    def _run_long(self) -> None:
        world, half = self.world, self.limits.seconds / 2
        world.load_ballast(self.limits.seconds)
        self._take_steps(half, self.limits.only)
        if world.problems:
            return
        with sampling(world.deployment.nodes, half) as levels:
            self._take_steps(half, STEADY)
        if world.problems:
            return
        for (name, resource), values in levels.items():
            world.log(f"{resource} of {name}: {', '.join(map(str, thirds(values)))}")
        world.problems += check_levels(levels)

    def _take_steps(self, seconds: float, only: list[str]) -> None:
        world, deadline = self.world, time.monotonic() + seconds
        actions = (action for number, action in enumerate(shuffled(ADMINISTRATION, only, self._chance("administration")))
                   if not world.megabytes or only or number < len(ADMINISTRATION) or action.__name__ not in COSTLY)
        pairs = zip(actions, shuffled(FAULTS, only, self._chance("faults")))
        for administer, fault in itertools.islice(pairs, self.limits.steps):
            if world.problems or (self.limits.steps is None and time.monotonic() > deadline):
                return
            self.steps += 1
            world.log(f"step {self.steps}: {administer.__name__} with {fault.__name__}")
            self._step(administer, fault)

    def _step(self, administer: Action, fault: Action) -> None:
        world, chance = self.world, self._chance(f"fault {self.steps}")
        world.is_calm.clear()
        administration = in_background(lambda: administer(world, self._chance(f"administration {self.steps}")))
        time.sleep(chance.uniform(0, 2.5))
        world.problems += world.deployment.crashes()
        fault(world, chance)
        world.is_calm.set()
        administration.result()
        world.heal()

    def _settle(self) -> int:
        """Stops the load, and waits until the cluster is healthy. Returns a time after the last write."""
        def is_placed() -> None:
            statuses = {name: row["status"] for name, row in world.keyspaces().items()}
            require(statuses == dict.fromkeys(["system", "terminology", *NHS_BASES, *groups, *world.workloads, *world.copies], "ready"), statuses)

        world = self.world
        groups = [f"audit_{number + 1}" for number in range(world.audit_groups)]
        if world.ballast:
            groups.append(BALLAST)
            world.ballast.finish()
            world.problems += world.ballast.check(world.root_connections, world.deployment.nodes[0])
        workloads = list(world.workloads.values())
        concurrently(world.lives.finish, world.housekeeping.finish, world.quota.finish, *(workload.stop_clients for workload in workloads))
        if world.documents:
            world.documents.finish()
        world.problems += world.pds_events.finish(world.lives.numbers)
        world.problems += world.summary_records.finish()
        world.problems += world.prescriptions.finish() if world.prescriptions else []
        world.exceptions.finish(world.prescriptions.traffic.ordered if world.prescriptions else [])
        world.housekeeping.complete_directory()
        eventually("the placement of all keyspaces", is_placed, pause=POLL_SECONDS)
        concurrently(*(workload.read_everywhere for workload in workloads))
        concurrently(*(workload.catch_up for workload in workloads))
        # A restored copy has holds for the deaths that it lacks, of which doctor warns.
        world.insist("backup", "holds", "clear", "--all")
        last = now()
        concurrently(lambda: world.await_archive(last), lambda: world.insist("doctor", "--skip", DOCTOR_SKIPS),
                     lambda: world.insist("audit", "verify"))
        for workload in workloads:
            workload.stop()
            workload.history.complete_through = NEVER
        for name in NHS_BASES:
            world.nhs_histories[name] = eventually(f"the feed of {name}", partial(BaseHistory, world.root_connections, world.deployment.healthy[0], name))
        world.problems += world.deployment.crashes()
        return last
