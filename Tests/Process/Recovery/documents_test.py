"""The life cycle of documents, on MinIO (docs/operations/document-care.md). The oracle is the content that was sent."""

import itertools
import json
import shutil
import time
from contextlib import closing

import pytest
from FHIR.index_upgrade_test import choose_program
from Harness.calls import PATIENCE
from Harness.checks import check
from Harness.cluster import PARTITIONED
from lib import documents, fhir, processes, reindexing
from lib.backups import make_signing_key, seconds_between, wait_archived
from lib.cluster import http_get
from lib.documents import LARGE, Library
from Recovery.support import BUCKET, content, manifests, moment, versions

DOCUMENTS = "documents"
NUMBERS = itertools.count(1)


@pytest.fixture(scope="module")
def minio(server):
    """The programs that start after it have its credentials."""
    server.create_bucket(DOCUMENTS, locks=False)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in server.administrator.items():
            patch.setenv(name, value)
        yield server


class Source:
    """A cluster with a bucket, and what it has stored."""

    def __init__(self, site, minio, base="fhir", upgrades=False, **options):
        self.site, self.minio, self.prefix, self.library = site, minio, f"live-{next(NUMBERS)}/", Library()
        self.cluster = site.clusters.new(nodes=1) if upgrades else site.cluster(**options)
        if upgrades:
            choose_program(self.cluster, self.cluster.nodes[0], None, old=True)
            self.cluster.serve()
        self.cluster.use_base(base)
        self.cluster.ok("settings", "set", "document-bucket", minio.url(DOCUMENTS, self.prefix))
        self.server = fhir.Server(self.cluster.nodes[0].fhir)

    def back_up(self, repository=None, *words):
        self.repository = repository or self.site.path("repository")
        status = self.cluster.json("backup", "enable", "--repository", self.repository, "--recipient", self.site.recipient,
                                   "--archive-interval", "1s", *words)
        self.keys = [*self.site.identity, "--signer", status["signer"]]
        self.trust = ["--repository", self.repository, *self.keys]
        return self.archived()

    def archived(self):
        return wait_archived(self.site.ctl, self.cluster, PATIENCE)

    def point(self):
        last = self.cluster.json("backup", "status")["last_point_time"]
        self.cluster.ok("backup", "now")
        processes.wait_until("the point", lambda: self.cluster.json("backup", "status")["last_point_time"] > last, PATIENCE, pause=0.3)

    def parts(self):
        return set(documents.parts(self.minio, DOCUMENTS, self.prefix))

    def put(self, key, size=documents.SMALL):
        """Returns the keys of its parts."""
        before = self.parts()
        self.library.put(self.server, key, size)
        return sorted(self.parts() - before)

    def expunge(self, key):
        assert self.server.post(f"{key}/$expunge", None).status == 200
        self.library.contents = {path: data for path, data in self.library.contents.items() if path.split("/_history")[0] != key}

    def delete(self, part):
        self.minio.client().delete_object(Bucket=DOCUMENTS, Key=part)

    def ruin(self):
        return documents.ruin(self.minio, DOCUMENTS, self.prefix)


def elsewhere(minio):
    return minio.url(DOCUMENTS, f"new-{next(NUMBERS)}")


def at(cluster, base="fhir"):
    server = fhir.Server(f"{cluster.nodes[0].fhir.rpartition('/')[0]}/{base}")
    processes.wait_until(base, lambda: server.get("metadata").status == 200, PATIENCE, pause=0.1)
    if base == PARTITIONED:
        reindexing.wait_complete(server, PATIENCE)
    return server


def report(cluster, *words, code=0):
    return json.loads(cluster.run("documents", *words, "--output", "json", code=code).stdout)


def locks(minio, prefix):
    """When the lock of each version in a repository ends."""
    client, found = minio.client(), [(each["Key"], each["VersionId"]) for each in versions(minio, prefix)]
    return {(key, version): client.get_object_retention(Bucket=BUCKET, Key=key, VersionId=version)["Retention"]["RetainUntilDate"]
            for key, version in found}


def copies(repository):
    return sorted(repository.glob("documents/*/*"))


def findings(cluster):
    found = json.loads(cluster.run("doctor", "--output", "json").stdout)["findings"]
    return [each["summary"] for each in found if each["check"] == "documents"]


