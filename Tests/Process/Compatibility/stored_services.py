"""The requests that read back what release 0.2.0 added: keyspaces, shards, users, the audit log, PDS and the NRL."""

import json
import uuid
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
from Compatibility.stored_care import read_care
from Compatibility.stored_data import EVERYTHING, SECONDS, Json, fhir_get, outcome, sort_matches
from lib import auth, fhir, records, reindexing
from lib.secured import SecuredCluster

CREATED, SHARDED, BASE = "letters", "people", "fhir-eps"
ORGANISATION = "Y05868"
PDS, NRL = "personal-demographics/FHIR/R4", "record-locator/producer/FHIR/R4"
# They need the derived index.
INDEXED_SEARCHES = {
    "fhir": ("Observation?patient=ada", "Observation?value-quantity=gt70", "Patient?address-postalcode=LS1",
             "Patient?_has:Observation:patient:status=final", "DocumentReference?status=current"),
    BASE: ("MedicationRequest?status=active", "MedicationRequest?status=draft", "MedicationRequest?subject=Patient/ada"),
}


def log_in(cluster: SecuredCluster, user: str) -> str:
    password = cluster.password_file(user).read_bytes().strip()
    with closing(auth.connect(cluster.nodes[0].endpoint, None)) as client:
        return str(client.call("Authenticate", {"name": user.encode(), "password": password}, SECONDS)["token"].decode())


def ctl_json(cluster: SecuredCluster, *words: object) -> Any:
    return cluster.ctl("root").json(*words, *cluster.connection, "--timeout", SECONDS)


def base_server(cluster: SecuredCluster, path: str, token: str) -> fhir.Server:
    return fhir.Server(cluster.nodes[0].fhir.removesuffix("fhir") + path, token=token)


def national(cluster: SecuredCluster, method: str, path: str, body: Json | None = None, request_id: str = "",
             token: str = "") -> fhir.Answer:
    """A request to PDS or the NRL. `root` has their roles."""
    headers = {"X-Request-ID": request_id or str(uuid.uuid4())}
    if path.startswith(NRL):
        media_type = "application/fhir+json;version=1"
        headers |= {"NHSD-End-User-Organisation-ODS": ORGANISATION, "Accept": media_type, "Content-Type": media_type}
    else:
        headers["Content-Type"] = "application/json"
    with closing(base_server(cluster, "", token or log_in(cluster, "root"))) as server:
        return server.request(method, path, body, headers)


def national_get(cluster: SecuredCluster, path: str, token: str) -> Json:
    response = national(cluster, "GET", path, token=token)
    body = json.loads(response.body)
    assert response.status == 200, (path, body)
    if body["resourceType"] == "Bundle":
        return {"matches": [entry["resource"]["id"] for entry in body.get("entry", [])]}
    return {"etag": response.headers.get("etag"), "body": body}


def read_keyspace(cluster: SecuredCluster, keyspace: str, keys: list[str], token: str) -> Json:
    with closing(auth.connect(cluster.nodes[0].endpoint, token, keyspace)) as client:
        return {"range": outcome(client.call, "Range", **EVERYTHING),
                "query": outcome(client.records, "Query", clauses=[records.clause((b"ward", "exact", b"east"))]),
                "retention": outcome(client.records, "Retention")["policy"],
                "histories": {key: outcome(client.records, "History", key=key.encode()) for key in keys}}


def read_base(cluster: SecuredCluster, base: str, token: str, paths: list[str]) -> Json:
    with closing(base_server(cluster, base, token)) as server:
        reindexing.wait_complete(server, 4 * SECONDS)
        node = cluster.nodes[0]
        return (sort_matches({path: fhir_get(server, node, path) for path in INDEXED_SEARCHES[base]})
                | {path: fhir_get(server, node, path) for path in paths})


def read_as_service(cluster: SecuredCluster) -> Json:
    """What the user `service` may read with its old password. A restore locks it."""
    try:
        token = log_in(cluster, "service")
    except grpc.RpcError as error:
        return {"login": error.code().name}
    found = {}
    for keyspace, key in (("default", b"versions"), (SHARDED, b"patient/1/name"), (SHARDED, b"patient/7/name")):
        with closing(auth.connect(cluster.nodes[0].endpoint, token, keyspace)) as client:
            try:
                found[f"{keyspace} {key.decode()}"] = client.get(key, SECONDS)["count"]
            except grpc.RpcError as error:
                found[f"{keyspace} {key.decode()}"] = error.code().name
    return found


def read_services(cluster: SecuredCluster, plan: Json) -> dict[str, Json]:
    """Responses by area and request."""
    token = log_in(cluster, "root")
    shards, audit = ctl_json(cluster, "shard", "list", SHARDED), ctl_json(cluster, "audit", "status")
    return {
        "created keyspaces": {name: read_keyspace(cluster, name, keys, token) for name, keys in plan["created"].items()},
        "shards": {"partition": shards["partition"],
                   "first keys": {str(shard["number"]): shard["first_key"] for shard in shards["shards"]}},
        "FHIR bases and their indexes": {base: read_base(cluster, base, token, plan["base reads"][base])
                                         for base in INDEXED_SEARCHES},
        "PDS and NRL": {path: national_get(cluster, path, token) for path in plan["national reads"]},
        "access control": {"users": {user["name"]: user["roles"] for user in ctl_json(cluster, "user", "list")},
                           "roles": ctl_json(cluster, "role", "list"), "limits": ctl_json(cluster, "auth", "limit"),
                           "audited": {name: audit[name] for name in ("enabled", "reads", "writes", "keep_bytes")}},
        "logins": read_as_service(cluster),
    } | (read_care(cluster, plan["care"], token) if "care" in plan else {})


def audit_entries(cluster: SecuredCluster, last_block: int, *source: object) -> list[Json]:
    return [entry for entry in ctl_json(cluster, "audit", "search", *source) if entry["block"] <= last_block]


def read_audit_log(cluster: SecuredCluster, repository: Path) -> Json:
    """The entries and the last checkpoint of the cluster's log, and under `copy` those of the repository's."""
    def read(*source: object) -> Json:
        log = ctl_json(cluster, "audit", "verify", *source)
        block = int(log["checkpoint"].split(":")[0])
        return {"signer": log["signer"], "checkpoint": log["checkpoint"], "block": block,
                "entries": audit_entries(cluster, block, *source)}

    return read() | {"copy": read("--repository", repository, "--identity", cluster.secrets / "identity.txt")}


def restore_offline(cluster: SecuredCluster, repository: Path, target: Path, *options: object) -> None:
    """With the cluster's own encryption key and root password."""
    cluster.ctl("root").ok("backup", "restore", repository, "--latest", "--identity", cluster.secrets / "identity.txt",
                           "--data-dir", target, "--encryption-key-file", cluster.encryption_key,
                           "--admin-password-file", cluster.password_file("root"), *options)
