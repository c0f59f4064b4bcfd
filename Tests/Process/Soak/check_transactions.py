"""Checks that a feed's consumer can put each transaction together again."""

from collections import defaultdict
from collections.abc import Iterator

from .model import NEVER, REVERTER, Change, History


def check_transactions(history: History) -> Iterator[str]:
    by_id: dict[bytes, list[Change]] = defaultdict(list)
    by_revision: dict[tuple[str, int], set[bytes]] = defaultdict(set)
    for change in [*history.changes, *history.account_changes]:
        by_id[change.transaction].append(change)
    for change in history.changes:
        by_revision[history.domain_of(change.key), change.revision].add(change.transaction)
    yield from (f"the feed names no transaction for {change}" for change in by_id.pop(b"", [])[:1])
    yield from (f"revision {revision} has the transactions {ids}" for (_, revision), ids in by_revision.items() if len(ids) > 1)
    for changes in by_id.values():
        stated = changes[0].transaction_size
        if len({(change.time, change.actor, change.transaction_size) for change in changes}) > 1:
            yield f"different transactions have one ID: {changes}"
        # A deletion may cut the feed off between two parts.
        elif stated and (len(changes) > stated or (len(changes) < stated and history.deleted[0] == NEVER)):
            yield f"a transaction states {stated} changes, but the feed has {changes}"
    for change in history.account_changes:
        if change.actor != REVERTER and change.transaction_size != 2:
            yield f"a transfer does not state its two changes: {change}"
