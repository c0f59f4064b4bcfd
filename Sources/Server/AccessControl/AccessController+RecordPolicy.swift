import AccessModel
import Logging
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// The setting of the record policy, and its effect on key-value requests (docs/reference/record-policy.md).
extension AccessController {
    /// A restored cluster starts at level 2 and rises in about a second. With a member down, `awaitLevel` alone would
    /// outlast the client's deadline.
    private static let levelWaitMax: Duration = .seconds(2)

    private static let summaryKeys = KeySet([.prefix(Bytes("DocumentReference/scr-".utf8))])

    package func reachesLevelFour(_ context: RequestContext) async -> Bool {
        await withTaskGroup { [store] group in
            group.addTask { _ = await store.awaitLevel(.four, context) }
            group.addTask { try? await Task.sleep(for: Self.levelWaitMax) }
            await group.next()
            group.cancelAll()
        }
        return store.clusterLevel >= .four
    }

    /// An older member would not enforce the policy.
    package func requireLevelFour(for subject: String, _ context: RequestContext)
        async throws(EtcdError)
    {
        guard await reachesLevelFour(context) else {
            throw .precondition("\(subject) needs cluster level 4 (spinectl upgrade status)")
        }
    }

    /// The changes that precede turning authentication on or off.
    func settlingRecordPolicy(_ context: RequestContext) async -> [PolicyChange] {
        if await reachesLevelFour(context) { return [.settleRecordPolicy] }
        if !policy.isEnabled {
            logger.warning(
                "the record policy stays off below cluster level 4; at that level, run spinectl auth record-policy on"
            )
        }
        return []
    }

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
            (returned() ?? ranges).contains(where: Self.summaryKeys.intersects)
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
