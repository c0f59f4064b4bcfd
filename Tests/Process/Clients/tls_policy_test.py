"""Revocation lists, allowed names, cipher suites and CA reloads on the client and FHIR ports."""

import socket
import ssl

import pytest
from Clients.support import needs
from Clients.tls_support import Certificates, run, trust_own_file
from Harness.checks import check
from Harness.cluster import log
from Harness.revocation import make_list, replace
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST, free_base_port

V12, V13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
BOM = b"\xef\xbb\xbf"
REQUEST = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"


def context_for(tls, client, version=V13, ciphers="DEFAULT"):
    context = ssl.create_default_context(cafile=tls / "ca.pem")
    context.minimum_version = context.maximum_version = version
    context.set_ciphers(ciphers)
    context.load_cert_chain(tls / f"{client}.pem", tls / f"{client}-key.pem")
    return context


def connect(context, port, session=None):
    """A connection that has had an HTTP response, or None if the server refuses it."""
    try:
        secure = context.wrap_socket(socket.create_connection((HOST, port), 60), server_hostname=HOST, session=session)
        secure.sendall(REQUEST)
        return secure if secure.recv(64).startswith(b"HTTP/1.1 ") else None
    except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
        return None


def serves(node, context):
    """The same for the client and the FHIR port, or None while they differ."""
    results = {connect(context, port) is not None for port in (node.client_port, node.fhir_port)}
    return results.pop() if len(results) == 1 else None


def wait_logged(node, text):
    processes.wait_until(text, lambda: text in log(node), 30)


def on_windows(text):
    return BOM + text.replace(b"\n", b"\r\n")


@pytest.fixture(autouse=True)
def installed():
    needs("openssl")


def test_bad_flags_stop_the_start(binaries, folder):
    authority, other = Authority(folder), Authority(folder, "other")
    # The same name as the trusted CA, with another key.
    namesake = Authority(folder / "namesake")
    certificate, key = authority.issue("server")
    port, crl = free_base_port(1), folder / "list.crl"
    trusting = ["--trusted-ca-file", authority.certificate]

    def refused(*words, says):
        got = run([binaries / "spined", "--data-dir", folder / "never", "--listen-fhir-urls", "",
                   "--listen-peer-urls", f"http://{HOST}:{port + 1}", "--listen-client-urls", f"https://{HOST}:{port}",
                   "--cert-file", certificate, "--key-file", key, *words])
        assert got.returncode == 1 and says in got.stderr, got
        assert not (folder / "never").exists()

    with check("a missing, damaged, foreign or delta CRL stops the start"):
        refused(*trusting, "--client-crl-file", crl, says=f"{crl}: No such file")
        pem, der = make_list(authority.certificate), make_list(authority.certificate, der=True)
        for content, says in [
                (b"", "not a revocation list"), (certificate.read_bytes(), "not a revocation list"),
                (der[:-1], "truncated"), (pem + pem[:100], "truncated"),
                (der[:-1] + bytes([der[-1] ^ 1]), "not signed by a CA"),
                (make_list(namesake.certificate), "not signed by a CA"),
                (pem + make_list(other.certificate), "not signed by a CA"),
                (make_list(authority.certificate, options=["-crlexts", "delta"]), "critical extension")]:
            crl.write_bytes(content)
            refused(*trusting, "--client-crl-file", crl, says=says)
    with check("a restriction that cannot be enforced stops the start"):
        refused("--client-crl-file", crl, says="--client-crl-file needs --trusted-ca-file")
        refused("--peer-crl-file", crl, says="--peer-crl-file needs --peer-trusted-ca-file")
        refused("--client-cert-allowed-hostname=a", says="--client-cert-allowed-hostname needs --trusted-ca-file")
        refused("--peer-cert-allowed-cn=a", says="--peer-cert-allowed-cn needs --peer-trusted-ca-file")
        refused("--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b", says="mutually exclusive")
        refused(*trusting, "--client-cert-allowed-hostname=,", says="empty item")
        refused("--cipher-suites=TLS_RSA_WITH_RC4_128_SHA", says="TLS_RSA_WITH_RC4_128_SHA is not supported")
        refused("--tls-min-version=TLS1.1", says="must be TLS1.2 or TLS1.3")


