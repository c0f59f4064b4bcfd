"""The FHIR port's formats, content codings, raw Binary, CORS and links, against a real server."""

import base64
import gzip
import http.client
import json
import random
import socket
import subprocess
import time
from email.utils import parsedate_to_datetime
from xml.etree import ElementTree

import pytest
from Harness.cluster import LONG_BASES
from lib.cluster import HOST

SECONDS = 45
BODY_BYTES_MAX = 16 << 20
JSON, XML = "application/fhir+json", "application/fhir+xml"
FHIR = "{http://hl7.org/fhir}"
BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,image/webp,*/*;q=0.8"
APP = "https://app.example"
PATIENT = {"resourceType": "Patient", "name": [{"family": "Ng & Brontë"}]}
PATIENT_XML = '<Patient xmlns="http://hl7.org/fhir"><name><family value="Ng &amp; Brontë"/></name></Patient>'.encode()
PATCH_XML = b"""<Parameters xmlns="http://hl7.org/fhir"><parameter><name value="operation"/>
<part><name value="type"/><valueCode value="add"/></part>
<part><name value="path"/><valueString value="Patient"/></part>
<part><name value="name"/><valueString value="birthDate"/></part>
<part><name value="value"/><valueDate value="1984-01-31"/></part></parameter></Parameters>"""


class Reply:
    def __init__(self, response):
        self.status, self.headers, self.body = response.status, response.headers, response.read()
        self.type = self.headers.get("Content-Type", "").split(";")[0]

    def __repr__(self):
        return f"{self.status} {dict(self.headers)} {self.body[:400]}"

    def json(self):
        assert self.type == JSON, self
        return json.loads(self.body)

    def xml(self, path):
        assert self.type == XML, self
        return ElementTree.fromstring(self.body).find("/".join(FHIR + name for name in path.split("/"))).get("value")

    def path(self):
        return self.headers["Location"].split("/", 4)[4].split("/_history")[0]


class Server:
    def __init__(self, node):
        self.port = int(node.fhir.split(":")[-1].split("/")[0])
        self.base = node.base

    def send(self, status, method, path, body=None, **headers):
        """Checks the status. A keyword such as content_type is a header; a dict body is sent as JSON."""
        if isinstance(body, dict):
            body = json.dumps(body).encode()
        if body is not None:
            headers.setdefault("content_type", JSON)
        connection = http.client.HTTPConnection(HOST, self.port, timeout=SECONDS)
        try:
            connection.request(method, f"/{self.base}/{path}", body,
                               {name.replace("_", "-"): value for name, value in headers.items() if value})
            reply = Reply(connection.getresponse())
        finally:
            connection.close()
        assert reply.status == status, (method, path, headers, reply)
        assert reply.headers.get_all("Cache-Control") == ["no-store"], reply
        return reply

    def get(self, path, status=200, **headers):
        return self.send(status, "GET", path, **headers)

    def store(self, path, **members):
        kind, name = path.split("/")
        return self.send(201, "PUT", path, {"resourceType": kind, "id": name, **members})


def start(clusters, base, *flags):
    server = Server(clusters.serving(nodes=1, flags=flags).use_base(base).nodes[0])
    server.store("Patient/p", name=[{"family": "Okafor", "text": "Ada Okafor " * 50 + "."}])
    return server


@pytest.fixture(scope="module", params=LONG_BASES)
def server(module_clusters, request):
    return start(module_clusters, request.param, "--host-whitelist", "*")


@pytest.fixture(scope="module", params=LONG_BASES)
def configured(module_clusters, request):
    return start(module_clusters, request.param, "--fhir-validation", "off", "--request-memory-bytes", str(64 << 20),
                 "--fhir-base-url", "https://spine.example/r4/", "--fhir-cors-origins", f"http://localhost:3000,{APP}:443")


def test_xml_is_stored_like_json(server):
    """XML is stored like JSON, and the response has the format of the request"""
    for kind in (XML, "text/xml", "application/xml", "application/xml+fhir", f"{XML}; fhirVersion=4.0"):
        reply = server.send(201, "POST", "Patient", PATIENT_XML, content_type=kind, accept="*/*")
        assert reply.xml("name/family") == "Ng & Brontë", reply
        assert server.get(reply.path()).json()["name"] == PATIENT["name"]
    server.send(201, "POST", "Patient", PATIENT_XML, content_type=XML, accept=JSON).json()
    server.send(201, "POST", "Patient", PATIENT, content_type="application/json+fhir").json()
    for kind in (f"{XML}; fhirVersion=3.0", f"{XML}; charset=latin1", "text/plain"):
        server.send(415, "POST", "Patient", PATIENT_XML, content_type=kind)


