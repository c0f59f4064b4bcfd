"""Prints the areas that the arguments of `Cluster/run test` select (CONTRIBUTING.md).

Each pytest file is an area, and its `pytestmark` says how it runs. pytest.ini describes the markers. A row has the area's
names, the marker that makes it wait for --full or `-`, its stage, and its file.
"""

import ast
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
TESTS = ROOT / "Tests/Process"
WAITS = ("root", "browser", "build", "full")
STAGES = ("online", "last", "alone")
# The unit test targets of the area `consensus`. The others are in `unit`.
CONSENSUS_TESTS = ("ConsensusTests", "MultiRaftTests", "SimulationTests")


class Area(NamedTuple):
    names: tuple[str, ...]
    wait: str
    stage: str
    tests: str = ""

    def __str__(self) -> str:
        return f"{','.join(self.names)} {self.wait} {self.stage} {self.tests}"


def markers(file: Path) -> list[str]:
    """Read from the text, because importing all files takes a minute, and packages that are not installed yet."""
    found = re.search(r"(?ms)^pytestmark = (\[.*?\]$|.*?$)", file.read_text())
    return [node.attr for node in ast.walk(ast.parse(found[1] if found else ""))
            if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "pytest.mark"]


def area(file: Path) -> Area:
    folder, name, marks = file.parent.name, file.name.removesuffix("_test.py").replace("_", "-"), markers(file)
    return Area((f"{folder}/{name}", name, folder, *marks), next((mark for mark in WAITS if mark in marks), "-"),
                next((mark for mark in STAGES if mark in marks), "apart"), str(file.relative_to(ROOT)))


def areas() -> list[Area]:
    files = sorted(map(area, TESTS.glob("*/*_test.py")), key=lambda each: ("first" not in each.names, each.names))
    return [Area(("lint",), "-", "lint"), Area(("unit",), "-", "unit"), Area(("consensus",), "-", "alone"),
            Area(("plain-build", "build"), "build", "plain"), *files]


def select(words: Sequence[str]) -> list[Area]:
    """A word is --full, a name, a unit test target, a file or FILE::TEST. Without words, the areas that wait for nothing."""
    known = areas()
    if not words:
        return [each for each in known if each.wait == "-"]
    chosen: set[Area] = set()
    tests: list[Area] = []
    for word in words:
        name = word
        if word.endswith("Tests") and (ROOT / "Tests/Unit" / word).is_dir():
            name = "consensus" if word in CONSENSUS_TESTS else "unit"
        whole = {each for each in known if name and name in ("--full", each.tests, *each.names)}
        single = [each._replace(tests=word) for each in known if each.tests and word.startswith(f"{each.tests}::")]
        if not whole and not single:
            raise LookupError(f"unknown option or area '{word}' (see test --list)")
        chosen |= whole
        tests += single
    return [each for each in known if each in chosen] + tests


if __name__ == "__main__":
    try:
        print(*select(sys.argv[1:]), sep="\n")
    except LookupError as error:
        sys.exit(str(error))