def test_revocation_lists(clusters, folder):
    cluster = clusters.new(nodes=1, secure=True)
    trust_own_file(cluster)
    node, tls, crl = cluster.nodes[0], cluster.certificates, folder / "list.crl"
    made = Certificates(tls)
    made.bundle("ca", "root")
    made.issue("issuing", "root", "p521", "authority")
    made.issue("unlisted", "root", kind="authority")
    for name, issuer in (("n1", "root"), ("client", "root"), ("early", "root"), ("late", "root"),
                         ("below", "issuing"), ("hidden", "unlisted")):
        made.issue(name, issuer)
    made.bundle("hidden", "hidden", "unlisted")
    made.bundle("trusted", "root", "issuing")
    root = tls / "root.pem"
    crl.write_bytes(make_list(root, [tls / "early.pem"], der=True))
    cluster.flags = ["--client-crl-file", crl]
    cluster.start()
    cluster.wait_serving()
    with check("a certificate in a DER CRL is refused, over TLS 1.2 and 1.3"):
        for version in (V12, V13):
            assert serves(node, context_for(tls, "early", version)) is False
            assert serves(node, context_for(tls, "late", version))
        wait_logged(node, "is revoked by")
    with check("with a CRL, a certificate's issuer must be in the CA file"):
        assert serves(node, context_for(tls, "below"))
        assert serves(node, context_for(tls, "hidden")) is False
        wait_logged(node, "its issuer is not in")
    with check("a new CRL, in PEM with BOM and CRLF, ends open connections and resumed sessions"):
        late = context_for(tls, "late")
        connections = [connect(late, port) for port in (node.client_port, node.fhir_port)]
        session, bystander = connections[0].session, connect(context_for(tls, "client"), node.client_port)
        replace(crl, on_windows(make_list(tls / "issuing.pem")) + on_windows(make_list(root, [tls / "late.pem"])))
        for connection in connections:
            connection.settimeout(20)
            while connection.recv(4096):
                pass
        wait_logged(node, 'closing a connection: certificate "late"')
        assert serves(node, late) is False and connect(late, node.client_port, session) is None
        assert serves(node, context_for(tls, "early"))
        bystander.sendall(REQUEST)
        received = b""
        while b"HTTP/1.1 200" not in received:
            part = bystander.recv(4096)
            assert part, "the connection of a valid certificate was closed"
            received += part
    with check("a damaged or deleted CRL is logged, and the previous one stays in force"):
        replace(crl, b"junk")
        wait_logged(node, "keeping the previous ones: cannot use the CRL")
        crl.unlink()
        wait_logged(node, "keeping the previous ones: cannot read")
        assert serves(node, context_for(tls, "late")) is False and serves(node, context_for(tls, "client"))
    with check("revoking an intermediate CA revokes its certificates; an overdue CRL applies, with a warning"):
        dates = ["-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200102000000Z"]
        assert "past its next update" not in log(node)
        replace(crl, make_list(root, [tls / "issuing.pem"], dates))
        processes.wait_until("the refusal", lambda: serves(node, context_for(tls, "below")) is False, 30)
        wait_logged(node, "past its next update")
    with check("lists whose scopes leave a certificate out get a warning"):
        scoped = make_list(root, options=["-crlexts", "authorities"])
        replace(crl, scoped + make_list(root, [tls / "early.pem"], ["-crlexts", "people"]))
        processes.wait_until("the refusal", lambda: serves(node, context_for(tls, "early")) is False, 30)
        assert serves(node, context_for(tls, "client")) and "no list in the CRL file covers" not in log(node)
        replace(crl, scoped)
        processes.wait_until("the warning", lambda: serves(node, context_for(tls, "client")) and "no list in the CRL file covers" in log(node), 30)


@pytest.mark.full
def test_allowed_names_ciphers_and_ca_reload(clusters):
    cluster = clusters.new(nodes=1, secure=True)
    trusted = trust_own_file(cluster)
    node, tls = cluster.nodes[0], cluster.certificates
    old, new = Authority(tls), Authority(tls, "new-ca")
    old.issue("wildcard", "subjectAltName=DNS:*.apps.test")
    old.issue("elsewhere", "subjectAltName=DNS:pas.other.test")
    old.issue("pas.apps.test", "basicConstraints=CA:FALSE")
    new.issue("newcomer")
    trusted.write_bytes(old.certificate.read_bytes())
    cluster.flags = [f"--client-cert-allowed-hostname=pas.apps.test, {HOST}",
                     "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]
    cluster.start()
    cluster.wait_serving()
    with check("--client-cert-allowed-hostname matches alternative names, not the common name"):
        for client, expected in (("client", True), ("wildcard", True), ("elsewhere", False), ("pas.apps.test", False)):
            assert serves(node, context_for(tls, client)) is expected, client
    with check("--cipher-suites restricts TLS 1.2"):
        for cipher, expected in (("CHACHA20-POLY1305", True), ("AES256-GCM-SHA384", True), ("AES128-GCM-SHA256", False)):
            assert serves(node, context_for(tls, "client", V12, f"ECDHE-ECDSA-{cipher}")) is expected, cipher
    with check("a CA is added and another removed without a restart, also for resumed sessions"):
        newcomer, client = context_for(tls, "newcomer"), context_for(tls, "client")
        assert serves(node, newcomer) is False
        replace(trusted, on_windows(new.certificate.read_bytes()) + on_windows(old.certificate.read_bytes()))
        processes.wait_until("the new CA", lambda: serves(node, newcomer), 30)
        session = connect(client, node.client_port).session
        assert connect(client, node.client_port, session).session_reused
        replace(trusted, new.certificate.read_bytes())
        processes.wait_until("the old CA's removal", lambda: serves(node, client) is False, 30)
        assert connect(client, node.client_port, session) is None
    with check("an empty CA file leaves the previous CAs in force"):
        replace(trusted, b"")
        wait_logged(node, "keeping the previous ones")
        assert serves(node, newcomer) and serves(node, client) is False
