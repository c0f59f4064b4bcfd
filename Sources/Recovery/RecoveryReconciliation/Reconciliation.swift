import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository

/// Compares a recovered cluster with the end of the archive (docs/reference/recovery.md).
///
/// It takes the plan's data and none of the planner's logic, so that a fault there does not hide itself. So this target
/// imports neither `RecoveryAnalysis` nor `RecoveryUndo`.
package struct Reconciliation {
    package enum Method: String, Codable, Sendable { case restore, revert }

    /// The data of a plan.
    package struct Scope: Sendable {
        package var method: Method
        package var clean: UTCTime
        package var until: UTCTime
        package var rules: [ExclusionRule]
        /// The rules that select by type or element.
        package var corrections: [ExclusionRule] = []
        /// For the commands that an account suggests.
        package var repository: String
        /// The options of those commands that give the keys and the cluster.
        package var options: [String] = []
        /// When the plan's revert or replay ended. A recovery's later writes are another plan's, or corrections.
        package var recovered: UTCTime?
        /// The names of the keyspaces that the caller may not read. Their records are not compared.
        package var unreadable: [String] = []
        /// The names of the later keyspaces that a restore creates again.
        package var newKeyspaces: [String] = []
        /// Set if a revert reads the time before this from the history in the first recovery point.
        package var backupsBegin: UTCTime?

        package init(
            _ method: Method, clean: UTCTime, until: UTCTime,
            rules: [ExclusionRule], repository: String
        ) {
            (self.method, self.clean, self.until) = (method, clean, until)
            (self.rules, self.repository) = (rules, repository)
        }
    }

    package var scope: Scope
    let attack: AttackScope
    let chain: Chain
    let identities: [AgeIdentity]
    let workspace: Workspace

    /// - Parameter chain: from the clean moment to the end, with the plan's trust. Untrusted manifests are read from its
    ///   repository.
    package init(_ scope: Scope, in chain: Chain, identities: [AgeIdentity], workspace: Workspace) {
        (self.scope, self.chain, self.identities) = (scope, chain, identities)
        (attack, self.workspace) = (AttackScope(scope.rules, after: scope.clean), workspace)
    }

    /// The account that the plan should lead to. It reads no record of the cluster.
    ///
    /// - Parameter cluster: the one to revert, whose users and settings may be newer than the archive's.
    package func forecast(_ cluster: (any ReconciledCluster)? = nil, csv: String? = nil)
        async throws
        -> Account
    {
        try await run(
            scope.method == .revert ? cluster : nil, isForecast: true, reviews: [], csv: csv,
            open: nil)
    }

    /// It only reads, so it can be repeated.
    ///
    /// - Parameters:
    ///   - reviews: the files of the `ReviewList`s of the recovery, and of the accepted records.
    ///   - csv: the file that gets every difference.
    ///   - open: gets the records and the administrative changes that await a person.
    package func check(
        _ cluster: any ReconciledCluster, reviews: [String] = [], csv: String? = nil,
        open: OpenRecords? = nil
    )
        async throws -> Account
    {
        try await run(cluster, isForecast: false, reviews: reviews, csv: csv, open: open)
    }

    private func run(
        _ cluster: (any ReconciledCluster)?, isForecast: Bool, reviews: [String], csv: String?,
        open: OpenRecords?
    ) async throws -> Account {
        let survey: ClusterSurvey? = try await cluster?.survey()
        let live: KeyJoin.Live? =
            if let cluster, let survey, !isForecast { (cluster, survey) } else { nil }
        let join: KeyJoin = try await ArchivedPeriod.reading(for: self) { period in
            let join = KeyJoin(self, period, live: live)
            try await join.run()
            return join
        }
        let differences = Differences(scratch: workspace.scratch, open: open)
        for path in reviews { try take(list: path, join, differences) }
        var account = Account(isForecast: isForecast)
        let log = try await AdministrativeLog(self, cluster)
        account.alerts = try await RecordComparison(self, join, log, into: differences).run()
        account.alerts += join.alerts.sorted()
        if !scope.unreadable.isEmpty { account.uncompared = scope.unreadable }
        account.gaps = join.gaps

        let review = try await AdministrativeReview(self, join.period, log, survey)
        let changes: [Account.Change] = review.changes(with: join.loads, isForecast: isForecast)
        account.take(changes)
        account.notes = (survey?.notes ?? []) + review.notes
        try differences.finish(into: &account, with: changes, csv: csv)
        open?.changes = changes
        if let live { try await open?.run(self, join, live) }
        return account
    }

    private func take(list path: String, _ join: KeyJoin, _ differences: Differences) throws {
        try ReviewList.read(path) { keyspace, key, reason in
            let name = RecordName(keyspace, key)
            if reason.hasPrefix(ReviewList.acceptedPrefix) {
                guard let through = UInt64(reason.dropFirst(ReviewList.acceptedPrefix.count)) else {
                    throw BackupProblem(.malformed, object: path, "an acceptance has no timestamp")
                }
                try differences.add(
                    .accepted, name, by: Differences.Write(nil), cause: through, note: "")
            } else if reason.hasPrefix(ReviewList.orphanPrefix) {
                try differences.add(.doubtful, name, nil, note: reason)
            } else {
                try join.add(.listed(reason: reason), for: key, in: keyspace)
            }
        }
    }
}
