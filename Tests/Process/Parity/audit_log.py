"""Reads both servers' audit logs (docs/formats/access.md), and compares them entry by entry."""

import io
import re
from collections import Counter
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

from Harness.calls import eventually
from lib import etcd
from Parity.equivalence import IDS, Equivalence, masked
from Parity.pair import Pair
from Parity.servers import Server
from Parity.wire import AUTHORITY, Request

etcd.MESSAGES.update({
    "ReadAuditRequest": {1: ("after_sequence", "uint")},
    "ReadAuditResponse": {1: ("blocks", "*bytes"), 2: ("last_sequence", "uint"), 3: ("head", "bytes"), 4: ("floor", "bytes"),
                          5: ("copied_sequence", "uint"), 6: ("succession", "bytes"), 7: ("indexed_from", "uint"),
                          13: ("restored_microseconds", "uint")}})
KINDS = {1: "request", 2: "result", 3: "login", 4: "denied", 5: "read", 6: "write"}
FIRST_CREATED_KEYSPACE = 1 << 31
# Of one actor and outcome. Timing decides which later denials are listed, and which are only counted.
DENIALS_LISTED = 100


@dataclass
class Entry:
    time: str
    kind: str
    actor: str
    address: str
    request_id: str
    operation: str
    keyspace: str
    outcome: str
    detail: str
    keys: list[tuple[str, str]]
    patients: list[str]
    count: int


class Reader(io.BytesIO):
    def varint(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def text(self) -> str:
        return self.read(self.varint()).decode("latin-1")

    def entry(self) -> Entry:
        time = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=int.from_bytes(self.read(8), "little"))
        kind, actor, address, request_id, operation = KINDS[self.read(1)[0]], self.text(), self.text(), self.text(), self.text()
        keyspace = self.varint()
        return Entry(
            time.isoformat(timespec="microseconds"), kind, actor, re.sub(r":[1-9]\d{3,4}$", ":PORT", address), request_id, operation,
            f"{keyspace} {self.text()}" if keyspace >= FIRST_CREATED_KEYSPACE else str(keyspace), self.text(), self.text(),
            [(self.text(), self.text()) for _ in range(self.varint())], [self.text() for _ in range(self.varint())], self.varint())


def entries_of(block: bytes) -> list[Entry]:
    reader, entries = Reader(block), []
    # The checkpoint has a label, five counters, two hashes, the signer and the signature.
    reader.read(len("spine-audit-1") + 5 * 8 + 2 * 32)
    reader.text()
    reader.read(64)
    while reader.tell() < len(block):
        entries.append(reader.entry())
    return entries


def mark(pair: Pair, name: str) -> None:
    """Adds an entry with this request ID to both logs."""
    headers = [("Host", AUTHORITY), ("Authorization", f"Bearer {pair.site.logins['root']}"), ("X-Request-ID", name)]
    pair.exchange("look-up", Request("GET", "/fhir/Practitioner/gp", headers))


def read_both(pair: Pair, first: str) -> list[list[Entry]]:
    """All entries from the mark `first` on."""
    mark(pair, "last")
    return [_read(server, pair.site.logins["root"], first, "last") for server in pair.site.servers]


def _read(server: Server, token: str, first: str, last: str) -> list[Entry]:
    """Waits until the log has the mark `last`. Reading the log is left out."""
    entries: list[Entry] = []
    sequence = 0

    def has_last() -> bool:
        nonlocal sequence
        body = etcd.encode("ReadAuditRequest", {"after_sequence": sequence})
        page = etcd.decode("ReadAuditResponse", client.raw("/spine.v1.Access/ReadAudit", body, 60).result())
        sequence = max(sequence, page["last_sequence"])
        entries.extend(entry for block in page["blocks"] for entry in entries_of(block))
        return any(entry.request_id == last for entry in entries)

    with closing(server.connect(token=token)) as client:
        eventually("the last audit entry", has_last)
    start = next(index for index, entry in enumerate(entries) if entry.request_id == first)
    return [entry for entry in entries[start:] if entry.operation != "Access/ReadAudit"]


def split_denials(entries: list[Entry]) -> tuple[list[Entry], Counter[tuple[str, str]]]:
    """The entries that are always listed, and the number of denials of each actor and outcome."""
    listed, denials = [], Counter[tuple[str, str]]()
    for entry in entries:
        if entry.kind == "denied":
            denials[entry.actor, entry.outcome] += entry.count
        if entry.kind != "denied" or denials[entry.actor, entry.outcome] <= DENIALS_LISTED:
            listed.append(entry)
    return listed, denials


def text_of(entry: Entry, equivalence: Equivalence) -> str:
    """Keys are sorted, so random ids change their order and that of the word `records=`. This restores one order."""
    records, _, rest = entry.detail.partition(" ")
    if not records.startswith("records=") or not any(IDS.search(key) for key, _ in entry.keys):
        return repr(entry)
    uses = sorted(zip(entry.keys, records.removeprefix("records=").split(","), strict=True),
                  key=lambda use: (masked(use[0][0]), use[1], equivalence.sort_key(use[0][0])))
    return repr(replace(entry, keys=[key for key, _ in uses], detail=f"records={','.join(use for _, use in uses)} {rest}"))


def compare(pair: Pair, logs: list[list[Entry]]) -> None:
    (olds, old_denials), (news, new_denials) = map(split_denials, logs)
    olds = [replace(each, outcome="200") if each.request_id in pair.not_modified and each.outcome == "304" else each for each in olds]
    for old, new in zip(olds, news, strict=False):
        if not pair.compare("audit log: an entry is missing or added", f"{old.request_id} {old.operation}",
                            f"{new.request_id} {new.operation}", f"old {old}\nnew {new}"):
            break
        pair.compare(f"audit log: {old.kind} {old.operation}", *(text_of(each, pair.equivalence) for each in (old, new)), f"old {old}"[:1500])
    pair.compare("audit log: number of entries", str(len(olds)), str(len(news)), "")
    pair.compare("audit log: number of denials", repr(sorted(old_denials.items())), repr(sorted(new_denials.items())), "")
