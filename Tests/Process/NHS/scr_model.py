"""Random clients of a few patients' Summary Care Records, and the check of their results against the stored history."""

import base64
import json
from collections import Counter

from lib import summaries
from NHS.clients import new_id


class Model:
    """`call` takes a function of an `SCR` client, and repeats it at some node until the response is definite."""

    def __init__(self, numbers, call):
        self.numbers, self.call = numbers, call
        # By UUID: the NHS number and the Bundle of each upload that was sent, and then its status.
        self.sent, self.statuses = {}, {}
        # The NHS number and the code of each permission that was set.
        self.permissions = []
        # The NHS number and the UUID of each summary that a response named.
        self.seen = set()

    def step(self, chance):
        """Threads may call it at once."""
        number, headers = chance.choice(self.numbers), {"X-Request-ID": new_id()}
        if chance.random() < 0.3:
            code = chance.choice(("No", "Ask", "Ask"))
            self.call(lambda scr: scr.permit(number, code, headers)).ok(201)
            self.permissions.append((number, code))
            return
        found = self.call(lambda scr: scr.latest(number))
        latest = None if found.status == 403 else summaries.latest_id(found.ok().json)
        if latest:
            self.seen.add((number, latest))
            read = self.call(lambda scr: scr.read(number, latest))
            if read.status != 403 and read.ok().json["total"]:
                assert read.json["entry"] == self.sent[latest][1]["entry"], f"{latest} differs from its upload"
        bundle = summaries.upload(number, latest)
        self.sent[summaries.id_of(bundle)] = number, bundle
        response = self.call(lambda scr: scr.upload(bundle, headers))
        if response.status == 403:
            response.error(403, "consent")
        elif response.status != 201:
            response.error(400, "latest UUID")
        self.statuses[summaries.id_of(bundle)] = response.status

    def problems(self, history):
        """`history` gives all versions of a `Type/id`, oldest first."""
        return [f"{number}: {problem}" for number in self.numbers
                for problem in self._problems(number, history(f"DocumentReference/scr-{number}"), history(f"Consent/scr-{number}"))]

    def _problems(self, number, documents, consents):
        def version(resource):
            return int(resource["meta"]["versionId"])

        def code(consent):
            return consent["provision"]["securityLabel"][0]["code"]

        stored = [document["masterIdentifier"]["value"] for document in documents]
        accepted = [uuid for uuid, status in self.statuses.items() if status == 201 and self.sent[uuid][0] == number]
        if sorted(stored) != sorted(accepted):
            yield f"the stored summaries are {stored}, and the accepted ones {accepted}"
            return
        if unknown := {uuid for patient, uuid in self.seen if patient == number} - set(stored):
            yield f"{unknown} were the latest, and are not stored"
        for previous, uuid, document in zip([None, *stored], stored, documents, strict=False):
            bundle = json.loads(base64.b64decode(document["content"][0]["attachment"]["data"]))
            named = [each["targetIdentifier"]["value"] for each in bundle["entry"][0]["resource"].get("relatesTo", [])]
            if bundle != self.sent[uuid][1]:
                yield f"{uuid} differs from its upload"
            if named != ([previous] if previous else []):
                yield f"{uuid} names {named}, and replaced {previous}"
            # A patient's resources share a partition, so their versions have one order.
            if [code(consent) for consent in consents if version(consent) < version(document)][-1:] == ["No"]:
                yield f"{uuid} was stored without consent"
        uploads = set(map(version, documents))
        applied = Counter(code(consent) for consent in consents if version(consent) not in uploads)
        if applied != (asked := Counter(value for patient, value in self.permissions if patient == number)):
            yield f"the stored permissions are {applied}, and the accepted ones {asked}"


def versions(server, path):
    """Of a resource, oldest first."""
    found, query = [], "_count=1000"
    while query:
        answer = server.get(f"{path}/_history?{query}")
        if answer.status == 404:
            return []
        if answer.status != 200:
            raise OSError(f"the history of {path}: {answer}")
        page = json.loads(answer.body)
        found += [entry["resource"] for entry in page["entry"]]
        query = next((link["url"].partition("?")[2] for link in page["link"] if link["relation"] == "next"), None)
    return found[::-1]
