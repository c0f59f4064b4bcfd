"""Membership as operators change it: etcdctl on real processes, beside a real etcd's refusals.

docs/operations/membership.md says what is promised.
"""

import json
import os
import re
import shutil
import subprocess
import threading
import time

import grpc
import pytest
from Clients.support import needs, new_etcd
from Harness.calls import PATIENCE
from Harness.checks import check
from Harness.membership import id_of, members, promote, wait_started, wait_voting
from lib import etcd, processes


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


def seats(cluster, peer):
    """By keyspace, what the groups have a member as; None: none has it. {} while nobody answers."""
    result = cluster.run("member", "list", "-o", "json")
    if result.returncode:
        return {}
    rows = json.loads(result.stdout)
    return next((row["groups"] for row in rows if peer in row["peers"]), None)


def initial(listed, state):
    return {"--initial-cluster": listed, "--initial-cluster-state": state}


@pytest.fixture
def cluster(clusters):
    needs("etcdctl")
    cluster = clusters.serving()
    wait_started(cluster)
    return cluster


# --- etcd's refusals


def refusals(cluster):
    """The same requests on an etcd and on this store. Ids are drawn: they are told by role."""
    new, newer, newest = (cluster.new_node().peer for _ in range(3))
    said = []
    first = cluster.nodes[0]

    def ask(*words):
        # Of one member: each etcd counts for itself how long it has been connected.
        answer = cluster.etcdctl("member", *words, at=[first], code=None)
        # An id that begins with zeroes is padded.
        answer = re.sub(r" *\b[0-9a-f]{12,16}\b", " ID", answer)
        # The order of members is etcd's own, by its ids.
        answer = re.sub(r'CLUSTER="(.*)"', lambda m: ",".join(sorted(
            re.sub(r"\d+$", "PORT", part) for part in m[1].split(","))), answer)
        said.append((words[0], re.sub(r":\d{4,5}", ":PORT", answer)))

    # etcd wants to have been connected to all for five seconds.
    processes.wait_until("a healthy cluster", lambda: "already exists" in cluster.etcdctl(
        "member", "add", "x", f"--peer-urls={first.peer}", at=[first], code=None), PATIENCE,
        pause=0.5)
    ask("add", "x", f"--peer-urls={first.peer}")
    ask("add", "x", "--peer-urls=ftp://h:1")
    ask("add", "x")
    ask("promote", "1234")
    ask("promote", id_of(cluster, first))
    ask("remove", "1234")
    ask("update", "1234", f"--peer-urls={new}")
    ask("add", "l", f"--peer-urls={new}", "--learner")
    learner = members(cluster)[new][0]
    ask("add", "m", f"--peer-urls={newer}", "--learner")
    ask("promote", learner)
    ask("update", learner, f"--peer-urls={first.peer}")
    ask("update", learner, f"--peer-urls={newer}")
    ask("remove", learner)
    ask("remove", learner)
    # etcd makes ids of address and second: an address that was just removed would get the same one.
    ask("add", "v", f"--peer-urls={newest}")
    ask("add", "w", f"--peer-urls={newer}")
    ask("remove", members(cluster).get(newest, ["1234"])[0])
    return said


@pytest.mark.full
def test_changes_are_refused_as_by_etcd(clusters):
    """Requests are granted and refused in etcd's words."""
    needs("etcd", "etcdctl")
    answers = []
    for new in (lambda: new_etcd(clusters), clusters.new):
        cluster = new().serve()
        answers.append(refusals(cluster))
        cluster.stop()
    for theirs, ours in zip(*answers, strict=True):
        assert theirs == ours, f"etcd: {theirs}\nspined: {ours}"


# --- growing and shrinking


def check_growth(cluster, counts):
    # etcdctl bears a first connection that a busy machine is late for; grpcio does not.
    cluster.etcdctl("put", "before", "they came")
    for count in counts:
        with check(f"a learner joins with what etcdctl printed and becomes voter {count}"):
            node = cluster.new_node()
            member = cluster.add_with_etcdctl(node, "--learner")
            assert members(cluster)[node.peer] == (member, "", True), members(cluster)
            cluster.start([node])
            cluster.wait_serving([node], PATIENCE)
            assert seats(cluster, node.peer) == dict.fromkeys(
                ("system", "default", "fhir"), "learner")
            promote(cluster, member)
            assert members(cluster)[node.peer] == (member, node.name, False), members(cluster)
            assert seats(cluster, node.peer) == dict.fromkeys(
                ("system", "default", "fhir"), "voter")
            assert "they came" in cluster.etcdctl("get", "before", "--consistency=s", at=[node])
    with check("a member that joined starts again on its own data, whatever the flags say"):
        node = cluster.nodes[-1]
        cluster.kill([node])
        printed = cluster.changed[node.name]
        cluster.changed[node.name] = initial(f"{node.name}={node.peer}", "new")
        cluster.start([node])
        cluster.changed[node.name] = printed
        cluster.wait_serving([node], PATIENCE)
        assert id_of(cluster, node) == member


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


def check_follower_removal(cluster):
    with check("a follower that runs is removed, stops itself, and stays away"):
        node = next(n for n in cluster.nodes if n is not cluster.leader())
        cluster.etcdctl("member", "remove", id_of(cluster, node))
        assert node.peer not in members(cluster, at=[n for n in cluster.nodes if n is not node])
        stopped(cluster, node)


