"""Writes the fixtures of stored_data_test.py with the binaries of a release.

    /usr/bin/python3 Tests/Process/Compatibility/make_fixtures.py --bin DIR VERSION

DIR holds `spined` and `spinectl` of that release. The fixtures stand for data that users already have:
regenerate them to add content, never to make a failing test pass. All patients are invented.
"""

import argparse
import io
import json
import lzma
import os
import shutil
import sys
import tarfile
import time
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[3] / name) for name in ("Cluster", "Tests/Process")]
from Compatibility.care_writer import FLAGS, CareWriter
from Compatibility.notice_writer import NoticeWriter
from Compatibility.releases import RELEASES, Release
from Compatibility.safeguard_writer import SafeguardWriter, leave_in_doubt, starts_in_doubt
from Compatibility.service_writer import USERS, ServiceWriter
from Compatibility.stored_data import SECONDS, Json, read_contents, session_write
from Compatibility.stored_notices import BUCKET, document_bucket
from Compatibility.stored_safeguards import (
    BANK,
    continue_safeguards,
    read_bank,
    read_left_out,
    read_recovery,
    read_safeguards,
)
from Compatibility.stored_services import ctl_json, read_audit_log, read_services, restore_offline
from lib import auth, backups, documents, fhir, processes, records, recovery
from lib.cluster import LocalCluster, Node
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

YEAR_SECONDS = 365 * 86400
# By the cluster level of the release.
WRITERS = {2: ServiceWriter, 3: CareWriter, 4: SafeguardWriter, 5: NoticeWriter}


class Writer:
    """Writes to one node and lists what it wrote in `plan`."""

    def __init__(self, node: Node, token: str | None = None) -> None:
        self.node, self.token = node, token
        self.plan: Json = {"keys": [], "resources": [], "versions": [], "session writes": []}
        self.connect()

    def connect(self) -> None:
        self.kv = auth.connect(self.node.endpoint, self.token)
        self.clinical = auth.connect(self.node.endpoint, self.token, "fhir")
        self.server = fhir.Server(self.node.fhir, token=self.token)

    def note(self, kind: str, name: str) -> None:
        if name not in self.plan[kind]:
            self.plan[kind].append(name)

    def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        self.note("keys", key.decode("latin-1"))
        return int(self.kv.put(key, value, SECONDS, lease=lease)["header"]["revision"])

    def write(self, *writes: Json) -> int:
        for write in writes:
            self.note("keys", write["key"].decode("latin-1"))
        response = self.kv.write(writes, timeout=SECONDS)
        assert not response["conflict"], response
        return int(response["revision"])

    def grant(self, lease: int, seconds: int) -> None:
        self.kv.call("LeaseGrant", {"ID": lease, "TTL": seconds}, SECONDS)

    def compact(self, revision: int) -> None:
        self.kv.call("Compact", {"revision": revision, "physical": 1}, SECONDS)
        self.plan["compacted"] = revision

    def write_in_session(self) -> None:
        session = self.kv.open_session(86400, SECONDS)["session"]
        sequence = len(self.plan["session writes"]) + 1
        self.note("keys", "record/once")
        self.plan["session writes"].append(
            {"session": session, "sequence": sequence, "response": session_write(self.kv, session, sequence)})

    def change(self, method: str, path: str, body: Json | bytes | None = None) -> None:
        response = self.server.request(method, path, body)
        assert response.status < 300, response
        self.note("resources", path)
        # From level 5 the server also writes to this keyspace, so its revision may have risen since.
        version = response.headers.get("etag", "").strip('W/"') or revision_of(self.clinical)
        self.note("versions", f"{path}/_history/{version}")

    def patient(self, name: str, number: str, family: str, born: str, gender: str) -> None:
        self.change("PUT", f"Patient/{name}", {
            "resourceType": "Patient", "id": name, "name": [{"family": family}], "birthDate": born, "gender": gender,
            "identifier": [{"system": "https://fhir.nhs.uk/Id/nhs-number", "value": number}]})


def revision_of(client: records.Client) -> int:
    return int(client.get(b"x", SECONDS)["header"]["revision"])


def person(key: bytes, number: bytes, born: bytes, ward: bytes) -> Json:
    return dict(records.put(key, b'{"ward":"%s"}' % ward, [(b"nhs", number), (b"born", born), (b"ward", ward)],
                            content_type=b"application/json"))


