"""The progress of the FHIR search index."""

import json
from typing import Any

from . import fhir, processes


def progress(server: fhir.Server) -> dict[str, Any]:
    """The parameters of `GET $reindex` by name. Empty while the node cannot serve reads."""
    response = server.get("$reindex")
    if response.status == 503:
        return {}
    if response.status != 200:
        raise OSError(f"GET $reindex: status {response.status}, {response.body[:400]!r}")
    return {parameter.pop("name"): next(iter(parameter.values()))
            for parameter in json.loads(response.body)["parameter"]}


def wait_complete(server: fhir.Server, seconds: float) -> None:
    processes.wait_until(
        "a complete search index", lambda: progress(server).get("status") == "complete", seconds, pause=0.2)


def wait_verified(server: fhir.Server, seconds: float) -> None:
    """Until a restored index has been compared with its records. A base without `verified` has no such index."""
    def is_verified() -> bool:
        found = progress(server)
        return bool(found and found.get("verified", True))

    processes.wait_until("a verified search index", is_verified, seconds, pause=0.5)
