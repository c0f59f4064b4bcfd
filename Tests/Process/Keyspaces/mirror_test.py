"""Mirrors and cutovers between two clusters, and from etcd (docs/operations/mirror.md)."""

import json
import os
import random
import subprocess
import time
from types import SimpleNamespace
from urllib.parse import quote

import grpc
import pytest
from Harness.calls import PATIENCE, eventually, failure, http
from Harness.checks import check
from lib import auth, backups, etcd, processes, records
from lib.backups import wait_archived
from lib.cluster import free_base_port
from lib.ledger import Ledger
from lib.secured import write_secret
from NHS import eps_client
from Recovery.relay import kill_at

COUNTERS = [b"count/%d" % number for number in range(6)]


class Mirror:
    def __init__(self, source, target, *words):
        self.target = target
        self.words = ["--from", source if isinstance(source, str) else ",".join(source.endpoints), *words]

    def __getattr__(self, method):
        return lambda verb, *words, **named: getattr(self.target, method)("mirror", verb, *self.words, *words, **named)

    def follow(self):
        command = self.target.ctl().command("mirror", "start", *self.words)
        return processes.start_owned(command, self.target.folder / "mirror.log")


def stored(client, **fields):
    return client.get(b"\0", range_end=b"\0", timeout=30, **fields)["kvs"]


def is_closed(call, *arguments):
    code, message = failure(call, *arguments)
    return code == "UNAVAILABLE" and "not applied" in message and "closed" in message


