import Primitives
import RecordModel
import RecoveryTools

extension BackupRevertCommand {
    /// Holds the records whose protecting writes the plan undoes. A dry run only counts.
    ///
    /// - Parameter keyspaces: those that the plan covers.
    /// - Returns: the number of holds.
    func placeHolds(before plan: RevertPlan, in keyspaces: [KeyspaceID], _ chain: Chain)
        async throws -> Int
    {
        let (workspace, connection) = (trust.workspace, repository.connection)
        let bases = Set(keyspaces.filter(\.isFHIR).map(\.whole))
        guard !bases.isEmpty,
            holding.areWanted(workspace)
        else { return 0 }
        let later = try await LaterTransactions(
            after: from.adding(microseconds: -1), in: chain, only: Array(bases),
            identities: try trust.identities(), workspace: workspace)
        // With --actor alone, every write that is undone is the attack's. The protecting ones still get a warning.
        let holdsNothing = !actors.names.isEmpty && holding.excluded.isEmpty
        let exclusions =
            holdsNothing
            ? Exclusions(actors.names.map { .init(actor: $0.isEmpty ? nil : $0) })
            : holding.excluded.exclusions
        let found = try await LaterHolds(
            later, excluding: exclusions, until: to, workspace: workspace)
        guard found.count > 0, !holdsNothing else { return 0 }
        let holds = try await RevertHolds(found, undoneBy: plan, workspace: workspace)
        var count = 0
        try await connection.run(keyspaces: ArraySlice(holds.bases)) { clients in
            guard let client = clients.values.first,
                try await HoldOptions.areSupported(holds.count, by: client, workspace)
            else { return }
            if !dryRun { try await holds.place(through: clients) }
            count = holds.count
        }
        return count
    }
}
