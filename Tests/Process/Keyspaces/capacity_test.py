"""Balancing by size and load, and `spinectl capacity`, on real processes (docs/operations/capacity.md)."""

import math
import os
import re
import threading
import time
from collections import Counter
from contextlib import contextmanager

import pytest
from Harness.calls import PATIENCE, eventually, failure
from Harness.checks import check
from Keyspaces.support import assert_no_errors_logged, placements, split, wait_placed
from lib import processes

MIB = 1 << 20
BUSY = ["appointments", "referrals", "summaries"]
LARGE, LARGE_MIB = "scans", 150
SMALL = [f"small-{number}" for number in range(3)]
PRICES = ["--node-hour-price", "0.5", "--gib-month-price", "0.1", "--node-watts", "100",
          "--carbon-intensity", "200", "--carbon-intensity", "z1=50"]
# A poll every 5 seconds, and 30 seconds of rest after a change of leader.
QUIET_SECONDS = 40
# The small cache makes the memtables small, so that writes soon count as size.
FLAGS = ["--cache-bytes", str(64 * MIB), "--quota-backend-bytes", str(1024 * MIB)]


@pytest.fixture(scope="module")
def idle(module_sites):
    site = module_sites(FLAGS)
    yield site
    assert_no_errors_logged(site)


@pytest.fixture
def site(sites):
    site = sites(FLAGS)
    yield site
    assert_no_errors_logged(site)


def metric(site, node, name):
    """Labels -> value."""
    text = site.get(f"{node.client}/metrics", 10).decode()
    return {labels: float(value) for labels, value in re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.MULTILINE)}


def by_name(rows):
    return {row["name"]: row for row in rows}


def leaders(site):
    """Busy keyspace -> the member that leads it."""
    return {keyspace: node.name for node in site.founders for labels, value in metric(site, node, "etcd_server_is_leader").items()
            for keyspace in BUSY if value and f'"{keyspace}"' in labels}


def transfers(site):
    return sum(metric(site, node, "spine_balancing_transfers_total")[""] for node in site.founders)


@contextmanager
def reading(site):
    """Linearizable reads of each busy keyspace, 50 a second if the machine keeps up. Yields their counts."""
    stopped, counts = threading.Event(), Counter()

    def read(keyspace):
        client, due = site.client(site.founders[0], keyspace), time.monotonic()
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
        assert not processes.join_all(threads, PATIENCE)


@pytest.mark.full
def test_busy_leaders_are_spread_and_their_load_is_reported(site):
    for keyspace in BUSY:
        site.ok("keyspace", "create", keyspace)
    with reading(site) as counts:
        began = time.monotonic()
        with check("busy leaders stay in the preferred zone"):
            site.ok("zones", "prefer", "z2")
            eventually("leaders in z2", lambda: list(leaders(site).values()) == ["n2"] * 3, pause=1)
            before = transfers(site)
            time.sleep(QUIET_SECONDS)
            assert transfers(site) == before and list(leaders(site).values()) == ["n2"] * 3
        with check("without a preference they are spread, and then stay where they are"):
            site.ok("zones", "prefer", "--none")
            eventually("one leader on each member", lambda: sorted(leaders(site).values()) == ["n1", "n2", "n3"], pause=1)
            spread = leaders(site)
            time.sleep(QUIET_SECONDS)
            assert leaders(site) == spread and transfers(site) == before + 2, (spread, leaders(site), transfers(site))
        with check("capacity reports each keyspace's request rate, and gives the CPU to the busy ones"):
            rows = by_name(site.json("capacity")["keyspaces"])
            for keyspace in BUSY:
                sent = counts[keyspace] / (time.monotonic() - began)
                assert sent / 2 < rows[keyspace]["requests_per_second"] < sent * 2, (sent, rows[keyspace])
                assert rows[keyspace]["cores"] > rows["default"]["cores"], rows
        check_estimates(site)
    for keyspace in BUSY:
        site.ok("keyspace", "delete", keyspace, "--confirm", keyspace)


def check_estimates(site):
    with check("costs and emissions follow the operator's figures, and add up"):
        report = site.json("capacity", *PRICES)
        disk = sum(metric(site, node, "spine_disk_total_bytes")[""] for node in site.founders) / (1 << 30)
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
    with check("a lower target needs more nodes, in every zone"):
        report = site.json("capacity", "--target", "1")
        cpu = report["cpu"]
        assert cpu["nodes_needed"] == math.ceil(cpu["used"] / (cpu["capacity"] / 3 * 0.01)), cpu
        assert report["nodes_needed"] >= cpu["nodes_needed"] and report["nodes_needed"] % 3 == 0, report
        assert math.isclose(cpu["headroom_after_zone_loss"], 1 - cpu["used"] / (cpu["capacity"] * 2 / 3)), cpu


