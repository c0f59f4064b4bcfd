import BackupRepository
import Cryptography
import Foundation
import Primitives
import RecoveryReconciliation

/// The progress of a recovery, and once it is signed, its evidence (docs/formats/recovery-plan.md). It holds no record.
package struct RecoveryReport: Codable, Sendable {
    package struct Outcome: Codable, Sendable {
        package var step: RecoveryPlan.Step
        package var finished = UTCTime.now
        package var detail: String
        /// What people still have to do.
        package var tasks: [String]

        package init(_ step: RecoveryPlan.Step, _ detail: String, tasks: [String] = []) {
            (self.step, self.detail, self.tasks) = (step, detail, tasks)
        }
    }

    private static let formatName = "spine-recovery-report"

    package var format = Self.formatName
    package var formatVersion: Int
    package var started = UTCTime.now
    package var plan: RecoveryPlan
    package var planSha256: String
    /// nil if no second person has approved the plan.
    package var approver: String?
    package var steps: [Outcome] = []
    package var counts: [String: Int] = [:]
    /// By keyspace or shard. They tell the restored cluster from a new one that was started with the same flags.
    package var resumedRevisions: [String: UInt64] = [:]
    package var digests: [String: String] = [:]
    /// The key that signs the new backups.
    package var backupSigner: String?
    package var pageSha256 = ""
    /// The result of the reconciliation.
    package var account: Account?
    /// The `holds`, `marks` and `reviews` that the reconciliation found.
    package var outstanding: [String: Int]?

    package init(_ plan: RecoveryPlan) throws {
        (self.plan, planSha256, formatVersion) = (plan, try plan.hash(), plan.formatVersion)
    }

    package init(decoding content: Bytes, named name: String) throws(BackupProblem) {
        self = try SignedDocument.decode(
            content, format: Self.formatName, versions: 1...3, named: name)
        for each in [account, plan.account] { try each?.requireSoundCounts(in: name) }
    }

    package var remaining: [RecoveryPlan.Step] { Array(plan.steps.dropFirst(steps.count)) }

    /// For people. The values are not escaped.
    package var facts: [(name: String, values: [String])] {
        let tasks = steps.flatMap(\.tasks)
        var facts = [(name: "Approved by", values: [approver ?? "no second person"])]
        for outcome in steps { facts.append(("Step \(outcome.step)", [outcome.detail])) }
        if let account { facts.append(("Account", account.lines)) }
        if !tasks.isEmpty { facts.append(("Still to do", tasks)) }
        return facts
    }

    /// One sentence; nil before the reconciliation, and for a run of version 1.
    package var verdict: String? {
        guard let account else { return nil }
        guard account.isComplete else {
            return "NOT recovered: \(account.unaccounted.counting("unaccounted difference"))"
        }
        let doubt: String = account.doubt.map { ", but \($0)" } ?? ""
        return account.limitation.map { "Recovered as far as was compared\(doubt): \($0)" }
            ?? "Recovered" + (doubt.isEmpty ? ": every difference is accounted for" : doubt)
    }

    /// - Parameter signer: nil for the unsigned page of a later check.
    package func html(signedBy signer: Signer?) -> String {
        var page = RecoveryPage(signer == nil ? .check : .report, of: plan, planSha256: planSha256)
        (page.verdict, page.timeline, page.signer) = (verdict, plan.timeline, signer)
        page.account = account?.totals ?? []
        page.remaining = (outstanding ?? [:]).sorted { $0.key < $1.key }.map {
            (name: $0.key.capitalized, count: $0.value)
        }
        let times: [String] = [started, steps.last?.finished ?? started].map(\.wholeSeconds)
        page.facts = [(name: "Started and finished", values: times)] + facts
        return page.html
    }
}
