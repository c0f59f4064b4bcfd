"""Membership as operators change it: etcdctl on real processes, beside a real etcd's refusals.

docs/operations/membership.md says what is promised. Every server is started by this script and ends with it.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, processes  # noqa: E402
from lib.checks import Checks  # noqa: E402
from lib.cluster import HOST, free_base_port  # noqa: E402
from lib.growing import PATIENCE, GrowingCluster, in_sync  # noqa: E402


class Load(threading.Thread):
    """Puts keys of its own, one after the other; keeps every error."""

    def __init__(self, node, name):
        super().__init__(daemon=True)
        self.client = etcd.Client(node.endpoint)
        self.prefix = f"load/{name}/".encode()
        self.stop = threading.Event()
        self.written, self.errors = 0, []

    def run(self):
        while not self.stop.is_set():
            try:
                self.client.put(self.prefix + str(self.written).encode(), b"x", timeout=20)
                self.written += 1
            except grpc.RpcError as error:
                self.errors.append(f"{error.code()}: {error.details()}")

    def end(self):
        self.stop.set()
        self.join(30)
        self.client.close()


def spinectl(binaries, cluster, *words):
    endpoints = ",".join(node.endpoint for node in cluster.nodes if node.running())
    result = subprocess.run(
        [binaries / "spinectl", *words, "--endpoints", endpoints, "-o", "json"],
        capture_output=True, text=True, timeout=40)
    return json.loads(result.stdout) if result.returncode == 0 else None


def seats(binaries, cluster, peer):
    """By keyspace, what the groups have a member as; None: none has it. {} while nobody answers."""
    rows = spinectl(binaries, cluster, "member", "list")
    if rows is None:
        return {}
    return next((row["groups"] for row in rows if peer in row["peers"]), None)


# --- etcd's refusals


def refusals(cluster):
    """The same requests on an etcd and on this store. Ids are drawn: they are told by role."""
    new, newer, newest = (f"http://{HOST}:{cluster.base_port + 90 + i}" for i in (1, 2, 3))
    said = []
    first = cluster.nodes[0]

    def ask(*words):
        # Of one member: each etcd counts for itself how long it has been connected.
        answer = cluster.ctl("member", *words, at=[first], code=None)
        # An id that begins with zeroes is padded.
        answer = re.sub(r" *\b[0-9a-f]{12,16}\b", " ID", answer)
        # The order of members is etcd's own, by its ids.
        answer = re.sub(r'CLUSTER="(.*)"', lambda m: ",".join(sorted(
            re.sub(r"\d+$", "PORT", part) for part in m[1].split(","))), answer)
        said.append((words[0], re.sub(r":\d{4,5}", ":PORT", answer)))

    # etcd wants to have been connected to all for five seconds.
    processes.wait_until("a healthy cluster", lambda: "already exists" in cluster.ctl(
        "member", "add", "x", f"--peer-urls={first.peer}", at=[first], code=None), PATIENCE,
        pause=0.5)
    ask("add", "x", f"--peer-urls={first.peer}")
    ask("add", "x", "--peer-urls=ftp://h:1")
    ask("add", "x")
    ask("promote", "1234")
    ask("promote", cluster.id_of(first))
    ask("remove", "1234")
    ask("update", "1234", f"--peer-urls={new}")
    ask("add", "l", f"--peer-urls={new}", "--learner")
    learner = cluster.members()[new][0]
    ask("add", "m", f"--peer-urls={newer}", "--learner")
    ask("promote", learner)
    ask("update", learner, f"--peer-urls={first.peer}")
    ask("update", learner, f"--peer-urls={newer}")
    ask("remove", learner)
    ask("remove", learner)
    # etcd makes ids of address and second: an address that was just removed would get the same one.
    ask("add", "v", f"--peer-urls={newest}")
    ask("add", "w", f"--peer-urls={newer}")
    ask("remove", cluster.members().get(newest, ["1234"])[0])
    return said


def check_refusals(checks, folder, program, base_port):
    if not shutil.which("etcd"):
        checks.skip("refusals beside etcd", "Debian's etcd-server is not installed")
        return
    answers = {}
    for server, port in (("etcd", base_port), (program, base_port + 100)):
        cluster = GrowingCluster(folder / Path(server).name, shutil.which("etcd") if server == "etcd"
                          else server, port)
        cluster.start()
        cluster.wait_serving()
        answers[Path(server).name] = refusals(cluster)
        cluster.stop()
    with checks.check("requests are granted and refused in etcd's words"):
        for theirs, ours in zip(answers["etcd"], answers["spined"]):
            assert theirs == ours, f"etcd: {theirs}\nspined: {ours}"


# --- growing and shrinking


def check_growth(checks, binaries, cluster):
    # etcdctl bears a first connection that a busy machine is late for; grpcio does not.
    cluster.ctl("put", "before", "they came")
    for count in (4, 5):
        with checks.check(f"a learner joins with what etcdctl printed and becomes voter {count}"):
            node = cluster.new_node()
            member = cluster.add(node, "--learner")
            assert cluster.members()[node.peer] == (member, "", True), cluster.members()
            cluster.start([node])
            cluster.wait_serving([node], PATIENCE)
            assert seats(binaries, cluster, node.peer) == dict.fromkeys(
                ("system", "default", "fhir"), "learner")
            in_sync(cluster, member)
            assert cluster.members()[node.peer] == (member, node.name, False), cluster.members()
            assert seats(binaries, cluster, node.peer) == dict.fromkeys(
                ("system", "default", "fhir"), "voter")
            assert "they came" in cluster.ctl("get", "before", "--consistency=s", at=[node])
    with checks.check("a member that joined starts again on its own data, whatever the flags say"):
        node = cluster.nodes[-1]
        cluster.kill([node])
        printed = cluster.joining[node.name]
        cluster.joining[node.name] = (f"{node.name}={node.peer}", "new")
        cluster.start([node])
        cluster.joining[node.name] = printed
        cluster.wait_serving([node], PATIENCE)
        assert cluster.id_of(node) == member


def stopped(cluster, node, checks_start=True):
    """A removed member ends by itself, and says why, then and at a later start."""
    processes.wait_until(f"the end of {node.name}", lambda: not node.running(), PATIENCE)
    assert node.process.wait(5) == 0, node.process.returncode
    assert "has been removed from the cluster" in node.log_tail(100), node.log_tail(100)
    if checks_start:
        node.process = None
        (node.folder / "log").unlink()
        cluster.start([node])
        assert node.process.wait(PATIENCE) == 1, node.process.returncode
        assert "has been removed from the cluster" in node.log_tail(100), node.log_tail(100)
    cluster.nodes.remove(node)


def leader(cluster):
    found = []
    processes.wait_until(
        "a leader", lambda: found.append(etcd.leader_of(cluster.nodes)) or found[-1], PATIENCE)
    return found[-1]


def check_shrinking(checks, cluster):
    with checks.check("a follower that runs is removed, stops itself, and stays away"):
        node = next(n for n in cluster.nodes if n is not leader(cluster))
        cluster.ctl("member", "remove", cluster.id_of(node))
        assert node.peer not in cluster.members(at=[n for n in cluster.nodes if n is not node])
        stopped(cluster, node)
    with checks.check("the leader is removed by its own hand"):
        node = leader(cluster)
        cluster.ctl("member", "remove", cluster.id_of(node), at=[node])
        stopped(cluster, node, checks_start=False)
        assert "they came" in cluster.ctl("get", "before")


# --- a lost disk


def check_replacement(checks, cluster):
    """The operator's worst day, while clients of the other members write."""
    victim = next(n for n in cluster.nodes if n is not leader(cluster))
    others = [n for n in cluster.nodes if n is not victim]
    loads = [Load(node, f"{i}") for i, node in enumerate(others)]
    for load in loads:
        load.start()
    with checks.check("a member that lost its disk is refused, and told how to replace it"):
        member = cluster.id_of(victim)
        cluster.kill([victim])
        shutil.rmtree(victim.data)
        cluster.start([victim])
        assert victim.process.wait(PATIENCE) == 1, victim.process.returncode
        said = victim.log_tail(100)
        assert "had another data directory" in said, said
        assert f"etcdctl member remove {member}" in said and "etcdctl member add" in said, said
    with checks.check("it is replaced as that says, at the same address"):
        # A founder has begun a new one, a member that joined has not come so far.
        shutil.rmtree(victim.data, ignore_errors=True)
        cluster.ctl("member", "remove", member, at=others)
        cluster.nodes.remove(victim)
        node = cluster.new_node(like=victim)
        assert cluster.add(node) != member
        cluster.start([node])
        cluster.wait_voting(node)
    for load in loads:
        load.end()
    with checks.check("meanwhile no client of the other members saw an error"):
        errors = [error for load in loads for error in load.errors]
        assert not errors, f"{len(errors)}: {errors[:5]}"
        assert all(load.written > 20 for load in loads), [load.written for load in loads]
    with checks.check("the new member has what was written, and counts"):
        # Of three, it and one other are a majority.
        cluster.kill([others[0]])
        client = etcd.Client(node.endpoint)
        for load in loads:
            def count():
                try:
                    return client.get(load.prefix, range_end=etcd.prefix_end(load.prefix),
                                      count_only=1, timeout=9)["count"]
                except grpc.RpcError:
                    return None
            found = processes.wait_until("a majority with the new member", count, PATIENCE)
            assert found == load.written, (found, load.written)
        client.close()
        cluster.start([others[0]])
        cluster.wait_serving()


