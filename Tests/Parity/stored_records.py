"""Compares the records that both servers hold in the end, which shows writes that no response does."""

from contextlib import closing

from Parity.equivalence import masked
from Parity.pair import Pair
from Parity.servers import Server


def _records(server: Server, keyspace: str, token: str | None) -> list[str]:
    """In the order of writing, because keys with ids that a server made sort differently."""
    with closing(server.connect(keyspace=keyspace, token=token)) as client:
        return sorted((f"{each['mod_revision']:9} {each['version']} {(each['key'] + b' ' + each['value']).decode('latin-1')}"
                       for each in client.all()), key=masked)


def compare(pair: Pair) -> None:
    for keyspace in ("default", *pair.site.configuration.bases):
        olds, news = (_records(server, keyspace, pair.site.logins.get("root")) for server in pair.site.servers)
        for old, new in zip(olds, news, strict=False):
            pair.compare(f"stored records of {keyspace}", old, new, old[:200])
        pair.compare(f"number of records in {keyspace}", str(len(olds)), str(len(news)), "")
