"""What `Cluster/run test --changed` selects."""

import subprocess

import changed
import pytest
from Harness import ROOT


@pytest.fixture(scope="module")
def tree():
    rows = subprocess.check_output(["bash", "-c", ". Cluster/areas.sh; select_areas"], cwd=ROOT, text=True)
    return changed.Tree(ROOT, changed.parse_areas(rows.splitlines()))


@pytest.mark.parametrize("path, selected, left_out", [
    ("Sources/NHS/NHSAPI/New.swift", "lint pds eps nhs-access soak HygieneTests", "unit leases SimulationTests RPCTests simulator"),
    ("Sources/FHIR/FHIRPath/New.swift", "FHIRPathTests FHIRServerTests fhir-cases pds", "SimulationTests RPCTests"),
    ("Sources/Core/Consensus/New.swift", "SimulationTests simulator leases pds NodeRuntimeTests", "FHIRPathTests"),
    ("Sources/Core/Simulation/New.swift", "SimulationTests simulator", "leases soak"),
    ("Sources/Platform/RocksDBShim/new.cc", "StorageEngineTests leases", "simulator"),
    ("Sources/Programs/spinectl/New.swift", "spinectl archive", "SimulationTests"),
    ("Sources/Core/Deleted/Old.swift", "unit consensus leases", ""),
    ("Tests/Unit/RPCTests/New.swift", "RPCTests", "grpc soak"),
    ("Tests/Process/Soak/faults.py", "soak", "leases unit"),
    ("Cluster/drill.py", "demo", "leases"),
    ("Cluster/lib/cluster.py", "leases pds", ""),
    ("docs/tutorial.md", "docs tutorial", "leases unit"),
    ("Package.swift", "unit consensus leases", ""),
])
def test_selection(tree, path, selected, left_out):
    found = tree.select([path])
    assert set(selected.split()) <= found and not found & set(left_out.split())


def test_moved_and_untracked_files_count(folder):
    subprocess.run("git init -q && echo text >old && touch same && git add . && git -c user.name=t -c user.email=t@example.org "
                   "commit -qm first && git mv old new && touch 'né w'", shell=True, cwd=folder, check=True)
    assert sorted(changed.changed_files(folder, "HEAD")) == ["new", "né w", "old"]


def test_an_unknown_commit_is_refused():
    run = subprocess.run([ROOT / "Cluster/run", "test", "--changed", "no-such-commit"], capture_output=True, text=True, check=False)
    assert run.returncode == 2 and "cannot compare with 'no-such-commit'" in run.stderr


def test_every_test_file_is_in_an_area():
    listed = (ROOT / "Cluster/areas.sh").read_text().split()
    assert [path for path in ROOT.glob("Tests/**/*_test.py") if str(path.relative_to(ROOT)) not in listed] == []
