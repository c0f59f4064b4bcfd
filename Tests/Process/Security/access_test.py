"""Access control on three members: tokens, revocation, leases, limits, certificates and secrets."""

import queue
import signal
import subprocess
import time

import grpc
import pytest
from Harness.calls import failure, http
from Harness.checks import check
from Harness.cluster import log
from lib import auth, etcd, processes, records
from lib.backups import endpoints
from lib.cluster import http_get, signal_node

DENIED = ("PERMISSION_DENIED", "etcdserver: permission denied")
INVALID = ("UNAUTHENTICATED", "etcdserver: invalid auth token")
ANONYMOUS = ("INVALID_ARGUMENT", "etcdserver: user name is empty")


class Watch:
    def __init__(self, client):
        self.requests = queue.SimpleQueue()
        self.call = client.stream("Watch", iter(self.requests.get, None), 120)

    def create(self, prefix):
        self.requests.put({"create_request": {"key": prefix, "range_end": etcd.prefix_end(prefix)}})
        return next(self.call)

    def close(self):
        self.call.cancel()
        self.requests.put(None)


def first_read(node):
    """The status of an anonymous read, once the member gives a definite one."""
    try:
        status = http("POST", f"{node.client}/v3/kv/range", {"key": "YQ=="})[0]
    except OSError:
        return None
    return status != 503 and status


def add_users(cluster):
    """Enables authentication. The roles a and b may read and write their prefixes."""
    users = auth.Users(cluster, cluster.binaries)
    users.add_role("a", auth.READWRITE, b"a/")
    users.add_role("b", auth.READWRITE, b"b/")
    users.add("service", "a", "b")
    users.add("other", "b")
    root = users.client("root")
    root.put(b"a/k", b"w")
    root.put(b"b/public", b"")
    return users


def assert_no_secrets(users, *more):
    nodes = users.cluster.nodes
    text = "".join(map(log, nodes)) + http_get(f"{nodes[0].client}/metrics", 10).decode()
    assert not [secret for secret in (*users.passwords.values(), *more) if secret in text]


@pytest.fixture(scope="module")
def shared_users(cluster):
    return add_users(cluster)


@pytest.fixture
def users(cluster, shared_users):
    yield shared_users
    cluster.serve()
    assert_no_secrets(shared_users)


@pytest.fixture
def members(cluster, users):
    """A connection to each member, with one token of the user `service`."""
    token = users.token("service")
    return [auth.connect(node.endpoint, token) for node in cluster.nodes]


def test_enabling_authentication_closes_an_open_cluster(clusters, binaries):
    cluster = clusters.serving()
    anonymous = auth.connect(cluster.nodes[1].endpoint, None)
    with check("an open cluster warns in its log and in spinectl status"):
        assert "authentication is off" in cluster.run("status", code=0).stderr
        processes.wait_until("the warning", lambda: "authentication is off" in cluster.nodes[1].log_tail(200), 30)
    with check("enabling authentication ends anonymous streams, and reaches a member that was down"):
        anonymous.put(b"a/before", b"1")
        watch = Watch(anonymous)
        watch.create(b"a/")
        spy = auth.connect(cluster.nodes[1].endpoint, None, "system")
        spy_watch, spy_feed = Watch(spy), spy.feed(key=b"auth/policy", timeout=120)
        spy_watch.create(b"auth/")
        next(spy_feed)
        cluster.stop([cluster.nodes[2]])
        users = auth.Users(cluster, binaries)
        assert failure(anonymous.get, b"a/before") == ANONYMOUS
        assert "no longer valid" in failure(next, watch.call)[1]
        # The policy's third byte says that authentication is on, and the token key follows it.
        assert "no longer valid" in failure(next, spy_watch.call)[1]
        seen = []
        failure(lambda: seen.extend(change["record"]["value"][2] for message in spy_feed for change in message["changes"]))
        assert not any(seen), seen
        cluster.start()
        assert processes.wait_until("a response", lambda: first_read(cluster.nodes[2]), 60, pause=0.005) == 400
        cluster.wait_serving()
        assert "authentication is off" not in users.ctl("root").ok("status", *endpoints(cluster)).stderr
        assert_no_secrets(users)


def test_a_token_is_valid_at_every_member(cluster, users, members):
    """a token is valid at every member, and each version names its writer"""
    for member in members:
        member.put(b"a/versions", b"v", timeout=30)
    users.client("root").put(b"a/versions", b"w")
    history = users.ctl("service").ok("history", *endpoints(cluster), "a/versions", "-o", "json").stdout
    assert history.count('"actor":"service"') == 3 and history.count('"actor":"root"') == 1, history


