"""Generates requests to the Summary Care Record."""

from lib import summaries
from Parity.population import AWKWARD_TEXT
from Parity.session import Session

WRITERS = ("scr.writer", "scr.writer", "supplier", "services-restricted", "services-emergency")
READERS = (*WRITERS, "scr.reader", "scr.application")


def latest(s: Session) -> None:
    s.send(READERS, "GET", summaries.latest_path(s.population.anyone().number))


def read(s: Session) -> None:
    number, summary = s.chance.choice(list(s.world.summaries.items()))
    s.send(READERS, "GET", summaries.read_path(number if s.chance.random() < 0.8 else s.population.anyone().number, summary))


def upload(s: Session) -> None:
    number = s.population.anyone().number
    bundle = summaries.upload(number, s.world.summaries.get(number) if s.chance.random() < 0.9 else None,
                              sections=s.chance.choice((None, {"Allergies and Adverse Reactions": AWKWARD_TEXT})))
    if s.send((*WRITERS, "scr.application"), "POST", summaries.UPLOAD, bundle).status == 201:
        s.world.summaries[number] = summaries.id_of(bundle)


def set_permission(s: Session) -> None:
    s.send(WRITERS, "POST", summaries.SET_PERMISSION, summaries.permission(s.population.anyone().number, s.chance.choice(("Ask", "No", "Yes"))))


def alert(s: Session) -> None:
    s.send(READERS, "POST", summaries.ALERT, summaries.alert(s.population.anyone().number, reason=s.chance.choice("5551")))


WEIGHTS = {latest: 3, read: 3, upload: 2, set_permission: 1, alert: 1}