@pytest.mark.full
def test_a_cutover_under_load_and_its_rollback_lose_no_write(sites, spinectl, request):
    old, new = sites(), sites()
    forward, back = Mirror(old, new), Mirror(new, old)
    source, target = old.client(old.nodes[0]), new.client(new.nodes[0])
    for number in range(40):
        source.write([records.put(b"bulk/%d" % (number % 30), os.urandom(1 << 18), [(b"kind", b"bulk")], content_type=b"a/b")], timeout=30)
    source.delete(b"bulk/29")
    source.call("Compact", {"revision": 36})
    old.ok("retention", "set", "--age", "30d")
    lease = source.call("LeaseGrant", {"TTL": 600})["ID"]
    source.put(b"leased", b"", lease=lease)
    # Before the mirror starts, the target is an ordinary keyspace.
    known = [old]

    def connect():
        site = random.choice(known)
        return site.client(random.choice([node for node in site.nodes if node.process is not None]))

    for key in COUNTERS:
        began = source.put(key, b"0")["header"]["revision"]
    with check("a mirror that is killed during its copy resumes, and the target is closed meanwhile"):
        follower = forward.follow()
        eventually("the copy", lambda: "closed" in str(attempt(target.get, b"k")), 0.01)
        follower.kill()
        follower.wait()
        ledger = Ledger(connect, COUNTERS)
        request.addfinalizer(lambda: ledger.stopped.set())
        eventually("writes", lambda: source.get(b"k")["header"]["revision"] > began)
        status = forward.json("status")
        assert status["target_state"] == "loading", status
        # The copy is of the revision at which the mirror began.
        assert status["lag_revisions"] == status["source_revision"] - began > 0, status
        forward.refuses("cutover", saying="not complete")
        forward.ok("start", "--until-caught-up")
        assert forward.json("status")["mirror"] == status["mirror"]
        assert is_closed(target.put, b"k", b"v") and is_closed(target.get, b"k")
        assert target.get(b"bulk/1", serializable=1)["kvs"] == source.get(b"bulk/1")["kvs"]
    known.append(new)
    with check("status shows the lag, and verify catches up and compares"):
        ledger.wait_progress()
        status = forward.json("status")
        assert status["lag_revisions"] > 0 and status["lag_seconds"] > 0, status
        assert forward.json("verify")["revision"] >= status["source_revision"]
    with check("the mirror's hold keeps what the target lacks from a compaction"):
        old.ok("retention", "set", "--revisions", 1)
        assert source.records("Retention", {})["history_floor"] < source.get(b"k")["header"]["revision"] - 1
        old.ok("retention", "set", "--age", "30d")
    # The ledger's history up to here is erased.
    ledger.stopped.set()
    processes.join_all(ledger.threads, PATIENCE)
    ledger = Ledger(connect, [key + b"/later" for key in COUNTERS])
    with check("a cutover under load, with a member of each side killed, closes the source and opens the target"):
        follower = forward.follow()
        ledger.wait_progress()
        killed = [(site, etcd.leader_of(site.nodes)) for site in (old, new)]
        for site, node in killed:
            site.kill([node])
        ledger.wait_progress()
        report = forward.json("cutover")
        print(f"        writes paused for {report['pause_ms']} ms")
        ledger.wait_progress()
        assert follower.wait(PATIENCE) == 0
        for site, node in killed:
            site.start([node])
            site.wait_serving()
        source, target = old.connect(old.nodes[0]), new.connect(new.nodes[0])
        assert is_closed(source.put, b"k", b"v") and is_closed(source.get, b"k")
        assert is_closed(source.call, "LeaseTimeToLive", {"ID": lease}) and is_closed(source.records, "KeepSession", {"session": lease})
    with check("a cluster with a fenced keyspace can be backed up"):
        recipient = backups.make_identity(old.folder / "identity.txt")
        old.ok("backup", "enable", "--repository", old.folder / "repository", "--recipient", recipient, "--archive-interval", "1s")
        wait_archived(spinectl, old, PATIENCE)
        old.ok("backup", "create", old.folder / "point")
    with check("the target has the source's revisions, history, terms, leases and retention"):
        assert stored(target, revision=report["revision"]) == stored(source, serializable=1)
        assert target.records("History", {"key": b"bulk/9"})["versions"] == source.records("History", {"key": b"bulk/9", "serializable": 1})["versions"]
        assert len(target.query([records.clause((b"kind", "exact", b"bulk"))], parts=1)) == 29
        assert target.call("LeaseTimeToLive", {"ID": lease, "keys": 1})["keys"] == [b"leased"]
        assert target.records("Retention", {})["policy"]["age_seconds"] == 30 * 86400
    with check("a completed cutover cannot be aborted, and the source cannot feed another mirror"):
        forward.refuses("abort", saying="cutover is complete")
        forward.refuses("abort", "--target-is-lost", saying="is not lost")
        assert "complete already" in forward.ok("cutover") and old.json("mirror", "status")["state"] == "fenced"
        forward.refuses("start", saying="the source is fenced")
        assert is_closed(source.put, b"k", b"v")
    with check("a mirror in the other direction copies only the new changes, also after an abort, and rolls back"):
        def reached():
            return source.get(b"k", serializable=1)["header"]["revision"]

        back.ok("start", "--until-caught-up")
        aborted = reached()
        # Each of the ledger's revisions has one version.
        assert back.json("status")["versions_copied"] == aborted - report["revision"] > 0
        back.ok("abort")
        assert is_closed(source.put, b"k", b"v")
        back.refuses("cutover", saying="follows no source")
        back.ok("start", "--until-caught-up")
        assert back.json("status")["versions_copied"] == reached() - aborted
        back.ok("cutover")
        ledger.wait_progress()
        assert is_closed(target.put, b"k", b"v")
        assert source.call("LeaseTimeToLive", {"ID": lease})["TTL"] > 0
    with check("no acknowledged write was lost or applied twice"):
        ledger.finish()
    with check("the archive went on while its cluster followed"):
        wait_archived(spinectl, old, PATIENCE)
        spinectl.ok("backup", "verify", old.folder / "repository", "--identity", old.folder / "identity.txt")
        old.ok("backup", "disable")


def attempt(call, *arguments):
    try:
        return call(*arguments)
    except grpc.RpcError as error:
        return error.details()


@pytest.fixture(scope="module")
def pair(module_sites):
    """The source and the target."""
    old, new = module_sites(), module_sites()
    for site, name in ((old, "notes"), (new, "notes"), (new, "used"), (new, "parts")):
        site.ok("keyspace", "create", name, *(["--sharded"] if name == "parts" else []))
    old.ok("put", "a", "1", "--keyspace", "notes")
    new.ok("put", "b", "1", "--keyspace", "used")
    return old, new


