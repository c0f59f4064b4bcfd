"""A cluster at level 2 is upgraded one node at a time, and serves every search while its index is replaced.

With --released DIR the old members run the binaries of 0.2.0. Without it they run this build with
`--max-cluster-level 2`.
"""

import argparse
import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from FHIR.reindex_test import SECONDS, load, patient, search
from lib import fhir, processes, reindexing
from lib.backups import endpoints
from lib.checks import Checks
from lib.cluster import LocalCluster
from lib.spinectl import Spinectl

# More patients are loaded than a search examines without the index, and record terms cannot serve `name`.
BY_START, BY_WORD = "Patient?name=carreno", "Patient?name=quinones"


class MixedCluster(LocalCluster):
    def __init__(self, folder, binaries, released):
        super().__init__(folder, binaries / "spined")
        self.released, self.old = released, {node.name for node in self.nodes}

    def command(self, node):
        words = super().command(node)
        if node.name not in self.old:
            return words
        return [self.released / "spined", *words[1:]] if self.released else [*words, "--max-cluster-level", "2"]

    def restart(self, node, old):
        assert not self.stop([node]), f"{node.name} had to be killed"
        (self.old.add if old else self.old.discard)(node.name)
        self.start([node])
        self.wait_serving()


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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--released", type=Path)
    options = parser.parse_args()
    binaries = options.bin.resolve()
    processes.exit_on_signals()
    checks = Checks("FHIR index upgrade")
    with processes.scratch() as folder:
        cluster = MixedCluster(Path(folder), binaries, options.released)
        cluster.start()
        cluster.wait_serving()
        clinic, ctl = Clinic(cluster), Spinectl(binaries)
        server = fhir.Server(cluster.nodes[0].fhir, SECONDS)
        reindexing.wait_complete(server, SECONDS)
        load(server)
        reindexing.wait_complete(server, SECONDS)
        server.close()

        with checks.check("mixed and held clusters, and a member that is rolled back, search the old index"):
            clinic.check_level_two()
            ctl.ok("upgrade", "hold", *endpoints(cluster))
            first = cluster.nodes[0]
            for node, old in [*((node, False) for node in cluster.nodes), (first, True), (first, False)]:
                cluster.restart(node, old)
                clinic.check_level_two()
            assert ctl.json("upgrade", "status", *endpoints(cluster))["level"] == 2

        with checks.check("every search is served while the index is replaced, and then finds later words"):
            processes.wait_until("every member's offer", lambda: all(
                member.get("supportedLevel") == 3
                for member in ctl.json("upgrade", "status", *endpoints(cluster))["members"]), SECONDS)
            ctl.ok("upgrade", "finalize", *endpoints(cluster))
            rounds = []

            def finds_words():
                clinic.write()
                assert all(clinic.found(BY_START))
                rounds.append(clinic.found(BY_WORD))
                return all(rounds[-1])

            processes.wait_until("the new index", finds_words, SECONDS, pause=0.2)
            print(f"        {len(rounds) - 1} rounds of searches ran during the pass")
            assert json.loads(server.get("Patient?active=true&_summary=count").body)["total"] == 1020
    checks.finish()


if __name__ == "__main__":
    main()
