"""Retries, and threads whose errors reach their caller."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

from . import timing
from .connections import Unavailable
from .timing import RETRY_SECONDS

Result = TypeVar("Result")


class Failure(Exception):
    """The cluster has broken a promise."""


def eventually(what: str, attempt: Callable[[], Result], pause: float = RETRY_SECONDS) -> Result:
    """Repeats `attempt` while it raises `Unavailable`."""
    deadline = time.monotonic() + timing.PATIENCE_SECONDS
    while True:
        try:
            return attempt()
        except Unavailable as error:
            if time.monotonic() > deadline:
                raise Failure(f"{what}: not within {timing.PATIENCE_SECONDS} s: {error}") from None
        time.sleep(pause)


def require(condition: object, otherwise: object) -> None:
    """For an attempt of `eventually`."""
    if not condition:
        raise Unavailable(str(otherwise))


def in_background(work: Callable[[], Result]) -> Future[Result]:
    """Unlike an executor's thread, this one does not delay the exit after a failure."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001 (`result` raises it)
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def concurrently(*tasks: Callable[[], object]) -> None:
    for future in [in_background(task) for task in tasks]:
        future.result()
