"""Faults. Each one runs on the main thread, and returns when it has restarted whatever it stopped."""

import ctypes
import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

from Durability.sickdisk import FULL, HUNG, LOW, readiness
from lib import processes
from lib.cluster import Node

from .burdens import greedy_client, huge_record, misbehaving_bucket
from .lasting_faults import cut_one_way, cut_pair, skew_clocks, slow_disk
from .model import now
from .timing import POLL_SECONDS
from .waiting import Failure, eventually, require
from .world import World

AT_FDCWD, RENAME_EXCHANGE = -100, 2
SET_ASIDE = "moving it aside"
EXITS_TO_REBUILD = "Restart the node to rebuild its state"


@contextmanager
def _outage(world: World, nodes: list[Node]) -> Iterator[None]:
    world.log(f"  affecting {', '.join(node.name for node in nodes)}")
    world.deployment.faulty = {node.name for node in nodes}
    yield
    world.deployment.boot(nodes)
    world.deployment.await_serving(nodes)
    world.deployment.faulty = set()


def kill(world: World, chance: Random) -> None:
    nodes = [chance.choice(world.deployment.nodes)]
    with _outage(world, nodes):
        world.deployment.kill(nodes)
        if chance.random() < 0.5:
            world.await_writes()


def pause(world: World, chance: Random) -> None:
    node = chance.choice(world.deployment.nodes)
    with _outage(world, [node]):
        processes.suspend(node.pid)
        time.sleep(chance.uniform(0.5, 3))
        world.await_writes()
        os.kill(node.pid, signal.SIGCONT)


def power_loss(world: World, chance: Random) -> None:
    """Of one member, or of all at once."""
    deployment = world.deployment
    nodes = chance.choice((deployment.nodes, deployment.nodes, [chance.choice(deployment.nodes)]))
    with _outage(world, nodes):
        (deployment.kill if deployment.no_power_loss else deployment.cut_power)(nodes)


def lose_zone(world: World, chance: Random) -> None:
    """The other zones must serve every keyspace meanwhile. The zone with two members is the likeliest."""
    deployment = world.deployment
    zone = chance.choice(deployment.nodes).zone
    nodes = [node for node in deployment.nodes if node.zone == zone]
    with _outage(world, nodes):
        deployment.kill(nodes)
        world.await_writes()


def full_disk(world: World, chance: Random) -> None:
    """Its clients stay, because it forwards their requests."""
    node = chance.choice(world.deployment.nodes)
    world.await_well()
    world.log(f"  affecting {node.name}")
    _sicken(world, node, FULL, "disk is full", chance)


def hung_disk(world: World, chance: Random) -> None:
    node = chance.choice(world.deployment.voters)
    world.await_well()
    with _outage(world, [node]):
        _sicken(world, node, HUNG, "does not respond", chance)


def _sicken(world: World, node: Node, state: bytes, saying: str, chance: Random) -> None:
    """The member must leave the load balancer, and return without a restart."""
    def is_isolated() -> None:
        require(saying in (text := readiness(world.deployment, node, "sickness")), text)

    with world.deployment.faults.making(node, state):
        eventually(f"the isolation of {node.name}", is_isolated)
        time.sleep(chance.uniform(2, 8))
        world.await_writes()
        world.await_archive(now())
    world.await_well()


def damage_table(world: World, chance: Random) -> None:
    """The member must find the damage, exit, and rebuild its state from the others at its next start."""
    node = chance.choice(world.deployment.nodes)
    with _outage(world, [node]):
        world.deployment.stop([node])
        _start_damaged(world, node, chance)


def rebuild_without_space(world: World, chance: Random) -> None:
    """No keyspace's snapshot fits. The member must wait with an alarm, and catch up by itself once there is space."""
    def is_waiting() -> None:
        require(bool(world.nonzero_metrics(node, "spine_groups_awaiting_space")), "no group is waiting")
        require("NOSPACE" in (alarms := str(world.ctl("alarm", "list"))), alarms)

    node = chance.choice(world.deployment.voters)
    world.await_well()
    with _outage(world, [node]):
        world.deployment.stop([node])
        with world.deployment.faults.making(node, LOW):
            if _start_damaged(world, node, chance):
                eventually(f"the alarm of {node.name}", is_waiting, pause=POLL_SECONDS)
            world.await_writes()
            world.await_archive(now())
    world.await_well()


def _start_damaged(world: World, node: Node, chance: Random) -> bool:
    """Returns whether the member is rebuilding its state."""
    def rebuilds() -> int:
        return (node.folder / "log").read_text(errors="replace").count(SET_ASIDE)

    def is_rebuilding() -> None:
        if not node.running():
            if EXITS_TO_REBUILD not in node.log_tail(10):
                raise Failure(f"{node.name} exited without reporting the damage:\n{node.log_tail(15)}")
            deployment.boot([node])
        # The table may go unread with an erased or replaced replica.
        require(rebuilds() > before or not table.exists(), "it has not set its state aside")

    deployment, before = world.deployment, rebuilds()
    table = max((node.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
    _flip_bit(table, chance)
    with deployment.scrubbing():
        deployment.boot([node])
    eventually(f"the detection of the damage to {table}", is_rebuilding)
    return rebuilds() > before


def _flip_bit(table: Path, chance: Random) -> None:
    """In the first half of the table, which holds rows. An encrypted file starts with a header of 4 KiB."""
    with open(table, "r+b", buffering=0) as file:
        place = 4096 + int(chance.random() * (table.stat().st_size - 4096) / 2)
        byte = os.pread(file.fileno(), 1, place)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 0x10]), place)
        os.fsync(file.fileno())


def absent_repository(world: World, chance: Random) -> None:
    """The repository's volume is unmounted for a while, which leaves an empty directory, or S3 is down. Members may restart meanwhile."""
    volume, hidden = world.repository.parent, world.folder / "mount-point"
    hidden.mkdir(exist_ok=True)
    _exchange(volume, hidden)
    if world.s3:
        world.s3.stop()
    if chance.random() < 0.5:
        voters = world.deployment.voters
        with _outage(world, voters):
            world.deployment.kill(voters)
    time.sleep(chance.uniform(2, 5))
    world.await_writes()
    _exchange(volume, hidden)
    if world.s3:
        world.s3.start()


def _exchange(first: Path, second: Path) -> None:
    """Atomically, like a mount."""
    if ctypes.CDLL(None, use_errno=True).renameat2(AT_FDCWD, bytes(first), AT_FDCWD, bytes(second), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), f"cannot exchange {first} and {second}")


FAULTS: list[Callable[[World, Random], None]] = [
    kill, pause, power_loss, lose_zone, damage_table, absent_repository, full_disk, hung_disk, rebuild_without_space,
    cut_pair, cut_one_way, slow_disk, skew_clocks, greedy_client, huge_record, misbehaving_bucket]
