"""`Cluster/run drill`: an attack on a loaded, secured cluster and on its backups, and the recovery from it."""

import argparse
import base64
import json
import os
import random
import shutil
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent))
from lib import auth, backups, fhir, patients, processes, s3
from lib.backups import endpoints, now, wait_archived
from lib.cluster import ClusterError
from lib.forgery import Forgery
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl

BUCKET, PREFIX = "spine-backups", "production"
IMPORTED_SEEDS = 1_000_000
# The attacker steals the password of one of these. The recovery team is not told which.
INTEGRATIONS = ["lab-feed", "pharmacy-feed", "referrals"]
USERS = {name: ["records"] for name in ["clinic", *INTEGRATIONS]} | {"recovery-team": ["recovery", "auditor", "records"]}
REQUIRED_ELEMENTS: dict[str, dict[str, Any]] = {
    "Observation": {"status": "final", "code": {"text": "locked"}}, "Organization": {"name": "locked"}}


@dataclass
class Write:
    """An acknowledged write. Its commit lies between the two times."""

    key: str
    revision: int
    is_deletion: bool
    sent: str
    acknowledged: str


def say(text: str) -> None:
    print(text, flush=True)


def expect(response: fhir.Answer, *statuses: int) -> fhir.Answer:
    if response.status not in statuses:
        raise ClusterError(f"a FHIR request got {response.status}: {response.body[:300]!r}")
    return response


class Clinic(threading.Thread):
    """Registers patients with their observations, corrects some and withdraws a few, and records every write."""

    def __init__(self, base: str, token: str) -> None:
        super().__init__(daemon=True)
        self.server = fhir.Server(base, token=token)
        self.writes: list[Write] = []
        self.closing = threading.Event()
        self.failure: Exception | None = None

    def run(self) -> None:
        try:
            seed = 0
            while not self.closing.wait(0.1):
                seed += 1
                self.visit(seed)
        except (OSError, ClusterError) as error:
            self.failure = error

    def visit(self, seed: int) -> None:
        sent = now()
        entries = json.loads(expect(self.server.post("", patients.bundle(seed)), 200).body)["entry"]
        keys = []
        for entry in entries:
            *_, kind, identifier, _, version = entry["response"]["location"].split("/")
            keys.append(f"{kind}/{identifier}")
            self.writes.append(Write(keys[-1], int(version), False, sent, now()))
        observation = next((key for key in keys if key.startswith("Observation/")), None)
        sent = now()
        if observation and seed % 3 == 0:
            resource = json.loads(self.server.get(observation).body)
            if resource["resourceType"] == "Observation":
                stored = json.loads(expect(self.server.put(observation, {**resource, "status": "amended"}), 200, 201).body)
                self.writes.append(Write(observation, int(stored["meta"]["versionId"]), False, sent, now()))
        elif observation and seed % 20 == 1:
            expect(self.server.request("DELETE", observation), 200, 204)
            self.writes.append(Write(observation, 0, True, sent, now()))


def import_patients(cluster: SecuredCluster, folder: Path, count: int, data: Path | None) -> None:
    folder.mkdir()
    for seed in range(IMPORTED_SEEDS, IMPORTED_SEEDS + count):
        text = patients.bundle(seed)
        (folder / f"{seed}.json").write_bytes(text if isinstance(text, bytes) else text.encode())
    spinectl = Spinectl(cluster.binaries, {"SPINE_FHIR_TOKEN": cluster.fhir_token(subject="importer")})
    spinectl.ok("fhir", "import", "--url", cluster.nodes[0].fhir, folder, *([data] if data else []))


def attack_records(cluster: SecuredCluster, token: str, victims: list[str]) -> list[Write]:
    """Replaces half of the resources with valid ones that hold only ciphertext, and deletes the rest."""
    server, writes = fhir.Server(cluster.nodes[1].fhir, token=token), []
    for index, key in enumerate(victims):
        kind, identifier = key.split("/")
        sent, revision = now(), 0
        if index < len(victims) // 2:
            ciphertext = base64.b64encode(os.urandom(450)).decode()
            resource = {"resourceType": kind, "id": identifier, **REQUIRED_ELEMENTS.get(kind, {}),
                        "extension": [{"url": "urn:ransom", "valueBase64Binary": ciphertext}]}
            revision = int(json.loads(expect(server.put(key, resource), 200).body)["meta"]["versionId"])
        else:
            expect(server.request("DELETE", key), 200, 204)
        writes.append(Write(key, revision, revision == 0, sent, now()))
    return writes


