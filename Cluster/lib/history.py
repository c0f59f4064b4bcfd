"""What clients asked and were told, held against what the members show.

Every value names the operation that wrote it, and every revision of a keyspace is the work of one
operation. So the changes made at a revision must be the whole of one operation that was sent, was
not refused, and was not applied before; and an acknowledged one must stand at the revision that its
answer named. Reads must show what stood at their revision, which is never below one that had been
told before.
"""

import bisect
import threading
import time

COUNTER = b"counter/"  # keys of values "operation#count#", each one more than the one before
PENDING, UNKNOWN, ACKNOWLEDGED, REFUSED = "pending", "unknown", "acknowledged", "refused"
PROBLEMS_MAX = 20


def number_of(value):
    """The operation that wrote a value."""
    return int(value.split(b"#", 1)[0])


def count_of(value):
    return int(value.split(b"#", 2)[1])


class Operation:
    __slots__ = ("number", "effects", "keys", "puts", "after", "outcome", "revision", "applied")

    def __init__(self, number, effects, after):
        self.number, self.effects, self.keys = number, effects, tuple(effects)
        self.puts = any(value is not None for value in effects.values())
        self.after = after  # the newest revision that anybody had been told of when it was sent
        self.outcome, self.revision, self.applied = PENDING, None, None

    def __str__(self):
        keys = b", ".join(self.keys).decode()
        return (f"operation {self.number} on {keys}: sent after revision {self.after}, "
                f"{self.outcome}{f' at {self.revision}' if self.revision else ''}, "
                f"{f'applied at {self.applied}' if self.applied else 'not seen applied'}")


