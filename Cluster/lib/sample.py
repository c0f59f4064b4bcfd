"""`Cluster/run up --sample`: invented patients, prescriptions, pointers and summaries, and requests to try on them."""

import json
import shlex
import ssl
import uuid
from itertools import islice
from pathlib import Path

from . import demographics, pointers, prescriptions, sample_exceptions, services, summaries, terminology
from .cluster import ClusterError, LocalCluster
from .prescriptions import CLAIM, DISPENSE, FREE, JSON, PRESCRIBE, RELEASE, TRACKER, Prescription
from .secured import SecuredCluster
from .spinectl import Spinectl

PDS = "/personal-demographics/FHIR/R4"
NRL = "/record-locator/{}/FHIR/R4/DocumentReference"
PRACTICE, PHARMACY, TRUST = "Y99999", "FA123", pointers.OURS
SCOPES = {"fhir": "system/Patient.cru", "allergies": "system/AllergyIntolerance.rs", "pds": "spine/pds.worker", "producer": f"spine/nrl.producer:{TRUST}",
          "consumer": f"spine/nrl.consumer:{TRUST}", "prescriber": f"spine/eps.prescriber:{PRACTICE}",
          "dispenser": f"spine/eps.dispenser:{PHARMACY}", "tracker": "spine/eps.tracker",
          "uploader": "spine/scr.writer", "reader": "spine/scr.reader"}
LOADER_SCOPES = ["system/*.cud", f"spine/eps.dispenser:{sample_exceptions.CLOSED_PHARMACY}"]
ORGANISATION = {"NHSD-End-User-Organisation-ODS": TRUST}
# The last one is restricted.
PEOPLE = [("Okafor", "Ada", "female", "1984-01-31"), ("Smith", "Tom", "male", "1951-06-02"),
          ("Patel", "Priya", "female", "1992-11-17"), ("O'Neill", "Seán", "male", "2015-03-09"),
          ("Lloyd-Jones", "Siân", "female", "1938-08-24"), ("Nowak", "Jan", "male", "1977-12-05")]
NUMBERS = list(islice(demographics.numbers("9990500000"), len(PEOPLE)))
# The index of the patient, the status of the first issue, and the number of further issues.
PRESCRIPTIONS = [(0, services.READY, 0), (0, services.CLAIMED, 0), (0, services.CANCELLED, 0),
                 (1, services.DISPENSED, 2), (2, services.WITH_DISPENSER, 0), (3, services.ACTIVE, 0),
                 (4, services.READY, 0)]
POINTERS = [(0, pointers.CRISIS_PLAN), (0, pointers.NEWS2), (4, pointers.END_OF_LIFE_PLAN)]
SUMMARIES = [0, 1, 4]


def fixed_id(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"urn:spine:sample:{name}"))


def summary_id(number: str) -> str:
    return fixed_id(f"summary-{number}").upper()


def prescription(index: int) -> Prescription:
    patient, _, repeats = PRESCRIPTIONS[index]
    return Prescription(prescriptions.prescription_id(0x5A000000001 + index, PRACTICE), NUMBERS[patient], PRACTICE,
                        nominated=PHARMACY, items=[fixed_id(f"item-{index}")], repeats=repeats, person=PEOPLE[patient])


def exceptions() -> sample_exceptions.Exceptions:
    return sample_exceptions.Exceptions(PRACTICE, PHARMACY, fixed_id)