def delete_observations(cluster: SecuredCluster, user: str) -> int:
    """A second attack. The record policy refuses a key-value deletion, so it uses large transactions."""
    cluster.ctl(user).fails("del", "Observation/", "--prefix", "--keyspace", "fhir", *endpoints(cluster), saying="spine/override")
    server, deleted = fhir.Server(cluster.nodes[1].fhir, token=cluster.login(user)), 0
    while found := json.loads(expect(server.get("Observation?_elements=id&_count=500"), 200).body).get("entry"):
        entries = [{"request": {"method": "DELETE", "url": f"Observation/{each['resource']['id']}"}} for each in found]
        expect(server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}), 200)
        deleted += len(entries)
    server.close()
    return deleted


def attack_repository(server: s3.Server, credentials: dict[str, str]) -> str:
    """Tries to delete, unlock and overwrite every object with the cluster's own credentials."""
    from botocore.exceptions import ClientError

    client = server.client(credentials)
    versions = client.list_object_versions(Bucket=BUCKET, Prefix=PREFIX)["Versions"]
    refused = 0
    for version in versions:
        target = {"Bucket": BUCKET, "Key": version["Key"]}
        unlock = {"Mode": "COMPLIANCE", "RetainUntilDate": time.time() + 5}
        for attempt, arguments in (
                (client.delete_object, {}), (client.delete_object, {"VersionId": version["VersionId"]}),
                (client.put_object_retention, {"VersionId": version["VersionId"], "Retention": unlock})):
            try:
                attempt(**target, **arguments)
            except ClientError:
                refused += 1
        client.put_object(**target, Body=b"pay us")
    if refused != 3 * len(versions):
        raise ClusterError(f"the repository refused only {refused} of {3 * len(versions)} destructive requests")
    return f"{refused} deletions and unlocks were refused; {len(versions)} objects were overwritten with new versions"


def compare(restored: SecuredCluster, writes: list[Write], moment: str) -> tuple[int, int]:
    """Every write acknowledged before the moment is present, and none that was sent after it."""
    client = auth.connect(restored.nodes[0].endpoint, restored.login("root"), "fhir")
    found = {kv["key"].decode(): kv["mod_revision"] for kv in client.all()}
    client.close()
    allowed: dict[str, set[int]] = {}
    for write in writes:
        if write.acknowledged <= moment:
            allowed[write.key] = {write.revision}
        elif write.sent <= moment:
            # It was in flight, so either outcome is right.
            allowed.setdefault(write.key, {0}).add(write.revision)
        else:
            allowed.setdefault(write.key, {0})
    wrong = [key for key, revisions in allowed.items() if found.get(key, 0) not in revisions]
    if wrong:
        raise ClusterError(f"{len(wrong)} records are wrong after the restore: {wrong[0]} is at revision "
                           f"{found.get(wrong[0], 0)} instead of one of {allowed[wrong[0]]}")
    return sum(write.acknowledged <= moment for write in writes), sum(write.sent > moment for write in writes)


