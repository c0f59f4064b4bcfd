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
    package var worklist: Worklist.Totals?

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
    ///
    /// - Parameter todo: in place of the tasks.
    private func facts(todo: [String]? = nil) -> [(name: String, values: [String])] {
        let tasks = steps.flatMap(\.tasks)
        var facts = [(name: "Approved by", values: [approver ?? "no second person"])]
        for outcome in steps { facts.append(("Step \(outcome.step)", [outcome.detail])) }
        if let account {
            let open: [String] = account.tasks
            facts.append(("Account", account.lines.filter { !open.contains($0) }))
        }
        if !(todo ?? tasks).isEmpty { facts.append(("Still to do", todo ?? tasks)) }
        return facts
    }

    /// For a terminal. The values are not escaped.
    package func facts(with list: Worklist?, in directory: RecoveryDirectory) -> [(
        name: String, values: [String]
    )] {
        facts(todo: list?.lines(in: directory))
    }

    /// nil before the reconciliation, and for a run of version 1.
    package var totals: Worklist.Totals? { worklist ?? account.map(Worklist.Totals.init) }

    /// One sentence.
    package var verdict: String? { totals?.verdict }

    /// - Parameters:
    ///   - signer: nil for the unsigned page.
    ///   - list: only for the unsigned page, since it quotes records.
    package func html(signedBy signer: Signer?, listing list: Worklist? = nil) -> String {
        var page = RecoveryPage(signer == nil ? .check : .report, of: plan, planSha256: planSha256)
        (page.verdict, page.timeline, page.signer) = (verdict, plan.timeline, signer)
        page.account = account?.totals ?? []
        (page.remaining, page.worklist) = (worklist?.figures ?? [], list)
        let times: [String] = [started, steps.last?.finished ?? started].map(\.wholeSeconds)
        page.facts =
            [(name: "Started and finished", values: times)] + facts(todo: list == nil ? nil : [])
        return page.html
    }
}
