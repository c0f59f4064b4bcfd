"""One member with a wrong wall clock must not misdate records, and must raise an alarm."""

import json
import struct
import subprocess
import time
from datetime import datetime
from pathlib import Path

import pytest
from Harness.calls import eventually
from Harness.checks import check
from lib import fhir

YEAR = 365 * 86400


def serve_with_shiftable_clocks(cluster):
    library = cluster.folder / "clockshift.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library,
                    Path(__file__).with_name("clockshift.c")], check=True, timeout=120)
    cluster.wrap = lambda node: ["env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT_FILE={cluster.folder / node.name}.shift"]
    for node in cluster.nodes:
        (cluster.folder / f"{node.name}.shift").write_bytes(bytes(8))
    return cluster.serve()


def shift(cluster, node, seconds):
    with open(cluster.folder / f"{node.name}.shift", "r+b") as file:
        file.write(struct.pack("q", seconds * 1000))


def alarms(cluster, node):
    done = cluster.run("alarm", "list", "-o", "json", at=node)
    return json.loads(done.stdout) if done.returncode == 0 else None


def assert_dated_now(node):
    server = fhir.Server(node.fhir)
    before = time.time()
    answer = server.post("Patient", {"resourceType": "Patient"})
    after = time.time()
    server.close()
    assert answer.status == 201, answer.body
    dated = json.loads(answer.body)["meta"]["lastUpdated"]
    assert before - 60 < datetime.fromisoformat(dated).timestamp() < after + 60, dated


def test_a_wrong_clock_misdates_nothing_and_raises_an_alarm(clusters):
    cluster = serve_with_shiftable_clocks(clusters.new())
    with check("a leader whose clock is a year behind dates the first record correctly"):
        sick = cluster.leader("fhir")
        shift(cluster, sick, -YEAR)
        assert_dated_now(sick)
    shift(cluster, sick, 0)

    with check("a leader's clock a year ahead misdates neither that write nor later ones"):
        sick = cluster.leader("fhir")
        shift(cluster, sick, YEAR)
        assert_dated_now(sick)
        shift(cluster, sick, 0)
        assert_dated_now(sick)

    with check("every member reports the alarm for the wrong clock alone, and serves"):
        shift(cluster, sick, YEAR)
        name = f"{cluster.client(sick).status(timeout=30)['header']['member_id']:x}"
        for node in cluster.nodes:
            eventually("the alarm", lambda: alarms(cluster, node) == [{"alarm": "CLOCK", "member": name}])
            eventually("the alarm's metric", lambda: f'{name}",alarm_type="CLOCK"}} 1'.encode()
                       in cluster.get(f"{node.client}/metrics", 30))
            assert "alarm CLOCK" in node.log_tail(1000)
            assert_dated_now(node)

    with check("the alarm ends once the clock is corrected"):
        shift(cluster, sick, 0)
        for node in cluster.nodes:
            eventually("no alarm", lambda: alarms(cluster, node) == [])


@pytest.mark.full
def test_a_wrong_clock_at_a_restart_misdates_nothing(clusters):
    cluster = serve_with_shiftable_clocks(clusters.new())
    assert_dated_now(cluster.nodes[0])
    with check("of two members that restart, one a year ahead, neither misdates a record"):
        cluster.kill()
        pair = cluster.nodes[:2]
        for sick in pair:
            shift(cluster, sick, YEAR)
            cluster.serve(pair)
            assert_dated_now(sick)
            cluster.kill()
            shift(cluster, sick, 0)
