import MultiRaft

/// Time, certificates, access control and backups.
extension Examination {
    /// Half the offset at which a member gets the CLOCK alarm.
    static let clockOffsetSecondsMax = 0.25
    /// Between the cluster and the machine that runs the checks.
    static let localClockSecondsMax = 30.0
    static let certificateWarningSeconds = 21 * 86_400.0
    static let certificateCriticalSeconds = 3 * 86_400.0
    /// The default recovery point objective of `spinectl backup drill`.
    static let archiveAgeSecondsMax = 900.0

    mutating func checkClocks() {
        needsMemberList()
        let alarms = facts.scrapes.flatMap { $0["etcd_debugging_server_alarms"] }
        let raised = alarms.filter { $0.value > 0 && $0.labels["alarm_type"] == "CLOCK" }
        let alarmed = Set(raised.compactMap { UInt64($0.labels["server_id"] ?? "", radix: 16) })
        for member in facts.members where facts.members.count > 1 {
            let offsets = facts.scrapes.compactMap {
                $0.value("spine_clock_offset_seconds", ["server_id": String(member.id, radix: 16)])
            }
            // A slow link inflates one member's measurement, so the smallest counts.
            guard let offset = offsets.min(by: { abs($0) < abs($1) }) else {
                cannotCheck(
                    member.isReachable
                        ? "no member has measured the clock of \(member.name)"
                        : "\(member.name) is unreachable")
                continue
            }
            let hasAlarm = alarmed.contains(member.id)
            guard hasAlarm || abs(offset) > Self.clockOffsetSecondsMax else { continue }
            report(
                hasAlarm ? .critical : .warning, member.name,
                "the clock of \(member.name) is \(Words.duration(offset)) "
                    + "\(offset > 0 ? "ahead of" : "behind") the other members'",
                action: "Correct its clock, and check that NTP runs there.", .clocks)
        }
        if let ahead = facts.clockAheadSeconds, abs(ahead) > Self.localClockSecondsMax {
            report(
                .warning, nil,
                "the cluster's time is \(Words.duration(ahead)) "
                    + "\(ahead > 0 ? "ahead of" : "behind") this machine's",
                action: "Check NTP on the members and on this machine.", .clocks)
        }
    }

    mutating func checkCertificates() {
        checkSigningAuthorities()
        let metric = "spine_certificate_expiry_timestamp_seconds"
        for (member, metrics) in scrapedMembers() {
            let urls = member.clientURLs + member.peerURLs + [member.endpoint.value ?? ""]
            if metrics[metric].isEmpty, urls.contains(where: { $0.hasPrefix("https://") }) {
                lacks(metric, member)
            }
            for certificate in metrics[metric] {
                let left = certificate.value - facts.now
                guard left < Self.certificateWarningSeconds else { continue }
                report(
                    left < Self.certificateCriticalSeconds ? .critical : .warning, member.name,
                    "the \(certificate.labels["use"] ?? "TLS") certificate of \(member.name) "
                        + Self.expiry(in: left),
                    action: "Issue a new certificate and replace the files.", .rotate)
            }
        }
    }

    mutating func checkTLS() {
        needsMemberList()
        for (port, urls) in [("clients", \MemberFacts.clientURLs), ("peers", \.peerURLs)] {
            let clear = facts.members.filter {
                $0[keyPath: urls].contains { $0.hasPrefix("http://") }
            }
            guard !clear.isEmpty else { continue }
            report(
                .warning, nil, "\(port) connect without TLS to \(Words.list(clear.map(\.name)))",
                action: "Give the members certificates and https:// URLs.", .tls)
        }
    }

    mutating func checkAuthentication() {
        guard !facts.scrapes.isEmpty else {
            return cannotCheck("no member's metrics are available")
        }
        checkAuditedBases()
        checkAuditLog()
        checkIssuers()
        checkRecordPolicy()
        checkSignaturesAreVerified()
        if facts.scrapes.contains(where: { $0.value("spine_auth_exposed_signing_keys") ?? 0 > 0 }) {
            report(
                .warning, nil,
                "a signing key that was readable before authentication is still in use",
                action: "The leader rotates it by itself. If this stays, see the leader's log.",
                .rotate)
        }
        checkAccess()
    }

