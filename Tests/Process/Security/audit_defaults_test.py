"""Every FHIR base is audited without a setting, and no answered request loses its entry in silence (docs/operations/audit.md)."""

import json
import random
import secrets
import shutil
import signal
import time
from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest
from Durability.lossycluster import LossyCluster
from Harness.calls import eventually, failure, http
from Harness.checks import check
from lib import auth, etcd, fhir, processes, records
from lib.spinectl import Spinectl
from NHS import people
from NHS.clients import PDS
from Operations.operated import listed, metric, settled
from Operations.rebuild_test import roll_back, wait_rebuilt

pytestmark = pytest.mark.first

# Offsets in the journal (docs/formats/access.md).
BOOT, CHECKSUM, RECORDS = slice(16, 52), slice(60, 64), 4096


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def journal(node):
    return node.data / "audit-journal"


def reboot(node):
    """Makes the journal one of another boot of the machine."""
    content = bytearray(journal(node).read_bytes())
    content[BOOT] = b"00000000-0000-4000-8000-000000000000"
    content[CHECKSUM] = crc32c(content[:CHECKSUM.start]).to_bytes(4, "little")
    with journal(node).open("r+b") as file:
        file.write(content[:RECORDS])


def key_flags(folder):
    (folder / "key").write_text(secrets.token_hex(32))
    (folder / "key").chmod(0o600)
    return ["--encryption-key-file", folder / "key"]


class Site:
    """A cluster with one patient."""

    def __init__(self, cluster, is_secured=False):
        self.cluster, self.node = cluster, cluster.nodes[0]
        self.users = auth.Users(cluster, cluster.binaries) if is_secured else None
        self.ctl = self.users.ctl("root") if self.users else Spinectl(cluster.binaries)
        patient = people.patient()
        self.number, self.sent = patient["id"], 0
        assert http("PUT", f"{self.node.fhir}/Patient/{self.number}", patient, self.token(), "application/fhir+json")[0] == 201

    def token(self):
        return self.users.token("root") if self.users else None

    def run(self, *words):
        return self.ctl.run(*words, "--endpoints", ",".join(node.client for node in self.cluster.nodes if node.running()))

    def json(self, *words):
        result = self.run(*words, "-o", "json")
        assert result.returncode == 0, result
        return json.loads(result.stdout)

    def read(self, count=20):
        server = fhir.Server(self.node.fhir, token=self.token())
        for _ in range(count):
            assert server.get(f"Patient/{self.number}").status == 200
        server.close()
        self.sent += count

    def reads(self):
        return self.json("audit", "search", "--patient", self.number, "--kind", "read", "--actor", "root" if self.users else "")

    def settle(self):
        """Until the journal is empty."""
        eventually("an empty journal", lambda: not any(journal(self.node).read_bytes()[RECORDS:]))

    def gaps(self):
        return self.json("audit", "verify")["gaps"]

    def crash(self, damage=lambda: None):
        self.cluster.kill([self.node])
        damage()
        self.cluster.serve()


def test_every_base_is_audited_until_an_operator_says_otherwise(clusters):
    site = Site(clusters.serving(nodes=1, sandbox=False))
    node, cluster = site.node, site.cluster
    cluster.ok("keyspace", "create", "fhir-plain", "--replicas", 1)
    cluster.ok("keyspace", "create", "fhir-parts", "--replicas", 1, "--partitions", 2)

    def use(base, name, token=None):
        """Returns the entries that the requests must leave."""
        url = f"{node.fhir.removesuffix('fhir')}{base}/Patient/{name}"
        eventually(base, lambda: http("PUT", url, {"resourceType": "Patient", "id": name}, token, "application/fhir+json")[0] == 201)
        assert http("GET", url, token=token)[0] == 200
        # A partition's read is recorded whether or not it has the key.
        site.run("get", f"Patient/{name}", "--keyspace", f"{base}.1" if base == "fhir-parts" else base)
        return [("write", "FHIR/update"), ("read", "FHIR/read"), ("read", "Records/Get" if base == "fhir-parts" else "Records/Pipeline")]

    def entries(name):
        return [each for each in site.json("audit", "search", "--record", f"Patient/{name}") if each["outcome"] != "503"]

    def check_audited(base, name, actor, token=None):
        expected = use(base, name, token)
        found = eventually(f"the entries of {name}", lambda: len(found := entries(name)) >= len(expected) and found)
        assert [(each["kind"], each["operation"]) for each in found] == expected
        assert all((each["actor"], each["keyspace"]) == (actor, base) and each["address"].startswith("127.0.0.1:") for each in found), found

    bases = ("fhir", "fhir-plain", "fhir-parts")
    with check("without authentication, callers are recorded by their address"):
        for base in bases:
            check_audited(base, f"open-{base}", "")
        assert set(site.json("audit", "status")["reads"]) == set(bases)
    with check("so are key-value writes and watches, but not those of other keyspaces"):
        client = records.Client(node.endpoint, "fhir")
        client.delete(b"Patient/absent", 30)
        watch = client.stream("Watch", iter([{"create_request": {"key": b"Patient/absent"}}]))
        assert next(watch)["created"]
        watch.cancel()
        cluster.client().put(b"Patient/absent", b"", 30)
        found = eventually("the entries", lambda: len(found := entries("absent")) >= 2 and found)
        assert [(each["kind"], each["keyspace"]) for each in found] == [("write", "fhir"), ("read", "fhir")]
    with check("after auth enable, a PDS read leaves an entry"):
        site.users = auth.Users(cluster, cluster.binaries)
        site.ctl = site.users.ctl("root")
        for words in (["role", "add"], ["user", "grant-role", "root"]):
            assert site.run(*words, "spine/pds.worker").returncode == 0
        PDS(node, site.token()).read(site.number).ok()
        assert [each["operation"] for each in eventually("the entry", site.reads)] == ["FHIR/pds-read"]
        for base in bases:
            check_audited(base, f"root-{base}", "root", site.token())
    with check("off is stored, survives a restart and concerns only its base"):
        for base in ("fhir", "fhir-parts"):
            assert site.run("audit", "set", "off", "--keyspace", base).returncode == 0
        cluster.restart(node)
        for base in ("fhir", "fhir-parts"):
            use(base, "quiet", site.token())
        assert site.run("keyspace", "create", "fhir-later", "--replicas", 1).returncode == 0
        check_audited("fhir-later", "later", "root", site.token())
        assert entries("quiet") == [] and site.json("audit", "status")["unaudited_reads"] == ["default", "fhir", "fhir-parts"]
    assert site.json("audit", "verify")["ok"]


