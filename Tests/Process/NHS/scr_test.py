"""The Summary Care Record on a plain and a partitioned base (docs/reference/scr.md)."""

import copy
import functools
import json
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random
from urllib.parse import urlsplit

import pytest
from Harness import ROOT
from Harness.checks import check
from Harness.cluster import BASES, LONG_BASES, PARTITIONED
from lib import backups, processes, reindexing, summaries
from lib.fhir import Server
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from lib.summaries import NHS_NUMBER, id_of
from NHS import descriptions, harness, scr_client, scr_model
from NHS import people as p
from NHS.clients import FHIR, new_id
from NHS.harness import together
from NHS.scr_client import SCR

READER, WRITER, APPLICATION = "spine/scr.reader", "spine/scr.writer", "spine/scr.application"
needs_published = pytest.mark.skipif(bool(descriptions.UNAVAILABLE), reason=descriptions.UNAVAILABLE or "")


@pytest.fixture(scope="module", autouse=True)
def conforming_responses():
    """Replaces conftest.py's: scr_client.py checks each response as it arrives."""


def wait_ready(cluster):
    harness.wait_indexed(cluster)
    for node in cluster.nodes:
        processes.wait_until("the SCR", lambda node=node: SCR(node).latest(p.number()).status == 200, 60, 0.1)
    return cluster


def start(clusters, base, nodes=1):
    return wait_ready(clusters.serving(nodes=nodes, flags=["--scr-base", base]).use_base(base))


@pytest.fixture(scope="module", params=BASES)
def node(request, module_clusters):
    return start(module_clusters, request.param).nodes[0]


@pytest.fixture
def scr(node):
    return SCR(node)


def published(name):
    return descriptions.example(f"scr/components/examples/{name}.json")


def label(response):
    return response.ok().json["entry"][0]["resource"]["securityLabel"][0]["coding"][0]["code"]


def changed(message, path, value):
    """A copy with the value at a path such as `entry/0/resource`. None removes it."""
    *parents, last = [int(name) if name.isdigit() else name for name in path.split("/")]
    parent = functools.reduce(lambda part, name: part[name], parents, result := copy.deepcopy(message))
    if value is None:
        del parent[last]
    else:
        parent[last] = value
    return result


def history(node, path):
    server = Server(node.fhir)
    try:
        return scr_model.versions(server, path)
    finally:
        server.close()


def alerts(fhir, number):
    return [entry["resource"] for entry in fhir.get(f"AuditEvent?agent:identifier={NHS_NUMBER}%7C{number}").get("entry", [])]


@needs_published
def test_the_published_examples(scr, fhir):
    number, upload = "9000000009", published("UploadScrBundle")
    with check("the upload is not valid FHIR, and is accepted and returned as it was sent"):
        assert fhir.request("POST", "Bundle", upload).status in (400, 422)
        scr.send("POST", summaries.SET_PERMISSION, published("SetPermission")).ok(201)
        scr.upload(upload).ok(201)
        read, example = scr.read(number, id_of(upload)).ok().json, published("GetScrBundle")
        assert read == upload | {"type": "searchset", "total": len(upload["entry"])} and read.keys() == example.keys()
    with check("the latest summary's ID is given as in the example"):
        found, example = scr.latest(number).ok().json, published("DocumentReferenceBundle")
        ours, theirs = found["entry"][0]["resource"], example["entry"][0]["resource"]
        assert found.keys() == example.keys() and ours.keys() == theirs.keys()
        assert {name for name in ours if ours[name] != theirs[name]} == {"id", "masterIdentifier", "subject", "content"}
        assert found["entry"][1]["resource"] | {"id": None} == example["entry"][1]["resource"] | {"id": None}
    with check("the example of a read can be uploaded in its turn"):
        second = changed(published("GetScrBundle") | {"type": "document"}, "entry/0/resource/identifier/value", new_id())
        scr.upload(changed(second, "entry/0/resource/relatesTo/0/targetIdentifier/value", id_of(upload))).ok(201)
        assert scr.read(number, id_of(second)).ok().json["entry"][1:] == second["entry"][1:]
    with check("the alert is stored"):
        scr.alert(published("AuditEvent")).ok(201)
        stored, = alerts(fhir, number)
        assert stored | {"id": "example", "meta": None} == published("AuditEvent") | {"meta": None}
    with check("the base holds only valid FHIR"):
        resources = [entry["resource"] for entry in fhir.get("_history?_count=1000")["entry"] if "resource" in entry]
        assert {each["resourceType"] for each in resources} == {"DocumentReference", "Consent", "AuditEvent"}
        for resource in resources:
            outcome = json.loads(fhir.request("POST", f"{resource['resourceType']}/$validate", resource).body)
            assert not [issue for issue in outcome["issue"] if issue["severity"] in ("error", "fatal")], outcome
    with check("the schemas reject doctored responses"):
        assert scr_client.violations("GET", "/Bundle", 200, changed(read, "timestamp", None))
        assert scr_client.violations("GET", "/DocumentReference", 200, changed(found, "entry/0/resource/securityLabel", None))


