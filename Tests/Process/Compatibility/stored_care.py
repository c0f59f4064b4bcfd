"""The requests that read back what release 0.3.0 added: a partitioned base with prescriptions and summaries."""

import json
import uuid
from contextlib import closing

from Compatibility.stored_data import SECONDS, Json
from lib import fhir, prescriptions, reindexing, services
from lib.secured import SecuredCluster

CARE = "fhir-care"
PRACTICE, PHARMACY = "Y99999", "FA123"


def send(cluster: SecuredCluster, token: str, method: str, path: str, body: Json | None = None, request_id: str = "") -> fhir.Answer:
    return services.Client(cluster.nodes, token).send(method, path, body, {"X-Request-ID": request_id or str(uuid.uuid4())})


def wait_indexed(cluster: SecuredCluster, token: str) -> None:
    with closing(fhir.Server(f"{services.origin(cluster.nodes[0])}/{CARE}", token=token)) as server:
        reindexing.wait_complete(server, 4 * SECONDS)


def read_care(cluster: SecuredCluster, plan: Json, token: str) -> dict[str, Json]:
    """Responses by area and request."""
    wait_indexed(cluster, token)
    client = services.Client(cluster.nodes, token)

    def resources(path: str) -> list[Json]:
        body = client.ok("GET", path)
        found = [entry["resource"] for entry in body.get("entry", [])] if body["resourceType"] == "Bundle" else [body]
        assert found, path
        return sorted(found, key=lambda resource: json.dumps(resource, sort_keys=True))

    def statuses(number: str) -> Json:
        found = prescriptions.statuses(client.ok("GET", f"{prescriptions.TRACKER}?nhsNumber={number}"))
        return {f"{name} {issue}": status for (name, issue), status in found.items()}

    return {"partitions": {path: resources(f"/{CARE}/{path}") for path in plan["reads"]},
            "prescriptions": {number: statuses(number) for number in plan["patients"]},
            "summaries": {path: resources(path) for path in plan["summaries"]}}
