"""`spinectl fhir migrate`, and `import` of histories, into bases with referential integrity."""

import base64
import gzip
import itertools
import json
import os
import random
import shutil
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from FHIR.other_servers import SOFT_DELETED, OtherServer, assert_migrated, history
from Harness.checks import check, sized
from lib import fhir, processes, reindexing
from lib.cluster import HOST
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

INTEGRITY = ["--fhir-referential-integrity", "--fhir-subscription-hosts", HOST]
RESTRICTED = {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}
NUMBERS = itertools.count()


class Target:
    def __init__(self, binaries, folder, url, *options, **connection):
        self.ctl, self.folder, self.state = Spinectl(binaries, {"SPINE_FHIR_TOKEN": "of-target"}), folder, folder / "state"
        self.options, self.server = ["--url", url, "-o", "json", *options], fhir.Server(url, **connection)

    def run(self, *words, code=0):
        got = self.ctl.run("fhir", *words, *self.options, code=code, seconds=900)
        return {**json.loads(got.stdout or "{}"), "stderr": got.stderr}

    def migrate(self, *words, code=0):
        return self.run("migrate", "--state", self.state, *words, code=code)

    @contextmanager
    def following(self, *words):
        """Ends with kill -9."""
        command = self.ctl.command("fhir", "migrate", "--state", self.state, "--follow", "--poll", 0.2, *words, *self.options)
        with subprocess.Popen(command) as process:
            try:
                yield process
            finally:
                process.kill()

    def wait_for(self, name, process):
        processes.wait_until(name, lambda: process.poll() is not None or self.server.get(name).status == 200, 900, 0.05)
        assert process.poll() is None

    def cut_over(self, process):
        (self.state / "cutover").touch()
        assert process.wait(900) == 0

    def read(self, name):
        answer = self.server.get(name)
        return json.loads(answer.body) if answer.status == 200 else answer.status

    def file(self, name, lines, encode=str.encode):
        (self.folder / name).write_bytes(encode("".join(json.dumps(line) + "\r\n" for line in lines)))
        return self.folder / name


@pytest.fixture(scope="module")
def single(module_clusters):
    return module_clusters.serving(nodes=1, flags=INTEGRITY)


@pytest.fixture(params=[[], pytest.param(["--partitions", 3], marks=pytest.mark.full)], ids=["plain", "partitioned"])
def target(single, binaries, folder, request):
    number = next(NUMBERS)
    single.ok("keyspace", "create", f"fhir-t{number}", "--replicas", 1, *request.param)
    made = Target(binaries, folder, f"{single.nodes[0].fhir}-t{number}")
    reindexing.wait_complete(made.server, 120)
    return made


def to(name):
    return {"reference": name}


def result(subject, status="final", **more):
    return {"status": status, "code": {"text": "Potassium"}, "subject": to(subject), **more}


def linked(other):
    return {"link": [{"other": to(other), "type": "seealso"}]}


def subscription(endpoint):
    return {"status": "active", "reason": "Results", "criteria": "Observation?status=final",
            "channel": {"type": "rest-hook", "endpoint": f"{endpoint}/hook"}}


def clinic(product):
    source = OtherServer(product)
    first = source.commit({"Patient/ada": {"gender": "female", "meta": RESTRICTED}})
    source.commit({"Patient/a": linked("Patient/b"), "Patient/b": linked("Patient/a")})
    source.commit({"Observation/k": result(f"{source.url}/Patient/ada"), "Observation/gone": result("Patient/a")})
    for year in range(1980, 1991):
        source.commit({"Patient/ada": {"birthDate": str(year)}}, after=0)
    own = f"Observation/k/_history/{source.next_id('Observation/k')}"
    source.commit({"Observation/k": result(first, "entered-in-error"), "Observation/j": result("Patient/ada", hasMember=[to(own)])}, late=5)
    letter = source.commit({"Binary/letter": {"contentType": "text/plain", "data": "b25l", "securityContext": to("Patient/ada")}})
    text = {"status": "generated", "div": f'<div xmlns="http://www.w3.org/1999/xhtml"><a href="{source.url}/{letter}">Letter</a></div>'}
    urls = [f"{source.url}/{letter}", f"{source.url}/Binary/letter", "https://elsewhere.example/Binary/other"]
    source.commit({"DocumentReference/d": {"status": "current", "text": text, "content": [{"attachment": {"url": url}} for url in urls]}}, after=0)
    source.commit({"Binary/letter": {"contentType": "text/plain", "data": "dHdv"}, "Patient/back": {"active": True}})
    source.commit({"Bundle/kept": {"type": "collection", "entry": [{"resource": {"resourceType": "Patient", "id": "inner"}}]}})
    for name in ("Patient/a", "Patient/back", "Patient/b", "Observation/gone"):
        source.commit({name: None})
    source.commit({"Patient/back": {"active": False}})
    return source


