"""The published OpenAPI descriptions: validation of responses with python-jsonschema, and the error tables.

OpenAPI 3.0's Schema Object is based on JSON Schema draft 4/5. These descriptions use none of its additions that
affect validation (`nullable`, `discriminator`).
"""

import functools
import json
import re
import threading
from datetime import datetime

from Harness import ROOT

try:
    import jsonschema
    import yaml
except ImportError:
    jsonschema = yaml = None

PUBLISHED = ROOT.parent / "shared/nhs"
FILES = {"pds": "pds-openapi/personal-demographics.yaml", "producer": "nrl/producer.yaml",
         "consumer": "nrl/consumer.yaml"}
if not PUBLISHED.is_dir():
    UNAVAILABLE = "provide ../shared/nhs (CONTRIBUTING.md)"
elif jsonschema is None:
    UNAVAILABLE = "install python3-jsonschema and python3-yaml"
else:
    UNAVAILABLE = None


def example(path):
    return json.loads((PUBLISHED / path).read_text())


@functools.cache
def _document(path):
    document = yaml.load(path.read_text(), yaml.CSafeLoader)
    if path.name == "BirthDate.yaml":
        # Its text allows yyyy-mm and yyyy, which its format forbids.
        document["anyOf"] = [{"format": document.pop("format")}, {"pattern": r"^\d{4}(-(0[1-9]|1[0-2]))?$"}]
    elif path.name == "DeceasedDateTime.yaml":
        # Its text and pattern allow a date without a time, which its format forbids. The pattern still applies.
        del document["format"]
    elif path.parent.name == "nrl":
        # The third alternative is any extension, so a correct stability or retrieval extension matches twice.
        items = document["components"]["schemas"]["DocumentReferenceContent"]["properties"]["extension"]["items"]
        items["anyOf"] = items.pop("oneOf")
    return document


_resolved = {}


def _resolve(value, path):
    """Replaces each $ref by its target; recursive schemas become cycles. Leaves out the examples, as three are missing."""
    if isinstance(value, list):
        return [_resolve(item, path) for item in value]
    if not isinstance(value, dict):
        return value
    if "$ref" in value:
        file, _, pointer = value["$ref"].partition("#")
        path = (path.parent / file).resolve() if file else path
        target = _document(path)
        for name in pointer.split("/")[1:]:
            target = target[name]
        return _resolve(target, path)
    if id(value) not in _resolved:
        _resolved[id(value)] = result = {}
        result.update({name: _resolve(item, path) for name, item in value.items()
                       if name not in ("example", "examples")})
    return _resolved[id(value)]


_loading = threading.Lock()


def _operations():
    """The responses of each implemented operation, by (API, operationId)."""
    # Another thread would see the schemas that `_resolve` has not yet filled.
    with _loading:
        return _load_operations()


@functools.cache
def _load_operations():
    result = {}
    for api, file in FILES.items():
        path = (PUBLISHED / file).resolve()
        for route, methods in _document(path)["paths"].items():
            if route != "/Coverage":
                for method, operation in _resolve(methods, path).items():
                    if method != "parameters":
                        result[api, operation["operationId"]] = operation["responses"]
    return result


@functools.cache
def _formats():
    checker = jsonschema.FormatChecker(["date"])

    # Debian's package checks date-time only with a further library. PDS also spells it `datetime`.
    @checker.checks("datetime", raises=ValueError)
    @checker.checks("date-time", raises=ValueError)
    def is_instant(value):
        return not isinstance(value, str) or datetime.fromisoformat(value).tzinfo is not None

    return checker


def _violations(schema, value):
    errors = jsonschema.Draft4Validator(schema, format_checker=_formats()).iter_errors(value)
    return [f"{'/'.join(map(str, error.absolute_path))}: {error.message:.300}" for error in errors]


def violations(operation, status, headers, body):
    """Each way in which a response differs from its description."""
    responses = _operations()[operation]
    described = responses.get(str(status)) or (responses["4XX"] if status >= 400 else None)
    if described is None:
        return [f"status {status} is not described"]
    (media_type, content), = described["content"].items()
    schema = content.get("schema")
    # The NRL's update and delete have no schema, and TOO_MANY_MATCHES is described only in the text of a 200.
    # Their bodies must then be valid outcomes.
    if schema is None or (operation == ("pds", "search-patient") and "issue" in body):
        schema = responses["4XX"]["content"][media_type]["schema"]
    found = _violations(schema, body)
    if headers.get("content-type") != media_type:
        found.append(f"Content-Type is {headers.get('content-type')}")
    for name, header in described.get("headers", {}).items():
        name = {"RetryAfter": "Retry-After"}.get(name, name).lower()  # The text has the header's real name.
        if name in headers:
            found += [name + violation for violation in _violations(header["schema"], headers[name])]
        elif not name.startswith("x-"):  # The others are mirrored only if they were sent.
            found.append(f"{name} is missing")
    return found


def documented_errors():
    """(API, operationId, status, code) for each row of the error tables, and each code in the text of a response."""
    rows = set()
    for operation, responses in _operations().items():
        for key, response in responses.items():
            text = response["description"]
            table = re.findall(r"^\|\s*(\d{3})\s*\|\s*([A-Z_]+)\s*\|", text, re.MULTILINE)
            assert len(table) == len(re.findall(r"^\|\s*\d", text, re.MULTILINE)), f"{operation}: a row is unreadable"
            assert table or key != "4XX", f"{operation} has no error table"
            rows |= {(*operation, int(status), code) for status, code in table}
            rows |= {(*operation, int(key), code) for code in re.findall(r"Error code: `([A-Z_]+)`", text)}
    return rows
