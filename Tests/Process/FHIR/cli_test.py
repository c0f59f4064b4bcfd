"""`spinectl fhir`: import, export, validate and package install against a real node."""

import gzip
import hashlib
import http.server
import io
import json
import tarfile
import threading
from contextlib import closing

import pytest
from Harness.checks import check
from Harness.cluster import LONG_BASES
from lib import fhir
from lib.cluster import HOST
from lib.spinectl import Spinectl

SECONDS = 180
URN = "urn:uuid:11111111-1111-4111-8111-11111111111"
PROFILE = "https://example.org/StructureDefinition/born"
XML = ('<?xml version="1.0" encoding="UTF-16"?>\n<Patient xmlns="http://hl7.org/fhir">\n'
       '<id value="xml"/><name><family value="Zoë"/></name>\n</Patient>')


class Workspace:
    """The current directory, with the input files of `spinectl fhir`."""

    def __init__(self, binaries, url, folder):
        self.ctl, self.url, self.folder = Spinectl(binaries, {"SPINE_FHIR_URL": url}), url, folder

    def __call__(self, *words, code=0, stdin=""):
        """Returns the JSON output, with standard error under "stderr"."""
        got = self.ctl.run("-o", "json", "fhir", *words, code=code, stdin=stdin, seconds=SECONDS)
        return {**json.loads(got.stdout or "{}"), "stderr": got.stderr}

    def write(self, name, content):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, dict):
            content = json.dumps(content, indent=2)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return name


class Mock(http.server.ThreadingHTTPServer):
    """Replies with `reply(method, path)`: (status, headers, body), or None to hang up."""

    def __init__(self, reply):
        class Handler(http.server.BaseHTTPRequestHandler):
            def respond(self):
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.server.requests.append((self.command, self.path))
                if result := reply(self.command, self.path):
                    self.send_response(result[0])
                    for name, value in {"Content-Length": len(result[2]), **result[1]}.items():
                        self.send_header(name, value)
                    self.end_headers()
                    self.wfile.write(result[2])

            do_GET = do_POST = do_DELETE = respond

            def log_message(self, *_):
                pass

        super().__init__((HOST, 0), Handler)
        self.requests = []
        self.url = f"http://{HOST}:{self.server_port}/fhir"
        threading.Thread(target=self.serve_forever, daemon=True).start()


def patient(name, **more):
    return {"resourceType": "Patient", "id": name, **more}


def ndjson(resources):
    return "".join(json.dumps(resource) + "\n" for resource in resources)


def bundle(kind, *entries):
    return {"resourceType": "Bundle", "type": kind, "entry": list(entries)}


def post(resource, full_url=None, **request):
    return {**({"fullUrl": full_url} if full_url else {}), "resource": resource,
            "request": {"method": "POST", "url": resource["resourceType"], **request}}


def observation(code, subject):
    return {"resourceType": "Observation", "status": "final", "code": {"coding": [{"code": code}]},
            "subject": {"reference": subject}}


def read(server, path):
    answer = server.get(path)
    assert answer.status == 200, answer
    return json.loads(answer.body)


def search(server, query):
    return [entry["resource"] for entry in read(server, f"{query}&_count=1000").get("entry", [])]


def errors(result):
    return sorted((notice["file"], notice.get("line")) for notice in result["notices"]
                  if notice["severity"] == "error")


def profile(version, element):
    return {"resourceType": "StructureDefinition", "id": "born", "url": PROFILE, "name": "Born",
            "version": version, "status": "active", "kind": "resource", "abstract": False,
            "type": "Patient", "derivation": "constraint",
            "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Patient",
            "differential": {"element": [{"id": element, "path": element, "min": 1}]}}


def archive(files, form=tarfile.PAX_FORMAT):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w:gz", format=form) as tar:
        for name, value in files.items():
            info, content = tarfile.TarInfo(f"package/{name}"), json.dumps(value).encode()
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
    return data.getvalue()


def derived_id(value):
    return hashlib.sha256(json.dumps(value, sort_keys=True, separators=(",", ":")).encode()).hexdigest()[:32]


@pytest.fixture(scope="module", params=LONG_BASES)
def single(module_clusters, request):
    return module_clusters.serving(nodes=1).use_base(request.param)


@pytest.fixture
def tool(binaries, single, folder, monkeypatch):
    monkeypatch.chdir(folder)
    return Workspace(binaries, single.nodes[0].fhir, folder)


@pytest.fixture
def server(single):
    with closing(fhir.Server(single.nodes[0].fhir)) as connection:
        yield connection


