"""The audit log and the two-person rule, on three members with backups."""

import csv
import itertools
import json
import shutil
import subprocess
import threading
import time
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from Harness.calls import failure, http
from Harness.checks import check
from lib import auth, backups, demographics, processes
from lib.backups import endpoints
from lib.spinectl import Spinectl

NHS = "https://fhir.nhs.uk/Id/nhs-number"
CONTENT = "penicillin-allergy"
ALLERGY = {"resourceType": "Observation", "id": "o", "status": "final", "code": {"text": CONTENT}, "subject": {"reference": "Patient/p"}}


class Site:
    def __init__(self, folder, cluster):
        self.folder, self.cluster, binaries = folder, cluster, cluster.binaries
        self.users = auth.Users(self.cluster, binaries)
        self.at = endpoints(self.cluster)
        self.users.add_role("clinical", auth.READWRITE, b"", "fhir")
        self.users.add_role("a", auth.READWRITE, b"a/")
        self.users.add("service", "a", "clinical")
        self.users.add("auditor", "auditor")
        self.root, self.auditor, self.offline = self.users.ctl("root"), self.users.ctl("auditor"), Spinectl(binaries)
        self.repository, self.identity = folder / "repository", folder / "identity.txt"
        self.enable_backups = ["backup", "enable", *self.at, "--repository", self.repository, "--archive-interval", "1s",
                               "--recipient", backups.make_identity(self.identity)]

    def search(self, count, *words):
        """Entries reach the log within a moment of their request."""
        found = []

        def are_there():
            found[:] = self.auditor.json("audit", "search", *self.at, *words)
            return sum(entry["count"] for entry in found) >= count

        processes.wait_until(f"{count} entries for {words}", are_there, 60, pause=0.3)
        return found

    def copied(self):
        """The status, once the repository has every block."""
        status = self.auditor.json("audit", "status", *self.at)
        newest = int(status["checkpoint"].split(":")[0])
        processes.wait_until("the copy", lambda: self.auditor.json("audit", "status", *self.at)["copied_through"] >= newest, 60, pause=0.5)
        return status

    def fhir(self, user, method, path, body=None):
        return http(method, f"{self.cluster.nodes[1].fhir}/{path}", body, self.users.token(user, 1), "application/fhir+json")


@pytest.fixture
def site(folder, clusters):
    return Site(folder, clusters.serving())


@pytest.mark.parametrize("audited", ["all", pytest.param("reads", marks=pytest.mark.full)])
def test_a_number_finds_the_patients_that_have_lost_it(site, audited):
    first, second, erased, disputed, unknown = itertools.islice(demographics.numbers("9990800000"), 5)
    site.root.ok("audit", "set", *site.at, "--keyspace", "fhir", audited)
    site.root.ok(*site.enable_backups)

    def send(method, path, body=None):
        status, text = site.fhir("root", method, path, body)[:2]
        assert status < 300, text
        return text

    def put(name, number):
        send("PUT", f"Patient/{name}", {"resourceType": "Patient", "id": name, "identifier": [{"system": NHS, "value": number}]})

    def reads(number, *source):
        found = site.auditor.json("audit", "search", "--patient", number, *(source or site.at))
        return [entry["patients"] for entry in found if entry["operation"] == "FHIR/read"]

    put("p", first)
    send("PUT", "Observation/o", ALLERGY)
    send("GET", "Observation/o")
    changed = datetime.now(UTC).isoformat()
    put("p", second)
    send("GET", "Patient/p")
    for name, number in (("gone", erased), ("owner", disputed), ("stranger", disputed)):
        put(name, number)
        send("GET", f"Patient/{name}")
    for path in ("Observation/o", "Patient/p", "Patient/stranger"):
        send("DELETE", path)
    send("POST", "Patient/gone/$expunge")
    processes.wait_until("the last entry", lambda: site.auditor.run("audit", "search", *site.at, "--patient", erased).returncode == 0, 60)
    site.copied()
    for source in ((), ("--repository", site.repository, "--identity", site.identity)):
        with check("a deleted or erased Patient's entries are found, and a former number's end with the change"):
            assert [reads(number, *source) for number in (first, second, erased)] == [[["p"]], [["p"], ["p"]], [["gone"]]]
        with check("a number that leads nowhere is no empty success"):
            assert "cannot tell" in site.auditor.run("audit", "search", "--patient", unknown, *(source or site.at), code=1).stderr
    assert reads(second, *site.at, "--until", changed) == [["p"]], "the deletion is outside the period"
    assert reads(disputed) == [["owner"]]
    assert "had the NHS number until" in site.auditor.run("audit", "search", *site.at, "--patient", first).stderr
    with check("the patient's report has them too, or says why not"):
        assert "Observation/o" in str(send("GET", f"AuditEvent/$log?patient={second}"))
        assert "no Patient has this NHS number" in str(send("GET", f"AuditEvent/$log?patient={unknown}"))