def test_damage_is_found_and_repaired_and_a_restore_needs_only_the_repository(site, minio):
    source = Source(site, minio)
    cluster, library = source.cluster, source.library
    replaced, large = source.put("Binary/a"), source.put("Binary/large", LARGE)
    source.back_up(minio.url(BUCKET, "whole"))
    source.put("Binary/a")
    source.put("DocumentReference/letter")
    source.archived()
    with check("the copies are locked, and verified"):
        assert not site.ctl.json("backup", "audit", "--repository", source.repository)["findings"]
        assert sum(each["Size"] for each in versions(minio, "whole/documents/")) == LARGE + 3 * documents.SMALL + 5 * 16
        site.ctl.ok("backup", "verify", source.repository, *source.keys)
    with check("a check, doctor and the metric show a missing and an altered object, also of an earlier version"):
        assert report(cluster, "check")["documents"] == 4
        source.delete(replaced[0])
        minio.client().put_object(Bucket=DOCUMENTS, Key=large[0], Body=bytes((4 << 20) + 16))
        found = report(cluster, "check", code=1)
        assert ([each["resource"] for each in found["damaged"]], found["missing"], found["altered"]) == (["Binary/a", "Binary/large"], 1, 1)
        assert report(cluster, "check", "--quick", code=1)["damaged"] == found["damaged"]
        assert findings(cluster) == ["2 documents missing or altered in the bucket: fhir/Binary/a, fhir/Binary/large"]
        assert b"\nspine_documents_damaged 2\n" in http_get(f"{cluster.nodes[0].client}/metrics", 30)
    with check("a point has them all the same: it copies nothing, and extends the locks"):
        before = locks(minio, "whole/documents/")
        time.sleep(1)
        source.point()
        after = locks(minio, "whole/documents/")
        assert after.keys() == before.keys() and all(after[version] > before[version] for version in before)
        site.ctl.ok("backup", "verify", source.repository, *source.keys)
    with check("a repair takes them from the repository"):
        assert report(cluster, "repair", *source.trust)["repaired"] == 2
        assert library.wrong(source.server) == []
    with check("a clear-text point and a change of the bucket are refused"):
        cluster.refuses("backup", "create", site.path("clear"), saying="Binary/a has a document in the bucket")
        cluster.refuses("settings", "set", "document-bucket", elsewhere(minio), saying="first copy its folder")
        cluster.refuses("settings", "set", "document-bucket", "", saying="still holds documents")
    source.archived()
    cluster.kill()
    source.ruin()
    with (check("an offline restore fills a new bucket"),
          site.restored(source.repository, "--latest", "--document-bucket", elsewhere(minio)) as target):
        assert library.wrong(at(target)) == []
        assert report(target, "check")["other_clusters"] == 0


@pytest.mark.full
def test_a_restore_has_the_documents_although_the_setting_was_cleared(site, minio):
    source = Source(site, minio)
    parts = source.put("Binary/a")
    source.back_up()
    for part in parts:
        source.delete(part)
    source.cluster.ok("settings", "set", "document-bucket", "")
    assert source.server.put("Patient/later", {"resourceType": "Patient", "id": "later"}).status == 201
    source.archived()
    source.cluster.kill()
    site.ctl.fails("backup", "restore", source.repository, *source.keys, "--latest", "--data-dir", site.path("refused"),
                   saying="its settings name no bucket")
    with site.restored(source.repository, "--latest", "--document-bucket", elsewhere(minio)) as target:
        assert source.library.wrong(at(target)) == []


def test_a_bucket_that_cannot_be_read_is_replaced_only_by_force(site, minio):
    source = Source(site, minio)
    source.put("Binary/a")
    source.back_up()
    change = ["settings", "set", "document-bucket"]
    minio.create_bucket("doomed", locks=False)
    source.cluster.ok(*change, minio.url("doomed", "live"), "--force")
    client = minio.client()
    report(source.cluster, "check", code=1)
    for entry in client.list_objects_v2(Bucket="doomed")["Contents"]:
        client.delete_object(Bucket="doomed", Key=entry["Key"])
    client.delete_bucket(Bucket="doomed")
    for value in (elsewhere(minio), ""):
        source.cluster.refuses(*change, value, saying="may hold documents, and cannot be read")
    source.cluster.refuses(*change, "", "--force", saying="only to a new value of document-bucket")
    assert "spinectl documents repair" in source.cluster.ctl().ok(*change, elsewhere(minio), "--force").stderr
    assert report(source.cluster, "repair", *source.trust)["repaired"] == 1
    assert source.library.wrong(source.server) == []


