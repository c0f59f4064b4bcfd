"""Partial failures that last. Under each, a member that says it is ready must serve every group."""

import time
from contextlib import ExitStack
from functools import partial
from random import Random

import grpc
from Durability.sickdisk import readiness
from lib.cluster import Node

from .apis import PARTITIONED
from .connections import Unavailable
from .deployment import NHS_BASES
from .model import NEVER, SKEW_MAX, now
from .timing import POLL_SECONDS, REQUEST_SECONDS, SETTLING_SECONDS
from .waiting import concurrently, eventually, require
from .world import BASE, SHARDED, World

SYNC_SECONDS = (0.7, 6)


def cut_pair(world: World, chance: Random) -> None:
    """The other members reach both."""
    _cut(world, chance, one_way=False)


def cut_one_way(world: World, chance: Random) -> None:
    _cut(world, chance, one_way=True)


def _cut(world: World, chance: Random, one_way: bool) -> None:
    deployment = world.deployment
    source, target = chance.sample(chance.choice((deployment.voters, deployment.nodes)), 2)
    world.await_well()
    world.log(f"  cutting {source.name} {'to' if one_way else 'and'} {target.name}")
    with deployment.faults.cut(source, target, one_way):
        _endure(world)
        eventually("the report of the cut", lambda: require(
            world.nonzero_metrics(source, r'spine_peer_link\S+"relayed"\S+'), "no link is relayed"), pause=POLL_SECONDS)


def slow_disk(world: World, chance: Random) -> None:
    deployment = world.deployment
    node, seconds = chance.choice(deployment.voters), chance.choice(SYNC_SECONDS)
    world.await_well()
    world.log(f"  each sync of {node.name} takes {seconds} s")
    # Commands avoid it, as they would behind a load balancer.
    deployment.faulty = {node.name}
    with deployment.faults.slow_disk(node, seconds):
        _endure(world)
        eventually(f"the isolation of {node.name}", lambda: require(
            "sick" in (text := readiness(deployment, node, "sickness")), text), pause=POLL_SECONDS)
    deployment.faulty = set()
    world.await_well()


def skew_clocks(world: World, chance: Random) -> None:
    """Two voters differ from the third by almost the limit. The slowest clock stays right, so no timestamp is earlier than its request."""
    deployment, began = world.deployment, now()
    offsets = chance.sample((0, SKEW_MAX / 2e6, SKEW_MAX / 1e6), 3)
    offsets.append(chance.choice(offsets))
    world.log(f"  the clocks of {', '.join(node.name for node in deployment.members)} are ahead by {offsets} s")
    world.skews.append((began, NEVER))
    with ExitStack() as stack:
        for node, offset in zip(deployment.members, offsets, strict=True):
            stack.enter_context(deployment.faults.skew(node, offset))
        _endure(world)
    # Timestamps never decrease, so they stay ahead until the clocks have caught up.
    world.skews[-1] = (began, now() + SKEW_MAX)


def _endure(world: World) -> None:
    began = time.monotonic()
    time.sleep(SETTLING_SECONDS)
    ready = eventually("two ready members", partial(_ready_members_serve, world), pause=POLL_SECONDS)
    world.log(f"  {', '.join(sorted(node.name for node in ready))} are ready, and have served every group {time.monotonic() - began:.0f} s into the fault")
    for name in (SHARDED, PARTITIONED, BASE):
        world.with_workload(name, lambda workload: workload.race(ready))
    world.await_archive(now())


def _ready_members_serve(world: World) -> list[Node]:
    """A drain may take one more member out. A split pauses its shard at every member, so a failure is tried again."""
    def serve(node: Node) -> None:
        if not _is_ready(world, node):
            return
        try:
            for name in list(world.workloads):
                world.with_workload(name, lambda workload: workload.use_every_group(node))
            for name in NHS_BASES:
                _read(world, node, name)
        except Unavailable as error:
            if _is_ready(world, node):
                world.log(f"  {node.name} is ready, but: {error}")
                raise
        else:
            ready.append(node)

    ready: list[Node] = []
    concurrently(*(partial(eventually, f"the service of {node.name}, which says that it is ready", partial(serve, node), POLL_SECONDS)
                   for node in world.deployment.nodes))
    require(len(ready) >= 2, f"the ready members are {[node.name for node in ready]}")
    return ready


def _is_ready(world: World, node: Node) -> bool:
    return bool(readiness(world.deployment, node) == "ok")


def _read(world: World, node: Node, name: str) -> None:
    try:
        world.root_connections.client(node, name).get(b"Patient/none", REQUEST_SECONDS)
    except grpc.RpcError as error:
        raise world.root_connections.classify(node, error) from None
