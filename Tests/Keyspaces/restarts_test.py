"""Members with replicas of created keyspaces restart: readiness, and the rebuild after a damaged table (docs/operations/integrity.md)."""

import os
import urllib.error

import grpc
from Keyspaces import support
from Keyspaces.support import eventually, log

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


def readiness(checks, site):
    first, _, last = site.voters
    site.ok("keyspace", "create", "notes")
    site.wait_placed("notes")
    with checks.check("a member is ready only once its replicas have caught up"):
        site.stop([last])
        client = site.client(first, "notes")
        for number in range(300):
            client.put(b"%03d" % number, bytes(200_000), 30)
        restart(site, last)
        assert site.client(last, "notes").get(b"299", 30, serializable=1)["count"] == 1
    with checks.check("it does not wait for a keyspace that has no majority"):
        storage = site.add_storage("z1")
        site.wait_serving()
        site.ok("member", "drain", first.name)
        site.wait_placed("the move", lambda counts: counts[storage.name] and not counts[first.name])
        site.ok("member", "drain", first.name, "--undo")
        site.kill([storage, *site.voters[1:]])
        restart(site, last)
        for node in (storage, site.voters[1]):
            restart(site, node)


def damaged_table(checks, site):
    site.ok("keyspace", "create", "only", "--replicas", 1)
    site.ok("keyspace", "create", "kept")
    site.ok("keyspace", "create", "brief")
    site.wait_placed("the keyspaces")
    [node] = site.split("only")[0]
    other = next(voter for voter in site.voters if voter is not node)
    for name in ("only", "kept", "brief"):
        site.client(other, name).put(b"k", name.encode(), 30)
    # Most of the table, and read only by a compaction.
    for number in range(50):
        site.client(node, "kept").put(b"filler%d" % number, os.urandom(20_000), 30)
    site.stop([node])
    restart(site, node)
    with checks.check("a member with a damaged table keeps a keyspace's only replica, and names it"):
        table = max((node.data / "state").glob("*.sst"), key=lambda path: path.stat().st_size)
        with open(table, "r+b") as file:
            file.seek(table.stat().st_size // 2)
            file.write(b"damage")
        # Erasing a replica compacts the tables. That fails, and the engine takes no more writes.
        site.ok("keyspace", "delete", "brief", "--confirm", "brief", at=other)
        eventually("the warning", lambda: WAITS in log(node))
        assert node.running() and "keyspaces=only " in next(line for line in log(node).splitlines() if WAITS in line)
    with checks.check("it rebuilds once that keyspace is deleted, although it cannot apply the deletion"):
        site.ok("keyspace", "delete", "only", "--confirm", "only", at=other)
        eventually("the exit", lambda: not node.running())
        site.clients.clear()
        site.start([node])
    with checks.check("it does not take a caller for anonymous before it has the policy again"):
        eventually("a read", lambda: is_served(site, node), pause=0.005)
    with checks.check("it is ready only once it has rebuilt its replicas"):
        eventually("readiness", lambda: is_ready(site, node), pause=0.01)
        assert site.client(node, "kept").get(b"k", 30)["kvs"][0]["value"] == b"kept"
    with checks.check("the state that was set aside is deleted afterwards"):
        eventually("the end of the rebuild", lambda: not any((node.data / name).exists() for name in ("rebuild", "state.damaged")))


def run(checks, site):
    members = ",".join(f"{node.name}={node.peer}" for node in [*site.voters, site.node(4, "z1")])
    site.spinectl.ok("cert", "create", "--dir", site.certificates, "--member", members, "--client", "client", "--client", "root")
    site.start()
    site.wait_serving()
    site.ok("user", "add", "root", "--no-password")
    site.ok("user", "grant-role", "root", "root")
    site.ok("auth", "enable")
    damaged_table(checks, site)
    site.ok("keyspace", "delete", "kept", "--confirm", "kept")
    eventually("the deletion", lambda: not site.placements())
    readiness(checks, site)


if __name__ == "__main__":
    support.main("Restarts with created keyspaces", run, secure=True)
