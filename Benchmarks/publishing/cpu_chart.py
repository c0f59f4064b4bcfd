"""The CPU of requests beside etcd's, as pairs of bars in an SVG file."""

from collections.abc import Mapping

from suites.latency_chart import WIDTH, document, text

from .markdown import number

COLOURS = {"spined": "#005eb8", "etcd": "#98a4ae"}
LEFT, RIGHT, BAR, GAP, HEADING = 320, 90, 15, 9, 40

# By the name of a request: spined's CPU and etcd's, in microseconds.
Group = Mapping[str, tuple[float, float]]


def svg(groups: Mapping[str, Group]) -> str:
    """Each group has a heading, and a linear scale of its own."""
    elements, y = [], 0.0
    for index, (name, colour) in enumerate(COLOURS.items()):
        x = WIDTH - 170 + 90 * index
        elements += [f'<circle cx="{x}" cy="22" r="6" fill="{colour}"/>', text(x + 11, 26, name, "start")]
    for heading, group in groups.items():
        elements.append(text(20, y + 26, heading, "start", 'font-size="14" font-weight="bold"'))
        y += HEADING
        longest = max(value for pair in group.values() for value in pair)
        for name, pair in group.items():
            elements.append(text(LEFT - 10, y + BAR + 4, name, "end"))
            for value, colour in zip(pair, COLOURS.values()):
                width = value / longest * (WIDTH - LEFT - RIGHT)
                elements += [f'<rect x="{LEFT}" y="{y}" width="{width:.1f}" height="{BAR - 1}" fill="{colour}"/>',
                             text(LEFT + width + 6, y + BAR - 3, f"{number(value)} µs", "start")]
                y += BAR
            y += GAP
    return document(y + GAP, elements)
