"""Starting and ending processes: always by pid, never by name."""

import atexit
import faulthandler
import glob
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import contextmanager
from pathlib import Path

_owned = []


def start_owned(argv, log, env=None, last_signal=signal.SIGKILL):
    """Starts a process that must not outlive this one.

    It gets `last_signal` when this script ends; from the kernel when the script is killed
    (PR_SET_PDEATHSIG, which is about the starting thread, so start it from the main thread).
    """
    log.parent.mkdir(parents=True, exist_ok=True)
    with open(log, "ab") as out:
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig", last_signal.name, "--", *map(str, argv)],
            stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=env)
    _owned.append((process, last_signal, log.resolve()))
    return process


def start_detached(argv, log, env=None):
    """Starts a process in a session of its own, to be stopped by a later command."""
    log.parent.mkdir(parents=True, exist_ok=True)
    with open(log, "ab") as out:
        return subprocess.Popen(
            [str(word) for word in argv], stdin=subprocess.DEVNULL, stdout=out, stderr=out,
            env=env, start_new_session=True)


def end(process, sig=signal.SIGTERM, patience=20):
    """Signals a process of ours and waits; kills it when it takes longer than `patience` seconds.

    Returns True when it ended by itself.
    """
    if process.poll() is not None:
        return True
    process.send_signal(sig)
    try:
        process.wait(patience)
        return True
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait(patience)
        return False


@atexit.register
def end_all(within: Path = Path("/")) -> None:
    """Ends the owned processes whose logs are in the directory `within`."""
    chosen = [entry for entry in _owned if entry[2].is_relative_to(within)]
    for process, last_signal, _ in reversed(chosen):
        if process.poll() is None:
            process.send_signal(last_signal)
    for process, _, _ in chosen:
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
    _owned[:] = [entry for entry in _owned if entry not in chosen]


def logs() -> set[Path]:
    """Of the owned processes, including those that have exited."""
    return {log for _, _, log in _owned}


@contextmanager
def scratch():
    """The path of a temporary directory. What was started ends before it goes: servers make files until then."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            yield folder
        finally:
            end_all()


def exit_on_signals():
    """Turns SIGTERM, SIGINT and SIGHUP into an orderly exit, which ends what was started."""

    def leave(number, _frame):
        if number == signal.SIGTERM and os.environ.get("SPINE_TALLY"):
            faulthandler.dump_traceback()  # the test run's time limit: show where the script waits
        end_all()  # before temporary directories are removed beneath them
        sys.exit(128 + number)

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, leave)


def command_line(pid):
    """The words of a running process's command line; empty when there is no such process."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return [os.fsdecode(word) for word in file.read().split(b"\0")[:-1]]
    except OSError:
        return []


def is_running(pid, data_dir):
    """Whether `pid` is still the server of `data_dir`, not another process that got its number."""
    words = command_line(pid)
    return any(
        word == "--data-dir" and words[i + 1: i + 2] == [str(data_dir)]
        for i, word in enumerate(words))


def cpu_seconds(pid):
    """User and system time that a process has used, in seconds (proc(5), /proc/PID/stat)."""
    with open(f"/proc/{pid}/stat") as file:
        fields = file.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def starved_seconds(pid):
    """How long threads of a process have been ready and waited for a processor, the longest of them
    (/proc/PID/task/TID/schedstat)."""
    longest = 0
    for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
        try:
            with open(path) as file:
                longest = max(longest, int(file.read().split()[1]) / 1e9)
        except OSError:
            pass  # ended meanwhile
    return longest


def join_all(threads: Sequence[threading.Thread], seconds: float) -> list[str]:
    """Waits `seconds` in total for started threads; returns the names of those still running."""
    deadline = time.monotonic() + seconds
    for thread in threads:
        thread.join(max(0, deadline - time.monotonic()))
    return [thread.name for thread in threads if thread.is_alive()]


def suspend(pid: int) -> None:
    """Returns once every thread has stopped. On a busy machine a process runs on for milliseconds after SIGSTOP."""
    def is_stopped() -> bool:
        try:
            return all(stat.read_text().rpartition(")")[2].split()[0] == "T" for stat in Path(f"/proc/{pid}/task").glob("*/stat"))
        except OSError:  # A thread has ended meanwhile.
            return False

    os.kill(pid, signal.SIGSTOP)
    wait_until("the suspension", is_stopped, 30, pause=0.001)


def wait_until(what, condition, seconds, pause=0.05):
    """Polls `condition` until it is true; TimeoutError naming `what` after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {seconds} s")
        time.sleep(pause)
