"""Views of SQL on FHIR as short Python values, and a client of their operations."""

import csv
import io
import json
from typing import Any

from lib.fhir import Answer, Server

JSON = dict[str, Any]


def columns(**paths: str) -> JSON:
    return {"column": [{"name": name, "path": path} for name, path in paths.items()]}


def view(kind: str = "Patient", *selections: JSON, **more: object) -> JSON:
    return {"resourceType": "ViewDefinition", "status": "active", "resource": kind, "select": list(selections or [columns(id="id")])} | more


def parameter(name: str, value: object) -> JSON:
    key = {dict: "resource", list: "part", bool: "valueBoolean", int: "valueInteger"}.get(type(value), "valueString")
    return {"name": name, key: value}


def parameters(*listed: JSON, **named: object) -> JSON:
    return {"resourceType": "Parameters", "parameter": [*listed, *(parameter(name, value) for name, value in named.items())]}


def run(server: Server, subject: JSON, *resources: JSON, headers: dict[str, str] | None = None, **named: object) -> Answer:
    body = parameters(*(parameter("resource", each) for each in resources), subjectResource=subject, **named)
    return server.request("POST", "$sql-run", body, {"Accept": "*/*"} | (headers or {}))


def rows(answer: Answer) -> list[JSON]:
    assert answer.status == 200, answer
    kind = answer.headers["content-type"]
    if kind.startswith("text/csv"):
        return list(csv.DictReader(io.StringIO(answer.body.decode(), newline="")))
    return json.loads(answer.body) if kind == "application/json" else [json.loads(line) for line in answer.body.splitlines()]


def ids(answer: Answer) -> list[str]:
    return sorted(row["id"] for row in rows(answer))


def refuses(answer: Answer, status: int, saying: str) -> None:
    assert answer.status == status and saying in json.loads(answer.body)["issue"][0]["diagnostics"], answer
