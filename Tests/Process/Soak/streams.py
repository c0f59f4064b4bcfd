"""A feed and a watch that follow a keyspace. Each call of `follow` resumes at another member."""

import queue
from typing import Any

from .apis import is_fhir, model_key, model_value
from .connections import Unexpected
from .model import Change, History
from .money import is_account
from .timing import STREAM_SECONDS


class Feed:
    def __init__(self, history: History, after: int) -> None:
        self.history = history
        self.revision = after
        self.position = b""

    def open(self, client: Any) -> Any:
        if self.history.is_sharded:
            return client.feed(STREAM_SECONDS, by_position=1, from_revision=1, position=self.position)
        return client.feed(STREAM_SECONDS, from_revision=self.revision + 1)

    def follow(self, client: Any) -> None:
        pending: list[Change] = []
        name = self.history.name
        for response in self.open(client):
            # Keys that start with `$` are the FHIR layer's own.
            pending += [self._change(change) for change in response["changes"] if not (is_fhir(name) and change["key"][:1] == b"$")]
            self.revision, self.position = response["through_revision"], response["position"]
            whole = [change for change in pending if self.history.is_sharded or change.revision <= self.revision]
            self.history.changes += [change for change in whole if not is_account(change.key.encode())]
            self.history.account_changes += [change for change in whole if is_account(change.key.encode())]
            pending = pending[len(whole):]

    def _change(self, change: Any) -> Change:
        key, transaction = model_key(self.history.name, change["key"]), change["transaction"] or {"id": b"", "changes": 0}
        origin = change["actor"].decode(), transaction["id"], transaction["changes"]
        if record := change["record"]:
            value = model_value(self.history.name, record["value"])
            return Change(key, record["mod_revision"], value, record["written_at"]["microseconds"], *origin)
        return Change(key, change["deletion"]["mod_revision"], None, change["deletion"]["deleted_at"]["microseconds"], *origin)


class Watch:
    def __init__(self, history: History, after: int) -> None:
        self.history = history
        self.revision = after

    def follow(self, client: Any) -> None:
        requests: queue.SimpleQueue[object] = queue.SimpleQueue()
        requests.put({"create_request": {"key": b"\0", "range_end": b"\0", "start_revision": self.revision + 1}})
        call = client.stream("Watch", iter(requests.get, None), STREAM_SECONDS)
        try:
            for response in call:
                if response["canceled"]:
                    raise Unexpected(f"the watch after revision {self.revision} was cancelled: {response}")
                for event in response["events"]:
                    kv = event["kv"]
                    self.history.watched.append(Change(kv["key"].decode(), kv["mod_revision"], None if event["type"] else kv["value"].decode()))
                    self.revision = kv["mod_revision"]
        finally:
            requests.put(None)
            call.cancel()
