"""Peer certificates are bound to members; the peer flags for names, revocation and TLS versions; `cert create`.

With --released DIR, also a rolling upgrade from that release on one shared certificate.
"""

import json
import shutil
import socket
import ssl
import struct
import subprocess

import pytest
from Harness.checks import check, skip_check
from Harness.cluster import log
from Harness.membership import wait_started
from Harness.revocation import make_list, replace
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST

V12, V13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
HELLO, MEMBERSHIP, PROTOCOL_VERSION = 1, 16, 10
WRONG_CERTIFICATE = "the certificate is not valid for the member at"

pytestmark = pytest.mark.skipif(not (shutil.which("etcdctl") and shutil.which("openssl")), reason="install etcdctl and openssl")


def openssl(*words):
    return subprocess.run(["openssl", *map(str, words)], capture_output=True, text=True, timeout=60, check=False,
                          stdin=subprocess.DEVNULL)


def wait_logged(node, text):
    processes.wait_until(f"{text} in the log of {node.name}", lambda: text in log(node), 60)


def frame(kind, body):
    """docs/formats/peer-protocol.md"""
    crc = 0xFFFFFFFF
    for byte in bytes([kind]) + body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return struct.pack("<IIB", len(body), crc ^ 0xFFFFFFFF, kind) + body


def peer_url(cluster, node):
    return cluster.changed[node.name].get("--initial-advertise-peer-urls", node.peer)


def ids(cluster):
    """The cluster's ID, and the members' by peer URL."""
    listed = json.loads(cluster.etcdctl("member", "list", "-w", "json", at=cluster.nodes[0]))
    return listed["header"]["cluster_id"], {member["peerURLs"][0]: member["ID"] for member in listed["members"]}


def install(cluster, node, stem):
    """Gives `node` the peer certificate STEM.pem."""
    for suffix in (".pem", "-key.pem"):
        content = (cluster.certificates / f"{stem}{suffix}").read_bytes()
        replace(cluster.certificates / f"peer-{node.name}{suffix}", content)


def dial(cluster, stem, version=V13):
    """A connection to n1's peer port with the certificate STEM.pem."""
    context = ssl.create_default_context(cafile=cluster.certificates / "peer-ca.pem")
    context.minimum_version = context.maximum_version = version
    context.load_cert_chain(cluster.certificates / f"{stem}.pem", cluster.certificates / f"{stem}-key.pem")
    return context.wrap_socket(socket.create_connection((HOST, cluster.nodes[0].peer_port), 60), server_hostname=HOST)


def accepts(cluster, stem, claiming, to_directory=0):
    """Whether n1 accepts the certificate for that member.

    The hello has a wrong directory ID: n1 responds with a refusal frame only if the certificate passed.
    """
    cluster_id, members = ids(cluster)
    sender, receiver = members[peer_url(cluster, claiming)], members[peer_url(cluster, cluster.nodes[0])]
    known = cluster.nodes[0].data / "peers"
    processes.wait_until("the real directory ID", lambda: known.exists() and f"{sender:x}" in known.read_text(), 60)
    hello = struct.pack("<H6Q", PROTOCOL_VERSION, cluster_id, sender, receiver, 1, to_directory, 0)
    try:
        with dial(cluster, stem) as connection:
            connection.sendall(frame(HELLO, hello))
            return connection.recv(64)[8:9] == bytes([MEMBERSHIP])
    except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
        return False


def create_certificates(spinectl, cluster):
    """For the founders and one client. Returns the files."""
    members = ",".join(f"{node.name}={node.peer}" for node in cluster.nodes)
    return spinectl.json("cert", "create", "--dir", cluster.certificates, "--member", members, "--host", "db.test",
                         "--client", "client")


