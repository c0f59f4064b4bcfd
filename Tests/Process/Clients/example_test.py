"""The packages of docs/examples depend on this repository by git URL, build without RocksDB, write and read."""

import json
import os

import pytest
from Clients.example_support import PACKAGE, can_hide_rocksdb, ok, run, staged, swift, without_rocksdb
from Harness import ROOT
from Harness.checks import check

pytestmark = [pytest.mark.build, pytest.mark.online]

EXAMPLE = ROOT / "docs/examples/allergies"


def test_guide_names_the_same_dependency():
    """The guide and the example name the same dependency."""
    guide = (ROOT / "Sources/Client/SpineClient/SpineClient.docc/Guide.md").read_text()
    for text in ('"https://git.example.org/spine-record-store.git"', 'branch: "main")',
                 '.product(name: "SpineClient", package: "spine-record-store")'):
        assert text in guide and text in (EXAMPLE / "Package.swift").read_text(), text


@pytest.fixture
def hidden(folder):
    """The command prefix that hides RocksDB."""
    if not can_hide_rocksdb():
        pytest.skip("needs permission to create a mount namespace: run it as root")
    return without_rocksdb(folder / "whiteouts")


@pytest.fixture
def program(request, folder, hidden):
    """The example that the parameter names, staged and built."""
    with staged(EXAMPLE.with_name(request.param)):
        yield build_without_rocksdb(request.param, folder, hidden)


def build_without_rocksdb(name, folder, hidden):
    with check("RocksDB's headers, libraries and pkg-config file are hidden"):
        probes = [["pkg-config", "--exists", "rocksdb"], ["gcc", "-E", "-include", "rocksdb/c.h", "-x", "c", os.devnull],
                  ["gcc", "-shared", "-o", folder / "probe.so", "-x", "c", os.devnull, "-lrocksdb"]]
        for probe in probes:
            ok(*probe)
            assert run(*hidden, *probe).returncode != 0, probe

    # Outside the check, whose time limit is too short for a build beside other tests.
    build = swift(hidden, "build")
    with check("the example builds without them"):
        assert build.returncode == 0, (build.stdout + build.stderr)[-3000:]
    program = PACKAGE / ".build/debug" / name

    with check("it links none of the server's C libraries"):
        libraries = ok("ldd", program)
        assert "libswiftCore" in libraries, libraries
        assert not [each for each in ("rocksdb", "jemalloc", "zstd", "expat") if each in libraries], libraries
        assert "rocksdb_" not in ok("nm", program)
    return program


@pytest.mark.full
@pytest.mark.parametrize("program", ["prescriptions"], indirect=True)
def test_prescriptions_builds_and_runs_without_rocksdb(clusters, hidden, program):
    cluster = clusters.serving(nodes=1)
    command = [*hidden, program, cluster.nodes[0].fhir]
    ordered = ok(*command, "order", "Y99999", "9990000018").strip()
    assert ok(*command, "dispense", "FA001", ordered) == f"{ordered} dispensed: Amoxicillin 250mg capsules\n"


@pytest.mark.full
@pytest.mark.parametrize("program", ["allergies"], indirect=True)
def test_example_builds_and_runs_without_rocksdb(clusters, hidden, program):
    with check("it writes to a real server, and reads what another client wrote"):
        cluster = clusters.serving(nodes=1)
        cluster.ok("put", "allergy/9990000018/latex", '{"substance": "latex", "isSevere": false}')
        printed = ok(*hidden, program, cluster.endpoints[0], "9990000018", "penicillin", "severe")
        assert printed == "latex\npenicillin (severe)\n", printed
        stored = cluster.ok("get", "allergy/9990000018/penicillin")
        assert json.loads(stored[stored.index("{"):stored.rindex("}") + 1]) == {"substance": "penicillin", "isSevere": True}
