"""Clients that write and read through whichever member answers, and tell a `History` of it."""

import random
import threading
import time

import grpc

from lib import etcd, processes, records
from lib.history import COUNTER, count_of

CALL_SECONDS = 2
CLIENT_END_SECONDS = 180
OPEN_SECONDS = 86_400  # of a session, the longest
LEASE_SECONDS = 3  # of one that ends by itself
FILLER = random.Random(0).randbytes(1 << 17)
SIZES = [10, 100, 100, 1000, 4000]
BULK_SIZE = 60_000

# What certainly was not done: never sent, or refused before it was proposed (`NodeError`).
NOT_CONNECTED = "failed to connect to all addresses"
NOT_DONE = [NOT_CONNECTED, "etcdserver: no leader", "too many requests",
            "etcdserver: server stopped", "requested lease not found"]


class Load:
    """All clients of a run.

    going: cleared while members are checked, which would take long beside them.
    bulk: while it is set, large values fill logs and states.
    """

    def __init__(self, endpoints, history, seed):
        self.endpoints, self.history = endpoints, history
        self.stopped, self.going, self.bulk = (threading.Event() for _ in range(3))
        self.going.set()
        kinds = [Writer] * 5 + [Counter] * 2 + [Session] * 2 + [Leases, Bulk]
        self.clients = [kind(self, number, random.Random(f"{seed}/{number}"))
                        for number, kind in enumerate(kinds)]

    def start(self):
        for client in self.clients:
            client.start()

    def stop(self):
        self.stopped.set()
        self.going.set()
        return processes.join_all(self.clients, CLIENT_END_SECONDS)


class Client(threading.Thread):
    """One operation after the other, each through a member that is drawn."""

    def __init__(self, load, number, chance):
        super().__init__(daemon=True, name=f"{type(self).__name__} {number}")
        self.trouble = None  # the last one
        self.load, self.history, self.chance = load, load.history, chance
        self.prefix = b"%d/" % number
        self.members = [records.Client(endpoint) for endpoint in load.endpoints]

    def run(self):
        while not self.load.stopped.is_set():
            self.load.going.wait()
            try:
                self.step()
            except grpc.RpcError as error:
                self.rest(error)
            except Exception as error:  # noqa: BLE001 - told by the script
                self.history.problem(f"{self.name}: {type(error).__name__}: {error}")
                raise
        for member in self.members:
            member.close()

    def member(self):
        self.drawn = self.chance.randrange(len(self.members))
        return self.members[self.drawn]

    def rest(self, error):
        """After a failed call. One that could not connect is not tried again on its channel: nobody
        polls that while calls fail at once, so that it may stay so for long."""
        self.trouble = f"{error.code().name} {error.details()}"
        if NOT_CONNECTED in error.details():
            self.members[self.drawn].close()
            self.members[self.drawn] = records.Client(self.load.endpoints[self.drawn])
        self.load.stopped.wait(0.1)

    def value(self, number, count=None):
        """Of an operation; with the count, for a counter."""
        at, size = self.chance.randrange(1 << 16), self.chance.choice(SIZES)
        return b"%d#%s" % (number, b"" if count is None else b"%d#" % count) \
            + FILLER[at:at + size]

    def write(self, effects, send, was_done=lambda answer: True):
        """Sends one operation; returns its answer if it was done. Errors are grpc's."""
        operation = self.history.begin(effects)
        try:
            answer = send(self.member(), operation.effects)
        except grpc.RpcError as error:
            if any(text in error.details() for text in NOT_DONE):
                self.history.refused(operation)
            else:
                self.history.unknown(operation)
            raise
        revision = answer["header"]["revision"]
        if was_done(answer):
            self.history.acknowledged(operation, revision)
            return answer
        self.history.refused(operation, revision)
        return None

    def transact(self, effects, compare=()):
        """All or nothing; returns whether the comparison held."""
        return self.write(effects, lambda member, wanted: member.txn(
            compare, [{"request_delete_range": {"key": key}} if value is None
                      else {"request_put": {"key": key, "value": value}}
                      for key, value in wanted.items()], timeout=CALL_SECONDS),
            was_done=lambda answer: answer["succeeded"])

    def read(self, keys, prefix=None):
        """A linearizable read of one key, or of all under a prefix; returns what is there."""
        after = self.history.newest
        key = prefix or keys[0]
        answer = self.member().get(key, range_end=etcd.prefix_end(prefix) if prefix else b"",
                                   timeout=CALL_SECONDS)
        found = {kv["key"]: kv for kv in answer["kvs"]}
        self.history.read(after, answer["header"]["revision"], {
            key: found[key]["value"] if key in found else None for key in {*keys, *found}})
        return found