def check_leader_removal(cluster):
    with check("the leader is removed by its own hand"):
        node = cluster.leader()
        cluster.etcdctl("member", "remove", id_of(cluster, node), at=[node])
        stopped(cluster, node, checks_start=False)
        assert "they came" in cluster.etcdctl("get", "before")


# --- a lost disk


def check_replacement(cluster):
    """The operator's worst day, while clients of the other members write."""
    victim = next(n for n in cluster.nodes if n is not cluster.leader())
    others = [n for n in cluster.nodes if n is not victim]
    loads = [Load(node, f"{i}") for i, node in enumerate(others)]
    for load in loads:
        load.start()
    with check("a member that lost its disk is refused, and told how to replace it"):
        member = id_of(cluster, victim)
        cluster.kill([victim])
        shutil.rmtree(victim.data)
        cluster.start([victim])
        assert victim.process.wait(PATIENCE) == 1, victim.process.returncode
        said = victim.log_tail(100)
        assert "with another data directory" in said, said
        assert f"etcdctl member remove {member}" in said and "etcdctl member add" in said, said
    with check("it is replaced as that says, at the same address"):
        # A founder has begun a new one, a member that joined has not come so far.
        shutil.rmtree(victim.data, ignore_errors=True)
        cluster.etcdctl("member", "remove", member, at=others)
        cluster.nodes.remove(victim)
        node = cluster.new_node(like=victim)
        assert cluster.add_with_etcdctl(node) != member
        cluster.start([node])
        wait_voting(cluster, node)
    for load in loads:
        load.end()
    with check("meanwhile no client of the other members saw an error"):
        errors = [error for load in loads for error in load.errors]
        assert not errors, f"{len(errors)}: {errors[:5]}"
        assert all(load.written > 20 for load in loads), [load.written for load in loads]
    with check("the new member has what was written, and counts"):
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


def check_killed_leader(cluster):
    """kill -9 of whoever leads, some moments into a change: another one goes on."""
    with check("changes go on when the leader is killed in the middle of them"):
        for moment in (0.0, 0.05):
            node = cluster.new_node()
            member = cluster.add_with_etcdctl(node)
            cluster.start([node])
            victim = cluster.leader()
            time.sleep(moment)
            cluster.kill([victim])
            rest = [n for n in cluster.nodes if n is not victim]
            cluster.start([victim])
            cluster.wait_serving(seconds=PATIENCE)
            wanted = dict.fromkeys(("system", "default", "fhir"), "voter")
            processes.wait_until(
                "a voter in every group", lambda: seats(cluster, node.peer) == wanted,
                PATIENCE)
            removal = subprocess.Popen(
                ["etcdctl", "--endpoints", rest[0].endpoint, "--command-timeout=5s", "member",
                 "remove", member], env={**os.environ, "ETCDCTL_API": "3"},
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            victim = cluster.leader()
            time.sleep(moment)
            cluster.kill([victim])
            removal.wait(20)
            cluster.start([victim] if victim is not node else [])
            left = [n for n in cluster.nodes if n is not node]

            def gone():
                # The request may have died with the leader before it was written down.
                if node.peer in members(cluster, at=left):
                    cluster.etcdctl("member", "remove", member, at=left, code=None)
                return seats(cluster, node.peer) is None
            processes.wait_until("its removal from every group", gone, PATIENCE, pause=0.2)
            cluster.stop([node])
            cluster.nodes.remove(node)
            cluster.wait_serving(seconds=PATIENCE)


def test_member_joins_and_leaves(cluster):
    check_growth(cluster, [4])
    check_follower_removal(cluster)


@pytest.mark.full
def test_cluster_grows_shrinks_and_replaces_members(cluster):
    """One cluster throughout, so that the later changes also meet members that joined."""
    check_growth(cluster, [4, 5])
    check_follower_removal(cluster)
    check_leader_removal(cluster)
    check_replacement(cluster)
    check_killed_leader(cluster)


@pytest.mark.full
def test_node_that_was_not_added_is_refused(cluster):
    """A node that nobody has added is told so."""
    stranger = cluster.new_node()
    known = ",".join(f"{n.name}={n.peer}" for n in cluster.nodes)
    cluster.changed[stranger.name] = initial(f"{known},{stranger.name}={stranger.peer}", "existing")
    cluster.start([stranger])
    assert stranger.process.wait(PATIENCE) == 1
    assert f"etcdctl member add NAME --peer-urls={stranger.peer}" in stranger.log_tail(100)


@pytest.mark.full
def test_member_of_another_cluster_is_refused(cluster, clusters):
    """A member of another cluster is not heard, though it takes ours for one of its own."""
    ours = cluster.leader()
    other = clusters.new(base_port=cluster.founders[0].client_port, token="another cluster")
    other.made = cluster.made
    foreign = other.new_node()
    other.changed[foreign.name] = initial(
        f"{ours.name}={ours.peer},{foreign.name}={foreign.peer}", "new")
    other.start([foreign])
    try:
        # Both clusters and both members are named, so that an operator finds the wrong address.
        refusal = re.compile(r"a hello from member \w+ of cluster (\w+) to \w+; "
                             r"this is member (\w+) of cluster (\w+)")
        log = ours.folder / "log"
        found = processes.wait_until(
            "the refusal", lambda: refusal.search(log.read_text(errors="replace")), PATIENCE)
        assert found[1] != found[3] and found[2] == id_of(cluster, ours), found[0]
        assert not other.serves(foreign), "two members of which one is not heard served"
        assert foreign.peer not in members(cluster)
        cluster.etcdctl("put", "after", "the stranger")
    finally:
        other.kill([foreign])
