"""A trusted service has written wrong values among its honest work (docs/operations/recovery.md, "A bad release")."""

import csv
import json
from itertools import islice

import pytest
from Harness.checks import check, sized
from Harness.cluster import PARTITIONED
from Keyspaces.fhir_bases_test import expect, search, served
from Keyspaces.fhir_rules_test import UNIQUE, numbered
from lib import auth, demographics, fhir, services
from lib.backups import endpoints, wait_archived
from lib.sample import PDS, SCOPES
from lib.secured import write_secret
from Recovery.attacks_test import ACTIVE, person
from Recovery.runbook_test import bash, forget_steps, make_keys, runbook
from Recovery.support import moment

RIGHT, WRONG = "1980-01-02", "1980-02-01"
CASES = [("revert", "fhir"), *(pytest.param(*case, marks=pytest.mark.full)
                               for case in (("restore", PARTITIONED), ("revert", PARTITIONED), ("restore", "fhir")))]


class Scene:
    """A cluster with backups, the service `registry` and the honest `clerk`."""

    def __init__(self, site, base):
        self.site, self.base, self.repository, self.directory = site, base, site.path("repository"), site.folder / "incident"
        cluster = site.cluster(flags=["--pds-base", base]).use_base(base)
        self.users = auth.Users(cluster, site.binaries)
        self.users.add_role("records", auth.READWRITE, b"", base)
        for name in ("registry", "clerk"):
            self.users.add(name, "records")
        self.root = self.users.ctl("root")
        self.root.ok("role", "create", SCOPES["pds"], *endpoints(cluster))
        self.root.ok("user", "grant-role", "root", SCOPES["pds"], *endpoints(cluster))
        self.signer = self.root.json("backup", "enable", *endpoints(cluster), "--repository", self.repository, "--recipient", site.recipient,
                                     "--archive-interval", "1s")["signer"]
        self.planning, self.running = [], []
        wait_archived(self.root, cluster)

    def server(self, name):
        return fhir.Server(f"{services.origin(self.users.cluster.nodes[0])}/{self.base}", token=self.users.token(name))

    def store(self, name, resources):
        server = self.server(name)
        for start in range(0, len(resources), 100):
            entries = [{"request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}, "resource": each}
                       for each in resources[start:start + 100]]
            expect(200, served(lambda entries=entries: server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})))

    def replace_cluster(self):
        wait_archived(self.root, self.users.cluster)
        self.users.cluster.kill()
        self.users.cluster = self.site.cluster()
        write_secret(password := self.site.path("password"), self.users.passwords["root"])
        self.planning, self.running = ["--new-repository", self.site.path("repository")], ["--admin-password-file", password]

    def words(self, verb):
        return ["recover", verb, self.directory, *endpoints(self.users.cluster), *self.site.identity]

    def plan(self, exclusion):
        return [*self.words("plan"), "--repository", self.repository, "--signer", self.signer, "--exclude", exclusion, *self.planning]

    def run(self):
        plan = self.root.json("recover", "show", self.directory)["planSha256"]
        return self.root.ok(*self.words("run"), "--plan", plan, *self.running).stdout

    def rows(self, name):
        with open(self.directory / name, encoding="utf-8-sig", newline="") as file:
            return list(csv.DictReader(file))


def follow_runbook(scene, start, end):
    folder = scene.site.folder
    make_keys(folder)
    (folder / "signer.txt").write_text(scene.signer + "\n")
    write_secret(folder / "team.credentials", f"root:{scene.users.passwords['root']}")
    script = runbook("A bad release", OLD=scene.users.cluster.endpoints[0], SERVICE="registry", FROM=start, TO=end)
    bash(scene.site, folder, script.replace("--cacert ca.pem", ""))


