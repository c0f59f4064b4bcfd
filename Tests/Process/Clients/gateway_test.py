"""The JSON gateway beside etcd's: the same requests over HTTP/1.1, the same answers.

Identities, terms and sizes are masked; what an error says in words of the JSON decoder is not
compared, its code and HTTP status are.
"""

import base64
import http.client
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from Clients.support import new_etcd, resident_bytes
from Harness.checks import check
from lib import processes
from lib.cluster import HOST

MASKED = {"cluster_id", "member_id", "raft_term", "ID", "leader", "raftIndex", "raftTerm",
          "raftAppliedIndex", "dbSize", "dbSizeInUse", "version", "hash", "peerURLs", "clientURLs"}


def b64(text):
    return base64.b64encode(text.encode()).decode()


# (path, request, whether the error's words are etcd's)
REQUESTS = [
    ("/v3/kv/put", {"key": b64("a"), "value": b64("1")}),
    ("/v3/kv/put", {"key": b64("a"), "value": b64("2"), "prev_kv": True}),
    ("/v3/kv/put", {"key": b64("b"), "value": b64("ü")}),
    ("/v3/kv/range", {"key": b64("a")}),
    ("/v3/kv/range", {"key": b64("a"), "range_end": b64("z"), "limit": "1"}),
    ("/v3/kv/range", {"key": b64("a"), "range_end": b64("z"), "sort_order": "DESCEND"}),
    ("/v3/kv/range", {"key": b64("a"), "revision": 2}),
    ("/v3/kv/range", {"key": b64("a"), "revision": 99}),
    ("/v3/kv/range", {"key": b64("absent")}),
    ("/v3/kv/range", {}),
    ("/v3beta/kv/range", {"key": b64("a"), "keys_only": True}),
    ("/v3/kv/range", {"key": b64("a"), "unheard": {"of": [1, "x"]}}),
    ("/v3/kv/txn", {
        "compare": [{"key": b64("a"), "result": "EQUAL", "target": "VERSION", "version": "2"}],
        "success": [{"request_put": {"key": b64("a"), "value": b64("3")}},
                    {"request_range": {"key": b64("a")}}],
        "failure": [{"request_delete_range": {"key": b64("a")}}]}),
    ("/v3/kv/txn", {"success": [{"request_put": {"key": b64("x")}}] * 2}),
    ("/v3/kv/deleterange", {"key": b64("b"), "prev_kv": True}),
    ("/v3/kv/compaction", {"revision": 3}),
    ("/v3/kv/range", {"key": b64("a"), "revision": 1}),
    ("/v3/lease/grant", {"ID": "77", "TTL": "600"}),
    ("/v3/lease/grant", {"ID": "77", "TTL": "600"}),
    ("/v3/kv/put", {"key": b64("leased"), "lease": "77"}),
    ("/v3/lease/keepalive", {"ID": "77"}),
    ("/v3/kv/lease/timetolive", {"ID": "77", "keys": True}),
    ("/v3/lease/leases", {}),
    ("/v3/kv/lease/revoke", {"ID": 77}),
    ("/v3/lease/revoke", {"ID": 77}),
    ("/v3/lease/grant", {"ID": "88", "TTL": "600"}),
    ("/v3/lock/lock", {"name": b64("lock"), "lease": "88"}),
    ("/v3/lock/lock", {"name": b64("lock"), "lease": "88"}),
    ("/v3/kv/range", {"key": b64("lock/"), "range_end": b64("lock0")}),
    ("/v3/lock/unlock", {"key": b64("lock/58")}),
    ("/v3/election/leader", {"name": b64("election")}),
    ("/v3/election/campaign", {"name": b64("election"), "lease": "88", "value": b64("me")}),
    ("/v3/election/campaign", {"name": b64("election"), "lease": "88", "value": b64("I")}),
    ("/v3/election/leader", {"name": b64("election")}),
    ("/v3/election/proclaim", {"leader": {"name": b64("election"), "key": b64("election/58"),
                                          "rev": "1", "lease": "88"}, "value": b64("no")}),
    ("/v3/election/resign", {"leader": {"name": b64("election"), "key": b64("election/58"),
                                        "rev": "1", "lease": "88"}}),
    ("/v3/lease/revoke", {"ID": "88"}),
    ("/v3/election/leader", {"name": b64("election")}),
    ("/v3/auth/authenticate", {"name": "root", "password": "secret"}),
    ("/v3/cluster/member/list", {}),
    ("/v3/maintenance/status", {}),
]
CHANGES = [
    ("/v3/kv/put", {"key": b64("a"), "value": b64("4")}),
    ("/v3/kv/txn", {"success": [{"request_put": {"key": b64("a")}}]}),
    ("/v3/kv/txn", {"success": [{"request_delete_range": {"key": b64("none")}}]}),
    ("/v3/kv/txn", {"success": [{"request_range": {"key": b64("a")}}]}),
    ("/v3/kv/range", {"key": b64("a")}),
    ("/v3/kv/deleterange", {"key": b64("none")}),
    ("/v3/lease/grant", {"ID": "99", "TTL": "600"}),
    ("/v3/lease/revoke", {"ID": "99"}),
    ("/v3/maintenance/status", {}),
]
# What each alarm stops, and that it ends.
for alarm in ("NOSPACE", "CORRUPT"):
    wanted = {"memberID": "77", "alarm": alarm}
    REQUESTS += [
        ("/v3/maintenance/alarm", {"action": "DEACTIVATE", **wanted}),
        ("/v3/maintenance/alarm", {"action": "ACTIVATE", **wanted}),
        ("/v3/maintenance/alarm", {"action": "ACTIVATE", **wanted}),
        ("/v3/maintenance/alarm", {}),
        ("/v3/maintenance/alarm", {"alarm": "NOSPACE"}),
        *CHANGES,
        ("/v3/maintenance/alarm", {"action": "DEACTIVATE", **wanted}),
        ("/v3/maintenance/alarm", {"action": "GET"}),
        *CHANGES,
    ]
