"""Faults of members, zones, disks and clocks, each followed through the runbook."""

import itertools
import json
import shutil
import signal
import struct
import subprocess
import time

from Durability import integrity_test
from Durability.disks import outgrow_first_disk, small_disk, with_small_first_disk
from Durability.stall_test import SYNCS, delayed
from Harness import ROOT
from Harness.faults import Faults
from Keyspaces.bank import Bank
from lib import etcd, fhir, processes
from lib.cluster import free_base_port
from lib.secured import SecuredCluster
from Monitoring.monitoring import PATIENCE
from Monitoring.on_call import USERS, OnCall


def members(on_call):
    with on_call.watching(on_call.clusters.new(SecuredCluster, tls=False)) as cluster:
        cluster.enable_access_control(USERS, two_person=False)
        first, second, third = cluster.nodes

        on_call.ctl("member", "add", "n4", "--learner", "--zone", "z1", "--peer-urls", f"http://127.0.0.1:{free_base_port(1)}")
        on_call.follow("SpineMemberUnreachable", r'(?s)unstarted.*role="learner"} 0')
        on_call.ctl("member", "remove", on_call.prometheus.wait_alert("SpineMemberUnreachable")["labels"]["server_id"])

        on_call.ctl("zones", "require", 3)
        cluster.stop([third])
        on_call.follow("SpineMemberDown", r"z3 +n3 *\n", instance=third.endpoint)
        on_call.follow("SpineWritesWaitForZone", "OVERRIDDEN")
        on_call.ctl("put", "written", "in two zones")
        cluster.start()
        cluster.wait_serving()
        on_call.follow("SpineZoneRuleOverridden", "z3 +n3 +n3")
        on_call.prometheus.wait_cleared("SpineZoneRuleOverridden")
        on_call.ctl("zones", "require", "auto")
        on_call.prometheus.wait_cleared("SpineZoneToleranceLost")

        cluster.kill([third])
        on_call.follow("SpineZoneToleranceLost", r"z3 +n3 *\n")
        cluster.kill([second])
        on_call.follow("SpineQuorumLost", r"z2 +n2 *\n")
        on_call.follow("SpineNoLeader", r"has_leader\S+ 0")
        server = fhir.Server(first.fhir, token=cluster.fhir_token())
        on_call.follow("SpineFHIRErrors", 'code="503"', meanwhile=lambda: server.get("Patient/a"))
        on_call.follow("SpineAuditLogBlocked", r"spine_audit_write_failures_total [1-9]", instance=first.endpoint)


def disks_and_clocks(on_call):
    folder = on_call.folder / "disks"
    folder.mkdir()
    library, shift = folder / "clockshift.so", folder / "shift"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/Process/Durability/clockshift.c"], check=True, timeout=PATIENCE)
    shift.write_bytes(bytes(8))
    shifted = ["env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT_FILE={shift}"]
    cluster = on_call.clusters.new(wrap=lambda node: shifted if node.name == "n3" else [])
    with on_call.watching(cluster):
        first, _, third = cluster.nodes
        ids = [int(member_id(on_call, node), 16) for node in cluster.nodes]

        def move_leader(to):
            leader = processes.wait_until("a leader", lambda: etcd.leader_of(cluster.nodes), PATIENCE)
            subprocess.run(["etcdctl", "--endpoints", leader.endpoint, "move-leader", f"{to:x}"],
                           capture_output=True, timeout=PATIENCE, check=False)

        turns = itertools.cycle(ids[:2])
        on_call.follow("SpineFrequentElections", "stall_handovers", meanwhile=lambda: move_leader(next(turns)), keyspace="default")

        with open(shift, "r+b", buffering=0) as file:
            file.write(struct.pack("q", -5000))
            on_call.follow("SpineClockOffset", r"} -[45]\.", server_id=f"{ids[2]:x}")
            file.seek(0)
            file.write(bytes(8))

        client = etcd.Client(first.endpoint)

        def write():
            client.put(b"key", b"value", timeout=PATIENCE)

        with delayed(third, SYNCS, 0.4):
            on_call.follow("SpineDiskSlow", "_sum", third, meanwhile=write, instance=third.endpoint)
        with delayed(third, SYNCS, 600):
            on_call.follow("SpineDiskStalled", "log_stalled [1-9]", third, meanwhile=write, instance=third.endpoint)
            on_call.follow("SpineReplicaLagging", "applied_total", third, meanwhile=write, instance=third.endpoint)
            on_call.follow("SpineMemberSick", "n3 is hung", meanwhile=write, health="hung")
            assert "n3 is sick: its disk hangs" in cluster.run("doctor", "--timeout", 4).stdout
        on_call.prometheus.wait_cleared("SpineReplicaLagging")


def member_id(on_call, node):
    return on_call.prometheus.query(f'etcd_server_id{{instance="{node.endpoint}"}}')[0]["metric"]["server_id"]


def cut_link(on_call: OnCall) -> None:
    cluster = on_call.clusters.new()
    faults = Faults(cluster)
    with on_call.watching(cluster):
        first, second, _ = cluster.nodes
        with faults.cut(first, second):
            on_call.follow("SpineLinkCut", r'state="relayed"} 1', instance=first.endpoint)
        on_call.prometheus.wait_cleared("SpineLinkCut")


def small_member(on_call):
    with (small_disk(on_call.folder / "disk", 300 << 20) as disk,
          on_call.watching(with_small_first_disk(on_call.clusters, disk)) as cluster):
        ballast = outgrow_first_disk(cluster, disk)
        on_call.follow("SpineSnapshotDoesNotFit", r"[89]\d%")
        ballast.unlink()
        on_call.prometheus.wait_cleared("SpineSnapshotDoesNotFit")


