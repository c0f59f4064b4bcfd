"""A member refuses an upgrade after which it would stop serving, and leaves its data to the earlier release.

With --released=DIR the earlier release is that one. Otherwise it is this build at level 5, without the file that names its start.
"""

import hashlib
from datetime import UTC, datetime

import pytest
from Compatibility.stored_clusters_test import Stored
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED, log
from lib import prescriptions, processes, services
from lib.prescriptions import PRESCRIBE, Prescription
from lib.signing import Authority

pytestmark = pytest.mark.first

AUTHENTICATE, AUTHORITIES, TOKENS = "Start spined with --insecure", "eps-authorities", "need a valid token"
KEY = "--encryption-key-file, or with --allow-unencrypted"
STEPS = {AUTHENTICATE, AUTHORITIES, TOKENS, KEY}


def files(node):
    return {path: path.is_file() and hashlib.sha256(path.read_bytes()).digest() for path in node.data.rglob("*") if path.name != "reserve"}


def refusal(cluster, node):
    """What the member says instead of starting."""
    before, earlier = files(node), len(log(node)) if (node.folder / "log").exists() else 0
    cluster.start([node])
    processes.wait_until("the refusal", lambda: not node.running() or cluster.serves(node), 60)
    assert node.process.poll() == 1, "the member has started"
    node.process = None
    assert files(node) == before
    said = log(node)[earlier:]
    assert "is from an earlier release, and was not changed" in said, said
    return said


class Upgrade:
    def __init__(self, clusters, released, **options):
        self.cluster, self.released = clusters.new(sandbox=False, **options), released
        self.cluster.flags += ["--disk-reserve-bytes", "0"]
        self.node, self.serial = self.cluster.nodes[0], 0

    def run_old(self, *nodes):
        for node in nodes:
            self.cluster.changed[node.name] = {}
            self.cluster.extra[node.name] = [] if self.released else ["--max-cluster-level", "5", "--sandbox"]
            if self.released:
                self.cluster.programs[node.name] = self.released / "spined"
        self.cluster.serve(list(nodes))

    def make_new(self, node, *flags, is_exposed=False):
        """Kills a member of the earlier release, so that its newest writes are only in its log."""
        if node.running():
            self.cluster.kill([node])
            if not self.released:
                (node.data / "upgraded").unlink()
        self.cluster.programs.pop(node.name, None)
        self.cluster.extra[node.name] = ["--max-cluster-level", "5", *flags]
        self.cluster.changed[node.name] = {"--listen-client-urls": f"{node.scheme}://0.0.0.0:{node.client_port}"} if is_exposed else {}

    def missing(self, node, *flags, **options):
        self.make_new(node, *flags, **options)
        said = refusal(self.cluster, node)
        return {step for step in STEPS if step in said}

    def starts(self, node, *flags, **options):
        self.make_new(node, *flags, **options)
        self.cluster.serve([node])

    def prescribe(self, nodes=None, signer=None):
        self.serial += 1
        client = services.Client(nodes or self.cluster.nodes)
        made = Prescription(prescriptions.prescription_id(self.serial, "Y99999"), "9990000018")
        client.ok("POST", PRESCRIBE, signer.signed(client, made.order()) if signer else made.order())
        return made


@pytest.fixture
def upgrades(clusters, pytestconfig):
    released = pytestconfig.option.released and pytestconfig.option.released.resolve()
    return lambda **options: Upgrade(clusters, released, **options)


def test_every_missing_step_is_named_and_then_suffices(upgrades, folder, spinectl):
    site = upgrades(nodes=1)
    cluster, node, authority = site.cluster, site.node, Authority.create(folder / "eps")
    site.run_old(node)
    with check("without prescriptions, only a listener on the network lacks something"):
        assert site.missing(node, is_exposed=True) == {AUTHENTICATE}
    with check("the earlier release starts again, and its first order counts although it is only in the log"):
        site.run_old(node)
        site.prescribe()
        assert site.missing(node, is_exposed=True) == {AUTHENTICATE, AUTHORITIES}
    with check("each flag excuses only its own step"):
        assert site.missing(node, "--insecure", is_exposed=True) == {AUTHORITIES}
        assert site.missing(node, "--sandbox", is_exposed=True) == {AUTHENTICATE}
    with check("an issuer that has not been enforced is a step too"):
        spinectl.ok("fhir", "keygen", folder / "keys")
        issuer = ["--fhir-jwks", folder / "keys/jwks.json", "--fhir-issuer", "urn:issuer", "--fhir-audience", "urn:audience"]
        assert site.missing(node, *issuer) == {TOKENS, AUTHORITIES}
    with check("the steps count although they are only in the log"):
        site.run_old(node)
        cluster.ok("settings", "set", "eps-authorities", authority.certificate)
        (folder / "password").write_text("only for this test")
        cluster.ok("user", "create", "root", "--password-file", folder / "password")
        cluster.ok("user", "grant-role", "root", "root")
        cluster.ok("auth", "enable")
        site.starts(node, *issuer, is_exposed=True)


