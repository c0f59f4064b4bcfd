"""Whom a member serves with no settings: other hosts, peers, host names, an issuer's callers, and the first root password.

"Another host" is a client whose source address is not on loopback. The tests add one to their own network namespace.
"""

import json
import os
import queue
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from Harness.calls import eventually, failure
from Harness.checks import check
from Harness.cluster import LONG_BASES, PARTITIONED, log
from Harness.faults import Faults
from lib import auth, fhir
from lib.certificates import Authority
from lib.cluster import HOST, port_in_use
from lib.spinectl import Spinectl
from Security.fhir_access_test import CLAIM_FLAGS, jwk, token

# RFC 5737 reserves it for documentation.
OTHER = "198.51.100.7"
PATIENT = {"resourceType": "Patient", "id": "ada", "name": [{"family": "Lovelace"}]}
HEALTH = ["health", "livez", "readyz", "readyz/linearizable_read"]
PUBLIC = [("client", "version"), ("client", "metrics"), ("client", "console/"), ("fhir", "fhir/metadata?mode=terminology")]
PRIVATE = [("client", "console/api/cluster"), ("client", "console/api/fhir/Patient"), ("client", "v3/maintenance/status"),
           ("fhir", "fhir/Patient"), ("fhir", "personal-demographics/FHIR/R4/Patient/9990000018")]
PASSWORD = "correct horse"


@pytest.fixture(scope="module")
def other_host():
    def ip(*words):
        return subprocess.run(["ip", *words], capture_output=True, text=True, check=True).stdout

    if os.geteuid() != 0:
        pytest.skip("adding an address needs root")
    addressed = {link["ifname"] for link in json.loads(ip("-json", "address")) if link["addr_info"]}
    if addressed != {"lo"}:
        pytest.skip("it needs a network namespace of its own, which Cluster/run test provides")
    ip("address", "add", f"{OTHER}/32", "dev", "lo")
    yield
    ip("address", "del", f"{OTHER}/32", "dev", "lo")


def exposed(clusters, nodes=1, **options):
    """A cluster that has not started, whose client and FHIR ports listen on every address."""
    cluster = clusters.new(nodes=nodes, sandbox=False, **options)
    for node in cluster.nodes:
        cluster.changed[node.name] = {"--listen-client-urls": f"{node.scheme}://0.0.0.0:{node.client_port}",
                                      "--listen-fhir-urls": f"{node.scheme}://0.0.0.0:{node.fhir_port}"}
    return cluster


def ask(node, port, path, host=OTHER, bearer=None, headers=None, body=None, tls=None):
    method = "PUT" if body else "POST" if path.startswith("v3/") else "GET"
    with closing(fhir.Server(f"{node.scheme}://{host}:{getattr(node, f'{port}_port')}", token=bearer, tls=tls)) as server:
        return server.request(method, path, body or (b"{}" if method == "POST" else None), headers)


def statuses(node, routes, **named):
    return {path: ask(node, *route, **named).status for route in routes for path in route[1:]}


def remote(node, login=None, keyspace=None):
    return auth.connect(f"{OTHER}:{node.client_port}", login, keyspace)


def assert_refused(node, **named):
    eventually("the member to confirm that authentication is off", lambda: ask(node, *PUBLIC[0], **named).status != 503)
    for route in PUBLIC + PRIVATE:
        response = ask(node, *route, **named)
        assert response.status == 403 and b"auth enable" in response.body and b"--insecure" in response.body, (route, response)
    assert set(statuses(node, [("client", path) for path in HEALTH], **named).values()) == {200}


def refusal(cluster):
    """The error of a member that must not start, and must not have made its data directory."""
    cluster.prepare()
    node = cluster.nodes[0]
    result = subprocess.run([str(word) for word in cluster.command(node)], capture_output=True, text=True, timeout=30, check=False)
    assert result.returncode in (1, 64) and not node.data.exists(), result
    return result.stderr


