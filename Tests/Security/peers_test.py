"""Peer certificates are bound to members; the peer flags for names, revocation and TLS versions; `cert create`.

With --released, also a rolling upgrade from that `spined` on one shared certificate.
"""

import argparse
import json
import os
import shutil
import socket
import ssl
import struct
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from Harness.revocation import make_list, replace
from lib import processes
from lib.certificates import Authority
from lib.checks import Checks
from lib.cluster import HOST, LocalCluster

V12, V13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
HELLO, MEMBERSHIP, PROTOCOL_VERSION = 1, 16, 10
WRONG_CERTIFICATE = "the certificate is not valid for the member at"


def run(*words):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=60, check=False,
                          stdin=subprocess.DEVNULL, env={**os.environ, "ETCDCTL_API": "3", "no_proxy": HOST})


def log_of(node):
    return (node.folder / "log").read_text(errors="replace")


def wait_logged(node, text):
    processes.wait_until(f"{text} in the log of {node.name}", lambda: text in log_of(node), 60)


def frame(kind, body):
    """docs/formats/peer-protocol.md"""
    crc = 0xFFFFFFFF
    for byte in bytes([kind]) + body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return struct.pack("<IIB", len(body), crc ^ 0xFFFFFFFF, kind) + body


class Cluster(LocalCluster):
    """Three founders. A fourth node, `joiner`, is not in `nodes` until it is added."""

    def __init__(self, folder, server, hosts=None):
        super().__init__(folder, server, nodes=4, secure=True)
        self.joiner = self.nodes.pop()
        self.hosts = hosts or {}

    def url(self, node):
        return f"https://{self.hosts.get(node.name, HOST)}:{node.peer_port}"

    def command(self, node):
        words = super().command(node)
        for flag, value in (("--listen-peer-urls", self.url(node).replace("localhost", HOST)),
                            ("--initial-advertise-peer-urls", self.url(node)),
                            ("--initial-cluster", ",".join(f"{n.name}={self.url(n)}" for n in self.nodes)),
                            ("--initial-cluster-state", "existing" if node is self.joiner else "new")):
            words[words.index(flag) + 1] = value
        return words

    def ctl(self, *words):
        tls = self.certificates
        got = run("etcdctl", "--endpoints", self.nodes[0].client, "--cacert", tls / "ca.pem", "--cert",
                  tls / "client.pem", "--key", tls / "client-key.pem", "--dial-timeout=20s", "--command-timeout=20s",
                  *words)
        assert got.returncode == 0, got
        return got.stdout

    def ids(self):
        """The cluster's ID, and the members' by peer URL."""
        listed = json.loads(self.ctl("member", "list", "-w", "json"))
        return listed["header"]["cluster_id"], {member["peerURLs"][0]: member["ID"] for member in listed["members"]}

    def install(self, node, stem):
        """Gives `node` the peer certificate STEM.pem."""
        for suffix in (".pem", "-key.pem"):
            content = (self.certificates / f"{stem}{suffix}").read_bytes()
            replace(self.certificates / f"peer-{node.name}{suffix}", content)

    def dial(self, stem, version=V13):
        """A connection to n1's peer port with the certificate STEM.pem."""
        context = ssl.create_default_context(cafile=self.certificates / "peer-ca.pem")
        context.minimum_version = context.maximum_version = version
        context.load_cert_chain(self.certificates / f"{stem}.pem", self.certificates / f"{stem}-key.pem")
        return context.wrap_socket(socket.create_connection((HOST, self.nodes[0].peer_port), 60), server_hostname=HOST)

    def accepts(self, stem, claiming, to_directory=0):
        """Whether n1 accepts the certificate for that member.

        The hello has a wrong directory ID: n1 responds with a refusal frame only if the certificate passed.
        """
        cluster, members = self.ids()
        sender, receiver = members[self.url(claiming)], members[self.url(self.nodes[0])]
        known = self.nodes[0].data / "peers"
        processes.wait_until("the real directory ID", lambda: known.exists() and f"{sender:x}" in known.read_text(), 60)
        hello = struct.pack("<H6Q", PROTOCOL_VERSION, cluster, sender, receiver, 1, to_directory, 0)
        try:
            with self.dial(stem) as connection:
                connection.sendall(frame(HELLO, hello))
                return connection.recv(64)[8:9] == bytes([MEMBERSHIP])
        except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
            return False


