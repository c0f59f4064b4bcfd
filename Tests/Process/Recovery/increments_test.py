"""Differential points, the archive's own retention, idle clusters, the catalogue and a second repository."""

import os
import time

import pytest
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import processes
from lib.backups import seconds_between, wait_archived
from lib.spinectl import Spinectl
from lib.timing import timing
from Recovery.support import BUCKET, client, complete, content, manifests, moment, values


def enable(site, cluster, *words):
    repository = site.path("repository")
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s", *words)
    wait_archived(site.ctl, cluster, PATIENCE)
    return repository


def write(cluster, numbers):
    connection = client(cluster)
    for number in numbers:
        revision = connection.call("Put", {"key": b"%d" % number, "value": os.urandom(2_000)}, 30)["header"]["revision"]
    connection.close()
    return revision


def points(site, repository):
    return site.ctl.json("backup", "list", "--repository", repository)["points"]


def next_differential(site, repository):
    after = moment()
    return processes.wait_until("a differential point", lambda: [
        point for point in points(site, repository) if point["covered"] > after and "base" in point], PATIENCE, 0.3)[0]


def test_differential_points_outlive_the_archive(site):
    cluster = site.cluster(1)
    write(cluster, range(200))
    repository = enable(site, cluster, "--differential-every", "2s", "--keep-archive", "1s")
    full = points(site, repository)[0]
    revision = write(cluster, (7, 8))
    small, expected = next_differential(site, repository), values(cluster)
    with check("after 1% changed, a differential point is small"):
        assert small["base"] == full["sequence"] and 0.01 * full["bytes"] < small["bytes"] < 0.03 * full["bytes"]
    with check("once history is compacted, it has the keyspace whole, without a deleted key"):
        cluster.ok("del", "9")
        wait_archived(site.ctl, cluster, PATIENCE)
        cluster.etcdctl("compact", str(revision + 1))
        whole = next_differential(site, repository)
        assert whole["versions"] == 199
        with site.restored(repository, "--point", whole["sequence"]) as restored:
            assert values(restored) == values(cluster)
    with check("pruning removes the expired segments, and every point still restores"):
        cluster.ok("backup", "now")
        processes.wait_until("a full point", lambda: sum("base" not in point for point in points(site, repository)) == 2, PATIENCE, 0.3)
        cluster.ok("backup", "disable")
        before = points(site, repository)
        unpruned = site.copy(repository)
        assert site.ctl.json("backup", "prune", "--repository", repository)["manifests"] > 0
        assert points(site, repository) == before
        assert "valid" in site.ctl.ok("backup", "verify", repository, *site.identity).stdout
        with site.restored(repository, "--point", small["sequence"]) as restored:
            assert values(restored) == expected
    with check("a raised --keep-archive saves them, even before the next backup is stored"):
        stored = len(manifests(unpruned))
        cluster.ok("backup", "enable", "--repository", unpruned, "--recipient", site.recipient, "--keep-archive", "1d")
        cluster.ok("backup", "disable")
        for manifest in manifests(unpruned)[stored:]:
            manifest.unlink()
        assert site.ctl.json("backup", "prune", "--repository", unpruned)["manifests"] == 0
    with check("a --keep-archive that stays short is named, and bad settings are refused"):
        words = ["backup", "enable", "--repository", repository, "--recipient", site.recipient]
        cluster.ok(*words, "--keep-archive", "5s")
        assert "--keep-archive stays at 5s" in cluster.run(*words, "--keep", "40d").stderr
        cluster.refuses(*words, "--keep", "1d", "--keep-archive", "2d", saying="must not exceed")
        assert "such as 6h, or off" in cluster.run(*words, "--differential-every", "6").stderr


@pytest.mark.full
def test_manifests_with_unchanged_groups_are_copied_repaired_and_pruned(site):
    def compact():
        return [manifest for manifest in manifests(repository) if b'"unchanged"' in manifest.read_bytes()]

    cluster = site.cluster(1)
    cluster.ok("keyspace", "create", "notes", "--replicas", 1, "--sharded", *(f"--split-at={key}" for key in "bcdefghi"))
    repository, copy = enable(site, cluster, "--keep-archive", "1s"), site.path("copy")
    for key in "ae":
        cluster.ok("put", "--keyspace", "notes", key, key)
        wait_archived(site.ctl, cluster, PATIENCE)
    early, oldest = moment(), compact()[0]
    cluster.ok("backup", "now")
    processes.wait_until("a second point", lambda: len(points(site, repository)) == 2, PATIENCE, 0.3)
    cluster.ok("put", "--keyspace", "notes", "z", "z")
    wait_archived(site.ctl, cluster, PATIENCE)
    cluster.ok("backup", "disable")
    site.ctl.ok("backup", "copy", "--repository", repository, "--to", copy)
    compact()[-1].unlink()
    assert site.ctl.json("backup", "repair", "--repository", repository, "--from", copy)["manifests"] == 1
    processes.wait_until("the pruning", lambda: site.ctl.ok("backup", "prune", "--repository", repository) and not oldest.exists(), PATIENCE, 0.5)
    for source, target, keys in ((copy, ["--to-time", early], "ae"), (repository, ["--latest"], "aez")):
        with site.restored(source, *target) as restored:
            assert values(restored, "notes") == {key.encode(): key.encode() for key in keys}