def test_doctor_warns_before_documents_are_refused_at_their_total(site, minio):
    source = Source(site, minio)
    cluster = source.cluster
    cluster.ok("settings", "set", "document-total-max", "1MiB")
    for name, size, finding in (("a", 700_000, None), ("b", 300_000, "will be refused"), ("c", 300_000, "are refused")):
        source.put(f"Binary/{name}", size)
        report(cluster, "check", "--quick")
        assert [str(finding) in each for each in findings(cluster)] == ([True] if finding else [])
    before = source.parts()
    for response in (source.server.put("DocumentReference/l", documents.resource("DocumentReference/l", documents.content("l"))),
                     source.server.request("PUT", "Binary/raw", documents.content("raw"), {"Content-Type": documents.PDF})):
        assert response.status == 507 and b"document-total-max" in response.body
    assert source.parts() == before and source.library.wrong(source.server) == []
    source.put("Binary/small", 1_000)
    assert not cluster.ctl().ok("settings", "set", "document-total-max", "150TiB").stderr
    source.put("Binary/d")


@pytest.mark.full
def test_a_check_names_the_bases_that_are_closed(site, minio):
    source, target, point = Source(site, minio), site.cluster(), site.path("point")
    source.put("Binary/a")
    assert report(source.cluster, "check")["closed_bases"] == []
    source.cluster.ok("backup", "create", point, "--recipient", site.recipient)
    target.ok("backup", "restore", point, *site.identity, "--keyspace", "default")
    target.refuses("documents", "check", saying="the documents of fhir were not checked")
    assert report(target, "check", code=1)["closed_bases"] == ["fhir"]


def test_a_restore_under_another_name_names_the_letters_that_it_detaches(site):
    cluster, point = site.cluster(), site.path("point")
    # A write makes the links under any other URL of the base relative.
    base, server = "https://spine.example/records", fhir.Server(cluster.nodes[0].fhir)
    cluster.ok("settings", "set", "fhir-base-url", base)
    assert server.put("Binary/scan", documents.resource("Binary/scan", b"text")).status == 201
    for name, url in (("absolute", f"{base}/"), ("relative", ""), ("foreign", "https://other.example/r4/"),
                      ("corrected", f"{base}/"), ("corrected", ""), ("deleted", f"{base}/")):
        letter = {"resourceType": "DocumentReference", "id": name, "status": "current", "content": [{"attachment": {"url": f"{url}Binary/scan"}}]}
        assert server.put(f"DocumentReference/{name}", letter).status in (200, 201)
    assert server.request("DELETE", "DocumentReference/deleted").status in (200, 204)
    cluster.ok("backup", "create", point, "--recipient", site.recipient)
    warnings = cluster.ctl().ok("backup", "restore", point, *site.identity, "--keyspace", "fhir", "--as", "fhir-copy").stderr
    assert "fhir-copy has 1 resource with a link" in warnings
    assert f": DocumentReference/absolute to {base}/Binary/scan. " in warnings


def test_only_unused_objects_of_an_unshared_folder_are_deleted(site, minio):
    def collect(cluster):
        report(cluster, "check", "--quick")
        report(cluster, "check", "--quick")
        time.sleep(1.1)
        return report(cluster, "check", "--quick")

    flags = ["--document-grace", "1s"]
    source = Source(site, minio, flags=flags)
    source.put("Binary/deleted")
    assert source.server.request("DELETE", "Binary/deleted").status in (200, 204)
    del source.library.contents["Binary/deleted"]
    needed, erased = source.parts(), source.put("Binary/erased")
    source.expunge("Binary/erased")
    folder = erased[0].rpartition("/")[0]
    unfinished, foreign = f"{folder}/{'a' * 32}.000003", f"{source.prefix}{'b' * 32}/{'a' * 32}.000000"
    for key in (unfinished, foreign):
        minio.client().put_object(Bucket=DOCUMENTS, Key=key, Body=b"part")
    with check("an expunged document and an unfinished upload go, and history and another folder stay"):
        collect(source.cluster)
        assert source.parts() == needed | {foreign}
    with check("a restored cluster shares the folder, and then neither deletes"):
        point = site.path("point")
        source.cluster.ok("backup", "create", point, "--recipient", site.recipient)
        restored = site.cluster(flags=flags)
        restored.ok("backup", "restore", point, *site.identity)
        later = source.put("Binary/later")
        assert collect(restored)["other_clusters"] == 1
        assert source.library.wrong(source.server) == []
    with check("until it adopts the folder"):
        source.cluster.kill()
        assert report(restored, "adopt")["other_clusters"] == 0
        collect(restored)
        assert not source.parts() & set(later) and needed <= source.parts()