def test_no_request_reaches_past_its_keys(users, members):
    """no request reaches past its keys"""
    one = members[1]
    assert failure(one.get, b"a/", range_end=b"c") == DENIED
    assert failure(one.txn, [{"key": b"c", "target": etcd.VALUE, "value": b"x"}]) == DENIED
    assert failure(one.txn, failure=[{"request_txn": {"success": [{"request_put": {"key": b"c"}}]}}]) == DENIED
    assert failure(users.client("service", keyspace="fhir").get, b"a/k") == DENIED
    pipeline = one.pipeline()
    pipeline.send({1: {"get": {"key": b"a/k"}}, 2: {"get": {"key": b"c"}}, 3: {"write": {"writes": [records.put(b"c", b"")]}}})
    results = pipeline.results(3)
    assert results[1]["get"]["record"]["value"] == b"w" and [results[n]["error"]["code"] for n in (2, 3)] == [7, 7], results
    pipeline.end()


def test_a_lease_is_protected_by_its_keys(users, members):
    """a lease's keys protect it"""
    lease = members[0].call("LeaseGrant", {"TTL": 600})["ID"]
    members[0].put(b"a/leased", b"", lease=lease)
    other = users.client("other", 2)
    assert failure(other.call, "LeaseRevoke", {"ID": lease}) == DENIED
    assert failure(other.call, "LeaseTimeToLive", {"ID": lease, "keys": 1}) == DENIED
    assert failure(other.put, b"b/leased", b"", lease=lease) == DENIED
    members[1].call("LeaseRevoke", {"ID": lease})


def test_root_cannot_read_the_secrets_of_keyspace_system(users):
    """not even root reads the secrets of keyspace system"""
    system = users.client("root", keyspace="system")
    assert system.get(b"member/", range_end=b"member0")["count"] == 3
    assert failure(system.get, b"auth/policy")[0] == failure(system.records, "History", {"key": b"auth/policy"})[0] == DENIED[0]
    assert failure(next, system.feed())[0] == DENIED[0] and Watch(system).create(b"au")["canceled"]
    snapshot = system.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", metadata=system.metadata, timeout=60)
    assert failure(next, snapshot)[0] == DENIED[0]


def test_a_revocation_reaches_every_member_and_stream(cluster, users):
    users.add("leaver", "a", "b")
    root, token = users.client("root"), users.token("leaver")
    members = [auth.connect(node.endpoint, token) for node in cluster.nodes]
    with check("revoking a role ends the watchers and feeds that relied on it, and only those"):
        watch = Watch(members[2])
        lost, kept = watch.create(b"a/")["watch_id"], watch.create(b"b/")["watch_id"]
        refused = watch.create(b"c/")
        assert refused["created"] and refused["canceled"] and b"permission denied" in refused["cancel_reason"], refused
        feeds = [members[1].feed(key=prefix, range_end=etcd.prefix_end(prefix), timeout=120) for prefix in (b"a/", b"b/")]
        assert not next(feeds[0])["changes"] and not next(feeds[1])["changes"]
        root.call("UserRevokeRole", {"name": b"leaver", "role": b"a"}, 30)
        assert [failure(member.get, b"a/k", serializable=1, timeout=30) for member in members] == [DENIED] * 3
        root.put(b"a/secret", b"")
        root.put(b"b/public", b"")
        ended, event = next(watch.call), next(watch.call)
        assert (ended["watch_id"], ended["canceled"]) == (lost, 1) and b"permission denied" in ended["cancel_reason"], ended
        assert (event["watch_id"], event["events"][0]["kv"]["key"]) == (kept, b"b/public"), event
        assert failure(lambda: [change for message in feeds[0] for change in message["changes"]]) == DENIED
        assert next(message for message in feeds[1] if message["changes"])["changes"][0]["key"] == b"b/public"
    with check("a member that missed a revocation does not serve under the old policy"):
        assert members[2].get(b"b/public", serializable=1, timeout=30)["count"] == 1
        processes.suspend(cluster.nodes[2].pid)
        try:
            processes.wait_until("a leader", lambda: etcd_succeeds(root.get, b"a/k"), 60)
            root.call("UserChangePassword", {"name": b"leaver", "password": b"changed-secret"}, 30)
            waiting = members[2].begin("Range", {"key": b"b/public", "serializable": 1}, 60)
        finally:
            signal_node(cluster.nodes[2], signal.SIGCONT)
        assert failure(waiting.result) in (INVALID, ("UNAVAILABLE", "etcdserver: no leader"))
        users.passwords["leaver"] = "changed-secret"
        assert "no longer valid" in failure(next, watch.call)[1]
        cluster.wait_serving()


