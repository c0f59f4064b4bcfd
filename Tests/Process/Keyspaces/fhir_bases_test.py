"""A FHIR base for each keyspace named fhir-NAME, served by any member (docs/reference/fhir-bases.md)."""

import base64
import gzip
import hmac
import json
import random
import secrets
import socket
import time

import pytest
from FHIR import views
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery
from Harness.calls import PATIENCE, eventually, failure
from Harness.checks import check
from Keyspaces.support import placements, split, wait_placed
from lib import backups, fhir
from lib.backups import wait_archived
from lib.cluster import HOST
from lib.secured import write_secret
from NHS import eps_client, people

EPS, ERS = "fhir-eps", "fhir-ers"
NAMES = [f"p{number:02}" for number in range(25)]
PROFILE = "https://example.org/StructureDefinition/born"


def url(node, base):
    return f"{node.fhir.rpartition('/')[0]}/{base}"


def at(node, base, token=None):
    return fhir.Server(url(node, base), token=token)


def holder(site, base):
    return split(site, base)[0][0]


def outsider(site, base):
    return split(site, base)[1][0]


def expect(status, response):
    """The parsed body."""
    assert response.status == status, (response.status, response.body[:600])
    return json.loads(response.body) if response.body else None


def served(request):
    """The first response that is not 503, which an election or a new index may cause."""
    return eventually("a response", lambda: (response := request()).status != 503 and response)


def patient(name, family, **more):
    return {"resourceType": "Patient", "id": name, "name": [{"family": family}], **more}


def write(server, name, family, **more):
    response = served(lambda: server.put(f"Patient/{name}", patient(name, family, **more)))
    assert response.status in (200, 201), response
    return response


def family(server, name):
    return expect(200, served(lambda: server.get(f"Patient/{name}")))["name"][0]["family"]


def search(server, query):
    """The ids of all pages, whose URLs must be those of the server's base."""
    base, found = f"http://{server.host}:{server.port}{server.path}/", []
    while query:
        bundle = expect(200, served(lambda query=query: server.get(query, Prefer="handling=strict")))
        assert all(entry["fullUrl"].startswith(base) for entry in bundle.get("entry", [])), bundle
        assert all(link["url"].startswith(base) for link in bundle["link"]), bundle["link"]
        found += [entry["resource"]["id"] for entry in bundle.get("entry", [])]
        query = next((link["url"].removeprefix(base) for link in bundle["link"] if link["relation"] == "next"), None)
    return found


def profile(required):
    return {"resourceType": "StructureDefinition", "id": "born", "url": PROFILE, "name": "Born", "status": "active",
            "kind": "resource", "abstract": False, "type": "Patient", "derivation": "constraint",
            "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Patient",
            "differential": {"element": [{"id": "Patient", "path": "Patient"},
                                         {"id": f"Patient.{required}", "path": f"Patient.{required}", "min": 1}]}}


def claiming(server, **more):
    return served(lambda: server.put("Patient/claims", patient("claims", "Idris", meta={"profile": [PROFILE]}, **more)))


def set_up(sites, flags=()):
    """Three voters with one created keyspace each, and a storage member with none."""
    site = sites(list(flags))
    for name in (EPS, ERS, "notes"):
        site.ok("keyspace", "create", name, "--replicas", 1)
    storage = site.add_storage("z1")
    site.wait_serving([storage])
    wait_placed(site, "the placement")
    for base in ("fhir", EPS, ERS):
        assert write(at(storage, base), "ada", base).headers["location"].startswith(f"{url(storage, base)}/Patient/ada/_history/")
    entries = [{"resource": patient(name, "Okafor"), "request": {"method": "PUT", "url": f"Patient/{name}"}} for name in NAMES]
    expect(200, at(storage, EPS).post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}))
    return site, storage


@pytest.fixture(scope="module")
def shared(module_sites):
    """The cluster and its storage member. Tests leave its patients as they are."""
    return set_up(module_sites, ["--eps-base", EPS, "--pds-base", ERS, "--console-hosts", "spine.example"])


