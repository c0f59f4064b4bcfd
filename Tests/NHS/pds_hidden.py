"""PDS: restricted, very restricted, invalidated and superseded patients. Nothing hidden is disclosed or matchable."""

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


def check_marks(checks, pds, fhir):
    with checks.check("a restricted patient is found by name, without any location"):
        born = p.birthday()
        number = fhir.put(p.full_patient(born=born, managingOrganization=p.practice()))
        fhir.put(p.relative(number))
        assert all(pds.search(f"{query(born)}&{detail}").ids == [number] for detail in BY_LOCATION)
        fhir.change(number, meta=p.security("U", "R"))
        found = assert_hidden(pds.read(number).ok()).json
        assert (found["meta"]["security"][0]["code"], found["name"][0]["family"]) == ("R", "Okafor"), found
        assert all(assert_hidden(pds.search(f"{query(born)}&{option}")).ids == [number] for option in OPTIONS)
        assert pds.related(number).resources == []

    with checks.check("no search, duplicate check or patch tests a restricted patient's location"):
        assert_not_located(pds, born)
        assert_postcode_not_tested(pds, born, number)
        responses = [pds.update(number, [p.test("/address/0/postalCode", postcode), *MALE])
                     for postcode in ("LS1 6AE", "HU1 1AA")]
        assert len({response.error(403, "FORBIDDEN_UPDATE").text for response in responses}) == 1
        neighbour = fhir.put(p.full_patient(born=born))
        assert pds.search(f"{query(born)}&address-postalcode=LS1 6AE&_max-results=1").ids == [neighbour]

    with checks.check("lifting a restriction shows everything again"):
        fhir.change(number, meta=p.security("U"))
        assert number in pds.search(f"{query(born)}&address-postalcode=LS1 6AE").ids
        assert "address" in pds.read(number).ok().json and len(pds.related(number).ids) == 1

    with checks.check("a very restricted patient shows only a number, and nothing finds the patient"):
        born = p.birthday()
        number = fhir.put(p.full_patient(born=born, meta=p.security("R", "V")))
        fhir.put(p.relative(number))
        found = pds.read(number).ok().json
        assert set(found) == {"resourceType", "id", "identifier", "meta", "gender"} and found["gender"] == "unknown"
        assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)
        assert pds.related(number).resources == []
        pds.update(number, [p.test("/birthDate", born), *MALE]).error(403, "FORBIDDEN_UPDATE")

    with checks.check("a create does not disclose a very restricted patient's number"):
        assert_number_withheld(pds, born, number)

    with checks.check("an invalidated patient is never returned, and is no duplicate"):
        born = p.birthday()
        number = fhir.put(p.full_patient(born=born, meta=p.security("REDACTED")))
        fhir.put(p.relative(number))
        for response in (pds.read(number), pds.related(number), pds.update(number, MALE)):
            assert_hidden(response.error(404, "INVALIDATED_RESOURCE"), "Okafor")
        assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)
        assert pds.create(p.registration(born=born)).ok(201).json["id"] != number

    with checks.check("a repeated request obeys a mark that was set after the first"):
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

    for label, own in (("restricted", lambda: p.patient(meta=p.security("R"))),
                       ("very restricted", lambda: p.patient(meta=p.security("V"))),
                       ("superseded by a restricted one",
                        lambda: p.patient(link=p.replaced_by(fhir.put(p.patient(meta=p.security("R"))))))):
        with checks.check(f"a related person whose own record is {label} has no location"):
            child = fhir.put(p.patient())
            fhir.put(p.relative(child, fhir.put(own())))
            response = assert_hidden(pds.related(child).ok(), *(["Ngozi"] if label == "very restricted" else []))
            assert label == "very restricted" or len(response.ids) == 1, response


def check_superseded(checks, pds, fhir):
    for label, marks in (("superseded", {}), ("superseded and invalidated", {"meta": p.security("REDACTED")})):
        with checks.check(f"a {label} number leads to the surviving record"):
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

    with checks.check("a record and its survivor count as one match"):
        born = p.birthday()
        survivor = fhir.put(p.full_patient(born=born))
        fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
        assert pds.search(f"{query(born)}&_max-results=1").ids == [survivor]
        pds.create(p.registration(born=born)).error(200, "SINGLE_MATCH", survivor)

    with checks.check("ten links are followed; more, a cycle or a dangling link count as invalidated"):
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

    with checks.check("a superseded record does not reveal where its restricted survivor lives"):
        born = p.birthday()
        survivor = fhir.put(p.full_patient(meta=p.security("R")))
        old = fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
        fhir.put(p.relative(old))
        assert assert_hidden(pds.read(old).ok()).json["id"] == survivor
        assert assert_hidden(pds.search(query(born))).ids == [survivor] and pds.related(old).resources == []
        assert_not_located(pds, born)
        assert_postcode_not_tested(pds, born, survivor)
        pds.update(old, MALE).error(403, "FORBIDDEN_UPDATE")

    with checks.check("a superseded record does not lead a search to its very restricted survivor"):
        born = p.birthday()
        survivor = fhir.put(p.patient(meta=p.security("V")))
        fhir.put(p.full_patient(born=born, link=p.replaced_by(survivor)))
        assert all(pds.search(f"{query(born)}&{option}").ids == [] for option in OPTIONS)

    with checks.check("a create does not disclose a very restricted survivor's number"):
        assert_number_withheld(pds, born, survivor)

    with checks.check("the location in a restricted record stays unmatchable after it is superseded"):
        born = p.birthday()
        fhir.put(p.full_patient(born=born, meta=p.security("R"), link=p.replaced_by(fhir.put(p.patient()))))
        assert_not_located(pds, born)


def check(checks, pds, fhir):
    check_marks(checks, pds, fhir)
    check_superseded(checks, pds, fhir)
