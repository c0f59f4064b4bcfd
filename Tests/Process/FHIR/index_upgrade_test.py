"""A cluster at level 2 is upgraded one node at a time, and serves every search while its index is replaced.

With --released DIR the old members run the binaries of 0.2.0. Without it they run this build with
`--max-cluster-level 2`.
"""

import json

from FHIR.reindex_test import BATCH, PATIENTS, SECONDS, load, patient, search
from Harness.checks import check, sized
from lib import fhir, processes, reindexing

# With --full, more patients are loaded than a search examines without the index, and record terms cannot serve `name`.
BY_START, BY_WORD = "Patient?name=carreno", "Patient?name=quinones"


def choose_program(cluster, node, released, old):
    """For the node's next start."""
    cluster.programs[node.name] = released.resolve() / "spined" if old and released else cluster.server
    cluster.extra[node.name] = ["--max-cluster-level", "2"] if old and not released else []


class Clinic:
    """Writes patients named Carreno Quinones, and searches for them at every node."""

    def __init__(self, cluster):
        self.nodes, self.ids = cluster.nodes, set()

    def write(self):
        for node in self.nodes:
            # The ids lie on both sides of the indexer's position.
            name = f"{'az'[len(self.ids) % 2]}{len(self.ids)}"
            server = fhir.Server(node.fhir, SECONDS)
            response = server.put(f"Patient/{name}", patient(name, "Carreno Quinones", False))
            server.close()
            assert response.status == 201, response
            self.ids.add(name)

    def found(self, query):
        """Whether each node finds all of them. A node must find all or none."""
        results = []
        for node in self.nodes:
            server = fhir.Server(node.fhir, SECONDS)
            ids = set(search(server, query))
            server.close()
            assert ids in (self.ids, set()), (node.name, query, self.ids - ids)
            results.append(bool(ids))
        return results

    def check_level_two(self):
        self.write()
        assert (self.found(BY_START), self.found(BY_WORD)) == ([True] * 3, [False] * 3)


def test_searches_are_served_throughout_an_upgrade(clusters, pytestconfig):
    cluster, released, count = clusters.new(), pytestconfig.option.released, sized(BATCH, PATIENTS)
    for node in cluster.nodes:
        choose_program(cluster, node, released, old=True)
    clinic, ctl = Clinic(cluster.serve()), cluster.ctl()
    server = fhir.Server(cluster.nodes[0].fhir, SECONDS)
    reindexing.wait_complete(server, SECONDS)
    load(server, count)
    reindexing.wait_complete(server, SECONDS)
    server.close()

    with check("mixed and held clusters, and a member that is rolled back, search the old index"):
        clinic.check_level_two()
        ctl.ok("upgrade", "hold")
        first = cluster.nodes[0]
        for node, old in [*((node, False) for node in cluster.nodes), (first, True), (first, False)]:
            choose_program(cluster, node, released, old)
            cluster.restart(node)
            cluster.wait_serving()
            clinic.check_level_two()
        assert ctl.json("upgrade", "status")["level"] == 2

    with check("every search is served while the index is replaced, and then finds later words"):
        processes.wait_until("every member's offer", lambda: all(
            member.get("supportedLevel", 0) >= 3
            for member in ctl.json("upgrade", "status")["members"]), SECONDS)
        ctl.ok("upgrade", "finalize")
        rounds = []

        def finds_words():
            clinic.write()
            assert all(clinic.found(BY_START))
            rounds.append(clinic.found(BY_WORD))
            return all(rounds[-1])

        processes.wait_until("the new index", finds_words, SECONDS, pause=0.2)
        print(f"{len(rounds) - 1} rounds of searches ran during the pass")
        assert json.loads(server.get("Patient?active=true&_summary=count").body)["total"] == count // 10
