"""Delays and counts a server's reads of table files. slow_disk.c has the model."""

import mmap
import subprocess
from pathlib import Path

DELAY_NS, READS, BYTES, IN_FLIGHT, PEAK_IN_FLIGHT = FIELDS = range(5)


class SlowDisk:
    """All processes that it wraps share its delay and its counts."""

    def __init__(self, folder: Path, seconds: float = 0.001) -> None:
        self.folder = folder.resolve() / "slow-disk"
        self.folder.mkdir(parents=True, exist_ok=True)
        subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", self.folder / "slow_disk.so", Path(__file__).with_suffix(".c")],
                       check=True, timeout=120)
        with (self.folder / "counts").open("w+b") as file:
            file.truncate(8 * len(FIELDS))
            self.fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.delay(seconds)

    def wrap(self, _node: object = None) -> list[str]:
        """The words before a command line, whose paths must be absolute."""
        # LD_PRELOAD splits at spaces and colons, so it gets a name without the directory.
        return ["env", f"--chdir={self.folder}", "LD_PRELOAD=./slow_disk.so", f"SLOW_DISK_FILE={self.folder / 'counts'}"]

    def delay(self, seconds: float) -> None:
        self.fields[DELAY_NS] = round(seconds * 1e9)

    @property
    def reads(self) -> int:
        return self.fields[READS]

    @property
    def bytes(self) -> int:
        return self.fields[BYTES]

    def take_peak(self) -> int:
        """The most reads in flight since the previous call."""
        peak, self.fields[PEAK_IN_FLIGHT] = self.fields[PEAK_IN_FLIGHT], 0
        return peak

    def forget_in_flight(self) -> None:
        """For when all processes have ended, perhaps within a read."""
        self.fields[IN_FLIGHT] = 0
