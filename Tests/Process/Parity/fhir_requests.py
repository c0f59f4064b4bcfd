"""Generates requests to the FHIR bases."""

import re
from urllib.parse import quote, urlencode

from lib import prescriptions
from NHS import people as p
from Parity import population
from Parity.session import Session, parsed
from Parity.variations import FUTURE, PAST, XML
from Parity.wire import Response
from Parity.world import PDS

WRITERS = ("administrator", "administrator", "administrator-override", "root", "writer", "user", "user-restricted", "patient")
READERS = (*WRITERS, "user", "patient", "system-reader", "reader", "user-emergency", "user-filtered", "patient-reader")
# The types of the services' records.
SERVICE_TYPES = {"eps": ("Task", "Bundle", "Claim"), "scr": ("Bundle", "Consent", "DocumentReference"), "nrl": ("DocumentReference",)}
DOCUMENTS = ("/fhir/.well-known/smart-configuration", "/fhir/metadata?mode=terminology", "/fhir-none/Patient", "/fhir/Nonsense/1", "/",
             f"{PDS}/Coverage", "/personal-demographics/number-blocks", "/fhir-dispensing/FHIR/R4/Nonsense")


def _patient_base(s: Session) -> str:
    return s.chance.choice(("fhir", s.configuration.base("pds")))


def _resource(s: Session, patients: float = 0.5) -> tuple[str, str]:
    """The path of a resource, and its patient. That share of them are Patients."""
    if s.chance.random() < patients:
        number = s.population.anyone().number
        return f"/{_patient_base(s)}/Patient/{number}", number
    base, name, number = s.chance.choice(s.world.resources)
    return f"/{base}/{name}", number


def _get_pages(s: Session, target: str, patient: str | None = None) -> Response:
    """Follows up to two links as the same kind of caller. Returns the first page."""
    fitting = (s.chance.choice(READERS),)
    first = page = s.send(fitting, "GET", target, patient=patient)
    for _ in range(2):
        links = [link["url"] for link in parsed(page).get("link", []) if link.get("relation") in ("next", "previous")]
        if links and (path := re.search(r"/fhir(-\w+)?[/?].*", s.chance.choice(links))):
            page = s.send(fitting, "GET", path[0], patient=patient)
    return first


def _remember(s: Session, response: Response, patient: str) -> None:
    if response.status == 201 and (name := re.search(r"/fhir/(\w+/[^/]+)/_history", response.header("location"))):
        s.world.resources.append(("fhir", name[1], patient))


def read(s: Session) -> None:
    path, patient = _resource(s)
    form = s.chance.choice(("", "", "", "", "?_format=xml", "?_summary=true", "?_elements=name,address,code", "?_pretty=true"))
    s.send(READERS, s.chance.choice(("GET",) * 7 + ("HEAD",)), path + form, patient=patient)


def conditional_read(s: Session) -> None:
    path, patient = _resource(s)
    version = s.look_up("administrator", path).header("etag")
    s.send(READERS, "GET", path, patient=patient, headers=s.chance.choice((
        {"If-None-Match": version}, {"If-None-Match": f'W/"1", {version}'}, {"If-Modified-Since": FUTURE}, {"If-Modified-Since": PAST})))


def history_and_vread(s: Session) -> None:
    path, patient = _resource(s)
    history = _get_pages(s, f"{path}/_history" + s.chance.choice(("", "", "?_count=1", "?_since=2000-01-01T00:00:00Z")), patient)
    versions = re.findall(r'"versionId":"(\d+)"', history.body.decode(errors="replace"))
    s.send(READERS, "GET", f"{path}/_history/{s.chance.choice(versions or ['1'])}", patient=patient)


def type_history(s: Session) -> None:
    _get_pages(s, f"/{_patient_base(s)}/{s.chance.choice(('Patient/', 'Observation/', ''))}_history?_count=4")