def test_unfit_sources_and_targets_are_refused(pair):
    """a target with records, a sharded one, the source itself and a wrong kind of source are refused"""
    old, new = pair
    notes = Mirror(old, new, "--keyspace", "notes")
    Mirror(old, new, "--keyspace", "used", "--from-keyspace", "notes").refuses("start", saying="not empty")
    Mirror(old, new, "--keyspace", "parts", "--from-keyspace", "notes").refuses("start", saying="sharded")
    Mirror(new, new, "--keyspace", "notes").refuses("start", saying="same keyspace")
    Mirror(old, new, "--keyspace", "fhir", "--from-keyspace", "notes").refuses("start", saying="FHIR base")
    notes.refuses("start", "--from-etcd", saying="is a Spine cluster")
    assert failure(lambda: new.client(new.nodes[0]).raw("/spine.v1.Transfer/Read", b"\n\x02\x08\x00").result())[0] == "INVALID_ARGUMENT"


def test_a_target_keeps_its_source_until_a_side_is_lost(pair):
    old, new = pair
    notes = Mirror(old, new, "--keyspace", "notes")
    with check("a target follows only its own source"):
        notes.ok("start", "--until-caught-up")
        for verb in ("start", "cutover", "abort"):
            notes.refuses(verb, "--from-keyspace", "default", saying="the target mirrors keyspace notes")
    with check("a target whose source is lost can be opened, and a source whose target is lost released"):
        notes.refuses("cutover", "--source-is-lost", saying="is not lost")
        notes.ok("abort")
        new.refuses("mirror", "status", "--from-keyspace", "notes", saying="need --from")
        assert new.json("mirror", "cutover", "--source-is-lost", "--keyspace", "notes")["revision"] > 1 << 40
        assert new.client(new.nodes[0], "notes").put(b"a", b"2")["header"]["revision"] > 1 << 40
        new.ok("keyspace", "create", "copy")
        copy = Mirror(old, new, "--keyspace", "copy", "--from-keyspace", "notes")
        copy.ok("start", "--until-caught-up")
        watch = old.client(old.nodes[0], "notes").stream("Watch", iter([{"create_request": {"key": b"a"}}]))
        assert next(watch)["created"]
        copy.ok("cutover")
        assert "closed" in failure(list, watch)[1], "a watch must not fall silent at the source"
        # Another keyspace with as many revisions is no copy of the fenced one.
        Mirror(new, old, "--keyspace", "notes", "--from-keyspace", "used").refuses("start", saying="not a copy of the source")
        new.ok("keyspace", "delete", "copy", "--confirm", "copy")
        copy.ok("abort", "--target-is-lost")
        old.ok("put", "a", "3", "--keyspace", "notes")


def fhir(method, url, body=None):
    status, text = http(method, url, body, content_type="application/fhir+json")
    return status, json.loads(text)


def test_a_fhir_base_is_mirrored_after_an_aborted_attempt(pair):
    old, new = pair
    with check("a mirror that was started by mistake can leave its empty target as it was"):
        mistake = Mirror(old, new, "--keyspace", "fhir")
        mistake.ok("start", "--until-caught-up")
        assert "--open-target" in mistake.ok("abort")
        mistake.ok("abort", "--open-target")
        assert new.client(new.nodes[0], "fhir").get(b"k")["header"]["revision"] == 1
    with check("FHIR resources keep their versions and are found at the target, and an expunge follows them"):
        def write(site, name, family):
            return fhir("PUT", f"{site.nodes[0].fhir}/Patient/{name}", {"resourceType": "Patient", "id": name, "name": [{"family": family}]})

        mirror = Mirror(old, new, "--keyspace", "fhir")
        first = write(old, "a", "Testperson")[1]
        write(old, "b", "Erased")
        mirror.ok("start", "--until-caught-up")
        second = write(old, "a", "Testperson-Other")[1]
        assert fhir("POST", f"{old.nodes[0].fhir}/Patient/b/$expunge", {"resourceType": "Parameters"})[0] == 200
        assert write(new, "c", "Early")[0] == 503
        mirror.ok("cutover")
        base = new.nodes[0].fhir
        assert fhir("GET", f"{base}/Patient/a/_history/{first['meta']['versionId']}") == (200, first)
        assert [entry["resource"] for entry in fhir("GET", f"{base}/Patient?family=testperson-other")[1]["entry"]] == [second]
        assert [version["deletion"]["expunged"] for version in new.client(new.nodes[0], "fhir").records("History", {"key": b"Patient/b"})["versions"]] == [1]
        assert write(old, "a", "Late")[0] == 503 and fhir("GET", f"{old.nodes[0].fhir}/Patient/a")[0] == 503
        assert write(new, "a", "Moved")[0] == 200

    def expunge(base, name):
        status, outcome = fhir("POST", f"{base}/Patient/{name}/$expunge", {"resourceType": "Parameters"})
        return status, "closed copy" in str(outcome)

    back = Mirror(new, old, "--keyspace", "fhir")
    with check("an expunge is refused while the closed side would keep the record, and reaches it once it follows"):
        assert expunge(base, "a") == (409, True)
        back.ok("start", "--until-caught-up")
        assert expunge(base, "a") == (200, False)
    with check("an abort first copies the expunges so far, and then leaves a closed copy too"):
        write(new, "d", "Kept")
        back.ok("abort")
        assert old.client(old.nodes[0], "fhir").get(b"Patient/a", serializable=1)["count"] == 0
        assert expunge(base, "d") == (409, True)
        new.ok("retention", "hold", "release", "closed-copy", "--keyspace", "fhir")
        assert expunge(base, "d") == (200, False)


