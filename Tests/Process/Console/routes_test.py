"""The console's routes without a browser: assets, origins, authentication, limits, audit, and that nothing can be written."""

import json
import re
import subprocess

import pytest
from Console.harness import patient, request, write
from Harness import ROOT
from Harness.calls import eventually
from Harness.checks import check
from lib import auth, processes
from lib.backups import endpoints
from Security.access_test import Watch

API = "/console/api/"
# From the client port.
METRICS_OFFSET = 10
FHIR_READS = ["fhir/Patient?family=ada", "fhir/Patient/p", "fhir/Patient/p/_history", "fhir/Patient/p/Observation", "fhir/_history"]
BROWSER = {"user-agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0 Safari/537.36"}
USERS = {"nobody", "clinician", "operator", "auditor", "root"}
MONITORS = {"operator", "auditor", "root"}
ALLOWED = {"cluster": USERS, "findings": USERS, "traffic": USERS, "keyspaces": USERS, "backups": MONITORS, "capacity": MONITORS,
           "shards/people": {"operator", "root"}, "fhir/metadata": USERS,
           **{route: {"clinician", "root"} for route in FHIR_READS}}
WHITELIST = ["--host-whitelist", "balancer.example", "--request-memory-bytes", 64 << 20, "--fhir-validation", "off"]


def with_records(clusters, flags=()):
    cluster = clusters.new(nodes=1)
    node = cluster.nodes[0]
    cluster.flags = ["--console-hosts", "spine.example", *flags,
                     "--listen-metrics-urls", f"http://127.0.0.1:{node.client_port + METRICS_OFFSET}"]
    cluster.serve()
    write(node, "Patient/p", patient("p", "Ada"))
    write(node, "Binary/page", {"resourceType": "Binary", "id": "page", "contentType": "text/html", "data": "PGI+",
                                "securityContext": {"reference": "Patient/p"}})
    return cluster


@pytest.fixture(scope="module")
def node(module_clusters):
    """Authentication is off."""
    return with_records(module_clusters).nodes[0]


@pytest.fixture(scope="module")
def users(module_clusters):
    """Of a second cluster, which has authentication and audits FHIR."""
    cluster = with_records(module_clusters, WHITELIST)
    cluster.ok("keyspace", "create", "people", "--sharded", "--replicas", 1)
    users = auth.Users(cluster, cluster.binaries)
    users.add_role("fhir-reader", auth.READ, b"", "fhir")
    for name, roles in (("nobody", []), ("clinician", ["fhir-reader"]), ("operator", ["operator"]), ("auditor", ["auditor"])):
        users.add(name, *roles)
    users.ctl("root").ok("audit", "set", *endpoints(cluster), "all", "--keyspace", "fhir")
    return users


@pytest.fixture(scope="module")
def tokens(users):
    return {name: users.token(name) for name in USERS}


@pytest.fixture
def port(users):
    """The client port of the cluster with authentication."""
    return users.cluster.nodes[0].client_port


def test_every_file_is_served(node):
    """every file of the page is served as it is in the source"""
    port = node.client_port
    files = sorted((ROOT / "Sources/Tools/CConsoleAssets/page").iterdir())
    assert len(files) > 10
    types = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
    for file in files:
        response = request(port, f"/console/{file.name}")
        assert (response.status, response.body) == (200, file.read_bytes()), file.name
        assert response.headers["content-type"].startswith(types[file.suffix]), file.name
    assert request(port, "/console/").body == request(port, "/console/index.html").body


def test_redirect_and_unknown_paths(node):
    """/console redirects, and other paths are not found"""
    port, metrics_port = node.client_port, node.client_port + METRICS_OFFSET
    response = request(port, "/console")
    assert (response.status, response.headers["location"]) == (308, "console/"), response
    for path in ("/console/missing.js", "/console/../metrics", API, API + "missing", "/consoles"):
        assert request(port, path).status == 404, path
    assert request(metrics_port, "/health").status == 200
    assert [request(metrics_port, path).status for path in ("/console/", API + "cluster")] == [404, 404]


def test_security_headers(node):
    """pages, data and errors have the security headers"""
    port = node.client_port
    for path in ("/console/", API + "cluster", API + "fhir/Patient/p", API + "fhir/Patient/missing", "/console/missing"):
        headers = request(port, path).headers
        policy = headers["content-security-policy"]
        assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy, policy
        assert (headers["x-content-type-options"], headers["cache-control"]) == ("nosniff", "no-store"), headers
        assert not any(name.startswith(("access-control-", "set-cookie")) for name in headers), headers


