"""A client of `spine.v1.Records` over Debian's grpcio.

The messages are encoded here from the published field numbers (`records.proto`), as `lib/etcd.py`
does for etcd's: a change of a number is seen.
"""

import itertools
import queue
from collections.abc import Iterable

from . import etcd

etcd.MESSAGES.update({
    "HybridTime": {1: ("microseconds", "uint"), 2: ("logical", "uint")},
    "Term": {1: ("name", "bytes"), 2: ("value", "bytes")},
    "Record": {1: ("key", "bytes"), 2: ("value", "bytes"), 3: ("content_type", "bytes"),
               4: ("terms", "*Term"), 5: ("create_revision", "int"), 6: ("mod_revision", "int"),
               7: ("version", "int"), 8: ("lease", "int"), 9: ("written_at", "HybridTime"),
               10: ("checksum", "optional fixed32")},
    "GetRequest": {1: ("key", "bytes"), 2: ("revision", "int"), 3: ("serializable", "int"),
                   4: ("max_staleness_milliseconds", "int")},
    "GetResponse": {1: ("revision", "int"), 2: ("record", "Record"),
                    3: ("staleness_milliseconds", "optional int")},
    "TermMatch": {1: ("name", "bytes"), 2: ("exact", "set bytes"), 3: ("prefix", "set bytes"),
                  4: ("range", "ValueRange")},
    "ValueRange": {1: ("from", "bytes"), 2: ("to", "set bytes")},
    "Clause": {1: ("any_of", "*TermMatch")},
    "QueryRequest": {1: ("clauses", "*Clause"), 2: ("revision", "int"), 3: ("serializable", "int"),
                     4: ("max_staleness_milliseconds", "int"), 5: ("limit", "int"),
                     6: ("bytes_max", "int"), 7: ("parts", "int"), 8: ("continuation", "bytes")},
    "QueryResponse": {1: ("revision", "int"), 2: ("records", "*Record"), 3: ("continuation", "bytes"),
                      4: ("staleness_milliseconds", "optional int")},
    "HistoryRequest": {1: ("key", "bytes"), 2: ("revision", "int"), 3: ("serializable", "int"),
                       4: ("max_staleness_milliseconds", "int"), 5: ("limit", "int"),
                       6: ("bytes_max", "int"), 7: ("parts", "int"), 8: ("continuation", "bytes")},
    "HistoryResponse": {1: ("revision", "int"), 2: ("versions", "*Version"),
                        3: ("continuation", "bytes"), 4: ("compacted_through", "int"),
                        5: ("staleness_milliseconds", "optional int")},
    "FeedRequest": {1: ("from_revision", "int"), 2: ("key", "bytes"), 3: ("range_end", "bytes"),
                    4: ("parts", "int"), 5: ("progress_seconds", "int"), 6: ("by_position", "int"),
                    7: ("position", "bytes")},
    "FeedResponse": {1: ("through_revision", "int"), 2: ("changes", "*Change"), 3: ("position", "bytes")},
    "Change": {1: ("key", "bytes"), 2: ("record", "Record"), 3: ("deletion", "Deletion"),
               4: ("actor", "bytes"), 5: ("original", "bytes"), 6: ("transaction", "WriteTransaction")},
    "WriteTransaction": {1: ("id", "bytes"), 2: ("changes", "int")},
    "Version": {1: ("record", "Record"), 2: ("deletion", "Deletion"), 3: ("actor", "bytes"), 4: ("original", "bytes"),
                5: ("reverted", "int"), 6: ("transaction", "WriteTransaction")},
    "Deletion": {1: ("mod_revision", "int"), 2: ("deleted_at", "HybridTime"), 3: ("expunged", "int")},
    "Condition": {1: ("mod_revision", "set int"), 2: ("version", "set int"),
                  3: ("term_unused", "Term"), 4: ("term_held_by_this_only", "Term")},
    "Put": {1: ("value", "bytes"), 2: ("content_type", "bytes"), 3: ("terms", "*Term"),
            4: ("checksum", "fixed32"), 5: ("remove_terms", "int")},
    "Delete": {},
    "Write": {1: ("key", "bytes"), 2: ("put", "Put"), 3: ("delete", "Delete"),
              4: ("conditions", "*Condition")},
    "Token": {1: ("session", "int"), 2: ("sequence", "uint"), 3: ("answered_through", "uint")},
    "ExpectedVersion": {1: ("key", "bytes"), 2: ("mod_revision", "int")},
    "Check": {1: ("key", "bytes"), 2: ("range_end", "bytes"), 3: ("term", "TermMatch"), 4: ("expected", "*ExpectedVersion")},
    "WriteRequest": {1: ("writes", "*Write"), 2: ("token", "Token"), 7: ("checks", "*Check"), 4: ("across_shards", "int")},
    "WriteResult": {1: ("existed", "int"), 2: ("create_revision", "int"), 3: ("version", "int"), 4: ("mod_revision", "int")},
    "Conflict": {1: ("write", "uint"), 2: ("condition", "uint"), 3: ("mod_revision", "int"),
                 4: ("holder", "bytes")},
    "WriteResponse": {1: ("revision", "int"), 2: ("timestamp", "HybridTime"),
                      3: ("results", "*WriteResult"), 4: ("conflict", "Conflict"), 5: ("checked", "int")},
    "OpenSessionRequest": {1: ("seconds", "int")},
    "OpenSessionResponse": {1: ("session", "int"), 2: ("seconds", "int"),
                            3: ("answers_max", "uint"), 4: ("across_shards", "int")},
    "KeepSessionRequest": {1: ("session", "int")},
    "KeepSessionResponse": {1: ("seconds", "int"), 2: ("across_shards", "int")},
    "CloseSessionRequest": {1: ("session", "int")},
    "CloseSessionResponse": {},
    "PipelineRequest": {1: ("operations", "*PipelineOperation")},
    "PipelineOperation": {1: ("number", "uint"), 2: ("get", "GetRequest"), 3: ("write", "WriteRequest")},
    "PipelineResponse": {1: ("results", "*PipelineResult")},
    "PipelineResult": {1: ("number", "uint"), 2: ("get", "GetResponse"), 3: ("write", "WriteResponse"),
                       4: ("error", "OperationError")},
    "OperationError": {1: ("code", "int"), 2: ("message", "bytes"), 3: ("detail", "bytes"), 4: ("cause", "bytes")},
    "RetentionPolicy": {1: ("all", "Everything"), 2: ("uncompacted", "Uncompacted"),
                        3: ("age_seconds", "set int"), 4: ("revisions", "set int")},
    "Everything": {},
    "Uncompacted": {},
    "RetentionRequest": {},
    "RetentionResponse": {1: ("policy", "RetentionPolicy"), 2: ("holds", "*HoldStatus"),
                          3: ("history_floor", "int"), 4: ("compact_revision", "int"),
                          5: ("revision", "int")},
    "HoldStatus": {1: ("name", "bytes"), 2: ("revision", "int"), 3: ("expires_at", "HybridTime")},
    "SetRetentionRequest": {1: ("policy", "RetentionPolicy"), 2: ("erases_history", "int")},
    "SetRetentionResponse": {},
    "HoldRequest": {1: ("name", "bytes"), 2: ("revision", "int"), 3: ("seconds", "int")},
    "HoldResponse": {1: ("hold", "HoldStatus")},
    "ReleaseHoldRequest": {1: ("name", "bytes")},
    "ReleaseHoldResponse": {},
    "OpenSnapshotRequest": {1: ("seconds", "int")},
    "OpenSnapshotResponse": {1: ("snapshot", "bytes"), 2: ("revision", "int"), 3: ("expires_at", "HybridTime"), 4: ("hold", "bytes")},
    "ReadSnapshotRequest": {1: ("snapshot", "bytes"), 2: ("get", "GetRequest"), 3: ("range", "RecordRangeRequest"),
                            4: ("query", "QueryRequest")},
    "ReadSnapshotResponse": {1: ("get", "GetResponse"), 2: ("range", "RecordRangeResponse"), 3: ("query", "QueryResponse")},
    "RecordRangeRequest": {1: ("key", "bytes"), 2: ("range_end", "bytes"), 3: ("limit", "int"), 4: ("bytes_max", "int"),
                           5: ("parts", "int")},
    "RecordRangeResponse": {1: ("revision", "int"), 2: ("records", "*Record"), 3: ("next_key", "bytes")},
    "CloseSnapshotRequest": {1: ("snapshot", "bytes")},
    "CloseSnapshotResponse": {},
})


