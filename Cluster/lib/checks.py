"""Checks of a script, one line each, and their tally."""

import json
import operator
import os
import sys
import time
import traceback
from contextlib import contextmanager

from . import watchdog

# The limit of one check in `Cluster/run test`. A script that is run alone may be asked for any amount of work.
CHECK_SECONDS = 600
COMPARISONS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def timing(name: str, measured: float, comparison: str, limit: float) -> None:
    """Prints a figure that depends on the machine's speed. Never fails a test.

    With SPINE_TIMINGS set, also appends the figure to that file as a line of JSON:
    `Cluster/run bench timing` enforces the limit. `name` ends with the unit.
    """
    met = COMPARISONS[comparison](measured, limit)
    print(f"timing  {name}: {measured:.4g} (limit {comparison} {limit:g}{'' if met else ', not met'})", flush=True)
    if os.environ.get("SPINE_TIMINGS"):
        figure = {"name": name, "measured": measured, "comparison": comparison, "limit": limit, "met": met}
        with open(os.environ["SPINE_TIMINGS"], "a") as file:
            file.write(json.dumps(figure) + "\n")


class Checks:
    """Counts what passed, failed and was skipped.

    With SPINE_TALLY set, `finish` appends "passed failed skipped" to that file, which
    `Cluster/run test` adds up. With SPINE_FAILURES set, each failure is also appended to that file.
    """

    def __init__(self, title):
        self.title = title
        self.passed = self.failed = self.skipped = 0
        self.began = time.monotonic()

    def ok(self, name):
        self.passed += 1
        print(f"ok      {name}", flush=True)

    def fail(self, name, why):
        self.failed += 1
        print(f"FAILED  {name}\n        " + str(why).replace("\n", "\n        "), flush=True)
        if os.environ.get("SPINE_FAILURES"):
            with open(os.environ["SPINE_FAILURES"], "a") as file:
                file.write(f"FAILED  {self.title}: {name}\n        {' '.join(str(why).split())[-600:]}\n")

    def skip(self, name, why, count=1):
        self.skipped += count
        print(f"skipped {name}: {why}", flush=True)

    def expect(self, name, condition, why="not so"):
        if condition:
            self.ok(name)
        else:
            self.fail(name, why)
        return bool(condition)

    @contextmanager
    def check(self, name):
        """A check that fails when its block raises or, in the test run, exceeds CHECK_SECONDS."""
        try:
            with watchdog.limit(CHECK_SECONDS if os.environ.get("SPINE_TALLY") else None):
                yield
        except watchdog.Expired as error:
            self.fail(name, error)
        except AssertionError as error:
            self.fail(name, str(error) or traceback.format_exc())
        except Exception:
            self.fail(name, traceback.format_exc())
        else:
            self.ok(name)

    def finish(self):
        """Prints the tally and ends the script; 1 when anything failed."""
        if self.passed + self.failed + self.skipped == 0:
            self.fail(self.title, "no check ran")
        print(f"{self.title}: {self.passed} passed, {self.failed} failed, {self.skipped} skipped "
              f"in {time.monotonic() - self.began:.0f} s", flush=True)
        if os.environ.get("SPINE_TALLY"):
            with open(os.environ["SPINE_TALLY"], "a") as file:
                file.write(f"{self.passed} {self.failed} {self.skipped}\n")
        sys.exit(1 if self.failed else 0)
