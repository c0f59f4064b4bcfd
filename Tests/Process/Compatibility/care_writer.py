"""Writes the part of the fixtures that needs cluster level 3. All patients are invented."""

import time
import uuid
from pathlib import Path

from Compatibility.service_writer import ServiceWriter
from Compatibility.stored_care import CARE, PHARMACY, PRACTICE, send, wait_indexed
from Compatibility.stored_data import SECONDS, Json
from Compatibility.stored_services import CREATED, SHARDED, ctl_json, log_in
from lib import auth, prescriptions, processes, summaries
from lib.backups import wait_archived
from lib.prescriptions import CLAIM, DISPENSE, PRESCRIBE, RELEASE, Prescription

FLAGS = ["--eps-base", CARE, "--scr-base", CARE, "--fhir-time-zone", "Europe/London"]
ROLES = (f"spine/eps.prescriber:{PRACTICE}", f"spine/eps.dispenser:{PHARMACY}", "spine/eps.tracker", "spine/scr.writer")
NUMBERS = ["9990000018", "9990000026", "9990000034"]
RECREATED, RESTORED = "recreated", "restored"
UNIQUE = {"resourceType": "SearchParameter", "id": "one-id", "url": "urn:example:one-id", "name": "OneId", "status": "active",
          "description": "Unique identifiers", "code": "one-id", "base": ["Patient"], "type": "token", "expression": "Patient.identifier",
          "extension": [{"url": "http://hapifhir.io/fhir/StructureDefinition/sp-unique", "valueBoolean": True}]}


def patient(name: str, number: str) -> Json:
    return {"resourceType": "Patient", "id": name, "identifier": [prescriptions.identifier("nhs-number", number)],
            "name": [{"family": "Carreño Quiñones"}], "birthDate": "1960-07-01"}