def test_credentials_reach_another_host_in_clear_text_only_by_choice(clusters, other_host, folder):
    cluster = exposed(clusters).serve()
    port, users = cluster.nodes[0].client_port, auth.Users(cluster, cluster.binaries)
    (folder / "token").write_text(users.token("root"))
    ctl = users.ctl("root")
    for words in (["get", "k"], ["ods", "status", "--token-file", folder / "token"]):
        ctl.fails(*words, "--endpoints", f"{OTHER}:{port}", saying=f"would reach {OTHER} in clear text")
        ctl.ok(*words, "--endpoints", f"http://{OTHER}:{port}")
        ctl.ok(*words, "--endpoints", f"{HOST}:{port}")


def test_another_host_is_served_only_while_authentication_is_on(clusters, other_host):
    cluster = exposed(clusters)
    node = cluster.nodes[0]
    node.metrics_port = node.client_port + 3
    cluster.flags = ["--listen-metrics-urls", f"http://0.0.0.0:{node.metrics_port}"]
    cluster.serve()
    outside = Spinectl(cluster.binaries, options=lambda: ["--endpoints", f"{OTHER}:{node.client_port}"])
    with check("HTTP gives health checks and the metrics listener, and nothing else"):
        assert_refused(node)
        assert_refused(node, bearer="nonsense", headers={"X-Forwarded-For": HOST, "Host": "localhost"})
        assert ask(node, "fhir", "fhir/Patient/ada", body=PATIENT).status == 403
        assert ask(node, "metrics", "metrics", headers={"Host": "scraped.example"}).status == 200
        curl = ["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", f"http://{OTHER}:{node.fhir_port}/fhir/Patient"]
        assert "--insecure" in subprocess.run(curl, capture_output=True, text=True, timeout=60, check=True).stdout
    with check("gRPC gives the health check, and nothing else"):
        client = remote(node)
        for call in (lambda: client.get(b"k"), client.status, lambda: next(client.stream("Watch", iter([{}])))):
            code, message = failure(call)
            assert code == "PERMISSION_DENIED" and "--insecure" in message
        assert client.raw("/grpc.health.v1.Health/Check", b"").result() == b"\x08\x01"
        outside.fails("user", "create", "root", "--no-password", saying="--insecure")
        assert cluster.json("user", "list") == []
    users = auth.Users(cluster, cluster.binaries)
    login = users.token("root")
    with check("with authentication, the public routes are public and the others need credentials"):
        assert set(statuses(node, PUBLIC).values()) == {200}
        assert set(statuses(node, PRIVATE).values()) == {400, 401}
        assert statuses(node, PRIVATE, bearer=login) == statuses(node, PRIVATE, host=HOST, bearer=login)
        assert ask(node, "fhir", "fhir/Patient/ada", bearer=login, body=PATIENT).status == 201
    with check("auth disable ends the streams of other hosts, and does not open the member"):
        requests = queue.Queue()
        requests.put({"create_request": {"key": b"k"}})
        client = remote(node, login)
        watch = client.stream("Watch", iter(requests.get, None))
        assert next(watch)["created"]
        users.ctl("root").ok("auth", "disable", "--endpoints", node.client)
        cluster.ok("put", "k", "secret")
        assert failure(next, watch)[0] == "UNAVAILABLE"
        requests.put(None)
        assert "--insecure" in failure(client.get, b"k")[1]
        assert_refused(node, bearer=login)
    with check("--insecure serves them"):
        cluster.flags.append("--insecure")
        cluster.restart(node)
        assert statuses(node, PUBLIC + PRIVATE) == statuses(node, PUBLIC + PRIVATE, host=HOST)
        assert b"Lovelace" in ask(node, "fhir", "fhir/Patient/ada").body
        assert "secret" in outside.ok("get", "k").stdout


