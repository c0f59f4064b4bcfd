"""The data directory: volumes that are mounted before the first start, and private file modes."""

import contextlib
import os
import stat
import subprocess
from pathlib import Path

import grpc
import pytest
from Durability.nodes import INSTALLED, KEPT, metric, segments
from Harness.checks import check
from lib import etcd, processes

WAIT_SECONDS = 180
FLAGS = ["--log-bytes-kept", str(KEPT), "--disk-reserve-bytes", str(4 << 20)]


@pytest.fixture(autouse=True)
def no_umask():
    before = os.umask(0)
    yield
    os.umask(before)


def volume(stack, path):
    """Mounts a file system at `path`; without the privilege, links to a directory instead."""
    path.mkdir(parents=True)
    mount = ["mount", "-t", "tmpfs", "tmpfs", path]
    if subprocess.run(mount, capture_output=True, timeout=60, check=False).returncode:
        print(f"        cannot mount here: {path.name} is a symbolic link instead")
        path.rmdir()
        link(path)
    else:
        stack.callback(subprocess.run, ["umount", "-l", path], timeout=60)


def link(path):
    target = path.parent.with_name(f"linked-{path.name}")
    target.mkdir(parents=True)
    path.parent.mkdir(exist_ok=True)
    path.symlink_to(target)


def entries(node):
    """Path → mode of everything in the data directory that is the node's."""
    found = {}
    for folder, directories, files in os.walk(node.data, followlinks=True):
        for name in {*directories, *files} - {"lost+found"}:
            with contextlib.suppress(FileNotFoundError):
                found[Path(folder, name)] = stat.S_IMODE(os.stat(Path(folder, name)).st_mode)
    return found


def assert_private(node):
    shared = {str(path): oct(mode) for path, mode in entries(node).items() if mode & 0o077}
    assert not shared, shared


def leave_behind(cluster, absent):
    """Writes until the logs of the running members no longer reach back to the absent one."""
    running = [node for node in cluster.nodes if node is not absent]
    newest = [segments(node)[-1] for node in running]
    with contextlib.closing(etcd.Client(running[0].endpoint)) as client:
        def write():
            with contextlib.suppress(grpc.RpcError):
                client.put(b"bulk", os.urandom(500_000), timeout=30)
            return all(segments(node)[0] > name for node, name in zip(running, newest))

        processes.wait_until("log truncation", write, WAIT_SECONDS)


def catch_up(cluster, node):
    """Starts the node, and watches the file modes until it has installed a group snapshot and serves."""
    cluster.start([node])

    def has_caught_up():
        assert node.running(), node.log_tail()
        is_receiving = any(path.parent.name == "state.incoming" for path in entries(node))
        if "] serving" in node.log_tail(20) or is_receiving:
            assert_private(node)
        return cluster.serves(node) and metric(node, INSTALLED) > 0

    processes.wait_until("the catch-up", has_caught_up, WAIT_SECONDS, pause=0.01)
    assert any(path.name == "state.incoming" for path in entries(node)), "no snapshot was received"
    assert_private(node)
    with contextlib.closing(etcd.Client(node.endpoint)) as client:
        assert client.get(b"bulk", timeout=WAIT_SECONDS)["count"] == 1


def test_files_are_private(clusters):
    cluster = clusters.new(flags=FLAGS)
    node = cluster.nodes[2]
    node.data.mkdir(parents=True, mode=0o755)
    with check("with umask 0, everything is private during and after a catch-up"):
        cluster.serve()
        cluster.kill([node])
        leave_behind(cluster, node)
        catch_up(cluster, node)
    with check("a start corrects the modes that earlier versions left"):
        cluster.kill([node])
        (node.data / "state.damaged").mkdir()
        (node.data / "state.damaged" / "000007.sst").touch()
        for path in entries(node):
            if path.is_dir() or path.parent != node.data:
                path.chmod(0o755 if path.is_dir() else 0o644)
        cluster.start([node])
        cluster.wait_serving()
        assert_private(node)


@pytest.mark.full
def test_log_and_state_may_be_volumes(clusters):
    cluster = clusters.new(flags=FLAGS)
    first, second, third = cluster.nodes
    with contextlib.ExitStack() as stack:
        for path in (first.data, first.data / "log", third.data / "state"):
            volume(stack, path)
        for path in (first.data, first.data / "log"):
            (path / "lost+found").mkdir()
        (first.data / "state").mkdir()
        link(second.data / "log")
        link(second.data / "state")
        stack.callback(cluster.kill)
        with check("log/ and state/ may be mounted, linked or empty at the first start"):
            cluster.serve()
            processes.wait_until("a reserve on each volume", lambda: all(
                (path / "reserve").exists() for path in (first.data / "log", third.data / "state")), WAIT_SECONDS)
        with check("a member whose state/ is a volume catches up by snapshot"):
            cluster.kill([third])
            leave_behind(cluster, third)
            catch_up(cluster, third)
        for node in (third, second):
            with check(f"{node.name} sets its state aside on the volume, and rebuilds it"):
                cluster.kill([node])
                mark = node.data / "rebuild"
                mark.touch(0o600)
                catch_up(cluster, node)
                processes.wait_until("the rebuild", lambda mark=mark: not mark.exists(), WAIT_SECONDS)
        with check("all restart on their volumes"):
            cluster.kill()
            cluster.serve()


@pytest.mark.parametrize("name", ["log/segment-0000000000000001.log", "state/CURRENT"])
def test_data_without_an_identity_is_refused(clusters, name):
    with check(f"{name} without an identity is refused and left alone"):
        cluster = clusters.new(nodes=1)
        node = cluster.nodes[0]
        (node.data / name).parent.mkdir(parents=True)
        (node.data / name).write_text("of another node")
        cluster.start()
        assert node.process.wait(WAIT_SECONDS) == 1 and "no identity" in node.log_tail(), node.log_tail()
        assert (node.data / name).read_text() == "of another node"
        assert not (node.data / "identity").exists()
