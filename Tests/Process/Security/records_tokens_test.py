"""Identity providers' tokens on the records API, with the settings of docs/reference/identity-providers.md."""

import json
import re
import socket
import time
from contextlib import suppress

import grpc
import pytest
from Clients.languages_test import b64, post
from Harness import ROOT
from Harness.calls import eventually, failure, http
from lib import auth, records
from lib.cluster import HOST
from Security.fhir_access_test import AUDIENCE, CLAIM_FLAGS, jwk, token

MANUAL = (ROOT / "docs/reference/identity-providers.md").read_text().split("\n## The records API\n")[1]
SETTINGS = re.search(r"(?s)```yaml\n(.*?)```", MANUAL)[1]
KEYSPACES = {"default": None, "placed": ["--replicas", 1], "shards": ["--sharded", "--split-at", "order/m", "--replicas", 1]}


def issued(**changes):
    return token(**{"iss": "https://login.example", "aud": "spine-records", "scope": "openid orders.write"} | changes)


@pytest.fixture(scope="module")
def site(module_clusters, module_folder):
    (module_folder / "keys").write_text(json.dumps({"keys": [jwk("rsa")]}))
    settings = re.sub(r"jwks: .*", f"jwks: {module_folder / 'keys'}", SETTINGS)
    (module_folder / "issuers.yaml").write_text(settings + "    all: [everything, absent]\n    passing: passing\n")
    made = module_clusters.serving(flags=[*CLAIM_FLAGS, "--fhir-jwks", module_folder / "keys", "--fhir-issuers-file", module_folder / "issuers.yaml"])
    for name, flags in (KEYSPACES | {"fhir-parts": ["--partitions", 2, "--replicas", 1]}).items():
        if flags:
            made.ok("keyspace", "create", name, *flags)
    made.users = auth.Users(made, made.binaries)
    made.root = made.ctl(environment={"SPINE_USER": "root", "SPINE_PASSWORD": made.users.passwords["root"]})
    root = made.users.token("root")
    for role, prefix, keyspaces in (("pharmacy", b"order/", KEYSPACES), ("everything", b"", ("default", "fhir", "fhir-parts")),
                                    ("passing", b"order/", ["default"])):
        auth.connect(made.endpoints[0], root).call("RoleAdd", {"name": role.encode()}, 60)
        permission = {"permType": auth.READWRITE, "key": prefix or b"\0", "range_end": records.etcd.prefix_end(prefix)}
        for keyspace in keyspaces:
            auth.connect(made.endpoints[0], root, keyspace).call("RoleGrantPermission", {"name": role.encode(), "perm": permission}, 60)
    return made


def outcome(site, bearer, keyspace="default", key="order/1", method="Get"):
    """gRPC's code and the detail, on which gRPC and the gateway must agree."""
    try:
        site.connect(keyspace=keyspace, token=bearer).records(method, {"key": key.encode()} if key else {}, 60)
        found = (0, "")
    except grpc.RpcError as error:
        found = (error.code().value[0], dict(error.trailing_metadata()).get("spine-error-detail", ""))
    body = json.load(post(site.nodes[1], method.lower(), {"key": b64(key)} if key else {},
                          **{"Authorization": f"Bearer {bearer}", "Spine-Keyspace": keyspace}))
    assert (body.get("code", 0), body.get("detail", "")) == found
    return found


@pytest.mark.parametrize(("claims", "request_", "code", "detail"), [
    ({}, {}, 0, ""),
    ({}, {"key": "other"}, 7, "read permission"),
    ({"scope": "system/*.cruds pharmacy root"}, {}, 7, "records-roles"),
    ({"scope": "all"}, {"key": "other"}, 0, ""),
    ({"scope": "all"}, {"method": "SetRetention", "key": None}, 7, "only for the keys"),
    ({"scope": "all system/*.cruds"}, {"keyspace": "fhir", "key": "Patient/1"}, 7, "not in a FHIR base"),
    ({"scope": "all system/*.cruds"}, {"keyspace": "fhir-parts", "key": "Patient/1"}, 7, "not in a FHIR base"),
    ({"cnf": {"jkt": "thumbprint"}}, {}, 16, "cnf"),
    ({"cnf": {"x5t#S256": "thumbprint"}}, {"keyspace": "shards"}, 16, "cnf"),
    ({"aud": AUDIENCE}, {}, 16, "audience"),
    ({"exp": 1}, {}, 16, "expired"),
    ({"key": "other", "header": {"kid": "rsa"}}, {}, 16, "signature"),
])
def test_a_token_grants_only_its_mapped_roles(site, claims, request_, code, detail):
    found = outcome(site, issued(**claims), **request_)
    assert found[0] == code and detail in found[1], found


