"""Members with replicas of created keyspaces restart: readiness, and the rebuild after a damaged table (docs/operations/integrity.md)."""

import os
import urllib.error

import grpc
import pytest
from Harness.calls import eventually
from Harness.checks import check, sized
from Harness.cluster import log
from Keyspaces.support import split, wait_placed

WAITS = "cannot rebuild the damaged state yet"


def is_ready(site, node):
    try:
        return site.get(f"{node.client}/readyz", 30) == b"ok\n"
    except (urllib.error.URLError, ConnectionError):
        return False


def is_served(site, node):
    try:
        return site.client(node).get(b"k", 30)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE, error.details()
        if "connect" in error.details():
            site.clients.pop((node.name, None)).channel.close()
        return None


def restart(site, node):
    site.clients.clear()
    site.start([node])
    eventually(f"the readiness of {node.name}", lambda: is_ready(site, node), pause=0.01)


@pytest.fixture
def site(sites):
    site = sites(certificates=["client", "root"])
    site.ok("user", "add", "root", "--no-password")
    site.ok("user", "grant-role", "root", "root")
    site.ok("auth", "enable")
    return site


def test_readiness_waits_for_replicas_to_catch_up(site):
    """a member is ready only once its replicas have caught up"""
    first, _, last = site.founders
    site.ok("keyspace", "create", "notes")
    wait_placed(site, "notes")
    count = sized(60, 300)
    site.stop([last])
    client = site.client(first, "notes")
    for number in range(count):
        client.put(b"%03d" % number, bytes(200_000), 30)
    restart(site, last)
    assert site.client(last, "notes").get(b"%03d" % (count - 1), 30, serializable=1)["count"] == 1


@pytest.mark.full
def test_readiness_does_not_wait_for_a_keyspace_without_a_majority(site):
    """it does not wait for a keyspace that has no majority"""
    first, _, last = site.founders
    site.ok("keyspace", "create", "notes")
    wait_placed(site, "notes")
    storage = site.add_storage("z1")
    site.wait_serving()
    site.ok("member", "drain", first.name)
    wait_placed(site, "the move", lambda counts: counts[storage.name] and not counts[first.name])
    site.ok("member", "drain", first.name, "--undo")
    site.kill([storage, *site.founders[1:]])
    restart(site, last)
    for node in (storage, site.founders[1]):
        restart(site, node)


@pytest.mark.full
def test_a_member_with_a_damaged_table_rebuilds_its_replicas(site):
    site.ok("keyspace", "create", "only", "--replicas", 1)
    site.ok("keyspace", "create", "kept")
    site.ok("keyspace", "create", "brief")
    wait_placed(site, "the keyspaces")
    [node] = split(site, "only")[0]
    other = next(voter for voter in site.founders if voter is not node)
    for name in ("only", "kept", "brief"):
        site.client(other, name).put(b"k", name.encode(), 30)
    # Most of the table, and read only by a compaction.
    for number in range(50):
        site.client(node, "kept").put(b"filler%d" % number, os.urandom(20_000), 30)
    site.stop([node])
    restart(site, node)
    with check("a member with a damaged table keeps a keyspace's only replica, and names it"):
        table = max((node.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
        with open(table, "r+b") as file:
            file.seek(table.stat().st_size // 2)
            file.write(b"damage")
        # Erasing a replica compacts the tables. That fails, and the engine takes no more writes.
        site.ok("keyspace", "delete", "brief", "--confirm", "brief", at=other)
        eventually("the warning", lambda: WAITS in log(node))
        assert node.running() and "keyspaces=only " in next(line for line in log(node).splitlines() if WAITS in line)
    with check("it rebuilds once that keyspace is deleted, although it cannot apply the deletion"):
        site.ok("keyspace", "delete", "only", "--confirm", "only", at=other)
        eventually("the exit", lambda: not node.running())
        site.clients.clear()
        site.start([node])
    with check("it does not take a caller for anonymous before it has the policy again"):
        eventually("a read", lambda: is_served(site, node), pause=0.005)
    with check("it is ready only once it has rebuilt its replicas"):
        eventually("readiness", lambda: is_ready(site, node), pause=0.01)
        assert site.client(node, "kept").get(b"k", 30)["kvs"][0]["value"] == b"kept"
    with check("the state that was set aside is deleted afterwards"):
        eventually("the end of the rebuild", lambda: not any((node.data / name).exists() for name in ("rebuild", "state.damaged")))
