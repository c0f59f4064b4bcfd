"""The national mix of PDS, prescriptions, summaries, pointers and clinical FHIR at a fixed rate, on three zones with
every protection on, at two sizes: its CPU beside PostgreSQL's, its latency, the saturated and the highest rate, a lost zone and a restore."""

import argparse
import gc
import math
import shutil
import statistics
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from lib import flames, processes
from lib.cluster import ClusterError
from lib.spinectl import Spinectl

from . import latency_chart, national_nginx, national_postgresql, national_report, spine_people
from .fhir import disk_bytes
from .national_cluster import ARCHIVE_SECONDS, NationalCluster
from .national_phases import Figures, Subject, saturated_summary, summary
from .national_requests import National
from .progress import say
from .results import Results

SHARED = ("quick",)


@dataclass(frozen=True)
class Plan:
    sizes: tuple[int, ...]
    rate: float
    rounds: int
    kind_rounds: int
    """Of each kind of request alone."""
    idle_rounds: int
    saturated_rounds: int
    steps_max: int
    """Of the search for the highest rate."""
    fuzzy_hundreds: int
    """Of misspelled searches, whose accuracy is measured at the larger size."""
    # Seconds. `steady` and `saturated` are one round; `fault` is each of before, during and after the loss of a zone.
    steady: float
    lead_in: float
    saturated: float
    kind: float
    step: float
    fault: float


PLAN = Plan((15_000, 150_000), 300, rounds=2, kind_rounds=3, idle_rounds=5, saturated_rounds=3, steps_max=10, fuzzy_hundreds=40,
            steady=3 * ARCHIVE_SECONDS, lead_in=ARCHIVE_SECONDS, saturated=ARCHIVE_SECONDS, kind=1, step=5, fault=7)
QUICK_PLAN = Plan((1_000, 10_000), 300, rounds=1, kind_rounds=1, idle_rounds=1, saturated_rounds=1, steps_max=4, fuzzy_hundreds=1,
                  steady=ARCHIVE_SECONDS, lead_in=1, saturated=1, kind=0.3, step=2, fault=3)


def sizes(text: str) -> list[int]:
    chosen = [int(word) for word in text.split(",")]
    if len(chosen) != 2 or not 100 <= chosen[0] < chosen[1] <= spine_people.SIZE_MAX:
        raise argparse.ArgumentTypeError(f"give two rising sizes from 100 to {spine_people.SIZE_MAX}")
    return chosen


def positive(text: str) -> float:
    if not 1 <= float(text) < math.inf:
        raise argparse.ArgumentTypeError("give a number of at least 1")
    return float(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sizes", type=sizes,
                        help=f"two numbers of patients, with a comma ({PLAN.sizes}; quick: {QUICK_PLAN.sizes})")
    parser.add_argument("--rate", type=positive, help=f"requests per second ({PLAN.rate})")
    parser.add_argument("--steady-seconds", type=positive,
                        help=f"of each round of the steady phase ({PLAN.steady}; quick: {QUICK_PLAN.steady})")
    parser.add_argument("--seed", type=int, default=1, help="of the population and the requests (1)")
    parser.add_argument("--before", type=Path, metavar="DIR",
                        help="a directory with another spined and spinectl: compare the CPU of a request and the rates")
    parser.add_argument("--nginx", type=Path, metavar="PROGRAM", help="compare the CPU of a saturated PDS read with this nginx's")
    parser.add_argument("--no-postgresql", action="store_true", help="leave out the comparison with PostgreSQL")
    parser.add_argument("--profile", action="store_true",
                        help="add a round of the steady phase at the larger size, and draw a flame graph of all members")


