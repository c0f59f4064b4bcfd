import BackupRepository
import Primitives
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository

extension RecoveryPlan {
    /// Rejects a plan whose steps would not do what it shows to its approver. A plan is a file, which anybody can edit.
    func requireRunnable() throws(BackupProblem) {
        func require(_ holds: Bool, or fault: @autoclosure () -> String) throws(BackupProblem) {
            guard !holds else { return }
            throw BackupProblem(
                .malformed,
                "the plan cannot run, because \(fault()); nothing was done, so make a new plan in another directory"
            )
        }
        try require(formatVersion > 1, or: "it has version 1")
        try require(clean <= until, or: "its last clean moment is after its end, \(until)")
        try require(
            exclusions.allSatisfy { $0.element == nil }
                && (corrections == nil || formatVersion > 2),
            or: "only the corrections of version 3 can select by type or element")
        for name in (corrections ?? []).map({ $0.element ?? "" }) {
            try require(
                (try? Exclusions.Rule.element(parsing: name)) == name,
                or: "it selects the unknown element \(name.debugDescription)")
        }
        for rule in rules {
            // A restore would keep the excluded writes before the clean moment.
            try require(
                rule.from.map { $0 > clean } == true,
                or: "an exclusion does not start after the last clean moment, \(clean)")
            try require(
                (rule.keyspace == nil) == (rule.revision == nil) && rule.isResolved,
                or: "an excluded transaction lacks its keyspace, revision or commit time")
        }
        try require(method == .restore || !rules.isEmpty, or: "it reverts nothing")
        // Without it, the replay would apply whatever the archive has now.
        try require(method == .revert || replayPlan != nil, or: "it lacks the hash of its replay")
    }
}
