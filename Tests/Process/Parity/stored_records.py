"""Compares the records that both servers hold in the end, which shows writes that no response does."""

import re
from contextlib import closing

from Parity.equivalence import masked
from Parity.pair import Pair
from Parity.servers import Server


def _records(server: Server, keyspace: str, token: str | None) -> list[str]:
    """In the order of writing, because keys with ids that a server made sort differently."""
    with closing(server.connect(keyspace=keyspace, token=token)) as client:
        return sorted((f"{each['mod_revision']:9} {each['version']} {(each['key'] + b' ' + each['value']).decode('latin-1')}"
                       for each in client.all()), key=masked)


def _without_digest(record: str, numbers: set[str]) -> str:
    """The receipt of a PDS update has a digest of its patch."""
    return re.sub(r'( \$request/\w+ {"id":"(\d{10})"),"digest":"\w+"', lambda found: found[1] if found[2] in numbers else found[0], record)


def compare(pair: Pair) -> None:
    for keyspace in ("default", *pair.site.configuration.bases):
        olds, news = (_records(server, keyspace, pair.site.logins.get("root")) for server in pair.site.servers)
        for old, new in zip(olds, news, strict=False):
            pair.compare(f"stored records of {keyspace}", *(_without_digest(each, pair.patched_differently) for each in (old, new)), old[:200])
        pair.compare(f"number of records in {keyspace}", str(len(olds)), str(len(news)), "")
