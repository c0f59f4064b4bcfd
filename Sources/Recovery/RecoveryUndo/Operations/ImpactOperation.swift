import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

/// Lists the changes that a restore or revert would undo. It reads only the archive.
package struct ImpactOperation {
    package enum Undoing {
        /// `point` is the recovery point to start from; nil for the nearest.
        case restore(RestoreTarget, point: UInt64?, excluding: Exclusions)
        /// With exclusions, only those writes of the period.
        case revert(ClosedRange<UTCTime>, only: Exclusions?)
    }

    private let undoing: Undoing
    private let scope: RecordScope

    package init(_ undoing: Undoing, scope: RecordScope) {
        (self.undoing, self.scope) = (undoing, scope)
    }

    /// - Parameter begun: a report that has other lines already.
    package func run(
        in whole: Chain, reader: LaterReader, addingTo begun: ImpactReport? = nil,
        workspace: Workspace
    ) async throws -> ImpactReport {
        let identities: [AgeIdentity] = reader.identities
        let keyspaces: [KeyspaceID]? = scope.keyspace.map { [$0] }
        let chain = whole.focused(on: keyspaces)
        let report = begun ?? ImpactReport(workspace: workspace)
        switch undoing {
        case .revert(let period, let exclusions):
            let (_, source) = try await ArchiveWalk.open(
                covering: period, of: scope.keyspace, in: chain, identities, workspace)
            report.summary.unproved = LateWrites(through: period.upperBound, in: chain)?.finding
            try await report.add(
                undoing: period, of: source, selection: scope, excluding: exclusions)
        case .restore(let target, let point, let exclusions):
            if let name = scope.keyspace?.name,
                !chain.entries.contains(where: {
                    $0.parts.contains { $0.name.prefix { $0 != "." } == name }
                })
            {
                throw BackupProblem(.missing, "the backup holds no keyspace \(name)")
            }
            var plan = try await RestorePlan(
                target, in: chain, base: point, identities: identities)
            plan.allowsPartialTransactions = scope.allowsPartialTransactions
            let later = try await reader.transactions(after: plan, in: chain, only: keyspaces)
            for keyspace in later.deleted + later.recreated {
                workspace.note("the restore also undoes the deletion of keyspace \(keyspace)")
            }
            report.summary.unproved = chain.unprovedEnd
            try await report.add(later, excluding: exclusions, prefix: scope.prefix)
            try await report.lookUp(in: later, excluding: exclusions)
        }
        return report
    }
}
