"""What `Cluster/run test --changed` selects."""

import subprocess

import changed
import pytest
from Harness import ROOT


@pytest.fixture(scope="module")
def tree():
    return changed.Tree(ROOT)


@pytest.mark.parametrize("path, selected, left_out", [
    ("Sources/NHS/NHSAPI/New.swift", "lint NHS/pds NHS/eps NHS/access Soak/soak HygieneTests",
     "unit Durability/lease SimulationTests RPCTests Simulation/simulate"),
    ("Sources/FHIR/FHIRPath/New.swift", "FHIRPathTests FHIRServerTests FHIR/cases NHS/pds", "SimulationTests RPCTests"),
    ("Sources/Core/Consensus/New.swift", "SimulationTests Simulation/simulate Durability/lease NHS/pds NodeRuntimeTests", "FHIRPathTests"),
    ("Sources/Core/Simulation/New.swift", "SimulationTests Simulation/simulate", "Durability/lease Soak/soak"),
    ("Sources/Platform/RocksDBShim/new.cc", "StorageEngineTests Durability/lease", "Simulation/simulate"),
    ("Sources/Programs/spinectl/New.swift", "Clients/spinectl Recovery/archive", "SimulationTests"),
    ("Sources/Core/Deleted/Old.swift", "unit consensus Durability/lease", ""),
    ("Tests/Unit/RPCTests/New.swift", "RPCTests", "Clients/grpc Soak/soak"),
    ("Tests/Process/Soak/faults.py", "Soak/soak", "Durability/lease unit"),
    ("Cluster/drill.py", "Operations/demo", "Durability/lease"),
    ("Cluster/lib/cluster.py", "Durability/lease NHS/pds", ""),
    ("docs/tutorial.md", "Docs/docs Docs/tutorial", "Durability/lease unit"),
    ("Package.swift", "unit consensus Durability/lease", ""),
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
