"""What an operator does. Each action runs beside a fault, so it repeats commands whose outcome is unknown."""

import json
import time
from collections.abc import Callable
from random import Random
from typing import Any

import grpc

from .apis import FHIR, is_fhir, is_partitioned, stored_key
from .client import PARTITIONS
from .connections import TRANSIENT, Unavailable
from .model import History, Revert, format_time, now
from .recovering import recover
from .restoring import contents
from .timing import POLL_SECONDS, REQUEST_SECONDS
from .waiting import Failure, eventually, require
from .workload import BOUNDARY, Workload
from .world import CREATED, PLAIN, SHARDED, World

# Further keyspaces that come and go, and whether they are sharded.
EXTRAS = {"visits": False, "letters": True, "fhir-gp": False}
REVERTED_SECONDS = 2


def create_or_delete(world: World, chance: Random) -> None:
    """Creates a further keyspace, or deletes the one that exists."""
    for name in EXTRAS.keys() & world.workloads.keys():
        world.log(f"  deleting {name}")
        return world.delete(name)
    name = chance.choice(list(EXTRAS))
    world.log(f"  creating {name}")
    world.create(name, EXTRAS[name])


def recreate(world: World, chance: Random) -> None:
    """Deletes a keyspace and creates it again. Nothing that refers to the old one may affect the new one."""
    name = chance.choice(CREATED)
    world.log(f"  deleting and creating {name}")
    old, start = world.workloads[name], now()
    old.write_everywhere()
    end = now()
    world.delete(name)
    # A paused member could still deliver an earlier attempt to delete it.
    world.is_calm.wait()
    world.create(name, old.history.is_sharded)
    new = world.workloads[name]
    new.write_everywhere()
    _expect_stale_feed_refused(old, new)
    world.await_archive(now())
    try:
        _revert(world, new.history, Revert("", start, end, now()))
    except Unavailable as refusal:
        world.log(f"the revert of the old keyspace was refused: {refusal}", is_detail=True)


def _expect_stale_feed_refused(old: Workload, new: Workload) -> None:
    """Continuing silently would hide from the consumer that all its records are gone."""
    def resume(client: Any) -> None:
        call = old.feed.open(client)
        try:
            changes = next(response["changes"] for response in call if response["changes"])
            raise Failure(f"a feed of the deleted keyspace {old.history.name} continued in the new one: {changes[0]}")
        except grpc.RpcError as error:
            if error.code() in TRANSIENT:
                raise
        finally:
            call.cancel()

    new.call("the refusal of a feed of the deleted keyspace", resume)


def _boundaries(world: World) -> dict[str, int]:
    """The first key and the number of each shard, once no split or merge is in progress."""
    shards = world.ctl("shard", "list", SHARDED)["shards"]
    require(all(shard["state"] == "serving" for shard in shards), shards)
    return {shard["first_key"]: shard["number"] for shard in shards}


def _reshard(world: World, key: str, is_boundary: bool) -> None:
    def attempt() -> None:
        shards = _boundaries(world)
        if is_boundary and key not in shards:
            world.ctl("shard", "split", SHARDED, "--at", key)
        elif not is_boundary and key in shards:
            world.ctl("shard", "merge", SHARDED, "--shard", shards[max(first for first in shards if first < key)])

    world.log(f"  {'splitting' if is_boundary else 'merging'} {SHARDED} at {key}")
    eventually(f"the {'split' if is_boundary else 'merge'} at {key}", attempt, pause=POLL_SECONDS)


def split(world: World, chance: Random) -> None:
    shards = eventually("the shards", lambda: _boundaries(world), pause=POLL_SECONDS)
    free = [key for partition in PARTITIONS[1:] if (key := f"{partition}/") not in shards]
    if not free:
        return merge(world, chance)
    _reshard(world, chance.choice(free), is_boundary=True)


def merge(world: World, chance: Random) -> None:
    while not (inner := sorted(eventually("the shards", lambda: _boundaries(world), pause=POLL_SECONDS).keys() - {"", BOUNDARY})):
        split(world, chance)
    _reshard(world, chance.choice(inner), is_boundary=False)


def drain(world: World, chance: Random) -> None:
    """Drains a member of the zone that has two, until its replicas have moved. They move back during the next step."""
    def holdings() -> dict[str, list[str]]:
        created = [group for row in world.keyspaces().values() if not row["built_in"] for group in row.get("shards") or [row]]
        replicas = [(replica["name"], row["name"]) for row in created for replica in row["replicas"]]
        return {node.name: [keyspace for member, keyspace in replicas if member == node.name] for node in pair}

    pair = [node for node in world.deployment.nodes if node.zone == world.deployment.storage.zone]
    held = eventually("the placements", holdings, pause=POLL_SECONDS)
    name = chance.choice([member for member in held if held[member]])
    world.log(f"  draining {name}, which holds {', '.join(held[name])}")
    world.insist("member", "drain", name)
    eventually(f"the moves from {name}", lambda: require(not (left := holdings()[name]), f"it still holds {left}"), pause=POLL_SECONDS)
    world.is_calm.wait()
    world.insist("member", "drain", name, "--undo")


