import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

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
    /// False after a plan's restore, which has created the later keyspaces that it approves of.
    var createsKeyspaces = true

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
            if createsKeyspaces {
                try await create(
                    replay.keyspaces, after: later.origin.plan, chain, backups, cluster)
            }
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

    /// Creates those of the keyspaces that began after the restore point, and that the cluster lacks.
    @inline(never) private func create(
        _ keyspaces: [KeyspaceID], after plan: RestorePlan, _ chain: Chain, _ backups: BackupReader,
        _ cluster: any ClusterAccess
    ) async throws {
        guard keyspaces.contains(where: \.isPlaced) else { return }
        try await cluster.run(keyspace: "default") { client in
            let open: [String] =
                try await client.keyspaces()?.filter { !$0.deleting && !$0.restoring }.map(\.name)
                ?? []
            let groups: [RestoredKeyspace] = try await NewKeyspaces.groups(
                after: plan, in: chain, identities: backups.identities, workspace: backups.workspace
            ) { name in !open.contains(name) && keyspaces.contains { $0.name == name } }
            for keyspace in Set(groups.map(\.id.whole)).sorted() {
                let empty = try NewKeyspaces(
                    groups.filter { $0.id.whole == keyspace }, besides: nil)
                _ = try await OnlineRestore(
                    try RenamedSource(empty, as: keyspace, replicas: 1),
                    named: "\(backups.location)",
                    client: client, discardsInterrupted: false, workspace: backups.workspace
                ).run(timeout: .seconds(cluster.timeout))
                guard keyspace.isFHIR else { continue }
                backups.workspace.warn(
                    "the Subscriptions of \(keyspace) deliver nothing until `spinectl backup release`"
                )
            }
        }
    }
}
