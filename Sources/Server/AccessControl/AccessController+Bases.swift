import AccessModel
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import WireProtocol

/// The audit settings of FHIR bases.
extension AccessController {
    /// As this member has applied it.
    package func auditing(of base: KeyspaceID) -> (reads: Bool, writes: Bool) {
        cache.snapshot.auditing(of: base)
    }

    /// Audits a keyspace that is about to be created at least as `source` is, unless its name has a setting. Every member
    /// has that before it exists, so none of its requests is missed, even by a member below cluster level 6.
    func inheritAuditing(for base: KeyspaceID, from source: KeyspaceID, _ context: RequestContext)
        async -> EtcdError?
    {
        do {
            let policy = try await cache.confirm().mapError(Self.beforeWrite).get().policy
            guard policy.auditedReads.union(policy.auditedWrites).contains(source),
                !policy.hasAuditSetting(base)
            else { return nil }
            let report = try await store.keyspaces(linearizable: true, context)
                .mapError(Self.beforeWrite).get()
            guard !report.placements.contains(where: { $0.keyspace.whole == base && !$0.isDeleted })
            else { return nil }
            let change = PolicyChange.setAuditing(
                base, reads: [source, base].contains(where: policy.auditsReads),
                writes: [source, base].contains(where: policy.auditsWrites))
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
        let audited = bases.subtracting(policy.unauditedBases).count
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