def write_flushed(writer: Writer) -> None:
    """The writes that end up in RocksDB's table files."""
    writer.put(b"versions", b"compacted away")
    writer.put(b"gone", b"deleted before the compaction")
    writer.kv.delete(b"gone", SECONDS)
    writer.compact(writer.put(b"versions", b"second"))
    writer.put(b"empty", b"")
    writer.put(b"versions", b"third")
    for key in (b"\0", b"bin\0", b"bin\0\xff", b"\xff\xff"):
        writer.put(key, key + b"\x80\0")
    writer.put(b"recreated", b"first life")
    writer.kv.delete(b"recreated", SECONDS)
    for lease in (0x1001, 0x1002):
        writer.grant(lease, 10 * YEAR_SECONDS)
        writer.put(b"leased/%x" % lease, b"attached", lease)
    # The checksum is the example in records.proto.
    writer.write(records.put(b"p1", b"hello", [(b"born", b"1980"), (b"nhs", b"999")], content_type=b"text/plain",
                             checksum=0xC5B6952D))
    writer.plan["held"] = writer.write(
        person(b"record/a", b"9990000018", b"1975", b"east"), person(b"record/b", b"9990000026", b"1985", b"west"),
        records.put(b"record/\0\xff", bytes(range(256)), [(b"\xff\0", b"\0\x01")]))
    writer.kv.records("Hold", {"name": b"archive", "revision": writer.plan["held"], "seconds": YEAR_SECONDS}, SECONDS)
    writer.write_in_session()
    writer.clinical.records("SetRetention", {"policy": {"age_seconds": 30 * YEAR_SECONDS}, "erases_history": 1},
                            SECONDS)
    writer.patient("ada", "9990000018", "Before", "1975-03-01", "female")
    writer.patient("ada", "9990000018", "Between", "1975-03-01", "female")
    writer.patient("bo", "9990000026", "Müller", "1985", "male")
    writer.patient("cy", "9990000034", "Deleted", "1990-12-31", "other")
    writer.change("DELETE", "Patient/cy")
    writer.change("PUT", "Observation/weight", b"""{"resourceType":"Observation","id":"weight","status":"final",
        "identifier":[{"value":"weight-1"}],"code":{"text":"weight"},"subject":{"reference":"Patient/ada"},
        "valueQuantity":{"value":70.50,"unit":"kg"}}""")


def write_logged(writer: Writer) -> None:
    """The writes that stay in the Raft log alone. Most of them change flushed rows.

    There is no compaction among them: the release flushes after one.
    """
    writer.put(b"versions", b"fourth")
    writer.put(b"recreated", b"second life")
    writer.kv.delete(b"bin", SECONDS, range_end=b"bin\0\x01")
    writer.kv.txn([{"key": b"versions", "target": 0, "version": 4}],
                  [{"request_put": {"key": b"txn/%d" % i, "value": b"one revision"}} for i in (1, 2)], timeout=SECONDS)
    writer.note("keys", "txn/2")
    writer.kv.call("LeaseRevoke", {"ID": 0x1002}, SECONDS)
    writer.grant(0x1003, 20 * YEAR_SECONDS)
    writer.put(b"leased/1003", b"attached", 0x1003)
    writer.put(b"leased/\xfe", b"attached later", 0x1001)
    writer.write(person(b"record/a", b"9990000018", b"1975", b"north"), {"key": b"record/b", "delete": {}},
                 {**person(b"record/c", b"9990000034", b"1990", b"west"), "conditions": [{"version": 0}]})
    writer.write_in_session()
    writer.kv.records("SetRetention", {"policy": {"uncompacted": {}}}, SECONDS)
    writer.clinical.records("Hold", {"name": b"audit", "revision": 3, "seconds": YEAR_SECONDS}, SECONDS)
    writer.patient("ada", "9990000018", "After", "1975-03-01", "female")
    writer.patient("di", "9990000042", "Logged", "2001-07", "female")
    writer.patient("ed", "9990000050", "Deleted", "1960", "male")
    writer.change("DELETE", "Patient/ed")


def state_files(node: Node) -> dict[str, int]:
    """The sizes of RocksDB's table files and write-ahead logs."""
    return {path.name: path.stat().st_size for path in (node.data / "state").iterdir()
            if path.suffix in (".sst", ".log")}


