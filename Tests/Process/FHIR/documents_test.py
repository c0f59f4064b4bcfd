"""Content in a document bucket, on MinIO (docs/operations/documents.md). The oracle is the content that was sent."""

import base64
import gzip
import hashlib
import http.client
import json
import os
import random
import signal
import socket
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from FHIR import views
from FHIR.subscriptions_test import Receiver
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import PARTITIONED, log
from Keyspaces.fhir_bases_test import at, expect, served, url
from Keyspaces.support import split, wait_placed
from lib import auth, fhir, processes, s3
from lib.timing import timing
from NHS import people
from NHS.clients import PDS

pytestmark = pytest.mark.first

BUCKET, FAR, MARKER, PDF = "documents", "fhir-far", "urn:spine:content", "application/pdf"
KIB, MIB = 1 << 10, 1 << 20
THRESHOLD, PART = 2 * KIB, 4 * MIB
PATCH = {"Content-Type": "application/json-patch+json"}


def content(size, seed=0):
    return random.Random(f"{size} {seed}").randbytes(size)


def encoded(data):
    return base64.b64encode(data).decode()


def marker(data):
    return {"extension": [{"url": MARKER, "valueString": hashlib.sha256(data).hexdigest()}]}


def letter(name, *contents, patient="ada"):
    return {"resourceType": "DocumentReference", "id": name, "status": "current", "subject": {"reference": f"Patient/{patient}"},
            "content": [{"attachment": {"contentType": PDF, "data": encoded(data), "size": len(data)}} for data in contents]}


def attachments(resource):
    return [entry["attachment"] for entry in resource["content"]]


def read(server, path):
    return fhir.without_server_meta(expect(200, server.get(path)))


def upload(server, name, body, **headers):
    return server.put(f"Binary/{name}", body, **{"Content-Type": PDF, "Prefer": "return=minimal", **headers})


def download(server, name, **headers):
    return server.get(f"Binary/{name}", Accept=PDF, **headers)


def in_chunks(data):
    """A body that is sent without Content-Length."""
    return (data[start:start + 300_001] for start in range(0, len(data), 300_001))


def diagnostics(status, response):
    return expect(status, response)["issue"][0]["diagnostics"]


def objects(minio):
    pages = minio.client().get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    return {entry["Key"] for page in pages for entry in page.get("Contents", []) if "/marks/" not in entry["Key"]}


def give_bucket(ctl, minio, prefix):
    ctl.ok("settings", "set", "document-threshold", "2KiB")
    ctl.ok("settings", "set", "document-bucket", minio.url(BUCKET, prefix))


@pytest.fixture(scope="module")
def minio(module_folder):
    """The servers that start after it have its credentials."""
    if not s3.program():
        pytest.skip("minio is not installed: put it in PATH or in .build/minio/bin")
    started = s3.Server(module_folder / "s3")
    started.create_bucket(BUCKET, locks=False)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in started.role("documents", BUCKET, "live").items():
            patch.setenv(name, value)
        yield started


@pytest.fixture(scope="module")
def receiver():
    with Receiver() as server:
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def site(module_clusters, minio, receiver):
    """A voter, and a storage member that forwards the requests for FAR."""
    made = module_clusters.serving(nodes=1, flags=["--fhir-subscription-hosts", receiver.address])
    # Before the keyspaces, so that no replica moves during a test.
    made.wait_serving([made.add_storage("z1")])
    made.ok("keyspace", "create", FAR, "--replicas", 1)
    made.ok("keyspace", "create", PARTITIONED, "--partitions", 2, "--replicas", 1)
    wait_placed(made, "the placement", lambda counts: sorted(counts.values()) == [1, 2])
    give_bucket(made, minio, "live")
    return made


def reach(site, route):
    if route == "forwarded":
        return at(split(site, FAR)[1][0], FAR)
    server = at(site.nodes[0], PARTITIONED if route == "partitioned" else "fhir")
    served(lambda: server.get("Patient?name=x"))
    return server


@pytest.fixture
def server(site):
    return reach(site, "direct")


