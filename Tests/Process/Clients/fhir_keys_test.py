"""Key-value writes to keyspace `fhir`, through every API, leave the FHIR layer and its index intact."""

import base64
import http.client
import json
from contextlib import closing
from functools import partial

import grpc
import pytest
from Clients.support import refused
from Harness.checks import check
from lib import fhir, records
from lib.cluster import HOST
from lib.records import clause, put, token

KEY = b"Patient/p"
PATIENT = {"resourceType": "Patient", "id": "p", "name": [{"family": "Okafor"}]}
REASON = "names a FHIR resource"
SECONDS = 60
refused_key = partial(refused, grpc.StatusCode.INVALID_ARGUMENT, REASON)


def gateway(node, path, **fields):
    body = {name: base64.b64encode(value).decode() if isinstance(value, bytes) else value
            for name, value in fields.items()}
    connection = http.client.HTTPConnection(HOST, node.client_port, timeout=SECONDS)
    connection.request("POST", path, json.dumps(body), {"Grpc-Metadata-Spine-Keyspace": "fhir"})
    response = connection.getresponse()
    result = response.status, response.read().decode()
    connection.close()
    return result


def found(server, query):
    answer = server.get(f"Patient?{query}")
    assert answer.status == 200, answer
    return [entry["fullUrl"].split("/fhir/")[1] for entry in json.loads(answer.body).get("entry", [])]


@pytest.fixture
def store(clusters):
    return clusters.serving(nodes=1)


@pytest.fixture
def node(store):
    return store.nodes[0]


@pytest.fixture
def client(store):
    with closing(store.connect(keyspace="fhir")) as client:
        yield client


@pytest.fixture
def server(node):
    """It holds one Patient."""
    with closing(fhir.Server(node.fhir)) as server:
        assert server.put("Patient/p", PATIENT).status == 201
        yield server


def test_writes_to_resource_keys_are_refused(store, node, client, server):
    lease = client.call("LeaseGrant", {"TTL": 600}, SECONDS)["ID"]
    other, junk = put(b"other", b"x"), put(KEY, b"junk")
    with check("spinectl put of a resource key fails and names the cause"):
        got = store.run("put", "--keyspace", "fhir", KEY.decode(), "junk")
        assert got.returncode == 1 and REASON in got.stderr, got
    with check("etcd's Put is refused, also with valid JSON or only to attach a lease"):
        refused_key(lambda: client.put(KEY, json.dumps(PATIENT).encode(), SECONDS))
        refused_key(lambda: client.put(b"Observation/new", b"junk", SECONDS))
        refused_key(lambda: client.put(KEY, b"", SECONDS, ignore_value=1, lease=lease))
    with check("a transaction is refused for a put in any branch at any depth"):
        good = {"request_put": {"key": b"other", "value": b"x"}}
        bad = {"request_put": {"key": KEY, "value": b"junk"}}
        refused_key(lambda: client.txn(success=[good, bad], timeout=SECONDS))
        refused_key(lambda: client.txn(success=[good], failure=[{"request_txn": {"failure": [bad]}}],
                                   timeout=SECONDS))
    with check("Records batches are refused, with and without a session"):
        refused_key(lambda: client.write([other, junk], timeout=SECONDS))
        refused_key(lambda: client.write([put(KEY, b"{}", [(b"Patient._id", b"p")])], timeout=SECONDS))
        session = client.open_session(600, SECONDS)["session"]
        refused_key(lambda: client.write([other, junk], token(session, 1), SECONDS))
    with check("a pipeline refuses that operation and performs the others"):
        stream = client.pipeline(timeout=SECONDS)
        stream.send({1: {"write": {"writes": [junk]}}, 2: {"write": {"writes": [put(b"ok", b"")]}}})
        results = stream.results(2)
        stream.end()
        assert results[1]["error"] and REASON.encode() in results[1]["error"]["message"], results
        assert results[2]["write"]["revision"], results
    with check("the JSON gateway, locks and elections are refused"):
        for path, fields in (("/v3/kv/put", {"key": KEY, "value": b"junk"}),
                             ("/v3/lock/lock", {"name": b"Patient", "lease": lease}),
                             ("/v3/election/campaign", {"name": b"Basic", "lease": lease})):
            status, text = gateway(node, path, **fields)
            assert status >= 400 and REASON in text, (path, status, text)
        assert gateway(node, "/v3/lock/lock", name=b"locks/Patient", lease=lease)[0] == 200
    client.call("LeaseRevoke", {"ID": lease}, SECONDS)
    with check("the refused writes changed nothing"):
        assert client.record(b"other", SECONDS) is None
        history = server.get("Patient/p/_history")
        assert history.status == 200 and json.loads(history.body)["total"] == 1, history
        assert found(server, "family=okafor") == ["Patient/p"]


def test_other_writes_keep_fhir_consistent(node, client, server):
    with check("other keys take any terms, and FHIR searches do not return them"):
        terms = [(b"Patient._id", b"p"), (b"Patient.family", b"okafor"), (b"Patient.ward", b"7")]
        keys = [b"Patient", b"Patient/", b"Patient/a_b", b"Patient/p/note", b"Patients/p"]
        client.write([put(key, json.dumps(PATIENT).encode(), terms) for key in keys], timeout=SECONDS)
        client.put(b"patient/p", b"junk", SECONDS)
        matches = client.query([clause((b"Patient.ward", "exact", b"7"))])
        assert {record["key"] for record in matches} == set(keys), matches
        for query in ("", "_id=p", "family=okafor"):
            assert found(server, query) == ["Patient/p"], query
    with check("a query or condition by a search parameter is refused, and the error names the FHIR search"):
        retired = partial(refused, grpc.StatusCode.INVALID_ARGUMENT, "FHIR search Patient?family=VALUE")
        retired(lambda: client.query([clause((b"Patient.family", "exact", b"okafor"))]))
        unused = {"term_unused": {"name": b"Patient.family", "value": b"okafor"}}
        retired(lambda: client.write([put(b"claim", b"", conditions=[unused])], timeout=SECONDS))
    with check("keyspace default takes resource keys"):
        default = records.Client(node.endpoint)
        default.put(KEY, b"junk", SECONDS)
        assert default.record(KEY, SECONDS)["value"] == b"junk"
        default.close()
    with check("a key-value delete is a FHIR delete"):
        assert client.delete(KEY, SECONDS)["deleted"] == 1
        assert server.get("Patient/p").status == 410
        assert found(server, "family=okafor") == []
