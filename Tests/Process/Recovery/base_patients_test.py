"""A base follows PDS unless it says that its patients are others, and each copy of it says the same (docs/reference/fhir-bases.md)."""

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Keyspaces.fhir_bases_test import at, expect, served
from Keyspaces.mirror_test import Mirror

FORMER, CURRENT = "9990000018", "9990000026"


def merged(site):
    """A cluster whose PDS has merged the two numbers."""
    cluster = site.cluster()
    for number, more in ((CURRENT, {}), (FORMER, {"link": [{"type": "replaced-by", "other": {"reference": f"Patient/{CURRENT}"}}]})):
        put(cluster, "fhir", {"resourceType": "Patient", "id": number, **more})
    return cluster


def put(cluster, base, resource):
    expect(201, served(lambda: at(cluster.nodes[0], base).put(f"{resource['resourceType']}/{resource['id']}", resource)))


def create(cluster, base, *words):
    created = cluster.json("keyspace", "create", base, "--replicas", 1, *words)
    put(cluster, base, {"resourceType": "AllergyIntolerance", "id": "nuts", "patient": {"reference": f"Patient/{FORMER}"},
                        "verificationStatus": {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-verification",
                                                           "code": "entered-in-error"}]}})
    return created["patients"]


def state(cluster, base):
    """What the base says, and whether the current number finds the former one's allergy."""
    found = expect(200, served(lambda: at(cluster.nodes[0], base).get(f"AllergyIntolerance?patient={CURRENT}")))
    ids = [entry["resource"].get("id") for entry in found.get("entry", [])]
    return cluster.json("keyspace", "show", base)["patients"], "nuts" in ids


def test_a_base_says_whose_patients_it_has(site):
    cluster = merged(site)
    for suffix, words in (("", []), ("-parts", ["--partitions", 2])):
        with check(f"created with {words}"):
            assert create(cluster, f"fhir-gp{suffix}", *words) == "nhs"
            assert create(cluster, f"fhir-vet{suffix}", *words, "--patients", "other") == "other"
            assert [state(cluster, f"fhir-{name}{suffix}") for name in ("gp", "vet")] == [("nhs", True), ("other", False)]
        with check("an existing base changes either way"):
            for expected in (("other", False), ("nhs", True)):
                cluster.ok("keyspace", "set", f"fhir-gp{suffix}", "--patients", expected[0])
                eventually("the change", lambda base=f"fhir-gp{suffix}", wanted=expected: state(cluster, base) == wanted)
    with check("bad input changes nothing"):
        cluster.refuses("keyspace", "create", "notes", "--patients", "other", saying="only to a FHIR base")
        cluster.refuses("keyspace", "set", "fhir-absent", "--patients", "other", saying="fhir-absent")
        cluster.refuses("keyspace", "set", "fhir-gp", saying="give --replicas or --patients")
        cluster.refuses("put", "other", "1", "--keyspace", "fhir-gp-parts.1", saying="partition")
    with check("a new base of a deleted one's name follows PDS"):
        cluster.ok("keyspace", "delete", "fhir-vet", "--confirm", "fhir-vet")
        eventually("the name", lambda: "fhir-vet" not in [row["name"] for row in cluster.json("keyspace", "list")])
        create(cluster, "fhir-vet")
        assert state(cluster, "fhir-vet") == ("nhs", True)


def test_an_audit_report_leaves_out_another_subject_with_her_number_as_its_id(site):
    cluster = merged(site)
    create(cluster, "fhir-gp")
    for base, words in (("fhir-vet", []), ("fhir-zoo", ["--partitions", 2])):
        create(cluster, base, *words, "--patients", "other")
        put(cluster, base, {"resourceType": "Patient", "id": FORMER})

    def bases(*words):
        return {row["keyspace"] for row in cluster.json("audit", "search", "--kind", "write", *words)}

    for base in ("fhir-gp", "fhir-vet", "fhir-zoo"):
        eventually("the entries", lambda base=base: bases("--patient", FORMER, "--keyspace", base) == {base})
    assert [bases("--patient", number) for number in (FORMER, CURRENT)] == [{"fhir", "fhir-gp"}] * 2
    with check("a Patient that has the number as an identifier is hers"):
        put(cluster, "fhir-vet", {"resourceType": "Patient", "id": "ada", "identifier": [{"system": "https://fhir.nhs.uk/Id/nhs-number", "value": CURRENT}]})
        eventually("the entry", lambda: bases("--patient", CURRENT) == {"fhir", "fhir-gp", "fhir-vet"})
        assert bases("--patient", CURRENT, "--record", "AllergyIntolerance/nuts") == {"fhir-gp"}


@pytest.mark.full
def test_each_copy_of_a_base_says_the_same(site):
    cluster, point, other = merged(site), site.path("point"), ("other", False)
    create(cluster, "fhir-vet", "--patients", "other")
    create(cluster, "fhir-zoo", "--patients", "other", "--partitions", 2)
    create(cluster, "fhir-gp")
    cluster.ok("backup", "create", point, "--recipient", site.recipient)
    with check("a restore"), site.restored(point) as restored:
        assert [state(restored, base) for base in ("fhir-vet", "fhir-zoo", "fhir-gp")] == [other, other, ("nhs", True)]
    with check("a restore under another name"):
        for base in ("fhir-vet", "fhir-zoo"):
            cluster.ok("backup", "restore", point, *site.identity, "--keyspace", base, "--as", f"{base}-past")
            assert state(cluster, f"{base}-past") == other
    with check("a move into partitions"):
        cluster.ok("keyspace", "partition", "fhir-vet-past", "--into", "fhir-moved", "--partitions", 2, "--replicas", 1)
        assert state(cluster, "fhir-moved") == other
    with check("a mirror"):
        target = merged(site)
        target.ok("keyspace", "create", "fhir-vet", "--replicas", 1)
        mirror = Mirror(cluster, target, "--keyspace", "fhir-vet")
        mirror.ok("start", "--until-caught-up")
        mirror.ok("cutover")
        assert state(target, "fhir-vet") == other
    with check("closed bases do not keep the review of an undone merge open"):
        pds = at(cluster.nodes[0], "fhir")
        expect(200, pds.post(f"Patient/$unmerge?source-patient=Patient/{FORMER}&target-patient=Patient/{CURRENT}", {"resourceType": "Parameters"}))
        listed = eventually("the list", lambda: "pending" not in (text := str(expect(200, pds.get(f"Patient/{FORMER}/$merge-review")))) and text)
        assert "fhir-gp/AllergyIntolerance/nuts" in listed and "fhir-zoo" not in listed
        expect(200, pds.post(f"Patient/{FORMER}/$merge-reviewed?all=true", {"resourceType": "Parameters"}))
