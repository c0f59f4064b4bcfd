"""Named contexts (docs/reference/contexts.md), against a secured server and an open one."""

import codecs
import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from Harness.checks import check
from lib.backups import endpoints
from lib.secured import SecuredCluster, write_secret
from lib.spinectl import Spinectl

UNSET = dict.fromkeys(("SPINE_CREDENTIALS_FILE", "SPINE_USER", "SPINE_PASSWORD", "SPINE_FHIR_TOKEN"), "")


@contextlib.contextmanager
def recording_server():
    """The URL of a server that refuses every request, and the Authorization headers that it has seen."""
    seen = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            seen.append(self.headers["Authorization"])
            self.send_error(400)

        do_POST = do_PUT = do_GET

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/fhir", seen
        server.shutdown()


@pytest.fixture(autouse=True)
def no_ambient_url(monkeypatch):
    monkeypatch.delenv("SPINE_FHIR_URL", raising=False)


def using(binaries, path):
    return Spinectl(binaries, {"SPINE_CONFIG": str(path)})


@pytest.fixture
def path(folder):
    return folder / "edited.yaml"


@pytest.fixture
def ctl(binaries, path):
    return using(binaries, path)


def test_file_is_private_and_in_the_config_directory(binaries, folder):
    """The file is private, and under XDG_CONFIG_HOME or else HOME."""
    for xdg, path in ((folder / "xdg", "xdg"), ("", "home/.config")):
        ctl = Spinectl(binaries, {"SPINE_CONFIG": "", "XDG_CONFIG_HOME": str(xdg), "HOME": str(folder / "home")})
        assert ctl.json("context", "list") == []
        ctl.ok("context", "set", "a", "--endpoints", "127.0.0.1:1")
        assert [(file.name, file.stat().st_mode & 0o777) for file in (folder / path / "spine").iterdir()] == [
            ("contexts.yaml", 0o600)]


def test_set_use_and_delete(ctl):
    """Set keeps other options, an empty value removes one, and delete ends the use."""
    ctl.ok("context", "set", "a", "--endpoints", "127.0.0.1:1", "--keyspace", "fhir")
    assert ctl.json("context", "set", "a", "--endpoints", "127.0.0.1:2")["settings"]["keyspace"] == "fhir"
    assert ctl.json("context", "set", "a", "--keyspace", "")["settings"] == {"endpoints": "127.0.0.1:2"}
    ctl.ok("context", "use", "a")
    assert ctl.json("context", "show")["name"] == "a"
    ctl.ok("context", "delete", "a")
    assert "no context is current" in ctl.fails("context", "show")


def test_bad_options_change_nothing(ctl, path):
    """Bad options change nothing, and a misplaced password is neither stored nor printed."""
    ctl.ok("context", "set", "a", "--endpoints", "127.0.0.1:1")
    before = path.read_bytes()
    for words, cause in (
            (["set", "a", "--credentials", "root:hunter2"], "existing regular file"),
            (["set", "a", "--endpoints", "https://root:hunter2@127.0.0.1:1"], "user or password"),
            (["set", "a", "--fhir-url", "https://root:hunter2@127.0.0.1/fhir"], "base URLs"),
            (["set", "a", "--identity", "AGE-SECRET-KEY-hunter2"], "existing regular file"),
            (["set", "a", "--repository", "s3://root:hunter2@bucket/prefix"], "user or password"),
            (["set", "a", "--signer", "ed25519:hunter2"], "64 hexadecimal digits"),
            (["set", "a", "--endpoints", "no-port"], "HOST:PORT"), (["set", "a", "--cert", path], "together"),
            (["set", "b"], "needs endpoints"), (["set", "a/b", "--endpoints", "127.0.0.1:1"], "context name"),
            (["use", "b"], "the contexts are a"), (["delete", "b"], 'no context "b"')):
        said = ctl.fails("context", *words)
        assert cause in said and "hunter2" not in said, (words, said)
    assert path.read_bytes() == before


def test_encodings_make_no_difference(ctl, path):
    """A file saved with a BOM, CRLF or UTF-16 reads the same."""
    text = "# mine\ncurrent-context: a\ncontexts:\n  a:\n    endpoints:\n      - 127.0.0.1:1\n      - 127.0.0.1:2"
    for saved in (text.encode(), codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(), text.encode("utf-16")):
        path.write_bytes(saved)
        assert ctl.json("context", "show")["settings"] == {"endpoints": "127.0.0.1:1,127.0.0.1:2"}


def test_broken_file_is_named_and_kept(ctl, path):
    """A broken file is named with its line, and is not overwritten."""
    path.write_text("contexts:\n  a:\n    endpoint: 127.0.0.1:1\n")
    assert f'{path}: line 3: unknown key "endpoint"' in ctl.fails("context", "set", "b", "--endpoints", "127.0.0.1:1")
    assert "endpoint:" in path.read_text()


def test_file_is_replaced_safely(binaries, folder):
    """Concurrent changes are all kept, a symbolic link stays one, and a pipe is not replaced."""
    (folder / "target.yaml").touch()
    (folder / "link.yaml").symlink_to("target.yaml")
    ctl = using(binaries, folder / "link.yaml")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda n: ctl.ok("context", "set", f"c{n}", "--endpoints", "127.0.0.1:1"), range(16)))
    assert len(using(binaries, folder / "target.yaml").json("context", "list")) == 16
    os.mkfifo(folder / "pipe")
    assert "not a regular file" in using(binaries, folder / "pipe").fails("context", "set", "a", "--endpoints", "127.0.0.1:1")