def test_a_service_follows_its_base_and_knows_of_lost_supplies(clusters):
    old, new = (clusters.serving(nodes=1) for _ in range(2))
    moved, dispensed = (eps_client.new(nominated="FA001") for _ in range(2))
    mirror, back = Mirror(old, new, "--keyspace", "fhir-eps"), Mirror(new, old, "--keyspace", "fhir-eps")

    def settings(site):
        return {each["name"]: each["value"] for each in site.json("settings", "list")["settings"]}

    def eps(site):
        return eps_client.EPS(eps_client.ready(site).nodes[0])

    patient = {"resourceType": "Patient", "id": "9990000026"}
    (file := old.folder / "load.ndjson").write_text(json.dumps(patient | {"id": "local"}) + "\n")
    old.ok("fhir", "load", file, "--base", "fhir-eps", "--replicas", 1)
    assert fhir("PUT", f"{old.nodes[0].fhir}/Patient/{patient['id']}", patient)[0] == 201
    linked = {"resourceType": "Basic", "id": "linked", "code": {"text": "A note"}, "subject": {"reference": f"{old.nodes[0].fhir}-eps/Patient/local"}}
    assert fhir("PUT", f"{old.nodes[0].fhir}-eps/Basic/linked", linked)[0] == 201
    for name, value in (("eps-base", "fhir-eps"), ("eps-uncollected", "3d"), ("document-threshold", "1MiB")):
        old.ok("settings", "set", name, value)
    eps(old).ok(moved.order(), dispensed.order())
    with check("another time zone, or a service's missing base, is refused and changes nothing"):
        new.ok("settings", "set", "document-threshold", "2MiB")
        before = settings(new)
        Mirror(old, new, "--keyspace", "fhir").refuses("start", "--until-caught-up", saying="the source has eps-base fhir-eps")
        new.ok("keyspace", "create", "fhir-eps", "--replicas", 1)
        new.ok("settings", "set", "fhir-time-zone", "UTC")
        mirror.refuses("start", "--until-caught-up", saying="settings set fhir-time-zone Europe/London")
        assert settings(new) == before | {"fhir-time-zone": "UTC"}
        new.ok("settings", "set", "fhir-time-zone", "Europe/London")
    with check("the settings are there from the start, and the cutover waits for PDS"):
        mirror.ok("start", "--until-caught-up")
        assert settings(new) == before | {"eps-base": "fhir-eps", "eps-uncollected": "3d"}
        mirror.refuses("cutover", saying="follows PDS")
        registry = Mirror(old, new, "--keyspace", "fhir")
        registry.ok("start", "--until-caught-up")
        old.ok("settings", "set", "eps-uncollected", "2d")
        mirror.ok("cutover")
        assert settings(new)["eps-uncollected"] == "2d"
        registry.ok("cutover")
    with check("the new site has the prescriptions, and the old site's URLs are local"):
        assert eps(new).statuses(moved.id) == "0001"
        assert [each["resource"]["id"] for each in fhir("GET", f"{new.nodes[0].fhir}-eps/Basic?subject=Patient/local")[1]["entry"]] == ["linked"]
    with check("after the source is lost, a second pharmacy is warned, also in a base that began with a load"):
        back.ok("start", "--until-caught-up")
        pds = Mirror(new, old, "--keyspace", "fhir")
        pds.ok("start", "--until-caught-up")
        eps(new).ok(dispensed.release("FA001"), dispensed.dispense("FA001"))
        seen = fhir("GET", f"{new.nodes[0].fhir}-eps/Basic/linked")[1]
        seen = fhir("PUT", f"{new.nodes[0].fhir}-eps/Basic/linked", seen | {"code": {"text": "Lost"}})[1]["meta"]["lastUpdated"]
        new.kill()
        for base in ("fhir", "fhir-eps"):
            old.ok("mirror", "cutover", "--source-is-lost", "--keyspace", base)
        again = eps(old).ok(dispensed.release("FA002"))
        assert "may be missing" in again.headers["warning"] and eps_client.orders(again)[0]["meta"]["tag"][0]["code"] == "unconfirmed"
        assert fhir("GET", f"{old.nodes[0].fhir}-eps/_history?_since={quote(seen)}")[0] == 410


