"""Bearer tokens and SMART scopes on real nodes, with tokens from PyJWT and from `spinectl fhir token`."""

import base64
import hashlib
import hmac
import json
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from Harness.checks import check
from Harness.cluster import log
from lib import auth, fhir, processes
from lib.certificates import Authority
from lib.cluster import HOST
from lib.spinectl import Spinectl

SECONDS = 60
ISSUER, AUDIENCE = "urn:spine:local", "urn:spine:fhir"
CLAIM_FLAGS = ["--fhir-issuer", ISSUER, "--fhir-audience", AUDIENCE]
KEYS = {"rsa": rsa.generate_private_key(65537, 2048), "p256": ec.generate_private_key(ec.SECP256R1()),
        "p384": ec.generate_private_key(ec.SECP384R1()), "other": rsa.generate_private_key(65537, 2048)}
RESOURCES = [
    {"resourceType": "Patient", "id": "ada", "identifier": [{"value": "9990000018"}]},
    {"resourceType": "Patient", "id": "ben", "identifier": [{"value": "9990000026"}]},
    *({"resourceType": "Flag", "id": f"of-{name}", "status": "active", "code": {"text": "Falls"},
       "subject": {"reference": f"Patient/{name}"}} for name in ("ada", "ben"))]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        self.server.agents.add(self.headers["User-Agent"])
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.send_header("Content-Length", str(len(self.server.body)))
        self.end_headers()
        self.wfile.write(self.server.body)

    do_PUT = do_GET

    def log_message(self, *_):
        pass


class Web(ThreadingHTTPServer):
    """Serves one body on loopback, as an identity provider or a Subscription's endpoint."""

    def __init__(self, certificate=None):
        super().__init__((HOST, 0), Handler)
        self.paths, self.agents, self.body = [], set(), b""
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.address = f"{HOST}:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """A node drops its connection when the body is too large."""


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def jwk(name, **members):
    key = KEYS[name].public_key()
    if isinstance(key, rsa.RSAPublicKey):
        return {**json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(key)), "kid": name, **members}
    # PyJWT 2.6 drops the leading zeros of a coordinate, which RFC 7518 requires.
    point, size = key.public_numbers(), key.key_size
    return {"kty": "EC", "crv": f"P-{size}", "kid": name, "x": encoded(point.x.to_bytes(size // 8, "big")),
            "y": encoded(point.y.to_bytes(size // 8, "big"))}


def token(key="rsa", algorithm="RS512", header=None, **changes):
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "test", "exp": int(time.time()) + 600,
              "scope": "system/*.cruds", **changes}
    return jwt.encode({k: v for k, v in claims.items() if v is not None}, KEYS[key], algorithm,
                      headers={"kid": key} if header is None else header)


def call(node, bearer, path="Patient/ada", method="GET", body=None):
    server = fhir.Server(node.fhir)
    try:
        return server.request(method, path, body, {"Authorization": f"Bearer {bearer}"} if bearer else {})
    finally:
        server.close()


def start(clusters, nodes, flags):
    cluster = clusters.serving(nodes=nodes, flags=[*CLAIM_FLAGS, *flags])
    auth.Users(cluster, cluster.binaries)
    return cluster


@pytest.fixture(scope="module")
def keys(module_folder, spinectl):
    """The directory of `spinectl fhir keygen`."""
    spinectl.ok("fhir", "keygen", module_folder / "keys")
    return module_folder / "keys"


@pytest.fixture(scope="module")
def key_set(module_folder, keys):
    """The file that the nodes trust. Its last key is "rsa"."""
    path = module_folder / "jwks.json"
    path.write_text(json.dumps({"keys": [
        *json.loads((keys / "jwks.json").read_text())["keys"], jwk("p256"), jwk("p384"),
        jwk("other", kid="pinned", alg="RS512"), jwk("other", use="enc"), jwk("rsa")]}))
    return path


@pytest.fixture(scope="module")
def hook():
    return Web()


@pytest.fixture(scope="module")
def cluster(module_clusters, key_set, hook):
    made = start(module_clusters, 3, ["--fhir-jwks", key_set, "--fhir-token-endpoint", "https://id.example/token",
                                      "--fhir-subscription-hosts", hook.address])
    for resource in RESOURCES:
        assert call(made.nodes[0], token(), f"{resource['resourceType']}/{resource['id']}", "PUT", resource).status == 201
    yield made
    with check("the nodes stop, and their logs hold no token"):
        assert made.stop() == []
        assert not any("eyJ" in log(node) for node in made.nodes)


@pytest.fixture
def data(folder, monkeypatch):
    """A file to import, with no token in the environment."""
    monkeypatch.setenv("SPINE_FHIR_TOKEN", "")
    path = folder / "data.ndjson"
    path.write_text("".join(json.dumps({"resourceType": "Patient", "id": name}) + "\n" for name in ("cy", "di")))
    return path


def test_a_token_of_spinectl_is_standard_and_imports(spinectl, folder, cluster, keys, data):
    """PyJWT accepts a token of spinectl, and import reads it from a Windows file"""
    node = cluster.nodes[0]
    issue = ["fhir", "token", "--signing-key", keys / "signing-key.pem"]
    text = spinectl.run(*issue, "--scope", "system/*.cruds").stdout.strip()
    key = jwt.PyJWK(json.loads((keys / "jwks.json").read_text())["keys"][0]).key
    assert jwt.decode(text, key, ["ES256"], audience=AUDIENCE, issuer=ISSUER)["scope"] == "system/*.cruds"
    refused = spinectl.run("fhir", "import", "--url", node.fhir, data)
    assert refused.returncode == 1 and "401" in refused.stderr and "--token-file" in refused.stderr, refused
    (folder / "token").write_bytes(b"\xef\xbb\xbf" + text.encode() + b"\r\n")
    done = spinectl.run("fhir", "import", "--url", node.fhir, "--token-file", folder / "token", data)
    assert done.returncode == 0, done
    assert call(node, text, "Patient/di").status == 200


def test_an_export_holds_only_the_patients_compartment(binaries, spinectl, folder, cluster, keys):
    """an export with a patient's token holds only that compartment"""
    node = cluster.nodes[0]
    issue = ["fhir", "token", "--signing-key", keys / "signing-key.pem"]
    text = spinectl.run(*issue, "--scope", "patient/*.read", "--patient", "ada").stdout
    done = Spinectl(binaries, {"SPINE_FHIR_TOKEN": text}).run("fhir", "export", "--url", node.fhir, folder / "out")
    assert done.returncode == 0, done
    ids = [json.loads(line)["id"] for f in (folder / "out").iterdir() for line in f.read_text().splitlines()]
    assert sorted(ids) == ["ada", "of-ada"], ids


