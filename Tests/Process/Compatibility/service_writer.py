"""Writes the part of the 0.2.0 fixtures that stored_services.py reads back. All patients are invented."""

import json
import uuid
from contextlib import closing

from Compatibility.stored_data import SECONDS, Json
from Compatibility.stored_services import (
    BASE,
    CREATED,
    NRL,
    ORGANISATION,
    PDS,
    SHARDED,
    base_server,
    ctl_json,
    log_in,
    national,
)
from lib import auth, records, reindexing
from lib.backups import wait_archived
from lib.secured import SecuredCluster
from NHS import people, pointers

USERS = {"service": ["records"], "auditor": ["auditor"]}


class ServiceWriter:
    """The repository gets one recovery point after `write_flushed`, and all later writes as segments."""

    def __init__(self, cluster: SecuredCluster, repository: str, recipient: str) -> None:
        self.cluster, self.repository, self.recipient = cluster, repository, recipient
        self.plan: Json = {"created": {CREATED: [], SHARDED: []}, "requests": [], "national reads": [],
                           "base reads": {"fhir": [], BASE: ["MedicationRequest/rx", "MedicationRequest/rx/_history"]}}

    def ctl(self, *words: object) -> None:
        self.cluster.ctl("root").ok(*words, *self.cluster.connection)

    def write(self, keyspace: str, key: str, ward: bytes | None) -> None:
        """Without a ward, it deletes the record."""
        if key not in self.plan["created"][keyspace]:
            self.plan["created"][keyspace].append(key)
        write = records.put(key.encode(), b"in " + ward, [(b"ward", ward)]) if ward else {"key": key.encode(), "delete": {}}
        with closing(auth.connect(self.cluster.nodes[0].endpoint, log_in(self.cluster, "root"), keyspace)) as client:
            client.write([write], timeout=SECONDS)

    def prescribe(self, status: str) -> None:
        with closing(base_server(self.cluster, BASE, log_in(self.cluster, "root"))) as server:
            response = server.put("MedicationRequest/rx", {
                "resourceType": "MedicationRequest", "id": "rx", "status": status, "intent": "order",
                "medicationCodeableConcept": {"text": "amoxicillin"}, "subject": {"reference": "Patient/ada"}})
            assert response.status < 300, response
            reindexing.wait_complete(server, SECONDS)

    def create(self, path: str, body: Json) -> str:
        """Through PDS or the NRL. Returns the new resource's id."""
        request_id = str(uuid.uuid4())
        response = national(self.cluster, "POST", path, body, request_id)
        assert response.status == 201, response
        created = json.loads(response.body)["id"] if path.startswith(PDS) else response.headers["location"].split("/")[-1]
        self.plan["requests"].append({"path": path, "body": body, "id": request_id, "created": created})
        self.plan["national reads"].append(f"{path}/{created}")
        self.plan["base reads"]["fhir"].append(f"{path.split('/')[-1]}/{created}/_history")
        return str(created)

    def register(self, family: str, born: str) -> None:
        # Not female and born before 1980, so that the searches of both releases have the same matches.
        number = self.create(f"{PDS}/Patient", people.registration(family, "Sam", born, gender="male"))
        self.create(f"{NRL}/DocumentReference", pointers.pointer(number))
        self.plan["national reads"] += [f"{PDS}/Patient?family={family}&gender=male&birthdate=eq{born}",
                                        f"{NRL}/DocumentReference?subject:identifier={people.NHS_NUMBER}%7C{number}"]

    def write_flushed(self) -> None:
        for name, options in ((CREATED, []), (BASE, []), (SHARDED, ["--sharded", "--partition-segments", "2"])):
            self.ctl("keyspace", "create", name, "--replicas", 1, *options)
            self.ctl("retention", "set", "--all", "--keyspace", name)
        self.ctl("audit", "set", "writes", "--keyspace", CREATED)
        self.ctl("audit", "set", "all", "--keyspace", BASE)
        self.ctl("role", "grant-permission", "records", "read", "patient/1/", "--prefix", "--keyspace", SHARDED)
        self.ctl("auth", "limit", "service", "--rate", 700)
        for role in ("spine/pds.worker", f"spine/nrl.producer:{ORGANISATION}"):
            self.ctl("role", "add", role)
            self.ctl("user", "grant-role", "root", role)
        for number in (1, 3, 7):
            self.write(CREATED, f"letter/{number}", b"east")
            self.write(SHARDED, f"patient/{number}/name", b"east")
        self.ctl("shard", "split", SHARDED, "--at", "patient/5/")
        self.prescribe("draft")
        token = log_in(self.cluster, "root")
        with closing(base_server(self.cluster, "fhir", token)) as server:
            reindexing.wait_complete(server, SECONDS)
        self.cluster.ctl("root", {"SPINE_FHIR_TOKEN": token}).ok(
            "pds", "block", "add", "9992000000-9992000999", "--url", self.cluster.nodes[0].fhir)
        self.register("Okafor", "1931-02-03")
        self.ctl("backup", "enable", "--repository", self.repository, "--recipient", self.recipient,
                 "--archive-interval", "1s", "--keep", "3660d")
        wait_archived(self.cluster.ctl("root"), self.cluster)

    def write_logged(self) -> None:
        for keyspace, key, ward in ((CREATED, "letter/1", b"west"), (CREATED, "letter/3", None),
                                    (SHARDED, "patient/1/name", b"west"), (SHARDED, "patient/3/name", None),
                                    (SHARDED, "patient/8/name", b"east")):
            self.write(keyspace, key, ward)
        self.prescribe("active")
        self.register("Quinn", "1942-11-30")

    def finish(self) -> Json:
        """Disables backups, so that a node that opens the directory writes to no repository. Returns the plan."""
        wait_archived(self.cluster.ctl("root"), self.cluster)
        signer = ctl_json(self.cluster, "backup", "status")["signer"]
        self.ctl("backup", "disable")
        return self.plan | {"backup signer": signer}
