"""`spinectl doctor` and `debug bundle` on real clusters with real faults (docs/operations/doctor.md)."""

import base64
import json
import os
import signal
import ssl
import subprocess
import urllib.request

import pytest
from Durability.clock_test import serve_with_shiftable_clocks, shift
from Durability.stall_test import SYNCS, delayed
from Durability.tracing import require_strace
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import processes
from lib.backups import endpoints, make_identity
from lib.certificates import Authority
from lib.secured import SecuredCluster, write_secret
from lib.spinectl import Spinectl

# These depend on the machine's own disk.
DISKS = "disk-space,disk-latency"
DEVELOPMENT = "authentication,tls,backups"
SKIP = f"{DISKS},{DEVELOPMENT}"
N3_LOST = {"critical members n3", "warning quorum -", "warning zones -"}
MARKER = "zq7marker"


class Doctor:
    def __init__(self, ctl, *options):
        self.ctl, self.options = ctl, options

    def report(self, *options, skip=DISKS):
        result = self.ctl.run("doctor", *self.options, *options, "--skip", skip, "--output", "json")
        assert result.stdout, result
        report = json.loads(result.stdout)
        assert result.returncode == (1 if report["findings"] else 2 if report["unchecked"] else 0), result
        assert report["healthy"] == (result.returncode == 0), result
        assert all(finding["action"] and finding["runbook"] for finding in report["findings"]), result
        return report

    def finds(self, expected, *options, skip=DISKS, among_others=False):
        """Waits for these findings, each "SEVERITY CHECK MEMBER"; for none, until all is well."""
        last = {}

        def matches():
            last.update(self.report(*options, skip=skip))
            found = {f"{f['severity']} {f['check']} {f.get('member', '-')}" for f in last["findings"]}
            return found >= expected if among_others else found == expected and (expected or last["healthy"])

        try:
            processes.wait_until("the findings", matches, PATIENCE)
        except TimeoutError:
            raise AssertionError(f"expected {expected}, got {last}") from None
        return last


def status(report, name):
    return next(outcome["status"] for outcome in report["checks"] if outcome["name"] == name)


