"""`Cluster/run bench scale` works end to end, with the same keyspaces in both clusters. Says nothing of speed."""

import argparse
import json
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "Cluster"))
from lib.checks import Checks


def check(checks, binaries, folder):
    def bench(*words):
        return subprocess.run(
            [sys.executable, ROOT / "Benchmarks" / "bench.py", "scale", "--bin", binaries, "--dir", folder / "data",
             "--results", folder / "lines", "--rest-share", "0.3", *words],
            capture_output=True, text=True, timeout=500, stdin=subprocess.DEVNULL, check=False)

    with checks.check("impossible sizes are refused"):
        for words, cause in ((["--keyspaces", "2"], "3 to 64"), (["--keys", "0"], "at least 100")):
            result = bench(*words)
            assert result.returncode and cause in result.stderr, result
    with checks.check("a small run measures both clusters, and leaves no data"):
        result = bench("--quick", "--keyspaces", "3", "--keys", "3000", "--seconds", "1")
        assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
        lines = {(line["case"], line["nodes"]): line for line in map(json.loads, (folder / "lines").read_text().splitlines())}
        for nodes in (3, 9):
            disk, put = lines["disk", nodes], lines["put", nodes]
            held = Counter(name for names in disk["placement"].values() for name in names)
            assert list(held.values()) == [9 // nodes] * nodes, disk["placement"]
            # A replica has 1,000 random values of 256 bytes.
            assert [each["total"] > each["state"] > 9 // nodes * 256_000 for each in disk["bytes"]] == [True] * nodes, disk
            assert put["operations"] > 0 and put["server_cpu_us"] > 0, put
        for change in ("split", "cutover"):
            assert len(lines[change, 3]["seconds"]) == 4 and f"write pause at a {change}" in result.stdout, lines[change, 3]
        assert "total CPU per put, 9 nodes over 3" in result.stdout and "disk per node, 9 nodes over 3" in result.stdout
        assert not list((folder / "data").iterdir())


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    checks = Checks("bench-scale")
    (ROOT / ".build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / ".build") as folder:
        check(checks, binaries, Path(folder))
    checks.finish()


if __name__ == "__main__":
    main()
