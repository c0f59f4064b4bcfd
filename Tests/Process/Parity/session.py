"""Completes the generators' requests with a caller, the usual headers and at times a variation."""

import json
from collections.abc import Sequence
from typing import Any

from lib import fhir, prescriptions
from Parity import callers, variations
from Parity.pair import Pair
from Parity.population import text_of
from Parity.wire import AUTHORITY, Request, Response
from Parity.world import World

# The shares of requests that come from any caller at all, that are varied, and of writes that are sent twice.
ANY_CALLER, VARIED, REPEATED = 0.2, 0.25, 0.1


def parsed(response: Response) -> Any:
    """The body of a success in JSON; otherwise an empty object."""
    return json.loads(response.body) if response.status < 300 and response.body.startswith(b"{") else {}


class Session:
    def __init__(self, pair: Pair, world: World) -> None:
        self.pair, self.world, self.chance = pair, world, world.chance
        self.population, self.configuration = world.population, world.configuration
        # The generator that is running.
        self.kind = ""

    def caller(self, fitting: Sequence[str]) -> str:
        return self.chance.choice(callers.ALL if self.chance.random() < ANY_CALLER else fitting)

    def send(self, fitting: Sequence[str], method: str, target: str, body: Any = None, headers: dict[str, str] | None = None,
             patient: str | None = None, port: str = "FHIR") -> Response:
        """`fitting` has the callers that are likely to be allowed. A patient's token is mostly for `patient`."""
        chance, caller = self.chance, self.caller(fitting)
        if not patient or chance.random() < 0.2:
            patient = self.population.anyone().number
        request = self._request(caller, patient, method, target, body, headers)
        if chance.random() < VARIED:
            variations.vary(request, chance)
            # 0.5.0 treats the URL's parameters of a conditional create differently.
            if request.method == "POST" and headers and "If-None-Exist" in headers:
                request.target = request.target.partition("?")[0]
            # Without the version, only 0.5.0 would remove labels.
            if method == "PUT" and headers and "If-Match" in headers:
                request.set("If-Match", headers["If-Match"])
        response = self.pair.exchange(self.kind, request, caller, port)
        if method != "GET" and chance.random() < REPEATED:
            self.pair.exchange("repeated write", request, caller, port)
        return response

    def look_up(self, caller: str, target: str) -> Response:
        """A faultless read that prepares another request."""
        return self.pair.exchange("look-up", self._request(caller, "", "GET", target), caller)

    def _request(self, caller: str, patient: str, method: str, target: str, body: Any = None,
                 headers: dict[str, str] | None = None) -> Request:
        fields = {"Host": AUTHORITY, "Accept": fhir.MEDIA_TYPE, "X-Request-ID": prescriptions.new_id(),
                  "Content-Type": None if body is None else fhir.MEDIA_TYPE,
                  **callers.headers(caller, patient, self.pair.site.logins, self.chance), **(headers or {})}
        return Request(method, target, [(name, value) for name, value in fields.items() if value is not None],
                       body if body is None or isinstance(body, bytes) else text_of(body, self.chance))
