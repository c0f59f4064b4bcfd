"""SpineFHIR on real servers: its calls, lost requests and responses, credentials, and the loss of the leader."""

import itertools
import json
import ssl
import subprocess
import uuid

import pytest
from Clients.fhir_client_support import Driver, Proxy, closed_port, program
from Harness.checks import check
from Harness.cluster import LONG_BASES
from lib import prescriptions, processes, signing
from lib.fhir import Server
from lib.secured import SecuredCluster, write_secret
from NHS import harness, people

AWKWARD = "a+b &c=d#e?%41,f|g$h\\i é"
ROLES = ["spine/pds.worker", "spine/eps.prescriber:Y99999", "spine/eps.dispenser:FA001", "spine/eps.tracker", "spine/scr.writer",
         "spine/nrl.producer:Y99999", "spine/nrl.consumer:Y99999"]
ADA = {"resourceType": "Patient", "id": "9990000026", "birthDate": "1984-01-31",
       "name": [{"use": "usual", "family": "Smith", "given": ["Ada"]}]}
serials = itertools.count(1)


@pytest.fixture(scope="module", params=LONG_BASES)
def node(module_clusters, request):
    cluster = harness.start(module_clusters)
    return cluster.use_base(request.param).nodes[0]


@pytest.fixture
def connect(binaries, folder):
    made = []

    def start(*urls, **settings):
        made.append(Driver(program(binaries, folder, "fhirdriver")))
        made[-1].connect(urls=urls, **settings)
        return made[-1]

    yield start
    for driver in made:
        driver.end()


@pytest.fixture
def proxy(node):
    made = Proxy(node)
    yield made
    made.end()


@pytest.fixture
def client(connect, proxy):
    return connect(proxy.url)


@pytest.fixture
def direct(connect, node):
    """Another writer, which loses nothing."""
    return connect(node.fhir)


def patient(family="Okafor", **elements):
    return {"resourceType": "Patient", "name": [{"family": family}]} | elements


def changed(written, family):
    """The arguments of an update."""
    return {"resource": written["resource"] | {"name": [{"family": family}]}, "version": written["version"]}


def named(written):
    return {"type": "Patient", "id": written["id"]}


def rename(family):
    return [people.replace("/name/0/family", family)]


def versions(node, written):
    return len(json.loads(Server(node.fhir).get(f"Patient/{written['id']}/_history").body)["entry"])


def test_interactions_and_their_errors(client):
    first = client.create(resource=patient())
    assert first["created"] and client.read(**named(first)) == {"resource": first["resource"], "version": first["version"]}
    second = client.update(**changed(first, "Second"))
    assert not second["created"] and not second["inferred"]
    assert client.fails("conflict", "update", **changed(first, "Stale")).output["status"] == 412
    client.fails("conflict", "patch", **named(first), patch=[people.test("/name/0/family", "Okafor")])
    third = client.patch(**named(first), patch=rename("Third"), version=second["version"])
    assert third["resource"]["name"] == [{"family": "Third"}]
    assert client.read(**named(first), version=first["version"])["resource"] == first["resource"]
    client.fails("conflict", "delete", **named(first), version=second["version"])
    client.delete(**named(first), version=third["version"])
    client.fails("gone", "read", **named(first))
    client.fails("notFound", "read", type="Patient", id="absent")
    assert client.fails("refused", "create", resource=patient(birthDate="31/01/1984")).output["expressions"] == ["Patient.birthDate"]
    assert "nosuchthing" in client.fails("refused", "matches", type="Patient", query={"nosuchthing": "1"}).message
    client.close()
    client.fails("cancelled", "create", resource=patient())


def test_decimals_stay_as_written(client):
    for number in ("1.50", "0.000100", "1234567890123456789012.10", "1.0e-7"):
        created = client.raw('{"call": "create", "resource": {"resourceType": "Observation", "status": "final", '
                             '"code": {"text": "x"}, "valueQuantity": {"value": ' + number + "}}}")
        client.read(type="Observation", id=created["id"])
        assert f'"value":{number}}}' in client.line


