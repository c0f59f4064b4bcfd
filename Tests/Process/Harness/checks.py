"""Named checks: the steps of a test that tells one story on one cluster."""

import os
import time
from contextlib import contextmanager

from lib import watchdog

# Only bounds a hang.
CHECK_SECONDS = 600
# Of the running test. The reporting plug-in empties them.
passed, skipped = [], []


@contextmanager
def check(name):
    """A failure in the block ends the test, and its report names the check."""
    began = time.monotonic()
    try:
        with watchdog.limit(CHECK_SECONDS):
            yield
    except watchdog.Expired as error:
        raise AssertionError(f"{name}: {error}") from error
    except Exception as error:
        error.add_note(f"in the check: {name}")
        raise
    passed.append(name)
    print(f"ok {time.monotonic() - began:5.1f} s  {name}", flush=True)


def skip_check(name, why):
    """Lists a check as skipped, and lets the test go on. `pytest.skip` skips a whole test."""
    skipped.append(f"{name}: {why}")


def is_full():
    """Whether this is a run with --full."""
    return bool(os.environ.get("SPINE_TEST_LARGE"))


def sized(short, full):
    """A number of rounds, records or seeds for this run."""
    return full if is_full() else short
