"""`spined` parses the command lines of each release. Tests/Unit/CommandLineTests parses those of `spinectl`, in one process."""

import json

import pytest
from Compatibility.command_lines import refusal
from Compatibility.releases import WITH_BASELINES


@pytest.mark.parametrize("version", WITH_BASELINES)
def test_spined_parses_the_released_flags(binaries, folder, version):
    lines = map(json.loads, (WITH_BASELINES[version].folder / "command-lines.jsonl").read_text().splitlines())
    refusals = {" ".join(line): refusal(binaries, line, folder) for line in lines if line[0] == "spined"}
    # The changelog has the step.
    withdrawn = {line for line in refusals if "--fhir-handling lenient" in line}
    assert all("Prefer: handling=lenient" in refusals[line] for line in withdrawn)
    assert refusals and not {line: reason for line, reason in refusals.items() if reason and line not in withdrawn}


def test_a_refusal_is_noticed(binaries, folder):
    for words in (["--no-such-flag"], ["--fhir-handling", "careless"], ["--log-level", "loud"]):
        assert refusal(binaries, ["spined", *words], folder), words