def unpack(archive):
    """The files of a bundle, as tar(1) extracts them."""
    folder = archive.with_suffix(".d")
    folder.mkdir()
    result = subprocess.run(["tar", "-xzf", archive, "-C", folder], capture_output=True, text=True, check=True)
    assert not result.stderr, result.stderr
    return {str(file.relative_to(folder / "spine-debug")): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@pytest.fixture(scope="module")
def shiftable(module_clusters):
    return serve_with_shiftable_clocks(module_clusters.new())


@pytest.fixture
def development(shiftable):
    """A shared cluster. Members that an earlier test killed run again."""
    return shiftable.serve()


@pytest.fixture
def doctor(development, spinectl):
    return Doctor(spinectl, "--endpoints", development.endpoints[0])


def test_a_development_cluster(doctor, spinectl):
    """a development cluster lacks authentication, TLS and backups, which can be skipped"""
    doctor.finds({"warning authentication -", "warning tls -", "critical backups -"})
    text = spinectl.fails("doctor", *doctor.options)
    assert "CRITICAL backups:" in text and "spinectl backup enable" in text and "docs/operations/backup.md" in text
    assert status(doctor.finds(set(), skip=SKIP), "backups") == "skipped"
    assert "no check is named backup;" in spinectl.fails("doctor", *doctor.options, "--skip", "backup")


def test_the_safety_flags(clusters, spinectl):
    cluster = clusters.new(sandbox=False)
    cluster.extra.update(n1=["--insecure", "--sandbox"], n2=["--sandbox"])
    doctor = Doctor(spinectl, *endpoints(cluster.serve()))
    with check("status shows each member's flags"):
        assert [row["flags"] for row in cluster.json("status")] == [["--insecure", "--sandbox"], ["--sandbox"], []]
        assert [line.split()[-1] for line in cluster.ok("status").splitlines()] == ["FLAGS", "--insecure,--sandbox", "--sandbox", "none"]
    with check("doctor names the open member, the sandboxes, and the members that disagree"):
        report = doctor.finds({"critical members -", "critical authentication -", "warning authentication -"}, skip=f"{DISKS},tls,backups")
        assert report["flags"] == {"n1": ["--insecure", "--sandbox"], "n2": ["--sandbox"], "n3": []}
        assert [finding["summary"] for finding in report["findings"]] == [
            "the members disagree on --insecure: it is set on n1, and not on n2, n3",
            "the members disagree on --sandbox: it is set on n1, n2, and not on n3",
            "authentication is off, so any client may read and change every record through n1",
            "--sandbox is set on n1, n2, so the clinical rules only warn"]


def test_a_sandbox_is_shown_although_its_check_is_skipped(doctor, spinectl):
    """a sandbox passes with a development cluster's skips, and is still shown"""
    doctor.finds(set(), skip=SKIP)
    assert "--sandbox: n1, n2, n3\n" in spinectl.run("doctor", *doctor.options, "--skip", SKIP).stdout


def test_a_wrong_clock(development, doctor, request):
    """a wrong clock is found on a member that --endpoints does not name"""
    request.addfinalizer(lambda: shift(development, development.nodes[2], 0))
    shift(development, development.nodes[2], 3600)
    report = doctor.finds({"critical clocks n3"}, skip=SKIP)
    assert "60 min ahead" in report["findings"][0]["summary"], report


@pytest.mark.full
def test_a_held_upgrade_and_a_foreign_member(development, clusters, spinectl):
    """a held upgrade and a member at an older level are found"""
    older = clusters.new()
    older.extra["n2"] = ["--max-cluster-level", "5"]
    older.serve().ok("upgrade", "hold")
    report = Doctor(spinectl, *endpoints(older)).finds({"warning versions -"}, skip=SKIP)
    assert ["level 5: n2" in report["findings"][0]["summary"], "held" in report["findings"][1]["summary"]] == [True] * 2
    both = f"{development.endpoints[0]},{older.endpoints[0]}"
    report = Doctor(spinectl, "--endpoints", both).finds({"warning members -"}, skip=SKIP)
    assert "another cluster" in report["findings"][0]["summary"], report


@pytest.mark.full
def test_lag_and_slow_syncs(development, doctor):
    require_strace()
    leader = development.leader()
    slow = next(node for node in development.nodes[1:] if node is not leader)
    with check("a replica that stops applying lags"), delayed(slow, "futex", 600, thread="spine-apply"):
        for number in range(3):
            development.ok("put", f"key{number}", "value", at=development.nodes[0])
        doctor.finds({f"warning lag {slow.name}"}, "--timeout", 4, skip=SKIP, among_others=True)
    with check("slow syncs are found"), delayed(slow, SYNCS, 0.2):
        for number in range(10):
            development.ok("put", f"key{number}", "value", at=slow)
        doctor.finds({f"warning disk-latency {slow.name}"}, skip="disk-space", among_others=True)


@pytest.mark.full
def test_a_member_that_hangs(development, doctor, request):
    """a member that hangs is unreachable, and its checks are not passed"""
    request.addfinalizer(lambda: os.kill(development.nodes[2].pid, signal.SIGCONT))
    processes.suspend(development.nodes[2].pid)
    report = doctor.finds(N3_LOST, "--timeout", 4, skip=SKIP)
    assert [status(report, name) for name in ("lag", "replicas", "certificates")] == ["incomplete"] * 3, report


def test_a_killed_member(development, doctor):
    """a killed member is found, and after its restart nothing is"""
    development.kill(development.nodes[2:])
    doctor.finds(N3_LOST, skip=SKIP)
    development.start()
    doctor.finds(set(), skip=SKIP)
    assert "disk-latency" not in [gap["check"] for gap in doctor.report(skip="disk-space")["unchecked"]]


def test_no_member_runs(development, doctor):
    """with no member running, nothing passes"""
    development.kill()
    report = doctor.finds({"critical members -"})
    assert "passed" not in [outcome["status"] for outcome in report["checks"]], report


@pytest.mark.full
def test_one_zone_and_an_exceeded_quota(clusters, spinectl):
    """voters in one zone, and an exceeded quota, are found"""
    cluster = clusters.new(flags=["--quota-backend-bytes", 4 << 20])
    for node in cluster.nodes:
        node.zone = "z1"
    doctor = Doctor(spinectl, *endpoints(cluster.serve()))
    assert "all voters are in zone z1" in doctor.finds({"warning zones -"}, skip=SKIP)["findings"][0]["summary"]
    processes.wait_until("the alarm", lambda: cluster.run("put", "k", os.urandom(60_000).hex()).returncode, PATIENCE, 0)
    assert "NOSPACE" in doctor.report(skip=SKIP)["findings"][0]["summary"]


def serve_secured(clusters):
    cluster = clusters.serving(SecuredCluster, sandbox=False)
    cluster.enable_access_control({"operator": ["operator"]}, limits=False, two_person=False)
    cluster.ctl("root").ok("backup", "enable", *cluster.connection, "--repository", cluster.folder / "backups",
                           "--recipient", make_identity(cluster.folder / "identity"))
    return cluster


@pytest.fixture(scope="module")
def secured(module_clusters):
    return serve_secured(module_clusters)


def first_member(cluster):
    return ["--endpoints", cluster.endpoints[0], "--cacert", cluster.certificates / "ca.pem"]


@pytest.mark.full
def test_a_bundle(secured, folder):
    cluster, ctl = secured, secured.ctl("operator")
    bundle = ["debug", "bundle", *cluster.connection, "--output"]
    with check("a bundle has every member's state and logs, and no record or secret"):
        root, token = cluster.ctl("root"), cluster.fhir_token()
        root.ok("put", *cluster.connection, f"{MARKER}-key", f"{MARKER}-value")
        ctl.fails("get", *cluster.connection, f"{MARKER}-denied")
        write_secret(folder / "wrong", f"{MARKER}-user:{MARKER}-password")
        ctl.fails("status", *cluster.connection, "--credentials", folder / "wrong")
        patient = {"resourceType": "Patient", "id": MARKER, "name": [{"family": MARKER}]}
        context = ssl.create_default_context(cafile=cluster.certificates / "ca.pem")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        headers = {"content-type": "application/fhir+json", "authorization": f"Bearer {token}"}
        for path, body, method in ((f"/{MARKER}", json.dumps(patient).encode(), "PUT"), (f"?family={MARKER}", None, "GET")):
            request = urllib.request.Request(f"{cluster.nodes[0].fhir}/Patient{path}", body, headers, method=method)
            assert MARKER.encode() in opener.open(request, timeout=60).read()
        archive = folder / "bundle.tar.gz"
        ctl.ok(*bundle, archive, *[word for node in cluster.nodes for word in ("--log", node.folder / "log")])
        assert archive.stat().st_mode & 0o777 == 0o600
        files = unpack(archive)
        assert json.loads(files["manifest.json"])["missing"] == [], files["manifest.json"]
        assert json.loads(files["doctor.json"])["checks"] and files["logs/2-n2-log"].count(b"\n") > 3
        for name, text in (("status.json", b"raft_term"), ("metrics.txt", b"spine_raft_term"), ("members.json", b'"n3"'),
                           ("zones.json", b'"z3"'), ("version.json", b"etcdserver"), ("upgrade.json", b"level"),
                           ("backup.json", b"recipients"), ("alarms.json", b"{}"), ("clocks.json", b"members")):
            assert [text in data for path, data in files.items() if path.endswith(f"/{name}")] == [True] * 3, name
        secrets = [MARKER, base64.b64encode(MARKER.encode()).decode(), MARKER.encode().hex(), token.split(".")[2],
                   "PRIVATE KEY", cluster.encryption_key.read_text().strip(),
                   *[cluster.password_file(user).read_text().strip() for user in ("root", "operator")]]
        assert not [(name, secret) for name, data in files.items() for secret in secrets if secret.encode() in data]

    with check("a bundle overwrites nothing, and takes no other file for a log"):
        before, listing = archive.read_bytes(), set(folder.iterdir())
        assert "already exists" in ctl.fails(*bundle, archive) and archive.read_bytes() == before
        assert "No such file" in ctl.fails(*bundle, folder / "absent" / "b.tar.gz")
        for log, cause in ((cluster.certificates / "n1-key.pem", "private key"), (folder / "absent", "No such file"),
                           (cluster.credentials_file("root"), "not a log"), (folder, "Is a directory")):
            assert cause in ctl.fails(*bundle, folder / "b.tar.gz", "--log", log), log
        # A limit on file size stands in for a full disk.
        full = subprocess.run(["sh", "-c", 'trap "" XFSZ; ulimit -f 2; exec "$@"', "sh", ctl.program, *bundle, folder / "b.tar.gz"],
                              env=os.environ | ctl.environment, capture_output=True, text=True, timeout=120, check=False)
        assert full.returncode == 1 and "File too large" in full.stderr, full
        assert set(folder.iterdir()) == listing

    with check("of a long log, a bundle takes the last whole lines and says so"):
        line = b"2026-01-01T00:00:00+0000 info spined: [NodeRuntime] a line\n"
        (folder / "long").write_bytes(line * 700_000 + b"the end\n")
        assert "left out" in ctl.ok(*bundle, folder / "long.tar.gz", "--log", folder / "long").stderr
        log, = (data for name, data in unpack(folder / "long.tar.gz").items() if name.startswith("logs/"))
        assert log.startswith(line) and log.endswith(b"the end\n") and 15 << 20 < len(log) <= 16 << 20


@pytest.mark.full
def test_a_secured_cluster(secured, binaries):
    first = first_member(secured)
    doctor = Doctor(secured.ctl("operator"), *first)
    with check("a secured cluster with backups has no finding, for a user who may read no key"):
        doctor.finds(set())
        assert not doctor.report(skip="lag")["unchecked"]

    with check("without a user, the checks that need one are not passed"):
        nobody = Spinectl(binaries, {"SPINE_CREDENTIALS_FILE": "", "SPINE_USER": "", "SPINE_PASSWORD": ""})
        report = Doctor(nobody, *first).report()
        assert not report["findings"] and "--credentials" in report["unchecked"][0]["reason"], report
        assert (status(report, "zones"), status(report, "authentication")) == ("incomplete", "passed"), report


@pytest.mark.full
def test_an_expiring_certificate_and_a_lost_quorum(clusters, folder):
    cluster = serve_secured(clusters)
    ctl, first = cluster.ctl("operator"), first_member(cluster)
    doctor = Doctor(ctl, *first)
    doctor.finds(set())
    with check("a certificate that expires tomorrow is found"):
        cluster.stop(cluster.nodes[1:2])
        Authority(cluster.certificates).issue("n2", days=1)
        cluster.start()
        summary = doctor.finds({"critical certificates n2"})["findings"][0]["summary"]
        assert summary == "the client certificate of n2 expires in 24 hours", summary

    with check("without a quorum, doctor logs in and reports it, and a bundle lists what is missing"):
        cluster.kill(cluster.nodes[1:])
        report = doctor.report("--timeout", 6)
        critical = [f for f in report["findings"] if f["severity"] == "critical" and f["check"] != "backups"]
        assert [(f["check"], f.get("member")) for f in critical] == [("quorum", None), ("members", "n2"), ("members", "n3")], report
        assert "1 of 3 voters" in critical[0]["summary"] and critical[0]["runbook"].endswith("/lose-quorum.md"), report
        assert status(report, "versions") == "incomplete", report
        ctl.ok("debug", "bundle", *first, "--timeout", 4, "--output", folder / "down.tar.gz")
        files = unpack(folder / "down.tar.gz")
        missing = " ".join(entry["item"] for entry in json.loads(files["manifest.json"])["missing"])
        assert "members/n2-" in missing and "upgrade.json" in missing and b"no quorum" in files["doctor.txt"], missing
        assert [name for name in files if name.endswith("/status.json")]