class Story:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options, self.folder = options, folder
        self.server: s3.Server | None = None
        self.cluster_role: dict[str, str] = {}
        self.repository = str(folder / "repository")
        self.production = SecuredCluster(folder / "production", options.bin, tls=False, wrap=self.with_role)
        self.stolen = random.choice(INTEGRATIONS)
        self.team = self.production.ctl("recovery-team")
        self.trust: list[object] = []
        self.audit_trust: list[object] = []

    def with_role(self, _: object) -> list[str]:
        return ["env", *(f"{name}={value}" for name, value in self.cluster_role.items())]

    def prepare(self) -> SecuredCluster:
        if s3.program() and not self.options.directory:
            self.server = s3.Server(self.folder / "s3")
            self.server.create_bucket(BUCKET)
            self.repository = self.server.url(BUCKET, PREFIX)
            self.cluster_role = self.server.role("cluster", BUCKET, PREFIX)
            self.team = self.production.ctl("recovery-team", self.server.role("recovery", BUCKET, PREFIX))
        else:
            say("No S3 server is used, so the repository is a directory. That leaves unproved: Object Lock, the "
                "roles' permissions, and that overwriting an object hides nothing.")
        recipient = backups.make_identity(self.folder / "identity.txt")
        backups.make_signing_key(self.folder / "report-key.pem")
        cluster = self.production
        cluster.start()
        cluster.wait_serving()
        cluster.enable_access_control(USERS, auditing="writes", limits=False, two_person=False)
        status = self.team.json("backup", "enable", *endpoints(cluster), "--repository", self.repository,
                                    "--recipient", recipient, "--archive-interval", "1s", "--keep", "1h")
        self.trust = ["--identity", self.folder / "identity.txt", "--signer", status["signer"]]
        audit = self.team.json("audit", "status", *endpoints(cluster))
        self.audit_trust = ["--identity", self.folder / "identity.txt", "--signer", audit["signer"], "--checkpoint", audit["checkpoint"]]
        wait_archived(self.team, cluster)
        say(f"1. Three encrypted nodes authenticate their clients, audit writes and archive to {self.repository}. "
            "The recovery team keeps the identity and the signers.")
        return cluster

    def load_and_attack(self, cluster: SecuredCluster) -> tuple[list[Write], list[Write]]:
        clinic = Clinic(cluster.nodes[0].fhir, cluster.login("clinic"))
        clinic.start()
        import_patients(cluster, self.folder / "import", 10 if self.options.short else 500, self.options.data)
        time.sleep(self.options.seconds)
        processes.wait_until("the load", lambda: clinic.failure or len(clinic.writes) >= 100, 300)
        say(f"3. A bulk import is done, and a clinic has made {len(clinic.writes)} writes. It keeps working.")
        # The clinic changes only the records of its current visit.
        settled = clinic.writes[:-30]
        victims = sorted({write.key for write in settled} - {write.key for write in clinic.writes if write.is_deletion}
                         - {write.key for write in clinic.writes[len(settled):]})
        random.Random(1).shuffle(victims)
        token = cluster.login(self.stolen)
        damage = attack_records(cluster, token, victims)
        clinic.closing.set()
        clinic.join()
        deleted = delete_observations(cluster, self.stolen)
        if clinic.failure:
            raise ClusterError(f"the clinic's load failed: {clinic.failure}")
        say(f"4. With a stolen password, an attacker encrypts {len(damage) // 2} resources and deletes {len(damage) - len(damage) // 2 + deleted}.")
        if "permission denied" not in cluster.ctl(self.stolen).fails("backup", "disable", *endpoints(cluster)):
            raise ClusterError("the attacker's `backup disable` failed, but not for lack of a permission")
        wait_archived(self.team, cluster)
        self.wait_audit_copied()
        cluster.kill()
        cluster.delete()
        say("5. The attacker is not allowed to disable the backups, but breaks into the machines and destroys the cluster.")
        if self.server:
            say(f"   With the cluster's credentials, {attack_repository(self.server, self.cluster_role)}.")
        return clinic.writes, damage

    def wait_audit_copied(self) -> None:
        def status() -> Any:
            return self.team.json("audit", "status", *endpoints(self.production))

        newest = int(status()["checkpoint"].split(":")[0])
        processes.wait_until("the copy of the audit log", lambda: status()["copied_through"] >= newest, 120, pause=0.3)

    def find(self, damage: list[Write]) -> Any:
        timeline = self.team.json("backup", "timeline", "--repository", self.repository, *self.trust)
        kinds = sorted({outlier["kind"] for outlier in timeline["outliers"]})
        clean, began = timeline["last_clean"], damage[0]
        if len(kinds) != 2 or not began.sent <= clean < began.acknowledged:
            raise ClusterError(f"the attack began at {began.sent}, and the timeline found {timeline['outliers'][:5]}")
        normal = {row["start"] for row in timeline["rows"] if row["start"] < began.sent}
        say(f"6. The timeline flags {' and '.join(kinds)}, and nothing in the {len(normal)} intervals before. "
            f"The last clean moment is {clean}.")
        return timeline

    def identify(self, timeline: Any, damage: list[Write]) -> str:
        """The author of the outliers, by the repository alone."""
        actors = sorted({actor for outlier in timeline["outliers"] for actor in outlier["actors"][:1]})
        if len(actors) != 1:
            raise ClusterError(f"the timeline names {actors} as the main authors of its outliers")
        search = self.team.run("audit", "search", "--repository", self.repository, *self.audit_trust, "--actor", actors[0], "--output", "json")
        # The search reports the versions that the attacker laid over the log's objects, and reads the locked originals.
        problems = [line for line in search.stderr.splitlines()
                    if not (self.server and "not a valid age file" in line) and "were not audited" not in line]
        if not search.stdout or (search.returncode and problems):
            raise ClusterError(f"the search of the audit log failed: {problems[:5]}")
        entries = json.loads(search.stdout)
        writes = [entry for entry in entries if entry["kind"] == "write"]
        denied = [entry["operation"] for entry in entries if entry["kind"] == "denied"]
        unrecorded = {write.key for write in damage} - {key for entry in writes for key in entry["keys"]}
        if unrecorded or sorted(denied) != ["Backup/Disable", "KV/DeleteRange"]:
            raise ClusterError(f"for {actors[0]}, the audit log lacks {len(unrecorded)} damaged records and has the denials {denied}")
        hosts = sorted({entry["address"].rpartition(":")[0] for entry in writes})
        say(f"7. The attacker is the user {actors[0]}. The sealed audit log confirms it: {len(writes)} writes from "
            f"{', '.join(hosts)}, and denials of {' and '.join(denied)}.")
        return str(actors[0])

    def check_locked_out(self, clean: SecuredCluster, attacker: str) -> None:
        for user in (attacker, "root"):
            if "authentication failed" not in self.production.ctl(user).fails("auth", "token", *endpoints(clean)):
                raise ClusterError(f"the login with the old password of {user} failed for another reason")
        users = [user["name"] for user in clean.ctl("root").json("user", "list", *endpoints(clean))]
        if sorted(users) != sorted([*USERS, "root"]):
            raise ClusterError(f"the restored cluster has the users {users}")
        say(f"   It has all {len(users)} users, and refuses the old passwords of {attacker} and root.")

    def restore(self, moment: str) -> tuple[SecuredCluster, float]:
        clean = SecuredCluster(self.folder / "clean", self.options.bin, tls=False)
        clean.prepare()
        began = time.monotonic()
        directories = [word for node in clean.nodes for word in ("--data-dir", node.data)]
        self.team.ok("snapshot", "restore", self.repository, *self.trust, "--to-time", moment, *directories,
                     "--admin-password-file", clean.password_file("root"), "--encryption-key-file", clean.encryption_key)
        clean.start()
        clean.wait_serving()
        return clean, time.monotonic() - began

    def report(self, moment: str, incident: str) -> Any:
        shutil.rmtree(self.options.report_dir, ignore_errors=True)
        report = self.team.json(
            "drill", "run", "--repository", self.repository, *self.trust, "--to-time", moment, "--incident-time", incident,
            "--signing-key", self.folder / "report-key.pem", "--report-dir", self.options.report_dir, "--rto", "10m", "--rpo", "1m",
            "--first", "fhir")
        self.team.ok("drill", "verify", self.options.report_dir)
        for check in report["checks"]:
            say(f"   {check['status']:4}  {check['name']}: {check['detail']}")
        return report


