"""The NHS's bases in a restored cluster, against the changes that the source's feed reported."""

import uuid
from collections.abc import Iterator
from functools import partial
from typing import NamedTuple
from urllib.parse import quote

import grpc
from lib import prescriptions as rx
from lib.cluster import Node

from .connections import Connections
from .timing import REQUEST_SECONDS, STREAM_SECONDS
from .waiting import eventually, require

# Keys that start with `$` are the FHIR layer's own, and sort before these.
RESOURCES = b"A", b"\0"
TASK = "Task/eps-"


class Stored(NamedTuple):
    revision: int
    value: bytes


class BaseHistory:
    def __init__(self, connections: Connections, node: Node, name: str) -> None:
        """Reads the base's whole feed."""
        self.changes: list[tuple[int, str, Stored | None]] = []
        client = connections.client(node, name)
        try:
            last = client.get(RESOURCES[0], REQUEST_SECONDS)["header"]["revision"]
            for response in client.feed(STREAM_SECONDS, from_revision=1):
                for change in (each for each in response["changes"] if each["key"] >= RESOURCES[0]):
                    record = change["record"]
                    time = record["written_at"] if record else change["deletion"]["deleted_at"]
                    self.changes.append((time["microseconds"], change["key"].decode(), Stored(record["mod_revision"], record["value"]) if record else None))
                if response["through_revision"] >= last:
                    return
        except grpc.RpcError as error:
            raise connections.classify(node, error) from None

    def removed_after(self, moment: int) -> set[str]:
        """The keys that retention removed. The feed may have lost their versions, with the time of their deletion."""
        return {key for time, key, stored in self.changes if time > moment and not stored and key.startswith((TASK, "Bundle/"))}

    def written_at(self, times: set[int]) -> set[str]:
        """All changes of a transaction have one time."""
        return {key for time, key, _ in self.changes if time in times}

    def state_at(self, moment: int) -> dict[str, Stored]:
        latest = {key: stored for time, key, stored in self.changes if time <= moment}
        return {key: stored for key, stored in latest.items() if stored}


def resources(connections: Connections, node: Node, name: str) -> dict[str, Stored]:
    def read() -> dict[str, Stored]:
        found: dict[str, Stored] = {}
        start, end = RESOURCES
        try:
            while page := connections.client(node, name).get(start, REQUEST_SECONDS, range_end=end, limit=100)["kvs"]:
                found |= {kv["key"].decode(): Stored(kv["mod_revision"], kv["value"]) for kv in page}
                start = page[-1]["key"] + b"\0"
        except grpc.RpcError as error:
            raise connections.classify(node, error) from None
        return found

    return eventually(f"the restored {name}", read)


def check_bases(histories: dict[str, BaseHistory], connections: Connections, node: Node, moment: int, is_released: bool) -> Iterator[str]:
    """The member has no flag that binds a service to its base. After a release, each Subscription gets a notice of the restore."""
    def status(url: str) -> int:
        mount, _, path = url.removeprefix("/").partition("/")
        server = connections.base(node, mount, REQUEST_SECONDS)
        answer = server.request("GET", path, headers={"X-Request-ID": str(uuid.uuid4())})
        server.close()
        require(answer.status not in (408, 503), answer)
        return int(answer.status)

    for name, history in histories.items():
        expected, found = history.state_at(moment), resources(connections, node, name)
        for key in [key for key in found.keys() & expected.keys() if is_released and key.startswith("Subscription/")]:
            if b"The base was restored to " in found[key].value and found[key].revision > expected[key].revision:
                found[key] = expected[key]
        yield from (f"{key} in {name} differs from the source's" for key in sorted({*expected, *found} - history.removed_after(moment))
                    if expected.get(key) != found.get(key))
        urls = [f"{rx.TRACKER}/{quote(key.removeprefix(TASK).replace('.', '+'))}" for key in expected if key.startswith(TASK)][:3]
        urls += [f"/personal-demographics/FHIR/R4/{key}" for key in expected if key.startswith("Patient/")][:3]
        for url in urls:
            # 409: a later write protects the record, so it is held.
            if (code := eventually(url, partial(status, url))) not in (200, 409):
                yield f"GET {url} gives {code}"
