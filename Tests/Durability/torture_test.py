"""`Cluster/run torture` finds what it is to find, and finds nothing on a short run."""

import argparse
import itertools
import random
import shutil
import sys
import tempfile
import time
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parent))
from Durability import lossyfs  # noqa: E402
from lib import processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import ClusterError  # noqa: E402
from Durability.torture import WAITS_MAX, Torture, run  # noqa: E402
from lib.history import ACKNOWLEDGED, History  # noqa: E402
from Durability.torture_members import Failure  # noqa: E402

KILLS, POWER_LOSSES = 25, 2  # half a minute's
WRITES_LOST = 20  # acknowledged, at least, in each run that must find a loss
WAIT_SECONDS = 120
# How a lost write is reported; the last is a lost OpenSession.
LOSSES = ("revisions went back", "acknowledged and not there", "has ended, or is of another keyspace")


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
         (never_sent, "nobody has sent"), (old_read, "went back"), (wrong_read, "there stood"),
         (deleted_by_nobody, "nobody had asked"), (not_deleted, "not there"),
         (lost_count, "went from 1 to 1"), (early_end, "before its lease's time")]


def check_history(checks):
    with checks.check(f"each of {len(WRONG)} wrong histories is told, and why"):
        for make, text in WRONG:
            history = History()
            make(history)
            history.settle()
            assert len(history.problems) == 1 and text in history.problems[0], \
                f"{make.__name__}: {history.problems}"


def check_short(checks, folder, program, seed):
    has_power_losses = not lossyfs.why_unusable()
    torture = Torture(folder, program, seed, has_power_losses)
    with checks.check("a short torture finds nothing"):
        try:
            run(torture, KILLS, POWER_LOSSES if has_power_losses else None, minutes=None)
        finally:
            torture.end()
            print(f"        {torture.tally()}")


def check_waits_end(checks, folder, program):
    with checks.check("waiting for a cluster that never serves ends, however busy the machine is"):
        torture = Torture(folder, program, 0, has_power_losses=False)
        wait = mock.Mock(side_effect=[ClusterError("does not serve")] * (WAITS_MAX + 1))
        with mock.patch.object(processes, "starved_seconds", side_effect=itertools.count(step=1000)):
            try:
                torture.patiently(wait)
            except Failure:
                pass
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


def check_finds(checks, folder, program, seed, harm, title):
    torture = Torture(folder, program, seed)
    try:
        with checks.check(title):
            torture.begin()
            harm(torture)
            try:
                torture.heal()
            except Failure as error:
                assert any(loss in str(error) for loss in LOSSES), f"no loss is reported: {error}"
                print(f"        as it should: {' '.join(str(error).split())[-240:]}")
                return
            raise AssertionError("nothing was missing")
    finally:
        torture.end()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    processes.exit_on_signals()
    checks = Checks("torture")
    check_history(checks)
    with tempfile.TemporaryDirectory(prefix="torture-") as folder:
        program = options.bin / "spined"
        check_waits_end(checks, Path(folder) / "waits", program)
        check_short(checks, Path(folder) / "short", program, options.seed)
        reason = lossyfs.why_unusable()
        if reason:
            checks.skip("disks that lose what they should keep", reason, 2)
        else:
            for harm, title in [(lie, "without syncs, a loss of power is found to take something"),
                                (roll_back, "writes that are gone from all disks are missed")]:
                check_finds(checks, Path(folder) / harm.__name__, program, options.seed, harm, title)
    checks.finish()


if __name__ == "__main__":
    main()
