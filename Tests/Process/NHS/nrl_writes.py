"""NRL: create, update, delete and supersede, and who may do them."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS import pointers as n
from NHS.clients import new_id
from NHS.harness import together
from NHS.pointers import about, pointer

MALFORMED, UNPROCESSABLE = (400, "MESSAGE_NOT_WELL_FORMED"), (422, "UNPROCESSABLE_ENTITY")
# (a path in a valid pointer, its new value or None to remove it, the error)
# One for each error code. FHIRServerTests/NHS/Rules has every rule.
INVALID = [("status", None, MALFORMED), ("context/related", None, UNPROCESSABLE)]
UNDO = {"deleted": lambda nrl, number, target: nrl.delete(target).ok(),
        "superseded": lambda nrl, number, target: nrl.add(pointer(number, replaces=[target])),
        "changed": lambda nrl, number, target: nrl.update(target, pointer(number, id=target, docStatus="final")).ok()}


def changed(body, path, value):
    *steps, last = [int(step) if step.isdigit() else step for step in path.split("/")]
    parent = body
    for step in steps:
        parent = parent[step]
    if value is None:
        del parent[last]
    else:
        parent[last] = value
    return body


def check_race(producers, consumer):
    number = p.number()
    current = producers[0].add(pointer(number))
    for _ in range(4):
        body = pointer(number, replaces=[current])
        *responses, seen = together([*[lambda nrl=nrl, body=body: nrl.create(body) for nrl in producers],
                                     lambda: [consumer.search(about(number)).ids for _ in range(4)]])
        assert sorted(response.status for response in responses) == [201] + [404] * (len(producers) - 1), responses
        assert all(len(ids) == 1 for ids in seen), seen
        current, = consumer.search(about(number)).ids
        assert any(response.headers.get("location", "").endswith(current) for response in responses)


class TestWrites:
    def test_a_create_assigns_the_id_and_date(self, fhir, ours):
        """a create assigns the id and date, and stores the pointer at /fhir"""
        body = pointer(p.number(), description="Zoë's plan")
        response = ours.create(body | {"id": "Y05868-mine", "date": "2001-01-01T00:00:00Z"}).ok(201)
        base, _, created = response.headers["location"].rpartition("/DocumentReference/")
        assert (base, response.code) == (ours.base, "RESOURCE_CREATED") and created.startswith("Y05868-")
        found = ours.read(created).ok().json
        assert found == body | {key: found[key] for key in ("id", "date", "meta")}, found
        assert created != "Y05868-mine" and found["date"][:10] >= p.day(-1)
        assert fhir.get(f"DocumentReference/{created}")["meta"]["tag"] == [{"system": "urn:spine:nrl", "code": "pointer"}]

    def test_an_invalid_pointer_is_not_stored(self, fhir, ours):
        """an invalid pointer is neither created nor updated"""
        number = p.number()
        target = ours.add(pointer(number))
        for path, value, error in INVALID:
            for response in (ours.create(changed(pointer(number), path, value)),
                             ours.update(target, changed(pointer(number, id=target), path, value))):
                response.error(*error)
        assert ours.search(about(number)).ids == [target] and fhir.versions(f"DocumentReference/{target}") == 1

    def test_a_repeated_create_writes_nothing(self, ours):
        """a repeated create writes nothing"""
        number = p.number()
        for headers in ({"X-Correlation-ID": new_id()}, {"X-Request-ID": new_id()}):
            created, = set(together([lambda headers=headers: ours.add(pointer(number), headers)] * 4))
            assert ours.search(about(number)).ids == [created]
            ours.delete(created).ok()

    def test_a_repeated_request_id_does_not_restore_a_pointer(self, ours):
        """a repeated X-Request-ID neither restores a deleted pointer nor reports success"""
        for more in ({}, {"X-Correlation-ID": new_id()}):
            number, headers = p.number(), {"X-Request-ID": new_id()} | more
            created = ours.add(pointer(number), headers)
            ours.delete(created).ok()
            ours.create(pointer(number), headers).error(404, "RESOURCE_NOT_FOUND", "new X-Request-ID")
            assert ours.search(about(number)).ids == []

    @pytest.mark.parametrize("event", UNDO)
    def test_a_correlation_id_creates_again_after_a_change(self, ours, event):
        with check(f"the same X-Correlation-ID creates a pointer again, once, after the first was {event}"):
            number, headers = p.number(), {"X-Correlation-ID": new_id()}
            first = ours.add(pointer(number), headers)
            UNDO[event](ours, number, first)
            others = ours.search(about(number)).ids
            second, = set(together([lambda number=number, headers=headers: ours.add(pointer(number), headers)] * 4))
            assert second != first and ours.search(about(number)).ids == [second, *others]

    def test_an_update_keeps_labels_and_tags(self, ours):
        """an update keeps the stored security labels and tags"""
        number, headers = p.number(), {"X-Correlation-ID": new_id()}
        old, new = ({"system": "https://example.org/tags", "code": code} for code in ("old", "new"))
        body = pointer(number, meta=p.security("R") | {"tag": [old]})
        target = ours.add(body, headers)
        for sent, tags in (({}, [old]), ({"meta": {"tag": [new]}}, [new, old]), ({"meta": body["meta"]}, [old, new])):
            ours.update(target, pointer(number, id=target) | sent).ok()
            meta = ours.read(target).json["meta"]
            assert (meta.get("security"), meta.get("tag")) == (body["meta"]["security"], tags), meta
        assert ours.add(body, headers) == target

    def test_a_subsetted_pointer_is_not_stored(self, fhir, ours):
        """a pointer that is tagged SUBSETTED is neither created nor updated"""
        number = p.number()
        target = ours.add(pointer(number, description="Crisis plan"))
        partial = fhir.get(f"DocumentReference/{target}?_elements=subject,custodian,author,type,category,context")
        for response in (ours.create(partial), ours.update(target, partial)):
            response.error(*UNPROCESSABLE, naming="SUBSETTED")
        assert [found["description"] for found in ours.search(about(number)).resources] == ["Crisis plan"]

    def test_pointers_may_share_a_correlation_id(self, ours):
        """different pointers may share an X-Correlation-ID"""
        number, headers = p.number(), {"X-Correlation-ID": "one admission"}
        created = [ours.add(pointer(number, kind), headers) for kind in (n.CRISIS_PLAN, n.NEWS2)]
        assert sorted(ours.search(about(number)).ids) == sorted(created)

    def test_an_update_keeps_the_fixed_fields(self, ours):
        """an update changes a pointer, except for its fixed fields"""
        number, master = p.number(), {"system": "urn:ietf:rfc:3986", "value": "urn:oid:1.2.3"}
        target = ours.add(pointer(number, masterIdentifier=master))
        before = ours.read(target).ok().json
        for change in ({"subject": n.identified(p.NHS_NUMBER, p.number())}, {"type": n.snomed(n.END_OF_LIFE_PLAN)},
                       {"masterIdentifier": master | {"value": "urn:oid:1.2.4"}}, {"date": "2001-01-01T00:00:00Z"}):
            ours.update(target, before | change).error(*UNPROCESSABLE, naming=next(iter(change)))
        assert ours.update(target, before | {"custodian": n.identified(p.ODS, n.THEIRS)}).status in (403, 422)
        ours.update(target, before | {"id": "Y05868-other"}).error(400, "BAD_REQUEST")
        assert ours.read(target).json == before
        ours.update(target, before | {"docStatus": "amended"}).ok()
        ours.update(target, pointer(number, id=target, masterIdentifier=master, docStatus="final")).ok()
        after = ours.read(target).json
        assert after == before | {"docStatus": "final", "meta": after["meta"]}, after

    def test_a_deleted_pointer_stays_only_in_the_history(self, fhir, ours):
        """a deleted pointer is gone, cannot be updated, and stays in the history"""
        number = p.number()
        target = ours.add(pointer(number))
        for missing in (target, target, "Y05868-never"):
            ours.delete(missing).ok()
            ours.read(missing).error(404, "RESOURCE_NOT_FOUND")
            ours.update(missing, pointer(number, id=missing)).error(404, "RESOURCE_NOT_FOUND")
        assert ours.search(about(number)).ids == [] and fhir.versions(f"DocumentReference/{target}") == 2

    def test_an_organisation_reaches_only_its_own_pointers(self, fhir, ours, theirs):
        """an organisation reaches only its own pointers, even if its code is a prefix of another"""
        number = p.number()
        target = ours.add(pointer(number))
        for code in (n.THEIRS, n.OURS[:-1]):
            headers = {"NHSD-End-User-Organisation-ODS": code}
            for response in (theirs.read(target, headers), theirs.delete(target, headers),
                             theirs.update(target, pointer(number, id=target), headers),
                             theirs.update(target, pointer(number, custodian=code, id=target), headers),
                             theirs.create(pointer(number), headers),
                             theirs.create(pointer(number, custodian=code, replaces=[target]), headers)):
                response.error(403, "ACCESS_DENIED")
            assert theirs.search(about(number), headers).ids == []
        assert fhir.versions(f"DocumentReference/{target}") == 1

    def test_a_supersede_replaces_several_pointers(self, ours, consumer):
        """a supersede replaces several pointers, and can be repeated"""
        number, headers = p.number(), {"X-Request-ID": new_id()}
        kept, *old = [ours.add(pointer(number)) for _ in range(3)]
        new = ours.add(pointer(number, replaces=old), headers)
        assert ours.add(pointer(number, replaces=old), headers) == new
        assert ours.create(pointer(number, replaces=old), headers).code == "RESOURCE_SUPERSEDED"
        assert consumer.search(about(number)).ids == [new, kept]
        assert ours.create(pointer(number, replaces=[kept])).ok(201).code == "RESOURCE_SUPERSEDED"
        consumer.read(old[0]).error(404, "RESOURCE_NOT_FOUND")
        ours.update(new, ours.read(new).json | {"docStatus": "final"}).ok()

    def test_a_supersede_with_a_bad_target_changes_nothing(self, ours, consumer):
        """a supersede with one bad target changes nothing"""
        number = p.number()
        good, other_type = ours.add(pointer(number)), ours.add(pointer(number, n.END_OF_LIFE_PLAN))
        for bad, error in (("Y05868-never", (404, "RESOURCE_NOT_FOUND")), (other_type, UNPROCESSABLE),
                           (ours.add(pointer(p.number())), UNPROCESSABLE)):
            ours.create(pointer(number, replaces=[good, bad])).error(*error)
        assert ours.create(pointer(number, replaces=[good] + [f"Y05868-{i}" for i in range(100)])).status in (400, 422)
        assert consumer.search(about(number)).ids == [other_type, good]

    def test_only_a_create_that_replaces_supersedes(self, ours, consumer):
        """neither another relation nor an update supersedes"""
        number = p.number()
        first = ours.add(pointer(number))
        second = ours.add(changed(pointer(number, replaces=[first]), "relatesTo/0/code", "appends"))
        ours.update(second, pointer(number, id=second, replaces=[first])).error(*UNPROCESSABLE)
        assert consumer.search(about(number)).ids == [second, first]

    def test_one_of_racing_supersedes_wins(self, ours, consumer):
        """of racing supersedes one wins, and a consumer always sees exactly one pointer"""
        check_race([ours] * 4, consumer)