def test_the_tools_name_the_cause_of_bad_input(spinectl, folder, cluster, keys, data):
    """the tools name the cause of bad input"""
    node = cluster.nodes[0]
    issue = ["fhir", "token", "--signing-key", keys / "signing-key.pem"]
    for words, cause in [
            ([*issue, "--scope", "system/*.sr"], "not a scope"), ([*issue, "--scope", "patient/*.r"], "--patient"),
            ([*issue[:-1], data, "--scope", "user/*.r"], "not a P-256 private key"),
            (["fhir", "keygen", keys], "exists"),
            (["fhir", "import", "--url", node.fhir, "--token-file", data, data], "one access token"),
            (["fhir", "import", "--url", node.fhir, "--token-file", folder / "no", data], "cannot read")]:
        done = spinectl.run(*words)
        assert done.returncode != 0 and cause in done.stderr, done


def test_only_discovery_is_public(cluster):
    """only discovery is public"""
    node = cluster.nodes[1]
    answer = call(node, None)
    assert answer.status == 401 and answer.headers["www-authenticate"].startswith("Bearer"), answer
    assert call(node, None, "metadata").status == 200
    document = json.loads(call(node, None, ".well-known/smart-configuration").body)
    assert document["token_endpoint"] == "https://id.example/token", document


def test_each_listed_algorithm_is_accepted(cluster):
    """each listed algorithm is accepted"""
    node = cluster.nodes[1]
    for key, algorithm in [*(("rsa", f"{a}{n}") for a in ("RS", "PS") for n in (256, 384, 512)),
                           ("p256", "ES256"), ("p384", "ES384")]:
        assert call(node, token(key, algorithm)).status == 200, algorithm
        header, _, signature = token(key, algorithm).split(".")
        payload = token(key, algorithm, sub="another").split(".")[1]
        for forged in (signature, signature[4:], "A" * len(signature)):
            assert call(node, f"{header}.{payload}.{forged}").status == 401, (algorithm, forged)
    assert call(node, token("p384", "ES384", header={})).status == 200, "the only key, without kid"


def test_invalid_tokens_get_401(cluster):
    """invalid tokens get 401, and no response quotes them"""
    node = cluster.nodes[1]
    public = KEYS["rsa"].public_key().public_bytes(serialization.Encoding.PEM,
                                                   serialization.PublicFormat.SubjectPublicKeyInfo)
    payload = token().split(".")[1]
    unsigned = encoded(b'{"alg":"HS256","kid":"rsa"}') + "." + payload
    for name, text in {
            "expired": token(exp=int(time.time()) - 60), "no expiry": token(exp=None),
            "early": token(nbf=int(time.time()) + 300), "issuer": token(iss="urn:other"),
            "audience": token(aud=["urn:other"]), "no audience": token(aud=None),
            "unknown kid": token(header={"kid": "unknown"}), "ambiguous key": token(header={}),
            "another key": token("other", header={"kid": "rsa", "jwk": jwk("other")}),
            "not the key's alg": token("other", "RS256", header={"kid": "pinned"}),
            "none": encoded(b'{"alg":"none","kid":"rsa"}') + f".{payload}.",
            "HMAC": unsigned + "." + encoded(hmac.new(public, unsigned.encode(), hashlib.sha256).digest())}.items():
        answer = call(node, text)
        assert answer.status == 401 and b"eyJ" not in answer.body, (name, answer)
    assert call(node, token("other", header={"kid": "pinned"})).status == 200


