"""The OpenAPI descriptions that the server itself serves, and the check of a request and its response against them."""

import json
import re
from contextlib import closing
from urllib.parse import parse_qsl, unquote

from lib.fhir import Server

try:
    import jsonschema
except ImportError:
    jsonschema = None

UNAVAILABLE = None if jsonschema else "install python3-jsonschema"
_documents = {}


def document(url):
    """`url` is a facade's. All nodes of a test run serve the same, so each mount's is fetched once."""
    mount = url.split("/", 3)[3]
    if mount not in _documents:
        with closing(Server(url)) as server:
            response = server.get("openapi.json")
        if response.status != 200:
            raise OSError(f"{mount} serves no description: {response}")
        _documents[mount] = json.loads(response.body)
    return _documents[mount]


def operation_of(description, method, path):
    """None if it is not described. As in OpenAPI, a path without parameters takes precedence."""
    path = "/" + unquote(path.partition("?")[0]).strip("/")
    for template in sorted(description["paths"], key=lambda template: template.count("{")):
        if re.fullmatch(re.sub(r"\\{.*?\\}", "[^/]+", re.escape(template)), path):
            return description["paths"][template].get(method.lower())
    return None


def _mismatches(description, schema, value):
    validator = jsonschema.Draft4Validator(schema | {"components": description["components"]})
    return [f"{'/'.join(map(str, error.absolute_path))}: {error.message:.300}" for error in validator.iter_errors(value)]


def _request_violations(description, operation, path, body, headers):
    """For a request that the server accepted."""
    sent = {("query", name) for name, _ in parse_qsl(path.partition("?")[2])}
    described = {(each["in"], each["name"]): each for each in operation["parameters"] if each["in"] != "path"}
    found = [f"the parameter {name} is not described" for _, name in sent - described.keys()]
    names = {name.lower() for name in headers}
    found += [f"{name} is not required" for (place, name), each in described.items()
              if each["required"] and (place, name) not in sent and name.lower() not in names]
    if isinstance(body, dict):
        schema = next(iter(operation["requestBody"]["content"].values()))["schema"]
        found += [f"request {mismatch}" for mismatch in _mismatches(description, schema, body)]
    return found


def _response_violations(description, operation, response):
    described = operation["responses"].get(str(response.status))
    if described is None:
        return ["the status is not described"]
    if "content" not in described:
        return ["it has a body"] if response.body else []
    content = described["content"].get(response.headers.get("content-type"))
    if content is None:
        return [f"Content-Type is {response.headers.get('content-type')}"]
    body = json.loads(response.body)
    found = _mismatches(description, content["schema"], body)
    if "issue" in body and "x-error-codes" in described:
        code = body["issue"][0]["details"]["coding"][0]["code"]
        return found + ([] if code in described["x-error-codes"] else [f"the code {code} is not described"])
    return found + [f"{name} is missing" for name in described.get("headers", {}) if name.lower() not in response.headers]


def violations(url, method, path, body, headers, response):
    """Each way in which an exchange with the facade at `url` differs from its description. `response` is a fhir.Answer."""
    if UNAVAILABLE:
        return []
    try:
        description = document(url)
    except OSError:
        # A failover test has killed the node since it responded. openapi_test.py checks that each facade has one.
        return []
    operation = operation_of(description, method, path)
    if operation is None:
        found = ["it is not described"] if response.status < 400 else []
    else:
        found = _response_violations(description, operation, response)
        if response.status < 400:
            found += _request_violations(description, operation, path, body, headers)
    name = operation["operationId"] if operation else f"{method} {path}"
    return [f"openapi.json: {name} {response.status}: {violation}" for violation in found]