def test_accept_and_format_choose_the_format(server):
    """Accept and _format choose the format"""
    for accept, kind in (
            (None, JSON), ("*/*", JSON), (BROWSER, JSON), (f"{XML}, {JSON}", JSON), (f"{XML};q=0.5, */*", JSON),
            (f"{XML};q=0, */*", JSON), (XML, XML), ("text/xml", XML), (f"{JSON};q=0.5, {XML}", XML),
            (f"{XML}, */*", XML), (f"{JSON};q=0, */*", XML), (f"{JSON};fhirVersion=3.0, {XML};q=0.1", XML)):
        assert server.get("Patient/p", accept=accept).type == kind, accept
    for value in ("xml", "text/xml", "application/xml", XML, "application/fhir%2Bxml;fhirVersion=4.0"):
        assert server.get(f"Patient/p?_format={value}", accept=JSON).xml("id") == "p"
    server.get("Patient/p?_format=json", accept=XML).json()
    assert server.send(200, "POST", "Patient/_search", b"_id=p&_format=xml",
                       content_type="application/x-www-form-urlencoded").xml("total") == "1"
    for accept in ("text/turtle", f"{JSON};q=0", f"{JSON}; fhirVersion=5.0"):
        server.get("Patient/p", 406, accept=accept)
    server.get("Patient/p?_format=ttl", 406)
    assert b"\n  <id " in server.get("Patient/p?_format=xml&_pretty=true").body
    assert b"\n  <id " not in server.get("Patient/p?_format=xml").body


def test_errors_can_be_xml(server):
    """errors are XML when XML was asked for"""
    assert server.get("Patient/none", 404, accept=XML).xml("issue/code") == "not-found"
    assert server.get("Nonsense?_format=xml", 404).xml("issue/code") == "not-supported"
    reply = server.send(400, "POST", "Patient", PATIENT_XML.replace(b"family", b"surname"), content_type=XML)
    assert "surname" in reply.xml("issue/diagnostics"), reply
    server.send(400, "POST", "Patient", b'<!DOCTYPE Patient [<!ENTITY a "b">]>' + PATIENT_XML, content_type=XML)


def test_a_fhirpath_patch_can_be_xml(server):
    """a FHIRPath Patch can be XML"""
    assert server.send(200, "PATCH", "Patient/p", PATCH_XML, content_type=XML).xml("birthDate") == "1984-01-31"


def test_next_links_keep_the_format(server):
    """next links keep _format"""
    server.store("Patient/second")
    for path in ("Patient", "Patient/_history"):
        first = server.get(f"{path}?_count=1&_format=xml")
        url = ElementTree.fromstring(first.body).findall(f"{FHIR}link")[1].find(f"{FHIR}url").get("value")
        assert "_page=" in url and server.get(url.split("/", 4)[4]).type == XML, url


def test_binary_content_is_stored_unchanged(server):
    """Binary content is stored as it is, and read by Accept"""
    content = bytes(range(256)) * 3
    created = server.send(201, "POST", "Binary", content, content_type="application/pdf",
                          accept="application/pdf", x_security_context="Patient/p")
    path = created.path()
    for accept in (None, "*/*", JSON, f"application/pdf;q=0.5, {JSON}"):
        resource = server.get(path, accept=accept).json()
        assert base64.b64decode(resource["data"]) == content
        assert resource["securityContext"] == {"reference": "Patient/p"}
    assert server.get(f"{path}?_format=xml", accept="application/pdf").xml("contentType") == "application/pdf"
    for accept in ("application/pdf", BROWSER):
        raw = server.get(path, accept=accept)
        assert (raw.type, raw.body, raw.headers["X-Security-Context"]) == ("application/pdf", content, "Patient/p")
        assert raw.headers["X-Content-Type-Options"] == "nosniff"
        assert "sandbox" in raw.headers["Content-Security-Policy"]
    server.get(f"{path}?_summary=true", 406, accept="application/pdf")
    server.send(200, "PUT", path, b"caf\xe9", content_type="text/plain; charset=latin1")
    raw = server.get(path, accept="text/plain")
    assert (raw.body, raw.headers["Content-Type"]) == (b"caf\xe9", "text/plain; charset=latin1"), raw
    assert server.get(created.headers["Location"].split("/", 4)[4], accept="application/pdf").body == content
    server.send(201, "PUT", "Binary/empty", b"", content_type="text/plain")
    assert server.get("Binary/empty", accept="text/plain").body == b""


