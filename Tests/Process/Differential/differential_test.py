"""The same random programs against etcd and against this store: every answer has to be the same.

A program is drawn from a seed (space.py, *_kind.py), run on both servers step by step (pair.py), and
what each step observes is compared field by field (comparison.py says what is not). A difference is
a bug or a row of docs/divergence.md (divergences.py). A program that shows one is made shorter
(shrink.py) and printed, with the command of replay.py that runs it again.
"""

import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
from Differential import divergences, references
from Differential import program as programs
from Differential.auth_scripts import AUTH_SCRIPTS
from Differential.divergences import NEW, OLD
from Differential.plants import PLANTS, once_in, previous_lost
from Differential.run import AUTH, DATA, Differs, Run, operations_of
from Differential.scripts import SCRIPTS
from Harness.checks import check, sized

pytestmark = pytest.mark.online

# title -> (kinds, program)
WRITTEN = {title: (DATA, program) for title, _, program in SCRIPTS} | {
    title: (AUTH, program) for title, program in AUTH_SCRIPTS}
SHORT_TITLES = ["a watch from the compaction's own revision", "prev_kv of a key that one revision changes twice",
                "compaction, in order of its errors", "checks that etcd does not make"]
# (version of etcd, kinds, seed)
SEEDS = [(OLD, DATA, 1), (OLD, DATA, 2), (OLD, DATA, 3), (OLD, DATA, 4), (OLD, AUTH, 1), (NEW, DATA, 1)]
SHORT_SEEDS = [(OLD, DATA, 1), (OLD, AUTH, 1)]
# Debian's etcd is installed. The other one is downloaded.
VERSIONS = [OLD, pytest.param(NEW, marks=pytest.mark.full)]
GROUPS = [pytest.param(DATA, id="data"), AUTH]


@cache
def find_reference(version):
    return references.find(version)


def reference(version):
    found, missing = find_reference(version)
    if missing:
        pytest.skip(f"beside etcd {version}: {missing[version]}")
    return found[version]


class Committed:
    """Runs each committed program once, so that the test of the known differences only runs the remaining ones."""

    def __init__(self, folder, server):
        self.folder, self.server, self.passed = folder, server, set()

    def expect_same(self, version, kinds, name, compare):
        if name not in self.passed:
            with Run(self.folder, self.server, reference(version), version, kinds) as run, check(name):
                compare(run)
            self.passed.add(name)

    def script(self, version, title):
        kinds, program = WRITTEN[title]
        self.expect_same(version, kinds, f"{title}, as etcd {version}", lambda run: run.expect_same(program))

    def seed(self, version, kinds, seed):
        operations = operations_of(kinds)
        self.expect_same(version, kinds, f"seed {seed}: {operations} operations ({kinds}) as etcd {version}",
                         lambda run: run.seed(seed, operations))


@pytest.fixture(scope="module")
def committed(module_folder, binaries):
    return Committed(module_folder, binaries / "spined")


@pytest.mark.parametrize("title", [
    *SHORT_TITLES, *(pytest.param(title, marks=pytest.mark.full) for title in WRITTEN if title not in SHORT_TITLES)])
@pytest.mark.parametrize("version", VERSIONS)
def test_a_written_program_behaves_as_in_etcd(committed, version, title):
    committed.script(version, title)


@pytest.mark.parametrize(("version", "kinds", "number"), [
    pytest.param(*row, marks=() if row in SHORT_SEEDS else pytest.mark.full) for row in SEEDS])
def test_a_committed_seed_behaves_as_in_etcd(committed, version, kinds, number):
    committed.seed(version, kinds, number)


@pytest.mark.full
@pytest.mark.parametrize("kinds", GROUPS)
@pytest.mark.parametrize("version", VERSIONS)
def test_a_new_seed_behaves_as_in_etcd(folder, binaries, version, kinds, seed):
    with Run(folder, binaries / "spined", reference(version), version, kinds) as run:
        run.seed(seed, operations_of(kinds))


def test_each_known_difference_is_documented():
    assert not {known.title for known in divergences.KNOWN} - divergences.rows(), "docs/divergence.md has no such row"


@pytest.mark.full
@pytest.mark.parametrize("version", VERSIONS)
def test_the_committed_programs_meet_each_known_difference(committed, version):
    for title in WRITTEN:
        committed.script(version, title)
    for row in SEEDS:
        if row[0] == version:
            committed.seed(*row)
    for known in divergences.KNOWN:
        if version in known.versions:
            met = known.met.get(version)
            with check(f"known beside etcd {version}: {known.title} ({met or 'not'} met)"):
                assert met, "the difference is gone, or no program reaches it"


@pytest.fixture
def itself(folder, kinds):
    """etcd on both sides."""
    with Run(folder, reference(OLD), reference(OLD), OLD, kinds) as run:
        yield run


@pytest.mark.full
@pytest.mark.parametrize("kinds", GROUPS)
def test_etcd_does_not_differ_from_itself(itself, kinds, seed):
    with check(f"etcd {OLD} beside itself does not differ ({kinds})"):
        itself.seed(seed, min(400, operations_of(kinds)))


@pytest.mark.full
@pytest.mark.parametrize("kinds", GROUPS)
def test_each_planted_difference_is_found(itself, kinds):
    for title, (plant, kind) in PLANTS.items():
        if kind in kinds.split(","):
            with check(f"planted: {title}"):
                itself.pair.plant = plant
                assert any(itself.differs(programs.draw(seed, 300, itself.kinds)) for seed in range(20)), \
                    "not found by 20 seeds"


def test_a_difference_is_shrunk_to_a_program_that_replays(folder, binaries):
    server = binaries / "spined"
    puts = [("Put", {"key": b"a", "value": b"1"}), ("Put", {"key": b"a", "value": b"2", "prev_kv": 1})]
    with Run(folder, server, reference(OLD), OLD, "kv", shrink_seconds=300) as run, pytest.raises(Differs) as raised:
        run.pair.plant = once_in(1, previous_lost)
        run.expect_same([puts[0], ("Range", {"key": b"a"}), ("Put", {"key": b"b"}), puts[1], ("Range", {"key": b"b"})])
    file = folder / "shrunk.program"
    file.write_text(raised.value.file.read_text())
    raised.value.file.unlink()
    assert programs.read(file.read_text()) == [("Put", {"key": b"a"}), ("Put", {"key": b"a", "prev_kv": 1})]
    # Without the plant, the servers agree.
    for words in sized([["--program", file]], [["--program", file], ["--seed", "6", "--operations", "50"]]):
        result = subprocess.run([sys.executable, Path(__file__).with_name("replay.py"), "--server", server, *words],
                                capture_output=True, text=True, timeout=300, check=False)
        assert result.returncode == 0 and f"as etcd {OLD}" in result.stdout, result
