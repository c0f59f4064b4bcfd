"""Prints the licences and notices of the third-party code in the package."""

import argparse
import sys
from pathlib import Path

EMBEDDED = Path(__file__).resolve().parent / "embedded-notices.txt"


def section(title: str, text: str) -> str:
    return f"{'=' * 78}\n{title}\n{'=' * 78}\n\n{text.strip()}\n\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkouts", type=Path, help="SwiftPM's copies of the dependencies")
    parser.add_argument("runtime_licence", type=Path, help="the Swift toolchain's licence")
    options = parser.parse_args()
    packages = sorted(options.checkouts.glob("*/"))
    if not packages:
        sys.exit(f"No dependencies in {options.checkouts} to take licences from; run: swift package resolve")
    sections = [section("Embedded code and data", EMBEDDED.read_text()),
                section("Swift runtime, Foundation and Dispatch", options.runtime_licence.read_text())]
    for package in packages:
        licences = sorted(package.glob("LICEN[CS]E*"))
        if not licences:
            sys.exit(f"{package} has no licence file")
        # C libraries that a package vendors may have their own.
        vendored = sorted(package.glob("Sources/**/LICEN[CS]E*"))
        for path in [*licences, *sorted(package.glob("NOTICE*")), *vendored]:
            sections.append(section(str(path.relative_to(options.checkouts)), path.read_text()))
    sys.stdout.write("".join(sections))


if __name__ == "__main__":
    main()