def test_an_issuer_alone_gives_named_entries(clusters, folder, spinectl):
    spinectl.ok("fhir", "keygen", folder / "issuer")
    token = spinectl.ok("fhir", "token", "--signing-key", folder / "issuer/signing-key.pem", "--scope", "system/*.cruds",
                        "--subject", "nurse").stdout.strip()
    cluster = clusters.serving(nodes=1, sandbox=False, flags=[
        "--fhir-jwks", folder / "issuer/jwks.json", "--fhir-issuer", "urn:spine:local", "--fhir-audience", "urn:spine:fhir"])
    url = f"{cluster.nodes[0].fhir}/Patient/p"
    assert http("PUT", url, {"resourceType": "Patient", "id": "p"}, token, "application/fhir+json")[0] == 201
    assert [http("GET", url, token=each)[0] for each in (token, "nonsense")] == [200, 401]
    found = eventually("the entries", lambda: len(found := cluster.json("audit", "search", "--keyspace", "fhir")) >= 3 and found)
    assert [(each["kind"], each["actor"]) for each in found] == [("write", "jwt:nurse"), ("read", "jwt:nurse"), ("denied", "")]


@pytest.mark.parametrize("groups", [0, pytest.param(1, marks=pytest.mark.full)])
def test_a_killed_member_stores_every_answered_read_once(clusters, folder, groups):
    site = Site(clusters.serving(nodes=1, sandbox=False, flags=key_flags(folder)), is_secured=True)
    assert site.run("audit", "set", "all", "--keyspace", "fhir", "--groups", groups).returncode == 0
    eventually("the groups", lambda: [each.get("error") for each in site.json("audit", "status")["groups"]] == [None] * groups)
    for _ in range(3):
        site.read()
        site.cluster.kill()
        killed = datetime.now(UTC)
        assert not any(site.number.encode() in file.read_bytes() for file in site.node.data.glob("audit-journal*"))
        site.cluster.serve()
        processes.wait_until("every read's entry", lambda: len(site.reads()) >= site.sent, 30, 0.3)
        assert all(datetime.fromisoformat(each["time"]) < killed for each in site.reads())
    site.settle()
    assert len(site.reads()) == site.sent and site.gaps() == []


def test_a_gap_is_recorded_and_shown(clusters):
    site = Site(clusters.serving(nodes=1, sandbox=False))
    node = site.node

    def pending():
        """The journal while it has entries."""
        site.read()
        processes.suspend(node.pid)
        content = journal(node).read_bytes()
        node.process.send_signal(signal.SIGCONT)
        return site.number.encode() in content and content

    def check_last_gap(count, cause):
        site.settle()
        gaps = site.gaps()
        assert len(gaps) == count and gaps[-1].endswith(cause), gaps

    with check("a reboot after a clean stop is no gap"):
        site.cluster.stop()
        reboot(node)
        site.cluster.serve()
        site.settle()
        assert site.gaps() == [] and "audit entries" not in site.run("doctor").stdout
    with check("a torn record after the last one is no gap"):
        def tear():
            with journal(node).open("r+b") as file:
                file.seek(RECORDS)
                file.write(b"\x07" * 21)
        site.crash(tear)
        site.read(1)
        eventually("the entry", site.reads)
        assert site.gaps() == []
    with check("after a power loss, an old journal's entries are not stored again"):
        old = eventually("a journal with entries", pending)
        site.settle()
        site.crash(lambda: (journal(node).write_bytes(old), reboot(node)))
        check_last_gap(1, "its machine stopped")
        assert len(site.reads()) == site.sent
    with check("searches of the period, the patient's report and doctor tell the reader"):
        last = datetime.fromisoformat(site.reads()[-1]["time"])
        for words, is_warned in (([], True), (["--actor", "x"], True), (["--until", last.isoformat()], True),
                                 (["--until", (last - timedelta(hours=1)).isoformat()], False),
                                 (["--since", datetime.now(UTC).isoformat()], False)):
            assert ("may be missing, because its machine stopped" in site.run("audit", "search", *words).stderr) == is_warned, words
        assert len(site.json("audit", "search", "--patient", site.number, "--with-coverage")["gaps"]) == 1
        assert "may have lost audit entries" in site.run("doctor").stdout
        assert "the audit log has a gap from" in http("GET", f"{node.fhir}/AuditEvent/$log?patient={site.number}")[1]
    with check("a damaged record is a gap"):
        old = eventually("a journal with entries", pending)
        site.crash(lambda: journal(node).write_bytes(old.replace(site.number.encode(), b"0" * 10, 1)))
        check_last_gap(2, "its journal is damaged")
    with check("so is a journal that is missing after a crash"):
        site.crash(journal(node).unlink)
        check_last_gap(3, "its journal is missing")
    assert site.json("audit", "verify")["ok"]


