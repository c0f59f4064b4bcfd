"""`Cluster/run torture` finds what it is to find, and finds nothing on a short run."""

import itertools
import shutil
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest
from Durability import lossyfs
from Durability.torture import WAITS_MAX, Torture, run
from Durability.torture_members import Failure
from Harness.checks import check, skip_check
from lib import processes
from lib.cluster import ClusterError
from lib.history import ACKNOWLEDGED, History

KILLS, POWER_LOSSES = 25, 2  # half a minute's
WRITES_LOST = 20  # acknowledged, at least, in each run that must find a loss
WAIT_SECONDS = 120
# How a lost write is reported; the last is a lost OpenSession.
LOSSES = ("revisions went back", "acknowledged and not there", "has ended, or belongs to another keyspace")


def pair(history):
    """An operation on two keys."""
    return history.begin(lambda number: {b"a": b"%d#" % number, b"b": b"%d#" % number})


def deletion(history):
    return history.begin(lambda number: {b"a": None})


def lost(history):
    history.acknowledged(pair(history), 2)
    history.apply(2, {b"c": b"%d#" % history.begin(lambda n: {b"c": b"%d#" % n}).number})


def half(history):
    pair(history)
    history.apply(2, {b"a": b"0#"})


def refused(history):
    history.refused(pair(history))
    history.apply(2, {b"a": b"0#", b"b": b"0#"})


def refused_later(history):
    operation = pair(history)
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.refused(operation)


def twice(history):
    history.unknown(pair(history))
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.apply(3, {b"a": b"0#", b"b": b"0#"})


def moved(history):
    history.acknowledged(pair(history), 2)
    history.apply(3, {b"a": b"0#", b"b": b"0#"})


def never_sent(history):
    history.apply(2, {b"a": b"7#"})


def old_read(history):
    history.acknowledged(pair(history), 2)
    history.read(history.newest, 1, {b"a": None})


def wrong_read(history):
    history.acknowledged(pair(history), 2)
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.read(history.newest, 2, {b"a": None})


def deleted_by_nobody(history):
    twice_told = pair(history)
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.acknowledged(twice_told, 2)
    history.apply(3, {b"a": None})


def not_deleted(history):
    pair(history)
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.acknowledged(deletion(history), 3)
    history.apply(3, {b"c": b"%d#" % history.begin(lambda n: {b"c": b"%d#" % n}).number})


def lost_count(history):
    for revision in (2, 3):
        number = history.begin(lambda n: {b"counter/0": b"%d#1#" % n}).number
        history.apply(revision, {b"counter/0": b"%d#1#" % number})


def early_end(history):
    pair(history)
    history.expires(b"a", time.monotonic() + 9)
    history.apply(2, {b"a": b"0#", b"b": b"0#"})
    history.apply(3, {b"a": None})
    history.read(1, 3, {b"a": None})


WRONG = [(lost, "not there"), (half, "half-applied"), (refused, "was refused"),
         (refused_later, "was refused"), (twice, "applied again"), (moved, "not there"),
         (never_sent, "nobody has sent"), (old_read, "went back"), (wrong_read, "the stored one was"),
         (deleted_by_nobody, "nobody had asked"), (not_deleted, "not there"),
         (lost_count, "went from 1 to 1"), (early_end, "before its lease expired")]


def test_wrong_histories_are_reported():
    with check(f"each of {len(WRONG)} wrong histories is told, and why"):
        for make, text in WRONG:
            history = History()
            make(history)
            history.settle()
            assert len(history.problems) == 1 and text in history.problems[0], \
                f"{make.__name__}: {history.problems}"


def test_the_command_runs_a_round(folder, binaries):
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, Path(__file__).with_name("torture.py"), "--bin", binaries]
    done = subprocess.run([*command, "--kills", "1", "--seed", "1", "--dir", folder], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " kill n" in (folder / "faults.log").read_text() and "operations acknowledged" in done.stdout


@pytest.mark.full
def test_a_short_torture_finds_nothing(folder, binaries, seed):
    if reason := lossyfs.why_unusable():
        skip_check("power losses, for which kills stand in", reason)
    has_power_losses = not reason
    torture = Torture(folder, binaries / "spined", seed, has_power_losses)
    with check("a short torture finds nothing"):
        try:
            run(torture, KILLS, POWER_LOSSES if has_power_losses else None, minutes=None)
        finally:
            torture.end()
            print(f"        {torture.tally()}")


def test_waiting_ends(folder, binaries):
    with check("waiting for a cluster that never serves ends, however busy the machine is"):
        torture = Torture(folder, binaries / "spined", 0, has_power_losses=False)
        wait = mock.Mock(side_effect=[ClusterError("does not serve")] * (WAITS_MAX + 1))
        with mock.patch.object(processes, "starved_seconds", side_effect=itertools.count(step=1000)):
            with pytest.raises(Failure):
                torture.patiently(wait)
        assert wait.call_count == WAITS_MAX, wait.call_count


def wait_for_writes(torture):
    """Until puts that are sent from now on have been acknowledged."""
    operations = torture.history.operations
    first = len(operations)
    processes.wait_until("acknowledged writes", lambda: WRITES_LOST <= sum(
        operation.puts and operation.outcome == ACKNOWLEDGED for operation in operations[first:]),
        WAIT_SECONDS)


def lie(torture):
    """Disks that acknowledge syncs and keep nothing, as if the program made none. The cluster comes
    back as it was when that began."""
    torture.cluster.lie_about_sync()
    wait_for_writes(torture)
    torture.faults.lose_power(torture.cluster.nodes)


def roll_back(torture):
    """Whole disks as they were before some writes: no member can know."""
    cluster = torture.cluster
    torture.faults.kill(cluster.nodes)
    for disk in cluster.disks.values():
        disk.unmount()
        shutil.copytree(disk.state, disk.folder / "before")
    torture.faults.start()
    cluster.wait_serving()
    wait_for_writes(torture)
    torture.faults.kill(cluster.nodes)
    for disk in cluster.disks.values():
        disk.unmount()
        shutil.rmtree(disk.state)
        (disk.folder / "before").rename(disk.state)


@pytest.mark.full
@pytest.mark.parametrize("harm, title", [
    pytest.param(lie, "without syncs, a loss of power is found to take something", id="no-syncs"),
    pytest.param(roll_back, "writes that are gone from all disks are missed", id="rolled-back")])
def test_lost_writes_are_found(needs_lossyfs, folder, binaries, seed, harm, title):
    torture = Torture(folder, binaries / "spined", seed)
    try:
        with check(title):
            torture.begin()
            harm(torture)
            with pytest.raises(Failure) as found:
                torture.heal()
            assert any(loss in str(found.value) for loss in LOSSES), f"no loss is reported: {found.value}"
    finally:
        torture.end()
