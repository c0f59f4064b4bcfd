"""Progress lines with the time since the start, and a reminder while a step is silent."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

SILENT_SECONDS_MAX = 50.0

_began = _printed = time.monotonic()
_step = "starting"


def say(step: str) -> None:
    global _step
    _step = step
    _print(step)


def _print(text: str) -> None:
    global _printed
    _printed = time.monotonic()
    # One write, so that the lines of two threads cannot mix.
    print(f"[{_printed - _began:4.0f} s] {text}\n", end="", flush=True)


@contextmanager
def reminders() -> Iterator[None]:
    """Repeats the last step after each `SILENT_SECONDS_MAX` without a line."""
    ended = threading.Event()

    def remind() -> None:
        while not ended.wait(_printed + SILENT_SECONDS_MAX - time.monotonic()):
            if time.monotonic() - _printed >= SILENT_SECONDS_MAX:
                _print(f"Still running; last step: {_step}")

    thread = threading.Thread(target=remind, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
