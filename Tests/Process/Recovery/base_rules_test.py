"""A base's required profiles and owners hold at every member, and in each copy of the base (docs/reference/fhir-bases.md)."""

import json

import pytest
from Harness.checks import check
from Keyspaces.fhir_bases_test import at, expect, served, url
from Keyspaces.mirror_test import Mirror
from Security.fhir_access_test import jwk, token

pytestmark = pytest.mark.full

URL = "https://example.org/StructureDefinition/authored"
PROFILE = {"resourceType": "StructureDefinition", "id": "authored", "url": URL, "name": "Authored", "status": "active", "kind": "resource",
           "abstract": False, "type": "Basic", "derivation": "constraint", "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Basic",
           "differential": {"element": [{"id": "Basic.created", "path": "Basic.created", "min": 1}]}}
GUIDE = {"resourceType": "ImplementationGuide", "id": "guide", "url": "https://example.org/guide", "name": "Guide", "status": "active",
         "packageId": "example.guide", "fhirVersion": ["4.0.1"], "global": [{"type": "Basic", "profile": URL}],
         "extension": [{"url": "urn:spine:owned-type", "valueCode": "Basic"}]}
NOTE = {"resourceType": "Basic", "id": "note", "code": {"text": "Note"}, "created": "2026-01-31"}
BASES = ("fhir-one", "fhir-parts")


def put(node, base, resource, organisation, scope="system/*.cruds"):
    bearer = token(iss="urn:staff", aud="spine", scope=scope, org=organisation)
    return served(lambda: at(node, base, bearer).put(f"{resource['resourceType']}/{resource['id']}", resource))


def assert_rules(cluster, base, without=None):
    for node in (each for each in cluster.nodes if each is not without):
        assert URL in str(expect(422, put(node, base, {"resourceType": "Basic", "id": "bare", "code": {"text": "Note"}}, "A1")))
        assert "another organisation" in str(expect(403, put(node, base, NOTE, "B2")))
        expect(200, put(node, base, NOTE, "A1"))


def test_the_rules_hold_at_every_member_and_in_each_copy(site):
    keys, issuers, point = site.path("keys"), site.path("issuers"), site.path("point")
    keys.write_text(json.dumps({"keys": [jwk("rsa")]}))
    audiences = ", ".join(f"{base}: spine" for base in (*BASES, "fhir-one-past", "fhir-parts-past", "fhir-moved"))
    issuers.write_text(f"staff:\n  issuer: urn:staff\n  jwks: {keys}\n  audiences: {{{audiences}}}\n"
                       "  claims: {organisation: org}\n  allow: system/*.cruds spine/override\n")
    flags = ["--fhir-issuers-file", issuers]
    cluster = site.cluster(nodes=3, flags=flags)
    for base, words in zip(BASES, ([], ["--partitions", 2]), strict=True):
        with check(f"every member of {base} enforces a new guide at once"):
            cluster.ok("keyspace", "create", base, "--replicas", 3, *words)
            for node in cluster.nodes:
                assert put(node, base, PROFILE, "A1").status in (200, 201)
            expect(201, put(cluster.nodes[0], base, GUIDE, None, "system/*.cruds spine/override"))
            expect(201, put(cluster.nodes[1], base, NOTE, "A1"))
            assert_rules(cluster, base)
    with check("an import meets the profile, and keeps an owner"):
        bare, owned, bearer = site.path("bare").with_suffix(".ndjson"), site.path("owned").with_suffix(".ndjson"), site.path("token")
        bare.write_text(json.dumps({"resourceType": "Basic", "id": "bare", "code": {"text": "Note"}}) + "\n")
        owned.write_text(json.dumps(NOTE | {"id": "theirs", "meta": {"tag": [{"system": "urn:spine:owner", "code": "B2"}]}}) + "\n")
        bearer.write_text(token(iss="urn:staff", aud="spine", scope="system/*.cruds spine/override"))
        words = ["fhir", "import", "--url", url(cluster.nodes[0], "fhir-parts"), "--token-file", bearer]
        refused = site.ctl.run(*words, bare)
        assert refused.returncode != 0 and "Basic.created" in refused.stdout + refused.stderr, refused
        site.ctl.ok(*words, owned)
        assert [put(cluster.nodes[1], "fhir-parts", NOTE | {"id": "theirs"}, code).status for code in ("A1", "B2")] == [403, 200]
    cluster.ok("backup", "create", point, "--recipient", site.recipient)
    with check("a restore"):
        for base in BASES:
            cluster.ok("backup", "restore", point, *site.identity, "--keyspace", base, "--as", f"{base}-past")
            assert_rules(cluster, f"{base}-past")
    with check("an offline restore"), site.restored(point, flags=flags) as restored:
        for base in BASES:
            assert_rules(restored, base)
    with check("a failover of each leader"):
        for node in cluster.nodes:
            cluster.kill([node])
            for base in BASES:
                assert_rules(cluster, base, without=node)
            cluster.serve([node])
    with check("a mirror"):
        target = site.cluster(flags=flags)
        target.ok("keyspace", "create", "fhir-one", "--replicas", 1)
        mirror = Mirror(cluster, target, "--keyspace", "fhir-one")
        mirror.ok("start", "--until-caught-up")
        mirror.ok("cutover")
        assert_rules(target, "fhir-one")
    with check("a move into partitions"):
        cluster.ok("keyspace", "partition", "fhir-one-past", "--into", "fhir-moved", "--partitions", 2, "--replicas", 1)
        assert_rules(cluster, "fhir-moved")
    with check("no member enforces a retired guide"):
        for base in ("fhir-moved", "fhir-parts"):
            expect(200, put(cluster.nodes[0], base, GUIDE | {"status": "retired"}, None, "system/*.cruds spine/override"))
            for node in cluster.nodes:
                expect(200, put(node, base, {key: value for key, value in NOTE.items() if key != "created"}, "B2"))
    with check("a load refuses a guide with rules"):
        data = site.path("guide.ndjson")
        data.write_text(json.dumps(GUIDE) + "\n")
        cluster.refuses("fhir", "load", data, "--base", "fhir-loaded", saying="ImplementationGuide with rules")
