"""TLS on every port: etcd's flags, clients that we did not write, and who is turned away.

Three real members, mutual TLS between them and towards clients, with an authority made here.
"""

import json
import socket
import ssl
import time

import grpc
import pytest
from Clients.support import needs, new_etcd
from Clients.tls_support import run
from Harness.checks import check
from Harness.cluster import log
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST, free_base_port

PATIENT = json.dumps({"resourceType": "Patient", "name": [{"family": "Okafor"}]})


def flags(folder, client="client", authority="ca"):
    return ["--cacert", folder / f"{authority}.pem", "--cert", folder / f"{client}.pem",
            "--key", folder / f"{client}-key.pem"]


def served_serial(port, folder):
    """Serial number of the certificate that a server shows; the client shows its own."""
    context = ssl.create_default_context(cafile=folder / "ca.pem")
    context.load_cert_chain(folder / "client.pem", folder / "client-key.pem")
    with socket.create_connection((HOST, port), 5) as connection:
        with context.wrap_socket(connection, server_hostname=HOST) as secure:
            return secure.getpeercert()["serialNumber"]


@pytest.fixture(scope="module")
def cluster(module_clusters):
    needs("etcdctl", "openssl", "curl")
    return module_clusters.serving(secure=True)


@pytest.fixture
def foreign(folder):
    authority = Authority(folder / "foreign")
    authority.issue("client")
    return authority


def test_clients_are_served(cluster, binaries):
    tls = cluster.certificates
    secure = [n.client for n in cluster.nodes]
    with check("etcdctl writes at one member and reads at the others"):
        put = run(["etcdctl", "--endpoints", secure[0], *flags(tls), "put", "k", "v"])
        assert put.returncode == 0, put
        for endpoint in secure:
            got = run(["etcdctl", "--endpoints", endpoint, *flags(tls), "get", "k"])
            assert got.stdout == "k\nv\n", got
    with check("spinectl takes etcdctl's flags"):
        got = run([binaries / "spinectl", "get", "k", "--endpoints", secure[1], *flags(tls)])
        assert got.returncode == 0 and "v" in got.stdout, got
    with check("a grpcio channel over TLS"):
        credentials = grpc.ssl_channel_credentials(
            (tls / "ca.pem").read_bytes(), (tls / "client-key.pem").read_bytes(),
            (tls / "client.pem").read_bytes())
        with grpc.secure_channel(f"{HOST}:{cluster.nodes[2].client_port}", credentials) as channel:
            health = channel.unary_unary("/grpc.health.v1.Health/Check")
            assert health(b"", timeout=10) == b"\x08\x01"
    with check("FHIR over https, with links that say https"):
        made = run(["curl", "-s", "-i", *flags(tls), "-H", "content-type: application/fhir+json",
                    "-d", PATIENT, f"{cluster.nodes[0].fhir}/Patient"])
        location = [line.split(": ", 1)[1] for line in made.stdout.splitlines()
                    if line.lower().startswith("location: ")]
        assert location and location[0].startswith(f"{cluster.nodes[0].fhir}/Patient/"), made
        read = run(["curl", "-s", *flags(tls), location[0]])
        assert json.loads(read.stdout)["name"][0]["family"] == "Okafor", read


def test_untrusted_clients_are_refused(cluster, binaries, foreign):
    tls, node = cluster.certificates, cluster.nodes[0]
    spinectl = [binaries / "spinectl", "get", "k", "--timeout", "5", "--endpoints", node.client]
    with check("a client without a certificate is turned away, and told why"):
        got = run([*spinectl, "--cacert", tls / "ca.pem"])
        assert got.returncode == 1 and "client certificate" in got.stderr, got
        assert run(["curl", "-s", "--cacert", tls / "ca.pem", f"{node.client}/health"]).returncode
        assert run(["curl", "-s", "--cacert", tls / "ca.pem",
                    f"{node.fhir}/metadata"]).returncode
    with check("so is one with a certificate of another authority"):
        words = ["--cacert", tls / "ca.pem", "--cert", foreign.folder / "client.pem", "--key",
                 foreign.folder / "client-key.pem"]
        got = run([*spinectl, *words])
        assert got.returncode == 1 and "certificate" in got.stderr, got
        assert run(["curl", "-s", *words, f"{node.client}/health"]).returncode
    with check("a client trusts no server of another authority"):
        got = run([*spinectl, *flags(tls)[2:], "--cacert", foreign.certificate])
        assert got.returncode == 1 and "not signed by a trusted" in got.stderr, got
    with check("clear text on a port with TLS is answered with nothing"):
        got = run(["curl", "-s", "--max-time", "15", f"http://{node.endpoint}/health"])
        assert got.returncode != 0 and got.stdout == "", got
        got = run([binaries / "spinectl", "get", "k", "--timeout", "5", "--endpoints",
                   node.endpoint])
        assert got.returncode == 1, got
    with check("TLS 1.1 is not spoken"):
        words = ["openssl", "s_client", "-connect", node.endpoint, "-CAfile", tls / "ca.pem",
                 "-cert", tls / "client.pem", "-key", tls / "client-key.pem", "-cipher",
                 "DEFAULT@SECLEVEL=0"]
        assert run([*words, "-tls1_2"]).returncode == 0
        old = run([*words, "-tls1_1"])
        assert old.returncode != 0 and "alert protocol version" in old.stderr, old
    with check("who is no member by certificate says nothing to a member"):
        words = ["openssl", "s_client", "-verify_return_error", "-connect",
                 f"{HOST}:{node.peer_port}", "-CAfile", tls / "peer-ca.pem", "-tls1_2"]
        assert run([*words, "-cert", tls / "peer-n2.pem", "-key",
                    tls / "peer-n2-key.pem"]).returncode == 0
        assert run([*words, "-cert", tls / "client.pem", "-key",
                    tls / "client-key.pem"]).returncode != 0
        assert run(words).returncode != 0
        assert run([*words, "-cert", foreign.folder / "client.pem", "-key",
                    foreign.folder / "client-key.pem"]).returncode != 0


