"""Latency over time as an SVG file: p50 and p99 on a logarithmic scale, with events marked."""

import html
import itertools
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

WIDTH, PANEL_HEIGHT = 900, 290
LEFT, RIGHT, TOP, BOTTOM = 84, 20, 72, 42
PERCENTS = {"p50": 50, "p99": 99}
COLOURS = {"p50": "#005eb8", "p99": "#d5281b"}
# Each point covers so many seconds.
INTERVAL = 0.5


@dataclass
class Timeline:
    title: str
    stretches: list[list[tuple[float, float]]] = field(default_factory=list)
    """Each unbroken load: when each request was due, and its latency, in seconds."""
    events: list[tuple[float, str]] = field(default_factory=list)
    outages: list[tuple[float, float, str]] = field(default_factory=list)

    def panel(self) -> "Panel":
        lines = {name: [points(stretch, percent) for stretch in self.stretches] for name, percent in PERCENTS.items()}
        return Panel(self.title, self.stretches[-1][-1][0] + INTERVAL, lines, self.events, self.outages)


@dataclass
class Panel:
    """A timeline reduced to the points that are drawn. Results keep it, so that the chart can be drawn again."""

    title: str
    seconds: float
    lines: dict[str, list[list[tuple[float, float]]]]
    """For each percentile, the `points` of each stretch."""
    events: list[tuple[float, str]]
    outages: list[tuple[float, float, str]]


def percentile(values: Sequence[float], percent: float) -> float:
    """By nearest rank, so that it is one of the values."""
    return sorted(values)[max(0, math.ceil(len(values) * percent / 100) - 1)]


def points(stretch: Sequence[tuple[float, float]], percent: float) -> list[tuple[float, float]]:
    """The middle of each interval, and the percentile of the requests that were due in it, in milliseconds."""
    start = stretch[0][0]
    groups = itertools.groupby(stretch, lambda sample: (sample[0] - start) // INTERVAL)
    return [(start + (index + 0.5) * INTERVAL, percentile([seconds for _, seconds in group], percent) * 1000)
            for index, group in groups]


def svg(panels: Sequence[Panel]) -> str:
    """All panels have the same latency scale."""
    values = [value for panel in panels for line in panel.lines.values() for stretch in line for _, value in stretch]
    decades = range(math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 2)
    return document(PANEL_HEIGHT * len(panels), [
        line for index, panel in enumerate(panels)
        for line in (f'<g transform="translate(0 {index * PANEL_HEIGHT})">', *drawn(panel, decades), "</g>")])


def document(height: float, elements: Sequence[str]) -> str:
    """The background is opaque, so that the chart is also legible on a dark page."""
    return "\n".join([
        (f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
         'font-family="sans-serif" font-size="13">'), '<rect width="100%" height="100%" rx="6" fill="white"/>',
        *elements, "</svg>", ""])


def text(x: float, y: float, words: str, anchor: str = "middle", style: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" {style}>{html.escape(words)}</text>'


def drawn(panel: Panel, decades: range) -> Iterator[str]:
    end, floor = panel.seconds, PANEL_HEIGHT - BOTTOM

    def x(seconds: float) -> float:
        return LEFT + seconds / end * (WIDTH - LEFT - RIGHT)

    def y(milliseconds: float) -> float:
        return floor - (math.log10(milliseconds) - decades[0]) / (len(decades) - 1) * (floor - TOP)

    yield text(LEFT, 22, panel.title, "start", 'font-size="14" font-weight="bold"')
    for start, stop, label in panel.outages:
        yield f'<rect x="{x(start):.1f}" y="{TOP}" width="{x(stop) - x(start):.1f}" height="{floor - TOP}" fill="#eee"/>'
        yield text(x((start + stop) / 2), TOP + 18, label)
    for value in (10.0**decade for decade in decades):
        yield f'<path d="M{LEFT} {y(value):.1f}H{WIDTH - RIGHT}" stroke="#ccc"/>'
        yield text(LEFT - 6, y(value) + 4, f"{value:,g} ms", "end")
    step = next(step for power in itertools.count() for digit in (1, 2, 5) if end / (step := digit * 10**power) <= 12)
    for tick in range(0, int(end) + 1, step):
        yield text(x(tick), floor + 16, str(tick))
    yield text(x(end / 2), floor + 33, "seconds")
    for index, (second, label) in enumerate(panel.events):
        # In steps, so that the labels of close events do not overlap.
        top = TOP - 32 + index % 3 * 14
        yield f'<path d="M{x(second):.1f} {top - 10}V{floor}" stroke="#333" stroke-dasharray="4 3"/>'
        yield text(x(second) + 4, top, label, "start")
    for index, (name, colour) in enumerate(COLOURS.items()):
        yield text(WIDTH - RIGHT - 36 * (len(COLOURS) - 1 - index), 22, name, "end", f'fill="{colour}" font-weight="bold"')
        for stretch in panel.lines[name]:
            path = " ".join(f"{x(second):.1f},{y(value):.1f}" for second, value in stretch)
            yield f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="1.5"/>'
