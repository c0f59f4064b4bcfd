"""S3 that throttles, denies or holds objects, against MinIO behind a proxy."""

import itertools
import json
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from Harness.checks import check
from Harness.cluster import log
from lib import documents, fhir, processes, s3
from lib.backups import endpoints, now, wait_archived
from lib.cluster import HOST, http_get
from lib.s3_proxy import ARCHIVED, OTHER_KEY, Proxy
from lib.spinectl import Spinectl
from Recovery.support import BUCKET, client, records, versions

CUSTOMER_KEY = 400, (b"<Error><Code>InvalidRequest</Code><Message>The object was stored using a form of Server Side Encryption. "
                     b"The correct parameters must be provided to retrieve the object.</Message></Error>")


@pytest.fixture
def proxy(server):
    with Proxy(server, BUCKET) as started:
        yield started
        started.shutdown()


def make_source(site, server, prefix):
    """A node that may write below `prefix`, and the command that enables its backups, without the URL."""
    role = server.role("cluster", BUCKET, prefix)
    source = site.cluster(wrap=lambda _: ["env", *(f"{name}={value}" for name, value in role.items())])
    client(source).put(b"key", b"value")
    return source, ["backup", "enable", *endpoints(source), "--recipient", site.recipient, "--archive-interval", "1s",
                    "--repository"]


def expect_conditional_writes(proxy):
    with check("every write is one conditional PUT, as the members' policy demands"):
        assert {(method, "?" in path, condition) for method, path, condition in proxy.writes} == {("PUT", False, "*")}
        denied = [statement.get("Condition") for statement in json.loads((s3.ROOT / "Cluster/iam/cluster.json").read_text())["Statement"]
                  if statement["Effect"] == "Deny" and "s3:PutObject" in statement["Action"]]
        assert denied == [{"Null": {"s3:if-none-match": "true"}}, {"Bool": {"s3:ObjectCreationOperation": "false"}},
                          {"StringEquals": {"s3:x-amz-storage-class": ["GLACIER", "DEEP_ARCHIVE", "INTELLIGENT_TIERING"]}},
                          {"Null": {"s3:x-amz-server-side-encryption-customer-algorithm": "false"}}, None]


def test_members_write_only_what_their_role_allows(site, server, proxy):
    source, enable = make_source(site, server, "allowed")
    with check("enable fails if the members may list but not write"):
        assert "AccessDenied" in site.ctl.fails(*enable, proxy.url("another"))
        assert not source.json("backup", "status")["enabled"]
    site.ctl.ok(*enable, proxy.url("allowed"))
    wait_archived(site.ctl, source)
    expect_conditional_writes(proxy)


def test_an_unreadable_version_is_only_damage(site, server, proxy):
    def plant(key, refusal):
        proxy.unreadable[server.client().put_object(Bucket=BUCKET, Key=key, Body=key.encode())["ETag"]] = refusal

    def plant_next_manifests():
        last = max(int(each["Key"][-17:-5]) for each in versions(server, "cold/manifests/"))
        for step, refusal in enumerate((ARCHIVED, CUSTOMER_KEY), 1):
            plant(f"cold/manifests/{last + step:012}.json", refusal)

    (source, enable), url = make_source(site, server, "cold"), proxy.url("cold")
    team = Spinectl(site.binaries, server.role("recovery", BUCKET, "cold"))
    site.ctl.ok(*enable, url)
    wait_archived(site.ctl, source)
    with check("the archive passes over manifests that are archived or have a customer's key"):
        plant_next_manifests()
        client(source).put(b"later", b"value")
        wait_archived(site.ctl, source)
        site.ctl.ok("backup", "disable", *endpoints(source))
        assert "InvalidObjectState" in team.fails("backup", "verify", url)
    with check("pruning stops at such a manifest, and says why and what to do"):
        before = versions(server, "cold/")
        said = Spinectl(site.binaries, server.role("prune", BUCKET, "cold")).fails("backup", "prune", "--repository", url)
        assert all(each in said for each in ("InvalidObjectState", "nothing was pruned, because it may need", "delete that version")), said
        assert versions(server, "cold/") == before
    with check("a restore reads the locked originals beneath unreadable packs"):
        time.sleep(1.1)
        trusted = now()
        for pack, refusal in zip(versions(server, "cold/packs/"), itertools.cycle((ARCHIVED, OTHER_KEY, CUSTOMER_KEY))):
            plant(pack["Key"], refusal)
        plant_next_manifests()
        with site.restored(url, "--latest", "--trusted-before", trusted, ctl=team) as target:
            assert records(target) == records(source)
    with check("no new chain starts beside one that is archived whole"):
        proxy.unreadable |= {each["ETag"]: ARCHIVED for each in versions(server, "cold/manifests/")}
        assert "InvalidObjectState" in site.ctl.fails(*enable, url)


