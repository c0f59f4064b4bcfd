"""The holds that a restore or revert places, and EPS's window after a restore."""

import subprocess

import pytest
from Harness.calls import PATIENCE, http
from Harness.checks import check
from lib import processes
from lib.backups import endpoints, wait_archived
from NHS import eps_client as e
from Recovery.support import moment
from Security.restore_test import Site as SecuredSite
from Security.restore_test import fhir, new_root

OURS, THEIRS = "FA001", "FA002"
HELD = (409, "HELD_AFTER_RECOVERY")
PARTS = "fhir-parts"


def enable(site, cluster):
    repository = site.path("repository")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    return repository


def client(cluster):
    return e.EPS(e.ready(cluster).nodes[0])


class Incident:
    """After `clean`, one prescription is dispensed and another is ordered and released. Two stay open."""

    def __init__(self, site, cluster):
        self.used, self.later, self.open, self.lost = (e.new(nominated=OURS) for _ in range(4))
        eps = client(cluster)
        eps.ok(self.used.order(), self.open.order(), self.lost.order())
        self.repository, self.clean = enable(site, cluster), moment()
        eps.ok(self.used.release(OURS), self.used.dispense(OURS), self.later.order(), self.later.release(OURS))
        self.end = moment()
        wait_archived(site.ctl, cluster, PATIENCE)
        self.restore = ["backup", "restore", self.repository, *site.identity, "--to-time", self.clean]
        self.revert = ["backup", "revert", *site.identity, "--from", self.clean, "--to", self.end]

    def assert_held(self, cluster):
        eps = client(cluster)
        eps.send(self.used.release(THEIRS)).error(*HELD)
        eps.send(self.later.order()).error(*HELD)

    def assert_window(self, cluster):
        eps = client(cluster)
        eps.ok(self.lost.claim(OURS))
        assert eps.view(self.lost.id).ok() and eps.statuses(self.lost.id) == "0008"
        response = eps.ok(e.rx.nominated_release(OURS))
        assert e.rx.released(response.json) == [(self.open.id, 1)]
        assert e.orders(response)[0]["meta"]["tag"][0]["code"] == "unconfirmed" and "restored" in response.headers["warning"]


def test_a_restore_and_a_revert_hold_what_was_dispensed(site):
    cluster = site.cluster()
    incident = Incident(site, cluster)
    with site.restored(incident.repository, "--to-time", incident.clean) as restored:
        incident.assert_held(restored)
        incident.assert_window(restored)
        counts = restored.json("backup", "holds", "list")["counts"]
        assert [(each["reason"], each["holds"]) for each in counts] == [("dispense", 1), ("release", 2)]
        restored.refuses("backup", "holds", "clear", saying="--all")
        assert restored.json("backup", "holds", "clear", "--all")["total"] == 3
        client(restored).ok(incident.used.dispense(OURS))
        client(restored).send(incident.used.release(THEIRS)).error(400, "PRESCRIPTION_DISPENSED")
    assert cluster.json(*incident.revert)["holds"] == 3
    incident.assert_held(cluster)


def test_a_restore_marks_records_and_closes_later_blocks(site):
    def request(cluster, method, path, body=None):
        return http(method, f"{cluster.nodes[0].fhir}/{path}", body, content_type="application/fhir+json")

    def add_block(cluster):
        return ["pds", "block", "add", "9992000000-9992000999", "--url", cluster.nodes[0].fhir]

    cluster = e.ready(site.cluster())
    assert request(cluster, "PUT", "Patient/ada", {"resourceType": "Patient", "id": "ada"})[0] == 201
    repository, clean = enable(site, cluster), moment()
    allergy = {"resourceType": "Condition", "id": "rash", "subject": {"reference": "Patient/ada"}}
    assert request(cluster, "PUT", "Condition/rash", allergy)[0] == 201
    site.ctl.ok(*add_block(cluster))
    wait_archived(site.ctl, cluster, PATIENCE)
    with site.restored(repository, "--to-time", clean) as restored:
        e.ready(restored)
        assert "is out of date" in str(request(restored, "GET", "Condition?patient=ada"))
        listed = restored.json("backup", "holds", "list", "--record", "Patient/ada")
        assert (listed["total"], [each["written"] for each in listed["marked"]]) == (0, ["Condition/rash"])
        assert restored.json("backup", "holds", "clear", "--marks", "--all")["marks"] == 1
        assert "out of date" not in str(request(restored, "GET", "Patient/ada"))
        site.ctl.fails(*add_block(restored), saying="(restored)")


