"""The size benchmark's standby: its lag under the national mix, a promotion, and a planned switchover."""

import shutil
import statistics
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from lib import backups, processes
from lib.cluster import free_base_port
from lib.spinectl import Spinectl

from .national_phases import Figures
from .national_report import figure
from .national_requests import SEEDED
from .size_bulk import LOADED_BASE, SAMPLE, check_searches, timed
from .size_cluster import FOREVER, Member, Site, clone
from .size_report import Comparison
from .size_restores import POINT, load_and_back_up
from .size_serving import CLIENTS, measure

# The default of `backup enable`.
INTERVAL_SECONDS = 5
# The mix needs some prescriptions, summaries and pointers to read.
SEEDED_PATIENTS = 100


def lags_under_mix(site: Site, primary: Member, standby: Member) -> Figures:
    subject, ended, requests = site.subject(primary), threading.Event(), 0

    def sample() -> list[float]:
        lags = []
        while not ended.wait(0.2):
            lags += standby.metrics("spine_standby_lag_seconds")
        return lags

    subject.send(subject.workload.phase(SEEDED * SEEDED_PATIENTS, subject.send))
    with ThreadPoolExecutor(1) as pool:
        samples, began = pool.submit(sample), time.monotonic()
        try:
            while time.monotonic() - began < 3 * site.seconds:
                kinds = subject.workload.kinds(min(10, site.patients // 100))
                requests += measure(primary, subject.workload.phase(kinds, subject.send), CLIENTS)["requests"]
        finally:
            ended.set()
    return {"rate": requests / (time.monotonic() - began), "lag_seconds": statistics.mean(samples.result()), "most_lag_seconds": max(samples.result())}


def take_over(site: Site, switches: bool) -> Figures:
    primary = site.open(POINT)
    site.disk.delay(0)
    primary.create_bases()
    primary.verify_signatures()
    repository, copy = site.scratch / "repository", site.scratch / "standby" / "copy"
    own = site.scratch / "identity.txt"
    status = primary.root.json("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(own))
    keys = ["--identity", own, "--signer", status["signer"], "--scratch-dir", site.scratch]
    processes.wait_until("the first point", lambda: "archived_through" in primary.root.json("backup", "status"), FOREVER, 1)
    second = replace(site, folder=site.scratch / "standby", port=free_base_port(2))
    standby = Member(second, primary.cache_bytes, "standby")
    standby.serve()
    following = ["standby", "follow", repository, "--copy", copy, *keys, *standby.connection]
    figures = {"load_seconds": timed(standby, lambda: standby.execute(*following, "--once"))["seconds"]}
    follower = processes.start_owned([site.binaries / "spinectl", *following], site.scratch / "follower.log")
    figures |= lags_under_mix(site, primary, standby)
    follower.kill()

    # The switchover gets the standby as it is now.
    saved, promoting = site.scratch / "saved", ["--new-repository", site.scratch / "standby" / "own", *keys, *standby.connection]
    standby.shut_down()
    clone(standby.folder, saved)

    def start() -> None:
        standby.start()
        processes.wait_until("the standby", lambda: not standby.root.run("keyspace", "list").returncode, FOREVER, 0.5)
        standby.execute(*following, "--once")

    def promote() -> Figures:
        done = standby.execute("standby", "promote", "--rehearsal", *promoting)
        check_searches(site, standby, 1, LOADED_BASE)
        return done

    start()
    figures["seconds"] = timed(standby, promote)["seconds"]
    check_searches(site, standby, SAMPLE, LOADED_BASE)
    standby.kill()
    if switches:
        for folder in (standby.folder, site.scratch / "standby" / "own"):
            shutil.rmtree(folder)
        clone(saved, standby.folder)
        start()
        ctl = Spinectl(site.binaries, {"SPINE_CONFIG": str(site.scratch / "contexts.yaml")})
        ctl.ok("context", "set", "primary", *primary.connection)
        figures["pause_seconds"] = ctl.json("standby", "switchover", "--from-context", "primary", *promoting)["pause_seconds"]
        standby.kill()
    primary.kill()
    return figures


def measure_standby(site: Site) -> Figures:
    """A tenth of the patients follows at once, because a shared machine's speed changes within hours."""
    figures = take_over(site, switches=True)
    tenth = replace(site, folder=site.scratch / "tenth", patients=max(site.patients // 10, 100))
    tenth.scratch.mkdir(parents=True)
    load_and_back_up(tenth)
    return figures | {"tenth_seconds": take_over(tenth, switches=False)["seconds"]}


# As `size.PHASES`.
PHASES: dict[str, tuple[Callable[[Site], Figures], str | None]] = {"point-standby": (measure_standby, POINT)}


def comparisons(done: dict[str, Figures]) -> list[Comparison]:
    of = partial(figure, done)
    return [
        ("Promotion of a standby until searches work ÷ with a tenth of the patients", "s", of("point-standby.seconds"),
         of("point-standby.tenth_seconds"), "<=", 1.5),
        ("The same ÷ an offline restore", "s", of("point-standby.seconds"), of("point-offline.seconds"), "<=", 0.2),
        ("A standby's greatest lag under the mix ÷ the archive's interval", "s", of("point-standby.most_lag_seconds"), INTERVAL_SECONDS, "<=", 2),
        ("Pause of writes in a switchover ÷ 5 s", "s", of("point-standby.pause_seconds"), 5, "<=", 1),
    ] if done.keys() & PHASES.keys() else []
