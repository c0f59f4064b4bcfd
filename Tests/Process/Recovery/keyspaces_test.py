"""Backups and restores of created keyspaces, whose replicas are on some of the members only."""

import re
import subprocess
import time
from contextlib import closing, contextmanager
from types import SimpleNamespace

import grpc
import pytest
from Harness.checks import check, sized
from lib import auth, etcd, processes
from lib.backups import wait_archived
from Recovery.support import client, content, moment, records, values

ARCHIVE_HOLD = "spine/backup-archive"
PATIENCE = 60


def endpoints(cluster):
    """Without the storage members."""
    return cluster.options(cluster.founders)


def add_storage(cluster, zone):
    node = cluster.add_storage(zone)
    cluster.wait_serving([node])
    return node


@contextmanager
def empty_cluster(site, nodes=1):
    cluster = site.cluster(nodes)
    try:
        yield cluster
    finally:
        cluster.kill()


def call(cluster, keyspace, method, **fields):
    with closing(client(cluster, keyspace)) as connection:
        return connection.call(method, fields, 30)


def put(cluster, keyspace, key, value, **fields):
    return call(cluster, keyspace, "Put", key=key, value=value, **fields)["header"]["revision"]


def created(cluster, at=None):
    return {row["name"]: row for row in cluster.json("keyspace", "list", at=at or cluster.founders) if not row["built_in"]}


def holders(cluster, keyspace):
    return {replica["name"] for replica in created(cluster)[keyspace]["replicas"]}


def wait_placed(cluster, **expected):
    """Until the created keyspaces are exactly these, each with (status, replicas, replicas wanted)."""
    found = {}

    def is_placed():
        found.clear()
        found.update({name: (row["status"], len(row["replicas"]), row["replicas_wanted"])
                      for name, row in created(cluster).items()})
        return found == expected

    try:
        processes.wait_until("the placement", is_placed, PATIENCE, pause=0.3)
    except TimeoutError:
        raise AssertionError(f"the keyspaces are {found}, not {expected}") from None


def earlier_versions(connection, record):
    """The versions before `record`, as far back as they are not compacted."""
    found = []
    while record["version"] > 1:
        try:
            (record,) = connection.get(record["key"], 30, revision=record["mod_revision"] - 1)["kvs"]
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.OUT_OF_RANGE:
                raise
            break
        found.append(record)
    return found


def keyspace_state(cluster, keyspace, at):
    retention = cluster.json("retention", "show", "--keyspace", keyspace, at=at or cluster.founders)
    with closing(cluster.connect(at, keyspace)) as connection:
        leases = [connection.call("LeaseTimeToLive", {"ID": lease["ID"], "keys": 1}, 30)
                  for lease in connection.call("LeaseLeases", {}, 30)["leases"]]
        return {"versions": [[record, *earlier_versions(connection, record)] for record in connection.all()],
                "leases": {lease["ID"]: (lease["grantedTTL"], lease["keys"]) for lease in leases},
                "keeps": retention["keeps"],
                "holds": [hold for hold in retention["holds"] if hold["name"] != ARCHIVE_HOLD]}


def state(cluster, at=None):
    """All that a restore must reproduce, of `default` and of every created keyspace."""
    rows = created(cluster, at)
    return {name: keyspace_state(cluster, name, at) | {"replicas": rows.get(name, {}).get("replicas_wanted")}
            for name in ["default", *rows]}


def assert_state(cluster, expected, at=None):
    found = state(cluster, at)
    assert sorted(found) == sorted(expected), f"the keyspaces are {sorted(found)}, not {sorted(expected)}"
    for name, parts in expected.items():
        for part, wanted in parts.items():
            assert found[name][part] == wanted, f"{part} of {name}: {found[name][part]}, not {wanted}"


def assert_restores(site, expected, backup, *words):
    with site.restored(backup, *words) as target:
        assert_state(target, expected)