def test_text_stays_text(client, proxy):
    def identifier(value):
        return {"identifier": {"system": "urn:test:a,b", "code": value}}

    def create(value):
        return client.create(resource=patient(value, identifier=[{"system": "urn:test:a,b", "value": value}]), criteria=identifier(value))

    made = {value: create(value) for value in (AWKWARD, "left", "right", "left,right", "x\r\nX-Other: 1")}
    for value, written in made.items():
        assert written["created"] and create(value)["id"] == written["id"]
        for query in (identifier(value), {"family:exact": value}):
            assert client.matches(type="Patient", query=query) == [written["resource"]], query
    assert len(client.matches(type="Patient", query={"family:exact": ["left", "right"]})) == 2

    proxy.seen.clear()
    for bad in ("", "..", "_history", "$everything", "a/b", "a?b", "a\r\n"):
        client.fails("invalidArgument", "read", type="Patient", id=bad)
        client.fails("invalidArgument", "delete", type="Patient", id="a", version=bad)
        client.fails("invalidArgument", "matches", type=bad)
        client.fails("invalidArgument", "pds_read", id=bad)
    client.fails("invalidArgument", "create", resource=patient(), criteria={})
    client.fails("invalidArgument", "put", resource={"id": "a"})
    assert not proxy.seen


def test_pages_are_fetched_from_the_configured_endpoint(client, proxy, direct):
    doctor = direct.create(resource={"resourceType": "Practitioner"})
    made = [direct.create(resource=patient("Paged", generalPractitioner=[{"reference": f"Practitioner/{doctor['id']}"}]))["id"]
            for _ in range(5)]
    client.search(type="Patient", query={"family": "Paged", "_count": "2", "_include": "Patient:general-practitioner"})
    pages = list(iter(client.next, None))
    assert sorted(match["id"] for page in pages for match in page["matches"]) == sorted(made)
    assert [page["included"] for page in pages] == [[doctor["resource"]]] * 3
    assert len(proxy.seen) == 3, "a link was followed to the node that it names"


@pytest.mark.parametrize("fault", ["response", "garbage", 504])
def test_an_unguarded_write_is_not_repeated(client, proxy, direct, fault):
    stored = direct.create(resource=patient())
    for call, arguments in (("create", {"resource": patient()}), ("put", {"resource": stored["resource"]}),
                            ("patch", named(stored) | {"patch": rename("Patched")}),
                            ("commit", {"writes": [{"call": "create", "resource": patient()}]})):
        proxy.faults = [fault]
        client.fails("outcomeUnknown", call, **arguments)
        assert proxy.writes() == 1, call


def test_a_write_that_was_not_taken_is_repeated(connect, proxy):
    held, nowhere = closed_port()
    with held:
        assert "refused" in connect(nowhere).fails("unavailable", "create", resource=patient()).message
        client = connect(nowhere, proxy.url)
        proxy.faults = [503, 429]
        assert client.create(resource=patient())["created"] and proxy.writes() == 3
    proxy.faults = [307]
    assert client.fails("refused", "create", resource=patient()).output["status"] == 307
    proxy.faults = [503] * 100
    assert connect(proxy.url, timeout=2).fails("unavailable", "create", resource=patient()).output["status"] == 503


def test_a_lost_update_is_settled(client, proxy, direct, node, connect):
    def fresh():
        return direct.create(resource=patient())

    with check("its request was lost"):
        stored, proxy.faults = fresh(), ["request"]
        assert not client.update(**changed(stored, "Ours"))["inferred"] and versions(node, stored) == 2
    with check("its response was lost, and another writer has followed it"):
        stored = fresh()
        proxy.faults = [("response", lambda: direct.patch(**named(stored), patch=rename("Later")))]
        result = client.update(**changed(stored, "Ours"))
        assert result["inferred"] and result["resource"]["name"] == [{"family": "Ours"}] and versions(node, stored) == 3
        assert direct.read(**named(stored), version=result["version"])["resource"] == result["resource"]
    with check("its request was lost, and another writer came first"):
        stored = fresh()
        proxy.faults = [("request", lambda: direct.update(**changed(stored, "Theirs")))]
        client.fails("conflict", "update", **changed(stored, "Ours"))
    with check("the server rewrote a link in it, so the history cannot tell"):
        stored, other, proxy.faults = fresh(), fresh(), ["response"]
        link = [{"type": "seealso", "other": {"reference": f"{node.fhir}/Patient/{other['id']}"}}]
        client.fails("outcomeUnknown", "update", resource=stored["resource"] | {"link": link}, version=stored["version"])
    with check("the repetition is refused for another reason"):
        stored, proxy.faults = fresh(), ["response", 403]
        client.fails("outcomeUnknown", "update", **changed(stored, "Ours"))
    with check("an endpoint falls silent, and the next one is used"):
        stored, proxy.faults = fresh(), ["silence"]
        assert connect(proxy.url, node.fhir, timeout=6).update(**changed(stored, "Ours"))["inferred"]


