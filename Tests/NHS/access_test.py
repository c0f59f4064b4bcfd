"""PDS and the NRL with authentication on: access modes, limits, audit events and metrics (docs/reference/nhs-access.md)."""

import jwt
from lib import processes
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from NHS import conformance, harness, pds_create, pds_read
from NHS import people as p
from NHS import pointers as n
from NHS.clients import FHIR, NRL, PDS
from NHS.pointers import about, pointer

WORKER, APPLICATION, PATIENT = "spine/pds.worker", "spine/pds.application", "spine/pds.patient"
PRODUCER, CONSUMER = f"spine/nrl.producer:{n.OURS}", f"spine/nrl.consumer:{n.OURS}"
EVERYTHING = f"{WORKER} {PRODUCER} {CONSUMER}"
MALE = [p.replace("/gender", "male")]


class Site:
    def __init__(self, folder, binaries):
        self.cluster = cluster = SecuredCluster(folder, binaries, tls=False, nodes=1)
        cluster.start()
        cluster.wait_serving()
        harness.wait_indexed(cluster)
        self.node, self.ctl = cluster.nodes[0], Spinectl(binaries)
        for role in EVERYTHING.split():
            self.ctl.ok("role", "add", role, *cluster.connection)
        cluster.enable_access_control({"supplier": EVERYTHING.split()}, limits=False, two_person=False)
        self.fhir = FHIR(self.node, cluster.fhir_token())

    def token(self, scope, subject="local", patient=None):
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


def check_separation(checks, site):
    with checks.check("only an administrator assigns blocks"):
        words = ("pds", "block", "add", pds_create.BLOCK, "--url", site.node.fhir)
        for token in ("", site.token(EVERYTHING), site.token("system/Patient.rs"), site.token("patient/*.cruds", patient="a")):
            Spinectl(site.cluster.binaries, {"SPINE_FHIR_TOKEN": token}).fails(*words)
        assert "active" in Spinectl(site.cluster.binaries, {"SPINE_FHIR_TOKEN": site.token("system/Patient.cu")}).ok(*words).stdout

    number = site.fhir.put(p.full_patient())
    with checks.check("every operation refuses a missing or invalid token, SMART scopes, root and malformed names"):
        valid = site.token(EVERYTHING)
        forged = valid.rpartition(".")[0] + "." + site.fhir.token.rpartition(".")[2]
        PDS(site.node, site.unchecked_token(WORKER)).read(number).ok()
        malformed = site.unchecked_token("spine/pds spine/pds.* spine/pds.workers spine/nrl.producer spine/nrl.consumer:")
        for token in (None, "nonsense", forged, site.fhir.token, site.cluster.login("root"), malformed):
            for call in site.operations(token, number, "Y05868-1"):
                call().error(401, "ACCESS_DENIED")

    with checks.check("PDS credentials do not open the NRL, nor the reverse"):
        site.nrl(site.token(WORKER))[1].search(about(number)).error(401, "ACCESS_DENIED")
        site.pds(f"{PRODUCER} {CONSUMER}").read(number).error(401, "ACCESS_DENIED")

    for kind, token in (("scopes", site.token(EVERYTHING)), ("roles", site.cluster.login("supplier"))):
        with checks.check(f"{kind} allow PDS and the NRL, and nothing at /fhir or in the key-value API"):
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
                gateway = harness.Server(site.node.client, token=caller)
                answer = gateway.post("v3/kv/range", {"key": "AA==", "range_end": "AA=="}, **{"Content-Type": "application/json"})
                gateway.close()
                assert answer.status in statuses, answer

    with checks.check("the roles cannot read keyspace fhir, and revoking one ends its access"):
        words = ("get", "", "--prefix", "--keyspace", "fhir", *site.cluster.connection)
        assert "permission denied" in site.cluster.ctl("supplier").fails(*words).lower()
        pds = PDS(site.node, site.cluster.login("supplier"))
        pds.read(number).ok()
        site.root("user", "revoke-role", "supplier", WORKER)
        pds.read(number).error(401, "ACCESS_DENIED")