@pytest.mark.parametrize("route", ["direct", "forwarded"])
def test_raw_content_and_its_ranges_come_back(site, minio, route):
    server = reach(site, route)
    for size in (0, THRESHOLD, THRESHOLD + 1, MIB, PART, 2 * PART + 7):
        data, before = content(size), objects(minio)
        with check(f"{size} bytes"):
            digest = {"Repr-Digest": f"sha-256=:{encoded(hashlib.sha256(data).digest())}:"}
            assert upload(server, f"r{size}", in_chunks(data) if size in (THRESHOLD, PART) else data, **digest).status == 201
            assert len(objects(minio) - before) == (0 if size <= THRESHOLD else -(-size // PART))
            whole = download(server, f"r{size}")
            assert (whole.status, whole.body == data, whole.headers["content-type"]) == (200, True, PDF)
            head = server.request("HEAD", f"Binary/r{size}", headers={"Accept": PDF})
            assert (head.headers["content-length"], head.headers["accept-ranges"]) == (str(size), "bytes")
        if size not in (THRESHOLD, 2 * PART + 7):
            continue
        edge = min(PART, size - 5)
        for text, first, end in (("0-0", 0, 1), (f"{edge - 1}-{edge}", edge - 1, edge + 1), ("-3", size - 3, size),
                                 (f"{size - 9}-", size - 9, size), (f"{size - 1}-{10 ** 30}", size - 1, size)):
            part = download(server, f"r{size}", Range=f"bytes={text}", **{"If-Range": whole.headers["etag"], "Accept-Encoding": "gzip"})
            assert (part.status, part.headers["content-range"], part.body) == (206, f"bytes {first}-{end - 1}/{size}", data[first:end])
        for validator in (whole.headers["last-modified"], whole.headers["etag"].removeprefix("W/")):
            assert download(server, f"r{size}", Range="bytes=2-3", **{"If-Range": validator}).body == data[2:4]
        beyond = download(server, f"r{size}", Range=f"bytes={size}-")
        assert (beyond.status, beyond.headers["content-range"]) == (416, f"bytes */{size}")
        for headers in ({"Range": "bytes=0-1,5-6"}, *({"Range": "bytes=0-1", "If-Range": old} for old in ('W/"1"', "Mon, 01 Jan 2024 00:00:00 GMT"))):
            assert download(server, f"r{size}", **headers).body == data


def test_the_bucket_and_the_record_are_useless_alone(site, minio, server):
    secret, before = b"Okafor 9990000018 " * 500, objects(minio)
    assert upload(server, "Okafor", secret).status == 201
    (key,) = objects(minio) - before
    stored = minio.client().get_object(Bucket=BUCKET, Key=key)
    body = stored.pop("Body").read()
    assert len(body) == len(secret) + 16 and b"Okafor" not in body and "Okafor" not in f"{key} {stored}"
    value = json.loads(site.ok("--keyspace", "fhir", "get", "Binary/Okafor", "--print-value-only"))
    assert value == {"resourceType": "Binary", "id": "Okafor", "contentType": PDF, "_data": marker(secret)}


@pytest.mark.parametrize("route", ["direct", "partitioned", pytest.param("forwarded", marks=pytest.mark.full)])
def test_a_read_is_whole_and_a_page_has_links(site, route):
    server, (large, small, other) = reach(site, route), (content(50 * KIB), content(THRESHOLD), content(9 * KIB))
    sent = letter("l", large, small, large)
    attachments(sent)[2] |= {"url": "https://example.org/own", "_data": {"id": "kept"}}
    served(lambda: server.put("Patient/ada", {"resourceType": "Patient", "id": "ada"}))
    first = expect(201, server.put("DocumentReference/l", sent))
    version = f"DocumentReference/l/_history/{first['meta']['versionId']}"
    with check("the response, a read and a vread are as without a bucket"):
        assert fhir.without_server_meta(first) == read(server, "DocumentReference/l") == read(server, version) == sent
        assert json.loads(gzip.decompress(server.get(version, **{"Accept-Encoding": "gzip"}).body)) == first
        assert f'<data value="{encoded(large)}"' in server.get(f"{version}?_format=xml").body.decode()
    with check("pages are small, and their links give the content"):
        batch = {"resourceType": "Bundle", "type": "batch", "entry": [{"request": {"method": "GET", "url": version}}]}
        for page in (*(server.get(path) for path in ("DocumentReference?_id=l", "DocumentReference/l/_history", "Patient/ada/$everything")),
                     server.post("", batch)):
            assert len(page.body) < 10 * KIB
            (listed,) = [entry["resource"] for entry in expect(200, page)["entry"] if entry["resource"]["id"] == "l"]
            linked, inline, own = attachments(listed)
            assert (linked["_data"], inline["data"], own["url"]) == (marker(large), encoded(small), "https://example.org/own")
            got = server.get(linked["url"])
            assert (got.body, got.headers["content-type"], got.headers["x-content-type-options"]) == (large, PDF, "nosniff")
    with check("a resource from a page can be written back, or copied"):
        expect(200, server.put("DocumentReference/l", listed))
        expect(201, server.put("DocumentReference/copy", listed | {"id": "copy"}))
        assert read(server, "DocumentReference/copy") == sent | {"id": "copy"}
        expect(200, server.post("DocumentReference/copy/$expunge", None))
        bare = {"contentType": PDF, "_data": marker(large)}
        assert MARKER in diagnostics(422, server.post("DocumentReference", listed | {"content": [{"attachment": bare}]}))
        assert server.get(own["extension"][0]["valueUrl"]).body == large
        assert read(server, "DocumentReference/l") == sent
    with check("a patch keeps, replaces, moves and removes content"):
        def patch(*operations):
            return server.request("PATCH", "DocumentReference/l", list(operations), PATCH)

        expect(200, patch({"op": "replace", "path": "/status", "value": "superseded"}))
        expect(200, server.post("DocumentReference/l/$meta-add", {
            "resourceType": "Parameters", "parameter": [{"name": "meta", "valueMeta": {"tag": [{"code": "t"}]}}]}))
        assert attachments(read(server, "DocumentReference/l")) == attachments(sent)
        expect(200, patch({"op": "test", "path": "/content/0/attachment/data", "value": encoded(large)},
                          {"op": "copy", "from": "/content/0", "path": "/content/1"},
                          {"op": "replace", "path": "/content/0/attachment/data", "value": encoded(other)},
                          {"op": "replace", "path": "/content/0/attachment/size", "value": len(other)},
                          *[{"op": "remove", "path": "/content/2"}] * 2))
        assert read(server, "DocumentReference/l")["content"] == letter("l", other, large)["content"]
    with check("an old version keeps its content until the resource is expunged"):
        expect(200, server.put("DocumentReference/l", letter("l", small)))
        expect(200, server.put("DocumentReference/l", listed))
        assert attachments(read(server, "DocumentReference/l")) == attachments(sent)
        expect(200, server.put("DocumentReference/l", letter("l", small)))
        assert server.get(linked["url"]).body == large
        expect(404, server.get(f"DocumentReference/l/$content?sha256={hashlib.sha256(large).hexdigest()}"))
        expect(400, server.get("DocumentReference/l/$content"))
        expect(200, server.post("DocumentReference/l/$expunge", None))
        assert server.get(linked["url"]).status in (404, 410)


def test_a_transaction_and_a_notification_have_the_content(server, receiver):
    data = content(20 * KIB)
    expect(201, server.put("Subscription/s", {
        "resourceType": "Subscription", "id": "s", "status": "requested", "reason": "test", "criteria": "DocumentReference?_id=told",
        "channel": {"type": "rest-hook", "endpoint": receiver.url, "payload": fhir.MEDIA_TYPE}}))
    resources = [letter("told", data), {"resourceType": "Binary", "id": "told", "contentType": PDF, "data": encoded(data)}]
    expect(200, server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": [
        {"resource": resource, "request": {"method": "PUT", "url": f"{resource['resourceType']}/told"}} for resource in resources]}))
    assert expect(200, server.get("Binary/told/_history"))["entry"][0]["resource"]["_data"] == marker(data)
    assert [read(server, f"{resource['resourceType']}/told") for resource in resources] == resources
    body = eventually("the notification", lambda: receiver.requests)[0][3]
    assert fhir.without_server_meta(json.loads(body)) == resources[0]


