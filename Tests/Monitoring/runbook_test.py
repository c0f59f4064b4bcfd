"""Provokes each alert on real processes, and runs the commands of its section of docs/operations/alerts.md.

SPINE_TRANSCRIPT=1 prints their output. SPINE_FAULTS=members,corruption runs only some scenarios.
"""

import os
from pathlib import Path

from Monitoring.monitoring import Prometheus, begin, processes, runbook

# isort: split
from lib.cluster import LocalCluster
from Monitoring import cluster_faults, service_faults
from Monitoring.on_call import OnCall


def no_targets(on_call):
    with on_call.watching(LocalCluster(on_call.folder / "unlisted", on_call.binaries / "spined", nodes=1)) as cluster:
        processes.end(on_call.prometheus.process)
        on_call.prometheus = Prometheus(cluster.folder / "empty", {})
        on_call.follow("SpineNotScraped", "etcd_server_id")


SCENARIOS = [
    no_targets, cluster_faults.members, cluster_faults.disks_and_clocks, cluster_faults.corruption,
    cluster_faults.quarantine, cluster_faults.lost_keyspace, cluster_faults.drain_and_autopilot,
    service_faults.backups_and_security, service_faults.certificates, service_faults.quota_and_upgrade,
    service_faults.full_disk, service_faults.fhir_clients,
]


def main():
    checks, binaries = begin("alert-runbook", __doc__)
    chosen = os.environ.get("SPINE_FAULTS")
    known = {scenario.__name__: scenario for scenario in SCENARIOS}
    with processes.scratch() as folder:
        on_call = OnCall(checks, binaries, Path(folder))
        for name in chosen.split(",") if chosen else known:
            with checks.check(f"the scenario {name} runs to its end"):
                known[name](on_call)
        if not chosen:
            missing = set(runbook()) - on_call.followed
            checks.expect("every alert has been provoked", not missing, missing)
    checks.finish()


if __name__ == "__main__":
    main()