def test_without_a_journal_responses_wait_for_the_log(clusters):
    site = Site(clusters.serving(nodes=1, sandbox=False))
    site.cluster.stop()
    (site.node.data / "audit-journal.new").mkdir()
    site.cluster.serve()
    assert "has no audit journal" in site.run("doctor").stdout
    site.read()
    records.Client(site.node.endpoint, "fhir").get(f"Patient/{site.number}".encode(), 30)
    site.crash()
    assert Counter(each["operation"] for each in site.reads()) == {"FHIR/read": 20, "KV/Range": 1}


def test_callers_without_credentials_cannot_fill_the_log(clusters):
    site = Site(clusters.serving(nodes=1, sandbox=False), is_secured=True)
    client, sent = etcd.Client(site.node.endpoint), 0

    def deny(count):
        nonlocal sent
        for _ in range(count):
            failure(client.get, b"k", 30)
        sent += count
        eventually("the counts", lambda: sum(each["count"] for each in site.json("audit", "search", "--kind", "denied")) == sent)

    began = datetime.now(UTC)
    deny(100)
    while datetime.now(UTC) - began < timedelta(seconds=3):
        deny(10)
    assert sum(each["operation"] == "KV/Range" for each in site.json("audit", "search", "--kind", "denied")) == 100


@pytest.mark.full
def test_entries_outlast_a_lost_quorum_a_rebuild_and_a_removal(clusters, folder):
    site = Site(settled(clusters, key_flags(folder)))
    cluster, node, key = site.cluster, site.node, f"Patient/{site.number}".encode()

    def read_alone():
        cluster.kill(cluster.nodes[1:])
        client = records.Client(node.endpoint, "fhir")
        for _ in range(5):
            assert client.get(key, 30, serializable=1)["count"] == 1
        client.close()
        assert metric(node, "spine_audit_queued_bytes") > 0

    with check("a member that stops without a quorum keeps its entries, also across a reboot"):
        read_alone()
        cluster.stop([node])
        reboot(node)
        cluster.serve()
        site.settle()
        assert len(site.reads()) == 5 and site.gaps() == []
    with check("a member that rebuilds itself stores its predecessor's entries"):
        old = listed(cluster)[node.name]["id"]
        read_alone()
        cluster.kill([node])
        kept = shutil.copy(journal(node), folder / "kept")
        journal(node).unlink()
        (node.data / "runs").unlink()
        cluster.serve()
        roll_back(cluster, node, b"rebuild", restart=True)
        shutil.copy(kept, journal(node))
        cluster.start([node])
        wait_rebuilt(cluster, node, old)
        site.settle()
        assert len(site.reads()) == 10 and site.gaps() == []
    with check("a removed member leaves a gap"):
        storage = cluster.add_storage("z1")
        cluster.wait_serving([storage])
        gone = cluster.ids[storage.name]
        # The leader looks at the members at most once a second.
        time.sleep(3)
        cluster.kill([storage])
        cluster.ok("member", "remove", gone)
        (gap,) = eventually("the gap", site.gaps)
        assert gone in gap and gap.endswith("it was removed") and "1970" not in gap


@pytest.mark.full
def test_a_power_loss_leaves_a_gap_that_covers_the_lost_reads(folder, binaries, seed):
    cluster = LossyCluster(folder, binaries / "spined", random.Random(seed), nodes=1)
    cluster.binaries = binaries
    try:
        cluster.mount()
        cluster.start()
        cluster.wait_serving()
        site, began = Site(cluster), datetime.now(UTC)
        site.read()
        cluster.power_loss()
        cluster.mount()
        reboot(site.node)
        cluster.start()
        cluster.wait_serving()
        (gap,) = eventually("the gap", site.gaps)
        start, end = (datetime.fromisoformat(gap.split(word)[1].split()[0]) for word in (" from ", " until "))
        assert start < began < end and len(site.reads()) <= site.sent
    finally:
        cluster.end()
