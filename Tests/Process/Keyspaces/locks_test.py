"""Contention for one record across shards, and `spinectl txn` there (docs/client/transactions.md)."""

import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from Harness.checks import check, sized
from Keyspaces.bank import Bank, account
from lib.timing import timing

CLIENTS = 24


@pytest.fixture(scope="module")
def bank(module_sites):
    return Bank(module_sites(), "bank")


def contend(bank, hot, others, clients, count):
    """Each client commits `count` writes of `hot` and the keys of `others(client)`. Returns the commits a second, and the refusals."""
    connections = [bank.client(node) for node in bank.site.nodes]

    def work(number):
        writes = [account(key, number) for key in (hot, *others(number))]
        committed = refused = 0
        while committed < count:
            try:
                assert not connections[number % len(connections)].transact(writes, timeout=60)["conflict"]
                committed += 1
            except grpc.RpcError as error:
                # Only on a machine so slow that the queue takes more than its time limit.
                assert "not applied" in error.details() and refused < count, error
                refused += 1
        return refused

    before = connections[0].record(hot, 30)["version"]
    began = time.monotonic()
    with ThreadPoolExecutor(clients) as pool:
        refusals = sum(pool.map(work, range(clients)))
    rate = clients * count / (time.monotonic() - began)
    assert connections[0].record(hot, 30)["version"] == before + clients * count
    return rate, refusals


def test_many_clients_on_one_record_commit_as_much_as_one(bank):
    def own(number):
        return [b"a/%d" % number]

    def queued():
        return sum(bank.metric(node, "spine_lock_queue_requests_total") for node in bank.site.nodes)

    def alone():
        return [contend(bank, b"t", own, 1, sized(15, 100))[0]]

    contend(bank, b"t", own, 3, 3)
    single, before = alone(), queued()
    rate, refusals = contend(bank, b"t", own, CLIENTS, sized(3, 20))
    assert queued() > before
    single += alone()
    print(f"        {rate:.0f} commits a second, against {single[0]:.0f} and {single[1]:.0f}")
    timing(f"commits on one record across shards, {CLIENTS} clients / 1", rate * len(single) / sum(single), ">=", 1)
    timing("writes refused in that contention, count", refusals, "<=", 0)


def test_every_kind_of_contender_commits(bank):
    """the record's shard prepares for some, decides for others, and is the only one of the rest"""
    kinds = [[], [b"a"], [b"t"], [b"a", b"t"]]
    _, refusals = contend(bank, b"h", lambda number: kinds[number % len(kinds)], CLIENTS, sized(2, 10))
    timing("writes refused among mixed contenders, count", refusals, "<=", 0)


def script(chance):
    """Revisions differ between the keyspaces, so conditions compare them only with 0."""
    keys = ["b1", "b2", "i1", "i2", "s1", "s2"]

    def condition():
        target, operand = chance.choice([("value", chance.randrange(3)), ("ver", chance.randrange(3)), ("mod", 0), ("create", 0)])
        return f'{target}("{chance.choice(keys)}") {chance.choice(["=", "!=", "<", ">"])} "{operand}"\n'

    def operation():
        key = chance.choice(keys)
        return chance.choice([f"put {key} {chance.randrange(3)}\n"] * 4 + [f"get {key}\n", f"del {key}\n", "get b2 s2\n", "del i2 s2\n"])

    return "\n".join(["".join(condition() for _ in range(chance.randrange(3))),
                      *("".join(operation() for _ in range(chance.randrange(1, 5))) for _ in range(2))])


def test_spinectl_txn_crosses_shards(bank):
    site = bank.site
    site.ok("keyspace", "create", "wide", "--sharded", "--split-at", "g", "--split-at", "p")

    def run(keyspace, text):
        result = site.run("txn", "--keyspace", keyspace, "-o", "json", stdin=text)
        assert result.returncode == 0 or "duplicate key" in result.stderr, result
        found = site.client(keyspace=keyspace).get(b"b", range_end=b"t", timeout=30)["kvs"]
        output = re.sub(r'"(create_|mod_)revision":[1-9]\d*|"revision":\d+', "", result.stdout)
        return result.returncode, output, [(kv["key"], kv["value"], kv["version"]) for kv in found]

    with check("its writes have one timestamp, and it reports revision 0"):
        report = json.loads(site.ok("txn", "--keyspace", "wide", "-o", "json", stdin='ver("a") = "0"\n\nput a 1\nput z 1\n'))
        assert (report["succeeded"], report["revision"]) == (True, 0), report
        first, second = (site.client(keyspace="wide").record(key, 30) for key in (b"a", b"z"))
        assert first["written_at"] == second["written_at"]
    with check("it gives what a plain keyspace gives"):
        chance = random.Random(1)
        for _ in range(sized(8, 40)):
            text = script(chance)
            assert run("wide", text) == run("default", text), text
