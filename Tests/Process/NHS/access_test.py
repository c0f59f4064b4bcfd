"""PDS and the NRL with authentication on: access modes, limits, audit events and metrics (docs/reference/nhs-access.md)."""

import functools
import json

import jwt
import pytest
from Harness.checks import check
from lib import processes
from lib.fhir import Server
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from NHS import harness, pds_create, pds_read
from NHS import people as p
from NHS import pointers as n
from NHS.clients import FHIR, NRL, PDS
from NHS.pointers import about, pointer

AREA = "nhs-access"
WORKER, APPLICATION, PATIENT = "spine/pds.worker", "spine/pds.application", "spine/pds.patient"
PRODUCER, CONSUMER = f"spine/nrl.producer:{n.OURS}", f"spine/nrl.consumer:{n.OURS}"
EVERYTHING = f"{WORKER} {PRODUCER} {CONSUMER}"
MALE = [p.replace("/gender", "male")]


class Site:
    def __init__(self, cluster):
        self.cluster, self.token = cluster, functools.cache(self._new_token)
        harness.wait_indexed(cluster, cluster.fhir_token())
        self.node, self.ctl = cluster.nodes[0], Spinectl(cluster.binaries)
        for role in EVERYTHING.split():
            self.ctl.ok("role", "add", role, *cluster.connection)
        cluster.enable_access_control({"supplier": EVERYTHING.split(), "leaver": EVERYTHING.split()}, limits=False, two_person=False)
        self.fhir = FHIR(self.node, cluster.fhir_token())
        Spinectl(cluster.binaries, {"SPINE_FHIR_TOKEN": self.fhir.token}).ok(
            "pds", "block", "add", pds_create.BLOCK, "--url", self.node.fhir)

    def _new_token(self, scope, subject="local", patient=None):
        return self.ctl.ok("fhir", "token", "--signing-key", self.cluster.fhir_key, "--scope", scope, "--subject", subject,
                           *(["--patient", patient] if patient else [])).stdout.strip()

    def unchecked_token(self, scope):
        """For scopes that `spinectl` refuses to issue."""
        claims = jwt.decode(self.fhir.token, options={"verify_signature": False}) | {"scope": scope}
        header = jwt.get_unverified_header(self.fhir.token)
        return jwt.encode(claims, self.cluster.fhir_key.read_text(), header["alg"], header)

    def root(self, *words):
        return self.cluster.ctl("root").ok(*words, *self.cluster.connection).stdout

    def pds(self, scope, **claims):
        return PDS(self.node, self.token(scope, **claims))

    def nrl(self, token):
        return NRL(self.node, "producer", n.OURS, token), NRL(self.node, "consumer", n.OURS, token)

    def operations(self, token, number, target):
        return [*pds_read.operations(PDS(self.node, token), number).values(),
                *[call for nrl in reversed(self.nrl(token)) for call in n.operations(nrl, number, target).values()]]


@pytest.fixture(scope="module")
def site(module_clusters):
    return Site(module_clusters.serving(SecuredCluster, tls=False, nodes=1))


def test_only_an_administrator_assigns_blocks(site):
    """only an administrator assigns blocks"""
    block = "9993000000-9993000099"
    words = ("pds", "block", "add", block, "--url", site.node.fhir)
    for token in ("", site.token(EVERYTHING), site.token("system/Patient.rs"), site.token("patient/*.cruds", patient="a")):
        Spinectl(site.cluster.binaries, {"SPINE_FHIR_TOKEN": token}).fails(*words)
    printed = Spinectl(site.cluster.binaries, {"SPINE_FHIR_TOKEN": site.token("system/Patient.cu")}).ok(*words).stdout
    assert [line for line in printed.splitlines() if block in line and "active" in line], printed


