"""Writes the baseline of swift_api_test.py from the sources of a release.

    /usr/bin/python3 Tests/Compatibility/make_api_baseline.py --bin .build/debug COMMIT

Only the release's module files are emitted, without function bodies. Its package dependencies come from the
debug build in --bin. Run it again when a new toolchain prints declarations differently.
"""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from Compatibility import swift_api

CORE = ("Primitives", "Consensus", "MultiRaft", "RecordModel", "StorageEngine", "RecordStore", "WireProtocol",
        "TransportSecurity")
# The products and their dependencies in each commit, in build order.
MODULES = {"998d1de": (*CORE, "RPC", *swift_api.PRODUCTS),
           "960c5a2": (*CORE, "ResourceLimits", "RPC", "JSON", "FHIRCore", "AccessModel", "Threading", "StoreAPI",
                       "ServiceSupport", "EtcdAPI", "RecordsAPI", *swift_api.PRODUCTS)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="a debug build of any later commit")
    parser.add_argument("commit", choices=MODULES)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        sources = subprocess.check_output(["git", "archive", options.commit, "Sources"],
                                          cwd=Path(__file__).resolve().parents[2])
        subprocess.run(["tar", "-x", "-C", scratch], input=sources, check=True)
        # The release's modules come first, so they hide the later ones of the same names.
        flags = ["-I", str(scratch), *swift_api.import_flags(options.bin.resolve())]
        for module in MODULES[options.commit]:
            subprocess.run(
                ["swiftc", "-emit-module", "-module-name", module, "-o", scratch / f"{module}.swiftmodule",
                 "-parse-as-library", "-whole-module-optimization", "-swift-version", "6", "-package-name", "spine",
                 "-Xfrontend", "-experimental-skip-non-inlinable-function-bodies", "-suppress-warnings", *flags,
                 *sorted((scratch / "Sources").rglob(f"{module}/**/*.swift"))],
                check=True, timeout=swift_api.TOOL_SECONDS)
        facts = swift_api.extract(flags, scratch)
    baseline = swift_api.BASELINES[options.commit]
    baseline.parent.mkdir(exist_ok=True)
    baseline.write_text("".join(f"{fact}\n" for fact in sorted(facts)))
    print(f"wrote {len(facts)} lines to {baseline}")


if __name__ == "__main__":
    main()
