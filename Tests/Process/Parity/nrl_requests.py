"""Generates requests to the National Record Locator."""

from urllib.parse import urlencode

from lib import pointers
from NHS.pointers import about
from Parity.callers import PRACTICES
from Parity.population import JSON
from Parity.session import Session
from Parity.wire import Response
from Parity.world import NRL, POINTER_TYPES, Pointer

APIS = ("producer", "consumer", "consumer")


def _send(s: Session, api: str, organisation: str, method: str, rest: str, body: JSON | None = None) -> Response:
    fitting = (*[f"nrl.{api}:{organisation}"] * 9, "consumer-of-one-type", "services-restricted", "services-emergency")
    return s.send(fitting, method, NRL.format(api) + rest, body, {"NHSD-End-User-Organisation-ODS": organisation})


def _create(s: Session, number: str, kind: str, custodian: str, replaces: list[str]) -> None:
    response = _send(s, "producer", custodian, "POST", "", pointers.pointer(number, kind, custodian, replaces))
    if response.status == 201:
        s.world.pointers.append(Pointer(response.header("location").rpartition("/")[2], number, custodian, kind))


def create(s: Session) -> None:
    _create(s, s.population.anyone().number, s.chance.choice(POINTER_TYPES), s.chance.choice(PRACTICES), [])


def change(s: Session) -> None:
    """Supersedes, updates or deletes a pointer."""
    old, way = s.chance.choice(s.world.pointers), s.chance.choice(("POST", "PUT", "PUT", "DELETE"))
    if way == "POST":
        # The receipt of a create has a digest of the body, so the body must be the same at both servers.
        old = s.chance.choice([each for each in s.world.pointers if each.id[-36:] in s.world.ids])
        _create(s, old.number, old.kind, old.custodian, [old.id])
    else:
        body = pointers.pointer(old.number, old.kind, old.custodian, id=old.id, description="Révised") if way == "PUT" else None
        _send(s, "producer", old.custodian, way, f"/{old.id}", body)


def read(s: Session) -> None:
    _send(s, s.chance.choice(APIS), s.chance.choice(PRACTICES), "GET", f"/{s.chance.choice(s.world.pointers).id}")


def search(s: Session) -> None:
    number = s.chance.choice((s.chance.choice(s.world.pointers), s.population.anyone())).number
    parameters = about(number, **s.chance.choice(({}, {}, {"type": f"{pointers.SNOMED}|{pointers.CRISIS_PLAN}"})))
    api, organisation = s.chance.choice(APIS), s.chance.choice(PRACTICES)
    if s.chance.random() < 0.25:
        _send(s, api, organisation, "POST", "/_search", parameters)
    else:
        _send(s, api, organisation, "GET", f"?{urlencode(parameters)}")


WEIGHTS = {create: 2, change: 2, read: 2, search: 3}
