"""A keyspace that is deleted and created again never reuses a revision, and old positions fail (docs/operations/keyspaces.md)."""

from contextlib import closing

import pytest
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery
from Harness.calls import eventually, failure
from Harness.checks import check
from Keyspaces.fhir_bases_test import at, expect, patient, search, served, write
from Keyspaces.mirror_test import Mirror, stored
from Keyspaces.support import Watch, placements, wait_placed
from lib import backups, etcd, records
from lib.backups import wait_archived


@pytest.fixture(scope="module")
def receiver():
    with Receiver() as server:
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def site(module_sites, receiver):
    """Each test has keyspaces of its own."""
    return module_sites(["--fhir-subscription-hosts", receiver.address])


def create(site, name, *words):
    site.ok("keyspace", "create", name, *words)
    wait_placed(site, name)


def recreate(site, name, *words):
    site.ok("keyspace", "delete", name, "--confirm", name)
    eventually("the deletion", lambda: not any(found.split(".")[0] == name for found in placements(site)))
    create(site, name, *words)


def fill(client, count, prefix=b"k"):
    return [client.put(prefix + b"%02d" % number, b"v", 30)["header"]["revision"] for number in range(count)]


def assert_rejected(client, revision, prefix=b""):
    watch = Watch(client, prefix, timeout=20, start_revision=revision)
    ended = next(watch.call)
    watch.call.cancel()
    assert ended["canceled"] and ended["compact_revision"] > revision and not ended["events"], ended
    feed = client.feed(20, key=prefix or b"\0", range_end=etcd.prefix_end(prefix), from_revision=revision)
    code, message = failure(list, feed)
    assert code == "OUT_OF_RANGE", (code, message)
    assert failure(client.get, prefix + b"00", 30, revision=revision)[0] == "OUT_OF_RANGE"


def test_a_plain_keyspace_rejects_the_positions_of_its_predecessor(site):
    client = site.client(site.nodes[0], "notes")
    with check("a name's first keyspace starts at revision 1"):
        create(site, "notes")
        assert fill(client, 21) == list(range(2, 23))
    recreate(site, "notes")
    with check("while the next one is empty, it rejects the first one's positions"):
        assert_rejected(client, 22)
    with check("a watch and a feed that begin at the empty keyspace get every change"):
        after = client.get(b"k", 30)["header"]["revision"] + 1
        watches = [Watch(client, b""), Watch(client, b"", start_revision=after)]
        feed = client.feed(30, key=b"\0", range_end=b"\0", from_revision=after)
        first = client.write([records.put(b"first", b"v")], timeout=30)["revision"]
        second = [first, *fill(client, 24)]
        assert first > 22 and second == list(range(first, first + 25)), second
        for watch in [*watches, Watch(client, b"", start_revision=after)]:
            assert [event["kv"]["mod_revision"] for event in watch.events(25)] == second
        changes = []
        while len(changes) < 25:
            changes += next(feed)["changes"]
        feed.cancel()
        assert [change["record"]["mod_revision"] for change in changes] == second
    with check("once it has as many revisions as the first, it still rejects them"):
        assert_rejected(client, 22)


@pytest.mark.full
def test_the_skipped_revisions_survive_a_crash_and_a_move(sites):
    site = sites()
    client = site.client(site.nodes[0], "notes")
    create(site, "notes")
    fill(client, 21)
    recreate(site, "notes")
    second = fill(client, 25)
    with check("the third starts above the second, also if every member is killed before it flushes"):
        recreate(site, "notes")
        third = fill(client, 3)
        assert third[0] > second[-1]
        site.kill()
        site.clients.clear()
        site.start()
        site.wait_serving()
        for node in site.nodes:
            member = site.client(node, "notes")
            assert [record["mod_revision"] for record in stored(member)] == third
            assert_rejected(member, second[-1])
    with check("a replica that joins later applies the same revisions"):
        storage = site.add_storage("z1")
        site.wait_serving([storage])
        site.ok("member", "drain", "n1")
        wait_placed(site, "the move", lambda counts: counts[storage.name] == 1 and not counts["n1"])
        assert [record["mod_revision"] for record in stored(site.client(storage, "notes"))] == third
        site.ok("member", "drain", "n1", "--undo")