@pytest.mark.parametrize("product", ["HAPI", "Microsoft", "Blaze"])
def test_a_server_moves_whole(target, product):
    source = clinic(product)
    (target.folder / "token").write_text("of-source")
    words = ["--from", source.url, "--from-token-file", target.folder / "token", "--page-size", 7]
    got = target.migrate(*words, "--batch-size", 1 if product == "Blaze" else 200)
    assert got["written"] == got["versions"] == len(source.versions)
    assert {token for _, token in source.requests} == {"Bearer of-source"}
    assert target.read("Provenance?target:identifier=Patient/back")["total"] == 1
    shutil.rmtree(target.state)
    assert target.migrate(*words)["written"] == 0
    assert_migrated(source.entries(), source.url, target.server)


def test_export_files_move_in_any_order(target, seed):
    source = clinic("Microsoft")
    lines = source.export()
    random.Random(seed).shuffle(lines)
    wrapped = {"resourceType": "Binary", "contentType": "application/fhir+ndjson",
               "data": base64.b64encode(target.file("inner", lines[2::3]).read_bytes()).decode()}
    files = [target.file("a.ndjson", lines[::3], lambda text: text.replace("\n", "\r\n").encode()), target.file("c.json", [wrapped]),
             target.file("b.ndjson.gz", lines[1::3] + lines[:2], lambda text: gzip.compress(text.encode("utf-8-sig")))]
    for bad, cause in (({"resourceType": "Patient", "id": "x"}, "neither a version"), (source.export()[0] | {"active": True}, "twice"),
                       (source.reply("_history", {"_count": 1}) | {"total": 99}, "missing pages")):
        assert cause in target.migrate(*files, target.file("bad.ndjson", [bad]), code=1)["stderr"]
    assert history(target.server) == []
    assert "--source-alias" in target.migrate(*files, code=1)["stderr"]
    target.migrate(*files, "--source-alias", source.url)
    assert_migrated(source.entries(), source.url, target.server)
    with check("an incremental export's deletion applies once"):
        deleted = target.file("deleted.ndjson", [
            {"resourceType": "Bundle", "type": "transaction", "entry": [{"request": {"method": "DELETE", "url": "Patient/back"}}]}])
        source.commit({"Patient/back": {"active": True}})
        again = target.file("again.ndjson", source.export()[-1:])
        assert [target.migrate(deleted, again)["written"] for _ in range(2)] == [2, 0]
        assert target.read("Patient/back")["active"]


def test_files_that_may_lack_versions_say_so(target):
    lines = [{"resourceType": "Patient", "id": "a", "meta": {"versionId": n, "lastUpdated": f"202{n}-01-01T00:00:00Z"}} for n in "13"]
    said = target.migrate(target.file("gap.ndjson", lines), code=2)["stderr"]
    assert "version numbers are missing" in said and "no deletions" in said


