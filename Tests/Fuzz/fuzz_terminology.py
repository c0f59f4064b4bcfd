"""The libFuzzer target for the readers of RF2 and dm+d, and for opening a terminology release."""

import runpy
import subprocess
import tempfile
from pathlib import Path

INSTRUMENTED = ("SNOMED", "TerminologyImport")
HARNESS = ("Tests/Fuzz/Terminology/LibFuzzerEntry.swift", "Tests/Unit/TerminologyImportTests/FuzzTerminology.swift")
WRITER = Path(__file__).resolve().parents[2] / "Cluster/lib/terminology.py"


def write_seeds(corpus: Path, fuzzer: Path) -> None:
    """The seeds are the sample's RF2 files, its dm+d files, and the releases that the fuzzer builds from them."""
    with tempfile.TemporaryDirectory() as scratch:
        sample = runpy.run_path(str(WRITER))["write_sample"](Path(scratch))
        for part in ("snomed", "dmd"):
            files = [path for path in sorted((sample / part).rglob("*.*")) if "Language" not in path.name]
            (corpus / f"seed-{part}").write_bytes(b"\f".join(f"{p.name}\n".encode() + p.read_bytes() for p in files))
    for part in ("snomed", "dmd"):
        subprocess.run([fuzzer, corpus / f"seed-{part}"], env={"RELEASE_SEED": str(corpus / f"seed-release-{part}")},
                       check=True, capture_output=True)
