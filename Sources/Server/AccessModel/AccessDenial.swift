/// Why a request was not admitted. In every case it had no effect.
package enum AccessDenial: Error, Hashable, Sendable {
    case noCredentials
    /// The token is forged or expired, or its user's credentials have changed.
    case invalidToken
    case permissionDenied(MissingRight)
    /// The range includes the `system` keyspace's secrets or audit log, which no role may read as keys.
    case secretKeys
    /// The text names the limit. A brief one is on requests per second, or on bytes in flight.
    case throttled(String, isBrief: Bool = false)
    /// The two-person rule applies. The text is the `ApprovalRequest` to be signed.
    case approvalRequired(String)
    /// The request must be audited, and the log cannot be written.
    case auditUnavailable
    /// The member cannot confirm with a quorum that its copy of the policy is current.
    case policyUnconfirmed
    /// The member is too busy to confirm that.
    case overloaded

    /// The outcome in the audit log.
    package var code: String {
        switch self {
        case .noCredentials: "no-credentials"
        case .invalidToken: "invalid-token"
        case .permissionDenied, .secretKeys: "permission-denied"
        case .throttled: "throttled"
        case .approvalRequired: "approval-required"
        case .auditUnavailable: "audit-unavailable"
        case .policyUnconfirmed, .overloaded: "policy-unconfirmed"
        }
    }
}
