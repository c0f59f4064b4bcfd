"""The instructions of a page of 20 for each kind of search, and how many reads of one resource cost as much (decision 0019).

It loads Synthea's bundles into a new base of one member, and counts the whole server under callgrind.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "Cluster"))
from lib import fhir, reindexing
from lib.cluster import ClusterError
from suites import fhir_data
from suites.request_costs import SECONDS_MAX, ProfiledServer

BASE = "fhir-costs"
READS = 20
SEARCHES = [
    "Observation?code=8302-2",
    "Observation?date=ge2019",
    "Observation?date=ge2015&date=lt2016",
    "Observation?value-quantity=gt200",
    "Observation?code=29463-7&_sort=-value-quantity",
    "Observation?status:not=final",
    "Observation?code:text=glucose",
    "Observation?_content=glucose",
    "Observation?subject:Patient.gender=female",
    "Patient?address:contains=field",
]


def abandoned(profile: str) -> int:
    """A search that takes 50 ms on a read thread starts again on a scan thread. Here that happens only because callgrind is slow."""
    def cost(function: str) -> int:
        return sum(map(int, re.findall(rf"^cfn={re.escape(function)}.*\ncalls=.*\n\S+ (\d+)", profile, re.MULTILINE)))

    return cost("closure #1 in ReadCoordinator.countedWaiter(") if cost("closure #3 in ReadCoordinator.scan<") else 0


class SearchedServer(ProfiledServer):
    def load(self, programs: Path, files: list[Path]) -> None:
        """Without callgrind, which would take minutes."""
        wrap, self.cluster.wrap = self.cluster.wrap, lambda _: []
        self.cluster.start()
        self.cluster.wait_serving()
        subprocess.run([programs / "spinectl", "--endpoints", self.node.client, "fhir", "load", *files, "--base", BASE], check=True)
        self.node.base = BASE
        reindexing.wait_complete(fhir.Server(self.node.fhir), SECONDS_MAX)
        self.cluster.stop()
        self.cluster.wrap = wrap

    def count(self, client: fhir.Server, paths: list[str]) -> tuple[float, str]:
        """The instructions for each request, after the same requests have filled the caches, and their profile."""
        totals = []
        for _ in range(2):
            for number in self._paced(len(paths)):
                if (response := client.get(paths[number])).status != 200:
                    raise ClusterError(f"{paths[number]}: {response}")
            totals.append(self.totals()["instructions"])
        with open(f"{self.output}.{self.dumps}") as raw:
            profile = subprocess.run(["swift", "demangle", "--simplified"], stdin=raw, capture_output=True, text=True, check=True).stdout
        return (totals[1] - totals[0] - abandoned(profile)) / len(paths), profile

    def report(self, reads: list[str], searches: list[str], profiles: Path | None) -> None:
        self.cluster.start()
        self.cluster.wait_serving(seconds=SECONDS_MAX)
        with closing(fhir.Server(self.node.fhir, SECONDS_MAX)) as client:
            plans = [client.get(f"{search}&_count=20", Prefer="explain") for search in searches]
            with self._timers_held():
                read, _ = self.count(client, reads)
                print(f"A read takes {read:,.0f} instructions")
                for number, (search, plan) in enumerate(zip(searches, plans, strict=True)):
                    page, profile = self.count(client, [f"{search}&_count=20"])
                    found = len(json.loads(plan.body).get("entry", []))
                    print(f"{page / 1e6:7.1f} million {page / read:6.1f} reads {found:3} found  {search}  {plan.headers['x-search-plan']}")
                    if profiles:
                        profiles.mkdir(parents=True, exist_ok=True)
                        name = re.sub(r"\W+", "-", search)
                        (profiles / f"{number}-{name}.cg").write_text(profile)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the folder of spined and spinectl")
    parser.add_argument("--bundles", type=Path, required=True, help="a folder of Synthea's transaction bundles")
    parser.add_argument("--resources", type=int, default=13_000, help="the bundles are copied until the base has so many")
    parser.add_argument("--profiles", type=Path, help="a folder for callgrind's profile of each search")
    parser.add_argument("searches", nargs="*", default=SEARCHES)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        data = fhir_data.write(folder / "data", fhir_data.templates(options.bundles), options.resources)
        # Valgrind gives up on the debug information that Swift writes.
        subprocess.run(["strip", "--strip-debug", "-o", folder / "spined", options.bin / "spined"], check=True)
        server = SearchedServer(folder / "server", folder / "spined", is_secured=False)
        try:
            server.load(options.bin, sorted(data.folder.iterdir()))
            server.report([path for path in data.reads if path.startswith("Observation/")][:READS], options.searches, options.profiles)
        finally:
            server.cluster.kill()


if __name__ == "__main__":
    main()
