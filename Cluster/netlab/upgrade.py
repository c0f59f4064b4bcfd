"""The procedure of docs/operations/upgrades.md, from the last release to the binaries under test."""

import json
from collections.abc import Sequence
from pathlib import Path

from lib import processes

from . import commands
from .commands import PATIENCE_SECONDS, LabError
from .stores import Member, Spine
from .trial import Trial


def _last_release(trial: Trial) -> Path:
    assert trial.settings.released
    return trial.settings.released / "spined"


def use_last_release(trial: Trial) -> None:
    for member in trial.store.members:
        member.server = _last_release(trial)


def upgrade_and_roll_back(trial: Trial) -> str:
    store = trial.store
    assert isinstance(store, Spine)
    old, new = _last_release(trial), store.binaries / "spined"
    first, rest = trial.leader, store.others(trial.leader)

    def restart(members: Sequence[Member], server: Path) -> None:
        for member in members:
            store.restart(member, server)
            trial.load.wait_for_writes(f"after {member.name} started {server}", in_every_zone=True)

    restart([first], new)
    commands.run_until_accepted(store.spinectl("upgrade", "hold", through=[first]))
    _expect(store, first, level=5, held=True, supported=[5, 5, 6])
    restart(rest, new)
    _expect(store, first, level=5, held=True, supported=[6, 6, 6])
    restart([first, *rest], old)
    restart([first], new)
    _expect(store, first, level=5, held=True, supported=[5, 5, 6])
    restart(rest, new)
    _expect(store, first, level=5, held=True, supported=[6, 6, 6])
    commands.run(store.spinectl("upgrade", "finalize"))
    _expect(store, first, level=6, held=False, supported=[6, 6, 6])
    return "9 restarts; the level stayed 5 under the hold and the rollback, and is 6 after finalize"


def _expect(store: Spine, upgraded: Member, level: int, held: bool, supported: list[int]) -> None:
    """Waits for this status, and for every data directory to have the level's format version."""
    wanted = {"level": level, "held": held, "supported": supported, "directories": {f"version {level}"}}
    found: dict[str, object] = {}

    def matches() -> bool:
        status = json.loads(commands.run_until_accepted(store.spinectl("upgrade", "status", through=[upgraded])))
        found.update(
            level=status["level"], held=status["held"],
            supported=sorted(member.get("supportedLevel", 0) for member in status["members"]),
            directories={(store.data(member) / "identity").read_text().splitlines()[0] for member in store.members})
        return found == wanted

    try:
        processes.wait_until("the upgrade status", matches, PATIENCE_SECONDS, pause=0.3)
    except TimeoutError:
        raise LabError(f"the upgrade status is {found}, expected {wanted}") from None
