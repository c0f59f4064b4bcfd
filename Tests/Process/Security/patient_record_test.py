"""A patient's record on three secured nodes: references at every node, audit entries and a Subscription's owner.

The second base has one replica, so two of the nodes forward its requests.
"""

import json
import secrets
import uuid

import pytest
from Harness.checks import check
from lib import auth, fhir, processes
from lib.backups import endpoints
from Security.fhir_access_test import Web

SECONDS = 60
NHS, NUMBER = "https://fhir.nhs.uk/Id/nhs-number", "9990000018"
BASES = ("fhir", "fhir-gp")


class Site:
    def __init__(self, clusters):
        self.hook = Web()
        key = clusters.folder / "key"
        key.write_bytes(secrets.token_bytes(32))
        key.chmod(0o600)
        self.cluster = clusters.serving(flags=[
            "--fhir-subscription-hosts", self.hook.address, "--fhir-handling", "strict", "--encryption-key-file", key])
        self.nodes = list(self.cluster.nodes)
        self.users = auth.Users(self.cluster, clusters.binaries)
        self.root, self.at = self.users.ctl("root"), endpoints(self.cluster)
        processes.wait_until("the base", lambda: self.root.run(
            "keyspace", "create", *self.at, "fhir-gp", "--replicas", 1).returncode == 0, SECONDS, pause=0.5)
        for base in BASES:
            self.root.ok("audit", "set", *self.at, "--keyspace", base, "all")
        self.token = self.users.token("root")
        for base in BASES:
            self.put("Patient/ada", base=base, identifier=[{"system": NHS, "value": NUMBER}])

    def url(self, node, base):
        return self.nodes[node].fhir.removesuffix("fhir") + base

    def call(self, method, path, body=None, node=0, base="fhir", token=None, headers=None):
        server = fhir.Server(self.url(node, base), token=self.token if token is None else token)
        try:
            return server.request(method, path, body, headers)
        finally:
            server.close()

    def put(self, name, node=0, base="fhir", token=None, **members):
        kind, resource_id = name.split("/")
        answer = self.call("PUT", name, {"resourceType": kind, "id": resource_id, **members}, node, base, token)
        assert answer.status in (200, 201), answer
        return json.loads(answer.body)

    def audited(self, patient, request_id):
        """The entry of one request, as `audit search --patient` finds it."""
        return processes.wait_until(f"the entry of {request_id} under {patient}", lambda: next(
            (entry for entry in self.root.json("audit", "search", *self.at, "--patient", patient)
             if request_id in (entry["request_id"], entry["operation"])), None), SECONDS, pause=0.3)


def flag(subject):
    return {"status": "active", "code": {"text": "Falls"}, "subject": {"reference": subject}}


@pytest.fixture(scope="module")
def site(module_clusters):
    return Site(module_clusters)


@pytest.mark.parametrize("base", BASES)
def test_a_reference_by_any_nodes_url_is_found_at_every_node(site, base):
    with check(f"/{base}: a reference by any node's URL, written at any node, is found at every node"):
        for writer in range(3):
            for named in range(3):
                # The nodes learn each other's URLs a moment after they start.
                processes.wait_until("a relative reference", lambda writer=writer, named=named, base=base: site.put(
                    f"Flag/f{writer}{named}", writer, base, **flag(f"{site.url(named, base)}/Patient/ada"),
                )["subject"] == {"reference": "Patient/ada"}, SECONDS, pause=0.2)
        for reader in range(3):
            for value in ("ada", f"{site.url((reader + 1) % 3, base)}/Patient/ada"):
                found = site.call("GET", f"Flag?patient={value}&_summary=count", node=reader, base=base)
                assert json.loads(found.body)["total"] == 9, (reader, value, found)


