"""Confines the lab to new network, mount and PID namespaces, and owns its directory.

The kernel kills every process of a PID namespace when its first process dies, and then frees the links, rules and
mounts. So nothing depends on clean-up code, which kill -9 would skip.
"""

import fcntl
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType

from . import commands
from .commands import LabError

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
MARKER = ".spine-lab"
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
TOOL_PACKAGES = {
    "unshare": "util-linux", "nsenter": "util-linux", "setpriv": "util-linux", "mount": "mount", "ip": "iproute2",
    "nft": "nftables", "vde_switch": "vde-switch", "wirefilter": "vde-wirefilter", "ping": "iputils-ping",
    "strace": "strace", "gcc": "gcc", "dpkg-deb": "dpkg", "etcd": "etcd-server", "etcdctl": "etcd-client"}


def require_root() -> None:
    if os.geteuid() != 0:
        raise LabError("creating network namespaces needs root: run the lab with sudo")


def require_tools(extra: Sequence[str]) -> None:
    tools = dict.fromkeys(["unshare", "nsenter", "setpriv", "mount", "ip", *extra])
    if missing := [tool for tool in tools if not shutil.which(tool)]:
        packages = " ".join(dict.fromkeys(TOOL_PACKAGES[tool] for tool in missing))
        raise LabError(f"not in PATH: {', '.join(missing)}. Run: apt-get install --no-install-recommends {packages}")
    try:
        commands.run([*UNSHARE, "true"])
    except LabError as error:
        raise LabError(f"cannot create namespaces; a container needs --privileged. {error}") from None


def check_directory(folder: Path) -> None:
    if folder.is_relative_to("/run"):
        raise LabError(f"--dir {folder} is under /run, which the lab hides with a mount of its own")
    if folder.exists() and not (folder.is_dir() and ((folder / MARKER).exists() or not any(folder.iterdir()))):
        raise LabError(f"--dir {folder} is neither an empty directory nor one of an earlier lab")


@contextmanager
def claimed(folder: Path) -> Iterator[None]:
    """Locks the directory and deletes the files of an earlier run."""
    check_directory(folder)
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / MARKER).open("w") as marker:
        try:
            fcntl.flock(marker, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise LabError(f"another lab is running in {folder}: choose another --dir") from None
        for path in folder.iterdir():
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            elif path.name != MARKER:
                path.unlink()
        yield


def run_confined(arguments: Sequence[str], seconds: float) -> int:
    """Runs Python as the first process of the namespaces. Returns its exit code, or 128 plus a stop signal."""
    # Proxy settings would divert etcd's peer traffic, and the others would reconfigure the servers and their tools.
    environment = {name: value for name, value in os.environ.items()
                   if not name.lower().endswith("_proxy") and not name.startswith(("ETCD", "SPINE", "NOTIFY_SOCKET"))}
    received: list[int] = []
    for number in STOP_SIGNALS:
        signal.signal(number, lambda number, _frame: received.append(number))
    child = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *UNSHARE, sys.executable, "-B", "-u", *arguments],
                             stdin=subprocess.DEVNULL, env=environment, start_new_session=True)
    for _ in range(round(seconds * 10)):
        with suppress(subprocess.TimeoutExpired):
            return child.wait(0.1)
        if received:
            break
    # unshare ignores SIGTERM, and exits once the namespace is empty.
    os.killpg(child.pid, signal.SIGTERM)
    try:
        child.wait(10)
    except subprocess.TimeoutExpired:
        commands.kill(child)
    if not received:
        raise LabError(f"stopped at the time limit of {seconds:.0f} s")
    return 128 + received[0]


def enter() -> None:
    """The first step inside the namespaces."""
    def leave(number: int, _frame: FrameType | None) -> None:
        os._exit(128 + number)

    if os.getpid() != 1:
        raise LabError("--confined is internal: the lab would change this machine's network")
    signal.signal(signal.SIGTERM, leave)
    # For the sockets of the VDE tools.
    commands.run(["mount", "--no-mtab", "-t", "tmpfs", "lab", "/run"])
