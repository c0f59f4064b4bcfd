import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository

extension RecoveryRun {
    /// The step `correct`.
    mutating func correct(with reader: LaterReader) async throws -> RecoveryReport.Outcome {
        let later: LaterTransactions = try await reader.transactions(
            toRevertAfter: plan.clean, in: try await chain(), through: plan.until)
        let undo = try await ElementUndo(plan, among: later, workspace: workspace)
        let writing: any ClusterAccess = correcting
        let done: ElementUndo.Result = try await target.reading { cluster in
            let groups: [KeyspaceID] = try await cluster.survey().groups.map(\.id).filter {
                undo.bases.contains($0.whole)
            }
            return try await writing.run(keyspaces: Set(groups + groups.map(\.whole)).sorted()[...])
            {
                try await undo.apply(reading: cluster, clients: $0)
            }
        }
        try await done.marks.placeMarks(on: connection)
        let list = ReviewList(scratch: workspace.scratch)
        try done.listed.forEach { try list.add($1, in: $0, reason: $2) }
        try list.write(to: directory[.conflictsList])
        (report.counts["corrected"], report.counts["conflicts"]) = (done.corrected, done.conflicts)
        return RecoveryReport.Outcome(
            .correct,
            "\(done.corrected.counting("record")) corrected, \(done.conflicts) left in conflict")
    }
}