def test_contexts_choose_the_cluster_and_credentials(binaries, clusters, folder):
    prod, test = clusters.serving(SecuredCluster, nodes=1), clusters.serving(nodes=1)
    prod.enable_access_control({"operator": ["operator"]}, auditing="off", limits=False, two_person=False)
    write_secret(folder / "token", prod.fhir_token())
    path = folder / "contexts.yaml"

    def given(**environment):
        return Spinectl(binaries, UNSET | {"SPINE_CONFIG": str(path)} | environment)

    def where(ctl, *options):
        return ctl.ok("get", "where", *options).stdout.splitlines()[1].split()[1]

    ctl = given()
    with check("a context stores absolute paths and no secret, and replaces the options"):
        with contextlib.chdir(folder):
            ctl.ok("context", "set", "prod", *endpoints(prod), "--cacert", (prod.certificates / "ca.pem").relative_to(folder),
                   "--token-file", "./token",
                   "--credentials", prod.credentials_file("root").relative_to(folder), "--fhir-url", prod.nodes[0].fhir)
        assert prod.password_file("root").read_text().strip() not in path.read_text()
        ctl.ok("context", "set", "test", *endpoints(test))
        ctl.ok("--context", "test", "put", "where", "in-test")
        ctl.ok("context", "use", "prod")
        ctl.ok("put", "where", "in-prod")
        assert (where(Spinectl(binaries), *endpoints(test)), where(ctl)) == ("in-test", "in-prod")
        assert where(prod.ctl("root"), *prod.connection) == "in-prod"

    with check("--context comes before SPINE_CONTEXT, and that before the current context"):
        assert where(given(SPINE_CONTEXT="test")) == "in-test"
        assert where(given(SPINE_CONTEXT="test"), "--context", "prod") == "in-prod"
        assert 'no context "gone"' in given(SPINE_CONTEXT="gone").fails("get", "where")

    with check("--endpoints takes nothing from a context unless --context names it"):
        assert where(ctl, *endpoints(test)) == "in-test"
        for ambient in (ctl, given(SPINE_CONTEXT="prod")):
            assert "this cluster needs a user" in ambient.fails("get", "where", *prod.connection)
        assert where(ctl, "--context", "prod", *endpoints(prod)) == "in-prod"
        assert where(given(SPINE_CONFIG=str(folder / "token")), *endpoints(test)) == "in-test"

    with check("credentials come from the command line, then the environment, then the current context"):
        operator = prod.credentials_file("operator")
        assert "[context prod]" in ctl.fails("get", "where", "--credentials", operator)
        assert "permission denied" in given(SPINE_CREDENTIALS_FILE=str(operator)).fails("get", "where")
        assert where(given(SPINE_CREDENTIALS_FILE=str(operator)), "--context", "prod") == "in-prod"

    with check("a context's keyspace is a default, which verbs without keyspaces ignore"):
        ctl.ok("context", "set", "fhir", *endpoints(test), "--keyspace", "fhir")
        assert "in-test" not in ctl.ok("get", "where", "--context", "fhir").stdout
        assert where(ctl, "--context", "fhir", "--keyspace", "default") == "in-test"
        ctl.ok("user", "list", "--context", "fhir")

    with check("a restore never goes to the current context"):
        point = folder / "point"
        ctl.ok("backup", "create", "--context", "test", point)
        period = ["--from", "2020-01-01T00:00:00Z", "--to", "2020-01-02T00:00:00Z"]
        for ambient in (ctl, given(SPINE_CONTEXT="test")):
            for words in (["backup", "restore", point], ["backup", "abort-restore"], ["backup", "release"],
                          ["backup", "revert", *period]):
                assert "does not use the current context" in ambient.fails(*words), words
        assert "only one of" in ctl.fails("backup", "restore", point, "--context", "test", "--data-dir", folder / "d")
        ctl.ok("backup", "restore", point, "--data-dir", folder / "d")
        clean = clusters.serving(nodes=1)
        ctl.ok("context", "set", "clean", *endpoints(clean))
        ctl.ok("backup", "restore", point, "--context", "clean")
        assert where(ctl, "--context", "clean") == "in-test"

    with check("FHIR verbs use the context's URL, CA and token, and send the token nowhere else"):
        patients = folder / "Patient.ndjson"
        patients.write_text('{"resourceType": "Patient", "id": "ada"}\n')
        ctl.ok("fhir", "import", patients)
        assert "Patient/ada" in ctl.ok("get", "Patient/ada", "--keyspace", "fhir").stdout
        ctl.ok("context", "set", "nowhere", "--repository", folder / "backups")
        assert "context nowhere has no fhir-url" in ctl.fails("--context", "nowhere", "fhir", "import", patients)
        with recording_server() as (url, seen):
            ctl.fails("fhir", "import", patients, "--url", url)
            given(SPINE_FHIR_URL=url).fails("fhir", "import", patients)
            assert len(seen) >= 2 and set(seen) == {None}, seen
            assert "both" in given(SPINE_FHIR_URL=url, SPINE_CONTEXT="prod").fails("fhir", "import", patients)

    with check("without --cacert, a TLS port gives an error that says so"):
        said = ctl.fails("get", "where", *endpoints(prod))
        assert "TLS" in said and "--cacert" in said, said
