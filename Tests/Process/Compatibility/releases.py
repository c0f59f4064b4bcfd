"""The releases that this build stays compatible with, oldest first."""

from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]


class Release(NamedTuple):
    version: str
    commit: str
    level: int

    @property
    def folder(self) -> Path:
        return ROOT / "Tests/Fixtures" / self.commit


RELEASES = {version: Release(version, commit, int(level))
            for version, commit, level in map(str.split, (ROOT / "Cluster/releases.txt").read_text().splitlines())}
# `ClusterLevel.latest` of this build.
LATEST_LEVEL = 6
# Those whose programs must keep working. Of the others, only the stored data must.
WITH_BASELINES = {version: release for version, release in RELEASES.items() if release.level >= 5}
NEWEST = list(RELEASES.values())[-1]
