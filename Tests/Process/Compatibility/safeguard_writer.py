"""Writes the part of the fixtures that needs cluster level 4. All patients and organisations are invented."""

import json
import re
import threading
import time
import uuid
from contextlib import closing, suppress
from pathlib import Path

import grpc
from Compatibility.care_writer import CareWriter
from Compatibility.stored_care import CARE, PRACTICE, send
from Compatibility.stored_data import SECONDS, Json
from Compatibility.stored_safeguards import (
    ACCOUNTS,
    BANK,
    BASE_URL,
    LEFT_OUT,
    LOADED,
    MOVED,
    ORIGIN,
    PAST,
    account_keys,
    transfer,
)
from Compatibility.stored_services import CREATED, PDS, SHARDED, base_server, ctl_json, log_in
from lib import auth, backups, prescriptions, processes, records, reindexing, services, summaries
from lib.cluster import LocalCluster
from lib.prescriptions import PRESCRIBE, RELEASE, Prescription
from lib.signing import Authority
from NHS import organisations, people

FIRST_PHARMACY, SECOND_PHARMACY, IDLE_PHARMACY, CLOSED_PHARMACY = "FA201", "FA202", "FA203", "FA204"
OPEN_PHARMACIES = (FIRST_PHARMACY, SECOND_PHARMACY, IDLE_PHARMACY)
UNINDEXED = {"resourceType": "SearchParameter", "id": "no-gender", "url": "urn:example:no-gender", "name": "Unindexed",
             "status": "active", "description": "Not indexed", "code": "gender", "base": ["Patient"], "type": "token",
             "extension": [{"url": "urn:spine:unindexed", "valueBoolean": True}]}
# In a base with two partitions, the second patient is in one and the others are in the other.
WARD = ("9990000018", "9990000026", "9990000050")


def observation(name: str, subject: str, **elements: object) -> Json:
    return {"resourceType": "Observation", "id": name, "status": "final", "code": {"text": "pulse"},
            "subject": {"reference": subject}} | elements


def task_path(prescription: Prescription) -> str:
    return f"/{CARE}/Task/eps-{prescription.id.replace('+', '.')}"


def pair(source: str, target: str) -> Json:
    return {"resourceType": "Parameters", "parameter": [
        {"name": f"{role}-patient", "valueReference": {"reference": f"Patient/{name}"}} for role, name in (("source", source), ("target", target))]}


