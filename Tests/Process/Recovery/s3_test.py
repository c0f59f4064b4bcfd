"""Repositories in S3, against MinIO: locks, overlays, roles, pruning, paging and the sources of credentials."""

import hashlib
import json
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from Harness.checks import check
from lib import processes
from lib.backups import endpoints, now, wait_archived
from lib.spinectl import Spinectl
from Recovery.support import BUCKET, client, records, versions


@pytest.fixture(scope="module")
def source(single):
    client(single).put(b"key", b"value")
    return single


@pytest.fixture
def admin(binaries, server):
    return Spinectl(binaries, server.administrator)


@pytest.fixture
def create(site, source):
    """Without the repository."""
    return ["backup", "create", "--recipient", site.recipient, *endpoints(source)]


def test_locked_objects_cannot_be_deleted_or_hidden(site, server, source):
    prefix = "a b+c/ü"
    url, admin = server.url(BUCKET, prefix), server.client()
    writer, team = (Spinectl(site.binaries, server.role(role, BUCKET, "a b+c/*")) for role in ("cluster", "recovery"))
    create = ["backup", "create", url, "--recipient", site.recipient, *endpoints(source)]
    first = writer.json(*create)
    expected = records(source)
    with check("every object has a compliance lock, which even the administrator cannot lift"):
        audit = team.json("backup", "audit", "--repository", url)
        assert audit["objects"] == len(versions(server, prefix)) == 2 and not audit["findings"], audit
        for version in versions(server, prefix):
            try:
                admin.delete_object(Bucket=BUCKET, Key=version["Key"], VersionId=version["VersionId"])
                raise AssertionError(f"{version['Key']} was deleted")
            except admin.exceptions.ClientError:
                pass
    with check("an audit with the wrong signer fails, and a missing bucket is named"):
        assert "incomplete" in team.fails("backup", "audit", "--repository", url, "--signer", "ed25519:" + "11" * 32)
        assert "NoSuchBucket" in Spinectl(site.binaries, server.administrator).fails(
            "backup", "create", server.url("absent", "x"), *create[3:])
    with check("the recovery role cannot write"):
        assert "AccessDenied" in team.fails(*create)
    with check("delete markers and newer versions hide nothing, also across pages of the listing"):
        for version in versions(server, prefix):
            admin.delete_object(Bucket=BUCKET, Key=version["Key"])
            admin.put_object(Bucket=BUCKET, Key=version["Key"], Body=os.urandom(version["Size"]))
            admin.delete_object(Bucket=BUCKET, Key=version["Key"])
        for _ in range(1010):
            admin.put_object(Bucket=BUCKET, Key=f"{prefix}/manifests/000000000001.json", Body=b"junk")
        admin.delete_object(Bucket=BUCKET, Key=f"{prefix}/manifests/000000000001.json")
        result = team.ok("backup", "verify", url, *site.identity, "--signer", first["signer"])
        assert "laid over" in result.stderr and first["manifest_sha256"] in result.stdout, result
        with site.restored(url, ctl=team) as target:
            assert records(target) == expected
    with check("--trusted-before goes by the repository's timestamps, and the chain continues past the overlay"):
        time.sleep(1.1)
        moment = now()
        time.sleep(0.1)
        client(source).put(b"planted", b"x")
        assert writer.json(*create)["sequence"] == 2
        with site.restored(url, "--latest", "--trusted-before", moment, ctl=team) as target:
            assert records(target) == expected
        assert team.json("backup", "verify", url)["points"] == 2


def test_audit_lists_weak_locks(server, admin, create):
    """Audit lists objects without a lock, and locks that end too early."""
    url = server.url(BUCKET, "weak")
    admin.ok(*create, url, "--object-lock", "none")
    weak = versions(server, "weak/packs")[0]
    server.client().put_object_retention(Bucket=BUCKET, Key=weak["Key"], VersionId=weak["VersionId"],
                                         Retention={"Mode": "COMPLIANCE", "RetainUntilDate": time.time() + 600})
    result = admin.run("backup", "audit", "--repository", url, "-o", "json")
    findings = {f["object"].split("/")[0]: f["finding"] for f in json.loads(result.stdout)["findings"]}
    assert result.returncode == 1 and findings["manifests"] == "has no lock" and "too early" in findings["packs"], result


def test_a_bucket_without_object_lock_is_refused(site, server, admin, create):
    """A bucket without Object Lock is refused unless the lock is waived."""
    server.create_bucket("plain", locks=False)
    assert "--object-lock none" in admin.fails(*create, server.url("plain", "x"))
    admin.ok(*create, server.url("plain", "x"), "--object-lock", "none")
    admin.ok("backup", "verify", server.url("plain", "x"), *site.identity)
    assert "NoSuchBucket" in admin.fails("backup", "verify", server.url("absent", "x"))


