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

from Security import harness
from Security.harness import failure

# isort: split
from lib import processes
from lib.certificates import Authority
from lib.cluster import HOST, LocalCluster

# python3-etcd3's generated messages are older than the protobuf library.
os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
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


def compared(checks, folder, cluster):
    reference = LocalCluster(folder / "etcd", "/usr/bin/etcd", nodes=1, flags=["--bcrypt-cost", "4"])
    reference.start()
    reference.wait_serving()
    with checks.check(f"{len(COMMANDS)} etcdctl commands, at three members in turn, print what they print with etcd"):
        wrong = []
        with ThreadPoolExecutor(1) as worker:
            for index, (status, line, *stdin) in enumerate(COMMANDS):
                pending = worker.submit(Etcdctl(reference.nodes).run, line, *stdin)
                found, expected = Etcdctl([cluster.nodes[index % 3]]).run(line, *stdin), pending.result()
                if found != expected or bool(found[0]) != bool(status):
                    wrong.append(f"{line}\n  etcd: {expected}\n  ours: {found}")
        assert not wrong, "\n".join(wrong)
    reference.kill()


def streams(checks, folder, cluster):
    ctl = Etcdctl(cluster.nodes)
    with checks.check("etcdctl watch delivers permitted keys, and is refused others"):
        watch = ctl.start(f"{ANN} watch app/ --prefix --rev 1", folder / "watch")
        ctl.ok(f"{ANN} put app/watched yes")
        wait_printed(folder / "watch", "PUT\napp/watched\nyes\n")
        processes.end(watch)
        assert DENIED in ctl.fails(f"{ANN} watch w")
    with checks.check("etcdctl lease keep-alive renews a user's lease"):
        lease = ctl.ok(f"{ANN} lease grant 5").split()[1]
        renewing = ctl.start(f"{ANN} lease keep-alive {lease}", folder / "lease")
        wait_printed(folder / "lease", "keepalived with TTL(5)", 2)
        ctl.ok(f"{ANN} put app/leased v --lease {lease}")
        assert "app/leased" in ctl.ok(f"{ANN} lease timetolive {lease} --keys")
        processes.end(renewing)
        assert "user name is empty" in ctl.fails(f"lease revoke {lease}")
    with checks.check("etcdctl elect campaigns and observes within the permitted keys"):
        running = [ctl.start(f"{ANN} elect {words}", folder / name)
                   for name, words in (("campaign", "app/election first"), ("observe", "-l app/election"))]
        wait_printed(folder / "campaign", "\nfirst\n")
        wait_printed(folder / "observe", "\nfirst\n")
        for process in running:
            processes.end(process)
        assert DENIED in ctl.fails(f"{ANN} elect other first")


def administration(checks, folder, cluster):
    ctl, one = Etcdctl(cluster.nodes), Etcdctl(cluster.nodes[1:2])
    with checks.check("etcdctl member list needs a user"):
        assert ctl.ok(f"{ANN} member list").count(", started, ") == 3
        assert "user name is empty" in ctl.fails("member list")
    with checks.check("etcdctl endpoint status needs a user"):
        assert len(json.loads(ctl.ok(f"{ANN} endpoint status -w json"))) == 3
        assert "user name is empty" in one.fails("endpoint status")
    with checks.check("etcdctl endpoint health works with a user"):
        assert ctl.ok(f"{ANN} endpoint health").count("is healthy") == 3
    with checks.check("etcdctl snapshot save works for root only"):
        assert DENIED in one.fails(f"{ANN} snapshot save {folder}/denied.db")
        assert not (folder / "denied.db").exists()
        one.ok(f"{ROOT} snapshot save {folder}/saved.db")
        assert json.loads(one.ok(f"snapshot status {folder}/saved.db -w json"))["totalKey"] > 0


