"""Writes manual pages from the JSON that `PROGRAM --experimental-dump-help` prints.

A program gets one page, and so does each of its commands, such as spinectl-member(1).
"""

import argparse
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Info = dict[str, Any]

# Their defaults depend on the memory of the machine that prints the help, and their text says so.
MACHINE_DEFAULTS = {"cache-bytes", "request-memory-bytes"}
SPINED_SECTIONS = """.SH ENVIRONMENT
Each flag that etcd also has can be set by a variable, such as ETCD_DATA_DIR.
Flags override variables, and variables override the configuration file.
.SH SIGNALS
SIGTERM and SIGINT hand over leadership and stop the node.
SIGHUP reads the encryption key again, and does nothing without encryption.
.SH FILES
.TP
.I /etc/spine/spined.yaml
The configuration of spined.service.
.TP
.I /var/lib/spine
Its data, which is kept when the package is removed or purged.
.TP
.I /usr/share/doc/spine\\-record\\-store/operations
The runbooks."""


def escaped(text: str) -> str:
    """As roff text: no line can be taken for a request, and options can be copied."""
    text = text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq").replace("`", "\\(ga")
    text = "".join(letter if letter.isascii() else f"\\[u{ord(letter):04X}]" for letter in text)
    return "\n".join("\\&" + line if line.startswith(".") else line or ".sp" for line in text.splitlines())


def spelled(name: Info) -> str:
    return ("--" if name["kind"] == "long" else "-") + str(name["name"])


def shown(command: Info, key: str) -> list[Info]:
    return [item for item in command.get(key, []) if item.get("shouldDisplay", True)]


def words(command: Info) -> list[str]:
    return [*command.get("superCommands", []), command["commandName"]]


def synopsis(command: Info) -> Iterator[str]:
    parts = ["[options]"]
    for argument in shown(command, "arguments"):
        value = f"<{argument.get('valueName')}>" + ("..." if argument["isRepeating"] else "")
        if argument["kind"] == "positional":
            parts.append(f"[{value}]" if argument["isOptional"] else value)
        elif not argument["isOptional"]:
            parts.append(spelled(argument["preferredName"]) + (f" {value}" if argument["kind"] == "option" else ""))
    if shown(command, "subcommands"):
        parts.append("<command>")
    yield f"\\fB{escaped(' '.join(words(command)))}\\fR {escaped(' '.join(parts))}"


def description(item: Info) -> Iterator[str]:
    if text := "\n\n".join(item[key] for key in ("abstract", "discussion") if item.get(key)):
        yield escaped(text)


def arguments(command: Info) -> Iterator[str]:
    for argument in shown(command, "arguments"):
        names = ", ".join(f"\\fB{escaped(spelled(name))}\\fR" for name in argument.get("names", []))
        value = "" if argument["kind"] == "flag" else f"\\fI{escaped(argument['valueName'])}\\fR"
        yield ".TP"
        yield f"{names} {value}".strip()
        yield from description(argument)
        if argument.get("allValues"):
            yield escaped(f"Values: {', '.join(argument['allValues'])}.")
        if argument.get("defaultValue") and argument.get("valueName") not in MACHINE_DEFAULTS:
            yield escaped(f"Default: {argument['defaultValue']}.")


def descendants(command: Info) -> Iterator[Info]:
    for child in shown(command, "subcommands"):
        yield child
        yield from descendants(child)


def drop_unused_options(program: Path, command: Info) -> None:
    """The dump has every option that a command accepts, and --help only those that apply to it."""
    text = subprocess.check_output([program, *words(command)[1:], "--help"], encoding="utf-8")
    labels = " ".join(re.findall(r"(?m)^  (-[\w-]+(?:(?:,? |/)-[\w-]+)*)", text))
    named = set(re.findall(r"-[\w-]+", labels))
    command["arguments"] = [argument for argument in shown(command, "arguments")
                            if argument["kind"] == "positional" or named.intersection(map(spelled, argument["names"]))]


def page(command: Info, version: str) -> Iterator[str]:
    name = "-".join(words(command))
    day = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
    summary = " ".join(command.get("abstract", name).split()).split(". ")[0].rstrip(".")
    yield f'.TH {escaped(name.upper())} 1 {day} "{version}" "Spine record store"\n.nh\n.ad l'
    yield f".SH NAME\n{escaped(name)} \\- {escaped(summary)}\n.SH SYNOPSIS"
    yield from synopsis(command)
    yield ".SH DESCRIPTION"
    yield from description(command)
    yield ".SH OPTIONS"
    yield from arguments(command)
    if shown(command, "subcommands"):
        yield ".SH COMMANDS"
    if command.get("superCommands"):
        for child in descendants(command):
            yield f".SS {escaped(' '.join(words(child)[1:]))}"
            yield from synopsis(child)
            yield ".PP"
            yield from description(child)
            yield from arguments(child)
    else:
        for child in shown(command, "subcommands"):
            yield f".TP\n\\fB{escaped('-'.join(words(child)))}\\fR(1)\n{escaped(child.get('abstract', ''))}"
    if name == "spined":
        yield SPINED_SECTIONS
    yield ".SH SEE ALSO"
    yield ", ".join(f"\\fB{other}\\fR(1)" for other in ("spined", "spinectl") if other != name)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("--version", required=True)
    parser.add_argument("--output", type=Path, required=True)
    options = parser.parse_args()
    program = json.loads(subprocess.check_output([options.program, "--experimental-dump-help"]))["command"]
    program["subcommands"] = [child for child in shown(program, "subcommands") if child["commandName"] != "help"]
    for command in descendants(program):
        if not shown(command, "subcommands"):
            drop_unused_options(options.program, command)
    for command in [program, *program["subcommands"]]:
        path = options.output / f"{'-'.join(words(command))}.1"
        path.write_text("\n".join(page(command, options.version)) + "\n")


if __name__ == "__main__":
    main()
