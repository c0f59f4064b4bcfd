import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository

/// Applies the archived writes that a restore or revert has undone, apart from the excluded ones.
package struct ReplayOperation {
    /// A batch may need a thousand commits in a row.
    private static let timeoutSecondsMin = 120.0

    package var after: UTCTime
    /// nil for the last archived write.
    package var until: UTCTime?
    package var exclusions: Exclusions
    /// False for a plan's exclusions, which have been looked up in the archive already.
    package var resolvesExclusions = true
    /// Gets every key of the transactions that are set aside.
    package var reviewList: ReviewList?
    /// nil for all.
    package var keyspace: KeyspaceID?
    package var isDryRun = false
    /// The hash that the plan must have, from a dry run.
    package var expectedHash: String?
    /// Gets the transactions that are set aside, or in a dry run all those of the plan.
    package var reviewDirectory: String?
    /// nil unless other steps of the command read the later transactions too.
    var reader: LaterReader?

    package init(after: UTCTime, until: UTCTime?, excluding exclusions: Exclusions) {
        (self.after, self.until, self.exclusions) = (after, until, exclusions)
    }

    package func run(from backups: BackupReader, on cluster: any ClusterAccess) async throws
        -> Replay.Summary
    {
        let (reader, workspace) = (reader ?? LaterReader(backups), backups.workspace)
        if let reviewDirectory { try ImpactReport.create(reviewDirectory) }
        let chain = try await backups.chain(for: Chain.Period(from: after, to: nil))
        var exclusions = exclusions
        if resolvesExclusions {
            exclusions = try await exclusions.resolved(
                in: chain, reader: reader, workspace: workspace)
        }
        let later = try await reader.transactions(
            after: after, in: chain, only: keyspace.map { [$0] })
        let replay = try await Replay(
            later, until: until, excluding: exclusions, workspace: workspace)
        guard expectedHash ?? replay.summary.plan == replay.summary.plan else {
            throw BackupProblem(
                .refused,
                "the plan is no longer the one with that hash; nothing was done. Give the --until that --dry-run printed, or review the plan again"
            )
        }
        let report = ImpactReport(workspace: workspace)
        if !isDryRun {
            let mark = try await DocumentRepair(from: backups, on: cluster).provide(
                for: later, until: until, excluding: exclusions)
            defer { withExtendedLifetime(mark) {} }
            try await replay.merges.placeMarks(on: cluster)
            var connection = cluster
            connection.timeout = max(connection.timeout, Self.timeoutSecondsMin)
            try await connection.run(keyspaces: replay.keyspaces[...]) {
                try await replay.apply(clients: $0, review: report)
            }
            if let reviewList {
                try replay.forEachSetAside { try reviewList.add($1, in: $0, reason: $2) }
            }
        } else if reviewDirectory != nil {
            try await replay.describe(in: report)
        }
        if let reviewDirectory { try report.write(into: reviewDirectory) }
        return replay.summary
    }
}
