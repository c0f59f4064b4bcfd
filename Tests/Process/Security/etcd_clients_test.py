"""etcd's own clients with authentication: etcdctl, python3-etcd3, and curl against the JSON gateway."""

import base64
import json
import os
import re
import shlex
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from Harness.calls import failure, http
from Harness.checks import check
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST, LocalCluster

ENVIRONMENT = {**os.environ, "ETCDCTL_API": "3", "no_proxy": HOST}
ROOT, ANN = "--user root:root-secret", "--user ann:ann-secret"
DENIED = "etcdserver: permission denied"
TOKEN_SECONDS = 2

# (exit status, command line, standard input). Both servers must also print the same.
COMMANDS = [
    (1, "auth enable"),
    (0, "user add root:root-secret"),
    (1, "user add root:again"),
    (0, "user add ann --interactive=false", "old\n"),
    (0, "user add bob --new-user-password bob-secret"),
    (0, "user add cert --no-password"),
    (0, "role add app"),
    (1, "role add app"),
    (0, "role add all"),
    (0, "role grant-permission app readwrite app/ --prefix"),
    (0, "role grant-permission app read a c"),
    (0, "role grant-permission app write w"),
    (0, "role grant-permission app read x --from-key"),
    (0, "role grant-permission app read health"),
    (0, "role grant-permission all read '' --prefix"),
    (1, "role grant-permission absent read a"),
    (0, "user grant-role ann app"),
    (0, "user grant-role bob all"),
    (1, "user grant-role ann absent"),
    # etcdctl adds and grants the role root if it is missing.
    (0, "auth enable"),
    (1, "user list"),
    (0, f"{ROOT} user list"),
    (0, f"{ROOT} role list"),
    (0, f"{ROOT} role get app"),
    (0, f"{ROOT} role get all"),
    (0, f"{ROOT} role get root"),
    (0, f"{ROOT} user get ann --detail"),
    (1, f"{ROOT} user get absent"),
    (0, f"{ROOT} user passwd ann --interactive=false", "ann-secret\n"),
    (1, "--user ann:old get a"),
    (0, "--user ann --password ann-secret user get ann"),
    (1, f"{ANN} user list"),
    (1, f"{ANN} auth disable"),
    (0, f"{ANN} put app/k v"),
    (0, f"{ANN} get app/ --prefix"),
    (0, f"{ANN} put w v"),
    (1, f"{ANN} get w"),
    (1, f"{ANN} put b v"),
    (1, f"{ANN} del a c"),
    (1, "get app/k"),
    (0, f"{ANN} txn", 'value("app/k") = "v"\n\nput app/t won\nget b\n\n\n'),
    (1, f"{ANN} txn", 'value("app/k") = "v"\n\nget b\n\nput b lost\n\n'),
    (0, "--user bob:bob-secret get '' --prefix"),
    (0, f"{ANN} lock app/lock echo held"),
    (1, f"{ANN} lock other echo held"),
    (0, f"{ROOT} role revoke-permission app x --from-key"),
    (0, f"{ROOT} role revoke-permission app a c"),
    (1, f"{ROOT} role revoke-permission app a c"),
    (1, f"{ANN} get b"),
    (0, f"{ROOT} user revoke-role bob all"),
    (1, f"{ROOT} user revoke-role bob all"),
    (1, "--user bob:bob-secret get app/k"),
    (0, f"{ROOT} role delete all"),
    (0, f"{ROOT} user delete bob"),
    (1, "--user bob:bob-secret get app/k"),
    (1, f"{ROOT} user delete root"),
    (0, f"{ROOT} auth disable"),
    (0, "get w"),
    (0, f"{ANN} get w"),
    (0, "auth enable"),
]