def assert_revisions_jump(cluster, began):
    for keyspace in ("scripts", "notes"):
        revision = put(cluster, keyspace, b"after", b"the restore")
        assert began * 1e6 <= revision <= time.time() * 1e6 + 1000, (keyspace, revision)


def without(expected, *names):
    return {name: parts for name, parts in expected.items() if name not in names}


def fill(site, cluster, keyspace):
    """Keys that are the same in every keyspace, with values that are not."""
    for number in range(5):
        put(cluster, keyspace, b"item/%d" % (number % 3), b"%s %d" % (keyspace.encode(), number))
    call(cluster, keyspace, "DeleteRange", key=b"item/2")
    call(cluster, keyspace, "LeaseGrant", TTL=3600 + len(keyspace), ID=5)
    put(cluster, keyspace, b"lock", b"held", lease=5)
    site.ctl.ok("retention", "hold", "set", f"feed-{keyspace}", "--for", "1d", "--keyspace", keyspace, *endpoints(cluster))


def make_source(site):
    """Three voters with `scripts`, and a storage member with the only replica of `notes`."""
    source = site.cluster(3)
    site.ctl.ok("keyspace", "create", "scripts", *endpoints(source))
    storage = add_storage(source, "z1")
    site.ctl.ok("keyspace", "create", "notes", "--replicas", 1, *endpoints(source))
    wait_placed(source, scripts=("ready", 3, 3), notes=("ready", 1, 1))
    assert holders(source, "notes") == {storage.name}, created(source)
    site.ctl.ok("retention", "set", "--all", "--keyspace", "scripts", *endpoints(source))
    site.ctl.ok("retention", "set", "--age", "30d", "--keyspace", "notes", *endpoints(source))
    for keyspace in ("default", "scripts", "notes"):
        fill(site, source, keyspace)
    return source, storage


def interrupt(site, *words):
    """Kills a restore when it has created the first keyspace. The second has yet to be created and to elect a leader."""
    with subprocess.Popen([site.binaries / "spinectl", *map(str, words)], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                          text=True) as process:
        has_created = any(re.search(r"keyspace \S+ created", line) for line in process.stderr)
        process.kill()
    assert has_created and process.returncode == -9, process.returncode


@pytest.fixture(scope="module")
def points(module_site):
    """A clear-text point, a sealed one and one that a storage member made, with the state that they hold."""
    site = module_site
    source, storage = make_source(site)
    made = SimpleNamespace(expected=state(source), began=time.time(), identity=site.identity,
                           clear=site.path("clear"), sealed=site.path("sealed"), forwarded=site.path("forwarded"))
    site.ctl.ok("backup", "create", made.clear, *endpoints(source))
    site.ctl.ok("backup", "create", made.sealed, "--recipient", site.recipient, *endpoints(source))
    site.ctl.ok("backup", "create", made.forwarded, "--recipient", site.recipient, *source.options(storage))
    source.kill()
    return made


def test_points_name_every_keyspace_and_verify(site, points):
    """Clear-text and sealed points name every keyspace and verify, also when a storage member makes them."""
    assert "valid" in site.ctl.ok("backup", "verify", points.clear).stdout
    for point in (points.sealed, points.forwarded):
        assert "valid" in site.ctl.ok("backup", "verify", point, *points.identity).stdout
        (listed,) = site.ctl.json("backup", "list", "--repository", point)["points"]
        assert listed["revisions"] == {"default": 8, "fhir": 1, "notes": 8, "scripts": 8}, listed


