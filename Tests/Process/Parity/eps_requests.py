"""Generates requests to the Electronic Prescription Service."""

from urllib.parse import quote

from lib import prescriptions as rx
from Parity.callers import PHARMACIES
from Parity.population import JSON
from Parity.session import Session
from Parity.world import Prescribed

PRIVILEGED = ("services-restricted", "services-emergency", "supplier")
TRACKERS = ("eps.tracker", "eps.tracker", "eps.tracker", *PRIVILEGED)


def _after(s: Session, step: str) -> Prescribed:
    """Mostly a prescription whose last step is this one."""
    fitting = [each for each in s.world.prescribed if each.step == step]
    return s.chance.choice(fitting if fitting and s.chance.random() < 0.85 else s.world.prescribed)


def _post(s: Session, role: str, target: str, message: JSON) -> bool:
    if s.chance.random() < 0.1:
        target = "/electronic-prescriptions/" + target.split("/", 2)[2]
    return s.send((*[role] * 12, *PRIVILEGED), "POST", target, message).status == 200


def _as_pharmacy(s: Session, prescribed: Prescribed, step: str, target: str, message: JSON) -> bool:
    if is_accepted := _post(s, f"eps.dispenser:{prescribed.pharmacy}", target, message):
        prescribed.step = step
    return is_accepted


def order(s: Session) -> None:
    prescribed = s.world.new_prescription(s.population.anyone())
    if _post(s, f"eps.prescriber:{prescribed.messages.prescriber}", rx.PRESCRIBE, prescribed.messages.order()):
        s.world.prescribed.append(prescribed)


def check_order(s: Session) -> None:
    messages = s.world.new_prescription(s.population.anyone()).messages
    _post(s, f"eps.prescriber:{messages.prescriber}", rx.PRESCRIBE.replace("$process-message", "$validate"), messages.order())


def cancel(s: Session) -> None:
    messages = _after(s, s.chance.choice(("order", "order", "release"))).messages
    # 0.5.0 names a restricted patient's pharmacy to any practice that cancels.
    # The tracker shows no organisations for such a patient.
    tracked = s.look_up("eps.tracker", f"{rx.TRACKER}/{quote(messages.id)}")
    if tracked.status == 200 and b"ods-organization-code" not in tracked.body:
        return
    _post(s, f"eps.prescriber:{messages.prescriber}", rx.PRESCRIBE, messages.cancel(s.chance.randrange(len(messages.items))))


def release(s: Session) -> None:
    prescribed, pharmacy = _after(s, s.chance.choice(("order", "order", "order", "release"))), s.chance.choice(PHARMACIES)
    if _post(s, f"eps.dispenser:{pharmacy}", rx.RELEASE, prescribed.messages.release(pharmacy)):
        prescribed.pharmacy, prescribed.step = pharmacy, "release"


def download(s: Session) -> None:
    pharmacy = s.chance.choice(PHARMACIES)
    _post(s, f"eps.dispenser:{pharmacy}", rx.RELEASE, rx.nominated_release(pharmacy))


def give_back(s: Session) -> None:
    prescribed = _after(s, "release")
    _as_pharmacy(s, prescribed, "order", rx.TASK, prescribed.messages.give_back(prescribed.pharmacy))


def dispense(s: Session) -> None:
    prescribed = _after(s, "release")
    outcomes = s.chance.choices((rx.DISPENSED, rx.NOT_DISPENSED, rx.PARTIAL, rx.OWING), (9, 1, 1, 1), k=len(prescribed.messages.items))
    message = prescribed.messages.dispense(prescribed.pharmacy, outcomes)
    if _as_pharmacy(s, prescribed, "release" if {rx.PARTIAL, rx.OWING} & set(outcomes) else "dispense", rx.DISPENSE, message):
        prescribed.notification = rx.message_id(message)


def withdraw(s: Session) -> None:
    prescribed = _after(s, "dispense")
    message = prescribed.messages.withdraw(prescribed.pharmacy, prescribed.notification or rx.new_id())
    _as_pharmacy(s, prescribed, "release", rx.TASK, message)


def claim(s: Session) -> None:
    prescribed = _after(s, "dispense")
    _as_pharmacy(s, prescribed, "claim", rx.CLAIM, prescribed.messages.claim(prescribed.pharmacy))


def track(s: Session) -> None:
    messages = s.chance.choice(s.world.prescribed).messages
    name = quote(messages.id)
    s.send(TRACKERS, "GET", rx.TRACKER + s.chance.choice((
        f"?nhsNumber={messages.patient}", f"?nhsNumber={s.population.anyone().number}", f"?prescriptionId={name}", f"/{name}",
        f"/{name}?issueNumber=2")))


WEIGHTS = {order: 4, check_order: 1, cancel: 2, release: 5, download: 1, give_back: 1, dispense: 4, withdraw: 1, claim: 2, track: 5}