class Client(etcd.Client):
    """The calls of both services on one connection."""

    def records(self, method, fields, timeout=5):
        """Calls `spine.v1.Records/METHOD`."""
        body = etcd.encode(f"{method}Request", fields)
        return etcd.decode(f"{method}Response",
                           self.raw(f"/spine.v1.Records/{method}", body, timeout).result())

    def write(self, writes, token=None, timeout=5):
        fields = {"writes": writes}
        if token:
            fields["token"] = token
        return self.records("Write", fields, timeout)

    def transact(self, writes: list[dict], token: dict | None = None, checks: Iterable[dict] = (), timeout: float = 30) -> dict:
        """A write that may cross shards. Each result has its own `mod_revision`."""
        fields = {"writes": writes, "checks": list(checks), "across_shards": 1}
        return self.records("Write", {**fields, "token": token} if token else fields, timeout)

    def record(self, key, timeout=5, **fields):
        return self.records("Get", {"key": key, **fields}, timeout)["record"]

    def pages(self, clauses, clients=None, between=lambda: None, **fields):
        """Every page of a query, each asked of the next client, with something done between."""
        asked = itertools.cycle(clients or [self])
        continuation = b""
        while True:
            page = next(asked).records(
                "Query", {"clauses": clauses, "continuation": continuation, **fields}, 15)
            yield page
            continuation = page["continuation"]
            if not continuation:
                return
            fields.pop("revision", None)
            between()

    def query(self, clauses, **fields):
        """The records of all pages."""
        return [record for page in self.pages(clauses, **fields) for record in page["records"]]

    def versions(self, key, **fields):
        """The whole history of a record, the newest first: revisions, negative for deletions."""
        found, continuation = [], b""
        while True:
            page = self.records("History", {"key": key, "continuation": continuation, **fields}, 15)
            found += [version["record"]["mod_revision"] if version["record"]
                      else -version["deletion"]["mod_revision"] for version in page["versions"]]
            continuation = page["continuation"]
            if not continuation:
                return found

    def feed(self, timeout=etcd.STREAM_SECONDS, **fields):
        """The messages of a feed, as they come."""
        return self.channel.unary_stream(
            "/spine.v1.Records/Feed",
            request_serializer=lambda fields: etcd.encode("FeedRequest", fields),
            response_deserializer=lambda data: etcd.decode("FeedResponse", data),
        )(fields, metadata=self.metadata, timeout=timeout)

    def open_snapshot(self, seconds: int = 0) -> bytes:
        return self.records("OpenSnapshot", {"seconds": seconds}, 30)["snapshot"]

    def at(self, snapshot: bytes, read: str, **fields: object) -> dict:
        """One `get`, `range` or `query` at a snapshot."""
        return self.records("ReadSnapshot", {"snapshot": snapshot, read: fields}, 30)[read]

    def pipeline(self, timeout=etcd.STREAM_SECONDS):
        return Pipeline(self, timeout)

    def open_session(self, seconds=0, timeout=10):
        return self.records("OpenSession", {"seconds": seconds}, timeout)


