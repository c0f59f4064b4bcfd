"""Created keyspaces on three voters and a storage member: administration, forwarding and restarts (docs/operations/keyspaces.md)."""

import base64
import json
import os
import re
import subprocess
import time

import pytest
from Harness.calls import PATIENCE, eventually, failure, http
from Harness.checks import check
from Keyspaces.support import DOCTOR_SKIPS, Watch, placements, split, wait_placed
from lib import etcd, fhir, records

RX, SOLO = "prescriptions", "solo"
in_both_keyspaces = pytest.mark.parametrize("keyspace", [RX, "default"])
etcd.MESSAGES.update({"LockRequest": {1: ("name", "bytes"), 2: ("lease", "int")},
                      "LockResponse": {1: ("header", "ResponseHeader"), 2: ("key", "bytes")}})


def values(client, prefix=b""):
    return {kv["key"]: kv["value"] for kv in client.all(prefix or b"\0", etcd.prefix_end(prefix))}


def set_up(sites):
    site = sites()
    site.wait_serving([site.add_storage("z1")])
    with check("a keyspace is created over three zones, and serves at once"):
        text = site.ok("keyspace", "create", RX, "--replicas", 3)
        site.ok("put", "--keyspace", RX, "rx/1", "amoxicillin")
        assert f"keyspace {RX} is ready" in text, text
        solo = site.json("keyspace", "create", SOLO, "--replicas", 1)
        assert (solo["name"], solo["built_in"], solo["status"], solo["replicas_wanted"]) == (SOLO, False, "ready", 1), solo
        wait_placed(site, "one replica on each member", lambda counts: len(counts) == 4)
        described = site.json("keyspace", "show", RX)
        assert sorted((r["zone"], r["state"], r["reachable"]) for r in described["replicas"]) == [
            (zone, "serving", True) for zone in ("z1", "z2", "z3")], described
    site.ok("put", "shown", "paracetamol")
    return site


@pytest.fixture(scope="module")
def site(module_sites):
    return set_up(module_sites)


def test_list_and_describe_agree(site):
    """list and describe show the same as text and as JSON, at a storage member"""
    at = site.nodes[3]
    rows = {line.split()[0]: line.split()[1:] for line in site.ok("keyspace", "list", at=at).splitlines()[1:]}
    listed = site.json("keyspace", "list", at=at)
    assert list(rows) == [row["name"] for row in listed] == ["system", "default", "fhir", RX, SOLO], rows
    for row in listed:
        names = [replica["name"] for replica in row["replicas"] if replica["state"] == "serving"]
        assert rows[row["name"]] == ["ready", f"{len(names)}/{row['replicas_wanted']}", ",".join(names)], (rows, row)
    text = site.ok("keyspace", "show", RX, at=at)
    assert all(replica["member"] in text for replica in listed[3]["replicas"]), text


def test_bad_requests_are_refused(site):
    """bad requests name their cause and change nothing"""
    before = placements(site)
    for name in ("", "Upper", "1st", "a_b", "fhir2", "é", "a" * 33):
        site.refuses("keyspace", "create", name, saying="1 to 32 lower-case letters")
    for count in (0, 2, 7):
        site.refuses("keyspace", "create", "other", "--replicas", count, saying="1, 3 or 5")
    site.refuses("keyspace", "create", "other", "--replicas", 5, saying="there are 4")
    for name in (RX, "default", "fhir", "system"):
        site.refuses("keyspace", "create", name, saying="exists already")
    site.refuses("keyspace", "delete", "default", "--confirm", "default", saying="built in")
    site.refuses("keyspace", "delete", RX, saying="nothing was deleted")
    site.refuses("keyspace", "delete", RX, "--confirm", SOLO, saying="nothing was deleted")
    for words in (["keyspace", "delete", "absent", "--confirm"], ["keyspace", "show"], ["put", "k", "v", "--keyspace"]):
        site.refuses(*words, "absent", saying="absent")
    assert placements(site) == before


def route(site, keyspace):
    """A member without a replica, a client of it, and a client of a member with a replica."""
    (holder, *_), (outsider,) = split(site, RX) if keyspace == RX else (site.founders, site.nodes[3:])
    return outsider, site.connect(outsider, keyspace), site.client(holder, keyspace)


