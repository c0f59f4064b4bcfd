"""A paused member, and keyspaces and shards without a majority: who is affected, and who says so (docs/operations/keyspaces.md)."""

import json
import queue
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import grpc
import pytest
from Harness.calls import eventually, failure
from Harness.checks import check
from Harness.cluster import log
from Keyspaces.bank import Bank, account
from Keyspaces.fhir_bases_test import at, expect, search, served
from Keyspaces.support import DOCTOR_SKIPS, SERVING, Watch, placements, split, wait_placed
from lib import auth, fhir, processes, records
from NHS import people

PLAIN, WIDE, BASE, PEOPLE, PDS = "rx", "wide", "fhir-eps", "people", "fhir-pds"
FIRST, HEALTHY = b"a/1", b"x/1"
# A forwarding connection that has been idle for longer is checked before a call is sent on it.
IDLE_SECONDS = 1


def wait_stable(site):
    """Until the planner has had several turns without starting a move."""
    def is_stable():
        before = wait_placed(site, "the replicas")
        time.sleep(4)
        return before == placements(site)

    eventually("a stable placement", is_stable)


def shard_names(site, keyspace):
    return [f"{keyspace}.{shard['number']}" for shard in site.json("shard", "list", keyspace)["shards"]]


def set_up(sites):
    """Zones z1 and z2 have a storage member each, so two members lack any keyspace of three replicas."""
    site = sites()
    site.ok("keyspace", "create", PEOPLE, "--sharded", "--replicas", 1)
    for zone in ("z1", "z2"):
        site.add_storage(zone)
    site.wait_serving()
    site.ok("shard", "split", PEOPLE, "--at", "m")
    for words in ([PLAIN], [BASE], [WIDE, "--sharded"]):
        site.ok("keyspace", "create", *words)
    eventually("the old shards' deletion", lambda: len(placements(site)) == 5)
    wait_stable(site)
    return site


@pytest.fixture(scope="module")
def site(module_sites):
    return set_up(module_sites)


def route(site, group):
    """A member without a replica, and the member in its zone to which it forwards."""
    holders, others = split(site, group)
    # The system group's leader polls usage on its forwarding connections, so those are not reliably idle.
    poller = site.leader("system")
    entry = next(node for node in others if node is not poller)
    return entry, next(node for node in holders if node.zone == entry.zone)


@contextmanager
def paused(site, node):
    processes.suspend(node.pid)
    began = time.monotonic()
    try:
        yield
        print(f"        served {time.monotonic() - began:.1f} s after the pause", flush=True)
    finally:
        node.process.send_signal(signal.SIGCONT)
        site.wait_serving()
        wait_placed(site, "the member's return")


def together(*calls):
    with ThreadPoolExecutor(len(calls)) as pool:
        return [future.result() for future in [pool.submit(call) for call in calls]]


def paused_for_records(site, keyspace, group):
    entry, target = route(site, group)
    client = site.connect(entry, keyspace)
    with check(f"{keyspace}: reads, writes and new streams pass a paused member"):
        revision = client.put(b"k", b"1", timeout=30)["header"]["revision"]
        old = Watch(client, b"new")
        time.sleep(IDLE_SECONDS)

        def piped():
            pipeline = client.pipeline()
            pipeline.send({1: {"write": {"writes": [records.put(b"piped", b"1")]}}})
            return pipeline.results(1)[1]["error"] or pipeline.end()

        with paused(site, target):
            found, _, error, events, changes = together(
                lambda: client.get(b"k", timeout=30), lambda: client.put(b"new", b"1", timeout=30), piped,
                lambda: Watch(client, b"k", start_revision=revision).events(1),
                lambda: next(part["changes"] for part in client.feed(key=b"k", from_revision=revision) if part["changes"]))
            assert (found["kvs"][0]["value"], events[0]["kv"]["value"], changes[0]["key"]) == (b"1", b"1", b"k") and not error
            if keyspace == WIDE:
                assert old.events(1)[0]["kv"]["key"] == b"new"
            else:
                assert old.end().startswith("UNAVAILABLE")
        assert [client.get(key, timeout=30)["kvs"][0]["version"] for key in (b"new", b"piped")] == [1, 1]
    with check(f"{keyspace}: a read that the paused member has received is repeated, and a write is not"):
        def put():
            try:
                return bool(client.put(b"once", b"1", timeout=30))
            except grpc.RpcError as error:
                assert error.code() == grpc.StatusCode.UNAVAILABLE and "no leader" not in error.details(), error
                return False

        client.get(b"k", timeout=30)
        with paused(site, target):
            found, is_acknowledged = together(lambda: client.get(b"k", timeout=30), put)
            assert found["count"] == 1
        site.connect(target, keyspace).put(b"after", b"1", timeout=30)
        assert [kv["version"] for kv in client.get(b"once", timeout=30)["kvs"]] in ([[1]] if is_acknowledged else [[], [1]])