class Etcdctl:
    def __init__(self, nodes, *flags):
        self.words = ["etcdctl", "--endpoints", ",".join(node.client for node in nodes),
                      "--dial-timeout=30s", "--command-timeout=30s", *map(str, flags)]

    def run(self, line, stdin=""):
        """The exit status, the output, and the errors without the client's own log."""
        got = subprocess.run([*self.words, *shlex.split(line)], input=stdin, capture_output=True, text=True,
                             timeout=90, check=False, env=ENVIRONMENT)
        return got.returncode, got.stdout, "\n".join(one for one in got.stderr.splitlines() if not one.startswith("{"))

    def ok(self, line):
        status, output, errors = self.run(line)
        assert status == 0, (line, output, errors)
        return output + errors

    def fails(self, line):
        status, output, errors = self.run(line)
        assert status != 0, (line, output)
        return output + errors

    def start(self, line, log):
        return processes.start_owned([*self.words, *shlex.split(line)], log, env=ENVIRONMENT)


def wait_printed(log, text, count=1):
    try:
        processes.wait_until(text, lambda: log.read_text().count(text) >= count, 30)
    except TimeoutError:
        raise AssertionError(f"{text!r} is not in: {log.read_text()[-1500:]}") from None


@pytest.fixture(scope="module")
def cluster(module_clusters):
    """Three members with authentication on, and the user ann."""
    made = module_clusters.serving()
    for line in ("user add root:root-secret", "user add ann:ann-secret", "role add app", "user grant-role ann app",
                 "role grant-permission app readwrite app/ --prefix", "role grant-permission app write w",
                 "role grant-permission app read health", "put app/k v", "auth enable"):
        Etcdctl(made.nodes).ok(line)
    return made


@pytest.mark.full
def test_etcdctl_prints_the_same_as_with_etcd(clusters, folder):
    cluster = clusters.serving()
    reference = LocalCluster(folder / "etcd", "/usr/bin/etcd", nodes=1, flags=["--bcrypt-cost", "4"])
    reference.start()
    reference.wait_serving()
    with check(f"{len(COMMANDS)} etcdctl commands, at three members in turn, print what they print with etcd"):
        wrong = []
        with ThreadPoolExecutor(1) as worker:
            for index, (status, line, *stdin) in enumerate(COMMANDS):
                pending = worker.submit(Etcdctl(reference.nodes).run, line, *stdin)
                found, expected = Etcdctl([cluster.nodes[index % 3]]).run(line, *stdin), pending.result()
                if found != expected or bool(found[0]) != bool(status):
                    wrong.append(f"{line}\n  etcd: {expected}\n  ours: {found}")
        assert not wrong, "\n".join(wrong)


def test_etcdctl_watches_only_permitted_keys(folder, cluster):
    """etcdctl watch delivers permitted keys, and is refused others"""
    ctl = Etcdctl(cluster.nodes)
    watch = ctl.start(f"{ANN} watch app/ --prefix --rev 1", folder / "watch")
    ctl.ok(f"{ANN} put app/watched yes")
    wait_printed(folder / "watch", "PUT\napp/watched\nyes\n")
    processes.end(watch)
    assert DENIED in ctl.fails(f"{ANN} watch w")


@pytest.mark.full
def test_etcdctl_keeps_a_lease_alive(folder, cluster):
    """etcdctl lease keep-alive renews a user's lease"""
    ctl = Etcdctl(cluster.nodes)
    lease = ctl.ok(f"{ANN} lease grant 5").split()[1]
    renewing = ctl.start(f"{ANN} lease keep-alive {lease}", folder / "lease")
    wait_printed(folder / "lease", "keepalived with TTL(5)", 2)
    ctl.ok(f"{ANN} put app/leased v --lease {lease}")
    assert "app/leased" in ctl.ok(f"{ANN} lease timetolive {lease} --keys")
    processes.end(renewing)
    assert "user name is empty" in ctl.fails(f"lease revoke {lease}")