def test_only_the_pruning_role_prunes(site, server, admin, create):
    """Only the pruning role prunes, and the last point stays."""
    url = server.url(BUCKET, "short")
    for _ in range(3):
        admin.ok(*create, url, "--keep", "3s")
    time.sleep(5.5)
    prune = ["backup", "prune", "--repository", url]
    assert "AccessDenied" in Spinectl(site.binaries, server.role("cluster", BUCKET, "short")).fails(*prune)
    pruner = Spinectl(site.binaries, server.role("prune", BUCKET, "short"))
    with check("the recovery role pins, members do not, and only the pruning role unpins"):
        team, pin = Spinectl(site.binaries, server.role("recovery", BUCKET, "short")), ["incident", "--repository", url]
        Spinectl(site.binaries, server.role("cluster", BUCKET, "short")).fails("backup", "pin", *pin, saying="AccessDenied")
        assert [team.json("backup", "pin", *pin)] == team.json("backup", "list", "--repository", url)["pins"]
        team.fails("backup", "unpin", *pin, saying="the role that prunes")
        assert pruner.json(*prune)["manifests"] == 0
        pruner.ok("backup", "unpin", *pin)
        pruner.fails("backup", "unpin", *pin, saying="has no pin")
    assert pruner.json(*prune, "--dry-run")["manifests"] == 2 and len(versions(server, "short/")) == 6
    assert pruner.json(*prune)["kept_point"] == 3 and len(versions(server, "short/")) == 2
    assert pruner.json(*prune)["manifests"] == 0
    pruner.ok("backup", "verify", url, *site.identity)


def test_pruning_keeps_a_manifest_with_a_locked_overlay(server, admin, create):
    """Pruning keeps a manifest that has a locked overlay, and names it."""
    url = server.url(BUCKET, "overlaid")
    for _ in range(3):
        admin.ok(*create, url, "--keep", "3s")
    server.client().put_object(Bucket=BUCKET, Key="overlaid/manifests/000000000002.json", Body=b"junk",
                               ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=time.time() + 600)
    time.sleep(5.5)
    result = admin.ok("backup", "prune", "--repository", url, "-o", "json")
    assert json.loads(result.stdout)["kept_point"] == 2 and "000000000002.json stays" in result.stderr, result