def _revert(world: World, history: History, revert: Revert) -> None:
    history.reverts.append(revert)
    # The clients' Patients have a date of death, and a hold on one would refuse the writes that race with the revert.
    world.ctl("backup", "revert", "--no-holds", *world.trust, "--identity", world.identity, "--keyspace", history.name,
              "--from", format_time(revert.start), "--to", format_time(revert.end),
              *(["--prefix", stored_key(history.name, revert.prefix)] if revert.prefix else []))
    revert.returned = now()


def revert(world: World, chance: Random) -> None:
    """Undoes the last seconds of a keyspace or partition while its clients carry on."""
    name, prefix = chance.choice(sorted(world.workloads)), chance.choice(("", "", f"{PARTITIONS[0]}/"))
    world.log(f"  reverting {prefix or 'all'} of {name}")
    workload, start = world.workloads[name], now()
    workload.write_everywhere()
    time.sleep(REVERTED_SECONDS)
    end = now()
    world.await_archive(end)
    eventually(f"the revert of {name}", lambda: _revert(world, workload.history, Revert(prefix, start, end, now())), pause=POLL_SECONDS)
    workload.count_money()


def compact_and_back_up(world: World, chance: Random) -> None:
    """Compacts what the streams have reported, and starts a recovery point."""
    def compact() -> None:
        node = workload.member()
        try:
            world.root_connections.client(node, workload.history.name).call("Compact", {"revision": revision}, REQUEST_SECONDS)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.OUT_OF_RANGE:  # Otherwise an earlier attempt has succeeded.
                raise world.root_connections.classify(node, error) from None

    workload = world.workloads[chance.choice(("default", PLAIN))]
    workload.catch_up()
    revision = min(workload.history.changes[-1].revision, workload.history.watched[-1].revision)
    eventually("the compaction", compact)
    world.insist("backup", "now")


def restore_beside(world: World, chance: Random) -> None:
    """Restores a keyspace's past under another name, while its clients carry on."""
    def attempt() -> None:
        try:
            world.ctl("backup", "restore", *world.trust[1:], "--identity", world.identity, "--to-time", format_time(moment),
                      "--keyspace", name, "--as", copy)
        except Unavailable as error:
            # An earlier attempt may have opened it.
            if "give --as another name" not in str(error):
                raise

    name = chance.choice(sorted(world.workloads))
    copy = f"{name if is_fhir(name) else 'copy'}-past{len(world.copies)}"
    world.log(f"  restoring {name} as {copy}")
    workload, moment = world.workloads[name], now()
    world.await_archive(moment)
    eventually(f"the restore of {name}", attempt, pause=POLL_SECONDS)
    world.is_calm.wait()
    workload.catch_up()
    world.copies[copy] = found = contents(world.deployment, world.root_connections, copy)
    if found != (expected := workload.history.state_at(moment)):
        world.report(f"{copy} holds {found}, but {name} had {expected} at {format_time(moment)}")


def load_beside(world: World, chance: Random) -> None:
    """Creates a base from a file. Later restores must bring it back."""
    def attempt() -> None:
        try:
            world.ctl("fhir", "load", path, "--base", name, *(["--partitions", 2] if is_partitioned(name) else []))
        except Unavailable as error:
            # An earlier attempt may have opened it.
            if "a load creates its base" not in str(error):
                raise

    name = f"{chance.choice(sorted(filter(is_fhir, world.workloads)))}-new{len(world.copies)}"
    world.log(f"  loading {name}")
    path, base = world.folder / f"{name}.ndjson", FHIR(world.root_connections, name)
    expected = {f"{partition}/k0": f"loaded{chance.randrange(1000)}" for partition in PARTITIONS}
    path.write_text("\n".join(json.dumps(base.entry(key, value, None)["resource"]) for key, value in expected.items()))
    eventually(f"the load of {name}", attempt, pause=POLL_SECONDS)
    world.is_calm.wait()
    world.copies[name] = found = contents(world.deployment, world.root_connections, name)
    if {key: version.value for key, version in found.items()} != expected:
        world.report(f"{name} holds {found}, but its file has {expected}")


def rotate_signers(world: World, chance: Random) -> None:
    """Restores and reverts go on trusting only the first signer."""
    world.insist("signer", "rotate", *chance.choice(((), ("backup",), ("audit",))))


def disturb_prescriptions(world: World, chance: Random) -> None:
    """Removes a nomination, closes a pharmacy, frees one of its prescriptions, and lets a cancellation overtake its order."""
    world.exceptions.disturb(chance)


def contend(world: World, chance: Random) -> None:
    """Many clients write the same records across shards."""
    world.log(f"  every contender has had its turns, with {world.workloads[SHARDED].contend()} failed attempts")


ADMINISTRATION: list[Callable[[World, Random], None]] = [
    create_or_delete, recreate, split, merge, drain, revert, compact_and_back_up, restore_beside, load_beside, rotate_signers, recover,
    disturb_prescriptions, contend]