def person(family, **more):
    return {"resourceType": "Patient", "name": [{"family": family}], **more}


def owners(server, code):
    return sorted(read(server, found["subject"]["reference"])["name"][0]["family"]
                  for found in search(server, f"Observation?code={code}"))


@pytest.mark.parametrize("kind", ["transaction", "batch", "collection"])
def test_import_keeps_people_with_one_urn_apart(tool, server, kind):
    with check(f"{kind} files that reuse a urn:uuid for different people stay apart"):
        for family in ("Ash", "Birch"):
            entries = [post(person(family + kind), URN + "1"), post(observation(kind, URN + "1"), URN + "2"),
                       post(observation(kind, URN + "1"))]
            if kind == "collection":
                entries = [{name: entry[name] for name in entry if name != "request"} for entry in entries]
            tool.write(f"{kind}/{family}.json", bundle(kind, *entries))
        for _ in range(2):
            tool("import", kind)
            assert owners(server, kind) == ["Ash" + kind] * 2 + ["Birch" + kind] * 2


def test_import_resolves_the_id_of_a_post_entry(tool, server):
    """a reference by the id of a POST entry reaches that entry, not a stored resource"""
    files = [person("Stored", id="0"), observation("by-id", "Patient/0"),
             bundle("transaction", post(person("Cole", id="0")), post(observation("by-id", "Patient/0"))),
             bundle("batch", post(person("Dale", id="0")), post(observation("by-id", "Patient/0"))),
             bundle("batch", post(person("Elm", id="0"), ifNoneExist="family=Elm"),
                    post(observation("by-id", "Patient/0"))),
             observation("by-id", "Patient/0") | {"id": "late"}]
    # The equal Observation is stored first, under the id that release 0.2.0 would give those in the bundles.
    tool("import", "-", stdin=ndjson(files[:2]))
    tool("import", "-", stdin=ndjson(files[2:]))
    assert owners(server, "by-id") == ["Cole", "Dale", "Elm", "Stored", "Stored"]
    twice = bundle("transaction", post(person("A", id="0")), post(person("B", id="0")),
                   post(observation("by-id", "Patient/0")))
    assert "could mean several entries" in tool("import", "-", stdin=ndjson([twice]), code=1)["stderr"]


def test_import_keeps_the_ids_of_an_earlier_release(tool, server):
    """a bundle that release 0.2.0 imported keeps its ids, and another person does not get them"""
    earlier = derived_id(URN + "3")
    assert server.put(f"Patient/{earlier}", person("Fern", id=earlier)).status == 201
    for family in ("Fern", "Gorse"):
        tool("import", "-", stdin=ndjson([bundle(
            "transaction", post(person(family), URN + "3"), post(observation("earlier", URN + "3"), URN + "4"))]))
    assert [found["id"] for found in search(server, "Patient?family=Fern")] == [earlier]
    assert owners(server, "earlier") == ["Fern", "Gorse"]


def test_import_stops_if_earlier_ids_cannot_be_checked(tool):
    """if that cannot be checked, the import stops; a token that may not read gets a warning"""
    text, status = ndjson([bundle("transaction", post(person("Fern"), URN + "3"))]), 500
    stored = json.dumps(bundle("transaction-response", {"response": {"status": "201"}})).encode()
    mock = Mock(lambda method, _: (status, {}, b"") if method == "GET" else (200, {}, stored))
    assert "HTTP 500" in tool("import", "-", "--url", mock.url, stdin=text, code=1)["stderr"]
    assert not [method for method, _ in mock.requests if method == "POST"]
    status = 403
    assert "may not read histories" in tool("import", "-", "--url", mock.url, stdin=text)["stderr"]


def test_import_fails_only_bad_lines(tool, server):
    """only bad lines fail, each with its line and cause"""
    lines = [json.dumps(patient(f"n{i}", gender="other")) for i in range(60)]
    lines[0], lines[41] = "{broken", json.dumps(patient("a/b"))
    lines[17] = json.dumps(patient("n17", birthDate="01/02/1984"))
    got = tool("import", tool.write("n.ndjson", "\n".join(lines)), "--batch-size", "16", code=1)
    assert errors(got) == [("n.ndjson", 1), ("n.ndjson", 18), ("n.ndjson", 42)], got
    assert "n.ndjson:18: error: HTTP 422: Patient.birthDate" in got["stderr"], got
    assert got["imported"] == len(search(server, "Patient?gender=other")) == 57, got


