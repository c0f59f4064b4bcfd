"""Rewrites docs/reference/cli.md from the programs' parsers, and docs/reference/grpc.md from the proto files."""

import argparse
import itertools
import json
import re
import subprocess
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
PROTOS = Path("Sources/Platform/WireProtocol/Protos")
COMMAND = "python3 Tests/Process/Docs/reference.py --bin"
# An option that this many commands have is described once.
SHARED_MIN = 4
# Their defaults follow the cgroup's memory limit, and the page must be the same on every machine.
MACHINE_DEPENDENT = {"--cache-bytes", "--request-memory-bytes"}

CLI_INTRODUCTION = f"""# Command line

The commands of `spinectl`, and the flags of [`spined`](#spined). Each command also takes `--help` and `--version`. The
[tutorial](../tutorial.md) shows them in use, and the [gRPC reference](grpc.md) lists the calls behind them.

`{COMMAND} .build/bin` generates this page from the programs' help."""

GRPC_INTRODUCTION = f"""# gRPC API

Every member serves these services on its client port. The metadata `spine-keyspace` selects a keyspace (default:
`default`), and `token` carries the token from `Auth.Authenticate`. See also [roles](../security.md#roles), the
[differences from etcd](../divergence.md), the [command line](cli.md), and [Python, JSON and `grpcurl`](../client/other-languages.md).

Each service links to the proto file that defines its messages. [Those of `Records`](#messages-of-records), the API for
applications, are also listed here. `{COMMAND} .build/bin` generates this page from the proto files."""


def inline(text: str) -> str:
    """Plain text with `code` as one line of Markdown. The path of a page becomes a link."""
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    for index in range(0, len(parts), 2):
        escaped = re.sub(r"([\\<*\[])", r"\\\1", parts[index])
        parts[index] = re.sub(r"\bdocs/([\w/-]+\.md)", r"[\1](../\1)", escaped)
    return "".join(parts)


def paragraphs(text: str) -> Iterator[str]:
    """Plain text as Markdown blocks. Indented lines are preformatted."""
    for index, part in enumerate(re.split(r"(?m)(^ .*(?:\n+ .*)*)", text)):
        if index % 2:
            yield f"```\n{textwrap.dedent(part)}\n```"
        else:
            yield from (inline(paragraph) for paragraph in part.split("\n\n") if paragraph.strip())


def table(columns: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [columns, *rows]]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


@dataclass(frozen=True)
class Argument:
    names: str
    """Empty for a positional argument."""
    usage: str
    meaning: str
    is_required: bool


@dataclass
class Command:
    path: str
    """The words after the program's name."""
    description: str
    arguments: list[Argument]
    subcommands: list["Command"]

    def walk(self) -> Iterator["Command"]:
        yield self
        for subcommand in self.subcommands:
            yield from subcommand.walk()

    def leaves(self) -> set[str]:
        return {command.path for command in self.walk() if not command.subcommands}


def read_argument(dump: dict[str, Any]) -> Argument:
    names = ", ".join(("--" if name["kind"] == "long" else "-") + name["name"] for name in dump.get("names", []))
    value = "" if dump["kind"] == "flag" else "|".join(dump.get("allValues", [])) or dump["valueName"].upper()
    meaning = f"{dump.get('abstract', '')} {dump.get('discussion', '')}"
    if dump.get("defaultValue") and names not in MACHINE_DEPENDENT:
        meaning += f" (default: {dump['defaultValue']})"
    usage = f"{names} {value}".strip() + ("…" if dump["isRepeating"] and not value.endswith("…") else "")
    return Argument(names, usage, inline(meaning), not dump["isOptional"])


def read_command(dump: dict[str, Any], path: str = "") -> Command:
    summary = dump.get("abstract", "")
    if dump.get("aliases"):
        summary += f" Alias: `{'`, `'.join(dump['aliases'])}`."
    if dump.get("defaultSubcommand"):
        summary += f" The default subcommand is `{dump['defaultSubcommand']}`."
    arguments = [read_argument(argument) for argument in dump.get("arguments", []) if argument["shouldDisplay"]]
    subcommands = [read_command(child, f"{path} {child['commandName']}".strip()) for child in dump.get("subcommands", [])
                   if child["shouldDisplay"] and child["commandName"] != "help"]
    return Command(path, f"{summary}\n\n{dump.get('discussion', '')}",
                   [argument for argument in arguments if argument.names not in ("-h, --help", "--version")], subcommands)