def check_created(checks, binaries, cluster):
    tls, create = cluster.certificates, [binaries / "spinectl", "cert", "create", "--dir", cluster.certificates]
    members = ",".join(f"{node.name}={node.peer}" for node in cluster.nodes)
    with checks.check("cert create writes certificates that openssl verifies, each for its purpose and CA only"):
        got = run(*create, "--member", members, "--host", "db.test", "--client", "client", "-o", "json")
        assert got.returncode == 0 and len(json.loads(got.stdout)) == 9, got
        valid = {(stem, authority, purpose)
                 for stem in ("n1", "peer-n1", "client") for authority in ("ca", "peer-ca")
                 for purpose in ("sslserver", "sslclient")
                 if run("openssl", "verify", "-x509_strict", "-purpose", purpose, "-CAfile", tls / f"{authority}.pem",
                        tls / f"{stem}.pem").returncode == 0}
        assert valid == {("n1", "ca", "sslserver"), ("client", "ca", "sslclient"),
                         ("peer-n1", "peer-ca", "sslserver"), ("peer-n1", "peer-ca", "sslclient")}, valid
        assert "does match" in run("openssl", "x509", "-noout", "-checkhost", "db.test", "-in", tls / "n2.pem").stdout
    with checks.check("cert create reports bad arguments and existing files"):
        got = run(*create, "--member", "n9=127.0.0.1")
        assert got.returncode == 64 and "NAME=https://HOST:PORT" in got.stderr, got
        got = run(*create, "--client", "other", "--client", "client")
        assert got.returncode == 1 and "client.pem already exists" in got.stderr, got
        assert not (tls / "other.pem").exists()
    return create


def check_one_host(checks, binaries, folder):
    cluster = Cluster(folder, binaries / "spined")
    (n1, n2, n3), n4 = cluster.nodes, cluster.joiner
    tls, crl = cluster.certificates, folder / "peers.crl"
    create = check_created(checks, binaries, cluster)
    crl.write_bytes(make_list(tls / "peer-ca.pem"))
    cluster.flags = ["--peer-crl-file", crl, "--peer-cert-allowed-cn=n1,n2,n3,n4,renewed", "--tls-min-version=TLS1.3"]
    cluster.start()
    with checks.check("a cluster runs on those certificates"):
        cluster.wait_serving()
        cluster.ctl("put", "k", "v")
    with checks.check("--tls-min-version applies to the peer port"):
        try:
            cluster.dial("peer-n2", V12).close()
        except ssl.SSLError as error:
            assert "PROTOCOL_VERSION" in str(error), error
        else:
            raise AssertionError("TLS 1.2 was accepted")
    with checks.check("on one host, a certificate is accepted for its own member only"):
        assert cluster.accepts("peer-n2", claiming=n2) and cluster.accepts("peer-n3", claiming=n3)
        assert not cluster.accepts("peer-n2", claiming=n3)
    with checks.check("a hello with another member's certificate cannot stop the receiver"):
        assert not cluster.accepts("peer-n2", claiming=n3, to_directory=1)
        assert "by another directory" not in log_of(n1) and cluster.serves(n1)
    with checks.check("--peer-cert-allowed-cn refuses another name, although the binding fits"):
        for name in ("renewed", "unlisted"):
            assert run(*create, "--member", f"{name}={n3.peer}").returncode == 0
        assert cluster.accepts("peer-renewed", claiming=n3) and not cluster.accepts("peer-unlisted", claiming=n3)
    with checks.check("a revoked member loses its open connections, in both directions"):
        replace(crl, make_list(tls / "peer-ca.pem", [tls / "peer-n3.pem"]))
        for text in ("closing a connection: ", "refused by TLS: ", "peer not reached: "):
            wait_logged(n1, f'{text}certificate "n3"')
        processes.wait_until("n3 is cut off", lambda: not cluster.serves(n3), 60)
        cluster.wait_serving([n1, n2])
    with checks.check("a member with another member's certificate is refused, in both directions"):
        cluster.install(n3, "peer-n2")
        wait_logged(n2, f"a hello from member {cluster.ids()[1][n3.peer]:x}: {WRONG_CERTIFICATE} {n3.peer}")
        wait_logged(n2, f"peer not reached: {WRONG_CERTIFICATE} {n3.peer}")
        assert not cluster.serves(n3)
    with checks.check("with a new certificate it returns, without a restart"):
        cluster.install(n3, "peer-renewed")
        cluster.wait_serving()
    with checks.check("a member whose certificate was added later joins, and ignores a member with a wrong one"):
        assert run(*create, "--member", f"n4={n4.peer}").returncode == 0
        cluster.ctl("member", "add", "n4", f"--peer-urls={n4.peer}")
        cluster.nodes.append(n4)
        cluster.install(n3, "peer-n2")
        processes.wait_until("n3's reload", lambda: "CN = n2" in run(
            "openssl", "s_client", "-nameopt", "oneline", "-connect", f"{HOST}:{n3.peer_port}").stdout, 30, 0.5)
        cluster.start([n4])
        processes.wait_until("n4 joins", lambda: cluster.serves(n4), 90, 0.2)
        assert f"peer not reached: {WRONG_CERTIFICATE} {n3.peer}" in log_of(n4).split("joining")[0], log_of(n4)
    cluster.kill()


