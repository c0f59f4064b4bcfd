"""Walks spinectl's whole command tree: shared options before the verb, --keyspace, and FHIR verbs without a server."""

import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from Docs.reference import shown_options
from Harness.checks import check, sized

# The verbs, or families of verbs, that act on the keyspace which --keyspace names.
USE_KEYSPACE = ("put", "get", "del", "txn", "watch", "lease", "query", "history", "status", "retention", "mirror", "feed",
                "read-snapshot", "context set", "role show", "role grant-permission", "role revoke-permission", "audit set", "audit search")
# Tests/Process/Recovery checks these against repositories.
RECOVERY = ("backup",)
RECOVERY_USE_KEYSPACE = tuple(f"backup {verb}" for verb in (
    "restore", "export-etcd", "open-empty", "timeline", "diff", "impact", "revert", "replay", "holds list", "holds clear"))
# These need a key or a signed approval first. They then refuse --keyspace as `approval remove` does.
NEED_KEYS = ("approval enrol", "approval submit")
# Arguments that a verb needs in order to get as far as connecting, where "1" for each required one does not do.
ARGUMENTS = {"keyspace delete": ["k", "--confirm", "k"], "member add": ["n", "--peer-urls", "http://127.0.0.1:1"],
             "member update": ["1", "--peer-urls", "http://127.0.0.1:1"], "shard split": ["k", "--shard", "1"],
             "fhir load": ["f", "--base", "fhir-k"], "doubt settle": ["k", "1", "--outcome", "abort"],
             "keyspace set": ["k", "--replicas", "1"],
             "zones prefer": ["z"], "user create": ["u", "--password-file", "password"], "user passwd": ["u", "--password-file", "password"]}


def leaves(command, path=()):
    """Each verb's words, with its options by name and its required arguments."""
    for verb in command.get("subcommands", []):
        words = (*path, verb["commandName"])
        if verb.get("subcommands"):
            yield from leaves(verb, words)
        elif words != ("help",):
            given = verb["arguments"]
            options = {name["name"] for one in given if one["kind"] == "option" for name in one["names"]}
            required = [word for one in given if not one["isOptional"] and one["kind"] != "flag"
                        for word in ([] if one["kind"] == "positional" else [f"--{one['preferredName']['name']}"]) + ["1"]]
            yield words, options, ARGUMENTS.get(" ".join(words), required)


@pytest.fixture(autouse=True)
def home(folder, monkeypatch):
    """An empty home and working directory, and none of the caller's settings."""
    for name in [name for name in os.environ if name.startswith(("SPINE_", "XDG_")) and name != "SPINE_TEST_LARGE"]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.chdir(folder)
    (folder / "password").write_text("a long enough password")
    (folder / "password").chmod(0o600)