def test_cert_create_writes_valid_certificates_once(clusters, spinectl):
    cluster = clusters.new(secure=True)
    tls, create = cluster.certificates, ["cert", "create", "--dir", cluster.certificates]
    with check("cert create writes certificates that openssl verifies, each for its purpose and CA only"):
        assert len(create_certificates(spinectl, cluster)) == 9
        valid = {(stem, authority, purpose)
                 for stem in ("n1", "peer-n1", "client") for authority in ("ca", "peer-ca")
                 for purpose in ("sslserver", "sslclient")
                 if openssl("verify", "-x509_strict", "-purpose", purpose, "-CAfile", tls / f"{authority}.pem",
                        tls / f"{stem}.pem").returncode == 0}
        assert valid == {("n1", "ca", "sslserver"), ("client", "ca", "sslclient"),
                         ("peer-n1", "peer-ca", "sslserver"), ("peer-n1", "peer-ca", "sslclient")}, valid
        assert "does match" in openssl("x509", "-noout", "-checkhost", "db.test", "-in", tls / "n2.pem").stdout
    with check("cert create reports bad arguments and existing files"):
        got = spinectl.run(*create, "--member", "n9=127.0.0.1")
        assert got.returncode == 64 and "NAME=https://HOST:PORT" in got.stderr, got
        got = spinectl.run(*create, "--client", "other", "--client", "client")
        assert got.returncode == 1 and "client.pem already exists" in got.stderr, got
        assert not (tls / "other.pem").exists()


def start_on_one_host(clusters, spinectl):
    """Returns the cluster and its revocation list."""
    cluster = clusters.new(secure=True)
    tls, crl = cluster.certificates, cluster.folder / "peers.crl"
    create_certificates(spinectl, cluster)
    crl.write_bytes(make_list(tls / "peer-ca.pem"))
    cluster.flags = ["--peer-crl-file", crl, "--peer-cert-allowed-cn=n1,n2,n3,n4,renewed", "--tls-min-version=TLS1.3"]
    cluster.start()
    with check("a cluster runs on those certificates"):
        cluster.wait_serving()
        cluster.etcdctl("put", "k", "v", at=cluster.nodes[0])
    return cluster, crl


def test_a_certificate_is_bound_to_its_member(clusters, spinectl):
    cluster, _ = start_on_one_host(clusters, spinectl)
    (n1, n2, n3), create = cluster.nodes, ["cert", "create", "--dir", cluster.certificates]
    with check("--tls-min-version applies to the peer port"):
        try:
            dial(cluster, "peer-n2", V12).close()
        except ssl.SSLError as error:
            assert "PROTOCOL_VERSION" in str(error), error
        else:
            raise AssertionError("TLS 1.2 was accepted")
    with check("on one host, a certificate is accepted for its own member only"):
        assert accepts(cluster, "peer-n2", claiming=n2) and accepts(cluster, "peer-n3", claiming=n3)
        assert not accepts(cluster, "peer-n2", claiming=n3)
    with check("a hello with another member's certificate cannot stop the receiver"):
        assert not accepts(cluster, "peer-n2", claiming=n3, to_directory=1)
        assert "recorded a different data directory" not in log(n1) and cluster.serves(n1)
    with check("--peer-cert-allowed-cn refuses another name, although the binding fits"):
        for name in ("renewed", "unlisted"):
            assert spinectl.run(*create, "--member", f"{name}={n3.peer}").returncode == 0
        assert accepts(cluster, "peer-renewed", claiming=n3) and not accepts(cluster, "peer-unlisted", claiming=n3)


@pytest.mark.full
def test_a_revoked_member_is_cut_off_until_it_has_a_new_certificate(clusters, spinectl):
    cluster, crl = start_on_one_host(clusters, spinectl)
    (n1, n2, n3), n4, tls = cluster.nodes, cluster.new_node(), cluster.certificates
    create = ["cert", "create", "--dir", tls]
    spinectl.ok(*create, "--member", f"renewed={n3.peer}")
    with check("a revoked member loses its open connections, in both directions"):
        replace(crl, make_list(tls / "peer-ca.pem", [tls / "peer-n3.pem"]))
        for text in ("closing a connection: ", "refused by TLS: ", "cannot connect to peer: "):
            wait_logged(n1, f'{text}certificate "n3"')
        processes.wait_until("n3 is cut off", lambda: not cluster.serves(n3), 60)
        cluster.wait_serving([n1, n2])
    with check("a member with another member's certificate is refused, in both directions"):
        install(cluster, n3, "peer-n2")
        wait_logged(n2, f"a hello from member {ids(cluster)[1][n3.peer]:x}: {WRONG_CERTIFICATE} {n3.peer}")
        wait_logged(n2, f"cannot connect to peer: {WRONG_CERTIFICATE} {n3.peer}")
        assert not cluster.serves(n3)
    with check("with a new certificate it returns, without a restart"):
        install(cluster, n3, "peer-renewed")
        cluster.wait_serving()
    with check("a member whose certificate was added later joins, and ignores a member with a wrong one"):
        assert spinectl.run(*create, "--member", f"n4={n4.peer}").returncode == 0
        wait_started(cluster)
        cluster.add_with_etcdctl(n4)
        install(cluster, n3, "peer-n2")
        processes.wait_until("n3's reload", lambda: "CN = n2" in openssl(
            "s_client", "-nameopt", "oneline", "-connect", f"{HOST}:{n3.peer_port}").stdout, 30, 0.5)
        cluster.start([n4])
        processes.wait_until("n4 joins", lambda: cluster.serves(n4), 90, 0.2)
        assert f"cannot connect to peer: {WRONG_CERTIFICATE} {n3.peer}" in log(n4).split("joining")[0], log(n4)