    private mutating func checkRecordPolicy() {
        let isCounting = facts.scrapes.contains {
            $0.value("spine_auth_enabled") == 1
                && $0.value("spine_auth_record_policy_enforced") == 0
        }
        guard isCounting else { return }
        var counts: [String: Double] = [:]
        for metrics in facts.scrapes {
            for sample in metrics["spine_fhir_policy_unenforced_total"]
                + metrics["spine_auth_record_policy_unenforced_total"] where sample.value > 0
            {
                counts[sample.labels["rule"] ?? "key-value", default: 0] += sample.value
            }
        }
        let byRule: [String] = counts.sorted { $0.key < $1.key }.map {
            "\($0.key) \(Words.whole($0.value))"
        }
        report(
            .warning, nil,
            "the record policy is off; requests that it would have refused or redacted since the members started: "
                + (byRule.isEmpty ? "none" : byRule.joined(separator: ", ")),
            action:
                "Give callers the rights that they need, then run `spinectl auth record-policy on`.",
            .upgrades)
    }

    private mutating func checkIssuers() {
        for member in facts.members {
            guard let metrics = member.metrics.value else { continue }
            for issuer in metrics.raised("spine_token_keys_failing", by: "issuer") {
                let left = metrics.value("spine_token_keys_valid_seconds", ["issuer": issuer]) ?? 0
                report(
                    left > 0 ? .warning : .critical, member.name,
                    "\(member.name) cannot load the keys of issuer \(issuer), and "
                        + (left > 0
                            ? "will refuse its tokens in \(Words.duration(left))"
                            : "refuses its tokens"),
                    action: "The member's log has the key set's URL and the cause.", .alerts)
            }
        }
    }

    private mutating func checkAuditLog() {
        for member in facts.members {
            guard let metrics = member.metrics.value else { continue }
            if metrics.value("spine_audit_repaired_records_total") ?? 0 > 0 {
                report(
                    .warning, member.name,
                    "\(member.name) has repaired damaged records of the audit log since it started",
                    action: "Run `spinectl audit verify` with a kept --checkpoint.", .audit)
            }
            if metrics.value("spine_audit_recent_gap") ?? 0 > 0 {
                report(
                    .warning, member.name,
                    "\(member.name) may have lost audit entries before its last start",
                    action:
                        "`spinectl audit verify` gives the period. This warning ends after a day.",
                    .audit)
            }
            if metrics.value("spine_audit_journal_failed") ?? 0 > 0 {
                report(
                    .warning, member.name,
                    "\(member.name) has no audit journal, so its audited requests are slow",
                    action: "The member's log has the cause. Fix that, and restart it.", .audit)
            }
            if metrics.value("spine_audit_copy_failing") ?? 0 > 0 {
                report(
                    .warning, member.name, "\(member.name) fails to copy or trim the audit log",
                    action: "The member's log has the cause.", .audit)
            }
        }
    }

    /// A cluster that audits some FHIR bases probably means to audit all.
    private mutating func checkAuditedBases() {
        func bases(audited: Bool) -> Double {
            facts.scrapes.compactMap {
                $0.value("spine_audit_fhir_bases", ["audited": "\(audited)"])
            }.max() ?? 0
        }
        guard bases(audited: true) > 0, bases(audited: false) > 0 else { return }
        report(
            .warning, nil, "some FHIR bases are audited and others are not",
            action: "`spinectl audit status` names them. Run `spinectl audit set` for each.", .audit
        )
    }

    /// A standby has no backups of its own, and depends on those of its primary.
    private mutating func check(_ standby: BackupFacts.Standby) {
        let action: String =
            "Check that `spinectl standby follow` runs, and that the primary's backups do. If the primary is lost, run `spinectl standby promote`."
        if let failure = standby.failure {
            report(
                .critical, nil, "the standby's follower has failed: \(failure)", action: action,
                .standby)
        }
        guard let lag = standby.lagSeconds else {
            return report(
                .warning, nil, "the standby is not loaded yet",
                action: "Keep `spinectl standby follow` running.", .standby)
        }
        let late: Double = max(lag - standby.delaySeconds, standby.copyAgeSeconds ?? 0)
        guard late > Self.archiveAgeSecondsMax else { return }
        report(
            .critical, nil, "the standby is \(Int(late)) seconds further behind than it should be",
            action: action, .standby)
    }

