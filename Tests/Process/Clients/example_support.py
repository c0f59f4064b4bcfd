"""Builds the packages of docs/examples as a user would: against this repository by git URL.

All examples take turns in one directory, .build/examples/package, so that their dependencies compile only once.
"""

import fcntl
import os
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

from Harness import ROOT

WORKSPACE = ROOT / ".build/examples"
REPOSITORY = WORKSPACE / "spine-record-store"
PACKAGE = WORKSPACE / "package"
BUILD_SECONDS = 1100


def run(*words, **options):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, check=False,
                          **{"timeout": 120} | options)


def ok(*words, **options):
    result = run(*words, **options)
    assert result.returncode == 0, f"{words}: {(result.stdout + result.stderr)[-3000:]}"
    return result.stdout


def can_hide_rocksdb():
    return run("unshare", "--mount", "true").returncode == 0


def without_rocksdb(layer):
    """A command prefix. Its mount namespace has a read-only overlay on /usr with a whiteout for each RocksDB file."""
    patterns = ("include/rocksdb", "lib/librocksdb*", "lib/*/librocksdb*", "lib/pkgconfig/rocksdb.pc",
                "lib/*/pkgconfig/rocksdb.pc")
    layer.mkdir()
    for path in (path for base in ("", "local/") for pattern in patterns for path in Path("/usr").glob(base + pattern)):
        whiteout = layer / path.relative_to("/usr")
        whiteout.parent.mkdir(parents=True, exist_ok=True)
        ok("mknod", whiteout, "c", 0, 0)
    return ["unshare", "--mount", "sh", "-c", 'mount -t overlay overlay -o "lowerdir=$0:/usr" /usr && exec "$@"', layer]


def replace_contents(folder, sources, keep):
    """Makes `folder` hold copies of `sources`, with their modification times, and its own entries in `keep`."""
    folder.mkdir(parents=True, exist_ok=True)
    for path in (path for path in folder.iterdir() if path.name not in keep):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    for path in (path for path in sources if path.name not in keep):
        if path.is_dir():
            shutil.copytree(path, folder / path.name)
        else:
            shutil.copy2(path, folder)


def publish():
    """Commits the working tree to REPOSITORY, so that uncommitted changes are tested too."""
    replace_contents(REPOSITORY, [ROOT / name for name in ("Sources", "Tests", "Benchmarks", "Plugins", "Package.swift")], {".git"})
    git = ["git", "-C", REPOSITORY, "-c", "user.name=test", "-c", "user.email=test@example.org"]
    ok(*git, "init", "--quiet", "--initial-branch", "main")
    ok(*git, "add", "--all", ".", ":!*.pyc")
    if ok(*git, "status", "--porcelain", "--untracked-files=no"):
        ok(*git, "commit", "--quiet", "--no-gpg-sign", "--message", "Publish")


def head(repository):
    return ok("git", "-C", repository, "rev-parse", "HEAD")


def swift(prefix, *words, **variables):
    """Runs a SwiftPM command in PACKAGE, behind the command `prefix`."""
    environment = {name: value for name, value in os.environ.items() if name not in ("SPINE_PART", "SPINE_TESTS")}
    return run(*prefix, "swift", *words, cwd=PACKAGE, timeout=BUILD_SECONDS,
               env=environment | variables | {"SPINE_PACKAGE_URL": REPOSITORY.as_uri()})


@contextmanager
def staged(example):
    """Puts an example into PACKAGE, depending on the current working tree, and keeps other tests out of it."""
    WORKSPACE.mkdir(parents=True, exist_ok=True)
    with open(WORKSPACE / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        publish()
        replace_contents(PACKAGE, example.iterdir(), {".build", "Package.resolved"})
        # SwiftPM keeps a branch dependency at the commit that it first resolved.
        checkout = PACKAGE / ".build/checkouts/spine-record-store"
        if not checkout.exists() or head(checkout) != head(REPOSITORY):
            update = swift([], "package", "update")
            assert update.returncode == 0, update.stderr[-3000:]
        assert head(checkout) == head(REPOSITORY), f"{checkout} is out of date: delete {WORKSPACE}"
        yield
