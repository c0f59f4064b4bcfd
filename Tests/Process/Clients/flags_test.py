"""spined started as etcd is: kubeadm's flags, variables, etcd's own defaults, and what probes ask then.

docs/reference/flags.md says what is served, what does nothing, and what is refused.
"""

import re
import subprocess

from Clients.daemon_support import NEVER, environment, refusal
from Clients.support import needs
from Harness.checks import check
from lib import etcd, processes
from lib.certificates import Authority
from lib.cluster import HOST, SERVING_SECONDS, free_base_port, http_get

# etcd's defaults that are refused when they are written, each with a row in docs/reference/flags.md.
NOT_TAKEN = {"experimental-corrupt-check-time", "experimental-peer-skip-client-san-verification"}


def answer(url):
    """None while nobody answers, or not with 200."""
    try:
        return http_get(url, 5).decode()
    except OSError:
        return None


def test_boolean_flags_take_a_value(binaries):
    """Boolean flags stand alone or have a truth value."""
    booleans = re.findall(r"^  --([a-z-]+)(?= (?!<)|$)", subprocess.run(
        [binaries / "spined", "--help"], capture_output=True, text=True, timeout=30,
        env=environment()).stdout, re.M)
    assert {"client-cert-auth", "peer-client-cert-auth", "direct-reads"} <= set(booleans), booleans
    for name in set(booleans) - {"version", "help"}:
        said = refusal(binaries, f"--{name}=false", NEVER)
        assert "neither must be" in said, f"--{name}: {said}"


def test_empty_value_is_a_value(binaries):
    """An empty value is one, and not the next word."""
    for words in (["--cert-file=", "--name=n"], ["--cert-file", "", "--name=n"], ["--listen-fhir-urls="]):
        said = refusal(binaries, *words, NEVER)
        assert "neither must be" in said, f"{words}: {said}"


def test_wildcard_address_needs_an_advertised_url(binaries):
    """Who listens everywhere has to say where it is found."""
    said = refusal(binaries, f"--listen-client-urls=http://0.0.0.0:{free_base_port(1)}")
    assert "--advertise-client-urls is required" in said, said


def test_lease_drift_is_bounded(binaries):
    """Clocks that run as they like are none for leader leases."""
    said = refusal(binaries, "--leader-lease-drift-ppm=200001")
    assert "must be from 0 to 200000" in said, said


def test_bad_value_names_its_variable(binaries):
    """A bad value names its variable, whoever finds it out."""
    for variable, value in (("ETCD_HEARTBEAT_INTERVAL", "soon"), ("ETCD_CLIENT_CERT_AUTH", "yes"),
                            ("ETCD_INITIAL_CLUSTER_STATE", "neither"), ("ETCD_AUTO_TLS", "true")):
        said = refusal(binaries, **{variable: value})
        assert variable in said, f"{variable}: {said}"


def test_etcd_defaults_are_accepted(binaries):
    """Every flag of etcd is taken with etcd's default."""
    needs("etcd")
    said = subprocess.run(["etcd", "--help"], capture_output=True, text=True, timeout=30)
    flags = dict(re.findall(r"^  --([a-z0-9-]+) +'?([^'\n]*)'?$", said.stdout + said.stderr, re.M))
    assert len(flags) > 70, flags
    words = [f"--{name}={value}" for name, value in flags.items() if name not in NOT_TAKEN]
    said = refusal(binaries, *words, NEVER)
    assert "neither must be" in said, said