@pytest.fixture
def port():
    """A port that is bound and not listening refuses connections, and no other process can take it."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield closed.getsockname()[1]


@pytest.fixture
def verbs(spinectl):
    return list(leaves(json.loads(spinectl.ok("--experimental-dump-help").stdout)["command"]))


def failures(test, chosen):
    """The short form tries a fixed sample of the verbs."""
    assert len(chosen) > 40, len(chosen)
    with ThreadPoolExecutor(2) as pool:
        return [failure for found in pool.map(test, chosen[::sized(8, 1)]) for failure in found]


def test_shared_options_may_precede_any_word(spinectl, verbs, port):
    """Shared options may stand before every word of every verb."""
    # The invalid timeout stops every verb before it does anything.
    values = {"timeout": "0", "endpoints": f"127.0.0.1:{port}", "url": f"http://127.0.0.1:{port}/fhir", "keyspace": "k",
              "context": "c", "cacert": "f", "cert": "f", "key": "f", "credentials": "f", "token-file": "f", "base": "fhir"}

    def misread(verb):
        words, options, required = verb
        shared = [word for name, value in values.items() if name in options for word in (f"--{name}", value)]
        wanted = spinectl.run(*words, *shared, *required)
        found = [spinectl.run(*words[:at], *shared, *words[at:], *required) for at in range(len(words))]
        return [(words, one.stderr) for one in found if (one.returncode, one.stderr) != (64, wanted.stderr) or "Unknown option" in one.stderr]

    wrong = failures(misread, [verb for verb in verbs if "timeout" in verb[1]])
    assert not wrong, wrong


def test_shared_options_may_precede_an_alias(spinectl):
    """So they may before an alias and a default verb, and a misspelt verb is named."""
    for words in (["zone", "show"], ["zones"], ["approval", "enroll", "a", "b"]):
        assert "Unknown option" not in spinectl.run("--timeout=0", *words).stderr, words
    assert "lisst" in spinectl.run("--timeout=0", "shard", "lisst").stderr


def test_unused_keyspace_is_refused(spinectl, verbs, port):
    """A verb that has no use for --keyspace says so."""
    def ignored(verb):
        words, _, required = verb
        said = spinectl.run(*words, *required, "--keyspace", "k", "--endpoints", f"127.0.0.1:{port}", "--timeout", 1).stderr
        return [] if "--keyspace" in said.partition("Usage:")[0] else [(words, said)]

    wrong = failures(ignored, [verb for verb in verbs if "keyspace" in verb[1]
                               and not {verb[0][0], " ".join(verb[0])} & {*USE_KEYSPACE, *RECOVERY, *NEED_KEYS}])
    assert not wrong, "\n".join(f"{words}: {said}" for words, said in wrong)


def test_the_usage_after_an_error_is_that_of_the_help(spinectl):
    usage, = (line.removeprefix("USAGE: ") for line in spinectl.ok("member", "list", "--help").stdout.splitlines() if "USAGE: " in line)
    refused = spinectl.run("member", "list", "--unknown")
    assert refused.returncode == 64 and f"Usage: {usage}\n" in refused.stderr and "--keyspace" not in refused.stderr


def test_help_shows_only_the_options_that_apply(spinectl, verbs):
    """A verb's help has --keyspace only if it is used, and refers to one description of the connection options."""
    def misleading(verb):
        words = verb[0]
        text = spinectl.ok(*words, "--help").stdout
        shown = shown_options(text)
        uses_keyspace = bool({words[0], " ".join(words)} & {*USE_KEYSPACE, *RECOVERY_USE_KEYSPACE})
        is_right = (("--keyspace" in shown) == uses_keyspace and (uses_keyspace or "[--keyspace" not in text)
                    and {"--endpoints", "--cacert"} <= shown and "--cacert <" not in text and "`spinectl help connection`" in text)
        return [] if is_right else [text]

    wrong = failures(misleading, [verb for verb in verbs if "context" in verb[1]])
    assert not wrong, "\n".join(wrong)
    assert "--identity" not in shown_options(spinectl.ok("backup", "copy", "--help").stdout)
    assert shown_options(spinectl.ok("help", "connection").stdout) == {
        "--endpoints", "--url", "--context", "--timeout", "--cacert", "--cert", "--key", "--credentials", "--token-file"}


@pytest.mark.parametrize("words", [
    ["fhir", "export", "out"],
    *(pytest.param(words, marks=pytest.mark.full) for words in (
        ["fhir", "import", "p.json"], ["fhir", "package", "install", "package"], ["pds", "block", "list"])),
], ids=" ".join)
def test_fhir_verb_gives_up_without_a_server(spinectl, port, folder, words):
    url = f"http://127.0.0.1:{port}/fhir"
    (folder / "package").mkdir()
    (folder / "package" / "package.json").write_text('{"name": "p", "version": "1"}')
    (folder / "package" / "v.json").write_text('{"resourceType": "ValueSet", "url": "urn:v", "status": "active"}')
    (folder / "p.json").write_text('{"resourceType": "Patient", "id": "p"}')
    with check(f"{' '.join(words)} says at once that no server listens, and soon gives up"):
        got = spinectl.run(*words, "--url", url)
        assert got.returncode == 1 and "retrying for up to 3 s" in got.stderr and f"no server is available; http://127.0.0.1:{port}/" in got.stderr, got


@pytest.mark.full
def test_timeout_extends_the_wait_for_a_server(spinectl, port):
    """--timeout makes it wait for a server that is starting."""
    url = f"http://127.0.0.1:{port}/fhir"
    assert "retrying for up to 4 s" in spinectl.run("fhir", "export", "out", "--url", url, "--timeout", 4).stderr