def test_etcdctl_elects_within_the_permitted_keys(folder, cluster):
    """etcdctl elect campaigns and observes within the permitted keys"""
    ctl = Etcdctl(cluster.nodes)
    running = [ctl.start(f"{ANN} elect {words}", folder / name)
               for name, words in (("campaign", "app/election first"), ("observe", "-l app/election"))]
    wait_printed(folder / "campaign", "\nfirst\n")
    wait_printed(folder / "observe", "\nfirst\n")
    for process in running:
        processes.end(process)
    assert DENIED in ctl.fails(f"{ANN} elect other first")


def test_member_list_needs_a_user(cluster):
    """etcdctl member list needs a user"""
    ctl = Etcdctl(cluster.nodes)
    assert ctl.ok(f"{ANN} member list").count(", started, ") == 3
    assert "user name is empty" in ctl.fails("member list")


def test_endpoint_status_needs_a_user(cluster):
    """etcdctl endpoint status needs a user"""
    ctl = Etcdctl(cluster.nodes)
    one = Etcdctl(cluster.nodes[1:2])
    assert len(json.loads(ctl.ok(f"{ANN} endpoint status -w json"))) == 3
    assert "user name is empty" in one.fails("endpoint status")


def test_endpoint_health_works_with_a_user(cluster):
    """etcdctl endpoint health works with a user"""
    ctl = Etcdctl(cluster.nodes)
    assert ctl.ok(f"{ANN} endpoint health").count("is healthy") == 3


def test_only_root_saves_a_snapshot(folder, cluster):
    """etcdctl snapshot save works for root only"""
    one = Etcdctl(cluster.nodes[1:2])
    assert DENIED in one.fails(f"{ANN} snapshot save {folder}/denied.db")
    assert not (folder / "denied.db").exists()
    one.ok(f"{ROOT} snapshot save {folder}/saved.db")
    assert json.loads(one.ok(f"snapshot status {folder}/saved.db -w json"))["totalKey"] > 0


def post(member, path, body, token=None):
    words = ["curl", "-s", "--noproxy", "*", "-w", "\n%{http_code}", f"{member.client}/v3/{path}", "-d", json.dumps(body)]
    words += ["-H", f"Authorization: {token}"] if token else []
    text, status = subprocess.run(words, capture_output=True, text=True, timeout=60, check=True).stdout.rsplit("\n", 1)
    return int(status), json.loads(text)


def key(name):
    return {"key": base64.b64encode(name).decode()}


def test_curl_logs_in_at_the_gateway(cluster):
    """curl logs in at the JSON gateway, and another member accepts the token"""
    node = cluster.nodes[2]
    assert post(node, "auth/authenticate", {"name": "ann", "password": "wrong"})[0] == 400
    token = post(node, "auth/authenticate", {"name": "ann", "password": "ann-secret"})[1]["token"]
    other = cluster.nodes[0]
    assert post(other, "kv/range", key(b"app/k"), token)[1]["kvs"][0]["value"] == "dg=="
    assert post(other, "auth/user/get", {"name": "ann"}, token)[1]["roles"] == ["app"]
    statuses = [post(other, "kv/range", key(b"w"), one)[0] for one in (token, "wrong.1", None)]
    assert statuses == [403, 401, 400], statuses


def test_a_hashed_password_is_refused(cluster):
    """a password that the client has hashed is refused"""
    node = cluster.nodes[2]
    token = post(node, "auth/authenticate", {"name": "root", "password": "root-secret"})[1]["token"]
    status, body = post(node, "auth/user/add", {"name": "hashed", "hashedPassword": "aGFzaA=="}, token)
    assert status == 400 and "hashedPassword is not accepted" in body["message"], body