@in_both_keyspaces
def test_key_value_calls_are_forwarded(site, keyspace):
    """through a member without a replica: put, get, transaction and errors"""
    _, far, near = route(site, keyspace)
    revision = far.put(b"kv/a", b"1")["header"]["revision"]
    assert near.get(b"kv/a")["kvs"] == far.get(b"kv/a")["kvs"] != []
    compare = [{"key": b"kv/a", "target": etcd.MOD, "mod_revision": revision}]
    assert [far.txn(compare, [{"request_put": {"key": b"kv/a", "value": value}}])["succeeded"] for value in (b"2", b"3")] == [1, 0]
    assert values(near, b"kv/") == {b"kv/a": b"2"}
    assert failure(far.get, b"kv/a", revision=10**9) == failure(near.get, b"kv/a", revision=10**9)


@in_both_keyspaces
def test_feeds_sessions_and_pipelines_are_forwarded(site, keyspace):
    """through a member without a replica: feed, session and pipeline"""
    _, far, near = route(site, keyspace)
    feed = far.feed(PATIENCE, key=b"r/", range_end=b"r0")
    next(feed)
    token = records.token(far.open_session()["session"], 1)
    first = far.write([records.put(b"r/0", b"0")], token)
    assert near.write([records.put(b"r/0", b"0")], token) == first
    pipeline = far.pipeline(PATIENCE)
    pipeline.send({n: {"write": {"writes": [records.put(b"r/%d" % n, b"v")]}} for n in range(1, 20)})
    assert all(result["write"] for result in pipeline.results(19).values())
    pipeline.send({1: {"get": {"key": b"r/19"}}})
    assert [result["get"]["record"]["value"] for result in pipeline.end()] == [b"v"]
    changes = []
    while len(changes) < 20:
        changes += next(feed)["changes"]
    feed.cancel()
    assert sorted(change["key"] for change in changes) == sorted(b"r/%d" % n for n in range(20))


@in_both_keyspaces
def test_locks_are_forwarded(site, keyspace):
    """through a member without a replica: a lock waits for its holder"""
    _, far, near = route(site, keyspace)

    def lock():
        lease = far.call("LeaseGrant", {"TTL": 600})["ID"]
        return lease, far.raw("/v3lockpb.Lock/Lock", etcd.encode("LockRequest", {"name": b"lock", "lease": lease}), PATIENCE)

    lease, held = lock()
    held.result()
    _, waiting = lock()
    eventually("the second request", lambda: len(values(near, b"lock/")) == 2, pause=0.02)
    assert not waiting.done()
    far.call("LeaseRevoke", {"ID": lease})
    assert [etcd.decode("LockResponse", waiting.result())["key"]] == list(values(near, b"lock/"))


@in_both_keyspaces
def test_the_json_gateway_forwards(site, keyspace):
    """through a member without a replica: the JSON gateway"""
    outsider, _, near = route(site, keyspace)
    gateway = fhir.Server(outsider.client)
    headers = {"Grpc-Metadata-Spine-Keyspace": keyspace, "Content-Type": "application/json", "Accept": "*/*"}
    key = {"key": base64.b64encode(b"json").decode()}
    response = gateway.post("v3/kv/put", key | {"value": "dg=="}, **headers)
    assert response.status == 200 and values(near, b"json") == {b"json": b"v"}, response
    response = gateway.post("v3/kv/range", key, **headers)
    assert json.loads(response.body)["kvs"][0]["value"] == "dg==", response


def test_large_responses_are_forwarded(site):
    """through a member without a replica: a slow watcher loses nothing, and a range of 12 MiB arrives"""
    outsider, far, _ = route(site, RX)
    watch = Watch(site.connect(outsider, RX), b"big/")
    written = {b"big/%02d" % n: os.urandom(256 << 10) for n in range(48)}
    for key, value in written.items():
        far.put(key, value, timeout=30)
    assert values(far, b"big/") == written
    assert [(event["kv"]["key"], event["kv"]["value"]) for event in watch.events(48)] == list(written.items())
    far.delete(b"big/", range_end=b"big0")
    assert [event["type"] for event in watch.events(48)] == [1] * 48
    watch.call.cancel()


