import AccessModel
import AuditTrail
import Cryptography
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

extension AccessController {
    /// Each may read every block that has no index.
    private static let searchesMax = 4

    /// The newest entries of the cluster's log that match, newest first. It fails rather than leave any out.
    /// Those of an earlier keyspace with the same name do not match: its ids were other patients'.
    ///
    /// - Parameter end: only entries before this one.
    package func newestEntries(
        matching filter: AuditFilter, before end: LoggedEntry.Position?, limit: Int
    ) async throws(EtcdError) -> LoggedEntries {
        defer { auditSearches.wrappingSubtract(1, ordering: .relaxed) }
        guard auditSearches.wrappingAdd(1, ordering: .relaxed).newValue <= Self.searchesMax else {
            throw .tooManyRequests
        }
        var survey = AuditSurvey()
        var (found, blocks) = ([LoggedEntry](), Set<Bytes>())
        func keepNewest() {
            found = Array(found.sorted { $0.position > $1.position }.prefix(limit))
        }
        let problem: AuditVerifier.Problem?
        let isTrimmed: Bool
        var gaps: [AuditGap] = []
        do {
            // A name that may have been used before starts at the time of its creation.
            let placements = try await store.keyspaces(linearizable: false, .system).get()
                .placements
            let starts: [KeyspaceID: UInt64] = Dictionary(
                placements.map { ($0.keyspace.whole, $0.startRevision) }
            ) { first, _ in first }
            let key = try await ClusterKey.audit.read(.linearizable, from: store)?.key()
            var verifier = AuditVerifier(
                signers: key.map { [$0.signer] } ?? [], mayStartAnywhere: false)
            verifier.defersUses = true
            var reading = AuditReading(verifier, selecting: try AuditSelection(filter)) {
                block, entries in
                guard blocks.insert(block.batch).inserted else { return true }
                let name: String = Hex.encode(Bytes(block.entriesHash.prefix(12)))
                for (index, stored) in entries.enumerated()
                where stored.time.microseconds >= starts[stored.keyspace.whole] ?? 0 {
                    // Most entries of a block are other patients', and tell the survey nothing.
                    guard filter.patient?.matches(stored) != false || stored.mayLackPatients else {
                        continue
                    }
                    var entry: AuditEntry = stored
                    entry.takeUsesFromDetail()
                    survey.add(entry, filter)
                    guard filter.matches(entry) else { continue }
                    let logged = LoggedEntry(entry, id: "\(name)-\(index)", member: block.member)
                    if end.map({ logged.position < $0 }) ?? true { found.append(logged) }
                }
                if found.count > 2 * limit { keepNewest() }
                return true
            }
            try await reading.read(cluster: auditReplicas.read)
            (problem, isTrimmed) = (reading.problems.first, reading.isTrimmed)
            reading = AuditReading(
                verifier, selecting: try AuditSelection(AuditGap.filter(for: filter))
            ) { _, entries in
                gaps += entries.compactMap(AuditGap.init).filter { $0.overlaps(filter) }
                return true
            }
            try await reading.read(cluster: auditReplicas.read)
        } catch {
            throw EtcdError(policy: error)
        }
        if let problem { throw EtcdError(14, problem.description) }
        keepNewest()
        var result = LoggedEntries(found, isTrimmed: isTrimmed)
        (result.survey, result.gaps) = (survey, gaps)
        return result
    }

    /// The person who has an id in one base. It matches no entry of a base that is not allowed.
    ///
    /// - Parameter allowed: names of bases; nil for all.
    package func auditSubject(
        _ id: String, in home: KeyspaceID, among allowed: Set<String>?, withKeys: Bool
    )
        async throws(EtcdError) -> AuditSubject
    {
        var subject = AuditSubject()
        subject.ids[home] = [id]
        do {
            subject.add(
                try await auditReplicas.findPatients(
                    .with { ($0.id, $0.withRecords) = (id, withKeys) }, startingIn: home,
                    among: allowed))
        } catch {
            throw EtcdError(policy: error)
        }
        return subject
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