@pytest.mark.full
def test_sharded_and_plain_keyspaces_skip_each_others_revisions(site):
    client = site.client(site.nodes[1], "people")
    create(site, "people")
    fill(client, 21)
    with check("a sharded keyspace skips the revisions of a plain one, through a split and a merge of empty shards"):
        recreate(site, "people", "--sharded")
        site.ok("shard", "split", "people", "--at", "m")
        wait_placed(site, "the split")
        written = fill(client, 25, b"x")
        assert written[0] > 22
        assert_rejected(client, 22, b"x")
        lower = site.json("shard", "list", "people")["shards"][0]["number"]
        site.ok("shard", "merge", "people", "--shard", lower)
        assert_rejected(client, 22, b"x")
        assert fill(client, 1, b"a") == [written[-1] + 1]
    with check("a query's continuation at a shard boundary does not go on in the next keyspace"):
        site.ok("shard", "split", "people", "--at", "m")
        for key in (b"a", b"x"):
            client.write([records.put(key, b"v", terms=[(b"kind", b"t")])], timeout=30)
        query = {"clauses": [records.clause((b"kind", "exact", b"t"))], "limit": 1}
        query["continuation"] = client.records("Query", query, 30)["continuation"]
        assert [record["key"] for record in client.records("Query", query, 30)["records"]] == [b"x"]
        recreate(site, "people", "--sharded")
        code, message = failure(client.records, "Query", query, 30)
        assert code == "INVALID_ARGUMENT" and "its keyspace was deleted" in message, (code, message)
    with check("and a plain one skips those of a sharded one"):
        recreate(site, "people")
        assert fill(client, 1)[0] > written[-1] + 1


def test_a_fhir_base_reuses_no_version(site, receiver):
    name = "fhir-eps"
    create(site, name)
    server = at(site.nodes[0], name)
    old = [expect(201, write(server, f"p{number}", "Old"))["meta"]["versionId"] for number in range(3)]
    links = expect(200, served(lambda: server.get("Patient?_count=1")))["link"]
    page = next(link["url"] for link in links if link["relation"] == "next").split(f"/{name}/")[1]
    recreate(site, name)
    with check("a FHIR base does not reuse version IDs, so If-Match, vread and page links of the old one fail"):
        for number in range(3):
            write(server, f"p{number}", "New")
        assert server.put("Patient/p0", patient("p0", "Stale"), **{"If-Match": f'W/"{old[0]}"'}).status == 412
        assert server.get(f"Patient/p0/_history/{old[0]}").status == 404
        expect(410, server.get(page))
        assert sorted(search(server, "Patient?family=new")) == ["p0", "p1", "p2"]
    with check("it is not taken for a restored base, whose notifications wait for a release"):
        assert subscribe(server, "hook", receiver, "abara").status == 201
        write(server, "notified", "Abara")
        wait_for_delivery(receiver, "notified")


@pytest.mark.full
def test_a_mirror_notices_that_a_side_was_created_again(site, sites):
    target = sites()
    mirror, source = Mirror(site, target, "--keyspace", "moved"), site.client(site.nodes[1], "moved")
    for cluster in (site, target):
        create(cluster, "moved")
    fill(source, 5)
    mirror.ok("start", "--until-caught-up")
    with check("a mirror does not continue with a source that was created again"):
        recreate(site, "moved")
        fill(source, 9, b"new")
        mirror.refuses("start", "--until-caught-up", saying="")
        assert len(stored(target.client(target.nodes[0], "moved"), serializable=1)) == 5
    with check("a target that was created again takes a new mirror"):
        recreate(target, "moved")
        mirror.ok("start", "--until-caught-up")
        mirror.ok("cutover")
        assert stored(target.client(target.nodes[0], "moved")) == stored(source, serializable=1)
    site.ok("keyspace", "delete", "moved", "--confirm", "moved")


@pytest.mark.full
def test_a_restored_cluster_skips_the_same_revisions(sites, spinectl):
    site = sites()
    for name in ("notes", "moved"):
        create(site, name)
        fill(site.client(keyspace=name), 5)
        recreate(site, name)
        fill(site.client(keyspace=name), 5)
    site.ok("keyspace", "delete", "moved", "--confirm", "moved")
    repository, identity = site.folder / "repository", site.folder / "identity.txt"
    client = site.client(site.nodes[1], "notes")
    site.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity),
            "--archive-interval", "1s")
    wait_archived(spinectl, site)
    old = fill(client, 1)
    recreate(site, "notes")
    wait_archived(spinectl, site)
    fill(client, 3)
    wait_archived(spinectl, site)
    target = sites()
    with check("the archive holds the jump, and a restore rejects the old revisions too"):
        assert "valid" in spinectl.ok("backup", "verify", repository, "--identity", identity).stdout
        assert len(spinectl.json("backup", "list", "--repository", repository)["points"]) == 1
        target.ok("backup", "restore", repository, "--identity", identity, "--latest")
        with closing(target.connect(target.nodes[0], "notes")) as restored:
            assert stored(restored) == stored(client)
            assert_rejected(restored, old[0])
    with check("a restored cluster skips the revisions of names that only its source knew"):
        storage = target.add_storage("z1")
        target.wait_serving([storage])
        for name, node in (("moved", target.nodes[0]), ("forgotten", storage)):
            target.ok("keyspace", "create", name, at=node)
            assert fill(target.client(node, name), 1)[0] > old[0], name