def search(s: Session) -> None:
    choice, person = s.chance.choice, s.population.anyone()
    number, identifier = person.number, f"{p.NHS_NUMBER}|{person.number}"
    kind, criteria = choice((
        ("Patient", {"_id": number}), ("Patient", {"identifier": identifier}), ("Patient", {"family": person.family}),
        ("Patient", {"name": person.given, "birthdate": f"ge{person.born}", "_sort": "-birthdate,family"}),
        ("Patient", {"address-postalcode": person.postcode, "gender": person.gender}), ("Patient", {"phone": "01632960587"}),
        ("Patient", {"_security": "R"}), ("Patient", {"_id": number, "_revinclude": "Observation:subject"}),
        ("Patient", {"_has:Observation:patient:date": "ge2023"}), ("Patient", {"link": f"Patient/{number}"}),
        ("RelatedPerson", {"patient": number}), ("Observation", {"patient": number, "code": "http://loinc.org|29463-7", "_sort": "-date"}),
        ("Observation", {"subject": f"Patient/{number}", "_include": choice(("Observation:subject", "Observation:performer"))}),
        ("Observation", {"patient.family": person.family}), ("Observation", {"value-quantity": "gt70.5"}),
        ("Observation/$lastn", {"patient": number}), (f"Patient/{number}/Observation", {}),
        ("AllergyIntolerance", {"patient": number}), ("AllergyIntolerance", {"patient.identifier": identifier})))
    query = urlencode(criteria | choice(({"_count": 3}, {"_count": 5, "_total": "accurate"}, {"_count": 8}, {"_summary": "count"})), quote_via=quote)
    base = _patient_base(s) if kind in ("Patient", "RelatedPerson") else "fhir"
    if "/" not in kind and s.chance.random() < 0.15:
        s.send(READERS, "POST", f"/{base}/{kind}/_search", query.encode(), {"Content-Type": "application/x-www-form-urlencoded"}, number)
    else:
        _get_pages(s, f"/{base}/{kind}?{query}", number)


def service_records(s: Session) -> None:
    """The record policy protects the records of EPS, the SCR and the NRL."""
    service, number = s.chance.choice(list(SERVICE_TYPES)), s.population.anyone().number
    path = f"/{s.configuration.base(service)}/{s.chance.choice(SERVICE_TYPES[service])}"
    criteria = s.chance.choice((f"_offset={s.chance.randrange(30)}", f"patient:identifier={p.NHS_NUMBER}%7C{number}"))
    found = parsed(s.look_up("administrator-override", f"{path}?_count=2&{criteria}"))
    s.send(READERS, "GET", f"{path}?_count=2&{criteria}", patient=number)
    for entry in found.get("entry", [])[:1]:
        if name := entry["resource"].get("id"):
            s.send(READERS, "GET", f"{path}/{name}", patient=number)
            s.send(("user", "administrator"), "PATCH", f"{path}/{name}", [p.add("/language", "cy")], {"Content-Type": "application/json-patch+json"})


def everything(s: Session) -> None:
    number = s.population.anyone().number
    _get_pages(s, f"/{_patient_base(s)}/Patient/{number}/$everything" + s.chance.choice(("", "?_count=2", "?_type=Observation")), number)


def create(s: Session) -> None:
    person = s.population.anyone()
    resource = s.world.clinical(person)
    condition = s.chance.choice(({}, {}, {"If-None-Exist": f"patient={person.number}"}))
    _remember(s, s.send(WRITERS, "POST", f"/fhir/{resource['resourceType']}", resource, condition, person.number), person.number)


def create_from_other_formats(s: Session) -> None:
    number = s.population.anyone().number
    flag = (f'<Flag xmlns="http://hl7.org/fhir"><status value="active"/><code><text value="Falls &amp; Brontë"/></code>'
            f'<subject><reference value="Patient/{number}"/></subject></Flag>')
    kind, body, headers = s.chance.choice((
        ("Flag", flag.encode(), {"Content-Type": XML, "Accept": "*/*"}),
        ("Binary", s.chance.randbytes(300), {"Content-Type": "application/pdf", "X-Security-Context": f"Patient/{number}"})))
    _remember(s, s.send(WRITERS, "POST", f"/fhir/{kind}", body, headers, number), number)


