"""Recovers from generated attacks, and compares the result with their model."""

import json
import re
import shlex
from itertools import islice

import pytest
from Harness.checks import check
from lib import attack, demographics, fhir, prescriptions, processes, reindexing, second_incident, services
from lib.backups import endpoints, wait_archived
from lib.prescriptions import PRESCRIBE, RELEASE, Prescription
from lib.sample import PDS, PHARMACY, PRACTICE
from lib.secured import SecuredCluster
from lib.traffic import task
from Recovery.support import manifests, moment

NUMBERS = list(islice(demographics.numbers("9990600000"), 2))
PAIR = "source-patient=Patient/{}&target-patient=Patient/{}".format(*NUMBERS)
ACTIVE = prescriptions.concept("http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "active", "Active")
# The short seeds have a burst of forgeries, a forged merge and an expunge. Seeds 6 and 9 add an earlier recovery.
SHORT = [(8, "revert", "fhir"), (11, "restore", attack.PARTITIONED)]
FULL = [(9, "revert", attack.PARTITIONED), (10, "restore", attack.PARTITIONED), (5, "revert", "fhir"), (6, "restore", "fhir")]


def make_scene(clusters, seed=0, base="fhir"):
    return attack.Scene(clusters.folder, lambda: clusters.serving(SecuredCluster, tls=False, nodes=1), seed, base)


@pytest.mark.parametrize(("seed", "method", "base"), [*SHORT, *(pytest.param(*case, marks=pytest.mark.full) for case in FULL)])
def test_the_result_equals_the_model_or_is_listed(clusters, seed, method, base):
    scene, directory = make_scene(clusters, seed, base), clusters.folder / "incident"
    scene.play(attack.schedule(seed))
    scene.check(recovered := scene.recover(method, directory, scene.exclusions), directory)
    if (seed, method, base) in FULL:
        second_incident.play(scene, recovered, directory)


def person(number):
    return {"resourceType": "Patient", "id": number, "identifier": [prescriptions.identifier("nhs-number", number)],
            "name": [demographics.name()], "gender": "female", "birthDate": "1970-01-01"}


@pytest.mark.full
def test_a_default_plan_names_every_author_and_no_recovery(clusters):
    scene, directory = make_scene(clusters), clusters.folder / "incident"
    keys = [f"k/many-{number}" for number in range(70)]
    for key in keys:
        scene.put(key)
    with scene.acting("lab-feed", is_forged=True):
        scene.recover_earlier()
    for actor, victims in (("lab-feed", keys[:40]), ("referrals", keys[40:])):
        with scene.acting(actor, is_forged=True):
            for key in victims:
                scene.delete(key)
    assert scene.check(scene.recover("revert", directory, []), directory) == 0
    assert {rule["actor"] for rule in json.loads((directory / "plan.json").read_text())["exclusions"]} == {"lab-feed", "referrals"}


def suggested(text, verb):
    """The words of the first such command in a recovery's output."""
    return shlex.split(re.search(rf"`spinectl ({verb} [^`]*)`", text)[1])


@pytest.mark.full
def test_a_revert_by_the_audit_logs_times(clusters):
    scene, directory = make_scene(clusters), clusters.folder / "incident"
    cluster, (merged, survivor) = scene.cluster, NUMBERS
    order = Prescription(prescriptions.prescription_id(0x20000, PRACTICE), "9990700001", PRACTICE, items=[prescriptions.new_id() for _ in range(2)])
    for number in NUMBERS:
        scene.send("PUT", f"Patient/{number}", person(number))
    scene.send("POST", PRESCRIBE, scene.signer.signed_locally(order.order()))
    with scene.acting("lab-feed", is_forged=True):
        scene.put("k/first")
        scene.add_user()
        scene.send("POST", f"Patient/$merge?{PAIR}")
    with scene.acting("lab-feed"):
        assert "R-0001" in str(scene.send("POST", PRESCRIBE, order.cancel()))
    with scene.acting(attack.CLERK):
        client, path = services.Client(cluster.nodes, cluster.login(attack.CLERK)), f"{PDS}/Patient/{merged}"
        client.ok("PATCH", path, {"patches": [{"op": "add", "path": "/telecom/-", "value": demographics.telecom()}]},
                  {"Content-Type": "application/json-patch+json", "If-Match": client.send("GET", path).headers["etag"]})
        scene.send("POST", RELEASE, order.release(PHARMACY))
    with scene.acting("lab-feed", is_forged=True):
        scene.put("k/second")
        scene.expunge()
        scene.put("k/last")

    def audit(*words):
        return scene.team.json("audit", *words, *endpoints(cluster))

    processes.wait_until("the last audit entry", lambda: "k/last" in str(audit("search", "--actor", "lab-feed")), 60, 0.3)
    times = sorted(entry["time"] for entry in audit("search", "--actor", "lab-feed") if entry["kind"] == "write")
    assert len(times) == 6, times
    before = scene.send("GET", task(order))
    scene.recover("revert", directory, [f"lab-feed@{times[0]}..{times[1]}", f"lab-feed@{times[3]}..{times[5]}"])
    stored = scene.stored(cluster)
    with check("the first and the last forgery of each period are gone"):
        assert not {("default", key) for key in ("k/first", "k/second", "k/last")} & stored.keys()
        assert not stored["fhir", f"Patient/{merged}"]["linked"]
    with check("a cancellation and a release between the forgeries stay"):
        assert stored["fhir", task(order)] == {"status": services.WITH_DISPENSER}
        assert scene.send("GET", task(order)) == before
    with check("an update that went through the forged merge is listed, and both records say so"):
        assert ("fhir", f"Patient/{survivor}") in attack.listed_records(directory)
        assert all("wrongly merged" in str(scene.send("GET", f"Patient/{number}")) for number in NUMBERS)
    with check("the plan names the intruder's administrator, and the recovery is incomplete until that user is deleted"):
        assert "user-forged" in str(json.loads((directory / "plan.json").read_text())["warnings"])
        common = [directory, *endpoints(cluster), "--identity", clusters.folder / "identity.txt"]
        printed = scene.team.fails("recover", "check", *common, saying="NOT recovered")
        assert not (directory / "report.json").exists()
        for verb in ("user delete", "role delete"):
            scene.team.ok(*suggested(printed, verb))
        plan = scene.team.json("recover", "show", directory)["planSha256"]
        printed = scene.team.ok("recover", "run", *common, "--plan", plan).stdout
        assert re.fullmatch(r"recovered, but \d+ records? may still be wrong", printed.splitlines()[-1]) and "user delete" not in printed
    with check("the report's command brings back a copy of the expunged record"):
        scene.team.ok(*suggested(printed, "backup restore"))
        (_, key), = scene.erased
        assert {"text": scene.send("GET", f"/fhir-unexpunged/{key}")["code"]["text"]} == scene.model["fhir", key]


@pytest.mark.full
def test_a_restore_accounts_for_what_came_later(site):
    old, repository, block = site.cluster(), site.path("repository"), ["pds", "block", "add", "9990100000-9990199999", "--url"]
    signer = old.json("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")["signer"]
    wait_archived(site.ctl, old)

    def shares_the_allergy(cluster):
        response = fhir.Server(cluster.nodes[0].fhir).get(f"Patient/{NUMBERS[1]}/$everything")
        assert response.status == 200, response.body
        return b"peanut" in response.body

    server = fhir.Server(old.nodes[0].fhir)
    for number in NUMBERS:
        assert server.put(f"Patient/{number}", person(number)).status == 201
    assert server.put("AllergyIntolerance/a", {"resourceType": "AllergyIntolerance", "id": "a", "code": {"text": "peanut"},
                                               "clinicalStatus": ACTIVE, "patient": {"reference": f"Patient/{NUMBERS[0]}"}}).status == 201
    assert server.request("POST", f"Patient/$merge?{PAIR}").status == 200
    assert shares_the_allergy(old)
    joined = moment()
    assert server.request("POST", f"Patient/$unmerge?{PAIR}").status == 200
    site.ctl.ok(*block, old.nodes[0].fhir)
    (file := site.path("load").with_suffix(".ndjson")).write_text(json.dumps(person(NUMBERS[0])) + "\n")
    old.ok("fhir", "load", file, "--base", "fhir-loaded")
    wait_archived(site.ctl, old)
    old.kill()
    with site.restored(repository, "--to-time", joined) as restored:
        reindexing.wait_complete(fhir.Server(restored.nodes[0].fhir), 60)
        with check("a merge that was undone is held, and the two people stay apart"):
            assert "unmerge" in restored.ok("backup", "holds", "list") and not shares_the_allergy(restored)
        with check("a block that was assigned after the point cannot be assigned again"):
            site.ctl.fails(*block, restored.nodes[0].fhir, saying="overlaps")
    new, directory = site.cluster(), site.path("incident")

    def plan(source, *words):
        return new.json("recover", "plan", directory, "--repository", source, *site.identity, "--signer", signer,
                        "--new-repository", site.path("repository"), *words)

    with check("--latest and a plan warn that the newest manifests are missing"):
        for manifest in manifests(shortened := site.copy(repository))[1:]:
            manifest.unlink()
        assert "newest manifests" in site.ctl.ok("backup", "restore", shortened, *site.identity, "--latest", "--data-dir", site.path("data")).stderr
        planned = plan(shortened)["plan"]
        assert "newest manifests" in str(planned["warnings"]) and planned["account"]["gaps"]
    with check("a plan and its report name the load that is lost, with a command that brings it back"):
        planned = plan(repository, "--to-time", joined)
        assert "fhir-loaded" in str(planned["plan"]["warnings"])
        site.ctl.ok(*suggested(new.ok("recover", "run", directory, *site.identity, "--plan", planned["planSha256"]), "backup restore"))
        assert fhir.Server(f"{new.nodes[0].fhir}-loaded").get(f"Patient/{NUMBERS[0]}").status == 200
        assert "backup restore" not in new.ok("recover", "check", directory, *site.identity)
        assert not shares_the_allergy(new)
