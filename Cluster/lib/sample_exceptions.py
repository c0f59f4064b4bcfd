"""The sample's prescriptions that need attention: one exception of each kind. An interrupted load continues."""

import csv
import io
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from itertools import islice
from urllib.parse import quote

from . import demographics, prescriptions, processes, services
from .cluster import ClusterError
from .prescriptions import DISPENSE, FREE, JSON, PRESCRIBE, RELEASE, Prescription

DIRECTORY = "/organisation-data-terminology-api"
CLOSED_PHARMACY = "FC456"
# The first loses his nomination, and the second dies.
PEOPLE = [("Hughes", "Owen", "male", "1946-04-12"), ("Campbell", "Iris", "female", "1931-10-03"),
          ("Begum", "Nadia", "female", "1968-02-19")]
NUMBERS = list(islice(demographics.numbers("9990510000"), len(PEOPLE)))
KINDS = ("stranded", "suspended-while-held", "not-nominated", "uncollected", "cancelled-while-held", "held-by-closed-pharmacy",
         "possible-double-supply")


def day(offset: int) -> str:
    return str(datetime.now(UTC).date() + timedelta(offset))


class Exceptions:
    def __init__(self, practice: str, pharmacy: str, fixed_id: Callable[[str], str]) -> None:
        self.pharmacy = pharmacy
        self.of_kind: dict[str, Prescription] = {}
        for index, kind in enumerate(KINDS):
            patient = min(index, len(PEOPLE) - 1)
            nominated = {"not-nominated": None, "held-by-closed-pharmacy": CLOSED_PHARMACY, "possible-double-supply": CLOSED_PHARMACY}.get(kind, pharmacy)
            self.of_kind[kind] = Prescription(prescriptions.prescription_id(0x5B000000001 + index, practice), NUMBERS[patient], practice,
                                              nominated, [fixed_id(f"item-{kind}")], person=PEOPLE[patient])
        self.of_kind["uncollected"].start = day(-40)

    def load(self, client: services.Client, sign: Callable[[JSON], JSON]) -> None:
        """PDS must have `PEOPLE`, who nominate the pharmacy."""
        self._order_and_let_expire(client, sign, self.of_kind["uncollected"])
        for kind, each in self.of_kind.items():
            if not self._history(client, each):
                client.ok("POST", PRESCRIBE, sign(each.order()))
            if each.nominated and kind not in ("stranded", "uncollected") and len(self._history(client, each)) == 1:
                client.release(each, each.nominated)
        cancelled = self.of_kind["cancelled-while-held"]
        if len(self._history(client, cancelled)) == 2:
            client.refused(PRESCRIBE, cancelled.cancel(), "R-0002")
        self._change(client, NUMBERS[0], lambda patient: {name: value for name, value in patient.items() if name != "extension"})
        self._change(client, NUMBERS[1], lambda patient: {"deceasedDateTime": f"{day(-1)}T12:00:00+00:00"} | patient)
        if client.send("GET", f"{DIRECTORY}/fhir/Organization/{CLOSED_PHARMACY}").status != 200:
            text = io.StringIO()
            csv.writer(text).writerows([self._row(self.pharmacy, ""), self._row(CLOSED_PHARMACY, day(-1).replace("-", ""))])
            client.ok("POST", f"{DIRECTORY}/lists", {"csv": text.getvalue()})
        twice = self.of_kind["possible-double-supply"]
        steps = [(FREE, twice.free(CLOSED_PHARMACY)), (RELEASE, twice.release(self.pharmacy)),
                 (DISPENSE, twice.dispense(self.pharmacy)), (DISPENSE, twice.dispense(CLOSED_PHARMACY))]
        for path, message in steps[len(self._history(client, twice)) - 2:]:
            client.ok("POST", path, message)
        listing = f"{prescriptions.EXCEPTIONS}?organisation={twice.prescriber}&acknowledged=true"
        processes.wait_until("the sample's exceptions", lambda: {each["kind"] for each in client.ok("GET", listing)["exceptions"]} >= set(KINDS),
                             services.RETRY_SECONDS, pause=0.2)

    def _order_and_let_expire(self, client: services.Client, sign: Callable[[JSON], JSON], prescription: Prescription) -> None:
        """The server refuses an order that has already expired, so a slow machine needs a longer validity."""
        for seconds in (1, 8, 60):
            if self._history(client, prescription):
                break
            prescription.end = prescriptions.now(seconds)
            try:
                client.ok("POST", PRESCRIBE, sign(prescription.order()))
            except ClusterError as error:
                if "PRESCRIPTION_EXPIRED" not in str(error):
                    raise
        processes.wait_until("the order's expiry", lambda: prescriptions.now() > (prescription.end or ""), services.RETRY_SECONDS, pause=0.1)

    @staticmethod
    def _history(client: services.Client, prescription: Prescription) -> list[JSON]:
        """The tracker's steps; none before the order."""
        if (prescription.id, 1) not in client.statuses(prescription.patient):
            return []
        view = client.ok("GET", f"{prescriptions.TRACKER}/{quote(prescription.id)}")
        group = next(entry["resource"] for entry in view["entry"] if entry["resource"]["resourceType"] == "RequestGroup")
        return list(group["action"][1]["action"])

    @staticmethod
    def _change(client: services.Client, number: str, change: Callable[[JSON], JSON]) -> None:
        patient = client.ok("GET", f"/fhir/Patient/{number}")
        if change(patient) != patient:
            client.ok("PUT", f"/fhir/Patient/{number}", change(patient))

    @staticmethod
    def _row(code: str, closed: str) -> list[str]:
        """Of ODS's file edispensary."""
        return [code, f"TEST ORGANISATION {code}", "Y63", "QWO", "1 TEST STREET", "", "", "LEEDS", "", "LS1 1AA", "20100401", closed,
                "INACTIVE" if closed else "ACTIVE", "RO182", *[""] * 13]