@pytest.mark.parametrize(("bucket", "refusal", "cause"), [("letters", ARCHIVED, "DEEP_ARCHIVE"), ("scans", OTHER_KEY, "kms:Decrypt")],
                         ids=["archived", "denied"])
def test_a_refused_document_is_only_damage(site, server, proxy, bucket, refusal, cause):
    server.create_bucket(bucket, locks=False)
    role = server.role("documents", bucket, "live")
    cluster, library = site.cluster(wrap=lambda _: ["env", *(f"{name}={value}" for name, value in role.items())]), documents.Library()
    cluster.ok("settings", "set", "document-bucket", f"s3://{bucket}/live?endpoint={proxy.endpoint}")
    base, repository = fhir.Server(cluster.nodes[0].fhir), site.path("repository")
    with check("an upload outlasts four SlowDowns"):
        library.put(base, "Binary/other", documents.SMALL)
        before, proxy.slow_writes = set(documents.parts(server, bucket, "live/")), 4
        library.put(base, "Binary/cold", documents.SMALL)
        assert proxy.slow_writes == 0
    (part,) = set(documents.parts(server, bucket, "live/")) - before
    proxy.unreadable[server.client().head_object(Bucket=bucket, Key=part)["ETag"]] = refusal
    with check("both kinds of check name it"):
        for depth in ([], ["--quick"]):
            (damaged,) = json.loads(cluster.run("documents", "check", *depth, "--output", "json", code=1).stdout)["damaged"]
            assert damaged["resource"] == "Binary/cold" and cause in damaged["problem"]
        assert "fhir/Binary/cold" in cluster.run("doctor").stdout
        assert b"\nspine_documents_damaged 1\n" in http_get(f"{cluster.nodes[0].client}/metrics", 30)
        assert base.get("Binary/cold").status == 500
    with check("a recovery point goes on without it"):
        cluster.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
        wait_archived(site.ctl, cluster)
        assert "lacks 1 document" in site.ctl.fails("backup", "verify", repository, *site.identity)
    with check("a role that may read nothing is an outage"):
        proxy.denied = {f"/{bucket}/live/"}
        assert base.get("Binary/other").status == 503
        cluster.refuses("documents", "check", saying="could not check its documents")


def make_library(site, server, proxy, name):
    """A node with the members' roles, whose documents and backups pass through the proxy. Returns it and the repository."""
    server.create_bucket(name, locks=False)
    role = server.role("cluster", BUCKET, name, ("documents", name, "live"))
    cluster = site.cluster(wrap=lambda _: ["env", *(f"{name}={value}" for name, value in role.items())])
    cluster.ok("settings", "set", "document-threshold", "1KiB")
    cluster.ok("settings", "set", "document-bucket", f"s3://{name}/live?endpoint={proxy.endpoint}")
    return cluster, proxy.url(name)


