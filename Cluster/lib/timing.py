"""Figures that depend on the machine's speed."""

import json
import operator
import os

COMPARISONS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def timing(name: str, measured: float, comparison: str, limit: float) -> None:
    """Prints a figure that depends on the machine's speed. Never fails a test.

    With SPINE_TIMINGS set, also appends the figure to that file as a line of JSON:
    `Cluster/run bench timing` enforces the limit. `name` ends with the unit.
    """
    met = COMPARISONS[comparison](measured, limit)
    print(f"timing  {name}: {measured:.4g} (limit {comparison} {limit:g}{'' if met else ', not met'})", flush=True)
    if os.environ.get("SPINE_TIMINGS"):
        figure = {"name": name, "measured": measured, "comparison": comparison, "limit": limit, "met": met}
        with open(os.environ["SPINE_TIMINGS"], "a") as file:
            file.write(json.dumps(figure) + "\n")