def output(program: Path, *words: str) -> str:
    return subprocess.run([program, *words], stdout=subprocess.PIPE, encoding="utf-8", timeout=60, check=True).stdout


def read_program(program: Path) -> Command:
    dump = json.loads(output(program, "--experimental-dump-help"))
    if dump["serializationVersion"] != 0:
        raise ValueError(f"{program} dumps its help in the unknown format {dump['serializationVersion']}")
    return read_command(dump["command"])


def shown_options(help_text: str) -> set[str]:
    """The options that a help describes or names as connection options."""
    return {name for label in re.findall(r"(?m)^  (-[\w-]+(?:(?:,? |/)-[\w-]+)*)", help_text) for name in re.findall(r"-[\w-]+", label)}


def drop_unused_options(program: Path, root: Command) -> None:
    """The dump has every option that a command accepts, and --help only those that apply to it."""
    for command in root.walk():
        if not command.subcommands:
            shown = shown_options(output(program, *command.path.split(), "--help"))
            command.arguments = [argument for argument in command.arguments
                                 if not argument.names or shown.intersection(argument.names.split(", "))]


def verb_index(program: Path, root: Command) -> str:
    """The verbs by group. The dump has no groups, so they come from the headings of --help."""
    groups = {title.strip() or "COMMANDS": re.findall(r"(?m)^  ([a-z][\w-]*)", body)
              for title, body in re.findall(r"(?m)^(.*)SUBCOMMANDS:\n((?:.+\n)+)", output(program, "--help"))}
    differences = {verb for verbs in groups.values() for verb in verbs} ^ {verb.path for verb in root.subcommands}
    if differences:
        raise ValueError(f"{program} --help and its dump disagree about {sorted(differences)}")
    return table(["Group", "Commands"], [[title, ", ".join(f"[`{verb}`](#{verb})" for verb in verbs)]
                                         for title, verbs in groups.items()])


def name_commands(command: Command, paths: set[str]) -> list[str]:
    """The fewest names that cover `paths`: a verb stands for all its subcommands."""
    if command.leaves() <= paths:
        return [f"`{command.path}`"]
    return [name for subcommand in command.subcommands for name in name_commands(subcommand, paths)]


def describe_command(command: Command, shared: set[Argument], common: set[Argument]) -> Iterator[str]:
    yield f"{'###' if ' ' in command.path else '##'} {command.path}"
    arguments = sorted((argument for argument in command.arguments if argument not in common),
                       key=lambda argument: bool(argument.names))
    # An optional flag that is described below is left out of the synopsis.
    synopsis = [argument.usage if argument.is_required else f"[{argument.usage}]" for argument in arguments
                if argument.is_required or not argument.names or argument in shared or not argument.meaning]
    if synopsis:
        yield f"`spinectl {command.path} {' '.join(synopsis)}`"
    yield from paragraphs(command.description)
    own = [f"- `{argument.usage}`: {argument.meaning}" for argument in arguments if argument not in shared and argument.meaning]
    if own:
        yield "\n".join(own)


def cli_page(binaries: Path) -> Iterator[str]:
    root = read_program(binaries / "spinectl")
    drop_unused_options(binaries / "spinectl", root)
    commands, leaves = list(root.walk())[1:], root.leaves()
    users: dict[Argument, set[str]] = defaultdict(set)
    for command in commands:
        for argument in command.arguments:
            if argument.names and not command.subcommands:
                users[argument].add(command.path)
    shared = [option for option, paths in users.items() if len(paths) >= SHARED_MIN]
    common = [option for option in shared if len(users[option]) > len(leaves) / 2]

    yield CLI_INTRODUCTION
    yield from paragraphs(root.description)
    yield verb_index(binaries / "spinectl", root)
    yield "## Shared options"
    yield "Most commands take these options, which are not repeated below. `spinectl help connection` prints the connection options."
    yield table(["Option", "Meaning"], [[f"`{option.usage}`", option.meaning] for option in common])
    exceptions: dict[str, list[str]] = defaultdict(list)
    for option in common:
        exceptions[", ".join(name_commands(root, leaves - users[option]))].append(f"`{option.names}`")
    yield table(["Options", "Commands that lack them, or have their own"],
                [[", ".join(options), names] for names, options in exceptions.items() if names])
    yield "Several commands take these."
    yield table(["Option", "Meaning", "Commands"],
                [[f"`{option.usage}`", option.meaning, ", ".join(name_commands(root, users[option]))]
                 for option in shared if option not in common])
    for command in commands:
        yield from describe_command(command, set(shared), set(common))

    server = read_program(binaries / "spined")
    yield "## spined"
    yield from paragraphs(server.description)
    yield "[Flags](flags.md) covers variables, the configuration file, and the flags of etcd that are ignored or refused."
    yield table(["Flag", "Meaning"], [[f"`{flag.names}`", flag.meaning] for flag in server.arguments])


