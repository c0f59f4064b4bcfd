"""PDS and the NRL on three nodes: races between nodes, the loss of the quorum and of the leader, and a restore."""

import functools
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from Harness.checks import check
from lib import processes
from lib.backups import endpoints
from NHS import harness, nrl_writes, pds_create, pds_read
from NHS import people as p
from NHS import pointers as n
from NHS.clients import FHIR, NRL, PDS, new_id
from NHS.harness import together

AREA = "nhs-failover"
ALIAS = [p.add("/name/-", p.name("Irwin", use="temp"))]


def start(clusters, spinectl):
    cluster = harness.start(clusters, nodes=3)
    spinectl.ok("pds", "block", "add", pds_create.BLOCK, "--url", cluster.nodes[0].fhir)
    return cluster


@pytest.fixture(scope="module")
def shared_cluster(module_clusters, spinectl):
    return start(module_clusters, spinectl)


@pytest.fixture
def cluster(shared_cluster):
    yield shared_cluster
    harness.wait_indexed(shared_cluster.serve())


def test_a_block_is_active_at_every_node(cluster, spinectl):
    """a block that is assigned at one node is active at another"""
    assert "active" in spinectl.ok("pds", "block", "list", "--url", cluster.nodes[2].fhir).stdout


def settled(send):
    """Repeats a request as the description says to, until its outcome is known."""
    def attempt():
        response = send()
        return response.status not in (408, 503) and response

    return processes.wait_until("a definite response", attempt, 90, pause=0.2)


def test_concurrent_creates_get_distinct_numbers(cluster):
    """concurrent creates at different nodes get distinct, valid numbers"""
    clients = [PDS(node) for node in cluster.nodes] * 4
    bodies = [p.registration() for _ in clients]
    created = together([functools.partial(pds.create, body) for pds, body in zip(clients, bodies, strict=True)])
    numbers = [response.ok(201).json["id"] for response in created]
    assert len(set(numbers)) == len(clients) and set(numbers) <= set(p.numbers(*pds_create.BLOCK.split("-")))
    assert [clients[0].read(number).json["birthDate"] for number in numbers] == [body["birthDate"] for body in bodies]


def test_concurrent_creates_of_one_person_make_one_record(cluster):
    """concurrent creates of one person, however spelt, make one record"""
    clients = [PDS(node) for node in cluster.nodes] * 4
    for _ in range(3):
        born = p.birthday()
        responses = together([functools.partial(pds.create, p.registration(family, born=born))
                              for pds, family in zip(clients, ("Smith", "Smyth") * 3, strict=False)])
        number, = [response.json["id"] for response in responses if response.status == 201]
        assert all(r.status == 201 or r.error(200, "SINGLE_MATCH", number) for r in responses)
        assert clients[1].search(f"family=Sm*&birthdate=eq{born}").ids == [number]


def test_one_request_at_every_node_takes_effect_once(cluster):
    """one request sent to every node at once takes effect once"""
    clients = [PDS(node) for node in cluster.nodes] * 4
    body, headers = p.registration(), {"X-Request-ID": new_id()}
    created = together([functools.partial(pds.create, body, headers) for pds in clients[:6]])
    number, = {response.ok(201).json["id"] for response in created}
    headers = clients[0].replayable(number)
    updated = together([functools.partial(pds.update, number, ALIAS, headers) for pds in clients[:6]])
    assert len({response.ok().text for response in updated}) == 1
    assert FHIR(cluster.nodes[0]).versions(f"Patient/{number}") == 2


def test_one_of_supersedes_at_different_nodes_wins(cluster):
    """of supersedes that race at different nodes, one wins"""
    nrl_writes.check_race([NRL(node, "producer", n.OURS) for node in cluster.nodes],
                          NRL(cluster.nodes[1], "consumer", n.THEIRS))


class Writer:
    """Updates one patient until a request has no definite outcome."""

    def __init__(self, node):
        self.number = FHIR(node).put(p.patient())
        self.pds = PDS(node)
        self.headers = self.pds.replayable(self.number)
        self.acknowledged = 0

    def send(self, pds):
        return pds.update(self.number, [p.add("/multipleBirthInteger", self.acknowledged % 9 + 1)], self.headers)

    def run(self):
        while (response := self.send(self.pds)).status == 200:
            self.acknowledged += 1
            self.headers = {"X-Request-ID": new_id(), "If-Match": response.headers["etag"]}
        return response