def test_every_operation_refuses_other_credentials(site):
    """every operation refuses a missing or invalid token, SMART scopes, root and malformed names"""
    number = site.fhir.put(p.full_patient())
    valid = site.token(EVERYTHING)
    forged = valid.rpartition(".")[0] + "." + site.fhir.token.rpartition(".")[2]
    PDS(site.node, site.unchecked_token(WORKER)).read(number).ok()
    malformed = site.unchecked_token("spine/pds spine/pds.* spine/pds.workers spine/nrl.producer spine/nrl.consumer:")
    for token in (None, "nonsense", forged, site.fhir.token, site.cluster.login("root"), malformed):
        for call in site.operations(token, number, "Y05868-1"):
            call().error(401, "ACCESS_DENIED")


def test_pds_and_nrl_credentials_are_separate(site):
    """PDS credentials do not open the NRL, nor the reverse"""
    number = site.fhir.put(p.full_patient())
    site.nrl(site.token(WORKER))[1].search(about(number)).error(401, "ACCESS_DENIED")
    site.pds(f"{PRODUCER} {CONSUMER}").read(number).error(401, "ACCESS_DENIED")


@pytest.mark.parametrize("kind", ["scopes", "roles"])
def test_credentials_open_nothing_else(site, kind):
    with check(f"{kind} allow PDS and the NRL, and nothing at /fhir or in the key-value API"):
        token = site.token(EVERYTHING) if kind == "scopes" else site.cluster.login("supplier")
        pds, (producer, consumer) = PDS(site.node, token), site.nrl(token)
        created = pds.create(p.registration()).ok(201).json["id"]
        pds.update(created, MALE).ok()
        target = producer.add(pointer(created))
        assert consumer.search(about(created)).ids == [target]
        for request in (("GET", f"Patient/{created}"), ("GET", "Patient?family=Okafor"), ("GET", "_history"),
                        ("GET", f"DocumentReference/{target}"), ("DELETE", f"Patient/{created}"),
                        ("PUT", f"Patient/{created}", p.patient(id=created))):
            answer = FHIR(site.node, token).request(*request)
            assert answer.status == 403 or (answer.status == 200 and b'"entry"' not in answer.body), (request, answer)
        for caller, statuses in ((token, (400, 401, 403)), (site.cluster.login("root"), (200,))):
            gateway = Server(site.node.client, token=caller)
            answer = gateway.post("v3/kv/range", {"key": "AA==", "range_end": "AA=="}, **{"Content-Type": "application/json"})
            gateway.close()
            assert answer.status in statuses, answer


def test_revoking_a_role_ends_its_access(site):
    """the roles cannot read keyspace fhir, and revoking one ends its access"""
    number = site.fhir.put(p.full_patient())
    words = ("get", "", "--prefix", "--keyspace", "fhir", *site.cluster.connection)
    assert "permission denied" in site.cluster.ctl("supplier").fails(*words).lower()
    pds = PDS(site.node, site.cluster.login("leaver"))
    pds.read(number).ok()
    site.root("user", "revoke-role", "leaver", WORKER)
    pds.read(number).error(401, "ACCESS_DENIED")


@pytest.fixture
def twins(site):
    """Their numbers, and a search that finds both."""
    born = p.birthday()
    return (site.fhir.put(p.full_patient(born=born)), site.fhir.put(p.patient(given="Eve", born=born)),
            f"family=Okafor&birthdate=eq{born}")


def test_an_application_only_reads_unique_matches(site, twins):
    """an application reads, finds only a unique match, and writes nothing"""
    own, _, both = twins
    pds = site.pds(APPLICATION)
    pds.read(own, {"NHSD-Session-URID": "ignored in this mode"}).ok()
    pds.related(own).ok()
    assert pds.search(f"{both}&given=Ada").ids == pds.search(f"{both}&given=Ada&_max-results=1").ids == [own]
    pds.search(both).error(200, "TOO_MANY_MATCHES")
    pds.search(f"{both}&_max-results=2").error(403, "INVALID_VALUE")
    pds.update(own, MALE).error(403, "INVALID_METHOD", WORKER)
    pds.create(p.registration()).error(403, "INVALID_METHOD", WORKER)
    assert len(site.pds(f"{APPLICATION} {WORKER}").search(both).ids) == 2


