"""The phases of the size benchmark that fill a base with `fhir load`, back it up, and restore it."""

import re
import shutil
import subprocess
from collections.abc import Callable
from contextlib import closing
from functools import partial

from lib import backups, fhir, reindexing
from lib.cluster import ClusterError

from . import postgresql, recovery, spine_people
from .fhir import disk_bytes
from .national_phases import Figures
from .national_report import figure
from .size_bulk import LOADED_BASE, SAMPLE, check_searches, timed, timed_with_first_read
from .size_cluster import FOREVER, Member, Site
from .size_load import EXPECTED_BYTES_PER_PATIENT
from .size_report import Comparison

POINT = "point"
ROWS_MAX = 12


def load_and_back_up(site: Site) -> Figures:
    folder = site.scratch / "backup"
    spine_people.population(site.seed).write(site.scratch / "input", site.patients, postgresql.SESSIONS)
    member = Member(site, site.cache_for(EXPECTED_BYTES_PER_PATIENT * site.patients))
    member.serve()
    figures = timed(member, lambda: member.execute("fhir", "load", site.scratch / "input", "--base", LOADED_BASE, "--replicas", 1,
                                                   "--scratch-dir", site.scratch, *member.connection))
    shutil.rmtree(site.scratch / "input")
    wait_indexed(member)
    # The online restore is timed until the first PDS read.
    member.root.ok("settings", "set", "pds-base", LOADED_BASE)
    folder.mkdir()
    site.disk.delay(0)
    member.execute("backup", "create", folder / "repository", "--recipient", backups.make_identity(folder / "identity.txt"), *member.connection)
    site.save(member, POINT)
    return figures | {"backup_bytes": disk_bytes(folder.rename(site.folder / POINT / "backup")) / site.patients}


def wait_indexed(member: Member) -> None:
    with closing(fhir.Server(member.url(LOADED_BASE), tls=member.tls)) as server:
        reindexing.wait_complete(server, FOREVER)


def source(site: Site) -> list[object]:
    backup = site.folder / POINT / "backup"
    return ["backup", "restore", backup / "repository", "--identity", backup / "identity.txt", "--scratch-dir", site.scratch]


def restore(site: Site, is_online: bool = False) -> Figures:
    """Until the index is complete, and a search has found its patient."""
    member = Member(site, site.cache_for(site.state_bytes(POINT)), "restored")
    if is_online:
        member.serve()

    def work() -> Figures:
        target = member.connection if is_online else ["--data-dir", member.first.data, "--encryption-key-file", member.encryption_key]
        figures = member.execute(*source(site), *target)
        member.serve()
        wait_indexed(member)
        check_searches(site, member, 1, LOADED_BASE)
        return figures

    figures = timed_with_first_read(site, member, work) if is_online else timed(member, work)
    check_searches(site, member, SAMPLE, LOADED_BASE)
    return figures


def count_rows(site: Site) -> Figures:
    """In the table files of a restore without encryption, which RocksDB's own tool can read."""
    data = site.scratch / "data"
    Member(site, 0).execute(*source(site), "--data-dir", data, "--allow-unencrypted")
    listed = subprocess.run(["sst_dump", f"--file={data / 'state'}", "--command=none", "--show_properties"],
                            capture_output=True, text=True, check=True).stdout
    entries, ranges = (sum(map(int, re.findall(rf"# {name}: (\d+)", listed))) for name in ("entries", "range deletions"))
    if entries - ranges < site.patients:
        raise ClusterError(f"sst_dump found only {entries - ranges} rows")
    return {"rows": (entries - ranges) / site.patients, "state_bytes": disk_bytes(data / "state") / site.patients}


def run_pipeline(site: Site) -> Figures:
    identity = site.scratch / "identity.txt"
    return recovery.measure_pipeline(site.folder / POINT / "n1" / "data", site.scratch, identity, backups.make_identity(identity))


# As `size.PHASES`.
PHASES: dict[str, tuple[Callable[[Site], Figures], str | None]] = {
    POINT: (load_and_back_up, None),
    "point-offline": (restore, POINT),
    "point-pipeline": (run_pipeline, POINT),
    "point-rows": (count_rows, POINT),
    "point-online": (partial(restore, is_online=True), POINT)}
# What `--only restores` runs again.
MEASURED = [name for name, (_, needed) in PHASES.items() if needed]


def comparisons(done: dict[str, Figures]) -> list[Comparison]:
    """Empty unless one of these phases is done."""
    of = partial(figure, done)
    return [
        (f"Rows that a restore writes for a Patient ÷ {ROWS_MAX}", "rows", of("point-rows.rows"), ROWS_MAX, "<=", 1),
        ("Offline restore of a loaded base until searches work ÷ `age`, `zstd` and `tar` of the state", "s",
         of("point-offline.seconds"), of("point-pipeline.pipeline_restore"), "<=", 3),
        ("Online restore of it until searches work ÷ the offline one", "s", of("point-online.seconds"), of("point-offline.seconds"), "<=", 1.6),
    ] if done.keys() & PHASES.keys() else []