@pytest.fixture
def own(sites):
    return set_up(sites)


@pytest.fixture
def receiver():
    with Receiver() as server:
        yield server
        server.shutdown()


def test_each_base_has_its_own_resources(shared):
    """each base has its own resource under one id, at every member"""
    site, storage = shared
    for node in site.nodes:
        for base in ("fhir", EPS, ERS):
            server = at(node, base)
            assert family(server, "ada") == base and search(server, f"Patient?family:exact={base}") == ["ada"]
            assert expect(200, server.get("metadata"))["implementation"]["url"] == url(node, base)
    assert search(at(storage, ERS), f"Patient?family:exact={EPS}") == []


def test_a_key_for_pseudonyms_is_forwarded_and_never_logged(shared):
    site, storage = shared
    key, masked = secrets.token_hex(32), views.view("Patient", views.columns(id="getPseudonym()"))
    found = views.ids(served(lambda: views.run(at(storage, ERS), masked, patient="Patient/ada", headers={"X-Pseudonym-Key": key})))
    assert found == [hmac.new(bytes.fromhex(key), b"Patient/ada", "sha256").hexdigest()]
    assert not any(key in (node.folder / "log").read_text(errors="replace") for node in site.nodes)


def test_a_forwarded_request_is_checked_and_never_cached(shared):
    server = at(shared[1], ERS)
    assert server.get("Patient/ada").headers["cache-control"] == "no-store"
    refusal = expect(400, server.post("Patient", {"resourceType": "Patient"}, **{"If-None-Exist": "family=Ünal"}))
    assert "If-None-Exist is not valid UTF-8" in refusal["issue"][0]["diagnostics"]


def test_an_unknown_base_is_not_found(shared):
    """a path that names no base is a 404 with an OperationOutcome"""
    site, storage = shared
    for base in ("fhir-none", "fhir-", "fhir-EPS", "fhir-" + "x" * 40, "fhir-eps.1", "notes", "default"):
        for node in (site.founders[0], storage):
            response = at(node, base).get("Patient/ada")
            assert expect(404, response)["resourceType"] == "OperationOutcome" and response.headers["x-request-id"], base


def test_paging_and_history_belong_to_the_base(shared):
    """a transaction, paging and history belong to the base"""
    _, storage = shared
    server = at(storage, EPS)
    assert sorted(search(server, "Patient?family=okafor&_count=10")) == NAMES
    assert sorted(search(server, "Patient/_history?_count=10")) == ["ada", *NAMES]
    assert search(at(storage, "fhir"), "Patient/_history") == search(at(storage, ERS), "Patient") == ["ada"]


@pytest.mark.full
def test_profiles_belong_to_a_base_and_end_with_it(own):
    site, storage = own
    with check("a profile applies in its own base only"):
        expect(201, at(storage, ERS).put("StructureDefinition/born", profile("birthDate")))
        assert b"birthDate" in (response := claiming(at(storage, ERS))).body and response.status == 422, response
        expect(201, claiming(at(storage, ERS), birthDate="1970-01-01"))
        expect(201, claiming(at(storage, "fhir")))
    with check("a deleted base is 404, and a new one of its name has none of its resources or profiles"):
        site.ok("keyspace", "delete", ERS, "--confirm", ERS)
        for node in site.nodes:
            assert b"no FHIR base" in (response := served(lambda node=node: at(node, ERS).get("Patient/ada"))).body, response
        # With three replicas, twice: some member serves both keyspaces.
        site.ok("keyspace", "create", ERS)
        wait_placed(site, "the placement")
        for required, other in (("gender", {"birthDate": "1970-01-01"}), ("birthDate", {"gender": "other"})):
            server = at(storage, ERS)
            assert search(server, "Patient?family=idris") == []
            expect(201, served(lambda server=server, required=required: server.put("StructureDefinition/born", profile(required))))
            write(server, "ada", "Idris")
            for node in site.nodes:
                assert required.encode() in (response := claiming(at(node, ERS), **other)).body and response.status == 422, response
                assert search(at(node, ERS), "Patient?family=idris&_sort=birthdate") == ["ada"]
            site.ok("keyspace", "delete", ERS, "--confirm", ERS)
            site.ok("keyspace", "create", ERS)