def test_an_upload_replaces_the_latest_summary(scr):
    number = p.number()
    with check("a patient without a summary gives empty results"):
        assert scr.latest_id(number) is None and scr.read(number, new_id()).ok().json["entry"] == []
    first = scr.add(number)
    with check("the DocumentReference's URL leads to the summary"):
        url = urlsplit(scr.latest(number).json["entry"][0]["resource"]["content"][0]["attachment"]["url"])
        assert id_of(scr.send("GET", f"{url.path}?{url.query}").ok().json) == first
    with check("an upload must name the latest summary, in either case"):
        scr.upload(summaries.upload(number)).error(400, "does not replace it")
        scr.upload(summaries.upload(number, other := new_id())).error(400, f"{other} is not the patient's latest")
        second = scr.add(number, first.lower())
        scr.upload(summaries.upload(number, first)).error(400, "is not the patient's latest")
        assert scr.latest_id(number) == second == id_of(scr.read(number, second.lower()).ok().json)
    with check("an out-of-date UUID reads no entries"):
        assert scr.read(number, first).ok().json["total"] == 0
    with check("a UUID is used once"):
        for used in (first, second.lower()):
            scr.upload(summaries.upload(number, second, used)).error(400, f"Duplicate event with eventId {used}")


def test_a_summary_is_returned_faithfully(scr):
    """decimals, emoji and the order of members survive, at the size limit too"""
    number = p.number()
    bundle = summaries.upload(number, sections={"Notes": "👩🏽‍⚕️ <b> & é" + "x" * 250_000})
    bundle["entry"][1]["resource"]["dose"] = "DECIMAL"

    def text(value):
        return json.dumps(value, ensure_ascii=False, separators=(",", ":")).replace('"DECIMAL"', "1.50")

    scr.upload(text(bundle).encode()).ok(201)
    assert text(bundle["entry"]) in scr.read(number, id_of(bundle)).ok().text
    scr.upload(summaries.upload(number, id_of(bundle), sections={"Notes": "x" * (256 << 10)})).error(413, "262144")


def test_the_permission_governs_uploads_and_reads(scr):
    number = p.number()
    with check("an opt-out before the first upload"):
        scr.permit(number, "No").ok(201)
        scr.upload(summaries.upload(number)).error(403, "consent")
        scr.latest(number).error(403, "consent")
    with check("Yes means Ask, as does no setting"):
        scr.permit(number, "Yes").ok(201)
        first = scr.add(number)
        scr.add(other := p.number())
        assert label(scr.latest(number)) == label(scr.latest(other)) == "Ask"
    with check("an opt-out shows in the label and closes the summary, even after an alert"):
        scr.permit(number, "No").ok(201)
        scr.alert(summaries.alert(number)).ok(201)
        assert label(scr.latest(number)) == "No"
        scr.read(number, first).error(403, "consent")
        scr.upload(summaries.upload(number, first)).error(403, "consent")
    with check("opting in again opens it"):
        scr.permit(number, "Ask").ok(201)
        assert id_of(scr.read(number, first).ok().json) == first