def test_kubeadm_manifest_starts_it(binaries, folder):
    """The flags of a static pod as kubeadm writes it."""
    needs("openssl", "curl")
    clients, peers = Authority(folder / "tls"), Authority(folder / "peer-tls")
    certificate, key = clients.issue("server")
    clients.issue("client")
    peer_certificate, peer_key = peers.issue("server")
    base = free_base_port(2)
    client, peer, metrics = (f"https://{HOST}:{base}", f"https://{HOST}:{base + 1}",
                             f"http://{HOST}:{base + 10}")
    log = folder / "kubeadm.log"
    server = processes.start_owned([
        binaries / "spined", f"--advertise-client-urls={client}", f"--cert-file={certificate}",
        "--client-cert-auth=true", f"--data-dir={folder / 'kubeadm'}",
        "--experimental-initial-corrupt-check=true",
        "--experimental-watch-progress-notify-interval=5s", f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=control-plane={peer}", f"--key-file={key}",
        f"--listen-client-urls={client}", f"--listen-metrics-urls={metrics}",
        f"--listen-peer-urls={peer}", "--name=control-plane", f"--peer-cert-file={peer_certificate}",
        "--peer-client-cert-auth=true", f"--peer-key-file={peer_key}",
        f"--peer-trusted-ca-file={peers.certificate}", "--snapshot-count=10000",
        f"--trusted-ca-file={clients.certificate}", f"--listen-fhir-urls=https://{HOST}:{base + 2}"],
        log, env=environment())
    with check("a manifest of kubeadm starts it, and its probes are answered without a certificate"):
        processes.wait_until("ready", lambda: answer(f"{metrics}/readyz") == "ok\n", SERVING_SECONDS)
        assert answer(f"{metrics}/livez") == "ok\n"
        assert answer(f"{metrics}/readyz?verbose") == (
            "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\nok\n")
        assert answer(f"{metrics}/health?exclude=NOSPACE&serializable=true") == '{"health":"true"}'
        assert "etcd_server_has_leader" in answer(f"{metrics}/metrics")
        said = log.read_text(errors="replace")
        assert "--snapshot-count has no effect" in said, said
    with check("clients need a certificate there, and records are not on the port for metrics"):
        words = ["curl", "-s", "--cacert", clients.certificate, f"{client}/health"]
        assert subprocess.run(words, env=environment(), timeout=30, capture_output=True).returncode
        own = ["--cert", folder / "tls" / "client.pem", "--key", folder / "tls" / "client-key.pem"]
        got = subprocess.run([*words, *own], env=environment(), timeout=30, capture_output=True, text=True)
        assert got.stdout == '{"health":"true"}', got
        plain = etcd.Client(f"{HOST}:{base + 10}")
        try:
            plain.get(b"k")
        except etcd.grpc.RpcError as error:
            assert error.code() == etcd.grpc.StatusCode.UNIMPLEMENTED, error
        else:
            raise AssertionError("the port for metrics has served a record")
        finally:
            plain.close()
    with check("it ends with 0"):
        assert processes.end(server) and server.returncode == 0, server.returncode


def test_variables_start_it(binaries, folder):
    """Variables start it, the command line wins, and what is unknown is warned of."""
    base = free_base_port(1)
    client, peer = f"http://{HOST}:{base}", f"http://{HOST}:{base + 1}"
    log = folder / "variables.log"
    server = processes.start_owned(
        [binaries / "spined", "--listen-fhir-urls", "", "--name", "told"], log, env=environment(
            ETCD_NAME="unheard", ETCD_DATA_DIR=str(folder / "variables"),
            ETCD_INITIAL_CLUSTER=f"told={peer}", ETCD_INITIAL_CLUSTER_STATE="new",
            ETCD_INITIAL_ADVERTISE_PEER_URLS=peer, ETCD_LISTEN_PEER_URLS=peer,
            ETCD_LISTEN_CLIENT_URLS=client, ETCD_NO_SUCH="1"))
    processes.wait_until("ready", lambda: answer(f"{client}/readyz") == "ok\n", SERVING_SECONDS)
    assert (folder / "variables").is_dir()
    connection = etcd.Client(f"{HOST}:{base}")
    # Where it listens is what it advertises.
    processes.wait_until("a name", lambda: [
        (member["name"], member["clientURLs"]) for member in connection.members()] == [
            (b"told", [client.encode()])], 30)
    connection.close()
    said = log.read_text(errors="replace")
    assert "ETCD_NAME is ignored" in said and "ETCD_NO_SUCH" in said, said
    processes.end(server)
