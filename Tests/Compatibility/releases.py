"""The releases that this build stays compatible with, oldest first."""

from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent


class Release(NamedTuple):
    version: str
    commit: str
    level: int

    @property
    def folder(self) -> Path:
        return HERE / self.commit


RELEASES = {version: Release(version, commit, int(level))
            for version, commit, level in map(str.split, (HERE.parents[1] / "Cluster/releases.txt").read_text().splitlines())}
# `ClusterLevel.latest` of this build.
LATEST_LEVEL = 6
NEWEST = list(RELEASES.values())[-1]
