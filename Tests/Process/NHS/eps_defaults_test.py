"""EPS, the SCR and the NRL outside a sandbox, with no setting but the authorities (docs/reference/eps.md, "Rules")."""

import base64
from datetime import datetime

import pytest
from Harness.calls import PATIENCE, eventually
from Harness.checks import check
from Harness.cluster import BASES, LONG_BASES
from lib import prescriptions as rx
from lib import processes, summaries
from lib.signing import PREPARE, day, unsigned
from NHS import eps_client as e
from NHS import people
from NHS.clients import FHIR
from NHS.eps_safety_test import order, supply
from NHS.scr_client import SCR
from NHS.signatures_test import Service, documented_digest, signature, warnings, with_digest

A = "FA001"
CONFIRM = {"X-Confirm-Patient": "Passport seen"}
WOMAN, BOY = ("Okafor", "Ada", "female", "1950-03-04"), ("Smith", "Tom", "male", "2019-05-06")


class Practice(Service):
    def new(self, **facts):
        """Of a practice of its own, so that its list has nothing else."""
        return e.new(**{"prescriber": "Y" + e.pharmacy()[1:], "nominated": e.pharmacy()} | facts)

    def register(self, prescription, person):
        record = e.patient_of(rx.Prescription(prescription.id, prescription.patient, nominated=prescription.nominated, person=person))
        FHIR(self.cluster.nodes[0]).put(record)

    def send(self, message, headers=None):
        """Signs an order, even one that `$prepare` refuses."""
        prepared = self.prepare(e.new().order())
        digest, time = prepared["parameter"][:2]
        info = with_digest(prepared, documented_digest(message, datetime.fromisoformat(time["valueString"])))
        digest["valueString"] = base64.b64encode(info).decode()
        return self.eps.request("POST", rx.PRESCRIBE, self.signer.sign(message, prepared), headers=headers)

    def expect(self, prescription, *entries):
        def listed():
            page = self.eps.exceptions(organisation=prescription.prescriber).ok().json
            return page["complete"] and sorted(f"{each['kind']} {each['cause']}" for each in page["exceptions"])

        processes.wait_until(f"the exceptions {entries}", lambda: listed() == sorted(entries), PATIENCE, 0.2)


def controlled(prescription, schedule="CD2"):
    return order(prescription, schedule, authoredOn=prescription.start)


def with_word(message):
    signature(message)["data"] = base64.b64encode(b"signed").decode()
    return message


def serving(clusters, base, **options):
    """PDS is in the same base as EPS."""
    flags = [word for service in ("pds", "eps", "scr") for word in (f"--{service}-base", base)]
    return clusters.serving(nodes=1, flags=flags, **options).use_base(base)


@pytest.fixture(scope="module", params=BASES)
def practice(module_clusters, module_folder, request):
    practice = Practice(serving(module_clusters, request.param, sandbox=False), module_folder / f"keys-{request.param}")
    practice.set("eps-authorities", practice.authority.certificate)
    return practice


def test_a_forged_order_is_refused(practice):
    p = practice.new()
    practice.eps.send(with_word(p.order())).error(400, "INVALID_VALUE", "signature is invalid")
    colleague = practice.authority.issue("5550000000021_Colleague")
    practice.eps.send(practice.signed(p.order(), colleague)).error(400, "INVALID_VALUE", "SDS user ID")
    assert practice.eps.statuses(p.id) == ""
    practice.cluster.refuses("settings", "set", "eps-signatures-from", f"{people.day(2)}T00:00:00Z", saying="future")
    assert warnings(practice.send(p.order())) == "" and practice.passes(p) == ""


