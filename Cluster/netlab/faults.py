"""The faults. Each returns the evidence that it took effect."""

import os
import re
import signal
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import combinations
from pathlib import Path

from lib import processes

from . import commands, network, upgrade
from .commands import PATIENCE_SECONDS, LabError
from .stores import Member
from .trial import Fault, Trial

LOSS_PERCENT = 10
# Just below the limit of docs/operations/clocks.md.
SKEW_MILLISECONDS = 490
PRELOAD_SOURCES = Path(__file__).parents[2] / "Tests/Process/Durability"
# See `partition_one_way`.
DATA = "tcp flags & psh == psh"


def cut_zone(trial: Trial) -> str:
    address = trial.leader.zone.address
    with network.filtered(f"ip saddr {address} counter drop", f"ip daddr {address} counter drop"):
        trial.hold()
        return f"{sum(network.matched_packets())} packets dropped; {trial.successor()}"


def partition_one_way(trial: Trial) -> str:
    """Dropping every inbound packet would also starve the leader's TCP connections of ACKs, and so silence it.

    The last segment of every write has PSH set, so dropping those blocks each inbound stream and nothing else.
    """
    address = trial.leader.zone.address
    with network.filtered(f"ip daddr {address} {DATA} counter drop", f"ip saddr {address} {DATA} counter accept"):
        trial.hold()
        dropped, delivered = network.matched_packets()
        return f"{dropped} data packets to the leader dropped, {delivered} from it delivered; {trial.successor()}"


def partition_partially(trial: Trial) -> str:
    follower = trial.random.choice(trial.store.others(trial.leader))
    pair = f"{{ {trial.leader.zone.address}, {follower.zone.address} }}"
    with network.filtered(f"ip saddr {pair} ip daddr {pair} counter drop", "counter accept"):
        trial.hold()
        dropped, delivered = network.matched_packets()
        return f"{dropped} packets between {trial.leader.name} and {follower.name} dropped, {delivered} delivered"


def partition_pair_one_way(trial: Trial) -> str:
    source, target = trial.random.sample([trial.leader, trial.random.choice(trial.store.others(trial.leader))], 2)
    with network.filtered(f"ip saddr {source.zone.address} ip daddr {target.zone.address} {DATA} counter drop",
                          f"ip saddr {target.zone.address} ip daddr {source.zone.address} {DATA} counter accept"):
        trial.hold()
        dropped, delivered = network.matched_packets()
        return (f"{trial.leader.name} led; {dropped} data packets from {source.name} to {target.name} dropped, "
                f"{delivered} in the other direction delivered")


def lose_packets(trial: Trial) -> str:
    with network.filtered(f"numgen random mod 100 < {LOSS_PERCENT} counter drop", "counter accept"):
        trial.hold()
        dropped, delivered = network.matched_packets()
        return f"{dropped} of {dropped + delivered} packets dropped"


