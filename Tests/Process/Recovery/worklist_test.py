"""The one list of what a recovery leaves to people, and the commands that close its items (docs/reference/recovery.md, "Worklist")."""

import json
import shlex
from itertools import islice

import pytest
from Harness.checks import check
from Keyspaces.fhir_bases_test import expect
from lib import demographics
from lib.backups import endpoints
from Recovery.attacks_test import person
from Recovery.release_test import CASES, Scene
from Recovery.support import moment

HOSTILE = "=1+1<script>"
RESTRICTED = {"meta": {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}}
FORGED = {"name": [demographics.name() | {"family": HOSTILE}]}


def worklist(scene):
    return json.loads((scene.directory / "worklist.json").read_text())


def close(scene, item):
    program, *words = shlex.split(item["command"])
    assert program == "spinectl"
    scene.root.ok(*words)


@pytest.mark.parametrize(("method", "base"), CASES)
def test_each_record_is_listed_once_and_its_command_closes_it(site, method, base):
    scene = Scene(site, base)
    carried, secret, corrected, held, late, lost, planted = numbers = list(islice(demographics.numbers("9990600000"), 7))
    scene.root.ok("user", "grant-role", "registry", "root", *endpoints(scene.users.cluster))
    intruder, honest = scene.users.ctl("registry"), {number: person(number) for number in numbers}
    honest[secret] |= RESTRICTED
    scene.store("root", [honest[number] for number in numbers[:-1]])
    scene.root.ok("put", "key", "honest", *endpoints(scene.users.cluster))
    start = moment()
    for number in (carried, secret, corrected, planted):
        scene.store("registry", [honest[number] | FORGED])
    intruder.ok("user", "add", "back door", "--no-password", *endpoints(scene.users.cluster))
    for number in (carried, secret, corrected):
        scene.store("root", [honest[number] | FORGED | {"gender": "male"}])
    scene.store("root", [{"resourceType": "Basic", "id": "note", "code": {"text": "note"}, "author": {"reference": f"Patient/{planted}"}}])
    # A period without a user gets holds for its protecting writes.
    period = moment()
    scene.store("root", [honest[held] | {"deceasedBoolean": True}])
    period += f"..{moment()}"
    if method == "restore":
        scene.replace_cluster()
    cluster = endpoints(scene.users.cluster)
    scene.root.ok(*scene.plan(f"registry@{start}.."), "--exclude", period)
    if method == "restore":
        assert scene.run().splitlines()[-1] == "recovered, but 5 records may still be wrong"
        wrong, blocking = [carried, secret, corrected, held], {f"Patient/{held}"}
    else:
        scene.store("registry", [honest[late] | FORGED])
        assert scene.server("registry").request("DELETE", f"Patient/{lost}").status == 204
        intruder.ok("put", "key", HOSTILE, *cluster)
        plan = scene.root.json("recover", "show", scene.directory)["planSha256"]
        scene.root.fails(*scene.words("run"), "--plan", plan, saying="4 unaccounted differences")
        wrong, blocking = [carried, secret, corrected, held, late, lost], {f"Patient/{number}" for number in (held, late, lost)} | {"key", ""}
    server, listed = scene.server("root"), worklist(scene)
    items = {item["record"]: item for item in listed["items"] if item["kind"] == "record"}

    with check("a record with a review, a hold and a mark is one item, and the headline counts the items"):
        expected = [f"Patient/{number}" for number in wrong] + ["Basic/note"] + (["key"] if method == "revert" else [])
        assert sorted(item["record"] for item in listed["items"] if item["kind"] == "record") == sorted(expected)
        assert all(items[f"Patient/{number}"]["patient"] == number for number in wrong)
        assert {item["record"] for item in listed["items"] if item["blocks"]} == blocking
        assert "undone death" in items[f"Patient/{held}"]["reason"] and "marked" in items[f"Patient/{held}"]["reason"]
        shown = scene.root.ok("recover", "show", scene.directory).stdout
        assert shown.splitlines()[-1].endswith(f"{len(expected)} records may still be wrong")
        assert all(item["command"] in shown for item in listed["items"])
        assert [row["id"] for row in scene.rows("worklist.csv")] == [item["id"] for item in listed["items"]]
        assert scene.root.json("recover", "show", scene.directory)["worklist"] == {name: listed[name] for name in ("totals", "items")}
    with check("the values are quoted as text, unless they are restricted"):
        values = [(items[f"Patient/{number}"]["present"], items[f"Patient/{number}"]["clean"]) for number in (carried, secret)]
        family = demographics.name()["family"]
        assert values[0] == ((f"name.family: {HOSTILE}", f"name.family: {family}") if method == "revert" else ("gender: female", "gender: male"))
        assert values[1] == ("(restricted)", "(restricted)")
        page = (scene.directory / "current.html").read_text()
        assert "<script" not in page and all(item["id"] in page for item in items.values() if "recover check" in item["command"])
        assert HOSTILE not in (scene.directory / "log.txt").read_text()
        if method == "revert":
            assert [(row["present"], row["clean"]) for row in scene.rows("worklist.csv") if row["record"] == "key"] == [(f"'{HOSTILE}", "honest")]
    with check("a wrong id, an intruder's user and a record without a safe clean version are refused"):
        scene.root.fails(*scene.words("check"), "--accept", items[f"Patient/{held}"]["id"], "--accept", "0" * 16, saying="has no item 0000")
        scene.root.fails(*scene.words("check"), "--revert", items[f"Patient/{carried}"]["id"], saying="no clean version")
        for item in listed["items"]:
            if item["kind"] == "administration" and item["blocks"]:
                scene.root.fails(*scene.words("check"), "--accept", item["id"], saying="cannot be accepted")
        expect(409, server.put(f"Patient/{held}", honest[held]))
    with check("a record that is corrected by hand keeps only the command for its mark, and leaves the headline"):
        scene.store("root", [honest[corrected] | {"gender": "male"}])
        assert scene.root.run(*scene.words("check")).stdout.splitlines()[-1].endswith(f"{len(expected) - 1} records may still be wrong")
        item, = (each for each in worklist(scene)["items"] if each["patient"] == corrected)
        assert item["command"].startswith("spinectl backup holds clear --marks") and not item["mayBeWrong"]
    with check("an accepted item leaves the list at once, and the others stay"):
        before = worklist(scene)["items"]
        close(scene, items[f"Patient/{held}"])
        assert worklist(scene)["items"] == [item for item in before if item["patient"] != held]
        assert server.put(f"Patient/{held}", honest[held] | {"gender": "other"}).status == 200
    with check("each command closes its item"):
        commands = " ".join(item["command"] for item in worklist(scene)["items"])
        assert "backup unpin" in commands and ("user delete 'back door'" in commands) == (method == "revert")
        # The tasks count the unaccounted records, so they change with those.
        for blocks in (True, False):
            for item in worklist(scene)["items"]:
                if item["blocks"] == blocks:
                    close(scene, item)
        assert scene.root.ok(*scene.words("check")).stdout.splitlines()[-1] == "Recovered: every difference is accounted for"
        assert worklist(scene)["items"] == []
        assert scene.root.ok("backup", "holds", "list", *cluster).stdout.strip() == "0 holds"
        assert [expect(200, server.get(f"Patient/{number}"))["name"] for number in (late, lost)] == [honest[late]["name"]] * 2
        assert "honest" in scene.root.ok("get", "key", *cluster).stdout
        assert scene.run().splitlines()[-1] == "recovered"
        assert not any(number in (scene.directory / name).read_text() for number in numbers for name in ("report.json", "report.html"))
    with check("an excluded user's next write opens an accepted record again"):
        if method == "revert":
            scene.store("registry", [honest[carried] | FORGED | {"gender": "unknown"}])
            scene.root.fails(*scene.words("check"), saying="NOT recovered: 1 unaccounted difference")
            scene.root.fails(*scene.words("run"), "--plan", plan, saying="NOT recovered")
    with check("a list that is cut short is refused"):
        (scene.directory / "worklist.json").write_text((scene.directory / "worklist.json").read_text()[:-3])
        scene.root.fails("recover", "show", scene.directory, saying="cut short")