@pytest.mark.full
def test_members_lengthen_the_locks_of_documents_and_replace_an_archived_copy(site, server, proxy):
    (cluster, url), library = make_library(site, server, proxy, "shared"), documents.Library()
    team = Spinectl(site.binaries, server.role("recovery", BUCKET, "shared", ("documents", "shared", "new")))

    def point(*options):
        """Returns the lock of each copy."""
        moment = now()
        cluster.ok("backup", "enable", "--repository", url, "--recipient", site.recipient, "--archive-interval", "1s", *options)
        processes.wait_until("the point", lambda: cluster.json("backup", "status").get("last_point_time", "") > moment, 120, 0.3)
        return [server.client().get_object_retention(Bucket=BUCKET, Key=each["Key"], VersionId=each["VersionId"])["Retention"]
                for each in versions(server, "shared/documents/")]

    library.put(fhir.Server(cluster.nodes[0].fhir), "Binary/a", 2_000)
    with check("a longer --keep extends the lock, and a shorter one neither shortens it nor fails"):
        (first,), (longer,) = (point("--object-lock", "governance", "--keep", keep) for keep in ("2d", "5d"))
        assert longer["RetainUntilDate"] - first["RetainUntilDate"] >= timedelta(days=3)
        assert point("--object-lock", "governance", "--keep", "1d") == [longer]
        assert "the recovery point failed" not in log(cluster.nodes[0])
    with check("a compliance lock never rests on a governance lock"):
        assert [each["Mode"] for each in point("--object-lock", "compliance", "--keep", "6d")][-1] == "COMPLIANCE"
        assert not [each for each in team.run("backup", "audit", "--repository", url).stdout.splitlines() if "documents/" in each]
    with check("an archived copy is copied again"):
        earlier = versions(server, "shared/documents/")
        proxy.archived = {each["VersionId"] for each in earlier}
        assert len(point("--keep", "6d")) == len(point("--keep", "6d")) == len(earlier) + 1
    with check("a restore reads the original beneath a later version"):
        wait_archived(site.ctl, cluster)
        cluster.ok("backup", "disable")
        time.sleep(1.1)
        trusted = now()
        for each in versions(server, "shared/documents/"):
            server.client().put_object(Bucket=BUCKET, Key=each["Key"], Body=bytes(each["Size"]))
        team.ok("backup", "restore", url, *site.identity, "--latest", "--trusted-before", trusted, "--data-dir", site.path("data"),
                "--document-bucket", server.url("shared", "new"))
        assert stored(server, "shared", "new/") == stored(server, "shared", "live/")


@pytest.mark.full
def test_a_denied_object_of_the_repository_stops_no_backup(site, server, proxy):
    (cluster, url), library = make_library(site, server, proxy, "denied"), documents.Library()
    admin, direct = Spinectl(site.binaries, server.administrator), server.url(BUCKET, "denied")

    def status():
        return cluster.json("backup", "status")

    def await_point(moment):
        processes.wait_until("the point", lambda: status().get("last_point_time", "") > moment, 120, 0.3)
        wait_archived(site.ctl, cluster)

    def expect_restore(source):
        bucket = f"new-{site.path('bucket').name}"
        admin.ok("backup", "restore", source, *site.identity, "--latest", "--data-dir", site.path("data"),
                 "--document-bucket", server.url("denied", bucket))
        assert stored(server, "denied", bucket) == stored(server, "denied", "live/")

    library.put(fhir.Server(cluster.nodes[0].fhir), "Binary/a", 2_000)
    cluster.ok("backup", "enable", "--repository", url, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, cluster)
    with check("doctor reports a denied copy"):
        (copy,) = versions(server, "denied/documents/")
        proxy.denied = {copy["Key"]}
        processes.wait_until("the finding", lambda: copy["Key"].removeprefix("denied/") in cluster.run("doctor").stdout, 120, 1)
    with check("a denied copy is replaced"):
        moment = now()
        cluster.ok("backup", "now")
        await_point(moment)
        assert len(versions(server, "denied/documents/")) == 2
        expect_restore(url)
    with check("a denied end of the chain starts a new point, and is no fork to those who can read it"):
        cluster.kill()
        last = max(each["Key"] for each in versions(server, "denied/manifests/"))
        proxy.denied, moment = {copy["Key"], last}, now()
        cluster.serve()
        await_point(moment)
        assert last.removeprefix("denied/") in log(cluster.nodes[0])
        library.put(fhir.Server(cluster.nodes[0].fhir), "Binary/b", 2_000)
        wait_archived(site.ctl, cluster)
        for source in (url, direct):
            expect_restore(source)
            assert "fork" not in admin.fails("backup", "verify", source)
    with check("a role that may read nothing raises the alarm, and breaks nothing"):
        point, proxy.denied = status()["last_point"], {f"/{BUCKET}/denied/"}
        processes.wait_until("the alarm", lambda: "AccessDenied" in status().get("alarm", ""), 120, 0.3)
        proxy.denied = set()
        wait_archived(site.ctl, cluster)
        assert status()["last_point"] == point


