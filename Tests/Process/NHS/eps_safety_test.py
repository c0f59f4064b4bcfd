"""Due dates, and the rules that warn or refuse (docs/reference/eps.md). LifeCycleTests.swift explores the life cycle."""

import pytest
from Harness.cluster import LONG_BASES
from lib import prescriptions as rx
from lib import processes, signing
from NHS import eps_client as e
from NHS import people
from NHS.eps_client import EPS, outcome

A, B = "FA001", "FA002"
RULES = "expired,controlled-drug-expired,controlled-drug-repeat,over-supply,foreign-cancellation,claim-period"


@pytest.fixture(scope="module", params=LONG_BASES)
def eps(module_clusters, request):
    flags = ["--eps-base", request.param, "--fhir-time-zone", "Europe/London"]
    return EPS(e.ready(module_clusters.serving(nodes=1, flags=flags).use_base(request.param)).nodes[0])


def order(prescription, schedule=None, signed=None, **elements):
    """Signed on its start date. The first item is a controlled drug of `schedule`."""
    message = prescription.order()
    e.resources(message, "Provenance")[0]["signature"][0]["when"] = signed or f"{prescription.start}T12:00:00Z"
    item = e.resources(message, "MedicationRequest")[0]
    item.update(elements)
    if schedule:
        coding = {"system": rx.NHS + "CodeSystem/medicationrequest-controlled-drug", "code": schedule}
        item["extension"] = [{"url": rx.EXTENSION + "DM-ControlledDrug", "extension": [{"url": "schedule", "valueCoding": coding}]}]
    return message


def supply(prescription, value=28, kind=rx.DISPENSED, when=None, unit=None, **more):
    message = prescription.dispense(A, [kind], **more)
    item, = e.resources(message, "MedicationDispense")
    item["quantity"] = item["quantity"] | {"value": value} | (unit or {})
    item["whenHandedOver"] = when or item["whenHandedOver"]
    return message


def warnings(eps, message):
    """The names of its warnings, which the header and a retry must have too."""
    response, again = (eps.send(message, request_id) for request_id in [rx.new_id()] * 2)
    assert response.status == 200 and again.text == response.text, (response, again)
    body, = e.orders(response) if "parameter" in response.json else [response.json]
    names = [tag["code"] for tag in body.get("meta", {}).get("tag", [])]
    names += [issue["diagnostics"].partition(" (")[2][:-1] or "notice" for issue in body.get("issue", [])[1:]]
    assert all(name in response.headers["warning"] for name in names), response.headers
    return " ".join(names)


def foreign_cancellation(prescription):
    return rx.Prescription(prescription.id, prescription.patient, "Y11111", items=prescription.items).cancel()


def test_a_cancellation_names_the_pharmacy_that_holds_a_later_issue(eps):
    p = e.new(repeats=2)
    eps.ok(p.order(), p.release(A), first := p.dispense(A), p.release(B), p.withdraw(A, rx.message_id(first)), p.give_back(A))
    response = eps.send(p.cancel())
    assert outcome(response) == (400, "R-0002") and B in response.text
    assert eps.statuses(p.id) == "0005 0002 0005"
    eps.ok(p.give_back(B, 2))
    eps.send(p.release(B)).error(400, "PRESCRIPTION_CANCELLED")


def test_a_withdrawal_does_not_undo_a_cancellation(eps):
    p = e.new(repeats=1)
    eps.ok(p.order(), p.release(A), nothing := p.dispense(A, [rx.NOT_DISPENSED]))
    assert outcome(eps.send(p.cancel())) == (200, "R-0001")
    assert warnings(eps, p.withdraw(A, rx.message_id(nothing))) == "notice"
    eps.send(p.dispense(A)).error(400, "PRESCRIPTION_INVALID_LINE_STATE_TRANSITION", "cancelled")


def test_only_the_first_issue_may_go_unnamed(eps):
    p = e.new(repeats=1)
    unnamed = rx.Prescription(p.id, p.patient, items=p.items)
    eps.ok(p.order(), p.release(A), unnamed.give_back(A), p.release(A), unnamed.dispense(A), p.release(A))
    eps.send(unnamed.claim(A)).error(400, "MISSING_VALUE", "numberOfRepeatsIssued")


@pytest.mark.parametrize(("age", "days", "due"), [(0, 28, 1), (19, 28, 1), (21, 28, 2), (49, 28, 3), (1, 7, 2), (40, 56, 1), (730, 28, 1)])
def test_a_download_brings_an_issue_a_week_before_it_is_due(eps, age, days, due):
    code = e.pharmacy()
    p = e.new(nominated=code, repeats=11, days=days, start=people.day(-age))
    assert eps.send(order(p)).status == 200
    for issue in range(1, due + 1):
        assert eps.download(code) == [(p.id, issue)]
        assert eps.send(p.dispense(code, issue=issue)).status == 200
    assert eps.download(code) == []
    assert rx.released(eps.ok(p.release(code)).json) == [(p.id, due + 1)]


@pytest.mark.parametrize(("age", "schedule", "expected"), [
    (170, None, ""), (730, None, "expired"), (27, "CD2", ""), (40, "CD2", "controlled-drug-expired"),
    (29, "CD4-1", "controlled-drug-expired"), (40, "CD5", "")])
def test_an_old_order_warns_at_each_step(eps, age, schedule, expected):
    code = e.pharmacy()
    p = e.new(nominated=code, start=people.day(-age))
    messages = (order(p, schedule), rx.nominated_release(code), p.release(code), p.dispense(code))
    assert [warnings(eps, message) for message in messages] == [expected] * 4
    for dates, names in (({"authoredOn": p.start}, expected), ({}, "")):
        prepared = eps.request("POST", signing.PREPARE, order(p, schedule, **dates)).ok()
        assert [tag["code"] for tag in prepared.json.get("meta", {}).get("tag", [])] == names.split()


