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
            scope.method == .revert ? cluster : nil, isForecast: true, reviews: [], csv: csv)
    }

    /// It only reads, so it can be repeated.
    ///
    /// - Parameters:
    ///   - reviews: the files of the `ReviewList`s of the revert and the replay.
    ///   - csv: the file that gets every difference.
    package func check(_ cluster: any ReconciledCluster, reviews: [String] = [], csv: String? = nil)
        async throws -> Account
    {
        try await run(cluster, isForecast: false, reviews: reviews, csv: csv)
    }

    private func run(
        _ cluster: (any ReconciledCluster)?, isForecast: Bool, reviews: [String], csv: String?
    ) async throws -> Account {
        let survey: ClusterSurvey? = try await cluster?.survey()
        let live: KeyJoin.Live? =
            if let cluster, let survey, !isForecast { (cluster, survey) } else { nil }
        let join: KeyJoin = try await ArchivedPeriod.reading(for: self) { period in
            let join = KeyJoin(self, period, live: live)
            try await join.run()
            return join
        }
        for path in reviews {
            try ReviewList.read(path) { try join.add(.listed(reason: $2), for: $1, in: $0) }
        }
        let differences = Differences(scratch: workspace.scratch)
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
        return account
    }
}