@pytest.mark.full
@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
def test_restores_replays_and_reverts_bring_their_documents(site, minio, base):
    source = Source(site, minio, base, nodes=3)
    source.put("Binary/a")
    source.back_up(None, "--differential-every", "3s")
    source.put("Binary/large", LARGE)
    processes.wait_until("a differential point", lambda: any("base" in content(each) for each in manifests(source.repository)), PATIENCE)
    source.put("DocumentReference/letter")
    clean, early = moment(), Library(source.library.contents)
    source.put("Binary/a")
    source.put("Binary/later")
    end = moment()
    source.archived()
    source.ruin()
    with check("an online restore keeps the new cluster's bucket, and a replay adds the later documents"):
        target = site.cluster()
        target.ok("settings", "set", "document-bucket", elsewhere(minio))
        restore = ["backup", "restore", source.repository, *source.keys, "--to-time", clean]
        target.refuses(*restore, "--document-bucket", elsewhere(minio), saying="the cluster keeps its documents in")
        target.ok(*restore)
        assert early.wrong(at(target, base)) == []
        replay = ["backup", "replay", *source.trust, "--after", clean]
        plan = site.ctl.json(*replay, "--dry-run")
        assert target.json(*replay, "--until", plan["until"], "--plan", plan["plan"], "--out", site.path("review"))["review"] == 0
        assert source.library.latest().wrong(at(target, base)) == []
        assert report(target, "check")["documents"] == 5
    with check("a restore under another name needs a bucket, and fills it"):
        other = site.cluster()
        other.refuses(*restore, "--keyspace", base, "--as", "fhir-copy", saying="the cluster has no bucket")
        other.ok("settings", "set", "document-bucket", elsewhere(minio))
        other.ok(*restore, "--keyspace", base, "--as", "fhir-copy")
        assert early.wrong(at(other, "fhir-copy")) == []
    with check("a revert restores the content that it returns to"):
        revert = ["backup", "revert", *source.trust, "--from", clean, "--to", end]
        source.cluster.ok(*revert, "--plan", source.cluster.json(*revert, "--dry-run")["plan"])
        assert "Binary/a" not in early.wrong(source.server)
    with check("a new leader repairs the rest"):
        source.cluster.kill([source.cluster.leader("system")])
        assert report(source.cluster, "repair", *source.trust)["repaired"] == 4


@pytest.mark.full
def test_a_moment_is_archived_only_with_its_documents(site, minio):
    source = Source(site, minio)
    source.back_up()
    folder, aside = source.repository / "manifests", site.path("aside")
    with check("while the bucket is away, the archive stays before the upload"):
        folder.rename(aside)
        source.put("Binary/a")
        written = moment()
        minio.stop()
        try:
            aside.rename(folder)
            processes.wait_until("the alarm", lambda: "fhir" in source.cluster.json("backup", "status").get("alarm", ""), PATIENCE, pause=0.3)
            assert seconds_between(source.cluster.json("backup", "status")["archived_through"], written) > 0
            source.cluster.refuses("documents", "check", saying="could not check its documents")
            assert "the check of the documents fails" in findings(source.cluster)[0]
        finally:
            minio.start()
        source.archived()
        report(source.cluster, "check")
    with check("an object that is altered before it is copied stops no backup, and is reported without a request"):
        folder.rename(aside)
        (part,) = source.put("Binary/lost")
        minio.client().put_object(Bucket=DOCUMENTS, Key=part, Body=bytes(documents.SMALL + 16))
        aside.rename(folder)
        source.archived()
        processes.wait_until("the finding", lambda: "fhir/Binary/lost" in "".join(findings(source.cluster)), PATIENCE)
        source.cluster.refuses("documents", "repair", *source.trust, saying="no intact copy")
    with check("a restore names it and fails, but restores the rest"):
        target = site.cluster()
        target.refuses("backup", "restore", source.repository, *source.keys, "--latest", "--document-bucket", elsewhere(minio),
                       saying="has the documents of Binary/lost")
        assert source.library.latest().wrong(at(target)) == ["Binary/lost"]
    with check("once it is expunged, a restore succeeds"):
        source.expunge("Binary/lost")
        source.archived()
        with site.restored(source.repository, "--latest", "--document-bucket", elsewhere(minio)) as target:
            assert source.library.wrong(at(target)) == []


