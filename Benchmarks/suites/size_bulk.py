"""The phases of the size benchmark that move all the data: a copy, a backup, restores and first loads."""

import os
import shutil
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from lib import backups, processes
from lib.cluster import ClusterError

from . import http_load, postgresql, recovery, spine_people
from .fhir import disk_bytes
from .national_phases import Figures
from .size_cluster import FOREVER, Member, Site, peak_mib
from .size_load import EXPECTED_BYTES_PER_PATIENT
from .size_serving import SEARCHES, search, seeded
from .spine_requests import Request, checked

SAMPLE = 100
READ_INTERVAL_SECONDS = 0.2
LOADED_BASE = "fhir-first"
# The table of `bench fhir`. As usual in a first load, its indexes are built afterwards.
TABLE = "CREATE TABLE resources (resource jsonb NOT NULL, id text GENERATED ALWAYS AS (resource->>'id') STORED)"
INDEXES = "ALTER TABLE resources ADD PRIMARY KEY (id); CREATE INDEX ON resources USING gin (resource);"


def timed(member: Member, work: Callable[[], Figures]) -> Figures:
    """CPU is that of the members and spinectl."""
    os.sync()
    began, before, reads = time.monotonic(), member.cpu(), member.disk.reads
    figures = work()
    seconds, after = time.monotonic() - began, member.cpu()
    print(f"  {seconds:,.1f} s; checking", flush=True)
    return figures | {"seconds": seconds, "cpu": after - before + figures.get("spinectl_cpu", 0), "table_reads": member.disk.reads - reads,
                      "peak_mib": max(peak_mib(node.pid) for node in member.nodes)}


def check_searches(site: Site, member: Member, count: int, base: str = "fhir") -> None:
    subject = site.subject(member)
    subject.send([search(subject.workload.people, subject.workload.anyone(), SEARCHES[0], base) for _ in range(count)])


def check_state(site: Site, member: Member) -> None:
    """Samples every service's records."""
    check_searches(site, member, SAMPLE)
    subject = seeded(site, member)
    subject.send(subject.workload.phase(subject.workload.kinds(2), subject.send))


def add_member(site: Site) -> Figures:
    """Until it votes in every built-in keyspace, and can search."""
    member = site.open("loaded")
    second = member.second

    def votes() -> bool:
        if not second.running():
            raise ClusterError(f"the second member ended: {second.log_tail()}")
        try:
            return b'etcd_server_is_learner{keyspace="fhir"} 0' in member.get(f"{second.client}/metrics", 60) and all(
                set(row["groups"].values()) == {"voter"} for row in member.root.json("member", "list"))
        except (OSError, ClusterError):  # It does not serve yet.
            return False

    def join() -> Figures:
        member.root.ok("member", "add", second.name, "--peer-urls", second.peer, "--zone", second.zone)
        member.nodes.append(second)
        member.start()
        processes.wait_until("the second member's vote", votes, FOREVER, 0.5)
        member.target.ports = [second.fhir_port]
        check_searches(site, member, 1)
        return {}

    figures = timed(member, join)
    check_state(site, member)
    return figures


def back_up(site: Site) -> Figures:
    member, folder = site.open("loaded"), site.scratch / "backup"
    folder.mkdir()
    recipient = backups.make_identity(folder / "identity.txt")
    figures = timed(member, lambda: member.execute("backup", "create", folder / "repository", "--recipient", recipient, *member.connection))
    shutil.rmtree(site.folder / "backup", ignore_errors=True)
    return figures | {"bytes": disk_bytes(folder.rename(site.folder / "backup")) / site.patients}


def run_pipeline(site: Site) -> Figures:
    identity = site.scratch / "identity.txt"
    return recovery.measure_pipeline(site.folder / "loaded" / "n1" / "data", site.scratch, identity, backups.make_identity(identity))


def await_read(member: Member, read: Request, ended: threading.Event) -> float:
    """When the read first found its patient. It must succeed once `ended` is set."""
    while True:
        is_last = ended.wait(READ_INTERVAL_SECONDS)
        try:
            with closing(http_load.Connection(member.first.fhir_port, member.target.tls)) as connection:
                checked([read], [connection.exchange(read.encoded)])
            return time.monotonic()
        except (OSError, ClusterError):  # The member is down, or the base is empty or closed.
            if is_last:
                raise


def timed_with_first_read(site: Site, member: Member, work: Callable[[], Figures]) -> Figures:
    """Adds `first_read_seconds`, which ends at the first PDS read."""
    workload = site.subject(member).workload
    read = workload.read(workload.anyone())

    def watched() -> Figures:
        began, ended = time.monotonic(), threading.Event()
        with ThreadPoolExecutor(1) as pool:
            first_read = pool.submit(await_read, member, read, ended)
            try:
                figures = work()
            finally:
                ended.set()
        return figures | {"first_read_seconds": first_read.result() - began}

    return timed(member, watched)


def restore(site: Site, is_online: bool) -> Figures:
    """Until every base's index is complete, and a search has found its patient. The offline one then verifies the indexes."""
    member, backup = Member(site, site.cache_for(site.state_bytes("loaded")), "restored"), site.folder / "backup"
    if is_online:
        member.serve()

    def work() -> Figures:
        target = member.connection if is_online else ["--data-dir", member.first.data, "--encryption-key-file", member.encryption_key]
        figures = member.execute("backup", "restore", backup / "repository", "--identity", backup / "identity.txt",
                                 "--scratch-dir", site.scratch, *target)
        member.serve()
        member.wait_indexed()
        check_searches(site, member, 1)
        return figures

    figures = timed_with_first_read(site, member, work)
    serving = time.monotonic()
    check_state(site, member)
    if is_online:
        return figures
    member.wait_verified()
    return figures | {"verification_seconds": time.monotonic() - serving}


def load_first(site: Site) -> Figures:
    spine_people.population(site.seed).write(site.scratch / "input", site.patients, postgresql.SESSIONS)
    member = Member(site, site.cache_for(EXPECTED_BYTES_PER_PATIENT * site.patients))
    member.serve()

    def work() -> Figures:
        figures = member.execute("fhir", "load", site.scratch / "input", "--base", LOADED_BASE, "--replicas", 1,
                                 "--scratch-dir", site.scratch, *member.connection)
        check_searches(site, member, 1, LOADED_BASE)
        return figures

    figures = timed(member, work)
    check_searches(site, member, SAMPLE, LOADED_BASE)
    return figures | {"rate": site.patients / figures["seconds"]}


def load_postgresql(site: Site) -> Figures:
    spine_people.population(site.seed).write(site.scratch / "input", site.patients, postgresql.SESSIONS)
    with postgresql.running(site.scratch, TABLE, postgresql.TUNED) as database:
        cpu = database.cpu()
        copying = recovery.timed(lambda: database.load(site.scratch / "input"))
        seconds = copying + recovery.timed(lambda: database.run(INDEXES))
        cpu = database.cpu() - cpu
        if (rows := int(database.run("SELECT count(*) FROM resources"))) != site.patients:
            raise ClusterError(f"{site.patients} patients were copied, but PostgreSQL has {rows}")
    return {"seconds": seconds, "copy_seconds": copying, "cpu": cpu, "rate": site.patients / seconds}
