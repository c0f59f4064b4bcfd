"""One fault on a new cluster of one store: set up, load, inject, heal, verify."""

import json
import random
import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from lib import watchdog

from . import network, readiness, verify
from .commands import PATIENCE_SECONDS, LabError
from .connections import RequestFailed, connect
from .load import Load, NoProgress
from .operations import Change
from .report import Result, figures
from .stores import Etcd, Member, Spine, Store

TRIAL_SECONDS_MAX = 300
# Load before the fault and after it. The second is measured too, because a returning member can cause an election.
WARM_UP_SECONDS = 1
AFTERMATH_SECONDS = 3


@dataclass(frozen=True)
class Settings:
    folder: Path
    binaries: Path
    released: Path | None
    seed: int
    fault_seconds: float
    rate: int  # steps per second, for each zone and API
    timeout_seconds: int
    serializable_reads: bool
    window_seconds: float

    @property
    def certificates(self) -> Path:
        return self.folder / "tls"


@dataclass
class Trial:
    settings: Settings
    store: Store
    load: Load
    leader: Member  # of the built-in keyspaces, when the fault begins
    random: random.Random
    # Of a lasting fault: before it, and once the cluster has had time to work around it.
    healthy: readiness.Window | None = None
    faulty: readiness.Window | None = None

    def observe(self) -> readiness.Window:
        checks = {member.zone.name: partial(self.store.why_not_ready, member) for member in self.store.members}
        return readiness.observe(checks, self.settings.window_seconds)

    def hold(self) -> None:
        """Keeps the fault in place for its time. The majority must acknowledge writes at its end.

        At least half of a brief fault follows the first write, because only then can a minority's read be stale.
        """
        if self.healthy:
            time.sleep(readiness.SETTLING_SECONDS)
            self.faulty = self.observe()
        else:
            end = time.monotonic() + self.settings.fault_seconds
            self.load.wait_for_writes("during the fault")
            time.sleep(max(end - time.monotonic(), self.settings.fault_seconds / 2))
        self.load.wait_for_writes("during the fault")

    def successor(self) -> str:
        """Fails unless every loaded group has a new leader. An idle group need not notice a fault."""
        leaders = [self.store.leader(self.store.others(self.leader), keyspace)
                   for keyspace in self.store.keyspaces if keyspace != "system"]
        if None in leaders:
            raise LabError(f"the fault had no effect: no member took over from {self.leader.name}")
        return f"leadership moved from {self.leader.name} to {' and '.join(sorted({m.name for m in leaders if m}))}"


@dataclass(frozen=True)
class Fault:
    name: str
    description: str
    # Injects the fault and removes it again. Returns the evidence that it took effect, or raises `LabError`.
    inject: Callable[[Trial], str]
    prepare: Callable[[Trial], None] | None = None  # runs before the members start
    tools: tuple[str, ...] = ()
    applies_to_etcd: bool = True
    # A partial failure, under which each member must either serve as usual or fail its readiness check.
    is_lasting: bool = False


def run_trial(fault: Fault, store_name: str, settings: Settings) -> Result:
    folder = settings.folder / f"{fault.name}-{store_name}"
    folder.mkdir()
    result = Result(fault.name, store_name)
    try:
        with ExitStack() as stack, watchdog.limit(TRIAL_SECONDS_MAX):
            _exercise(fault, _set_up(fault, store_name, settings, folder, stack), result)
    except (LabError, RequestFailed, TimeoutError, watchdog.Expired) as error:
        result.problems.append(str(error))
    if not result.problems:
        shutil.rmtree(folder / "data")
    return result


def _set_up(fault: Fault, store_name: str, settings: Settings, folder: Path, stack: ExitStack) -> Trial:
    zones = [stack.enter_context(network.zone(number, folder / "network.log")) for number in network.ZONE_NUMBERS]
    store = (Etcd(zones, Path("etcd"), folder, settings.certificates) if store_name == "etcd"
             else Spine(zones, settings.binaries, folder, settings.certificates))
    chance = random.Random(f"{settings.seed}/{fault.name}")
    trial = Trial(settings, store, Load(zones, store.apis, folder), chance.choice(store.members), chance)
    if fault.prepare:
        fault.prepare(trial)
    for member in store.members:
        stack.callback(store.kill, member)
        store.start(member)
    store.wait_healthy()
    if isinstance(store, Spine):
        store.create_keyspaces()
    stack.callback(trial.load.kill)
    trial.load.start(settings.certificates, settings.seed, settings.rate, settings.timeout_seconds, settings.serializable_reads)
    trial.load.wait_for_writes("before the fault", in_every_zone=True)
    store.move_leaders(trial.leader)
    time.sleep(WARM_UP_SECONDS)
    if fault.is_lasting:
        # A new cluster's first requests are slow, and would flatter the ratio.
        time.sleep(readiness.SETTLING_SECONDS)
        trial.healthy = readiness.baseline(trial.observe)
    return trial


def _exercise(fault: Fault, trial: Trial, result: Result) -> None:
    store, load = trial.store, trial.load
    began = time.monotonic()
    try:
        result.evidence = fault.inject(trial)
    except NoProgress as error:
        # etcd is only the yardstick: its outage is a figure. The history is checked in either case.
        result.evidence = str(error)
        result.recovered_during_fault = False
        if isinstance(store, Spine):
            result.problems.append(str(error))
    healed = time.monotonic()
    store.wait_healthy()
    load.wait_for_writes("after the fault", in_every_zone=True)
    time.sleep(AFTERMATH_SECONDS)
    ended = time.monotonic()
    load.finish()
    for api in store.apis:
        stored = _stored_changes(store, api)
        (store.folder / f"stored-{api}.json").write_text(json.dumps(stored))
        result.problems += verify.problems(api, load.operations, stored)
        operations = [operation for operation in load.operations if operation.api == api]
        result.apis[api] = figures(operations, began, healed, ended)
        if trial.healthy and trial.faulty:
            result.apis[api].ready_members = readiness.latencies(operations, trial.healthy, trial.faulty, trial.settings.timeout_seconds)
    for period, window in (("before", trial.healthy), ("during", trial.faulty)):
        if window:
            result.refusals += [f"{zone} was not ready {period} the fault: {reason}" for zone, reason in window.refusals.items()]
    if trial.faulty and isinstance(store, Spine):
        result.problems += readiness.problems(load.operations, trial.faulty)


def _stored_changes(store: Store, api: str) -> dict[str, list[Change]]:
    """A write that timed out may be applied between two members' reads, so a difference is read again."""
    stored = {}
    for _ in range(3):
        for member in store.members:
            with closing(connect(api, member.zone.address, store.certificates, PATIENCE_SECONDS)) as connection:
                stored[member.name] = connection.changes()
        if len({len(changes) for changes in stored.values()}) == 1:
            break
    return stored
