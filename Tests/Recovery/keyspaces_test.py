"""Backups and restores of created keyspaces, whose replicas are on some of the members only."""

import re
import shlex
import subprocess
import time
from contextlib import closing, contextmanager

import grpc
from Recovery import support
from Recovery.support import client, content, records, values

# isort: split
from lib import auth, etcd, processes
from lib.backups import endpoints, now, wait_archived
from lib.cluster import LocalCluster, http_get

ARCHIVE_HOLD = "spine/backup-archive"
PATIENCE = 60


class StorageMember(LocalCluster):
    """A node that joins `cluster` with the options that `member add --storage` prints."""

    def __init__(self, site, cluster, name, zone):
        super().__init__(site.path(name), site.binaries / "spined", nodes=1)
        self.node = self.nodes[0]
        added = site.ctl.json("member", "add", name, "--storage", "--peer-urls", self.node.peer, "--zone", zone,
                              *endpoints(cluster))
        self.options = shlex.split(" ".join(added["options"]))
        self.start()
        self.wait_serving()

    def command(self, node):
        return [self.server, "--data-dir", node.data, "--listen-client-urls", node.client, "--advertise-client-urls", node.client,
                "--listen-peer-urls", node.peer, "--listen-fhir-urls", node.fhir.removesuffix("/fhir"), *self.options]

    def serves(self, node):
        try:
            return b"true" in http_get(f"{node.client}/health", 3)
        except OSError:
            return False


@contextmanager
def empty_cluster(site, nodes=1):
    cluster = site.cluster(nodes)
    try:
        yield cluster
    finally:
        cluster.kill()


def moment():
    """A time that is apart from the writes before and after it."""
    time.sleep(0.05)
    taken = now()
    time.sleep(0.05)
    return taken


def call(cluster, keyspace, method, **fields):
    with closing(client(cluster, keyspace)) as connection:
        return connection.call(method, fields, 30)


def put(cluster, keyspace, key, value, **fields):
    return call(cluster, keyspace, "Put", key=key, value=value, **fields)["header"]["revision"]


def created(site, cluster):
    return {row["name"]: row for row in site.ctl.json("keyspace", "list", *endpoints(cluster)) if not row["built_in"]}


def holders(site, cluster, keyspace):
    return {replica["name"] for replica in created(site, cluster)[keyspace]["replicas"]}


def wait_placed(site, cluster, **expected):
    """Until the created keyspaces are exactly these, each with (status, replicas, replicas wanted)."""
    found = {}

    def is_placed():
        found.clear()
        found.update({name: (row["status"], len(row["replicas"]), row["replicas_wanted"])
                      for name, row in created(site, cluster).items()})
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


def keyspace_state(site, cluster, keyspace):
    retention = site.ctl.json("retention", "show", "--keyspace", keyspace, *endpoints(cluster))
    with closing(client(cluster, keyspace)) as connection:
        leases = [connection.call("LeaseTimeToLive", {"ID": lease["ID"], "keys": 1}, 30)
                  for lease in connection.call("LeaseLeases", {}, 30)["leases"]]
        return {"versions": [[record, *earlier_versions(connection, record)] for record in connection.all()],
                "leases": {lease["ID"]: (lease["grantedTTL"], lease["keys"]) for lease in leases},
                "keeps": retention["keeps"],
                "holds": [hold for hold in retention["holds"] if hold["name"] != ARCHIVE_HOLD]}


def state(site, cluster):
    """All that a restore must reproduce, of `default` and of every created keyspace."""
    rows = created(site, cluster)
    return {name: keyspace_state(site, cluster, name) | {"replicas": rows.get(name, {}).get("replicas_wanted")}
            for name in ["default", *rows]}


def assert_state(site, cluster, expected):
    found = state(site, cluster)
    assert sorted(found) == sorted(expected), f"the keyspaces are {sorted(found)}, not {sorted(expected)}"
    for name, parts in expected.items():
        for part, wanted in parts.items():
            assert found[name][part] == wanted, f"{part} of {name}: {found[name][part]}, not {wanted}"


def assert_restores(site, expected, backup, *words):
    with site.restored(backup, *words) as target:
        assert_state(site, target, expected)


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
    site.ctl.ok("hold", "set", f"feed-{keyspace}", "--for", "1d", "--keyspace", keyspace, *endpoints(cluster))


