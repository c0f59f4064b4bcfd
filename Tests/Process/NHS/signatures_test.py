"""Only an order that a trusted prescriber has signed is released (docs/operations/signatures.md)."""

import base64
import hashlib
import json
import random
import re
from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from Harness import ROOT
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import demographics, processes, services
from lib import prescriptions as rx
from lib.secured import SecuredCluster
from lib.signing import PREPARE, Authority, day, unsigned
from NHS import eps_client as e
from NHS import people

EXAMPLES = ROOT.parent / "shared/nhs/eps-api/examples"


def until(what, condition):
    processes.wait_until(what, condition, PATIENCE, 0.1)


def documented_digest(order, time):
    """From docs/formats/prescription-signature.md, for orders whose references all resolve."""
    entries = sorted(e.copy(unsigned(order))["entry"][1:], key=lambda entry: entry["resource"]["resourceType"])
    for entry in entries:
        entry["resource"].pop("id", None)
        entry["resource"].get("dispenseRequest", {}).pop("performer", None)
    text = json.dumps(["spine-eps-order-1", int(time.timestamp()), [entry["resource"] for entry in entries], []],
                      sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    for index, entry in enumerate(entries):
        text = text.replace(entry["fullUrl"], f"entry:{index}")
    return base64.b64encode(hashlib.sha256(text.encode()).digest())


def with_digest(prepared, digest):
    return re.sub(rb"(?<=<DigestValue>)[^<]*", digest, base64.b64decode(prepared["parameter"][0]["valueString"]))


def signature(order):
    return e.resources(order, "Provenance")[0]["signature"][0]


def warnings(response):
    assert response.status == 200, response
    return " ".join(issue.get("diagnostics", "") for issue in response.json["issue"]).strip()


class Service:
    def __init__(self, cluster, folder):
        self.folder, self.lists = folder, folder / "lists"
        self.authority = Authority.create(folder)
        self.signer = self.authority.issue()
        self.lists.mkdir()
        self.use(cluster)

    def use(self, cluster):
        self.cluster, self.eps = e.ready(cluster), e.EPS(cluster.nodes[-1])

    def has_metric(self, pattern):
        return all(re.search(pattern, self.cluster.get(f"{node.client}/metrics", PATIENCE).decode()) for node in self.cluster.nodes)

    def set(self, name, value):
        self.cluster.ok("settings", "set", name, value)
        shown = r"\d certificates?" if name == "eps-authorities" else re.escape(str(value))
        until(name, lambda: self.has_metric(f'setting="{name}",used="{shown}"'))

    def publish(self, content, name="list"):
        (self.lists / ".new").write_bytes(content)
        (self.lists / ".new").replace(self.lists / name)

    def prepare(self, order):
        return self.eps.request("POST", PREPARE, unsigned(order)).ok().json

    def signed(self, order, signer=None, at=None, **options):
        prepared = self.prepare(order)
        if at:
            prepared["parameter"][0]["valueString"] = base64.b64encode(with_digest(prepared, documented_digest(order, at))).decode()
            prepared["parameter"][1]["valueString"] = at.isoformat(timespec="seconds")
        return (signer or self.signer).sign(order, prepared, **options)

    def order(self, signer=None, at=None, **facts):
        """A new prescription, and the warnings that its prescriber got."""
        new = e.new(**facts)
        return new, warnings(self.eps.send(self.signed(new.order(), signer, at)))

    def passes(self, prescription):
        """Returns the warnings that the pharmacy got."""
        response = self.eps.send(prescription.release("FA123"))
        assert e.orders(response, "failedPrescriptions") == []
        order, = e.orders(response)
        return " ".join(tag["display"] for tag in order.get("meta", {}).get("tag", []) if tag["system"] == "urn:spine:signature")

    def fails(self, prescription, reason, issue=1, is_restored=False):
        """After a restore, a notification is recorded without a release, which may have been lost."""
        response = self.eps.send(prescription.release("FA123"))
        assert e.orders(response) == []
        outcome, order = e.orders(response, "failedPrescriptions")
        assert reason in outcome["issue"][0]["diagnostics"]
        assert outcome["issue"][0]["details"]["coding"][0]["display"] == "Signature is invalid."
        assert e.part(outcome, "supportingInfo-prescription")["valueReference"]["identifier"] == order["identifier"]
        assert is_restored or self.eps.send(prescription.dispense("FA123", issue=issue)).status == 400
        return order


@pytest.fixture(scope="module")
def service(module_clusters, module_folder):
    service = Service(module_clusters.serving(nodes=1), module_folder / "keys")
    service.earlier = [e.new(), e.new()]
    service.eps.ok(*(each.order() for each in service.earlier))
    service.set("eps-signatures-from", datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z"))
    service.set("eps-authorities", service.authority.certificate)
    return service


def test_the_digest_is_as_documented(service):
    order = e.new(items=2, nominated="FA123").order()
    rx.first_item(order)["note"] = [{"text": 'Siân: ½ "tablet"\n\\/'}]
    prepared = service.prepare(order)
    digest, time, algorithm = (each["valueString"] for each in prepared["parameter"])
    assert algorithm == "RS256"
    assert base64.b64decode(digest) == with_digest(prepared, documented_digest(order, datetime.fromisoformat(time)))


@pytest.mark.parametrize("algorithm, example", [
    ("RS1", "spec/prepare/eRD-primary-example-res.json"), ("RS256", "primary-care/repeat-prescribing/1-Prepare-Response-200_OK.json")])
def test_a_client_may_build_the_order_again_after_signing(service, algorithm, example):
    service.set("eps-signature-algorithm", algorithm)
    new = e.new(items=2)
    first = new.order()
    rx.first_item(first)["dispenseRequest"]["quantity"]["value"] = "28"
    prepared = service.prepare(first)
    service.set("eps-signature-algorithm", "RS256")
    assert prepared["parameter"][2]["valueString"] == algorithm
    if EXAMPLES.exists():
        assert with_digest(prepared, b"") == with_digest(json.loads((EXAMPLES / example).read_text()), b"")
    new.nominated = "FA123"
    second = json.loads(json.dumps(new.order(), sort_keys=True))
    second["entry"].insert(1, second["entry"].pop(3))
    rx.first_item(second)["dispenseRequest"]["quantity"]["value"] = 28.0
    assert warnings(service.eps.send(service.signer.sign(second, prepared))) == ""
    assert service.passes(new) == ""


@pytest.mark.skipif(not EXAMPLES.exists(), reason="needs ../shared/nhs")
def test_the_published_order_matches_its_prepare_request(service):
    first, order = (json.loads((EXAMPLES / f"spec/{name}/eRD-primary-example-req.json").read_text())
                    for name in ("prepare", "prescribing/prescription-order"))
    signed = service.authority.issue("555086689106_Prescriber").sign(order, service.prepare(first))
    assert "signature" not in warnings(service.eps.send(signed))


@pytest.mark.parametrize("kind, change", [
    ("MedicationRequest", lambda item: item["dispenseRequest"]["quantity"].update(value=280)),
    ("MedicationRequest", lambda item: item["medicationCodeableConcept"]["coding"][0].update(display="Morphine")),
    ("MedicationRequest", lambda item: item.update(note=[{"text": "Double the dose"}])),
    ("Patient", lambda patient: patient.update(birthDate="2020-01-01")),
    ("Organization", lambda practice: practice["telecom"][0].update(value="01134960999")),
    ("Provenance", lambda provenance: provenance["signature"][0].update(when=day(-1).isoformat()))])
def test_a_change_after_signing_fails(service, kind, change):
    new = e.new()
    order = service.signed(new.order())
    change(e.resources(order, kind)[0])
    assert "No pharmacy can release" in warnings(service.eps.send(order))
    service.fails(new, "digest does not match")


def test_copied_and_damaged_signatures_fail(service):
    original = service.signed(e.new().order())
    copied = base64.b64decode(signature(original)["data"])
    value, chance = re.compile(rb"<SignatureValue>[^<]*"), random.Random(60)
    cases = [(lambda _: copied, "digest does not match"), (lambda xml: value.sub(value.search(copied)[0], xml), "certificate's key"),
             (lambda xml: xml.replace(b"rsa-sha256", b"hmac-sha256"), "SignatureMethod"), (lambda xml: xml + b" " * 40_000, "32 KiB"),
             (lambda xml: xml.replace(b"<X509Certificate>MII", b"<X509Certificate>AII"), "not a certificate")]
    for damage, reason in cases + [(lambda xml: xml[:chance.randrange(1, len(xml))], "not an XML")] * 3:
        new = e.new()
        order = service.signed(new.order())
        signature(order)["data"] = base64.b64encode(damage(base64.b64decode(signature(order)["data"]))).decode()
        assert reason in warnings(service.eps.send(order))
        service.fails(new, reason)
    e.resources(original, "Provenance")[0]["signature"] *= 2
    assert "one signature" in warnings(service.eps.send(original))


def test_the_certificate_must_be_good_at_signing_and_on_arrival(service):
    issue = service.authority.issue
    for signer, at, reason in [
            (Authority.create(service.folder / "namesake").issue(), None, "not trusted"),
            (issue("expired", days=(-9, -1)), day(-2), "arrived (certificate has expired"),
            (None, day(-31), "was signed (certificate is not yet valid"), (None, day(1), "after the order arrived"),
            (issue("short", bits=1024), None, "2048 bits"), (issue("cipher", ["key_encipherment"]), None, "signing key")]:
        new, said = service.order(signer, at)
        assert reason in said
        service.fails(new, reason)
    assert service.passes(service.order(at=day(-2))[0]) == ""


def test_an_operator_can_refuse_what_is_a_warning(service):
    colleague = service.authority.issue("5550000000021_Colleague")
    (first, said), (second, _) = service.order(colleague), service.order(colleague)
    assert "SDS user ID" in said and "SDS user ID" in service.passes(first)
    service.set("eps-refuse", "signature,signer")
    service.fails(second, "SDS user ID")
    forged = e.new()
    assert service.eps.send(forged.order()).code == "INVALID_VALUE"
    assert service.eps.statuses(forged.id) == ""
    for tracked in (service.eps.search(prescriptionId=second.id), service.eps.search(nhsNumber=second.patient)):
        assert f"{second.id} is invalid" in tracked.text
    assert "replaced the list" in service.cluster.run("settings", "set", "eps-refuse", "signature", code=0).stderr
    service.set("eps-refuse", "")
    assert "is invalid" not in service.eps.search(prescriptionId=second.id).text
    assert "SDS user ID" in service.passes(second)


def test_a_download_reports_a_forgery(service):
    pharmacy, request = e.pharmacy(), rx.new_id()
    forged = e.new(nominated=pharmacy)
    assert "invalid" in warnings(service.eps.send(forged.order()))
    real, _ = service.order(nominated=pharmacy)
    response = service.eps.send(rx.nominated_release(pharmacy), request)
    assert rx.released(response.json) == [(real.id, 1)]
    assert [each["resourceType"] for each in e.orders(response, "failedPrescriptions")] == ["OperationOutcome", "Bundle"]
    assert service.eps.send(rx.nominated_release(pharmacy), request).json == response.json
    later = service.eps.send(rx.nominated_release(pharmacy))
    assert e.orders(later) == [] and e.orders(later, "failedPrescriptions") == e.orders(response, "failedPrescriptions")
    assert service.eps.send(forged.dispense(pharmacy)).status == 400


def test_earlier_orders_are_released_with_a_warning(service):
    assert "not verified" in service.passes(service.earlier[0])
    service.set("eps-signatures-from", "")
    service.fails(service.earlier[1], "not an XML Signature")


def test_settings_are_checked(service):
    pem, file = service.authority.certificate.read_text(), service.folder / "saved"
    file.write_text(pem + pem[:300])
    for name, value, saying in [
            ("eps-authorities", service.signer.certificate, "not a certificate authority"), ("eps-authorities", file, "cut short"),
            ("eps-authorities", service.signer.key, "no CERTIFICATE"), ("eps-refuse", "singer", "signer"), ("eps-retention", "90", "90d"),
            ("eps-revocation-lists", service.folder / "absent", "not a readable file")]:
        service.cluster.refuses("settings", "set", name, value, saying=saying)
    before = service.cluster.json("settings")
    for content in (service.authority.public.public_bytes(Encoding.DER), (service.signer.key.read_text() + pem).replace("\n", "\r\n").encode("utf-8-sig")):
        file.write_bytes(content)
        assert service.cluster.json("settings", "set", "eps-authorities", file) == before
    assert "applied again" in service.cluster.run("settings", "set", "receipt-retention", "23h").stderr


@pytest.mark.parametrize("nodes, others", [(1, 0), pytest.param(3, 200_000, marks=pytest.mark.full)])
def test_revocation_and_a_restore(clusters, spinectl, folder, nodes, others):
    service = Service(clusters.serving(nodes=nodes), folder / "keys")
    authority, cluster = service.authority, service.cluster
    if nodes > 1:
        cluster.ok("keyspace", "create", "fhir-eps", "--partitions", 2, "--replicas", 1)
        service.set("eps-base", "fhir-eps")
        e.ready(cluster)
    service.set("eps-authorities", authority.certificate)
    stolen, retired = authority.issue("555000000002_Stolen"), authority.issue("555000000002_Retired")
    branch, delegated = Authority.create(service.folder / "branch", "branch", authority), e.new()
    assert warnings(service.eps.send(service.signed(delegated.order(), branch.issue(), intermediates=[branch]))) == ""
    (repeat, _), (kept, _), (held, _) = service.order(stolen, repeats=1), service.order(retired), service.order(stolen)
    service.eps.ok(repeat.release("FA123"), repeat.dispense("FA123"), held.release("FA123"))
    arrived = rx.now()
    with check("an overdue list warns"):
        service.publish(old := authority.revocation_list(days=(-3, -2)))
        service.set("eps-revocation-lists", service.lists)
        until("the list", lambda: service.has_metric(r"list_expiry_timestamp_seconds\S+ [1-9]"))
        assert "current revocation list" in service.passes(service.order()[0])
        assert 'revocation list of "authority" expired' in cluster.run("doctor").stdout
    with check("a compromise reaches back, and a retirement does not"):
        until("the next second", lambda: rx.now() > arrived)
        reasons = {stolen: "keyCompromise", retired: "superseded", branch: "cACompromise"}
        current = authority.revocation_list([(each.public.serial_number, day(0), reason) for each, reason in reasons.items()]
                                            + [(serial + 1, day(0), "superseded") for serial in range(others)])
        service.publish(current)
        until("the new list", lambda: all(node.log_tail(5000).count("read EPS's revocation lists") > 1 for node in cluster.nodes))
        # A member logs the read before it applies the list.
        until("its revocations", lambda: service.has_metric(rf"\nspine_eps_revocations {len(reasons) + others}\b"))
        service.fails(repeat, "certificate is revoked", issue=2)
        service.fails(delegated, "authority is revoked")
        service.fails(service.order(retired, day(-1))[0], "certificate is revoked")
        assert service.passes(kept) == ""
        assert "revoked" in warnings(service.eps.send(held.dispense("FA123")))
    with check("an older list undoes nothing"):
        service.publish(old)
        until("the refusal", lambda: service.has_metric(r"\nspine_eps_revocation_lists_failing 1"))
        service.fails(repeat, "revoked", issue=2)
    with check("a restored cluster waits for a real list, and verifies as before"):
        waiting, _ = service.order()
        cluster.ok("backup", "create", folder / "point")
        cluster.kill()
        service.publish(Authority.create(folder / "namesake").revocation_list())
        restored = clusters.new(nodes=1)
        spinectl.ok("backup", "restore", folder / "point", "--data-dir", restored.nodes[0].data)
        service.use(restored.serve())
        assert service.eps.send(waiting.release("FA123")).status == 503
        assert "signature was not checked" in warnings(service.eps.send(kept.dispense("FA123")))
        service.publish(base64.b64decode(b"".join(current.splitlines()[1:-1])))
        until("the list in DER", lambda: service.has_metric(r"\nspine_eps_revocation_lists_failing 0"))
        assert service.passes(waiting) == ""
        service.fails(repeat, "revoked", is_restored=True)
        assert "revoked" in warnings(service.eps.send(repeat.dispense("FA123", issue=2)))
        assert service.eps.send(delegated.claim("FA123")).status == 400


@pytest.mark.full
def test_a_secured_cluster(binaries, folder):
    cluster, authority = SecuredCluster(folder / "cluster", binaries, tls=False, nodes=1, sandbox=True), Authority.create(folder / "keys")

    def root(*words):
        return cluster.ctl("root").run(*words, *cluster.connection)

    try:
        cluster.start()
        cluster.wait_serving()
        cluster.enable_access_control({})
        client = services.Client(cluster.nodes, cluster.fhir_token("system/Patient.cru spine/eps.prescriber:Y99999"))
        with check("doctor reports unverified signatures, and trust needs a second person"):
            client.ok("POST", rx.PRESCRIBE, e.new().order())
            assert "unverified signatures" in root("doctor").stdout
            trust = ("settings", "set", "eps-authorities", authority.certificate)
            authority.certificate.write_text(authority.certificate.read_text() * 30)
            request = re.search(r"signing-key FILE (\S+)", said := root(*trust).stderr)
            assert request, said
            fingerprint = hashlib.sha256(authority.public.public_bytes(Encoding.DER)).hexdigest()
            assert cluster.ctl("root").ok("approval", "show", request[1]).stdout.count(fingerprint) == 30
            approval = cluster.ctl("root").ok("approval", "sign", "--signing-key", cluster.approver_key, request[1]).stdout.strip()
            assert root("approval", "submit", approval).returncode == 0
            assert "30 certificates" in root(*trust).stdout
            until("verification", lambda: "unverified signatures" not in root("doctor").stdout)
        with check("a restricted patient's order verifies, and a failed one is redacted too"):
            number, pharmacy = people.number(), e.EPS(cluster.nodes[0], cluster.fhir_token("spine/eps.dispenser:FA123"))
            client.ok("PUT", f"/fhir/Patient/{number}", {
                "resourceType": "Patient", "id": number, "meta": demographics.security("R"), "identifier": [rx.identifier("nhs-number", number)]})
            for name, is_signed in (("passedPrescriptions", True), ("failedPrescriptions", False)):
                new = e.new(patient=number, nominated="FB456")
                order = new.order()
                e.resources(order, "Patient")[0]["address"] = [{"line": ["The Refuge"]}]
                client.ok("POST", rx.PRESCRIBE, authority.issue().signed(client, order) if is_signed else order)
                shown = json.dumps(e.orders(pharmacy.send(new.release("FA123")), name))
                assert new.id in shown and "The Refuge" not in shown and '"FB456"' not in shown
    finally:
        cluster.kill()