def test_a_patient_reaches_only_their_own_record(site, twins):
    """a patient reaches only their own record"""
    own, twin, both = twins
    pds = site.pds(PATIENT, patient=own)
    pds.read(own).ok()
    pds.related(own).ok()
    for other in (twin, p.number()):
        for response in (pds.read(other), pds.update(other, [p.add("/contact/-", p.contact())])):
            response.error(403, "ACCESS_DENIED")
        assert pds.related(other).status in (401, 403)
    assert pds.search(both).status in (401, 403)
    pds.create(p.registration()).error(403, "INVALID_METHOD")
    assert PDS(site.node, site.unchecked_token(PATIENT)).read(own).status in (401, 403)


def test_a_patients_token_follows_a_merge(site, twins):
    """a patient's token follows a merge, until it is undone"""
    own, other, _ = twins
    pds, pair = site.pds(PATIENT, patient=own), f"source-patient=Patient/{own}&target-patient=Patient/{other}"
    assert site.fhir.request("POST", f"Patient/$merge?{pair}").status == 200
    assert pds.update(other, [p.add("/contact/-", p.contact())]).ok().json["id"] == other
    undone = site.fhir.request("POST", f"Patient/$unmerge?{pair}")
    assert {"name": "review", "valueReference": {"reference": f"Patient/{other}"}} in json.loads(undone.body)["parameter"], undone
    pds.read(other).error(403, "ACCESS_DENIED")
    assert site.fhir.request("POST", f"Patient/{own}/$merge-reviewed?all=true").status == 200


def test_an_undone_merge_is_reviewed(site, twins):
    """the records of an undone merge are marked until `spinectl fhir review` clears them"""
    def is_reported():
        return "await a review" in site.cluster.ctl("root").run("doctor", *site.cluster.connection).stdout

    def listed(*words):
        return ctl.json("fhir", "review", "list", *words, *url)["records"]

    own, other, _ = twins
    ctl, url = Spinectl(site.cluster.binaries, {"SPINE_FHIR_TOKEN": site.fhir.token}), ("--url", site.node.fhir)
    pair, clear = f"source-patient=Patient/{own}&target-patient=Patient/{other}", ("fhir", "review", "clear", *url, "--patient")
    assert site.fhir.request("POST", f"Patient/$merge?{pair}").status == 200
    site.pds(WORKER).update(other, [p.add("/contact/-", p.contact())]).ok()
    site.nrl(site.token(PRODUCER))[0].create(pointer(other)).ok(201)
    assert site.fhir.request("POST", f"Patient/$unmerge?{pair}").status == 200
    with check("a recovery's command leaves the marks"):
        assert "0 holds cleared" in site.root("backup", "holds", "clear", "--all")
        assert [entry["record"].split("/")[0] for entry in listed("--patient", own)] == ["DocumentReference", "Patient"]
        assert {tag["code"] for tag in site.pds(WORKER).read(other).ok().json["meta"]["tag"]} == {"merge-review", "merge-write"}
        processes.wait_until("doctor's warning", is_reported, 30)
    with check("one record, and then the rest"):
        ctl.fails(*clear, own, "--record", f"Patient/{own}", saying="does not await")
        assert ctl.json(*clear, own, "--record", f"Patient/{other}") == {"cleared": 1, "remaining": 1}
        ctl.ok(*clear, other, "--all")
        assert not [entry for entry in listed() if entry["patient"] in (own, other)]
        assert "tag" not in site.pds(WORKER).read(other).ok().json["meta"]
        processes.wait_until("the audit entry", lambda: "$merge-reviewed" in site.root("audit", "search", "--patient", own), 30, 0.2)
        processes.wait_until("the end of doctor's warning", lambda: not is_reported(), 30)