def make_source(site):
    """Three voters with `scripts`, and a storage member with the only replica of `notes`."""
    source = site.cluster(3)
    site.ctl.ok("keyspace", "create", "scripts", *endpoints(source))
    storage = StorageMember(site, source, "s1", "z1")
    site.ctl.ok("keyspace", "create", "notes", "--replicas", 1, *endpoints(source))
    wait_placed(site, source, scripts=("ready", 3, 3), notes=("ready", 1, 1))
    assert holders(site, source, "notes") == {"s1"}, created(site, source)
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


def points(checks, site, source, storage):
    expected, began = state(site, source), time.time()
    clear, sealed, forwarded = site.path("clear"), site.path("sealed"), site.path("forwarded")
    with checks.check("clear-text and sealed points name every keyspace and verify, also when a storage member makes them"):
        site.ctl.ok("snapshot", "create", clear, *endpoints(source))
        site.ctl.ok("snapshot", "create", sealed, "--recipient", site.recipient, *endpoints(source))
        site.ctl.ok("snapshot", "create", forwarded, "--recipient", site.recipient, *endpoints(storage))
        assert "valid" in site.ctl.ok("snapshot", "verify", clear).stdout
        for point in (sealed, forwarded):
            assert "valid" in site.ctl.ok("snapshot", "verify", point, *site.identity).stdout
            (listed,) = site.ctl.json("backup", "list", "--repository", point)["points"]
            assert listed["revisions"] == {"default": 8, "fhir": 1, "notes": 8, "scripts": 8}, listed

    with empty_cluster(site) as target:
        restore = ["snapshot", "restore", clear, *endpoints(target)]
        with checks.check("abort after an interrupted restore leaves a cluster that serves and has no records"):
            interrupt(site, *restore)
            assert not target.serves(target.nodes[0])
            aborted = site.ctl.ok("snapshot", "abort", *endpoints(target))
            target.wait_serving()
            assert "default" in aborted.stdout and all(name in aborted.stderr for name in created(site, target)), aborted
            assert all(records(target, name) == {} for name in ["default", *created(site, target)])
        with checks.check("an online restore into one node is degraded, and its revisions jump forward"):
            site.ctl.ok(*restore)
            assert_state(site, target, expected)
            wait_placed(site, target, scripts=("degraded", 1, 3), notes=("ready", 1, 1))
            assert_revisions_jump(target, began)
        with checks.check("the degraded keyspace grows when members join"):
            before = state(site, target)
            joined = [StorageMember(site, target, f"s{number}", f"z{number}") for number in (2, 3)]
            try:
                wait_placed(site, target, scripts=("ready", 3, 3), notes=("ready", 1, 1))
                assert_state(site, joined[1], before)
            finally:
                for member in joined:
                    member.kill()

    with empty_cluster(site, 3) as target:
        restore = ["snapshot", "restore", forwarded, *site.identity, *endpoints(target)]
        with checks.check("a target with records in a created keyspace is refused, and stays unchanged and serving"):
            site.ctl.ok("keyspace", "create", "other", "--replicas", 1, *endpoints(target))
            put(target, "other", b"live", b"record")
            before = state(site, target)
            refusal = site.ctl.fails(*restore)
            assert "not empty" in refusal and "other" in refusal, refusal
            assert all(target.serves(node) for node in target.nodes)
            assert_state(site, target, before)
            assert put(target, "other", b"live", b"still") == 3
        with checks.check("an interrupted online restore into three nodes continues with the same command"):
            site.ctl.ok("keyspace", "delete", "other", "--confirm", "other", *endpoints(target))
            interrupt(site, *restore)
            site.ctl.ok(*restore)
            assert_state(site, target, expected)
            wait_placed(site, target, scripts=("ready", 3, 3), notes=("ready", 1, 1))
            assert_revisions_jump(target, began)

    for nodes, point, scripts in ((1, clear, ("degraded", 1, 3)), (3, sealed, ("ready", 3, 3))):
        with (checks.check(f"an offline restore into {nodes} node(s) serves, settles, and survives a restart and kill -9"),
              site.restored(point, nodes=nodes) as target):
            assert_state(site, target, expected)
            wait_placed(site, target, scripts=scripts, notes=("ready", 1, 1))
            assert_state(site, target, expected)
            for end in (target.stop, target.kill):
                assert_revisions_jump(target, began)
                before = state(site, target)
                assert not end(), "a node ignored SIGTERM"
                target.start()
                target.wait_serving()
                wait_placed(site, target, scripts=scripts, notes=("ready", 1, 1))
                assert_state(site, target, before)