def test_one_of_concurrent_uploads_wins(scr, node):
    """a patient's first upload too, whatever it names"""
    for names_another in (False, True):
        number, latest = p.number(), None
        for count in (1, 2):
            bundles = [summaries.upload(number, latest or (new_id() if names_another else None)) for _ in range(6)]
            responses = together([functools.partial(scr.upload, bundle) for bundle in bundles])
            latest, = [id_of(bundle) for bundle, response in zip(bundles, responses, strict=True) if response.status == 201]
            assert all(response.status == 201 or response.error(400, "latest UUID") for response in responses)
            assert scr.latest_id(number) == latest and len(history(node, f"DocumentReference/scr-{number}")) == count


@pytest.mark.parametrize("is_first", [True, False])
def test_a_withdrawal_that_races_an_upload_has_one_outcome(scr, node, is_first):
    """the upload commits before the withdrawal, or not at all"""
    for _ in range(6):
        number = p.number()
        bundle = summaries.upload(number, None if is_first else scr.add(number))
        upload, withdrawal = together([functools.partial(scr.upload, bundle), functools.partial(scr.permit, number, "No")])
        withdrawal.ok(201)
        consent = history(node, f"Consent/scr-{number}")[-1]
        stored = [each for each in history(node, f"DocumentReference/scr-{number}") if each["masterIdentifier"]["value"] == id_of(bundle)]
        assert consent["provision"]["type"] == "deny" and upload.status == (201 if stored else 403), upload
        assert all(int(each["meta"]["versionId"]) < int(consent["meta"]["versionId"]) for each in stored)


def test_a_retry_gets_the_same_response(scr, node, fhir):
    number = p.number()
    bundle, event = summaries.upload(number), summaries.alert(number)
    uploading, permitting, alerting = ({"X-Request-ID": new_id(), "X-Correlation-ID": "c"} for _ in range(3))
    calls = [lambda: scr.upload(bundle, uploading), lambda: scr.permit(number, "Ask", permitting), lambda: scr.alert(event, alerting)]
    with check("copies of a request that arrive at once"):
        texts = [{response.ok(201).text for response in together([call] * 5)} for call in calls]
    with check("a late copy undoes neither a newer summary nor a withdrawal"):
        second = scr.add(number, id_of(bundle))
        scr.permit(number, "No").ok(201)
        assert [{call().ok(201).text} for call in calls] == texts
        assert scr.latest_id(number) == second and label(scr.latest(number)) == "No"
        assert len(history(node, f"DocumentReference/scr-{number}")) == 2 and len(alerts(fhir, number)) == 1
    with check("the IDs are mirrored, and one request ID cannot serve two requests"):
        headers = scr.permit(number, "No", permitting).error(400, "X-Request-ID").headers
        assert (headers["x-request-id"], headers["x-correlation-id"]) == (permitting["X-Request-ID"], "c")
    with check("without a request ID, a repeated upload is a duplicate"):
        bundle = summaries.upload(p.number())
        scr.upload(bundle, {"X-Request-ID": None}).ok(201)
        scr.upload(bundle, {"X-Request-ID": None}).error(400, "Duplicate")


