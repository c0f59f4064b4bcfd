"""The libFuzzer target for the shim's reader of RocksDB's MANIFEST."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SHIM = ROOT / "Sources/Platform/RocksDBShim"
# Their type is one that RocksDB 7.8 does not know.
KEY = b"\x0bkey\x1a" + bytes(7)
# A comparator, a deleted table, a new table with one custom field, and a log number.
EDIT = b"\x01\x04name" + b"\x06\x01\x07" + b"\x67\x01\x08\x80\x01" + 2 * KEY + b"\x01\x02\x05\x01\x1a\x01" + b"\x02\x1a"


def write_seeds(corpus: Path) -> None:
    (corpus / "seed-record").write_bytes(EDIT)
    (corpus / "seed-file").write_bytes(bytes(4) + len(EDIT).to_bytes(2, "little") + b"\x01" + EDIT)


def build(fuzzer: Path) -> None:
    subprocess.run(["clang++", "-std=c++17", "-O1", "-g", "-fsanitize=fuzzer,address,undefined", "-fno-sanitize-recover=all",
                    "-D_GLIBCXX_ASSERTIONS", "-I", SHIM, SHIM / "manifest.cc", ROOT / "Tests/Fuzz/Manifest/entry.cc", "-o", fuzzer], check=True)