def test_other_guarded_writes_are_settled(client, proxy, direct, node):
    with check("a conditional create"):
        proxy.faults = ["response"]
        assert client.create(resource=patient("Once"), criteria={"family": "Once"})["inferred"]
        assert len(direct.matches(type="Patient", query={"family": "Once"})) == 1
    with check("a patch is applied once, and is no conflict"):
        stored, proxy.faults = direct.create(resource=patient()), ["response"]
        client.fails("outcomeUnknown", "patch", **named(stored), patch=rename("Ours"), version=stored["version"])
        assert versions(node, stored) == 2
    with check("a delete"):
        stored, proxy.faults = direct.create(resource=patient()), ["response"]
        client.delete(**named(stored), version=stored["version"])
        direct.fails("gone", "read", **named(stored))


def test_transactions(client, proxy, direct):
    stored = direct.create(resource=patient())
    note = {"resourceType": "Basic", "code": {"text": "note"}, "subject": {"reference": f"Patient/{stored['id']}"}}
    writes = [{"call": "create", "resource": note}, {"call": "patch", "patch": rename("Patched"), "version": stored["version"]} | named(stored)]
    created, patched = client.commit(writes=writes)["resources"]
    assert patched["name"] == [{"family": "Patched"}]
    client.fails("conflict", "commit", writes=writes)
    assert direct.matches(type="Basic", query={"subject": f"Patient/{stored['id']}"}) == [created]

    proxy.faults = ["response"]
    result = client.commit(writes=[{"call": "update"} | changed(direct.read(**named(stored)), "Ours"),
                                   {"call": "delete", "type": "Basic", "id": created["id"], "version": created["meta"]["versionId"]}])
    assert result == {"resources": [direct.read(**named(stored))["resource"], None], "inferred": True}


def test_pds(client, proxy, connect, node):
    fhir, born = connect(node.fhir.replace(node.base, "fhir")), people.birthday()
    twins = [fhir.put(resource=people.patient("O'Brien", born=born))["id"] for _ in range(2)]
    assert client.pds_search(family="O'Brien", born=born) == sorted(twins)
    assert client.fails("refused", "pds_search", family="O'Brien", born=born, most=1).output["serviceCode"] == "TOO_MANY_MATCHES"

    update = {"id": twins[0], "version": client.pds_read(id=twins[0])["version"],
              "patch": [people.add("/telecom/-", {"system": "email", "value": "a+b@example.org"})]}
    proxy.faults = ["response", 503]
    updated = client.pds_update(**update)
    assert updated == client.pds_read(id=twins[0]) and proxy.writes() == 3
    assert client.pds_search(family="O'Brien", born=born, email="a+b@example.org") == [twins[0]]
    assert client.fails("conflict", "pds_update", **update).output["serviceCode"] == "RESOURCE_VERSION_MISMATCH"


def prescription(items=1, ending="", **more):
    ids = (prescriptions.prescription_id(serial, "Y99999") for serial in serials)
    return {"id": next(each for each in ids if each.endswith(ending)), "repeats": 0, "supplyDays": 28,
            "patient": {"nhsNumber": people.number(), "family": "Test", "given": [], "birthDate": "1970-01-01", "gender": "male"},
            "items": [{"id": str(uuid.uuid4()), "medicine": {"code": code, "name": name}, "quantity": 28.5, "dosage": AWKWARD,
                       "unit": {"code": "428673006", "name": "tablet"}} for code, name in prescriptions.MEDICINES[:items]]} | more