class History:
    """Clients call `begin` and then one of `acknowledged`, `refused`, `unknown`; whoever checks
    calls `apply` for each revision in order, then `settle`. Both at once is fine."""

    def __init__(self):
        self.lock = threading.Lock()
        self.operations = []
        self.answered = []  # since the last `settle`
        self.reads = []
        self.counts = {ACKNOWLEDGED: 0, REFUSED: 0, UNKNOWN: 0}
        self.newest = 1
        self.told = []  # (revision, when) of each rise of `newest`
        self.state = {}  # key → (revision, value), as of `applied`
        self.applied = 1
        self.changes = {}  # key → [(revision, number of the operation, or None for a deletion)]
        self.deletions_sent = {}  # key → how many operations without a value may have deleted it
        self.deletions_seen = {}
        self.not_before = {}  # key → when its lease may end at the earliest
        self.problems = []

    def problem(self, text):
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(text)

    # What clients say.

    def begin(self, effects):
        """effects: called with the operation's number, gives key → value, None for a deletion."""
        with self.lock:
            operation = Operation(len(self.operations), effects(len(self.operations)), self.newest)
            self.operations.append(operation)
            self.expect_deletions(operation, 1)
            return operation

    def expect_deletions(self, operation, change):
        if not operation.puts:
            for key in operation.keys:
                self.deletions_sent[key] = self.deletions_sent.get(key, 0) + change

    def end(self, operation, outcome, revision=None):
        with self.lock:
            operation.outcome, operation.revision = outcome, revision
            self.counts[outcome] += 1
            if outcome == REFUSED:
                self.expect_deletions(operation, -1)
                if operation.applied:
                    self.problem(f"applied though it was refused: {operation}")
            self.answered.append(operation)
            if revision is not None:
                self.rise(revision, operation.after, outcome == ACKNOWLEDGED and operation.puts,
                          operation)

    def acknowledged(self, operation, revision):
        self.end(operation, ACKNOWLEDGED, revision)

    def refused(self, operation, revision=None):
        """It certainly changed nothing, and never will."""
        self.end(operation, REFUSED, revision)

    def unknown(self, operation):
        self.end(operation, UNKNOWN)

    def read(self, after, revision, found):
        """after: `newest` before the read was sent; found: key → value or None."""
        with self.lock:
            self.rise(revision, after, False, "a linearizable read")
            self.reads.append((revision, {
                key: None if value is None else number_of(value) for key, value in found.items()}))

    def rise(self, revision, after, is_new, what):
        if revision < after + is_new:
            self.problem(f"revisions went back: {what} got a response at revision {revision}, though "
                         f"{after} had been returned before it was sent")
        if revision > self.newest:
            self.newest = revision
            self.told.append((revision, time.monotonic()))

    def expires(self, key, not_before):
        """The key may be deleted by the end of its lease, from `not_before` on (monotonic)."""
        with self.lock:
            self.not_before[key] = not_before
            self.deletions_sent[key] = self.deletions_sent.get(key, 0) + 1

    # What members show.

    def apply(self, revision, events):
        """events: key → value or None, all changes of the revision."""
        with self.lock:
            if revision <= self.applied:
                self.problem(f"revision {revision} was delivered after {self.applied}")
            self.applied = revision
            numbers = {number_of(value) for value in events.values() if value is not None}
            if len(numbers) > 1:
                self.problem(f"revision {revision} mixes the operations {sorted(numbers)}")
            for number in numbers:
                self.apply_operation(number, revision, events)
            for key, value in events.items():
                self.change(key, revision, value, bool(numbers))

    def apply_operation(self, number, revision, events):
        if number >= len(self.operations):
            return self.problem(f"revision {revision} holds {number}, which nobody has sent")
        operation = self.operations[number]
        if operation.applied:
            return self.problem(f"applied again at {revision}: {operation}")
        operation.applied = revision
        if operation.outcome == REFUSED:
            self.problem(f"applied though it was refused: {operation}")
        wanted = {key: value for key, value in operation.effects.items()
                  if value is not None or key in self.state}
        if events != wanted:
            self.problem(f"half-applied at {revision}: of {sorted(wanted)} there are "
                         f"{sorted(events)}; {operation}")
        operation.effects = None  # thousands of them are kept

    def change(self, key, revision, value, is_marked):
        if value is None:
            if key not in self.state:
                self.problem(f"revision {revision} deletes {key}, which is not there")
            self.state.pop(key, None)
            if not is_marked:
                self.deletions_seen[key] = self.deletions_seen.get(key, 0) + 1
        else:
            if key.startswith(COUNTER):
                before = count_of(self.state[key][1]) if key in self.state else 0
                if count_of(value) != before + 1:
                    self.problem(f"{key} went from {before} to {count_of(value)} at {revision}")
            self.state[key] = (revision, value)
        self.changes.setdefault(key, []).append(
            (revision, None if value is None else number_of(value)))

    def value_at(self, key, revision):
        """The operation whose value the key held; None when it was absent."""
        changes = self.changes.get(key, [])
        at = bisect.bisect_right(changes, revision, key=lambda change: change[0])
        return changes[at - 1][1] if at else None

    def settle(self):
        """Compares all answers up to the revision that has been applied; later ones wait."""
        with self.lock:
            answered, self.answered = self.answered, []
            for operation in answered:
                if operation.outcome == ACKNOWLEDGED:
                    if operation.revision > self.applied:
                        self.answered.append(operation)
                    elif not self.stands(operation):
                        self.problem(f"acknowledged and not there: {operation}")
            reads, self.reads = self.reads, []
            for revision, found in reads:
                if revision > self.applied:
                    self.reads.append((revision, found))
                    continue
                for key, number in found.items():
                    if number != self.value_at(key, revision):
                        self.problem(f"a read of {key} at revision {revision} showed operation "
                                     f"{number}, but the stored one was {self.value_at(key, revision)}")
            self.settle_deletions()

    def stands(self, operation):
        if operation.puts:
            return operation.applied == operation.revision
        # Whoever deletes a key is the only one to write it, so nothing has come between.
        return all(self.value_at(key, operation.revision) is None for key in operation.keys)

    def settle_deletions(self):
        seen, self.deletions_seen = self.deletions_seen, {}
        for key, count in seen.items():
            self.deletions_sent[key] = self.deletions_sent.get(key, 0) - count
            if self.deletions_sent[key] < 0:
                self.problem(f"{key} was deleted, and nobody had asked for it")
            revision = self.changes[key][-1][0]
            at = bisect.bisect_left(self.told, revision, key=lambda rise: rise[0])
            if key in self.not_before and at < len(self.told):
                early = self.not_before[key] - self.told[at][1]
                if early > 0:
                    self.problem(f"{key} was gone {early:.3f} s before its lease expired")

    def past(self, after):
        """What was applied after a revision: revision → key → operation, None for a deletion."""
        found = {}
        with self.lock:
            for key, changes in self.changes.items():
                for revision, number in changes[bisect.bisect_right(
                        changes, after, key=lambda change: change[0]):]:
                    found.setdefault(revision, {})[key] = number
        return found

    def acknowledged_after(self, revision):
        with self.lock:
            return [str(operation) for operation in self.operations
                    if operation.outcome == ACKNOWLEDGED and operation.revision > revision]

    def counters(self):
        """Counts are the acknowledged increments, and at most the unknown ones besides: reckoned
        from the answers alone."""
        with self.lock:
            for key in [key for key in self.state if key.startswith(COUNTER)]:
                outcomes = [o.outcome for o in self.operations if o.keys == (key,)]
                least = outcomes.count(ACKNOWLEDGED)
                most = len(outcomes) - outcomes.count(REFUSED)
                count = count_of(self.state[key][1])
                if not least <= count <= most:
                    self.problem(f"{key} stands at {count}, and may be {least} to {most}")

    def write(self, path):
        """Everything that was sent, a line each: to look into a failure."""
        with self.lock, open(path, "w") as file:
            file.writelines(f"{operation}\n" for operation in self.operations)
