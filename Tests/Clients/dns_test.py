"""Members and spinectl with slow DNS. slow_resolver.c stands in for the resolver."""

import argparse
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent.parent / "Cluster"))
from lib import processes
from lib.checks import Checks
from lib.cluster import HOST, free_base_port
from lib.growing import PATIENCE, GrowingCluster


def with_resolver(library, milliseconds):
    return ["env", f"LD_PRELOAD={library}", f"LOOKUP_MILLISECONDS={milliseconds}"]


class NamedCluster(GrowingCluster):
    """Members listen on loopback and know each other by name."""

    def url(self, node):
        return node.peer.replace(HOST, f"slow-{node.name}.test")

    def command(self, node):
        words = super().command(node)
        for flag in ("--initial-cluster", "--initial-advertise-peer-urls"):
            at = words.index(flag) + 1
            for member in self.nodes:
                words[at] = words[at].replace(member.peer, self.url(member))
        return words


def check_members(checks, cluster, library):
    with checks.check("a member joins with 2.2 s per lookup, although one listed name hangs"):
        cluster.wait_started()
        node = cluster.new_node()
        processes.wait_until("member add", lambda: "added" in cluster.ctl(
            "member", "add", node.name, f"--peer-urls={cluster.url(node)}", code=None), PATIENCE, 0.2)
        cluster.nodes.append(node)
        listed = ",".join(f"{member.name}={member.peer}" for member in cluster.nodes)
        cluster.joining[node.name] = (f"gone=http://hang-gone.test:2380,{listed}", "existing")
        cluster.wrap = lambda _: with_resolver(library, 2200)
        cluster.start([node])
        cluster.wait_voting(node)

    with checks.check("a member's hanging name delays neither connections to the others nor a stop"):
        processes.wait_until("member add", lambda: "added" in cluster.ctl(
            "member", "add", "absent", "--learner", "--peer-urls=http://hang-absent.test:2380",
            code=None), PATIENCE, 0.2)
        node = cluster.nodes[2]
        processes.wait_until("the new member's address", lambda: "http://hang-absent.test:2380"
                             in cluster.members(at=[node]), PATIENCE)
        process = node.process
        assert cluster.stop([node]) == [] and process.returncode == 0, node.log_tail()
        cluster.wrap = lambda _: with_resolver(library, 0)
        cluster.start([node])
        cluster.wait_serving([node])


def client_cases(cluster):
    """(what is checked, milliseconds per lookup, endpoints, arguments, exit code, expected output)"""
    slow = [f"slow-{node.name}.test:{node.client_port}" for node in cluster.founders]
    hang = "hang-client.test:2379"
    return [
        ("a lookup may outlast the connect timeout", 5200, slow[:1],
         ["put", "a", "1", "--timeout", "30"], 0, ""),
        ("a read succeeds when each lookup outlasts its endpoint's share of the timeout", 5200, slow,
         ["get", "written", "--timeout", "15"], 0, "before"),
        ("a write fails over from a hanging name", 0, [hang, slow[0]],
         ["put", "b", "1", "--timeout", "30"], 0, ""),
        ("a hanging name does not delay the exit", 0, [hang], ["get", "a", "--timeout", "1"], 1, ""),
        ("an unknown name is reported", 0, ["unknown.test:2379"], ["get", "a"], 1,
         "cannot resolve unknown.test: "),
    ]


def check_clients(checks, binaries, cluster, library):
    cluster.ctl("put", "written", "before")
    with ThreadPoolExecutor(8) as pool:
        runs = [
            (name, code, text, pool.submit(
                subprocess.run,
                [*with_resolver(library, delay), binaries / "spinectl", *words,
                 "--endpoints", ",".join(endpoints)], capture_output=True, text=True, timeout=PATIENCE))
            for name, delay, endpoints, words, code, text in client_cases(cluster)]
        for name, code, text, run in runs:
            with checks.check(f"spinectl: {name}"):
                result = run.result()
                assert result.returncode == code and text in result.stdout + result.stderr, result


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("slow DNS")
    with processes.scratch() as scratch:
        folder = Path(scratch)
        library = folder / "slow_resolver.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-o", library,
                        HERE / "slow_resolver.c", "-ldl"], check=True, timeout=PATIENCE)
        cluster = NamedCluster(folder / "cluster", binaries / "spined", free_base_port(4))
        cluster.wrap = lambda _: with_resolver(library, 1200)
        cluster.start()
        with checks.check("a cluster forms with 1.2 s per lookup"):
            cluster.wait_serving(seconds=PATIENCE)
        if not checks.failed:
            check_clients(checks, binaries, cluster, library)
            check_members(checks, cluster, library)
    checks.finish()


if __name__ == "__main__":
    main()
