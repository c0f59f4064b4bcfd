"""The server CPU of a prescription's life cycle (order, release, dispense, claim) against four plain FHIR writes."""

import argparse
import json
import shutil
import statistics
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from itertools import islice

from lib import demographics, fhir, prescriptions, reindexing, services
from lib.cluster import ClusterError
from lib.prescriptions import CLAIM, DISPENSE, JSON, PRESCRIBE, RELEASE, TRACKER, Prescription

from .http_load import encode, exchange_all
from .results import Results, print_bars, table
from .scale_cluster import PATIENCE_SECONDS, ScaledCluster

SHARED = ("quick", "rounds")
CLIENTS, PRACTICE, PHARMACY = 16, "Y99999", "FA123"
STEPS = {"order": PRESCRIBE, "release": RELEASE, "dispense": DISPENSE, "claim": CLAIM}
LIFE_CYCLE, SAME, SMALL = "life cycle", "same payloads", "small writes"
# By step, the CPU of one request in microseconds.
Costs = dict[str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--prescriptions", type=int, help="in each round (2,000; quick: 200)")


def bodies(prescription: Prescription) -> dict[str, JSON]:
    return {"order": prescription.order(), "release": prescription.release(PHARMACY),
            "dispense": prescription.dispense(PHARMACY), "claim": prescription.claim(PHARMACY)}


def post(path: str, body: JSON) -> bytes:
    headers = {"Content-Type": fhir.MEDIA_TYPE, "X-Request-ID": prescriptions.new_id()}
    return encode("POST", path, headers, json.dumps(body, separators=(",", ":")).encode())


def exchange(cluster: ScaledCluster, requests: list[bytes], status: int) -> list[JSON]:
    """Each member receives an equal share. The bodies are in the order of the requests."""
    found: dict[int, JSON] = {}
    for number, node in enumerate(cluster.nodes):
        share = range(number, len(requests), len(cluster.nodes))
        for index, response in zip(share, exchange_all(node.fhir_port, [requests[i] for i in share], CLIENTS), strict=True):
            if response.status != status:
                raise ClusterError(f"status {response.status} instead of {status}: {response.body[:600]!r}")
            found[index] = json.loads(response.body)
    return [found[index] for index in range(len(requests))]


def cost(cluster: ScaledCluster, requests: list[bytes], status: int) -> tuple[float, list[JSON]]:
    before = cluster.cpu_at_rest()
    responses = exchange(cluster, requests, status)
    return (cluster.cpu_at_rest() - before) / len(requests) * 1e6, responses


def life_cycles(cluster: ScaledCluster, batch: list[Prescription]) -> Costs:
    costs, messages = {}, [bodies(each) for each in batch]
    for step, path in STEPS.items():
        costs[step], responses = cost(cluster, [post(path, each[step]) for each in messages], 200)
        for each, response in zip(batch, responses, strict=True):
            is_right = (prescriptions.released(response) == [(each.id, 1)] if step == "release"
                        else [issue["severity"] for issue in response["issue"]] == ["information"])
            if not is_right:
                raise ClusterError(f"the {step} of {each.id} returned {response!r:.600}")
    tracked = exchange(cluster, [encode("GET", f"{TRACKER}?nhsNumber={each.patient}", {"X-Request-ID": prescriptions.new_id()})
                                 for each in batch], 200)
    for each, response in zip(batch, tracked, strict=True):
        if prescriptions.statuses(response) != {(each.id, 1): services.CLAIMED}:
            raise ClusterError(f"after its claim, the tracker has {prescriptions.statuses(response)} for {each.id}")
    return costs


def plain_writes(cluster: ScaledCluster, resources: list[dict[str, JSON]]) -> Costs:
    costs = {}
    for step in STEPS:
        sent = [each[step] for each in resources]
        costs[step], responses = cost(cluster, [post(f"/fhir/{each['resourceType']}", each) for each in sent], 201)
        for resource, stored in zip(sent, responses, strict=True):
            if "versionId" not in stored["meta"] or any(stored.get(name) != value for name, value in resource.items()):
                raise ClusterError(f"a plain write of a {resource['resourceType']} returned {stored!r:.600}")
    return costs


def same_payloads(cluster: ScaledCluster, batch: list[Prescription]) -> Costs:
    """Creates two message Bundles, a Parameters and a Claim: the bodies of the life cycle, as they are."""
    return plain_writes(cluster, [bodies(each) for each in batch])


def small_writes(cluster: ScaledCluster, batch: list[Prescription]) -> Costs:
    """Creates four Patients, each with an identifier, a name, a gender and a birth date."""
    def patient() -> JSON:
        return {"resourceType": "Patient", "identifier": [{"system": prescriptions.UUID, "value": prescriptions.new_id()}],
                "name": [demographics.name()], "gender": "female", "birthDate": "1984-01-31"}

    return plain_writes(cluster, [{step: patient() for step in STEPS} for _ in batch])


WORKLOADS: dict[str, Callable[[ScaledCluster, list[Prescription]], Costs]] = {
    LIFE_CYCLE: life_cycles, SAME: same_payloads, SMALL: small_writes}


def measure(cluster: ScaledCluster, count: int, rounds: int) -> dict[str, list[Costs]]:
    """Each workload's rounds. Their order alternates, because the store grows. A short first round warms the caches."""
    cluster.set_up(0)
    with closing(fhir.Server(cluster.nodes[0].fhir)) as server:
        reindexing.wait_complete(server, PATIENCE_SECONDS)
    numbers, samples = enumerate(demographics.numbers("9990000000")), defaultdict(list)
    for turn in range(rounds + 1):
        for name in WORKLOADS if turn % 2 else reversed(WORKLOADS):
            batch = [Prescription(prescriptions.prescription_id(serial, PRACTICE), number, PRACTICE, nominated=PHARMACY)
                     for serial, number in islice(numbers, count if turn else max(3, count // 10))]
            costs = WORKLOADS[name](cluster, batch)
            if turn:
                samples[name].append(costs)
    return samples


def run(options: argparse.Namespace, results: Results) -> None:
    count = options.prescriptions if options.prescriptions is not None else 200 if options.quick else 2_000
    # Each prescription has a patient of its own, and the test range has about 900,000 NHS numbers.
    if count < 3 or count * (options.rounds + 1) * len(WORKLOADS) > 900_000:
        raise ClusterError("--prescriptions must be at least 3, and at most 300,000 in all rounds and the warm-up")
    folder = options.dir.resolve() / "prescriptions"
    shutil.rmtree(folder, ignore_errors=True)
    cluster = ScaledCluster(folder, options.bin, 3)
    try:
        samples = measure(cluster, count, options.rounds)
    finally:
        cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    rows, totals = [], {}
    for name in WORKLOADS:
        steps = {step: statistics.median(costs[step] for costs in samples[name]) for step in STEPS}
        each_round = [sum(costs.values()) for costs in samples[name]]
        totals[name] = statistics.median(each_round)
        results.add(name, prescriptions=count, server_cpu_us=totals[name], rounds_cpu_us=each_round, steps_cpu_us=steps)
        rows.append([name, *steps.values(), totals[name], totals[LIFE_CYCLE] / totals[name]])
    results.print_context()
    print(f"CPU of all three members, µs. Both kinds of plain write are POSTs to /fhir.\n"
          f"{SAME}: {same_payloads.__doc__}\n{SMALL}: {small_writes.__doc__}\n")
    table(["workload", *STEPS, "all four", "life cycle / this"], rows)
    print_bars([("CPU of a life cycle / four plain writes of its payloads", totals[LIFE_CYCLE] / totals[SAME], "<=", 1.5)])
