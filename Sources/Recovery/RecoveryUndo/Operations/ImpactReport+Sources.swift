import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

extension ImpactReport {
    private static let announcedKindsMax = 8

    /// Adds what a restore undoes, other than the attack.
    package func add(
        _ later: LaterTransactions, excluding exclusions: Exclusions, prefix: Bytes = []
    )
        async throws
    {
        try exclusions.requireResolved()
        summary.gaps += later.gaps
        var done = 0
        try await later.forEach { whole in
            done += 1
            workspace.progress("describing later transactions", done, of: later.count)
            var transaction = whole
            transaction.changes.removeAll { !$0.after.key.starts(with: prefix) }
            if !exclusions.excludesFromReplay(whole) {
                try add(transaction)
            } else if !transaction.changes.isEmpty {
                summary.excluded += 1
            }
        }
    }

    /// Adds what a revert undoes, as far as the archive shows, and looks up its facts.
    package func add(
        undoing period: ClosedRange<UTCTime>, of source: any RestoreSource, selection: RecordScope,
        excluding exclusions: Exclusions? = nil
    ) async throws {
        try selection.check(source)
        let undone = TransactionSorter(scratch: workspace.scratch)
        let kept = TransactionSorter(scratch: workspace.scratch)
        let later = TransactionSorter(scratch: workspace.scratch)
        let merges = MergeReview(scratch: workspace.scratch)
        let units = RevertUnits(selection)
        for keyspace in RevertUnits.keyspaces(of: source, in: selection) {
            let scan = try RevertScan(
                source, keyspace, undoing: period, selection, excluding: exclusions)
            scan.skipped = units.add
            while let step = try await scan.next() { units.add(step) }
        }
        for keyspace in selection.keyspaces(of: source) {
            let scan = try RevertScan(
                source, keyspace, undoing: period, selection, excluding: exclusions)
            if keyspace.isFHIR {
                scan.later = { try later.add($0, after: $1, in: keyspace, isTrusted: true) }
                scan.atStart = { try merges.addEarlier($0, in: keyspace) }
            }
            while let step = try await scan.next().map(units.bound) {
                try step.addUndoneVersions(to: undone)
                try step.addKeptVersions(to: kept)
            }
        }
        try await undone.forEach { try add($0) }
        try await kept.forEach { try addKept($0) }
        let selected = try RevertSelection(period, actors: selection.actors, excluding: exclusions)
        try await merges.find(among: later.forEach, isExcluded: selected.includes)
        try add(merges)
        try await lookUp(in: source) { try selected.includes($0, in: $1.orderedPart) }
    }

    /// Finds the medicines and registered practices. Call it after the last `add`.
    ///
    /// A practice receives patients' data, so one that an excluded or untrusted write has set does not count.
    package func lookUp(in later: LaterTransactions, excluding exclusions: Exclusions) async throws
    {
        guard !wanted.isEmpty else { return }
        let restored: ChainSource = try await later.restoredBases(workspace)
        try await lookUp(in: restored) { _, _ in false }
        try await later.forEach { each in
            let isHonest = each.isTrusted && !exclusions.excludesFromReplay(each)
            for change in each.changes where each.keyspace.isFHIR {
                try learn(change.after, in: each.keyspace, practices: isHonest)
            }
        }
    }

    private func lookUp(
        in source: any RestoreSource, isSuspect: (RowView, KeyspaceID) throws -> Bool
    ) async throws {
        for id in source.keyspaces.map(\.id) where id.isFHIR && !wanted.isEmpty {
            let cursor = try RowCursor(source, id)
            var done = 0
            while let row = try await cursor.next() {
                done += 1
                if done % 4_096 == 0 {
                    workspace.progress("looking up medicines and practices in \(id)", done, of: 0)
                }
                if wants(row.key) {
                    try learn(try row.decoded(), in: id, practices: !isSuspect(row, id))
                }
            }
        }
    }

    /// Prints the summary of a restore, unless it undoes nothing.
    package static func announce(
        _ later: LaterTransactions, excluding exclusions: Exclusions, workspace: Workspace
    ) async throws {
        let report = ImpactReport(workspace: workspace, keepsLines: false)
        try await report.add(later, excluding: exclusions)
        report.announce("restore")
    }

    /// It names no patient, since it may end up in a log.
    func announce(_ verb: String) {
        guard summary.changes > 0 else { return }
        let kinds = summary.kinds.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
        let others = kinds.dropFirst(Self.announcedKindsMax).reduce(0) { $0 + $1.value }
        let counts: [String] =
            kinds.prefix(Self.announcedKindsMax).map { "\($0): \($1)" }
            + (others > 0 ? ["other: \(others)"] : [])
        let besides = summary.excluded > 0 ? ", besides the excluded ones" : ""
        workspace.note(
            "this \(verb) undoes \(summary.changes) \(summary.changes == 1 ? "change" : "changes")\(besides) "
                + "(\(counts.joined(separator: ", "))); see `spinectl backup impact`")
    }
}
