"""The search index in recovery points: when a restore uses it, and that it never changes what a search finds."""

import hashlib
import json
import random
import subprocess

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from Durability.nodes import metric
from Harness.calls import PATIENCE, http
from Harness.checks import check
from Harness.cluster import log
from lib import fhir, prescriptions, processes, reindexing
from lib.backups import wait_archived
from lib.demographics import security
from NHS import eps_client, retention_test
from Recovery.support import content, manifests, moment
from suites.slow_disk import SlowDisk

LONDON = ["--fhir-time-zone", "Europe/London"]
RANK = {"resourceType": "SearchParameter", "id": "rank", "url": "urn:example:rank", "name": "Rank", "status": "active", "code": "rank",
        "description": "Birth order", "base": ["Patient"], "type": "number", "expression": "Patient.multipleBirth.ofType(integer)"}
QUERIES = ["family=okafor", "family=later", "birthdate=1981-06-01", "death-date=2020-06-02"]


def send(cluster, method, path, body=None):
    status, text = http(method, cluster.nodes[0].fhir + path, body, content_type="application/fhir+json")
    assert status in (200, 201, 204), text
    return json.loads(text or "{}")


def write(cluster, numbers, family, base=""):
    """Each Patient is dead, so it also has an identity record, which stays as it is."""
    for n in numbers:
        send(cluster, "PUT", f"{base}/Patient/p{n}", {
            "resourceType": "Patient", "id": f"p{n}", "name": [{"family": family}], "birthDate": f"{1980 + n % 3}-06-01",
            "deceasedDateTime": f"2020-06-01T{22 + n % 2}:30:00Z", "multipleBirthInteger": n % 4})


def searches(cluster, queries=QUERIES, base=""):
    def find(query):
        url = f"{cluster.nodes[0].fhir}{base}/Patient?{query}&_count=200"
        processes.wait_until("the index", lambda: http("GET", url)[0] == 200, PATIENCE)
        return sorted(entry["resource"]["id"] for entry in json.loads(http("GET", url)[1]).get("entry", [])
                      if entry["search"]["mode"] == "match")

    return [find(query) for query in queries]


def wait_indexed(cluster, base=""):
    processes.wait_until("the index", lambda: '"complete"' in json.dumps(send(cluster, "GET", f"{base}/$reindex")), PATIENCE)


def restore(site, repository, *words):
    """The started cluster, and the restore's messages."""
    cluster = site.clusters.new(nodes=1)
    said = site.ctl.ok("backup", "restore", repository, *site.identity, *words, "--data-dir", cluster.nodes[0].data).stderr
    cluster.start()
    cluster.wait_serving()
    return cluster, said


def index_packs(repository):
    return [repository / "packs" / f"{pack['sha256']}.age" for path in manifests(repository)
            for group in content(path)["keyspaces"] for pack in group.get("indexPacks", [])]


def index_bytes(site, repository):
    return b"".join(subprocess.check_output(["sh", "-c", 'age -d -i "$1" "$2" | zstd -d', "sh", site.identity_file, pack])
                    for pack in index_packs(repository))


def forge(site, point, count=-1):
    """Replaces a name in the index of a sealed point, and signs the point again. Entries come before blocks."""
    def pipe(script, argument, data):
        return subprocess.check_output(["sh", "-c", script, "sh", argument], input=data)

    rows = pipe('age -d -i "$1" | zstd -d', site.identity_file, index_packs(point)[0].read_bytes())
    sealed = pipe(f'zstd --stream-size={len(rows)} | age -r "$1"', site.recipient, rows.replace(b"okafor", b"okafos", count))
    manifest, key, name = content(manifests(point)[0]), Ed25519PrivateKey.generate(), hashlib.sha256(sealed).hexdigest()
    (point / "packs" / f"{name}.age").write_bytes(sealed)
    manifest["keyspaces"][1]["indexPacks"][0].update(sha256=name, bytes=len(sealed))
    manifests(point)[0].write_text(json.dumps({
        "content": manifest, "signer": "ed25519:" + key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw).hex(),
        "signature": key.sign(json.dumps(manifest, separators=(",", ":")).encode()).hex()}))


def repaired(cluster):
    """Waits for the verification of a restored index."""
    def progress():
        return {one.pop("name"): next(iter(one.values())) for one in send(cluster, "GET", "/$reindex")["parameter"]}

    processes.wait_until("the verification", lambda: progress()["verified"], PATIENCE)
    return progress()["repaired"]


