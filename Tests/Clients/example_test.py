"""docs/examples/allergies depends on this repository by git URL, builds without RocksDB, writes and reads."""

import json
import os

import pytest
from Clients.example_support import PACKAGE, can_hide_rocksdb, ok, run, staged, swift, without_rocksdb
from Harness import ROOT
from Harness.checks import check

EXAMPLE = ROOT / "docs/examples/allergies"


def test_guide_names_the_same_dependency():
    """The guide and the example name the same dependency."""
    guide = (ROOT / "Sources/Client/SpineClient/SpineClient.docc/Guide.md").read_text()
    for text in ('"https://git.example.org/spine-record-store.git"', 'branch: "main")',
                 '.product(name: "SpineClient", package: "spine-record-store")'):
        assert text in guide and text in (EXAMPLE / "Package.swift").read_text(), text


@pytest.fixture
def hidden(folder):
    """The command prefix that hides RocksDB. The example is staged meanwhile."""
    if not can_hide_rocksdb():
        pytest.skip("needs permission to create a mount namespace: run it as root")
    with staged(EXAMPLE):
        yield without_rocksdb(folder / "whiteouts")


@pytest.mark.full
def test_example_builds_and_runs_without_rocksdb(clusters, folder, hidden):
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
    program = PACKAGE / ".build/debug/allergies"

    with check("it links none of the server's C libraries"):
        libraries = ok("ldd", program)
        assert "libswiftCore" in libraries, libraries
        assert not [name for name in ("rocksdb", "jemalloc", "zstd", "expat") if name in libraries], libraries
        assert "rocksdb_" not in ok("nm", program)

    with check("it writes to a real server, and reads what another client wrote"):
        cluster = clusters.serving(nodes=1)
        cluster.ok("put", "allergy/9990000018/latex", '{"substance": "latex", "isSevere": false}')
        printed = ok(*hidden, program, cluster.endpoints[0], "9990000018", "penicillin", "severe")
        assert printed == "latex\npenicillin (severe)\n", printed
        stored = cluster.ok("get", "allergy/9990000018/penicillin")
        assert json.loads(stored[stored.index("{"):stored.rindex("}") + 1]) == {"substance": "penicillin", "isSevere": True}
