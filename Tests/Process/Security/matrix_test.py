"""Every role against every entry point: gRPC, the JSON gateway, the status routes and FHIR.

The methods come from the proto files and the gateway's source, so one that is missing from `ALLOWED` fails the test.
"""

import base64
import functools
import re

import grpc
import pytest
from Harness import ROOT
from Harness.calls import http
from Harness.checks import check
from lib import auth, etcd, records

pytestmark = pytest.mark.first

USERS = {"nobody", "reader", "writer", "stranger", "operator", "backup", "recovery", "auditor", "expunge", "root"}
EVERYONE = USERS | {"anonymous", "forged"}
# `reader` reads all of keyspace default, `writer` reads and writes its prefix a/, and `stranger` all of keyspace fhir.
READS, WRITES, MONITORS = {"reader", "writer"}, {"writer"}, {"operator", "backup", "recovery", "auditor"}
GROUPS = [
    (EVERYONE, "Auth/Authenticate Auth/AuthStatus Members/GetFHIRPorts"),
    (USERS, ("Cluster/MemberList Maintenance/Status Maintenance/Alarm Zones/Get Clocks/Get Upgrade/Status "
            "Members/Get Keyspaces/List Access/SubmitApproval Access/GetOwnPolicy")),
    (READS, ("KV/Range Watch/Watch Lease/LeaseGrant Lease/LeaseRevoke Election/Leader Election/Observe Records/Get "
            "Records/History Records/Feed Records/ReadSnapshot Records/OpenSession Records/CloseSession")),
    (READS | MONITORS, "Lease/LeaseKeepAlive Lease/LeaseTimeToLive Lease/LeaseLeases Records/KeepSession Records/Retention"),
    (WRITES, ("KV/Put KV/DeleteRange KV/Txn Lock/Lock Lock/Unlock Election/Campaign Election/Proclaim Election/Resign "
             "Records/Write Records/Pipeline")),
    ({"reader"}, "Records/Query Records/Hold Records/ReleaseHold Records/OpenSnapshot Records/CloseSnapshot Transfer/Read"),
    ({"operator"}, ("Cluster/MemberAdd Cluster/MemberRemove Cluster/MemberUpdate Cluster/MemberPromote Maintenance/Defragment "
                   "Maintenance/Hash Maintenance/HashKV Maintenance/MoveLeader Zones/Require Zones/Prefer Zones/Override "
                   "Upgrade/Hold Upgrade/Finalize Members/Change Keyspaces/Reshard Keyspaces/Create "
                   "Keyspaces/CreateSplit Keyspaces/SetReplicas")),
    ({"operator", "recovery"}, "Keyspaces/Shards"),
    (MONITORS, "Backup/Status Recovery/Status Capacity/Get Access/GetSigners Settings/Get"),
    ({"backup", "recovery"}, "Backup/TakePoint"),
    ({"recovery"}, ("Backup/Enable Backup/Disable Backup/Sign Backup/Release Maintenance/Snapshot "
                   "Recovery/CreateSnapshot Recovery/BeginRestore Recovery/FinishRestore "
                   "Recovery/IngestRestoreRows Recovery/ActivateRestore Recovery/AbortRestore Access/RestorePolicy Settings/Restore")),
    ({"recovery"}, "Recovery/FollowRestore Recovery/ShapeStandby Recovery/StepDown"),
    ({"recovery"}, "Settings/GetLoadRules Access/LockUser Keyspaces/ListDoubts Keyspaces/SettleDoubt"),
    ({"recovery"}, "Backup/CheckDocuments Backup/GetDocumentReport Backup/AdoptDocuments"),
    # It also needs permission on the whole keyspace.
    (set(), "Reconcile/Replay"),
    ({"recovery"}, "Reconcile/Revert Reconcile/ListHolds Reconcile/PlaceHolds Reconcile/ClearHolds"),
    ({"auditor"}, "Auth/UserGet Auth/UserList Auth/RoleGet Auth/RoleList Access/GetPolicy Access/ReadAudit Access/FindPatients"),
    (set(), ("KV/Compact Records/SetRetention Auth/AuthEnable Auth/AuthDisable Auth/UserAdd Auth/UserDelete "
            "Auth/UserChangePassword Auth/UserGrantRole Auth/UserRevokeRole Auth/RoleAdd Auth/RoleDelete "
            "Auth/RoleGrantPermission Auth/RoleRevokePermission Access/UnlockUser Settings/Set Access/SetLimits Access/SetAuditing "
            "Access/SetRecordPolicy "
            "Access/SetTwoPersonRule Access/SetApprover Access/RotateSigners Transfer/Copy Transfer/Fence Transfer/Control Keyspaces/Delete")),
]
ALLOWED = {method: callers | {"root"} for callers, methods in GROUPS for method in methods.split()}
UNIMPLEMENTED = {"Maintenance/Downgrade"}
# A success would open the shared cluster, so root calls it in a test of its own.
DISABLE = "Auth/AuthDisable"
DENIAL = re.compile("permission denied|user name is empty|invalid auth token")

