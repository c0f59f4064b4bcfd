"""`Cluster/run test --changed [COMMIT]`: prints the areas and unit test targets that the differences from COMMIT affect.

A file that no rule covers selects everything.
"""

import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from areas import select

ROOT = Path(__file__).resolve().parents[1]
PYTHON_PATH = ("Cluster", "Tests/Process", "Benchmarks")
# Every area runs these programs, so only a change to their own sources counts.
PROGRAMS = {"spined", "spinectl"}
# These run every feature.
WHOLE_SYSTEM = {"Operations/demo", "Soak/soak", "Compatibility/stored-data", "Docs/docs", "Docs/tutorial"}
NHS = r"\bNHS/|\b(pds|eps|scr|nrl)\b|demographics|prescri|national|sample"
# A pattern of target names, and the words by which a test file shows that it uses them. Other targets affect all areas.
FEATURES = {
    r"NHS\w+": NHS,
    r"FHIR\w+|SpineFHIR|SpineSigning": rf"fhir|swift.api|{NHS}",
    r"WebConsole|CConsoleAssets": r"console",
    r"Diagnosis|Surveys|OperatorTools": r"doctor|console|bundle|context|mirror|\bcert\b",
    r"Recovery\w+": r"snapshot|restore|backup|revert|drill|audit|recovery",
    r"SpineTesting": r"clientguide|swift.api",
    r"Simulation|simulate": r"simulator",
}


def dependents(names: set[str], uses: dict[str, set[str]]) -> set[str]:
    """`names`, and all that use one of them, directly or not."""
    while more := {user for user, used in uses.items() if used & names} - names:
        names = names | more
    return names


class Tree:
    """The imports of a checkout."""

    def __init__(self, root: Path) -> None:
        self.areas = {area.names[0]: area.tests for area in select([]) if area.tests}
        self.targets = {
            folder.name: {name for file in folder.rglob("*.swift")
                          for name in re.findall(r"(?m)^(?:[@\w]+ )*import (?:[a-z]+ )?(\w+)", file.read_text())}
            for folder in [*root.glob("Sources/*/*"), *root.glob("Tests/Unit/*Tests")]}
        self.scripts = {str(file.relative_to(root)): file.read_text()
                        for folder in PYTHON_PATH for file in (root / folder).rglob("*.py")}
        self.uses = {path: self.used_by(path) for path in self.scripts}

    def used_by(self, path: str) -> set[str]:
        """The Python files that it imports, or names in order to run them."""
        text = self.scripts[path]
        modules = set(re.findall(r"(?m)^ *import ([\w.]+)", text))
        for package, names in re.findall(r"(?m)^ *from ([\w.]+) import (\([^)]*|.*)", text):
            modules |= {package, *(f"{package}.{name}" for name in re.findall(r"\w+", names))}
        files = {module.strip(".").replace(".", "/") + ".py" for module in modules} | set(re.findall(r"([\w/-]+\.py)\"", text))
        return {str(Path(folder, file)) for folder in (".", Path(path).parent, *PYTHON_PATH) for file in files} & set(self.scripts)

    def of_target(self, target: str) -> set[str]:
        affected = dependents({target}, self.targets) - (PROGRAMS - {target})
        tests = {name for name in affected if name.endswith("Tests")}
        found = tests | {"HygieneTests"}
        for name in affected - tests:
            words = next((words for pattern, words in FEATURES.items() if re.fullmatch(pattern, name)), "")
            found |= {area for area, file in self.areas.items()
                      if re.search(words, f"{file} {self.scripts[file]}", re.IGNORECASE)}
            if words != "simulator":
                found |= WHOLE_SYSTEM
        return found if "simulate" in affected else found - {"Simulation/simulate"}

    def of_file(self, path: str) -> set[str]:
        everything = {"unit", "consensus", *self.areas}
        target = re.match(r"(?:Sources/\w+|Tests/Unit)/(\w+)/", path)
        if target and target[1] in self.targets and (path.startswith("Sources/") or target[1].endswith("Tests")):
            return self.of_target(target[1])
        if path.endswith(".md"):
            readers = {script for script, text in self.scripts.items() if f'{Path(path).name}"' in text}
            return {"Docs/docs"} | self.running(readers)
        if path in self.scripts and "Tests/Process/Harness/fixtures.py" not in dependents({path}, self.uses):
            return self.running({path}) or everything
        return everything

    def running(self, scripts: set[str]) -> set[str]:
        users = dependents(scripts, self.uses)
        return {area for area, file in self.areas.items() if file in users}

    def select(self, paths: Iterable[str]) -> set[str]:
        return {name for path in paths for name in ("lint", *self.of_file(path))}


def changed_files(root: Path, commit: str) -> list[str]:
    """Uncommitted and untracked files included."""
    commands = (["diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"],
                ["ls-files", "-z", "--others", "--exclude-standard"])
    output = "".join(subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=True).stdout
                     for words in commands)
    return output.split("\0")[:-1]


if __name__ == "__main__":
    try:
        print(*sorted(Tree(ROOT).select(changed_files(ROOT, sys.argv[1]))))
    except subprocess.CalledProcessError as error:
        sys.exit(f"test --changed: cannot compare with '{sys.argv[1]}': {error.stderr.strip()}")
