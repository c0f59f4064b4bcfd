"""What the console's tests share."""

import json
from http.client import HTTPConnection
from typing import NamedTuple

from lib import fhir


class Response(NamedTuple):
    status: int
    headers: dict
    body: bytes

    @property
    def json(self):
        return json.loads(self.body)


def request(port, path, token=None, method="GET", body=None, headers=None):
    """Follows no redirect, and sends the path as it is."""
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, body, (headers or {}) | ({"authorization": f"Bearer {token}"} if token else {}))
        response = connection.getresponse()
        return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
    finally:
        connection.close()


def write(node, path, resource, token=None):
    """Puts a resource, given as a dict or as JSON text, or deletes it for None. Returns the new version."""
    server = fhir.Server(node.fhir, token=token)
    response = server.request("DELETE" if resource is None else "PUT", path, resource.encode() if isinstance(resource, str) else resource)
    assert response.status in (200, 201, 204), response
    version = json.loads(server.get(f"{path}/_history?_count=1").body)["entry"][0]["response"]["etag"]
    server.close()
    return version.strip('W/"')


def put_keys(node, count):
    for _ in range(count):
        assert request(node.client_port, "/v3/kv/put", method="POST", body='{"key":"YQ=="}').status == 200


def patient(identifier, family, /, **elements):
    return {"resourceType": "Patient", "id": identifier, "name": [{"family": family}]} | elements
