"""Checks that a read over several groups respects real time, although their revisions cannot be compared."""

from collections.abc import Iterator
from itertools import pairwise

from .model import History, Outcome


def check_moments(history: History) -> Iterator[str]:
    """A read that shows a write must also show every write that had returned when that one was sent."""
    writes = {(key, write.revision): write for write in history.writes if write.outcome is Outcome.APPLIED for key in write.effects}
    replaced_by = {(key, earlier.revision): writes.get((key, later.revision))
                   for key, changes in history.changes_by_key().items() for earlier, later in pairwise(changes)}
    for read in history.wide_reads:
        versions = [(key, version.revision) for key, version in read.found.items() if version]
        shown = max(filter(None, map(writes.get, versions)), key=lambda write: write.sent, default=None)
        missed = min(filter(None, map(replaced_by.get, versions)), key=lambda write: write.returned, default=None)
        if shown and missed and missed.returned < shown.sent:
            yield f"a read from {read.sent} to {read.returned} is not of one moment: it shows {shown}, but not the earlier {missed}"