def test_import_applies_the_last_line_for_an_id(tool, server):
    """the last line for an id wins, also after a deferred one"""
    waiting = patient("same", managingOrganization={"reference": "Organization?name=late"})
    versions = [patient("same", birthDate=str(1900 + i)) for i in range(12)]
    late = {"resourceType": "Organization", "name": "late"}
    tool("import", "-", stdin=ndjson([*versions[:6], waiting, late, *versions[6:]]))
    history = read(server, "Patient/same/_history")["entry"]
    assert [entry["resource"].get("birthDate") for entry in reversed(history)] == [
        version.get("birthDate") for version in [*versions[:6], waiting, *versions[6:]]]


def test_import_of_a_directory_is_repeatable(tool, server):
    """a directory of bundles and encodings imports twice without duplicates"""
    urn = "urn:uuid:00000000-0000-4000-8000-00000000000"
    doctor = {"resourceType": "Practitioner", "identifier": [{"value": "gp"}]}
    person = {"resourceType": "Patient",
              "generalPractitioner": [{"reference": "Practitioner?identifier=gp"}]}
    twin = post(observation("t", urn + "1"))
    tool.write("d/a.json", bundle("transaction", post(person, urn + "1"), twin, twin))
    tool.write("d/b.JSON", "\ufeff" + json.dumps(bundle(
        "collection", {"fullUrl": urn + "2", "resource": patient("kept")},
        {"resource": observation("c", urn + "2")}), indent=1).replace("\n", "\r\n"))
    tool.write("d/c.xml", XML.encode())
    tool.write("d/e.NDJSON.GZ", b"".join(
        gzip.compress(ndjson([observation("g", f"Patient/{i}")]).encode()) for i in range(2)))
    tool.write("d/z/z.json", bundle("batch", post(doctor, ifNoneExist="identifier=gp")))
    tool.write("d/README.md", "text")
    tool.write("d/.DS_Store", b"\0\0")
    for _ in range(2):
        got = tool("import", "d", "--concurrency", "1")
        assert (got["imported"], got["skipped"]) == (9, 2), got
        [gp] = search(server, "Practitioner?identifier=gp")
        [stored] = search(server, f"Patient?general-practitioner=Practitioner/{gp['id']}")
        assert stored["id"] == derived_id([person, urn + "1"])
        assert len(search(server, f"Observation?subject=Patient/{stored['id']}")) == 2
        assert len(search(server, "Observation?code=c&subject=Patient/kept")) == 1
        assert len(search(server, "Observation?code=t,c,g")) == 5
    assert read(server, "Patient/xml")["name"] == [{"family": "Zoë"}]


def test_import_takes_another_encoding_only_from_the_option(tool, server):
    """a file that is not UTF-8 is named, and --encoding reads it"""
    for encoding, option in (("cp1252", "windows-1252"), ("utf-16", "utf-16"), ("utf-16-le", "utf-16le")):
        person = {"resourceType": "Patient", "id": option, "name": [{"family": "Zoë O\u2019Neill"}]}
        name = tool.write("saved.ndjson", json.dumps(person, ensure_ascii=False).encode(encoding))
        got = tool("import", name, code=1)
        assert got["imported"] == 0 and name in str(got) and "--encoding" in str(got), got
        assert tool("import", name, "--encoding", option)["imported"] == 1
        assert read(server, f"Patient/{option}")["name"] == person["name"]
    for encoding in ("utf-8", "utf-8-sig"):
        name = tool.write("saved.ndjson", json.dumps(person | {"id": encoding}, ensure_ascii=False).encode(encoding))
        got = tool("import", name, "--encoding", "windows-1252", code=1)
        assert got["imported"] == 0 and "is UTF-8, and not windows-1252" in str(got), got


def test_import_reports_unusable_input(tool):
    """an unresolved reference, cut gzip, missing or empty input is an error"""
    lines = ndjson([patient("fine"), observation("u", "Patient?identifier=nobody")])
    got = tool("import", "-", stdin=lines, code=1)
    assert errors(got) == [("-", 2)] and got["imported"] == 1, got
    cut = tool.write("cut.gz", gzip.compress(ndjson([patient("cut")]).encode())[:-4])
    assert "unexpected end of gzip" in tool("import", cut, code=1)["stderr"]
    assert "No such file" in tool("import", "missing.json", code=1)["stderr"]
    assert "no resources" in tool("import", "-", code=1)["stderr"]
    assert "--url" in tool("import", "-", "--url", "nonsense", code=64)["stderr"]