def test_following_finds_late_and_skipped_versions(target):
    source = OtherServer("HAPI")
    source.skipped.add(source.commit({"Patient/p": {"active": True}, "Patient/gone": {"active": True}}))
    source.commit({"Patient/p": {"active": False}})
    with target.following("--from", source.url) as process:
        target.wait_for("Patient/p", process)
        assert "another migration" in target.migrate("--from", source.url, code=1)["stderr"]
        source.commit({"Patient/late": {"active": True}}, late=30)
        target.wait_for("Patient/late", process)
        source.commit({"Patient/later": {"active": True}}, late=3000)
        source.skipped |= {"Patient/unlisted/_history/1", "Patient/gone/_history/2"}
        source.commit({"Patient/unlisted": {"active": True}, "Patient/gone": None})
        target.cut_over(process)
    assert_migrated(source.entries(), source.url, target.server)
    with check("a version that the source changed in place, or erased, is a difference"):
        source.versions[0].content["meta"] = RESTRICTED
        source.versions = [version for version in source.versions if version.name != "Patient/late"]
        got = target.migrate("--from", source.url, code=1)
        assert {notice["file"] for notice in got["notices"]} == {"Patient/p/_history/1", "Patient/late/_history/1"}
        assert target.server.post("Patient/late/$expunge", None).status == 200
        assert target.migrate("--from", source.url, code=1)["differences"] == 1


def test_writes_at_the_target_stay(target):
    source, names = OtherServer("HAPI"), ["Patient/edited", "Patient/deleted", "Patient/taken"]
    source.commit({name: {"gender": "male"} for name in names[:2]})
    target.migrate("--from", source.url)
    target.server.put(names[0], target.read(names[0]) | {"gender": "other"})
    assert "extension" not in target.read(names[0])["meta"]
    target.server.request("DELETE", names[1])
    target.server.put(names[2], {"resourceType": "Patient", "id": "taken", "gender": "other"})
    before = [target.read(name) for name in names]
    source.commit({name: {"gender": "female"} for name in [*names, "Patient/free"]})
    got = target.migrate("--from", source.url, code=1)
    assert got["written"] == 1 and all(f"--overwrite {name}" in got["stderr"] for name in names)
    assert [target.read(name) for name in names] == before
    assert target.migrate("--from", source.url, *(f"--overwrite={name}" for name in names), code=2)["deviations"] == 3
    assert {target.read(name)["gender"] for name in names} == {"female"}


def invalid_past():
    source = OtherServer("Blaze")
    bad = source.commit({"Patient/p": {"birthDate": "01/02/1984"}, "Patient/fine": {"active": True}})
    source.commit({"Observation/o": result(bad, focus=[to("Patient/fine")])})
    source.commit({"Patient/p": {"birthDate": "1984-02-01"}, "Observation/o": result(bad), "Patient/fine": None})
    return source


def test_refused_versions_are_reported_or_saved(target):
    source = invalid_past()
    got = target.migrate("--from", source.url, code=1)
    assert "Patient/p/_history/1: error: not written: the target refused it: HTTP 422: Patient.birthDate" in got["stderr"]
    assert target.migrate("--from", source.url, "--skip-refused", code=2)["deviations"] == 3
    assert json.loads((target.state / "skipped.ndjson").read_text()) == source.versions[0].resource()
    assert target.read("Observation/o")["subject"] == to("Patient/p") and target.read("Patient/fine") == 410
    source.commit({"Patient/p": {"birthDate": "unknown"}})
    assert target.migrate("--from", source.url, "--skip-refused", code=1)["differences"] == 1


@pytest.mark.full
def test_refused_versions_follow_once_validation_only_warns(clusters, binaries, folder):
    source, cluster = invalid_past(), clusters.serving(nodes=1, flags=INTEGRITY)
    target = Target(binaries, folder, cluster.nodes[0].fhir)
    target.migrate("--from", source.url, code=1)
    cluster.extra[cluster.nodes[0].name] += ["--fhir-validation", "warn"]
    cluster.restart(cluster.nodes[0])
    target.migrate("--from", source.url)
    assert_migrated(source.entries(), source.url, target.server)