@pytest.mark.parametrize("route", ["direct", "forwarded"])
def test_a_refused_or_broken_upload_stores_nothing(site, minio, route):
    server, before = reach(site, route), objects(minio)
    expect(412, upload(server, "never", content(PART + 1), **{"If-Match": 'W/"1"'}))
    for size in (10, 9 * KIB):
        assert "in parts" in diagnostics(400, upload(server, "never", content(size), **{"Content-Range": f"bytes 0-{size - 1}/{MIB}"}))
    assert "base64" in diagnostics(400, server.put("Binary/never", in_chunks(
        b'{"resourceType":"Binary","id":"never","data":"' + b"AAAA" * MIB + b'AA*A"}')))
    digest = f"sha-512=:{encoded(hashlib.sha512(content(PART + 1)).digest())}:"
    for body in (content(10), in_chunks(content(PART + 1, seed=1))):
        assert "Content-Digest" in diagnostics(400, upload(server, "never", body, **{"Content-Digest": digest}))
    eventually("the deletion of the refused parts", lambda: objects(minio) == before)
    for length, status in ((2 * PART, None), (5 << 30, b"413")):
        with socket.create_connection((server.host, server.port), 60) as connection:
            connection.sendall(f"PUT {server.path}/Binary/never HTTP/1.1\r\nHost: localhost\r\nContent-Type: {PDF}\r\n"
                               f"Content-Length: {length}\r\n\r\n".encode() + (b"" if status else content(PART + MIB)))
            if status:
                assert connection.recv(100).split()[1] == status
            else:
                eventually("the first part", lambda: objects(minio) - before)
    eventually("the deletion of the parts", lambda: objects(minio) == before)
    expect(404, server.get("Binary/never"))


