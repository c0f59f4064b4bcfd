import AccessModel
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// The setting of the record policy, and its effect on key-value requests (docs/reference/record-policy.md).
extension AccessController {

    /// Counts a permitted key-value request that goes round the record policy.
    ///
    /// - Parameter right: the one that the request needs while the policy is enforced.
    /// - Returns: the detail of its audit entry if it is an override, which must be audited.
    func countBypass(needing right: ServiceGrant.RecordRight?, by principal: Principal) -> String? {
        guard let right else { return nil }
        guard principal.privileges.services.rights.contains(right) else {
            unenforcedKeyRequests.add(1, ordering: .relaxed)
            return nil
        }
        return principal.privileges.isUnderRecordPolicy ? countOverride() : nil
    }

    /// The same for a read. A reader who needs no right still overrides opt-outs, if the read can return a summary.
    ///
    /// - Parameter returned: narrower than `ranges`, for a query.
    func countBypass(
        reading ranges: [KeyRange], returning returned: @autoclosure () -> [KeyRange]? = nil,
        in keyspace: KeyspaceID, by principal: Principal
    ) -> String? {
        if let right = principal.privileges.recordRight(reading: ranges, in: keyspace) {
            return countBypass(needing: right, by: principal)
        }

        guard keyspace.isFHIR, principal.privileges.isUnderRecordPolicy,
            (returned() ?? ranges).contains(where: summaryKeys.intersects)
        else { return nil }
        return countOverride()
    }

    private func countOverride() -> String {
        keyOverrides.add(1, ordering: .relaxed)
        return "\(AuditDetail.Field.overrides.rawValue)=key-value"
    }

    var recordPolicyMetrics: [MetricLine] {
        [
            .gauge(
                "spine_auth_record_policy_enforced", "1 if the record policy is enforced.",
                policy.enforcesRecordPolicy),
            .counter(
                "spine_auth_record_policy_overrides_total",
                "Key-value requests that used a right to go round the record policy.",
                keyOverrides.load(ordering: .relaxed)),
            .counter(
                "spine_auth_record_policy_unenforced_total",
                "Key-value requests that the record policy would have refused, had it been on.",
                unenforcedKeyRequests.load(ordering: .relaxed)),
        ]
    }
}