def test_data_is_served_only_under_own_names(node):
    """while authentication is off, data is served only under the member's own names"""
    port = node.client_port
    for host, status in (("rebound.example", 403), ("localhost.rebound.example", 403), ("127.0.0.1.example", 403), ("", 403),
                         ("localhost", 200), ("127.0.0.1", 200), ("[::1]", 200), ("SPINE.example", 200)):
        for route in ("cluster", "fhir/Patient/p"):
            response = request(port, API + route, headers={"host": f"{host}:{port}"})
            assert response.status == status and (status == 200 or b"--console-hosts" in response.body), (host, response)


def test_other_origins_are_refused(node):
    """requests from other origins are refused"""
    port = node.client_port
    for headers, status in (({"sec-fetch-site": "cross-site"}, 403), ({"sec-fetch-site": "same-site"}, 403),
                            ({"origin": "http://other.example"}, 403), ({"origin": "null"}, 403),
                            ({"sec-fetch-site": "same-origin"}, 200), ({"origin": f"http://127.0.0.1:{port}"}, 200)):
        assert request(port, API + "fhir/Patient/p", headers=headers).status == status, headers


def api_statuses(node, host, headers, token=None):
    """Of a FHIR read, a PDS read of an invalid number, a FHIR write and a read through the gateway."""
    headers = {"host": host, "content-type": "application/fhir+json"} | headers
    return [request(node.fhir_port, "/fhir/Patient/p", token, headers=headers).status,
            request(node.fhir_port, "/personal-demographics/FHIR/R4/Patient/1", token, headers=headers).status,
            request(node.fhir_port, "/fhir/Basic/none", token, "DELETE", headers=headers).status,
            request(node.client_port, "/v3/maintenance/status", token, "POST", "{}", headers).status]


def test_browser_gets_the_apis_only_under_own_names(node):
    """while authentication is off, a browser gets the gateway and FHIR only under the member's own names"""
    served, rejected = api_statuses(node, "localhost", {}), [403] * 4
    assert served[0] == served[3] == 200 and 403 not in served, served
    for host, statuses in (("rebound.example:80", rejected), ("spine.example:80", served), ("[::1]:80", served)):
        # A same-origin GET over plain HTTP has only the first.
        for headers in (BROWSER, {"origin": f"http://{host}"}, {"sec-fetch-site": "same-origin"}):
            assert api_statuses(node, host, headers) == statuses, (host, headers)
    assert b"--console-hosts" in request(node.fhir_port, "/fhir/metadata", headers=BROWSER | {"host": "rebound.example"}).body


def test_other_clients_need_a_known_name_too(node):
    served = api_statuses(node, "localhost", {})
    for agent in ("curl/8.5.0", "node", "Mozilla/5.0 (Windows NT 10.0; en-GB) WindowsPowerShell/5.1"):
        for host, statuses in (("spine.default.svc", [403] * 4), ("spine.example", served)):
            assert api_statuses(node, host, {"user-agent": agent, "sec-fetch-mode": "cors"}) == statuses, agent


def test_other_origin_cannot_write(node):
    """a page of another origin cannot write, or call the gateway"""
    served = api_statuses(node, "localhost", {})
    for headers in ({"origin": "http://other.example"}, {"origin": "null"}, {"sec-fetch-site": "cross-site"}):
        assert api_statuses(node, "localhost", headers) == [*served[:2], 403, 403], headers


def test_page_is_held_to_its_share_of_memory(users, tokens):
    """a page of the explorer is held to a sixteenth of --request-memory-bytes"""
    node, token = users.cluster.nodes[0], tokens["root"]
    headers = {"content-type": "application/fhir+json", "prefer": "return=minimal"}
    for _ in range(4):
        body = json.dumps({"resourceType": "Binary", "contentType": "a/b", "data": "A" * 1_400_000})
        assert request(node.fhir_port, "/fhir/Binary", token, "POST", body, headers).status == 201
    page = request(node.client_port, API + "fhir/Binary/_history?_count=4", token).json
    assert len(page["entry"]) < 4 and "next" in [link["relation"] for link in page["link"]], len(page["entry"])


def test_root_can_write_nothing(port, tokens):
    """even root can write nothing and start nothing"""
    token = tokens["root"]

    def revision():
        return next(keyspace["revision"] for keyspace in request(port, API + "cluster", token).json["keyspaces"] if keyspace["name"] == "fhir")

    before = revision()
    for method in ("POST", "PUT", "PATCH", "DELETE", "OPTIONS"):
        for route in ("cluster", "backups", "fhir/", "fhir/Patient", "fhir/Patient/p", "fhir/Patient/p/$expunge"):
            response = request(port, API + route, token, method, json.dumps(patient("p", "Other")), {"content-type": "application/fhir+json"})
            assert (response.status, response.headers["allow"]) == (405, "GET, HEAD"), (method, route, response)
    for path in ("$export", "%24export", "Patient/$export", "Patient/$export/", "$reindex", "Patient/p/$everything"):
        response = request(port, f"{API}fhir/{path}", token, headers={"prefer": "respond-async"})
        assert response.status == 403 and b"Use the FHIR port" in response.body, (path, response)
    assert revision() == before


