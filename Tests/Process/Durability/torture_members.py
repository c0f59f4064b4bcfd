"""All members held against a `History`, while the load goes on."""

import threading

import grpc

from lib import etcd
from lib.history import number_of

ANSWER_SECONDS = 180  # for a read of everything, from a member that serves
COMPACTED_BEHIND = 100  # revisions that a compaction leaves


class Failure(Exception):
    """What was expected and what was found."""


class Members:
    def __init__(self, nodes, history, chance):
        self.nodes, self.history, self.chance = nodes, history, chance
        self.compacted = 0

    def check(self, with_past=False):
        """with_past: every member tells all that happened since the last compaction."""
        clients = {node.name: etcd.Client(node.endpoint) for node in self.nodes}
        try:
            for client in clients.values():
                grpc.channel_ready_future(client.channel).result(ANSWER_SECONDS)
            last = self.follow(clients)
            digests = {name: self.state(name, client, last) for name, client in clients.items()}
            if len(set(digests.values())) != 1:
                self.history.problem(f"digests at revision {last} differ: {digests}")
            if with_past:
                for name, client in clients.items():
                    self.past(name, client)
            elif self.chance.random() < 0.3 and last - COMPACTED_BEHIND > self.compacted:
                self.compacted = last - COMPACTED_BEHIND
                clients[self.nodes[0].name].call(
                    "Compact", {"revision": self.compacted}, timeout=ANSWER_SECONDS)
        except grpc.FutureTimeoutError:
            self.history.problem(f"a member that serves takes no connection in {ANSWER_SECONDS} s")
        except grpc.RpcError as error:
            self.history.problem(f"a member that serves refuses: {error.code()} {error.details()}")
        finally:
            for client in clients.values():
                client.close()
        self.fail_on_problems()

    def fail_on_problems(self):
        if self.history.problems:
            raise Failure("\n".join(self.history.problems))

    def follow(self, clients):
        """One member tells what has happened since the last check, another each time."""
        client = clients[self.chance.choice(self.nodes).name]
        told = self.history.newest
        last = client.get(b"0", timeout=ANSWER_SECONDS)["header"]["revision"]
        if last < told:
            lost = self.history.acknowledged_after(last)
            self.history.problem(f"revisions went back: {told} was told, {last} is the newest; "
                                 f"{len(lost)} acknowledged operations are gone, first {lost[:1]}")
            self.fail_on_problems()
        for revision, events in changes(client, self.history.applied + 1, last):
            self.history.apply(revision, events)
        self.history.settle()
        return last

    def state(self, name, client, last):
        """Compares what a member holds at a revision; returns its digest of it."""
        found = {kv["key"]: (kv["mod_revision"], kv["value"])
                 for kv in client.all(revision=last, page=500)}
        if found != self.history.state:
            self.history.problem(f"{name} at revision {last}: "
                                 f"{difference(self.history.state, found)}")
        answer = client.call("HashKV", {"revision": last}, timeout=ANSWER_SECONDS)
        return answer["hash"], answer["compact_revision"]

    def past(self, name, client):
        found = {revision: {key: None if value is None else number_of(value)
                            for key, value in events.items()}
                 for revision, events in changes(client, self.compacted + 1, self.history.applied)}
        wanted = self.history.past(self.compacted)
        wrong = [revision for revision in sorted(found.keys() | wanted.keys())
                 if found.get(revision) != wanted.get(revision)]
        if wrong:
            self.history.problem(f"{name} tells another past, first at revision {wrong[0]}: "
                                 f"{found.get(wrong[0])} instead of {wanted.get(wrong[0])}")


def changes(client, first, last):
    """(revision, key → value or None) of each revision, as a watcher is told."""
    if first > last:
        return
    ended = threading.Event()

    def requests():
        yield {"create_request": {"key": b"\0", "range_end": b"\0", "start_revision": first}}
        ended.wait()

    try:
        # An answer never ends within a revision, since fragments are not asked for.
        for answer in client.stream("Watch", requests(), timeout=ANSWER_SECONDS):
            if answer["canceled"]:
                raise Failure(f"changes from {first} to {last} are not told: {answer}")
            revisions = {}
            for event in answer["events"]:
                kv = event["kv"]
                revisions.setdefault(kv["mod_revision"], {})[kv["key"]] = \
                    None if event["type"] else kv["value"]
            for revision, found in revisions.items():
                if revision <= last:
                    yield revision, found
            if revisions and revision >= last:
                return
    finally:
        ended.set()


def difference(wanted, found):
    """The first keys that differ, in words."""
    keys = sorted(key for key in wanted.keys() | found.keys() if wanted.get(key) != found.get(key))

    def brief(pair):
        return "nothing" if pair is None else f"{pair[1][:20]} of revision {pair[0]}"

    return f"{len(keys)} keys differ: " + "; ".join(
        f"{key} should hold {brief(wanted.get(key))} and holds {brief(found.get(key))}"
        for key in keys[:5])