def test_a_patient_updates_only_the_listed_fields(site, twins):
    """a patient updates only the listed fields"""
    own, _, _ = twins
    pds = site.pds(PATIENT, patient=own)
    pds.update(own, [
        p.replace("/address/0", p.address("HU1 1AA", id="a1")), p.add("/extension/-", p.language()),
        p.add("/contact/-", p.contact()), p.replace("/extension/0", p.pharmacy("FB456")),
        p.replace("/extension/1", p.birthplace(city="Hull")), p.add("/telecom/-", p.telecom("07700900001", use="mobile")),
        p.replace("/telecom/1", p.telecom("eve@example.org", "email", id="t2"))]).ok()
    for patches in (MALE, [p.replace("/birthDate", "2000-01-01")], [p.add("/name/-", p.name(use="temp"))],
                    [p.add("/multipleBirthInteger", 1)], [p.add("/extension/-", p.preference())],
                    [p.add("/managingOrganization", p.practice())], [p.add("/telecom/-", p.telecom(use="work"))],
                    [p.replace("/generalPractitioner/0", p.practice("Y54321") | {"id": "g1"})],
                    [p.add("/deceasedDateTime", "2020-01-01T00:00:00+00:00"), p.add("/extension/-", p.death_notice())],
                    [p.test("/telecom/0/id", "t1"), p.remove("/telecom/0")]):
        pds.update(own, patches).error(400, "INVALID_UPDATE", "patient access")
    partial = [p.replace("/telecom/1/id", "t2"), p.replace("/telecom/1/value", "ada@example.org")]
    assert pds.update(own, partial).status in (400, 403)
    assert site.fhir.versions(f"Patient/{own}") == 2


def test_a_request_id_belongs_to_its_caller(site, twins):
    """one caller's X-Request-ID does not replay another's response"""
    _, twin, _ = twins
    first, second = site.pds(WORKER, subject="first"), site.pds(WORKER, subject="second")
    headers = first.replayable(twin)
    first.update(twin, MALE, headers).ok()
    second.update(twin, MALE, headers).error(409, "RESOURCE_VERSION_MISMATCH")
    second.create(p.registration(), {"X-Request-ID": headers["X-Request-ID"]}).ok(201)


@pytest.fixture
def filed(site):
    """A patient's number, and the ids of a plan and a chart."""
    number, (producer, _) = p.number(), site.nrl(site.token(PRODUCER))
    return number, producer.add(pointer(number)), producer.add(pointer(number, n.NEWS2))


def test_an_organisation_cannot_name_another(site, filed):
    """credentials of one organisation cannot name another"""
    number, plan, _ = filed
    for nrl in site.nrl(site.token(f"spine/nrl.producer:{n.THEIRS} spine/nrl.consumer:{n.THEIRS}")):
        for call in n.operations(nrl, number, plan).values():
            call().error(403, "ACCESS_DENIED")


def test_consumers_and_producers_are_separate(site, filed):
    """a consumer cannot produce, and a producer cannot consume"""
    number, plan, _ = filed
    for name, call in n.operations(site.nrl(site.token(CONSUMER))[0], number, plan).items():
        call().error(403, "ACCESS_DENIED" if name in ("read", "update", "delete") else "ACCESS_DENIED_LEVEL")
    for call in n.operations(site.nrl(site.token(PRODUCER))[1], number, plan).values():
        assert call().code == "ACCESS_DENIED"


def test_credentials_reach_only_their_pointer_types(site, filed):
    """credentials for some pointer types reach only those"""
    number, plan, chart = filed
    types = f"?type={n.CRISIS_PLAN},{n.END_OF_LIFE_PLAN}"
    producer, consumer = site.nrl(site.token(f"{PRODUCER}{types} {CONSUMER}{types}"))
    assert producer.search(about(number)).ids == consumer.search(about(number)).ids == [plan]
    assert consumer.search(about(number, _summary="count")).json["total"] == 1
    assert chart not in consumer.search(about(number, type=f"{n.SNOMED}|{n.NEWS2}")).text
    for response in (consumer.read(chart), producer.read(chart), producer.delete(chart),
                     producer.update(chart, pointer(number, n.NEWS2, id=chart)), producer.create(pointer(number, n.NEWS2))):
        response.error(403, "ACCESS_DENIED")
    assert producer.create(pointer(number, replaces=[chart])).status in (403, 422)
    producer.add(pointer(number, n.END_OF_LIFE_PLAN))
    assert [site.fhir.versions(f"DocumentReference/{target}") for target in (plan, chart)] == [1, 1]


