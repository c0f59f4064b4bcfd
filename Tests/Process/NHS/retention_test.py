"""Download queues, and the retention of receipts and prescriptions (docs/reference/nhs-retention.md)."""

import pytest
from Harness.calls import PATIENCE
from Harness.checks import check, sized
from Harness.cluster import BASES, LONG_BASES
from lib import prescriptions as rx
from lib import processes, summaries
from lib.backups import wait_archived
from NHS import eps_client as e
from NHS import harness, people, pointers
from NHS.clients import FHIR, NRL
from NHS.scr_client import SCR
from Recovery.holds_test import HELD, client, enable
from Recovery.support import Site, moment

SPENT = (400, "DUPLICATE_PRESCRIPTION_ID", "removed")


def until(what, condition):
    processes.wait_until(what, condition, PATIENCE, 0.2)


def start(clusters, base="fhir"):
    cluster = clusters.serving(nodes=1, flags=["--eps-base", base]).use_base(base)
    harness.wait_indexed(cluster)
    return cluster, client(cluster), FHIR(cluster.nodes[0])


def task(prescription):
    return f"Task/eps-{prescription.id.replace('+', '.')}"


def messages(fhir, prescription):
    return [step["valueReference"]["reference"] for step in fhir.get(task(prescription))["output"]]


def expire(fhir, *prescriptions):
    for each in prescriptions:
        fhir.put(fhir.get(task(each)) | {"executionPeriod": {"start": "2001-01-01", "end": "2001-06-01"}})


def is_erased(fhir, path):
    """Only the expunge marker is left."""
    return ["resource" in entry for entry in fhir.get(f"{path}/_history")["entry"]] == [False]


def keys(cluster, prefix):
    return [each["key"] for each in cluster.client(keyspace="fhir").get(prefix + b"/", PATIENCE, range_end=prefix + b"0").get("kvs", [])]


def failed(response):
    return [each["issue"][0]["diagnostics"].split(":")[0] for each in e.orders(response, "failedPrescriptions")]


