"""The model's reads and writes as requests to the etcd, records and FHIR APIs. An instance belongs to one thread."""

import json
from itertools import cycle
from random import Random
from typing import Any, Protocol

import grpc
from lib import etcd, fhir, records
from lib.cluster import Node

from .connections import Connections, Unavailable, Unexpected
from .model import Version, Write, partition_of
from .money import check_total, is_account
from .timing import REQUEST_SECONDS

IDENTIFIER_SYSTEM = "urn:soak:partition"
PARTITIONED, BASE_PARTITIONS = "fhir-parts", 3


class API(Protocol):
    """The methods raise `Unavailable` or `Unexpected`."""

    def write(self, node: Node, write: Write) -> int:
        """Returns the write's revision, or 0 if it had no effect."""

    def get(self, node: Node, key: str) -> Version | None: ...

    def scan(self, node: Node, partition: str) -> dict[str, Version]: ...

    def scan_all(self, node: Node, partitions: list[str]) -> dict[str, Version]:
        """At one moment."""


def is_partitioned(keyspace: str) -> bool:
    return keyspace.startswith(PARTITIONED)


def is_fhir(keyspace: str) -> bool:
    return keyspace.startswith("fhir")


def api_for(connections: Connections, keyspace: str, chance: Random) -> API:
    return FHIR(connections, keyspace) if is_fhir(keyspace) else KeyValues(connections, keyspace, chance)


def stored_key(keyspace: str, key: str) -> str:
    """The key or prefix in the store for one in the model."""
    kind = "RelatedPerson" if is_partitioned(keyspace) else "Patient"
    return f"{kind}/{key.replace('/', '-')}" if is_fhir(keyspace) else key


def model_key(keyspace: str, key: bytes) -> str:
    return key.decode().rpartition("/")[2].replace("-", "/") if is_fhir(keyspace) else key.decode()


def model_value(keyspace: str, value: bytes) -> str:
    return str(json.loads(value)["name"][0]["family"]) if is_fhir(keyspace) else value.decode()


class KeyValues:
    def __init__(self, connections: Connections, keyspace: str, chance: Random) -> None:
        self.connections, self.keyspace, self.chance = connections, keyspace, chance

    def write(self, node: Node, write: Write) -> int:
        send = self.chance.choice((self._write_etcd, self._write_records))
        try:
            return send(self.connections.client(node, self.keyspace), write)
        except grpc.RpcError as error:
            raise self.connections.classify(node, error) from None

    @staticmethod
    def _write_etcd(client: Any, write: Write) -> int:
        if len(write.effects) == 1 and not write.conditions:
            ((key, value),) = write.effects.items()
            if value is not None:
                return int(client.put(key.encode(), value.encode(), REQUEST_SECONDS)["header"]["revision"])
            response = client.delete(key.encode(), REQUEST_SECONDS)
            return int(response["header"]["revision"]) if response["deleted"] else 0
        compare = [{"key": key.encode(), "target": etcd.MOD, "mod_revision": revision} for key, revision in write.conditions.items()]
        success = [{"request_delete_range": {"key": key.encode()}} if value is None
                   else {"request_put": {"key": key.encode(), "value": value.encode()}} for key, value in write.effects.items()]
        response = client.txn(compare, success, timeout=REQUEST_SECONDS)
        return int(response["header"]["revision"]) if response["succeeded"] else 0

    @staticmethod
    def _write_records(client: Any, write: Write) -> int:
        writes = []
        for key, value in write.effects.items():
            fields = {"key": key.encode(), "delete": {}} if value is None else records.put(key.encode(), value.encode())
            writes.append(fields | {"conditions": [{"mod_revision": write.conditions[key]}] if key in write.conditions else []})
        response = client.write(writes, timeout=REQUEST_SECONDS)
        if response["conflict"] is not None or not (any(write.effects.values()) or response["results"][0]["existed"]):
            return 0
        return int(response["revision"])

    def get(self, node: Node, key: str) -> Version | None:
        return self._range(node, key.encode(), b"").get(key)

    def scan(self, node: Node, partition: str) -> dict[str, Version]:
        prefix = f"{partition}/".encode()
        return self._range(node, prefix, etcd.prefix_end(prefix))

    def scan_all(self, node: Node, partitions: list[str]) -> dict[str, Version]:
        return self._range(node, partitions[0].encode(), etcd.prefix_end(partitions[-1].encode()))

    def everything(self, node: Node) -> dict[str, Version]:
        # Keys that start with `$`, such as recovery holds, are the FHIR layer's own.
        return self._range(node, b"A" if is_fhir(self.keyspace) else b"\0", b"\0")

    def _range(self, node: Node, key: bytes, end: bytes) -> dict[str, Version]:
        try:
            response = self.connections.client(node, self.keyspace).get(key, REQUEST_SECONDS, range_end=end)
        except grpc.RpcError as error:
            raise self.connections.classify(node, error) from None
        if key == b"\0":
            check_total(response["kvs"])
        return {model_key(self.keyspace, kv["key"]): Version(kv["mod_revision"], model_value(self.keyspace, kv["value"]))
                for kv in response["kvs"] if not is_account(kv["key"])}


