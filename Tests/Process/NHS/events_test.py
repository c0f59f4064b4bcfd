"""PDS change events, with a receiver on loopback (docs/reference/pds.md). SubscriptionTopicTests has an outage of an hour."""

import json
import uuid

import pytest
from FHIR.subscriptions_test import Receiver
from Harness.checks import check
from lib import backups, processes
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from NHS import events, harness
from NHS import people as p
from NHS.clients import FHIR, PDS
from NHS.events import CHANGE, DEATH, GP, NUMBER, SUBSCRIBER, Subscriber, of_patient, received, subscription

SECONDS = 60
DIED = "2020-03-04T05:06:07+00:00"


@pytest.fixture(scope="module", autouse=True)
def conforming_responses():
    """Replaces the checks of conftest.py, which has no published description of this API."""


@pytest.fixture(scope="module")
def shared_receiver():
    made = Receiver()
    yield made
    made.shutdown()
    made.server_close()


@pytest.fixture
def receiver(shared_receiver):
    shared_receiver.requests.clear()
    shared_receiver.status = 200
    return shared_receiver


def allowing(receiver):
    return ["--fhir-subscription-hosts", receiver.address]


@pytest.fixture(scope="module")
def open_cluster(module_clusters, shared_receiver):
    cluster = module_clusters.serving(nodes=1, flags=allowing(shared_receiver))
    harness.wait_indexed(cluster)
    return cluster


@pytest.fixture
def node(open_cluster):
    yield open_cluster.nodes[0]
    subscriber = Subscriber(open_cluster.nodes[0])
    for name in subscriber.ids():
        assert subscriber.request("DELETE", name) == (204, None)


def catch_up(fhir, receiver, path=""):
    """Waits for the events of all earlier changes, by those of a new patient. Returns them."""
    last = fhir.put(p.patient(deceasedDateTime=DIED))
    processes.wait_until("the last event", lambda: any(
        kind == DEATH for _, kind in of_patient(received(receiver, path), last)), SECONDS)
    return [event for event in received(receiver, path) if event["subject"] != last]


def assert_complete(fhir, found, numbers):
    assert {event["subject"] for event in found} == set(numbers)
    for number in numbers:
        assert of_patient(found, number) == events.expected(fhir.get(f"Patient/{number}/_history?_count=1000")["entry"])


def metric(cluster, node, name):
    lines = cluster.get(f"{node.client}/metrics", 10).decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"spine_fhir_{name} "))


def test_every_way_of_writing_gives_events(node, fhir, receiver, spinectl, folder):
    subscriber, pds = Subscriber(node), PDS(node)
    fhir.put(p.patient())
    subscriber.subscribe(receiver.url, header=["Authorization: Bearer secret"])
    subscriber.subscribe(receiver.url + "/deaths", [DEATH], payload="application/json")
    number = fhir.put(p.full_patient())
    with check("an event names the patient and PDS's ETag, and no details"):
        updated = pds.update(number, [p.replace("/generalPractitioner/0", p.practice("Y23456") | {"id": "g1"})]).ok()
        event = catch_up(fhir, receiver)[-1]
        assert event == {
            "specversion": "1.0", "id": str(uuid.UUID(event["id"], version=4)), "source": "uk.nhs.personal-demographics-service",
            "type": GP, "time": fhir.get(f"Patient/{number}")["meta"]["lastUpdated"], "subject": number,
            "dataref": f"{pds.base}/Patient/{number}", "versionid": updated.headers["etag"]}
        method, _, headers, *_ = next(request for request in receiver.requests if request[1] == "/in")
        assert (method, headers["Content-Type"], headers["Authorization"]) == (
            "POST", "application/cloudevents+json; charset=utf-8", "Bearer secret")
    with check("PDS, /fhir, a transaction, an import and a deletion each give the events that the history calls for"):
        spinectl.ok("pds", "block", "add", "9995000000-9995000099", "--url", node.fhir)
        created, before = pds.create(p.registration()).ok(201).json["id"], fhir.get(f"Patient/{number}")
        pds.update(number, [p.add("/deceasedDateTime", DIED), p.add("/extension/-", p.death_notice())]).ok()
        fhir.put(before)
        bundled, imported = [p.full_patient(), p.patient(deceasedDateTime=DIED)], [p.full_patient(), p.patient()]
        assert fhir.request("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": [
            {"resource": patient, "request": {"method": "PUT", "url": f"Patient/{patient['id']}"}} for patient in bundled]}).status == 200
        (folder / "Patient.ndjson").write_text("".join(json.dumps(patient) + "\n" for patient in imported))
        spinectl.ok("fhir", "import", "--url", node.fhir, folder / "Patient.ndjson")
        fhir.put(p.patient(id="no-nhs-number"))
        fhir.change(created, link=p.replaced_by(number))
        assert fhir.request("DELETE", f"Patient/{bundled[0]['id']}").status == 204
        found = catch_up(fhir, receiver)
        numbers = {number, created, *(patient["id"] for patient in bundled + imported)}
        (marker,) = {event["subject"] for event in found} - numbers
        assert_complete(fhir, found, [*numbers, marker])
        assert [kind for _, kind in of_patient(found, number)] == [CHANGE, GP, CHANGE, GP, CHANGE, DEATH, CHANGE, DEATH]
        assert [kind for _, kind in of_patient(found, created)] == [CHANGE, CHANGE, NUMBER]
    with check("a subscription to one type gets the same events of that type"):
        deaths = [event for event in found if event["type"] == DEATH]
        assert catch_up(fhir, receiver, "/deaths")[:-1] == deaths
    with check("an expunge is a record change"):
        erased = imported[0]["id"]
        assert fhir.request("POST", f"Patient/{erased}/$expunge", {"resourceType": "Parameters"}).status == 200
        assert [kind for _, kind in of_patient(catch_up(fhir, receiver), erased)] == [CHANGE, GP, CHANGE]


