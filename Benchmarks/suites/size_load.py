"""The size benchmark's load by transactions."""

import itertools
import os
import signal
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from lib.cluster import free_base_port

from .national_phases import Figures
from .size_cluster import Member, Site, peak_mib
from .spine_people import shuffled

# Sizes the cache during the load, before the state is known. The report gives the share that it came to.
EXPECTED_BYTES_PER_PATIENT = 860
TURN_PATIENTS = 10_000


class Loader:
    """Fills a new member. The first tenth is a population of its own."""

    def __init__(self, site: Site) -> None:
        self.member = Member(site, site.cache_for(EXPECTED_BYTES_PER_PATIENT * site.patients))
        self.member.serve()
        self.member.create_bases()
        self.member.leave_unindexed()
        self.workload, tenth = site.subject(self.member).workload, site.patients // 10
        self.people = itertools.chain(shuffled(range(tenth)), shuffled(range(tenth, site.patients)))

    def load(self, count: int) -> Counter[str]:
        before = self.member.usage()
        self.workload.load(self.member.url("fhir"), self.member.tls, itertools.islice(self.people, count))
        return self.member.usage() - before

    def settle(self) -> Counter[str]:
        before = self.member.usage()
        self.member.cpu_at_rest()
        return self.member.usage() - before

    @contextmanager
    def paused(self) -> Iterator[None]:
        """So that it cannot compact in another member's time."""
        os.kill(self.member.first.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.member.first.pid, signal.SIGCONT)


def load_in_turns(site: Site, loader: Loader, count: int) -> tuple[Counter[str], float]:
    """A new member loads the first tenth again, because a shared machine's speed changes within hours.

    Returns what `loader` used, and the new member's rate.
    """
    with loader.paused():
        fresh = Loader(replace(site, folder=site.scratch / "fresh", port=free_base_port(2)))
    used, fresh_seconds = Counter[str](), 0.0
    for left in range(count, 0, -TURN_PATIENTS):
        with loader.paused():
            fresh_seconds += fresh.load(min(left, TURN_PATIENTS))["seconds"]
        with fresh.paused():
            used += loader.load(min(left, TURN_PATIENTS))
    fresh.member.kill()
    print(f"  in turns: the last tenth at {count / used['seconds']:,.0f} a second, and the first at {count / fresh_seconds:,.0f}", flush=True)
    return used, count / fresh_seconds


def load_patients(site: Site) -> Figures:
    """In ten steps. The first is saved for the searches."""
    loader = Loader(site)
    member, total, rates, backlogs, peak = loader.member, Counter[str](), [], [], 0.0
    for start, end in itertools.pairwise(site.patients * step // 10 for step in range(11)):
        count, is_last = end - start, end == site.patients
        if is_last:
            used, repeated_rate = load_in_turns(site, loader, count)
        else:
            used = loader.load(count)
        rates.append(count / used["seconds"])
        backlogs.append(member.metrics("spine_rocksdb_pending_compaction_bytes")[0] / 2**20)
        if not start or is_last:
            used += (settling := loader.settle())
        total += used
        peak = max(peak, peak_mib(member.first.pid))
        print(f"  {end:,}: {rates[-1]:,.0f} a second; each took {used['cpu'] / count * 1e6:,.0f} µs of CPU and "
              f"{used['table_reads'] / count:.2f} table reads, and wrote {used['written_bytes'] / count:,.0f} bytes; "
              f"{backlogs[-1]:,.0f} MiB of compactions were pending", flush=True)
        if not start:
            site.save(member, "tenth")
            member.serve()
    site.save(member, "patients")
    return {"rates": rates, "first_rate": rates[0], "repeated_first_rate": repeated_rate, "last_rate": rates[-1],
            "seconds": total["seconds"], "cpu": total["cpu"], "written_bytes": total["written_bytes"] / site.patients, "peak_mib": peak,
            "backlog_mib": max(backlogs), "settling_seconds": settling["seconds"],
            "generator_cpu_us": total["generator_cpu"] / site.patients * 1e6,
            **site.cache_figures(member, "patients")}
