"""Each facade's `openapi.json`. That responses match it is checked in the other files, by served.py."""

import json
import re
import uuid
from contextlib import closing
from pathlib import Path

import pytest
from Harness.checks import check
from lib.fhir import Answer, Server
from lib.secured import SecuredCluster
from NHS import people, served

jsonschema = pytest.importorskip("jsonschema", reason="install python3-jsonschema")
SPECIFICATION = Path("/usr/share/openapi-specification/schemas/v3.0/schema.json")
METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
PDS = "/personal-demographics/FHIR/R4"


@pytest.fixture(scope="module", autouse=True)
def conforming_responses():
    """In place of conftest.py's: this file has no share of the published errors."""


def send(node, method, path, body=None, headers=None):
    with closing(Server(node.fhir.removesuffix("/fhir"))) as server:
        return server.request(method, path.removeprefix("/"), body, headers)


def described(node, mount, headers=None):
    response = send(node, "GET", f"{mount}/openapi.json", headers=headers)
    assert (response.status, response.headers["content-type"]) == (200, "application/json"), (mount, response)
    return json.loads(response.body)


@pytest.fixture(scope="module")
def documents(node):
    """By mount, for all facades that the server names when a path is unknown."""
    cause = json.loads(send(node, "GET", "/unknown").body)["issue"][0]["diagnostics"]
    mounts = cause.partition("other APIs are at ")[2].split(", ")
    assert PDS in mounts and len(mounts) >= 4, cause
    return {mount: described(node, mount) for mount in mounts}


def test_each_description_is_valid_openapi(node, documents):
    if not SPECIFICATION.exists():
        pytest.skip("install openapi-specification")
    validator = jsonschema.Draft4Validator(json.loads(SPECIFICATION.read_text()))
    for mount, document in documents.items():
        with check(mount):
            validator.validate(document)
            assert document["servers"] == [{"url": node.fhir.removesuffix("/fhir") + mount}]
            # The rules that the specification's schema cannot express.
            names = set(re.findall(r'"\$ref": "#/components/schemas/([^"]*)"', json.dumps(document)))
            assert names == set(document["components"]["schemas"])
            operations = [(path, each) for path, methods in document["paths"].items() for each in methods.values()]
            assert len({each["operationId"] for _, each in operations}) == len(operations) > 0
            for path, operation in operations:
                parameters = [(each["in"], each["name"]) for each in operation["parameters"]]
                assert len(set(parameters)) == len(parameters) and operation["x-scopes"], operation
                assert [name for place, name in parameters if place == "path"] == re.findall(r"{(.*?)}", path), path


def test_exactly_the_described_methods_are_routed(plain_cluster, node, documents):
    """The metrics name the operation to which a request was routed, whatever its outcome."""
    def routed():
        text = plain_cluster.get(f"{node.client}/metrics", 30).decode()
        rows = re.findall(r'(?m)^spine_fhir_requests_total{interaction="([^"]*)".*} (\d+)$', text)
        return sum(int(count) for name, count in rows if name != "other")

    count = routed()
    for mount, document in documents.items():
        for path, methods in document["paths"].items():
            found = set()
            for method in METHODS:
                response = send(node, method, mount + re.sub(r"{.*?}", "9990000026", path))
                assert response.status < 500, (method, mount, path, response)
                before, count = count, routed()
                found |= {method.lower()} if count > before else set()
            assert found == set(methods), mount + path


def test_descriptions_need_neither_credentials_nor_a_base(binaries, folder, documents):
    cluster = SecuredCluster(folder, binaries, tls=False, nodes=1, flags=["--pds-base", "fhir-missing"])
    node = cluster.nodes[0]
    try:
        cluster.start()
        cluster.wait_serving()
        cluster.enable_access_control({}, limits=False, two_person=False)
        assert send(node, "GET", f"{PDS}/Patient/9990000026").status in (408, 503)
        assert send(node, "GET", "/record-locator/consumer/FHIR/R4/DocumentReference").status == 401
        for mount, document in documents.items():
            assert described(node, mount)["paths"] == document["paths"], mount
            for root in (mount, mount.removesuffix("/FHIR/R4")):
                ping = json.loads(send(node, "GET", f"{root}/_ping").body)
                assert ping["version"] == document["info"]["version"] and all(ping[name] for name in ("revision", "releaseId", "commitId"))
        assert send(node, "GET", "/fhir-prescribing/metadata").status == 200
        assert send(node, "POST", "/record-locator/consumer/FHIR/R4/openapi.json", {}).status == 401
    finally:
        cluster.kill()


def test_the_server_url_follows_a_proxy(node):
    proxy = {"Forwarded": "proto=https;host=api.example.org", "X-Forwarded-Prefix": "/spine"}
    assert described(node, PDS, proxy)["servers"] == [{"url": f"https://api.example.org/spine{PDS}"}]
    assert send(node, "GET", f"{PDS}/openapi.json", headers={"X-Forwarded-Proto": "ftp"}).status == 400
    assert send(node, "GET", f"{PDS}/openapi.json?cache=1").status == 200
    head = send(node, "HEAD", f"{PDS}/openapi.json")
    assert (head.status, head.body) == (200, b"")


def test_blocks_match_their_description(node):
    mount, block = "/personal-demographics/number-blocks", "9990700000-9990700999"
    for method, path, status in (("PUT", block, 200), ("PUT", "9990700500-9990701999", 409), ("GET", "", 200),
                                 ("DELETE", block, 200), ("DELETE", "9990800000-9990800999", 404), ("PUT", "x", 400)):
        response = send(node, method, f"{mount}/{path}")
        assert response.status == status, response
        assert not served.violations(node.fhir.removesuffix("/fhir") + mount, method, path, None, {}, response)


def test_doctored_exchanges_are_noticed(node, fhir):
    path, headers = f"Patient/{fhir.put(people.full_patient())}", {"X-Request-ID": str(uuid.uuid4())}
    real = send(node, "GET", f"{PDS}/{path}", headers=headers)

    def violations(status=200, body=real.body, received=real.headers, path=path, sent=headers):
        url = node.fhir.removesuffix("/fhir") + PDS
        return " ".join(served.violations(url, "GET", path, None, sent, Answer(status, received, body)))

    assert not violations()
    assert "status" in violations(status=202)
    assert "official" in violations(body=real.body.replace(b'"usual"', b'"official"'))
    assert "ETag" in violations(received={"content-type": real.headers["content-type"]})
    assert "colour" in violations(path=f"{path}?colour=red")
    assert "X-Request-ID" in violations(sent={})
    assert "MISSING_VALUE" in violations(status=404, body=send(node, "GET", f"{PDS}/{path}").body)
