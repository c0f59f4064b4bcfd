"""Key-value writes to keyspace `fhir`, through every API, leave the FHIR layer and its index intact."""

import argparse
import base64
import http.client
import json
import subprocess
import sys
from pathlib import Path

import grpc

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import fhir, processes, records
from lib.checks import Checks
from lib.cluster import HOST, LocalCluster
from lib.records import clause, put, token

KEY = b"Patient/p"
PATIENT = {"resourceType": "Patient", "id": "p", "name": [{"family": "Okafor"}]}
REASON = "names a FHIR resource"
SECONDS = 60


def refused(call):
    try:
        answer = call()
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.INVALID_ARGUMENT and REASON in error.details(), error
        return
    raise AssertionError(f"not refused: {answer}")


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


def check_refusals(checks, node, client, binaries):
    lease = client.call("LeaseGrant", {"TTL": 600}, SECONDS)["ID"]
    other, junk = put(b"other", b"x"), put(KEY, b"junk")
    with checks.check("spinectl put of a resource key fails and names the cause"):
        got = subprocess.run(
            [binaries / "spinectl", "put", "--keyspace", "fhir", KEY, "junk", "--endpoints",
             node.endpoint], capture_output=True, text=True, timeout=SECONDS, check=False)
        assert got.returncode == 1 and REASON in got.stderr, got
    with checks.check("etcd's Put is refused, also with valid JSON or only to attach a lease"):
        refused(lambda: client.put(KEY, json.dumps(PATIENT).encode(), SECONDS))
        refused(lambda: client.put(b"Observation/new", b"junk", SECONDS))
        refused(lambda: client.put(KEY, b"", SECONDS, ignore_value=1, lease=lease))
    with checks.check("a transaction is refused for a put in any branch at any depth"):
        good = {"request_put": {"key": b"other", "value": b"x"}}
        bad = {"request_put": {"key": KEY, "value": b"junk"}}
        refused(lambda: client.txn(success=[good, bad], timeout=SECONDS))
        refused(lambda: client.txn(success=[good], failure=[{"request_txn": {"failure": [bad]}}],
                                   timeout=SECONDS))
    with checks.check("Records batches are refused, with and without a session"):
        refused(lambda: client.write([other, junk], timeout=SECONDS))
        refused(lambda: client.write([put(KEY, b"{}", [(b"Patient._id", b"p")])], timeout=SECONDS))
        session = client.open_session(600, SECONDS)["session"]
        refused(lambda: client.write([other, junk], token(session, 1), SECONDS))
    with checks.check("a pipeline refuses that operation and performs the others"):
        stream = client.pipeline(timeout=SECONDS)
        stream.send({1: {"write": {"writes": [junk]}}, 2: {"write": {"writes": [put(b"ok", b"")]}}})
        results = stream.results(2)
        stream.end()
        assert results[1]["error"] and REASON.encode() in results[1]["error"]["message"], results
        assert results[2]["write"]["revision"], results
    with checks.check("the JSON gateway, locks and elections are refused"):
        for path, fields in (("/v3/kv/put", {"key": KEY, "value": b"junk"}),
                             ("/v3/lock/lock", {"name": b"Patient", "lease": lease}),
                             ("/v3/election/campaign", {"name": b"Basic", "lease": lease})):
            status, text = gateway(node, path, **fields)
            assert status >= 400 and REASON in text, (path, status, text)
        assert gateway(node, "/v3/lock/lock", name=b"locks/Patient", lease=lease)[0] == 200
    client.call("LeaseRevoke", {"ID": lease}, SECONDS)


def check_other_keys(checks, node, client, server):
    with checks.check("the refused writes changed nothing"):
        assert client.record(b"other", SECONDS) is None
        history = server.get("Patient/p/_history")
        assert history.status == 200 and json.loads(history.body)["total"] == 1, history
        assert found(server, "family=okafor") == ["Patient/p"]
    with checks.check("other keys take any terms, and FHIR searches do not return them"):
        terms = [(b"Patient._id", b"p"), (b"Patient.family", b"okafor")]
        keys = [b"Patient", b"Patient/", b"Patient/a_b", b"Patient/p/note", b"Patients/p"]
        client.write([put(key, json.dumps(PATIENT).encode(), terms) for key in keys], timeout=SECONDS)
        client.put(b"patient/p", b"junk", SECONDS)
        matches = client.query([clause((b"Patient.family", "exact", b"okafor"))])
        assert {record["key"] for record in matches} == {KEY, *keys}, matches
        for query in ("", "_id=p", "family=okafor"):
            assert found(server, query) == ["Patient/p"], query
    with checks.check("keyspace default takes resource keys"):
        default = records.Client(node.endpoint)
        default.put(KEY, b"junk", SECONDS)
        assert default.record(KEY, SECONDS)["value"] == b"junk"
        default.close()
    with checks.check("a key-value delete is a FHIR delete"):
        assert client.delete(KEY, SECONDS)["deleted"] == 1
        assert server.get("Patient/p").status == 410
        assert found(server, "family=okafor") == []


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("key-value writes to FHIR keys")
    with processes.scratch() as folder:
        cluster = LocalCluster(Path(folder) / "cluster", binaries / "spined", nodes=1)
        cluster.start()
        cluster.wait_serving()
        node = cluster.nodes[0]
        server, client = fhir.Server(node.fhir), records.Client(node.endpoint, keyspace="fhir")
        assert server.put("Patient/p", PATIENT).status == 201
        check_refusals(checks, node, client, binaries)
        check_other_keys(checks, node, client, server)
        client.close()
        server.close()
        cluster.kill()
    checks.finish()


if __name__ == "__main__":
    main()