def test_every_operation_is_throttled(site):
    with check("every operation gets 429 above the caller's rate"):
        site.root("auth", "limit", "jwt:busy", "--rate", "1")
        for call in site.operations(site.token(EVERYTHING, "busy"), site.fhir.put(p.patient()), "Y05868-1"):
            processes.wait_until("429", lambda call=call: call().status == 429, 10, pause=0)
    with check("metrics name the interaction of a throttled request"):
        metrics = site.cluster.get(f"{site.node.client}/metrics", 10).decode()
        throttled = [line for line in metrics.splitlines() if 'code="429"' in line]
        assert any('interaction="pds-search"' in line for line in throttled), throttled


def test_audit_events_name_caller_interaction_and_patients(site):
    """audit events name the caller, the interaction and each patient"""
    born, token = p.birthday(), site.token(EVERYTHING, "audited")
    pds, (producer, consumer) = PDS(site.node, token), site.nrl(token)
    number, twin = pds.create(p.registration(born=born)).ok(201).json["id"], site.fhir.put(p.patient(given="Eve", born=born))
    pds.update(number, MALE).ok()
    pds.related(number).ok()
    pds.search(f"family=Okafor&birthdate=eq{born}").ok()
    pds.create(p.registration(given="Eve", born=born)).error(200, "SINGLE_MATCH", twin)
    target = producer.add(pointer(number))
    consumer.search_by_post(about(number)).ok()
    producer.delete(target).ok()
    # A member stores its entries in order, a moment after the responses.
    processes.wait_until("the last entry", lambda: "nrl-producer-delete" in site.root("audit", "search", "--actor", "jwt:audited"), 30, 0.2)
    expected = {twin: "pds-search pds-create",
                number: "pds-create pds-read pds-update pds-related-people pds-search nrl-producer-create "
                        "nrl-consumer-search nrl-producer-delete"}
    for patient, interactions in expected.items():
        events = site.root("audit", "search", "--actor", "jwt:audited", "--patient", patient, "--output", "json")
        assert not [name for name in interactions.split() if f"FHIR/{name}" not in events.replace("\\/", "/")], events


def test_a_denial_is_audited(site):
    """a denial is audited"""
    site.pds(APPLICATION, subject="denied").create(p.registration()).error(403)
    processes.wait_until("the denial's entry", lambda: "pds-create" in site.root("audit", "search", "--actor", "jwt:denied", "--kind", "denied"), 30, 0.2)


def test_metrics_count_interactions_by_status(site):
    """metrics count each interaction by status"""
    token = site.token(EVERYTHING)
    pds, (producer, consumer) = PDS(site.node, token), site.nrl(token)
    number = pds.create(p.registration()).ok(201).json["id"]
    pds.read(number).ok()
    PDS(site.node).read(number).error(401)
    pds.search("family=Nobody&birthdate=eq1900-01-01").ok()
    site.pds(APPLICATION).update(number, MALE).error(403)
    producer.add(pointer(number))
    consumer.search(about(number)).ok()
    metrics = site.cluster.get(f"{site.node.client}/metrics", 10).decode()
    for interaction, status in (("pds-read", 200), ("pds-read", 401), ("pds-search", 200), ("pds-create", 201),
                                ("pds-update", 403), ("nrl-producer-create", 201), ("nrl-consumer-search", 200)):
        assert f'spine_fhir_requests_total{{interaction="{interaction}",code="{status}"}}' in metrics, (interaction, status)