def test_events_reveal_no_more_than_pds(node, fhir, receiver):
    Subscriber(node).subscribe(receiver.url)
    moved_and_died = {"generalPractitioner": [p.practice("Y34567")], "deceasedDateTime": DIED}
    kinds = {"R": [CHANGE, CHANGE, DEATH], "V": [CHANGE, CHANGE], "REDACTED": [CHANGE, NUMBER]}
    numbers = {code: fhir.put(p.full_patient(meta=p.security(code))) for code in kinds}
    for number in numbers.values():
        fhir.change(number, **moved_and_died)
    found = catch_up(fhir, receiver)
    assert {code: [kind for _, kind in of_patient(found, number)] for code, number in numbers.items()} == kinds
    with check("lifting a mark announces what it hid"):
        for number in numbers.values():
            fhir.change(number, meta=p.security("U"))
        found = catch_up(fhir, receiver)
        assert {code: [kind for _, kind in of_patient(found, number)[len(kinds[code]):]] for code, number in numbers.items()} == {
            "R": [CHANGE, GP], "V": [CHANGE, GP, DEATH], "REDACTED": [CHANGE, GP, DEATH, NUMBER]}
    with check("a restriction applies to the events that are pending"):
        receiver.status = 503
        number = fhir.put(p.full_patient())
        fhir.change(number, meta=p.security("R"))
        receiver.status = 200
        assert [kind for _, kind in of_patient(catch_up(fhir, receiver), number)] == [CHANGE, CHANGE]


def test_a_subscriber_that_is_behind_shows_and_can_move_its_endpoint(open_cluster, node, fhir, receiver):
    subscriber = Subscriber(node)
    name = subscriber.subscribe(receiver.url + "/old", header=["X-Key: secret"])
    receiver.status = 500
    number = fhir.put(p.full_patient())
    processes.wait_until("the error", lambda: subscriber.read(name)["status"] == "error", SECONDS)
    shown = subscriber.read(name)
    assert "status 500" in shown["error"] and shown["channel"]["header"] == ["X-Key: ********"]
    assert metric(open_cluster, node, "subscriptions_failing") == 1 and metric(open_cluster, node, "subscription_lag_seconds") > 0
    assert subscriber.request("PUT", name, shown | {"status": "requested"}) == (204, None)
    assert subscriber.request("PUT", name, subscription(receiver.url)) == (204, None)
    processes.wait_until("an attempt at the new endpoint", lambda: receiver.requests[-1][1] == "/in", SECONDS)
    receiver.status = 200
    assert_complete(fhir, catch_up(fhir, receiver), [number])
    assert {headers["X-Key"] for _, target, headers, *_ in receiver.requests if target == "/in/old"} == {"secret"}
    assert len({json.loads(body)["id"] for *_, body, status in receiver.requests if status == 500}) == 1
    processes.wait_until("no lag", lambda: metric(open_cluster, node, "subscription_lag_seconds") == 0, SECONDS)


