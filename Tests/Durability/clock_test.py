"""One member with a wrong wall clock must not misdate records, and must raise an alarm."""

import argparse
import json
import struct
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "Cluster"))
from lib import etcd, fhir, processes
from lib.checks import Checks
from lib.cluster import LocalCluster

YEAR = 365 * 86400


class ShiftedCluster(LocalCluster):
    def __init__(self, folder, binaries):
        self.spinectl = binaries / "spinectl"
        library = folder / "clockshift.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library,
                        Path(__file__).with_name("clockshift.c")], check=True, timeout=120)
        super().__init__(folder, binaries / "spined", wrap=lambda node: [
            "env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT_FILE={folder / node.name}.shift"])
        for node in self.nodes:
            (folder / f"{node.name}.shift").write_bytes(bytes(8))

    def shift(self, node, seconds):
        with open(self.folder / f"{node.name}.shift", "r+b") as file:
            file.write(struct.pack("q", seconds))

    def leader(self):
        return processes.wait_until(
            "a leader", lambda: etcd.leader_of(self.nodes, keyspace="fhir"), 60)

    def alarms(self, node):
        done = subprocess.run(
            [self.spinectl, "alarm", "list", "-o", "json", "--endpoints", node.endpoint],
            capture_output=True, text=True, timeout=60, check=False)
        return json.loads(done.stdout) if done.returncode == 0 else None


def member_id(node):
    client = etcd.Client(node.endpoint)
    try:
        return client.status(timeout=30)["header"]["member_id"]
    finally:
        client.close()


def assert_dated_now(node):
    server = fhir.Server(node.fhir)
    before = time.time()
    answer = server.post("Patient", {"resourceType": "Patient"})
    after = time.time()
    server.close()
    assert answer.status == 201, answer.body
    dated = json.loads(answer.body)["meta"]["lastUpdated"]
    assert before - 60 < datetime.fromisoformat(dated).timestamp() < after + 60, dated


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin
    processes.exit_on_signals()
    checks = Checks("clocks")
    with processes.scratch() as folder:
        cluster = ShiftedCluster(Path(folder), binaries)
        cluster.start()
        cluster.wait_serving()

        with checks.check("a leader whose clock is a year behind dates the first record correctly"):
            sick = cluster.leader()
            cluster.shift(sick, -YEAR)
            assert_dated_now(sick)
        cluster.shift(sick, 0)

        with checks.check("a leader's clock a year ahead misdates neither that write nor later ones"):
            sick = cluster.leader()
            cluster.shift(sick, YEAR)
            assert_dated_now(sick)
            cluster.shift(sick, 0)
            assert_dated_now(sick)

        with checks.check("every member reports the alarm for the wrong clock alone, and serves"):
            cluster.shift(sick, YEAR)
            name = f"{member_id(sick):x}"
            for node in cluster.nodes:
                processes.wait_until(
                    "the alarm",
                    lambda node=node: cluster.alarms(node) == [{"alarm": "CLOCK", "member": name}],
                    30)
                processes.wait_until(
                    "the alarm's metric",
                    lambda node=node: f'{name}",alarm_type="CLOCK"}} 1'.encode()
                    in cluster.get(f"{node.client}/metrics", 30), 30)
                assert "alarm CLOCK" in node.log_tail(1000)
                assert_dated_now(node)

        with checks.check("the alarm ends once the clock is corrected"):
            cluster.shift(sick, 0)
            for node in cluster.nodes:
                processes.wait_until("no alarm", lambda node=node: cluster.alarms(node) == [], 30)

        with checks.check("of two members that restart, one a year ahead, neither misdates a record"):
            cluster.kill()
            pair = cluster.nodes[:2]
            for sick in pair:
                cluster.shift(sick, YEAR)
                cluster.start(pair)
                cluster.wait_serving(pair)
                assert_dated_now(sick)
                cluster.kill()
                cluster.shift(sick, 0)
    checks.finish()


if __name__ == "__main__":
    main()