def test_a_plain_keyspace_passes_a_paused_member(sites):
    site = sites()
    site.wait_serving([site.add_storage(zone) for zone in ("z1", "z2")])
    site.ok("keyspace", "create", PLAIN)
    wait_placed(site, "the replicas")
    paused_for_records(site, PLAIN, PLAIN)


@pytest.mark.full
def test_a_sharded_keyspace_passes_a_paused_member(site):
    paused_for_records(site, WIDE, shard_names(site, WIDE)[0])


@pytest.mark.full
def test_fhir_requests_pass_a_paused_member(site):
    entry, target = route(site, BASE)

    def server():
        return fhir.Server(f"{entry.fhir.removesuffix('/fhir')}/{BASE}")

    patient = {"resourceType": "Patient", "id": "p"}
    with check("FHIR reads, creates and deletes pass a paused member, and each is applied once"):
        for name in "pq":
            eventually("the base", lambda name=name: server().put(f"Patient/{name}", patient | {"id": name}).status == 201)
        time.sleep(IDLE_SECONDS)
        with paused(site, target):
            responses = together(lambda: server().get("Patient/p"), lambda: server().post("Patient", patient),
                                 lambda: server().request("DELETE", "Patient/q"))
            assert [response.status // 100 for response in responses] == [2, 2, 2], responses
        assert len(json.loads(server().get("Patient").body)["entry"]) == 2


def sample(site, node, name, keyspace):
    lines = site.get(f"{node.client}/metrics", 30).decode()
    prefix = f'{name}{{keyspace="{keyspace}"}} '
    return next(int(line.removeprefix(prefix)) for line in lines.splitlines() if line.startswith(prefix))


def keyspace_findings(site, node):
    report = json.loads(site.run("doctor", "--skip", DOCTOR_SKIPS, "-o", "json", at=node).stdout)
    return [(finding["severity"], finding["summary"]) for finding in report["findings"] if finding["check"] == "keyspaces"]


@pytest.mark.full
def test_a_lost_majority_is_reported(site):
    groups = [PLAIN, BASE, *shard_names(site, WIDE)]
    group = next(name for name in groups if any(node not in site.founders for node in split(site, name)[0]))
    holders, others = split(site, group)
    storage = next(node for node in holders if node not in site.founders)
    second, survivor = (node for node in holders if node is not storage)
    with check("a drain is refused if a degraded keyspace needs the member"):
        site.kill([storage])
        eventually("the loss", lambda: sample(site, site.founders[0], "spine_keyspace_replicas_running", group) == 2)
        for more in ([], ["--dry-run"]):
            site.refuses("member", "drain", second.name, *more, saying="would lose its majority")
        assert "drained" not in site.ok("member", "list")
    with check("metrics, the console and doctor show a lost majority, at members with and without a replica"):
        site.kill([second])
        for node in (survivor, others[0]):
            eventually("the metric", lambda node=node: sample(site, node, "spine_keyspace_has_majority", group) == 0)
            shown = json.loads(site.get(f"{node.client}/console/api/cluster", 30))["placements"]
            assert [(one["hasMajority"], len(one["missing"])) for one in shown if one["name"] == group] == [(False, 2)], shown
        assert re.search(rf"^{group}\s+unavailable\s+1/3\s", site.ok("keyspace", "list"), re.MULTILINE)
        missing = ", ".join(sorted([storage.name, second.name]))
        assert ("critical", f"keyspace {group} has no majority (1 of 3 replicas run; missing: {missing})") in keyspace_findings(site, others[0])
    site.start([storage, second])
    site.wait_serving()
    wait_placed(site, "the members' return")
    with check("the findings end when the members return"):
        eventually("no finding", lambda: keyspace_findings(site, others[0]) == [])


@pytest.mark.full
def test_other_shards_serve_while_the_first_is_down(sites):
    site = set_up(sites)
    users = auth.Users(site, site.binaries)
    users.add_role("clerk", 2, b"", PEOPLE)
    users.add("clerk", "clerk")
    users.add("stranger")

    def login(user, at=None):
        return site.ctl(at, environment=users.ctl(user).environment)

    shards = login("root").json("keyspace", "show", PEOPLE)["shards"]
    victim = next(node for node in site.nodes if node.name == shards[0]["replicas"][0]["name"])
    assert shards[1]["replicas"][0]["name"] != victim.name, shards
    entry = next(node for node in site.founders if node is not victim)
    client = users.client("clerk", site.nodes.index(entry), PEOPLE)
    requests = queue.SimpleQueue()
    stream = client.stream("Watch", iter(requests.get, None), 600)
    for key in (FIRST, HEALTHY):
        requests.put({"create_request": {"key": key}})
        assert next(stream)["created"]
    earlier = client.open_session(600, 60)["session"]
    site.kill([victim])
    site.wait_serving([node for node in site.nodes if node is not victim])

    with check("with the first shard down, spinectl and etcd calls reach the others"):
        ctl, where = login("clerk", entry), ["--keyspace", PEOPLE]
        ctl.ok("put", HEALTHY.decode(), "1", *where)
        assert ctl.ok("get", HEALTHY.decode(), "--print-value-only", *where).stdout == "1\n"
        ctl.ok("history", HEALTHY.decode(), *where)
        ctl.ok("retention", "show", *where)
        assert client.get(HEALTHY, timeout=60)["count"] == 1
        assert len(login("root", entry).json("shard", "list", PEOPLE)["shards"]) == 2
    with check("sessions open, stay and close, and apply a token once"):
        session, spare = (client.open_session(600, 60)["session"] for _ in range(2))
        write = [records.put(HEALTHY, b"2")]
        assert client.write(write, records.token(session, 1), 60) == client.write(write, records.token(session, 1), 60)
        assert [client.records("KeepSession", {"session": one}, 60)["seconds"] for one in (earlier, session)] == [600, 600]
        client.records("CloseSession", {"session": spare}, 60)
        assert failure(client.records, "KeepSession", {"session": spare})[0] == "NOT_FOUND"
    with check("a pipeline fails only the operations of the lost shard"):
        pipeline = client.pipeline()
        pipeline.send({1: {"get": {"key": FIRST}}, 2: {"write": {"writes": [records.put(FIRST, b"")]}}, 3: {"get": {"key": HEALTHY}}})
        results = pipeline.results(3)
        assert [results[n]["error"]["code"] for n in (1, 2)] == [14, 14] and results[3]["get"]["record"]["value"] == b"2", results
        assert pipeline.end() == []
    with check("a write that needs the lost shard is not applied, and locks nothing"):
        assert failure(client.transact, write, checks=[{"key": FIRST}]) == ("UNAVAILABLE", "etcdserver: no leader")
        assert client.record(HEALTHY, 60)["version"] == 2
    with check("old and new watches and feeds of the others deliver"):
        seen = []
        while len(seen) < 2:
            seen += next(stream)["events"]
        assert [event["kv"]["value"] for event in seen] == [b"1", b"2"]
        revision = seen[0]["kv"]["mod_revision"]
        assert len(Watch(client, HEALTHY, start_revision=revision).events(2)) == 2
        assert next(part["changes"] for part in client.feed(key=HEALTHY, from_revision=revision) if part["changes"])[0]["key"] == HEALTHY
        assert Watch(client, FIRST).end() == "etcdserver: no leader"
    with check("callers are still checked, and what needs every shard names the lost one"):
        stranger = users.client("stranger", site.nodes.index(entry), PEOPLE)
        for call in (stranger.open_session, lambda: next(stranger.feed()), lambda: stranger.delete(b"a", range_end=b"z"),
                     lambda: stranger.pipeline().results(1), lambda: Watch(stranger, HEALTHY)):
            assert failure(call)[0] == "PERMISSION_DENIED"
        assert failure(client.delete, b"a", range_end=b"z")[0] == "FAILED_PRECONDITION"
        login("root", entry).fails("retention", "set", "--all", "--keyspace", PEOPLE, saying=f"shard {shards[0]['name']} has no majority")
    with check("the shard returns: its watch continues, and it refuses the tokens of a session that it missed"):
        site.start([victim])
        site.wait_serving()
        login("root").ok("put", FIRST.decode(), "back", "--keyspace", PEOPLE)
        response = next(stream)
        assert (response["watch_id"], response["events"][0]["kv"]["value"]) == (0, b"back"), response
        assert failure(client.write, [records.put(FIRST, b"")], records.token(session, 2))[0] == "ABORTED"
        assert failure(client.transact, [*write, records.put(FIRST, b"")], records.token(session, 3))[0] == "ABORTED"
        assert client.transact(write, records.token(session, 4), [{"key": FIRST + b"-"}])["results"][0]["version"] == 3
        client.write([records.put(FIRST, b"")], records.token(earlier, 1))
    requests.put(None)


@pytest.mark.full
def test_a_drain_names_the_replicas_that_stay(site):
    """a drain names the replicas that stay, and returns once an only replica has moved"""
    # Nothing else is in its zone.
    node = next(node for node in site.founders if node.zone == "z3")
    wait_placed(site, "the replicas")
    said = site.ok("member", "drain", node.name)
    assert not said.startswith("OK") and f"keyspace {PLAIN} stays on {node.name}" in said and "its zone" in said, said
    assert site.json("member", "drain", node.name)["staying"] == sorted([BASE, PLAIN, *shard_names(site, WIDE)])
    site.ok("member", "drain", node.name, "--undo")
    group = shard_names(site, PEOPLE)[0]
    wait_placed(site, "the replicas")
    node = split(site, group)[0][0]
    site.ok("member", "drain", node.name)
    assert placements(site)[group].get(node.name, {}).get("state") != SERVING
    site.ok("member", "drain", node.name, "--undo")
    wait_stable(site)


@pytest.mark.full
def test_a_lost_deciding_shard_blocks_only_its_records(sites):
    site = sites()
    bank = Bank(site, "bank", "--replicas", 1)
    decider, participant, other = bank.leave_in_doubt()
    client = bank.client(other)
    eventually("shard 2", lambda: sample(site, other, "spine_keyspace_has_majority", "bank.2"))
    with check("every read and write of the locked record fails, and says why"):
        calls = [partial(client.record, b"h"), partial(client.get, b"h"), partial(client.get, b"g", range_end=b"k"),
                 partial(client.get, b"g", range_end=b"z"), partial(client.records, "History", {"key": b"h"}),
                 partial(client.txn, [], [{"request_range": {"key": b"h"}}]), partial(client.put, b"h", b"0"),
                 partial(client.write, [account(b"h", 0)]), partial(client.transact, [account(b"h", 0), account(b"t", 0)])]
        pipeline = client.pipeline()
        pipeline.send({1: {"get": {"key": b"h"}}})
        for code, message in together(*(partial(failure, call, timeout=60) for call in calls)):
            assert code == "UNAVAILABLE" and re.match("spine: not applied: .*locked", message), (code, message)
        assert b"locked" in pipeline.results(1)[1]["error"]["message"] and pipeline.end() == []
    with check("the shard's other records, and serializable reads, are served"):
        assert not client.transact(bank.transfer(client, b"j", b"r"))["conflict"]
        assert client.get(b"i", range_end=b"z", timeout=30)["count"] == 3
        assert client.record(b"h", 30, serializable=1)["value"] == b"100"
    with check("the log and doctor name the deciding shard"):
        eventually("the warning", lambda: re.search(r"decider=bank\.1 .*in doubt|in doubt.*decider=bank\.1", log(participant)))
        assert any(re.search(r"keyspace bank\.2 .*bank\.1 decides", summary) for _, summary in keyspace_findings(site, participant))
    with check("the transaction ends once the deciding shard is back"):
        site.start([decider])
        eventually("the settlement", lambda: bank.metric(participant, "spine_transactions_prepared") == 0)
        assert sum(int(bank.client(participant).record(key, 30)["value"]) for key in (b"a", b"h")) == 200


@pytest.mark.full
@pytest.mark.parametrize("partitions", [[], ["--partitions", 2]], ids=["plain", "partitioned"])
def test_a_merge_is_followed_while_pds_has_no_majority(sites, partitions):
    site = sites(["--pds-base", PDS])
    # The storage member then has the fewest replicas, and gets the next one.
    site.ok("keyspace", "create", "notes")
    storage = site.add_storage("z1")
    site.wait_serving([storage])
    site.ok("keyspace", "create", PDS, *partitions)
    placed = wait_placed(site, "the replicas")
    assert any(storage.name in members for name, members in placed.items() if name.startswith(PDS)), placed
    # The voters keep their majority, and so does the other base.
    lost = next(node for node in site.founders if node.zone != "z1")
    pds, allergies = at(storage, PDS), at(storage, "fhir")
    pairs = [(people.number(), people.number()) for _ in range(4)]
    for former, current in pairs:
        link = [{"type": "replaced-by", "other": {"reference": f"Patient/{current}"}}]
        allergy = {"resourceType": "AllergyIntolerance", "id": former, "patient": {"reference": f"Patient/{former}"},
                   "clinicalStatus": {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "code": "active"}]}}
        for server, resource in ((pds, {"resourceType": "Patient", "id": current}), (allergies, allergy),
                                 (pds, {"resourceType": "Patient", "id": former, "link": link})):
            expect(201, served(lambda server=server, resource=resource: server.put(f"{resource['resourceType']}/{resource['id']}", resource)))
    site.kill([storage, lost])
    eventually("the loss", lambda: not any(members.get(node.name, {}).get("reachable")
                                           for members in placements(site).values() for node in (storage, lost)))
    assert at(site.founders[0], PDS).get("Patient").status == 503
    for node in (node for node in site.founders if node is not lost):
        with check("each remaining member finds the whole record"):
            for former, current in pairs:
                assert search(at(node, "fhir"), f"AllergyIntolerance?patient={current}") == [former]
    site.start([storage, lost])