def test_the_date_is_the_later_of_the_signature_and_the_start(eps):
    assert warnings(eps, order(e.new(start="2020-01-01"), signed=rx.now())) == ""
    assert warnings(eps, order(e.new(), signed="2020-01-01T00:00:00Z")) == ""
    assert warnings(eps, order(e.new(start="2020-01-01"), signed=rx.now(), authoredOn="2020-01-01")) == "expired"


@pytest.mark.parametrize(("schedule", "issue", "last", "rule"), [
    ("CD3", 1, "2020-04-29", "controlled-drug-expired"), (None, 1, "2020-09-30", "expired"), ("CD4", 2, "2021-03-31", "expired")])
def test_a_supply_is_in_time_until_local_midnight(eps, schedule, issue, last, rule):
    p = e.new(start="2020-04-01", repeats=1)
    for message in [order(p, schedule), p.release(A)] + [supply(p), p.release(A)] * (issue - 1):
        assert eps.send(message).status == 200
    assert warnings(eps, impossible := supply(p, when="2020-03-31", issue=issue)).endswith(rule)
    assert warnings(eps, timely := supply(p, when=f"{last}T22:59:59Z", issue=issue, replaces=rx.message_id(impossible))) == "notice"
    assert warnings(eps, supply(p, when=f"{last}T23:00:00Z", issue=issue, replaces=rx.message_id(timely))) == rule


def test_the_standing_supplies_of_an_issue_add_up(eps):
    p = e.new(repeats=1)
    eps.ok(p.order(), p.release(A), supply(p, 28, rx.OWING), supply(p, 20.1, rx.PARTIAL))
    for value, unit, expected in ((280, None, "over-supply"), (8, {"code": "732936001"}, "over-supply"), (7.9, None, ""),
                                  (1, {"code": "3318211000001100", "unit": "pack"}, "notice"), (-1, None, "notice")):
        sent = supply(p, value, unit=unit)
        assert warnings(eps, sent) == expected
        eps.ok(p.withdraw(A, rx.message_id(sent)))
    eps.ok(supply(p, 7), p.release(A), supply(p, 28, issue=2))


def test_an_amendment_that_supplies_nothing_is_not_dispensed(eps):
    p = e.new()
    eps.ok(p.order(), p.release(A), first := p.dispense(A))
    amended = p.dispense(A, replaces=rx.message_id(first))
    e.resources(amended, "MedicationDispense")[0]["type"]["coding"][0]["code"] = rx.NOT_DISPENSED
    assert warnings(eps, amended) == "notice" and eps.statuses(p.id) == "0007"


def test_the_other_rules_warn(eps):
    p = e.new(repeats=1)
    assert warnings(eps, order(p, "CD2")) == "controlled-drug-repeat"
    eps.ok(p.release(A), p.dispense(A), claim := p.claim(A))
    assert warnings(eps, p.claim(A, replaces=rx.message_id(claim)) | {"created": people.day(-40)}) == "claim-period"
    assert warnings(eps, foreign_cancellation(p)) == "foreign-cancellation"


def test_refusals_and_due_dates_cover_orders_from_before_the_setting(clusters):
    cluster, code = e.ready(clusters.serving(nodes=1)), e.pharmacy()
    node, = cluster.nodes
    eps, old, repeat = EPS(node), e.new(nominated=code, start="2020-01-01"), e.new(nominated=code, repeats=1)
    drug, held, mixed = (e.new(start=people.day(-40), items=count) for count in (1, 1, 2))
    for message in (order(old), *(order(each, "CD2") for each in (drug, held, mixed)), held.release(A),
                    repeat.order(), repeat.release(A), repeat.dispense(A)):
        assert eps.send(message).status == 200
    cluster.ok("settings", "set", "eps-refuse", RULES)
    processes.wait_until("the setting", lambda: eps.send(order(e.new(start="2020-01-01"))).status == 400, 60)

    sound = e.new(nominated=code)
    download = eps.ok(sound.order(), rx.nominated_release(code))
    assert rx.released(download.json) == [(sound.id, 1)] and old.id in str(e.orders(download, "failedPrescriptions"))
    assert eps.download(code) == []
    for message in (old.release(A), drug.release(A)):
        eps.send(message).error(400, "PRESCRIPTION_EXPIRED", "eps-refuse")
    eps.request("POST", signing.PREPARE, order(drug, "CD2", authoredOn=drug.start)).error(400, "PRESCRIPTION_EXPIRED", "eps-refuse")
    assert eps.statuses(old.id) == eps.statuses(drug.id) == "0001"
    assert warnings(eps, foreign_cancellation(drug)) == "foreign-cancellation" and eps.statuses(drug.id) == "0005"
    eps.ok(held.release(A))
    assert warnings(eps, held.dispense(A)) == "controlled-drug-expired"
    assert e.item_codes(e.orders(eps.send(mixed.release(A)))[0]) == ["0006", "0008"]
    eps.ok(mixed.dispense(A, [rx.NOT_DISPENSED, rx.DISPENSED]), repeat.release(A))
    assert warnings(eps, supply(repeat, 280, issue=2)) == "over-supply"
    assert eps.statuses(repeat.id) == "0006 0006"
    eps.send(order(e.new(repeats=1), "CD3")).error(400, "INVALID_VALUE", "controlled-drug-repeat")