def corruption(on_call):
    cluster = on_call.clusters.new(flags=["--corrupt-check-time", "2s"])
    with on_call.watching(cluster):
        victim, _, away = cluster.nodes
        on_call.ctl("put", "record", "value")
        cluster.wait_serving()
        cluster.stop([victim])
        integrity_test.lose_row(victim, b"record")
        cluster.stop([away])
        cluster.start([victim])
        on_call.follow("SpineCorrupt", r'untrusted{keyspace="default"} 1', victim)
        cluster.start([away])
        on_call.prometheus.wait_cleared("SpineCorrupt")


def quarantine(on_call):
    """A disk that is rolled back without a restart in between loses entries of the written keyspace only."""
    cluster = on_call.clusters.new(flags=["--no-self-rebuild", "--disk-reserve-bytes", "0", "--log-bytes-kept", str(8 << 20)])
    with on_call.watching(cluster):
        leader = processes.wait_until("a leader", lambda: etcd.leader_of(cluster.nodes), PATIENCE)
        victim = next(node for node in cluster.nodes if node is not leader)
        processes.suspend(victim.pid)
        shutil.copytree(victim.data, victim.folder / "copy")
        victim.process.send_signal(signal.SIGCONT)
        cluster.wait_serving()
        client = etcd.Client(victim.endpoint)
        for number in range(20):
            client.put(b"key/%d" % number, b"value", timeout=PATIENCE)
        time.sleep(1)  # The leader learns of the acknowledgements with the next heartbeats.
        cluster.kill([victim])
        shutil.rmtree(victim.data)
        (victim.folder / "copy").rename(victim.data)
        cluster.start([victim])
        on_call.follow("SpineReplicaQuarantined", f"{leader.name} +{leader.name}", instance=victim.endpoint)


def lost_keyspace(on_call):
    with on_call.watching(on_call.clusters.new()) as cluster:
        on_call.ctl("keyspace", "create", "notes", "--replicas", 1)
        name = json.loads(on_call.ctl("keyspace", "show", "notes", "-o", "json"))["replicas"][0]["name"]
        cluster.kill([node for node in cluster.nodes if node.name == name])
        on_call.follow("SpineKeyspaceUnavailable", rf"(?s){name} +z\d +serving +no.*is unavailable", variables={"KEYSPACE": "notes"}, keyspace="notes")
        on_call.follow("SpineKeyspacesAtRisk", r"Losing member n\d or n\d would stop")
        on_call.follow("SpineHealingStalled", "1 waiting, of keyspace notes: no majority", reason="no_majority")
        cluster.start()
        on_call.prometheus.wait_cleared("SpineKeyspaceUnavailable")


def transaction_in_doubt(on_call):
    with on_call.watching(on_call.clusters.new()) as cluster:
        decider, _, _ = Bank(cluster, "bank", "--replicas", 1).leave_in_doubt()
        on_call.follow("SpineTransactionInDoubt", rf"{decider.name} +z\d +serving +no", variables={"KEYSPACE": "bank"},
                       keyspace="bank.2", decider="bank.1")
        cluster.start()
        on_call.prometheus.wait_cleared("SpineTransactionInDoubt")


def contradicted_abort(on_call):
    cluster = on_call.clusters.new()
    faults = Faults(cluster)
    with on_call.watching(cluster):
        bank = Bank(cluster, "bank", "--replicas", 1)
        decider, _, other = bank.leave_committed(faults, [b"a", b"h"])
        transaction = bank.wait_doubt(other, "no-commit-found")["transaction"]
        cluster.ok("doubt", "settle", "bank", transaction, "--outcome", "abort", at=other)
        cluster.start([decider])
        on_call.follow("SpineTransactionContradicted", rf"{transaction} +contradicted", variables={"KEYSPACE": "bank"},
                       keyspace="bank.2", decider="bank.1")
        cluster.ok("doubt", "dismiss", "bank", transaction)
        on_call.prometheus.wait_cleared("SpineTransactionContradicted")


def drain_and_autopilot(on_call):
    cluster = on_call.clusters.new()
    with on_call.watching(cluster):
        dead = cluster.nodes[2]
        on_call.ctl("member", "drain", "n1")
        on_call.follow("SpineMemberDrained", "drained", variables={"NAME": "n1"}, instance=cluster.endpoints[0])
        on_call.prometheus.wait_cleared("SpineMemberDrained")

        standby, successor = cluster.new_node(dead.zone), cluster.new_node()
        on_call.ctl("member", "add", standby.name, "--standby", "--peer-urls", standby.peer, "--zone", standby.zone)
        cluster.nodes.append(standby)
        cluster.changed[standby.name] = {"--initial-cluster": ",".join(f"{node.name}={node.peer}" for node in cluster.nodes),
                                         "--initial-cluster-state": "existing"}
        cluster.start([standby])
        cluster.wait_serving()
        on_call.ctl("autopilot", "enable", "--dead-after", "5s")
        cluster.kill([dead])
        cluster.nodes.remove(dead)

        def wait_removed():
            processes.wait_until("the removal", lambda: dead.peer not in on_call.ctl("member", "list"), PATIENCE, pause=0.5)

        on_call.follow("SpineStandbyUsed", "--initial-cluster-state", repair=wait_removed,
                       variables={"NAME": successor.name, "PEER_URL": successor.peer, "ZONE": dead.zone})
