"""The prescription service and its tracker on one node (docs/reference/eps.md)."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from Harness.cluster import BASES, PARTITIONED
from lib import prescriptions as rx
from lib import reindexing
from lib.fhir import Server
from NHS import descriptions, people
from NHS import eps_client as e
from NHS.clients import FHIR
from NHS.eps_client import EPS, outcome

OURS, THEIRS = "FA001", "FA002"
WRONG_STATE = (400, "INVALID_STATE_TRANSITION")
published = pytest.mark.skipif(not descriptions.PUBLISHED.is_dir(), reason="provide ../shared/nhs (CONTRIBUTING.md)")


@pytest.fixture(scope="module", params=BASES)
def node(module_clusters, request):
    flags = ["--eps-base", request.param, "--fhir-referential-integrity"]
    return e.ready(module_clusters.serving(nodes=1, flags=flags).use_base(request.param)).nodes[0]


@pytest.fixture
def eps(node):
    return EPS(node)


def held(eps, **facts):
    prescription = e.new(**facts)
    eps.ok(prescription.order(), prescription.release(OURS))
    return prescription


def warning(response):
    assert response.status == 200 and [issue["severity"] for issue in response.json["issue"]] == ["information", "warning"], response
    return response.json["issue"][1]["diagnostics"]


def changed(message, kind, change):
    message = e.copy(message)
    for resource in e.resources(message, kind):
        change(resource)
    return message


@published
@pytest.mark.parametrize(("journey", "steps", "statuses"), [
    ("eps-api/journeys/homecare/2", "Send Release Return", "0001"),
    ("eps-api/journeys/homecare/3", "Send Release Dispense Withdraw", "0002"),
    ("eps-api/journeys/homecare/5", "Send Release Dispense DispenseAmend", "0006"),
    ("eps-api/journeys/homecare/6", "Send Release Dispense Claim-Request Amend", "0008"),
    ("eps-api/journeys/repeat-dispensing/1", "Send Release Dispense Claim-Request", "0008 0001 9000 9000 9000 9000"),
    ("eps/homecare/1", "Send Release Dispense Claim-Request", "0008")])
def test_a_published_journey_runs_unchanged(eps, journey, steps, statuses):
    for step in steps.split():
        file, = descriptions.PUBLISHED.glob(f"{journey}-*Request-{step}-200_OK.json".replace("*Request-Claim", "Claim"))
        message = json.loads(file.read_text())
        response = eps.request("POST", e.path_of(message), file.read_bytes())
        assert response.status == 200, (step, response)
        if step == "Send":
            order, identity = message, e.resources(message, "MedicationRequest")[0]["groupIdentifier"]["value"]
        elif step == "Release":
            released, = e.orders(response)
            assert e.resources(released, "Provenance") == e.resources(order, "Provenance")
    assert eps.statuses(identity) == statuses
    assert len(e.resources(eps.view(identity).ok().json, "MedicationRequest")) == len(e.resources(order, "MedicationRequest"))


@published
def test_no_published_journey_is_left_out():
    assert {f"{file.parent.name}/{file.name[0]}" for file in descriptions.PUBLISHED.glob("eps-api/journeys/*/*")} == {
        "homecare/2", "homecare/3", "homecare/5", "homecare/6", "repeat-dispensing/1"}


@published
def test_the_published_examples_run_under_new_ids(eps):
    def send(name, identity, patient="9449304130"):
        file, = descriptions.PUBLISHED.glob(f"eps-api/examples/**/{name}")
        text = file.read_text().replace("24F5DA-A83008-7EFE6Z", identity).replace("5839945242", patient)
        response = eps.send(json.loads(text))
        assert response.status == 200, (name, response)
        return response

    acute = e.new().id
    send("medical-prescriber/1-Process-Request-Send-200_OK.json", acute)
    assert outcome(send("2-Process-Request-Cancel-200_OK.json", acute)) == (200, "R-0001")
    assert e.item_codes(e.orders(send("release/acute-primary-example-req.json", acute))[0]) == ["0008", "0008", "0008", "0005"]
    send("return/acute-primary-example-req.json", acute)
    send("release/acute-primary-example-req.json", acute)
    for number in (1, 2, 3):
        send(f"acute-primary-example-0{number}-req.json", acute)
    send("claim/acute-primary-example-req.json", acute)
    assert eps.statuses(acute) == "0008"
    for order, cancel in (("3-Process-Request-Send-200_OK.json", "3-Process-Request-Cancel-200_OK.json"),
                          ("prescription-order/eRD-primary-example-req.json", "prescription-order-update/eRD-primary-example-req.json"),
                          ("repeat-prescribing/1-Process-Request-Send-200_OK.json", "prescription-order-update/repeat-primary-example-req.json")):
        send(order, identity := e.new().id)
        send(cancel, identity)
    send("Nominated-Pharmacy-Request-Release-200_OK.json", "")


def test_every_message_in_every_status(eps):
    """The oracle is the table in docs/reference/eps.md."""
    def events(p, last):
        return {"release": p.release(OURS), "rival": p.release(THEIRS), "return": p.give_back(OURS), "part": p.dispense(OURS, [rx.PARTIAL]),
                "all": p.dispense(OURS), "none": p.dispense(OURS, [rx.NOT_DISPENSED]), "withdraw": p.withdraw(OURS, last),
                "amend": p.dispense(OURS, [rx.OWING], replaces=last), "claim": p.claim(OURS), "cancel": p.cancel()}

    supply = {"part": "0003", "all": "0006", "none": "0007"}
    undo = {"withdraw": "0002", "amend": "0003"}
    table = {"": ("0001", "R-0001", {"release": "0002", "rival": "0002", "cancel": "0005"}),
             "release": ("0002", "R-0002", {"release": "0002", "return": "0001"} | supply),
             "release part": ("0003", "R-0003", {"release": "0003", "part": "0003", "all": "0006"} | undo),
             "release all": ("0006", "R-0004", undo | {"claim": "0008"}), "release none": ("0007", "R-0010", undo | {"claim": "0009"}),
             "release all claim": ("0008", "R-0004", {}), "release none claim": ("0009", "R-0010", {}), "cancel": ("0005", "R-0006", {})}
    for path, (status, cancellation, allowed) in table.items():
        prescription = None
        for event in events(e.new(), "x"):
            if not prescription:
                prescription, last = e.new(), rx.new_id()
                eps.ok(prescription.order())
                for step in path.split():
                    eps.ok(message := events(prescription, last)[step])
                    last = rx.message_id(message) if step in supply else last
            response = eps.send(events(prescription, last)[event])
            if event == "cancel":
                assert outcome(response) == (200 if cancellation == "R-0001" else 400, cancellation), path
            elif (status, event) == ("0003", "none"):
                response.error(400, "PRESCRIPTION_INVALID_LINE_STATE_TRANSITION", "in part")
            elif event in allowed:
                response.ok()
            elif event in ("release", "rival") and status in ("0005", "0006", "0008"):
                response.error(400, "PRESCRIPTION_CANCELLED" if status == "0005" else "PRESCRIPTION_DISPENSED")
            else:
                response.error(*(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER") if event == "rival" and status in ("0002", "0003") else WRONG_STATE)
            assert eps.statuses(prescription.id) == allowed.get(event, status), (path, event)
            prescription = None if event in allowed else prescription


def test_only_the_holder_acts_and_only_for_the_patient(eps):
    prescription = held(eps)
    stranger = rx.Prescription(prescription.id, people.number(), items=prescription.items)
    for message in (prescription.give_back(THEIRS), prescription.dispense(THEIRS), prescription.claim(THEIRS)):
        eps.send(message).error(400, "PRESCRIPTION_WITH_ANOTHER_DISPENSER", OURS)
    for message in (stranger.give_back(OURS), stranger.dispense(OURS)):
        eps.send(message).error(400, "FAILURE_TO_PROCESS_MESSAGE", "NHS number")
    assert outcome(eps.send(stranger.cancel())) == (400, "R-5000")
    other, = eps.send(prescription.release(THEIRS)).json["contained"]
    assert (other["name"], other["telecom"]) == (f"Test organisation {OURS}", rx.organisation(OURS)["telecom"])
    assert eps.statuses(prescription.id) == "0002"


def test_a_claim_under_another_number_warns_and_stays_out_of_that_record(eps, node):
    prescription, other = held(eps), people.number()
    eps.ok(prescription.dispense(OURS))
    response = eps.send(rx.Prescription(prescription.id, other).claim(OURS))
    assert response.status == 200 and response.json["issue"][1]["severity"] == "warning", response
    stored = FHIR(node).get(FHIR(node).get(f"Task/eps-{prescription.id.replace('+', '.')}")["output"][-1]["valueReference"]["reference"])
    assert stored["entry"][0]["resource"]["patient"]["identifier"]["value"] == prescription.patient and other not in json.dumps(stored)


def test_a_step_keeps_the_labels_that_an_administrator_has_set(eps, node):
    prescription, label = held(eps), {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}
    fhir, path = FHIR(node), f"Task/eps-{prescription.id.replace('+', '.')}"
    fhir.put(fhir.get(path) | {"meta": {"security": [label]}})
    eps.ok(prescription.dispense(OURS))
    assert (fhir.get(path)["status"], fhir.get(path)["meta"]["security"]) == ("completed", [label])


def test_a_pending_cancellation_is_shown_and_takes_effect_at_a_return(eps):
    prescription = held(eps, items=2)
    assert outcome(eps.send(prescription.cancel())) == outcome(eps.send(prescription.cancel())) == (400, "R-0002")
    elsewhere = rx.Prescription(prescription.id, prescription.patient, "Y11111", items=prescription.items)
    assert outcome(eps.send(elsewhere.cancel())) == (400, "R-0007")
    first, second = e.resources(eps.view(prescription.id).json, "MedicationRequest")
    assert [e.part(item, "PendingCancellation", "lineItemPendingCancellation")["valueBoolean"] for item in (first, second)] == [True, False]
    assert e.part(e.resources(e.orders(eps.send(prescription.release(OURS)))[0], "MedicationRequest")[0], "PendingCancellation")
    order, = e.orders(eps.ok(prescription.give_back(OURS), prescription.release(THEIRS)))
    assert e.item_codes(order) == ["0005", "0008"] and [item["status"] for item in e.resources(order, "MedicationRequest")] == ["cancelled", "active"]
    eps.send(prescription.dispense(THEIRS)).error(400, "PRESCRIPTION_INVALID_LINE_STATE_TRANSITION", prescription.items[0])
    assert outcome(eps.send(prescription.cancel(1))) == (400, "R-0002")
    eps.ok(prescription.give_back(THEIRS))
    assert eps.statuses(prescription.id) == "0005"


@pytest.mark.parametrize(("supply", "refusal"), [(rx.DISPENSED, "R-0004"), (rx.NOT_DISPENSED, "R-0010")])
def test_a_refused_cancellation_counts_once_the_notification_is_withdrawn(eps, supply, refusal):
    prescription = held(eps)
    eps.ok(notification := prescription.dispense(OURS, [supply]))
    assert outcome(eps.send(prescription.cancel())) == outcome(eps.send(prescription.cancel())) == (400, refusal)
    assert "cancel" in warning(eps.send(prescription.withdraw(OURS, rx.message_id(notification))))
    eps.ok(prescription.give_back(OURS))
    eps.send(prescription.release(THEIRS)).error(400, "PRESCRIPTION_CANCELLED", "0005")


def test_a_notification_that_is_sent_again_as_a_new_request_is_not_a_second_supply(eps):
    prescription = held(eps)
    eps.ok(partial := prescription.dispense(OURS, [rx.PARTIAL]))
    eps.send(partial).error(400, "INVALID_MESSAGE", rx.message_id(partial))
    assert len(e.resources(eps.view(prescription.id).json, "MedicationDispense")) == 1


def test_each_holder_can_download_its_own_issue_again(eps):
    prescription = held(eps, repeats=1)
    eps.ok(first := prescription.dispense(OURS), prescription.release(THEIRS), prescription.withdraw(OURS, rx.message_id(first)))
    assert [rx.released(eps.ok(prescription.release(code)).json) for code in (OURS, THEIRS)] == [[(prescription.id, 1)], [(prescription.id, 2)]]


def test_items_and_the_stated_status_must_agree(eps):
    prescription, line = held(eps, items=2), (400, "PRESCRIPTION_INVALID_LINE_STATE_TRANSITION")
    eps.send(prescription.dispense(OURS, [rx.DISPENSED])).error(*line, "still to be supplied")
    for outcomes, status, cause in (([rx.DISPENSED] * 2, "0007", "has been dispensed"), ([rx.NOT_DISPENSED] * 2, "0006", "no item")):
        eps.send(changed(prescription.dispense(OURS, outcomes), "MedicationDispense",
                         lambda each, status=status: each["extension"][0]["valueCoding"].update(code=status))).error(*line, cause)
    eps.send(rx.Prescription(prescription.id, prescription.patient).dispense(OURS)).error(400, "ITEM_NOT_FOUND")
    eps.ok(prescription.dispense(OURS, [rx.DISPENSED, rx.OWING]))
    eps.send(prescription.dispense(OURS, [rx.PARTIAL, rx.OWING])).error(*line, prescription.items[0])
    assert "0003" in warning(eps.send(changed(prescription.dispense(OURS), "MedicationDispense",
                                              lambda each: each["extension"][0]["valueCoding"].update(code="0003"))))


def test_withdrawals_and_amendments_undo_only_the_latest(eps):
    prescription, mismatch = held(eps, items=2), (400, "DISPENSE_AMEND_IDENTIFIER_MISMATCH")
    eps.ok(first := prescription.dispense(OURS, [rx.PARTIAL, rx.OWING]), second := prescription.dispense(OURS))
    eps.send(prescription.withdraw(OURS, rx.message_id(first))).error(*mismatch, rx.message_id(second))
    eps.ok(amended := prescription.dispense(OURS, [rx.DISPENSED, rx.NOT_DISPENSED], replaces=rx.message_id(second).upper()))
    view = eps.view(prescription.id).json
    assert e.item_codes(view) == ["0001", "0002"]
    assert [each["type"]["coding"][0]["code"] for each in e.resources(view, "MedicationDispense")] == ["0003", "0004", "0001", "0002"]
    assert [each["status"] for each in e.resources(view, "MedicationDispense")] == ["unknown"] * 2 + ["in-progress"] * 2
    for notification, status, items in ((amended, "0003", ["0003", "0004"]), (first, "0002", ["0008", "0008"])):
        eps.ok(prescription.withdraw(OURS, rx.message_id(notification)))
        assert (eps.statuses(prescription.id), e.item_codes(eps.view(prescription.id).json)) == (status, items)
    eps.ok(prescription.dispense(OURS), claim := prescription.claim(OURS), prescription.claim(OURS, replaces=rx.message_id(claim)))
    eps.send(prescription.claim(OURS, replaces=rx.message_id(claim))).error(*mismatch)


def test_repeat_dispensing(eps):
    code = e.pharmacy()
    prescription = e.new(nominated=code, repeats=3, items=2)
    order = prescription.order()
    e.resources(order, "MedicationRequest")[1]["dispenseRequest"]["numberOfRepeatsAllowed"] = 0
    eps.ok(order)
    assert eps.download(code) == [(prescription.id, 1)] and eps.download(code) == []
    eps.send(prescription.dispense(code, issue=2)).error(*WRONG_STATE, "Issue 2")
    eps.send(prescription.dispense(code, issue=5)).error(400, "MISMATCH_AUTHORISED_REPEAT_COUNTS")
    eps.send(rx.Prescription(prescription.id, prescription.patient, repeats=7).give_back(code)).error(400, "MAX_REPEAT_MISMATCH")
    eps.ok(first := prescription.dispense(code), prescription.withdraw(code, rx.message_id(first)))
    assert eps.statuses(prescription.id) == "0002 0001 9000 9000" and eps.download(code) == []
    eps.ok(prescription.dispense(code))
    second = eps.ok(prescription.release(THEIRS))
    assert rx.released(second.json) == [(prescription.id, 2)] and e.item_codes(e.orders(second)[0]) == ["0008", "0006"]
    eps.send(rx.Prescription(prescription.id, prescription.patient).give_back(THEIRS)).error(400, "MISSING_VALUE", "numberOfRepeatsIssued")
    assert outcome(eps.send(prescription.cancel())) == (400, "R-0002")
    eps.ok(prescription.claim(code))
    assert prescription.items[0] in warning(eps.send(prescription.dispense(THEIRS, [rx.DISPENSED], issue=2)))
    assert eps.statuses(prescription.id) == "0008 0006 0005 0005" and eps.download(code) == []


def test_a_download_takes_25_of_the_pharmacys_own_that_are_due(eps):
    code = e.pharmacy()
    waiting = [e.new(nominated=code) for _ in range(27)]
    cancelled, taken, elsewhere, later = e.new(nominated=code), e.new(nominated=code), e.new(nominated=e.pharmacy()), e.new(nominated=code, start=people.day(2))
    eps.ok(*(each.order() for each in (later, cancelled, taken, elsewhere, *waiting)), cancelled.cancel(), taken.release(THEIRS))
    first, second = eps.download(code), eps.download(code)
    assert len(first) == 25 and sorted(first + second) == sorted((each.id, 1) for each in waiting)
    eps.ok(waiting[0].give_back(code), taken.give_back(THEIRS))
    assert eps.download(code) == [(taken.id, 1)]
    assert eps.statuses(later.id) == "9001" and eps.send(later.release(code)).error(*WRONG_STATE, "9001")
    assert outcome(eps.send(later.cancel())) == (200, "R-0001") and eps.statuses(later.id) == "0005"


def test_an_expired_prescription_is_not_released(eps, node):
    def ending(prescription, end):
        return changed(prescription.order(), "MedicationRequest", lambda item: item["dispenseRequest"]["validityPeriod"].update(end=end))

    code = e.pharmacy()
    expired, today, plain = e.new(nominated=code, start="2020-01-01"), e.new(start="2020-01-01"), e.new()
    assert "ended" in eps.send(ending(expired, people.day(-2))).json["issue"][1]["diagnostics"]
    assert eps.statuses(expired.id) == "0004" and eps.download(code) == []
    eps.send(expired.release(code)).error(400, "PRESCRIPTION_EXPIRED", "0004")
    assert outcome(eps.send(expired.cancel())) == (400, "R-0005")
    eps.ok(ending(today, people.day(1)), today.release(code), plain.order())
    end = datetime.fromisoformat(FHIR(node).get(f"Task/eps-{plain.id.replace('+', '.')}")["executionPeriod"]["end"])
    assert timedelta(179) < end - datetime.now(UTC) < timedelta(185)


def test_a_retry_gets_the_same_response_and_changes_nothing(eps, node):
    code = e.pharmacy()
    p = e.new(nominated=code, items=3)
    messages = [rx.nominated_release(code), p.order(), p.cancel(2), rx.nominated_release(code), p.cancel(1), p.give_back(code), p.release(THEIRS),
                partial := p.dispense(THEIRS, [rx.PARTIAL]), p.withdraw(THEIRS, rx.message_id(partial)), p.dispense(THEIRS, [rx.DISPENSED]), p.claim(THEIRS)]
    sent = [(message, request_id := rx.new_id(), eps.send(message, request_id)) for message in messages]
    assert [response.status for _, _, response in sent] == [200] * 4 + [400] + [200] * 6
    eps.ok(e.new(nominated=code).order())
    for message, request_id, response in sent:
        again = eps.send(message, request_id.upper())
        assert e.is_repetition(again, response), (again, response)
    assert FHIR(node).versions(f"Task/eps-{p.id.replace('+', '.')}") == len(messages) - 1
    eps.send(p.claim(THEIRS), sent[-1][1]).error(400, "INVALID_VALUE", "X-Request-ID")
    eps.send(rx.nominated_release(THEIRS), sent[0][1]).error(400, "INVALID_VALUE", "X-Request-ID")
    eps.send(messages[1]).error(400, "DUPLICATE_PRESCRIPTION_ID", p.id)


def test_bad_messages_name_their_cause_and_store_nothing(eps, node):
    p, before = e.new(items=2), FHIR(node).get("Bundle?_summary=count")["total"]
    # FHIRServerTests/NHS/Rules has the rules for the parts of a message.
    eps.send(e.new(items=17).order()).error(400, "TOO_MANY_VALUES_SUBMITTED", "at most 4")
    assert eps.request("GET", rx.CLAIM).error(405).headers["allow"] == "POST"
    for message in (p.give_back(OURS), p.dispense(OURS), p.claim(OURS)):
        eps.send(message).error(400, "PRESCRIPTION_NOT_FOUND", p.id)
    assert FHIR(node).get("Bundle?_summary=count")["total"] == before
    assert outcome(eps.send(e.new().cancel())) == (400, "R-0008")
    saved = b"\xef\xbb\xbf" + json.dumps(p.order(), indent="\t").replace("\n", "\r\n").encode()
    eps.request("POST", rx.PRESCRIBE, saved).ok()


def test_the_tracker(eps):
    first = next(each for each in iter(e.new, None) if each.id.endswith("+"))
    second = e.new(patient=first.patient, repeats=1)
    eps.ok(first.order(), second.order(), e.new().order(), first.release(OURS))
    found = eps.search(nhsNumber=first.patient).ok().json
    assert list(rx.statuses(found).items()) == [((first.id, 1), "0002"), ((second.id, 1), "0001"), ((second.id, 2), "9000")]
    assert found["total"] == 3 and e.resources(found, "Patient")[0]["name"][0]["family"] == "Testpatient"
    assert eps.request("GET", f"{rx.TRACKER}?prescriptionId={first.id.lower()}").ok().json["total"] == 1
    view = eps.view(first.id).ok().json
    assert e.resources(view, "MedicationRequest")[0]["medicationCodeableConcept"]["text"] == rx.MEDICINES[0][1]
    urls = {entry["fullUrl"] for entry in view["entry"]}
    assert {word for word in json.dumps(view).split('"') if word.startswith("urn:uuid:")} == urls
    assert eps.search(nhsNumber=people.number()).ok().json["total"] == eps.search(prescriptionId=e.new().id).ok().json["total"] == 0
    eps.view(e.new().id).error(404)
    eps.view(second.id, 3).error(404, naming="1 to 2")
    eps.view(second.id, "x").error(400, naming="issueNumber")
    assert eps.search().error(400, "BAD_REQUEST").json["issue"][0]["details"]["text"] == "INVALID_VALUE"


@pytest.mark.full
def test_the_tracker_pages_through_a_long_history(eps):
    patient = people.number()
    ordered = [e.new(patient=patient) for _ in range(450)]
    eps.ok(*(each.order() for each in ordered))
    found, path = [], f"{rx.TRACKER}?nhsNumber={patient}"
    while path:
        page = eps.request("GET", path).ok().json
        found += [identity for identity, _ in rx.statuses(page)]
        path = next((link["url"].removeprefix(eps.root) for link in page.get("link", [])), None)
    assert found == [each.id for each in reversed(ordered)]


def test_a_prescription_whose_order_is_gone_is_not_supplied_and_holds_up_no_other(plain_cluster):
    node = e.ready(plain_cluster).nodes[0]
    eps, fhir, code = EPS(node), FHIR(node), e.pharmacy()
    forged, damaged, sound = (e.new(nominated=code) for _ in range(3))
    eps.ok(forged.order(), damaged.order(), sound.order())
    tasks = [fhir.get(f"Task/eps-{each.id.replace('+', '.')}") for each in (forged, damaged)]
    assert fhir.request("DELETE", tasks[0]["output"][0]["valueReference"]["reference"]).status in (200, 204)
    fhir.put({name: value for name, value in tasks[1].items() if name != "output"})
    response = eps.ok(rx.nominated_release(code))
    assert rx.released(response.json) == [(sound.id, 1)]
    assert [each["issue"][0]["diagnostics"].split(":")[0] for each in e.orders(response, "failedPrescriptions")] == [forged.id, damaged.id]
    eps.send(forged.release(code)).error(400, "PRESCRIPTION_NOT_FOUND", "Do not dispense")
    eps.send(damaged.release(code)).error(500, naming="outside EPS")
    assert eps.view(damaged.id).error(500, "SERVER_ERROR").json["issue"][0]["severity"] == "fatal"
    assert "reverted" in e.resources(eps.view(forged.id).ok().json, "OperationOutcome")[0]["issue"][0]["diagnostics"]
    assert e.resources(eps.search(nhsNumber=damaged.patient).ok().json, "OperationOutcome")


def test_a_base_named_fhir_dispensing_works_beside_the_api(clusters):
    cluster = clusters.serving(nodes=1, flags=["--eps-base", "fhir-dispensing"])
    node, prescription = cluster.nodes[0], e.new()
    eps = EPS(node)
    eps.send(prescription.release(OURS)).error(503, naming="fhir-dispensing")
    cluster.ok("keyspace", "create", "fhir-dispensing", "--replicas", 1)
    e.ready(cluster)
    eps.ok(prescription.order(), prescription.release(OURS))
    assert eps.request("PUT", "/fhir-dispensing/Patient/a", {"resourceType": "Patient", "id": "a"}).status == 201
    assert eps.request("GET", "/fhir-dispensing/metadata").json["resourceType"] == "CapabilityStatement"
    assert eps.request("GET", f"/fhir-dispensing/Task/eps-{prescription.id.replace('+', '.')}").json["status"] == "accepted"
    assert FHIR(node).get("Task?_summary=count")["total"] == 0


@pytest.mark.full
def test_prescriptions_move_into_a_partitioned_base(clusters):
    cluster, code, request_id = e.ready(clusters.serving(nodes=1, flags=["--eps-base", "fhir"])), e.pharmacy(), rx.new_id()
    node, taken, waiting = cluster.nodes[0], [e.new(nominated=code, repeats=1, days=7) for _ in range(8)], [e.new(nominated=code) for _ in range(8)]
    eps = EPS(node)
    eps.ok(*(each.order() for each in taken))
    download = eps.send(rx.nominated_release(code), request_id).ok()
    eps.ok(*(each.order() for each in waiting))
    cluster.ok("keyspace", "partition", "fhir", "--into", PARTITIONED, "--partitions", 4, "--replicas", 1)
    cluster.changed[node.name]["--eps-base"] = node.base = PARTITIONED
    cluster.restart(node)
    reindexing.wait_complete(Server(node.fhir), 60)
    assert eps.send(rx.nominated_release(code), request_id).text == download.text
    for each in taken:
        eps.send(rx.Prescription(each.id, people.number()).order()).error(400, "DUPLICATE_PRESCRIPTION_ID")
        eps.ok(each.dispense(code), each.claim(code))
        assert list(rx.statuses(eps.search(nhsNumber=each.patient).ok().json).values()) == ["0008", "0001"]
    assert sorted(eps.download(code)) == sorted([(each.id, 2) for each in taken] + [(each.id, 1) for each in waiting])


def test_a_damaged_plan_is_an_error_and_not_an_empty_download(plain_cluster):
    cluster, code, request_id = e.ready(plain_cluster), e.pharmacy(), rx.new_id()
    eps, records = EPS(cluster.nodes[0]), cluster.client(keyspace="fhir")
    eps.ok(e.new(nominated=code).order())
    earlier = records.get(b"$request/", range_end=b"$request0").get("kvs", [])
    eps.send(rx.nominated_release(code), request_id).ok()
    stored, = [each for each in records.get(b"$request/", range_end=b"$request0")["kvs"] if each not in earlier]
    plan = json.loads(stored["value"])
    for value in (json.dumps(plan | {"tasks": [{"id": "x"}]}), json.dumps(plan | {"time": None}), "{"):
        records.put(stored["key"], value.encode())
        eps.send(rx.nominated_release(code), request_id).error(500, naming="damaged")
