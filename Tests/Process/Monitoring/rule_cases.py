"""Input series for `promtool test rules`, one sample a minute.

Each case has two clusters. `bad` must raise the alert at minute `at`, but not at minute `quiet`. `good` is a near miss,
and must never raise it. A series is written `NAME{LABELS} VALUES`, and belongs to instance 1 unless it names another.
"""

from dataclasses import dataclass, field


@dataclass
class Case:
    alert: str
    quiet: int
    at: int
    bad: list[str]
    good: list[str]
    # Beside alertname, cluster and severity. `job` is implied by `instance` unless `has_job` is false.
    labels: dict[str, str] = field(default_factory=dict)
    severity: str = "warning"
    has_job: bool = True


def critical(*arguments, **options):
    return Case(*arguments, severity="critical", **options)


def flag(name, bad, good, minutes=30):
    return [f"{name} {bad}x{minutes}"], [f"{name} {good}x{minutes}"]


def first_use(name, values="0x19 1x10", starts="7x30"):
    """One use at minute 20, against uses long ago."""
    return [f"{name} {values}", f"process_start_time_seconds {starts}"], [f"{name} 3x30", "process_start_time_seconds 7x30"]


def voters(instance, *reachable):
    return [f'spine_member_reachable{{instance="{instance}",role="voter",server_id="{number}"}} {value}x30'
            for number, value in enumerate(reachable)]


def histogram(name, labels, bound, slow):
    """100 observations a minute, of which `slow` are above `bound`."""
    counts = {bound: 100 - slow, bound * 2: 100, "+Inf": 100}
    return [f'{name}_bucket{{{labels}le="{le}"}} 0+{count}x30' for le, count in counts.items()]


def replicas(applied):
    return ['etcd_server_proposals_committed_total{keyspace="fhir",instance="2"} 100000+60000x30',
            f'etcd_server_proposals_applied_total{{keyspace="fhir"}} {applied}x30']


def apply_threads(*seconds):
    return [f'spine_thread_busy_seconds_total{{pool="apply",thread="{number}"}} 0+{busy}x30' for number, busy in enumerate(seconds)]


def ratio(name, limit_name, limit, bad, good):
    return tuple([f"{name} {value}x30", f"{limit_name} {limit}x30"] for value in (bad, good))


ONE = {"instance": "1"}
FHIR = {"keyspace": "fhir"}
DAY = 86400
CERTIFICATE = 'spine_certificate_expiry_timestamp_seconds{use="peer"}'
FSYNC, LATENCY = "etcd_disk_wal_fsync_duration_seconds", "spine_fhir_request_duration_seconds"
FAILED_LOGINS = 'spine_auth_denials_total{reason="login-failed"}'
NO_ISSUER = 'spine_auth_denials_total{reason="issuer-unavailable"}'
NO_SPACE, CORRUPT = (f'etcd_debugging_server_alarms{{server_id="a",alarm_type="{kind}"}}' for kind in ("NOSPACE", "CORRUPT"))
ANSWERED = 'spine_fhir_requests_total{code="200"} 0+100x30'

