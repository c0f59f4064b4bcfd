"""Restores the repository to several times, and reads what each restored cluster serves."""

import json
import shutil
from collections.abc import Iterator
from functools import partial
from random import Random

from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

from .apis import FHIR, KeyValues, is_fhir, is_partitioned
from .ballast import BALLAST
from .check_restore import Contents, Manifest, Restore, check_restore
from .client import MARKER, NAMES, PARTITIONS
from .connections import Connections
from .deployment import NHS_BASES
from .model import format_time, parse_time
from .nhs_bases import check_bases
from .replaying import check_replay
from .waiting import Failure, eventually
from .world import World

# Stands for the options of a restore, in messages.
PROMOTED = ["by promotion"]


def check_restores(world: World, chance: Random, count: int, first: int, last: int) -> Iterator[str]:
    """Promotes the standby. Then tries `--latest`, which must reach `last`, and `count` random times from `first` on. The last gets a replay."""
    listing = Spinectl(world.binaries).json("backup", "list", "--all", *world.trust)
    (world.folder / "backup-list.json").write_text(json.dumps(listing, indent=1))
    periods = [(parse_time(period["from"]), parse_time(period["to"])) for period in listing["restorable"]]
    manifests = [Manifest(parse_time(row["covered"]), parse_time(row["stored"])) for row in listing["points"] + listing["segments"]]
    # A point that was stored after the last segment is a period of its own.
    if not any(start <= first and last <= end for start, end in periods):
        raise Failure(f"backups were healthy from {format_time(first)} through {format_time(last)}, but only {listing['restorable']} is restorable")
    # Besides any time, the exact time of a change and the cut of a manifest are the likeliest to be wrong.
    changes = [change.time for history in world.histories for change in history.changes if first <= change.time <= periods[-1][1]]
    edges = [manifest.covered for manifest in manifests if first <= manifest.covered <= last]
    moment, words = periods[-1][1], PROMOTED
    while count >= 0:
        if words is PROMOTED:
            restore = _examine(world, world.standby.cluster, moment, world.standby.promote(), is_latest=True, replays=False)
        else:
            restore = _restore(world, moment, words, replays=count == 0 and moment < last)
            count -= 1
        if isinstance(restore, Restore):
            world.log(f"restored {' '.join(words)}: {sum(map(len, restore.keyspaces.values()))} records in {', '.join(restore.keyspaces)}")
            for name, expected in world.copies.items():
                if (found := restore.keyspaces.pop(name, None if moment >= last else expected)) != expected:
                    yield f"restore {' '.join(words)}: {name} holds {found}, and should hold {expected}"
            yield from (f"restore {' '.join(words)}: {problem}" for problem in check_restore(world.histories, manifests, restore))
        else:
            yield f"restore {' '.join(words)} failed, although backup list calls that time restorable: {restore}"
        if words is PROMOTED:
            words = ["--latest"]
            continue
        moment = chance.choice((chance.randint(first, last), chance.choice(changes), chance.choice(edges or changes)))
        words = ["--to-time", format_time(moment)]


def _restore(world: World, moment: int, words: list[str], replays: bool) -> Restore | str:
    """Returns the error message if the restore is refused."""
    folder = world.folder / "restored"
    shutil.rmtree(folder, ignore_errors=True)
    cluster = SecuredCluster(folder, world.binaries, tls=False, nodes=1, flags=["--disk-reserve-bytes", "0"])
    cluster.prepare()
    result = Spinectl(world.binaries).run(
        "backup", "restore", *world.trust[1:], "--identity", world.identity, *words, "--data-dir", cluster.nodes[0].data,
        "--admin-password-file", cluster.password_file("root"), "--encryption-key-file", cluster.encryption_key,
        *(world.documents.restore_options() if world.documents else []),
        seconds=600 + world.megabytes)
    world.log(f"spinectl backup restore {' '.join(words)}: {result.returncode} {result.stderr}", is_detail=True)
    if result.returncode == 1:
        return result.stderr
    if result.returncode:
        raise Failure(f"restore {' '.join(words)} exited with {result.returncode}: {result.stderr[-2000:]}")
    cluster.start()
    return _examine(world, cluster, moment, result.stderr, words == ["--latest"], replays)


def _examine(world: World, cluster: SecuredCluster, moment: int, warnings: str, is_latest: bool, replays: bool) -> Restore:
    """Kills the cluster."""
    try:
        cluster.wait_serving()
        for role in ("spine/eps.tracker", "spine/pds.worker"):
            cluster.ctl("root").ok("user", "grant-role", "root", role, *cluster.connection)
        connections = Connections(cluster, "root")
        names = [row["name"] for row in cluster.ctl("root").json("keyspace", "list", *cluster.connection)
                 if row["name"] not in ("system", "terminology", BALLAST, *NHS_BASES) and not row["name"].startswith("audit_")]
        restore = Restore(moment, {name: contents(cluster, connections, name) for name in names}, warnings)
        restore.problems += check_bases(world.nhs_histories, connections, cluster.nodes[0], moment, is_released=cluster is world.standby.cluster)
        if is_latest:
            states = [each["state"] for each in cluster.ctl("root").json("terminology", "list", *cluster.connection)]
            if len(states) != 2 or "current" not in states:
                restore.problems.append(f"the restored terminology releases are {states}")
        if world.ballast and is_latest:
            restore.problems += world.ballast.check(connections, cluster.nodes[0])
        if replays:
            restore.problems += check_replay(world, cluster, connections, moment, partial(contents, cluster, connections))
        if world.documents:
            restore.problems += world.documents.check(connections, cluster.nodes[0])
        return restore
    finally:
        cluster.kill()


def contents(cluster: SecuredCluster, connections: Connections, name: str) -> Contents:
    def by_key() -> Contents:
        if not is_partitioned(name):
            return KeyValues(connections, name, Random()).everything(node)
        keys = [f"{partition}/{key}" for partition in PARTITIONS for key in (*NAMES, MARKER)]
        return {key: version for key in keys if (version := base.get(node, key))}

    node, base = cluster.nodes[0], FHIR(connections, name)
    stored = eventually(f"the restored {name}", by_key)
    if is_fhir(name):
        searched = {}
        for partition in PARTITIONS:
            searched.update(eventually(f"a search of the restored {name}", partial(base.scan, node, partition)))
        if searched != stored:
            raise Failure(f"searches of the restored {name} find {searched}, but it holds {stored}")
    return stored
