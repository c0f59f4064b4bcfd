"""SpineFHIR on a real server: batches, history, the SCR, the NRL, signatures and warnings."""

# ruff: noqa: F401, F811 (the fixtures are imported)

import base64
import json
import re
import xml.etree.ElementTree as ET

from Clients.fhir_client_test import (
    AWKWARD,
    changed,
    client,
    connect,
    direct,
    named,
    node,
    patient,
    prescription,
    proxy,
    rename,
    versions,
)
from FHIR.subscriptions_test import Receiver
from Harness.calls import eventually
from Harness.checks import check, sized
from lib import prescriptions, signing
from lib.fhir import Server
from NHS import eps_client, events, harness, people

CRISIS_PLAN, END_OF_LIFE_PLAN = "736253002", "736373009"


def test_each_entry_of_a_batch_has_its_own_result(client):
    read, patched, deleted, stale = (client.create(resource=patient()) for _ in range(4))
    client.update(**changed(stale, "Theirs"))
    answers = {"resourceType": "QuestionnaireResponse", "status": "completed", "questionnaire": "urn:test:absent"}
    results = client.batch(entries=[
        {"call": "read"} | named(read), {"call": "patch", "patch": rename("Patched")} | named(patched), {"call": "delete"} | named(deleted),
        {"call": "create", "resource": answers}, {"call": "update"} | changed(stale, "Ours"),
        {"call": "read", "type": "Patient", "id": "absent"}, {"call": "create", "resource": patient(birthDate="x")}])
    assert [each.get("resource") for each in results[:3]] == [read["resource"], client.read(**named(patched))["resource"], None]
    assert results[3]["created"] and "not loaded" in results[3]["warnings"][0]
    assert results[4:] == ["conflict", "notFound", "refused"]
    assert client.create(resource=answers)["warnings"][0].startswith("The answers were not checked")
    assert client.batch(entries=[]) == []


def test_a_batch_whose_response_is_lost(client, proxy, direct, node):
    ours, theirs, patched = (direct.create(resource=patient()) for _ in range(3))
    direct.update(**changed(theirs, "Theirs"))
    proxy.faults = ["response"]
    updated, created, *failed = client.batch(entries=[
        {"call": "update"} | changed(ours, "Ours"), {"call": "create", "resource": patient("Batched"), "criteria": {"family": "Batched"}},
        {"call": "update"} | changed(theirs, "Ours"), {"call": "patch", "patch": rename("Ours"), "version": patched["version"]} | named(patched)])
    assert updated["inferred"] and created["inferred"] and failed == ["conflict", "outcomeUnknown"] and proxy.writes() == 2
    assert [versions(node, each) for each in (ours, theirs, patched)] == [2, 2, 2]
    assert direct.matches(type="Patient", query={"family": "Batched"}) == [created["resource"]]
    proxy.faults = ["response"]
    client.fails("outcomeUnknown", "batch", entries=[{"call": "create", "resource": patient()}])
    assert proxy.writes() == 1


def test_history(client):
    written = [client.create(resource={"resourceType": "Location"})]
    place = {"type": "Location", "id": written[0]["id"]}
    written += [client.put(resource=written[0]["resource"] | {"name": str(number)}) for number in range(sized(4, 500))]
    client.delete(**place)
    history = client.history(**place, query={"_count": "2"})
    assert (history[0][0][:3], history[0][1]) == (["DELETE", *place.values()], None)
    assert history[:0:-1] == [[["POST" if each["created"] else "PUT", *place.values(), each["version"], each["resource"]["meta"]["lastUpdated"]],
                               each["resource"]] for each in written]
    assert client.history(type="Location") == client.history(query={"_since": history[-1][0][4], "_count": "3"}) == history
    client.fails("notFound", "history", type="Location", id="absent")
    client.fails("invalidArgument", "history", id="a")


