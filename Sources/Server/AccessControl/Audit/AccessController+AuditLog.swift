import AccessModel
import AuditTrail
import Cryptography
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

extension AccessController {
    /// Each may read every block that has no index.
    private static let searchesMax = 4

    /// The newest entries of the cluster's log that match, newest first. It fails rather than leave any out.
    /// Those of an earlier keyspace with the filter's name do not match: its ids were other patients'.
    ///
    /// - Parameter end: only entries before this one.
    package func newestEntries(
        matching filter: AuditFilter, before end: LoggedEntry.Position?, limit: Int
    ) async throws(EtcdError) -> LoggedEntries {
        defer { auditSearches.wrappingSubtract(1, ordering: .relaxed) }
        guard auditSearches.wrappingAdd(1, ordering: .relaxed).newValue <= Self.searchesMax else {
            throw .tooManyRequests
        }
        var filter = filter
        var (found, blocks) = ([LoggedEntry](), Set<Bytes>())
        func keepNewest() {
            found = Array(found.sorted { $0.position > $1.position }.prefix(limit))
        }
        let problem: AuditVerifier.Problem?
        let isTrimmed: Bool
        do {
            // A name that may have been used before starts at the time of its creation.
            let start: UInt64 =
                try await store.keyspaces(linearizable: false, .system).get().placements
                .first { $0.keyspace.whole == filter.keyspace }?.startRevision ?? 0
            if start > 1 {
                filter.since = UTCTime(microseconds: max(start, filter.since?.microseconds ?? 0))
            }
            let key = try await ClusterKey.audit.read(.linearizable, from: store)?.key()
            let verifier = AuditVerifier(
                signers: key.map { [$0.signer] } ?? [], mayStartAnywhere: false)
            var reading = AuditReading(verifier, selecting: try AuditSelection(filter)) {
                block, entries in
                guard blocks.insert(block.batch).inserted else { return true }
                let name: String = Hex.encode(Bytes(block.entriesHash.prefix(12)))
                for (index, entry) in entries.enumerated() where filter.matches(entry) {
                    let logged = LoggedEntry(entry, id: "\(name)-\(index)", member: block.member)
                    if end.map({ logged.position < $0 }) ?? true { found.append(logged) }
                }
                if found.count > 2 * limit { keepNewest() }
                return true
            }
            try await reading.read(cluster: auditReplicas.read)
            (problem, isTrimmed) = (reading.problems.first, reading.isTrimmed)
        } catch {
            throw EtcdError(policy: error)
        }
        if let problem { throw EtcdError(14, problem.description) }
        keepNewest()
        return LoggedEntries(found, isTrimmed: isTrimmed)
    }

    /// Records that an audit group is about to be deleted, so that a verifier can tell that from its loss.
    func announceDeletion(of keyspace: KeyspaceID) async -> EtcdError? {
        guard let number = keyspace.auditGroup else { return nil }
        let groups: [AuditChain]
        do { groups = try await auditReplicas.groups(linearizable: true) } catch {
            return EtcdError(Self.beforeWrite(error))
        }
        guard let group = groups.first(where: { $0.group == number }) else { return nil }
        let entry = AuditAnchor.entry(deletingGroup: number, incarnation: group.incarnation)
        return await audit.appendDurably(entry) ? nil : EtcdError(AccessDenial.auditUnavailable)
    }
}
