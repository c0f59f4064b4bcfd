"""PDS: the business rules of an update, in the order of the description."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS.people import add, day, remove, replace, test

DIED = "2020-03-04T10:00:00+00:00"
ANY = (400, None)
FORBIDDEN = (403, "FORBIDDEN_UPDATE")
EITHER = (None, None)  # The description does not say whether the rule is 400 or 403.


def stay(use="temp", days=30, **more):
    text = {"text": "Second Home"} if use == "temp" else {}
    return p.address("YO21 3AA", use, period={"start": day(-1), "end": day(days - 1)}) | text | more


def without(item, key):
    return {name: value for name, value in item.items() if name != key}


def alias(**more):
    return add("/name/-", p.name(use="temp") | more)


def drop(path, key, value):
    return [test(f"{path}/{key}", value), remove(path)]


# (rule, (status, code), operations), applied to people.full_patient.
REJECTED = [
    ("an unknown field", (400, None), [add("/pets", "cat")]),
    ("an unknown property", (400, "ADDITIONAL_PROPERTIES"), [alias(pets="cat")]),
    ("the NHS number", EITHER, [replace("/id", "9990000018")]),
    ("the identifier", EITHER, [replace("/identifier/0/value", "9990000018")]),
    ("the security label", EITHER, [replace("/meta/security/0/code", "R")]),
    ("a link", EITHER, [add("/link", p.replaced_by("9990000018"))]),
    ("an addition at an index", ANY, [add("/name/1", p.name(use="temp"))]),
    ("an addition with an id", ANY, [alias(id="mine")]),
    ("a sub-element without the item's id", ANY, [add("/name/0/given/-", "Rose")]),
    ("a replacement without the id", ANY, [replace("/name/0", p.name("Irwin"))]),
    ("a replacement with another id", ANY, [replace("/name/0/id", "n9"), replace("/name/0/family", "Irwin")]),
    ("a removal without a test", ANY, [remove("/telecom/0")]),
    ("a removal whose test is not just before it", ANY,
     [test("/telecom/0/id", "t1"), test("/gender", "female"), remove("/telecom/0")]),
    ("a removal that tests another item", ANY, [test("/telecom/1/id", "t2"), remove("/telecom/0")]),
    ("a removal that tests another property", ANY, drop("/telecom/0", "use", "home")),
    ("the removal of a given name without the name's id", (400, "INVALID_UPDATE"), [remove("/name/0/given/0")]),
    ("the removal of a missing suffix", (400, "INVALID_UPDATE"), [test("/name/0/id", "n1"), remove("/name/0/suffix/0")]),
    ("the removal of a family name", (400, "INVALID_UPDATE"), [test("/name/0/id", "n1"), remove("/name/0/family")]),
    ("an unknown operation", (400, "INVALID_VALUE"), [{"op": "rename", "path": "/gender"}]),
    ("a value that only FHIR forbids", (400, "VALIDATION_ERROR"),
     [add("/contact/-", p.contact() | {"relationship": [p.concept("not a URI", "C")]})]),
    ("the removal of a whole list", ANY, [remove("/telecom")]),
    ("a period without a start", ANY, [alias(period={"end": day()})]),
    ("a period that starts in the future", ANY, [alias(period={"start": day(2)})]),
    ("a period that ends before it starts", (400, "INVALID_UPDATE"), [alias(period={"start": day(), "end": day(-1)})]),
    ("a second home address", ANY, [add("/address/-", p.address("HU1 1AA"))]),
    ("two temporary addresses", ANY, [add("/address/-", stay())] * 2),
    ("two billing addresses", ANY, [add("/address/-", stay("billing"))] * 2),
    ("a work address", (400, "UNSUPPORTED_VALUE"), [add("/address/-", p.address(use="work"))]),
    ("a temporary address without a period", ANY, [add("/address/-", without(stay(), "period"))]),
    ("a temporary address without an end", ANY, [add("/address/-", stay(period={"start": day()}))]),
    ("a temporary address for 91 days", ANY, [add("/address/-", stay(days=91))]),
    ("a temporary address without a text", ANY, [add("/address/-", without(stay(), "text"))]),
    ("a temporary address with another text", ANY, [add("/address/-", stay(text="Boat"))]),
    ("a billing address without a period", ANY, [add("/address/-", without(stay("billing"), "period"))]),
    ("a billing address for 367 days", ANY, [add("/address/-", stay("billing", 367))]),
    ("an address without lines", ANY, [add("/address/-", without(stay(), "line"))]),
    ("six address lines", (400, "TOO_MANY_VALUES_SUBMITTED"), [add("/address/-", stay(line=list("abcdef")))]),
    ("a UPRN with letters", ANY, [add("/address/-", stay(extension=[p.address_key("UPRN", "12x")]))]),
    ("two UPRNs", ANY, [add("/address/-", stay(extension=[p.address_key("UPRN", "12")] * 2))]),
    ("English as the language", ANY, [add("/extension/-", p.language("en"))]),
    ("a local language code", ANY, [add("/extension/-", p.language("qa"))]),
    ("two contact preferences", ANY, [add("/extension/-", p.preference())] * 2),
    ("a contact time of 41 characters", ANY, [add("/extension/-", p.preference("x" * 41))]),
    ("a contact time without a method", ANY, [add("/extension/-", p.preference(method=None))]),
    ("an unknown contact method", ANY, [add("/extension/-", p.preference(method="9"))]),
    ("the removal of the birth date", FORBIDDEN, [remove("/birthDate")]),
    ("a birth in the future", ANY, [replace("/birthDate", day(2))]),
    ("an impossible birth date", (400, "INVALID_VALUE"), [replace("/birthDate", "2001-02-29")]),
    ("a partial birth date", ANY, [replace("/birthDate", "2001-02")]),
    ("a death without a notification", ANY, [add("/deceasedDateTime", DIED)]),
    ("a notification without a death", ANY, [add("/extension/-", p.death_notice())]),
    *[(rule, error, [add("/deceasedDateTime", time), add("/extension/-", p.death_notice(code))])
      for rule, error, time, code in (
          ("a death in the future", ANY, f"{day(2)}T00:00:00+00:00", "1"),
          ("a death before the birth", ANY, "1901-01-01T00:00:00+00:00", "1"),
          ("a death that is not in UTC", ANY, "2020-03-04T10:00:00+01:00", "1"),
          ("a formal notification", FORBIDDEN, DIED, "2"),
          ("the notification 'removed'", (400, "UNSUPPORTED_VALUE"), DIED, "U"))],
    ("a contact's telecom with a use", ANY, [add("/contact/-", p.contact(use="home"))]),
    ("a contact's fax", ANY, [add("/contact/-", p.contact(system="fax"))]),
    ("a contact's telecom with a period", ANY, [add("/contact/-", p.contact(period={"start": day()}))]),
    ("a contact's invalid email", ANY, [add("/contact/-", p.contact(system="email", value="not an address"))]),
    ("a contact who is next of kin", ANY, [add("/contact/-", p.contact("N"))]),
    ("a contact without a relationship", (400, "TOO_FEW_VALUES_SUBMITTED"),
     [add("/contact/-", p.contact() | {"relationship": []})]),
    ("a relationship without a code", (400, "TOO_FEW_VALUES_SUBMITTED"),
     [add("/contact/-", p.contact() | {"relationship": [{"coding": []}]})]),
    ("the removal of the gender", EITHER, [remove("/gender")]),
    ("a null gender", EITHER, [replace("/gender", None)]),
    ("the gender 'other'", (400, "UNSUPPORTED_VALUE"), [replace("/gender", "other")]),
    ("an unknown gender", (400, "INVALID_VALUE"), [replace("/gender", "mal")]),
    ("a second practice", ANY, [add("/generalPractitioner/-", p.practice("Y54321"))]),
    ("a malformed practice code", ANY, [replace("/generalPractitioner/0", p.practice("y 1") | {"id": "g1"})]),
    ("a practice with an end", ANY,
     [replace("/generalPractitioner/0", p.practice(period={"start": day(-1), "end": day()}) | {"id": "g1"})]),
    ("the removal of the practice", FORBIDDEN, drop("/generalPractitioner/0", "id", "g1")),
    ("a malformed managing organisation", ANY, [add("/managingOrganization", p.practice("y 1"))]),
    *[(f"the birth order {order!r}", ANY, [add("/multipleBirthInteger", order)]) for order in (0, 10, 1.5, "2")],
    ("a second usual name", FORBIDDEN, [add("/name/-", p.name("Irwin"))]),
    ("the removal of the usual name", FORBIDDEN, drop("/name/0", "id", "n1")),
    ("two nicknames", ANY, [alias(use="nickname")] * 2),
    ("another use for a name", EITHER, [replace("/name/0", p.name(use="temp", id="n1"))]),
    ("an official name", ANY, [alias(use="official")]),
    ("a name without a family name", ANY, [add("/name/-", {"use": "temp", "given": ["Ada"]})]),
    ("a family name of 36 characters", ANY, [alias(family="a" * 36)]),
    ("six given names", (400, "TOO_MANY_VALUES_SUBMITTED"), [alias(given=list("ABCDEF"))]),
    ("a suffix that starts in lower case", ANY, [alias(suffix=["phD"])]),
    *[(f"the name {text}", (400, "UNSUPPORTED_CHARACTERS_IN_FIELD"), [alias(**{part: value})])
      for text in ("A<b>", "A×B", "A÷B", "Aƀ") for part, value in (("family", text), ("given", [text]))],
    ("a second nominated pharmacy", ANY, [add("/extension/-", p.pharmacy("FB456"))]),
    ("a malformed pharmacy code", ANY, [replace("/extension/0", p.pharmacy("F!"))]),
    ("an empty place of birth", ANY, [replace("/extension/1", p.birthplace())]),
    ("a country in words", ANY, [replace("/extension/1", p.birthplace(country="England"))]),
    ("an unknown extension", ANY, [add("/extension/-", {"url": "https://example.org/pets", "valueString": "cat"})]),
    ("a second home telephone", ANY, [add("/telecom/-", p.telecom("01632960999"))]),
    ("another use for a telecom", ANY, [replace("/telecom/0", p.telecom(use="work", id="t1"))]),
    ("another system for a telecom", ANY, [replace("/telecom/0", p.telecom(system="fax", id="t1"))]),
    ("a pager", ANY, [add("/telecom/-", p.telecom(system="pager"))]),
    *[(f"the email address {value:.12}", ANY, [add("/telecom/-", p.telecom(value, "email", "work"))])
      for value in ("ada.example.org", "a@b.co", "a" * 60 + "@" + "b" * 25 + ".org")],
]
# Applied to a patient who has died, with an informal or a formal notification.
REJECTED_AFTER_DEATH = {
    "1": [("the removal of the death", EITHER, [remove("/deceasedDateTime")]),
          ("the removal of the notification", EITHER, drop("/extension/0", "url", p.death_notice()["url"])),
          ("a birth after the death", ANY, [replace("/birthDate", "2021-01-01")])],
    "2": [("another date of death", FORBIDDEN, [replace("/deceasedDateTime", "2020-03-05T10:00:00+00:00")]),
          ("an informal notification", FORBIDDEN, [replace("/extension/0", p.death_notice())])],
}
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


def check_rejected(pds, fhir, patient, rule, error, patches):
    status, code = error
    with check(f"update rejects {rule}, and applies nothing"):
        patient["meta"] = fhir.get(f"Patient/{fhir.put(patient)}")["meta"]
        version = f'W/"{patient["meta"]["versionId"]}"'
        # The valid first operation shows that a patch applies whole or not at all.
        response = pds.update(patient["id"], [add("/multipleBirthInteger", 1), *patches], {"If-Match": version})
        assert fhir.get(f"Patient/{patient['id']}") == patient, f"the patient has changed: {response}"
        response.error(status or (403 if response.status == 403 else 400), code)


def by_rule(rows):
    return [pytest.param(*row, id=row[0]) for row in rows]


class TestRules:
    @pytest.mark.parametrize("rule, error, patches", by_rule(REJECTED))
    def test_rejects(self, pds, fhir, rule, error, patches):
        check_rejected(pds, fhir, p.full_patient(), rule, error, patches)

    @pytest.mark.parametrize("rule, error, patches, notice",
                             by_rule((*row, code) for code, rows in REJECTED_AFTER_DEATH.items() for row in rows))
    def test_rejects_after_a_death(self, pds, fhir, rule, error, patches, notice):
        check_rejected(pds, fhir, p.patient(deceasedDateTime=DIED, extension=[p.death_notice(notice)]), rule, error, patches)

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
