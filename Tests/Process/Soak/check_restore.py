"""Compares a restored cluster with the model."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from .model import NEVER, History, Version, parse_time

Contents = dict[str, Version]
UNARCHIVED = re.compile(r"keyspace ([a-z0-9-]+)\S* was deleted before it was archived again: its writes after (\S+) are missing")


@dataclass
class Restore:
    moment: int
    keyspaces: dict[str, Contents]
    warnings: str = ""
    # Found while the restored cluster was running.
    problems: list[str] = field(default_factory=list)


@dataclass
class Manifest:
    covered: int
    stored: int


def check_restore(histories: list[History], manifests: list[Manifest], restore: Restore) -> list[str]:
    problems = list(restore.problems)
    for name in sorted({history.name for history in histories} | set(restore.keyspaces)):
        named = [history for history in histories if history.name == name]
        if name not in restore.keyspaces:
            if any(_must_exist(history, manifests, restore.moment) for history in named):
                problems.append(f"keyspace {name} is missing")
            continue
        candidates = [list(_differences(history, restore)) for history in named if _may_exist(history, manifests, restore.moment)]
        problems += min(candidates, key=lambda found: len(found)) if candidates else [f"keyspace {name} did not exist at that time"]
    return problems


def _must_exist(history: History, manifests: list[Manifest], moment: int) -> bool:
    """The archive dates a creation by the first write, or by the next manifest."""
    first_write = min((change.time for change in history.changes), default=NEVER)
    known = min(first_write, _next_manifest(manifests, history.latest_timestamp(history.created[1]))) if history.created[1] else 0
    return known <= moment < history.deleted[0]


def _may_exist(history: History, manifests: list[Manifest], moment: int) -> bool:
    earliest = max((manifest.covered for manifest in manifests if manifest.covered < history.created[0]), default=0)
    return earliest <= moment <= _next_manifest(manifests, history.latest_timestamp(history.deleted[1]))


def _next_manifest(manifests: list[Manifest], moment: int) -> int:
    return min((manifest.stored for manifest in manifests if manifest.covered > moment), default=NEVER)


def _differences(history: History, restore: Restore) -> Iterator[str]:
    found = restore.keyspaces[history.name]
    # A restore may lack the last writes of a deleted keyspace only if it says so.
    cuts = [parse_time(time) for name, time in UNARCHIVED.findall(restore.warnings)
            if name == history.name and history.deleted[0] != NEVER]
    certain = min(restore.moment, history.complete_through, *cuts)
    expected = history.state_at(certain)
    later = [change for change in history.changes if certain < change.time <= restore.moment]
    unseen = [write for write in history.writes if history.complete_through < write.returned
              and write.sent <= restore.moment] if history.complete_through < restore.moment else []
    for key in sorted({*expected, *found}):
        version = found.get(key)
        possible = [*(change.value for change in later if change.key == key),
                    *(write.effects[key] for write in unseen if key in write.effects)]
        if version != expected.get(key) and (version.value if version else None) not in possible:
            yield f"{key} in {history.name} is {version}, and should be {expected.get(key)}"
