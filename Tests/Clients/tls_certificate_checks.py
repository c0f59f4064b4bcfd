"""Part of tls_test.py: intermediate CAs as trust anchors, and P-521 and Ed25519 keys."""

import socket
import ssl
import subprocess
import time

from lib import processes
from lib.cluster import HOST, LocalCluster

KEYS = {"p521": ["ec", "-pkeyopt", "ec_paramgen_curve:P-521"], "ed25519": ["ed25519"],
        "p256": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]}
DAY = 86400
CONFIG = """
[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
policy = policy
[policy]
commonName = supplied
[authority]
basicConstraints = critical,CA:TRUE
keyUsage = keyCertSign
[leaf]
subjectAltName = IP:127.0.0.1
extendedKeyUsage = serverAuth,clientAuth
authorityKeyIdentifier = keyid,issuer:always
"""


class Certificates:
    """NAME.pem and NAME-key.pem in one folder, below one root."""

    def __init__(self, folder):
        self.folder = folder
        folder.mkdir(parents=True)
        (folder / "config").write_text(CONFIG)
        (folder / "index").touch()
        self._request("root", "p256", "-x509", "-out", "root.pem")

    def issue(self, name, issuer, key="p256", kind="leaf", start=-DAY, end=DAY):
        """`start` and `end` of the validity period are seconds from now."""
        dates = [time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + s)) for s in (start, end)]
        self._request(name, key, "-out", "request")
        self._openssl("ca", "-batch", "-notext", "-config", "config", "-extensions", kind,
                      "-in", "request", "-out", f"{name}.pem", "-cert", f"{issuer}.pem",
                      "-keyfile", f"{issuer}-key.pem", "-startdate", dates[0], "-enddate", dates[1])

    def bundle(self, name, *parts):
        text = "".join((self.folder / f"{part}.pem").read_text() for part in parts)
        (self.folder / f"{name}.pem").write_text(text)

    def flags(self, client, authority):
        return ["--cacert", self.folder / f"{authority}.pem", "--cert",
                self.folder / f"{client}.pem", "--key", self.folder / f"{client}-key.pem"]

    def serves(self, client, port, version=ssl.TLSVersion.TLSv1_3):
        """Whether the port answers HTTP to a client with this certificate."""
        context = ssl.create_default_context(cafile=self.folder / "ca.pem")
        context.minimum_version = context.maximum_version = version
        context.load_cert_chain(self.folder / f"{client}.pem", self.folder / f"{client}-key.pem")
        with socket.create_connection((HOST, port), 60) as connection:
            try:
                with context.wrap_socket(connection, server_hostname=HOST) as secure:
                    secure.sendall(b"GET /version HTTP/1.1\r\nHost: test\r\n\r\n")
                    return secure.recv(64).startswith(b"HTTP/1.1 ")
            except (ssl.SSLError, ConnectionError):
                return False

    def _request(self, name, key, *options):
        self._openssl("req", "-newkey", *KEYS[key], "-nodes", "-subj", f"/CN={name}",
                      "-keyout", f"{name}-key.pem", *options)

    def _openssl(self, *words):
        got = subprocess.run(["openssl", *words], cwd=self.folder, capture_output=True, text=True,
                             stdin=subprocess.DEVNULL, timeout=60, check=False)
        assert got.returncode == 0, got


class IntermediateCluster(LocalCluster):
    """Its nodes trust trusted.pem for clients. ca.pem, with the root, is for Python's client."""

    def make_certificates(self):
        """`prepare` has made them."""

    def security(self, node):
        return [self.certificates / "trusted.pem" if word == self.certificates / "ca.pem" else word
                for word in super().security(node)]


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


def check(checks, binaries, folder, run):
    cluster = IntermediateCluster(folder / "intermediate", binaries / "spined", secure=True)
    made = prepare(cluster)
    ports = cluster.nodes[2].client_port, cluster.nodes[2].fhir_port
    cluster.start()
    with checks.check("P-521 and Ed25519 peers that trust only an intermediate CA form a cluster"):
        cluster.wait_serving()
    for key in ("p521", "ed25519"):
        with checks.check(f"{key} clients are served by each key type, over TLS 1.2 and 1.3"):
            for node in cluster.nodes:
                for port in (node.client_port, node.fhir_port):
                    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                        assert made.serves(key, port, version), (node.name, port, version)
        with checks.check(f"spinectl and etcdctl with a {key} key trust an intermediate CA"):
            for node in cluster.nodes:
                words = ["--endpoints", node.client, *made.flags(key, "issuing")]
                put = run([binaries / "spinectl", "put", key, node.name, *words])
                assert put.returncode == 0, put
                got = run(["etcdctl", *words, "--dial-timeout=30s", "--command-timeout=30s",
                           "get", key])
                assert got.stdout == f"{key}\n{node.name}\n", got
    with checks.check("an intermediate's root and siblings are not trusted with it"):
        for port in ports:
            assert not made.serves("of-root", port) and not made.serves("of-sibling", port)
        got = run([binaries / "spinectl", "get", "k", "--timeout", "5", "--endpoints",
                   cluster.nodes[2].client, *made.flags("client", "sibling")])
        assert got.returncode == 1 and "not of an authority given" in got.stderr, got
    with checks.check("an expired intermediate and a certificate that is no CA vouch for nobody"):
        for port in ports:
            assert not made.serves("of-expired", port) and not made.serves("of-not-a-ca", port)
    with checks.check("an intermediate's validity period applies without a restart"):
        for port in ports:
            processes.wait_until(
                "the upcoming CA", lambda port=port: made.serves("of-upcoming", port), 60, 0.5)
            assert not made.serves("of-expiring", port)
    cluster.kill()