def test_a_repeated_event_has_the_marks_of_the_time_of_sending(node, fhir, receiver):
    def attempts():
        return [json.loads(body) for *_, body, _ in list(receiver.requests)]

    Subscriber(node).subscribe(receiver.url)
    receiver.status = 500
    target, source = fhir.put(p.patient()), fhir.put(p.patient())
    processes.wait_until("the first attempt", attempts, SECONDS)
    pair = f"source-patient=Patient/{source}&target-patient=Patient/{target}"
    assert fhir.request("POST", f"Patient/$merge?{pair}").status == 200
    PDS(node).update(target, [p.add("/contact/-", p.contact())]).ok()
    assert fhir.request("POST", f"Patient/$unmerge?{pair}").status == 200
    receiver.status = 200
    first, repeated = attempts()[0], catch_up(fhir, receiver)[0]
    assert first["subject"] == target and "marks" not in first
    assert "merge-review" in repeated["marks"].split(",") and "wrongly merged" in repeated["warning"]
    assert events.unmarked(repeated) == first


def test_a_filter_follows_the_practice_that_a_read_shows(open_cluster, node, receiver):
    fhir, old, new, last = FHIR(node), "A11111", "A22222", "A33333"

    def subscribe(path, codes):
        body = subscription(f"{receiver.url}/{path}") | {"criteria": f"eventType={CHANGE},{GP} AND generalpractitioner={codes}"}
        return Subscriber(node).request("POST", body=body)[0]

    def told(**elements):
        """What each practice has heard since the last call, after a change of the patient."""
        if elements:
            fhir.change(number, **elements)
        marker = fhir.put(p.patient(generalPractitioner=[p.practice(last)]))
        processes.wait_until("the marker", lambda: all(len(of_patient(received(receiver, f"/{code}"), marker)) == 2 for code in (old, new)), SECONDS)
        heard = [[kind for _, kind in of_patient(received(receiver, f"/{code}"), number)] for code in (old, new)]
        receiver.requests.clear()
        return heard

    assert [subscribe(*each) for each in ((old, f"{old},{last}"), (new, f"{new},{last}"), (old, old), (old, "'A44444'"))] == [201, 201, 409, 201]
    number = fhir.put(p.patient(generalPractitioner=[p.practice(old)]))
    assert told() == [[CHANGE, GP], []]
    assert told(generalPractitioner=[p.practice(new)]) == [[CHANGE, GP], [CHANGE, GP]]
    assert told(gender="male") == [[], [CHANGE]]
    with check("a restriction reaches only the practice that was shown"):
        assert told(generalPractitioner=[p.practice(old)], meta=p.security("R")) == [[], [CHANGE]]
        assert told(generalPractitioner=[p.practice(new)]) == [[], []]
        assert told(meta={"versionId": fhir.get(f"Patient/{number}")["meta"]["versionId"]}) == [[], [CHANGE, GP]]
    with check("so does one from a merged record"):
        fhir.put(p.patient(meta=p.security("R"), link=p.replaced_by(number), generalPractitioner=[p.practice(old)]))
        assert told() == [[], [CHANGE]]
        assert told(generalPractitioner=[p.practice(old)]) == [[], []]
        assert told(meta=p.security("R")) == [[], []]
    with check("a practice that is behind learns that a patient left before a restriction"):
        number = fhir.put(p.patient(generalPractitioner=[p.practice(old)]))
        told()
        receiver.status = 500
        fhir.put(p.patient(generalPractitioner=[p.practice(last)]))
        fhir.change(number, generalPractitioner=[p.practice(new)])
        fhir.change(number, meta=p.security("R"))
        receiver.status = 200
        assert told() == [[CHANGE], [CHANGE]]
    with check("it also learns of a merged record's restriction, and the next practice does not"):
        number = fhir.put(p.patient(generalPractitioner=[p.practice(old)]))
        told()
        receiver.status = 500
        fhir.put(p.patient(generalPractitioner=[p.practice(last)]))
        fhir.put(p.patient(meta=p.security("R"), link=p.replaced_by(number)))
        fhir.change(number, generalPractitioner=[p.practice(new)])
        receiver.status = 200
        assert told() == [[CHANGE], []]


