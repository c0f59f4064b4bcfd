"""Keeps the pages true for the committed run, which used an earlier method.

Once another run is published, delete this file, its uses and `{{earlier}}` in the template.
"""

from collections.abc import Sequence
from typing import Any

COMMIT = "ab7c00e2"
NOTE = ("**The run of ab7c00e2 used an earlier method than the text describes.** Its national workload had all services in one base, no record\n"
        "policy, about five people to a birth date, no reads before updates, and no PostgreSQL. Its puts ran for two rounds, which is too few to\n"
        "average out compactions. A national request cost 18.7 times the CPU of etcd's put, and so missed that method's target of 1.5.\n"
        "With the current method, a slower machine held [a much lower national rate](decisions/0033-benchmark-method.md#measurement).")


def applies(lines: Sequence[dict[str, Any]]) -> bool:
    return bool(lines) and lines[0]["commit"] == COMMIT