class Writer(Client):
    """Puts, deletes, transactions and reads of keys of its own."""

    def step(self):
        key = self.prefix + b"%d" % self.chance.randrange(20)
        group = [key + side for side in (b"/a", b"/b", b"/c")]
        kind = self.chance.choice(["put"] * 6 + ["delete"] + ["group"] * 4
                                  + ["mixed", "refused", "read", "read group"])
        if kind == "put":
            self.write(lambda number: {key: self.value(number)},
                       lambda member, wanted: member.put(key, wanted[key], timeout=CALL_SECONDS))
        elif kind == "delete":
            self.write(lambda number: {key: None},
                       lambda member, _: member.delete(key, timeout=CALL_SECONDS))
        elif kind == "group":
            self.transact(lambda number: {key: self.value(number) for key in group})
        elif kind == "mixed":
            self.transact(lambda number: {
                group[0]: None, group[1]: self.value(number), group[2]: None})
        elif kind == "refused":
            never = {"key": key, "target": etcd.VERSION, "result": etcd.EQUAL, "version": 1 << 40}
            if self.transact(lambda number: {key: self.value(number) for key in group}, [never]):
                self.history.problem(f"a comparison of {key} held that cannot")
        elif kind == "read":
            self.read([key])
        else:
            self.read(group, prefix=key + b"/")


class Counter(Client):
    """Counts up by compare-and-swap, in a race with its like."""

    def step(self):
        key = COUNTER + b"%d" % self.chance.randrange(2)
        found = self.read([key]).get(key)
        count = count_of(found["value"]) if found else 0
        same = {"key": key, "target": etcd.MOD, "result": etcd.EQUAL,
                "mod_revision": found["mod_revision"] if found else 0}
        self.transact(lambda number: {key: self.value(number, count + 1)}, [same])


class Session(Client):
    """Writes two records through a session, sent again until there is an answer, and at times once
    more: applied once, and answered alike."""

    session, sequence = None, 0

    def step(self):
        if self.session is None:
            self.session = self.member().open_session(OPEN_SECONDS, CALL_SECONDS)["session"]
        self.sequence += 1
        keys = [self.prefix + b"%d" % self.chance.randrange(10) + side for side in (b"/a", b"/b")]
        operation = self.history.begin(lambda number: {key: self.value(number) for key in keys})
        request = [records.put(key, value) for key, value in operation.effects.items()]
        answers = []
        while len(answers) < 1 or self.chance.random() < 0.2:
            if self.load.stopped.is_set():
                break
            try:
                answers.append(self.member().write(
                    request, records.token(self.session, self.sequence, self.sequence - 1),
                    timeout=self.chance.choice([0.01, CALL_SECONDS, CALL_SECONDS])))
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.DEADLINE_EXCEEDED,
                                        grpc.StatusCode.UNAVAILABLE):
                    self.history.problem(f"{operation}: refused with {error.code()}, "
                                         f"{error.details()}")
                    break
                self.rest(error)
        if not answers:
            return self.history.unknown(operation)
        if any(answer != answers[0] for answer in answers):
            self.history.problem(f"{operation}: answered in different ways, {answers}")
        self.history.acknowledged(operation, answers[0]["revision"])


class Leases(Client):
    """Keys that go with their leases: at their end, or when they are revoked, and not before."""

    kept = ()

    def step(self):
        self.load.stopped.wait(0.1)
        is_short = self.chance.random() < 0.5
        began = time.monotonic()
        lease = self.member().call("LeaseGrant", {
            "TTL": LEASE_SECONDS if is_short else 9000}, timeout=CALL_SECONDS)
        key = self.prefix + b"%d" % lease["ID"]
        if is_short:
            self.history.expires(key, began + lease["TTL"])
        self.write(lambda number: {key: self.value(number)}, lambda member, wanted: member.put(
            key, wanted[key], lease=lease["ID"], timeout=CALL_SECONDS))
        if not is_short:
            self.kept = [*self.kept, (key, lease["ID"])]
        if len(self.kept) > 10:
            (key, revoked), *self.kept = self.kept
            self.write(lambda number: {key: None}, lambda member, _: member.call(
                "LeaseRevoke", {"ID": revoked}, timeout=CALL_SECONDS))


class Bulk(Client):
    """Large values, so that logs are cut and tables are written."""

    def step(self):
        if not self.load.bulk.is_set():
            self.load.stopped.wait(0.1)
        key = self.prefix + b"%d" % self.chance.randrange(10)
        self.write(lambda number: {key: b"%d#" % number + FILLER[:BULK_SIZE]},
                   lambda member, wanted: member.put(key, wanted[key], timeout=CALL_SECONDS))