# Only code and status are compared.
BROKEN = [
    ("/v3/kv/range", "{"),
    ("/v3/kv/range", '{"key": "no base64!"}'),
    ("/v3/kv/range", '{"key": "YQ==", "sort_order": "SIDEWAYS"}'),
    ("/v3/kv/unheard", "{}"),
]


def post(cluster, path, body):
    connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
    connection.request("POST", path, body, {"content-type": "application/json"})
    response = connection.getresponse()
    text = response.read().decode()
    connection.close()
    return response.status, text


def masked(value):
    if isinstance(value, dict):
        return {k: "masked" if k in MASKED and v else masked(v) for k, v in value.items()}
    return [masked(v) for v in value] if isinstance(value, list) else value


def outcome(cluster, path, request):
    status, text = post(cluster, path, json.dumps(request))
    return status, masked(json.loads(text))


@pytest.fixture(scope="module")
def cluster(single):
    return single


def test_answers_equal_those_of_etcd(clusters):
    theirs = new_etcd(clusters, nodes=1).serve()
    ours = clusters.serving(nodes=1)
    for path, request in REQUESTS:
        with check(f"{path} {json.dumps(request)[:90]}"):
            expected, found = (outcome(c, path, request) for c in (theirs, ours))
            assert expected == found, f"etcd: {expected}\nours: {found}"
    for path, body in BROKEN:
        with check(f"{path} {body}"):
            expected, found = (post(c, path, body) for c in (theirs, ours))
            assert expected[0] == found[0], f"etcd: {expected}\nours: {found}"


def test_header_selects_the_keyspace(cluster):
    """Another keyspace by header, and a name that is none."""
    for name, status in (("fhir", 200), ("nowhere", 400), ("\u00fc", 400)):
        connection = http.client.HTTPConnection(
            HOST, cluster.nodes[0].client_port, timeout=20)
        connection.request("POST", "/v3/kv/range", json.dumps({"key": b64("a")}),
                           {"Grpc-Metadata-Spine-Keyspace": name.encode()})
        response = connection.getresponse()
        assert response.status == status, (name, response.status, response.read())
        connection.close()


def test_watch_streams_and_ends(cluster):
    """Events come as they happen, a line each, on a response that does not end."""
    with check("/v3/watch tells events while the response is open"):
        connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
        connection.request("POST", "/v3/watch", json.dumps(
            {"create_request": {"key": b64("watched")}}))
        response = connection.getresponse()
        created = json.loads(response.readline())
        assert created["result"]["created"] is True, created
        for value in ("1", "2"):
            assert post(cluster, "/v3/kv/put", json.dumps(
                {"key": b64("watched"), "value": b64(value)}))[0] == 200
            event = json.loads(response.readline())["result"]["events"][0]
            assert event["kv"]["value"] == b64(value), event
        connection.close()
    with check("a watch whose client has gone is ended"):
        def watchers():
            connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
            connection.close()
            return float(text.split("\netcd_debugging_mvcc_watcher_total ")[1].split()[0])
        processes.wait_until("end", lambda: watchers() == 0, 20)


@pytest.mark.full
def test_unread_answers_take_bounded_memory(cluster):
    """A client that asks and asks and reads nothing holds one answer, not all of them."""
    with check("answers that nobody reads take bounded memory"):
        assert post(cluster, "/v3/kv/put", json.dumps(
            {"key": b64("large"), "value": b64("x" * (1 << 20))}))[0] == 200
        before = resident_bytes(cluster.nodes[0]) / (1 << 20)
        body = json.dumps({"key": b64("large")})
        request = (f"POST /v3/kv/range HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(body)}"
                   f"\r\n\r\n{body}").encode()
        with socket.create_connection((HOST, cluster.nodes[0].client_port), 20) as greedy:
            greedy.sendall(request * 600)
            highest = before
            for _ in range(50):
                highest = max(highest, resident_bytes(cluster.nodes[0]) / (1 << 20))
                time.sleep(0.1)
        assert highest < before + 200, f"{before:.0f} MiB before, {highest:.0f} MiB at most"


