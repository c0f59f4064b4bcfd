import AccessModel
import RecordModel
import SpineClient
import WireProtocol

/// The keyspaces whose reads or writes the cluster does not audit now, so that a search cannot find them.
struct AuditCoverage {
    private(set) var reads: [String] = []
    private(set) var writes: [String] = []
    private(set) var unauditedReads: [String] = []
    private(set) var unauditedWrites: [String] = []

    /// Covers the keyspaces and the kinds of entry that the filter can match.
    init(of client: SpineClient, _ policy: Policy, for filter: AuditFilter = AuditFilter())
        async throws
    {
        let listed = try await client.keyspaces()?.filter { !$0.deleting }
        let keyspaces = listed?.compactMap { KeyspaceID(name: $0.name) } ?? KeyspaceID.all
        // Without authentication, only FHIR bases are audited.
        let known: [KeyspaceID] = policy.auditedReads.union(policy.auditedWrites).union(keyspaces)
            .filter { policy.isEnabled || $0.isFHIR }.sorted()
        reads = known.filter(policy.auditsReads).map(\.name)
        writes = known.filter(policy.auditsWrites).map(\.name)
        func unaudited(_ kind: AuditEntry.Kind, _ audited: [String]) -> [String] {
            guard filter.kinds.isEmpty || filter.kinds.contains(kind) else { return [] }
            return keyspaces.filter { keyspace in
                let isSearched = filter.keyspace.map { $0 == keyspace } ?? (keyspace != .system)
                return isSearched && (filter.patient == nil || keyspace.isFHIR)
                    && !audited.contains(keyspace.name)
            }.map(\.name)
        }
        unauditedReads = unaudited(.read, reads)
        unauditedWrites = unaudited(.write, writes)
    }

    var warnings: [String] {
        [("reads", unauditedReads), ("writes", unauditedWrites)].filter { !$0.1.isEmpty }.map {
            "warning: \($0.0) are not audited in \($0.1.joined(separator: ", ")); see spinectl audit set"
        }
    }
}