def filled(site):
    source = site.cluster(flags=LONDON)
    wait_indexed(source)
    write(source, range(12), "Okafor")
    wait_indexed(source)
    return source, site.path("repository")


def test_a_restore_uses_the_entries_of_unchanged_records(site):
    source, live = filled(site)
    source.ok("backup", "enable", "--repository", live, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    write(source, range(10, 14), "Later")
    send(source, "DELETE", "/Patient/p1")
    expected, target = searches(source), ["--to-time", moment()]
    assert all(expected)
    send(source, "PUT", "/SearchParameter/rank", RANK)
    wait_archived(site.ctl, source, PATIENCE)
    source.kill()
    repository = site.path("copy")
    site.ctl.ok("backup", "copy", "--repository", live, "--to", repository)
    with check("the index is in the cluster's time zone, and later writes remove its rows"):
        restored, said = restore(site, repository, *target)
        assert "covers 21 of 27 records" in said and searches(restored) == expected
        assert repaired(restored) == 0
        write(restored, [0], "Other")
        assert searches(restored)[0] == expected[0][1:]
        assert "FHIR indexing started" not in log(restored.nodes[0])
    with check("a later search parameter is indexed for all records"):
        restored, said = restore(site, repository, "--latest")
        assert "derived again" in said and searches(restored, ["rank=3"]) == [["p11", "p3", "p7"]]
    with check("a lost index pack is reported, and prevents no restore"):
        (pack,) = index_packs(repository)
        pack.unlink()
        verified = site.ctl.run("backup", "verify", repository, *site.identity)
        assert verified.returncode == 1 and "still restores" in verified.stdout + verified.stderr
        restored, said = restore(site, repository, *target)
        assert "an index pack cannot be read" in said and searches(restored) == expected
        assert "FHIR indexing started" not in log(restored.nodes[0])
    with check("a repair brings it back"):
        assert site.ctl.json("backup", "repair", "--repository", repository, "--from", live)["packs"] == 1
        site.ctl.ok("backup", "verify", repository, *site.identity)


@pytest.mark.parametrize("online", [False, pytest.param(True, marks=pytest.mark.full)], ids=["offline", "online"])
def test_a_forged_index_is_found_without_a_drill(site, monkeypatch, online):
    def restored():
        if not online:
            return restore(site, point)
        cluster = site.cluster(flags=LONDON)
        return cluster, cluster.ctl().ok("backup", "restore", point, *site.identity).stderr

    def is_reported():
        return "differed from their resources" in cluster.run("doctor", "--output", "json").stdout

    source, point = filled(site)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    expected = searches(source)
    source.kill()
    forge(site, point)
    with check("the sample finds it before the base opens"):
        cluster, said = restored()
        assert "FORGED OR DAMAGED: 12 of 24 entries" in said and repaired(cluster) == 0 and searches(cluster) == expected
        cluster.kill()
    with check("the cluster repairs and reports what the sample has missed"):
        monkeypatch.setenv("SPINE_INDEX_SAMPLE", "0")
        cluster, said = restored()
        assert "covers 24 of 24" in said and repaired(cluster) == 12
        assert searches(cluster, [*QUERIES, "family=okafos"]) == [*expected, []]
        assert send(cluster, "GET", "/Patient?family=okafos&_summary=count")["total"] == 0
        assert "was forged or damaged" in log(cluster.nodes[0])
        processes.wait_until("the finding", is_reported, PATIENCE, 0.2)
    with check("a new pass clears the finding"):
        assert http("POST", f"{cluster.nodes[0].fhir}/$reindex")[0] == 202
        processes.wait_until("the end of the finding", lambda: not is_reported(), PATIENCE, 0.2)


@pytest.mark.full
def test_the_verification_reads_in_bulk(site):
    """The entries take four times the cache, and are not in the order of their keys."""
    count, file, point, source = 4000, site.path("input").with_suffix(".ndjson"), site.path("point"), site.cluster()
    file.write_text("\n".join(json.dumps({
        "resourceType": "Patient", "id": f"p{n}", "identifier": [{"value": f"{n}-{m}-{'x' * 200}"} for m in range(20)]})
        for n in random.Random(1).sample(range(count), count)))
    source.ok("fhir", "load", file, "--base", "fhir-loaded", "--replicas", 1)
    wait_indexed(source, "-loaded")
    source.ok("backup", "create", point, "--recipient", site.recipient)
    source.kill()
    disk = SlowDisk(site.path("disk"), seconds=0)
    restored = site.clusters.new(nodes=1, wrap=disk.wrap, flags=["--cache-bytes", 4 << 20, "--scrub-bytes-per-second", 0])
    site.ctl.ok("backup", "restore", point, *site.identity, "--data-dir", restored.nodes[0].data)
    restored.start()
    restored.wait_serving()
    server = fhir.Server(f"{restored.nodes[0].fhir}-loaded")
    reindexing.wait_verified(server, PATIENCE)
    assert reindexing.progress(server)["repaired"] == 0
    assert 0 < disk.reads < count / 2
    assert metric(restored.nodes[0], "spine_fhir_verified_records_total") >= count


def test_a_clear_text_point_has_the_index(site):
    def packs_of(folder):
        return [folder / "packs" / f"{pack['sha256']}.pack" for group in json.loads((folder / "manifest.json").read_text())["keyspaces"]
                for pack in group.get("indexPacks", [])]

    def restored(folder):
        cluster = site.clusters.new(nodes=1)
        said = site.ctl.ok("backup", "restore", folder, "--data-dir", cluster.nodes[0].data).stderr
        cluster.start()
        cluster.wait_serving()
        assert searches(cluster) == expected
        cluster.stop()
        return cluster.nodes[0].data, said

    source, point = filled(site)
    source.ok("backup", "create", point)
    expected = searches(source)
    site.ctl.ok("backup", "verify", point)
    data, said = restored(point)
    assert "covers 24 of 24" in said
    with check("so has the point of a stopped node"):
        site.ctl.ok("backup", "create", again := site.path("point"), "--data-dir", data)
        assert len(packs_of(again)) == 1
    with check("a damaged index pack is reported, and prevents no restore"):
        (pack,) = packs_of(point)
        pack.write_bytes(pack.read_bytes()[:-1])
        verified = site.ctl.run("backup", "verify", point)
        assert verified.returncode == 1 and "still restores" in verified.stdout + verified.stderr
        assert "an index pack cannot be read" in restored(point)[1]


@pytest.mark.full
def test_partitions_have_the_parameters_of_their_base(site):
    source, point = site.cluster(), site.path("point")
    source.ok("keyspace", "create", "fhir-parts", "--partitions", 4, "--replicas", 1)
    send(source, "PUT", "-parts/SearchParameter/rank", RANK)
    write(source, range(40), "Okafor", "-parts")
    expected = searches(source, [*QUERIES, "rank=3"], "-parts")
    wait_indexed(source, "-parts")
    source.ok("backup", "create", point, "--recipient", site.recipient)
    restored, said = restore(site, point)
    assert said.count("search index covers") == 4, said
    assert len(expected[-1]) == 10 and searches(restored, [*QUERIES, "rank=3"], "-parts") == expected


@pytest.mark.full
def test_a_drill_finds_a_wrong_entry(site):
    def drill(*words):
        result = site.ctl.run("backup", "drill", "run", "--repository", point, *site.identity, "--report-dir", site.path("report"), "-o", "json", *words)
        assert ("covers 24 of 24" in result.stderr) == (result.returncode == 0), result
        return {one["name"]: one["status"] for one in json.loads(result.stdout)["checks"]}["FHIR index"], result.returncode

    source, point = filled(site)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    assert drill() == drill("--first", "default") == ("pass", 0)
    forge(site, point, 1)
    assert drill() == ("fail", 1)


@pytest.mark.full
def test_a_deferred_prescription_is_derived_again(site):
    (source, eps, server), point, code = retention_test.start(site.clusters), site.path("point"), eps_client.pharmacy()
    # An empty base can be searched before its first pass, which would replace the deferral.
    wait_indexed(source)
    broken = eps_client.new(nominated=code)
    eps.ok(broken.order(), eps_client.new(nominated=eps_client.pharmacy()).order())
    server.put({name: value for name, value in server.get(retention_test.task(broken)).items() if name != "output"})
    assert retention_test.failed(eps.ok(prescriptions.nominated_release(code))) == [broken.id]
    wait_indexed(source)
    source.ok("backup", "create", point, "--recipient", site.recipient)
    # The drill's node writes lists of exceptions, which are no difference from the backup.
    site.ctl.ok("backup", "drill", "run", "--repository", point, *site.identity, "--report-dir", site.path("report"))
    queued = f"{code}\0urn:spine:eps:nominated".encode()
    assert queued + b"\0\3" in index_bytes(site, point)
    restored, said = restore(site, point)
    assert "search index covers" in said and repaired(restored) == 0
    wait_indexed(restored)
    restored.ok("backup", "create", again := site.path("point"), "--recipient", site.recipient)
    assert queued in index_bytes(site, again) and queued + b"\0\3" not in index_bytes(site, again)


@pytest.mark.full
def test_pruning_deletes_the_terms_of_an_erased_patient_and_keeps_the_rest(site):
    source, repository = filled(site)
    create = ["backup", "create", repository, "--recipient", site.recipient, "--keep", "1s"]
    write(source, [20], "Erased")
    source.ok(*create)
    (old,) = index_packs(repository)
    assert b"erased" in index_bytes(site, repository)
    send(source, "POST", "/Patient/p20/$expunge")
    source.ok(*create)
    processes.wait_until("the pruning", lambda: site.ctl.ok("backup", "prune", "--repository", repository) and not old.exists(), PATIENCE, 0.5)
    kept = index_bytes(site, repository)
    assert b"okafor" in kept and b"erased" not in kept
    site.ctl.ok("backup", "verify", repository, *site.identity)
    restored, said = restore(site, repository)
    # The erased patient's identity record stays.
    assert "covers 25 of 25" in said and searches(restored) == searches(source)


@pytest.mark.full
@pytest.mark.parametrize("online", [False, True], ids=["offline", "online"])
def test_an_erasure_after_the_point_is_kept_or_held(site, online):
    def restored_to(*target):
        if not online:
            return restore(site, repository, *target)
        cluster = site.cluster(flags=LONDON)
        return cluster, cluster.ctl().ok("backup", "restore", repository, *site.identity, *target).stderr

    def count(cluster, family):
        """Reads only the index, so it would show a posting without a record."""
        return send(cluster, "GET", f"/Patient?family={family}&_summary=count")["total"]

    source, repository = filled(site)
    write(source, [20, 21], "Erased")
    write(source, [22], "Hidden")
    source.ok("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")
    wait_archived(site.ctl, source, PATIENCE)
    queries = ["family=erased", "family=hidden", *QUERIES]
    before, clean = searches(source, queries), moment()
    wait_archived(site.ctl, source, PATIENCE)
    for number in (20, 21):
        send(source, "POST", f"/Patient/p{number}/$expunge")
    write(source, [21], "Later")
    send(source, "PUT", "/Patient/p22", send(source, "GET", "/Patient/p22") | {"meta": security("V")})
    after = searches(source, queries)
    wait_archived(site.ctl, source, PATIENCE)
    source.kill()
    assert b"erased" in index_bytes(site, repository)
    with check("after the erasure its terms are gone, also where the id was used again"):
        restored, said = restored_to("--latest")
        assert "covers 26 of 29" in said and searches(restored, queries) == after
        assert (after[0], count(restored, "erased"), count(restored, "later")) == ([], 0, 1)
        restored.ok("backup", "create", again := site.path("point"), "--recipient", site.recipient)
        exported = index_bytes(site, again)
        assert b"later" in exported and b"erased" not in exported
        restored.kill()
    with check("before it, holds keep the erased and the restricted patients out of searches"):
        restored, said = restored_to("--to-time", clean)
        held = [[key for key in found if key not in ("p20", "p21", "p22")] for found in before]
        assert "covers 30 of 37" in said and searches(restored, queries) == held
        assert count(restored, "erased") == count(restored, "hidden") == 0
    with check("a point of the held base keeps the holds, and clearing them shows the whole index"):
        restored.ok("backup", "create", repository := site.path("point"), "--recipient", site.recipient)
        restored.kill()
        restored, said = restored_to()
        assert "covers 37 of 37" in said and searches(restored, queries) == held
        restored.ok("backup", "holds", "clear", "--all")
        assert searches(restored, queries) == before
    with check("a repeated erasure removes the restored terms"):
        send(restored, "POST", "/Patient/p20/$expunge")
        assert (searches(restored, queries)[0], count(restored, "erased")) == (["p21"], 1)