@pytest.mark.full
def test_an_online_restore_into_one_node_is_degraded_and_grows(site, points):
    target = site.cluster()
    restore = ["backup", "restore", points.clear, *endpoints(target)]
    with check("abort after an interrupted restore leaves a cluster that serves and has no records"):
        interrupt(site, *restore)
        assert not target.serves(target.nodes[0])
        aborted = site.ctl.ok("backup", "abort-restore", *endpoints(target))
        target.wait_serving()
        assert "default" in aborted.stdout and all(name in aborted.stderr for name in created(target)), aborted
        assert all(records(target, name) == {} for name in ["default", *created(target)])
    with check("an online restore into one node is degraded, and its revisions jump forward"):
        site.ctl.ok(*restore)
        assert_state(target, points.expected)
        wait_placed(target, scripts=("degraded", 1, 3), notes=("ready", 1, 1))
        assert_revisions_jump(target, points.began)
    with check("the degraded keyspace grows when members join"):
        before = state(target)
        joined = [add_storage(target, zone) for zone in ("z2", "z3")]
        wait_placed(target, scripts=("ready", 3, 3), notes=("ready", 1, 1))
        assert_state(target, before, at=joined[1])


@pytest.mark.full
def test_an_online_restore_needs_an_empty_target_and_continues(site, points):
    target = site.cluster(3)
    restore = ["backup", "restore", points.forwarded, *points.identity, *endpoints(target)]
    with check("a target with records in a created keyspace is refused, and stays unchanged and serving"):
        site.ctl.ok("keyspace", "create", "other", "--replicas", 1, *endpoints(target))
        put(target, "other", b"live", b"record")
        before = state(target)
        refusal = site.ctl.fails(*restore)
        assert "not empty" in refusal and "other" in refusal, refusal
        assert all(target.serves(node) for node in target.nodes)
        assert_state(target, before)
        assert put(target, "other", b"live", b"still") == 3
    with check("an interrupted online restore into three nodes continues with the same command"):
        site.ctl.ok("keyspace", "delete", "other", "--confirm", "other", *endpoints(target))
        interrupt(site, *restore)
        site.ctl.ok(*restore)
        assert_state(target, points.expected)
        wait_placed(target, scripts=("ready", 3, 3), notes=("ready", 1, 1))
        assert_revisions_jump(target, points.began)


@pytest.mark.parametrize(("nodes", "kind", "scripts"), [
    pytest.param(1, "clear", ("degraded", 1, 3), id="one-node"),
    pytest.param(3, "sealed", ("ready", 3, 3), id="three-nodes", marks=pytest.mark.full)])
def test_an_offline_restore_settles_and_survives_restarts(module_site, points, nodes, kind, scripts):
    with (check(f"an offline restore into {nodes} node(s) serves, settles, and survives a restart and kill -9"),
          module_site.restored(getattr(points, kind), nodes=nodes) as target):
        assert_state(target, points.expected)
        wait_placed(target, scripts=scripts, notes=("ready", 1, 1))
        assert_state(target, points.expected)
        for end in sized([target.kill], [target.stop, target.kill]):
            assert_revisions_jump(target, points.began)
            before = state(target)
            assert not end(), "a node ignored SIGTERM"
            target.start()
            target.wait_serving()
            wait_placed(target, scripts=scripts, notes=("ready", 1, 1))
            assert_state(target, before)


@pytest.mark.full
def test_a_partial_point_names_the_missing_keyspaces(site):
    source, storage = make_source(site)
    expected = state(source)

    def create(*words):
        point = site.path("partial")
        warnings = site.ctl.ok("backup", "create", point, "--recipient", site.recipient, *words).stderr
        return point, set(re.findall(r"keyspace (\S+) is not included", warnings))

    source.kill([storage])
    with check("with a keyspace's only member down, a point fails and names the keyspace"):
        refusal = site.ctl.fails("backup", "create", site.path("refused"), "--endpoints", source.endpoints[0])
        assert "notes" in refusal, refusal
    with check("--stale then warns that it leaves the keyspace out, and restores the others"):
        point, missing = create("--stale", *endpoints(source))
        assert missing == {"notes"}, missing
        assert_restores(site, without(expected, "notes"), point)
    with check("a stopped storage member gives its keyspace and names the others; it restores offline and online"):
        point, missing = create("--data-dir", storage.data)
        assert missing == {"default", "fhir", "scripts"}, missing
        only_notes = {"default": {"versions": []}, "notes": expected["notes"]}
        with site.restored(point) as target:
            site.ctl.ok("backup", "open-empty", "--keyspace", "default", *endpoints(target))
            assert_state(target, only_notes)
        with empty_cluster(site) as target:
            site.ctl.ok("backup", "restore", point, *site.identity, *endpoints(target))
            site.ctl.ok("backup", "open-empty", "--keyspace", "default", *endpoints(target))
            assert_state(target, only_notes)
    source.start([storage])
    source.kill([source.nodes[2]])
    with check("a stopped voter gives its keyspaces and names the other; it restores"):
        point, missing = create("--data-dir", source.nodes[2].data)
        assert missing == {"notes"}, missing
        assert_restores(site, without(expected, "notes"), point)
    source.start()
    source.wait_serving()
    wait_placed(source, scripts=("ready", 3, 3), notes=("ready", 1, 1))


