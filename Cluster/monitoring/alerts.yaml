# Prometheus alert rules for spined. Targets need the labels job="spined" and cluster="NAME"; see
# docs/operations/monitoring.md. Tests/Process/Monitoring/rule_cases.py has the tests of each rule.
groups:
  - name: spine-availability
    rules:
      - alert: SpineNotScraped
        expr: |
          absent(up{job="spined"})
          or (max by (cluster) (max_over_time(up{job="spined"}[1h])) unless on (cluster) up{job="spined"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Prometheus has no spined target"
          runbook_url: docs/operations/alerts.md#spinenotscraped

      - alert: SpineMemberDown
        expr: up{job="spined"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} does not respond to scrapes"
          runbook_url: docs/operations/alerts.md#spinememberdown

      # Finds partitions, and members that service discovery has dropped. A failed scrape is SpineMemberDown.
      - alert: SpineMemberUnreachable
        expr: |
          min by (cluster, server_id) (spine_member_reachable{job="spined"}) == 0
          unless on (cluster) up{job="spined"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.server_id }} cannot be reached by another member"
          runbook_url: docs/operations/alerts.md#spinememberunreachable

      # A relay hides the cut from SpineMemberUnreachable.
      - alert: SpineLinkCut
        expr: max by (cluster, instance, server_id) (spine_peer_link{job="spined", state="relayed"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} reaches member {{ $labels.server_id }} only through a relay"
          runbook_url: docs/operations/alerts.md#spinelinkcut

      # From any member, because one in a crash loop may never be scraped.
      - alert: SpineMemberSick
        expr: max by (cluster, server_id, health) (spine_member_health{job="spined", health=~"full|hung|looping|slow"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.server_id }} is {{ $labels.health }}"
          runbook_url: docs/operations/alerts.md#spinemembersick

      - alert: SpineQuorumLost
        expr: |
          max by (cluster) (avg by (cluster, instance) (spine_member_reachable{job="spined", role="voter"})) <= 0.5
          or max by (cluster) (up{job="spined"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no member reaches a majority of the voters"
          runbook_url: docs/operations/alerts.md#spinequorumlost

      - alert: SpineNoLeader
        expr: max by (cluster, keyspace) (etcd_server_has_leader{job="spined"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: keyspace {{ $labels.keyspace }} has no leader"
          runbook_url: docs/operations/alerts.md#spinenoleader

      # The followers of an idle group keep naming a lost leader, and a keyspace may have no running replica at all.
      - alert: SpineKeyspaceUnavailable
        expr: max by (cluster, keyspace) (spine_keyspace_has_majority{job="spined"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: keyspace {{ $labels.keyspace }} has lost the majority of its replicas"
          runbook_url: docs/operations/alerts.md#spinekeyspaceunavailable

      - alert: SpineTransactionInDoubt
        expr: max by (cluster, keyspace, decider) (spine_transaction_in_doubt_seconds{job="spined"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: records of {{ $labels.keyspace }} are locked until {{ $labels.decider }} responds"
          runbook_url: docs/operations/alerts.md#spinetransactionindoubt

      - alert: SpineTransactionContradicted
        expr: max by (cluster, keyspace, decider) (spine_transactions_contradicted{job="spined"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.keyspace }} lacks the writes of a transaction that {{ $labels.decider }} committed"
          runbook_url: docs/operations/alerts.md#spinetransactioncontradicted

      - alert: SpineKeyspacesAtRisk
        expr: max by (cluster) (spine_groups_at_risk{job="spined"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one more failure would stop {{ $value }} keyspaces or shards"
          runbook_url: docs/operations/alerts.md#spinekeyspacesatrisk

      - alert: SpineHealingStalled
        expr: max by (cluster, reason) (spine_healing_replicas_stalled{job="spined", reason!="delay"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} replicas cannot be rebuilt ({{ $labels.reason }})"
          runbook_url: docs/operations/alerts.md#spinehealingstalled

      # A rolling restart causes up to one election for each member.
      - alert: SpineFrequentElections
        expr: |
          max by (cluster, keyspace) (spine_raft_term{job="spined"})
          - min_over_time(max by (cluster, keyspace) (spine_raft_term{job="spined"})[15m:30s]) > 6
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: keyspace {{ $labels.keyspace }} had {{ $value }} elections in 15 minutes"
          runbook_url: docs/operations/alerts.md#spinefrequentelections

      # Lag in time: members are scraped at different moments, so a difference in entries grows with the load.
      - alert: SpineReplicaLagging
        expr: |
          etcd_server_proposals_applied_total{job="spined"}
          < on (cluster, keyspace) group_left ()
          max by (cluster, keyspace) (etcd_server_proposals_committed_total{job="spined"} offset 1m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} is over a minute behind in keyspace {{ $labels.keyspace }}"
          runbook_url: docs/operations/alerts.md#spinereplicalagging

      - alert: SpineZoneToleranceLost
        expr: |
          max by (cluster) (spine_zone_loss_tolerated{job="spined"}) == 0
          and max by (cluster) (spine_zones{job="spined"}) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: losing one more zone would stop writes"
          runbook_url: docs/operations/alerts.md#spinezonetolerancelost

      - alert: SpineWritesWaitForZone
        expr: |
          min by (cluster) (spine_zone_rule_met{job="spined"}) == 0
          unless max by (cluster) (spine_zone_rule_overridden{job="spined"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: writes wait for an unreachable zone"
          runbook_url: docs/operations/alerts.md#spinewriteswaitforzone

      - alert: SpineZoneRuleOverridden
        expr: max by (cluster) (spine_zone_rule_overridden{job="spined"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: acknowledged writes may be in one zone only"
          runbook_url: docs/operations/alerts.md#spinezoneruleoverridden

      # Half of the offset that raises the CLOCK alarm, as every observer measures it.
      - alert: SpineClockOffset
        expr: min by (cluster, server_id) (abs(spine_clock_offset_seconds{job="spined"})) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of member {{ $labels.server_id }} is off by {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/alerts.md#spineclockoffset

      - alert: SpineOverloaded
        expr: |
          max by (cluster, instance) (spine_queue_length{job="spined"} / spine_queue_limit{job="spined"}) > 0.8
          or max by (cluster, instance) (spine_connections{job="spined"} / spine_connections_limit{job="spined"}) > 0.9
          or max by (cluster, instance) (rate(spine_request_memory_refusals_total{job="spined"}[2m])) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} rejects requests, or soon will"
          runbook_url: docs/operations/alerts.md#spineoverloaded

      - alert: SpinePoolSaturated
        expr: |
          max by (cluster, instance, pool) (rate(spine_pool_saturated_seconds_total{job="spined", pool="read"}[2m])) > 0.5
          or max by (cluster, instance, pool) (rate(spine_thread_busy_seconds_total{job="spined", pool="apply"}[2m])) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: requests wait for the {{ $labels.pool }} threads of member {{ $labels.instance }}"
          runbook_url: docs/operations/alerts.md#spinepoolsaturated

  - name: spine-maintenance
    rules:
      - alert: SpineUpgradeUnfinished
        expr: |
          min by (cluster) (spine_cluster_level{job="spined"})
          < max by (cluster) (spine_cluster_level_supported{job="spined"})
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster level has not been raised after an upgrade"
          runbook_url: docs/operations/alerts.md#spineupgradeunfinished

      - alert: SpineMemberDrained
        expr: spine_member_drained{job="spined"} == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} has been left drained"
          runbook_url: docs/operations/alerts.md#spinememberdrained

      - alert: SpineStandbyUsed
        expr: sum by (cluster) (increase(spine_autopilot_replacements_total{job="spined"}[6h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: autopilot has replaced a member with a standby"
          runbook_url: docs/operations/alerts.md#spinestandbyused

  - name: spine-storage
    rules:
      - alert: SpineDiskSlow
        expr: |
          histogram_quantile(0.99,
            sum by (cluster, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="spined"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: 1% of the log syncs of member {{ $labels.instance }} take over {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/alerts.md#spinediskslow

      - alert: SpineDiskStalled
        expr: spine_groups_log_stalled{job="spined"} + spine_groups_apply_stalled{job="spined"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the storage of member {{ $labels.instance }} has stalled"
          runbook_url: docs/operations/alerts.md#spinediskstalled

      # The forecast needs an hour of history, because a new member preallocates files and fetches snapshots.
      - alert: SpineDiskFilling
        expr: |
          spine_disk_free_bytes{job="spined"} / spine_disk_total_bytes{job="spined"} < 0.1
          or (spine_disk_free_bytes{job="spined"} / spine_disk_total_bytes{job="spined"} < 0.4
            and predict_linear(spine_disk_free_bytes{job="spined"}[6h], 24 * 3600) < 0
            and spine_disk_free_bytes{job="spined"} offset 1h)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the disk of member {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          runbook_url: docs/operations/alerts.md#spinediskfilling

      - alert: SpineQuotaFilling
        expr: etcd_mvcc_db_total_size_in_bytes{job="spined"} / etcd_server_quota_backend_bytes{job="spined"} > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          runbook_url: docs/operations/alerts.md#spinequotafilling

      - alert: SpineSnapshotDoesNotFit
        expr: spine_groups_awaiting_space{job="spined"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} lacks the disk space to catch up"
          runbook_url: docs/operations/alerts.md#spinesnapshotdoesnotfit

      # A full member that every keyspace can do without is SpineMemberSick.
      - alert: SpineNoSpace
        expr: |
          max by (cluster, server_id) (etcd_debugging_server_alarms{job="spined", alarm_type="NOSPACE"}) == 1
          unless on (cluster, server_id) (
            spine_space_alarm_isolated{job="spined"} unless on (cluster) spine_groups_without_space{job="spined"} > 0)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: writes are rejected because member {{ $labels.server_id }} has no space"
          runbook_url: docs/operations/alerts.md#spinenospace

      # A member cannot raise the alarm while its system keyspace is damaged.
      - alert: SpineCorrupt
        expr: |
          max by (cluster) (etcd_debugging_server_alarms{job="spined", alarm_type="CORRUPT"}) == 1
          or max by (cluster) (spine_state_untrusted{job="spined"}) == 1
          or max by (cluster) (spine_log_damaged_entries{job="spined"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: a member has damaged data that has not been repaired"
          runbook_url: docs/operations/alerts.md#spinecorrupt

      - alert: SpineReplicaQuarantined
        expr: spine_groups_quarantined{job="spined"} > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} has lost acknowledged log entries and does not vote"
          runbook_url: docs/operations/alerts.md#spinereplicaquarantined

  - name: spine-backups
    rules:
      - alert: SpineBackupsNotEnabled
        expr: max by (cluster) (spine_backup_enabled{job="spined"}) == 0 unless on (cluster) spine_standby{job="spined"}
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: scheduled backups are disabled or paused"
          runbook_url: docs/operations/alerts.md#spinebackupsnotenabled

      - alert: SpineBackupFailing
        expr: max by (cluster) (spine_backup_alarm{job="spined"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the BACKUP alarm is raised"
          runbook_url: docs/operations/alerts.md#spinebackupfailing

      - alert: SpineStandbyLagging
        expr: |
          min by (cluster) (spine_standby_lag_seconds{job="spined"})
          - max by (cluster) (spine_standby_delay_seconds{job="spined"}) > 300
          or min by (cluster) (spine_standby_copy_age_seconds{job="spined"}) > 300
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the standby is {{ $value | humanizeDuration }} further behind than it should be"
          runbook_url: docs/operations/alerts.md#spinestandbylagging

      - alert: SpineStandbyFailing
        expr: max by (cluster) (spine_standby_failing{job="spined"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the standby's follower fails"
          runbook_url: docs/operations/alerts.md#spinestandbyfailing

      - alert: SpineDocumentsDamaged
        expr: max by (cluster) (spine_documents_damaged{job="spined"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} documents are missing or altered"
          runbook_url: docs/operations/alerts.md#spinedocumentsdamaged

      - alert: SpineDocumentCheckFailing
        expr: max by (cluster) (spine_documents_check_failing{job="spined"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the check of the document bucket fails"
          runbook_url: docs/operations/alerts.md#spinedocumentcheckfailing

      - alert: SpineBackupOld
        expr: |
          min by (cluster) (spine_backup_point_age_seconds{job="spined"})
          > 1.5 * max by (cluster) (spine_backup_point_interval_seconds{job="spined"}) + 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last recovery point is {{ $value | humanizeDuration }} old"
          runbook_url: docs/operations/alerts.md#spinebackupold

      - alert: SpineArchiveLagging
        expr: |
          min by (cluster) (spine_backup_archive_age_seconds{job="spined"})
          > 3 * max by (cluster) (spine_backup_archive_interval_seconds{job="spined"}) + 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the writes of the last {{ $value | humanizeDuration }} are not in a backup"
          runbook_url: docs/operations/alerts.md#spinearchivelagging

  - name: spine-security
    rules:
      - alert: SpineCertificateExpiring
        expr: spine_certificate_expiry_timestamp_seconds{job="spined"} - time() < 21 * 86400 >= 3 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.use }} certificate of member {{ $labels.instance }} expires within 21 days"
          runbook_url: docs/operations/alerts.md#spinecertificateexpiring

      - alert: SpineCertificateExpiring
        expr: spine_certificate_expiry_timestamp_seconds{job="spined"} - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.use }} certificate of member {{ $labels.instance }} has less than 3 days left"
          runbook_url: docs/operations/alerts.md#spinecertificateexpiring

      - alert: SpineAuthenticationOff
        expr: min by (cluster) (spine_auth_enabled{job="spined"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: authentication is off, so whoever is served may read and change every record"
          runbook_url: docs/operations/alerts.md#spineauthenticationoff

      - alert: SpineProtectionsOff
        expr: spine_insecure{job="spined"} + spine_sandbox{job="spined"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} runs with --insecure or --sandbox"
          runbook_url: docs/operations/alerts.md#spineprotectionsoff

      - alert: SpineLoginFailures
        expr: sum by (cluster) (increase(spine_auth_denials_total{job="spined", reason="login-failed"}[10m])) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: many logins have failed in 10 minutes"
          runbook_url: docs/operations/alerts.md#spineloginfailures

      - alert: SpineTokenKeysExpiring
        expr: max by (cluster, issuer) (spine_token_keys_failing{job="spined"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the keys of issuer {{ $labels.issuer }} cannot be reloaded, and expire within the hour"
          runbook_url: docs/operations/alerts.md#spinetokenkeysexpiring

      - alert: SpineTokenIssuerUnavailable
        expr: sum by (cluster, instance) (rate(spine_auth_denials_total{job="spined", reason="issuer-unavailable"}[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} cannot fetch the keys that verify FHIR tokens"
          runbook_url: docs/operations/alerts.md#spinetokenissuerunavailable

      - alert: SpineAuditLogBlocked
        expr: |
          spine_audit_queued_bytes{job="spined"} / spine_audit_queue_limit_bytes{job="spined"} > 0.5
          or rate(spine_audit_write_failures_total{job="spined"}[1m]) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.instance }} cannot write the audit log"
          runbook_url: docs/operations/alerts.md#spineauditlogblocked

      - alert: SpineAuditCopyFailing
        expr: max by (cluster) (spine_audit_copy_failing{job="spined"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the audit log is not being copied to the backup repository"
          runbook_url: docs/operations/alerts.md#spineauditcopyfailing

      # increase() misses a use before a process's first scrape, so any count of a new process fires too.
      - alert: SpineEmergencyAccess
        expr: |
          max by (cluster) (
            increase(spine_fhir_emergency_access_total{job="spined"}[15m]) > 0
            or spine_fhir_emergency_access_total{job="spined"} > 0 unless on (cluster, instance)
              process_start_time_seconds{job="spined"} == process_start_time_seconds{job="spined"} offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a caller has claimed emergency access to restricted records"
          runbook_url: docs/operations/alerts.md#spineemergencyaccess

      - alert: SpineRecordPolicyOverridden
        expr: |
          max by (cluster, rule) (
            increase(spine_fhir_policy_overrides_total{job="spined"}[15m]) > 0
            or spine_fhir_policy_overrides_total{job="spined"} > 0 unless on (cluster, instance)
              process_start_time_seconds{job="spined"} == process_start_time_seconds{job="spined"} offset 15m)
          or label_replace(max by (cluster) (
            increase(spine_auth_record_policy_overrides_total{job="spined"}[15m]) > 0
            or spine_auth_record_policy_overrides_total{job="spined"} > 0 unless on (cluster, instance)
              process_start_time_seconds{job="spined"} == process_start_time_seconds{job="spined"} offset 15m),
            "rule", "key-value", "", "")
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a caller has overridden the record policy ({{ $labels.rule }})"
          runbook_url: docs/operations/alerts.md#spinerecordpolicyoverridden

  - name: spine-fhir
    rules:
      - alert: SpineFHIRErrors
        expr: |
          sum by (cluster) (rate(spine_fhir_requests_total{job="spined", code=~"5.."}[5m]))
          / sum by (cluster) (rate(spine_fhir_requests_total{job="spined"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value | humanizePercentage }} of FHIR requests fail with a server error"
          runbook_url: docs/operations/alerts.md#spinefhirerrors

      # The time of a bundle or an operation depends on its size.
      - alert: SpineFHIRSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, interaction, le) (rate(spine_fhir_request_duration_seconds_bucket{
            job="spined", interaction=~"read|vread|create|update|patch|delete|search-type"}[5m]))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: 1% of FHIR {{ $labels.interaction }} requests take over {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/alerts.md#spinefhirslow

      - alert: SpineFHIRIndexNotReady
        expr: spine_fhir_index_ready{job="spined"} == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the FHIR search index of member {{ $labels.instance }} is incomplete"
          runbook_url: docs/operations/alerts.md#spinefhirindexnotready

      - alert: SpineFHIRSubscriptionFailing
        expr: max by (cluster) (spine_fhir_subscriptions_failing{job="spined"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: notifications fail for {{ $value }} FHIR Subscriptions"
          runbook_url: docs/operations/alerts.md#spinefhirsubscriptionfailing

      - alert: SpinePrescriptionExceptions
        expr: max by (cluster, kind) (spine_eps_exceptions{job="spined",kind!="not-nominated"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} prescriptions are {{ $labels.kind }}, and nobody has acknowledged that"
          runbook_url: docs/operations/alerts.md#spineprescriptionexceptions

      - alert: SpinePrescriptionExceptionsStale
        expr: max by (cluster) (spine_eps_exceptions_lag_seconds{job="spined"}) > 20
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the lists of prescription exceptions are not being kept"
          runbook_url: docs/operations/alerts.md#spineprescriptionexceptionsstale

      - alert: SpineFHIRExportsFailing
        expr: sum by (cluster) (increase(spine_fhir_export_failures_total{job="spined"}[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: downloads of FHIR exports have been aborted"
          runbook_url: docs/operations/alerts.md#spinefhirexportsfailing