def delay(round_trip_ms: int, trial: Trial) -> str:
    zones = [member.zone for member in trial.store.members]
    with ExitStack() as stack:
        for zone in zones:
            stack.enter_context(network.delayed(zone, round_trip_ms // 2, trial.store.folder / "network.log"))
        measured = [network.round_trip_ms(*pair) for pair in combinations(zones, 2)]
        evidence = f"median round trips between zones: {', '.join(f'{median:.1f}' for median in measured)} ms"
        if min(measured) < 0.75 * round_trip_ms:
            raise LabError(f"the fault had no effect: {evidence}")
        trial.hold()
        return evidence


def pause(trial: Trial) -> str:
    processes.suspend(trial.leader.pid)
    try:
        trial.hold()
        return f"all threads stopped; {trial.successor()}"
    finally:
        os.kill(trial.leader.pid, signal.SIGCONT)


def stall_disk(trial: Trial) -> str:
    """strace holds each sync at its entry. Unlike a preloaded library, that also works on Go's raw system calls."""
    trace, syncs = trial.store.folder / "syncs.log", "fsync,fdatasync"
    with commands.running(["strace", "-qq", "-f", "-p", trial.leader.pid, "-e", f"trace={syncs}", "-e", "signal=none",
                           "-e", f"inject={syncs}:delay_enter=600s"], trace):
        processes.wait_until(f"a blocked sync (see {trace})", lambda: "sync(" in trace.read_text(), PATIENCE_SECONDS)
        trial.hold()
        traced = trace.read_text()
        if re.search(r"\)\s+= ", traced):
            raise LabError(f"the fault had no effect: a sync returned (see {trace})")
        return f"syncs blocked: {traced.count('sync(')}, returned: 0; {trial.successor()}"


def preload(source: str, variable: str, trial: Trial) -> None:
    """The library reads its setting from the file that the environment variable names."""
    library = trial.store.folder / "fault.so"
    commands.run(["gcc", "-shared", "-fPIC", "-o", library, PRELOAD_SOURCES / source])
    for member in trial.store.members:
        setting = trial.store.folder / f"{member.name}.fault"
        setting.write_bytes(bytes(8))
        # LD_PRELOAD splits at spaces and colons, so it gets a name without the directory.
        member.wrapper = ["env", f"--chdir={library.parent}", f"LD_PRELOAD=./{library.name}", f"{variable}={setting}"]


@contextmanager
def _preloaded_setting(trial: Trial, member: Member, setting: bytes) -> Iterator[None]:
    with (trial.store.folder / f"{member.name}.fault").open("r+b") as file:
        os.pwrite(file.fileno(), setting, 0)
        try:
            yield
        finally:
            os.pwrite(file.fileno(), bytes(len(setting)), 0)


def _samples(trial: Trial, member: Member, metric: str) -> list[float]:
    metrics = processes.wait_until(f"the metrics of {member.name}", lambda: trial.store.get(member, "/metrics"), PATIENCE_SECONDS)
    return list(map(float, re.findall(rf"^{metric}(?:{{\S*}})? (\S+)$", metrics, re.MULTILINE)))


def slow_disk(milliseconds: int, trial: Trial) -> str:
    def totals() -> list[float]:
        return [sum(_samples(trial, trial.leader, f"etcd_disk_wal_fsync_duration_seconds_{part}")) for part in ("sum", "count")]

    with _preloaded_setting(trial, trial.leader, struct.pack("II", 0, milliseconds)):
        before = totals()
        trial.hold()
        seconds, count = (after - first for first, after in zip(before, totals(), strict=True))
    evidence = f"{count:.0f} syncs of the log of {trial.leader.name} took {seconds:.1f} s"
    if not count or 1000 * seconds / count < milliseconds / 2:
        raise LabError(f"the fault had no effect: {evidence}")
    return evidence


def shift_clock(milliseconds: int, trial: Trial) -> str:
    def observed_offset() -> float:
        offset = max(_samples(trial, trial.store.others(trial.leader)[0], "spine_clock_offset_seconds"), default=0)
        return offset if 1000 * offset > milliseconds / 2 else 0

    with _preloaded_setting(trial, trial.leader, struct.pack("q", milliseconds)):
        trial.hold()
        offset = processes.wait_until("a follower's report of the clock offset", observed_offset, PATIENCE_SECONDS)
        return f"a follower measures the clock of {trial.leader.name} {offset:.2f} s ahead"


def skew_clocks(trial: Trial) -> str:
    behind = trial.store.others(trial.leader)[0]
    with _preloaded_setting(trial, behind, struct.pack("q", -SKEW_MILLISECONDS)):
        return shift_clock(SKEW_MILLISECONDS, trial)


def restart_all(trial: Trial) -> str:
    store = trial.store
    first_term = store.status(trial.leader)["raftTerm"]
    for member in [trial.leader, *store.others(trial.leader)]:
        store.move_leaders(member)
        store.restart(member)
        trial.load.wait_for_writes(f"after the restart of {member.name}", in_every_zone=True)
    last_term = store.status(trial.leader)["raftTerm"]
    if last_term < first_term + len(store.members):
        raise LabError(f"the fault had no effect: the term only went from {first_term} to {last_term}")
    return f"each member restarted while leading; the term went from {first_term} to {last_term}"


def replace_leader(trial: Trial) -> str:
    old_id = trial.store.member_id(trial.leader)
    used = trial.store.replace(trial.leader)
    new_id = trial.store.member_id(trial.leader)
    if new_id == old_id:
        raise LabError(f"the fault had no effect: {trial.leader.name} still has the ID {old_id:x}")
    return f"{used}: {trial.leader.name} was {old_id:x} and votes as {new_id:x}"


DELAY_TOOLS = ("vde_switch", "wirefilter", "ping")
PRELOAD_CLOCK = partial(preload, "clockshift.c", "CLOCK_SHIFT_FILE")
PRELOAD_DISK = partial(preload, "sickdisk.c", "SICK_DISK_FILE")
FAULTS = [
    Fault("zone-cut", "the leader's zone is cut off", cut_zone, tools=("nft",)),
    Fault("one-way", "the leader can send but receives no data", partition_one_way, tools=("nft",), is_lasting=True),
    Fault("partial", "the leader and one follower cannot talk; the third member reaches both", partition_partially,
          tools=("nft",), is_lasting=True),
    Fault("partial-one-way", "the same, but data is lost in only one direction", partition_pair_one_way, tools=("nft",),
          is_lasting=True),
    Fault("packet-loss", f"{LOSS_PERCENT}% of the packets between zones are lost", lose_packets, tools=("nft",)),
    Fault("delay-2ms", "a round trip between zones takes 2 ms", partial(delay, 2), tools=DELAY_TOOLS),
    Fault("delay-20ms", "a round trip between zones takes 20 ms", partial(delay, 20), tools=DELAY_TOOLS),
    Fault("pause", "the leader is stopped with SIGSTOP", pause),
    Fault("disk-stall", "the leader's syncs do not return", stall_disk, tools=("strace",)),
    # Go syncs and reads the clock without libc, and a time namespace cannot shift the wall clock.
    Fault("disk-700ms", "each of the leader's syncs takes 700 ms", partial(slow_disk, 700), PRELOAD_DISK,
          tools=("gcc",), applies_to_etcd=False, is_lasting=True),
    Fault("disk-6s", "each of the leader's syncs takes 6 s", partial(slow_disk, 6000), PRELOAD_DISK,
          tools=("gcc",), applies_to_etcd=False, is_lasting=True),
    Fault("skew", f"the leader's wall clock is {SKEW_MILLISECONDS} ms ahead, and a follower's as much behind", skew_clocks,
          PRELOAD_CLOCK, tools=("gcc",), applies_to_etcd=False, is_lasting=True),
    Fault("wrong-clock", "the leader's wall clock jumps an hour ahead, and back", partial(shift_clock, 3_600_000), PRELOAD_CLOCK,
          tools=("gcc",), applies_to_etcd=False),
    Fault("rolling-restart", "each member is restarted with SIGTERM while it leads", restart_all),
    Fault("replace", "the leader is killed, loses its disk and is replaced", replace_leader),
    Fault("upgrade", "a rolling upgrade from the last release under a hold, a rollback, a second upgrade and finalize",
          upgrade.upgrade_and_roll_back, upgrade.use_last_release, applies_to_etcd=False),
]
