"""The demo's prescriptions, which are written and dispensed while a zone is down."""

from collections.abc import Sequence

from . import prescriptions, services
from .clinical import BORN, FAMILY, GIVEN, NUMBER
from .cluster import Node
from .prescriptions import CLAIM, DISPENSE, PRESCRIBE, RELEASE, Prescription
from .signing import Signer

PRACTICE, PHARMACY, RIVAL = "Y99999", "FA123", "FB456"


class Dispensing:
    """Three prescriptions of the demo's patient."""

    def __init__(self, nodes: Sequence[Node], signer: Signer) -> None:
        self.client, self.signer = services.Client(nodes), signer
        self.earlier, self.new, self.held = (
            Prescription(prescriptions.prescription_id(serial, PRACTICE), NUMBER, PRACTICE, person=(FAMILY, GIVEN, "female", BORN))
            for serial in (1, 2, 3))
        self.expected = {self.earlier.id: services.CLAIMED, self.new.id: services.CLAIMED,
                         self.held.id: services.WITH_DISPENSER}

    def refuse_forgery(self) -> None:
        """The first prescription, with a quantity that was changed after signing."""
        order = self.signer.signed(self.client, self.earlier.order())
        prescriptions.first_item(order)["dispenseRequest"]["quantity"]["value"] *= 10
        self.client.refused(PRESCRIBE, order, "INVALID_VALUE")
        self.client.check_statuses(NUMBER, {})

    def begin(self) -> None:
        self._order_and_release(self.earlier)

    def refuse_rival_without(self, lost: Node) -> None:
        """From now on, each request goes to the lost node first, as from a client that has not noticed."""
        self.client.nodes = [lost, *(node for node in self.client.nodes if node is not lost)]
        self._refuse_rival(self.client, self.earlier)

    def work(self) -> None:
        self._order_and_release(self.new)
        self._order_and_release(self.held)
        for each in (self.earlier, self.new):
            self._dispense_and_claim(self.client, each)
        self.client.check_statuses(NUMBER, self.expected)

    def check(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            services.Client([node]).check_statuses(NUMBER, self.expected)

    def continue_in(self, restored: Sequence[Node]) -> None:
        self.check(restored)
        client = services.Client(restored)
        self._refuse_rival(client, self.held)
        self._dispense_and_claim(client, self.held)
        client.check_statuses(NUMBER, self.expected | {self.held.id: services.CLAIMED})

    def _order_and_release(self, prescription: Prescription) -> None:
        self.client.ok("POST", PRESCRIBE, self.signer.signed(self.client, prescription.order()))
        self.client.release(prescription, PHARMACY)

    @staticmethod
    def _refuse_rival(client: services.Client, prescription: Prescription) -> None:
        client.refused(RELEASE, prescription.release(RIVAL), "PRESCRIPTION_WITH_ANOTHER_DISPENSER")

    @staticmethod
    def _dispense_and_claim(client: services.Client, prescription: Prescription) -> None:
        client.ok("POST", DISPENSE, prescription.dispense(PHARMACY))
        client.ok("POST", CLAIM, prescription.claim(PHARMACY))