def test_a_summary_is_never_served_for_another_patient(scr, fhir):
    ada, ben = p.number(), p.number()
    hers, his = scr.add(ada), scr.add(ben)
    with check("another patient's UUID reads nothing and replaces nothing, and may be used again"):
        assert scr.read(ben, hers).ok().json["entry"] == []
        scr.upload(summaries.upload(ben, hers)).error(400, "not the patient's latest")
        scr.upload(summaries.upload(ben, his, hers)).ok(201)
        assert ada not in scr.read(ben, hers).ok().text
    with check("a summary that was copied at /fhir is refused until it is deleted"):
        copied = fhir.get(f"DocumentReference/scr-{ben}") | {"content": fhir.get(f"DocumentReference/scr-{ada}")["content"]}
        fhir.put(copied)
        assert ada not in scr.read(ben, hers).error(500, f"DocumentReference/scr-{ben} was changed").text
        fhir.request("DELETE", f"DocumentReference/scr-{ben}")
        assert scr.latest_id(ben) is None and scr.add(ben)
    with check("a resource that took a patient's id at /fhir is refused"):
        for kind in ("DocumentReference", "Consent"):
            fhir.put(fhir.get(f"{kind}/scr-{ada}") | {"id": f"scr-{(number := p.number())}"})
            scr.latest(number).error(500, "not about this patient")
            scr.upload(summaries.upload(number)).error(500, f"{kind}/scr-{number}")
    with check("a Consent that was ended at /fhir counts as an opt-out"):
        fhir.put(fhir.get(f"Consent/scr-{ada}") | {"status": "inactive"})
        scr.read(ada, hers).error(403, "consent")


def test_consent_in_another_partition_is_never_ignored(scr, node, fhir):
    if node.base != PARTITIONED:
        pytest.skip("needs partitions")
    scr.permit(other := p.number(), "Ask").ok(201)
    for number in (p.number() for _ in range(6)):
        fhir.put(fhir.get(f"Consent/scr-{other}") | {"id": f"scr-{number}"})
        fhir.request("DELETE", f"Consent/scr-{number}")
        scr.permit(number, "No").ok(201)
        assert scr.upload(summaries.upload(number)).status == 403
        scr.permit(number, "Ask").ok(201)
        scr.upload(summaries.upload(number)).ok(201)


def test_alerts_follow_the_table_of_reasons(scr, fhir):
    number = p.number()
    refused = {(kind, reason) for kind in "12" for reason in "123456"
               if (response := scr.alert(summaries.alert(number, kind, reason))).status != 201 and response.error(400, "subtype")}
    assert refused == {("1", "5"), ("2", "4"), ("2", "6")} and len(alerts(fhir, number)) == 9


def test_errors_match_the_descriptions(scr):
    # FHIRServerTests/NHS/Rules has every rule.
    for path in (summaries.UPLOAD, summaries.SET_PERMISSION, summaries.ALERT):
        scr.send("POST", path, b"{").error(400, "not JSON")
        scr.send("POST", path, b"{}", {"Content-Type": "text/plain"}).error(415, "Content-Type")
    scr.latest("INVALID").error(400, "INVALID")
    scr.read(p.number(), "INVALID ID").error(400, "UUID")


def test_the_example_in_the_manual(node):
    script = (ROOT / "docs/reference/scr.md").read_text().split("```")[1].removeprefix("sh")
    script = script.replace("http://127.0.0.1:2381", node.fhir.rpartition("/")[0]).replace("curl ", "curl -sS --noproxy '*' -w '\\n' ")
    printed = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=60, check=True).stdout
    uploaded, latest, read = map(json.loads, printed.splitlines())
    assert uploaded["issue"][0]["severity"] == "information" and summaries.latest_id(latest) == id_of(read), printed


@pytest.mark.full
def test_it_needs_its_base(clusters):
    cause = "fhir-missing"
    scr = SCR(clusters.serving(nodes=1, flags=["--scr-base", cause]).nodes[0])
    scr.latest(p.number()).error(503, cause)
    scr.upload(summaries.upload(p.number())).error(503, cause)


