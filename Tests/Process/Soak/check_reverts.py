"""Checks that reverts wrote the earlier contents, overwrote no later change, and left nothing out."""

from collections.abc import Iterator

from .model import REVERTER, Change, History, Revert


def check_reverts(history: History) -> Iterator[str]:
    for key, changes in history.changes_by_key().items():
        reverts = [revert for revert in history.reverts if key.startswith(revert.prefix)]
        for index, change in enumerate(changes):
            if change.actor == REVERTER and not any(_explains(revert, changes[:index], change) for revert in reverts):
                yield f"no revert should have made {change}, after {changes[max(0, index - 2):index]}"
        for revert in reverts:
            if revert.returned < history.complete_through and _is_left_out(revert, changes, history.latest_timestamp(revert.returned)):
                yield f"{revert} succeeded but did not restore {key}"


def _value_before(revert: Revert, changes: list[Change], last: Change) -> str | None:
    return next((change.value for change in reversed(changes[:changes.index(last)]) if not revert.undoes(change)), None)


def _last_undone(revert: Revert, changes: list[Change]) -> Change | None:
    return next((change for change in reversed(changes) if revert.undoes(change)), None)


def _explains(revert: Revert, earlier: list[Change], change: Change) -> bool:
    last = _last_undone(revert, earlier)
    if last is None or change.time < revert.sent or change.value != _value_before(revert, earlier, last):
        return False
    # A missing record has no revision, so the revert cannot notice one that comes and goes after it has made its plan.
    return earlier[-1] == last or (last.value is None and earlier[-1].value is None and earlier[-1].time >= revert.sent)


def _is_left_out(revert: Revert, changes: list[Change], ended: int) -> bool:
    last = _last_undone(revert, changes)
    if last is None or last.value == _value_before(revert, changes, last):
        return False
    return not any(change.time <= ended for change in changes[changes.index(last) + 1:])
