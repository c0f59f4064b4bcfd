"""Draws comparisons, and collects what the page says about all of them: the targets met, the peers' wins and the figures that are missing."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from .markdown import Cell, Target, bold, number, table


@dataclass
class Ratio:
    """A figure and its baseline. Either is None if it was not measured. The title must stand alone, because any row may be left out."""

    title: str
    unit: str
    pair: tuple[float | None, float | None]
    target: Target | None = None


class Ledger:
    def __init__(self) -> None:
        self.verdicts: list[bool] = []
        self.gaps: list[str] = []
        # By case and peer, the measures in which the peer is better.
        self.losses: dict[tuple[str, str], list[str]] = defaultdict(list)

    def measured(self, head: Sequence[str], rows: Iterable[Sequence[Cell | None]]) -> str:
        """A table of the rows that have all their figures."""
        complete = []
        for row in rows:
            if len(cells := [cell for cell in row if cell is not None]) == len(row):
                complete.append(cells)
            else:
                self.gaps.append(str(row[0]))
        return table(head, complete)

    def ratios(self, ratios: Iterable[Ratio]) -> str:
        """A table of those with a target, and a sentence for each other one."""
        rows: list[list[Cell]] = []
        sentences = []
        for each in ratios:
            ours, baseline = each.pair
            # A baseline of 0 used less CPU than the kernel's clock tick, or held no rate.
            if ours is None or not baseline:
                self.gaps.append(each.title)
                continue
            ratio, figures = ours / baseline, [f"{number(value)} {each.unit}" for value in (ours, baseline)]
            if each.target is None:
                sentences.append(f"{each.title} is {number(ratio)}: {' against '.join(figures)}.")
                continue
            self.verdicts.append(is_met := each.target.is_met(ratio))
            rows.append([each.title, *figures, each.target.marked(ratio), str(each.target), "met" if is_met else bold("missed")])
        return "\n\n".join([*([table(["Measure", "Figure", "Baseline", "Ratio", "Target", "Result"], rows)] if rows else []), *sentences])

    def versus(self, case: str, measure: str, ours: float, theirs: float | None, peer: str = "etcd", is_rate: bool = False) -> str:
        """A cell with both figures, or only ours if the peer has none. If the peer's is better, the cell is bold and the case is listed."""
        if theirs is None:
            self.gaps.append(f"{case}: the figures of {peer}")
            return number(ours)
        is_lost = number(ours) != number(theirs) and (theirs > ours if is_rate else theirs < ours)
        if is_lost:
            self.losses[case, peer].append(f"{measure}: {number(theirs)} against {number(ours)}")
        return bold(f"{number(ours)} / {number(theirs)}", is_lost)

    def texts(self) -> dict[str, str]:
        """By the name in a template, once every comparison has been drawn."""
        losses = [[case, peer, "; ".join(measures)] for (case, peer), measures in self.losses.items()]
        gaps = "\n".join(f"- {gap}" for gap in dict.fromkeys(self.gaps))
        return {"peers": table(["Case", "Peer", "Its figure against spined's"], losses, 3) if losses else "There are none in this run.",
                "gaps": f"This run lacks these figures:\n\n{gaps}" if gaps else "This run has every figure of its suites.",
                "score": f"The run meets {sum(self.verdicts)} of the {len(self.verdicts)} targets that it measures."}