def test_fhir_responses_are_json_and_strict(port, tokens):
    """FHIR responses are always JSON, and an unknown parameter is an error"""
    token = tokens["root"]
    response = request(port, API + "fhir/Binary/page", token, headers={"accept": "text/html"})
    assert (response.headers["content-type"], response.json["data"]) == ("application/fhir+json", "PGI+"), response
    assert request(port, API + "fhir/Patient/p?_format=xml", token).status == 406
    response = request(port, API + "fhir/Patient?famly=ada", token)
    assert response.status == 400 and b"famly" in response.body, response


def test_every_route_has_a_row(port):
    """every data route has a row, and the assets stay public"""
    source = (ROOT / "Sources/Tools/WebConsole/ConsoleService.swift").read_text()
    assert set(re.findall(r'case "(\w+)":', source)) == {route for route in ALLOWED if "/" not in route}
    assert request(port, "/console/").status == 200


@pytest.mark.parametrize(("route", "allowed"), ALLOWED.items(), ids=list(ALLOWED))
def test_who_may_read(port, tokens, route, allowed):
    forged = tokens["root"][:-1] + "01"[tokens["root"][-1] == "0"]
    with check(f"who may read {route}"):
        found = {name: request(port, API + route, token).status for name, token in (tokens | {"anonymous": None, "forged": forged}).items()}
        assert found == {name: 200 if name in allowed else 403 if name in USERS else 401 for name in found}, found


def test_token_counts_only_in_the_header(users, port, tokens):
    """a token counts only in the Authorization header, and then under any host name"""
    cluster = users.cluster
    token = tokens["root"]
    assert request(port, f"{API}cluster?token={token}&access_token={token}", headers={"cookie": f"token={token}"}).status == 401
    assert request(port, API + "cluster", token, headers={"host": "balancer.example"}).json["user"] == "root"
    statuses = api_statuses(cluster.nodes[0], "any.example", BROWSER | {"origin": "http://other.example"}, token)
    assert statuses[0] == statuses[3] == 200 and statuses[2] < 300, statuses


def test_reads_and_denials_are_audited(users, port, tokens):
    """reads of records and denials are audited"""
    cluster, root = users.cluster, users.ctl("root")
    assert request(port, API + "fhir/Patient/p", tokens["clinician"]).status == 200
    assert request(port, API + "findings", tokens["nobody"]).json["unchecked"] == []
    assert request(port, API + "backups", tokens["nobody"]).status == 403

    def entries():
        return {(entry["kind"], entry["actor"], entry["operation"], "Patient/p" in json.dumps(entry))
                for entry in root.json("audit", "search", *endpoints(cluster))}
    wanted = {("read", "clinician", "FHIR/read", True), ("denied", "nobody", "Console/backups", False)}
    processes.wait_until("the audit entries", lambda: wanted <= entries(), 60, pause=0.3)
    assert not [entry for entry in entries() if entry[0] == "denied" and entry[2] == "Backup/Status"]


def test_rate_limit_applies(users, port, tokens):
    """a user's rate limit applies"""
    cluster, root = users.cluster, users.ctl("root")
    users.add("limited", "fhir-reader")
    token = users.token("limited")
    root.ok("auth", "limit", *endpoints(cluster), "limited", "--rate", 1)
    for route in ("cluster", "fhir/Patient/p"):
        processes.wait_until("429", lambda route=route: request(port, API + route, token).status == 429, 60, pause=0)
        assert request(port, API + route, tokens["root"]).status == 200


def test_histogram_counts_only_key_value_requests(node):
    """the key-value histogram counts the clients' reads and writes, and not FHIR or probes"""
    for path, body in (("/v3/kv/put", '{"key":"YQ=="}'), ("/v3/kv/range", '{"key":"YQ=="}')):
        assert request(node.client_port, path, method="POST", body=body).status == 200
    processes.wait_until("two operations", lambda: b"spine_kv_operation_duration_seconds_count 2\n"
                         in request(node.client_port, "/metrics").body, 10)