def test_a_moved_base_refuses_an_expunge_until_the_old_one_is_deleted(pair):
    site = pair[0]
    url = site.nodes[0].fhir
    site.ok("keyspace", "create", "fhir-old")
    eventually("the base", lambda: fhir("PUT", f"{url}-old/Patient/a", {"resourceType": "Patient", "id": "a"})[0] in (200, 201))
    site.ok("keyspace", "partition", "fhir-old", "--into", "fhir-new", "--partitions", 2)
    eventually("the new base", lambda: fhir("GET", f"{url}-new/Patient/a")[0] == 200)
    assert fhir("POST", f"{url}-new/Patient/a/$expunge", {"resourceType": "Parameters"})[0] == 409

    def findings():
        report = json.loads(site.run("doctor", "--output", "json").stdout)
        return [finding["keyspaces"] for finding in report["findings"] if "closed copy" in finding["summary"]]

    eventually("doctor's finding", lambda: ["fhir-new"] in findings())
    site.ok("keyspace", "delete", "fhir-old", "--confirm", "fhir-old")
    eventually("its end", lambda: ["fhir-new"] not in findings())
    assert fhir("POST", f"{url}-new/Patient/a/$expunge", {"resourceType": "Parameters"})[0] == 200


def test_resources_of_level_six_stay_out_of_a_cluster_at_level_five(pair, clusters):
    source, held = pair[0], clusters.serving(nodes=1, flags=["--max-cluster-level", "5"])
    source.ok("keyspace", "create", "fhir-six")
    eventually("the base", lambda: fhir("PUT", f"{source.nodes[0].fhir}-six/Patient/a", {"resourceType": "Patient", "id": "a"})[0] in (200, 201))
    point = source.folder / "level-six"
    source.ok("backup", "create", point)
    assert json.loads((point / "manifest.json").read_text())["clusterLevel"] == 6
    cause = "need cluster level 6, and the target is at level 5"
    held.refuses("backup", "restore", point, "--keyspace", "fhir-six", "--as", "fhir-copy", saying=cause)
    assert "fhir-copy" not in held.ok("keyspace", "list")
    Mirror(source, held, "--from-keyspace", "fhir-six", "--keyspace", "fhir").refuses("start", "--until-caught-up", saying=cause)


