"""The phases of the size benchmark that send requests: prescriptions, reads, searches and the mix."""

import math
import mmap
import os
import pickle
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.parse import quote, urlencode

from lib.cluster import ClusterError

from . import http_load
from .national_phases import Figures, Subject
from .national_requests import resources
from .open_load import Sender
from .size_cluster import Member, Site, peak_mib
from .spine_names import folded
from .spine_people import Population
from .spine_requests import Json, Request, checked, found

CLIENTS, SEARCH_CLIENTS = 64, 4
ROUNDS, WARM_UP_ROUNDS_MAX = 3, 6
NATIONAL_PEAK = 3_500
# What each search has besides `family`.
SEARCHES = ("address-postalcode", "given")
# From <sys/mman.h>; the module `mmap` lacks it.
MAP_LOCKED = 0x2000


def load_prescriptions(site: Site) -> Figures:
    """With the summaries, pointers and Observations that the mix reads."""
    member = site.open("patients")
    member.verify_signatures()
    subject, cpu = site.subject(member), member.cpu()
    subject.workload.seed(subject.send)
    cpu = member.cpu_at_rest() - cpu
    site.save(member, "loaded")
    (site.folder / "workload.pickle").write_bytes(pickle.dumps(subject.workload))
    return {"requests": subject.sent, "cpu": cpu, "state_bytes": site.state_bytes("loaded") / site.patients}


def seeded(site: Site, member: Member) -> Subject:
    """Knows what the saved state `loaded` holds."""
    workload = pickle.loads((site.folder / "workload.pickle").read_bytes())
    workload.tokens = member.tokens
    return Subject(member, workload, member.cpu)


def measure(member: Member, requests: Sequence[Request], clients: int) -> Counter[str]:
    """What closed-loop clients cause."""
    with Sender(member.target, clients) as sender:
        before = member.usage()
        run = sender.send([each.encoded for each in requests], math.inf)
        used = member.usage() - before
    entries = sum(len(body.get("entry", [])) for body in checked(requests, run.responses))
    return used + Counter(requests=len(requests), retries=run.retries.total(), entries=entries)


def per_request(used: Counter[str]) -> Figures:
    count = used["requests"]
    return {"requests": count, "retries": used["retries"], "rate": count / used["seconds"], "cpu_us": used["cpu"] / count * 1e6,
            **{name: used[name] / count for name in ("table_reads", "table_bytes", "device_bytes")}}


def read_patients(site: Site) -> Figures:
    member = site.open("patients")
    workload, count = site.subject(member).workload, math.ceil(1000 * site.seconds)
    cold, warm = (per_request(measure(member, [workload.read(workload.anyone()) for _ in range(count)], CLIENTS)) for _ in range(2))
    return warm | {"cold_table_bytes": cold["table_bytes"], "peak_in_flight": site.disk.take_peak(),
                   **site.cache_figures(member, "patients")}


def search(people: Population, person: int, parameter: str, base: str = "fhir") -> Request:
    """Every result must match, and the person must be among them unless there is another page."""
    family, value = people.family(person), people.given(person) if parameter == "given" else people.postcode(person)

    def matches(patient: Json) -> bool:
        values = patient["name"][0]["given"] if parameter == "given" else [patient["address"][0]["postalCode"]]
        return folded(family) in folded(patient["name"][0]["family"]) and any(folded(value) in folded(each) for each in values)

    def is_right(bundle: Json) -> bool:
        has_more = bool(found(bundle)) and any(link["relation"] == "next" for link in bundle["link"])
        return all(map(matches, resources(bundle))) and (has_more or people.number(person) in found(bundle))

    query = urlencode({"family": family, parameter: value}, quote_via=quote)
    return Request(person, http_load.encode("GET", f"/{base}/Patient?{query}", {}), is_right)


def search_patients(site: Site) -> Figures:
    """The same searches at both sizes, after as many others."""
    figures: Figures = {}
    count = math.ceil(100 * site.seconds)
    for size, name in (("tenth", "tenth"), ("full", "patients")):
        member = site.open(name)
        workload = site.subject(member, site.patients // 10).workload
        for parameter in SEARCHES:
            _, used = (measure(member, [search(workload.people, workload.anyone(), parameter) for _ in range(count)], SEARCH_CLIENTS)
                       for _ in range(2))
            figures |= {f"{parameter}_{size}_cpu_us": used["cpu"] / count * 1e6, f"{parameter}_{size}_results": used["entries"] / count,
                        f"{parameter}_{size}_table_reads": used["table_reads"] / count}
        member.kill()
    return figures


def serve_mix(site: Site, cache_bytes: int | None = None) -> Figures:
    member = site.open("loaded", cache_bytes)
    member.control_access()
    if not member.policy()[0]:
        raise ClusterError("the benchmark needs the record policy, but authentication did not turn it on")
    subject, rate = seeded(site, member), 200.0

    def run_round() -> Counter[str]:
        nonlocal rate
        kinds = subject.workload.kinds(min(math.ceil(rate * site.seconds / 100), site.patients // 10))
        used = measure(member, subject.workload.phase(kinds, subject.send), CLIENTS)
        rate = used["requests"] / used["seconds"]
        print(f"  {rate:,.0f} a second, {used['table_reads'] / used['requests']:.2f} table reads each", flush=True)
        return used

    # The cache is warm once a round has saved under a tenth of the reads, or they are rare.
    reads = math.inf
    for _ in range(WARM_UP_ROUNDS_MAX):
        earlier, reads = reads, per_request(run_round())["table_reads"]
        if reads >= 0.9 * earlier or reads < 0.1:
            break
    site.disk.take_peak()
    total = sum((run_round() for _ in range(ROUNDS)), Counter[str]())
    threads = [(name.split(" ", 2)[2], 100 * seconds / total["requests"] * NATIONAL_PEAK)
               for name, seconds in total.most_common() if name.startswith("thread ")]
    return per_request(total) | {
        "busiest_thread": threads[0][0], "busiest_thread_percent": threads[0][1], "threads_percent": threads[:8],
        "state_bytes": site.state_bytes("loaded") / site.patients,
        "peak_in_flight": site.disk.take_peak(), "peak_mib": peak_mib(member.first.pid), **site.cache_figures(member, "loaded")}


@contextmanager
def in_page_cache(files: Sequence[Path], locked_bytes_max: int) -> Iterator[None]:
    """Locks the files in memory if it may, because some kernels drop idle pages while memory is free."""
    fits = sum(path.stat().st_size for path in files) <= locked_bytes_max
    with ExitStack() as mappings:
        for path in files:
            with path.open("rb") as file:
                while file.read(1 << 20):
                    pass
                # Beyond `ulimit -l`. The report says if the mix then reads from the device.
                with suppress(BlockingIOError, PermissionError):
                    if fits:
                        mappings.enter_context(mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ))
        yield


def serve_mix_from_memory(site: Site) -> Figures:
    """No delay, a quarter of the machine's memory as the cache, and the tables in the page cache."""
    site.disk.delay(0)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with in_page_cache(list((site.folder / "loaded").rglob("*.sst")), memory // 2):
        return serve_mix(site, memory // 4)
