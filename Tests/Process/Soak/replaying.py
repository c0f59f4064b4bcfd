"""Replays the archive onto a restored cluster. Every record must end as in the source, or be listed for review."""

import csv
import json
import re
import shutil
from collections.abc import Callable, Container, Iterator, Mapping
from typing import Any

from lib.secured import SecuredCluster

from .apis import is_fhir, model_key
from .check_restore import Contents
from .connections import Connections
from .model import NEVER, History, format_time, parse_time
from .nhs_bases import resources
from .world import World

UNDONE_MERGE = re.compile(r"Patient/(\d+) and Patient/(\d+) were joined by a merge that was undone")
MARKS_MAX = 1_000_000


def check_replay(world: World, cluster: SecuredCluster, connections: Connections, moment: int,
                 read: Callable[[str], Contents]) -> Iterator[str]:
    def differences(name: str, expected: Mapping[str, Any], found: Mapping[str, Any], excused: set[str]) -> Iterator[str]:
        for key in sorted({*expected, *found} - excused):
            wanted, present = (side[key].value if key in side else None for side in (expected, found))
            if wanted != present:
                yield f"after the replay, {key} in {name} is {present}, and should be {wanted}"

    def marks() -> list[Any]:
        return list(ctl.json("backup", "holds", "list", "--limit", MARKS_MAX, *cluster.connection)["marked"])

    folder, ctl = world.folder / "review", cluster.ctl("root")
    restored = [history for history in world.histories if history.deleted[0] == NEVER and any(change.time <= moment for change in history.changes)]
    # The short form has no recovery, and saves the time of these listings.
    if world.recoveries:
        yield from _missing_marks(restored, moment, marks())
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
    merged = {number for row in review for pair in UNDONE_MERGE.findall(row["note"]) for number in pair}
    if world.recoveries:
        yield from remaining_marks(review, merged, marks(), world.copies)
    for name, base in world.nhs_histories.items():
        final, found = base.state_at(NEVER), resources(connections, cluster.nodes[0], name)
        # Nothing is excluded and these bases are never reverted. So only Subscriptions may stay behind, and the listed
        # transactions of patients whose merge was undone. A replay repeats no removal.
        doubtful = base.written_at({parse_time(row["time"]) for row in review if row["keyspace"] == name and row["patient"] in merged})
        subscriptions = {key for key in {*final, *found} if key.startswith("Subscription/")}
        yield from differences(name, final, found, base.removed_after(moment) | subscriptions | doubtful)
    for history in restored:
        listed = {model_key(history.name, row["record"].encode()) for row in review if row["keyspace"] == history.name}
        yield from differences(history.name, history.state_at(NEVER), read(history.name), listed)


def _missing_marks(histories: list[History], moment: int, marks: list[Any]) -> Iterator[str]:
    marked = {(mark["keyspace"], model_key(mark["keyspace"], mark["written"].encode()), parse_time(mark["time"])) for mark in marks}
    for history in histories:
        for change in history.changes if is_fhir(history.name) else []:
            if change.time > moment and (history.name, change.key, change.time) not in marked:
                yield f"no mark says that {history.name} lacks {change}"


def remaining_marks(review: list[dict[str, str]], merged: set[str], marks: list[Any], copies: Container[str]) -> Iterator[str]:
    set_aside = {(row["keyspace"], parse_time(row["time"])) for row in review}
    # A copy of a keyspace's past lacks the later writes for good, and its own restore has marked them.
    for mark in (mark for mark in marks if mark["keyspace"] not in copies):
        # A recovery marks the forgeries on which clients have built.
        must_end = "out-of-date" in mark["reasons"] and not (mark.get("actor") or "").startswith("intruder")
        if must_end and (mark["keyspace"], parse_time(mark["time"])) not in set_aside:
            yield f"the replay has left the mark of a write that it does not list: {mark}"
    marked = {mark["record"].removeprefix("Patient/") for mark in marks if "wrong-merge" in mark["reasons"]}
    # The source's recoveries have marked earlier merges, and no replay ends those marks.
    if not merged <= marked:
        yield f"the replay lists writes in the merges of {sorted(merged)}, but has marked {sorted(marked)}"