KEY, NAME = b"a/key", b"a/election"
LEADER = {"name": NAME, "key": NAME + b"/x", "rev": 1}
etcd.MESSAGES.update({
    "LockRequest": {1: ("name", "bytes"), 2: ("lease", "int")}, "UnlockRequest": {1: ("key", "bytes")},
    "CampaignRequest": {1: ("name", "bytes"), 2: ("lease", "int")}, "LeaderRequest": {1: ("name", "bytes")},
    "ObserveRequest": {1: ("name", "bytes")}, "LeaderKey": {1: ("name", "bytes"), 2: ("key", "bytes"), 3: ("rev", "int")},
    "ReadRequest": {1: ("encoded", "bytes")},
    "ProclaimRequest": {1: ("leader", "LeaderKey")}, "ResignRequest": {1: ("leader", "LeaderKey")}})
# The other methods get an empty request: the permission is checked first.
REQUESTS = {
    "KV/Range": {"key": KEY}, "KV/Put": {"key": KEY}, "KV/DeleteRange": {"key": KEY},
    "KV/Txn": {"success": [{"request_put": {"key": KEY}}]}, "Watch/Watch": {"create_request": {"key": KEY}},
    "Lease/LeaseGrant": {"TTL": 60}, "Lease/LeaseRevoke": {"ID": 99}, "Lock/Lock": {"name": b"a/lock", "lease": 7},
    "Lock/Unlock": {"key": KEY}, "Election/Campaign": {"name": NAME, "lease": 7}, "Election/Leader": {"name": NAME},
    "Election/Observe": {"name": NAME}, "Election/Proclaim": {"leader": LEADER}, "Election/Resign": {"leader": LEADER},
    "Records/Get": {"key": KEY}, "Records/History": {"key": KEY}, "Records/Feed": {"key": KEY},
    "Records/Query": {"clauses": [records.clause((b"n", "exact", b"v"))]},
    "Records/Write": {"writes": [records.put(KEY, b"v")]}, "Records/CloseSession": {"session": 99},
    "Records/Pipeline": {"operations": [{"number": 1, "write": {"writes": [records.put(KEY, b"v")]}}]},
    "Records/Hold": {"name": b"h", "seconds": 5}, "Records/ReleaseHold": {"name": b"h"},
    "Transfer/Read": {"encoded": b"\4"},
    "Auth/UserGet": {"name": b"root"}, "Auth/RoleGet": {"role": b"unused"},
}


@functools.cache
def grpc_paths():
    paths = {}
    for proto in (ROOT / "Sources/Platform/WireProtocol/Protos").rglob("*.proto"):
        package = service = None
        for word, name in re.findall(r"^\s*(package|service|rpc) ([\w.]+)", proto.read_text(), re.MULTILINE):
            package, service = name if word == "package" else package, name if word == "service" else service
            # These are not served on the client port.
            if word == "rpc" and service not in ("Archive", "AuditReplica", "Balancing", "FHIRForwarding"):
                paths[f"{service}/{name}"] = f"/{package}.{service}/{name}"
    return paths


def gateway_routes():
    """Route -> method."""
    source = (ROOT / "Sources/Platform/WireProtocol/MethodPaths.swift").read_text()
    methods = {f"{group}.{name}": path for group, body in re.findall(r"    package enum (\w+) \{(.*?)\}", source, re.DOTALL)
               for name, path in re.findall(r'let (\w+) =\s+"/[\w.]*?(\w+/\w+)"', body)}
    source = (ROOT / "Sources/Server/EtcdAPI/JSONGateway+Routes.swift").read_text()
    named = dict(re.findall(r"let (\w+) = Route\(\s+MethodPath\.(\w+\.\w+)", source))
    routes = re.findall(r'"(/[\w/-]+)": (?:Route\(\s*MethodPath\.(\w+\.\w+)|(\w+))', source)
    assert len(routes) == len(re.findall(r'"/[\w/-]+":', source)) > 40, routes
    return {route: methods[direct or named[shared]] for route, direct, shared in routes}