def test_a_prescription_whose_every_response_is_lost_once(client, proxy):
    """Its ID ends in `+`."""
    ordered = prescription(items=2, ending="+")

    def step(call, status, **arguments):
        proxy.faults, proxy.seen = ["response"], []
        result = getattr(client, call)(**{"by": "FA001"} | arguments)
        assert client.track(id=ordered["id"])["status"] == status and proxy.writes() == 2, call
        return result

    step("order", "to be dispensed", prescription=ordered, by="Y99999")
    assert client.fails("refused", "order", prescription=ordered, by="Y99999").output["serviceCode"] == "DUPLICATE_PRESCRIPTION_ID"
    [held] = step("release", "with dispenser", id=ordered["id"], by="FB002")
    assert held["items"] == [[item["id"], "28.5", False] for item in ordered["items"]]
    proxy.faults = ["response"]
    assert client.fails("refused", "release", id=ordered["id"], by="FA001").output["serviceCode"] == "PRESCRIPTION_WITH_ANOTHER_DISPENSER"
    step("give_back", "to be dispensed", held=held, by="FB002")
    [held] = step("release", "with dispenser", id=ordered["id"])
    partial = step("dispense", "with dispenser, active", held=held, partial={ordered["items"][0]["id"]: 14})
    amended = step("dispense", "dispensed", held=held, replacing=partial)
    step("withdraw", "with dispenser", held=held, id=amended)
    step("dispense", "dispensed", held=held)
    step("claim", "claimed", held=held, replacing=step("claim", "claimed", held=held))
    expected = [{"id": ordered["id"], "issue": 1, "status": "claimed", "pending": False}]
    assert client.issues(id=ordered["id"]) == client.prescriptions(id=ordered["patient"]["nhsNumber"]) == expected


def test_cancellation(client):
    ordered = prescription(items=3)
    ordered["id"] = client.new_id(by="Y99999")
    client.order(prescription=ordered, by="Y99999")
    assert client.cancel(prescription=ordered, item=0, by="Y99999") == ["R-0001", True, False]
    [held] = client.release(id=ordered["id"], by="FA001")
    assert [cancelled for _, _, cancelled in held["items"]] == [True, False, False]
    assert client.cancel(prescription=ordered, item=1, by="Y99999") == ["R-0002", False, True]
    assert client.track(id=ordered["id"])["pending"]
    [again] = client.release(id=ordered["id"], by="FA001")
    assert "marked for cancellation" in client.fails("invalidArgument", "dispense", held=again, by="FA001").message
    assert "no item" in client.fails("invalidArgument", "dispense", held=held, by="FA001", partial={"other": 1}).message
    client.dispense(held=held, by="FA001")
    assert client.track(id=ordered["id"])["status"] == "dispensed"


def test_nominated_repeat_dispensing(client):
    ordered = prescription(nominatedPharmacy="FN001", repeats=1, supplyDays=7)
    client.order(prescription=ordered, by="Y99999")
    for issue in (1, 2):
        [held] = client.release(by="FN001")
        assert (held["id"], held["issue"]) == (ordered["id"], issue)
        client.dispense(held=held, by="FN001")
        client.claim(held=held, by="FN001")
        assert client.track(id=ordered["id"], issue=issue) == {"id": ordered["id"], "issue": issue, "status": "claimed", "pending": False}
    assert client.release(by="FN001") == []


def test_ready_made_messages(client):
    made = prescriptions.Prescription(prescription()["id"], people.number())
    order = {"message": made.order(), "id": uuid.uuid4()}
    assert client.send(**order) == client.send(**order)
    for message in (made.release("FA001"), made.give_back("FA001"), made.release("FA001"), made.dispense("FA001"), made.claim("FA001")):
        client.send(message=message)
    assert client.track(id=made.id)["status"] == "claimed"
    assert "R-0004" in client.fails("refused", "send", message=made.cancel()).message
    client.fails("invalidArgument", "send", message=patient())
    client.fails("notFound", "track", id=prescription()["id"])


@pytest.mark.full
def test_the_tracker_lists_more_than_one_page(client):
    number = people.number()
    made = [prescriptions.Prescription(prescription()["id"], number) for _ in range(201)]
    for each in made:
        client.send(message=each.order())
    assert sorted(found["id"] for found in client.prescriptions(id=number)) == [each.id for each in made]


