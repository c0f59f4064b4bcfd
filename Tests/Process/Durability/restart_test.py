"""A member that starts again serves nothing that it knew to be out of date, and no FHIR under old settings."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

from Harness.calls import eventually
from Harness.checks import check
from lib import fhir, processes


def base_url(node):
    """The setting that a member uses for a write; None while it does not serve."""
    with contextlib.closing(fhir.Server(node.fhir)) as server:
        response = server.post("Patient", {"resourceType": "Patient"})
    return response.headers["location"].partition("/Patient/")[0] if response.status == 201 else None


def test_a_restarted_member_serves_nothing_stale(clusters):
    cluster = clusters.serving()
    node, *others = cluster.nodes

    def start_alone():
        cluster.start([node])
        processes.wait_until("the ports", lambda: cluster.run("get", "-", "--serializable", at=node).returncode == 0, 60)

    def applied(keyspace, key):
        return cluster.ok("get", key, "--serializable", "--keyspace", keyspace, at=node)

    cluster.ok("keyspace", "create", "notes")
    for keyspace in ("default", "notes"):
        cluster.ok("put", "k", "latest", "--keyspace", keyspace)
        eventually("the write", lambda keyspace=keyspace: "latest" in applied(keyspace, "k"))
    for _ in range(2):
        with check("after kill -9, it has what it had applied, although no leader says what is committed"):
            cluster.kill()
            start_alone()
            assert "latest" in applied("default", "k") and "latest" in applied("notes", "k")
    with check("a damaged file of applied indexes does not stop it"):
        cluster.kill()
        (node.data / "applied").write_bytes(b"\xff" * 200)
        cluster.serve()
    with check("a request that awaits the quorum gets a setting that was stored while the member was down"):
        assert not cluster.stop([node])
        cluster.wait_serving(others)
        cluster.ok("settings", "set", "fhir-base-url", "https://new.example/fhir")
        assert not cluster.stop(others)
        start_alone()
        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(eventually, "a write", lambda: base_url(node))
            cluster.start(others)
            assert first.result() == "https://new.example/fhir"
