"""Prints Package.resolved with the Swift runtime added, for scanners: the stripped programs do not name their packages."""

import argparse
import json
import re
import subprocess
import sys
from pathlib import Path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("resolved", type=Path, help="the build's Package.resolved")
    parser.add_argument("swiftc", type=Path, help="the compiler of the runtime that is packaged")
    options = parser.parse_args()
    if not options.resolved.exists():
        sys.exit(f"{options.resolved} does not exist; run: swift package resolve")
    compiler = json.loads(subprocess.check_output([options.swiftc, "-print-target-info"]))["compilerVersion"]
    version = re.search(r"Swift version (\S+)", compiler)
    if not version:
        sys.exit(f"{options.swiftc} gives no version in '{compiler}'")
    resolved = json.loads(options.resolved.read_text())
    resolved["pins"].append({"identity": "swift", "kind": "remoteSourceControl", "location": "https://github.com/swiftlang/swift",
                             "state": {"version": version[1]}})
    print(json.dumps(resolved, indent=2))


if __name__ == "__main__":
    main()