def test_an_order_beyond_a_legal_limit_is_refused(practice):
    for message, code, rule in ((controlled(practice.new(start=people.day(-40))), "PRESCRIPTION_EXPIRED", "controlled-drug-expired"),
                                (practice.new(start=people.day(-9), end=people.day(-2)).order(), "PRESCRIPTION_EXPIRED", "has ended"),
                                (controlled(practice.new(repeats=1)), "INVALID_VALUE", "controlled-drug-repeat"),
                                (controlled(practice.new(start=people.day(-200)), None), "PRESCRIPTION_EXPIRED", "eps-refuse expired")):
        practice.eps.request("POST", PREPARE, unsigned(message)).error(400, code, rule)
        practice.send(message).error(400, code, rule)


@pytest.mark.parametrize("person", [BOY, (*BOY[:3], WOMAN[3]), (WOMAN[0], *BOY[1:3], WOMAN[3])])
def test_another_persons_order_needs_a_confirmation(practice, person):
    p, eps = practice.new(person=person), practice.eps
    practice.register(p, WOMAN)
    for refused in (eps.request("POST", PREPARE, unsigned(p.order())), practice.send(p.order())):
        refused.error(400, "INVALID_VALUE", "X-Confirm-Patient")
        assert WOMAN[1] not in refused.text
    practice.send(p.order(), {"X-Confirm-Patient": "1"}).error(400, "INVALID_VALUE", "must state the reason")
    eps.request("POST", PREPARE, unsigned(p.order()), headers=CONFIRM).ok()
    assert "has confirmed" in warnings(practice.send(p.order(), CONFIRM))
    practice.expect(p, "patient-confirmed patient-mismatch")
    download = eps.ok(rx.nominated_release(p.nominated))
    assert rx.released(download.json) == [(p.id, 1)] and "has confirmed" in download.text
    assert "has confirmed" in warnings(eps.send(p.dispense(p.nominated)))
    eps.ok(p.claim(p.nominated))
    practice.expect(p, "patient-confirmed patient-mismatch")


def test_a_later_mismatch_is_listed_until_pds_is_corrected(practice):
    p, eps = practice.new(person=BOY), practice.eps
    practice.register(p, BOY)
    assert warnings(practice.send(p.order(), CONFIRM)) == ""
    practice.register(p, WOMAN)
    practice.expect(p, "stranded patient-mismatch")
    eps.send(p.release(A)).error(400, "INVALID_VALUE", "patient-mismatch")
    assert eps.download(p.nominated) == []
    practice.register(p, BOY)
    practice.expect(p)
    assert eps.download(p.nominated) == [(p.id, 1)]


def test_supplies_and_cancellations_are_recorded_and_listed(practice):
    eps, excess, wrong, cancelled = practice.eps, practice.new(), practice.new(person=BOY), practice.new()
    for each in (excess, wrong, cancelled):
        practice.send(each.order()).ok()
    eps.ok(excess.release(A), wrong.release(A))
    practice.register(wrong, WOMAN)
    sent = supply(excess, 280)
    assert "over-supply" in warnings(eps.send(sent))
    assert "patient-mismatch" in warnings(eps.send(wrong.dispense(A)))
    assert e.outcome(eps.send(rx.Prescription(cancelled.id, cancelled.patient, "Y11111", items=cancelled.items).cancel())) == (200, "R-0001")
    assert [eps.statuses(each.id) for each in (excess, wrong, cancelled)] == ["0006", "0006", "0005"]
    practice.expect(excess, "irregular-supply over-supply")
    practice.expect(wrong, "irregular-supply patient-mismatch")
    practice.expect(cancelled, "stranded cancelled-elsewhere")
    eps.ok(supply(excess, 28, replaces=rx.message_id(sent)))
    practice.expect(excess)
    stranger = rx.Prescription(excess.id, people.number(), items=excess.items)
    eps.send(stranger.claim(A)).error(400, "INVALID_VALUE", "NHS number is not that of the prescription")
    eps.ok(excess.claim(A))


def summary_of(number, person):
    bundle = summaries.upload(number)
    e.resources(bundle, "Patient")[0].update(name=[{"family": person[0], "given": [person[1]]}], gender=person[2], birthDate=person[3])
    return bundle


