"""Two requests race for a caller's last Subscription, again and again. Exactly one may win."""

import itertools
import threading
from functools import partial

from .deployment import CARE_BASE, SUBSCRIPTIONS_PER_CALLER
from .rest import REST
from .waiting import Failure, concurrently, in_background

PAUSE_SECONDS = 6


class SubscriptionQuota:
    def __init__(self, caller: REST, other: REST) -> None:
        self.caller, self.other = caller, other
        self.stops, self.ids = threading.Event(), itertools.count()
        self.client = in_background(self._run)

    def finish(self) -> None:
        """Raises if the quota was not kept."""
        self.stops.set()
        self.client.result()

    def _run(self) -> None:
        for _ in range(SUBSCRIPTIONS_PER_CALLER - 1):
            self._subscribe(self.caller, (200, 201))
        while True:
            concurrently(*[partial(self._subscribe, self.caller, (200, 201, 422))] * 2)
            ids = [entry["resource"]["id"] for entry in self.caller.request("GET", f"/{CARE_BASE}/Subscription")["entry"]]
            ids = [name for name in ids if name.startswith("quota-")]
            if len(ids) != SUBSCRIPTIONS_PER_CALLER:
                raise Failure(f"a caller with a quota of {SUBSCRIPTIONS_PER_CALLER} has the Subscriptions {ids}")
            if self.stops.wait(PAUSE_SECONDS):
                self._subscribe(self.other, (200, 201))
                return
            self.caller.request("DELETE", f"/{CARE_BASE}/Subscription/{ids[0]}", (200, 204))

    def _subscribe(self, caller: REST, statuses: tuple[int, ...]) -> None:
        """Nothing matches its criteria."""
        name = f"quota-{next(self.ids)}"
        caller.request("PUT", f"/{CARE_BASE}/Subscription/{name}", statuses, {
            "resourceType": "Subscription", "id": name, "status": "requested", "reason": "The quota", "criteria": "Flag",
            "channel": {"type": "rest-hook", "endpoint": caller.deployment.webhook.url + "/quota"}})
