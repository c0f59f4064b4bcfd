"""Prescribers and pharmacies that race, and a check of all they were told against the tracker and the life cycle."""

import math
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from random import Random

from lib import prescriptions as rx
from NHS import eps_client as e

# Written from docs/reference/eps.md: the statuses before and after each kind of step.
LIFE_CYCLE = {
    "open": {("9000", "0001")},
    "release": {("0001", "0002"), ("0002", "0002"), ("0003", "0003")},
    "return": {("0002", "0001"), ("0002", "0005")},
    "dispense": {(before, after) for before in ("0002", "0003") for after in ("0003", "0006", "0007")},
    "withdraw": {(before, after) for before in ("0003", "0006", "0007") for after in ("0002", "0003")},
    "claim": {("0006", "0008"), ("0007", "0009")},
    "R-0001": {("0001", "0001"), ("0001", "0005")}, "R-0002": {("0002", "0002")}, "R-0003": {("0003", "0003")},
    "R-0004": {("0006", "0006"), ("0008", "0008")}}
TITLES = {"upload": "order", "opened": "open", "Release": "release", "return": "return", "withdrawal": "withdraw",
          "claim": "claim", "Dispense notification": "dispense", "was cancelled": "R-0001", "dispenser active": "R-0003",
          "With dispenser.": "R-0002", "has been dispensed": "R-0004"}
RETRY_SECONDS = 180


@dataclass
class Told:
    """A request that was accepted."""

    kind: str
    issue: int | None
    organisation: str
    began: float
    ended: float


def kind_of(action):
    return next(kind for text, kind in TITLES.items() if text in action["title"])


class Traffic:
    """`connect(chance, seconds)` returns an `EPS` with that timeout at some member, which may be down."""

    def __init__(self, connect, pharmacies, prescribers, seed, pause):
        self.connect, self.pharmacies, self.prescribers, self.seed, self.pause = connect, pharmacies, prescribers, seed, pause
        self.ordered, self.told, self.nominated = [], defaultdict(list), []
        self.counts, self.stops = Counter(), threading.Event()
        self.pool = ThreadPoolExecutor(3 * len(pharmacies) + len(prescribers))
        self.running, self.is_abandoned = [], False

    def start(self):
        self.running = [self.pool.submit(self._repeat, self._prescribe, code) for code in self.prescribers]
        self.running += [self.pool.submit(self._repeat, self._dispense, code) for code in self.pharmacies]

    def progress(self):
        """The number of claims. Raises the failure of a prescriber or pharmacy."""
        for future in self.running:
            if future.done():
                future.result()
        return self.counts["claim"]

    def stop(self):
        self.stops.set()
        for future in self.running:
            future.result()

    def abandon(self):
        """Ends the clients of a cluster that is gone."""
        self.is_abandoned = True
        self.stops.set()

    def _repeat(self, work, code):
        """Slow responses slow the clients down, so that they do not overload a busy machine."""
        chance, took = Random(f"{self.seed} {code}"), 0
        while not self.stops.wait(chance.expovariate(1 / self.pause) + min(3 * took, 15)):
            began = time.monotonic()
            work(code, chance)
            took = time.monotonic() - began

    def _settled(self, chance, request):
        deadline, seconds = time.monotonic() + RETRY_SECONDS, 3
        while True:
            try:
                response = request(self.connect(chance, seconds))
                if response.status not in (408, 429, 503):
                    return response
            except OSError as error:
                response = error
                seconds = min(2 * seconds, 24) if isinstance(error.__cause__, TimeoutError) else seconds
            self.counts["retry"] += 1
            assert time.monotonic() < deadline and not self.is_abandoned, response
            time.sleep(0.3)

    def _send(self, message, chance):
        """Returns the response and the times between which it took effect."""
        request_id, began = rx.new_id(), time.monotonic()
        response = self._settled(chance, lambda eps: eps.send(message, request_id))
        ended = time.monotonic()
        if response.status == 200 and chance.random() < 0.2:
            again = self._settled(chance, lambda eps: eps.send(message, request_id))
            assert e.is_repetition(again, response), f"a retry got {again}, not {response}"
        return response, (began, ended)

    def _step(self, kind, prescription, issue, code, message, chance):
        response, times = self._send(message, chance)
        assert response.status == 200, response
        self.told[prescription.id].append(Told(kind, issue, code, *times))
        self.counts[kind] += 1

    def _prescribe(self, code, chance):
        # A backlog only slows the orders down. All of it may be cancelled, and would then never lead to a claim.
        if len(self.ordered) > self.counts["claim"] * 2 + 2 * len(self.prescribers) and chance.random() < 0.95:
            return
        prescription = e.new(prescriber=code, nominated=chance.choice([*self.pharmacies, None]), repeats=chance.choice((0, 0, 2)),
                             days=chance.choice((1, 28)))
        self.ordered.append(prescription)
        self._step("order", prescription, None, code, prescription.order(), chance)
        if chance.random() < 0.3:
            time.sleep(chance.random() * self.pause)
            response, times = self._send(prescription.cancel(), chance)
            status, result = e.outcome(response)
            assert result in ("R-0001", "R-0002", "R-0003", "R-0004") and (status == 200) == (result == "R-0001"), response
            self.counts[result] += 1
            self.told[prescription.id].append(Told(result, None, code, *times))

    def _release(self, code, prescription, chance):
        response, times = self._send(prescription.release(code) if prescription else rx.nominated_release(code), chance)
        if prescription and response.status == 400:
            assert response.code in ("PRESCRIPTION_WITH_ANOTHER_DISPENSER", "PRESCRIPTION_CANCELLED", "PRESCRIPTION_DISPENSED",
                                     "RESOURCE_NOT_FOUND"), response
            self.counts[response.code] += 1
            return []
        assert e.orders(response, "failedPrescriptions") == []
        released = rx.released(response.json)
        for identity, issue in released:
            self.told[identity].append(Told("release", issue, code, *times))
        if not prescription:
            self.nominated += released
        return released

    def _dispense(self, code, chance):
        if chance.random() < 0.5 and self.ordered:
            released = self._release(code, chance.choice(self.ordered[-3:]), chance)
        else:
            tills = [self.pool.submit(self._release, code, None, Random(chance.random())) for _ in range(2)]
            released = [each for till in tills for each in till.result()]
        for identity, issue in released:
            prescription = next(each for each in self.ordered if each.id == identity)
            self._complete(code, prescription, issue, chance)

    def _complete(self, code, prescription, issue, chance):
        def step(kind, message):
            self._step(kind, prescription, issue, code, message, chance)

        roll = chance.random()
        if roll < 0.15:
            return step("return", prescription.give_back(code, issue))
        if roll < 0.4:
            step("dispense", partial := prescription.dispense(code, [rx.PARTIAL], issue))
            if roll < 0.3:
                step("withdraw", prescription.withdraw(code, rx.message_id(partial), issue))
        step("dispense", prescription.dispense(code, issue=issue))
        step("claim", prescription.claim(code, issue))
        if roll > 0.9:
            self._send(prescription.claim(code, issue), chance)[0].error(400, "INVALID_STATE_TRANSITION")
        return None

    def check(self):
        """After `stop`."""
        chance = Random(self.seed)
        for code in self.pharmacies:
            while self._release(code, None, chance):
                pass
        self.pool.shutdown()
        assert len(set(self.nominated)) == len(self.nominated), "two nominated downloads overlap"
        for prescription in self.ordered:
            assert all(is_due(prescription, issue) for identity, issue in self.nominated if identity == prescription.id), prescription
            views = [self._settled(chance, lambda eps, issue=issue, identity=prescription.id: eps.view(identity, issue)).ok().json
                     for issue in range(1, prescription.repeats + 2)]
            try:
                check_history(prescription, self.told[prescription.id], views)
            except AssertionError as error:
                raise AssertionError(f"{prescription}: {error}\n{self.told[prescription.id]}\n{[history_of(view) for view in views]}") from None