def test_requests_are_recorded_and_found(site):
    service = site.users.client("service", 1)
    with check("administrative actions, failed logins and denials are recorded, without secrets"):
        assert failure(service.put, b"b/k", CONTENT.encode())[0] == "PERMISSION_DENIED"
        for name in (b"service", b"mistyped-password"):
            failure(service.call, "Authenticate", {"name": name, "password": b"wrong-password"}, 30)
        failure(site.users.client("root").call, "UserAdd", {"name": b"service", "password": b"new-password"}, 30)
        denied = site.search(1, "--kind", "denied", "--record", "b/k")
        assert [(e["actor"], e["operation"], e["outcome"]) for e in denied] == [("service", "KV/Put", "permission-denied")], denied
        processes.wait_until("the result", lambda: any("failed with" in e["outcome"] for e in site.search(1, "--kind", "result")), 60)
        everything = site.search(1)
        assert sorted(e["actor"] for e in everything if e["outcome"] == "login-failed") == ["", "service"]
        added = [(e["kind"], e["outcome"]) for e in everything if e["operation"] == "Auth/UserAdd" and '"service"' in e["detail"]]
        assert added == [("request", ""), ("result", "ok"), ("request", ""), ("result", "failed with gRPC status 9")], added
        assert not [word for word in (CONTENT, "-password", site.users.passwords["service"]) if word in json.dumps(everything)]
    with check("reads and writes are recorded only once the keyspace asks for it"):
        service.put(b"a/quiet", b"")
        site.root.ok("audit", "set", *site.at, "all")
        revision = service.put(b"a/k", CONTENT.encode())["header"]["revision"]
        service.get(b"a/", range_end=b"a0")
        service.records("History", {"key": b"a/k"})
        found = site.search(3, "--actor", "service", "--record", "a/k")
        assert [(e["kind"], e["operation"], e["outcome"]) for e in found] == [
            ("write", "KV/Put", f"revision {revision}"), ("read", "KV/Range", ""), ("read", "Records/History", "")], found
        assert not site.search(0, "--kind", "write", "--record", "a/quiet")
    with check("the search answers who read a patient's record"):
        site.root.ok("audit", "set", *site.at, "--keyspace", "fhir", "all")
        for resource in ({"resourceType": "Patient", "id": "p"}, {"resourceType": "Patient", "id": "q"}, ALLERGY):
            assert site.fhir("root", "PUT", f"{resource['resourceType']}/{resource['id']}", resource)[0] == 201
        assert site.fhir("root", "GET", "Patient/q")[0] == 200 and site.fhir("service", "GET", "Observation?status=final")[0] == 200
        site.search(1, "--patient", "q", "--kind", "read")
        found = site.search(1, "--patient", "p", "--kind", "read")
        assert [(e["actor"], e["keys"]) for e in found] == [("service", ["Observation/o"])], found
        assert CONTENT not in json.dumps(site.search(1))
    with check("the search shows patients, takes local dates, and reports an unknown actor"):
        words = ["audit", "search", *site.at, "--patient", "p", "--kind", "read"]
        assert [line.split()[7] for line in site.auditor.ok(*words).stdout.splitlines()] == ["PATIENT", "p"]
        # At any time, the date in one of these zones is not UTC's.
        for zone, variable in (("Pacific/Kiritimati", "Pacific/Kiritimati"), ("Pacific/Pago_Pago", "SST11")):
            local = Spinectl(site.cluster.binaries, site.auditor.environment | {"TZ": variable})
            day = datetime.fromisoformat(found[0]["time"]).astimezone(ZoneInfo(zone)).date()
            assert [len(local.json(*words, "--since", day + timedelta(n), "--until", day + timedelta(n))) for n in (-1, 0, 1)] == [0, 1, 0]
        site.auditor.fails(*words, "--since", "2026-02-30", saying="--since")
        assert ["no entry has the actor" in site.auditor.ok(*words, "--actor", name).stderr for name in ("Service", "root")] == [True, False]
    with check("no cell of the CSV is a formula"):
        key = '=1+1,"é";@x'
        failure(service.put, key.encode(), b"")
        site.search(1, "--record", key)
        text = site.auditor.ok("audit", "search", *site.at, "--record", key, "--csv").stdout
        assert [row["keys"] for row in csv.DictReader(text.removeprefix("\ufeff").splitlines())] == ["'=1+1,\"é\";'@x"]
    with check("a split is recorded as the cluster's action"):
        site.root.ok("keyspace", "create", "letters", "--sharded", *site.at)
        site.root.ok("shard", "split", "letters", "--at", "m", "--timeout", 60, *site.at)
        processes.wait_until("the entry", lambda: "Cluster/ReplaceShards" in str(site.search(1, "--keyspace", "letters")), 60)
    with check("every write is recorded once while all members append and one of them restarts"):
        def write(node):
            client = site.users.client("service", node)
            for number in range(150):
                client.put(b"a/many/%d/%d" % (node, number), b"", timeout=60)
        writers = [threading.Thread(target=write, args=(node,)) for node in range(3)]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()
        site.cluster.stop(site.cluster.nodes[2:])
        site.cluster.serve()
        keys = [e["keys"][0] for e in site.search(451, "--kind", "write", "--keyspace", "default")]
        assert len(keys) == len(set(keys)) == 451 and site.auditor.json("audit", "verify", *site.at)["ok"]