def assert_unbroken(site, repository, points):
    listed = site.ctl.json("backup", "list", "--repository", repository)
    assert len(listed["points"]) == points and len(listed["restorable"]) == 1 and not listed["problems"], listed


def lifetimes(site, source, repository):
    """Keyspace `visits` is created, deleted and created again after the point."""
    def create():
        site.ctl.ok("keyspace", "create", "visits", *endpoints(source))

    def delete():
        site.ctl.ok("keyspace", "delete", "visits", "--confirm", "visits", *endpoints(source))

    def mark():
        return state(source), "--to-time", moment()

    def restores(mark):
        assert_restores(site, mark[0], repository, *mark[1:])

    before_creation = mark()
    create()
    site.ctl.ok("retention", "set", "--revisions", 500, "--keyspace", "visits", *endpoints(source))
    fill(site, source, "visits")
    wait_archived(site.ctl, source)
    put(source, "notes", b"item/0", b"before the visit")
    revision = put(source, "visits", b"item/0", b"first")
    between_writes = mark()
    put(source, "visits", b"item/0", b"second")
    put(source, "notes", b"item/0", b"after the visit")
    wait_archived(site.ctl, source)
    before_deletion = mark()
    with check("a keyspace that is created after the point is restored without a new point"):
        assert_unbroken(site, repository, points=1)
        assert_restores(site, before_deletion[0], repository, "--latest")
    with check("--to-revision of a created keyspace cuts the others at its time"):
        assert_restores(site, between_writes[0], repository, "--to-revision", f"visits={revision}")
    delete()
    # The archive dates a deletion by the next segment. A target before that still has the keyspace.
    wait_archived(site.ctl, source)
    after_deletion = mark()
    wait_archived(site.ctl, source)
    with check("--latest after a deletion leaves the keyspace out, and names a time that restores it"):
        with empty_cluster(site) as target:
            warnings = site.ctl.ok("backup", "restore", repository, *site.identity, "--latest", *endpoints(target)).stderr
            assert_state(target, after_deletion[0])
        named = re.search(r"keyspace visits was deleted .* --to-time (\S+)", warnings)
        assert named, warnings
        assert_restores(site, before_deletion[0], repository, "--to-time", named[1])

    create()
    put(source, "visits", b"item/1", b"of the second keyspace")
    wait_archived(site.ctl, source)
    delete()
    create()
    put(source, "visits", b"item/2", b"of the third keyspace")
    recreated = mark()
    wait_archived(site.ctl, source)
    for name, taken in (("before a keyspace's creation leaves it out", before_creation),
                        ("between two writes has only the first", between_writes),
                        ("before a deletion has the deleted keyspace, although its name is in use again", before_deletion),
                        ("after a deletion has neither the old keyspace nor the next", after_deletion),
                        ("after an immediate re-creation has only the new records", recreated)):
        with check(f"--to-time {name}"):
            restores(taken)
    with check("a new point after those changes restores, and earlier times still do"):
        assert_unbroken(site, repository, points=1)
        site.ctl.ok("backup", "now", *endpoints(source))
        listed = processes.wait_until("the point", lambda: site.ctl.json(
            "backup", "list", "--repository", repository)["points"][1:], PATIENCE, pause=0.3)[0]
        assert sorted(listed["revisions"]) == ["default", "fhir", "notes", "scripts", "visits"], listed
        assert_restores(site, recreated[0], repository, "--point", listed["sequence"])
        restores(before_deletion)


