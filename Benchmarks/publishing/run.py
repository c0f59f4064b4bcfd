"""The results of one published run: the JSON lines of its suites, each suite's closed by a line of case `finished`."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from suites.results import Results

Line = dict[str, Any]

HEAD_TO_HEAD = ("get:1,get:256,get-serializable:1,get-serializable:256,native-get:256,put:1,put:256,native-put:256,"
                "mixed:256,range:64,transaction:256,watch:100")
# Each suite's options for a full run and for a quick one.
SUITES = {
    "national": ("", "--quick --sizes 300,3000 --rate 100 --steady-seconds 2"),
    "head-to-head": (f"--cases {HEAD_TO_HEAD} --batch-load --seconds 3 --put-seconds 8 --no-check --excuse-etcd",
                     f"--cases {HEAD_TO_HEAD} --quick --seconds 0.3 --keys 2000 --no-check --excuse-etcd"),
    "security": ("--seconds 3 --put-seconds 8", "--quick --seconds 0.5 --keys 2000"),
    "fhir": ("--sizes 10000,100000 --seconds 3", "--quick --sizes 600,2000 --seconds 0.5"),
    "size": ("", "--quick --patients 2000 --seconds 0.3"),
    "recovery": ("--sizes 500 --no-replay", "--quick --sizes 5 --no-replay"),
    "backups": ("--no-chain", "--quick --no-chain")}
FINISHED = "finished"
# The fields that must be equal, and their names in a refusal.
SAME = {"commit": "commits", "machine": "machines", "etcd": "versions of etcd",
        "programs": "builds of spined and spinectl", "is_quick": "quick and full suites"}


class Refusal(Exception):
    """Why nothing is published."""


def draft_reasons(conditions: Line) -> list[str]:
    """Why figures that are measured under these conditions may not go into the repository's pages."""
    commit, etcd = conditions["commit"], conditions["etcd"]
    # `bench size` starts no etcd, so it records whichever one is installed.
    needs_etcd = not conditions.get("is_separate")
    return [reason for applies, reason in (
        (commit.endswith("-dirty"), f"the tree has uncommitted changes ({commit})"),
        (commit == "unknown", "the commit is unknown"),
        (conditions["is_quick"], "the run is --quick"),
        (conditions["is_debug"], "the programs are a debug build"),
        (needs_etcd and not etcd.startswith("etcd 3.5."), f"the targets are stated for etcd 3.5, but the run has {etcd}"),
        (not conditions["has_synthea"], "the Synthea bundles are not in ../shared/fhir/synthea")) if applies]


def refuse_mixture(lines: Sequence[Line]) -> None:
    for name, plural in SAME.items():
        if len(values := {json.dumps(line[name], sort_keys=True) for line in lines if name in line}) > 1:
            raise Refusal(f"one run cannot mix {plural}: {' and '.join(sorted(values))}")


def refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not a number")


def read_lines(file: Path) -> list[Line]:
    lines = []
    for number, text in enumerate(file.read_bytes().splitlines(), 1):
        try:
            line = json.loads(text, parse_constant=refuse_constant)
        except ValueError as error:
            raise Refusal(f"{file}, line {number}, is not JSON: {error}") from None
        if not isinstance(line, dict):
            raise Refusal(f"{file}, line {number}, is not a JSON object")
        needed: dict[str, type] = dict.fromkeys(("suite", "case", "commit", "etcd", "command", "time"), str) | {"machine": dict}
        if line.get("case") == FINISHED:
            needed |= {"programs": str, "version": str, "lines": int, **dict.fromkeys(("is_quick", "is_debug", "has_synthea"), bool)}
        if missing := [name for name, kind in needed.items() if not isinstance(line.get(name), kind)]:
            raise Refusal(f"{file}, line {number}, has no valid {', '.join(missing)}")
        lines.append(line)
    return lines


def encoded(lines: Sequence[Line]) -> str:
    return "".join(json.dumps(line) + "\n" for line in lines)


def missing_suites(lines: Sequence[Line]) -> list[str]:
    finished = {line["suite"] for line in lines if line["case"] == FINISHED}
    return [suite for suite in SUITES if suite not in finished]


@dataclass
class Run:
    """Has every suite once, from one commit on one machine. Only a `size` from `--size-from` may have others."""

    lines: list[Line]

    def __post_init__(self) -> None:
        self.has_separate_size = any(line.get("is_separate") for line in self.of("size", FINISHED))
        refuse_mixture(self.of("size"))
        refuse_mixture([line for line in self.lines if line["suite"] != "size" or not self.has_separate_size])
        if missing := missing_suites(self.lines):
            raise Refusal(f"the results lack {', '.join(missing)}: complete them with `bench publish --resume FILE`")
        if repeated := [suite for suite in SUITES if len(self.of(suite, FINISHED)) > 1]:
            raise Refusal(f"the results have more than one run of {', '.join(repeated)}")
        for suite in SUITES:
            if (found := len(self.of(suite)) - 1) != (written := self.one(suite, FINISHED)["lines"]):
                raise Refusal(f"the results have {found} lines of {suite}, but that suite wrote {written}")

    def of(self, suite: str, ending: str = "") -> list[Line]:
        """The suite's lines whose case has this ending."""
        return [line for line in self.lines if line["suite"] == suite and line["case"].endswith(ending)]

    def one(self, suite: str, case: str) -> Line:
        for line in self.of(suite):
            if line["case"] == case:
                return line
        raise Refusal(f"the results of {suite} lack the case \"{case}\"")

    def draft_reasons(self) -> list[str]:
        return list(dict.fromkeys(reason for suite in SUITES for reason in draft_reasons(self.one(suite, FINISHED))))

    def other_cores(self, suite: str) -> float:
        """The most that other work used during one of the suite's measurements, or on average over the suite."""
        return float(max(line.get("cores_used_by_others", 0) for line in self.of(suite)))

    def provisional_suites(self) -> list[str]:
        return [suite for suite in SUITES if self.other_cores(suite) > Results.OTHERS_MAX]