@pytest.mark.full
def test_foreign_member_is_refused(clusters, foreign):
    """A member whose certificate another authority signed is not heard, though all else fits."""
    cluster = clusters.serving(secure=True)
    node = cluster.nodes[2]
    kept = {p: p.read_bytes() for p in (cluster.certificates / "peer-n3.pem",
                                        cluster.certificates / "peer-n3-key.pem")}
    with check("a member with a certificate of another authority is not heard"):
        cluster.stop([node])
        for path, new in zip(kept, foreign.issue("n3")):
            path.write_bytes(new.read_bytes())
        cluster.start([node])
        processes.wait_until("refuse", lambda: "refused by TLS" in
                             log(cluster.nodes[0]), 60)
        assert not cluster.serves(node)
    with check("with its own again it is, without a restart"):
        for path, data in kept.items():
            path.write_bytes(data)
        cluster.wait_serving([node])


@pytest.mark.full
def test_certificate_is_renewed_without_a_restart(cluster):
    node, tls = cluster.nodes[0], cluster.certificates
    authority = Authority(tls)
    before = served_serial(node.client_port, tls)
    with check("a renewed certificate is shown without a restart"):
        authority.issue("n1")
        processes.wait_until(
            "renew", lambda: served_serial(node.client_port, tls) != before, 30, pause=0.5)
    with check("one that cannot be read leaves the one before in place"):
        now = served_serial(node.client_port, tls)
        good = (tls / "n1.pem").read_bytes()
        (tls / "n1.pem").write_text("no certificate\n")
        time.sleep(1.5)
        served_serial(node.client_port, tls)
        processes.wait_until("complain", lambda: "failed to load the new certificate" in
                             log(node), 30)
        assert served_serial(node.client_port, tls) == now
        (tls / "n1.pem").write_bytes(good)


def test_inconsistent_flags_are_refused(binaries, folder):
    """Flags that do not fit together are refused before anything is written."""
    needs("openssl")
    authority = Authority(folder / "flags")
    certificate, key = authority.issue("server")
    _, other_key = authority.issue("other")
    port = free_base_port(1)

    def refused(*words, says):
        got = run([binaries / "spined", "--data-dir", folder / "never",
                   "--initial-advertise-peer-urls", f"http://{HOST}:{port + 1}",
                   "--listen-peer-urls", f"http://{HOST}:{port + 1}", "--listen-fhir-urls", "",
                   *words])
        assert got.returncode == 1 and says in got.stderr, got
        assert not (folder / "never").exists(), "a refused start left a data directory"

    secure, clear = f"https://{HOST}:{port}", f"http://{HOST}:{port}"
    refused("--listen-client-urls", secure, says="needs --cert-file")
    refused("--listen-client-urls", secure, "--cert-file", certificate, says="together")
    refused("--listen-client-urls", clear, "--cert-file", certificate, "--key-file", key,
            says="would serve clear text")
    refused("--listen-client-urls", secure, "--cert-file", certificate, "--key-file", key,
            "--listen-fhir-urls", f"http://{HOST}:{port + 2}", says="would serve clear text")
    refused("--listen-client-urls", secure, "--cert-file", certificate, "--key-file",
            other_key, says="is not the key of")
    refused("--listen-client-urls", secure, "--cert-file", folder / "none.pem", "--key-file",
            key, says="none.pem")
    refused("--listen-client-urls", secure, "--cert-file", certificate, "--key-file", key,
            "--trusted-ca-file", key, says="holds no certificate")


def test_spinectl_speaks_tls_with_etcd(binaries, clusters):
    """spinectl and SpineClient speak TLS with etcd."""
    needs("openssl")
    theirs = new_etcd(clusters, nodes=1, secure=True).serve()
    endpoint = ["--endpoints", theirs.nodes[0].client, *flags(theirs.certificates)]
    assert run([binaries / "spinectl", "put", "a", "1", *endpoint]).returncode == 0
    got = run([binaries / "spinectl", "get", "a", *endpoint])
    assert got.returncode == 0 and "1" in got.stdout, got
