"""Writes the part of the fixtures that needs cluster level 5. All patients and organisations are invented."""

import json
from contextlib import closing
from pathlib import Path

from Compatibility.safeguard_writer import (
    FIRST_PHARMACY,
    SECOND_PHARMACY,
    WARD,
    SafeguardWriter,
    observation,
    pair,
    task_path,
)
from Compatibility.stored_care import PRACTICE
from Compatibility.stored_data import SECONDS, Json
from Compatibility.stored_notices import list_exceptions
from Compatibility.stored_safeguards import LOADED
from Harness.cluster import log
from lib import auth, processes, services, signing
from lib.prescriptions import ACKNOWLEDGE, DISPENSE, FREE, PRESCRIBE, RELEASE
from NHS import people


def packed(index: int, code: int) -> Json:
    return {"resourceType": "Basic", "id": f"packed-{index}", "code": {"coding": [{"system": "urn:example", "code": str(code)}]}}


class NoticeWriter(SafeguardWriter):
    """The reverts of `SafeguardWriter` leave marks at this level."""

    def write_settings(self) -> None:
        super().write_settings()
        self.ctl("settings", "set", "eps-uncollected", "9d")
        self.authority = signing.Authority.create(self.cluster.secrets / "eps")

    def write_bases(self) -> None:
        """A pass over 200 records packs the postings into blocks, which the next point then has."""
        self.send("POST", "/fhir", {"resourceType": "Bundle", "type": "transaction", "entry": [
            {"request": {"method": "PUT", "url": f"Basic/packed-{index}"}, "resource": packed(index, index % 50)} for index in range(200)]})
        assert services.Client(self.cluster.nodes, self.token).send("POST", "/fhir/$reindex").status < 300
        processes.wait_until("the blocks", lambda: "FHIR index packing finished" in log(self.cluster.nodes[0]), 4 * SECONDS, pause=0.5)
        self.expect("postings in blocks", *(f"/fhir/Basic?code=urn:example%7C{code}" for code in range(4)))
        super().write_bases()

    def write_round(self, number: int) -> None:
        super().write_round(number)
        # This cancels a posting in a block.
        self.put("fhir", packed(number, 0))
        marked = f"/{LOADED}/Patient/{WARD[0]}"
        assert "out-of-date" in self.marks(marked), "the revert left no mark"
        self.expect("marks", marked)
        self.write_review(number)
        self.write_exceptions(number)
        self.write_revocation(number)
        subject = f"locked-{number}"
        self.safeguards["tokens"][subject] = self.jwt(subject, "user/*.rs", "fhir")
        self.ctl("user", "lock", f"jwt:{subject}")
        self.expect("locked subjects", "/fhir/Patient/bo", caller=subject)

    def write_review(self, number: int) -> None:
        """A record is written during a merge, which is then undone."""
        source, target = self.citizen()["id"], self.citizen()["id"]
        self.send("POST", "/fhir/Patient/$merge", pair(source, target))
        # Not final, so that the searches of all releases have the same matches.
        written = self.put("fhir", observation(f"merged-{number}", f"Patient/{target}", status="preliminary"))
        self.send("POST", "/fhir/Patient/$unmerge", pair(source, target))
        paths = {written: "merge-write", f"/fhir/Patient/{source}": "merge-review", f"/fhir/Patient/{target}": "merge-review"}
        for path, mark in paths.items():
            processes.wait_until(f"the mark {mark}", lambda path=path, mark=mark: mark in self.marks(path) and "merge-pending" not in self.marks(path),
                                 4 * SECONDS, pause=0.5)
        self.expect("reviews of undone merges", *paths)

    def marks(self, path: str) -> list[str]:
        return [tag["code"] for tag in services.Client(self.cluster.nodes, self.token).ok("GET", path)["meta"].get("tag", [])]

    def write_exceptions(self, number: int) -> None:
        """A supply after a freeing, a cancellation that a pharmacy has acknowledged, and one that awaits its order."""
        freed, held, overtaken = (self.prescription(people.number(), nominated=FIRST_PHARMACY, is_urgent=True) for _ in range(3))
        for each in (freed, held):
            self.send("POST", PRESCRIBE, self.signed(each))
            self.send("POST", RELEASE, each.release(FIRST_PHARMACY))
        client = services.Client(self.cluster.nodes, self.token)
        self.send("POST", FREE, freed.free(FIRST_PHARMACY, force=True))
        self.send("POST", RELEASE, freed.release(SECOND_PHARMACY))
        # These responses are errors or warnings, although the messages are stored.
        for path, message in ((DISPENSE, freed.dispense(FIRST_PHARMACY)), (PRESCRIBE, held.cancel()), (PRESCRIBE, overtaken.cancel())):
            client.send("POST", path, message)
        wanted = {(freed.id, "possible-double-supply"), (held.id, "cancelled-while-held")}
        processes.wait_until("the exceptions", lambda: wanted <= {
            (each["prescriptionId"], each["kind"]) for each in list_exceptions(self.cluster, self.token, PRACTICE)}, 4 * SECONDS, pause=0.5)
        client.ok("POST", ACKNOWLEDGE, {"prescriptionId": held.id, "kind": "cancelled-while-held", "organisation": FIRST_PHARMACY},
                  {"Content-Type": "application/json"})
        self.safeguards["exceptions of"] = [PRACTICE, FIRST_PHARMACY]
        self.expect("prescriptions of level 5", *map(task_path, (freed, held, overtaken)))
        self.later(f"the order of early cancellation {number}", "POST", PRESCRIBE, self.signed(overtaken))
        self.later(f"the release of early cancellation {number}", "POST", RELEASE, overtaken.release(FIRST_PHARMACY))

    def write_revocation(self, number: int) -> None:
        """The list names the certificate only for a while, so that later only the stored revocation stops the order."""
        signer, order = self.authority.issue(f"555000000002_Revoked{number}"), self.prescription(people.number())
        self.send("POST", PRESCRIBE, signer.signed(services.Client(self.cluster.nodes, self.token), order.order()))
        before = self.stored_revocations()
        self.publish([(signer.public.serial_number, signing.day(-1), "keyCompromise")])
        processes.wait_until("the stored revocation", lambda: self.stored_revocations() > before, 4 * SECONDS, pause=0.5)
        self.publish([])
        self.later(f"the release of revoked order {number}", "POST", RELEASE, order.release(FIRST_PHARMACY))

    def stored_revocations(self) -> int:
        with closing(auth.connect(self.cluster.nodes[0].endpoint, self.token, "system")) as client:
            return len(list(client.all(b"$revoked/", b"$revoked0")))

    def publish(self, revoked: list[tuple[object, ...]]) -> None:
        temporary = self.cluster.secrets / "eps/revoked.new"
        temporary.write_bytes(self.authority.revocation_list(revoked))
        temporary.replace(temporary.with_suffix(".pem"))

    def finish(self) -> Json:
        assert json.loads(Path("incident/plan.json").read_text())["formatVersion"] == 2
        return super().finish()
