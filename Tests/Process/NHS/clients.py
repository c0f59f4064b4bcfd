"""Clients of PDS, the NRL and /fhir. Each PDS and NRL response is validated, and recorded for conformance.py."""

import json
import re
import uuid
from dataclasses import dataclass
from urllib.parse import urlencode

from lib.fhir import Server
from NHS import descriptions, served

validated = []
violations = set()
errors = set()


def new_id():
    return str(uuid.uuid4())


@dataclass
class Response:
    operation: tuple
    status: int
    headers: dict
    text: str

    @property
    def json(self):
        return json.loads(self.text)

    @property
    def code(self):
        body = self.json
        return body["issue"][0]["details"]["coding"][0]["code"] if "issue" in body else None

    @property
    def resources(self):
        bundle = self.ok().json
        entries = bundle.get("entry", [])
        assert bundle["type"] == "searchset" and bundle["total"] == len(entries), self
        return [entry["resource"] for entry in entries]

    @property
    def ids(self):
        return [resource["id"] for resource in self.resources]

    @property
    def scores(self):
        return {entry["resource"]["id"]: entry["search"]["score"] for entry in self.ok().json.get("entry", [])}

    def ok(self, status=200):
        assert self.status == status and all(i["severity"] == "information" for i in self.json.get("issue", [])), self
        return self

    def error(self, status, code=None, naming=""):
        """Without `code`, the description does not say which of that status applies."""
        assert self.status == status and self.code and code in (None, self.code), f"expected {status} {code}: {self}"
        cause = self.json["issue"][0].get("diagnostics")
        assert cause and naming.lower() in cause.lower(), f"the cause should name '{naming}': {self}"
        return self

    def __repr__(self):
        return f"{self.operation[1]}: {self.status} {self.text:.900}"


class API:
    """Opens a connection for each request, so threads may share it."""

    def __init__(self, node, api, path, token, headers):
        self.api, self.base = api, node.fhir.rpartition("/")[0] + path
        self.token, self.headers = token, headers

    def send(self, operation, method, path, body=None, headers=None):
        """A header whose value is None is left out."""
        sent = {"X-Request-ID": new_id()} | self.headers | (headers or {})
        sent = {name: value for name, value in sent.items() if value is not None}
        server = Server(self.base, token=self.token)
        try:
            answer = server.request(method, path, body, sent)
        finally:
            server.close()
        response = Response((self.api, operation), answer.status, answer.headers, answer.body.decode())
        violations.update(served.violations(self.base, method, path, body, sent, answer))
        has_id = re.fullmatch(r"[0-9a-fA-F-]{36}", sent.get("X-Request-ID", ""))
        if not descriptions.UNAVAILABLE:
            # A malformed X-Request-ID cannot both be mirrored and match the response header's pattern.
            checked = {name: value for name, value in answer.headers.items() if has_id or name != "x-request-id"}
            found = descriptions.violations(response.operation, response.status, checked, response.json)
            violations.update(f"{self.api} {operation} {response.status} {violation}" for violation in found)
            validated.append(operation)
        if any(issue["severity"] != "information" for issue in response.json.get("issue", [])) or (
                self.api == "pds" and response.code):
            errors.add((*response.operation, response.status, response.code))
        if has_id:
            assert response.headers.get("x-request-id") == sent["X-Request-ID"], f"X-Request-ID is lost: {response}"
        assert response.headers.get("x-correlation-id") == sent.get("X-Correlation-ID"), response.headers
        return response


class PDS(API):
    def __init__(self, node, token=None):
        super().__init__(node, "pds", "/personal-demographics/FHIR/R4", token, {})

    def read(self, number, headers=None):
        return self.send("get-patient", "GET", f"Patient/{number}", headers=headers)

    def related(self, number, headers=None):
        return self.send("get-related-people", "GET", f"Patient/{number}/RelatedPerson", headers=headers)

    def search(self, query, headers=None):
        """`query` has no escapes, and so no & or = within a value."""
        pairs = [tuple(pair.split("=", 1)) for pair in query.split("&") if pair]
        return self.send("search-patient", "GET", f"Patient?{urlencode(pairs)}", headers=headers)

    def update(self, number, patches, headers=None):
        """`patches` is a list of operations, or a whole body. If-Match is the current version unless it is given."""
        sent = {"Content-Type": "application/json-patch+json"} | (headers or {})
        if "If-Match" not in sent:
            sent["If-Match"] = self.read(number).headers.get("etag", 'W/"1"')
        body = {"patches": patches} if isinstance(patches, list) else patches
        return self.send("update-patient-partial", "PATCH", f"Patient/{number}", body, sent)

    def create(self, body, headers=None):
        return self.send("create-patient", "POST", "Patient", body, {"Content-Type": "application/json"} | (headers or {}))

    def replayable(self, number):
        """Headers with which an update can be sent again."""
        return {"X-Request-ID": new_id(), "If-Match": self.read(number).ok().headers["etag"]}


class NRL(API):
    BODY = (("Content-Type", "application/fhir+json;version=1"),)

    def __init__(self, node, api, organisation, token=None):
        headers = {"NHSD-End-User-Organisation-ODS": organisation, "Accept": "application/fhir+json;version=1"}
        super().__init__(node, api, f"/record-locator/{api}/FHIR/R4", token, headers)

    def create(self, body, headers=None):
        return self.send("createDocumentReference", "POST", "DocumentReference", body, dict(self.BODY) | (headers or {}))

    def add(self, body, headers=None):
        """Returns the new pointer's id."""
        return self.create(body, headers).ok(201).headers["location"].rpartition("/")[2]

    def read(self, pointer, headers=None):
        return self.send("readDocumentReference", "GET", f"DocumentReference/{pointer}", headers=headers)

    def update(self, pointer, body, headers=None):
        return self.send("updateDocumentReference", "PUT", f"DocumentReference/{pointer}", body,
                         dict(self.BODY) | (headers or {}))

    def delete(self, pointer, headers=None):
        return self.send("deleteDocumentReference", "DELETE", f"DocumentReference/{pointer}", headers=headers)

    def search(self, parameters, headers=None):
        return self.send("searchDocumentReference", "GET", f"DocumentReference?{urlencode(parameters)}", headers=headers)

    def search_by_post(self, parameters, headers=None):
        return self.send("searchPostDocumentReference", "POST", "DocumentReference/_search", parameters,
                         {"Content-Type": "application/json"} | (headers or {}))


class FHIR:
    """An administrator at /fhir."""

    def __init__(self, node, token=None):
        self.base, self.token = node.fhir, token

    def request(self, method, path, body=None, headers=None):
        server = Server(self.base, token=self.token)
        try:
            return server.request(method, path, body, headers)
        finally:
            server.close()

    def get(self, path):
        answer = self.request("GET", path)
        assert answer.status == 200, answer
        return json.loads(answer.body)

    def put(self, resource):
        """Returns the id."""
        answer = self.request("PUT", f"{resource['resourceType']}/{resource['id']}", resource)
        assert answer.status in (200, 201), answer
        return resource["id"]

    def change(self, number, **elements):
        """It names the version, so that it can also lift a label."""
        read = self.get(f"Patient/{number}")
        answer = self.request("PUT", f"Patient/{number}", read | elements, {"If-Match": f'W/"{read["meta"]["versionId"]}"'})
        assert answer.status == 200, answer

    def versions(self, path):
        return len(self.get(f"{path}/_history?_count=1000")["entry"])
