"""`Cluster/run bench prescriptions` works end to end. Says nothing of speed."""

import json

import pytest
from Clients.benchmarking import folder_on_disk, run_suite


@pytest.fixture
def folder():
    yield from folder_on_disk()


def test_impossible_sizes_are_refused(binaries, folder):
    for count in ("0", "200000"):
        result = run_suite("prescriptions", binaries, folder, "--prescriptions", count)
        assert result.returncode and "at least 3" in result.stderr, result


@pytest.mark.full
def test_small_run_measures_every_workload(binaries, folder):
    result = run_suite("prescriptions", binaries, folder, "--quick", "--prescriptions", "48")
    assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-1000:]
    lines = {line["case"]: line for line in map(json.loads, (folder / "lines").read_text().splitlines())}
    assert list(lines) == ["life cycle", "same payloads", "small writes"]
    for line in lines.values():
        assert list(line["steps_cpu_us"]) == ["order", "release", "dispense", "claim"], line
        assert line["server_cpu_us"] == pytest.approx(sum(line["steps_cpu_us"].values())) and line["server_cpu_us"] > 0
    assert f"{lines['life cycle']['server_cpu_us'] / lines['same payloads']['server_cpu_us']:.2f}" in result.stdout
    assert not list((folder / "data").iterdir())
