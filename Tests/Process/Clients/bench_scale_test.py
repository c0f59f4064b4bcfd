"""`Cluster/run bench scale` works end to end, with the same keyspaces in both clusters. Says nothing of speed."""

import json
from collections import Counter

import pytest
from Clients.benchmarking import folder_on_disk, run_suite


@pytest.fixture
def folder():
    yield from folder_on_disk()


def test_impossible_sizes_are_refused(binaries, folder):
    """impossible sizes are refused"""
    for words, cause in ((["--keyspaces", "2"], "3 to 64"), (["--keys", "0"], "at least 100")):
        result = run_suite("scale", binaries, folder, *words)
        assert result.returncode and cause in result.stderr, result


def test_a_file_as_the_folder_is_refused(binaries, folder):
    (folder / "file").touch()
    result = run_suite("scale", binaries, folder / "file", "--quick")
    assert "Not a directory" in result.stderr and "Traceback" not in result.stderr, result.stderr


@pytest.mark.full
def test_small_run_measures_both_clusters(binaries, folder):
    """a small run measures both clusters, and leaves no data"""
    own = folder / "data" / "scale" / "notes.txt"
    own.parent.mkdir(parents=True)
    own.write_text("mine")
    result = run_suite("scale", binaries, folder, "--quick", "--keyspaces", "3", "--keys", "3000", "--seconds", "1")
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
    assert sorted((folder / "data").rglob("*")) == [own.parent, own], "only the user's files remain"


@pytest.mark.full
def test_the_groups_suite_measures_a_small_base(binaries, folder):
    result = run_suite("groups", binaries, folder, "--quick", "--seconds", "1")
    assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
    line = json.loads((folder / "lines").read_text())
    assert line["rebuilt"] == line["partitions"] and line["manifest_bytes"] <= 4_000 and line["doctor_lines"] > 0, line
    assert not any((folder / "data").iterdir())