def gateway(checks, cluster):
    node = cluster.nodes[2]

    def post(member, path, body, token=None):
        words = ["curl", "-s", "--noproxy", "*", "-w", "\n%{http_code}", f"{member.client}/v3/{path}", "-d", json.dumps(body)]
        words += ["-H", f"Authorization: {token}"] if token else []
        text, status = subprocess.run(words, capture_output=True, text=True, timeout=60, check=True).stdout.rsplit("\n", 1)
        return int(status), json.loads(text)

    def key(name):
        return {"key": base64.b64encode(name).decode()}

    with checks.check("curl logs in at the JSON gateway, and another member accepts the token"):
        assert post(node, "auth/authenticate", {"name": "ann", "password": "wrong"})[0] == 400
        token = post(node, "auth/authenticate", {"name": "ann", "password": "ann-secret"})[1]["token"]
        other = cluster.nodes[0]
        assert post(other, "kv/range", key(b"app/k"), token)[1]["kvs"][0]["value"] == "dg=="
        assert post(other, "auth/user/get", {"name": "ann"}, token)[1]["roles"] == ["app"]
        statuses = [post(other, "kv/range", key(b"w"), one)[0] for one in (token, "wrong.1", None)]
        assert statuses == [403, 401, 400], statuses
    with checks.check("a password that the client has hashed is refused"):
        token = post(node, "auth/authenticate", {"name": "root", "password": "root-secret"})[1]["token"]
        status, body = post(node, "auth/user/add", {"name": "hashed", "hashedPassword": "aGFzaA=="}, token)
        assert status == 400 and "hashedPassword is not accepted" in body["message"], body


def expiry(checks, folder, binaries):
    cluster = harness.start(folder / "expiry", binaries, flags=["--auth-token-ttl", str(TOKEN_SECONDS)])
    ctl, log = Etcdctl(cluster.nodes), folder / "outliving"
    with checks.check("an etcdctl watch outlives its token, also across a restart"):
        ctl.ok("user add root:root-secret")
        ctl.ok("auth enable")
        watch = ctl.start(f"{ROOT} watch k --rev 1", log)
        ctl.ok(f"{ROOT} put k before")
        wait_printed(log, "before")
        url = f"{cluster.nodes[0].client}/v3"
        token = json.loads(harness.http("POST", f"{url}/auth/authenticate", {"name": "root", "password": "root-secret"})[1])["token"]
        time.sleep(TOKEN_SECONDS + 2)  # any use of a token would renew it
        assert harness.http("POST", f"{url}/kv/range", {"key": "aw=="}, token)[0] == 401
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
    cluster.kill()


def certificates(checks, folder, binaries):
    cluster = harness.start(folder / "tls", binaries, secure=True)
    authority = Authority(cluster.certificates)

    def signed(name):
        certificate, key = authority.issue(name)
        return Etcdctl(cluster.nodes, "--cacert", authority.certificate, "--cert", certificate, "--key", key)

    with checks.check("etcdctl is the user in its certificate's common name, unless it logs in"):
        root, ann = signed("root"), signed("ann")
        for line in ("user add root:root-secret", "auth enable", "user add ann --no-password", "role add r",
                     "role grant-permission r read k", "user grant-role ann r", "put k v"):
            root.ok(line)
        assert ann.ok("get k") == "k\nv\n"
        assert DENIED in ann.fails("put k w") and DENIED in signed("stranger").fails("get k")
        ann.ok(f"{ROOT} put k w")
        for line in ("user add app:app-secret", "role grant-permission r readwrite app/ --prefix", "user grant-role app r"):
            root.ok(line)
    python_etcd3(checks, cluster)
    cluster.kill()


def python_etcd3(checks, cluster):
    """grpcio sends this library's token over TLS only."""
    try:
        import etcd3
    except ImportError:
        checks.skip("python3-etcd3 with a user", "the package is not installed")
        return
    with checks.check("python3-etcd3 with a user"):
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
        # The client stays open: after close(), its watch thread would print a traceback.


def run(checks, folder, binaries):
    cluster = harness.start(folder / "cluster", binaries, 3)
    compared(checks, folder, cluster)
    streams(checks, folder, cluster)
    administration(checks, folder, cluster)
    gateway(checks, cluster)
    cluster.kill()
    expiry(checks, folder, binaries)
    certificates(checks, folder, binaries)


if __name__ == "__main__":
    harness.main("etcd's clients with authentication", run)
