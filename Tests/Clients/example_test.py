"""docs/examples/allergies depends on this repository by git URL, builds without RocksDB, writes and reads."""

import argparse
import json
import os
import sys
from pathlib import Path

from Clients.example_support import PACKAGE, can_hide_rocksdb, ok, run, staged, swift, without_rocksdb

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import processes
from lib.backups import endpoints
from lib.checks import Checks
from lib.cluster import LocalCluster
from lib.spinectl import Spinectl

EXAMPLE = ROOT / "docs/examples/allergies"


def check_example(checks, binaries, folder, hidden):
    with checks.check("RocksDB's headers, libraries and pkg-config file are hidden"):
        probes = [["pkg-config", "--exists", "rocksdb"], ["gcc", "-E", "-include", "rocksdb/c.h", "-x", "c", os.devnull],
                  ["gcc", "-shared", "-o", folder / "probe.so", "-x", "c", os.devnull, "-lrocksdb"]]
        for probe in probes:
            ok(*probe)
            assert run(*hidden, *probe).returncode != 0, probe

    # Not a check, whose time limit is too short for a build beside other tests.
    build = swift(hidden, "build")
    if not checks.expect("the example builds without them", build.returncode == 0, (build.stdout + build.stderr)[-3000:]):
        return
    program = PACKAGE / ".build/debug/allergies"

    with checks.check("it links none of the server's C libraries"):
        libraries = ok("ldd", program)
        assert "libswiftCore" in libraries, libraries
        assert not [name for name in ("rocksdb", "jemalloc", "zstd", "expat") if name in libraries], libraries
        assert "rocksdb_" not in ok("nm", program)

    with checks.check("it writes to a real server, and reads what another client wrote"):
        cluster, ctl = LocalCluster(folder / "cluster", binaries / "spined", nodes=1), Spinectl(binaries)
        cluster.start()
        cluster.wait_serving()
        ctl.ok("put", *endpoints(cluster), "allergy/9990000018/latex", '{"substance": "latex", "isSevere": false}')
        printed = ok(*hidden, program, cluster.endpoints[0], "9990000018", "penicillin", "severe")
        assert printed == "latex\npenicillin (severe)\n", printed
        stored = ctl.ok("get", *endpoints(cluster), "allergy/9990000018/penicillin").stdout
        assert json.loads(stored[stored.index("{"):stored.rindex("}") + 1]) == {"substance": "penicillin", "isSevere": True}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("example")
    with checks.check("the guide and the example name the same dependency"):
        guide = (ROOT / "Sources/Client/SpineClient/SpineClient.docc/Guide.md").read_text()
        for text in ('"https://git.example.org/spine-record-store.git"', 'branch: "main")',
                     '.product(name: "SpineClient", package: "spine-record-store")'):
            assert text in guide and text in (EXAMPLE / "Package.swift").read_text(), text
    with processes.scratch() as folder:
        if not can_hide_rocksdb():
            checks.skip("the example builds without RocksDB", "needs permission to create a mount namespace")
        else:
            with staged(EXAMPLE):
                check_example(checks, binaries, Path(folder), without_rocksdb(Path(folder) / "whiteouts"))
    checks.finish()


if __name__ == "__main__":
    main()
