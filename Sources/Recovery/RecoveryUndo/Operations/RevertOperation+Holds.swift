import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import SpineClient

extension RevertOperation {
    /// Keeps the reverted records from the named users' Subscriptions. A dry run only names them.
    ///
    /// - Returns: a sentence for each.
    func holdSubscriptions(
        before plan: RevertPlan, _ connection: any ClusterAccess, _ workspace: Workspace
    ) async throws -> [String] {
        let users = actors + holding.exclusions.rules.compactMap(\.actor)
        var notices: [String] = []
        for home in SuspectSubscriptions.homes(among: users.isEmpty ? [] : plan.writtenGroups) {
            let found: SuspectSubscriptions = try await connection.run(keyspace: home.name) {
                client in
                do {
                    return try await SuspectSubscriptions(of: users, in: home, client, after: plan)
                } catch let error as SpineError where error.cause == .permissionDenied {
                    throw BackupProblem(
                        .refused,
                        "permission denied: a Subscription of a named user could receive the reverted records, so no record was changed; have read permission on Subscription/ in \(home.whole) granted"
                    )
                }
            }
            guard !found.names.isEmpty else { continue }
            if !isDryRun {
                try await connection.run(keyspace: found.base.name) {
                    try await found.hold(through: $0)
                }
            }
            notices += found.notices
        }
        for notice in notices { workspace.warn(CSV.escaped(notice)) }
        return notices
    }

    /// Holds the records whose protecting writes the plan undoes. A dry run only counts.
    ///
    /// - Parameter keyspaces: those that the plan covers.
    /// - Returns: the number of holds.
    func placeHolds(
        before plan: RevertPlan, in keyspaces: [KeyspaceID], _ chain: Chain,
        _ reader: LaterReader, _ connection: any ClusterAccess, _ workspace: Workspace
    )
        async throws -> Int
    {
        let bases = Set(keyspaces.filter(\.isFHIR).map(\.whole))
        guard !bases.isEmpty,
            holding.areWanted(workspace)
        else { return 0 }
        let later = try await reader.transactions(
            toRevertAfter: period.lowerBound.adding(microseconds: -1), in: chain,
            only: Array(bases),
            through: period.upperBound)
        // With --actor alone, every write that is undone is the attack's. The protecting ones still get a warning.
        let holdsNothing: Bool =
            exclusions?.rules.allSatisfy(\.isAttributed)
            ?? (!actors.isEmpty && holding.exclusions.rules.isEmpty)
        let unheld: Exclusions =
            holdsNothing
            ? exclusions ?? Exclusions(actors.map { .init(actor: $0.isEmpty ? nil : $0) })
            : holding.exclusions
        let found = try await LaterHolds(
            later, excluding: unheld, sparing: spared, until: period.upperBound, carriesOver: false,
            workspace: workspace)
        guard !found.isEmpty, !holdsNothing else { return 0 }
        let holds = try await RevertHolds(found, undoneBy: plan, workspace: workspace)
        if !isDryRun {
            try await connection.run(keyspaces: ArraySlice(holds.bases)) {
                try await holds.place(through: $0)
            }
        }
        return holds.count
    }
}
