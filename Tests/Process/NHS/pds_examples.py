"""PDS: the published example requests."""

import pytest
from Harness.checks import check
from NHS import descriptions
from NHS import people as p

FOLDER = "pds-openapi/components/examples/requests"
PATCHES = descriptions.PUBLISHED / FOLDER / "PatientPatch"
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


@pytest.mark.skipif(not descriptions.PUBLISHED.is_dir(), reason=str(descriptions.UNAVAILABLE))
class TestExamples:
    @pytest.mark.parametrize("example", sorted({*(path.stem for path in PATCHES.glob("*.json")), *ACCEPTED}))
    def test_a_published_patch_is_applied_or_rejected(self, pds, fhir, example):
        with check(f"the published patch {example} is {'applied' if example in ACCEPTED else 'rejected'}"):
            number = fhir.put(sandbox_patient(example))
            response = pds.update(number, (PATCHES / f"{example}.json").read_bytes())
            if example in ACCEPTED:
                assert ACCEPTED[example](response.ok().json), response
            else:
                assert response.status in (400, 403) and fhir.versions(f"Patient/{number}") == 1, response

    @pytest.mark.parametrize("example, twins, status, code", [
        ("Allocate_NHS_Number", 0, 201, None),
        ("Single_Match_found", 1, 200, "SINGLE_MATCH"),
        ("Multi_Match_found", 2, 200, "MULTIPLE_MATCHES"),
    ])
    def test_a_published_create_gets_its_response(self, pds, fhir, example, twins, status, code):
        with check(f"the published create {example}"):
            body = descriptions.example(f"{FOLDER}/PatientCreate/{example}.json")
            for _ in range(twins):
                fhir.put(body | {"id": p.number()})
            response = pds.create(body)
            assert (response.status, response.code) == (status, code), response
            assert code or response.json["address"][0]["extension"] == body["address"][0]["extension"], response
