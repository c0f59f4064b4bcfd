"""Running the lab's tools, and its one kind of error."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from lib import processes

Words = Sequence[str | int | Path]

# The limit of every wait for something that takes about a second on an idle machine.
PATIENCE_SECONDS = 60


class LabError(Exception):
    """The message is complete enough to be printed without a traceback."""


def run(words: Words, stdin: str = "") -> str:
    """Returns the command's standard output."""
    argv = [str(word) for word in words]
    try:
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    except subprocess.TimeoutExpired:
        raise LabError(f"`{' '.join(argv)}` did not finish within {PATIENCE_SECONDS} s") from None
    if done.returncode != 0:
        raise LabError(f"`{' '.join(argv)}` exited with {done.returncode}: {(done.stderr or done.stdout).strip()}")
    return done.stdout


def start(words: Words, log: Path) -> subprocess.Popen[bytes]:
    """Standard input is a pipe that stays open, because the VDE tools exit at end of input."""
    with log.open("ab") as output:
        return subprocess.Popen([str(word) for word in words], stdin=subprocess.PIPE, stdout=output, stderr=output)


def kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait(PATIENCE_SECONDS)
    if process.stdin:
        process.stdin.close()


@contextmanager
def running(words: Words, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    process = start(words, log)
    try:
        yield process
    finally:
        kill(process)


def run_until_accepted(words: Words) -> str:
    """Repeats a command that a cluster may refuse while it elects a leader."""
    refusals: list[LabError] = []
    outputs: list[str] = []

    def attempt() -> bool:
        try:
            outputs.append(run(words))
        except LabError as error:
            refusals.append(error)
        return bool(outputs)

    try:
        processes.wait_until("the command", attempt, PATIENCE_SECONDS, pause=0.5)
    except TimeoutError:
        raise refusals[-1] from None
    return outputs[0]


def tail(log: Path, lines: int = 5) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-lines:])
