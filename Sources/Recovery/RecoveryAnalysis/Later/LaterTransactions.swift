import BackupRepository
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

    /// Warns of each gap.
    ///
    /// - Parameters:
    ///   - chain: the plan's. Manifests beyond its period or its trusted time are read from its repository.
    ///   - keyspaces: whole keyspaces; nil for all.
    package init(
        after plan: RestorePlan, in chain: Chain, only keyspaces: [KeyspaceID]? = nil,
        identities: [AgeIdentity], workspace: Workspace
    ) async throws {
        // A wrong --identity is the operator's mistake, and no gap.
        _ = try SealedDetails(opening: try await chain.manifest(of: plan.point), with: identities)
        let walk = LaterWalk(after: plan, in: chain, only: keyspaces, identities, workspace)
        try await walk.run()
        origin = (plan, chain, identities)
        complete = walk.complete
        (start, end, gaps, sorted) = (plan.time, walk.end, walk.gaps, walk.sorted)
        (deleted, recreated) = walk.replacedKeyspaces
        (count, untrustedCount) = try sorted.counts()
        for gap in gaps { workspace.warn("\(gap)") }
    }

    package convenience init(
        after time: UTCTime, in chain: Chain, only keyspaces: [KeyspaceID]? = nil,
        identities: [AgeIdentity], workspace: Workspace
    ) async throws {
        let plan = try await RestorePlan(
            .time(time), in: chain.focused(on: keyspaces), identities: identities)
        try await self.init(
            after: plan, in: chain, only: keyspaces, identities: identities, workspace: workspace)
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
        try await sorted.forEach(body)
    }
}