class Sample:
    """Its files are in the cluster's folder: the bodies of the printed requests, and a mark that it is loaded."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.folder: Path = cluster.folder / "sample"

    def load(self) -> bool:
        """False if it was loaded before: the user may have changed it since. An interrupted load continues."""
        mark = self.folder / "loaded"
        if mark.exists():
            return False
        client = self._client()
        for index, (number, person) in enumerate(zip(NUMBERS + sample_exceptions.NUMBERS, PEOPLE + sample_exceptions.PEOPLE, strict=True)):
            self._add_patient(client, index, number, person)
        signer = self.cluster.prescriber() if isinstance(self.cluster, SecuredCluster) else None

        def sign(order: JSON) -> JSON:
            return signer.signed(client, order) if signer else order

        for index in range(len(PRESCRIPTIONS)):
            self._add_prescription(client, index, sign(prescription(index).order()))
        for index, (patient, kind) in enumerate(POINTERS):
            client.ok("POST", NRL.format("producer"), pointers.pointer(NUMBERS[patient], kind),
                      ORGANISATION | {"X-Request-ID": fixed_id(f"pointer-{index}")})
        for number in (NUMBERS[patient] for patient in SUMMARIES):
            if not summaries.latest_id(client.ok("GET", summaries.latest_path(number))):
                client.ok("POST", summaries.UPLOAD, summaries.upload(number, summary_id=summary_id(number)))
        exceptions().load(client, sign)
        self.folder.mkdir(exist_ok=True)
        self._add_terminology(client)
        ready, held = prescription(0), exceptions().of_kind["held-by-closed-pharmacy"]
        for name, body in (("release", ready.release(PHARMACY)), ("dispense", ready.dispense(PHARMACY)),
                           ("claim", ready.claim(PHARMACY)), ("free", held.free(sample_exceptions.CLOSED_PHARMACY))):
            (self.folder / f"{name}.json").write_text(json.dumps(body, indent=2) + "\n")
        mark.touch()
        return True

    def summary(self) -> str:
        more = f"\n{len(sample_exceptions.PEOPLE)} more patients have one prescription exception of each kind."
        return (f"{len(PEOPLE)} patients, {len(PRESCRIPTIONS)} prescriptions, {len(POINTERS)} pointers and "
                f"{len(SUMMARIES)} summaries, all invented.{more}\nNHS numbers: {', '.join(NUMBERS)} (restricted)")

    def examples(self) -> list[tuple[str, str]]:
        """Titles and shell commands. A write has a fixed X-Request-ID, so repeating it returns the first response."""
        number, ready = NUMBERS[0], prescription(0).id

        def post(name: str, path: str, role: str = "dispenser") -> str:
            body = ["-H", "Content-Type: application/fhir+json", "--data-binary", f"@{self.folder / name}.json"]
            return self._curl(role, path, *body)

        subject = f"subject:identifier={demographics.NHS_NUMBER}%7C{number}"
        organisation = [word for name, value in ORGANISATION.items() for word in ("-H", f"{name}: {value}")]
        attention = [
            (f"As practice {PRACTICE}, list the prescriptions that need attention",
             self._curl("prescriber", f"{prescriptions.EXCEPTIONS}?organisation={PRACTICE}")),
            (f"Free the one that the closed pharmacy {sample_exceptions.CLOSED_PHARMACY} holds", post("free", FREE, "prescriber"))]
        return [
            ("Read a patient in PDS", self._curl("pds", f"{PDS}/Patient/{number}")),
            ("Find her by a misspelt name",
             self._curl("pds", f"{PDS}/Patient?family=Okafur&given=Ada&birthdate=eq{PEOPLE[0][3]}&_fuzzy-match=true")),
            ("Find her allergies to any penicillin, in an invented release of SNOMED CT",
             self._curl("allergies", f"/fhir/AllergyIntolerance?patient={number}&code:below={terminology.SNOMED_SYSTEM}%7C{terminology.PENICILLIN}")),
            ("Find her record pointers", self._curl("consumer", f"{NRL.format('consumer')}?{subject}", *organisation)),
            ("Read her Summary Care Record", self._curl("reader", summaries.read_path(number, summary_id(number)))),
            ("List her prescriptions", self._curl("tracker", f"{TRACKER}?nhsNumber={number}")),
            (f"As pharmacy {PHARMACY}, download prescription {ready}", post("release", RELEASE)),
            ("Dispense it", post("dispense", DISPENSE)),
            ("Claim for it", post("claim", CLAIM)),
            ("Track it", self._curl("tracker", f"{TRACKER}/{ready}")),
            *attention,
            ("Get an OpenAPI description; each API has one", self._curl(None, f"{PDS}/openapi.json")),
        ]

    def _add_terminology(self, client: services.Client) -> None:
        cluster, tls = self.cluster, self.cluster.certificates
        words: list[object] = ["terminology", "import", terminology.write_sample(self.folder / "release")]
        if isinstance(cluster, SecuredCluster):
            cluster.ctl("root").ok(*words, *cluster.connection)
        else:
            words += ["--cacert", tls / "ca.pem", "--cert", tls / "client.pem", "--key", tls / "client-key.pem"] if cluster.secure else []
            Spinectl(Path(cluster.server).parent).ok(*words, "--endpoints", ",".join(node.client for node in cluster.nodes))
        if client.send("GET", path := "/fhir/AllergyIntolerance/ada-amoxicillin").status == 200:
            return
        client.ok("PUT", path, {
            "resourceType": "AllergyIntolerance", "id": "ada-amoxicillin", "patient": {"reference": f"Patient/{NUMBERS[0]}"},
            "clinicalStatus": prescriptions.concept("http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical", "active"),
            "code": prescriptions.concept(terminology.SNOMED_SYSTEM, terminology.AMOXICILLIN, "Amoxicillin")})

    def _client(self) -> services.Client:
        cluster, tls, token = self.cluster, None, None
        if cluster.secure:
            tls = ssl.create_default_context(cafile=cluster.certificates / "ca.pem")
        if isinstance(cluster, SecuredCluster):
            token = cluster.fhir_token(" ".join([*SCOPES.values(), *LOADER_SCOPES]), subject="sample")
        elif tls:
            tls.load_cert_chain(cluster.certificates / "client.pem", cluster.certificates / "client-key.pem")
        return services.Client(cluster.nodes, token, tls)

    def _curl(self, role: str | None, path: str, *options: str) -> str:
        cluster, tls = self.cluster, self.cluster.certificates
        request_id = ["-H", f"X-Request-ID: {fixed_id(path)}"] if role else []
        words = [*request_id, *options, services.origin(cluster.nodes[0]) + path]
        if isinstance(cluster, SecuredCluster):
            if role:
                return f"{cluster.token_command(SCOPES[role])} | {cluster.curl_command(*words)}"
            words = ["--cacert", str(tls / "ca.pem"), *words]
        elif cluster.secure:
            words = ["--cacert", f"{tls}/ca.pem", "--cert", f"{tls}/client.pem", "--key", f"{tls}/client-key.pem", *words]
        return shlex.join(["curl", "-sS", "--fail-with-body", *words])

    @staticmethod
    def _add_patient(client: services.Client, index: int, number: str, person: tuple[str, str, str, str]) -> None:
        family, given, gender, born = person
        patient: JSON = {
            "resourceType": "Patient", "id": number, "identifier": [prescriptions.identifier("nhs-number", number)],
            "name": [demographics.name(family, given)], "gender": gender, "birthDate": born,
            "address": [demographics.address(line=[f"{index + 1} Mill Lane", "Leeds"])],
            "telecom": [demographics.telecom(f"0163296010{index}")],
            "generalPractitioner": [demographics.practice(PRACTICE)], "extension": [demographics.pharmacy(PHARMACY)]}
        if number == NUMBERS[-1]:
            patient["meta"] = demographics.security("R")
        if client.send("GET", f"/fhir/Patient/{number}").status != 200:
            client.ok("PUT", f"/fhir/Patient/{number}", patient)

    @staticmethod
    def _add_prescription(client: services.Client, index: int, order: JSON) -> None:
        each, goal = prescription(index), PRESCRIPTIONS[index][1]
        outcome = prescriptions.PARTIAL if goal == services.ACTIVE else prescriptions.DISPENSED
        steps = {None: (PRESCRIBE, order),
                 services.READY: (PRESCRIBE, each.cancel()) if goal == services.CANCELLED else (RELEASE, each.release(PHARMACY)),
                 services.WITH_DISPENSER: (DISPENSE, each.dispense(PHARMACY, [outcome])),
                 services.DISPENSED: (CLAIM, each.claim(PHARMACY))}
        while (status := client.statuses(each.patient).get((each.id, 1))) != goal:
            if status not in steps:
                raise ClusterError(f"the sample prescription {each.id} has the status {status}, and cannot reach {goal}")
            client.ok("POST", *steps.pop(status))