@pytest.mark.full
def test_an_imported_base_is_exported_and_served_by_any_replica(own, spinectl):
    site, storage = own
    with check("spinectl exports one base and imports into another"):
        folder = site.folder / "export"
        spinectl.ok("fhir", "export", folder, "--url", url(storage, EPS), "--type", "Patient")
        site.ok("keyspace", "create", "fhir-copy")
        spinectl.ok("fhir", "import", folder, "--url", storage.fhir, "--base", "fhir-copy")
        assert sorted(search(at(storage, "fhir-copy"), "Patient")) == ["ada", *NAMES]
        assert "--base" in spinectl.fails("fhir", "import", folder, "--url", storage.fhir, "--base", "notes")
    with check("an export that starts at one member is read at the others, in its own base only"):
        status = at(storage, "fhir-copy").get("$export", Prefer="respond-async").headers["content-location"]
        status = status.removeprefix(url(storage, "fhir-copy") + "/")
        for node in site.nodes:
            (file,) = expect(200, at(node, "fhir-copy").get(status))["output"]
            response = at(node, "fhir-copy").get(file["url"].removeprefix(url(node, "fhir-copy") + "/"), **{"Accept-Encoding": "gzip"})
            assert len(gzip.decompress(response.body).splitlines()) == 26, node.name
        expect(404, at(storage, EPS).get(status))
    with check("forwarding goes to another replica while one is down"):
        wait_placed(site, "the placement")
        server = at(outsider(site, "fhir-copy"), "fhir-copy")
        for node in split(site, "fhir-copy")[0]:
            site.stop([node])
            write(server, "ada", node.name)
            assert family(server, "ada") == node.name
            site.start([node])
            site.wait_serving([node])
    site.ok("keyspace", "delete", "fhir-copy", "--confirm", "fhir-copy")


def raw(node, head):
    connection = socket.create_connection((HOST, node.fhir_port), PATIENCE)
    connection.sendall(head.encode() + f"\r\nHost: spine.example\r\nContent-Type: {fhir.MEDIA_TYPE}\r\n\r\n".encode())
    return connection


def chunked_write():
    """The start of the head, and the body."""
    body = json.dumps({"resourceType": "Practitioner", "id": "chunked"}).encode()
    return f"PUT /{EPS}/Practitioner/chunked HTTP/1.1\r\nExpect: 100-continue\r\n", body


def test_a_forwarded_response_equals_a_direct_one(shared):
    """a forwarded response has the status, headers and body of a direct one"""
    site, _ = shared
    near, far = at(holder(site, EPS), EPS), at(outsider(site, EPS), EPS)
    common = {"Host": "spine.example", "X-Request-Id": "r1"}
    for method, path, body, headers in (
            ("GET", "Patient/ada", None, {}), ("HEAD", "Patient/ada", None, {}), ("GET", "Patient/none", None, {}),
            ("GET", "Patient/ada?_format=xml", None, {}), ("GET", "metadata", None, {"X-Forwarded-Prefix": "/records"}),
            ("GET", "Patient/ada", None, {"If-None-Match": near.get("Patient/ada").headers["etag"]}),
            ("PUT", "Patient/ada", b"{", {}), ("PUT", "Patient/ada", b"", {}), ("DELETE", "metadata", None, {}),
            ("PUT", "Patient/ada", patient("ada", "x"), {"If-Match": 'W/"1"'}), ("PUT", "Nonsense/a", b"{}" * 100_000, {})):
        direct, forwarded = (served(lambda s=server, r=(method, path, body, common | headers): s.request(*r)) for server in (near, far))
        del direct.headers["date"], forwarded.headers["date"]
        assert direct == forwarded, (method, path, direct.headers, forwarded.headers, forwarded.body[:300])


