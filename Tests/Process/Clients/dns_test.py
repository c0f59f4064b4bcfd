"""Members and spinectl with slow DNS. slow_resolver.c stands in for the resolver."""

import subprocess
from pathlib import Path

import pytest
from Clients.support import needs
from Harness.calls import PATIENCE
from Harness.checks import check
from Harness.membership import members, wait_started, wait_voting
from lib import processes
from lib.cluster import HOST


def with_resolver(library, milliseconds):
    return ["env", f"LD_PRELOAD={library}", f"LOOKUP_MILLISECONDS={milliseconds}"]


def named(node):
    return node.peer.replace(HOST, f"slow-{node.name}.test")


def use_names(cluster, node, *others):
    """The node listens on loopback, and knows the members by name."""
    listed = [*others, *(f"{member.name}={named(member)}" for member in cluster.nodes)]
    cluster.changed[node.name] |= {"--initial-cluster": ",".join(listed), "--initial-advertise-peer-urls": named(node)}


@pytest.fixture(scope="module")
def library(module_folder):
    path = module_folder / "slow_resolver.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-o", path, Path(__file__).with_name("slow_resolver.c"),
                    "-ldl"], check=True, timeout=PATIENCE)
    return path


@pytest.fixture(scope="module")
def cluster(module_clusters, library):
    cluster = module_clusters.new(flags=["--insecure"], wrap=lambda _: with_resolver(library, 1200))
    for node in cluster.nodes:
        use_names(cluster, node)
    with check("a cluster forms with 1.2 s per lookup"):
        cluster.serve()
    cluster.ok("put", "written", "before")
    return cluster


@pytest.mark.parametrize(("name", "milliseconds", "hosts", "words", "code", "text"), [
    pytest.param("a lookup may outlast the connect timeout", 5200, ["n1"], ["put", "a", "1", "--timeout", "30"], 0, "",
                 id="slow-write", marks=pytest.mark.full),
    pytest.param("a read succeeds when each lookup outlasts its endpoint's share of the timeout", 5200, ["n1", "n2", "n3"],
                 ["get", "written", "--timeout", "15"], 0, "before", id="slow-read", marks=pytest.mark.full),
    pytest.param("a write fails over from a hanging name", 0, ["hang-client.test:2379", "n1"],
                 ["put", "b", "1", "--timeout", "30"], 0, "", id="failover", marks=pytest.mark.full),
    pytest.param("a hanging name does not delay the exit", 0, ["hang-client.test:2379"], ["get", "a", "--timeout", "1"],
                 1, "", id="exit"),
    pytest.param("an unknown name is reported", 0, ["unknown.test:2379"], ["get", "a"], 1,
                 "cannot resolve unknown.test: ", id="unknown"),
])
def test_spinectl_copes_with_slow_lookups(spinectl, cluster, library, name, milliseconds, hosts, words, code, text):
    slow = {node.name: f"slow-{node.name}.test:{node.client_port}" for node in cluster.founders}
    command = spinectl.command(*words, "--endpoints", ",".join(slow.get(host, host) for host in hosts))
    with check(f"spinectl: {name}"):
        result = subprocess.run([*with_resolver(library, milliseconds), *command], capture_output=True, text=True,
                                timeout=PATIENCE)
        assert result.returncode == code and text in result.stdout + result.stderr, result


@pytest.mark.full
def test_members_join_and_restart_with_hanging_names(cluster, library):
    needs("etcdctl")
    with check("a member joins with 2.2 s per lookup, although one listed name hangs"):
        wait_started(cluster)
        node = cluster.new_node()
        processes.wait_until("member add", lambda: "added" in cluster.etcdctl(
            "member", "add", node.name, f"--peer-urls={named(node)}", code=None), PATIENCE, 0.2)
        cluster.nodes.append(node)
        use_names(cluster, node, "gone=http://hang-gone.test:2380")
        cluster.changed[node.name]["--initial-cluster-state"] = "existing"
        cluster.wrap = lambda _: with_resolver(library, 2200)
        cluster.start([node])
        wait_voting(cluster, node)

    with check("a member's hanging name delays neither connections to the others nor a stop"):
        processes.wait_until("member add", lambda: "added" in cluster.etcdctl(
            "member", "add", "absent", "--learner", "--peer-urls=http://hang-absent.test:2380",
            code=None), PATIENCE, 0.2)
        node = cluster.nodes[2]
        processes.wait_until("the new member's address", lambda: "http://hang-absent.test:2380"
                             in members(cluster, at=[node]), PATIENCE)
        process = node.process
        assert cluster.stop([node]) == [] and process.returncode == 0, node.log_tail()
        cluster.wrap = lambda _: with_resolver(library, 0)
        cluster.start([node])
        cluster.wait_serving([node])