def test_access_and_audit(clusters):
    cluster = clusters.serving(SecuredCluster, tls=False, nodes=1)
    harness.wait_indexed(cluster, cluster.fhir_token())
    node, number = cluster.nodes[0], p.number()
    Spinectl(cluster.binaries).ok("role", "add", WRITER, *cluster.connection)
    cluster.enable_access_control({"surgery": [WRITER]}, limits=False, two_person=False)
    surgery = SCR(node, cluster.login("surgery"))

    def responses(token):
        scr, latest = SCR(node, token), surgery.latest_id(number)
        return [scr.latest(number), scr.read(number, latest), scr.upload(summaries.upload(number, latest)),
                scr.permit(number, "Ask"), scr.alert(summaries.alert(number))]

    surgery.add(number)
    with check("each role allows its operations, and other credentials none"):
        expected = {WRITER: [200, 200, 201, 201, 201], READER: [200, 200, 403, 403, 201], APPLICATION: [200, 200, 201, 403, 403],
                    "system/*.cruds spine/pds.worker": [401] * 5}
        for scope, statuses in expected.items():
            found = responses(cluster.fhir_token(scope, scope.rpartition(".")[2]))
            assert [response.status for response in found] == statuses, (scope, found)
            assert all(response.status < 400 or response.error(response.status, WRITER) for response in found)
        for token in (None, cluster.login("root")):
            assert [response.status for response in responses(token)] == [401] * 5
    with check("the roles allow nothing at /fhir"):
        assert FHIR(node, cluster.fhir_token(WRITER)).request("GET", f"DocumentReference/scr-{number}").status == 403
    with check("one caller's request IDs mean nothing to another"):
        headers = {"X-Request-ID": new_id()}
        surgery.permit(number, "Ask", headers).ok(201)
        SCR(node, cluster.fhir_token(WRITER, "other")).permit(number, "No", headers).ok(201)
    with check("every disclosure, write and refusal for lack of consent is audited under the NHS number"):
        refused = SCR(node, cluster.fhir_token(WRITER, "refused"))
        for _ in range(2):
            SCR(node, cluster.fhir_token(WRITER, "repeated")).permit(number, "No", headers).ok(201)
        refused.read(number, new_id()).error(403, "consent")
        refused.upload(summaries.upload(number)).error(403, "consent")

        def audited(actor, *options):
            return cluster.ctl("root").ok("audit", "search", "--actor", f"jwt:{actor}", "--patient", number, *options,
                                          *cluster.connection).stdout

        # A member stores its entries in order, a moment after the responses.
        processes.wait_until("the last entry", lambda: "FHIR/scr-upload" in audited("refused", "--kind", "denied"), 30, 0.2)
        assert "FHIR/scr-read" in audited("refused", "--kind", "denied")
        assert audited("repeated").count("FHIR/scr-set-permission") == 2
        entries = audited("writer")
        assert all(f"FHIR/scr-{name}" in entries for name in ("latest", "read", "upload", "set-permission", "alert")), entries
        assert f"DocumentReference/scr-{number}" in audited("reader", "--output", "json").replace("\\/", "/")


@pytest.mark.parametrize("base", LONG_BASES)
def test_the_history_fits_the_model_through_a_failover(clusters, seed, base):
    """six clients upload and set permissions at all nodes, while a leader is killed"""
    cluster, stop = start(clusters, base, nodes=3), threading.Event()

    def call(request):
        def attempt():
            try:
                response = request(SCR(Random().choice(cluster.nodes)))
            except OSError:
                return None
            return response.status not in (503, 504) and response

        return processes.wait_until("a definite response", attempt, 90, pause=0.1)

    def run(chance):
        while not stop.is_set():
            model.step(chance)

    def wait_for_uploads():
        def accepted():
            return list(model.statuses.values()).count(201)

        wanted = accepted() + 8
        processes.wait_until("uploads", lambda: accepted() >= wanted or any(client.done() for client in clients), 120)

    model = scr_model.Model([p.number() for _ in range(3)], call)
    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(run, Random(f"{seed} {index}")) for index in range(6)]
        try:
            wait_for_uploads()
            # Each partition has a leader of its own.
            for leader in cluster.nodes if base == PARTITIONED else [cluster.leader(base)]:
                cluster.serve()
                cluster.kill([leader])
                wait_for_uploads()
        finally:
            stop.set()
        for client in clients:
            client.result()
    survivor = next(node for node in cluster.nodes if node is not leader)
    stored = functools.cache(functools.partial(history, survivor))
    assert not model.problems(stored)
    with check("the model notices a lost upload"):
        assert model.problems(lambda path: stored(path)[1:] if path.startswith("DocumentReference") else stored(path))


