"""EPS with authentication on: roles, ODS codes and audit events (docs/reference/nhs-access.md)."""

import pytest
from lib import prescriptions as rx
from lib import processes, summaries
from lib.secured import SecuredCluster
from NHS import eps_client as e
from NHS import people
from NHS.clients import FHIR
from NHS.eps_client import EPS
from NHS.scr_client import SCR

OURS, THEIRS = "FA001", "FA002"
PRESCRIBER, DISPENSER, TRACKER = "spine/eps.prescriber:Y99999", f"spine/eps.dispenser:{OURS}", "spine/eps.tracker"


@pytest.fixture(scope="module")
def cluster(module_clusters, spinectl):
    cluster = module_clusters.new(SecuredCluster, nodes=1, tls=False)
    cluster.start()
    cluster.wait_serving()
    spinectl.ok("role", "add", DISPENSER, *cluster.connection)
    cluster.enable_access_control({"chemist": [DISPENSER]}, limits=False, two_person=False)
    return e.ready(cluster, cluster.fhir_token(TRACKER))


def as_caller(cluster, scope, subject="local"):
    return EPS(cluster.nodes[0], cluster.fhir_token(scope, subject))


def test_each_role_allows_its_own_api_and_ods_code(cluster):
    p = e.new(nominated=OURS)
    prescriber, dispenser, tracker = (as_caller(cluster, scope) for scope in (PRESCRIBER, DISPENSER, TRACKER))
    strangers = [as_caller(cluster, scope) for scope in (
        "system/*.cruds spine/pds.worker", f"spine/eps.prescriber:{OURS} spine/eps.dispenser:Y99999",
        f"spine/eps.prescriber:Y11111 spine/eps.dispenser:{THEIRS}")] + [EPS(cluster.nodes[0], cluster.login("root"))]
    partial = p.dispense(OURS, [rx.PARTIAL])
    for sender, message in ((prescriber, p.order()), (dispenser, rx.nominated_release(OURS)), (dispenser, p.give_back(OURS)),
                            (EPS(cluster.nodes[0], cluster.login("chemist")), p.release(OURS)), (dispenser, partial),
                            (dispenser, p.withdraw(OURS, rx.message_id(partial))), (dispenser, p.dispense(OURS)), (dispenser, p.claim(OURS))):
        EPS(cluster.nodes[0]).send(message).error(401)
        for other in (*strangers, tracker, dispenser if sender is prescriber else prescriber):
            other.send(message).error(403, "ACCESS_DENIED", "spine/eps.")
        sender.ok(message)
    for other in (*strangers, prescriber, dispenser):
        other.view(p.id).error(403, naming=TRACKER)
        other.search(nhsNumber=p.patient).error(403, naming=TRACKER)
    assert tracker.statuses(p.id) == "0008"
    assert dispenser.request("GET", "/fhir/Task").status == 403


def test_the_combined_api_needs_the_role_of_each_message(cluster):
    p, mount = e.new(), "/electronic-prescriptions/FHIR/R4/"
    crossed = as_caller(cluster, f"spine/eps.prescriber:{OURS} spine/eps.dispenser:Y99999")
    for scope, route, message in ((PRESCRIBER, "$prepare", p.order()), (PRESCRIBER, "$process-message", p.order()), (DISPENSER, "Task/$release", p.release(OURS)),
                                  (DISPENSER, "$process-message", p.dispense(OURS)), (DISPENSER, "Claim", p.claim(OURS))):
        crossed.request("POST", mount + route, message).error(403, "ACCESS_DENIED", scope)
        as_caller(cluster, scope).request("POST", mount + route, message).ok()
    as_caller(cluster, TRACKER).request("POST", mount + "$validate", p.order()).error(403)


def test_only_the_holder_may_send_a_task_under_the_prescribers_code(cluster):
    p, request_id = e.new(), rx.new_id()
    ours, theirs, practice = (as_caller(cluster, f"{PRESCRIBER} {TRACKER} spine/eps.dispenser:{code}", code) for code in (OURS, THEIRS, p.prescriber))
    ours.ok(p.order(), p.release(OURS), notification := p.dispense(OURS), p.withdraw(p.prescriber, rx.message_id(notification)))
    task = p.give_back(p.prescriber)
    theirs.send(task).error(403, "ACCESS_DENIED", p.prescriber)
    practice.send(task).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER")
    first = ours.send(task, request_id).ok()
    assert "prescriber's ODS code" in first.headers["warning"]
    theirs.ok(p.release(THEIRS))
    assert (ours.send(task, request_id).text, ours.statuses(p.id)) == (first.text, "0002")
    ours.send(task).error(403)


