"""`Cluster/run demo` and `Cluster/run drill` check their own results."""

import codecs
import json
import os
import re
import subprocess
import sys

import pytest
from Harness import ROOT
from Harness.checks import check
from lib import definitions, fhir, loading, patients, recovery

pytestmark = pytest.mark.first

SCREEN_LINES, SCREEN_COLUMNS = 24, 100
PATIENT = {"resource": {"resourceType": "Patient"}, "request": {"method": "POST", "url": "Patient"}}


def run(script, *words, **options):
    command = ["setpriv", "--pdeathsig", "TERM", sys.executable, ROOT / "Cluster" / script, *words]
    return subprocess.run(command, check=False, **options)


def demo(binaries, *words, **environment):
    result = run("demo.py", "--bin", binaries, *words, capture_output=True, text=True, env=os.environ | environment)
    print(result.stdout, result.stderr)
    return result


def check_story(result, steps):
    with check("the demo passes"):
        assert result.returncode == 0 and result.stdout.splitlines()[-1].startswith("demo: ok")
    with check("each step fits a screen, and has a row in the last one"):
        *screens, summary = re.split(r"\n(?=== )", result.stdout)[1:]
        assert len(screens) == steps
        assert all(len(screen.splitlines()) <= SCREEN_LINES for screen in [*screens, summary])
        assert max(map(len, result.stdout.splitlines())) <= SCREEN_COLUMNS
        assert all(re.match(r"== Step \d of \d: (.*?) =", screen)[1] in summary for screen in screens)


def failure(result):
    assert result.returncode == 1 and "Traceback" not in result.stderr
    last = result.stdout.splitlines()[-1]
    assert last.startswith("demo: FAILED")
    return last


def test_demo(binaries, tmp_path):
    bundle = patients.bundle(1000)
    (tmp_path / "windows.json").write_bytes(codecs.BOM_UTF8 + bundle.replace(b'", "', b'",\r\n"') + b"\r\n")
    (tmp_path / "without-full-url.json").write_bytes(patients.transaction([PATIENT]))
    result = demo(binaries, "--data", tmp_path, XDG_CACHE_HOME=str(tmp_path / "cache"))
    check_story(result, steps=5)
    with check("a file with a byte order mark and CRLF loads whole"):
        assert f"committed: 2. Resources created: {len(json.loads(bundle)['entry']) + 1}." in result.stdout
    with check("nothing is downloaded"):
        assert not (tmp_path / "cache").exists()


@pytest.mark.full
def test_demo_with_definitions(binaries):
    try:
        definitions.fetch()
    except definitions.Unavailable as reason:
        pytest.skip(f"cannot download HL7's definitions: {reason}")
    result = demo(binaries, "--definitions")
    check_story(result, steps=6)
    assert result.stdout.count("ok  Refused as expected") == len(definitions.DEFECTS)


@pytest.mark.full
def test_a_bundle_that_the_server_rejects_is_named(binaries, tmp_path):
    invalid = PATIENT | {"resource": {"resourceType": "Patient", "birthDate": "yesterday"}}
    (tmp_path / "invalid.json").write_bytes(patients.transaction([invalid]))
    assert re.search("rejected invalid.json.*birthDate", failure(demo(binaries, "--data", tmp_path)))


def test_bad_data_fails_before_a_server_starts(tmp_path):
    # There are no programs in this directory, so starting a server would give another error.
    assert "is not a directory" in failure(demo(tmp_path, "--data", tmp_path / "missing"))
    assert "holds no *.json" in failure(demo(tmp_path, "--data", tmp_path))
    (tmp_path / "folder.json").mkdir()
    assert "cannot read" in failure(demo(tmp_path, "--data", tmp_path))


@pytest.mark.parametrize(("body", "fault"), [
    (b"", "is not valid JSON"),
    (b'{\n"resourceType": }', r"is not valid JSON \(.*line 2"),
    (patients.transaction([PATIENT]).decode().encode("utf-16"), "is not UTF-8"),
    (b"[]", "is not a FHIR Bundle of type transaction"),
    (b'{"resourceType": "Bundle", "type": "collection"}', "is not a FHIR Bundle of type transaction"),
    (patients.transaction([]), "has no entries"),
    (patients.transaction([PATIENT, {"request": {"method": "DELETE", "url": "Patient/1"}}]),
     r"has no POST .* entry\[1\]"),
], ids=["empty", "syntax", "utf-16", "array", "collection", "no-entries", "delete"])
def test_a_bad_file_is_named(tmp_path, body, fault):
    (tmp_path / "bad.json").write_bytes(body)
    with pytest.raises(loading.BadInput, match=f"bad.json {fault}"):
        loading.read_bundles(tmp_path)


def test_reading_back_notices_a_lost_digit():
    found = fhir.parse(b'{"value": 64.5, "meta": {"versionId": "2", "lastUpdated": "2026-01-01T00:00:00Z"}}')
    with pytest.raises(loading.Wrong, match="64.50 became 64.5"):
        loading.compare("Observation/1", fhir.parse(b'{"value": 64.50}'), found, 'W/"2"')


@pytest.mark.parametrize(("source", "restored", "error"), [
    ("ab", "ac", "restored changed"), ("ab", "a", "restored changed"), ("ab", "abc", "restored changed"),
    ("a", "a", "1 versions of Patient/1, instead of 2")])
def test_comparing_histories_notices_a_wrong_version(monkeypatch, source, restored, error):
    monkeypatch.setattr(recovery, "history",
                        lambda texts, _: ({"fullUrl": "Patient/1", "resource": text} for text in texts))
    with pytest.raises(loading.Wrong, match=error):
        recovery.compare_histories(source, restored, {"Patient/1": 2})


def test_drill(binaries, tmp_path):
    result = run("drill.py", "--bin", binaries, "--short", "--report-dir", tmp_path / "report", stderr=subprocess.PIPE, text=True)
    assert result.returncode == 0, result.stderr


@pytest.mark.full
def test_drill_of_a_standby(binaries):
    result = run("drill.py", "--bin", binaries, "--short", "--standby", capture_output=True, text=True)
    assert result.returncode == 0 and "3. An attacker" in result.stdout and "drill: ok  promotion" in result.stdout, result
