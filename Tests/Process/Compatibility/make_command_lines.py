"""Writes command-lines.jsonl: command lines that a release accepts, and that every later one must.

    /usr/bin/python3 Tests/Process/Compatibility/make_command_lines.py --bin DIR VERSION

They are the examples of the release's CLI reference, and lines that use each alias, option and listed value of each command.
Options that the release refuses in every line tried are printed: add to VALUES or COMPANIONS if a line should exist.
"""

import argparse
import json
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from Compatibility.command_lines import refusal
from Compatibility.releases import RELEASES

Json = dict[str, Any]
Line = tuple[str, ...]
TIME = "2026-03-01T09:30:00Z"
SIGNER = "ed25519:8fefaf55fc48ecb8dd064398da04834aabc7c7767381437c905519a88c048c0f"
HASH = "ab" * 32
TOKENS = "--fhir-jwks jwks.json --fhir-issuer urn:issuer --fhir-audience urn:audience"
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
# For options without a default: by name, or else the first of GUESSES that is accepted.
VALUES = {"--keyspace": "default", "--endpoints": "127.0.0.1:2379", "--recipient": RECIPIENT, "--base": "fhir",
          "--url": "http://localhost:8080/fhir", "--scope": "system/*.rs", "--skip": "tls", "--into": "fhir-new", "--logger": "zap",
          "--object-lock": "none", "--to-revision": "default=3", "--checkpoint": f"3:{HASH}", "--manifest-sha256": HASH,
          "--config-file": "/dev/null", "--fhir-trusted-proxies": "127.0.0.1", "--fhir-time-zone": "UTC",
          "--distrust": f"{SIGNER}@{TIME}", **dict.fromkeys(("--trusted-before", "--to-time", "--incident-time"), TIME),
          "--record": "Patient/ada", "--keep-bytes": "65536", "--log-format": "json", "--exclude": f"name@{TIME}..",
          "--exclude-transaction": "fhir@3", "--exclude-entry": f"name@{TIME}", "--exclude-file": "/dev/null",
          **{f"--{service}-base": "fhir" for service in ("pds", "nrl", "eps", "scr")}}
GUESSES = ("3", TIME, "10m", "name", "https://host.example", HASH, "5f0c8a52-7c1e-4d0b-9a53-0b1d2c3e4f50")
# Options that are accepted only with others.
COMPANIONS = {"--cert": "--key key.pem", "--key": "--cert cert.pem", "--undo": "fhir-gp --into fhir-new",
              "--from-cert": "--from-key key.pem", "--from-key": "--from-cert cert.pem", "--shard": "people",
              "--default": "--rate 3", "--remove": "--default", "--plan": "incident --identity identity.txt",
              "--log": "--repository backups --identity key.txt", "--repository": "--identity key.txt",
              "--identity": "--repository backups", "--encryption-key-file": "--data-dir data",
              "--encryption-key-command": "--data-dir data", "--encryption-key-timeout": "--data-dir data --encryption-key-file key",
              **{f"--fhir-{name}": TOKENS for name in ("jwks", "issuer", "audience", "jwks-trusted-ca-file", "token-endpoint",
                                                      "authorization-endpoint", "smart-capabilities")}}


def examples(command: Json) -> list[Line]:
    text = command.get("discussion", "").replace("\\\n", " ").replace("$(age-keygen -y identity.txt)", RECIPIENT)
    return [tuple(shlex.split(re.split(r" +(?:[|<>#]|&&)", found)[0]))
            for found in re.findall(r"(?m)^ +(?:.*\| )?(spinectl .*)", text)]


def uses(command: Json) -> Iterator[list[Line]]:
    """For each spelling and listed value of an option, the ways to give it."""
    for argument in command.get("arguments", []):
        for index, name in enumerate(argument.get("names", [])):
            option = ("--" if name["kind"] == "long" else "-") + name["name"]
            if option in ("-h", "--help", "--version") or not argument["shouldDisplay"]:
                continue
            known = [value for value in (VALUES.get(option), argument.get("defaultValue")) if value]
            if argument["kind"] == "flag":
                choices = [[(option,)]]
            elif listed := argument.get("allValues"):
                choices = [[(option, value)] for value in (listed[:1] if index else listed)]
            else:
                choices = [[(option, value) for value in (*known, *(() if option == "--keyspace" else GUESSES))]]
            for ways in choices:
                yield [each for way in ways for each in (way, (*way, *COMPANIONS.get(option, "").split()))]


def cover(starts: list[Line], wanted: list[list[Line]], refused: Callable[[Line], str | None]) -> Iterator[Line]:
    """All options in one line if that is accepted, and otherwise each half of them."""
    if len(wanted) == 1:
        tried = [start + way for way in wanted[0] for start in starts]
        if line := next((line for line in tried if not refused(line)), None):
            yield line
        elif not any(wanted[0][0][0] in start for start in starts):
            print(f"left out: {shlex.join(tried[0])}: {refused(tried[0])}", flush=True)
    elif not refused(line := starts[0] + tuple(word for ways in wanted for word in ways[0])):
        yield line
    else:
        for half in (wanted[:len(wanted) // 2], wanted[len(wanted) // 2:]):
            yield from cover(starts, half, refused)


def lines(command: Json, path: Line, refused: Callable[[Line], str | None]) -> Iterator[Line]:
    shown = examples(command)
    for line in shown:
        if refused(line):
            print(f"left out the example: {shlex.join(line)}: {refused(line)}", flush=True)
        else:
            yield line
    for child in command.get("subcommands", []):
        if child["shouldDisplay"] and child["commandName"] != "help":
            own = (*path, child["commandName"])
            found = list(lines(child, own, refused))
            yield from found
            rest = next(line[len(own):] for line in found if line[:len(own)] == own)
            yield from ((*path, alias, *rest) for alias in child.get("aliases", []))
    if len(path) > 1 and not command.get("subcommands") or path == ("spined",):
        own_examples = [line for line in shown if line[:len(path)] == path]
        candidates = dict.fromkeys([path, *(line[:len(path) + 1] for line in own_examples), *own_examples])
        starts = [line for line in candidates if not refused(line)]
        assert starts, f"{shlex.join(path)} has no example that parses"
        yield starts[0]
        yield from cover([*starts, path, *(line[:-1] for line in own_examples if line[-1].startswith("--"))], list(uses(command)), refused)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="the programs of the release")
    parser.add_argument("version", choices=RELEASES)
    options = parser.parse_args()
    binaries, found = options.bin.resolve(), set()
    with tempfile.TemporaryDirectory() as folder:
        for program in ("spinectl", "spined"):
            dump = json.loads(subprocess.check_output([binaries / program, "--experimental-dump-help"]))
            found |= set(lines(dump["command"], (program,), cache(lambda line: refusal(binaries, list(line), Path(folder)))))
        # Each line of spined costs the test a process, so they are joined if that is accepted.
        server = {line for line in found if line[0] == "spined"}
        joined = ["spined", *(word for line in sorted(server) for word in line[1:])]
        if not refusal(binaries, joined, Path(folder)):
            found = found - server | {tuple(joined)}
    target = RELEASES[options.version].folder / "command-lines.jsonl"
    target.parent.mkdir(exist_ok=True)
    target.write_text("".join(json.dumps(line, ensure_ascii=False, separators=(",", ":")) + "\n" for line in sorted(found)))
    print(f"wrote {len(found)} lines to {target}")


if __name__ == "__main__":
    main()
