import AccessModel
import Logging
import RecordModel
import StoreAPI
import WireProtocol

extension AccessController {
    /// Replaces the policy by compare-and-swap, starting over if it has changed meanwhile.
    func update(_ change: (inout Policy) throws -> Void) async throws {
        while true {
            let snapshot = try await cache.confirm().mapError(Self.beforeWrite).get()
            var policy = snapshot.policy
            try change(&policy)
            let unchanged = Compare(
                range: .key(PolicySnapshot.key), relation: .equal,
                target: .modRevision(snapshot.modRevision))
            let put = PutRequest(key: PolicySnapshot.key, value: policy.encoded)
            let marks: [Operation] =
                policy.isEnabled && !snapshot.isEnabled
                ? ClusterKey.allCases.map(\.markingAsExposed) : []
            guard
                try await store.write(
                    TxnRequest(compares: [unchanged], success: [.put(put)] + marks), .system)
            else { continue }
            _ = await cache.reload()
            return
        }
    }

    /// A read that timed out before a write must not look like a write of unknown outcome.
    static func beforeWrite(_ error: NodeError) -> NodeError {
        error == .readTimedOut ? .noLeader : error
    }

    /// Returns once no member admits a request under the previous policy.
    func apply(_ changes: [PolicyChange], named operation: String, _ context: RequestContext)
        async throws
    {
        let admission = context.ticket as? Admission
        var wasEnabled = false
        var enforcesRecordPolicy = false
        try await update { policy in
            wasEnabled = policy.isEnabled
            // The request may have been admitted just before authentication was enabled.
            if policy.isEnabled, admission?.principal == nil { throw AccessDenial.noCredentials }
            for change in changes { try policy.apply(change) }
            enforcesRecordPolicy = policy.enforcesRecordPolicy
        }
        guard wasEnabled || isEnabled else { return }
        if !wasEnabled {
            logger.notice("authentication enabled")
            if !enforcesRecordPolicy {
                logger.warning(
                    "the record policy is off; to turn it on, run spinectl auth record-policy on")
            }
            do { try await rotateExposedKeys() } catch {
                logger.warning(
                    "failed to rotate the signing keys; the leader will retry",
                    metadata: ["cause": "\(error)"])
            }
            var entry = AuditEntry(.result, actor: nil, operation: operation, context)
            entry.outcome = "ok"
            _ = await audit.appendDurably(entry)
        }
        guard changes.contains(where: \.mustReachAllMembers),
            (try? await store.members(linearizable: false, ofKeyspace: false, .system).get().count)
                != 1
        else { return }
        try? await Task.sleep(for: PolicyCache.lease)
    }

}
