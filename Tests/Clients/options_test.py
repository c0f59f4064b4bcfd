"""Walks spinectl's whole command tree: shared options before the verb, --keyspace, and FHIR verbs without a server."""

import argparse
import json
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Cluster"))
from lib import processes
from lib.checks import Checks

# The verbs, or families of verbs, that act on the keyspace which --keyspace names.
USE_KEYSPACE = ("put", "get", "del", "txn", "watch", "lease", "query", "history", "status", "retention", "hold", "mirror",
                "context set", "role get", "role grant-permission", "role revoke-permission", "audit set", "audit search")
# Tests/Recovery checks these against repositories.
RECOVERY = ("backup", "snapshot", "drill")
# These need a key or a signed approval first. They then refuse --keyspace as `approval remove` does.
NEED_KEYS = ("approval enrol", "approval submit")
# Arguments that a verb needs in order to get as far as connecting, where "1" for each required one does not do.
ARGUMENTS = {"keyspace delete": ["k", "--confirm", "k"], "member add": ["n", "--peer-urls", "http://127.0.0.1:1"],
             "member update": ["1", "--peer-urls", "http://127.0.0.1:1"], "shard split": ["k", "--shard", "1"],
             "zones prefer": ["z"], "user add": ["u", "--password-file", "password"], "user passwd": ["u", "--password-file", "password"]}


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


def check_tree(checks, spinectl, port):
    verbs = list(leaves(json.loads(spinectl("--experimental-dump-help").stdout)["command"]))
    # The invalid timeout stops every verb before it does anything.
    values = {"timeout": "0", "endpoints": f"127.0.0.1:{port}", "url": f"http://127.0.0.1:{port}/fhir", "keyspace": "k",
              "context": "c", "cacert": "f", "cert": "f", "key": "f", "credentials": "f", "token-file": "f", "base": "fhir"}

    def misread(verb):
        words, options, required = verb
        shared = [word for name, value in values.items() if name in options for word in (f"--{name}", value)]
        wanted = spinectl(*words, *shared, *required)
        found = [spinectl(*words[:at], *shared, *words[at:], *required) for at in range(len(words))]
        return [(words, one.stderr) for one in found if (one.returncode, one.stderr) != (64, wanted.stderr) or "Unknown option" in one.stderr]

    def ignored(verb):
        words, _, required = verb
        said = spinectl(*words, *required, "--keyspace", "k", "--endpoints", values["endpoints"], "--timeout", 1).stderr
        return [] if "--keyspace" in said.partition("Usage:")[0] else [(words, said)]

    def failures(test, chosen):
        assert len(chosen) > 40, len(chosen)
        with ThreadPoolExecutor(2) as pool:
            return [failure for found in pool.map(test, chosen) for failure in found]

    with checks.check("shared options may stand before every word of every verb"):
        wrong = failures(misread, [verb for verb in verbs if "timeout" in verb[1]])
        assert not wrong, wrong
    with checks.check("so they may before an alias and a default verb, and a misspelt verb is named"):
        for words in (["zone", "show"], ["zones"], ["approval", "enroll", "a", "b"]):
            assert "Unknown option" not in spinectl("--timeout=0", *words).stderr, words
        assert "lisst" in spinectl("--timeout=0", "shard", "lisst").stderr
    with checks.check("a verb that has no use for --keyspace says so"):
        wrong = failures(ignored, [verb for verb in verbs if "keyspace" in verb[1]
                                   and not {verb[0][0], " ".join(verb[0])} & {*USE_KEYSPACE, *RECOVERY, *NEED_KEYS}])
        assert not wrong, wrong


def check_no_server(checks, spinectl, port, folder):
    url = f"http://127.0.0.1:{port}/fhir"
    (folder / "package").mkdir()
    (folder / "package" / "package.json").write_text('{"name": "p", "version": "1"}')
    (folder / "package" / "v.json").write_text('{"resourceType": "ValueSet", "url": "urn:v", "status": "active"}')
    (folder / "p.json").write_text('{"resourceType": "Patient", "id": "p"}')
    for words in (["fhir", "export", "out"], ["fhir", "import", "p.json"], ["fhir", "package", "install", "package"], ["pds", "block", "list"]):
        with checks.check(f"{' '.join(words)} says at once that no server listens, and soon gives up"):
            got = spinectl(*words, "--url", url)
            assert got.returncode == 1 and "retrying for up to 3 s" in got.stderr and f"no server is available; http://127.0.0.1:{port}/" in got.stderr, got
    with checks.check("--timeout makes it wait for a server that is starting"):
        assert "retrying for up to 4 s" in spinectl("fhir", "export", "out", "--url", url, "--timeout", 4).stderr


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=Path, required=True)
    program = parser.parse_args().bin.resolve() / "spinectl"
    processes.exit_on_signals()
    checks = Checks("options")
    # A port that is bound and not listening refuses connections, and no other process can take it.
    with processes.scratch() as folder, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("SPINE_", "XDG_"))} | {"HOME": str(folder)}

        def spinectl(*words):
            return subprocess.run([program, *map(str, words)], cwd=folder, env=environment, stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, timeout=180, check=False)

        (Path(folder) / "password").write_text("a long enough password")
        (Path(folder) / "password").chmod(0o600)
        check_tree(checks, spinectl, closed.getsockname()[1])
        check_no_server(checks, spinectl, closed.getsockname()[1], Path(folder))
    checks.finish()


if __name__ == "__main__":
    main()