@pytest.mark.full
def test_a_watch_outlives_its_token(clusters, folder):
    cluster = clusters.serving(nodes=1, flags=["--auth-token-ttl", str(TOKEN_SECONDS)])
    ctl, log = Etcdctl(cluster.nodes), folder / "outliving"
    with check("an etcdctl watch outlives its token, also across a restart"):
        ctl.ok("user add root:root-secret")
        ctl.ok("auth enable")
        watch = ctl.start(f"{ROOT} watch k --rev 1", log)
        ctl.ok(f"{ROOT} put k before")
        wait_printed(log, "before")
        url = f"{cluster.nodes[0].client}/v3"
        token = json.loads(http("POST", f"{url}/auth/authenticate", {"name": "root", "password": "root-secret"})[1])["token"]
        time.sleep(TOKEN_SECONDS + 2)  # any use of a token would renew it
        assert http("POST", f"{url}/kv/range", {"key": "aw=="}, token)[0] == 401
        ctl.ok(f"{ROOT} put k expired")
        wait_printed(log, "expired")
        # etcdctl gives up if it reconnects while the member has no leader.
        watch.send_signal(signal.SIGSTOP)
        cluster.stop()
        cluster.start()
        cluster.wait_serving()
        watch.send_signal(signal.SIGCONT)
        ctl.ok(f"{ROOT} put k restarted")
        wait_printed(log, "restarted")
        processes.end(watch)
        assert re.findall(r"PUT\nk\n(\w+)", log.read_text()) == ["before", "expired", "restarted"]


@pytest.mark.full
def test_etcdctl_is_the_user_of_its_certificate(clusters):
    cluster = clusters.serving(nodes=1, secure=True)
    authority = Authority(cluster.certificates)

    def signed(name):
        certificate, key = authority.issue(name)
        return Etcdctl(cluster.nodes, "--cacert", authority.certificate, "--cert", certificate, "--key", key)

    with check("etcdctl is the user in its certificate's common name, unless it logs in"):
        root, ann = signed("root"), signed("ann")
        for line in ("user add root:root-secret", "auth enable", "user add ann --no-password", "role add r",
                     "role grant-permission r read k", "user grant-role ann r", "put k v"):
            root.ok(line)
        assert ann.ok("get k") == "k\nv\n"
        assert DENIED in ann.fails("put k w") and DENIED in signed("stranger").fails("get k")
        ann.ok(f"{ROOT} put k w")


@pytest.mark.full
@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_python_etcd3_logs_in(clusters, monkeypatch):
    """grpcio sends this library's token over TLS only."""
    # python3-etcd3's generated messages are older than the protobuf library.
    monkeypatch.setenv("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
    etcd3 = pytest.importorskip("etcd3", reason="install python3-etcd3")
    cluster = clusters.serving(nodes=1, secure=True)
    for line in ("user add root:root-secret", "user add app:app-secret", "role add r", "user grant-role app r",
                 "role grant-permission r read k", "role grant-permission r readwrite app/ --prefix", "auth enable"):
        cluster.etcdctl(*line.split())
    with check("python3-etcd3 with a user"):
        tls = cluster.certificates
        options = {"host": HOST, "port": cluster.nodes[0].client_port, "timeout": 30, "user": "app",
                   "ca_cert": tls / "ca.pem", "cert_cert": tls / "client.pem", "cert_key": tls / "client-key.pem",
                   "grpc_options": [("grpc.enable_http_proxy", 0)]}
        assert "authentication failed" in failure(etcd3.client, password="wrong", **options)[1]
        client = etcd3.client(password="app-secret", **options)
        events, cancel = client.watch("app/k")
        lease = client.lease(60)
        client.put("app/k", "v", lease=lease)
        assert client.get("app/k")[0] == b"v" and next(events).value == b"v"
        cancel()
        assert lease.refresh()[0].TTL == 60
        assert failure(client.put, "k", "v") == ("PERMISSION_DENIED", DENIED)
    # The library's watch thread reconnects without a pause until the channel is closed, and then ends with an exception.
    thread = client.watcher._callback_thread
    client.close()
    assert not processes.join_all([thread], 30)
