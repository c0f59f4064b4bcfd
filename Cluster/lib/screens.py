"""The demo's output: one screen for each step, and a table of the steps' results."""

import textwrap
import time

COLUMNS = 100
QUIET_SECONDS = 5


class Screens:
    def __init__(self, steps: int) -> None:
        self.steps = steps
        self.rows: list[tuple[str, str, str]] = []
        self.title = ""
        self.began_at = self.printed_at = time.monotonic()

    def begin(self, title: str) -> None:
        self.title, self.began_at = title, time.monotonic()
        self.heading(f"Step {len(self.rows) + 1} of {self.steps}: {title}")

    def end(self, result: str) -> None:
        """`result` is the step's row in the table."""
        self.rows.append((self.title, result, f"{time.monotonic() - self.began_at:.0f} s"))

    def heading(self, text: str) -> None:
        self._print(f"\n== {text} ".ljust(COLUMNS + 1, "="))

    def tell(self, text: str) -> None:
        """A paragraph of the story."""
        self._print("\n" + _wrapped(text, "", ""))

    def show(self, text: str) -> None:
        """A request, or a part of a response."""
        self._print(_wrapped(text, " " * 6, " " * 8))

    def checked(self, text: str) -> None:
        """A claim that the caller has just verified."""
        self._print(_wrapped(text, "  ok  ", " " * 6))

    def progress(self, done: int, total: int) -> None:
        """Prints at most two lines for a task, and none for a quick one."""
        if done in (total // 3, 2 * total // 3) and time.monotonic() - self.printed_at > QUIET_SECONDS:
            self.show(f"{done / total:.0%} done")

    def summary(self) -> None:
        self.heading("Summary")
        self.table([("Step", "Result", "Time"), *self.rows], "<<>")

    def table(self, rows: list[tuple[str, ...]], alignments: str) -> None:
        """`alignments` has `<` or `>` for each column."""
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        self._print("")
        for row in rows:
            cells = (f"{cell:{side}{width}}" for cell, side, width in zip(row, alignments, widths, strict=True))
            self._print(("  " + "  ".join(cells)).rstrip())

    def _print(self, text: str) -> None:
        print(text, flush=True)
        self.printed_at = time.monotonic()


def _wrapped(text: str, first: str, later: str) -> str:
    return textwrap.fill(text, COLUMNS, initial_indent=first, subsequent_indent=later, break_on_hyphens=False)