def is_due(prescription, issue):
    """Within seven days of the order."""
    return (issue - 1) * prescription.days <= 7


def history_of(view):
    """(kind, status, organisation) of each step, and the status now."""
    group, = e.resources(view, "RequestGroup")
    steps = [(kind_of(action), action["code"][0]["coding"][0]["code"],
              action["participant"][0]["extension"][0]["valueReference"]["identifier"]["value"]) for action in group["action"][1]["action"]]
    now, = [part["valueCoding"]["code"] for each in group["extension"] if each["url"].endswith("PrescriptionStatusHistory")
            for part in each["extension"] if part["url"] == "status"]
    return steps, now


def check_history(prescription, told, views):
    """`views`: the tracker's, of each issue."""
    unmatched, is_cancelled = sorted(told, key=lambda each: each.began), any(each.kind.startswith("R-") for each in told)
    is_previous_done, latest_start = True, -math.inf
    for issue, view in enumerate(views, 1):
        steps, now = history_of(view)
        status, holder = "0001" if issue == 1 else "9000", None
        for kind, after, organisation in steps[0 if issue == 1 else 1:]:
            assert kind == "order" or (status, after) in LIFE_CYCLE[kind], f"{kind} led from {status} to {after}"
            assert is_previous_done, f"issue {issue} began before the previous one was dispensed"
            if kind == "release" and status == "0001":
                holder = organisation
            assert kind in ("order", "open") or kind.startswith("R-") or organisation == holder, f"{organisation} acted while {holder} held it"
            status = after
            if kind == "open":
                continue
            match = next((each for each in unmatched if (each.kind, each.organisation) == (kind, organisation) and each.issue in (None, issue)), None)
            assert match, f"nobody was told of the {kind} of issue {issue} by {organisation}"
            unmatched.remove(match)
            # The claim of one issue may follow steps of the next.
            assert match.ended >= latest_start, f"{match} is recorded after a request that began later"
            if status not in ("0008", "0009") and not (issue < len(views) and status == "0006"):
                latest_start = max(latest_start, match.began)
        waits = status in ("0001", "9000")
        assert now == ("0005" if waits and is_cancelled else status), f"issue {issue} is {now} after {status}"
        if now == "0001" and prescription.nominated and is_due(prescription, issue):
            assert ("return", "0001", prescription.nominated) in steps, f"no download brought issue {issue}"
        if issue > 1 and is_previous_done and not is_cancelled:
            assert status != "9000", f"issue {issue} did not open"
        is_previous_done = status in ("0006", "0007", "0008", "0009")
    assert not unmatched, f"accepted, but not in the history: {unmatched}"
