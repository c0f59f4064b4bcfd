"""The libFuzzer target for the parsers of backups, keys, times, etcd snapshots, access control and the audit log."""

import json
from pathlib import Path

INSTRUMENTED = ("Primitives", "RecordModel", "RecordStore", "AccessModel", "BoltFile", "Cryptography", "AuditTrail", "BackupRepository",
                "RecoveryRepository", "RecoveryAnalysis", "RecoveryUndo")
HARNESS = ("Tests/Fuzz/Recovery/LibFuzzerEntry.swift", "Tests/Unit/RecoveryTests/FuzzRecovery.swift")

TIME = "2024-02-29T23:30:00.25+01:00"
PACK = {"sha256": "0" * 64, "bytes": 9, "uncompressedBytes": 9, "rowCount": 1}
MANIFEST = {
    "format": "spine-recovery-point", "formatVersion": 2, "kind": "point", "origin": "manual", "sequence": 1,
    "clusterId": "1", "created": TIME, "covered": TIME, "keepUntil": TIME, "recipients": [], "sealed": "",
    "keyspaces": [{"name": "fhir", "afterRevision": 0, "revision": 2, "compactRevision": 0, "lastWrite": TIME,
                   "rowCount": 1, "stateDigest": "", "agreeing": 1, "voters": 1, "packs": [PACK]}]}
COLUMNS = {"templates": [{"name": "", "afterRevision": 0, "revision": 0, "compactRevision": 0, "lastWrite": TIME, "rowCount": 0,
                          "stateDigest": "", "agreeing": 0, "voters": 0, "packs": []}],
           "order": [1, 1], "names": ["a", "b"], "revisions": [7, -2]}
BASE64 = "A" * 43


def bolt_file() -> bytes:
    """Three pages of 512 bytes. The root holds bucket `key`, with one inline record."""
    def words(width: int, *values: int) -> bytes:
        return b"".join(value.to_bytes(width, "little") for value in values)

    def leaf(number: int, key: bytes, value: bytes) -> bytes:
        return words(8, number) + words(2, 2, 1) + words(4, 0, 0, 16, len(key), len(value)) + key + value

    meta = words(4, 0xED0CDAED, 2, 512, 0) + words(8, 2, 0, 0, 3, 0)
    checksum = 0xCBF29CE484222325
    for byte in meta:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    root = leaf(2, b"key", bytes(16) + leaf(0, b"k", b"v"))
    return (bytes(16) + meta + words(8, checksum)).ljust(1024, b"\0") + root.ljust(512, b"\0")


def write_seeds(corpus: Path) -> None:
    """In the order of the cases of `fuzzRecovery`."""
    seeds = [
        f"age-encryption.org/v1\n-> X25519 {'B' * 42}A\n{BASE64}\n--- {BASE64}\n{BASE64}".encode(),
        b"age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj", json.dumps(MANIFEST).encode(), TIME.encode(),
        bytes.fromhex("01020a010161030901fcffffffffffffff3c"), bytes.fromhex("110161000200140001010000057661" "6c7565"),
        b"s3://bucket/a?endpoint=http://h:1&region=r", bolt_file(),
        bytes.fromhex("0101000000000000008080808001000000"), bytes.fromhex("01050100000001000001080000000001020304"),
        b"1_9_2:3:" + b"ab" * 32 + b":1:7:2"]
    (corpus / "seed-exclusion").write_bytes(f"\3ann@{TIME}..{TIME}".encode())
    (corpus / "seed-postings").write_bytes(bytes.fromhex("00" "01" "0006770001010400" "0402" "0500" "00067a0001010400"))
    (corpus / "seed-columns").write_bytes(b"\2" + json.dumps(COLUMNS).encode())
    for selector, seed in enumerate(seeds):
        (corpus / f"seed-{selector}").write_bytes(bytes([selector]) + seed)
