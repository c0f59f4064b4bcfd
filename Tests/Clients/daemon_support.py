"""Shared by the tests of spined as a daemon: config_file_test.py, listeners_test.py and service_test.py."""

import argparse
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from Clients.flags_test import environment
from lib import processes
from lib.checks import Checks
from lib.cluster import HOST, SERVING_SECONDS, free_base_port


def run(*words, **options):
    """The output of a command that must succeed."""
    result = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=90, check=False,
                            env=environment(), **options)
    assert result.returncode == 0, result
    return result.stdout


def curl(*words):
    return run("curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "60", *words)


def addresses():
    """The flags of one node on free ports, without their dashes."""
    base = free_base_port(1)
    return {f"listen-{name}-urls": f"http://{HOST}:{base + i}" for i, name in enumerate(("client", "peer", "fhir"))}


def as_flags(settings):
    return [f"--{name}={value}" for name, value in settings.items()]


def wait_for_line(server, log, text):
    def is_logged():
        found = text in log.read_text(errors="replace")
        assert found or server.poll() is None, f"exit {server.returncode}: {log.read_text(errors='replace')[-1500:]}"
        return found

    processes.wait_until(f"'{text}' in the log", is_logged, SERVING_SECONDS)


@contextmanager
def serving(command, log, **variables):
    """A server that has opened its listeners. Unless the block kills it, it must end with 0."""
    log.unlink(missing_ok=True)
    server = processes.start_owned(command, log, env=environment(**variables))
    try:
        wait_for_line(server, log, "serving")
        yield server
        is_killed = server.returncode == -signal.SIGKILL
    finally:
        processes.end(server)
    assert is_killed or server.returncode == 0, f"exit {server.returncode}: {log.read_text()[-1500:]}"


def main(title, *functions):
    """Calls each function with the checks, the directory of the binaries and a directory of its own."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks(title)
    for function in functions:
        with processes.scratch() as folder:
            function(checks, binaries, Path(folder))
    checks.finish()