def test_damage_and_an_outage_are_errors_that_name_the_resource(site, minio, server):
    data, client, before = content(9 * KIB), minio.client(), objects(minio)
    version = expect(201, server.put("DocumentReference/hurt", letter("hurt", data)))["meta"]["versionId"]
    (key,) = objects(minio) - before
    sealed = client.get_object(Bucket=BUCKET, Key=key)["Body"].read()
    name = f"DocumentReference/hurt/_history/{version}"
    for body, cause in ((bytes([sealed[0] ^ 1]) + sealed[1:], "altered"), (sealed[:-1], "altered"), (None, "missing")):
        client.put_object(Bucket=BUCKET, Key=key, Body=body) if body else client.delete_object(Bucket=BUCKET, Key=key)
        text = diagnostics(500, server.get("DocumentReference/hurt"))
        assert name in text and cause in text
    client.put_object(Bucket=BUCKET, Key=key, Body=sealed)
    assert "a document is damaged" in log(site.nodes[0])
    minio.stop()
    try:
        text = diagnostics(503, server.get("DocumentReference/hurt"))
        assert name in text and str(minio.port) not in text
        assert "Binary/late" in diagnostics(503, upload(server, "late", data))
        assert "/hurt" not in log(site.nodes[0])
        with check("everything else is served, the records of the NHS's services included"):
            expect(200, server.get("DocumentReference?_id=hurt"))
            expect(200, server.request("PATCH", "DocumentReference/hurt", [{"op": "add", "path": "/description", "value": "x"}], PATCH))
            assert upload(server, "small", content(THRESHOLD)).status == 201
            number = people.number()
            for resource in (letter(f"scr-{number}", data),
                             {"resourceType": "Patient", "id": number, "photo": attachments(letter("", data))}):
                path = f"{resource['resourceType']}/{resource['id']}"
                expect(201, server.put(path, resource))
                assert read(server, path) == resource
    finally:
        minio.start()
    assert attachments(read(server, "DocumentReference/hurt"))[0]["data"] == encoded(data)


