"""Numbers, verdicts and tables as Markdown."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from suites.results import text_of

Cell = str | float | None


def number(value: float | None) -> str:
    return str(text_of(value))


def escaped(text: str) -> str:
    """For text that a server or the machine supplied."""
    return re.sub(r"[\\`*_\[\]<>|&~]", r"\\\g<0>", " ".join(text.split()))


def bold(text: str, is_bold: bool = True) -> str:
    return f"**{text}**" if is_bold else text


def table(head: Sequence[str], rows: Iterable[Sequence[Cell]], text_columns: int = 1) -> str:
    """The columns after the first `text_columns` are aligned right."""
    lines = ["| " + " | ".join(cell if isinstance(cell, str) else number(cell) for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|" + "---|" * text_columns + "--:|" * (len(head) - text_columns), *lines[1:]])


@dataclass(frozen=True)
class Target:
    limit: float
    is_minimum: bool = False

    def __str__(self) -> str:
        return f"{'≥' if self.is_minimum else '≤'} {self.limit:g}"

    def is_met(self, value: float | None) -> bool:
        return value is not None and (value >= self.limit if self.is_minimum else value <= self.limit)

    def marked(self, value: float | None) -> str:
        """A miss is bold, and has enough digits to differ from the limit."""
        if value is None or self.is_met(value):
            return number(value)
        texts = [number(value), *(f"{value:.{digits}f}" for digits in range(3, 17))]
        return bold(next((text for text in texts if not self.is_met(float(text.replace(",", "")))), repr(value)))