class CareWriter(ServiceWriter):
    def send(self, method: str, path: str, body: Json, is_repeatable: bool = False) -> None:
        request_id = str(uuid.uuid4())
        response = send(self.cluster, self.token, method, path, body, request_id)
        assert response.status < 300, (path, response)
        if is_repeatable:
            self.care["repeated"].append({"path": path, "body": body, "id": request_id, "status": response.status})

    def archived(self) -> None:
        wait_archived(self.cluster.ctl("root"), self.cluster)

    def wait_for_point(self, is_wanted) -> None:
        processes.wait_until("a point", lambda: is_wanted(ctl_json(self.cluster, "backup", "list")["points"]), 4 * SECONDS, pause=0.5)

    def write_flushed(self) -> None:
        self.ctl("audit", "set", "--groups", 1, "--durable")
        super().write_flushed()
        self.first_signer = ctl_json(self.cluster, "backup", "status")["signer"]
        self.write_until_catalogued()
        self.write_care()
        earlier = len(ctl_json(self.cluster, "backup", "list")["points"])
        self.ctl("signer", "rotate")
        self.wait_for_point(lambda points: len(points) > earlier)
        self.write(CREATED, "letter/7", b"north")
        enable = ["backup", "enable", "--repository", self.repository, "--recipient", self.recipient, "--differential-every"]
        self.ctl(*enable, "5s")
        self.wait_for_point(lambda points: points[-1].get("base"))
        self.ctl(*enable, "off")
        # The segments after that point have a shard's ancestors, and a restored keyspace.
        self.ctl("shard", "split", SHARDED, "--at", "patient/2/")
        self.archived()
        self.ctl("backup", "restore", self.repository, "--latest", "--identity", self.cluster.secrets / "identity.txt",
                 "--keyspace", CREATED, "--as", RESTORED)
        self.plan["created"][RESTORED] = list(self.plan["created"][CREATED])
        self.archived()

    def write_until_catalogued(self) -> None:
        """Takes five minutes: a catalogue follows 256 manifests. The keyspace is then deleted and created again."""
        create = ["keyspace", "create", RECREATED, "--replicas", 1]
        self.ctl(*create)
        while not any(Path(self.repository).glob("catalogue/*")):
            client = auth.connect(self.cluster.nodes[0].endpoint, log_in(self.cluster, "root"), RECREATED)
            for _ in range(20):
                client.put(b"filler", b"", SECONDS)
                time.sleep(0.7)
            client.close()
        self.ctl("keyspace", "delete", RECREATED, "--confirm", RECREATED)
        processes.wait_until("the name", lambda: not self.cluster.ctl("root").run(*create, *self.cluster.connection).returncode,
                             4 * SECONDS, pause=0.5)
        self.ctl("retention", "set", "--all", "--keyspace", RECREATED)
        self.plan["created"][RECREATED] = []
        self.write(RECREATED, "second life", b"east")

    def write_care(self) -> None:
        self.ctl("keyspace", "create", CARE, "--partitions", 2, "--replicas", 1)
        self.ctl("audit", "set", "writes", "--keyspace", CARE)
        for role in ROLES:
            self.ctl("role", "add", role)
            self.ctl("user", "grant-role", "root", role)
        self.token = log_in(self.cluster, "root")
        self.care = self.plan["care"] = {"patients": NUMBERS, "repeated": [], "reads": [
            "Patient?name=quinones", f"Patient?one-id={NUMBERS[1]}", "Observation?date=2024-07-01", "Task", "Consent", "AuditEvent",
            f"Observation?patient={NUMBERS[0]}", *(f"Observation/o{index}/_history" for index in range(len(NUMBERS)))]}
        wait_indexed(self.cluster, self.token)
        self.send("PUT", f"/{CARE}/SearchParameter/one-id", UNIQUE)
        wait_indexed(self.cluster, self.token)
        for index, number in enumerate(NUMBERS):
            self.send("PUT", f"/{CARE}/Patient/{number}", patient(number, number))
            # It is already July in London.
            self.send("PUT", f"/{CARE}/Observation/o{index}", {
                "resourceType": "Observation", "id": f"o{index}", "status": "final", "code": {"text": "pulse"},
                "subject": {"reference": f"Patient/{number}"}, "effectiveDateTime": "2024-06-30T23:30:00Z"})
        self.claimed, self.held, cancelled = (
            Prescription(prescriptions.prescription_id(index + 1, PRACTICE), number, PRACTICE, **options) for index, (number, options)
            in enumerate(zip(NUMBERS, ({"repeats": 2}, {"nominated": PHARMACY}, {}), strict=True)))
        for each in (self.claimed, self.held, cancelled):
            self.send("POST", PRESCRIBE, each.order(), is_repeatable=each is self.claimed)
        self.send("POST", PRESCRIBE, cancelled.cancel())
        self.send("POST", RELEASE, self.claimed.release(PHARMACY))
        self.summary = summaries.upload(NUMBERS[0])
        self.send("POST", summaries.UPLOAD, self.summary)
        self.send("POST", summaries.SET_PERMISSION, summaries.permission(NUMBERS[1], "No"))
        self.send("POST", summaries.ALERT, summaries.alert(NUMBERS[0]))

    def write_logged(self) -> None:
        super().write_logged()
        self.token = log_in(self.cluster, "root")
        self.send("POST", RELEASE, prescriptions.nominated_release(PHARMACY), is_repeatable=True)
        self.send("POST", DISPENSE, self.claimed.dispense(PHARMACY))
        self.send("POST", CLAIM, self.claimed.claim(PHARMACY))
        summary = summaries.upload(NUMBERS[0], replaces=summaries.id_of(self.summary))
        self.send("POST", summaries.UPLOAD, summary, is_repeatable=True)
        self.care["summaries"] = [summaries.read_path(NUMBERS[0], summaries.id_of(summary))]
        # For a later release to send, with the statuses that it must give.
        self.care["next"] = [("POST", DISPENSE, self.held.dispense(PHARMACY), 200),
                             ("POST", summaries.UPLOAD, summaries.upload(NUMBERS[0], replaces=summaries.id_of(summary)), 201),
                             ("PUT", f"/{CARE}/Patient/twin", patient("twin", NUMBERS[2]), 409)]

    def finish(self) -> Json:
        """A reader that trusts only the first signer has to follow the succession."""
        return super().finish() | {"backup signer": self.first_signer, "flags": FLAGS}