@pytest.mark.full
def test_a_bucket_that_hangs_holds_up_no_other_request(site, minio, server):
    assert upload(server, "stuck", content(9 * KIB)).status == 201
    processes.suspend(minio.process.pid)
    try:
        expect(503, download(server, "stuck"))
        with ThreadPoolExecutor(3) as pool:
            waiting = [pool.submit(lambda: download(reach(site, "direct"), "stuck")) for _ in range(3)]
            eventually("all but the probe to fail", lambda: sum(future.done() for future in waiting) >= 2)
            expect(200, server.get("Binary/stuck/_history"))
            os.kill(minio.process.pid, signal.SIGCONT)
    finally:
        os.kill(minio.process.pid, signal.SIGCONT)
    assert served(lambda: download(server, "stuck")).body == content(9 * KIB)


def test_the_settings_refuse_what_would_not_work(single, minio):
    for name, value, saying in (("document-bucket", "/tmp/documents", "expected s3://"),
                                ("document-bucket", minio.url(BUCKET, "elsewhere"), "AccessDenied"),
                                ("document-folder", "0" * 32, "the server chooses it"),
                                ("document-threshold", "1KB", "1KiB to 8MiB"), ("document-size-max", "1MiB", "16MiB")):
        single.refuses("settings", "set", name, value, saying=saying)


def test_pds_keeps_a_photo_from_before_the_base_was_its_own(clusters, minio):
    cluster = clusters.serving(nodes=1)
    cluster.ok("keyspace", "create", FAR, "--replicas", 1)
    give_bucket(cluster, minio, "live")
    server, photo = at(cluster.nodes[0], FAR), [{"contentType": "image/png", "data": encoded(content(9 * KIB))}]
    patient, before = people.patient(photo=photo), objects(minio)
    served(lambda: server.get("Patient?name=x"))
    expect(201, server.put(f"Patient/{patient['id']}", patient))
    assert objects(minio) - before
    cluster.ok("settings", "set", "pds-base", FAR)
    pds = PDS(cluster.nodes[0])
    eventually("the new setting", lambda: pds.read(patient["id"]).status == 200)
    pds.update(patient["id"], [{"op": "replace", "path": "/gender", "value": "male"}]).ok()
    damaged = fhir.Server(url(cluster.nodes[0], "personal-demographics/FHIR/R4")).request(
        "PATCH", f"Patient/{patient['id']}", {"patches": []}, PATCH | {"Content-Digest": "sha-256=:AAAA:", "If-Match": 'W/"2"', "X-Request-ID": str(uuid.uuid4())})
    assert damaged.status == 400 and b"Content-Digest" in damaged.body, damaged
    updated = read(server, f"Patient/{patient['id']}")
    assert (updated["gender"], updated["photo"]) == ("male", photo)


