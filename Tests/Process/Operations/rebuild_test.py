"""A member whose disk was rolled back is quarantined, and rebuilds itself (docs/operations/integrity.md)."""

import secrets
import shutil
import signal
import time
from pathlib import Path

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import log
from lib import etcd, processes
from Operations.operated import get, listed, load, metric, settled, wait_settled


@pytest.fixture
def encrypted(clusters, folder):
    key = folder / "key"
    key.write_text(secrets.token_hex(32))
    key.chmod(0o600)
    return settled(clusters, ["--encryption-key-file", key])


def write(cluster, at, prefix):
    client = etcd.Client(at.endpoint)
    for number in range(20):
        client.put(b"%s/%d" % (prefix, number), b"x", timeout=20)
    client.close()


def count(cluster, node, prefix):
    return len(cluster.etcdctl("get", prefix, "--prefix", "--keys-only", "--consistency=s", at=[node]).split())


def roll_back(cluster, node, prefix, restart):
    """Puts back a copy of the directory from before some writes. With a restart between, every group finds it out."""
    copy = node.folder / "copy"
    processes.suspend(node.pid)
    shutil.copytree(node.data, copy, symlinks=True, ignore=shutil.ignore_patterns("reserve"))
    node.process.send_signal(signal.SIGCONT)
    if restart:
        cluster.stop([node])
        cluster.start([node])
    cluster.wait_serving()
    write(cluster, node, prefix)
    # Peers learn what the member has acknowledged with the following heartbeats.
    time.sleep(1)
    cluster.kill([node])
    shutil.rmtree(node.data)
    copy.rename(node.data)
    (node.folder / "log").write_text("")
    cluster.wait_serving([other for other in cluster.nodes if other is not node])


def wait_rebuilt(cluster, node, old):
    eventually("a new member ID", lambda: "rejoining" in log(node))
    wait_settled(cluster, cluster.nodes)
    assert listed(cluster)[node.name]["id"] != old and node.running()
    assert metric(node, "spine_groups_quarantined") == 0 and not (node.data / "rejoin").exists()
    eventually("no alarm", lambda: "CORRUPT" not in cluster.ok("alarm", "list"))


def check_rejoins(cluster, node, restart, what):
    with check(f"a member that is quarantined in {what} rejoins in the same process, with all records"):
        old, prefix = listed(cluster)[node.name]["id"], node.name.encode()
        roll_back(cluster, node, prefix, restart)
        (node.data / "notes.txt").write_text("an operator's")
        with load(cluster, [other for other in cluster.nodes if other is not node]):
            cluster.start([node])
            wait_rebuilt(cluster, node, old)
        assert (log(node).count("replica quarantined") == 3) == restart, log(node)
        assert count(cluster, node, node.name + "/") == 20 and (node.data / "notes.txt").exists()


def test_quarantined_member_rejoins(encrypted):
    check_rejoins(encrypted, encrypted.nodes[0], True, "every group")


@pytest.mark.full
def test_repeated_rebuilds_through_outages_and_crashes(encrypted):
    cluster = encrypted
    first, second, third = cluster.nodes
    check_rejoins(cluster, first, True, "every group")
    check_rejoins(cluster, second, False, "some groups")
    with check("a rebuilt member restarts with its original flags, and completes a quorum"):
        cluster.stop([first, third])
        cluster.start([first])
        cluster.wait_serving([first, second])
        write(cluster, first, b"quorum")
        cluster.start([third])
        wait_settled(cluster, cluster.nodes)
    with check("a quarantined member keeps its data while another voter is down, and rebuilds afterwards"):
        old = listed(cluster)[third.name]["id"]
        roll_back(cluster, third, b"waiting", restart=False)
        cluster.kill([second])
        cluster.start([third])
        eventually("the refusal", lambda: "cannot replace a member yet" in log(first))
        eventually("the quarantine in the list", lambda: "quarantined" in listed(cluster)[third.name]["groups"].values())
        assert "started, quarantined" in cluster.ok("member", "list")
        assert get(third, "/readyz")[0] == 503 and f"member {old}\n" in (third.data / "identity").read_text()
        cluster.start([second])
        wait_rebuilt(cluster, third, old)
        assert count(cluster, third, "waiting/") == 20
    with check("a crash in the middle of deleting the old data is harmless"):
        old = listed(cluster)[first.name]["id"]
        roll_back(cluster, first, b"crash", restart=True)
        # The next start cannot read its key, so the process ends between the removal and the deletion.
        key = Path(cluster.flags[1])
        cluster.start([first])
        eventually("the quarantine", lambda: "replica quarantined" in log(first))
        key.rename(key.with_suffix(".aside"))
        first.process.wait(60)
        key.with_suffix(".aside").rename(key)
        assert (first.data / "rejoin").exists(), log(first)
        (first.data / "identity").unlink()
        shutil.rmtree(first.data / "state")
        cluster.start([first])
        wait_rebuilt(cluster, first, old)
        assert count(cluster, first, "crash/") == 20
    with check("with --no-self-rebuild, the member exits, keeps its data and says how to replace it"):
        old = listed(cluster)[second.name]["id"]
        roll_back(cluster, second, b"kept", restart=True)
        cluster.flags.append("--no-self-rebuild")
        cluster.start([second])
        assert second.process.wait(60) == 1 and f"spinectl member replace {old}" in log(second), log(second)
        row = listed(cluster)[second.name]
        assert row["id"] == old and "quarantined" in row["groups"].values(), row
    with check("a member that an operator has replaced does not delete its data"):
        cluster.flags.remove("--no-self-rebuild")
        cluster.ok("member", "replace", second.name)
        cluster.start([second])
        second.process.wait(60)
        assert (second.data / "removed").exists() and f"member {old}\n" in (second.data / "identity").read_text(), log(second)