def test_summaries(client, proxy, node):
    own = {"number": people.number()}
    assert client.scr_status(**own) is None and client.scr_read(**own) is None
    proxy.faults = ["response"]
    first = client.scr_upload(**own, text="None")
    second = client.scr_upload(**own, text=f"<b>\u0338{AWKWARD}\r\nK < 3", replacing=first)
    client.fails("conflict", "scr_upload", **own, text="Stale", replacing=first)
    read = client.scr_read(**own)
    assert read["id"] == second and [each.text for each in ET.fromstring(read["sections"][0]["text"]["div"])] == [f"<b>\u0338{AWKWARD}", "K < 3"]
    for kind in "12":
        proxy.faults = ["response"]
        client.scr_alert(**own, id=second, kind=kind)
    alerts = json.loads(Server(node.fhir.replace(node.base, "fhir")).get(f"AuditEvent?agent:identifier={own['number']}").body)["entry"]
    assert sorted(each["resource"]["subtype"][0]["code"] for each in alerts) == ["4", "5"]
    assert client.scr_permit(**own, permission="No") == [] and client.scr_status(**own) == [second, "No"]
    client.fails("forbidden", "scr_read", **own)
    client.fails("refused", "scr_read", number="9990000000x")


def test_a_summary_that_is_replaced_during_its_read(client, proxy, direct):
    own = {"number": people.number()}
    ids = [direct.scr_upload(**own, text="Old")]
    proxy.after_reads = [lambda: ids.append(direct.scr_upload(**own, text="New", replacing=ids[0]))]
    assert client.scr_read(**own)["id"] == ids[1]


def test_pointers(client, proxy, direct):
    own = {"number": people.number(), "by": "Y99999"}
    other = client.nrl_create(**own | {"by": "Y99998"}, type=END_OF_LIFE_PLAN)
    first = client.nrl_create(**own, type=CRISIS_PLAN)
    proxy.faults = ["response", None, "response"]
    second = client.nrl_create(**own, type=CRISIS_PLAN, superseding=[first])
    assert client.nrl_search(**own) == client.nrl_search(**own, types=[CRISIS_PLAN, END_OF_LIFE_PLAN]) == [second, other]
    for narrowed in ({"role": "producer"}, {"types": [CRISIS_PLAN]}, {"custodians": ["Y99999"]}):
        assert client.nrl_search(**own, **narrowed) == [second]
    client.fails("notFound", "nrl_create", **own, type=CRISIS_PLAN, superseding=[first])
    client.fails("forbidden", "nrl_delete", **own, id=other)
    client.fails("invalidArgument", "nrl_read", by="Y\r\nX: 1", id=other)
    edited = client.nrl_read(**own, id=second) | {"description": "Edited"}
    assert client.nrl_update(**own, resource=edited) == second and client.nrl_read(**own, id=second)["description"] == "Edited"
    proxy.faults = ["response", "response"]
    client.fails("outcomeUnknown", "nrl_update", **own, resource=edited)
    client.nrl_delete(**own, id=second)
    assert client.nrl_search(**own) == [other]
    with check("a create that was applied is not reported as refused"):
        proxy.faults = [("response", lambda: direct.nrl_delete(**own, id=direct.nrl_search(**own)[0]))]
        client.fails("outcomeUnknown", "nrl_create", **own, type=CRISIS_PLAN)


def test_the_warnings_of_eps(client):
    old, recent = prescriptions.Prescription(prescription()["id"], people.number()), prescription()
    assert client.order_warnings(prescription=recent, by="Y99999") == []
    assert "another organisation" in " ".join(client.cancel_warnings(prescription=recent, by="Y99998"))
    client.send(message=json.loads(re.sub(r'"2\d{3}-\d\d-\d\d', '"2001-01-01', json.dumps(old.order()))))
    assert "2001" in " ".join(client.release(id=old.id, by="FA001")[0]["warnings"])