@pytest.mark.full
def test_large_bodies_are_forwarded(shared):
    """a large body is forwarded both ways, and a client that does not read holds up no other"""
    site, _ = shared
    far = at(outsider(site, EPS), EPS)
    data = base64.b64encode(random.Random(1).randbytes(3 << 20)).decode()
    expect(201, far.put("Binary/scan", {"resourceType": "Binary", "id": "scan", "contentType": "image/png", "data": data}))
    with raw(outsider(site, EPS), f"GET /{EPS}/Binary/scan HTTP/1.1\r\nAccept: {fhir.MEDIA_TYPE}") as stalled:
        assert stalled.recv(12) == b"HTTP/1.1 200"
        assert expect(200, far.get("Binary/scan"))["data"] == data
    expect(204, far.request("DELETE", "Binary/scan"))


def test_continue_chunks_and_the_size_limit_are_forwarded(shared):
    """100 Continue, a chunked body and the size limit work through a forwarding member"""
    site, _ = shared
    put, body = chunked_write()
    with raw(outsider(site, EPS), put + "Transfer-Encoding: chunked") as connection, connection.makefile("rb") as lines:
        assert lines.readline().startswith(b"HTTP/1.1 100") and lines.readline() == b"\r\n"
        connection.sendall(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body))
        assert lines.readline().startswith(b"HTTP/1.1 201")
    with raw(outsider(site, EPS), put + f"Content-Length: {17 << 20}") as connection:
        assert connection.recv(12) == b"HTTP/1.1 413"


def test_a_storage_member_forwards_pds(shared):
    """a storage member forwards PDS, and its index gauge raises no alert"""
    site, storage = shared
    pds = "personal-demographics/FHIR/R4"
    direct, forwarded = (at(node, pds).get("Patient/9990000018") for node in (holder(site, ERS), storage))
    assert (direct.status, direct.body) == (forwarded.status, forwarded.body) and b"Spine-ErrorOrWarningCode" in direct.body, forwarded
    eventually("the gauge", lambda: b"\nspine_fhir_index_ready 1\n" in site.get(f"{storage.client}/metrics", 10))


def test_prescriptions_follow_pds_on_another_member(shared):
    site, storage = shared
    assert holder(site, EPS) is not holder(site, ERS)
    eps, pds, number = eps_client.EPS(storage), at(storage, ERS), people.number()
    person = ("Idris", "Sam", "unknown", "1970-01-01")
    moved, waiting = (eps_client.new(patient=number, nominated=code, person=person) for code in ("FA001", "FA002"))
    write(pds, number, "Idris", extension=[people.pharmacy("FA001")])
    eps.ok(moved.order())
    write(pds, number, "Idris", extension=[people.pharmacy("FA002")])
    assert eps.download("FA002") == [(moved.id, 1)]
    eps.ok(waiting.order())
    write(pds, number, "Idris", deceasedBoolean=True, meta={"security": [{"code": "R"}]})
    for message in (waiting.release("FA002"), eps_client.new(patient=number).order()):
        eps.send(message).error(400, "PATIENT_DECEASED")
    assert eps.download("FA002") == []
    assert "Supply nothing more" in eps.send(moved.dispense("FA002")).text
    eps.ok(moved.claim("FA002"))
    assert "on-hold" in eps.view(waiting.id).ok().text and "FA002" not in eps.view(moved.id).ok().text


def test_the_forwarding_service_is_not_on_the_client_port(shared):
    """the forwarding service is not on the client port"""
    site, storage = shared
    assert failure(site.client(storage).raw("/spine.v1.FHIRForwarding/Exchange", b"", 30).result)[0] == "UNIMPLEMENTED"


