"""PDS: restricted, very restricted, invalidated and superseded patients. Nothing hidden is disclosed or matchable."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS.clients import new_id

# Where people.full_patient and people.relative can be found.
LOCATIONS = ("Mill Lane", "LS1 6AE", "01632960", "ada@example", "Y12345", "FA123", "Whitby", "YO21")
BY_LOCATION = ("address-postalcode=LS1 6AE", "address-postcode=LS1 6AE", "general-practitioner=Y12345",
               "phone=01632960587", "email=ada@example.org")
OPTIONS = ("_history=false", "_history=true", "_fuzzy-match=true")
MALE = [p.replace("/gender", "male")]


def assert_hidden(response, *more):
    assert not [text for text in (*LOCATIONS, *more) if text in response.text], response
    return response


def query(born):
    return f"family=Okafor&given=Ada&birthdate=eq{born}"


def assert_not_located(pds, born):
    for detail in BY_LOCATION:
        for option in OPTIONS:
            assert pds.search(f"{query(born)}&{detail}&{option}").ids == [], f"found by {detail}&{option}"
    assert pds.search(f"{query(born)}&address-postalcode=LS*").ids == []


def assert_postcode_not_tested(pds, born, number):
    for postcode in ("LS1 6AE", "HU1 1AA"):
        assert_hidden(pds.create(p.registration(born=born, postcode=postcode)).error(200, "SINGLE_MATCH", number))


def assert_number_withheld(pds, born, number):
    response = pds.create(p.registration(born=born))
    assert response.status in (200, 201) and number not in response.text, response


class TestHidden:
    def test_a_restriction_hides_every_location_until_it_is_lifted(self, pds, fhir):
        with check("a restricted patient is found by name, without any location"):
            born = p.birthday()
            number = fhir.put(p.full_patient(born=born, managingOrganization=p.practice()))
            fhir.put(p.relative(number))
            assert all(pds.search(f"{query(born)}&{detail}").ids == [number] for detail in BY_LOCATION)
            fhir.change(number, meta=p.security("U", "R"))
            found = assert_hidden(pds.read(number).ok()).json
            assert (found["meta"]["security"][0]["code"], found["name"][0]["family"]) == ("R", "Okafor"), found
            assert all(assert_hidden(pds.search(f"{query(born)}&{option}")).ids == [number] for option in OPTIONS)
            assert pds.related(number).resources == []
        with check("no search, duplicate check or patch tests a restricted patient's location"):
            assert_not_located(pds, born)
            assert_postcode_not_tested(pds, born, number)
            responses = [pds.update(number, [p.test("/address/0/postalCode", postcode), *MALE])
                         for postcode in ("LS1 6AE", "HU1 1AA")]
            assert len({response.error(403, "FORBIDDEN_UPDATE").text for response in responses}) == 1
            neighbour = fhir.put(p.full_patient(born=born))
            assert pds.search(f"{query(born)}&address-postalcode=LS1 6AE&_max-results=1").ids == [neighbour]
        with check("lifting a restriction shows everything again"):
            fhir.change(number, meta=p.security("U"))
            assert number in pds.search(f"{query(born)}&address-postalcode=LS1 6AE").ids
            assert "address" in pds.read(number).ok().json and len(pds.related(number).ids) == 1

    def test_a_very_restricted_patient_shows_only_a_number(self, pds, fhir):
        with check("a very restricted patient shows only a number, and nothing finds the patient"):
            born = p.birthday()
            number = fhir.put(p.full_patient(born=born, meta=p.security("R", "V")))
            fhir.put(p.relative(number))
            found = pds.read(number).ok().json
            assert set(found) == {"resourceType", "id", "identifier", "meta", "gender"} and found["gender"] == "unknown"
            assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)
            assert pds.related(number).resources == []
            pds.update(number, [p.test("/birthDate", born), *MALE]).error(403, "FORBIDDEN_UPDATE")
        with check("a create does not disclose a very restricted patient's number"):
            assert_number_withheld(pds, born, number)

    def test_an_invalidated_patient_is_never_returned(self, pds, fhir):
        """an invalidated patient is never returned, and is no duplicate"""
        born = p.birthday()
        number = fhir.put(p.full_patient(born=born, meta=p.security("REDACTED")))
        fhir.put(p.relative(number))
        for response in (pds.read(number), pds.related(number), pds.update(number, MALE)):
            assert_hidden(response.error(404, "INVALIDATED_RESOURCE"), "Okafor")
        assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)
        assert pds.create(p.registration(born=born)).ok(201).json["id"] != number

    def test_a_repeated_request_obeys_a_later_mark(self, pds, fhir):
        """a repeated request obeys a mark that was set after the first"""
        updated, body = fhir.put(p.full_patient()), p.registration()
        headers, request = pds.replayable(updated), {"X-Request-ID": new_id()}
        assert "address" in pds.update(updated, MALE, headers).ok().json
        created = pds.create(body, request).ok(201).json["id"]
        for number, repeat, status in ((updated, lambda: pds.update(updated, MALE, headers), 200),
                                       (created, lambda: pds.create(body, request), 201)):
            fhir.change(number, meta=p.security("R"))
            assert_hidden(repeat().ok(status))
            fhir.change(number, meta=p.security("V"))
            assert_hidden(repeat().ok(status), "Okafor")
            fhir.change(number, meta=p.security("U"), link=p.replaced_by(fhir.put(p.patient(meta=p.security("R")))))
            assert_hidden(repeat())
        fhir.put(p.patient(id=updated, meta=p.security("REDACTED")))
        assert_hidden(pds.update(updated, MALE, headers).error(404, "INVALIDATED_RESOURCE"), "Okafor")

    @pytest.mark.parametrize("label", ["restricted", "very restricted", "superseded by a restricted one"])
    def test_a_restricted_relative_has_no_location(self, pds, fhir, label):
        with check(f"a related person whose own record is {label} has no location"):
            child = fhir.put(p.patient())
            own = {"restricted": {"meta": p.security("R")}, "very restricted": {"meta": p.security("V")}}.get(label) or {
                "link": p.replaced_by(fhir.put(p.patient(meta=p.security("R"))))}
            fhir.put(p.relative(child, fhir.put(p.patient(**own))))
            response = assert_hidden(pds.related(child).ok(), *(["Ngozi"] if label == "very restricted" else []))
            assert label == "very restricted" or len(response.ids) == 1, response

    @pytest.mark.parametrize("label, marks", [("superseded", {}), ("superseded and invalidated", {"meta": p.security("REDACTED")})])
    def test_a_superseded_number_leads_to_the_survivor(self, pds, fhir, label, marks):
        with check(f"a {label} number leads to the surviving record"):
            born = p.birthday()
            survivor = fhir.put(p.patient("Garnett"))
            mother = fhir.put(p.relative(survivor))
            old = fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor), **marks))
            direct, indirect = pds.read(survivor).ok(), pds.read(old).ok()
            assert (indirect.json, indirect.headers["etag"]) == (direct.json, direct.headers["etag"])
            assert assert_hidden(pds.search(query(born)), old).ids == [survivor]
            assert pds.related(old).ids == [mother]
            assert pds.update(old, MALE).ok().json["id"] == survivor
            assert (fhir.versions(f"Patient/{old}"), fhir.get(f"Patient/{survivor}")["gender"]) == (1, "male")

    def test_a_record_and_its_survivor_are_one_match(self, pds, fhir):
        """a record and its survivor count as one match"""
        born = p.birthday()
        survivor = fhir.put(p.full_patient(born=born))
        fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
        assert pds.search(f"{query(born)}&_max-results=1").ids == [survivor]
        pds.create(p.registration(born=born)).error(200, "SINGLE_MATCH", survivor)

    def test_at_most_ten_links_are_followed(self, pds, fhir):
        """ten links are followed; more, a cycle or a dangling link count as invalidated"""
        chain = [fhir.put(p.patient())]
        for _ in range(11):
            chain.append(fhir.put(p.patient(link=p.replaced_by(chain[-1]))))
        assert pds.read(chain[10]).ok().json["id"] == chain[0]
        cycle, born = p.number(), p.birthday()
        fhir.put(p.patient(id=cycle, born=born, link=p.replaced_by(fhir.put(p.patient(link=p.replaced_by(cycle))))))
        ends = (p.number(), fhir.put(p.patient(meta=p.security("REDACTED"))))
        for number in (chain[11], cycle, *[fhir.put(p.patient(born=born, link=p.replaced_by(end))) for end in ends]):
            pds.read(number).error(404, "INVALIDATED_RESOURCE")
        assert pds.search(query(born)).ids == []

    def test_a_restricted_survivor_is_not_located(self, pds, fhir):
        """a superseded record does not reveal where its restricted survivor lives"""
        born = p.birthday()
        survivor = fhir.put(p.full_patient(meta=p.security("R")))
        old = fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
        fhir.put(p.relative(old))
        assert assert_hidden(pds.read(old).ok()).json["id"] == survivor
        assert assert_hidden(pds.search(query(born))).ids == [survivor] and pds.related(old).resources == []
        assert_not_located(pds, born)
        assert_postcode_not_tested(pds, born, survivor)
        pds.update(old, MALE).error(403, "FORBIDDEN_UPDATE")

    def test_a_very_restricted_survivor_is_not_disclosed(self, pds, fhir):
        with check("a superseded record does not lead a search to its very restricted survivor"):
            born = p.birthday()
            survivor = fhir.put(p.patient(meta=p.security("V")))
            fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
            assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)
        with check("a create does not disclose a very restricted survivor's number"):
            assert_number_withheld(pds, born, survivor)

    def test_a_superseded_restricted_record_is_not_located(self, pds, fhir):
        """the location in a restricted record stays unmatchable after it is superseded"""
        born = p.birthday()
        fhir.put(p.full_patient(born=born, meta=p.security("R"), link=p.replaced_by(fhir.put(p.patient()))))
        assert_not_located(pds, born)