def test_a_copy_in_s3_is_locked_and_restores(site, server):
    cluster = site.cluster(1)
    write(cluster, range(3))
    repository = enable(site, cluster, "--keep", "1h")
    signer = ["--signer", cluster.json("backup", "status")["signer"]]
    copy, ctl = server.url(BUCKET, "copy"), Spinectl(site.binaries, server.role("cluster", BUCKET, "copy"))
    first = ctl.json("backup", "copy", "--repository", repository, "--to", copy, *signer)
    write(cluster, range(2, 5))
    wait_archived(site.ctl, cluster, PATIENCE)
    second = ctl.json("backup", "copy", "--repository", repository, "--to", copy, *signer)
    assert first["manifests"] + second["manifests"] == second["last_manifest"] > first["last_manifest"]
    reader = Spinectl(site.binaries, server.role("recovery", BUCKET, "copy"))
    reader.ok("backup", "audit", "--repository", copy, *signer)
    with site.restored(copy, "--latest", *signer, ctl=reader) as restored:
        assert values(restored) == values(cluster)
    with check("each repairs the other"):
        cluster.ok("backup", "disable")
        admin, pack = Spinectl(site.binaries, server.administrator), next((repository / "packs").iterdir())
        pack.write_bytes(b"junk")
        manifests(repository)[0].unlink()
        repaired = reader.json("backup", "repair", "--repository", repository, "--from", copy, *signer)
        assert (repaired["manifests"], repaired["packs"]) == (1, 1)
        site.ctl.ok("backup", "verify", repository, *site.identity, *signer)
        for key in (f"packs/{pack.name}", f"manifests/{manifests(repository)[0].name}"):
            server.client().put_object(Bucket=BUCKET, Key=f"ruined/{key}", Body=b"junk")
        admin.ok("backup", "repair", "--repository", server.url(BUCKET, "ruined"), "--from", repository, *signer)
        admin.ok("backup", "verify", server.url(BUCKET, "ruined"), *site.identity, *signer)


@pytest.mark.full
def test_an_idle_cluster_writes_little(site):
    cluster = site.cluster(3)
    cluster.ok("keyspace", "create", "notes")
    cluster.ok("keyspace", "create", "fhir-parts", "--partitions", 16)
    repository = enable(site, cluster)

    def pause():
        earlier, later = (content(path)["covered"] for path in manifests(repository)[-2:])
        return seconds_between(earlier, later)

    def idle_segment():
        last = pause() > 11 and manifests(repository)[-1]
        return last and complete(last) == content(last)["covered"] and last

    with check("segments become rare, and each still proves that nothing changed"):
        segment = processes.wait_until("a pause", idle_segment, 2 * PATIENCE, 0.5)
        assert segment.stat().st_size <= 4_000
        with site.restored(repository, "--to-time", content(segment)["covered"]) as restored:
            assert values(restored) == {}
    with check("a write does not wait for the next idle segment"):
        count = len(manifests(repository))
        processes.wait_until("a segment", lambda: len(manifests(repository)) > count, PATIENCE, 0.1)
        covered = content(manifests(repository)[-1])["covered"]
        processes.wait_until("skipped cuts", lambda: seconds_between(covered, moment()) > 4, PATIENCE, 0.2)
        cluster.ok("put", "a", "b", "--keyspace", "notes")
        written = moment()
        cut = processes.wait_until("the write's segment", lambda: next((
            one["covered"] for one in map(content, manifests(repository)[count:]) if any(group["packs"] for group in one["keyspaces"])), None), PATIENCE, 0.2)
        timing("the cut after a write to an idle cluster, s", seconds_between(written, cut), "<", 3)
        processes.wait_until("another pause", lambda: pause() > 11, 2 * PATIENCE, 0.5)
    with check("a deletion does not wait for the next idle segment"):
        count = len(manifests(repository))
        processes.wait_until("a segment", lambda: len(manifests(repository)) > count, PATIENCE, 0.1)
        follower = [node for node in cluster.nodes if node is not cluster.leader("system")][:1]
        deleted = cluster.run("keyspace", "delete", "notes", "--confirm", "notes", at=follower)
        assert (deleted.returncode, deleted.stderr) == (0, "")


@pytest.mark.full
def test_a_long_chain_gets_a_catalogue(site):
    cluster = site.cluster(1)
    repository = enable(site, cluster, "--differential-every", "60s")
    deadline = time.monotonic() + 900
    while not any(repository.glob("catalogue/*.json")):
        assert time.monotonic() < deadline, len(manifests(repository))
        write(cluster, [len(manifests(repository))])
        time.sleep(2)
    wait_archived(site.ctl, cluster, PATIENCE)
    cluster.ok("backup", "disable")
    quick, whole = (site.ctl.json("backup", "list", "--repository", repository, *words) for words in ([], ["--all"]))
    assert quick == {name: value for name, value in whole.items() if name != "segments"}
    with check("a restore and a drill need none of the older segments, but verify does"):
        manifests(repository)[20].write_text("damaged")
        with site.restored(repository, "--latest") as restored:
            assert values(restored) == values(cluster)
        site.ctl.ok("backup", "drill", "run", "--repository", repository, *site.identity, "--report-dir", report := site.path("report"))
        assert [row["status"] for row in content(report / "report.json")["checks"] if row["name"] == "Chain"] == ["pass"]
        assert manifests(repository)[20].name in site.ctl.run("backup", "verify", repository).stdout