def test_content_has_the_scopes_policy_and_audit_of_its_resource(clusters, minio, spinectl, folder):
    cluster = clusters.serving(nodes=1, flags=spinectl.ok("fhir", "keygen", folder / "keys").stdout.split())
    root = cluster.ctl(environment=auth.Users(cluster, cluster.binaries).ctl("root").environment)
    give_bucket(root, minio, "live")
    root.ok("audit", "set", "all", "--keyspace", "fhir")

    def caller(*words):
        token = spinectl.ok("fhir", "token", "--signing-key", folder / "keys/signing-key.pem", "--scope", *words).stdout.strip()
        return fhir.Server(cluster.nodes[0].fhir, token=token)

    system, data = caller("system/*.cruds"), content(9 * KIB)
    for name in ("ada", "ben"):
        served(lambda name=name: system.put(f"Patient/{name}", {"resourceType": "Patient", "id": name}))
    expect(201, system.put("DocumentReference/l", letter("l", data)))
    link = f"DocumentReference/l/$content?sha256={hashlib.sha256(data).hexdigest()}"
    assert caller("patient/*.rs", "--patient", "ada").get(link).body == data
    entries = eventually("the entry", lambda: [entry for entry in root.json("audit", "search", "--patient", "ada") if "$content" in entry["operation"]], pause=1)
    assert "DocumentReference/l" in json.dumps(entries)
    for other in (caller("patient/*.rs", "--patient", "ben"), caller("system/Patient.rs"), caller("system/*.s"), fhir.Server(cluster.nodes[0].fhir)):
        assert other.get(link).status == other.get("DocumentReference/l").status != 200
    with check("a reader who gets a restricted person redacted does not get the photo"):
        label = {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "V"}
        expect(200, system.put("Patient/ben", {
            "resourceType": "Patient", "id": "ben", "meta": {"security": [label]}, "photo": attachments(letter("", data))}))
        reader, photo = caller("system/*.rs"), link.replace("DocumentReference/l", "Patient/ben")
        assert "photo" not in read(reader, "Patient/ben")
        assert [each.get(photo).status for each in (system, reader, caller("user/*.rs"))] == [200, 404, 403]
    with check("a Binary has the label of its securityContext, unless that is a person or the caller may override it"):
        user = caller("user/*.rs")
        for name, context in (("scan", "DocumentReference/l"), ("own", "Patient/ben")):
            expect(201, upload(system, name, data, **{"X-Security-Context": context}))
        assert download(user, "scan").body == data
        expect(200, system.put("DocumentReference/l", letter("l", data) | {"meta": {"security": [label]}}))
        assert [download(each, "scan").status for each in (user, reader, caller("user/*.rs spine/restricted"))] == [403, 200, 200]
        assert views.ids(views.run(user, views.view("Binary"))) == ["own"]
        assert system.request("DELETE", "DocumentReference/l").status == 204
        assert download(user, "scan").status == 403
    with check("without a securityContext, it has the label of a letter that links to it"):
        expect(201, upload(system, "bare", data))
        expect(201, system.put("DocumentReference/k", letter("k", data) | {
            "meta": {"security": [label]}, "content": [{"attachment": {"url": "Binary/bare"}}]}))
        assert [download(each, "bare").status for each in (user, reader)] == [403, 200]
        expect(200, system.request("PATCH", "DocumentReference/k", [{"op": "remove", "path": "/meta/security"}], {"Content-Type": "application/json-patch+json"}))
        assert download(user, "bare").status == 403
        expect(200, served(lambda: system.request("POST", "Binary/bare/$unprotect")))
        assert download(user, "bare").body == data


def test_a_binary_keeps_the_label_of_its_letter(clusters, spinectl, folder):
    cluster = clusters.serving(nodes=1, flags=spinectl.ok("fhir", "keygen", folder / "keys").stdout.split())
    root = cluster.ctl(environment=auth.Users(cluster, cluster.binaries).ctl("root").environment)

    def caller(scope):
        token = spinectl.ok("fhir", "token", "--signing-key", folder / "keys/signing-key.pem", "--scope", scope, "--subject", scope[:4]).stdout.strip()
        return fhir.Server(cluster.nodes[0].fhir, token=token)

    def linking(name):
        return letter(name) | {"content": [{"attachment": {"url": "Binary/scan#page=2"}}]}

    system, user = caller("system/*.cruds"), caller("user/*.rs")
    served(lambda: upload(system, "scan", b"scan"))
    assert download(user, "scan").status == 403
    assert views.ids(views.run(user, views.view("Binary"))) == []
    expect(201, system.put("DocumentReference/open", linking("open")))
    assert download(user, "scan").body == b"scan"
    label = {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}
    expect(201, system.put("DocumentReference/l", linking("l") | {"meta": {"security": [label]}}))
    assert download(user, "scan").status == 403
    assert system.request("DELETE", "DocumentReference/l").status == 204
    assert download(user, "scan").status == 403
    with check("an audited request frees the Binary"):
        expect(200, served(lambda: system.request("POST", "Binary/scan/$unprotect")))
        assert download(user, "scan").body == b"scan"
        eventually("the entry", lambda: any("$unprotect" in entry["operation"] for entry in root.json("audit", "search")), pause=0.5)


