"""A stolen user forges records, and `spinectl recover` reverts them while the clients write."""

import itertools
from functools import partial
from pathlib import Path
from random import Random

from lib.attack import differences
from lib.cluster import ClusterError

from .apis import api_for, model_key
from .client import MARKER, NAMES, PARTITIONS, Client, fresh_value
from .connections import Connections, Unavailable
from .model import Outcome, Revert, Write, format_time, now
from .timing import POLL_SECONDS
from .waiting import Failure, concurrently, eventually
from .workload import Workload
from .world import ROLE, World


def recover(world: World, chance: Random) -> None:
    """The reconciliation must be complete. `check_reverts` later compares the revert's writes with the model."""
    def plan() -> tuple[Path, str]:
        directory = world.folder / f"recovery-{user}-{next(attempts)}"
        return directory, world.ctl("recover", "plan", directory, *world.trust, "--identity", world.identity,
                                    "--exclude", f"{user}@{format_time(start)}..{format_time(end)}")["planSha256"]

    def run() -> None:
        try:
            world.ctl("recover", "run", directory, "--identity", world.identity, "--plan", approved)
        finally:
            if left := [row for row in differences(directory) if row["kind"].endswith("unaccounted")]:
                raise Failure(f"the recovery in {directory} leaves unaccounted differences: {left}")

    world.recoveries += 1
    user, attempts, workloads = f"intruder{world.recoveries}", itertools.count(1), dict(world.workloads)
    connections, start = _add_user(world, user), now()
    forged: dict[str, list[Write]] = {name: [] for name in workloads}
    concurrently(*(partial(_forge, workloads[name], connections, Random(chance.random()), forged[name]) for name in sorted(workloads)))
    world.insist("user", "lock", user)
    if any(write.outcome is Outcome.UNKNOWN for writes in forged.values() for write in writes):
        # A paused member could still deliver it.
        world.is_calm.wait()
    end = now()
    world.await_archive(end)
    directory, approved = eventually("the plan of a recovery", plan, pause=POLL_SECONDS)
    revert = Revert("", start, end, now(), actor=user)
    for workload in workloads.values():
        workload.history.reverts.append(revert)
    eventually(f"the recovery in {directory}", run, pause=POLL_SECONDS)
    revert.returned = now()
    listed = [row for row in differences(directory) if row["kind"] == "review" and row["keyspace"] in forged]
    world.log(f"  recovered from {sum(map(len, forged.values()))} forgeries, and left {len(listed)} records for review")
    for row in listed:
        if all(model_key(row["keyspace"], row["key"].encode()) not in write.effects for write in forged[row["keyspace"]]):
            world.report(f"the recovery lists a record that {user} did not write: {row}")


def _add_user(world: World, user: str) -> Connections:
    def add() -> None:
        if user not in [row["name"] for row in world.ctl("user", "list")]:
            world.ctl("user", "add", user, "--password-file", world.deployment.password_file(user))

    def log_in() -> Connections:
        try:
            return Connections(world.deployment, user)
        except ClusterError as error:
            raise Unavailable(str(error)) from None

    world.deployment.make_password(user)
    eventually(f"the user {user}", add, pause=POLL_SECONDS)
    world.insist("user", "grant-role", user, ROLE)
    return eventually(f"the login of {user}", log_in, pause=POLL_SECONDS)


def _forge(workload: Workload, connections: Connections, chance: Random, forged: list[Write]) -> None:
    """The clients soon overwrite most keys, but seldom a marker."""
    def write(key: str, deletes: bool) -> None:
        effects = {key: None if deletes else fresh_value()}
        try:
            forged.append(client.write(workload.member(), effects))
        except Unavailable:
            forged.append(Write(effects, now()))
            raise

    client = Client(api_for(connections, workload.history.name, chance), workload.history, chance)
    for partition in chance.sample(PARTITIONS, 2):
        for name in (MARKER, chance.choice(NAMES)):
            eventually(f"a forgery in {workload.history.name}", partial(write, f"{partition}/{name}", chance.random() < 0.25))
