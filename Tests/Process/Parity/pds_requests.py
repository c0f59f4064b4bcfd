"""Generates requests to the Personal Demographics Service."""

from urllib.parse import quote, urlencode

from NHS import people as p
from Parity.population import AWKWARD_TEXT, FAMILIES, GIVENS, POSTCODES, Person
from Parity.session import Session, parsed
from Parity.world import PDS

WORKERS = ("pds.worker", "pds.worker", "pds.worker", "supplier", "services-restricted", "services-emergency")
SEARCHERS = (*WORKERS, "pds.application")
READERS = (*SEARCHERS, "pds.patient", "pds.patient")
NOT_NUMBERS = (p.INVALID_NUMBER, "999100000", "ada", "999%20100%200003")


def _number(s: Session) -> str:
    return s.chance.choice(NOT_NUMBERS) if s.chance.random() < 0.03 else s.population.anyone().number


def read(s: Session) -> None:
    number = _number(s)
    s.send(READERS, "GET", f"{PDS}/Patient/{number}", patient=number)


def related_people(s: Session) -> None:
    number = _number(s)
    s.send(READERS, "GET", f"{PDS}/Patient/{number}/RelatedPerson", patient=number)


def _search(s: Session, person: Person, parameters: dict[str, str | list[str]]) -> None:
    query = {"family": person.family, "birthdate": f"eq{person.born}"} | parameters
    s.send(SEARCHERS, "GET", f"{PDS}/Patient?{urlencode(query, doseq=True, quote_via=quote)}")


def _details(s: Session, person: Person, count: int) -> dict[str, str | list[str]]:
    choice = s.chance.choice
    details = {"given": choice((person.given, person.given.upper(), [person.given, "Mair"])), "gender": person.gender,
               choice(("address-postalcode", "address-postcode")): choice((person.postcode, "YO21 3AA")),
               "general-practitioner": choice(("Y12345", "Y54321")), "phone": choice(("01632960587", "01632 960333")),
               "email": "ADA@example.org", "death-date": choice(("eq2024-03-01", "le2025-01-01")),
               "birthdate": ["ge1984-01-01", choice(("le1984-12-31", "le2020-01-01"))],
               "_max-results": choice(("1", "2", "50", "51")), "_exact-match": choice(("true", "false"))}
    return dict(s.chance.sample(list(details.items()), count))


def exact_search(s: Session) -> None:
    _search(s, s.population.anyone(), {})


def detailed_search(s: Session) -> None:
    person = s.population.anyone()
    _search(s, person, _details(s, person, s.chance.randint(1, 4)))


def fuzzy_search(s: Session) -> None:
    person = s.population.anyone()
    family, given = person.family, person.given
    family, given = s.chance.choice(((family, given), (given, family), (family + "e", given), (family, given[:-1]),
                                     (family[0] + family[:0:-1], given), (family.lower(), given[0])))
    _search(s, person, {"family": family, "given": given, "_fuzzy-match": "true"} | _details(s, person, s.chance.choice((0, 0, 1))))


def wildcard_search(s: Session) -> None:
    person = s.population.anyone()
    _search(s, person, s.chance.choice((
        {"family": f"{person.family[:2]}*"}, {"family": f"{person.family[:2]}*{person.family[-1]}"}, {"family": f"{person.family[0]}*"},
        {"given": f"{person.given[:2]}*"}, {"address-postalcode": f"{person.postcode[:2]}*"})) | _details(s, person, s.chance.randrange(2)))


def history_search(s: Session) -> None:
    person = s.population.anyone()
    family = s.chance.choice((person.family, *FAMILIES))
    _search(s, person, {"family": family, "_history": "true"} | _details(s, person, s.chance.randrange(2)))


def update(s: Session) -> None:
    choice, number = s.chance.choice, s.population.anyone(ordinary=0.7).number
    current = s.look_up("pds.worker", f"{PDS}/Patient/{number}")
    shown = parsed(current)

    def of_item(name: str, operation: dict[str, object]) -> list[dict[str, object]]:
        return [p.test(f"/{name}/0/id", (shown.get(name) or [{}])[0].get("id", "none")), operation]

    edits = (
        [p.replace("/gender", choice(("male", "female", "unknown", "other")))], [p.add("/multipleBirthInteger", choice((1, 2, 0)))],
        [p.add("/telecom/-", p.telecom(f"0163296{s.chance.randrange(10_000):04}", use=choice(("mobile", "work"))))],
        [p.add("/name/-", p.name(choice((*FAMILIES, AWKWARD_TEXT)), choice(GIVENS), choice(("nickname", "temp", "usual"))))],
        [p.add("/address/-", p.address(choice(POSTCODES), "billing", period={"start": p.day(), "end": p.day(30)}))],
        [p.add("/contact/-", p.contact())], [p.add("/extension/-", choice((p.language(), p.preference(), p.pharmacy("FB456"))))],
        of_item("telecom", p.replace("/telecom/0/value", "01632960999")), of_item("telecom", p.remove("/telecom/0")),
        of_item("name", p.replace("/name/0/family", choice(FAMILIES))), of_item("name", p.remove("/name/0")),
        of_item("address", p.replace("/address/0/postalCode", choice(POSTCODES))),
        of_item("generalPractitioner", p.replace("/generalPractitioner/0/identifier/value", "Y54321")),
        [p.test("/birthDate", "1984-01-31"), p.replace("/birthDate", "1984-02-01")], [p.replace("/id", "1")])
    patches = [operation for edit in s.chance.sample(edits, choice((1, 1, 2))) for operation in edit]
    version = current.header("etag") if s.chance.random() < 0.9 else ""
    s.send((*WORKERS, "pds.patient"), "PATCH", f"{PDS}/Patient/{number}", {"patches": patches},
           {"Content-Type": "application/json-patch+json", "If-Match": version or 'W/"1"'}, number)


def create(s: Session) -> None:
    """Half of them match a patient."""
    like = s.population.anyone()
    born = like.born if s.chance.random() < 0.5 else f"19{s.chance.randrange(40, 80)}-05-{s.chance.randrange(10, 29)}"
    more = s.chance.choice(({}, {}, {"telecom": [p.telecom()]}))
    body = p.registration(like.family, like.given, born, like.postcode, gender=like.gender, **more)
    if number := parsed(s.send(WORKERS, "POST", f"{PDS}/Patient", body, {"Content-Type": "application/json"})).get("id"):
        s.look_up("pds.worker", f"{PDS}/Patient/{number}")


WEIGHTS = {read: 16, related_people: 3, exact_search: 3, detailed_search: 4, fuzzy_search: 3, wildcard_search: 2, history_search: 2,
           update: 5, create: 2}
