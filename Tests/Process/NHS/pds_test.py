"""PDS on one node without authentication, against the published description and docs/reference/pds.md."""

import pytest
from NHS import conformance, harness, pds_create, pds_examples, pds_hidden, pds_read, pds_rules, pds_search, pds_update
from NHS import people as p
from NHS.clients import PDS

AREA = "pds"

# These run in this file, because together they must return every documented error (conformance.py).
TestRead = pds_read.TestRead
TestSearch = pds_search.TestSearch
TestUpdate = pds_update.TestUpdate
TestRules = pds_rules.TestRules
TestCreate = pds_create.TestCreate
TestHidden = pds_hidden.TestHidden
TestExamples = pds_examples.TestExamples


@pytest.fixture(scope="module")
def node(node, spinectl):
    spinectl.ok("pds", "block", "add", pds_create.BLOCK, "--url", node.fhir)
    return node


@pytest.fixture(scope="module")
def second_node(module_clusters):
    """Without the first one's block of numbers and its patients."""
    return harness.start(module_clusters).nodes[0]


@pytest.fixture
def pds(node):
    return PDS(node)


def test_the_validator_rejects_doctored_responses(pds, fhir):
    conformance.check_validator(lambda: pds.read(fhir.put(p.full_patient())).ok(), {
        "a missing id": lambda body: body.pop("id"),
        "an unknown element": lambda body: body.update(active=True),
        "an impossible date": lambda body: body.update(birthDate="2001-02-30"),
        "a death in words": lambda body: body.update(deceasedDateTime="yesterday"),
        "an official name": lambda body: body["name"][0].update(use="official"),
        "a malformed pharmacy": lambda body: body["extension"][0]["valueReference"]["identifier"].update(value="!")})