def partial_points(checks, site, source, storage):
    expected = state(site, source)

    def create(*words):
        point = site.path("partial")
        warnings = site.ctl.ok("snapshot", "create", point, "--recipient", site.recipient, *words).stderr
        return point, set(re.findall(r"keyspace (\S+) is not included", warnings))

    storage.kill()
    with checks.check("with a keyspace's only member down, a point fails and names the keyspace"):
        refusal = site.ctl.fails("snapshot", "create", site.path("refused"), "--endpoints", source.endpoints[0])
        assert "notes" in refusal, refusal
    with checks.check("--stale then warns that it leaves the keyspace out, and restores the others"):
        point, missing = create("--stale", *endpoints(source))
        assert missing == {"notes"}, missing
        assert_restores(site, without(expected, "notes"), point)
    with checks.check("a stopped storage member gives its keyspace and names the others; it restores offline and online"):
        point, missing = create("--data-dir", storage.node.data)
        assert missing == {"default", "fhir", "scripts"}, missing
        only_notes = {"default": {"versions": []}, "notes": expected["notes"]}
        assert_restores(site, only_notes, point)
        with empty_cluster(site) as target:
            site.ctl.ok("snapshot", "restore", point, *site.identity, *endpoints(target))
            assert_state(site, target, only_notes)
    storage.start()
    source.kill([source.nodes[2]])
    with checks.check("a stopped voter gives its keyspaces and names the other; it restores"):
        point, missing = create("--data-dir", source.nodes[2].data)
        assert missing == {"notes"}, missing
        assert_restores(site, without(expected, "notes"), point)
    source.start()
    source.wait_serving()
    wait_placed(site, source, scripts=("ready", 3, 3), notes=("ready", 1, 1))


def assert_unbroken(site, repository, points):
    listed = site.ctl.json("backup", "list", "--repository", repository)
    assert len(listed["points"]) == points and len(listed["restorable"]) == 1 and not listed["problems"], listed


def lifetimes(checks, site, source, repository):
    """Keyspace `visits` is created, deleted and created again after the point."""
    def create():
        site.ctl.ok("keyspace", "create", "visits", *endpoints(source))

    def delete():
        site.ctl.ok("keyspace", "delete", "visits", "--confirm", "visits", *endpoints(source))

    def mark():
        return state(site, source), "--to-time", moment()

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
    with checks.check("a keyspace that is created after the point is restored without a new point"):
        assert_unbroken(site, repository, points=1)
        assert_restores(site, before_deletion[0], repository, "--latest")
    with checks.check("--to-revision of a created keyspace cuts the others at its time"):
        assert_restores(site, between_writes[0], repository, "--to-revision", f"visits={revision}")
    delete()
    # The archive dates a deletion by the next segment. A target before that still has the keyspace.
    wait_archived(site.ctl, source)
    after_deletion = mark()
    wait_archived(site.ctl, source)
    with checks.check("--latest after a deletion leaves the keyspace out, and names a time that restores it"):
        with empty_cluster(site) as target:
            warnings = site.ctl.ok("snapshot", "restore", repository, *site.identity, "--latest", *endpoints(target)).stderr
            assert_state(site, target, after_deletion[0])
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
        with checks.check(f"--to-time {name}"):
            restores(taken)
    with checks.check("a new point after those changes restores, and earlier times still do"):
        assert_unbroken(site, repository, points=1)
        site.ctl.ok("backup", "now", *endpoints(source))
        listed = processes.wait_until("the point", lambda: site.ctl.json(
            "backup", "list", "--repository", repository)["points"][1:], PATIENCE, pause=0.3)[0]
        assert sorted(listed["revisions"]) == ["default", "fhir", "notes", "scripts", "visits"], listed
        assert_restores(site, recreated[0], repository, "--point", listed["sequence"])
        restores(before_deletion)