def test_console_hosts_refuses_a_url(clusters):
    """--console-hosts refuses a URL"""
    cluster = clusters.new(nodes=1)
    node = cluster.nodes[0]
    cluster.flags = ["--console-hosts", "https://spine.example"]
    result = subprocess.run(cluster.command(node), capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode != 0 and "not a host name" in result.stderr, result


def test_flags_that_restrict_the_console(clusters):
    cluster = with_records(clusters, WHITELIST)
    node = cluster.nodes[0]
    with check("--host-whitelist applies to every client, but not to the probes"):
        assert api_statuses(node, "rebound.example", {}) == [403] * 4
        assert api_statuses(node, "balancer.example", {}) == api_statuses(node, "localhost", {})
        assert request(node.client_port, "/health", headers={"host": "rebound.example"}).status == 200
    token = auth.Users(cluster, cluster.binaries).token("root")

    def restart(*flags):
        cluster.kill()
        cluster.flags = list(flags)
        cluster.start()
        processes.wait_until("the restart", is_healthy, 90)

    def is_healthy():
        try:
            return request(node.client_port, "/health").status == 200
        except OSError:
            return False

    with check("the explorer works without a FHIR listener"):
        restart("--listen-fhir-urls", "")
        assert request(node.client_port, API + "fhir/Patient?family=ada", token).json["entry"][0]["resource"]["id"] == "p"
    with check("--disable-console turns off the page and its data"):
        restart("--disable-console")
        for path in ("/console", "/console/", API + "cluster", API + "fhir/Patient/p"):
            response = request(node.client_port, path, token)
            assert response.status == 404 and b"--disable-console" in response.body, response


def test_the_record_policy(users, port, tokens):
    cluster, root = users.cluster, users.ctl("root")
    node, at = cluster.nodes[0], endpoints(cluster)
    label = {"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}
    write(node, "Patient/r", patient("r", "Hidden", meta={"security": [label]}, address=[{"city": "Leeds"}]), tokens["root"])
    users.add("medic", "fhir-reader")
    medic, token, key = users.ctl("medic"), users.token("medic"), ["Patient/r", "--keyspace", "fhir", *at]

    def shows_address(token):
        response = request(port, API + "fhir/Patient/r", token)
        assert response.status == 200, response
        return "address" in response.json

    def grant(user, role):
        root.ok("role", "add", role, *at)
        root.ok("user", "grant-role", user, role, *at)

    def metrics():
        return request(port, "/metrics").body.decode().splitlines()

    with check("a new cluster enforces it, in the console and for key-value requests"):
        assert medic.json("auth", "record-policy", *at) == {"enabled": True}
        assert not shows_address(token) and not shows_address(tokens["root"])
        assert not request(port, API + "fhir/Patient?address-city=leeds", token).json.get("entry")
        for words in (["get", *key], ["history", *key], ["query", "Patient.family=hidden", *key[1:]]):
            medic.fails(*words, saying="spine/restricted")
        root.fails("del", *key, saying="spine/override")
        root.fails("put", "$request/forged", "{}", *key[1:], saying="spine/override")
    with check("while it is off, doctor shows the counts; turning it on ends a watch"):
        root.ok("auth", "record-policy", "off", *at)
        assert shows_address(token)
        watch = Watch(users.client("medic", keyspace="fhir"))
        watch.create(b"Patient/r")
        assert "key-value 1, restriction 1" in root.run("doctor", *at).stdout
        root.ok("auth", "record-policy", "on", *at)
        assert next(watch.call)["canceled"]
        watch.call.cancel()
    with check("emergency access is counted from zero"):
        grant("medic", "spine/emergency")
        assert "spine_fhir_emergency_access_total 0" in metrics() and not shows_address(token)
        assert "address" in request(node.fhir_port, "/fhir/Patient/r", token, headers={"X-Emergency-Reason": "unconscious"}).json
        assert "spine_fhir_emergency_access_total 1" in metrics()
    with check("roles override it, and are audited even if the base is not"):
        root.ok("audit", "set", "off", *key[1:])
        grant("medic", "spine/restricted")
        grant("root", "spine/override")
        assert shows_address(token) and "Leeds" in medic.ok("get", *key).stdout
        root.ok("del", *key)
        root.ok("audit", "set", "all", *key[1:])
        assert "spine_auth_record_policy_overrides_total 2" in metrics()
        eventually("the entries", lambda: [(entry["actor"], entry["kind"]) for entry in root.json("audit", "search", "--overrides", *at)
                                           if entry["overrides"] == ["key-value"]] == [("medic", "read"), ("root", "write")])
        assert "turn the record policy off" in root.ok("audit", "search", "--kind", "request", "-o", "json", *at).stdout