@pytest.mark.parametrize("base", LONG_BASES)
def test_damaged_prescriptions_are_reported_in_turn_and_return_once_repaired(clusters, base):
    _, eps, fhir = start(clusters, base)
    code, request_id = e.pharmacy(), rx.new_id()
    broken, sound = [e.new(nominated=code) for _ in range(sized(27, 270))], e.new(nominated=code)
    eps.ok(*(each.order() for each in broken))
    order = fhir.get(messages(fhir, broken[0])[0])
    assert fhir.request("DELETE", f"Bundle/{order['id']}").status in (200, 204)
    originals = [fhir.get(task(each)) for each in broken[1:]]
    for original in originals:
        fhir.put({name: value for name, value in original.items() if name != "output"})
    eps.ok(sound.order())
    first = eps.send(rx.nominated_release(code), request_id).ok()
    assert rx.released(first.json) == [(sound.id, 1)] and failed(first) == [each.id for each in broken[:50]]
    assert eps.send(rx.nominated_release(code), request_id).text == first.text
    turns = range(len(broken) // 25 + 1)
    pages = [failed(eps.ok(rx.nominated_release(code))) for _ in turns]
    assert {len(page) for page in pages} == {25} and {name for page in pages for name in page} == {each.id for each in broken}
    with check("a deferral changes neither the Task nor a search"):
        assert fhir.versions(task(broken[0])) == 1
        for token in (f"urn:spine:eps:nominated%7C{code}", "urn:spine:eps:nominated%7C", code):
            assert fhir.get(f"Task?identifier={token}&_summary=count")["total"] == len(broken)
    fhir.put(originals[-1])
    assert eps.download(code) == [(broken[-1].id, 1)]
    fhir.put(order)
    assert [found for _ in turns for found in eps.download(code)] == [(broken[0].id, 1)]


def test_empty_downloads_and_receipts_leave_the_disk(clusters):
    cluster, eps, _ = start(clusters)
    code, number, scr, records = e.pharmacy(), people.number(), SCR(cluster.nodes[0]), cluster.client(keyspace="fhir")
    polls = sized(140, 3000)
    assert not any(eps.download(code) for _ in range(polls))
    notes = keys(cluster, b"$recent")
    assert not keys(cluster, b"$request") and len(notes) <= 128 and sum(len(records.versions(key)) for key in notes) == polls
    prescription, request_id = e.new(nominated=code), rx.new_id()
    eps.ok(prescription.order())
    assert rx.released(eps.send(rx.nominated_release(code), request_id).ok().json)
    NRL(cluster.nodes[0], "producer", pointers.OURS).add(pointers.pointer(number))
    scr.upload(first := summaries.upload(number), {"X-Request-ID": rx.new_id()}).ok(201)
    second, receipts = scr.add(number, summaries.id_of(first)), keys(cluster, b"$request")
    assert len(receipts) >= 5
    cluster.ok("put", "$removing/0", "damaged", "--keyspace", "fhir")
    cluster.ok("settings", "set", "receipt-retention", "1s")
    until("the removal", lambda: len(keys(cluster, b"$request")) == 2 and not keys(cluster, b"$recent") and not keys(cluster, b"$removing"))
    assert "damaged retention batch" in cluster.nodes[0].log_tail(5000)
    for key in {*notes, *receipts} - set(keys(cluster, b"$request")):
        marker, = records.versions(key)
        assert marker < 0
    scr.upload(summaries.upload(number, second, summaries.id_of(first))).error(400, summaries.id_of(first))
    assert rx.released(eps.send(rx.nominated_release(code), request_id).ok().json) == [] and eps.statuses(prescription.id) == "0002"


@pytest.mark.parametrize("base", BASES)
def test_only_finished_prescriptions_are_removed_and_their_ids_stay_spent(clusters, base):
    cluster, eps, fhir = start(clusters, base)
    claimed, cancelled, valid, held, unclaimed, *unused = (e.new() for _ in range(sized(7, 300)))
    eps.ok(*(each.order() for each in (claimed, cancelled, valid, held, unclaimed, *unused)), cancelled.cancel(), held.release("FA001"))
    for each in (claimed, valid, unclaimed):
        eps.ok(each.release("FA001"), each.dispense("FA001"))
    eps.ok(claimed.claim("FA001"), valid.claim("FA001"))
    expire(fhir, held, unclaimed, *(finished := [claimed, cancelled, *unused]))
    paths = [path for each in finished for path in (task(each), *messages(fhir, each))]
    cluster.ok("settings", "set", "eps-retention", "1s")
    for path in paths:
        until(f"the erasure of {path}", lambda path=path: is_erased(fhir, path))
    assert [eps.statuses(each.id) for each in (valid, held, unclaimed)] == ["0008", "0002", "0006"]
    assert fhir.get("Bundle?_summary=count")["total"] == 4 + 2 + 3
    for each in finished[:4]:
        eps.send(each.order()).error(*SPENT)
        eps.send(rx.Prescription(each.id, people.number()).order()).error(*SPENT)
        eps.send(each.release("FA002")).error(400, "RESOURCE_NOT_FOUND")


@pytest.mark.full
def test_removal_respects_holds_and_recovery(clusters):
    site, (cluster, eps, fhir) = Site(clusters), start(clusters)
    repository, empty = enable(site, cluster), moment()
    used, *unused = (e.new() for _ in range(sized(8, 80)))
    eps.ok(*(each.order() for each in (used, *unused)))
    expire(fhir, *unused[1:])
    waiting = moment()
    eps.ok(used.release("FA001"), used.dispense("FA001"), used.claim("FA001"), unused[0].cancel())
    assert e.outcome(eps.send(unused[1].cancel())) == (400, "R-0005")
    expire(fhir, used)
    finished, archive = moment(), ["--repository", repository, *site.identity]
    with check("a retention hold keeps the versions"):
        cluster.ok("retention", "hold", "set", "inquiry", "--for", "1h", "--keyspace", "fhir")
        cluster.ok("settings", "set", "eps-retention", "1s")
        until("the deletion", lambda: fhir.request("GET", task(used)).status == 410)
        eps.send(used.order()).error(*SPENT)
        wait_archived(site.ctl, cluster, PATIENCE)
        expire(fhir, unused[0])
        until("a later pass", lambda: fhir.get("Task?_summary=count")["total"] == 0)
        assert fhir.versions(task(used)) == 6
        cluster.ok("retention", "hold", "release", "inquiry", "--keyspace", "fhir")
        until("the erasure", lambda: not keys(cluster, b"$removing"))
        assert is_erased(fhir, task(used))
    end = moment()
    wait_archived(site.ctl, cluster, PATIENCE)
    with check("it is no attack, and a revert leaves it alone"):
        timeline = site.ctl.json("backup", "timeline", *archive)
        assert timeline["outliers"] == [] and "removed by retention" in str(timeline) and "expunged" not in str(timeline)
        assert not cluster.json("backup", "revert", *site.identity, "--from", finished, "--to", end).get("holds")
        assert fhir.get("Task?_summary=count")["total"] == 0
    with site.restored(repository, "--to-time", waiting) as restored:
        client(restored).send(used.release("FA002")).error(*HELD)
        assert "erasure" not in {each["reason"] for each in restored.json("backup", "holds", "list")["counts"]}
        with check("a recovery hold keeps a prescription that looks finished"):
            restored.ok("settings", "set", "eps-retention", "1s")
            restored.ok("backup", "release")
            other = FHIR(restored.nodes[0])
            until("the removal", lambda: all(is_erased(other, task(each)) for each in unused[2:]))
            assert other.get(task(unused[1]))
    for time, refusal in sized([], [(empty, HELD), (end, SPENT)]):
        with site.restored(repository, "--to-time", time) as restored:
            client(restored).send(used.order()).error(*refusal)
            words = ["backup", "replay", *archive, "--after", time]
            plan = site.ctl.json(*words, "--dry-run")
            assert restored.json(*words, "--until", plan["until"], "--plan", plan["plan"], "--out", site.path("review"))["review"] == 0
            client(restored).send(used.order()).error(*SPENT[:2])
