"""Adds the servers' logs to the report of a failure, and gives `Cluster/run test` the tally and the skips."""

import faulthandler
import os
import signal
from collections import Counter

import pytest
from lib import processes

from Harness import checks

LOGS_SHOWN, LINES_SHOWN = 8, 25

tally = Counter()
failures, skips = [], []


def pytest_sessionstart():
    def leave(number, _frame):
        faulthandler.dump_traceback(terminal)
        pytest.exit(f"ended by {signal.Signals(number).name}", 128 + number)

    terminal = os.dup(2)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, leave)


def log_sections():
    """The end of the logs that were written last."""
    logs = sorted((log for log in processes.logs() if log.is_file()), key=lambda log: log.stat().st_mtime)
    for log in sorted(logs[-LOGS_SHOWN:]):
        if lines := log.read_text(errors="replace").splitlines()[-LINES_SHOWN:]:
            yield f"end of {log}", "\n".join(line[:400] for line in lines)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed:
        notes = getattr(call.excinfo.value, "__notes__", []) if call.excinfo else []
        cause = " ".join(call.excinfo.exconly().split())[:600] if call.excinfo else report.longreprtext
        failures.append(f"FAILED  {item.nodeid} {' '.join(notes[:1])}\n        {cause}")
        report.sections += log_sections()
    elif report.skipped:
        checks.skipped.append(report.longrepr[2].removeprefix("Skipped: "))
    # A test without named checks is one check.
    tally["passed"] += len(checks.passed) or (report.passed and call.when == "call")
    skips.extend(f"skipped {item.nodeid}: {why}" for why in checks.skipped)
    checks.passed.clear()
    checks.skipped.clear()


def pytest_collectreport(report):
    if report.failed:
        failures.append(f"FAILED  {report.nodeid} cannot be imported")
    elif report.skipped:
        skips.append(f"skipped {report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}")


def pytest_deselected(items):
    tally["long"] += sum(1 for item in items if item.get_closest_marker("full"))


def append(variable, lines):
    if os.environ.get(variable):
        with open(os.environ[variable], "a") as file:
            file.write("".join(f"{line}\n" for line in lines))


def pytest_terminal_summary(terminalreporter):
    for line in skips:
        terminalreporter.line(line)
    terminalreporter.line(f"checks: {tally['passed']} passed, {len(failures)} failed, {len(skips)} skipped")
    append("SPINE_TALLY", [f"{tally['passed']} {len(failures)} {len(skips)} {tally['long']}"])
    append("SPINE_FAILURES", failures)
    append("SPINE_SKIPS", skips)
