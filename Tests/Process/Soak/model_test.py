"""The soak test's checks accept what a correct store may do, and report each kind of fault. Starts no server."""

import pytest
from Harness.checks import check

from Soak.check_history import check_histories
from Soak.check_levels import check_levels
from Soak.check_restore import Manifest, Restore, check_restore
from Soak.connections import Unexpected
from Soak.model import NEVER, REVERTER, Change, History, Outcome, Read, Revert, Version, Write, format_time
from Soak.money import check_total
from Soak.replaying import remaining_marks

SECOND = 1_000_000
A, B = "p0/a", "p0/b"
FIRST, SECOND_VERSION = Version(2, "one"), Version(3, "two")
MANIFESTS = [Manifest(second * SECOND, second * SECOND + 1000) for second in range(0, 100, 2)]


def apply(history, second, revision, effects, actor="service"):
    history.changes += [Change(key, revision, value, second * SECOND, actor, b"%d at %d" % (revision, second)) for key, value in effects.items()]


def send(history, second, effects, **fields):
    history.writes.append(Write(effects, second * SECOND - 1000, **fields))


def write(history, second, revision, effects, is_applied=True, **fields):
    send(history, second, effects, outcome=Outcome.APPLIED, returned=second * SECOND + 1000, revision=revision, **fields)
    if is_applied:
        apply(history, second, revision, effects)


def read(history, start, end, found):
    history.reads.append(Read(found, start * SECOND, end * SECOND))


def two_writes(**fields):
    """Key A is written at 10 s and at 20 s."""
    history = History("scripts", **{"complete_through": NEVER} | fields)
    write(history, 10, 2, {A: "one"})
    write(history, 20, 3, {A: "two"})
    return history


def stamped_ahead(history, seconds):
    write(history, 30, 4, {A: "three"}, is_applied=False)
    apply(history, 30 + seconds, 4, {A: "three"})


def transferred(history, *parts):
    """Each part is a transaction's ID and stated size."""
    history.account_changes += [Change(f"p{number}~0", 9, "1", 30 * SECOND, "service", *part) for number, part in enumerate(parts)]


def named(history, transaction):
    history.changes[-1] = history.changes[-1]._replace(transaction=transaction)


def reverted(history):
    history.reverts.append(Revert("", 15 * SECOND, 25 * SECOND, 40 * SECOND, 45 * SECOND))


def recovered(history):
    """An intruder writes key A at 22 s, within a period that also has the honest write at 20 s."""
    send(history, 22, {A: "forged"})
    apply(history, 22, 4, {A: "forged"}, "intruder")
    history.reverts.append(Revert("", 15 * SECOND, 25 * SECOND, 40 * SECOND, 45 * SECOND, actor="intruder"))


def recreated(history, revision):
    history.deleted = (30 * SECOND, 31 * SECOND)
    new = History("scripts", created=(40 * SECOND, 41 * SECOND), complete_through=NEVER)
    write(new, 50, revision, {B: "new"})
    return new


