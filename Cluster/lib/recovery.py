"""Comparing two clusters record by record, after a recovery point went from one to the other."""

import subprocess
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing
from itertools import zip_longest

from . import etcd, fhir
from .cluster import Node
from .loading import JSON, Wrong, describe, parsed

HISTORY_PAGE = 1000
SPINECTL_SECONDS = 600
KEYSPACES = (None, "fhir")  # None is `default`, which plain etcd clients see


def spinectl(program, *words):
    result = subprocess.run([str(program), *map(str, words)], capture_output=True, text=True,
                            timeout=SPINECTL_SECONDS, stdin=subprocess.DEVNULL)
    if result.returncode != 0:
        raise Wrong(f"spinectl {' '.join(map(str, words))} ended with {result.returncode}: "
                    f"{(result.stderr or result.stdout).strip()[-400:]}")
    return (result.stdout + result.stderr).strip()


def compare_keyspaces(left, right, connect=lambda node, keyspace: etcd.Client(node.endpoint, keyspace), page=100,
                      keyspaces=KEYSPACES, ignored=()):
    """Every key of each keyspace, unless it has a prefix in `ignored`: value, create and mod revision, version. Returns their number.

    The restored cluster (`right`) must resume above every revision that the source has issued.
    """
    count = 0
    for keyspace in keyspaces:
        ours, theirs = (connect(node, keyspace) for node in (left, right))
        revisions = [c.get(b"x")["header"]["revision"] for c in (ours, theirs)]
        name = keyspace or "default"
        if not revisions[0] < revisions[1] < 2 ** 53:
            raise Wrong(f"keyspace {name}: the source is at revision {revisions[0]}, but the restored "
                        f"cluster resumed at {revisions[1]}")
        pages = [(kv for kv in client.all(page=page) if not kv["key"].startswith(ignored)) for client in (ours, theirs)]
        while True:
            first, second = (next(keys, None) for keys in pages)
            if first != second:
                raise Wrong(f"keyspace {name}: {first!r:.300} was restored as {second!r:.300}")
            if first is None:
                break
            count += 1
        ours.close()
        theirs.close()
    return count


def history(node: Node, path: str) -> Iterator[JSON]:
    """The entries of all pages of a history, without the parts that hold the server's address."""
    with closing(fhir.Server(node.fhir)) as server:
        following: str | None = f"{path}?_count={HISTORY_PAGE}"
        while following:
            page = parsed(f"GET {following}", server.get(following))
            for entry in page.get("entry", []):
                entry["fullUrl"] = entry["fullUrl"].removeprefix(f"{node.fhir}/")
                entry.get("response", {}).pop("location", None)
                yield entry
            following = next((link["url"].removeprefix(f"{node.fhir}/") for link in page.get("link", [])
                              if link["relation"] == "next"), None)


def compare_histories(left: Node, right: Node, written: Mapping[str, int]) -> int:
    """Compares every version and deletion in the base, with contents and times, and returns their number.

    `written` has the number of versions that the history must hold, by "Type/id".
    """
    found: Counter[str] = Counter()
    for first, second in zip_longest(history(left, "_history"), history(right, "_history")):
        if difference := fhir.difference(first, second):
            raise Wrong(f"{(first or second)['fullUrl']} was restored changed: {difference}")
        found[first["fullUrl"]] += 1
    for path, count in written.items():
        if found[path] != count:
            raise Wrong(f"the history has {found[path]} versions of {path}, instead of {count}")
    return found.total()


def compare_versions(left: Node, right: Node, written: Mapping[str, int]) -> None:
    """Compares the instance history of some resources, and a vread of each version. `written` is as above."""
    with closing(fhir.Server(left.fhir)) as source, closing(fhir.Server(right.fhir)) as restored:
        for path, count in written.items():
            entries, copies = (list(history(node, f"{path}/_history")) for node in (left, right))
            if len(entries) != count:
                raise Wrong(f"{path} has {len(entries)} versions, instead of {count}")
            if difference := fhir.difference(entries, copies):
                raise Wrong(f"{path} was restored changed: {difference}")
            for version in (entry["resource"]["meta"]["versionId"] for entry in entries if "resource" in entry):
                first, second = (server.get(f"{path}/_history/{version}") for server in (source, restored))
                if first.status != 200 or first.body != second.body:
                    raise Wrong(f"{path} version {version} was restored changed: "
                                f"{describe(first)} became {describe(second)}")
