import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// The archived transactions that a restore leaves out, sorted in a scratch file. For one task at a time.
package final class LaterTransactions {
    /// A period whose writes may be missing.
    package struct Gap: Codable, Hashable, Sendable, CustomStringConvertible {
        package var from: UTCTime
        /// nil if it has no known end.
        package var to: UTCTime?
        /// nil for all keyspaces.
        package var keyspace: String?
        package var reason: String

        package var description: String {
            let place = keyspace.map { " to keyspace \($0)" } ?? ""
            let end = to.map { " and up to \($0)" } ?? ""
            return "writes\(place) after \(from)\(end) may be missing: \(reason)"
        }
    }

    /// The moment that the restore reproduces.
    package let start: UTCTime
    /// The last moment of the archive that was read.
    package let end: UTCTime
    /// Every group has been read through this time.
    package let complete: UTCTime
    package let count: Int
    package let untrustedCount: Int
    package let gaps: [Gap]
    /// The restored keyspaces that were deleted later, and are absent at the end.
    package let deleted: [KeyspaceID]
    /// The restored keyspaces whose names belong to other keyspaces at the end.
    package let recreated: [KeyspaceID]

    /// The restore, for readers that also need the records which no later transaction has changed.
    package let origin: (plan: RestorePlan, chain: Chain, identities: [AgeIdentity])
    private let sorted: TransactionSorter
    /// `sorted` may be that of a walk which began earlier, or read more keyspaces.
    private let isWanted: (UTCTime, KeyspaceID) -> Bool

    /// - Parameter walk: has run, or has adopted another.
    init(
        _ walk: LaterWalk, after plan: RestorePlan, in chain: Chain, only keyspaces: [KeyspaceID]?,
        identities: [AgeIdentity]
    ) throws {
        origin = (plan, chain, identities)
        complete = walk.complete
        (start, end, gaps, sorted) = (plan.time, walk.end, walk.gaps, walk.sorted)
        (deleted, recreated) = walk.replacedKeyspaces
        isWanted = { [surplusEnd = walk.surplusEnd] time, group in
            surplusEnd.map { time > $0 } ?? true && keyspaces?.contains(group.whole) ?? true
        }
        (count, untrustedCount) = try sorted.counts(where: isWanted)
    }

    /// The FHIR bases as the restore has them.
    package func restoredBases(_ workspace: Workspace) async throws -> ChainSource {
        var plan: RestorePlan = origin.plan
        let bases: [String] = plan.keyspaces.map(\.name).filter {
            KeyspaceID(nameOrShard: $0)?.isFHIR == true
        }
        plan.keepsErased = true
        return try await ChainSource(
            plan, in: origin.chain, share: Set(bases), identities: origin.identities,
            workspace: workspace)
    }

    /// In timestamp order across all keyspaces. It may be called again.
    package func forEach(_ body: (ArchivedTransaction) async throws -> Void) async throws {
        var last = UTCTime(microseconds: 0)
        try await sorted.forEach { transaction in
            // A replay in another order would leave a record at an earlier version.
            precondition(
                last <= transaction.time,
                "a transaction of \(transaction.time) follows one of \(last)")
            last = transaction.time
            if isWanted(transaction.time, transaction.keyspace) { try await body(transaction) }
        }
    }
}
