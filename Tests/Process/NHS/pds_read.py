"""PDS: read, related people, and the headers that every operation checks."""

from NHS import people as p


def operations(pds, number):
    """A valid request of each operation, as a function of further headers."""
    return {
        "read": lambda headers=None: pds.read(number, headers),
        "related": lambda headers=None: pds.related(number, headers),
        "search": lambda headers=None: pds.search("family=Nobody&birthdate=eq1900-01-01", headers),
        "update": lambda headers=None: pds.update(number, [p.replace("/gender", "male")],
                                                  {"If-Match": 'W/"1"'} | (headers or {})),
        "create": lambda headers=None: pds.create(p.registration(), headers)}


class TestRead:
    def test_returns_the_patient_with_its_version(self, pds, fhir):
        """a read returns the Patient of /fhir, with its version as ETag"""
        written = p.full_patient(multipleBirthInteger=2, managingOrganization=p.practice("Y54321"))
        response = pds.read(fhir.put(written), {"X-Correlation-ID": "any value, 1.2"}).ok()
        found = response.json
        assert {key: found.get(key) for key in written} == written, found
        assert found["identifier"] == [{"system": p.NHS_NUMBER, "value": written["id"]}]
        assert [label["code"] for label in found["meta"]["security"]] == ["U"]
        version = fhir.get(f"Patient/{written['id']}")["meta"]["versionId"]
        assert (found["meta"]["versionId"], response.headers["etag"]) == (version, f'W/"{version}"')

    def test_partial_and_foreign_data_can_be_read(self, pds, fhir):
        """patients with little, partial or foreign data can be read"""
        bare = fhir.put({"resourceType": "Patient", "id": p.number()})
        assert set(pds.read(bare).ok().json) == {"resourceType", "id", "identifier", "meta"}
        found = pds.read(fhir.put(p.patient(
            born="1931-04", deceasedDateTime="2020-06-01T01:30:00+02:00", active=True, multipleBirthBoolean=True,
            name=[{"use": "official", "family": "Ng", "given": list("ABCDEFG"), "text": "A Ng"}, {"text": "Nan"}],
            address=[{"line": ["1 Quay"], "city": "Whitby", "district": "Yorkshire", "text": "1 Quay, Whitby",
                      "period": {"start": "2020-01-01T10:00:00Z"}}],
            telecom=[{"system": "sms", "value": "07700900001"}, {"system": "phone"}],
            contact=[{"name": {"family": "Ng"}}], generalPractitioner=[{"display": "Dr Who"}]))).ok().json
        assert (found["birthDate"], found["deceasedDateTime"]) == ("1931-04", "2020-05-31T23:30:00+00:00"), found
        assert [(n["use"], n["family"]) for n in found["name"]] == [("usual", "Ng")], found
        assert [(a["use"], a["line"]) for a in found["address"]] == [("home", ["1 Quay", "Whitby", "Yorkshire"])], found
        assert "contact" not in found and "generalPractitioner" not in found, found

    def test_the_usual_name_and_home_address_are_first(self, pds, fhir):
        """the usual name and the home address are first"""
        ended = {"start": "2000-01-01", "end": "2010-01-01"}
        names = [p.name("Irwin", use="temp"), p.name("Parker", use="official", period=ended), p.name(use="official")]
        found = pds.read(fhir.put(p.patient(name=names, address=[p.address(use="billing"), p.address()]))).ok().json
        assert [name["family"] for name in found["name"]] == ["Okafor", "Irwin"], found
        assert [address["use"] for address in found["address"]] == ["home", "billing"], found

    def test_a_confidential_removal_reason_is_hidden(self, pds, fhir):
        """a confidential removal reason is shown as ORR, and an update keeps the stored one"""
        for code, shown in (("AFN", "ORR"), ("SDN", "ORR"), ("SCT", "SCT")):
            coding = {"system": "https://fhir.nhs.uk/CodeSystem/PDS-RemovalReasonExitCode", "code": code, "display": code}
            removal = {"url": "https://fhir.nhs.uk/StructureDefinition/Extension-PDS-RemovalFromRegistration",
                       "extension": [{"url": "removalFromRegistrationCode", "valueCodeableConcept": {"coding": [coding]}}]}
            number = fhir.put(p.patient(extension=[removal]))
            for response in (pds.read(number), pds.update(number, [p.add("/extension/-", p.pharmacy())])):
                reason, = response.ok().json["extension"][0]["extension"][0]["valueCodeableConcept"]["coding"]
                assert reason["code"] == shown and (code in response.text) == (code == shown), response
            assert removal in fhir.get(f"Patient/{number}")["extension"]

    def test_an_unusable_nhs_number_is_an_error(self, pds, fhir):
        """an invalid, unknown, deleted or missing NHS number is an error"""
        deleted = fhir.put(p.patient())
        assert fhir.request("DELETE", f"Patient/{deleted}").status in (200, 204)
        other = fhir.put(p.patient(id="not-a-number"))
        for call in (pds.read, pds.related,
                     lambda number: pds.update(number, [p.replace("/gender", "male")], {"If-Match": 'W/"1"'})):
            for number in (p.INVALID_NUMBER, other):
                call(number).error(400, "INVALID_RESOURCE_ID")
            for number in (p.number(), deleted):
                call(number).error(404, "RESOURCE_NOT_FOUND")
        pds.read("").error(400, "UNSUPPORTED_SERVICE")
        pds.update("", [p.replace("/gender", "male")], {"If-Match": 'W/"1"'}).error(400, "UNSUPPORTED_SERVICE")
        pds.send("get-patient", "GET", "Coverage?subscriber:identifier=9990000018").error(400, "UNSUPPORTED_SERVICE")

    def test_every_operation_checks_its_headers(self, pds, fhir):
        """every operation checks its headers, and mirrors X-Correlation-ID in errors"""
        for call in operations(pds, fhir.put(p.patient())).values():
            call({"X-Request-ID": None, "X-Correlation-ID": "c1"}).error(400, "MISSING_VALUE", "X-Request-ID")
            call({"X-Request-ID": "1234"}).error(400, "INVALID_VALUE", "X-Request-ID")
        pds.read(fhir.put(p.patient()), {"X-Request-ID": "60E0B220-8136-4CA5-AE46-1D97EF59D068",
                                         "NHSD-Session-URID": "555254240100",
                                         "NHSD-End-User-Organisation-ODS": "Y12345"}).ok()

    def test_related_people_are_the_patients_own(self, pds, fhir):
        """related people are the patient's own RelatedPerson resources"""
        child, mother = fhir.put(p.patient()), fhir.put(p.patient())
        assert pds.related(child).resources == []
        known, unknown = fhir.put(p.relative(child, mother)), fhir.put(p.relative(child, gender="female"))
        fhir.put(p.relative(mother))
        found = {person["id"]: person for person in pds.related(child).resources}
        assert set(found) == {known, unknown}, found
        assert found[known]["patient"]["identifier"]["value"] == mother and "identifier" not in found[unknown]["patient"]
        assert found[unknown]["address"][0]["postalCode"] == "YO21 3AA"
        assert found[unknown]["relationship"][0]["coding"][0]["code"] == "MTH"
