"""The measurements of the national benchmark on one loaded cluster."""

import math
import os
import signal
import statistics
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from lib.cluster import signal_node

from . import load
from .latency_chart import Timeline, percentile
from .national_cluster import NationalCluster
from .national_requests import MIX, National
from .open_load import Event, Run, Sender
from .spine_names import MISSPELLINGS
from .spine_requests import Json, Request, checked, found

# A rate holds if no request is retried and p99 is at most this. A backlog that grows raises p99.
P99_SECONDS_MAX = 0.25
# The search for the highest rate multiplies by this until a rate fails, and then halves the gap so many times.
RATE_FACTOR, BISECTIONS = 1.5, 2
# Above this share of its cores, a process or the machine counts as saturated.
SATURATED = 0.9
# To each member, for requests that are not measured.
UNMEASURED_CONNECTIONS = 4
# To each member, for the saturated mix. Each is a closed-loop client.
SATURATING_CONNECTIONS = 16

Figures = dict[str, Any]


@dataclass
class Window:
    """The measured part of a run of the mix."""

    kinds: list[str]
    latencies: list[float]
    lateness: list[float]
    retries: int
    server_cpu: float
    generator_cores: float
    machine_cores: float
    other_cores: float


@dataclass
class SaturatedRound:
    requests: int
    retries: int
    seconds: float
    server_cpu: float
    generator_cpu: float
    other_cores: float


def saturated_summary(rounds: Sequence[SaturatedRound]) -> Figures:
    requests, seconds = sum(each.requests for each in rounds), sum(each.seconds for each in rounds)
    return {"requests": requests, "retries": sum(each.retries for each in rounds),
            "rate": requests / seconds, "rate_rounds": [each.requests / each.seconds for each in rounds],
            "cpu_us": sum(each.server_cpu for each in rounds) / requests * 1e6,
            "generator_cores": sum(each.generator_cpu for each in rounds) / seconds,
            "cores_used_by_others": max(each.other_cores for each in rounds)}


def latency_figures(seconds: Sequence[float]) -> Figures:
    return {"p50_ms": percentile(seconds, 50) * 1000, "p99_ms": percentile(seconds, 99) * 1000}


def summary(windows: Sequence[Window]) -> Figures:
    latencies = [each for window in windows for each in window.latencies]
    figures = latency_figures(latencies) | {
        "requests": len(latencies), "retries": sum(window.retries for window in windows),
        "cpu_us": sum(window.server_cpu for window in windows) / len(latencies) * 1e6,
        "generator_cores": max(window.generator_cores for window in windows),
        "generator_late_p99_ms": percentile([each for window in windows for each in window.lateness], 99) * 1000,
        "machine_cores": max(window.machine_cores for window in windows),
        "cores_used_by_others": max(window.other_cores for window in windows)}
    return figures | {"holds": not figures["retries"] and figures["p99_ms"] <= P99_SECONDS_MAX * 1000}


def limit_of(failed: Figures | None, cores: int) -> str:
    """What stopped the lowest rate that failed."""
    if failed is None:
        return "not reached: every rate that was tried held"
    if failed["generator_cores"] >= SATURATED or failed["generator_late_p99_ms"] > P99_SECONDS_MAX * 1000 / 2:
        return (f"the generator, which used {failed['generator_cores']:.2f} cores and was "
                f"{failed['generator_late_p99_ms']:.0f} ms late at p99")
    if failed["machine_cores"] >= SATURATED * cores:
        return (f"the machine's {cores} cores, of which the generator took {failed['generator_cores']:.2f} and other "
                f"work {failed['cores_used_by_others']:.2f}")
    return f"the servers, with {cores - failed['machine_cores']:.1f} cores idle"


def search_rates(measure: Callable[[float], Figures], first: Figures, steps_max: int) -> list[Figures]:
    """The figures of each rate that was tried, by rate. `first` has those of the rate to start from."""
    tried, bisections = [first], 0
    for _ in range(steps_max):
        held = max((each["rate"] for each in tried if each["holds"]), default=None)
        failed = min((each["rate"] for each in tried if not each["holds"]), default=None)
        if held and failed:
            if (bisections := bisections + 1) > BISECTIONS:
                break
            rate = math.sqrt(held * failed)
        else:
            rate = held * RATE_FACTOR if held else min(each["rate"] for each in tried) / RATE_FACTOR
        tried.append(measure(rate) | {"rate": rate})
    return sorted(tried, key=lambda each: float(each["rate"]))


