"""Shared by the tests of spined as a daemon: its flags, configuration file, listeners and service manager."""

import os
import signal
import subprocess
from contextlib import contextmanager

from lib import processes
from lib.cluster import HOST, SERVING_SECONDS, free_base_port

# Refused after everything else has been read, and before anything is written.
NEVER = "--initial-cluster-state=neither"


def environment(**variables):
    """This process's, without variables of etcd's that it may have."""
    own = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    return {**own, "no_proxy": HOST, "ETCDCTL_API": "3", **variables}


def refusal(binaries, *words, **variables):
    """What spined says as it refuses to start."""
    result = subprocess.run([binaries / "spined", *words], capture_output=True, text=True, timeout=30,
                            stdin=subprocess.DEVNULL, env=environment(**variables), check=False)
    assert result.returncode > 0, result
    return result.stderr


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
def serving(command, log, until="serving", **variables):
    """A server that has opened its listeners, or has logged `until`. Unless the block kills it, it must end with 0."""
    log.unlink(missing_ok=True)
    server = processes.start_owned(command, log, env=environment(**variables))
    try:
        wait_for_line(server, log, until)
        yield server
        is_killed = server.returncode == -signal.SIGKILL
    finally:
        processes.end(server)
    assert is_killed or server.returncode == 0, f"exit {server.returncode}: {log.read_text()[-1500:]}"
