"""Runs the commands of docs/tutorial.md and docs/new-service.md as printed, except that their builds are replaced by the test build."""

import re
import shutil
import sys
import textwrap

import pytest
from Docs.docs_test import run_script, shell_script
from Harness import ROOT

PAGE = ROOT / "docs/tutorial.md"
SERVICE = ROOT / "docs/examples/allergies/Sources/allergies/Allergies.swift"
# `clientguide` contains the service, and runs it under the name `allergies`. example_test.py builds its package.
WITHOUT_BUILDS = """
Cluster/run() {
    if [ "$1" = prescribe ]; then "$PYTHON" "$ROOT/Cluster/prescribe.py" "${@:2}" --bin "$BIN"; return; fi
    if [ "$1" = up ]; then set -- up --bin "$BIN" "${@:2}"; fi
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


def test_swift_code_is_the_services():
    """The tutorial's Swift code is the service's."""
    [code] = re.findall(r"(?ms)^```swift\n(.*?)^```", PAGE.read_text())
    assert textwrap.indent(code, " " * 12) in SERVICE.read_text(), f"not in {SERVICE.name}:\n{code}"


def test_commands_run_as_printed(binaries, folder):
    """The tutorial's commands run and print what it says."""
    if not shutil.which("age-keygen"):
        pytest.skip("install the Debian package age")
    script, expectations = shell_script(PAGE.read_text(), binaries)
    assert expectations >= 20, script
    run_script(WITHOUT_BUILDS + script, folder, BIN=str(binaries), PYTHON=sys.executable, ROOT=str(ROOT))


def test_the_guide_builds_a_service(binaries, folder):
    """The guide to a new service runs and prints what it says."""
    script, expectations = shell_script((ROOT / "docs/new-service.md").read_text(), binaries)
    assert expectations >= 12, script
    run_script(WITHOUT_BUILDS + script, folder, BIN=str(binaries), PYTHON=sys.executable, ROOT=str(ROOT))
