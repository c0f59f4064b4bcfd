"""Balancing by size and load, and `spinectl capacity`, on real processes (docs/operations/capacity.md)."""

import math
import os
import re
import threading
import time
from collections import Counter
from contextlib import contextmanager

from Keyspaces import support
from Keyspaces.support import eventually, failure, log

# isort: split
from lib import processes

MIB = 1 << 20
BUSY = ["appointments", "referrals", "summaries"]
LARGE, LARGE_MIB = "scans", 150
SMALL = [f"small-{number}" for number in range(3)]
PRICES = ["--node-hour-price", "0.5", "--gib-month-price", "0.1", "--node-watts", "100",
          "--carbon-intensity", "200", "--carbon-intensity", "z1=50"]
# A poll every 5 seconds, and 30 seconds of rest after a change of leader.
QUIET_SECONDS = 40


def metric(site, node, name):
    """Labels -> value."""
    text = site.get(f"{node.client}/metrics", 10).decode()
    return {labels: float(value) for labels, value in re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.MULTILINE)}


def by_name(rows):
    return {row["name"]: row for row in rows}


def leaders(site):
    """Busy keyspace -> the member that leads it."""
    return {keyspace: node.name for node in site.voters for labels, value in metric(site, node, "etcd_server_is_leader").items()
            for keyspace in BUSY if value and f'"{keyspace}"' in labels}


def transfers(site):
    return sum(metric(site, node, "spine_balancing_transfers_total")[""] for node in site.voters)


@contextmanager
def reading(site):
    """Linearizable reads of each busy keyspace, 50 a second if the machine keeps up. Yields their counts."""
    stopped, counts = threading.Event(), Counter()

    def read(keyspace):
        client, due = site.client(site.voters[0], keyspace), time.monotonic()
        while not stopped.wait(max(0, (due := due + 0.5) - time.monotonic())):
            # Several at a time, so that the rate does not depend on the latency.
            calls = [client.begin("Range", {"key": b"k"}, 30) for _ in range(25)]
            counts[keyspace] += sum(call.exception() is None for call in calls)

    threads = [threading.Thread(target=read, args=(keyspace,), daemon=True) for keyspace in BUSY]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stopped.set()
        assert not processes.join_all(threads, support.PATIENCE)


def check_leaders(checks, site):
    for keyspace in BUSY:
        site.ok("keyspace", "create", keyspace)
    with reading(site) as counts:
        began = time.monotonic()
        with checks.check("busy leaders stay in the preferred zone"):
            site.ok("zones", "prefer", "z2")
            eventually("leaders in z2", lambda: list(leaders(site).values()) == ["n2"] * 3, pause=1)
            before = transfers(site)
            time.sleep(QUIET_SECONDS)
            assert transfers(site) == before and list(leaders(site).values()) == ["n2"] * 3
        with checks.check("without a preference they are spread, and then stay where they are"):
            site.ok("zones", "prefer", "--none")
            eventually("one leader on each member", lambda: sorted(leaders(site).values()) == ["n1", "n2", "n3"], pause=1)
            spread = leaders(site)
            time.sleep(QUIET_SECONDS)
            assert leaders(site) == spread and transfers(site) == before + 2, (spread, leaders(site), transfers(site))
        with checks.check("capacity reports each keyspace's request rate, and gives the CPU to the busy ones"):
            rows = by_name(site.json("capacity")["keyspaces"])
            for keyspace in BUSY:
                sent = counts[keyspace] / (time.monotonic() - began)
                assert sent / 2 < rows[keyspace]["requests_per_second"] < sent * 2, (sent, rows[keyspace])
                assert rows[keyspace]["cores"] > rows["default"]["cores"], rows
        check_estimates(checks, site)
    for keyspace in BUSY:
        site.ok("keyspace", "delete", keyspace, "--confirm", keyspace)


def check_estimates(checks, site):
    with checks.check("costs and emissions follow the operator's figures, and add up"):
        report = site.json("capacity", *PRICES)
        disk = sum(metric(site, node, "spine_disk_total_bytes")[""] for node in site.voters) / (1 << 30)
        assert math.isclose(report["total"]["cost_per_month"], 3 * 730 * 0.5 + disk * 0.1), report["total"]
        assert math.isclose(report["total"]["kg_co2e_per_month"], 73 * (0.05 + 0.2 + 0.2)), report["total"]
        for field in ("cost_per_month", "kg_co2e_per_month"):
            parts = [row["estimate"][field] for row in report["keyspaces"]] + [report["unallocated"][field]]
            assert math.isclose(sum(parts), report["total"][field]), report
        row, cores = by_name(report["keyspaces"])[BUSY[0]], report["members"][0]["cpu"]["capacity"]
        expected = row["cores"] / cores * 730 * 0.5 + row["replicated_bytes"] / (1 << 30) * 0.1
        assert expected > 0 and math.isclose(row["estimate"]["cost_per_month"], expected), row
        table = site.ok("capacity", *PRICES)
        assert "KG CO2E/MONTH" in table and f"{report['total']['cost_per_month']:.2f}" in table, table
    with checks.check("without figures there is no estimate"):
        assert "total" not in site.json("capacity") and "COST" not in site.ok("capacity")
    with checks.check("a lower target needs more nodes, in every zone"):
        report = site.json("capacity", "--target", "1")
        cpu = report["cpu"]
        assert cpu["nodes_needed"] == math.ceil(cpu["used"] / (cpu["capacity"] / 3 * 0.01)), cpu
        assert report["nodes_needed"] >= cpu["nodes_needed"] and report["nodes_needed"] % 3 == 0, report
        assert math.isclose(cpu["headroom_after_zone_loss"], 1 - cpu["used"] / (cpu["capacity"] * 2 / 3)), cpu


