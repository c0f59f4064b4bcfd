"""A generated release with the UK edition's shape: its import, its memory, and the CPU of requests that use it."""

import argparse
import json
import random
import re
import shutil
import statistics
import subprocess
import time
from pathlib import Path
from urllib.parse import quote

from lib import fhir, processes
from lib import terminology as t
from lib.cluster import ClusterError, Node
from lib.spinectl import Spinectl

from . import http_load, stores
from .results import Results, print_bars, table

SHARED = ("quick",)
PATIENTS, CONDITIONS, CLIENTS, ROUNDS = 500, 5, 16, 3
SCT = t.SNOMED_SYSTEM


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--concepts", type=int, help="of the release (1,200,000; quick: a tenth)")
    parser.add_argument("--release", type=Path, help="a zip file that Cluster/lib/terminology.py has written with so many concepts")


def resident_bytes(node: Node) -> int:
    """With the pages of mapped files."""
    return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[0]) << 10


def start_seconds(store: stores.Store, first_request: str) -> float:
    store.cluster.stop()
    began = time.monotonic()
    store.start()
    if (answer := fhir.Server(store.nodes[0].fhir).get(first_request)).status != 200:
        raise ClusterError(f"{first_request}: {answer.body[:300]!r}")
    return time.monotonic() - began


def load(server: fhir.Server, codes: list[str]) -> None:
    """A patient's Conditions have one code, so that a search by it and one from the root have the same matches."""
    for number, code in enumerate(codes):
        resources: list[dict[str, object]] = [{"resourceType": "Patient", "id": f"p{number}"}]
        resources += [
            {"resourceType": "Condition", "id": f"c{number}-{each}", "subject": {"reference": f"Patient/p{number}"},
             "code": {"coding": [{"system": SCT, "code": code}]}} for each in range(CONDITIONS)]
        entries = [{"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}} for each in resources]
        if (answer := server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})).status != 200:
            raise ClusterError(f"the load failed: {answer.body[:300]!r}")


def cpu_microseconds(node: Node, paths: list[str]) -> float:
    requests = [http_load.encode("GET", f"/fhir/{path}", {}) for path in paths]
    before = stores.precise_cpu(node.pid)
    responses = http_load.exchange_all(node.fhir_port, requests, CLIENTS)
    used = stores.precise_cpu(node.pid) - before
    for path, response in zip(paths, responses, strict=True):
        if response.status != 200 or path.startswith("Condition?") and response.body.count(b'"mode":"match"') != CONDITIONS:
            raise ClusterError(f"{path}: {response.status} {response.body[:300]!r}")
    return 1e6 * used / len(paths)


def run(options: argparse.Namespace, results: Results) -> None:
    concepts, chance = options.concepts or (120_000 if options.quick else 1_200_000), random.Random(1)
    options.dir.mkdir(parents=True, exist_ok=True)
    archive = options.release or options.dir / "release.zip"
    if not options.release:
        t.write_generated(archive, concepts)
    began = time.monotonic()
    subprocess.run(["unzip", "-q", archive, "-d", options.dir / "unzipped"], check=True)
    figures = {"unzip_seconds": time.monotonic() - began}
    shutil.rmtree(options.dir / "unzipped")

    store = stores.Store(options.dir / "member", options.bin / "spined", 1)
    store.start()
    try:
        node, everything = store.nodes[0], quote(f"{SCT}?fhir_vs")
        ctl, began = Spinectl(options.bin), time.monotonic()
        ctl.run("terminology", "import", archive, "--endpoints", node.client, code=0, seconds=3600)
        figures["import_seconds"] = time.monotonic() - began
        server = fhir.Server(node.fhir)
        active = [json.loads(server.get(f"ValueSet/$expand?url={everything}&activeOnly=true&count=1&offset={offset}").body)["expansion"]["contains"][0]
                  for offset in chance.sample(range(concepts * 7 // 10), PATIENTS)]
        load(server, [each["code"] for each in active])

        def any_code() -> str:
            return t.generated_code(chance.randrange(concepts))

        def typed(number: int) -> str:
            """The first keystrokes of a term."""
            return quote(active[number]["display"][:chance.randint(3, 12)])

        disorders = t.TOP_CONCEPTS["disorder"]
        kinds = {
            "read": lambda n: f"Condition/c{n}-0",
            "$subsumes": lambda n: f"CodeSystem/$subsumes?system={SCT}&codeA={disorders if n % 2 else any_code()}&codeB={any_code()}",
            "$validate-code": lambda n: f"ValueSet/$validate-code?url={everything}=isa/{disorders}&system={SCT}&code={any_code()}",
            "$validate-code, ECL": lambda n: f"ValueSet/$validate-code?url={everything}=ecl/%3C%3C{disorders}:*=*&system={SCT}&code={any_code()}",
            "search by code": lambda n: f"Condition?patient=p{n}&code={SCT}%7C{active[n]['code']}",
            ":below the root": lambda n: f"Condition?patient=p{n}&code:below={SCT}%7C{t.ROOT}",
            "type-ahead": lambda n: f"ValueSet/$expand?url={everything}&count=20&filter={typed(n)}"}
        figures["start_seconds"] = start_seconds(store, kinds["$subsumes"](0))
        rounds = [{name: cpu_microseconds(node, [path(number % PATIENTS) for number in range(8 * PATIENTS)]) for name, path in kinds.items()}
                  for _ in range(ROUNDS)]
        cpu = {name: statistics.median(each[name] for each in rounds) for name in kinds}
        figures["resident_bytes"] = resident_bytes(node)

        ctl.ok("keyspace", "delete", "terminology", "--confirm", "terminology", "--endpoints", node.client)
        processes.wait_until("the files' removal", lambda: not any((node.data / "terminology").iterdir()), 60)
        figures["plain_start_seconds"] = start_seconds(store, kinds["read"](0))
        for name in ("read", "search by code"):
            cpu_microseconds(node, [kinds[name](number % PATIENTS) for number in range(8 * ROUNDS * PATIENTS)])
        figures["plain_resident_bytes"] = resident_bytes(node)
    finally:
        store.stop()
    results.add("release", concepts=concepts, **figures, cpu_microseconds=cpu)
    results.print_context()
    table(["request", "CPU, µs"], list(map(list, cpu.items())))
    print_bars([
        ("import ÷ unzip", figures["import_seconds"] / figures["unzip_seconds"], "<=", 10),
        ("added memory, MB", (figures["resident_bytes"] - figures["plain_resident_bytes"]) / 1e6, "<=", 250),
        ("added seconds from the start to the first answer", figures["start_seconds"] - figures["plain_start_seconds"], "<=", 1),
        *((f"{name} ÷ read", cpu[name] / cpu["read"], "<=", 1.5) for name in ("$subsumes", "$validate-code", "$validate-code, ECL")),
        (":below the root ÷ search by code", cpu[":below the root"] / cpu["search by code"], "<=", 2),
        ("type-ahead ÷ read", cpu["type-ahead"] / cpu["read"], "<=", 10)])