def test_a_fhir_body_is_binary_content(server):
    """a FHIR body is content unless it is a Binary resource"""
    for kind, body in ((JSON, json.dumps(PATIENT).encode()), (XML, PATIENT_XML), ("text/xml", b"<letter/>")):
        resource = server.send(201, "POST", "Binary", body, content_type=kind, accept=JSON).json()
        assert (resource["contentType"], base64.b64decode(resource["data"])) == (kind, body)
    assert server.get(f"Binary/{resource['id']}", accept="text/xml").body == b"<letter/>"
    server.store("Binary/b", contentType="text/plain", data="aGk=")
    assert server.get("Binary/b", accept="text/plain").body == b"hi"
    server.send(400, "POST", "Binary", b'{"resourceType": "Binary", "data": "aG')
    server.send(400, "POST", "Binary", b'<Binary xmlns="http://hl7.org/fhir"><x/></Binary>', content_type=XML)


def test_another_origin_cannot_post_a_binary(server):
    """a page of another origin cannot post a Binary"""
    server.send(403, "POST", "Binary", b"x", content_type="text/plain", origin=APP)
    server.send(201, "POST", "Binary", b"x", content_type="text/plain", origin=f"http://{HOST}:{server.port}")


def test_a_body_can_be_gzip_or_have_a_bom(server):
    """a body can be gzip or have a byte order mark"""
    text = json.dumps(PATIENT).encode()
    reply = server.send(201, "POST", "Patient", gzip.compress(text), content_encoding="gzip")
    assert reply.json()["name"] == PATIENT["name"]
    server.send(201, "POST", "Patient", b"\xef\xbb\xbf" + text)
    server.send(400, "POST", "Patient", gzip.compress(text)[:-4], content_encoding="gzip")
    server.send(415, "POST", "Patient", text, content_encoding="br")


def test_the_inflated_size_is_limited(server):
    """the inflated size is limited"""
    text = json.dumps(PATIENT).encode()
    for status, size in ((201, BODY_BYTES_MAX), (413, BODY_BYTES_MAX + 1)):
        server.send(status, "POST", "Patient", gzip.compress(text.ljust(size), 1), content_encoding="gzip")


def test_a_response_can_be_gzip(server):
    """a response is gzip if the client accepts that"""
    noise = random.Random(1).randbytes(200_000)
    server.send(201, "PUT", "Binary/noise", noise, content_type="image/png")
    for path, accept in (("Patient/p", JSON), ("Patient/p", XML), ("Binary/noise", "image/png")):
        packed = server.get(path, accept=accept, accept_encoding="br, gzip;q=0.5")
        assert packed.headers["Content-Encoding"] == "gzip" and "Accept-Encoding" in packed.headers["Vary"], packed
        assert gzip.decompress(packed.body) == server.get(path, accept=accept, accept_encoding="gzip;q=0, *").body


def test_a_refused_body_gets_its_status(server):
    """a refused body with Connection: close gets its status after it was all sent"""
    large = bytes(24 << 20)
    server.send(413, "POST", "Binary", large, connection="close")
    server.send(413, "POST", "Binary", iter([large]), connection="close")
    server.send(404, "POST", "Nonsense", large, connection="close")


START = b"POST /fhir/Patient HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/fhir+json\r\n"
MALFORMED = {
    "a long URL": (b"GET /fhir/Patient?name=" + b"a" * 100_000 + b" HTTP/1.1\r\n\r\n", 414, "81920 bytes"),
    "a huge URL": (b"GET /fhir/Patient?name=" + b"a" * 8_000_000 + b" HTTP/1.1\r\n\r\n", 414, "_search"),
    "a long header": (START + b"Cookie: " + b"a" * 100_000 + b"\r\n\r\n", 431, "81920 bytes"),
    "many headers": (START + b"A: b\r\n" * 1001 + b"\r\n", 431, "1000 fields"),
    "no HTTP": (b"hello\r\n\r\n", 400, "method"),
    "a space in the URL": (b"GET /fhir/Patient?name=a b HTTP/1.1\r\n\r\n", 400, "percent-encode"),
    "Latin-1 in the URL": (b"GET /fhir/Patient?name=\xdc HTTP/1.1\r\nHost: localhost\r\n\r\n", 400, "URL"),
    "a space in a name": (START + b"A b: c\r\n\r\n", 400, "header"),
    "a bad length": (START + b"Content-Length: x\r\n\r\n", 400, "Content-Length"),
    "a bad chunk": (START + b"Transfer-Encoding: chunked\r\n\r\nx\r\n", 400, "chunk"),
    "another version": (b"GET /fhir/metadata HTTP/2.0\r\n\r\n", 505, "HTTP/1.1"),
    "HTTP/2's preface": (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 505, "HTTP/1.1")}