@dataclass
class Subject:
    cluster: NationalCluster
    workload: National
    all_servers_cpu: Callable[[], float]
    """Includes the clusters that wait for their turn."""
    steady: list[Window] = field(default_factory=list)
    sent: int = 0
    last_read: str = ""
    """The NHS number of a recent PDS read."""

    def send(self, requests: Sequence[Request]) -> list[Json]:
        """Unmeasured, as fast as the cluster responds. Returns the bodies."""
        with Sender(self.cluster.target, UNMEASURED_CONNECTIONS) as sender:
            return self._check(requests, sender.send([each.encoded for each in requests], math.inf))

    def _check(self, requests: Sequence[Request], run: Run) -> list[Json]:
        self.sent += len(requests)
        return checked(requests, run.responses)

    def run_mix(self, rate: float, seconds: float, events: Sequence[Event] = ()) -> tuple[list[str], Run]:
        count = math.ceil(rate * seconds)
        kinds = self.workload.kinds(math.ceil(count / 100))[:count]
        requests = self.workload.phase(kinds, self.send)
        with Sender(self.cluster.target) as sender:
            self.cluster.cpu_at_rest()
            run = sender.send([each.encoded for each in requests], rate, events)
        self._check(requests, run)
        if "PDS read" in kinds:
            self.last_read = self.workload.people.number(requests[kinds.index("PDS read")].person)
        return kinds, run

    def measure_mix(self, rate: float, lead_in: float, seconds: float, events: Sequence[Event] = ()) -> Window:
        """CPU is read while the load runs. The window leaves work for later, such as its last archive segment, and
        does as much for the lead-in."""
        marks: list[tuple[float, ...]] = []

        def mark() -> None:
            marks.append((time.monotonic(), self.cluster.cpu(), time.process_time(), load.machine_cpu(), self.all_servers_cpu()))

        kinds, run = self.run_mix(rate, lead_in + seconds, [(lead_in, mark), (lead_in + seconds, mark), *events])
        elapsed, servers, generator, machine, all_servers = (after - before for before, after in zip(*marks))
        first = min(math.ceil(rate * lead_in), len(kinds) - 1)
        latencies = [response.seconds for response in run.responses]
        # Under overload fewer requests finish in the window than are due in it.
        finished = sum(lead_in <= index / rate + latency < lead_in + elapsed for index, latency in enumerate(latencies))
        return Window(kinds[first:], latencies[first:], run.lateness[first:], run.retries.total(),
                      servers / max(1, finished) * (len(kinds) - first), generator / elapsed, machine / elapsed,
                      max(0, machine - all_servers - generator) / elapsed)

    def saturate(self, count: float) -> SaturatedRound:
        """Sends about `count` requests of the mix from closed-loop clients. CPU counts until the members are idle again."""
        # A phase cannot update more patients than there are.
        kinds = self.workload.kinds(min(math.ceil(count / 100), self.workload.size // 10))
        requests = self.workload.phase(kinds, self.send)
        with Sender(self.cluster.target, SATURATING_CONNECTIONS) as sender:
            cpu, others, generator = self.cluster.cpu_at_rest(), load.Others(self.all_servers_cpu), time.process_time()
            run = sender.send([each.encoded for each in requests], math.inf)
            generator = time.process_time() - generator
            other_cores, cpu = others.cores(generator), self.cluster.cpu_at_rest() - cpu
        self._check(requests, run)
        return SaturatedRound(len(requests), run.retries.total(), run.seconds, cpu, generator, other_cores)

    def measure_kinds(self, rate: float, seconds: float, rounds: int, idle_cores: float) -> dict[str, Figures]:
        """The median of the rounds, because a compaction can cost many times the round that it falls in.

        Latencies are those within the mix.
        """
        count, figures = min(math.ceil(rate * seconds), self.workload.size), {}
        measured = [self.cpu_of_kinds(count, rate, idle_cores) for _ in range(rounds)]
        for kind in MIX:
            mixed = [latency for window in self.steady for each, latency in zip(window.kinds, window.latencies) if each == kind]
            each_round = [cpu[kind] / count * 1e6 for cpu in measured]
            figures[kind] = {"cpu_us": statistics.median(each_round), "cpu_us_rounds": each_round, "requests": count,
                             **(latency_figures(mixed) if mixed else {"p50_ms": None, "p99_ms": None})}
        return figures

    def cpu_of_kinds(self, count: int, rate: float, idle_cores: float) -> dict[str, float]:
        """Seconds for `count` requests of each kind alone, until the servers rest, less what they use when idle."""
        seconds = {}
        with Sender(self.cluster.target) as sender:
            self.cluster.cpu_at_rest()
            # In this order, each step of a prescription finds its predecessor done, and nothing else is sent.
            for kind in MIX:
                requests = self.workload.phase([kind] * count, self.send)
                before, began = self.cluster.cpu(), time.monotonic()
                run = sender.send([each.encoded for each in requests], rate)
                seconds[kind] = max(0, self.cluster.cpu_at_rest() - before - idle_cores * (time.monotonic() - began))
                self._check(requests, run)
        return seconds

    def measure_fuzzy_searches(self, hundreds: int) -> Figures:
        """How often a misspelled search puts the right patient first, in percent."""
        kinds = [kind for kind, (share, *_) in MISSPELLINGS.items() for _ in range(share * hundreds)]
        requests = [self.workload.fuzzy_search(kind) for kind in kinds]
        first = Counter(kind for kind, request, bundle in zip(kinds, requests, self.send(requests))
                        if found(bundle)[:1] == [self.workload.people.number(request.person)])
        return {"searches": len(kinds), "first_percent": 100 * first.total() / len(kinds),
                "first_percent_by_kind": {kind: 100 * first[kind] / total for kind, total in Counter(kinds).items()}}

    def find_highest_rate(self, rate: float, lead_in: float, seconds: float, steps_max: int) -> Figures:
        def measure(tried: float) -> Figures:
            figures = summary([self.measure_mix(tried, lead_in, seconds)])
            print(f"  {tried:,.0f}/s: p99 {figures['p99_ms']:,.0f} ms, {figures['retries']} retries", flush=True)
            return figures

        steps = search_rates(measure, summary(self.steady) | {"rate": rate}, steps_max)
        held = next((step for step in reversed(steps) if step["holds"]), {})
        failed = next((step for step in steps if not step["holds"]), None)
        return {"rate": held.get("rate"), "cpu_us": held.get("cpu_us"), "steps": steps,
                "limit": limit_of(failed, len(os.sched_getaffinity(0)))}

    def lose_zone(self, rate: float, seconds: float, timeline: Timeline) -> Figures:
        """Three equal parts: all zones, the leader's zone killed, and that zone back."""
        leader = self.cluster.pds_leader()

        def bring_back() -> None:
            self.cluster.kill([leader])
            self.cluster.start([leader])

        _, run = self.run_mix(rate, 3 * seconds, [(seconds, lambda: signal_node(leader, signal.SIGKILL)), (2 * seconds, bring_back)])
        self.cluster.serve()
        samples = [(index / rate, response.seconds) for index, response in enumerate(run.responses)]
        timeline.stretches.append(samples)
        timeline.events += [(seconds, f"zone {leader.zone} lost"), (2 * seconds, f"zone {leader.zone} back")]
        during = [latency for due, latency in samples if seconds <= due < 2 * seconds]
        return latency_figures(during) | {"slowest_ms": max(latency for _, latency in samples) * 1000,
                                          "retries": run.retries.total(), "retries_by_cause": run.retries}

    def restore(self, clean: NationalCluster, rate: float, seconds: float, timeline: Timeline) -> Figures:
        """Replaces the cluster with `clean`, restored from its archive, and resumes the load there."""
        self.cluster.wait_archived()
        began = time.monotonic()
        clean.restore(self.cluster)
        restoring = time.monotonic() - began
        keys = clean.compare_with(self.cluster)
        self.cluster.kill()
        self.cluster, self.workload.tokens = clean, clean.tokens
        reads = self.workload.read_everything()
        self.send(reads)
        _, run = self.run_mix(rate, seconds)
        # The time of the checks is left out.
        start = timeline.stretches[-1][-1][0]
        timeline.outages.append((start, start + restoring, f"restore, {restoring:.0f} s"))
        timeline.events += [(start, "load stopped")]
        timeline.stretches.append([(start + restoring + index / rate, each.seconds) for index, each in enumerate(run.responses)])
        return {"seconds": restoring, "keys_compared": keys, "reads_checked": len(reads),
                **latency_figures([each.seconds for each in run.responses])}
