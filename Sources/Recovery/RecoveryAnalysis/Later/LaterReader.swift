import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Reads the later transactions of one repository for all the steps of a command. For one task at a time.
///
/// It walks the archive once, and keeps the result in a scratch file. It walks again only if that result may differ from
/// a new one, as when the archive has grown: see `LaterWalk.adopt`.
package final class LaterReader {
    /// How often the archive has been walked.
    private(set) var walks: Int = 0

    package let identities: [AgeIdentity]
    private let workspace: Workspace
    private var last: LaterWalk?

    package init(identities: [AgeIdentity], workspace: Workspace) {
        (self.identities, self.workspace) = (identities, workspace.withoutRepeats())
    }

    package convenience init(_ backups: BackupReader) {
        self.init(identities: backups.identities, workspace: backups.workspace)
    }

    /// - Parameters:
    ///   - chain: the plan's. Manifests beyond its period or its trusted time are read from its repository.
    ///   - keyspaces: whole keyspaces; nil for all.
    ///   - horizon: the caller ignores later transactions; nil if it needs all.
    ///   - warnsOfGaps: false for a caller that only looks something up.
    package func transactions(
        after plan: RestorePlan, in chain: Chain, only keyspaces: [KeyspaceID]? = nil,
        through horizon: UTCTime? = nil, warnsOfGaps: Bool = true
    ) async throws -> LaterTransactions {
        let walk = LaterWalk(after: plan, in: chain, only: keyspaces, identities, workspace)
        var isAdopted: Bool = false
        if let last { isAdopted = try await walk.adopt(last, through: horizon) }
        if !isAdopted {
            // A wrong --identity is the operator's mistake, and no gap.
            _ = try SealedDetails(
                opening: try await chain.manifest(of: plan.point), with: identities)
            last = nil
            try await walk.run()
            (last, walks) = (walk, walks + 1)
        }
        for gap in walk.gaps where warnsOfGaps { workspace.warn("\(gap)") }
        return try LaterTransactions(
            walk, after: plan, in: chain, only: keyspaces, identities: identities)
    }

    /// Unlike a restore, a revert may begin before a restored cluster's backups do: see `Chain.restoredSpan`.
    package func transactions(
        toRevertAfter time: UTCTime, in chain: Chain, only keyspaces: [KeyspaceID]? = nil,
        through horizon: UTCTime? = nil
    ) async throws -> LaterTransactions {
        guard let first = try await chain.restoredSpan(after: time.adding(microseconds: 1)) else {
            return try await transactions(after: time, in: chain, only: keyspaces, through: horizon)
        }
        var plan = RestorePlan(first, chain)
        (plan.segments, plan.cutTime, plan.time) = ([], time, time)
        // No earlier walk has the point's own versions, or may lend them to a later one.
        last = nil
        defer { last = nil }
        return try await transactions(after: plan, in: chain, only: keyspaces, through: horizon)
    }

    package func transactions(
        after time: UTCTime, in chain: Chain, only keyspaces: [KeyspaceID]? = nil,
        through horizon: UTCTime? = nil, warnsOfGaps: Bool = true
    ) async throws -> LaterTransactions {
        let plan = try await RestorePlan(
            .time(time), in: chain.focused(on: keyspaces), identities: identities)
        return try await transactions(
            after: plan, in: chain, only: keyspaces, through: horizon, warnsOfGaps: warnsOfGaps)
    }
}
