"""Accounts in the shards of a sharded keyspace. A missing one holds nothing, so the balances always add up to zero."""

from collections.abc import Callable, Iterable
from random import Random
from typing import Any

from lib import records

from .connections import Unexpected
from .timing import REQUEST_SECONDS

# `p1~0` is in the shard of `p1/`, but not under that prefix.
SEPARATOR = "~"
# Enough that some transfers do not depend on each other, and can be reverted or replayed alone.
ACCOUNTS_PER_PARTITION = 6
TERM = (b"kind", b"account")
PAGE = 8


def is_account(key: bytes) -> bool:
    return SEPARATOR.encode() in key


def check_total(found: Iterable[Any]) -> None:
    """Takes all records of a keyspace, or all its accounts."""
    balances = {record["key"].decode(): int(record["value"]) for record in found if is_account(record["key"])}
    if total := sum(balances.values()):
        raise Unexpected(f"the accounts add up to {total}, so part of a transaction is missing: {balances}")


def read_total(client: Any, chance: Random, at_any_member: Callable[[Callable[[Any], Any]], Any]) -> None:
    query = {"clauses": [records.clause((TERM[0], "exact", TERM[1]))]}
    match chance.choice(("range", "query", "pages")):
        case "range":
            check_total(client.get(b"\0", REQUEST_SECONDS, range_end=b"\0")["kvs"])
        case "query":
            check_total(client.records("Query", query, REQUEST_SECONDS)["records"])
        case "pages":
            pages = [client.records("Query", query | {"limit": PAGE}, REQUEST_SECONDS)]
            while pages[-1]["continuation"]:
                pages.append(at_any_member(lambda other: other.records(
                    "Query", query | {"limit": PAGE, "continuation": pages[-1]["continuation"]}, REQUEST_SECONDS)))
            check_total(record for page in pages for record in page["records"])


def overwrite(client: Any, chance: Random, payer: str, payee: str) -> None:
    """Sets two accounts that no transfer uses. It has no condition, so it must wait for locks instead of conflicting."""
    amount = chance.randint(1, 1_000_000)
    writes = [records.put(f"{partition}{SEPARATOR}hot".encode(), b"%d" % balance, [TERM])
              for partition, balance in chance.sample(((payer, -amount), (payee, amount)), 2)]
    if conflict := client.transact(writes, timeout=REQUEST_SECONDS)["conflict"]:
        raise Unexpected(f"a write without conditions had the conflict {conflict}")


def transfer(client: Any, chance: Random, payer: str, payee: str) -> bool:
    """Moves money between accounts of these partitions. Returns False after a conflict."""
    amount, writes = chance.randint(1, 1_000_000), []
    for partition, change in ((payer, -amount), (payee, amount)):
        key = f"{partition}{SEPARATOR}{chance.randrange(ACCOUNTS_PER_PARTITION)}".encode()
        old = client.record(key, REQUEST_SECONDS) or {"value": b"0", "mod_revision": 0}
        writes.append(records.put(key, b"%d" % (int(old["value"]) + change), [TERM], [{"mod_revision": old["mod_revision"]}]))
    return client.transact(writes, timeout=REQUEST_SECONDS)["conflict"] is None
