"""Followers that keep a copy of a base's resources, from incremental exports or from notifications."""

import json
from urllib.parse import quote

BACKPORT = "http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport"


def below_base(url):
    return url.split("/", 4)[4]


def by_name(resources):
    """Marks are left out, because they are no changes."""
    return {f"{resource['resourceType']}/{resource['id']}": resource | {"meta": resource["meta"] | {"tag": None}} for resource in resources}


def search(send, query):
    """`send(method, path, statuses, body, headers)` repeats a request to a base until it has an answer."""
    found, path = {}, quote(query, safe="?=&,/:")
    while path:
        page = json.loads(send("GET", path).body)
        found |= by_name(entry["resource"] for entry in page.get("entry", []) if entry["search"]["mode"] == "match")
        path = next((below_base(link["url"]) for link in page["link"] if link["relation"] == "next"), None)
    return found


class ExportFollower:
    def __init__(self, send, kick_off):
        self.send, self.kick_off, self.copy, self.since, self.restarts = send, kick_off, {}, "", 0

    def catch_up(self):
        """Returns the copy. It starts again if the server no longer has the past."""
        def lines(section):
            return [json.loads(line) for file in manifest.get(section, []) for line in self.send("GET", below_base(file["url"])).body.splitlines()]

        started = self.send("GET", self.kick_off + self.since, (202, 410) if self.since else (202,), None, {"Prefer": "respond-async"})
        if started.status == 410:
            self.copy, self.since, self.restarts = {}, "", self.restarts + 1
            return self.catch_up()
        status = below_base(started.headers["content-location"])
        manifest = json.loads(self.send("GET", status).body)
        self.copy |= by_name(lines("output"))
        for bundle in lines("deleted"):
            self.copy.pop(bundle["entry"][0]["request"]["url"], None)
        self.since = "&_since=" + quote(manifest["transactionTime"])
        # 404 follows an attempt whose outcome was unknown.
        self.send("DELETE", status, (202, 404))
        return self.copy


class NotifiedFollower:
    """It subscribes, and then starts from a search."""

    def __init__(self, send, name, query, receiver):
        self.path, self.receiver = f"/in/{name}", receiver
        send("PUT", f"Subscription/{name}", (200, 201), {
            "resourceType": "Subscription", "id": name, "status": "requested", "reason": "A copy", "criteria": "urn:spine:topic:changes",
            "_criteria": {"extension": [{"url": f"{BACKPORT}-filter-criteria", "valueString": query}]},
            "channel": {"type": "rest-hook", "endpoint": f"{receiver.url}/{name}", "payload": "application/fhir+json",
                        "_payload": {"extension": [{"url": f"{BACKPORT}-payload-content", "valueCode": "full-resource"}]}}})
        self.first = search(send, query)

    def received(self):
        """Returns the copy."""
        copy = dict(self.first)
        for body in [body for _, path, _, body, _ in list(self.receiver.requests) if path == self.path]:
            for entry in json.loads(body)["entry"][1:]:
                if entry["request"]["method"] == "DELETE":
                    copy.pop(entry["request"]["url"], None)
                else:
                    copy |= by_name([entry["resource"]])
        return copy
