"""Intermediate CAs as trust anchors, and P-521 and Ed25519 keys."""

import ssl

from Clients.support import needs
from Clients.tls_support import KEYS, Certificates, run, trust_own_file
from Harness.checks import check
from lib import processes


def prepare(cluster):
    """Each node has another key type. No CA file of a node contains the root."""
    made = Certificates(cluster.certificates)
    made.issue("issuing", "root", "p521", "authority")
    made.issue("peer-ca", "root", "ed25519", "authority")
    for node, key in zip(cluster.nodes, KEYS):
        made.issue(node.name, "issuing", key)
        made.issue(f"peer-{node.name}", "peer-ca", key)
        made.issue(key, "issuing", key)
    made.issue("client", "issuing")
    made.bundle("client", "client", "issuing")
    made.bundle("ca", "root", "issuing")
    made.issue("sibling", "root", kind="authority")
    made.issue("expired", "root", kind="authority", end=-60)
    made.issue("not-a-ca", "root")
    made.issue("expiring", "root", kind="authority", end=6)
    made.issue("upcoming", "root", kind="authority", start=7)
    for issuer in ("root", "sibling", "expired", "not-a-ca", "expiring", "upcoming"):
        made.issue(f"of-{issuer}", issuer)
    made.bundle("of-sibling", "of-sibling", "sibling", "root")
    made.bundle("trusted", "expired", "not-a-ca", "issuing", "expiring", "upcoming")
    return made


def test_intermediate_authorities_and_key_types(binaries, clusters):
    needs("etcdctl", "openssl")
    cluster = clusters.new(secure=True)
    trust_own_file(cluster)
    made = prepare(cluster)
    ports = cluster.nodes[2].client_port, cluster.nodes[2].fhir_port
    cluster.start()
    with check("P-521 and Ed25519 peers that trust only an intermediate CA form a cluster"):
        cluster.wait_serving()
    for key in ("p521", "ed25519"):
        with check(f"{key} clients are served by each key type, over TLS 1.2 and 1.3"):
            for node in cluster.nodes:
                for port in (node.client_port, node.fhir_port):
                    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                        assert made.serves(key, port, version), (node.name, port, version)
        with check(f"spinectl and etcdctl with a {key} key trust an intermediate CA"):
            for node in cluster.nodes:
                words = ["--endpoints", node.client, *made.flags(key, "issuing")]
                put = run([binaries / "spinectl", "put", key, node.name, *words])
                assert put.returncode == 0, put
                got = run(["etcdctl", *words, "--dial-timeout=30s", "--command-timeout=30s",
                           "get", key])
                assert got.stdout == f"{key}\n{node.name}\n", got
    with check("an intermediate's root and siblings are not trusted with it"):
        for port in ports:
            assert not made.serves("of-root", port) and not made.serves("of-sibling", port)
        got = run([binaries / "spinectl", "get", "k", "--timeout", "5", "--endpoints",
                   cluster.nodes[2].client, *made.flags("client", "sibling")])
        assert got.returncode == 1 and "not signed by a trusted" in got.stderr, got
    with check("an expired intermediate and a certificate that is no CA vouch for nobody"):
        for port in ports:
            assert not made.serves("of-expired", port) and not made.serves("of-not-a-ca", port)
    with check("an intermediate's validity period applies without a restart"):
        for port in ports:
            processes.wait_until(
                "the upcoming CA", lambda port=port: made.serves("of-upcoming", port), 60, 0.5)
            assert not made.serves("of-expiring", port)