def play(options: argparse.Namespace, folder: Path) -> str:
    story = Story(options, folder)
    cluster = story.prepare()
    forgery = Forgery(cluster, story.team, ["--repository", story.repository, *story.trust])
    forgery.play(say)
    writes, damage = story.load_and_attack(cluster)
    timeline = story.find(damage)
    moment, attacker = timeline["last_clean"], story.identify(timeline, damage)
    clean, seconds = story.restore(moment)
    present, absent = compare(clean, writes + damage, moment)
    say(f"8. A new cluster of three serves that moment after {seconds:.1f} s. All {present} writes acknowledged "
        f"before it are present, and all {absent} sent after it are absent.")
    story.check_locked_out(clean, attacker)
    forgery.check_restored(clean)
    clean.kill()
    say(f"9. spinectl drill run writes {options.report_dir / 'report.html'} and the signed report.json:")
    report = story.report(moment, damage[0].acknowledged)
    say("   One unresolved reference is expected: the revert deleted the order of the forged prescription that it kept.")
    if attacker != story.stolen or report["outlierActors"] != [story.stolen]:
        raise ClusterError(f"{story.stolen} was stolen, but the timeline names {attacker} and the report {report['outlierActors']}")
    return (f"drill: ok  attacker {attacker}, records {sum(keyspace['records'] for keyspace in report['keyspaces'])}, writes kept {present}, "
            f"writes undone {absent}, forged prescriptions reverted {len(forgery.forged)}, "
            f"RTO {seconds:.1f} s, RPO {report['rpo']['achievedSeconds']:.3f} s, "
            f"repository {'S3 with Object Lock' if story.server else 'directory'}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="Cluster/run drill", description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--short", action="store_true", help="less load, as in the test run")
    parser.add_argument("--directory", action="store_true", help="use a directory even if there is an S3 server")
    parser.add_argument("--seconds", type=float, help="of normal load before the attack (20; short: 2)")
    parser.add_argument("--data", type=Path, help="FHIR bundles or NDJSON to import too")
    parser.add_argument("--report-dir", type=Path, help="a new directory for the report (.build/drill)")
    options = parser.parse_args()
    if options.report_dir and options.report_dir.exists():
        parser.error(f"--report-dir {options.report_dir} exists already")
    options.report_dir = options.report_dir or s3.ROOT / ".build" / "drill"
    options.bin = options.bin.resolve()
    options.seconds = options.seconds or (2 if options.short else 20)
    processes.exit_on_signals()
    try:
        with processes.scratch() as folder:
            result = play(options, Path(folder))
    except (ClusterError, TimeoutError, OSError) as error:
        sys.exit(f"drill: FAILED  {error}")
    say(result)


if __name__ == "__main__":
    main()