@pytest.mark.parametrize("fault", MALFORMED)
def test_malformed_http_gets_its_cause(server, fault):
    sent, status, cause = MALFORMED[fault]
    for earlier in ([], [b"GET /fhir/Patient/none HTTP/1.1\r\nHost: localhost\r\n\r\n"]):
        if sent.startswith(b"PRI ") and not earlier:
            # At the start of a connection the preface selects HTTP/2, which http2_test.py covers.
            continue
        with socket.create_connection((HOST, server.port), SECONDS) as connection:
            for request in (*earlier, sent):
                connection.sendall(request)
                response = http.client.HTTPResponse(connection)
                response.begin()
                reply = Reply(response)
        assert (reply.status, reply.headers["Cache-Control"]) == (status, "no-store"), reply
        assert cause in reply.json()["issue"][0]["diagnostics"], reply


def test_text_that_is_not_utf8_is_refused(server):
    """Latin-1, in which Python sends headers, creates no duplicate"""
    patient = {"resourceType": "Patient", "name": [{"family": "Ünal"}]}
    server.send(201, "POST", "Patient", patient)
    for path, body, headers in (
            ("Patient", patient, {"if_none_exist": "family=Ünal"}), ("Patient", patient, {"if_none_exist": "family=%DCnal"}),
            ("Patient/_search", b"family=\xdcnal", {"content_type": "application/x-www-form-urlencoded"}),
            ("Binary", b"x", {"content_type": "text/plain; name=Ü"}),
            ("Binary", b"x", {"content_type": "text/plain", "x_security_context": "Patient?family=Ünal"})):
        assert b"not valid UTF-8" in server.send(400, "POST", path, body, **headers).body
    for criteria in ("family=Ünal".encode(), "family=%C3%9Cnal"):
        server.send(200, "POST", "Patient", patient, if_none_exist=criteria, user_agent="Ü")


def test_if_modified_since_takes_every_date_form(server):
    """If-Modified-Since takes the three forms of an HTTP date"""
    modified = parsedate_to_datetime(server.get("Patient/p").headers["Last-Modified"]).timestamp()
    for form in ("%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"):
        for status, moment in ((304, modified), (200, modified - 1)):
            server.get("Patient/p", status, if_modified_since=time.strftime(form, time.gmtime(moment)))
    server.get("Patient/p", if_modified_since="tomorrow")


def test_request_id_is_echoed_or_generated(server):
    """X-Request-Id is echoed or generated"""
    assert server.get("Patient/none", 404, x_request_id="a-1").headers["X-Request-Id"] == "a-1"
    made = {server.get("Patient/p", x_request_id=sent).headers["X-Request-Id"] for sent in (None, "a b", "x" * 201)}
    assert [len(name) for name in made] == [36] * 3, made


def test_links_follow_the_forwarding_headers(server):
    """links follow the forwarding headers"""
    for base, headers in (
            ("https://spine.example", {"x_forwarded_proto": "https", "x_forwarded_host": "spine.example, inner"}),
            ("https://a.example", {"x_forwarded_proto": "https", "x_forwarded_port": "443", "host": "a.example:1"}),
            ("http://a.example:81/r4", {"host": "a.example", "x_forwarded_port": "81", "x_forwarded_prefix": "/r4/"}),
            ("https://[::1]:8443", {"forwarded": 'for=127.0.0.1;Proto=https;host="[::1]:8443", host=b',
                                    "x_forwarded_host": "c"})):
        bundle = server.get("Patient?_id=p", **headers).json()
        assert bundle["entry"][0]["fullUrl"] == f"{base}/{server.base}/Patient/p", bundle["entry"][0]["fullUrl"]
        assert bundle["link"][0]["url"].startswith(f"{base}/{server.base}/Patient?")
    for headers in ({"host": "a/b"}, {"x_forwarded_host": "user@a"}, {"x_forwarded_proto": "ftp"},
                    {"x_forwarded_port": "65536"}, {"x_forwarded_prefix": "//a"}, {"x_forwarded_prefix": "/.."},
                    {"x_forwarded_prefix": "a"}, {"forwarded": 'host="a?b"'}):
        server.get("Patient/p", 400, **headers)


