"""The fixtures of the PDS and NRL tests."""

import pytest
from Harness.checks import is_full
from NHS import clients, conformance, harness


@pytest.fixture(scope="module")
def plain_cluster(module_clusters):
    """One node with default flags and no authentication."""
    return harness.start(module_clusters)


@pytest.fixture(scope="module")
def node(plain_cluster):
    return plain_cluster.nodes[0]


@pytest.fixture
def fhir(node):
    return clients.FHIR(node)


@pytest.fixture(scope="module", autouse=True)
def conforming_responses(request):
    """Ends each file with the checks of conformance.py. The file names its share of the errors in `AREA`."""
    for recorded in (clients.validated, clients.violations, clients.errors):
        recorded.clear()
    config, failed = request.config, request.session.testsfailed
    yield
    if not hasattr(request.module, "AREA"):
        return
    is_selection = (config.option.keyword or config.option.markexpr or config.option.deselect
                    or any("::" in word for word in config.args))
    has_long_tests = any(mark.name == "full" for value in vars(request.module).values()
                         for mark in getattr(value, "pytestmark", []))
    is_whole = not is_selection and (is_full() or not has_long_tests) and request.session.testsfailed == failed
    conformance.check_responses(request.module.AREA, is_whole)