@pytest.mark.parametrize("route", ["direct", "partitioned"])
def test_a_view_may_be_in_the_bucket_and_sees_content(site, route):
    server = reach(site, route)
    expect(201, server.put("DocumentReference/viewed", letter("viewed", content(9 * KIB))))

    def view(path):
        return views.view("DocumentReference", views.columns(id="id", value=f"content.attachment.{path}"), where=[{"path": "id = 'viewed'"}])

    for path, value in (("data", encoded(content(9 * KIB))), ("data.length()", 12 * KIB), ("where(data.hasValue()).size", 9 * KIB), ("url", None)):
        assert views.rows(views.run(server, view(path))) == [{"id": "viewed", "value": value}]
    text = json.dumps(view("data.exists()")).encode() + b" " * THRESHOLD
    expect(201, server.put("Library/long", {
        "resourceType": "Library", "id": "long", "url": "urn:long", "status": "active", "type": {"text": "view"},
        "content": [{"contentType": "application/json", "data": encoded(text)}]}))
    for subject in ("Reference=Library/long", "Canonical=urn:long"):
        assert views.rows(server.get(f"$sql-run?subject{subject}", Accept="*/*")) == [{"id": "viewed", "value": True}]
    assert server.request("DELETE", "DocumentReference/viewed").status == 204


def round_trip(spinectl, folder, source, target, types):
    spinectl.ok("fhir", "export", "--url", source, "--type", types, folder / "out")
    spinectl.ok("fhir", "import", "--url", target, folder / "out")


def test_an_export_can_be_imported_without_a_bucket(single, spinectl, folder):
    node = single.nodes[0]
    single.ok("keyspace", "create", "fhir-copy", "--replicas", 1)
    source, target, data = at(node, "fhir"), at(node, "fhir-copy"), content(13 * MIB)
    assert upload(source, "b", data).status == 201
    expect(413, upload(source, "c", bytes(16 * MIB + 1)))
    round_trip(spinectl, folder, url(node, "fhir"), url(node, "fhir-copy"), "Binary")
    assert download(target, "b").body == data


@pytest.mark.full
def test_the_largest_resources_can_be_imported(single, spinectl, folder):
    node = single.nodes[0]
    for base in ("fhir-from", "fhir-to"):
        single.ok("keyspace", "create", base, "--replicas", 1)
    source, data = at(node, "fhir-from"), content(16 * MIB)
    assert served(lambda: upload(source, "b", data)).status == 201
    fits = letter("l", data[:12 * MIB - KIB]) | {"description": ""}
    fits["description"] = "x" * (16 * MIB - len(json.dumps(fits, separators=",:")))
    expect(201, source.put("DocumentReference/l", json.dumps(fits, separators=",:").encode()))
    growth = [{"op": "add", "path": "/language", "value": "en"}]
    assert "Binary" in diagnostics(413, source.request("PATCH", "DocumentReference/l", growth, PATCH))
    round_trip(spinectl, folder, url(node, "fhir-from"), url(node, "fhir-to"), "Binary,DocumentReference")
    assert download(at(node, "fhir-to"), "b").body == data and read(at(node, "fhir-to"), "DocumentReference/l") == fits


