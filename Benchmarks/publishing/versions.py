"""The names under which builds are published. A release prints a development version, so its commit tells."""

import re

from suites.results import ROOT

from .run import Refusal


def of_tree() -> str:
    source = ROOT / "Sources/Platform/ProductVersion/ProductVersion.swift"
    if not (found := re.search(r'let number = "([^"]+)"', source.read_text())):
        raise Refusal(f"{source} has no version number")
    return found[1]


def name(version: str, commit: str = "") -> str:
    """Such as "release 0.5.0", or "a development build of release 0.6.0"."""
    for release, released, _ in map(str.split, (ROOT / "Cluster/releases.txt").read_text().splitlines()):
        if re.fullmatch(f"{released}[0-9a-f]*", commit):
            return f"release {release}"
    if not (found := re.fullmatch(r"(\d+\.\d+\.\d+)(-dev)?", version)):
        raise Refusal(f"the results have the unknown version {version!r}")
    return f"{'a development build of ' if found[2] else ''}release {found[1]}"


def name_of_printed(printed: str) -> str:
    """From the output of `spinectl --version`."""
    if not (found := re.fullmatch(r"spinectl (\S+)(?: \(commit (\S+)\))?", printed)):
        raise Refusal(f"the results have the unknown version {printed!r}")
    return name(found[1], found[2] or "")
