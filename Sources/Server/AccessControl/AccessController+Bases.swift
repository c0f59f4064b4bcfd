import AccessModel
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import WireProtocol

/// The audit settings of created FHIR bases.
extension AccessController {
    /// Gives a keyspace that is about to be created the audit settings of `source`, unless its name has settings. Every
    /// member has them before it exists, so none of its requests is missed.
    func inheritAuditing(for base: KeyspaceID, from source: KeyspaceID, _ context: RequestContext)
        async -> EtcdError?
    {
        do {
            let policy = try await cache.confirm().mapError(Self.beforeWrite).get().policy
            guard policy.audits(source), !policy.audits(base) else { return nil }
            let report = try await store.keyspaces(linearizable: true, context)
                .mapError(Self.beforeWrite).get()
            guard !report.placements.contains(where: { $0.keyspace.whole == base && !$0.isDeleted })
            else { return nil }
            let change = PolicyChange.setAuditing(
                base, reads: policy.auditedReads.contains(source),
                writes: policy.auditedWrites.contains(source))
            try await apply([change], named: "", context)
            return nil
        } catch {
            return EtcdError(policy: error)
        }
    }

    /// Whether a quorum has confirmed the policy since this member started. Authentication may have been enabled while
    /// it was down.
    package func hasConfirmedPolicy() async -> Bool {
        if cache.wasConfirmed { return true }
        guard case .success = await cache.confirm() else { return false }
        return true
    }

    /// In Prometheus's text format. `/metrics` is public, so it names no base.
    package func baseMetrics(created: [KeyspaceID]) -> String {
        let (policy, bases) = (
            self.policy, Set([KeyspaceID.fhir] + created.filter(\.isFHIR).map(\.whole))
        )
        let audited = policy.isEnabled ? bases.count(where: policy.audits) : 0
        return MetricLine.text([
            MetricLine(
                name: "spine_audit_fhir_bases",
                help: "FHIR bases, by whether any of their requests are audited.", type: "gauge",
                samples: [
                    (#"audited="true""#, "\(audited)"),
                    (#"audited="false""#, "\(bases.count - audited)"),
                ])
        ])
    }
}
