"""PDS on one node without authentication, against the published description and docs/reference/pds.md."""

from lib.spinectl import Spinectl
from NHS import (
    bodies,
    conformance,
    harness,
    pds_create,
    pds_examples,
    pds_hidden,
    pds_read,
    pds_rules,
    pds_search,
    pds_update,
)
from NHS import people as p
from NHS.clients import FHIR, PDS


def run(checks, folder, binaries):
    node = harness.start(folder, binaries).nodes[0]
    pds, fhir = PDS(node), FHIR(node)
    pds_create.check_blocks(checks, pds, fhir, Spinectl(binaries))
    for part in (pds_read, pds_search, pds_update, pds_rules, pds_create, pds_hidden, pds_examples):
        part.check(checks, pds, fhir)
    bodies.check(checks, "a create", pds.create, 201, lambda: p.registration(given="Zoë"))
    number = fhir.put(p.patient())
    bodies.check(checks, "an update", lambda body: pds.update(number, body), 200,
                 lambda: {"patches": [p.add("/name/-", p.name(given="Zoë", use="temp"))]})
    conformance.check_validator(checks, lambda: pds.read(fhir.put(p.full_patient())).ok(), {
        "a missing id": lambda body: body.pop("id"),
        "an unknown element": lambda body: body.update(active=True),
        "an impossible date": lambda body: body.update(birthDate="2001-02-30"),
        "a death in words": lambda body: body.update(deceasedDateTime="yesterday"),
        "an official name": lambda body: body["name"][0].update(use="official"),
        "a malformed pharmacy": lambda body: body["extension"][0]["valueReference"]["identifier"].update(value="!")})
    conformance.check(checks, "pds")


if __name__ == "__main__":
    harness.main("PDS", run)