def as_json(value):
    if isinstance(value, dict):
        return {name: as_json(item) for name, item in value.items()}
    if isinstance(value, list):
        return [as_json(item) for item in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def over_grpc(client, method, path):
    """The first response or the error, as text. Watches and pipelines report a denial inside a response."""
    body = etcd.encode(method.split("/")[1] + "Request", REQUESTS[method]) if method in REQUESTS else b""
    call = client.channel.stream_stream(path)(iter([body]), metadata=client.metadata, timeout=60)
    try:
        return next(call).decode("latin-1")[:300]
    except grpc.RpcError as error:
        assert error.code().name not in ("UNIMPLEMENTED", "DEADLINE_EXCEEDED", "UNAVAILABLE"), (method, error)
        return error.details()
    finally:
        call.cancel()


def compare(method, outcomes):
    admitted = {caller for caller, text in outcomes.items() if not DENIAL.search(text)}
    wrong = (admitted ^ ALLOWED[method]) & outcomes.keys()
    assert not wrong, f"{method}: {({caller: outcomes[caller] for caller in wrong})}"


class Callers:
    """A token and a connection for everyone, at one new node."""

    def __init__(self, clusters):
        cluster = clusters.serving(nodes=1, flags=["--auth-token-ttl", "3600"])
        node, users = cluster.nodes[0], auth.Users(cluster, cluster.binaries)
        users.add_role("read-all", auth.READ, b"")
        users.add_role("write-a", auth.READWRITE, b"a/")
        users.add_role("all-fhir", auth.READWRITE, b"", "fhir")
        roles = {"nobody": [], "reader": ["read-all"], "writer": ["write-a"], "stranger": ["all-fhir"]}
        for name in sorted(USERS - {"root"}):
            users.add(name, *roles.get(name, [name]))
        tokens = {name: users.token(name) for name in USERS}
        tokens |= {"anonymous": None, "forged": tokens["root"][:-1] + "01"[tokens["root"][-1] == "0"]}
        clients = {name: auth.connect(node.endpoint, token) for name, token in sorted(tokens.items())}
        clients["root"].call("LeaseGrant", {"TTL": 3600, "ID": 7})
        clients["root"].raw("/v3electionpb.Election/Campaign", etcd.encode("CampaignRequest", REQUESTS["Election/Campaign"]), 60).result()
        snapshot = etcd.decode("OpenSnapshotResponse", clients["root"].raw(grpc_paths()["Records/OpenSnapshot"], b"", 60).result())["snapshot"]
        REQUESTS.update({"Records/ReadSnapshot": {"snapshot": snapshot, "get": {"key": KEY}}, "Records/CloseSnapshot": {"snapshot": snapshot}})
        self.node, self.tokens, self.clients = node, tokens, clients


@pytest.fixture(scope="module")
def callers(module_clusters):
    return Callers(module_clusters)


def test_every_method_has_a_row():
    """every method of the protocol has a row"""
    assert grpc_paths().keys() - UNIMPLEMENTED == ALLOWED.keys()


@pytest.mark.parametrize("method", sorted(ALLOWED))
def test_grpc_admits_exactly_the_allowed_roles(callers, method):
    with check(f"gRPC {method}"):
        compare(method, {name: over_grpc(client, method, grpc_paths()[method]) for name, client in callers.clients.items()
                         if (method, name) != (DISABLE, "root")})


@pytest.mark.parametrize("route, method", sorted(gateway_routes().items()))
def test_the_gateway_admits_exactly_the_allowed_roles(callers, route, method):
    with check(f"gateway {route}"):
        compare(method, {name: http("POST", f"{callers.node.client}/v3{route}", as_json(REQUESTS.get(method, {})), token)[1]
                         for name, token in callers.tokens.items() if (method, name) != (DISABLE, "root")})


def test_raising_an_alarm_needs_the_operator(callers):
    """raising an alarm needs the operator, although listing them does not"""
    for name in USERS:
        status = http("POST", f"{callers.node.client}/v3/maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}, callers.tokens[name])[0]
        assert status == (200 if name in ("operator", "root") else 403), (name, status)


def test_the_status_routes_are_public(callers):
    """the status routes are public"""
    source = "".join(path.read_text() for path in (ROOT / "Sources/Server/EtcdAPI").glob("HTTPStatusService*.swift"))
    assert set(re.findall(r'(?:case|path ==) "(/[\w/-]+)"', source)) == {"/health", "/version", "/metrics", "/measure/idle-group"}
    for route in ("/health", "/version", "/metrics", "/livez", "/readyz"):
        assert http("GET", callers.node.client + route)[0] == 200, route


@pytest.mark.parametrize("verb, path, body, allowed", [
    ("GET", "metadata", None, EVERYONE),
    ("PUT", "Patient/p", {"resourceType": "Patient", "id": "p"}, {"stranger", "root"}),
    ("GET", "Patient/p", None, {"stranger", "root"}),
    ("GET", "Patient", None, {"stranger", "root"}),
    ("POST", "Patient/p/$expunge", None, {"expunge", "root"}),
])
def test_fhir_admits_exactly_the_allowed_roles(callers, verb, path, body, allowed):
    with check(f"FHIR {verb} {path}"):
        for name, token in callers.tokens.items():
            status, text = http(verb, f"{callers.node.fhir}/{path}", body, token, "application/fhir+json")
            assert (status not in (401, 403) if name in allowed else status == (403 if name in USERS else 401)), (name, status, text)
            assert status < 500, (name, status, text)


def test_disabling_authentication_admits_everybody(clusters):
    """root disables authentication, and everybody is admitted again"""
    clients = Callers(clusters).clients
    clients["root"].call("AuthDisable", {}, 60)
    assert clients["anonymous"].put(KEY, b"v")["header"]["revision"] and clients["forged"].get(KEY)["count"] == 1
