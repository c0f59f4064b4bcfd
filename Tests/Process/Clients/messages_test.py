"""What operators read: error messages without Swift types, `spinectl status` and `member add`."""

import contextlib
import json
import re
import shlex
import socket
import subprocess

import pytest
from Clients.support import needs
from Harness.calls import PATIENCE, http
from Harness.checks import check
from Harness.membership import members, wait_started
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST, free_base_port

# camelCase names, calls with labels, and the libraries' prefixes.
SWIFT = re.compile(r"\b[A-Za-z][a-z]+[A-Z][a-z]+|\w\(\w+:|NIO|BoringSSL|OPENSSL|errno")
# The empty label makes the resolver fail without sending a query.
UNKNOWN_HOST = "no..such.invalid"


def run(*words):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=120, check=False)


def assert_plain(text, cause):
    text = re.sub(r"(?<!\w)/\S+", "PATH", text)  # temporary names are random
    assert re.search(cause, text) and not SWIFT.search(text), text


def fails(title, cause, *words):
    with check(title):
        result = run(*words)
        assert result.returncode == 1, result
        assert_plain(result.stderr + result.stdout, cause)


def test_connection_errors_are_plain(spinectl):
    with socket.socket() as unused:
        unused.bind((HOST, 0))
        port = unused.getsockname()[1]
        for words in (["get", "k"], ["put", "k", "v"], ["status"], ["status", "-o", "json"], ["member", "list"]):
            fails(f"{' '.join(words)}: a closed port", "Connection refused",
                  spinectl.program, *words, "--endpoints", f"localhost:{port}")
        fails("an unknown host", f"cannot resolve {UNKNOWN_HOST}",
              spinectl.program, "get", "k", "--endpoints", f"{UNKNOWN_HOST}:{port}")


@pytest.mark.full
def test_connection_timeout_is_plain(spinectl):
    with socket.socket() as unused, contextlib.ExitStack() as stack:
        unused.bind((HOST, 0))
        port = unused.getsockname()[1]
        # With its accept queue full, the listener drops further connection attempts.
        unused.listen(0)
        stack.enter_context(socket.create_connection((HOST, port), 5))
        fails("a connection that times out", "timed out",
              spinectl.program, "get", "k", "--endpoints", f"{HOST}:{port}", "--timeout", 60)


def test_tls_errors_are_plain(binaries, clusters, folder):
    """The server's log of failed handshakes."""
    cluster = clusters.new(nodes=1, secure=True)
    cluster.start()
    node, files = cluster.nodes[0], cluster.certificates
    other = Authority(folder / "other", "other")
    (folder / "junk").write_text("junk")
    get = [binaries / "spinectl", "get", "k", "--endpoints", node.client]
    trusting = [*get, "--cacert", files / "ca.pem"]
    cluster.wait_serving()
    for title, cause, words in [
            ("an untrusted server", "authority", [*get, "--cacert", other.certificate]),
            ("a missing CA file", "(?i)no such file|failed to load", [*get, "--cacert", folder / "missing"]),
            ("a CA file that is not PEM", "no certificate", [*get, "--cacert", folder / "junk"]),
            ("a missing key", "No such file", [*trusting, "--cert", files / "client.pem", "--key", folder / "missing"]),
            ("a key that is not PEM", "no private key",
             [*trusting, "--cert", files / "client.pem", "--key", folder / "junk"]),
            ("the key of another certificate", "is not the key",
             [*trusting, "--cert", files / "client.pem", "--key", files / "n1-key.pem"])]:
        fails(title, cause, *words)
    for port, line in ((node.client_port, "rejected connection"), (node.peer_port, "refused by TLS")):
        with socket.create_connection((HOST, port), 5) as plain:
            plain.sendall(b"GET / HTTP/1.1\r\n\r\n")
            processes.wait_until(line, lambda line=line: any(
                line in logged and "http request" in logged.lower().replace("_", " ")
                for logged in node.log_tail(200).splitlines()), PATIENCE)
        for logged in node.log_tail(200).splitlines():
            if line in logged:
                assert_plain(logged.replace("[NodeRuntime]", ""), line)
    cluster.kill()
    Authority(files).issue("n1", names="subjectAltName=DNS:elsewhere.invalid")
    cluster.start()
    processes.wait_until("the restart", lambda: node.log_tail(500).count("] serving") == 2, PATIENCE)
    fails("a certificate for another host", "does not name this host", *trusting)
    cluster.kill()


def test_start_errors_are_plain(binaries, folder):
    port = free_base_port(1)
    start = [binaries / "spined", "--data-dir", folder / "unused", "--listen-fhir-urls", "",
             "--listen-peer-urls", f"http://{HOST}:{port + 1}", "--listen-client-urls"]
    fails("spined: an unknown host", "cannot resolve", *start, f"http://{UNKNOWN_HOST}:{port}")
    with socket.create_server((HOST, port)):
        fails("spined: a port in use", "already in use", *start, f"http://{HOST}:{port}")


def test_gateway_error_is_plain(cluster):
    """The JSON gateway's description of a bad request."""
    node = cluster.nodes[0]
    status, text = http("POST", f"{node.client}/v3/kv/range", {"limit": "many"})
    assert status >= 400, text
    assert_plain(json.loads(text)["message"], "malformed number")


def test_the_peer_port_explains_itself_to_an_http_client(cluster):
    status, text = http("GET", f"{cluster.nodes[0].peer}/health")
    assert status == 400 and "this is the peer port" in str(text), text


@pytest.mark.full
def test_member_add_prints_the_zone(spinectl, cluster):
    needs("etcdctl")
    wait_started(cluster)

    def add(*options):
        node = cluster.new_node()
        result = processes.wait_until("member add", lambda: (
            answer if (answer := spinectl.run("member", "add", node.name, "--peer-urls", node.peer, "--learner",
                                     "--endpoints", cluster.endpoints[0], *options)).returncode != 1 else None),
            PATIENCE, pause=0.5)
        assert result.returncode == 0, result
        cluster.etcdctl("member", "remove", members(cluster, at=cluster.nodes[:1])[node.peer][0])
        return result.stdout

    with check("member add prints the given zone, quoted for a shell"):
        assert "\n  --zone z1\n" in add("--zone", "z1")
        answer = json.loads(add("--zone", "St Mary's", "-o", "json"))
        assert shlex.split(answer["options"][-1]) == ["--zone", "St Mary's"], answer
        assert "missingOptions" not in answer, answer
    with check("member add without a zone says that one is needed"):
        printed = add()
        assert "--zone <ZONE>" in printed and "z1, z2, z3" in printed, printed
        answer = json.loads(add("-o", "json"))
        assert answer["missingOptions"] == ["--zone"] and "ZONE" not in "".join(answer["options"]), answer


@pytest.mark.full
def test_status_reports_a_lost_quorum(spinectl, clusters):
    cluster = clusters.serving()

    def status(node):
        return spinectl.run("status", "-o", "json", "--timeout", 3, "--endpoints", node.endpoint)

    leader = cluster.leader()
    first, second = (node for node in cluster.nodes if node is not leader)
    with check("status exits with 0 while a majority runs"):
        cluster.kill([first])
        processes.wait_until("exit code 0", lambda: status(leader).returncode == 0, PATIENCE)
    with check("status exits with 1 as soon as the quorum is lost, and keeps its JSON"):
        cluster.kill([second])
        for _ in ("still leading", "stepped down"):
            result = status(leader)
            assert result.returncode == 1 and "quorum" in result.stderr, result
            (row,) = json.loads(result.stdout)
            assert row["endpoint"] == leader.endpoint and "error" not in row, row
