"""Binaries stay protected through a rolling upgrade, and in a restored backup from before it.

With --released DIR the old members run that release. Without it, they run this build with `--max-cluster-level 5`.
"""

import functools

import pytest
from FHIR.index_upgrade_test import choose_program
from FHIR.operations_test import Base
from Harness.calls import eventually
from Harness.checks import check
from lib import auth
from lib.backups import endpoints
from lib.demographics import security

pytestmark = pytest.mark.full


def test_binaries_are_protected_at_every_step(clusters, spinectl, pytestconfig):
    keys, point, released = clusters.folder / "keys", clusters.folder / "point", pytestconfig.option.released
    cluster = clusters.new(sandbox=False, flags=spinectl.ok("fhir", "keygen", keys).stdout.split())
    for node in cluster.nodes:
        choose_program(cluster, node, released, old=True)
    cluster.serve()
    eventually("the base", lambda: cluster.run("keyspace", "create", "fhir-gp", "--partitions", 3, "--replicas", 1).returncode == 0)
    root = auth.Users(cluster, clusters.binaries).ctl("root")
    root.ok("auth", "record-policy", "on", *endpoints(cluster))

    @functools.cache
    def token(name, scope):
        return spinectl.ok("fhir", "token", "--signing-key", keys / "signing-key.pem", "--scope", scope, "--subject", scope[:4],
                           "--audience", f"urn:spine:fhir/{name}").stdout.strip()

    def statuses(name, node):
        return {key: Base(node, name, token).call("GET", f"Binary/{key}", scope="user/*.rs").status for key in expected}

    expected = {"open": 200, "linked": 403, "kept": 403, "orphan": 403}
    base = Base(cluster.nodes[0], "fhir-gp", token)
    base.put("Patient/ada")
    base.put("Binary/orphan", contentType="text/plain")
    for key in ("open", "linked", "kept"):
        # The content takes the migration over several pages.
        base.put(f"Binary/{key}", contentType="text/plain", data="AAAA" * 400_000, securityContext={"reference": "Patient/ada"})
        base.put(f"DocumentReference/{key}", status="current", content=[{"attachment": {"url": f"Binary/{key}"}}],
                 **({} if key == "open" else {"meta": security("R")}))
    assert base.call("DELETE", "DocumentReference/kept").status == 204
    assert len(base.found("Basic")) == 1
    for node in cluster.nodes:
        if node is cluster.nodes[-1]:
            root.ok("backup", "create", point, "--allow-unencrypted", *endpoints(cluster))
        choose_program(cluster, node, released, old=False)
        cluster.restart(node)
        assert statuses("fhir-gp", node) == expected
    with check("the migration replaces the Basic"):
        eventually("the migration", lambda: not base.found("Basic"))
        assert base.call("POST", "Binary/orphan/$unprotect").status == 200
        assert statuses("fhir-gp", cluster.nodes[1]) == expected | {"orphan": 200}
    with check("a backup of level 5 is migrated again"):
        root.ok("backup", "restore", point, "--keyspace", "fhir-gp", "--as", "fhir-copy", *endpoints(cluster))
        copy = Base(cluster.nodes[1], "fhir-copy", token)
        eventually("the base", lambda: copy.call("GET", "Patient/ada").status == 200)
        assert statuses("fhir-copy", copy.node) == expected
        eventually("the migration", lambda: not copy.found("Basic"))
        assert copy.call("POST", "Binary/open/$unprotect").status == 200
        assert statuses("fhir-copy", copy.node) == expected
