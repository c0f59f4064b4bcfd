"""The settings of docs/reference/identity-providers.md with tokens in each provider's form, and outgoing requests."""

import csv
import json
import re
import select
import socket
import time
from contextlib import suppress

import jwt
import pytest
from Harness import ROOT
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import BASES, PARTITIONED, log
from Keyspaces.fhir_bases_test import at, expect, search, served
from lib import auth, fhir
from lib.certificates import Authority
from lib.cluster import HOST, http_get
from NHS.clients import PDS
from Security.fhir_access_test import CLAIM_FLAGS, KEYS, Handler, Web, call, jwk, token

MANUAL = "".join(re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/reference/identity-providers.md").read_text(), re.DOTALL))
ISSUERS = dict(re.findall(r"(?m)^(\S+):\n  issuer: (.*)", MANUAL))
CLAIMS = {
    "entra": {"aud": "API-CLIENT-ID", "azp": "app", "oid": "object", "ver": "2.0"},
    "keycloak": {"aud": ["account", "spine"], "azp": "app", "typ": "Bearer", "scope": "openid profile"},
    "cis2": {"aud": "CLIENT-ID", "tokenName": "id_token", "id_assurance_level": 3, "authentication_assurance_level": "3"},
    "nhs-login": {"aud": "CLIENT-ID", "scope": "openid profile", "vot": "P9.Cp.Cd", "nhs_number": "9990000018"}}


def issued(name, key="other", **changes):
    claims = {"iss": ISSUERS[name], "sub": "test", "exp": int(time.time()) + 600} | CLAIMS[name] | changes
    return jwt.encode({k: v for k, v in claims.items() if v is not None}, KEYS[key], "RS512" if name == "nhs-login" else "RS256", {"kid": key})


def store(server, name, number, use="official", **members):
    identifier = {"system": "https://fhir.nhs.uk/Id/nhs-number", "value": number, "use": use}
    assert served(lambda: server.put(f"Patient/{name}", {"resourceType": "Patient", "id": name, "identifier": [identifier], **members})).status < 300


@pytest.fixture(scope="module")
def site(module_clusters, module_folder):
    for name in ("rsa", "other"):
        (module_folder / name).write_text(json.dumps({"keys": [jwk(name)]}))
    text = re.sub(r"jwks: .*", f"jwks: {module_folder / 'other'}", MANUAL)
    text = re.sub(r"\{fhir: (.*)\}", rf"{{fhir: \1, {PARTITIONED}: \1, fhir-one: \1, fhir-nrl: \1}}", text)
    text = text.replace("cis2:\n", "cis2:\n  token-endpoint: https://cis2.example/token\n  smart-capabilities: [sso-openid-connect]\n")
    (module_folder / "issuers.yaml").write_text("\ufeff" + text.replace("\n", "\r\n"))
    made = module_clusters.serving(flags=[*CLAIM_FLAGS, "--fhir-jwks", module_folder / "rsa", "--fhir-trusted-proxies", HOST,
                                          "--fhir-issuers-file", module_folder / "issuers.yaml", "--nrl-base", "fhir-nrl"])
    made.use_base(PARTITIONED, issued("entra", roles=["system.all.all"]))
    for base in ("fhir-one", "fhir-closed", "fhir-nrl"):
        made.ok("keyspace", "create", base, "--replicas", 1)
    made.users = auth.Users(made, made.binaries)
    made.root = made.ctl(environment=made.users.ctl("root").environment)
    return made


@pytest.mark.parametrize(("name", "claims", "statuses"), [
    ("entra", {"roles": ["system.all.all"]}, (200, 201)), ("entra", {"scp": "User.Read user.Patient.read"}, (200, 403)),
    ("entra", {"roles": ["system.all.all"], "azp": None}, (401, 401)), ("entra", {"roles": ["system.all.all"], "key": "rsa"}, (401, 401)),
    ("keycloak", {"realm_access": {"roles": ["clinician"]}}, (200, 201)), ("keycloak", {"resource_access": {"spine": {"roles": ["user/*.rs"]}}}, (200, 403)),
    ("keycloak", {"resource_access": {"other": {"roles": ["clinician"]}}}, (403, 403)), ("keycloak", {"typ": "ID"}, (401, 401)),
    ("cis2", {"scope": "system/*.cruds"}, (200, 403)), ("cis2", {"authentication_assurance_level": "2"}, (401, 401)),
    ("cis2", {"aud": "spine"}, (401, 401)), ("cis2", {"iss": "urn:other"}, (401, 401)),
    *(("nhs-login", claims, (401, 401)) for claims in ({"vot": "P5.Cp.Cd"}, {"scope": None}, {"act": {"sub": "x"}}, {"nhs_number": "9990000019"}))])
def test_a_token_grants_what_its_issuers_settings_say(site, name, claims, statuses):
    server = at(site.nodes[0], "fhir", issued(name, **claims))
    assert (server.get("Patient").status, server.post("Patient", {"resourceType": "Patient"}).status) == statuses


def test_a_base_advertises_an_issuer_that_serves_it(site):
    for node in site.nodes:
        own, other = (expect(200, served(lambda base=base, node=node: at(node, base).get(".well-known/smart-configuration")))
                      for base in ("fhir-one", "fhir-closed"))
        assert (own["issuer"], own["token_endpoint"]) == (ISSUERS["cis2"], "https://cis2.example/token")
        assert own["scopes_supported"] == ["system/*.rs", "user/*.rs", "patient/*.rs"]
        assert "cis2" not in str(other) and "issuer" not in other
    assert ["cis2.example" in str(expect(200, at(site.nodes[0], base).get("metadata"))["rest"][0]["security"])
            for base in (PARTITIONED, "fhir-closed")] == [True, False]


@pytest.mark.parametrize("confirmation", [{"jkt": "thumbprint"}, {"x5t#S256": "thumbprint"}])
def test_a_token_that_is_bound_to_a_key_is_no_bearer_token(site, confirmation):
    node = site.nodes[0]
    for bearer, status in ((token(), 200), (token(cnf=confirmation), 401)):
        assert at(node, "fhir", bearer).get("Patient").status == status
        assert fhir.Server(f"{node.client}/console/api/fhir").request("GET", "Patient", None, {"Authorization": f"Bearer {bearer}"}).status == status
    assert "cnf" in str(expect(401, at(node, PARTITIONED, issued("cis2", cnf=confirmation)).get("Patient")))


def test_an_issuer_has_its_own_bases_and_actors(site):
    node = site.nodes[1]
    assert "no audience" in str(expect(401, served(lambda: at(node, "fhir-closed", issued("cis2")).get("Patient"))))
    assert [at(node, "fhir", token(sub=subject)).get("Patient").status for subject in ("other:test", "cis2:test")] == [200, 401]
    job = at(node, "fhir", issued("cis2")).request("GET", "$export", None, {"Prefer": "respond-async"}).headers["content-location"].partition("/fhir/")[2]
    assert at(node, "fhir", issued("cis2")).get(job).status in (200, 202)
    expect(404, at(node, "fhir", token()).get(job))


@pytest.mark.parametrize("base", [*BASES, "fhir-one"])
def test_an_nhs_number_reaches_only_its_present_holder(site, base):
    site.root.ok("audit", "set", "reads", "--keyspace", base)
    clerk = at(site.nodes[0], base, issued("entra", roles=["system.all.all"]))
    apps = [at(node, base, issued("nhs-login", scope="openid system/*.cruds")) for node in site.nodes]
    store(clerk, "9990000018", "9990000026")
    store(clerk, "former", "9990000018", use="old")
    assert "No Patient" in str(expect(403, apps[0].get("Patient/9990000018")))
    store(clerk, "ada", "9990000018")
    expect(403, apps[0].get("Patient/ada"))
    expect(204, clerk.request("DELETE", "Patient/9990000018"))
    expect(403, apps[0].get("Subscription"))
    assert [search(app, "Patient") for app in apps] == [["ada"]] * 3
    expect(404, apps[1].get("Patient/former"))
    store(clerk, "twin", "9990000018")
    assert "Several" in str(expect(403, apps[2].get("Patient/ada")))
    store(clerk, "ada", "9990000034")
    assert [search(app, "Patient") for app in apps] == [["twin"]] * 3
    found = ["audit", "search", "--keyspace", base, "--patient", "twin", "--actor", "jwt:nhs-login:test"]
    eventually("the entries", lambda: sorted(entry["kind"] for entry in site.root.json(*found)) == ["denied", "read", "read", "read"])


def test_an_entry_names_the_client_the_user_and_the_address(site):
    site.root.ok("audit", "set", "reads", "--keyspace", "fhir-one")
    bearer = issued("entra", oid="traced", scp="user.all.read", azp="app fhirUser=x", fhirUser="Practitioner/7")
    for node in site.nodes:
        expect(200, at(node, "fhir-one", bearer).request("GET", "Flag", None, {"X-Forwarded-For": "192.0.2.9, 192.0.2.1"}))
    found = eventually("the entries", lambda: len(rows := site.root.json("audit", "search", "--actor", "jwt:entra:traced")) == 3 and rows)
    assert {(entry["address"], entry["detail"]) for entry in found} == {("192.0.2.1:0", "client=app%20fhirUser=x fhirUser=Practitioner/7")}


def test_a_patient_learns_who_saw_their_record(site):
    old, new, other = "9990000050", "9990000069", "9990000077"
    node, root = site.nodes[0], site.users.token("root")
    pds, nrl, tenant = (at(node, base, root) for base in ("fhir", "fhir-nrl", PARTITIONED))
    for base in ("fhir", "fhir-nrl", PARTITIONED):
        site.root.ok("audit", "set", "all", "--keyspace", base)

    def flag(server, name, patient):
        body = {"resourceType": "Flag", "id": name, "status": "active", "code": {"text": "Falls"}, "subject": {"reference": f"Patient/{patient}"}}
        return expect(201, served(lambda: server.put(f"Flag/{name}", body)))["meta"]["versionId"]

    def report(*words):
        return site.root.json("audit", "search", *words)

    def events(base, bearer, query=""):
        return [entry["resource"] for entry in expect(200, at(node, base, bearer).get(f"AuditEvent/$log?_count=100&{query}"))["entry"]]

    for number in (old, new, other):
        store(pds, number, number)
    store(tenant, "local", old)
    version = flag(pds, "mine", old)
    flag(pds, "theirs", other)
    flag(nrl, "pointer", old)
    site.root.ok("audit", "set", "reads", "--keyspace", PARTITIONED)
    flag(tenant, "unaudited", "local")
    nurse = issued("cis2", sub="nurse", selected_roleid="555", azp="ward-app", fhirUser="Practitioner/7")
    expect(200, at(node, "fhir", nurse).request("GET", "Flag", None, {"NHSD-End-User-Organisation-ODS": "RR8"}))
    expect(404, at(node, "fhir", issued("nhs-login", sub="neighbour", nhs_number=other)).get("Flag/mine"))
    for key in (b"Flag/mine", b"Flag/theirs"):
        site.users.client("root", keyspace="fhir").get(key)
    # The request is recorded whichever partition has the key.
    site.root.run("get", "Flag/unaudited", "--keyspace", f"{PARTITIONED}.1")
    expect(200, pds.post("", {"resourceType": "Bundle", "type": "transaction", "entry": [{"request": {"method": "DELETE", "url": "Flag/mine"}}]}))
    store(pds, old, old, link=[{"type": "replaced-by", "other": {"reference": f"Patient/{new}"}}])
    eventually("the entries", lambda: len(report("--patient", old, "--record", f"Patient/{old}")) == 2
               and report("--record", "Flag/pointer") and report("--record", "Flag/unaudited"))

    with check("the report follows a merge into every base, from a number or an id, and names nobody else"):
        found = report("--patient", new)
        assert {row["keyspace"].partition(".")[0] for row in found} == {"fhir", "fhir-nrl", PARTITIONED}
        assert found == report("--patient", "local") == report("--patient", old, "--whole-log")
        assert not re.search(f"{other}|theirs|neighbour", json.dumps(found))
        assert all(word in json.dumps(report("--patient", new, "--unredacted")) for word in (other, "theirs", "neighbour"))
    with check("it lists key-value reads, also of a resource that has been deleted"):
        assert [row["keys"] for row in found if "key-value" in row.get("note", "")] == [["Flag/mine"], ["Flag/unaudited"]], found
    with check("an administrator's key-value read of a summary is an override"):
        key = "DocumentReference/scr-9990000018"
        site.users.client("root", keyspace="fhir").get(key.encode())
        eventually("the override", lambda: report("--overrides", "--record", key))
    with check("NHS login's token gets it for the services' bases"):
        own = events("fhir", issued("nhs-login", nhs_number=new), f"patient={old}")
        assert {event["source"]["site"] for event in own} == {"fhir", "fhir-nrl"}
        assert not re.search(f"{other}|theirs|neighbour", json.dumps(own))
        assert events("fhir-nrl", issued("nhs-login", nhs_number=new)), "a base without Patients asks PDS"
        assert "not a valid NHS number" in json.dumps(events("fhir", token(scope="spine/audit"), f"patient={new[:-1]}"))
        by_operation = {event["subtype"][-1]["code"]: event for event in own}
        assert [by_operation[name]["action"] for name in ("FHIR/bundle", "KV/Range")] == ["D", "R"]
        seen = by_operation["FHIR/search-type"]
        assert [agent["who"]["identifier"]["value"] for agent in seen["agent"]] == ["jwt:cis2:nurse", "unverified: RR8", "ward-app"]
        assert seen["agent"][0]["role"] == [{"text": "555"}] and seen["entity"][1]["detail"][1] == {"type": "version", "valueString": version}
        expect(403, at(node, "fhir", issued("nhs-login", nhs_number=new)).get(f"AuditEvent/$log?patient={other}"))
    with check("a tenant's token stays in its base, and the cluster's auditor does not"):
        assert {event["source"]["site"] for event in events(PARTITIONED, issued("nhs-login", nhs_number=old))} == {PARTITIONED}
        assert {event["source"]["site"] for event in events("fhir", token(scope="spine/audit"), f"patient={old}")} == {"fhir", "fhir-nrl"}
        assert len({event["source"]["site"] for event in events(PARTITIONED, root, f"patient={old}")}) == 3

    store(pds, new, new, meta={"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]})
    reason = '=fainted, "twice" role=chief'
    doctor = token(sub="doctor", name="Zoë Grey", client_id="triage", scope="user/*.rs spine/emergency spine/eps.prescriber:A83008")
    read = expect(200, at(node, "fhir", doctor).request("GET", f"Patient/{new}", None, {"X-Emergency-Reason": reason}))
    with check("an auditor lists overrides and emergencies, and the reason stays text"):
        assert eventually("the entry", lambda: report("--emergency")) == report("--overrides", "--patient", new, "--kind", "read")
        text = site.root.ok("audit", "search", "--patient", old, "--emergency", "--csv").stdout
        assert [row[12:] for row in csv.reader(text.splitlines()[1:])] == [[
            "Zoë Grey", "eps.prescriber", "A83008", "triage", "read", f"Patient/{new} (read version {read['meta']['versionId']})",
            "label restriction", "'" + reason, "", ""]]
        event = events("fhir", root, f"patient={new}")[0]
        assert event["purposeOfEvent"][0]["text"] == reason
        assert not [issue for issue in expect(200, pds.post("AuditEvent/$validate", event))["issue"] if issue["severity"] == "error"]
    with check("a restricted patient's app learns of no place"):
        assert not re.search("A83008|RR8|Grey|fainted|Flag", json.dumps(events("fhir", issued("nhs-login", nhs_number=new))))


def test_a_base_of_no_service_follows_pds(site):
    old, new = "9990000085", "9990000093"
    clerk = issued("entra", roles=["system.all.all"])
    pds, own = (at(site.nodes[0], base, clerk) for base in ("fhir", "fhir-one"))
    site.root.ok("audit", "set", "reads", "--keyspace", "fhir-one")
    store(pds, new, new)
    store(pds, old, old, link=[{"type": "replaced-by", "other": {"reference": f"Patient/{new}"}}])
    subject = {"reference": f"https://api.service.nhs.uk/personal-demographics/FHIR/R4/Patient/{old}"}
    expect(201, served(lambda: own.put("Flag/early", {"resourceType": "Flag", "id": "early", "status": "active", "code": {"text": "Falls"}, "subject": subject})))
    apps = [at(node, "fhir-one", issued("nhs-login", sub="follower", nhs_number=new)) for node in site.nodes]
    with check("the patient needs no copy of her Patient, and each read is audited under her number"):
        assert [search(app, "Flag") for app in apps] == [["early"]] * 3
        found = ["audit", "search", "--patient", new, "--record", "Flag/early", "--kind", "read"]
        eventually("the entries", lambda: len(site.root.json(*found)) == 3)
    with check("root needs no override to say that the patients are others"):
        for patients, status in (("other", 403), ("nhs", 200)):
            site.root.ok("keyspace", "set", "fhir-one", "--patients", patients)
            assert site.root.json("keyspace", "show", "fhir-one")["patients"] == patients
            assert [app.get("Flag/early").status for app in apps] == [status] * 3


def test_pds_takes_the_nhs_number(site):
    store(at(site.nodes[0], "fhir", token()), "9990000042", "9990000042")
    statuses = [PDS(site.nodes[0], issued("nhs-login", nhs_number=number)).read("9990000042").status for number in ("9990000042", "9990000018")]
    assert statuses == [200, 403]


class Tunnel(Handler):
    """A proxy that connects every name to loopback."""

    def do_CONNECT(self):
        self.server.paths.append((self.path, self.headers["Proxy-Authorization"]))
        with socket.create_connection((HOST, int(self.path.rpartition(":")[2]))) as far, suppress(OSError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            while data := (ready := select.select([far, self.connection], [], [])[0][0]).recv(65536):
                (self.connection if ready is far else far).sendall(data)


def test_outgoing_requests_use_the_proxy_and_a_reloaded_intermediate_ca(clusters, folder):
    Authority(folder / "tls").issue("middle", names="basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign")
    middle, trusted = Authority(folder / "tls", "middle"), folder / "trusted.pem"
    provider, proxy = Web(middle.issue("provider", names="subjectAltName=DNS:idp.test")), Web()
    proxy.RequestHandlerClass, provider.body = Tunnel, json.dumps({"keys": [jwk("rsa")]}).encode()
    address = f"idp.test:{provider.server_port}"
    trusted.write_bytes(Authority(folder / "wrong").certificate.read_bytes())
    site = clusters.serving(nodes=1, wrap=lambda _: ["env", f"HTTPS_PROXY=http://me:secret@{proxy.address}"], flags=[
        *CLAIM_FLAGS, "--fhir-jwks", f"https://{address}/keys", "--fhir-jwks-trusted-ca-file", trusted,
        "--fhir-subscription-hosts", address, "--fhir-subscription-trusted-ca-file", trusted])
    node, root = site.nodes[0], site.ctl(environment=auth.Users(site, site.binaries).ctl("root").environment)
    with check("an idle member reports that it cannot load the keys"):
        eventually("the finding", lambda: "cannot load the keys of issuer default" in root.run("doctor").stdout)
        assert "through HTTPS_PROXY" in log(node) and "secret" not in log(node) and not provider.paths
    trusted.write_bytes(b"\xef\xbb\xbf" + middle.certificate.read_bytes().replace(b"\n", b"\r\n"))
    eventually("the keys", lambda: call(node, token(), "Patient").status == 200)
    expect(201, call(node, token(), "Subscription", "POST", {
        "resourceType": "Subscription", "status": "requested", "reason": "test", "criteria": "Patient",
        "channel": {"type": "rest-hook", "endpoint": f"https://{address}/in", "payload": "application/fhir+json"}}))
    store(at(node, "fhir", token()), "ada", "9990000018")
    eventually("the notification", lambda: "/in/Patient/ada" in provider.paths)
    assert provider.agents == {"spine-record-store"} and set(proxy.paths) == {(address, "Basic bWU6c2VjcmV0")}
    assert 'spine_outgoing_requests_total{service="key-set",outcome="ok"} 1' in str(http_get(f"{node.client}/metrics", 10))
