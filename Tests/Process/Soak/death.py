"""The last step of a run: the storage member dies for good, and autopilot rebuilds its replicas under load."""

from random import Random
from typing import Any

from .timing import DEAD_AFTER_SECONDS, POLL_SECONDS
from .waiting import eventually, require
from .world import PLAIN, SHARDED, World


def lose_member(world: World, chance: Random) -> None:
    """A keyspace goes down to one replica and back meanwhile, which the faults of the other steps would not allow."""
    def held() -> set[str]:
        return {name for name, group in _groups(world).items() if dead.name in _holders(group)}

    def holds_some() -> set[str]:
        # A replica that is joining or being moved away is dropped at the death, not rebuilt.
        names = {name for name, group in _groups(world).items() if dead.name in _holders(group) and _is_settled(group)}
        require(names, f"{dead.name} has no settled replica")
        return names

    def is_rebuilt() -> None:
        for name, group in _groups(world).items():
            zones = {replica["zone"] for replica in group["replicas"] if replica["state"] == "serving"}
            require(group["status"] == "ready" and dead.name not in _holders(group) and len(zones) == 3, f"{name}: {group}")

    def is_audited() -> None:
        operations = {entry["operation"] for entry in world.ctl("audit", "search")}
        require("Cluster/RebuildReplica" in operations, operations)

    deployment, dead = world.deployment, world.deployment.storage
    world.insist("autopilot", "enable", "--dead-after", f"{DEAD_AFTER_SECONDS}s")
    before = eventually(f"a replica on {dead.name}", holds_some, pause=POLL_SECONDS)
    world.log(f"{dead.name} dies for good, with {', '.join(sorted(before))}")
    deployment.nodes = [node for node in deployment.nodes if node is not dead]
    deployment.kill([dead])
    # By then the planner knows of the death, and will not keep the dead member's replica as the only one.
    eventually("the first rebuilt replica", lambda: require(before - held(), before), pause=POLL_SECONDS)
    name = chance.choice((PLAIN, SHARDED))
    for count in (1, 3):
        _set_replicas(world, name, count)
    eventually(f"the rebuild of the replicas of {dead.name}", is_rebuilt, pause=POLL_SECONDS)
    eventually("the audit entry of a rebuild", is_audited, pause=POLL_SECONDS)
    world.log(f"  rebuilt; removing {dead.name}")
    # `doctor` reports a member that is unreachable.
    eventually(f"the removal of {dead.name}", lambda: _remove(world, dead.name), pause=POLL_SECONDS)


def _groups(world: World) -> dict[str, Any]:
    return {group["name"]: group for row in world.keyspaces().values() if not row["built_in"] for group in row.get("shards") or [row]}


def _holders(group: Any) -> set[str]:
    return {replica["name"] for replica in group["replicas"] if replica["state"] != "retired"}


def _is_settled(group: Any) -> bool:
    return [replica["state"] for replica in group["replicas"] if replica["state"] != "retired"] == ["serving"] * 3


def _set_replicas(world: World, name: str, count: int) -> None:
    def is_set() -> None:
        row = world.keyspaces()[name]
        require(row["status"] == "ready" and all(len(_holders(group)) == count for group in row.get("shards") or [row]), row)

    world.log(f"  setting the replica count of {name} to {count}")
    world.insist("keyspace", "set", name, "--replicas", count)
    eventually(f"{count} replicas of {name}", is_set, pause=POLL_SECONDS)


def _remove(world: World, name: str) -> None:
    for member in world.ctl("member", "list"):
        if member["name"] == name:
            world.ctl("member", "remove", member["id"])
