"""The requests that read back what release 0.4.0 added, from the record policy to transactions across groups."""

import json
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
from Compatibility.stored_care import send
from Compatibility.stored_data import SECONDS, Json, plain
from Compatibility.stored_notices import list_exceptions
from Compatibility.stored_services import SHARDED, base_server, ctl_json, log_in
from lib import auth, fhir, prescriptions, records, reindexing
from lib.cluster import Node
from lib.secured import SecuredCluster

LOADED, PAST, MOVED, LEFT_OUT = "fhir-loaded", "fhir-past", "fhir-moved", "left-out"
ORIGIN = "https://spine.example"
BASE_URL = f"{ORIGIN}/fhir"
BANK, ACCOUNTS = "bank", 8


def digest(response: fhir.Answer) -> Json:
    """The status with the resources, error codes or released prescriptions. A later release may reword a message."""
    body = json.loads(response.body or "{}")
    kind, found = body.get("resourceType"), {"status": response.status}
    if kind == "OperationOutcome":
        return found | {"codes": [[issue["code"], *(each["code"] for each in issue.get("details", {}).get("coding", []))]
                                  for issue in body["issue"] if issue["severity"] == "error"]}
    if kind == "Parameters":
        return found | {"released": [list(each) for each in prescriptions.released(body)]}
    entries = body.get("entry", []) if kind == "Bundle" else [{"resource": body}]
    resources = [entry["resource"] for entry in entries if entry.get("resource", {}).get("resourceType") not in (None, "OperationOutcome")]
    return found | {"resources": sorted(resources, key=lambda resource: json.dumps(resource, sort_keys=True)),
                    "replayed from": [each for entry in entries for each in entry.get("response", {}).get("extension", [])]}


def read_safeguards(cluster: SecuredCluster, plan: Json) -> dict[str, Json]:
    """Responses by area and request. A restore must give the same."""
    tokens = plan["tokens"] | {"root": log_in(cluster, "root")}
    for base in (LOADED, PAST, MOVED):
        with closing(base_server(cluster, base, tokens["root"])) as server:
            reindexing.wait_complete(server, 4 * SECONDS)
    found = {area: {f"{path} as {caller}": digest(send(cluster, tokens[caller], "GET", path)) for caller, path in reads}
             for area, reads in plan["reads"].items()}
    return found | {
        "stored settings": {"record policy": ctl_json(cluster, "auth", "record-policy"),
                            "split bytes": ctl_json(cluster, "shard", "list", SHARDED)["split_bytes"],
                            **{each["name"]: each["value"] for each in ctl_json(cluster, "settings", "list")["settings"]}},
        "recovery holds": ctl_json(cluster, "backup", "holds", "list")}


def transfer(cluster: SecuredCluster, token: str, session: int, sequence: int) -> Any:
    """A checked write to two shards. Sent again, it returns the first response and changes nothing."""
    writes = [records.put(b"patient/%d/transfer-%d" % (number, sequence), b"half", [(b"ward", b"east")]) for number in (1, 7)]
    with closing(auth.connect(cluster.nodes[0].endpoint, token, SHARDED)) as client:
        return plain(client.transact(writes, records.token(session, sequence), [{"key": b"patient/3/absent"}]))


def continue_safeguards(cluster: SecuredCluster, plan: Json) -> dict[str, Json]:
    """Responses to the requests that change the data directory, or that need state which no backup has."""
    token = log_in(cluster, "root")
    export = send(cluster, token, "GET", plan["export"])
    assert export.status == 200, export
    files = [send(cluster, token, "GET", each["url"].removeprefix(ORIGIN)) for each in json.loads(export.body)["output"]]
    listed = {code: list_exceptions(cluster, token, code) for code in plan.get("exceptions of", [])}
    return ({"exceptions of prescriptions": listed} if listed else {}) | {
        "an open export": {"resources": [json.loads(line) for line in sorted(b"".join(file.body for file in files).splitlines())]},
        "repeated transactions": {str(sequence): transfer(cluster, token, plan["session"], sequence) for sequence in (1, 2)},
        "later requests": {name: digest(send(cluster, token, *request)) for name, request in plan["next"].items()}}


def read_left_out(cluster: SecuredCluster) -> str:
    """The status of a read of the keyspace that the release's restore left out."""
    with closing(auth.connect(cluster.nodes[0].endpoint, log_in(cluster, "root"), LEFT_OUT)) as client:
        try:
            client.get(b"x", SECONDS)
        except grpc.RpcError as error:
            return str(error.code().name)
    return "OK"


def read_recovery(cluster: SecuredCluster, folder: Path) -> Json:
    """The plan and progress of the recovery in `folder`, and the pins of the repository there."""
    ctl = cluster.ctl("root")
    return {"recovery": ctl.json("recover", "show", folder / "incident"),
            "pins": ctl.json("backup", "list", "--repository", folder / "repository", "--identity", cluster.secrets / "identity.txt")["pins"]}


def account_keys(account: int) -> list[bytes]:
    """One in each shard of the bank."""
    return [b"a%d" % account, b"z%d" % account]


def read_bank(node: Node) -> Json:
    """Waits until the transactions that were in doubt have ended."""
    with closing(auth.connect(node.endpoint, None, BANK)) as client:
        def balance(key: bytes) -> Any:
            record = client.record(key, SECONDS)
            return plain({name: record[name] for name in ("value", "version", "written_at")})

        return {str(account): [balance(key) for key in account_keys(account)] for account in range(ACCOUNTS)}
