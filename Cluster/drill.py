"""`Cluster/run drill`: an attack on a loaded, secured cluster and on its backups, and the recovery from it."""

import argparse
import base64
import itertools
import json
import os
import random
import shutil
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent))
from lib import attack, auth, backups, documents, fhir, patients, processes, s3, second_incident, site_loss
from lib.backups import endpoints, now, wait_archived
from lib.cluster import ClusterError
from lib.forgery import Forgery
from lib.secured import SecuredCluster
from lib.spinectl import Spinectl
from lib.traffic import TAMPERING_ROLES, Traffic

BUCKET, PREFIX = "spine-backups", "production"
NEW_PREFIX = "recovered"
DOCUMENT_BUCKET = "spine-documents"
DOCUMENT_ACCESS = ("documents", DOCUMENT_BUCKET, PREFIX)
# The attacker steals the password of one of these. The recovery team is not told which.
INTEGRATIONS = ["lab-feed", "pharmacy-feed", "referrals"]
USERS = {name: ["records"] for name in INTEGRATIONS} | {"recovery-team": ["recovery", "auditor", "records"]}


def say(text: str) -> None:
    print(text, flush=True)


def expect(response: fhir.Answer, *statuses: int) -> fhir.Answer:
    if response.status not in statuses:
        raise ClusterError(f"a FHIR request got {response.status}: {response.body[:300]!r}")
    return response


def import_patients(cluster: SecuredCluster, folder: Path, count: int, data: Path | None) -> None:
    folder.mkdir()
    for seed in range(count):
        text = patients.bundle(seed)
        (folder / f"{seed}.json").write_bytes(text if isinstance(text, bytes) else text.encode())
    spinectl = Spinectl(cluster.binaries, {"SPINE_FHIR_TOKEN": cluster.fhir_token(subject="importer")})
    spinectl.ok("fhir", "import", "--url", cluster.nodes[0].fhir, folder, *([data] if data else []))


def observations(cluster: SecuredCluster) -> dict[str, bytes]:
    client = auth.connect(cluster.nodes[0].endpoint, cluster.login("root"), "fhir")
    found = {kv["key"].decode(): kv["value"] for kv in client.all() if kv["key"].startswith(b"Observation/")}
    client.close()
    return found


def encrypt(cluster: SecuredCluster, token: str, victims: list[str]) -> None:
    """Replaces observations with valid ones that hold only ciphertext."""
    entries = [{"request": {"method": "PUT", "url": key}, "resource": {
        "resourceType": "Observation", "id": key.partition("/")[2], "status": "final", "code": {"text": "locked"},
        "extension": [{"url": "urn:ransom", "valueBase64Binary": base64.b64encode(os.urandom(450)).decode()}]}} for key in victims]
    server = fhir.Server(cluster.nodes[1].fhir, token=token)
    expect(server.post("", {"resourceType": "Bundle", "type": "transaction", "entry": entries}), 200)
    server.close()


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
        # The cluster's role may not write pins.
        if "/pins/" not in version["Key"]:
            client.put_object(**target, Body=b"pay us")
    if refused != 3 * len(versions):
        raise ClusterError(f"the repository refused only {refused} of {3 * len(versions)} destructive requests")
    return f"{refused} deletions and unlocks were refused; the backups' objects were overwritten with new versions"


