"""A client of the Summary Care Record, which checks each response against the served and the published description."""

import functools
import json
from dataclasses import dataclass

from lib import summaries
from lib.fhir import Server
from NHS import descriptions, served
from NHS.clients import new_id

ISSUE_CODES = {400: "invalid", 401: "forbidden", 403: "forbidden", 413: "invalid", 415: "not-supported", 503: "transient"}


@functools.cache
def _paths():
    path = (descriptions.PUBLISHED / "scr/summary-care-record.yaml").resolve()
    paths = descriptions._resolve(descriptions._document(path)["paths"], path)

    def entries(route):
        content = paths[route]["get"]["responses"]["200"]["content"]["application/fhir+json"]
        return [entry["properties"]["resource"] for entry in content["schema"]["properties"]["entry"]["items"]["anyOf"]]

    # Where a schema rejects its own published example, the example counts.
    label = entries("/DocumentReference")[0]["properties"]["securityLabel"]["items"]["properties"]
    label["coding"] = {"type": "array", "items": label["coding"]}
    entries("/Bundle")[0]["required"].remove("title")
    return paths


def violations(method, route, status, body):
    with descriptions._loading:
        responses = _paths()[route][method.lower()]["responses"]
    described = responses.get(str(status)) or (responses["4XX"] if 400 <= status < 500 else None)
    if described is None:
        return [] if status in (503, 504) else [f"status {status} is not described"]
    # The published schemas have no place for a warning about the record.
    if "entry" in body:
        body = body | {"entry": [entry for entry in body["entry"] if entry.get("search") != {"mode": "outcome"}]}
    # A 201 has no schema, so its body must be a valid outcome.
    content = described.get("content") or responses["4XX"]["content"]
    return descriptions._violations(content["application/fhir+json"]["schema"], body)


@dataclass
class Response:
    status: int
    headers: dict
    text: str

    @property
    def json(self):
        return json.loads(self.text)

    def ok(self, status=200):
        assert self.status == status, self
        return self

    def error(self, status, naming):
        assert self.status == status, self
        issue, = self.json["issue"]
        assert issue["severity"] == "error" and issue["code"] == ISSUE_CODES.get(status, issue["code"]), self
        assert naming in issue["details"]["text"], f"the cause should name '{naming}': {self}"
        return self

    def __repr__(self):
        return f"{self.status} {self.text:.900}"


class SCR:
    """Opens a connection for each request, so threads may share it."""

    def __init__(self, node, token=None, tls=None, seconds=60):
        self.root, self.options = node.fhir.rpartition("/")[0], (seconds, token, tls)

    def send(self, method, path, body=None, headers=None, is_described=True):
        """A header whose value is None is left out."""
        sent = {name: value for name, value in ({"X-Request-ID": new_id()} | (headers or {})).items() if value is not None}
        server = Server(self.root, *self.options)
        try:
            answer = server.request(method, path.removeprefix("/"), body, sent)
        finally:
            server.close()
        response = Response(answer.status, answer.headers, answer.body.decode())
        assert response.headers["content-type"] == "application/fhir+json", response.headers
        path = path.removeprefix(summaries.MOUNT)
        # served.py has no TLS settings.
        found = [] if server.tls else served.violations(self.root + summaries.MOUNT, method, path, body, sent, answer)
        if is_described and not descriptions.UNAVAILABLE:
            found += violations(method, path.partition("?")[0], response.status, response.json)
        assert not found, (found, response)
        return response

    def latest(self, number):
        return self.send("GET", summaries.latest_path(number))

    def latest_id(self, number):
        return summaries.latest_id(self.latest(number).ok().json)

    def read(self, number, summary_id):
        return self.send("GET", summaries.read_path(number, summary_id))

    def upload(self, bundle, headers=None):
        return self.send("POST", summaries.UPLOAD, bundle, headers)

    def add(self, number, replaces=None):
        """Returns the new summary's UUID."""
        bundle = summaries.upload(number, replaces)
        self.upload(bundle).ok(201)
        return summaries.id_of(bundle)

    def permit(self, number, code, headers=None):
        return self.send("POST", summaries.SET_PERMISSION, summaries.permission(number, code), headers)

    def alert(self, event, headers=None):
        return self.send("POST", summaries.ALERT, event, headers)