def check_input(checks, site):
    with checks.check("bad figures are rejected with their cause"):
        for words, saying in [
            (["--target", "0"], "from 1 to 100"), (["--target", "101"], "from 1 to 100"), (["--keyspace", "fhir"], "leave out"),
            (["--node-hour-price", "0,25"], "not '0,25'"), (["--gib-month-price", "nan"], "not 'nan'"),
            (["--node-hour-price=-1"], "not '-1'"), (["--node-watts", "90"], "together"), (["--carbon-intensity", "90"], "together"),
            (["--node-watts", "90", "--carbon-intensity", "z9=1"], "no member is in zone 'z9'"),
            (["--node-watts", "90", "--carbon-intensity", "z1=1"], "zone 'z2' has no figure"),
            (["--node-watts", "90", "--carbon-intensity", "1", "--carbon-intensity", "2"], "twice"),
        ]:
            site.refuses("capacity", *words, saying=saying)
        code, message = failure(site.client(site.voters[0]).raw("/spine.v1.Capacity/Get", b"\x08\x65", 30).result)
        assert code == "INVALID_ARGUMENT" and "101" in message, (code, message)
    with checks.check("the Balancing service is not on the client port"):
        for method in ("Measure", "TransferLeader"):
            assert failure(site.client(site.voters[0]).raw(f"/spine.v1.Balancing/{method}", b"", 30).result)[0] == "UNIMPLEMENTED"


def check_sizes(checks, site):
    with checks.check("a member with one large replica gives its small ones away"):
        for keyspace in (LARGE, *SMALL):
            site.ok("keyspace", "create", keyspace, "--replicas", "1")
        (holder,), _ = site.split(LARGE)
        assert sum(holder.name in placement for placement in site.placements().values()) == 2
        for number in range(LARGE_MIB):
            site.client(holder, LARGE).put(b"scan/%d" % number, os.urandom(MIB), timeout=60)
        site.wait_placed("only the large replica on its member", lambda counts: counts[holder.name] == 1)
        assert site.split(LARGE)[0] == [holder]
    with checks.check("every member places a new keyspace by size"):
        for node in site.voters:
            eventually(f"the size at {node.name}", lambda node=node: (
                metric(site, node, "spine_capacity_used_ratio")['{resource="disk"}'] > 120 / (3 * 1024)), pause=1)
            site.ok("keyspace", "create", f"via-{node.name}", "--replicas", "1", at=node)
        assert sum(holder.name in placement for placement in site.placements().values()) == 1
    with checks.check("capacity shows the size, within the quota, and says that more nodes cannot help"):
        report = site.json("capacity", "--target", "10")
        row, disk = by_name(report["keyspaces"])[LARGE], by_name(report["members"])[holder.name]["disk"]
        assert LARGE_MIB * MIB / 2 < row["bytes"] < 3 * LARGE_MIB * MIB and row["bytes"] <= disk["used"] < disk["capacity"] <= 1024 * MIB, (row, disk)
        assert [row["name"] for row in report["keyspaces"] if row["too_large"]] == [LARGE], report
        assert f"warning: keyspace {LARGE} is too large for more nodes to help" in site.ok("capacity", "--target", "10")
        assert not by_name(site.json("capacity")["keyspaces"])[LARGE]["too_large"]


def check_metric(checks, site):
    def agrees(node, nodes):
        report = site.json("capacity", at=node)
        return report["nodes"] == nodes and metric(site, node, "spine_capacity_nodes_needed") == {"": report["nodes_needed"]}

    with checks.check("every member exports the number of nodes needed"):
        storage = site.add_storage("z1")
        site.wait_serving()
        for node in site.nodes:
            eventually(f"the metric of {node.name}", lambda node=node: metric(site, node, "spine_capacity_nodes") == {"": 4})
            eventually(f"the report of {node.name}", lambda node=node: agrees(node, 4), pause=1)
    with checks.check("a silent member is named, and the cluster is not told to shrink"):
        site.wait_placed("replicas on the new member", lambda counts: counts[storage.name] > 0)
        site.kill([storage])
        eventually("the warning", lambda: f"member {storage.name} did not respond" in site.ok("capacity"), pause=2)
        report = site.json("capacity")
        assert report["nodes_needed"] >= 4 and not by_name(report["members"])[storage.name]["measured"], report
    with checks.check("capacity needs no quorum"):
        site.kill(site.voters[1:])
        assert by_name(site.json("capacity")["members"])["n1"]["measured"]
    with checks.check("no server logged an error"):
        errors = [line for node in site.nodes for line in log(node).splitlines() if re.match(r"\S+ (error|critical) ", line)]
        assert not errors, "\n".join(errors[:10])


def run(checks, site):
    site.start()
    site.wait_serving()
    check_input(checks, site)
    check_leaders(checks, site)
    check_sizes(checks, site)
    check_metric(checks, site)


if __name__ == "__main__":
    # The small cache makes the memtables small, so that writes soon count as size.
    support.main("Capacity", run, flags=["--cache-bytes", str(64 * MIB), "--quota-backend-bytes", str(1024 * MIB)])
