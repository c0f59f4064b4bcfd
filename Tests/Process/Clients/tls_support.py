"""Shared by the TLS tests: certificate hierarchies made with openssl(1), and a runner for clients."""

import os
import socket
import ssl
import subprocess
import time

from lib.cluster import HOST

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
                    secure.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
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


def run(words, **options):
    return subprocess.run(
        [str(w) for w in words], capture_output=True, text=True, timeout=60,
        stdin=subprocess.DEVNULL,
        env={**os.environ, "ETCDCTL_API": "3", "no_proxy": HOST}, check=False, **options)


def trust_own_file(cluster):
    """The nodes trust trusted.pem for clients, which is returned. ca.pem is for Python's client."""
    trusted = cluster.certificates / "trusted.pem"
    for node in cluster.nodes:
        cluster.changed[node.name]["--trusted-ca-file"] = trusted
    return trusted
