"""Migrations, Questionnaires, X-Provenance and unindexed parameters, in a base that the restores and the replay are compared with."""

import json
from typing import TYPE_CHECKING

from NHS.eps_client import resources

from .deployment import CARE_BASE
from .rest import REST
from .timing import COMMAND_SECONDS, POLL_SECONDS
from .waiting import Failure, eventually, require

if TYPE_CHECKING:
    from .world import World

VERSIONS = 3


def answer_a_questionnaire(root: REST, turn: int) -> None:
    name, once = f"soak-{turn}", {"If-None-Match": "*"}
    form = {"resourceType": "Questionnaire", "id": name, "url": f"urn:soak:{turn}", "status": "active", "item": [{"linkId": "a", "type": "boolean"}]}
    wrong = {"resourceType": "QuestionnaireResponse", "id": name, "questionnaire": form["url"], "status": "completed",
             "item": [{"linkId": "a", "answer": [{"valueString": "yes"}]}]}
    root.request("PUT", f"/{CARE_BASE}/Questionnaire/{name}", (201, 412), form, once)
    if "takes a value of type" not in str(outcome := root.request("POST", f"/{CARE_BASE}/QuestionnaireResponse/$validate", body=wrong)):
        raise Failure(f"a wrong answer to {name} got {outcome}")
    provenance = json.dumps({"resourceType": "Provenance", "agent": [{"who": {"display": name}}]})
    root.request("PUT", f"/{CARE_BASE}/QuestionnaireResponse/{name}", (201, 412), wrong, once | {"X-Provenance": provenance})
    found = resources(root.request("GET", f"/{CARE_BASE}/Provenance?target=QuestionnaireResponse/{name}"), "Provenance")
    if len(found) != 1:
        raise Failure(f"one write of {name} has the Provenances {found}")


def switch_a_parameter(root: REST, turn: int) -> None:
    """Off and on in turn. A search by it is refused, or finds the response that was written before the switch."""
    def attempt() -> None:
        found = root.request("GET", f"/{CARE_BASE}/QuestionnaireResponse?status=completed&questionnaire=urn:soak:{turn}", (200, 400))
        is_refused = "is not indexed" in str(found)
        if not is_refused and len(resources(found, "QuestionnaireResponse")) != 1:
            raise Failure(f"a search by a parameter that is being switched returned {found}")
        require(is_refused == is_off, "the switch has no effect yet")

    is_off, name = turn % 2 == 0, f"no-status-{turn // 2}"
    url = f"/{CARE_BASE}/SearchParameter/{name}"
    if is_off:
        root.request("PUT", url, (201, 412), {
            "resourceType": "SearchParameter", "id": name, "url": f"urn:soak:{name}", "name": "Unindexed", "status": "active", "description": "Off",
            "code": "status", "base": ["QuestionnaireResponse"], "type": "token",
            "extension": [{"url": "urn:spine:unindexed", "valueBoolean": True}]}, {"If-None-Match": "*"})
    else:
        root.request("DELETE", url, (200, 204))
    eventually(f"the switch of {name}", attempt, pause=POLL_SECONDS)


def migrate(world: "World", root: REST, turn: int) -> None:
    """Resumes after each failure, and must store every version once."""
    def attempt() -> None:
        urls = ",".join(node.fhir for node in deployment.healthy)
        done = deployment.ctl("root", {"SPINE_FHIR_TOKEN": root.connections.token}).run(
            "fhir", "migrate", export, "--state", world.folder / name, "--url", urls, "--base", CARE_BASE, "--notify", "--timeout", COMMAND_SECONDS,
            "--cacert", keys / "ca.pem", "--cert", keys / "client.pem", "--key", keys / "client-key.pem", seconds=600)
        if done.returncode not in (1, 2, 3):
            raise Failure(f"the migration of {name} exited with {done.returncode}: {done.stderr[-2000:]}")
        # The base's other resources are deviations.
        require(done.returncode == 2, done.stderr[-2000:])

    deployment, name = world.deployment, f"moved-{turn}"
    keys, export, newest_first = deployment.certificates, world.folder / f"{name}.ndjson", [str(n) for n in range(VERSIONS, 0, -1)]
    export.write_text("\n".join(
        json.dumps({"resourceType": "Location", "id": name, "name": n, "meta": {"versionId": n, "lastUpdated": f"200{n}-01-01T00:00:00Z"}})
        for n in newest_first))
    eventually(f"the migration of {name}", attempt, pause=POLL_SECONDS)
    stored = [each["name"] for each in resources(root.request("GET", f"/{CARE_BASE}/Location/{name}/_history"), "Location")]
    if stored != newest_first:
        raise Failure(f"the migration of {name} stored the versions {stored}")