def update(s: Session) -> None:
    path, patient = _resource(s, 0.3)
    current = s.look_up("administrator", path)
    # Without the stored labels, 0.5.0 would remove them.
    if not (resource := parsed(current)):
        return
    version = s.chance.choice(({}, {"If-Match": current.header("etag")}, {"If-Match": 'W/"1"'}))
    s.send(WRITERS, "PUT", path, resource | {"language": s.chance.choice(("en", "cy"))}, version, patient)


def change_patient(s: Session) -> None:
    """Writes a patient in another shape and state, and reads the result through PDS."""
    number = s.population.anyone().number
    marks = population.marks_of(s.chance.choice(population.STATES))
    if s.chance.random() < 0.2:
        marks |= population.link(s.population.anyone().number, s.chance.choice(population.LINK_FORMS))
    path = f"/{s.configuration.base('pds')}/Patient/{number}"
    current = s.look_up("administrator-override", path)
    # Both releases replace the labels only if the request has the version and a `meta`.
    if current.status != 410:
        version = {"If-Match": current.header("etag")} if current.status == 200 else {}
        resource = s.population.invent(number).resource | {"meta": {"versionId": "1"}} | marks
        s.send(WRITERS, "PUT", path, resource, version, number)
    s.look_up("pds.worker", f"{PDS}/Patient/{number}")


def merge(s: Session) -> None:
    """Undoes half of the merges. PDS must follow each change at once."""
    source, target, base = s.chance.choice(s.population.ordinary).number, s.population.anyone().number, _patient_base(s)
    for operation in ("$merge", "$unmerge")[:s.chance.randint(1, 2)]:
        s.send(WRITERS, "POST", f"/{base}/Patient/{operation}?source-patient=Patient/{source}&target-patient=Patient/{target}", b"")
        for number in (source, target):
            s.look_up("pds.worker", f"{PDS}/Patient/{number}")


def patch(s: Session) -> None:
    path, patient = _resource(s, 0.3)
    labels = p.security("R")["security"]
    # Only 0.5.0 lets a new list replace the stored labels.
    is_labelled = "security" in parsed(s.look_up("administrator-override", path)).get("meta", {"security": []})
    labelling = p.add("/meta/security/-", labels[0]) if is_labelled else p.add("/meta/security", labels)
    operations = s.chance.choice(([p.add("/language", "cy")], [p.add("/language", "en")], [labelling],
                                  [p.remove("/meta/security")], [p.test("/id", "other")]))
    s.send(WRITERS, "PATCH", path, operations, {"Content-Type": "application/json-patch+json"}, patient)


def delete(s: Session) -> None:
    path, patient = _resource(s, 0.1)
    s.send(WRITERS, "DELETE", path, patient=patient)
    s.look_up("administrator", path)


def transaction(s: Session) -> None:
    person = s.population.anyone()
    created, named = s.world.clinical(person), s.world.clinical(person) | {"id": f"t{next(s.world.serials)}"}
    entries = [
        {"fullUrl": f"urn:uuid:{prescriptions.new_id()}", "resource": created, "request": {"method": "POST", "url": created["resourceType"]}},
        {"resource": named, "request": {"method": "PUT", "url": f"{named['resourceType']}/{named['id']}"}},
        {"request": {"method": "DELETE", "url": s.chance.choice(s.world.resources)[1]}},
        {"request": {"method": "GET", "url": f"Patient/{person.number}"}},
        {"request": {"method": "GET", "url": f"Observation?patient={person.number}"}}]
    # The entries of a batch run in any order, so it has only one.
    kind, count = s.chance.choice((("transaction", 2), ("transaction", 3), ("transaction", 5), ("batch", 1)))
    s.send(WRITERS, "POST", "/fhir", {"resourceType": "Bundle", "type": kind, "entry": s.chance.sample(entries, count)}, patient=person.number)


def other_path(s: Session) -> None:
    s.send((*READERS, "nobody", "pds.worker"), "GET", s.chance.choice(DOCUMENTS))


WEIGHTS = {read: 8, conditional_read: 2, history_and_vread: 2, type_history: 1, search: 7, service_records: 2, everything: 2, create: 3,
           create_from_other_formats: 1, update: 2, change_patient: 2, merge: 1, patch: 2, delete: 1, transaction: 2, other_path: 1}
