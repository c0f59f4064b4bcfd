"""Faults of backups, security, space and FHIR that one member is enough for, each followed through the runbook."""

import http.client
import http.server
import json
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import grpc
import pytest
from Compatibility.releases import RELEASES
from Compatibility.stored_data_test import unpack
from Durability.disks import small_disk
from Harness.calls import eventually
from lib import documents, etcd, fhir, processes, s3
from lib.backups import endpoints, make_identity, wait_archived
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from Monitoring.monitoring import PATIENCE, renew_peer_certificate, sample
from Monitoring.on_call import USERS
from NHS import eps_client
from suites.slow_disk import SlowDisk

MIB = 1 << 20


@contextmanager
def failing_service():
    """An HTTP server that responds with 503 until its `body` is set."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if server.body else 503)
            self.send_header("Content-Length", str(len(server.body)))
            self.end_headers()
            self.wfile.write(server.body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.body, server.url = b"", f"http://127.0.0.1:{server.server_port}/"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def backups_and_security(on_call):
    cluster = on_call.clusters.new(SecuredCluster, tls=False, nodes=1)
    with failing_service() as issuer, failing_service() as hook:
        cluster.flags[cluster.flags.index("--fhir-jwks") + 1] = issuer.url
        cluster.flags += ["--fhir-subscription-hosts", f"127.0.0.1:{hook.server_port}"]
        with on_call.watching(cluster):
            cluster.enable_access_control(USERS, two_person=False)
            on_call.prometheus.wait_cleared("SpineAuthenticationOff")
            on_call.ctl("auth", "disable")
            on_call.follow("SpineAuthenticationOff", "AuthDisable", user="auditor")

            repository = cluster.folder / "repository"
            settings = {"REPOSITORY": str(repository), "RECIPIENT": make_identity(cluster.folder / "identity")}
            on_call.follow("SpineBackupsNotEnabled", r"(?s)disabled.*backups +enabled", user="recovery", variables=settings)
            on_call.ctl("backup", "enable", "--repository", repository, "--recipient", settings["RECIPIENT"],
                        "--full-every", "5s", "--archive-interval", "1s")
            wait_archived(cluster.ctl("root"), cluster)
            repository.rename(cluster.folder / "unmounted")
            repository.touch()

            guesser = Spinectl(on_call.binaries, {"SPINE_USER": "operator", "SPINE_PASSWORD": "outdated"})
            on_call.follow("SpineLoginFailures", "login-failed", user="auditor",
                           meanwhile=lambda: guesser.run("status", *endpoints(cluster)))
            tokens_and_subscriptions(on_call, cluster, issuer, hook)
            overrides(on_call, cluster)

            def mount():
                repository.unlink()
                (cluster.folder / "unmounted").rename(repository)

            for alert in ("SpineBackupFailing", "SpineAuditCopyFailing", "SpineArchiveLagging"):
                on_call.follow(alert, "(?i)not a directory")
            on_call.follow("SpineBackupOld", "last point", user="backup", repair=mount)
            for alert in ("SpineBackupFailing", "SpineAuditCopyFailing", "SpineArchiveLagging", "SpineBackupOld"):
                on_call.prometheus.wait_cleared(alert)


def tokens_and_subscriptions(on_call, cluster, issuer, hook):
    node = cluster.nodes[0]
    server = fhir.Server(node.fhir, token=cluster.fhir_token())
    on_call.follow("SpineTokenKeysExpiring", 'failing{issuer="default"} 1')
    on_call.follow("SpineTokenIssuerUnavailable", '"keys"', meanwhile=lambda: server.get("Patient/a"),
                   repair=lambda: setattr(issuer, "body", cluster.fhir_key.with_name("jwks.json").read_bytes()),
                   variables={"JWKS_URL": issuer.url})
    processes.wait_until("the keys", lambda: server.get("Patient/a").status == 404, PATIENCE, pause=0.5)

    created = server.post("Subscription", {"resourceType": "Subscription", "status": "requested", "reason": "New patients",
                                           "criteria": "Patient", "channel": {"type": "rest-hook", "endpoint": hook.url}})
    assert created.status == 201, created.body
    assert server.post("Patient", {"resourceType": "Patient"}).status == 201
    processes.wait_until("status error", lambda: b"503" in server.get("Subscription?status=error").body, PATIENCE, pause=0.5)
    on_call.follow("SpineFHIRSubscriptionFailing", "responded with status 503")
    hook.body = b"ok"
    on_call.prometheus.wait_cleared("SpineFHIRSubscriptionFailing")
    assert sample(cluster, node, 'spine_fhir_notifications_total{result="failed"}') >= 5
    assert sample(cluster, node, 'spine_fhir_notifications_total{result="delivered"}') == 1


def overrides(on_call, cluster):
    url = cluster.nodes[0].fhir
    label = {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}
    fhir.Server(url, token=cluster.fhir_token()).put("Patient/r", {"resourceType": "Patient", "id": "r", "meta": {"security": [label]}})
    paramedic = fhir.Server(url, token=cluster.fhir_token("user/*.rs spine/emergency", "paramedic"))
    assert paramedic.request("GET", "Patient/r", None, {"X-Emergency-Reason": "unconscious"}).status == 200
    on_call.follow("SpineEmergencyAccess", "unconscious", user="auditor")
    on_call.follow("SpineRecordPolicyOverridden", "paramedic", user="auditor")


def certificates(on_call):
    with on_call.watching(on_call.clusters.new(SecuredCluster, nodes=1)) as cluster:
        def renew():
            renew_peer_certificate(cluster, "n1", 730)
            on_call.prometheus.wait_cleared("SpineCertificateExpiring")

        renew_peer_certificate(cluster, "n1", 2)
        year = time.gmtime(time.time() + 730 * 86400).tm_year
        on_call.follow("SpineCertificateExpiring", f'use="peer"}} .* {year}', repair=renew, use="peer")


def document_bucket(on_call):
    if not s3.program():
        pytest.skip("minio is not installed: put it in PATH or in .build/minio/bin")
    minio, identity = s3.Server(on_call.folder / "s3"), on_call.folder / "identity.txt"
    minio.create_bucket("documents", locks=False)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in minio.role("documents", "documents", "live").items():
            patch.setenv(name, value)
        with on_call.watching(on_call.clusters.new(nodes=1, flags=["--corrupt-check-time", "2s"])) as cluster:
            cluster.ok("settings", "set", "document-bucket", minio.url("documents", "live"))
            documents.Library().put(fhir.Server(cluster.nodes[0].fhir), "Binary/scan")
            status = cluster.json("backup", "enable", "--repository", on_call.folder / "repository", "--recipient", make_identity(identity))
            wait_archived(Spinectl(on_call.binaries), cluster)
            documents.ruin(minio, "documents")
            on_call.follow("SpineDocumentsDamaged", "repaired 1 document", variables={"IDENTITY": str(identity), "SIGNER": status["signer"]})
            minio.stop()
            on_call.follow("SpineDocumentCheckFailing", "0 missing", repair=minio.start)
    minio.stop()


def lost_primary(on_call):
    repository, identity = on_call.folder / "repository", on_call.folder / "identity.txt"
    primary = on_call.clusters.serving(nodes=1)
    status = primary.json("backup", "enable", "--repository", repository, "--recipient", make_identity(identity))
    wait_archived(Spinectl(on_call.binaries), primary)
    primary.kill()
    following = ["standby", "follow", repository, "--copy", on_call.folder / "copy", "--identity", identity, "--signer", status["signer"], "--once"]
    with on_call.watching(on_call.clusters.new(nodes=1)) as standby:
        standby.ok(*following)
        repository.rename(on_call.folder / "lost")
        standby.run(*following, code=1)
        on_call.follow("SpineStandbyFailing", "the follower has failed")
        processes.wait_until("a lag of five minutes", lambda: on_call.prometheus.alerts("SpineStandbyLagging"), 360, pause=1)
        on_call.follow("SpineStandbyLagging", "applied through .* behind")


def prescriptions(on_call):
    with on_call.watching(on_call.clusters.new(nodes=1)) as cluster:
        eps_client.ready(cluster)
        node, prescription = cluster.nodes[0], eps_client.new(nominated=eps_client.pharmacy())
        path, patient = f"Patient/{prescription.patient}", eps_client.patient_of(prescription)
        assert fhir.Server(node.fhir).put(path, patient).status == 201
        eps_client.EPS(node).ok(prescription.order())
        del patient["extension"]
        assert fhir.Server(node.fhir).put(path, patient).status == 200
        on_call.follow("SpinePrescriptionExceptions", "nomination-removed", kind="stranded")

    with on_call.watching(on_call.clusters.new(nodes=1, flags=["--eps-base", "fhir-missing"])) as cluster:
        node = cluster.nodes[0]
        processes.wait_until("the start", lambda: has_metadata(node), PATIENCE, pause=0.5)
        assert fhir.Server(node.fhir).put(path, patient).status == 201
        assert fhir.Server(node.fhir).put(path, patient | {"deceasedBoolean": True}).status == 200
        on_call.follow("SpinePrescriptionExceptionsStale", "fhir-missing")


def quota_and_upgrade(on_call):
    level, quota = ["--max-cluster-level", "5"], ["--quota-backend-bytes", str(8 * MIB)]
    cluster = on_call.clusters.new(nodes=1, flags=level + quota)
    with on_call.watching(cluster):
        node = cluster.nodes[0]

        def restart(flags):
            cluster.stop()
            cluster.flags = flags
            cluster.start()
            processes.wait_until("the start", lambda: has_metadata(node), PATIENCE, pause=0.5)

        assert fhir.Server(node.fhir).post("Patient", {"resourceType": "Patient"}).status == 201
        client = etcd.Client(node.endpoint)

        def fill():
            with suppress(etcd.grpc.RpcError):
                client.put(os.urandom(8), os.urandom(MIB // 2))

        on_call.follow("SpineQuotaFilling", "(?s)BYTES.*KEEPS", meanwhile=fill)
        processes.wait_until("NOSPACE", lambda: fill() or on_call.prometheus.alerts("SpineNoSpace"), PATIENCE, pause=0.3)
        on_call.follow("SpineUpgradeUnfinished", "cluster level 6", repair=lambda: restart(quota))
        on_call.follow("SpineNoSpace", "NOSPACE", repair=lambda: restart([]))
        for alert in ("SpineNoSpace", "SpineUpgradeUnfinished"):
            on_call.prometheus.wait_cleared(alert)


def unbuilt_index(on_call):
    """Release 0.1.0 stored no index. An alarm that was raised while no FHIR was served keeps it from being written."""
    cluster = on_call.clusters.new(nodes=1)
    node = cluster.nodes[0]
    unpack(RELEASES["0.1.0"].folder / "data-directory.tar.xz", node.folder)
    cluster.changed[node.name]["--listen-fhir-urls"] = ""
    cluster.start()
    eventually("a leader", lambda: cluster.run("get", "k").returncode == 0)
    cluster.client(node).call("Alarm", {"action": 1, "alarm": 1}, PATIENCE)
    cluster.stop()
    cluster.changed[node.name].clear()
    with on_call.watching(cluster, is_healthy=False):
        on_call.follow("SpineFHIRIndexNotReady", r'"searchable",\s*"valueBoolean":\s*false')
        cluster.ok("alarm", "disarm")
        on_call.prometheus.wait_cleared("SpineFHIRIndexNotReady")


def has_metadata(node):
    try:
        return fhir.Server(node.fhir).get("metadata").status == 200
    except OSError:
        return False


def full_disk(on_call):
    with small_disk(on_call.folder / "disk", 300 * MIB, may_stay_busy=False) as disk:
        cluster = on_call.clusters.new(nodes=1, data_root=lambda _: disk,
                                       flags=["--disk-reserve-bytes", str(16 * MIB), "--log-bytes-kept", str(8 * MIB)])
        with on_call.watching(cluster):
            assert not on_call.prometheus.alerts("SpineDiskFilling")
            with open(disk / "other", "wb") as file:
                os.posix_fallocate(file.fileno(), 0, int(sample(cluster, cluster.nodes[0], "spine_disk_free_bytes")) - 20 * MIB)
            on_call.follow("SpineDiskFilling", r"9\d%")
            (disk / "other").unlink()
            on_call.prometheus.wait_cleared("SpineDiskFilling")


def slow_reads(on_call):
    disk = SlowDisk(on_call.folder, seconds=0)
    cluster = on_call.clusters.new(nodes=1, wrap=disk.wrap, flags=["--read-threads", 1, "--scrub-bytes-per-second", 0])
    with on_call.watching(cluster):
        # Each value has a block to itself, and is read once.
        keys, calls, client = [b"%04d" % number for number in range(1000)], [], cluster.connect()
        for key in keys:
            client.put(key, os.urandom(20_000))
        cluster.restart(cluster.nodes[0])
        client = cluster.connect()
        disk.delay(0.3)

        def queue_reads():
            while len(calls) > 4:
                with suppress(grpc.RpcError):
                    calls.pop(0).result()
            calls.extend(client.begin("Range", {"key": keys.pop()}, PATIENCE) for _ in range(3))

        def is_diagnosed():
            with ThreadPoolExecutor(1) as pool:
                doctor = pool.submit(cluster.run, "doctor")
                while not doctor.done():
                    queue_reads()
            return "reads on n1 waited for a thread" in doctor.result().stdout

        on_call.follow("SpinePoolSaturated", r'saturated_seconds_total{pool="read"} [1-9]', meanwhile=queue_reads, pool="read")
        processes.wait_until("doctor's finding", is_diagnosed, PATIENCE)


def fhir_clients(on_call):
    # With 256 open files the FHIR port takes about 12 connections.
    cluster = on_call.clusters.new(nodes=1, flags=["--fhir-validation", "off"],
                                   wrap=lambda _: ["prlimit", "--nofile=256"])
    with on_call.watching(cluster):
        node = cluster.nodes[0]
        server = fhir.Server(node.fhir)

        def upload_slowly():
            def parts():
                yield b'{"resourceType":'
                time.sleep(3)
                yield b'"Patient"}'
            assert server.post("Patient", parts()).status == 201

        on_call.follow("SpineFHIRSlow", "in_flight", meanwhile=upload_slowly, interaction="create")
        abort_export(on_call, node, server)

        idle = [fhir.Server(node.fhir) for _ in range(int(sample(cluster, node, 'spine_connections_limit{listener="fhir"}')))]
        for client in idle:
            with suppress(OSError):
                client.get("Patient/a")
        on_call.follow("SpineOverloaded", r'spine_connections{listener="fhir"} \d\d')


def abort_export(on_call, node, server):
    """Erases an export's history while a client has stopped reading a file that is larger than the socket buffers."""
    for _ in range(12):
        assert server.post("Binary", {"resourceType": "Binary", "contentType": "text/plain", "data": "A" * MIB}).status == 201
    status = server.get("$export?_type=Binary", Prefer="respond-async").headers["content-location"]
    url = json.loads(server.get(status.removeprefix(f"{node.fhir}/")).body)["output"][0]["url"]
    download = http.client.HTTPConnection("127.0.0.1", node.fhir_port, timeout=PATIENCE)
    download.connect()
    download.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    download.request("GET", url[url.index("/fhir/"):])
    response = download.getresponse()
    assert response.status == 200
    for _ in range(3):
        assert server.post("Patient", {"resourceType": "Patient"}).status == 201
    on_call.ctl("retention", "set", "--keyspace", "fhir", "--revisions", 1, "--erase-history")
    on_call.ctl("retention", "hold", "release", "fhir-export", "--keyspace", "fhir")
    processes.wait_until("the erasure", lambda: server.get(status.removeprefix(f"{node.fhir}/")).status == 410, PATIENCE, pause=0.5)
    with suppress(OSError, http.client.HTTPException):
        response.read()
    on_call.follow("SpineFHIRExportsFailing", "revision")