@pytest.mark.full
def test_runs_of_one_restore_agree_while_the_archive_grows(site):
    cluster, target = site.cluster(), site.cluster()
    incident = Incident(site, cluster)
    with subprocess.Popen(target.ctl().command(*incident.restore, "--by-members"), stderr=subprocess.PIPE, text=True) as coordinator:
        try:
            next(line for line in coordinator.stderr if "waiting for this" in line)
        finally:
            coordinator.kill()
    client(cluster).ok(incident.open.release(OURS))
    wait_archived(site.ctl, cluster, PATIENCE)
    for words in (["--member", "n1"], ["--by-members"]):
        assert "get NO hold" in target.ctl().ok(*incident.restore, *words).stderr
    incident.assert_held(target)


@pytest.mark.full
def test_every_kind_of_restore_holds_in_a_partitioned_base(site):
    flags = ["--eps-base", PARTS]
    cluster = site.cluster(flags=flags)
    cluster.ok("keyspace", "create", PARTS, "--partitions", 4, "--replicas", 1)
    incident = Incident(site, cluster)
    with check("--first, and doctor"):
        target = site.cluster(flags=flags)
        held = target.json(*incident.restore, "--first", PARTS)
        incident.assert_held(target)
        incident.assert_window(target)
        doctor = subprocess.run(target.ctl().command("doctor"), capture_output=True, text=True, check=False)
        assert "held after a recovery" in doctor.stdout
        target.kill()
    with check("--by-members"):
        target = site.cluster(flags=flags)
        with subprocess.Popen(target.ctl().command(*incident.restore, "--by-members"), stderr=subprocess.PIPE, text=True) as coordinator:
            try:
                next(line for line in coordinator.stderr if "waiting for this" in line)
                target.refuses(*incident.restore, "--member", "n1", "--holds-until", incident.clean, saying="--holds-until")
                target.ok(*incident.restore, "--member", "n1")
                assert coordinator.wait(PATIENCE) == 0
            finally:
                coordinator.kill()
        incident.assert_held(target)
        target.kill()
    with check("without holds, the digests are the same"):
        plain = site.ctl.json(*incident.restore, "--no-holds", "--data-dir", site.path("data"))
        assert [each["digest"] for each in plain] == [each["digest"] for each in held] and not any("holds" in each for each in plain)
    with check("--as, and a revert"):
        cluster.ok(*incident.restore, "--keyspace", PARTS, "--as", "fhir-old")
        assert cluster.json("backup", "holds", "list", "--keyspace", "fhir-old")["total"] == 3
        cluster.ok(*incident.revert, "--keyspace", PARTS)
        incident.assert_held(cluster)
    with check("the survivor of a merge is held in its own partition"):
        patients = f"{cluster.nodes[0].fhir.rpartition('/')[0]}/{PARTS}/Patient"
        for name in ("ada", "9990000018"):  # partitions 2 and 4
            assert http("PUT", f"{patients}/{name}", {"resourceType": "Patient", "id": name}, content_type="application/fhir+json")[0] == 201
        separate = moment()
        assert http("POST", f"{patients}/$merge?source-patient=Patient/ada&target-patient=Patient/9990000018")[0] == 200
        wait_archived(site.ctl, cluster, PATIENCE)
        cluster.ok(*incident.restore[:-1], separate, "--keyspace", PARTS, "--as", "fhir-apart")
        assert "merge-target" in cluster.ok("get", "$hold/Patient/9990000018/", "--prefix", "--keyspace", "fhir-apart.4")
    with check("an export leaves out a withheld resource, and a drill counts it"):
        note = f"{cluster.nodes[0].fhir.rpartition('/')[0]}/{PARTS}/Basic/note"
        assert http("PUT", note, {"resourceType": "Basic", "id": "note", "code": {"text": "a"}}, content_type="application/fhir+json")[0] == 201
        written = moment()
        wait_archived(site.ctl, cluster, PATIENCE)
        assert http("POST", f"{note}/$expunge")[0] == 200
        wait_archived(site.ctl, cluster, PATIENCE)
        cluster.ok(*incident.restore[:-1], written, "--keyspace", PARTS, "--as", "fhir-erased")
        assert http("GET", note.replace(PARTS, "fhir-erased"))[0] == 409
        eps = client(cluster)
        export = eps.request("GET", "/fhir-erased/$export", headers={"Prefer": "respond-async"})
        files = eps.request("GET", export.headers["content-location"].removeprefix(eps.root)).json["output"]
        assert {each["type"] for each in files} == {"Bundle", "Patient", "Task"} and "held after" in export.headers["warning"]
        point = site.path("point")
        cluster.ok("backup", "create", point, "--recipient", site.recipient)
        site.ctl.ok("backup", "drill", "run", "--repository", point, *site.identity, "--report-dir", site.path("report"))


