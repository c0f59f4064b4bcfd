"""A restored cluster reads its records as the source did, and tells clients what it lacks or has undone."""

import json
import secrets
from types import SimpleNamespace

import pytest
from FHIR import backport_test as topic
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_status, write
from Harness.calls import PATIENCE, failure
from Harness.checks import check
from lib import fhir, processes
from lib.backups import now, wait_archived
from lib.secured import write_secret
from NHS import eps_client, events, people
from Recovery.support import moment, values

BASES = ("fhir", "fhir-eps")


def until(what, condition):
    processes.wait_until(what, condition, PATIENCE, 0.1)


def base(cluster, name="fhir"):
    return fhir.Server(cluster.nodes[0].fhir.removesuffix("fhir") + name)


def settings(cluster):
    return {row["name"]: row["value"] for row in cluster.json("settings")["settings"] if row["stored"]}


def findings(cluster):
    return cluster.run("doctor", "--output", "json").stdout


def next_page(server, path):
    url = next(link["url"] for link in json.loads(server.get(path).body)["link"] if link["relation"] == "next")
    return url.split("/", 4)[4]


def enable_backups(site, cluster):
    repository = site.path("repository")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster, PATIENCE)
    return repository


@pytest.fixture(scope="module")
def backup(module_site):
    """Of an encrypted cluster with EPS in a partitioned base. The writes after `clean` are to be undone."""
    site, receiver, key = module_site, Receiver(), module_site.path("key")
    write_secret(key, secrets.token_hex(32))
    hosts = ["--fhir-subscription-hosts", receiver.address]
    source = site.cluster(flags=[*hosts, "--eps-base", "fhir-eps", "--fhir-time-zone", "Europe/London", "--encryption-key-file", key])
    source.ok("keyspace", "create", "fhir-eps", "--partitions", 2, "--replicas", 1)
    source.ok("keyspace", "create", "people", "--sharded", "--replicas", 1)
    source.ok("put", "a", "clean")
    repository, prescription = enable_backups(site, source), eps_client.new()
    source.ok("shard", "set", "people", "--split-bytes", 5 << 20)
    eps_client.EPS(eps_client.ready(source).nodes[0]).ok(prescription.order())
    subscriber = events.Subscriber(source.nodes[0]).subscribe(receiver.url + "/events")
    ping = json.loads(subscribe(base(source), "copy", receiver, "Later").body) | {"id": "ping"}
    assert base(source).put("Subscription/ping", ping | {"channel": {"type": "rest-hook", "endpoint": receiver.url + "/ping"}}).status == 201
    assert all(write(base(source, name), "a", "Clean") for name in BASES)
    wait_archived(site.ctl, source, PATIENCE)
    clean = moment()
    assert all(write(base(source, name), patient, "Forged") for name in BASES for patient in "ab")
    links = {name: [next_page(base(source, name), f"Patient{path}?_count=1") for path in ("", "/_history", "/a/_history")] for name in BASES}
    revision = source.client().put(b"a", b"forged")["header"]["revision"]
    undone = now()
    wait_archived(site.ctl, source, PATIENCE)
    source.kill()
    yield SimpleNamespace(restore=["backup", "restore", repository, *site.identity, "--to-time", clean, "--allow-unencrypted"], undone=undone, links=links,
                          revision=revision, prescription=prescription, receiver=receiver, hosts=hosts, subscriber=subscriber)
    receiver.shutdown()


@pytest.fixture(scope="module")
def restored(module_site, backup):
    """Offline, and started without the source's flags."""
    cluster = module_site.clusters.new(nodes=1, flags=backup.hosts)
    module_site.ctl.ok(*backup.restore, "--data-dir", cluster.nodes[0].data)
    cluster.serve()
    return eps_client.ready(cluster)


def tracks(cluster, backup, node=0):
    response = eps_client.EPS(cluster.nodes[node]).search(prescriptionId=backup.prescription.id)
    return response.status == 200 and response.json["total"] > 0