def archive(folder: Path, target: Path, scratch: Path, keeps_times: bool = False) -> None:
    """Packs a folder without owners, the disk reserve and RocksDB's diagnostic logs. A repository needs its times."""
    def cleaned(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        if Path(member.name).name == "reserve" or Path(member.name).name.startswith("LOG"):
            return None
        member.uid = member.gid = 0
        member.mtime = member.mtime if keeps_times else 0
        member.uname = member.gname = ""
        return member

    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tar.add(folder, folder.name, filter=cleaned)
    assert scratch.name.encode() not in packed.getvalue(), f"{folder} contains a path of this machine"
    target.write_bytes(lzma.compress(packed.getvalue()))


def write_in_two_starts(cluster: LocalCluster, writer: Writer, services: ServiceWriter | None = None) -> Json:
    """Leaves the node running, with some writes in table files and the others only in its log. Returns the plan."""
    write_flushed(writer)
    if services:
        services.write_flushed()
    assert not cluster.stop(), "the node did not stop cleanly, so it may not have flushed"
    cluster.start()
    cluster.wait_serving()
    flushed = state_files(writer.node)
    assert any(file.endswith(".sst") for file in flushed), flushed
    if services:
        writer.token = services.cluster.login("root")
    writer.connect()
    write_logged(writer)
    if services:
        services.write_logged()
    revisions = {"default": revision_of(writer.kv), "fhir": revision_of(writer.clinical)}
    return writer.plan | {"revisions": revisions, "flushed": flushed}


def crash(cluster: LocalCluster, plan: Json) -> None:
    cluster.kill()
    assert state_files(cluster.nodes[0]) == plan.pop("flushed"), "the later writes were flushed, so replay is not tested"


def make_first(binaries: Path, scratch: Path, fixtures: Path) -> Json:
    """0.1.0: a data directory and a clear-text recovery point."""
    cluster = LocalCluster(scratch, binaries / "spined", nodes=1, token="fixture")
    node = cluster.nodes[0]
    cluster.start()
    cluster.wait_serving()
    plan = write_in_two_starts(cluster, Writer(node))
    contents = read_contents(node, plan)
    recovery.spinectl(binaries / "spinectl", "backup", "create", scratch / "point", "--endpoints", node.endpoint)
    crash(cluster, plan)
    archive(node.data, fixtures / "data-directory.tar.xz", scratch)
    archive(scratch / "point", fixtures / "recovery-point.tar.xz", scratch)
    return {"plan": plan, "contents": contents}


def write_drill_report(cluster: SecuredCluster, identity: Path) -> str:
    """Returns its signer."""
    cluster.ctl("root").ok("backup", "drill", "run", "--repository", "/proc/self/cwd/repository", "--identity", identity, "--report-dir", "report")
    return str(cluster.ctl("root").json("backup", "drill", "verify", "report")["signer"])


def reopen(cluster: SecuredCluster, safeguards: Json, restored: Path) -> Json:
    """The release's responses after it has opened the directories again. Call it once they are packed."""
    cluster.start()
    cluster.wait_serving()
    found = {"continued": continue_safeguards(cluster, safeguards), "recovery": read_recovery(cluster, cluster.folder)}
    cluster.kill()
    cluster.nodes[0].data = restored
    cluster.start()
    cluster.wait_serving()
    found["left out"] = read_left_out(cluster)
    cluster.kill()
    return found


def make_in_doubt(binaries: Path, scratch: Path, fixtures: Path) -> Json:
    """From 0.4.0: a data directory with unfinished transactions across shards. Returns the records once the release has ended them."""
    cluster = LocalCluster(scratch / "bank", binaries / "spined", nodes=1, token="fixture")
    node = cluster.nodes[0]
    cluster.start()
    cluster.wait_serving()
    processes.wait_until("the keyspace", lambda: not Spinectl(binaries).run(
        "keyspace", "create", BANK, "--sharded", "--split-at", "m", "--replicas", 1, "--endpoints", node.endpoint).returncode, SECONDS, pause=1)
    for _ in range(10):
        leave_in_doubt(cluster)
        archive(node.data, fixtures / "in-doubt-directory.tar.xz", scratch)
        is_in_doubt = starts_in_doubt(cluster)
        cluster.wait_serving()
        balances = read_bank(node)
        if is_in_doubt:
            return balances
    raise AssertionError("no attempt left both a prepared transaction and a decision")


def make_documents(binaries: Path, scratch: Path, fixtures: Path) -> Json:
    """From 0.5.0: a data directory, its bucket and its sealed repository. Returns the seed and size of each content."""
    folder, contents = scratch / "documents", {}
    folder.mkdir()
    os.chdir(folder)
    with document_bucket(scratch / "s3") as minio:
        cluster = LocalCluster(folder, binaries / "spined", nodes=1, token="fixture")
        node, ctl = cluster.nodes[0], Spinectl(binaries, options=lambda: backups.endpoints(cluster))
        cluster.start()
        cluster.wait_serving()
        ctl.ok("settings", "set", "document-bucket", f"s3://{BUCKET}/live")
        ctl.ok("settings", "set", "document-threshold", "1KiB")

        def put(key: str) -> None:
            each = (f"{key} {len(contents)}", 2_000)
            response = fhir.Server(node.fhir).put(key, documents.resource(key, documents.content(*each)))
            assert response.status < 300, response
            contents.update(dict.fromkeys((key, key + "/_history/" + response.headers["etag"].strip('W/"')), each))

        put("Binary/scan")
        ctl.ok("backup", "enable", "--repository", "/proc/self/cwd/repository", "--archive-interval", "1s", "--keep", "3660d",
               "--recipient", backups.make_identity(folder / "identity.txt"))
        backups.wait_archived(Spinectl(binaries), cluster)
        put("Binary/scan")
        put("DocumentReference/letter")
        backups.wait_archived(Spinectl(binaries), cluster)
        ctl.ok("backup", "disable")
        cluster.kill()
        for key in documents.parts(minio, BUCKET):
            (folder / "bucket" / key).parent.mkdir(parents=True, exist_ok=True)
            (folder / "bucket" / key).write_bytes(minio.client().get_object(Bucket=BUCKET, Key=key)["Body"].read())
    assert len(list(folder.glob("bucket/live/*/*"))) == 3, "the content is not in the bucket"
    assert any(json.loads(path.read_text())["content"]["formatVersion"] >= 5 for path in folder.glob("repository/manifests/*"))
    node.data.rename(folder / "data")
    shutil.rmtree(node.folder)
    archive(folder, fixtures / "documents.tar.xz", scratch, keeps_times=True)
    return contents


def make_secured(binaries: Path, scratch: Path, release: Release) -> Json:
    """From 0.2.0: an encrypted data directory, its sealed repository, and the release's offline restore of that."""
    os.chdir(scratch)  # the repository's path is stored, so it is given relative to the server's working directory
    fixtures, has_care = release.folder, release.level >= 3
    cluster = SecuredCluster(scratch, binaries, tls=False, nodes=1, token="fixture", flags=FLAGS if has_care else ())
    node, identity = cluster.nodes[0], cluster.secrets / "identity.txt"
    cluster.start()
    cluster.wait_serving()
    processes.wait_until(f"cluster level {release.level}",
                         lambda: ctl_json(cluster, "upgrade", "status")["level"] == release.level, SECONDS)
    cluster.enable_access_control(USERS, two_person=False)
    services = WRITERS[release.level](cluster, "/proc/self/cwd/repository", backups.make_identity(identity))
    token = cluster.login("root")
    plan = write_in_two_starts(cluster, Writer(node, token), services) | services.finish()
    contents = read_contents(node, plan, cluster.login("root")) | read_services(cluster, plan)
    safeguards = plan.get("safeguards")
    if safeguards:
        contents |= read_safeguards(cluster, safeguards)
    audit = read_audit_log(cluster, scratch / "repository")
    if has_care:
        ctl_json(cluster, "backup", "create", "point")
    crash(cluster, plan)
    if has_care:
        plan["report signer"] = write_drill_report(cluster, identity)
        archive(scratch / "point", fixtures / "recovery-point.tar.xz", scratch)
        archive(scratch / "report", fixtures / "drill-report.tar.xz", scratch)
    restored = scratch / "restored" / "data"
    restored.parent.mkdir()
    restore_offline(cluster, scratch / "repository", restored, *(["--keyspace", ",".join(safeguards["restored"])] if safeguards else []))
    archive(node.data, fixtures / "data-directory.tar.xz", scratch)
    archive(scratch / "repository", fixtures / "repository.tar.xz", scratch, keeps_times=True)
    archive(restored, fixtures / "restored-directory.tar.xz", scratch)
    archive(cluster.secrets, fixtures / "test-only-keys.tar.xz", scratch)
    made = {"plan": plan, "contents": contents, "audit": audit}
    if safeguards:
        archive(scratch / "incident", fixtures / "recovery-plan.tar.xz", scratch)
        made["reopened"] = reopen(cluster, safeguards, restored) | {"in doubt": make_in_doubt(binaries, scratch, fixtures)}
    if release.level >= 5:
        made["documents"] = make_documents(binaries, scratch, fixtures)
    return made


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="the binaries of the release")
    parser.add_argument("version", choices=RELEASES)
    options = parser.parse_args()
    binaries, release = options.bin.resolve(), RELEASES[options.version]
    processes.exit_on_signals()
    version = recovery.spinectl(binaries / "spined", "--version").split()[1].removesuffix("-dev")
    # 0.3.0 calls itself 0.2.0, and is recognised by its cluster level.
    if version != {"0.3.0": "0.2.0"}.get(release.version, release.version):
        sys.exit(f"{binaries} holds spined {version}, not {release.version}")
    release.folder.mkdir(exist_ok=True)
    with processes.scratch() as name:
        made = make_secured(binaries, Path(name), release) if release.level > 1 else make_first(binaries, Path(name), release.folder)
        expected = json.dumps({"written at": int(time.time())} | made, indent=1)
        assert Path(name).name not in expected, "the responses contain a path of this machine"
    (release.folder / "expected.json.xz").write_bytes(lzma.compress(expected.encode()))


if __name__ == "__main__":
    main()