def disruptions(checks, site, source, storage, repository):
    def write(value):
        for keyspace in ("scripts", "notes", "visits"):
            site.ctl.ok("put", "--keyspace", keyspace, "item/1", value, *endpoints(source))

    def assert_archived():
        wait_archived(site.ctl, source, PATIENCE)
        assert_unbroken(site, repository, points=2)

    def alarm():
        return site.ctl.json("backup", "status", *endpoints(source)).get("alarm")

    with checks.check("the archive continues after kill -9 of the leader of system"):
        write("before the fail-over")
        archiver = etcd.leader_of(source.nodes, keyspace="system")
        source.kill([archiver])
        source.wait_serving([node for node in source.nodes if node is not archiver])
        write("after the fail-over")
        assert_archived()
    source.start()
    source.wait_serving()
    with checks.check("a keyspace without a majority raises the backup alarm, which names it"):
        assert holders(site, source, "notes") == {"s1"}
        write("before the outage")
        storage.kill()
        put(source, "scripts", b"item/0", b"during the outage")
        cause = processes.wait_until("the alarm", alarm, PATIENCE, pause=0.5)
        assert "notes" in cause, cause
        assert [row["alarm"] for row in site.ctl.json("alarm", "list", *endpoints(source))] == ["BACKUP"]
    storage.start()
    with checks.check("the archive resumes when the member returns"):
        assert_archived()
    with checks.check("the archive continues while a replica moves"):
        site.ctl.ok("member", "drain", "s1", *endpoints(source))
        write("during the move")
        processes.wait_until("the move", lambda: "s1" not in holders(site, source, "notes"), PATIENCE, pause=0.3)
        write("after the move")
        assert_archived()
    with checks.check("compaction of a created keyspace does not break the chain"):
        put(source, "visits", b"item/1", b"compacted at once")
        between = moment()
        call(source, "visits", "Compact", revision=put(source, "visits", b"item/1", b"kept"))
        assert_archived()
        with site.restored(repository, "--to-time", between) as target:
            assert values(target, "visits")[b"item/1"] == b"compacted at once"
    with checks.check("the repository verifies, and restores every write made during those disruptions"):
        assert "valid" in site.ctl.ok("snapshot", "verify", repository, *site.identity).stdout
        assert_restores(site, state(site, source), repository, "--latest")


def undoing(checks, site, source, repository):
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

    with checks.check("the timeline flags a mass deletion in a created keyspace"):
        found = site.ctl.json(*timeline)
        assert ("notes", "rx", "mass deletion") in {(o["keyspace"], o["group"], o["kind"]) for o in found["outliers"]}, found
        assert start <= found["last_clean"] < end, found
        found = site.ctl.json(*timeline, "--keyspace", "scripts")
        assert found["outliers"] == [] and {row["keyspace"] for row in found["rows"]} == {"scripts"}, found
    with checks.check("diff counts the changes of created keyspaces"):
        found = site.ctl.json(*diff)
        assert (found["added"], found["changed"], found["removed"]) == (1, 1, 15), found
        (found,) = site.ctl.json(*diff, "--keyspace", "scripts", "--values")["records"]
        assert (found["keyspace"], found["key"], found["after"]["value"]) == ("scripts", "rx/00", "ten tablets"), found
    with checks.check("a mistyped --keyspace is refused by name"):
        for words in (timeline, diff, revert):
            refusal = site.ctl.fails(*words, "--keyspace", "ntoes")
            assert "no keyspace ntoes" in refusal, refusal
    with checks.check("revert undoes the damage in one created keyspace, then in all"):
        site.ctl.ok(*revert, "--keyspace", "notes", "--plan", site.ctl.json(*revert, "--keyspace", "notes", "--dry-run")["plan"])
        assert values(source, "notes") == clean["notes"] and values(source, "scripts")[b"rx/00"] == b"ten tablets"
        site.ctl.ok(*revert, "--plan", site.ctl.json(*revert, "--dry-run")["plan"])
        assert {name: values(source, name) for name in clean} == clean
    with checks.check("a drill passes, and its report covers the created keyspaces"):
        folder = site.path("report")
        site.ctl.ok("drill", "run", "--repository", repository, *site.identity, "--report-dir", folder)
        report = content(folder / "report.json")
        assert report["passed"] and all(name in str(report) for name in ("scripts", "notes", "visits")), report
    with checks.check("disable releases the archive's hold in every keyspace"):
        def held():
            return [name for name in ("scripts", "notes", "visits") if ARCHIVE_HOLD in [
                hold["name"] for hold in site.ctl.json("hold", "list", "--keyspace", name, *endpoints(source))]]

        assert held() == ["scripts", "notes", "visits"]
        site.ctl.ok("backup", "disable", *endpoints(source))
        processes.wait_until("the release", lambda: not held(), PATIENCE, pause=0.3)


