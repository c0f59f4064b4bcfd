"""Asks a program whether it accepts a command line, without running the command."""

import subprocess
from pathlib import Path

# ArgumentParser reports an unknown option last: after it has converted all values and validated the command.
SENTINEL = "--parse-only-sentinel"


def refusal(binaries: Path, line: list[str], folder: Path) -> str | None:
    """`line` begins with the program's name. The empty `folder` is the home and working directory."""
    assert "--" not in line, "the sentinel would be an argument, and the command would run"
    result = subprocess.run([binaries / line[0], *line[1:], SENTINEL], cwd=folder, env={"HOME": str(folder)},
                            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
    if result.returncode == 64 and f"Unknown option '{SENTINEL}'" in result.stderr:
        return None
    return result.stderr.partition("\n")[0] or f"exit code {result.returncode}"
