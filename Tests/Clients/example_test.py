"""docs/examples/allergies depends on this repository by git URL, builds without RocksDB, writes and reads."""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import processes
from lib.backups import Spinectl, endpoints
from lib.checks import Checks
from lib.cluster import LocalCluster

EXAMPLE = ROOT / "docs/examples/allergies"
BUILD_SECONDS = 1100


def run(*words, **options):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, check=False,
                          **{"timeout": 120} | options)


def ok(*words, **options):
    result = run(*words, **options)
    assert result.returncode == 0, f"{words}: {(result.stdout + result.stderr)[-3000:]}"
    return result.stdout


def publish(repository):
    """The working tree as a git repository, so that uncommitted changes are tested too."""
    for name in ("Sources", "Tests", "Benchmarks"):
        shutil.copytree(ROOT / name, repository / name)
    shutil.copy(ROOT / "Package.swift", repository)
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.org"]
    ok(*git, "init", "--quiet", "--initial-branch", "main")
    ok(*git, "add", ".")
    ok(*git, "commit", "--quiet", "--no-gpg-sign", "--message", "Publish")


def without_rocksdb(layer):
    """A command prefix. Its mount namespace has a read-only overlay on /usr with a whiteout for each RocksDB file."""
    patterns = ("include/rocksdb", "lib/librocksdb*", "lib/*/librocksdb*", "lib/pkgconfig/rocksdb.pc",
                "lib/*/pkgconfig/rocksdb.pc")
    layer.mkdir()
    for path in (path for base in ("", "local/") for pattern in patterns for path in Path("/usr").glob(base + pattern)):
        whiteout = layer / path.relative_to("/usr")
        whiteout.parent.mkdir(parents=True, exist_ok=True)
        ok("mknod", whiteout, "c", 0, 0)
    return ["unshare", "--mount", "sh", "-c", 'mount -t overlay overlay -o "lowerdir=$0:/usr" /usr && exec "$@"', layer]


def check_example(checks, binaries, folder, hidden):
    with checks.check("RocksDB's headers, libraries and pkg-config file are hidden"):
        probes = [["pkg-config", "--exists", "rocksdb"], ["gcc", "-E", "-include", "rocksdb/c.h", "-x", "c", os.devnull],
                  ["gcc", "-shared", "-o", folder / "probe.so", "-x", "c", os.devnull, "-lrocksdb"]]
        for probe in probes:
            ok(*probe)
            assert run(*hidden, *probe).returncode != 0, probe

    # Not a check, whose time limit is too short for a build beside other tests.
    repository, package = folder / "spine-record-store", folder / "allergies"
    publish(repository)
    shutil.copytree(EXAMPLE, package, ignore=shutil.ignore_patterns(".build", "Package.resolved"))
    environment = {name: value for name, value in os.environ.items() if name not in ("SPINE_PART", "SPINE_TESTS")}
    build = run(*hidden, "swift", "build", "--package-path", package, timeout=BUILD_SECONDS,
                env=environment | {"SPINE_PACKAGE_URL": repository.as_uri()})
    if not checks.expect("the example builds without them", build.returncode == 0, (build.stdout + build.stderr)[-3000:]):
        return
    program = package / ".build/debug/allergies"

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
        guide = (ROOT / "Sources/SpineClient/SpineClient.docc/Guide.md").read_text()
        for text in ('"https://git.example.org/spine-record-store.git"', 'branch: "main")',
                     '.product(name: "SpineClient", package: "spine-record-store")'):
            assert text in guide and text in (EXAMPLE / "Package.swift").read_text(), text
    with processes.scratch() as folder:
        if run("unshare", "--mount", "true").returncode:
            checks.skip("the example builds without RocksDB", "needs permission to create a mount namespace")
        else:
            check_example(checks, binaries, Path(folder), without_rocksdb(Path(folder) / "whiteouts"))
    checks.finish()


if __name__ == "__main__":
    main()