    mutating func checkBackups() {
        if facts.scrapes.contains(where: { $0.value("spine_fhir_groups_with_holds") ?? 0 > 0 }) {
            report(
                .warning, nil, "some records are held after a recovery, or marked as doubtful",
                action:
                    "`spinectl backup holds list` shows them. Run `spinectl backup replay`, then review and clear the rest.",
                .recovery)
        }
        if facts.scrapes.contains(where: { $0.value("spine_fhir_groups_with_reviews") ?? 0 > 0 }) {
            report(
                .warning, nil,
                "some records were written during a merge that was undone, and await a review",
                action:
                    "`spinectl fhir review list` shows them. Have each checked, then run `spinectl fhir review clear`.",
                .patientRecord)
        }
        guard let backup = facts.backup.value ?? backupFromMetrics else {
            return cannotCheck("the backup status is unavailable: \(facts.backup.reason ?? "")")
        }
        if let standby = backup.standby { return check(standby) }
        // The member that gave the status may have no replica with the position.
        if !backup.isEnabled, let standby = backupFromMetrics?.standby { return check(standby) }
        if backup.awaitsRelease {
            return report(
                .critical, nil, "archiving and FHIR Subscriptions are paused after a restore",
                action: "Check the restored data, then run `spinectl backup release`.", .recovery)
        }
        guard backup.isEnabled else {
            return report(
                .critical, nil, "scheduled backups are not running",
                action: "Run `spinectl backup enable`.", .backup)
        }
        let lost = (facts.keyspaces.value ?? []).map(\.group).filter { !$0.safety.isRepairable }
            .map(\.name)
        let action =
            lost.isEmpty
            ? "Run `spinectl backup status`, and check that members reach the repository."
            : "The archive waits for a majority of \(Words.keyspaces(lost)); see `spinectl backup status`."
        if let alarm = backup.alarm {
            report(.critical, nil, "alarm BACKUP is active: \(alarm)", action: action, .backup)
        }
        guard let point = backup.pointAgeSeconds, let archive = backup.archiveAgeSeconds else {
            return report(
                .warning, nil, "the first recovery point has not been written",
                action: "Wait for it; `spinectl backup status` shows any failure.", .backup)
        }
        // The alarm's own limits. It cannot be raised without a quorum.
        let overdue = backup.archiveIntervalSeconds.map { 3 * $0 + 15 } ?? 0
        if archive > max(Self.archiveAgeSecondsMax, overdue) {
            report(
                .critical, nil, "the writes of the last \(Words.duration(archive)) have no backup",
                action: action, .backup)
        }
        if let every = backup.fullEverySeconds, point > 2 * every + 60 {
            report(
                .warning, nil, "the last recovery point is \(Words.duration(point)) old",
                action: "Run `spinectl backup now`.", .backup)
        }
    }

    mutating func checkClosedCopies() {
        let bases: [String] = facts.scrapes.flatMap {
            $0.raised("spine_fhir_closed_copy", by: "base")
        }
        for base in bases.distinct {
            report(
                .warning, nil,
                "$expunge and retention erase nothing in \(base), because a mirror or a move has left a closed copy of it",
                action:
                    "Erase the closed side with `spinectl keyspace delete`. After a mirror, also run `spinectl retention hold release closed-copy --keyspace \(base)`.",
                .mirror, keyspaces: [base])
        }
    }

    /// The status needs a quorum and a role that may monitor; the metrics need neither.
    private var backupFromMetrics: BackupFacts? {
        func values(_ name: String) -> [Double] { facts.scrapes.compactMap { $0.value(name) } }
        guard let enabled = values("spine_backup_enabled").max() else { return nil }
        var backup = BackupFacts()
        backup.isEnabled = enabled == 1
        backup.alarm = values("spine_backup_alarm").max() == 1 ? "backups fail or are overdue" : nil
        backup.pointAgeSeconds = values("spine_backup_point_age_seconds").min()
        backup.archiveAgeSeconds = values("spine_backup_archive_age_seconds").min()
        guard values("spine_standby").max() == 1 else { return backup }
        var standby = BackupFacts.Standby()
        standby.lagSeconds = values("spine_standby_lag_seconds").min()
        standby.copyAgeSeconds = values("spine_standby_copy_age_seconds").min()
        standby.delaySeconds = values("spine_standby_delay_seconds").max() ?? 0
        standby.failure = values("spine_standby_failing").max() == 1 ? "see its log" : nil
        backup.standby = standby
        return backup
    }
}