@pytest.mark.parametrize(("words", "saying"), [
    (["--target", "0"], "from 1 to 100"), (["--target", "101"], "from 1 to 100"), (["--keyspace", "fhir"], "leave out"),
    (["--node-hour-price", "0,25"], "not '0,25'"), (["--gib-month-price", "nan"], "not 'nan'"),
    (["--node-hour-price=-1"], "not '-1'"), (["--node-watts", "90"], "together"), (["--carbon-intensity", "90"], "together"),
    (["--node-watts", "90", "--carbon-intensity", "z9=1"], "no member is in zone 'z9'"),
    (["--node-watts", "90", "--carbon-intensity", "z1=1"], "zone 'z2' has no figure"),
    (["--node-watts", "90", "--carbon-intensity", "1", "--carbon-intensity", "2"], "twice"),
])
def test_bad_figures_are_rejected(idle, words, saying):
    """bad figures are rejected with their cause"""
    idle.refuses("capacity", *words, saying=saying)


def test_the_server_rejects_a_target_above_100(idle):
    code, message = failure(idle.client().raw("/spine.v1.Capacity/Get", b"\x08\x65", 30).result)
    assert code == "INVALID_ARGUMENT" and "101" in message, (code, message)


def test_the_balancing_service_is_not_on_the_client_port(idle):
    """the Balancing service is not on the client port"""
    for method in ("Measure", "TransferLeader"):
        assert failure(idle.client().raw(f"/spine.v1.Balancing/{method}", b"", 30).result)[0] == "UNIMPLEMENTED"


def test_there_is_no_estimate_without_figures(idle):
    """without figures there is no estimate"""
    assert "total" not in idle.json("capacity") and "COST" not in idle.ok("capacity")


@pytest.mark.full
def test_replicas_are_placed_by_size(site):
    with check("a member with one large replica gives its small ones away"):
        for keyspace in (LARGE, *SMALL):
            site.ok("keyspace", "create", keyspace, "--replicas", "1")
        (holder,), _ = split(site, LARGE)
        assert sum(holder.name in placement for placement in placements(site).values()) == 2
        for number in range(LARGE_MIB):
            site.client(holder, LARGE).put(b"scan/%d" % number, os.urandom(MIB), timeout=60)
        wait_placed(site, "only the large replica on its member", lambda counts: counts[holder.name] == 1)
        assert split(site, LARGE)[0] == [holder]
    with check("every member places a new keyspace by size"):
        for node in site.founders:
            eventually(f"the size at {node.name}", lambda node=node: (
                metric(site, node, "spine_capacity_used_ratio")['{resource="disk"}'] > 120 / (3 * 1024)), pause=1)
            site.ok("keyspace", "create", f"via-{node.name}", "--replicas", "1", at=node)
        assert sum(holder.name in placement for placement in placements(site).values()) == 1
    with check("capacity shows the size, within the quota, and says that more nodes cannot help"):
        report = site.json("capacity", "--target", "10")
        row, disk = by_name(report["keyspaces"])[LARGE], by_name(report["members"])[holder.name]["disk"]
        assert LARGE_MIB * MIB / 2 < row["bytes"] < 3 * LARGE_MIB * MIB and row["bytes"] <= disk["used"] < disk["capacity"] <= 1024 * MIB, (row, disk)
        assert [row["name"] for row in report["keyspaces"] if row["too_large"]] == [LARGE], report
        assert f"warning: keyspace {LARGE} is too large for more nodes to help" in site.ok("capacity", "--target", "10")
        assert not by_name(site.json("capacity")["keyspaces"])[LARGE]["too_large"]


@pytest.mark.full
def test_the_nodes_needed_are_reported_as_members_join_and_fail(site):
    for keyspace in SMALL:
        site.ok("keyspace", "create", keyspace)

    def agrees(node, nodes):
        report = site.json("capacity", at=node)
        return report["nodes"] == nodes and metric(site, node, "spine_capacity_nodes_needed") == {"": report["nodes_needed"]}

    with check("every member exports the number of nodes needed"):
        storage = site.add_storage("z1")
        site.wait_serving()
        for node in site.nodes:
            eventually(f"the metric of {node.name}", lambda node=node: metric(site, node, "spine_capacity_nodes") == {"": 4})
            eventually(f"the report of {node.name}", lambda node=node: agrees(node, 4), pause=1)
    with check("a silent member is named, and the cluster is not told to shrink"):
        wait_placed(site, "replicas on the new member", lambda counts: counts[storage.name] > 0)
        site.kill([storage])
        eventually("the warning", lambda: f"member {storage.name} did not respond" in site.ok("capacity"), pause=2)
        report = site.json("capacity")
        assert report["nodes_needed"] >= 4 and not by_name(report["members"])[storage.name]["measured"], report
    with check("capacity needs no quorum"):
        site.kill(site.founders[1:])
        assert by_name(site.json("capacity")["members"])["n1"]["measured"]