@pytest.fixture
def call(cluster):
    def call(path, request):
        status, text = post(cluster, path, json.dumps(request))
        assert status == 200, text
        return json.loads(text)

    return call


def test_lock_needs_an_existing_lease(cluster):
    """A lock with a lease that does not exist is refused with etcd's words."""
    status, text = post(cluster, "/v3/lock/lock", json.dumps({"name": b64("l"), "lease": "9"}))
    assert status == 404 and "requested lease not found" in text, text


def test_lock_excludes(call):
    """Six workers under a lock lose no increment."""
    def count_up(times):
        for _ in range(times):
            key = call("/v3/lock/lock", {"name": b64("counter")})["key"]
            found = call("/v3/kv/range", {"key": b64("count")}).get("kvs")
            value = int(base64.b64decode(found[0]["value"])) if found else 0
            call("/v3/kv/put", {"key": b64("count"), "value": b64(str(value + 1))})
            call("/v3/lock/unlock", {"key": key})

    with ThreadPoolExecutor(6) as pool:
        for done in [pool.submit(count_up, 8) for _ in range(6)]:
            done.result()
    value = call("/v3/kv/range", {"key": b64("count")})["kvs"][0]["value"]
    assert base64.b64decode(value) == b"48", value


def test_lock_queue_drops_a_closed_connection(cluster, call):
    """Who goes while it waits gives up its place, and a lease's end the lock."""
    call("/v3/lease/grant", {"ID": "7", "TTL": "600"})
    call("/v3/lock/lock", {"name": b64("held"), "lease": "7"})
    waiting = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
    waiting.request("POST", "/v3/lock/lock", json.dumps({"name": b64("held")}))
    line = {"key": b64("held/"), "range_end": b64("held0"), "count_only": True}
    processes.wait_until("join", lambda: call("/v3/kv/range", line)["count"] == "2", 10)
    waiting.close()
    processes.wait_until("leave", lambda: call("/v3/kv/range", line)["count"] == "1", 10)
    with ThreadPoolExecutor(1) as pool:
        next_one = pool.submit(call, "/v3/lock/lock", {"name": b64("held")})
        processes.wait_until("join", lambda: call("/v3/kv/range", line)["count"] == "2", 10)
        assert not next_one.done()
        call("/v3/lease/revoke", {"ID": "7"})
        assert next_one.result(20)["key"]


@pytest.mark.full
def test_waiting_for_a_lock_does_not_keep_the_lease(cluster, call):
    """A lease that its client lets go ends, though the client waits for a lock."""
    call("/v3/lease/grant", {"ID": "21", "TTL": "600"})
    call("/v3/lease/grant", {"ID": "22", "TTL": "10"})
    held = call("/v3/lock/lock", {"name": b64("awaited"), "lease": "21"})["key"]
    waiting = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
    waiting.request("POST", "/v3/lock/lock",
                    json.dumps({"name": b64("awaited"), "lease": "22"}))
    line = {"key": b64("awaited/"), "range_end": b64("awaited0"), "count_only": True}

    def joined():
        call("/v3/lease/keepalive", {"ID": "22"})
        return call("/v3/kv/range", line)["count"] == "2"
    processes.wait_until("join", joined, 20)
    processes.wait_until("leave", lambda: call("/v3/kv/range", line)["count"] == "1", 60)
    call("/v3/lock/unlock", {"key": held})
    response = waiting.getresponse()
    text = response.read().decode()
    assert response.status == 500 and "session is expired" in text, (response.status, text)
    waiting.close()


def test_election_is_observed(cluster, call):
    """/v3/election/observe tells who leads, and what it proclaims."""
    connection = http.client.HTTPConnection(HOST, cluster.nodes[0].client_port, timeout=20)
    connection.request("POST", "/v3/election/observe", json.dumps({"name": b64("seen")}))
    own = call("/v3/election/campaign", {"name": b64("seen"), "value": b64("a")})["leader"]
    # Begins with the first leader, as etcd's does.
    response = connection.getresponse()
    assert json.loads(response.readline())["result"]["kv"]["value"] == b64("a")
    call("/v3/election/proclaim", {"leader": own, "value": b64("b")})
    assert json.loads(response.readline())["result"]["kv"]["value"] == b64("b")
    call("/v3/election/resign", {"leader": own})
    call("/v3/election/campaign", {"name": b64("seen"), "value": b64("c")})
    assert json.loads(response.readline())["result"]["kv"]["value"] == b64("c")
    connection.close()
