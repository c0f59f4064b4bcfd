"""Reads over several groups, while a clock is behind and while a member lags behind a split (docs/operations/shards.md)."""

import signal
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import grpc
import pytest
from Harness.calls import eventually
from Harness.checks import check, sized
from Harness.cluster import PARTITIONED as BASE
from Harness.cluster import Cluster, Clusters
from Harness.faults import Faults
from Keyspaces.bank import ACCOUNTS, QUERY, Bank, account
from Keyspaces.fhir_bases_test import at, expect, served, write
from Keyspaces.support import wait_placed
from lib import processes
from lib.cluster import Node

Site = tuple[Cluster, Faults]
# Seconds. A clock that is further out is corrected.
SKEW = 0.45


@pytest.fixture(scope="module")
def site(module_clusters: Clusters) -> Site:
    cluster = module_clusters.new(user="root", flags=["--disk-reserve-bytes", "0"])
    faults = Faults(cluster)
    return cluster.serve(), faults


@contextmanager
def paused(node: Node) -> Iterator[None]:
    processes.suspend(node.pid)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


class Pair:
    """Two records in different groups, which get each count in turn. A third group takes part in their reads."""

    def __init__(self, put: Callable[[int, int], object], third: Node) -> None:
        """`put` writes a count to record 0 or 1, or to record 2 of the third group."""
        self.put, self.third, self.count = put, third, 0

    def advance(self) -> None:
        for index in (0, 1):
            self.put(index, self.count + 1)
        self.count += 1

    def assert_real(self, read: Callable[[], Sequence[int]]) -> None:
        floor = self.count
        first, second = read()
        assert floor <= second <= first <= second + 1

    def check_slow_reads(self, read: Callable[[], Sequence[int]]) -> None:
        """Both records are written while a read waits for the third group."""
        with ThreadPoolExecutor(1) as pool:
            for _ in range(sized(3, 30)):
                self.put(2, self.count)
                self.advance()
                with paused(self.third):
                    reading = pool.submit(self.assert_real, read)
                    time.sleep(0.05)
                    self.advance()
                reading.result()

    def check_contention(self, read: Callable[[], Sequence[int]]) -> None:
        """Three readers and the writer all make progress."""
        def repeat() -> None:
            for _ in range(sized(10, 500)):
                self.assert_real(read)

        with ThreadPoolExecutor(3) as pool:
            readers = [pool.submit(repeat) for _ in range(3)]
            while not all(reader.done() for reader in readers):
                self.advance()
        for reader in readers:
            reader.result()


def assert_no_locks(cluster: Cluster) -> None:
    def has_none(node: Node) -> bool:
        return b"\nspine_transactions_prepared 0\n" in cluster.get(f"{node.client}/metrics", 30)

    eventually("the release of the readers' locks", lambda: all(map(has_none, cluster.nodes)))


def test_ranges_and_queries_respect_real_time(site: Site) -> None:
    cluster, faults = site
    bank = Bank(cluster, "skewed", "--replicas", 1)
    wait_placed(cluster, "the shards", lambda counts: len(counts) == 3)
    first, second, third = bank.holders()
    keys, client = [b"a", b"h", b"r"], bank.client(first)
    pair = Pair(lambda index, count: client.write([account(keys[index], count)], timeout=30), third)

    def counts(found: list[dict]) -> list[int]:
        return [int(record["value"]) for record in found if record["key"] in keys[:2]]

    reads = {"ranges": lambda: counts(client.get(b"a", range_end=b"z", timeout=30)["kvs"]),
             "queries, with all their pages": lambda: counts(client.query(QUERY, limit=2))}
    with faults.skew(second, -SKEW):
        time.sleep(SKEW)
        for name, read in reads.items():
            with check(name):
                pair.check_slow_reads(read)
                pair.check_contention(read)
    assert_no_locks(cluster)
    cluster.ok("keyspace", "delete", bank.name, "--confirm", bank.name)


def test_searches_respect_real_time(site: Site) -> None:
    cluster, faults = site
    cluster.ok("keyspace", "create", BASE, "--partitions", 3, "--replicas", 1)
    placed = wait_placed(cluster, "the partitions", lambda counts: len(counts) == 3)
    holders = [next(node for node in cluster.nodes if node.name in placed[f"{BASE}.{number}"]) for number in (1, 2, 3)]
    server = at(holders[0], BASE)
    for number in range(12):
        write(server, f"p{number}", "Elm")

    def patient_of(partition: int) -> str:
        client = cluster.connect(holders[0], BASE)
        client.metadata.append(("spine-partition", str(partition)))
        return client.get(b"Patient/", range_end=b"Patient0", timeout=30)["kvs"][0]["key"].decode()

    names = [patient_of(number) for number in (1, 2, 3)]
    # The includes lead from the first record through the third to the second.
    links = [names[2], names[1], names[1]]

    def put(index: int, count: int) -> None:
        write(server, names[index].removeprefix("Patient/"), "Ash", multipleBirthInteger=count,
              link=[{"other": {"reference": links[index]}, "type": "seealso"}])

    def counts(query: str) -> list[int]:
        newest_last = expect(200, served(lambda: at(holders[0], BASE).get(query)))["entry"][::-1]
        found = {"Patient/" + entry["resource"]["id"]: entry["resource"] for entry in newest_last}
        return [found[name]["multipleBirthInteger"] for name in names[:2]]

    pair = Pair(put, holders[2])
    with faults.skew(holders[1], -SKEW):
        time.sleep(SKEW)
        for query in ("Patient?family=ash", "Patient?family=ash&_include=Patient:link", "Patient/_history?_count=1000",
                      f"Patient?_id={names[0].removeprefix('Patient/')}&_include:iterate=Patient:link"):
            with check(query):
                pair.check_slow_reads(partial(counts, query))
        with check("searches beside writes"):
            pair.check_contention(partial(counts, "Patient?family=ash"))
    assert_no_locks(cluster)
    cluster.ok("keyspace", "delete", BASE, "--confirm", BASE)


@pytest.mark.full
def test_a_query_continues_at_a_member_that_has_not_seen_a_split(site: Site) -> None:
    cluster, faults = site
    bank = Bank(cluster, "paged")
    wait_placed(cluster, "the shards")
    leader = cluster.leader("system")
    lagging = next(node for node in cluster.nodes if node is not leader)
    current, late = bank.client(leader), bank.client(lagging)

    def page(client: object, continuation: bytes, **fields: int) -> dict:
        def attempt() -> dict | None:
            try:
                return client.records("Query", {"clauses": QUERY, "continuation": continuation, **fields}, 30)
            except grpc.RpcError as error:
                assert error.code() == grpc.StatusCode.UNAVAILABLE, error
                return None

        return eventually("a page", attempt)

    def continue_late(**fields: int) -> None:
        with paused(lagging):
            time.sleep(0.3)
            current.write([account(b"a", 100)], timeout=30)
            first = page(current, b"", limit=1, **fields)
            rest = pool.submit(page, late, first["continuation"], **fields)
            time.sleep(0.02)
        assert [record["key"] for record in first["records"] + rest.result()["records"]] == ACCOUNTS

    with faults.slow_disk(lagging, 0.05), ThreadPoolExecutor(2) as pool:
        for key, fields in ((b"b", {}), (b"aa", {"serializable": 1})):
            with check(f"a query with {fields}"):
                split = pool.submit(cluster.ok, "shard", "split", bank.name, "--at", key.decode(), at=leader)
                while not split.done():
                    continue_late(**fields)
                split.result()