@pytest.mark.full
def test_a_check_takes_a_share_and_continues_after_a_restart(site, server, proxy):
    """Two seconds allow a check of 1,000 parts, and a page has 2,000 documents."""
    total, page = 2_200, 2_000
    server.create_bucket("large", locks=False)
    cluster = site.cluster(wrap=lambda _: ["env", *(f"{name}={value}" for name, value in server.administrator.items())],
                           flags=["--corrupt-check-time", "2s", "--scrub-bytes-per-second", "0"])
    cluster.ok("settings", "set", "document-threshold", "1KiB")
    cluster.ok("settings", "set", "document-bucket", f"s3://large/live?endpoint={proxy.endpoint}")
    base = fhir.Server(cluster.nodes[0].fhir)
    for first in range(0, total, 20):
        letter = {"resourceType": "DocumentReference", "status": "current", "content": [
            {"attachment": documents.resource("DocumentReference/l", documents.content(str(number), 1_100))["content"][0]["attachment"]}
            for number in range(first, first + 20)]}
        assert base.post("DocumentReference", letter, Prefer="return=minimal").status == 201
    cluster.ok("documents", "check", "--quick")
    turns, restarted = [], threading.Event()

    def note(request):
        """Each check starts by placing its mark."""
        if request.command == "PUT" and "/marks/cluster-" in request.path:
            turns.append([])
        elif request.command == "HEAD" and turns:
            turns[-1].append(request.path)

    with check("four scheduled checks compare every size once"):
        proxy.hold = note
        processes.wait_until("five checks", lambda: len(turns) > 4, 120, 0.3)
        seen = [path for turn in turns[:4] for path in turn]
        assert len(seen) == len(set(seen)) == total and max(map(len, turns[:4])) < total / 3
    with check("a requested check continues after its first page"):
        def hold(request):
            note(request)
            if restarted.is_set() or request.command != "HEAD":
                return False
            if len(turns[-1]) == page:
                # The progress is saved once in each interval.
                time.sleep(2)
            return len(turns[-1]) > page and restarted.wait()

        proxy.hold = hold
        with ThreadPoolExecutor() as pool:
            pool.submit(cluster.run, "documents", "check", "--quick")
            try:
                processes.wait_until("the second page", lambda: len(turns[-1]) > page, 120, 0.3)
                cluster.kill()
            finally:
                interrupted = len(turns)
                restarted.set()
            cluster.serve()
        processes.wait_until("the end of that check", lambda: len(turns) > interrupted + 1, 120, 0.3)
        assert len(turns[interrupted]) == total - page
        assert f"\nspine_documents_stored {total}\n".encode() in http_get(f"{cluster.nodes[0].client}/metrics", 30)


def stored(server, bucket, prefix):
    return sorted(server.client().get_object(Bucket=bucket, Key=key)["Body"].read() for key in documents.parts(server, bucket, prefix))


@pytest.mark.full
def test_a_restore_has_32_requests_for_documents_in_flight(site, server, proxy):
    (cluster, url), library = make_library(site, server, proxy, "many"), documents.Library()
    for number in range(64):
        library.put(fhir.Server(cluster.nodes[0].fhir), f"Binary/b{number}", 2_000)
    cluster.ok("backup", "enable", "--repository", url, "--recipient", site.recipient)
    wait_archived(site.ctl, cluster)
    cluster.kill()
    waiting, enough = set(), threading.Event()

    def hold(request):
        """No read of a copy gets its response until 32 are waiting."""
        if request.path.startswith(f"/{BUCKET}/many/documents/"):
            waiting.add(request.path)
            if len(waiting) == 32:
                enough.set()
            enough.wait()

    proxy.hold = hold
    try:
        Spinectl(site.binaries, server.administrator).ok("backup", "restore", url, *site.identity, "--latest", "--data-dir", site.path("data"),
                                                         "--document-bucket", server.url("many", "new"))
    finally:
        enough.set()
    assert len(waiting) == 64 and stored(server, "many", "new/") == stored(server, "many", "live/")


@pytest.mark.full
def test_a_stalled_request_is_repeated(site, server, proxy):
    (cluster, _), library = make_library(site, server, proxy, "stalled"), documents.Library()
    base, attempts, done = fhir.Server(cluster.nodes[0].fhir), [], threading.Event()

    def hold(request):
        """The first write and the first read of the part never get a response."""
        if not request.path.endswith(".000000") or request.command == "HEAD":
            return False
        attempts.append(request.command)
        return attempts.count(request.command) == 1 and done.wait()

    proxy.hold = hold
    try:
        library.put(base, "Binary/a", 2_000)
        assert library.latest().wrong(base) == []
    finally:
        done.set()
    assert attempts.count("PUT") >= 2 and attempts.count("GET") >= 2


