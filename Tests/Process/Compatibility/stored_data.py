"""The requests that read back the fixtures. make_fixtures.py sends them to the release, the test to this build."""

import json
from collections.abc import Callable
from typing import Any

import grpc
from lib import auth, fhir, records
from lib.cluster import Node

SECONDS = 30  # the deadline of one request
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
QUERIES = {
    "exact": [records.clause((b"nhs", "exact", b"9990000018"))],
    "replaced term": [records.clause((b"ward", "exact", b"east"))],
    "prefix": [records.clause((b"nhs", "prefix", b"999"))],
    "range": [records.clause((b"born", "range", {"from": b"1970", "to": b"1990"}))],
    "binary": [records.clause((b"\xff\0", "exact", b"\0\x01"))],
    "two clauses": [records.clause((b"nhs", "prefix", b"")),
                    records.clause((b"ward", "exact", b"west"), (b"ward", "exact", b"north"))],
}
SEARCHES = (
    "Patient", "Patient?_id=ada", "Patient?identifier=9990000018", "Patient?identifier=9990000034",
    "Patient?identifier=https://fhir.nhs.uk/Id/nhs-number%7C9990000026", "Patient?family=muller",
    "Patient?family=Before", "Patient?family:exact=After", "Patient?birthdate=ge1980", "Patient?gender=female",
    "Observation?identifier=weight-1",
)

Json = dict[str, Any]


def plain(value: Any) -> Any:
    """A message as JSON values. Bytes become Latin-1 text."""
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value


def outcome(call: Callable[..., Json], method: str, **fields: Any) -> Any:
    """The response without the fields that vary between runs or restores, or the code of a compacted revision."""
    try:
        response = call(method, fields, SECONDS)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.OUT_OF_RANGE:
            raise
        return error.code().name
    varying = ("header", "revision", "staleness_milliseconds", "TTL")
    return plain({name: value for name, value in response.items() if name not in varying})


def events(client: records.Client, first: int, last: int) -> Any:
    """The changes of the revisions from `first` through `last`, from a feed."""
    changes = []
    feed = client.feed(SECONDS, from_revision=first)
    for message in feed:
        changes += message["changes"]
        if message["through_revision"] >= last:
            break
    feed.cancel()
    return plain([c for c in changes if (c["record"] or c["deletion"])["mod_revision"] <= last])


def fhir_get(server: fhir.Server, node: Node, path: str) -> Json:
    """Status, version and resources. Numbers keep their digits, as text."""
    response = server.get(path)
    result = {"status": response.status}
    if response.status == 200:
        body = fhir.parse(response.body.replace(node.fhir.encode(), b"BASE"))
        if body["resourceType"] == "Bundle":
            body = {"type": body["type"], "entry": body.get("entry", [])}
        result |= {"etag": response.headers.get("etag"), "body": json.loads(json.dumps(body))}
    return result


def sort_matches(searches: Json) -> Json:
    """Without `_sort`, FHIR leaves the order of matches to the server. A notice has a new URL each time."""
    for response in searches.values():
        if "body" in response:
            for entry in response["body"]["entry"]:
                if entry["resource"]["resourceType"] == "OperationOutcome":
                    entry["fullUrl"] = "urn:uuid:"
            response["body"]["entry"].sort(key=lambda entry: entry["fullUrl"])
    return searches


def read_contents(node: Node, plan: Json, token: str | None = None) -> dict[str, Json]:
    """Responses by area and request. `plan` lists the keys, resources and revisions of the fixtures."""
    kv, clinical = auth.connect(node.endpoint, token), auth.connect(node.endpoint, token, "fhir")
    server = fhir.Server(node.fhir, token=token)
    keyspaces = {"default": kv, "fhir": clinical}
    revisions = [0, *range(1, plan["revisions"]["default"] + 1)]  # 0 is the newest
    leases = sorted(lease["ID"] for lease in kv.call("LeaseLeases", {}, SECONDS)["leases"])
    header = kv.status(SECONDS)["header"]
    contents = {
        "keys at each revision": {str(at): outcome(kv.call, "Range", revision=at, **EVERYTHING) for at in revisions},
        "record histories": {key: outcome(kv.records, "History", key=key.encode("latin-1")) for key in plan["keys"]},
        "change feed": {"default": events(kv, plan["compacted"] + 1, plan["revisions"]["default"])},
        "term queries": {f"{name} at {at}": outcome(kv.records, "Query", clauses=clauses, revision=at)
                         for name, clauses in QUERIES.items() for at in (0, plan["held"])},
        "FHIR reads": {path: fhir_get(server, node, path) for path in plan["resources"]},
        "FHIR vreads": {path: fhir_get(server, node, path) for path in plan["versions"]},
        "FHIR histories": {path: fhir_get(server, node, f"{path}/_history") for path in plan["resources"]},
        "FHIR searches": sort_matches({path: fhir_get(server, node, path) for path in SEARCHES}),
        "identity": {"cluster": header["cluster_id"], "member": header["member_id"]},
        "revisions": {name: client.get(b"x", SECONDS)["header"]["revision"] for name, client in keyspaces.items()},
        "leases": {"ids": leases,
                   **{str(lease): outcome(kv.call, "LeaseTimeToLive", ID=lease, keys=1) for lease in leases}},
        "retention and holds": {name: outcome(client.records, "Retention") for name, client in keyspaces.items()},
    }
    for connection in (kv, clinical, server):
        connection.close()
    return contents


def session_write(client: records.Client, session: int, sequence: int) -> Any:
    """A write with a token. Sent again, it returns the first response and changes nothing."""
    write = records.put(b"record/once", b"sequence %d" % sequence)
    return plain(client.write([write], records.token(session, sequence), SECONDS))
