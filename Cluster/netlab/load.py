"""Starts the clients of all zones and follows the history that they record."""

import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from . import commands
from .commands import PATIENCE_SECONDS, LabError
from .network import Zone
from .operations import Operation

# Tens of election timeouts: only a cluster that is stuck needs this long.
PROGRESS_SECONDS = 40


class NoProgress(LabError):
    """A healthy majority acknowledged no write."""


class Load:
    def __init__(self, zones: Sequence[Zone], apis: Sequence[str], folder: Path) -> None:
        self.zones, self.apis, self.folder = zones, apis, folder
        self.operations: list[Operation] = []
        self.log = folder / "clients.log"
        self._clients: list[subprocess.Popen[bytes]] = []
        self._offsets = {folder / f"history-{zone.name}.jsonl": 0 for zone in zones}

    def start(self, certificates: Path, seed: int, rate: int, timeout: int, serializable: bool) -> None:
        for zone, output in zip(self.zones, self._offsets, strict=True):
            output.touch()
            self._clients.append(commands.start(zone.inside([
                "env", f"PYTHONPATH={Path(__file__).parent.parent}", sys.executable, "-B", "-m", "netlab.client",
                "--zone", zone.name, "--address", zone.address, "--apis", ",".join(self.apis), "--seed", seed,
                "--certificates", certificates, "--output", output, "--rate", rate, "--timeout", timeout,
                *(["--serializable"] if serializable else []),
            ]), self.log))

    def _read_new_operations(self) -> None:
        if any(client.poll() for client in self._clients):
            raise LabError(f"a client failed:\n{commands.tail(self.log)}")
        for path, offset in self._offsets.items():
            with path.open("rb") as file:
                file.seek(offset)
                lines = [line for line in file if line.endswith(b"\n")]
            self._offsets[path] += sum(map(len, lines))
            self.operations += [Operation.from_line(line.decode()) for line in lines]

    def wait_for_writes(self, when: str, in_every_zone: bool = False) -> None:
        """Waits until each API has acknowledged a write that was sent after this call."""
        began = time.monotonic()
        names = [zone.name for zone in self.zones] if in_every_zone else ["any zone"]
        while True:
            self._read_new_operations()
            recent = [operation for operation in self.operations if operation.invoked > began]
            served = {(operation.api, operation.zone if in_every_zone else "any zone")
                      for operation in recent if operation.is_acknowledged_write}
            missing = [f"{api} in {name}" for api in self.apis for name in names if (api, name) not in served]
            if not missing:
                return
            if time.monotonic() > began + PROGRESS_SECONDS:
                errors = sorted({operation.error for operation in recent if operation.error})
                raise NoProgress(f"no write was acknowledged for {PROGRESS_SECONDS} s {when}: {', '.join(missing)}; "
                                 f"errors: {errors[:5]}")
            time.sleep(0.1)

    def finish(self) -> None:
        """Lets the requests in flight complete, so that the history has all of them."""
        for client in self._clients:
            assert client.stdin
            client.stdin.close()
        for client in self._clients:
            client.wait(PATIENCE_SECONDS)
        self._read_new_operations()

    def kill(self) -> None:
        for client in self._clients:
            commands.kill(client)
