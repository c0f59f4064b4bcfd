"""Builds and runs a libFuzzer target: the HTTP/2 connection and HPACK decoder, or the FHIR, document, backup, terminology, YAML or MANIFEST parsers.

Only the modules under test and the harness are instrumented. They are linked against the rest of
an existing debug build, so NIO and BoringSSL are not compiled again and that build is not changed.
"""

import argparse
import itertools
import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import fuzz_documents
import fuzz_fhir
import fuzz_manifest
import fuzz_recovery
import fuzz_requests
import fuzz_terminology
import fuzz_yaml

ROOT = Path(__file__).resolve().parents[2]
INPUT_BYTES_MAX = {"recovery": 2048, "fhir": 12288, "documents": 8192, "requests": 2048, "terminology": 16384}
SOURCE_FOLDERS = ("Sources/Platform/RPC", "Tests/Unit/RPCTests/Fuzzing", "Tests/Fuzz")


def commands(debug: Path) -> dict[str, Any]:
    """SwiftPM's command for each Swift module."""
    return {c["moduleName"]: c for c in json.loads((debug / "description.json").read_text())["swiftCommands"].values()}


def dependencies(module: str, known: dict[str, Any]) -> set[str]:
    direct = {Path(each["name"]).stem for each in known[module]["inputs"] if each["name"].endswith(".swiftmodule")}
    return direct.union(*(dependencies(each, known) for each in direct))


def import_flags(debug: Path) -> list[str]:
    """The flags with which SwiftPM lets the RPC module find its C dependencies."""
    return [word for flag, value in itertools.pairwise(commands(debug)["RPC"]["otherArguments"])
            if flag in ("-Xcc", "-package-name", "-module-cache-path") for word in (flag, value)]


def build(debug: Path, fuzzer: Path) -> None:
    sources = sorted(p for folder in SOURCE_FOLDERS for p in (ROOT / folder).rglob("*.swift"))
    link_list = debug / "spinectl.product" / "Objects.LinkFileList"
    if fuzzer.exists() and all(
            p.stat().st_mtime < fuzzer.stat().st_mtime for p in [*sources, link_list]):
        return
    print("Building the fuzzer", flush=True)
    linked = shlex.split(link_list.read_text())
    needed = dependencies("RPC", commands(debug))
    # These are linked whole: an archive would leave out the conformances that are only looked up at run time.
    swift = [path for path in linked if path.endswith(".swift.o") and Path(path).parent.stem in needed]
    # From an archive the linker takes only the C objects that RPC needs.
    objects = [path for path in linked if not path.endswith(".swift.o")]
    archive = fuzzer.with_name("dependencies.a")
    archive.unlink(missing_ok=True)
    subprocess.run(["ar", "qcsT", str(archive), *objects], check=True)
    subprocess.run(
        ["swiftc", "-sanitize=fuzzer", "-parse-as-library", "-wmo", "-Onone", "-gline-tables-only",
         "-swift-version", "6", "-D", "LIBFUZZER", "-module-name", "RPCFuzzer",
         "-I", str(debug / "Modules"), *import_flags(debug), *map(str, sources), *swift,
         "-Xlinker", str(archive), "-lz", "-lstdc++", "-o", str(fuzzer)], check=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="Cluster/run fuzz", description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--target", choices=("http2", "fhir", "documents", "requests", "recovery", "yaml", "manifest",
                                             "terminology"), default="http2",
                        help="what to fuzz")
    parser.add_argument("--minutes", type=float, default=10, help="run time; 0 only builds")
    parser.add_argument("--dir", type=Path, default=ROOT / ".build" / "fuzz",
                        help="directory for the fuzzer, its corpus and failing inputs; "
                        "the other targets use a subdirectory")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="run one saved input")
    options = parser.parse_args()
    if not 0 <= options.minutes <= 1e6:
        parser.error("--minutes must be between 0 and 1000000")
    if options.replay and not options.replay.is_file():
        parser.error(f"--replay: {options.replay} is not a file")
    folder = options.dir.resolve()
    if options.target != "http2":
        folder /= options.target
    fuzzer = folder / f"{options.target}-fuzzer"
    try:
        (folder / "corpus").mkdir(parents=True, exist_ok=True)
        if options.target == "fhir":
            fuzz_fhir.write_seeds(folder / "corpus")
            fuzz_fhir.build(options.bin, fuzzer)
        elif options.target == "documents":
            fuzz_fhir.write_seeds(folder / "corpus", fuzz_documents.SEEDS)
            fuzz_fhir.build(options.bin, fuzzer, fuzz_documents.INSTRUMENTED, fuzz_documents.HARNESS, "spinectl")
        elif options.target == "requests":
            fuzz_fhir.write_seeds(folder / "corpus", fuzz_requests.SEEDS)
            fuzz_fhir.build(options.bin, fuzzer, fuzz_requests.INSTRUMENTED, fuzz_requests.HARNESS)
        elif options.target == "recovery":
            fuzz_recovery.write_seeds(folder / "corpus")
            fuzz_fhir.build(options.bin, fuzzer, fuzz_recovery.INSTRUMENTED, fuzz_recovery.HARNESS, "spinectl")
        elif options.target == "yaml":
            fuzz_yaml.write_seeds(folder / "corpus")
            fuzz_fhir.build(options.bin, fuzzer, fuzz_yaml.INSTRUMENTED, fuzz_yaml.HARNESS)
        elif options.target == "terminology":
            fuzz_fhir.build(options.bin, fuzzer, fuzz_terminology.INSTRUMENTED, fuzz_terminology.HARNESS, "spinectl")
            fuzz_terminology.write_seeds(folder / "corpus", fuzzer)
        elif options.target == "manifest":
            fuzz_manifest.write_seeds(folder / "corpus")
            fuzz_manifest.build(fuzzer)
        else:
            build(options.bin, fuzzer)
    except subprocess.CalledProcessError as error:
        sys.exit(f"Cannot build the fuzzer: {error.cmd[0]} exited with {error.returncode}")
    except OSError as error:
        sys.exit(f"Cannot build the fuzzer: {error}")
    if options.replay:
        words = [str(options.replay)]
    elif options.minutes == 0:
        return 0
    else:
        words = [f"-max_total_time={max(1, round(options.minutes * 60))}", f"-max_len={INPUT_BYTES_MAX.get(options.target, 1024)}",
                 "-timeout=60", "-print_final_stats=1", f"-artifact_prefix={folder}/",
                 str(folder / "corpus")]
    # Swift's crash handler would end the process before libFuzzer saves the failing input.
    environment = {**os.environ, "SWIFT_BACKTRACE": "enable=no"}
    result = subprocess.run([str(fuzzer), *words], env=environment, check=False)
    return 0 if result.returncode == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
