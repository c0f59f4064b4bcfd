"""Throwaway Debian roots, entered with chroot or booted with systemd-nspawn.

Mounts exist only in the namespaces of single commands, so a root can be deleted like any directory.
"""

import os
import platform
import re
import shlex
import signal
import subprocess
import textwrap
from contextlib import contextmanager
from pathlib import Path

from Harness import ROOT
from lib import processes

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
ENVIRONMENT |= {name: value for name, value in os.environ.items() if name == "http_proxy"}
BASH = ["bash", "-euo", "pipefail", "-c"]
SUITES = {"12": "bookworm", "13": "trixie"}
HOST = platform.freedesktop_os_release().get("VERSION_ID")


def run(*words, **options):
    """Both outputs of a command that must succeed."""
    result = subprocess.run(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, check=False, **{"timeout": 550, **options})
    assert result.returncode == 0, f"{str(words[-1])[:300]}\nexit {result.returncode}: {result.stdout[-2500:]}"
    return result.stdout


def runbook(heading):
    """The shell blocks of a section. `# prints TEXT` becomes a check, and the test is root already."""
    section = (ROOT / "docs/operations/install.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = [textwrap.dedent(block) for block in re.findall(r"(?ms)^ *```sh\n(.*?)^ *```", section)]
    return [re.sub(r"(?m)^(.*?) +# prints (.*)$", lambda found: f"{found[1]} | grep -cF {shlex.quote(found[2])}",
                   block.replace("sudo ", "")) for block in blocks]


def build_package(binaries, output, debian):
    """For another release than the host's, this may first create the chroot that builds it."""
    said = run(ROOT / "Cluster/package.sh", "--bin", binaries, "--output", output, "--debian", debian, timeout=1800)
    return Path(said.splitlines()[-1])


class Root:
    def __init__(self, path):
        self.path = path

    def create(self, debian):
        """Debian's essential packages and apt, as in its container image."""
        run("unshare", "--mount", "mmdebstrap", "--variant=apt", SUITES[debian], self.path, "http://deb.debian.org/debian")
        (self.path / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")

    def copy(self, path):
        run("cp", "-a", self.path, path)
        return Root(path)

    def shell(self, script, online=False, user="0:0"):
        """Every process that the script starts ends with it. Unless `online`, it has only a loopback of its own."""
        network = [] if online else ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        return run(*network, "unshare", "--pid", "--fork", "--kill-child",
                   "--mount", "sh", "-c", 'mount -t proc proc "$0/proc" && exec "$@"', self.path,
                   "chroot", f"--userspec={user}", self.path, *BASH, script,
                   env=ENVIRONMENT if online else {**ENVIRONMENT, "no_proxy": "*"})

    @contextmanager
    def booted(self, network):
        """Runs systemd in the root, in the network namespace at that path. Yields a function that runs a script."""
        log = self.path.with_suffix(".log")
        groups = make_cgroups(f"spine-test-{os.getpid()}-{self.path.name}")
        join = "".join(f"echo $$ >{shlex.quote(str(group))}/cgroup.procs; " for group in groups)
        container = processes.start_owned(
            ["sh", "-ec", join + 'exec "$@"', "sh",
             "systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--console=pipe", "--link-journal=no",
             "--resolv-conf=off", f"--network-namespace-path={network}", "--directory", self.path,
             # Without this, Debian 13's systemd refuses a host that has cgroups of version 1.
             "SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1"],
            log, last_signal=signal.SIGTERM)

        def first_process():
            assert container.poll() is None, log.read_text(errors="replace")[-1500:]
            children = run("sh", "-c", f"ps -o pid= --ppid {container.pid} || true").split()
            return next((pid for pid in children if Path("/proc", pid, "root/run/systemd/private").exists()), None)

        try:
            processes.wait_until("systemd", first_process, 120)
            enter = ["nsenter", "--all", "--target", first_process()]
            run(*enter, *BASH, "systemctl is-system-running --wait || true", env=ENVIRONMENT)
            yield lambda script: run(*enter, *BASH, f"cd /root\n{script}", env={**ENVIRONMENT, "no_proxy": "*"})
        finally:
            processes.end(container, patience=120)
            for group in groups:
                for directory, _, _ in os.walk(group, topdown=False):
                    os.rmdir(directory)


def make_cgroups(name):
    """A new child of this process's cgroup, in each hierarchy where systemd tracks processes.

    Containers need one each, and a machine without systemd has nothing that would provide it.
    """
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    mounts = [("name=systemd", "/sys/fs/cgroup/systemd"), ("", "/sys/fs/cgroup/unified"), ("", "/sys/fs/cgroup")]
    groups = [Path(mount + own[key], name) for key, mount in mounts if Path(mount, "cgroup.procs").exists()]
    for group in groups:
        group.mkdir()
    return groups


@contextmanager
def private_network(log, addresses=()):
    """The path of a network namespace with only a loopback interface, which also has these addresses."""
    steps = ["ip link set lo up", *(f"ip address add {address}/32 dev lo" for address in addresses)]
    holder = processes.start_owned(["unshare", "--net", "sh", "-ec", "; ".join([*steps, "exec sleep infinity"])], log)
    try:
        processes.wait_until("a network", lambda: Path(f"/proc/{holder.pid}/comm").read_text() == "sleep\n", 30)
        yield f"/proc/{holder.pid}/ns/net"
    finally:
        processes.end(holder)