def run(options: argparse.Namespace, results: Results) -> None:
    plan = QUICK_PLAN if options.quick else PLAN
    plan = replace(plan, sizes=tuple(options.sizes or plan.sizes), rate=options.rate or plan.rate,
                   steady=options.steady_seconds or plan.steady)
    if options.profile and not shutil.which("perf"):
        raise ClusterError("--profile needs perf, from the package linux-perf")
    if options.before and not all((options.before / name).is_file() for name in ("spined", "spinectl")):
        raise ClusterError(f"--before {options.before} must have spined and spinectl")
    if options.nginx and not shutil.which(options.nginx):
        raise ClusterError(f"--nginx {options.nginx} is not a program")
    folder = options.dir.resolve() / "national"
    shutil.rmtree(folder, ignore_errors=True)
    people = spine_people.population(options.seed)
    # A garbage collection would show up in the latencies.
    gc.freeze()
    gc.disable()
    subjects: list[Subject] = []
    figures: list[Figures] = [{"patients": size, "rate": plan.rate, "seed": options.seed} for size in plan.sizes]
    peers: dict[str, Figures] = {}
    before: list[Subject] = []
    stack, peer = ExitStack(), None

    def all_servers_cpu() -> float:
        return sum(each.cluster.cpu() for each in subjects + before)

    try:
        if not options.no_postgresql:
            say("Loading PostgreSQL")
            peer = stack.enter_context(national_postgresql.serving(folder / "postgresql", people, plan.sizes[-1]))
        for size, own in zip(plan.sizes, figures):
            say(f"Loading {size:,} patients")
            cluster = NationalCluster(folder / str(size), options.bin)
            subjects.append(Subject(cluster, National(people, size, cluster.tokens, cluster.prescribers), all_servers_cpu))
            own["state_bytes"] = prepare(subjects[-1]) / size
        if options.before:
            say(f"Loading the programs in {options.before}")
            cluster = NationalCluster(folder / "before", options.before.resolve())
            before.append(Subject(cluster, National(people, plan.sizes[-1], cluster.tokens, cluster.prescribers), all_servers_cpu))
            prepare(before[0])
        audited = [(each.sent, each.cluster.audit_entries()) for each in subjects]
        say("The steady phase")
        measure_steady(plan, subjects + before, peer)
        if peer:
            peers["postgresql"] = summary(peer.steady) | {"version": peer.database.run("SHOW server_version").split()[0]}
        stack.close()
        if options.profile:
            say("The profile")
            profile(plan, subjects[-1], results.path.with_suffix(".flames.svg"))
        say("Verifying the protections")
        for subject, own, (sent, entries) in zip(subjects, figures, audited):
            own["protections"] = subject.cluster.verify_protections(subject.sent - sent, entries, subject.last_read)
        for subject, own, idle in zip(subjects, figures, idle_cores(subjects, plan.idle_rounds)):
            own |= summary(subject.steady) | {"idle_cores": idle}
        say("The saturated mix")
        saturations = measure_saturated(plan, subjects + before)
        for own, saturated in zip(figures, saturations):
            own["saturated"] = saturated
            own["cores_used_by_others"] = max(own["cores_used_by_others"], saturated["cores_used_by_others"])
        subject, large = subjects[-1], figures[-1]
        if options.nginx:
            say("Saturated PDS reads beside nginx")
            peers["nginx"] = national_nginx.measure(options.nginx, folder / "nginx", subject, plan.sizes[-1] // 2, plan.saturated_rounds)
        large["fuzzy"] = subject.measure_fuzzy_searches(plan.fuzzy_hundreds)
        say("Each kind of request")
        large["kinds"] = subject.measure_kinds(plan.rate, plan.kind, plan.kind_rounds, large["idle_cores"])
        say("The highest rate")
        large["highest"] = subject.find_highest_rate(plan.rate, plan.lead_in, plan.step, plan.steps_max)
        large["cores_used_by_others"] = max(each["cores_used_by_others"] for each in (large, *large["highest"]["steps"]))
        if before:
            say(f"The highest rate of the programs in {options.before}")
            peers["before"] = finish_before(before[0], plan, saturations[-1])
            before.pop().cluster.kill()
        timeline = latency_chart.Timeline(f"{large['patients']:,} patients, {plan.rate:,g} requests/s")
        say("Losing a zone")
        large["zone_loss"] = subject.lose_zone(plan.rate, plan.fault, timeline)
        say("Restoring")
        large["restore"] = subject.restore(NationalCluster(folder / "restored", options.bin), plan.rate, plan.fault, timeline)
        large["chart"] = asdict(timeline.panel())
    finally:
        gc.enable()
        stack.close()
        processes.end_all(folder)
        shutil.rmtree(folder, ignore_errors=True)
    for subject, own in zip(subjects, figures):
        results.add(f"{own['patients']} patients", checked_responses=subject.sent, **own)
    for name, own in peers.items():
        results.add(name, **own)
    chart = results.path.with_suffix(".latency.svg")
    chart.write_text(latency_chart.svg([timeline.panel()]))
    say(f"Done: all {sum(each.sent for each in subjects):,} responses were right\n")
    national_report.report(results, figures, peers, plan.step)
    print(f"Latency over time: {chart}")


def prepare(subject: Subject) -> float:
    """Returns the bytes of one member's state after the load, without the Raft log."""
    cluster = subject.cluster
    cluster.serve()
    cluster.create_bases()
    cluster.verify_signatures()
    cluster.leave_unindexed()
    subject.workload.load(cluster.url(cluster.BASES["pds"]), cluster.tls, spine_people.shuffled(range(subject.workload.size)),
                          cluster.loader_token())
    subject.workload.seed(subject.send)
    cluster.cpu_at_rest()
    # A restart flushes the memtables, so that the smaller cluster also reads from table files.
    cluster.stop()
    cluster.serve()
    cluster.cpu_at_rest()
    state = statistics.fmean(disk_bytes(node.data / "state") for node in cluster.nodes)
    cluster.protect()
    return state


def measure_steady(plan: Plan, subjects: list[Subject], peer: national_postgresql.Peer | None) -> None:
    """Takes turns, because the machine's speed drifts."""
    for index in range(plan.rounds):
        for subject in subjects[::-1] if index % 2 else subjects:
            subject.steady.append(subject.measure_mix(plan.rate, plan.lead_in, plan.steady))
        if peer:
            peer.steady.append(peer.measure_mix(plan.rate, plan.lead_in, plan.steady, subjects[0].all_servers_cpu))


def measure_saturated(plan: Plan, subjects: list[Subject]) -> list[Figures]:
    """In turns. A round has as many requests as the one before it served in `plan.saturated`; the first is a warm-up."""
    rounds = [[subject.saturate(plan.rate * plan.saturated / 2)] for subject in subjects]
    pairs = list(zip(subjects, rounds))
    for index in range(plan.saturated_rounds):
        for subject, own in pairs[::-1] if index % 2 else pairs:
            own.append(subject.saturate(own[-1].requests / own[-1].seconds * plan.saturated))
    return [saturated_summary(own[1:]) for own in rounds]


def finish_before(subject: Subject, plan: Plan, saturated: Figures) -> Figures:
    """Adds the highest rate to the figures of the earlier programs, which have taken their turns in the other phases."""
    highest = subject.find_highest_rate(plan.rate, plan.lead_in, plan.step, plan.steps_max)
    return highest | {"version": Spinectl(subject.cluster.binaries).ok("--version").stdout.strip(),
                      "steady": summary(subject.steady), "saturated": saturated,
                      "cores_used_by_others": max(each["cores_used_by_others"] for each in (saturated, *highest["steps"]))}


def idle_cores(subjects: list[Subject], rounds: int) -> list[float]:
    """Heartbeats, timers and an empty archive segment. The median, because a background job in one round would
    otherwise be subtracted from every kind of request."""
    return [statistics.median(cores) for cores in zip(*(idle_round(subjects) for _ in range(rounds)))]


def idle_round(subjects: list[Subject]) -> list[float]:
    for each in subjects:
        each.cluster.cpu_at_rest()
    before = [each.cluster.cpu() for each in subjects]
    time.sleep(ARCHIVE_SECONDS)
    return [(each.cluster.cpu() - cpu) / ARCHIVE_SECONDS for each, cpu in zip(subjects, before)]


def profile(plan: Plan, subject: Subject, output: Path) -> None:
    """In a round of its own, because sampling costs the servers CPU."""
    recordings: list[Future[str]] = []
    pids = [node.pid for node in subject.cluster.nodes]
    with ThreadPoolExecutor(1) as pool:
        subject.run_mix(plan.rate, plan.lead_in + plan.steady,
                        [(plan.lead_in, lambda: recordings.append(pool.submit(flames.record, pids, plan.steady)))])
    try:
        stacks = recordings[0].result()
    except ValueError as error:
        raise ClusterError(f"--profile: {error}") from error
    if not (found := flames.stacks(stacks)):
        raise ClusterError("--profile: perf recorded no samples")
    output.with_suffix(".txt").write_text(stacks)
    output.write_text(flames.svg(flames.demangled(found), f"three members, {subject.workload.size:,} patients"))
    print(f"  {len(found):,} samples: {output}, drawn from {output.with_suffix('.txt').name}", flush=True)