def test_the_tokens_of_fhir_and_of_records_do_not_mix(site):
    for bearer in (token(), token(aud=AUDIENCE.removesuffix("/fhir") + "/records")):
        assert outcome(site, bearer, "fhir", "Patient/1") == (16, "Issuer default has no audience for the records API")
    bearer = issued(scope="all system/*.cruds")
    assert http("GET", f"{site.nodes[0].fhir}/Patient", token=bearer)[0] == 401
    for method, fields in (("Range", {"key": b"a"}), ("UserList", {}), ("MemberList", {})):
        assert failure(site.connect(token=bearer).call, method, fields, 60)[0] == "PERMISSION_DENIED"


@pytest.mark.parametrize("keyspace", [pytest.param("default", marks=pytest.mark.full), pytest.param("placed", marks=pytest.mark.full), "shards"])
def test_a_long_token_is_forwarded_and_its_actor_is_audited(site, keyspace):
    site.root.ok("audit", "set", "writes", "--keyspace", keyspace)
    bearer, actor = issued(sub=keyspace, groups="g" * 11_500), f"jwt:services:{keyspace}"
    for place, node in enumerate(site.nodes):
        client = site.connect(node, keyspace, token=bearer)
        keys = [f"order/{letter}{place}".encode() for letter in "az"]
        client.transact([records.put(key, b"v") for key in keys], records.token(client.open_session(timeout=60)["session"], 1), timeout=60)
        history = json.load(post(node, "history", {"key": b64(keys[1].decode())}, **{"Authorization": f"Bearer {bearer}", "Spine-Keyspace": keyspace}))
        assert [version["actor"] for version in history["versions"]] == [actor]
    assert failure(client.write, [records.put(b"other", b"v")], timeout=60)[0] == "PERMISSION_DENIED"

    def entries():
        return {(entry["kind"], key) for entry in site.root.json("audit", "search", "--actor", actor) for key in entry["keys"]}

    expected = {("write", f"order/{letter}{place}") for letter in "az" for place in range(3)} | {("denied", "other")}
    eventually("the entries", lambda: entries() == expected)


@pytest.mark.full
def test_an_issuer_whose_keys_cannot_be_fetched_is_unavailable(clusters, folder):
    with socket.socket() as deaf:
        deaf.bind((HOST, 0))
        (folder / "issuers.yaml").write_text(re.sub(r"jwks: .*", f"jwks: http://{HOST}:{deaf.getsockname()[1]}/keys", SETTINGS))
        made = clusters.serving(nodes=1, flags=["--fhir-issuers-file", folder / "issuers.yaml"])
        auth.Users(made, made.binaries)
        error = json.load(post(made.nodes[0], "get", {"key": b64("order/1")}, Authorization=f"Bearer {issued()}"))
    assert (error["code"], error["cause"]) == (14, "not-applied") and "keys could not be loaded" in error["message"]


def test_the_limits_of_an_actor_apply(site):
    site.root.ok("auth", "limit", "jwt:services:limited", "--watches", 1)
    bearer = issued(sub="limited")
    next(feed := site.connect(token=bearer).feed(key=b"order/1"))
    assert post(site.nodes[0], "feed", {"key": b64("order/1")}, Authorization=f"Bearer {bearer}").status == 429
    feed.cancel()


def test_a_stream_ends_with_its_role_or_a_lock(site):
    for subject, scope, command, code in (("a", "passing", ["role", "delete", "passing"], 7), ("b", "orders.write", ["user", "lock", "jwt:services:b"], 16)):
        bearer = issued(sub=subject, scope=scope)
        next(feed := site.connect(token=bearer).feed(key=b"order/1"))
        site.root.ok(*command)
        assert failure(list, feed)[0] in ("PERMISSION_DENIED", "UNAVAILABLE")
        assert outcome(site, bearer)[0] == code


@pytest.mark.parametrize("keyspace", ["default", pytest.param("shards", marks=pytest.mark.full)])
def test_a_stream_ends_with_its_token(site, keyspace):
    # A member allows 30 seconds for the clocks. On a busy machine the token may expire before the feed opens.
    for seconds in (1, 4, 16, 64):
        feed = site.connect(keyspace=keyspace, token=issued(exp=time.time() - 30 + seconds)).feed(key=b"order/1", timeout=200)
        with suppress(grpc.RpcError):
            next(feed)
            break
    assert failure(list, feed)[1] in ("spine: the stream's credentials are no longer valid; open it again", "etcdserver: invalid auth token")