@pytest.mark.full
def test_pruning_and_copies_keep_the_documents(site, minio):
    source = Source(site, minio)
    (part,) = source.put("Binary/a")
    source.back_up(None, "--keep", "1s", "--full-every", "1h")
    prune = ["backup", "prune", "--repository", source.repository, "--signer", source.keys[-1]]
    with check("a document that only the repository has outlives the point that copied it"):
        source.delete(part)
        source.point()
        time.sleep(2)
        assert site.ctl.json(*prune)["manifests"] > 0
        assert report(source.cluster, "repair", *source.trust)["repaired"] == 1
    with check("an altered copy is reported, and copied again"):
        (altered,) = copies(source.repository)
        altered.write_bytes(bytes(altered.stat().st_size))
        site.ctl.fails("backup", "verify", source.repository, *source.keys, saying=altered.name)
        source.put("Binary/erased")
        source.point()
        site.ctl.ok("backup", "verify", source.repository, *source.keys)
        assert len(copies(source.repository)) == 3
    with check("it goes, as does an erased document, and a copy of the rest restores"):
        source.expunge("Binary/erased")
        source.point()
        time.sleep(2)
        source.archived()
        assert site.ctl.json(*prune)["documents"] == 2
        assert copies(source.repository) == [altered.with_name(altered.name.replace(".0.0", ".1.0"))]
    with check("the cluster notices a vanished copy"):
        copies(source.repository)[0].unlink()
        processes.wait_until("another copy", lambda: copies(source.repository), PATIENCE, pause=0.3)
        source.point()
        source.archived()
        source.cluster.kill()
        copy = site.path("copy")
        site.ctl.ok("backup", "copy", "--repository", source.repository, "--to", copy, "--signer", source.keys[-1])
        shutil.rmtree(source.repository)
        with site.restored(copy, "--latest", "--document-bucket", elsewhere(minio)) as target:
            assert source.library.wrong(at(target)) == []
    with check("a drill opens the documents"):
        drill = site.ctl.json("backup", "drill", "run", "--repository", copy, *source.keys, "--rpo", "1h", "--report-dir", site.path("report"))
        assert {each["name"]: each["status"] for each in drill["checks"]}["Documents"] == "pass"


@pytest.mark.full
def test_documents_are_packed_until_level_six(site, minio):
    def forms(manifest):
        return {name for group in content(manifest)["keyspaces"] for name in ("packs", "sharedLists") if group.get("documents", {}).get(name)}

    def has_quota(varint):
        """In `DocumentReport.bytes_max`, which no command prints."""
        with closing(cluster.connect()) as client:
            return b"\x90\x01" + varint in client.raw("/spine.v1.Backup/Status", b"", PATIENCE).result()

    source = Source(site, minio, upgrades=True)
    cluster, (node,) = source.cluster, source.cluster.nodes
    source.put("Binary/a")
    source.back_up()
    source.put("Binary/b")
    source.archived()
    assert set().union(*map(forms, manifests(source.repository))) == {"packs"} and not copies(source.repository)
    assert {content(each)["formatVersion"] for each in manifests(source.repository)} == {5}
    assert has_quota(b"\x80" * 6 + b"\x01"), "4 TiB"
    choose_program(cluster, node, None, old=False)
    cluster.restart(node)
    processes.wait_until("level 6", lambda: has_quota(b"\x80" * 7 + b"\x02"), PATIENCE, pause=0.3)
    source.server = at(cluster)
    source.put("Binary/c")
    source.archived()
    with (check("a restore takes both forms"),
          site.restored(source.repository, "--latest", "--document-bucket", elsewhere(minio)) as target):
        assert len(copies(source.repository)) == 1 and source.library.wrong(at(target)) == []
    with check("a scheduled and a single point then share the copies"):
        source.point()
        cluster.ok("backup", "create", source.repository, "--recipient", site.recipient)
        points = [each for each in manifests(source.repository) if content(each)["kind"] == "point"]
        assert [forms(each) for each in points[-2:]] == [{"sharedLists"}] * 2 and len(copies(source.repository)) == 3


