"""PDS: blocks of NHS numbers, and create."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS.clients import FHIR, PDS, new_id

BLOCK = "9992000000-9992099999"


class TestCreate:
    def test_numbers_come_from_assigned_blocks(self, second_node, spinectl):
        pds, fhir = PDS(second_node), FHIR(second_node)

        def block(*words):
            return "pds", "block", *words, "--url", fhir.base

        def listed():
            return {row.split()[0]: row.split()[1] for row in spinectl.ok(*block("list")).stdout.splitlines() if row[:3] == "999"}

        def create():
            return pds.create(p.registration())

        with check("without a block, a create gets 503"):
            create().error(503, "SERVICE_UNAVAILABLE", "block")

        with check("a malformed block is rejected with its cause"):
            for text in ("9993000000", "999300000-999300099", "9993000099-9993000000", "99930000xx-9993000099"):
                assert text in spinectl.fails(*block("add", text)), text
            assert "9993000000-9993000099" in spinectl.fails(*block("retire", "9993000000-9993000099"))
            assert listed() == {}

        with check("blocks are used in the order of assignment, without numbers that a Patient has ever had"):
            first, second = "9993000100-9993000159", "9993000000-9993000029"
            expected = [number for text in (first, second) for number in p.numbers(*text.split("-"))]
            taken, deleted = expected.pop(0), expected.pop(1)
            fhir.put(p.patient("Garnett", id=taken))
            assert fhir.request("DELETE", f"Patient/{fhir.put(p.patient(id=deleted))}").status in (200, 204)
            for text in (first, second):
                spinectl.ok(*block("add", text))
            assert [create().ok(201).json["id"] for _ in expected] == expected
            assert pds.read(taken).json["name"][0]["family"] == "Garnett"
            create().error(503, "SERVICE_UNAVAILABLE", "block")
            assert list(listed()) == [first, second] and "active" not in listed().values(), listed()

        with check("a retired block issues nothing, and no block may overlap another"):
            retired = "9993001000-9993001999"
            spinectl.ok(*block("add", retired))
            spinectl.ok(*block("retire", retired))
            for text in ("9993001999-9993002999", "9993001100-9993001199", "9993000900-9993002000"):
                assert retired in spinectl.fails(*block("add", text)), text
            spinectl.run(*block("add", retired))
            assert listed()[retired] == "retired"
            create().error(503, "SERVICE_UNAVAILABLE")

        with check("a create that got 503 succeeds when it is repeated with a block"):
            body, headers = p.registration(), {"X-Request-ID": new_id()}
            refused = pds.create(body, headers)
            spinectl.ok(*block("add", BLOCK))
            refused.error(503)
            assert pds.create(body, headers).ok(201).json["id"] == next(p.numbers(*BLOCK.split("-")))

    @pytest.mark.parametrize("first, second", [
        ("Jayden", "Kayden"),
        ("Daniel", "Daniela"),
        ("Mohammed,Ali", "Mohammed,Hassan"),
        ("Maria", "Maria,Jose"),
        ("Anna,Maria", "Maria,Anna"),
        ("Mary Jane", "Mary Anne"),
    ])
    def test_twins_each_get_a_number(self, pds, first, second):
        with check(f"the twins {first} and {second} each get a number, and are each found again"):
            born = p.birthday()
            bodies = [p.registration("Reid", given, born) for given in (first, second)]
            numbers = [pds.create(body).ok(201).json["id"] for body in bodies]
            for body, number in zip(bodies, numbers, strict=True):
                pds.create(body).error(200, "SINGLE_MATCH", number)

    def test_given_names_agree_however_written(self, pds, fhir):
        """given names agree regardless of case, accents, spaces and punctuation"""
        born = p.birthday()
        number = fhir.put(p.patient("Reid", "Zoë\u2011Anne,D\u2019Arcy", born, address=[p.address()]))
        for given in ("zoe-anne,D'Arcy", "Zoe,Anne,Darcy"):
            pds.create(p.registration("Reid", given, born)).error(200, "SINGLE_MATCH", number)

    def test_a_former_given_name_makes_no_duplicate(self, pds, fhir):
        """a former given name, an alias or a superseded record does not make a twin a duplicate"""
        born = p.birthday()
        number = fhir.put(p.full_patient("Reid", "Kayden", born))
        pds.update(number, [p.replace("/name/0", p.name("Reid", "Jayden", id="n1")),
                            p.add("/name/-", p.name("Reid", "Baby", "temp"))]).ok()
        fhir.put(p.full_patient("Reid", "Hayden", born, link=p.replaced_by(number)))
        for given in ("Kayden", "Baby", "Hayden"):
            pds.create(p.registration("Reid", given, born)).ok(201)

    def test_a_former_family_name_makes_a_duplicate(self, pds, fhir):
        """a former family name still makes a duplicate"""
        born = p.birthday()
        number = fhir.put(p.full_patient(born=born, name=[p.name("Garnett"), p.name("Reid", use="maiden")]))
        pds.create(p.registration("Reid", born=born)).error(200, "SINGLE_MATCH", number)

    def test_a_nameless_twin_does_not_get_the_others_number(self, pds):
        """a twin without a given name is not given the other's number"""
        body = p.registration(name=[{"use": "usual", "family": "Reid"}])
        number = pds.create(body).ok(201).json["id"]
        assert number not in pds.create(body).error(200, "MULTIPLE_MATCHES", "given name").text

    def test_a_similar_name_without_a_postcode_is_another_person(self, pds, fhir):
        """without a postcode to compare, a similar family name is another person"""
        born = p.birthday()
        fhir.put(p.patient("Schmidt", born=born))
        pds.create(p.registration("Smith", born=born)).ok(201)

    def test_the_number_is_verified(self, pds, fhir):
        """a created patient's number is verified"""
        number = pds.create(p.registration()).ok(201).json["id"]
        for found in (pds.read(number).json, fhir.get(f"Patient/{number}")):
            status, = found["identifier"][0]["extension"]
            assert status["url"] == p.UK_CORE + "NHSNumberVerificationStatus", status
            assert status["valueCodeableConcept"]["coding"][0]["code"] == "01", status

    def test_a_blank_prefix_or_suffix_is_dropped(self, pds):
        """a create drops a blank prefix or suffix"""
        name, = pds.create(p.registration(name=[p.name(prefix=[""], suffix=[" ", "MBE"])])).ok(201).json["name"]
        assert "prefix" not in name and name["suffix"] == ["MBE"], name

    def test_one_address_line_finds_a_duplicate(self, pds):
        """one address line is enough to find a duplicate, and no fixed abode needs none"""
        body = p.registration()
        number = pds.create(body).ok(201).json["id"]
        pds.create(body | {"address": [p.address(line=["23 Mill Lane"])]}).error(200, "SINGLE_MATCH", number)
        pds.create(p.registration(address=[{"use": "home", "postalCode": "ZZ99 3VZ"}])).ok(201)

    def test_the_patient_can_be_read_found_and_updated(self, pds, fhir):
        """a created patient can be read, found and updated, and is at /fhir"""
        body = p.registration("Lindqvist", telecom=[p.telecom()])
        body["extension"] += [p.language(), p.preference(), p.birthplace(city="Whitby"), {"url": p.UK_CORE + "BirthSex"}]
        response = pds.create(body).ok(201)
        number = response.json["id"]
        assert list(p.numbers(number, number)) == [number] and response.json == pds.read(number).ok().json
        assert response.json["extension"] == [p.language(), p.preference()], response
        assert "birthPlace" in response.headers["warning"] and "BirthSex" in response.headers["warning"]
        assert pds.search(f"family=Lindqvist&birthdate=eq{body['birthDate']}&phone=01632960587").ids == [number]
        assert [e["resource"]["id"] for e in fhir.get(f"Patient?identifier={p.NHS_NUMBER}%7C{number}")["entry"]] == [number]
        pds.update(number, [p.replace("/gender", "male")]).ok()

    def test_duplicates_are_found_by_the_documented_rule(self, pds, fhir):
        """a create finds duplicates by the documented rule"""
        born = p.birthday()
        number = pds.create(p.registration("Smith", "Jane", born)).ok(201).json["id"]
        for same in (p.registration("Smith", "Jane", born), p.registration("SMYTH", "jane", born, "ls16ae"),
                     p.registration("Smith", "Jane", born, gender="unknown")):
            pds.create(same).error(200, "SINGLE_MATCH", number)
        for other in (p.registration("Smith", "Jane"), p.registration("Smith", "Joan", born),
                      p.registration("Taylor", "Jane", born), p.registration("Smith", "Jane", born, "HU1 1AA"),
                      p.registration("Smith", "Jane", born, gender="male")):
            pds.create(other).ok(201)
        homeless = fhir.put(p.patient("Smith", "Jane", born))
        pds.create(p.registration("Smith", "Jane", born, "M1 1AE")).error(200, "SINGLE_MATCH", homeless)
        pds.create(p.registration("Smith", "Jane", born)).error(200, "MULTIPLE_MATCHES")

    def test_a_receipt_does_not_outlive_its_record(self, pds, fhir):
        """a create is not repeated from its receipt once the number is another record's"""
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        number = pds.create(body, headers).ok(201).json["id"]
        assert fhir.request("DELETE", f"Patient/{number}").status in (200, 204)
        pds.create(body, headers).error(404, "RESOURCE_NOT_FOUND")
        fhir.put(p.patient("Garnett", id=number))
        pds.create(body, headers).error(404, "RESOURCE_NOT_FOUND", "deleted")

    def test_a_repeat_returns_the_first_response(self, pds):
        """a repeated create returns the first response"""
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        first = pds.create(body, headers).ok(201).json
        pds.update(first["id"], [p.replace("/gender", "male")]).ok()
        assert pds.create(body, headers).ok(201).json == first
        pds.create(p.registration(), headers).error(400, "INVALID_VALUE", "X-Request-ID")

    def test_each_error_code_is_returned(self, pds):
        # FHIRServerTests/NHS/Rules has every rule.
        for change, code in (
                ({"pets": "cat"}, "ADDITIONAL_PROPERTIES"), ({"name": []}, "TOO_FEW_VALUES_SUBMITTED"),
                ({"name": [p.name(), p.name(use="temp")]}, "TOO_MANY_VALUES_SUBMITTED"),
                ({"name": [p.name("A<b>")]}, "UNSUPPORTED_CHARACTERS_IN_FIELD"), ({"gender": "mal"}, "INVALID_VALUE"),
                ({"address": [p.address(use="work")]}, "UNSUPPORTED_VALUE"), ({"telecom": [p.telecom()] * 2}, "INVALID_UPDATE"),
                ({"telecom": [p.telecom("ada.example.org", "email")]}, "INVALID_CREATE")):
            pds.create(p.registration() | change).error(400, code)
        pds.create(p.registration(), {"Content-Type": "text/plain"}).error(400, naming="Content-Type")
        pds.create(bytes((256 << 10) + 1)).error(413)
