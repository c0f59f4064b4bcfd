"""What the drill, the recovery tests and the benchmark share: keys, and waiting for the archive."""

import json
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from . import processes
from .cluster import ClusterError, LocalCluster
from .spinectl import Spinectl


def now() -> str:
    """In the form that `spinectl` prints, so that times compare as text."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def seconds_between(earlier: str, later: str) -> float:
    return (datetime.fromisoformat(later) - datetime.fromisoformat(earlier)).total_seconds()


def make_identity(path: Path) -> str:
    """Writes an age identity and returns its recipient."""
    subprocess.run(["age-keygen", "-o", path], check=True, capture_output=True)
    return subprocess.run(["age-keygen", "-y", path], check=True, capture_output=True, text=True).stdout.strip()


def make_signing_key(path: Path) -> None:
    subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", path], check=True, capture_output=True)


def endpoints(cluster: LocalCluster) -> list[str]:
    return ["--endpoints", ",".join(cluster.endpoints)]


def wait_archived(ctl: Spinectl, cluster: LocalCluster, seconds: float = 180) -> Any:
    """Until the repository has every write acknowledged so far. Returns the status."""
    moment = now()
    last: list[Any] = [None]

    def is_archived() -> bool:
        result = ctl.run("backup", "status", *endpoints(cluster), "--output", "json")
        last[0] = status = json.loads(result.stdout) if result.returncode == 0 else {"error": result.stderr}
        # A member that is not the archiver knows the time to within a second.
        return "alarm" not in status and seconds_between(moment, status.get("archived_through", moment)) > 1

    try:
        processes.wait_until("the archive", is_archived, seconds, pause=0.3)
    except TimeoutError:
        raise ClusterError(f"the archive has not reached {moment} after {seconds} s: {last[0]}") from None
    return last[0]
