"""A time limit for a block of a script, including waits that have no timeout of their own."""

import faulthandler
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

EXIT_AFTER_SECONDS = 120


class Expired(BaseException):
    """Not an `Exception`, so that a retry loop in the block does not swallow it."""


@contextmanager
def limit(seconds: float | None, exit_after: float = EXIT_AFTER_SECONDS) -> Iterator[None]:
    """After `seconds`, prints the stack of every thread and raises `Expired` in the block.

    A block that is still running `exit_after` seconds later (in C code, or in its clean-up) ends the
    script with exit code 1. Does nothing with None, off the main thread, or inside another limit.
    """
    is_main = threading.current_thread() is threading.main_thread()
    if seconds is None or not is_main or signal.getitimer(signal.ITIMER_REAL)[0]:
        yield
        return

    def expire(_number: int, _frame: FrameType | None) -> None:
        sys.stdout.flush()
        faulthandler.dump_traceback()
        raise Expired(f"not finished within {seconds:g} s; the stacks of all threads are above")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    faulthandler.dump_traceback_later(seconds + exit_after, exit=True)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        faulthandler.cancel_dump_traceback_later()
        signal.signal(signal.SIGALRM, previous)
