"""A prescriber and two pharmacies that race. All they were told must fit the tracker and the life cycle."""

from random import Random
from typing import TYPE_CHECKING, Any

from lib import signing
from NHS.eps_client import EPS
from NHS.eps_history import Traffic

from .rest import REST

if TYPE_CHECKING:
    from .world import World

PRESCRIBERS, PHARMACIES = ["Y99999"], ["FA001", "FA002"]
ROLES = ["spine/eps.tracker", *(f"spine/eps.prescriber:{code}" for code in PRESCRIBERS),
         *(f"spine/eps.dispenser:{code}" for code in PHARMACIES)]
PAUSE_SECONDS = 4


def signed(service: REST, order: Any) -> Any:
    return service.deployment.signer.sign(order, service.request("POST", signing.PREPARE, body=signing.unsigned(order)))


class SignedTraffic(Traffic):
    service: REST

    def _step(self, kind: str, prescription: Any, issue: int | None, code: str, message: Any, chance: Random) -> None:
        super()._step(kind, prescription, issue, code, signed(self.service, message) if kind == "order" else message, chance)


class Prescriptions:
    def __init__(self, world: "World", user: str, seed: int) -> None:
        """Starts the clients, as the user."""
        for role in ROLES:
            world.insist("role", "add", role)
            world.insist("user", "grant-role", user, role)
        self.world = world
        self.traffic = SignedTraffic(self._connect, PHARMACIES, PRESCRIBERS, seed, PAUSE_SECONDS)
        self.traffic.service = REST(world.deployment, world.connections)
        self.traffic.start()

    def _connect(self, chance: Random, seconds: float) -> EPS:
        connections = self.world.connections
        return EPS(chance.choice(self.world.deployment.healthy), connections.token, connections.tls, seconds)

    def finish(self) -> list[str]:
        """Stops the clients, and returns the problems."""
        try:
            self.traffic.stop()
            self.traffic.check()
        except AssertionError as error:
            return [f"prescriptions: {error}"]
        self.world.log(f"checked {len(self.traffic.ordered)} prescriptions: {dict(self.traffic.counts)}")
        return []
