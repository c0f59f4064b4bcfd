"""What the tests of created keyspaces share: watches, feeds, and where the replicas are."""

import queue
import re
import threading
import time
from collections import Counter

import grpc
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from lib import etcd

JOINING, SERVING = 1, 2
# Test clusters have none of the first three, and the others depend on the machine.
DOCTOR_SKIPS = "authentication,tls,backups,disk-latency,disk-space"

etcd.MESSAGES.update({
    "KeyspaceReplica": {1: ("member_id", "uint"), 2: ("member_name", "bytes"), 3: ("zone", "bytes"),
                        4: ("client_urls", "*bytes"), 5: ("state", "int"), 6: ("reachable", "int"), 7: ("quarantined", "int"),
                        8: ("rebuild", "int"), 9: ("health", "bytes")},
    "KeyspaceState": {1: ("name", "bytes"), 2: ("built_in", "int"), 3: ("replicas_wanted", "uint"),
                      4: ("replicas", "*KeyspaceReplica"), 5: ("deleting", "int"), 6: ("served_here", "int"),
                      7: ("shards", "*KeyspaceState"), 8: ("incarnation", "uint")},
    "KeyspacesResponse": {1: ("keyspaces", "*KeyspaceState")},
})


class Watch:
    """One watcher on a stream of its own. Responses are read only when they are asked for."""

    def __init__(self, client, prefix, timeout=PATIENCE, **fields):
        self.requests = queue.SimpleQueue()
        self.requests.put({"create_request": {"key": prefix or b"\0", "range_end": etcd.prefix_end(prefix), **fields}})
        self.call = client.stream("Watch", iter(self.requests.get, None), timeout)
        self.call.add_done_callback(lambda _: self.requests.put(None))
        self.first = next(self.call)

    def events(self, count):
        found = []
        while len(found) < count:
            response = next(self.call)
            assert not response["canceled"], response
            found += response["events"]
        return found

    def end(self):
        """Why the server ended the watcher, which must get no further event."""
        try:
            response = self.first if self.first["canceled"] else next(self.call)
        except grpc.RpcError as error:
            assert error.code() != grpc.StatusCode.DEADLINE_EXCEEDED, "the watch was not ended"
            return f"{error.code().name}: {error.details()}"
        self.call.cancel()
        assert response["canceled"] and not response["events"], response
        return response["cancel_reason"].decode()


class Feed:
    """A feed across shards that a thread follows, and resumes from its position at whichever member `connect` gives."""

    def __init__(self, connect):
        self.connect, self.changes, self.position, self.problems, self.call = connect, [], b"", [], None
        self.is_open = True
        self.thread = threading.Thread(target=self.follow, daemon=True)
        self.thread.start()

    def follow(self):
        while self.is_open:
            try:
                self.call = self.connect().feed(by_position=1, from_revision=1, position=self.position)
                for response in self.call:
                    self.changes += response["changes"]
                    self.position = response["position"]
            except grpc.RpcError as error:
                if self.is_open and error.code() != grpc.StatusCode.UNAVAILABLE:
                    self.problems.append(repr(error))
                time.sleep(0.1)

    def close(self):
        self.is_open = False
        if self.call:
            self.call.cancel()

    def finish(self, ledger):
        """It must have had each of the ledger's writes once, in order."""
        def revisions(key):
            return [change["record"]["mod_revision"] for change in list(self.changes) if change["key"] == key]

        wanted = {key: sorted(counts.values()) for key, counts in ledger.acknowledged.items()}
        eventually("the feed", lambda: self.problems or all(len(revisions(key)) >= len(wanted[key]) for key in wanted))
        self.close()
        assert not self.problems, self.problems[:3]
        assert {key: revisions(key) for key in wanted} == wanted


def placements(site):
    """Created keyspace or shard -> member name -> replica. Cheaper to poll than spinectl."""
    def listed():
        node = next(node for node in site.founders if node.running())
        try:
            return site.client(node).raw("/spine.v1.Keyspaces/List", b"", 15).result()
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            # Calls that fail at once never poll the channel, so its attempts to reconnect would time out for ever.
            site.clients.pop((node.name, None)).channel.close()
            return None

    states = etcd.decode("KeyspacesResponse", eventually("the list of keyspaces", listed))["keyspaces"]
    return {state["name"].decode(): {replica["member_name"].decode(): replica for replica in state["replicas"]}
            for whole in states for state in whole["shards"] or [whole] if not state["built_in"]}


def wait_placed(site, what, condition=lambda counts: True):
    """Until all replicas serve, and their number on each member meets `condition`. Returns the placements."""
    last = {}

    def is_placed():
        last.clear()
        last.update(placements(site))
        replicas = [replica for placement in last.values() for replica in placement.values()]
        return (all(replica["state"] == SERVING and replica["reachable"] for replica in replicas)
                and condition(Counter(name for placement in last.values() for name in placement)))

    try:
        eventually(what, is_placed)
    except TimeoutError as error:
        states = {name: {member: replica["state"] for member, replica in placement.items()} for name, placement in last.items()}
        raise AssertionError(f"{error}: {states}") from None
    return last


def split(site, keyspace):
    """The members with a replica, and those without."""
    placement = placements(site)[keyspace]
    return [node for node in site.nodes if node.name in placement], [node for node in site.nodes if node.name not in placement]


def assert_no_errors_logged(site):
    """The logs of removed members count too."""
    with check("no server logged an error"):
        errors = [f"{file.parent.name}: {line}" for file in sorted(site.folder.glob("n*/log"))
                  for line in file.read_text(errors="replace").splitlines() if re.match(r"\S+ (error|critical) ", line)]
        assert not errors, "\n".join(errors[:10])