def test_an_export_has_the_content_and_can_be_imported(site, spinectl, folder):
    node, data = site.nodes[0], content(17 * MIB)
    source, target = reach(site, "partitioned"), at(node, FAR)
    # As .NET writes JSON, and with the type last.
    binary = {"data": encoded(data), "id": "huge", "contentType": PDF, "meta": {"tag": [{"code": "t"}]}, "resourceType": "Binary"}
    assert expect(201, source.put("Binary/huge", json.dumps(binary).replace("+", "\\u002B").encode()))["_data"] == marker(data)
    with check("content that no request could hold is not examined"):
        assert upload(source, "vast", bytes(33 * MIB)).status == 201
        assert "examine" in diagnostics(422, source.request("PATCH", "Binary/vast", [{"op": "test", "path": "/data", "value": "AAAA"}], PATCH))
        expect(201, source.put("StructureDefinition/filled", {
            "resourceType": "StructureDefinition", "id": "filled", "url": "urn:filled", "name": "Filled", "status": "active", "kind": "resource",
            "abstract": False, "type": "Binary", "derivation": "constraint", "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Binary",
            "differential": {"element": [{"id": "Binary", "path": "Binary", "constraint": [
                {"key": "a", "severity": "error", "human": "filled", "expression": "data.length() > 0"}]}]}}))
        outcome = served(lambda: source.get("Binary/vast/$validate?profile=urn:filled"))
        assert b"could not be checked" in outcome.body and b"is not met" not in outcome.body
        assert json.loads(outcome.body)["issue"][0]["severity"] == "error"
        assert source.request("DELETE", "Binary/vast").status == 204
    expect(201, source.put("DocumentReference/out", letter("out", content(9 * KIB))))
    round_trip(spinectl, folder, url(node, PARTITIONED), url(node, FAR), "Binary,DocumentReference")
    assert read(target, "Binary/huge") == binary and read(target, "DocumentReference/out") == letter("out", content(9 * KIB))


def memory(node, name):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return next(int(line.split()[1]) * KIB for line in status.splitlines() if line.startswith(name))


def stream(address, headers=None):
    """The size and digest of a body, and the seconds that it took without hashing."""
    parts, buffer, digest, count, seconds = urlsplit(address), bytearray(MIB), hashlib.sha256(), 0, 0.0
    connection = http.client.HTTPConnection(parts.netloc, timeout=120)
    start = time.monotonic()
    connection.request("GET", f"{parts.path}?{parts.query}", headers=headers or {})
    response = connection.getresponse()
    assert response.status == 200
    while size := response.readinto(buffer):
        seconds += time.monotonic() - start
        digest.update(memoryview(buffer)[:size])
        count, start = count + size, time.monotonic()
    connection.close()
    return count, digest.digest(), seconds


def send_blocks(server, name, count):
    """Uploads `count` different blocks of 1 MiB, and returns their digest."""
    block, digest = content(MIB - 4), hashlib.sha256()

    def blocks():
        for number in range(count):
            digest.update(piece := number.to_bytes(4) + block)
            yield piece

    assert upload(server, name, blocks(), **{"Content-Length": str(count * MIB)}).status in (200, 201)
    return digest.digest()


@pytest.mark.full
def test_memory_does_not_grow_with_a_document(site):
    server, address = reach(site, "forwarded"), f"{url(split(site, FAR)[1][0], FAR)}/Binary/big"
    send_blocks(server, "big", 1)
    before = [memory(node, "VmRSS") for node in site.nodes]
    for node in site.nodes:
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    for _ in range(2):
        digest = send_blocks(server, "big", 100)
        assert stream(address, {"Accept": PDF})[:2] == (100 * MIB, digest)
    assert stream(address, {"Accept": fhir.MEDIA_TYPE})[0] > 133 * MIB
    growth = [(memory(node, "VmHWM") - start) // MIB for node, start in zip(site.nodes, before, strict=True)]
    print(f"growth in MiB: {growth}")
    assert max(growth) <= 64


@pytest.mark.full
def test_a_gibibyte_comes_back(site, minio, server):
    digest = send_blocks(server, "gibibyte", 1024)
    count, found, seconds = stream(f"{url(site.nodes[0], 'fhir')}/Binary/gibibyte", {"Accept": PDF})
    assert (count, found) == (1 << 30, digest)
    client = minio.client()
    client.put_object(Bucket=BUCKET, Key="own", Body=content(MIB) * 128)
    own = client.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "own"})
    minio_seconds = sum(stream(own)[2] for _ in range(8))
    print(f"MiB/s: {1024 / seconds:.0f}, and {1024 / minio_seconds:.0f} from MinIO")
    timing("a document's download rate over MinIO's", minio_seconds / seconds, ">=", 0.7)