def test_settings_come_back(restored, backup):
    until("the prescription", lambda: tracks(restored, backup))
    assert settings(restored)["fhir-time-zone"] == "Europe/London"
    assert str(5 << 20) in json.dumps(restored.json("shard", "list", "people"))
    assert "encryption" not in settings(restored) and "encrypted at rest" not in findings(restored)
    for name, value, cause in (("eps-base", "people", "fhir-NAME"), ("eps-base", "fhir-typo", "fhir-typo"),
                               ("fhir-time-zone", "BST", "tz database"), ("zone", "a", "the settings are")):
        restored.refuses("settings", "set", name, value, saying=cause)


@pytest.mark.parametrize("name", BASES)
def test_pollers_are_told(restored, backup, name):
    server = base(restored, name)
    polls = ["$export?_since=", "_history?_since=", "Patient/a/_history?_since=", "Patient?_lastUpdated=gt", "Patient/a/$everything?_since=",
             "Patient?_filter=_lastUpdated%20gt%20"]

    def statuses(paths):
        return {path: server.get(path, Prefer="respond-async" if "$export" in path else "return=minimal").status for path in paths}

    told = statuses([poll + backup.undone for poll in polls] + backup.links[name])
    assert not {path: status for path, status in told.items() if status != 410}
    with check("a client that has read everything again can go on"):
        newest = json.loads(server.get("Patient/a").body)["meta"]["lastUpdated"]
        served = statuses([poll + time for poll in polls for time in (newest, now())])
        assert set(served.values()) == {200, 202}, served


def test_feeds_and_subscribers_are_told(restored, backup):
    assert "COMPACTED" in failure(lambda: list(restored.client().feed(PATIENCE, from_revision=backup.revision + 1)))[1]

    def marked():
        return {path for _, path, headers, *_ in list(backup.receiver.requests) if headers["Spine-Restored-To"]}

    restored.ok("backup", "release")
    until("a notification without a write", lambda: "/in/ping" in marked())
    server, patient = base(restored), people.patient()
    assert write(server, "c", "Later") and server.put(f"Patient/{patient['id']}", patient).status == 201
    until("marked notifications", lambda: marked() >= {"/in/Patient/c", "/in/events"})
    assert "was restored" in events.Subscriber(restored.nodes[0]).read(backup.subscriber)["error"]
    with check("writing the Subscription again acknowledges it"):
        subscribe(server, "copy", backup.receiver, "Later")
        write(server, "d", "Later")
        until("a notification", lambda: any(request[1] == "/in/Patient/d" for request in list(backup.receiver.requests)))
        assert "/in/Patient/d" not in marked()


@pytest.mark.full
def test_a_restore_does_not_skip_a_handshake(site):
    receiver = Receiver(status=503)
    hosts = ["--fhir-subscription-hosts", receiver.address]
    source = site.cluster(flags=hosts)
    repository = enable_backups(site, source)
    assert topic.subscribe(base(source), receiver.url).status == 201
    topic.write_all(base(source), range(2))
    topic.wait_for_count(base(source), 2)
    wait_archived(site.ctl, source, PATIENCE)
    source.kill()
    receiver.status = 200
    restored = site.clusters.new(nodes=1, flags=hosts)
    site.ctl.ok("backup", "restore", repository, *site.identity, "--latest", "--data-dir", restored.nodes[0].data)
    restored.serve().ok("backup", "release")
    until("the events", lambda: ("event-notification", 2) in topic.received(receiver, "/in"))
    assert topic.received(receiver, "/in") == [("handshake", 0), ("event-notification", 1), ("event-notification", 2)]
    assert "was restored" in wait_for_status(base(restored), "copy", "active")["error"]
    receiver.shutdown()


