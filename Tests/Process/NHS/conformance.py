"""The checks that end each test file: its responses were validated, and it saw its share of the documented errors."""

import copy

import pytest
from Harness.checks import check, skip_check
from NHS import clients, descriptions

# docs/reference/nrl.md: "A search that finds nothing returns an empty bundle, never 404."
NEVER_RETURNED = {("producer", "searchDocumentReference", 404, "RESOURCE_NOT_FOUND"),
                  ("producer", "searchPostDocumentReference", 404, "RESOURCE_NOT_FOUND"),
                  # The national service's tests expect INVALID_METHOD instead.
                  ("pds", "create-patient", 403, "ACCESS_DENIED")}
# Any operation can be oversized, time out, be throttled or find the server not ready.
ALWAYS_ALLOWED = (408, 413, 429, 503)
# Errors that the operation's own table lacks.
ADDED = {
    # The example under that table has it.
    ("pds", "create-patient", 400, "INVALID_UPDATE"),
    # The national service's tests expect these.
    ("pds", "create-patient", 400, "INVALID_CREATE"), ("pds", "create-patient", 403, "INVALID_METHOD"),
    ("pds", "update-patient-partial", 403, "INVALID_METHOD"),
    # docs/reference/pds.md: a repeated create whose patient has been deleted.
    ("pds", "create-patient", 404, "RESOURCE_NOT_FOUND"),
    # "Patient cannot perform this action", as for the other operations.
    ("pds", "search-patient", 403, "ACCESS_DENIED"), ("pds", "get-related-people", 403, "ACCESS_DENIED"),
    # docs/reference/nrl.md: another organisation's ODS code, or a pointer type that the credentials do not cover.
    ("consumer", "searchDocumentReference", 403, "ACCESS_DENIED"),
    ("consumer", "searchPostDocumentReference", 403, "ACCESS_DENIED")}


def area_of(row):
    """The test area that must see a documented error. Every row has one."""
    api, _, status, code = row
    if status in (408, 503):
        return "nhs-failover"
    if status in (401, 403, 429) and code != "FORBIDDEN_UPDATE":
        return "nhs-access"
    return "pds" if api == "pds" else "nrl"


def check_responses(area, is_whole):
    """`is_whole`: every test of the file has run and passed."""
    with check("all responses match the OpenAPI schemas, served and published"):
        assert not clients.violations, "\n".join(sorted(clients.violations))
    if descriptions.UNAVAILABLE:
        skip_check("the published schemas and error tables", descriptions.UNAVAILABLE)
        return
    assert clients.validated or not is_whole, "no response was validated"
    documented = descriptions.documented_errors()
    with check("no operation returned an error that its description lacks"):
        others = {row for row in clients.errors - (documented - NEVER_RETURNED) - ADDED if row[2] not in ALWAYS_ALLOWED}
        assert not others, sorted(others)
    wanted = {row for row in documented - NEVER_RETURNED if area_of(row) == area}
    name = f"{len(wanted)} of the {len(documented)} documented errors belong here, and each was returned"
    if not is_whole:
        skip_check(name, "needs every test of the file to pass: run it whole, with --full")
        return
    with check(name):
        assert wanted and wanted <= clients.errors, f"never returned: {sorted(wanted - clients.errors)}"


def check_validator(response, changes):
    """`changes`: by name, functions that make a valid body invalid."""
    if descriptions.UNAVAILABLE:
        pytest.skip(descriptions.UNAVAILABLE)
    with check("the validator rejects doctored responses"):
        real = response()
        assert not descriptions.violations(real.operation, 200, real.headers, real.json)
        assert descriptions.violations(real.operation, 202, real.headers, real.json)
        assert descriptions.violations(real.operation, 200, real.headers | {"x-request-id": "1"}, real.json)
        for what, change in changes.items():
            body = copy.deepcopy(real.json)
            change(body)
            assert descriptions.violations(real.operation, 200, real.headers, body), f"accepted {what}"
