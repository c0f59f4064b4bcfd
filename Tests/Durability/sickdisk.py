"""Disks that look full or hang, without root. sickdisk.c has the fault model."""

import subprocess
import urllib.error
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib.cluster import LocalCluster, Node

FULL, LOW, HUNG, NOT_COMPACTING, WELL = b"f", b"l", b"h", b"c", b"-"


class SickDisks:
    def __init__(self, folder: Path) -> None:
        self.folder = folder / "sick-disks"
        self.folder.mkdir()
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", self.folder / "sickdisk.so", Path(__file__).with_suffix(".c")], check=True, timeout=120)

    def wrap(self, node: Node) -> list[str]:
        """The words before the server's command line."""
        if not (file := self.folder / node.name).exists():
            file.write_bytes(WELL)
        # LD_PRELOAD splits at spaces and colons, so it gets a name without the directory.
        return ["env", f"--chdir={self.folder}", "LD_PRELOAD=./sickdisk.so", f"SICK_DISK_FILE={file}"]

    @contextmanager
    def making(self, node: Node, state: bytes) -> Iterator[None]:
        with open(self.folder / node.name, "r+b", buffering=0) as file:
            file.write(state)
            try:
                yield
            finally:
                file.seek(0)
                file.write(WELL)


def readiness(cluster: LocalCluster, node: Node, check: str = "") -> str:
    """The text of `/readyz` or of one of its checks: `ok`, or why not."""
    try:
        return cluster.get(f"{node.client}/readyz/{check}".removesuffix("/"), 30).decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError as error:
        return str(error)
