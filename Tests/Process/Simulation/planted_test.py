"""What ships has no planted bug: neither a symbol nor a string of them is in the programs.

--bin holds the programs that ship, --planted is `simulate` built with the package trait: what is not
in the first must be in the second, or the search would prove nothing. Nor does it prove anything where
nobody can say that the same run is right without the bug.
"""

import re
import subprocess

import pytest
from Harness import ROOT
from Harness.checks import check

pytestmark = [pytest.mark.build, pytest.mark.alone]

LIST = ROOT / "Sources/Core/Primitives/PlantedBug.swift"
SHIPPED = ("spined", "spinectl")
# The compiler keeps strings up to 15 bytes in instructions, where no search finds them.
INLINE_BYTES = 15
# Any run shows it.
PLAIN_BUG = "acknowledgesBeforeTheSync"
LIMIT_SECONDS = 300
TABLE_SECONDS = 1200


def read_list():
    """Names of the bugs, and what each breaks."""
    text = LIST.read_text()
    names = re.findall(r"^        case (\w+)$", text, re.M)
    breaks = dict(re.findall(r"case \.(\w+):\s+\"([^\"]+)\"", text))
    return names, breaks


def traces(names, breaks):
    """What a program with the bugs in it holds: the type, in each of its symbols, and the words."""
    # As it is mangled: the name of its file, which is empty then, stands in every debug build.
    words = [f"{len('PlantedBug')}PlantedBugO"] + list(breaks.values())
    return words + [name for name in names if len(name.encode()) > INLINE_BYTES]


def found(program, words):
    data = program.read_bytes()
    return [word for word in words if word.encode() in data]


def places():
    """Where each bug is planted: name -> list of file:line, and those outside of `#if PlantedBugs`."""
    planted, bare = {}, []
    for file in sorted((ROOT / "Sources").rglob("*.swift")):
        if file == LIST:
            continue
        depth = []
        for number, line in enumerate(file.read_text().splitlines(), 1):
            directive = line.strip()
            if directive.startswith("#if"):
                depth.append(directive == "#if PlantedBugs")
            elif directive.startswith(("#else", "#elseif")):
                depth[-1] = False
            elif directive.startswith("#endif"):
                depth.pop()
            elif "PlantedBug" in line and not directive.startswith("//"):
                where = f"{file.relative_to(ROOT)}:{number}"
                if not any(depth):
                    bare.append(where)
                for name in re.findall(r"PlantedBug\.active [!=]= \.(\w+)", line):
                    planted.setdefault(name, []).append(where)
    return planted, bare


@pytest.mark.full
@pytest.mark.parametrize(("effort", "found"), [("1", 1), ("0", 0)])
def test_only_decided_histories_prove_a_bug(planted, effort, found):
    """A seed that shows a bug proves it only when its histories are decided without the bug."""
    run = subprocess.run([planted, "--planted", "--bug", PLAIN_BUG, "--seeds-max", "1",
                          "--effort", effort], capture_output=True, text=True, timeout=LIMIT_SECONDS)
    with check(f"histories searched with effort {effort}: {found} of 1 bug is found"):
        assert run.returncode == 1 - found and f"planted: {found} of 1 found" in run.stdout and ("stays undecided" in run.stdout) == (not found), (
            run.stdout + run.stderr)


@pytest.mark.full
def test_planted_bugs_are_found(planted):
    """planted bugs are found (docs/internals/planted-bugs.md)"""
    run = subprocess.run([planted, "--planted", "--table", "docs/internals/planted-bugs.md"], cwd=ROOT, timeout=TABLE_SECONDS)
    assert run.returncode == 0


def test_each_bug_is_described_and_planted_once():
    names, breaks = read_list()
    planted, bare = places()
    with check(f"{len(names)} bugs, each says what it breaks"):
        assert len(names) >= 20 and sorted(names) == sorted(breaks)
    with check("each is planted at one place"):
        assert not {name: planted.get(name, []) for name in names if len(planted.get(name, [])) != 1}
        assert sorted(planted) == sorted(names)
    with check("none stands outside of #if PlantedBugs"):
        assert not bare


def check_clean(program):
    words = traces(*read_list())
    with check(f"{program.name} holds none of {len(words)} traces of them"):
        assert not found(program, words)


@pytest.mark.parametrize("name", SHIPPED)
def test_shipped_program_has_no_planted_bug(binaries, name):
    check_clean(binaries / name)


def test_simulator_has_no_planted_bug(simulator):
    check_clean(simulator)


@pytest.mark.full
def test_planted_build_has_every_trace(planted):
    """the build with the trait holds them all"""
    words = traces(*read_list())
    assert found(planted, words) == words