def etcd_succeeds(call, *arguments):
    try:
        call(*arguments)
    except grpc.RpcError:
        return False
    return True


@pytest.mark.full
def test_limits_and_failed_logins_throttle_one_user(clusters):
    cluster = clusters.serving()
    users = add_users(cluster)
    ctl, limited, free = users.ctl("root"), users.client("service"), users.client("other")
    with check("a user at their limit is throttled, and another is not"):
        ctl.ok("auth", "limit", *endpoints(cluster), "service", "--rate", 5, "--watches", 2)
        began = time.monotonic()
        calls = [(client.begin("Range", {"key": b"b/public"}, 60)) for _ in range(100) for client in (limited, free)]
        codes = [call.code().name for call in calls]
        assert set(codes[1::2]) == {"OK"} and set(codes[::2]) == {"OK", "RESOURCE_EXHAUSTED"}, codes
        assert codes[::2].count("OK") <= 5 + 5 * (time.monotonic() - began)
        token = users.token("service")
        assert 429 in {http("POST", f"{cluster.nodes[0].client}/v3/kv/range", {"key": "Yi8="}, token)[0] for _ in range(100)}
    with check("watchers count until they end"):
        ctl.ok("auth", "limit", *endpoints(cluster), "service", "--watches", 2)
        watch, feed = Watch(limited), limited.feed(key=b"b/x", timeout=120)
        next(feed)
        assert not watch.create(b"b/")["canceled"] and b"limit of 2 watches" in watch.create(b"b/")["cancel_reason"]
        feed.cancel()
        processes.wait_until("a free watch", lambda: not watch.create(b"b/")["canceled"], 30)
        watch.close()
    with check("bytes in flight are limited"):
        ctl.ok("auth", "limit", *endpoints(cluster), "service", "--bytes", 1500)
        pipeline = limited.pipeline()
        pipeline.send({n: {"write": {"writes": [records.put(b"b/%d" % n, b"v" * 1000)]}} for n in range(3)})
        assert [bool(result["write"]) for _, result in sorted(pipeline.results(3).items())] == [True, False, False]
        pipeline.end()
        limited.put(b"b/large", b"v" * 5000)
    with check("failed logins are throttled, without locking out another user"):
        client = auth.connect(cluster.nodes[1].endpoint, None)
        users.token("root", 1)
        calls = [client.begin("Authenticate", {"name": b"other", "password": b"guess-%d" % n}, 120) for n in range(40)]
        codes = [call.code().name for call in calls]
        assert set(codes) == {"INVALID_ARGUMENT", "RESOURCE_EXHAUSTED"} and codes.count("INVALID_ARGUMENT") < 20, codes
        assert users.token("root", 1)
    with check("no password or token is in a log or a metric"):
        text = http_get(f"{cluster.nodes[0].client}/metrics", 10).decode()
        assert 'spine_auth_denials_total{reason="throttled"}' in text
        assert 'spine_auth_denials_total{reason="throttled"} 0\n' not in text
        assert_no_secrets(users, "guess-", token)


def test_a_credentials_file_is_read_as_utf8(spinectl, folder, cluster, users):
    """a credentials file may have a mark and CRLF, and another encoding is named"""
    line = f"root:{users.passwords['root']}"
    for number, content in enumerate((line.encode(), f"{line} \r\n\r\n".encode("utf-8-sig"))):
        (folder / f"login-{number}").write_bytes(content)
        assert "w" in spinectl.ok("--credentials", folder / f"login-{number}", "get", *endpoints(cluster), "a/k").stdout
    piped = spinectl.ok("get", *endpoints(cluster), "--credentials", "/dev/stdin", "a/k", stdin=line)
    assert "w" in piped.stdout, piped.stderr
    for encoding, cause in (("utf-16", "as UTF-16"), ("utf-16-le", "as UTF-16"), ("cp1252", "such as Windows-1252")):
        (folder / "login").write_bytes(f"{line}£".encode(encoding))
        done = spinectl.run("get", *endpoints(cluster), "--credentials", folder / "login", "a/k")
        assert done.returncode != 0 and f"{folder / 'login'} is not UTF-8" in done.stderr and cause in done.stderr, done