def test_client_certificates(clusters, connect):
    cluster = clusters.serving(nodes=1, secure=True)
    url, tls = cluster.nodes[0].fhir, cluster.certificates
    own = {"cert": tls / "client.pem", "key": tls / "client-key.pem"}
    assert connect(url, ca=tls / "ca.pem", **own).create(resource=patient())["created"]
    assert "not signed by a trusted" in connect(url, ca=tls / "peer-ca.pem", **own).fails("unavailable", "create", resource=patient()).message
    connect(url, ca=tls / "ca.pem", timeout=2).fails("unavailable", "read", type="Patient", id="a")


def test_a_secured_cluster_that_loses_its_leader(clusters, connect, binaries, folder):
    cluster = clusters.serving(SecuredCluster)
    root, ca = cluster.ctl("root"), cluster.certificates / "ca.pem"
    for role in ROLES:
        root.ok("role", "add", role, *cluster.connection)
    cluster.enable_access_control({"service": ["records", *ROLES]}, limits=False, two_person=False)
    urls, credentials = [each.fhir for each in cluster.nodes], cluster.credentials_file("service")
    login = {"ca": ca, "credentials": credentials, "login": cluster.endpoints}
    client = connect(*urls, **login)
    client.put(resource=ADA)

    with check("the guide's code runs"):
        server = Server(urls[0], token=cluster.fhir_token(), tls=ssl.create_default_context(cafile=ca))
        processes.wait_until("the index", lambda: server.get("Patient?name=x").status == 200, 60)
        authority = signing.Authority.create(folder / "signing")
        doctor = authority.issue()
        root.ok("settings", "set", "eps-authorities", authority.certificate, *cluster.connection)
        guide = subprocess.run([program(binaries, folder, "fhirguide"), ",".join(urls), ",".join(cluster.endpoints), ca, credentials,
                                doctor.key, doctor.certificate],
                               capture_output=True, text=True, timeout=120, check=False)
        assert guide.stdout == "ok\n", guide
    with check("missing, wrong and insufficient credentials are told apart"):
        write_secret(folder / "wrong", "service:wrong")
        for settings in ({"ca": ca}, {"ca": ca, "token": "a.b.c"}, login | {"credentials": folder / "wrong"}):
            connect(*urls, **settings).fails("unauthenticated", "read", **named(ADA))
        connect(*urls, ca=ca, token="a\r\nX: b").fails("invalidArgument", "read", **named(ADA))
        connect(*urls, ca=ca, token=cluster.fhir_token("system/*.rs")).fails("forbidden", "put", resource=ADA)
    with check("a token file and a credentials file are read again when the token is refused"):
        write_secret(folder / "token", "not.yet.valid")
        reader = connect(*urls, ca=ca, token_file=folder / "token")
        reader.fails("unauthenticated", "read", **named(ADA))
        write_secret(folder / "token", cluster.fhir_token())
        reader.read(**named(ADA))
        write_secret(folder / "password", "another-long-password")
        root.ok("user", "passwd", "service", "--password-file", folder / "password", *cluster.connection)
        write_secret(credentials, "service:another-long-password")
        client.read(**named(ADA))
    with check("a search and a series of updates continue after the leader, which served them, is killed"):
        made = [client.create(resource=patient("Paged")) for _ in range(5)]
        leader = leader_of(cluster)
        ordered = [leader, *(each for each in cluster.nodes if each is not leader)]
        client = connect(*(each.fhir for each in ordered), **login | {"login": [each.endpoint for each in ordered]})
        client.search(type="Patient", query={"family": "Paged", "_count": "2"})
        pages = [client.next()]
        cluster.kill([leader])
        latest = made[-1]
        for number in range(3):
            latest = client.update(**changed(latest, f"Renamed {number}"))
        pages += iter(client.next, None)
        assert [match for page in pages for match in page["matches"]] == [each["resource"] for each in made]


def leader_of(cluster):
    """Of the keyspace `fhir`."""
    for node in cluster.nodes:
        [status] = cluster.ctl("root").json("status", "--keyspace", "fhir", "--endpoints", node.client, "--cacert", cluster.certificates / "ca.pem")
        if status["leader"]:
            return node
    raise AssertionError("no member leads")
