"""Builds and mounts the file system that loses power (powerloss/lossyfs.c)."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from lib import processes

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]

MOUNT_SECONDS = 60  # for mounting, and for unmounting


class Unusable(Exception):
    """Why the file system cannot be used on this machine."""


def build():
    """Compiles lossyfs when its source is newer than the program; returns the program's path."""
    source = HERE / "powerloss" / "lossyfs.c"
    program = ROOT / ".build" / "lossyfs"
    if program.exists() and program.stat().st_mtime > source.stat().st_mtime:
        return program
    if not shutil.which("cc") or not shutil.which("pkg-config"):
        raise Unusable("no C compiler or pkg-config (packages gcc, libc6-dev, pkg-config)")
    flags = subprocess.run(["pkg-config", "--cflags", "--libs", "fuse3"], capture_output=True,
                           text=True, timeout=30)
    if flags.returncode:
        raise Unusable("libfuse3 is not installed (package libfuse3-dev)")
    program.parent.mkdir(exist_ok=True)
    # Tests that run side by side must not start a program that is half written.
    built = program.with_name(f"lossyfs.{os.getpid()}")
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-Werror", "-std=gnu11", "-o", built, source,
                    *flags.stdout.split()], check=True, timeout=120)
    built.replace(program)
    return program


class Disk:
    """A directory on which the power can fail."""

    def __init__(self, folder):
        self.folder = Path(folder)
        self.state = self.folder / "state"
        self.mount_point = self.folder / "mount"
        self.log = self.folder / "lossyfs.log"
        for path in (self.state, self.mount_point):
            path.mkdir(parents=True, exist_ok=True)
        self.process = None

    def mount(self, seed, lie_about_sync=False, sync_delay_us=0, sync_names_too=False):
        words = [build(), "--state", self.state, "--mount", self.mount_point, "--seed", seed,
                 "--sync-delay-us", sync_delay_us]
        if lie_about_sync:
            words.append("--lie-about-sync")
        if sync_names_too:
            words.append("--sync-names-too")
        self.process = processes.start_owned(words, self.log, last_signal=signal.SIGTERM)
        processes.wait_until("mount", lambda: self.is_mounted() or self.process.poll() is not None,
                             MOUNT_SECONDS)
        if self.process.poll() is not None:
            raise Unusable(f"lossyfs did not mount: {self.log.read_text().strip()[-300:]}")

    def is_mounted(self):
        """Asks the kernel: stat(2) on the mount point would block while lossyfs does not respond."""
        path = os.path.join(os.path.realpath(self.folder), self.mount_point.name)
        mounts = Path("/proc/mounts").read_text().splitlines()
        return any(line.split()[1] == path.replace(" ", r"\040") for line in mounts)

    def cut_power(self):
        """From now on every operation fails. Kill the programs, then `unmount`."""
        self.process.send_signal(signal.SIGUSR1)

    def lie_about_sync(self):
        """From now on syncs are acknowledged and nothing becomes durable: a power loss takes
        everything that was written since."""
        self.process.send_signal(signal.SIGUSR2)

    def unmount(self):
        """Unmounts and leaves in `state` what survived; says what that was."""
        deadline = time.monotonic() + MOUNT_SECONDS
        # Repeated, because libfuse misses a signal that arrives just before it blocks in read(2).
        while self.process.poll() is None:
            if time.monotonic() > deadline:
                raise TimeoutError(f"lossyfs did not unmount within {MOUNT_SECONDS} s")
            self.process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(1)
        self.process = None
        return self.log.read_text().splitlines()[-1]

    def detach(self):
        """Takes the mount down whatever state it is in."""
        if self.process is not None:
            processes.end(self.process)
        if self.is_mounted():
            subprocess.run(["fusermount3", "-u", "-z", self.mount_point], timeout=30, check=False)


def why_unusable():
    """None when lossyfs mounts here, else the reason that it does not."""
    if not os.path.exists("/dev/fuse"):
        return "there is no /dev/fuse"
    with tempfile.TemporaryDirectory() as folder:
        disk = Disk(folder)
        try:
            disk.mount(seed=0)
            disk.unmount()
        except Unusable as reason:
            return str(reason)
        finally:
            disk.detach()
    return None