def test_each_source_of_credentials_is_used(site, server, admin, create, request):
    admin.ok(*create, server.url(BUCKET, "readable"))
    role, requests, faults = server.role("recovery", BUCKET, "readable"), [], []
    fields = {"AccessKeyId": role["AWS_ACCESS_KEY_ID"], "SecretAccessKey": role["AWS_SECRET_ACCESS_KEY"],
              "Expiration": "2999-01-01T00:00:00Z"}
    document = json.dumps({**fields, "Token": role["AWS_SESSION_TOKEN"]})
    elements = "".join(f"<{k}>{v}</{k}>" for k, v in {**fields, "SessionToken": role["AWS_SESSION_TOKEN"]}.items())

    class Provider(BaseHTTPRequestHandler):
        def respond(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            requests.append(self.path)
            if faults:
                status, code = faults.pop(0)
                self.send_response(status)
                self.send_header("x-amz-bucket-region", "eu-north-1")
                self.end_headers()
                self.wfile.write(f"<R><Error><Code>{code}</Code><Message>not\nt0ken</Message></Error></R>".encode())
                return
            has_session = self.headers.get("x-aws-ec2-metadata-token") == "session"
            text = {
                "/container": self.headers.get("Authorization") == "t0ken" and document,
                "/latest/api/token": self.command == "PUT" and "session",
                "/latest/meta-data/iam/security-credentials/": has_session and "backup",
                "/latest/meta-data/iam/security-credentials/backup": has_session and document,
                "/sts": "WebIdentityToken=t0ken" in body and "<R><AssumeRoleWithWebIdentityResult><Credentials>"
                        f"{elements}</Credentials></AssumeRoleWithWebIdentityResult></R>"}[self.path] or ""
            self.send_response(200 if text else 403)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

        do_GET = do_PUT = do_POST = respond

        def log_message(self, *_):
            pass

    provider = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    request.addfinalizer(provider.shutdown)
    base, token, profile = f"http://127.0.0.1:{provider.server_port}", site.path("token"), site.path("credentials")
    token.write_text("t0ken\n")
    profile.write_text("\ufeff[other]\r\naws_access_key_id=x\r\n[team]\r\n"
                       + "".join(f"{name.lower()} = {value}\r\n" for name, value in role.items()))
    verify = ["backup", "verify", f"s3://{BUCKET}/readable/"]
    identity = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ROLE_ARN": "r", "AWS_ENDPOINT_URL_STS": f"{base}/sts"}
    for name, variables in {
            "a profile": {"AWS_SHARED_CREDENTIALS_FILE": str(profile), "AWS_PROFILE": "team"},
            "a web identity": identity,
            "the container endpoint": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{base}/container",
                                       "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token)},
            "instance metadata": {"AWS_EC2_METADATA_DISABLED": "false", "AWS_EC2_METADATA_SERVICE_ENDPOINT": base}}.items():
        with check(f"credentials come from {name}, after transient errors"):
            faults[:] = ([(400, "InvalidIdentityToken"), (400, "IDPCommunicationError"), (400, "Throttling")]
                         if variables is identity else [(429, "Busy")])
            Spinectl(site.binaries, {**variables, "AWS_ENDPOINT_URL_S3": server.endpoint}).ok(*verify)
    with check("an instance's credentials are used past their expiry, and are not fetched for every request"):
        document = document.replace("2999", "2020")
        del requests[:]
        Spinectl(site.binaries, {**variables, "AWS_ENDPOINT_URL_S3": server.endpoint}).ok(*verify)
        assert requests.count("/latest/api/token") <= 2, requests
    with check("a denial of STS is final, and keeps its message"):
        faults[:] = [(403, "AccessDenied")]
        Spinectl(site.binaries, {**identity, "AWS_ENDPOINT_URL_S3": server.endpoint}).fails(*verify, saying=r"AccessDenied: not\n********")
    with check("a redirect names the bucket's region"):
        faults[:] = [(301, "PermanentRedirect")] * 10
        Spinectl(site.binaries, {**role, "AWS_ENDPOINT_URL_S3": base}).fails(*verify, saying="set ?region=eu-north-1")
    with check("missing and wrong credentials are named, without the secret"):
        del requests[:]
        isolated = {"AWS_ENDPOINT_URL": server.endpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT": base}
        assert "no AWS credentials" in Spinectl(site.binaries, isolated).fails(*verify) and not requests
        secret = hashlib.sha256(b"wrong").hexdigest()
        text = Spinectl(site.binaries, isolated | server.administrator | {"AWS_SECRET_ACCESS_KEY": secret}).fails(*verify)
        assert "SignatureDoesNotMatch" in text and secret not in text, text


def test_a_profile_assumes_a_role(site, server, admin, create):
    url, config = server.url(BUCKET, "assumed"), site.path("config")
    admin.ok(*create, url)
    role = "role_arn = arn:aws:iam::000000000000:role/reader\n"
    keys = "".join(f"{name.lower()} = {value}\n" for name, value in server.administrator.items())
    profiles = {"own": f"{role}source_profile = own\n{keys}", "other": f"{role}source_profile = own\nexternal_id = a+b\n",
                "brief": f"{role}source_profile = own\nduration_seconds = 1\n", "loop": f"{role}source_profile = loop\n",
                "lost": f"{role}source_profile = absent\n", "bare": role}
    config.write_text("".join(f"[profile {name}]\n{text}" for name, text in profiles.items()))

    def ctl(profile):
        return Spinectl(site.binaries, {"AWS_CONFIG_FILE": str(config), "AWS_PROFILE": profile, "AWS_ENDPOINT_URL_STS": server.endpoint})

    for name in ("own", "other"):
        ctl(name).ok("backup", "verify", url)
    for name, cause in {"brief": "STS did not grant", "loop": "leads back", "lost": "absent was not found", "bare": "needs one of"}.items():
        ctl(name).fails("backup", "verify", url, saying=cause)


def test_objects_are_encrypted_with_a_kms_key(site, server, admin, create):
    url = server.url(BUCKET, "kms")
    admin.fails(*create, f"{url}&kms_key_id=a%0Ab", saying="kms_key_id=KEY")
    admin.ok(*create, f"{url}&kms_key_id=backups")
    heads = [server.client().head_object(Bucket=BUCKET, Key=version["Key"]) for version in versions(server, "kms/")]
    assert [(head["ServerSideEncryption"], head["SSEKMSKeyId"].split(":")[-1]) for head in heads] == [("aws:kms", "backups")] * 2
    admin.ok("backup", "verify", url, *site.identity, "--trusted-before", now())


@pytest.mark.full
def test_the_archive_outlasts_a_restart_of_s3(site, server):
    role = server.role("cluster", BUCKET, "live")
    source = site.cluster(wrap=lambda _: ["env", *(f"{name}={value}" for name, value in role.items())])
    url, team = server.url(BUCKET, "live"), Spinectl(site.binaries, server.role("recovery", BUCKET, "live"))
    with check("the archive outlasts a restart of the S3 server, and its locks cover what depends on them"):
        site.ctl.ok("backup", "enable", *endpoints(source), "--repository", url, "--recipient", site.recipient,
                    "--archive-interval", "1s", "--full-every", "1h", "--keep", "1h")
        wait_archived(site.ctl, source)
        server.stop()
        try:
            client(source).put(b"during", b"the outage")
            processes.wait_until("the alarm", lambda: "alarm" in site.ctl.json("backup", "status", *endpoints(source)), 90, pause=0.5)
        finally:
            server.start()
        wait_archived(site.ctl, source)
        site.ctl.ok("backup", "now", *endpoints(source))
        processes.wait_until("the point", lambda: len(team.json("backup", "list", "--repository", url)["points"]) == 2, 90, pause=0.5)
        team.ok("backup", "audit", "--repository", url)
        assert len(team.json("backup", "list", "--repository", url)["restorable"]) == 1
        with site.restored(url, "--latest", ctl=team) as target:
            assert records(target) == records(source)
