"""Partial failures of real servers: cut links, sick disks and wrong clocks.

    cluster = clusters.new()
    faults = Faults(cluster)  # before the members start
    cluster.serve()
    with faults.cut(a, b), faults.slow_disk(c, 0.7), faults.skew(a, 0.2):
        ...

Each fault lasts until the end of its block, also across a restart. The C files in Tests/Process/Durability have the fault models.
"""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from Durability.sickdisk import SickDisks
from lib import processes
from lib.cluster import LocalCluster, Node

# As in cutlinks.c.
RULES_MAX = 16
RULES = struct.Struct(f"3H{2 * RULES_MAX}H")
# Above the 64 of all other packets.
FIRST_TTL = 100


def overwrite(file: Path, content: bytes) -> None:
    """Servers map the file, so it must never be truncated."""
    file.touch()
    with file.open("r+b") as opened:
        opened.write(content)


class Faults(SickDisks):
    SOURCES = (*SickDisks.SOURCES, "clockshift.c", "cutlinks.c")

    def __init__(self, cluster: LocalCluster) -> None:
        super().__init__(cluster.folder)
        cluster.wrap = self.wrap
        self.ttls: dict[str, int] = {}
        self.cuts: list[tuple[Node, Node]] = []
        self.version = 0

    def wrap(self, node: Node) -> list[str]:
        if not self._clock(node).exists():
            self.set_clock(node, 0)
        self._write_rules(node)
        return [*super().wrap(node), f"CLOCK_SHIFT_FILE={self._clock(node)}", f"CUT_LINKS_FILE={self._rules(node)}"]

    def set_clock(self, node: Node, seconds_ahead: float) -> None:
        overwrite(self._clock(node), struct.pack("q", round(seconds_ahead * 1000)))

    @contextmanager
    def skew(self, node: Node, seconds_ahead: float) -> Iterator[None]:
        self.set_clock(node, seconds_ahead)
        try:
            yield
        finally:
            self.set_clock(node, 0)

    @contextmanager
    def cut(self, source: Node, target: Node, one_way: bool = False) -> Iterator[None]:
        """Silences the connections between two members. Clients still reach both.

        With `one_way`, only those that `source` dials: its Raft messages and forwarded calls do not reach `target`.
        """
        links = [(source, target)] if one_way else [(source, target), (target, source)]
        self.cuts += links
        try:
            self._apply(source, target)
            yield
        finally:
            for link in links:
                self.cuts.remove(link)
            self._apply(source, target)

    def _apply(self, *nodes: Node) -> None:
        """Waits for the members that run, so none of them may be paused."""
        def is_applied(node: Node) -> bool:
            return not node.running() or RULES.unpack(self._rules(node).read_bytes())[1] == self.version

        self.version += 1
        for node in nodes:
            self._write_rules(node)
        processes.wait_until("the change of a link", lambda: all(map(is_applied, nodes)), 60, pause=0.01)

    def _write_rules(self, node: Node) -> None:
        ttls = {self._ttl(source) for source, target in self.cuts if target is node}
        ports = {target.peer_port for source, target in self.cuts if source is node}
        lists = [value for values in (ttls, ports) for value in [*values, *[0] * (RULES_MAX - len(values))]]
        overwrite(self._rules(node), RULES.pack(self.version, 0, self._ttl(node), *lists))

    def _ttl(self, node: Node) -> int:
        return self.ttls.setdefault(node.name, FIRST_TTL + len(self.ttls))

    def _clock(self, node: Node) -> Path:
        return self.folder / f"{node.name}.clock"

    def _rules(self, node: Node) -> Path:
        return self.folder / f"{node.name}.links"
