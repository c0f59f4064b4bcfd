"""Provokes each alert on real processes, and runs the commands of its section of docs/operations/alerts.md.

With -s, pytest prints the commands and their output.
"""

import pytest
from lib import processes
from Monitoring import cluster_faults, service_faults
from Monitoring.monitoring import Prometheus, needs_prometheus, runbook
from Monitoring.on_call import OnCall


def no_targets(on_call):
    with on_call.watching(on_call.clusters.new(nodes=1)) as cluster:
        processes.end(on_call.prometheus.process)
        on_call.prometheus = Prometheus(cluster.folder / "empty", {})
        on_call.follow("SpineNotScraped", "etcd_server_id")


def sandbox(on_call):
    with on_call.watching(on_call.clusters.new(nodes=1, sandbox=True)):
        on_call.follow("SpineProtectionsOff", "--sandbox")


# The alerts that each scenario follows.
SCENARIOS = {
    sandbox: ["SpineProtectionsOff"],
    no_targets: ["SpineNotScraped"],
    cluster_faults.members: [
        "SpineMemberUnreachable", "SpineMemberDown", "SpineWritesWaitForZone", "SpineZoneRuleOverridden",
        "SpineZoneToleranceLost", "SpineQuorumLost", "SpineNoLeader", "SpineFHIRErrors", "SpineAuditLogBlocked"],
    cluster_faults.disks_and_clocks: [
        "SpineFrequentElections", "SpineClockOffset", "SpineDiskSlow", "SpineDiskStalled", "SpineReplicaLagging", "SpineMemberSick"],
    cluster_faults.cut_link: ["SpineLinkCut"],
    cluster_faults.small_member: ["SpineSnapshotDoesNotFit"],
    cluster_faults.corruption: ["SpineCorrupt"],
    cluster_faults.quarantine: ["SpineReplicaQuarantined"],
    cluster_faults.lost_keyspace: ["SpineKeyspaceUnavailable", "SpineKeyspacesAtRisk", "SpineHealingStalled"],
    cluster_faults.transaction_in_doubt: ["SpineTransactionInDoubt"],
    cluster_faults.contradicted_abort: ["SpineTransactionContradicted"],
    cluster_faults.drain_and_autopilot: ["SpineMemberDrained", "SpineStandbyUsed"],
    service_faults.backups_and_security: [
        "SpineAuthenticationOff", "SpineBackupsNotEnabled", "SpineLoginFailures", "SpineBackupOld",
        "SpineTokenIssuerUnavailable", "SpineFHIRSubscriptionFailing", "SpineBackupFailing", "SpineAuditCopyFailing",
        "SpineArchiveLagging", "SpineTokenKeysExpiring", "SpineEmergencyAccess", "SpineRecordPolicyOverridden"],
    service_faults.certificates: ["SpineCertificateExpiring"],
    service_faults.quota_and_upgrade: ["SpineQuotaFilling", "SpineUpgradeUnfinished", "SpineNoSpace"],
    service_faults.unbuilt_index: ["SpineFHIRIndexNotReady"],
    service_faults.prescriptions: ["SpinePrescriptionExceptions", "SpinePrescriptionExceptionsStale"],
    service_faults.document_bucket: ["SpineDocumentsDamaged", "SpineDocumentCheckFailing"],
    service_faults.lost_primary: ["SpineStandbyFailing", "SpineStandbyLagging"],
    service_faults.full_disk: ["SpineDiskFilling"],
    service_faults.slow_reads: ["SpinePoolSaturated"],
    service_faults.fhir_clients: ["SpineFHIRSlow", "SpineOverloaded", "SpineFHIRExportsFailing"],
}
SHORT = [service_faults.certificates]


@needs_prometheus
@pytest.mark.parametrize("scenario", [
    pytest.param(scenario, id=scenario.__name__, marks=[] if scenario in SHORT else pytest.mark.full) for scenario in SCENARIOS])
def test_alerts_are_raised_and_their_sections_work(clusters, scenario):
    """the scenario runs to its end"""
    on_call = OnCall(clusters)
    scenario(on_call)
    assert on_call.followed == set(SCENARIOS[scenario])


def test_every_alert_has_a_scenario():
    """every alert has been provoked"""
    assert {alert for alerts in SCENARIOS.values() for alert in alerts} == set(runbook())