@dataclass
class Declaration:
    """A statement of a proto file, without its final semicolon or its block."""

    text: str
    comment: str = ""
    children: list["Declaration"] = field(default_factory=list)

    def named(self, *keywords: str) -> Iterator[tuple[str, "Declaration"]]:
        for child in self.children:
            keyword, _, name = child.text.partition(" ")
            if keyword in keywords:
                yield name, child


def read_proto(path: Path) -> Declaration:
    """A comment belongs to the declaration on its line, or else to the one directly below it."""
    scopes, comment, text = [Declaration("")], "", ""
    for line in path.read_text(encoding="utf-8").splitlines():
        code, _, remark = line.partition("//")
        comment = comment + remark.removeprefix(" ") + "\n" if line.strip() else ""
        for piece in re.split(r"([{};])", code):
            if piece == "}":
                scopes.pop()
            elif piece in ("{", ";"):
                declaration = Declaration(" ".join(text.split()), comment.strip("\n"))
                scopes[-1].children.append(declaration)
                comment = text = ""
                if piece == "{":
                    scopes.append(declaration)
            else:
                text += f" {piece}"
    if len(scopes) != 1 or text.strip():
        raise ValueError(f"{path} ends inside a declaration")
    return scopes[0]


def describe_method(method: Declaration) -> list[str]:
    found = re.fullmatch(r"rpc (\w+) ?\((.+)\) returns \((.+)\)", method.text)
    if not found:
        raise ValueError(f"cannot parse the method '{method.text}'")
    return [f"`{found[1]}`", f"`{found[2]}` → `{found[3]}`", inline(method.comment)]


def describe_fields(scope: Declaration, indent: str = "") -> Iterator[str]:
    for member in scope.children:
        if not member.text.startswith(("message ", "enum ", "reserved ", "option ")):
            yield f"{indent}- `{member.text.partition(' =')[0]}`" + (f": {inline(member.comment)}" if member.comment else "")
            yield from describe_fields(member, indent + "  ")


def describe_messages(scope: Declaration, prefix: str = "") -> Iterator[str]:
    for name, message in scope.named("message", "enum"):
        yield f"### {prefix}{name}"
        yield from paragraphs(message.comment)
        yield "\n".join(describe_fields(message)) or "No fields."
        yield from describe_messages(message, f"{prefix}{name}.")


def grpc_page() -> Iterator[str]:
    files = {path.relative_to(ROOT): read_proto(path) for path in sorted((ROOT / PROTOS).rglob("*.proto"))}
    services = [(f"{package}.{name}", service, path) for path, file in files.items()
                for (package, _), (name, service) in itertools.product(file.named("package"), file.named("service"))]
    yield GRPC_INTRODUCTION
    yield ", ".join(f"[{name.split('.')[-1]}](#{name.replace('.', '').lower()})" for name, _, _ in services)
    for name, service, path in services:
        yield f"## {name}"
        yield f"[`{path.relative_to(PROTOS)}`](../../{path})"
        yield from paragraphs(service.comment)
        yield table(["Method", "Messages", "Notes"], [describe_method(method) for _, method in service.named("rpc")])
    yield "## Messages of Records"
    yield from describe_messages(files[PROTOS / "spine/v1/records.proto"])


def pages(binaries: Path) -> dict[Path, str]:
    """The text that each generated page should have."""
    return {ROOT / "docs/reference" / name: "\n\n".join(blocks) + "\n"
            for name, blocks in (("cli.md", cli_page(binaries)), ("grpc.md", grpc_page()))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", required=True, type=Path, help="the directory with spinectl and spined")
    for path, text in pages(parser.parse_args().bin.absolute()).items():
        path.write_text(text, encoding="utf-8")
        print(f"wrote {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
