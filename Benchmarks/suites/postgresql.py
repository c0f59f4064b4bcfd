"""A temporary instance of Debian's PostgreSQL that stores FHIR resources as jsonb."""

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lib import processes
from lib.cluster import HOST, ClusterError, free_base_port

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


def programs() -> Path:
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    if not found:
        raise ClusterError("PostgreSQL is not installed (package postgresql)")
    return found[-1].parent


class PostgreSQL:
    def __init__(self, port: int, password: str) -> None:
        self.port = port
        self.environment = {"PGPASSWORD": password, "PGCLIENTENCODING": "UTF8"}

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


def parent_for(folder: Path, as_user: Sequence[str]) -> Path:
    """A directory on the same disk as `folder` that the server's user can reach."""
    for parent in (folder.resolve(), Path("/var/tmp")):
        if parent.stat().st_dev == folder.stat().st_dev and not subprocess.call([*as_user, "test", "-x", parent]):
            return parent
    raise ClusterError(f"user postgres cannot reach {folder}: choose another --dir")


@contextmanager
def running(folder: Path) -> Iterator[PostgreSQL]:
    # PostgreSQL refuses to run as root. A change of user clears the parent-death signal.
    as_user = (["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=SIGQUIT", "--"]
               if os.geteuid() == 0 else [])
    with tempfile.TemporaryDirectory(prefix="postgresql-", dir=parent_for(folder, as_user)) as name:
        home, password = Path(name), secrets.token_hex(16)
        (home / "password").write_text(password)
        if as_user:
            for path in (home, home / "password"):
                shutil.chown(path, "postgres")
        result = subprocess.run(
            [*as_user, programs() / "initdb", "-D", home / "data", "-U", "bench", "-A", "scram-sha-256", "--pwfile",
             home / "password", "-E", "UTF8", "--locale", "C"],
            cwd=home, capture_output=True, text=True, timeout=300, check=False)
        if result.returncode:
            raise ClusterError(f"initdb: {result.stderr.strip()[:400]}")
        database = PostgreSQL(free_base_port(1), password)
        server = processes.start_owned(
            [*as_user, programs() / "postgres", "-D", home / "data", "-p", database.port,
             *(f"--{setting}={value}" for setting, value in SETTINGS.items())], home / "log", None, signal.SIGQUIT)
        try:
            processes.wait_until(
                "PostgreSQL", lambda: server.poll() is not None or not database.psql("SELECT 1").returncode, 120)
            if server.poll() is not None:
                raise ClusterError(f"PostgreSQL exited: {(home / 'log').read_text()[-400:]}")
            database.run(SCHEMA)
            yield database
        finally:
            processes.end(server, signal.SIGQUIT)
