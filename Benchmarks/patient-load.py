"""Loads small Patients with random NHS numbers into one node, and prints the cost of each step of the load.

A cost that grows with the population shows a cache that thrashes (docs/formats/storage-engine.md).
"""

import argparse
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "Cluster"))

from lib import demographics, fhir, patients, processes
from lib.cluster import LocalCluster, Node

BUNDLE, CLIENTS, READS = 250, 3, 200


def numbers(bundle: int) -> list[str]:
    """About one in a thousand is drawn again by a later bundle, and is then an update."""
    chance = random.Random(bundle)
    return sorted({next(demographics.numbers(str(chance.randrange(10**9, 9_999_999_000)))) for _ in range(BUNDLE)})


def entry(number: str) -> dict[str, object]:
    n = int(number)
    return {"request": {"method": "PUT", "url": f"Patient/{number}"}, "resource": {
        "resourceType": "Patient", "id": number, "identifier": [{"system": "https://fhir.nhs.uk/Id/nhs-number", "value": number}],
        "name": [demographics.name(patients.FAMILIES[n % 1009 % len(patients.FAMILIES)])], "gender": ("female", "male")[n % 2],
        "birthDate": f"{1925 + n % 97}-{1 + n % 13 % 12:02}-{1 + n % 29 % 28:02}",
        "address": [demographics.address(f"LS{1 + n % 31} {n % 7}AE")]}}


def post(node: Node, bundle: int) -> None:
    server = fhir.Server(node.fhir, timeout=600)
    body = json.dumps({"resourceType": "Bundle", "type": "transaction", "entry": [entry(number) for number in numbers(bundle)]})
    response = server.post("", body.encode(), Prefer="return=minimal")
    server.close()
    if response.status != 200:
        sys.exit(f"bundle {bundle} got {response.status}: {response.body[:500]!r}")


def bytes_read(node: Node) -> int:
    """From files, the page cache and sockets."""
    return int(Path(f"/proc/{node.pid}/io").read_text().split()[1])


def is_quiet(node: Node) -> bool:
    before = bytes_read(node)
    time.sleep(2)
    return bytes_read(node) - before < 100_000


def bytes_per_read(node: Node, bundles: int) -> float:
    processes.wait_until("the end of compactions", lambda: is_quiet(node), 1800)
    server, before = fhir.Server(node.fhir), bytes_read(node)
    for bundle in random.choices(range(bundles), k=READS):
        number = random.choice(numbers(bundle))
        if (status := server.get(f"Patient/{number}").status) != 200:
            sys.exit(f"Patient/{number} got {status}")
    server.close()
    return (bytes_read(node) - before) / READS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the directory of spined")
    parser.add_argument("--dir", type=Path, required=True, help="a new directory for the node, which is kept")
    parser.add_argument("--steps", type=int, default=20, help="of 100,000 patients each (20)")
    options = parser.parse_args()
    if options.dir.exists() or options.steps < 1:
        parser.error("--dir must not exist yet, and --steps must be at least 1")
    processes.exit_on_signals()
    cluster = LocalCluster(options.dir, options.bin.resolve() / "spined", nodes=1)
    [node] = cluster.start()
    cluster.wait_serving()
    size = 100_000
    print("  patients  a second  CPU µs each  KB read each")
    with ThreadPoolExecutor(CLIENTS) as pool:
        for end in range(size, options.steps * size + 1, size):
            began, cpu, read = time.monotonic(), processes.cpu_seconds(node.pid), bytes_read(node)
            list(pool.map(lambda bundle: post(node, bundle), range((end - size) // BUNDLE, end // BUNDLE)))
            print(f"{end:10,} {size / (time.monotonic() - began):9,.0f} {(processes.cpu_seconds(node.pid) - cpu) / size * 1e6:12,.0f} "
                  f"{(bytes_read(node) - read) / size / 1e3:13,.1f}", flush=True)
    cluster.stop()
    cluster.flags += ["--cache-bytes", 64 << 20]
    cluster.start()
    cluster.wait_serving()
    print(f"With an empty cache of 64 MiB, a read takes {bytes_per_read(node, end // BUNDLE) / 1e3:,.0f} KB from files")
    cluster.stop()


if __name__ == "__main__":
    main()