class SafeguardWriter(CareWriter):
    """Most kinds of data are written twice: for the table files and the last point, and for the log and the archive."""

    def write_until_catalogued(self) -> None:
        """The catalogue has not changed since 0.3.0, and its 256 manifests would be most of the repository."""

    def expect(self, area: str, *paths: str, caller: str = "root") -> None:
        self.safeguards["reads"].setdefault(area, []).extend((caller, path) for path in paths)

    def later(self, name: str, method: str, path: str, body: Json, request_id: str = "") -> None:
        self.safeguards["next"][name] = (method, path, body, request_id)

    def put(self, base: str, resource: Json) -> str:
        path = f"/{base}/{resource['resourceType']}/{resource['id']}"
        self.send("PUT", path, resource)
        return path

    def jwt(self, subject: str, scope: str, base: str) -> str:
        return self.cluster.ctl("root").ok("fhir", "token", "--signing-key", self.cluster.fhir_key, "--scope", scope, "--base", base,
                                           "--subject", subject, "--lifetime", 86400).stdout.strip()

    def wait_indexed(self, base: str) -> None:
        with closing(base_server(self.cluster, base, self.token)) as server:
            reindexing.wait_complete(server, 4 * SECONDS)

    def citizen(self, **elements: object) -> Json:
        """A new patient in PDS. They are male, so that the searches of all releases have the same matches."""
        patient = people.patient("Adeyemi", "Tunde", gender="male", address=[people.address("YO21 3AA")]) | elements
        self.put("fhir", patient | {"identifier": [prescriptions.identifier("nhs-number", patient["id"])]})
        return patient

    def prescription(self, number: str, **options: object) -> Prescription:
        self.serial += 1
        return Prescription(prescriptions.prescription_id(self.serial, PRACTICE), number, PRACTICE, **options)

    def signed(self, prescription: Prescription) -> Json:
        return self.prescriber.signed(services.Client(self.cluster.nodes, self.token), prescription.order())

    def write_care(self) -> None:
        super().write_care()
        self.safeguards = self.plan["safeguards"] = {"reads": {}, "next": {}, "tokens": {"clinician": self.jwt("clinician", "user/*.rs", "fhir")}}
        self.serial, self.keys = 100, ["--identity", self.cluster.secrets / "identity.txt"]
        for code in OPEN_PHARMACIES:
            self.ctl("role", "add", f"spine/eps.dispenser:{code}")
            self.ctl("user", "grant-role", "root", f"spine/eps.dispenser:{code}")
        self.token = log_in(self.cluster, "root")
        self.write_settings()
        self.write_bases()
        self.write_removed_prescription()
        with closing(auth.connect(self.cluster.nodes[0].endpoint, self.token, SHARDED)) as client:
            self.safeguards["session"] = client.open_session(86400, SECONDS)["session"]
        self.write_round(1)
        self.write_recovery()
        self.write_past()

    def write_logged(self) -> None:
        super().write_logged()
        self.write_round(2)

    def write_round(self, number: int) -> None:
        self.write_organisations(number)
        self.write_restriction(number)
        self.write_merges(number)
        self.write_prescriptions(number)
        self.write_transactions(number)
        self.write_revert_and_replay(number)

    def write_settings(self) -> None:
        authority = Authority.create(self.cluster.secrets / "eps")
        self.prescriber = authority.issue()
        (self.cluster.secrets / "eps/revoked.pem").write_bytes(authority.revocation_list())
        for setting in (("eps-authorities", authority.certificate), ("eps-revocation-lists", "/proc/self/cwd/secrets/eps/revoked.pem"),
                        ("eps-refuse", "signer"), ("receipt-retention", "3650d"), ("fhir-base-url", BASE_URL)):
            self.ctl("settings", "set", *setting)
        self.ctl("shard", "set", SHARDED, "--split-bytes", 5_000_000_000)
        self.ctl("keyspace", "create", LEFT_OUT, "--replicas", 1)

    def write_bases(self) -> None:
        """One base is loaded by ingestion, and another is moved into partitions."""
        patients = [people.patient("Okafor", given, id=name) for name, given in zip(WARD, ("Ada", "Ngozi", "Adaeze"), strict=True)]
        Path("load.ndjson").write_text("".join(json.dumps(each) + "\n" for each in (UNINDEXED, *patients)))
        self.ctl("fhir", "load", "load.ndjson", "--base", LOADED, "--partitions", 2, "--replicas", 1)
        self.expect("loaded and moved bases", *(f"/{LOADED}/Patient?{query}" for query in ("family=okafor&given=ada", "gender=female")))
        self.ctl("keyspace", "create", "fhir-old", "--replicas", 1)
        self.put("fhir-old", patients[0])
        self.put("fhir-old", observation("absolute", f"Patient/{WARD[0]}", performer=[{"reference": f"{BASE_URL}-old/Patient/{WARD[0]}"}]))
        self.ctl("keyspace", "partition", "fhir-old", "--into", MOVED, "--partitions", 2, "--replicas", 1)
        self.ctl("keyspace", "delete", "fhir-old", "--confirm", "fhir-old")
        self.expect("loaded and moved bases", f"/{MOVED}/Observation?performer=Patient/{WARD[0]}", f"/{MOVED}/Patient/{WARD[0]}/_history")
        for base in (LOADED, MOVED):
            self.wait_indexed(base)
        self.ctl("backup", "now")
        self.archived()

    def write_removed_prescription(self) -> None:
        expired = self.prescription(people.number())
        self.send("POST", PRESCRIBE, self.signed(expired))
        task = task_path(expired)
        client = services.Client(self.cluster.nodes, self.jwt("administrator", "system/*.cruds spine/override", CARE))
        client.ok("PUT", task, client.ok("GET", task) | {"executionPeriod": {"start": "2001-01-01", "end": "2001-06-01"}})
        self.ctl("settings", "set", "eps-retention", "1s")
        processes.wait_until("the erasure", lambda: len(client.ok("GET", f"{task}/_history")["entry"]) == 1, 4 * SECONDS, pause=0.5)
        self.ctl("settings", "set", "eps-retention", "3650d")
        self.expect("prescriptions of level 4", f"{task}/_history")
        self.later("the ID of a removed prescription", "POST", PRESCRIBE, self.signed(expired))

    def write_organisations(self, number: int) -> None:
        """The list of pharmacies is complete, and that of practices partial."""
        codes = (*OPEN_PHARMACIES, "FA123") if number == 1 else (PRACTICE,)
        rows = [organisations.row(code) for code in codes]
        if number == 1:
            rows.append(organisations.row(CLOSED_PHARMACY, status="INACTIVE", closed="20200101"))
        self.cluster.ctl("root", {"SPINE_FHIR_TOKEN": self.token}).ok(
            "ods", "import", "-", "--complete" if number == 1 else "--partial", "--url", self.cluster.nodes[0].fhir, stdin=organisations.text(rows))
        self.expect("organisations", f"{organisations.MOUNT}/fhir/Organization?_id={','.join(row[0] for row in rows)}")
        if number == 1:
            order = self.signed(self.prescription(people.number(), nominated=FIRST_PHARMACY))
            for name, code in (("a closed", CLOSED_PHARMACY), ("an unknown", "FA200")):
                self.later(f"an order to {name} pharmacy", "POST", PRESCRIBE, json.loads(json.dumps(order).replace(FIRST_PHARMACY, code)))

    def write_restriction(self, number: int) -> None:
        patient = self.citizen(meta=people.security("R" if number == 1 else "V"))["id"]
        path = f"/fhir/Patient/{patient}"
        self.expect("restrictions", path, f"/{PDS}/Patient/{patient}")
        self.expect("restrictions", path, caller="clinician")
        # For the detail of the audit entry.
        services.Client(self.cluster.nodes, self.jwt("paramedic", "user/*.rs spine/emergency", "fhir")).ok(
            "GET", path, headers={"X-Emergency-Reason": "not breathing"})

    def write_merges(self, number: int) -> None:
        """The first merge stays, with a summary that replaces the source's. The second is undone after an opt-out."""
        source, target = self.citizen()["id"], self.citizen()["id"]
        self.send("POST", summaries.UPLOAD, first := summaries.upload(source))
        self.send("POST", summaries.UPLOAD, second := summaries.upload(target))
        self.send("POST", "/fhir/Patient/$merge", pair(source, target))
        if number == 1:
            both = summaries.upload(target, replaces=summaries.id_of(second))
            both["entry"][0]["resource"]["relatesTo"].append({"code": "replaces", "targetIdentifier": {"value": summaries.id_of(first)}})
            self.send("POST", summaries.UPLOAD, both)
            self.expect("merges", summaries.read_path(source, summaries.id_of(both)))
            self.put(LOADED, observation("before-merge", f"Patient/{WARD[2]}"))
            self.send("POST", f"/{LOADED}/Patient/$merge", pair(WARD[2], WARD[1]))
            self.expect("merges", f"/{LOADED}/Observation?patient={WARD[1]}")
        else:
            for patient, code in ((source, "No"), (target, "Ask")):
                self.send("POST", summaries.SET_PERMISSION, summaries.permission(patient, code))
            self.send("POST", "/fhir/Patient/$unmerge", pair(source, target))
        self.expect("merges", f"/fhir/Patient/{source}/_history", f"/{PDS}/Patient/{source}", *map(summaries.latest_path, (source, target)))

    def write_prescriptions(self, number: int) -> None:
        """Signed orders: one follows its patient to another pharmacy, and one is set aside because it is not due."""
        patient = self.citizen(extension=[people.pharmacy(FIRST_PHARMACY)])
        following = self.prescription(patient["id"], nominated=FIRST_PHARMACY, repeats=1)
        early = self.prescription(people.number(), nominated=IDLE_PHARMACY, start=people.day(60))
        for each in (following, early):
            self.send("POST", PRESCRIBE, self.signed(each))
        # An empty download leaves a note and the pharmacy's cursor.
        request_id, download = str(uuid.uuid4()), prescriptions.nominated_release(SECOND_PHARMACY)
        if number == 1:
            assert send(self.cluster, self.token, "POST", RELEASE, download, request_id).status == 200
            self.later("a repeated empty download", "POST", RELEASE, download, request_id)
        self.send("POST", RELEASE, prescriptions.nominated_release(IDLE_PHARMACY))
        self.citizen(**patient | {"extension": [people.pharmacy(SECOND_PHARMACY)]})
        self.expect("prescriptions of level 4", f"{task_path(following)}/_history")
        if number == 2:
            self.expect("prescriptions of level 4", f"/{CARE}/Task?identifier=urn:spine:eps:nominated%7C{IDLE_PHARMACY}")
            for name, code in (("new", SECOND_PHARMACY), ("former", FIRST_PHARMACY), ("idle", IDLE_PHARMACY)):
                self.later(f"a download by the {name} pharmacy", "POST", RELEASE, prescriptions.nominated_release(code))
            self.later("a signed order", "POST", PRESCRIBE, self.signed(signed := self.prescription(people.number())))
            self.later("an unsigned order", "POST", PRESCRIBE, (forged := self.prescription(people.number())).order())
            self.later("the release of the signed order", "POST", RELEASE, signed.release(FIRST_PHARMACY))
            self.later("the release of the unsigned order", "POST", RELEASE, forged.release(FIRST_PHARMACY))

    def write_transactions(self, number: int) -> None:
        self.plan["created"][SHARDED] += [f"patient/{shard}/transfer-{number}" for shard in (1, 7)]
        assert not transfer(self.cluster, self.token, self.safeguards["session"], number)["conflict"]
        with closing(auth.connect(self.cluster.nodes[0].endpoint, self.token, CREATED)) as client:
            assert not client.transact([records.put(b"checked/%d" % number, b"in one group")], checks=[{"key": b"absent"}])["conflict"]
        names = [f"together-{number}-{index}" for index in range(2)]
        self.send("POST", f"/{LOADED}", {"resourceType": "Bundle", "type": "transaction", "entry": [
            {"request": {"method": "PUT", "url": f"Observation/{name}"}, "resource": observation(name, f"Patient/{patient}")}
            for name, patient in zip(names, WARD, strict=False)]})
        self.put(LOADED, observation(names[0], f"Patient/{WARD[1]}"))
        self.expect("transactions across partitions", *(f"/{LOADED}/Observation/{name}/_history" for name in names))

    def revert(self, keyspace: str, start: str) -> str:
        """Undoes the keyspace's writes since `start`. Returns the end of that period."""
        end = backups.now()
        self.archived()
        self.ctl("backup", "revert", *self.keys, "--keyspace", keyspace, "--from", start, "--to", end)
        return end

    def write_revert_and_replay(self, number: int) -> None:
        """A revert undoes a label, which leaves a hold. Another undoes a correction, which is then replayed."""
        held, replayed = (observation(f"{name}-{number}", f"Patient/{WARD[0]}") for name in ("held", "replayed"))
        paths = [self.put(LOADED, each) for each in (held, replayed)]
        start = backups.now()
        self.put(LOADED, held | {"meta": people.security("R")})
        self.revert(LOADED, start)
        start = backups.now()
        self.put(LOADED, replayed | {"status": "corrected"})
        replay = ["backup", "replay", "--repository", self.repository, *self.keys, "--keyspace", LOADED,
                  "--after", start, "--until", self.revert(LOADED, start)]
        self.archived()
        self.ctl(*replay, "--out", f"review-{number}", "--plan", self.cluster.ctl("root").json(*replay, "--dry-run")["plan"])
        self.expect("reverts and replays", paths[0], f"{paths[1]}/_history")
        self.later(f"a write to held record {number}", "PUT", paths[0], held | {"status": "amended"})

    def write_recovery(self) -> None:
        """`spinectl recover` removes an intruder's write, and leaves its directory."""
        start, forged = backups.now(), observation("forged", f"Patient/{WARD[0]}")
        services.Client(self.cluster.nodes, self.jwt("intruder", "system/*.cruds", MOVED)).ok("PUT", f"/{MOVED}/Observation/forged", forged)
        self.archived()
        backups.make_signing_key(self.cluster.approver_key)
        self.ctl("recover", "plan", "incident", *self.keys, "--signer", self.first_signer, "--exclude", f"jwt:intruder@{start}..")
        approver = self.cluster.ctl("root").json("recover", "approve", "incident", "--signing-key", self.cluster.approver_key)["approver"]
        self.ctl("recover", "run", "incident", *self.keys, "--approver", approver)
        self.safeguards["recovery signer"] = self.cluster.ctl("root").json("backup", "drill", "verify", "incident")["signer"]
        self.cluster.ctl("root").ok("backup", "pin", "inquiry", "--repository", self.repository, "--from", start, "--reason", "An inquiry")
        for period in ("3650d", "3660d"):
            self.ctl("backup", "enable", "--repository", self.repository, "--recipient", self.recipient, "--keep", period)
        self.expect("reverts and replays", f"/{MOVED}/Observation/forged/_history")

    def write_past(self) -> None:
        """An online restore by ingestion, which holds the record whose label it undoes."""
        self.put(MOVED, labelled := observation("labelled", f"Patient/{WARD[0]}"))
        clean = backups.now()
        self.put(MOVED, labelled | {"meta": people.security("R")})
        self.archived()
        self.cluster.ctl("root", {"SPINE_INGEST_VERSIONS_MIN": "1"}).ok(
            "backup", "restore", self.repository, "--to-time", clean, *self.keys, "--keyspace", MOVED, "--as", PAST, *self.cluster.connection)
        self.wait_indexed(PAST)
        self.expect("reverts and replays", f"/{PAST}/Observation?patient={WARD[0]}")

    def finish(self) -> Json:
        """The tests give no flags, so the stored settings must apply. No backup has the export."""
        plan = super().finish()
        manifests = [json.loads(path.read_text())["content"] for path in Path(self.repository).glob("manifests/*")]
        for field in ("unchanged", "settings", "splitBytes", "moments"):
            assert any(field in manifest for manifest in manifests), f"no manifest has {field}"
        assert any(Path(self.repository).glob("keep/*")), "the raised retention left no object"
        assert any("indexPacks" in group for manifest in manifests for group in manifest["keyspaces"]), "no point has a search index"
        started = services.Client(self.cluster.nodes, log_in(self.cluster, "root")).send(
            "POST", f"/{LOADED}/Patient/$export", {"resourceType": "Parameters", "parameter": [
                {"name": "patient", "valueReference": {"reference": f"Patient/{WARD[1]}"}}]}, {"Prefer": "respond-async"})
        assert started.status == 202, started
        self.safeguards["export"] = started.headers["content-location"].removeprefix(ORIGIN)
        self.safeguards["restored"] = [each["name"] for each in ctl_json(self.cluster, "keyspace", "list") if each["name"] not in (LEFT_OUT, "system", "audit_1")]
        return plan | {"flags": []}


