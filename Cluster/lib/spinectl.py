"""Runs `spinectl`."""

import json
import os
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from .cluster import ClusterError

# Only bounds a hang: benchmarks restore for many minutes.
SECONDS = 3600
# Only unoptimised Swift code refers to this library.
UNOPTIMISED_LIBRARY = b"SwiftOnoneSupport"


class Spinectl:
    """`options` gives the words that follow each command, such as the endpoints of the members that run now."""

    def __init__(self, binaries: Path, environment: dict[str, str] | None = None,
                 options: Callable[[], Sequence[object]] = tuple) -> None:
        self.program = binaries / "spinectl"
        self.environment = environment or {}
        self.options = options

    def command(self, *words: object) -> list[str]:
        return [str(word) for word in (self.program, *words, *self.options())]

    def run(self, *words: object, code: int | None = None, stdin: str = "",
            seconds: float = SECONDS) -> subprocess.CompletedProcess[str]:
        """With `code`, any other exit code is an error."""
        result = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=seconds, input=stdin,
                                env=os.environ | self.environment, check=False)
        if code is not None and result.returncode != code:
            raise unexpected(result, f"exit with {code}")
        return result

    def ok(self, *words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return self.run(*words, code=0, stdin=stdin)

    def json(self, *words: object) -> Any:
        return json.loads(self.ok(*words, "--output", "json").stdout)

    def fails(self, *words: object, saying: str = "") -> str:
        """All that a command prints which must fail in an orderly way."""
        result = self.run(*words)
        if result.returncode not in (1, 64) or saying not in result.stdout + result.stderr:
            raise unexpected(result, f"fail, saying {saying!r}" if saying else "fail")
        return result.stdout + result.stderr


def is_unoptimised(binaries: Path) -> bool:
    """Whether these programs are a quick or a debug build. The release build's `spinectl` is unoptimised too."""
    return UNOPTIMISED_LIBRARY in (binaries / "spined").read_bytes()


def unexpected(result: subprocess.CompletedProcess[str], wanted: str) -> ClusterError:
    return ClusterError(f"spinectl {' '.join(result.args[1:])} should {wanted}, and exited with {result.returncode}: "
                        f"{result.stdout[-1500:]}{result.stderr[-1500:]}")