def test_a_target_stays_closed_after_an_abort_of_its_first_copy(pair):
    old, new = pair
    old.ok("keyspace", "create", "bulk")
    for number in range(3):
        old.client(old.nodes[0], "bulk").put(b"%d" % number, os.urandom(1 << 20), timeout=30)

    def aborted(name):
        new.ok("keyspace", "create", name)
        mirror, target = Mirror(old, new, "--keyspace", name, "--from-keyspace", "bulk"), new.client(new.nodes[0], name)
        kill_at(SimpleNamespace(ctl=new.ctl()), new, ("Copy", 1), ["mirror", "start", *mirror.words])
        assert mirror.json("status")["target_state"] == "loading"
        mirror.ok("abort")
        assert is_closed(target.put, b"k", b"v") and target.get(b"0", serializable=1)["count"] == 0
        return mirror, target

    with check("it can be mirrored again"):
        mirror, target = aborted("again")
        mirror.ok("start", "--until-caught-up")
        assert mirror.json("verify")["versions"] == 3
    with check("it can be opened"):
        mirror, target = aborted("opened")
        mirror.ok("abort", "--open-target")
        target.put(b"k", b"v")
        assert [kv["key"] for kv in stored(target)] == [b"k"]


@pytest.mark.full
def test_etcd_is_mirrored_with_its_revisions_and_leases(pair, folder):
    _, new = pair
    port = free_base_port(1)
    client_url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
    processes.start_owned(
        ["etcd", "--data-dir", folder / "etcd", "--listen-client-urls", client_url, "--advertise-client-urls", client_url,
         "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url, "--initial-cluster", f"default={peer_url}"],
        folder / "etcd.log")
    eventually("etcd", lambda: subprocess.run(["etcdctl", "--endpoints", client_url, "get", "k"], capture_output=True, check=False).returncode == 0)
    source, mirror = etcd.Client(f"127.0.0.1:{port}"), Mirror(client_url, new, "--from-etcd", "--keyspace", "kubernetes")
    new.ok("keyspace", "create", "kubernetes")
    lease = source.call("LeaseGrant", {"TTL": 600})["ID"]

    def write(prefix):
        for start in range(0, 300, 100):
            source.txn([], [{"request_put": {"key": prefix + b"%d" % number, "value": os.urandom(9)}} for number in range(start, start + 100)])
        source.put(prefix + b"1", b"again", lease=lease)
        source.delete(prefix + b"2", range_end=prefix + b"3")

    with check("etcd's keys and later changes are copied with their revisions"):
        write(b"a/")
        mirror.refuses("start", "--keyspace", "used", saying="not empty")
        mirror.ok("start", "--until-caught-up")
        write(b"b/")
        assert mirror.json("status")["lag_revisions"] == 5
        assert mirror.json("verify")["versions"] == len(stored(source))
    with check("a cutover from etcd needs its writers stopped, and brings its leases"):
        mirror.refuses("cutover", saying="cannot be fenced")
        writer = subprocess.Popen(new.ctl().command("mirror", "cutover", "--writers-are-stopped", *mirror.words),
                                  stderr=subprocess.PIPE, text=True)
        for _ in range(200):
            if writer.poll() is None:
                source.put(b"busy", b"")
                time.sleep(0.4)
        assert "still takes writes" in writer.communicate()[1]
        mirror.ok("cutover", "--writers-are-stopped")
        target = new.client(new.nodes[0], "kubernetes")
        assert stored(target) == stored(source)
        assert target.put(b"next", b"")["header"]["revision"] == source.get(b"k")["header"]["revision"] + 1
        target.call("LeaseRevoke", {"ID": lease})
        assert not target.get(b"a/1")["kvs"] and not target.get(b"b/1")["kvs"]


def test_a_reader_of_the_source_restarts_an_aborted_mirror(clusters, binaries, folder):
    old, new = clusters.serving(nodes=1), clusters.serving(nodes=1)
    old.ok("put", "a", "1")
    Mirror(old, new).ok("start", "--until-caught-up")
    Mirror(old, new).ok("abort")
    users = auth.Users(old, binaries)
    users.add_role("readers", 0, b"")
    users.add("reader", "readers")
    users.client("root").put(b"a", b"2")
    write_secret(folder / "credentials", f"reader:{users.passwords['reader']}")
    mirror = Mirror(old, new, "--from-credentials", folder / "credentials")
    mirror.refuses("start", "--until-caught-up", saying="may be encrypted at rest")
    said = new.ctl().ok("mirror", "start", *mirror.words, "--until-caught-up", "--allow-unencrypted").stderr
    assert "warning: cannot make sure that the previous abort finished" in said and "permission denied" in said, said
    assert new.client(new.nodes[0]).get(b"a", serializable=1)["kvs"][0]["value"] == b"2"