@pytest.mark.full
def test_holds_survive_a_backup_and_a_move_into_partitions(site):
    cluster = site.cluster()
    incident = Incident(site, cluster)
    cluster.ok(*incident.revert)
    reverted = moment()
    client(cluster).ok(incident.open.cancel())
    wait_archived(site.ctl, cluster, PATIENCE)
    with check("a replay of the dispense and of its revert leaves it held"), site.restored(incident.repository, "--to-time", incident.clean) as again:
        replay = ["backup", "replay", "--repository", incident.repository, *site.identity, "--after", incident.clean, "--until", reverted]
        again.ok(*replay, "--out", site.path("review"), "--plan", again.json(*replay, "--dry-run")["plan"])
        incident.assert_held(again)
        held = again.json("backup", "holds", "list")["holds"]
        assert sorted(each["reasons"] for each in held) == [["cancellation"], ["release"], ["release", "dispense"]]
    with site.restored(incident.repository, "--to-time", reverted) as restored:
        restored.ok("keyspace", "partition", "fhir", "--into", PARTS, "--partitions", 4, "--replicas", 1)
        restored.ok("settings", "set", "eps-base", PARTS)
        incident.assert_held(restored)
        client(restored).send(incident.open.release(OURS)).error(*HELD)
        assert restored.json("backup", "holds", "list", "--keyspace", PARTS)["total"] == 4


@pytest.mark.full
def test_erasures_are_held_by_actor_and_their_clearing_is_audited(clusters):
    site = SecuredSite(clusters, nodes=1)
    site.start_source()
    source = site.source
    note = {"resourceType": "Basic", "id": "note", "code": {"text": "misfiled"}, "subject": {"reference": "Patient/ada"}}
    patient = {"resourceType": "Patient", "id": "ada"}
    assert fhir(source, "PUT", "Patient/ada", patient)[0] == fhir(source, "PUT", "Basic/note", note)[0] == 201
    site.team.ok("backup", "enable", *site.at, "--repository", site.repository, *site.recipient, "--archive-interval", "1s")
    wait_archived(site.team, source)
    clean = moment()
    assert fhir(source, "POST", "Basic/note/$expunge")[0] == 200
    forged = patient | {"deceasedBoolean": True}
    assert http("PUT", f"{source.nodes[0].fhir}/Patient/ada", forged, source.login("thief"), "application/fhir+json")[0] == 200
    end = moment()
    wait_archived(site.team, source)
    revert = ["backup", "revert", *site.at, *site.archive, "--from", clean, "--to", end, "--actor", "thief", "--dry-run"]
    assert "no hold (death 1)" in source.ctl("reverter").ok(*revert).stderr
    target = site.cluster()
    root, team, at = target.ctl("root"), target.ctl("team"), endpoints(target)
    site.anonymous.ok("backup", "restore", site.repository, *site.identity, "--to-time", clean, "--exclude-actor", "thief",
                      *at, *new_root(target))
    target.make_password("team")
    root.ok("user", "passwd", "team", "--password-file", target.password_file("team"), *at)
    assert fhir(target, "GET", "Basic/note")[0] == 409
    assert team.json("backup", "holds", "list", *at)["counts"] == [{"keyspace": "fhir", "actor": "root", "reason": "erasure", "holds": 1}]
    assert team.json("backup", "holds", "clear", "--actor", "thief", *at)["total"] == 0
    assert team.json("backup", "holds", "clear", "--actor", "root", "--record", "Basic/note", *at)["total"] == 1
    assert fhir(target, "GET", "Basic/note")[0] == 200
    processes.wait_until("the audit entry", lambda: "clear-hold" in str(root.json("audit", "search", "--patient", "ada", "--actor", "team", *at)), 30, 0.3)
