"""PDS: versions, JSON Patch, atomicity and repetition of updates. The business rules are in pds_rules.py."""

from NHS import people as p
from NHS.clients import new_id
from NHS.harness import together

MALE = [p.replace("/gender", "male")]


class TestUpdate:
    def test_needs_the_current_version(self, pds, fhir):
        """an update needs the current version and the right content type, and returns the new record"""
        number = fhir.put(p.full_patient())
        before = pds.read(number).ok()
        pds.update(number, MALE, {"If-Match": None}).error(412, "PRECONDITION_FAILED", "If-Match")
        pds.update(number, MALE, {"Content-Type": "application/json"}).error(400, "UNSUPPORTED_SERVICE", "Content-Type")
        after = pds.update(number, MALE, {"If-Match": before.headers["etag"]}).ok()
        assert after.json == before.json | {"gender": "male", "meta": after.json["meta"]} == pds.read(number).json
        assert int(after.json["meta"]["versionId"]) > int(before.json["meta"]["versionId"])
        assert after.headers["etag"] == f'W/"{after.json["meta"]["versionId"]}"'
        pds.update(number, MALE, {"If-Match": before.headers["etag"]}).error(409, "RESOURCE_VERSION_MISMATCH")
        assert fhir.get(f"Patient/{number}")["gender"] == "male" and fhir.versions(f"Patient/{number}") == 2

    def test_one_of_concurrent_updates_succeeds(self, pds, fhir):
        """of concurrent updates of one version, exactly one succeeds"""
        number = fhir.put(p.patient())
        version = {"If-Match": pds.read(number).ok().headers["etag"]}
        responses = together([lambda order=order: pds.update(number, [p.add("/multipleBirthInteger", order)], version)
                              for order in range(1, 7)])
        assert sorted(response.status for response in responses) == [200] + [409] * 5, responses
        assert pds.read(number).json in [response.json for response in responses]

    def test_removals_shift_later_indexes(self, pds, fhir):
        """removals shift later indexes, and a failed test undoes the whole patch"""
        names = [p.name("Parker", id="2")] + [p.name(family, use="temp", id=str(i))
                                              for i, family in enumerate(("Irwin", "Bruce", "Sharpe"), 3)]

        def removing(*items):
            return [operation for index, item in items
                    for operation in (p.test(f"/name/{index}/id", item), p.remove(f"/name/{index}"))]

        for patches in (removing((1, "3"), (1, "4")), removing((2, "4"), (1, "3"))):
            found = pds.update(fhir.put(p.patient(name=names)), patches).ok().json
            assert [name["family"] for name in found["name"]] == ["Parker", "Sharpe"], found
        number = fhir.put(p.patient(name=names))
        pds.update(number, removing((1, "3"), (2, "4"))).error(400, "INVALID_UPDATE")
        assert pds.read(number).json["name"] == names

    def test_items_keep_the_id_of_a_read(self, pds, fhir):
        """items without a stored id keep the id that a read gave them"""
        names = [p.name(), p.name("Irwin", use="temp"), p.name("Bruce", use="temp")]
        number = fhir.put(p.patient(name=names))
        usual, irwin, bruce = pds.read(number).ok().json["name"]
        assert pds.update(number, [p.test("/name/1", irwin), p.remove("/name/1")]).ok().json["name"] == [usual, bruce]

    def test_keeps_what_pds_cannot_show(self, pds, fhir):
        """an update keeps what PDS cannot show, and old data that breaks a rule does not block it"""
        foreign = {"url": "https://example.org/weight", "valueDecimal": 3.5}
        sms = {"system": "sms", "value": "07700900001"}
        kept = {"active": True, "maritalStatus": {"text": "married"}, "gender": "other",
                "identifier": [{"system": "https://example.org/mrn", "value": "7"}],
                "contact": [{"name": {"family": "Ng"}}], "link": [{"type": "seealso", "other": {"display": "x"}}],
                "address": [p.address(use="work", country="GB"), p.address(), p.address("HU1 1AA")],
                "name": [{"use": "official", "family": "Okafor", "text": "Ada Okafor"}, {"use": "anonymous", "text": "X"}]}
        tag = [{"system": "https://example.org/tags", "code": "migrated"}]
        number = fhir.put(p.patient(extension=[foreign], telecom=[sms], meta={"tag": tag} | p.security("N"), **kept))
        pds.update(number, [p.add("/extension/-", p.pharmacy()), p.add("/telecom/-", p.telecom())]).ok()
        stored = fhir.get(f"Patient/{number}")
        assert {key: stored.get(key) for key in kept} == kept and stored["meta"]["tag"] == tag, stored
        assert stored["meta"]["security"] == p.security("N")["security"], stored
        assert len(stored["extension"]) == 2 and foreign in stored["extension"], stored
        assert sorted(item["value"] for item in stored["telecom"]) == ["01632960587", "07700900001"], stored

    def test_a_repeated_request_has_no_second_effect(self, pds, fhir):
        """a repeated X-Request-ID repeats the response and not the effect, also after later writes"""
        number = fhir.put(p.patient())
        alias, headers = [p.add("/name/-", p.name("Irwin", use="temp"))], pds.replayable(number)
        first, *others = together([lambda: pds.update(number, alias, headers).ok()] * 4)
        pds.update(number, MALE).ok()
        others.append(pds.update(number, alias, headers).ok())
        fhir.put(p.patient(id=number))
        others.append(pds.update(number, alias, headers | {"X-Request-ID": headers["X-Request-ID"].upper()}).ok())
        assert all((other.json, other.headers["etag"]) == (first.json, first.headers["etag"]) for other in others), others
        assert fhir.versions(f"Patient/{number}") == 4

    def test_an_applied_request_id_does_not_claim_a_later_version(self, pds, fhir):
        """an applied X-Request-ID does not claim to have updated a later version"""
        number = fhir.put(p.patient())
        same_id = {"X-Request-ID": new_id()}
        first = pds.update(number, MALE, same_id).ok()
        assert pds.update(number, MALE, same_id).ok().json == first.json
        pds.update(number, [p.replace("/gender", "female")]).ok()
        pds.update(number, MALE, same_id).error(400, "INVALID_VALUE", "X-Request-ID")
        assert pds.read(number).json["gender"] == "female"

    def test_a_request_id_serves_one_write(self, pds, fhir):
        """an X-Request-ID cannot be used for another write, unless its request was rejected"""
        number, other = fhir.put(p.patient()), fhir.put(p.patient())
        headers = pds.replayable(number)
        pds.update(number, [p.remove("/gender")], headers).error(400)
        pds.update(number, MALE, headers).ok()
        same_id = {"X-Request-ID": headers["X-Request-ID"]}
        pds.update(number, [p.replace("/gender", "unknown")], same_id).error(400, "INVALID_VALUE", "X-Request-ID")
        pds.update(other, MALE, same_id).error(400, "INVALID_VALUE", "X-Request-ID")
        assert (fhir.versions(f"Patient/{number}"), fhir.versions(f"Patient/{other}")) == (2, 1)

    def test_sync_wait_gets_a_warning(self, pds, fhir):
        """X-Sync-Wait gets a warning"""
        assert "X-Sync-Wait" in pds.update(fhir.put(p.patient()), MALE, {"X-Sync-Wait": "20"}).ok().headers["warning"]