def permissions(checks, site, source):
    with checks.check("permissions on a created keyspace survive an online restore"), empty_cluster(site, 3) as target:
        expected = {name: records(source, name) for name in ("scripts", "notes")}
        users = auth.Users(source, site.binaries)
        users.add_role("reader", auth.READ, b"item/", keyspace="notes")
        users.add("nurse", "reader")
        point, password = site.path("point"), site.path("password")
        users.ctl("root").ok("snapshot", "create", point, *endpoints(source))
        source.kill()
        password.write_text("a new password for the test\n")
        site.ctl.ok("snapshot", "restore", point, "--admin-password-file", password, *endpoints(target))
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


def within_one_interval(checks, site):
    """What happens to a keyspace between two segments, which the default interval puts 5 s apart."""
    repository = site.path("repository")
    with empty_cluster(site) as source:
        site.ctl.ok("keyspace", "create", "doomed", "--replicas", 1, *endpoints(source))
        site.ctl.ok("backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient)
        wait_archived(site.ctl, source, PATIENCE)
        with checks.check("--to-time just before a deletion has the last acknowledged write"):
            put(source, "doomed", b"last", b"write")
            written = moment()
            site.ctl.ok("keyspace", "delete", "doomed", "--confirm", "doomed", *endpoints(source))
            wait_archived(site.ctl, source, PATIENCE)
            with site.restored(repository, "--to-time", written) as target:
                found = values(target, "doomed")
                assert found == {b"last": b"write"}, f"the restored keyspace has {found}"
        with checks.check("compaction of a keyspace before its first segment does not break the chain"):
            wait_archived(site.ctl, source, PATIENCE)
            site.ctl.ok("keyspace", "create", "young", "--replicas", 1, *endpoints(source))
            put(source, "young", b"key", b"first")
            call(source, "young", "Compact", revision=put(source, "young", b"key", b"second"))
            wait_archived(site.ctl, source, PATIENCE)
            assert_unbroken(site, repository, points=1)


def incomplete_backups(checks, site):
    """A restore must say what it lacks."""
    def restore(repository, *words):
        return ["snapshot", "restore", repository, *site.identity, "--data-dir", site.path("restored"), *words]

    with empty_cluster(site) as source:
        storage = StorageMember(site, source, "s1", "z2")
        try:
            for name in ("first", "second"):
                site.ctl.ok("keyspace", "create", name, "--replicas", 1, *endpoints(source))
            processes.wait_until("one keyspace on each member", lambda: sorted(
                sorted(holders(site, source, name)) for name in ("first", "second")) == [["n1"], ["s1"]], PATIENCE)
            near, far = sorted(("first", "second"), key=lambda name: holders(site, source, name) == {"s1"})
            with checks.check("a deletion and a restore warn of writes that were deleted before they were archived"):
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
            with checks.check("--latest refuses a newer point that lacks a keyspace, and --point warns of it"):
                repository = site.path("points")
                create = ["snapshot", "create", repository, "--recipient", site.recipient]
                site.ctl.ok(*create, *endpoints(source))
                put(source, near, b"after", b"the first point")
                source.kill()
                site.ctl.ok(*create, "--data-dir", source.nodes[0].data)
                refusal = site.ctl.fails(*restore(repository, "--latest"))
                assert f"lacks keyspace {far}" in refusal and "--point" in refusal, refusal
                assert f"lacks keyspace {far}" in site.ctl.ok(*restore(repository, "--point", 2)).stderr
                assert "lacks" not in site.ctl.ok(*restore(repository, "--point", 1)).stderr
        finally:
            storage.kill()


def run(checks, site):
    source, storage = make_source(site)
    points(checks, site, source, storage)
    partial_points(checks, site, source, storage)
    repository = site.path("repository")
    site.ctl.ok("backup", "enable", *endpoints(source), "--repository", repository, "--recipient", site.recipient,
                "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    lifetimes(checks, site, source, repository)
    disruptions(checks, site, source, storage, repository)
    undoing(checks, site, source, repository)
    permissions(checks, site, source)
    source.kill()
    storage.kill()
    within_one_interval(checks, site)
    incomplete_backups(checks, site)


if __name__ == "__main__":
    support.main("Backups of created keyspaces", run)