class Pipeline:
    """One stream of operations. Answers are read when they are asked for, and not before."""

    def __init__(self, client, timeout):
        self.waiting = queue.SimpleQueue()
        self.call = client.channel.stream_stream(
            "/spine.v1.Records/Pipeline",
            request_serializer=lambda fields: etcd.encode("PipelineRequest", fields),
            response_deserializer=lambda data: etcd.decode("PipelineResponse", data),
        )(iter(self.waiting.get, None), metadata=client.metadata, timeout=timeout)

    def send(self, operations):
        """A message with operations by their numbers: `{7: {"get": {"key": b"k"}}}`."""
        self.waiting.put({"operations": [
            {"number": number, **operation} for number, operation in operations.items()]})

    def results(self, count):
        """The next results, by number; how many messages they took is in `messages`."""
        found, self.messages = {}, 0
        while len(found) < count:
            results = next(self.call)["results"]
            self.messages += 1
            for result in results:
                assert result["number"] not in found, result
                found[result["number"]] = result
        assert len(found) == count, (len(found), count)
        return found

    def end(self):
        """Says that nothing more comes; the answers that are left, then the end."""
        self.waiting.put(None)
        return [result for message in self.call for result in message["results"]]


def put(key, value, terms=(), conditions=(), content_type=b"", **fields):
    return {"key": key, "conditions": list(conditions),
            "put": {"value": value, "content_type": content_type,
                    "terms": [{"name": name, "value": text} for name, text in terms], **fields}}


def unchanged(found: Iterable[dict], **scope: object) -> dict:
    """A check that the scope (`key`, `range_end` or `term`) holds exactly the records that a read found."""
    return {**scope, "expected": [{"key": record["key"], "mod_revision": record["mod_revision"]} for record in found]}


def token(session, sequence, answered_through=0):
    return {"session": session, "sequence": sequence, "answered_through": answered_through}


def clause(*matches):
    """Holds where any of the matches does: (name, kind, value), such as (b"nhs", "exact", b"999")."""
    return {"any_of": [{"name": name, kind: value} for name, kind, value in matches]}