@pytest.mark.full
def test_left_out_keyspaces_wait_and_the_others_are_backed_up(module_site, backup):
    site, target = module_site, module_site.cluster(nodes=3)
    warnings = target.ctl().ok(*backup.restore, "--keyspace", "people").stderr
    assert "unavailable: default, fhir, fhir-eps" in warnings, warnings
    for name in BASES:
        response = base(target, name).get("Patient/a")
        assert response.status == 503 and b"not restored" in response.body, response
    assert "were not restored" in findings(target)
    target.ok("backup", "abort-restore")
    target.refuses("put", "a", "x", saying="was not restored")
    target.ok("backup", "release")
    repository = enable_backups(site, target)
    target.ok("put", "k", "new", "--keyspace", "people")
    partial = moment()
    for node in target.nodes:
        until("each member's view of the archive", lambda node=node: target.json("backup", "status", at=node)["archived_through"] > partial)
    target.ok("keyspace", "create", "busy", "--replicas", 1)
    target.ok("put", "k", "v", "--keyspace", "busy")
    target.ok(*backup.restore, "--keyspace", "fhir,fhir-eps")
    until("the prescription", lambda: all(tracks(target, backup, node) for node in range(3)))
    target.ok("backup", "open-empty", "--keyspace", "default")
    assert target.client().put(b"b", b"")["header"]["revision"] > backup.revision + 1
    target.refuses(*backup.restore, "--keyspace", "default", saying="not empty")
    until("an empty list", lambda: not target.json("settings")["not_restored"])
    wait_archived(site.ctl, target, PATIENCE)
    target.kill()
    site.ctl.ok("backup", "verify", repository, *site.identity)
    assert len(site.ctl.json("backup", "list", "--repository", repository)["points"]) == 1
    site.ctl.ok("backup", "timeline", "--repository", repository, *site.identity)
    with site.restored(repository, "--to-time", partial, nodes=3) as again:
        assert values(again, "people") == {b"k": b"new"}
        assert [base(again, name).get("Patient/a").status for name in BASES] == [503, 503]
    with site.restored(repository, "--latest") as again:
        assert values(again) == {b"b": b""} and base(again).get("Patient/a").status == 200
        until("the prescription", lambda: tracks(again, backup))


@pytest.mark.full
def test_a_service_opens_first_together_with_pds(site, backup):
    target = site.cluster()
    notes = target.ctl().ok(*backup.restore, "--first", "fhir-eps").stderr
    assert notes.index("keyspace fhir serves") < notes.index("keyspace fhir-eps serves")
    until("the prescription", lambda: tracks(target, backup))
    with check("a clear-text point has the settings, and needs their file"):
        target.ok("backup", "create", point := site.path("point"))
        assert "eps-base fhir-eps" in site.ctl.ok("backup", "restore", point, "--data-dir", site.path("data")).stdout
        (point / ".settings").unlink()
        assert "settings are missing" in site.ctl.fails("backup", "restore", point, "--data-dir", site.path("data"))


@pytest.mark.full
def test_a_changed_flag_is_reported_until_it_is_made_the_setting(site):
    cluster = site.cluster()
    node = cluster.nodes[0]
    until("the stored default", lambda: settings(cluster).get("fhir-time-zone") == "Europe/London")
    cluster.flags = [*cluster.flags, "--fhir-time-zone", "UTC"]
    cluster.restart(node)
    until("the finding", lambda: "uses fhir-time-zone" in findings(cluster))
    assert "disagrees" in node.log_tail(1000) and settings(cluster)["fhir-time-zone"] == "Europe/London"
    cluster.ok("settings", "set", "fhir-time-zone", "UTC")
    until("a clean report", lambda: "uses fhir-time-zone" not in findings(cluster))
    cluster.ok("settings", "set", "fhir-base-url", "https://spine.example/fhir/")
    until("the new links", lambda: b"https://spine.example/fhir/Patient" in base(cluster).get("Patient").body)


@pytest.mark.full
@pytest.mark.parametrize("is_online", [False, True])
def test_a_missing_shard_is_restored_from_another_survivor(site, is_online):
    source = site.cluster()
    storage = source.add_storage("z2")
    source.wait_serving()
    source.ok("keyspace", "create", "people", "--replicas", 1, "--sharded", *(word for key in "bcdef" for word in ("--split-at", key)))
    for key in "abcdef":
        source.ok("put", key, "v", "--keyspace", "people")
    source.kill()
    points = [site.path("point"), site.path("point")]
    for point, node in zip(points, (source.nodes[0], storage)):
        site.ctl.ok("backup", "create", point, "--data-dir", node.data)
    target = site.clusters.new(nodes=1)
    if is_online:
        target.serve().ok("backup", "restore", points[0])
    else:
        site.ctl.ok("backup", "restore", points[0], "--data-dir", target.nodes[0].data)
        target.serve()
    reads = [target.run("get", key, "--keyspace", "people") for key in "abcdef"]
    assert {("v" in read.stdout, "was not restored" in read.stderr) for read in reads} == {(True, False), (False, True)}, reads
    target.ok("backup", "restore", points[1])
    assert len(values(target, "people")) == 6