@pytest.mark.full
def test_the_log_is_copied_to_the_repository_and_trimmed(site):
    site.root.ok("audit", "set", *site.at, "all")
    assert failure(site.users.client("service").put, b"b/k", b"")[0] == "PERMISSION_DENIED"
    site.search(1, "--kind", "denied", "--record", "b/k")
    site.root.ok(*site.enable_backups)
    for _ in range(3):
        site.root.ok("backup", "now", *site.at)
        status = site.copied()

    def verify(damage):
        copy = site.folder / "copy"
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(site.repository / "audit", copy / "audit", ignore=shutil.ignore_patterns(".partial-*"))
        damage(sorted((copy / "audit").glob("*.age")))
        result = site.offline.run("audit", "verify", "--repository", copy, "--identity", site.identity, "--signer", status["signer"],
                                  "--checkpoint", status["checkpoint"])
        return result.returncode, result.stdout

    def flip(files):
        files[1].chmod(0o600)
        files[1].write_bytes(files[1].read_bytes()[:-1] + bytes([files[1].read_bytes()[-1] ^ 1]))

    with check("the sealed copy verifies without the cluster, and shows nothing without an identity"):
        assert verify(lambda files: None)[0] == 0
        assert not any(b"service" in file.read_bytes() for file in (site.repository / "audit").iterdir())
        backups.make_identity(site.folder / "other.txt")
        assert "wrong key" in site.offline.fails("audit", "verify", "--repository", site.repository, "--identity", site.folder / "other.txt")
        site.offline.ok("backup", "verify", site.repository, "--identity", site.identity)
    for problem, damage in (("altered", flip), ("removed", lambda files: files[1].unlink()),
                            ("truncated", lambda files: [file.unlink() for file in files[1:]])):
        with check(f"a copy that was {problem} is named so"):
            code, text = verify(damage)
            assert code == 1 and text.startswith(f"{problem}: "), text
    with check("the cluster trims what it has copied, and the copy still has it"):
        service = site.users.client("service")
        for number in range(100):
            service.put(b"a/%d" % number + b"k" * 1000, b"")
        site.root.ok("audit", "set", *site.at, "--keep-bytes", 65536)
        processes.wait_until("a trim", lambda: site.auditor.json("audit", "status", *site.at)["trimmed_through"], 60, pause=0.5)
        system = site.users.client("root", keyspace="system")
        processes.wait_until("erased history", lambda: system.records("Retention", {}, 30)["history_floor"] > 1, 60, pause=0.5)
        assert site.auditor.json("audit", "verify", *site.at)["first_block"] > 1 and not site.search(0, "--record", "b/k")
        assert len(site.offline.json("audit", "search", "--repository", site.repository, "--identity", site.identity, "--record", "b/k")) == 1


