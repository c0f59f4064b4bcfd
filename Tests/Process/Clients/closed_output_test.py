"""spinectl when nobody reads its output, as after `| head -1`, or when the output cannot be written."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from Harness.cluster import Cluster
from lib.spinectl import Spinectl


@pytest.fixture
def closed() -> Iterator[int]:
    reader, writer = os.pipe()
    os.close(reader)
    yield writer
    os.close(writer)


def run(command: list[str], stdout: int, stderr: int = subprocess.PIPE, ignores_signal: bool = False) -> tuple[int, str]:
    """Python ignores SIGPIPE, as systemd does, and a child inherits that unless the signal is restored."""
    result = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, text=True, timeout=120,
                            restore_signals=not ignores_signal, check=False)
    return result.returncode, result.stderr


@pytest.mark.parametrize("ignores_signal", [False, True])
def test_a_closed_pipe_keeps_the_exit_code(spinectl: Spinectl, folder: Path, closed: int, ignores_signal: bool) -> None:
    for code, words in ((0, ["--help"]), (64, ["gte"]), (1, ["backup", "verify", folder / "absent"]),
                        (1, ["fhir", "validate", folder / "absent.json"])):
        assert run(spinectl.command(*words), closed, closed, ignores_signal)[0] == code, words


def test_an_import_outlives_its_reader(single: Cluster, spinectl: Spinectl, folder: Path, closed: int) -> None:
    """The rejection of the first line is written to the closed pipe, and the other lines are still imported."""
    patients = [json.dumps({"resourceType": "Patient", "id": f"piped-{number}"}) for number in range(20)]
    (folder / "p.ndjson").write_text("\n".join(["not JSON", *patients]))
    words = ["fhir", "import", folder / "p.ndjson", "--batch-size", 1, "--url", single.nodes[0].fhir]
    assert run(spinectl.command(*words), closed, closed)[0] == 1
    assert single.json("get", "Patient/piped-", "--prefix", "--keyspace", "fhir")["count"] == len(patients)


def test_a_view_ends_quietly(single: Cluster, spinectl: Spinectl, folder: Path, closed: int) -> None:
    (folder / "view.json").write_text(json.dumps({"resourceType": "ViewDefinition", "resource": "Patient", "status": "active",
                                                  "select": [{"column": [{"name": "id", "path": "id"}]}]}))
    assert run(spinectl.command("fhir", "view", folder / "view.json", "--url", single.nodes[0].fhir), closed) == (0, "")


def test_a_lease_that_is_left_to_expire_is_reported(single: Cluster, closed: int) -> None:
    lease = single.json("lease", "grant", 600)["id"]
    code, said = run(single.ctl().command("lease", "keep-alive", lease), closed)
    assert code == 0 and f"lease {lease} is no longer renewed" in said, said


def test_a_full_disk_is_an_error(spinectl: Spinectl) -> None:
    with open("/dev/full", "w") as full:
        code, said = run(spinectl.command("--version"), full.fileno())
    assert code == 74 and "No space left on device" in said, said