def test_cors_is_off_by_default(server):
    """CORS is off by default, and the CapabilityStatement lists the formats"""
    assert "Access-Control-Allow-Origin" not in server.get("Patient/p", origin=APP).headers
    server.send(405, "OPTIONS", "Patient", origin=APP, access_control_request_method="POST")
    statement = server.get("metadata").json()
    assert {JSON, XML} <= set(statement["format"]) and not statement["rest"][0]["security"]["cors"]
    assert server.get("metadata", accept=XML).xml("fhirVersion") == "4.0.1"


def test_only_listed_origins_get_cors_headers(configured):
    """only the listed origins get CORS headers"""
    asked = {"access_control_request_method": "PUT", "access_control_request_headers": "If-Match,Content-Type"}
    headers = configured.send(204, "OPTIONS", "Patient/p", origin=APP, **asked).headers
    assert headers["Access-Control-Allow-Origin"] == APP and "PUT" in headers["Access-Control-Allow-Methods"]
    assert headers["Access-Control-Allow-Headers"] == "if-match, content-type"
    headers = configured.get("Patient/none", 404, origin=APP).headers
    assert "ETag" in headers["Access-Control-Expose-Headers"] and "Origin" in headers["Vary"]
    configured.send(403, "OPTIONS", "Patient/p", origin=APP + ".org", **asked)
    assert "Access-Control-Allow-Origin" not in configured.get("Patient/p", origin=APP + ".org").headers
    assert configured.get("metadata").json()["rest"][0]["security"]["cors"]


def test_base_url_overrides_the_forwarding_headers(configured):
    """--fhir-base-url overrides the forwarding headers"""
    reply = configured.send(201, "POST", "Patient", PATIENT, x_forwarded_host="other.example")
    mount = "r4" if configured.base == "fhir" else configured.base
    assert reply.headers["Location"].startswith(f"https://spine.example/{mount}/Patient/"), reply


def test_a_write_succeeds_without_an_xml_form(configured):
    """a write succeeds even if its response has no XML form"""
    reply = configured.send(201, "PUT", "Patient/odd", {"resourceType": "Patient", "id": "odd", "x": 1}, accept=XML)
    assert reply.json()["x"] == 1 and "no XML form" in reply.headers["Warning"], reply
    assert "no XML form" in configured.get("Patient/odd", 406, accept=XML).xml("issue/diagnostics")


def test_the_memory_budget_limits_a_parsed_body(configured):
    """a small body whose parsed form exceeds the memory budget is refused"""
    reply = configured.send(413, "POST", "Basic", b"[" + b"0," * (1 << 20) + b"0]")
    assert b"--request-memory-bytes" in reply.body, reply


def test_an_invalid_binary_does_not_reach_the_headers(configured):
    """an invalid stored Binary does not reach the headers"""
    configured.store("Binary/odd", contentType="text/plain\r\nX-Extra: 1", data="aGk=",
                     securityContext={"reference": "a\nb"})
    raw = configured.get("Binary/odd", accept="text/plain")
    assert (raw.type, raw.body) == ("application/octet-stream", b"hi"), raw
    assert "X-Extra" not in raw.headers and "X-Security-Context" not in raw.headers
    configured.store("Binary/broken", contentType="text/plain", data="?")
    configured.get("Binary/broken", 406, accept="text/plain")


@pytest.mark.parametrize("flag, value", [("--fhir-base-url", "spine.example"), ("--fhir-cors-origins", f"{APP}/page")])
def test_invalid_flags_are_refused(binaries, folder, flag, value):
    """invalid flags are refused"""
    got = subprocess.run([binaries / "spined", flag, value], capture_output=True, text=True, timeout=SECONDS,
                         check=False, cwd=folder)
    assert got.returncode != 0 and "http[s]://host" in got.stderr, got