def test_exceptions(clusters, connect):
    receiver = Receiver()
    cluster = eps_client.ready(clusters.serving(nodes=1, flags=["--fhir-subscription-hosts", receiver.address]))
    client, own = connect(cluster.nodes[0].fhir), {"by": "Y99999"}
    subscription = client.subscribe(**own, endpoint=receiver.url)
    assert subscription in client.fails("conflict", "subscribe", **own, endpoint=receiver.url).message
    assert "channel" in client.fails("refused", "subscribe", **own, endpoint="nowhere").message
    early, held, waiting = prescription(), prescription(nominatedPharmacy="FA001"), prescription(urgent=True)
    with check("a cancellation that overtakes its order is refused, and still cancels it"):
        assert client.fails("refused", "cancel", prescription=early, **own).output["serviceCode"] == "R-0008"
        assert client.order_warnings(prescription=early, **own) and client.track(id=early["id"])["status"] == "cancelled"
    with check("a freed prescription is tracked, listed and announced, and a stored request can be repeated"):
        client.order(prescription=held, **own)
        client.release(id=held["id"], by="FA001")
        assert client.fails("refused", "free", id=held["id"], by="FA001").output["serviceCode"] == "INVALID_STATE_TRANSITION"
        client.send(**client.free(id=held["id"], by="FA001", force=True))
        assert client.track(id=held["id"])["status"] == "to be dispensed"
        assert client.event(event=eventually("the event", lambda: events.received(receiver))[0]) == [held["id"], "stranded"]
    with check("all pages are read, and an acknowledged exception only on request"):
        client.order(prescription=waiting, **own)
        eventually("the list", lambda: len(client.exceptions(**own) or []) == 2)
        client.acknowledge(id=held["id"], kind="stranded", **own)
        assert [(each[:2], each[3:]) for each in client.exceptions(**own)] == [([waiting["id"], "not-nominated"], [True, False])]
        assert client.exceptions(kind="stranded", all=True, **own) == [[held["id"], "stranded", "freed", False, True]]
        client.fails("notFound", "acknowledge", id=early["id"], kind="stranded", **own)
    client.unsubscribe(id=subscription)
    client.fails("notFound", "unsubscribe", id=subscription)
    receiver.shutdown()
    receiver.server_close()


def test_signatures(clusters, connect, folder):
    cluster = harness.start(clusters)
    client, root = connect(cluster.nodes[0].fhir), signing.Authority.create(folder)
    middle = signing.Authority.create(folder, "middle", root)
    doctor = middle.issue()
    cluster.ok("settings", "set", "eps-authorities", root.certificate)
    text, files = "".join(path.read_text() for path in (middle.certificate, doctor.key, doctor.certificate)), folder / "all.pem"
    files.write_text(text)
    signer = {"key": files, "certificate": files, "by": "Y99999"}

    def order(change=lambda message: message):
        ordered = prescription(items=2, nominatedPharmacy="FS001")
        return ordered["id"], client.order_warnings(prescription=ordered, message=change(client.sign(prescription=ordered, **signer)))

    eventually("the setting", lambda: client.order_warnings(prescription=prescription(), by="Y99999"))
    with check("a signed order is released, and one that was changed afterwards is listed as failed"):
        (good, none), (bad, warnings) = order(), order(lambda message: json.loads(json.dumps(message).replace("28.5", "285")))
        assert not none and "signature" in warnings[0].lower()
        download = client.download(by="FS001")
        assert [(each["id"], each["warnings"]) for each in download["passed"]] == [(good, [])]
        [(failed, [cause])] = download["failed"]
        assert failed == bad and "signature" in cause.lower()
    with check("a ready-made order loses its old signature"):
        made = prescriptions.Prescription(prescription()["id"], people.number())
        client.send(message=client.sign(message=made.order(), **signer))
        assert len(client.release(id=made.id, by="FA001")) == 1
        client.fails("invalidArgument", "sign", message=made.cancel(), **signer)
    with check("files as Windows saves them"):
        files.write_text(text, encoding="utf-16", newline="\r\n")
        client.fails("invalidArgument", "sign", message=made.order(), **signer)
        files.write_text(text, encoding="utf-8-sig", newline="\r\n")
        assert order()[1] == []
    with check("SHA-1, if the server asks for it"):
        cluster.ok("settings", "set", "eps-signature-algorithm", "RS1")
        eventually("the setting", lambda: b"rsa-sha1" in base64.b64decode(
            client.sign(message=made.order(), **signer)["entry"][-1]["resource"]["signature"][0]["data"]))
        assert order()[1] == []
    with check("unusable files are named"):
        (folder / "cut.pem").write_text(text[:-200])
        for cause, wrong in (("belong", {"key": root.key}), ("in PEM", {"key": root.certificate}), ("cannot read", {"key": folder / "absent"}),
                             ("2048", {"key": root.issue("short", bits=1024).key}), ("damaged", {"certificate": folder / "cut.pem"})):
            assert cause in client.fails("invalidArgument", "sign", message=made.order(), **signer | wrong).message