CASES = [
    Case("SpineNotScraped", 8, 12, ["up 1x4 stale"], ["up 0x30"]),
    Case("SpineMemberDown", 2, 4, ["up 0x30"], ["up 0 0 1x30", 'up{job="etcd"} 0x30'], ONE),
    Case("SpineMemberUnreachable", 4, 6, voters(1, 1, 0) + voters(2, 1, 1) + ["up 1x30"],
         voters(1, 1, 0) + ['up{instance="2"} 0x30'], {"server_id": "1"}),
    Case("SpineLinkCut", 4, 6, ['spine_peer_link{server_id="a",state="relayed"} 1x30'],
         ['spine_peer_link{server_id="a",state="relayed"} 1x3 0x26', 'spine_peer_link{server_id="b",state="down"} 1x30'],
         ONE | {"server_id": "a"}, has_job=False),
    critical("SpineQuorumLost", 0, 2, voters(1, 1, 1, 0, 0) + ['spine_member_reachable{role="learner"} 1x30'],
             voters(1, 1, 0, 0) + voters(2, 0, 1, 1)),
    critical("SpineQuorumLost", 0, 2, ["up 0x30"], ["up 0x30", 'up{instance="2"} 1x30']),
    critical("SpineNoLeader", 0, 2, ['etcd_server_has_leader{keyspace="fhir"} 0x30', 'etcd_server_has_leader{keyspace="system"} 1x30'],
             ['etcd_server_has_leader{keyspace="fhir"} 0x30', 'etcd_server_has_leader{keyspace="fhir",instance="2"} 1x30',
              'etcd_server_has_leader{job="etcd"} 0x30'], FHIR),
    # One member that is cut off reaches no replica.
    critical("SpineKeyspaceUnavailable", 0, 2,
             ['spine_keyspace_has_majority{keyspace="people.2"} 0x30', 'spine_keyspace_has_majority{keyspace="people.3"} 1x30'],
             ['spine_keyspace_has_majority{keyspace="people.2"} 0x30', 'spine_keyspace_has_majority{keyspace="people.2",instance="2"} 1x30'],
             {"keyspace": "people.2"}),
    critical("SpineMemberSick", 0, 2, ['spine_member_health{server_id="a",health="hung"} 1x30'],
             ['spine_member_health{server_id="a",health="unreachable"} 1x30'], {"server_id": "a", "health": "hung"}),
    critical("SpineMemberSick", 0, 2, ['spine_member_health{server_id="a",health="slow"} 1x30'],
             ['spine_member_health{server_id="a",health="behind"} 1x30'], {"server_id": "a", "health": "slow"}),
    Case("SpineKeyspacesAtRisk", 14, 16, *flag("spine_groups_at_risk", 256, 0)),
    Case("SpineTransactionInDoubt", 0, 2, ['spine_transaction_in_doubt_seconds{keyspace="a.2",decider="a.1"} 5+60x30'],
         ["spine_transactions_prepared 3x30"], {"keyspace": "a.2", "decider": "a.1"}, "critical"),
    Case("SpineTransactionContradicted", 0, 2, ['spine_transactions_contradicted{keyspace="a.2",decider="a.1"} 1x30'],
         ["spine_transactions_prepared 3x30"], {"keyspace": "a.2", "decider": "a.1"}, "critical"),
    Case("SpineHealingStalled", 14, 16, ['spine_healing_replicas_stalled{reason="no_space"} 2x30'],
         ['spine_healing_replicas_stalled{reason="delay"} 2x30'], {"reason": "no_space"}),
    # A new member's term starts at 0.
    Case("SpineFrequentElections", 6, 10, ['spine_raft_term{keyspace="fhir"} 50+1x30'],
         ['spine_raft_term{keyspace="fhir"} 50+1x5 55x30', 'spine_raft_term{keyspace="fhir",instance="2"} 0 0 55x30'], FHIR),
    Case("SpineReplicaLagging", 5, 7, replicas("0+60000"), replicas("70000+60000"), ONE | FHIR),
    Case("SpineZoneToleranceLost", 9, 11, ["spine_zone_loss_tolerated 0x30", "spine_zones 3x30"],
         ["spine_zone_loss_tolerated 0x30", "spine_zones 1x30"]),
    Case("SpineZoneToleranceLost", 9, 11, *ratio("spine_zone_loss_tolerated", "spine_zones", 2, 0, 1)),
    critical("SpineWritesWaitForZone", 0, 2, ["spine_zone_rule_met 0x30", "spine_zone_rule_overridden 0x30"],
             ["spine_zone_rule_met 0x30", "spine_zone_rule_overridden 1x30"]),
    Case("SpineZoneRuleOverridden", 4, 6, *flag("spine_zone_rule_overridden", 1, 0)),
    Case("SpineClockOffset", 4, 6, ['spine_clock_offset_seconds{server_id="a"} -0.3x30'],
         ['spine_clock_offset_seconds{server_id="a"} 0.2x30', 'spine_clock_offset_seconds{server_id="a",instance="2"} 9x30'],
         {"server_id": "a"}),
    Case("SpineOverloaded", 1, 3, *ratio("spine_queue_length", "spine_queue_limit", 100, 81, 79), ONE, has_job=False),
    Case("SpineOverloaded", 1, 3, *ratio("spine_connections", "spine_connections_limit", 100, 91, 89), ONE, has_job=False),
    Case("SpineOverloaded", 1, 6, *flag("spine_request_memory_refusals_total", "0+10", "900+1"), ONE, has_job=False),
    Case("SpinePoolSaturated", 9, 14, *flag('spine_pool_saturated_seconds_total{pool="read"}', "0+33", "900+27"), ONE | {"pool": "read"}, has_job=False),
    Case("SpinePoolSaturated", 9, 14, apply_threads(57, 0), apply_threads(51, 51), ONE | {"pool": "apply"}, has_job=False),

    Case("SpineUpgradeUnfinished", 1439, 1441, ["spine_cluster_level 1x1500", "spine_cluster_level_supported 2x1500"],
         ["spine_cluster_level 2x1500", "spine_cluster_level_supported 2x1500"]),
    Case("SpineMemberDrained", 119, 121, ["spine_member_drained 1x130"], ["spine_member_drained 1x60 0x70"], ONE),
    Case("SpineStandbyUsed", 5, 8, ["spine_autopilot_replacements_total 0x5 1x30"],
         ["spine_autopilot_replacements_total 1x5 0x30"]),

    Case("SpineDiskSlow", 9, 12, histogram(FSYNC, "", 0.128, 100), histogram(FSYNC, "", 0.128, 2), ONE, has_job=False),
    critical("SpineDiskStalled", 0, 2, *ratio("spine_groups_log_stalled", "spine_groups_apply_stalled", 0, 1, 0), ONE),
    critical("SpineDiskStalled", 0, 2, *ratio("spine_groups_apply_stalled", "spine_groups_log_stalled", 0, 1, 0), ONE),
    Case("SpineDiskFilling", 14, 16, *ratio("spine_disk_free_bytes", "spine_disk_total_bytes", 100, 9, 11), ONE),
    Case("SpineDiskFilling", 70, 80, ["spine_disk_free_bytes 3900-3x90", "spine_disk_total_bytes 10000x90"],
         ["spine_disk_free_bytes 3900-2x90", "spine_disk_total_bytes 10000x90"], ONE),
    critical("SpineSnapshotDoesNotFit", 0, 2, *flag("spine_groups_awaiting_space", 1, 0), ONE),
    Case("SpineQuotaFilling", 14, 16,
         *ratio("etcd_mvcc_db_total_size_in_bytes", "etcd_server_quota_backend_bytes", 100, 81, 79), ONE),
    critical("SpineNoSpace", 1, 2, [f"{NO_SPACE} _ _ 1x30"], [f"{CORRUPT} 1x30"], {"server_id": "a"}),
    critical("SpineNoSpace", 1, 2, *([f"{NO_SPACE} 1x30", 'spine_space_alarm_isolated{server_id="a"} 1x30',
                                      f"spine_groups_without_space 0 0 {groups}x30"] for groups in (1, 0)), {"server_id": "a"}),
    critical("SpineCorrupt", 4, 6, [f"{CORRUPT} 1x30"], [f"{CORRUPT} 1 1 stale", f"{NO_SPACE} 1x30"]),
    critical("SpineCorrupt", 4, 6, *flag("spine_state_untrusted", 1, 0)),
    critical("SpineCorrupt", 4, 6, *flag("spine_log_damaged_entries", 3, 0)),
    critical("SpineReplicaQuarantined", 9, 11, *flag("spine_groups_quarantined", 1, 0), ONE),

    critical("SpineBackupsNotEnabled", 14, 16, *flag("spine_backup_enabled", 0, 1)),
    critical("SpineBackupFailing", 4, 6, *flag("spine_backup_alarm", 1, 0)),
    critical("SpineBackupsNotEnabled", 14, 16, ["spine_backup_enabled 0x30"], ["spine_backup_enabled 0x30", "spine_standby 1x30"]),
    critical("SpineStandbyLagging", 1, 3, *ratio("spine_standby_lag_seconds", "spine_standby_delay_seconds", DAY, DAY + 400, DAY + 200)),
    critical("SpineStandbyLagging", 1, 3, *flag("spine_standby_copy_age_seconds", 400, 200)),
    critical("SpineStandbyFailing", 4, 6, *flag("spine_standby_failing", 1, 0)),
    critical("SpineDocumentsDamaged", 0, 2, *flag("spine_documents_damaged", 3, 0)),
    Case("SpineDocumentCheckFailing", 14, 16, *flag("spine_documents_check_failing", 1, 0)),
    Case("SpineBackupOld", 4, 6,
         *ratio("spine_backup_point_age_seconds", "spine_backup_point_interval_seconds", DAY, 1.6 * DAY, 1.4 * DAY)),
    Case("SpineArchiveLagging", 1, 3,
         *ratio("spine_backup_archive_age_seconds", "spine_backup_archive_interval_seconds", 900, 2800, 2700)),

    Case("SpineCertificateExpiring", 9, 11, *flag(CERTIFICATE, 20 * DAY, 22 * DAY), ONE | {"use": "peer"}),
    critical("SpineCertificateExpiring", 1, 3, *flag(CERTIFICATE, 3 * DAY + 90, 22 * DAY), ONE | {"use": "peer"}),
    critical("SpineAuthenticationOff", 4, 6, *flag("spine_auth_enabled", 0, 1)),
    *[critical("SpineProtectionsOff", 4, 6, [f"{one} 1x30", f"{other} 0x30"], [f"{one} 0x30", f"{other} 0x30"], ONE)
      for one, other in (("spine_insecure", "spine_sandbox"), ("spine_sandbox", "spine_insecure"))],
    Case("SpineLoginFailures", 2, 10, [f"{FAILED_LOGINS} 0+3x30"], [f"{FAILED_LOGINS} 500+1x30", f"{NO_ISSUER} 0+99x30"]),
    Case("SpineTokenKeysExpiring", 9, 11, *flag("spine_token_keys_failing", 1, 0)),
    critical("SpineTokenIssuerUnavailable", 4, 7, [f"{NO_ISSUER} 0+5x30"], [f"{NO_ISSUER} 0 5x30", f"{FAILED_LOGINS} 0+5x30"],
             ONE, has_job=False),
    critical("SpineAuditLogBlocked", 1, 3, *ratio("spine_audit_queued_bytes", "spine_audit_queue_limit_bytes", 100, 51, 49), ONE),
    critical("SpineAuditLogBlocked", 1, 4, *flag("spine_audit_write_failures_total", "0+5", "0 5"), ONE),
    Case("SpineAuditCopyFailing", 14, 16, *flag("spine_audit_copy_failing", 1, 0)),
    Case("SpineEmergencyAccess", 19, 20, *first_use("spine_fhir_emergency_access_total")),
    # Before the first scrape of a new member, and of a restarted one.
    Case("SpineEmergencyAccess", 19, 20, *first_use("spine_fhir_emergency_access_total", "_x20 1x10", "_x20 7x10")),
    Case("SpineEmergencyAccess", 19, 20, *first_use("spine_fhir_emergency_access_total", "1x30", "7x19 1190x10")),
    Case("SpineRecordPolicyOverridden", 19, 20, *first_use('spine_fhir_policy_overrides_total{rule="opt-out"}'), {"rule": "opt-out"}),
    Case("SpineRecordPolicyOverridden", 19, 20, *first_use("spine_auth_record_policy_overrides_total"), {"rule": "key-value"}),

    critical("SpineFHIRErrors", 4, 7, [ANSWERED, 'spine_fhir_requests_total{code="503"} 0+6x30'],
             [ANSWERED, 'spine_fhir_requests_total{code="503"} 0+4x30', 'spine_fhir_requests_total{code="404"} 0+20x30']),
    Case("SpineFHIRSlow", 9, 12, histogram(LATENCY, 'interaction="read",', 2.5, 2),
         histogram(LATENCY, 'interaction="read",', 2.5, 0) + histogram(LATENCY, 'interaction="bundle",', 2.5, 50),
         {"interaction": "read"}),
    Case("SpineFHIRIndexNotReady", 59, 61, ["spine_fhir_index_ready 0x70"], ["spine_fhir_index_ready 1x70"], ONE),
    Case("SpinePrescriptionExceptions", 59, 61, ['spine_eps_exceptions{kind="stranded"} 2x70'],
         ['spine_eps_exceptions{kind="stranded"} 0x70', 'spine_eps_exceptions{kind="not-nominated"} 9x70'], {"kind": "stranded"}),
    critical("SpinePrescriptionExceptionsStale", 9, 11, *flag("spine_eps_exceptions_lag_seconds", 60, 2)),
    Case("SpineFHIRSubscriptionFailing", 14, 16, *flag("spine_fhir_subscriptions_failing", 2, 0)),
    Case("SpineFHIRExportsFailing", 2, 5, *flag("spine_fhir_export_failures_total", "0 0 0 1", 7)),
]