def test_no_other_host_is_called(target):
    source, other = OtherServer("Microsoft"), OtherServer("Microsoft")
    source.public = other.url
    source.commit({"Subscription/s": subscription(other.url), "Patient/p": {"active": True}})
    source.commit({"Observation/o": result(f"{other.url}/Patient/p")})
    words = ["--from", source.url, "--page-size", 2]
    assert "--source-alias" in target.migrate(*words, code=1)["stderr"]
    words += ["--source-alias", other.url]
    assert "Subscription/s: warning: it is off" in target.migrate(*words)["stderr"]
    assert target.read("Subscription/s")["status"] == "off" and target.read("Observation/o")["subject"] == to("Patient/p")
    assert target.server.put("Subscription/s", target.read("Subscription/s") | {"status": "requested"}).status == 200
    source.commit({"Observation/new": result("Patient/p")})
    assert "--notify" in target.migrate(*words, code=1)["stderr"] and target.read("Observation/new") == 404
    assert other.requests == [] and {token for _, token in source.requests} == {None}
    assert "belongs to the source" in target.migrate("--from", other.url, code=1)["stderr"]


def test_import_gives_the_current_state(target, seed):
    for product in ("HAPI", "Microsoft", "Blaze", "export"):
        source, (kept, gone, back) = OtherServer(product), (f"Patient/{product}{number}" for number in range(3))
        for year in range(1990, 2001):
            born = {"birthDate": str(year)}
            source.commit({kept: born, gone: None if year == 2000 else born, back: None if year == 1999 else born}, after=year % 2)
        source.commit({f"Bundle/{product}": {"type": "transaction", "entry": [{"request": {"method": "DELETE", "url": kept}}]}})
        lines = source.export() if product == "export" else [source.reply("_history", {"_count": 6, "_offset": n}) for n in range(0, 34, 6)]
        random.Random(seed).shuffle(lines)
        got = target.run("import", target.file("a.ndjson", lines[::2]), target.file("b.ndjson", lines[1::2]))
        assert target.read(kept)["birthDate"] == target.read(back)["birthDate"] == "2000" and target.read(gone) in (404, 410)
        assert target.read(f"Bundle/{product}")["type"] == "transaction" and "fhir migrate" in got["stderr"]
    source.commit({"Observation/o": result(f"{kept}/_history/1")})
    assert "links to the source's versions" in target.run("import", target.file("c.ndjson", source.export()[-1:]))["stderr"]


class Writer:
    """Transactions of random updates, deletions, cycles and versioned references."""

    def __init__(self, url, seed):
        self.server, self.random, self.versions = fhir.Server(url), random.Random(seed), []

    def commit(self, writes):
        entries = [{"request": {"method": "PUT" if content else "DELETE", "url": name}} | (
            {"resource": dict(zip(("resourceType", "id"), name.split("/"), strict=True)) | content} if content else {})
            for name, content in writes.items()]
        answer = self.server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries})
        assert answer.status == 200, answer
        return f"{next(iter(writes))}/_history/{json.loads(answer.body)['entry'][0]['response']['etag'][3:-1]}"

    def steps(self, count):
        for _ in range(count):
            one, other = self.random.sample(range(sized(15, 150)), 2)
            self.versions.append(self.commit({
                f"Patient/p{one}": linked(f"Patient/p{other}"), f"Patient/p{other}": linked(f"Patient/p{one}"), f"Observation/o{other}": None,
                f"Observation/o{one}": result(self.random.choice([f"Patient/p{one}", *self.versions]))}))


def migrate_under_writes(clusters, target, seed, steps, fault=lambda: None):
    url = clusters.serving(nodes=1, flags=INTEGRITY).nodes[0].fhir
    writer, stop, words = Writer(url, seed), threading.Event(), ["--from", url, "--batch-size", 8, "--overlap", 1]
    writer.steps(steps)
    writer.commit({"Patient/halfway": {"active": True}})
    writer.steps(steps)

    def write():
        for _ in range(2 * steps):
            writer.steps(1)
            if stop.wait(0.1):
                return

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        with target.following(*words) as process:
            target.wait_for("Patient/halfway", process)
        with target.following(*words) as process:
            for marker in ("Patient/resumed", "Patient/followed"):
                Writer(url, seed).commit({marker: {"active": True}})
                target.wait_for(marker, process)
                fault()
            stop.set()
            writing.result()
            writer.server.close()
            writer.steps(3)
            target.cut_over(process)
    target.server.close()
    assert_migrated(history(fhir.Server(url)), url, target.server)


