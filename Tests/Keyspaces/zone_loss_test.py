"""A zone is lost while a replica moves, or a member is replaced, within it (docs/decisions/0040-placed-keyspaces.md)."""

import shlex
import threading

from Keyspaces import support
from Keyspaces.support import JOINING, SERVING, eventually

# isort: split
import grpc

NAME = "allergies"


def put(site, keyspace, key):
    """Through a member outside the zone."""
    def is_written():
        try:
            return site.client(site.voters[1], keyspace).put(key, b"v")
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), error
            return None

    eventually(f"a write to {keyspace}", is_written)


def lose_zone(site, words, condition, keyspaces, key):
    """Runs a command, kills zone z1 as soon as the condition holds, writes without the zone, and starts it again."""
    zone = [node for node in site.nodes if node.zone == "z1"]
    command = threading.Thread(target=lambda: site.run(*words, at=site.voters[1]), daemon=True)
    command.start()
    try:
        eventually("the moment to lose the zone", condition, pause=0.001)
        for node in zone:
            node.process.kill()
        site.kill(zone)
        for keyspace in keyspaces:
            put(site, keyspace, key)
    finally:
        site.start([node for node in zone if not node.running()])
        command.join()


def moves(checks, site):
    site.ok("keyspace", "create", NAME)
    source, target = site.voters[0], site.add_storage("z1")
    site.wait_serving()
    keys = []
    for state, word in [(SERVING, "serves"), (JOINING, "joins"), (SERVING, "serves")]:
        with checks.check(f"the keyspace outlives the zone when its new replica on {target.name} {word}, and the move ends"):
            keys.append(b"%d" % len(keys))

            def has_state(name=target.name, state=state):
                return site.placements()[NAME].get(name, {}).get("state", 0) >= state

            lose_zone(site, ["member", "drain", source.name], has_state, [NAME], keys[-1])
            site.wait_placed("the move", lambda counts, old=source.name: old not in counts and len(counts) == 3)
            site.ok("member", "drain", source.name, "--undo")
            site.wait_serving()
            with_replica = site.connect(target, NAME)
            assert [kv["key"] for kv in with_replica.get(b"\0", range_end=b"\0")["kvs"]] == keys
        source, target = target, source


def replacement(checks, site):
    with checks.check("the built-in keyspaces outlive the zone when a successor gets its vote, and the replacement ends"):
        old, new = site.voters[0], site.node(5, "z1")
        added = site.json("member", "add", new.name, "--standby", "--peer-urls", new.peer, "--zone", new.zone)
        site.printed[new.name] = shlex.split(" ".join(added["options"]))
        site.nodes.append(new)
        site.start([new])
        site.wait_serving()
        words = ["member", "replace", old.name, "--with", new.name]
        eventually("the standby", lambda: site.run(*words, "--dry-run").returncode == 0)
        client = site.connect(new)
        lose_zone(site, words, lambda: not client.status()["isLearner"], ["default"], b"k")
        assert old.process.wait(support.PATIENCE) is not None and "removed from the cluster" in support.log(old)
        site.nodes.remove(old)
        site.kill([site.voters[2]])
        put(site, "default", b"needs the successor's vote")


def run(checks, site):
    site.start()
    site.wait_serving()
    moves(checks, site)
    replacement(checks, site)


if __name__ == "__main__":
    support.main("Zone loss during moves", run)
