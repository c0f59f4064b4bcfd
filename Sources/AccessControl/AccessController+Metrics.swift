import AccessModel
import Synchronization

extension AccessController {
    /// The reason for a JWT that cannot be checked, because the issuer's keys cannot be fetched.
    package static let issuerUnavailable = "issuer-unavailable"
    static let loginFailed = "login-failed"

    /// Exported from the start, because Prometheus sees no increase in a series' first sample.
    private static let denialReasons =
        [
            AccessDenial.noCredentials, .invalidToken, .permissionDenied, .approvalRequired(""),
            .throttled(""), .auditUnavailable, .policyUnconfirmed,
        ].map(\.code) + [loginFailed, issuerUnavailable]

    /// - Parameter reason: a constant, because `/metrics` is public.
    package func countDenial(_ reason: String) {
        denials.withLock { $0[reason, default: 0] += 1 }
    }

    /// In Prometheus's text format.
    package func metrics() -> String {
        var text = ""
        func add(_ name: String, _ type: String, _ help: String, _ samples: [String]) {
            text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
            for sample in samples { text += "\(name)\(sample)\n" }
        }
        let counts = denials.withLock(\.self).merging(
            Self.denialReasons.map { ($0, 0) }, uniquingKeysWith: +)
        add("spine_auth_enabled", "gauge", "1 if authentication is on.", [isEnabled ? " 1" : " 0"])
        add(
            "spine_auth_denials_total", "counter", "Denied requests and failed logins.",
            counts.sorted { $0.key < $1.key }.map { "{reason=\"\($0.key)\"} \($0.value)" })
        add(
            "spine_auth_logins_total", "counter", "Successful logins with a password.",
            [" \(logins.load(ordering: .relaxed))"])
        add(
            "spine_audit_queued_bytes", "gauge", "Audit entries that are not yet in the log.",
            [" \(audit.queuedBytes)"])
        add(
            "spine_audit_queue_limit_bytes", "gauge",
            "Queued bytes at which requests that must be audited are refused.",
            [" \(AuditQueue.bytesMax)"])
        add(
            "spine_audit_write_failures_total", "counter",
            "Attempts to append to the audit log that failed and were repeated.",
            [" \(audit.writeFailures.load(ordering: .relaxed))"])
        return text
    }
}
