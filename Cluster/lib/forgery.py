"""The drill's first incident: a stolen token forges nothing. Forgeries with a stolen key are found and reverted while the cluster serves."""

import itertools
import random
from collections.abc import Callable
from typing import Any

from . import demographics, prescriptions, processes, services
from .backups import endpoints, wait_archived
from .cluster import ClusterError
from .prescriptions import CLAIM, DISPENSE, PRESCRIBE, RELEASE, TASK, Prescription
from .secured import SecuredCluster
from .signing import Authority, Signer
from .spinectl import Spinectl
from .traffic import task

PRACTICES, PHARMACY = ("Y99991", "Y99992"), "FA123"
ATTACKER_ADDRESS = "127.0.0.2"
PATIENT, ACCOMPLICE = itertools.islice(demographics.numbers("9990600000"), 2)
FORGED = 4


class Forgery:
    """The recovery team is not told whose token was stolen, or when."""

    def __init__(self, cluster: SecuredCluster, team: Spinectl, signer: Signer) -> None:
        self.cluster, self.team, self.signer = cluster, team, signer
        self.stolen, self.other = random.sample(PRACTICES, 2)
        self.tokens = {code: cluster.fhir_token(f"spine/eps.prescriber:{code}", f"gp-{code}") for code in PRACTICES}
        self.pharmacy = services.Client(
            cluster.nodes, cluster.fhir_token(f"spine/eps.dispenser:{PHARMACY} spine/eps.tracker", "pharmacy"))
        self.serials = itertools.count(1)
        self.expected: dict[str, str] = {}  # The status that the tracker must show after the revert, by ID.
        self.forged: list[Prescription] = []
        self.attempts = [Prescription(prescriptions.prescription_id(next(self.serials), self.stolen), ACCOMPLICE, self.stolen) for _ in range(3)]

    def play(self, recover: Callable[[str], Any], say: Callable[[str], None]) -> None:
        """`recover` takes the value of --exclude, and returns the report."""
        self.try_without_key()
        say("2. With only a prescriber's stolen token, an attacker invents a signature, copies a real one, and signs with a "
            "certificate of their own. Each order is refused.")
        real = self.attack()
        say(f"   With a prescriber's token and signing key, the attacker forges {FORGED} prescriptions and cancels a real one, "
            "while honest prescribing goes on.")
        actor, start, end, keys = self.find(self.forged[0])
        say(f"   A pharmacy downloads one and queries it. The audit log names {actor}, who wrote {len(keys)} records "
            f"from the new address {ATTACKER_ADDRESS}.")
        done = recover(f"{actor}@{start}..{end}")["counts"]
        if (done["reverted"], done["kept"]) != (len(keys) - 1, 1):
            raise ClusterError(f"the attacker wrote {sorted(keys)}, but the recovery counts {done}")
        self.close(self.forged[0])
        self.check(real)
        say(f"   spinectl recover reverts {done['reverted']} records in the running cluster. It keeps the Task that the "
            "pharmacy holds, which cannot be dispensed, and is returned and cancelled.")
        say("   The other forgeries cannot be released or tracked. The real prescription is dispensed, and all honest work is kept.")

    def try_without_key(self) -> None:
        client = services.Client(self.cluster.nodes, self.cluster.fhir_token(f"spine/eps.prescriber:{self.stolen}", "locum"))
        invented, copied, own = (each.order() for each in self.attempts)
        real = Prescription(prescriptions.prescription_id(next(self.serials), self.stolen), PATIENT, self.stolen)
        seen = self.signer.signed(client, real.order())["entry"][-1]["resource"]["signature"][0]
        copied["entry"][-1]["resource"]["signature"][0].update(when=seen["when"], data=seen["data"])
        for order in (invented, copied, Authority.create(self.cluster.folder / "attacker").issue().signed(client, own)):
            client.refused(PRESCRIBE, order, "INVALID_VALUE")
        self.check_attempts(self.pharmacy)

    def check_attempts(self, pharmacy: services.Client) -> None:
        for each in self.attempts:
            pharmacy.refused(RELEASE, each.release(PHARMACY), "RESOURCE_NOT_FOUND")

    def order(self, practice: str, source: str | None = None) -> Prescription:
        prescription = Prescription(prescriptions.prescription_id(next(self.serials), practice), PATIENT, practice,
                                    nominated=PHARMACY)
        client = services.Client(self.cluster.nodes, self.tokens[practice], source=source)
        client.ok("POST", PRESCRIBE, self.signer.signed(client, prescription.order()))
        if source is None:
            self.expected[prescription.id] = services.READY
        return prescription

    def attack(self) -> Prescription:
        """Returns the real prescription that the attacker cancels."""
        real = self.order(self.stolen)
        for _ in range(FORGED):
            self.forged.append(self.order(self.stolen, ATTACKER_ADDRESS))
            meanwhile = self.order(self.other)
        self.pharmacy.release(meanwhile, PHARMACY)
        self.expected[meanwhile.id] = services.WITH_DISPENSER
        services.Client(self.cluster.nodes, self.tokens[self.stolen], source=ATTACKER_ADDRESS).ok("POST", PRESCRIBE, real.cancel())
        self.order(self.stolen)
        self.pharmacy.release(self.forged[0], PHARMACY)
        self.expected[self.forged[0].id] = services.WITH_DISPENSER
        damage = {each.id: services.READY for each in self.forged[1:]} | {real.id: services.CANCELLED}
        self.pharmacy.check_statuses(PATIENT, self.expected | damage)
        wait_archived(self.team, self.cluster)
        return real

    def find(self, suspect: Prescription) -> tuple[str, str, str, set[str]]:
        """The actor, the period to revert, and the records that the attacker wrote."""
        def writes(*words: str) -> Any:
            return self.team.json("audit", "search", *endpoints(self.cluster), "--timeout", 60, "--kind", "write", *words)

        def host(entry: Any) -> str:
            return str(entry["address"].rpartition(":")[0])

        history = processes.wait_until("the audit entry", lambda: writes("--record", task(suspect)), 60, pause=0.3)
        order = min(history, key=lambda entry: entry["time"])
        actor, entries = order["actor"], sorted(writes("--actor", order["actor"]), key=lambda entry: entry["time"])
        forged = [entry for entry in entries if host(entry) == host(order)]
        if actor != f"jwt:gp-{self.stolen}" or len(forged) != FORGED + 1:
            raise ClusterError(f"the token of {self.stolen} was stolen, but the audit log leads to {forged}")
        start, end = forged[0]["time"], forged[-1]["time"]
        keys = {key for entry in forged for key in entry["keys"]}
        return actor, start, end, keys

    def close(self, held: Prescription) -> None:
        """The runbook's steps for a forged prescription whose Task the revert has kept."""
        self.pharmacy.refused(DISPENSE, held.dispense(PHARMACY), "PRESCRIPTION_NOT_FOUND")
        self.pharmacy.ok("POST", TASK, held.give_back(PHARMACY))
        self.pharmacy.refused(RELEASE, held.release(PHARMACY), "PRESCRIPTION_NOT_FOUND")
        token = self.cluster.fhir_token(f"spine/eps.prescriber:{self.stolen}", f"gp-{self.stolen}")
        services.Client(self.cluster.nodes, token).ok("POST", PRESCRIBE, held.cancel())
        self.expected[held.id] = services.CANCELLED

    def check(self, real: Prescription) -> None:
        self.pharmacy.check_statuses(PATIENT, self.expected)
        for each in self.forged[1:]:
            self.pharmacy.refused(RELEASE, each.release(PHARMACY), "RESOURCE_NOT_FOUND")
        waiting = {each for each, status in self.expected.items() if status == services.READY}
        downloaded = prescriptions.released(self.pharmacy.ok("POST", RELEASE, prescriptions.nominated_release(PHARMACY)))
        if {each for each, _ in downloaded} != waiting:
            raise ClusterError(f"after the revert, the pharmacy downloaded {downloaded} instead of {waiting}")
        self.pharmacy.ok("POST", DISPENSE, real.dispense(PHARMACY))
        self.pharmacy.ok("POST", CLAIM, real.claim(PHARMACY))
        self.expected |= dict.fromkeys(waiting, services.WITH_DISPENSER) | {real.id: services.CLAIMED}
        self.pharmacy.check_statuses(PATIENT, self.expected)

    def check_restored(self, restored: SecuredCluster) -> None:
        pharmacy = services.Client(restored.nodes, restored.fhir_token(f"spine/eps.dispenser:{PHARMACY} spine/eps.tracker"))
        pharmacy.check_statuses(PATIENT, self.expected)
        self.check_attempts(pharmacy)