@pytest.mark.parametrize("label", ["U", "R"])
def test_only_the_prescriber_learns_a_restricted_patients_pharmacy(cluster, label):
    patient = FHIR(cluster.nodes[0], cluster.fhir_token("system/*.cruds spine/override")).put(people.patient("Testpatient", "Sample", "1970-01-01", meta=people.security(label)))
    p, caller = e.new(patient=patient, repeats=1), as_caller(cluster, f"{PRESCRIBER} {DISPENSER} spine/eps.dispenser:{THEIRS} spine/eps.prescriber:Y11111")
    caller.ok(p.order(), p.release(OURS), first := p.dispense(OURS), p.release(THEIRS), p.withdraw(OURS, rx.message_id(first)))
    for practice in (p.prescriber, "Y11111"):
        response = caller.send(rx.Prescription(p.id, patient, practice, items=p.items).cancel())
        assert response.status == 400 and e.outcome(response)[1] in ("R-0002", "R-0007")
        details = (OURS, THEIRS, rx.organisation(OURS)["name"], "DispensingPerformer")
        assert [each in response.text for each in details] == [label == "U" or practice == p.prescriber] * 4


def test_a_confirmation_of_the_patient_is_audited_with_its_reason(cluster):
    def audited(number):
        found = cluster.ctl("root").run("audit", "search", "--patient", number, "--overrides", "--output", "json", *cluster.connection).stdout
        return "overrides=patient-mismatch reason=Passport%20seen" in found

    pds, header = FHIR(cluster.nodes[0], cluster.fhir_token("system/*.cruds")), {"X-Confirm-Patient": "Passport seen"}
    p, other = e.new(patient=pds.put(people.patient())), pds.put(people.patient())
    assert "has confirmed" in as_caller(cluster, PRESCRIBER).request("POST", rx.PRESCRIBE, p.order(), headers=header).text
    summary = summaries.upload(other)
    e.resources(summary, "Patient")[0]["birthDate"] = "1899-12-31"
    SCR(cluster.nodes[0], cluster.fhir_token("spine/scr.application")).upload(summary, header).error(403, "spine/scr.writer")
    SCR(cluster.nodes[0], cluster.fhir_token("spine/scr.writer")).upload(summary, header).ok(201)
    processes.wait_until("the audit entries", lambda: audited(p.patient) and audited(other), 30, 0.2)


def test_a_request_id_means_nothing_to_another_caller(cluster):
    p, request_id = e.new(nominated=OURS), rx.new_id()
    as_caller(cluster, PRESCRIBER).ok(p.order())
    first, second = (as_caller(cluster, DISPENSER, till).send(rx.nominated_release(OURS), request_id) for till in ("till-1", "till-2"))
    assert (rx.released(first.ok().json), rx.released(second.ok().json)) == ([(p.id, 1)], [])


def test_every_step_disclosure_and_denial_is_audited_under_its_patient(cluster):
    def events(actor, patient):
        # It exits with 1 until an entry has the number.
        text = cluster.ctl("root").run("audit", "search", "--actor", f"jwt:{actor}", "--patient", patient, "--output", "json", *cluster.connection).stdout
        return {word.removeprefix("FHIR/eps-") for word in text.replace("\\/", "/").split('"') if word.startswith("FHIR/eps-")}

    first, second, nobody, last = e.new(nominated=OURS), e.new(nominated=OURS), people.number(), people.number()
    audited, request_id = as_caller(cluster, f"{PRESCRIBER} {DISPENSER} {TRACKER}", "audited"), rx.new_id()
    audited.ok(first.order(), second.order())
    audited.send(rx.nominated_release(OURS), request_id).ok()
    audited.ok(second.give_back(OURS), first.dispense(OURS), first.claim(OURS))
    audited.view(first.id).ok()
    audited.search(prescriptionId=second.id).ok()
    audited.search(nhsNumber=nobody).ok()
    audited.ok(second.release(OURS))
    as_caller(cluster, f"spine/eps.dispenser:{THEIRS}", "rival").send(second.release(THEIRS)).error(400)
    denied = as_caller(cluster, DISPENSER, "denied")
    denied.view(first.id).error(403)
    denied.send(second.release(THEIRS)).error(403)
    denied.search(nhsNumber=last).error(403)
    processes.wait_until("the last entry", lambda: events("denied", last), 30, 0.2)
    assert events("audited", first.patient) == {"prescribe", "release", "dispense", "claim", "read"}
    assert events("denied", second.patient) == {"release"}
    assert events("audited", second.patient) == {"prescribe", "release", "task", "search"}
    assert (events("audited", nobody), events("rival", second.patient), events("denied", first.patient)) == ({"search"}, {"release"}, {"read"})