# What happens after `two_writes`, and the problem that must be reported, if any.
HISTORIES = {
    "a read during a write sees either value": (None, lambda h: (read(h, 19, 21, {A: FIRST}), read(h, 19, 21, {A: SECOND_VERSION}))),
    "a write with an unknown outcome is never applied": (None, lambda h: send(h, 30, {A: "three"})),
    "a write with an unknown outcome is applied after a later one": (
        None, lambda h: (send(h, 5, {A: "late"}), apply(h, 30, 4, {A: "late"}))),
    "a deletion with an unknown outcome is applied": (None, lambda h: (send(h, 30, {A: None}), apply(h, 31, 4, {A: None}))),
    "a revert restores the earlier value": (None, lambda h: (reverted(h), apply(h, 42, 4, {A: "one"}, REVERTER))),
    "a revert keeps a later change": (None, lambda h: (reverted(h), write(h, 30, 4, {A: "three"}))),
    "a recovery returns to an honest write of its period": (None, lambda h: (recovered(h), apply(h, 42, 5, {A: "two"}, REVERTER))),
    "a recovery keeps an honest write over a forgery": (None, lambda h: (recovered(h), write(h, 24, 5, {A: "three"}))),
    "a lost write": ("is lost", lambda h: write(h, 30, 4, {B: "three"}, is_applied=False)),
    "a lost deletion": ("is lost", lambda h: write(h, 30, 4, {A: None}, is_applied=False)),
    "a stale read": ("stale", lambda h: read(h, 21, 22, {A: FIRST})),
    "a stale read of a missing key": ("stale", lambda h: read(h, 11, 12, {A: None})),
    "a read that goes back behind another read": ("stale", lambda h: (
        send(h, 30, {A: "three"}), apply(h, 31, 4, {A: "three"}), read(h, 32, 33, {A: Version(4, "three")}),
        read(h, 34, 35, {A: SECOND_VERSION}))),
    "a read of a write that was not yet sent": ("visible before", lambda h: read(h, 11, 12, {A: SECOND_VERSION})),
    "a read of half a transaction": ("stale", lambda h: (
        write(h, 30, 4, {A: "three", B: "four"}), read(h, 29, 31, {A: Version(4, "three"), B: None}))),
    "half a transaction": ("not atomic", lambda h: (send(h, 30, {A: "three", B: "four"}), apply(h, 30, 4, {A: "three"}))),
    "a write that is applied twice": ("twice", lambda h: apply(h, 20, 4, {A: "two"})),
    "a refused write that is applied": ("contradicts", lambda h: (
        send(h, 30, {A: "three"}, outcome=Outcome.NO_EFFECT), apply(h, 30, 4, {A: "three"}))),
    "an ignored condition": ("condition", lambda h: write(h, 30, 4, {A: "three"}, conditions={A: 2})),
    "a deletion that nobody requested": ("no client", lambda h: apply(h, 30, 4, {A: None})),
    "a wrong timestamp": ("timestamp", lambda h: (send(h, 30, {A: "three"}), apply(h, 25, 4, {A: "three"}))),
    "a timestamp of a clock that is ahead": (None, lambda h: (h.skews.append((29 * SECOND, 31 * SECOND)), stamped_ahead(h, 0.98))),
    "a timestamp beyond the skew": ("timestamp", lambda h: (h.skews.append((29 * SECOND, 31 * SECOND)), stamped_ahead(h, 1.1))),
    "a timestamp that is ahead after the skew": ("timestamp", lambda h: (h.skews.append((25 * SECOND, 29 * SECOND)), stamped_ahead(h, 0.98))),
    "a transfer in the feed": (None, lambda h: transferred(h, (b"t", 2), (b"t", 2))),
    "a transfer with two IDs": ("states 2 changes", lambda h: transferred(h, (b"t", 2), (b"u", 2))),
    "a transfer without its size": ("its two changes", lambda h: transferred(h, (b"t", 0), (b"t", 0))),
    "a change without a transaction": ("names no transaction", lambda h: named(h, b"")),
    "a transaction's ID that is used again": ("one ID", lambda h: named(h, h.changes[0].transaction)),
    "one revision with two IDs": ("has the transactions", lambda h: (write(h, 30, 4, {A: "three", B: "four"}), named(h, b"t"))),
    "a change that the feed repeats": ("repeated", lambda h: h.changes.append(h.changes[-1])),
    "a change that the watch skips": ("the watch", lambda h: h.watched.append(h.changes[1])),
    "a revert that does nothing": ("did not restore", reverted),
    "a recovery that leaves a forgery": ("did not restore", recovered),
    "a recovery that undoes an honest write": ("no revert", lambda h: (recovered(h), apply(h, 42, 5, {A: "one"}, REVERTER))),
    "a revert to a wrong value": ("no revert", lambda h: (reverted(h), apply(h, 42, 4, {A: None}, REVERTER))),
    "a revert that overwrites a later change": ("no revert", lambda h: (
        reverted(h), write(h, 30, 4, {A: "three"}), apply(h, 42, 5, {A: "one"}, REVERTER))),
}
# The time, what was restored of a keyspace that is deleted at 30 s and created again at 40 s, and the problem.
RESTORES = {
    "between two writes": (15, {A: FIRST}, None),
    "at the time of a write": (20, {A: SECOND_VERSION}, None),
    "just after a deletion, with the keyspace": (31, {A: SECOND_VERSION}, None),
    "after a deletion, without the keyspace": (35, None, None),
    "after the second creation": (55, {B: Version(9, "new")}, None),
    "without an earlier write": (25, {A: FIRST}, "should be"),
    "with a later write": (15, {A: SECOND_VERSION}, "should be"),
    "with another revision": (15, {A: Version(7, "one")}, "should be"),
    "without a record": (15, {}, "should be"),
    "without a keyspace": (15, None, "is missing"),
    "with a deleted keyspace": (35, {A: SECOND_VERSION}, "did not exist"),
    "with records of the earlier keyspace": (55, {A: SECOND_VERSION, B: Version(9, "new")}, "should be"),
}


