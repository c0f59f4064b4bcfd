"""`Cluster/run up --sample` loads its data once, and the requests that it prints work as printed."""

import json
import os
import subprocess

import pytest
from Clients.up_test import command
from Harness.checks import check
from lib import fhir, prescriptions, sample, services
from lib.cluster import LocalCluster, free_base_port

# A text in the response to each printed request.
EXPECTED = ("Okafor", sample.NUMBERS[0], "ada-amoxicillin", "Mental health crisis plan", "Allergy to penicillin", '"0005"', "Amoxicillin",
            "information", "information", '"0008"', "nomination-removed", "information", '"openapi"')


@pytest.fixture
def directory(folder):
    path = folder / "with space"
    yield path
    command("down", "--dir", path, "--delete")
    assert not path.exists()


def run_examples(said):
    lines = said.partition("NHS numbers: ")[2].splitlines()
    examples = [lines[i + 1] for i, line in enumerate(lines) if line.startswith("# ")]
    for line, expected in zip(examples, EXPECTED, strict=True):
        result = subprocess.run(["bash", "-o", "pipefail", "-c", line], capture_output=True, text=True, timeout=60, check=False,
                                stdin=subprocess.DEVNULL, env=os.environ | {"no_proxy": "127.0.0.1"})
        assert result.returncode == 0 and expected in result.stdout, result


def test_sample(binaries, directory):
    port = free_base_port(1)
    up = ["up", "--bin", binaries, "--dir", directory, "--nodes", 1, "--base-port", port, "--sample"]
    nodes = LocalCluster(directory, binaries / "spined", 1, port).nodes
    client, server = services.Client(nodes), fhir.Server(nodes[0].fhir)

    def versions():
        return [entry["response"]["etag"] for entry in json.loads(server.get("_history?_count=1000").body)["entry"]]

    with check("it has prescriptions in every advertised state, and a restricted patient"):
        said = command(*up)
        found = {key: status for number in sample.NUMBERS for key, status in client.statuses(number).items()}
        for index, (_, status, repeats) in enumerate(sample.PRESCRIPTIONS):
            assert found[sample.prescription(index).id, 1] == status and (sample.prescription(index).id, repeats + 1) in found
        shown = ["address" in client.ok("GET", f"{sample.PDS}/Patient/{number}") for number in sample.NUMBERS]
        assert shown == [True] * (len(shown) - 1) + [False]
    with check("it has one exception of each kind"):
        listed = client.ok("GET", f"{prescriptions.EXCEPTIONS}?organisation={sample.PRACTICE}")
        assert listed["complete"] and sorted((each["kind"], each["prescriptionId"]) for each in listed["exceptions"]) == sorted(
            (kind, each.id) for kind, each in sample.exceptions().of_kind.items())
    with check("an interrupted load continues, and writes nothing twice"):
        before = versions()
        (directory / "sample/loaded").unlink()
        command(*up)
        assert versions() == before
    with check("the printed requests work"):
        run_examples(said)
        freed = sample.exceptions().of_kind["held-by-closed-pharmacy"]
        assert client.statuses(freed.patient)[freed.id, 1] == services.READY
    with check("another run keeps the user's changes, and the requests can be repeated"):
        client.ok("POST", prescriptions.PRESCRIBE, sample.prescription(len(sample.PRESCRIPTIONS) - 1).cancel())
        before = versions()
        run_examples(command(*up))
        assert versions() == before
    server.close()


@pytest.mark.parametrize("mode", ["--secure", pytest.param("--tls", marks=pytest.mark.full)])
def test_sample_with_credentials(binaries, directory, mode):
    up = ["up", "--bin", binaries, "--dir", directory, "--nodes", 1, "--base-port", free_base_port(1), mode, "--sample"]
    run_examples(command(*up))
    assert "Loaded earlier" in command(*up)