def starts_in_doubt(cluster: LocalCluster) -> bool:
    """Starts the node, and returns as soon as it has both a prepared transaction and a decision.

    A member ends such a transaction two seconds after it first sees it, which can be before it serves FHIR.
    """
    node = cluster.nodes[0]
    cluster.start()
    deadline = time.monotonic() + SECONDS / 2
    while time.monotonic() < deadline:
        with suppress(OSError):
            metrics = cluster.get(f"{node.client}/metrics", SECONDS).decode()
            if all(re.search(rf"(?m)^{name} [1-9]", metrics) for name in ("spine_transactions_prepared", "spine_transaction_decisions")):
                return True
        time.sleep(0.02)
    return False


def leave_in_doubt(cluster: LocalCluster) -> None:
    """Kills the node among writes to two shards. A start and a clean stop then put the unfinished ones in table files."""
    begun: set[int] = set()

    def deposit(account: int) -> None:
        with closing(auth.connect(cluster.nodes[0].endpoint, None, BANK)) as client, suppress(grpc.RpcError):
            for balance in range(1, 10_000):
                client.transact([records.put(key, b"%d" % balance) for key in account_keys(account)])
                begun.add(account)

    threads = [threading.Thread(target=deposit, args=(account,)) for account in range(ACCOUNTS)]
    for thread in threads:
        thread.start()
    processes.wait_until("a deposit in each account", lambda: len(begun) == ACCOUNTS, SECONDS, pause=0.01)
    cluster.kill()
    for thread in threads:
        thread.join()
    starts_in_doubt(cluster)
    assert not cluster.stop(), "the node did not stop cleanly, so it may not have flushed"