def test_every_node_confines_a_patients_token(cluster):
    """every node confines a patient's token"""
    ada = token(scope="patient/*.cruds", patient="ada")
    for node in cluster.nodes:
        assert [call(node, ada, p).status for p in ("Flag/of-ada", "Flag/of-ben", "Endpoint")] == [200, 404, 403]
        assert json.loads(call(node, ada, "Flag?_summary=count").body)["total"] == 1
        assert call(node, ada, "Flag", "POST", RESOURCES[3]).status == 403
        assert call(node, token(), "Flag/of-ben/$expunge", "POST").status == 403


def test_a_patients_subscription_gets_only_that_patient(cluster, hook):
    """the leader notifies a patient's Subscription of that patient only"""
    ada = token(scope="patient/*.cruds", patient="ada")
    created = call(cluster.nodes[1], ada, "Subscription", "POST", {
        "resourceType": "Subscription", "status": "requested", "reason": "test", "criteria": "Flag",
        "channel": {"type": "rest-hook", "endpoint": f"http://{hook.address}/in",
                    "payload": "application/fhir+json"}})
    assert created.status == 201, created
    for flag in (RESOURCES[3], RESOURCES[2]):
        assert call(cluster.nodes[2], token(), f"Flag/{flag['id']}", "PUT", flag).status == 200
    processes.wait_until("a notification", lambda: hook.paths, SECONDS)
    assert set(hook.paths) == {"/in/Flag/of-ada"}, hook.paths
    assert call(cluster.nodes[1], token(), f"Subscription/{json.loads(created.body)['id']}", "DELETE").status in (200, 204)


def test_keygen_prints_flags_and_keeps_its_key_private(spinectl, folder):
    """keygen prints the server's flags and keeps its key private"""
    done = spinectl.ok("fhir", "keygen", folder / "keys")
    assert done.stdout.split() == ["--fhir-jwks", str(folder / "keys/jwks.json"), *CLAIM_FLAGS], done
    assert (folder / "keys/signing-key.pem").stat().st_mode & 0o077 == 0


def test_removing_a_key_ends_its_cached_tokens(cluster, key_set):
    """removing a key from the file ends its cached tokens at every node"""
    text = token()
    assert [call(node, text).status for node in cluster.nodes] == [200] * 3
    whole = key_set.read_text()
    key_set.write_text(json.dumps({"keys": json.loads(whole)["keys"][:-1]}))
    try:
        processes.wait_until("401", lambda: all(call(n, text).status == 401 for n in cluster.nodes), SECONDS)
    finally:
        key_set.write_text(whole)
        processes.wait_until("200", lambda: all(call(n, text).status == 200 for n in cluster.nodes), SECONDS)


def test_wrong_flags_stop_the_start(clusters, folder, key_set):
    """wrong flags stop the start with their cause"""
    unstarted = clusters.new(nodes=1, flags=[*CLAIM_FLAGS, "--fhir-jwks", key_set])
    command = unstarted.command(unstarted.nodes[0])
    (folder / "token").write_text(token())
    for old, new, cause in [(key_set, folder / "missing", "No such file"), (key_set, folder / "token", "not JSON"),
                            (key_set, "ftp://localhost/keys", "https URL"), (ISSUER, "", "--fhir-issuer")]:
        done = subprocess.run([new if word == old else word for word in command],
                              capture_output=True, text=True, timeout=SECONDS, check=False)
        assert done.returncode != 0 and cause in done.stderr, done


def test_a_key_set_is_fetched_from_a_url(clusters, folder):
    authority = Authority(folder / "authority")
    provider = Web(authority.issue("provider"))
    provider.body = json.dumps({"keys": [jwk("rsa")], "padding": " " * (1 << 20)}).encode()
    cluster = start(clusters, 1, [
        "--fhir-jwks", f"https://{provider.address}/keys", "--fhir-jwks-trusted-ca-file", authority.certificate])
    node, first = cluster.nodes[0], token()
    with check("a node without a usable key set responds 503 until it has one"):
        assert call(node, first, "Patient").status == 503
        assert "larger than" in log(node)
        provider.body = json.dumps({"keys": [jwk("rsa")]}).encode()
        processes.wait_until("200", lambda: call(node, first, "Patient").status == 200, SECONDS, pause=0.2)
    with check("an unknown kid refetches the key set, at a limited rate"):
        provider.body, second = json.dumps({"keys": [jwk("other")]}).encode(), token("other")
        processes.wait_until("200", lambda: call(node, second, "Patient").status == 200, SECONDS, pause=0.2)
        assert call(node, first, "Patient").status == 401
        assert 3 <= len(provider.paths) <= 5, provider.paths
        assert cluster.stop() == []