def test_keep_alives_are_forwarded(site):
    """through a member without a replica: a lease outlives its TTL while it is kept alive, and then expires"""
    _, far, _ = route(site, RX)
    lease = far.call("LeaseGrant", {"TTL": 3})["ID"]
    far.put(b"leased", b"", lease=lease)

    def keep_alives():
        for _ in range(8):
            yield {"ID": lease}
            time.sleep(0.5)

    assert [response["TTL"] for response in far.stream("LeaseKeepAlive", keep_alives(), PATIENCE)] == [3] * 8
    assert far.call("LeaseTimeToLive", {"ID": lease, "keys": 1})["keys"] == [b"leased"]
    eventually("the expiry", lambda: not values(far, b"leased"))


@pytest.mark.parametrize(("command", "expected"), [
    ("status", "{endpoint}"), ("member list", "storage"), ("zones", ",n4\n"), ("alarm list", ""),
    ("upgrade status", "n4"), ("autopilot", "n3"), ("retention", "compact"), ("backup status", ""),
    ("auth status", ""), ("user list", ""), ("role list", "operator"), ("audit status", ""),
    ("approval status", ""), ("history shown", "2"), ("get k --keyspace fhir", ""),
    ("member drain n4 --dry-run", "n4"), ("debug bundle --output {folder}/bundle.tar.gz", "bundle.tar.gz"),
    (f"doctor --skip {DOCTOR_SKIPS}", "passed: quorum, members, zones, replicas, lag")])
def test_spinectl_works_at_a_storage_member(site, command, expected):
    """at a storage member: spinectl"""
    storage = site.nodes[3]
    text = site.ok(*(word.format(folder=site.folder) for word in command.split()), at=storage)
    assert expected.format(endpoint=storage.endpoint) in text, text


def test_etcdctl_works_at_a_storage_member(site):
    """at a storage member: etcdctl"""
    storage = site.nodes[3]
    problems = []
    for words, expected in ((["endpoint", "status"], storage.endpoint), (["endpoint", "health", "--cluster"], "is healthy"),
                            (["member", "list"], "n4"), (["alarm", "list"], ""), (["get", "shown"], "shown\nparacetamol"),
                            (["lease", "list"], "found"), (["auth", "status"], "false"), (["defrag"], "Finished")):
        result = subprocess.run(["etcdctl", "--endpoints", storage.endpoint, "--command-timeout", "30s", *words],
                                capture_output=True, text=True, timeout=PATIENCE, check=False)
        if result.returncode or expected not in result.stdout + result.stderr:
            problems.append(result)
    assert not problems, problems


def test_a_storage_member_serves_fhir_but_no_hash(site):
    """a storage member serves FHIR, but has no hash of `default`"""
    storage = site.nodes[3]
    assert json.loads(site.get(f"{storage.fhir}/metadata", 30))["implementation"]["url"] == storage.fhir
    code, message = failure(site.client(storage).call, "HashKV", {})
    assert code == "FAILED_PRECONDITION" and "no replica" in message, (code, message)


@pytest.mark.parametrize("index", [0, 3], ids=["voter", "storage"])
def test_probes_metrics_and_console(site, index):
    node, storage = site.nodes[index], site.nodes[3]
    with check(f"probes and metrics at {node.name}"):
        paths = ["/health", "/livez", "/readyz", "/version", "/metrics", "/console/api/cluster", "/console/api/findings",
                 "/console/api/backups"]
        responses = {path: http("GET", node.client + path) for path in paths}
        assert not (failed := {path: response for path, response in responses.items() if response[0] != 200}), failed
        held = {keyspace for keyspace, placement in placements(site).items() if node.name in placement}
        held |= {"system"} if node is storage else {"system", "default", "fhir"}
        metrics = site.get(f"{node.client}/metrics", 30).decode()
        found = dict(re.findall(r'^etcd_server_has_leader{keyspace="(.*)"} (.*)$', metrics, re.MULTILINE))
        assert found == dict.fromkeys(held, "1"), found
    with check(f"the console at {node.name} reports no damage"):
        cluster = json.loads(site.get(f"{node.client}/console/api/cluster", 30))
        assert sorted(member["name"] for member in cluster["members"] if member["isReachable"]) == ["n1", "n2", "n3", "n4"], cluster
        assert all(keyspace["isTrusted"] and keyspace["leader"] for keyspace in cluster["keyspaces"]), cluster["keyspaces"]
        status, body = http("GET", f"{node.client}/console/api/fhir/Patient")
        assert status == 200, (status, body)


