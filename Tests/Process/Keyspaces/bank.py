"""Accounts in several shards, whose total never changes."""

import json
import random
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
from Durability.sickdisk import HUNG
from Harness.calls import eventually, failure
from lib import processes, records

ACCOUNTS = [b"a", b"c", b"h", b"j", b"r", b"t"]
TOTAL = 100 * len(ACCOUNTS)
QUERY = [records.clause((b"kind", "exact", b"account"))]


def account(key, balance, **fields):
    return records.put(key, b"%d" % balance, [(b"kind", b"account")], **fields)


def total(found):
    assert [record["key"] for record in found] == ACCOUNTS, found
    return sum(int(record["value"]) for record in found)


class Bank:
    """Each of three shards has two accounts."""

    def __init__(self, site, name, *options):
        self.site, self.name = site, name
        site.ok("keyspace", "create", name, "--sharded", "--split-at", "g", "--split-at", "p", *options)
        for key in ACCOUNTS:
            self.client().write([account(key, 100)], timeout=30)

    def client(self, node=None):
        return self.site.client(node or random.choice([one for one in self.site.nodes if one.process]), self.name)

    def metric(self, node, name):
        return int(re.search(rf"(?m)^{name} (\d+)", self.site.get(f"{node.client}/metrics", 30).decode())[1])

    def holders(self):
        """The first member of each shard."""
        nodes = {node.name: node for node in self.site.nodes}
        shards = json.loads(self.site.ok("keyspace", "show", self.name, "-o", "json"))["shards"]
        return [nodes[shard["replicas"][0]["name"]] for shard in shards]

    @staticmethod
    def transfer(client, source, target):
        """The writes that move money, unless an account changes meanwhile."""
        amount = random.randint(1, 50)
        return [account(old["key"], int(old["value"]) + change, conditions=[{"mod_revision": old["mod_revision"]}])
                for old, change in ((client.record(source, 30), -amount), (client.record(target, 30), amount))]

    @contextmanager
    def busy(self):
        """Three clients move money, and two check the total. Yields a function that waits for progress of all five."""
        def move():
            client = self.client()
            return not client.transact(self.transfer(client, *random.sample(ACCOUNTS, 2)))["conflict"]

        def check_range():
            assert total(self.client().get(b"a", range_end=b"z", timeout=30)["kvs"]) == TOTAL
            return True

        def check_query():
            assert total(self.client().query(QUERY, clients=[self.client(), self.client()], limit=random.choice([1, 3, 9]))) == TOTAL
            return True

        steps, stopped = [move, move, move, check_range, check_query], threading.Event()
        counts = [0] * len(steps)

        def repeat(index):
            while not stopped.wait(0.01):
                try:
                    counts[index] += steps[index]()
                except grpc.RpcError as error:
                    assert error.code() == grpc.StatusCode.UNAVAILABLE, error
                    print(f"        {steps[index].__name__}: {error.details()}", flush=True)

        def progress(count):
            before = list(counts)
            eventually("progress", lambda: any(future.done() for future in futures)
                       or all(now >= then + count for now, then in zip(counts, before, strict=True)))

        with ThreadPoolExecutor(len(steps)) as pool:
            futures = [pool.submit(repeat, index) for index in range(len(steps))]
            try:
                yield progress
            finally:
                stopped.set()
            for future in futures:
                future.result()

    def leave_in_doubt(self):
        """For one replica per shard. Kills the member of shard 1, which coordinates and decides a transfer from `h` to `a`,
        while its prepare waits at the paused member of shard 2. Returns the three shards' members."""
        decider, participant, other = self.holders()
        assert len({decider.name, participant.name, other.name}) == 3

        def is_left():
            client = self.site.connect(decider, self.name)
            try:
                # It also uses the connection between the two, which would be checked first if it were idle.
                writes = self.transfer(client, b"h", b"a")
            except grpc.RpcError:
                return False
            processes.suspend(participant.pid)
            failure(client.transact, writes, timeout=1)
            self.site.kill([decider])
            participant.process.send_signal(signal.SIGCONT)
            self.site.wait_serving([participant, other])
            self.client(participant).write([account(b"j", 100)], timeout=30)
            if self.metric(participant, "spine_transactions_prepared"):
                return True
            self.site.start([decider])
            self.site.wait_serving()
            return False

        eventually("a transaction in doubt", is_left)
        return decider, participant, other

    def leave_committed(self, faults, keys):
        """For one replica per shard. Shard 1 commits a write of the keys while the member of shard 2 is down, and is then
        killed. Shard 2 is left in doubt. Returns the three shards' members."""
        decider, participant, other = self.holders()
        assert len({decider.name, participant.name, other.name}) == 3

        def is_left():
            value = random.randrange(1_000, 1_000_000)
            client = self.site.connect(decider, self.name)
            with ThreadPoolExecutor(1) as pool, faults.making(decider, HUNG):
                pool.submit(client.transact, [account(key, value) for key in keys], timeout=2)
                time.sleep(1)
                self.site.kill([participant])
            time.sleep(1)
            is_committed = all(self.site.connect(node, self.name).record(key, 30, serializable=1)["value"] == b"%d" % value
                               for node, key in ((decider, b"a"), (other, b"r")) if key in keys)
            if is_committed:
                self.site.kill([decider])
            self.site.start([participant])
            self.site.wait_serving([participant, other])
            return is_committed

        eventually("a committed transaction in doubt", is_left)
        return decider, participant, other

    def wait_doubt(self, node, state):
        """Until the only transaction in doubt has this state. Returns it."""
        def found():
            doubts = self.site.json("doubt", "list", self.name, at=node)["doubts"]
            return [doubt["state"] for doubt in doubts] == [state] and doubts[0]

        return eventually(f"a doubt that is {state}", found)