@pytest.mark.full
def test_losing_the_serving_member_fails_only_its_base(shared):
    """losing the serving member is 504 for a write in flight, and 503 for the next; other bases serve"""
    site, storage = shared
    far = at(outsider(site, EPS), EPS)
    put, body = chunked_write()
    node = holder(site, EPS)
    with raw(outsider(site, EPS), put + f"Content-Length: {len(body)}") as connection, connection.makefile("rb") as lines:
        assert lines.readline().startswith(b"HTTP/1.1 100") and lines.readline() == b"\r\n"
        site.kill([node])
        connection.sendall(body)
        assert lines.readline().startswith(b"HTTP/1.1 504")
    assert "retry-after" in (response := far.put("Patient/lost", patient("lost", "Idris"))).headers and response.status == 503, response
    assert family(at(storage, "fhir"), "ada") == "fhir"
    site.start([node])
    site.wait_serving([node])
    expect(404, served(lambda: far.get("Patient/lost")))


def moving(site, storage, receiver):
    with check("a Subscription is notified of its own base only"):
        expect(201, served(lambda: subscribe(at(storage, EPS), "hook", receiver, "abara")))
        for base in ("fhir", ERS, EPS):
            write(at(storage, base), f"in-{base}", "Abara")
        wait_for_delivery(receiver, f"in-{EPS}")
        assert receiver.accepted() == [f"in-{EPS}"], receiver.accepted()
    with check("writes, searches and notifications continue while the replica moves to the storage member"):
        wait_placed(site, "the placement")
        old, names = holder(site, EPS), []
        site.ok("member", "drain", old.name)

        def has_moved():
            name = f"m{len(names)}"
            # The outcome of a write may be unknown while the leader changes.
            if at(old, EPS).put(f"Patient/{name}", patient(name, "Moyo")).status in (200, 201):
                names.append(name)
            return names and list(placements(site)[EPS]) == [storage.name]

        eventually("the move", has_moved)
        write(at(old, EPS), "moved", "Abara")
        for node in (old, storage):
            assert set(search(at(node, EPS), "Patient?family=moyo")) >= set(names)
        wait_for_delivery(receiver, "moved")
        site.ok("member", "drain", old.name, "--undo")


def recovery(site, storage, receiver, clusters, spinectl):
    repository, identity = site.folder / "repository", ["--identity", site.folder / "identity.txt"]
    server = at(site.founders[0], EPS)
    site.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity[1]), "--archive-interval", "1s")
    wait_archived(spinectl, site)
    with check("revert writes a new FHIR version in a base on a storage member"):
        assert holder(site, EPS) is storage
        start = backups.now()
        damaged = write(server, "ada", "Ransom").headers["etag"]
        expect(204, server.request("DELETE", "Patient/p00"))
        time.sleep(0.05)
        revert = ["backup", "revert", "--from", start, "--to", backups.now(), *identity]
        wait_archived(spinectl, site)
        assert site.json(*revert, "--plan", site.json(*revert, "--dry-run")["plan"])["restored"] == 2
        assert (family(server, "ada"), family(server, "p00")) == (EPS, "Okafor") and server.get("Patient/ada").headers["etag"] != damaged
        assert search(server, "Patient?family=ransom") == [] and family(at(storage, "fhir"), "ada") == "fhir"
    wait_archived(spinectl, site)
    with check("a drill checks the resources and searches of each base"):
        spinectl.ok("backup", "drill", "run", "--repository", repository, *identity, "--report-dir", site.folder / "report")
        report = json.loads((site.folder / "report" / "report.json").read_text())["content"]
        assert report["passed"] and f"FHIR searches of {EPS}" in str(report), report
    with check("a restored base serves under --fhir-base-url, and notifies only after the release"):
        target = clusters.serving(nodes=1, flags=[*site.flags, "--fhir-base-url", "https://spine.example/a/fhir"])
        spinectl.ok("backup", "restore", repository, *identity, "--latest", *backups.endpoints(target))
        restored = at(target.nodes[0], EPS)
        assert expect(200, served(lambda: restored.get("Patient?family=okafor&_summary=count")))["total"] == 25
        assert write(restored, "restored", "Abara").headers["location"].startswith(f"https://spine.example/a/{EPS}/Patient/")
        time.sleep(2)
        assert "restored" not in receiver.accepted()
        spinectl.ok("backup", "release", *backups.endpoints(target))
        wait_for_delivery(receiver, "restored")
    site.ok("backup", "disable")