@pytest.mark.full
def test_backups_and_restores_outlast_throttling_and_a_deleted_pack(site, server, proxy):
    (source, enable), url = make_source(site, server, "live"), proxy.url("live")

    def status():
        return site.ctl.json("backup", "status", *endpoints(source))

    def take_point():
        moment = now()
        site.ctl.ok("backup", "now", *endpoints(source))
        processes.wait_until("the point", lambda: status().get("last_point_time", "") > moment, 120, 0.5)

    site.ctl.ok(*enable, url)
    wait_archived(site.ctl, source)
    with check("a point outlasts SlowDown"):
        proxy.throttle("PUT")
        take_point()
        assert proxy.until and "the recovery point failed" not in log(source.nodes[0])
    with check("a pack that is deleted from the bucket starts a new point"):
        site.ctl.ok(*enable, url, "--object-lock", "none")
        take_point()
        before, newest = wait_archived(site.ctl, source), max(versions(server, "live/packs/"), key=lambda pack: pack["LastModified"])
        server.client().delete_object(Bucket=BUCKET, Key=newest["Key"], VersionId=newest["VersionId"])
        processes.wait_until("a new point", lambda: status()["last_point"] > before["last_point"], 120, 0.5)
        wait_archived(site.ctl, source)
    site.ctl.ok("backup", "disable", *endpoints(source))
    expect_conditional_writes(proxy)
    with check("a restore outlasts SlowDown and a failing source of credentials, and says that it waits"):
        role = server.role("recovery", BUCKET, "live")
        proxy.credentials = [json.dumps({
            "AccessKeyId": role["AWS_ACCESS_KEY_ID"], "SecretAccessKey": role["AWS_SECRET_ACCESS_KEY"], "Token": role["AWS_SESSION_TOKEN"],
            "Expiration": (datetime.now(UTC) + timedelta(seconds=280)).strftime("%Y-%m-%dT%H:%M:%SZ")}).encode()]
        team = Spinectl(site.binaries, {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{proxy.endpoint}/credentials"})
        proxy.throttle("GET")
        result = team.ok("backup", "restore", url, *site.identity, "--latest", "--data-dir", site.path("data"))
        assert "SlowDown; retrying" in result.stderr and proxy.refreshes > 1, result


@pytest.mark.full
def test_a_refused_connection_is_tried_six_times(binaries, server):
    """An endpoint at which nothing listens is tried only six times."""
    with socket.socket() as closed:
        closed.bind((HOST, 0))
        url = f"s3://{BUCKET}/x?endpoint=http://{HOST}:{closed.getsockname()[1]}"
        assert "after 6 attempts" in Spinectl(binaries, server.administrator).fails("backup", "verify", url)


@pytest.mark.full
def test_pruning_respects_holds_and_multipart_uploads_are_not_trusted(site, server):
    source = site.cluster()
    client(source).put(b"key", b"value")
    admin, url = Spinectl(site.binaries, server.administrator), server.url(BUCKET, "held")
    create = ["backup", "create", url, "--recipient", site.recipient, *endpoints(source)]
    with check("pruning passes a long-kept point and a pack under a legal hold, and both still restore"):
        admin.ok(*create, "--keep", "365d")
        admin.ok(*create, "--keep", "3s")
        earlier = {pack["Key"] for pack in versions(server, "held/packs/")}
        admin.ok(*create, "--keep", "3s")
        (held,) = (pack for pack in versions(server, "held/packs/") if pack["Key"] not in earlier)
        server.client().put_object_legal_hold(Bucket=BUCKET, Key=held["Key"], VersionId=held["VersionId"], LegalHold={"Status": "ON"})
        for _ in range(2):
            admin.ok(*create, "--keep", "3s")
        time.sleep(5.5)
        pruner = Spinectl(site.binaries, server.role("prune", BUCKET, "held"))
        pruned = pruner.json("backup", "prune", "--repository", url)
        assert [pruned[name] for name in ("kept_point", "verified_point", "manifests", "packs", "locked_packs")] == [1, 5, 2, 2, 1], pruned
        assert pruner.json("backup", "verify", url, *site.identity)["points"] == 3
        for point in (1, 3):
            with site.restored(url, "--point", point, ctl=pruner) as target:
                assert records(target) == records(source)
    with check("a version from a multipart upload is not trusted with --trusted-before"):
        place, bucket = {"Bucket": BUCKET, "Key": "held/manifests/000000000006.json"}, server.client()
        upload = bucket.create_multipart_upload(**place)["UploadId"]
        part = bucket.upload_part(**place, UploadId=upload, PartNumber=1, Body=b"junk")
        bucket.complete_multipart_upload(**place, UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        assert "000000000006.json" in admin.fails("backup", "verify", url)
        admin.ok("backup", "verify", url, "--trusted-before", "2999-01-01T00:00:00Z")
