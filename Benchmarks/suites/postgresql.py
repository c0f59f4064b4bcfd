"""A temporary instance of Debian's PostgreSQL, with or without standbys, that stores FHIR resources as jsonb."""

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from lib import processes
from lib.cluster import HOST, ClusterError, free_base_port

from . import stores

SESSIONS = 4
SECONDS_MAX = 4 * 3600
SCHEMA = """
CREATE TABLE resources (
    resource jsonb NOT NULL,
    key text GENERATED ALWAYS AS ((resource->>'resourceType') || '/' || (resource->>'id')) STORED PRIMARY KEY);
CREATE INDEX ON resources USING gin (resource);
"""
# JSON contains no raw control characters, so each line is one field.
COPY = "\\copy resources (resource) FROM '{}' (FORMAT csv, QUOTE E'\\x01', DELIMITER E'\\x02')\n"
SETTINGS = {"listen_addresses": HOST, "unix_socket_directories": "", "fsync": "on", "synchronous_commit": "on",
            "shared_buffers": "512MB", "max_wal_size": "4GB"}
# For an SSD, short queries and bulk index builds.
TUNED = {"shared_buffers": "1GB", "max_wal_size": "16GB", "checkpoint_timeout": "30min", "maintenance_work_mem": "1GB",
         "random_page_cost": "1.1", "jit": "off", "default_toast_compression": "lz4", "plan_cache_mode": "force_generic_plan"}
STANDBYS = ("s1", "s2")
# PostgreSQL refuses to run as root. A change of user clears the parent-death signal.
AS_USER = (["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=SIGQUIT", "--"]
           if os.geteuid() == 0 else [])


def programs() -> Path:
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    if not found:
        raise ClusterError("PostgreSQL is not installed (package postgresql)")
    return found[-1].parent


class PostgreSQL:
    def __init__(self, home: Path, settings: dict[str, str], stack: ExitStack) -> None:
        self.home, self.settings, self.stack = home, settings, stack
        self.port, self.password = free_base_port(1), secrets.token_hex(16)
        self.environment = {"PGPASSWORD": self.password, "PGCLIENTENCODING": "UTF8"}
        self.servers: list[subprocess.Popen[bytes]] = []

    def tool(self, name: str, *words: object) -> None:
        result = subprocess.run([*AS_USER, str(programs() / name), "-U", "bench", *map(str, words)], cwd=self.home,
                                env=self.environment, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        if result.returncode:
            raise ClusterError(f"{name}: {result.stderr.strip()[:400]}")

    def start(self, name: str, port: int, is_ready: str) -> None:
        """Waits until the primary returns a row for the query `is_ready`."""
        log = self.home / f"{name}.log"
        server = processes.start_owned(
            [*AS_USER, programs() / "postgres", "-D", self.home / name, "-p", port, f"--cluster_name={name}",
             *(f"--{setting}={value}" for setting, value in self.settings.items())], log, None, signal.SIGQUIT)
        self.stack.callback(processes.end, server, signal.SIGQUIT)
        self.servers.append(server)
        processes.wait_until("PostgreSQL", lambda: server.poll() is not None or self.psql(is_ready).stdout, 120, 0.2)
        if server.poll() is not None:
            raise ClusterError(f"PostgreSQL exited: {log.read_text()[-400:]}")

    def add_standbys(self) -> None:
        """A commit then waits until two of the three servers have synced it, as in Raft."""
        self.run(f"ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 ({', '.join(STANDBYS)})'; SELECT pg_reload_conf();")
        for name in STANDBYS:
            self.tool("pg_basebackup", "-h", HOST, "-p", self.port, "-D", self.home / name, "--write-recovery-conf", "--checkpoint=fast")
            self.start(name, free_base_port(1), "SELECT 1 FROM pg_stat_replication "
                       f"WHERE (application_name, state, sync_state) = ('{name}', 'streaming', 'quorum')")

    def cpu(self) -> float:
        """Of all servers' processes, including those that have ended."""
        parents, seconds = {server.pid for server in self.servers}, 0.0
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):  # The process has ended.
                pid, fields = int(stat.parent.name), stat.read_bytes().rpartition(b")")[2].split()
                if parents & {pid, int(fields[1])}:
                    seconds += stores.precise_cpu(pid) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
        return seconds

    def psql(self, script: str, folder: Path | None = None) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [programs() / "psql", "-XqtA", "-v", "ON_ERROR_STOP=1", "-h", HOST, "-p", str(self.port), "-U", "bench",
             "postgres"], input=script, cwd=folder, env=self.environment, capture_output=True, text=True,
            timeout=SECONDS_MAX, check=False)

    def run(self, script: str, folder: Path | None = None) -> str:
        result = self.psql(script, folder)
        if result.returncode:
            raise ClusterError(f"PostgreSQL: {result.stderr.strip()[:400]}")
        return result.stdout.strip()

    def load(self, folder: Path) -> float:
        """Copies each NDJSON file in one transaction. Returns the seconds that all took."""
        names = sorted(path.name for path in folder.iterdir())
        scripts = ["".join(map(COPY.format, names[i::SESSIONS])) for i in range(SESSIONS)]
        began = time.monotonic()
        with ThreadPoolExecutor(SESSIONS) as pool:
            list(pool.map(lambda script: self.run(script, folder), scripts))
        return time.monotonic() - began


def parent_for(folder: Path) -> Path:
    """A directory on the same disk as `folder` that the server's user can reach."""
    for parent in (folder.resolve(), Path("/var/tmp")):
        if parent.stat().st_dev == folder.stat().st_dev and not subprocess.call([*AS_USER, "test", "-x", parent]):
            return parent
    raise ClusterError(f"user postgres cannot reach {folder}: choose another --dir")


@contextmanager
def running(folder: Path, schema: str = SCHEMA, tuning: dict[str, str] | None = None) -> Iterator[PostgreSQL]:
    with tempfile.TemporaryDirectory(prefix="postgresql-", dir=parent_for(folder)) as name, ExitStack() as stack:
        home = Path(name)
        database = PostgreSQL(home, SETTINGS | (tuning or {}), stack)
        (home / "password").write_text(database.password)
        if AS_USER:
            for path in (home, home / "password"):
                shutil.chown(path, "postgres")
        database.tool("initdb", "-D", home / "primary", "-A", "scram-sha-256", "--pwfile", home / "password", "-E", "UTF8", "--locale", "C")
        database.start("primary", database.port, "SELECT 1")
        database.run(schema)
        yield database