@pytest.mark.full
def test_a_certificate_that_names_only_a_host_is_bound_to_it(clusters):
    cluster = clusters.new(secure=True)
    (n1, n2, n3), tls = cluster.nodes, cluster.certificates
    urls = {node.name: f"https://{host}:{node.peer_port}" for node, host in ((n1, HOST), (n2, "localhost"), (n3, "127.0.0.3"))}
    for name, url in urls.items():
        cluster.changed[name] = {"--listen-peer-urls": url.replace("localhost", HOST), "--initial-advertise-peer-urls": url,
                                 "--initial-cluster": ",".join(map("=".join, urls.items()))}
    old, new = Authority(tls, "peer-ca"), Authority(tls, "new-ca")
    for authority, prefix in ((old, "peer"), (new, "new")):
        for node, address in ((n1, HOST), (n2, HOST), (n3, "127.0.0.3")):
            authority.issue(f"{prefix}-{node.name}", f"subjectAltName=IP:{address},DNS:peers.test")
    old.issue("unlisted", "subjectAltName=IP:127.0.0.3")
    cluster.flags = ["--peer-cert-allowed-hostname=peers.test", "--tls-max-version=TLS1.2",
                     "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]
    cluster.start()
    with check("certificates that name only hosts work, also an address for a URL with a host name"):
        cluster.wait_serving()
    with check("--cipher-suites and --tls-max-version apply to the peer port"):
        with dial(cluster, "peer-n2", V12) as connection:
            assert connection.cipher()[0] == "ECDHE-ECDSA-AES256-GCM-SHA384", connection.cipher()
        assert not accepts(cluster, "peer-n3", claiming=n3), "TLS 1.3 was accepted"
    cluster.stop([n1])
    cluster.flags = ["--peer-cert-allowed-hostname=peers.test"]
    cluster.start([n1])
    cluster.wait_serving()
    with check("such a certificate is refused for a member on another host"):
        assert accepts(cluster, "peer-n3", claiming=n3) and accepts(cluster, "peer-n2", claiming=n2)
        assert not accepts(cluster, "peer-n2", claiming=n3) and not accepts(cluster, "peer-n3", claiming=n2)
    with check("--peer-cert-allowed-hostname refuses a certificate without that name"):
        assert not accepts(cluster, "unlisted", claiming=n3)
    with check("running members reload the peer CA, for both directions"):
        replace(old.certificate, old.certificate.read_bytes() + new.certificate.read_bytes())
        for node in (n1, n2):
            wait_logged(node, "trusted CAs reloaded")
        cluster.stop([n3])
        install(cluster, n3, "new-n3")
        cluster.start([n3])
        cluster.wait_serving()


@pytest.mark.full
def test_members_on_one_host_may_share_a_certificate(clusters, pytestconfig):
    cluster, released = clusters.new(secure=True), pytestconfig.option.released
    if released:
        cluster.programs = {node.name: released.resolve() / "spined" for node in cluster.nodes}
    Authority(cluster.certificates, "peer-ca").issue("shared", f"subjectAltName=IP:{HOST}")
    for node in cluster.nodes:
        install(cluster, node, "shared")
    cluster.start()
    with check("members on one host may share a certificate"):
        cluster.wait_serving()
        cluster.etcdctl("put", "k", "v", at=cluster.nodes[0])
    if released:
        with check("they are upgraded one at a time"):
            cluster.programs.clear()
            for node in cluster.nodes:
                cluster.stop([node])
                cluster.start([node])
                cluster.wait_serving()
                cluster.etcdctl("put", node.name, "upgraded", at=cluster.nodes[0])
            assert cluster.etcdctl("get", "k", at=cluster.nodes[0]) == "k\nv\n"
    else:
        skip_check("they are upgraded one at a time", "pass --released DIR, with the programs of a release")