def test_another_persons_summary_needs_a_confirmation(practice):
    p, scr = practice.new(), SCR(practice.cluster.nodes[0])
    practice.register(p, WOMAN)
    scr.upload(summary_of(p.patient, BOY)).error(400, "X-Confirm-Patient")
    assert scr.latest_id(p.patient) is None
    scr.upload(summary_of(p.patient, BOY), CONFIRM).ok(201)
    assert "do not match PDS" in scr.read(p.patient, scr.latest_id(p.patient)).text


@pytest.mark.parametrize("base", LONG_BASES)
def test_orders_from_a_sandbox_or_an_earlier_release(clusters, folder, base):
    cluster = serving(clusters, base)
    practice, (node,) = Practice(cluster, folder / "keys"), cluster.nodes
    eps, word, held, trial = practice.eps, practice.new(), practice.new(), practice.new()
    drug, mixed = (practice.new(start=people.day(-40), items=count) for count in (1, 2))
    eps.ok(with_word(word.order()), held.order(), held.release(A))
    for each in (drug, mixed):
        assert "controlled-drug-expired" in warnings(practice.send(controlled(each)))
    cluster.sandbox = False
    cluster.restart(node)
    e.ready(cluster)
    with check("doctor reports the missing authorities before the first refusal"):
        eventually("the finding", lambda: "trusts no authority" in cluster.run("doctor").stdout)
    with check("without authorities, the error names the setting"):
        for refused in (eps.send(trial.order()), eps.request("POST", PREPARE, unsigned(trial.order())), eps.send(word.release(A))):
            refused.error(400, naming="eps-authorities")
        download = eps.send(rx.nominated_release(word.nominated))
        assert e.orders(download) == [] and "eps-authorities" in download.text
        practice.expect(word, "stranded signature")
    with check("naming them exempts no order"):
        practice.set("eps-authorities", practice.authority.certificate)
        practice.fails(word, "not an XML Signature")
        practice.expect(word, "stranded signature")
        practice.expect(held, "suspended-while-held signature")
        assert "signature" in warnings(eps.send(held.dispense(A)))
        practice.expect(held, "irregular-supply signature")
    with check("a Schedule 2 item is not released on day 40"):
        practice.expect(drug, "stranded legal-limit")
        eps.send(drug.release(A)).error(400, "PRESCRIPTION_EXPIRED", "controlled-drug-expired")
        assert eps.download(drug.nominated) == []
        assert e.item_codes(e.orders(eps.send(mixed.release(A)))[0]) == ["0006", "0008"]
        practice.expect(mixed, "stranded withheld")
        assert "controlled-drug-expired" in warnings(eps.send(mixed.dispense(A)))
        practice.expect(mixed, "stranded withheld", "irregular-supply legal-limit")
    with check("an operator's settings hold, but none accepts a forgery"):
        practice.set("eps-refuse", "")
        practice.set("eps-signatures-from", rx.now().replace("+00:00", "Z"))
        practice.expect(word)
        practice.expect(drug)
        assert "not verified" in practice.passes(word)
        eps.ok(drug.release(A))
        eps.send(trial.order()).error(400, "INVALID_VALUE", "signature is invalid")


def test_a_revoked_order_is_listed_when_its_release_fails(practice):
    stolen, p = practice.authority.issue("555000000002_Stolen"), practice.new()
    practice.eps.ok(practice.signed(p.order(), stolen))
    practice.publish(practice.authority.revocation_list([(stolen.public.serial_number, day(0), "keyCompromise")]))
    practice.set("eps-revocation-lists", practice.lists)
    processes.wait_until("the list", lambda: practice.has_metric(r"\nspine_eps_revocations 1\b"), PATIENCE, 0.1)
    assert practice.eps.download(p.nominated) == []
    practice.expect(p, "stranded signature")