@pytest.mark.full
def test_a_member_that_does_not_know_of_authentication_serves_no_other_host(clusters, other_host):
    cluster = exposed(clusters, nodes=3)
    faults = Faults(cluster)
    first, second, third = cluster.serve().nodes
    cluster.ok("put", "k", "secret")
    cluster.ok("keyspace", "create", "fhir-one", "--replicas", 1)
    cluster.ok("keyspace", "create", "one", "--replicas", 1)
    with check("no member forwards for another host"):
        for node in cluster.nodes:
            assert ask(node, "fhir", "fhir-one/Patient").status == 403
            assert "--insecure" in failure(remote(node, keyspace="one").get, b"k")[1]
    with faults.cut(first, third), faults.cut(second, third):
        eventually("a leader of the majority", lambda: cluster.run("put", "j", "v", at=first).returncode == 0)
        for words in (["user", "create", "root", "--password-file", "-"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
            cluster.ok(*words, at=first, stdin=PASSWORD)
        for moment in ("cut off", "restarted without a quorum"):
            with check(moment):
                eventually("503", lambda: ask(third, "fhir", "fhir/Patient").status == 503)
                code, message = failure(remote(third).get, b"k", serializable=True)
                assert code == "UNAVAILABLE" and "until a quorum confirms" in message
                assert ask(third, "client", "v3/kv/range").status == 503
            if moment == "cut off":
                cluster.kill([third])
                cluster.start([third])
                eventually("its ports", lambda: port_in_use(third.fhir_port))
    with check("once it knows, it serves and forwards for users"):
        login = cluster.ctl(first, environment={"SPINE_USER": "root", "SPINE_PASSWORD": PASSWORD}).ok("auth", "token").stdout.strip()
        for node in cluster.nodes:
            eventually("a search", lambda node=node: ask(node, "fhir", "fhir-one/Patient", bearer=login).status == 200)
            remote(node, login, "one").put(b"k", b"v", timeout=30)


@pytest.mark.full
def test_no_request_slips_through_while_authentication_is_switched(clusters, other_host):
    cluster = with_password(exposed(clusters, nodes=3)).serve()
    root, done = as_root(cluster), threading.Event()
    root.ok("keyspace", "create", "fhir-one", "--replicas", 1)

    def hammer(node):
        client, seen = remote(node, keyspace="fhir-one"), set()
        with closing(fhir.Server(f"http://{OTHER}:{node.fhir_port}/fhir-one")) as server:
            while not done.is_set():
                seen |= {server.get("Patient").status, failure(client.get, b"k", timeout=60)[0]}
        return seen

    with ThreadPoolExecutor() as pool:
        hammers = [pool.submit(hammer, node) for node in cluster.nodes]
        try:
            for verb in ("disable", "enable") * 10:
                root.ok("auth", verb)
        finally:
            done.set()
    for each in hammers:
        assert {401, 403, "PERMISSION_DENIED"} <= each.result() and 200 not in each.result()


def test_a_proxy_on_this_host_does_not_make_its_clients_local(clusters):
    cluster = clusters.new(nodes=1, sandbox=False)
    node, path = cluster.nodes[0], cluster.folder / "s"
    cluster.changed[node.name] = {"--listen-client-urls": f"{node.client},unix://{path}"}
    cluster.serve()
    for name, value in (("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-For", f"{HOST}, 2001:db8::1"), ("x-forwarded-for", "unknown"),
                        ("Forwarded", 'for=127.0.0.1, proto=http;For="[2001:db8::1]:80"'), ("Forwarded", "for=_hidden")):
        assert_refused(node, host=HOST, headers={name: value})
        client = cluster.connect()
        client.metadata = [(name.lower(), value)]
        assert "--insecure" in failure(client.get, b"k")[1]
    for headers in ({"X-Forwarded-For": "127.0.0.2:80, ::1, ::ffff:127.0.0.1"}, {"Forwarded": 'for="[::1]:80";proto=https'}, {"Forwarded": "host=a.example"}):
        assert statuses(node, PUBLIC + PRIVATE, host=HOST, headers=headers) == statuses(node, PUBLIC + PRIVATE, host=HOST)
    for field, status in ((b"", b"200"), (b"X-Forwarded-For: 192.0.2.1\r\n", b"403")):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            connection.sendall(b"GET /console/api/fhir/Patient HTTP/1.1\r\nHost: localhost\r\n" + field + b"\r\n")
            assert connection.recv(4096).split()[1] == status
    Spinectl(cluster.binaries).ok("put", "k", "v", "--endpoints", f"unix://{path}")


def test_every_http_client_must_use_one_of_the_members_names(clusters):
    cluster = clusters.serving(nodes=1, sandbox=False, flags=["--console-hosts", "spine.example"])
    node = cluster.nodes[0]

    def under(name, routes=PUBLIC + PRIVATE):
        return statuses(node, routes, host=HOST, headers={"Host": name, "User-Agent": "curl/8.5.0"})

    served = under("localhost")
    assert 403 not in served.values() and under("spine.example:80") == served
    assert set(under("rebound.example").values()) == {403}
    assert set(under("rebound.example", [("client", path) for path in HEALTH]).values()) == {200}
    cluster.flags = ["--host-whitelist", "*"]
    cluster.restart(node)
    # Only browsers use the console's data.
    assert under("rebound.example") == served | {"console/api/cluster": 403, "console/api/fhir/Patient": 403}


def test_a_client_certificate_authenticates_another_host_unless_an_issuer_is_configured(clusters, other_host, folder):
    cluster = exposed(clusters, secure=True).serve()
    node, tls = cluster.nodes[0], ssl.create_default_context(cafile=cluster.certificates / "ca.pem")
    tls.check_hostname = False
    with pytest.raises(OSError):
        ask(node, "fhir", "fhir/Patient", tls=tls)
    tls.load_cert_chain(cluster.certificates / "client.pem", cluster.certificates / "client-key.pem")
    served = statuses(node, PUBLIC + PRIVATE, tls=tls)
    assert 403 not in served.values() and served == statuses(node, PUBLIC + PRIVATE, host=HOST, tls=tls)
    cluster.flags = issuer(folder)
    cluster.restart(node)
    eventually("the confirmed policy", lambda: ask(node, *PUBLIC[0], tls=tls).status != 503)
    assert list(statuses(node, PRIVATE, tls=tls).values()) == [403, 403, 403, 401, 401]


def issuer(folder):
    (folder / "jwks.json").write_text(json.dumps({"keys": [jwk("rsa")]}))
    return [*CLAIM_FLAGS, "--fhir-jwks", folder / "jwks.json"]


@pytest.mark.parametrize("base", LONG_BASES)
def test_an_issuer_is_enforced_while_authentication_is_off(clusters, folder, base):
    cluster = clusters.serving(nodes=1, sandbox=False, flags=issuer(folder))
    node, audience = cluster.nodes[0], "urn:spine:fhir" + ("" if base == "fhir" else f"/{base}")
    if base == PARTITIONED:
        cluster.ok("keyspace", "create", base, "--partitions", 2, "--replicas", 1)
    cluster.ok("audit", "set", "all", "--keyspace", base)

    def call(path, body=None, **claims):
        return ask(node, "fhir", f"{base}/{path}", HOST, token(aud=audience, **claims), body=body)

    with check("a request needs a valid token, also in the console and the NHS's APIs"):
        eventually("the base", lambda: call("Patient").status == 200)
        routes = [("fhir", f"{base}/Patient"), ("client", f"console/api/{base}/Patient"), PRIVATE[-1]]
        for bearer in (None, "nonsense", "non.sense", token("other", aud=audience), token(aud=audience, exp=1)):
            assert set(statuses(node, routes, host=HOST, bearer=bearer).values()) == {401}, bearer
    with check("scopes apply"):
        assert call("Patient/ada", PATIENT, scope="system/*.rs").status == 403
        assert call("Patient/ada", PATIENT, sub="writer").status == 201
        assert call("Patient/ada", scope="system/Flag.rs").status == 403
    with check("the record policy applies"):
        label = {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}
        restricted = PATIENT | {"id": "eve", "meta": label, "address": [{"city": "Refuge"}]}
        assert call("Patient/eve", restricted, scope="system/*.cruds spine/restricted").status == 201
        assert b"Refuge" not in call("Patient/eve", scope="user/*.rs", sub="reader").body
        assert b"Refuge" in call("Patient/eve", scope="user/*.rs spine/restricted").body
    with check("the audit log names the callers, and has the denials"):
        eventually("the entries", lambda: all(
            text in cluster.ok("audit", "search", "--output", "json") for text in ("jwt:writer", "jwt:reader", "invalid-token")))
    with check("a version names its author"):
        if base == "fhir":
            assert "jwt:writer" in cluster.ok("history", "Patient/ada", "--keyspace", base, "--output", "json")


def test_an_issuers_token_opens_only_the_fhir_port_to_another_host(clusters, other_host, folder):
    node = exposed(clusters, flags=issuer(folder)).serve().nodes[0]
    eventually("the confirmed policy", lambda: ask(node, *PUBLIC[0]).status != 503)
    assert [ask(node, "fhir", "fhir/Patient", bearer=bearer).status for bearer in (None, "nonsense", token())] == [401, 401, 200]
    assert ask(node, "fhir", "fhir/.well-known/smart-configuration").status == 200
    assert set(statuses(node, [route for route in PUBLIC + PRIVATE if route[0] == "client"], bearer=token()).values()) == {403}
    assert "--insecure" in failure(remote(node, token(), "fhir").get, b"Patient/ada")[1]


def test_peers_on_other_hosts_need_mutual_tls(clusters, other_host):
    cluster = clusters.new(nodes=1, sandbox=False)
    node = cluster.nodes[0]
    elsewhere = f"http://{OTHER}:{node.peer_port}"
    with check("a member does not start with a peer URL in clear text"):
        for flag, changed in (("--listen-peer-urls", {"--listen-peer-urls": f"http://0.0.0.0:{node.peer_port}"}),
                              ("--initial-advertise-peer-urls", {"--initial-advertise-peer-urls": elsewhere, "--initial-cluster": f"n1={elsewhere}"}),
                              ("--initial-cluster", {"--initial-cluster": f"n1={node.peer},n2={elsewhere}"})):
            cluster.changed[node.name] = changed
            error = refusal(cluster)
            assert all(word in error for word in (f"{flag}: ", "--peer-trusted-ca-file", "--insecure")), error
    with check("nor can such a member be added"):
        cluster.changed[node.name] = {}
        cluster.serve()
        cluster.refuses("member", "add", "n2", "--learner", "--peer-urls", elsewhere, saying="--insecure")
        assert "--insecure" in cluster.etcdctl("member", "add", "n2", "--learner", f"--peer-urls={elsewhere}", code=1)
    with check("one that was added under --insecure is not dialled without it"):
        cluster.flags = ["--insecure"]
        cluster.restart(node)
        cluster.ok("member", "add", "n2", "--learner", "--peer-urls", elsewhere)
        cluster.flags = []
        cluster.restart(node)
        eventually("the error", lambda: "a peer is not dialled" in log(node))


def test_peer_tls_needs_a_ca(clusters):
    cluster = clusters.new(nodes=1, sandbox=False)
    node = cluster.nodes[0]
    certificate, key = Authority(cluster.folder / "tls").issue("peer")
    url = node.peer.replace("http", "https")
    cluster.changed[node.name] = {"--listen-peer-urls": url, "--initial-advertise-peer-urls": url, "--initial-cluster": f"n1={url}"}
    for more in ([], ["--peer-client-cert-auth"]):
        cluster.flags = ["--peer-cert-file", certificate, "--peer-key-file", key, *more]
        error = refusal(cluster)
        assert "--peer-trusted-ca-file" in error and "--insecure" in error
    cluster.flags.append("--insecure")
    cluster.serve()


def as_root(cluster, password=PASSWORD):
    return cluster.ctl(environment={"SPINE_USER": "root", "SPINE_PASSWORD": password})


def with_password(cluster, content=b"correct horse\n"):
    (cluster.folder / "password").write_bytes(content)
    cluster.flags = ["--initial-root-password-file", cluster.folder / "password"]
    return cluster


def test_a_new_cluster_has_its_root_password_before_it_serves(clusters):
    cluster = with_password(clusters.new(nodes=3, sandbox=False), f"\ufeff{PASSWORD}\r\n".encode())
    first = cluster.nodes[0]
    with check("a founder crashes before it has a quorum"):
        cluster.start([first])
        eventually("its peer port", lambda: port_in_use(first.peer_port))
        cluster.kill()
    with check("the first response of every founder demands credentials"):
        cluster.start()
        for node in cluster.nodes:
            eventually("the FHIR port", lambda node=node: port_in_use(node.fhir_port), pause=0.005)
            assert ask(node, "fhir", "fhir/Patient", HOST).status == 401
        cluster.wait_serving()
        assert [(user["name"], user["roles"]) for user in as_root(cluster).json("user", "list")] == [("root", ["root"])]
        assert sum(log(node).count("authentication enabled") for node in cluster.nodes) == 1
    with check("the flag changes nothing later"):
        with_password(cluster, b"another")
        cluster.restart(first)
        as_root(cluster, "another").fails("user", "list", saying="password")
        as_root(cluster).ok("auth", "disable")
        cluster.ok("user", "delete", "root")
        cluster.restart(first)
        assert not cluster.json("auth", "status")["enabled"] and cluster.json("user", "list") == []
        assert "--initial-root-password-file has no effect" in log(first)


@pytest.mark.full
def test_a_founder_without_a_quorum_opens_no_client_port_and_can_be_stopped(clusters):
    cluster = with_password(clusters.new(nodes=3, sandbox=False))
    first, = cluster.start(cluster.nodes[:1])
    eventually("its warning", lambda: "until root has been created" in log(first))
    assert not port_in_use(first.client_port) and not port_in_use(first.fhir_port)
    first.process.terminate()
    assert first.process.wait(60) == 0 and "clients=" not in log(first)


def test_a_joining_member_does_not_set_the_password(clusters):
    cluster = with_password(clusters.serving(nodes=1, sandbox=False))
    node = cluster.new_node()
    cluster.join(node, cluster.json("member", "add", node.name, "--learner", "--peer-urls", node.peer)["options"])
    eventually("its ports", lambda: port_in_use(node.fhir_port))
    assert not cluster.json("auth", "status", at=cluster.nodes[0])["enabled"]


def test_the_password_file_must_hold_a_password(clusters):
    cluster = clusters.new(nodes=1, sandbox=False)
    for content, saying in ((b"", "exactly one line"), (b"\xef\xbb\xbf\r\n", "exactly one line"), (b"a\nb\n", "exactly one line"),
                            (b"root:secret\n", "only the password"), (b"x" * 1025, "1024 bytes"),
                            ("secret".encode("utf-16-le"), "as UTF-16"), (b"secret\xa3", "line 1 is in another encoding")):
        error = refusal(with_password(cluster, content))
        assert "--initial-root-password-file" in error and saying in error and "secret" not in error, error
    (cluster.folder / "password").unlink()
    assert "No such file" in refusal(cluster)


@pytest.mark.full
def test_a_cluster_with_a_first_password_takes_a_restore(clusters, folder):
    source = with_password(clusters.new(nodes=1, sandbox=False), b"old").serve()
    for words in (["put", "k", "restored"], ["user", "create", "service", "--no-password"], ["backup", "create", folder / "point"]):
        as_root(source, "old").ok(*words)
    online, offline = with_password(clusters.new(nodes=1, sandbox=False)), with_password(clusters.new(nodes=1, sandbox=False), b"unused")
    (folder / "spined.yaml").write_text(f"initial-root-password-file: {online.flags[1]}\n")
    password, online.flags = online.flags[1], ["--config-file", folder / "spined.yaml"]
    online.serve().ok("backup", "restore", folder / "point", "--admin-password-file", password)
    Spinectl(source.binaries).ok("backup", "restore", folder / "point", "--admin-password-file", password, "--data-dir", offline.nodes[0].data)
    for cluster in (online, offline.serve()):
        assert "restored" in as_root(cluster).ok("get", "k").stdout
        assert [user["name"] for user in as_root(cluster).json("user", "list")] == ["root", "service"]