def disruptions(site, source, storage, repository):
    def write(value):
        for keyspace in ("scripts", "notes", "visits"):
            site.ctl.ok("put", "--keyspace", keyspace, "item/1", value, *endpoints(source))

    def assert_archived():
        wait_archived(site.ctl, source, PATIENCE)
        assert_unbroken(site, repository, points=2)

    def alarm():
        return site.ctl.json("backup", "status", *endpoints(source)).get("alarm")

    with check("the archive continues after kill -9 of the leader of system"):
        write("before the fail-over")
        archiver = etcd.leader_of(source.founders, keyspace="system")
        source.kill([archiver])
        source.wait_serving([node for node in source.founders if node is not archiver])
        write("after the fail-over")
        assert_archived()
    source.start()
    source.wait_serving()
    with check("a keyspace without a majority raises the backup alarm, which names it"):
        assert holders(source, "notes") == {storage.name}
        write("before the outage")
        source.kill([storage])
        put(source, "scripts", b"item/0", b"during the outage")
        cause = processes.wait_until("the alarm", alarm, PATIENCE, pause=0.5)
        assert "notes" in cause, cause
        assert [row["alarm"] for row in site.ctl.json("alarm", "list", *endpoints(source))] == ["BACKUP"]
    source.start([storage])
    with check("the archive resumes when the member returns"):
        assert_archived()
    with check("the archive continues while a replica moves"):
        site.ctl.ok("member", "drain", storage.name, *endpoints(source))
        write("during the move")
        processes.wait_until("the move", lambda: storage.name not in holders(source, "notes"), PATIENCE, pause=0.3)
        write("after the move")
        assert_archived()
    with check("compaction of a created keyspace does not break the chain"):
        put(source, "visits", b"item/1", b"compacted at once")
        between = moment()
        call(source, "visits", "Compact", revision=put(source, "visits", b"item/1", b"kept"))
        assert_archived()
        with site.restored(repository, "--to-time", between) as target:
            assert values(target, "visits")[b"item/1"] == b"compacted at once"
    with check("the repository verifies, and restores every write made during those disruptions"):
        assert "valid" in site.ctl.ok("backup", "verify", repository, *site.identity).stdout
        assert_restores(site, state(source), repository, "--latest")


