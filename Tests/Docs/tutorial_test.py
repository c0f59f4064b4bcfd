"""Runs the commands of docs/tutorial.md as printed, except that its two builds are replaced by the test build."""

import argparse
import re
import shutil
import sys
import textwrap
from pathlib import Path

from Docs.docs_test import ROOT, Checks, check_script, shell_script

PAGE = ROOT / "docs/tutorial.md"
SERVICE = ROOT / "docs/examples/allergies/Sources/allergies/Allergies.swift"
# `clientguide` contains the service, and runs it under the name `allergies`. The area `example` builds its package.
WITHOUT_BUILDS = """
Cluster/run() {
    if [ "$1" = up ]; then set -- "$@" --bin "$BIN"; fi
    "$PYTHON" "$ROOT/Cluster/up.py" "$@"
}
swift() {
    [ "$1 $2 $4" = "build --package-path --scratch-path" ]
    [ -f "$3/Package.swift" ]
    git ls-remote --exit-code "$SPINE_PACKAGE_URL" HEAD
    mkdir -p "$5/debug"
    ln -s "$BIN/clientguide" "$5/debug/allergies"
}
"""


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", required=True, type=Path, help=".build/debug or .build/release")
    binaries = parser.parse_args().bin.absolute()
    checks = Checks("tutorial")
    with checks.check("the tutorial's Swift code is the service's"):
        [code] = re.findall(r"(?ms)^```swift\n(.*?)^```", PAGE.read_text())
        assert textwrap.indent(code, " " * 12) in SERVICE.read_text(), f"not in {SERVICE.name}:\n{code}"
    name = "the tutorial's commands run and print what it says"
    if shutil.which("age-keygen"):
        script, expectations = shell_script(PAGE.read_text(), binaries)
        assert expectations >= 10, script
        check_script(checks, name, WITHOUT_BUILDS + script, BIN=str(binaries), PYTHON=sys.executable, ROOT=str(ROOT))
    else:
        checks.skip(name, "Debian's age is not installed")
    checks.finish()


if __name__ == "__main__":
    main()