@pytest.mark.parametrize("base", BASES)
def test_requests_are_audited_under_the_patient(site, base):
    with check(f"/{base}: a letter, a count, an allergy by NHS number and a 401 are audited under the patient"):
        # The letter's URL names another node.
        processes.wait_until("the other node's URL", lambda: site.put(
            "Basic/b", base=base, code={"text": "Probe"}, subject={"reference": f"{site.url(1, base)}/Patient/other"},
        )["subject"] == {"reference": "Patient/other"}, SECONDS, pause=0.2)
        site.put("Binary/letter", base=base, contentType="text/plain", data="SGk=")
        site.put("DocumentReference/d", base=base, status="current", subject={"reference": "Patient/ada"},
                 content=[{"attachment": {"url": f"{site.url(1, base)}/Binary/letter"}}])
        site.put("AllergyIntolerance/a", base=base, patient={"identifier": {"system": NHS, "value": NUMBER}},
                 clinicalStatus={"coding": [{"code": "active", "system":
                                             "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical"}]})
        requests = [("Binary/letter", 200), ("Condition?patient=ada&code=1&_summary=count", 200),
                    ("AllergyIntolerance/a", 200), ("Patient/ada", 401)]
        for number, (path, status) in enumerate(requests):
            answer = site.call("GET", path, node=number % 3, base=base, token="" if status == 401 else None,
                               headers={"X-Request-Id": f"{base}-{number}"})
            assert answer.status == status, answer
        for number in range(len(requests)):
            assert site.audited("ada", f"{base}-{number}")["keyspace"] == base


def test_pds_and_nrl_requests_are_audited(site):
    """PDS and NRL entries have the client's address, the request ID and the patient, also without a result"""
    for base, path in [("personal-demographics/FHIR/R4", f"Patient/{NUMBER}"),
                       ("record-locator/consumer/FHIR/R4", f"DocumentReference?subject:identifier={NHS}%7C{NUMBER}")]:
        request_id = str(uuid.uuid4())
        site.call("GET", path, base=base, headers={"X-Request-ID": request_id, "NHSD-End-User-Organisation-ODS": "X26"})
        entry = site.audited(NUMBER, request_id)
        assert entry["address"].startswith("127.0.0.1") and entry["operation"][5:8] in ("pds", "nrl"), entry


def test_a_subscription_is_audited_and_ends_with_its_owner(clusters):
    site = Site(clusters)
    site.users.add_role("clinical", auth.READWRITE, b"", "fhir")
    site.users.add("ward", "clinical")

    def subscription():
        return json.loads(site.call("GET", "Subscription/s").body)

    with check("a notification is audited, and its credentials cannot be read"):
        site.put("Subscription/s", token=site.users.token("ward"), status="requested", reason="test", criteria="Flag",
                 channel={"type": "rest-hook", "endpoint": f"http://{site.hook.address}/in",
                          "payload": fhir.MEDIA_TYPE, "header": ["Authorization: Bearer 1234"]})
        site.put("Flag/before", **flag("Patient/ada"))
        entry = site.audited("ada", "FHIR/notification")
        assert (entry["actor"], entry["address"]) == ("ward", site.hook.address), entry
        assert subscription()["channel"]["header"] == ["Authorization: ********"]
    with check("a deleted user's Subscription gets nothing, also from a new leader"):
        site.root.ok("user", "delete", *site.at, "ward")
        statuses = [auth.connect(node.endpoint, site.token, "fhir").status(SECONDS) for node in site.nodes]
        leader = next(node for node, status in zip(site.nodes, statuses, strict=True)
                      if status["leader"] == status["header"]["member_id"])
        site.cluster.kill([leader])
        site.nodes.remove(leader)
        processes.wait_until("a write", lambda: site.call(
            "PUT", "Flag/after", {"resourceType": "Flag", "id": "after", **flag("Patient/ada")}).status < 300,
            SECONDS, pause=0.3)
        processes.wait_until("the error", lambda: "ward may no longer read" in subscription().get("error", ""), SECONDS)
        assert set(site.hook.paths) == {"/in/Flag/before"}, site.hook.paths