@pytest.mark.full
def test_a_recovery_in_place_repairs_the_bucket(site, minio):
    source = Source(site, minio)
    source.put("Binary/a")
    source.put("Binary/b")
    source.back_up()
    clean, honest = moment(), Library(source.library.contents)
    source.put("Binary/a")
    end = moment()
    source.archived()
    source.ruin()
    directory, key = site.path("recovery"), site.path("key")
    make_signing_key(key)
    plan = source.cluster.json("recover", "plan", directory, *source.trust, "--exclude", f"{clean}..{end}")
    done = source.cluster.json("recover", "run", directory, *site.identity, "--plan", plan["planSha256"], "--signing-key", key)
    assert (done["plan"]["method"], done["counts"]["documents"]) == ("revert", 3)
    assert honest.wrong(source.server) == []


@pytest.mark.full
def test_a_mirror_copies_the_documents(site, minio):
    source, target = Source(site, minio), site.cluster()
    source.put("Binary/large", LARGE)
    source.put("DocumentReference/letter")
    mirror = ["--from", source.cluster.endpoints[0], "--keyspace", "fhir"]
    target.refuses("mirror", "start", *mirror, "--until-caught-up", saying="the target has no bucket")
    target.ok("settings", "set", "document-bucket", elsewhere(minio))
    target.ok("mirror", "start", *mirror, "--until-caught-up")
    (part,) = source.put("Binary/damaged")
    stored = minio.client().get_object(Bucket=DOCUMENTS, Key=part)["Body"].read()
    minio.client().put_object(Bucket=DOCUMENTS, Key=part, Body=bytes(len(stored)))
    for _ in range(2):
        target.refuses("mirror", "start", *mirror, "--until-caught-up", saying="document of Binary/damaged is damaged")
    minio.client().put_object(Bucket=DOCUMENTS, Key=part, Body=stored)
    source.put("DocumentReference/letter")
    target.ok("mirror", "cutover", *mirror)
    source.ruin()
    assert source.library.wrong(at(target)) == []


@pytest.mark.full
def test_scheduled_checks_read_every_object_in_turn(site, minio):
    source = Source(site, minio, flags=["--corrupt-check-time", "1s", "--scrub-bytes-per-second", "1000000"])
    parts = [source.put(f"Binary/b{number}")[0] for number in range(6)]
    metrics = f"{source.cluster.nodes[0].client}/metrics"
    processes.wait_until("a check", lambda: b"\nspine_documents_stored 6\n" in http_get(metrics, 30), PATIENCE, pause=0.3)
    for part in parts:
        minio.client().put_object(Bucket=DOCUMENTS, Key=part, Body=bytes(documents.SMALL + 16))
    processes.wait_until("the findings", lambda: b"\nspine_documents_damaged 6\n" in http_get(metrics, 30), PATIENCE, pause=0.3)


@pytest.mark.full
@pytest.mark.parametrize("is_in_point", [True, False])
def test_recover_fills_another_bucket_if_the_old_one_is_lost(site, minio, is_in_point):
    source, lost = Source(site, minio), f"lost-{next(NUMBERS)}"
    minio.create_bucket(lost, locks=False)
    source.cluster.ok("settings", "set", "document-bucket", minio.url(lost, "live"))
    if is_in_point:
        source.put("Binary/restored")
    source.back_up()
    clean = moment()
    source.put("Binary/replayed")
    source.archived()
    source.cluster.kill()
    for each in minio.client().list_objects_v2(Bucket=lost)["Contents"]:
        minio.client().delete_object(Bucket=lost, Key=each["Key"])
    minio.client().delete_bucket(Bucket=lost)
    target, directory = site.cluster(), site.path("incident")
    plan = target.json("recover", "plan", directory, *source.trust, "--to-time", clean, "--new-repository", site.path("repository"))
    run = ["recover", "run", directory, *site.identity, "--plan", plan["planSha256"]]
    target.refuses(*run, saying="name another with --document-bucket")
    assert target.ok(*run, "--document-bucket", elsewhere(minio)).split()[-1] == "recovered"
    assert source.library.latest().wrong(at(target)) == []
    target.refuses(*run, "--document-bucket", elsewhere(minio), saying="has ended with another bucket")