@pytest.mark.full
def test_a_base_notifies_through_a_move_and_is_recovered(sites, clusters, spinectl, receiver):
    site, storage = set_up(sites, ["--fhir-subscription-hosts", receiver.address])
    moving(site, storage, receiver)
    recovery(site, storage, receiver, clusters, spinectl)


@pytest.mark.full
def test_rights_tokens_and_audit_entries_belong_to_a_base(own, spinectl, folder):
    site, storage = own
    # An issuer would have refused the set-up's requests, which have no token.
    site.flags += spinectl.ok("fhir", "keygen", folder / "keys").stdout.split()
    assert not site.stop()
    site.serve()
    wait_placed(site, "the restarted replicas")
    old = holder(site, EPS)
    site.ok("member", "drain", old.name)
    wait_placed(site, "the move to the storage member", lambda counts: old.name not in counts and storage.name in counts)
    password = site.folder / "password"
    write_secret(password, secrets.token_hex(12))
    site.ok("role", "add", "dispensing")
    site.ok("role", "grant-permission", "dispensing", "readwrite", "", "--prefix", "--keyspace", EPS)
    for user, roles in (("root", ["root"]), ("pharmacy", ["dispensing", "expunge"])):
        write_secret(site.folder / f"{user}.credentials", f"{user}:{password.read_text().strip()}")
        site.ok("user", "add", user, "--password-file", password)
        for role in roles:
            site.ok("user", "grant-role", user, role)
    site.ok("audit", "set", "off", "--keyspace", ERS)
    far = outsider(site, EPS)
    site.ok("auth", "enable")

    def login(user):
        return ["--credentials", site.folder / f"{user}.credentials"]

    def statuses(token):
        """Of a search in each base, which must be the same at every member."""
        def status(node, base):
            return served(lambda: at(node, base, token).get("Patient?_id=ada")).status

        (found,) = {tuple(status(node, base) for base in ("fhir", EPS, ERS)) for node in site.nodes}
        return found

    pharmacy = site.ok("auth", "token", *login("pharmacy")).strip()
    with check("a user with rights on one base has none on another"):
        eventually("authentication at every member", lambda: all(at(node, "fhir").get("Patient").status == 401 for node in site.nodes))
        assert statuses(None) == (401, 401, 401) and statuses(pharmacy) == (403, 200, 403)
        expect(200, at(far, EPS).get("metadata"))
        expect(403, at(storage, ERS, pharmacy).put("Patient/ada", patient("ada", "Idris")))
        expect(403, at(storage, ERS, pharmacy).post("Patient/ada/$expunge", None))
        expect(200, at(far, EPS, pharmacy).post("Patient/p01/$expunge", None))
    with check("a SMART token is valid for the base in its audience only"):
        issue = ["fhir", "token", "--signing-key", folder / "keys" / "signing-key.pem", "--scope", "system/*.rs"]
        for words, expected in (([], (200, 401, 401)), (["--base", EPS], (401, 200, 401)),
                                (["--audience", f"urn:spine:fhir/{ERS}"], (401, 401, 200))):
            token = spinectl.ok(*issue, *words).stdout.strip()
            assert statuses(token) == statuses(token) == expected, words
    with check("a forwarded request is audited once, with its base, patient and client"):
        server = at(far, EPS, pharmacy)
        write(server, "audited", "Idris")
        found = eventually("the entry", lambda: site.json("audit", "search", "--patient", "audited", *login("root")))
        assert [(e["kind"], e["keyspace"], e["actor"], e["keys"], e["address"]) for e in found] == [
            ("write", EPS, "pharmacy", ["Patient/audited"], "{}:{}".format(*server.connection.sock.getsockname()))], found
        kinds = {entry["kind"] for entry in site.json("audit", "search", "--keyspace", ERS, *login("root"))
                 if entry["operation"].startswith("FHIR") and entry["actor"]}
        assert kinds == {"denied"}, kinds