# --- a leader that dies


def check_killed_leader(checks, binaries, cluster):
    """kill -9 of whoever leads, some moments into a change: another one goes on."""
    with checks.check("changes go on when the leader is killed in the middle of them"):
        for moment in (0.0, 0.05):
            node = cluster.new_node()
            member = cluster.add(node)
            cluster.start([node])
            victim = leader(cluster)
            time.sleep(moment)
            cluster.kill([victim])
            rest = [n for n in cluster.nodes if n is not victim]
            cluster.start([victim])
            cluster.wait_serving(seconds=PATIENCE)
            wanted = dict.fromkeys(("system", "default", "fhir"), "voter")
            processes.wait_until(
                "a voter in every group", lambda: seats(binaries, cluster, node.peer) == wanted,
                PATIENCE)
            removal = subprocess.Popen(
                ["etcdctl", "--endpoints", rest[0].endpoint, "--command-timeout=5s", "member",
                 "remove", member], env={**os.environ, "ETCDCTL_API": "3"},
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            victim = leader(cluster)
            time.sleep(moment)
            cluster.kill([victim])
            removal.wait(20)
            cluster.start([victim] if victim is not node else [])
            left = [n for n in cluster.nodes if n is not node]

            def gone():
                # The request may have died with the leader before it was written down.
                if node.peer in cluster.members(at=left):
                    cluster.ctl("member", "remove", member, at=left, code=None)
                return seats(binaries, cluster, node.peer) is None
            processes.wait_until("its removal from every group", gone, PATIENCE, pause=0.2)
            cluster.stop([node])
            cluster.nodes.remove(node)
            cluster.wait_serving(seconds=PATIENCE)


def check_joining_refused(checks, cluster):
    with checks.check("a node that nobody has added is told so"):
        stranger = cluster.new_node()
        known = ",".join(f"{n.name}={n.peer}" for n in cluster.nodes)
        cluster.joining[stranger.name] = (f"{known},{stranger.name}={stranger.peer}", "existing")
        cluster.start([stranger])
        assert stranger.process.wait(PATIENCE) == 1
        assert f"etcdctl member add NAME --peer-urls={stranger.peer}" in stranger.log_tail(100)
    with checks.check("a member of another cluster is not heard, though it takes ours for one of its own"):
        ours = leader(cluster)
        other = GrowingCluster(cluster.folder / "other", cluster.server, cluster.base_port,
                               token="another cluster")
        other.made = cluster.made
        foreign = other.new_node()
        other.joining[foreign.name] = (
            f"{ours.name}={ours.peer},{foreign.name}={foreign.peer}", "new")
        other.start([foreign])
        try:
            # Both clusters and both members are named, so that an operator finds the wrong address.
            refusal = re.compile(r"a hello from member \w+ of cluster (\w+) to \w+; "
                                 r"this is member (\w+) of cluster (\w+)")
            log = ours.folder / "log"
            found = processes.wait_until(
                "the refusal", lambda: refusal.search(log.read_text(errors="replace")), PATIENCE)
            assert found[1] != found[3] and found[2] == cluster.id_of(ours), found[0]
            assert not other.serves(foreign), "two members of which one is not heard served"
            assert foreign.peer not in cluster.members()
            cluster.ctl("put", "after", "the stranger")
        finally:
            other.kill([foreign])


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--base-port", type=int, help="of 240 free ones; drawn when not given")
    options = parser.parse_args()
    processes.exit_on_signals()
    checks = Checks("members")
    binaries = options.bin.resolve()
    with processes.scratch() as folder:
        folder = Path(folder)
        base = options.base_port or free_base_port(24)
        check_refusals(checks, folder, binaries / "spined", base)
        cluster = GrowingCluster(folder / "growing", binaries / "spined", base)
        cluster.start()
        cluster.wait_started()
        check_growth(checks, binaries, cluster)
        check_shrinking(checks, cluster)
        check_replacement(checks, cluster)
        check_killed_leader(checks, binaries, cluster)
        check_joining_refused(checks, cluster)
        cluster.stop()
    checks.finish()


if __name__ == "__main__":
    main()
