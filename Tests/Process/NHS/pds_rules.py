"""PDS: the business rules of an update, in the order of the description."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS.people import add, day, remove, replace, test

DIED = "2020-03-04T10:00:00+00:00"


def stay(use="temp", days=30, **more):
    text = {"text": "Second Home"} if use == "temp" else {}
    return p.address("YO21 3AA", use, period={"start": day(-1), "end": day(days - 1)}) | text | more


def alias(**more):
    return add("/name/-", p.name(use="temp") | more)


def drop(path, key, value):
    return [test(f"{path}/{key}", value), remove(path)]


# (status, code, operations) once for each error code, applied to people.full_patient. FHIRServerTests/NHS/Rules has every rule.
REJECTED = [
    (400, "ADDITIONAL_PROPERTIES", [alias(pets="cat")]),
    (400, "INVALID_UPDATE", [remove("/name/0/given/0")]),
    (400, "INVALID_VALUE", [replace("/gender", "mal")]),
    (400, "TOO_FEW_VALUES_SUBMITTED", [add("/contact/-", p.contact() | {"relationship": []})]),
    (400, "TOO_MANY_VALUES_SUBMITTED", [alias(given=list("ABCDEF"))]),
    (400, "UNSUPPORTED_CHARACTERS_IN_FIELD", [alias(family="A<b>")]),
    (400, "UNSUPPORTED_VALUE", [replace("/gender", "other")]),
    (400, "VALIDATION_ERROR", [add("/contact/-", p.contact() | {"relationship": [p.concept("not a URI", "C")]})]),
    (403, "FORBIDDEN_UPDATE", [remove("/birthDate")]),
]
# (rule, operations, a path in the result, its value). Today's date is a function, because a run may pass midnight.
ACCEPTED = [
    ("a new item starts today", [alias()], "name/1/period/start", day),
    ("a replaced item starts today", [replace("/name/0", p.name("Irwin", id="n1"))], "name/0/period/start", day),
    ("a changed part keeps the start", [replace("/address/0/id", "a1"), replace("/address/0/line/0", "2 Quay")],
     "address/0", p.address(id="a1", period={"start": "2020-01-01"}, line=["2 Quay", "Leeds"])),
    ("a given name at an index", [add("/name/0/id", "n1"), add("/name/0/given/0", "Rose")], "name/0/given", ["Rose", "Ada"]),
    ("later given names are split", [alias(given=["Jane Marie Anne", "Jo Adele"])],
     "name/1/given", ["Jane Marie Anne", "Jo", "Adele"]),
    ("a prefix loses its full stop", [alias(prefix=["Mrs."])], "name/1/prefix", ["Mrs"]),
    ("the permitted characters", [alias(family="O'Àß-ſ. 2")], "name/1/family", "O'Àß-ſ. 2"),
    ("35 accented characters", [alias(family="é" * 35)], "name/1/family", "é" * 35),
    ("several aliases", [alias(), alias(family="Bruce")], "name/2/family", "Bruce"),
    ("empty address lines are dropped", [add("/address/-", stay(line=["", "23 Mill Lane", "", "Leeds", ""]))],
     "address/1/line", ["23 Mill Lane", "Leeds"]),
    ("a temporary address for 90 days", [add("/address/-", stay(days=90))], "address/1/text", "Second Home"),
    ("a billing address for 366 days", [add("/address/-", stay("billing", 366))], "address/1/use", "billing"),
    ("no fixed abode", [replace("/address/0", {"id": "a1", "use": "home", "postalCode": "ZZ99 3VZ"})],
     "address/0/postalCode", "ZZ99 3VZ"),
    ("a new home after a removal", [*drop("/address/0", "id", "a1"), add("/address/-", p.address("HU1 1AA"))],
     "address/0/postalCode", "HU1 1AA"),
    ("a new home stays before a holiday home",
     [add("/address/-", stay(text="Holiday Home")), *drop("/address/0", "id", "a1"), add("/address/-", p.address("HU1 1AA"))],
     "address/0/postalCode", "HU1 1AA"),
    ("sign language", [add("/extension/-", p.language("q4"))], "extension/2", p.language("q4")),
    ("a contact preference", [add("/extension/-", p.preference("x" * 40))], "extension/2", p.preference("x" * 40)),
    ("a birth date", [replace("/birthDate", "2000-02-29")], "birthDate", "2000-02-29"),
    ("an informal death", [add("/deceasedDateTime", DIED), add("/extension/-", p.death_notice())], "deceasedDateTime", DIED),
    ("a second emergency contact", [add("/contact/-", p.contact(value="01632960333"))],
     "contact/1/telecom/0/value", "01632960333"),
    ("another practice", [replace("/generalPractitioner/0", p.practice("Y54321") | {"id": "g1"})],
     "generalPractitioner/0/identifier/value", "Y54321"),
    ("a managing organisation", [add("/managingOrganization", p.practice())], "managingOrganization/identifier/value", "Y12345"),
    ("an unknown birth order", [add("/multipleBirthInteger", 9)], "multipleBirthInteger", 9),
    ("a pharmacy of another type", [add("/extension/-", p.pharmacy(kind="MedicalApplianceSupplier"))],
     "extension/2", p.pharmacy(kind="MedicalApplianceSupplier")),
    ("the removal of a pharmacy", drop("/extension/0", "url", p.pharmacy()["url"]), "extension", [p.birthplace(city="Whitby")]),
    ("a UK country code", [replace("/extension/1", p.birthplace(country="3"))], "extension/1", p.birthplace(country="3")),
    ("a work telephone", [add("/telecom/-", p.telecom(use="work"))], "telecom/2/use", "work"),
]


def by_rule(rows):
    return [pytest.param(*row, id=row[0]) for row in rows]


class TestRules:
    def test_each_error_code_is_returned(self, pds, fhir):
        number = fhir.put(p.full_patient())
        for status, code, patches in REJECTED:
            pds.update(number, patches).error(status, code)

    @pytest.mark.parametrize("rule, patches, path, expected", by_rule(ACCEPTED))
    def test_accepts(self, pds, fhir, rule, patches, path, expected):
        with check(f"update accepts: {rule}"):
            number, began = fhir.put(p.full_patient()), day()
            found = whole = pds.update(number, patches).ok().json
            for step in path.split("/"):
                found = found[int(step) if step.isdigit() else step]
            assert found in ([began, day()] if expected is day else [expected]), found
            assert pds.read(number).json == whole
            for field in ("name", "address", "telecom", "contact"):
                assert len({item["id"] for item in whole[field]}) == len(whole[field]), whole[field]

    def test_suffixes_can_be_removed(self, pds, fhir):
        """one suffix of a name, or all of them, can be removed"""
        number = fhir.put(p.patient(name=[p.name(id="n1", suffix=["PhD", "MBE"])]))
        for path, left in (("suffix/0", {"suffix": ["MBE"]}), ("suffix", {})):
            found = pds.update(number, [test("/name/0/id", "n1"), remove(f"/name/0/{path}")]).ok().json
            assert found["name"] == [p.name(id="n1") | left], found

    def test_a_legacy_work_address_can_only_be_removed(self, pds, fhir):
        """a legacy work address can be removed but not replaced"""
        number = fhir.put(p.patient(address=[p.address(use="work", id="w")]))
        pds.update(number, [replace("/address/0", p.address("HU1 1AA", "work", id="w"))]).error(400)
        assert "address" not in pds.update(number, drop("/address/0", "id", "w")).ok().json

    def test_parts_of_extensions_can_be_replaced(self, pds, fhir):
        """a part of an extension, and an informal date of death, can be replaced"""
        number = fhir.put(p.patient(deceasedDateTime=DIED, extension=[p.language(), p.death_notice()]))
        interpreter = {"url": "interpreterRequired", "valueBoolean": False}
        found = pds.update(number, [replace("/extension/0/extension/1", interpreter),
                                    replace("/deceasedDateTime", "2020-03-05T10:00:00+00:00")]).ok().json
        assert found["extension"][0]["extension"][1] == interpreter and found["deceasedDateTime"][:10] == "2020-03-05"