def check_pds_modes(checks, site):
    born = p.birthday()
    own, twin = site.fhir.put(p.full_patient(born=born)), site.fhir.put(p.patient(given="Eve", born=born))
    both = f"family=Okafor&birthdate=eq{born}"

    with checks.check("an application reads, finds only a unique match, and writes nothing"):
        pds = site.pds(APPLICATION)
        pds.read(own, {"NHSD-Session-URID": "ignored in this mode"}).ok()
        pds.related(own).ok()
        assert pds.search(f"{both}&given=Ada").ids == pds.search(f"{both}&given=Ada&_max-results=1").ids == [own]
        pds.search(both).error(200, "TOO_MANY_MATCHES")
        pds.search(f"{both}&_max-results=2").error(403, "INVALID_VALUE")
        pds.update(own, MALE).error(403, "INVALID_METHOD", WORKER)
        pds.create(p.registration()).error(403, "INVALID_METHOD", WORKER)
        assert len(site.pds(f"{APPLICATION} {WORKER}").search(both).ids) == 2

    pds = site.pds(PATIENT, patient=own)
    with checks.check("a patient reaches only their own record"):
        pds.read(own).ok()
        pds.related(own).ok()
        for other in (twin, p.number()):
            for response in (pds.read(other), pds.update(other, [p.add("/contact/-", p.contact())])):
                response.error(403, "ACCESS_DENIED")
            assert pds.related(other).status in (401, 403)
        assert pds.search(both).status in (401, 403)
        pds.create(p.registration()).error(403, "INVALID_METHOD")
        assert PDS(site.node, site.unchecked_token(PATIENT)).read(own).status in (401, 403)

    with checks.check("a patient updates only the listed fields"):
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

    with checks.check("one caller's X-Request-ID does not replay another's response"):
        first, second = site.pds(WORKER, subject="first"), site.pds(WORKER, subject="second")
        headers = first.replayable(twin)
        first.update(twin, MALE, headers).ok()
        second.update(twin, MALE, headers).error(409, "RESOURCE_VERSION_MISMATCH")
        second.create(p.registration(), {"X-Request-ID": headers["X-Request-ID"]}).ok(201)


def check_nrl_modes(checks, site):
    number = p.number()
    with checks.check("credentials of one organisation cannot name another"):
        producer, _ = site.nrl(site.token(PRODUCER))
        plan, chart = producer.add(pointer(number)), producer.add(pointer(number, n.NEWS2))
        for nrl in site.nrl(site.token(f"spine/nrl.producer:{n.THEIRS} spine/nrl.consumer:{n.THEIRS}")):
            for call in n.operations(nrl, number, plan).values():
                call().error(403, "ACCESS_DENIED")

    with checks.check("a consumer cannot produce, and a producer cannot consume"):
        for name, call in n.operations(site.nrl(site.token(CONSUMER))[0], number, plan).items():
            call().error(403, "ACCESS_DENIED" if name in ("read", "update", "delete") else "ACCESS_DENIED_LEVEL")
        for call in n.operations(site.nrl(site.token(PRODUCER))[1], number, plan).values():
            assert call().code == "ACCESS_DENIED"

    with checks.check("credentials for some pointer types reach only those"):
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


def check_operations(checks, site):
    with checks.check("every operation gets 429 above the caller's rate"):
        site.root("auth", "limit", "jwt:busy", "--rate", "1")
        for call in site.operations(site.token(EVERYTHING, "busy"), site.fhir.put(p.patient()), "Y05868-1"):
            processes.wait_until("429", lambda call=call: call().status == 429, 10, pause=0)

    with checks.check("audit events name the caller, the interaction and each patient"):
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
        expected = {twin: "pds-search pds-create",
                    number: "pds-create pds-read pds-update pds-related-people pds-search nrl-producer-create "
                            "nrl-consumer-search nrl-producer-delete"}
        for patient, interactions in expected.items():
            events = site.root("audit", "search", "--actor", "jwt:audited", "--patient", patient, "--output", "json")
            assert not [name for name in interactions.split() if f"FHIR/{name}" not in events.replace("\\/", "/")], events

    with checks.check("a denial is audited"):
        site.pds(APPLICATION, subject="denied").create(p.registration()).error(403)
        assert "pds-create" in site.root("audit", "search", "--actor", "jwt:denied", "--kind", "denied")

    with checks.check("metrics count each interaction by status"):
        metrics = site.cluster.get(f"{site.node.client}/metrics", 10).decode()
        for interaction, status in (("pds-read", 200), ("pds-read", 401), ("pds-search", 200), ("pds-create", 201),
                                    ("pds-update", 403), ("nrl-producer-create", 201), ("nrl-consumer-search", 200)):
            assert f'spine_fhir_requests_total{{interaction="{interaction}",code="{status}"}}' in metrics, (interaction, status)

    with checks.check("metrics name the interaction of a throttled request"):
        throttled = [line for line in metrics.splitlines() if 'code="429"' in line]
        assert any('interaction="pds-search"' in line for line in throttled), throttled


def run(checks, folder, binaries):
    site = Site(folder, binaries)
    for part in (check_separation, check_pds_modes, check_nrl_modes, check_operations):
        part(checks, site)
    conformance.check(checks, "nhs-access")


if __name__ == "__main__":
    harness.main("PDS and NRL access", run)
