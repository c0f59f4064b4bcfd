"""The public API of the library products, one line per fact, from `swift-symbolgraph-extract`."""

import itertools
import json
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from Compatibility.releases import Release

# Each with the cluster level of its first release. No other module of the package has a public declaration.
PRODUCTS = {"SpineClient": 1, "SpineTesting": 1, "SpineFHIR": 3, "SpineSigning": 4}
TOOL_SECONDS = 600

Json = dict[str, Any]


def products(release: Release) -> list[str]:
    return [module for module, level in PRODUCTS.items() if level <= release.level]


def tool(name: str) -> Path:
    """A program of the toolchain. Not all of them are on the PATH."""
    info = json.loads(subprocess.check_output(["swiftc", "-print-target-info"], timeout=TOOL_SECONDS))
    return Path(shutil.which(name) or Path(info["paths"]["runtimeResourcePath"]).parent.parent / "bin" / name)


def import_flags(build: Path) -> list[str]:
    """The flags that find the modules of a SwiftPM build, C modules included."""
    commands = json.loads((build / "description.json").read_text())["swiftCommands"].values()
    flags = ["-I", str(build / "Modules")]
    for command in commands:
        if command["moduleName"] in PRODUCTS:
            for word, value in itertools.pairwise(command["otherArguments"]):
                if word == "-Xcc" or word in ("-target", "-module-cache-path") and word not in flags:
                    flags += [word, value]
    return flags


def extract(flags: list[str], scratch: Path, modules: Iterable[str] = PRODUCTS) -> set[str]:
    """The facts of the modules. The symbol graphs are written to `scratch`."""
    extractor = tool("swift-symbolgraph-extract")
    for module in modules:
        subprocess.run([extractor, "-module-name", module, "-minimum-access-level", "public",
                        "-skip-synthesized-members", "-output-dir", scratch, *flags],
                       check=True, timeout=TOOL_SECONDS)
    return {fact for path in scratch.glob("*.symbols.json") for fact in facts(json.loads(path.read_text()))}


def facts(graph: Json) -> Iterator[str]:
    """Lines of the form `NAME | KIND | DETAIL`."""
    names = {}
    for symbol in graph["symbols"]:
        name = ".".join([graph["module"]["name"], *symbol["pathComponents"]])
        names[symbol["identifier"]["precise"]] = name
        text, defaults = declaration(symbol)
        yield f"{name} | {symbol['kind']['identifier'].removeprefix('swift.')} | {text}"
        for position in defaults:
            yield f"{name} | default | parameter {position} of {text}"
    for relation in graph["relationships"]:
        source = names.get(relation["source"], relation["source"])
        target = names.get(relation["target"]) or relation.get("targetFallback", relation["target"])
        if relation["kind"] in ("conformsTo", "inheritsFrom"):
            conditions = [f"{c['lhs']} {c['kind']} {c['rhs']}" for c in relation.get("swiftConstraints", [])]
            yield f"{source} | {relation['kind']} | " + " where ".join([target, *conditions])


def declaration(symbol: Json) -> tuple[str, list[int]]:
    """The declaration without default values and internal parameter names, and the positions (from 1)
    of the parameters that have a default. A release may add a default or rename an internal name."""
    text = "".join("\0" if fragment["kind"] == "internalParam" else fragment["spelling"]
                   for fragment in symbol["declarationFragments"]).replace(" \0", "").replace("\0", "_")
    if "functionSignature" not in symbol and symbol["kind"]["identifier"] != "swift.enum.case":
        return " ".join(text.split()), []
    kept, defaults = "", []
    depth, position, in_default, in_string = 0, 1, False, False
    for at, character in enumerate(text):
        if character == '"' and text[at - 1] != "\\":
            in_string = not in_string
        elif in_string:
            pass
        elif character in "([{" or character == "<" and not in_default:
            depth += 1
        elif character in ")]}" or character == ">" and not in_default and text[at - 1] != "-":
            depth -= 1
            in_default = in_default and depth > 0
        elif depth == 1 and character == "," and text[:at].count("(") > text[:at].count(")"):
            position, in_default = position + 1, False
        elif depth == 1 and not in_default and text.startswith(" = ", at):
            defaults.append(position)
            in_default = True
        if not in_default:
            kept += character
    return " ".join(kept.split()), defaults


def breaks(released: set[str], current: set[str]) -> list[str]:
    """The differences that can stop a program written for `released` from compiling."""
    found = [f"removed or changed: {fact}" for fact in released - current]
    enums = {fact.split(" | ")[0] for fact in released if fact.split(" | ")[1] == "enum"}
    for fact in current - released:
        name, kind, _ = fact.split(" | ", 2)
        # The package is built without library evolution, so a switch over any public enum needs no default.
        if kind == "enum.case" and name.rpartition(".")[0] in enums:
            found.append(f"new case in a released enum: {fact}")
    return sorted(found)