def test_only_the_first_start_after_an_earlier_release_is_checked(upgrades):
    site = upgrades(nodes=1)
    cluster, node = site.cluster, site.node
    site.run_old(node)
    site.prescribe()
    site.starts(node, "--insecure", "--sandbox", is_exposed=True)
    with check("this release starts again below its level, whatever its flags are"):
        assert not cluster.stop()
        site.starts(node, is_exposed=True)
    with check("after a rollback, the next upgrade is checked again"):
        assert not cluster.stop()
        outdated = (node.data / "upgraded").read_bytes()
        site.run_old(node)
        assert not cluster.stop()
        (node.data / "upgraded").write_bytes(outdated)
        assert site.missing(node) == {AUTHORITIES}
    with check("a state that cannot be read is refused with a step"):
        (node.data / "state/CURRENT").write_text("MANIFEST-999999\n")
        assert "cannot be checked for this release" in refusal(cluster, node)


def test_a_member_of_an_encrypted_cluster_needs_a_key(upgrades):
    site = upgrades(nodes=1)
    site.run_old(site.node)
    site.cluster.ok("settings", "set", "encryption", "on")
    assert site.missing(site.node, "--sandbox") == {KEY}
    site.starts(site.node, "--allow-unencrypted")


def test_required_client_certificates_are_authentication(upgrades):
    site = upgrades(nodes=1, secure=True)
    site.run_old(site.node)
    site.starts(site.node, is_exposed=True)


@pytest.mark.parametrize("base", ["fhir", pytest.param(PARTITIONED, marks=pytest.mark.full)])
def test_the_other_members_still_prescribe(upgrades, folder, base):
    site = upgrades(flags=["--eps-base", base])
    cluster, (first, *others) = site.cluster, site.cluster.nodes
    site.run_old(*cluster.nodes)
    cluster.use_base(base)
    storage = cluster.new_node()
    cluster.programs |= {storage.name: cluster.programs[first.name]} if site.released else {}
    cluster.extra[storage.name] = cluster.extra[first.name]
    cluster.join(storage, cluster.json("member", "add", storage.name, "--storage", "--peer-urls", storage.peer, "--zone", storage.zone)["options"])
    cluster.wait_serving([storage])
    site.prescribe([first])
    assert site.missing(first) == {AUTHORITIES}
    if base == PARTITIONED:
        with check("a member without the partitions would run EPS's rules, so it refuses too"):
            assert site.missing(storage) == {AUTHORITIES}
    else:
        with check("a member without the base starts, and forwards to those that hold it"):
            site.starts(storage)
            others = [storage]
    services.Client(others).release(site.prescribe(others), "FA123")
    with check("after the step, the upgraded member prescribes"):
        site.run_old(first)
        authority = Authority.create(folder / "eps")
        cluster.ok("settings", "set", "eps-authorities", authority.certificate, at=first)
        site.starts(first)
        services.Client([first]).release(site.prescribe([first], authority.issue()), "FA123")


@pytest.mark.parametrize("version", ["0.3.0", pytest.param("0.4.0", marks=pytest.mark.full)])
def test_a_stopped_cluster_gets_its_authorities_without_the_earlier_release(clusters, folder, version):
    stored = Stored(clusters, version, is_secured=True)
    cluster, first = stored.cluster, stored.cluster.nodes[0]
    cluster.sandbox, usual = False, list(cluster.flags)
    if version == "0.4.0":
        assert "--sandbox --listen-fhir-urls ''" in refusal(cluster, first)
        cluster.flags += ["--sandbox", "--listen-fhir-urls", ""]
    cluster.start()
    eventually("the members", lambda: cluster.run("status", *stored.login).returncode == 0, pause=0.5)
    if version == "0.3.0":
        assert "settings set eps-authorities" in log(first)
    now = datetime.fromtimestamp(stored.seconds, UTC).strftime("%FT%TZ")
    cluster.ok("settings", "set", "eps-signatures-from", now, *stored.login)
    cluster.ok("settings", "set", "eps-authorities", Authority.create(folder / "eps").certificate, *stored.login)
    if version == "0.4.0":
        assert not cluster.stop()
        cluster.flags = usual
    cluster.serve()
    stored.expect_messages(first)