def interrupt_writes(cluster):
    """Suspends the followers under load. Returns the statuses of the interrupted updates."""
    node = cluster.leader("fhir")
    followers = [other for other in cluster.nodes if other is not node]
    writers, number = [Writer(node) for _ in range(8)], FHIR(node).put(p.patient())
    calls = [*pds_read.operations(PDS(node), number).values(),
             *n.operations(NRL(node, "producer", n.OURS), number, "Y05868-1").values(),
             *n.operations(NRL(node, "consumer", n.OURS), number, "Y05868-1").values()]
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(writer.run) for writer in writers]
        try:
            try:
                processes.wait_until("updates", lambda: all(writer.acknowledged > 1 for writer in writers), 60)
            finally:
                for follower in followers:
                    processes.suspend(follower.pid)
            interrupted = [future.result() for future in running]
            for response in together(calls):
                response.error(408, "UNABLE_TO_CALL_SERVICE")
        finally:
            for follower in followers:
                os.kill(follower.pid, signal.SIGCONT)
    for writer, response in zip(writers, interrupted, strict=True):
        assert (response.status, response.code) in ((408, "UNABLE_TO_CALL_SERVICE"), (503, "SERVICE_UNAVAILABLE")), response
        assert response.status == 408 or int(response.headers["retry-after"]) > 0
        settled(functools.partial(writer.send, PDS(followers[0]))).ok()
        assert FHIR(followers[0]).versions(f"Patient/{writer.number}") == 1 + writer.acknowledged + 1
    return [response.status for response in interrupted]


@pytest.mark.full
def test_a_write_without_a_quorum_can_be_repeated(cluster):
    """without a quorum, a request gets 408 and a write in flight 503; repeating it applies it once"""
    # Every writer may happen to be between two writes.
    assert any(503 in interrupt_writes(cluster) for _ in range(4)), "no write was in flight"


@pytest.mark.full
def test_other_nodes_repeat_the_responses_of_a_killed_leader(cluster):
    """after the leader is killed, other nodes repeat its responses and not their effects"""
    node = cluster.leader("fhir")
    body, creating, pointing = p.registration(), {"X-Request-ID": new_id()}, {"X-Request-ID": new_id()}
    created = settled(lambda: PDS(node).create(body, creating)).ok(201).json
    number = created["id"]
    updating = PDS(node).replayable(number)
    updated = PDS(node).update(number, ALIAS, updating).ok()
    producer = NRL(node, "producer", n.OURS)
    successor = n.pointer(number, replaces=[producer.add(n.pointer(number))])
    target = producer.add(successor, pointing)
    cluster.kill([node])
    for other in (other for other in cluster.nodes if other is not node):
        pds, producer = PDS(other), NRL(other, "producer", n.OURS)
        again = settled(functools.partial(pds.update, number, ALIAS, updating)).ok()
        assert (again.json, again.headers["etag"]) == (updated.json, updated.headers["etag"])
        assert pds.create(body, creating).ok(201).json == created
        assert producer.add(successor, pointing) == target and producer.search(n.about(number)).ids == [target]
        assert FHIR(other).versions(f"Patient/{number}") == 2
        assert pds.create(p.registration()).ok(201).json["id"] > number


@pytest.mark.full
def test_a_restored_cluster_issues_no_number_twice(clusters, spinectl, folder):
    cluster = start(clusters, spinectl)
    with check("a restored cluster keeps its patients, and issues numbers only from a fresh block"):
        source = cluster.leader("fhir")
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        before = PDS(source).create(body, headers).ok(201).json
        spinectl.ok("backup", "create", "--endpoints", source.endpoint, folder / "backup")
        after = PDS(source).create(p.registration()).ok(201).json["id"]
        cluster.kill()
        restored = harness.start(clusters)
        spinectl.ok("backup", "restore", *endpoints(restored), folder / "backup")
        harness.wait_indexed(restored)
        pds, url = PDS(restored.nodes[0]), ("--url", restored.nodes[0].fhir)
        assert pds.search(f"family=Okafor&birthdate=eq{body['birthDate']}").ids == [before["id"]]
        assert pds.create(body, headers).ok(201).json == before
        pds.read(after).error(404, "RESOURCE_NOT_FOUND")
        spinectl.fails("pds", "block", "add", pds_create.BLOCK, *url)
        spinectl.fails("pds", "block", "add", f"{after}-9992099999", *url)
        assert "active" not in spinectl.ok("pds", "block", "list", *url).stdout
        pds.create(p.registration()).error(503, "SERVICE_UNAVAILABLE", "block")
        spinectl.ok("pds", "block", "add", "9994000000-9994000999", *url)
        assert pds.create(p.registration()).ok(201).json["id"] == next(p.numbers("9994000000"))

    with check("a restart does not close a block"):
        restored.stop()
        restored.serve()
        harness.wait_indexed(restored)
        assert pds.create(p.registration()).ok(201).json["id"].startswith("9994000")