def test_bad_requests_name_their_cause_and_store_nothing(node, receiver):
    subscriber, good = Subscriber(node), subscription(receiver.url)
    unlisted = Receiver()
    for body, field, cause in (
            ([], "body", "Subscription"), (good | {"hydration": {"enabled": True}}, "body", "hydration"),
            (good | {"resourceType": "Patient"}, "resourceType", "Subscription"), (good | {"status": "active"}, "status", "requested"),
            (good | {"id": "mine"}, "id", "left out"), (good | {"end": "soon"}, "end", "instant"),
            ({name: value for name, value in good.items() if name != "reason"}, "reason", "Missing"),
            (good | {"criteria": "Patient?gender=male"}, "criteria", "eventType="), (good | {"criteria": "eventType="}, "criteria", DEATH),
            (good | {"criteria": f"eventType={GP} AND changed_gp=True"}, "criteria", "Filters"),
            (good | {"criteria": f"eventType={GP} AND generalpractitioner="}, "criteria", "ODS-CODE"),
            (subscription(receiver.url, type="message"), "channel", "rest-hook"),
            (subscription(receiver.url, payload="application/fhir+json"), "channel", "cloudevents"),
            (subscription(receiver.url, header=["A: b\r\nC: d"]), "channel", "printable"),
            (subscription("mesh://BOX?workflow_id=A"), "channel", "http or https"),
            (subscription(unlisted.url), "channel", "--fhir-subscription-hosts")):
        status, answer = subscriber.request("POST", body=body)
        assert status == 400 and cause in answer["validationErrors"].get(field, ""), (body, answer)
    unlisted.shutdown()
    unlisted.server_close()
    missing = str(uuid.uuid4())
    for request, wanted, cause in (
            (("POST", "", b"{"), 400, "not JSON"), (("POST", "", good, {"Content-Type": "text/plain"}), 400, "Content-Type"),
            (("GET", "?continue_from=x"), 400, "continue_from"), (("GET", "a_b"), 400, "subscription ID"), (("PATCH", missing, good), 404, "operations"),
            (("GET", missing), 404, missing), (("PUT", missing, good), 404, missing), (("DELETE", missing), 404, missing)):
        status, answer = subscriber.request(*request)
        assert status == wanted and cause in answer["errors"], (request, answer)
    assert subscriber.ids() == []
    with check("of concurrent equal requests one creates a subscription, and the others name it"):
        answers = sorted(harness.together([lambda: subscriber.request("POST", body=good | {"reason": ""})] * 4), key=lambda answer: answer[0])
        (name,) = subscriber.ids()
        assert answers[0] == (201, {"id": name}) and all(status == 409 and name in body["errors"] for status, body in answers[1:]), answers
        assert subscriber.read(name) | {"status": "requested"} == good | {"id": name, "reason": ""}
    with check("a subscriber may have 20 subscriptions"):
        names = [name, *(subscriber.subscribe(f"{receiver.url}/{index}") for index in range(19))]
        status, answer = subscriber.request("POST", body=subscription(receiver.url + "/more"))
        assert status == 400 and "at most 20" in answer["errors"] and subscriber.ids() == names


def test_no_route_stores_an_unknown_filter(clusters, receiver):
    cluster = clusters.serving(nodes=1, flags=allowing(receiver))
    harness.wait_indexed(cluster)
    subscriber, fhir = Subscriber(cluster.nodes[0]), FHIR(cluster.nodes[0])
    stored = fhir.get(f"Subscription/{subscriber.subscribe(receiver.url)}")
    for rest, cause in ((" AND generalpractitioner=", "Filters"), (" ", "Filters")):
        criteria = {"criteria": f"eventType={GP}{rest}"}
        status, answer = subscriber.request("POST", body=subscription(receiver.url + "/other") | criteria)
        assert status == 400 and cause in str(answer)
        assert fhir.request("POST", "Subscription", stored | criteria).status == 422