class FHIR:
    """A key is a Patient, its value the family name, and its partition an identifier. Version IDs are revisions.

    In a partitioned base, a key is a RelatedPerson, and its partition a patient.
    """

    def __init__(self, connections: Connections, keyspace: str) -> None:
        self.connections, self.keyspace = connections, keyspace
        self.servers: dict[tuple[str, int], fhir.Server] = {}
        self.search_forms = cycle(("sorted", "local", "match", "filter", "plain"))
        self.wide_forms = cycle(("transaction", "search"))

    def write(self, node: Node, write: Write) -> int:
        entries = [self.entry(key, value, write.conditions.get(key)) for key, value in write.effects.items()]
        if len(entries) > 1:
            bundle = {"resourceType": "Bundle", "type": "transaction", "entry": entries}
            answer = self._request(node, "POST", "", (200, 412), bundle)
            tags = [entry["response"].get("etag") for entry in json.loads(answer.body).get("entry", [])]
        else:
            request = entries[0]["request"]
            headers = {"If-Match": request["ifMatch"]} if "ifMatch" in request else {}
            answer = self._request(node, request["method"], request["url"], (200, 201, 204, 412), entries[0].get("resource"), headers)
            tags = [answer.headers.get("etag")]
        return 0 if answer.status == 412 else max((int(tag.strip('W/"')) for tag in tags if tag), default=0)

    def entry(self, key: str, value: str | None, condition: int | None) -> dict[str, Any]:
        url = stored_key(self.keyspace, key)
        if value is None:
            return {"request": {"method": "DELETE", "url": url}}
        resource: dict[str, Any] = {
            "resourceType": "Patient", "id": url.partition("/")[2], "name": [{"family": value}],
            "identifier": [{"system": IDENTIFIER_SYSTEM, "value": partition_of(key)}], "deceasedDateTime": "2024-05-31T23:30:00Z"}
        if is_partitioned(self.keyspace):
            del resource["deceasedDateTime"]
            resource |= {"resourceType": "RelatedPerson", "patient": {"reference": f"Patient/{partition_of(key)}"}}
        return {"resource": resource, "request": {"method": "PUT", "url": url} | ({"ifMatch": f'W/"{condition}"'} if condition else {})}

    def get(self, node: Node, key: str) -> Version | None:
        answer = self._request(node, "GET", stored_key(self.keyspace, key), (200, 404, 410))
        if answer.status == 404 and stored_key(self.keyspace, key).encode() not in answer.body:
            raise Unexpected(f"{node.name}: {answer.body!r}")  # The base is missing, not the resource.
        return self._version(json.loads(answer.body)) if answer.status == 200 else None

    def scan(self, node: Node, partition: str) -> dict[str, Version]:
        token, form = f"{IDENTIFIER_SYSTEM}%7C{partition}", next(self.search_forms)
        if is_partitioned(self.keyspace):
            query = {"plain": f"identifier={token}", "sorted": f"identifier={token}&_sort=-name"}.get(form, f"patient={partition}")
            answer = self._request(node, "GET", f"RelatedPerson?{query}&_count=100", (200,))
        elif form == "match":
            wanted = {"resourceType": "Patient", "identifier": [{"system": IDENTIFIER_SYSTEM, "value": partition}]}
            answer = self._request(node, "POST", "Patient/$match?count=100", (200,), wanted)
        else:
            query = {"plain": f"identifier={token}", "sorted": f"identifier={token}&_sort=-family",
                     "filter": f"_filter=identifier+eq+{token}", "local": f"identifier={token}&death-date=2024-06-01"}[form]
            answer = self._request(node, "GET", f"Patient?{query}&_count=100", (200,))
        found = self._matches(json.loads(answer.body))
        names = [version.value.lower() for version in found.values()]
        if form == "sorted" and names != sorted(names, reverse=True):
            raise Unexpected(f"{node.name}: a sorted search returned {names}")
        return found

    def scan_all(self, node: Node, partitions: list[str]) -> dict[str, Version]:
        """One search, or a transaction with a search for each partition."""
        kind = "RelatedPerson" if is_partitioned(self.keyspace) else "Patient"
        if next(self.wide_forms) == "search":
            return self._matches(json.loads(self._request(node, "GET", f"{kind}?identifier={IDENTIFIER_SYSTEM}%7C&_count=100", (200,)).body))
        parameter = "patient=" if is_partitioned(self.keyspace) else f"identifier={IDENTIFIER_SYSTEM}%7C"
        entries = [{"request": {"method": "GET", "url": f"{kind}?{parameter}{partition}&_count=100"}} for partition in partitions]
        answer = self._request(node, "POST", "", (200,), {"resourceType": "Bundle", "type": "transaction", "entry": entries})
        responses = json.loads(answer.body)["entry"]
        # A read that fails has its own status.
        for response in (entry["response"] for entry in responses if "resource" not in entry):
            raise (Unavailable if response["status"][:3] in ("503", "504") else Unexpected)(f"{node.name}: a transaction's read: {response}")
        return {key: version for entry in responses for key, version in self._matches(entry["resource"]).items()}

    def _matches(self, bundle: Any) -> dict[str, Version]:
        resources = [entry["resource"] for entry in bundle.get("entry", []) if entry["search"]["mode"] == "match"]
        return {model_key(self.keyspace, resource["id"].encode()): self._version(resource) for resource in resources}

    @staticmethod
    def _version(resource: Any) -> Version:
        return Version(int(resource["meta"]["versionId"]), resource["name"][0]["family"])

    def _request(self, node: Node, method: str, path: str, statuses: tuple[int, ...], body: object = None,
                 headers: dict[str, str] | None = None) -> fhir.Answer:
        process = (node.name, node.pid)
        if process not in self.servers:
            self.servers[process] = self.connections.base(node, self.keyspace, REQUEST_SECONDS)
        try:
            answer: fhir.Answer = self.servers[process].request(method, path, body, headers)
        except OSError as error:
            raise Unavailable(f"{node.name}: {error}") from None
        if answer.status not in statuses:
            kind = Unavailable if answer.status in (503, 504) else Unexpected
            raise kind(f"{node.name}: {method} {path}: {answer.status} {answer.body[:400]!r}")
        return answer
