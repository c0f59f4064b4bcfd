"""Where figures go: JSON lines that each say how they came about, and tables."""

import hashlib
import json
import os
import platform
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .stores import ETCD

ROOT = Path(__file__).resolve().parent.parent.parent
MEMORY_FILE_SYSTEMS = {"tmpfs", "ramfs"}


class Results:
    """One run's figures. Each line of the file stands for itself: it names the machine, the commit, the
    version of etcd and the command."""

    # Of a core: above it figures are called provisional.
    OTHERS_MAX = 0.2

    def __init__(self, suite, file, folder):
        self.suite = suite
        self.context = {
            "commit": commit(), "etcd": etcd_version(), "command": command_line(),
            "machine": machine(folder)}
        self.others = []
        self.failures = []
        self.excused = 0
        file.parent.mkdir(parents=True, exist_ok=True)
        self.path = file
        self.file = open(file, "a")

    def add(self, case, **figures):
        line = {"suite": self.suite, "case": case, "time": time.strftime("%FT%TZ", time.gmtime()),
                **figures, **self.context}
        self.write(line)
        return line

    def write(self, line):
        self.others.append(line.get("cores_used_by_others", 0))
        self.file.write(json.dumps(line) + "\n")
        self.file.flush()

    def take_over(self, line):
        """To report a line of an earlier run instead of what would be measured here."""
        self.context = {name: line[name] for name in self.context}
        self.others.append(line.get("cores_used_by_others", 0))

    def failed(self, what, is_excused=False):
        """Goes into the file, too: nobody is to miss it in a later report. An excused failure does not fail the run."""
        print(f"FAILED: {what}", flush=True)
        self.failures.append(what)
        self.excused += is_excused
        self.add("failed", failure=what)

    def print_context(self):
        about = self.context["machine"]
        print(f"`{self.context['command']}`, commit {self.context['commit']}, "
              f"{self.context['etcd']}; {about['processor']}, {about['cores']} cores, "
              f"{about['memory_gib']} GiB, Linux {about['kernel']}, {about['file_system']} on "
              f"{about['device']}.")
        if max(self.others, default=0) > self.OTHERS_MAX:
            print(f"**Provisional**: other work used the machine, up to {max(self.others):.1f} cores.")
        for failure in self.failures:
            print(f"**Failed**, and left out: {failure}")
        print()


def commit():
    answer = subprocess.run(["git", "-C", ROOT, "describe", "--always", "--dirty"],
                            capture_output=True, text=True)
    return answer.stdout.strip() or "unknown"


def programs_digest(binaries: Path) -> str:
    return hashlib.sha256(b"".join((binaries / name).read_bytes() for name in ("spined", "spinectl"))).hexdigest()[:16]


def etcd_version():
    try:
        answer = subprocess.run([ETCD, "--version"], capture_output=True, text=True)
    except FileNotFoundError:
        return "no etcd"
    return answer.stdout.splitlines()[0].replace(" Version:", "")


def command_line():
    """As it is to be typed again."""
    words = [word for word in os.environ.get("SPINE_BENCH_COMMAND", "").split("\n") if word]
    return shlex.join(words or sys.argv)


def machine(folder):
    """What the figures depend on. `folder` is where the servers' data is."""
    folder.mkdir(parents=True, exist_ok=True)
    processor = next((line.split(":")[1].strip()
                      for line in Path("/proc/cpuinfo").read_text().splitlines()
                      if line.startswith("model name")), platform.machine())
    total = int(Path("/proc/meminfo").read_text().split()[1])
    device, kind = file_system(folder)
    return {"processor": processor, "cores": os.cpu_count(), "memory_gib": round(total / 2**20),
            "kernel": platform.release(), "device": device, "file_system": kind}


def file_system(folder):
    """The device and kind of the file system that a folder is on."""
    found = ("", "?", "?")
    for line in Path("/proc/self/mounts").read_text().splitlines():
        device, place, kind = line.split()[:3]
        inside = str(folder.resolve()).startswith(place.rstrip("/") + "/")
        if inside and len(place) >= len(found[0]):
            found = (place, device, kind)
    return found[1:]


def refuse_memory(folder):
    """Syncs cost nothing in memory: figures from there would say nothing."""
    kind = file_system(folder)[1]
    if kind in MEMORY_FILE_SYSTEMS:
        sys.exit(f"Cluster/run bench: {folder} is in memory ({kind}): choose a --dir on a disk")


@contextmanager
def own_folder(parent: Path) -> Iterator[Path]:
    """A new folder, in which a suite may delete anything. It stays if the suite leaves files, such as logs."""
    parent.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix="run-", dir=parent))
    # PostgreSQL runs as another user.
    folder.chmod(0o755)
    try:
        yield folder
    finally:
        if folder.exists() and not any(folder.iterdir()):
            folder.rmdir()


def table(head, rows):
    """Markdown that also reads well as it is. Numbers stand to the right."""
    texts = [[cell if isinstance(cell, str) else text_of(cell) for cell in row] for row in rows]
    widths = [max(len(row[i]) for row in [head, *texts]) for i in range(len(head))]
    right = [all(not isinstance(row[i], str) for row in rows) for i in range(len(head))]

    def line(cells):
        return "| " + " | ".join(cell.rjust(width) if is_right else cell.ljust(width)
                                 for cell, width, is_right in zip(cells, widths, right)) + " |"

    print(line(head))
    print("|" + "|".join("-" * (width + 1) + (":" if is_right else "-")
                         for width, is_right in zip(widths, right)) + "|")
    for row in texts:
        print(line(row))
    print(flush=True)


def text_of(value):
    if value is None:
        return "-"
    if isinstance(value, int) or value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def ratio(ours: float, baseline: float) -> float | None:
    """None if the baseline used less CPU than the kernel's clock tick."""
    return ours / baseline if baseline else None


def print_bars(bars):
    """bars: (what, measured ratio or None, "<=" or ">=", limit). Says of each whether it is met."""
    rows = []
    for what, ratio, sign, limit in bars:
        if ratio is None:
            verdict = "not measured in this run"
        else:
            met = ratio <= limit if sign == "<=" else ratio >= limit
            verdict = "met" if met else "NOT MET"
        rows.append([what, f"{sign} {limit:.2f}", "-" if ratio is None else f"{ratio:.2f}", verdict])
    table(["bar", "wanted", "measured", ""], rows)
