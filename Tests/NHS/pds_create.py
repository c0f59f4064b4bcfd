"""PDS: blocks of NHS numbers, and create."""

import people as p
from clients import new_id

BLOCK = "9992000000-9992099999"


def check_blocks(checks, pds, fhir, ctl):
    """Starts without a block, and leaves BLOCK active."""
    def block(*words):
        return "pds", "block", *words, "--url", fhir.base

    def listed():
        return {row.split()[0]: row.split()[1] for row in ctl.ok(*block("list")).stdout.splitlines() if row[:3] == "999"}

    def create():
        return pds.create(p.registration())

    with checks.check("without a block, a create gets 503"):
        create().error(503, "SERVICE_UNAVAILABLE", "block")

    with checks.check("a malformed block is rejected with its cause"):
        for text in ("9993000000", "999300000-999300099", "9993000099-9993000000", "99930000xx-9993000099"):
            assert text in ctl.fails(*block("add", text)), text
        assert "9993000000-9993000099" in ctl.fails(*block("retire", "9993000000-9993000099"))
        assert listed() == {}

    with checks.check("blocks are used in the order of assignment, without numbers that a Patient has ever had"):
        first, second = "9993000100-9993000159", "9993000000-9993000029"
        expected = [number for text in (first, second) for number in p.numbers(*text.split("-"))]
        taken, deleted = expected.pop(0), expected.pop(1)
        fhir.put(p.patient("Garnett", id=taken))
        assert fhir.request("DELETE", f"Patient/{fhir.put(p.patient(id=deleted))}").status in (200, 204)
        for text in (first, second):
            ctl.ok(*block("add", text))
        assert [create().ok(201).json["id"] for _ in expected] == expected
        assert pds.read(taken).json["name"][0]["family"] == "Garnett"
        create().error(503, "SERVICE_UNAVAILABLE", "block")
        assert list(listed()) == [first, second] and "active" not in listed().values(), listed()

    with checks.check("a retired block issues nothing, and no block may overlap another"):
        retired = "9993001000-9993001999"
        ctl.ok(*block("add", retired))
        ctl.ok(*block("retire", retired))
        for text in ("9993001999-9993002999", "9993001100-9993001199", "9993000900-9993002000"):
            assert retired in ctl.fails(*block("add", text)), text
        ctl.run(*block("add", retired))
        assert listed()[retired] == "retired"
        create().error(503, "SERVICE_UNAVAILABLE")

    with checks.check("a create that got 503 succeeds when it is repeated with a block"):
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        refused = pds.create(body, headers)
        ctl.ok(*block("add", BLOCK))
        refused.error(503)
        assert pds.create(body, headers).ok(201).json["id"] == next(p.numbers(*BLOCK.split("-")))


def check(checks, pds, fhir):
    with checks.check("a created patient can be read, found and updated, and is at /fhir"):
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

    with checks.check("a create finds duplicates by the documented rule"):
        born = p.birthday()
        number = pds.create(p.registration("Smith", "Jane", born)).ok(201).json["id"]
        for same in (p.registration("Smith", "Jane", born), p.registration("SMYTH", "jane,Anne", born, "ls16ae"),
                     p.registration("Smith", "Jane", born, gender="unknown")):
            pds.create(same).error(200, "SINGLE_MATCH", number)
        for other in (p.registration("Smith", "Jane"), p.registration("Smith", "Joan", born),
                      p.registration("Taylor", "Jane", born), p.registration("Smith", "Jane", born, "HU1 1AA"),
                      p.registration("Smith", "Jane", born, gender="male")):
            pds.create(other).ok(201)
        homeless = fhir.put(p.patient("Smith", "Jane", born))
        pds.create(p.registration("Smith", "Jane", born, "M1 1AE")).error(200, "SINGLE_MATCH", homeless)
        pds.create(p.registration("Smith", "Jane", born)).error(200, "MULTIPLE_MATCHES")

    with checks.check("a repeated create returns the first response"):
        body, headers = p.registration(), {"X-Request-ID": new_id()}
        first = pds.create(body, headers).ok(201).json
        pds.update(first["id"], [p.replace("/gender", "male")]).ok()
        assert pds.create(body, headers).ok(201).json == first
        pds.create(p.registration(), headers).error(400, "INVALID_VALUE", "X-Request-ID")

    with checks.check("an invalid create is rejected, and uses no number"):
        before, body = pds.create(p.registration()).ok(201).json["id"], p.registration()
        for field in ("name", "gender", "birthDate", "address", "extension"):
            pds.create({key: value for key, value in body.items() if key != field}).error(400, "MISSING_VALUE", field)
        for change, code in (
                ({"pets": "cat"}, "ADDITIONAL_PROPERTIES"), ({"id": p.number()}, "ADDITIONAL_PROPERTIES"),
                ({"meta": p.security("R")}, "ADDITIONAL_PROPERTIES"), ({"name": []}, "TOO_FEW_VALUES_SUBMITTED"),
                ({"name": [p.name(), p.name(use="temp")]}, "TOO_MANY_VALUES_SUBMITTED"),
                ({"name": [p.name("A<b>")]}, "UNSUPPORTED_CHARACTERS_IN_FIELD"), ({"gender": "mal"}, "INVALID_VALUE"),
                ({"address": [p.address(use="work")]}, "UNSUPPORTED_VALUE"), ({"birthDate": "31/01/1984"}, "INVALID_VALUE"),
                ({"birthDate": p.day(2)}, None), ({"name": [p.name(use="temp")]}, None), ({"resourceType": "Group"}, None),
                ({"extension": [p.language()]}, None), ({"address": [p.address()] * 2}, None),
                ({"telecom": [p.telecom()] * 2}, None), ({"telecom": [p.telecom("ada", "email")]}, None)):
            pds.create(body | change).error(400, code)
        for text in (b"", b"{", b"[]"):
            pds.create(text).error(400)
        pds.create(body, {"Content-Type": "text/plain"}).error(400, naming="Content-Type")
        assert pds.create(body).ok(201).json["id"] == next(p.numbers(str(int(before) + 1)))