def test_import_moves_on_to_the_next_url(tool, server):
    """503, 504 and a lost connection move on to the next URL"""
    mocks = [Mock(lambda *_, reply=reply: reply) for reply in ((503, {}, b""), (504, {}, b""), None)]
    one = ndjson([patient("moved")])
    tool("import", "-", "--url", ",".join([*(mock.url for mock in mocks), tool.url]), stdin=one)
    assert [len(mock.requests) for mock in mocks] == [1, 1, 1]
    assert read(server, "Patient/moved")["id"] == "moved"
    for mock, code in ((mocks[0], 1), (mocks[2], 3)):
        got = tool("import", "-", "--url", mock.url, "--timeout", "1", stdin=one, code=code)
        assert not got["complete"] and got["imported"] == 0, got


def test_export_writes_the_selected_resources(tool, server):
    """export writes the selected resources and refuses to overwrite"""
    def exported(result):
        return sorted(f"{r['resourceType']}/{r['id']}" for file in result["files"]
                      for r in map(json.loads, (tool.folder / file["path"]).read_text().splitlines()))

    tool("import", "-", stdin=ndjson([
        {"resourceType": "Practitioner", "id": "doctor"}, patient("outsider"), observation("e", "Patient/member"),
        patient("member", generalPractitioner=[{"reference": "Practitioner/doctor"}])]))
    got = tool("export", "out", "--type", "Patient,Practitioner")
    assert exported(got) == sorted(f"{kind}/{r['id']}" for kind in ("Patient", "Practitioner")
                                   for r in search(server, f"{kind}?_elements=id"))
    assert "already holds" in tool("export", "out", code=1)["stderr"]
    group = {"resourceType": "Group", "id": "g", "type": "person", "actual": True,
             "member": [{"entity": {"reference": "Patient/member"}}]}
    assert server.put("Group/g", group).status == 201
    assert exported(tool("export", "group", "--group", "g", "--type", "Patient")) == ["Patient/member"]
    assert exported(tool("export", "since", "--since", "2999-01-01T00:00:00+01:00")) == []
    assert server.put("Location/unused", {"resourceType": "Location", "id": "unused"}).status == 201
    types = {f["type"] for f in tool("export", "all", "--patients")["files"]}
    assert "Practitioner" in types and "Location" not in types, types


def test_export_restarts_a_cut_download(tool):
    """a cut download restarts, a short one leaves no file, and the job is deleted"""
    content, count = ndjson([patient("a"), patient("b")]).encode(), 2

    def reply(method, path):
        if "$export" in path or method == "DELETE":
            return 202, {"Content-Location": f"{mock.url}/job"}, b""
        if path.endswith("/job"):
            return 200, {}, json.dumps({"transactionTime": "2025", "output": [
                {"type": "Patient", "url": f"{mock.url}/file", "count": count}]}).encode()
        is_first = mock.requests.count((method, path)) == 1
        return 200, {"Content-Length": len(content)}, content[:50] if is_first else content

    mock = Mock(reply)
    tool("export", "cut", "--url", mock.url)
    assert [path.read_bytes() for path in (tool.folder / "cut").iterdir()] == [content]
    count = 3
    assert "manifest says 3" in tool("export", "short", "--url", mock.url, code=1)["stderr"]
    assert not list((tool.folder / "short").iterdir())
    assert mock.requests.count(("DELETE", "/fhir/job")) == 2


def test_export_resumes_within_a_file_and_in_a_later_run(tool):
    lines, is_down = [ndjson([patient(name)]).encode() for name in "abc"], True

    def reply(method, path):
        if "$export" in path or method == "DELETE":
            return 202, {"Content-Location": f"{mock.url}/job"}, b""
        if path.endswith("/job"):
            files = [{"type": "Patient", "url": f"{mock.url}/file?n={number}"} for number in (1, 2)]
            return 200, {}, json.dumps({"transactionTime": "2025", "output": files}).encode()
        if path.endswith("n=1"):
            return 200, {}, lines[0]
        if path.endswith("n=2"):
            return 200, {"Content-Length": 999}, lines[0] + b'{"checkpoint":"one"}\n' + lines[1] + lines[2][:9]
        assert path.endswith("n=2&_after=one")
        return (401, {}, b"") if is_down else (200, {}, lines[2] + lines[1])

    mock = Mock(reply)
    assert "again to resume" in tool("export", "resumed", "--url", mock.url, code=1)["stderr"]
    assert "other options" in tool("export", "resumed", "--patients", "--url", mock.url, code=1)["stderr"]
    is_down = False
    mock.requests.clear()
    assert [file["resources"] for file in tool("export", "resumed", "--url", mock.url)["files"]] == [1, 3]
    assert [path.read_bytes() for path in sorted((tool.folder / "resumed").iterdir())] == [lines[0], lines[0] + lines[2] + lines[1]]
    assert [request for request in mock.requests if request != ("GET", "/fhir/job")] == [
        ("GET", "/fhir/file?n=2&_after=one"), ("DELETE", "/fhir/job")]


