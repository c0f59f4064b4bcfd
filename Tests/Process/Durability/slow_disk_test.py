"""A member with a slow disk leaves the load balancer, and no operation counts on a disk that has just hung
(docs/operations/health.md, "Slow disks")."""

import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

import pytest
from Durability.nodes import metric
from Durability.sickdisk import HUNG, readiness
from Durability.sickness_test import put, wait_back, wait_isolated
from Durability.stall_test import delayed
from Durability.tracing import require_strace
from Harness.calls import eventually, http
from Harness.checks import check
from Harness.faults import Faults
from lib.cluster import Node
from lib.timing import timing

SLOW = 'spine_member_sick{cause="slow"}'
# Longer than any member takes to find a slow disk.
DETECTION_SECONDS = 15


@pytest.fixture
def site(clusters: Any) -> Any:
    site = clusters.new()
    site.faults = Faults(site)
    site.serve()
    site.ok("keyspace", "create", "made")
    site.wait_serving()
    return site


def is_serving(site: Any, node: Node) -> bool:
    """By gRPC health."""
    response = site.client(node).raw("/grpc.health.v1.Health/Check", b"", timeout=60).result()
    return {b"\x08\x01": True, b"\x08\x02": False}[response]


def holds(condition: Callable[[], bool], seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition()
        time.sleep(0.25)


@pytest.mark.parametrize("seconds", [0.7, pytest.param(6, marks=pytest.mark.full)])
def test_a_slow_member_leaves_and_returns(site: Any, seconds: float) -> None:
    slow = site.leader("made")
    others = [node for node in site.nodes if node is not slow]
    with site.faults.slow_disk(slow, seconds):
        with check("it leads nothing and is not ready, while the others are"):
            put(site, others[0], "made")
            wait_isolated(site, slow, "much slower")
            assert not is_serving(site, slow)
            assert all(is_serving(site, node) and readiness(site, node) == "ok" for node in others)
        with check("it forwards the requests that still reach it"):
            eventually("the pause", lambda: metric(slow, "spine_groups_paused") >= 3)
            for keyspace in ("default", "made"):
                put(site, slow, keyspace)
            eventually("a FHIR write", lambda: http("POST", f"{slow.fhir}/Patient", {"resourceType": "Patient"})[0] == 201)
        with check("metrics and doctor name it"):
            assert metric(slow, SLOW) == 1 and metric(slow, 'spine_disk_sync_seconds{of="member"}') >= 0.5
            eventually("the finding", lambda: f"{slow.name} is sick: its disk is much slower" in site.run("doctor", at=others).stdout)
        with check("no other member may be drained"):
            site.refuses("member", "drain", others[0].name, saying="a quorum needs 2", at=others)
    wait_back(site, slow)
    assert is_serving(site, slow)
    assert slow.log_tail(1000).count("this member is well again") == 1


@pytest.mark.full
def test_an_idle_slow_member_leaves_and_returns_when_it_is_needed(site: Any) -> None:
    slow, lost, other = site.nodes
    time.sleep(3)
    with site.faults.slow_disk(slow, 0.7):
        began = time.monotonic()
        wait_isolated(site, slow, "much slower")
        timing("an idle slow member leaves, s", time.monotonic() - began, "<=", DETECTION_SECONDS)
        holds(lambda: not is_serving(site, slow), DETECTION_SECONDS)
        site.kill([lost])
        wait_back(site, slow)
        put(site, other, "made")


@pytest.mark.full
def test_idle_groups_return_to_a_preferred_zone_that_has_recovered(site: Any) -> None:
    slow = site.nodes[0]
    site.ok("zones", "prefer", slow.zone)
    eventually("the preferred leader", lambda: site.leader() is slow)
    with site.faults.slow_disk(slow, 0.7):
        wait_isolated(site, slow, "much slower")
    eventually("the return of its leaders", lambda: metric(slow, "spine_groups_led") == 4)


@pytest.mark.full
@pytest.mark.parametrize("count", [2, 3])
def test_no_member_leaves_when_most_are_slow(site: Any, count: int) -> None:
    def all_stay() -> bool:
        return all(is_serving(site, node) and metric(node, SLOW) == 0 for node in site.nodes)

    with ExitStack() as stack:
        for node in site.nodes[:count]:
            stack.enter_context(site.faults.slow_disk(node, 0.7))
        holds(all_stay, DETECTION_SECONDS)
        for _ in range(5):
            put(site, site.nodes[0], "made")
            assert all_stay()
        for node in site.nodes:
            eventually("readiness", lambda node=node: readiness(site, node) == "ok")


@pytest.mark.full
def test_a_member_that_is_behind_in_a_created_keyspace_is_not_ready(site: Any) -> None:
    require_strace()
    stalled = next(node for node in site.nodes if node is not site.leader("made"))
    other = site.leader("made")
    wait_back(site, stalled)
    # The apply threads stop where they wait for work.
    with delayed(stalled, "futex", 600, thread="spine-apply"):
        def is_behind() -> bool:
            put(site, other, "made")
            return "behind other members" in readiness(site, stalled, "progress")

        eventually("a failed /readyz", is_behind)
        assert not is_serving(site, stalled) and is_serving(site, other)
    wait_back(site, stalled)


@pytest.mark.parametrize("words, saying", [
    (["member", "drain", "{name}"], "a quorum needs 2"),
    pytest.param(["member", "drain", "{name}", "--dry-run"], "a quorum needs 2", marks=pytest.mark.full),
    pytest.param(["zones", "evacuate", "{zone}"], "a quorum needs 2", marks=pytest.mark.full),
    pytest.param(["member", "remove", "{id}"], "no healthy majority", marks=pytest.mark.full),
    pytest.param(["zones", "require", "3"], "every write would wait", marks=pytest.mark.full),
], ids=["drain", "dry-run", "evacuate", "remove", "require"])
def test_no_operation_counts_on_a_disk_that_has_just_hung(site: Any, words: list[str], saying: str) -> None:
    leader = site.leader("system")
    hung, lost = (node for node in site.nodes if node is not leader)
    member = next(each["id"] for each in site.json("member", "list") if each["name"] == lost.name)
    with site.faults.making(hung, HUNG):
        site.refuses(*[word.format(name=lost.name, zone=lost.zone, id=member) for word in words], saying=saying, at=[leader])
        put(site, leader, "default")
    eventually("a drain", lambda: site.run("member", "drain", lost.name, "--dry-run").returncode == 0)
