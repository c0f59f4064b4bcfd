"""Expunged text leaves every member's files without further writes (docs/client/records.md, "Expunge")."""

import contextlib
import random
import string

from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED, log
from lib import fhir, processes

PATIENCE = 90


def word():
    """Random letters stay as they are in a compressed table, and search terms are in lower case."""
    return "".join(random.choices(string.ascii_lowercase, k=24))


def store(node, name):
    """Returns the texts of the patient's two versions: an indexed name and one that only the value has."""
    texts = [word() for _ in range(4)]
    with contextlib.closing(fhir.Server(node.fhir)) as server:
        for family, text in (texts[:2], texts[2:]):
            patient = {"resourceType": "Patient", "id": name, "name": [{"family": family}], "maritalStatus": {"text": text}}
            assert server.put(f"Patient/{name}", patient).status in (200, 201)
    return texts


def expunge(node, name):
    with contextlib.closing(fhir.Server(node.fhir)) as server:
        assert server.post(f"Patient/{name}/$expunge", None).status == 200


def holders(node, texts):
    """The suffixes of the files that have part of a text."""
    found = set()
    for path in node.data.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            data = b"" if path.name == "reserve" else path.read_bytes()
            if any(text[4:20].encode() in data for text in texts):
                found.add(path.suffix or path.name)
    return found


def wait_purged(node, texts):
    processes.wait_until(f"the purge of {node.name}", lambda: not holders(node, texts), PATIENCE, 1)


def test_an_idle_member_purges_its_log_and_tables_across_a_restart(clusters):
    cluster = clusters.serving(nodes=1, sandbox=False)
    node = cluster.nodes[0]
    erased, kept = store(node, "erased"), store(node, "kept")
    cluster.restart(node)
    assert holders(node, erased) >= {".log", ".sst"}
    expunge(node, "erased")
    cluster.restart(node)
    # The purge may be replacing it already, so there can be two, and the older can go at any moment.
    manifest, is_new = min(node.data.rglob("MANIFEST-*")), False
    with contextlib.suppress(FileNotFoundError):
        is_new = manifest.stat().st_size > 4 << 20
    wait_purged(node, erased)
    with check("other records stay, and the member starts again"):
        assert ".sst" in holders(node, kept)
        processes.wait_until("the log line", lambda: "purged expunged records" in log(node), PATIENCE)
        # It names the first and last key of the old tables. After a slow start, it is the new one, which begins long.
        eventually("a new MANIFEST", lambda: not manifest.exists() or is_new)
        cluster.kill()
        cluster.serve()
        with contextlib.closing(fhir.Server(node.fhir)) as server:
            assert kept[3].encode() in server.get(f"Patient?family={kept[2]}").body


def test_a_partitioned_base_is_purged_after_a_crash(clusters):
    cluster = clusters.serving(nodes=1, sandbox=False).use_base(PARTITIONED)
    node = cluster.nodes[0]
    erased, kept = store(node, "erased"), store(node, "kept")
    cluster.restart(node)
    assert holders(node, erased) >= {".log", ".sst"}
    expunge(node, "erased")
    cluster.kill()
    cluster.serve()
    wait_purged(node, erased)
    with contextlib.closing(fhir.Server(node.fhir)) as server:
        assert kept[3].encode() in server.get(f"Patient?family={kept[2]}").body


def test_a_member_that_is_down_delays_no_purge_for_long_and_gets_a_snapshot(clusters):
    cluster = clusters.serving(sandbox=False)
    *others, down = cluster.nodes
    erased = store(down, "erased")
    cluster.stop([down])
    cluster.wait_serving(others)
    expunge(others[0], "erased")
    for node in others:
        wait_purged(node, erased)
    assert holders(down, erased) >= {".log", ".sst"}
    cluster.serve([down])
    wait_purged(down, erased)
    assert "group snapshot installed" in log(down) and "record expunged" not in log(down)
