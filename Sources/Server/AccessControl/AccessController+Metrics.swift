import AccessModel
import Primitives
import Synchronization

extension AccessController {
    /// The reason for a JWT that cannot be checked, because the issuer's keys cannot be fetched.
    package static let issuerUnavailable = "issuer-unavailable"
    static let loginFailed = "login-failed"

    /// Exported from the start, because Prometheus sees no increase in a series' first sample.
    private static let denialReasons =
        [
            AccessDenial.noCredentials, .invalidToken, .permissionDenied(.method),
            .approvalRequired(""),
            .throttled(""), .auditUnavailable, .policyUnconfirmed,
        ].map(\.code) + [loginFailed, issuerUnavailable]

    /// - Parameter reason: a constant, because `/metrics` is public.
    package func countDenial(_ reason: String) {
        denials.withLock { $0[reason, default: 0] += 1 }
    }

    /// In Prometheus's text format.
    package func metrics() -> String {
        let counts = denials.withLock(\.self).merging(
            Self.denialReasons.map { ($0, 0) }, uniquingKeysWith: +)
        return MetricLine.text([
            .gauge("spine_auth_enabled", "1 if authentication is on.", isEnabled),
            .gauge(
                "spine_auth_exposed_signing_keys",
                "Signing keys from before authentication that await their rotation; 0 unless this member leads system.",
                exposedKeys.load(ordering: .relaxed)),
            MetricLine(
                name: "spine_auth_denials_total", help: "Denied requests and failed logins.",
                type: "counter",
                samples: counts.sorted { $0.key < $1.key }.map {
                    ("reason=\"\($0.key)\"", "\($0.value)")
                }),
            .counter(
                "spine_auth_logins_total", "Successful logins with a password.",
                logins.load(ordering: .relaxed)),
            .gauge(
                "spine_audit_queued_bytes", "Audit entries that are not yet in the log.",
                audit.queuedBytes),
            .gauge(
                "spine_audit_queue_limit_bytes",
                "Queued bytes at which requests that must be audited are refused.",
                AuditQueue.bytesMax),
            .gauge(
                "spine_audit_journal_failed",
                "1 if this member could not create its audit journal, so that audited requests wait for the log.",
                audit.journal?.failure != nil),
            .gauge(
                "spine_audit_recent_gap",
                "1 for a day after this member has started and found that it may have lost audit entries.",
                audit.journal?.remains.gap.map { now.seconds(since: $0.until) < 86_400 } ?? false),
            .counter(
                "spine_audit_write_failures_total",
                "Attempts to append to the audit log that failed and were repeated.",
                audit.writeFailures.load(ordering: .relaxed)),
            .counter(
                "spine_audit_repaired_records_total",
                "Damaged heads and other records of audit chains that this member has rebuilt.",
                auditReplicas.repairedRecords.load(ordering: .relaxed)),
            .counter(
                "spine_audit_diverted_blocks_total",
                "Blocks that went to keyspace system, because no audit group took them.",
                audit.divertedBlocks.load(ordering: .relaxed)),
        ]) + MetricLine.text(recordPolicyMetrics)
    }
}