def test_rights_ownership_and_audit(clusters, receiver):
    cluster = clusters.serving(SecuredCluster, tls=False, nodes=1, flags=allowing(receiver))
    node = cluster.nodes[0]
    harness.wait_indexed(cluster, cluster.fhir_token())
    Spinectl(cluster.binaries).ok("role", "add", SUBSCRIBER, *cluster.connection)
    cluster.enable_access_control({"registry": [SUBSCRIBER]}, limits=False, two_person=False)

    def root(*words):
        return cluster.ctl("root").ok(*words, *cluster.connection).stdout

    fhir, token = FHIR(node, cluster.fhir_token()), cluster.fhir_token(SUBSCRIBER, "screening")
    user, application = Subscriber(node, cluster.login("registry")), Subscriber(node, token)
    own, other = user.subscribe(receiver.url + "/user"), application.subscribe(receiver.url)
    number = fhir.put(p.full_patient())
    with check("subscribing needs the right, which allows nothing else"):
        for credentials, wanted in ((None, 401), (cluster.fhir_token("spine/pds.worker"), 403), (fhir.token, 403)):
            for request in (("POST", "", subscription(receiver.url + "/no")), ("GET",), ("DELETE", own)):
                assert Subscriber(node, credentials).request(*request)[0] == wanted
        assert PDS(node, token).read(number).status == 401 and FHIR(node, token).request("GET", f"Patient/{number}").status == 403
    with check("a subscriber sees and changes only its own subscriptions"):
        assert (user.ids(), application.ids()) == ([own], [other])
        for request in (("GET", other), ("PUT", other, subscription(receiver.url + "/no")), ("DELETE", other)):
            assert user.request(*request)[0] == 404
    with check("/fhir gives no events to a caller without the right"):
        refused = fhir.request("PUT", "Subscription/plain", subscription(receiver.url + "/no") | {"id": "plain"})
        assert refused.status == 403 and SUBSCRIBER.encode() in refused.body, refused
        fhir.put(subscription(receiver.url + "/no", payload="application/json") | {"id": "plain", "criteria": "Basic"})
        fhir.put(subscription(receiver.url + "/no") | {"id": "plain", "status": "error"})
        processes.wait_until("the refusal", lambda: SUBSCRIBER in fhir.get("Subscription/plain").get("error", ""), SECONDS)
    with check("each delivery is audited under the patient, also that of a deletion"):
        assert fhir.request("DELETE", f"Patient/{number}").status == 204
        assert len(of_patient(catch_up(fhir, receiver), number)) == 3
        processes.wait_until("three audit entries", lambda: root(
            "audit", "search", "--actor", "jwt:screening", "--patient", number).count("FHIR/notification") == 3, SECONDS, 0.2)
    with check("a user who loses the role gets no events until it is granted again"):
        catch_up(fhir, receiver, "/user")
        root("user", "revoke-role", "registry", SUBSCRIBER)
        later = fhir.put(p.patient())
        processes.wait_until("the error", lambda: SUBSCRIBER in fhir.get(f"Subscription/{own}").get("error", ""), SECONDS)
        assert of_patient(catch_up(fhir, receiver), later) and not of_patient(received(receiver, "/user"), later)
        root("user", "grant-role", "registry", SUBSCRIBER)
        assert of_patient(catch_up(fhir, receiver, "/user"), later)
    with check("an administrator ends a token's subscription at /fhir"):
        assert fhir.request("DELETE", f"Subscription/{other}").status == 204
        last = fhir.put(p.patient())
        assert of_patient(catch_up(fhir, receiver, "/user"), last) and not of_patient(received(receiver), last)
        assert application.ids() == [] and not received(receiver, "/no")


