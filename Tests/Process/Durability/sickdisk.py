"""Disks that look full, hang or are slow, without root. sickdisk.c has the fault model."""

import os
import struct
import subprocess
import urllib.error
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from lib.cluster import LocalCluster, Node

FULL, LOW, HUNG, NOT_COMPACTING, WELL = b"f", b"l", b"h", b"c", b"-"


class SickDisks:
    SOURCES: tuple[str, ...] = ("sickdisk.c",)

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "sick-disks"
        self.folder.mkdir()
        sources = [Path(__file__).with_name(name) for name in self.SOURCES]
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", self.folder / "sickdisk.so", *sources], check=True, timeout=120)

    def wrap(self, node: Node) -> list[str]:
        """The words before the server's command line."""
        if not (file := self.folder / node.name).exists():
            file.write_bytes(WELL)
        # LD_PRELOAD splits at spaces and colons, so it gets a name without the directory.
        return ["env", f"--chdir={self.folder}", "LD_PRELOAD=./sickdisk.so", f"SICK_DISK_FILE={file}"]

    def making(self, node: Node, state: bytes) -> AbstractContextManager[None]:
        return self._setting(node, 0, state, WELL)

    def slow_disk(self, node: Node, seconds: float) -> AbstractContextManager[None]:
        """Each sync takes this much longer."""
        return self._setting(node, 4, struct.pack("I", round(seconds * 1000)), bytes(4))

    @contextmanager
    def _setting(self, node: Node, offset: int, during: bytes, after: bytes) -> Iterator[None]:
        with open(self.folder / node.name, "r+b", buffering=0) as file:
            os.pwrite(file.fileno(), during, offset)
            try:
                yield
            finally:
                os.pwrite(file.fileno(), after, offset)


def readiness(cluster: LocalCluster, node: Node, check: str = "") -> str:
    """The text of `/readyz` or of one of its checks: `ok`, or why not."""
    try:
        return cluster.get(f"{node.client}/readyz/{check}".removesuffix("/"), 30).decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError as error:
        return str(error)