def test_a_migration_under_writes_survives_a_crash(clusters, target, seed):
    migrate_under_writes(clusters, target, seed, sized(20, 200))


@pytest.mark.full
def test_so_does_one_into_a_secured_cluster_that_loses_a_member(clusters, binaries, folder, spinectl, seed):
    cluster = clusters.serving(SecuredCluster, flags=INTEGRITY)
    spinectl.ok("keyspace", "create", "fhir-new", "--partitions", 3, *cluster.connection)
    cluster.enable_access_control()
    token = spinectl.ok("fhir", "token", "--signing-key", cluster.fhir_key, "--scope", "system/*.cruds",
                        "--audience", "urn:spine:fhir/fhir-new").stdout.strip()
    (folder / "token").write_text(token)
    urls, authority = [f"{node.fhir}-new" for node in cluster.nodes], cluster.certificates / "ca.pem"
    target = Target(binaries, folder, urls[-1], "--url", ",".join(urls), "--cacert", authority, "--token-file", folder / "token",
                    token=token, tls=ssl.create_default_context(cafile=authority))
    reindexing.wait_complete(target.server, 120)
    migrate_under_writes(clusters, target, seed, 30, fault=lambda: cluster.kill(cluster.nodes[:1]))


@pytest.mark.full
@pytest.mark.parametrize(("is_skewed", "recreates"), [(True, False), (False, True), (True, True)])
def test_random_histories_move_whole(target, clusters, binaries, is_skewed, recreates, seed):
    """Every state of the source has referential integrity, but skewed times do not give the order of its commits."""
    if is_skewed and recreates:
        # Nothing then tells whether a link was written before its resource's deletion, or after its return.
        target = Target(binaries, target.folder, clusters.serving(nodes=1).nodes[0].fhir)
    source, draw, links, versions = OtherServer(["HAPI", "Blaze"][seed % 2]), random.Random(seed), {}, {}
    while source.commits < 80:
        usable = [name for name in map("Patient/p{}".format, range(200)) if recreates or name in links or name not in versions]
        names = draw.sample(usable[:12], draw.randint(1, 3))
        changes = {name: None if name in links and draw.random() < 0.4 else draw.choice([*links, *names]) for name in names}
        after = {name: other for name, other in (links | changes).items() if other}
        if set(after.values()) <= after.keys():
            links = after
            for name in filter(changes.get, names):
                versions.setdefault(name, []).append(f"{name}/_history/{source.next_id(name)}")
            source.commit({name: other and linked(draw.choice([other, *versions[other][-2:]])) for name, other in changes.items()},
                          after=draw.randint(not is_skewed, 1), late=draw.choice([0, 0, 3 * is_skewed]))
    target.migrate("--from", source.url, "--batch-size", draw.choice([1, 200]))
    assert_migrated(source.entries(), source.url, target.server)


@pytest.mark.full
def test_memory_is_far_below_the_size_of_the_data(clusters, binaries, folder):
    target, count = Target(binaries, folder, clusters.serving(nodes=1).nodes[0].fhir), sized(10, 4000)
    with (folder / "large.ndjson").open("w") as file:
        for version, number in itertools.product("21", range(count)):
            # A history without any deletion is a deviation.
            marker = {"extension": [SOFT_DELETED]} if (version, number) == ("2", 0) else {}
            print(json.dumps({"resourceType": "Binary", "id": f"b{number}", "meta": {"versionId": version, "lastUpdated": f"202{version}"} | marker,
                              "contentType": "image/png", "data": base64.b64encode(os.urandom(96 << 10)).decode()}), file=file)
    command = target.ctl.command("fhir", "migrate", "--state", target.state, file.name, *target.options)
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert json.load(process.stdout)["written"] == 2 * count
        _, status, usage = os.wait4(process.pid, 0)
    assert status == 0 and usage.ru_maxrss < 500 << 10