@pytest.mark.full
def test_events_survive_killed_leaders_in_another_base(clusters, receiver):
    base = "fhir-pds"
    cluster = clusters.serving(flags=[*allowing(receiver), "--pds-base", base])
    storage = cluster.add_storage(cluster.nodes[0].zone)
    cluster.ok("keyspace", "create", base)

    def replicas():
        return {replica["name"] for row in cluster.json("keyspace", "list") if row["name"] == base for replica in row["replicas"]}

    # It has no replica of the base, and so forwards every request.
    entry = next(node for node in [storage, *cluster.nodes] if node.name not in replicas())
    fhir, subscriber = FHIR(entry), Subscriber(entry)
    fhir.base = entry.fhir.removesuffix("fhir") + base
    processes.wait_until("the base", lambda: fhir.request("GET", "Patient?family=x").status == 200, SECONDS)
    name, patients = subscriber.subscribe(receiver.url), [p.full_patient() for _ in range(4)]

    def write(patient):
        """Only an update that names the version removes a death."""
        path = f"Patient/{patient['id']}"
        read = fhir.request("GET", path)
        meta = {"meta": patient.get("meta", {}) | {"versionId": json.loads(read.body)["meta"]["versionId"]}} if read.status == 200 else {}
        return read.status in (200, 404) and fhir.request("PUT", path, patient | meta).status in (200, 201)

    def write_round(turn):
        for index, patient in enumerate(patients):
            changed = patient | {"generalPractitioner": [p.practice(f"Y1000{(turn + index) // 2}")]} | (
                {"deceasedDateTime": DIED} if (turn + index) % 3 == 1 else {})
            processes.wait_until("a write", lambda c=changed: write(c), SECONDS)

    for turn in range(12):
        receiver.status = 503 if turn in (2, 3, 4) else 200
        write_round(turn)
        if turn in (3, 8):
            leader = cluster.leader(base)
            cluster.kill([leader])
        if turn in (5, 10):
            cluster.serve([leader])
    assert_complete(fhir, catch_up(fhir, receiver), [patient["id"] for patient in patients])
    assert {json.loads(request[3])["id"] for request in receiver.requests} == {event["id"] for event in received(receiver)}
    assert subscriber.request("DELETE", name) == (204, None) and subscriber.ids() == []


@pytest.mark.full
def test_a_revert_gives_events_and_a_restore_resumes_them(clusters, receiver, spinectl, folder):
    cluster = clusters.serving(nodes=1, flags=allowing(receiver))
    harness.wait_indexed(cluster)
    fhir, subscriber = FHIR(cluster.nodes[0]), Subscriber(cluster.nodes[0])
    repository, identity = folder / "repository", folder / "identity.txt"
    signer = cluster.json("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity),
                          "--archive-interval", "1s")["signer"]
    subscriber.subscribe(receiver.url)
    dropped, number = subscriber.subscribe(receiver.url + "/dropped"), fhir.put(p.full_patient())
    backups.wait_archived(spinectl, cluster)
    with check("reverting a forged death gives a second death notification"):
        start = backups.now()
        fhir.change(number, deceasedDateTime=DIED)
        assert subscriber.request("DELETE", dropped) == (204, None)
        end = backups.now()
        backups.wait_archived(spinectl, cluster)
        cluster.ok("backup", "revert", "--repository", repository, "--signer", signer, "--identity", identity, "--from", start, "--to", end,
                   "--no-holds")
        found = catch_up(fhir, receiver)
        assert_complete(fhir, found, [number])
        assert [kind for _, kind in of_patient(found, number)] == [CHANGE, GP, CHANGE, DEATH, CHANGE, DEATH]
    with check("a subscription that a revert brings back gets the revert's events"):
        assert [kind for _, kind in of_patient(catch_up(fhir, receiver, "/dropped"), number)][-2:] == [CHANGE, DEATH]
        assert subscriber.read(dropped)["status"] == "active"
        assert subscriber.request("DELETE", dropped) == (204, None)
    with check("a restored cluster sends the pending events once it is released, with the same IDs"):
        # Events go out in order, so an earlier one that is refused would hold this one back.
        catch_up(fhir, receiver)
        receiver.status = 503
        pending = fhir.put(p.full_patient())
        processes.wait_until("an attempt", lambda: pending.encode() in receiver.requests[-1][3], SECONDS)
        attempt = json.loads(receiver.requests[-1][3])
        cluster.ok("backup", "create", folder / "backup")
        cluster.kill()
        receiver.status = 200
        restored = clusters.serving(nodes=1, flags=allowing(receiver))
        restored.ok("backup", "restore", folder / "backup")
        harness.wait_indexed(restored)
        fhir = FHIR(restored.nodes[0])
        fhir.change(pending, deceasedDateTime=DIED)
        assert not of_patient(received(receiver), pending)
        restored.ok("backup", "release")
        found = [event for event in catch_up(fhir, receiver) if event["subject"] == pending]
        assert_complete(fhir, found, [pending])
        assert found[0] == attempt
