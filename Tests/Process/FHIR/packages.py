"""Other projects' packages from PyPI, for tests."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

DOWNLOADS = Path(__file__).resolve().parents[3] / ".build" / "downloads"
INSTALL_SECONDS = 180


def require_packages(*requirements: str) -> Path:
    """Installs them once, and returns their folder. If that fails, the test fails in CI and is skipped elsewhere."""
    packages = DOWNLOADS / "-".join(requirements).replace("==", "-")
    if not packages.is_dir() and (reason := _install(requirements, packages)):
        (pytest.fail if os.environ.get("SPINE_CI") else pytest.skip)(f"cannot install {' and '.join(requirements)}: {reason}")
    return packages


def _install(requirements: tuple[str, ...], packages: Path) -> str | None:
    DOWNLOADS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=DOWNLOADS) as folder:
        target = Path(folder) / "packages"
        try:
            result = subprocess.run(
                [sys.executable, "-m", "pip", "install", "--quiet", "--only-binary=:all:", "--retries", "1",
                 "--timeout", "20", "--target", target, *requirements],
                capture_output=True, text=True, timeout=INSTALL_SECONDS, stdin=subprocess.DEVNULL, check=False)
        except subprocess.TimeoutExpired:
            return f"pip did not finish within {INSTALL_SECONDS} s"
        if result.returncode:
            return f"pip failed: {result.stderr.strip()[-300:]}"
        shutil.move(target, packages)
    return None
