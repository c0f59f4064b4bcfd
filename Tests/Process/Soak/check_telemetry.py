"""Requests are logged and traced through all faults, without their keys."""

import json
import re

from .deployment import Deployment

# The clients' keys, and the FHIR ids that are made of them.
KEY = re.compile(r"\bp\d[/-]k\d\b")
LOGGED = re.compile(r"\] request (failed|rejected|was slow)$")


def check_telemetry(deployment: Deployment) -> list[str]:
    spans = list(deployment.receiver.spans)
    lines = [line for node in deployment.members for line in (node.folder / "log").read_text(errors="replace").splitlines()
             if LOGGED.search(line)]
    problems = [f"a key is disclosed in {text}" for text in [*lines, *map(json.dumps, spans)] if KEY.search(text)]
    problems += [f"no span is named {name}" for name in {"consensus", "apply", "read wait"} - {span["name"] for span in spans}]
    return problems + [f"a span ends before it starts: {span}" for span in spans
                       if int(span["endTimeUnixNano"]) < int(span["startTimeUnixNano"])]