def check_hosts(checks, binaries, folder):
    cluster = Cluster(folder, binaries / "spined", hosts={"n2": "localhost", "n3": "127.0.0.3"})
    (n1, n2, n3), tls = cluster.nodes, cluster.certificates
    old, new = Authority(tls, "peer-ca"), Authority(tls, "new-ca")
    for authority, prefix in ((old, "peer"), (new, "new")):
        for node, address in ((n1, HOST), (n2, HOST), (n3, "127.0.0.3")):
            authority.issue(f"{prefix}-{node.name}", f"subjectAltName=IP:{address},DNS:peers.test")
    old.issue("unlisted", "subjectAltName=IP:127.0.0.3")
    cluster.flags = ["--peer-cert-allowed-hostname=peers.test", "--tls-max-version=TLS1.2",
                     "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]
    cluster.start()
    with checks.check("certificates that name only hosts work, also an address for a URL with a host name"):
        cluster.wait_serving()
    with checks.check("--cipher-suites and --tls-max-version apply to the peer port"):
        with cluster.dial("peer-n2", V12) as connection:
            assert connection.cipher()[0] == "ECDHE-ECDSA-AES256-GCM-SHA384", connection.cipher()
        assert not cluster.accepts("peer-n3", claiming=n3), "TLS 1.3 was accepted"
    cluster.stop([n1])
    cluster.flags = ["--peer-cert-allowed-hostname=peers.test"]
    cluster.start([n1])
    cluster.wait_serving()
    with checks.check("such a certificate is refused for a member on another host"):
        assert cluster.accepts("peer-n3", claiming=n3) and cluster.accepts("peer-n2", claiming=n2)
        assert not cluster.accepts("peer-n2", claiming=n3) and not cluster.accepts("peer-n3", claiming=n2)
    with checks.check("--peer-cert-allowed-hostname refuses a certificate without that name"):
        assert not cluster.accepts("unlisted", claiming=n3)
    with checks.check("running members reload the peer CA, for both directions"):
        replace(old.certificate, old.certificate.read_bytes() + new.certificate.read_bytes())
        for node in (n1, n2):
            wait_logged(node, "trusted CAs reloaded")
        cluster.stop([n3])
        cluster.install(n3, "new-n3")
        cluster.start([n3])
        cluster.wait_serving()
    cluster.kill()


def check_shared(checks, binaries, folder, released):
    cluster = Cluster(folder, released or binaries / "spined")
    Authority(cluster.certificates, "peer-ca").issue("shared", f"subjectAltName=IP:{HOST}")
    for node in cluster.nodes:
        cluster.install(node, "shared")
    cluster.start()
    with checks.check("members on one host may share a certificate"):
        cluster.wait_serving()
        cluster.ctl("put", "k", "v")
    if released:
        with checks.check("they are upgraded one at a time"):
            cluster.server = binaries / "spined"
            for node in cluster.nodes:
                cluster.stop([node])
                cluster.start([node])
                cluster.wait_serving()
                cluster.ctl("put", node.name, "upgraded")
            assert cluster.ctl("get", "k") == "k\nv\n"
    cluster.kill()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--released", type=Path, help="the spined of an earlier release")
    options = parser.parse_args()
    binaries = options.bin.resolve()
    processes.exit_on_signals()
    checks = Checks("peer certificates")
    missing = [tool for tool in ("etcdctl", "openssl") if not shutil.which(tool)]
    if missing:
        checks.skip("peer certificates", f"{', '.join(missing)} not installed")
        checks.finish()
    with processes.scratch() as folder:
        check_one_host(checks, binaries, Path(folder) / "one-host")
        check_hosts(checks, binaries, Path(folder) / "hosts")
        check_shared(checks, binaries, Path(folder) / "shared", options.released and options.released.resolve())
    checks.finish()


if __name__ == "__main__":
    main()
