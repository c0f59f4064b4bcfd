"""Two terminology releases, between which the cluster switches while members fail."""

from typing import TYPE_CHECKING

from lib import terminology as t

from .deployment import CARE_BASE
from .rest import REST
from .waiting import Failure

if TYPE_CHECKING:
    from .world import World


def import_releases(world: "World") -> list[str]:
    """Returns their IDs. Only the second has the new penicillin."""
    for number in range(2):
        folder = t.write_sample(world.folder / f"release-{number}", f"20260{number + 1}01", extra_concept=bool(number))
        listed = world.insist("terminology", "import", folder, "--no-switch")
    return [each["id"] for each in listed]


def switch_release(world: "World", root: REST, releases: list[str], turn: int) -> None:
    """Once a switch has returned, a member answers from the new release."""
    world.insist("terminology", "switch", releases[turn % 2])
    answer = root.request("GET", f"/{CARE_BASE}/CodeSystem/$validate-code?url={t.SNOMED_SYSTEM}&code={t.NEW_PENICILLIN}")
    if {"name": "result", "valueBoolean": bool(turn % 2)} not in answer["parameter"]:
        raise Failure(f"after the switch to release {turn % 2}, $validate-code gives {answer}")
