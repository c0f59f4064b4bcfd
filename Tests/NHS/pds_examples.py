"""PDS: the published example requests."""

from NHS import descriptions
from NHS import people as p

FOLDER = "pds-openapi/components/examples/requests"
PERIOD = {"start": "2020-01-01", "end": "2021-12-31"}
# The others break the description's own rules, as docs/reference/pds.md says.
ACCEPTED = {
    "add-extension": lambda found: found["extension"][-1]["url"].endswith("NominatedPharmacy"),
    "add-name": lambda found: "Bloggs" in [name["family"] for name in found["name"]],
    "delete-extension": lambda found: "PreferredDispenser" not in str(found),
    "update-address": lambda found: found["address"][0]["line"] == ["2 Whitehall Quay", "Leeds"],
    "update-address-alternative": lambda found: found["address"][0]["extension"] == [p.address_key("PAF", "09876543")],
    "update-extension": lambda found: "Informal" in str(found["extension"][3]),
    "update-gender": lambda found: found["gender"] == "male",
}


def sandbox_patient(example):
    """Has the ids and positions that the patches assume."""
    extensions = [p.language(), p.pharmacy(kind="PreferredDispenserOrganization"), p.preference()]
    patient = p.patient(name=[p.name("Smith", "Jane", id="123", period=PERIOD, prefix=["Mrs"], suffix=["MBE"])],
                        address=[p.address(id="456", period=PERIOD)], extension=extensions)
    if example == "update-extension":
        patient |= {"deceasedDateTime": "2010-10-22T00:00:00+00:00", "extension": [*extensions, p.death_notice()]}
    return patient


def check(checks, pds, fhir):
    if not descriptions.PUBLISHED.is_dir():
        checks.skip("the published PDS requests", descriptions.UNAVAILABLE)
        return
    patches = {path.stem: path.read_bytes() for path in (descriptions.PUBLISHED / FOLDER).glob("PatientPatch/*.json")}
    for example in sorted({*patches, *ACCEPTED}):
        with checks.check(f"the published patch {example} is {'applied' if example in ACCEPTED else 'rejected'}"):
            number = fhir.put(sandbox_patient(example))
            response = pds.update(number, patches[example])
            if example in ACCEPTED:
                assert ACCEPTED[example](response.ok().json), response
            else:
                assert response.status in (400, 403) and fhir.versions(f"Patient/{number}") == 1, response

    for example, twins, status, code in (("Allocate_NHS_Number", 0, 201, None), ("Single_Match_found", 1, 200, "SINGLE_MATCH"),
                                         ("Multi_Match_found", 2, 200, "MULTIPLE_MATCHES")):
        with checks.check(f"the published create {example}"):
            body = descriptions.example(f"{FOLDER}/PatientCreate/{example}.json")
            for _ in range(twins):
                fhir.put(body | {"id": p.number()})
            response = pds.create(body)
            assert (response.status, response.code) == (status, code), response
            assert code or response.json["address"][0]["extension"] == body["address"][0]["extension"], response
