import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import WireProtocol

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
            let found = try await connection.run(keyspace: home.name) {
                client -> SuspectSubscriptions? in
                do {
                    return try await SuspectSubscriptions(of: users, in: home, client, after: plan)
                } catch let error as SpineError where error.cause == .permissionDenied {
                    return nil
                }
            }
            guard let found else {
                // Earlier releases need permission only for the reverted records.
                notices.append(
                    "the Subscriptions of \(home.whole) are NOT checked, without permission to read Subscription/; one of a named user would receive the reverted records"
                )
                continue
            }
            guard !found.names.isEmpty else { continue }
            try await connection.run(keyspace: found.base.name) { client in
                guard try await client.upgradeStatus().level >= 4 else {
                    throw BackupProblem(
                        .refused,
                        "the reverted records would be sent to \(CSV.escaped(found.names.joined(separator: ", "))) of a named user; below cluster level 4, switch those off first"
                    )
                }
                if !isDryRun { try await found.hold(through: client) }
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
        _ backups: BackupReader, _ connection: any ClusterAccess
    )
        async throws -> Int
    {
        let workspace = backups.workspace
        let bases = Set(keyspaces.filter(\.isFHIR).map(\.whole))
        guard !bases.isEmpty,
            holding.areWanted(workspace)
        else { return 0 }
        let later = try await LaterTransactions(
            after: period.lowerBound.adding(microseconds: -1), in: chain, only: Array(bases),
            identities: backups.identities, workspace: workspace)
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
        var count = 0
        try await connection.run(keyspaces: ArraySlice(holds.bases)) { clients in
            guard let client = clients.values.first,
                try await HoldPolicy.areSupported(holds.count, by: client, workspace)
            else { return }
            if !isDryRun { try await holds.place(through: clients) }
            count = holds.count
        }
        return count
    }
}