@pytest.mark.parametrize(("method", "base"), CASES)
def test_swapped_dates_of_birth_are_undone_and_all_else_stays(site, method, base):
    scene = Scene(site, base)
    new, *numbers = islice(demographics.numbers("9990600000"), 1 + sized(20, 1000))
    carried, corrected = numbers[:sized(3, 70)], numbers[-1]
    scene.store("root", [person(number) | {"birthDate": RIGHT, "generalPractitioner": [demographics.practice()]} for number in numbers])
    start = moment()
    scene.store("registry", [person(number) | {"birthDate": WRONG, "generalPractitioner": [demographics.practice()]} for number in numbers])
    allergies = [{"resourceType": "AllergyIntolerance", "id": f"a{number}", "clinicalStatus": ACTIVE, "code": {"text": "peanut"},
                  "patient": {"reference": f"Patient/{number}"}} for number in numbers[:len(numbers) // 10]]
    scene.store("registry", [*allergies, person(new) | {"birthDate": "1990-04-03"}])
    end = moment()
    pds = services.Client(scene.users.cluster.nodes, scene.users.token("root"))
    for number in carried:
        path = f"{PDS}/Patient/{number}"
        pds.ok("PATCH", path, {"patches": [{"op": "add", "path": "/telecom/-", "value": demographics.telecom()}]},
               {"Content-Type": "application/json-patch+json", "If-Match": pds.send("GET", path).headers["etag"]})
    scene.store("clerk", [person(corrected) | {"birthDate": "1981-01-02"}])

    if method == "restore":
        scene.replace_cluster()
        scene.root.ok(*scene.plan(f"registry@{start}..{end}/Patient.birthDate"))
    else:
        follow_runbook(scene, start, end)
    assert scene.run().splitlines()[-1] == "recovered, but 1 record may still be wrong"
    scene.root.ok("user", "grant-role", "root", SCOPES["pds"], *endpoints(scene.users.cluster))
    server, pds = scene.server("root"), services.Client(scene.users.cluster.nodes, scene.users.token("root"))
    with check("the plan shows the changes by element, and only its page and its lists quote records"):
        page = (scene.directory / "plan.html").read_text()
        assert f"Patient.birthDate: {len(numbers) - 1} to correct; 1 changed since, and left; 1 in conflict" in page and WRONG in page
        assert len(scene.rows("impact/elements.csv")) == len(numbers) + 1
        assert not any(WRONG in (scene.directory / name).read_text() for name in ("plan.json", "report.json", "report.html"))
        assert "patient changed: birthDate" in (scene.directory / "impact/organisations/Y12345.csv").read_text()
    with check("searches and PDS have the right dates, with the allergies and the later changes"):
        assert search(server, f"Patient?birthdate={WRONG}") == []
        assert sorted(search(server, f"Patient?birthdate={RIGHT}&_count=500")) == numbers[:-1]
        assert search(server, "Patient?birthdate=1981-01-02") == [corrected]
        assert len(search(server, "AllergyIntolerance?_count=500")) == len(allergies)
        for number in carried:
            found = pds.ok("GET", f"{PDS}/Patient/{number}")
            assert found["birthDate"] == RIGHT and len(found["telecom"]) == 1 and "urn:spine:recovery" not in str(found)
    with check("each correction is audited"):
        entries = scene.root.json("audit", "search", *endpoints(scene.users.cluster), "--kind", "write", "--record", f"Patient/{numbers[-2]}",
                                  "--keyspace", base)
        assert any("revert" in json.dumps(entry) and entry["actor"] == "root" for entry in entries), entries
    with check("a run that repeats every step writes no Patient"):
        versions = {number: server.get(f"Patient/{number}").headers["etag"] for number in (carried[0], numbers[-2])}
        forget_steps(scene.directory, 0)
        assert "0 records corrected, 1 left in conflict" in scene.run()
        assert versions == {number: server.get(f"Patient/{number}").headers["etag"] for number in versions}
    with check("a date without an earlier one is listed and marked, until somebody corrects it"):
        assert [row["key"] for row in scene.rows("differences.csv") if row["kind"] != "excluded"] == [f"Patient/{new}"]
        assert "has left a wrong change" in str(expect(200, server.get(f"Patient/{new}")))
        scene.store("root", [person(new) | {"birthDate": "1990-03-04"}])
        assert scene.root.ok(*scene.words("check")).stdout.splitlines()[-1] == "Recovered: every difference is accounted for"
        command, = (row["command"] for row in scene.rows("worklist.csv") if row["patient"])
        assert command.startswith("spinectl backup holds clear --marks")
        scene.root.ok(*command.split()[1:])
        assert "urn:spine:recovery" not in str(expect(200, server.get(f"Patient/{new}")))


@pytest.mark.full
@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
def test_unique_values_return_unless_another_resource_has_them(site, base):
    scene = Scene(site, base)
    scene.store("root", [UNIQUE])
    scene.store("root", [numbered(name, name) for name in "abc"])
    start = moment()
    for name, number in (("a", "x"), ("b", "a"), ("a", "b"), ("c", "y"), ("extra", "z")):
        scene.store("registry", [numbered(name, number)])
    scene.store("clerk", [numbered("d", "c"), {"resourceType": "Basic", "id": "note", "code": {"text": "note"},
                                               "subject": {"reference": "Patient/extra"}}])
    with check("a wrong element, and a command that takes whole transactions, are refused"):
        scene.root.fails(*scene.plan(f"registry@{start}../Patient.birthdate"), saying="Patient has no element")
        scene.root.fails(*scene.plan(f"registry@{start}../Observation"), saying="no archived write matches")
        site.ctl.fails("backup", "replay", "--dry-run", "--after", start, "--repository", scene.repository, *site.identity,
                       "--exclude", f"registry@{start}../Patient", saying="only `spinectl recover plan`")
    scene.root.ok(*scene.plan(f"registry@{start}../Patient"))
    assert scene.run().splitlines()[-1] == "recovered, but 2 records may still be wrong"
    server = scene.server("root")
    found = [expect(200, server.get(f"Patient?identifier=urn:n|{number}")).get("entry", []) for number in "abcyz"]
    assert [[each["resource"]["id"] for each in page if each["search"]["mode"] == "match"] for page in found] == [["a"], ["b"], ["d"], ["c"], []]
    assert "has left a wrong change" in str(found[3])
    expect(409, server.put("Patient/e", numbered("e", "a")))
    notes = {row["key"]: row["note"] for row in scene.rows("differences.csv") if row["kind"] == "review"}
    assert "unique value" in notes["Patient/c"] and "refers to Patient/extra" in notes["Basic/note"]
