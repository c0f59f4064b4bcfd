"""Takes a run of `bench size` from its directory. It lasts longer than all other suites together, and shares no ratio with them."""

import json
from pathlib import Path

from suites import size_report
from suites.results import Results
from suites.size import PHASES

from .run import FINISHED, Line, Refusal, refuse_constant

# For the sizing and the recovery times.
NEEDED = ("mix", *size_report.RESTORES)
COMMAND = "Cluster/run bench size"


def why_omitted(phase: Line | None, now: Line) -> str | None:
    if phase is None:
        return "not finished"
    if phase["programs"] != now["programs"]:
        return "run with another build"
    return "disturbed by other work" if phase["cores_used_by_others"] > Results.OTHERS_MAX else None


def lines(folder: Path, now: Line) -> list[Line]:
    """`now` describes the programs at hand, because a phase does not record whether its own were a debug build."""
    file = folder / "run.json"
    try:
        done = json.loads(file.read_bytes(), parse_constant=refuse_constant)["done"]
        omitted = {phase: reason for phase in PHASES if (reason := why_omitted(done.get(phase), now))}
        if lacking := [f"{phase} was {omitted[phase]}" for phase in NEEDED if phase in omitted]:
            raise Refusal(f"{'; '.join(lacking)}: repeat with `bench size --keep {folder} --only PHASES`")
        kept = [done[phase] | {"command": COMMAND} for phase in PHASES if phase not in omitted]
        return [*kept, now | {name: kept[-1][name] for name in ("suite", "command", "commit", "machine", "etcd", "time")} | {
            "case": FINISHED, "is_separate": True, "omitted": omitted, "lines": len(kept),
            "is_quick": kept[-1]["patients"] < size_report.PATIENTS, "seconds": sum(line["phase_seconds"] for line in kept)}]
    except (ValueError, LookupError, TypeError) as error:
        raise Refusal(f"{file} is damaged: {error!r}") from None
