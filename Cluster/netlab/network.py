"""Three zones, each a network namespace, joined by a router.

The router is the lab's own namespace. Faults act only on forwarded packets, so the lab always reaches every member,
and a zone's clients always reach that zone's member.
"""

import json
import os
import re
import statistics
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from lib import processes

from .commands import PATIENCE_SECONDS, LabError, Words, run, running

ZONE_NUMBERS = (1, 2, 3)
ALL_ZONES = "10.23.0.0/16"


def address_of(zone_number: int) -> str:
    return f"10.23.{zone_number}.2"


@dataclass(frozen=True)
class Zone:
    number: int
    holder_pid: int  # a process that keeps the namespace alive

    @property
    def name(self) -> str:
        return f"z{self.number}"

    @property
    def address(self) -> str:
        return address_of(self.number)

    def inside(self, words: Words) -> Words:
        return ["nsenter", f"--net=/proc/{self.holder_pid}/ns/net", "--", *words]


def prepare_router() -> None:
    run(["ip", "link", "set", "lo", "up"])
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    _allow_asymmetric_routes([])


def _allow_asymmetric_routes(prefix: Words) -> None:
    """A delayed packet leaves a zone by one link and its reply enters by another."""
    for scope in ("all", "default"):
        run([*prefix, "tee", f"/proc/sys/net/ipv4/conf/{scope}/rp_filter"], stdin="0")


@contextmanager
def zone(number: int, log: Path) -> Iterator[Zone]:
    with running(["unshare", "--net", "sleep", "infinity"], log) as holder:
        router = os.readlink("/proc/self/ns/net")
        processes.wait_until(
            "a network namespace", lambda: os.readlink(f"/proc/{holder.pid}/ns/net") != router, PATIENCE_SECONDS)
        made = Zone(number, holder.pid)
        _allow_asymmetric_routes(made.inside([]))
        run(["ip", "link", "add", made.name, "type", "veth", "peer", "name", "eth0", "netns", holder.pid])
        try:
            _configure([], made.name, f"10.23.{number}.1/24")
            _configure(made.inside([]), "eth0", f"{made.address}/24")
            run(made.inside(["ip", "link", "set", "lo", "up"]))
            run(made.inside(["ip", "route", "add", ALL_ZONES, "via", f"10.23.{number}.1", "metric", "100"]))
            yield made
        finally:
            # The kernel frees a namespace's links only later, and the next trial needs the name.
            run(["ip", "link", "delete", made.name])


def _configure(prefix: Words, link: str, address: str) -> None:
    run([*prefix, "ip", "-batch", "-"], stdin=f"address add {address} dev {link}\nlink set {link} up\n")


@contextmanager
def filtered(*rules: str) -> Iterator[None]:
    """Applies nftables rules to the packets between zones. Each rule has a `counter`."""
    body = "\n".join(["type filter hook forward priority 0", *rules])
    run(["nft", "-f", "-"], stdin=f"table ip lab {{\nchain between_zones {{\n{body}\n}}\n}}\n")
    try:
        yield
    finally:
        run(["nft", "delete", "table", "ip", "lab"])


def matched_packets() -> list[int]:
    """The counter of each rule of `filtered`. Fails if a rule has matched nothing."""
    items = json.loads(run(["nft", "--json", "list", "table", "ip", "lab"]))["nftables"]
    counts = [part["counter"]["packets"] for item in items if "rule" in item
              for part in item["rule"]["expr"] if "counter" in part]
    if not counts or 0 in counts:
        raise LabError(f"the fault had no effect: its nftables rules matched {counts} packets")
    return counts


@contextmanager
def delayed(source: Zone, milliseconds: int, log: Path) -> Iterator[None]:
    """Routes the packets that leave a zone through wirefilter, which needs no netem in the kernel."""
    inner, outer = f"{source.name}-inner", f"{source.name}-outer"
    with ExitStack() as stack:
        switch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/run"))) / "switch"
        run(["ip", "tuntap", "add", outer, "mode", "tap"])
        stack.callback(run, ["ip", "link", "delete", outer])
        _configure([], outer, f"10.24.{source.number}.1/24")
        run(source.inside(["ip", "tuntap", "add", inner, "mode", "tap"]))
        stack.callback(run, source.inside(["ip", "link", "delete", inner]))
        _configure(source.inside([]), inner, f"10.24.{source.number}.2/24")
        stack.enter_context(running(source.inside(["vde_switch", "--hub", "--tap", inner, "--sock", switch]), log))
        processes.wait_until(f"vde_switch (see {log})", (switch / "ctl").exists, PATIENCE_SECONDS)
        stack.enter_context(running(["wirefilter", "-v", f"{switch}:tap://{outer}", "-d", milliseconds], log))
        gateway = f"10.24.{source.number}.1"
        processes.wait_until(
            f"wirefilter (see {log})", lambda: "LOWER_UP" in run(["ip", "link", "show", outer]), PATIENCE_SECONDS)
        run(source.inside(["ping", "-c", "1", "-i", "0.1", "-w", "20", gateway]))
        route: Words = [ALL_ZONES, "via", gateway, "src", source.address, "metric", "1"]
        run(source.inside(["ip", "route", "add", *route]))
        stack.callback(run, source.inside(["ip", "route", "delete", *route]))
        yield


def round_trip_ms(source: Zone, target: Zone) -> float:
    """The median of 20 pings. Single ones vary, because wirefilter counts whole milliseconds."""
    output = run(source.inside(["ping", "-n", "-c", "20", "-i", "0.03", target.address]))
    return statistics.median(map(float, re.findall(r"time=([\d.]+) ms", output)))
