import AccessModel
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// The setting of the record policy, and its effect on key-value requests (docs/reference/record-policy.md).
extension AccessController {
    private enum LevelFour {
        case reached
        /// By a hold, an older release or `--max-cluster-level`.
        case prevented
        /// Nothing is known to prevent it, but a member is unreachable or the level is still being stored.
        case pending
    }

    private func levelFour(_ context: RequestContext) async throws(EtcdError) -> LevelFour {
        if store.clusterLevel >= .four { return .reached }
        let read = await store.upgradeStatus(context)
        let status = try read.mapError { EtcdError(Self.beforeWrite($0)) }.get()
        if status.level < .four {
            let offers = status.members.compactMap(\.offered)
            if status.isHeld || offers.contains(where: { $0 < .four }) { return .prevented }
            // Waiting for an unreachable member would outlast the client's deadline.
            if offers.count < status.members.count { return .pending }
        }
        return await store.awaitLevel(.four, context) ? .reached : .pending
    }

    package func reachesLevelFour(_ context: RequestContext) async throws(EtcdError) -> Bool {
        try await levelFour(context) == .reached
    }

    /// An older member would not enforce the policy.
    package func requireLevelFour(for subject: String, _ context: RequestContext)
        async throws(EtcdError)
    {
        guard try await reachesLevelFour(context) else {
            throw .precondition("\(subject) needs cluster level 4 (spinectl upgrade status)")
        }
    }

    /// The changes that precede turning authentication on or off. Whether the record policy comes on with it must not
    /// depend on timing, so authentication stays off while the level is undecided.
    func settlingRecordPolicy(isEnabling: Bool, _ context: RequestContext)
        async throws(EtcdError) -> [PolicyChange]
    {
        switch try await levelFour(context) {
        case .reached: return [.settleRecordPolicy]
        case .prevented: return []
        case .pending:
            guard isEnabling, !policy.isEnabled else { return [] }
            throw .precondition(
                "authentication was not enabled: the record policy needs cluster level 4, which waits for a member "
                    + "(spinectl upgrade status). Start or remove that member, or run spinectl upgrade hold "
                    + "to enable authentication without the policy")
        }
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