@pytest.mark.parametrize("has_replica", [True, False])
def test_spinectl_works_on_a_created_keyspace(site, has_replica):
    (holder, *_), (outsider,) = split(site, RX)
    node = holder if has_replica else outsider
    with check(f"spinectl on a created keyspace, at a member {'with' if node is holder else 'without'} a replica"):
        for words, expected in ((["get", "rx/1"], "amoxicillin"), (["history", "rx/1"], "2"), (["retention", "hold", "set", "h", "--for", "1h"], ""),
                                (["retention"], "compact"), (["retention", "hold", "release", "h"], "")):
            assert expected in site.ok(*words, "--keyspace", RX, at=node), words
        if node is holder:
            assert node.endpoint in site.ok("status", "--keyspace", RX, at=node)
            assert site.client(node, RX).call("HashKV", {}, 30)["hash"]
        else:
            site.refuses("status", "--keyspace", RX, at=node, saying="no replica")
            assert "no replica" in failure(site.client(node, RX).call, "HashKV", {})[1]


def test_keyspaces_are_isolated(site):
    """keyspaces do not see each other's keys, revisions or leases"""
    for keyspace in (RX, SOLO, "default"):
        site.client(site.nodes[3], keyspace).put(b"own/" + keyspace.encode(), b"")
    for keyspace in (RX, SOLO, "default"):
        assert all(list(values(site.client(node, keyspace), b"own/")) == [b"own/" + keyspace.encode()] for node in site.nodes)
    solo = site.client(site.nodes[0], SOLO)
    lease = site.client(site.nodes[0], RX).call("LeaseGrant", {"TTL": 600})["ID"]
    assert failure(solo.put, b"k", b"", lease=lease)[0] == "NOT_FOUND" and solo.get(b"k")["header"]["revision"] == 2


def test_a_crash_of_all_members_loses_nothing(site):
    """kill -9 of all members keeps every record and placement"""
    def contents(node):
        return {keyspace: values(site.connect(node, keyspace)) for keyspace in (RX, SOLO, "default")}

    before = contents(site.nodes[0]), placements(site)
    site.assert_running()
    site.kill()
    site.clients.clear()
    site.serve()
    assert wait_placed(site, "all replicas") == before[1]
    assert all(contents(node) == before[0] for node in site.nodes)


@pytest.mark.full
def test_deletion_with_all_members_and_with_one_down(sites):
    site = set_up(sites)
    with check("a deletion ends watches, and a new keyspace of that name is empty"):
        watches = [Watch(site.connect(node, RX), b"") for node in site.nodes]
        assert site.json("keyspace", "delete", RX, "--confirm", RX) == {"name": RX, "waiting_for": []}
        for node in site.nodes:
            assert RX in failure(site.client(node, RX).get, b"rx/1")[1]
        site.ok("keyspace", "create", RX)
        for node in site.nodes:
            found = site.client(node, RX).get(b"\0", range_end=b"\0", timeout=30)
            assert (found["count"], found["header"]["revision"]) == (0, 1), found
        site.ok("put", "--keyspace", RX, "rx/2", "ibuprofen")
        assert all(watch.end() for watch in watches)
    wait_placed(site, "one replica on each member", lambda counts: len(counts) == 4)
    (holder,), others = split(site, SOLO)
    member = site.json("keyspace", "show", SOLO)["replicas"][0]["member"]
    with check("the member with the only replica cannot be removed while it is down"):
        site.assert_running()
        site.kill([holder])
        site.wait_serving(others)
        eventually("the status", lambda: site.json("keyspace", "show", SOLO)["status"] == "unavailable")
        site.refuses("member", "remove", member, saying=SOLO)
        assert failure(site.client(others[0], SOLO).get, b"k", timeout=30)[0] == "UNAVAILABLE"
    with check("the name of a deleted keyspace stays taken until its member returns"):
        assert member in site.ok("keyspace", "delete", SOLO, "--confirm", SOLO)
        assert site.json("keyspace", "show", SOLO)["status"] == "deleting"
        assert member in site.refuses("keyspace", "create", SOLO, saying="still being deleted")
        site.start([holder])
        eventually("the erasure", lambda: SOLO not in placements(site))
        site.ok("keyspace", "create", SOLO, "--replicas", 1)
        assert values(site.connect(holder, SOLO)) == {}