def undoing(site, source, repository):
    puts = [{"request_put": {"key": b"rx/%02d" % number, "value": b"one tablet"}} for number in range(20)]
    for keyspace in ("scripts", "notes"):
        call(source, keyspace, "Txn", success=puts)
    wait_archived(site.ctl, source)
    start, clean = moment(), {name: values(source, name) for name in ("scripts", "notes")}
    call(source, "notes", "DeleteRange", key=b"rx/05", range_end=b"rx0")
    put(source, "notes", b"rx/ransom", b"pay")
    put(source, "scripts", b"rx/00", b"ten tablets")
    end = moment()
    wait_archived(site.ctl, source)
    common = [*endpoints(source), *site.identity]
    timeline = ["backup", "timeline", "--from", start, "--interval", "1s", *common]
    diff = ["backup", "diff", start, end, *common]
    revert = ["backup", "revert", "--from", start, "--to", end, *common]

    with check("the timeline flags a mass deletion in a created keyspace"):
        found = site.ctl.json(*timeline)
        assert ("notes", "rx", "mass deletion") in {(o["keyspace"], o["group"], o["kind"]) for o in found["outliers"]}, found
        assert start <= found["last_clean"] < end, found
        found = site.ctl.json(*timeline, "--keyspace", "scripts")
        assert found["outliers"] == [] and {row["keyspace"] for row in found["rows"]} == {"scripts"}, found
    with check("diff counts the changes of created keyspaces"):
        found = site.ctl.json(*diff)
        assert (found["added"], found["changed"], found["removed"]) == (1, 1, 15), found
        (found,) = site.ctl.json(*diff, "--keyspace", "scripts", "--values")["records"]
        assert (found["keyspace"], found["key"], found["after"]["value"]) == ("scripts", "rx/00", "ten tablets"), found
    with check("a mistyped --keyspace is refused by name"):
        for words in (timeline, diff, revert):
            refusal = site.ctl.fails(*words, "--keyspace", "ntoes")
            assert "no keyspace ntoes" in refusal, refusal
    with check("revert undoes the damage in one created keyspace, then in all"):
        site.ctl.ok(*revert, "--keyspace", "notes", "--plan", site.ctl.json(*revert, "--keyspace", "notes", "--dry-run")["plan"])
        assert values(source, "notes") == clean["notes"] and values(source, "scripts")[b"rx/00"] == b"ten tablets"
        site.ctl.ok(*revert, "--plan", site.ctl.json(*revert, "--dry-run")["plan"])
        assert {name: values(source, name) for name in clean} == clean
    with check("a drill passes, and its report covers the created keyspaces"):
        folder = site.path("report")
        site.ctl.ok("backup", "drill", "run", "--repository", repository, *site.identity, "--report-dir", folder)
        report = content(folder / "report.json")
        assert report["passed"] and all(name in str(report) for name in ("scripts", "notes", "visits")), report
    with check("disable releases the archive's hold in every keyspace"):
        def held():
            return [name for name in ("scripts", "notes", "visits") if ARCHIVE_HOLD in [
                hold["name"] for hold in site.ctl.json("retention", "hold", "list", "--keyspace", name, *endpoints(source))]]

        assert held() == ["scripts", "notes", "visits"]
        site.ctl.ok("backup", "disable", *endpoints(source))
        processes.wait_until("the release", lambda: not held(), PATIENCE, pause=0.3)


def permissions(site, source):
    with check("permissions on a created keyspace survive an online restore"), empty_cluster(site, 3) as target:
        expected = {name: records(source, name) for name in ("scripts", "notes")}
        users = auth.Users(source, site.binaries)
        users.add_role("reader", auth.READ, b"item/", keyspace="notes")
        users.add("nurse", "reader")
        point, password = site.path("point"), site.path("password")
        users.ctl("root").ok("backup", "create", point, *endpoints(source))
        source.kill()
        password.write_text("a new password for the test\n")
        site.ctl.ok("backup", "restore", point, "--admin-password-file", password, *endpoints(target))
        users.cluster, users.passwords = target, dict.fromkeys(users.passwords, password.read_text().strip())
        users.ctl("root").ok("user", "passwd", "nurse", "--password-file", password, *endpoints(target))
        for name, wanted in expected.items():
            with closing(users.client("root", keyspace=name)) as root:
                assert {record["key"]: record for record in root.all()} == wanted
        nurse = users.ctl("nurse")
        for endpoint in target.endpoints:
            read = ["get", "--keyspace", "notes", "item/0", "--endpoints", endpoint]
            assert expected["notes"][b"item/0"]["value"].decode() in nurse.ok(*read).stdout
            assert "needs a user" in site.ctl.fails(*read)
        for words in (["put", "--keyspace", "notes", "item/0", "x"], ["get", "--keyspace", "notes", "lock"],
                      ["get", "--keyspace", "scripts", "item/0"]):
            refusal = nurse.fails(*words, *endpoints(target))
            assert "permission" in refusal, refusal


