"""Numbers, verdicts and tables as Markdown."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from suites.results import text_of

Cell = str | float


def number(value: float) -> str:
    if value is None:
        raise ValueError("a figure that the pages need was not measured")
    return str(text_of(value))


def escaped(text: str) -> str:
    """For text that a server or the machine supplied."""
    return re.sub(r"[\\`*_\[\]<>|&~]", r"\\\g<0>", " ".join(text.split()))


def bold(text: str, is_bold: bool = True) -> str:
    return f"**{text}**" if is_bold else text


def table(head: Sequence[str], rows: Iterable[Sequence[Cell]], text_columns: int = 1) -> str:
    """The columns after the first `text_columns` are aligned right. No cell may be empty."""
    cells = [[cell if isinstance(cell, str) else number(cell) for cell in row] for row in [head, *rows]]
    if empty := [row for row in cells if not all(row)]:
        raise ValueError(f"the row {empty[0]} has an empty cell")
    lines = [f"| {' | '.join(row)} |" for row in cells]
    return "\n".join([lines[0], "|" + "---|" * text_columns + "--:|" * (len(head) - text_columns), *lines[1:]])


@dataclass(frozen=True)
class Target:
    limit: float
    is_minimum: bool = False

    def __str__(self) -> str:
        return f"{'≥' if self.is_minimum else '≤'} {self.limit:g}"

    def is_met(self, value: float) -> bool:
        return value >= self.limit if self.is_minimum else value <= self.limit

    def marked(self, value: float) -> str:
        """A miss is bold, and has enough digits to differ from the limit."""
        if self.is_met(value):
            return number(value)
        texts = [number(value), *(f"{value:.{digits}f}" for digits in range(3, 17))]
        return bold(next((text for text in texts if not self.is_met(float(text.replace(",", "")))), repr(value)))