@pytest.mark.full
@pytest.mark.parametrize("base", LONG_BASES)
def test_revert_and_restore(clusters, spinectl, folder, base):
    cluster = start(clusters, base)
    scr, repository, identity = SCR(cluster.nodes[0]), folder / "repository", ["--identity", folder / "identity.txt"]
    cluster.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(identity[1]), "--archive-interval", "1s")
    known, new, withdrawn, opted_out = (p.number() for _ in range(4))
    genuine, headers = summaries.upload(known), {"X-Request-ID": new_id()}
    scr.upload(genuine, headers).ok(201)
    before = scr.add(withdrawn)
    scr.permit(opted_out, "No").ok(201)
    backups.wait_archived(spinectl, cluster)
    began = backups.now()
    forged = scr.add(known, id_of(genuine))
    scr.add(new)
    scr.add(withdrawn, before)
    scr.permit(opted_out, "Ask").ok(201)
    scr.add(opted_out)
    time.sleep(0.05)
    period = ["backup", "revert", "--from", began, "--to", backups.now(), "--keyspace", base, *identity]
    scr.permit(withdrawn, "No").ok(201)
    backups.wait_archived(spinectl, cluster)

    def check_state(scr, cluster):
        # No exclusion names the undone writes as forged, so their patients are marked.
        assert all("out of date" in response.ok().text for response in (scr.latest(known), scr.read(known, id_of(genuine))))
        cluster.ok("backup", "holds", "clear", "--marks", "--all")
        assert scr.read(known, id_of(genuine)).ok().json["entry"] == genuine["entry"]
        assert scr.read(known, forged).ok().json["total"] == 0 and scr.latest_id(new) is None
        assert scr.latest_id(withdrawn) == before and label(scr.latest(withdrawn)) == "No"
        scr.latest(opted_out).error(403, "consent")
        scr.upload(summaries.upload(known, forged)).error(400, "not the patient's latest")
        scr.upload(genuine, headers).ok(201)
        scr.add(known, id_of(genuine))
        scr.add(new)

    cluster.json(*period, "--plan", cluster.json(*period, "--dry-run")["plan"])
    backups.wait_archived(spinectl, cluster)
    reverted = backups.now()
    with check("a revert undoes forged uploads and permissions, and keeps a later withdrawal"):
        check_state(scr, cluster)
    with check("a restored cluster has the summaries, permissions and receipts"):
        backups.wait_archived(spinectl, cluster)
        target = clusters.serving(nodes=1, flags=["--scr-base", base])
        spinectl.ok("backup", "restore", repository, *identity, "--to-time", reverted, *backups.endpoints(target))
        restored = SCR(target.nodes[0])
        processes.wait_until("the base", lambda: restored.latest(known).status == 200, 60, 0.2)
        check_state(restored, target)


@pytest.mark.full
def test_summaries_move_into_a_partitioned_base(clusters):
    cluster = start(clusters, "fhir")
    node, headers = cluster.nodes[0], {"X-Request-ID": new_id()}
    bundles = {number: summaries.upload(number) for number in (p.number() for _ in range(8))}
    for bundle in bundles.values():
        SCR(node).upload(bundle, headers).ok(201)
    cluster.ok("keyspace", "partition", "fhir", "--into", PARTITIONED, "--partitions", 4, "--replicas", 1)
    cluster.changed[node.name]["--scr-base"] = node.base = PARTITIONED
    cluster.restart(node)
    reindexing.wait_complete(Server(node.fhir), 60)
    scr = SCR(node)
    for number, bundle in bundles.items():
        scr.upload(bundle, headers).ok(201)
        second = scr.add(number, id_of(bundle))
        scr.upload(summaries.upload(number, second, id_of(bundle))).error(400, "Duplicate")
        scr.permit(number, "No").ok(201)
        scr.upload(summaries.upload(number, second)).error(403, "consent")