def test_bad_credentials_are_never_printed(spinectl, folder, cluster, users):
    """bad credentials are named, and never printed"""
    password = users.passwords["root"]
    line = f"root:{password}"
    for content, cause in ((password, "user:password"), (f"{line}\n{line}\n", "one line"), (f"{line}x", "authentication failed")):
        (folder / "login").write_text(content)
        text = spinectl.fails("get", *endpoints(cluster), "--credentials", folder / "login", "a/k")
        assert cause in text and password not in text, text
    root = users.ctl("root")
    (folder / "login-0").write_text(line)
    assert "only the password" in root.fails("user", "passwd", *endpoints(cluster), "root", "--password-file", folder / "login-0")
    assert "user passwd" in root.fails("user", "unlock", *endpoints(cluster), "other")
    typed = spinectl.fails("get", *endpoints(cluster), "--credentials", "root:s3cret", "a/k", saying="names no file")
    assert "s3cret" not in typed
    assert "--credentials" in spinectl.fails("put", *endpoints(cluster), "a/k", "v")
    assert "--credentials" in spinectl.fails("status", *endpoints(cluster))


def test_an_operator_logs_in_just_after_the_quorum_is_lost(cluster, users):
    """an operator logs in while the member still names the leader that it has lost"""
    other = users.client("root")
    for node in cluster.nodes[1:]:
        signal_node(node, signal.SIGSTOP)
    try:
        # This leaves a confirmation of the policy in flight, and the login's own has to follow it.
        failure(other.call, "Authenticate", {"name": b"root", "password": users.passwords["root"].encode()}, 0.2)
        text = users.ctl("root").fails("status", "--endpoints", cluster.nodes[0].endpoint)
    finally:
        for node in cluster.nodes[1:]:
            signal_node(node, signal.SIGCONT)
    assert "no quorum" in text and "unreachable:" not in text, text


@pytest.mark.full
def test_without_a_quorum_only_the_status_is_served(cluster, users):
    """an operator sees the status without a quorum, and nobody reads"""
    reader = users.client("root")
    pipeline, watch = reader.pipeline(), Watch(reader)
    pipeline.send({1: {"get": {"key": b"a/k", "serializable": 1}}})
    assert pipeline.results(1)[1]["get"] and not watch.create(b"a/")["canceled"]
    cluster.stop(cluster.nodes[1:])
    one = ["--endpoints", cluster.nodes[0].endpoint]
    processes.wait_until("no leader", lambda: not reader.status()["leader"], 60)
    text = users.ctl("root").fails("status", *one)
    assert "no leader" in text, text
    assert failure(reader.get, b"a/k", serializable=1, timeout=60) == ("UNAVAILABLE", "etcdserver: no leader")
    pipeline.send({2: {"get": {"key": b"a/k", "serializable": 1}}})
    assert failure(pipeline.results, 1) == failure(next, watch.call) == ("UNAVAILABLE", "etcdserver: no leader")
    assert_no_secrets(users, reader.metadata[0][1])


def test_the_common_name_of_a_certificate_is_a_user(clusters, spinectl):
    """a client certificate's common name is a user"""
    cluster = clusters.new(nodes=1, secure=True)
    node, tls = cluster.nodes[0], cluster.certificates
    spinectl.ok("cert", "create", "--dir", tls, "--member", f"n1={node.peer}", "--client", "client", "--client", "root")
    cluster.serve()
    root, client = cluster.ctl(user="root"), cluster.ctl(user="client")

    def gateway(name):
        words = ["curl", "-s", *cluster.options(user=name)[2:], "--noproxy", "*", f"{node.client}/v3/kv/range", "-d", '{"key": "aw=="}']
        return subprocess.run(words, capture_output=True, text=True, check=True).stdout

    for words in (["user", "add", "root", "--no-password"], ["user", "grant-role", "root", "root"], ["auth", "enable"], ["put", "k", "v"]):
        root.ok(*words)
    assert "permission denied" in client.fails("get", "k") and "permission denied" in gateway("client")
    assert '"message":"etcdserver: permission denied","code":7,"detail":"the client certificate' in gateway("client")
    for words in (["user", "add", "client", "--no-password"], ["role", "add", "r"], ["role", "grant-permission", "r", "read", "k"],
                  ["user", "grant-role", "client", "r"]):
        root.ok(*words)
    assert "v" in client.ok("get", "k").stdout and '"value":"dg=="' in gateway("client")
    assert "permission denied: the user needs write permission on the requested keys in keyspace default" in client.fails("put", "k", "w")
    assert "needs read permission" in client.fails("get", "other") and "needs read permission" in client.fails("watch", "other")
    assert "needs read permission" in client.fails("history", "other")
    assert "needs the role auditor or root" in client.fails("user", "get", "root")
    assert "needs the role root" in client.fails("role", "add", "mine")
