"""Under a steady load, each member's memory, descriptors and disk must level off."""

import os
import re
import statistics
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from lib.cluster import Node

from .waiting import in_background

SAMPLES = 120
# What each may gain, as a share and an amount. The disk's amount is a memtable and a log segment.
GROWTH = {"memory MiB": (0.1, 32), "descriptors": (0.1, 10), "disk MiB": (0.2, 128)}
Levels = dict[tuple[str, str], list[int]]


def _measure(node: Node) -> dict[str, int]:
    process, blocks = Path(f"/proc/{node.pid}"), 0
    for folder, _, names in os.walk(node.data):
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.stat(f"{folder}/{name}").st_blocks
    kibibytes = sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s+(\d+)", (process / "status").read_text())))
    return {"memory MiB": kibibytes >> 10, "descriptors": len(os.listdir(process / "fd")), "disk MiB": blocks >> 11}


@contextmanager
def sampling(nodes: list[Node], seconds: float) -> Iterator[Levels]:
    def sample() -> None:
        while not stops.wait(seconds / SAMPLES):
            for node in nodes:
                for resource, value in _measure(node).items():
                    levels[node.name, resource].append(value)

    levels: Levels = defaultdict(list)
    stops = threading.Event()
    sampler = in_background(sample)
    try:
        yield levels
    finally:
        stops.set()
    sampler.result()


def thirds(values: list[int]) -> list[int]:
    """The median of each."""
    return [statistics.median_low(values[len(values) * part // 3:len(values) * (part + 1) // 3]) for part in range(3)]


def check_levels(levels: Levels) -> Iterator[str]:
    """A cache that fills, or a replica that arrives, raises a level once. A leak raises it in every third."""
    for (name, resource), values in levels.items():
        (first, second, third), (share, amount) = thirds(values), GROWTH[resource]
        if min(second - first, third - second) > (share * first + amount) / 2:
            yield f"{resource} of {name} did not level off: {first}, {second}, {third}"