def first_package(form=tarfile.PAX_FORMAT):
    return archive({"package.json": {"dependencies": {"hl7.fhir.r4.core": "4.0.1", "other": "1.0.0"}},
                    "x" * 150 + ".json": profile("1", "Patient.birthDate"),
                    "example/p.json": {"resourceType": "ValueSet", "url": "urn:x:y", "status": "draft"}}, form)


def test_validate_locates_errors_and_applies_profiles(tool):
    """validate gives file, line, location and cause, and applies profiles"""
    tool.write("one.tgz", first_package())
    tool.write("bad.json", patient("b", birthDate="01/02/1984"))
    got = tool("validate", "bad.json", tool.write("good.json", patient("g")), code=1)
    assert errors(got) == [("bad.json", 4)] and got["checked"] == 2, got
    assert "Patient.birthDate" in [notice["location"] for notice in got["notices"]], got
    tool("validate", "good.json")
    tool.write("in.json", bundle("collection", {"resource": patient("g")}))
    for name in ("good.json", "in.json"):
        got = tool("validate", name, "--profile", PROFILE, "--package", "one.tgz", code=1)
        assert "birthDate" in json.dumps(got["notices"]), got
    assert "--package" in tool("validate", "good.json", "--profile", PROFILE, code=1)["stderr"]


def test_install_is_repeatable(tool, server):
    """install is repeatable, and keeps versions and unrelated resources apart"""
    unrelated = {**profile("1", "Patient.name"), "url": "https://example.org/unrelated"}
    assert server.put("StructureDefinition/born", unrelated).status == 201
    got = tool("package", "install", tool.write("one.tgz", first_package()))
    assert (got["created"], got["skipped"], got["dependencies"]) == (1, 1, ["other#1.0.0"]), got
    got = tool("package", "install", tool.write("gnu.tgz", first_package(tarfile.GNU_FORMAT)))
    assert (got["created"], got["updated"], got["unchanged"]) == (0, 0, 1), got
    tool.write("two/born.json", profile("2", "Patient.gender"))
    tool.write("two/orphan.json", {**profile("1", "Patient.name"), "url": "urn:x:orphan",
                                   "baseDefinition": "urn:x:missing"})
    got = tool("package", "install", "two", code=1)
    assert errors(got) == [("two/orphan.json", 1)] and got["created"] == 1, got
    stored = search(server, f"StructureDefinition?url={PROFILE}")
    assert sorted(r["version"] for r in stored if "snapshot" in r) == ["1", "2"]
    assert read(server, "StructureDefinition/born")["url"] == unrelated["url"]
    for version, status in (("1", 422), ("2", 201)):
        claim = patient("claim", gender="male", meta={"profile": [f"{PROFILE}|{version}"]})
        assert server.put("Patient/claim", claim).status == status


def test_install_keeps_naming_systems_apart(tool, server):
    """naming systems with the same name stay apart, and a change is an update"""
    system = {"resourceType": "NamingSystem", "name": "Ids", "kind": "identifier", "date": "2025"}
    for value, status, expected in (("a", "draft", "created"), ("b", "draft", "created"),
                                    ("a", "active", "updated")):
        tool.write("ids/n.json", {**system, "status": status, "uniqueId": [{"type": "other", "value": value}]})
        assert tool("package", "install", "ids")[expected] == 1
    assert sorted(r["status"] for r in search(server, "NamingSystem?name=Ids")) == ["active", "draft"]


def test_a_truncated_package_installs_nothing(tool, server):
    """a truncated package installs nothing"""
    cut = archive({"v.json": profile("3", "Patient.name")})[:-6]
    assert "gzip" in tool("package", "install", tool.write("cut.tgz", cut), code=1)["stderr"]
    assert search(server, f"StructureDefinition?url={PROFILE}&version=3") == []


def test_tls_needs_the_authority_and_a_client_certificate(tool, clusters):
    """TLS needs the authority and a client certificate"""
    cluster = clusters.serving(nodes=1, secure=True)
    words, tls = ["import", "-", "--url", cluster.nodes[0].fhir], cluster.certificates
    one = ndjson([patient("tls")])
    assert "certificate" in tool(*words, stdin=one, code=1)["stderr"]
    assert tool(*words, "--cacert", tls / "ca.pem", "--cert", tls / "client.pem", "--key",
                tls / "client-key.pem", stdin=one)["imported"] == 1
