"""PDS and the NRL on three nodes: races between nodes, the loss of the quorum and of the leader, and a restore."""

import functools
import os
import signal
from concurrent.futures import ThreadPoolExecutor

from lib import etcd, processes
from lib.backups import endpoints
from lib.spinectl import Spinectl
from NHS import conformance, harness, nrl_writes, pds_create, pds_read
from NHS import people as p
from NHS import pointers as n
from NHS.clients import FHIR, NRL, PDS, new_id
from NHS.harness import together

ALIAS = [p.add("/name/-", p.name("Irwin", use="temp"))]


def leader(cluster):
    return processes.wait_until("a leader", lambda: etcd.leader_of(cluster.nodes, 1, "fhir"), 60)


def settled(send):
    """Repeats a request as the description says to, until its outcome is known."""
    def attempt():
        response = send()
        return response.status not in (408, 503) and response

    return processes.wait_until("a definite response", attempt, 90, pause=0.2)


def check_races(checks, cluster):
    clients = [PDS(node) for node in cluster.nodes] * 4
    with checks.check("concurrent creates at different nodes get distinct, valid numbers"):
        bodies = [p.registration() for _ in clients]
        created = together([functools.partial(pds.create, body) for pds, body in zip(clients, bodies, strict=True)])
        numbers = [response.ok(201).json["id"] for response in created]
        assert len(set(numbers)) == len(clients) and set(numbers) <= set(p.numbers(*pds_create.BLOCK.split("-")))
        assert [clients[0].read(number).json["birthDate"] for number in numbers] == [body["birthDate"] for body in bodies]

    with checks.check("concurrent creates of one person, however spelt, make one record"):
        for _ in range(3):
            born = p.birthday()
            responses = together([functools.partial(pds.create, p.registration(family, born=born))
                                  for pds, family in zip(clients, ("Smith", "Smyth") * 3, strict=False)])
            number, = [response.json["id"] for response in responses if response.status == 201]
            assert all(r.status == 201 or r.error(200, "SINGLE_MATCH", number) for r in responses)
            assert clients[1].search(f"family=Sm*&birthdate=eq{born}").ids == [number]

    with checks.check("one request sent to every node at once takes effect once"):
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        created = together([functools.partial(pds.create, body, headers) for pds in clients[:6]])
        number, = {response.ok(201).json["id"] for response in created}
        headers = clients[0].replayable(number)
        updated = together([functools.partial(pds.update, number, ALIAS, headers) for pds in clients[:6]])
        assert len({response.ok().text for response in updated}) == 1
        assert FHIR(cluster.nodes[0]).versions(f"Patient/{number}") == 2

    with checks.check("of supersedes that race at different nodes, one wins"):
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
    node = leader(cluster)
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


def check_failures(checks, cluster):
    with checks.check("without a quorum, a request gets 408 and a write in flight 503; repeating it applies it once"):
        # Every writer may happen to be between two writes.
        assert any(503 in interrupt_writes(cluster) for _ in range(4)), "no write was in flight"

    with checks.check("after the leader is killed, other nodes repeat its responses and not their effects"):
        node = leader(cluster)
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


def check_restore(checks, cluster, folder, binaries):
    with checks.check("a restored cluster keeps its patients, and issues numbers only from a fresh block"):
        ctl, source = Spinectl(binaries), leader(cluster)
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        before = PDS(source).create(body, headers).ok(201).json
        ctl.ok("snapshot", "create", "--endpoints", source.endpoint, folder / "backup")
        after = PDS(source).create(p.registration()).ok(201).json["id"]
        cluster.kill()
        restored = harness.start(folder / "restored", binaries)
        ctl.ok("snapshot", "restore", *endpoints(restored), folder / "backup")
        harness.wait_indexed(restored)
        pds, url = PDS(restored.nodes[0]), ("--url", restored.nodes[0].fhir)
        assert pds.search(f"family=Okafor&birthdate=eq{body['birthDate']}").ids == [before["id"]]
        assert pds.create(body, headers).ok(201).json == before
        pds.read(after).error(404, "RESOURCE_NOT_FOUND")
        ctl.fails("pds", "block", "add", pds_create.BLOCK, *url)
        ctl.fails("pds", "block", "add", f"{after}-9992099999", *url)
        assert "active" not in ctl.ok("pds", "block", "list", *url).stdout
        pds.create(p.registration()).error(503, "SERVICE_UNAVAILABLE", "block")
        ctl.ok("pds", "block", "add", "9994000000-9994000999", *url)
        assert pds.create(p.registration()).ok(201).json["id"] == next(p.numbers("9994000000"))

    with checks.check("a restart does not close a block"):
        restored.stop()
        restored.start()
        restored.wait_serving()
        harness.wait_indexed(restored)
        assert pds.create(p.registration()).ok(201).json["id"].startswith("9994000")


def run(checks, folder, binaries):
    cluster = harness.start(folder / "source", binaries, nodes=3)
    with checks.check("a block that is assigned at one node is active at another"):
        Spinectl(binaries).ok("pds", "block", "add", pds_create.BLOCK, "--url", cluster.nodes[0].fhir)
        assert "active" in Spinectl(binaries).ok("pds", "block", "list", "--url", cluster.nodes[2].fhir).stdout
    check_races(checks, cluster)
    check_failures(checks, cluster)
    check_restore(checks, cluster, folder, binaries)
    conformance.check(checks, "nhs-failover")


if __name__ == "__main__":
    harness.main("PDS and NRL fail-over", run)
