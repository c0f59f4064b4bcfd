"""A client of the subscription API, and a model of the PDS change events that a patient's history calls for."""

import json

from lib.fhir import Server
from NHS import served

MOUNT = "/multicast-notification-service"
SUBSCRIBER = "spine/pds.subscriber"
CHANGE, GP, DEATH, NUMBER = TYPES = ("pds-record-change-2", "pds-change-of-gp-2", "pds-death-notification-2", "nhs-number-change-2")


def subscription(endpoint, types=TYPES, **channel):
    return {"resourceType": "Subscription", "status": "requested", "reason": "Our patient index",
            "criteria": "eventType=" + ",".join(types),
            "channel": {"type": "rest-hook", "endpoint": endpoint, "payload": "application/cloudevents+json"} | channel}


class Subscriber:
    def __init__(self, node, token=None):
        self.base, self.token = node.fhir.rpartition("/")[0] + MOUNT, token

    def request(self, method, path="", body=None, headers=None):
        """Returns the status and the parsed body."""
        server, path = Server(self.base, token=self.token), "subscriptions" + (path and f"/{path}")
        try:
            answer = server.request(method, path, body, headers)
        finally:
            server.close()
        assert not served.violations(self.base, method, path, body, headers or {}, answer)
        return answer.status, json.loads(answer.body or "null")

    def subscribe(self, *words, **named):
        status, body = self.request("POST", body=subscription(*words, **named))
        assert status == 201, body
        return body["id"]

    def read(self, name):
        status, body = self.request("GET", name)
        assert status == 200, body
        return body

    def ids(self):
        return [entry["id"] for entry in self.read("")["entry"]]


def unmarked(event):
    return {name: value for name, value in event.items() if name not in ("marks", "warning")}


def received(receiver, path="", marked=()):
    """The accepted events, without repetitions. A repetition must equal the first delivery.

    `marked` has the NHS numbers whose marks may change between deliveries. An event has the marks of the time of sending.
    """
    events = {}
    for _, target, _, body, status in list(receiver.requests):
        if status == 200 and target == "/in" + path:
            event = json.loads(body)
            first = events.setdefault(event["id"], event)
            assert first == event or (event["subject"] in marked and unmarked(first) == unmarked(event)), (event, first)
    return list(events.values())


def of_patient(events, number):
    return [(event["versionid"], event["type"]) for event in events if event["subject"] == number]


def expected(entries):
    """(ETag, type) of each event for the entries of a Patient's whole `_history`, if none was pending when the patient was restricted."""
    def marks(patient):
        return {label["code"] for label in patient.get("meta", {}).get("security", [])}

    def number_status(patient):
        return patient.get("link") or "REDACTED" in marks(patient)

    def practice(patient):
        return [] if marks(patient) or number_status(patient) else [gp["identifier"]["value"] for gp in patient.get("generalPractitioner", [])]

    def death(patient):
        return None if "V" in marks(patient) or number_status(patient) else patient.get("deceasedDateTime")

    events, old = [], {}
    for entry in reversed(entries):
        new = entry.get("resource", {})
        is_shown, is_renumbered = bool(new) and not number_status(new), bool(new) and number_status(old) != number_status(new)
        applies = {CHANGE: is_shown or is_renumbered or not new,
                   GP: is_shown and not marks(new) and practice(old) != practice(new),
                   DEATH: is_shown and "V" not in marks(new) and death(old) != death(new),
                   NUMBER: is_renumbered}
        events += [(entry["response"]["etag"], kind) for kind in TYPES if applies[kind]]
        old = new
    return events
