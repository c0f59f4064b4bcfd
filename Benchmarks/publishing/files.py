"""Replaces several files together."""

import os
import signal
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

INTERRUPTIONS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}


def write_all(texts: Mapping[Path, str]) -> None:
    """After an error or an interruption, either all files are new or none is. Only a crash between two renames mixes them."""
    with ExitStack() as stack:
        stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, INTERRUPTIONS))

        def staged(path: Path, suffix: str, content: bytes) -> Path:
            copy = path.with_name(f".{path.name}.{suffix}")
            with copy.open("wb") as file:
                stack.callback(copy.unlink, missing_ok=True)
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            return copy

        for path in texts:
            path.parent.mkdir(parents=True, exist_ok=True)
        old = {path: staged(path, "old", path.read_bytes()) for path in texts if path.exists()}
        new = {path: staged(path, "new", text.encode()) for path, text in texts.items()}
        replaced = []
        try:
            for path, copy in new.items():
                copy.replace(path)
                replaced.append(path)
        except OSError:
            for path in replaced:
                if path in old:
                    old[path].replace(path)
                else:
                    path.unlink()
            raise
