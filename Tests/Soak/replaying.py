"""Replays the archive onto a restored cluster. Every record must end as in the source, or be listed for review."""

import csv
import json
import shutil
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from lib.secured import SecuredCluster

from .apis import model_key
from .check_restore import Contents
from .connections import Connections
from .model import NEVER, format_time
from .nhs_bases import resources
from .world import World


def check_replay(world: World, cluster: SecuredCluster, connections: Connections, moment: int,
                 read: Callable[[str], Contents]) -> Iterator[str]:
    def differences(name: str, expected: Mapping[str, Any], found: Mapping[str, Any], excused: set[str]) -> Iterator[str]:
        for key in sorted({*expected, *found} - excused):
            wanted, present = (side[key].value if key in side else None for side in (expected, found))
            if wanted != present:
                yield f"after the replay, {key} in {name} is {present}, and should be {wanted}"

    folder, ctl = world.folder / "review", cluster.ctl("root")
    shutil.rmtree(folder, ignore_errors=True)
    words = ["backup", "replay", *world.trust, "--identity", world.identity, "--after", format_time(moment)]
    plan = ctl.json(*words, "--dry-run")
    result = ctl.run(*words, "--until", plan["until"], "--plan", plan["plan"], "--out", folder, *cluster.connection, "--output", "json", seconds=600)
    if result.returncode:
        yield f"the replay exited with {result.returncode}: {result.stderr}"
        return
    summary = json.loads(result.stdout)
    world.log(f"replayed {summary['replayed']} transactions, and left {summary['review']} for review")
    with open(folder / "all.csv", encoding="utf-8-sig", newline="") as file:
        review = list(csv.DictReader(file))
    for name, base in world.nhs_histories.items():
        final, found = base.state_at(NEVER), resources(connections, cluster.nodes[0], name)
        # Nothing is excluded and these bases are never reverted, so only Subscriptions may stay behind. A replay repeats no removal.
        yield from differences(name, final, found, base.removed_after(moment) | {key for key in {*final, *found} if key.startswith("Subscription/")})
    for history in world.histories:
        if history.deleted[0] == NEVER and any(change.time <= moment for change in history.changes):
            listed = {model_key(history.name, row["record"].encode()) for row in review if row["keyspace"] == history.name}
            yield from differences(history.name, history.state_at(NEVER), read(history.name), listed)
