"""Fills the templates with a run's figures. `{{name}}` stands for one of `Figures.texts`."""

import re
import zlib
from pathlib import Path

from suites.results import ROOT

from .figures import Figures
from .run import Refusal, Run, encoded

TEMPLATES = Path(__file__).resolve().parent
RESULTS = "docs/benchmarks.jsonl"
# The pages of which one block is generated, with the template of that block.
BLOCKS = {"README.md": "readme.md.in", "docs/reference/recovery.md": "runbook.md.in"}
BEGIN, END = "<!-- begin: written by `Cluster/run bench publish` -->", "<!-- end: written by `Cluster/run bench publish` -->"


def around_block(name: str) -> tuple[str, str]:
    text = (ROOT / name).read_text()
    if (text.count(BEGIN), text.count(END)) != (1, 1) or text.index(END) < text.index(BEGIN):
        raise Refusal(f"{name} must have the line {BEGIN} once, and after it {END}")
    return text.partition(BEGIN)[0], text.partition(END)[2]


def check_markers() -> None:
    for name in BLOCKS:
        around_block(name)


def filled(template: str, texts: dict[str, str], marks_blocks: bool = False) -> str:
    """A name on a line of its own is a block."""
    def text_of(match: re.Match[str]) -> str:
        name = match["block"] or match["inline"]
        if name not in texts:
            raise Refusal(f"{TEMPLATES / template} names {match[0]}, but there are only: {', '.join(texts)}")
        if match["block"] and marks_blocks:
            return f"<!-- begin {name} -->\n\n{texts[name]}\n\n<!-- end {name} -->"
        return texts[name]

    text = re.sub(r"(?m)^\{\{(?P<block>[^{}]*)\}\}$|\{\{(?P<inline>[^{}]*)\}\}", text_of, (TEMPLATES / template).read_text())
    return re.sub(r"(?m) +$", "", text)


def render(run: Run) -> dict[str, str]:
    """The text of each file, by its path in the repository."""
    try:
        figures = Figures(run)
        texts = figures.texts()
        charts = {"docs/images/national-latency.svg": figures.latency_chart(), "docs/images/cpu.svg": figures.cpu_chart()}
    except KeyError as error:
        raise Refusal(f"the results lack the figure {error}; were they written by this version of the suites?") from error
    except (ArithmeticError, AttributeError, IndexError, TypeError, ValueError, zlib.error) as error:
        raise Refusal(f"the results have a figure that cannot be used: {type(error).__name__}: {error}") from error
    pages = {"docs/benchmarks.md": filled("benchmarks.md.in", texts, marks_blocks=True)}
    for name, template in BLOCKS.items():
        before, after = around_block(name)
        pages[name] = f"{before}{BEGIN}\n\n{filled(template, texts)}\n{END}{after}"
    return pages | charts | {RESULTS: encoded(run.lines)}