@pytest.mark.full
def test_destructive_actions_need_a_second_person(site):
    for keyspace in ("default", "fhir"):
        site.root.ok("audit", "set", *site.at, "--keyspace", keyspace, "all")
    site.users.client("service").put(b"a/k", CONTENT.encode())
    assert site.fhir("root", "PUT", "Observation/o", ALLERGY)[0] == 201
    site.root.ok(*site.enable_backups)
    backups.wait_archived(site.root, site.cluster)
    for name in ("second", "root", "stranger"):
        backups.make_signing_key(site.folder / f"{name}.pem")
        subprocess.run(["openssl", "pkey", "-in", site.folder / f"{name}.pem", "-pubout", "-out", site.folder / f"{name}.pub"], check=True)
    for name in ("second", "root"):
        site.root.ok("approval", "enrol", *site.at, name, site.folder / f"{name}.pub")
    site.root.ok("approval", "enable", *site.at)

    def request(*words):
        text = site.root.fails(*words)
        assert "second person's approval" in text, text
        return text.split("--signing-key FILE ")[1].split()[0]

    def sign(text, signer="second", *words):
        return site.offline.ok("approval", "sign", "--signing-key", site.folder / f"{signer}.pem", text, *words).stdout.strip()

    def submit(approval):
        return site.root.run("approval", "submit", *site.at, approval)

    with check("each destructive action needs an approval"):
        for words in (["retention", "set", "--keyspace", "fhir", "--revisions", 1, "--erase-history"], ["backup", "disable"],
                      ["keyspace", "set", "any", "--replicas", 1],
                      ["audit", "set", "reads"], ["auth", "disable"], ["member", "add", "n4", "--peer-urls", "http://127.0.0.1:1", "--learner"],
                      ["member", "add", "s", "--peer-urls", "http://127.0.0.1:1", "--standby"], ["member", "replace", "n1"],
                      ["del", "", "--prefix"], ["backup", "create", site.folder / "point"], ["approval", "disable"],
                      ["auth", "record-policy", "off"],
                      ["approval", "enrol", "third", site.folder / "stranger.pub"], ["retention", "hold", "release", "spine/backup-archive"]):
            request(*words, *site.at)
        request(*site.enable_backups)
        root = site.users.client("root")
        assert "approval" in failure(root.call, "Compact", {"revision": 2}, 30)[1]
        assert failure(root.txn, success=[{"request_delete_range": {"key": b"\0", "range_end": b"\0"}}])[0] == "PERMISSION_DENIED"
        assert "approval" in failure(root.delete, b"\1", range_end=b"\xff", timeout=30)[1]
        assert root.get(b"a/k")["count"] == 1
    with check("a move into partitions that awaits its approval does not stall the archive"):
        move = ["keyspace", "partition", "fhir", "--into", "fhir-new", "--partitions", 2, *site.at]
        fence = request(*move)
        backups.wait_archived(site.root, site.cluster)
    change = ["audit", "set", *site.at, "writes"]
    with check("an approval needs an enrolled key of another person, and time"):
        text = request(*change)
        assert "reads off, writes on" in site.offline.ok("approval", "show", text).stdout
        assert "turn the rule off" in site.offline.ok("approval", "show", request("approval", "disable", *site.at)).stdout
        assert "must first sign" in submit(text).stderr
        assert "private key" in site.root.fails("approval", "enrol", *site.at, "third", site.folder / "stranger.pem")
        assert "not enrolled" in submit(sign(text, "stranger")).stderr
        assert submit(sign(text, "root")).returncode == 0 and request(*change) == text
        expiring = sign(text, "second", "--valid-for", "1s")
        time.sleep(1.1)
        assert "expired" in submit(expiring).stderr
        approval = sign(text)
        assert "signature" in submit(approval[:-5] + "AB"[approval[-5] == "A"] + approval[-4:]).stderr
    with check("an approval allows exactly its request, once"):
        assert submit(approval).returncode == 0
        request("audit", "set", *site.at, "off")
        site.root.ok(*change)
        site.root.ok("audit", "set", *site.at, "all")
        assert request(*change) == text and "already been used" in submit(approval).stderr
        assert any(entry["outcome"] == "approved by second" for entry in site.search(1, "--kind", "request"))
    with check("an approved $expunge erases a resource and its history at every member"):
        status, outcome = site.fhir("root", "POST", "Observation/o/$expunge")
        assert status == 403 and site.fhir("root", "GET", "Observation/o")[0] == 200, outcome
        assert submit(sign(outcome.split("--signing-key FILE ")[1].split('"')[0])).returncode == 0
        assert site.fhir("root", "POST", "Observation/o/$expunge")[0] == 200
        token = site.users.token("root")
        for node in site.cluster.nodes:
            for path in ("Observation/o", "Observation/o/_history", "Observation?status=final", "_history"):
                status, body = http("GET", f"{node.fhir}/{path}", token=token)
                assert status in (200, 404, 410) and CONTENT not in body, (path, status, body)
        assert [e["outcome"] for e in site.search(1, "--kind", "request", "--record", "Observation/o")] == ["approved by second"]
    with check("the approved move ends, and copies that erasure"):
        moved = site.cluster.nodes[0].fhir + "-new/_history"
        assert http("GET", moved, token=token)[0] == 503
        assert submit(sign(fence)).returncode == 0
        site.root.ok(*move)
        status, body = http("GET", moved, token=token)
        assert status == 200 and CONTENT not in body, body