def expect(name, problems, wanted):
    with check(f"{'reports' if wanted else 'accepts'} {name}"):
        if wanted:
            assert any(wanted in problem for problem in problems), problems
        else:
            assert not problems


@pytest.mark.parametrize("name", HISTORIES)
def test_a_history(name):
    wanted, happen = HISTORIES[name]
    history = two_writes()
    happen(history)
    expect(name, check_histories([history]), wanted)


@pytest.mark.parametrize("is_sharded, wanted", [(True, None), (False, "reordered")])
def test_revisions_are_ordered_only_within_a_shard(is_sharded, wanted):
    history = two_writes(is_sharded=is_sharded)
    write(history, 30, 2, {"p1/a": "three"})
    expect(f"a lower revision in another partition, {'with' if is_sharded else 'without'} shards", check_histories([history]), wanted)


@pytest.mark.parametrize("name, second, first_version, other_version, wanted", [
    ("neither write", 21, FIRST, Version(2, "old"), None),
    ("only the earlier write", 21, SECOND_VERSION, Version(2, "old"), None),
    ("both writes", 21, SECOND_VERSION, Version(3, "new"), None),
    ("one of two concurrent writes", 20, FIRST, Version(3, "new"), None),
    ("only the later write", 21, FIRST, Version(3, "new"), "not of one moment"),
    ("a stale shard", 18, SECOND_VERSION, Version(2, "old"), "stale")])
def test_a_read_over_two_shards(name, second, first_version, other_version, wanted):
    history = two_writes(is_sharded=True)
    write(history, 11, 2, {"p1/a": "old"})
    write(history, second, 3, {"p1/a": "new"})
    history.add_read(Read({A: first_version, "p1/a": other_version}, 19 * SECOND, 22 * SECOND))
    expect(f"a read over two shards that shows {name}", check_histories([history]), wanted)


@pytest.mark.parametrize("name, revision, wanted", [
    ("a new keyspace above the old revisions", 4, None), ("a reused revision", 3, "reused")])
def test_a_recreated_keyspace_reuses_no_revision(name, revision, wanted):
    old = two_writes()
    expect(name, check_histories([old, recreated(old, revision)]), wanted)


def test_a_deletion_may_cut_a_feed_off():
    old = two_writes(complete_through=25 * SECOND)
    write(old, 29, 4, {A: "unseen"}, is_applied=False)
    send(old, 30, {A: "delayed"})
    new = recreated(old, 9)
    apply(new, 51, 10, {A: "delayed"})
    expect("a feed that a deletion cuts off, and a write that reaches the next keyspace", check_histories([old, new]), None)


@pytest.mark.parametrize("name", RESTORES)
def test_a_restore(name):
    second, contents, wanted = RESTORES[name]
    old = two_writes()
    restore = Restore(second * SECOND, {} if contents is None else {"scripts": contents})
    expect(f"a restore {name}", check_restore([old, recreated(old, 9)], MANIFESTS, restore), wanted)


def test_a_restore_may_lack_the_writes_that_it_names():
    old = two_writes()
    histories = [old, recreated(old, 9)]
    warning = f"keyspace scripts was deleted before it was archived again: its writes after {format_time(18 * SECOND)} are missing"
    expect("a restore that names the writes that it lacks",
           check_restore(histories, MANIFESTS, Restore(25 * SECOND, {"scripts": {A: FIRST}}, warning)), None)


@pytest.mark.parametrize("keyspace, wanted", [("fhir", "has left the mark"), ("fhir-past0", None)])
def test_only_a_copy_of_the_past_stays_marked(keyspace, wanted):
    mark = {"keyspace": keyspace, "reasons": ["out-of-date"], "actor": "service", "time": format_time(SECOND)}
    expect(f"a mark in {keyspace} after a replay", list(remaining_marks([], set(), [mark], {"fhir-past0"})), wanted)


def test_only_lasting_growth_is_a_leak():
    levels = {("leak", "descriptors"): list(range(100, 160)), ("step", "disk MiB"): [100] * 45 + [1100] * 15,
              ("cache", "memory MiB"): [min(20 * number, 400) for number in range(60)]}
    assert list(check_levels(levels)) == ["descriptors of leak did not level off: 109, 129, 149"]


def test_half_a_transfer_is_found():
    found = [{"key": b"p0/k1", "value": b"w1"}, {"key": b"p0~1", "value": b"-7"}, {"key": b"p3~0", "value": b"7"}]
    check_total(found)
    with pytest.raises(Unexpected, match="add up to -7"):
        check_total(found[:2])