@pytest.mark.full
def test_the_archive_follows_keyspaces_through_disruptions_and_undoes_damage(site):
    source, storage = make_source(site)
    repository = site.path("repository")
    site.ctl.ok("backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient,
                "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    lifetimes(site, source, repository)
    disruptions(site, source, storage, repository)
    undoing(site, source, repository)
    permissions(site, source)


@pytest.mark.full
def test_changes_within_one_interval_are_archived(site):
    """What happens to a keyspace between two segments, which the default interval puts 5 s apart."""
    repository = site.path("repository")
    with empty_cluster(site) as source:
        site.ctl.ok("keyspace", "create", "doomed", "--replicas", 1, *endpoints(source))
        site.ctl.ok("backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient)
        wait_archived(site.ctl, source, PATIENCE)
        with check("--to-time just before a deletion has the last acknowledged write"):
            put(source, "doomed", b"last", b"write")
            written = moment()
            site.ctl.ok("keyspace", "delete", "doomed", "--confirm", "doomed", *endpoints(source))
            wait_archived(site.ctl, source, PATIENCE)
            with site.restored(repository, "--to-time", written) as target:
                found = values(target, "doomed")
                assert found == {b"last": b"write"}, f"the restored keyspace has {found}"
        with check("compaction of a keyspace before its first segment does not break the chain"):
            wait_archived(site.ctl, source, PATIENCE)
            site.ctl.ok("keyspace", "create", "young", "--replicas", 1, *endpoints(source))
            put(source, "young", b"key", b"first")
            call(source, "young", "Compact", revision=put(source, "young", b"key", b"second"))
            wait_archived(site.ctl, source, PATIENCE)
            assert_unbroken(site, repository, points=1)


@pytest.mark.full
def test_incomplete_backups_are_reported(site):
    """A restore must say what it lacks."""
    def restore(repository, *words):
        return ["backup", "restore", repository, *site.identity, "--data-dir", site.path("restored"), *words]

    with empty_cluster(site) as source:
        storage = add_storage(source, "z2")
        for name in ("first", "second"):
            site.ctl.ok("keyspace", "create", name, "--replicas", 1, *endpoints(source))
        processes.wait_until("one keyspace on each member", lambda: sorted(
            sorted(holders(source, name)) for name in ("first", "second")) == [["n1"], [storage.name]], PATIENCE)
        near, far = sorted(("first", "second"), key=lambda name: holders(source, name) == {storage.name})
        with check("a deletion and a restore warn of writes that were deleted before they were archived"):
            repository = site.path("repository")
            site.ctl.ok("backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient,
                        "--archive-interval", "15s")
            wait_archived(site.ctl, source, PATIENCE)
            site.ctl.ok("keyspace", "create", "brief", "--replicas", 1, *endpoints(source))
            wait_archived(site.ctl, source, PATIENCE)
            put(source, "brief", b"last", b"write")
            written = moment()
            deletion = site.ctl.ok("keyspace", "delete", "brief", "--confirm", "brief", "--timeout", 30, *endpoints(source))
            assert re.search(r"writes to it after (\S+) may be in no backup", deletion.stderr)[1] < written, deletion.stderr
            wait_archived(site.ctl, source, PATIENCE)
            warnings = site.ctl.ok(*restore(repository, "--to-time", written)).stderr
            assert re.findall(r"keyspace (\S+) was deleted before it was archived again", warnings) == ["brief"], warnings
        with check("--latest refuses a newer point that lacks a keyspace, and --point warns of it"):
            repository = site.path("points")
            create = ["backup", "create", repository, "--recipient", site.recipient]
            site.ctl.ok(*create, *endpoints(source))
            put(source, near, b"after", b"the first point")
            source.kill(source.founders)
            site.ctl.ok(*create, "--data-dir", source.nodes[0].data)
            refusal = site.ctl.fails(*restore(repository, "--latest"))
            assert f"lacks keyspace {far}" in refusal and "--point" in refusal, refusal
            assert f"lacks keyspace {far}" in site.ctl.ok(*restore(repository, "--point", 2)).stderr
            older = site.ctl.ok(*restore(repository, "--point", 1)).stderr
            assert "lacks keyspace" not in older and f"writes to keyspace {far} after" in older, older
