"""Members that have only their addresses, keys and issuer keep the promises about patients and prescriptions."""

import ssl
from random import Random
from types import SimpleNamespace

import pytest
from lib import fhir, prescriptions, processes
from lib.secured import SecuredCluster
from NHS import eps_client
from Soak import lives, summary_records
from Soak import prescriptions as dispensing
from Soak.rest import REST

pytestmark = pytest.mark.first

ADDRESSES = {"--name", "--zone", "--data-dir", "--listen-client-urls", "--advertise-client-urls", "--listen-peer-urls", "--listen-fhir-urls",
             "--initial-advertise-peer-urls", "--initial-cluster", "--initial-cluster-state", "--initial-cluster-token"}
KEYS = {"--cert-file", "--key-file", "--peer-cert-file", "--peer-key-file", "--peer-trusted-ca-file", "--peer-client-cert-auth",
        "--encryption-key-file"}
ISSUER = {"--fhir-jwks", "--fhir-issuer", "--fhir-audience"}
SERVICE = " ".join(["system/*.cruds", lives.ROLE, summary_records.ROLE, *dispensing.ROLES])


class Site:
    def __init__(self, cluster):
        self.cluster, self.tls = cluster, ssl.create_default_context(cafile=cluster.certificates / "ca.pem")
        self.token = cluster.fhir_token(SERVICE, "service")
        self.service = self.rest(self.token)
        self.before_authorities = self.service.request("POST", prescriptions.PRESCRIBE, (200, 400), eps_client.new().order())
        cluster.verify_signatures()
        self.service.deployment.signer = cluster.prescriber()

    def rest(self, token):
        def base(node, mount, seconds):
            return fhir.Server(node.fhir.removesuffix("fhir") + mount, seconds, token, self.tls)

        return REST(SimpleNamespace(healthy=self.cluster.nodes), SimpleNamespace(base=base), 60)


@pytest.fixture(scope="module")
def site(module_clusters):
    return Site(module_clusters.serving(SecuredCluster, sandbox=False))


def test_only_the_authorities_are_asked_for(site):
    flags = {word for word in map(str, site.cluster.command(site.cluster.nodes[0])) if word.startswith("--")}
    assert flags == ADDRESSES | KEYS | ISSUER
    assert "eps-authorities" in str(site.before_authorities)
    for token in (None, "nonsense"):
        site.rest(token).request("GET", "/fhir/Patient", (401,))


def test_patients_lives(site, seed, pytestconfig):
    chance, numbers = Random(seed), set()
    reviewer = site.rest(site.cluster.fhir_token("system/*.rs spine/override", "reviewer"))
    site.service.request("PUT", lives.BLOCK)
    for _ in range(10 if pytestconfig.option.full else 2):
        life = lives.Life(site.service, reviewer, numbers, "fhir", "fhir")
        for event in life.events(chance):
            event()
            life.check(life.source)
            life.check(life.target)

    def readers():
        entries = site.cluster.ctl("root").json("audit", "search", "--patient", life.target.number, "--kind", "read", *site.cluster.connection)
        return {entry["actor"] for entry in entries} >= {"jwt:service", "jwt:reviewer"}

    processes.wait_until("the audit entries of both readers", readers, 60, pause=0.3)


def test_the_life_cycle_of_prescriptions(site, seed, pytestconfig):
    def connect(chance, seconds):
        return eps_client.EPS(chance.choice(site.cluster.nodes), site.token, site.tls, seconds)

    traffic = dispensing.SignedTraffic(connect, dispensing.PHARMACIES, dispensing.PRESCRIBERS, seed, 0.02)
    traffic.service = site.service
    traffic.start()
    try:
        processes.wait_until("the claims", lambda: traffic.progress() >= (100 if pytestconfig.option.full else 10), 600, pause=0.2)
    finally:
        traffic.stop()
    traffic.check()