class Story:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options, self.folder = options, folder
        self.server: s3.Server | None = None
        self.cluster_role: dict[str, str] = {}
        self.repository, self.new_repository = str(folder / "repository"), str(folder / "repository-2")
        self.production = SecuredCluster(folder / "production", options.bin, tls=False, wrap=self.with_role)
        self.stolen = random.Random(options.seed).choice(INTEGRATIONS)
        self.team = self.production.ctl("recovery-team")
        self.trust: list[object] = []
        self.audit_trust: list[object] = []
        self.library = documents.Library()

    def with_role(self, _: object) -> list[str]:
        return ["env", *(f"{name}={value}" for name, value in self.cluster_role.items())]

    def prepare(self) -> SecuredCluster:
        if s3.program() and not self.options.directory:
            self.server = s3.Server(self.folder / "s3")
            self.server.create_bucket(BUCKET)
            self.server.create_bucket(DOCUMENT_BUCKET, locks=False)
            self.repository, self.new_repository = self.server.url(BUCKET, PREFIX), self.server.url(BUCKET, NEW_PREFIX)
            self.cluster_role = self.server.role("cluster", BUCKET, PREFIX, DOCUMENT_ACCESS)
            self.team = self.production.ctl("recovery-team", self.server.role("recovery", BUCKET, PREFIX, DOCUMENT_ACCESS))
        else:
            say("No S3 server is used, so the repository is a directory. That leaves unproved: Object Lock, the "
                "roles' permissions, that overwriting an object hides nothing, and the recovery of a document bucket.")
        recipient = backups.make_identity(self.folder / "identity.txt")
        for key in ("report-key.pem", "approver-key.pem"):
            backups.make_signing_key(self.folder / key)
        cluster = self.production
        cluster.start()
        cluster.wait_serving()
        cluster.verify_signatures()
        if self.server:
            Spinectl(cluster.binaries).ok("settings", "set", "document-bucket", self.server.url(DOCUMENT_BUCKET, PREFIX), *endpoints(cluster))
        cluster.enable_access_control(USERS, auditing="writes", limits=False, two_person=False)
        root = auth.connect(cluster.nodes[0].endpoint, cluster.login("root"))
        for role in TAMPERING_ROLES:
            root.call("RoleAdd", {"name": role.encode()}, 60)
            root.call("UserGrantRole", {"user": self.stolen.encode(), "role": role.encode()}, 60)
        root.close()
        status = self.team.json("backup", "enable", *endpoints(cluster), "--repository", self.repository,
                                    "--recipient", recipient, "--archive-interval", "3s", "--keep", "1h")
        self.trust = ["--identity", self.folder / "identity.txt", "--signer", status["signer"]]
        audit = self.team.json("audit", "status", *endpoints(cluster))
        self.audit_trust = ["--identity", self.folder / "identity.txt", "--signer", audit["signer"], "--checkpoint", audit["checkpoint"]]
        wait_archived(self.team, cluster)
        say(f"1. Three encrypted nodes authenticate their clients, audit writes and archive to {self.repository}. "
            "The recovery team keeps the identity and the signers.")
        return cluster

    def work(self, traffic: Traffic, rounds: int) -> None:
        """At least so many rounds, and for --seconds."""
        end = time.monotonic() + self.options.seconds
        while rounds > 0 or time.monotonic() < end:
            traffic.round()
            rounds -= 1

    def scan(self, sizes: dict[str, int]) -> None:
        """Stores documents."""
        server = fhir.Server(self.production.nodes[0].fhir, token=self.production.fhir_token(subject="scanner"))
        for key, size in sizes.items() if self.server else []:
            self.library.put(server, key, size)
        server.close()

    def check_documents(self, clean: SecuredCluster, report: Any) -> None:
        if not self.server:
            return
        library, server = self.library.latest(), fhir.Server(clean.nodes[0].fhir, token=clean.login("root"))
        if (wrong := library.wrong(server)) or report["counts"]["documents"] != len(library.contents):
            raise ClusterError(f"the report counts {report['counts']['documents']} documents, and these lack their content: {wrong}")
        server.close()
        say(f"   All {len(library.contents)} documents are back in the bucket, from the backups alone.")

    def attack(self, cluster: SecuredCluster, traffic: Traffic, victims: list[str]) -> tuple[str, str]:
        """Returns the times of the first damage and of the break-in on the machines."""
        token = cluster.login(self.stolen)
        encrypt(cluster, token, victims)
        began = now()
        traffic.tamper(token)
        self.work(traffic, 1)
        self.scan({"Binary/during-the-attack": documents.SMALL})
        deleted = delete_observations(cluster, self.stolen)
        wait_archived(self.team, cluster)
        break_in = now()
        self.work(traffic, 3)
        say(f"4. With a stolen password, an attacker encrypts {len(victims)} observations and deletes {deleted}, and tampers with "
            "birth dates, summaries, an opt-out, a prescription and a pointer. Honest work goes on.")
        if "permission denied" not in cluster.ctl(self.stolen).fails("backup", "disable", *endpoints(cluster)):
            raise ClusterError("the attacker's `backup disable` failed, but not for lack of a permission")
        wait_archived(self.team, cluster)
        self.wait_audit_copied()
        cluster.kill()
        cluster.delete()
        say("5. The attacker is not allowed to disable the backups, but breaks into the machines and destroys the cluster.")
        if self.server:
            say(f"   With the cluster's credentials, {attack_repository(self.server, self.cluster_role)}.")
            ruined = documents.ruin(self.server, DOCUMENT_BUCKET, PREFIX, self.cluster_role)
            say(f"   The same credentials delete or overwrite all {ruined} objects of the document bucket.")
        return began, break_in

    def wait_audit_copied(self) -> None:
        def status() -> Any:
            return self.team.json("audit", "status", *endpoints(self.production))

        newest = int(status()["checkpoint"].split(":")[0])
        processes.wait_until("the copy of the audit log", lambda: status()["copied_through"] >= newest, 120, pause=0.3)

    def recover(self, directory: Path, cluster: SecuredCluster, planning: list[object], *running: object) -> Any:
        """Plans, approves and runs a recovery. Returns its report."""
        connection = [*endpoints(cluster), "--timeout", 60]
        self.team.ok("recover", "plan", directory, *connection, "--repository", self.repository, *self.trust, *planning)
        approver = self.team.json("recover", "approve", directory, "--signing-key", self.folder / "approver-key.pem")["approver"]
        return self.team.json("recover", "run", directory, *connection, "--identity", self.folder / "identity.txt",
                              "--approver", approver, "--signing-key", self.folder / "report-key.pem", *running)

    def identify(self, plan: Any, victims: list[str]) -> str:
        """The user whom the plan excludes, confirmed by the repository's audit log."""
        actors = [rule.get("actor") for rule in plan["exclusions"]]
        if actors != [self.stolen]:
            raise ClusterError(f"{self.stolen} was stolen, but the plan excludes {actors} because of {plan['damage']}")
        search = self.team.run("audit", "search", "--repository", self.repository, *self.audit_trust, "--actor", actors[0], "--output", "json")
        # The search reports the versions that the attacker laid over the log's objects, and reads the locked originals.
        problems = [line for line in search.stderr.splitlines()
                    if not (self.server and "not a valid age file" in line) and "were not audited" not in line]
        if not search.stdout or (search.returncode and problems):
            raise ClusterError(f"the search of the audit log failed: {problems[:5]}")
        entries = json.loads(search.stdout)
        writes = [entry for entry in entries if entry["kind"] == "write"]
        denied = [entry["operation"] for entry in entries if entry["kind"] == "denied"]
        unrecorded = set(victims) - {key for entry in writes for key in entry["keys"]}
        if unrecorded or sorted(denied) != ["Backup/Disable", "KV/DeleteRange"]:
            raise ClusterError(f"for {actors[0]}, the audit log lacks {len(unrecorded)} damaged records and has the denials {denied}")
        hosts = sorted({entry["address"].rpartition(":")[0] for entry in writes})
        say(f"7. The plan has excluded the user {actors[0]}. The sealed audit log confirms it: {len(writes)} writes from "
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

    def restore(self, break_in: str) -> tuple[SecuredCluster, Any, float]:
        if self.server:
            self.cluster_role = self.server.role("cluster", BUCKET, NEW_PREFIX, DOCUMENT_ACCESS)
        clean = SecuredCluster(self.folder / "clean", self.options.bin, tls=False, wrap=self.with_role, nodes=1 if self.options.short else 3)
        clean.start()
        clean.wait_serving()
        shutil.rmtree(self.options.report_dir, ignore_errors=True)
        began = time.monotonic()
        report = self.recover(self.options.report_dir, clean, ["--trusted-before", break_in, "--new-repository", self.new_repository],
                              "--admin-password-file", clean.password_file("root"))
        seconds = time.monotonic() - began
        self.team.ok("backup", "drill", "verify", self.options.report_dir)
        if "pin" not in report["plan"]:
            raise ClusterError(f"the backups were not pinned: {report['plan']['warnings']}")
        say(f"6. spinectl recover finds the damage and fills a new cluster in {seconds:.1f} s. "
            f"Its signed report is {self.options.report_dir / 'report.html'}.")
        for step in report["steps"]:
            say(f"   {step['step']:8} {step['detail']}")
        return clean, report, seconds

    def examine_backups(self, moment: str, incident: str) -> None:
        directory = self.options.report_dir / "backups"
        say(f"9. spinectl backup drill run examines the attacked repository, and writes {directory / 'report.html'}:")
        report = self.team.json(
            "backup", "drill", "run", "--repository", self.repository, *self.trust, "--to-time", moment, "--incident-time", incident,
            "--signing-key", self.folder / "report-key.pem", "--report-dir", directory, "--rto", "10m", "--rpo", "1m", "--first", "fhir")
        for check in report["checks"]:
            say(f"   {check['status']:4}  {check['name']}: {check['detail']}")
        say("   Unresolved references are expected: the revert deleted the order of the forged prescription that it kept.")


def play(options: argparse.Namespace, folder: Path) -> str:
    story = Story(options, folder)
    cluster = story.prepare()
    signer = cluster.prescriber()
    assert signer
    forgery = Forgery(cluster, story.team, signer)
    forgery.play(lambda excluded: story.recover(folder / "forgery", cluster, ["--exclude", excluded]), say)
    import_patients(cluster, folder / "import", 6 if options.short else 500, options.data)
    story.scan({"Binary/scan": documents.LARGE, "DocumentReference/letter": documents.SMALL})
    traffic = Traffic(cluster, signer)
    story.work(traffic, 3)
    say(f"3. A bulk import is done, and PDS, EPS, the SCR and the NRL have taken {len(traffic.writes)} writes.")
    originals = observations(cluster)
    victims = list(originals)[::2][:400]
    began, break_in = story.attack(cluster, traffic, victims)

    clean, report, seconds = story.restore(break_in)
    attacker = story.identify(report["plan"], victims)
    if observations(clean) != originals:
        raise ClusterError("after the recovery, the observations differ from those before the attack")
    verdict = traffic.check(clean, json.loads((options.report_dir / "review" / "all.json").read_text())["lines"])
    say(f"8. The new cluster has {verdict.honest - verdict.listed} of the {verdict.honest} honest writes, and the other "
        f"{verdict.listed} are listed for review. It has none of the attacker's.")
    say(f"   Of {verdict.untouched} writes to records that the attacker did not touch, {verdict.untouched_listed} need a review. "
        f"None of {verdict.dispensed} dispensed prescriptions can be dispensed again, and every opt-out holds.")
    story.check_documents(clean, report)
    story.check_locked_out(clean, attacker)
    forgery.check_restored(clean)
    clean.kill()
    if not options.short:
        story.examine_backups(report["plan"]["clean"], began)
        play_standby(options, folder)
    return (f"drill: ok  attacker {attacker}, honest writes {verdict.honest}, replayed {report['counts']['replayed']}, "
            f"for review {verdict.listed}, forged prescriptions reverted {len(forgery.forged)}, RTO {seconds:.1f} s, "
            f"repository {'S3 with Object Lock' if story.server else 'directory'}")


def play_standby(options: argparse.Namespace, folder: Path) -> str:
    numbers = itertools.count(1 if options.standby else 10)
    return site_loss.play(folder / "sites", options.bin, 1 if options.short else 3, bool(s3.program()) and not options.directory,
                          lambda text: say(f"{next(numbers)}. {text}"))


def play_generated(options: argparse.Namespace, folder: Path) -> str:
    chance, numbers = random.Random(options.seed), itertools.count(1)
    method, base = chance.choice(attack.METHODS), chance.choice(["fhir", attack.PARTITIONED])
    method, base = options.method or method, options.base or base

    def serve() -> SecuredCluster:
        cluster = SecuredCluster(folder / f"cluster-{next(numbers)}", options.bin, tls=False, nodes=1 if options.short else 3)
        cluster.start()
        cluster.wait_serving()
        return cluster

    scene, turns = attack.Scene(folder, serve, options.seed, base), attack.schedule(options.seed)
    say(f"1. A secured cluster with the base {base} archives its writes. Among honest work, stolen users forge these:")
    for actor in sorted({turn.actor for turn in turns if turn.is_forged}):
        kinds = Counter(kind for turn in turns if turn.is_forged and turn.actor == actor for kind in turn.kinds)
        say(f"   {actor}: " + ", ".join(f"{count} {kind.replace('_', ' ')}" for kind, count in kinds.items()))
    scene.play(turns)
    shutil.rmtree(options.report_dir, ignore_errors=True)
    recovered = scene.recover(method, options.report_dir, scene.exclusions)
    report = options.report_dir / "report.html"
    say(f"2. spinectl recover runs a {method} that excludes {len(scene.exclusions)} periods. " + (
        f"Its signed report is {report}." if report.exists() else
        f"It signs no report until the changes that a revert cannot undo are dealt with: see {options.report_dir / 'current.html'}."))
    listed = scene.check(recovered, options.report_dir)
    say(f"3. {second_incident.play(scene, recovered, options.report_dir)}")
    return f"drill: ok  seed {options.seed}, {method}, base {base}, records {len(scene.model)}, listed differences {listed}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="Cluster/run drill", description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--short", action="store_true", help="less load, as in the test run")
    parser.add_argument("--directory", action="store_true", help="use a directory even if there is an S3 server")
    parser.add_argument("--seconds", type=float, help="of honest traffic before, during and after the attack, each (10; short: a few rounds)")
    parser.add_argument("--data", type=Path, help="FHIR bundles or NDJSON to import too")
    parser.add_argument("--report-dir", type=Path, help="a new directory for the report (.build/drill)")
    parser.add_argument("--seed", type=int, help="run the attack that this number generates, instead of the fixed story")
    parser.add_argument("--method", choices=attack.METHODS, help="of the recovery from a generated attack (chosen by the seed)")
    parser.add_argument("--base", choices=["fhir", attack.PARTITIONED], help="of a generated attack (chosen by the seed)")
    parser.add_argument("--story", action="store_true", help="with --seed: repeat the fixed story that printed this seed")
    parser.add_argument("--standby", action="store_true", help="play only the loss of a site, which --short leaves out")
    options = parser.parse_args()
    if options.standby and (options.seed is not None or options.seconds or options.data or options.report_dir):
        parser.error("--standby takes only --short and --directory")
    is_generated = options.seed is not None and not options.story
    if (options.seconds or options.data) if is_generated else (options.method or options.base):
        parser.error("--method and --base apply only to a generated attack, and --seconds and --data only to the fixed story")
    if options.seed is None and not options.standby:
        options.seed = random.randrange(1_000_000)
        say(f"The seed is {options.seed}. Repeat this drill with --story --seed {options.seed}.")
    if options.report_dir and options.report_dir.exists():
        parser.error(f"--report-dir {options.report_dir} exists already")
    options.report_dir = options.report_dir or s3.ROOT / ".build" / "drill"
    options.bin = options.bin.resolve()
    options.seconds = options.seconds or (0 if options.short else 10)
    processes.exit_on_signals()
    try:
        with processes.scratch() as folder:
            if options.standby:
                result = f"drill: ok  {play_standby(options, Path(folder))}"
            else:
                result = (play_generated if is_generated else play)(options, Path(folder))
    except (ClusterError, TimeoutError, OSError) as error:
        sys.exit(f"drill: FAILED  {error}")
    say(result)


if __name__ == "__main__":
    main()
