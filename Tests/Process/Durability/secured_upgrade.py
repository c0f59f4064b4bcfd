"""A secured cluster whose members change releases, and the clinical work that goes on meanwhile."""

import ssl
import threading

from lib import backups, demographics, prescriptions, processes, services
from lib.prescriptions import CLAIM, DISPENSE, PRESCRIBE, Prescription
from lib.secured import SecuredCluster

BASE, PRACTICE, PHARMACY = "fhir-care", "Y99999", "FA123"
SCOPES = f"system/*.cruds spine/eps.prescriber:{PRACTICE} spine/eps.dispenser:{PHARMACY} spine/eps.tracker"
SECONDS = 240


class UpgradedCluster(SecuredCluster):
    """`use` chooses the release for `spinectl`, and for the members that start next."""

    release_flags = ()

    def use(self, binaries, *flags):
        self.binaries, self.server, self.release_flags = binaries, binaries / "spined", flags

    def command(self, node):
        return [*super().command(node), *self.release_flags]

    def admin(self, *words):
        return self.ctl("root").json(*words, *self.connection, "--timeout", 60)

    def wait_level(self, level):
        processes.wait_until(f"cluster level {level}", lambda: self.admin("upgrade", "status")["level"] == level, 60, pause=0.3)

    def wait_archived(self):
        ctl = self.ctl("root")
        ctl.options = lambda: ["--cacert", self.certificates / "ca.pem"]
        return backups.wait_archived(ctl, self)

    def client(self, scopes=SCOPES):
        tls = ssl.create_default_context(cafile=self.certificates / "ca.pem")
        token = self.ctl("root").ok("fhir", "token", "--signing-key", self.fhir_key, "--scope", scopes, "--base", BASE,
                                    "--lifetime", 7200).stdout.strip()
        return services.Client(self.nodes, token, tls)


class Clinic(threading.Thread):
    """Each round adds a patient at the next member, and takes every open prescription one step further.

    So the steps of a prescription go through different members and releases.
    """

    def __init__(self, cluster, signer):
        super().__init__(daemon=True)
        self.client, self.signer = cluster.client(), signer
        self.stop, self.error = threading.Event(), None
        self.patients, self.prescriptions, self.statuses = [], [], {}

    def run(self):
        try:
            for number in demographics.numbers("9990500000"):
                if self.stop.wait(0.2):
                    return
                self.client.nodes = [*self.client.nodes[1:], self.client.nodes[0]]
                self.client.ok("PUT", f"/{BASE}/Patient/{number}",
                               {"resourceType": "Patient", "id": number, "name": [{"family": "Upgraded"}], "birthDate": "1970-01-01"})
                self.prescribe(number)
                self.patients.append(number)
        except Exception as error:  # noqa: BLE001
            self.error = error

    def prescribe(self, number):
        self.prescriptions.append(Prescription(prescriptions.prescription_id(len(self.patients) + 1, PRACTICE), number, PRACTICE))
        steps = {services.READY: lambda each: self.client.ok("POST", PRESCRIBE, self.order(each)),
                 services.WITH_DISPENSER: lambda each: self.client.release(each, PHARMACY),
                 services.DISPENSED: lambda each: self.client.ok("POST", DISPENSE, each.dispense(PHARMACY)),
                 services.CLAIMED: lambda each: self.client.ok("POST", CLAIM, each.claim(PHARMACY))}
        for each, status in zip(reversed(self.prescriptions), steps, strict=False):
            steps[status](each)
            self.statuses[each.id] = status

    def order(self, prescription):
        return self.signer.signed(self.client, prescription.order())

    def wait_for_every_member(self):
        """Until the round in flight, and then one at each member, has ended."""
        goal = len(self.patients) + 1 + len(self.client.nodes)
        processes.wait_until("the clinic's work", lambda: self.error or len(self.patients) >= goal, SECONDS)
        assert not self.error, self.error

    def finish(self):
        self.stop.set()
        self.join(SECONDS)
        assert not self.is_alive() and not self.error, self.error

    def check(self, cluster):
        client = cluster.client()
        for node in cluster.nodes:
            client.nodes = [node]
            found = client.ok("GET", f"/{BASE}/Patient?name=upgraded&_count=1000")["entry"]
            assert sorted(entry["resource"]["id"] for entry in found) == self.patients
            for each in self.prescriptions:
                client.check_statuses(each.patient, {each.id: self.statuses[each.id]})
